//! The file `watermarks` in the snapshot directory: a lower bound for the contents of the other files.
//!
//! ZooKeeper's formats cannot show that a log has lost its end, that a file is missing between two epochs, or that an
//! epoch file was deleted. This file records the member's epochs and the last durable zxid of each epoch. ZooKeeper
//! ignores it.
//!
//! A zxid is raised only after the write that it describes is durable, and without an fsync of its own. It is lowered
//! durably, before the files are shortened. After a power failure the file may therefore be out of date, but it never
//! claims more than the other files had, unless `forceSync=no`. The file is fsynced after each write of `currentEpoch`.
//!
//! The file consists of 16-byte slots, which are overwritten in place: a value (8 bytes), a kind (4) and a CRC-32 (4).
//! Invalid slots are ignored.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::disk::{self, WritableFile};
use super::{Disk, EpochFile, Error, commit_marker};
use crate::wire::Zxid;

/// The name of the file.
pub const WATERMARKS_FILE: &str = "watermarks";

const SLOT_BYTES: usize = 16;
const KIND_EPOCHS: [u8; 4] = *b"epoc";
const KIND_END: [u8; 4] = *b"zxid";
/// Maximum number of bytes read, which is enough for a million epochs.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// The epochs and zxids that this server is known to have made durable, as recorded in the file `watermarks`. If the
/// other files contain less, data has been lost.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DurableZxidWatermarks {
    /// The accepted and the current epoch, or `None` if no ensemble member has used the directory.
    pub(super) epochs: Option<(u32, u32)>,
    /// The last durable zxid of each epoch, in ascending order.
    pub(super) ends: Vec<Zxid>,
}

impl DurableZxidWatermarks {
    /// Reads the file in `snap_dir`. A missing file yields no bounds, as in a directory that ZooKeeper created.
    pub(super) fn read(disk: &dyn Disk, snap_dir: &Path) -> Result<Self, Error> {
        let (path, mut bytes) = (snap_dir.join(WATERMARKS_FILE), Vec::new());
        match disk.read_from(&path, 0).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            read => read.map_err(Error::io("read", &path))?,
        };
        let mut marks = Self::default();
        for (kind, value) in bytes.as_chunks().0.iter().filter_map(decode_slot) {
            match kind {
                KIND_EPOCHS => marks.epochs = Some(((value >> 32) as u32, value as u32)),
                KIND_END => marks.raise(Zxid(value as i64)),
                _ => {}
            }
        }
        // If an epoch file has advanced, ZooKeeper may have run in this directory and synced with a leader. That can
        // truncate the last epoch or extend it by a snapshot, so drop that epoch's bound. The earlier epochs are
        // committed, because a later one follows them.
        let Some((accepted, current)) = marks.epochs else { return Ok(marks) };
        let stored = |file: EpochFile| file.read(disk).ok().flatten();
        let has_completed_sync = current < accepted && stored(EpochFile::current(snap_dir)) == Some(accepted);
        if has_completed_sync || stored(EpochFile::accepted(snap_dir)) > Some(accepted) {
            marks.ends.pop();
        }
        Ok(marks)
    }

    /// Returns the highest zxid that was durable.
    pub(super) fn last(&self) -> Zxid {
        self.ends.last().copied().unwrap_or(Zxid::ZERO)
    }

    /// Records that the log of `zxid`'s epoch reaches at least `zxid`.
    pub(super) fn raise(&mut self, zxid: Zxid) {
        match self.ends.binary_search_by_key(&zxid.epoch(), |end| end.epoch()) {
            Ok(at) => self.ends[at] = zxid.max(self.ends[at]),
            Err(at) if zxid > Zxid::ZERO => self.ends.insert(at, zxid),
            Err(_) => {}
        }
    }

    fn epochs_slot(&self) -> [u8; SLOT_BYTES] {
        self.epochs.map_or([0; SLOT_BYTES], |(accepted, current)| {
            encode_slot(KIND_EPOCHS, (u64::from(accepted) << 32) | u64::from(current))
        })
    }

    fn end_slots(&self, from: usize) -> impl Iterator<Item = u8> {
        self.ends[from..].iter().flat_map(|end| encode_slot(KIND_END, end.0 as u64))
    }
}

/// Returns the zxids that the log of the server with snapshot directory `snap_dir` is known to have reached, in
/// ascending order and at most one per epoch. There are none if only ZooKeeper has used the directory.
///
/// # Errors
/// Returns [`Error::Io`] if a file cannot be read.
pub fn durable_zxids(disk: &dyn Disk, snap_dir: &Path) -> Result<Vec<Zxid>, Error> {
    let mut marks = DurableZxidWatermarks::read(disk, snap_dir)?;
    marks.raise(commit_marker::read(disk, snap_dir)?);
    Ok(marks.ends)
}

/// Keeps the watermark file up to date. Call its writing methods only when all noted transactions are durable.
#[derive(Debug)]
pub(super) struct ZxidWatermarkFileWriter {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    marks: DurableZxidWatermarks,
    /// The open file, or `None` if the next write must replace the whole file.
    file: Option<Box<dyn WritableFile>>,
    /// The index of the first of `marks.ends` that has changed since the last write.
    changed_from: Option<usize>,
}

impl ZxidWatermarkFileWriter {
    /// Creates a writer for `marks`. Performs no I/O.
    pub(super) fn new(disk: Arc<dyn Disk>, snap_dir: &Path, marks: DurableZxidWatermarks) -> Self {
        ZxidWatermarkFileWriter { disk, path: snap_dir.join(WATERMARKS_FILE), marks, file: None, changed_from: None }
    }

    /// Returns the recorded accepted epoch, or 0 if there is none.
    pub(super) fn accepted_epoch(&self) -> u32 {
        self.marks.epochs.unwrap_or_default().0
    }

    /// Notes the new end of the log. [`ZxidWatermarkFileWriter::write`] records it once it is durable.
    pub(super) fn note(&mut self, zxid: Zxid) {
        if zxid > self.marks.last() {
            self.marks.raise(zxid);
            self.changed_from.get_or_insert(self.marks.ends.len() - 1);
        }
    }

    /// Writes the noted zxids, without an fsync.
    pub(super) fn write(&mut self) -> Result<(), Error> {
        let Some(from) = self.changed_from.take() else { return Ok(()) };
        let slots: Vec<u8> = self.marks.end_slots(from).collect();
        self.write_slots(from + 1, &slots)
    }

    /// Writes the epochs that are `Some`, without an fsync.
    pub(super) fn write_epochs(&mut self, accepted: Option<u32>, current: Option<u32>) -> Result<(), Error> {
        let old = self.marks.epochs.unwrap_or_default();
        self.marks.epochs = Some((accepted.unwrap_or(old.0), current.unwrap_or(old.1)));
        self.write_slots(0, &self.marks.epochs_slot())
    }

    /// Durably removes the zxids after `to`.
    pub(super) fn lower(&mut self, to: Zxid) -> Result<(), Error> {
        if self.marks.last() <= to {
            return Ok(());
        }
        self.marks.ends.retain(|end| *end <= to);
        self.replace()
    }

    /// Makes the values written so far durable.
    pub(super) fn sync(&mut self) -> Result<(), Error> {
        self.file.as_mut().map_or(Ok(()), |file| file.sync_data().map_err(Error::io("sync", &self.path)))
    }

    /// Atomically and durably replaces the file, and keeps the new one open.
    pub(super) fn replace(&mut self) -> Result<(), Error> {
        let bytes: Vec<u8> = self.marks.epochs_slot().into_iter().chain(self.marks.end_slots(0)).collect();
        let temporary = disk::temporary(&self.path);
        let mut file = self.disk.create(&temporary).map_err(Error::io("create", &temporary))?;
        file.write_all(&bytes).and_then(|()| file.sync_data()).map_err(Error::io("write", &temporary))?;
        self.disk.rename(&temporary, &self.path).map_err(Error::io("rename", &temporary))?;
        disk::sync_parent(self.disk.as_ref(), &self.path)?;
        (self.file, self.changed_from) = (Some(file), None);
        Ok(())
    }

    /// Writes the file again if it has been deleted or replaced. If `with_epochs` is set, also rewrites each epoch file
    /// that is missing, damaged or lower than it was. Returns whether anything was written.
    pub(super) fn rewrite_missing(&mut self, snap_dir: &Path, with_epochs: bool) -> Result<bool, Error> {
        // The watermarks come first, so that a start after a crash detects the other missing files.
        let mut is_rewritten = self.file.as_ref().is_some_and(|file| file.is_detached_from(&self.path));
        if is_rewritten {
            self.replace()?;
        }
        let Some((accepted, current)) = self.marks.epochs.filter(|_| with_epochs) else { return Ok(is_rewritten) };
        for (file, epoch) in [(EpochFile::current(snap_dir), current), (EpochFile::accepted(snap_dir), accepted)] {
            // An I/O error, such as a lack of file descriptors, says nothing about the contents.
            if file.read(self.disk.as_ref()).map_or_else(|error| error.is_corruption(), |found| found < Some(epoch)) {
                file.write(self.disk.as_ref(), epoch)?;
                is_rewritten = true;
            }
        }
        Ok(is_rewritten)
    }

    fn write_slots(&mut self, first: usize, slots: &[u8]) -> Result<(), Error> {
        match &mut self.file {
            Some(file) => file.write_at((first * SLOT_BYTES) as u64, slots).map_err(Error::io("write", &self.path)),
            None => self.replace(),
        }
    }
}

fn encode_slot(kind: [u8; 4], value: u64) -> [u8; SLOT_BYTES] {
    let mut slot = [0; SLOT_BYTES];
    slot[..8].copy_from_slice(&value.to_be_bytes());
    slot[8..12].copy_from_slice(&kind);
    let checksum = crc32fast::hash(&slot[..12]);
    slot[12..].copy_from_slice(&checksum.to_be_bytes());
    slot
}

fn decode_slot(slot: &[u8; SLOT_BYTES]) -> Option<([u8; 4], u64)> {
    let (value, rest) = slot.split_first_chunk::<8>()?;
    let (kind, value) = (*rest.first_chunk::<4>()?, u64::from_be_bytes(*value));
    (encode_slot(kind, value) == *slot).then_some((kind, value))
}
