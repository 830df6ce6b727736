//! Which slots hold nodes that do not live for ever. It never knows paths.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::node::NodeKind;

/// How far a walk over the nodes that end by themselves has come; between its steps the tree may change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MortalPlace {
    /// At a container.
    Container(
        /// Its slot.
        u32,
    ),
    /// At a node with a time to live; these come behind the containers.
    Ttl(
        /// Its slot.
        u32,
    ),
}

/// Ephemerals by session, containers, and nodes with a time to live. Ordered sets, so that walks are deterministic.
#[derive(Debug, Default)]
pub(super) struct Owners {
    ephemerals: BTreeMap<i64, BTreeSet<u32>>,
    ephemeral_count: usize,
    containers: BTreeSet<u32>,
    ttl_nodes: BTreeSet<u32>,
}

impl Owners {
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

    /// Containers and nodes with a time to live, from behind a place on, each with its own.
    pub(super) fn mortals(&self, after: Option<MortalPlace>) -> impl Iterator<Item = (MortalPlace, u32)> {
        let containers = match after {
            None => Some(Bound::Unbounded),
            Some(MortalPlace::Container(slot)) => Some(Bound::Excluded(slot)),
            Some(MortalPlace::Ttl(_)) => None,
        };
        let ttl_nodes = match after {
            Some(MortalPlace::Ttl(slot)) => Bound::Excluded(slot),
            _ => Bound::Unbounded,
        };
        let containers = containers.into_iter().flat_map(|from| self.containers.range((from, Bound::Unbounded)));
        let ttl_nodes = self.ttl_nodes.range((ttl_nodes, Bound::Unbounded));
        let containers = containers.map(|slot| (MortalPlace::Container(*slot), *slot));
        containers.chain(ttl_nodes.map(|slot| (MortalPlace::Ttl(*slot), *slot)))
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
