//! Runs a member's writes through the real storage code, on an in-memory disk that tears writes, loses unsynced data
//! and fails.
//!
//! The files mirror the member's `SimDisk`, which the oracle inspects. The two must agree after every crash.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use menagerie_core::replica::SharedReplicaState;
use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::snapshot::{self, SnapshotWriteOptions};
use menagerie_core::storage::{
    self, Disk, EpochFile, Error, LocalHistoryIntegrity, LogAndSnapshotStore, LogAndSnapshotStoreOptions, MemDisk,
    RecoveredData, RecoveredStorage, StorageRecoveryOptions, StorageStartOptions, TxnLogOptions, WATERMARKS_FILE,
};
use menagerie_core::wire::Zxid;
use menagerie_core::zab::{self, InMemoryTxnLogTail, LogEntry, ZabDiskWrite, ZabEpochState};

use super::file_damage::{self, InjectedFileDamage};
use super::options::{ServerSimBug, ServerSimOptions};
use super::txns::{last_zxid_of, replay_log};
use crate::TestResult;
use crate::sim::disk::{SimEncodedTxn, SimRecoveredEpochsAndZxid};

const DIR: &str = "/data/version-2";
/// The log directory of the members that have a separate one.
const LOG_DIR: &str = "/logs/version-2";
/// Number of complete snapshots that a purge keeps.
const RETAINED_SNAPSHOTS: usize = 3;

/// The state that recovery finds after a crash.
#[derive(Debug, PartialEq, Eq)]
pub enum CrashRecoveryOutcome {
    /// Recovery finds nothing missing.
    Recovered(SimRecoveredEpochsAndZxid),
    /// Recovery reports a loss, for this reason.
    Lost(String),
    /// All files are gone, which recovery cannot tell from a first start.
    Wiped,
}

/// One member's data directory, managed by the real storage code.
pub struct SimMemberDataDir {
    disk: MemDisk,
    /// The open store, or `None` while the member is down.
    store: Option<LogAndSnapshotStore>,
    /// The last zxid that is durable in the log. The tree may be ahead of it.
    last_logged_zxid: Zxid,
    /// The cursor and sessions of the snapshot in progress.
    snapshot_in_progress: Option<(SnapshotCursor, BTreeMap<i64, i32>)>,
    log_dir: &'static Path,
    options: StorageStartOptions,
    planted_bug: Option<ServerSimBug>,
    /// The storage faults since the last snapshot installation, each with the changed file if there is only one.
    damages: Vec<Option<PathBuf>>,
    /// A copy of the disk from before the first of `damages`.
    undamaged: MemDisk,
    /// Number of snapshots received, which makes their temporary file names unique.
    snapshots_received: u64,
    /// A separate RNG, so that using real storage does not consume the random numbers that choose the faults.
    rng: fastrand::Rng,
}

impl SimMemberDataDir {
    /// Creates the empty data directories of member `id` on a new in-memory disk.
    pub fn new(id: i64, run: &ServerSimOptions) -> Self {
        let (disk, mut rng) = (MemDisk::new(), fastrand::Rng::with_seed(run.seed.wrapping_add_signed(id << 32)));
        let log_dir = Path::new(if rng.bool() { DIR } else { LOG_DIR });
        // Creating a directory on a new disk cannot fail.
        let _ = (disk.create_dir_all(Path::new(DIR)), disk.create_dir_all(log_dir));
        if run.planted_bug == Some(ServerSimBug::RecoveryNotSynced) {
            disk.ignore_sync_file();
        }
        let force_sync = run.planted_bug != Some(ServerSimBug::LogNotSynced);
        // Preallocate little, so that crashes often hit a log file while it grows.
        let log = TxnLogOptions { pre_alloc_bytes: 4096, force_sync, ..TxnLogOptions::default() };
        let options = StorageStartOptions {
            is_member: true,
            autocreate: run.autocreates(),
            is_declared_new: !run.autocreates(),
            store: LogAndSnapshotStoreOptions { log, recover: StorageRecoveryOptions::default() },
        };
        SimMemberDataDir {
            disk,
            store: None,
            last_logged_zxid: Zxid::ZERO,
            snapshot_in_progress: None,
            log_dir,
            options,
            planted_bug: run.planted_bug,
            damages: Vec::new(),
            undamaged: MemDisk::new(),
            snapshots_received: 0,
            rng,
        }
    }

    /// Returns true if a storage fault has changed files that the member has not replaced yet.
    pub fn is_damaged(&self) -> bool {
        !self.damages.is_empty()
    }

    /// Recovers from the files as a server does at startup. Returns the tree with its sessions, and the state for Zab.
    pub fn start(&mut self, config: &zab::ZabConfig) -> Result<(RecoveredData, zab::RecoveredZabState), String> {
        self.try_start(config).map_err(|error| error.to_string())
    }

    fn try_start(&mut self, config: &zab::ZabConfig) -> TestResult<(RecoveredData, zab::RecoveredZabState)> {
        let (disk, dir) = (self.disk(), Path::new(DIR));
        let RecoveredStorage { data, history, store } = storage::start(&disk, dir, self.log_dir, &self.options)?;
        if data.report.snapshot.is_none() && !matches!(history, LocalHistoryIntegrity::Lost { .. }) {
            // Write an initial snapshot, because recovery refuses a log without one.
            let (cursor, options) = (SnapshotCursor::new(&data.tree), SnapshotWriteOptions::default());
            snapshot::write(disk.as_ref(), dir, cursor, &data.sessions, &options, |visit| visit(&data.tree))?;
        }
        let epochs = match (history, self.planted_bug) {
            (LocalHistoryIntegrity::Intact { accepted, current }, _)
            | (LocalHistoryIntegrity::Lost { accepted, current, .. }, Some(ServerSimBug::DamagedMemberVotes)) => {
                ZabEpochState::new(accepted, current)?
            }
            (LocalHistoryIntegrity::Lost { accepted, current, .. }, _) => {
                ZabEpochState::new(accepted, current)?.with_history_lost()
            }
            (LocalHistoryIntegrity::Unconfirmed, Some(ServerSimBug::EmptyMemberTrusted)) => ZabEpochState::default(),
            (LocalHistoryIntegrity::Unconfirmed, _) => ZabEpochState::unconfirmed(),
        };
        let (last, limit) = (data.last_zxid, self.options.store.recover.max_entry_bytes);
        let recent =
            storage::recent_entries(&disk, dir, self.log_dir, last, config.window_entries, config.window_bytes, limit)?;
        let entries = recent.entries.into_iter().map(|(zxid, payload)| LogEntry { zxid, payload }).collect();
        let log = InMemoryTxnLogTail::new(recent.before, entries, config.window_entries, config.window_bytes);
        (self.store, self.last_logged_zxid, self.options.is_declared_new) = (Some(store), last, false);
        let oldest_snapshot = storage::oldest_snapshot(&self.disk, dir)?.unwrap_or(last);
        Ok((data, zab::RecoveredZabState { epochs, log, oldest_snapshot }))
    }

    /// Performs `writes` and makes them durable. If `may_snapshot` is true, sometimes also starts a snapshot.
    ///
    /// Returns false if the member must stop, because it found damaged files or the disk failed. The disk fails only
    /// occasionally, and only if `may_fail` is true.
    pub fn sync(
        &mut self,
        writes: &[(ZabDiskWrite, Vec<SimEncodedTxn>)],
        shared: &SharedReplicaState,
        may_snapshot: bool,
        may_fail: bool,
    ) -> Result<bool, String> {
        let fails = may_fail && self.rng.u16(..500) == 0;
        if fails {
            let kind = if self.rng.bool() { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
            self.disk.fail_after(self.rng.u64(..8), kind);
        }
        let result = self.perform_writes(writes, shared).and_then(|()| self.step_snapshot(shared, may_snapshot));
        if fails {
            self.disk.clear_fault();
        }
        match result {
            Ok(()) => Ok(true),
            Err(Error::Io { .. } | Error::Stopped) if fails => Ok(false),
            Err(error) => self.on_error(&error),
        }
    }

    /// Reloads the files, and checks that they hold the state that results from the transactions in `state`. Returns
    /// false if the member finds damaged files and must stop.
    pub fn check(&mut self, state: &[SimEncodedTxn]) -> Result<bool, String> {
        match self.store.as_mut().ok_or("the store is closed")?.reload() {
            Ok(recovered) => self.check_recovered(&recovered, state).map(|()| true),
            Err(error) => self.on_error(&error),
        }
    }

    /// Checks that recovery produced the state that results from the transactions in `state`, and that it had no
    /// warnings unless files are damaged.
    pub fn check_recovered(&self, recovered: &RecoveredData, state: &[SimEncodedTxn]) -> Result<(), String> {
        let (tree, sessions) = replay_log(state, None);
        let is_same = (recovered.last_zxid, recovered.tree.digest(), &recovered.sessions)
            == (last_zxid_of(state), tree.digest(), &sessions);
        if !is_same || (recovered.report.has_warnings() && !self.is_damaged()) {
            let (found, last) = (recovered.last_zxid, last_zxid_of(state));
            return Err(format!(
                "recovered state at {found} differs from the written state at {last}, or has warnings: {}",
                recovered.report
            ));
        }
        Ok(())
    }

    /// Simulates a process crash or power loss during `writes`, followed by `damage`.
    pub fn crash(
        &mut self,
        writes: &[(ZabDiskWrite, Vec<SimEncodedTxn>)],
        shared: Option<&SharedReplicaState>,
        damage: Option<InjectedFileDamage>,
    ) -> Result<CrashRecoveryOutcome, String> {
        let keeps_page_cache = damage.is_none() && self.rng.u8(..3) == 0;
        // Recovery detects most kinds of damage only through the `watermarks` file. So before such damage, the crash
        // interrupts no write, and that file is made durable first.
        if damage.is_some_and(|damage| damage != InjectedFileDamage::FlippedBitInLastRecord) {
            // The file is missing if it was lost earlier.
            let _ = self.disk.write_back(&Path::new(DIR).join(WATERMARKS_FILE));
        } else if let Some(shared) = shared {
            let steps = match self.rng.u8(..4) {
                // Crash after one disk operation. That is usually between a write and its fsync, so the data is left
                // only in the page cache.
                1.. if keeps_page_cache => 1,
                0 | 1 => self.rng.u64(..60),
                _ => self.rng.u64(..6),
            };
            self.disk.fail_after(steps, io::ErrorKind::Other);
            // An error is expected here: it marks the point of the crash.
            let _ = self.perform_writes(writes, shared).and_then(|()| self.finish_snapshot(shared));
        }
        (self.store, self.snapshot_in_progress) = (None, None);
        match self.rng.u8(..3) {
            // Only the process dies, so unsynced data stays in the page cache.
            _ if keeps_page_cache => self.disk.clear_fault(),
            0 => self.disk.crash(|all| all),
            1 => self.disk.crash(|_| 0),
            _ => {
                let rng = &mut self.rng;
                self.disk.crash(|all| rng.u64(..=all));
            }
        }
        let damaged = damage.map_or(Ok(()), |damage| self.damage_files(damage));
        damaged.and_then(|()| self.try_recovery(damage)).map_err(|error| error.to_string())
    }

    fn damage_files(&mut self, damage: InjectedFileDamage) -> TestResult {
        let watermarks = Path::new(DIR).join(WATERMARKS_FILE);
        // Add no damage once the `watermarks` file is damaged, because recovery could not detect it.
        if self.damages.contains(&Some(watermarks.clone())) {
            return Ok(());
        }
        let last_record = file_damage::last_record(&self.disk, self.log_dir);
        let before = self.disk.fork();
        if !self.is_damaged() {
            self.undamaged = before.fork();
        }
        let changed = damage.apply(&self.disk, [Path::new(DIR), self.log_dir], !self.is_damaged(), &mut self.rng)?;
        // Flipping the same bit again would repair the file, after the oracle has recorded the loss.
        if let Some(path) = &changed
            && self.disk.contents(path).is_ok_and(|now| self.undamaged.contents(path).is_ok_and(|old| old == now))
        {
            self.disk.insert_file(path, &before.contents(path)?);
        }
        self.damages.push(changed);
        match (self.planted_bug, damage, last_record) {
            (Some(ServerSimBug::WatermarksIgnored), ..) => self.disk.insert_file(&watermarks, b""),
            (
                Some(ServerSimBug::FlippedBitTakenForTornWrite),
                InjectedFileDamage::FlippedBitInLastRecord,
                Some((path, at)),
            ) => {
                self.disk.truncate(&path, at.start as u64)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Runs recovery on a copy of the disk, so that the member's own start finds the files as the crash left them.
    fn try_recovery(&self, damage: Option<InjectedFileDamage>) -> TestResult<CrashRecoveryOutcome> {
        let (disk, dir): (Arc<dyn Disk>, _) = (Arc::new(self.disk.fork()), Path::new(DIR));
        let [accepted, current] =
            [EpochFile::accepted(dir), EpochFile::current(dir)].map(|file| file.read(disk.as_ref()).ok().flatten());
        let started = storage::start(&disk, dir, self.log_dir, &self.options)?;
        let last = started.data.last_zxid;
        Ok(match started.history {
            LocalHistoryIntegrity::Lost { reason, .. } => CrashRecoveryOutcome::Lost(reason),
            LocalHistoryIntegrity::Unconfirmed if damage == Some(InjectedFileDamage::EmptyDataDirectory) => {
                CrashRecoveryOutcome::Wiped
            }
            _ => CrashRecoveryOutcome::Recovered(SimRecoveredEpochsAndZxid { accepted, current, last }),
        })
    }

    /// Handles a storage error as the server's disk thread does. If it reports damage after an injected storage fault,
    /// marks the history as lost and returns false. Any other error fails the run.
    fn on_error(&mut self, error: &Error) -> Result<bool, String> {
        match self.store.as_mut().filter(|_| error.is_damage() && !self.damages.is_empty()) {
            Some(store) => store.mark_history_lost(&error.to_string()).map(|()| false).map_err(|it| it.to_string()),
            None => Err(error.to_string()),
        }
    }

    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(self.disk.clone())
    }

    fn perform_writes(
        &mut self,
        writes: &[(ZabDiskWrite, Vec<SimEncodedTxn>)],
        shared: &SharedReplicaState,
    ) -> Result<(), Error> {
        for (write, state) in writes {
            // A truncation or snapshot installation must wait for the snapshot in progress.
            if replaces_history(write) {
                self.finish_snapshot(shared)?;
            }
            let received = match write {
                ZabDiskWrite::InstallSnapshot { zxid, .. } => Some(self.receive_snapshot(*zxid, state)?),
                _ => None,
            };
            let store = self.store.as_mut().ok_or(Error::Stopped)?;
            match write {
                ZabDiskWrite::Append { zxid, payload } => store.append(*zxid, payload)?,
                ZabDiskWrite::AcceptedEpoch(epoch) => store.set_accepted_epoch(*epoch)?,
                ZabDiskWrite::CurrentEpoch(epoch) => store.set_current_epoch(*epoch)?,
                ZabDiskWrite::HistoryLost { .. } if self.planted_bug == Some(ServerSimBug::LossNotPersisted) => {}
                ZabDiskWrite::HistoryLost { reason } => store.mark_history_lost(reason)?,
                ZabDiskWrite::Truncate { to } => store.truncate(*to)?,
                ZabDiskWrite::InstallSnapshot { .. } => {
                    received.as_ref().map_or(Ok(()), |received| store.install(received))?;
                    self.damages.clear();
                }
            }
        }
        self.store.as_mut().ok_or(Error::Stopped)?.sync()?;
        let last = writes.iter().rev().find_map(|(write, _)| match write {
            ZabDiskWrite::Append { zxid, .. }
            | ZabDiskWrite::InstallSnapshot { zxid, .. }
            | ZabDiskWrite::Truncate { to: zxid } => Some(*zxid),
            ZabDiskWrite::AcceptedEpoch(_) | ZabDiskWrite::CurrentEpoch(_) | ZabDiskWrite::HistoryLost { .. } => None,
        });
        self.last_logged_zxid = last.unwrap_or(self.last_logged_zxid);
        Ok(())
    }

    fn receive_snapshot(&mut self, zxid: Zxid, state: &[SimEncodedTxn]) -> Result<storage::ReceivedSnapshot, Error> {
        let (tree, sessions) = replay_log(state, None);
        let mut image = Vec::new();
        snapshot::write_stream(&mut image, SnapshotCursor::new(&tree), &sessions, |visit| visit(&tree))?;
        self.snapshots_received += 1;
        let (disk, options) = (self.disk(), StorageRecoveryOptions::default());
        storage::receive_snapshot(&disk, Path::new(DIR), self.snapshots_received, zxid, &mut image.as_slice(), &options)
    }

    /// Randomly starts a snapshot or finishes the one in progress. The tree keeps changing in between, so snapshots are
    /// fuzzy.
    fn step_snapshot(&mut self, shared: &SharedReplicaState, may_begin: bool) -> Result<(), Error> {
        if self.snapshot_in_progress.is_some() {
            return if self.rng.u8(..4) == 0 { self.finish_snapshot(shared) } else { Ok(()) };
        }
        if may_begin && self.rng.u8(..16) == 0 {
            self.store.as_mut().ok_or(Error::Stopped)?.roll()?;
            let tree = shared.tree();
            self.snapshot_in_progress = Some((SnapshotCursor::new(&tree), shared.sessions()));
        }
        Ok(())
    }

    fn finish_snapshot(&mut self, shared: &SharedReplicaState) -> Result<(), Error> {
        let Some((cursor, sessions)) = self.snapshot_in_progress.take() else { return Ok(()) };
        let with_tree = |visit: &mut dyn FnMut(&DataTree)| visit(&shared.tree());
        // If the tree is ahead of the log, a server waits for the log or abandons the snapshot. The simulator abandons
        // it.
        let is_logged = |zxid| zxid <= self.last_logged_zxid;
        let (dir, options) = (Path::new(DIR), SnapshotWriteOptions::default());
        match snapshot::write_once_logged(&self.disk, dir, cursor, &sessions, &options, with_tree, is_logged) {
            Ok(_) | Err(Error::TreeReplaced) => {}
            Err(error) => return Err(error),
        }
        storage::purge(&self.disk, dir, self.log_dir, RETAINED_SNAPSHOTS)?;
        Ok(())
    }
}

/// Returns whether `write` is a truncation or a snapshot installation.
pub(super) fn replaces_history(write: &ZabDiskWrite) -> bool {
    matches!(write, ZabDiskWrite::Truncate { .. } | ZabDiskWrite::InstallSnapshot { .. })
}
