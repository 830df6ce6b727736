//! The program's errors and exit codes. Codes from 124 up follow `timeout(1)`.

use std::fmt::Display;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use rustix::process::Signal;

pub(crate) const EXIT_TASK_FAILED: u8 = 1;
const EXIT_NO_SERVER: u8 = 122;
const EXIT_LOST: u8 = 123;
pub(crate) const EXIT_NOT_ACQUIRED: u8 = 124;
const EXIT_FAILURE: u8 = 125;
const EXIT_CANNOT_EXECUTE: u8 = 126;
const EXIT_NOT_FOUND: u8 = 127;
/// As in a shell, death by a signal is reported as this number plus the signal's.
const EXIT_SIGNAL_BASE: i32 = 128;

/// The exit code of a subcommand, or the reason why it failed.
pub(crate) type SubcommandResult = Result<u8, MenagerieRunCliError>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum MenagerieRunCliError {
    /// An invalid argument, or a file that cannot be used.
    #[error("{0}")]
    Usage(String),
    #[error("cannot connect to {hosts}: {reason}; check --server, or wait longer with --connect-timeout")]
    NoServer { hosts: String, reason: String },
    #[error("lost {path}: {reason}; the command may not have finished")]
    Lost { path: String, reason: String },
    #[error("cannot run {program}: {source}")]
    Spawn { program: String, source: io::Error },
    #[error("cannot {action}: {source}")]
    Io { action: &'static str, source: io::Error },
    #[error("interrupted by signal {}", .0.as_raw())]
    Interrupted(Signal),
    #[error("{}", explain(.0))]
    Recipe(#[from] menagerie_recipes::Error),
}

impl MenagerieRunCliError {
    pub(crate) fn usage(message: impl Display) -> Self {
        MenagerieRunCliError::Usage(message.to_string())
    }

    /// Returns a function for `map_err` that names the `action` that failed.
    pub(crate) fn io(action: &'static str) -> impl Fn(io::Error) -> Self {
        move |source| MenagerieRunCliError::Io { action, source }
    }

    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            MenagerieRunCliError::NoServer { .. } => EXIT_NO_SERVER,
            MenagerieRunCliError::Recipe(menagerie_recipes::Error::Client(error)) if error.is_connection_loss() => {
                EXIT_NO_SERVER
            }
            MenagerieRunCliError::Recipe(menagerie_recipes::Error::Timeout { unavailable_reason: Some(_), .. }) => {
                EXIT_NO_SERVER
            }
            MenagerieRunCliError::Lost { .. } => EXIT_LOST,
            MenagerieRunCliError::Spawn { source, .. } if source.kind() == io::ErrorKind::NotFound => EXIT_NOT_FOUND,
            MenagerieRunCliError::Spawn { .. } => EXIT_CANNOT_EXECUTE,
            MenagerieRunCliError::Interrupted(signal) => (EXIT_SIGNAL_BASE + signal.as_raw()) as u8,
            MenagerieRunCliError::Usage(_) | MenagerieRunCliError::Io { .. } | MenagerieRunCliError::Recipe(_) => {
                EXIT_FAILURE
            }
        }
    }
}

/// Returns the message of `error`. If the server rejected a request, adds the usual cause and the next step.
pub(crate) fn explain(error: &menagerie_recipes::Error) -> String {
    let advice = match error {
        menagerie_recipes::Error::Client(source) | menagerie_recipes::Error::Unsupported(source) => source.advice(),
        _ => None,
    };
    advice.map_or_else(|| error.to_string(), |advice| format!("{error}; {advice}"))
}

/// Returns the exit code that a shell would report for `status`.
pub(crate) fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| EXIT_SIGNAL_BASE + signal));
    code.map_or(EXIT_FAILURE, |code| code as u8)
}
