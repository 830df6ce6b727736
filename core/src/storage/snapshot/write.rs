//! Writes a fuzzy snapshot while the server keeps serving requests.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use bytes::BytesMut;
use simd_adler32::Adler32;

use super::body::{END_MARKER, write_body};
use crate::state::tree::{DataTree, SnapshotCursor};
use crate::storage::compression::{CompressingWriter, SnapshotCompression};
use crate::storage::disk::{self, WritableFile};
use crate::storage::{Disk, Error, SnapshotFile, checksum, file_names};
use crate::wire::Zxid;
use crate::wire::jute::{Encode, JuteBufMutExt};
use crate::wire::persistence::{FORMAT_VERSION, FileHeader, SNAPSHOT_MAGIC};
use crate::wire::txn::DIGEST_VERSION;

/// Options for writing a snapshot file.
#[derive(Debug, Clone)]
pub struct SnapshotWriteOptions {
    /// Whether to append the tree digest (`digest.enabled`), which ZooKeeper 3.6 and later can read.
    pub digest: bool,
    /// Whether to append the last zxid, which ZooKeeper 3.9 and later can read. Older versions do not expect it.
    pub last_zxid: bool,
    /// The compression format (`snapshot.compression.method`). ZooKeeper before 3.6 cannot read compressed snapshots.
    pub compression: Option<SnapshotCompression>,
    /// Maximum number of znodes read per access to the tree. Larger batches block writers for longer; smaller batches
    /// take the lock more often.
    pub batch_nodes: usize,
}

/// Default number of znodes per batch. Encoding them takes a few tens of microseconds.
const DEFAULT_BATCH_NODES: usize = 256;

impl Default for SnapshotWriteOptions {
    /// Returns options that ZooKeeper 3.6 and later can read: with the digest, and without the last zxid.
    fn default() -> Self {
        SnapshotWriteOptions { digest: true, last_zxid: false, compression: None, batch_nodes: DEFAULT_BATCH_NODES }
    }
}

/// Description of a snapshot file that has been written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenSnapshot {
    /// Path of the file.
    pub path: PathBuf,
    /// The snapshot's zxid. It contains all transactions up to this zxid, and possibly later ones.
    pub zxid: Zxid,
    /// Size of the file in bytes.
    pub bytes: u64,
}

/// Writes a snapshot to `dir`. The file is fsynced before it gets its final name.
///
/// `sessions` maps session ids to timeouts in milliseconds. It must reflect all transactions up to the cursor's start,
/// and may reflect later ones. `with_tree` is called repeatedly, and must call its argument with the current tree,
/// under a short read lock if the tree is shared. The tree may change between calls.
///
/// # Errors
/// Returns [`Error::Io`], or [`Error::TreeReplaced`] if `with_tree` provides a different tree than the cursor's. An
/// incomplete file never gets the final name.
pub fn write(
    disk: &dyn Disk,
    dir: &Path,
    cursor: SnapshotCursor,
    sessions: &BTreeMap<i64, i32>,
    options: &SnapshotWriteOptions,
    with_tree: impl FnMut(&mut dyn FnMut(&DataTree)),
) -> Result<WrittenSnapshot, Error> {
    write_once_logged(disk, dir, cursor, sessions, options, with_tree, |_| true)
}

/// Like [`write()`], but for a tree that may be ahead of the local log. A member applies committed transactions even if
/// its own disk has not logged them yet.
///
/// Before the file gets its final name, `wait_until_durable` is called once with the last zxid that the snapshot may
/// contain, and may block until that zxid is durable. Without this wait, a crash could leave an inconsistent state with
/// only some effects of later transactions.
///
/// # Errors
/// Same as [`write()`]. Also returns [`Error::TreeReplaced`] if `wait_until_durable` returns false.
pub fn write_once_logged(
    disk: &dyn Disk,
    dir: &Path,
    mut cursor: SnapshotCursor,
    sessions: &BTreeMap<i64, i32>,
    options: &SnapshotWriteOptions,
    mut with_tree: impl FnMut(&mut dyn FnMut(&DataTree)),
    wait_until_durable: impl FnOnce(Zxid) -> bool,
) -> Result<WrittenSnapshot, Error> {
    let zxid = cursor.start();
    let path = dir.join(file_names::snapshot_name(zxid, options.compression));
    let bytes = disk::write_atomically(disk, &path, |file| {
        let mut out = ChecksumWriter::new(file, &path, options.compression);
        let header = FileHeader { magic: SNAPSHOT_MAGIC, version: FORMAT_VERSION, dbid: -1 };
        out.write(&header.to_bytes())?;
        write_body(&mut cursor, sessions, options.batch_nodes, &mut with_tree, |piece| out.write(piece))?;
        out.seal()?;
        if options.digest {
            out.write(&digest_block(&cursor, &mut with_tree)?)?;
            out.seal()?;
        }
        if options.last_zxid {
            out.write(&zxid.to_bytes())?;
            out.seal()?;
        }
        let bytes = out.finish()?;
        let mut seen = None;
        with_tree(&mut |tree| seen = cursor.is_same_tree(tree).then(|| tree.last_zxid()));
        if seen.is_some_and(wait_until_durable) { Ok(bytes) } else { Err(Error::TreeReplaced) }
    })?;
    Ok(WrittenSnapshot { path, zxid, bytes })
}

/// Writes the snapshot stream that a leader sends in a SNAP sync. It has the same body as a snapshot file, but no
/// header, checksums or digest. For the arguments, see [`write()`].
///
/// # Errors
/// Returns [`Error::Io`] if writing to `out` fails, or [`Error::TreeReplaced`].
pub fn write_stream(
    out: &mut impl Write,
    mut cursor: SnapshotCursor,
    sessions: &BTreeMap<i64, i32>,
    mut with_tree: impl FnMut(&mut dyn FnMut(&DataTree)),
) -> Result<(), Error> {
    write_body(&mut cursor, sessions, DEFAULT_BATCH_NODES, &mut with_tree, |piece| {
        out.write_all(piece).map_err(Error::io("send", Path::new("snapshot")))
    })
}

/// Returns the sizes in bytes that `file` would have without compression, and with `compression`. Writes nothing.
///
/// # Errors
/// Returns [`Error::Io`].
pub fn sizes_with_compression(
    disk: &dyn Disk,
    file: &SnapshotFile,
    compression: SnapshotCompression,
) -> Result<(u64, u64), Error> {
    let path = &file.path;
    let mut input = disk.read_from(path, 0).map_err(Error::io("read", path))?;
    if let Some(format) = file.compression {
        input = format.decoder(BufReader::new(input));
    }
    let (mut sink, mut buffer, mut uncompressed) = (io::sink(), vec![0; BUFFER_BYTES], 0);
    let mut out = ChecksumWriter::new(&mut sink, path, Some(compression));
    while let count @ 1.. = input.read(&mut buffer).map_err(Error::io("read", path))? {
        out.write(&buffer[..count])?;
        uncompressed += count as u64;
    }
    Ok((uncompressed, out.finish()?))
}

impl WritableFile for io::Sink {
    fn write_all(&mut self, _bytes: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn write_at(&mut self, _offset: u64, _bytes: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&mut self, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync_data(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Encodes the tree's current zxid and digest. Call this after the walk, so that the digest covers every change that
/// the snapshot may contain.
fn digest_block(
    cursor: &SnapshotCursor,
    with_tree: &mut impl FnMut(&mut dyn FnMut(&DataTree)),
) -> Result<BytesMut, Error> {
    let mut now = None;
    with_tree(&mut |tree| now = cursor.is_same_tree(tree).then(|| (tree.last_zxid(), tree.digest())));
    let (zxid, digest) = now.ok_or(Error::TreeReplaced)?;
    let mut block = BytesMut::new();
    zxid.encode(&mut block);
    block.put_int(DIGEST_VERSION);
    // ZooKeeper has no digest before the first transaction and writes zero.
    block.put_long(if zxid == Zxid::ZERO { 0 } else { digest as i64 });
    Ok(block)
}

/// A buffered snapshot file writer that keeps a running checksum of the uncompressed bytes. `seal` appends that
/// checksum and the end marker.
pub(super) struct ChecksumWriter<'a> {
    out: CompressingWriter<PeriodicSyncWriter<'a>>,
    path: &'a Path,
    buffer: BytesMut,
    adler: Adler32,
}

/// A file writer that counts bytes and fsyncs periodically. Otherwise a transaction log fsync, which clients wait for,
/// could stall behind all the dirty pages of a large snapshot.
struct PeriodicSyncWriter<'a> {
    out: &'a mut dyn WritableFile,
    bytes: u64,
    unsynced: usize,
}

/// Number of bytes written to a snapshot file between fsyncs.
const SYNC_INTERVAL_BYTES: usize = 1 << 20;

const BUFFER_BYTES: usize = 64 << 10;

impl<'a> ChecksumWriter<'a> {
    pub(super) fn new(
        file: &'a mut dyn WritableFile,
        path: &'a Path,
        compression: Option<SnapshotCompression>,
    ) -> Self {
        let out = CompressingWriter::new(compression, PeriodicSyncWriter { out: file, bytes: 0, unsynced: 0 });
        ChecksumWriter { out, path, buffer: BytesMut::with_capacity(BUFFER_BYTES), adler: Adler32::new() }
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.adler.write(bytes);
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    pub(super) fn seal(&mut self) -> Result<(), Error> {
        let mut seal = BytesMut::new();
        seal.put_long(checksum::value(&self.adler));
        seal.put_str(END_MARKER);
        self.write(&seal)
    }

    pub(super) fn finish(mut self) -> Result<u64, Error> {
        self.flush()?;
        let file = self.out.finish().map_err(Error::io("write", self.path))?;
        Ok(file.bytes)
    }

    fn flush(&mut self) -> Result<(), Error> {
        let written = self.out.write_all(&self.buffer);
        written.map_err(Error::io("write", self.path))?;
        self.buffer.clear();
        Ok(())
    }
}

impl Write for PeriodicSyncWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write_all(bytes)?;
        self.bytes += bytes.len() as u64;
        self.unsynced += bytes.len();
        if self.unsynced >= SYNC_INTERVAL_BYTES {
            self.out.sync_data()?;
            self.unsynced = 0;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// A fake file that tracks the current and the maximum number of unsynced bytes.
    #[derive(Debug, Default)]
    struct UnsyncedByteCountingFakeFile {
        now: usize,
        max: usize,
    }

    impl WritableFile for UnsyncedByteCountingFakeFile {
        fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
            self.now += bytes.len();
            self.max = self.max.max(self.now);
            Ok(())
        }

        fn write_at(&mut self, _: u64, bytes: &[u8]) -> io::Result<()> {
            self.write_all(bytes)
        }

        fn set_len(&mut self, _: u64) -> io::Result<()> {
            Ok(())
        }

        fn sync_data(&mut self) -> io::Result<()> {
            self.now = 0;
            Ok(())
        }
    }

    /// Regression test: writeback of an unsynced 200 MB snapshot delayed log fsyncs, and thus all client writes, by up
    /// to 250 ms.
    #[test]
    fn large_snapshot_is_fsynced_incrementally() {
        let mut file = UnsyncedByteCountingFakeFile::default();
        let mut out = ChecksumWriter::new(&mut file, Path::new("/snapshot.1"), None);
        for _ in 0..1000 {
            out.write(&[1; 10_000]).unwrap();
        }
        assert_eq!(out.finish().unwrap(), 10_000_000);
        assert!(file.max >= SYNC_INTERVAL_BYTES && file.max < 2 * SYNC_INTERVAL_BYTES, "{file:?}");
    }
}
