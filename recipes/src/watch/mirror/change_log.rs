//! The paths that changed recently, so that a reader can catch up without comparing whole snapshots.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The number of changes that the log keeps even if the mirror is small.
const MIN_CAPACITY: usize = 64;

/// A bounded log of changed paths.
///
/// It holds up to as many changes as the mirror has znodes, or `MIN_CAPACITY` if that is more. A reader that falls
/// further behind compares whole snapshots, which then costs no more than reading the changes would have.
#[derive(Debug, Default)]
pub(super) struct CacheMirrorChangeLog {
    paths: VecDeque<Arc<str>>,
    /// The position after the newest change.
    end: u64,
}

impl CacheMirrorChangeLog {
    /// Records a change of `path` in a mirror that has `znodes` entries.
    pub(super) fn record(&mut self, path: Arc<str>, znodes: usize) {
        self.paths.push_back(path);
        self.end += 1;
        self.paths.drain(..self.paths.len().saturating_sub(znodes.max(MIN_CAPACITY)));
    }

    /// Records that any path may have changed.
    pub(super) fn reset(&mut self) {
        self.paths.clear();
        self.end += 1;
    }

    /// Returns the paths that changed since `position`, and moves `position` to the end. Returns `None` if the log does
    /// not reach back that far.
    pub(super) fn read_from(&self, position: &mut u64) -> Option<BTreeSet<Arc<str>>> {
        let count = usize::try_from(self.end - std::mem::replace(position, self.end)).ok()?;
        Some(self.paths.range(self.paths.len().checked_sub(count)?..).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reader_gets_only_new_paths_until_it_falls_behind() {
        let (mut log, mut position) = (CacheMirrorChangeLog::default(), 0);
        let mut count_after = |changes: usize| {
            (0..changes).for_each(|number| log.record(number.to_string().into(), 100));
            log.read_from(&mut position).map(|paths| paths.len())
        };
        assert_eq!([1, 0, 100, 101, 1].map(&mut count_after), [Some(1), Some(0), Some(100), None, Some(1)]);
        log.reset();
        assert_eq!(log.read_from(&mut position), None);
    }
}
