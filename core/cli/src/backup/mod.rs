//! `menagerie backup` saves a running server's data to a file; `menagerie restore` creates a data directory from that
//! file.
#![allow(clippy::disallowed_methods, reason = "these commands access files named on the command line")]

mod download;
mod error;
mod http;
mod restore;

use std::io::Write;

use error::BackupCommandError;
use menagerie_core::storage::Backup;

pub use download::BackupOptions;
pub use restore::RestoreCommandOptions;

/// Runs `menagerie backup` and returns its exit code. Dropping the future leaves no partial file behind.
pub async fn run_backup(options: BackupOptions) -> u8 {
    report(download::run(&options).await)
}

/// Runs `menagerie restore` and returns its exit code. `jvm_flags` are the flags that the server is started with.
/// Blocks the calling thread.
pub fn run_restore(options: &RestoreCommandOptions, jvm_flags: &str) -> u8 {
    report(restore::run(options, jvm_flags))
}

fn report(outcome: Result<String, BackupCommandError>) -> u8 {
    // A failure to print the result must not change the exit code.
    let _ = match &outcome {
        Ok(text) => writeln!(std::io::stdout(), "{text}"),
        Err(failure) => writeln!(std::io::stderr(), "error: {failure}"),
    };
    outcome.map_or_else(|failure| failure.exit_code(), |_| 0)
}

fn describe(Backup { tree, sessions }: &Backup) -> String {
    let (zxid, digest, znodes, ephemerals) = (tree.last_zxid(), tree.digest(), tree.len(), tree.ephemeral_count());
    format!("zxid {zxid}, digest {digest}, znodes {znodes}, ephemerals {ephemerals}, sessions {}", sessions.len())
}
