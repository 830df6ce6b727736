//! The result of a create.

use crate::wire::Stat;

/// A newly created znode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedNode {
    /// The znode's path, including the sequence number if it is sequential.
    pub path: String,
    /// The znode's `Stat`. Its `czxid` identifies the transaction that created it.
    pub stat: Stat,
}
