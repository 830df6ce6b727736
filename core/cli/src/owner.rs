//! Lets a command that root has started act as the owner of a data directory.
//!
//! The server could not use files that belong to root. Switching users before writing, instead of changing the owner
//! afterwards, also covers an interrupted command, and keeps root from following a symbolic link that the owner made.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The user and group that own a directory. The user is never root.
#[derive(Debug)]
pub(crate) struct DirectoryUserAndGroup {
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

impl DirectoryUserAndGroup {
    /// Returns the owner of `dir`, or of its nearest existing ancestor if `dir` does not exist. Returns `None` if the
    /// owner is root or cannot be determined.
    pub(crate) fn of(dir: &Path) -> Option<Self> {
        let absolute = std::path::absolute(dir).ok()?;
        let (dir, metadata) = absolute.ancestors().find_map(|dir| Some((dir, dir.metadata().ok()?)))?;
        (metadata.uid() != 0).then(|| DirectoryUserAndGroup {
            uid: metadata.uid(),
            gid: metadata.gid(),
            dir: dir.to_owned(),
        })
    }

    /// Runs `check` on a new thread that has the owner's user and groups, and waits for it. Returns `None` if this
    /// process cannot switch users, for example because it does not run as root.
    pub(crate) fn run_check<T: Send>(&self, check: impl FnOnce() -> T + Send) -> Option<T> {
        if !rustix::process::geteuid().is_root() {
            return None;
        }
        let groups = self.groups();
        // `id` prints the primary group first. The directory's group may still be root.
        let gid = groups.first().copied().unwrap_or(self.gid);
        let switched = move || set_thread_user(self.uid, gid, &groups).ok().map(|()| check());
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().name("owner-check".to_owned()).spawn_scoped(scope, switched);
            thread.ok()?.join().ok()?
        })
    }

    /// Returns the user's groups according to `id`, or none if the user is unknown. The standard library has no API for
    /// this. Private keys are often readable only through a supplementary group, such as `ssl-cert`.
    fn groups(&self) -> Vec<u32> {
        let output = Command::new("id").arg("-G").arg(self.uid.to_string()).output();
        let text = output.map_or_default(|output| output.stdout);
        String::from_utf8_lossy(&text).split_whitespace().filter_map(|gid| gid.parse().ok()).collect()
    }
}

/// Permanently switches the calling thread to `owner`, with that user's groups, if there is an owner and the thread
/// runs as root. Other running threads are not affected, so the caller must write the files on this thread. The switch
/// fails on systems other than Linux.
pub(crate) fn switch_to(owner: Option<DirectoryUserAndGroup>) -> Result<(), SwitchUserError> {
    let Some(owner) = owner.filter(|_| rustix::process::geteuid().is_root()) else { return Ok(()) };
    match set_thread_user(owner.uid, owner.gid, &owner.groups()) {
        Ok(()) => {
            note!("note: continuing as user {}, the owner of {}", owner.uid, owner.dir.display());
            Ok(())
        }
        Err(source) => Err(SwitchUserError { uid: owner.uid, dir: owner.dir, source }),
    }
}

#[cfg(target_os = "linux")]
fn set_thread_user(uid: u32, gid: u32, groups: &[u32]) -> io::Result<()> {
    let groups: Vec<_> = groups.iter().copied().map(rustix::process::Gid::from_raw).collect();
    rustix::thread::set_thread_groups(&groups)?;
    rustix::thread::set_thread_gid(rustix::process::Gid::from_raw(gid))?;
    rustix::thread::set_thread_uid(rustix::process::Uid::from_raw(uid))?;
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn set_thread_user(_uid: u32, _gid: u32, _groups: &[u32]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
