//! Builds transactions, logs and snapshots for tests. The integration tests include this file too.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::snapshot::{self, SnapshotWriteOptions};
use menagerie_core::storage::{Disk, TxnLog, TxnLogOptions};
use menagerie_core::wire::jute::Encode;
use menagerie_core::wire::txn::{CreateTxn, Txn, TxnDigest, TxnHeader, TxnRecord};
use menagerie_core::wire::{Acl, Zxid};

/// Returns the record that creates an empty persistent znode with the open ACL.
pub(crate) fn create_txn(path: &str) -> CreateTxn {
    CreateTxn { path: path.to_owned(), acl: Acl::open(), parent_cversion: -1, ..CreateTxn::default() }
}

/// Applies `txn` to `tree` as the transaction `zxid`.
pub(crate) fn apply(tree: &mut DataTree, zxid: Zxid, txn: &Txn) {
    tree.apply(&header(zxid, txn), txn, &mut Vec::new());
}

/// Encodes `txn` as the log record of the transaction `zxid`.
pub(crate) fn record(zxid: Zxid, txn: Txn, digest: Option<TxnDigest>) -> Vec<u8> {
    TxnRecord { header: header(zxid, &txn), txn, digest }.to_bytes().to_vec()
}

/// Writes one log file without preallocation or digests.
pub(crate) fn write_log(disk: Arc<dyn Disk>, dir: &Path, txns: impl IntoIterator<Item = (i64, Txn)>) {
    let mut log = TxnLog::open(disk, dir, TxnLogOptions { pre_alloc_bytes: 0, ..TxnLogOptions::default() });
    for (zxid, txn) in txns {
        log.append(Zxid(zxid), &record(Zxid(zxid), txn, None)).unwrap();
    }
    log.sync().unwrap();
}

/// Writes a snapshot of `tree` without sessions, and returns its path.
pub(crate) fn write_snapshot(disk: &dyn Disk, dir: &Path, tree: &DataTree) -> PathBuf {
    let (cursor, options) = (SnapshotCursor::new(tree), SnapshotWriteOptions::default());
    snapshot::write(disk, dir, cursor, &BTreeMap::new(), &options, |visit| visit(tree)).unwrap().path
}

fn header(zxid: Zxid, txn: &Txn) -> TxnHeader {
    TxnHeader { zxid, kind: txn.kind().code(), ..TxnHeader::default() }
}
