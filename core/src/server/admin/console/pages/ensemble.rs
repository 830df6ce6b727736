//! The first page: how this member is, and the ensemble with roles, lag and the last election.

use std::sync::atomic::Ordering;

use maud::{Markup, Render, html};

use super::super::visit::Visit;
use super::parts::{ago, badge, fact, number, shorten, size, table};
use crate::inspect::text::duration;
use crate::server::{Role, ServerId};
use crate::wire::Zxid;

/// How old the other members' answers may be.
const AGE_MS: u64 = 250;

pub(super) fn page(visit: &Visit) -> Markup {
    let context = &visit.context;
    let (znodes, bytes, ephemerals, zxid) = {
        let tree = context.shared.tree();
        (tree.len(), tree.approximate_data_size(), tree.ephemeral_count(), tree.last_zxid())
    };
    let (latency, is_member) = (context.metrics.latency.read(), context.config.is_distributed());
    html! {
        div.title {
            h1 { @if let Some(id) = context.config.server_id.filter(|_| is_member) { "Member " (id) } @else { "Server" } }
            (role(context.mode()))
        }
        dl.tiles {
            (fact("Znodes", number(znodes)))
            (fact("Paths and data", size(bytes)))
            (fact("Sessions", number(context.shared.session_count())))
            (fact("Ephemerals", number(ephemerals)))
        }
        @if is_member { (members(visit)) }
        div.thirds {
            @if is_member { (election(visit)) }
            section.card {
                header { h2 { "Requests " small { "at this member" } } }
                dl.facts {
                    (fact("Received", number(context.metrics.packets_received.get())))
                    (fact("Outstanding", number(context.outstanding.load(Ordering::Relaxed))))
                    (fact("Mean latency", format!("{:.1} ms", latency.average)))
                    (fact("Highest latency", format!("{} ms", number(latency.max))))
                }
            }
            section.card {
                header { h2 { "State" } }
                dl.facts {
                    (fact("Up for", duration(context.clock.monotonic_ms() as i64)))
                    (fact("Connections", number(context.registry.len())))
                    (fact("Last zxid", html! { span.id { (zxid) } }))
                    (fact("Digest mismatches", number(context.shared.tallies().digest_mismatches())))
                }
            }
        }
    }
}

fn role(mode: Option<&str>) -> Markup {
    match mode {
        Some(mode @ ("leader" | "standalone")) => badge("good", mode),
        Some(mode @ ("follower" | "observer")) => badge("info", mode),
        other => badge("warn", other.unwrap_or("not serving")),
    }
}

fn members(visit: &Visit) -> Markup {
    let context = &visit.context;
    let (ensemble, answers) = (context.members(), visit.console.members.ask(context, "srvr", AGE_MS));
    let said = |id: &ServerId| answers.get(id).and_then(|answer| answer.as_deref().ok()).unwrap_or_default();
    let leaders = answers.keys().map(said).filter(|srvr| line(srvr, "Mode") == Some("leader")).filter_map(zxid).max();
    let rows = ensemble.members.iter().map(|(id, member)| {
        let (srvr, is_this) = (said(id), Some(*id) == context.config.server_id);
        // The others count the connection on which they were asked.
        let connections = line(srvr, "Connections").and_then(|count| count.parse::<u64>().ok());
        let version = line(srvr, "Zookeeper version").and_then(|version| version.split(',').next());
        [
            html! { strong { "server." (id) } @if is_this { " " small { "this one" } } },
            match answers.get(id) {
                Some(Ok(_)) => role(line(srvr, "Mode")),
                Some(Err(error)) => html! { (badge("bad", "no answer")) " " small { (error.kind()) } },
                None => html! { small { "no plain client port is known" } },
            },
            html! { @for address in &member.addresses { span.path { (address.host) ":" (address.quorum_port) } " " } },
            html! { @if let Some(zxid) = zxid(srvr) { span.id { (zxid) } } },
            leaders.zip(zxid(srvr)).map(|(leaders, own)| lag(leaders, own)).unwrap_or_default().render(),
            connections.map(|count| number(count.saturating_sub(u64::from(!is_this)))).unwrap_or_default().render(),
            shorten(version.unwrap_or_default(), 28).render(),
        ]
    });
    html! {
        section.card id="members" {
            header { h2 { "Members " small { (ensemble.participant_count()) " voting, " (ensemble.observer_count()) " observing" } } }
            (table("Members", ["Member", "Role", "Address", "Last zxid", "Lag", "Connections", "Version"], rows, "No members."))
            p.note { "Lag is the number of transactions that the leader has applied and the member has not." }
        }
    }
}

fn election(visit: &Visit) -> Markup {
    let context = &visit.context;
    let reign = match *context.roles.borrow() {
        Role::Looking => None,
        Role::Leading { epoch } => context.config.server_id.map(|id| (id, epoch)),
        Role::Following { leader, epoch } | Role::Observing { leader, epoch } => Some((leader, epoch)),
    };
    let in_role_ms = context.clock.monotonic_ms().saturating_sub(context.metrics.role_since_ms.load(Ordering::Relaxed));
    let since = ago(visit, visit.now_ms - in_role_ms as i64);
    html! {
        section.card id="election" {
            header { h2 { "Last election " small { "as this member saw it" } } }
            dl.facts {
                @if let Some((leader, epoch)) = reign {
                    (fact("Leader", format!("server.{leader}")))
                    (fact("Epoch", epoch))
                    (fact("Ended", since))
                    (fact("Took", format!("{} ms", number(context.metrics.ensemble.last_election_ms.load(Ordering::Relaxed)))))
                } @else {
                    (fact("Leader", "none yet"))
                    (fact("Began", since))
                }
            }
        }
    }
}

/// A value in the answer to `srvr`.
fn line<'a>(srvr: &'a str, name: &str) -> Option<&'a str> {
    srvr.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

fn zxid(srvr: &str) -> Option<Zxid> {
    i64::from_str_radix(line(srvr, "Zxid")?.strip_prefix("0x")?, 16).ok().map(Zxid)
}

/// A member that serves has all of the earlier epochs. One that answered a moment after the leader may seem ahead.
fn lag(leaders: Zxid, own: Zxid) -> String {
    number(leaders.0.saturating_sub(own.max(Zxid::new(leaders.epoch(), 0)).0).max(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_counts_transactions_of_the_leaders_epoch() {
        let behind = |(epoch, counter)| lag(Zxid::new(2, 7), Zxid::new(epoch, counter));
        assert_eq!([(2, 7), (2, 4), (2, 9), (1, 500)].map(behind), ["0", "3", "0", "7"]);
    }
}
