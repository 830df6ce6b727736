//! All watches of a server. The protocol has them in two tables, of data and of children, and a deletion fires in both; here the modes of
//! a watch say to which it belongs.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::FixedState;

use super::path_table::{Key, PathTable};
use super::room::Room;
use super::watchers::Watchers;
use super::{ClientId, NoRoom, WatchEvent, WatcherId};
use crate::wire::{AddWatchMode, EventKind, WatcherKind, path};

/// Which one-shot watch a read sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Watched {
    /// The znode's data or existence.
    Data,
    /// The znode's children.
    Children,
}

const DATA: u8 = 1;
const CHILDREN: u8 = 2;
const PERSISTENT: u8 = 4;
const RECURSIVE: u8 = 8;

/// Modes that an event uses up.
const ONE_SHOT: u8 = DATA | CHILDREN;
/// Modes that are in the protocol's table of data watches.
const OF_DATA: u8 = DATA | PERSISTENT | RECURSIVE;
/// Modes that are in its table of child watches.
const OF_CHILDREN: u8 = CHILDREN | PERSISTENT;

/// The paths are in so many tables, each for a part of the hashes: one of them grows at a time, and no writer waits for all.
const PARTS: usize = 256;

/// All watches of one server. Each path is stored once, however many watch it.
#[derive(Debug)]
pub struct WatchTable {
    paths: Vec<PathTable<Watchers>>,
    hasher: FixedState,
    watchers: BTreeMap<WatcherId, Watcher>,
    room: Room,
    recursive: usize,
    /// See [`WatchTable::len`], which monitors ask for every second.
    len: usize,
}

#[derive(Debug, Default)]
struct Watcher {
    /// `None`: its watches are counted nowhere.
    client: Option<ClientId>,
    /// So that a lost connection costs only its own watches.
    paths: PathTable<()>,
}

impl Default for WatchTable {
    fn default() -> Self {
        Self::with_seed(0)
    }
}

impl WatchTable {
    /// `seed` scatters the paths, so that clients who choose them cannot choose collisions.
    pub fn with_seed(seed: u64) -> Self {
        WatchTable {
            paths: (0..PARTS).map(|_| PathTable::default()).collect(),
            hasher: FixedState::with_seed(seed),
            watchers: BTreeMap::new(),
            room: Room::default(),
            recursive: 0,
            len: 0,
        }
    }

    /// How many bytes the watches of one client may cost from now on. Without it there is no limit.
    pub fn set_room(&mut self, bytes: usize) {
        self.room.set_most(bytes);
    }

    /// From now on, and until it is removed, the watcher is counted as one of this client's.
    pub fn join(&mut self, watcher: WatcherId, client: ClientId) {
        self.remove_watcher(watcher);
        self.room.join(client);
        self.watchers.insert(watcher, Watcher { client: Some(client), paths: PathTable::default() });
    }

    /// Sets a one-shot watch. Setting it twice fires it once.
    ///
    /// # Errors
    /// [`NoRoom`] when the watcher's client has too much already.
    pub fn add(&mut self, watched: Watched, path: &str, watcher: WatcherId) -> Result<(), NoRoom> {
        let mode = match watched {
            Watched::Data => DATA,
            Watched::Children => CHILDREN,
        };
        self.set(path, watcher, mode)
    }

    /// Sets a watch that stays.
    ///
    /// # Errors
    /// [`NoRoom`] when the watcher's client has too much already.
    pub fn add_persistent(&mut self, mode: AddWatchMode, path: &str, watcher: WatcherId) -> Result<(), NoRoom> {
        let mode = match mode {
            AddWatchMode::Persistent => PERSISTENT,
            AddWatchMode::PersistentRecursive => RECURSIVE,
        };
        self.set(path, watcher, mode)
    }

    /// Whether the watcher has such a watch on the path.
    pub fn contains(&self, kind: WatcherKind, path: &str, watcher: WatcherId) -> bool {
        self.watchers_of(path).is_some_and(|watchers| watchers.modes(watcher) & modes(kind) != 0)
    }

    /// Removes such watches; false when there was none.
    pub fn remove(&mut self, kind: WatcherKind, path: &str, watcher: WatcherId) -> bool {
        self.clear(self.key(path), watcher, modes(kind))
    }

    /// Removes all watches of a connection.
    pub fn remove_watcher(&mut self, watcher: WatcherId) {
        let Some(Watcher { client, paths }) = self.watchers.remove(&watcher) else { return };
        for (hash, path) in paths.into_paths() {
            self.clear(Key { hash, path: &path }, watcher, u8::MAX);
            if let Some(client) = client {
                self.room.give_back(client, &path);
            }
        }
        if let Some(client) = client {
            self.room.leave(client);
        }
    }

    /// A znode was created: its data watches fire, then its parent's child watches.
    pub fn created(&mut self, path: &str, deliver: &mut dyn FnMut(&BTreeSet<WatcherId>, WatchEvent<'_>)) {
        self.fire_data(EventKind::NodeCreated, path, deliver);
        self.fire_children(EventKind::NodeChildrenChanged, path::parent(path), &BTreeSet::new(), deliver);
    }

    /// A znode was deleted: its data watches fire, then its child watches for those who do not know yet, then its parent's.
    pub fn deleted(&mut self, path: &str, deliver: &mut dyn FnMut(&BTreeSet<WatcherId>, WatchEvent<'_>)) {
        let told = self.fire_data(EventKind::NodeDeleted, path, deliver);
        self.fire_children(EventKind::NodeDeleted, path, &told, deliver);
        self.fire_children(EventKind::NodeChildrenChanged, path::parent(path), &BTreeSet::new(), deliver);
    }

    /// A znode's data were set.
    pub fn data_changed(&mut self, path: &str, deliver: &mut dyn FnMut(&BTreeSet<WatcherId>, WatchEvent<'_>)) {
        self.fire_data(EventKind::NodeDataChanged, path, deliver);
    }

    /// Number of watches as the protocol counts them: one that stays and is not recursive is in both of its tables.
    pub fn len(&self) -> usize {
        self.len
    }

    /// What the watches cost of the client that has most, in bytes.
    pub fn most_bytes(&self) -> usize {
        self.room.most_held()
    }

    /// Whether nothing is watched.
    pub fn is_empty(&self) -> bool {
        debug_assert_eq!(self.len == 0, self.paths.iter().all(PathTable::is_empty));
        self.len == 0
    }

    /// The data watches by path, in no order, as the four-letter words `wchs`, `wchc` and `wchp` show them.
    pub fn data_watches(&self) -> impl Iterator<Item = (&str, impl Iterator<Item = WatcherId>)> {
        let paths = self.paths.iter().flat_map(PathTable::iter);
        let of_data = paths.filter(|(_, watchers)| watchers.having(OF_DATA).next().is_some());
        of_data.map(|(path, watchers)| (path, watchers.having(OF_DATA)))
    }

    /// Who has a watch of any kind on exactly this path.
    pub fn watching(&self, path: &str) -> impl Iterator<Item = WatcherId> {
        self.watchers_of(path).into_iter().flat_map(|watchers| watchers.having(u8::MAX))
    }

    /// The paths that a connection watches, in no order.
    pub fn paths_of(&self, watcher: WatcherId) -> impl Iterator<Item = &str> {
        self.watchers.get(&watcher).into_iter().flat_map(|watcher| watcher.paths.iter()).map(|(path, ())| path)
    }

    /// Number of paths that a connection watches.
    pub fn path_count_of(&self, watcher: WatcherId) -> usize {
        self.watchers.get(&watcher).map_or(0, |watcher| watcher.paths.len())
    }

    fn key<'a>(&self, path: &'a str) -> Key<'a> {
        Key { hash: self.hasher.hash_one(path), path }
    }

    fn watchers_of(&self, path: &str) -> Option<&Watchers> {
        let key = self.key(path);
        self.paths[part(key)].get(key)
    }

    fn set(&mut self, path: &str, watcher: WatcherId, mode: u8) -> Result<(), NoRoom> {
        let key = self.key(path);
        let part = &mut self.paths[part(key)];
        let (stored, before) = match part.get_mut(key) {
            Some((stored, watchers)) => (Some(Arc::clone(stored)), watchers.modes(watcher)),
            None => (None, 0),
        };
        let stored = stored.unwrap_or_else(|| path.into());
        if before == 0 {
            let of_watcher = self.watchers.entry(watcher).or_default();
            if let Some(client) = of_watcher.client {
                self.room.take(client, path)?;
            }
            of_watcher.paths.insert(key.hash, Arc::clone(&stored), ());
        }
        if let Some((_, watchers)) = part.get_mut(key) {
            watchers.add(watcher, mode);
        } else {
            part.insert(key.hash, stored, Watchers::One(watcher, mode));
        }
        self.len += counted(before | mode) - counted(before);
        self.recursive += usize::from(mode & !before & RECURSIVE != 0);
        Ok(())
    }

    /// Clears modes of a watch; false when none was set.
    fn clear(&mut self, key: Key<'_>, watcher: WatcherId, mask: u8) -> bool {
        let part = &mut self.paths[part(key)];
        let Some((_, watchers)) = part.get_mut(key) else { return false };
        let cleared = watchers.clear(watcher, mask);
        let left = watchers.modes(watcher);
        let is_over = cleared != 0 && left == 0;
        self.len -= counted(left | cleared) - counted(left);
        if watchers.is_empty() {
            part.remove(key);
        }
        self.recursive -= usize::from(cleared & RECURSIVE != 0);
        if is_over {
            self.forget(key, watcher);
        }
        cleared != 0
    }

    fn fire_data(
        &mut self,
        kind: EventKind,
        path: &str,
        deliver: &mut dyn FnMut(&BTreeSet<WatcherId>, WatchEvent<'_>),
    ) -> BTreeSet<WatcherId> {
        let mut told = self.take(path, OF_DATA);
        if self.recursive > 0 {
            for watchers in path::upward(path).filter_map(|above| self.watchers_of(above)) {
                told.extend(watchers.having(RECURSIVE));
            }
        }
        if !told.is_empty() {
            deliver(&told, WatchEvent { kind, path });
        }
        told
    }

    fn fire_children(
        &mut self,
        kind: EventKind,
        path: &str,
        except: &BTreeSet<WatcherId>,
        deliver: &mut dyn FnMut(&BTreeSet<WatcherId>, WatchEvent<'_>),
    ) {
        let mut told = self.take(path, OF_CHILDREN);
        told.retain(|watcher| !except.contains(watcher));
        if !told.is_empty() {
            deliver(&told, WatchEvent { kind, path });
        }
    }

    /// Those who watch exactly this path in one of these modes; of these, the one-shot ones are used up.
    fn take(&mut self, path: &str, mask: u8) -> BTreeSet<WatcherId> {
        let key = self.key(path);
        let part = &mut self.paths[part(key)];
        let Some((_, watchers)) = part.get_mut(key) else { return BTreeSet::new() };
        let told = watchers.having(mask).collect();
        let used_up = mask & ONE_SHOT;
        let mut over = Vec::new();
        for (watcher, modes) in watchers.iter() {
            self.len -= counted(modes) - counted(modes & !used_up);
            if modes & !used_up == 0 {
                over.push(watcher);
            }
        }
        watchers.clear_all(used_up);
        if watchers.is_empty() {
            part.remove(key);
        }
        for watcher in over {
            self.forget(key, watcher);
        }
        told
    }

    /// The watcher watches this path no more.
    fn forget(&mut self, key: Key<'_>, watcher: WatcherId) {
        let Some(of_watcher) = self.watchers.get_mut(&watcher) else { return };
        of_watcher.paths.remove(key);
        match of_watcher.client {
            Some(client) => self.room.give_back(client, key.path),
            None if of_watcher.paths.is_empty() => drop(self.watchers.remove(&watcher)),
            None => {}
        }
    }
}

/// The table of a path. The top bits tell the entries of one table apart, and the lowest ones choose a place in it.
fn part(key: Key<'_>) -> usize {
    (key.hash >> 32) as usize % PARTS
}

/// Which modes a kind of watch is.
fn modes(kind: WatcherKind) -> u8 {
    match kind {
        WatcherKind::Children => CHILDREN,
        WatcherKind::Data => DATA,
        WatcherKind::Any => u8::MAX,
        WatcherKind::Persistent => PERSISTENT,
        WatcherKind::PersistentRecursive => RECURSIVE,
    }
}

/// In how many of the protocol's two tables a watch with these modes is.
fn counted(modes: u8) -> usize {
    usize::from(modes & OF_DATA != 0) + usize::from(modes & OF_CHILDREN != 0)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    type Told = Vec<(Vec<WatcherId>, EventKind, String)>;

    fn record(told: &mut Told) -> impl FnMut(&BTreeSet<WatcherId>, WatchEvent<'_>) {
        |watchers, event| told.push((watchers.iter().copied().collect(), event.kind, event.path.to_owned()))
    }

    #[test]
    fn a_one_shot_watch_fires_once() {
        let (mut table, mut told) = (WatchTable::default(), Vec::new());
        table.add(Watched::Data, "/a", 1).unwrap();
        table.add(Watched::Data, "/a", 1).unwrap();
        table.data_changed("/a", &mut record(&mut told));
        table.data_changed("/a", &mut record(&mut told));
        assert_eq!(told, [(vec![1], EventKind::NodeDataChanged, "/a".into())]);
        assert!(table.is_empty() && table.watchers.is_empty());
    }

    #[test]
    fn a_deletion_is_told_once_to_who_watches_data_and_children() {
        let (mut table, mut told) = (WatchTable::default(), Vec::new());
        table.add(Watched::Data, "/a", 1).unwrap();
        table.add(Watched::Children, "/a", 1).unwrap();
        table.add(Watched::Children, "/a", 2).unwrap();
        table.add(Watched::Children, "/", 3).unwrap();
        table.deleted("/a", &mut record(&mut told));
        assert_eq!(
            told,
            [
                (vec![1], EventKind::NodeDeleted, "/a".into()),
                (vec![2], EventKind::NodeDeleted, "/a".into()),
                (vec![3], EventKind::NodeChildrenChanged, "/".into()),
            ]
        );
        assert!(table.is_empty() && table.watchers.is_empty());
    }

    #[test]
    fn persistent_watches_stay_and_recursive_ones_see_below() {
        let (mut table, mut told) = (WatchTable::default(), Vec::new());
        table.add_persistent(AddWatchMode::PersistentRecursive, "/", 1).unwrap();
        table.add_persistent(AddWatchMode::Persistent, "/a", 2).unwrap();
        table.created("/a/b", &mut record(&mut told));
        table.data_changed("/a", &mut record(&mut told));
        assert_eq!(
            told,
            [
                (vec![1], EventKind::NodeCreated, "/a/b".into()),
                (vec![2], EventKind::NodeChildrenChanged, "/a".into()),
                (vec![1, 2], EventKind::NodeDataChanged, "/a".into()),
            ]
        );
        table.remove_watcher(1);
        assert_eq!((table.recursive, table.len()), (0, 2));
        assert!(table.remove(WatcherKind::Any, "/a", 2) && table.is_empty() && table.watchers.is_empty());
        assert!(!table.remove(WatcherKind::Any, "/a", 2));
    }

    /// 300 of a megabyte each cost 600 MB: a path was kept for every table and every watcher.
    #[test]
    fn a_path_is_stored_once() {
        let mut table = WatchTable::default();
        for watcher in 1..=3 {
            table.add(Watched::Data, "/a", watcher).unwrap();
            table.add_persistent(AddWatchMode::Persistent, "/a", watcher).unwrap();
        }
        let key = table.key("/a");
        let (path, _) = table.paths[part(key)].get_mut(key).unwrap();
        assert_eq!(Arc::strong_count(path), 1 + 3, "the table and three watchers share it");
    }

    #[test]
    fn a_client_has_room_for_so_much_and_gets_it_back() {
        let mut table = WatchTable::default();
        table.set_room(3 * 300);
        let long = |name: &str| format!("/{name:0>43}");
        for (watcher, client) in [(1, 7), (2, 7), (3, 8)] {
            table.join(watcher, client);
        }
        table.add(Watched::Data, &long("a"), 1).unwrap();
        table.add(Watched::Children, &long("a"), 1).unwrap();
        table.add(Watched::Data, &long("b"), 1).unwrap();
        table.add(Watched::Data, &long("b"), 2).unwrap();
        assert_eq!(table.add(Watched::Data, &long("c"), 1), Err(NoRoom { most: 900, is_news: true }));
        assert_eq!(
            table.add_persistent(AddWatchMode::Persistent, &long("c"), 2),
            Err(NoRoom { most: 900, is_news: false })
        );
        table.add(Watched::Data, &long("b"), 2).unwrap();
        table.add(Watched::Data, &long("c"), 3).unwrap();
        assert_eq!((table.len(), table.most_bytes()), (5, 900));
        // Each way in which a watch ends.
        table.data_changed(&long("a"), &mut |_, _| {});
        assert_eq!(table.most_bytes(), 900, "its children are still watched");
        table.deleted(&long("a"), &mut |_, _| {});
        table.add(Watched::Data, &long("c"), 1).unwrap();
        assert!(table.remove(WatcherKind::Any, &long("c"), 1));
        assert_eq!(table.most_bytes(), 600);
        for watcher in 1..=3 {
            table.remove_watcher(watcher);
        }
        assert!(table.is_empty() && table.watchers.is_empty());
        assert_eq!(table.room.bytes(), 0);
    }

    proptest::proptest! {
        #[test]
        fn the_number_of_watches_is_what_a_walk_finds(steps: Vec<(u8, bool, u8, u8)>) {
            let mut table = WatchTable::default();
            for (step, path, watcher, mode) in steps {
                let (path, watcher, mode) = (if path { "/a" } else { "/a/b" }, WatcherId::from(watcher % 3), 1 << (mode % 4));
                match step % 8 {
                    0 => table.deleted(path, &mut |_, _| ()),
                    1 => table.data_changed(path, &mut |_, _| ()),
                    2 => table.remove_watcher(watcher),
                    3 => drop(table.clear(table.key(path), watcher, mode)),
                    _ => assert!(table.set(path, watcher, mode).is_ok()),
                }
                let all = table.paths.iter().flat_map(PathTable::iter).flat_map(|(_, watchers)| watchers.iter());
                assert_eq!(table.len(), all.map(|(_, modes)| counted(modes)).sum::<usize>());
            }
        }
    }
}
