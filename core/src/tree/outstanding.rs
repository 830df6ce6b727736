//! The tree as it will be when everything proposed is applied (protocol §7.2): what writes are validated against. It holds the znodes
//! that proposals change, and looks at the tree for all others. What a transaction does is said in `effect`, here as there.

use std::collections::{BTreeSet, VecDeque};
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashTable;
use slab::Slab;

use super::acl_table::AclKey;
use super::effect::NewNode;
use super::effect::{self, At, Effect, Znodes, root_is_empty};
use super::node::{Node as Applied, NodeKind};
use super::{DataTree, digest};
use crate::wire::txn::{Txn, TxnHeader};
use crate::wire::{Acl, StatPersisted, Zxid, path};

/// A znode as it will be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Foreseen {
    /// Its Stat, as it is stored.
    pub stat: StatPersisted,
    /// Number of children.
    pub children: u32,
    /// Its access list.
    pub acl: Arc<[Acl]>,
    /// Bytes of its data.
    pub data_length: usize,
}

impl Foreseen {
    fn of(tree: &DataTree, node: &Applied) -> Self {
        Foreseen {
            stat: node.stat(),
            children: node.children().len() as u32,
            acl: Arc::clone(tree.acls.get(node.acl)),
            data_length: node.data_length().unwrap_or(0),
        }
    }
}

/// A znode that proposals change.
#[derive(Debug, Clone)]
struct Node {
    seen: Foreseen,
    body_crc: u32,
    digest: u64,
}

/// What will be at a path.
#[derive(Debug)]
struct Entry {
    path: Box<str>,
    /// Of the path.
    hash: u64,
    /// The newest proposal that changes it.
    zxid: Zxid,
    /// Nothing, once it is deleted.
    node: Option<Node>,
}

/// What an entry was before a write.
#[derive(Debug)]
struct Before {
    key: usize,
    /// Nothing when there was no entry.
    entry: Option<(Zxid, Option<Node>)>,
}

/// What is proposed and not yet applied.
#[derive(Debug)]
pub struct Outstanding {
    entries: Slab<Entry>,
    index: HashTable<usize>,
    hasher: FixedState,
    /// The entries' keys in the order of their proposals; once for each proposal.
    by_zxid: VecDeque<(Zxid, usize)>,
    /// Of the write that is being validated.
    undo: Vec<Before>,
    /// The ephemeral znodes among the entries, by their sessions.
    ephemerals: BTreeSet<(i64, usize)>,
    digest: u64,
    /// The digest before the write that is being validated.
    digest_before: u64,
}

impl Outstanding {
    /// Nothing is proposed over this tree.
    pub fn over(tree: &DataTree) -> Self {
        Outstanding {
            entries: Slab::new(),
            index: HashTable::new(),
            hasher: tree.arena.hasher(),
            by_zxid: VecDeque::new(),
            undo: Vec::new(),
            ephemerals: BTreeSet::new(),
            digest: tree.digest(),
            digest_before: tree.digest(),
        }
    }

    /// The digest of the tree after everything proposed.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The znode at a path, or `None` when there will be none.
    pub fn node(&self, tree: &DataTree, path: &str) -> Option<Foreseen> {
        let path = root_is_empty(path);
        match self.find(path) {
            Some(key) => self.entries.get(key)?.node.as_ref().map(|node| node.seen.clone()),
            None => tree.arena.find(path).and_then(|slot| tree.arena.get(slot)).map(|node| Foreseen::of(tree, node)),
        }
    }

    /// Starts a write whose changes can be taken back.
    pub fn begin(&mut self) {
        self.undo.clear();
        self.digest_before = self.digest;
    }

    /// Takes back everything since [`Outstanding::begin`].
    pub fn roll_back(&mut self) {
        for Before { key, entry } in std::mem::take(&mut self.undo).into_iter().rev() {
            self.by_zxid.pop_back();
            match entry {
                Some((zxid, node)) => {
                    self.put(key, node);
                    if let Some(entry) = self.entries.get_mut(key) {
                        entry.zxid = zxid;
                    }
                }
                None => self.forget(key),
            }
        }
        self.digest = self.digest_before;
    }

    /// Does what a transaction will do, one that was checked and is not a multi: of that, each operation by itself.
    pub fn foresee(&mut self, tree: &DataTree, header: &TxnHeader, txn: &Txn) {
        let mut ahead = Ahead { pending: self, tree, zxid: header.zxid };
        // What does not fit was refused before.
        if let Ok(Effect::Deleted(at)) = effect::carry_out(&mut ahead, header, txn) {
            ahead.remove(at);
        }
    }

    /// Deletes the session's ephemeral znodes, as its end will, and returns their paths in order.
    pub fn foresee_close(&mut self, tree: &DataTree, zxid: Zxid, session: i64) -> Vec<String> {
        let unchanged = self.unchanged_ephemerals(tree, session);
        let mut paths: Vec<String> = unchanged.chain(self.own(session).map(str::to_owned)).collect();
        paths.sort_unstable();
        let mut ahead = Ahead { pending: self, tree, zxid };
        for path in &paths {
            if let Ok(at) = effect::delete(&mut ahead, zxid, path) {
                ahead.remove(at);
            }
        }
        paths
    }

    /// The paths of those of the session's ephemeral znodes that no proposal changes, in no particular order.
    pub fn unchanged_ephemerals<'a>(&'a self, tree: &'a DataTree, session: i64) -> impl Iterator<Item = String> + 'a {
        tree.ephemerals(session).filter(|path| self.find(path).is_none())
    }

    /// Everything up to `zxid` is applied: the tree says it now.
    pub fn applied(&mut self, zxid: Zxid) {
        while let Some((of, key)) = self.by_zxid.pop_front_if(|(of, _)| *of <= zxid) {
            // Another proposal changes it as well: that comes later in the line.
            if self.entries.get(key).is_some_and(|entry| entry.zxid == of) {
                self.forget(key);
            }
        }
    }

    /// The paths of a session's ephemeral znodes among the entries.
    fn own(&self, session: i64) -> impl Iterator<Item = &str> {
        let keys = self.ephemerals.range((session, 0)..=(session, usize::MAX));
        keys.filter_map(|(_, key)| self.entries.get(*key)).map(|entry| &*entry.path)
    }

    fn find(&self, path: &str) -> Option<usize> {
        let is_at = |key: &usize| self.entries.get(*key).is_some_and(|entry| &*entry.path == path);
        self.index.find(self.hasher.hash_one(path), is_at).copied()
    }

    /// An entry for a path that has none, where nothing is yet.
    fn add(&mut self, path: &str, zxid: Zxid) -> usize {
        let hash = self.hasher.hash_one(path);
        let key = self.entries.insert(Entry { path: path.into(), hash, zxid, node: None });
        self.index.insert_unique(hash, key, |key| self.entries.get(*key).map_or(0, |entry| entry.hash));
        self.undo.push(Before { key, entry: None });
        self.by_zxid.push_back((zxid, key));
        key
    }

    /// A proposal is about to change an entry.
    fn touch(&mut self, key: usize, zxid: Zxid) {
        if let Some(entry) = self.entries.get_mut(key)
            && entry.zxid != zxid
        {
            let before = std::mem::replace(&mut entry.zxid, zxid);
            self.undo.push(Before { key, entry: Some((before, entry.node.clone())) });
            self.by_zxid.push_back((zxid, key));
        }
    }

    /// Puts what will be there into an entry, and returns what would have been.
    fn put(&mut self, key: usize, node: Option<Node>) -> Option<Node> {
        let owner = |node: Option<&Node>| match NodeKind::of_owner(node?.seen.stat.ephemeral_owner) {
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

    fn forget(&mut self, key: usize) {
        self.put(key, None);
        let Some(entry) = self.entries.try_remove(key) else { return };
        if let Ok(place) = self.index.find_entry(entry.hash, |other| *other == key) {
            place.remove();
        }
    }
}

/// The znodes as a proposal changes them.
struct Ahead<'a> {
    pending: &'a mut Outstanding,
    tree: &'a DataTree,
    zxid: Zxid,
}

/// Where a znode was found.
#[derive(Debug, Clone, Copy)]
enum Place {
    /// Among the entries.
    Changed(usize),
    /// In the tree. It may have got an entry since.
    Applied(u32),
}

impl Ahead<'_> {
    /// The entry of a znode that is about to be changed.
    fn own(&mut self, at: At<'_, Place>) -> Option<usize> {
        let found = match at.place {
            Place::Changed(key) => Some(key),
            Place::Applied(_) => self.pending.find(at.path),
        };
        if let Some(key) = found {
            self.pending.touch(key, self.zxid);
            return found;
        }
        let Place::Applied(slot) = at.place else { return None };
        let arena = &self.tree.arena;
        let node = arena.get(slot)?;
        let key = self.pending.add(at.path, self.zxid);
        let seen = Foreseen::of(self.tree, node);
        self.pending.put(key, Some(Node { seen, body_crc: arena.body_crc(node), digest: arena.digest(node) }));
        Some(key)
    }

    fn change(&mut self, at: At<'_, Place>, change: impl FnOnce(&mut Node)) {
        let Some(entry) = self.own(at).and_then(|key| self.pending.entries.get_mut(key)) else { return };
        let Some(node) = &mut entry.node else { return };
        let before = node.digest;
        change(node);
        node.digest = digest::with_stat(at.path, node.body_crc, &node.seen.stat);
        self.pending.digest = self.pending.digest.wrapping_sub(before).wrapping_add(node.digest);
    }

    fn remove(&mut self, at: At<'_, Place>) {
        let Some(key) = self.own(at) else { return };
        if let Some(node) = self.pending.put(key, None) {
            self.pending.digest = self.pending.digest.wrapping_sub(node.digest);
        }
        if let Some((path, _)) = path::split(at.path)
            && let Some(place) = self.find(path)
        {
            self.count_children(At { place, path }, |children| children.saturating_sub(1));
        }
    }

    /// The number of children is in no digest.
    fn count_children(&mut self, parent: At<'_, Place>, count: impl FnOnce(u32) -> u32) {
        if let Some(parent) = self.own(parent)
            && let Some(Entry { node: Some(parent), .. }) = self.pending.entries.get_mut(parent)
        {
            parent.seen.children = count(parent.seen.children);
        }
    }
}

impl Znodes for Ahead<'_> {
    type Place = Place;

    fn find(&self, path: &str) -> Option<Place> {
        match self.pending.find(path) {
            Some(key) => self.pending.entries.get(key)?.node.as_ref().map(|_| Place::Changed(key)),
            None => self.tree.arena.find(path).map(Place::Applied),
        }
    }

    fn insert(&mut self, new: NewNode<'_, Place>) -> Place {
        let NewNode { path, parent, data, acl, stat } = new;
        let parent_path = path::split(path).map_or("", |(parent, _)| parent);
        self.count_children(At { place: parent, path: parent_path }, |children| children + 1);
        let key = match self.pending.find(path) {
            Some(key) => {
                self.pending.touch(key, self.zxid);
                key
            }
            None => self.pending.add(path, self.zxid),
        };
        let body_crc = digest::body_crc(path, data);
        let digest = digest::with_stat(path, body_crc, &stat);
        let open = self.tree.acls.get(AclKey::OPEN);
        let acl = if **open == *acl { Arc::clone(open) } else { acl.into() };
        let seen = Foreseen { stat, children: 0, acl, data_length: data.map_or(0, <[u8]>::len) };
        self.pending.put(key, Some(Node { seen, body_crc, digest }));
        self.pending.digest = self.pending.digest.wrapping_add(digest);
        Place::Changed(key)
    }

    fn restat(&mut self, at: At<'_, Place>, change: impl FnOnce(&mut StatPersisted)) {
        self.change(at, |node| change(&mut node.seen.stat));
    }

    fn rewrite(&mut self, at: At<'_, Place>, data: Option<&[u8]>, change: impl FnOnce(&mut StatPersisted)) {
        self.change(at, |node| {
            node.body_crc = digest::body_crc(at.path, data);
            node.seen.data_length = data.map_or(0, <[u8]>::len);
            change(&mut node.seen.stat);
        });
    }

    fn permit(&mut self, at: At<'_, Place>, acl: &[Acl]) {
        self.change(at, |node| node.seen.acl = acl.into());
    }
}

#[cfg(test)]
mod tests;
