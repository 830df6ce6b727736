//! The storage error type. Errors name the affected file and, for corruption, the byte offset.

use std::borrow::Cow;
use std::io;
use std::path::{Path, PathBuf};

use crate::wire::Zxid;

/// An I/O failure, corrupt data or an inconsistency in the data directories.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file system operation failed.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The operation that failed, as a verb such as `read`.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A file is corrupt. It has not been modified.
    #[error("{} is damaged at byte {offset}: {reason}", path.display())]
    Corrupt {
        /// The corrupt file.
        path: PathBuf,
        /// Byte offset of the corruption.
        offset: u64,
        /// Description of the corruption.
        reason: Cow<'static, str>,
    },
    /// Transaction logs exist, but there is no snapshot to replay them onto.
    #[error(
        "{} contains transaction logs, but {} contains no snapshot; check whether it was deleted or dataDir has \
         changed. If the data is from a version that wrote no snapshot, set snapshot.trust.empty=true once",
        log_dir.display(), snap_dir.display()
    )]
    NoSnapshot {
        /// The directory that contains the logs.
        log_dir: PathBuf,
        /// The directory that should contain a snapshot.
        snap_dir: PathBuf,
    },
    /// The snapshots of a running server have disappeared.
    #[error("{} contains no snapshot; the snapshots were deleted or moved, for example by a cleanup job", dir.display())]
    SnapshotsGone {
        /// The snapshot directory.
        dir: PathBuf,
    },
    /// Snapshots exist, but none of them is readable.
    #[error("none of the {tried} snapshots in {} can be read; the newest: {newest}", dir.display())]
    NoReadableSnapshot {
        /// The snapshot directory.
        dir: PathBuf,
        /// Number of snapshots tried.
        tried: usize,
        /// The error message for the newest snapshot.
        newest: String,
    },
    /// A data directory contains an unexpected file, such as a log in `dataDir` when `dataLogDir` is a different
    /// directory.
    #[error("unexpected file {}: {reason}", path.display())]
    Misplaced {
        /// The unexpected file.
        path: PathBuf,
        /// Explanation of why the file should not be there.
        reason: &'static str,
    },
    /// A snapshot installation or a restore is committed, but has not finished.
    #[error(
        "{} is about to replace all logs and snapshots; start the server to complete that, then try again",
        path.display()
    )]
    PendingSnapshot {
        /// The snapshot that the next start will use.
        path: PathBuf,
    },
    /// Another server has locked the directory.
    #[error(
        "{} is in use by another server; stop that one first, or give this one a dataDir and a dataLogDir of its own",
        dir.display()
    )]
    InUse {
        /// The locked directory.
        dir: PathBuf,
    },
    /// A transaction exceeds the size limit, so it could not be read back from the log.
    #[error("the transaction {zxid} is {length} bytes long, more than the limit of {limit}")]
    EntryTooLong {
        /// Zxid of the transaction.
        zxid: Zxid,
        /// Size of the transaction in bytes.
        length: usize,
        /// The size limit in bytes.
        limit: usize,
    },
    /// An appended transaction's zxid is not greater than the last zxid in the log.
    #[error("the transaction {zxid} cannot follow {last} in the log")]
    OutOfOrder {
        /// Zxid of the rejected transaction.
        zxid: Zxid,
        /// The last zxid appended to the log.
        last: Zxid,
    },
    /// Creating a new log file would overwrite an existing file that contains transactions.
    #[error("cannot create log file {}: it already exists and contains transactions", path.display())]
    AlreadyLogged {
        /// The existing log file.
        path: PathBuf,
    },
    /// An earlier write or fsync failed, so the contents of the log file are unknown.
    #[error("the transaction log stopped after a failed write")]
    Stopped,
    /// The data tree was replaced while a snapshot of it was being written.
    #[error("the tree was replaced while its snapshot was being written")]
    TreeReplaced,
    /// The log cannot be truncated to a zxid, because no snapshot is old enough to rebuild the tree from.
    #[error("cannot go back to {to}: every snapshot in {} is newer, corrupt or above the size limit", dir.display())]
    CannotTruncate {
        /// Zxid of the last transaction to keep.
        to: Zxid,
        /// The snapshot directory.
        dir: PathBuf,
    },
    /// Required transactions are missing from the log.
    #[error("cannot replay the log in {} from {base} to {zxid}: transactions are missing", dir.display())]
    NotLogged {
        /// Zxid of the last required transaction.
        zxid: Zxid,
        /// The zxid after which transactions are required.
        base: Zxid,
        /// The log directory.
        dir: PathBuf,
    },
    /// The log has a gap after the snapshot that recovery loaded.
    #[error("the log in {} is missing the transactions between {after} and {before}", dir.display())]
    LogGap {
        /// The log directory.
        dir: PathBuf,
        /// The last zxid before the gap.
        after: Zxid,
        /// The first zxid after the gap.
        before: Zxid,
    },
    /// The log ends before a transaction that was durable.
    #[error("the log in {} ends at {last}, but the transactions up to {expected} had been written", dir.display())]
    LostTail {
        /// The log directory.
        dir: PathBuf,
        /// The last zxid that could be recovered.
        last: Zxid,
        /// The last zxid that is known to have been durable.
        expected: Zxid,
    },
    /// The member recorded a loss earlier, and has not synced with a leader since.
    #[error("{reason}")]
    HistoryLost {
        /// The recorded description of the loss.
        reason: String,
    },
    /// The epoch files contradict each other, the log, or their earlier contents.
    #[error("inconsistent epoch files in {}: {reason}", dir.display())]
    EpochMismatch {
        /// The directory that contains the epoch files.
        dir: PathBuf,
        /// Description of the inconsistency.
        reason: String,
    },
}

impl Error {
    /// Returns whether the local files cannot produce the requested state, so that a snapshot from the leader is
    /// needed.
    pub fn needs_snapshot(&self) -> bool {
        matches!(self, Error::CannotTruncate { .. } | Error::NotLogged { .. })
    }

    /// Returns whether the error is caused by corrupt data, as opposed to an I/O failure or a mistake by the caller.
    pub fn is_corruption(&self) -> bool {
        matches!(self, Error::Corrupt { .. } | Error::NoReadableSnapshot { .. })
    }

    /// Returns whether a write failed for lack of space, on the device or within a file system quota.
    pub fn is_disk_full(&self) -> bool {
        use std::io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Error::Io { source, .. } if matches!(source.kind(), StorageFull | QuotaExceeded))
    }

    /// Returns whether files are corrupt or missing, so that acknowledged writes may be lost.
    pub fn is_damage(&self) -> bool {
        let is_missing = matches!(
            self,
            Error::NoSnapshot { .. }
                | Error::SnapshotsGone { .. }
                | Error::LogGap { .. }
                | Error::LostTail { .. }
                | Error::HistoryLost { .. }
                | Error::EpochMismatch { .. }
        );
        is_missing || self.is_corruption() || self.needs_snapshot()
    }

    /// Returns whether a length in a file exceeds the reader's limit. Either the file is corrupt or the limit is too
    /// low.
    pub fn exceeds_limit(&self) -> bool {
        let reason = match self {
            Error::Corrupt { reason, .. } => reason.as_ref(),
            Error::NoReadableSnapshot { newest, .. } => newest,
            _ => return false,
        };
        reason.contains(UNREASONABLE_LENGTH)
    }

    /// Returns a hint for size-limit errors. ZooKeeper deployments often set `jute.maxbuffer` only as a JVM flag.
    pub(crate) fn limit_hint(&self) -> &'static str {
        if self.exceeds_limit() {
            "; if the servers that wrote it run with a larger jute.maxbuffer, set the same value in zoo.cfg"
        } else {
            ""
        }
    }

    /// Returns the byte offset of the corruption for `Error::Corrupt`, and `None` for other errors.
    pub fn offset(&self) -> Option<u64> {
        match self {
            Error::Corrupt { offset, .. } => Some(*offset),
            _ => None,
        }
    }

    /// Returns a closure for `map_err` that adds the operation and the path to an I/O error.
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
        move |source| Error::Io { action, path: path.to_owned(), source }
    }

    pub(crate) fn corrupt(path: &Path, offset: u64, reason: impl Into<Cow<'static, str>>) -> Error {
        Error::Corrupt { path: path.to_owned(), offset, reason: reason.into() }
    }
}

/// The phrase by which [`Error::exceeds_limit`] recognizes the reason for a corruption.
const UNREASONABLE_LENGTH: &str = "unreasonable length";

/// Returns the corruption reason for a length prefix that is negative or above `limit`.
pub(super) fn unreasonable_length(length: i32, limit: usize) -> String {
    format!("the {UNREASONABLE_LENGTH} {length} (the limit is {limit} bytes)")
}
