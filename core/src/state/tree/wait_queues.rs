//! An index of ephemeral sequential znodes by parent, which finds contended locks without a walk of the tree.

use std::collections::{BTreeMap, BTreeSet};

use super::DataTree;
use super::node::{NodeKind, NodeRef, StoredNode};

/// The number of digits in a sequence number.
const SEQUENCE_DIGITS: usize = 10;

/// An index of the ephemeral sequential znodes by parent, in queue order. A parent with two or more of them may be a
/// lock with waiters.
#[derive(Debug, Default)]
pub(super) struct EphemeralSequentialIndex {
    /// The parent's slot, the [`queue_position`], the creation zxid and the slot of each ephemeral sequential znode.
    entries: BTreeSet<(u32, i32, i64, u32)>,
    /// The number of entries of each parent that has two or more.
    contended: BTreeMap<u32, usize>,
}

impl EphemeralSequentialIndex {
    /// Indexes `node`, if it is ephemeral and its path ends in a sequence number.
    pub(super) fn add(&mut self, path: &str, node: &StoredNode, slot: u32) {
        if is_entry(path, node)
            && self.entries.insert((node.parent, queue_position(path), node.czxid().0, slot))
            && self.slots(node.parent).nth(1).is_some()
        {
            *self.contended.entry(node.parent).or_insert(1) += 1;
        }
    }

    pub(super) fn remove(&mut self, path: &str, node: &StoredNode, slot: u32) {
        if is_entry(path, node)
            && self.entries.remove(&(node.parent, queue_position(path), node.czxid().0, slot))
            && let Some(length) = self.contended.get_mut(&node.parent)
        {
            *length -= 1;
            if *length < 2 {
                self.contended.remove(&node.parent);
            }
        }
    }

    fn slots(&self, parent: u32) -> impl Iterator<Item = u32> {
        self.entries.range((parent, 0, i64::MIN, 0)..=(parent, i32::MAX, i64::MAX, u32::MAX)).map(|entry| entry.3)
    }
}

fn is_entry(path: &str, node: &StoredNode) -> bool {
    matches!(node.kind(), NodeKind::Ephemeral(_))
        && path.as_bytes().last_chunk::<SEQUENCE_DIGITS>().is_some_and(|end| end.iter().all(u8::is_ascii_digit))
}

/// Returns the number at the end of `path`, or `i32::MAX` unless that is exactly ten digits that fit an `i32`.
///
/// The creation zxid alone does not give the order of a queue: a downgraded lock is a new znode with its old number.
fn queue_position(path: &str) -> i32 {
    let digits = &path[path.trim_end_matches(|c: char| c.is_ascii_digit()).len()..];
    digits.parse().ok().filter(|_| digits.len() == SEQUENCE_DIGITS).unwrap_or(i32::MAX)
}

impl DataTree {
    /// Returns the znodes that have at least two ephemeral sequential children, each with an opaque key that does not
    /// change while the znode exists. They come in ascending key order, starting at the key `from`.
    pub fn wait_queues(&self, from: u32) -> impl Iterator<Item = (u32, NodeRef<'_>)> {
        let slots = self.wait_queues.contended.range(from..);
        slots.filter_map(|(slot, _)| Some((*slot, NodeRef::new(self, self.arena.get(*slot)?))))
    }

    /// Returns the length of [`DataTree::wait_queue`] without iterating over it, or `None` if it is less than two.
    pub fn wait_queue_len(&self, key: u32) -> Option<usize> {
        self.wait_queues.contended.get(&key).copied()
    }

    /// Returns the ephemeral sequential children of a znode in queue order, each with its name. `key` identifies the
    /// znode, as returned by `wait_queues`.
    pub fn wait_queue(&self, key: u32) -> impl Iterator<Item = (&str, NodeRef<'_>)> {
        let nodes = self.wait_queues.slots(key).filter_map(|slot| self.arena.get(slot));
        nodes.map(|node| (self.arena.name(node), NodeRef::new(self, node)))
    }
}
