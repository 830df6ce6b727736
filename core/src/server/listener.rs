//! Accepts client connections, and opens their sessions or answers their four-letter words (protocol §2.1, §3.1).

use std::io::ErrorKind;
use std::mem::MaybeUninit;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use socket2::SockRef;
use tokio::net::TcpStream;

use super::Context;
use super::admission::{Admission, Slot};
use super::client_ports::ClientPorts;
use super::connection::{Connection, Ended, take_word};
use super::connection_stats::{Answered, SESSION};
use super::event::Event;
use super::four_letter::{self, SET_TRACE_MASK};
use super::registry::{Handle, Outgoing};
use super::secure::{Door, Opened};
use super::socket::Socket;
use super::throttle::Weight;
use crate::jute::Decode;
use crate::replica::ConnId;
use crate::watch::ClientId;
use crate::wire::frame;
use crate::wire::proto::{ConnectRequest, ConnectResponse};

/// How often it is looked again whether a session may be opened that had to wait.
const SESSION_PAUSE: Duration = Duration::from_millis(500);

/// Accepts until the server stops.
pub(super) async fn run(context: Arc<Context>, mut ports: ClientPorts) {
    let config = &context.config;
    let admission = Admission::new(config.max_cnxns, config.max_client_cnxns, config.max_session_timeout_ms);
    let mut next: ConnId = 1;
    loop {
        let (accepted, door) = tokio::select! {
            accepted = ports.accept() => accepted,
            () = context.stop.cancelled() => return,
        };
        match accepted {
            Ok((stream, remote)) => {
                // A listener of both families sees IPv4 clients under mapped addresses, which no ACL names.
                let remote = SocketAddr::new(remote.ip().to_canonical(), remote.port());
                match admission.admit(remote.ip()) {
                    Ok(slot) => {
                        let context = Arc::clone(&context);
                        match door {
                            Door::Plain => {
                                context.tasks.clone().spawn(serve(context, next, plain(stream), remote, slot))
                            }
                            // The handshake has a task of its own, so that plain connections need no room for one.
                            _ => {
                                context.tasks.clone().spawn(open_and_serve(context, next, stream, (remote, door), slot))
                            }
                        };
                        next += 1;
                    }
                    Err(reason) => {
                        context.metrics.connections_rejected.add(1);
                        tracing::warn!(%remote, "refusing a connection: {reason}");
                    }
                }
            }
            Err(error) => {
                // Out of file descriptors, most likely: those in use go on, and new ones wait.
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

fn plain(stream: TcpStream) -> Opened {
    Opened { socket: Socket::Plain(stream), input: BytesMut::new(), ids: Vec::new() }
}

/// Serves a connection on which TLS may be spoken.
async fn open_and_serve(
    context: Arc<Context>,
    conn: ConnId,
    stream: TcpStream,
    (remote, door): (SocketAddr, Door),
    slot: Slot,
) {
    let Some(tls) = &context.tls else { return };
    let opened = tokio::select! {
        opened = tls.open(&context, stream, remote, door) => opened,
        () = context.stop.cancelled() => return,
    };
    if let Some(opened) = opened {
        let tasks = context.tasks.clone();
        tasks.spawn(serve(context, conn, opened, remote, slot));
    }
}

/// Opens the session of a connection. It is served by another task, which needs no room for all that opening takes.
async fn serve(context: Arc<Context>, conn: ConnId, opened: Opened, remote: SocketAddr, slot: Slot) {
    let Opened { socket: mut stream, input, ids } = opened;
    // Replies are whole when they are written; waiting to fill a segment only adds latency.
    let _ = stream.tcp().set_nodelay(true);
    let metrics = Arc::clone(&context.metrics);
    let handle = Arc::new(Handle::new(remote, context.clock, metrics, &context.registry).on(&stream));
    if !ids.is_empty() {
        handle.set_ids([ids, handle.ids().to_vec()].concat().into());
    }
    context.registry.insert(conn, Arc::clone(&handle));
    context.shared.watches().join(conn, client_at(remote.ip()));
    let mut opening = Opening { context: &context, conn, handle: &handle, slot: &slot, stream: &mut stream, input };
    let (session, input) = (opening.open().await, opening.input);
    let connection = session
        .map(|session| Box::new(Connection::new(Arc::clone(&context), conn, session, Arc::clone(&handle), input)));
    context.tasks.clone().spawn(async move {
        let ended = match connection {
            Ok(connection) => {
                let ended = connection.run(&mut stream, || slot.client_has_gone()).await;
                if handle.session.load(Ordering::Relaxed) == 0 {
                    slot.closed_session();
                }
                ended
            }
            Err(ended) => ended,
        };
        forget(&context, conn, ended);
        stream.shutdown().await;
        drop(slot);
    });
}

/// Leaves nothing of a connection behind but its session.
fn forget(context: &Context, conn: ConnId, ended: Ended) {
    if ended == Ended::ByClient {
        context.metrics.connections_dropped.add(1);
    }
    context.registry.remove(conn);
    // The thread is gone when the server stops; there is nothing to tell it then.
    let _ = context.events.send(Event::Disconnected(conn));
}

/// Whose watches are counted together.
fn client_at(address: IpAddr) -> ClientId {
    match address {
        IpAddr::V4(address) => u32::from(address).into(),
        IpAddr::V6(address) => address.into(),
    }
}

/// A connection that has no session yet.
struct Opening<'a> {
    context: &'a Context,
    conn: ConnId,
    handle: &'a Arc<Handle>,
    slot: &'a Slot,
    stream: &'a mut Socket,
    input: BytesMut,
}

/// The first thing on a connection.
enum First {
    /// A frame, which should be a connect request.
    Frame(Bytes),
    /// A four-letter word, with what followed `stmk`.
    Word([u8; 4], i64),
}

impl Opening<'_> {
    /// Opens a session or answers a word. Without a session: who ended the connection.
    async fn open(&mut self) -> Result<i64, Ended> {
        let patience = Duration::from_millis(self.context.config.sessionless_cnxn_timeout_ms.into());
        let handle = self.handle;
        let begun = tokio::select! {
            begun = tokio::time::timeout(patience, self.begin()) => begun,
            () = handle.closed() => return Err(Ended::ByServer),
        };
        let Ok(first) = begun else {
            self.context.metrics.sessionless_expired.add(1);
            tracing::info!(remote = %self.handle.remote, ?patience, "closing a connection that opened no session");
            return Err(Ended::ByServer);
        };
        let Some(frame) = first? else { return Err(Ended::ByServer) };
        let since_ms = self.context.clock.monotonic_ms();
        let request = match ConnectRequest::from_bytes(&frame) {
            Ok(request) => request,
            Err(error) => {
                tracing::warn!(remote = %self.handle.remote, %error, "closing a connection that did not start with a connect request");
                return Err(Ended::ByServer);
            }
        };
        if request.session_id != 0 && self.has_hung_up() {
            return Err(Ended::ByClient);
        }
        self.admit(&request)?;
        if request.session_id == 0 {
            tokio::select! {
                () = self.count_session() => {}
                () = handle.closed() => return Err(Ended::ByServer),
            }
        }
        let (conn, events) = (self.conn, &self.context.events);
        events.send(Event::Connect { conn, request }).map_err(|_| Ended::ByServer)?;
        let message = tokio::select! {
            message = self.handle.taken() => message,
            () = handle.closed() => return Err(Ended::ByServer),
        };
        let Outgoing::Connected(response) = message else { return Err(Ended::ByServer) };
        self.answer(&response, since_ms).await
    }

    /// Whether nobody is at the other end any more. A client that was not answered in time comes again, and has its session at that connection:
    /// what it had asked for at this one would take the session away from there.
    fn has_hung_up(&mut self) -> bool {
        let read = match self.stream {
            Socket::Plain(stream) => SockRef::from(&*stream).peek(&mut [MaybeUninit::uninit()]),
            // Its last word is one of TLS, which has to be read.
            #[cfg(feature = "tls")]
            Socket::Tls(socket) => socket.try_read_buf(&mut self.input),
        };
        read.map_or_else(|error| error.kind() != ErrorKind::WouldBlock, |read| read == 0)
    }

    /// Waits while the clients of this address have left too many sessions behind.
    async fn count_session(&self) {
        let mut waits = false;
        while !self.slot.opens_session(self.context.clock.monotonic_ms()) {
            if !std::mem::replace(&mut waits, true) {
                let remote = self.handle.remote;
                tracing::warn!(%remote, "a new session waits: its address has left too many behind, which must expire first");
            }
            tokio::time::sleep(SESSION_PAUSE).await;
        }
    }

    /// Whether a session may be opened now.
    fn admit(&self, request: &ConnectRequest) -> Result<(), Ended> {
        let context = self.context;
        context.metrics.connection_requests.add(1);
        let weight = if request.session_id == 0 { Weight::Open } else { Weight::Renew };
        let admitted = context.new_sessions.admit(weight, context.clock.monotonic_ms(), fastrand::f64());
        context.metrics.token_deficit.add(context.new_sessions.deficit());
        if admitted {
            return Ok(());
        }
        context.metrics.connections_rejected.add(1);
        tracing::warn!(remote = %self.handle.remote, "refusing a session: connection_throttle_tokens are used up");
        Err(Ended::ByServer)
    }

    /// Tells the client of its session, or that it is refused.
    async fn answer(&mut self, response: &ConnectResponse, since_ms: u64) -> Result<i64, Ended> {
        let handle = self.handle;
        let now_ms = self.context.clock.monotonic_ms();
        handle.timeout_ms.store(u64::try_from(response.timeout_ms).unwrap_or(0), Ordering::Relaxed);
        handle.session.store(response.session_id, Ordering::Relaxed);
        self.context.registry.heard(handle, now_ms);
        let latency_ms = now_ms.saturating_sub(since_ms);
        self.context.metrics.latency.add(latency_ms);
        self.context.metrics.update_latency.add(latency_ms);
        self.context.metrics.packets_sent.add(1);
        let zxid = self.context.shared.tree().last_zxid();
        {
            let mut stats = handle.stats();
            stats.sent += 1;
            stats.answered(Answered { op: SESSION, xid: 0, zxid, since_ms, now_ms });
        }
        self.stream.write_all(&frame::of(response)).await.map_err(|_| Ended::ByClient)?;
        if response.timeout_ms > 0 { Ok(response.session_id) } else { Err(Ended::ByServer) }
    }

    /// Reads the first frame. `None` when it was a four-letter word, which is answered.
    async fn begin(&mut self) -> Result<Option<Bytes>, Ended> {
        let metrics = &self.context.metrics;
        let first = self.first().await?;
        metrics.packets_received.add(1);
        self.handle.stats().received += 1;
        match first {
            First::Frame(frame) => {
                metrics.bytes_received.add(4 + frame.len() as u64);
                Ok(Some(frame))
            }
            First::Word(word, trace_mask) => {
                metrics.bytes_received.add(word.len() as u64);
                let listing = &self.context.registry.listing;
                let _turn = if four_letter::is_list(word) { listing.acquire().await.ok() } else { None };
                let answer = four_letter::answer(self.context, self.handle, word, trace_mask).await;
                let answer = answer.ok_or(Ended::ByServer)?;
                self.stream.write_all(answer.as_bytes()).await.map_err(|_| Ended::ByServer)?;
                metrics.packets_sent.add(1);
                Ok(None)
            }
        }
    }

    async fn first(&mut self) -> Result<First, Ended> {
        loop {
            if let Some(word) = take_word(&mut self.input) {
                if !four_letter::is_known(word) {
                    return Err(Ended::ByServer);
                }
                let trace_mask = if word == SET_TRACE_MASK { self.long().await? } else { 0 };
                return Ok(First::Word(word, trace_mask));
            }
            match frame::take(&mut self.input, self.context.config.jute_maxbuffer) {
                Ok(Some(frame)) => return Ok(First::Frame(frame)),
                Ok(None) => {}
                Err(_) if frame::is_tls(&self.input) => {
                    tracing::warn!(remote = %self.handle.remote, "closing a connection that speaks TLS at clientPort: use secureClientPort, or set client.portUnification=true");
                    return Err(Ended::ByServer);
                }
                Err(error) => {
                    tracing::warn!(remote = %self.handle.remote, %error, "closing a connection that sent a bad frame");
                    return Err(Ended::ByServer);
                }
            }
            self.read_more().await?;
        }
    }

    async fn long(&mut self) -> Result<i64, Ended> {
        while self.input.len() < size_of::<i64>() {
            self.read_more().await?;
        }
        Ok(self.input.get_i64())
    }

    async fn read_more(&mut self) -> Result<(), Ended> {
        match self.stream.read_buf(&mut self.input).await {
            Ok(0) | Err(_) => Err(Ended::ByClient),
            Ok(_) => Ok(()),
        }
    }
}
