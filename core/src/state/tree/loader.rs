//! Builds a tree from the decoded ACLs and nodes of a snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::acl_table::AclTableIndex;
use super::arena::ROOT;
use super::effect::{NewZnodeContents, NodeHandleWithPath};
use super::{DataTree, placeholder_acl};
use crate::wire::{Acl, StatPersisted, Zxid, path};

/// The reason why a snapshot's nodes do not form a valid tree.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TreeLoadError {
    /// The first node is not the root, or there are no nodes.
    #[error("the first node is {path:?}, not the root")]
    NoRoot {
        /// The path of the first node. Empty if there are no nodes.
        path: String,
    },
    /// A node's parent is missing or comes later in the snapshot.
    #[error("the parent of node {path:?} is missing or comes after it")]
    NoParent {
        /// The node's path.
        path: String,
    },
}

/// A builder for a tree. Add the ACL table first and then the nodes, parents before children.
#[derive(Debug)]
pub struct TreeLoader {
    tree: DataTree,
    acls: BTreeMap<i64, Arc<[Acl]>>,
    has_root: bool,
    /// The path and slot of the previous node's parent, cached because consecutive nodes are often siblings.
    parent: Option<(String, u32)>,
}

impl TreeLoader {
    /// Creates an empty loader. See [`DataTree::with_seed`] for `seed`.
    pub fn new(seed: u64) -> Self {
        let tree = DataTree::root_only(seed);
        let acls = BTreeMap::from([(-1, Arc::clone(tree.acls.get(AclTableIndex::OPEN)))]);
        TreeLoader { tree, acls, has_root: false, parent: None }
    }

    /// Adds an entry to the ACL table. Entries with a key below -1 hold session passwords.
    pub fn acl(&mut self, key: i64, acl: Vec<Acl>) {
        if key >= -1 || self.tree.passwords.load(&acl).is_none() {
            self.acls.insert(key, acl.into());
        }
    }

    /// Adds a node, replacing any existing node at `path`. The root must come first, with an empty path.
    ///
    /// If the ACL table lacks `acl_key`, the node gets [`placeholder_acl`]. ZooKeeper writes the table first, so it
    /// lacks any ACL that was first used during the snapshot. Replaying the create or `setACL` sets the real ACL.
    ///
    /// # Errors
    /// [`TreeLoadError`] if the root or the parent is missing.
    pub fn node(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl_key: i64,
        stat: StatPersisted,
    ) -> Result<(), TreeLoadError> {
        let acl: Arc<[Acl]> = self.acls.get(&acl_key).cloned().unwrap_or_else(|| placeholder_acl().into());
        if !self.has_root && !path.is_empty() {
            return Err(TreeLoadError::NoRoot { path: path.to_owned() });
        }
        self.has_root = true;
        if let Some(handle) = self.tree.arena.find(path) {
            self.replace(NodeHandleWithPath { handle, path }, data, &acl, stat);
            return Ok(());
        }
        let parent = path::split(path).filter(|(_, name)| !name.is_empty());
        let Some(parent) = parent.and_then(|(parent, _)| self.find_parent(parent)) else {
            return Err(TreeLoadError::NoParent { path: path.to_owned() });
        };
        let slot = self.tree.insert(NewZnodeContents { path, parent, data, acl: &acl, stat });
        if let Some(node) = self.tree.arena.get_mut(slot) {
            node.is_loaded = true;
        }
        Ok(())
    }

    /// Returns the finished tree with `zxid` as its last zxid. Adds any system znodes that an old snapshot lacks, and
    /// recomputes all quota usage.
    ///
    /// # Errors
    /// [`TreeLoadError::NoRoot`] if no node was added.
    pub fn finish(mut self, zxid: Zxid) -> Result<DataTree, TreeLoadError> {
        if !self.has_root {
            return Err(TreeLoadError::NoRoot { path: String::new() });
        }
        self.tree.add_missing_system_nodes();
        self.tree.recount_quotas();
        self.tree.last_zxid = zxid;
        Ok(self.tree)
    }

    fn find_parent(&mut self, path: &str) -> Option<u32> {
        if let Some((known, slot)) = &self.parent
            && known == path
        {
            return Some(*slot);
        }
        let slot = self.tree.arena.find(path)?;
        self.parent = Some((path.to_owned(), slot));
        Some(slot)
    }

    fn replace(
        &mut self,
        NodeHandleWithPath { handle: slot, path }: NodeHandleWithPath<'_, u32>,
        data: Option<&[u8]>,
        acl: &[Acl],
        stat: StatPersisted,
    ) {
        let tree = &mut self.tree;
        if slot != ROOT
            && let Some(node) = tree.arena.get(slot)
        {
            tree.owners.remove(node.kind(), slot);
            tree.wait_queues.remove(path, node, slot);
        }
        tree.set_acl(slot, acl);
        tree.set_data(NodeHandleWithPath { handle: slot, path }, data, |old| *old = stat);
        if slot != ROOT
            && let Some(node) = tree.arena.get(slot)
        {
            tree.owners.add(node.kind(), slot);
            tree.wait_queues.add(path, node, slot);
        }
    }
}
