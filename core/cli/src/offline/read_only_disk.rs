//! A read-only `Disk` that reports the bytes read to the progress display.

use std::io::{self, Read};
use std::path::Path;

use indicatif::ProgressBar;
use menagerie_core::storage::disk::WritableFile;
use menagerie_core::storage::{DirLock, Disk, RealDisk};

/// A read-only view of the real file system that counts the bytes read. Operations that modify data fail; locking a
/// directory is allowed.
#[derive(Debug)]
pub(super) struct ReadOnlyDisk {
    pub(super) progress: ProgressBar,
}

impl Disk for ReadOnlyDisk {
    fn create(&self, _path: &Path) -> io::Result<Box<dyn WritableFile>> {
        read_only_error()
    }

    fn read_from(&self, path: &Path, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(self.progress.wrap_read(RealDisk.read_from(path, offset)?)))
    }

    fn next_data_offset(&self, path: &Path, offset: u64) -> io::Result<u64> {
        RealDisk.next_data_offset(path, offset)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        RealDisk.len(path)
    }

    fn truncate(&self, _path: &Path, _len: u64) -> io::Result<()> {
        read_only_error()
    }

    fn rename(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        read_only_error()
    }

    fn remove(&self, _path: &Path) -> io::Result<()> {
        read_only_error()
    }

    fn sync_file(&self, _path: &Path) -> io::Result<()> {
        read_only_error()
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        read_only_error()
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn create_dir_all(&self, _dir: &Path) -> io::Result<()> {
        read_only_error()
    }

    fn is_same_dir(&self, left: &Path, right: &Path) -> bool {
        RealDisk.is_same_dir(left, right)
    }

    fn lock_dir(&self, dir: &Path) -> io::Result<DirLock> {
        RealDisk.lock_dir(dir)
    }
}

fn read_only_error<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}
