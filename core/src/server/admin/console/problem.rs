//! Why a page cannot be shown or a change is not made, in words for the visitor.

use hyper::StatusCode;

use crate::wire::ErrorCode;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Problem {
    #[error(
        "The console does not answer under this host name. Use the server's address, or add the name to console.hosts."
    )]
    UnknownHost,
    #[error("This form did not come from the console, or belongs to an earlier login. Load the page again.")]
    Forged,
    #[error("This console is read-only. console.writable=true in zoo.cfg lets it make changes.")]
    ReadOnly,
    #[error("Log in first, as a user that this server accepts.")]
    LoginNeeded,
    #[error("The user name or the password is wrong.")]
    WrongLogin,
    #[error("There is no {0}.")]
    Missing(String),
    #[error("The ACL of {0} does not let you read it. Log in as a user that it names.")]
    Unreadable(String),
    #[error("To see this list, log in as the super user, or add {0} to 4lw.commands.whitelist in zoo.cfg.")]
    Unlisted(&'static str),
    #[error("{0}")]
    Invalid(String),
    #[error("This is more than the server takes in one request (jute.maxbuffer).")]
    TooLong,
    #[error("This recipe has too many znodes to put them in order. The tree shows them page by page.")]
    TooMany,
    #[error("Nothing was changed: {why} ({0}).", why = reason(*.0))]
    Refused(ErrorCode),
    #[error("Nothing was changed: this member does not serve clients now. Try again, or use another member's console.")]
    NotServing,
    #[error("No answer came, and the change may have been made. Look at the znode before you try again.")]
    Unanswered,
    #[error("The system gives no random numbers, so nobody can log in.")]
    NoRandomness,
    #[error("The server is stopping.")]
    Stopping,
}

impl Problem {
    pub(super) fn status(&self) -> StatusCode {
        match self {
            Self::UnknownHost => StatusCode::MISDIRECTED_REQUEST,
            Self::Forged
            | Self::ReadOnly
            | Self::LoginNeeded
            | Self::WrongLogin
            | Self::Unreadable(_)
            | Self::Unlisted(_)
            | Self::Refused(ErrorCode::NoAuth) => StatusCode::FORBIDDEN,
            Self::Missing(_) => StatusCode::NOT_FOUND,
            Self::Invalid(_) | Self::TooMany => StatusCode::BAD_REQUEST,
            Self::TooLong => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Refused(_) => StatusCode::CONFLICT,
            Self::NotServing | Self::Unanswered | Self::NoRandomness | Self::Stopping => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        }
    }
}

fn reason(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::NoAuth => "the ACL does not let you do this",
        ErrorCode::BadVersion => {
            "somebody changed the znode after you opened this form. Copy what you typed, and open it again"
        }
        ErrorCode::NoNode => "the znode is gone",
        ErrorCode::NodeExists => "there is a znode of this name already",
        ErrorCode::NotEmpty => "the znode has children. `menagerie cli deleteall` removes a subtree",
        ErrorCode::NoChildrenForEphemerals => "an ephemeral znode cannot have children",
        ErrorCode::InvalidAcl => "the ACL names a scheme or an id that this server does not know",
        ErrorCode::QuotaExceeded => "a hard quota would be exceeded",
        _ => "the server refused it",
    }
}
