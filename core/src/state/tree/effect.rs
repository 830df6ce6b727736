//! The effect of each transaction type on znodes.
//!
//! These rules are shared by [`super::DataTree`], which runs them when a transaction is applied, and
//! [`super::PendingTreeOverlay`], which runs them when it is proposed. Every rule is idempotent, because a fuzzy
//! snapshot may already contain the effect of a replayed transaction.

use super::node::NodeKind;
use crate::wire::txn::{CreateTxn, Txn, TxnHeader};
use crate::wire::{Acl, ErrorCode, StatPersisted, Zxid, path};

/// A set of znodes that transactions can modify.
pub(super) trait TxnApplyTarget {
    /// A reference to a znode, valid until the znode is removed.
    type NodeHandle: Copy;

    /// Looks up the znode at `path`. The root's path is empty.
    fn find(&self, path: &str) -> Option<Self::NodeHandle>;
    /// Adds a znode under its parent, without changing the parent's stat.
    fn insert(&mut self, new: NewZnodeContents<'_, Self::NodeHandle>) -> Self::NodeHandle;
    /// Modifies a znode's stat.
    fn update_stat(&mut self, at: NodeHandleWithPath<'_, Self::NodeHandle>, change: impl FnOnce(&mut StatPersisted));
    /// Replaces a znode's data and modifies its stat.
    fn set_data(
        &mut self,
        at: NodeHandleWithPath<'_, Self::NodeHandle>,
        data: Option<&[u8]>,
        change: impl FnOnce(&mut StatPersisted),
    );
    /// Replaces a znode's ACL.
    fn set_acl(&mut self, at: NodeHandleWithPath<'_, Self::NodeHandle>, acl: &[Acl]);
}

/// The initial contents of a new znode.
pub(super) struct NewZnodeContents<'a, P = u32> {
    /// The full path, which must not exist yet.
    pub(super) path: &'a str,
    /// The parent's handle. In a `DataTree` this is its slot, or `NO_SLOT` for the root's parent.
    pub(super) parent: P,
    pub(super) data: Option<&'a [u8]>,
    pub(super) acl: &'a [Acl],
    pub(super) stat: StatPersisted,
}

/// A znode's handle together with its path, which is empty for the root.
#[derive(Debug, Clone, Copy)]
pub(super) struct NodeHandleWithPath<'a, P> {
    pub(super) handle: P,
    pub(super) path: &'a str,
}

/// The result of executing one operation.
pub(super) enum TreeOpEffect<'a, P> {
    Created {
        at: NodeHandleWithPath<'a, P>,
        parent: P,
    },
    /// A delete. The parent's stat has been updated, but the caller must still remove the znode.
    Deleted(NodeHandleWithPath<'a, P>),
    DataSet(NodeHandleWithPath<'a, P>),
    AclSet(NodeHandleWithPath<'a, P>),
    Checked,
}

/// Executes a transaction of a type that can also appear inside a multi.
///
/// # Errors
/// The code in an error transaction, or the code for a transaction that does not match the current znodes, which can
/// happen during replay.
pub(super) fn execute<'a, Z: TxnApplyTarget>(
    znodes: &mut Z,
    header: &TxnHeader,
    txn: &'a Txn,
) -> Result<TreeOpEffect<'a, Z::NodeHandle>, ErrorCode> {
    match txn {
        Txn::Create(_, new) if new.ephemeral => create(znodes, header, new, NodeKind::Ephemeral(header.client_id)),
        Txn::Create(_, new) => create(znodes, header, new, NodeKind::Persistent),
        Txn::CreateContainer(new) => create(znodes, header, new, NodeKind::Container),
        Txn::CreateTtl(new, ms) => create(znodes, header, new, NodeKind::Ttl { ms: *ms }),
        Txn::Delete { path } | Txn::DeleteContainer { path } => {
            delete(znodes, header.zxid, path).map(TreeOpEffect::Deleted)
        }
        Txn::SetData { path, data, version } | Txn::Reconfig { path, data, version } => {
            let at = find(znodes, internal_path(path))?;
            znodes.set_data(at, data.as_deref(), |stat| {
                stat.version = *version;
                stat.mzxid = header.zxid;
                stat.mtime = header.time_ms;
            });
            Ok(TreeOpEffect::DataSet(at))
        }
        Txn::SetAcl { path, acl, version } => {
            let at = find(znodes, internal_path(path))?;
            znodes.set_acl(at, acl);
            znodes.update_stat(at, |stat| stat.aversion = *version);
            Ok(TreeOpEffect::AclSet(at))
        }
        Txn::Check { .. } => Ok(TreeOpEffect::Checked),
        Txn::Error { err } => Err(ErrorCode::from_i32(*err)),
        // The caller handles multis and session transactions itself, and the log decoder rejects them inside a multi.
        Txn::Multi(_) | Txn::CreateSession { .. } | Txn::CloseSession { .. } => Err(ErrorCode::Unimplemented),
    }
}

fn find<'a, Z: TxnApplyTarget>(znodes: &Z, path: &'a str) -> Result<NodeHandleWithPath<'a, Z::NodeHandle>, ErrorCode> {
    znodes.find(path).map(|handle| NodeHandleWithPath { handle, path }).ok_or(ErrorCode::NoNode)
}

fn create<'a, Z: TxnApplyTarget>(
    znodes: &mut Z,
    header: &TxnHeader,
    new: &'a CreateTxn,
    kind: NodeKind,
) -> Result<TreeOpEffect<'a, Z::NodeHandle>, ErrorCode> {
    let zxid = header.zxid;
    let path = new.path.as_str();
    // Validation rejects a path with an empty name, so only corrupt input can fail here.
    let parent_path = path::split(path).filter(|(_, name)| !name.is_empty());
    let (parent_path, _) = parent_path.ok_or(ErrorCode::BadArguments)?;
    let parent = find(znodes, parent_path)?;
    let existing = znodes.find(path);
    // Update the parent even if the znode already exists, because a fuzzy snapshot may hold an older version of the
    // parent.
    znodes.update_stat(parent, |stat| record_child_created(stat, new.parent_cversion, zxid));
    if let Some(handle) = existing {
        znodes.set_acl(NodeHandleWithPath { handle, path }, &new.acl);
        return Err(ErrorCode::NodeExists);
    }
    let stat = StatPersisted {
        czxid: zxid,
        mzxid: zxid,
        pzxid: zxid,
        ctime: header.time_ms,
        mtime: header.time_ms,
        ephemeral_owner: kind.owner(),
        ..StatPersisted::default()
    };
    let handle =
        znodes.insert(NewZnodeContents { path, parent: parent.handle, data: new.data.as_deref(), acl: &new.acl, stat });
    Ok(TreeOpEffect::Created { at: NodeHandleWithPath { handle, path }, parent: parent.handle })
}

/// Updates the parent's `pzxid` for a deletion, and returns the znode for the caller to remove. If the znode is
/// missing, fails with `NONODE` but still updates the parent.
pub(super) fn delete<'a, Z: TxnApplyTarget>(
    znodes: &mut Z,
    zxid: Zxid,
    path: &'a str,
) -> Result<NodeHandleWithPath<'a, Z::NodeHandle>, ErrorCode> {
    let path = internal_path(path);
    if path.is_empty() {
        return Err(ErrorCode::BadArguments);
    }
    let at = find(znodes, path);
    if let Some((parent_path, _)) = path::split(path)
        && let Ok(parent) = find(znodes, parent_path)
    {
        znodes.update_stat(parent, |stat| stat.pzxid = stat.pzxid.max(zxid));
    }
    at
}

/// Updates a parent's `cversion` and `pzxid` for a new child. `cversion` only increases, so replay cannot move it back.
/// It stops at 2^31 − 1.
fn record_child_created(parent: &mut StatPersisted, cversion: i32, zxid: Zxid) {
    let cversion = if cversion == -1 { parent.cversion.wrapping_add(1) } else { cversion };
    if cversion > parent.cversion {
        parent.cversion = cversion;
        parent.pzxid = zxid;
    }
}

/// Converts a client path to the internal form, in which the root is stored and hashed as the empty path.
pub(super) fn internal_path(path: &str) -> &str {
    if path == "/" { "" } else { path }
}
