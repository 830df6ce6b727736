//! The recovery report that is shown to the operator.

use std::fmt;
use std::path::{Path, PathBuf};

use super::LogGap;
use super::snapshot::SnapshotDigest;
use crate::wire::Zxid;

/// Summary of a recovery: the files read, the resulting state, and any problems found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryReport {
    /// The snapshot that was loaded, or `None` if there was none.
    pub snapshot: Option<RecoveredSnapshotSummary>,
    /// Newer snapshots that were unreadable, each with its error message.
    pub skipped_snapshots: Vec<(PathBuf, String)>,
    /// Number of log files read.
    pub log_files: usize,
    /// Number of transactions replayed from the log.
    pub txns_replayed: u64,
    /// Total size of the replayed transactions, in bytes.
    pub bytes_replayed: u64,
    /// Log files that end in a torn write, each with the byte offset and a description of the tear.
    pub torn_tails: Vec<(PathBuf, u64, &'static str)>,
    /// Empty log files that recovery deleted.
    pub empty_logs_removed: Vec<PathBuf>,
    /// Ranges of transactions that are missing from the log.
    pub gaps: Vec<LogGap>,
    /// The last zxid before each change of epoch in the replayed log, in ascending order.
    pub epoch_ends: Vec<Zxid>,
    /// Results of comparing the tree with the stored digests.
    pub digests: RecoveryDigestReport,
    /// Zxid of the last recovered transaction.
    pub last_zxid: Zxid,
    /// Number of recovered znodes.
    pub znodes: usize,
    /// Number of recovered ephemeral znodes.
    pub ephemerals: usize,
    /// Number of znodes whose ACL is in neither the snapshot nor the log after it.
    pub missing_acls: usize,
    /// Number of recovered sessions.
    pub sessions: usize,
}

/// Summary of the snapshot that recovery loaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveredSnapshotSummary {
    /// Path of the snapshot file.
    pub path: PathBuf,
    /// The zxid in the snapshot's file name.
    pub zxid: Zxid,
    /// Number of znodes in the snapshot.
    pub znodes: usize,
    /// The digest stored in the snapshot, if any.
    pub digest: Option<SnapshotDigest>,
}

/// Results of comparing the recovered tree with the digests stored in the snapshot and the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RecoveryDigestReport {
    /// Number of stored digests that matched the tree.
    pub matched: u64,
    /// Number of stored digests that did not match the tree, since the last one that did.
    pub mismatched: u64,
    /// Zxid of the first digest counted in `mismatched`, or `None` if that count is 0.
    pub first_mismatch: Option<Zxid>,
    /// Number of stored digests that did not match the tree, although a later one did.
    pub resolved: u64,
    /// Zxid of the first digest counted in `resolved`, or `None` if that count is 0.
    pub first_resolved: Option<Zxid>,
}

impl RecoveryReport {
    /// Returns whether there was no data to recover.
    pub fn is_fresh(&self) -> bool {
        self.snapshot.is_none() && self.txns_replayed == 0
    }

    /// Returns whether recovery found unreadable snapshots, missing transactions or ACLs, or digest mismatches. A torn
    /// tail is not a warning, because any crash can leave one.
    pub fn has_warnings(&self) -> bool {
        !self.skipped_snapshots.is_empty()
            || !self.gaps.is_empty()
            || self.missing_acls > 0
            || self.digests.mismatched > 0
    }
}

/// Formats a summary, followed by the findings, as one line for the log.
impl fmt::Display for RecoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_fresh() {
            write!(f, "no data found on disk; the tree is empty")?;
        } else {
            self.write_summary(f)?;
        }
        for (path, reason) in &self.skipped_snapshots {
            write!(f, "; warning: {} was skipped: {reason}", name(path))?;
        }
        for (path, offset, reason) in &self.torn_tails {
            write!(
                f,
                "; {} ends at byte {offset}, in a write that a crash cut short ({reason}); it was never acknowledged",
                name(path)
            )?;
        }
        for path in &self.empty_logs_removed {
            write!(f, "; {} was empty and has been removed", name(path))?;
        }
        for gap in &self.gaps {
            write!(f, "; warning: the log is missing the transactions between {} and {}", gap.after, gap.before)?;
        }
        if self.missing_acls > 0 {
            write!(
                f,
                "; warning: the ACLs of {} znodes are missing, so they deny all access; set them as the super user",
                self.missing_acls
            )?;
        }
        if let Some(first) = self.digests.first_mismatch {
            write!(
                f,
                "; warning: tree digest mismatch after {} of {} checked transactions, first at {first}",
                self.digests.mismatched,
                self.digests.mismatched + self.digests.matched
            )?;
        }
        Ok(())
    }
}

impl RecoveryReport {
    fn write_summary(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "restored {} znodes ({} ephemeral) and {} sessions as of {}: ",
            self.znodes, self.ephemerals, self.sessions, self.last_zxid
        )?;
        match &self.snapshot {
            Some(snapshot) => write!(f, "{} with {} znodes", name(&snapshot.path), snapshot.znodes)?,
            None => write!(f, "no snapshot")?,
        }
        write!(f, ", then {} transactions from {} log files", self.txns_replayed, self.log_files)
    }
}

fn name(path: &Path) -> std::borrow::Cow<'_, str> {
    path.file_name().unwrap_or(path.as_os_str()).to_string_lossy()
}
