//! Reconfigurations in the consensus simulation: their payload encoding, and the generator of random ones.

use bytes::Bytes;
use menagerie_core::wire::Zxid;
use menagerie_core::wire::ensemble::{EnsembleConfig, MemberVotingRole};

use super::disk::SimEncodedTxn;
use super::hierarchy::draw_hierarchy;
use super::world::{SimMember, SimulatedSystem};

const RECONFIG_PREFIX: &[u8] = b"members ";
/// Minimum number of voters in a generated configuration, except in runs with unusual quorums.
const MIN_VOTERS: usize = 2;

/// Encodes a reconfiguration to `members` as a transaction payload.
pub fn payload(members: &EnsembleConfig) -> Bytes {
    let mut payload = RECONFIG_PREFIX.to_vec();
    payload.extend(members.to_string().into_bytes());
    payload.into()
}

/// Decodes a reconfiguration payload. Returns `None` for any other payload.
pub fn decode(payload: &Bytes) -> Option<EnsembleConfig> {
    std::str::from_utf8(payload.strip_prefix(RECONFIG_PREFIX)?).ok()?.parse().ok()
}

/// Returns the ensemble of the last reconfiguration in `txns`.
pub fn last_config(txns: &[SimEncodedTxn]) -> Option<EnsembleConfig> {
    txns.iter().rev().find_map(|(zxid, payload)| config_of(*zxid, payload))
}

/// Returns the new ensemble, with `zxid` as its version, if the transaction is a reconfiguration.
pub fn config_of(zxid: Zxid, payload: &Bytes) -> Option<EnsembleConfig> {
    Some(EnsembleConfig { version: zxid.0, ..decode(payload)? })
}

/// Returns the newest reconfiguration on a member's disk and its ensemble, unless the member has already activated it.
pub fn pending_config<M: SimulatedSystem>(member: &SimMember<M>) -> Option<(SimEncodedTxn, EnsembleConfig)> {
    let newest =
        member.disk.durable_txns().into_iter().rev().find_map(|txn| config_of(txn.0, &txn.1).map(|next| (txn, next)));
    newest.filter(|(_, next)| next.version > member.config.ensemble.version)
}

/// Draws a new ensemble from `servers`. It is usually a small edit of `current`, and sometimes unrelated to it.
///
/// Returns `None` if the result equals `current` or has too few voters.
pub fn draw(rng: &mut fastrand::Rng, current: &EnsembleConfig, servers: &EnsembleConfig) -> Option<EnsembleConfig> {
    let members = if rng.u8(..4) == 0 { draw_subset(rng, servers) } else { draw_edit(rng, current, servers)? };
    (members.participant_count() >= MIN_VOTERS && members.members != current.members).then_some(members)
}

/// Like [`draw`], but the result may have a single voter or groups, or differ from `current` only in its weights.
pub fn draw_unusual(
    rng: &mut fastrand::Rng,
    current: &EnsembleConfig,
    servers: &EnsembleConfig,
) -> Option<EnsembleConfig> {
    let mut members = match rng.u8(..4) {
        0 => current.clone(),
        1 => draw_subset(rng, servers),
        _ => draw_edit(rng, current, servers)?,
    };
    members.hierarchy = draw_hierarchy(rng, &members);
    (members.participant_count() > 0).then_some(members)
}

/// Draws a random subset of `servers`, all as participants.
fn draw_subset(rng: &mut fastrand::Rng, servers: &EnsembleConfig) -> EnsembleConfig {
    let mut members = servers.clone();
    members.members.retain(|_, _| rng.bool());
    for member in members.members.values_mut() {
        member.role = MemberVotingRole::Participant;
    }
    members
}

/// Applies one or two random edits to `current`. An edit adds or removes a server, or changes its role or quorum port.
fn draw_edit(rng: &mut fastrand::Rng, current: &EnsembleConfig, servers: &EnsembleConfig) -> Option<EnsembleConfig> {
    let mut members = current.clone();
    let ids: Vec<i64> = servers.members.keys().copied().collect();
    for _ in 0..rng.usize(1..=2) {
        let id = ids[rng.usize(..ids.len())];
        match members.members.get_mut(&id) {
            None => {
                let mut member = servers.members.get(&id)?.clone();
                member.role = if rng.u8(..4) == 0 { MemberVotingRole::Observer } else { MemberVotingRole::Participant };
                members.members.insert(id, member);
            }
            Some(_) if rng.bool() => {
                members.members.remove(&id);
            }
            Some(member) if member.role == MemberVotingRole::Observer => member.role = MemberVotingRole::Participant,
            Some(member) if rng.u8(..3) == 0 => {
                for address in &mut member.addresses {
                    address.quorum_port ^= 1;
                }
            }
            Some(member) => member.role = MemberVotingRole::Observer,
        }
    }
    Some(members)
}
