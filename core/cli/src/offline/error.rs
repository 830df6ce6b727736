//! The error type of the offline tools.

use std::io;

use menagerie_core::storage;

use super::exit_code;
use crate::owner::SwitchUserError;

/// The advice for a record that exceeds the size limit. The file may be intact.
pub(super) const MAX_BUFFER_HINT: &str =
    "hint: if the servers run with a larger jute.maxbuffer, pass twice that as --max-buffer";

/// An error that stops an offline tool. The messages are written for operators.
#[derive(Debug, thiserror::Error)]
pub(super) enum OfflineToolError {
    /// The command line is invalid.
    #[error("{0}")]
    Usage(String),
    /// A file is damaged or cannot be accessed.
    #[error("{error}{}", hint(error))]
    Storage {
        #[from]
        error: storage::Error,
    },
    /// The operation would be unsafe, or its target does not exist.
    #[error("{0}")]
    Refused(String),
    /// Writing to standard output failed.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl From<SwitchUserError> for OfflineToolError {
    fn from(error: SwitchUserError) -> Self {
        OfflineToolError::Refused(error.to_string())
    }
}

impl OfflineToolError {
    pub(super) fn exit_code(&self) -> u8 {
        match self {
            OfflineToolError::Usage(_) => exit_code::USAGE,
            OfflineToolError::Storage { error } if error.is_corruption() => exit_code::DAMAGED,
            OfflineToolError::Storage { .. } | OfflineToolError::Refused(_) | OfflineToolError::Output(_) => {
                exit_code::REFUSED
            }
        }
    }

    /// Returns whether the reader of standard output has closed the pipe.
    pub(super) fn is_broken_pipe(&self) -> bool {
        matches!(self, OfflineToolError::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}

/// Returns a line to append to the message of `error`, or an empty string if there is no advice.
pub(super) fn hint(error: &storage::Error) -> String {
    if error.exceeds_limit() { format!("\n  {MAX_BUFFER_HINT}") } else { String::new() }
}
