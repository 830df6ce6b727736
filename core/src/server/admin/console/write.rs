//! Performs one write as a client would: in its own session, with the user's identities, so that ACLs, quotas and the
//! audit log apply.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use super::context::ConsoleRequest;
use super::error::ConsoleError;
use crate::replica::{ConnId, Request};
use crate::server::context::registry::{ConnectionHandle, Outgoing};
use crate::server::mailbox::Event;
use crate::server::telemetry::audit::{AuditRecord, AuditedRequest};
use crate::wire::jute::Decode;
use crate::wire::proto::{ConnectRequest, ReplyHeader};
use crate::wire::{ErrorCode, OpCode, Zxid};

/// First connection id used by the console. The client ports count from 1 and never reach it.
const FIRST_CONN: ConnId = 1 << 62;
/// The session timeout, also used as the timeout for each response.
const TIMEOUT: Duration = Duration::from_secs(40);
/// Sizes of a frame's length prefix and of a request header, in bytes.
const LENGTH_PREFIX_BYTES: usize = 4;
const REQUEST_HEADER_BYTES: usize = 8;

/// Performs the write and returns once it is visible in the local tree.
pub(super) async fn write(visit: &ConsoleRequest, op: OpCode, body: Bytes) -> Result<(), ConsoleError> {
    if REQUEST_HEADER_BYTES + body.len() > visit.context.config.jute_maxbuffer {
        return Err(ConsoleError::RequestTooLarge);
    }
    let connection = LocalConnection::new(visit);
    let session = connection.open_session().await.ok_or(ConsoleError::NotServing)?;
    let audited = AuditedRequest::parse(op, &body);
    let reply = connection.request(session, 1, op, body).await;
    if let Some(audited) = audited {
        let from = |operation, result| {
            AuditRecord::for_client(session, &visit.ids, visit.peer.address.ip(), operation, result)
        };
        for record in reply.as_ref().map_or_else(|| audited.unanswered(from), |reply| audited.answered(reply, from)) {
            visit.context.audit.log(|| record);
        }
    }
    let header = reply.and_then(|reply| ReplyHeader::from_bytes(&reply).ok()).ok_or(ConsoleError::OutcomeUnknown)?;
    // If closing fails, the session expires on its own.
    connection.request(session, 2, OpCode::CloseSession, Bytes::new()).await;
    match ErrorCode::from_i32(header.err) {
        ErrorCode::Ok => Ok(()),
        code => Err(ConsoleError::Refused(code)),
    }
}

/// An in-process client connection, without a socket.
struct LocalConnection<'a> {
    visit: &'a ConsoleRequest,
    conn: ConnId,
    handle: Arc<ConnectionHandle>,
}

impl<'a> LocalConnection<'a> {
    fn new(visit: &'a ConsoleRequest) -> Self {
        let context = &visit.context;
        let conn = FIRST_CONN + visit.console.sessions.fetch_add(1, Ordering::Relaxed);
        let metrics = Arc::clone(&context.metrics);
        let handle = Arc::new(ConnectionHandle::new(visit.peer.address, context.clock, metrics, &context.registry));
        context.registry.insert(conn, Arc::clone(&handle));
        LocalConnection { visit, conn, handle }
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
        match self.round_trip(Event::Connect { conn: self.conn, request }).await? {
            Outgoing::Connected(response) if response.timeout_ms > 0 => Some(response.session_id),
            _ => None,
        }
    }

    /// Sends a request and returns the reply without its length prefix.
    async fn request(&self, session: i64, xid: i32, op: OpCode, body: Bytes) -> Option<Bytes> {
        let context = &self.visit.context;
        let requests = vec![Request { conn: self.conn, session, ids: self.visit.ids.clone().into(), xid, op, body }];
        context.metrics.replica_queue.fetch_add(1, Ordering::Relaxed);
        match self.round_trip(Event::Requests { requests, sent_ms: context.clock.monotonic_ms() }).await? {
            Outgoing::Reply { frames, .. } => Some(frames.slice(LENGTH_PREFIX_BYTES..)),
            _ => None,
        }
    }

    async fn round_trip(&self, event: Event) -> Option<Outgoing> {
        self.visit.context.events.send(event).ok()?;
        tokio::select! {
            biased;
            answer = tokio::time::timeout(TIMEOUT, self.handle.recv()) => answer.ok(),
            () = self.handle.closed() => None,
        }
    }
}

impl Drop for LocalConnection<'_> {
    fn drop(&mut self) {
        self.visit.context.registry.remove(self.conn);
        // Sending fails only during shutdown, after the replica thread has exited.
        let _ = self.visit.context.events.send(Event::Disconnected(self.conn));
    }
}
