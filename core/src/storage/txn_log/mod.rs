//! Writes the transaction log. Entries are opaque bytes. They are buffered, and each sync makes the whole batch durable
//! with one write and one `fdatasync`. `forceSync=no` skips the `fdatasync`, so a power failure can lose the batch.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::BytesMut;

use super::disk::{self, WritableFile};
use super::log_format::{RECORD_END, header};
use super::log_reader::{LogReader, logs_to_truncate};
use super::{DEFAULT_MAX_ENTRY_BYTES, Disk, Error, checksum, file_names};
use crate::wire::Zxid;
use crate::wire::jute::{Encode, JuteBufMutExt};

/// The write buffer is freed after a sync if a large batch has grown it beyond this many bytes.
const MAX_RETAINED_BUFFER_BYTES: usize = 4 << 20;
/// The file is extended when fewer than this many preallocated bytes would remain, so that an fsync rarely has to
/// update the file length.
const PREALLOC_MARGIN_BYTES: u64 = 4096;

/// Options for writing the transaction log.
#[derive(Debug, Clone)]
pub struct TxnLogOptions {
    /// Number of bytes by which a log file is extended at a time, as a sparse region (`preAllocSize`). 0 disables
    /// preallocation.
    pub pre_alloc_bytes: u64,
    /// Whether a sync calls fsync (`forceSync`). If false, a power failure can lose acknowledged writes.
    pub force_sync: bool,
    /// Maximum size of an entry in bytes.
    pub max_entry_bytes: usize,
}

impl Default for TxnLogOptions {
    /// Returns the defaults: 64 MiB of preallocation, fsync enabled, and entries of up to `DEFAULT_MAX_ENTRY_BYTES`.
    fn default() -> Self {
        TxnLogOptions { pre_alloc_bytes: 64 << 20, force_sync: true, max_entry_bytes: DEFAULT_MAX_ENTRY_BYTES }
    }
}

/// A server's transaction log, open for appending.
///
/// The first transaction after a start, a roll or a truncation opens a new file, so a torn tail is never overwritten.
#[derive(Debug)]
pub struct TxnLog {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    options: TxnLogOptions,
    file: Option<OpenLogFile>,
    /// Encoded records that have not been written yet.
    buffer: BytesMut,
    /// The first zxid in `buffer`. If no file is open, the next file is named after it.
    first_buffered: Option<Zxid>,
    last_appended: Zxid,
    durable: Zxid,
    stopped: bool,
}

#[derive(Debug)]
struct OpenLogFile {
    writer: Box<dyn WritableFile>,
    path: PathBuf,
    /// Number of bytes written.
    position: u64,
    /// Length of the file in bytes, including preallocated space.
    len: u64,
}

impl TxnLog {
    /// Creates a writer for the log in `dir`, which must exist. No file is opened until the first sync.
    pub fn open(disk: Arc<dyn Disk>, dir: impl Into<PathBuf>, options: TxnLogOptions) -> Self {
        TxnLog {
            disk,
            dir: dir.into(),
            options,
            file: None,
            buffer: BytesMut::new(),
            first_buffered: None,
            last_appended: Zxid::ZERO,
            durable: Zxid::ZERO,
            stopped: false,
        }
    }

    /// Like [`TxnLog::open`], for a directory whose state ends at `last`. Only later zxids can be appended.
    pub(super) fn open_after(disk: Arc<dyn Disk>, dir: PathBuf, options: TxnLogOptions, last: Zxid) -> Self {
        TxnLog { last_appended: last, durable: last, ..TxnLog::open(disk, dir, options) }
    }

    /// Buffers a transaction. It is not written until [`TxnLog::sync`].
    ///
    /// `entry` is the payload of the Zab proposal: the encoded header, the transaction and, if digests are enabled, the
    /// digest.
    ///
    /// # Errors
    /// Returns [`Error::OutOfOrder`] or [`Error::EntryTooLong`], or [`Error::Stopped`] after a failed sync.
    pub fn append(&mut self, zxid: Zxid, entry: &[u8]) -> Result<(), Error> {
        self.check_running()?;
        if zxid <= self.last_appended {
            let last = self.last_appended;
            return Err(Error::OutOfOrder { zxid, last });
        }
        if entry.len() > self.options.max_entry_bytes {
            return Err(Error::EntryTooLong { zxid, length: entry.len(), limit: self.options.max_entry_bytes });
        }
        if self.first_buffered.is_none() && self.file.is_none() {
            header().encode(&mut self.buffer);
        }
        self.first_buffered.get_or_insert(zxid);
        self.last_appended = zxid;
        self.buffer.put_long(checksum::compute(entry));
        self.buffer.put_buffer(Some(entry));
        self.buffer.extend_from_slice(&[RECORD_END]);
        Ok(())
    }

    /// Writes all appended transactions, fsyncs them unless `force_sync` is off, and returns the last zxid written.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if the write or the fsync fails. The log is then stopped permanently, because the contents
    /// of the file are unknown. Also fails if the log is already stopped, or if a new file would overwrite one that
    /// contains transactions.
    pub fn sync(&mut self) -> Result<Zxid, Error> {
        self.check_running()?;
        if let Some(first) = self.first_buffered {
            // Set `stopped` first, so that it stays set if the write fails.
            self.stopped = true;
            self.write_buffer(first)?;
            self.stopped = false;
            self.first_buffered = None;
            self.durable = self.last_appended;
        }
        Ok(self.durable)
    }

    /// Syncs and closes the current file. The next transaction starts a new file.
    ///
    /// # Errors
    /// Same as [`TxnLog::sync`].
    pub fn roll(&mut self) -> Result<(), Error> {
        self.sync()?;
        if let Some(mut file) = self.file.take()
            && file.len > file.position
        {
            // Trim the preallocated zeros, which makes the file cheaper to copy. This does not need to be durable.
            let cut = file.writer.set_len(file.position);
            cut.map_err(Error::io("trim", &file.path))?;
        }
        Ok(())
    }

    /// Syncs, then removes all transactions after `to`. The next transaction starts a new file. A crash during the call
    /// leaves a log without gaps that ends at or after `to`.
    ///
    /// The caller's tree no longer matches the log afterwards and must be reloaded.
    ///
    /// # Errors
    /// Returns [`Error::Io`], or [`Error::Corrupt`] if the file that contains `to` is corrupt. The log is then stopped
    /// permanently, as after a failed sync.
    pub fn truncate(&mut self, to: Zxid) -> Result<(), Error> {
        // Sync first: the buffer may contain transactions up to `to`, which must be kept.
        self.sync()?;
        self.file = None;
        self.stopped = true;
        self.truncate_files(to)?;
        self.stopped = false;
        self.last_appended = self.last_appended.min(to);
        self.durable = self.durable.min(to);
        Ok(())
    }

    fn truncate_files(&self, to: Zxid) -> Result<(), Error> {
        let (last, later) = logs_to_truncate(&self.disk, &self.dir, to, self.options.max_entry_bytes)?;
        for path in &later {
            self.disk.remove(path).map_err(Error::io("remove", path))?;
            // Make each deletion durable before the next, newest first, so that a crash cannot leave a gap.
            disk::sync_parent(self.disk.as_ref(), path)?;
        }
        if let Some(path) = &last {
            let mut reader = LogReader::open(&self.disk, path, self.options.max_entry_bytes)?;
            let (end, _) = reader.find_end_offset(to)?;
            self.disk.truncate(path, end).map_err(Error::io("truncate", path))?;
        }
        Ok(())
    }

    /// Returns the last zxid that this instance has synced, which is durable unless `force_sync` is off. Before the
    /// first sync, this is zero or the zxid passed to `open_after`.
    pub fn durable(&self) -> Zxid {
        self.durable
    }

    /// Returns the size of the current file in bytes, including buffered data but not preallocated space.
    pub fn file_bytes(&self) -> u64 {
        self.file.as_ref().map_or(0, |file| file.position) + self.buffer.len() as u64
    }

    /// Returns whether the open file has been deleted, moved, replaced or shortened.
    pub(super) fn is_file_missing(&self) -> bool {
        let Some(file) = &self.file else { return false };
        // A write to an emptied file can restore its length, but leaves a hole in place of the header.
        let mut magic = [0; 4];
        file.writer.is_detached_from(&file.path)
            || self.disk.len(&file.path).is_ok_and(|len| len < file.len)
            || (self.disk.read_from(&file.path, 0).and_then(|mut start| start.read_exact(&mut magic)).is_ok()
                && magic == [0; 4])
    }

    fn write_buffer(&mut self, first: Zxid) -> Result<(), Error> {
        let is_new = self.file.is_none();
        let mut file = match self.file.take() {
            Some(file) => file,
            None => self.new_file(first)?,
        };
        let batch_start = file.position;
        file.write(&self.buffer, self.options.pre_alloc_bytes)?;
        if self.options.force_sync {
            if let Err(error) = file.writer.sync_data() {
                // Linux can keep the unwritten pages in its cache and mark them as clean. A restarted server would read
                // the batch, fsync it without effect, and treat it as durable. So try to remove the batch, which this
                // server has not acknowledged.
                let _ = file.writer.set_len(batch_start);
                return Err(Error::io("sync", &file.path)(error));
            }
            if is_new {
                disk::sync_parent(self.disk.as_ref(), &file.path)?;
            }
        }
        if self.buffer.capacity() > MAX_RETAINED_BUFFER_BYTES {
            self.buffer = BytesMut::new();
        }
        self.buffer.clear();
        self.file = Some(file);
        Ok(())
    }

    fn new_file(&self, first: Zxid) -> Result<OpenLogFile, Error> {
        let path = self.dir.join(file_names::log_name(first));
        self.check_safe_to_overwrite(&path)?;
        let writer = self.disk.create(&path).map_err(Error::io("create", &path))?;
        Ok(OpenLogFile { writer, path, position: 0, len: 0 })
    }

    /// Fails if `path` contains a transaction. An existing file may be overwritten only if a crash tore it before its
    /// first transaction was durable.
    fn check_safe_to_overwrite(&self, path: &Path) -> Result<(), Error> {
        if !disk::exists(self.disk.as_ref(), path)? {
            return Ok(());
        }
        let mut reader = LogReader::open(&self.disk, path, self.options.max_entry_bytes)?;
        match reader.next_entry()? {
            None => Ok(()),
            Some(_) => Err(Error::AlreadyLogged { path: path.to_owned() }),
        }
    }

    fn check_running(&self) -> Result<(), Error> {
        if self.stopped { Err(Error::Stopped) } else { Ok(()) }
    }
}

impl OpenLogFile {
    fn write(&mut self, bytes: &[u8], pre_alloc: u64) -> Result<(), Error> {
        let end = self.position + bytes.len() as u64;
        if pre_alloc > 0 && end + PREALLOC_MARGIN_BYTES > self.len {
            let len = (end + PREALLOC_MARGIN_BYTES).next_multiple_of(pre_alloc);
            self.writer.set_len(len).map_err(Error::io("grow", &self.path))?;
            self.len = len;
        }
        self.writer.write_all(bytes).map_err(Error::io("write", &self.path))?;
        self.position = end;
        self.len = self.len.max(end);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
