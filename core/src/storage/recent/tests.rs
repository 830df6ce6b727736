//! Tests of `recent_entries` and `log_range` on logs with gaps, epoch changes and corruption.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::assert_matches;

use super::*;
use crate::storage::fixtures::{disk_with_dir, encode_txn};
use crate::storage::log_format::{FILE_HEADER_BYTES, RECORD_HEADER_BYTES};
use crate::storage::{MemDisk, TxnLog, TxnLogOptions};
use crate::wire::txn::Txn;

const SNAP: &str = "/snap";
const LOG: &str = "/log";
const LIMIT: usize = 4096;

/// Creates a disk with one log file per slice of zxids, and an empty snapshot file for each of `snapshots`.
fn disk_with(logs: &[&[Zxid]], snapshots: &[Zxid]) -> (MemDisk, Arc<dyn Disk>) {
    let (mem, disk) = disk_with_dir(LOG);
    for zxid in snapshots {
        mem.insert_file(&Path::new(SNAP).join(format!("snapshot.{:x}", zxid.0)), b"");
    }
    for zxids in logs {
        let options = TxnLogOptions { pre_alloc_bytes: 0, force_sync: true, max_entry_bytes: LIMIT };
        let mut log = TxnLog::open(disk.clone(), LOG, options);
        zxids.iter().for_each(|zxid| log.append(*zxid, &entry(*zxid)).unwrap());
        log.sync().unwrap();
    }
    (mem, disk)
}

fn entry(zxid: Zxid) -> Bytes {
    encode_txn(zxid, Txn::Error { err: -4 })
}

fn zxids_in_epoch(epoch: u32, counters: std::ops::RangeInclusive<u32>) -> Vec<Zxid> {
    counters.map(|counter| Zxid::new(epoch, counter)).collect()
}

/// Returns `RecentTxnLogEntries::before` and the zxids of the entries.
fn recent(disk: &Arc<dyn Disk>, through: Zxid, max_entries: usize, max_bytes: usize) -> (Zxid, Vec<Zxid>) {
    let (snap, log) = (Path::new(SNAP), Path::new(LOG));
    let found = recent_entries(disk, snap, log, through, max_entries, max_bytes, LIMIT).unwrap();
    let zxids = found.entries.iter().map(|(zxid, bytes)| {
        assert_eq!(*bytes, entry(*zxid));
        *zxid
    });
    (found.before, zxids.collect())
}

fn all(disk: &Arc<dyn Disk>, through: Zxid) -> (Zxid, Vec<Zxid>) {
    recent(disk, through, usize::MAX, usize::MAX)
}

#[test]
fn entries_are_collected_across_files_up_to_either_limit() {
    let one = zxids_in_epoch(0, 1..=9);
    let (_, disk) = disk_with(&[&one[..3], &one[3..6], &one[6..]], &[]);
    assert_eq!(all(&disk, Zxid(9)), (Zxid(0), one.clone()));
    let size = entry(Zxid(1)).len();
    for through in 1..=9 {
        for count in 0..=through {
            let expected = (Zxid((through - count) as i64), one[through - count..through].to_vec());
            let through = Zxid(through as i64);
            assert_eq!(recent(&disk, through, count, usize::MAX), expected);
            assert_eq!(recent(&disk, through, usize::MAX, count * size), expected);
            assert_eq!(recent(&disk, through, usize::MAX, count * size + size - 1), expected);
        }
    }
}

#[test]
fn no_entries_if_the_last_zxid_is_not_logged() {
    let (_, disk) = disk_with(&[&zxids_in_epoch(0, 1..=4)], &[Zxid(6)]);
    assert_eq!(all(&disk, Zxid(6)), (Zxid(6), vec![]));
    let (_, nothing) = disk_with(&[], &[]);
    assert_eq!(all(&nothing, Zxid::ZERO), (Zxid::ZERO, vec![]));
}

#[test]
fn entries_start_after_a_gap() {
    let (first, second) = (zxids_in_epoch(1, 1..=4), zxids_in_epoch(1, 6..=8));
    let (through, before) = (Zxid::new(1, 8), Zxid::new(1, 5));
    let (_, between_files) = disk_with(&[&first, &second], &[]);
    assert_eq!(all(&between_files, through), (before, second.clone()));
    let (_, within) = disk_with(&[&[&first[..], &second[..]].concat()], &[]);
    assert_eq!(all(&within, through), (before, second));
}

/// The predecessor of an epoch's first transaction is known only if it was read from the log.
#[test]
fn first_zxid_of_an_epoch_becomes_before_if_its_predecessor_is_unknown() {
    let second = zxids_in_epoch(2, 1..=3);
    let (_, alone) = disk_with(&[&second], &[Zxid::new(1, 7)]);
    assert_eq!(all(&alone, second[2]), (second[0], second[1..].to_vec()));
    let (_, only) = disk_with(&[&second[..1]], &[]);
    assert_eq!(all(&only, second[0]), (second[0], vec![]));
    let first = zxids_in_epoch(1, 5..=7);
    let (_, both) = disk_with(&[&first, &second], &[Zxid::new(1, 7)]);
    assert_eq!(all(&both, second[2]), (Zxid::new(1, 4), [first.clone(), second.clone()].concat()));
    assert_eq!(recent(&both, second[2], 3, usize::MAX), (first[2], second));
}

/// ZooKeeper keeps its old log after installing a leader's snapshot. Here (3, 1) follows (1, 7) in the log, and the
/// transactions in between exist only in the snapshot at (3, 0).
#[test]
fn snapshot_between_two_epochs_marks_a_possible_gap() {
    let (old, new) = (zxids_in_epoch(1, 5..=7), zxids_in_epoch(3, 1..=4));
    for files in [vec![&old[..], &new[..]], vec![&[&old[..], &new[..]].concat()[..]]] {
        let (_, disk) = disk_with(&files, &[Zxid::new(1, 4), Zxid::new(3, 0)]);
        assert_eq!(all(&disk, new[3]), (new[0], new[1..].to_vec()));
    }
    // An epoch whose first logged counter is not 1 has a gap, regardless of snapshots.
    let (_, disk) = disk_with(&[&old, &zxids_in_epoch(3, 4..=6)], &[]);
    assert_eq!(all(&disk, Zxid::new(3, 6)), (Zxid::new(3, 3), zxids_in_epoch(3, 4..=6)));
}

/// Regression test: the log lacked transactions between two epochs, and the only evidence was a snapshot with a zxid in
/// that range. Once that snapshot was purged, the log looked complete, and a DIFF sync skipped those transactions.
#[test]
fn gap_is_not_crossed_after_its_snapshot_is_purged() {
    let (old, new) = (zxids_in_epoch(1, 5..=7), zxids_in_epoch(3, 1..=4));
    for files in [vec![&old[..], &new[..]], vec![&[&old[..], &new[..]].concat()[..]]] {
        let (_, disk) = disk_with(&files, &[new[3]]);
        assert_eq!(all(&disk, new[3]), (new[0], new[1..].to_vec()));
        assert_eq!(range(&disk, old[0], new[3]), (true, old[1..].to_vec(), false));
    }
}

/// Regression test: a log that lacked transactions between two epochs looked complete after an interrupted purge.
///
/// The log reader suspects missing transactions if a snapshot's zxid lies between two adjacent entries (`in_gap`), or
/// if the earlier entry predates every snapshot. The purge deleted `in_gap` and an older snapshot. A power failure then
/// undid only the deletion of the older one, so neither condition held.
#[test]
fn gap_is_not_crossed_after_a_power_failure_during_a_purge() {
    let (old, new) = (zxids_in_epoch(1, 5..=7), zxids_in_epoch(3, 1..=4));
    for in_gap in [Zxid::new(1, 9), Zxid::new(2, 5), Zxid::new(3, 0)] {
        for (steps, lost) in (0..8).flat_map(|steps| (0..3).map(move |lost| (steps, lost))) {
            let (mem, disk) = disk_with(&[&old[..], &new[..]], &[old[0], in_gap, new[1]]);
            mem.insert_file(Path::new("/snap/snapshot.300000004"), b"0123456789\0\0\0\x01/");
            mem.fail_after(steps, std::io::ErrorKind::Other);
            let _ = crate::storage::purge(&mem, Path::new(SNAP), Path::new(LOG), 1);
            mem.crash_losing_dir_change(lost);
            assert_eq!(all(&disk, new[3]), (new[0], new[1..].to_vec()), "{in_gap} {steps} {lost}");
        }
    }
}

#[test]
fn entries_start_after_corruption_or_a_torn_tail() {
    let one = zxids_in_epoch(0, 1..=9);
    let (mem, disk) = disk_with(&[&one[..3], &one[3..6], &one[6..]], &[]);
    let path = Path::new(LOG).join("log.4");
    let mut bytes = mem.contents(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    mem.insert_file(&path, &bytes);
    assert_eq!(all(&disk, Zxid(9)), (Zxid(6), one[6..].to_vec()));
    let cut = bytes.len() - 1;
    bytes[middle] ^= 1;
    mem.insert_file(&path, &bytes[..cut]);
    assert_eq!(all(&disk, Zxid(9)), (Zxid(6), one[6..].to_vec()));
    // An empty log file left by a crash has no effect.
    mem.insert_file(&path, &bytes);
    mem.insert_file(&Path::new(LOG).join("log.5"), b"");
    assert_eq!(all(&disk, Zxid(6)), (Zxid(0), one[..6].to_vec()));
    // An entry that exceeds the size limit counts as corruption too.
    let found = recent_entries(&disk, Path::new(SNAP), Path::new(LOG), Zxid(6), 9, 999, 8).unwrap();
    assert_eq!((found.before, found.entries), (Zxid(6), vec![]));
}

/// Returns whether the start of the range is known, the zxids read, and whether the range was complete.
fn range(disk: &Arc<dyn Disk>, after: Zxid, through: Zxid) -> (bool, Vec<Zxid>, bool) {
    let mut range = log_range(disk, Path::new(SNAP), Path::new(LOG), after, through, LIMIT).unwrap();
    let (start_known, mut zxids) = (range.is_start_known(), Vec::new());
    loop {
        match range.next_entry() {
            Ok(Some((zxid, bytes))) => {
                assert_eq!(bytes, entry(zxid));
                zxids.push(zxid);
            }
            Ok(None) => return (start_known, zxids, true),
            Err(error) => {
                assert_matches!(error, Error::NotLogged { .. }, "{error}");
                return (start_known, zxids, false);
            }
        }
    }
}

#[test]
fn resumed_range_reads_records_and_files_that_were_added() {
    for pre_alloc_bytes in [0, 1 << 16] {
        let (_, disk) = disk_with(&[], &[]);
        let options = || TxnLogOptions { pre_alloc_bytes, force_sync: true, max_entry_bytes: LIMIT };
        let append = |log: &mut TxnLog, counters| {
            for zxid in zxids_in_epoch(0, counters) {
                log.append(zxid, &entry(zxid)).unwrap();
            }
            log.sync().unwrap();
        };
        let drain = |range: &mut LogRangeIterator| {
            std::iter::from_fn(|| range.next_entry().unwrap()).map(|(zxid, _)| zxid).collect::<Vec<_>>()
        };
        let mut log = TxnLog::open(disk.clone(), LOG, options());
        append(&mut log, 1..=3);
        let mut range = log_range(&disk, Path::new(SNAP), Path::new(LOG), Zxid(1), Zxid(3), LIMIT).unwrap();
        assert_eq!(drain(&mut range), zxids_in_epoch(0, 2..=3));
        append(&mut log, 4..=6);
        append(&mut TxnLog::open(disk.clone(), LOG, options()), 7..=9);
        assert!(range.resume(Zxid(4), Zxid(8)).unwrap());
        assert_eq!(drain(&mut range), zxids_in_epoch(0, 5..=8));
        assert!(!range.resume(Zxid(7), Zxid(9)).unwrap(), "a range cannot move backwards");
    }
}

#[test]
fn range_returns_all_entries_or_fails() {
    let (old, new) = (zxids_in_epoch(1, 5..=7), zxids_in_epoch(2, 1..=4));
    let (_, disk) = disk_with(&[&old[..2], &[&old[2..], &new[..2]].concat(), &new[2..]], &[]);
    let (first, last) = (old[0], new[3]);
    let both = [&old[..], &new[..]].concat();
    for (index, after) in both.iter().enumerate() {
        for (end, through) in both.iter().enumerate().skip(index) {
            assert_eq!(range(&disk, *after, *through), (true, both[index + 1..=end].to_vec(), true));
        }
    }
    // The log can supply the transactions after the zxid just before its first entry, but not after an earlier zxid.
    assert_eq!(range(&disk, Zxid::new(1, 4), last), (true, both.clone(), true));
    assert_eq!(range(&disk, Zxid::new(1, 3), last), (false, vec![], false));
    // It cannot supply the transactions after a zxid from a divergent history.
    assert_eq!(range(&disk, Zxid::new(1, 9), last), (false, vec![], false));
    assert_eq!(range(&disk, first, Zxid::new(2, 9)), (true, both[1..].to_vec(), false));
    let (_, gap) = disk_with(&[&old, &new], &[Zxid::new(1, 4), Zxid::new(2, 0)]);
    assert_eq!(range(&gap, first, last), (true, old[1..].to_vec(), false));
}

/// Regression test: a follower fell behind the leader's in-memory log during large writes. It then waited while the
/// leader read gigabytes of the log file that preceded the range it needed.
#[test]
fn range_does_not_read_the_large_transactions_before_it() {
    const LARGE: usize = 1 << 20;
    let (mem, disk) = disk_with(&[], &[]);
    let options = TxnLogOptions { pre_alloc_bytes: 0, force_sync: true, max_entry_bytes: LARGE };
    let mut log = TxnLog::open(disk.clone(), LOG, options);
    for zxid in zxids_in_epoch(0, 1..=43) {
        let mut bytes = entry(zxid).to_vec();
        // Odd transactions up to the 39th are large. The others take the path for small records.
        bytes.resize(if zxid.0 < 40 && zxid.0 % 2 == 1 { LARGE } else { bytes.len() }, 7);
        log.append(zxid, &bytes).unwrap();
    }
    log.sync().unwrap();
    let open = |after, through| log_range(&disk, Path::new(SNAP), Path::new(LOG), after, through, LARGE).unwrap();
    let mut resumed = open(Zxid(1), Zxid(2));
    assert_eq!(resumed.next_entry().unwrap(), Some((Zxid(2), entry(Zxid(2)))));
    let before = mem.bytes_read();
    let mut opened = open(Zxid(41), Zxid(43));
    assert_eq!(opened.take_start(), Some((Zxid(41), entry(Zxid(41)))));
    assert!(resumed.resume(Zxid(41), Zxid(43)).unwrap());
    for mut range in [opened, resumed] {
        assert_eq!(range.next_entry().unwrap(), Some((Zxid(42), entry(Zxid(42)))));
    }
    let read = mem.bytes_read() - before;
    assert!(read < LARGE as u64, "read {read} bytes");
}

/// The records before a range are not verified, so damage there must not make the range return wrong entries.
#[test]
fn damage_before_a_range_never_changes_its_entries() {
    let zxids = zxids_in_epoch(0, 1..=6);
    let (mem, disk) = disk_with(&[&zxids], &[]);
    let path = Path::new(LOG).join("log.1");
    let intact = mem.contents(&path).unwrap();
    // Sets the log's byte at `index` to `value`. Returns whether transactions 5 and 6 can still be read.
    let read_with = |index: usize, value: u8| {
        let mut damaged = intact.clone();
        damaged[index] = value;
        mem.insert_file(&path, &damaged);
        let opened = log_range(&disk, Path::new(SNAP), Path::new(LOG), Zxid(4), Zxid(6), LIMIT);
        let Ok(mut range) = opened else { return false };
        let start = range.take_start();
        zxids[4..].iter().all(|zxid| {
            let Ok(next) = range.next_entry() else { return false };
            assert_eq!(start, Some((Zxid(4), entry(Zxid(4)))), "byte {index} is {value}");
            assert_eq!(next, Some((*zxid, entry(*zxid))), "byte {index} is {value}");
            true
        })
    };
    let record_bytes = RECORD_HEADER_BYTES + entry(Zxid(1)).len() + 1;
    for record in 0..3 {
        let start = FILE_HEADER_BYTES + record * record_bytes;
        for (index, byte) in (start..).zip(&intact[start..start + record_bytes]) {
            read_with(index, !byte);
        }
        // Some of these lengths end exactly at a later record.
        for length in 0..=u8::MAX {
            read_with(start + RECORD_HEADER_BYTES - 1, length);
        }
    }
    assert!(read_with(FILE_HEADER_BYTES + record_bytes - 2, 0), "the first record's content is not read");
}

/// A learner that received the error instead of the real transaction 3 would diverge.
#[test]
fn error_that_reuses_a_zxid_at_the_start_of_a_file_is_not_returned() {
    let (_, disk) = disk_with(&[&zxids_in_epoch(0, 1..=3)], &[]);
    let txn = Txn::Error { err: crate::wire::ErrorCode::MarshallingError.code() };
    let mut log = TxnLog::open(disk.clone(), LOG, TxnLogOptions::default());
    log.append(Zxid(3), &encode_txn(Zxid(3), txn)).unwrap();
    log.append(Zxid(4), &entry(Zxid(4))).unwrap();
    log.sync().unwrap();
    assert_eq!(all(&disk, Zxid(4)), (Zxid(3), vec![Zxid(4)]));
}
