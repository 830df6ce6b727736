//! Helpers for locating and accessing the server's data files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::storage::{Disk, RealDisk};

/// Returns the `Disk` implementation backed by the real file system.
pub(crate) fn disk() -> Arc<dyn Disk> {
    Arc::new(RealDisk)
}

/// Returns the `version-2` subdirectory of `data_dir`, which holds snapshots and transaction logs.
pub fn version_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("version-2")
}
