//! `menagerie backup` saves a running server's data to a file. `menagerie restore` replaces the data of running servers
//! with that file, or creates a data directory from it.
#![allow(clippy::disallowed_methods, reason = "these commands access files named on the command line")]

mod download;
mod error;
mod http;
mod restore;
mod upload;

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use error::BackupCommandError;
use menagerie_core::storage::{BackupContents, RealDisk};

use crate::signals::{SignalReceiver, ignore_hangups};
use crate::text::positive;

pub use download::BackupCliOptions;
pub use restore::RestoreCommandOptions;

/// The entry size limit, in bytes, for verifying a backup without a `zoo.cfg`. The server's `jute.maxbuffer` is
/// unknown, so this exceeds any practical value.
const MAX_ENTRY_BYTES: usize = 1 << 30;

/// Runs `menagerie backup` and returns its exit code. SIGINT, SIGTERM or dropping the future leaves no partial file.
/// SIGHUP is ignored.
pub async fn run_backup(options: BackupCliOptions) -> u8 {
    // If the handlers cannot be installed, a signal ends the process. That may leave the temporary file behind, but
    // never a partial target file.
    let mut signals = SignalReceiver::install().unwrap_or_default();
    ignore_hangups();
    report(tokio::select! {
        outcome = download::run(&options) => outcome,
        _ = signals.recv() => Err(BackupCommandError::Interrupted),
    })
}

/// Runs `menagerie restore` and returns its exit code. `jvm_flags` are the flags that the server is started with.
/// Blocks the calling thread while it restores a data directory.
pub async fn run_restore(options: &RestoreCommandOptions, jvm_flags: &str) -> u8 {
    report(match &options.config {
        _ if is_export(&options.file) => Err(BackupCommandError::IsExport(options.file.clone())),
        Some(config) => restore::run(options, config, jvm_flags),
        None => upload::run(&options.file, &options.history, &options.upload).await,
    })
}

/// Returns whether `file` is a regular file that begins like the output of the shell's `export`.
fn is_export(file: &Path) -> bool {
    const EXPORT_PREFIX: &[u8] = br#"{"export":"#;
    let mut start = [0; EXPORT_PREFIX.len()];
    file.is_file()
        && File::open(file).and_then(|mut file| file.read_exact(&mut start)).is_ok()
        && start == EXPORT_PREFIX
}

/// Reads and verifies a backup on another thread, so that the caller can react to signals meanwhile.
async fn read_backup(file: &Path, allow_fuzzy: bool) -> Result<BackupContents, BackupCommandError> {
    let path = file.to_owned();
    let read = move || BackupContents::read(&RealDisk, &path, MAX_ENTRY_BYTES, fastrand::u64(..), allow_fuzzy);
    Ok(tokio::task::spawn_blocking(read).await.map_err(io::Error::other).map_err(BackupCommandError::file(file))??)
}

/// The arguments of `menagerie restore` that determine the restored history.
#[derive(Debug, clap::Args)]
struct RestoreContentCliOptions {
    /// Drop all sessions and ephemeral znodes, so that every client sees its session expire
    #[arg(long)]
    without_ephemerals: bool,
    /// Start N epochs after the backup; N must exceed the number of elections since, so that no zxid repeats
    #[arg(long, value_name = "N", default_value_t = menagerie_core::storage::BackupRestoreOptions::default().epochs_ahead)]
    #[arg(value_parser = positive::<u32>)]
    epochs_ahead: u32,
    /// Accept a fuzzy snapshot, which may contain partly applied transactions
    #[arg(long)]
    allow_fuzzy: bool,
}

fn report(outcome: Result<String, BackupCommandError>) -> u8 {
    // A failure to print the result must not change the exit code.
    let _ = match &outcome {
        Ok(text) => writeln!(io::stdout(), "{text}"),
        Err(failure) => writeln!(io::stderr(), "error: {failure}"),
    };
    outcome.map_or_else(|failure| failure.exit_code(), |_| 0)
}

fn describe(BackupContents { tree, sessions }: &BackupContents) -> String {
    let (zxid, digest, znodes, ephemerals) = (tree.last_zxid(), tree.digest(), tree.len(), tree.ephemeral_count());
    let (sessions, missing) = (sessions.len(), tree.missing_acl_count());
    let warning = if missing > 0 { format!(", znodes with a missing ACL {missing}") } else { String::new() };
    format!("zxid {zxid}, digest {digest:#x}, znodes {znodes}, ephemerals {ephemerals}, sessions {sessions}{warning}")
}
