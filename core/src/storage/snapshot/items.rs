//! Decodes the snapshot body, which is the same in files and in SNAP streams, one session, ACL or znode at a time. The
//! input is untrusted.

use std::path::Path;

use super::body::END_MARKER;
use crate::storage::Error;
use crate::storage::stream_decoder::{ChecksumRead, JuteStreamDecodeError, JuteStreamDecoder};
use crate::wire::{Acl, StatPersisted};

/// One element of a snapshot. Sessions come first, then ACLs, then znodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SnapshotItem {
    /// A session that was open when the snapshot was taken.
    Session {
        /// The session id.
        id: i64,
        /// The session timeout in milliseconds.
        timeout_ms: i32,
    },
    /// An entry of the ACL table.
    Acl {
        /// The key by which znodes refer to this ACL.
        key: i64,
        /// The ACL.
        acl: Vec<Acl>,
    },
    /// A znode, which always comes after its parent. Its data is available from the reader until the next item is read.
    Node {
        /// The znode's path; empty for the root.
        path: String,
        /// Key of the znode's ACL in the ACL table, or -1 for the open ACL.
        acl_key: i64,
        /// The znode's stat.
        stat: StatPersisted,
    },
}

/// An incremental decoder for the snapshot body.
pub(super) struct SnapshotBodyDecoder {
    section: SnapshotSection,
    path: Vec<u8>,
    data: Vec<u8>,
    has_data: bool,
}

/// The section of the snapshot body being decoded, with the number of remaining items once the count has been read.
enum SnapshotSection {
    Sessions(Option<i32>),
    Acls(Option<i32>),
    Nodes,
    End,
}

impl SnapshotBodyDecoder {
    pub(super) fn new() -> Self {
        SnapshotBodyDecoder {
            section: SnapshotSection::Sessions(None),
            path: Vec::new(),
            data: Vec::new(),
            has_data: false,
        }
    }

    /// Returns the data of the last znode read, or `None` if it is null.
    pub(super) fn data(&self) -> Option<&[u8]> {
        self.has_data.then_some(&self.data[..])
    }

    /// Returns the next item, or `None` after the last znode.
    pub(super) fn next<S: ChecksumRead>(
        &mut self,
        input: &mut JuteStreamDecoder<S>,
    ) -> Result<Option<SnapshotItem>, JuteStreamDecodeError> {
        loop {
            match &mut self.section {
                SnapshotSection::Sessions(left @ None) | SnapshotSection::Acls(left @ None) => {
                    *left = Some(input.count()?);
                }
                SnapshotSection::Sessions(Some(0)) => self.section = SnapshotSection::Acls(None),
                SnapshotSection::Acls(Some(0)) => self.section = SnapshotSection::Nodes,
                SnapshotSection::Sessions(Some(left)) => {
                    *left -= 1;
                    return Ok(Some(SnapshotItem::Session { id: input.long()?, timeout_ms: input.int()? }));
                }
                SnapshotSection::Acls(Some(left)) => {
                    *left -= 1;
                    return Ok(Some(SnapshotItem::Acl { key: input.long()?, acl: input.acl()? }));
                }
                SnapshotSection::Nodes => match self.node(input)? {
                    Some(node) => return Ok(Some(node)),
                    None => self.section = SnapshotSection::End,
                },
                SnapshotSection::End => return Ok(None),
            }
        }
    }

    fn node<S: ChecksumRead>(
        &mut self,
        input: &mut JuteStreamDecoder<S>,
    ) -> Result<Option<SnapshotItem>, JuteStreamDecodeError> {
        let path = input.string(&mut self.path)?;
        if path == END_MARKER {
            return Ok(None);
        }
        self.has_data = input.buffer(&mut self.data)?;
        Ok(Some(SnapshotItem::Node { path, acl_key: input.long()?, stat: input.stat()? }))
    }
}

/// Converts a decoding error into a storage error for `path`.
pub(super) fn to_storage_error(failure: JuteStreamDecodeError, path: &Path) -> Error {
    match failure {
        JuteStreamDecodeError::Io(source) => Error::io("read", path)(source),
        JuteStreamDecodeError::Format { offset, reason } => Error::corrupt(path, offset, reason),
    }
}
