//! A member that follows: what only the leader can do is sent there, and answered when it comes back (protocol §5.8, §5.9).

use std::collections::BTreeMap;

use bytes::Bytes;

use super::request::decoded;
use super::unlogged::Unlogged;
use super::write_request::WriteRequest;
use super::{Config, ConnId, Origin, Output, Owner, Replica, Request, Time};
use crate::jute::Encode;
use crate::wire::proto::{MultiOp, MultiRequest, PathOnly};
use crate::wire::quorum::{ForwardedRequest, Touch};
use crate::wire::txn::{Txn, TxnHeader, TxnRecord};
use crate::wire::{ErrorCode, OpCode};
use crate::zab;

/// A client that waits for the leader's word on its session.
#[derive(Debug)]
pub(super) struct Revalidation {
    pub(super) conn: ConnId,
    pub(super) timeout_ms: i32,
    pub(super) read_only: Option<bool>,
}

/// Those who wait for such a word, by their sessions.
#[derive(Debug, Default)]
pub(super) struct Revalidations {
    waiting: BTreeMap<i64, Revalidation>,
    sessions: BTreeMap<ConnId, i64>,
}

impl Revalidations {
    /// Adds one, and returns who waited for the same session.
    fn insert(&mut self, session: i64, asked: Revalidation) -> Option<Revalidation> {
        let earlier = self.remove(session);
        self.sessions.insert(asked.conn, session);
        self.waiting.insert(session, asked);
        earlier
    }

    fn remove(&mut self, session: i64) -> Option<Revalidation> {
        let waiting = self.waiting.remove(&session)?;
        self.sessions.remove(&waiting.conn);
        Some(waiting)
    }

    /// The connection is gone.
    pub(super) fn forget(&mut self, conn: ConnId) {
        if let Some(session) = self.sessions.get(&conn) {
            self.remove(*session);
        }
    }

    pub(super) fn into_all(self) -> impl Iterator<Item = Revalidation> {
        self.waiting.into_values()
    }
}

/// What a client of a learner waits for.
#[derive(Debug)]
pub(super) enum Forwarded {
    /// The transaction of a request that was forwarded.
    Write {
        cxid: i32,
        origin: Origin,
        /// Which operations of a multi are create2: its transaction does not say it, and their results do.
        create2: Vec<usize>,
    },
    /// The leader's word that everything before is answered: of a sync, or in place of a request that could not be read.
    Sync(Unlogged),
    /// That everything before this read is answered.
    Read(Request),
}

/// When touches are to be given to consensus next, in monotonic milliseconds: twice a tick, as often as the leader asks.
#[derive(Debug, Clone, Copy)]
pub(super) struct TouchTimer(pub(super) u64);

impl TouchTimer {
    pub(super) fn from(now: Time, config: &Config) -> Self {
        TouchTimer(now.monotonic_ms + (config.tick_ms / 2).max(1))
    }
}

impl Replica {
    /// Sends a request to the leader, and notes whom its transaction answers. What cannot be read is answered from here, and of it the
    /// leader hears only that there was something: its answer waits its turn.
    pub(super) fn forward(&mut self, request: &Request) {
        let plain = || (request.body.clone(), Vec::new());
        let (body, create2) = match request.op {
            OpCode::Sync => return self.forward_sync(request, decoded(&request.body)),
            OpCode::CloseSession => plain(),
            op => match WriteRequest::read(&self.config, op, &request.body) {
                Err(code) => return self.forward_sync(request, Err(code)),
                // As it was understood here, without nulls: the leader may be another software.
                Ok(WriteRequest::Multi(multi)) => (multi.to_bytes(), create2_in(&multi)),
                Ok(_) => plain(),
            },
        };
        let Request { conn, session, xid, op, .. } = *request;
        let forwarded = Forwarded::Write { cxid: xid, origin: Origin::Request { conn, xid, op }, create2 };
        self.learning.forwarded.entry(session).or_default().push_back(forwarded);
        self.send_to_leader(session, xid, op, body, Some(request.ids.to_vec()));
    }

    /// Answers when the leader has answered everything before. It does not look at a sync's path.
    fn forward_sync(&mut self, request: &Request, answer: Result<Option<String>, ErrorCode>) {
        let Request { conn, session, xid, .. } = *request;
        let sync = Forwarded::Sync(Unlogged::Known { conn, xid, answer });
        self.learning.syncs.push_back(session);
        self.learning.forwarded.entry(session).or_default().push_back(sync);
        let path = PathOnly::default().to_bytes();
        self.send_to_leader(session, xid, OpCode::Sync, path, Some(request.ids.to_vec()));
    }

    pub(super) fn forward_new_session(&mut self, session: i64, timeout_ms: i32, origin: Origin) {
        let forwarded = Forwarded::Write { cxid: 0, origin, create2: Vec::new() };
        self.learning.forwarded.entry(session).or_default().push_back(forwarded);
        self.send_to_leader(session, 0, OpCode::CreateSession, timeout_ms.to_bytes(), None);
    }

    fn send_to_leader(&mut self, session: i64, cxid: i32, op: OpCode, body: Bytes, ids: Option<Vec<crate::wire::Id>>) {
        let request = ForwardedRequest { session, cxid, op: op.code(), body, ids };
        self.peer.handle(self.now.monotonic_ms, zab::Input::Forward(request));
    }

    /// Whom the transaction of another member answers, and what it reads behind it. Those of one session come in the order in
    /// which they were forwarded: only the oldest can be meant.
    pub(super) fn forwarded_origin(&mut self, record: &mut TxnRecord) -> (Origin, Vec<Unlogged>) {
        let TxnHeader { client_id, cxid, .. } = record.header;
        let is_meant = |it: &mut Forwarded| matches!(it, Forwarded::Write { cxid: of, .. } if *of == cxid);
        let waiting = self.learning.forwarded.get_mut(&client_id);
        let found = waiting.and_then(|waiting| waiting.pop_front_if(is_meant));
        let Some(Forwarded::Write { origin, create2, .. }) = found else { return (Origin::Internal, Vec::new()) };
        if let Txn::Multi(txns) = &mut record.txn {
            for index in create2 {
                if let Some(Txn::Create(is_create2, _)) = txns.get_mut(index) {
                    *is_create2 = true;
                }
            }
        }
        (origin, self.learning.take_reads(client_id))
    }

    /// The oldest forwarded sync is done.
    pub(super) fn synced(&mut self) {
        let Some(session) = self.learning.syncs.pop_front() else { return };
        let Some(waiting) = self.learning.forwarded.get_mut(&session) else { return };
        let at = waiting.iter().position(|it| matches!(it, Forwarded::Sync(_)));
        if let Some(Forwarded::Sync(sync)) = at.and_then(|at| waiting.remove(at)) {
            let reads = self.learning.take_reads(session);
            self.answer_now(std::iter::once(sync).chain(reads));
        }
    }

    /// A client reads behind what was forwarded of its session.
    pub(super) fn read_behind_forwarded(&mut self, request: Request) {
        match self.learning.forwarded.get_mut(&request.session) {
            Some(waiting) => waiting.push_back(Forwarded::Read(request)),
            None => self.answer_now([Unlogged::Read(request)]),
        }
    }

    /// Asks the leader whether a session lives that a client wants to resume here.
    pub(super) fn revalidate(&mut self, session: i64, asked: Revalidation) {
        let timeout_ms = asked.timeout_ms;
        if let Some(earlier) = self.learning.revalidating.insert(session, asked) {
            self.outputs.push_back(Output::Close { conn: earlier.conn });
        }
        self.peer.handle(self.now.monotonic_ms, zab::Input::Revalidate { session, timeout_ms });
    }

    /// The leader's word. Without anybody who waits for it the client has gone, or has asked again.
    pub(super) fn revalidated(&mut self, session: i64, valid: bool) {
        let Some(Revalidation { conn, timeout_ms, read_only }) = self.learning.revalidating.remove(session) else {
            return;
        };
        if valid {
            self.welcome(conn, session, timeout_ms, read_only);
        } else {
            self.turn_away(conn, session, read_only);
        }
    }

    /// When the clients of this learner were last heard of. Of one that has been silent since the leader was told of it the leader must
    /// not hear again: its session would never expire.
    pub(super) fn tell_leader_of(&mut self, touched: &[(i64, u64)]) {
        let mut touches = Vec::new();
        for (session, heard_ms) in touched {
            if let Some(Owner::Local { timeout_ms, told_ms, .. }) = self.clients.owners.get_mut(*session)
                && heard_ms > told_ms
            {
                *told_ms = *heard_ms;
                touches.push(Touch { session: *session, timeout_ms: *timeout_ms });
            }
        }
        self.peer.handle(self.now.monotonic_ms, zab::Input::Touched(touches));
    }
}

fn create2_in(multi: &MultiRequest) -> Vec<usize> {
    let is_create2 = |op: &MultiOp| matches!(op, MultiOp::Create(OpCode::Create2, _));
    multi.ops.iter().enumerate().filter(|(_, op)| is_create2(op)).map(|(index, _)| index).collect()
}
