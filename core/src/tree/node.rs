//! One znode as the arena stores it, and as readers see it. It never knows how it is found.

use std::sync::Arc;

use super::acl_table::AclKey;
use super::bodies::Place;
use super::{DataTree, digest};
use crate::wire::{Acl, Stat, StatPersisted, Ttl, Zxid};

/// A stored znode, without its name and its data. Kept small: a million of them are a common tree.
#[derive(Debug)]
pub(super) struct Node {
    czxid: Zxid,
    ctime: i64,
    /// Most nodes are leaves that were never changed.
    more: Option<Box<More>>,
    pub(super) parent: u32,
    /// Where this node stands in its parent's list.
    pub(super) place: u32,
    pub(super) acl: AclKey,
    data_length: u32,
    body_page: u32,
    body_at: u8,
    has_data: bool,
    /// It is below `/zookeeper`, and in no digest.
    pub(super) is_system: bool,
}

/// What a node has once it differs from a new one: the rest of its Stat, and children.
#[derive(Debug, Default)]
struct More {
    stat: StatPersisted,
    children: Vec<u32>,
}

impl Node {
    /// A node whose body is yet to be given.
    pub(super) fn new(parent: u32, acl: AclKey, stat: &StatPersisted, is_system: bool) -> Self {
        let mut node = Node {
            czxid: stat.czxid,
            ctime: stat.ctime,
            more: None,
            parent,
            place: 0,
            acl,
            data_length: 0,
            body_page: 0,
            body_at: 0,
            has_data: false,
            is_system,
        };
        node.set_stat(stat);
        node
    }

    pub(super) fn stat(&self) -> StatPersisted {
        self.more.as_ref().map_or_else(|| as_created(self.czxid, self.ctime), |more| more.stat.clone())
    }

    pub(super) fn set_stat(&mut self, stat: &StatPersisted) {
        (self.czxid, self.ctime) = (stat.czxid, stat.ctime);
        match &mut self.more {
            Some(more) => more.stat.clone_from(stat),
            None if *stat == as_created(stat.czxid, stat.ctime) => {}
            None => self.more = Some(Box::new(More { stat: stat.clone(), children: Vec::new() })),
        }
    }

    pub(super) fn czxid(&self) -> Zxid {
        self.czxid
    }

    /// Where name and data are.
    pub(super) fn body(&self) -> Place {
        Place { page: self.body_page, at: self.body_at }
    }

    /// Name and data are there now.
    pub(super) fn set_body(&mut self, place: Place, data: Option<&[u8]>) {
        (self.body_page, self.body_at) = (place.page, place.at);
        (self.has_data, self.data_length) = (data.is_some(), data.map_or(0, |data| data.len() as u32));
    }

    /// Bytes of data; `None` for null.
    pub(super) fn data_length(&self) -> Option<usize> {
        self.has_data.then_some(self.data_length as usize)
    }

    pub(super) fn children(&self) -> &[u32] {
        self.more.as_deref().map_or(&[], |more| &more.children)
    }

    pub(super) fn kind(&self) -> NodeKind {
        NodeKind::of_owner(self.more.as_ref().map_or(0, |more| more.stat.ephemeral_owner))
    }

    /// Adds a child behind the others.
    pub(super) fn add_child(&mut self, slot: u32) {
        let (czxid, ctime) = (self.czxid, self.ctime);
        let more =
            self.more.get_or_insert_with(|| Box::new(More { stat: as_created(czxid, ctime), children: Vec::new() }));
        more.children.push(slot);
    }

    /// Takes the child out of its place; returns the child that stands there now, if another moved in.
    pub(super) fn remove_child(&mut self, place: u32) -> Option<u32> {
        let children = &mut self.more.as_deref_mut()?.children;
        if place as usize >= children.len() {
            return None;
        }
        children.swap_remove(place as usize);
        // A directory that was wide once gives its memory back; small lists keep theirs, as they soon fill again.
        if children.capacity() > 64 && children.len() < children.capacity() / 4 {
            children.shrink_to(children.len() * 2);
        }
        children.get(place as usize).copied()
    }
}

/// The Stat of a persistent node that nothing has happened to.
fn as_created(czxid: Zxid, ctime: i64) -> StatPersisted {
    StatPersisted { czxid, mzxid: czxid, pzxid: czxid, ctime, mtime: ctime, ..StatPersisted::default() }
}

/// How long a znode lives (protocol §2.5).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeKind {
    /// Until it is deleted.
    Persistent,
    /// As long as this session.
    Ephemeral(i64),
    /// Until some time after its last child is gone.
    Container,
    /// Until it has no children and was not written for a while.
    Ttl {
        /// Time to live after the last write, in milliseconds.
        ms: i64,
    },
}

impl NodeKind {
    /// The kind that a persisted `ephemeralOwner` encodes.
    pub const fn of_owner(owner: i64) -> Self {
        if owner == 0 {
            NodeKind::Persistent
        } else if owner == Ttl::CONTAINER_OWNER {
            NodeKind::Container
        } else if let Some(ms) = Ttl::of_owner(owner) {
            NodeKind::Ttl { ms }
        } else {
            NodeKind::Ephemeral(owner)
        }
    }

    /// The persisted `ephemeralOwner` of this kind.
    pub const fn owner(self) -> i64 {
        match self {
            NodeKind::Persistent => 0,
            NodeKind::Ephemeral(session) => session,
            NodeKind::Container => Ttl::CONTAINER_OWNER,
            NodeKind::Ttl { ms } => Ttl::owner(ms),
        }
    }
}

/// A znode to read, as long as the tree is not changed.
#[derive(Debug, Clone, Copy)]
pub struct NodeRef<'a> {
    tree: &'a DataTree,
    node: &'a Node,
}

impl<'a> NodeRef<'a> {
    pub(super) fn new(tree: &'a DataTree, node: &'a Node) -> Self {
        NodeRef { tree, node }
    }

    /// The full path; `/` for the root. It is put together from the names of all above.
    pub fn path(&self) -> String {
        let path = self.tree.arena.path(self.node);
        if path.is_empty() { "/".to_owned() } else { path }
    }

    /// The data. Null and empty are different values.
    pub fn data(&self) -> Option<&'a [u8]> {
        self.tree.arena.data(self.node)
    }

    /// The Stat that clients see (protocol §2.7.1).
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

    /// The Stat that snapshots store; its `cversion` counts creations only.
    pub fn persisted(&self) -> StatPersisted {
        self.node.stat()
    }

    /// The access control list.
    pub fn acl(&self) -> &'a Arc<[Acl]> {
        self.tree.acls.get(self.node.acl)
    }

    /// The children's names, in the same order on every read until one is created or deleted.
    pub fn children(&self) -> impl ExactSizeIterator<Item = &'a str> + use<'a> {
        self.children_from(0)
    }

    /// As [`NodeRef::children`], without the first `place`, which cost nothing. A new child comes last; the last takes a deleted one's place.
    pub fn children_from(&self, place: usize) -> impl ExactSizeIterator<Item = &'a str> + use<'a> {
        let arena = &self.tree.arena;
        let slots = self.node.children().get(place..).unwrap_or_default();
        slots.iter().map(|slot| arena.get(*slot).map_or("", |child| arena.name(child)))
    }

    /// Number of children.
    pub fn child_count(&self) -> usize {
        self.node.children().len()
    }

    /// How long it lives.
    pub fn kind(&self) -> NodeKind {
        self.node.kind()
    }

    /// This node's part of [`DataTree::digest`].
    pub fn digest(&self) -> u64 {
        self.tree.arena.digest(self.node)
    }

    /// What [`NodeRef::digest`] would be with another stat and the same data.
    pub fn digest_with(&self, stat: &StatPersisted) -> u64 {
        if self.node.is_system { 0 } else { digest::of_stat(self.tree.arena.body_crc(self.node), stat) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With a million znodes each word here is eight megabytes.
    #[test]
    fn a_stored_node_is_small() {
        assert_eq!(size_of::<Option<Node>>(), 48);
    }
}
