//! Why a host gave no session. It never opens a connection.

use std::fmt;
use std::io;

#[cfg(feature = "tls")]
use crate::tls::TlsFailure;
use crate::wire::Zxid;

/// Why a host gave no session; see [`Status::connect_failure`](super::Status::connect_failure).
///
/// The order says how much a failure tells: of several hosts, the one that came nearest to a session says most about what is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ConnectFailure {
    /// Nobody answered the attempt to open a connection in time.
    TimedOut,
    /// Nobody listens there.
    Refused,
    /// The system says something else.
    Io(io::ErrorKind),
    /// The host's name leads to no address.
    UnknownHost,
    /// The connection was opened, and the request for a session was not answered in time: the server hangs, or has too much to do.
    Silent,
    /// The two ends do not agree on TLS.
    #[cfg(feature = "tls")]
    Tls(TlsFailure),
    /// The server speaks TLS at this port, and the client does not.
    TlsRequired,
    /// The client got no Kerberos ticket for the server; its log says why.
    #[cfg(feature = "kerberos")]
    NoTicket,
    /// What was answered is not the protocol.
    Unreadable,
    /// The server closed the connection instead of giving a session. Servers do so while they have no quorum, when they have too many connections
    /// from one address, and when they are behind what the client has seen: where it can, the client asks which it is.
    Closed,
    /// The server has no quorum, or has not found its leader yet.
    NoQuorum,
    /// The server's data are older than what the client has seen, and end with this zxid: they were lost or restored from a backup, or another
    /// service answers there. Such a server refuses the session until it has caught up, which may be never; a new session takes the data as
    /// they are ([`Client::reopen`](super::Client::reopen)).
    Behind(Zxid),
}

/// Why one host gave no session.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct HostFailure {
    /// The host and its port, as the connect string names them.
    pub host: String,
    /// What came of the last attempt.
    pub failure: ConnectFailure,
}

impl fmt::Display for HostFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.host, self.failure)
    }
}

impl ConnectFailure {
    /// What an error means for the attempt to open a connection.
    pub(super) fn of_opening(error: &io::Error) -> Self {
        #[cfg(feature = "tls")]
        if let Some(failure) = TlsFailure::of(error) {
            return Self::Tls(failure);
        }
        #[cfg(feature = "kerberos")]
        if matches!(error.get_ref(), Some(error) if error.is::<crate::kerberos::KerberosError>()) {
            return Self::NoTicket;
        }
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Self::Refused,
            io::ErrorKind::TimedOut => Self::TimedOut,
            // Nothing but a name can be missing before there is a connection.
            io::ErrorKind::NotFound => Self::UnknownHost,
            kind => Self::Io(kind),
        }
    }

    /// Whether it is the reason for which a server closes connections.
    pub(super) fn explains_closing(self) -> bool {
        matches!(self, Self::NoQuorum | Self::Behind(_))
    }

    /// What an error means on a connection that waits for its session.
    pub(super) fn of_handshake(error: &io::Error) -> Self {
        // What a server says of the client's certificate may come only now.
        #[cfg(feature = "tls")]
        if let Some(failure) = TlsFailure::of(error) {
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
            Self::TimedOut => "nobody answers there",
            Self::Refused => "connection refused",
            Self::Io(kind) => return kind.fmt(f),
            #[cfg(feature = "tls")]
            Self::Tls(failure) => return failure.fmt(f),
            Self::TlsRequired => "the server speaks TLS at this port: give the client its settings (`tls`, zookeeper.client.secure), or use clientPort",
            #[cfg(feature = "kerberos")]
            Self::NoTicket => "no Kerberos ticket for the server: run kinit, or check keyTab and zookeeper.server.principal",
            Self::UnknownHost => "the host name leads to no address",
            Self::Silent => "a server accepts connections, and does not answer",
            Self::Unreadable => "what answers there does not speak the protocol",
            Self::Closed => "a server closed the connection",
            Self::NoQuorum => "the server has no quorum",
            Self::Behind(zxid) => {
                return write!(
                    f,
                    "the server's data are older than what this client has seen, and end at {zxid}: lost, or restored?"
                );
            }
        })
    }
}
