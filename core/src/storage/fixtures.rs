//! Disks, transactions and log records for the unit tests.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::{Disk, MemDisk, checksum};
use crate::wire::Zxid;
use crate::wire::jute::{Encode, JuteBufMutExt};
use crate::wire::txn::{Txn, TxnHeader, TxnRecord};

/// Returns a disk with the empty directory `dir`, and a shared handle to that disk.
pub(super) fn disk_with_dir(dir: impl AsRef<Path>) -> (MemDisk, Arc<dyn Disk>) {
    let mem = MemDisk::new();
    mem.create_dir_all(dir.as_ref()).unwrap();
    (mem.clone(), Arc::new(mem))
}

/// Encodes `txn` as a log entry without a digest.
pub(super) fn encode_txn(zxid: Zxid, txn: Txn) -> Bytes {
    let header = TxnHeader { client_id: 7, cxid: 1, zxid, time_ms: 0, kind: txn.kind().code() };
    TxnRecord { header, txn, digest: None }.to_bytes()
}

/// Frames `entry` as in a log file: checksum, length, entry and end marker.
pub(super) fn log_record(entry: &[u8]) -> Vec<u8> {
    let mut out = BytesMut::new();
    out.put_long(checksum::compute(entry));
    out.put_buffer(Some(entry));
    out.extend_from_slice(b"B");
    out.to_vec()
}
