//! Tracking of failing instances, which are temporarily excluded from selection.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use menagerie_core::nonpoison::Mutex;
use tokio::time::Instant;

/// The error threshold at which a resolver considers an instance down.
///
/// The first reported error starts a time window. Once the errors in that window reach the threshold, the instance is
/// not picked until the window ends.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::discovery::{DownInstancePolicy, ServiceRegistry, ServiceResolver, ServiceInstance};
/// let registration = ServiceRegistry::<()>::at("/services").on(&client).register(ServiceInstance::new("web")).await?;
/// let policy = DownInstancePolicy::new(1, Duration::from_secs(60));
/// let web = ServiceResolver::<()>::at("/services", "web").on(&client).down_policy(policy).await?;
/// web.pick().ok_or("no instance available")?.report_error();
/// assert!(web.pick().is_none());
/// # drop(registration);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DownInstancePolicy {
    errors: u32,
    period: Duration,
}

impl DownInstancePolicy {
    /// Creates a policy that marks an instance down after `errors` errors within `period`.
    ///
    /// If `errors` is 0, instances are never marked down.
    pub fn new(errors: u32, period: Duration) -> Self {
        DownInstancePolicy { errors, period }
    }
}

impl Default for DownInstancePolicy {
    /// Returns Curator's default policy: two errors within 30 seconds.
    fn default() -> Self {
        DownInstancePolicy::new(2, Duration::from_secs(30))
    }
}

/// Recently reported errors, keyed by the path of the instance's znode.
#[derive(Debug, Default)]
pub(super) struct DownInstanceTracker {
    policy: DownInstancePolicy,
    errors: Mutex<RecentInstanceErrors>,
}

#[derive(Debug, Default)]
struct RecentInstanceErrors {
    /// The number of errors of each instance in its current window. A window starts at the instance's first error and
    /// lasts for the policy's `period`.
    counts: BTreeMap<Arc<str>, u32>,
    /// The start of each open window, oldest first.
    starts: VecDeque<(Instant, Arc<str>)>,
    /// The instances that may have gone down or recovered since the last `take_changes`.
    changed: BTreeSet<Arc<str>>,
}

impl DownInstanceTracker {
    pub(super) fn new(policy: DownInstancePolicy) -> Self {
        DownInstanceTracker { policy, errors: Mutex::default() }
    }

    pub(super) fn report(&self, path: &str, now: Instant) {
        let (windows, path) = (&mut *self.open_windows(now), Arc::<str>::from(path));
        let count = windows.counts.entry(Arc::clone(&path)).or_default();
        if *count == 0 {
            windows.starts.push_back((now, Arc::clone(&path)));
        }
        *count = count.saturating_add(1);
        windows.changed.insert(path);
    }

    pub(super) fn is_down(&self, path: &str, now: Instant) -> bool {
        let is_down = |count: &u32| *count >= self.policy.errors;
        self.policy.errors > 0 && self.open_windows(now).counts.get(path).is_some_and(is_down)
    }

    /// Returns the instances that may have gone down or recovered since the last call.
    pub(super) fn take_changes(&self, now: Instant) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut self.open_windows(now).changed)
    }

    /// Locks the windows, and closes the ones that have ended.
    fn open_windows(&self, now: Instant) -> MutexGuard<'_, RecentInstanceErrors> {
        let mut windows = self.errors.lock();
        while let Some((_, path)) =
            windows.starts.pop_front_if(|(start, _)| now.duration_since(*start) >= self.policy.period)
        {
            windows.counts.remove(&path);
            windows.changed.insert(path);
        }
        windows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instance_is_down_from_second_error_until_window_ends() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let down = DownInstanceTracker::new(DownInstancePolicy::default());
        down.report("a", at(0));
        assert!(!down.is_down("a", at(0)));
        down.report("a", at(29));
        assert!(down.is_down("a", at(29)) && !down.is_down("b", at(29)));
        assert!(!down.is_down("a", at(30)), "the window starts at the first error");
        down.report("a", at(30));
        assert!(!down.is_down("a", at(30)), "errors from an expired window do not count");
        let never = DownInstanceTracker::new(DownInstancePolicy::new(0, Duration::MAX));
        never.report("a", at(0));
        assert!(!never.is_down("a", at(0)));
    }
}
