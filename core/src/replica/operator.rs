//! The operator actions that need the leader: ending a session, moving the leader, and changing a rate limit.
//!
//! An action travels like a write, under a session id that is used only for that action and is never opened. The leader
//! answers with one transaction, which is an empty multi if the action writes nothing itself. The reply has only an
//! error code. Besides the errors of an ordinary write, it can be:
//!
//! | code | meaning |
//! | --- | --- |
//! | `CONNECTIONLOSS` | there is no leader |
//! | `UNIMPLEMENTED` | the leader is not known to be a Menagerie server |
//! | `UNKNOWNSESSION` | the leader does not know the session to end |
//! | `NEWCONFIGNOQUORUM` | [`LeadershipTransferError::NoSuccessor`] |
//! | `RECONFIGINPROGRESS` | [`LeadershipTransferError::Busy`] |

use bytes::Bytes;

use super::learner::PendingRequestOnLearner;
use super::reply::error_reply;
use super::request::decode_body;
use super::{ConnId, Replica, ReplicaClientRequest, ReplicaOutput, TxnOrigin, rate_limits};
use crate::state::session::SessionTouchError;
use crate::wire::jute::Encode;
use crate::wire::proto::OperatorAction;
use crate::wire::txn::Txn;
use crate::wire::{ErrorCode, Id, OpCode, Zxid};
use crate::zab::{LeadershipTransferError, ZabInput, ZabRole};

/// The cxid of an operator action's transaction. Client libraries do not use this value.
const ACTION_CXID: i32 = i32::MIN + 2;

impl Replica {
    /// Handles an action that this member's server has submitted.
    pub(super) fn on_action(&mut self, request: &ReplicaClientRequest) {
        let conn = request.conn;
        if self.role == ZabRole::Looking || !self.may_propose() {
            return self.answer_action(conn, ErrorCode::ConnectionLoss);
        }
        let to_end = match decode_body(&request.body) {
            Ok(OperatorAction::EndSession { session }) => Some(session),
            _ => None,
        };
        if to_end.is_some_and(|session| self.end_if_local(session)) {
            return self.answer_action(conn, ErrorCode::Ok);
        }
        let (id, origin) = (self.session_ids.next_id(), TxnOrigin::Operator { conn });
        if self.is_leader() {
            return self.perform_action(id, &request.body, &request.ids, origin);
        }
        let (session, op, body) = match to_end {
            _ if self.peer.leader_runs_menagerie() => (id, OpCode::OperatorAction, request.body.clone()),
            // A ZooKeeper leader accepts `closeSession` from any member, and for any session id.
            Some(session) if self.shared.has_session(session) => (session, OpCode::CloseSession, Bytes::new()),
            Some(_) => return self.answer_action(conn, ErrorCode::UnknownSession),
            None => return self.answer_action(conn, ErrorCode::Unimplemented),
        };
        let forwarded = PendingRequestOnLearner::Write { cxid: ACTION_CXID, origin, create2: Vec::new() };
        self.learning.forwarded.entry(session).or_default().push_back(forwarded);
        self.send_to_leader(session, ACTION_CXID, op, body, Some(request.ids.to_vec()));
    }

    pub(super) fn answer_action(&self, conn: ConnId, code: ErrorCode) {
        self.shared.sink().reply(conn, error_reply(0, Zxid::ZERO, code), false);
    }

    /// Performs an action on the leader, and proposes its result under the session id `id`.
    pub(super) fn perform_action(&mut self, id: i64, body: &Bytes, ids: &[Id], mut origin: TxnOrigin) {
        let is_super = ids.iter().any(|id| id.scheme == "super");
        let action = if is_super { decode_body::<OperatorAction>(body) } else { Err(ErrorCode::NoAuth) };
        let is_move = matches!(action, Ok(OperatorAction::MoveLeader { .. }));
        let (no_write, mut transfer) = (Txn::Multi(Vec::new()), None);
        let result = action.and_then(|action| match action {
            OperatorAction::EndSession { session } => self.end_session(session).map(|()| no_write),
            OperatorAction::MoveLeader { to } => {
                self.peer.check_transfer(to).map_err(|error| match error {
                    LeadershipTransferError::Busy => ErrorCode::ReconfigInProgress,
                    LeadershipTransferError::NoSuccessor => ErrorCode::NewConfigNoQuorum,
                })?;
                transfer = Some(ZabInput::TransferLeadership { to });
                Ok(no_write)
            }
            OperatorAction::SetRateLimit { identity, per_second } => self.write_limit(&identity, Some(per_second), ids),
            OperatorAction::RemoveRateLimit { identity } => self.write_limit(&identity, None, ids),
            OperatorAction::TakeSnapshot | OperatorAction::ListRateLimits => Err(ErrorCode::BadArguments),
        });
        // A transfer of leadership changes no data, so answer a caller on this member now. Waiting for the commit would
        // require a quorum.
        if is_move && let TxnOrigin::Operator { conn } = origin {
            self.answer_action(conn, result.as_ref().err().copied().unwrap_or(ErrorCode::Ok));
            origin = TxnOrigin::Internal;
        }
        let txn = result.unwrap_or_else(|code| Txn::Error { err: code.code() });
        self.propose(self.now, id, ACTION_CXID, txn, origin);
        // Start the transfer after the proposal above. The successor must acknowledge that proposal, which shows that
        // it is alive even if there are no other writes.
        if let Some(transfer) = transfer {
            self.peer.handle(self.now.monotonic_ms, transfer);
        }
    }

    /// Ends `session` if it is a local session of this member. Returns whether it was.
    pub(super) fn end_if_local(&mut self, session: i64) -> bool {
        let is_local = !matches!(self.clients.local.check(session), Err(SessionTouchError::Unknown));
        if is_local && let Some(conn) = self.end_local_session(session) {
            self.outputs.push_back(ReplicaOutput::Close { conn });
        }
        is_local
    }

    /// Starts to close `session` on the leader. A session with many ephemeral znodes needs several transactions.
    fn end_session(&mut self, session: i64) -> Result<(), ErrorCode> {
        match self.clients.sessions.check(session) {
            Ok(()) => self.close_session(session, ACTION_CXID, TxnOrigin::Internal),
            Err(SessionTouchError::Unknown) if !self.end_if_local(session) => return Err(ErrorCode::UnknownSession),
            Err(_) => {}
        }
        Ok(())
    }

    fn write_limit(&mut self, identity: &str, per_second: Option<u32>, ids: &[Id]) -> Result<Txn, ErrorCode> {
        let body = rate_limits::write(&self.shared.tree(), &self.leading.pending, identity, per_second)?.to_bytes();
        let request = ReplicaClientRequest { conn: 0, session: 0, ids: ids.into(), xid: 0, op: OpCode::Multi, body };
        let txn = self.prepare(self.now, &request);
        let Txn::Multi(txns) = &txn else { return Ok(txn) };
        let failure = txns.iter().find_map(|txn| match txn {
            Txn::Error { err } if *err != 0 => Some(ErrorCode::from_i32(*err)),
            _ => None,
        });
        failure.map_or(Ok(txn), Err)
    }
}
