//! Plaintext and TLS streams between members, including port unification and hostname verification.

use std::io;
use std::net::SocketAddr;

use tokio::io::{ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio_util::either::Either;

use crate::server::ServerError;
use crate::server::config::ServerTlsConfig;
use crate::wire::frame;

#[cfg(feature = "tls")]
use crate::security::tls::{
    ReloadingTlsAcceptor, ReloadingTlsConnector, TlsConfig, TlsHandshakeFailureReason, TlsStream,
    certificate_matches_peer, peer_certificate,
};

/// A plaintext or TLS connection between members.
pub(super) type PeerStream = Either<TcpStream, Box<PeerTlsStream>>;
pub(super) type PeerReader = Either<OwnedReadHalf, ReadHalf<Box<PeerTlsStream>>>;
pub(super) type PeerWriter = Either<OwnedWriteHalf, WriteHalf<Box<PeerTlsStream>>>;

#[cfg(feature = "tls")]
type PeerTlsStream = TlsStream;
/// Placeholder for builds without TLS; never used for a connection.
#[cfg(not(feature = "tls"))]
type PeerTlsStream = TcpStream;

/// First byte of a TLS handshake. No plaintext message between members starts with it.
#[cfg(feature = "tls")]
const TLS_HANDSHAKE_BYTE: u8 = 0x16;

/// `TCP_NOTSENT_LOWAT`: limits the unsent data in the kernel. On a slow link, pings and ACKs queue behind that data in
/// both directions, and the learner would appear to lag.
#[cfg(target_os = "linux")]
const MAX_UNSENT_BYTES: u32 = 256 << 10;

/// Whether connections between members use TLS.
pub(super) enum QuorumTlsMode {
    Plain,
    #[cfg(feature = "tls")]
    Tls(Box<QuorumTlsContext>),
}

#[cfg(feature = "tls")]
#[allow(clippy::struct_excessive_bools, reason = "each is a switch of zoo.cfg, independent of the others")]
pub(super) struct QuorumTlsContext {
    acceptor: ReloadingTlsAcceptor,
    connector: ReloadingTlsConnector,
    /// Whether outgoing connections use TLS (`sslQuorum`).
    tls_outgoing: bool,
    /// Whether incoming plaintext connections are accepted (`portUnification`).
    accepts_plaintext: bool,
    verify_server_names: bool,
    verify_client_names: bool,
}

impl QuorumTlsMode {
    /// Loads the certificates if the quorum and election ports accept TLS. Blocks on file I/O.
    ///
    /// # Errors
    /// [`ServerError::Tls`] if the certificates are unusable.
    #[cfg(feature = "tls")]
    pub(super) fn new(config: &ServerTlsConfig) -> Result<Self, ServerError> {
        if !config.accepts_quorum_tls() {
            return Ok(QuorumTlsMode::Plain);
        }
        let failed = |error| ServerError::Tls { prefix: "ssl.quorum", error };
        // Hostnames are verified after the handshake, when the peer's IP address is known.
        let dialling = TlsConfig { verify_server_names: false, ..config.members.clone() };
        Ok(QuorumTlsMode::Tls(Box::new(QuorumTlsContext {
            acceptor: ReloadingTlsAcceptor::new(&config.members).map_err(failed)?,
            connector: ReloadingTlsConnector::new(&dialling).map_err(failed)?,
            tls_outgoing: config.quorum,
            accepts_plaintext: config.quorum_port_unification,
            verify_server_names: config.members.verify_server_names,
            verify_client_names: config.members.verify_client_names,
        })))
    }

    /// Returns `Plain`, because TLS is not compiled in.
    ///
    /// # Errors
    /// [`ServerError::Tls`] if the configuration enables TLS between members.
    #[cfg(not(feature = "tls"))]
    pub(super) fn new(config: &ServerTlsConfig) -> Result<Self, ServerError> {
        if config.accepts_quorum_tls() {
            return Err(ServerError::Tls {
                prefix: "ssl.quorum",
                error: crate::security::tls::TlsConfigError::NotBuilt,
            });
        }
        Ok(QuorumTlsMode::Plain)
    }

    /// Reloads the certificates if their files have changed.
    #[cfg(feature = "tls")]
    pub(super) async fn refresh(&self) {
        if let QuorumTlsMode::Tls(tls) = self {
            tls.acceptor.refresh().await;
            tls.connector.refresh().await;
        }
    }

    /// Returns true if accepted connections need no handshake.
    pub(super) fn is_plain(&self) -> bool {
        matches!(self, QuorumTlsMode::Plain)
    }

    /// Performs the server side of the TLS handshake, if any. `hosts` are the members' hosts.
    #[cfg_attr(
        not(feature = "tls"),
        expect(
            clippy::unused_async,
            clippy::unused_async_trait_impl,
            reason = "without TLS there is nothing to wait for"
        )
    )]
    pub(super) async fn accept(
        &self,
        stream: TcpStream,
        remote: SocketAddr,
        hosts: &[String],
    ) -> io::Result<PeerStream> {
        #[cfg(feature = "tls")]
        if let QuorumTlsMode::Tls(tls) = self {
            return tls.accept(stream, remote, hosts).await.map_err(|error| describe_error(&error));
        }
        let _ = (remote, hosts);
        Ok(Either::Left(stream))
    }

    /// Performs the client side of the TLS handshake, if any. `host` is the name that was connected to.
    #[cfg_attr(
        not(feature = "tls"),
        expect(
            clippy::unused_async,
            clippy::unused_async_trait_impl,
            reason = "without TLS there is nothing to wait for"
        )
    )]
    pub(super) async fn open(&self, stream: TcpStream, host: &str) -> io::Result<PeerStream> {
        #[cfg(feature = "tls")]
        if let QuorumTlsMode::Tls(tls) = self
            && tls.tls_outgoing
        {
            return tls.open(stream, host).await.map_err(|error| describe_error(&error));
        }
        let _ = host;
        Ok(Either::Left(stream))
    }
}

#[cfg(feature = "tls")]
impl QuorumTlsContext {
    async fn accept(&self, stream: TcpStream, remote: SocketAddr, hosts: &[String]) -> io::Result<PeerStream> {
        let mut first = [0];
        if self.accepts_plaintext && (stream.peek(&mut first).await? == 0 || first != [TLS_HANDSHAKE_BYTE]) {
            return Ok(Either::Left(stream));
        }
        let stream = self.acceptor.accept(stream).await?;
        if self.verify_client_names
            && let Some(certificate) = peer_certificate(&stream)
            && !certificate_matches_peer(certificate, remote.ip(), hosts).await
        {
            return Err(io::Error::other(format!(
                "the connecting peer's certificate matches neither its address {} nor any member's host: if the \
                 peer is a new server, add it to the member list or to quorum.allowedObservers; if it is a member, \
                 reissue its certificate for the host in its server.N line",
                remote.ip()
            )));
        }
        Ok(Either::Right(Box::new(stream)))
    }

    async fn open(&self, stream: TcpStream, host: &str) -> io::Result<PeerStream> {
        let address = stream.peer_addr()?.ip();
        let stream = TlsStream::Client(self.connector.connect(stream, host).await?);
        let hosts = [host.to_owned()];
        if self.verify_server_names
            && let Some(certificate) = peer_certificate(&stream)
            && !certificate_matches_peer(certificate, address, &hosts).await
        {
            return Err(io::Error::other(format!(
                "the certificate of {host} does not match that host name: reissue it, or set \
                 ssl.quorum.hostnameVerification=false"
            )));
        }
        Ok(Either::Right(Box::new(stream)))
    }
}

/// Rewrites a TLS error as a message that an operator can act on.
pub(super) fn describe_error(error: &io::Error) -> io::Error {
    #[cfg(feature = "tls")]
    let message = TlsHandshakeFailureReason::describe(error);
    #[cfg(not(feature = "tls"))]
    let message = error.to_string();
    io::Error::new(error.kind(), message)
}

/// Fails if `input`, read from a plaintext connection, is the start of a TLS handshake.
pub(super) fn reject_unexpected_tls(input: &[u8]) -> io::Result<()> {
    let message = "the other member uses TLS, but this one does not: set portUnification=true on all members, and \
        then sslQuorum=true";
    if frame::is_tls(input) { Err(io::Error::other(message)) } else { Ok(()) }
}

/// Returns the underlying TCP stream.
pub(super) fn tcp(stream: &PeerStream) -> &TcpStream {
    match stream {
        Either::Left(stream) => stream,
        #[cfg(feature = "tls")]
        Either::Right(stream) => stream.get_ref().0,
        #[cfg(not(feature = "tls"))]
        Either::Right(stream) => stream,
    }
}

/// Sets the socket options of a new connection between members, whichever side opened it.
///
/// Errors are ignored: they occur if the peer has already disconnected, which the first read reports.
pub(super) fn minimize_send_delay(stream: &TcpStream) {
    // Only complete messages are written, so Nagle's algorithm would just add latency.
    let _ = stream.set_nodelay(true);
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(MAX_UNSENT_BYTES);
}

/// Returns the peer's certificate, if the stream uses TLS and the peer presented one.
#[cfg(feature = "tls")]
pub(super) fn certificate(stream: &PeerStream) -> Option<&rustls::pki_types::CertificateDer<'static>> {
    match stream {
        Either::Left(_) => None,
        Either::Right(stream) => peer_certificate(stream),
    }
}

/// Splits a stream into its read and write halves.
pub(super) fn split(stream: PeerStream) -> (PeerReader, PeerWriter) {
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
