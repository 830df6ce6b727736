//! A stub for builds without the `tls` feature. It rejects configurations that enable client TLS.

use std::net::SocketAddr;

use tokio::net::TcpStream;

use super::{ClientPortTlsMode, PostTlsClientConnection};
use crate::security::tls::TlsConfigError;
use crate::server::{ServerConfig, ServerContext, ServerError};

/// An uninhabited stand-in for the client TLS acceptor.
pub(crate) struct ClientTlsAcceptor(!);

impl ClientTlsAcceptor {
    /// Returns `None`, because TLS is not compiled in.
    ///
    /// # Errors
    /// Fails if `config` enables client TLS.
    pub(crate) fn new(config: &ServerConfig) -> Result<Option<Self>, ServerError> {
        if config.tls.accepts_client_tls() {
            Err(ServerError::Tls { prefix: "ssl", error: TlsConfigError::NotBuilt })
        } else {
            Ok(None)
        }
    }

    pub(crate) fn in_progress(&self) -> usize {
        match self.0 {}
    }

    #[expect(clippy::unused_async, reason = "matches the signature of the TLS build")]
    pub(crate) async fn open(
        &self,
        _: &ServerContext,
        _: TcpStream,
        _: SocketAddr,
        _: ClientPortTlsMode,
    ) -> Option<PostTlsClientConnection> {
        match self.0 {}
    }
}
