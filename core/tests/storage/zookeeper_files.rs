//! Tests against files written by ZooKeeper 3.8.0. Menagerie must recover every `Stat` field from them and write the
//! same bytes.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "the tests read the test vectors")]

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::{
    self, Disk, LogIterator, MemDisk, RecoveredData, SnapshotFile, StorageRecoveryOptions, TxnLog, TxnLogOptions,
    snapshot,
};
use menagerie_core::wire::jute::{Decode, Encode, JuteReader};
use menagerie_core::wire::txn::TxnRecord;
use menagerie_core::wire::{Acl, Stat, Zxid};

use super::support::{self, disk_with, recover, shared};

pub(super) const DIR: &str = "/data/version-2";
const LIMIT: usize = 1 << 20;

fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/storage_vectors")
}

/// Returns a disk with ZooKeeper's logs and snapshots in `DIR`.
pub(super) fn zookeeper_disk() -> MemDisk {
    let mem = MemDisk::new();
    for entry in fs::read_dir(vectors()).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if name.starts_with("log.") || name.starts_with("snapshot.") {
            mem.insert_file(&Path::new(DIR).join(name), &fs::read(&path).unwrap());
        }
    }
    mem
}

fn restore(mem: &MemDisk) -> RecoveredData {
    recover(mem, DIR, DIR).unwrap()
}

/// The client-visible state of a znode: data, `Stat` and ACL.
type ClientVisibleZnode = (Option<Bytes>, Stat, Vec<Acl>);

fn served(tree: &DataTree) -> BTreeMap<String, ClientVisibleZnode> {
    let nodes = support::dump(tree).into_keys().map(|path| {
        let node = tree.node(&path).unwrap();
        let data = node.data().map(Bytes::copy_from_slice);
        (path, (data, node.stat(), node.acl().to_vec()))
    });
    nodes.collect()
}

/// Returns the znodes that ZooKeeper served before it was killed.
fn expected() -> BTreeMap<String, ClientVisibleZnode> {
    let text = fs::read_to_string(vectors().join("tree.txt")).unwrap();
    let nodes = text.lines().map(|line| {
        let [path, data, stat, acl] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let served = (
            Option::<Bytes>::from_bytes(&hex(data)).unwrap(),
            Stat::from_bytes(&hex(stat)).unwrap(),
            Vec::<Acl>::from_bytes(&hex(acl)).unwrap(),
        );
        (path.to_owned(), served)
    });
    nodes.collect()
}

fn hex(text: &str) -> Bytes {
    hex::decode(text.replace(char::is_whitespace, "")).unwrap().into()
}

fn assert_serves(tree: &DataTree, expected: &BTreeMap<String, ClientVisibleZnode>) {
    let found = served(tree);
    assert_eq!(found.keys().collect::<Vec<_>>(), expected.keys().collect::<Vec<_>>());
    for (path, node) in expected {
        assert_eq!(&found[path], node, "{path}");
    }
}

#[test]
fn zookeeper_directory_recovers_to_the_tree_it_served() {
    let recovered = restore(&zookeeper_disk());
    assert_serves(&recovered.tree, &expected());
    let report = &recovered.report;
    assert_eq!(report.digests.mismatched, 0, "{report}");
    assert!(report.digests.matched > 0 && !report.has_warnings(), "{report}");
    let facts = fs::read_to_string(vectors().join("facts.txt")).unwrap();
    let [_, session, timeout_ms] = facts.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{facts}") };
    let sessions = BTreeMap::from([(session.parse().unwrap(), timeout_ms.parse().unwrap())]);
    assert_eq!(recovered.sessions, sessions);
    assert_eq!(recovered.tree.sessions_with_ephemerals().collect::<Vec<_>>(), [*sessions.keys().next().unwrap()]);
}

/// Recovery from an older snapshot replays more transactions, but yields the same tree and no digest mismatch.
#[test]
fn every_zookeeper_snapshot_recovers_to_the_same_tree() {
    let mem = zookeeper_disk();
    let snapshots = storage::snapshot_files(&mem, Path::new(DIR)).unwrap();
    assert!(snapshots.len() >= 3);
    let mut replayed = 0;
    for file in snapshots.iter().rev() {
        let recovered = restore(&mem);
        assert_serves(&recovered.tree, &expected());
        assert_eq!(recovered.report.snapshot.as_ref().unwrap().zxid, file.zxid);
        assert_eq!(recovered.report.digests.mismatched, 0);
        assert!(recovered.report.txns_replayed > replayed);
        replayed = recovered.report.txns_replayed;
        mem.remove(&file.path).unwrap();
    }
    let error = recover(&mem, DIR, DIR).unwrap_err();
    assert!(error.to_string().contains("snapshot.trust.empty"), "{error}");
    let trusting = StorageRecoveryOptions { trust_empty: true, ..StorageRecoveryOptions::default() };
    let recovered = storage::recover(&shared(&mem), Path::new(DIR), Path::new(DIR), &trusting).unwrap();
    assert_serves(&recovered.tree, &expected());
}

#[test]
fn corrupt_snapshot_is_skipped_and_reported() {
    let mem = zookeeper_disk();
    let newest = storage::snapshot_files(&mem, Path::new(DIR)).unwrap().pop().unwrap();
    let good = mem.contents(&newest.path).unwrap();
    let seal = good.len() - 33;
    for at in [0, 5, 30, good.len() / 2, seal - 1, seal + 3, good.len() - 1] {
        let mut damaged = good.clone();
        damaged[at] ^= 1;
        mem.insert_file(&newest.path, &damaged);
        let recovered = restore(&mem);
        assert_serves(&recovered.tree, &expected());
        assert_eq!(recovered.report.skipped_snapshots.len(), 1, "byte {at}");
        assert!(recovered.report.to_string().contains("was skipped"), "{}", recovered.report);
    }
}

/// Decodes and re-encodes every transaction and writes it with `TxnLog`. The result must equal ZooKeeper's log, except
/// for the zero padding after the last record.
#[test]
fn zookeeper_logs_are_rewritten_byte_for_byte() {
    let mem = zookeeper_disk();
    for (first, path) in storage::log_files(&mem, Path::new(DIR)).unwrap() {
        let actual = disk_with(&[DIR]);
        let options = TxnLogOptions { pre_alloc_bytes: 4096, ..TxnLogOptions::default() };
        let mut log = TxnLog::open(shared(&actual), DIR, options);
        let mut entries = LogIterator::from_zxid(&shared(&mem), Path::new(DIR), first, LIMIT).unwrap();
        while let Some(entry) = entries.next_entry().unwrap().filter(|entry| *entry.path == *path) {
            let record = TxnRecord::from_bytes(&entry.bytes).unwrap();
            assert_eq!(record.to_bytes(), entry.bytes, "{:?}", record.txn);
            log.append(entry.zxid, &record.to_bytes()).unwrap();
        }
        log.sync().unwrap();
        let written = log.file_bytes() as usize;
        let original = mem.contents(&path).unwrap();
        assert_eq!(actual.contents(&path).unwrap()[..written], original[..written]);
        assert!(original[written..].iter().all(|byte| *byte == 0));
    }
}

fn written(
    tree: &DataTree,
    sessions: &BTreeMap<i64, i32>,
    options: &snapshot::SnapshotWriteOptions,
) -> (MemDisk, Vec<u8>) {
    let mem = disk_with(&[DIR]);
    let cursor = SnapshotCursor::new(tree);
    let snapshot = snapshot::write(&mem, Path::new(DIR), cursor, sessions, options, |visit| visit(tree)).unwrap();
    let bytes = mem.contents(&snapshot.path).unwrap();
    assert_eq!(snapshot.bytes, bytes.len() as u64);
    (mem, bytes)
}

/// The snapshot of an empty tree must equal ZooKeeper 3.8.0's. With the `last_zxid` option, it must also end in the
/// trailer that 3.9.5 appends.
#[test]
fn initial_snapshot_matches_zookeeper_byte_for_byte() {
    let options = snapshot::SnapshotWriteOptions::default();
    let (_, actual) = written(&DataTree::new(), &BTreeMap::new(), &options);
    let original = fs::read(vectors().join("snapshot.0")).unwrap();
    assert_eq!(Bytes::from(actual), Bytes::from(original.clone()));
    let options = snapshot::SnapshotWriteOptions { last_zxid: true, ..options };
    let (_, actual) = written(&DataTree::new(), &BTreeMap::new(), &options);
    let mut newer = original;
    newer.extend_from_slice(&hex("0000000000000000 00000000bde83f6d 000000012f"));
    assert_eq!(Bytes::from(actual), Bytes::from(newer));
}

#[test]
fn snapshots_are_read_with_and_without_optional_trailers() {
    let recovered = restore(&zookeeper_disk());
    let expected = support::dump(&recovered.tree);
    for (digest, last_zxid) in [(false, false), (true, false), (false, true), (true, true)] {
        let options = snapshot::SnapshotWriteOptions { digest, last_zxid, batch_nodes: 7, ..Default::default() };
        let (mem, bytes) = written(&recovered.tree, &recovered.sessions, &options);
        let zxid = recovered.last_zxid;
        let path = Path::new(DIR).join(format!("snapshot.{:x}", zxid.0));
        let file = SnapshotFile { zxid, path: path.clone(), compression: None };
        assert!(snapshot::appears_complete(&mem, &file).unwrap());
        let image = snapshot::read(&mem, &file, LIMIT, 5).unwrap();
        assert_eq!(support::dump(&image.tree), expected);
        assert_eq!((image.tree.digest(), image.tree.last_zxid()), (recovered.tree.digest(), zxid));
        assert_eq!(image.sessions, recovered.sessions);
        assert_eq!(image.digest.map(|found| (found.zxid, found.digest)), digest.then(|| (zxid, image.tree.digest())));
        // A truncated snapshot is valid only if the cut is at the start of an optional trailer. The four files differ
        // only in their trailers, so only one of them needs every cut.
        let first_cut = if digest && last_zxid { 0 } else { bytes.len() - 100 };
        for cut in first_cut..bytes.len() {
            mem.insert_file(&path, &bytes[..cut]);
            if let Ok(image) = snapshot::read(&mem, &file, LIMIT, 5) {
                assert!([13 + 20 + 21, 13 + 20, 21].contains(&(bytes.len() - cut)), "cut at {cut}");
                assert_eq!(support::dump(&image.tree), expected);
            }
        }
    }
}

#[test]
fn compressed_snapshots_round_trip_and_corruption_is_detected() {
    let recovered = restore(&zookeeper_disk());
    let expected = support::dump(&recovered.tree);
    for form in [snapshot::SnapshotCompression::Gzip, snapshot::SnapshotCompression::Snappy] {
        let options = snapshot::SnapshotWriteOptions { compression: Some(form), ..Default::default() };
        let mem = disk_with(&[DIR]);
        let (cursor, dir) = (SnapshotCursor::new(&recovered.tree), Path::new(DIR));
        let with_tree = |visit: &mut dyn FnMut(&DataTree)| visit(&recovered.tree);
        let written = snapshot::write(&mem, dir, cursor, &recovered.sessions, &options, with_tree).unwrap();
        let files = storage::snapshot_files(&mem, dir).unwrap();
        let listed: Vec<_> = files.iter().map(|file| (&file.path, file.compression)).collect();
        assert_eq!(listed, [(&written.path, Some(form))]);
        assert!(snapshot::appears_complete(&mem, &files[0]).unwrap());
        let image = snapshot::read(&mem, &files[0], LIMIT, 5).unwrap();
        assert_eq!((support::dump(&image.tree), image.sessions), (expected.clone(), recovered.sessions.clone()));

        let bytes = mem.contents(&written.path).unwrap();
        assert_eq!(bytes.len() as u64, written.bytes);
        for cut in (0..bytes.len()).step_by(3) {
            mem.insert_file(&written.path, &bytes[..cut]);
            assert!(snapshot::read(&mem, &files[0], LIMIT, 5).unwrap_err().is_corruption(), "{form:?} cut at {cut}");
        }
        for at in (0..bytes.len()).step_by(3) {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x10;
            mem.insert_file(&written.path, &damaged);
            match snapshot::read(&mem, &files[0], LIMIT, 5) {
                // Some header bytes, such as the gzip timestamp and OS field, do not affect the content.
                Ok(image) => assert_eq!(support::dump(&image.tree), expected, "{form:?} at {at}"),
                Err(error) => assert!(error.is_corruption(), "{form:?} at {at}: {error}"),
            }
        }
    }
}

/// A SNAP stream contains sessions, ACLs and znodes. The reader must leave the bytes after them unread.
#[test]
fn snapshot_stream_ends_after_the_last_znode() {
    let recovered = restore(&zookeeper_disk());
    let mut stream = Vec::new();
    let cursor = SnapshotCursor::new(&recovered.tree);
    snapshot::write_stream(&mut stream, cursor, &recovered.sessions, |visit| visit(&recovered.tree)).unwrap();
    let (_, file) = written(&recovered.tree, &recovered.sessions, &snapshot::SnapshotWriteOptions::default());
    assert_eq!(stream[..], file[16..16 + stream.len()]);
    "BenWasHere".to_owned().to_bytes().iter().for_each(|byte| stream.push(*byte));
    let mut left = &stream[..];
    let image = snapshot::read_stream(&mut left, recovered.last_zxid, LIMIT, 5).unwrap();
    assert_eq!(support::dump(&image.tree), support::dump(&recovered.tree));
    assert_eq!(JuteReader::new(&Bytes::copy_from_slice(left)).string().unwrap(), "BenWasHere");
}

#[test]
fn snapshot_aborts_if_the_tree_is_replaced() {
    let mem = disk_with(&[DIR]);
    let cursor = SnapshotCursor::new(&DataTree::new());
    let other = DataTree::new();
    let options = snapshot::SnapshotWriteOptions::default();
    let failed = snapshot::write(&mem, Path::new(DIR), cursor, &BTreeMap::new(), &options, |visit| visit(&other));
    assert_matches!(failed, Err(storage::Error::TreeReplaced));
    assert_eq!(mem.list(Path::new(DIR)).unwrap(), [""; 0]);
}

#[test]
fn files_in_the_wrong_directory_are_refused_and_leftovers_removed() {
    for (name, dir) in [("snapshot.0", "/logs"), ("log.1", "/snaps")] {
        let mem = MemDisk::new();
        mem.insert_file(&Path::new(dir).join(name), b"");
        let error = recover(&mem, "/snaps", "/logs").unwrap_err();
        assert_matches!(error, storage::Error::Misplaced { .. }, "{error}");
    }
    let mem = zookeeper_disk();
    mem.insert_file(&Path::new(DIR).join("tmp.snapshot.99"), b"half a snapshot");
    mem.insert_file(&Path::new(DIR).join("log.ff"), b"");
    let recovered = restore(&mem);
    assert_eq!(recovered.report.empty_logs_removed, [Path::new(DIR).join("log.ff")]);
    let names = mem.list(Path::new(DIR)).unwrap();
    assert!(names.iter().all(|name| name != "tmp.snapshot.99" && name != "log.ff"), "{names:?}");
}

#[test]
fn an_empty_directory_is_a_fresh_tree() {
    let recovered = restore(&MemDisk::new());
    assert!(recovered.report.is_fresh());
    assert_eq!(recovered.report.to_string(), "no data found on disk; the tree is empty");
    assert_eq!((recovered.last_zxid, recovered.tree.len()), (Zxid::ZERO, 4));
}
