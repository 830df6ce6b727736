//! Runs a member's writes through the real storage code, on an in-memory disk that tears writes, loses unsynced data
//! and fails.
//!
//! The files mirror the member's `SimDisk`, which the oracle inspects. The two must agree after every crash.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use menagerie_core::replica::SharedReplicaState;
use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::snapshot::{self, SnapshotOptions};
use menagerie_core::storage::{
    self, Disk, DurableStore, EpochFile, Error, MemDisk, RecoverOptions, RecoveredData, StoreOptions, TxnLogOptions,
};
use menagerie_core::wire::Zxid;
use menagerie_core::zab::{self, DiskWrite, Epochs, LogEntry, RecentLog};

use super::txns::{last_zxid_of, replay_log};
use crate::sim::disk::{EncodedTxn, RecoveredPosition};

const DIR: &str = "/version-2";
/// Number of complete snapshots that a purge keeps.
const RETAINED_SNAPSHOTS: usize = 3;

/// One member's data directory, managed by the real storage code.
pub struct RealStorage {
    disk: MemDisk,
    /// The open store, or `None` while the member is down.
    store: Option<DurableStore>,
    /// The last zxid that is durable in the log. The tree may be ahead of it.
    last_logged_zxid: Zxid,
    /// The cursor and sessions of the snapshot in progress.
    snapshot_in_progress: Option<(SnapshotCursor, BTreeMap<i64, i32>)>,
    /// True if the log is fsynced. Only the `LogNotSynced` bug turns this off.
    force_sync: bool,
    /// Number of snapshots received, which makes their temporary file names unique.
    snapshots_received: u64,
    /// A separate RNG, so that using real storage does not consume the random numbers that choose the faults.
    rng: fastrand::Rng,
}

impl RealStorage {
    /// Creates an empty data directory on a new in-memory disk.
    pub fn new(seed: u64, force_sync: bool) -> Self {
        let disk = MemDisk::new();
        // Creating a directory on a new disk cannot fail.
        let _ = disk.create_dir_all(Path::new(DIR));
        RealStorage {
            disk,
            store: None,
            last_logged_zxid: Zxid::ZERO,
            snapshot_in_progress: None,
            force_sync,
            snapshots_received: 0,
            rng: fastrand::Rng::with_seed(seed),
        }
    }

    /// Recovers from the files as a server does at startup. Returns the tree with its sessions, and the state for Zab.
    pub fn start(&mut self, window: usize) -> Result<(RecoveredData, zab::RecoveredZabState), String> {
        let (disk, dir, options) = (self.disk(), Path::new(DIR), RecoverOptions::default());
        let read = || {
            let recovered = storage::recover(&disk, dir, dir, &options)?;
            if recovered.report.snapshot.is_none() {
                // Write an initial snapshot, because recovery refuses a log without one.
                let with_tree = |visit: &mut dyn FnMut(&DataTree)| visit(&recovered.tree);
                let (cursor, options) = (SnapshotCursor::new(&recovered.tree), SnapshotOptions::default());
                snapshot::write(disk.as_ref(), dir, cursor, &recovered.sessions, &options, with_tree)?;
            }
            let last = recovered.last_zxid;
            let epochs = storage::read_epochs(disk.as_ref(), dir, last)?;
            let max_entry_bytes = options.max_entry_bytes;
            let recent = storage::recent_entries(&disk, dir, dir, last, window, usize::MAX, max_entry_bytes)?;
            Ok::<_, Error>((recovered, epochs, recent))
        };
        let (recovered, epochs, recent) = read().map_err(|error| error.to_string())?;
        let current = epochs.current.ok_or("`currentEpoch` is marked as unknown, so the member may have lost data")?;
        let last = recovered.last_zxid;
        let epochs = Epochs::new(epochs.accepted, current).map_err(|error| error.to_string())?;
        let entries = recent.entries.into_iter().map(|(zxid, payload)| LogEntry { zxid, payload }).collect();
        self.last_logged_zxid = last;
        let log = RecentLog::new(recent.before, entries, window, usize::MAX);
        // Preallocate little, so that crashes often hit a log file while it grows.
        let log_options =
            TxnLogOptions { pre_alloc_bytes: 4096, force_sync: self.force_sync, ..TxnLogOptions::default() };
        let options = StoreOptions { log: log_options, recover: options };
        self.store = Some(DurableStore::open(disk, dir.into(), dir.into(), options));
        let oldest = storage::oldest_snapshot(&self.disk, Path::new(DIR)).map_err(|error| error.to_string())?;
        Ok((recovered, zab::RecoveredZabState { epochs, log, oldest_snapshot: oldest.unwrap_or(last) }))
    }

    /// Performs `writes` and makes them durable. If `may_snapshot` is true, sometimes also starts a snapshot.
    ///
    /// If `may_fail` is true, the disk occasionally fails. The result is then false, and the member must stop.
    pub fn sync(
        &mut self,
        writes: &[(DiskWrite, Vec<EncodedTxn>)],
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
            Err(error) => Err(error.to_string()),
        }
    }

    /// Reloads the files, and checks that they hold the state that results from the transactions in `state`.
    pub fn check(&mut self, state: &[EncodedTxn]) -> Result<(), String> {
        let store = self.store.as_mut().ok_or("the store is closed")?;
        let recovered = store.reload().map_err(|error| error.to_string())?;
        check_recovered(&recovered, state)
    }

    /// Simulates a process crash or power loss during `writes`. Returns the epochs and last zxid that can be recovered.
    pub fn crash(
        &mut self,
        writes: &[(DiskWrite, Vec<EncodedTxn>)],
        shared: Option<&SharedReplicaState>,
    ) -> Result<RecoveredPosition, String> {
        if let Some(shared) = shared {
            let steps = if self.rng.bool() { self.rng.u64(..6) } else { self.rng.u64(..60) };
            self.disk.fail_after(steps, io::ErrorKind::Other);
            // An error is expected here: it marks the point of the crash.
            let _ = self.perform_writes(writes, shared).and_then(|()| self.finish_snapshot(shared));
        }
        (self.store, self.snapshot_in_progress) = (None, None);
        match self.rng.u8(..3) {
            0 => self.disk.crash(|all| all),
            1 => self.disk.crash(|_| 0),
            _ => {
                let rng = &mut self.rng;
                self.disk.crash(|all| rng.u64(..=all));
            }
        }
        let (disk, dir) = (self.disk(), Path::new(DIR));
        let read = || {
            let recovered = storage::recover(&disk, dir, dir, &RecoverOptions::default())?;
            let accepted = EpochFile::accepted(dir).read(disk.as_ref())?;
            let current = EpochFile::current(dir).read(disk.as_ref())?;
            Ok::<_, Error>(RecoveredPosition { accepted, current, last: recovered.last_zxid })
        };
        read().map_err(|error| error.to_string())
    }

    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(self.disk.clone())
    }

    fn perform_writes(
        &mut self,
        writes: &[(DiskWrite, Vec<EncodedTxn>)],
        shared: &SharedReplicaState,
    ) -> Result<(), Error> {
        for (write, state) in writes {
            // A truncation or snapshot installation must wait for the snapshot in progress.
            if matches!(write, DiskWrite::Truncate { .. } | DiskWrite::InstallSnapshot { .. }) {
                self.finish_snapshot(shared)?;
            }
            let received = match write {
                DiskWrite::InstallSnapshot { zxid, .. } => Some(self.receive_snapshot(*zxid, state)?),
                _ => None,
            };
            let store = self.store.as_mut().ok_or(Error::Stopped)?;
            match write {
                DiskWrite::Append { zxid, payload } => store.append(*zxid, payload)?,
                DiskWrite::AcceptedEpoch(epoch) => store.set_accepted_epoch(*epoch)?,
                DiskWrite::CurrentEpoch(epoch) => store.set_current_epoch(*epoch)?,
                DiskWrite::Truncate { to } => store.truncate(*to)?,
                DiskWrite::InstallSnapshot { .. } => {
                    received.as_ref().map_or(Ok(()), |received| store.install(received))?;
                }
            }
        }
        self.store.as_mut().ok_or(Error::Stopped)?.sync()?;
        let last = writes.iter().rev().find_map(|(write, _)| match write {
            DiskWrite::Append { zxid, .. }
            | DiskWrite::InstallSnapshot { zxid, .. }
            | DiskWrite::Truncate { to: zxid } => Some(*zxid),
            DiskWrite::AcceptedEpoch(_) | DiskWrite::CurrentEpoch(_) => None,
        });
        self.last_logged_zxid = last.unwrap_or(self.last_logged_zxid);
        Ok(())
    }

    fn receive_snapshot(&mut self, zxid: Zxid, state: &[EncodedTxn]) -> Result<storage::ReceivedSnapshot, Error> {
        let (tree, sessions) = replay_log(state, None);
        let mut image = Vec::new();
        snapshot::write_stream(&mut image, SnapshotCursor::new(&tree), &sessions, |visit| visit(&tree))?;
        self.snapshots_received += 1;
        let (disk, options) = (self.disk(), RecoverOptions::default());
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
        let (dir, options) = (Path::new(DIR), SnapshotOptions::default());
        match snapshot::write_once_logged(&self.disk, dir, cursor, &sessions, &options, with_tree, is_logged) {
            Ok(_) | Err(Error::TreeReplaced) => {}
            Err(error) => return Err(error),
        }
        storage::purge(&self.disk, dir, dir, RETAINED_SNAPSHOTS)?;
        Ok(())
    }
}

/// Checks that recovery had no warnings and produced the state that results from the transactions in `state`.
pub fn check_recovered(recovered: &RecoveredData, state: &[EncodedTxn]) -> Result<(), String> {
    let (tree, sessions) = replay_log(state, None);
    let is_same = (recovered.last_zxid, recovered.tree.digest(), &recovered.sessions)
        == (last_zxid_of(state), tree.digest(), &sessions);
    if !is_same || recovered.report.has_warnings() {
        let (found, last) = (recovered.last_zxid, last_zxid_of(state));
        return Err(format!(
            "recovered state at {found} differs from the written state at {last}, or has warnings: {}",
            recovered.report
        ));
    }
    Ok(())
}
