//! The session life cycle: opening, resuming and closing sessions, and tracking which connection or learner owns each.
//!
//! The leader proposes session closes no faster than the ensemble applies them, so that other clients' writes are not
//! starved when many sessions end together. A session that is queued for closing already counts as expired.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::learner::{PendingRequestOnLearner, PendingRevalidation};
use super::reply::{DeferredReply, accept_response};
use super::{
    ConnId, MonotonicAndWallTime, Replica, ReplicaClientRequest, ReplicaOutput, SessionOwner, TxnOrigin, work,
};
use crate::state::session::SessionTouchError;
use crate::wire::Zxid;
use crate::wire::proto::{ConnectRequest, ConnectResponse, PASSWORD_LENGTH};
use crate::wire::quorum::ForwardedRequest;
use crate::wire::txn::{SessionPassword, Txn, TxnHeader};
use crate::zab::{QuorumLinkId, ZabRole};

/// The number of uncommitted sessions at which a leader refuses new ones. While the log is paused, each retry of a
/// client adds one.
const MAX_UNCOMMITTED_SESSIONS: usize = 10_000;

/// Returns whether the client may have seen a transaction that a member in `role` has yet to apply after `applied`.
///
/// A member with a leader has applied all committed transactions of earlier epochs. So it accepts two kinds of zxid
/// above `applied`, neither of which names a committed transaction:
/// - A zxid with counter 0, up to the current epoch. A ZooKeeper leader reports such a zxid until its first write.
/// - A zxid of an earlier epoch, if the client allows read-only mode. A read-only server may have reported the zxid of
///   an uncommitted transaction that was later discarded.
pub(crate) fn is_client_ahead(request: &ConnectRequest, role: ZabRole, applied: Zxid) -> bool {
    let (zxid, allows_read_only) = (request.last_zxid_seen, request.read_only == Some(true));
    let is_covered = match role {
        ZabRole::Looking => false,
        ZabRole::Leading { epoch } | ZabRole::Following { epoch, .. } | ZabRole::Observing { epoch, .. } => {
            (zxid.counter() == 0 && zxid.epoch() <= epoch) || (allows_read_only && zxid.epoch() < epoch)
        }
    };
    zxid > applied && !is_covered
}

impl Replica {
    pub(super) fn connect(&mut self, now: MonotonicAndWallTime, conn: ConnId, request: &ConnectRequest) {
        self.try_connect(now, conn, request, false);
    }

    /// Handles a connect request. `has_caught_up` means that this member has applied everything that was committed
    /// when the request arrived.
    pub(super) fn try_connect(
        &mut self,
        now: MonotonicAndWallTime,
        conn: ConnId,
        request: &ConnectRequest,
        has_caught_up: bool,
    ) {
        let last_processed = self.applied;
        if is_client_ahead(request, self.role, last_processed) {
            tracing::info!(
                conn,
                client_zxid = %request.last_zxid_seen,
                server_zxid = %last_processed,
                "refusing client that has seen a newer zxid"
            );
            self.outputs.push_back(ReplicaOutput::Close { conn });
            return;
        }
        let timeout_ms =
            request.timeout_ms.clamp(self.config.min_session_timeout_ms, self.config.max_session_timeout_ms);
        if self.role == ZabRole::Looking {
            return self.connect_read_only(conn, request, timeout_ms);
        }
        let is_current = self.shared.is_fresh(now.monotonic_ms) && !self.digests.refuses_new_clients;
        if self.backlog.has_role_change() || !is_current || (self.is_leader() && !self.config.leader_serves) {
            // The role is about to change, the tree is stale or suspect, or this is a leader with `leaderServes` off.
            // The client will try another member.
            self.outputs.push_back(ReplicaOutput::Close { conn });
            return;
        }
        if request.session_id == 0 && self.uncommitted_sessions() >= MAX_UNCOMMITTED_SESSIONS {
            self.outputs.push_back(ReplicaOutput::Close { conn });
        } else if request.session_id == 0 {
            let session = self.session_ids.next_id();
            self.attach_session(conn, session, timeout_ms);
            if self.config.local_sessions_enabled {
                return self.open_local_session(conn, session, timeout_ms, request.read_only);
            }
            let origin = TxnOrigin::Connect { conn, timeout_ms, read_only: request.read_only };
            self.open_global_session(session, timeout_ms, self.offer_password(session), origin);
        } else if self.check_password(conn, request, has_caught_up) {
            self.resume(now, conn, request, timeout_ms);
        }
    }

    /// Returns the number of sessions whose creation this leader has proposed but not yet applied.
    fn uncommitted_sessions(&self) -> usize {
        self.clients.sessions.len().saturating_sub(self.shared.session_table().len())
    }

    /// Proposes or forwards the transaction that opens a session of one of this member's clients.
    pub(super) fn open_global_session(
        &mut self,
        session: i64,
        timeout_ms: i32,
        password: Option<SessionPassword>,
        origin: TxnOrigin,
    ) {
        if !self.is_leader() {
            return self.forward_new_session(session, timeout_ms, password, origin);
        }
        self.clients.sessions.open(session, u64::try_from(timeout_ms).unwrap_or(0), self.now.monotonic_ms);
        let txn = self.create_session_txn(timeout_ms, password);
        self.propose(self.now, session, 0, txn, origin);
    }

    /// Returns whether `request` has the password of its session. If not, the request is refused, or postponed until
    /// this member has caught up. A wrong password leaves the session's current connection open.
    fn check_password(&mut self, conn: ConnId, request: &ConnectRequest, has_caught_up: bool) -> bool {
        let session = request.session_id;
        // The password of a session is unknown until its creation has been applied here.
        let is_unknown = !self.shared.has_session(session) && self.peer.leader_protects_sessions();
        if !is_unknown && self.shared.accepts_password(request) {
            return true;
        }
        // A leader may have been replaced without noticing, and then lacks its successor's sessions and passwords.
        let is_current = has_caught_up || (self.is_leader() && self.peer.is_quorum_by_itself());
        if !is_current {
            self.learning.catching_up.insert(conn, request.clone());
            self.probe_for(Some(conn));
        } else if is_unknown && self.clients.sessions.check(session).is_ok() {
            // This leader has proposed the session's creation but not yet applied it. The client's next attempt gets a
            // definite answer.
            self.outputs.push_back(ReplicaOutput::Close { conn });
        } else if is_unknown {
            self.reject_unknown_session(conn, request);
        } else {
            self.reject_resume(conn, session, request.read_only);
        }
        false
    }

    fn resume(&mut self, now: MonotonicAndWallTime, conn: ConnId, request: &ConnectRequest, timeout_ms: i32) {
        let (session, read_only) = (request.session_id, request.read_only);
        self.close_previous_connection(session, conn);
        if self.clients.local.check(session).is_ok() {
            self.resume_local_session(conn, session, timeout_ms, read_only);
        } else if !self.is_leader() {
            self.revalidate(session, PendingRevalidation { conn, timeout_ms, read_only });
        } else if self.clients.local.check(session) == Err(SessionTouchError::Closing) {
            // The close waits for the session's earlier writes, so its expiry must not be reported yet.
            self.outputs.push_back(ReplicaOutput::Close { conn });
        } else if self.clients.sessions.touch_with_timeout(session, timeout_ms as u64, now.monotonic_ms).is_ok() {
            self.leading.protection.mark_drained(session);
            let password = self.shared.password_to_issue(&self.shared.tree(), session);
            self.accept_resume(conn, accept_response(password, session, timeout_ms, read_only));
        } else if let Some(deferred) = self.expedite_close(session) {
            deferred.push(RequestAwaitingSessionClose::Connect(conn, request.clone()));
        } else if self.clients.sessions.check(session) == Err(SessionTouchError::Closing) {
            // Report the expiry only once the session's close is applied. If this leader fails before the close
            // commits, the session may survive.
            if let Some((earlier, _)) = self.leading.close_queue.resumes.insert(session, (conn, read_only)) {
                self.outputs.push_back(ReplicaOutput::Close { conn: earlier });
            }
        } else {
            self.reject_resume(conn, session, read_only);
        }
    }

    /// Closes the connection that owns `session` on this member, unless it is `conn`.
    pub(super) fn close_previous_connection(&mut self, session: i64, conn: ConnId) {
        if let Some(old) = self.local_owner(session).filter(|old| *old != conn) {
            self.clients.owners.remove(session);
            self.clients.connections.remove(old);
            self.outputs.push_back(ReplicaOutput::Close { conn: old });
        }
    }

    pub(super) fn accept_resume(&mut self, conn: ConnId, response: ConnectResponse) {
        self.attach_session(conn, response.session_id, response.timeout_ms);
        self.block_behind_pending_writes(conn, response.session_id);
        self.outputs.push_back(ReplicaOutput::Connected { conn, response });
    }

    /// Makes the requests of `conn` wait for the writes from the earlier connections of `session`, so that reads show
    /// the outcome. Delaying the connect response instead would make clients give up their sessions during a disk
    /// stall.
    fn block_behind_pending_writes(&mut self, conn: ConnId, session: i64) {
        let unblock = DeferredReply::UnblockConnection(conn);
        if let Some(forwarded) = self.learning.forwarded.get_mut(&session) {
            forwarded.push_back(PendingRequestOnLearner::Ready(unblock));
        } else if let Some(last) = self.leading.proposals.iter_mut().rfind(|it| it.record.header.client_id == session) {
            last.deferred.push(unblock);
        } else {
            return;
        }
        self.shared.blocked_connections().insert(conn);
    }

    /// Lets `conn` serve requests again, and wakes it.
    pub(super) fn unblock_connection(&mut self, conn: ConnId) {
        let was_blocked = self.shared.blocked_connections().remove(&conn);
        // The connect response must be the connection's first message. Until it is sent, there is nothing to wake.
        let is_response = |output: &_| matches!(output, ReplicaOutput::Connected { conn: to, .. } if *to == conn);
        if was_blocked && !self.outputs.iter().any(is_response) {
            self.shared.sink().reply(conn, Bytes::new(), false);
        }
    }

    pub(super) fn reject_resume(&mut self, conn: ConnId, session: i64, read_only: Option<bool>) {
        tracing::info!(
            conn,
            session = format_args!("0x{session:x}"),
            "refusing to resume session: expired or wrong password"
        );
        let password = Some(Bytes::from_static(&[0; PASSWORD_LENGTH]));
        let read_only = read_only.map(|_| self.read_only.serving);
        let response = ConnectResponse { password, read_only, ..ConnectResponse::default() };
        self.outputs.push_back(ReplicaOutput::Connected { conn, response });
    }

    pub(super) fn attach_session(&mut self, conn: ConnId, session: i64, timeout_ms: i32) {
        self.clients.owners.insert(session, SessionOwner::Local { conn, timeout_ms, reported_ms: 0 });
        self.clients.connections.insert(conn, session);
    }
}

/// The session timeout, in milliseconds, that marks a partly closed session in the log. `create_session_txn` never
/// logs this value for a new session. A ZooKeeper leader does not know the marker, and lets a client resume the session
/// until its next tick.
pub(super) const CLOSING_MARKER_TIMEOUT_MS: i32 = 1;
/// The cxid of the transaction that marks a session as closing. No client requested that transaction.
const NO_CXID: i32 = i32::MIN;
/// In-flight session closes may use `1 / CLOSE_BUDGET_DIVISOR` of an iteration's work budget.
const CLOSE_BUDGET_DIVISOR: u64 = 4;
/// Upper bounds on the encoding overhead of a multi transaction, and of each delete in it, in bytes.
const MULTI_OVERHEAD: usize = 100;
const DELETE_OVERHEAD: usize = 32;

/// The leader's queue of sessions to close.
#[derive(Debug, Default)]
pub(super) struct SessionCloseQueue {
    /// Session ids in closing order. A session that was closed out of order stays in this list, but has no entry in
    /// `waiting`.
    order: VecDeque<i64>,
    /// The session ids in `order`, so that none is listed twice.
    in_order: BTreeSet<i64>,
    waiting: BTreeMap<i64, PendingSessionClose>,
    /// The zxid and the cost of each session close that is proposed but not yet applied. The cost is about the number
    /// of ephemeral znodes that it deletes.
    in_flight: VecDeque<(Zxid, u64)>,
    in_flight_work: u64,
    /// The latest attempt to resume each session whose close has left the queue: the connection and its `read_only`
    /// flag. The attempt is rejected once the close is applied.
    pub(super) resumes: BTreeMap<i64, (ConnId, Option<bool>)>,
}

/// A queued session close.
#[derive(Debug)]
struct PendingSessionClose {
    cxid: i32,
    origin: TxnOrigin,
    /// Whether the session timed out.
    expired: bool,
    /// Whether the transaction that marks the session as closing has been proposed. It lets a new leader resume the
    /// close; see `CLOSING_MARKER_TIMEOUT_MS`.
    is_marked: bool,
    /// Requests for the session that arrived after the close was queued. They are handled, in order, once the close is
    /// proposed, so writes and attempts to resume the session fail.
    deferred: Vec<RequestAwaitingSessionClose>,
}

impl PendingSessionClose {
    fn new(cxid: i32, origin: TxnOrigin, expired: bool) -> Self {
        PendingSessionClose { cxid, origin, expired, is_marked: false, deferred: Vec::new() }
    }
}

/// A request that is deferred until its session's close has been proposed.
#[derive(Debug)]
pub(super) enum RequestAwaitingSessionClose {
    /// A request from a client of this member.
    Local(ReplicaClientRequest),
    /// A request forwarded by a learner.
    Forwarded(QuorumLinkId, ForwardedRequest),
    /// An attempt to resume the session on this member.
    Connect(ConnId, ConnectRequest),
    /// An attempt to resume the session on a learner, with the timeout in milliseconds.
    Revalidate(QuorumLinkId, i32),
}

impl SessionCloseQueue {
    /// Returns the deferred requests of `session`, or `None` if the session is not queued for closing.
    pub(super) fn deferred(&mut self, session: i64) -> Option<&mut Vec<RequestAwaitingSessionClose>> {
        self.waiting.get_mut(&session).map(|closing| &mut closing.deferred)
    }

    /// Returns the connections whose connect requests are deferred. They are not attached to a session.
    pub(super) fn deferred_connections(&self) -> impl Iterator<Item = ConnId> {
        let queued = self.waiting.values().flat_map(|closing| &closing.deferred).filter_map(|request| match request {
            RequestAwaitingSessionClose::Connect(conn, _) => Some(*conn),
            _ => None,
        });
        queued.chain(self.resumes.values().map(|(conn, _)| *conn))
    }

    fn push(&mut self, session: i64, closing: PendingSessionClose) {
        self.waiting.insert(session, closing);
        if self.in_order.insert(session) {
            self.order.push_back(session);
        }
    }

    #[inline]
    fn pop(&mut self) -> Option<i64> {
        loop {
            let session = self.order.pop_front()?;
            self.in_order.remove(&session);
            if self.waiting.contains_key(&session) {
                return Some(session);
            }
        }
    }

    /// Releases the work budget held by closes up to and including `zxid`.
    pub(super) fn applied(&mut self, zxid: Zxid) {
        while let Some((_, work)) = self.in_flight.pop_front_if(|(of, _)| *of <= zxid) {
            self.in_flight_work -= work;
        }
    }
}

impl Replica {
    /// Marks `session` as unusable and queues its close. The close starts immediately if no other close is queued and
    /// the work budget for closes allows it.
    pub(super) fn close_session(&mut self, session: i64, cxid: i32, origin: TxnOrigin) {
        self.clients.sessions.set_closing(session);
        self.enqueue_close(session, PendingSessionClose::new(cxid, origin, false));
    }

    /// Queues the close of a session that timed out. The session tracker has already marked it as closing.
    pub(super) fn expire_session(&mut self, session: i64) {
        self.shared.counters().count_expired();
        self.enqueue_close(session, PendingSessionClose::new(0, TxnOrigin::Internal, true));
    }

    fn enqueue_close(&mut self, session: i64, closing: PendingSessionClose) {
        let is_next = self.leading.close_queue.waiting.is_empty() && self.has_close_budget();
        self.leading.close_queue.push(session, closing);
        if is_next {
            self.close_now(session);
        }
    }

    /// Returns whether the in-flight closes leave budget for another one. The budget bounds how long a client's write
    /// waits behind them.
    fn has_close_budget(&self) -> bool {
        self.leading.close_queue.in_flight_work <= self.config.work_per_iteration / CLOSE_BUDGET_DIVISOR
    }

    /// Proposes queued closes while the budget allows.
    pub(super) fn close_queued_sessions(&mut self) {
        while self.has_close_budget()
            && self.may_propose()
            && let Some(session) = self.leading.close_queue.pop()
        {
            self.close_now(session);
        }
    }

    /// Proposes the close of a queued session. If the session has too many ephemeral znodes, deletes one batch of them
    /// and queues the session again.
    fn close_now(&mut self, session: i64) {
        let Some(mut closing) = self.leading.close_queue.waiting.remove(&session) else { return };
        if self.delete_ephemeral_batch(session, &mut closing) {
            self.leading.close_queue.push(session, closing);
            return;
        }
        self.propose_queued_close(session, closing);
    }

    /// If `session` is queued for closing, proposes its close now, regardless of the budget.
    pub(super) fn finish_close(&mut self, session: i64) {
        // A deferred `closeSession` can queue the session again.
        while let Some(closing) = self.leading.close_queue.waiting.remove(&session) {
            self.propose_queued_close(session, closing);
        }
    }

    /// Proposes a close that has been taken from the queue, and then handles the requests that waited for it.
    fn propose_queued_close(&mut self, session: i64, closing: PendingSessionClose) {
        let PendingSessionClose { cxid, origin, expired, deferred, .. } = closing;
        if expired {
            tracing::info!(session = format_args!("0x{session:x}"), "session expired");
        }
        self.propose_close(self.now, session, cxid, origin);
        for request in deferred {
            match request {
                RequestAwaitingSessionClose::Local(request) => self.on_request(self.now, request),
                RequestAwaitingSessionClose::Forwarded(link, request) => self.on_forwarded_request(link, request),
                RequestAwaitingSessionClose::Connect(conn, request) => self.connect(self.now, conn, &request),
                RequestAwaitingSessionClose::Revalidate(link, timeout_ms) => {
                    self.revalidate_session(link, session, timeout_ms);
                }
            }
        }
    }

    /// Closes a queued session ahead of the others, because its client is about to learn that it has expired and must
    /// not see its ephemeral znodes afterwards.
    ///
    /// If the close needs more iterations, returns the list of deferred requests, to which the caller adds its own.
    pub(super) fn expedite_close(&mut self, session: i64) -> Option<&mut Vec<RequestAwaitingSessionClose>> {
        self.close_now(session);
        self.leading.close_queue.deferred(session)
    }

    /// Proposes the deletion of one batch of `session`'s ephemeral znodes if deleting them all would exceed
    /// `work_per_iteration`. Returns whether it did.
    ///
    /// The session is first marked as closing in the log. After a failover, the next leader then finishes the close and
    /// does not let the client resume a session that has lost some of its znodes. A ZooKeeper leader would, so there
    /// are no batches while a ZooKeeper member is connected.
    fn delete_ephemeral_batch(&mut self, session: i64, closing: &mut PendingSessionClose) -> bool {
        if !self.peer.has_only_menagerie_members() {
            return false;
        }
        let shared = std::sync::Arc::clone(&self.shared);
        let tree = shared.tree();
        let (mut paths, mut total_work) = (Vec::new(), 0);
        let exceeds_budget = self.leading.pending.unchanged_ephemerals(&tree, session).any(|path| {
            total_work += work::of_bytes(path.len());
            let is_excess = total_work > self.config.work_per_iteration && !paths.is_empty();
            paths.extend((!is_excess).then_some(path));
            is_excess
        });
        drop(tree);
        let fit = self.batch_len(&paths);
        if !exceeds_budget || fit == 0 {
            return false;
        }
        paths.truncate(fit);
        if !std::mem::replace(&mut closing.is_marked, true) {
            self.propose_closing_marker(session);
        }
        self.propose_deletions(paths);
        true
    }

    /// Marks `session` as closing, and proposes the deletion of its ephemeral znodes at `paths`, even if that exceeds
    /// this iteration's work budget. Marking a session twice is harmless.
    pub(super) fn delete_ahead_of_close(&mut self, session: i64, mut paths: Vec<String>) {
        self.propose_closing_marker(session);
        while !paths.is_empty() {
            // One deletion always fits, because it is smaller than the znode's create transaction.
            let fit = self.batch_len(&paths).max(1);
            self.propose_deletions(paths.drain(..fit).collect());
        }
    }

    /// Returns how many of the first `paths` one batch of deletions can hold.
    fn batch_len(&self, paths: &[String]) -> usize {
        let batch_limit = usize::try_from(self.config.work_per_iteration).unwrap_or(usize::MAX);
        let mut bytes = MULTI_OVERHEAD;
        let fit = paths.iter().take(batch_limit).take_while(|path| {
            bytes += DELETE_OVERHEAD + path.len();
            bytes <= self.config.max_txn_bytes
        });
        fit.count()
    }

    fn propose_closing_marker(&mut self, session: i64) {
        let marker = Txn::CreateSession { timeout_ms: CLOSING_MARKER_TIMEOUT_MS, password: None };
        self.propose(self.now, session, NO_CXID, marker, TxnOrigin::Internal);
    }

    /// Proposes one multi that deletes the ephemeral znodes at `paths`.
    fn propose_deletions(&mut self, paths: Vec<String>) {
        let shared = std::sync::Arc::clone(&self.shared);
        let tree = shared.tree();
        let zxid = self.peer.next_zxid();
        self.leading.pending.begin();
        let path_work = work::of_paths(&paths);
        let deletions: Vec<Txn> = paths.into_iter().map(|path| Txn::Delete { path }).collect();
        for deletion in &deletions {
            let header = TxnHeader { zxid, kind: deletion.kind().code(), ..TxnHeader::default() };
            self.leading.pending.stage(&tree, &header, deletion);
        }
        drop(tree);
        self.charge_close(zxid, path_work);
        self.propose(self.now, 0, 0, Txn::Multi(deletions), TxnOrigin::Internal);
    }

    /// Charges `work` for a close, or a batch of its deletions, that has just been staged as `zxid`. Also charges the
    /// znodes that the staging visited to recount quotas.
    pub(super) fn charge_close(&mut self, zxid: Zxid, work: u64) {
        let work = work + self.leading.pending.recounted_znodes();
        self.work.add(work);
        self.leading.close_queue.in_flight.push_back((zxid, work));
        self.leading.close_queue.in_flight_work += work;
    }

    /// Starts tracking all known sessions with the timeout that each was created with, and resumes any close that an
    /// earlier leader began.
    pub(super) fn track_sessions(&mut self) {
        for (session, timeout_ms) in self.shared.sessions() {
            self.clients.sessions.open(session, u64::try_from(timeout_ms).unwrap_or(0), self.now.monotonic_ms);
            if timeout_ms == CLOSING_MARKER_TIMEOUT_MS {
                self.close_session(session, 0, TxnOrigin::Internal);
            }
        }
    }
}
