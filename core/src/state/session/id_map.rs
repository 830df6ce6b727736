//! A hash map keyed by session id or connection id.

use std::hash::Hash;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// Maps with at most this capacity are never shrunk.
const SHRINK_THRESHOLD: usize = 64;

/// A hash map that shrinks as it empties and iterates only in key order, so that simulations are deterministic.
///
/// The hasher has a fixed seed. Use it only for ids that servers assign, never for keys that a client can choose.
#[derive(Debug)]
pub(crate) struct DeterministicIdMap<K, V>(HashMap<K, V, FixedState>);

impl<K, V> Default for DeterministicIdMap<K, V> {
    fn default() -> Self {
        DeterministicIdMap(HashMap::default())
    }
}

impl<K: Copy + Hash + Ord, V> DeterministicIdMap<K, V> {
    pub(crate) fn get(&self, id: K) -> Option<&V> {
        self.0.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: K) -> Option<&mut V> {
        self.0.get_mut(&id)
    }

    pub(crate) fn contains(&self, id: K) -> bool {
        self.0.contains_key(&id)
    }

    /// Inserts `value` and returns the previous value for `id`, if any.
    pub(crate) fn insert(&mut self, id: K, value: V) -> Option<V> {
        self.0.insert(id, value)
    }

    pub(crate) fn remove(&mut self, id: K) -> Option<V> {
        let value = self.0.remove(&id)?;
        if self.0.capacity() > SHRINK_THRESHOLD && self.0.len() < self.0.capacity() / 8 {
            self.0.shrink_to(2 * self.0.len());
        }
        Some(value)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns all entries in ascending key order. Sorts on every call.
    pub(crate) fn sorted(&self) -> impl Iterator<Item = (K, &V)> {
        let mut entries: Vec<_> = self.0.iter().map(|(id, value)| (*id, value)).collect();
        entries.sort_unstable_by_key(|(id, _)| *id);
        entries.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_sorted_and_the_map_shrinks() {
        let mut map = DeterministicIdMap::default();
        for id in (0..10_000_u64).rev() {
            map.insert(id, id + 1);
        }
        assert!(map.sorted().map(|(id, value)| (id, *value)).eq((0..10_000).map(|id| (id, id + 1))));
        for id in 2..10_000 {
            assert_eq!(map.remove(id), Some(id + 1));
        }
        assert_eq!((map.len(), map.get(1), map.contains(2)), (2, Some(&2), false));
        assert!(map.0.capacity() <= SHRINK_THRESHOLD);
    }
}
