//! The server side of a TLS connection, with non-blocking `try_*` methods like [`TcpStream`]'s.
//!
//! This type uses rustls's unbuffered API and frees its buffers when they are empty, so an idle connection holds none.
//! rustls's own buffers would last as long as the connection.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf, BytesMut};
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus, WriteTraffic};
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::wire::frame;

/// Buffer space reserved for one read, in bytes. Fits the largest TLS record.
const READ_BYTES: usize = 18 * 1024;
/// Maximum number of buffered bytes of an incomplete message. A handshake message has at most 64 KiB.
const MAX_INCOMPLETE_BYTES: usize = 80 * 1024;
/// Maximum number of plaintext bytes encrypted at once (four full records). `try_write_frames` also stops taking frames
/// once it has taken this many bytes.
const MAX_WRITE_BYTES: usize = 64 * 1024;
/// Upper bound on the bytes that one encryption adds: the headers and tags of its records, and a preceding key update.
const MAX_WRITE_OVERHEAD: usize = 256;

/// An established server-side TLS connection. Reads return plaintext, and written data may stay buffered until the TCP
/// socket accepts it.
pub(crate) struct TlsSocket {
    tcp: TcpStream,
    tls: UnbufferedServerConnection,
    /// Received ciphertext of an incomplete record, or of a message that spans several records.
    incoming: BytesMut,
    /// Encrypted records that are not yet written to the TCP socket.
    outgoing: BytesMut,
    /// The bytes of the current frame that [`Self::try_write_frames`] has yet to accept.
    frame_bytes_left: usize,
    peer_has_closed: bool,
    /// Set after a TLS error, after which rustls must not be called again.
    has_failed: bool,
}

impl TlsSocket {
    /// Performs the handshake. Application data that arrives with the peer's last handshake message is appended to
    /// `input`.
    pub(super) async fn accept(
        config: Arc<ServerConfig>,
        tcp: TcpStream,
        input: &mut BytesMut,
    ) -> io::Result<Box<Self>> {
        let tls = UnbufferedServerConnection::new(config).map_err(invalid)?;
        let (incoming, outgoing) = (BytesMut::new(), BytesMut::new());
        let mut socket = Box::new(TlsSocket {
            tcp,
            tls,
            incoming,
            outgoing,
            frame_bytes_left: 0,
            peer_has_closed: false,
            has_failed: false,
        });
        while socket.tls.is_handshaking() || socket.has_unsent() {
            let step = if socket.has_unsent() {
                socket.tcp.writable().await?;
                socket.try_flush()
            } else {
                socket.tcp.readable().await?;
                socket
                    .try_read_buf(input)
                    .and_then(|read| if read == 0 { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(()) })
            };
            ignore_would_block(step)?;
        }
        Ok(socket)
    }

    pub(crate) fn tcp(&self) -> &TcpStream {
        &self.tcp
    }

    /// Returns the peer's certificate, if it presented one.
    pub(crate) fn peer_certificate(&self) -> Option<&CertificateDer<'static>> {
        self.tls.peer_certificates()?.first()
    }

    /// Polls for read readiness. The socket stays ready after the peer's `close_notify`, even if the TCP stream is
    /// still open.
    pub(crate) fn poll_read_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.peer_has_closed { Poll::Ready(Ok(())) } else { self.tcp.poll_read_ready(context) }
    }

    /// Reads plaintext into `input`, like [`TcpStream::try_read_buf`]. Returns 0 at the end of the stream.
    pub(crate) fn try_read_buf(&mut self, input: &mut BytesMut) -> io::Result<usize> {
        self.ensure_not_failed()?;
        let before = input.len();
        let read = self.receive().and_then(|()| self.decrypt(input).inspect_err(|_| self.fail()));
        if self.incoming.is_empty() {
            self.incoming = BytesMut::new();
        }
        read?;
        if input.len() > before || self.peer_has_closed {
            Ok(input.len() - before)
        } else {
            Err(ErrorKind::WouldBlock.into())
        }
    }

    /// Encrypts and writes `bytes`, like [`TcpStream::try_write`]. Some ciphertext may stay buffered; see
    /// [`Self::has_unsent`].
    pub(crate) fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.try_flush()?;
        if bytes.is_empty() {
            return Ok(0);
        }
        let bytes = &bytes[..bytes.len().min(MAX_WRITE_BYTES)];
        self.send(|traffic, outgoing| encrypt(traffic, bytes, outgoing))?;
        Ok(bytes.len())
    }

    /// Like [`Self::try_write`] for a sequence of length-prefixed frames, each of which starts a new TLS record.
    /// Stops taking input once it has reached `MAX_WRITE_BYTES`, and writes the records to the socket as one buffer.
    /// Returns the number of bytes taken. `frames` must continue where the previous call stopped, even within a frame.
    ///
    /// ZooKeeper also starts a new TLS record for each frame, and clients may depend on it.
    pub(crate) fn try_write_frames(&mut self, frames: &[u8]) -> io::Result<usize> {
        self.try_flush()?;
        if frames.is_empty() {
            return Ok(0);
        }
        let (mut taken, mut frame_bytes_left) = (0, self.frame_bytes_left);
        self.send(|traffic, outgoing| {
            // Small frames grow by about a quarter when they are encrypted.
            outgoing.reserve(frames.len().min(MAX_WRITE_BYTES) / 2 * 3 + MAX_WRITE_OVERHEAD);
            while taken < frames.len().min(MAX_WRITE_BYTES) {
                let rest = &frames[taken..];
                if frame_bytes_left == 0 {
                    frame_bytes_left = frame::split(rest).next().unwrap_or(rest).len();
                }
                let length = frame_bytes_left.min(rest.len()).min(MAX_WRITE_BYTES);
                encrypt(traffic, &rest[..length], outgoing)?;
                taken += length;
                frame_bytes_left -= length;
            }
            Ok(())
        })?;
        self.frame_bytes_left = frame_bytes_left;
        Ok(taken)
    }

    /// Returns whether buffered ciphertext is waiting to be written to the TCP socket.
    pub(crate) fn has_unsent(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Writes the buffered ciphertext. Fails with `WouldBlock` if the TCP socket does not accept all of it.
    pub(crate) fn try_flush(&mut self) -> io::Result<()> {
        while self.has_unsent() {
            match self.tcp.try_write(&self.outgoing)? {
                0 => return Err(ErrorKind::WriteZero.into()),
                written => self.outgoing.advance(written),
            }
        }
        self.outgoing = BytesMut::new();
        Ok(())
    }

    /// Sends `close_notify` and returns the TCP stream for the caller to shut down.
    pub(crate) fn close_notify(&mut self) -> &mut TcpStream {
        // Best effort: a peer that is not reading does not get the alert.
        let _ = self.send(|traffic, outgoing| {
            append(outgoing, 0, |buffer| traffic.queue_close_notify(buffer).map_err(invalid))
        });
        &mut self.tcp
    }

    fn receive(&mut self) -> io::Result<()> {
        let TlsSocket { tcp, incoming, peer_has_closed, .. } = self;
        ignore_would_block(tcp.try_io(Interest::READABLE, || {
            incoming.reserve(READ_BYTES);
            *peer_has_closed |= tcp.try_read_buf(incoming)? == 0;
            // A short read has drained the socket. Returning `WouldBlock` clears tokio's readiness and saves a system
            // call.
            if incoming.len() < incoming.capacity() { Err(ErrorKind::WouldBlock.into()) } else { Ok(()) }
        }))
    }

    /// Processes all complete records. Plaintext goes to `input`, and TLS protocol responses go to `outgoing`.
    fn decrypt(&mut self, input: &mut BytesMut) -> io::Result<()> {
        let mut has_more = true;
        while has_more {
            let UnbufferedStatus { mut discard, state } = self.tls.process_tls_records(&mut self.incoming);
            match state.map_err(invalid)? {
                ConnectionState::ReadTraffic(mut traffic) => {
                    while let Some(record) = traffic.next_record().transpose().map_err(invalid)? {
                        input.extend_from_slice(record.payload);
                        discard += record.discard;
                    }
                }
                ConnectionState::EncodeTlsData(data) => encode(data, &mut self.outgoing)?,
                ConnectionState::TransmitTlsData(data) => data.done(),
                ConnectionState::PeerClosed => self.peer_has_closed = true,
                _ => has_more = false,
            }
            self.incoming.advance(discard);
        }
        if self.incoming.len() > MAX_INCOMPLETE_BYTES { Err(invalid("TLS message too long")) } else { Ok(()) }
    }

    /// Calls `write` to append records to the outgoing buffer, and then sends as much as the TCP socket accepts.
    fn send(
        &mut self,
        write: impl FnOnce(&mut WriteTraffic<'_, ServerConnectionData>, &mut BytesMut) -> io::Result<()>,
    ) -> io::Result<()> {
        self.ensure_not_failed()?;
        // Every read processes all complete records, so this call neither decrypts nor discards anything.
        let Ok(ConnectionState::WriteTraffic(mut traffic)) = self.tls.process_tls_records(&mut self.incoming).state
        else {
            return Err(ErrorKind::NotConnected.into());
        };
        write(&mut traffic, &mut self.outgoing)?;
        ignore_would_block(self.try_flush())
    }

    /// Marks the connection as failed, and sends the TLS alert to the peer if the TCP socket has room.
    fn fail(&mut self) {
        self.has_failed = true;
        while self.tls.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(alert)) = self.tls.process_tls_records(&mut self.incoming).state
        {
            let _ = encode(alert, &mut self.outgoing);
        }
        let _ = self.try_flush();
    }

    fn ensure_not_failed(&self) -> io::Result<()> {
        if self.has_failed { Err(ErrorKind::NotConnected.into()) } else { Ok(()) }
    }
}

/// Appends `bytes` to `outgoing` as one record, or as several if they exceed the maximum record size.
fn encrypt(
    traffic: &mut WriteTraffic<'_, ServerConnectionData>,
    bytes: &[u8],
    outgoing: &mut BytesMut,
) -> io::Result<()> {
    append(outgoing, bytes.len(), |buffer| traffic.encrypt(bytes, buffer).map_err(invalid))
}

/// Extends `outgoing` by enough space to encrypt `bytes` bytes of plaintext, and calls `write` on that space. `write`
/// returns the number of bytes that it used, and the rest is removed again.
fn append(outgoing: &mut BytesMut, bytes: usize, write: impl FnOnce(&mut [u8]) -> io::Result<usize>) -> io::Result<()> {
    let start = outgoing.len();
    outgoing.resize(start + bytes + MAX_WRITE_OVERHEAD, 0);
    let written = write(&mut outgoing[start..]);
    outgoing.truncate(start + written.as_ref().unwrap_or(&0));
    written.map(drop)
}

fn encode(mut data: EncodeTlsData<'_, ServerConnectionData>, outgoing: &mut BytesMut) -> io::Result<()> {
    // rustls reports the required size only through an error, so encode into an empty buffer first.
    let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut []) else { return Ok(()) };
    let start = outgoing.len();
    outgoing.resize(start + size.required_size, 0);
    data.encode(&mut outgoing[start..]).map(drop).map_err(invalid)
}

fn ignore_would_block(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::WouldBlock { Ok(()) } else { Err(error) })
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}
