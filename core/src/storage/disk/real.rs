//! The `Disk` implementation for the real file system. The server accesses its data directories only through it.
#![expect(clippy::disallowed_methods, reason = "this module implements `Disk` on top of `std::fs`")]

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;

use rustix::io::Errno;

use super::{DirLock, Disk, WritableFile};

/// The modes of new files and directories, before the umask. Other users get no access, because the data includes
/// ACL-protected znodes. The group keeps its access, which Kubernetes' `fsGroup` relies on.
const FILE_MODE: u32 = 0o660;
const DIR_MODE: u32 = 0o770;

/// A `Disk` backed by the operating system's file system.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

#[derive(Debug)]
struct RealFileWriter(File);

impl RealDisk {
    /// Asks the kernel to drop its cached copy of a file, which would hide damage on the device. Ignores errors.
    #[cfg(target_os = "linux")]
    pub(crate) fn evict_from_page_cache(path: &Path) {
        if let Ok(file) = File::open(path) {
            let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        }
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn evict_from_page_cache(_: &Path) {}
}

impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        let file = OpenOptions::new().write(true).create(true).truncate(true).mode(FILE_MODE).open(path)?;
        Ok(Box::new(RealFileWriter(file)))
    }

    fn create_like(&self, path: &Path, model: &Path) -> io::Result<Box<dyn WritableFile>> {
        let Ok(model) = fs::metadata(model) else { return self.create(path) };
        // A leftover file may be read-only, or open in another process. If it cannot be removed, `open` fails.
        let _ = fs::remove_file(path);
        let file = OpenOptions::new().write(true).create_new(true).mode(model.mode() & 0o600).open(path)?;
        // Only root can change the owner, and some file systems have neither owners nor modes.
        let _ = fchown(&file, Some(model.uid()), Some(model.gid())).or_else(|_| fchown(&file, None, Some(model.gid())));
        let _ = file.set_permissions(model.permissions());
        Ok(Box::new(RealFileWriter(file)))
    }

    fn read_from(&self, path: &Path, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        let mut file = File::open(path)?;
        match file.seek(SeekFrom::Start(offset)) {
            Err(error) if error.kind() == io::ErrorKind::NotSeekable => {
                Err(io::Error::new(error.kind(), "it is a pipe or a device; save its data to a regular file first"))
            }
            position => position.map(|_| Box::new(file) as _),
        }
    }

    fn next_data_offset(&self, path: &Path, offset: u64) -> io::Result<u64> {
        let file = File::open(path)?;
        match rustix::fs::seek(&file, rustix::fs::SeekFrom::Data(offset)) {
            // `ENXIO`: there is no data between `offset` and the end of the file.
            Err(Errno::NXIO) => Ok(file.metadata()?.len().max(offset)),
            // Some file systems do not support `SEEK_DATA`.
            result => Ok(result.unwrap_or(offset)),
        }
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(path)?.len())
    }

    fn truncate(&self, path: &Path, len: u64) -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(path)?;
        file.set_len(len)?;
        file.sync_all()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_file(&self, path: &Path) -> io::Result<()> {
        // Linux reports a failed write only once, so the next start must not read the unwritten data from the cache.
        File::open(path)?.sync_all().inspect_err(|_| Self::evict_from_page_cache(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let is_dir = match entry.file_type() {
                // Some file systems need a `stat` for the type, which fails if the file was removed meanwhile. Callers
                // would take this error for a missing directory.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file_type => file_type?.is_dir(),
            };
            // Skip names that are not UTF-8; the server never creates such files.
            if !is_dir && let Ok(name) = entry.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let missing = dir.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists());
        let missing: Vec<&Path> = missing.collect();
        DirBuilder::new().recursive(true).mode(DIR_MODE).create(dir)?;
        missing.into_iter().filter_map(Path::parent).try_for_each(|parent| {
            let is_current_dir = parent.as_os_str().is_empty();
            self.sync_dir(if is_current_dir { Path::new(".") } else { parent })
        })
    }

    fn is_same_dir(&self, left: &Path, right: &Path) -> bool {
        let inode = |dir: &Path| fs::metadata(dir).ok().map(|metadata| (metadata.dev(), metadata.ino()));
        left == right || inode(left).is_some_and(|found| inode(right) == Some(found))
    }

    fn lock_dir(&self, dir: &Path) -> io::Result<DirLock> {
        let directory = File::open(dir)?;
        match directory.try_lock() {
            Ok(()) => Ok(DirLock::new(directory)),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            // Some network file systems do not support locks. The server must still be able to start on them.
            Err(TryLockError::Error(_)) => Ok(DirLock::none()),
        }
    }
}

impl WritableFile for RealFileWriter {
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&mut self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn is_detached_from(&self, path: &Path) -> bool {
        match fs::metadata(path) {
            Ok(named) => self.0.metadata().is_ok_and(|open| (open.dev(), open.ino()) != (named.dev(), named.ino())),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn create_dir_all_creates_missing_directories() {
        let dir = tempfile::tempdir().unwrap();
        let inner = dir.path().join("a/b/version-2");
        for _ in 0..2 {
            RealDisk.create_dir_all(&inner).unwrap();
            assert_eq!(RealDisk.list(&inner).unwrap(), [""; 0]);
        }
    }

    /// `next_data_offset` inside a trailing hole returns the end of the file. A file system without hole support
    /// returns the queried offset instead, which the test also accepts.
    #[test]
    fn next_data_offset_skips_a_hole() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log.1");
        let mut file = RealDisk.create(&path).unwrap();
        file.write_all(b"data").unwrap();
        file.set_len(1 << 30).unwrap();
        assert_eq!(RealDisk.next_data_offset(&path, 1).unwrap(), 1);
        let next_data = RealDisk.next_data_offset(&path, 1 << 20).unwrap();
        assert!(next_data == 1 << 20 || next_data == 1 << 30, "{next_data}");
    }

    #[test]
    fn directory_lock_is_exclusive_until_dropped_and_creates_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let lock = RealDisk.lock_dir(dir.path()).unwrap();
        assert_eq!(RealDisk.lock_dir(dir.path()).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        assert_eq!(RealDisk.list(dir.path()).unwrap(), [""; 0]);
        drop(lock);
        RealDisk.lock_dir(dir.path()).unwrap();
    }

    /// Regression test: a child process that was being spawned shared the lock's descriptor, and so kept the directory
    /// locked after an embedded server had stopped.
    #[test]
    fn directory_lock_is_released_although_its_descriptor_is_shared() {
        let dir = tempfile::tempdir().unwrap();
        let directory = File::open(dir.path()).unwrap();
        directory.try_lock().unwrap();
        let _inherited = directory.try_clone().unwrap();
        drop(DirLock::new(directory));
        RealDisk.lock_dir(dir.path()).unwrap();
    }
}
