//! A hash table keyed by path, with hashes computed by the caller.

use std::sync::Arc;

use hashbrown::HashTable;

/// Tables with at most this capacity are never shrunk.
const SHRINK_THRESHOLD: usize = 64;

/// A path with its hash, which is computed once and then used in several tables.
#[derive(Debug, Clone, Copy)]
pub(super) struct HashedWatchPath<'a> {
    pub(super) hash: u64,
    pub(super) path: &'a str,
}

/// A map from path to `V`. Hashes are stored, so growing the table does not read the paths.
#[derive(Debug)]
pub(super) struct WatchPathTable<V>(HashTable<WatchPathTableEntry<V>>);

#[derive(Debug)]
struct WatchPathTableEntry<V> {
    hash: u64,
    path: Arc<str>,
    value: V,
}

impl<V> WatchPathTableEntry<V> {
    fn matches(&self, key: HashedWatchPath<'_>) -> bool {
        self.hash == key.hash && *self.path == *key.path
    }
}

impl<V> Default for WatchPathTable<V> {
    fn default() -> Self {
        WatchPathTable(HashTable::new())
    }
}

impl<V> WatchPathTable<V> {
    pub(super) fn get(&self, key: HashedWatchPath<'_>) -> Option<&V> {
        self.0.find(key.hash, |entry| entry.matches(key)).map(|entry| &entry.value)
    }

    /// Returns the stored copy of the path and a mutable reference to its value.
    pub(super) fn get_mut(&mut self, key: HashedWatchPath<'_>) -> Option<(&Arc<str>, &mut V)> {
        self.0.find_mut(key.hash, |entry| entry.matches(key)).map(|entry| (&entry.path, &mut entry.value))
    }

    /// Inserts a path, which must not be in the table yet.
    pub(super) fn insert(&mut self, hash: u64, path: Arc<str>, value: V) {
        self.0.insert_unique(hash, WatchPathTableEntry { hash, path, value }, |entry| entry.hash);
    }

    /// Removes a path and returns whether it was present. Shrinks the table if it is now mostly empty.
    pub(super) fn remove(&mut self, key: HashedWatchPath<'_>) -> bool {
        let Ok(entry) = self.0.find_entry(key.hash, |entry| entry.matches(key)) else { return false };
        entry.remove();
        let (len, capacity) = (self.0.len(), self.0.capacity());
        if capacity > SHRINK_THRESHOLD && len < capacity / 8 {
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

    /// Returns the paths and their values, in unspecified order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &V)> {
        self.0.iter().map(|entry| (&*entry.path, &entry.value))
    }

    /// Consumes the table and returns each hash and path, in unspecified order.
    pub(super) fn into_paths(self) -> WatchPathsIntoIter<V> {
        WatchPathsIntoIter(self.0.into_iter())
    }
}

/// The iterator of [`WatchPathTable::into_paths`].
#[derive(Debug)]
pub(super) struct WatchPathsIntoIter<V>(hashbrown::hash_table::IntoIter<WatchPathTableEntry<V>>);

impl<V> Iterator for WatchPathsIntoIter<V> {
    type Item = (u64, Arc<str>);

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(|entry| (entry.hash, entry.path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_paths_with_equal_hashes() {
        let mut table = WatchPathTable::default();
        for (number, path) in ["/a", "/b"].into_iter().enumerate() {
            table.insert(7, path.into(), number);
        }
        let key = |path| HashedWatchPath { hash: 7, path };
        assert_eq!((table.get(key("/a")), table.get(key("/b")), table.get(key("/c"))), (Some(&0), Some(&1), None));
        assert!(table.remove(key("/a")) && !table.remove(key("/a")));
        assert_eq!((table.get(key("/a")), table.get(key("/b"))), (None, Some(&1)));
    }

    #[test]
    fn shrinks_after_removals() {
        let mut table = WatchPathTable::default();
        let paths: Vec<String> = (0..10_000).map(|number| format!("/{number}")).collect();
        for (hash, path) in (0..).zip(&paths) {
            table.insert(hash, path.as_str().into(), ());
        }
        for (hash, path) in (0..).zip(&paths).skip(1) {
            assert!(table.remove(HashedWatchPath { hash, path }));
        }
        assert!(table.0.capacity() <= SHRINK_THRESHOLD, "{}", table.0.capacity());
        assert!(table.get(HashedWatchPath { hash: 0, path: "/0" }).is_some());
    }
}
