//! Test fixture: a fuzzy snapshot, which contains effects of a transaction later than the zxid in its name.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::snapshot::{self, SnapshotWriteOptions};
use menagerie_core::storage::{Disk, MemDisk};
use menagerie_core::wire::txn::{CreateTxn, Txn, TxnHeader};
use menagerie_core::wire::{Acl, Zxid};

use super::OfflineToolContext;

/// The directory that contains the snapshot.
pub(super) const DIR: &str = "/data/version-2";

/// Returns a disk with `snapshot.5`. Transaction 5 created `/early`. Transaction 6 created `/late` after the snapshot
/// began, and is visible in the root's stat.
pub(super) fn disk() -> MemDisk {
    disk_with(&SnapshotWriteOptions::default())
}

/// Like [`disk`], but writes the snapshot with `options`.
pub(super) fn disk_with(options: &SnapshotWriteOptions) -> MemDisk {
    let (disk, dir) = (MemDisk::new(), Path::new(DIR));
    disk.create_dir_all(dir).unwrap();
    let mut tree = DataTree::new();
    create(&mut tree, 5, "/early");
    let cursor = SnapshotCursor::new(&tree);
    create(&mut tree, 6, "/late");
    snapshot::write(&disk, dir, cursor, &BTreeMap::new(), options, |visit| visit(&tree)).unwrap();
    disk
}

/// Returns a tool context that reads the fixture disk and prints to `out`.
pub(super) fn tool(out: &mut dyn Write) -> OfflineToolContext<'_> {
    OfflineToolContext { disk: Arc::new(disk()), progress: indicatif::ProgressBar::hidden(), out }
}

fn create(tree: &mut DataTree, zxid: i64, path: &str) {
    let create =
        CreateTxn { path: path.to_owned(), data: None, acl: Acl::open(), ephemeral: false, parent_cversion: -1 };
    let txn = Txn::Create(false, create);
    let header = TxnHeader { zxid: Zxid(zxid), kind: txn.kind().code(), ..TxnHeader::default() };
    tree.apply(&header, &txn, &mut Vec::new());
}
