//! Admin commands that report this member's view of the ensemble.

use hyper::StatusCode;
use serde_json::{Value, json};

use super::output::{AdminError, AdminResult, query};
use crate::server::mailbox::EventLoopInput;
use crate::server::{ServerContext, ZabRole};
use crate::wire::HostPort;
use crate::wire::ensemble::{self, ConfiguredMember, PeerAddress};

/// Selects the quorum port or the election port of a member's address.
type MemberPortGetter = fn(&PeerAddress) -> u16;
const QUORUM: MemberPortGetter = |address| address.quorum_port;
const ELECTION: MemberPortGetter = |address| address.election_port;

pub(super) fn leader(context: &ServerContext) -> AdminResult {
    let leader = context.leader();
    let id = leader.ok_or_else(|| AdminError::new(StatusCode::OK, "server is not initialized"))?;
    let hosts = context.members().members.get(&id).map_or_default(|leader| hosts(leader).join("|"));
    Ok(json!({ "is_leader": leader == context.config.server_id, "leader_id": id, "leader_ip": hosts }))
}

pub(super) fn observers(context: &ServerContext) -> AdminResult {
    let learner_stats = query(context, EventLoopInput::GetLearnerStats)?.unwrap_or_default();
    let observers = learner_stats.synced_observers.iter().map(|(id, sent)| json!({ "sid": id, "last_zxid": sent.0 }));
    Ok(json!({ "synced_observers": observers.len(), "observers": observers.collect::<Value>() }))
}

pub(super) fn voting_view(context: &ServerContext) -> Value {
    let view = |member: &ConfiguredMember| {
        json!({
            "server_addresses": addresses(member, QUORUM),
            "election_addresses": addresses(member, ELECTION),
            "client_address": member.client.as_ref().map(ToString::to_string),
            "learner_type": "participant",
        })
    };
    let voters =
        context.members().members.into_iter().filter(|(_, member)| context.config.is_distributed() && is_voter(member));
    json!({ "current_config": voters.map(|(id, member)| (id.to_string(), view(&member))).collect::<Value>() })
}

pub(super) fn zabstate(context: &ServerContext) -> Value {
    let Some(id) = context.config.server_id.filter(|_| context.config.is_distributed()) else {
        return json!({ "voting": false, "zabstate": "" });
    };
    let (members, role) = (context.members().members, *context.roles.borrow());
    let (own, zxid) = (members.get(&id), context.shared.tree().last_zxid());
    json!({
        "myid": id,
        "is_leader": matches!(role, ZabRole::Leading { .. }),
        "quorum_address": own.map(|own| address_fields(own, QUORUM)),
        "election_address": own.map(|own| address_fields(own, ELECTION)),
        "client_address": own.and_then(|own| own.client.as_ref()).map(ToString::to_string),
        "voting": own.is_some_and(is_voter),
        "last_zxid": zxid.to_string(),
        "zab_epoch": zxid.epoch(),
        "zab_counter": zxid.counter(),
        "zabstate": if role == ZabRole::Looking { "election" } else { "broadcast" },
    })
}

/// Returns a member's addresses as ZooKeeper's JSON fields, except the fields for which ZooKeeper pings each address.
fn address_fields(member: &ConfiguredMember, port: MemberPortGetter) -> Value {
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

fn addresses(member: &ConfiguredMember, port: MemberPortGetter) -> Vec<String> {
    let format = |address: &PeerAddress| HostPort { host: address.host.clone(), port: port(address) }.to_string();
    member.addresses.iter().map(format).collect()
}

fn hosts(member: &ConfiguredMember) -> Vec<&str> {
    member.addresses.iter().map(|address| address.host.as_str()).collect()
}

fn is_voter(member: &ConfiguredMember) -> bool {
    member.role == ensemble::MemberVotingRole::Participant
}
