//! Accepts client connections, then establishes their sessions or answers their four-letter words.

use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use socket2::SockRef;
use tokio::net::TcpStream;

use super::admission::{ClientConnectionLimiter, ClientConnectionPermit, ConnectionLimitError};
use super::client_port::ClientPortListeners;
use super::connection::{
    ClientConnection, ConnectionCloseInitiator, MAX_UNAUTHENTICATED_FRAME_BYTES, SessionResumeAuthDecision,
    catch_up_for_resume, check_client_is_waiting, check_resume, describe_frame_error, has_hung_up, take_word,
};
use crate::replica::ConnId;
use crate::server::ServerContext;
use crate::server::capacity::descriptors::FileDescriptorBudget;
use crate::server::capacity::slots::{EvictingConnectionLimiter, PortConnectionPermit};
use crate::server::context::client_tls::{ClientPortTlsMode, PostTlsClientConnection};
use crate::server::context::connection_stats::{CompletedRequestSample, OP_SESSION};
use crate::server::context::registry::{ConnectionHandle, ConnectionOutboxMessage};
use crate::server::context::socket::AcceptedClientSocket;
use crate::server::context::throttle::ConnectRequestKind;
use crate::server::mailbox::EventLoopInput;
use crate::server::monitor::four_letter::{self, SET_TRACE_MASK};
use crate::state::watch::WatchBudgetKey;
use crate::wire::frame;
use crate::wire::jute::Decode;
use crate::wire::proto::{ConnectRequest, ConnectResponse};

/// Retry interval for a new session that is blocked by the per-address session limit.
const SESSION_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Accepts connections until the server stops.
pub(crate) async fn run(context: Arc<ServerContext>, mut ports: ClientPortListeners) {
    let config = &context.config;
    let limiter =
        ClientConnectionLimiter::new(config.max_cnxns, config.max_client_cnxns, config.max_session_timeout_ms);
    let slots = EvictingConnectionLimiter::new("client", FileDescriptorBudget::current().client_connections(config));
    let mut next: ConnId = 1;
    loop {
        let (accepted, tls_mode) = tokio::select! {
            accepted = ports.accept() => accepted,
            () = context.stop.cancelled() => return,
        };
        let (stream, remote) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // Usually the process is out of file descriptors. Existing connections continue and new ones wait.
                tracing::warn!(%error, "cannot accept a client connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        // A dual-stack listener reports IPv4 clients as IPv4-mapped IPv6 addresses, which `ip` ACLs would not match.
        let remote = SocketAddr::new(remote.ip().to_canonical(), remote.port());
        let admitted = limiter.admit(remote.ip()).or_else(|reason| {
            let address = matches!(reason, ConnectionLimitError::AddressFull(_)).then_some(remote.ip());
            if !slots.evict(address) {
                return Err(reason);
            }
            context.metrics.connections_rejected.add(1);
            Ok(limiter.admit_replacement(remote.ip()))
        });
        let permit = match admitted {
            Ok(permit) => permit,
            Err(reason) => {
                context.metrics.connections_rejected.add(1);
                tracing::warn!(%remote, %reason, "connection limit reached; rejecting connection");
                continue;
            }
        };
        let Some(slot) = slots.acquire(remote.ip()).await else {
            context.metrics.connections_rejected.add(1);
            continue;
        };
        let shared = Arc::clone(&context);
        if tls_mode == ClientPortTlsMode::Plain {
            context.spawn_client(serve(shared, next, PostTlsClientConnection::plain(stream), remote, permit, slot));
        } else {
            // The TLS handshake runs in a separate task, which keeps the future of a plaintext connection small.
            context.spawn_client(handshake_and_serve(shared, next, stream, (remote, tls_mode), permit, slot));
        }
        next += 1;
    }
}

/// Performs the TLS handshake, if the client starts one, and then serves the connection.
async fn handshake_and_serve(
    context: Arc<ServerContext>,
    conn: ConnId,
    stream: TcpStream,
    (remote, tls_mode): (SocketAddr, ClientPortTlsMode),
    permit: ClientConnectionPermit,
    slot: PortConnectionPermit,
) {
    let Some(tls) = &context.tls else { return };
    let eviction = slot.eviction();
    let opened = tokio::select! {
        opened = tls.open(&context, stream, remote, tls_mode) => opened,
        () = eviction.cancelled() => return,
        () = context.stop.cancelled() => return,
    };
    if let Some(opened) = opened {
        context.spawn_client(serve(Arc::clone(&context), conn, opened, remote, permit, slot));
    }
}

/// Establishes a connection's session, then spawns a new task to serve it. The long-lived task thus does not carry the
/// memory needed for the handshake.
async fn serve(
    context: Arc<ServerContext>,
    conn: ConnId,
    opened: PostTlsClientConnection,
    remote: SocketAddr,
    permit: ClientConnectionPermit,
    slot: PortConnectionPermit,
) {
    let PostTlsClientConnection { socket: mut stream, input, ids } = opened;
    // Replies are written whole, so Nagle's algorithm would only add latency.
    let _ = stream.tcp().set_nodelay(true);
    if context.config.client_tcp_keep_alive {
        // This fails only if the connection is already closed.
        let _ = SockRef::from(stream.tcp()).set_keepalive(true);
    }
    let handle = Arc::new(context.new_connection_handle(remote).with_socket(&stream));
    if !ids.is_empty() {
        handle.set_ids([ids, handle.ids().to_vec()].concat().into());
    }
    context.registry.insert(conn, Arc::clone(&handle));
    context.shared.watches().register(conn, watch_budget_key(&context, conn, stream.tcp(), remote.ip()));
    let handshake = PreSessionConnection {
        context: &context,
        conn,
        handle: &handle,
        permit: &permit,
        slot: &slot,
        stream: &mut stream,
        input,
        deferred: None,
    };
    let establishing = Box::pin(handshake.establish(Arc::clone(&context)));
    let connection =
        slot.eviction().run_until_cancelled_owned(establishing).await.unwrap_or(Err(ConnectionCloseInitiator::Server));
    Arc::clone(&context).spawn_client(async move {
        let closed_by = match connection {
            Ok(connection) => {
                let mut running = pin!(connection.run(&mut stream, || permit.mark_draining()));
                // Boxing frees the memory for this phase when it ends.
                let login = Box::pin(run_until_authenticated(&context, &handle, &slot, running.as_mut()));
                let closed_by = login.await;
                let closed_by = match closed_by {
                    Some(closed_by) => closed_by,
                    None => running.await,
                };
                if handle.session.load(Ordering::Relaxed) == 0 {
                    permit.record_session_closed();
                }
                closed_by
            }
            Err(closed_by) => closed_by,
        };
        unregister(&context, conn, closed_by);
        stream.shutdown().await;
        drop((stream, permit, slot));
    });
}

/// Polls a connection, which stays evictable until its client has authenticated as `enforce.auth.schemes` requires.
/// Returns `None` once it is exempt from eviction, and the caller then keeps polling it. Otherwise returns the side
/// that closed it.
async fn run_until_authenticated(
    context: &ServerContext,
    handle: &ConnectionHandle,
    slot: &PortConnectionPermit,
    mut running: Pin<&mut impl Future<Output = ConnectionCloseInitiator>>,
) -> Option<ConnectionCloseInitiator> {
    let until_authenticated = poll_fn(|task| {
        if let Poll::Ready(closed_by) = running.as_mut().poll(task) {
            return Poll::Ready(Some(closed_by));
        }
        // The identities change only while the connection is polled, so this check needs no waker.
        if context.auth.has_required_auth(&handle.ids()) {
            Poll::Ready(keep(context, handle, slot).err())
        } else {
            Poll::Pending
        }
    });
    slot.eviction()
        .run_until_cancelled_owned(until_authenticated)
        .await
        .unwrap_or(Some(ConnectionCloseInitiator::Server))
}

/// Exempts a client's connection from eviction. Fails if it has already been evicted, or if the server has no file
/// descriptors for another client.
fn keep(
    context: &ServerContext,
    handle: &ConnectionHandle,
    slot: &PortConnectionPermit,
) -> Result<(), ConnectionCloseInitiator> {
    if slot.keep() {
        return Ok(());
    }
    if !slot.eviction().is_cancelled() {
        context.metrics.connections_rejected.add(1);
        tracing::warn!(
            remote = %handle.remote,
            "the limit on open files allows no more clients; rejecting connection: raise LimitNOFILE or ulimit -n"
        );
    }
    Err(ConnectionCloseInitiator::Server)
}

/// Unregisters a closed connection. Its session stays alive.
fn unregister(context: &ServerContext, conn: ConnId, closed_by: ConnectionCloseInitiator) {
    if closed_by == ConnectionCloseInitiator::Client {
        context.metrics.connections_dropped.add(1);
    }
    context.registry.remove(conn);
    // The send fails only if the server is stopping, which needs no notification.
    let _ = context.events.send(EventLoopInput::Disconnected(conn));
}

/// Returns the key under which a connection's watches count against the per-client watch limit: the client's address,
/// or the connection itself if that address is a proxy's.
fn watch_budget_key(context: &ServerContext, conn: ConnId, stream: &TcpStream, address: IpAddr) -> WatchBudgetKey {
    let own = stream.local_addr().ok().map(|own| own.ip().to_canonical());
    if context.config.proxy_addresses.contains(address, own) {
        // These keys are IPv6 multicast addresses, which are never the source of a connection.
        return WatchBudgetKey::MAX - WatchBudgetKey::from(conn);
    }
    match address {
        IpAddr::V4(address) => u32::from(address).into(),
        IpAddr::V6(address) => address.into(),
    }
}

/// A connection that has not established a session yet.
struct PreSessionConnection<'a> {
    context: &'a ServerContext,
    conn: ConnId,
    handle: &'a Arc<ConnectionHandle>,
    permit: &'a ClientConnectionPermit,
    slot: &'a PortConnectionPermit,
    stream: &'a mut AcceptedClientSocket,
    input: BytesMut,
    /// A request to resume a session that has only had a provisional response, because the client must log in first.
    deferred: Option<ConnectRequest>,
}

/// The first message on a connection.
enum FirstClientMessage {
    /// A frame, which should be a connect request.
    Frame(Bytes),
    /// A four-letter word and the trace mask argument of `stmk`.
    Word([u8; 4], i64),
}

impl PreSessionConnection<'_> {
    /// Opens or resumes a session, including any login that must precede the resume, and returns its connection.
    async fn establish(
        mut self,
        context: Arc<ServerContext>,
    ) -> Result<Box<ClientConnection>, ConnectionCloseInitiator> {
        let session = self.open().await?;
        let handle = Arc::clone(self.handle);
        let mut connection = Box::new(ClientConnection::new(context, self.conn, session, handle, self.input));
        connection.establish(self.stream, self.deferred).await?;
        Ok(connection)
    }

    /// Establishes a session and returns its ID, or answers a four-letter word. If no session results, the error gives
    /// the side that closed the connection.
    async fn open(&mut self) -> Result<i64, ConnectionCloseInitiator> {
        let timeout = Duration::from_millis(self.context.config.sessionless_cnxn_timeout_ms.into());
        let handle = self.handle;
        let first_frame = tokio::select! {
            first_frame = tokio::time::timeout(timeout, self.read_connect_frame()) => first_frame,
            () = handle.closed() => return Err(ConnectionCloseInitiator::Server),
        };
        let Ok(first) = first_frame else {
            self.context.metrics.sessionless_expired.add(1);
            let remote = handle.remote;
            if handle.stats().received == 0 {
                tracing::info!(%remote, ?timeout, "no connect request in time; closing connection");
            } else {
                tracing::info!(%remote, ?timeout, "timed out answering a four-letter word; closing connection");
            }
            return Err(ConnectionCloseInitiator::Server);
        };
        let Some(frame) = first? else { return Err(ConnectionCloseInitiator::Server) };
        let since_ms = self.context.clock.monotonic_ms();
        let mut request = ConnectRequest::from_bytes(&frame).map_err(|error| {
            let remote = handle.remote;
            tracing::warn!(%remote, %error, "closing a connection that did not start with a connect request");
            ConnectionCloseInitiator::Server
        })?;
        tokio::select! {
            caught_up = catch_up_for_resume(self.context, &request) => caught_up?,
            () = handle.closed() => return Err(ConnectionCloseInitiator::Server),
        }
        if request.session_id != 0 && has_hung_up(self.stream, &mut self.input).await {
            return Err(ConnectionCloseInitiator::Client);
        }
        self.admit(&request)?;
        let is_new = request.session_id == 0;
        if is_new {
            tokio::select! {
                () = self.count_session() => {}
                () = handle.closed() => return Err(ConnectionCloseInitiator::Server),
            }
        }
        let check = check_resume(self.context, &mut request, &handle.ids());
        match check {
            SessionResumeAuthDecision::Proceed => {}
            SessionResumeAuthDecision::Refuse => return Err(ConnectionCloseInitiator::Server),
            SessionResumeAuthDecision::AwaitLogin(response) => {
                self.deferred = Some(request);
                return self.send_response(&response, since_ms).await;
            }
        }
        let response = self.request_session(request).await;
        if is_new && matches!(response, Err(ConnectionCloseInitiator::Server)) {
            // The server refused the session, so the client's retries must not use up the limit of its address.
            self.permit.record_session_closed();
        }
        let response = response?;
        if !is_new && response.timeout_ms > 0 {
            // If the client moves the session after this check, the writes that it sent behind its connect request fail
            // with `SESSIONMOVED`.
            let timeout_ms = response.timeout_ms.unsigned_abs().into();
            check_client_is_waiting(self.context, self.stream, &mut self.input, since_ms, timeout_ms).await?;
        }
        self.send_response(&response, since_ms).await
    }

    /// Passes a connect request to the replica and returns its response. Fails if the connection is rejected or closed
    /// first, for example because there is no leader, or if the client gives up.
    async fn request_session(&mut self, request: ConnectRequest) -> Result<ConnectResponse, ConnectionCloseInitiator> {
        let handle = self.handle;
        if self.context.auth.has_required_auth(&handle.ids()) {
            keep(self.context, handle, self.slot)?;
        }
        let (conn, events) = (self.conn, &self.context.events);
        events.send(EventLoopInput::Connect { conn, request }).map_err(|_| ConnectionCloseInitiator::Server)?;
        // A new session waits for as long as the log is paused. Clients retry meanwhile, and the connections that they
        // abandon would use up `maxClientCnxns`. Do not close right at the EOF: the client may still be reading.
        let interval = Duration::from_millis(self.context.config.sessionless_cnxn_timeout_ms.into());
        let message = loop {
            tokio::select! {
                biased;
                message = handle.recv() => break message,
                () = handle.closed() => return Err(ConnectionCloseInitiator::Server),
                () = tokio::time::sleep(interval) => {}
            }
            if has_hung_up(self.stream, &mut self.input).await {
                self.context.metrics.sessionless_expired.add(1);
                return Err(ConnectionCloseInitiator::Client);
            }
        };
        let ConnectionOutboxMessage::Connected(response) = message else {
            return Err(ConnectionCloseInitiator::Server);
        };
        Ok(response)
    }

    /// Counts a new session for this address, waiting while the address has too many unclosed sessions.
    async fn count_session(&self) {
        let mut has_warned = false;
        while !self.permit.try_count_session(self.context.clock.monotonic_ms()) {
            if !std::mem::replace(&mut has_warned, true) {
                let remote = self.handle.remote;
                tracing::warn!(
                    %remote,
                    "too many unclosed sessions from this address were opened recently; delaying the new session"
                );
            }
            tokio::time::sleep(SESSION_RETRY_INTERVAL).await;
        }
    }

    /// Applies the connection throttle (`connection_throttle_*`) to a connect request.
    fn admit(&self, request: &ConnectRequest) -> Result<(), ConnectionCloseInitiator> {
        let context = self.context;
        context.metrics.connection_requests.add(1);
        let kind = match request.session_id {
            0 if context.config.has_local_sessions() => ConnectRequestKind::OpenLocal,
            0 => ConnectRequestKind::Open,
            _ => ConnectRequestKind::Renew,
        };
        let admitted = context.connect_requests.admit(kind, context.clock.monotonic_ms(), fastrand::f64());
        context.metrics.token_deficit.add(context.connect_requests.deficit());
        if admitted {
            return Ok(());
        }
        context.metrics.connections_rejected.add(1);
        let remote = self.handle.remote;
        tracing::warn!(%remote, "rejecting connect request: rate limit reached (connection_throttle_tokens)");
        Err(ConnectionCloseInitiator::Server)
    }

    /// Sends the connect response. Returns the session ID, or an error if the session was refused.
    async fn send_response(
        &mut self,
        response: &ConnectResponse,
        since_ms: u64,
    ) -> Result<i64, ConnectionCloseInitiator> {
        let handle = self.handle;
        let now_ms = self.context.clock.monotonic_ms();
        handle.timeout_ms.store(u64::try_from(response.timeout_ms).unwrap_or(0), Ordering::Relaxed);
        if self.deferred.is_none() {
            handle.session.store(response.session_id, Ordering::Relaxed);
        }
        self.context.registry.record_activity(handle, now_ms);
        let latency_ms = now_ms.saturating_sub(since_ms);
        self.context.metrics.latency.add(latency_ms);
        self.context.metrics.update_latency.add(latency_ms);
        self.context.metrics.packets_sent.add(1);
        let zxid = self.context.shared.tree().last_zxid();
        {
            let mut stats = handle.stats();
            stats.sent += 1;
            stats.record_reply(CompletedRequestSample { op: OP_SESSION, xid: 0, zxid, since_ms, now_ms });
        }
        self.stream.write_all(&frame::encode(response)).await.map_err(|_| ConnectionCloseInitiator::Client)?;
        if response.timeout_ms > 0 { Ok(response.session_id) } else { Err(ConnectionCloseInitiator::Server) }
    }

    /// Reads the first frame. If the client sent a four-letter word instead, answers it and returns `None`.
    async fn read_connect_frame(&mut self) -> Result<Option<Bytes>, ConnectionCloseInitiator> {
        let metrics = &self.context.metrics;
        let first = self.read_first_message().await?;
        metrics.packets_received.add(1);
        self.handle.stats().received += 1;
        match first {
            FirstClientMessage::Frame(frame) => {
                metrics.bytes_received.add(4 + frame.len() as u64);
                Ok(Some(frame))
            }
            FirstClientMessage::Word(word, trace_mask) => {
                metrics.bytes_received.add(word.len() as u64);
                let large_responses = &self.context.registry.large_response_permit;
                let _permit =
                    if four_letter::has_large_response(word) { large_responses.acquire().await.ok() } else { None };
                let answer = four_letter::answer(self.context, self.handle, word, trace_mask).await;
                let answer = answer.ok_or(ConnectionCloseInitiator::Server)?;
                self.stream.write_all(answer.as_bytes()).await.map_err(|_| ConnectionCloseInitiator::Server)?;
                metrics.packets_sent.add(1);
                Ok(None)
            }
        }
    }

    async fn read_first_message(&mut self) -> Result<FirstClientMessage, ConnectionCloseInitiator> {
        loop {
            if let Some(word) = take_word(&mut self.input) {
                if !four_letter::is_known(word) {
                    return Err(ConnectionCloseInitiator::Server);
                }
                let trace_mask = if word == SET_TRACE_MASK { self.read_i64().await? } else { 0 };
                return Ok(FirstClientMessage::Word(word, trace_mask));
            }
            let max_bytes = self.context.config.jute_maxbuffer.min(MAX_UNAUTHENTICATED_FRAME_BYTES);
            match frame::take(&mut self.input, max_bytes) {
                Ok(Some(frame)) => return Ok(FirstClientMessage::Frame(frame)),
                Ok(None) => {}
                Err(_) if frame::is_tls(&self.input) => {
                    tracing::warn!(
                        remote = %self.handle.remote,
                        "closing a connection that speaks TLS at clientPort: use secureClientPort, or set \
                         client.portUnification=true"
                    );
                    return Err(ConnectionCloseInitiator::Server);
                }
                Err(error) => {
                    let error = describe_frame_error(error, self.context.config.jute_maxbuffer);
                    tracing::warn!(remote = %self.handle.remote, %error, "closing a connection that sent a bad frame");
                    return Err(ConnectionCloseInitiator::Server);
                }
            }
            self.read_more().await?;
        }
    }

    async fn read_i64(&mut self) -> Result<i64, ConnectionCloseInitiator> {
        while self.input.len() < size_of::<i64>() {
            self.read_more().await?;
        }
        Ok(self.input.get_i64())
    }

    async fn read_more(&mut self) -> Result<(), ConnectionCloseInitiator> {
        match self.stream.read_buf(&mut self.input).await {
            Ok(0) | Err(_) => Err(ConnectionCloseInitiator::Client),
            Ok(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::server::config::FourLetterWhitelist;
    use crate::server::frontend::connection::tests::{default_context, deliver, socket_pair};
    use crate::state::watch::OneshotWatchKind;

    /// Regression test: `wchs`, `wchp` and `wchc` scanned all watches in one step, which stalled writes.
    #[tokio::test]
    async fn watch_listings_let_writes_run_between_their_steps() {
        let (mut context, _events) = default_context();
        Arc::get_mut(&mut context).unwrap().config.four_letter_words = FourLetterWhitelist::all();
        let handle = context.new_connection_handle(([127, 0, 0, 1], 1).into());
        for number in 0..1000 {
            context.shared.watches().add(OneshotWatchKind::Data, &format!("/{number}"), 1).unwrap();
        }
        let summary = "1 connections watching 1000 paths\nTotal watches:1000\n";
        // `wchc` lists no path, because the watcher has no session.
        for (word, text, count) in [(*b"wchs", summary, 1), (*b"wchp", "/", 1000), (*b"wchc", "/", 0)] {
            let mut answer = Box::pin(four_letter::answer(&context, &handle, word, 0));
            assert!(poll_fn(|task| Poll::Ready(answer.as_mut().poll(task))).await.is_pending());
            assert_eq!(context.shared.watches().len(), 1000, "the table is unlocked between steps");
            assert_eq!(answer.await.unwrap().matches(text).count(), count);
        }
    }

    /// Regression test: a connect request that the replica refused, for example during an election, still counted
    /// against the per-address session limit.
    #[tokio::test]
    async fn refused_connect_does_not_count_as_a_session() {
        assert_eq!(sessions_counted_for_a_failed_connect(|handle, _| handle.close()).await, 0);
    }

    /// Regression test: while the log was paused, each abandoned request for a new session kept its connection, until
    /// `maxClientCnxns` also kept the address's existing sessions from reconnecting.
    #[tokio::test(start_paused = true)]
    async fn abandoned_request_for_a_new_session_releases_its_connection() {
        // The session is still opened when the log continues, so it counts.
        assert_eq!(sessions_counted_for_a_failed_connect(|_, client| drop(client.take())).await, 1);
    }

    /// Requests a new session, calls `interrupt` instead of answering, and waits for the handshake to fail. Returns the
    /// number of sessions that then count against the address's limit.
    async fn sessions_counted_for_a_failed_connect(
        interrupt: impl FnOnce(&ConnectionHandle, &mut Option<TcpStream>),
    ) -> usize {
        let (context, events) = default_context();
        let remote = SocketAddr::from(([127, 0, 0, 1], 1));
        let handle = Arc::new(context.new_connection_handle(remote));
        let admit = || ClientConnectionLimiter::new(0, 0, u32::MAX).admit(remote.ip()).unwrap();
        let (permit, slot) = (admit(), EvictingConnectionLimiter::new("test", 8).acquire(remote.ip()).await.unwrap());
        let (client, mut stream) = socket_pair().await;
        let mut handshake = PreSessionConnection {
            context: &context,
            conn: 1,
            handle: &handle,
            permit: &permit,
            slot: &slot,
            stream: &mut stream,
            input: BytesMut::from(&frame::encode(&ConnectRequest::default())[..]),
            deferred: None,
        };
        let mut opening = Box::pin(handshake.open());
        assert!(poll_fn(|task| Poll::Ready(opening.as_mut().poll(task))).await.is_pending());
        assert_matches!(events.try_recv(), Ok(EventLoopInput::Connect { .. }));
        let mut client = Some(client);
        interrupt(&handle, &mut client);
        assert!(tokio::time::timeout(Duration::from_mins(1), opening).await.unwrap().is_err());
        let remaining =
            |permit: &ClientConnectionPermit| (0..200_000).take_while(|_| permit.try_count_session(0)).count();
        remaining(&admit()) - remaining(&permit)
    }

    /// Regression test: a client sent a write behind its connect request, gave up, and resumed its session elsewhere.
    /// The write hid the EOF, so this server took the session back and ran the write after the client's later ones.
    #[tokio::test]
    async fn abandoned_resume_without_a_login_is_refused() {
        use tokio::io::AsyncWriteExt;

        for case in ["waits", "closes before the resume", "closes during the resume", "times out"] {
            let (context, events) = default_context();
            let remote = SocketAddr::from(([127, 0, 0, 1], 1));
            let handle = Arc::new(context.new_connection_handle(remote));
            let permit = ClientConnectionLimiter::new(0, 0, u32::MAX).admit(remote.ip()).unwrap();
            let slot = EvictingConnectionLimiter::new("test", 8).acquire(remote.ip()).await.unwrap();
            let (mut client, mut stream) = socket_pair().await;
            client.write_all(b"a pipelined request").await.unwrap();
            if case == "closes before the resume" {
                client.shutdown().await.unwrap();
            }
            let input = BytesMut::from(&frame::encode(&ConnectRequest { session_id: 7, ..Default::default() })[..]);
            let (context, handle, permit, slot, stream) = (&*context, &handle, &permit, &slot, &mut stream);
            let mut handshake =
                PreSessionConnection { context, conn: 1, handle, permit, slot, stream, input, deferred: None };
            let replica = async {
                while !matches!(events.try_recv(), Ok(EventLoopInput::Connect { .. })) {
                    tokio::task::yield_now().await;
                }
                assert_ne!(case, "closes before the resume");
                if case == "closes during the resume" {
                    client.shutdown().await.unwrap();
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
                let timeout_ms = if case == "times out" { 30 } else { 600_000 };
                let response = ConnectResponse { session_id: 7, timeout_ms, ..ConnectResponse::default() };
                deliver(handle, ConnectionOutboxMessage::Connected(response));
                std::future::pending().await
            };
            let opened = tokio::select! {
                opened = handshake.open() => opened,
                never = replica => never,
            };
            assert_eq!(opened.is_ok(), case == "waits", "the client {case}");
        }
    }
}
