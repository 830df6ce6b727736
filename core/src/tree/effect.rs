//! What each transaction does to znodes, said once (protocol §6.4): [`super::DataTree`] does it when a transaction is applied, and
//! [`super::Outstanding`] as soon as one is proposed. Every rule is idempotent, because a fuzzy snapshot may already hold what its log
//! replays. It never knows who is told of it.

use super::node::NodeKind;
use crate::wire::txn::{CreateTxn, Txn, TxnHeader};
use crate::wire::{Acl, ErrorCode, StatPersisted, Zxid, path};

/// Znodes that a transaction can change.
pub(super) trait Znodes {
    /// Where a znode stands, until it is removed.
    type Place: Copy;

    /// The znode at a path; the root's is empty.
    fn find(&self, path: &str) -> Option<Self::Place>;
    /// Adds a znode below its parent, whose Stat stays as it is.
    fn insert(&mut self, new: NewNode<'_, Self::Place>) -> Self::Place;
    /// Changes a Stat.
    fn restat(&mut self, at: At<'_, Self::Place>, change: impl FnOnce(&mut StatPersisted));
    /// Replaces the data and changes the Stat.
    fn rewrite(&mut self, at: At<'_, Self::Place>, data: Option<&[u8]>, change: impl FnOnce(&mut StatPersisted));
    /// Gives another access list.
    fn permit(&mut self, at: At<'_, Self::Place>, acl: &[Acl]);
}

/// What a node starts as.
pub(super) struct NewNode<'a, P = u32> {
    /// Full path, not in the tree yet.
    pub(super) path: &'a str,
    /// Where the parent is: its slot, or [`NO_SLOT`] for the root.
    pub(super) parent: P,
    pub(super) data: Option<&'a [u8]>,
    pub(super) acl: &'a [Acl],
    pub(super) stat: StatPersisted,
}

/// Where a znode stands, and its path, which is empty for the root.
#[derive(Debug, Clone, Copy)]
pub(super) struct At<'a, P> {
    pub(super) place: P,
    pub(super) path: &'a str,
}

/// What a transaction came to.
pub(super) enum Effect<'a, P> {
    Created {
        at: At<'a, P>,
        parent: P,
    },
    /// The parent has been told; the znode itself is yet to be removed.
    Deleted(At<'a, P>),
    DataSet(At<'a, P>),
    AclSet(At<'a, P>),
    Checked,
}

/// Carries out one of the kinds that also stand inside a multi.
///
/// # Errors
/// Why it does not fit the znodes, as can be when it is replayed.
pub(super) fn carry_out<'a, Z: Znodes>(
    znodes: &mut Z,
    header: &TxnHeader,
    txn: &'a Txn,
) -> Result<Effect<'a, Z::Place>, ErrorCode> {
    match txn {
        Txn::Create(_, new) if new.ephemeral => create(znodes, header, new, NodeKind::Ephemeral(header.client_id)),
        Txn::Create(_, new) => create(znodes, header, new, NodeKind::Persistent),
        Txn::CreateContainer(new) => create(znodes, header, new, NodeKind::Container),
        Txn::CreateTtl(new, ms) => create(znodes, header, new, NodeKind::Ttl { ms: *ms }),
        Txn::Delete { path } | Txn::DeleteContainer { path } => delete(znodes, header.zxid, path).map(Effect::Deleted),
        Txn::SetData { path, data, version } | Txn::Reconfig { path, data, version } => {
            let at = find(znodes, root_is_empty(path))?;
            znodes.rewrite(at, data.as_deref(), |stat| {
                stat.version = *version;
                stat.mzxid = header.zxid;
                stat.mtime = header.time_ms;
            });
            Ok(Effect::DataSet(at))
        }
        Txn::SetAcl { path, acl, version } => {
            let at = find(znodes, root_is_empty(path))?;
            znodes.permit(at, acl);
            znodes.restat(at, |stat| stat.aversion = *version);
            Ok(Effect::AclSet(at))
        }
        Txn::Check { .. } => Ok(Effect::Checked),
        Txn::Error { err } => Err(ErrorCode::from_i32(*err)),
        // Neither a nested multi nor a session's start or end can be read from a log; were one built, nothing happens.
        Txn::Multi(_) | Txn::CreateSession { .. } | Txn::CloseSession { .. } => Err(ErrorCode::Unimplemented),
    }
}

fn find<'a, Z: Znodes>(znodes: &Z, path: &'a str) -> Result<At<'a, Z::Place>, ErrorCode> {
    znodes.find(path).map(|place| At { place, path }).ok_or(ErrorCode::NoNode)
}

fn create<'a, Z: Znodes>(
    znodes: &mut Z,
    header: &TxnHeader,
    new: &'a CreateTxn,
    kind: NodeKind,
) -> Result<Effect<'a, Z::Place>, ErrorCode> {
    let zxid = header.zxid;
    let path = new.path.as_str();
    // Only bytes that no server checked hold a path without a name.
    let parent_path = path::split(path).filter(|(_, name)| !name.is_empty());
    let (parent_path, _) = parent_path.ok_or(ErrorCode::BadArguments)?;
    let parent = find(znodes, parent_path)?;
    let existing = znodes.find(path);
    // A replay that finds the node still counts it for the parent: the snapshot may hold the parent as it was before.
    znodes.restat(parent, |stat| count_child(stat, new.parent_cversion, zxid));
    if let Some(place) = existing {
        znodes.permit(At { place, path }, &new.acl);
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
    let place = znodes.insert(NewNode { path, parent: parent.place, data: new.data.as_deref(), acl: &new.acl, stat });
    Ok(Effect::Created { at: At { place, path }, parent: parent.place })
}

/// Tells the parent of a znode that goes, and says where that is.
pub(super) fn delete<'a, Z: Znodes>(znodes: &mut Z, zxid: Zxid, path: &'a str) -> Result<At<'a, Z::Place>, ErrorCode> {
    let path = root_is_empty(path);
    if path.is_empty() {
        return Err(ErrorCode::BadArguments);
    }
    let at = find(znodes, path);
    if let Some((parent_path, _)) = path::split(path)
        && let Ok(parent) = find(znodes, parent_path)
    {
        znodes.restat(parent, |stat| stat.pzxid = stat.pzxid.max(zxid));
    }
    at
}

/// A parent's cversion only ever rises, so that a replay cannot take it back; its pzxid goes with it. After 2³¹ creates it
/// stands still.
fn count_child(parent: &mut StatPersisted, cversion: i32, zxid: Zxid) {
    let cversion = if cversion == -1 { parent.cversion.wrapping_add(1) } else { cversion };
    if cversion > parent.cversion {
        parent.cversion = cversion;
        parent.pzxid = zxid;
    }
}

/// Clients call the root `/`; it is kept, and digested, under the empty path.
pub(super) fn root_is_empty(path: &str) -> &str {
    if path == "/" { "" } else { path }
}
