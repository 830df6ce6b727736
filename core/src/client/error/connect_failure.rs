//! Classification of failed connection attempts.

use std::{fmt, io};

use crate::wire::Zxid;

#[cfg(feature = "tls")]
use crate::security::tls::TlsHandshakeFailureReason;

/// The reason a host did not establish a session. See
/// [`SessionStatus::connect_failure`](crate::client::SessionStatus::connect_failure).
///
/// Variants are ordered from least to most informative. If several hosts fail, the greatest failure is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ConnectFailure {
    /// The connection attempt timed out, or was still in progress when the client moved on to the next host.
    TimedOut,
    /// The connection was refused.
    Refused,
    /// Another I/O error occurred.
    Io(io::ErrorKind),
    /// The host name could not be resolved.
    UnknownHost,
    /// The connection was accepted, but the handshake timed out. The server is hung or overloaded.
    HandshakeTimedOut,
    /// The TLS handshake failed.
    #[cfg(feature = "tls")]
    Tls(TlsHandshakeFailureReason),
    /// The server expects TLS on this port, but the client is not configured for it.
    TlsRequired,
    /// The client could not get a Kerberos ticket for the server. The reason is logged.
    #[cfg(feature = "kerberos")]
    NoTicket,
    /// The response was not valid ZooKeeper protocol.
    InvalidResponse,
    /// The server closed the connection during the handshake.
    ///
    /// Servers do this when they have no quorum, have too many connections from one address, or are behind the client's
    /// last seen zxid. The client tries to find the exact reason with `srvr`.
    Closed,
    /// The server has no quorum, or has not found its leader yet.
    NoQuorum,
    /// The server's last zxid, given here, is lower than the client's last seen zxid.
    ///
    /// The data was lost or restored from a backup, or a different ensemble runs at this address. The server refuses
    /// the session until it catches up, which may never happen. A new client accepts the older data.
    Behind(Zxid),
}

/// A host and the reason it did not establish a session.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct HostConnectFailure {
    /// The host and port, as in the connect string.
    pub host: String,
    /// The outcome of the most recent attempt.
    pub failure: ConnectFailure,
}

impl fmt::Display for HostConnectFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.host, self.failure)
    }
}

impl ConnectFailure {
    /// Classifies an error that occurred while opening a connection.
    pub(crate) fn from_connect_error(error: &io::Error) -> Self {
        #[cfg(feature = "tls")]
        if let Some(failure) = TlsHandshakeFailureReason::from_io_error(error) {
            return Self::Tls(failure);
        }
        #[cfg(feature = "kerberos")]
        if matches!(error.get_ref(), Some(error) if error.is::<crate::security::kerberos::KerberosError>()) {
            return Self::NoTicket;
        }
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Self::Refused,
            io::ErrorKind::TimedOut => Self::TimedOut,
            // The connector reports name resolution failures as `NotFound`.
            io::ErrorKind::NotFound => Self::UnknownHost,
            kind => Self::Io(kind),
        }
    }

    /// Returns whether this failure explains why a server closes connections. Only a `srvr` probe finds such a reason.
    pub(crate) fn is_close_reason(self) -> bool {
        matches!(self, Self::NoQuorum | Self::Behind(_))
    }

    /// Classifies an error that occurred during the session handshake.
    pub(crate) fn from_handshake_error(error: &io::Error) -> Self {
        // The server's rejection of the client certificate may arrive only after the TLS handshake.
        #[cfg(feature = "tls")]
        if let Some(failure) = TlsHandshakeFailureReason::from_io_error(error) {
            return Self::Tls(failure);
        }
        match error.kind() {
            io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::BrokenPipe => Self::Closed,
            kind => Self::Io(kind),
        }
    }
}

impl fmt::Display for ConnectFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TimedOut => "connection timed out",
            Self::Refused => "connection refused",
            Self::Io(kind) => return kind.fmt(f),
            #[cfg(feature = "tls")]
            Self::Tls(failure) => return failure.fmt(f),
            Self::TlsRequired => {
                "the server expects TLS on this port: enable TLS in the client (`tls`, \
                 zookeeper.client.secure), or use clientPort"
            }
            #[cfg(feature = "kerberos")]
            Self::NoTicket => {
                "no Kerberos ticket for the server: run kinit, or check keyTab and \
                 zookeeper.server.principal"
            }
            Self::UnknownHost => "cannot resolve the host name",
            Self::HandshakeTimedOut => "the server accepted the connection but did not respond",
            Self::InvalidResponse => "the response is not ZooKeeper protocol",
            Self::Closed => "the server closed the connection",
            Self::NoQuorum => "the server has no quorum",
            Self::Behind(zxid) => {
                return write!(
                    f,
                    "the server is behind this client: its last zxid is {zxid}; its data may have been lost \
                     or restored from a backup"
                );
            }
        })
    }
}
