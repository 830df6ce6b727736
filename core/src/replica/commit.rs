//! Handling of Zab's outputs: dispatching them, applying committed transactions, triggering watches and replying to
//! clients.
//!
//! Outputs that other members wait for (packets, votes and disk writes) are passed on immediately. Outputs that depend
//! on the replicated state go into the backlog and are processed in order, up to a work budget per event-loop
//! iteration.
//!
//! Syncs, some errors, and reads pipelined between writes have no transaction of their own. They are answered between
//! two transactions, so a read sees every earlier write of its connection and no later one.

use bytes::{Bytes, BytesMut};

use super::io::FatalTxnApplyError;
use super::read::{self, ReadRequestCaller};
use super::reply::{DeferredReply, ReplyBatch, accept_response, event_frame, put_reply, sync_reply};
use super::{
    PendingTxn, Replica, ReplicaClientRequest, ReplicaOutput, SessionOwner, SharedReplicaState, TxnOrigin, work,
};
use super::{extension_writes, fairness};
use crate::state::auth::AclVerdictCache;
use crate::state::session::{RELEASE_MARKER_SESSION, password};
use crate::state::tree::{DataTree, DataTreeChange, NodeKind, TxnApplyResult};
use crate::state::watch::TriggeredWatchEvent;
use crate::wire::jute::{Decode, Encode, JuteBufMutExt};
use crate::wire::proto::{MultiResponse, MultiResult};
use crate::wire::txn::{SessionPassword, Txn, TxnHeader, TxnRecord};
use crate::wire::{ErrorCode, OpCode, WatchEventType, Zxid};
use crate::zab;

/// The maximum number of elements that each of the [`CommitScratchBuffers`] keeps allocated between batches.
const MAX_IDLE_CAPACITY: usize = 256;

/// The work units after which a batch of commits ends. The number of watch events is known only once a batch has been
/// applied, so small batches limit how far their events can exceed an iteration's budget.
const MAX_BATCH_WORK: u64 = 64;

/// Buffers that every batch of commits reuses, to avoid allocations. They are empty between iterations.
#[derive(Debug, Default)]
pub(super) struct CommitScratchBuffers {
    batch: Vec<PendingTxn>,
    changes: Vec<DataTreeChange>,
    /// The session and the cost of each write that this iteration has applied. They are recorded together, because the
    /// fairness throttle measures runs of consecutive writes, which can span batches.
    writes: Vec<(i64, u64)>,
}

impl Replica {
    /// Applies a batch of committed transactions under a single write lock on the tree.
    ///
    /// Each transaction's reply, and the replies deferred behind it, are queued before the next transaction is applied.
    /// A watch event therefore never overtakes the reply to an earlier request.
    fn commit(&mut self, mut batch: Vec<PendingTxn>) {
        let Some(last) = batch.last().map(|proposal| proposal.record.header.zxid) else { return };
        let shared = std::sync::Arc::clone(&self.shared);
        self.commit_buffers.writes.extend(batch.iter().filter_map(|txn| fairness::committed_write(&txn.record)));
        // A connection decides whether to pause after a huge write as soon as it has the reply.
        if self.commit_buffers.writes.iter().any(|(_, cost)| *cost > fairness::HUGE_COST) {
            self.record_write_costs();
        }
        let mut tree = shared.tree_mut();
        let mut changes = std::mem::take(&mut self.commit_buffers.changes);
        for PendingTxn { record, origin, deferred } in batch.drain(..) {
            self.work.add(work::of_txn(&record.txn));
            if record.header.client_id == RELEASE_MARKER_SESSION && matches!(record.txn, Txn::CloseSession { .. }) {
                self.on_release(&tree);
            }
            let outcome = apply(&shared, &mut tree, &record, &mut changes);
            self.check_digest(&record, tree.digest());
            self.work.add(trigger_watches(&shared, &record.header, &changes, &mut self.replies));
            changes.clear();
            self.record_failed_walk(&tree, &record, &origin);
            self.reply_to_origin(&record, &origin, outcome);
            for reply in deferred {
                self.send_deferred_reply(&tree, reply);
            }
            self.send_revalidation_replies(record.header.zxid);
        }
        self.replies.flush(shared.sink(), false);
        drop(tree);
        self.applied = last;
        self.leading.pending.applied(last);
        self.leading.close_queue.applied(last);
        batch.shrink_to(MAX_IDLE_CAPACITY);
        changes.shrink_to(MAX_IDLE_CAPACITY);
        (self.commit_buffers.batch, self.commit_buffers.changes) = (batch, changes);
    }

    /// Passes the buffered costs of applied writes to the fairness throttle.
    fn record_write_costs(&mut self) {
        if !self.commit_buffers.writes.is_empty() {
            self.shared.load().record_writes(self.commit_buffers.writes.drain(..), self.now.monotonic_ms);
            self.commit_buffers.writes.shrink_to(MAX_IDLE_CAPACITY);
        }
    }

    /// If `record` is the failed result of a recursive delete by a client of this member, adds the size of the subtrees
    /// to that session's load. The leader may have walked them, but the transaction holds only error codes.
    fn record_failed_walk(&mut self, tree: &DataTree, record: &TxnRecord, origin: &TxnOrigin) {
        let TxnOrigin::Request { steps: Some(steps), .. } = origin else { return };
        let txns = if let Txn::Multi(txns) = &record.txn { txns } else { std::slice::from_ref(&record.txn) };
        if matches!(txns.first(), Some(Txn::Error { .. })) {
            let max_znodes = self.config.walk_budget() / extension_writes::DELETE_OVERHEAD_BYTES;
            let cost = extension_writes::visited_znodes(tree, steps, max_znodes) as u64;
            self.work.add(cost);
            self.shared.load().record_writes([(record.header.client_id, cost)], self.now.monotonic_ms);
        }
    }

    fn reply_to_origin(&mut self, record: &TxnRecord, origin: &TxnOrigin, outcome: TxnApplyResult) {
        let zxid = record.header.zxid;
        let session = record.header.client_id;
        let closed = matches!(record.txn, Txn::CloseSession { .. });
        // Check this first, because a close detaches the connection that requested it.
        let is_attached = matches!(origin, TxnOrigin::Request { conn, .. } if self.clients.connections.contains(*conn));
        if closed {
            self.clients.sessions.remove(session);
            self.leading.protection.mark_drained(session);
            if let Some((conn, read_only)) = self.leading.close_queue.resumes.remove(&session) {
                self.reject_resume(conn, session, read_only);
            }
            if let Some(SessionOwner::Local { conn, .. }) = self.clients.owners.remove(session) {
                self.clients.connections.remove(conn);
                // Close the session's connection without a reply, unless it requested the close and gets its reply
                // below.
                if !matches!(origin, TxnOrigin::Request { conn: from, op: OpCode::CloseSession, .. } if *from == conn) {
                    self.outputs.push_back(ReplicaOutput::Close { conn });
                }
            }
        }
        if matches!(record.txn, Txn::Error { err } if err == ErrorCode::SessionMoved.code()) {
            self.end_if_fenced(session);
        }
        match *origin {
            TxnOrigin::Internal => {}
            TxnOrigin::Operator { conn } => {
                self.answer_action(conn, if let TxnApplyResult::Failed(code) = outcome { code } else { ErrorCode::Ok });
            }
            TxnOrigin::Connect { conn, timeout_ms, read_only } => {
                let issued = match record.txn {
                    Txn::CreateSession { password: Some(protected), .. } => protected,
                    _ => SessionPassword(password(session)),
                };
                let response = accept_response(issued, session, timeout_ms, read_only);
                self.outputs.push_back(ReplicaOutput::Connected { conn, response });
            }
            // The session has moved to another member, so close the old connection without a reply.
            TxnOrigin::Request { conn, .. } if !self.is_leader() && is_session_moved(&record.txn) => {
                self.on_disconnected(conn);
                self.outputs.push_back(ReplicaOutput::Close { conn });
            }
            // A learner matches commits to requests by session and cxid. Here a `closeSession` from the session's
            // previous connection has matched an unrelated request. That request was not applied, so send no reply.
            TxnOrigin::Request { op, .. } if closed && op != OpCode::CloseSession => {}
            // Send no more replies on a connection that is being closed.
            TxnOrigin::Request { .. } if !is_attached => {}
            TxnOrigin::Request { conn, xid, op, ref steps } => {
                let sink = self.shared.sink();
                let out = self.replies.buffer_for(conn, sink);
                match (steps, &record.txn, outcome) {
                    (Some(steps), Txn::Multi(txns), TxnApplyResult::Multi(outcomes)) => {
                        let results = extension_writes::results(steps, txns, outcomes, multi_result);
                        extension_writes::put_results(out, xid, zxid, op, results);
                    }
                    (_, txn, outcome) => encode_write_reply(out, xid, zxid, op, txn, outcome),
                }
                if closed {
                    self.replies.flush(sink, true);
                }
            }
        }
    }
}

/// Returns whether the leader rejected a write with `SESSIONMOVED`. For a multi, a ZooKeeper leader reports it as the
/// error of an operation.
fn is_session_moved(txn: &Txn) -> bool {
    match txn {
        Txn::Error { err } => *err == ErrorCode::SessionMoved.code(),
        Txn::Multi(txns) => txns.iter().any(is_session_moved),
        _ => false,
    }
}

/// Applies one transaction to the tree and the session table.
fn apply(
    shared: &SharedReplicaState,
    tree: &mut DataTree,
    record: &TxnRecord,
    changes: &mut Vec<DataTreeChange>,
) -> TxnApplyResult {
    let header = &record.header;
    let closing = closing_session(tree, record);
    let outcome = tree.apply(header, &record.txn, changes);
    match record.txn {
        Txn::CreateSession { timeout_ms, .. } => {
            shared.session_table().insert(header.client_id, timeout_ms);
            // From now on, the tree decides the password of an upgraded session, as it does on the other members.
            shared.local_passwords().remove(header.client_id);
        }
        Txn::CloseSession { .. } => {
            shared.session_table().remove(&header.client_id);
            shared.local_identities().remove(&header.client_id);
            shared.local_passwords().remove(header.client_id);
        }
        _ => {}
    }
    if let Some(session) = closing {
        shared.sink().ephemerals_removed(session, changes);
    }
    outcome
}

/// Returns the ended session whose ephemeral znodes `record` deletes, if any. `tree` must not contain `record` yet.
fn closing_session(tree: &DataTree, record: &TxnRecord) -> Option<i64> {
    match &record.txn {
        Txn::CloseSession { .. } => Some(record.header.client_id),
        // The leader's own multis have session 0. One that deletes an ephemeral znode is a batch of deletions for a
        // closing session with many ephemeral znodes.
        Txn::Multi(txns) if record.header.client_id == 0 => txns.iter().find_map(|txn| {
            let Txn::Delete { path } = txn else { return None };
            let NodeKind::Ephemeral(owner) = tree.node(path)?.kind() else { return None };
            Some(owner)
        }),
        _ => None,
    }
}

/// Queues the watch events for `changes`, and returns the work units for that.
fn trigger_watches(
    shared: &SharedReplicaState,
    header: &TxnHeader,
    changes: &[DataTreeChange],
    replies: &mut ReplyBatch,
) -> u64 {
    if changes.is_empty() {
        return 0;
    }
    let mut watches = shared.watches();
    if watches.is_empty() {
        return 0;
    }
    let (sink, mut verdicts, mut work) = (shared.sink(), AclVerdictCache::default(), 0);
    for change in changes {
        let (DataTreeChange::Created { acl, .. }
        | DataTreeChange::Deleted { acl, .. }
        | DataTreeChange::DataChanged { acl, .. }) = change
        else {
            continue;
        };
        // An event about a znode requires read permission on that znode. `NodeChildrenChanged` requires it on the
        // parent.
        let mut deliver = |watchers: &[u64], event: TriggeredWatchEvent<'_>| {
            let acl = match (event.kind, change) {
                (
                    WatchEventType::NodeChildrenChanged,
                    DataTreeChange::Created { parent_acl, .. } | DataTreeChange::Deleted { parent_acl, .. },
                ) => parent_acl,
                _ => acl,
            };
            replies.flush(sink, false);
            let frame = event_frame(header.zxid, event.kind.code(), event.path);
            work += work::of_events(watchers.len(), frame.len());
            sink.deliver(event.kind, watchers, acl, &mut verdicts, frame);
            sink.watches_fired(header.client_id, event.path, watchers.len());
        };
        match change {
            DataTreeChange::Created { path, .. } => watches.created(path, &mut deliver),
            DataTreeChange::Deleted { path, .. } => watches.deleted(path, &mut deliver),
            DataTreeChange::DataChanged { path, .. } => watches.data_changed(path, &mut deliver),
            DataTreeChange::AclChanged { .. } => {}
        }
    }
    work + work::of_acl_checks(&verdicts)
}

fn encode_write_reply(out: &mut BytesMut, xid: i32, zxid: Zxid, op: OpCode, txn: &Txn, outcome: TxnApplyResult) {
    let err = if let TxnApplyResult::Failed(err) = outcome { err } else { ErrorCode::Ok };
    put_reply(out, xid, zxid, err.code(), |out| match outcome {
        TxnApplyResult::Created { path, .. } if op == OpCode::Create => out.put_str(&path),
        TxnApplyResult::Created { path, stat } => {
            out.put_str(&path);
            stat.encode(out);
        }
        TxnApplyResult::DataSet { stat } | TxnApplyResult::AclSet { stat } => {
            if let Txn::Reconfig { data, .. } = txn {
                out.put_buffer(data.as_deref());
            }
            stat.encode(out);
        }
        TxnApplyResult::Multi(results) => {
            let txns = if let Txn::Multi(txns) = txn { txns.as_slice() } else { &[] };
            let results = results.into_iter().zip(txns).map(|(outcome, txn)| multi_result(txn, outcome));
            MultiResponse { results: results.collect() }.encode(out);
        }
        TxnApplyResult::Deleted
        | TxnApplyResult::Checked
        | TxnApplyResult::Failed(_)
        | TxnApplyResult::SessionCreated { .. }
        | TxnApplyResult::SessionClosed => {}
    });
}

/// Converts the outcome of one operation to its multi result. A plain create returns only the path; other creates also
/// return the `Stat`, as in ZooKeeper 3.8.2 and later.
fn multi_result(txn: &Txn, outcome: TxnApplyResult) -> MultiResult {
    match outcome {
        TxnApplyResult::Created { path, stat } => MultiResult::Created {
            path: path.to_string(),
            stat: (!matches!(txn, Txn::Create(false, _))).then_some(stat),
        },
        TxnApplyResult::DataSet { stat } | TxnApplyResult::AclSet { stat } => MultiResult::DataSet { stat },
        TxnApplyResult::Deleted => MultiResult::Deleted,
        TxnApplyResult::Failed(err) => MultiResult::Error { err: err.code() },
        TxnApplyResult::Checked
        | TxnApplyResult::Multi(_)
        | TxnApplyResult::SessionCreated { .. }
        | TxnApplyResult::SessionClosed => MultiResult::Checked,
    }
}

impl Replica {
    /// Processes the backlog, up to the work budget of one event-loop iteration.
    pub(super) fn process_backlog(&mut self) {
        let until = self.work.total().saturating_add(self.config.work_per_iteration);
        self.dispatch_outputs();
        while self.can_process_backlog() && self.work.total() < until && self.process_next(until) {
            // Processing an entry may have made Zab produce more outputs.
            self.dispatch_outputs();
        }
        self.record_write_costs();
        self.close_queued_sessions();
        self.update_session_protection();
        self.dispatch_outputs();
        if self.role != zab::ZabRole::Looking {
            self.shared.set_committed(self.applied);
        }
    }

    /// Returns whether the backlog has entries that can be processed now, without further input.
    pub(super) fn has_runnable_backlog(&self) -> bool {
        self.can_process_backlog() && !self.backlog.is_empty()
    }

    /// Returns whether the backlog may be processed. Processing pauses while the state is being reloaded or a snapshot
    /// for a learner is about to be taken, and stops after a fatal error.
    fn can_process_backlog(&self) -> bool {
        self.pending_reload.is_none() && !self.snapshot_pending && !self.failed
    }

    /// Drains Zab's outputs, and executes each one or queues it in the backlog. Stops at a *barrier*: an output that
    /// must wait until the backlog is empty, and that no later output may overtake.
    pub(super) fn dispatch_outputs(&mut self) {
        loop {
            if let Some(output) = self.backlog.take_barrier() {
                self.execute_output(output);
            }
            if self.backlog.has_barrier() || self.failed {
                return;
            }
            let Some(output) = self.peer.poll_output() else { return };
            self.touch_on_arrival(&output);
            if self.backlog.must_queue(&output) {
                self.backlog.push(output);
            } else if is_barrier(&output) && self.pending_reload.is_none() && !self.backlog.is_empty() {
                self.backlog.set_barrier(output);
            } else {
                self.execute_output(output);
            }
        }
    }

    /// Processes the next backlog entry, or the next batch of commits up to the work count `until`. Returns `false` if
    /// the backlog is empty or a commit cannot be applied.
    fn process_next(&mut self, until: u64) -> bool {
        let mut batch = std::mem::take(&mut self.commit_buffers.batch);
        let mut projected_work = self.work.total();
        let until = until.min(projected_work + MAX_BATCH_WORK);
        while projected_work < until
            && let Some(zab::ZabOutput::Committed { zxid, payload }) =
                self.backlog.pop_if(|output| matches!(output, zab::ZabOutput::Committed { .. }))
        {
            match self.committed_proposal(zxid, &payload) {
                Ok(proposal) => {
                    projected_work +=
                        proposal.as_ref().map_or(1, |it| work::of_txn(&it.record.txn) + it.deferred.len() as u64);
                    batch.extend(proposal);
                }
                Err(error) => {
                    self.fail(batch, error);
                    return false;
                }
            }
        }
        if projected_work > self.work.total() {
            self.commit(batch);
            return true;
        }
        self.commit_buffers.batch = batch;
        let Some(output) = self.backlog.pop() else { return false };
        self.work.add(1);
        self.execute_output(output);
        true
    }

    fn execute_output(&mut self, output: zab::ZabOutput) {
        match output {
            zab::ZabOutput::Persist { seq, write } => {
                let replaces = match &write {
                    zab::ZabDiskWrite::InstallSnapshot { .. } => {
                        self.shared.set_committed(Zxid::ZERO);
                        true
                    }
                    zab::ZabDiskWrite::Truncate { to } => self.pending_reload.is_some() || *to < self.applied,
                    _ => false,
                };
                self.outputs.push_back(ReplicaOutput::Persist { seq, write });
                if replaces {
                    self.pending_reload = Some(seq);
                    self.reset_digest_check();
                    self.outputs.push_back(ReplicaOutput::ReplaceState { seq });
                }
            }
            zab::ZabOutput::SendSnapshot { .. } => {
                self.snapshot_pending = true;
                self.outputs.push_back(ReplicaOutput::Zab(output));
            }
            zab::ZabOutput::RoleChanged(role) => self.on_zab_role_changed(role),
            zab::ZabOutput::ForwardedRequest { link, request } => self.on_forwarded_request(link, request),
            zab::ZabOutput::SessionsTouched(touches) => self.on_sessions_touched(touches),
            zab::ZabOutput::RevalidateSession { link, session, timeout_ms } => {
                self.revalidate_session(link, session, timeout_ms);
            }
            zab::ZabOutput::SessionRevalidated { session, valid } => self.on_revalidated(session, valid),
            zab::ZabOutput::Synced => match self.leading.syncs.pop_front() {
                Some((_, replies)) => self.reply_now(replies),
                None => self.on_synced(),
            },
            zab::ZabOutput::ProbeAnswered => self.on_probe_answered(),
            zab::ZabOutput::DigestRequested { zxid } => self.on_digest_requested(zxid),
            zab::ZabOutput::TreeDigestVerdict { zxid, verdict } => self.on_digest_verdict(zxid, verdict),
            zab::ZabOutput::MembersProposed(_) => {
                self.limit_freshness();
                self.outputs.push_back(ReplicaOutput::Zab(output));
            }
            zab::ZabOutput::Activated(ref members) => {
                // If the state is being reloaded, the config znode is updated when the reload finishes.
                if self.pending_reload.is_none() {
                    self.update_config_znode(members);
                }
                self.outputs.push_back(ReplicaOutput::Zab(output));
            }
            other => self.outputs.push_back(ReplicaOutput::Zab(other)),
        }
    }

    /// Returns the proposal for a committed zxid: the one kept by this leader, or else one decoded from `payload`.
    /// Returns `None` if the transaction is already applied, and an error if `payload` cannot be decoded or has another
    /// zxid.
    fn committed_proposal(&mut self, zxid: Zxid, payload: &Bytes) -> Result<Option<PendingTxn>, FatalTxnApplyError> {
        if let Some(own) = self.leading.proposals.pop_front_if(|proposal| proposal.record.header.zxid == zxid) {
            return Ok(Some(own));
        }
        if zxid <= self.applied {
            return Ok(None);
        }
        let mut record =
            TxnRecord::from_bytes(payload).map_err(|reason| FatalTxnApplyError::Undecodable { zxid, reason })?;
        let header_zxid = record.header.zxid;
        if header_zxid != zxid {
            return Err(FatalTxnApplyError::ZxidMismatch { zxid, header_zxid });
        }
        let (origin, deferred) = self.forwarded_origin(&mut record);
        Ok(Some(PendingTxn { record, origin, deferred }))
    }

    fn fail(&mut self, batch: Vec<PendingTxn>, error: FatalTxnApplyError) {
        self.commit(batch);
        self.failed = true;
        self.outputs.push_back(ReplicaOutput::FatalError(error));
    }
}

/// Returns whether `output` must wait until all earlier commits are applied, and must also hold back all later outputs
/// so that disk writes stay in order.
fn is_barrier(output: &zab::ZabOutput) -> bool {
    matches!(
        output,
        zab::ZabOutput::Persist {
            write: zab::ZabDiskWrite::Truncate { .. } | zab::ZabDiskWrite::InstallSnapshot { .. },
            ..
        } | zab::ZabOutput::Activated(_)
    )
}

impl Replica {
    /// Sends `reply` once all current proposals and syncs have been answered.
    pub(super) fn reply_after_proposals(&mut self, reply: DeferredReply) {
        let last_proposed = self.last_proposed();
        if let Some((_, replies)) = self.leading.syncs.back_mut().filter(|(after, _)| *after == last_proposed) {
            return replies.push(reply);
        }
        match self.leading.proposals.back_mut() {
            Some(last) => last.deferred.push(reply),
            None => self.reply_now([reply]),
        }
    }

    /// Sends `replies` immediately. No earlier request may still be pending.
    pub(super) fn reply_now(&mut self, replies: impl IntoIterator<Item = DeferredReply>) {
        let shared = std::sync::Arc::clone(&self.shared);
        let tree = shared.tree();
        for reply in replies {
            self.send_deferred_reply(&tree, reply);
        }
        self.replies.flush(shared.sink(), false);
    }

    /// Builds `reply` from the current `tree` and adds it to the reply batch. The caller holds the tree lock, so the
    /// reply follows the events for all changes that it shows, and precedes any event from a watch that it sets.
    pub(super) fn send_deferred_reply(&mut self, tree: &DataTree, reply: DeferredReply) {
        let conn = match reply {
            DeferredReply::Ready { conn, .. } | DeferredReply::Read(ReplicaClientRequest { conn, .. }) => conn,
            DeferredReply::LocalSession(local) => return self.send_local_session_reply(tree, local),
            DeferredReply::UnblockConnection(conn) => return self.unblock_connection(conn),
        };
        // Skip a connection that is being closed. The reply could overtake an earlier request that was dropped, and a
        // read could leak a watch.
        if !self.clients.connections.contains(conn) {
            return;
        }
        let out = self.replies.buffer_for(conn, self.shared.sink());
        let before = out.len();
        match reply {
            DeferredReply::Ready { xid, answer, .. } => {
                out.extend_from_slice(&sync_reply(xid, tree.last_zxid(), &answer));
            }
            DeferredReply::Read(ReplicaClientRequest { session, xid, op, ids, body, .. }) => {
                let caller = ReadRequestCaller { conn, session, ids: &ids, auth: &self.config.auth };
                // The result can be ignored: only `setWatches` asks to close the connection, and the connection's task
                // always serves that request itself.
                read::serve(&self.shared, tree, caller, xid, op, &body, out);
            }
            DeferredReply::LocalSession(_) | DeferredReply::UnblockConnection(_) => {}
        }
        self.work.add(work::of_bytes(out.len() - before));
        self.replies.share_if_large(before, self.shared.sink());
    }
}
