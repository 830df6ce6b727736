//! Reads the transaction log in zxid order across multiple files.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::file_names::log_files;
use super::log_reader::{LogFileEndState, LogFileTxn, LogReader, RepeatedTxnDetector, may_reuse_zxid};
use super::{Disk, Error};
use crate::wire::Zxid;

/// A range of transactions that is missing from the log.
///
/// Every zxid of an epoch is logged, so a gap after a snapshot means that transactions were lost. Recovery fails at
/// such a gap, and the offline tools report it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogGap {
    /// The last zxid before the gap.
    pub after: Zxid,
    /// The first zxid after the gap.
    pub before: Zxid,
}

/// An iterator over the transaction log, starting at a given zxid. Holds one record in memory at a time.
#[derive(Debug)]
pub struct LogIterator {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    files: VecDeque<PathBuf>,
    /// The file before the first of `files`, until the first transaction has been read.
    preceding: Option<PathBuf>,
    current: Option<LogReader>,
    repeats: RepeatedTxnDetector,
    /// Whether a transaction has been read from the current file.
    has_entry_from_file: bool,
    from: Zxid,
    max_entry: usize,
    last: Zxid,
    ends: Vec<(PathBuf, LogFileEndState)>,
    gaps: Vec<LogGap>,
    /// Zxids that the log is known to have contained.
    expected: Vec<Zxid>,
    /// See [`LogIterator::skipping_corruption_before_start`].
    skips_corruption: bool,
    /// Whether corrupt data was skipped since the last transaction.
    is_after_corruption: bool,
}

impl LogIterator {
    /// Opens the log in `dir` at the first transaction whose zxid is at least `from`. `max_entry` is the maximum entry
    /// size in bytes.
    ///
    /// # Errors
    /// Returns [`Error::Io`] if the directory cannot be listed.
    pub fn from_zxid(disk: &Arc<dyn Disk>, dir: &Path, from: Zxid, max_entry: usize) -> Result<Self, Error> {
        let files = log_files(disk.as_ref(), dir)?;
        // Start with the newest file whose first zxid is at most `from`. Older files contain only earlier transactions.
        let first = files.iter().rposition(|(zxid, _)| *zxid <= from).unwrap_or(0);
        Ok(LogIterator {
            disk: disk.clone(),
            dir: dir.to_owned(),
            preceding: first.checked_sub(1).map(|index| files[index].1.clone()),
            files: files.into_iter().skip(first).map(|(_, path)| path).collect(),
            current: None,
            repeats: RepeatedTxnDetector::new(disk, max_entry),
            has_entry_from_file: false,
            from,
            max_entry,
            last: Zxid::ZERO,
            ends: Vec::new(),
            gaps: Vec::new(),
            expected: Vec::new(),
            skips_corruption: false,
            is_after_corruption: false,
        })
    }

    /// Makes the iterator also report a gap where the log skips one of `zxids`, which it is known to have contained.
    /// Otherwise the loss of an epoch's last transactions, or of a whole epoch, cannot be detected.
    #[must_use]
    pub fn expecting(self, zxids: Vec<Zxid>) -> Self {
        LogIterator { expected: zxids, ..self }
    }

    /// Makes the iterator skip corrupt records and files until it has reached its start. It reports a gap unless the
    /// next valid record shows that only transactions before the start were skipped.
    pub(super) fn skipping_corruption_before_start(self) -> Self {
        LogIterator { skips_corruption: true, ..self }
    }

    /// Moves the start forward to `from`, which must belong in the current or first file. Most of the transactions
    /// before it are neither read nor verified.
    pub(super) fn skip_to(&mut self, from: Zxid) -> Result<(), Error> {
        self.from = from;
        if self.current.is_none()
            && let Some(path) = self.files.pop_front()
        {
            self.current = Some(LogReader::open(&self.disk, &path, self.max_entry)?);
        }
        self.current.as_mut().map_or(Ok(()), |reader| reader.skip_before(from))
    }

    /// Returns the next transaction, or `None` at the end of the last file.
    ///
    /// # Errors
    /// Returns [`Error::Corrupt`] if a file is corrupt, or if it has a torn tail whose transactions are missing from
    /// the next file. Returns [`Error::Io`] if a file cannot be read.
    pub fn next_entry(&mut self) -> Result<Option<LogFileTxn>, Error> {
        loop {
            let Some(reader) = &mut self.current else {
                let Some(path) = self.files.pop_front() else {
                    return Ok(None);
                };
                self.has_entry_from_file = false;
                match LogReader::open(&self.disk, &path, self.max_entry) {
                    Ok(reader) => self.current = Some(reader),
                    Err(error) => self.skip_or_fail(error)?,
                }
                continue;
            };
            match reader.next_entry() {
                Err(error) => self.skip_or_fail(error)?,
                Ok(None) => self.finish_file(),
                Ok(Some(entry)) => {
                    if self.restart_at_preceding_file(&entry) || self.is_repeat(&entry)? {
                        continue;
                    }
                    self.check_order(&entry)?;
                    self.is_after_corruption = false;
                    self.last = entry.zxid;
                    self.has_entry_from_file = true;
                    if entry.zxid >= self.from {
                        return Ok(Some(entry));
                    }
                }
            }
        }
    }

    /// If transaction `zxid` belongs in the file being read, makes the records and files that were added since the log
    /// was opened readable, and returns true. Otherwise returns false and changes nothing.
    pub(super) fn refresh_if_at(&mut self, zxid: Zxid) -> Result<bool, Error> {
        let files = log_files(self.disk.as_ref(), &self.dir)?;
        let Some(index) = files.iter().rposition(|(first, _)| *first <= zxid) else { return Ok(false) };
        let Some(reader) = self.current.as_mut().filter(|reader| reader.path() == files[index].1) else {
            return Ok(false);
        };
        reader.refresh()?;
        self.files = files.into_iter().skip(index + 1).map(|(_, path)| path).collect();
        Ok(true)
    }

    /// Returns the log directory.
    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns how each fully read file ended, oldest first.
    pub fn ends(&self) -> &[(PathBuf, LogFileEndState)] {
        &self.ends
    }

    /// Returns the gaps found so far.
    pub fn gaps(&self) -> &[LogGap] {
        &self.gaps
    }

    /// Moves to the next valid record or file if `error` is corruption that may be skipped. Otherwise returns `error`.
    fn skip_or_fail(&mut self, error: Error) -> Result<(), Error> {
        if !self.skips_corruption || !error.is_corruption() || self.last >= self.from {
            return Err(error);
        }
        self.is_after_corruption = true;
        self.current.as_mut().map_or(Ok(()), |reader| reader.skip_corruption().map(drop))
    }

    /// Goes back by one file if the very first transaction read may be an error that repeats the zxid `from`. The
    /// original transaction with that zxid would then be at the end of the preceding file.
    fn restart_at_preceding_file(&mut self, entry: &LogFileTxn) -> bool {
        let Some(preceding) = self.preceding.take() else { return false };
        if entry.zxid != self.from || !may_reuse_zxid(&entry.bytes) {
            return false;
        }
        self.files.push_front(entry.path.to_path_buf());
        self.files.push_front(preceding);
        self.current = None;
        true
    }

    fn is_repeat(&mut self, entry: &LogFileTxn) -> Result<bool, Error> {
        let Some((previous, _)) = self.ends.last() else { return Ok(false) };
        self.repeats.is_repeat(entry, previous, self.last)
    }

    fn finish_file(&mut self) {
        if let Some(reader) = self.current.take()
            && let Some(end) = reader.end()
        {
            self.ends.push((reader.path().to_owned(), end.clone()));
        }
    }

    fn check_order(&mut self, entry: &LogFileTxn) -> Result<(), Error> {
        if self.last != Zxid::ZERO && entry.zxid <= self.last {
            let reason = format!("transaction {} is out of order: the previous file ends at {}", entry.zxid, self.last);
            return Err(Error::corrupt(&entry.path, entry.offset, reason));
        }
        // Ignore gaps before `from`. A snapshot from the leader may cover them, because ZooKeeper keeps appending to
        // the same log file after a SNAP sync.
        let after = self.last.max(Zxid(self.from.0.saturating_sub(1)));
        if entry.zxid <= self.from || self.from.max(self.last) == Zxid::ZERO {
            return Ok(());
        }
        let starts_epoch = entry.zxid.epoch() > after.epoch() && entry.zxid.counter() <= 1;
        let is_skipped = |zxid: &Zxid| after < *zxid && *zxid < entry.zxid;
        let may_miss_epoch_end = || self.is_after_corruption || self.expected.iter().any(is_skipped);
        if entry.zxid == after.next() || (starts_epoch && !may_miss_epoch_end()) {
            return Ok(());
        }
        // After a torn tail, the next file must continue from the last complete record. If it does not, the tail had
        // been acknowledged, so it is corruption.
        if let Some((path, LogFileEndState::Torn { offset, reason })) = self.ends.last()
            && !self.has_entry_from_file
        {
            let reason = format!("{reason}, and the next log file continues at {} after {}", entry.zxid, self.last);
            return Err(Error::corrupt(path, *offset, reason));
        }
        self.gaps.push(LogGap { after, before: entry.zxid });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use crate::storage::fixtures::{disk_with_dir, encode_txn};
    use crate::storage::{MemDisk, TxnLog, TxnLogOptions};
    use crate::wire::ErrorCode;
    use crate::wire::txn::Txn;

    /// Regression test: starting from a leader's snapshot warned about a gap that the snapshot covered.
    #[test]
    fn gaps_before_the_start_zxid_are_not_reported() {
        let ((_, disk), dir) = (disk_with_dir("/log"), Path::new("/log"));
        let mut log = TxnLog::open(Arc::clone(&disk), dir, TxnLogOptions::default());
        for zxid in [1, 2, 9, 10].map(Zxid) {
            log.append(zxid, &encode_txn(zxid, Txn::Delete { path: "/a".to_owned() })).unwrap();
        }
        log.sync().unwrap();
        for (from, gap) in [(0, Some((2, 9))), (3, Some((2, 9))), (6, Some((5, 9))), (9, None), (10, None)] {
            let mut log = LogIterator::from_zxid(&disk, dir, Zxid(from), 1000).unwrap();
            while log.next_entry().unwrap().is_some() {}
            let expected: Vec<_> =
                gap.map(|(after, before)| LogGap { after: Zxid(after), before: Zxid(before) }).into_iter().collect();
            assert_eq!(log.gaps(), expected, "{from}");
        }
    }

    /// Writes one file per slice of `logs`, and returns the zxids that an iterator yields from `from` on. A negative
    /// number stands for an error transaction that may reuse its zxid.
    fn replay(logs: &[&[i64]], from: i64) -> Result<Vec<i64>, Error> {
        replay_on(&MemDisk::new(), logs, from)
    }

    fn replay_on(disk: &MemDisk, logs: &[&[i64]], from: i64) -> Result<Vec<i64>, Error> {
        let (disk, dir) = (Arc::new(disk.clone()) as Arc<dyn Disk>, Path::new("/log"));
        disk.create_dir_all(dir).unwrap();
        for numbers in logs {
            let mut log = TxnLog::open(Arc::clone(&disk), dir, TxnLogOptions::default());
            for &number in *numbers {
                let code = if number < 0 { ErrorCode::MarshallingError } else { ErrorCode::NoNode };
                let zxid = Zxid(number.abs());
                log.append(zxid, &encode_txn(zxid, Txn::Error { err: code.code() })).unwrap();
            }
            log.sync().unwrap();
        }
        let mut log = LogIterator::from_zxid(&disk, dir, Zxid(from), 1000)?;
        let number = |entry: LogFileTxn| if may_reuse_zxid(&entry.bytes) { -entry.zxid.0 } else { entry.zxid.0 };
        std::iter::from_fn(|| log.next_entry().transpose()).map(|entry| entry.map(number)).collect()
    }

    #[test]
    fn error_at_the_start_of_a_file_is_skipped_only_if_it_reuses_a_zxid() {
        for from in 1..=4 {
            assert_eq!(replay(&[&[1, 2, 3], &[-3, 4]], from).unwrap(), [1, 2, 3, 4][from as usize - 1..]);
            assert_eq!(replay(&[&[1, 2], &[-3, 4]], from).unwrap(), [1, 2, -3, 4][from as usize - 1..]);
        }
    }

    /// Regression test: recovery failed if ZooKeeper 3.8.0 had logged transactions again after a log roll.
    #[test]
    fn transactions_that_are_in_two_logs_are_replayed_once() {
        assert_eq!(replay(&[&[1, 2, 3, 4, 5, 6], &[5, 6, 7]], 4).unwrap(), [4, 5, 6, 7]);
        assert!(replay(&[&[1, 2, 3, 4, -5, 6], &[5, 6, 7]], 4).unwrap_err().is_corruption());
    }

    /// Regression test: the previous log was read again for each repeated transaction.
    #[test]
    fn repeated_transactions_are_skipped_in_linear_time() {
        let zxids: Vec<i64> = (1..=100).collect();
        let bytes_read = |repeats: usize| {
            let disk = MemDisk::new();
            assert_eq!(replay_on(&disk, &[&zxids, &zxids[zxids.len() - repeats..]], 1).unwrap(), zxids);
            disk.bytes_read()
        };
        let (one, many) = (bytes_read(1), bytes_read(99));
        assert!(many < 2 * one, "{one} and {many} bytes");
    }
}
