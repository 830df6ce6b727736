//! Errors from rendering a page or applying a change. The messages are shown to the user.

use hyper::StatusCode;

use crate::server::context::actions::OperatorActionError;
use crate::wire::ErrorCode;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ConsoleError {
    #[error(
        "The console does not answer under this host name. Use the server's address, or add the name to console.hosts."
    )]
    UnknownHost,
    #[error("This form did not come from the console, or belongs to an earlier login. Load the page again.")]
    CsrfCheckFailed,
    #[error("This console is read-only. Set console.writable=true in zoo.cfg to allow changes.")]
    ReadOnly,
    #[error("Log in first, as a user that this server accepts.")]
    LoginRequired,
    #[error(
        "This console is on the network. Log in as the super user, as a SASL user or with a certificate, or set \
         console.anonymous=true in zoo.cfg."
    )]
    VerifiedLoginRequired,
    #[error("Only the super user may do this. Log in as the super user.")]
    SuperUserRequired,
    #[error("{0}")]
    Action(OperatorActionError),
    #[error("The user name or the password is wrong.")]
    BadCredentials,
    #[error(
        "This server does not accept this kind of login. Log in as its clients must, such as with a certificate or as \
         a SASL user."
    )]
    InsufficientLogin,
    #[error("There is no {0}.")]
    NotFound(String),
    #[error("The ACL of {0} does not let you read it. Log in as a user with READ permission.")]
    Unreadable(String),
    #[error("To see this list, log in as the super user, or add {0} to 4lw.commands.whitelist in zoo.cfg.")]
    NotWhitelisted(&'static str),
    #[error("{0}")]
    Invalid(String),
    #[error("The request exceeds the server's size limit (jute.maxbuffer).")]
    RequestTooLarge,
    #[error("This recipe has too many znodes to display. Browse them in the tree instead.")]
    TooManyZnodes,
    #[error("Nothing was changed: {why} ({0}).", why = reason(*.0))]
    Refused(ErrorCode),
    #[error("Nothing was changed: this member is not serving clients. Try again, or use another member's console.")]
    NotServing,
    #[error(
        "No response was received, so the change may or may not have been applied. Check the znode before you retry."
    )]
    OutcomeUnknown,
    #[error("Cannot log in: the system's random number generator failed.")]
    RngFailed,
    #[error("The server is stopping.")]
    Stopping,
}

impl ConsoleError {
    /// Returns true if logging in as another user may help.
    pub(super) fn needs_login(&self) -> bool {
        matches!(
            self,
            Self::LoginRequired
                | Self::VerifiedLoginRequired
                | Self::SuperUserRequired
                | Self::Unreadable(_)
                | Self::NotWhitelisted(_)
        )
    }

    pub(super) fn status(&self) -> StatusCode {
        match self {
            Self::UnknownHost => StatusCode::MISDIRECTED_REQUEST,
            Self::CsrfCheckFailed
            | Self::ReadOnly
            | Self::LoginRequired
            | Self::VerifiedLoginRequired
            | Self::SuperUserRequired
            | Self::Action(OperatorActionError { code: ErrorCode::NoAuth, .. })
            | Self::BadCredentials
            | Self::InsufficientLogin
            | Self::Unreadable(_)
            | Self::NotWhitelisted(_)
            | Self::Refused(ErrorCode::NoAuth) => StatusCode::FORBIDDEN,
            Self::NotFound(_) => StatusCode::NOT_FOUND,
            Self::Invalid(_) | Self::TooManyZnodes => StatusCode::BAD_REQUEST,
            Self::RequestTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Refused(_) | Self::Action(_) => StatusCode::CONFLICT,
            Self::NotServing | Self::OutcomeUnknown | Self::RngFailed | Self::Stopping => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        }
    }
}

fn reason(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::NoAuth => "the ACL does not let you do this",
        ErrorCode::BadVersion => {
            "the znode was modified after you opened this form. Copy your input and reopen the form"
        }
        ErrorCode::NoNode => "the znode no longer exists",
        ErrorCode::NodeExists => "a znode with this name already exists",
        ErrorCode::NotEmpty => "the znode has children. `menagerie cli deleteall` removes a subtree",
        ErrorCode::NoChildrenForEphemerals => "an ephemeral znode cannot have children",
        ErrorCode::InvalidAcl => "the ACL names a scheme or an id that this server does not know",
        ErrorCode::QuotaExceeded => "a hard quota would be exceeded",
        _ => "the server refused it",
    }
}
