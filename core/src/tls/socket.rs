//! A server's end of a TLS connection, read and written as a [`TcpStream`] is by those who never wait for a single socket.
//!
//! The buffers are kept here and not by rustls, whose own stay for as long as the connection: an idle one has none.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus, WriteTraffic};
use tokio::io::Interest;
use tokio::net::TcpStream;

/// Room for a read, in bytes: the longest record fits.
const READ_BYTES: usize = 18 * 1024;
/// Bytes that may wait for the rest of their message. One of a handshake has 64 KiB at most.
const INCOMPLETE_AT_MOST: usize = 80 * 1024;
/// Bytes that are encrypted at once, which are four records.
const WRITE_BYTES: usize = 64 * 1024;
/// More than the headers and tags of these, with an update of keys before them.
const OVERHEAD: usize = 256;

/// An open connection. What is read from it has been looked at by TLS; what is written may wait here until the socket takes it.
pub(crate) struct TlsSocket {
    tcp: TcpStream,
    tls: UnbufferedServerConnection,
    /// The beginning of a record, or of a message in several.
    incoming: BytesMut,
    /// Records that the socket has not taken yet.
    outgoing: BytesMut,
    peer_has_closed: bool,
    /// After an error rustls is asked nothing more.
    has_failed: bool,
}

impl TlsSocket {
    /// Does the handshake. What the other end has sent with its last word of that is put into `input`.
    pub(super) async fn accept(
        config: Arc<ServerConfig>,
        tcp: TcpStream,
        input: &mut BytesMut,
    ) -> io::Result<Box<Self>> {
        let tls = UnbufferedServerConnection::new(config).map_err(invalid)?;
        let (incoming, outgoing) = (BytesMut::new(), BytesMut::new());
        let mut socket =
            Box::new(TlsSocket { tcp, tls, incoming, outgoing, peer_has_closed: false, has_failed: false });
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
            unless_blocked(step)?;
        }
        Ok(socket)
    }

    pub(crate) fn tcp(&self) -> &TcpStream {
        &self.tcp
    }

    /// The certificate that the other end has shown.
    pub(crate) fn shown(&self) -> Option<&CertificateDer<'static>> {
        self.tls.peer_certificates()?.first()
    }

    /// As [`TcpStream::try_read_buf`]: 0 is the end.
    pub(crate) fn try_read_buf(&mut self, input: &mut BytesMut) -> io::Result<usize> {
        self.check()?;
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

    /// As [`TcpStream::try_write`]. Some of it may wait here: see [`Self::has_unsent`].
    pub(crate) fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.try_flush()?;
        if bytes.is_empty() {
            return Ok(0);
        }
        let bytes = &bytes[..bytes.len().min(WRITE_BYTES)];
        self.send(bytes.len(), |traffic, room| traffic.encrypt(bytes, room).map_err(invalid))?;
        Ok(bytes.len())
    }

    /// Whether the socket has not taken everything yet.
    pub(crate) fn has_unsent(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Gives the socket what it takes; `WouldBlock` when that is not all.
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

    /// Says that nothing more comes, and gives the connection to be closed.
    pub(crate) fn end(&mut self) -> &mut TcpStream {
        // Who takes nothing is not told.
        let _ = self.send(0, |traffic, room| traffic.queue_close_notify(room).map_err(invalid));
        &mut self.tcp
    }

    fn receive(&mut self) -> io::Result<()> {
        let TlsSocket { tcp, incoming, peer_has_closed, .. } = self;
        unless_blocked(tcp.try_io(Interest::READABLE, || {
            incoming.reserve(READ_BYTES);
            *peer_has_closed |= tcp.try_read_buf(incoming)? == 0;
            // A read that leaves room has emptied the socket. Telling tokio so saves the read that would find it out.
            if incoming.len() < incoming.capacity() { Err(ErrorKind::WouldBlock.into()) } else { Ok(()) }
        }))
    }

    /// Takes all whole records: their data goes to `input`, and the answers of TLS itself to `outgoing`.
    fn decrypt(&mut self, input: &mut BytesMut) -> io::Result<()> {
        let mut goes_on = true;
        while goes_on {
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
                _ => goes_on = false,
            }
            self.incoming.advance(discard);
        }
        if self.incoming.len() > INCOMPLETE_AT_MOST { Err(invalid("a message of TLS is too long")) } else { Ok(()) }
    }

    /// Lets `write` make the records for so many bytes, and sends what the socket takes.
    fn send(
        &mut self,
        bytes: usize,
        write: impl FnOnce(&mut WriteTraffic<'_, ServerConnectionData>, &mut [u8]) -> io::Result<usize>,
    ) -> io::Result<()> {
        self.check()?;
        // Each read has taken all that could be taken, so nothing is decrypted or discarded here.
        let Ok(ConnectionState::WriteTraffic(mut traffic)) = self.tls.process_tls_records(&mut self.incoming).state
        else {
            return Err(ErrorKind::NotConnected.into());
        };
        let start = self.outgoing.len();
        self.outgoing.resize(start + bytes + OVERHEAD, 0);
        let written = write(&mut traffic, &mut self.outgoing[start..]);
        self.outgoing.truncate(start + written.as_ref().unwrap_or(&0));
        written?;
        unless_blocked(self.try_flush())
    }

    /// Whoever is refused is told why, if there is room for it.
    fn fail(&mut self) {
        self.has_failed = true;
        while self.tls.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(alert)) = self.tls.process_tls_records(&mut self.incoming).state
        {
            let _ = encode(alert, &mut self.outgoing);
        }
        let _ = self.try_flush();
    }

    fn check(&self) -> io::Result<()> {
        if self.has_failed { Err(ErrorKind::NotConnected.into()) } else { Ok(()) }
    }
}

fn encode(mut data: EncodeTlsData<'_, ServerConnectionData>, outgoing: &mut BytesMut) -> io::Result<()> {
    // It tells its length only where there is no room for it.
    let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut []) else { return Ok(()) };
    let start = outgoing.len();
    outgoing.resize(start + size.required_size, 0);
    data.encode(&mut outgoing[start..]).map(drop).map_err(invalid)
}

fn unless_blocked(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::WouldBlock { Ok(()) } else { Err(error) })
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}
