//! TLS on the HTTP port. As in the reference, it has the certificates that members show each other.

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpStream;

use crate::server::{Context, ServerConfig, secure};
use crate::tls::{Acceptor, ClientAuth, TlsConfig, TlsError, TlsFailure, TlsStream, shown};
use crate::wire::Id;

pub(super) struct Https {
    acceptor: Acceptor,
    is_forced: bool,
}

impl Https {
    /// Reads the certificates; blocks.
    pub(super) fn new(config: &ServerConfig) -> Result<Self, TlsError> {
        let client_auth = if config.admin.need_client_auth { ClientAuth::Need } else { ClientAuth::None };
        let acceptor = Acceptor::new(&TlsConfig { client_auth, ..config.tls.members.clone() })?;
        Ok(Https { acceptor, is_forced: config.admin.force_https })
    }

    /// Whether this connection must or wants to speak TLS.
    pub(super) async fn is_for(&self, stream: &TcpStream) -> io::Result<bool> {
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(self.is_forced || first == [secure::HANDSHAKE])
    }

    /// The open connection, and who the client is by its certificate.
    pub(super) async fn accept(
        &self,
        context: &Context,
        stream: TcpStream,
        remote: SocketAddr,
    ) -> io::Result<(TlsStream, Vec<Id>)> {
        let stream = self.acceptor.accept(stream).await.inspect_err(|error| {
            let why = TlsFailure::of(error).map_or_else(|| error.to_string(), |failure| failure.to_string());
            tracing::warn!(%remote, "refusing a TLS handshake on the HTTP port: {why}");
        })?;
        let ids = secure::ids(context, shown(&stream));
        Ok((stream, ids))
    }
}
