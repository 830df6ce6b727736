//! The learner's side of the write path. Followers and observers forward writes, syncs and session requests to the
//! leader, and reply to the client when the result comes back.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};

use super::extension_writes::reply_steps;
use super::local_sessions::FENCE_ANSWER_SESSION;
use super::reply::{DeferredReply, accept_response};
use super::request::{DecodedWriteRequest, decode_body};
use super::{
    ConnId, MonotonicAndWallTime, Replica, ReplicaClientRequest, ReplicaConfig, ReplicaOutput, SessionOwner, TxnOrigin,
};
use crate::wire::jute::Encode;
use crate::wire::proto::{MultiOp, MultiRequest, PathOnlyMessage};
use crate::wire::quorum::{ForwardedRequest, SessionTouch};
use crate::wire::txn::{SessionPassword, Txn, TxnHeader, TxnRecord};
use crate::wire::{ErrorCode, OpCode};
use crate::zab;

/// A client that is waiting for the leader to revalidate its session.
#[derive(Debug)]
pub(super) struct PendingRevalidation {
    pub(super) conn: ConnId,
    pub(super) timeout_ms: i32,
    pub(super) read_only: Option<bool>,
}

/// Pending revalidations, indexed by session id and by connection.
#[derive(Debug, Default)]
pub(super) struct PendingRevalidations {
    waiting: BTreeMap<i64, PendingRevalidation>,
    sessions: BTreeMap<ConnId, i64>,
    /// The number of unanswered REVALIDATE packets of each session, even if their connections have closed.
    unanswered: BTreeMap<i64, usize>,
}

impl PendingRevalidations {
    /// Adds a revalidation and returns the earlier one for the same session, if any.
    fn insert(&mut self, session: i64, revalidation: PendingRevalidation) -> Option<PendingRevalidation> {
        let earlier = self.remove(session);
        self.sessions.insert(revalidation.conn, session);
        self.waiting.insert(session, revalidation);
        *self.unanswered.entry(session).or_default() += 1;
        earlier
    }

    /// Counts an answer from the leader. If it answers the session's latest REVALIDATE, removes and returns the
    /// revalidation. An earlier answer may precede writes that the client has since made through another member.
    fn on_answer(&mut self, session: i64) -> Option<PendingRevalidation> {
        let unanswered = self.unanswered.get_mut(&session)?;
        *unanswered -= 1;
        if *unanswered > 0 {
            return None;
        }
        self.unanswered.remove(&session);
        self.remove(session)
    }

    fn remove(&mut self, session: i64) -> Option<PendingRevalidation> {
        let waiting = self.waiting.remove(&session)?;
        self.sessions.remove(&waiting.conn);
        Some(waiting)
    }

    /// Drops the revalidation of a connection that has closed.
    pub(super) fn remove_connection(&mut self, conn: ConnId) {
        if let Some(session) = self.sessions.get(&conn) {
            self.remove(*session);
        }
    }

    pub(super) fn into_values(self) -> impl Iterator<Item = PendingRevalidation> {
        self.waiting.into_values()
    }
}

/// A client request that a learner has received and not yet answered.
#[derive(Debug)]
pub(super) enum PendingRequestOnLearner {
    /// A forwarded write, waiting for its transaction to commit.
    Write {
        cxid: i32,
        origin: TxnOrigin,
        /// Indexes of the `create2` operations in a multi. The transaction does not distinguish them from `create`, but
        /// the reply must.
        create2: Vec<usize>,
    },
    /// A sync, waiting for the leader's response. Also stands in for a request that the learner rejects itself, so that
    /// the error reply stays in request order.
    Sync(DeferredReply),
    /// A reply that needs nothing more from the leader, waiting for the session's earlier requests to be answered.
    Ready(DeferredReply),
}

/// The next time to pass session touches to Zab, in monotonic milliseconds. The timer fires twice per tick, as often as
/// the leader pings.
#[derive(Debug, Clone, Copy)]
pub(super) struct SessionTouchTimer(pub(super) u64);

impl SessionTouchTimer {
    pub(super) fn new(now: MonotonicAndWallTime, config: &ReplicaConfig) -> Self {
        SessionTouchTimer(now.monotonic_ms + (config.tick_ms / 2).max(1))
    }
}

impl Replica {
    /// Forwards a request to the leader and records which client to reply to.
    ///
    /// A malformed request is rejected locally. A sync is forwarded in its place, so that the error reply stays in
    /// request order.
    pub(super) fn forward(&mut self, request: &ReplicaClientRequest) {
        let plain = || (request.body.clone(), Vec::new(), None);
        let (body, create2, steps) = match request.op {
            OpCode::Sync => return self.forward_sync(request, decode_body(&request.body)),
            OpCode::CloseSession => plain(),
            op => match DecodedWriteRequest::decode(&self.config, op, &request.body) {
                Err(code) => return self.forward_sync(request, Err(code)),
                Ok(DecodedWriteRequest::Multi(multi)) => match reply_steps(&multi) {
                    // Re-encode the multi without null strings, because the leader may be a ZooKeeper server that
                    // treats them differently.
                    None => {
                        // Decoding can lengthen strings, and a leader closes the link after an oversized packet. Half
                        // of `max_txn_bytes` is at least `jute.maxbuffer`.
                        let body = multi.to_bytes();
                        if body.len() > request.body.len().max(self.config.max_txn_bytes / 2) {
                            return self.forward_sync(request, Err(ErrorCode::MarshallingError));
                        }
                        (body, create2_indexes(&multi), None)
                    }
                    // Only a Menagerie leader can validate an extension.
                    Some(steps) if self.peer.leader_runs_menagerie() => (request.body.clone(), Vec::new(), Some(steps)),
                    Some(_) => return self.forward_sync(request, Err(ErrorCode::Unimplemented)),
                },
                Ok(_) => plain(),
            },
        };
        let ReplicaClientRequest { conn, session, xid, op, .. } = *request;
        let origin = TxnOrigin::Request { conn, xid, op, steps };
        let forwarded = PendingRequestOnLearner::Write { cxid: xid, origin, create2 };
        self.learning.forwarded.entry(session).or_default().push_back(forwarded);
        self.send_to_leader(session, xid, op, body, Some(request.ids.to_vec()));
    }

    /// Forwards a sync, and replies with `answer` once all earlier requests are answered. The leader ignores a sync's
    /// path, so an empty one is sent.
    fn forward_sync(&mut self, request: &ReplicaClientRequest, answer: Result<Option<String>, ErrorCode>) {
        let ReplicaClientRequest { conn, session, xid, .. } = *request;
        let sync = PendingRequestOnLearner::Sync(DeferredReply::Ready { conn, xid, answer });
        self.learning.syncs.push_back(session);
        self.learning.forwarded.entry(session).or_default().push_back(sync);
        let path = PathOnlyMessage::default().to_bytes();
        self.send_to_leader(session, xid, OpCode::Sync, path, Some(request.ids.to_vec()));
    }

    pub(super) fn forward_new_session(
        &mut self,
        session: i64,
        timeout_ms: i32,
        password: Option<SessionPassword>,
        origin: TxnOrigin,
    ) {
        let forwarded = PendingRequestOnLearner::Write { cxid: 0, origin, create2: Vec::new() };
        self.learning.forwarded.entry(session).or_default().push_back(forwarded);
        let mut body = BytesMut::new();
        timeout_ms.encode(&mut body);
        if let Some(password) = password {
            password.encode(&mut body);
        }
        self.send_to_leader(session, 0, OpCode::CreateSession, body.freeze(), None);
    }

    pub(super) fn send_to_leader(
        &mut self,
        session: i64,
        cxid: i32,
        op: OpCode,
        body: Bytes,
        ids: Option<Vec<crate::wire::Id>>,
    ) {
        let mut request = ForwardedRequest { session, cxid, op: op.code(), body, ids };
        self.attach_session_password(&mut request);
        self.peer.handle(self.now.monotonic_ms, zab::ZabInput::Forward(request));
    }

    /// Returns the client to reply to for a committed transaction, and the replies queued behind it. A session's
    /// transactions commit in the order they were forwarded, so only its oldest request can match. Also marks the
    /// `create2` operations of a multi in `record`.
    pub(super) fn forwarded_origin(&mut self, record: &mut TxnRecord) -> (TxnOrigin, Vec<DeferredReply>) {
        let TxnHeader { client_id, cxid, .. } = record.header;
        let is_match = |it: &mut PendingRequestOnLearner| matches!(it, PendingRequestOnLearner::Write { cxid: of, .. } if *of == cxid);
        let waiting = self.learning.forwarded.get_mut(&client_id);
        let found = waiting.and_then(|waiting| waiting.pop_front_if(is_match));
        let Some(PendingRequestOnLearner::Write { origin, create2, .. }) = found else {
            return (TxnOrigin::Internal, Vec::new());
        };
        if let Txn::Multi(txns) = &mut record.txn {
            for index in create2 {
                if let Some(Txn::Create(is_create2, _)) = txns.get_mut(index) {
                    *is_create2 = true;
                }
            }
        }
        (origin, self.learning.take_ready_replies(client_id))
    }

    /// Completes the oldest forwarded sync.
    pub(super) fn on_synced(&mut self) {
        let Some(session) = self.learning.syncs.pop_front() else { return };
        let Some(waiting) = self.learning.forwarded.get_mut(&session) else { return };
        let at = waiting.iter().position(|it| matches!(it, PendingRequestOnLearner::Sync(_)));
        if let Some(at) = at
            && let Some(PendingRequestOnLearner::Sync(sync)) = waiting.remove(at)
        {
            waiting.insert(at, PendingRequestOnLearner::Ready(sync));
            let replies = self.learning.take_ready_replies(session);
            self.reply_now(replies);
        }
    }

    /// Queues `reply` behind the session's forwarded requests, or sends it now if there are none.
    pub(super) fn reply_after_forwarded(&mut self, session: i64, reply: DeferredReply) {
        match self.learning.forwarded.get_mut(&session) {
            Some(waiting) => waiting.push_back(PendingRequestOnLearner::Ready(reply)),
            None => self.reply_now([reply]),
        }
    }

    /// Asks the leader whether a session that a client wants to resume is still valid.
    pub(super) fn revalidate(&mut self, session: i64, revalidation: PendingRevalidation) {
        let timeout_ms = revalidation.timeout_ms;
        if let Some(earlier) = self.learning.revalidating.insert(session, revalidation) {
            self.outputs.push_back(ReplicaOutput::Close { conn: earlier.conn });
        }
        self.peer.handle(self.now.monotonic_ms, zab::ZabInput::Revalidate { session, timeout_ms });
    }

    /// Handles the leader's revalidation result. It is ignored if the connection that asked for it has closed.
    pub(super) fn on_revalidated(&mut self, session: i64, valid: bool) {
        if session == FENCE_ANSWER_SESSION
            && let Some(conn) = self.learning.fencing.pop_front()
        {
            return self.on_fence_answered(conn, valid);
        }
        let Some(PendingRevalidation { conn, timeout_ms, read_only }) = self.learning.revalidating.on_answer(session)
        else {
            return;
        };
        if !valid {
            self.reject_resume(conn, session, read_only);
        } else if self.shared.has_session(session) {
            let password = self.shared.password_to_issue(&self.shared.tree(), session);
            self.accept_resume(conn, accept_response(password, session, timeout_ms, read_only));
        } else {
            // The session's close has overtaken the answer, or a ZooKeeper leader has answered before its creation was
            // committed. The client's next attempt gets a definite answer.
            self.outputs.push_back(ReplicaOutput::Close { conn });
        }
    }

    /// Reports session activity to the leader. A session with no activity since its last report is skipped; otherwise
    /// it would never expire.
    pub(super) fn report_touches(&mut self, touched: &[(i64, u64)]) {
        // Include the connections that have closed since the last report. A client that got a reply to its last ping
        // assumes that the ping has extended its session.
        let mut disconnected = std::mem::take(&mut self.learning.disconnected);
        let mut touches = Vec::new();
        for (session, active_ms) in touched {
            let owner = self.clients.owners.get_mut(*session).or(disconnected.get_mut(session));
            if let Some(SessionOwner::Local { timeout_ms, reported_ms, .. }) = owner
                && active_ms > reported_ms
            {
                *reported_ms = *active_ms;
                touches.push(SessionTouch { session: *session, timeout_ms: *timeout_ms });
            }
        }
        self.peer.handle(self.now.monotonic_ms, zab::ZabInput::Touched(touches));
    }

    /// Closes the connections that have been silent from one check to the next, which is the maximum session timeout.
    ///
    /// Such a session would have expired unless it has moved to another member. The leader does not announce a move,
    /// and the client's FIN may have been lost.
    pub(super) fn close_silent_connections(&mut self) {
        let now_ms = self.now.monotonic_ms;
        if now_ms < self.learning.silence_checked_ms + u64::from(self.config.max_session_timeout_ms.unsigned_abs()) {
            return;
        }
        self.learning.silence_checked_ms = now_ms;
        let was_silent = std::mem::take(&mut self.learning.silent);
        for (session, owner) in self.clients.owners.sorted() {
            // The activity of a local session is not reported. It cannot move, and expires on this member.
            if let SessionOwner::Local { conn, timeout_ms, reported_ms } = *owner
                && now_ms > reported_ms + u64::from(timeout_ms.unsigned_abs())
                && self.clients.local.check(session).is_err()
            {
                if was_silent.get(&conn) == Some(&reported_ms) {
                    tracing::info!(conn, session = format_args!("0x{session:x}"), "closing a silent client connection");
                    self.outputs.push_back(ReplicaOutput::Close { conn });
                } else {
                    self.learning.silent.insert(conn, reported_ms);
                }
            }
        }
    }
}

fn create2_indexes(multi: &MultiRequest) -> Vec<usize> {
    let is_create2 = |op: &MultiOp| matches!(op, MultiOp::Create(OpCode::Create2, _));
    multi.ops.iter().enumerate().filter(|(_, op)| is_create2(op)).map(|(index, _)| index).collect()
}
