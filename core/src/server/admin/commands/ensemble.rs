//! The commands about the ensemble, as this member sees it.

use hyper::StatusCode;
use serde_json::{Value, json};

use super::answer::{Answer, Refusal, wait};
use crate::server::admin::member;
use crate::server::event::Event;
use crate::server::{Context, Role};
use crate::wire::HostPort;
use crate::wire::ensemble::{self, Member, PeerAddress};

/// One of a member's two ports.
type Port = fn(&PeerAddress) -> u16;
const QUORUM: Port = |address| address.quorum_port;
const ELECTION: Port = |address| address.election_port;

pub(super) fn leader(context: &Context) -> Answer {
    let leader = match *context.roles.borrow() {
        Role::Leading { .. } => context.config.server_id.filter(|_| context.config.is_distributed()),
        Role::Following { leader, .. } | Role::Observing { leader, .. } => Some(leader),
        Role::Looking => None,
    };
    let id = leader.ok_or_else(|| Refusal::new(StatusCode::OK, "server is not initialized"))?;
    let hosts = context.members().members.get(&id).map(|leader| hosts(leader).join("|")).unwrap_or_default();
    Ok(json!({ "is_leader": leader == context.config.server_id, "leader_id": id, "leader_ip": hosts }))
}

pub(super) fn observers(context: &Context) -> Answer {
    let standing = wait(member::ask(context, Event::Standing)).ok_or_else(Refusal::busy)?.unwrap_or_default();
    let observers = standing.synced_observers.iter().map(|(id, sent)| json!({ "sid": id, "last_zxid": sent.0 }));
    Ok(json!({ "synced_observers": observers.len(), "observers": observers.collect::<Value>() }))
}

pub(super) fn voting_view(context: &Context) -> Value {
    let view = |member: &Member| {
        json!({
            "server_addresses": addresses(member, QUORUM),
            "election_addresses": addresses(member, ELECTION),
            "client_address": member.client.as_ref().map(ToString::to_string),
            "learner_type": "participant",
        })
    };
    let voters =
        context.members().members.into_iter().filter(|(_, member)| context.config.is_distributed() && votes(member));
    json!({ "current_config": voters.map(|(id, member)| (id.to_string(), view(&member))).collect::<Value>() })
}

pub(super) fn zabstate(context: &Context) -> Value {
    let Some(id) = context.config.server_id.filter(|_| context.config.is_distributed()) else {
        return json!({ "voting": false, "zabstate": "" });
    };
    let (members, role) = (context.members().members, *context.roles.borrow());
    let (own, zxid) = (members.get(&id), context.shared.tree().last_zxid());
    json!({
        "myid": id,
        "is_leader": matches!(role, Role::Leading { .. }),
        "quorum_address": own.map(|own| address_forms(own, QUORUM)),
        "election_address": own.map(|own| address_forms(own, ELECTION)),
        "client_address": own.and_then(|own| own.client.as_ref()).map(ToString::to_string),
        "voting": own.is_some_and(votes),
        "last_zxid": zxid.to_string(),
        "zab_epoch": zxid.epoch(),
        "zab_counter": zxid.counter(),
        "zabstate": if role == Role::Looking { "election" } else { "broadcast" },
    })
}

/// Without the forms for which the reference pings each address.
fn address_forms(member: &Member, port: Port) -> Value {
    let (all, ports) = (addresses(member, port), member.addresses.iter().map(port));
    json!({
        "empty": all.is_empty(),
        "one": all.first(),
        "all_addresses": all,
        "wildcard_addresses": ports.clone().map(|port| format!("0.0.0.0:{port}")).collect::<Value>(),
        "all_ports": ports.collect::<Value>(),
        "all_host_strings": hosts(member),
    })
}

fn addresses(member: &Member, port: Port) -> Vec<String> {
    member
        .addresses
        .iter()
        .map(|address| HostPort { host: address.host.clone(), port: port(address) }.to_string())
        .collect()
}

fn hosts(member: &Member) -> Vec<&str> {
    member.addresses.iter().map(|address| address.host.as_str()).collect()
}

fn votes(member: &Member) -> bool {
    member.role == ensemble::Role::Participant
}
