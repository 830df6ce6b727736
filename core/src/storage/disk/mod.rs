//! The file system abstraction used by storage. It lets tests substitute a simulated disk that loses unsynced writes.

mod mem;
mod mem_state;
mod real;

use std::fmt::Debug;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::Error;

pub use mem::MemDisk;
pub use real::RealDisk;

/// The file system operations that storage needs. All methods block.
///
/// A file's contents are durable only after [`WritableFile::sync_data`], and its directory entry only after
/// [`Disk::sync_dir`].
pub trait Disk: Debug + Send + Sync + 'static {
    /// Opens a file for writing, creating it or truncating it to zero length.
    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>>;
    /// Like [`Disk::create`], but gives the file the permissions of `model`, and its owner and group where allowed.
    /// `model` is ignored if it is missing, and by the default implementation.
    fn create_like(&self, path: &Path, _model: &Path) -> io::Result<Box<dyn WritableFile>> {
        self.create(path)
    }
    /// Opens a file for reading, starting at byte `offset`.
    fn read_from(&self, path: &Path, offset: u64) -> io::Result<Box<dyn Read + Send>>;
    /// Returns the first byte offset at or after `offset` that is not in a hole, or the end of the file if only a hole
    /// follows (like `SEEK_DATA`).
    ///
    /// Readers use this to skip the preallocated part of a log file, which can be very large. Returns `offset` if the
    /// file system does not report holes.
    fn next_data_offset(&self, path: &Path, offset: u64) -> io::Result<u64>;
    /// Returns the length of a file in bytes.
    fn len(&self, path: &Path) -> io::Result<u64>;
    /// Truncates a file to `len` bytes and fsyncs it.
    fn truncate(&self, path: &Path, len: u64) -> io::Result<()>;
    /// Renames a file, replacing `to` if it exists.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Fsyncs a file that an earlier process wrote, which makes its contents durable.
    fn sync_file(&self, path: &Path) -> io::Result<()>;
    /// Fsyncs a directory, which makes its entries durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Returns the sorted names of the files in a directory, without its subdirectories.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Creates a directory and any missing parents, and makes the new entries durable.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Returns whether two paths name the same directory, for example through a symbolic link. Only the paths are
    /// compared if a directory is missing, and by the default implementation.
    fn is_same_dir(&self, left: &Path, right: &Path) -> bool {
        left == right
    }
    /// Takes an exclusive advisory lock on a directory. The lock is released when it is dropped or the process exits.
    /// Succeeds without locking if the file system does not support locks.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::WouldBlock`] if the directory is already locked.
    fn lock_dir(&self, dir: &Path) -> io::Result<DirLock>;
}

/// An exclusive lock on a directory, released on drop. See [`Disk::lock_dir`].
#[derive(Debug)]
pub struct DirLock {
    /// The locked directory handle, or `None` if the disk does not support locks.
    directory: Option<File>,
}

impl DirLock {
    pub(super) fn new(directory: File) -> Self {
        DirLock { directory: Some(directory) }
    }

    /// Returns a no-op lock, for disks that do not support locking.
    pub fn none() -> Self {
        DirLock { directory: None }
    }
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Closing the descriptor is not enough, because a child process shares it between `fork` and `exec`.
        if let Some(directory) = &self.directory {
            // If this fails, the lock is released when the last descriptor is closed.
            let _ = directory.unlock();
        }
    }
}

/// A file that is open for sequential writing.
pub trait WritableFile: Debug + Send {
    /// Writes all of `bytes` at the current position.
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()>;
    /// Writes all of `bytes` at byte `offset`, without moving the write position.
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Sets the file length to `len` bytes without moving the write position. An extension is a hole that reads as
    /// zeros.
    fn set_len(&mut self, len: u64) -> io::Result<()>;
    /// Makes all writes so far durable (`fdatasync`).
    fn sync_data(&mut self) -> io::Result<()>;
    /// Returns whether `path` is known to name no file, or another file than this one. The default implementation
    /// returns false.
    fn is_detached_from(&self, _path: &Path) -> bool {
        false
    }
}

/// Atomically replaces the file at `path`: calls `write` on a temporary file, fsyncs and renames that file, then fsyncs
/// the directory. Returns the result of `write`.
pub(super) fn write_atomically<T>(
    disk: &dyn Disk,
    path: &Path,
    write: impl FnOnce(&mut dyn WritableFile) -> Result<T, Error>,
) -> Result<T, Error> {
    let temporary = temporary(path);
    let mut file = disk.create_like(&temporary, path).map_err(Error::io("create", &temporary))?;
    let written = write(file.as_mut()).and_then(|value| {
        file.sync_data().map_err(Error::io("sync", &temporary))?;
        Ok(value)
    });
    drop(file);
    let value = match written {
        Ok(value) => value,
        Err(error) => {
            // Best-effort cleanup. Recovery also removes leftover temporary files.
            let _ = disk.remove(&temporary);
            return Err(error);
        }
    };
    disk.rename(&temporary, path).map_err(Error::io("rename", &temporary))?;
    sync_parent(disk, path)?;
    Ok(value)
}

/// Atomically replaces the file at `path` with `text`. See [`write_atomically`].
pub(super) fn write_text_atomically(disk: &dyn Disk, path: &Path, text: &str) -> Result<(), Error> {
    write_atomically(disk, path, |file| file.write_all(text.as_bytes()).map_err(Error::io("write", path)))
}

/// Locks a data directory for this process. ZooKeeper takes no such lock, so a running ZooKeeper server is not
/// detected.
///
/// # Errors
/// Returns [`Error::InUse`] if another process holds the lock, or [`Error::Io`].
pub fn lock(disk: &dyn Disk, dir: &Path) -> Result<DirLock, Error> {
    match disk.lock_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(Error::InUse { dir: dir.to_owned() }),
        locked => locked.map_err(Error::io("lock", dir)),
    }
}

/// Locks each of `dirs` like [`lock`]. Paths that name the same directory share one lock.
///
/// # Errors
/// Same as [`lock`].
pub fn lock_all(disk: &dyn Disk, dirs: &[&Path]) -> Result<Vec<DirLock>, Error> {
    let mut locks = Vec::new();
    for (index, dir) in dirs.iter().enumerate() {
        if !dirs[..index].iter().any(|locked| disk.is_same_dir(locked, dir)) {
            locks.push(lock(disk, dir)?);
        }
    }
    Ok(locks)
}

/// Fsyncs the parent directory of `path`, which makes the file's directory entry durable.
pub(super) fn sync_parent(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    sync_dir(disk, path.parent().unwrap_or(path))
}

/// Fsyncs a directory, which makes its entries durable.
pub(super) fn sync_dir(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    disk.sync_dir(dir).map_err(Error::io("sync", dir))
}

/// Removes the file `name` from `dir` and fsyncs `dir`. Does nothing if there is no such file.
pub(super) fn remove_durably(disk: &dyn Disk, dir: &Path, name: &str) -> Result<(), Error> {
    let path = dir.join(name);
    if !exists(disk, &path)? {
        return Ok(());
    }
    disk.remove(&path).map_err(Error::io("remove", &path))?;
    sync_dir(disk, dir)
}

/// Returns whether the file at `path` exists.
///
/// # Errors
/// Returns [`Error::Io`] if the stat fails with any error other than `NotFound`.
pub fn exists(disk: &dyn Disk, path: &Path) -> Result<bool, Error> {
    match disk.len(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        length => length.map(|_| true).map_err(Error::io("read", path)),
    }
}

/// Prefix of temporary file names, chosen so that ZooKeeper does not mistake such a file for a log or a snapshot.
pub(super) const TEMPORARY_PREFIX: &str = "tmp.";

/// Returns the name under which the file at `path` is written before it is renamed.
pub(super) fn temporary(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.with_file_name(format!("{TEMPORARY_PREFIX}{name}"))
}
