//! The overview page: this member's status, the roles and lag of all members, and the last election.

use std::sync::atomic::Ordering;

use maud::{Markup, Render, html};

use super::components::{ago, badge, fact, number, shorten, size, table};
use crate::inspect::text::duration;
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::{ServerId, ZabRole};
use crate::wire::Zxid;

/// Maximum age of the other members' cached `srvr` output.
const MAX_AGE_MS: u64 = 250;

pub(super) fn page(request: &ConsoleRequest) -> Markup {
    let context = &request.context;
    let (znodes, bytes, ephemerals, zxid) = {
        let tree = context.shared.tree();
        (tree.len(), tree.approximate_data_size(), tree.ephemeral_count(), tree.last_zxid())
    };
    let (latency, is_member) = (context.metrics.latency.read(), context.config.is_distributed());
    html! {
        div.title {
            h1 {
                @if let Some(id) = context.config.server_id.filter(|_| is_member) { "Member " (id) } @else { "Server" }
            }
            (role(context.mode()))
        }
        dl.tiles {
            (fact("Znodes", number(znodes)))
            (fact("Paths and data", size(bytes)))
            (fact("Sessions", number(context.shared.session_count())))
            (fact("Ephemerals", number(ephemerals)))
        }
        @if is_member { (members(request)) }
        div.thirds {
            @if is_member { (election(request)) }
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
                    (fact("Digest mismatches", number(context.shared.counters().digest_mismatches())))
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

fn members(request: &ConsoleRequest) -> Markup {
    let context = &request.context;
    let (ensemble, responses) = (context.members(), request.console.members.query(context, "srvr", MAX_AGE_MS));
    let srvr_of = |id: &ServerId| responses.get(id).and_then(|answer| answer.as_deref().ok()).unwrap_or_default();
    let leader_zxid =
        responses.keys().map(srvr_of).filter(|srvr| srvr_field(srvr, "Mode") == Some("leader")).filter_map(zxid).max();
    let rows = ensemble.members.iter().map(|(id, member)| {
        let (srvr, is_this) = (srvr_of(id), Some(*id) == context.config.server_id);
        // The other members' counts include the connection used for this query.
        let connections = srvr_field(srvr, "Connections").and_then(|count| count.parse::<u64>().ok());
        let version = srvr_field(srvr, "Zookeeper version").and_then(|version| version.split(',').next());
        [
            html! { strong { "server." (id) } @if is_this { " " small { "this one" } } },
            match responses.get(id) {
                Some(Ok(_)) => role(srvr_field(srvr, "Mode")),
                Some(Err(error)) => html! { (badge("bad", "no answer")) " " small { (error.kind()) } },
                None => html! { small { "no plaintext client port known" } },
            },
            html! { @for address in &member.addresses { span.path { (address.host) ":" (address.quorum_port) } " " } },
            html! { @if let Some(zxid) = zxid(srvr) { span.id { (zxid) } } },
            leader_zxid.zip(zxid(srvr)).map(|(leader_zxid, own)| lag(leader_zxid, own)).unwrap_or_default().render(),
            connections.map(|count| number(count.saturating_sub(u64::from(!is_this)))).unwrap_or_default().render(),
            shorten(version.unwrap_or_default(), 28).render(),
        ]
    });
    html! {
        section.card id="members" {
            header {
                h2 {
                    "Members "
                    small { (ensemble.participant_count()) " voting, " (ensemble.observer_count()) " observing" }
                }
            }
            (table("Members", ["Member", "Role", "Address", "Last zxid", "Lag", "Connections", "Version"], rows, "No members."))
            p.note { "Lag is the number of transactions that the leader has applied and the member has not." }
        }
    }
}

fn election(request: &ConsoleRequest) -> Markup {
    let context = &request.context;
    let leader_and_epoch = match *context.roles.borrow() {
        ZabRole::Looking => None,
        ZabRole::Leading { epoch } => context.config.server_id.map(|id| (id, epoch)),
        ZabRole::Following { leader, epoch } | ZabRole::Observing { leader, epoch } => Some((leader, epoch)),
    };
    let in_role_ms = context.clock.monotonic_ms().saturating_sub(context.metrics.role_since_ms.load(Ordering::Relaxed));
    let since = ago(request, request.now_ms - in_role_ms as i64);
    html! {
        section.card id="election" {
            header { h2 { "Last election " small { "as this member saw it" } } }
            dl.facts {
                @if let Some((leader, epoch)) = leader_and_epoch {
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

/// Returns the value of the field `name` in `srvr` output.
fn srvr_field<'a>(srvr: &'a str, name: &str) -> Option<&'a str> {
    srvr.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

fn zxid(srvr: &str) -> Option<Zxid> {
    i64::from_str_radix(srvr_field(srvr, "Zxid")?.strip_prefix("0x")?, 16).ok().map(Zxid)
}

/// Returns how many transactions `own` is behind the leader.
///
/// A serving member has all earlier epochs, so only the leader's epoch counts. A member that answered just after the
/// leader may appear ahead, which is shown as 0.
fn lag(leader_zxid: Zxid, own: Zxid) -> String {
    number(leader_zxid.0.saturating_sub(own.max(Zxid::new(leader_zxid.epoch(), 0)).0).max(0))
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
