//! The `unconfirmedCopy` marker file. It records that the tree comes from a leader's snapshot and has not been compared
//! with other members' trees, so that it is no independent evidence about the leader's tree.

use std::io;
use std::path::Path;

use super::{Disk, Error, disk};

const MARKER_FILE: &str = "unconfirmedCopy";

/// Returns whether `snap_dir` contains the marker file.
///
/// # Errors
/// Returns [`Error::Io`] if the directory cannot be read.
pub fn has_copy_marker(disk: &dyn Disk, snap_dir: &Path) -> Result<bool, Error> {
    disk::exists(disk, &snap_dir.join(MARKER_FILE))
}

/// Durably creates the marker file in `snap_dir`, or removes it. A removal is not synced: if a crash undoes it, the
/// tree is merely compared again.
///
/// # Errors
/// Returns [`Error::Io`] if the file cannot be created or removed.
pub fn set_copy_marker(disk: &dyn Disk, snap_dir: &Path, is_copy: bool) -> Result<(), Error> {
    let path = snap_dir.join(MARKER_FILE);
    if is_copy {
        return disk::write_atomically(disk, &path, |_| Ok(()));
    }
    match disk.remove(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io("remove", &path)(error)),
        _ => Ok(()),
    }
}
