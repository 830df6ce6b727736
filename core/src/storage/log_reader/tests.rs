//! Tests of how `LogReader` distinguishes a torn tail from corruption.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::storage::MemDisk;
use crate::storage::fixtures::{disk_with_dir, encode_txn, log_record};
use crate::storage::log_format::{MIN_ENTRY_BYTES, ZXID_OFFSET};

const LIMIT: usize = 4096;

fn entry(zxid: i64, path_length: usize) -> Bytes {
    encode_txn(Zxid(zxid), Txn::Delete { path: "x".repeat(path_length) })
}

/// Returns a log file with three records, and the byte offset of each record.
fn file() -> (Vec<u8>, [usize; 3]) {
    let mut bytes = header().to_bytes().to_vec();
    let starts = [1, 2, 3].map(|zxid| {
        let start = bytes.len();
        bytes.extend(log_record(&entry(zxid, 100)));
        start
    });
    (bytes, starts)
}

fn open(bytes: &[u8]) -> Result<LogReader, Error> {
    let ((mem, disk), path) = (disk_with_dir("/log"), Path::new("/log/log.1"));
    mem.insert_file(path, bytes);
    LogReader::open(&disk, path, LIMIT)
}

fn read(bytes: &[u8]) -> Result<(Vec<i64>, LogFileEndState), Error> {
    let mut reader = open(bytes)?;
    let mut zxids = Vec::new();
    while let Some(entry) = reader.next_entry()? {
        entry.decode()?;
        zxids.push(entry.zxid.0);
    }
    Ok((zxids, reader.end().unwrap().clone()))
}

/// Returns a disk with a log file in `/log` for each slice of zxids. A negative zxid stands for a record with the same
/// positive zxid but other contents.
fn directory(logs: &[&[i64]]) -> (MemDisk, Arc<dyn Disk>) {
    let mem = MemDisk::new();
    for zxids in logs {
        let mut bytes = header().to_bytes().to_vec();
        bytes.extend(zxids.iter().flat_map(|zxid| log_record(&entry(zxid.abs(), if *zxid < 0 { 99 } else { 100 }))));
        mem.insert_file(Path::new(&format!("/log/log.{:x}", zxids[0].abs())), &bytes);
    }
    (mem.clone(), Arc::new(mem))
}

/// Regression test: a truncation removed the newer of two overlapping logs although the older one could not replace it.
#[test]
fn truncation_keeps_a_log_that_the_preceding_log_cannot_replace() {
    let cut = |disk: &Arc<dyn Disk>| logs_to_truncate(disk, Path::new("/log"), Zxid(5), LIMIT).unwrap().0.unwrap();
    for older in [&[1, 2, 3, 4, 9], &[1, 2, 3, 4, -5]] {
        assert_eq!(cut(&directory(&[older, &[4, 5, 6]]).1), Path::new("/log/log.4"), "{older:?}");
    }
    let ((mem, disk), older) = (directory(&[&[1, 2, 3, 4, 5, 6], &[4, 5, 6]]), Path::new("/log/log.1"));
    assert_eq!(cut(&disk), older);
    let mut bytes = mem.contents(older).unwrap();
    bytes[FILE_HEADER_BYTES + RECORD_HEADER_BYTES + MIN_ENTRY_BYTES + 10] ^= 1;
    mem.insert_file(older, &bytes);
    assert_eq!(cut(&disk), Path::new("/log/log.4"));
}

/// Regression test: with `preAllocSize` mistakenly given in bytes, a restart after `kill -9` read 64 GiB of zeros.
#[test]
fn preallocated_space_is_not_read() {
    let ((mem, disk), path) = (disk_with_dir("/log"), Path::new("/log/log.1"));
    let mut file = mem.create(path).unwrap();
    file.write_all(&self::file().0).unwrap();
    file.set_len(1 << 36).unwrap();
    let mut reader = LogReader::open(&disk, path, LIMIT).unwrap();
    while reader.next_entry().unwrap().is_some() {}
    assert_eq!((reader.last, reader.end()), (Zxid(3), Some(&LogFileEndState::Clean)));
    assert!(mem.bytes_read() < 1 << 20, "{} bytes were read", mem.bytes_read());
}

/// Tears the file at every byte offset, both with and without preallocated zeros after the tear.
#[test]
fn write_torn_at_any_byte_ends_the_file() {
    let (bytes, starts) = file();
    for cut in FILE_HEADER_BYTES..bytes.len() {
        let whole = starts.iter().filter(|start| **start + 149 <= cut).count();
        for padding in [0, 20_000] {
            let mut torn = bytes[..cut].to_vec();
            torn.resize(cut + padding, 0);
            let (zxids, end) = read(&torn).unwrap();
            assert_eq!(zxids.len(), whole, "cut at {cut}");
            if starts.contains(&cut) {
                assert_eq!(end, LogFileEndState::Clean, "cut at {cut}");
            } else if let LogFileEndState::Torn { offset, .. } = end {
                assert_eq!(offset as usize, starts[whole], "cut at {cut}");
            } else {
                // The first four bytes of a checksum are zeros, so a tear there looks like a clean end.
                assert!(padding > 0 && cut - starts[whole] <= 4, "cut at {cut}");
            }
        }
    }
    for cut in 0..FILE_HEADER_BYTES {
        assert_eq!(read(&bytes[..cut]).unwrap(), (vec![], LogFileEndState::NoHeader));
        let mut grown = bytes[..cut].to_vec();
        grown.resize(20_000, 0);
        assert_eq!(read(&grown).unwrap().0, [] as [i64; 0], "cut at {cut}");
    }
    assert_eq!(read(&vec![0; 30_000]).unwrap(), (vec![], LogFileEndState::NoHeader));
}

#[test]
fn changed_byte_before_the_last_record_is_corruption_at_that_record() {
    let (bytes, starts) = file();
    for at in starts[0]..starts[2] {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x55;
        let error = read(&damaged).unwrap_err();
        let record = if at < starts[1] { starts[0] } else { starts[1] };
        assert!(error.is_corruption(), "{at}: {error}");
        assert_eq!(error.offset(), Some(record as u64), "{at}: {error}");
    }
}

#[test]
fn zeros_before_a_valid_record_are_corruption() {
    let (mut bytes, starts) = file();
    bytes[starts[1]..starts[2]].fill(0);
    let error = read(&bytes).unwrap_err();
    assert_eq!(error.offset(), Some(starts[1] as u64));
    assert!(error.to_string().contains(&format!("a transaction follows at byte {}", starts[2])), "{error}");
    // A hole that is longer than the scan window is corruption too.
    let mut far = bytes[..starts[1]].to_vec();
    far.resize(100_000, 0);
    far.extend(log_record(&entry(9, 10)));
    let error = read(&far).unwrap_err();
    assert!(error.to_string().contains("at byte 100000"), "{error}");
}

/// Regression test: a flipped bit in the last record was taken for a torn write, which lost an acknowledged write.
#[test]
fn flipped_bit_in_a_complete_last_record_is_corruption() {
    let (bytes, starts) = file();
    let torn_next = &log_record(&entry(4, 100))[..60];
    for (at, bit) in (starts[2]..bytes.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        for rest in [&[][..], &[0; 300], torn_next] {
            let mut flipped = [&bytes, rest].concat();
            flipped[at] ^= 1 << bit;
            assert_eq!(read(&flipped).unwrap_err().offset(), Some(starts[2] as u64), "bit {bit} of byte {at}");
        }
    }
}

/// A disk may write the sectors of one write in any order, so a torn record can have its end marker.
#[test]
fn last_record_without_one_of_its_sectors_is_a_torn_tail() {
    // The lengths put the first sector boundary at every byte of the last record's header.
    for first_length in 430..447 {
        let mut bytes = [&header().to_bytes()[..], &log_record(&entry(1, first_length))].concat();
        let start = bytes.len();
        bytes.extend(log_record(&entry(2, 1200)));
        for lost in [start..512, 512..1024, 1024..1536] {
            let mut torn = bytes.clone();
            torn[lost.clone()].fill(0);
            let expected: &[i64] = if torn == bytes { &[1, 2] } else { &[1] };
            assert_eq!(read(&torn).unwrap().0, expected, "{start} {lost:?}");
        }
    }
}

#[test]
fn invalid_length_is_corruption_even_in_the_last_record() {
    for length in [-1, -2, i32::MIN, LIMIT as i32 + 1, i32::MAX] {
        let (mut bytes, starts) = file();
        bytes[starts[2] + 8..starts[2] + 12].copy_from_slice(&length.to_be_bytes());
        let error = read(&bytes).unwrap_err();
        assert_eq!(error.offset(), Some(starts[2] as u64), "{length}");
        assert!(error.exceeds_limit(), "{error}");
    }
}

/// Regression test: a ZooKeeper 3.8.0 follower had logged a thousand transactions twice, and Menagerie failed to start
/// on its data directory.
#[test]
fn transactions_that_are_logged_twice_are_read_once() {
    let with = |more: &[i64]| {
        let (mut bytes, _) = file();
        bytes.extend(more.iter().flat_map(|zxid| log_record(&entry(*zxid, 100))));
        read(&bytes)
    };
    assert_eq!(with(&[1, 2, 3, 4, 5, 4, 5, 2]).unwrap(), (vec![1, 2, 3, 4, 5], LogFileEndState::Clean));
    assert!(with(&[5, 4]).unwrap_err().is_corruption(), "an out-of-order transaction is not a duplicate");
}

/// Regression test: the log was reported as corrupt if ZooKeeper had rolled it during the first copy of the
/// transactions that it logged twice.
#[test]
fn repeats_of_transactions_in_an_earlier_log_are_skipped() {
    let (mem, _) = directory(&[&[6, 4, 5, 6, 7]]);
    let mut bytes = mem.contents(Path::new("/log/log.6")).unwrap();
    assert_eq!(read(&bytes).unwrap(), (vec![6, 7], LogFileEndState::Clean));
    let inside_second_record = file().1[1] + 60;
    bytes[inside_second_record] ^= 1;
    assert!(read(&bytes).unwrap_err().is_corruption(), "a damaged record must not be skipped");
    // After a second roll, the newest log sorts before this one, so skipping the repeat would hide transaction 8.
    let (_, disk) = directory(&[&[1, 2, 3, 4, 5], &[6, 7, 4], &[5, 6, 7, 8]]);
    let mut reader = LogReader::open(&disk, Path::new("/log/log.6"), LIMIT).unwrap();
    assert!(reader.find_end_offset(Zxid(8)).unwrap_err().is_corruption());
}

#[test]
fn invalid_transaction_with_a_valid_checksum_is_corruption() {
    let mut unknown = entry(4, 1).to_vec();
    unknown[28..32].copy_from_slice(&99i32.to_be_bytes());
    for (bad, reason) in [
        (log_record(&[1; 31]), "a transaction of 31 bytes"),
        (log_record(&entry(3, 1)), "the transaction 0x3 follows 0x3"),
        (log_record(&unknown), "the transaction 0x4 cannot be read"),
    ] {
        let (mut bytes, _) = file();
        bytes.extend(bad);
        let error = read(&bytes).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn file_with_wrong_magic_is_rejected() {
    let error = read(b"ZKSN\0\0\0\x02 and more").unwrap_err();
    assert!(error.to_string().contains("not a transaction log"), "{error}");
}

#[test]
fn skip_corruption_resumes_at_the_next_valid_record() {
    let (mut bytes, starts) = file();
    bytes[starts[1] + 40] ^= 0x55;
    let mut reader = open(&bytes).unwrap();
    assert_eq!(reader.next_entry().unwrap().unwrap().zxid, Zxid(1));
    assert!(reader.next_entry().unwrap_err().is_corruption());
    assert_eq!(reader.skip_corruption().unwrap(), Some(starts[2] as u64));
    assert_eq!(reader.next_entry().unwrap().unwrap().zxid, Zxid(3));
    assert!(reader.next_entry().unwrap().is_none());
    assert_eq!(reader.end(), Some(&LogFileEndState::Clean));
    assert_eq!(reader.skip_corruption().unwrap(), None);
}

#[test]
fn next_unchecked_returns_and_flags_a_record_with_a_wrong_checksum() {
    let read = |bytes: &[u8]| {
        let mut reader = open(bytes)?;
        let mut found = Vec::new();
        while let Some((entry, checksum_ok)) = reader.next_unchecked()? {
            found.push((entry.zxid.0, checksum_ok));
        }
        Ok::<_, Error>(found)
    };
    let (bytes, starts) = file();
    let mut changed = bytes.clone();
    changed[starts[1] + RECORD_HEADER_BYTES + MIN_ENTRY_BYTES + 10] = b'y';
    assert_eq!(read(&changed).unwrap(), [(1, true), (2, false), (3, true)]);
    // With an unknown transaction type or an out-of-order zxid, the record cannot be recovered.
    for (at, byte) in [(31, 99), (ZXID_OFFSET + 7, 0)] {
        let mut lost = bytes.clone();
        lost[starts[1] + RECORD_HEADER_BYTES + at] = byte;
        let error = read(&lost).unwrap_err();
        assert_eq!(error.offset(), Some(starts[1] as u64), "{error}");
        assert!(error.to_string().contains("the checksum is wrong"), "{error}");
    }
}

/// Regression test: `migrate` and the offline tools read the logs of running servers. Stale zeros in the read buffer,
/// followed by newly written records, were reported as corruption. So was a record across the file's former end.
#[test]
fn concurrent_append_is_not_reported_as_corruption() {
    let (whole, starts) = file();
    for first_len in [whole.len(), starts[1] + 20] {
        let mut partial = whole[..starts[1]].to_vec();
        partial.resize(first_len, 0);
        let ((mem, disk), path) = (disk_with_dir("/log"), Path::new("/log/log.1"));
        mem.insert_file(path, &partial);
        let mut reader = LogReader::open(&disk, path, LIMIT).unwrap();
        assert_eq!(reader.next_entry().unwrap().unwrap().zxid, Zxid(1));
        mem.insert_file(path, &whole);
        let rest = std::iter::from_fn(|| reader.next_entry().unwrap()).map(|entry| entry.zxid.0);
        assert_eq!(rest.collect::<Vec<_>>(), [2, 3]);
    }
}

/// Regression test: a server removes the preallocated space when it rolls its log. A tool that was reading the file
/// then failed with an I/O error.
#[test]
fn concurrent_roll_is_not_reported_as_an_error() {
    let mut bytes = header().to_bytes().to_vec();
    (1..=100).for_each(|zxid| bytes.extend(log_record(&entry(zxid, READ_BUFFER_BYTES / 80))));
    let ((mem, disk), path) = (disk_with_dir("/log"), Path::new("/log/log.1"));
    mem.insert_file(path, &[&bytes[..], &[0; 4096]].concat());
    let mut reader = LogReader::open(&disk, path, LIMIT).unwrap();
    disk.truncate(path, bytes.len() as u64).unwrap();
    assert_eq!(std::iter::from_fn(|| reader.next_entry().unwrap()).count(), 100);
    assert_eq!(reader.end(), Some(&LogFileEndState::Clean));
}

/// Regression test: a log of ZooKeeper 3.9 was reported as damaged if an error transaction repeated the previous zxid.
#[test]
fn error_that_repeats_the_previous_zxid_is_skipped() {
    let log = |zxid| {
        let txn = Txn::Error { err: ErrorCode::MarshallingError.code() };
        [file().0, log_record(&encode_txn(Zxid(zxid), txn)), log_record(&entry(4, 100))].concat()
    };
    assert_eq!(read(&log(3)).unwrap(), (vec![1, 2, 3, 4], LogFileEndState::Clean));
    assert!(read(&log(2)).unwrap_err().is_corruption());
}
