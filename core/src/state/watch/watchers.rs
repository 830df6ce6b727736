//! The set of watchers on one path. Most paths have a single watcher, which is stored inline.

use std::collections::BTreeSet;

use super::WatcherId;

/// The bit of each watch mode.
const MODE_BITS: [u8; 4] = [1, 2, 4, 8];

/// The watchers of one path, each with a bit set of watch modes.
#[derive(Debug)]
pub(super) enum PathWatchers {
    One(WatcherId, u8),
    /// Any number of watchers, possibly zero. Each of `MODE_BITS` has its own set, so that a write visits only the
    /// watchers that it notifies.
    Many(Box<[BTreeSet<WatcherId>; MODE_BITS.len()]>),
}

impl PathWatchers {
    /// Returns the modes of `watcher`, or 0 if it does not watch this path.
    pub(super) fn modes(&self, watcher: WatcherId) -> u8 {
        match self {
            PathWatchers::One(one, modes) if *one == watcher => *modes,
            PathWatchers::One(..) => 0,
            PathWatchers::Many(sets) => {
                sets.iter().zip(MODE_BITS).filter(|(set, _)| set.contains(&watcher)).map(|(_, bit)| bit).sum()
            }
        }
    }

    /// Adds mode bits for `watcher`.
    pub(super) fn add(&mut self, watcher: WatcherId, more: u8) {
        match self {
            PathWatchers::One(one, modes) if *one == watcher => *modes |= more,
            &mut PathWatchers::One(one, modes) => {
                *self = PathWatchers::Many(Box::default());
                self.add(one, modes);
                self.add(watcher, more);
            }
            PathWatchers::Many(sets) => select(sets.iter_mut(), more).for_each(|set| _ = set.insert(watcher)),
        }
    }

    /// Clears the modes in `mask` for `watcher`, and returns the bits that were cleared.
    pub(super) fn clear(&mut self, watcher: WatcherId, mask: u8) -> u8 {
        let cleared = self.modes(watcher) & mask;
        match self {
            PathWatchers::One(_, modes) => *modes &= !cleared,
            PathWatchers::Many(sets) => select(sets.iter_mut(), cleared).for_each(|set| _ = set.remove(&watcher)),
        }
        cleared
    }

    /// Clears the single bit `mode` for all watchers. Calls `visit` with each watcher that had it, and the modes that
    /// this watcher has left.
    #[inline]
    pub(super) fn clear_all(&mut self, mode: u8, mut visit: impl FnMut(WatcherId, u8)) {
        debug_assert!(MODE_BITS.contains(&mode));
        match self {
            PathWatchers::One(one, modes) if *modes & mode != 0 => {
                *modes &= !mode;
                visit(*one, *modes);
            }
            PathWatchers::One(..) => {}
            PathWatchers::Many(sets) => {
                for watcher in std::mem::take(&mut sets[mode.trailing_zeros() as usize]) {
                    visit(watcher, self.modes(watcher));
                }
            }
        }
    }

    /// Returns whether no watchers remain.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            PathWatchers::One(_, modes) => *modes == 0,
            PathWatchers::Many(sets) => sets.iter().all(BTreeSet::is_empty),
        }
    }

    /// Returns the watchers that have a mode in `mask`, in id order.
    pub(super) fn with_mode(&self, mask: u8) -> impl Iterator<Item = WatcherId> {
        let (one, mut sorted) = match self {
            PathWatchers::One(watcher, modes) => ((modes & mask != 0).then_some(*watcher), Vec::new()),
            PathWatchers::Many(sets) => {
                let used = select(sets.iter(), mask).filter(|set| !set.is_empty());
                (None, used.map(|set| set.iter().copied().peekable()).collect())
            }
        };
        one.into_iter().chain(std::iter::from_fn(move || {
            let lowest = sorted.iter_mut().filter_map(|watchers| watchers.peek().copied()).min()?;
            for watchers in &mut sorted {
                watchers.next_if_eq(&lowest);
            }
            Some(lowest)
        }))
    }

    /// Collects [`PathWatchers::with_mode`], without the merge if only one set has watchers. That is the usual case.
    pub(super) fn collect_with_mode(&self, mask: u8) -> Vec<WatcherId> {
        if let PathWatchers::Many(sets) = self {
            let mut used = select(sets.iter(), mask).filter(|set| !set.is_empty());
            if let (Some(only), None) = (used.next(), used.next()) {
                return only.iter().copied().collect();
            }
        }
        self.with_mode(mask).collect()
    }
}

/// Returns the sets of the modes in `mask`. `sets` is in the order of `MODE_BITS`.
fn select<T>(sets: impl Iterator<Item = T>, mask: u8) -> impl Iterator<Item = T> {
    sets.zip(MODE_BITS).filter(move |(_, bit)| bit & mask != 0).map(|(set, _)| set)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inline_and_set_forms_behave_the_same() {
        let mut watchers = PathWatchers::One(7, 1);
        watchers.add(7, 2);
        assert_eq!((watchers.modes(7), watchers.modes(8), watchers.clear(8, 3)), (3, 0, 0));
        watchers.add(8, 1);
        watchers.add(8, 4);
        watchers.add(6, 8);
        assert_eq!(watchers.with_mode(u8::MAX).collect::<Vec<_>>(), [6, 7, 8]);
        assert_eq!([1, 9].map(|mask| watchers.collect_with_mode(mask)), [vec![7, 8], vec![6, 7, 8]]);
        let mut visited = Vec::new();
        watchers.clear_all(1, |watcher, left| visited.push((watcher, left)));
        assert_eq!((visited, watchers.clear(6, u8::MAX)), (vec![(7, 2), (8, 4)], 8));
        assert_eq!(watchers.with_mode(2).collect::<Vec<_>>(), [7]);
        assert_eq!((watchers.clear(7, 3), watchers.clear(9, 3)), (2, 0));
        assert_eq!([7, 8].map(|watcher| watchers.modes(watcher)), [0, 4]);
        assert_eq!((watchers.clear(8, 4), watchers.is_empty()), (4, true));
        let mut one = PathWatchers::One(7, 3);
        one.clear_all(1, |watcher, left| assert_eq!((watcher, left), (7, 2)));
        assert_eq!((one.clear(7, 6), one.is_empty()), (2, true));
    }
}
