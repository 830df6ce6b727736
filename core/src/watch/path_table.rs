//! Paths by their hashes: one is found as fast among a million as among ten.

use std::sync::Arc;

use hashbrown::HashTable;

/// Tables below this many entries keep their memory.
const SMALL: usize = 64;

/// A path and its hash, which is made once and looked up in several tables.
#[derive(Debug, Clone, Copy)]
pub(super) struct Key<'a> {
    pub(super) hash: u64,
    pub(super) path: &'a str,
}

/// Values by path. The hashes are kept, so that a table that grows never reads the paths.
#[derive(Debug)]
pub(super) struct PathTable<V>(HashTable<Entry<V>>);

#[derive(Debug)]
struct Entry<V> {
    hash: u64,
    path: Arc<str>,
    value: V,
}

impl<V> Entry<V> {
    fn is(&self, key: Key<'_>) -> bool {
        self.hash == key.hash && *self.path == *key.path
    }
}

impl<V> Default for PathTable<V> {
    fn default() -> Self {
        PathTable(HashTable::new())
    }
}

impl<V> PathTable<V> {
    pub(super) fn get(&self, key: Key<'_>) -> Option<&V> {
        self.0.find(key.hash, |entry| entry.is(key)).map(|entry| &entry.value)
    }

    /// The path as it is stored, and its value.
    pub(super) fn get_mut(&mut self, key: Key<'_>) -> Option<(&Arc<str>, &mut V)> {
        self.0.find_mut(key.hash, |entry| entry.is(key)).map(|entry| (&entry.path, &mut entry.value))
    }

    /// Adds a path that is not in the table.
    pub(super) fn insert(&mut self, hash: u64, path: Arc<str>, value: V) {
        self.0.insert_unique(hash, Entry { hash, path, value }, |entry| entry.hash);
    }

    /// Whether it was there. A table that has become far too large gives memory back.
    pub(super) fn remove(&mut self, key: Key<'_>) -> bool {
        let Ok(entry) = self.0.find_entry(key.hash, |entry| entry.is(key)) else { return false };
        entry.remove();
        let (len, capacity) = (self.0.len(), self.0.capacity());
        if capacity > SMALL && len < capacity / 8 {
            self.0.shrink_to(2 * len, |entry| entry.hash);
        }
        true
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// In no order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &V)> {
        self.0.iter().map(|entry| (&*entry.path, &entry.value))
    }

    /// In no order, each with its hash.
    pub(super) fn into_paths(self) -> impl Iterator<Item = (u64, Arc<str>)> {
        self.0.into_iter().map(|entry| (entry.hash, entry.path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_paths_also_where_their_hashes_are_one() {
        let mut table = PathTable::default();
        for (number, path) in ["/a", "/b"].into_iter().enumerate() {
            table.insert(7, path.into(), number);
        }
        let key = |path| Key { hash: 7, path };
        assert_eq!((table.get(key("/a")), table.get(key("/b")), table.get(key("/c"))), (Some(&0), Some(&1), None));
        assert!(table.remove(key("/a")) && !table.remove(key("/a")));
        assert_eq!((table.get(key("/a")), table.get(key("/b"))), (None, Some(&1)));
    }

    #[test]
    fn gives_memory_back() {
        let mut table = PathTable::default();
        let paths: Vec<String> = (0..10_000).map(|number| format!("/{number}")).collect();
        for (hash, path) in (0..).zip(&paths) {
            table.insert(hash, path.as_str().into(), ());
        }
        for (hash, path) in (0..).zip(&paths).skip(1) {
            assert!(table.remove(Key { hash, path }));
        }
        assert!(table.0.capacity() <= SMALL, "{}", table.0.capacity());
        assert!(table.get(Key { hash: 0, path: "/0" }).is_some());
    }
}
