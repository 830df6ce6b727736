//! TLS on the ports for clients: who may begin a handshake, how long it may take, and who the client is by its certificate. It never knows
//! what is said afterwards.

#[cfg(feature = "tls")]
mod handshakes;
#[cfg(not(feature = "tls"))]
mod off;
#[cfg(feature = "tls")]
mod on;

#[cfg(not(feature = "tls"))]
pub(super) use off::ClientTls;
#[cfg(feature = "tls")]
pub(super) use on::ClientTls;
#[cfg(all(feature = "tls", feature = "admin"))]
pub(super) use on::{HANDSHAKE, ids};

use bytes::BytesMut;

use super::socket::Socket;
use crate::wire::Id;

/// What is spoken at a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Door {
    /// Everything in clear.
    Plain,
    /// TLS alone.
    Tls,
    /// Either: the first byte decides (`client.portUnification`).
    Either,
}

/// A connection on which a session may be asked for.
pub(super) struct Opened {
    pub(super) socket: Socket,
    /// What has come already.
    pub(super) input: BytesMut,
    /// Who the client has proved to be.
    pub(super) ids: Vec<Id>,
}
