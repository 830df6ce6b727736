//! Mutual exclusion for snapshots and restores, each of which needs a second tree in memory and a file on disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use hyper::StatusCode;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::output::AdminError;
use crate::server::ServerContext;
use crate::server::admin::request::HttpRequest;
use crate::server::config::directories::disk;
use crate::server::disk::space::backup_fits;
use crate::storage::TRANSFER_DIR;

/// The locks that keep the admin server's `snapshot` and `restore` commands from using the same memory and directories
/// at once. A command that finds a lock taken fails instead of waiting.
#[derive(Default)]
pub(super) struct BackupTransferLock {
    /// Held while a snapshot or an upload uses the temporary directory or the memory for a second tree.
    transfer: Arc<Mutex<AdminSnapshotRateLimitState>>,
    /// Held during each step of a restore, because all steps use the staging directory.
    restore: Arc<Mutex<()>>,
}

/// The state that limits the rate of the `snapshot` command.
#[derive(Default)]
pub(super) struct AdminSnapshotRateLimitState {
    /// Monotonic time, in milliseconds, at which the last snapshot finished.
    pub(super) last_snapshot_ms: Option<u64>,
}

/// The exclusive right to transfer a snapshot or a backup over HTTP. It also guards the `snapshot` rate limit.
pub(super) type BackupTransferGuard = OwnedMutexGuard<AdminSnapshotRateLimitState>;

/// A guard that excludes other restore requests while one step of a restore runs. If the step uploads a backup, it also
/// excludes the `snapshot` command.
pub(super) struct RestoreStepLockGuard {
    _restore: OwnedMutexGuard<()>,
    _transfer: Option<BackupTransferGuard>,
}

impl BackupTransferLock {
    pub(super) fn try_lock(&self, context: &ServerContext) -> Result<BackupTransferGuard, AdminError> {
        try_lock(&self.transfer, context)
    }

    /// Takes the locks for a step of a restore. A step without an upload may run during a snapshot, because a member
    /// that refused its commit would keep the old data while the other members are restored.
    pub(super) fn try_lock_restore(
        &self,
        context: &ServerContext,
        has_upload: bool,
    ) -> Result<RestoreStepLockGuard, AdminError> {
        let transfer = has_upload.then(|| self.try_lock(context)).transpose()?;
        Ok(RestoreStepLockGuard { _restore: try_lock(&self.restore, context)?, _transfer: transfer })
    }

    /// Returns whether a step of a restore is running.
    pub(super) fn is_restore_locked(&self) -> bool {
        // Each guard holds a reference. Trying the lock instead could make a concurrent step fail.
        Arc::strong_count(&self.restore) > 1
    }
}

fn try_lock<T>(lock: &Arc<Mutex<T>>, context: &ServerContext) -> Result<OwnedMutexGuard<T>, AdminError> {
    let guard = Arc::clone(lock).try_lock_owned().ok().filter(|_| !context.is_restored());
    guard.ok_or_else(|| AdminError::new(StatusCode::TOO_MANY_REQUESTS, "another snapshot or restore is under way"))
}

/// Temporary directory for one transfer, removed on drop. The next start removes any files left by a crash.
pub(super) struct BackupRestoreTempDir(pub(super) PathBuf);

impl BackupRestoreTempDir {
    /// Creates the empty scratch directory, removing any leftover one. Blocks on file I/O.
    pub(super) fn new(context: &ServerContext) -> Result<Self, AdminError> {
        let dir = context.snapshot_dir.join(TRANSFER_DIR);
        remove(&dir).and_then(|()| disk().create_dir_all(&dir)).map_err(failed_at(&dir))?;
        Ok(BackupRestoreTempDir(dir))
    }

    /// Renames the directory to `dir`, replacing any existing one.
    pub(super) fn persist_as(self, dir: &Path) -> Result<(), AdminError> {
        remove(dir).and_then(|()| fs::rename(&self.0, dir)).map_err(failed_at(dir))
    }
}

impl Drop for BackupRestoreTempDir {
    fn drop(&mut self) {
        // If the removal fails, the next transfer retries it and reports the error.
        let _ = remove(&self.0);
    }
}

fn remove(dir: &Path) -> io::Result<()> {
    if dir.exists() { fs::remove_dir_all(dir) } else { Ok(()) }
}

/// Fails if writing `bytes` to `dataDir` could fill the disk, which would stop the server at its next log write.
pub(super) fn require_space(context: &ServerContext, bytes: u64) -> Result<(), AdminError> {
    if backup_fits(&context.config, bytes) {
        return Ok(());
    }
    let message = format!("the backup does not fit in {}: add disk space", context.snapshot_dir.display());
    Err(AdminError::new(StatusCode::INSUFFICIENT_STORAGE, message))
}

pub(super) fn failed_at(path: &Path) -> impl Fn(io::Error) -> AdminError {
    |error| AdminError::failed(format_args!("{}: {error}", path.display()))
}

/// Parses the query parameter `name`, or returns `default` if it is absent.
pub(super) fn parameter<T: std::str::FromStr<Err: std::fmt::Display>>(
    request: &HttpRequest,
    name: &str,
    default: T,
) -> Result<T, AdminError> {
    let parsed = request.query(name).map_or(Ok(default), |text| text.to_ascii_lowercase().parse());
    parsed.map_err(|error| AdminError::bad_request(format!("{name}: {error}")))
}
