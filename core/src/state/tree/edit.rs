//! The primitive edits from which all tree changes are built. They keep the path index, child lists, owner index, ACL
//! reference counts, data size, digest and, unless documented otherwise, quota usage consistent.

use std::sync::Arc;

use super::arena::{NO_SLOT, ROOT};
use super::effect::{NewZnodeContents, NodeHandleWithPath};
use super::node::{NodeKind, StoredNode};
use super::{CONFIG_PATH, DataTree, digest};
use crate::wire::{Acl, StatPersisted, Zxid, path};

impl DataTree {
    /// Adds a node under its parent and returns its slot. The parent's stat is not changed.
    pub(super) fn insert(&mut self, new: NewZnodeContents<'_>) -> u32 {
        let NewZnodeContents { path, parent, data, acl, stat } = new;
        let node = StoredNode::new(parent, self.acls.acquire(acl), &stat, digest::is_system(path));
        let kind = node.kind();
        let slot = self.arena.insert(path, data, node);
        self.digest = self.digest.wrapping_add(self.digest_of(slot));
        self.owners.add(kind, slot);
        if let (NodeKind::Ephemeral(_), Some(node)) = (kind, self.arena.get(slot)) {
            self.wait_queues.add(path, node, slot);
        }
        let bytes = data.map_or(0, <[u8]>::len);
        self.data_size += (path.len() + bytes) as u64;
        self.count_created(path, bytes);
        slot
    }

    /// Removes a node and its descendants, children first, and calls `removed` with each one's path, ACL and parent
    /// ACL. The parent's stat is not changed. The root is never removed.
    pub(super) fn remove(&mut self, slot: u32, mut removed: impl FnMut(&str, Arc<[Acl]>, Arc<[Acl]>)) {
        if slot == ROOT {
            return;
        }
        // A deleted node has children only during replay over a fuzzy snapshot, if the node and its children were
        // created again later. Replay will recreate them all.
        let mut subtree = vec![slot];
        let mut next = 0;
        while let Some(node) = subtree.get(next).and_then(|slot| self.arena.get(*slot)) {
            subtree.extend_from_slice(node.children());
            next += 1;
        }
        for slot in subtree.into_iter().rev() {
            let acl = self.acl(slot);
            if let Some((path, parent)) = self.remove_leaf(slot) {
                removed(&path, acl, self.acl(parent));
            }
        }
    }

    /// Modifies a node's stat and updates the tree's digest.
    pub(super) fn update_stat(&mut self, slot: u32, change: impl FnOnce(&mut StatPersisted)) {
        let before = self.digest_of(slot);
        let Some(node) = self.arena.get_mut(slot) else {
            return;
        };
        let mut stat = node.stat();
        change(&mut stat);
        node.set_stat(&stat);
        self.digest = self.digest.wrapping_sub(before).wrapping_add(self.digest_of(slot));
    }

    /// Replaces a node's data, modifies its stat and updates quota usage.
    pub(super) fn set_data(
        &mut self,
        at: NodeHandleWithPath<'_, u32>,
        data: Option<&[u8]>,
        change: impl FnOnce(&mut StatPersisted),
    ) {
        let before = self.data_length(at.handle);
        self.set_data_without_quota(at, data, change);
        self.count_data_change(at.path, before, data.map_or(0, <[u8]>::len));
    }

    /// Replaces a node's data and modifies its stat. Unlike [`DataTree::set_data`], it does not update quota usage.
    pub(super) fn set_data_without_quota(
        &mut self,
        NodeHandleWithPath { handle: slot, path }: NodeHandleWithPath<'_, u32>,
        data: Option<&[u8]>,
        change: impl FnOnce(&mut StatPersisted),
    ) {
        let before = self.digest_of(slot);
        self.data_size -= self.data_length(slot) as u64;
        self.arena.set_data(slot, path, data);
        self.data_size += self.data_length(slot) as u64;
        if let Some(node) = self.arena.get_mut(slot) {
            let mut stat = node.stat();
            change(&mut stat);
            node.set_stat(&stat);
        }
        self.digest = self.digest.wrapping_sub(before).wrapping_add(self.digest_of(slot));
    }

    /// Replaces a node's ACL.
    pub(super) fn set_acl(&mut self, slot: u32, acl: &[Acl]) {
        let Some(old) = self.arena.get(slot).map(|node| node.acl) else {
            return;
        };
        // Acquire before releasing, so that an unchanged ACL keeps its key.
        let new = self.acls.acquire(acl);
        self.acls.release(old);
        if let Some(node) = self.arena.get_mut(slot) {
            node.acl = new;
        }
    }

    /// Creates `/zookeeper`, `/zookeeper/quota` and `/zookeeper/config` if they are missing. Old snapshots have no
    /// config znode.
    pub(super) fn add_missing_system_nodes(&mut self) {
        let config_stat = StatPersisted { aversion: -1, ..StatPersisted::default() };
        let nodes = [
            ("/zookeeper", Acl::open(), StatPersisted::default()),
            (CONFIG_PATH, Acl::read_only(), config_stat),
            ("/zookeeper/quota", Acl::open(), StatPersisted::default()),
        ];
        for (path, acl, stat) in nodes {
            if self.arena.find(path).is_some() {
                continue;
            }
            let parent = path.rfind('/').and_then(|slash| self.arena.find(&path[..slash]));
            self.insert(NewZnodeContents { path, parent: parent.unwrap_or(ROOT), data: Some(&[]), acl: &acl, stat });
        }
    }

    /// Writes the ensemble's configuration to the config znode. Each member does this at startup and when a new
    /// configuration is committed; it is not a transaction. `config_version` becomes the `mzxid`, and `time_ms` is in
    /// milliseconds since the Unix epoch.
    pub fn set_config(&mut self, text: &[u8], config_version: Zxid, time_ms: i64) {
        self.add_missing_system_nodes();
        if let Some(handle) = self.arena.find(CONFIG_PATH) {
            self.set_data(NodeHandleWithPath { handle, path: CONFIG_PATH }, Some(text), |stat| {
                stat.version = -1;
                stat.mzxid = config_version;
                stat.mtime = time_ms;
            });
        }
    }

    /// Removes a node that has no children, and returns its path and its parent's slot.
    fn remove_leaf(&mut self, slot: u32) -> Option<(String, u32)> {
        let path = self.arena.path(self.arena.get(slot)?);
        self.digest = self.digest.wrapping_sub(self.digest_of(slot));
        let node = self.arena.remove(slot, &path)?;
        let bytes = node.data_length().unwrap_or(0);
        self.data_size -= (path.len() + bytes) as u64;
        self.owners.remove(node.kind(), slot);
        self.wait_queues.remove(&path, &node, slot);
        self.acls.release(node.acl);
        debug_assert_ne!(node.parent, NO_SLOT, "the root is never removed");
        let name = path::name(&path);
        let moved = self.arena.get_mut(node.parent).and_then(|parent| parent.remove_child(node.position, name));
        if let Some(moved) = moved.and_then(|slot| self.arena.get_mut(slot)) {
            moved.position = node.position;
        }
        self.count_deleted(&path, bytes);
        Some((path, node.parent))
    }

    fn digest_of(&self, slot: u32) -> u64 {
        self.arena.get(slot).map_or(0, |node| self.arena.digest(node))
    }

    /// Returns the length of a node's data in bytes, or 0 if it is null.
    fn data_length(&self, slot: u32) -> usize {
        self.arena.get(slot).and_then(StoredNode::data_length).unwrap_or(0)
    }
}
