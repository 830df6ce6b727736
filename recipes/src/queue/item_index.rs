//! An in-memory index of a queue's items, in delivery order, and of their locks. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use super::item_name::QueueItemSortKey;
use super::layout::QueueLayout;

/// The known items of a queue, grouped into free, delayed and locked.
#[derive(Debug, Default)]
pub(super) struct QueueItemIndex {
    layout: QueueLayout,
    /// The items that are due and not locked.
    free: BTreeSet<QueueItemSortKey>,
    /// The items that are not due yet, ordered by due time.
    delayed: BTreeSet<(u64, QueueItemSortKey)>,
    /// The items that are due and locked, keyed by name.
    locked: BTreeMap<String, QueueItemSortKey>,
    /// The names of all locks, including locks whose item is not in the index.
    locks: BTreeSet<String>,
}

impl QueueItemIndex {
    pub(super) fn new(layout: QueueLayout) -> Self {
        QueueItemIndex { layout, ..QueueItemIndex::default() }
    }

    /// Removes all items but keeps the locks.
    pub(super) fn clear(&mut self) {
        *self = QueueItemIndex { locks: std::mem::take(&mut self.locks), ..QueueItemIndex::new(self.layout) };
    }

    /// Returns `true` if any item is due, locked or not.
    pub(super) fn has_due(&self) -> bool {
        !self.free.is_empty() || !self.locked.is_empty()
    }

    /// Returns `true` if any item is not due yet.
    pub(super) fn has_delayed(&self) -> bool {
        !self.delayed.is_empty()
    }

    /// Returns `true` if the item is free, delayed or locked.
    pub(super) fn contains(&self, name: &str) -> bool {
        self.locked.contains_key(name)
            || self.parse(name).is_some_and(|entry| self.free.contains(&entry.1) || self.delayed.contains(&entry))
    }

    /// Returns `true` if the item is due and not locked.
    pub(super) fn is_free(&self, name: &str) -> bool {
        self.parse(name).is_some_and(|(_, key)| self.free.contains(&key))
    }

    pub(super) fn is_locked(&self, name: &str) -> bool {
        self.locks.contains(name)
    }

    /// Adds an item. Ignores a name that is not a valid item name.
    pub(super) fn add(&mut self, name: &str) {
        let Some((due_ms, key)) = self.parse(name) else { return };
        if due_ms > 0 {
            self.delayed.insert((due_ms, key));
        } else {
            self.insert_due(key);
        }
    }

    /// Removes an item. Ignores a name that is not a valid item name.
    pub(super) fn remove(&mut self, name: &str) {
        let Some((due_ms, key)) = self.parse(name) else { return };
        self.locked.remove(name);
        self.free.remove(&key);
        self.delayed.remove(&(due_ms, key));
    }

    /// Records a lock. If its item is not in the index yet, the lock applies once the item is added.
    pub(super) fn lock(&mut self, name: &str) {
        self.locks.insert(name.to_owned());
        if let Some(key) = self.parse(name).and_then(|(_, key)| self.free.take(&key)) {
            self.locked.insert(name.to_owned(), key);
        }
    }

    /// Records that the item's lock was deleted.
    pub(super) fn unlock(&mut self, name: &str) {
        self.locks.remove(name);
        self.free.extend(self.locked.remove(name));
    }

    /// Replaces the set of locks with `names`.
    pub(super) fn replace_locks(&mut self, names: &[String]) {
        self.locks.clear();
        self.free.extend(std::mem::take(&mut self.locked).into_values());
        for name in names {
            self.lock(name);
        }
    }

    /// Makes the delayed items that are due at `now_ms` available. Returns the milliseconds until the next one is due.
    pub(super) fn promote_due(&mut self, now_ms: u64) -> Option<u64> {
        while let Some((due_ms, key)) = self.delayed.pop_first() {
            if due_ms > now_ms {
                self.delayed.insert((due_ms, key));
                return Some(due_ms - now_ms);
            }
            self.insert_due(key);
        }
        None
    }

    /// Returns the items that can be claimed now, in delivery order.
    pub(super) fn free(&self) -> impl Iterator<Item = &QueueItemSortKey> {
        self.free.iter()
    }

    /// Returns the due time and the sort key in an item's name, or `None` if the name is not an item's.
    fn parse(&self, name: &str) -> Option<(u64, QueueItemSortKey)> {
        self.layout.parse(name).map(|item| (item.attributes.due_ms, item.sort_key(self.layout.sorts_by_due_time())))
    }

    fn insert_due(&mut self, key: QueueItemSortKey) {
        if self.locks.contains(key.name()) {
            self.locked.insert(key.name().to_owned(), key);
        } else {
            self.free.insert(key);
        }
    }
}
