//! Shell errors, with their messages, hints and exit codes.

use std::{fmt, io};

use menagerie_core::client::{ClientUnavailableReason, Error};
use menagerie_core::wire::{ErrorCode, path};

use super::command::ShellCommand;
use super::parser::CommandParseError;

/// The hint for a missing permission in a command that works on many znodes.
pub(super) const PERMISSION_HINT: &str =
    "`getAcl` shows the ACL of a znode or its parent; `help addauth` lists the ways to log in";

/// An error of a shell command. Its `Display` text may include details and a hint on further lines.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct ShellError(#[from] ShellErrorKind);

#[derive(Debug, thiserror::Error)]
enum ShellErrorKind {
    #[error("{0}")]
    Usage(String),
    #[error("{message}")]
    Server { error: Error, message: String },
    #[error("Node does not exist: {0}")]
    Missing(String),
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    NoConnection(String),
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

/// The exit codes of `menagerie cli`.
pub mod exit_code {
    /// The command succeeded.
    pub const OK: u8 = 0;
    /// The command failed, for example because the znode does not exist, or `diff` found differences.
    pub const REFUSED: u8 = 1;
    /// The command line or a shell command is invalid, or a local file that it names cannot be used.
    pub const USAGE: u8 = 2;
    /// No server was reachable, or the connection or session was lost. The outcome of the command may be unknown.
    pub const NO_CONNECTION: u8 = 3;
}

impl ShellError {
    /// Creates an error for invalid input.
    pub(super) fn usage(detail: impl fmt::Display) -> Self {
        ShellErrorKind::Usage(detail.to_string()).into()
    }

    /// Creates an error for a valid command that was rejected or only partly succeeded.
    pub(super) fn refused(reason: impl fmt::Display) -> Self {
        ShellErrorKind::Refused(reason.to_string()).into()
    }

    /// Creates an error for a session that could not be established or kept connected.
    pub(super) fn no_connection(reason: impl fmt::Display) -> Self {
        ShellErrorKind::NoConnection(reason.to_string()).into()
    }

    /// Creates an error for a client call that failed while `command` ran.
    pub(super) fn from_call(command: &ShellCommand, error: Error) -> Self {
        let path = error.path().or(command.path()).unwrap_or_default();
        let acl_path = match command {
            ShellCommand::Create { .. } | ShellCommand::Delete { .. } => path::parent(path),
            _ => path,
        };
        let message = describe(&error, path) + &hint_line(hint(&error, command, path, acl_path));
        ShellErrorKind::Server { error, message }.into()
    }

    /// Creates an error for a `deleteall` batch that failed at `path`, after earlier batches deleted `deleted` znodes.
    pub(super) fn from_batch(command: &ShellCommand, error: Error, path: &str, deleted: usize) -> Self {
        let before = match deleted {
            0 if error.may_have_applied() => String::new(),
            0 => "\n  nothing was deleted".to_owned(),
            1 => "\n  1 znode was deleted before the failure".to_owned(),
            many => format!("\n  {many} znodes were deleted before the failure"),
        };
        let hint = hint(&error, command, path, path::parent(path));
        let message = describe(&error, path) + &before + &hint_line(hint);
        ShellErrorKind::Server { error, message }.into()
    }

    /// Creates an error for a missing znode. Adds a hint if `reason` shows that the chroot itself is missing.
    pub(super) fn missing(command: &ShellCommand, reason: Option<&ClientUnavailableReason>) -> Self {
        let hint = match reason {
            Some(reason @ ClientUnavailableReason::NoChroot { path, .. }) => Some(missing_chroot_hint(reason, path)),
            _ => None,
        };
        ShellErrorKind::Missing(command.path().unwrap_or_default().to_owned() + &hint_line(hint)).into()
    }

    /// Returns the process exit code for this error.
    pub fn exit_code(&self) -> u8 {
        match &self.0 {
            ShellErrorKind::Usage(_) => exit_code::USAGE,
            ShellErrorKind::NoConnection(_) => exit_code::NO_CONNECTION,
            ShellErrorKind::Server { error, .. } if is_session_gone(error) => exit_code::NO_CONNECTION,
            ShellErrorKind::Server { .. }
            | ShellErrorKind::Missing(_)
            | ShellErrorKind::Refused(_)
            | ShellErrorKind::Output(_) => exit_code::REFUSED,
        }
    }

    /// Returns whether the reader of the output closed the pipe, which the shell does not treat as a failure.
    pub(super) fn is_broken_pipe(&self) -> bool {
        matches!(&self.0, ShellErrorKind::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}

impl From<io::Error> for ShellError {
    fn from(error: io::Error) -> Self {
        ShellErrorKind::Output(error).into()
    }
}

impl From<CommandParseError> for ShellError {
    fn from(error: CommandParseError) -> Self {
        match error {
            CommandParseError::Unknown { name, hint } => Self::usage(format_args!("unknown command `{name}`: {hint}")),
            CommandParseError::Usage { name, detail } => {
                let usage = super::catalogue::find(name).map_or_default(super::catalogue::ShellCommandSpec::usage);
                Self::usage(format_args!("{name}: {detail}\n  usage: {name} {usage}"))
            }
        }
    }
}

/// Returns whether the call failed for lack of a connection or a session, rather than because it was rejected.
pub(super) fn is_session_gone(error: &Error) -> bool {
    error.is_connection_loss()
        || error.is_session_expired()
        || error.is_closed()
        || error.is_auth_failed()
        || error.is_timeout()
}

fn missing_chroot_hint(reason: &ClientUnavailableReason, path: &str) -> String {
    format!("{reason}: correct the chroot in the connect string, or connect without it and run `create {path}`")
}

fn hint_line(hint: Option<String>) -> String {
    hint.map_or_default(|hint| format!("\n  hint: {hint}"))
}

/// Returns the error message. Uses the wording of `zkCli.sh` where it has one, because users and scripts rely on it.
pub(super) fn describe(error: &Error, path: &str) -> String {
    match error.code() {
        Some(ErrorCode::NoNode) => format!("Node does not exist: {path}"),
        Some(ErrorCode::NodeExists) => format!("Node already exists: {path}"),
        Some(ErrorCode::NotEmpty) => format!("Node not empty: {path}"),
        Some(ErrorCode::NoChildrenForEphemerals) => format!("Ephemerals cannot have children: {path}"),
        Some(ErrorCode::NoAuth) => format!("Insufficient permission : {path}"),
        Some(ErrorCode::BadVersion) => format!("version No is not valid : {path}"),
        Some(ErrorCode::InvalidAcl) => format!("Acl is not valid : {path}"),
        Some(ErrorCode::QuotaExceeded) => format!("Quota has exceeded : {path}"),
        Some(ErrorCode::NotReadOnly) => format!("Not a read-only call: {path}"),
        Some(code @ ErrorCode::BadArguments) => {
            // A server sends only the error code. If the client rejected the request itself, it also has a reason.
            let reason = Some(error.reason().to_string()).filter(|reason| reason != code.name());
            let reason = reason.map_or_default(|reason| format!(": {reason}"));
            format!("Arguments are not valid : {path}{reason}")
        }
        Some(ErrorCode::ReconfigDisabled) => "KeeperErrorCode = Reconfig is disabled".to_owned(),
        Some(ErrorCode::ReconfigInProgress) => {
            "Another reconfiguration is in progress -- concurrent reconfigs not supported (yet)".to_owned()
        }
        Some(ErrorCode::NewConfigNoQuorum) => {
            "No quorum of new config is connected and up-to-date with the leader of last committed config".to_owned()
        }
        Some(ErrorCode::Unimplemented) if path.is_empty() => "KeeperErrorCode = Unimplemented".to_owned(),
        Some(ErrorCode::Unimplemented) => format!("KeeperErrorCode = Unimplemented for {path}"),
        None => "the session is closed".to_owned(),
        _ if is_session_gone(error) => error.reason().to_string(),
        _ => error.to_string(),
    }
}

/// Returns advice for the user about a failed call. `acl_path` is the znode whose ACL governs the operation.
fn hint(error: &Error, command: &ShellCommand, path: &str, acl_path: &str) -> Option<String> {
    if error.may_have_applied() {
        return Some("the write may or may not have been applied: check before you retry".to_owned());
    }
    if error.is_session_expired() || error.is_closed() || error.is_auth_failed() {
        return Some("`connect` opens a new session".to_owned());
    }
    if let Some(hint) = hint_without_path(error.code()?, command) {
        return Some(hint.to_owned());
    }
    if let Some(reason @ ClientUnavailableReason::NoChroot { path, .. }) = error.unavailable_reason() {
        return Some(missing_chroot_hint(reason, path));
    }
    command.path()?;
    match error.code()? {
        ErrorCode::NoNode if matches!(command, ShellCommand::Create { .. }) => {
            Some(format!("its parent must exist first: create {}", path::parent(path)))
        }
        ErrorCode::NodeExists => Some(format!("`set {path} <data>` changes its data; -s appends a number to the name")),
        ErrorCode::NotEmpty => Some(format!("`deleteall {path}` deletes it and everything below it")),
        ErrorCode::BadVersion if matches!(command, ShellCommand::SetAcl { .. }) => {
            Some(format!("`stat {path}` shows the current aclVersion"))
        }
        ErrorCode::BadVersion => Some(format!("`stat {path}` shows the current dataVersion")),
        ErrorCode::NoAuth => {
            Some(format!("`getAcl {acl_path}` shows the ACL; `help addauth` lists the ways to log in"))
        }
        ErrorCode::Unimplemented if matches!(command, ShellCommand::Create { ttl: Some(_), .. }) => {
            Some("TTL znodes need extendedTypesEnabled=true in the server's zoo.cfg".to_owned())
        }
        ErrorCode::NotReadOnly => {
            Some("this server has no quorum and is read-only; `connect` may find another one".to_owned())
        }
        _ => None,
    }
}

/// Returns the advice for errors whose remedy does not depend on the znode.
fn hint_without_path(code: ErrorCode, command: &ShellCommand) -> Option<&'static str> {
    Some(match (code, command) {
        (ErrorCode::ReconfigDisabled, _) => "the servers need reconfigEnabled=true in their zoo.cfg",
        (ErrorCode::QuotaExceeded, _) => {
            "a hard quota (`listquota`) or the server's dataSizeLimitInKb is reached; delete data"
        }
        (ErrorCode::NewConfigNoQuorum, _) => {
            "start the new servers first, and wait until they have synced with the leader. An observer in `config` \
             does not count towards the new quorum: remove it, then add it as a voter"
        }
        (ErrorCode::NoAuth, ShellCommand::Reconfig(_)) => {
            "you need write permission on /zookeeper/config; `help addauth` lists the ways to log in"
        }
        (ErrorCode::NoAuth, ShellCommand::Import(_) | ShellCommand::Copy { .. } | ShellCommand::Move { .. }) => {
            PERMISSION_HINT
        }
        (ErrorCode::BadArguments, ShellCommand::Reconfig(_)) => {
            "the leader logs the reason: search its log for `reconfig request rejected`"
        }
        (ErrorCode::EphemeralOnLocalSession, _) => {
            "the servers need localSessionsUpgradingEnabled=true in their zoo.cfg"
        }
        (ErrorCode::Unimplemented, ShellCommand::Reconfig(_)) => {
            "this server is standalone, so it has no membership to change"
        }
        _ => return None,
    })
}
