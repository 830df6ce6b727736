//! Tests fuzzy snapshots whose ACL table lacks the ACLs of some znodes.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;

use bytes::{Bytes, BytesMut};
use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::snapshot::{self, SnapshotWriteOptions};
use menagerie_core::storage::{BackupContents, MemDisk, TxnLog};
use menagerie_core::wire::jute::{Encode, JuteBufMutExt};
use menagerie_core::wire::persistence::{FORMAT_VERSION, FileHeader, SNAPSHOT_MAGIC};
use menagerie_core::wire::txn::DIGEST_VERSION;
use menagerie_core::wire::{Acl, Perms, Zxid};

use super::support::{LOG_OPTIONS, TxnGenerator, TxnGeneratorOp, disk_with, dump, recover, shared};

const DIR: &str = "/data";
const FILE: &str = "/data/snapshot.1";

/// Regression test: ZooKeeper writes its ACL table before the znodes, so a znode that gets a new ACL during the
/// snapshot refers to a missing key. Such a snapshot was rejected as corrupt, on disk and in a SNAP sync.
#[test]
fn replay_restores_acls_that_a_zookeeper_snapshot_lacks() {
    let (history, entries) = history();
    let image = snapshot::read_stream(&zookeeper_body(&history.tree)[..], Zxid(1), 1 << 20, 0).unwrap();
    for path in ["/1", "/2"] {
        assert_eq!(image.tree.node(path).unwrap().acl().to_vec(), [Acl::new(Perms::default(), "world", "nobody")]);
    }

    let disk = zookeeper_disk(&history.tree);
    let report = recover(&disk, DIR, DIR).unwrap().report;
    assert!(report.has_warnings() && report.to_string().contains("the ACLs of 2 znodes are missing"), "{report}");

    let mut log = TxnLog::open(shared(&disk), DIR, LOG_OPTIONS);
    for (zxid, entry) in (1..).zip(&entries) {
        log.append(Zxid(zxid), entry).unwrap();
    }
    log.sync().unwrap();
    let recovered = recover(&disk, DIR, DIR).unwrap();
    assert_eq!((dump(&recovered.tree), recovered.tree.digest()), (dump(&history.tree), history.tree.digest()));
    assert!(!recovered.report.has_warnings() && recovered.report.digests.matched > 0, "{}", recovered.report);
}

/// Regression test: the digest does not cover ACLs, so a fuzzy snapshot passed for an exact backup although a znode had
/// only the placeholder for its ACL.
#[test]
fn backup_with_missing_acls_is_accepted_only_on_request() {
    let (mut history, _) = history();
    let disk = zookeeper_disk(&history.tree);
    let cursor = SnapshotCursor::new(&history.tree);
    // Dropping an ACL and setting it again gives it a key that the cursor's table lacks.
    history.step(&TxnGeneratorOp::SetAcl { node: 1, acl: 0 });
    history.step(&TxnGeneratorOp::SetAcl { node: 1, acl: 3 });
    let own = history.finish_snapshot(&disk, DIR, cursor, &SnapshotWriteOptions::default());
    for file in [own.as_path(), Path::new(FILE)] {
        let error = BackupContents::read(&disk, file, 1 << 20, 0, false).unwrap_err().to_string();
        assert!(error.contains("lacks the ACLs"), "{error}");
        assert!(BackupContents::read(&disk, file, 1 << 20, 0, true).is_ok());
    }
}

/// Creates `/1` with the open ACL, creates `/2` with a new ACL, and gives `/1` another new ACL. Also returns the log
/// entries.
fn history() -> (TxnGenerator, [Bytes; 3]) {
    let mut history = TxnGenerator::new();
    let create = |name, acl| TxnGeneratorOp::Create { parent: 0, name, kind: 0, data: None, acl };
    let steps = [create(1, 0), create(2, 2), TxnGeneratorOp::SetAcl { node: 1, acl: 3 }];
    let entries = steps.map(|step| history.entry(&step));
    (history, entries)
}

/// Encodes no sessions, the ACL table as of transaction 1, and the znodes of `tree`.
fn zookeeper_body(tree: &DataTree) -> BytesMut {
    let mut out = BytesMut::new();
    out.put_int(0);
    out.put_int(0);
    for (path, acl_key) in [("", -1), ("/zookeeper", -1), ("/1", 2), ("/2", 1)] {
        let node = tree.node(path).unwrap();
        out.put_str(path);
        out.put_buffer(node.data());
        out.put_long(acl_key);
        node.persisted().encode(&mut out);
    }
    out.put_str("/");
    out
}

/// Returns a disk on which [`FILE`] holds [`zookeeper_body`] and the digest of `tree`.
fn zookeeper_disk(tree: &DataTree) -> MemDisk {
    let seal = |out: &mut BytesMut| {
        let mut adler = simd_adler32::Adler32::new();
        adler.write(&out[..]);
        out.put_long(i64::from(adler.finish()));
        out.put_str("/");
    };
    let mut out = BytesMut::new();
    FileHeader { magic: SNAPSHOT_MAGIC, version: FORMAT_VERSION, dbid: -1 }.encode(&mut out);
    out.extend_from_slice(&zookeeper_body(tree));
    seal(&mut out);
    out.put_long(tree.last_zxid().0);
    out.put_int(DIGEST_VERSION);
    out.put_long(tree.digest() as i64);
    seal(&mut out);
    let disk = disk_with(&[DIR]);
    disk.insert_file(Path::new(FILE), &out[..]);
    disk
}
