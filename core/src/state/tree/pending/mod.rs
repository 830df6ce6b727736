//! The tree as it will be once all proposals are applied, like ZooKeeper's `outstandingChanges`. The leader validates
//! writes against it.
//!
//! It stores only the znodes that pending proposals change, and reads all others from the `DataTree`.

mod quotas;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashTable;
use slab::Slab;

use super::acl_table::AclTableIndex;
use super::effect::{self, NewZnodeContents, NodeHandleWithPath, TreeOpEffect, TxnApplyTarget, internal_path};
use super::node::{NodeKind, StoredNode};
use super::{DataTree, digest};
use crate::wire::txn::{Txn, TxnHeader};
use crate::wire::{Acl, StatPersisted, Zxid, path};
use quotas::PendingQuotaZnodeStates;

/// The state of a znode once all pending proposals are applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingZnodeState {
    /// The stat, in its persisted form.
    pub stat: StatPersisted,
    /// Number of children.
    pub children: u32,
    /// The znode's ACL.
    pub acl: Arc<[Acl]>,
    /// Length of the znode's data, in bytes.
    pub data_length: usize,
}

impl PendingZnodeState {
    fn from_applied(tree: &DataTree, node: &StoredNode) -> Self {
        PendingZnodeState {
            stat: node.stat(),
            children: node.children().len() as u32,
            acl: Arc::clone(tree.acls.get(node.acl)),
            data_length: node.data_length().unwrap_or(0),
        }
    }
}

/// A znode changed by pending proposals, with its digest.
#[derive(Debug, Clone)]
struct PendingZnodeWithDigest {
    state: PendingZnodeState,
    body_crc: u32,
    digest: u64,
}

/// The pending state of one path.
#[derive(Debug)]
struct PendingPathState {
    path: Box<str>,
    /// The hash of `path`.
    hash: u64,
    /// The zxid of the newest proposal that changes this path.
    zxid: Zxid,
    /// The znode, or `None` if it will be deleted.
    node: Option<PendingZnodeWithDigest>,
}

/// The state of an entry before the current write, kept for rollback.
#[derive(Debug)]
struct OverlayUndoRecord {
    key: usize,
    /// The entry's previous zxid and znode, or `None` if the entry did not exist.
    entry: Option<(Zxid, Option<PendingZnodeWithDigest>)>,
}

/// An overlay on a `DataTree` that holds the changes that are proposed but not yet applied.
#[derive(Debug)]
pub struct PendingTreeOverlay {
    entries: Slab<PendingPathState>,
    index: HashTable<usize>,
    hasher: FixedState,
    /// Entry keys in path order. Only quota recounts need this index, so it exists only while one is pending.
    by_path: Option<BTreeMap<String, usize>>,
    /// The zxid of the newest write that used `by_path`.
    last_recount: Zxid,
    /// Entry keys in zxid order. A key appears once for each proposal that changes it.
    by_zxid: VecDeque<(Zxid, usize)>,
    /// The undo log of the write that is being validated.
    undo: Vec<OverlayUndoRecord>,
    /// The session id and key of each entry that is an ephemeral znode.
    ephemerals: BTreeSet<(i64, usize)>,
    digest: u64,
    /// The value of `digest` before the write that is being validated.
    digest_before: u64,
    /// Each pending change of the data size in bytes, in zxid order.
    size_changes: VecDeque<(Zxid, i64)>,
    /// The sum of `size_changes`.
    growth: i64,
    /// The number of entries that the write being validated has added to `size_changes`.
    new_size_changes: usize,
    quotas: PendingQuotaZnodeStates,
}

impl PendingTreeOverlay {
    /// Creates an empty overlay on `tree`.
    pub fn new(tree: &DataTree) -> Self {
        PendingTreeOverlay {
            entries: Slab::new(),
            index: HashTable::new(),
            hasher: tree.arena.hasher(),
            by_path: None,
            last_recount: Zxid::ZERO,
            by_zxid: VecDeque::new(),
            undo: Vec::new(),
            ephemerals: BTreeSet::new(),
            digest: tree.digest(),
            digest_before: tree.digest(),
            size_changes: VecDeque::new(),
            growth: 0,
            new_size_changes: 0,
            quotas: PendingQuotaZnodeStates::default(),
        }
    }

    /// Returns the digest that the tree will have once all proposals are applied.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the value of [`DataTree::approximate_data_size`] once all proposals are applied, in bytes.
    pub fn data_size(&self, tree: &DataTree) -> u64 {
        tree.approximate_data_size().saturating_add_signed(self.growth)
    }

    /// Returns the pending state of the znode at `path`, or `None` if it will not exist.
    pub fn node(&self, tree: &DataTree, path: &str) -> Option<PendingZnodeState> {
        let path = internal_path(path);
        match self.find(path) {
            Some(key) => self.entries.get(key)?.node.as_ref().map(|node| node.state.clone()),
            None => tree
                .arena
                .find(path)
                .and_then(|slot| tree.arena.get(slot))
                .map(|node| PendingZnodeState::from_applied(tree, node)),
        }
    }

    /// Returns the number of pending changes, which determines the cost of [`PendingTreeOverlay::created_below`].
    pub fn change_count(&self) -> usize {
        self.by_zxid.len()
    }

    /// Returns the descendants of `root` that will exist but are not in `tree`, grouped by their parent's path. `root`
    /// must not be `/`.
    pub fn created_below(&self, tree: &DataTree, root: &str) -> BTreeMap<&str, Vec<&str>> {
        let mut created: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        // Iterate over `by_zxid`, because the slab may have many vacant slots. An entry can be listed there several
        // times, so take only the record with the entry's current zxid.
        for entry in self.by_zxid.iter().filter_map(|(zxid, key)| self.entries.get(*key).filter(|it| it.zxid == *zxid))
        {
            let is_below = entry.path.strip_prefix(root).is_some_and(|rest| rest.starts_with('/'));
            if is_below && entry.node.is_some() && tree.node(&entry.path).is_none() {
                created.entry(path::parent(&entry.path)).or_default().push(&entry.path);
            }
        }
        created
    }

    /// Starts a new write, whose changes can be rolled back.
    pub fn begin(&mut self) {
        self.undo.clear();
        self.digest_before = self.digest;
        self.new_size_changes = 0;
        self.quotas.begin();
    }

    /// Undoes all changes since [`PendingTreeOverlay::begin`].
    pub fn roll_back(&mut self) {
        for OverlayUndoRecord { key, entry } in std::mem::take(&mut self.undo).into_iter().rev() {
            self.by_zxid.pop_back();
            match entry {
                Some((zxid, node)) => {
                    self.put(key, node);
                    if let Some(entry) = self.entries.get_mut(key) {
                        entry.zxid = zxid;
                    }
                }
                None => self.remove_entry(key),
            }
        }
        self.digest = self.digest_before;
        self.quotas.roll_back();
        for _ in 0..std::mem::take(&mut self.new_size_changes) {
            self.growth -= self.size_changes.pop_back().map_or(0, |(_, bytes)| bytes);
        }
    }

    /// Records the effect of a validated transaction. For a multi, call this once for each operation.
    pub fn stage(&mut self, tree: &DataTree, header: &TxnHeader, txn: &Txn) {
        let mut writer = PendingTreeOverlayWriter { pending: self, tree, zxid: header.zxid };
        // Errors can be ignored, because validation has already rejected invalid transactions.
        if let Ok(TreeOpEffect::Deleted(at)) = effect::execute(&mut writer, header, txn) {
            writer.remove(at);
        }
    }

    /// Records the deletion of a closing session's ephemeral znodes, and returns their paths in sorted order.
    pub fn stage_close(&mut self, tree: &DataTree, zxid: Zxid, session: i64) -> Vec<String> {
        let unchanged = self.unchanged_ephemerals(tree, session);
        let mut paths: Vec<String> = unchanged.chain(self.changed_ephemerals(session).map(str::to_owned)).collect();
        paths.sort_unstable();
        let mut writer = PendingTreeOverlayWriter { pending: self, tree, zxid };
        for path in &paths {
            if let Ok(at) = effect::delete(&mut writer, zxid, path) {
                writer.remove(at);
            }
        }
        paths
    }

    /// Returns the paths of the session's ephemeral znodes that no pending proposal changes, in unspecified order.
    pub fn unchanged_ephemerals<'a>(&'a self, tree: &'a DataTree, session: i64) -> impl Iterator<Item = String> + 'a {
        tree.ephemerals(session).filter(|path| self.find(path).is_none())
    }

    /// Drops the changes up to and including `zxid`, which the tree now contains.
    pub fn applied(&mut self, zxid: Zxid) {
        self.quotas.applied(zxid);
        if zxid >= self.last_recount {
            self.by_path = None;
        }
        while let Some((_, bytes)) = self.size_changes.pop_front_if(|(of, _)| *of <= zxid) {
            self.growth -= bytes;
        }
        while let Some((of, key)) = self.by_zxid.pop_front_if(|(of, _)| *of <= zxid) {
            // Keep the entry if a later proposal also changes it.
            if self.entries.get(key).is_some_and(|entry| entry.zxid == of) {
                self.remove_entry(key);
            }
        }
    }

    /// Returns the paths of the session's ephemeral znodes that have an entry in the overlay.
    fn changed_ephemerals(&self, session: i64) -> impl Iterator<Item = &str> {
        let keys = self.ephemerals.range((session, 0)..=(session, usize::MAX));
        keys.filter_map(|(_, key)| self.entries.get(*key)).map(|entry| &*entry.path)
    }

    fn find(&self, path: &str) -> Option<usize> {
        let is_at = |key: &usize| self.entries.get(*key).is_some_and(|entry| &*entry.path == path);
        self.index.find(self.hasher.hash_one(path), is_at).copied()
    }

    /// Adds an empty entry for a path that has none, and returns its key.
    fn add(&mut self, path: &str, zxid: Zxid) -> usize {
        let hash = self.hasher.hash_one(path);
        let key = self.entries.insert(PendingPathState { path: path.into(), hash, zxid, node: None });
        self.index.insert_unique(hash, key, |key| self.entries.get(*key).map_or(0, |entry| entry.hash));
        if let Some(by_path) = &mut self.by_path {
            by_path.insert(path.to_owned(), key);
        }
        self.undo.push(OverlayUndoRecord { key, entry: None });
        self.by_zxid.push_back((zxid, key));
        key
    }

    /// Saves an entry in the undo log before the proposal `zxid` first changes it.
    fn touch(&mut self, key: usize, zxid: Zxid) {
        if let Some(entry) = self.entries.get_mut(key)
            && entry.zxid != zxid
        {
            let before = std::mem::replace(&mut entry.zxid, zxid);
            self.undo.push(OverlayUndoRecord { key, entry: Some((before, entry.node.clone())) });
            self.by_zxid.push_back((zxid, key));
        }
    }

    /// Replaces an entry's znode and returns the previous one, keeping `ephemerals` up to date.
    fn put(&mut self, key: usize, node: Option<PendingZnodeWithDigest>) -> Option<PendingZnodeWithDigest> {
        let owner = |node: Option<&PendingZnodeWithDigest>| match NodeKind::of_owner(node?.state.stat.ephemeral_owner) {
            NodeKind::Ephemeral(session) => Some(session),
            NodeKind::Persistent | NodeKind::Container | NodeKind::Ttl { .. } => None,
        };
        let entry = self.entries.get_mut(key)?;
        if let Some(session) = owner(entry.node.as_ref()) {
            self.ephemerals.remove(&(session, key));
        }
        if let Some(session) = owner(node.as_ref()) {
            self.ephemerals.insert((session, key));
        }
        std::mem::replace(&mut entry.node, node)
    }

    fn remove_entry(&mut self, key: usize) {
        self.put(key, None);
        let Some(entry) = self.entries.try_remove(key) else { return };
        if let Some(by_path) = &mut self.by_path {
            by_path.remove(&*entry.path);
        }
        if let Ok(handle) = self.index.find_entry(entry.hash, |other| *other == key) {
            handle.remove();
        }
    }
}

/// A `TxnApplyTarget` that records one proposal's changes in the overlay.
struct PendingTreeOverlayWriter<'a> {
    pending: &'a mut PendingTreeOverlay,
    tree: &'a DataTree,
    zxid: Zxid,
}

/// A reference to a znode in the overlay or in the underlying tree.
#[derive(Debug, Clone, Copy)]
enum OverlayNodeRef {
    /// The key of an overlay entry.
    Changed(usize),
    /// A slot in the tree. The znode may have been copied into the overlay since the lookup.
    Applied(u32),
}

impl PendingTreeOverlayWriter<'_> {
    /// Returns the key of the overlay entry for a znode that is about to change, copying the znode from the tree if
    /// needed.
    fn entry_for_update(&mut self, at: NodeHandleWithPath<'_, OverlayNodeRef>) -> Option<usize> {
        let found = match at.handle {
            OverlayNodeRef::Changed(key) => Some(key),
            OverlayNodeRef::Applied(_) => self.pending.find(at.path),
        };
        if let Some(key) = found {
            self.pending.touch(key, self.zxid);
            return found;
        }
        let OverlayNodeRef::Applied(slot) = at.handle else { return None };
        let arena = &self.tree.arena;
        let node = arena.get(slot)?;
        let key = self.pending.add(at.path, self.zxid);
        let state = PendingZnodeState::from_applied(self.tree, node);
        self.pending.put(
            key,
            Some(PendingZnodeWithDigest { state, body_crc: arena.body_crc(node), digest: arena.digest(node) }),
        );
        Some(key)
    }

    fn change(&mut self, at: NodeHandleWithPath<'_, OverlayNodeRef>, change: impl FnOnce(&mut PendingZnodeWithDigest)) {
        let Some(entry) = self.entry_for_update(at).and_then(|key| self.pending.entries.get_mut(key)) else { return };
        let Some(node) = &mut entry.node else { return };
        let before = node.digest;
        change(node);
        node.digest = digest::with_stat(at.path, node.body_crc, &node.state.stat);
        self.pending.digest = self.pending.digest.wrapping_sub(before).wrapping_add(node.digest);
    }

    fn remove(&mut self, at: NodeHandleWithPath<'_, OverlayNodeRef>) {
        let Some(key) = self.entry_for_update(at) else { return };
        if let Some(node) = self.pending.put(key, None) {
            self.pending.digest = self.pending.digest.wrapping_sub(node.digest);
            self.resize(at.path.len() + node.state.data_length, 0);
            self.count_deleted(at.path, node.state.data_length);
        }
        if let Some((path, _)) = path::split(at.path)
            && let Some(handle) = self.find(path)
        {
            self.count_children(NodeHandleWithPath { handle, path }, |children| children.saturating_sub(1));
        }
    }

    /// Records that a znode's share of the data size changes from `before` to `after` bytes.
    fn resize(&mut self, before: usize, after: usize) {
        let bytes = after as i64 - before as i64;
        if bytes != 0 {
            self.pending.size_changes.push_back((self.zxid, bytes));
            self.pending.growth += bytes;
            self.pending.new_size_changes += 1;
        }
    }

    /// Updates a parent's child count. The count is not part of the digest.
    fn count_children(&mut self, parent: NodeHandleWithPath<'_, OverlayNodeRef>, count: impl FnOnce(u32) -> u32) {
        if let Some(parent) = self.entry_for_update(parent)
            && let Some(PendingPathState { node: Some(parent), .. }) = self.pending.entries.get_mut(parent)
        {
            parent.state.children = count(parent.state.children);
        }
    }
}

impl TxnApplyTarget for PendingTreeOverlayWriter<'_> {
    type NodeHandle = OverlayNodeRef;

    fn find(&self, path: &str) -> Option<OverlayNodeRef> {
        match self.pending.find(path) {
            Some(key) => self.pending.entries.get(key)?.node.as_ref().map(|_| OverlayNodeRef::Changed(key)),
            None => self.tree.arena.find(path).map(OverlayNodeRef::Applied),
        }
    }

    fn insert(&mut self, new: NewZnodeContents<'_, OverlayNodeRef>) -> OverlayNodeRef {
        let NewZnodeContents { path, parent, data, acl, stat } = new;
        let parent_path = path::split(path).map_or("", |(parent, _)| parent);
        self.count_children(NodeHandleWithPath { handle: parent, path: parent_path }, |children| children + 1);
        let key = match self.pending.find(path) {
            Some(key) => {
                self.pending.touch(key, self.zxid);
                key
            }
            None => self.pending.add(path, self.zxid),
        };
        let body_crc = digest::body_crc(path, data);
        let digest = digest::with_stat(path, body_crc, &stat);
        let open = self.tree.acls.get(AclTableIndex::OPEN);
        let acl = if **open == *acl { Arc::clone(open) } else { acl.into() };
        let state = PendingZnodeState { stat, children: 0, acl, data_length: data.map_or(0, <[u8]>::len) };
        self.resize(0, path.len() + state.data_length);
        self.pending.put(key, Some(PendingZnodeWithDigest { state, body_crc, digest }));
        self.pending.digest = self.pending.digest.wrapping_add(digest);
        self.count_created(path, data);
        OverlayNodeRef::Changed(key)
    }

    fn update_stat(&mut self, at: NodeHandleWithPath<'_, OverlayNodeRef>, change: impl FnOnce(&mut StatPersisted)) {
        self.change(at, |node| change(&mut node.state.stat));
    }

    fn set_data(
        &mut self,
        at: NodeHandleWithPath<'_, OverlayNodeRef>,
        data: Option<&[u8]>,
        change: impl FnOnce(&mut StatPersisted),
    ) {
        let after = data.map_or(0, <[u8]>::len);
        let mut before = after;
        self.change(at, |node| {
            node.body_crc = digest::body_crc(at.path, data);
            before = std::mem::replace(&mut node.state.data_length, after);
            change(&mut node.state.stat);
        });
        self.resize(before, after);
        self.count_data_change(at.path, before, data);
    }

    fn set_acl(&mut self, at: NodeHandleWithPath<'_, OverlayNodeRef>, acl: &[Acl]) {
        self.change(at, |node| node.state.acl = acl.into());
    }
}

#[cfg(test)]
mod tests;
