//! Client and server TLS handshakes with automatically reloaded certificates, and checks on the peer's certificate.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::BytesMut;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::build;
use super::certificate::{CertificateNames, ParsedCertificate};
use super::error::TlsConfigError;
use super::failure::TlsHandshakeFailureReason;
use super::reload::ReloadingTlsConfig;
use super::settings::TlsConfig;
use super::socket::TlsSocket;
use crate::dns::lookup_host;

/// A client or server TLS stream over TCP.
pub(crate) type TlsStream = tokio_rustls::TlsStream<TcpStream>;

/// A client TLS stream over any transport.
pub(crate) type TlsClientStream<S> = tokio_rustls::client::TlsStream<S>;

/// Maximum number of DNS lookups for the names in one certificate.
const MAX_DNS_LOOKUPS: usize = 16;

/// Performs the server handshake on accepted connections, and reloads its certificates when they change.
#[derive(Clone)]
pub(crate) struct ReloadingTlsAcceptor(Arc<ReloadingTlsConfig<rustls::ServerConfig>>);

impl ReloadingTlsAcceptor {
    /// Creates an acceptor. Blocks while it reads the certificates.
    pub(crate) fn new(config: &TlsConfig) -> Result<Self, TlsConfigError> {
        ReloadingTlsConfig::new(&config.for_accepting(), build::server).map(ReloadingTlsAcceptor)
    }

    /// Reloads the certificates on the blocking pool if their files have changed.
    pub(crate) async fn refresh(&self) {
        self.0.current().await;
    }

    pub(crate) async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream> {
        let acceptor = TlsAcceptor::from(self.0.current().await);
        acceptor.accept(stream).await.map(TlsStream::Server)
    }

    /// Performs the handshake and returns a `TlsSocket`, which uses little memory when idle and so suits large numbers
    /// of connections. Application data received with the handshake is appended to `input`.
    pub(crate) async fn accept_socket(&self, stream: TcpStream, input: &mut BytesMut) -> io::Result<Box<TlsSocket>> {
        TlsSocket::accept(self.0.current().await, stream, input).await
    }
}

/// Performs the client handshake on outgoing connections, and reloads its certificates when they change.
#[derive(Clone)]
pub struct ReloadingTlsConnector(Arc<ReloadingTlsConfig<rustls::ClientConfig>>);

impl ReloadingTlsConnector {
    /// Creates a connector. Blocks while it reads the certificates.
    pub fn new(config: &TlsConfig) -> Result<Self, TlsConfigError> {
        ReloadingTlsConfig::new(&config.for_connecting(), build::client).map(ReloadingTlsConnector)
    }

    /// Reloads the certificates on the blocking pool if their files have changed.
    pub(crate) async fn refresh(&self) {
        self.0.current().await;
    }

    /// Performs the client handshake. `host` is the name or address that `stream` is connected to.
    pub async fn connect<S>(&self, stream: S, host: &str) -> io::Result<TlsClientStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let connector = TlsConnector::from(self.0.current().await);
        connector.connect(name, stream).await.map_err(|error| match error.kind() {
            kind @ (io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
                io::Error::new(kind, TlsHandshakeFailureReason::Closed)
            }
            _ => error,
        })
    }
}

impl std::fmt::Debug for ReloadingTlsConnector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ReloadingTlsConnector")
    }
}

/// Returns the peer's certificate, if it presented one.
pub(crate) fn peer_certificate(stream: &TlsStream) -> Option<&CertificateDer<'static>> {
    stream.get_ref().1.peer_certificates()?.first()
}

/// Returns the certificate's identity for ACLs: the first URI among its alternative names if `by_uri` is set, otherwise
/// its subject in Java's format. Returns `None` if the certificate is malformed, or if `by_uri` is set and it has no
/// URI.
pub(crate) fn certificate_identity(certificate: &CertificateDer<'_>, by_uri: bool) -> Option<String> {
    let certificate = ParsedCertificate::parse(certificate)?;
    if by_uri { certificate.uri() } else { Some(certificate.subject()) }
}

/// Returns whether a connecting peer's certificate matches the peer: it must name `address`, one of `hosts`, or a host
/// that resolves to `address`.
pub(crate) async fn certificate_matches_peer(
    certificate: &CertificateDer<'_>,
    address: IpAddr,
    hosts: &[String],
) -> bool {
    let names = ParsedCertificate::parse(certificate).map_or_default(|certificate| certificate.names());
    names.matches_host(&address.to_string())
        || hosts.iter().any(|host| names.matches_host(host))
        || any_resolves_to(&names, address).await
}

/// Returns whether the certificate of a peer at `address` belongs to one of `hosts`. It must name that host, or else
/// the host must resolve to `address` and the certificate must match that address.
pub(crate) async fn certificate_belongs_to_host(
    certificate: &CertificateDer<'_>,
    address: IpAddr,
    hosts: &[String],
) -> bool {
    let names = ParsedCertificate::parse(certificate).map_or_default(|certificate| certificate.names());
    if hosts.iter().any(|host| names.matches_host(host)) {
        return true;
    }
    let listed = CertificateNames { hosts: hosts.to_vec(), ..CertificateNames::default() };
    any_resolves_to(&listed, address).await && certificate_matches_peer(certificate, address, &[]).await
}

async fn any_resolves_to(names: &CertificateNames, address: IpAddr) -> bool {
    for name in names.resolvable_names().take(MAX_DNS_LOOKUPS) {
        // A name that does not resolve is skipped.
        if let Ok(mut found) = lookup_host(name, 0).await
            && found.any(|found| found.ip().to_canonical() == address.to_canonical())
        {
            return true;
        }
    }
    false
}
