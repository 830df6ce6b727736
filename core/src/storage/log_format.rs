//! The layout of a transaction log file: the file header, and the framing around each entry.

use crate::wire::Zxid;
use crate::wire::persistence::{FORMAT_VERSION, FileHeader, LOG_MAGIC};

/// The last byte of every record. A record without it was only partially written.
pub(super) const RECORD_END: u8 = b'B';

/// Size in bytes of the checksum and length that precede each entry.
pub(super) const RECORD_HEADER_BYTES: usize = 12;

/// Size in bytes of the file header.
pub(super) const FILE_HEADER_BYTES: usize = 16;

/// Minimum size of an entry in bytes, which is the size of a `TxnHeader`.
pub(super) const MIN_ENTRY_BYTES: usize = 32;

/// Byte offset of the zxid within an entry, after the session id and the xid.
pub(super) const ZXID_OFFSET: usize = 12;

pub(super) fn header() -> FileHeader {
    FileHeader { magic: LOG_MAGIC, version: FORMAT_VERSION, dbid: 0 }
}

pub(super) fn parse_record_header(head: &[u8; RECORD_HEADER_BYTES]) -> (i64, i32) {
    let (mut sum, mut length) = ([0; 8], [0; 4]);
    sum.copy_from_slice(&head[..8]);
    length.copy_from_slice(&head[8..]);
    (i64::from_be_bytes(sum), i32::from_be_bytes(length))
}

/// Returns the zxid of an encoded entry, or `None` if the entry is too short.
pub(super) fn zxid_of(entry: &[u8]) -> Option<Zxid> {
    if entry.len() < MIN_ENTRY_BYTES {
        return None;
    }
    let bytes = entry[ZXID_OFFSET..ZXID_OFFSET + 8].try_into().ok()?;
    Some(Zxid(i64::from_be_bytes(bytes)))
}
