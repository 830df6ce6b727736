//! Reads the tail of the transaction log, or a range of it, for a DIFF sync. Returns only contiguous transactions,
//! because a learner cannot detect every gap.
//!
//! Within an epoch, zxids are consecutive and the counter starts at 1. A gap between two epochs cannot be seen from the
//! zxids alone. It can occur where a ZooKeeper server installed a leader's snapshot and kept its old log. In that case
//! the snapshot's zxid lies within the gap. It can also occur where a log file was lost, and then one of the watermarks
//! lies within the gap.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::file_names::{log_files, snapshot_files};
use super::log_reader::may_reuse_zxid;
use super::watermarks::DurableZxidWatermarks;
use super::{Disk, Error, LogIterator, LogReader};
use crate::wire::Zxid;

/// The last entries of a transaction log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecentTxnLogEntries {
    /// The zxid that precedes the first entry. If `entries` is empty, the zxid at which they were requested to end.
    pub before: Zxid,
    /// The encoded entries, in zxid order and without gaps.
    pub entries: Vec<(Zxid, Bytes)>,
}

/// Reads the contiguous entries of the log in `log_dir` that end at zxid `through`.
///
/// Returns at most `max_entries` entries with a total size of at most `max_bytes`, and no entries if `through` is not
/// in the log. `max_entry_bytes` is the maximum size of one entry.
///
/// # Errors
/// Returns [`Error::Io`] if a file cannot be read. Corruption is not an error: only entries from later files are
/// returned.
pub fn recent_entries(
    disk: &Arc<dyn Disk>,
    snap_dir: &Path,
    log_dir: &Path,
    through: Zxid,
    max_entries: usize,
    max_bytes: usize,
    max_entry_bytes: usize,
) -> Result<RecentTxnLogEntries, Error> {
    let known_zxids = SnapshotAndWatermarkZxids::read(disk.as_ref(), snap_dir)?;
    let mut collector =
        LogTailCollector { known_zxids, before: through, entries: VecDeque::new(), max_entries, max_bytes };
    for (first, path) in log_files(disk.as_ref(), log_dir)?.into_iter().rev() {
        if first > through {
            continue;
        }
        let mut file = DiffSyncLogFileTail::default();
        let read = file.read(disk, &path, through, &collector, max_entry_bytes);
        match read {
            Err(error) if error.is_corruption() => break,
            read => read?,
        }
        if !collector.prepend(file, through) {
            break;
        }
    }
    Ok(collector.finish(through))
}

/// The zxids of all snapshots and watermarks. Where one lies between two epochs of the log, transactions may be
/// missing.
#[derive(Debug)]
struct SnapshotAndWatermarkZxids {
    /// In ascending order.
    snapshots: Vec<Zxid>,
    watermarks: Vec<Zxid>,
}

impl SnapshotAndWatermarkZxids {
    fn read(disk: &dyn Disk, snap_dir: &Path) -> Result<Self, Error> {
        let snapshots = snapshot_files(disk, snap_dir)?.into_iter().map(|file| file.zxid).collect();
        Ok(SnapshotAndWatermarkZxids { snapshots, watermarks: DurableZxidWatermarks::read(disk, snap_dir)?.ends })
    }

    /// Returns whether no transaction is missing between the adjacent log entries `before` and `next`.
    fn is_contiguous(&self, before: Zxid, next: Zxid) -> bool {
        if before.epoch() == next.epoch() {
            return next == before.next();
        }
        // A snapshot with a zxid between the two entries means that transactions may be missing. If `before` predates
        // every snapshot, such a snapshot may have been purged, so require a watermark to prove that the epoch ended at
        // `before`. The epochs must also be consecutive: ZooKeeper writes no watermarks, so an epoch without one may
        // still have had transactions.
        let is_confirmed = self.watermarks.contains(&before) && next.epoch().checked_sub(1) == Some(before.epoch());
        if self.snapshots.first().is_some_and(|oldest| before < *oldest) && !is_confirmed {
            return false;
        }
        let mut known = self.snapshots.iter().chain(&self.watermarks);
        next.counter() == 1 && before < next && !known.any(|zxid| *zxid > before && *zxid < next)
    }
}

/// The last contiguous entries of one log file.
#[derive(Debug, Default)]
struct DiffSyncLogFileTail {
    /// The zxid that precedes the first of `entries`, if that predecessor was read from this file.
    before: Option<Zxid>,
    /// Whether `entries` starts at the first transaction of the file.
    covers_whole_file: bool,
    entries: VecDeque<(Zxid, Bytes)>,
    bytes: usize,
}

impl DiffSyncLogFileTail {
    fn read(
        &mut self,
        disk: &Arc<dyn Disk>,
        path: &Path,
        through: Zxid,
        collector: &LogTailCollector,
        max_entry_bytes: usize,
    ) -> Result<(), Error> {
        let mut reader = LogReader::open(disk, path, max_entry_bytes)?;
        self.covers_whole_file = true;
        let mut last = None;
        while let Some(entry) = reader.next_entry()? {
            if entry.zxid > through {
                break;
            }
            if last.is_some_and(|last| !collector.known_zxids.is_contiguous(last, entry.zxid)) {
                *self = DiffSyncLogFileTail::default();
            }
            // The real transaction with this zxid may be at the end of the previous file.
            if last.replace(entry.zxid).is_none() && may_reuse_zxid(&entry.bytes) {
                (self.before, self.covers_whole_file) = (Some(entry.zxid), false);
                continue;
            }
            self.bytes += entry.bytes.len();
            self.entries.push_back((entry.zxid, entry.bytes));
            while self.entries.len() > collector.max_entries || self.bytes > collector.max_bytes {
                let Some((zxid, bytes)) = self.entries.pop_front() else { break };
                self.bytes -= bytes.len();
                (self.before, self.covers_whole_file) = (Some(zxid), false);
            }
        }
        Ok(())
    }

    fn last(&self) -> Option<Zxid> {
        self.entries.back().map(|(zxid, _)| *zxid).or(self.before)
    }
}

/// Collects entries from the newest log file to the oldest. `max_entries` and `max_bytes` are the budget that remains
/// for older files.
#[derive(Debug)]
struct LogTailCollector {
    known_zxids: SnapshotAndWatermarkZxids,
    before: Zxid,
    entries: VecDeque<(Zxid, Bytes)>,
    max_entries: usize,
    max_bytes: usize,
}

impl LogTailCollector {
    /// Prepends the tail of an older file if it is contiguous with the collected entries. Returns whether to continue
    /// with the next older file.
    fn prepend(&mut self, file: DiffSyncLogFileTail, through: Zxid) -> bool {
        let Some(last) = file.last() else {
            // The file contributes no entries. Continue only if it is empty.
            return file.covers_whole_file;
        };
        let joins = match self.entries.front() {
            None => last == through,
            Some((first, _)) => self.known_zxids.is_contiguous(last, *first),
        };
        if !joins {
            return false;
        }
        self.max_entries -= file.entries.len();
        self.max_bytes -= file.bytes;
        for entry in file.entries.into_iter().rev() {
            self.entries.push_front(entry);
        }
        if let Some(before) = file.before {
            self.before = before;
        } else if let Some((first, _)) = self.entries.front() {
            self.before = *first;
        }
        file.covers_whole_file
    }

    fn finish(mut self, through: Zxid) -> RecentTxnLogEntries {
        match self.entries.front() {
            None => self.before = through,
            // The first entry's predecessor was not read. Derive it from the zxid, or else use the first entry as
            // `before`.
            Some((first, _)) if self.before == *first => match predecessor(*first) {
                Some(before) => self.before = before,
                None => {
                    self.entries.pop_front();
                }
            },
            Some(_) => {}
        }
        RecentTxnLogEntries { before: self.before, entries: self.entries.into() }
    }
}

/// Returns the zxid of the previous transaction, or `None` for the first transaction of an epoch other than 0.
fn predecessor(zxid: Zxid) -> Option<Zxid> {
    (zxid.counter() > 1 || zxid == Zxid(1)).then(|| Zxid(zxid.0 - 1))
}

/// An iterator over the log entries after one zxid, up to and including another. Holds one entry in memory at a time.
#[derive(Debug)]
pub struct LogRangeIterator {
    log: LogIterator,
    known_zxids: SnapshotAndWatermarkZxids,
    /// The entry that precedes the range, if it is in the log.
    start: Option<(Zxid, Bytes)>,
    pending: Option<(Zxid, Bytes)>,
    is_start_known: bool,
    last: Zxid,
    through: Zxid,
}

/// Opens the range of the log in `log_dir` after `after`, up to and including `through`. If a file of the range is
/// purged before the iterator has opened it, the iteration ends with an error.
///
/// # Errors
/// Returns [`Error::Corrupt`] or [`Error::Io`] if the first entry cannot be read.
pub fn log_range(
    disk: &Arc<dyn Disk>,
    snap_dir: &Path,
    log_dir: &Path,
    after: Zxid,
    through: Zxid,
    max_entry_bytes: usize,
) -> Result<LogRangeIterator, Error> {
    let known_zxids = SnapshotAndWatermarkZxids::read(disk.as_ref(), snap_dir)?;
    let mut log = LogIterator::from_zxid(disk, log_dir, after, max_entry_bytes)?;
    log.skip_to(after)?;
    let first = log.next_entry()?;
    let is_start_known =
        first.as_ref().is_some_and(|first| first.zxid == after || predecessor(first.zxid) == Some(after));
    let mut pending = first.map(|first| (first.zxid, first.bytes));
    let start = pending.take_if(|(zxid, _)| *zxid == after);
    Ok(LogRangeIterator { log, known_zxids, start, pending, is_start_known, last: after, through })
}

impl LogRangeIterator {
    /// Returns whether the start zxid `after` belongs to this log's history: it is either logged or the direct
    /// predecessor of the first entry found.
    pub fn is_start_known(&self) -> bool {
        self.is_start_known
    }

    /// Takes the entry `after`, which precedes the range. Returns `None` if it is not in the log or was already taken.
    pub fn take_start(&mut self) -> Option<(Zxid, Bytes)> {
        self.start.take()
    }

    /// Continues with the later range after `after`, up to and including `through`. Unlike [`log_range`], this does not
    /// visit the current file's records from its start again.
    ///
    /// Returns false if `after` is not at or ahead of the position in the current file. The iterator must then be
    /// discarded.
    ///
    /// # Errors
    /// Same as [`LogRangeIterator::next_entry`].
    pub fn resume(&mut self, after: Zxid, through: Zxid) -> Result<bool, Error> {
        if after < self.last || !self.log.refresh_if_at(after)? {
            return Ok(false);
        }
        (self.start, self.through) = (None, through);
        if self.last < after {
            self.log.skip_to(after)?;
            self.pending = None;
            self.last = self.log.next_entry()?.filter(|entry| entry.zxid == after).map_or(self.last, |_| after);
        }
        Ok(self.last == after)
    }

    /// Returns the next entry, or `None` after the last entry of the range.
    ///
    /// # Errors
    /// Returns [`Error::NotLogged`] at a gap, if the log ends before the range does, or immediately if
    /// [`LogRangeIterator::is_start_known`] is false. The entries returned earlier are correct but incomplete. Also
    /// returns [`Error::Corrupt`] or [`Error::Io`].
    pub fn next_entry(&mut self) -> Result<Option<(Zxid, Bytes)>, Error> {
        if self.last >= self.through {
            return Ok(None);
        }
        let next = match self.pending.take() {
            _ if !self.is_start_known => None,
            Some(pending) => Some(pending),
            None => self.log.next_entry()?.map(|entry| (entry.zxid, entry.bytes)),
        };
        match next {
            Some((zxid, bytes)) if zxid <= self.through && self.known_zxids.is_contiguous(self.last, zxid) => {
                self.last = zxid;
                Ok(Some((zxid, bytes)))
            }
            _ => Err(Error::NotLogged { zxid: self.through, base: self.last, dir: self.log.dir().to_owned() }),
        }
    }
}

#[cfg(test)]
mod tests;
