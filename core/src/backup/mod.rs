//! `menagerie backup` and `menagerie restore`: one file from a running server, and a data directory from that file.
#![allow(clippy::disallowed_methods, reason = "the files are the arguments")]

mod download;
mod failure;
mod http;
mod restore;

use std::io::Write;

pub use download::BackupOptions;
pub use restore::RestoreOptions;

use crate::storage::Backup;
use failure::Failure;

/// Runs `menagerie backup`, and returns its exit code. Cancelling it leaves no file.
pub async fn run_backup(options: BackupOptions) -> u8 {
    report(download::run(&options).await)
}

/// Runs `menagerie restore`, and returns its exit code. `jvm_flags` are those that the server is started with. Blocks.
pub fn run_restore(options: &RestoreOptions, jvm_flags: &str) -> u8 {
    report(restore::run(options, jvm_flags))
}

fn report(outcome: Result<String, Failure>) -> u8 {
    // What is done is done, whether or not anybody reads of it.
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
