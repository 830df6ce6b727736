//! The small files of an ensemble member: `myid`, and empty files in its snapshot directory, each of which records one
//! fact across restarts.

use std::io;
use std::path::{Path, PathBuf};

use super::{Disk, Error, disk};

/// Durably writes the server id `id` to the `myid` file at `path`.
///
/// # Errors
/// Returns [`Error::Io`] if the file cannot be written.
pub fn write_my_id(disk: &dyn Disk, path: &Path, id: i64) -> Result<(), Error> {
    disk::write_text_atomically(disk, path, &format!("{id}\n"))
}

/// An empty file in a member's snapshot directory whose existence records one fact across restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberMarkerFileKind {
    /// The tree comes from a leader's snapshot and has not been compared with other members' trees, so it is no
    /// independent evidence about the leader's tree.
    UnconfirmedCopy,
    /// The member last ran with `reconfigEnabled`, so the member list in its data is current.
    DynamicMembership,
    /// The member last ran with other voters, whose history may continue without it.
    EnsembleMember,
}

impl MemberMarkerFileKind {
    /// All marker files.
    pub const ALL: [Self; 3] = [Self::UnconfirmedCopy, Self::DynamicMembership, Self::EnsembleMember];

    /// Returns the path of the file in `snap_dir`.
    pub fn path(self, snap_dir: &Path) -> PathBuf {
        snap_dir.join(match self {
            MemberMarkerFileKind::UnconfirmedCopy => "unconfirmedCopy",
            MemberMarkerFileKind::DynamicMembership => "dynamicMembership",
            MemberMarkerFileKind::EnsembleMember => "ensembleMember",
        })
    }

    /// Returns whether `snap_dir` contains the file.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if the directory cannot be read.
    pub fn exists(self, disk: &dyn Disk, snap_dir: &Path) -> Result<bool, Error> {
        disk::exists(disk, &self.path(snap_dir))
    }

    /// Durably creates the file in `snap_dir`, or removes it. A removal is not synced: if a crash undoes it, a check is
    /// merely repeated.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if the file cannot be created or removed.
    pub fn set(self, disk: &dyn Disk, snap_dir: &Path, is_set: bool) -> Result<(), Error> {
        let path = self.path(snap_dir);
        if is_set {
            return disk::write_atomically(disk, &path, |_| Ok(()));
        }
        match disk.remove(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io("remove", &path)(error)),
            _ => Ok(()),
        }
    }
}
