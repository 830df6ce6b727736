//! Persistent storage in ZooKeeper's file formats: the transaction log, snapshots, epoch files, recovery and purging.
//! The book's page "The storage format" describes the files.
//!
//! All I/O goes through [`Disk`], so that a simulation can lose unsynced writes. This module does not depend on Zab,
//! session tracking, sockets or an async runtime. Its functions block and should run on a dedicated disk thread.
//!
//! ```text
//!  dataLogDir/version-2/log.<zxid>       written by TxnLog, read by LogReader and LogIterator
//!  dataDir/version-2/snapshot.<zxid>     written by snapshot::write, read by snapshot::read
//!  dataDir/version-2/currentEpoch …      written by EpochFile, read by read_epochs
//!  dataDir/version-2/install.<zxid>      a snapshot from the leader that LogAndSnapshotStore::install is installing
//!  dataDir/version-2/watermarks          a lower bound for the other files' contents, written by LogAndSnapshotStore
//! ```
//!
//! A server opens its directories with [`start`], which decides whether they still hold everything that it has
//! acknowledged.
//!
//! An ensemble member also truncates its log, installs snapshots and updates its epochs. It does so through a
//! [`LogAndSnapshotStore`], which performs the writes in call order.
//!
//! Durability guarantee: once [`TxnLog::sync`] has returned, [`recover`] finds all transactions appended before the
//! call, even after a crash. With `forceSync=no`, this does not hold after a power failure. Unsynced transactions may
//! or may not be found. Recovery never yields a transaction that was not appended.

mod aside;
mod backup;
mod backup_restore;
mod base_snapshot;
mod checksum;
pub mod commit_marker;
pub(crate) mod compression;
mod damage;
mod discarded;
pub mod disk;
mod epoch_files;
mod epochs;
mod error;
mod file_names;
#[cfg(test)]
mod fixtures;
mod initialize_marker;
mod install;
mod log_format;
mod log_iterator;
mod log_reader;
mod member_markers;
mod read_ahead;
mod recent;
mod record_scan;
mod recovery;
mod report;
mod retention;
mod scrub;
pub mod snapshot;
mod startup;
mod store;
mod stream_decoder;
mod trigger;
mod txn_log;
mod watermarks;

pub use aside::move_aside;
pub use backup::{BackupContents, BackupError, BackupRestoreOptions, remove_orphaned_ephemerals};
pub use backup_restore::{
    check_no_pending_snapshot, commit_restore, commit_staged_restore, discard_staged_restore, finish_restore,
    stage_restore, staged_restore,
};
pub use base_snapshot::{TruncationBaseSnapshot, base_snapshot, oldest_snapshot};
pub use damage::{DAMAGED_FILE, accept_loss, forget_history, is_loss_accepted, is_loss_recorded, min_last_zxid};
pub use discarded::{DiscardedHistoryRetention, purge_superseded, superseded_directories};
pub use disk::{DirLock, Disk, MemDisk, RealDisk, lock, lock_all};
pub use epoch_files::EpochFile;
pub use epochs::{StoredEpochs, read_epochs};
pub use error::Error;
pub use file_names::{SnapshotFile, log_files, snapshot_files};
pub use initialize_marker::{has_initialize_marker, remove_initialize_marker};
pub use install::{ReceivedSnapshot, receive_snapshot};
pub use log_iterator::{LogGap, LogIterator};
pub use log_reader::{LogFileEndState, LogFileTxn, LogReader, RepeatedTxnDetector, logs_to_truncate};
pub use member_markers::{MemberMarkerFileKind, write_my_id};
pub use recent::{LogRangeIterator, RecentTxnLogEntries, log_range, recent_entries};
pub use recovery::{
    RecoveredData, SalvagedState, check_file_locations, recover, recover_from_snapshot, recover_read_only, salvage,
    skipped_snapshot_zxids, state_at, zxids_required_for_replay,
};
pub use report::{RecoveredSnapshotSummary, RecoveryDigestReport, RecoveryReport};
pub use retention::{has_autopurge_marker, purge, purge_closed_logs, write_autopurge_marker};
pub use scrub::{ScrubDamageReport, ScrubDirectories, ScrubPacer};
pub use startup::{LocalHistoryIntegrity, RecoveredStorage, StorageStartOptions, TRANSFER_DIR, start};
pub use store::{LogAndSnapshotStore, LogAndSnapshotStoreOptions};
pub use trigger::{LogRollOrSnapshotAction, SnapshotPolicy, SnapshotTrigger};
pub use txn_log::{TxnLog, TxnLogOptions};
pub use watermarks::{WATERMARKS_FILE, durable_zxids};

/// Default maximum size in bytes of a string, buffer or log entry in a file.
///
/// This is larger than the default limit on proposals. Members of one ensemble may have different limits, and each must
/// be able to store any transaction that another member proposed.
pub const DEFAULT_MAX_ENTRY_BYTES: usize = 16 << 20;

/// Options for recovering state from snapshots and logs.
#[derive(Debug, Clone)]
pub struct StorageRecoveryOptions {
    /// Whether to accept logs without a snapshot and replay them from the start (`snapshot.trust.empty`).
    pub trust_empty: bool,
    /// Maximum size in bytes of a string, buffer or log entry.
    pub max_entry_bytes: usize,
    /// Seed for the recovered tree. See [`DataTree::with_seed`](crate::state::tree::DataTree::with_seed).
    pub seed: u64,
}

impl Default for StorageRecoveryOptions {
    fn default() -> Self {
        StorageRecoveryOptions { trust_empty: false, max_entry_bytes: DEFAULT_MAX_ENTRY_BYTES, seed: 0 }
    }
}
