//! The attributes that are encoded in an item's znode name, and the sort order of items.

use crate::common::number::SequenceNumber;

/// The attributes that a producer sets on an item.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct QueueItemAttributes {
    /// The priority. Lower values are delivered first, and `None` means the layout's default.
    pub(super) priority: Option<i32>,
    /// The earliest delivery time, as Unix time in milliseconds. 0 means immediately.
    pub(super) due_ms: u64,
    pub(super) id: Option<String>,
}

/// The parsed name of an item's znode.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueItemName {
    pub(super) name: String,
    pub(super) attributes: QueueItemAttributes,
    pub(super) sequence: SequenceNumber,
    /// The length in bytes of the part of the name before the sequence number.
    pub(super) stem_len: usize,
}

/// An item's position in the delivery order: by priority, then by due time if the layout sorts by it, then by insertion
/// order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueItemSortKey {
    priority: Option<i32>,
    /// The due time if the layout sorts by it, otherwise 0.
    due_ms: u64,
    sequence: SequenceNumber,
    name: String,
}

impl QueueItemName {
    /// Returns the item's sort key. With `by_due`, the due time takes precedence over the insertion order.
    pub(super) fn sort_key(self, by_due: bool) -> QueueItemSortKey {
        let due_ms = if by_due { self.attributes.due_ms } else { 0 };
        QueueItemSortKey { priority: self.attributes.priority, due_ms, sequence: self.sequence, name: self.name }
    }
}

impl QueueItemSortKey {
    /// Returns the name of the item's znode.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn priority(&self) -> Option<i32> {
        self.priority
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(priority: i32, due_ms: u64, sequence: SequenceNumber) -> QueueItemName {
        let attributes = QueueItemAttributes { priority: Some(priority), due_ms, id: None };
        QueueItemName { name: String::new(), attributes, sequence, stem_len: 0 }
    }

    #[test]
    fn items_sort_by_priority_then_insertion_order() {
        let (late, early, urgent) = (item(0, 5, 8), item(0, 9, 7), item(-1, 0, 9));
        let sort_key = |item: &QueueItemName, by_due| item.clone().sort_key(by_due);
        assert!(sort_key(&urgent, false) < sort_key(&early, false) && sort_key(&early, false) < sort_key(&late, false));
        assert!(sort_key(&urgent, true) < sort_key(&late, true) && sort_key(&late, true) < sort_key(&early, true));
    }
}
