//! Polling for item locks that produce no watch events.
//!
//! Servers send no event for a znode that the client may not read. A consumer learns of such a lock only from a listing
//! or a failed claim, and of its release only from another listing.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

/// The first delay between two listings of the locks. It doubles up to `MAX_RECHECK_DELAY` while nothing changes.
const MIN_RECHECK_DELAY: Duration = Duration::from_millis(250);
const MAX_RECHECK_DELAY: Duration = Duration::from_secs(4);

/// The lock znodes of queue items for which this consumer gets no watch events, as happens if their ACL denies it read
/// access.
///
/// The consumer can notice the release of such a lock only by listing the locks again, so this type also schedules
/// the listings, with exponential backoff.
#[derive(Debug, Default)]
pub(super) struct UnwatchableQueueItemLocks {
    names: BTreeSet<String>,
    /// The time of the next listing, or `None` if it has not been scheduled.
    recheck_at: Option<Instant>,
    /// The current backoff between listings. Reset to zero when a listing changes `names` and leaves it non-empty.
    delay: Duration,
}

impl UnwatchableQueueItemLocks {
    /// Records a lock that only a failed claim has revealed.
    pub(super) fn add(&mut self, name: String) {
        self.names.insert(name);
    }

    /// Stops polling for a lock, because a watch event has arrived for it.
    pub(super) fn remove(&mut self, name: &str) {
        self.names.remove(name);
    }

    /// Records a listing of the locks. A listed lock is polled if it already was, or if `was_known` returns `false` for
    /// it, which means that no event announced it.
    pub(super) fn update(&mut self, listed: &[String], was_known: impl Fn(&str) -> bool) {
        let is_hidden = |name: &&String| self.names.contains(*name) || !was_known(name);
        let names: BTreeSet<String> = listed.iter().filter(is_hidden).cloned().collect();
        if !names.is_empty() && names != self.names {
            self.delay = Duration::ZERO;
        }
        (self.names, self.recheck_at) = (names, None);
    }

    /// Returns the time until the locks must be listed again, or `None` if all of them produce events.
    pub(super) fn recheck_in(&mut self) -> Option<Duration> {
        if self.names.is_empty() {
            self.recheck_at = None;
            return None;
        }
        let recheck_at = *self.recheck_at.get_or_insert_with(|| {
            self.delay = (self.delay * 2).clamp(MIN_RECHECK_DELAY, MAX_RECHECK_DELAY);
            Instant::now() + self.delay
        });
        Some(recheck_at.saturating_duration_since(Instant::now()))
    }
}
