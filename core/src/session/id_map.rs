//! Values by the number of a session or a connection: one is found as fast among 100,000 as among ten.

use std::hash::Hash;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// Tables with room for fewer entries keep their memory.
const SMALL: usize = 64;

/// A hash table that shrinks, and that shows its entries only in the order of their keys, so that a simulation replays. Its hash is fixed: it is
/// for numbers that servers give out, not for keys that a client can choose.
#[derive(Debug)]
pub(crate) struct IdMap<K, V>(HashMap<K, V, FixedState>);

impl<K, V> Default for IdMap<K, V> {
    fn default() -> Self {
        IdMap(HashMap::default())
    }
}

impl<K: Copy + Hash + Ord, V> IdMap<K, V> {
    pub(crate) fn get(&self, id: K) -> Option<&V> {
        self.0.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: K) -> Option<&mut V> {
        self.0.get_mut(&id)
    }

    pub(crate) fn contains(&self, id: K) -> bool {
        self.0.contains_key(&id)
    }

    /// Returns the value that it replaces.
    pub(crate) fn insert(&mut self, id: K, value: V) -> Option<V> {
        self.0.insert(id, value)
    }

    pub(crate) fn remove(&mut self, id: K) -> Option<V> {
        let value = self.0.remove(&id)?;
        if self.0.capacity() > SMALL && self.0.len() < self.0.capacity() / 8 {
            self.0.shrink_to(2 * self.0.len());
        }
        Some(value)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// All entries, by ascending key. It sorts them.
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
    fn entries_come_in_order_and_their_memory_goes_with_them() {
        let mut map = IdMap::default();
        for id in (0..10_000_u64).rev() {
            map.insert(id, id + 1);
        }
        assert!(map.sorted().map(|(id, value)| (id, *value)).eq((0..10_000).map(|id| (id, id + 1))));
        for id in 2..10_000 {
            assert_eq!(map.remove(id), Some(id + 1));
        }
        assert_eq!((map.len(), map.get(1), map.contains(2)), (2, Some(&2), false));
        assert!(map.0.capacity() <= SMALL);
    }
}
