//! Detects data files that are deleted, moved or replaced while the server runs. Writes to an open file still succeed
//! then, so the disk thread checks the paths.
//!
//! The disk thread recreates the directories, the watermarks and the epoch files. Logs and snapshots are replaced with
//! a new snapshot, by the scrub thread or at a graceful stop.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::server::ServerConfig;
use crate::server::config::directories::{disk, version_dir};
use crate::storage::{self, DirLock, DurableStore, Error};

/// The interval between two periodic checks.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval after a check that could not recreate the files.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The results of the checks, shared between threads.
#[derive(Default)]
pub(crate) struct MissingFileStatus {
    /// The number of checks that found something missing.
    pub(super) found: AtomicU64,
    /// The value that `found` had at the start of the last scrub that ended with intact files.
    pub(super) scrubbed: AtomicU64,
    /// Set by a graceful stop, to have the disk thread check the files once more before it exits.
    pub(crate) wants_final_check: AtomicBool,
}

impl MissingFileStatus {
    /// Returns whether something was missing since the last successful scrub.
    pub(super) fn is_unrepaired(&self) -> bool {
        self.found.load(Ordering::Acquire) > self.scrubbed.load(Ordering::Acquire)
    }
}

/// The disk thread's check for missing files.
pub(crate) struct MissingFileCheck {
    status: Arc<MissingFileStatus>,
    /// The snapshot directory and the log directory, each with its device at startup, and with its new lock if it has
    /// been recreated.
    dirs: [(PathBuf, Option<u64>, Option<DirLock>); 2],
    next_check: Instant,
}

impl MissingFileCheck {
    pub(crate) fn new(config: &ServerConfig, status: Arc<MissingFileStatus>) -> Self {
        let dirs = [version_dir(&config.data_dir), version_dir(&config.data_log_dir)].map(|dir| {
            let device = device_of(&dir).ok();
            (dir, device, None)
        });
        MissingFileCheck { status, dirs, next_check: Instant::now() + CHECK_INTERVAL }
    }

    pub(super) fn is_due(&self) -> bool {
        Instant::now() >= self.next_check
    }

    /// Returns whether the snapshot directory is known to contain no snapshot.
    pub(super) fn lacks_snapshot(&self) -> bool {
        storage::snapshot_files(disk().as_ref(), &self.dirs[0].0).is_ok_and(|files| files.is_empty())
    }

    /// Recreates missing directories and metadata files, and closes the open log if it is missing. Returns false,
    /// without closing the log, if they cannot be recreated. For `with_epochs`, see [`DurableStore::rewrite_missing`].
    ///
    /// # Errors
    /// Fails if closing the log fails.
    pub(super) fn run(&mut self, store: &mut DurableStore, with_epochs: bool) -> Result<bool, Error> {
        let is_log_missing = store.is_log_missing();
        let recreated =
            self.recreate_dirs().and_then(|has_new_dir| Ok(store.rewrite_missing(with_epochs)? || has_new_dir));
        self.next_check = Instant::now() + if recreated.is_ok() { CHECK_INTERVAL } else { RETRY_INTERVAL };
        match &recreated {
            Ok(false) if !is_log_missing => return Ok(true),
            Ok(_) => tracing::error!(is_log_missing, "data files were deleted, moved or changed while the server runs"),
            Err(error) => tracing::error!(%error, "cannot recreate missing data files; do not restart this server"),
        }
        self.status.found.fetch_add(1, Ordering::AcqRel);
        if is_log_missing && recreated.is_ok() {
            store.roll()?;
        }
        Ok(recreated.is_ok())
    }

    /// Creates and locks each missing `version-2`. Returns whether there was one.
    ///
    /// Fails if `dataDir` or `dataLogDir` is missing or on another device now. Its volume may be unmounted, and the
    /// next mount would hide everything written meanwhile.
    fn recreate_dirs(&mut self) -> Result<bool, Error> {
        let (disk, mut has_new_dir) = (disk(), false);
        for (dir, original_device, lock) in &mut self.dirs {
            let dir = dir.as_path();
            let (parent, found) = (dir.parent().unwrap_or(dir), device_of(dir));
            let is_missing = found.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound);
            let device = if is_missing {
                device_of(parent).map_err(Error::io("find", parent))?
            } else {
                found.map_err(Error::io("find", dir))?
            };
            if original_device.is_some_and(|original| original != device) {
                let cause = io::Error::other("its file system has changed; mount the original volume again");
                return Err(Error::io("use", dir)(cause));
            }
            if is_missing {
                disk.create_dir_all(dir).map_err(Error::io("create", dir))?;
                *lock = Some(storage::lock(disk.as_ref(), dir)?);
                has_new_dir = true;
            }
        }
        Ok(has_new_dir)
    }
}

/// Returns the ID of the device that contains `path`.
fn device_of(path: &Path) -> io::Result<u64> {
    Ok(path.metadata()?.dev())
}
