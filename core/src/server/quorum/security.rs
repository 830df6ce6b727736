//! The streams between members, with or without TLS: who must speak it, and whether the other end is the machine that its certificate names. It
//! never knows what is said.

use std::io;
use std::net::SocketAddr;

use tokio::io::{ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio_util::either::Either;

use crate::server::ServerError;
use crate::server::config::ServerTlsConfig;
#[cfg(feature = "tls")]
use crate::tls::{Acceptor, Dialler, TlsConfig, TlsFailure, TlsStream, is_for, shown};
use crate::wire::frame;

/// A connection between members.
pub(super) type Stream = Either<TcpStream, Box<Encrypted>>;
pub(super) type Reader = Either<OwnedReadHalf, ReadHalf<Box<Encrypted>>>;
pub(super) type Writer = Either<OwnedWriteHalf, WriteHalf<Box<Encrypted>>>;

#[cfg(feature = "tls")]
type Encrypted = TlsStream;
/// There is none.
#[cfg(not(feature = "tls"))]
type Encrypted = TcpStream;

/// The first byte of TLS. Every other word between members begins with another.
#[cfg(feature = "tls")]
const HANDSHAKE: u8 = 0x16;

/// How this member speaks to the others.
pub(super) enum Security {
    Plain,
    #[cfg(feature = "tls")]
    Tls(Box<Tls>),
}

#[cfg(feature = "tls")]
#[allow(clippy::struct_excessive_bools, reason = "each is a switch of zoo.cfg, independent of the others")]
pub(super) struct Tls {
    acceptor: Acceptor,
    dialler: Dialler,
    /// Whether this member dials with TLS.
    dials: bool,
    /// Whether others may dial it without.
    takes_plain: bool,
    verify_server_names: bool,
    verify_client_names: bool,
}

impl Security {
    /// Reads the certificates; blocks.
    ///
    /// # Errors
    /// [`ServerError::Tls`] when they cannot be used.
    #[cfg(feature = "tls")]
    pub(super) fn new(config: &ServerTlsConfig) -> Result<Self, ServerError> {
        if !config.has_members() {
            return Ok(Security::Plain);
        }
        let failed = |error| ServerError::Tls { prefix: "ssl.quorum", error };
        // Names are looked at when the other end's address is known.
        let dialling = TlsConfig { verify_server_names: false, ..config.members.clone() };
        Ok(Security::Tls(Box::new(Tls {
            acceptor: Acceptor::new(&config.members).map_err(failed)?,
            dialler: Dialler::new(&dialling).map_err(failed)?,
            dials: config.quorum,
            takes_plain: config.quorum_port_unification,
            verify_server_names: config.members.verify_server_names,
            verify_client_names: config.members.verify_client_names,
        })))
    }

    /// # Errors
    /// [`ServerError::Tls`] when there should be TLS.
    #[cfg(not(feature = "tls"))]
    pub(super) fn new(config: &ServerTlsConfig) -> Result<Self, ServerError> {
        if config.has_members() {
            return Err(ServerError::Tls { prefix: "ssl.quorum", error: crate::tls::TlsError::NotBuilt });
        }
        Ok(Security::Plain)
    }

    /// Whether a connection can be used as it comes.
    pub(super) fn is_plain(&self) -> bool {
        matches!(self, Security::Plain)
    }

    /// Makes a connection that was accepted one that can be used. `hosts` are those of the members.
    #[cfg_attr(not(feature = "tls"), expect(clippy::unused_async, reason = "without TLS there is nothing to wait for"))]
    pub(super) async fn accept(&self, stream: TcpStream, from: SocketAddr, hosts: &[String]) -> io::Result<Stream> {
        #[cfg(feature = "tls")]
        if let Security::Tls(tls) = self {
            return tls.accept(stream, from, hosts).await.map_err(|error| in_words(&error));
        }
        let _ = (from, hosts);
        Ok(Either::Left(stream))
    }

    /// Makes a connection that was dialled one that can be used. `host` is what was dialled.
    #[cfg_attr(not(feature = "tls"), expect(clippy::unused_async, reason = "without TLS there is nothing to wait for"))]
    pub(super) async fn open(&self, stream: TcpStream, host: &str) -> io::Result<Stream> {
        #[cfg(feature = "tls")]
        if let Security::Tls(tls) = self
            && tls.dials
        {
            return tls.open(stream, host).await.map_err(|error| in_words(&error));
        }
        let _ = host;
        Ok(Either::Left(stream))
    }
}

#[cfg(feature = "tls")]
impl Tls {
    async fn accept(&self, stream: TcpStream, from: SocketAddr, hosts: &[String]) -> io::Result<Stream> {
        let mut first = [0];
        if self.takes_plain && (stream.peek(&mut first).await? == 0 || first != [HANDSHAKE]) {
            return Ok(Either::Left(stream));
        }
        let stream = self.acceptor.accept(stream).await?;
        if self.verify_client_names
            && let Some(certificate) = shown(&stream)
            && !is_for(certificate, from.ip(), hosts).await
        {
            return Err(io::Error::other(format!(
                "the certificate of who dials is neither for its address {} nor for a member of the list: it must be, or \
                 ssl.quorum.clientHostnameVerification be false",
                from.ip()
            )));
        }
        Ok(Either::Right(Box::new(stream)))
    }

    async fn open(&self, stream: TcpStream, host: &str) -> io::Result<Stream> {
        let address = stream.peer_addr()?.ip();
        let stream = TlsStream::Client(self.dialler.open(stream, host).await?);
        let hosts = [host.to_owned()];
        if self.verify_server_names
            && let Some(certificate) = shown(&stream)
            && !is_for(certificate, address, &hosts).await
        {
            return Err(io::Error::other(format!(
                "the certificate that {host} shows is for other hosts: it must name this one, or ssl.quorum.hostnameVerification be false"
            )));
        }
        Ok(Either::Right(Box::new(stream)))
    }
}

/// The error as an operator needs it.
pub(super) fn in_words(error: &io::Error) -> io::Error {
    #[cfg(feature = "tls")]
    let words = TlsFailure::words(error);
    #[cfg(not(feature = "tls"))]
    let words = error.to_string();
    io::Error::new(error.kind(), words)
}

/// An error for whoever reads TLS on a plain connection.
pub(super) fn refuse_tls(input: &[u8]) -> io::Result<()> {
    let words = "the other member speaks TLS, and this one does not: set portUnification=true on all members, and then sslQuorum=true";
    if frame::is_tls(input) { Err(io::Error::other(words)) } else { Ok(()) }
}

/// The connection below.
pub(super) fn tcp(stream: &Stream) -> &TcpStream {
    match stream {
        Either::Left(stream) => stream,
        #[cfg(feature = "tls")]
        Either::Right(stream) => stream.get_ref().0,
        #[cfg(not(feature = "tls"))]
        Either::Right(stream) => stream,
    }
}

/// The two directions, for two tasks.
pub(super) fn split(stream: Stream) -> (Reader, Writer) {
    match stream {
        Either::Left(stream) => {
            let (reader, writer) = stream.into_split();
            (Either::Left(reader), Either::Left(writer))
        }
        Either::Right(stream) => {
            let (reader, writer) = tokio::io::split(stream);
            (Either::Right(reader), Either::Right(writer))
        }
    }
}
