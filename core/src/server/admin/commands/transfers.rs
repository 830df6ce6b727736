//! Mutual exclusion for snapshots and restores, each of which needs a second tree in memory and a file on disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use hyper::StatusCode;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::output::CommandError;
use crate::server::ServerContext;
use crate::server::admin::request::HttpRequest;

#[derive(Default)]
pub(super) struct TransferLock(Arc<Mutex<TransferState>>);

/// State kept from one snapshot or restore to the next.
#[derive(Default)]
pub(super) struct TransferState {
    /// Monotonic time, in milliseconds, at which the last snapshot finished.
    pub(super) last_snapshot_ms: Option<u64>,
}

pub(super) type TransferGuard = OwnedMutexGuard<TransferState>;

impl TransferLock {
    pub(super) fn try_lock(&self, context: &ServerContext) -> Result<TransferGuard, CommandError> {
        let guard = Arc::clone(&self.0).try_lock_owned().ok().filter(|_| !context.is_restored());
        guard
            .ok_or_else(|| CommandError::new(StatusCode::TOO_MANY_REQUESTS, "another snapshot or restore is under way"))
    }
}

/// Temporary directory for one transfer, removed on drop. The next transfer removes any files left by a crash.
pub(super) struct ScratchDir(pub(super) PathBuf);

impl ScratchDir {
    /// Creates an empty directory. Blocks.
    pub(super) fn new(context: &ServerContext) -> Result<Self, CommandError> {
        let dir = context.snapshot_dir.join("transfer");
        remove(&dir).and_then(|()| fs::create_dir(&dir)).map_err(failed_at(&dir))?;
        Ok(ScratchDir(dir))
    }

    /// Renames the directory to `dir`, replacing any existing one.
    pub(super) fn keep_as(self, dir: &Path) -> Result<(), CommandError> {
        remove(dir).and_then(|()| fs::rename(&self.0, dir)).map_err(failed_at(dir))
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // The next transfer retries the removal and reports the error.
        let _ = remove(&self.0);
    }
}

fn remove(dir: &Path) -> io::Result<()> {
    if dir.exists() { fs::remove_dir_all(dir) } else { Ok(()) }
}

pub(super) fn failed_at(path: &Path) -> impl Fn(io::Error) -> CommandError {
    |error| CommandError::failed(format_args!("{}: {error}", path.display()))
}

/// Parses the query parameter `name`, or returns `default` if it is absent.
pub(super) fn parameter<T: std::str::FromStr<Err: std::fmt::Display>>(
    request: &HttpRequest,
    name: &str,
    default: T,
) -> Result<T, CommandError> {
    let parsed = request.query(name).map_or(Ok(default), |text| text.to_ascii_lowercase().parse());
    parsed.map_err(|error| CommandError::new(StatusCode::BAD_REQUEST, format!("{name}: {error}")))
}
