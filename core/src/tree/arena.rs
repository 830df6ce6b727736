//! Slots for nodes, their names and data, and the index from full path to slot. It never knows what a node means.
//!
//! A node knows its own name and its parent's slot. Its path is put together where somebody asks for it; to find a node by its path, the
//! index has the path's hash, and the names up to the root are compared.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use super::bodies::Bodies;
use super::body::Body;
use super::digest;
use super::node::Node;

/// The root's slot: the first node inserted, and it is never removed.
pub(super) const ROOT: u32 = 0;
/// The parent of the root.
pub(super) const NO_SLOT: u32 = u32::MAX;

/// Slots are allocated in chunks, so that a growing tree never copies itself while a writer waits.
const CHUNK_BITS: u32 = 12;
const CHUNK: usize = 1 << CHUNK_BITS;

/// The index is so many tables, each for a part of the hashes: one of them grows at a time, and no writer waits for all.
const TABLE_BITS: u32 = 8;

/// Nodes by slot and by path.
#[derive(Debug)]
pub(super) struct Arena {
    chunks: Vec<Vec<Option<Node>>>,
    free: Vec<u32>,
    bodies: Bodies,
    index: Vec<HashTable<Entry>>,
    len: usize,
    hasher: FixedState,
}

/// The hash is kept beside the slot: a growing index rehashes without touching the nodes, and a lookup seldom compares
/// more than one path.
#[derive(Debug, Clone, Copy)]
struct Entry {
    hash: u32,
    slot: u32,
}

impl Arena {
    pub(super) fn new(seed: u64) -> Self {
        Arena {
            chunks: Vec::new(),
            free: Vec::new(),
            bodies: Bodies::default(),
            index: (0..1 << TABLE_BITS).map(|_| HashTable::new()).collect(),
            len: 0,
            hasher: FixedState::with_seed(seed),
        }
    }

    /// How paths are scattered here, for other tables of them.
    pub(super) fn hasher(&self) -> FixedState {
        self.hasher.clone()
    }

    /// Number of nodes.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn find(&self, path: &str) -> Option<u32> {
        let hash = self.hash(path);
        self.index[table(hash)].find(spread(hash), |entry| self.is_at(*entry, hash, path)).map(|entry| entry.slot)
    }

    pub(super) fn get(&self, slot: u32) -> Option<&Node> {
        self.chunks.get((slot >> CHUNK_BITS) as usize)?.get(slot as usize & (CHUNK - 1))?.as_ref()
    }

    pub(super) fn get_mut(&mut self, slot: u32) -> Option<&mut Node> {
        self.chunks.get_mut((slot >> CHUNK_BITS) as usize)?.get_mut(slot as usize & (CHUNK - 1))?.as_mut()
    }

    /// Stores a node whose path is not in the index yet, with its data, and returns its slot.
    pub(super) fn insert(&mut self, path: &str, data: Option<&[u8]>, mut node: Node) -> u32 {
        let body = Body { crc: digest::body_crc(path, data), name: name(path), data: data.unwrap_or_default() };
        let place = self.bodies.take(body.bytes());
        body.write(self.bodies.get_mut(place));
        node.set_body(place, data);
        let hash = self.hash(path);
        let slot = self.free.pop().unwrap_or_else(|| self.grow());
        self.chunks[(slot >> CHUNK_BITS) as usize][slot as usize & (CHUNK - 1)] = Some(node);
        self.index[table(hash)].insert_unique(spread(hash), Entry { hash, slot }, |entry| spread(entry.hash));
        self.len += 1;
        slot
    }

    /// Takes the node out of its slot, which the next insert may use again. `path` is its own.
    pub(super) fn remove(&mut self, slot: u32, path: &str) -> Option<Node> {
        let cell = self.chunks.get_mut((slot >> CHUNK_BITS) as usize)?.get_mut(slot as usize & (CHUNK - 1))?;
        let node = cell.take()?;
        let hash = self.hash(path);
        if let Ok(entry) = self.index[table(hash)].find_entry(spread(hash), |entry| entry.slot == slot) {
            entry.remove();
        }
        self.bodies.free(node.body());
        self.free.push(slot);
        self.len -= 1;
        Some(node)
    }

    /// Replaces a node's data. `path` is its own.
    pub(super) fn rewrite(&mut self, slot: u32, path: &str, data: Option<&[u8]>) {
        let Some(mut place) = self.get(slot).map(Node::body) else { return };
        let body = Body { crc: digest::body_crc(path, data), name: name(path), data: data.unwrap_or_default() };
        // The common case, a value replaced by one of about the same length, stays where it is.
        if !self.bodies.fits(place, body.bytes()) {
            self.bodies.free(place);
            place = self.bodies.take(body.bytes());
        }
        body.write(self.bodies.get_mut(place));
        if let Some(node) = self.get_mut(slot) {
            node.set_body(place, data);
        }
    }

    /// The last part of a node's path; empty for the root.
    pub(super) fn name(&self, node: &Node) -> &str {
        std::str::from_utf8(self.body(node).name).unwrap_or_default()
    }

    pub(super) fn data(&self, node: &Node) -> Option<&[u8]> {
        self.body(node).data.get(..node.data_length()?)
    }

    /// The full path; empty for the root.
    pub(super) fn path(&self, node: &Node) -> String {
        let up =
            || std::iter::successors(Some(node), |node| self.get(node.parent)).filter(|node| node.parent != NO_SLOT);
        let mut path = vec![b'/'; up().map(|node| self.body(node).name.len() + 1).sum()];
        let mut end = path.len();
        for name in up().map(|node| self.body(node).name) {
            path[end - name.len()..end].copy_from_slice(name);
            end -= name.len() + 1;
        }
        String::from_utf8(path).unwrap_or_default()
    }

    /// The node's part of the tree's digest.
    pub(super) fn digest(&self, node: &Node) -> u64 {
        if node.is_system { 0 } else { digest::of_stat(self.body(node).crc, &node.stat()) }
    }

    /// CRC-32 of the node's path and data.
    pub(super) fn body_crc(&self, node: &Node) -> u32 {
        self.body(node).crc
    }

    fn body(&self, node: &Node) -> Body<'_> {
        Body::read(self.bodies.get(node.body()))
    }

    fn grow(&mut self) -> u32 {
        if self.chunks.last().is_none_or(|chunk| chunk.len() == CHUNK) {
            self.chunks.push(Vec::with_capacity(CHUNK));
        }
        let chunk = self.chunks.len() - 1;
        self.chunks[chunk].push(None);
        (chunk << CHUNK_BITS | (self.chunks[chunk].len() - 1)) as u32
    }

    fn hash(&self, path: &str) -> u32 {
        (self.hasher.hash_one(path) >> 32) as u32
    }

    /// Compares the names from the last one up to the root.
    fn is_at(&self, entry: Entry, hash: u32, path: &str) -> bool {
        let (mut slot, mut left) = (entry.slot, path.as_bytes());
        if entry.hash != hash {
            return false;
        }
        while slot != ROOT {
            let Some(node) = self.get(slot) else { return false };
            let name = self.body(node).name;
            let Some((above, last)) = left.len().checked_sub(name.len()).and_then(|at| left.split_at_checked(at))
            else {
                return false;
            };
            let [above @ .., b'/'] = above else { return false };
            if last != name {
                return false;
            }
            (slot, left) = (node.parent, above);
        }
        left.is_empty()
    }
}

/// The last part of a path, in bytes.
fn name(path: &str) -> &[u8] {
    crate::wire::path::name(path).as_bytes()
}

/// The tables share the hashes by their highest bits.
fn table(hash: u32) -> usize {
    (hash >> (u32::BITS - TABLE_BITS)) as usize
}

/// A table takes its buckets from the low bits and its tags from the highest: both must depend on all 32 bits kept.
fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
