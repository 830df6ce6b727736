//! The files `currentEpoch` and `acceptedEpoch`. Each contains one decimal number and is replaced atomically.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::{Disk, Error, disk};

/// The path of an epoch file, such as `currentEpoch` or `acceptedEpoch`.
#[derive(Debug, Clone)]
pub struct EpochFile {
    path: PathBuf,
}

/// The value stored instead of an epoch when the member has no history. ZooKeeper writes the same value.
const NO_HISTORY: &str = "-1";

/// Maximum number of bytes read from an epoch file; enough for any number and a line ending.
const MAX_FILE_BYTES: u64 = 64;

impl EpochFile {
    /// Returns `currentEpoch` in `dir`, which stores the epoch of the last leader that this member finished syncing
    /// with.
    pub fn current(dir: &Path) -> Self {
        EpochFile { path: dir.join("currentEpoch") }
    }

    /// Returns `acceptedEpoch` in `dir`, which stores the highest epoch that this member has accepted from a leader.
    pub fn accepted(dir: &Path) -> Self {
        EpochFile { path: dir.join("acceptedEpoch") }
    }

    /// Returns `currentEpoch.tmp` in `dir`, which ZooKeeper leaves behind if it crashes while updating `currentEpoch`.
    pub(super) fn current_tmp(dir: &Path) -> Self {
        EpochFile { path: dir.join("currentEpoch.tmp") }
    }

    /// Reads the epoch. Returns `None` if the file does not exist or contains -1.
    ///
    /// # Errors
    /// Returns [`Error::Corrupt`] if the file contains neither -1 nor a `u32`, or [`Error::Io`].
    pub fn read(&self, disk: &dyn Disk) -> Result<Option<u32>, Error> {
        match self.text(disk)?.as_deref().map(str::trim) {
            None | Some(NO_HISTORY) => Ok(None),
            Some(text) => text.parse().map(Some).map_err(|_| self.not_a_number()),
        }
    }

    /// Like [`EpochFile::read`], but returns 0 if the file is missing or damaged, or contains -1.
    ///
    /// # Errors
    /// Returns [`Error::Io`].
    pub fn read_or_zero(&self, disk: &dyn Disk) -> Result<u32, Error> {
        match self.read(disk) {
            Err(error) if error.is_corruption() => Ok(0),
            read => read.map(Option::unwrap_or_default),
        }
    }

    /// Returns whether the file exists and contains -1, which means that the member has no history.
    pub(super) fn is_marked_no_history(&self, disk: &dyn Disk) -> Result<bool, Error> {
        match self.text(disk) {
            Err(error) if error.is_corruption() => Ok(false),
            text => Ok(text?.is_some_and(|text| text.trim() == NO_HISTORY)),
        }
    }

    fn text(&self, disk: &dyn Disk) -> Result<Option<String>, Error> {
        let mut text = String::new();
        let read = disk.read_from(&self.path, 0).and_then(|file| file.take(MAX_FILE_BYTES).read_to_string(&mut text));
        match read {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(self.not_a_number()),
            Err(error) => Err(Error::io("read", &self.path)(error)),
            Ok(_) => Ok(Some(text)),
        }
    }

    /// Atomically and durably replaces the stored epoch.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if the write fails. The file then contains either the old or the new epoch.
    pub fn write(&self, disk: &dyn Disk, epoch: u32) -> Result<(), Error> {
        disk::write_text_atomically(disk, &self.path, &epoch.to_string())
    }

    /// Durably writes -1, which means that the member has no history.
    pub(super) fn mark_no_history(&self, disk: &dyn Disk) -> Result<(), Error> {
        disk::write_text_atomically(disk, &self.path, NO_HISTORY)
    }

    fn not_a_number(&self) -> Error {
        Error::corrupt(&self.path, 0, "the file does not contain a valid epoch number")
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use crate::storage::MemDisk;

    #[test]
    fn epoch_write_is_atomic_and_durable() {
        let (disk, dir) = (MemDisk::new(), Path::new("/d"));
        disk.create_dir_all(dir).unwrap();
        let file = EpochFile::current(dir);
        assert_eq!(file.read(&disk).unwrap(), None);
        file.write(&disk, 7).unwrap();
        disk.crash(|_| 0);
        assert_eq!(file.read(&disk).unwrap(), Some(7));
        for failing in 0..5 {
            let disk = disk.fork();
            disk.fail_after(failing, io::ErrorKind::StorageFull);
            let written = file.write(&disk, 8);
            disk.crash(|all| all);
            let found = file.read(&disk).unwrap();
            assert!(found == Some(8) || (written.is_err() && found == Some(7)), "{failing}: {found:?}");
        }
    }

    #[test]
    fn invalid_number_is_reported_as_corruption() {
        for bytes in ["", "x", "-2", "99999999999"] {
            let disk = MemDisk::new();
            disk.insert_file(Path::new("/d/acceptedEpoch"), bytes.as_bytes());
            assert!(EpochFile::accepted(Path::new("/d")).read(&disk).unwrap_err().is_corruption());
        }
        let disk = MemDisk::new();
        disk.insert_file(Path::new("/d/acceptedEpoch"), b"12\n");
        assert_eq!(EpochFile::accepted(Path::new("/d")).read(&disk).unwrap(), Some(12));
    }
}
