//! The client's error type. It is opaque and inspected through methods, so new causes are not a breaking change.

pub(crate) mod connect_failure;
pub(crate) mod unavailable;

use std::fmt;
use std::sync::Arc;

use super::{ClientUnavailableReason, SessionState};
use crate::wire::jute::DecodeError;
use crate::wire::{ErrorCode, OpCode};

/// The error returned by client operations. Cheap to clone.
///
/// Use [`Error::is_no_node`] and similar methods for server error codes, and [`Error::is_connection_loss`],
/// [`Error::is_session_expired`] and [`Error::is_closed`] for session failures. Check [`Error::may_have_applied`]
/// before retrying a write.
#[derive(Clone)]
pub struct Error {
    inner: Arc<ErrorInner>,
}

struct ErrorInner {
    cause: ClientErrorCause,
    op: Option<OpCode>,
    path: Option<Box<str>>,
    request_bytes: usize,
}

/// The internal cause of an [`Error`].
#[derive(Debug, Clone)]
pub(super) enum ClientErrorCause {
    /// The server returned an error code.
    Code { code: ErrorCode, write: bool },
    /// One operation of a multi failed, so none was applied.
    Multi { index: usize, code: ErrorCode, codes: Arc<[ErrorCode]> },
    /// The connection was lost before the reply arrived.
    ConnectionLoss { may_have_applied: bool, reason: Option<Arc<str>> },
    /// A server reported that the session has expired.
    SessionExpired,
    /// The session has expired, but the handle that made the call moves to a new session, so a retry can succeed.
    SessionReplaced,
    /// The client was closed.
    Closed,
    /// Authentication failed.
    AuthFailed,
    /// Every host refused the connection or could not be resolved.
    Refused(Box<ClientUnavailableReason>),
    /// No session was established within the connect timeout.
    Timeout { reason: Option<Box<ClientUnavailableReason>> },
    /// NONODE because the chroot of the connect string does not exist.
    NoChroot(Box<ClientUnavailableReason>),
    /// The reply could not be decoded.
    MalformedReply { error: DecodeError, write: bool },
    /// Text inside the reply could not be parsed.
    MalformedText { expected: Box<str>, write: bool },
    /// The arguments or the client's settings were invalid, so nothing was sent.
    Invalid(Box<str>),
    /// The operation is an extension that the connected server does not have, so it was not sent.
    NotMenagerie,
}

impl ClientErrorCause {
    /// Returns the cause that calls fail with after the session has ended in `state`.
    pub(super) fn from_final_state(state: SessionState) -> Self {
        match state {
            SessionState::Expired => ClientErrorCause::SessionExpired,
            SessionState::AuthFailed => ClientErrorCause::AuthFailed,
            _ => ClientErrorCause::Closed,
        }
    }
}

impl Error {
    pub(super) fn new(cause: ClientErrorCause) -> Self {
        Error { inner: Arc::new(ErrorInner { cause, op: None, path: None, request_bytes: 0 }) }
    }

    pub(super) fn invalid(message: impl fmt::Display) -> Self {
        Self::new(ClientErrorCause::Invalid(message.to_string().into()))
    }

    /// Creates an error whose message names the operation and path.
    pub(super) fn for_call(cause: ClientErrorCause, op: OpCode, path: &str) -> Self {
        Self::for_request(cause, op, path, 0)
    }

    /// Like [`Error::for_call`], but also records the size of the request.
    pub(super) fn for_request(cause: ClientErrorCause, op: OpCode, path: &str, request_bytes: usize) -> Self {
        Error { inner: Arc::new(ErrorInner { cause, op: Some(op), path: Some(path.into()), request_bytes }) }
    }

    /// Returns the size of the failed request as `jute.maxbuffer` counts it, or 0 if the size was not recorded.
    #[doc(hidden)]
    pub fn request_bytes(&self) -> usize {
        self.inner.request_bytes
    }

    /// Returns a BADARGUMENTS error for the same call, for a caller that has found the request to be too large.
    #[doc(hidden)]
    #[must_use]
    pub fn to_too_large(&self) -> Self {
        let (op, path, request_bytes) = (self.inner.op, self.inner.path.clone(), self.inner.request_bytes);
        let message = format!(
            "the server closes the connection on a request of {request_bytes} bytes, probably because of its \
             jute.maxbuffer; send less data or raise that limit"
        );
        let cause = ClientErrorCause::Invalid(message.into());
        Error { inner: Arc::new(ErrorInner { cause, op, path, request_bytes }) }
    }

    /// Returns the client path of the failed call, if it has one. For a multi, this is the path of the operation that
    /// failed. May return `None` if the client rejected the arguments of a multi.
    pub fn path(&self) -> Option<&str> {
        self.inner.path.as_deref().filter(|path| !path.is_empty())
    }

    /// Returns the error message without the operation and path prefix.
    pub fn reason(&self) -> impl fmt::Display + '_ {
        &self.inner.cause
    }

    /// Returns the ZooKeeper error code.
    ///
    /// Client-side failures also have a code if the protocol defines one, such as connection loss, bad arguments or a
    /// timeout. Returns `None` for a closed client and for refused connections.
    pub fn code(&self) -> Option<ErrorCode> {
        match &self.inner.cause {
            ClientErrorCause::Code { code, .. } | ClientErrorCause::Multi { code, .. } => Some(*code),
            ClientErrorCause::ConnectionLoss { .. } => Some(ErrorCode::ConnectionLoss),
            ClientErrorCause::NoChroot(_) => Some(ErrorCode::NoNode),
            ClientErrorCause::SessionExpired | ClientErrorCause::SessionReplaced => Some(ErrorCode::SessionExpired),
            ClientErrorCause::AuthFailed => Some(ErrorCode::AuthFailed),
            ClientErrorCause::Timeout { .. } => Some(ErrorCode::OperationTimeout),
            ClientErrorCause::MalformedReply { .. } | ClientErrorCause::MalformedText { .. } => {
                Some(ErrorCode::MarshallingError)
            }
            ClientErrorCause::Invalid(_) => Some(ErrorCode::BadArguments),
            ClientErrorCause::NotMenagerie => Some(ErrorCode::Unimplemented),
            ClientErrorCause::Closed | ClientErrorCause::Refused(_) => None,
        }
    }

    /// Returns the usual cause and the next step if the message gives only the name of the server's error code.
    #[doc(hidden)]
    pub fn advice(&self) -> Option<&'static str> {
        match &self.inner.cause {
            ClientErrorCause::Code { code, .. } | ClientErrorCause::Multi { code, .. } => code.advice(),
            _ => None,
        }
    }

    /// Returns `true` if the znode does not exist.
    pub fn is_no_node(&self) -> bool {
        self.code() == Some(ErrorCode::NoNode)
    }

    /// Returns `true` if the znode already exists.
    pub fn is_node_exists(&self) -> bool {
        self.code() == Some(ErrorCode::NodeExists)
    }

    /// Returns `true` if the znode's version did not match the expected version.
    pub fn is_bad_version(&self) -> bool {
        self.code() == Some(ErrorCode::BadVersion)
    }

    /// Returns `true` if the znode has children.
    pub fn is_not_empty(&self) -> bool {
        self.code() == Some(ErrorCode::NotEmpty)
    }

    /// Returns `true` if the connection was lost before the reply arrived.
    ///
    /// The session may still be alive. Check [`Error::may_have_applied`] before retrying a write.
    pub fn is_connection_loss(&self) -> bool {
        self.code() == Some(ErrorCode::ConnectionLoss)
    }

    /// Returns `true` if a server reported that the session has expired. Its ephemeral znodes and watches are gone.
    /// The call was not applied.
    ///
    /// Later calls go to a new session, unless the handle is [bound](crate::client::Client::bind_session) or the client
    /// has a [single session](crate::client::ClientBuilder::single_session).
    pub fn is_session_expired(&self) -> bool {
        self.code() == Some(ErrorCode::SessionExpired)
    }

    /// Returns `true` if the client was closed, for example by [`Client::close`](crate::client::Client::close), by
    /// dropping its last clone, or by the shutdown of its runtime.
    pub fn is_closed(&self) -> bool {
        matches!(self.inner.cause, ClientErrorCause::Closed)
    }

    /// Returns `true` if authentication failed. The client can no longer be used.
    pub fn is_auth_failed(&self) -> bool {
        self.code() == Some(ErrorCode::AuthFailed)
    }

    /// Returns `true` if a read-only server rejected the write. See
    /// [`ClientBuilder::allow_read_only`](crate::client::ClientBuilder::allow_read_only).
    ///
    /// The write was not applied. It may succeed once the client has found a read-write server.
    pub fn is_read_only(&self) -> bool {
        self.code() == Some(ErrorCode::NotReadOnly)
    }

    /// Returns `true` if [connecting](crate::client::ClientBuilder::connect) failed because every host refused the
    /// connection or could not be resolved.
    ///
    /// [`Error::unavailable_reason`] has the details per host. To wait for servers that start later, use
    /// [`ClientBuilder::wait_for_servers`](crate::client::ClientBuilder::wait_for_servers).
    pub fn is_refused(&self) -> bool {
        matches!(self.inner.cause, ClientErrorCause::Refused(_))
    }

    /// Returns `true` if no session was established within
    /// [`ClientBuilder::connect_timeout`](crate::client::ClientBuilder::connect_timeout), or the request timed out on
    /// the server.
    pub fn is_timeout(&self) -> bool {
        matches!(self.code(), Some(ErrorCode::OperationTimeout | ErrorCode::RequestTimeout))
    }

    /// Returns the client-wide condition behind this error, if any: no server is available, or the chroot does not
    /// exist.
    pub fn unavailable_reason(&self) -> Option<&ClientUnavailableReason> {
        match &self.inner.cause {
            ClientErrorCause::Timeout { reason } => reason.as_deref(),
            ClientErrorCause::NoChroot(reason) | ClientErrorCause::Refused(reason) => Some(reason),
            _ => None,
        }
    }

    /// Returns `true` if and only if a write was sent and its outcome is unknown.
    ///
    /// The write may have been applied, may be applied later, or may never be applied. Unless it is idempotent, read
    /// the state before retrying it.
    pub fn may_have_applied(&self) -> bool {
        match &self.inner.cause {
            ClientErrorCause::ConnectionLoss { may_have_applied, .. } => *may_have_applied,
            ClientErrorCause::MalformedReply { write, .. } | ClientErrorCause::MalformedText { write, .. } => *write,
            ClientErrorCause::Code { code, write } => {
                *write
                    && matches!(
                        code,
                        ErrorCode::ConnectionLoss
                            | ErrorCode::OperationTimeout
                            | ErrorCode::RequestTimeout
                            | ErrorCode::SystemError
                    )
            }
            _ => false,
        }
    }

    /// Returns `true` if the call may succeed when retried: the connection was lost or refused, the operation timed
    /// out, the server is overloaded or read-only, or the session has expired and the handle has moved to a new one.
    ///
    /// For writes, also check [`Error::may_have_applied`].
    pub fn is_retryable(&self) -> bool {
        self.is_connection_loss()
            || self.is_refused()
            || self.is_timeout()
            || self.is_read_only()
            || matches!(self.inner.cause, ClientErrorCause::SessionReplaced)
            || self.code() == Some(ErrorCode::ThrottledOp)
    }

    /// For a failed multi, returns the zero-based index and error code of the operation that failed.
    ///
    /// [`Error::path`] returns that operation's path. None of the operations was applied.
    pub fn multi_failure(&self) -> Option<(usize, ErrorCode)> {
        match self.inner.cause {
            ClientErrorCause::Multi { index, code, .. } => Some((index, code)),
            _ => None,
        }
    }

    /// For a failed multi, returns the result code of each operation, in order.
    ///
    /// Operations before the failed one were rolled back and have [`ErrorCode::Ok`]. Operations after it were not
    /// attempted and have [`ErrorCode::RuntimeInconsistency`].
    pub fn multi_codes(&self) -> Option<&[ErrorCode]> {
        match &self.inner.cause {
            ClientErrorCause::Multi { codes, .. } => Some(codes),
            _ => None,
        }
    }
}

/// Shows the error message, because `Debug` is used to print an error returned from `main`.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Error").field(&self.to_string()).finish()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.inner.op, self.path()) {
            (Some(op), Some(path)) => write!(f, "{op:?} {path}: ")?,
            (Some(op), None) => write!(f, "{op:?}: ")?,
            (None, Some(path)) => write!(f, "{path}: ")?,
            (None, None) => {}
        }
        self.inner.cause.fmt(f)
    }
}

impl fmt::Display for ClientErrorCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClientErrorCause::Code { code: code @ ErrorCode::SessionClosedRequireSaslAuth, .. } => {
                write!(
                    f,
                    "{code}: the server requires authentication (enforce.auth.schemes): configure the client \
                     with `sasl` or a JAAS file"
                )
            }
            ClientErrorCause::Code { code, .. } => write!(f, "{code}"),
            ClientErrorCause::Multi { index, code, .. } => {
                write!(f, "{code}, in operation {index} of a multi, counted from 0: none was applied")
            }
            ClientErrorCause::ConnectionLoss { may_have_applied, reason } => {
                write!(f, "connection lost before the reply")?;
                reason.iter().try_for_each(|reason| write!(f, " ({reason})"))?;
                f.write_str(if *may_have_applied { "; the write may have been applied" } else { "" })
            }
            ClientErrorCause::NoChroot(reason) => write!(f, "{}: {reason}", ErrorCode::NoNode),
            ClientErrorCause::SessionExpired | ClientErrorCause::SessionReplaced => {
                write!(f, "the session has expired")
            }
            ClientErrorCause::Closed => write!(f, "the client is closed"),
            ClientErrorCause::AuthFailed => {
                write!(f, "the credentials were refused: check the scheme, the user and the password, or the JAAS file")
            }
            ClientErrorCause::Refused(reason) => write!(f, "{reason}"),
            ClientErrorCause::Timeout { reason: None } => write!(f, "no session within the connect timeout"),
            ClientErrorCause::Timeout { reason: Some(reason) } => {
                write!(f, "no session within the connect timeout: {reason}")
            }
            ClientErrorCause::MalformedReply { error, .. } => write!(f, "unreadable reply: {error}"),
            ClientErrorCause::MalformedText { expected, .. } => write!(f, "unreadable reply, expected {expected}"),
            ClientErrorCause::Invalid(message) => write!(f, "{message}"),
            ClientErrorCause::NotMenagerie => {
                write!(f, "the server runs ZooKeeper, which lacks this operation: connect to a Menagerie member")
            }
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match &self.inner.cause {
            ClientErrorCause::MalformedReply { error, .. } => Some(error),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_that_was_sent_may_have_been_applied() {
        let lost = |may_have_applied| Error::new(ClientErrorCause::ConnectionLoss { may_have_applied, reason: None });
        assert!(lost(true).may_have_applied() && lost(true).is_connection_loss() && lost(true).is_retryable());
        assert!(!lost(false).may_have_applied());
        let code = |code, write| Error::new(ClientErrorCause::Code { code, write });
        assert!(code(ErrorCode::RequestTimeout, true).may_have_applied());
        assert!(!code(ErrorCode::RequestTimeout, false).may_have_applied());
        assert!(!code(ErrorCode::NodeExists, true).may_have_applied());
        assert!(!Error::new(ClientErrorCause::SessionExpired).may_have_applied());
    }

    #[test]
    fn a_message_names_the_operation_and_the_path() {
        let cause = ClientErrorCause::Code { code: ErrorCode::NoNode, write: false };
        assert_eq!(Error::for_call(cause, OpCode::GetData, "/a").to_string(), "GetData /a: NONODE");
        assert_eq!(
            Error::for_call(ClientErrorCause::AuthFailed, OpCode::Auth, "").to_string(),
            "Auth: the credentials were refused: check the scheme, the user and the password, or the JAAS file"
        );
        assert!(Error::new(ClientErrorCause::Closed).code().is_none());
    }

    #[test]
    fn error_is_send_sync_and_clone() {
        fn check<T: Send + Sync + Clone + std::error::Error>() {}
        check::<Error>();
    }
}
