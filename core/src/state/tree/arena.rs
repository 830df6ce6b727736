//! Storage for nodes, their names and their data, with an index from full path to slot.
//!
//! A node stores only its own name and its parent's slot, and full paths are built on demand. A lookup finds candidates
//! by the hash of the path, and then compares names up to the root.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use super::body::ZnodeNameAndData;
use super::body_allocator::ZnodeNameAndDataAllocator;
use super::digest;
use super::node::StoredNode;
use crate::wire::path;

/// The slot of the root, which is inserted first and never removed.
pub(super) const ROOT: u32 = 0;
/// A sentinel slot, used as the root's parent.
pub(super) const NO_SLOT: u32 = u32::MAX;

/// Slots are allocated in chunks of `2^CHUNK_BITS`, so that a write never waits for the whole arena to be copied.
const CHUNK_BITS: u32 = 12;
const CHUNK: usize = 1 << CHUNK_BITS;

/// The index is split by hash into `2^SHARD_BITS` tables, so that a write never waits for the whole index to be
/// rehashed.
const SHARD_BITS: u32 = 8;

/// The nodes of a tree, addressable by slot and by path.
#[derive(Debug)]
pub(super) struct NodeArena {
    chunks: Vec<Vec<Option<StoredNode>>>,
    free: Vec<u32>,
    bodies: ZnodeNameAndDataAllocator,
    index: Vec<HashTable<PathIndexEntry>>,
    len: usize,
    hasher: FixedState,
}

/// An entry in the path index. Storing the hash lets the index grow without reading nodes, and means that a lookup
/// rarely compares more than one path.
#[derive(Debug, Clone, Copy)]
struct PathIndexEntry {
    hash: u32,
    slot: u32,
}

impl NodeArena {
    pub(super) fn new(seed: u64) -> Self {
        NodeArena {
            chunks: Vec::new(),
            free: Vec::new(),
            bodies: ZnodeNameAndDataAllocator::default(),
            index: (0..1 << SHARD_BITS).map(|_| HashTable::new()).collect(),
            len: 0,
            hasher: FixedState::with_seed(seed),
        }
    }

    /// Returns the seeded path hasher, for use by other tables keyed by path.
    pub(super) fn hasher(&self) -> FixedState {
        self.hasher.clone()
    }

    /// Returns the number of nodes.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn find(&self, path: &str) -> Option<u32> {
        let hash = self.hash(path);
        self.index[shard_index(hash)]
            .iter_hash(spread(hash))
            .find(|entry| self.matches_path(**entry, hash, path))
            .map(|entry| entry.slot)
    }

    pub(super) fn get(&self, slot: u32) -> Option<&StoredNode> {
        self.chunks.get((slot >> CHUNK_BITS) as usize)?.get(slot as usize & (CHUNK - 1))?.as_ref()
    }

    pub(super) fn get_mut(&mut self, slot: u32) -> Option<&mut StoredNode> {
        self.chunks.get_mut((slot >> CHUNK_BITS) as usize)?.get_mut(slot as usize & (CHUNK - 1))?.as_mut()
    }

    /// Stores a node and its data, appends it to its parent's children, and returns its slot. `path` must not be in the
    /// index yet.
    pub(super) fn insert(&mut self, path: &str, data: Option<&[u8]>, mut node: StoredNode) -> u32 {
        let name = path::name(path);
        let body = ZnodeNameAndData {
            crc: digest::body_crc(path, data),
            name: name.as_bytes(),
            data: data.unwrap_or_default(),
        };
        let cell_id = self.bodies.allocate(body.encoded_len());
        body.write(self.bodies.get_mut(cell_id));
        node.set_body(cell_id, data);
        let hash = self.hash(path);
        let slot = self.free.pop().unwrap_or_else(|| self.grow());
        if let Some(parent) = self.get_mut(node.parent) {
            node.position = parent.children().len() as u32;
            parent.add_child(slot, name);
        }
        self.chunks[(slot >> CHUNK_BITS) as usize][slot as usize & (CHUNK - 1)] = Some(node);
        self.index[shard_index(hash)]
            .insert_unique(spread(hash), PathIndexEntry { hash, slot }, |entry| spread(entry.hash));
        self.len += 1;
        slot
    }

    /// Removes the node in `slot` and frees the slot for reuse. `path` must be the node's path.
    pub(super) fn remove(&mut self, slot: u32, path: &str) -> Option<StoredNode> {
        let cell = self.chunks.get_mut((slot >> CHUNK_BITS) as usize)?.get_mut(slot as usize & (CHUNK - 1))?;
        let node = cell.take()?;
        let hash = self.hash(path);
        if let Ok(entry) = self.index[shard_index(hash)].find_entry(spread(hash), |entry| entry.slot == slot) {
            entry.remove();
        }
        self.bodies.free(node.body());
        self.free.push(slot);
        self.len -= 1;
        Some(node)
    }

    /// Replaces the data of the node in `slot`. `path` must be the node's path.
    pub(super) fn set_data(&mut self, slot: u32, path: &str, data: Option<&[u8]>) {
        let Some(mut cell_id) = self.get(slot).map(StoredNode::body) else { return };
        let body = ZnodeNameAndData {
            crc: digest::body_crc(path, data),
            name: path::name(path).as_bytes(),
            data: data.unwrap_or_default(),
        };
        // In the common case the new data has a similar length, and the cell is reused.
        if !self.bodies.fits(cell_id, body.encoded_len()) {
            self.bodies.free(cell_id);
            cell_id = self.bodies.allocate(body.encoded_len());
        }
        body.write(self.bodies.get_mut(cell_id));
        if let Some(node) = self.get_mut(slot) {
            node.set_body(cell_id, data);
        }
    }

    /// Returns the last component of a node's path, which is empty for the root.
    pub(super) fn name(&self, node: &StoredNode) -> &str {
        std::str::from_utf8(self.body(node).name).unwrap_or_default()
    }

    pub(super) fn data(&self, node: &StoredNode) -> Option<&[u8]> {
        self.body(node).data.get(..node.data_length()?)
    }

    /// Builds a node's full path, which is empty for the root.
    pub(super) fn path(&self, node: &StoredNode) -> String {
        let mut path = vec![b'/'; self.names_to_root(node).map(|name| name.len() + 1).sum()];
        let mut end = path.len();
        for name in self.names_to_root(node) {
            path[end - name.len()..end].copy_from_slice(name);
            end -= name.len() + 1;
        }
        String::from_utf8(path).unwrap_or_default()
    }

    /// Returns the components of a node's path, from the last to the first.
    pub(super) fn names_to_root<'a>(&'a self, node: &'a StoredNode) -> impl Iterator<Item = &'a [u8]> {
        let up = std::iter::successors(Some(node), |node| self.get(node.parent));
        up.filter(|node| node.parent != NO_SLOT).map(|node| self.body(node).name)
    }

    /// Returns the node's contribution to the tree's digest.
    pub(super) fn digest(&self, node: &StoredNode) -> u64 {
        if node.is_system { 0 } else { digest::of_stat(self.body(node).crc, &node.stat()) }
    }

    /// Returns the CRC-32 of the node's path and data.
    pub(super) fn body_crc(&self, node: &StoredNode) -> u32 {
        self.body(node).crc
    }

    fn body(&self, node: &StoredNode) -> ZnodeNameAndData<'_> {
        ZnodeNameAndData::read(self.bodies.get(node.body()))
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

    /// Returns whether `entry` is the node at `path`, comparing names from the node up to the root.
    fn matches_path(&self, entry: PathIndexEntry, hash: u32, path: &str) -> bool {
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

/// Selects the index shard from the top bits of `hash`.
fn shard_index(hash: u32) -> usize {
    (hash >> (u32::BITS - SHARD_BITS)) as usize
}

/// Expands a 32-bit hash to 64 bits. `HashTable` uses the low bits for buckets and the top bits for tags, so both must
/// depend on all 32 input bits.
fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
