//! Makes one change as a client would: in a session of its own, with the visitor's identities, so that ACLs, quotas and the audit log apply.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use super::problem::Problem;
use super::visit::Visit;
use crate::jute::Decode;
use crate::replica::{ConnId, Request};
use crate::server::audit::{Asked, Record};
use crate::server::event::Event;
use crate::server::registry::{Handle, Outgoing};
use crate::wire::proto::{ConnectRequest, ReplyHeader};
use crate::wire::{ErrorCode, OpCode, Zxid};

/// The client ports count their connections from 1, and never get here.
const FIRST_CONN: ConnId = 1 << 62;
/// The session's timeout, and how long an answer may take.
const TIMEOUT: Duration = Duration::from_secs(40);
/// A frame's length and a request's header, in bytes.
const LENGTH: usize = 4;
const HEADER: usize = 8;

/// Returns when this member's tree shows the change.
pub(super) async fn write(visit: &Visit, op: OpCode, body: Bytes) -> Result<(), Problem> {
    if HEADER + body.len() > visit.context.config.jute_maxbuffer {
        return Err(Problem::TooLong);
    }
    let connection = Connection::new(visit);
    let session = connection.open_session().await.ok_or(Problem::NotServing)?;
    let asked = Asked::of(op, &body);
    let reply = connection.request(session, 1, op, body).await;
    if let Some(asked) = asked {
        let from = |operation, result| Record::of(session, &visit.ids, visit.peer.address.ip(), operation, result);
        for record in reply.as_ref().map_or_else(|| asked.unanswered(from), |reply| asked.answered(reply, from)) {
            visit.context.audit.tell(|| record);
        }
    }
    let header = reply.and_then(|reply| ReplyHeader::from_bytes(&reply).ok()).ok_or(Problem::Unanswered)?;
    // If this fails, the session expires.
    connection.request(session, 2, OpCode::CloseSession, Bytes::new()).await;
    match ErrorCode::from_i32(header.err) {
        ErrorCode::Ok => Ok(()),
        code => Err(Problem::Refused(code)),
    }
}

/// A connection without a socket.
struct Connection<'a> {
    visit: &'a Visit,
    conn: ConnId,
    handle: Arc<Handle>,
}

impl<'a> Connection<'a> {
    fn new(visit: &'a Visit) -> Self {
        let context = &visit.context;
        let conn = FIRST_CONN + visit.console.sessions.fetch_add(1, Ordering::Relaxed);
        let metrics = Arc::clone(&context.metrics);
        let handle = Arc::new(Handle::new(visit.peer.address, context.clock, metrics, &context.registry));
        context.registry.insert(conn, Arc::clone(&handle));
        Connection { visit, conn, handle }
    }

    async fn open_session(&self) -> Option<i64> {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: TIMEOUT.as_millis() as i32,
            session_id: 0,
            password: None,
            read_only: None,
        };
        match self.ask(Event::Connect { conn: self.conn, request }).await? {
            Outgoing::Connected(response) if response.timeout_ms > 0 => Some(response.session_id),
            _ => None,
        }
    }

    /// The reply, from its header on.
    async fn request(&self, session: i64, xid: i32, op: OpCode, body: Bytes) -> Option<Bytes> {
        let context = &self.visit.context;
        let requests = vec![Request { conn: self.conn, session, ids: self.visit.ids.clone().into(), xid, op, body }];
        context.metrics.member_queue.fetch_add(1, Ordering::Relaxed);
        match self.ask(Event::Requests { requests, sent_ms: context.clock.monotonic_ms() }).await? {
            Outgoing::Reply { frames, .. } => Some(frames.slice(LENGTH..)),
            _ => None,
        }
    }

    async fn ask(&self, event: Event) -> Option<Outgoing> {
        self.visit.context.events.send(event).ok()?;
        tokio::select! {
            biased;
            answer = tokio::time::timeout(TIMEOUT, self.handle.taken()) => answer.ok(),
            () = self.handle.closed() => None,
        }
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        self.visit.context.registry.remove(self.conn);
        // The member is gone when the server stops.
        let _ = self.visit.context.events.send(Event::Disconnected(self.conn));
    }
}
