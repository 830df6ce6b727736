//! TLS on the HTTP port. As in ZooKeeper, it uses the quorum certificates (`ssl.quorum.*`).

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpStream;

use crate::security::tls::{
    ClientAuth, ReloadingTlsAcceptor, TlsConfig, TlsConfigError, TlsHandshakeFailureReason, TlsStream, peer_certificate,
};
use crate::server::context::client_tls;
use crate::server::{ServerConfig, ServerContext};
use crate::wire::Id;

pub(super) struct HttpsAcceptor {
    pub(super) acceptor: ReloadingTlsAcceptor,
    is_forced: bool,
}

impl HttpsAcceptor {
    /// Creates the acceptor and loads the certificates. Blocks on file I/O.
    pub(super) fn new(config: &ServerConfig) -> Result<Self, TlsConfigError> {
        let client_auth = if config.admin.need_client_auth { ClientAuth::Need } else { ClientAuth::None };
        let acceptor = ReloadingTlsAcceptor::new(&TlsConfig { client_auth, ..config.tls.members.clone() })?;
        Ok(HttpsAcceptor { acceptor, is_forced: config.admin.force_https })
    }

    /// Returns true if HTTPS is forced or the connection starts with a TLS handshake.
    pub(super) async fn uses_tls(&self, stream: &TcpStream) -> io::Result<bool> {
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(self.is_forced || first == [client_tls::TLS_HANDSHAKE_BYTE])
    }

    /// Performs the handshake. Returns the stream and the identities from the client's certificate.
    pub(super) async fn accept(
        &self,
        context: &ServerContext,
        stream: TcpStream,
        remote: SocketAddr,
    ) -> io::Result<(TlsStream, Vec<Id>)> {
        let stream = self.acceptor.accept(stream).await.inspect_err(|error| {
            let reason = TlsHandshakeFailureReason::describe(error);
            tracing::warn!(%remote, error = %reason, "TLS handshake failed on the HTTP port");
        })?;
        let ids = client_tls::ids(context, peer_certificate(&stream));
        Ok((stream, ids))
    }
}
