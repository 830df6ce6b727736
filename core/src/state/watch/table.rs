//! The table of all watches on a server.
//!
//! ZooKeeper keeps data watches and child watches in two separate tables. Here there is a single table, and mode bits
//! record the types of each watch.

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::FixedState;

use super::budget::{WatchBudget, cost};
use super::path_table::{HashedWatchPath, WatchPathTable, WatchPathsIntoIter};
use super::watchers::PathWatchers;
use super::{TriggeredWatchEvent, WatchBudgetKey, WatchLimitExceeded, WatcherId};
use crate::wire::{AddWatchMode, WatchEventType, WatcherKind, path};

/// The type of one-shot watch that a read sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OneshotWatchKind {
    /// A watch on the znode's data or existence.
    Data,
    /// A watch on the znode's children.
    Children,
}

const DATA: u8 = 1;
const CHILDREN: u8 = 2;
const PERSISTENT: u8 = 4;
const RECURSIVE: u8 = 8;

/// Modes that are cleared when the watch fires.
const ONE_SHOT: u8 = DATA | CHILDREN;
/// Modes that ZooKeeper keeps in its table of data watches.
const DATA_MODES: u8 = DATA | PERSISTENT | RECURSIVE;
/// Modes that ZooKeeper keeps in its table of child watches.
const CHILD_MODES: u8 = CHILDREN | PERSISTENT;

/// Number of shards that paths are split into by hash, so that a write never waits for all paths to be rehashed.
const SHARDS: usize = 256;

/// All watches on one server. Each path is stored once, regardless of the number of watchers.
///
/// The methods that trigger watches call `deliver` once per event, with the distinct watchers in id order.
#[derive(Debug)]
pub struct WatchTable {
    paths: Vec<WatchPathTable<PathWatchers>>,
    hasher: FixedState,
    watchers: BTreeMap<WatcherId, WatcherEntry>,
    /// Closed connections, each with the paths that it still has watches on.
    detached: Vec<(WatcherId, WatchPathsIntoIter<()>)>,
    budget: WatchBudget,
    recursive: usize,
    /// The cached result of [`WatchTable::len`], which monitoring may request every second.
    len: usize,
}

#[derive(Debug, Default)]
struct WatcherEntry {
    /// The client whose budget is charged, or `None` if this watcher has no limit.
    client: Option<WatchBudgetKey>,
    /// The watched paths, so that closing a connection does not need to scan all watches.
    paths: WatchPathTable<()>,
    /// The total cost of `paths` in the budget.
    bytes: usize,
}

impl Default for WatchTable {
    fn default() -> Self {
        Self::with_seed(0)
    }
}

impl WatchTable {
    /// The number of shards, for [`WatchTable::data_watches`].
    pub const SHARDS: usize = SHARDS;

    /// Creates an empty table. `seed` seeds the path hash so that clients cannot choose paths that collide.
    pub fn with_seed(seed: u64) -> Self {
        WatchTable {
            paths: (0..SHARDS).map(|_| WatchPathTable::default()).collect(),
            hasher: FixedState::with_seed(seed),
            watchers: BTreeMap::new(),
            detached: Vec::new(),
            budget: WatchBudget::default(),
            recursive: 0,
            len: 0,
        }
    }

    /// Sets the memory limit for each client's watches, in bytes. By default there is no limit.
    pub fn set_client_limit(&mut self, bytes: usize) {
        self.budget.set_limit(bytes);
    }

    /// Registers `watcher` as a connection of `client`, whose budget is charged for its watches until it is removed.
    /// Any existing watches of `watcher` are dropped.
    pub fn register(&mut self, watcher: WatcherId, client: WatchBudgetKey) {
        if self.watchers.contains_key(&watcher) {
            self.remove_watcher(watcher);
        }
        self.budget.add_connection(client);
        self.watchers.insert(watcher, WatcherEntry { client: Some(client), ..WatcherEntry::default() });
    }

    /// Sets a one-shot watch. A watch that is set twice still fires only once.
    ///
    /// # Errors
    /// [`WatchLimitExceeded`] if the watch would exceed the client's memory limit.
    pub fn add(&mut self, kind: OneshotWatchKind, path: &str, watcher: WatcherId) -> Result<(), WatchLimitExceeded> {
        let mode = match kind {
            OneshotWatchKind::Data => DATA,
            OneshotWatchKind::Children => CHILDREN,
        };
        self.set(path, watcher, mode)
    }

    /// Sets a persistent watch, which remains after it fires.
    ///
    /// # Errors
    /// [`WatchLimitExceeded`] if the watch would exceed the client's memory limit.
    pub fn add_persistent(
        &mut self,
        mode: AddWatchMode,
        path: &str,
        watcher: WatcherId,
    ) -> Result<(), WatchLimitExceeded> {
        let mode = match mode {
            AddWatchMode::Persistent => PERSISTENT,
            AddWatchMode::PersistentRecursive => RECURSIVE,
        };
        self.set(path, watcher, mode)
    }

    /// Returns whether `watcher` has a watch of this kind on `path`.
    pub fn contains(&self, kind: WatcherKind, path: &str, watcher: WatcherId) -> bool {
        self.watchers_of(path).is_some_and(|watchers| watchers.modes(watcher) & modes(kind) != 0)
    }

    /// Removes the watches of this kind that `watcher` has on `path`. Returns whether there were any.
    pub fn remove(&mut self, kind: WatcherKind, path: &str, watcher: WatcherId) -> bool {
        self.clear(self.key(path), watcher, modes(kind))
    }

    /// Removes all watches of a connection immediately, and also any watches left by detached connections.
    pub fn remove_watcher(&mut self, watcher: WatcherId) {
        self.detach_watcher(watcher);
        self.sweep(usize::MAX);
    }

    /// Releases the budget of a closed connection, and leaves its watches to [`WatchTable::sweep`]. They can still fire
    /// until then, so the id must not be used for another connection.
    pub fn detach_watcher(&mut self, watcher: WatcherId) {
        let Some(WatcherEntry { client, paths, bytes }) = self.watchers.remove(&watcher) else { return };
        if let Some(client) = client {
            self.budget.remove_connection(client, bytes);
        }
        if !paths.is_empty() {
            self.detached.push((watcher, paths.into_paths()));
        }
    }

    /// Removes the watches of detached connections from up to `max_paths` paths. Returns the number of paths.
    pub fn sweep(&mut self, max_paths: usize) -> usize {
        let mut swept = 0;
        while swept < max_paths
            && let Some((watcher, paths)) = self.detached.last_mut()
        {
            let watcher = *watcher;
            if let Some((hash, path)) = paths.next() {
                self.clear(HashedWatchPath { hash, path: &path }, watcher, u8::MAX);
                swept += 1;
            } else if self.detached.len() == 1 {
                self.detached = Vec::new();
            } else {
                self.detached.pop();
            }
        }
        swept
    }

    /// Triggers the watches for a created znode: its data watches and its ancestors' recursive watches, and then its
    /// parent's child watches.
    pub fn created(&mut self, path: &str, deliver: &mut dyn FnMut(&[WatcherId], TriggeredWatchEvent<'_>)) {
        self.fire_data(WatchEventType::NodeCreated, path, deliver);
        self.fire_children(WatchEventType::NodeChildrenChanged, path::parent(path), &[], deliver);
    }

    /// Triggers the watches for a deleted znode: its data watches and its ancestors' recursive watches, its child
    /// watches, and then its parent's child watches. Each watcher receives `NodeDeleted` only once.
    pub fn deleted(&mut self, path: &str, deliver: &mut dyn FnMut(&[WatcherId], TriggeredWatchEvent<'_>)) {
        let notified = self.fire_data(WatchEventType::NodeDeleted, path, deliver);
        self.fire_children(WatchEventType::NodeDeleted, path, &notified, deliver);
        self.fire_children(WatchEventType::NodeChildrenChanged, path::parent(path), &[], deliver);
    }

    /// Triggers the watches for a znode whose data was set: its data watches and its ancestors' recursive watches.
    pub fn data_changed(&mut self, path: &str, deliver: &mut dyn FnMut(&[WatcherId], TriggeredWatchEvent<'_>)) {
        self.fire_data(WatchEventType::NodeDataChanged, path, deliver);
    }

    /// Returns the number of watches as ZooKeeper counts them. A persistent, non-recursive watch counts twice, as a
    /// data watch and as a child watch.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns the highest watch memory usage of any client, in bytes.
    pub fn max_client_bytes(&self) -> usize {
        self.budget.max_usage()
    }

    /// Returns whether there are no watches.
    pub fn is_empty(&self) -> bool {
        debug_assert_eq!(self.len == 0, self.paths.iter().all(WatchPathTable::is_empty));
        self.len == 0
    }

    /// Returns each path in one shard that has data watches, with its watchers, in unspecified order. A path never
    /// changes its shard, so the table may be modified between the calls for different shards.
    pub fn data_watches(&self, shard: usize) -> impl Iterator<Item = (&str, impl Iterator<Item = WatcherId>)> {
        let paths = self.paths.get(shard).into_iter().flat_map(WatchPathTable::iter);
        let with_data_watches = paths.filter(|(_, watchers)| watchers.with_mode(DATA_MODES).next().is_some());
        with_data_watches.map(|(path, watchers)| (path, watchers.with_mode(DATA_MODES)))
    }

    /// Returns the connections that have a watch of any kind on exactly this path.
    pub fn watching(&self, path: &str) -> impl Iterator<Item = WatcherId> {
        self.watchers_of(path).into_iter().flat_map(|watchers| watchers.with_mode(u8::MAX))
    }

    /// Returns the paths that a connection watches, in unspecified order.
    pub fn paths_of(&self, watcher: WatcherId) -> impl Iterator<Item = &str> {
        self.watchers.get(&watcher).into_iter().flat_map(|watcher| watcher.paths.iter()).map(|(path, ())| path)
    }

    /// Returns the number of paths that a connection watches.
    pub fn path_count_of(&self, watcher: WatcherId) -> usize {
        self.watchers.get(&watcher).map_or(0, |watcher| watcher.paths.len())
    }

    fn key<'a>(&self, path: &'a str) -> HashedWatchPath<'a> {
        HashedWatchPath { hash: self.hasher.hash_one(path), path }
    }

    fn watchers_of(&self, path: &str) -> Option<&PathWatchers> {
        let key = self.key(path);
        self.paths[shard(key)].get(key)
    }

    fn set(&mut self, path: &str, watcher: WatcherId, mode: u8) -> Result<(), WatchLimitExceeded> {
        // Remove one watch of a closed connection for each new watch. The watches of closed connections no longer count
        // in any budget, so they could otherwise accumulate faster than they are swept.
        self.sweep(1);
        let key = self.key(path);
        let shard = &mut self.paths[shard(key)];
        let (stored, watchers) = shard.get_mut(key).unzip();
        let stored = stored.map_or_else(|| path.into(), Arc::clone);
        let before = watchers.as_ref().map_or(0, |watchers| watchers.modes(watcher));
        if before == 0 {
            let state = self.watchers.entry(watcher).or_default();
            if let Some(client) = state.client {
                self.budget.reserve(client, path)?;
            }
            state.paths.insert(key.hash, Arc::clone(&stored), ());
            state.bytes += cost(path);
        }
        if let Some(watchers) = watchers {
            watchers.add(watcher, mode);
        } else {
            shard.insert(key.hash, stored, PathWatchers::One(watcher, mode));
        }
        self.len += watch_count(before | mode) - watch_count(before);
        self.recursive += usize::from(mode & !before & RECURSIVE != 0);
        Ok(())
    }

    /// Clears the modes in `mask` from a watch. Returns whether any of them were set.
    fn clear(&mut self, key: HashedWatchPath<'_>, watcher: WatcherId, mask: u8) -> bool {
        let shard = &mut self.paths[shard(key)];
        let Some((_, watchers)) = shard.get_mut(key) else { return false };
        let cleared = watchers.clear(watcher, mask);
        let left = watchers.modes(watcher);
        let is_removed = cleared != 0 && left == 0;
        self.len -= watch_count(left | cleared) - watch_count(left);
        if watchers.is_empty() {
            shard.remove(key);
        }
        self.recursive -= usize::from(cleared & RECURSIVE != 0);
        if is_removed {
            unlink_path(&mut self.watchers, &mut self.budget, key, watcher);
        }
        cleared != 0
    }

    fn fire_data(
        &mut self,
        kind: WatchEventType,
        path: &str,
        deliver: &mut dyn FnMut(&[WatcherId], TriggeredWatchEvent<'_>),
    ) -> Vec<WatcherId> {
        let mut notified = self.trigger(path, DATA_MODES);
        if self.recursive > 0 {
            for watchers in path::ancestors(path).filter_map(|above| self.watchers_of(above)) {
                notified.extend(watchers.with_mode(RECURSIVE));
            }
            notified.sort_unstable();
            notified.dedup();
        }
        if !notified.is_empty() {
            deliver(&notified, TriggeredWatchEvent { kind, path });
        }
        notified
    }

    fn fire_children(
        &mut self,
        kind: WatchEventType,
        path: &str,
        except: &[WatcherId],
        deliver: &mut dyn FnMut(&[WatcherId], TriggeredWatchEvent<'_>),
    ) {
        let mut notified = self.trigger(path, CHILD_MODES);
        notified.retain(|watcher| except.binary_search(watcher).is_err());
        if !notified.is_empty() {
            deliver(&notified, TriggeredWatchEvent { kind, path });
        }
    }

    /// Returns the watchers of exactly this path that have a mode in `mask`, in id order, and clears the one-shot mode
    /// in `mask`, which must have exactly one.
    fn trigger(&mut self, path: &str, mask: u8) -> Vec<WatcherId> {
        let key = self.key(path);
        let shard = &mut self.paths[shard(key)];
        let Some((_, watchers)) = shard.get_mut(key) else { return Vec::new() };
        let notified = watchers.collect_with_mode(mask);
        let fired = mask & ONE_SHOT;
        watchers.clear_all(fired, |watcher, left| {
            self.len -= watch_count(left | fired) - watch_count(left);
            if left == 0 {
                unlink_path(&mut self.watchers, &mut self.budget, key, watcher);
            }
        });
        if watchers.is_empty() {
            shard.remove(key);
        }
        notified
    }
}

/// Removes the path from the watcher's own path set, and releases the budget charged for it.
fn unlink_path(
    watchers: &mut BTreeMap<WatcherId, WatcherEntry>,
    budget: &mut WatchBudget,
    key: HashedWatchPath<'_>,
    watcher: WatcherId,
) {
    let Some(state) = watchers.get_mut(&watcher) else { return };
    if !state.paths.remove(key) {
        return;
    }
    state.bytes -= cost(key.path);
    match state.client {
        Some(client) => budget.release(client, key.path),
        None if state.paths.is_empty() => drop(watchers.remove(&watcher)),
        None => {}
    }
}

/// Returns the shard index for a path. It uses the middle bits of the hash, because `HashTable` uses the top bits for
/// tags and the low bits for buckets.
fn shard(key: HashedWatchPath<'_>) -> usize {
    (key.hash >> 32) as usize % SHARDS
}

/// Returns the mode bits for a kind of watch.
fn modes(kind: WatcherKind) -> u8 {
    match kind {
        WatcherKind::Children => CHILDREN,
        WatcherKind::Data => DATA,
        WatcherKind::Any => u8::MAX,
        WatcherKind::Persistent => PERSISTENT,
        WatcherKind::PersistentRecursive => RECURSIVE,
    }
}

/// Returns how many of ZooKeeper's two watch tables would contain a watch with these modes.
fn watch_count(modes: u8) -> usize {
    usize::from(modes & DATA_MODES != 0) + usize::from(modes & CHILD_MODES != 0)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::OneshotWatchKind::{Children, Data};
    use super::*;
    use crate::wire::WatchEventType::{NodeChildrenChanged, NodeCreated, NodeDataChanged, NodeDeleted};

    type DeliveredEvents = Vec<(Vec<WatcherId>, WatchEventType, String)>;

    fn record(notified: &mut DeliveredEvents) -> impl FnMut(&[WatcherId], TriggeredWatchEvent<'_>) {
        |watchers, event| notified.push((watchers.to_vec(), event.kind, event.path.to_owned()))
    }

    #[test]
    fn a_one_shot_watch_fires_once() {
        let (mut table, mut notified) = (WatchTable::default(), Vec::new());
        table.add(Data, "/a", 1).unwrap();
        table.add(Data, "/a", 1).unwrap();
        table.data_changed("/a", &mut record(&mut notified));
        table.data_changed("/a", &mut record(&mut notified));
        assert_eq!(notified, [(vec![1], NodeDataChanged, "/a".into())]);
        assert!(table.is_empty() && table.watchers.is_empty());
    }

    #[test]
    fn deletion_notifies_each_watcher_once() {
        let (mut table, mut notified) = (WatchTable::default(), Vec::new());
        table.add(Data, "/a", 1).unwrap();
        table.add(Children, "/a", 1).unwrap();
        table.add(Children, "/a", 2).unwrap();
        table.add(Children, "/", 3).unwrap();
        table.deleted("/a", &mut record(&mut notified));
        let expected = [
            (vec![1], NodeDeleted, "/a".into()),
            (vec![2], NodeDeleted, "/a".into()),
            (vec![3], NodeChildrenChanged, "/".into()),
        ];
        assert_eq!(notified, expected);
        assert!(table.is_empty() && table.watchers.is_empty());
    }

    #[test]
    fn persistent_watches_remain_and_recursive_ones_cover_descendants() {
        let (mut table, mut notified) = (WatchTable::default(), Vec::new());
        table.add_persistent(AddWatchMode::PersistentRecursive, "/", 1).unwrap();
        table.add_persistent(AddWatchMode::Persistent, "/a", 2).unwrap();
        table.created("/a/b", &mut record(&mut notified));
        table.data_changed("/a", &mut record(&mut notified));
        let expected = [
            (vec![1], NodeCreated, "/a/b".into()),
            (vec![2], NodeChildrenChanged, "/a".into()),
            (vec![1, 2], NodeDataChanged, "/a".into()),
        ];
        assert_eq!(notified, expected);
        table.remove_watcher(1);
        assert_eq!((table.recursive, table.len()), (0, 2));
        assert!(table.remove(WatcherKind::Any, "/a", 2) && table.is_empty() && table.watchers.is_empty());
        assert!(!table.remove(WatcherKind::Any, "/a", 2));
    }

    /// Regression test: each table and each watcher kept its own copy of a path, so 300 watches on 1 MB paths used 600
    /// MB.
    #[test]
    fn a_path_is_stored_once() {
        let mut table = WatchTable::default();
        for watcher in 1..=3 {
            table.add(Data, "/a", watcher).unwrap();
            table.add_persistent(AddWatchMode::Persistent, "/a", watcher).unwrap();
        }
        let key = table.key("/a");
        let (path, _) = table.paths[shard(key)].get_mut(key).unwrap();
        assert_eq!(Arc::strong_count(path), 1 + 3, "the table and three watchers should share one copy of the path");
    }

    #[test]
    fn detached_watches_release_their_budget_at_once_and_their_memory_in_steps() {
        let mut table = WatchTable::default();
        table.register(1, 7);
        table.register(2, 7);
        (0..10).for_each(|number| table.add(Data, &format!("/{number}"), 1).unwrap());
        table.detach_watcher(1);
        assert_eq!((table.budget.bytes(), table.sweep(4), table.len()), (0, 4, 6));
        table.add(Data, "/new", 2).unwrap();
        assert_eq!(table.len(), 6, "a new watch replaces a detached one");
        assert_eq!((table.sweep(100), table.len(), table.detached.capacity()), (5, 1, 0));
    }

    #[test]
    fn client_limit_is_enforced_and_budget_is_released() {
        let mut table = WatchTable::default();
        table.set_client_limit(3 * 300);
        let long = |name: &str| format!("/{name:0>43}");
        for (watcher, client) in [(1, 7), (2, 7), (3, 8)] {
            table.register(watcher, client);
        }
        table.add(Data, &long("a"), 1).unwrap();
        table.add(Children, &long("a"), 1).unwrap();
        table.add(Data, &long("b"), 1).unwrap();
        table.add(Data, &long("b"), 2).unwrap();
        let exceeded = |is_first| Err(WatchLimitExceeded { limit: 900, is_first });
        assert_eq!(table.add(Data, &long("c"), 1), exceeded(true));
        assert_eq!(table.add_persistent(AddWatchMode::Persistent, &long("c"), 2), exceeded(false));
        table.add(Data, &long("b"), 2).unwrap();
        table.add(Data, &long("c"), 3).unwrap();
        assert_eq!((table.len(), table.max_client_bytes()), (5, 900));
        // Every way of removing a watch must release its budget.
        table.data_changed(&long("a"), &mut |_, _| {});
        assert_eq!(table.max_client_bytes(), 900, "the child watch on the same path is still charged");
        table.deleted(&long("a"), &mut |_, _| {});
        table.add(Data, &long("c"), 1).unwrap();
        assert!(table.remove(WatcherKind::Any, &long("c"), 1));
        assert_eq!(table.max_client_bytes(), 600);
        for watcher in 1..=3 {
            table.remove_watcher(watcher);
        }
        assert!(table.is_empty() && table.watchers.is_empty());
        assert_eq!(table.budget.bytes(), 0);
    }

    proptest::proptest! {
        #[test]
        fn cached_watch_count_matches_a_full_scan(steps: Vec<(u8, bool, u8, u8)>) {
            let mut table = WatchTable::default();
            for (step, path, watcher, mode) in steps {
                let (path, watcher, mode) =
                    (if path { "/a" } else { "/a/b" }, WatcherId::from(watcher % 3), 1 << (mode % 4));
                match step % 8 {
                    0 => table.deleted(path, &mut |_, _| ()),
                    1 => table.data_changed(path, &mut |_, _| ()),
                    2 => table.remove_watcher(watcher),
                    3 => drop(table.clear(table.key(path), watcher, mode)),
                    _ => assert!(table.set(path, watcher, mode).is_ok()),
                }
                let paths = table.paths.iter().flat_map(WatchPathTable::iter);
                let all = paths.flat_map(|(_, watchers)| watchers.with_mode(u8::MAX).map(|id| watchers.modes(id)));
                assert_eq!(table.len(), all.map(watch_count).sum::<usize>());
            }
        }
    }
}
