//! A `Disk` that records the order of renames, removals, truncations and directory fsyncs. Tests need the order because
//! `MemDisk` loses only a suffix of the unsynced changes, whereas a real disk may lose any subset.

use std::io::{self, Read};
use std::path::Path;
use std::sync::{Arc, Mutex};

use menagerie_core::storage::disk::WritableFile;
use menagerie_core::storage::{DirLock, Disk, MemDisk};

#[derive(Debug, Clone)]
pub(crate) struct OpOrderRecordingDisk {
    pub(crate) disk: MemDisk,
    pub(crate) trace: Arc<Mutex<Vec<String>>>,
}

impl OpOrderRecordingDisk {
    fn record(&self, operation: &str, path: &Path) {
        self.trace.lock().unwrap().push(format!("{operation} {}", path.display()));
    }
}

impl Disk for OpOrderRecordingDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        self.disk.create(path)
    }
    fn read_from(&self, path: &Path, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        self.disk.read_from(path, offset)
    }
    fn next_data_offset(&self, path: &Path, offset: u64) -> io::Result<u64> {
        self.disk.next_data_offset(path, offset)
    }
    fn len(&self, path: &Path) -> io::Result<u64> {
        self.disk.len(path)
    }
    fn truncate(&self, path: &Path, len: u64) -> io::Result<()> {
        self.record("cut", path);
        self.disk.truncate(path, len)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.record("make", to);
        self.disk.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.record("remove", path);
        self.disk.remove(path)
    }
    fn sync_file(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_file(path)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.record("sync", dir);
        self.disk.sync_dir(dir)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir_all(dir)
    }
    fn lock_dir(&self, dir: &Path) -> io::Result<DirLock> {
        self.disk.lock_dir(dir)
    }
}
