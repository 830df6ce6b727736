//! The task that serves one client connection after its session is established.
//!
//! The task moves bytes between the socket and a [`RequestPipeline`], which orders requests, replies and watch events.
//! It also handles authentication and backpressure: it takes no requests while too many are outstanding, and produces
//! no replies while the client is not reading. In both cases it keeps reading pings, so that the session stays alive.

mod buffers;
mod credentials;
mod gate;
mod host;
mod login;
mod resume;
mod scheduler;
mod socket;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Buf, Bytes, BytesMut};

use crate::replica::ConnId;
use crate::replica::pipeline::{LazyTreeReadGuard, PipelineSubmitOutcome, RequestPipeline};
use crate::server::ServerContext;
use crate::server::context::registry::{ConnectionHandle, ConnectionOutboxMessage};
use crate::server::context::socket::AcceptedClientSocket;
use crate::server::context::throttle::ClientBufferReservation;
use crate::server::mailbox::EventLoopInput;
use crate::wire::frame::FrameError;
use crate::wire::{ErrorCode, Zxid, frame};
use gate::NextRequestGate;
use host::{ConnectionPipelineHost, ServerPendingRequestContext};
use login::ServerSaslLoginState;
pub(super) use resume::{
    SessionResumeAuthDecision, catch_up_for_resume, check_client_is_waiting, check_resume, has_hung_up,
};
use socket::{MAX_READ_AHEAD_BYTES, READ_CHUNK_BYTES};

/// Size of the length prefix of a frame.
const LENGTH_BYTES: usize = 4;
/// Maximum size of a connect request, and of any request before a required login. A Kerberos ticket fits.
pub(super) const MAX_UNAUTHENTICATED_FRAME_BYTES: usize = 64 << 10;

/// A client connection with an established session.
pub(super) struct ClientConnection {
    pipeline: RequestPipeline<ServerPendingRequestContext>,
    host: ConnectionPipelineHost,
    login: ServerSaslLoginState,
    gate: NextRequestGate,
    /// True once the client has stopped sending. Its earlier requests are still served.
    is_eof: bool,
    /// Whether [`ClientConnection::set_dead_host_detection`] has set the socket's timeout.
    has_tcp_timeout: bool,
    /// This connection's share of the server-wide limit on received bytes: its pending requests and its input buffer.
    memory: ClientBufferReservation,
}

/// The state that a connection keeps while it is idle.
///
/// Most sessions only ping, so the full [`ClientConnection`] is freed after a ping and rebuilt when there is work.
struct IdleConnectionState {
    context: Arc<ServerContext>,
    conn: ConnId,
    session: i64,
    handle: Arc<ConnectionHandle>,
    ids_bytes: usize,
    login: ServerSaslLoginState,
}

impl IdleConnectionState {
    fn unpark(self) -> Box<ClientConnection> {
        let mut connection = ClientConnection::new(self.context, self.conn, self.session, self.handle, BytesMut::new());
        (connection.host.ids_bytes, connection.login) = (self.ids_bytes, self.login);
        Box::new(connection)
    }
}

/// The side that closed a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ConnectionCloseInitiator {
    /// The client disconnected without closing its session, or the network failed.
    Client,
    /// This server closed the connection, for example because the session ended.
    Server,
}

impl ClientConnection {
    /// Creates a connection. `input` holds any bytes that were received after the connect request.
    pub(super) fn new(
        context: Arc<ServerContext>,
        conn: ConnId,
        session: i64,
        handle: Arc<ConnectionHandle>,
        input: BytesMut,
    ) -> Self {
        ClientConnection {
            pipeline: RequestPipeline::new(Arc::clone(&context.outstanding)),
            memory: context.registry.received.reservation(),
            host: ConnectionPipelineHost::new(context, conn, session, handle, input),
            login: ServerSaslLoginState::default(),
            gate: NextRequestGate::default(),
            is_eof: false,
            has_tcp_timeout: false,
        }
    }

    /// Serves the connection until the client or the server closes it.
    ///
    /// If a write to the client fails, this calls `on_disconnect` and still executes the client's remaining requests in
    /// order, for up to a session timeout. A program that exits typically sends `closeSession` and does not wait for
    /// the reply.
    pub(super) async fn run(
        mut self: Box<Self>,
        stream: &mut AcceptedClientSocket,
        on_disconnect: impl Fn(),
    ) -> ConnectionCloseInitiator {
        loop {
            if self.is_idle() {
                let parked = self.park();
                // `serve` checks again for input, output and a close, so the branches need no handlers.
                tokio::select! {
                    biased;
                    _ = stream.readable() => {}
                    () = parked.handle.has_output() => {}
                    () = parked.handle.closed() => {}
                }
                self = parked.unpark();
            }
            if let Some(closed_by) = Box::pin(self.serve(stream, &on_disconnect)).await {
                return closed_by;
            }
        }
    }

    fn is_idle(&self) -> bool {
        self.pipeline.is_idle() && self.host.input.is_empty()
    }

    fn park(mut self: Box<Self>) -> IdleConnectionState {
        let ConnectionPipelineHost { ref context, conn, session, ref handle, ids_bytes, .. } = self.host;
        let (context, handle) = (Arc::clone(context), Arc::clone(handle));
        IdleConnectionState { context, conn, session, handle, ids_bytes, login: std::mem::take(&mut self.login) }
    }

    /// Runs iterations until the connection closes. Returns `None` if it becomes idle first.
    async fn serve(
        &mut self,
        stream: &mut AcceptedClientSocket,
        on_disconnect: &impl Fn(),
    ) -> Option<ConnectionCloseInitiator> {
        let handle = Arc::clone(&self.host.handle);
        // After a disconnect, only a limited amount of further input is read. A long backlog would otherwise keep the
        // connection counted against the connection limits.
        let mut backlog_budget = MAX_READ_AHEAD_BYTES;
        let (mut message, mut has_waited, mut has_more_input) = (None, false, false);
        loop {
            if self.host.is_backlog_expired() {
                return Some(self.abandon_backlog());
            }
            self.iterate(message.take());
            if self.login.is_waiting() {
                Box::pin(self.finish_login_step()).await;
                continue;
            }
            self.set_dead_host_detection(stream, self.has_delayed_backlog());
            let must_yield = std::mem::take(&mut has_more_input) || self.pipeline.must_yield();
            let input_bytes = self.host.input.len();
            if self.host.disconnected_ms.is_none()
                && let Err(closed_by) = self.write_output(stream).await
            {
                if closed_by == ConnectionCloseInitiator::Server {
                    return Some(closed_by);
                }
                self.host.disconnected_ms = Some(self.host.context.clock.monotonic_ms());
                self.host.context.registry.set_read_paused(&handle, false);
                on_disconnect();
            }
            let is_disconnected = self.host.disconnected_ms.is_some();
            if is_disconnected {
                self.pipeline.output().clear();
                handle.writing.store(false, Ordering::Relaxed);
            }
            if self.pipeline.is_closing() {
                return Some(ConnectionCloseInitiator::Server);
            }
            if handle.is_closed() {
                break;
            }
            // `write_output` may have read requests ahead. Serve them before waiting for the socket.
            if must_yield || self.host.input.len() > input_bytes {
                // Other tasks may be waiting for the tree lock or for this thread.
                tokio::task::yield_now().await;
                self.host.scheduler.release_permit();
                continue;
            }
            // After a half-close, the client can read replies. So EOF alone does not end the connection while a request
            // is waiting for a rate limit or for an operator action to finish. After a disconnect, read the remaining
            // input before ending the connection, because it may contain `closeSession`.
            let is_input_finished =
                if self.gate.is_holding() { is_disconnected && !self.can_read_ahead() } else { self.is_eof };
            if is_input_finished && self.pipeline.pending_count() == 0 {
                return Some(ConnectionCloseInitiator::Client);
            }
            let paused = self.is_paused();
            handle.reading.store(!paused, Ordering::Relaxed);
            let may_miss_pings = paused && !is_disconnected && !self.is_eof && !self.can_read_ahead();
            self.host.context.registry.set_read_paused(&handle, may_miss_pings);
            if std::mem::replace(&mut has_waited, true) && !is_disconnected && self.is_idle() {
                return None;
            }
            tokio::select! {
                biased;
                () = handle.closed() => break,
                received = handle.recv() => message = Some(received),
                () = self.host.permits.ready(), if self.host.permits.is_waiting() => {}
                () = self.host.scheduler.ready(&self.host.context), if self.host.scheduler.is_waiting() => {}
                () = self.gate.ready(), if self.gate.is_holding() => {}
                ready = stream.readable(), if self.can_read_ahead() || !(paused || self.is_eof) => {
                    has_more_input = self.on_readable(stream, ready.is_ok(), &mut backlog_budget);
                }
            }
        }
        self.finish_action().await;
        self.flush_before_close(stream);
        Some(ConnectionCloseInitiator::Server)
    }

    /// Reads from the socket unless it has failed, and returns whether more input may be waiting. After a disconnect,
    /// the bytes count against `backlog_budget`, and the input ends when that is used up.
    fn on_readable(&mut self, stream: &mut AcceptedClientSocket, is_ready: bool, backlog_budget: &mut usize) -> bool {
        let before = self.host.input.len();
        self.is_eof = !is_ready || !self.read_input(stream);
        let read = self.host.input.len() - before;
        if self.host.disconnected_ms.is_some() {
            *backlog_budget = backlog_budget.saturating_sub(read);
            self.is_eof |= *backlog_budget == 0;
        }
        read >= READ_CHUNK_BYTES
    }

    /// Returns true if a rate limit or the fairness throttle has built up a backlog of requests. Processing the backlog
    /// counts as client activity, even if the client has died.
    fn has_delayed_backlog(&self) -> bool {
        (self.gate.is_holding() && !self.can_read_ahead()) || self.host.scheduler.is_delaying()
    }

    /// Sends the replies that were queued before the close, as far as the socket accepts them without blocking.
    fn flush_before_close(&mut self, stream: &mut AcceptedClientSocket) {
        let shared = Arc::clone(&self.host.context.shared);
        loop {
            self.pipeline.drain_before_close(&mut self.host, &mut LazyTreeReadGuard::new(&shared));
            let (has_more, output) = (self.pipeline.must_yield(), self.pipeline.output());
            while !output.is_empty() {
                // Unwritten bytes are lost, like any data in flight when a connection closes.
                let Ok(written @ 1..) = stream.try_write_frames(output) else { return };
                output.advance(written);
            }
            if !has_more {
                return;
            }
        }
    }

    /// Runs one pipeline iteration. `message` has already been taken from the head of the replica's message queue.
    fn iterate(&mut self, message: Option<ConnectionOutboxMessage>) {
        let ClientConnection { pipeline, host, gate, .. } = self;
        let has_work = message.is_some() || host.input.len() >= LENGTH_BYTES || !host.handle.is_idle();
        if !has_work && pipeline.pending_count() == 0 && !pipeline.must_yield() {
            return;
        }
        host.begin_iteration(message);
        if !host.context.shared.is_fresh(host.now_ms) {
            host.end_iteration();
            return pipeline.close();
        }
        gate.begin_iteration(host);
        buffers::acquire(pipeline.output());
        let shared = Arc::clone(&host.context.shared);
        let mut view = LazyTreeReadGuard::new(&shared);
        let backlog = (pipeline.pending_count(), host.input.len());
        pipeline.advance(host, &mut view);
        self.submit_requests(&mut view);
        drop(view);
        // If this iteration has used up its budget, the next one may start without reading pings from the socket. So
        // count progress on the client's requests as a session heartbeat. Sending watch events does not count, because
        // it does not show that the client is alive.
        let has_progressed = backlog != (self.pipeline.pending_count(), self.host.input.len());
        if self.pipeline.must_yield() && has_progressed {
            self.record_heartbeat();
        }
        // On a slow link, a backlog of watch events or replies can delay a ping for longer than the session timeout.
        let has_backlog = self.pipeline.must_yield() && !self.pipeline.is_closing();
        if self.host.scheduler.is_stalled(self.host.now_ms) || (has_backlog && self.has_required_auth()) {
            self.answer_pings();
        }
        self.send_to_replica();
        self.host.end_iteration();
        let (handle, input_bytes) = (&self.host.handle, self.host.input.len());
        handle.pending_requests.store(self.pipeline.pending_count(), Ordering::Relaxed);
        handle.pending_bytes.store(self.pipeline.pending_bytes(), Ordering::Relaxed);
        handle.input_bytes.store(input_bytes, Ordering::Relaxed);
        if self.has_required_auth() {
            self.memory.set(self.pipeline.pending_bytes() + input_bytes);
        }
    }

    /// Returns false until a required login has succeeded. Until then, the connection uses none of the memory budgets
    /// that clients share.
    fn has_required_auth(&self) -> bool {
        self.host.context.auth.has_required_auth(&self.host.ids)
    }

    fn max_frame_bytes(&self) -> usize {
        let configured = self.host.context.config.jute_maxbuffer;
        if self.has_required_auth() { configured } else { configured.min(MAX_UNAUTHENTICATED_FRAME_BYTES) }
    }

    /// Submits complete frames from the input buffer for as long as the pipeline accepts them.
    fn submit_requests(&mut self, view: &mut LazyTreeReadGuard<'_>) {
        let (mut requests, mut bytes) = (0, 0);
        while self.pipeline.can_submit(&self.host)
            && !self.login.is_waiting()
            && self.pass_gate()
            && self.reserve_large_request()
        {
            let max_bytes = self.max_frame_bytes();
            match frame::take(&mut self.host.input, max_bytes) {
                Ok(Some(frame)) => {
                    requests += 1;
                    bytes += (LENGTH_BYTES + frame.len()) as u64;
                    // Count first, so that `mntr` on another thread cannot show a watch without the request for it.
                    self.host.context.metrics.packets_received.add(1);
                    self.submit(view, frame);
                }
                Ok(None) => break,
                Err(error) => {
                    let error = describe_frame_error(error, self.host.context.config.jute_maxbuffer);
                    tracing::warn!(remote = %self.host.handle.remote, %error, "invalid frame; closing connection");
                    self.pipeline.close();
                }
            }
        }
        if requests > 0 {
            self.host.handle.stats().received += requests;
            self.host.context.metrics.bytes_received.add(bytes);
        }
    }

    fn submit(&mut self, view: &mut LazyTreeReadGuard<'_>, frame: Bytes) {
        let bytes = frame.len();
        match self.pipeline.submit(&mut self.host, view, frame) {
            PipelineSubmitOutcome::Accepted => {}
            PipelineSubmitOutcome::Auth(xid, body) => self.authenticate(xid, &body),
            PipelineSubmitOutcome::Sasl(xid, body) => self.handle_sasl(xid, &body),
            PipelineSubmitOutcome::Unauthenticated(xid) => self.reject_unauthenticated(xid),
            PipelineSubmitOutcome::UnknownOpcode(op) => {
                tracing::warn!(remote = %self.host.handle.remote, op, "unsupported request opcode; closing connection");
            }
            PipelineSubmitOutcome::MissingHeader => {
                tracing::warn!(remote = %self.host.handle.remote, bytes, "request has no header; closing connection");
            }
        }
        // Release the `largeRequestMaxBytes` reservation. A request that is still pending has already moved it into its
        // `ServerPendingRequestContext`.
        self.host.large_request = None;
    }

    /// Reserves memory for the next request if its length prefix shows that it is large.
    ///
    /// Returns false and closes the connection if the reservation would exceed `largeRequestMaxBytes`.
    fn reserve_large_request(&mut self) -> bool {
        if !self.has_required_auth() {
            return true;
        }
        let ConnectionPipelineHost { context, handle, input, large_request, .. } = &mut self.host;
        let Some(length) = input.first_chunk::<LENGTH_BYTES>() else { return true };
        let length = u32::from_be_bytes(*length) as usize;
        if length > context.config.jute_maxbuffer || !context.large_requests.is_large(length) || large_request.is_some()
        {
            return true;
        }
        *large_request = context.large_requests.reserve(length);
        if large_request.is_none() {
            context.metrics.large_requests_rejected.add(1);
            tracing::warn!(
                remote = %handle.remote,
                bytes = length,
                limit = context.config.throttle.large_max_bytes,
                "large requests in progress would exceed largeRequestMaxBytes; closing connection"
            );
            self.pipeline.close();
        }
        large_request.is_some()
    }

    fn send_to_replica(&mut self) {
        let requests = self.pipeline.take_dispatched();
        if requests.is_empty() {
            return;
        }
        let context = &self.host.context;
        context.metrics.replica_requests.add(requests.len() as u64);
        context.metrics.replica_queue.fetch_add(requests.len(), Ordering::Relaxed);
        if context.events.send(EventLoopInput::Requests { requests, sent_ms: self.host.now_ms }).is_err() {
            self.pipeline.close();
        }
    }

    /// Returns true while no requests are taken: because of backpressure, a delay for a heavy client, a rate limit, an
    /// operator action or a login step.
    fn is_paused(&self) -> bool {
        self.login.is_waiting() || self.gate.is_holding() || self.pipeline.is_backpressured(&self.host)
    }

    /// Logs the requests that closing the connection will drop, and attributes the close to the client.
    fn abandon_backlog(&self) -> ConnectionCloseInitiator {
        let (queued_writes, unparsed_bytes) = (self.pipeline.queued_writes(), self.host.input.len());
        if queued_writes > 0 || unparsed_bytes > 0 {
            tracing::warn!(
                remote = %self.host.handle.remote,
                queued_writes,
                unparsed_bytes,
                "client disconnected more than a session timeout ago; dropping its remaining requests"
            );
        }
        ConnectionCloseInitiator::Client
    }

    /// Sends a reply that has no body, ahead of the replies to pending requests.
    fn reply_with_code(&mut self, xid: i32, code: ErrorCode) {
        self.pipeline.reply(&mut self.host, xid, Zxid::ZERO, code, |_| {});
    }
}

impl Drop for ClientConnection {
    fn drop(&mut self) {
        self.pipeline.in_flight().for_each(|tag| self.host.audit_unanswered(tag));
        // In both cases the queued writes are never executed, so count them as dropped stale requests.
        if self.host.permits.is_waiting() || self.host.is_backlog_expired() {
            let stale = self.pipeline.queued_writes() as u64;
            self.host.context.metrics.stale_requests.add(stale);
            self.host.context.metrics.stale_requests_dropped.add(stale);
        }
    }
}

/// Describes an invalid frame from a client. If the frame is too long, names the limit that applied.
pub(super) fn describe_frame_error(error: FrameError, jute_maxbuffer: usize) -> String {
    match error {
        FrameError::TooLong { limit, .. } if limit == jute_maxbuffer => format!("{error} (jute.maxbuffer)"),
        FrameError::TooLong { .. } => format!("{error} (fixed for a connect request and before a required login)"),
        _ => error.to_string(),
    }
}

/// Removes and returns the first four bytes of a new connection if they could be a four-letter word.
pub(super) fn take_word(input: &mut BytesMut) -> Option<[u8; 4]> {
    let word = *input.first_chunk::<4>()?;
    if !word.iter().all(u8::is_ascii_lowercase) {
        return None;
    }
    input.advance(4);
    Some(word)
}

#[cfg(test)]
pub(super) mod tests;
