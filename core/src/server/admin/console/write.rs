//! Performs one write as a client would: in its own session, with the user's identities, so that ACLs, quotas and the
//! audit log apply.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use super::context::ConsoleRequest;
use super::error::ConsoleError;
use crate::replica::{ConnId, ReplicaClientRequest};
use crate::server::context::registry::{ConnectionHandle, ConnectionOutboxMessage};
use crate::server::mailbox::EventLoopInput;
use crate::server::telemetry::audit::{AuditRecord, AuditedRequest};
use crate::wire::jute::{Decode, Encode};
use crate::wire::proto::{ConnectRequest, PathOnlyMessage, ReplyHeader};
use crate::wire::{ErrorCode, OpCode};

/// First connection id used by the console. The client ports count from 1 and never reach it.
const FIRST_CONN_ID: ConnId = 1 << 62;
/// The session timeout, also used as the timeout for each response.
const SESSION_TIMEOUT: Duration = Duration::from_secs(40);
/// Sizes of a frame's length prefix and of a request header, in bytes.
const LENGTH_PREFIX_BYTES: usize = 4;
const REQUEST_HEADER_BYTES: usize = 8;

/// Performs the write and returns once it is visible in the local tree.
pub(super) async fn write(console_request: &ConsoleRequest, op: OpCode, body: Bytes) -> Result<(), ConsoleError> {
    if REQUEST_HEADER_BYTES + body.len() > console_request.context.config.jute_maxbuffer {
        return Err(ConsoleError::RequestTooLarge);
    }
    let connection = ConsoleWriteConnection::new(console_request);
    let session = connection.open_session().await.ok_or(ConsoleError::NotServing)?;
    if op != OpCode::Create && connection.is_recreated(session).await? {
        connection.request(session, 2, OpCode::CloseSession, Bytes::new()).await;
        return Err(ConsoleError::Refused(ErrorCode::BadVersion));
    }
    let audited = AuditedRequest::parse(op, &body);
    let reply = connection.request(session, 2, op, body).await;
    if let Some(audited) = audited {
        let new_record = |operation, result| {
            AuditRecord::for_client(session, &console_request.ids, console_request.remote.ip(), operation, result)
        };
        for record in
            reply.as_ref().map_or_else(|| audited.unanswered(new_record), |reply| audited.answered(reply, new_record))
        {
            console_request.context.audit.log(|| record);
        }
    }
    let header = reply.and_then(|reply| ReplyHeader::from_bytes(&reply).ok()).ok_or(ConsoleError::OutcomeUnknown)?;
    // If `closeSession` fails, the session expires after its timeout.
    connection.request(session, 3, OpCode::CloseSession, Bytes::new()).await;
    match ErrorCode::from_i32(header.err) {
        ErrorCode::Ok => Ok(()),
        code => Err(ConsoleError::Refused(code)),
    }
}

/// An in-process client connection, without a socket.
struct ConsoleWriteConnection<'a> {
    console_request: &'a ConsoleRequest,
    conn: ConnId,
    handle: Arc<ConnectionHandle>,
}

impl<'a> ConsoleWriteConnection<'a> {
    fn new(console_request: &'a ConsoleRequest) -> Self {
        let context = &console_request.context;
        let conn = FIRST_CONN_ID + console_request.console.write_session_count.fetch_add(1, Ordering::Relaxed);
        let handle = Arc::new(context.new_connection_handle(console_request.remote));
        context.registry.insert(conn, Arc::clone(&handle));
        ConsoleWriteConnection { console_request, conn, handle }
    }

    async fn open_session(&self) -> Option<i64> {
        let request = ConnectRequest { timeout_ms: SESSION_TIMEOUT.as_millis() as i32, ..ConnectRequest::default() };
        self.console_request.context.events.send(EventLoopInput::Connect { conn: self.conn, request }).ok()?;
        match self.response().await? {
            ConnectionOutboxMessage::Connected(response) if response.timeout_ms > 0 => Some(response.session_id),
            _ => None,
        }
    }

    /// Returns true if the form's znode was recreated after the form was opened. The write's version check cannot
    /// detect this, because a recreated znode starts at version 0 again.
    async fn is_recreated(&self, session: i64) -> Result<bool, ConsoleError> {
        let params = &self.console_request.params;
        let Some(seen) = params.get("czxid") else { return Ok(false) };
        // A lagging member may still have the old znode.
        let sync = PathOnlyMessage::default().to_bytes();
        self.request(session, 1, OpCode::Sync, sync).await.ok_or(ConsoleError::NotServing)?;
        let differs = self.console_request.read(params.path()?, |node| node.stat().czxid.0.to_string() != seen);
        // Opening the form needed read permission, so an unreadable znode was recreated or has a new ACL.
        Ok(matches!(differs, Ok(true) | Err(ConsoleError::Unreadable(_))))
    }

    /// Sends a request and returns the reply without its length prefix, or `None` on a timeout or a closed connection.
    async fn request(&self, session: i64, xid: i32, op: OpCode, body: Bytes) -> Option<Bytes> {
        let ConsoleRequest { context, ids, .. } = self.console_request;
        let ids = ids.clone().into();
        context.send_request(ReplicaClientRequest { conn: self.conn, session, ids, xid, op, body }).ok()?;
        match self.response().await? {
            ConnectionOutboxMessage::Reply { frames, .. } => Some(frames.slice(LENGTH_PREFIX_BYTES..)),
            _ => None,
        }
    }

    async fn response(&self) -> Option<ConnectionOutboxMessage> {
        tokio::select! {
            biased;
            answer = tokio::time::timeout(SESSION_TIMEOUT, self.handle.recv()) => answer.ok(),
            () = self.handle.closed() => None,
        }
    }
}

impl Drop for ConsoleWriteConnection<'_> {
    fn drop(&mut self) {
        self.console_request.context.registry.remove(self.conn);
        // Sending fails only during shutdown, after the event loop has exited.
        let _ = self.console_request.context.events.send(EventLoopInput::Disconnected(self.conn));
    }
}
