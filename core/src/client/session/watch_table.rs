//! The client's watch registry. It routes events to watches and decides which server watches to restore or remove.
//!
//! A server keeps one watch per connection, path and kind, however often it is set. A slot mirrors one such watch. It
//! tracks the application watches that share it, whether the server holds it (`armed`), and how many requests in
//! progress will set it (`pending`). The server watch is removed only when an armed slot has no watches and no pending
//! requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::request::{ApplicationWatchSink, WatchId, WatchKind, WatchRegistration};
use crate::client::event::WatchedEventKind;
use crate::wire::{WatcherKind, path};

/// All watches of a client, sorted by path.
#[derive(Debug)]
pub(crate) struct ClientWatchTable<W> {
    nodes: BTreeMap<Arc<str>, ClientPathWatches<W>>,
    /// Number of recursive watches. If it is zero, events skip the ancestor lookup.
    recursive: usize,
}

#[derive(Debug)]
struct ClientPathWatches<W> {
    slots: [PathWatchesOfOneKind<W>; 4],
    /// Whether the server may have a one-shot watch on this path that is no longer in `slots`.
    has_leftover: bool,
}

const DATA: usize = 0;
const CHILD: usize = 1;
const PERSISTENT: usize = 2;
const RECURSIVE: usize = 3;

#[derive(Debug)]
struct PathWatchesOfOneKind<W> {
    /// Sorted by serial. A removed watch leaves a tombstone, so that a removal does not shift the other entries.
    watches: Vec<RegisteredClientWatch<W>>,
    /// The number of tombstones. They are at most half of `watches`, so a non-empty list has a live watch.
    tombstones: usize,
    pending: u32,
    armed: bool,
}

#[derive(Debug)]
struct RegisteredClientWatch<W> {
    serial: u64,
    /// Whether the watch was set by `exists` on a missing znode.
    missing: bool,
    /// `None` for a tombstone.
    watcher: Option<W>,
}

/// Whether a request set its watch on the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WatchRegistrationOutcome {
    /// The watch was set.
    Set,
    /// The watch was set on a znode that does not exist.
    SetOnMissing,
    /// The watch was not set.
    NotSet,
}

/// A server watch that is no longer needed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UnneededServerWatch {
    pub(crate) path: Arc<str>,
    pub(crate) kind: WatcherKind,
}

/// The list of a `setWatches` request that a path belongs to. Variants are in wire order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SetWatchesListKind {
    Data,
    Exist,
    Child,
    Persistent,
    PersistentRecursive,
}

impl<W: ApplicationWatchSink> ClientWatchTable<W> {
    pub(crate) fn new() -> Self {
        ClientWatchTable { nodes: BTreeMap::new(), recursive: 0 }
    }

    /// Returns the number of paths with active or pending watches.
    pub(crate) fn paths(&self) -> usize {
        self.nodes.len()
    }

    /// Records that a request that will set this watch was queued.
    pub(crate) fn add_pending(&mut self, id: &WatchId) {
        let node = self.nodes.entry(Arc::clone(&id.path)).or_default();
        node.slots[slot_of(id.kind)].pending += 1;
    }

    /// Records the outcome of a request passed to `add_pending`. Returns the server watch to remove, if any.
    pub(crate) fn resolve_pending(
        &mut self,
        request: WatchRegistration<W>,
        outcome: WatchRegistrationOutcome,
    ) -> Option<UnneededServerWatch> {
        let WatchRegistration { id, watcher } = request;
        let slot = &mut self.nodes.get_mut(&id.path)?.slots[slot_of(id.kind)];
        slot.pending = slot.pending.saturating_sub(1);
        if outcome != WatchRegistrationOutcome::NotSet {
            slot.armed = true;
            if !watcher.is_abandoned() {
                // Serials arrive almost in order, so this inserts at or near the end.
                let index = slot.watches.partition_point(|watch| watch.serial < id.serial);
                let missing = outcome == WatchRegistrationOutcome::SetOnMissing;
                slot.watches
                    .insert(index, RegisteredClientWatch { serial: id.serial, missing, watcher: Some(watcher) });
                self.recursive += usize::from(id.kind == WatchKind::PersistentRecursive);
            }
        }
        self.release(&id.path, slot_of(id.kind))
    }

    /// Removes a watch that the application dropped. Returns the server watch to remove, if any.
    pub(crate) fn remove(&mut self, id: &WatchId) -> Option<UnneededServerWatch> {
        let slot = &mut self.nodes.get_mut(&id.path)?.slots[slot_of(id.kind)];
        if slot.remove(id.serial) {
            self.recursive -= usize::from(id.kind == WatchKind::PersistentRecursive);
        }
        self.release(&id.path, slot_of(id.kind))
    }

    /// Returns the watchers that an event triggers, and removes the one-shot ones.
    pub(crate) fn fire(&mut self, kind: WatchedEventKind, at: &str, include_persistent: bool) -> Vec<W> {
        let mut triggered = Vec::new();
        let one_shot: &[usize] = match kind {
            WatchedEventKind::NodeCreated | WatchedEventKind::NodeDataChanged => &[DATA],
            WatchedEventKind::NodeDeleted => &[DATA, CHILD],
            WatchedEventKind::NodeChildrenChanged => &[CHILD],
            _ => &[],
        };
        if let Some((path, node)) =
            self.nodes.get_key_value(at).map(|(path, _)| Arc::clone(path)).zip(self.nodes.get_mut(at))
        {
            for index in one_shot {
                let slot = &mut node.slots[*index];
                (slot.armed, slot.tombstones) = (false, 0);
                triggered.extend(slot.watches.drain(..).filter_map(|watch| watch.watcher));
            }
            if include_persistent {
                triggered.extend(node.slots[PERSISTENT].watchers());
            }
            self.remove_if_unused(&path);
        }
        if include_persistent && self.recursive > 0 && kind != WatchedEventKind::NodeChildrenChanged {
            for node in path::ancestors(at).filter_map(|ancestor| self.nodes.get(ancestor)) {
                triggered.extend(node.slots[RECURSIVE].watchers());
            }
        }
        triggered
    }

    /// Marks all slots as unarmed after a connection loss, because the server's watches end with the connection.
    pub(crate) fn disarm(&mut self) {
        for node in self.nodes.values_mut() {
            for slot in &mut node.slots {
                slot.armed = false;
            }
        }
        self.nodes.retain(|_, node| !node.is_unused());
    }

    /// Returns the watches to restore on a new connection, sorted by list and then by path, and marks them as armed.
    pub(crate) fn rearm(&mut self) -> Vec<(SetWatchesListKind, Arc<str>)> {
        let mut lists = Vec::new();
        for (path, node) in &mut self.nodes {
            for (index, slot) in node.slots.iter_mut().enumerate() {
                slot.compact();
                slot.armed = !slot.watches.is_empty();
                let mut add = |list| lists.push((list, Arc::clone(path)));
                match index {
                    DATA => {
                        if slot.watches.iter().any(|watch| !watch.missing) {
                            add(SetWatchesListKind::Data);
                        }
                        if slot.watches.iter().any(|watch| watch.missing) {
                            add(SetWatchesListKind::Exist);
                        }
                    }
                    _ if !slot.armed => {}
                    CHILD => add(SetWatchesListKind::Child),
                    PERSISTENT => add(SetWatchesListKind::Persistent),
                    _ => add(SetWatchesListKind::PersistentRecursive),
                }
            }
        }
        // The sort is stable, so paths stay sorted within each list.
        lists.sort_by_key(|(list, _)| *list);
        lists
    }

    /// Returns all persistent watches, which need a `Resynced` event after a reconnect.
    pub(crate) fn persistent(&self) -> Vec<(Arc<str>, W)> {
        self.watchers(&[PERSISTENT, RECURSIVE])
    }

    /// Removes and returns all watches.
    pub(crate) fn drain(&mut self) -> Vec<(Arc<str>, W)> {
        let all = self.watchers(&[DATA, CHILD, PERSISTENT, RECURSIVE]);
        self.nodes.clear();
        self.recursive = 0;
        all
    }

    fn watchers(&self, slots: &[usize]) -> Vec<(Arc<str>, W)> {
        let mut watchers = Vec::new();
        for (path, node) in &self.nodes {
            for index in slots {
                watchers.extend(node.slots[*index].watchers().map(|watcher| (Arc::clone(path), watcher)));
            }
        }
        watchers
    }

    /// Frees a slot if it is unused. Returns the server watch to remove, if any.
    fn release(&mut self, path: &Arc<str>, index: usize) -> Option<UnneededServerWatch> {
        let node = self.nodes.get_mut(path)?;
        let slot = &mut node.slots[index];
        if slot.pending > 0 || !slot.watches.is_empty() {
            return None;
        }
        let armed = std::mem::take(&mut slot.armed);
        let alone = node.is_unused();
        let persistent = !node.slots[PERSISTENT].is_unused() || !node.slots[RECURSIVE].is_unused();
        node.has_leftover |= armed && persistent && matches!(index, DATA | CHILD);
        let removes_leftover = alone && node.has_leftover;
        self.remove_if_unused(path);
        let kind = match index {
            _ if removes_leftover => WatcherKind::Any,
            // Servers before 3.9 keep one watch mode per path and would remove the persistent watch instead. Leave the
            // one-shot watch, which causes at most one ignored event.
            DATA | CHILD if persistent => return None,
            DATA => WatcherKind::Data,
            CHILD => WatcherKind::Children,
            // Servers before 3.9 can remove a persistent watch only with `Any`.
            _ if alone => WatcherKind::Any,
            PERSISTENT => WatcherKind::Persistent,
            _ => WatcherKind::PersistentRecursive,
        };
        (armed || removes_leftover).then(|| UnneededServerWatch { path: Arc::clone(path), kind })
    }

    fn remove_if_unused(&mut self, path: &Arc<str>) {
        if self.nodes.get(path).is_some_and(ClientPathWatches::is_unused) {
            self.nodes.remove(path);
        }
    }
}

impl<W> ClientPathWatches<W> {
    fn is_unused(&self) -> bool {
        self.slots.iter().all(PathWatchesOfOneKind::is_unused)
    }
}

impl<W> Default for ClientPathWatches<W> {
    fn default() -> Self {
        ClientPathWatches {
            has_leftover: false,
            slots: std::array::from_fn(|_| PathWatchesOfOneKind {
                watches: Vec::new(),
                tombstones: 0,
                pending: 0,
                armed: false,
            }),
        }
    }
}

impl<W> PathWatchesOfOneKind<W> {
    /// Removes a watch in amortized logarithmic time. Returns `false` if there is none with this serial.
    fn remove(&mut self, serial: u64) -> bool {
        let found = self.watches.binary_search_by_key(&serial, |watch| watch.serial);
        let is_removed = found.is_ok_and(|index| self.watches[index].watcher.take().is_some());
        self.tombstones += usize::from(is_removed);
        if self.tombstones > self.watches.len() / 2 {
            self.compact();
        }
        is_removed
    }

    fn compact(&mut self) {
        self.watches.retain(|watch| watch.watcher.is_some());
        self.tombstones = 0;
    }

    fn is_unused(&self) -> bool {
        self.watches.is_empty() && self.pending == 0 && !self.armed
    }
}

impl<W: Clone> PathWatchesOfOneKind<W> {
    fn watchers(&self) -> impl Iterator<Item = W> + '_ {
        self.watches.iter().filter_map(|watch| watch.watcher.clone())
    }
}

fn slot_of(kind: WatchKind) -> usize {
    match kind {
        WatchKind::Data | WatchKind::Exist => DATA,
        WatchKind::Child => CHILD,
        WatchKind::Persistent => PERSISTENT,
        WatchKind::PersistentRecursive => RECURSIVE,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::client::WatchedEvent;

    /// A test watcher identified by a number. Odd numbers count as abandoned.
    #[derive(Debug, Clone, PartialEq, Eq)]
    struct FakeWatchSink(u64);

    impl ApplicationWatchSink for FakeWatchSink {
        fn is_abandoned(&self) -> bool {
            self.0 % 2 == 1
        }

        fn notify(&self, _event: WatchedEvent) {}
    }

    fn id(path: &str, kind: WatchKind, serial: u64) -> WatchId {
        WatchId { path: path.into(), kind, serial }
    }

    type TestClientWatchTable = ClientWatchTable<FakeWatchSink>;

    /// Completes the pending request for the watch `id`.
    fn resolve(
        table: &mut TestClientWatchTable,
        id: WatchId,
        outcome: WatchRegistrationOutcome,
    ) -> Option<UnneededServerWatch> {
        table.resolve_pending(WatchRegistration { watcher: FakeWatchSink(id.serial), id }, outcome)
    }

    fn set(table: &mut TestClientWatchTable, path: &str, kind: WatchKind, serial: u64) -> Option<UnneededServerWatch> {
        let id = id(path, kind, serial);
        table.add_pending(&id);
        resolve(table, id, WatchRegistrationOutcome::Set)
    }

    fn triggered(table: &mut TestClientWatchTable, kind: WatchedEventKind, path: &str) -> Vec<u64> {
        table.fire(kind, path, true).into_iter().map(|watcher| watcher.0).collect()
    }

    #[test]
    fn watches_on_one_path_all_fire_once() {
        let mut table = ClientWatchTable::new();
        set(&mut table, "/a", WatchKind::Data, 2);
        set(&mut table, "/a", WatchKind::Exist, 4);
        set(&mut table, "/a", WatchKind::Child, 6);
        assert_eq!(triggered(&mut table, WatchedEventKind::NodeDataChanged, "/a"), [2, 4]);
        assert_eq!(triggered(&mut table, WatchedEventKind::NodeDataChanged, "/a"), [0_u64; 0]);
        assert_eq!(triggered(&mut table, WatchedEventKind::NodeChildrenChanged, "/a"), [6]);
        assert!(table.nodes.is_empty());
        set(&mut table, "/a", WatchKind::Data, 8);
        set(&mut table, "/a", WatchKind::Child, 10);
        assert_eq!(triggered(&mut table, WatchedEventKind::NodeDeleted, "/a"), [8, 10]);
    }

    #[test]
    fn persistent_watches_refire_and_recursive_ones_match_descendants() {
        let mut table = ClientWatchTable::new();
        set(&mut table, "/a", WatchKind::Persistent, 2);
        set(&mut table, "/a", WatchKind::PersistentRecursive, 4);
        set(&mut table, "/", WatchKind::PersistentRecursive, 6);
        for _ in 0..2 {
            assert_eq!(triggered(&mut table, WatchedEventKind::NodeCreated, "/a"), [2, 4, 6]);
            assert_eq!(triggered(&mut table, WatchedEventKind::NodeChildrenChanged, "/a"), [2]);
            assert_eq!(triggered(&mut table, WatchedEventKind::NodeDataChanged, "/a/b"), [4, 6]);
            assert_eq!(triggered(&mut table, WatchedEventKind::NodeDeleted, "/ab"), [6]);
        }
    }

    #[test]
    fn the_last_watch_dropped_is_removed_from_the_server() {
        let mut table = ClientWatchTable::new();
        set(&mut table, "/a", WatchKind::Data, 2);
        set(&mut table, "/a", WatchKind::Data, 4);
        assert_eq!(table.remove(&id("/a", WatchKind::Data, 2)), None);
        let removal = table.remove(&id("/a", WatchKind::Data, 4));
        assert_eq!(removal, Some(UnneededServerWatch { path: "/a".into(), kind: WatcherKind::Data }));
        assert_eq!(table.remove(&id("/a", WatchKind::Data, 4)), None);
        assert!(table.nodes.is_empty());
    }

    #[test]
    fn server_watch_is_kept_while_a_request_is_pending() {
        let mut table = ClientWatchTable::new();
        set(&mut table, "/a", WatchKind::Child, 2);
        let next = id("/a", WatchKind::Child, 4);
        table.add_pending(&next);
        assert_eq!(table.remove(&id("/a", WatchKind::Child, 2)), None);
        let removal = resolve(&mut table, next, WatchRegistrationOutcome::NotSet);
        assert_eq!(removal, Some(UnneededServerWatch { path: "/a".into(), kind: WatcherKind::Children }));
    }

    #[test]
    fn a_watch_dropped_before_its_reply_is_removed_with_the_reply() {
        let mut table = ClientWatchTable::new();
        let removal = set(&mut table, "/a", WatchKind::Child, 1);
        assert_eq!(removal, Some(UnneededServerWatch { path: "/a".into(), kind: WatcherKind::Children }));
        assert!(table.nodes.is_empty());
    }

    #[test]
    fn a_persistent_watch_is_removed_without_touching_its_neighbours() {
        let mut table = ClientWatchTable::new();
        set(&mut table, "/a", WatchKind::Persistent, 2);
        set(&mut table, "/a", WatchKind::Data, 4);
        assert_eq!(table.remove(&id("/a", WatchKind::Data, 4)), None);
        let removal = table.remove(&id("/a", WatchKind::Persistent, 2));
        assert_eq!(removal.map(|removal| removal.kind), Some(WatcherKind::Any));
        set(&mut table, "/a", WatchKind::PersistentRecursive, 2);
        set(&mut table, "/a", WatchKind::Data, 4);
        let removal = table.remove(&id("/a", WatchKind::PersistentRecursive, 2));
        assert_eq!(removal.map(|removal| removal.kind), Some(WatcherKind::PersistentRecursive));
        assert_eq!(table.recursive, 0);
    }

    #[test]
    fn rearm_puts_each_watch_in_the_right_list() {
        let mut table = ClientWatchTable::new();
        set(&mut table, "/d", WatchKind::Data, 2);
        set(&mut table, "/c", WatchKind::Child, 4);
        set(&mut table, "/p", WatchKind::Persistent, 6);
        set(&mut table, "/r", WatchKind::PersistentRecursive, 8);
        let missing = id("/e", WatchKind::Exist, 10);
        table.add_pending(&missing);
        resolve(&mut table, missing, WatchRegistrationOutcome::SetOnMissing);
        set(&mut table, "/b", WatchKind::Exist, 12);
        table.add_pending(&id("/queued", WatchKind::Data, 14));
        table.disarm();
        assert_eq!(table.remove(&id("/c", WatchKind::Child, 4)), None, "no server watch exists while disconnected");
        let lists = table.rearm();
        let lists: Vec<(SetWatchesListKind, &str)> = lists.iter().map(|(list, path)| (*list, &**path)).collect();
        let expected = [
            (SetWatchesListKind::Data, "/b"),
            (SetWatchesListKind::Data, "/d"),
            (SetWatchesListKind::Exist, "/e"),
            (SetWatchesListKind::Persistent, "/p"),
            (SetWatchesListKind::PersistentRecursive, "/r"),
        ];
        assert_eq!(lists, expected);
        assert_eq!(table.persistent().len(), 2);
        assert_eq!(table.drain().len(), 5);
    }

    /// Checks that tombstones never fire and are compacted. A removal that scans all watches only makes this test slow.
    #[test]
    fn many_watches_on_one_path_are_removed_in_any_order() {
        let (mut table, mut rng) = (ClientWatchTable::new(), fastrand::Rng::with_seed(1));
        let mut serials: Vec<u64> = (0..50_000).map(|number| 2 * number).collect();
        // Threads can queue their requests in another order than that of their serials.
        serials.chunks_mut(4).for_each(|chunk| rng.shuffle(chunk));
        for serial in &serials {
            set(&mut table, "/a", WatchKind::PersistentRecursive, *serial);
        }
        rng.shuffle(&mut serials);
        while let Some(serial) = serials.pop() {
            let id = id("/a", WatchKind::PersistentRecursive, serial);
            assert_eq!(table.remove(&id).is_some(), serials.is_empty());
            assert_eq!((table.remove(&id), table.recursive), (None, serials.len()));
            if serials.len().is_power_of_two() {
                let fired = BTreeSet::from_iter(triggered(&mut table, WatchedEventKind::NodeCreated, "/a"));
                assert_eq!(fired, serials.iter().copied().collect());
                assert!(table.nodes["/a"].slots[RECURSIVE].watches.len() <= 2 * serials.len());
            }
        }
        assert!(table.nodes.is_empty());
    }

    #[test]
    fn dropped_one_shot_watch_is_neither_restored_nor_fired() {
        let mut table = ClientWatchTable::new();
        let missing = id("/a", WatchKind::Exist, 2);
        table.add_pending(&missing);
        resolve(&mut table, missing.clone(), WatchRegistrationOutcome::SetOnMissing);
        set(&mut table, "/a", WatchKind::Data, 4);
        table.remove(&missing);
        assert_eq!(table.rearm(), [(SetWatchesListKind::Data, "/a".into())]);
        assert_eq!(triggered(&mut table, WatchedEventKind::NodeDeleted, "/a"), [4]);
    }

    /// Regression test: a one-shot watch stayed on the server after all watches on its path were dropped.
    #[test]
    fn last_removal_also_removes_a_leftover_one_shot_watch() {
        let mut table = ClientWatchTable::new();
        set(&mut table, "/a", WatchKind::Persistent, 2);
        set(&mut table, "/a", WatchKind::Data, 4);
        set(&mut table, "/a", WatchKind::Child, 6);
        table.remove(&id("/a", WatchKind::Data, 4));
        table.remove(&id("/a", WatchKind::Persistent, 2));
        assert_eq!(table.remove(&id("/a", WatchKind::Child, 6)).map(|it| it.kind), Some(WatcherKind::Any));
    }
}
