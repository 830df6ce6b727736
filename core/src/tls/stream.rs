//! Opening TLS on a connection, from either end.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::BytesMut;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::build;
use super::certificate::{Certificate, Names};
use super::error::TlsError;
use super::failure::TlsFailure;
use super::reload::Reloading;
use super::settings::TlsConfig;
use super::socket::TlsSocket;

/// A connection that speaks TLS.
pub(crate) type TlsStream = tokio_rustls::TlsStream<TcpStream>;

/// The dialling end of such a connection, on whatever carries it.
pub(crate) type TlsClientStream<S> = tokio_rustls::client::TlsStream<S>;

/// Names of one certificate that are looked up at most.
const LOOK_UPS: usize = 16;

/// Opens TLS on connections that others have dialled.
#[derive(Clone)]
pub(crate) struct Acceptor(Arc<Reloading<rustls::ServerConfig>>);

impl Acceptor {
    /// Reads the certificates; blocks.
    pub(crate) fn new(config: &TlsConfig) -> Result<Self, TlsError> {
        Reloading::new(config, build::server).map(Acceptor)
    }

    pub(crate) async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream> {
        let acceptor = TlsAcceptor::from(self.0.current().await);
        acceptor.accept(stream).await.map(TlsStream::Server)
    }

    /// The same for a connection of which there may be very many. What came with the handshake is put into `input`.
    pub(crate) async fn accept_socket(&self, stream: TcpStream, input: &mut BytesMut) -> io::Result<Box<TlsSocket>> {
        TlsSocket::accept(self.0.current().await, stream, input).await
    }
}

/// Opens TLS on connections that were dialled here.
#[derive(Clone)]
pub(crate) struct Dialler(Arc<Reloading<rustls::ClientConfig>>);

impl Dialler {
    /// Reads the certificates; blocks.
    pub(crate) fn new(config: &TlsConfig) -> Result<Self, TlsError> {
        Reloading::new(config, build::client).map(Dialler)
    }

    /// `host` is the name or the address that was dialled.
    pub(crate) async fn open<S>(&self, stream: S, host: &str) -> io::Result<TlsClientStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let connector = TlsConnector::from(self.0.current().await);
        connector.connect(name, stream).await.map_err(|error| match error.kind() {
            kind @ (io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
                io::Error::new(kind, TlsFailure::Closed)
            }
            _ => error,
        })
    }
}

impl std::fmt::Debug for Dialler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Dialler")
    }
}

/// The certificate that the other end has shown.
pub(crate) fn shown(stream: &TlsStream) -> Option<&CertificateDer<'static>> {
    stream.get_ref().1.peer_certificates()?.first()
}

/// Who the owner of a certificate is, for access lists: the subject as Java writes it, or the first URI among the alternative names.
pub(crate) fn identity(certificate: &CertificateDer<'_>, by_uri: bool) -> Option<String> {
    let certificate = Certificate::read(certificate)?;
    if by_uri { certificate.uri() } else { Some(certificate.subject()) }
}

/// Whether a certificate is for a machine that has dialled: for its address, for one of these hosts, or for a name that leads to the address.
pub(crate) async fn is_for(certificate: &CertificateDer<'_>, address: IpAddr, hosts: &[String]) -> bool {
    let names = Certificate::read(certificate).map(|certificate| certificate.names()).unwrap_or_default();
    names.have(&address.to_string()) || hosts.iter().any(|host| names.have(host)) || lead_to(&names, address).await
}

async fn lead_to(names: &Names, address: IpAddr) -> bool {
    for name in names.to_look_up().take(LOOK_UPS) {
        // A name that leads nowhere says nothing.
        if let Ok(mut found) = lookup_host((name, 0)).await
            && found.any(|found| found.ip().to_canonical() == address.to_canonical())
        {
            return true;
        }
    }
    false
}
