//! Opens a server's data directories, and decides whether they still hold everything that the server acknowledged.
//!
//! Damaged files are left as they are until a leader's snapshot has arrived, or the operator has accepted the loss.
//! Until the member's first write, putting a missing file back is therefore enough to undo the decision.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::backup::{BackupContents, BackupRestoreOptions};
use super::backup_restore::{RESTORE_DIR, STAGING_DIR};
use super::epochs::{read_epochs, set_history_lost};
use super::file_names::{install_name, log_files, snapshot_files};
use super::watermarks::{DurableZxidWatermarks, ZxidWatermarkFileWriter};
use super::{
    Disk, EpochFile, Error, LogAndSnapshotStore, LogAndSnapshotStoreOptions, LogReader, RecoveredData, RecoveryReport,
    commit_marker, damage, disk, install, recovery,
};
use crate::state::tree::DataTree;
use crate::wire::Zxid;

/// The number of epochs that a member skips when the operator accepts a loss. The member may have forgotten epochs that
/// only an absent member still knows, and using one of them again would give two transactions the same zxid.
const EPOCHS_SKIPPED: u32 = 10_000;

/// The subdirectory in which the snapshot of the readable data is written.
const SALVAGE_DIR: &str = "salvage";

/// The scratch subdirectory for a backup that is being written or uploaded. [`start`] deletes its files.
pub const TRANSFER_DIR: &str = "transfer";

/// Options for [`start`].
#[derive(Debug, Clone, Default)]
pub struct StorageStartOptions {
    /// Whether the server is an ensemble member, as opposed to a standalone server.
    pub is_member: bool,
    /// Whether an empty directory may belong to a new member (`db.autocreate`).
    pub autocreate: bool,
    /// Whether the operator has declared the server new, with the `initialize` marker file.
    pub is_declared_new: bool,
    /// Options for reading and writing the files.
    pub store: LogAndSnapshotStoreOptions,
}

/// Whether a server's files still hold the transactions that it has acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalHistoryIntegrity {
    /// Nothing is missing. The epochs of a standalone server are 0.
    Intact {
        /// The content of `acceptedEpoch`.
        accepted: u32,
        /// The content of `currentEpoch`.
        current: u32,
    },
    /// The member has no data and has never accepted an epoch. Only its peers can show whether it is new or was wiped.
    Unconfirmed,
    /// The member may have lost transactions or epochs. It must get a snapshot from a leader.
    Lost {
        /// The highest epoch that the member is known to have accepted.
        accepted: u32,
        /// The last epoch whose history the member is known to have had.
        current: u32,
        /// A description of the damage, for the operator.
        reason: String,
    },
}

/// The result of [`start`].
#[derive(Debug)]
pub struct RecoveredStorage {
    /// The recovered state. It is empty if the history is lost, so that no client can read a damaged tree.
    pub data: RecoveredData,
    /// Whether the member may serve, lead and vote.
    pub history: LocalHistoryIntegrity,
    /// The store for all further writes.
    pub store: LogAndSnapshotStore,
}

/// Recovers the state from `snap_dir` and `log_dir`, which must exist and be locked, and makes it durable. Acts on an
/// earlier call of [`accept_loss`](super::accept_loss).
///
/// Unless the history is lost, the caller must write a snapshot if recovery found none.
///
/// # Errors
/// For a standalone server, returns the damage (see [`Error::is_damage`]). Also returns [`Error::Misplaced`] or
/// [`Error::Io`].
pub fn start(
    disk: &Arc<dyn Disk>,
    snap_dir: &Path,
    log_dir: &Path,
    options: &StorageStartOptions,
) -> Result<RecoveredStorage, Error> {
    recovery::prepare(disk.as_ref(), snap_dir, log_dir)?;
    for name in [RESTORE_DIR, STAGING_DIR, SALVAGE_DIR] {
        // These files only waste space, so an error must not prevent the start.
        let _ = recovery::remove_temporary_files(disk.as_ref(), &snap_dir.join(name));
    }
    let transfer_dir = snap_dir.join(TRANSFER_DIR);
    for name in disk.list(&transfer_dir).unwrap_or_default() {
        let _ = disk.remove(&transfer_dir.join(name));
    }
    // Delete any snapshot left by an interrupted `salvage` (the recovery after `menagerie accept-loss`). This is safe:
    // the old files are replaced only after the snapshot has left this directory, and a retry writes a new one.
    for file in snapshot_files(disk.as_ref(), &snap_dir.join(SALVAGE_DIR)).unwrap_or_default() {
        let _ = disk.remove(&file.path);
    }
    let startup = StorageStartupContext { disk, snap_dir, log_dir, options };
    let mut checked = startup.check();
    if checked.as_ref().is_err_and(Error::is_damage) && damage::is_loss_accepted(disk.as_ref(), snap_dir)? {
        startup.salvage()?;
        checked = startup.check();
    } else if let Ok((data, _)) = &checked
        && !options.is_member
        && damage::is_loss_accepted(disk.as_ref(), snap_dir)?
        && !damage::is_damaged(disk.as_ref(), snap_dir)?
    {
        // A crash interrupted `salvage` after it had replaced the damaged files, so the epoch files may be outdated.
        // `check` ignores the epoch files of a standalone server, so update them here.
        let (accepted, _) = startup.known_epochs(&startup.watermarks()?)?;
        startup.finish_salvage(accepted, data.last_zxid.epoch())?;
    }
    match checked {
        Ok((data, history)) => startup.open_intact(data, history),
        Err(Error::HistoryLost { reason }) => startup.open_lost(reason),
        Err(error) if error.is_damage() => {
            let recorded = startup.record(&error);
            let reason = format!("{error}{}", error.limit_hint());
            if options.is_member { recorded.and_then(|()| startup.open_lost(reason)) } else { Err(error) }
        }
        Err(error) => Err(error),
    }
}

struct StorageStartupContext<'a> {
    disk: &'a Arc<dyn Disk>,
    snap_dir: &'a Path,
    log_dir: &'a Path,
    options: &'a StorageStartOptions,
}

impl StorageStartupContext<'_> {
    /// Loads the state, and fails if anything is missing.
    fn check(&self) -> Result<(RecoveredData, LocalHistoryIntegrity), Error> {
        let (disk, snap_dir) = (self.disk.as_ref(), self.snap_dir);
        if !self.options.is_member {
            return Ok((self.load()?, LocalHistoryIntegrity::Intact { accepted: 0, current: 0 }));
        }
        let is_new = self.apply_empty_directory_rules()?;
        if EpochFile::current(snap_dir).is_marked_no_history(disk)? {
            return Err(Error::HistoryLost { reason: damage::reason(disk, snap_dir)? });
        }
        let data = self.load()?;
        self.check_epoch_files()?;
        if data.last_zxid == Zxid::ZERO
            && damage::is_damaged(disk, snap_dir)?
            && EpochFile::accepted(snap_dir).read(disk)?.is_none()
        {
            // `read_epochs` would create the epoch files of a new member, which forgets the recorded loss.
            return Err(self.mismatch("acceptedEpoch is missing, and the file `damaged` records a loss".to_owned()));
        }
        let epochs = read_epochs(disk, snap_dir, data.last_zxid)?;
        let (accepted, current) = (epochs.accepted, epochs.current.unwrap_or(0));
        if data.report.is_fresh() && current > 0 && !is_new {
            return Err(self.mismatch(format!("currentEpoch is {current}, but there is no snapshot and no log")));
        }
        let is_unconfirmed = accepted == 0 && data.last_zxid == Zxid::ZERO && !is_new;
        Ok((
            data,
            if is_unconfirmed {
                LocalHistoryIntegrity::Unconfirmed
            } else {
                LocalHistoryIntegrity::Intact { accepted, current }
            },
        ))
    }

    fn load(&self) -> Result<RecoveredData, Error> {
        let (disk, snap_dir) = (self.disk.as_ref(), self.snap_dir);
        let data = recovery::load(self.disk, snap_dir, self.log_dir, &self.options.store.recover)?;
        let expected = damage::required_zxid(disk, snap_dir)?.max(commit_marker::read(disk, snap_dir)?);
        if data.last_zxid < expected {
            return Err(Error::LostTail { dir: self.log_dir.to_owned(), last: data.last_zxid, expected });
        }
        Ok(data)
    }

    /// Records the damage, with the zxid that the files are known to have reached.
    fn record(&self, error: &Error) -> Result<(), Error> {
        let (disk, snap_dir, log_dir) = (self.disk.as_ref(), self.snap_dir, self.log_dir);
        let logs = log_files(disk, log_dir)?;
        let shown_by_error = match error {
            // Assume that the corrupt record held the transaction after the last readable one. The `watermarks` file is
            // not fsynced with each write, so it may not show that the log reached that far.
            Error::Corrupt { path, .. } if logs.iter().any(|(_, log)| log == path) => {
                let last =
                    recovery::last_zxid_before_damage(self.disk, snap_dir, log_dir, &self.options.store.recover)?;
                // No later transaction is missing if the damaged log is the newest one and ends at or before `last`.
                // That happens when the snapshot already contains all of its transactions.
                let is_covered = logs.last().is_some_and(|(_, newest)| newest == path)
                    && self.zxid_of_last_record(path)?.is_some_and(|end| end <= last);
                if is_covered { last } else { Zxid(last.0.saturating_add(1)) }
            }
            Error::LostTail { expected, .. } => *expected,
            Error::LogGap { before, .. } => *before,
            Error::NoSnapshot { .. } | Error::NoReadableSnapshot { .. } => Zxid(1),
            _ => Zxid::ZERO,
        };
        let recorded = self.watermarks()?.last().max(commit_marker::read(disk, snap_dir)?);
        damage::record(disk, snap_dir, shown_by_error.max(recorded), &error.to_string())
    }

    /// Returns the zxid of the last record of the damaged log at `path`, or `None` if the damage hides it.
    fn zxid_of_last_record(&self, path: &Path) -> Result<Option<Zxid>, Error> {
        let mut reader = match LogReader::open(self.disk, path, self.options.store.recover.max_entry_bytes) {
            Err(error) if error.is_corruption() => return Ok(None),
            opened => opened?,
        };
        let mut last = None;
        loop {
            match reader.next_entry() {
                Ok(Some(entry)) => last = Some(entry.zxid),
                Ok(None) => return Ok(last),
                Err(error) if error.is_corruption() => {
                    last = None;
                    reader.skip_corruption()?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Applies `db.autocreate` and the `initialize` marker to a member without transactions. Returns whether the marker
    /// took effect; it cannot override evidence of lost transactions.
    fn apply_empty_directory_rules(&self) -> Result<bool, Error> {
        let (disk, snap_dir) = (self.disk.as_ref(), self.snap_dir);
        if damage::has_transactions(disk, snap_dir, self.log_dir)? || !self.watermarks()?.ends.is_empty() {
            return Ok(false);
        }
        if self.options.is_declared_new {
            damage::forget_history(disk, snap_dir)?;
            set_history_lost(disk, snap_dir, false)?;
        } else if !self.options.autocreate && snapshot_files(disk, snap_dir)?.is_empty() {
            set_history_lost(disk, snap_dir, true)?;
            let reason = "its data directory is empty, and db.autocreate=false; if the whole ensemble is new, create \
                          the file initialize in each member's dataDir and restart";
            damage::record(disk, snap_dir, Zxid::ZERO, reason)?;
        }
        Ok(self.options.is_declared_new)
    }

    /// Checks that neither epoch file has disappeared or decreased.
    fn check_epoch_files(&self) -> Result<(), Error> {
        let Some((accepted, current)) = self.watermarks()?.epochs else { return Ok(()) };
        for (name, file, expected) in [
            ("acceptedEpoch", EpochFile::accepted(self.snap_dir), accepted),
            ("currentEpoch", EpochFile::current(self.snap_dir), current),
        ] {
            match file.read(self.disk.as_ref())? {
                Some(found) if found >= expected => {}
                Some(found) => return Err(self.mismatch(format!("{name} is {found}, but it was {expected}"))),
                None => return Err(self.mismatch(format!("{name} is missing, but it was {expected}"))),
            }
        }
        Ok(())
    }

    fn open_intact(&self, mut data: RecoveredData, history: LocalHistoryIntegrity) -> Result<RecoveredStorage, Error> {
        recovery::remove_empty_logs_beyond_end(self.disk, self.log_dir, &self.options.store.recover, &mut data)?;
        let disk = self.disk.as_ref();
        damage::clear(disk, self.snap_dir)?;
        let mut marks = self.watermarks()?;
        match history {
            LocalHistoryIntegrity::Intact { accepted, current } if self.options.is_member => {
                marks.epochs = Some((accepted, current));
            }
            LocalHistoryIntegrity::Unconfirmed => marks.epochs = Some((0, 0)),
            // If this standalone server was once a member, raise the epochs in the `watermarks` file to match the
            // epoch files. Otherwise every start would assume that ZooKeeper had changed the log, and would not check
            // its end. The epoch files have not been validated, so never lower a value.
            _ => {
                if let Some((accepted, current)) = &mut marks.epochs {
                    *accepted = EpochFile::accepted(self.snap_dir).read_or_zero(disk)?.max(*accepted);
                    *current = EpochFile::current(self.snap_dir).read_or_zero(disk)?.min(*accepted).max(*current);
                }
            }
        }
        // Record all recovered transactions as durable, even unacknowledged ones. The member is about to report them to
        // its peers, so a later start must detect their loss.
        data.report.epoch_ends.iter().for_each(|end| marks.raise(*end));
        marks.raise(data.last_zxid);
        let oldest_log = log_files(disk, self.log_dir)?.first().map(|(zxid, _)| *zxid);
        let oldest_snapshot = snapshot_files(disk, self.snap_dir)?.first().map(|file| file.zxid);
        let oldest = oldest_log.into_iter().chain(oldest_snapshot).min().unwrap_or(Zxid::ZERO);
        marks.ends.retain(|end| *end >= oldest);
        let mut writer = ZxidWatermarkFileWriter::new(Arc::clone(self.disk), self.snap_dir, marks);
        match writer.replace() {
            // A server must be able to start on a full disk, so that it can purge. Its first write tries again.
            Err(error) if error.is_disk_full() => {}
            replaced => replaced?,
        }
        Ok(RecoveredStorage { data, history, store: self.store().with_watermarks(writer, None) })
    }

    fn open_lost(&self, reason: String) -> Result<RecoveredStorage, Error> {
        let marks = self.watermarks()?;
        let (accepted, current) = self.known_epochs(&marks)?;
        let writer = ZxidWatermarkFileWriter::new(Arc::clone(self.disk), self.snap_dir, marks);
        let data = RecoveredData {
            tree: DataTree::with_seed(self.options.store.recover.seed),
            sessions: BTreeMap::new(),
            last_zxid: Zxid::ZERO,
            report: RecoveryReport::default(),
        };
        let store = self.store().with_watermarks(writer, Some(accepted));
        Ok(RecoveredStorage { data, history: LocalHistoryIntegrity::Lost { accepted, current, reason }, store })
    }

    /// Returns the best available values for the accepted and the current epoch of a damaged member.
    fn known_epochs(&self, marks: &DurableZxidWatermarks) -> Result<(u32, u32), Error> {
        let read = |file: EpochFile| file.read_or_zero(self.disk.as_ref());
        let stored = (read(EpochFile::accepted(self.snap_dir))?, read(EpochFile::current(self.snap_dir))?);
        let (accepted, current) = marks.epochs.unwrap_or(stored);
        Ok((accepted.max(stored.0).max(current), current))
    }

    /// Replaces the damaged logs and snapshots with a snapshot of the state that can be read from them. After a crash
    /// during the call, the `acceptLoss` file remains, so the next start repeats or completes the work.
    fn salvage(&self) -> Result<(), Error> {
        let (disk, snap_dir, marks) = (self.disk.as_ref(), self.snap_dir, self.watermarks()?);
        let (accepted, _) = self.known_epochs(&marks)?;
        let recovery::SalvagedState { mut state, is_fuzzy } =
            recovery::salvage(self.disk, snap_dir, self.log_dir, &self.options.store.recover)?;
        let last = state.tree.last_zxid();
        if self.options.is_member {
            set_history_lost(disk, snap_dir, true)?;
        } else {
            // Clients have seen the lost zxids, and a standalone server has no election that starts a new epoch, so
            // start one here. That fails only if the epochs are exhausted, and the old zxid is then kept.
            let logs = log_files(disk, self.log_dir)?.into_iter().map(|(first, _)| first);
            let snapshots = snapshot_files(disk, snap_dir)?.into_iter().map(|file| file.zxid);
            let highest_used = logs.chain(snapshots).fold(marks.last(), Zxid::max);
            let epochs_ahead = highest_used.epoch().saturating_sub(last.epoch()) + 1;
            let _ = state.start_new_history(BackupRestoreOptions { without_ephemerals: false, epochs_ahead });
        }
        let reason = "the operator has accepted a loss, and the files are being replaced";
        damage::record(disk, snap_dir, Zxid::ZERO, reason)?;
        self.install(&state)?;
        tracing::warn!(%last, acknowledged = %marks.last(), "loss accepted; continuing with the readable transactions");
        if is_fuzzy {
            tracing::warn!(%last, "the salvaged tree may contain parts of lost transactions; check recently written znodes");
        }
        self.finish_salvage(accepted, state.tree.last_zxid().epoch())
    }

    /// Writes the epoch files for a salvaged state in `epoch`, and removes the records of the old history.
    fn finish_salvage(&self, accepted: u32, epoch: u32) -> Result<(), Error> {
        let (disk, snap_dir) = (self.disk.as_ref(), self.snap_dir);
        // A standalone server may have epoch files too, which must match its log if it later becomes a member.
        let skipped = if self.options.is_member { EPOCHS_SKIPPED } else { 0 };
        EpochFile::accepted(snap_dir).write(disk, accepted.max(epoch).saturating_add(skipped))?;
        // Write the epoch of the salvaged state. The old `currentEpoch` could let this member win an election against a
        // member with a more complete log.
        EpochFile::current(snap_dir).write(disk, epoch)?;
        damage::forget_history(disk, snap_dir)
    }

    fn install(&self, state: &BackupContents) -> Result<(), Error> {
        let (disk, dir) = (self.disk.as_ref(), self.snap_dir.join(SALVAGE_DIR));
        disk.create_dir_all(&dir).map_err(Error::io("create", &dir))?;
        let written = state.write(disk, &dir, false)?;
        let committed = self.snap_dir.join(install_name(written.zxid));
        disk.rename(&written.path, &committed).map_err(Error::io("rename", &written.path))?;
        install::finish(disk, self.snap_dir, self.log_dir)?;
        disk::sync_dir(disk, &dir)
    }

    fn watermarks(&self) -> Result<DurableZxidWatermarks, Error> {
        DurableZxidWatermarks::read(self.disk.as_ref(), self.snap_dir)
    }

    fn store(&self) -> LogAndSnapshotStore {
        let (snap_dir, log_dir) = (self.snap_dir.to_owned(), self.log_dir.to_owned());
        LogAndSnapshotStore::open(Arc::clone(self.disk), snap_dir, log_dir, self.options.store.clone())
    }

    fn mismatch(&self, reason: String) -> Error {
        Error::EpochMismatch { dir: self.snap_dir.to_owned(), reason }
    }
}
