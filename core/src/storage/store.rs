//! Performs an ensemble member's disk writes in order: log appends, epoch updates, truncation and snapshot
//! installation. It runs on the disk thread.
//!
//! Code that writes or deletes snapshots concurrently (periodic snapshots and purging) must share a lock with the
//! callers of [`DurableStore::truncate`], [`DurableStore::install`] and [`DurableStore::reload`]. Otherwise a snapshot
//! renamed into place during one of these calls could bring back state that was just removed.

use std::path::PathBuf;
use std::sync::Arc;

use super::base_snapshot::{base_snapshot, check_replay, delete_snapshots};
use super::install::{self, ReceivedSnapshot};
use super::{Disk, EpochFile, Error, RecoverOptions, RecoveredData, TxnLog, TxnLogOptions, recovery};
use crate::wire::Zxid;

/// Options for a [`DurableStore`].
#[derive(Debug, Clone, Default)]
pub struct StoreOptions {
    /// Options for writing the transaction log.
    pub log: TxnLogOptions,
    /// Options for reading snapshots and logs.
    pub recover: RecoverOptions,
}

/// The persistent state of one ensemble member: its transaction log, snapshots and epoch files.
///
/// Unless documented otherwise, every write method except [`DurableStore::append`] first makes all appended
/// transactions durable, and any failure stops the store permanently. All later calls then fail with
/// [`Error::Stopped`], because only a new [`recover`](super::recover) can determine the state of the files after a
/// failed write.
#[derive(Debug)]
pub struct DurableStore {
    disk: Arc<dyn Disk>,
    snap_dir: PathBuf,
    log_dir: PathBuf,
    options: StoreOptions,
    log: TxnLog,
    stopped: bool,
}

impl DurableStore {
    /// Creates a store for `snap_dir` and `log_dir`, which may be the same directory. Performs no I/O.
    ///
    /// The directories must exist and must have been recovered, so that an interrupted [`DurableStore::install`] has
    /// been completed.
    pub fn open(disk: Arc<dyn Disk>, snap_dir: PathBuf, log_dir: PathBuf, options: StoreOptions) -> DurableStore {
        let log = TxnLog::open(Arc::clone(&disk), log_dir.clone(), options.log.clone());
        DurableStore { disk, snap_dir, log_dir, options, log, stopped: false }
    }

    /// Buffers a transaction, like [`TxnLog::append`]. It is not written until [`DurableStore::sync`].
    ///
    /// # Errors
    /// Same as [`TxnLog::append`].
    pub fn append(&mut self, zxid: Zxid, entry: &[u8]) -> Result<(), Error> {
        self.run_or_stop(|store| store.log.append(zxid, entry))
    }

    /// Makes all appended transactions durable.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if the write or the fsync fails.
    pub fn sync(&mut self) -> Result<(), Error> {
        self.run_or_stop(|store| store.log.sync().map(|_| ()))
    }

    /// Syncs and closes the current log file. The next transaction starts a new file.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if the write or the fsync fails.
    pub fn roll(&mut self) -> Result<(), Error> {
        self.run_or_stop(|store| store.log.roll())
    }

    /// Returns the size of the current log file in bytes, including buffered data.
    pub fn file_bytes(&self) -> u64 {
        self.log.file_bytes()
    }

    /// Durably writes `acceptedEpoch`. The member must not follow a leader of an older epoch afterwards.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if the write fails.
    pub fn set_accepted_epoch(&mut self, epoch: u32) -> Result<(), Error> {
        self.write_epoch(&EpochFile::accepted(&self.snap_dir), epoch)
    }

    /// Durably writes `currentEpoch`, the epoch of the leader whose history this member has adopted.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if the write fails.
    pub fn set_current_epoch(&mut self, epoch: u32) -> Result<(), Error> {
        self.write_epoch(&EpochFile::current(&self.snap_dir), epoch)
    }

    /// Durably marks the member's history as lost. After a restart, the member does not count towards any quorum until
    /// it has synced with a leader. Does not sync the log or delete any data.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if the write fails.
    pub fn mark_history_lost(&mut self) -> Result<(), Error> {
        self.run_or_stop(|store| EpochFile::current(&store.snap_dir).mark_no_history(store.disk.as_ref()))
    }

    /// Removes all transactions after `to` from the log and deletes the snapshots that contain any, so that recovery
    /// yields exactly the state at `to`. A crash during the call leaves the state at `to` or at a later zxid.
    ///
    /// # Errors
    /// If [`Error::needs_snapshot`] is true for the error, the files cannot produce the state at `to`, and a snapshot
    /// from the leader is required. In that case nothing was changed and the store remains usable. [`Error::Corrupt`]
    /// and [`Error::Io`] stop the store.
    pub fn truncate(&mut self, to: Zxid) -> Result<(), Error> {
        self.sync()?;
        let later = match self.snapshots_after(to) {
            Err(error) if error.needs_snapshot() => return Err(error),
            planned => self.run_or_stop(|_| planned)?,
        };
        self.run_or_stop(|store| {
            // Delete the snapshots first. The log alone still yields the same state, so a crash in between is harmless.
            delete_snapshots(store.disk.as_ref(), &store.snap_dir, &later)?;
            store.log.truncate(to)
        })
    }

    /// Replaces all logs and snapshots with a snapshot received from the leader. After a crash during the call,
    /// [`recover`](super::recover) yields either the old or the new state.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if a file operation fails.
    pub fn install(&mut self, received: &ReceivedSnapshot) -> Result<(), Error> {
        self.run_or_stop(|store| {
            store.log.sync()?;
            install::commit(store.disk.as_ref(), &store.snap_dir, received)?;
            install::finish(store.disk.as_ref(), &store.snap_dir, &store.log_dir)?;
            store.log = TxnLog::open_after(
                Arc::clone(&store.disk),
                store.log_dir.clone(),
                store.options.log.clone(),
                received.zxid(),
            );
            Ok(())
        })
    }

    /// Syncs the log and loads the state from disk. Unlike [`recover`](super::recover), keeps temporary files, because
    /// other threads may be writing them.
    ///
    /// # Errors
    /// Same as [`recover`](super::recover).
    pub fn reload(&mut self) -> Result<RecoveredData, Error> {
        self.run_or_stop(|store| {
            store.log.sync()?;
            recovery::load(&store.disk, &store.snap_dir, &store.log_dir, &store.options.recover)
        })
    }

    /// Returns the snapshots that a truncation to `to` must delete, newest first. Fails if the remaining files cannot
    /// produce the state at `to`.
    fn snapshots_after(&self, to: Zxid) -> Result<Vec<PathBuf>, Error> {
        let limit = self.options.recover.max_entry_bytes;
        let base = base_snapshot(self.disk.as_ref(), &self.snap_dir, to, limit, |_| {})?;
        check_replay(&self.disk, &self.log_dir, base.zxid, to, limit)?;
        Ok(base.later)
    }

    fn write_epoch(&mut self, file: &EpochFile, epoch: u32) -> Result<(), Error> {
        self.run_or_stop(|store| {
            store.log.sync()?;
            file.write(store.disk.as_ref(), epoch)
        })
    }

    /// Runs `work` unless the store is stopped. Stops the store if `work` fails or panics.
    fn run_or_stop<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        if self.stopped {
            return Err(Error::Stopped);
        }
        self.stopped = true;
        let done = work(self)?;
        self.stopped = false;
        Ok(done)
    }
}
