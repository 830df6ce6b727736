//! Opens byte streams to servers, over TCP or a custom transport, optionally with TLS.

use std::fmt;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::linger::{LingeringSocket, LingeringSocketSet};
use super::login::{ClientSaslExchange, SaslMechanism};
use super::resolver::HostResolver;
use crate::wire::HostPort;

#[cfg(feature = "tls")]
use crate::security::tls::{ReloadingTlsConnector, TlsClientStream};

/// Delay before the next address of a host name is tried in parallel.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);
/// Head start of the other addresses over the previous connection's address. Without it, a near server that has no
/// quorum would win every attempt against distant ones. It is below the one-second timeout of a `srvr` probe.
const PREVIOUS_ADDRESS_DELAY: Duration = Duration::from_millis(700);
/// Maximum number of addresses per host whose failed TLS handshakes are remembered.
#[cfg(feature = "tls")]
const MAX_UNFINISHED_HANDSHAKES: usize = 32;

/// A bidirectional byte stream, such as a TLS stream, a Unix socket, or one end of a [`tokio::io::duplex`].
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Duplex for S {}

/// A future that opens a stream. Dropping it cancels the attempt.
pub type OpenStreamFuture = Pin<Box<dyn Future<Output = io::Result<Box<dyn Duplex>>> + Send>>;

/// A custom transport that replaces TCP, such as a tunnel or a simulated network. See [`ClientBuilder::connector`].
///
/// [`ClientBuilder::connector`]: crate::client::ClientBuilder::connector
pub trait Connect: fmt::Debug + Send + Sync {
    /// Opens a stream to a host from the connect string, resolving its name if necessary.
    ///
    /// The client cancels an attempt by dropping the future and closes a stream by dropping it, so both must release
    /// their resources on drop. If an attempt fails, the client tries the next host. If it is slow, the client tries
    /// the next host in parallel and uses the first stream that opens. Attempts to other hosts continue until the
    /// session is established. Report a name that cannot be resolved as [`io::ErrorKind::NotFound`]. An attempt is
    /// cancelled after 30 seconds at the latest.
    fn connect(&self, host: HostPort) -> OpenStreamFuture;
}

/// A client's transport, TLS and SASL configuration for opening connections.
#[derive(Debug, Clone, Default)]
pub(crate) struct ServerConnector {
    /// Custom transport. `None` means TCP.
    pub(crate) transport: Option<Arc<dyn Connect>>,
    /// TLS layer on top of the transport.
    #[cfg(feature = "tls")]
    pub(crate) tls: Option<ReloadingTlsConnector>,
    /// SASL mechanism to authenticate with on each connection.
    pub(crate) login: Option<Arc<dyn SaslMechanism>>,
    /// Address of the session's latest connection. It is tried last, because a new connection normally means that this
    /// server has failed.
    pub(crate) previous: Option<SocketAddr>,
    /// For each `host:port`, the addresses whose TLS handshakes have failed or not finished since the last success,
    /// oldest failure first. They are tried last, and `previous` then gets no special treatment.
    #[cfg(feature = "tls")]
    pub(crate) unfinished_handshakes: Arc<crate::nonpoison::Mutex<std::collections::BTreeMap<String, Vec<SocketAddr>>>>,
    pub(crate) resolver: Arc<HostResolver>,
    /// Whether to use a host's last known addresses while DNS is down. Must be false when a session is created,
    /// because another ensemble may have these addresses by now.
    pub(crate) uses_last_known: bool,
}

/// A newly opened stream and the SASL exchange to run on it, if any.
pub(crate) type StreamAndSaslExchange = (ClientTransportStream, Option<Box<dyn ClientSaslExchange>>);

/// An open stream to a server. TCP has its own variant to avoid dynamic dispatch in the common case.
pub(crate) enum ClientTransportStream {
    Tcp(TcpStream),
    #[cfg(feature = "tls")]
    Tls(Box<TlsClientStream<ClientTransportStream>>),
    Other(Box<dyn Duplex>),
}

impl ClientTransportStream {
    /// Sends `bytes` as the last bytes of the stream, without blocking and without the runtime's I/O driver.
    ///
    /// A socket moves to `lingering`, which completes the write. A custom stream can depend on the runtime, so it is
    /// closed at once.
    pub(crate) fn close_after(mut self, bytes: Bytes, lingering: &LingeringSocketSet) -> io::Result<()> {
        match self {
            ClientTransportStream::Tcp(stream) => lingering.push(LingeringSocket::new(stream.into_std()?, bytes)),
            #[cfg(feature = "tls")]
            ClientTransportStream::Tls(stream) => {
                let (transport, mut tls) = stream.into_inner();
                tls.set_buffer_limit(None);
                io::Write::write_all(&mut tls.writer(), &bytes)?;
                let mut records = Vec::new();
                while tls.wants_write() {
                    tls.write_tls(&mut records)?;
                }
                transport.close_after(records.into(), lingering)?;
            }
            ClientTransportStream::Other(_) => self.write_before_close(&bytes),
        }
        Ok(())
    }

    /// Writes as much of `bytes` as the stream accepts without blocking.
    ///
    /// Also drains unread input: closing a socket with unread data resets the connection, which can discard the bytes
    /// just written.
    fn write_before_close(&mut self, mut bytes: &[u8]) {
        let mut context = Context::from_waker(Waker::noop());
        while !bytes.is_empty()
            && let Poll::Ready(Ok(wrote @ 1..)) = Pin::new(&mut *self).poll_write(&mut context, bytes)
        {
            bytes = &bytes[wrote..];
        }
        let _flushed = Pin::new(&mut *self).poll_flush(&mut context);
        let mut unread = [0; 4096];
        loop {
            let mut buffer = ReadBuf::new(&mut unread);
            let read = Pin::new(&mut *self).poll_read(&mut context, &mut buffer);
            if !matches!(read, Poll::Ready(Ok(()))) || buffer.filled().is_empty() {
                break;
            }
        }
    }
}

impl ServerConnector {
    /// Looks up `hosts` in the background, because DNS may be down by the time the session needs another server.
    pub(crate) fn prefetch(&self, hosts: &[HostPort]) {
        if self.transport.is_none() {
            self.resolver.prefetch(hosts);
        }
    }

    pub(crate) async fn open_for_session(&self, host: &HostPort) -> io::Result<StreamAndSaslExchange> {
        let stream = self.open(host.clone(), &host.host).await?;
        match &self.login {
            Some(login) => Ok((stream, Some(login.begin(&host.host).await?))),
            None => Ok((stream, None)),
        }
    }

    /// Opens a stream to `host`. With TLS, the server's certificate must be valid for `name`.
    #[cfg_attr(not(feature = "tls"), expect(unused_variables, reason = "without TLS there is no certificate"))]
    pub(crate) async fn open(&self, host: HostPort, name: &str) -> io::Result<ClientTransportStream> {
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            let unfinished = || self.unfinished_handshakes.lock();
            let key = host.to_string();
            let mut failed = unfinished().get(&key).cloned().unwrap_or_default();
            let stream = self.open_transport(host, &failed).await?;
            // Record the address first, because an attempt that times out is cancelled during the handshake.
            failed.retain(|address| Some(*address) != stream.peer());
            failed.extend(stream.peer());
            failed.drain(..failed.len().saturating_sub(MAX_UNFINISHED_HANDSHAKES));
            unfinished().insert(key.clone(), failed);
            let stream = tls.connect(stream, name).await?;
            unfinished().remove(&key);
            return Ok(ClientTransportStream::Tls(Box::new(stream)));
        }
        self.open_transport(host, &[]).await
    }

    /// Opens a stream without TLS. Tries the addresses in `last_resorts` after all other addresses of `host`.
    async fn open_transport(&self, host: HostPort, last_resorts: &[SocketAddr]) -> io::Result<ClientTransportStream> {
        match &self.transport {
            None => {
                let mut addresses = if self.uses_last_known {
                    self.resolver.resolve_or_last_known(&host.host).await?
                } else {
                    self.resolver.resolve(&host.host).await?
                };
                for address in &mut addresses {
                    address.set_port(host.port);
                }
                let stream = if last_resorts.is_empty() {
                    connect_to_any(addresses, self.previous, TcpStream::connect).await?
                } else {
                    connect_with_last_resorts(addresses, last_resorts, TcpStream::connect).await?
                };
                // The client batches requests itself, so Nagle's algorithm would only add latency.
                stream.set_nodelay(true)?;
                Ok(ClientTransportStream::Tcp(stream))
            }
            Some(connect) => connect.connect(host).await.map(ClientTransportStream::Other),
        }
    }
}

/// Connects to a random address of a host name, starting with the address family that [`prefers_ipv6`] selects. Within
/// its family, `previous` is tried last.
///
/// One name may stand for a whole ensemble, and a server without a quorum still accepts connections. In a fixed order,
/// every attempt would go to that server. ZooKeeper's `StaticHostProvider` also picks at random.
#[expect(clippy::disallowed_methods, reason = "simulations use a custom transport, which does not get here")]
async fn connect_to_any<S, F: Future<Output = io::Result<S>>>(
    mut addresses: Vec<SocketAddr>,
    previous: Option<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<S> {
    let prefers_ipv6 = prefers_ipv6(&addresses, previous);
    fastrand::shuffle(&mut addresses);
    addresses.sort_by_key(|address| (address.is_ipv6() != prefers_ipv6, Some(*address) == previous));
    // Apply `PREVIOUS_ADDRESS_DELAY` only if `previous` is in the preferred address family. If the last connection used
    // the other family, the preferred one is probably unreachable, and waiting for it would waste time.
    connect_in_order(addresses, previous.filter(|address| address.is_ipv6() == prefers_ipv6), connect).await
}

/// Returns whether to try the IPv6 addresses first.
///
/// A reconnect keeps the family of `previous` if the name has another address in it. If only the other family has
/// several addresses, it switches, because they may belong to other servers. Otherwise the family of the resolver's
/// first address is used.
fn prefers_ipv6(addresses: &[SocketAddr], previous: Option<SocketAddr>) -> bool {
    let alternatives =
        |is_ipv6: bool| addresses.iter().filter(|it| it.is_ipv6() == is_ipv6 && Some(**it) != previous).count();
    match previous.map(|address| address.is_ipv6()) {
        Some(was_ipv6) if alternatives(was_ipv6) > 0 => was_ipv6,
        Some(was_ipv6) if alternatives(!was_ipv6) > 1 => !was_ipv6,
        _ => addresses.first().is_some_and(SocketAddr::is_ipv6),
    }
}

/// Like [`connect_to_any`], but tries `last_resorts` in their order, after the other addresses of both families.
#[expect(clippy::disallowed_methods, reason = "simulations use a custom transport, which does not get here")]
async fn connect_with_last_resorts<S, F: Future<Output = io::Result<S>>>(
    mut addresses: Vec<SocketAddr>,
    last_resorts: &[SocketAddr],
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<S> {
    fastrand::shuffle(&mut addresses);
    // Prefer the family that last accepted a TCP connection.
    let prefers_ipv6 = last_resorts.last().is_some_and(SocketAddr::is_ipv6);
    let rank = |address: &SocketAddr| last_resorts.iter().position(|last| last == address);
    addresses.sort_by_key(|address| (rank(address), address.is_ipv6() != prefers_ipv6));
    let first_resort = addresses.iter().copied().find(|address| last_resorts.contains(address));
    connect_in_order(addresses, first_resort, connect).await
}

/// Connects to the first address that accepts. Attempts are staggered and run in parallel, because a host name may
/// resolve to machines that are down. The attempt on `previous` waits longer for the earlier ones.
async fn connect_in_order<S, F: Future<Output = io::Result<S>>>(
    addresses: Vec<SocketAddr>,
    previous: Option<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<S> {
    let (mut opening, mut untried, began) = (Vec::new(), addresses.into_iter(), Instant::now());
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    loop {
        let address = untried.next();
        if address.is_none() && opening.is_empty() {
            return Err(failure);
        }
        opening.extend(address.map(|address| Box::pin(connect(address))));
        let opened = next_completed(&mut opening);
        let opened = match untried.as_slice().first().copied() {
            None => Ok(opened.await),
            next if next == previous => {
                timeout(PREVIOUS_ADDRESS_DELAY.saturating_sub(began.elapsed()).max(NEXT_ADDRESS_DELAY), opened).await
            }
            Some(_) => timeout(NEXT_ADDRESS_DELAY, opened).await,
        };
        match opened {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => failure = error,
            Err(_slow) => {}
        }
    }
}

/// Waits for the first future to complete, removes it and returns its output. Never completes if `running` is empty.
/// Cancel safe.
pub(crate) async fn next_completed<F: Future + Unpin>(running: &mut Vec<F>) -> F::Output {
    std::future::poll_fn(|cx| {
        for index in 0..running.len() {
            if let Poll::Ready(result) = Pin::new(&mut running[index]).poll(cx) {
                running.remove(index);
                return Poll::Ready(result);
            }
        }
        Poll::Pending
    })
    .await
}

impl ClientTransportStream {
    /// Returns the peer address, or `None` for a custom transport.
    pub(crate) fn peer(&self) -> Option<SocketAddr> {
        match self {
            ClientTransportStream::Tcp(stream) => stream.peer_addr().ok(),
            #[cfg(feature = "tls")]
            ClientTransportStream::Tls(stream) => stream.get_ref().0.peer(),
            ClientTransportStream::Other(_) => None,
        }
    }

    /// Returns the underlying stream.
    fn inner(self: Pin<&mut Self>) -> Pin<&mut dyn Duplex> {
        let stream: &mut dyn Duplex = match self.get_mut() {
            ClientTransportStream::Tcp(stream) => stream,
            #[cfg(feature = "tls")]
            ClientTransportStream::Tls(stream) => stream.as_mut(),
            ClientTransportStream::Other(stream) => stream.as_mut(),
        };
        Pin::new(stream)
    }
}

impl AsyncRead for ClientTransportStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_read(cx, buffer)
    }
}

impl AsyncWrite for ClientTransportStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.inner().poll_write(cx, bytes)
    }

    /// Forwards vectored writes. A fatal TLS alert may span several buffers, and rustls makes only one attempt to write
    /// it.
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.inner().poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            ClientTransportStream::Tcp(stream) => stream.is_write_vectored(),
            #[cfg(feature = "tls")]
            ClientTransportStream::Tls(stream) => stream.is_write_vectored(),
            ClientTransportStream::Other(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// Regression test: every attempt queued another lookup in tokio's blocking pool. While DNS hung, they filled the
    /// pool, and delayed all other lookups and the shutdown of the runtime.
    #[test]
    fn lookups_do_not_use_the_blocking_pool() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build();
        runtime.unwrap().block_on(async {
            let (_release, blocked) = std::sync::mpsc::channel::<()>();
            let _busy = tokio::task::spawn_blocking(move || blocked.recv());
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let host = HostPort { host: "localhost".to_owned(), port: listener.local_addr().unwrap().port() };
            let connector = ServerConnector::default();
            timeout(Duration::from_secs(30), connector.open_transport(host, &[])).await.unwrap().unwrap();
        });
    }

    /// Regression test: if another address of the name accepted connections but failed every TLS handshake, the client
    /// never returned to the address of its previous connection.
    #[cfg(all(feature = "tls", target_os = "linux"))]
    #[tokio::test]
    async fn address_with_a_failed_tls_handshake_is_tried_last() {
        use crate::security::tls::TlsConfig;

        let first = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let previous = first.local_addr().unwrap();
        let second = tokio::net::TcpListener::bind(("127.0.0.2", previous.port())).await.unwrap();
        let trusted = rcgen::generate_simple_self_signed(["zk".to_owned()]).unwrap();
        let tls = ReloadingTlsConnector::new(&TlsConfig::trusting_pem(trusted.cert.pem())).unwrap();
        let connector =
            ServerConnector { tls: Some(tls), previous: Some(previous), uses_last_known: true, ..Default::default() };
        connector.resolver.set_last_known("zk", vec![previous, second.local_addr().unwrap()]);
        let await_client_hello = async |listener: &tokio::net::TcpListener| {
            let (stream, _) = listener.accept().await.unwrap();
            stream.peek(&mut [0]).await.unwrap();
            stream.local_addr().unwrap()
        };
        let mut chosen = Vec::new();
        for _ in 0..2 {
            let host = HostPort { host: "zk".to_owned(), port: previous.port() };
            // The attempt is cancelled during its handshake, as after a timeout.
            chosen.push(tokio::select! {
                _ = connector.open(host, "zk") => panic!("the handshake ended"),
                address = await_client_hello(&first) => address,
                address = await_client_hello(&second) => address,
            });
        }
        assert_eq!(chosen, [second.local_addr().unwrap(), previous]);
    }

    /// Regression test: if all addresses of one family failed their TLS handshakes, the other family was never tried.
    #[tokio::test]
    async fn last_resort_follows_the_other_address_family() {
        let addresses = ["[fd00::1]:1", "[fd00::2]:1", "10.0.0.1:1"].map(|address| address.parse().unwrap());
        let connect = |address| std::future::ready(Ok(address));
        for failed in 1..=3 {
            let opened = connect_with_last_resorts(addresses.to_vec(), &addresses[..failed], connect).await;
            assert_eq!(opened.unwrap(), addresses[failed % 3]);
        }
    }

    /// Regression test: if the first address of a host name never responded, the other addresses were never tried.
    #[tokio::test(start_paused = true)]
    async fn unresponsive_address_does_not_block_the_others() {
        let addresses: Vec<SocketAddr> = (1..=3).map(|port| ([10, 0, 0, 1], port).into()).collect();
        let connect =
            async |address: SocketAddr, delays_ms: [Option<u64>; 3]| match delays_ms[usize::from(address.port()) - 1] {
                Some(0) => Err(io::Error::from(io::ErrorKind::ConnectionRefused)),
                Some(after_ms) => {
                    tokio::time::sleep(Duration::from_millis(after_ms)).await;
                    Ok(address.port())
                }
                None => std::future::pending().await,
            };
        for (delays_ms, first) in [
            ([None, None, Some(5)], Some(3)),
            ([None, Some(0), Some(5)], Some(3)),
            ([Some(300), None, None], Some(1)),
            ([Some(0), Some(5), Some(1)], Some(2)),
            ([Some(0), Some(0), Some(0)], None),
        ] {
            let opened = connect_in_order(addresses.clone(), None, |address| connect(address, delays_ms)).await;
            assert_eq!(opened.ok(), first, "{delays_ms:?}");
        }
        assert!(connect_to_any(Vec::new(), None, |address| connect(address, [None; 3])).await.is_err());
    }

    /// Regression test: every attempt went to the first address of a host name. If that server accepted connections but
    /// had no quorum, the client never reached the others. The chance that 200 shuffles miss an address is below 1e-34.
    #[tokio::test]
    async fn attempts_are_spread_over_the_addresses_of_a_name() {
        let addresses = ["10.0.0.1:1", "[fd00::1]:2", "10.0.0.2:3", "10.0.0.3:4"].map(|text| text.parse().unwrap());
        let mut ports = std::collections::BTreeSet::new();
        for _ in 0..200 {
            let opened = connect_to_any(addresses.to_vec(), None, |address| std::future::ready(Ok(address.port())));
            ports.insert(opened.await.unwrap());
        }
        assert_eq!(ports.into_iter().collect::<Vec<_>>(), [1, 3, 4], "the resolver prefers IPv4 here");
    }

    /// Simulates a connection attempt. The port is the time to accept, in milliseconds.
    async fn connect_slowly(address: SocketAddr) -> io::Result<SocketAddr> {
        tokio::time::sleep(Duration::from_millis(u64::from(address.port()))).await;
        Ok(address)
    }

    /// Regression test: a server that accepted connections but hung or had no quorum could be chosen again and again.
    /// It won every attempt against servers that needed more than 250 ms to accept.
    #[tokio::test(start_paused = true)]
    async fn previous_address_wins_only_if_no_other_accepts() {
        let address = |port: u16| SocketAddr::from(([10, 0, 0, 1], port));
        for (other, winner) in [(2, 2), (600, 600), (60_000, 1)].repeat(20) {
            let opened = connect_to_any(vec![address(1), address(other)], Some(address(1)), connect_slowly).await;
            assert_eq!(opened.unwrap().port(), winner);
        }
    }

    /// Regression test: if IPv6 packets were dropped, every reconnect first spent 250 ms on each IPv6 address. That
    /// used up `PREVIOUS_ADDRESS_DELAY`, so the previous server won against slower ones although it had no quorum.
    #[tokio::test(start_paused = true)]
    async fn reconnect_starts_with_the_address_family_that_worked() {
        let (near, distant) = (SocketAddr::from(([10, 0, 0, 1], 1)), SocketAddr::from(([10, 0, 0, 2], 600)));
        let dropped = (1..=5).map(|host| format!("[fd00::{host}]:60000").parse::<SocketAddr>().unwrap());
        let began = Instant::now();
        let opened = connect_to_any(dropped.chain([near, distant]).collect(), Some(near), connect_slowly).await;
        assert_eq!(opened.unwrap(), distant);
        assert!(began.elapsed() < PREVIOUS_ADDRESS_DELAY);
    }

    /// Regression test: if only one server of a name had an IPv6 address, the client returned to that server forever,
    /// even if it had no quorum.
    #[tokio::test]
    async fn only_address_of_its_family_does_not_hide_the_other_servers() {
        let addresses = ["[fd00::1]:1", "10.0.0.1:1", "10.0.0.2:1"].map(|text| text.parse().unwrap());
        let reconnect = |count: usize| {
            connect_to_any(addresses[..count].to_vec(), Some(addresses[0]), |address| std::future::ready(Ok(address)))
        };
        assert!(reconnect(3).await.unwrap().is_ipv4());
        assert_eq!(reconnect(2).await.unwrap(), addresses[0], "one address per family is usually one server");
    }
}
