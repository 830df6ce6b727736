//! An in-memory disk for simulations and tests. A simulated crash can lose or tear any write that was not fsynced.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};

use super::mem_state::MemDiskState;
use super::{DirLock, Disk, WritableFile};
use crate::nonpoison::Mutex;

/// An in-memory disk with crash simulation and fault injection. Clones share their state; [`MemDisk::fork`] makes an
/// independent copy.
#[derive(Debug, Clone, Default)]
pub struct MemDisk(Arc<Mutex<MemDiskState>>);

impl MemDisk {
    /// Creates an empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns an independent copy of the disk, including unsynced writes. Open files remain attached to the original.
    #[must_use]
    pub fn fork(&self) -> Self {
        MemDisk(Arc::new(Mutex::new(self.state().clone())))
    }

    /// Simulates a power failure. Files that were open before the crash can no longer be used.
    ///
    /// `choose(n)` returns a number in `0..=n` that decides how much unsynced data survives. It is called first for the
    /// number of directory changes. Then, for each file with unsynced writes, it is called for the number of writes,
    /// and for the number of bytes kept of the first lost write. `|_| 0` loses all unsynced data, and `|n| n` loses
    /// none.
    pub fn crash(&self, choose: impl FnMut(u64) -> u64) {
        self.state().crash(choose);
    }

    /// Simulates a power failure on a file system that reorders directory changes. Only the unsynced directory change
    /// number `index` is lost, if there is one; the later ones survive.
    pub fn crash_losing_dir_change(&self, index: usize) {
        let mut state = self.state();
        state.forget_dir_change(index);
        state.crash(|all| all);
    }

    /// Lets the next `after` modifying operations succeed, then fails all later ones with `kind` until
    /// [`MemDisk::clear_fault`] is called or a crash is simulated.
    pub fn fail_after(&self, after: u64, kind: io::ErrorKind) {
        self.state().fault = Some((after, kind));
    }

    /// Removes the fault injected by [`MemDisk::fail_after`].
    pub fn clear_fault(&self) {
        self.state().fault = None;
    }

    /// Makes [`Disk::len`] fail for `path`. Other operations on the file still succeed.
    pub fn fail_stat(&self, path: &Path) {
        self.state().stat_fault = Some(path.to_owned());
    }

    /// Makes a file's contents durable, as the operating system eventually does by itself.
    pub fn write_back(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        let inode = state.inode(path)?;
        state.sync_data(inode)
    }

    /// Makes [`Disk::sync_file`] do nothing, as if the caller had omitted it.
    pub fn ignore_sync_file(&self) {
        self.state().ignores_sync_file = true;
    }

    /// Returns the total number of bytes read.
    pub fn bytes_read(&self) -> u64 {
        self.state().bytes_read
    }

    /// Returns the number of file and directory fsyncs.
    pub fn sync_count(&self) -> u64 {
        self.state().syncs
    }

    /// Returns the current contents of a file, including unsynced writes.
    pub fn contents(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.state().file(path).map(|file| file.live.to_vec())
    }

    /// Creates a file whose contents and directory entry are already durable.
    pub fn insert_file(&self, path: &Path, bytes: &[u8]) {
        self.state().insert_file(path, bytes);
    }

    fn state(&self) -> MutexGuard<'_, MemDiskState> {
        self.0.lock()
    }
}

impl Disk for MemDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        let mut state = self.state();
        let inode = state.create(path)?;
        Ok(Box::new(MemFileWriter { disk: self.clone(), inode, boot: state.boot, position: 0 }))
    }

    fn read_from(&self, path: &Path, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        let state = self.state();
        state.file(path)?;
        Ok(Box::new(MemFileReader { disk: self.clone(), path: path.to_owned(), boot: state.boot, position: offset }))
    }

    fn next_data_offset(&self, path: &Path, offset: u64) -> io::Result<u64> {
        self.state().file(path).map(|file| file.live.next_data_offset(offset))
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        if self.state().stat_fault.as_deref() == Some(path) {
            return Err(io::Error::other("injected stat failure"));
        }
        self.state().file(path).map(|file| file.live.len)
    }

    fn truncate(&self, path: &Path, len: u64) -> io::Result<()> {
        let mut state = self.state();
        let inode = state.inode(path)?;
        state.set_len(inode, len)?;
        state.sync_data(inode)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.state().rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.state().remove(path)
    }

    fn sync_file(&self, path: &Path) -> io::Result<()> {
        if self.state().ignores_sync_file { Ok(()) } else { self.write_back(path) }
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.state().sync_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.state().list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.state().create_dir_all(dir);
        Ok(())
    }

    fn lock_dir(&self, _dir: &Path) -> io::Result<DirLock> {
        Ok(DirLock::none())
    }
}

#[derive(Debug)]
struct MemFileWriter {
    disk: MemDisk,
    inode: u64,
    boot: u64,
    position: u64,
}

impl MemFileWriter {
    fn state(&self) -> io::Result<MutexGuard<'_, MemDiskState>> {
        let state = self.disk.state();
        state.check_boot(self.boot)?;
        Ok(state)
    }
}

impl WritableFile for MemFileWriter {
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (inode, position) = (self.inode, self.position);
        self.state()?.write(inode, position, bytes)?;
        self.position += bytes.len() as u64;
        Ok(())
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.state()?.overwrite(self.inode, offset, bytes)
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.state()?.set_len(self.inode, len)
    }

    fn sync_data(&mut self) -> io::Result<()> {
        self.state()?.sync_data(self.inode)
    }
}

#[derive(Debug)]
struct MemFileReader {
    disk: MemDisk,
    path: PathBuf,
    boot: u64,
    position: u64,
}

impl Read for MemFileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.disk.state();
        state.check_boot(self.boot)?;
        let count = state.file(&self.path)?.live.read(self.position, buffer);
        state.bytes_read += count as u64;
        drop(state);
        self.position += count as u64;
        Ok(count)
    }
}
