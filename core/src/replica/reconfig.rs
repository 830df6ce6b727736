//! Validation of reconfig requests, and upkeep of the `/zookeeper/config` znode.
//!
//! The checks run in the same order as in ZooKeeper, because the first one to fail determines the error code.
//! ZooKeeper checks the client's permission last. If a request fails a check that only Menagerie has, a client without
//! permission gets `NOAUTH`, as it would from ZooKeeper.
//! Zab activates a new configuration; the server updates its files and listening addresses.

use std::collections::BTreeSet;
use std::net::IpAddr;

use bytes::Bytes;

use super::request::decode_body;
use super::validate::WriteValidator;
use super::{Replica, ReplicaClientRequest};
use crate::state::tree::CONFIG_PATH;
use crate::wire::ensemble::{ConfiguredMember, EnsembleConfig, MAX_SERVER_ID, MemberVotingRole};
use crate::wire::jute::Decode;
use crate::wire::proto::ReconfigRequest;
use crate::wire::txn::{Txn, TxnRecord};
use crate::wire::{ErrorCode, HostPort, OpCode, Perms, Zxid, is_wildcard_host, normalize_host};
use crate::zab::{ProposeError, ZabRole};

/// The byte range of the type field in an encoded transaction header.
const TXN_TYPE_RANGE: std::ops::Range<usize> = 28..32;

/// The limit on warnings about rejected reconfigs. Any client can cause them, so they must not flood the log.
const MAX_WARNINGS_PER_SECOND: u32 = 20;
/// Maximum length of a logged rejection reason, in characters. The reason can quote the client's request.
const MAX_REASON_CHARS: usize = 400;
/// Maximum total size of a request's member lists, in bytes. They are validated before the client's permission is
/// checked, and validation blocks the leader.
const MAX_LIST_BYTES: usize = 64 << 10;

/// A canonical host, a port, and the id of a member that uses them.
type HostPortAndMemberId = (String, u16, i64);

/// Returns the new configuration in an encoded reconfig transaction, or `None` for any other transaction or an invalid
/// configuration. Used as [`crate::zab::ZabConfig::parse_reconfig`].
pub fn decode_reconfig(payload: &Bytes) -> Option<EnsembleConfig> {
    if payload.get(TXN_TYPE_RANGE)? != OpCode::Reconfig.code().to_be_bytes() {
        return None;
    }
    match TxnRecord::from_bytes(payload).ok()?.txn {
        Txn::Reconfig { data, .. } => EnsembleConfig::from_config_data(&data?),
        _ => None,
    }
}

/// The reason for rejecting a reconfig. The client receives only `code`; `reason` goes to the log.
#[derive(Debug)]
pub(super) struct ReconfigRejection {
    pub(super) code: ErrorCode,
    pub(super) reason: String,
    /// Whether ZooKeeper lacks the failed check. A client without permission then gets `NOAUTH` instead of `code`.
    pub(super) is_menagerie_only: bool,
}

impl ReconfigRejection {
    fn new(code: ErrorCode, reason: impl Into<String>) -> Self {
        ReconfigRejection { code, reason: reason.into(), is_menagerie_only: false }
    }

    fn bad_arguments(reason: impl Into<String>) -> Self {
        ReconfigRejection::new(ErrorCode::BadArguments, reason)
    }

    fn menagerie_only(code: ErrorCode, reason: String) -> Self {
        ReconfigRejection { code, reason, is_menagerie_only: true }
    }
}

impl Replica {
    /// Returns `true`, once, when this member serves with a reconfigured member list that is in neither its log nor its
    /// snapshots, as after a restore.
    ///
    /// The caller must then take a snapshot. Otherwise a start with an outdated `zoo.cfg` would bring back the old
    /// voters, which could elect a second leader.
    pub fn take_unlogged_reconfig(&mut self) -> bool {
        self.role != ZabRole::Looking && std::mem::take(&mut self.has_unlogged_reconfig)
    }

    /// Logs why the reconfig `request` failed with `code`.
    pub(super) fn log_rejected_reconfig(&mut self, request: &ReplicaClientRequest, code: ErrorCode) {
        let (now_ms, leading) = (self.now.monotonic_ms, &mut self.leading);
        if now_ms >= leading.reconfig_warnings_reset_ms {
            (leading.reconfig_warnings_reset_ms, leading.reconfig_warnings) = (now_ms + 1_000, 0);
        }
        if leading.reconfig_warnings == MAX_WARNINGS_PER_SECOND {
            return;
        }
        leading.reconfig_warnings += 1;
        let reason = match code {
            ErrorCode::ReconfigDisabled if !self.config.reconfig_enabled => {
                "this server does not have reconfigEnabled=true in its zoo.cfg".to_owned()
            }
            ErrorCode::MarshallingError => "the request is malformed".to_owned(),
            ErrorCode::SessionExpired => "the session has expired".to_owned(),
            ErrorCode::NoAuth => format!("the session has no write permission on {CONFIG_PATH}: authenticate first"),
            // Validation changes no state, so it fails again for the same reason.
            _ => decode_body::<ReconfigRequest>(&request.body)
                .ok()
                .and_then(|reconfig| self.validate_reconfig(&reconfig).err())
                .map_or_else(|| format!("cannot write {CONFIG_PATH}"), |rejection| rejection.reason),
        };
        let reason: String = reason.chars().take(MAX_REASON_CHARS).collect();
        let session = format!("{:#x}", request.session);
        tracing::warn!(%session, ?code, ?reason, "reconfig request rejected");
    }

    /// Validates a reconfig request and returns the resulting configuration.
    pub(super) fn validate_reconfig(&self, request: &ReconfigRequest) -> Result<EnsembleConfig, ReconfigRejection> {
        let current = self.peer.members();
        if current.members.is_empty() {
            return Err(ReconfigRejection::new(ErrorCode::Unimplemented, "a standalone server cannot be reconfigured"));
        }
        // A reconfig's version is its zxid, which must exceed all existing config versions. Check this before
        // `ReconfigInProgress`: Zab treats a newer version in the config znode as a pending reconfig, so that error
        // would hide the real cause.
        let stored = self.shared.tree().node(CONFIG_PATH).map_or(Zxid::ZERO, |node| node.persisted().mzxid);
        let newest = stored.max(Zxid(current.version));
        if newest >= self.peer.next_zxid() {
            let reason = format!(
                "config version {:x} is ahead of the data, so the members would ignore the change: stop the clients, \
                 take a backup, and restore it with --epochs-ahead {}",
                newest.0,
                newest.epoch()
            );
            return Err(ReconfigRejection::menagerie_only(ErrorCode::BadArguments, reason));
        }
        if let Err(reason @ ProposeError::ReconfigInProgress) = self.peer.check_reconfig(current) {
            return Err(ReconfigRejection::new(ErrorCode::ReconfigInProgress, reason.to_string()));
        }
        if request.config_version != -1 && request.config_version != current.version {
            let (expected, actual) = (request.config_version, current.version);
            let reason =
                format!("the request expects config version {expected:x}, but the current version is {actual:x}");
            return Err(ReconfigRejection::new(ErrorCode::BadVersion, reason));
        }
        check_size_and_ids(current, request)
            .map_err(|reason| ReconfigRejection::menagerie_only(ErrorCode::BadArguments, reason))?;
        let mut next = requested_config(current, request).map_err(ReconfigRejection::bad_arguments)?;
        next.version = self.peer.next_zxid().0;
        let (voters, min_voters) = (next.participant_count(), if self.config.standalone_enabled { 2 } else { 1 });
        if voters < min_voters {
            return Err(ReconfigRejection::bad_arguments(format!(
                "the number of voters would be {voters}, but must be at least {min_voters}"
            )));
        }
        // Every member would save an invalid configuration to disk and then fail to restart.
        if let Some(error) = next.validation_error(self.config.multi_address) {
            return Err(ReconfigRejection::bad_arguments(error.to_string()));
        }
        // ZooKeeper 3.9 cannot parse a secure client port in a member line. Allow one only if the current configuration
        // already has one, which shows that all members can parse it.
        if let (None, Some(id)) = (member_with_secure_port(current), member_with_secure_port(&next)) {
            return Err(ReconfigRejection::bad_arguments(format!(
                "server.{id} names a secure client port, which ZooKeeper 3.9 does not support in a member list: leave \
                 it out, and set secureClientPort in that server's zoo.cfg"
            )));
        }
        self.check_members_are_ready(&next)?;
        Ok(next)
    }

    /// Checks that the servers of the configuration `next` are connected and able to apply it.
    fn check_members_are_ready(&self, next: &EnsembleConfig) -> Result<(), ReconfigRejection> {
        self.peer.check_reconfig(next).map_err(|reason| match reason {
            ProposeError::ReconfigInProgress => {
                ReconfigRejection::new(ErrorCode::ReconfigInProgress, reason.to_string())
            }
            ProposeError::IgnoredByLearner(_) => {
                ReconfigRejection::menagerie_only(ErrorCode::ReconfigDisabled, reason.to_string())
            }
            _ => {
                let advice = "start the new servers first. An observer does not count towards the new quorum: remove \
                              it, then add it as a voter";
                ReconfigRejection::new(ErrorCode::NewConfigNoQuorum, format!("{reason}: {advice}"))
            }
        })?;
        // Require every new voter to be synced, although ZooKeeper requires only a quorum of the new configuration. An
        // absent voter can make the quorum larger without helping to reach it, so that the next failure stops the
        // ensemble.
        let current = self.peer.members();
        let mut new_voters = next.members.keys().filter(|id| is_voter(next, **id) && !is_voter(current, **id));
        if let Some(id) = new_voters.find(|id| !self.peer.has_caught_up(**id)) {
            let reason = format!("server.{id} would vote, but has not synced with the leader: start it first");
            return Err(ReconfigRejection::menagerie_only(ErrorCode::NewConfigNoQuorum, reason));
        }
        Ok(())
    }

    /// Writes `members` to the config znode, unless the znode already has this version or a newer one.
    /// This write is not a transaction.
    pub(super) fn update_config_znode(&mut self, members: &EnsembleConfig) {
        if members.members.is_empty() {
            return;
        }
        let (text, version) = (members.to_string(), Zxid(members.version));
        let mut tree = self.shared.tree_mut();
        let is_current = tree.node(CONFIG_PATH).is_some_and(|node| {
            let stored_version = node.persisted().mzxid;
            stored_version > version || (stored_version == version && node.data() == Some(text.as_bytes()))
        });
        if !is_current {
            let is_newer = tree.node(CONFIG_PATH).is_none_or(|node| node.persisted().mzxid < version);
            self.has_unlogged_reconfig |=
                self.config.reconfig_enabled && is_newer && EnsembleConfig::is_reconfig_version(members.version);
            tree.set_config(text.as_bytes(), version, self.now.wall_ms);
        }
    }
}

impl WriteValidator<'_> {
    /// Checks the caller's permission, and builds the transaction from the result of [`Replica::validate_reconfig`].
    pub(super) fn reconfig(&mut self, members: Result<EnsembleConfig, ReconfigRejection>) -> Result<Txn, ErrorCode> {
        if members.as_ref().err().is_none_or(|rejection| rejection.is_menagerie_only) {
            self.checked_node(CONFIG_PATH, Perms::WRITE)?;
        }
        let data = Some(Bytes::from(members.map_err(|rejection| rejection.code)?.to_string()));
        // The znode's data version is always -1. The configuration's version is part of its text.
        Ok(self.stage(Txn::Reconfig { path: CONFIG_PATH.to_owned(), data, version: -1 }))
    }
}

/// Builds the configuration that `request` describes, or returns a message explaining why it is invalid. The caller
/// sets the new version.
fn requested_config(current: &EnsembleConfig, request: &ReconfigRequest) -> Result<EnsembleConfig, String> {
    if let Some(all) = &request.new_members {
        let lines = all.replace(',', "\n");
        let members: EnsembleConfig = lines.parse().map_err(|expected| format!("expected {expected}"))?;
        let used = used_addresses(&members);
        members.members.iter().try_for_each(|(id, member)| check_address_conflicts(&used, *id, member))?;
        return Ok(members);
    }
    if current.hierarchy.is_some() {
        return Err("an ensemble with groups cannot be changed incrementally; list all members and groups".to_owned());
    }
    let mut next = current.clone();
    for id in entries(request.leaving.as_ref()) {
        let id = id.parse().map_err(|_| format!("cannot remove `{id}`: not a numeric server id"))?;
        next.members.remove(&id);
    }
    let mut used = used_addresses(&next);
    for server in entries(request.joining.as_ref()) {
        let (id, member) =
            parse_server(server).map_err(|expected| format!("cannot add `{server}`: expected {expected}"))?;
        check_address_conflicts(&used, id, &member)?;
        if next.members.contains_key(&id) {
            used.retain(|(.., owner)| *owner != id);
        }
        used.extend(addresses(id, &member));
        next.members.insert(id, member);
    }
    Ok(next)
}

fn is_voter(config: &EnsembleConfig, id: i64) -> bool {
    config.members.get(&id).is_some_and(|member| member.role == MemberVotingRole::Participant)
}

/// Parses one `server.N=…` entry, or its short form `N=…`. On failure, returns a description of the expected syntax.
fn parse_server(server: &str) -> Result<(i64, ConfiguredMember), String> {
    const SYNTAX: &str = "server.N=host:quorumPort:electionPort;clientPort";
    let (key, value) = server.split_once('=').ok_or(SYNTAX)?;
    let id = match key.trim().strip_prefix("server.") {
        Some(id) => id.parse().map_err(|_| "a number after `server.`")?,
        None => key.trim().parse().map_err(|_| SYNTAX)?,
    };
    // Accept a line without a client port, which a TLS-only member does not have. ZooKeeper 3.9 rejects such a line in
    // an incremental reconfig, but accepts it in a full member list, so its members can read the result.
    Ok((id, value.trim().parse()?))
}

/// Returns the id of a member whose line names a TLS client port.
fn member_with_secure_port(config: &EnsembleConfig) -> Option<i64> {
    config.members.iter().find_map(|(id, member)| member.secure_client.is_some().then_some(*id))
}

fn entries(list: Option<&String>) -> impl Iterator<Item = &str> {
    list.map_or_default(String::as_str).split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

/// Checks the size of the request's lists, and the ids in their `server.N` entries. A current member may have an id
/// that is out of range: Menagerie cannot start with such an id, so that member must be a ZooKeeper server.
fn check_size_and_ids(current: &EnsembleConfig, request: &ReconfigRequest) -> Result<(), String> {
    let lists = [&request.joining, &request.leaving, &request.new_members];
    if lists.into_iter().flatten().map(String::len).sum::<usize>() > MAX_LIST_BYTES {
        return Err(format!("the member lists exceed {MAX_LIST_BYTES} bytes"));
    }
    let lines: Vec<&str> = match &request.new_members {
        Some(all) => all.split(',').flat_map(str::lines).collect(),
        None => entries(request.joining.as_ref()).collect(),
    };
    let mut seen = BTreeSet::new();
    for (id, _) in lines.into_iter().filter_map(|line| parse_server(line).ok()) {
        if !seen.insert(id) {
            return Err(format!("server.{id} is listed twice: each id must be unique"));
        }
        if !(0..=MAX_SERVER_ID).contains(&id) && !current.members.contains_key(&id) {
            return Err(format!("server.{id} could not start: give it an id from 0 to {MAX_SERVER_ID}"));
        }
    }
    Ok(())
}

/// Checks that `member` can bind all its ports, and shares no address with any other member.
fn check_address_conflicts(
    used: &BTreeSet<HostPortAndMemberId>,
    id: i64,
    member: &ConfiguredMember,
) -> Result<(), String> {
    for client in member.client.iter().chain(&member.secure_client) {
        let (is_wildcard, client_host) = (is_wildcard_host(&client.host), canonical_host(&client.host));
        let is_taken = member.addresses.iter().any(|at| {
            [at.quorum_port, at.election_port].contains(&client.port)
                && (is_wildcard || canonical_host(&at.host) == client_host)
        });
        if is_taken {
            return Err(format!("server.{id} would use port {} twice: choose another client port", client.port));
        }
    }
    for (host, port, _) in addresses(id, member) {
        let mut owners = used.range((host.clone(), port, i64::MIN)..=(host.clone(), port, i64::MAX));
        if let Some((.., other)) = owners.find(|(.., owner)| *owner != id) {
            let shared_address = HostPort { host, port };
            return Err(format!("server.{id} and server.{other} would both use {shared_address}"));
        }
    }
    Ok(())
}

fn used_addresses(config: &EnsembleConfig) -> BTreeSet<HostPortAndMemberId> {
    config.members.iter().flat_map(|(id, member)| addresses(*id, member)).collect()
}

fn addresses(id: i64, member: &ConfiguredMember) -> Vec<HostPortAndMemberId> {
    let host_port = |host: &str, port: u16| (canonical_host(host), port, id);
    let peer_addresses = member.addresses.iter();
    let peers =
        peer_addresses.flat_map(|at| [host_port(&at.host, at.quorum_port), host_port(&at.host, at.election_port)]);
    // Loopback and wildcard addresses exist on every machine, so compare such client addresses by the member's host
    // instead.
    let clients = member.client.iter().chain(&member.secure_client).map(|client| match member.addresses.first() {
        Some(at) if is_loopback_or_wildcard(&client.host) => host_port(&at.host, client.port),
        _ => host_port(&client.host, client.port),
    });
    // Client port 0 occupies no fixed port, so members on one host may all have it.
    peers.chain(clients.filter(|(_, port, _)| *port != 0)).collect()
}

/// Returns one spelling for all the ways to write `host` that can be recognized without a DNS lookup.
fn canonical_host(host: &str) -> String {
    let host = normalize_host(host).to_ascii_lowercase();
    if host == "localhost" { "127.0.0.1".to_owned() } else { host }
}

fn is_loopback_or_wildcard(host: &str) -> bool {
    host.parse().map_or(host == "localhost", |ip: IpAddr| ip.is_unspecified() || ip.is_loopback())
}
