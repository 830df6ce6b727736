//! Benchmarks of the transaction log and snapshots. They use an in-memory disk, so they measure CPU cost only.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::snapshot::{self, SnapshotWriteOptions, WrittenSnapshot};
use menagerie_core::storage::{Disk, MemDisk, SnapshotFile, TxnLog, TxnLogOptions};
use menagerie_core::wire::Zxid;
use menagerie_core::wire::jute::Encode;
use menagerie_core::wire::txn::{Txn, TxnHeader, TxnRecord};

use super::{BenchFn, state};

const DIRECTORY: &str = "/version-2";

fn disk() -> MemDisk {
    let disk = MemDisk::new();
    disk.create_dir_all(Path::new(DIRECTORY)).unwrap();
    disk
}

/// Appends 100 transactions and syncs. Each run opens a new log so that memory use stays bounded.
pub(super) fn append() -> BenchFn {
    let data = Some(Bytes::from_static(&[b'x'; 100]));
    let txn = Txn::SetData { path: state::path(1), data, version: 1 };
    let entry = TxnRecord { header: TxnHeader::default(), txn, digest: None }.to_bytes();
    Box::new(move || {
        let options = TxnLogOptions { pre_alloc_bytes: 0, ..TxnLogOptions::default() };
        let mut log = TxnLog::open(Arc::new(disk()), DIRECTORY, options);
        for zxid in 1..=100 {
            log.append(Zxid(zxid), black_box(&entry)).unwrap();
        }
        black_box(log.sync().unwrap());
    })
}

fn write(disk: &MemDisk, tree: &DataTree) -> WrittenSnapshot {
    let (cursor, options) = (SnapshotCursor::new(tree), SnapshotWriteOptions::default());
    snapshot::write(disk, Path::new(DIRECTORY), cursor, &BTreeMap::new(), &options, |visit| visit(tree)).unwrap()
}

pub(super) fn write_snapshot() -> BenchFn {
    let tree = state::tree(state::ZNODES);
    Box::new(move || {
        black_box(write(&disk(), &tree));
    })
}

pub(super) fn load_snapshot() -> BenchFn {
    let disk = disk();
    let file = SnapshotFile::from_path(&write(&disk, &state::tree(state::ZNODES)).path).unwrap();
    Box::new(move || {
        black_box(snapshot::read(&disk, &file, 1 << 20, 0).unwrap());
    })
}
