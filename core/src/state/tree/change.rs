//! The results of applying a transaction: changes that trigger watches, and an outcome for the client's reply.

use std::sync::Arc;

use crate::wire::{Acl, ErrorCode, Stat};

/// A change to one znode. Each ACL is captured at the time of the change, and determines which watchers may receive the
/// event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DataTreeChange {
    /// A znode was created, which also changes its parent's children.
    Created {
        /// The full path of the new znode.
        path: Arc<str>,
        /// The new znode's ACL.
        acl: Arc<[Acl]>,
        /// The parent's ACL.
        parent_acl: Arc<[Acl]>,
    },
    /// A znode was deleted, which also changes its parent's children.
    Deleted {
        /// The full path of the deleted znode.
        path: Arc<str>,
        /// The znode's ACL before the deletion.
        acl: Arc<[Acl]>,
        /// The parent's ACL.
        parent_acl: Arc<[Acl]>,
    },
    /// A znode's data was set.
    DataChanged {
        /// The full path of the znode whose data was set.
        path: Arc<str>,
        /// The znode's ACL.
        acl: Arc<[Acl]>,
    },
    /// A znode's ACL was set. This triggers no watch.
    AclChanged {
        /// The full path of the znode whose ACL was set.
        path: Arc<str>,
    },
}

impl DataTreeChange {
    /// Returns the path of the changed znode, which is `/` for the root.
    pub fn path(&self) -> &Arc<str> {
        match self {
            DataTreeChange::Created { path, .. }
            | DataTreeChange::Deleted { path, .. }
            | DataTreeChange::DataChanged { path, .. }
            | DataTreeChange::AclChanged { path } => path,
        }
    }
}

/// The result of applying a transaction.
///
/// A transaction that no longer matches the tree, as happens during replay over a fuzzy snapshot, yields
/// [`TxnApplyResult::Failed`]. A failed create can still update the parent's stat and the existing znode's ACL, and a
/// failed delete the parent's `pzxid`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnApplyResult {
    /// A znode was created.
    Created {
        /// The znode's path, including any sequence number.
        path: Arc<str>,
        /// The new znode's `Stat`.
        stat: Stat,
    },
    /// A znode was deleted.
    Deleted,
    /// A znode's data was set.
    DataSet {
        /// The znode's updated `Stat`.
        stat: Stat,
    },
    /// A znode's ACL was set.
    AclSet {
        /// The znode's updated `Stat`.
        stat: Stat,
    },
    /// A version check, which already passed during validation. An extension that changes nothing, such as
    /// `checkNotExists`, is also logged as a check.
    Checked,
    /// A multi. If it failed, every operation's outcome is [`TxnApplyResult::Failed`].
    Multi(
        /// The outcome of each operation, in order.
        Vec<TxnApplyResult>,
    ),
    /// The operation failed.
    Failed(
        /// The error code. It is [`ErrorCode::Ok`] for a valid operation in a multi that failed at a later operation.
        ErrorCode,
    ),
    /// A session was opened.
    SessionCreated {
        /// The session timeout, in milliseconds.
        timeout_ms: i32,
    },
    /// A session was closed and its ephemeral znodes were deleted.
    SessionClosed,
}
