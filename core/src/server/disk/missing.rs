//! Detects data files that are deleted, moved or replaced while the server runs. Writes to an open file still succeed
//! then, so the disk thread checks the paths.
//!
//! The disk thread recreates the directories, the watermarks, and a member's epoch files, marker files and `myid`. Logs
//! and snapshots are replaced with a new snapshot, by the scrub thread or at a graceful stop.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::nonpoison::Mutex;
use crate::server::ServerConfig;
use crate::server::config::directories::{disk, version_dir};
use crate::storage::{self, DirLock, Error, LogAndSnapshotStore, MemberMarkerFileKind};
use crate::wire::Zxid;

/// The interval between two periodic checks.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval after a check that could not recreate the files.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The results of the [`MissingDataFileMonitor`], which the disk thread shares with the threads that repair the damage.
#[derive(Default)]
pub(crate) struct MissingDataFileMonitorState {
    /// The number of checks that found something missing.
    pub(super) found: AtomicU64,
    /// The value that `found` had at the start of the last scrub or final snapshot that ended with intact files.
    pub(super) scrubbed: AtomicU64,
    /// Whether a scrub has found unrepaired damage other than in the newest snapshot, so that the logs are suspect.
    pub(super) is_log_damaged: AtomicBool,
    /// The error of the last check, if it could not recreate the files.
    pub(super) failure: Mutex<Option<String>>,
    /// Set by a graceful stop, to have the disk thread check the files once more before it exits.
    pub(crate) wants_final_check: AtomicBool,
    /// The marker files that should exist. The lock is held while one of them is written or removed.
    markers: Mutex<Vec<MemberMarkerFileKind>>,
    /// File locks on data directories that were recreated or replaced after startup. They keep other servers out, so
    /// shutdown releases them only once no snapshot, purge or scrub can change a file.
    pub(super) locks: Mutex<BTreeMap<DirDeviceAndInode, DirLock>>,
}

impl MissingDataFileMonitorState {
    /// Returns whether a data file or directory was missing since the last successful scrub or final snapshot.
    pub(crate) fn is_unrepaired(&self) -> bool {
        self.found.load(Ordering::Acquire) > self.scrubbed.load(Ordering::Acquire)
    }

    /// Calls [`MemberMarkerFileKind::set`], and has the disk thread recreate the file for as long as it is set.
    pub(crate) fn set_marker(
        &self,
        marker: MemberMarkerFileKind,
        snapshot_dir: &Path,
        is_set: bool,
    ) -> Result<(), Error> {
        let mut markers = self.markers.lock();
        markers.retain(|other| *other != marker);
        markers.extend(is_set.then_some(marker));
        marker.set(disk().as_ref(), snapshot_dir, is_set)
    }
}

/// The device and the inode of a directory.
type DirDeviceAndInode = (u64, u64);

/// The disk thread's periodic check for data files and directories that were deleted, moved or replaced while the
/// server runs.
pub(crate) struct MissingDataFileMonitor {
    status: Arc<MissingDataFileMonitorState>,
    /// `dataDir` and `dataLogDir`.
    parents: [PathBuf; 2],
    /// The device and inode at startup of `dataDir`, `dataLogDir` and the `version-2` in each. These directories stay
    /// locked until the server stops.
    original: [Option<DirDeviceAndInode>; 4],
    /// Like `original`, but as of the last successful check. The server keeps these directories open to lock them, so a
    /// new directory cannot get one of their inode numbers.
    current: [Option<DirDeviceAndInode>; 4],
    /// The path and the value of `myid`, if this server is a member and had that file at startup.
    my_id: Option<(PathBuf, i64)>,
    /// Whether `dataDir` had the file `autopurge` at startup.
    had_autopurge_marker: bool,
    /// Whether the last check could not write `myid` or a marker file. Repeated failures are not logged.
    has_logged_write_error: bool,
    next_check: Instant,
}

impl MissingDataFileMonitor {
    pub(crate) fn new(config: &ServerConfig, status: Arc<MissingDataFileMonitorState>) -> Self {
        let parents = [config.data_dir.clone(), config.data_log_dir.clone()];
        let original = with_version_dirs(&parents).map(|dir| id_of(&dir).ok());
        let (snapshot_dir, id_file) = (version_dir(&config.data_dir), config.data_dir.join("myid"));
        let existing = MemberMarkerFileKind::ALL.into_iter().filter(|marker| marker.path(&snapshot_dir).exists());
        status.markers.lock().extend(existing);
        let my_id = config.server_id.filter(|_| config.is_distributed() && id_file.exists()).map(|id| (id_file, id));
        let next_check = Instant::now() + CHECK_INTERVAL;
        MissingDataFileMonitor {
            status,
            parents,
            original,
            current: original,
            my_id,
            had_autopurge_marker: storage::has_autopurge_marker(disk().as_ref(), &config.data_dir).unwrap_or(false),
            has_logged_write_error: false,
            next_check,
        }
    }

    pub(super) fn is_due(&self) -> bool {
        Instant::now() >= self.next_check
    }

    /// Returns whether the snapshot directory is known to contain no snapshot.
    pub(super) fn lacks_snapshot(&self) -> bool {
        storage::snapshot_files(disk().as_ref(), &version_dir(&self.parents[0])).is_ok_and(|files| files.is_empty())
    }

    /// Recreates missing directories and metadata files, and closes the open log if it is missing. Returns false,
    /// without closing the log, if they cannot be recreated. For `with_epochs`, see
    /// [`LogAndSnapshotStore::rewrite_missing`]. `durable` is the last zxid in the log.
    ///
    /// # Errors
    /// Fails if closing the log fails.
    pub(super) fn run(
        &mut self,
        store: &mut LogAndSnapshotStore,
        with_epochs: bool,
        durable: Zxid,
    ) -> Result<bool, Error> {
        let is_log_missing = store.is_log_missing();
        let recreated = self.recreate_dirs(durable).and_then(|has_new_dir| {
            if has_new_dir {
                self.recreate_autopurge_marker();
            }
            let is_rewritten = store.rewrite_missing(with_epochs)?;
            self.recreate_member_files();
            Ok(is_rewritten || has_new_dir)
        });
        self.next_check = Instant::now() + if recreated.is_ok() { CHECK_INTERVAL } else { RETRY_INTERVAL };
        *self.status.failure.lock() = recreated.as_ref().err().map(ToString::to_string);
        match &recreated {
            Ok(false) if !is_log_missing => return Ok(true),
            Ok(_) => tracing::error!(
                is_log_missing,
                "data files were deleted, moved or changed; recreating them from memory"
            ),
            Err(error) => {
                tracing::error!(
                    %error,
                    "cannot recreate missing data files; fix the error first, because a restart would lose data"
                );
            }
        }
        self.status.found.fetch_add(1, Ordering::AcqRel);
        if is_log_missing && recreated.is_ok() {
            store.roll()?;
        }
        Ok(recreated.is_ok())
    }

    /// The check for a member that may have lost data. Only recreates a deleted `version-2`, so that the member can
    /// save the leader's snapshot. It writes no file there, because the operator may still put the old files back.
    pub(super) fn run_without_history(&mut self, store: &mut LogAndSnapshotStore) {
        self.next_check = Instant::now() + CHECK_INTERVAL;
        if self.parents.iter().all(|parent| version_dir(parent).exists()) {
            return;
        }
        store.record_loss_before_next_write();
        // The leader's snapshot replaces all snapshots, so none of them is too new.
        match self.recreate_dirs(Zxid(i64::MAX)) {
            Ok(_) => {
                tracing::warn!(
                    "recreated a deleted data directory; this member still needs a snapshot from the leader"
                );
                self.recreate_autopurge_marker();
            }
            Err(error) => {
                self.next_check = Instant::now() + RETRY_INTERVAL;
                tracing::error!(%error, "cannot recreate a deleted data directory; this member cannot sync without it");
            }
        }
    }

    /// Rewrites the file `autopurge`, if it existed at startup. Call this only after a directory was lost, because an
    /// operator may delete that file alone to turn the default purging off.
    fn recreate_autopurge_marker(&self) {
        if self.had_autopurge_marker
            && let Err(error) = storage::write_autopurge_marker(disk().as_ref(), &self.parents[0])
        {
            tracing::warn!(%error, "cannot recreate the file `autopurge`; set autopurge.purgeInterval to keep purging");
        }
    }

    /// Recreates missing marker files and `myid`. They hold no transactions, so their loss needs no scrub, and a
    /// failure must not prevent the repair of the data. The next check tries again.
    fn recreate_member_files(&mut self) {
        // A symbolic link counts as present even if its target is missing, so that it is not replaced.
        let is_missing = |path: &Path| path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound);
        let (markers, snapshot_dir) = (self.status.markers.lock(), version_dir(&self.parents[0]));
        let mut results = Vec::new();
        for marker in markers.iter().filter(|marker| is_missing(&marker.path(&snapshot_dir))) {
            results.push((marker.path(&snapshot_dir), marker.set(disk().as_ref(), &snapshot_dir, true)));
        }
        if let Some((path, id)) = &self.my_id
            && is_missing(path.as_path())
        {
            results.push((path.clone(), storage::write_my_id(disk().as_ref(), path, *id)));
        }
        for (path, result) in &results {
            match result {
                Ok(()) => tracing::warn!(file = %path.display(), "recreated a missing file"),
                Err(_) if self.has_logged_write_error => {}
                Err(error) => tracing::warn!(%error, "cannot recreate myid or a marker file; retrying"),
            }
        }
        self.has_logged_write_error = results.iter().any(|(_, result)| result.is_err());
    }

    /// Creates each missing `version-2`, and locks each new directory. Returns whether there was one.
    ///
    /// Fails if `dataDir` or `dataLogDir` is missing or on another device now. Its volume may be unmounted, and the
    /// next mount would hide everything written meanwhile. Also fails if a new directory has a snapshot after
    /// `durable`, such as a restored one, because recovery would prefer it to any snapshot of this server.
    fn recreate_dirs(&mut self, durable: Zxid) -> Result<bool, Error> {
        let (disk, dirs, mut found) = (disk(), with_version_dirs(&self.parents), [None; 4]);
        let mut has_new_dir = false;
        for (index, dir) in dirs.iter().enumerate() {
            let is_missing = id_of(dir).is_err_and(|error| error.kind() == ErrorKind::NotFound);
            // For a missing `version-2`, check the device of its parent.
            let existing = if is_missing { &self.parents[index / 2] } else { dir };
            let (device, _) = id_of(existing).map_err(Error::io("find", existing))?;
            if self.original[index].is_some_and(|(original, _)| original != device) {
                let cause = io::Error::other("its file system has changed; mount the original volume again");
                return Err(Error::io("use", dir)(cause));
            }
            if is_missing {
                disk.create_dir_all(dir).map_err(Error::io("create", dir))?;
            }
            let id = id_of(dir).map_err(Error::io("find", dir))?;
            let is_locked = self.original.contains(&Some(id)) || self.status.locks.lock().contains_key(&id);
            if !is_locked {
                self.status.locks.lock().insert(id, storage::lock(disk.as_ref(), dir)?);
            }
            found[index] = Some(id);
            has_new_dir |= is_missing || found[index] != self.current[index];
        }
        self.status.locks.lock().retain(|id, _| found.contains(&Some(*id)));
        if has_new_dir && storage::snapshot_files(disk.as_ref(), &dirs[1])?.iter().any(|file| file.zxid > durable) {
            let cause = io::Error::other("it has a snapshot that is newer than this server's data; move it away");
            return Err(Error::io("use", &dirs[1])(cause));
        }
        self.current = found;
        Ok(has_new_dir)
    }
}

/// Returns each of `parents`, followed by its `version-2`.
fn with_version_dirs([data, log]: &[PathBuf; 2]) -> [PathBuf; 4] {
    [data.clone(), version_dir(data), log.clone(), version_dir(log)]
}

fn id_of(dir: &Path) -> io::Result<DirDeviceAndInode> {
    dir.metadata().map(|found| (found.dev(), found.ino()))
}
