//! Lets a command that root has started write to a data directory as the directory's owner.
//!
//! The server could not use files that belong to root. Switching users before writing, instead of changing the owner
//! afterwards, also covers an interrupted command, and keeps root from following a symbolic link that the owner made.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The user and group that own a directory. The user is never root.
#[derive(Debug)]
pub(crate) struct DirectoryOwner {
    pub(crate) uid: u32,
    gid: u32,
    dir: PathBuf,
}

/// The error for a failed switch from root to a directory's owner.
#[derive(Debug, thiserror::Error)]
#[error("cannot switch to user {uid}, the owner of {}: {source}. Run this command as that user", dir.display())]
pub(crate) struct SwitchUserError {
    uid: u32,
    dir: PathBuf,
    source: io::Error,
}

impl DirectoryOwner {
    /// Returns the owner of `dir`, or of its nearest existing ancestor if `dir` does not exist. Returns `None` if the
    /// owner is root or cannot be determined.
    pub(crate) fn of(dir: &Path) -> Option<Self> {
        let absolute = std::path::absolute(dir).ok()?;
        let (dir, metadata) = absolute.ancestors().find_map(|dir| Some((dir, dir.metadata().ok()?)))?;
        (metadata.uid() != 0).then(|| DirectoryOwner { uid: metadata.uid(), gid: metadata.gid(), dir: dir.to_owned() })
    }
}

/// Permanently switches the calling thread to `owner`, if there is one and the thread runs as root. Other running
/// threads are not affected, so the caller must write the files on this thread. The switch fails on systems other than
/// Linux.
pub(crate) fn switch_to(owner: Option<DirectoryOwner>) -> Result<(), SwitchUserError> {
    let Some(owner) = owner.filter(|_| rustix::process::geteuid().is_root()) else { return Ok(()) };
    match set_thread_user(owner.uid, owner.gid) {
        Ok(()) => {
            note!("note: continuing as user {}, the owner of {}", owner.uid, owner.dir.display());
            Ok(())
        }
        Err(source) => Err(SwitchUserError { uid: owner.uid, dir: owner.dir, source }),
    }
}

#[cfg(target_os = "linux")]
fn set_thread_user(uid: u32, gid: u32) -> io::Result<()> {
    rustix::thread::set_thread_groups(&[])?;
    rustix::thread::set_thread_gid(rustix::process::Gid::from_raw(gid))?;
    rustix::thread::set_thread_uid(rustix::process::Uid::from_raw(uid))?;
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn set_thread_user(_uid: u32, _gid: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
