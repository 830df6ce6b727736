//! Local sessions (`localSessionsEnabled`), which exist only on the member that opened them.
//!
//! Opening, resuming, closing and expiring a local session need no transaction. The session cannot move to another
//! member, and it ends when its member's role changes. To own an ephemeral znode, it must first be upgraded to a global
//! session with the same id.
//!
//! The quorum protocol does not mark requests as local. As in ZooKeeper's `LeaderSessionTracker`, the leader takes an
//! unknown session id from another member to be a local session of that member.
//!
//! # Fencing
//!
//! A client that reconnects to another member learns that its local session has expired. The session's own member may
//! still be forwarding a write, which must not take effect once the client has concluded that it was lost. So the other
//! member first has the leader *fence* the session, which makes the leader refuse the session's later writes.
//!
//! Only the session's own member can check the password, and a wrong password must have no effect. The leader therefore
//! records the password that the client presented, and compares it with the one that accompanies each forwarded write.
//! A session with ZooKeeper's guessable password is never fenced, because any client could end it that way.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use super::reply::{DeferredReply, LocalResumeOrCloseReply, accept_response, close_reply};
use super::request::{decode_body, null_as_empty};
use super::{ConnId, Replica, ReplicaClientRequest, ReplicaOutput, SessionOwner, TxnOrigin};
use crate::state::session::SessionTouchError;
use crate::state::tree::DataTree;
use crate::wire::proto::{ConnectRequest, CreateRequest, MultiOp, MultiRequest};
use crate::wire::quorum::ForwardedRequest;
use crate::wire::txn::SessionPassword;
use crate::wire::{CreateMode, ErrorCode, Id, OpCode};
use crate::zab::{QuorumLinkId, ZabInput};

/// The capacity of a [`BoundedSessionSet`].
const MAX_RECENT_SESSIONS: usize = 100_000;

/// The scheme of the identity that a learner appends to a local session's requests. Its id is the session's password.
const PASSWORD_SCHEME: &str = "session-password";
/// The scheme of the identity in a request to fence a session, which asks the leader to refuse the session's later
/// writes. The identity's id carries the password that the client presented, because the packet has no field for it.
const FENCE_SCHEME: &str = "session-fence";
/// The session id in the REVALIDATE packet that answers a request to fence a session. The answers come in the order of
/// the requests. No server generates this id.
pub(super) const FENCE_ANSWER_SESSION: i64 = 0x7a6b_0002;
/// The number of proposals that count as one work unit when they are searched for a session's writes.
const PROPOSALS_PER_WORK_UNIT: usize = 64;

/// A bounded set of sessions. When it is full, an insertion evicts the oldest entry.
#[derive(Debug, Default)]
pub(super) struct BoundedSessionSet<K> {
    keys: BTreeSet<K>,
    order: VecDeque<K>,
}

impl<K: Ord + Copy> BoundedSessionSet<K> {
    pub(super) fn insert(&mut self, key: K) {
        if self.keys.insert(key) {
            self.order.push_back(key);
        }
        if self.order.len() > MAX_RECENT_SESSIONS
            && let Some(oldest) = self.order.pop_front()
        {
            self.keys.remove(&oldest);
        }
    }
}

impl Replica {
    /// Returns the ids of this member's local sessions, grouped by expiry time in monotonic milliseconds. See
    /// [`Replica::session_buckets`] for global sessions.
    pub fn local_session_buckets(&self) -> Vec<(u64, Vec<i64>)> {
        self.clients.local.buckets().map(|(due_ms, sessions)| (due_ms, sessions.collect())).collect()
    }

    /// Opens a local session that is already attached to `conn`, and accepts the connection.
    pub(super) fn open_local_session(&mut self, conn: ConnId, session: i64, timeout_ms: i32, read_only: Option<bool>) {
        self.clients.local.open(session, u64::try_from(timeout_ms).unwrap_or(0), self.now.monotonic_ms);
        self.shared.set_local_session_count(self.clients.local.len());
        // Store the password before publishing the session. Otherwise a connection task could accept ZooKeeper's
        // guessable password for it.
        self.protect_local_session(session);
        self.shared.local_identities().insert(session, None);
        let password = self.shared.local_passwords().issue(session);
        let response = accept_response(password, session, timeout_ms, read_only);
        self.outputs.push_back(ReplicaOutput::Connected { conn, response });
    }

    /// Moves a local session to `conn`. The response waits for the writes from the session's previous connection, so
    /// that the client's first read shows their outcome.
    pub(super) fn resume_local_session(
        &mut self,
        conn: ConnId,
        session: i64,
        timeout_ms: i32,
        read_only: Option<bool>,
    ) {
        self.clients.local.open(session, u64::try_from(timeout_ms).unwrap_or(0), self.now.monotonic_ms);
        self.attach_session(conn, session, timeout_ms);
        let reply = LocalResumeOrCloseReply::Resume { conn, session, timeout_ms, read_only };
        self.reply_in_order(session, DeferredReply::LocalSession(reply));
    }

    /// Closes or upgrades a local session if `request` requires it. Returns whether the request has been handled
    /// completely, which is never the case for a global session.
    ///
    /// Also rejects an ephemeral create if upgrading is disabled, and drops requests that follow `closeSession`.
    pub(super) fn handle_local_session_request(&mut self, request: &ReplicaClientRequest) -> bool {
        let ReplicaClientRequest { conn, session, xid, op, .. } = *request;
        match self.clients.local.touch(session, self.now.monotonic_ms) {
            Ok(()) => {}
            Err(SessionTouchError::Unknown) => return false,
            // Drop a request that follows `closeSession`. Closing a local session needs no transaction, so the leader
            // could accept the request.
            Err(SessionTouchError::Closing) => return true,
        }
        let reply = if op == OpCode::CloseSession {
            self.clients.local.set_closing(session);
            DeferredReply::LocalSession(LocalResumeOrCloseReply::Close { conn, session, xid })
        } else if !creates_ephemeral(op, &request.body) {
            return false;
        } else if self.config.local_sessions_upgrading_enabled {
            return !self.upgrade_session(session);
        } else if op == OpCode::Multi {
            // The leader must validate the multi, because an earlier operation may fail first.
            return false;
        } else {
            DeferredReply::Ready { conn, xid, answer: Err(ErrorCode::EphemeralOnLocalSession) }
        };
        self.reply_in_order(session, reply);
        true
    }

    /// Makes a local session global. Its `createSession` transaction and the record of its identity precede all of
    /// its later requests. Returns `false` if the session has ended instead.
    fn upgrade_session(&mut self, session: i64) -> bool {
        let Some(&SessionOwner::Local { timeout_ms, .. }) = self.clients.owners.get(session) else { return false };
        let password = self.shared.local_passwords().protected(session);
        if password.is_some() && self.is_leader() && !self.logs_session_passwords() {
            self.end_if_local(session);
            return false;
        }
        tracing::debug!(session = format_args!("0x{session:x}"), "upgrading local session");
        self.clients.local.remove(session);
        self.shared.set_local_session_count(self.clients.local.len());
        self.open_global_session(session, timeout_ms, password, TxnOrigin::Internal);
        let identity = self.shared.local_identities().get(&session).cloned().flatten();
        if let Some(identity) = identity {
            self.create_identity_record(self.now, session, identity);
        }
        true
    }

    /// Sends `reply` after the replies to all earlier requests of `session`.
    fn reply_in_order(&mut self, session: i64, reply: DeferredReply) {
        if self.is_leader() {
            self.reply_after_proposals(reply);
        } else {
            self.reply_after_forwarded(session, reply);
        }
    }

    /// Sends the response that resumes a local session, or ends the session and answers its `closeSession`.
    pub(super) fn send_local_session_reply(&mut self, tree: &DataTree, reply: LocalResumeOrCloseReply) {
        match reply {
            LocalResumeOrCloseReply::Resume { conn, session, timeout_ms, read_only } => {
                if self.clients.connections.contains(conn) {
                    let password = self.shared.password_to_issue(tree, session);
                    self.accept_resume(conn, accept_response(password, session, timeout_ms, read_only));
                }
            }
            LocalResumeOrCloseReply::Close { conn, session, xid } => {
                if self.end_local_session(session) == Some(conn) {
                    let sink = self.shared.sink();
                    self.replies.buffer_for(conn, sink).extend_from_slice(&close_reply(xid, tree.last_zxid()));
                    self.replies.flush(sink, true);
                }
            }
        }
    }

    /// Ends the local sessions that have timed out, and closes their connections.
    pub(super) fn expire_local_sessions(&mut self) {
        for session in self.clients.local.take_expired(self.now.monotonic_ms) {
            tracing::info!(session = format_args!("0x{session:x}"), "local session expired");
            self.shared.counters().count_expired();
            if let Some(conn) = self.end_local_session(session) {
                self.outputs.push_back(ReplicaOutput::Close { conn });
            }
        }
    }

    /// Removes a local session, and returns its connection if it has one.
    pub(super) fn end_local_session(&mut self, session: i64) -> Option<ConnId> {
        self.clients.local.remove(session);
        self.shared.set_local_session_count(self.clients.local.len());
        self.shared.local_identities().remove(&session);
        self.shared.local_passwords().remove(session);
        let Some(SessionOwner::Local { conn, .. }) = self.clients.owners.remove(session) else { return None };
        self.clients.connections.remove(conn);
        Some(conn)
    }

    /// Checks on the leader that `session` may write. Returns `None` for a global session. For a session that is or may
    /// be local, returns the error that an ephemeral create gets.
    ///
    /// # Errors
    /// `SESSIONEXPIRED` if the session has ended or is closing.
    pub(super) fn check_write_session(&self, session: i64) -> Result<Option<ErrorCode>, ErrorCode> {
        match self.clients.sessions.check(session) {
            Ok(()) => Ok(None),
            Err(SessionTouchError::Unknown) if self.clients.local.check(session).is_ok() => {
                Ok(Some(ErrorCode::EphemeralOnLocalSession))
            }
            // ZooKeeper answers `SESSIONEXPIRED` here, although the session can still write. Copy that only in a mixed
            // ensemble, so that the error does not change with the leader.
            Err(SessionTouchError::Unknown) if self.may_be_local_to_a_learner(session) => {
                let is_mixed = !self.peer.has_only_menagerie_members();
                Ok(Some(if is_mixed { ErrorCode::SessionExpired } else { ErrorCode::EphemeralOnLocalSession }))
            }
            Err(_) => Err(ErrorCode::SessionExpired),
        }
    }

    fn may_be_local_to_a_learner(&self, session: i64) -> bool {
        self.config.local_sessions_enabled
            && (session >> 56) as u8 != self.config.server_id
            && !self.leading.closed_sessions.keys.contains(&session)
    }
}

impl Replica {
    /// Reports a session that this member does not know as expired. If it may be another member's local session, has
    /// the leader fence it first.
    pub(super) fn reject_unknown_session(&mut self, conn: ConnId, request: &ConnectRequest) {
        let presented = request.password.as_deref().and_then(|bytes| bytes.try_into().ok()).map(SessionPassword);
        let Some(password) = presented.filter(|_| self.config.local_sessions_enabled) else {
            return self.reject_resume(conn, request.session_id, request.read_only);
        };
        self.learning.catching_up.insert(conn, request.clone());
        if self.is_leader() {
            let is_expired = self.fence(request.session_id, password);
            self.on_fence_answered(conn, is_expired);
        } else {
            self.learning.fencing.push_back(conn);
            let ids = vec![password_id(FENCE_SCHEME, password)];
            self.send_to_leader(request.session_id, 0, OpCode::Ping, Bytes::new(), Some(ids));
        }
    }

    /// Answers the connect request of `conn` with the result of the leader's [`Self::fence`], unless `conn` has closed.
    pub(super) fn on_fence_answered(&mut self, conn: ConnId, is_expired: bool) {
        match self.learning.catching_up.remove(&conn) {
            Some(request) if is_expired => self.reject_resume(conn, request.session_id, request.read_only),
            Some(_) => self.outputs.push_back(ReplicaOutput::Close { conn }),
            None => {}
        }
    }

    /// Makes this leader refuse all later writes that come with `session` and `password`. If both match one of its
    /// own local sessions, ends that session at once.
    ///
    /// Returns whether the expiry may be reported. It may not if the session is global, or has a write that is proposed
    /// but not yet applied. The client then tries again, possibly on the session's own member, so the session is not
    /// fenced.
    fn fence(&mut self, session: i64, password: SessionPassword) -> bool {
        self.work.add((self.leading.proposals.len() / PROPOSALS_PER_WORK_UNIT) as u64);
        if self.clients.sessions.check(session) != Err(SessionTouchError::Unknown)
            || self.leading.proposals.iter().any(|proposal| proposal.record.header.client_id == session)
        {
            return false;
        }
        self.leading.fenced_sessions.insert((session, password.0));
        let passwords = self.shared.local_passwords();
        let is_own = passwords.protected(session).is_some() && passwords.accepts(session, &password.0);
        drop(passwords);
        if is_own {
            self.end_if_local(session);
        }
        true
    }

    /// Appends the unguessable password of its session to a request that this learner forwards, if the session is local
    /// or its upgrade is not yet applied.
    pub(super) fn attach_session_password(&self, request: &mut ForwardedRequest) {
        if self.config.local_sessions_enabled
            && let Some(password) = self.shared.local_passwords().protected(request.session)
        {
            request.ids.get_or_insert_default().push(password_id(PASSWORD_SCHEME, password));
        }
    }

    /// Removes the password from the identities of a forwarded request. Answers a request to fence a session, and
    /// refuses a write of a fenced session. Returns whether the request has been handled completely.
    pub(super) fn handle_fencing(&mut self, link: QuorumLinkId, request: &mut ForwardedRequest) -> bool {
        let ForwardedRequest { session, cxid, op, ids: Some(ref mut ids), .. } = *request else { return false };
        if let Some(presented) = pop_password(ids, FENCE_SCHEME) {
            let (session, valid) = (FENCE_ANSWER_SESSION, self.fence(session, presented));
            self.peer.handle(self.now.monotonic_ms, ZabInput::SessionRevalidated { link, session, valid });
            return true;
        }
        let Some(password) = pop_password(ids, PASSWORD_SCHEME) else { return false };
        // The `createSession` transaction would omit the password, so no other member would let the client resume.
        if op == OpCode::CreateSession.code()
            && !self.logs_session_passwords()
            && self.clients.sessions.check(session) == Err(SessionTouchError::Unknown)
        {
            self.leading.fenced_sessions.insert((session, password.0));
        }
        let is_refused =
            op != OpCode::Sync.code() && self.leading.fenced_sessions.keys.contains(&(session, password.0));
        if is_refused {
            self.reject_forwarded(session, cxid, ErrorCode::SessionMoved);
        }
        is_refused
    }

    /// Handles a committed `SESSIONMOVED` error of `session`. For a session that is not global, the error means that
    /// the leader has fenced it. Ends such a session if it was opened on this member.
    pub(super) fn end_if_fenced(&mut self, session: i64) {
        let is_global = self.shared.session_table().contains_key(&session);
        if !is_global && let Some(conn) = self.end_local_session(session) {
            self.outputs.push_back(ReplicaOutput::Close { conn });
        }
    }
}

fn password_id(scheme: &str, password: SessionPassword) -> Id {
    Id::new(scheme, format!("{:032x}", u128::from_be_bytes(password.0)))
}

/// Removes the last of `ids` if it has `scheme`, and returns the password in it.
fn pop_password(ids: &mut Vec<Id>, scheme: &str) -> Option<SessionPassword> {
    let id = ids.pop_if(|id| id.scheme == scheme)?;
    u128::from_str_radix(&id.id, 16).ok().map(|number| SessionPassword(number.to_be_bytes()))
}

/// Returns whether a request asks for an ephemeral znode. As in ZooKeeper, a multi does not count if it contains a
/// read, or if invalid flags precede its first ephemeral create.
fn creates_ephemeral(op: OpCode, body: &Bytes) -> bool {
    let mode = match op {
        OpCode::Create | OpCode::Create2 | OpCode::CreateIfNotExists => {
            decode_body::<CreateRequest>(&null_as_empty(body))
                .ok()
                .and_then(|create| CreateMode::from_flags(create.flags))
        }
        OpCode::Multi => {
            let Ok(MultiRequest { ops }) = decode_body::<MultiRequest>(body) else { return false };
            if ops.iter().any(MultiOp::is_read) {
                return false;
            }
            let mut modes = ops.iter().filter_map(create_flags).map(CreateMode::from_flags);
            modes.find(|mode| mode.is_none_or(CreateMode::is_ephemeral)).flatten()
        }
        _ => None,
    };
    mode.is_some_and(CreateMode::is_ephemeral)
}

fn create_flags(op: &MultiOp) -> Option<i32> {
    match op {
        MultiOp::Create(_, create) => Some(create.flags),
        MultiOp::CreateTtl(create) => Some(create.flags),
        _ => None,
    }
}
