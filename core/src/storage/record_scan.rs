//! Scans the data after an invalid log record for a valid one. If there is one, the invalid record is not a torn tail.

use std::io::{self, Read};
use std::path::Path;

use super::log_format::{MIN_ENTRY_BYTES, RECORD_END, RECORD_HEADER_BYTES, parse_record_header, zxid_of};
use super::{Disk, Error, checksum};
use crate::wire::Zxid;

/// Number of bytes read first, to check for zeros before filling the whole scan window.
const PROBE_BYTES: usize = 64 << 10;

/// The result of scanning the rest of a log file for a valid record.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LogTailScanResult {
    /// The rest of the file is empty or all zeros.
    Zeros,
    /// The rest of the file contains data, but no valid record with a later zxid.
    Garbage,
    /// A valid record starts at this byte offset.
    RecordAt(u64),
}

/// Scans a log file from offset `from` for the first valid record with a zxid greater than `last`. Skips holes, and
/// buffers about twice `max_entry` bytes at most.
pub(super) fn find_next_record(
    disk: &dyn Disk,
    path: &Path,
    from: u64,
    last: Zxid,
    max_entry: usize,
) -> Result<LogTailScanResult, Error> {
    let mut window = LogRecordScanBuffer {
        input: disk.read_from(path, from).map_err(Error::io("open", path))?,
        bytes: Vec::new(),
        start: from,
        at_end: false,
        max_record_bytes: max_entry + RECORD_HEADER_BYTES + 1,
    };
    let mut only_zeros = true;
    loop {
        window.fill().map_err(Error::io("read", path))?;
        if window.bytes.is_empty() {
            return Ok(if only_zeros { LogTailScanResult::Zeros } else { LogTailScanResult::Garbage });
        }
        // Fast path: most of the scanned range is preallocated zeros.
        if is_zeros(&window.bytes) {
            window.discard_zeros();
            window.skip_hole(disk, path)?;
            continue;
        }
        only_zeros = false;
        let last_start =
            if window.at_end { window.bytes.len() } else { window.bytes.len() - window.max_record_bytes + 1 };
        for start in 0..last_start {
            if is_record(&window.bytes[start..], last, max_entry) {
                return Ok(LogTailScanResult::RecordAt(window.start + start as u64));
            }
        }
        window.discard(last_start);
    }
}

struct LogRecordScanBuffer {
    input: Box<dyn Read + Send>,
    bytes: Vec<u8>,
    /// File offset of the first byte in `bytes`.
    start: u64,
    at_end: bool,
    /// Maximum size of a record in bytes, including its framing.
    max_record_bytes: usize,
}

impl LogRecordScanBuffer {
    /// Fills the window with twice the maximum record size. Stops early after reading only zeros, because a hole
    /// usually follows.
    fn fill(&mut self) -> io::Result<()> {
        self.read_to(PROBE_BYTES)?;
        if self.at_end || is_zeros(&self.bytes) { Ok(()) } else { self.read_to(2 * self.max_record_bytes) }
    }

    fn read_to(&mut self, length: usize) -> io::Result<()> {
        let wanted = length.saturating_sub(self.bytes.len()) as u64;
        let read = self.input.by_ref().take(wanted).read_to_end(&mut self.bytes)?;
        self.at_end = (read as u64) < wanted;
        Ok(())
    }

    fn discard(&mut self, count: usize) {
        self.bytes.drain(..count);
        self.start += count as u64;
    }

    /// Discards a window of zeros, except for the last few bytes. A record may start there, because the high bytes of
    /// its checksum and length are zeros.
    fn discard_zeros(&mut self) {
        let kept = if self.at_end { 0 } else { RECORD_HEADER_BYTES };
        self.discard(self.bytes.len() - kept);
    }

    /// Skips ahead to the next data region if the window is followed by a hole.
    fn skip_hole(&mut self, disk: &dyn Disk, path: &Path) -> Result<(), Error> {
        let next = self.start + self.bytes.len() as u64;
        let data = disk.next_data_offset(path, next).map_err(Error::io("read", path))?;
        if !self.at_end && data > next {
            self.bytes.clear();
            self.start = data - RECORD_HEADER_BYTES as u64;
            self.input = disk.read_from(path, self.start).map_err(Error::io("open", path))?;
        }
        Ok(())
    }
}

fn is_zeros(bytes: &[u8]) -> bool {
    bytes.iter().fold(0, |all, byte| all | byte) == 0
}

fn is_record(bytes: &[u8], last: Zxid, max_entry: usize) -> bool {
    let Some(head) = bytes.first_chunk::<RECORD_HEADER_BYTES>() else {
        return false;
    };
    let (expected, length) = parse_record_header(head);
    // A valid checksum fits in 32 bits. This cheap check rejects almost all candidate offsets.
    if !(1..=i64::from(u32::MAX)).contains(&expected) {
        return false;
    }
    let Some(length) = usize::try_from(length).ok().filter(|length| (MIN_ENTRY_BYTES..=max_entry).contains(length))
    else {
        return false;
    };
    let Some(record) = bytes.get(RECORD_HEADER_BYTES..=RECORD_HEADER_BYTES + length) else {
        return false;
    };
    let entry = &record[..length];
    record[length] == RECORD_END
        && zxid_of(entry).is_some_and(|zxid| zxid > last)
        && checksum::compute(entry) == expected
}

#[cfg(test)]
mod tests {
    #![allow(
        clippy::unwrap_used,
        clippy::disallowed_methods,
        reason = "tests write files directly and fail by panicking"
    )]
    use std::fs::File;
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::storage::RealDisk;
    use crate::storage::fixtures::{encode_txn, log_record};
    use crate::wire::txn::Txn;

    /// Skipping a hole must not miss a record after it, or corruption would be mistaken for the end of the log.
    #[test]
    fn record_after_a_hole_is_found() {
        let record = log_record(&encode_txn(Zxid(9), Txn::Delete { path: "/a".to_owned() }));
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log.1");
        for at in [100 << 20, (100 << 20) - 5, (100 << 20) + 4000] {
            let file = File::create(&path).unwrap();
            file.write_all_at(b"something", 0).unwrap();
            file.write_all_at(&record, at).unwrap();
            file.set_len(200 << 20).unwrap();
            let found = find_next_record(&RealDisk, &path, 1, Zxid(8), 4096).unwrap();
            assert_eq!(found, LogTailScanResult::RecordAt(at));
            assert_eq!(find_next_record(&RealDisk, &path, at + 1, Zxid(8), 4096).unwrap(), LogTailScanResult::Garbage);
        }
    }
}
