//! An index of the slots that hold ephemeral, container and TTL znodes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::node::NodeKind;

/// The position of a scan over container and TTL znodes. It stays valid if the tree changes between steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReaperCursor {
    /// The scan is at a container znode.
    Container(
        /// The znode's slot.
        u32,
    ),
    /// The scan is at a TTL znode. These are visited after all containers.
    Ttl(
        /// The znode's slot.
        u32,
    ),
}

/// The slots of ephemeral znodes (by session), containers and TTL znodes. The sets are ordered so that iteration is
/// deterministic.
#[derive(Debug, Default)]
pub(super) struct NodeKindIndex {
    ephemerals: BTreeMap<i64, BTreeSet<u32>>,
    ephemeral_count: usize,
    containers: BTreeSet<u32>,
    ttl_nodes: BTreeSet<u32>,
}

impl NodeKindIndex {
    pub(super) fn add(&mut self, kind: NodeKind, slot: u32) {
        match kind {
            NodeKind::Persistent => {}
            NodeKind::Container => {
                self.containers.insert(slot);
            }
            NodeKind::Ttl { .. } => {
                self.ttl_nodes.insert(slot);
            }
            NodeKind::Ephemeral(session) => {
                if self.ephemerals.entry(session).or_default().insert(slot) {
                    self.ephemeral_count += 1;
                }
            }
        }
    }

    pub(super) fn remove(&mut self, kind: NodeKind, slot: u32) {
        match kind {
            NodeKind::Persistent => {}
            NodeKind::Container => {
                self.containers.remove(&slot);
            }
            NodeKind::Ttl { .. } => {
                self.ttl_nodes.remove(&slot);
            }
            NodeKind::Ephemeral(session) => self.remove_ephemeral(session, slot),
        }
    }

    pub(super) fn ephemerals(&self, session: i64) -> impl Iterator<Item = u32> {
        self.ephemerals.get(&session).into_iter().flatten().copied()
    }

    /// Returns the slots of a session's ephemeral znodes that follow the slot `after`.
    pub(super) fn ephemerals_after(&self, session: i64, after: Option<u32>) -> impl Iterator<Item = u32> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.ephemerals.get(&session).into_iter().flat_map(move |slots| slots.range(range)).copied()
    }

    pub(super) fn ephemeral_count_of(&self, session: i64) -> usize {
        self.ephemerals.get(&session).map_or(0, BTreeSet::len)
    }

    pub(super) fn sessions(&self) -> impl Iterator<Item = i64> {
        self.ephemerals.keys().copied()
    }

    pub(super) fn ephemeral_count(&self) -> usize {
        self.ephemeral_count
    }

    pub(super) fn containers(&self) -> impl Iterator<Item = u32> {
        self.containers.iter().copied()
    }

    /// Returns the cursor and slot of each container and TTL znode that follows the cursor `after`.
    pub(super) fn reap_candidates(&self, after: Option<ReaperCursor>) -> impl Iterator<Item = (ReaperCursor, u32)> {
        let containers = match after {
            None => Some(Bound::Unbounded),
            Some(ReaperCursor::Container(slot)) => Some(Bound::Excluded(slot)),
            Some(ReaperCursor::Ttl(_)) => None,
        };
        let ttl_nodes = match after {
            Some(ReaperCursor::Ttl(slot)) => Bound::Excluded(slot),
            _ => Bound::Unbounded,
        };
        let containers = containers.into_iter().flat_map(|from| self.containers.range((from, Bound::Unbounded)));
        let ttl_nodes = self.ttl_nodes.range((ttl_nodes, Bound::Unbounded));
        let containers = containers.map(|slot| (ReaperCursor::Container(*slot), *slot));
        containers.chain(ttl_nodes.map(|slot| (ReaperCursor::Ttl(*slot), *slot)))
    }

    pub(super) fn ttl_nodes(&self) -> impl Iterator<Item = u32> {
        self.ttl_nodes.iter().copied()
    }

    fn remove_ephemeral(&mut self, session: i64, slot: u32) {
        let Some(slots) = self.ephemerals.get_mut(&session) else {
            return;
        };
        if slots.remove(&slot) {
            self.ephemeral_count -= 1;
        }
        if slots.is_empty() {
            self.ephemerals.remove(&session);
        }
    }
}
