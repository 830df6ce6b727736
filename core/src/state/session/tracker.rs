//! Session expiry. As in ZooKeeper's `ExpiryQueue`, sessions are grouped into buckets one tick wide, so finding the
//! expired ones needs no scan.

use std::collections::BTreeMap;

use super::id_map::DeterministicIdMap;

/// The reason why a session cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SessionTouchError {
    /// The session never existed or has ended.
    #[error("the session is unknown")]
    Unknown,
    /// The session is being closed.
    #[error("the session is closing")]
    Closing,
}

#[derive(Debug, Clone)]
struct SessionExpiryEntry {
    timeout_ms: u64,
    bucket_ms: u64,
    /// The session's index in its bucket, or `None` if the session is closing.
    index: Option<u32>,
}

/// The expiry deadlines of an ensemble's sessions. All times are milliseconds on the caller's monotonic clock.
#[derive(Debug)]
pub struct SessionTracker {
    tick_ms: u64,
    sessions: DeterministicIdMap<i64, SessionExpiryEntry>,
    /// Session ids by expiry time. The number of buckets is bounded by the longest timeout in ticks, not by the number
    /// of sessions.
    buckets: BTreeMap<u64, Vec<i64>>,
}

impl SessionTracker {
    /// Creates a tracker whose buckets are `tick_ms` wide (at least 1).
    pub fn new(tick_ms: u64) -> Self {
        SessionTracker { tick_ms: tick_ms.max(1), sessions: DeterministicIdMap::default(), buckets: BTreeMap::new() }
    }

    /// Starts tracking a session, or restarts a tracked session with a new timeout.
    pub fn open(&mut self, id: i64, timeout_ms: u64, now_ms: u64) {
        self.remove(id);
        let bucket_ms = bucket(self.tick_ms, now_ms, timeout_ms);
        let index = Some(add_to_bucket(&mut self.buckets, bucket_ms, id));
        self.sessions.insert(id, SessionExpiryEntry { timeout_ms, bucket_ms, index });
    }

    /// Records activity on a session at `at_ms`. A touch older than the latest one has no effect.
    ///
    /// # Errors
    /// [`SessionTouchError`] if the session is unknown or closing.
    pub fn touch(&mut self, id: i64, at_ms: u64) -> Result<(), SessionTouchError> {
        let session = self.sessions.get_mut(id).ok_or(SessionTouchError::Unknown)?;
        let index = session.index.ok_or(SessionTouchError::Closing)?;
        // Move the session only if it belongs in a later bucket. This test saves most touches a division.
        if at_ms + session.timeout_ms >= session.bucket_ms {
            let bucket_ms = bucket(self.tick_ms, at_ms, session.timeout_ms);
            let old = std::mem::replace(&mut session.bucket_ms, bucket_ms);
            session.index = Some(add_to_bucket(&mut self.buckets, bucket_ms, id));
            self.remove_from_bucket(old, index);
        }
        Ok(())
    }

    /// Sets the session's timeout to a newly negotiated one, and records activity with the longer of the two timeouts.
    ///
    /// Unlike ZooKeeper's `ExpiryQueue.update`, this never moves the deadline earlier. If the connect response is lost,
    /// the client still relies on the previous timeout, counted from a ping that may not have been reported yet.
    ///
    /// # Errors
    /// [`SessionTouchError`] if the session is unknown or closing.
    pub fn touch_with_timeout(&mut self, id: i64, timeout_ms: u64, at_ms: u64) -> Result<(), SessionTouchError> {
        self.touch(id, at_ms)?;
        if let Some(session) = self.sessions.get_mut(id) {
            session.timeout_ms = timeout_ms;
        }
        self.touch(id, at_ms)
    }

    /// Checks that the session is alive.
    ///
    /// # Errors
    /// [`SessionTouchError`] if the session is unknown or closing.
    pub fn check(&self, id: i64) -> Result<(), SessionTouchError> {
        self.sessions.get(id).ok_or(SessionTouchError::Unknown)?.index.map(drop).ok_or(SessionTouchError::Closing)
    }

    /// Marks a session as closing. It can no longer be used and will not be reported as expired.
    pub fn set_closing(&mut self, id: i64) {
        if let Some(session) = self.sessions.get_mut(id)
            && let Some(index) = session.index.take()
        {
            let bucket_ms = session.bucket_ms;
            self.remove_from_bucket(bucket_ms, index);
        }
    }

    /// Stops tracking a session that has ended.
    pub fn remove(&mut self, id: i64) {
        self.set_closing(id);
        self.sessions.remove(id);
    }

    /// Extends every session's deadline by `more_ms`, rounded up to whole ticks, to make up for a server stall that
    /// ends at `end_ms`. Takes time linear in the number of sessions.
    ///
    /// No session gets more time than a touch at `end_ms` would give it, so the rounding of stalls cannot add up.
    pub fn extend_all(&mut self, more_ms: u64, end_ms: u64) {
        let more_ms = more_ms.next_multiple_of(self.tick_ms);
        for id in std::mem::take(&mut self.buckets).into_values().flatten() {
            let Some(session) = self.sessions.get_mut(id) else { continue };
            let latest_ms = bucket(self.tick_ms, end_ms, session.timeout_ms);
            session.bucket_ms = latest_ms.clamp(session.bucket_ms, session.bucket_ms + more_ms);
            session.index = Some(add_to_bucket(&mut self.buckets, session.bucket_ms, id));
        }
    }

    /// Returns the sessions that have expired by `now_ms`, and marks them as closing so that each is returned only
    /// once.
    pub fn take_expired(&mut self, now_ms: u64) -> Vec<i64> {
        let mut due = Vec::new();
        while let Some(bucket) = self.buckets.first_entry().filter(|bucket| *bucket.key() <= now_ms) {
            due.extend(sorted(bucket.remove()));
        }
        for id in &due {
            if let Some(session) = self.sessions.get_mut(*id) {
                session.index = None;
            }
        }
        due
    }

    /// Returns each bucket's expiry time and session ids, earliest first. Closing sessions are not included.
    pub fn buckets(&self) -> impl Iterator<Item = (u64, impl Iterator<Item = i64>)> {
        self.buckets.iter().map(|(due_ms, sessions)| (*due_ms, sorted(sessions.clone())))
    }

    /// Returns the earliest time at which a session can expire, or `None` if there are no sessions or all are closing.
    pub fn next_due_ms(&self) -> Option<u64> {
        self.buckets.keys().next().copied()
    }

    /// Returns the number of sessions, including closing ones.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns whether no sessions are tracked.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes the session at `index` from a bucket, moving the bucket's last session into the gap.
    fn remove_from_bucket(&mut self, bucket_ms: u64, index: u32) {
        let Some(bucket) = self.buckets.get_mut(&bucket_ms) else { return };
        bucket.swap_remove(index as usize);
        if let Some(moved) = bucket.get(index as usize).and_then(|id| self.sessions.get_mut(*id)) {
            moved.index = Some(index);
        }
        if bucket.is_empty() {
            self.buckets.remove(&bucket_ms);
        }
    }
}

/// Adds a session to a bucket and returns its index there.
fn add_to_bucket(buckets: &mut BTreeMap<u64, Vec<i64>>, bucket_ms: u64, id: i64) -> u32 {
    let bucket = buckets.entry(bucket_ms).or_default();
    bucket.push(id);
    (bucket.len() - 1) as u32
}

fn sorted(mut ids: Vec<i64>) -> impl Iterator<Item = i64> {
    ids.sort_unstable();
    ids.into_iter()
}

/// Returns a session's expiry time: the first tick boundary after its timeout ends.
fn bucket(tick_ms: u64, touched_ms: u64, timeout_ms: u64) -> u64 {
    ((touched_ms + timeout_ms) / tick_ms + 1) * tick_ms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_expires_within_a_tick_after_its_timeout() {
        let mut tracker = SessionTracker::new(2000);
        tracker.open(1, 4000, 500);
        assert_eq!(tracker.next_due_ms(), Some(6000));
        assert_eq!(tracker.take_expired(5999), Vec::<i64>::new());
        assert_eq!(tracker.take_expired(6000), [1]);
        assert!(tracker.take_expired(6000).is_empty(), "an expired session should be returned only once");
        assert_eq!(tracker.touch(1, 6000), Err(SessionTouchError::Closing));
    }

    #[test]
    fn touch_extends_the_deadline_and_a_stale_touch_is_ignored() {
        let mut tracker = SessionTracker::new(2000);
        tracker.open(1, 4000, 0);
        assert_eq!(tracker.touch(1, 3000), Ok(()));
        assert_eq!(tracker.touch(1, 100), Ok(()));
        assert_eq!(tracker.next_due_ms(), Some(8000));
        assert_eq!(tracker.touch(2, 0), Err(SessionTouchError::Unknown));
    }

    #[test]
    fn extend_all_delays_every_session_and_touches_still_work() {
        let mut tracker = SessionTracker::new(2000);
        tracker.open(1, 4000, 0);
        tracker.open(2, 9000, 0);
        tracker.extend_all(6500, 8000);
        assert_eq!(tracker.take_expired(13_999), Vec::<i64>::new());
        assert_eq!(tracker.touch(2, 8000), Ok(()));
        assert_eq!(tracker.take_expired(14_000), [1]);
        assert_eq!((tracker.take_expired(17_999), tracker.take_expired(18_000)), (vec![], vec![2]));
    }

    #[test]
    fn sessions_that_share_a_bucket_leave_it_in_any_order() {
        let mut tracker = SessionTracker::new(1000);
        (0..100).for_each(|id| tracker.open(id, 1000, 0));
        for id in (0..100).map(|number| number * 37 % 100) {
            match id % 4 {
                0 => tracker.remove(id),
                1 => tracker.set_closing(id),
                2 => assert_eq!(tracker.touch(id, 1000), Ok(())),
                _ => assert_eq!(tracker.touch(id, 999), Ok(())),
            }
        }
        let every_fourth = |first| (first..100).step_by(4).collect::<Vec<i64>>();
        assert_eq!((tracker.take_expired(2000), tracker.take_expired(3000)), (every_fourth(3), every_fourth(2)));
        assert_eq!((tracker.len(), tracker.next_due_ms()), (75, None));
    }

    #[test]
    fn closing_session_is_not_reported_as_expired() {
        let mut tracker = SessionTracker::new(1000);
        tracker.open(1, 1000, 0);
        tracker.set_closing(1);
        assert_eq!(tracker.take_expired(u64::MAX), Vec::<i64>::new());
        assert_eq!(tracker.check(1), Err(SessionTouchError::Closing));
        tracker.remove(1);
        assert!(tracker.is_empty());
    }
}
