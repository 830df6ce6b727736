//! A client's connection as a stream of bytes, with or without TLS. A plain one costs nothing for the other: its bytes go by no table and no
//! second buffer.
#![cfg_attr(
    not(feature = "tls"),
    allow(irrefutable_let_patterns, clippy::unnecessary_wraps, reason = "without TLS there is one kind alone")
)]

use std::future::poll_fn;
use std::io;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::TcpStream;

#[cfg(feature = "tls")]
use crate::tls::TlsSocket;

pub(super) enum Socket {
    Plain(TcpStream),
    #[cfg(feature = "tls")]
    Tls(Box<TlsSocket>),
}

impl Socket {
    /// The connection below: when it can be read or written, so can this.
    pub(super) fn tcp(&self) -> &TcpStream {
        match self {
            Socket::Plain(stream) => stream,
            #[cfg(feature = "tls")]
            Socket::Tls(socket) => socket.tcp(),
        }
    }

    /// Waits until there may be something to read. Unlike [`TcpStream::readable`] it is for one task only, and takes no room in it.
    pub(super) fn readable(&self) -> impl Future<Output = io::Result<()>> {
        poll_fn(|context| self.tcp().poll_read_ready(context))
    }

    /// The same for writing.
    pub(super) fn writable(&self) -> impl Future<Output = io::Result<()>> {
        poll_fn(|context| self.tcp().poll_write_ready(context))
    }

    /// As [`TcpStream::try_read_buf`].
    pub(super) fn try_read_buf(&mut self, input: &mut BytesMut) -> io::Result<usize> {
        match self {
            Socket::Plain(stream) => read_plain(stream, input),
            #[cfg(feature = "tls")]
            Socket::Tls(socket) => socket.try_read_buf(input),
        }
    }

    /// As [`TcpStream::try_write`]; what was taken may still have to be [flushed](Self::try_flush).
    pub(super) fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Socket::Plain(stream) => stream.try_write(bytes),
            #[cfg(feature = "tls")]
            Socket::Tls(socket) => socket.try_write(bytes),
        }
    }

    /// Whether something that was taken has not left yet.
    pub(super) fn has_unsent(&self) -> bool {
        match self {
            Socket::Plain(_) => false,
            #[cfg(feature = "tls")]
            Socket::Tls(socket) => socket.has_unsent(),
        }
    }

    /// Lets what was taken leave; `WouldBlock` when not all of it can now.
    pub(super) fn try_flush(&mut self) -> io::Result<()> {
        match self {
            Socket::Plain(_) => Ok(()),
            #[cfg(feature = "tls")]
            Socket::Tls(socket) => socket.try_flush(),
        }
    }

    /// Waits for bytes; 0 is the end.
    pub(super) async fn read_buf(&mut self, input: &mut BytesMut) -> io::Result<usize> {
        if let Socket::Plain(stream) = self {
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

    /// Writes everything out.
    pub(super) async fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        if let Socket::Plain(stream) = self {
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

    /// Says that nothing more comes.
    pub(super) async fn shutdown(&mut self) {
        let _ = match self {
            Socket::Plain(stream) => stream.shutdown().await,
            #[cfg(feature = "tls")]
            Socket::Tls(socket) => socket.end().shutdown().await,
        };
    }
}

/// A read that leaves room in the buffer has emptied the socket. Telling the runtime so saves the system call that would find nothing.
fn read_plain(stream: &TcpStream, input: &mut BytesMut) -> io::Result<usize> {
    let mut read = 0;
    let tried = stream.try_io(Interest::READABLE, || {
        read = stream.try_read_buf(input)?;
        if read > 0 && input.len() < input.capacity() { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(read) }
    });
    if read > 0 { Ok(read) } else { tried }
}
