//! Where the files are.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::storage::{Disk, RealDisk};

/// The disk of this machine.
pub(super) fn disk() -> Arc<dyn Disk> {
    Arc::new(RealDisk)
}

/// Where a data directory keeps its files.
pub fn version_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("version-2")
}
