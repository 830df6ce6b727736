//! Where a client's streams come from: TCP, or whatever else carries bytes both ways. It never knows what is said on them.

use std::fmt;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::login::{Login, Proof};
#[cfg(feature = "tls")]
use crate::tls::{Dialler, TlsClientStream};
use crate::wire::HostPort;

/// Of one address of a name, before the next.
const HEAD_START: Duration = Duration::from_millis(250);

/// A stream of bytes both ways, such as a TLS stream, a Unix socket, or one end of a [`tokio::io::duplex`].
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Duplex for S {}

/// A stream that is being opened. Dropping it gives the attempt up.
pub type Connecting = Pin<Box<dyn Future<Output = io::Result<Box<dyn Duplex>>> + Send>>;

/// Opens a client's streams, in the place of TCP: through TLS, a tunnel, or a simulated network. See [`ClientBuilder::connector`].
///
/// [`ClientBuilder::connector`]: super::ClientBuilder::connector
pub trait Connect: fmt::Debug + Send + Sync {
    /// Opens a stream to a host of the connect string. Names are resolved here, if at all.
    ///
    /// The client gives an attempt up by dropping the future, and a stream by dropping the stream: neither may leave anything behind. An
    /// attempt that fails is followed by one to the next host, and one that takes long is joined by it: the first stream is used. A name without an address is an error of the kind
    /// [`io::ErrorKind::NotFound`].
    fn connect(&self, host: HostPort) -> Connecting;
}

/// Who opens the streams of one client.
#[derive(Debug, Clone, Default)]
pub(super) struct Connector {
    /// In the place of TCP.
    pub(super) carrier: Option<Arc<dyn Connect>>,
    /// On top of it.
    #[cfg(feature = "tls")]
    pub(super) tls: Option<Dialler>,
    /// How to prove who the client is, before anything else.
    pub(super) login: Option<Arc<dyn Login>>,
}

/// A stream for a session, and what the client logs in with there.
pub(super) type Opened = (Stream, Option<Box<dyn Proof>>);

/// An open stream. TCP is a variant of its own, so that no request of a usual client goes through a table of functions.
pub(super) enum Stream {
    Tcp(TcpStream),
    #[cfg(feature = "tls")]
    Tls(Box<TlsClientStream<Stream>>),
    Other(Box<dyn Duplex>),
}

impl Stream {
    /// Writes as much as can be written without waiting. For the last words on a stream: what the server has sent is read and forgotten, because a
    /// stream that is closed before it was read breaks, and its last words may be lost with it.
    pub(super) fn write_at_once(&mut self, mut bytes: &[u8]) {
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

impl Connector {
    pub(super) async fn open_for_session(&self, host: &HostPort) -> io::Result<Opened> {
        let stream = self.open(host.clone(), &host.host).await?;
        match &self.login {
            Some(login) => Ok((stream, Some(login.begin(&host.host).await?))),
            None => Ok((stream, None)),
        }
    }

    /// `name` is what the server's certificate must be for.
    #[cfg_attr(not(feature = "tls"), expect(unused_variables, reason = "without TLS there is no certificate"))]
    pub(super) async fn open(&self, host: HostPort, name: &str) -> io::Result<Stream> {
        let stream = self.open_carrier(host).await?;
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            return Ok(Stream::Tls(Box::new(tls.open(stream, name).await?)));
        }
        Ok(stream)
    }

    async fn open_carrier(&self, host: HostPort) -> io::Result<Stream> {
        match &self.carrier {
            None => {
                let found = lookup_host((host.host.as_str(), host.port)).await;
                // The system's error has no kind by which it could be told from others.
                let addresses: Vec<_> =
                    found.map_err(|error| io::Error::new(io::ErrorKind::NotFound, error))?.collect();
                let stream = connect_to_any(addresses, TcpStream::connect).await?;
                // Requests are batched here already; waiting for more would only delay them.
                stream.set_nodelay(true)?;
                Ok(Stream::Tcp(stream))
            }
            Some(connect) => connect.connect(host).await.map(Stream::Other),
        }
    }
}

/// Connects to the first address that answers. Each has a head start before the next is tried beside it: behind the name of a service may be
/// machines that are off.
async fn connect_to_any<S, F: Future<Output = io::Result<S>>>(
    addresses: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<S> {
    let (mut opening, mut untried) = (Vec::new(), addresses.into_iter());
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    loop {
        let address = untried.next();
        if address.is_none() && opening.is_empty() {
            return Err(failure);
        }
        opening.extend(address.map(|address| Box::pin(connect(address))));
        let opened = first_of(&mut opening);
        let opened = if untried.len() == 0 { Ok(opened.await) } else { timeout(HEAD_START, opened).await };
        match opened {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => failure = error,
            Err(_slow) => {}
        }
    }
}

/// The result of whichever ends first, which is taken out; waits for ever while there are none. Dropping the future loses nothing.
pub(super) async fn first_of<F: Future + Unpin>(running: &mut Vec<F>) -> F::Output {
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

impl Stream {
    /// The address of the other end, where there is such a thing.
    pub(super) fn peer(&self) -> Option<SocketAddr> {
        match self {
            Stream::Tcp(stream) => stream.peer_addr().ok(),
            #[cfg(feature = "tls")]
            Stream::Tls(stream) => stream.get_ref().0.peer(),
            Stream::Other(_) => None,
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Tcp(stream) => Pin::new(stream).poll_read(cx, buffer),
            #[cfg(feature = "tls")]
            Stream::Tls(stream) => Pin::new(stream).poll_read(cx, buffer),
            Stream::Other(stream) => Pin::new(stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
            #[cfg(feature = "tls")]
            Stream::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
            Stream::Other(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    /// All at once: the last word of TLS to who is refused has several parts, and is written once.
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Tcp(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            #[cfg(feature = "tls")]
            Stream::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            Stream::Other(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Stream::Tcp(stream) => stream.is_write_vectored(),
            #[cfg(feature = "tls")]
            Stream::Tls(stream) => stream.is_write_vectored(),
            Stream::Other(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            #[cfg(feature = "tls")]
            Stream::Tls(stream) => Pin::new(stream).poll_flush(cx),
            Stream::Other(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            #[cfg(feature = "tls")]
            Stream::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
            Stream::Other(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// Of a name with several addresses only the first was tried when nobody answered there, for ever.
    #[tokio::test(start_paused = true)]
    async fn an_address_that_is_silent_does_not_keep_from_the_others() {
        let addresses: Vec<SocketAddr> = (1..=3).map(|port| ([10, 0, 0, 1], port).into()).collect();
        let connect =
            async |address: SocketAddr, answers: [Option<u64>; 3]| match answers[usize::from(address.port()) - 1] {
                Some(0) => Err(io::Error::from(io::ErrorKind::ConnectionRefused)),
                Some(after_ms) => {
                    tokio::time::sleep(Duration::from_millis(after_ms)).await;
                    Ok(address.port())
                }
                None => std::future::pending().await,
            };
        for (answers, first) in [
            ([None, None, Some(5)], Some(3)),
            ([None, Some(0), Some(5)], Some(3)),
            ([Some(300), None, None], Some(1)),
            ([Some(0), Some(5), Some(1)], Some(2)),
            ([Some(0), Some(0), Some(0)], None),
        ] {
            let opened = connect_to_any(addresses.clone(), |address| connect(address, answers)).await;
            assert_eq!(opened.ok(), first, "{answers:?}");
        }
        assert!(connect_to_any(Vec::new(), |address| connect(address, [None; 3])).await.is_err());
    }
}
