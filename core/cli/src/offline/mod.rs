//! The offline tools `menagerie log …` and `menagerie snapshot …`, which read the transaction logs and snapshots of
//! Menagerie and of ZooKeeper. Most of them stream the files; `snapshot compare`, `summary` and `verify` load whole
//! snapshots into memory.
//!
//! ```text
//!  options ─▶ file selection ─▶ tool (dump, verify …) ─▶ standard output
//!                   │                        │
//!              ReadOnlyDisk ◀── storage ◀────┘     ProgressBar ─▶ standard error
//! ```
//!
//! The tools read through a read-only `Disk`; only `log truncate` and `log fix-checksums` also use a writable one. The
//! tools do not depend on the client or on any networking code.

mod chunks;
mod error;
#[cfg(test)]
mod fuzzy_fixture;
mod log_dump;
mod log_fix;
mod log_truncate;
mod log_verify;
mod open_files;
mod options;
mod read_only_disk;
mod render;
mod snapshot_compare;
mod snapshot_dump;
mod snapshot_json;
mod snapshot_map;
mod snapshot_summary;
mod snapshot_verify;
mod source;
#[cfg(test)]
mod txn_fixture;
mod txn_json;
mod txn_text;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::path::PathBuf;
use std::sync::Arc;

use error::OfflineToolError;
use indicatif::ProgressBar;
use menagerie_core::storage::Disk;
use read_only_disk::ReadOnlyDisk;

use crate::pipe::IgnoreBrokenPipe;

pub use options::{SnapshotSubcommand, TxnLogSubcommand};

/// The exit codes of the offline tools.
pub mod exit_code {
    /// Success: nothing is damaged, the snapshots are equal, or the requested change was made. Also returned if
    /// `dump` or `to-json` stops early because the reader of standard output closed the pipe.
    pub const OK: u8 = 0;
    /// Something is damaged or missing, or the snapshots differ.
    pub const DAMAGED: u8 = 1;
    /// The command line is invalid.
    pub const USAGE: u8 = 2;
    /// The command could not be carried out, for example because a file cannot be read or written, the requested zxid
    /// or znode does not exist, or a server is using the directory.
    pub const REFUSED: u8 = 3;
}

/// The disk, progress display and output stream that every offline tool uses.
struct OfflineToolContext<'a> {
    /// A read-only view of the file system.
    disk: Arc<dyn Disk>,
    progress: ProgressBar,
    out: &'a mut dyn Write,
    /// The snapshots that a note has reported as skipped, so that each is reported once.
    skipped_snapshots: RefCell<BTreeSet<PathBuf>>,
}

/// The result of a tool: `Ok(true)` on success, and `Ok(false)` if it found damage or differences.
type OfflineToolResult = Result<bool, OfflineToolError>;

/// Runs `menagerie log …` and returns the process exit code (see [`exit_code`]). Results go to standard output; notes,
/// errors and progress go to standard error. Blocks the calling thread.
pub fn run_log(command: &TxnLogSubcommand) -> u8 {
    run(matches!(command, TxnLogSubcommand::Dump(_)), |tool| match command {
        TxnLogSubcommand::Dump(options) => log_dump::run(tool, options),
        TxnLogSubcommand::Verify(options) => log_verify::run(tool, options),
        TxnLogSubcommand::Truncate(options) => log_truncate::run(tool, options),
        TxnLogSubcommand::FixChecksums(options) => log_fix::run(tool, options),
    })
}

/// Runs `menagerie snapshot …`. Output and exit codes are as for [`run_log`].
pub fn run_snapshot(command: &SnapshotSubcommand) -> u8 {
    run(matches!(command, SnapshotSubcommand::Dump(_) | SnapshotSubcommand::ToJson(_)), |tool| match command {
        SnapshotSubcommand::Dump(options) => snapshot_dump::run(tool, options),
        SnapshotSubcommand::Verify(options) => snapshot_verify::run(tool, options),
        SnapshotSubcommand::Compare(options) => snapshot_compare::run(tool, options),
        SnapshotSubcommand::ToJson(options) => snapshot_json::run(tool, options),
        SnapshotSubcommand::Summary(options) => snapshot_summary::run(tool, options),
    })
}

/// Runs a tool and returns its exit code. A closed pipe stops only a dump. The other tools run to the end, because
/// their exit code reports a check or a change.
fn run(is_dump: bool, work: impl FnOnce(&mut OfflineToolContext<'_>) -> OfflineToolResult) -> u8 {
    let progress = crate::progress::files();
    let stdout = io::stdout().lock();
    // A progress bar would be drawn between the lines of a dump.
    if is_dump && stdout.is_terminal() {
        progress.set_draw_target(indicatif::ProgressDrawTarget::hidden());
    }
    let stdout: Box<dyn Write> = if is_dump { Box::new(stdout) } else { Box::new(IgnoreBrokenPipe(stdout)) };
    let mut out = BufWriter::new(stdout);
    let disk = Arc::new(ReadOnlyDisk { progress: progress.clone() });
    let skipped_snapshots = RefCell::default();
    let outcome = work(&mut OfflineToolContext { disk, progress: progress.clone(), out: &mut out, skipped_snapshots });
    progress.finish_and_clear();
    // Flush even on failure, so that partial results appear before the error message.
    let flushed = IgnoreBrokenPipe(&mut out).flush().map_err(OfflineToolError::from);
    match outcome.and_then(|is_ok| flushed.map(|()| is_ok)) {
        Ok(true) => exit_code::OK,
        Ok(false) => exit_code::DAMAGED,
        Err(failure) if failure.is_broken_pipe() => exit_code::OK,
        Err(failure) => {
            note!("error: {failure}");
            failure.exit_code()
        }
    }
}
