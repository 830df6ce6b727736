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
    /// Returns the underlying TCP stream, whose readiness also applies to this socket.
    pub(crate) fn tcp(&self) -> &TcpStream {
        match self {
            AcceptedClientSocket::Plain(stream) => stream,
            #[cfg(feature = "tls")]
            AcceptedClientSocket::Tls(socket) => socket.tcp(),
        }
    }

    /// Waits for read readiness. Unlike [`TcpStream::readable`], it supports only one waiting task and keeps the future
    /// small.
    pub(crate) fn readable(&self) -> impl Future<Output = io::Result<()>> {
        poll_fn(|context| self.tcp().poll_read_ready(context))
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
