//! A client socket, plaintext or TLS. The plaintext path has no dynamic dispatch and no extra buffering.

#![cfg_attr(
    not(feature = "tls"),
    allow(
        irrefutable_let_patterns,
        clippy::unnecessary_wraps,
        reason = "`AcceptedClientSocket` has a single variant without TLS"
    )
)]

use std::future::poll_fn;
use std::io;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::TcpStream;

#[cfg(feature = "tls")]
use crate::security::tls::TlsSocket;

pub(crate) enum AcceptedClientSocket {
    Plain(TcpStream),
    #[cfg(feature = "tls")]
    Tls(Box<TlsSocket>),
}

impl AcceptedClientSocket {
    /// Returns the underlying TCP stream, whose write readiness also applies to this socket.
    pub(crate) fn tcp(&self) -> &TcpStream {
        match self {
            AcceptedClientSocket::Plain(stream) => stream,
            #[cfg(feature = "tls")]
            AcceptedClientSocket::Tls(socket) => socket.tcp(),
        }
    }

    /// Makes reads and writes fail once sent data has been unacknowledged, or the client's receive window has been
    /// full, for `timeout`. `None` restores the system's default. Has an effect only on Linux.
    #[cfg_attr(not(target_os = "linux"), allow(unused_variables, clippy::unused_self, reason = "no effect"))]
    pub(crate) fn set_tcp_user_timeout(&self, timeout: Option<std::time::Duration>) {
        // This fails only if the client has already disconnected, which the next read or write reports.
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(self.tcp()).set_tcp_user_timeout(timeout);
    }

    /// Waits for read readiness. Unlike [`TcpStream::readable`], it supports only one waiting task and keeps the future
    /// small.
    pub(crate) fn readable(&self) -> impl Future<Output = io::Result<()>> {
        poll_fn(move |context| match self {
            AcceptedClientSocket::Plain(stream) => stream.poll_read_ready(context),
            #[cfg(feature = "tls")]
            AcceptedClientSocket::Tls(socket) => socket.poll_read_ready(context),
        })
    }

    /// Waits for write readiness. Supports only one waiting task.
    pub(crate) fn writable(&self) -> impl Future<Output = io::Result<()>> {
        poll_fn(|context| self.tcp().poll_write_ready(context))
    }

    /// Reads without blocking, like [`TcpStream::try_read_buf`].
    pub(crate) fn try_read_buf(&mut self, input: &mut BytesMut) -> io::Result<usize> {
        match self {
            AcceptedClientSocket::Plain(stream) => read_plain(stream, input),
            #[cfg(feature = "tls")]
            AcceptedClientSocket::Tls(socket) => socket.try_read_buf(input),
        }
    }

    /// Writes without blocking, like [`TcpStream::try_write`]. Accepted bytes may still need to be
    /// [flushed](Self::try_flush).
    pub(crate) fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            AcceptedClientSocket::Plain(stream) => stream.try_write(bytes),
            #[cfg(feature = "tls")]
            AcceptedClientSocket::Tls(socket) => socket.try_write(bytes),
        }
    }

    /// Writes a sequence of frames without blocking, like [`Self::try_write`]. With TLS, each frame starts a new
    /// record.
    pub(crate) fn try_write_frames(&mut self, frames: &[u8]) -> io::Result<usize> {
        match self {
            AcceptedClientSocket::Plain(stream) => stream.try_write(frames),
            #[cfg(feature = "tls")]
            AcceptedClientSocket::Tls(socket) => socket.try_write_frames(frames),
        }
    }

    /// Returns whether written bytes are still buffered in the TLS layer.
    pub(crate) fn has_unsent(&self) -> bool {
        match self {
            AcceptedClientSocket::Plain(_) => false,
            #[cfg(feature = "tls")]
            AcceptedClientSocket::Tls(socket) => socket.has_unsent(),
        }
    }

    /// Flushes buffered bytes. Returns `WouldBlock` if some remain.
    pub(crate) fn try_flush(&mut self) -> io::Result<()> {
        match self {
            AcceptedClientSocket::Plain(_) => Ok(()),
            #[cfg(feature = "tls")]
            AcceptedClientSocket::Tls(socket) => socket.try_flush(),
        }
    }

    /// Waits for data and appends it to `input`. Returns 0 at EOF.
    pub(crate) async fn read_buf(&mut self, input: &mut BytesMut) -> io::Result<usize> {
        if let AcceptedClientSocket::Plain(stream) = self {
            return stream.read_buf(input).await;
        }
        loop {
            self.readable().await?;
            match self.try_read_buf(input) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read,
            }
        }
    }

    /// Writes and flushes all of `bytes`.
    pub(crate) async fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        if let AcceptedClientSocket::Plain(stream) = self {
            return stream.write_all(bytes).await;
        }
        while !bytes.is_empty() || self.has_unsent() {
            let written = if bytes.is_empty() { self.try_flush().map(|()| 0) } else { self.try_write(bytes) };
            match written {
                Ok(written) => bytes.advance(written),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.writable().await?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Shuts down the write side, ignoring errors.
    pub(crate) async fn shutdown(&mut self) {
        let _ = match self {
            AcceptedClientSocket::Plain(stream) => stream.shutdown().await,
            #[cfg(feature = "tls")]
            AcceptedClientSocket::Tls(socket) => socket.close_notify().shutdown().await,
        };
    }
}

/// Reads from a plaintext socket. A short read means that the socket is drained, so this clears tokio's readiness flag
/// to save a system call that would return `WouldBlock`.
fn read_plain(stream: &TcpStream, input: &mut BytesMut) -> io::Result<usize> {
    let mut read = 0;
    let tried = stream.try_io(Interest::READABLE, || {
        read = stream.try_read_buf(input)?;
        if read > 0 && input.len() < input.capacity() { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(read) }
    });
    if read > 0 { Ok(read) } else { tried }
}

#[cfg(test)]
#[cfg(feature = "tls")]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::security::tls::{ReloadingTlsAcceptor, ReloadingTlsConnector, TlsConfig};

    /// Regression test: a `close_notify` that arrived together with data was reported only after the TCP stream ended.
    #[tokio::test]
    async fn close_notify_behind_data_is_reported_as_eof() {
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let config =
            TlsConfig::trusting_pem(own.cert.pem()).identity_pem(own.cert.pem() + &own.signing_key.serialize_pem());
        let acceptor = ReloadingTlsAcceptor::new(&config).unwrap();
        let connector = ReloadingTlsConnector::new(&config).unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        let mut input = BytesMut::new();
        let (client, server) =
            tokio::join!(connector.connect(client, "127.0.0.1"), acceptor.accept_socket(server, &mut input));
        let (mut client, mut server) = (client.unwrap(), AcceptedClientSocket::Tls(server.unwrap()));
        // Send both records in one TCP write.
        io::Write::write_all(&mut client.get_mut().1.writer(), b"data").unwrap();
        client.get_mut().1.send_close_notify();
        client.flush().await.unwrap();
        assert_eq!(server.read_buf(&mut input).await.unwrap(), 4);
        tokio::time::pause();
        let read = tokio::time::timeout(Duration::from_mins(1), server.read_buf(&mut input)).await;
        assert_eq!(read.unwrap().unwrap(), 0);
    }
}
