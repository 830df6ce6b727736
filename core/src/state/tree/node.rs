//! The stored form of a znode, and the read-only view of it that the tree exposes.

use std::sync::Arc;

use super::DataTree;
use super::acl_table::AclTableIndex;
use super::body_allocator::ZnodeNameAndDataLocation;
use crate::wire::{Acl, EphemeralOwnerCodec, Stat, StatPersisted, Zxid};

/// A stored znode, without its name and data. It is kept small because trees often have millions of znodes.
#[derive(Debug)]
pub(super) struct StoredNode {
    czxid: Zxid,
    ctime: i64,
    /// Allocated only when needed, because most znodes are leaves that were never modified.
    details: Option<Box<NodeStatAndChildren>>,
    pub(super) parent: u32,
    /// This node's index in its parent's child list.
    pub(super) position: u32,
    pub(super) acl: AclTableIndex,
    data_length: u32,
    body_page: u32,
    body_cell: u8,
    has_data: bool,
    /// Whether the node is under `/zookeeper/` and therefore excluded from the digest.
    pub(super) is_system: bool,
    /// Whether the node was loaded from a snapshot. Its `czxid` can then exceed the tree's last zxid.
    pub(super) is_loaded: bool,
}

/// The full stat and child list of a node that differs from a newly created persistent znode.
#[derive(Debug, Default)]
struct NodeStatAndChildren {
    stat: StatPersisted,
    /// `None` until the node gets its first child.
    children: Option<Box<ChildSlotList>>,
}

/// The children of a znode, as their slots (indexes) in the tree's node arena.
#[derive(Debug, Default)]
struct ChildSlotList {
    slots: Vec<u32>,
    /// The total length of the children's names, which gives the size of a listing in constant time.
    name_bytes: usize,
}

impl StoredNode {
    /// Creates a node without a body. Call `set_body` before reading its name or data.
    pub(super) fn new(parent: u32, acl: AclTableIndex, stat: &StatPersisted, is_system: bool) -> Self {
        let mut node = StoredNode {
            czxid: stat.czxid,
            ctime: stat.ctime,
            details: None,
            parent,
            position: 0,
            acl,
            data_length: 0,
            body_page: 0,
            body_cell: 0,
            has_data: false,
            is_system,
            is_loaded: false,
        };
        node.set_stat(stat);
        node
    }

    pub(super) fn stat(&self) -> StatPersisted {
        self.details.as_ref().map_or_else(|| initial_stat(self.czxid, self.ctime), |details| details.stat.clone())
    }

    pub(super) fn set_stat(&mut self, stat: &StatPersisted) {
        (self.czxid, self.ctime) = (stat.czxid, stat.ctime);
        match &mut self.details {
            Some(details) => details.stat.clone_from(stat),
            None if *stat == initial_stat(stat.czxid, stat.ctime) => {}
            None => self.details = Some(Box::new(NodeStatAndChildren { stat: stat.clone(), children: None })),
        }
    }

    pub(super) fn czxid(&self) -> Zxid {
        self.czxid
    }

    /// Returns the cell that holds the node's name and data.
    pub(super) fn body(&self) -> ZnodeNameAndDataLocation {
        ZnodeNameAndDataLocation { page: self.body_page, cell: self.body_cell }
    }

    /// Records the cell that holds the node's name and data, and the length of the data.
    pub(super) fn set_body(&mut self, cell_id: ZnodeNameAndDataLocation, data: Option<&[u8]>) {
        (self.body_page, self.body_cell) = (cell_id.page, cell_id.cell);
        (self.has_data, self.data_length) = (data.is_some(), data.map_or(0, |data| data.len() as u32));
    }

    /// Returns the length of the data in bytes, or `None` if the data is null.
    pub(super) fn data_length(&self) -> Option<usize> {
        self.has_data.then_some(self.data_length as usize)
    }

    pub(super) fn children(&self) -> &[u32] {
        self.child_list().map_or(&[], |children| &children.slots)
    }

    fn child_list(&self) -> Option<&ChildSlotList> {
        self.details.as_deref()?.children.as_deref()
    }

    pub(super) fn kind(&self) -> NodeKind {
        NodeKind::of_owner(self.details.as_ref().map_or(0, |details| details.stat.ephemeral_owner))
    }

    /// Appends the child called `name` to the child list.
    pub(super) fn add_child(&mut self, slot: u32, name: &str) {
        let (czxid, ctime) = (self.czxid, self.ctime);
        let details = self
            .details
            .get_or_insert_with(|| Box::new(NodeStatAndChildren { stat: initial_stat(czxid, ctime), children: None }));
        let children = details.children.get_or_insert_default();
        children.slots.push(slot);
        children.name_bytes += name.len();
    }

    /// Removes the child at `position`, which is called `name`. If the last child was moved into the gap, returns that
    /// child's slot.
    pub(super) fn remove_child(&mut self, position: u32, name: &str) -> Option<u32> {
        let ChildSlotList { slots: children, name_bytes } = self.details.as_deref_mut()?.children.as_deref_mut()?;
        if position as usize >= children.len() {
            return None;
        }
        children.swap_remove(position as usize);
        *name_bytes -= name.len();
        // Shrink a large list that is now mostly empty. Small lists keep their capacity, because they are likely to
        // grow again.
        if children.capacity() > 64 && children.len() < children.capacity() / 4 {
            children.shrink_to(children.len() * 2);
        }
        children.get(position as usize).copied()
    }
}

/// Returns the stat of a newly created persistent znode.
fn initial_stat(czxid: Zxid, ctime: i64) -> StatPersisted {
    StatPersisted { czxid, mzxid: czxid, pzxid: czxid, ctime, mtime: ctime, ..StatPersisted::default() }
}

/// The type of a znode, which determines its lifetime.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeKind {
    /// A znode that exists until it is deleted explicitly.
    Persistent,
    /// A znode that is deleted when the session with this id ends.
    Ephemeral(i64),
    /// A znode that the server deletes some time after its last child is deleted.
    Container,
    /// A znode that the server deletes once it has no children and has not been modified within its TTL.
    Ttl {
        /// The time to live after the last modification, in milliseconds.
        ms: i64,
    },
}

impl NodeKind {
    /// Decodes the znode type from a persisted `ephemeralOwner`.
    pub const fn of_owner(owner: i64) -> Self {
        if owner == 0 {
            NodeKind::Persistent
        } else if owner == EphemeralOwnerCodec::CONTAINER_OWNER {
            NodeKind::Container
        } else if let Some(ms) = EphemeralOwnerCodec::decode_ttl(owner) {
            NodeKind::Ttl { ms }
        } else {
            NodeKind::Ephemeral(owner)
        }
    }

    /// Encodes this znode type as a persisted `ephemeralOwner`.
    pub const fn owner(self) -> i64 {
        match self {
            NodeKind::Persistent => 0,
            NodeKind::Ephemeral(session) => session,
            NodeKind::Container => EphemeralOwnerCodec::CONTAINER_OWNER,
            NodeKind::Ttl { ms } => EphemeralOwnerCodec::encode_ttl(ms),
        }
    }
}

/// A read-only view of a znode, borrowed from the tree.
#[derive(Debug, Clone, Copy)]
pub struct NodeRef<'a> {
    tree: &'a DataTree,
    node: &'a StoredNode,
}

impl<'a> NodeRef<'a> {
    pub(super) fn new(tree: &'a DataTree, node: &'a StoredNode) -> Self {
        NodeRef { tree, node }
    }

    /// Returns the full path, which is `/` for the root. Each call builds it from the ancestors' names.
    pub fn path(&self) -> String {
        let path = self.tree.arena.path(self.node);
        if path.is_empty() { "/".to_owned() } else { path }
    }

    /// Returns the full path, or `None` if it is longer than `max_bytes`. The cost is limited by `max_bytes` too.
    pub fn path_up_to(&self, max_bytes: usize) -> Option<String> {
        let mut names = self.tree.arena.names_to_root(self.node);
        names.try_fold(max_bytes, |left, name| left.checked_sub(name.len() + 1)).map(|_| self.path())
    }

    /// Returns the data, or `None` if it is null. Null is distinct from empty data.
    pub fn data(&self) -> Option<&'a [u8]> {
        self.tree.arena.data(self.node)
    }

    /// Returns the `Stat` as clients see it.
    #[inline]
    pub fn stat(&self) -> Stat {
        let stat = self.node.stat();
        let num_children = self.node.children().len() as i32;
        Stat {
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            cversion: stat.cversion.wrapping_mul(2).wrapping_sub(num_children),
            aversion: stat.aversion,
            ephemeral_owner: match self.kind() {
                NodeKind::Ephemeral(session) => session,
                NodeKind::Persistent | NodeKind::Container | NodeKind::Ttl { .. } => 0,
            },
            data_length: self.node.data_length().unwrap_or(0) as i32,
            num_children,
            pzxid: stat.pzxid,
        }
    }

    /// Returns the stat as snapshots store it. Its `cversion` counts only child creations.
    pub fn persisted(&self) -> StatPersisted {
        self.node.stat()
    }

    /// Returns the znode's ACL.
    pub fn acl(&self) -> &'a Arc<[Acl]> {
        self.tree.acls.get(self.node.acl)
    }

    /// Returns the children's names. The order is stable until a child is created or deleted.
    pub fn children(&self) -> impl ExactSizeIterator<Item = &'a str> + use<'a> {
        self.children_from(0)
    }

    /// Returns the names from [`NodeRef::children`] without the first `position`, which are skipped in constant time. A
    /// new child is appended at the end, and deleting a child moves the last child into its position.
    pub fn children_from(&self, position: usize) -> impl ExactSizeIterator<Item = &'a str> + use<'a> {
        let arena = &self.tree.arena;
        let slots = self.node.children().get(position..).unwrap_or_default();
        slots.iter().map(|slot| arena.get(*slot).map_or("", |child| arena.name(child)))
    }

    /// Returns the total length of the children's names in bytes, in constant time.
    pub fn child_name_bytes(&self) -> usize {
        self.node.child_list().map_or(0, |children| children.name_bytes)
    }

    /// Returns the children's types, in the order of [`NodeRef::children`].
    pub fn child_kinds(&self) -> impl Iterator<Item = NodeKind> + use<'a> {
        let arena = &self.tree.arena;
        self.node.children().iter().map(|slot| arena.get(*slot).map_or(NodeKind::Persistent, StoredNode::kind))
    }

    /// Returns the number of children.
    pub fn child_count(&self) -> usize {
        self.node.children().len()
    }

    /// Returns the znode's type.
    pub fn kind(&self) -> NodeKind {
        self.node.kind()
    }

    /// Returns this znode's contribution to [`DataTree::digest`].
    pub fn digest(&self) -> u64 {
        self.tree.arena.digest(self.node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Guards the size of `StoredNode`: in a tree of a million znodes, each extra word costs 8 MB.
    #[test]
    fn a_stored_node_is_small() {
        assert_eq!(size_of::<Option<StoredNode>>(), 48);
    }
}
