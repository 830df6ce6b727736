//! Tests of appending, syncing and truncating the transaction log, including crashes and I/O failures.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::assert_matches;

use super::*;
use crate::storage::fixtures::{disk_with_dir, encode_txn};
use crate::storage::log_format::{FILE_HEADER_BYTES, RECORD_HEADER_BYTES};
use crate::storage::{LogIterator, MemDisk};
use crate::wire::txn::Txn;

const DIR: &str = "/log";
const OPTIONS: TxnLogOptions = TxnLogOptions { pre_alloc_bytes: 8192, force_sync: true, max_entry_bytes: 4096 };

struct TestTxnLog {
    mem: MemDisk,
    disk: Arc<dyn Disk>,
    log: TxnLog,
}

impl TestTxnLog {
    fn new() -> Self {
        Self::on(MemDisk::new())
    }

    /// Returns a log in which the transactions from 1 to `last` are synced.
    fn up_to(last: i64) -> Self {
        let mut fixture = Self::new();
        fixture.log(1..=last);
        fixture
    }

    fn on(mem: MemDisk) -> Self {
        mem.create_dir_all(Path::new(DIR)).unwrap();
        let disk: Arc<dyn Disk> = Arc::new(mem.clone());
        TestTxnLog { log: TxnLog::open(disk.clone(), DIR, OPTIONS), disk, mem }
    }

    fn log(&mut self, zxids: std::ops::RangeInclusive<i64>) {
        for zxid in zxids {
            self.log.append(Zxid(zxid), &entry(zxid)).unwrap();
        }
        self.log.sync().unwrap();
    }

    fn read(&self, from: i64) -> Result<Vec<i64>, Error> {
        let mut log = LogIterator::from_zxid(&self.disk, Path::new(DIR), Zxid(from), OPTIONS.max_entry_bytes)?;
        let mut zxids = Vec::new();
        while let Some(entry) = log.next_entry()? {
            assert_eq!(entry.bytes, self::entry(entry.zxid.0));
            zxids.push(entry.zxid.0);
        }
        Ok(zxids)
    }

    fn path(name: &str) -> PathBuf {
        Path::new(DIR).join(name)
    }
}

fn entry(zxid: i64) -> bytes::Bytes {
    encode_txn(Zxid(zxid), Txn::Error { err: zxid as i32 })
}

#[test]
fn only_synced_transactions_survive_a_worst_case_crash() {
    let mut fixture = TestTxnLog::up_to(3);
    fixture.log.append(Zxid(4), &entry(4)).unwrap();
    assert_eq!(fixture.log.durable(), Zxid(3));
    fixture.mem.crash(|_| 0);
    assert_eq!(fixture.read(1).unwrap(), [1, 2, 3]);
    assert_eq!(fixture.read(3).unwrap(), [3]);
    assert_eq!(fixture.read(4).unwrap(), [] as [i64; 0]);
}

#[test]
fn one_sync_is_one_fsync_for_any_batch_size() {
    let mut fixture = TestTxnLog::up_to(1);
    let before = fixture.mem.sync_count();
    fixture.log(2..=50);
    assert_eq!(fixture.mem.sync_count(), before + 1);
    fixture.log.sync().unwrap();
    assert_eq!(fixture.mem.sync_count(), before + 1, "a sync with an empty buffer should not fsync");
}

#[test]
fn roll_starts_a_file_named_after_its_first_zxid() {
    let mut fixture = TestTxnLog::up_to(15);
    assert_eq!(fixture.disk.len(&TestTxnLog::path("log.1")).unwrap(), 8192);
    fixture.log.roll().unwrap();
    fixture.log(16..=17);
    assert_eq!(fixture.disk.list(Path::new(DIR)).unwrap(), ["log.1", "log.10"]);
    let used = (FILE_HEADER_BYTES + 15 * (RECORD_HEADER_BYTES + entry(1).len() + 1)) as u64;
    assert_eq!(fixture.disk.len(&TestTxnLog::path("log.1")).unwrap(), used, "a roll trims the zeros");
    assert_eq!(fixture.read(10).unwrap(), (10..=17).collect::<Vec<_>>());
}

#[test]
fn a_restart_opens_a_new_file_and_never_overwrites_transactions() {
    let fixture = TestTxnLog::up_to(2);
    let mut fixture = TestTxnLog::on(fixture.mem);
    fixture.log(3..=3);
    assert_eq!(fixture.read(1).unwrap(), [1, 2, 3]);
    let mut fixture = TestTxnLog::on(fixture.mem);
    fixture.log.append(Zxid(3), &entry(3)).unwrap();
    assert_matches!(fixture.log.sync(), Err(Error::AlreadyLogged { .. }));
    assert_matches!(fixture.log.sync(), Err(Error::Stopped));
}

#[test]
fn log_is_not_overwritten_if_stat_fails() {
    let fixture = TestTxnLog::up_to(2);
    let (mut fixture, path) = (TestTxnLog::on(fixture.mem), TestTxnLog::path("log.1"));
    let before = fixture.mem.contents(&path).unwrap();
    fixture.mem.fail_stat(&path);
    fixture.log.append(Zxid(1), &entry(1)).unwrap();
    assert_matches!(fixture.log.sync(), Err(Error::Io { .. }));
    assert_eq!(fixture.mem.contents(&path).unwrap(), before);
}

#[test]
fn file_torn_before_its_first_record_is_overwritten() {
    for bytes in [&b""[..], b"ZKLG", &[0; 40], b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0\0\0"] {
        let mem = MemDisk::new();
        mem.insert_file(&TestTxnLog::path("log.1"), bytes);
        let mut fixture = TestTxnLog::on(mem);
        assert_eq!(fixture.read(1).unwrap(), [] as [i64; 0], "{bytes:?}");
        fixture.log(1..=2);
        assert_eq!(fixture.read(1).unwrap(), [1, 2], "{bytes:?}");
    }
}

#[test]
fn out_of_order_and_oversized_entries_are_rejected() {
    let mut fixture = TestTxnLog::up_to(5);
    let again = fixture.log.append(Zxid(5), &entry(5));
    assert_matches!(again, Err(Error::OutOfOrder { last: Zxid(5), .. }));
    let long = fixture.log.append(Zxid(6), &[0; 4097]);
    assert_matches!(long, Err(Error::EntryTooLong { length: 4097, limit: 4096, .. }));
    fixture.log(6..=6);
    assert_eq!(fixture.read(1).unwrap().len(), 6);
}

#[test]
fn failed_write_or_fsync_stops_the_log_permanently() {
    // The first sync has five steps that can fail: create, preallocate, write, fsync, and fsync of the directory.
    for failing in 0..5 {
        let mut fixture = TestTxnLog::new();
        fixture.mem.fail_after(failing, std::io::ErrorKind::StorageFull);
        fixture.log.append(Zxid(1), &entry(1)).unwrap();
        let error = fixture.log.sync().unwrap_err();
        assert_matches!(error, Error::Io { .. }, "{error}");
        fixture.mem.clear_fault();
        assert_matches!(fixture.log.sync(), Err(Error::Stopped));
        assert_matches!(fixture.log.append(Zxid(2), &entry(2)), Err(Error::Stopped));
        assert_eq!(fixture.log.durable(), Zxid(0));
        // The surviving data is readable.
        fixture.mem.crash(|all| all);
        fixture.read(1).unwrap();
    }
}

/// A file on which only fsync fails.
#[derive(Debug)]
struct FailingFsyncFile(Box<dyn WritableFile>);

impl WritableFile for FailingFsyncFile {
    fn write_all(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        self.0.write_all(bytes)
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> std::io::Result<()> {
        self.0.write_at(offset, bytes)
    }

    fn set_len(&mut self, len: u64) -> std::io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&mut self) -> std::io::Result<()> {
        Err(std::io::ErrorKind::Other.into())
    }
}

/// Regression test: a restarted server read the batch of a failed fsync from the page cache and continued after it.
/// Linux does not retry the write, so the log had a gap after the next reboot.
#[test]
fn batch_of_a_failed_fsync_is_not_recovered() {
    let mut fixture = TestTxnLog::up_to(2);
    let mut file = fixture.log.file.take().unwrap();
    file.writer = Box::new(FailingFsyncFile(file.writer));
    fixture.log.file = Some(file);
    fixture.log.append(Zxid(3), &entry(3)).unwrap();
    assert_matches!(fixture.log.sync(), Err(Error::Io { .. }));
    assert_eq!(fixture.read(1).unwrap(), [1, 2]);
}

#[test]
fn truncation_cuts_the_file_that_holds_the_zxid_and_removes_later_ones() {
    for to in 0..=9 {
        let mut fixture = TestTxnLog::up_to(4);
        fixture.log.roll().unwrap();
        fixture.log(5..=6);
        fixture.log.roll().unwrap();
        fixture.log(7..=9);
        fixture.log.truncate(Zxid(to)).unwrap();
        fixture.mem.crash(|_| 0);
        assert_eq!(fixture.read(1).unwrap(), (1..=to).collect::<Vec<_>>(), "to {to}");
        let mut fixture = TestTxnLog::on(fixture.mem);
        fixture.log(to + 1..=to + 1);
        assert_eq!(fixture.read(1).unwrap(), (1..=to + 1).collect::<Vec<_>>(), "to {to}");
    }
}

/// Regression test: truncation discarded the whole buffer, including transactions to keep, and still reported them as
/// durable.
#[test]
fn truncation_keeps_unsynced_transactions_up_to_its_zxid() {
    for synced in 0..=5 {
        let mut fixture = TestTxnLog::new();
        if synced > 0 {
            fixture.log(1..=synced);
        }
        for zxid in synced + 1..=5 {
            fixture.log.append(Zxid(zxid), &entry(zxid)).unwrap();
        }
        fixture.log.truncate(Zxid(3)).unwrap();
        assert_eq!(fixture.log.durable(), Zxid(3));
        fixture.mem.crash(|_| 0);
        assert_eq!(fixture.read(1).unwrap(), [1, 2, 3], "{synced} synced");
    }
}

/// Regression test: after a failed truncation the log accepted more transactions, leaving a gap or keeping transactions
/// that should have been removed.
#[test]
fn failed_truncation_stops_the_log_permanently() {
    let mut failures = 0;
    for failing in 0.. {
        let mut fixture = TestTxnLog::up_to(4);
        fixture.log.roll().unwrap();
        fixture.log(5..=6);
        fixture.log.append(Zxid(7), &entry(7)).unwrap();
        fixture.mem.fail_after(failing, std::io::ErrorKind::Other);
        if fixture.log.truncate(Zxid(3)).is_ok() {
            break;
        }
        failures += 1;
        fixture.mem.clear_fault();
        assert_matches!(fixture.log.append(Zxid(8), &entry(8)), Err(Error::Stopped), "{failing}");
        assert_matches!(fixture.log.truncate(Zxid(3)), Err(Error::Stopped), "{failing}");
        fixture.mem.crash(|_| 0);
        let left = fixture.read(1).unwrap();
        assert_eq!(left, (1..=left.len() as i64).collect::<Vec<_>>());
        assert!(left.len() >= 3, "{failing}: {left:?}");
    }
    assert!(failures > 3);
}

/// Regression test: truncation also read the record after the target zxid, and failed if that record was corrupt.
#[test]
fn truncation_ignores_corruption_after_its_zxid() {
    let fixture = TestTxnLog::up_to(5);
    let mut bytes = fixture.mem.contents(&TestTxnLog::path("log.1")).unwrap();
    let fourth = FILE_HEADER_BYTES + 3 * (RECORD_HEADER_BYTES + entry(1).len() + 1);
    bytes[fourth + RECORD_HEADER_BYTES] ^= 1;
    fixture.mem.insert_file(&TestTxnLog::path("log.1"), &bytes);
    assert!(fixture.read(1).unwrap_err().is_corruption());
    let mut fixture = TestTxnLog::on(fixture.mem);
    fixture.log.truncate(Zxid(3)).unwrap();
    assert_eq!(fixture.read(1).unwrap(), [1, 2, 3]);
}

#[test]
fn crash_during_truncation_leaves_no_gap() {
    for failing in 0..8 {
        let mut fixture = TestTxnLog::new();
        for zxid in 1..=4 {
            fixture.log(zxid..=zxid);
            fixture.log.roll().unwrap();
        }
        fixture.mem.fail_after(failing, std::io::ErrorKind::Other);
        let _ = fixture.log.truncate(Zxid(1));
        fixture.mem.crash(|_| 0);
        let left = fixture.read(1).unwrap();
        assert_eq!(left, (1..=left.len() as i64).collect::<Vec<_>>());
        assert!(!left.is_empty(), "{failing}");
    }
}

#[test]
fn without_force_sync_nothing_is_synced() {
    let (mem, disk) = disk_with_dir(DIR);
    let options = TxnLogOptions { force_sync: false, ..OPTIONS };
    let mut log = TxnLog::open(disk, DIR, options);
    log.append(Zxid(1), &entry(1)).unwrap();
    log.sync().unwrap();
    assert_eq!(mem.sync_count(), 0);
}
