//! The items that a consumer skips because it can neither claim nor move them, and the time at which it retries them.

use std::collections::BTreeMap;
use std::time::Duration;

use menagerie_core::wire::Zxid;
use tokio::time::Instant;

/// The minimum time from the first skip to the retry. No watch event reports a change of an item's ACL.
const MIN_RETRY_DELAY: Duration = Duration::from_mins(1);

/// A scan postpones the retry by this multiple of its duration. The retry therefore does not interrupt a long scan, and
/// rescans use at most a quarter of the consumer's time.
const SCAN_TIME_FACTOR: u32 = 4;

/// The names of a queue's skipped items, which are all retried together.
///
/// A *scan* is a series of skips during which no take starts or runs out of items.
#[derive(Debug, Default)]
pub(super) struct SkippedQueueItems {
    /// Each name, and the time by which its skip postponed the retry.
    names: BTreeMap<String, Duration>,
    retry_at: Option<Instant>,
    /// The time of the current scan's latest skip.
    last_skip: Option<Instant>,
    /// The czxid of the items directory that `names` belong to.
    directory: Zxid,
    generation: u64,
}

impl SkippedQueueItems {
    pub(super) fn insert(&mut self, name: &str) {
        let now = Instant::now();
        let scan_time = self.last_skip.replace(now).map_or(Duration::ZERO, |last_skip| now - last_skip);
        // Limit each step, because it can include an outage, or a time in which the take was not polled.
        let delay = (scan_time * SCAN_TIME_FACTOR).min(MIN_RETRY_DELAY);
        *self.retry_at.get_or_insert(now + MIN_RETRY_DELAY) += delay;
        *self.names.entry(name.to_owned()).or_default() += delay;
    }

    /// Removes a deleted item. A rescan will not read it, so it no longer postpones the retry.
    pub(super) fn remove(&mut self, name: &str) {
        if let Some((delay, retry_at)) = self.names.remove(name).zip(self.retry_at.as_mut()) {
            *retry_at -= delay;
        }
    }

    /// Removes the items that no longer exist, as [`SkippedQueueItems::remove`] does.
    pub(super) fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        let delay: Duration = self.names.extract_if(.., |name, _| !exists(name)).map(|(_, delay)| delay).sum();
        self.retry_at = self.retry_at.map(|retry_at| retry_at - delay);
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.names.contains_key(name)
    }

    /// Ends the current scan, so that the time until the next skip does not postpone the retry.
    pub(super) fn end_scan(&mut self) {
        self.last_skip = None;
    }

    /// Returns the number of times that the skips were cleared. An index built before the last time may lack items.
    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    /// Clears the skips if their retry is due, and returns whether it was.
    pub(super) fn clear_if_expired(&mut self) -> bool {
        let is_expired = self.retry_at.is_some_and(|retry_at| retry_at <= Instant::now());
        if is_expired {
            self.clear();
        }
        is_expired
    }

    /// Clears the skips if the items directory has a new czxid. A recreated directory reuses its item names.
    pub(super) fn clear_if_recreated(&mut self, directory: Zxid) {
        if std::mem::replace(&mut self.directory, directory) != directory && !self.names.is_empty() {
            self.clear();
        }
    }

    fn clear(&mut self) {
        *self = SkippedQueueItems { directory: self.directory, generation: self.generation + 1, ..Self::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn deleted_items_do_not_postpone_the_retry() {
        let mut skipped = SkippedQueueItems::default();
        skipped.insert("remains");
        for number in 0..61 {
            tokio::time::advance(MIN_RETRY_DELAY / 60).await;
            skipped.insert(&number.to_string());
            skipped.remove(&number.to_string());
        }
        assert!(skipped.clear_if_expired());
    }

    #[tokio::test(start_paused = true)]
    async fn skips_in_separate_scans_do_not_postpone_the_retry() {
        let mut skipped = SkippedQueueItems::default();
        for number in 0..6 {
            assert!(!skipped.clear_if_expired());
            skipped.insert(&number.to_string());
            skipped.end_scan();
            tokio::time::advance(MIN_RETRY_DELAY / 6).await;
        }
        assert!(skipped.clear_if_expired());
    }
}
