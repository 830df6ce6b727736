//! The overview page: findings, this member's status, the roles and lag of all members, and the last election.

use std::sync::atomic::Ordering;

use maud::{Html, ToHtml, html};

use super::components::{ago, fact, number, size, table};
use super::findings;
use super::members::{self, ConsoleMemberStatus, role};
use crate::inspect::text::duration;
use crate::server::admin::console::context::ConsoleRequest;

pub(super) fn page(request: &ConsoleRequest) -> Html {
    let (context, members) = (&request.context, members::all(request));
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
        (findings::card(request, &members))
        dl.tiles {
            (fact("Znodes", number(znodes)))
            (fact("Paths and data", size(bytes)))
            (fact("Sessions", number(context.shared.session_count())))
            (fact("Ephemerals", number(ephemerals)))
        }
        @if is_member { (member_table(request, &members)) }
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

fn member_table(request: &ConsoleRequest, members: &[ConsoleMemberStatus]) -> Html {
    let ensemble = request.context.members();
    let rows = members.iter().map(|member| {
        let addresses = ensemble.members.get(&member.id).into_iter().flat_map(|listed| &listed.addresses);
        [
            member.name(),
            member.role(),
            html! { @for address in addresses { span.path { (address.host) ":" (address.quorum_port) } " " } },
            html! { @if let Some(zxid) = member.zxid() { span.id { (zxid) } } },
            member.lag_txns.map_or_default(number).to_html(),
            member.connections().map_or_default(number).to_html(),
            member.version().to_html(),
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
            p.note { "Lag is the number of transactions by which a member is behind the leader." }
        }
    }
}

fn election(request: &ConsoleRequest) -> Html {
    let context = &request.context;
    let leader_and_epoch = context.leader_in(*context.roles.borrow());
    let in_role_ms = context.clock.monotonic_ms().saturating_sub(context.metrics.role_since_ms.load(Ordering::Relaxed));
    let since = ago(request, request.now_ms - in_role_ms as i64);
    html! {
        section.card id="election" {
            header { h2 { "Last election " small { "as this member saw it" } } }
            dl.facts {
                @if let (Some(leader), Some(epoch)) = leader_and_epoch {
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
