//! Socket reads and writes of a client connection.

use std::io::ErrorKind;
use std::mem::MaybeUninit;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Buf;
use tokio::time::Instant;

use super::{ClientConnection, ConnectionCloseInitiator, buffers};
use crate::server::context::registry::{ConnectionHandle, ConnectionRegistry};
use crate::server::context::socket::AcceptedClientSocket;
use crate::server::context::throttle::InflightWritePermit;
use crate::wire::frame;

/// Number of bytes to read at a time, unless a length prefix announces a larger frame.
pub(super) const READ_CHUNK_BYTES: usize = buffers::BUFFER_BYTES;
/// The amount of buffered input at which a connection with paused requests stops reading. Reading ahead lets the server
/// notice pings, of 12 bytes each.
pub(super) const MAX_READ_AHEAD_BYTES: usize = 4 * READ_CHUNK_BYTES;
/// How long a client may read nothing of the reply to an expensive read. After that its connection is closed, if unsent
/// replies are blocking other clients' reads.
const UNSENT_REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a connection whose output is blocked releases the write permits that it no longer needs.
const PERMIT_RELEASE_INTERVAL: Duration = Duration::from_millis(50);

impl ClientConnection {
    /// Reads the available bytes, which count as a session heartbeat. Returns false if the client has closed the socket
    /// or the read failed.
    pub(super) fn read_input(&mut self, stream: &mut AcceptedClientSocket) -> bool {
        // Reserve space for the whole frame up front. A buffer that grows by doubling could end up twice as large, and
        // the tree keeps it alive for as long as it stores the data.
        let missing = if self.is_paused() {
            0
        } else {
            frame::missing_bytes(&self.host.input, self.host.context.config.jute_maxbuffer)
        };
        buffers::acquire(&mut self.host.input);
        self.host.input.reserve(missing.max(READ_CHUNK_BYTES));
        self.host.input_capacity = self.host.input_capacity.max(self.host.input.capacity());
        match stream.try_read_buf(&mut self.host.input) {
            Ok(0) => self.is_eof = true,
            Ok(_) => self.record_heartbeat(),
            Err(error) => self.is_eof = error.kind() != ErrorKind::WouldBlock,
        }
        self.host.release_input_if_empty();
        !self.is_eof
    }

    /// Returns true if the socket should be read even while requests are paused.
    pub(super) fn can_read_ahead(&self) -> bool {
        !self.is_eof && self.host.input.len() < MAX_READ_AHEAD_BYTES
    }

    pub(super) fn record_heartbeat(&self) {
        if self.host.disconnected_ms.is_none() {
            self.host.context.registry.record_activity(&self.host.handle, self.host.context.clock.monotonic_ms());
        }
    }

    /// Sets whether the connection fails if the client's host acknowledges no reply for the session timeout. Has an
    /// effect only on Linux.
    ///
    /// Enable this while a rate limit or the fairness throttle delays requests. Working through them keeps the session
    /// alive, and can take many minutes, during which a dead client would keep its locks. Disable it otherwise, because
    /// it also disconnects a slow reader whose receive window stays full for that long.
    pub(super) fn set_dead_host_detection(&mut self, stream: &AcceptedClientSocket, is_enabled: bool) {
        if std::mem::replace(&mut self.has_tcp_timeout, is_enabled) != is_enabled {
            let timeout = Duration::from_millis(self.host.handle.timeout_ms.load(Ordering::Relaxed));
            stream.set_tcp_user_timeout(is_enabled.then_some(timeout));
        }
    }

    /// Writes all output, and produces no more in the meantime. May also read ahead into the input buffer.
    ///
    /// While the socket is blocked, both incoming bytes and write progress count as heartbeats. A client that shows
    /// neither for its session timeout is disconnected. Session expiry alone would miss a client that has closed its
    /// session.
    pub(super) async fn write_output(
        &mut self,
        stream: &mut AcceptedClientSocket,
    ) -> Result<(), ConnectionCloseInitiator> {
        let output_bytes = self.pipeline.output().len();
        let (mut waited, mut unsent_reply, mut deadline) = (false, None, None);
        let (mut release_at, mut silent_since, mut blocked) = (None, None, None);
        while !self.pipeline.output().is_empty() || stream.has_unsent() {
            let written = if self.pipeline.output().is_empty() {
                stream.try_flush().map(|()| 0)
            } else {
                stream.try_write_frames(self.pipeline.output())
            };
            match written {
                Ok(0) if !self.pipeline.output().is_empty() => return Err(ConnectionCloseInitiator::Client),
                Ok(written) => {
                    self.pipeline.output().advance(written);
                    if waited {
                        self.record_heartbeat();
                        self.host.handle.reset_stall_deadline();
                        (deadline, silent_since) = (None, None);
                    }
                    continue;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(_) => return Err(ConnectionCloseInitiator::Client),
            }
            if !std::mem::replace(&mut waited, true) {
                self.host.handle.reset_stall_deadline();
                unsent_reply = self.host.scheduler.leave_read_gate(&self.host.context, output_bytes);
                release_at = Some(Instant::now() + PERMIT_RELEASE_INTERVAL);
                blocked = Some(OutstandingLimitExemptionGuard::new(self));
                self.set_dead_host_detection(stream, false);
                // A session is kept alive while the server pauses reads on its connection. This client is not reading
                // its replies, so mark reads as not paused to let the session expire.
                self.host.context.registry.set_read_paused(&self.host.handle, false);
            }
            let timeout = *deadline.get_or_insert_with(|| Instant::now() + UNSENT_REPLY_TIMEOUT);
            let since = *silent_since.get_or_insert_with(Instant::now);
            self.host.handle.writing.store(true, Ordering::Relaxed);
            tokio::select! {
                biased;
                // Poll the timer for releasing write permits first, so that socket activity cannot starve it.
                () = async { Box::pin(tokio::time::sleep_until(release_at.unwrap_or(timeout))).await },
                    if release_at.is_some() =>
                {
                    release_at = self.release_write_permits().then(|| Instant::now() + PERMIT_RELEASE_INTERVAL);
                }
                ready = stream.writable() => if ready.is_err() {
                    return Err(ConnectionCloseInitiator::Client);
                },
                () = self.host.handle.closed() => return Err(ConnectionCloseInitiator::Server),
                () = async { Box::pin(tokio::time::sleep_until(timeout)).await }, if unsent_reply.is_some() => {
                    if self.host.context.registry.read_gate.is_blocked_by_unsent() {
                        return Err(self.close_slow_reader("a large reply blocks other reads"));
                    }
                    deadline = None;
                }
                // A client that has shut down its sending side may still read its replies.
                ready = stream.readable(), if self.can_read_ahead() => {
                    self.is_eof = ready.is_err() || !self.read_input(stream);
                    silent_since = None;
                }
                // Poll the timeout last. After a stall of the server, input that has arrived meanwhile must be read
                // before the client is judged to be silent.
                () = session_timeout_elapsed(&self.host.handle, since) => {
                    return Err(self.close_slow_reader("silent for the session timeout"));
                }
            }
        }
        if blocked.take().is_some() {
            self.host.handle.writing.store(false, Ordering::Relaxed);
        }
        buffers::release(self.pipeline.output());
        if !self.host.handle.is_idle() {
            self.look_for_pings(stream);
        }
        Ok(())
    }

    /// Reads ahead although messages are queued. They take priority over the socket, so a steady stream of watch events
    /// would hide the client's pings.
    fn look_for_pings(&mut self, stream: &mut AcceptedClientSocket) {
        if self.can_read_ahead() {
            self.read_input(stream);
        } else if !self.is_eof && peek(stream).is_ok_and(|bytes| bytes > 0) {
            // The input buffer is full, and the socket's unread bytes may include pings. A dead client still expires:
            // either the events end and its input is read, or they fill the socket and the write blocks.
            self.record_heartbeat();
        }
    }

    /// Sleeps for `delay` without reading or writing. As with blocked output, the connection's pending requests do not
    /// hold up other clients meanwhile.
    pub(super) async fn sleep_without_blocking_others(&mut self, delay: Duration) {
        let (_blocked, end) = (OutstandingLimitExemptionGuard::new(self), Instant::now() + delay);
        while self.release_write_permits() && Instant::now() + PERMIT_RELEASE_INTERVAL < end {
            tokio::time::sleep(PERMIT_RELEASE_INTERVAL).await;
        }
        tokio::time::sleep_until(end).await;
    }

    /// Counts and logs a connection that is closed because its client does not read.
    fn close_slow_reader(&self, reason: &str) -> ConnectionCloseInitiator {
        self.host.context.metrics.slow_readers_closed.add(1);
        let remote = self.host.handle.remote;
        tracing::warn!(%remote, reason, "client is not reading its responses; closing the connection");
        ConnectionCloseInitiator::Server
    }

    /// Leaves the queue for write permits, and releases the permits of writes whose replies are queued behind the
    /// blocked output. Other clients' writes would otherwise wait until this client reads. Returns true if a dispatched
    /// request is still unanswered.
    fn release_write_permits(&mut self) -> bool {
        self.host.permits.leave_queue();
        let in_flight = self.pipeline.in_flight_mut();
        let answered = if in_flight.len() == 0 { 0 } else { self.host.handle.queued_replies() };
        let has_unanswered = in_flight.len() > answered;
        in_flight.take(answered).for_each(|tag| tag.permit = InflightWritePermit::default());
        has_unanswered
    }
}

/// Exempts a connection's outstanding requests from `globalOutstandingLimit` while it cannot send their replies.
struct OutstandingLimitExemptionGuard {
    registry: Arc<ConnectionRegistry>,
    count: usize,
}

impl OutstandingLimitExemptionGuard {
    fn new(connection: &ClientConnection) -> Self {
        let (registry, count) =
            (Arc::clone(&connection.host.context.registry), connection.pipeline.outstanding_count());
        registry.blocked_requests.fetch_add(count, Ordering::Relaxed);
        OutstandingLimitExemptionGuard { registry, count }
    }
}

impl Drop for OutstandingLimitExemptionGuard {
    fn drop(&mut self) {
        self.registry.blocked_requests.fetch_sub(self.count, Ordering::Relaxed);
    }
}

/// Asks the kernel for the state of the input, because tokio's readiness flag can be outdated. Returns 1 if there are
/// unread bytes, 0 at EOF, and `WouldBlock` otherwise.
pub(super) fn peek(stream: &AcceptedClientSocket) -> std::io::Result<usize> {
    socket2::SockRef::from(stream.tcp()).peek(&mut [MaybeUninit::uninit()])
}

/// Waits until the connection's session timeout has passed, counted from `since`. Never completes if it has none.
async fn session_timeout_elapsed(handle: &ConnectionHandle, since: Instant) {
    match handle.timeout_ms.load(Ordering::Relaxed) {
        0 => std::future::pending().await,
        timeout_ms => Box::pin(tokio::time::sleep_until(since + Duration::from_millis(timeout_ms))).await,
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpSocket, TcpStream};

    use super::*;
    use crate::server::context::registry::ConnectionOutboxMessage;
    use crate::server::frontend::connection::tests::{
        default_connection, read_request, receive_xid, socket_pair, wait_until,
    };

    /// Returns the client's and the server's end of a connection whose kernel buffers hold little output.
    async fn socket_pair_with_small_buffers() -> (TcpStream, AcceptedClientSocket) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpSocket::new_v4().unwrap();
        client.set_recv_buffer_size(16 << 10).unwrap();
        let client = client.connect(listener.local_addr().unwrap()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        socket2::SockRef::from(&server).set_send_buffer_size(16 << 10).unwrap();
        server.writable().await.unwrap();
        (client, AcceptedClientSocket::Plain(server))
    }

    /// Regression test: a request that was read while the output was blocked stayed in the input buffer until the
    /// client sent more. If the client had shut down its sending side, the request was dropped.
    #[tokio::test]
    async fn request_read_while_output_is_blocked_is_served() {
        // This blocks the socket, but is below the output size at which the pipeline asks for another iteration.
        let event_bytes = 240 << 10;
        for is_eof in [true, false] {
            let (connection, handle, _events) = default_connection();
            let (mut client, mut stream) = socket_pair_with_small_buffers().await;
            handle.queue(ConnectionOutboxMessage::Event(vec![0; event_bytes].into()));
            client.write_all(&read_request(1)).await.unwrap();
            if is_eof {
                client.shutdown().await.unwrap();
            }
            stream.readable().await.unwrap();
            let serving = async move { Box::new(connection).run(&mut stream, || {}).await };
            let receiving = async {
                wait_until(|| handle.is_idle()).await;
                client.read_exact(&mut vec![0; event_bytes]).await.unwrap();
                let xid = tokio::time::timeout(Duration::from_secs(50), receive_xid(&mut client)).await;
                handle.close();
                xid
            };
            let (_, xid) = tokio::join!(serving, receiving);
            assert_eq!(xid, Ok(1), "EOF: {is_eof}");
        }
    }

    /// Regression test: the socket was not read while watch events filled every iteration, so pings went unseen.
    #[tokio::test]
    async fn input_is_read_during_a_backlog_of_watch_events() {
        let (connection, handle, _events) = default_connection();
        let registry = Arc::clone(&connection.host.context.registry);
        let (mut client, mut stream) = socket_pair().await;
        handle.session.store(1, Ordering::Relaxed);
        for _ in 0..2 {
            handle.queue(ConnectionOutboxMessage::Event(vec![0; 256 << 10].into()));
        }
        client.write_all(&read_request(1)).await.unwrap();
        stream.readable().await.unwrap();
        stream.writable().await.unwrap();
        // Run the connection until it first yields.
        tokio::select! {
            biased;
            _ = Box::new(connection).run(&mut stream, || {}) => {}
            () = std::future::ready(()) => {}
        }
        assert!(!handle.is_idle());
        assert_eq!(registry.take_touched_sessions().len(), 1);
    }

    /// Regression test: a backlog of watch events kept the read-ahead buffer full, so pings went unseen. The session
    /// could expire while its client was reading the events.
    #[tokio::test]
    async fn unread_input_is_a_heartbeat_while_watch_events_are_sent() {
        for has_unread_input in [false, true] {
            let (mut connection, handle, _events) = default_connection();
            let (mut client, mut stream) = socket_pair().await;
            handle.session.store(1, Ordering::Relaxed);
            while connection.can_read_ahead() {
                connection.host.input.extend_from_slice(&read_request(1));
            }
            let input_bytes = connection.host.input.len();
            if has_unread_input {
                client.write_all(&read_request(2)).await.unwrap();
                stream.tcp().peek(&mut [0]).await.unwrap();
            }
            // The output is small, because progress on a blocked socket would also count as a heartbeat.
            connection.pipeline.output().extend_from_slice(&[0; 100]);
            handle.queue(ConnectionOutboxMessage::Event(vec![0; 100].into()));
            stream.writable().await.unwrap();
            connection.write_output(&mut stream).await.unwrap();
            assert_eq!(connection.host.context.registry.take_touched_sessions().len(), usize::from(has_unread_input));
            assert_eq!(connection.host.input.len(), input_bytes);
        }
    }
}
