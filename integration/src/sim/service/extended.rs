//! The workload and the checks of `--extended`: persistent watches, container and TTL znodes, and read-only mode.
//!
//! Watches and the reaper are checked at the end, against a replay of the committed transactions on the [`TreeModel`].

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use menagerie_core::replica::ConnId;
use menagerie_core::wire::AddWatchMode::{self, Persistent, PersistentRecursive};
use menagerie_core::wire::jute::{Decode, Encode, JuteReader};
use menagerie_core::wire::proto::{
    AddWatchRequest, CheckOrRemoveWatchesRequest, ReplyHeader, RequestHeader, SetWatches2, WatcherEvent, xid,
};
use menagerie_core::wire::txn::{Txn, TxnRecord};
use menagerie_core::wire::{CreateMode, ErrorCode, OpCode, WatchEventType, WatcherKind, Zxid};
use menagerie_core::zab::ZabRole;

use super::oracle::violated;
use super::{ServerSimWorld, SimViolation};
use crate::check::model::{ModelWatchTrigger, TreeModel};
use crate::check::{ModelRequest, ModelResponse};
use crate::sim::nemesis::SimFault;
use crate::sim::network::SimMemberIndex;

/// The watches that a client can have. They overlap, so that one change often triggers several.
const WATCHES: [(&str, AddWatchMode); 6] = [
    ("/a", PersistentRecursive),
    ("/a", Persistent),
    ("/b", Persistent),
    ("/r", PersistentRecursive),
    ("/r/x", PersistentRecursive),
    ("/r/x", Persistent),
];
/// The xid of a watch request is this base plus the resulting [`SimPersistentWatchSet`], so the reply identifies that
/// set.
const WATCH_XID_BASE: i32 = 1 << 30;
/// The time that the reaper may take to delete an expired TTL znode, in milliseconds.
const REAP_TIMEOUT_MS: i64 = 500;
/// The period in which the ensemble stays partitioned. Read-only mode starts only after 2 s without a leader.
const PARTITION_MS: Range<u64> = 1_000..5_500;

/// A client's persistent watches, with one bit for each entry of `WATCHES`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SimPersistentWatchSet(u8);

impl SimPersistentWatchSet {
    /// Decodes the watch set from the xid of a watch request, or returns `None` for any other xid. The xid encodes the
    /// watches that the client has once the request is applied.
    pub(super) fn from_xid(xid: i32) -> Option<Self> {
        u8::try_from(xid.checked_sub(WATCH_XID_BASE)?).ok().map(Self)
    }

    /// Adds or removes a random watch, and returns the request frame.
    pub(super) fn toggle(&mut self, rng: &mut fastrand::Rng) -> Bytes {
        let index = rng.usize(..WATCHES.len());
        let (path, mode) = (WATCHES[index].0.to_owned(), WATCHES[index].1);
        self.0 ^= 1 << index;
        if self.0 & (1 << index) != 0 {
            return self.frame(OpCode::AddWatch, AddWatchRequest { path, mode: mode.code() }.to_bytes());
        }
        let kind = if mode == Persistent { WatcherKind::Persistent } else { WatcherKind::PersistentRecursive };
        self.frame(OpCode::RemoveWatches, CheckOrRemoveWatchesRequest { path, kind: kind.code() }.to_bytes())
    }

    /// Returns the `setWatches2` frame for a new connection.
    pub(super) fn restore(self) -> Bytes {
        let [persistent, persistent_recursive]: [Vec<String>; 2] =
            [Persistent, PersistentRecursive].map(|mode| self.paths(mode).map(str::to_owned).collect());
        let request = SetWatches2 { persistent, persistent_recursive, ..SetWatches2::default() };
        self.frame(OpCode::SetWatches2, request.to_bytes())
    }

    fn frame(self, op: OpCode, body: Bytes) -> Bytes {
        [RequestHeader { xid: WATCH_XID_BASE + i32::from(self.0), op: op.code() }.to_bytes(), body].concat().into()
    }

    fn paths(self, mode: AddWatchMode) -> impl Iterator<Item = &'static str> {
        (0..WATCHES.len()).filter(move |&at| self.0 & (1 << at) != 0 && WATCHES[at].1 == mode).map(|at| WATCHES[at].0)
    }

    fn fires(self, (path, kind): &ModelWatchTrigger) -> bool {
        let covers = |root: &str| path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        self.paths(Persistent).any(|watched| watched == path.as_str())
            || (*kind != WatchEventType::NodeChildrenChanged && self.paths(PersistentRecursive).any(covers))
    }
}

/// How often a run has reached each case, by the name of the case.
pub type SimCoverageCounts = BTreeMap<&'static str, usize>;

/// The events and replies that the clients with persistent watches have received on each connection.
pub(super) type SimPersistentWatchFrames = BTreeMap<ConnId, Vec<Bytes>>;

impl ServerSimWorld {
    /// Draws a write to a small tree of container and TTL znodes.
    pub(super) fn draw_extended_write(&mut self) -> ModelRequest {
        let (path, data) = (["/r", "/r/x", "/r/x/y"][self.rng.usize(..3)].to_owned(), Bytes::new());
        match self.rng.u8(..12) {
            // No client deletes this znode, so it remains if the reaper misses it.
            0 => {
                ModelRequest::Create { path: format!("/t-{}", self.now_ms), data, mode: CreateMode::PersistentWithTtl }
            }
            1..4 => ModelRequest::Create { path, data, mode: CreateMode::PersistentWithTtl },
            4..7 => ModelRequest::Create { path, data, mode: CreateMode::Container },
            7..10 => ModelRequest::SetData { path, data, version: -1 },
            _ => ModelRequest::Delete { path, version: -1 },
        }
    }

    /// Returns a network split to inject instead of `fault`, so that a partition lasts long enough for read-only mode.
    ///
    /// Replaces only a fault that is due within `PARTITION_MS`, and that is either a `Heal` or drawn before that
    /// period.
    pub(super) fn lasting_partition(&self, delay_ms: u64, fault: SimFault) -> Option<SimFault> {
        let is_enabled = self.options.is_extended && self.options.faults_ms > PARTITION_MS.end;
        // The delay of a run's first fault counts from 500 ms.
        let is_due = PARTITION_MS.contains(&(self.now_ms.max(500) + delay_ms));
        (is_enabled && is_due && (self.now_ms < PARTITION_MS.start || fault == SimFault::Heal))
            .then_some(SimFault::Split(1 + self.options.seed as usize / 4 % 2))
    }

    /// Records a member's announcement of read-only mode, and starts a read-only client for it during the faults.
    pub(super) fn on_read_only_changed(&mut self, at: SimMemberIndex, is_read_only: bool) {
        self.record_trace(&("read-only", at, is_read_only));
        let Some(running) = &mut self.members[at].running else { return };
        running.is_read_only = is_read_only;
        let case = if is_read_only { "read-only mode entered" } else { "read-only mode left" };
        *self.model.read_only_cases.entry(case).or_default() += 1;
        if is_read_only && !self.faults_have_ended() {
            self.new_read_only_client(at);
        }
    }

    /// Checks that a member in read-only mode has no leader, and does not refuse reads because its data is stale. Also
    /// checks that a member that has left the mode has no open connection of a read-only session.
    pub(super) fn check_read_only_mode(&self, at: SimMemberIndex) -> Result<(), SimViolation> {
        let Some(running) = &self.members[at].running else { return Ok(()) };
        if running.is_read_only && !running.shared.is_fresh(self.ends_ms()) {
            return violated(self.now_ms, "read-only members answer reads", format!("member {at} limits staleness"));
        }
        let sessions = &self.model.read_only_sessions;
        let is_open = running.connections.values().any(|it| sessions.contains(&it.session()) && !it.is_closing());
        if (running.is_read_only && running.role != ZabRole::Looking) || (is_open && !running.is_read_only) {
            let detail = format!("member {at} still serves read-only clients as {:?}", running.role);
            return violated(self.now_ms, "read-only service ends first", detail);
        }
        Ok(())
    }

    /// Checks the reaper's deletions, the events of persistent watches, and that no read-only session has committed.
    pub fn check_extended(&self) -> Result<SimCoverageCounts, SimViolation> {
        let (mut model, mut changes, mut counts) =
            (TreeModel::default(), Vec::new(), self.model.read_only_cases.clone());
        for TxnRecord { header, txn, .. } in self.oracle.records() {
            if self.model.read_only_sessions.contains(&header.client_id) {
                return violated(self.now_ms, "read-only sessions never write", format!("{header:?} was committed"));
            }
            if let Txn::DeleteContainer { path } = txn {
                let Some(create) = self.create_txn_if_expired(&model, path, header.time_ms) else {
                    let detail = format!("{path} was reaped at {}", header.zxid);
                    return violated(self.now_ms, "only expired znodes are reaped", detail);
                };
                let case = if matches!(create.txn, Txn::CreateTtl(..)) { "reaped TTL" } else { "reaped container" };
                *counts.entry(case).or_default() += 1;
                *counts.entry("reaped in a later epoch").or_default() +=
                    usize::from(create.header.zxid.epoch() < header.zxid.epoch());
            }
            match txn {
                Txn::CloseSession { .. } => model.close(header.zxid, header.client_id),
                _ => model.apply(header.zxid, header.client_id, txn),
            }
            changes.extend(model.take_changes().into_iter().map(|change| (header.zxid, change)));
        }
        for (conn, frames) in &self.model.watcher_frames {
            if let Err(detail) = check_events(frames, &changes, &mut counts) {
                let detail = format!("connection {conn}: {detail}");
                return violated(self.now_ms, "persistent watches report each change", detail);
            }
        }
        if let Some(leader) = self.model.final_leader {
            let wall_ms = self.members[leader].time(self.now_ms).wall_ms - REAP_TIMEOUT_MS;
            let mut paths = changes.iter().map(|(_, (path, _))| path);
            if let Some(path) = paths.find(|path| self.create_txn_if_expired(&model, path, wall_ms).is_some()) {
                return violated(self.now_ms, "expired znodes are reaped", format!("{path} still exists"));
            }
            counts.insert("recovered", 1);
        }
        Ok(counts)
    }

    /// Returns the transaction that created the znode at `path`, if the reaper may delete that znode at `wall_ms`.
    fn create_txn_if_expired(&self, model: &TreeModel, path: &str, wall_ms: i64) -> Option<&TxnRecord> {
        let exists = ModelRequest::Exists { path: path.to_owned(), watch: false };
        let ModelResponse::Stat(stat) = model.read(&exists) else { return None };
        let records = self.oracle.records();
        let record = |zxid: Zxid| records.binary_search_by_key(&zxid, |it| it.header.zxid).ok().map(|at| &records[at]);
        let create = record(stat.czxid)?;
        let is_expired = match create.txn {
            Txn::CreateContainer(_) => stat.pzxid > stat.czxid,
            Txn::CreateTtl(_, ttl_ms) => wall_ms - record(stat.mzxid)?.header.time_ms > ttl_ms,
            _ => false,
        };
        (is_expired && stat.children == 0).then_some(create)
    }
}

/// Checks a reply to a read-only session, and returns the name of its case.
pub(super) fn check_read_only_reply(
    now_ms: u64,
    request: &ModelRequest,
    err: i32,
) -> Result<&'static str, SimViolation> {
    let is_write = request.is_write();
    match (request, ErrorCode::from_i32(err)) {
        (ModelRequest::Close | ModelRequest::Sync { .. }, _) => Ok("read-only close or sync"),
        (_, ErrorCode::NotReadOnly) if is_write => Ok("read-only write refused"),
        (_, code) if is_write => violated(now_ms, "read-only sessions never write", format!("{request:?}: {code:?}")),
        (_, ErrorCode::Ok | ErrorCode::NoNode) => Ok("read-only read answered"),
        (_, code) => violated(now_ms, "read-only members answer reads", format!("{request:?}: {code:?}")),
    }
}

/// Checks that a connection got exactly one event for each watched change, in commit order and before any reply that
/// reflects the change. A watch request takes effect at the zxid of its reply.
fn check_events(
    frames: &[Bytes],
    changes: &[(Zxid, ModelWatchTrigger)],
    counts: &mut SimCoverageCounts,
) -> Result<(), String> {
    let mut changes = changes.iter().peekable();
    let (mut watches, mut case) = (SimPersistentWatchSet::default(), "event after setWatches2");
    for (index, frame) in frames.iter().enumerate() {
        let mut reader = JuteReader::new(frame);
        let ReplyHeader { xid, zxid, err } = ReplyHeader::decode(&mut reader).map_err(|error| error.to_string())?;
        if xid == xid::NOTIFICATION {
            let event = WatcherEvent::decode(&mut reader).map_err(|error| error.to_string())?;
            let expected = changes.find(|(_, change)| watches.fires(change));
            if expected.is_none_or(|(at, (path, kind))| (*at, path, kind.code()) != (zxid, &event.path, event.kind)) {
                return Err(format!("got {event:?} at {zxid}, expected {expected:?}"));
            }
            *counts.entry(case).or_default() += 1;
            continue;
        }
        while let Some((at, change)) = changes.next_if(|(at, _)| *at <= zxid) {
            if watches.fires(change) {
                return Err(format!("got a reply at {zxid} before the event {change:?} of {at}"));
            }
        }
        let Some(next) = SimPersistentWatchSet::from_xid(xid) else { continue };
        if err != 0 {
            return Err(format!("changing {watches:?} to {next:?} failed with error {err} at {zxid}"));
        }
        if index > 0 {
            case = if next.0 > watches.0 { "event after addWatch" } else { "event after removeWatches" };
        }
        watches = next;
    }
    Ok(())
}
