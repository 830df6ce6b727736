//! TLS on the client ports: handshake limits, handshake timeouts and client identification by certificate.

#[cfg(feature = "tls")]
mod handshake_limiter;
#[cfg(not(feature = "tls"))]
mod off;
#[cfg(feature = "tls")]
mod on;

#[cfg(not(feature = "tls"))]
pub(crate) use off::ClientTlsAcceptor;
#[cfg(feature = "tls")]
pub(crate) use on::ClientTlsAcceptor;
#[cfg(all(feature = "tls", feature = "admin"))]
pub(crate) use on::{TLS_HANDSHAKE_BYTE, ids};

use bytes::BytesMut;

use super::socket::AcceptedClientSocket;
use crate::wire::Id;

/// The protocols that a client port accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientPortTlsMode {
    /// Plaintext only.
    Plain,
    /// TLS only.
    Tls,
    /// Plaintext or TLS, detected from the first byte (`client.portUnification`).
    Unified,
}

/// A connection that has finished any TLS handshake and is ready for the connect request.
pub(crate) struct PostTlsClientConnection {
    pub(crate) socket: AcceptedClientSocket,
    /// Application data that was already received during the handshake.
    pub(crate) input: BytesMut,
    /// The identities from the client's certificate.
    pub(crate) ids: Vec<Id>,
}

impl PostTlsClientConnection {
    /// Returns a connection that does not use TLS.
    pub(crate) fn plain(stream: tokio::net::TcpStream) -> Self {
        PostTlsClientConnection { socket: AcceptedClientSocket::Plain(stream), input: BytesMut::new(), ids: Vec::new() }
    }
}
