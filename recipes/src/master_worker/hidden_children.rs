//! Detects children that were created or deleted without an event, because servers send none for an unreadable znode.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use menagerie_core::client::{Client, WatchedEventKind};
use tokio::time::Instant;

/// How long a master or worker sees no znode created or deleted before it counts the children of its directory. An idle
/// client sends a ping about as often, so the count adds little load.
const QUIET_INTERVAL: Duration = Duration::from_secs(10);

/// A timer for comparing a directory's number of children with the number that watch events have reported.
///
/// It fires only while no znodes are created or deleted, because the numbers also differ while events are in flight.
pub(super) struct ChildCountCheckTimer {
    pub(super) due: Instant,
}

impl ChildCountCheckTimer {
    pub(super) fn new() -> Self {
        ChildCountCheckTimer { due: Instant::now() + QUIET_INTERVAL }
    }

    /// Restarts the timer if the event is a creation or a deletion.
    pub(super) fn on_event(&mut self, kind: WatchedEventKind) {
        if matches!(kind, WatchedEventKind::NodeCreated | WatchedEventKind::NodeDeleted) {
            *self = Self::new();
        }
    }

    /// Returns `true` if the check is due and `directory` has fewer children than `known` has names, or more than
    /// `known` and `deferred` have together. A deferred name need not exist. The caller should then list the children.
    /// Cancel safe.
    pub(super) async fn finds_mismatch<K: Ord, V>(
        &mut self,
        client: &Client,
        directory: &str,
        known: &BTreeMap<K, V>,
        deferred: &BTreeSet<K>,
    ) -> bool {
        if self.due > Instant::now() {
            return false;
        }
        *self = Self::new();
        let expected = known.len()..=known.len() + deferred.iter().filter(|name| !known.contains_key(name)).count();
        // Ignore errors: the next check repeats the request, and the watch reports the end of the session.
        let stat = client.exists(directory).await.ok().flatten();
        stat.is_some_and(|stat| usize::try_from(stat.num_children).is_ok_and(|children| !expected.contains(&children)))
    }
}
