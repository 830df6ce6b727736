//! The leader's side of the write path: validating requests from clients and learners, proposing them as transactions,
//! and deleting expired container and TTL znodes.
//!
//! Writes are validated against the tree plus all pending proposals. As in ZooKeeper, a write that fails validation
//! also consumes a zxid, so that every member reports the same result.

use std::collections::VecDeque;

use bytes::Bytes;

use super::extension_writes::{DELETE_OVERHEAD_BYTES, MultiOpReplyFormat, reply_steps};
use super::reply::DeferredReply;
use super::request::{DecodedWriteRequest, RequestRoute, decode_body, route};
use super::session_identity::creates_identity_record;
use super::sessions::RequestAwaitingSessionClose;
use super::validate::WriteValidator;
use super::{
    MonotonicAndWallTime, PendingTxn, Replica, ReplicaClientRequest, ReplicaConfig, ReplicaOutput, SessionOwner,
    TxnOrigin, work,
};
use crate::state::tree::{DataTree, NodeKind, ReaperCursor};
use crate::wire::ensemble::EnsembleConfig;
use crate::wire::jute::{DecodeError, Encode, JuteReader};
use crate::wire::proto::{PathOnlyMessage, ReconfigRequest};
use crate::wire::quorum::{ForwardedRequest, SessionTouch};
use crate::wire::txn::{DIGEST_VERSION, SessionPassword, Txn, TxnDigest, TxnHeader, TxnRecord};
use crate::wire::{ErrorCode, OpCode, StatPersisted, Zxid};
use crate::zab::{self, QuorumLinkId, ZabRole};

/// A session revalidation result for a learner, held back until the zxid `after` is applied.
#[derive(Debug)]
pub(super) struct RevalidationReply {
    after: Zxid,
    link: QuorumLinkId,
    session: i64,
    valid: bool,
}

impl Replica {
    /// Handles a request forwarded by a learner. Unless this leadership is ending, a forwarded write always produces a
    /// transaction, if only an error transaction, because the learner waits for it.
    pub(super) fn on_forwarded_request(&mut self, link: QuorumLinkId, mut forwarded: ForwardedRequest) {
        if !self.may_propose() || self.handle_fencing(link, &mut forwarded) {
            return;
        }
        // A learner matches SYNC packets to its syncs by order, so a sync is not deferred behind a session's close.
        if forwarded.op == OpCode::Sync.code() {
            return self.peer.handle(self.now.monotonic_ms, zab::ZabInput::AnswerSync { link: Some(link) });
        }
        // ZooKeeper's `CommitProcessor` matches commits to forwarded requests by order, across all sessions. Requests
        // of a ZooKeeper learner must therefore never wait in the close queue, where later ones would overtake them.
        let is_mixed = !self.peer.has_only_menagerie_members();
        if is_mixed {
            self.finish_close(forwarded.session);
        } else if let Some(deferred) = self.leading.close_queue.deferred(forwarded.session) {
            deferred.push(RequestAwaitingSessionClose::Forwarded(link, forwarded));
            return;
        }
        let ForwardedRequest { session, cxid, op, body, ids } = forwarded;
        let now = self.now;
        match OpCode::from_i32(op) {
            Some(OpCode::OperatorAction) => {
                self.perform_action(session, &body, &ids.unwrap_or_default(), TxnOrigin::Internal);
            }
            Some(OpCode::CreateSession) => match decode_new_session(&body) {
                Ok((timeout_ms, password)) => {
                    self.clients.sessions.open(session, u64::try_from(timeout_ms).unwrap_or(0), now.monotonic_ms);
                    self.clients.owners.insert(session, SessionOwner::Learner(link));
                    let txn = self.create_session_txn(timeout_ms, password);
                    self.propose(now, session, cxid, txn, TxnOrigin::Internal);
                }
                Err(_) => self.reject_forwarded(session, cxid, ErrorCode::MarshallingError),
            },
            // A ZooKeeper learner forgets the session even if the close fails, so it is accepted from any member.
            Some(OpCode::CloseSession) if is_mixed => {
                self.close_session(session, cxid, TxnOrigin::Internal);
                self.finish_close(session);
            }
            _ if self.clients.owners.get(session).is_some_and(|owner| *owner != SessionOwner::Learner(link)) => {
                self.reject_forwarded(session, cxid, ErrorCode::SessionMoved);
            }
            Some(OpCode::CloseSession) => self.close_session(session, cxid, TxnOrigin::Internal),
            Some(op) if route(op.code()).0 == RequestRoute::Replica => {
                let ids = ids.unwrap_or_default().into();
                let txn = self.prepare(now, &ReplicaClientRequest { conn: 0, session, ids, xid: cxid, op, body });
                self.propose(now, session, cxid, txn, TxnOrigin::Internal);
            }
            _ => self.reject_forwarded(session, cxid, ErrorCode::Unimplemented),
        }
    }

    pub(super) fn reject_forwarded(&mut self, session: i64, cxid: i32, code: ErrorCode) {
        self.propose(self.now, session, cxid, Txn::Error { err: code.code() }, TxnOrigin::Internal);
    }

    /// Touches the session of a forwarded request or revalidation on arrival, so that time spent in the backlog cannot
    /// expire the session.
    pub(super) fn touch_on_arrival(&mut self, output: &zab::ZabOutput) {
        let session = match output {
            // A forwarded ping is a request to fence the session, for a client whose password is unchecked.
            zab::ZabOutput::ForwardedRequest { request, .. } if request.op != OpCode::Ping.code() => &request.session,
            zab::ZabOutput::RevalidateSession { session, .. } => session,
            _ => return,
        };
        // If the session has ended, the request is rejected when it is processed.
        let _ = self.clients.sessions.touch(*session, self.now.monotonic_ms);
    }

    /// Records session activity reported by a learner.
    pub(super) fn on_sessions_touched(&mut self, touches: Vec<SessionTouch>) {
        let (sessions, now_ms) = (&mut self.clients.sessions, self.now.monotonic_ms);
        for SessionTouch { session, timeout_ms } in touches {
            // Ignore a touch for a session that has just ended.
            let _ = match self.clients.owners.get(session) {
                // The session has moved to this leader, so the reported timeout is that of an earlier connection.
                Some(SessionOwner::Local { .. } | SessionOwner::Disconnected) => sessions.touch(session, now_ms),
                Some(SessionOwner::Learner(_)) | None => {
                    sessions.touch_with_timeout(session, u64::try_from(timeout_ms).unwrap_or(0), now_ms)
                }
            };
        }
    }

    /// Handles a learner's request to revalidate a session that a client wants to resume.
    ///
    /// The reply waits until all current proposals are applied. Otherwise the learner could mistake a transaction from
    /// the session's previous connection for the result of a request on the new one.
    pub(super) fn revalidate_session(&mut self, link: QuorumLinkId, session: i64, timeout_ms: i32) {
        let wanted_ms = u64::try_from(timeout_ms).unwrap_or(0);
        let valid = self.clients.sessions.touch_with_timeout(session, wanted_ms, self.now.monotonic_ms).is_ok();
        if !valid && let Some(deferred) = self.expedite_close(session) {
            deferred.push(RequestAwaitingSessionClose::Revalidate(link, timeout_ms));
            return;
        }
        if !valid && !self.may_propose() {
            // This leader has stopped proposing, so the session's `closeSession` may never commit. Do not report the
            // session as expired. The learner disconnects the waiting client when this leadership ends.
            return;
        }
        if valid
            && let Some(SessionOwner::Local { conn, .. }) =
                self.clients.owners.insert(session, SessionOwner::Learner(link))
        {
            self.clients.connections.remove(conn);
            self.outputs.push_back(ReplicaOutput::Close { conn });
        }
        self.leading.protection.mark_drained(session);
        let after = self.last_proposed();
        self.leading.revalidation_replies.push_back(RevalidationReply { after, link, session, valid });
        self.send_revalidation_replies(self.applied);
    }

    pub(super) fn send_revalidation_replies(&mut self, applied: Zxid) {
        while let Some(reply) = self.leading.revalidation_replies.pop_front_if(|reply| reply.after <= applied) {
            let RevalidationReply { link, session, valid, .. } = reply;
            self.peer.handle(self.now.monotonic_ms, zab::ZabInput::SessionRevalidated { link, session, valid });
        }
    }
}

/// Decodes a forwarded `createSession`: the timeout in milliseconds, and the password that the learner offers.
fn decode_new_session(body: &Bytes) -> Result<(i32, Option<SessionPassword>), DecodeError> {
    let mut reader = JuteReader::new(body);
    Ok((reader.int()?, SessionPassword::decode_trailing(&mut reader)?))
}

/// The size of a transaction record's header and digest, in bytes.
const ENTRY_OVERHEAD: usize = 32 + 12;

impl Replica {
    pub(super) fn on_request(&mut self, now: MonotonicAndWallTime, request: ReplicaClientRequest) {
        let ReplicaClientRequest { conn, session, xid, op, .. } = request;
        if self.local_owner(session) != Some(conn) {
            // The session has ended or moved to another connection, so close this one without a reply.
            self.outputs.push_back(ReplicaOutput::Close { conn });
            return;
        }
        if self.role == ZabRole::Looking {
            return self.on_read_only_request(request);
        }
        if !self.may_propose() || self.handle_local_session_request(&request) {
            return;
        }
        let is_read = route(op.code()).0 == RequestRoute::Read;
        if !self.is_leader() {
            if is_read {
                return self.reply_after_forwarded(session, DeferredReply::Read(request));
            }
            return self.forward(&request);
        }
        if let Some(deferred) = self.leading.close_queue.deferred(session) {
            deferred.push(RequestAwaitingSessionClose::Local(request));
            return;
        }
        // If the session is closing, its writes fail with `SESSIONEXPIRED` below.
        let _ = self.clients.sessions.touch(session, now.monotonic_ms);
        let origin = |steps| TxnOrigin::Request { conn, xid, op, steps };
        match op {
            _ if is_read => self.reply_after_proposals(DeferredReply::Read(request)),
            OpCode::Sync => {
                // The path is not validated, only echoed, even if it is null.
                let answer = decode_body::<Option<String>>(&request.body);
                let after = self.last_proposed();
                self.leading.syncs.push_back((after, vec![DeferredReply::Ready { conn, xid, answer }]));
                self.peer.handle(now.monotonic_ms, zab::ZabInput::AnswerSync { link: None });
            }
            OpCode::CloseSession => self.close_session(session, xid, origin(None)),
            // On the leader, reconfig is the only write that consumes no zxid when it cannot be decoded.
            OpCode::Reconfig if decode_body::<ReconfigRequest>(&request.body).is_err() => {
                self.log_rejected_reconfig(&request, ErrorCode::MarshallingError);
                let answer = Err(ErrorCode::MarshallingError);
                self.reply_after_proposals(DeferredReply::Ready { conn, xid, answer });
            }
            _ => {
                let (txn, steps) = self.prepare_with_steps(now, &request);
                self.propose(now, session, xid, txn, origin(steps));
            }
        }
    }

    /// Validates a write and converts it to a transaction. A failed write becomes a [`Txn::Error`]. If an operation in
    /// a multi fails, the result is a multi with an error code for each operation.
    pub(super) fn prepare(&mut self, now: MonotonicAndWallTime, request: &ReplicaClientRequest) -> Txn {
        self.prepare_with_steps(now, request).0
    }

    /// Validates a write and converts it to a transaction, like [`Self::prepare`]. If the write uses an extension, also
    /// returns how to derive each operation's result from that transaction.
    fn prepare_with_steps(
        &mut self,
        now: MonotonicAndWallTime,
        request: &ReplicaClientRequest,
    ) -> (Txn, Option<Box<[MultiOpReplyFormat]>>) {
        let (mut steps, mut op_sizes) = (None, Vec::new());
        self.leading.pending.begin();
        // Two kinds of write are exempt from the data size limit. One creates the znode that records a session's
        // identity: sessions can be opened at the limit, and must be bound to their identities then too. The other is
        // the leader's own write (session 0), so that an operator can set a rate limit.
        let is_exempt = creates_identity_record(request) || request.session == 0;
        let size_before = if is_exempt { None } else { self.limited_data_size() };
        let prepared = self
            .try_prepare(now, request, &mut steps, &mut op_sizes)
            .map(|txn| self.enforce_data_limit(now, size_before, txn, &op_sizes));
        let txn = prepared.unwrap_or_else(|code| {
            self.leading.pending.roll_back();
            if request.op == OpCode::Reconfig {
                self.log_rejected_reconfig(request, code);
            }
            Txn::Error { err: code.code() }
        });
        self.work.add(work::of_txn(&txn) + self.leading.pending.recounted_znodes());
        (txn, steps)
    }

    fn try_prepare(
        &mut self,
        now: MonotonicAndWallTime,
        request: &ReplicaClientRequest,
        steps: &mut Option<Box<[MultiOpReplyFormat]>>,
        op_sizes: &mut Vec<u64>,
    ) -> Result<Txn, ErrorCode> {
        if request.op == OpCode::Reconfig && !self.config.reconfig_enabled {
            return Err(ErrorCode::ReconfigDisabled);
        }
        // Skip the session check for the leader's own writes, which have no session.
        let is_internal = request.op == OpCode::DeleteContainer || request.session == 0;
        let ephemeral_error = if is_internal { None } else { self.check_write_session(request.session)? };
        let write = DecodedWriteRequest::decode(&self.config, request.op, &request.body)?;
        let members = match &write {
            DecodedWriteRequest::Reconfig(reconfig) => self.validate_reconfig(reconfig),
            _ => Ok(EnsembleConfig::default()),
        };
        let tree = self.shared.tree();
        let mut validator = WriteValidator {
            config: &self.config,
            tree: &tree,
            pending: &mut self.leading.pending,
            quota_warnings: &mut self.leading.quota_warnings,
            session: request.session,
            ephemeral_error,
            ids: &request.ids,
            verdicts: std::cell::RefCell::default(),
            acl_bytes_left: self.config.max_txn_bytes,
            walk_budget: self.config.walk_budget(),
            zxid: self.peer.next_zxid(),
            now,
        };
        let prepared = match write {
            DecodedWriteRequest::Create { op, mode, request, ttl_ms } => validator.create(op, mode, request, ttl_ms),
            DecodedWriteRequest::Delete(delete) => validator.delete(&delete),
            DecodedWriteRequest::SetData(set) => validator.set_data(set),
            DecodedWriteRequest::SetAcl(set) => validator.set_acl(set),
            DecodedWriteRequest::Reap(node) => validator.reap(&node.path),
            DecodedWriteRequest::Reconfig(_) => validator.reconfig(members),
            DecodedWriteRequest::Multi(multi) => {
                *steps = reply_steps(&multi);
                let budget = validator.walk_budget;
                let prepared = validator.multi(multi, op_sizes);
                // A failed `removeRecursive` leaves a tiny transaction, so its walk is counted separately.
                self.work.add(((budget - validator.walk_budget) / DELETE_OVERHEAD_BYTES) as u64);
                prepared
            }
        };
        self.work.add(work::of_acl_checks(validator.verdicts.get_mut()));
        prepared
    }

    /// Proposes the transaction that closes `session` and deletes its ephemeral znodes.
    pub(super) fn propose_close(&mut self, now: MonotonicAndWallTime, session: i64, cxid: i32, origin: TxnOrigin) {
        let mut paths = self.stage_close(session);
        let mut bytes = ENTRY_OVERHEAD + 4;
        let excess = paths.iter().rposition(|path| {
            bytes += 4 + path.len();
            bytes > self.config.max_txn_bytes
        });
        // The paths that do not fit get transactions of their own. The log must name every deleted znode, because a
        // fuzzy snapshot may lack the znode, and replay must still update its parent's `pzxid`.
        if let Some(last) = excess.filter(|_| self.config.close_session_txn_enabled) {
            self.leading.pending.roll_back();
            paths.truncate(last + 1);
            self.delete_ahead_of_close(session, paths);
            paths = self.stage_close(session);
        }
        self.charge_close(self.peer.next_zxid(), 1 + work::of_paths(&paths));
        if self.config.local_sessions_enabled {
            self.leading.closed_sessions.insert(session);
        }
        let paths = self.config.close_session_txn_enabled.then_some(paths);
        self.propose(now, session, cxid, Txn::CloseSession { paths }, origin);
    }

    /// Stages the close of `session` as the next proposal, and returns the sorted paths of the znodes that it deletes.
    fn stage_close(&mut self, session: i64) -> Vec<String> {
        self.leading.pending.begin();
        self.leading.pending.stage_close(&self.shared.tree(), self.peer.next_zxid(), session)
    }

    /// Returns whether writes may be proposed or, on a learner, forwarded. Returns `false` after Zab has rejected a
    /// proposal, or while a role change is queued.
    pub(super) fn may_propose(&self) -> bool {
        !self.leading.proposal_rejected && !self.backlog.has_role_change()
    }

    pub(super) fn propose(&mut self, now: MonotonicAndWallTime, session: i64, cxid: i32, txn: Txn, origin: TxnOrigin) {
        if !self.may_propose() {
            return;
        }
        let (mut record, mut entry) = self.encode_txn(now, session, cxid, txn);
        if entry.len() > self.config.max_txn_bytes {
            // An oversized log entry could not be read back, and would prevent every member from restarting.
            self.leading.pending.roll_back();
            let rejection = Txn::Error { err: ErrorCode::MarshallingError.code() };
            (record, entry) = self.encode_txn(now, session, cxid, rejection);
        }
        match self.peer.propose(now.monotonic_ms, &entry) {
            Ok(_) => self.leading.proposals.push_back(PendingTxn { record, origin, deferred: Vec::new() }),
            // This leadership is ending, which will close all client connections.
            Err(error) => {
                tracing::info!(error = %error, "cannot propose write; dropping requests until the role changes");
                self.leading.proposal_rejected = true;
            }
        }
    }

    /// Builds the record for the next zxid, and returns it with its encoded log entry.
    fn encode_txn(&mut self, now: MonotonicAndWallTime, session: i64, cxid: i32, txn: Txn) -> (TxnRecord, Bytes) {
        let zxid = self.peer.next_zxid();
        let header = TxnHeader { client_id: session, cxid, zxid, time_ms: now.wall_ms, kind: txn.kind().code() };
        let digest = (self.config.digest_enabled && !matches!(txn, Txn::Error { .. }))
            .then(|| TxnDigest { version: DIGEST_VERSION, tree_digest: self.leading.pending.digest() as i64 });
        let record = TxnRecord { header, txn, digest };
        let entry =
            self.leading.encode_buffer.pack(ENTRY_OVERHEAD + record.txn.length_hint(), |out| record.encode(out));
        (record, entry)
    }

    /// Returns the zxid of the newest transaction that is applied or proposed here. This differs from Zab's last
    /// proposed zxid, which names no transaction at the start of an epoch.
    pub(super) fn last_proposed(&self) -> Zxid {
        self.leading.proposals.back().map_or(self.applied, |last| last.record.header.zxid)
    }
}

const MINUTE_MS: u64 = 60_000;
/// Maximum number of expired znodes collected per scan. A long path counts once for each unit of work that it costs.
/// Containers may fill only half of the batch, so that they cannot starve the TTL znodes. After a scan that hits either
/// limit, the next one starts as soon as the batch is deleted. Unit tests use a small limit, so that they can exceed it
/// quickly.
pub(super) const MAX_REAP_BATCH: usize = if cfg!(test) { 100 } else { 10_000 };

/// The state for deleting empty containers and expired TTL znodes, like ZooKeeper's `ContainerManager`. The leader
/// scans for them periodically and deletes them at a limited rate.
#[derive(Debug)]
pub(super) struct ContainerAndTtlReaper {
    pub(super) found: VecDeque<String>,
    /// How much of `MAX_REAP_BATCH` the current scan has used.
    batch_size: usize,
    /// Progress of the current scan, which can span several event-loop iterations.
    scan: ContainerAndTtlScanProgress,
    /// Whether the current scan has skipped candidates because of `MAX_REAP_BATCH`.
    has_skipped: bool,
    /// When the current round of deletions began, in monotonic milliseconds. Together with `deleted`, the number of
    /// deletions since then, it enforces the rate limit.
    since_ms: u64,
    deleted: u64,
    next_scan_ms: u64,
    per_minute: u64,
}

/// The progress of a scan for expired znodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ContainerAndTtlScanProgress {
    /// No scan is in progress.
    Idle,
    /// The scan resumes after this cursor, or from the start if it is `None`.
    After(Option<ReaperCursor>),
}

impl ContainerAndTtlReaper {
    pub(super) fn new(now: MonotonicAndWallTime, config: &ReplicaConfig) -> Self {
        ContainerAndTtlReaper {
            found: VecDeque::new(),
            batch_size: 0,
            scan: ContainerAndTtlScanProgress::Idle,
            has_skipped: false,
            since_ms: 0,
            deleted: 0,
            next_scan_ms: now.monotonic_ms + config.container_check_interval_ms,
            per_minute: config.container_max_per_minute.max(1),
        }
    }

    /// Returns when the reaper next has work to do, in monotonic milliseconds.
    pub(super) fn next_due_ms(&self) -> u64 {
        match self.scan {
            ContainerAndTtlScanProgress::After(_) => 0,
            ContainerAndTtlScanProgress::Idle if self.found.is_empty() => self.next_scan_ms,
            ContainerAndTtlScanProgress::Idle => self.next_deletion_ms(),
        }
    }

    fn next_deletion_ms(&self) -> u64 {
        self.since_ms + self.deleted.saturating_mul(MINUTE_MS) / self.per_minute
    }

    /// Returns the next path to delete, if the rate limit allows. The caller must increment `deleted` if it deletes the
    /// znode.
    fn take_due(&mut self, now: MonotonicAndWallTime) -> Option<String> {
        if self.next_deletion_ms() > now.monotonic_ms { None } else { self.found.pop_front() }
    }
}

impl Replica {
    /// Scans for expired znodes and proposes the deletions that are due, within one iteration's work budget.
    pub(super) fn reap(&mut self, now: MonotonicAndWallTime) {
        if self.leading.reaper.scan == ContainerAndTtlScanProgress::Idle
            && self.leading.reaper.found.is_empty()
            && now.monotonic_ms >= self.leading.reaper.next_scan_ms
        {
            self.leading.reaper.scan = ContainerAndTtlScanProgress::After(None);
            self.leading.reaper.batch_size = 0;
        }
        if let ContainerAndTtlScanProgress::After(cursor) = self.leading.reaper.scan {
            self.scan(now, cursor);
        }
        let until = self.work.total().saturating_add(self.config.work_per_iteration);
        while self.leading.reaper.scan == ContainerAndTtlScanProgress::Idle
            && self.work.total() < until
            && let Some(path) = self.leading.reaper.take_due(now)
        {
            self.work.add(work::of_bytes(path.len()));
            // Check again, because the znode may have been used since the scan found it.
            if !self.is_expired(&self.shared.tree(), &path, now) {
                continue;
            }
            self.leading.reaper.deleted += 1;
            tracing::info!(path, "deleting expired container or TTL znode");
            let request = ReplicaClientRequest {
                conn: 0,
                session: 0,
                ids: [].into(),
                xid: 0,
                op: OpCode::DeleteContainer,
                body: PathOnlyMessage { path }.to_bytes(),
            };
            let txn = self.prepare(now, &request);
            self.propose(now, 0, 0, txn, TxnOrigin::Internal);
        }
    }

    /// Continues the scan. Deletions begin once it has visited every candidate or filled its batch.
    fn scan(&mut self, now: MonotonicAndWallTime, after: Option<ReaperCursor>) {
        let shared = std::sync::Arc::clone(&self.shared);
        let tree = shared.tree();
        let (mut spent, mut last, mut next) = (0, after, ContainerAndTtlScanProgress::Idle);
        for (cursor, node) in tree.reap_candidates(after) {
            if spent >= self.config.work_per_iteration {
                next = ContainerAndTtlScanProgress::After(last);
                break;
            }
            let is_container = matches!(cursor, ReaperCursor::Container(_));
            if self.leading.reaper.batch_size >= if is_container { MAX_REAP_BATCH / 2 } else { MAX_REAP_BATCH } {
                self.leading.reaper.has_skipped = true;
                if is_container {
                    // Continue with the first TTL znode.
                    next = ContainerAndTtlScanProgress::After(Some(ReaperCursor::Container(u32::MAX)));
                }
                break;
            }
            last = Some(cursor);
            let path = is_expired(&self.config, &node.persisted(), node.child_count() as u32, now).then(|| node.path());
            let cost = work::of_bytes(path.as_ref().map_or(0, String::len));
            spent += cost;
            // Also check the pending tree, because a recent write or deletion may not be applied yet.
            if let Some(path) = path.filter(|path| self.is_expired(&tree, path, now)) {
                self.leading.reaper.found.push_back(path);
                self.leading.reaper.batch_size += cost as usize;
            }
        }
        self.work.add(spent);
        self.leading.reaper.scan = next;
        if next != ContainerAndTtlScanProgress::Idle {
            return;
        }
        let has_skipped = std::mem::take(&mut self.leading.reaper.has_skipped);
        self.leading.reaper.next_scan_ms =
            now.monotonic_ms + if has_skipped { 0 } else { self.config.container_check_interval_ms };
        // Start no earlier than the previous round's next deletion time, so that the rate limit holds across scans.
        self.leading.reaper.since_ms = self.leading.reaper.next_deletion_ms().max(now.monotonic_ms);
        self.leading.reaper.deleted = 0;
    }

    /// Returns whether the znode at `path` will exist and be expired once all pending proposals are applied.
    fn is_expired(&self, tree: &DataTree, path: &str, now: MonotonicAndWallTime) -> bool {
        let node = self.leading.pending.node(tree, path);
        node.is_some_and(|node| is_expired(&self.config, &node.stat, node.children, now))
    }
}

/// Returns whether a znode has expired. It must have no children, and be a container that once had a child, a
/// never-used container past its time limit, or a TTL znode past its TTL.
fn is_expired(config: &ReplicaConfig, stat: &StatPersisted, children: u32, now: MonotonicAndWallTime) -> bool {
    let idle_ms = now.wall_ms.saturating_sub(stat.mtime);
    let never_used_ms = config.container_max_never_used_ms;
    let expired = match NodeKind::of_owner(stat.ephemeral_owner) {
        NodeKind::Container if stat.cversion > 0 => true,
        NodeKind::Container => never_used_ms > 0 && idle_ms > never_used_ms,
        NodeKind::Ttl { ms } => idle_ms > ms,
        NodeKind::Persistent | NodeKind::Ephemeral(_) => false,
    };
    expired && children == 0
}
