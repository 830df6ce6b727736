//! The first half of a write: validate it against what is and what is proposed, give it a zxid, propose it (protocol §7.2).
//! A write that fails uses a zxid too, as in the reference: every member answers it the same way.

use bytes::Bytes;

use super::closing::Behind;
use super::prepare_ops::Scope;
use super::request::decoded;
use super::unlogged::Unlogged;
use super::write_request::WriteRequest;
use super::{Origin, Output, Proposal, Replica, Request, Route, Time, route, work};
use crate::jute::Encode;
use crate::wire::ensemble::Ensemble;
use crate::wire::proto::ReconfigRequest;
use crate::wire::txn::{DIGEST_VERSION, Txn, TxnDigest, TxnHeader, TxnRecord};
use crate::wire::{ErrorCode, OpCode, Zxid};
use crate::zab::Role;

/// What a log's entry holds beside the record: its header and the digest.
const ENTRY_OVERHEAD: usize = 32 + 12;

impl Replica {
    pub(super) fn request(&mut self, now: Time, request: Request) {
        let Request { conn, session, xid, op, .. } = request;
        if self.local_owner(session) != Some(conn) {
            // The session has moved to another connection, or has ended: this one is closed without a reply.
            self.outputs.push_back(Output::Close { conn });
            return;
        }
        if self.role == Role::Looking {
            return self.request_of_reader(request);
        }
        if !self.may_propose() {
            return;
        }
        let is_read = route(op.code()).0 == Route::Read;
        if !self.leads() {
            return if is_read { self.read_behind_forwarded(request) } else { self.forward(&request) };
        }
        if let Some(behind) = self.leading.closings.behind(session) {
            behind.push(Behind::Own(request));
            return;
        }
        // A session that is closing answers its writes with SESSIONEXPIRED below.
        let _ = self.clients.sessions.touch(session, now.monotonic_ms);
        let origin = Origin::Request { conn, xid, op };
        match op {
            _ if is_read => self.answer_behind_proposals(Unlogged::Read(request)),
            OpCode::Sync => {
                // A path that is null is echoed as such: nobody looks at it.
                let answer = decoded::<Option<String>>(&request.body);
                self.answer_behind_proposals(Unlogged::Known { conn, xid, answer });
            }
            OpCode::CloseSession => self.close_session(session, xid, origin),
            // The one write that uses no zxid when it cannot be decoded.
            OpCode::Reconfig if decoded::<ReconfigRequest>(&request.body).is_err() => {
                let answer = Err(ErrorCode::MarshallingError);
                self.answer_behind_proposals(Unlogged::Known { conn, xid, answer });
            }
            _ => {
                let txn = self.prepare(now, &request);
                self.propose(now, session, xid, txn, origin);
            }
        }
    }

    /// Validates a write and turns it into a transaction, an [`Txn::Error`] when it fails.
    pub(super) fn prepare(&mut self, now: Time, request: &Request) -> Txn {
        self.leading.pending.begin();
        let prepared = self.try_prepare(now, request);
        let txn = prepared.unwrap_or_else(|code| {
            self.leading.pending.roll_back();
            Txn::Error { err: code.code() }
        });
        self.work.add(work::of_txn(&txn));
        txn
    }

    fn try_prepare(&mut self, now: Time, request: &Request) -> Result<Txn, ErrorCode> {
        if request.op == OpCode::Reconfig && !self.config.reconfig_enabled {
            return Err(ErrorCode::ReconfigDisabled);
        }
        if self.clients.sessions.check(request.session).is_err() && request.op != OpCode::DeleteContainer {
            return Err(ErrorCode::SessionExpired);
        }
        let write = WriteRequest::read(&self.config, request.op, &request.body)?;
        let members = match &write {
            WriteRequest::Reconfig(reconfig) => self.next_members(now, reconfig)?,
            _ => Ensemble::default(),
        };
        let tree = self.shared.tree();
        let mut scope = Scope {
            config: &self.config,
            tree: &tree,
            pending: &mut self.leading.pending,
            quota_log: &mut self.leading.quota_log,
            session: request.session,
            ids: &request.ids,
            acl_bytes_left: self.config.max_txn_bytes,
            zxid: self.peer.next_zxid(),
            now,
        };
        match write {
            WriteRequest::Create { op, mode, request, ttl_ms } => scope.create(op, mode, request, ttl_ms),
            WriteRequest::Delete(delete) => scope.delete(&delete),
            WriteRequest::SetData(set) => scope.set_data(set),
            WriteRequest::SetAcl(set) => scope.set_acl(set),
            WriteRequest::Reap(node) => scope.reap(&node.path),
            WriteRequest::Reconfig(_) => scope.reconfig(&members),
            WriteRequest::Multi(multi) => scope.multi(multi),
        }
    }

    /// Proposes the end of a session: its ephemeral znodes go with it.
    pub(super) fn propose_close(&mut self, now: Time, session: i64, cxid: i32, origin: Origin) {
        let zxid = self.peer.next_zxid();
        let shared = std::sync::Arc::clone(&self.shared);
        let tree = shared.tree();
        self.leading.pending.begin();
        let mut paths = self.leading.pending.foresee_close(&tree, zxid, session);
        self.count_closing(zxid, 1 + paths.len() as u64);
        // What does not fit is not listed: applying it deletes whatever the session still owns.
        let mut bytes = ENTRY_OVERHEAD + 4;
        let fit = paths.iter().take_while(|path| {
            bytes += 4 + path.len();
            bytes <= self.config.max_txn_bytes
        });
        paths.truncate(fit.count());
        drop(tree);
        let paths = self.config.close_session_txn_enabled.then_some(paths);
        self.propose(now, session, cxid, Txn::CloseSession { paths }, origin);
    }

    /// Whether a write may be proposed: not when one was not, nor when this member is about to do something else.
    pub(super) fn may_propose(&self) -> bool {
        !self.leading.proposes_no_more && !self.backlog.changes_role()
    }

    pub(super) fn propose(&mut self, now: Time, session: i64, cxid: i32, txn: Txn, origin: Origin) {
        if !self.may_propose() {
            return;
        }
        let (mut record, mut entry) = self.encoded(now, session, cxid, txn);
        if entry.len() > self.config.max_txn_bytes {
            // One that could not be read back would keep every member from starting again.
            self.leading.pending.roll_back();
            let refused = Txn::Error { err: ErrorCode::MarshallingError.code() };
            (record, entry) = self.encoded(now, session, cxid, refused);
        }
        match self.peer.propose(now.monotonic_ms, &entry) {
            Ok(_) => self.leading.proposals.push_back(Proposal { record, origin, behind: Vec::new() }),
            // The reign ends here or soon, and with it every connection.
            Err(why) => {
                tracing::info!(%why, "a write was not proposed");
                self.leading.proposes_no_more = true;
            }
        }
    }

    /// The next transaction, and what the log holds of it.
    fn encoded(&mut self, now: Time, session: i64, cxid: i32, txn: Txn) -> (TxnRecord, Bytes) {
        let zxid = self.peer.next_zxid();
        let header = TxnHeader { client_id: session, cxid, zxid, time_ms: now.wall_ms, kind: txn.kind().code() };
        let digest = (self.config.digest_enabled && !matches!(txn, Txn::Error { .. }))
            .then(|| TxnDigest { version: DIGEST_VERSION, tree_digest: self.leading.pending.digest() as i64 });
        let record = TxnRecord { header, txn, digest };
        let entry = self.leading.entries.pack(ENTRY_OVERHEAD + record.txn.length_hint(), |out| record.encode(out));
        (record, entry)
    }

    /// The newest transaction that is applied or proposed here. What consensus calls so is, as a reign begins, a number that no
    /// transaction has.
    pub(super) fn last_proposed(&self) -> Zxid {
        self.leading.proposals.back().map_or(self.applied, |last| last.record.header.zxid)
    }
}
