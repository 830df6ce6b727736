//! Test fixture: a fuzzy snapshot, which contains effects of a transaction later than the zxid in its name.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::snapshot::{self, SnapshotWriteOptions};
use menagerie_core::storage::{Disk, MemDisk};
use menagerie_core::wire::Zxid;
use menagerie_core::wire::txn::Txn;

use super::OfflineToolContext;
use super::txn_fixture::{apply, create_txn};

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
    apply(&mut tree, Zxid(5), &Txn::Create(false, create_txn("/early")));
    let cursor = SnapshotCursor::new(&tree);
    apply(&mut tree, Zxid(6), &Txn::Create(false, create_txn("/late")));
    snapshot::write(&disk, dir, cursor, &BTreeMap::new(), options, |visit| visit(&tree)).unwrap();
    disk
}

/// Returns a tool context that reads `disk` and prints to `out`.
pub(super) fn tool<'a>(disk: &MemDisk, out: &'a mut dyn Write) -> OfflineToolContext<'a> {
    let (progress, skipped_snapshots) = (indicatif::ProgressBar::hidden(), std::cell::RefCell::default());
    OfflineToolContext { disk: Arc::new(disk.clone()), progress, out, skipped_snapshots }
}
