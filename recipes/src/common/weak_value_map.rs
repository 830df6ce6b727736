//! A map that lets the handles of a recipe share a value for as long as one of them uses it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, MutexGuard, Weak};

use menagerie_core::nonpoison::Mutex;

/// Shared values by key. The map does not keep its values alive.
#[derive(Debug)]
pub(crate) struct WeakValueMap<K, V>(Mutex<WeakValueMapEntries<K, V>>);

#[derive(Debug)]
struct WeakValueMapEntries<K, V> {
    values: BTreeMap<K, Weak<V>>,
    /// The size at which the entries of dropped values are removed. It is twice the size that the last sweep
    /// left, so that the amortized cost of an insert does not grow linearly with the map.
    sweep_at: usize,
}

impl<K: Ord, V> WeakValueMap<K, V> {
    pub(crate) fn new() -> Self {
        WeakValueMap(Mutex::new(WeakValueMapEntries { values: BTreeMap::new(), sweep_at: 0 }))
    }

    /// Returns the value for `key` if it is still in use, and otherwise calls `create` while the map is locked.
    pub(crate) fn get_or_create(&self, key: K, create: impl FnOnce() -> V) -> Arc<V> {
        let mut entries = self.lock();
        if let Some(value) = entries.values.get(&key).and_then(Weak::upgrade) {
            return value;
        }
        if entries.values.len() >= entries.sweep_at {
            entries.values.retain(|_, value| value.strong_count() > 0);
            entries.sweep_at = 2 * entries.values.len();
        }
        let value = Arc::new(create());
        entries.values.insert(key, Arc::downgrade(&value));
        value
    }

    /// Returns the keys of the values that are still in use.
    pub(crate) fn keys(&self) -> Vec<K>
    where
        K: Clone,
    {
        self.lock().values.iter().filter(|(_, value)| value.strong_count() > 0).map(|(key, _)| key.clone()).collect()
    }

    /// Returns the values with keys in `range` that are still in use, and removes the other entries in that range.
    pub(crate) fn values_in(&self, range: Range<K>) -> Vec<Arc<V>> {
        let mut values = Vec::new();
        let is_unused = |_: &K, value: &mut Weak<V>| value.upgrade().map(|value| values.push(value)).is_none();
        self.lock().values.extract_if(range, is_unused).for_each(drop);
        values
    }

    fn lock(&self) -> MutexGuard<'_, WeakValueMapEntries<K, V>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_values_are_swept_in_batches() {
        let registry = WeakValueMap::new();
        let _used: Vec<_> = (0..100).map(|key| registry.get_or_create(key, || "first")).collect();
        let lengths = (100..1000).map(|key| {
            registry.get_or_create(key, || "first");
            registry.lock().values.len()
        });
        assert_eq!(lengths.max(), Some(200));
        assert_eq!([99, 999].map(|key| *registry.get_or_create(key, || "second")), ["first", "second"]);
    }
}
