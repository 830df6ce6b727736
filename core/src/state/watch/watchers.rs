//! The set of watchers on one path. Most paths have a single watcher, which is stored inline.

use std::collections::BTreeMap;

use super::WatcherId;

/// The watchers of one path, each with a bit set of watch modes.
#[derive(Debug)]
pub(super) enum PathWatchers {
    One(WatcherId, u8),
    /// Any number of watchers, possibly zero.
    Many(BTreeMap<WatcherId, u8>),
}

impl PathWatchers {
    /// Returns the modes of `watcher`, or 0 if it does not watch this path.
    pub(super) fn modes(&self, watcher: WatcherId) -> u8 {
        match self {
            PathWatchers::One(one, modes) if *one == watcher => *modes,
            PathWatchers::One(..) => 0,
            PathWatchers::Many(many) => many.get(&watcher).copied().unwrap_or(0),
        }
    }

    /// Adds mode bits for `watcher`.
    pub(super) fn add(&mut self, watcher: WatcherId, more: u8) {
        match self {
            PathWatchers::One(one, modes) if *one == watcher => *modes |= more,
            PathWatchers::One(one, modes) => {
                *self = PathWatchers::Many(BTreeMap::from([(*one, *modes), (watcher, more)]));
            }
            PathWatchers::Many(many) => *many.entry(watcher).or_default() |= more,
        }
    }

    /// Clears the modes in `mask` for `watcher`, and returns the bits that were cleared.
    pub(super) fn clear(&mut self, watcher: WatcherId, mask: u8) -> u8 {
        let before = self.modes(watcher);
        match self {
            PathWatchers::One(one, modes) if *one == watcher => *modes &= !mask,
            PathWatchers::Many(many) if before & !mask == 0 => drop(many.remove(&watcher)),
            PathWatchers::Many(many) => drop(many.insert(watcher, before & !mask)),
            PathWatchers::One(..) => {}
        }
        before & mask
    }

    /// Clears the modes in `mask` for all watchers.
    pub(super) fn clear_all(&mut self, mask: u8) {
        match self {
            PathWatchers::One(_, modes) => *modes &= !mask,
            PathWatchers::Many(many) => many.retain(|_, modes| {
                *modes &= !mask;
                *modes != 0
            }),
        }
    }

    /// Returns whether no watchers remain.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            PathWatchers::One(_, modes) => *modes == 0,
            PathWatchers::Many(many) => many.is_empty(),
        }
    }

    /// Returns the watchers that have a mode in `mask`, in id order.
    pub(super) fn with_mode(&self, mask: u8) -> impl Iterator<Item = WatcherId> {
        self.iter().filter(move |(_, modes)| modes & mask != 0).map(|(watcher, _)| watcher)
    }

    /// Returns all watchers and their modes, in id order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (WatcherId, u8)> {
        let (one, many) = match self {
            PathWatchers::One(watcher, modes) => (Some((*watcher, *modes)), None),
            PathWatchers::Many(many) => (None, Some(many)),
        };
        one.into_iter().chain(many.into_iter().flat_map(|many| many.iter().map(|(watcher, modes)| (*watcher, *modes))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inline_and_map_forms_behave_the_same() {
        let mut watchers = PathWatchers::One(7, 1);
        watchers.add(7, 2);
        assert_eq!((watchers.modes(7), watchers.modes(8), watchers.clear(8, 3)), (3, 0, 0));
        watchers.add(8, 1);
        watchers.add(8, 4);
        assert_eq!(watchers.iter().collect::<Vec<_>>(), [(7, 3), (8, 5)]);
        watchers.clear_all(1);
        assert_eq!(watchers.with_mode(2).collect::<Vec<_>>(), [7]);
        assert_eq!((watchers.clear(7, 3), watchers.clear(9, 3)), (2, 0));
        assert_eq!(watchers.iter().collect::<Vec<_>>(), [(8, 4)]);
        assert_eq!((watchers.clear(8, 4), watchers.is_empty()), (4, true));
        let mut one = PathWatchers::One(7, 3);
        one.clear_all(1);
        assert_eq!((one.clear(7, 6), one.is_empty()), (2, true));
    }
}
