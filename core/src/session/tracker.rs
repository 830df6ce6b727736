//! When sessions expire: buckets a tick wide, so that one look finds all that are due (protocol §2.11).

use std::collections::BTreeMap;

use super::id_map::IdMap;

/// Why a session cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TouchError {
    /// No such session: it never was, or it has ended.
    #[error("the session is unknown")]
    Unknown,
    /// The session is being closed.
    #[error("the session is closing")]
    Closing,
}

#[derive(Debug, Clone)]
struct Session {
    timeout_ms: u64,
    bucket_ms: u64,
    /// Where it stands in its bucket. One that is closing is in none.
    place: Option<u32>,
}

/// The sessions of an ensemble and their expiry. Times are milliseconds of the caller's monotonic clock.
#[derive(Debug)]
pub struct SessionTracker {
    tick_ms: u64,
    sessions: IdMap<i64, Session>,
    /// As many as the longest timeout has ticks, however many sessions there are.
    buckets: BTreeMap<u64, Vec<i64>>,
}

impl SessionTracker {
    /// A tracker whose buckets are `tick_ms` wide (at least 1).
    pub fn new(tick_ms: u64) -> Self {
        SessionTracker { tick_ms: tick_ms.max(1), sessions: IdMap::default(), buckets: BTreeMap::new() }
    }

    /// Tracks a session from now on, or gives a tracked one a new timeout.
    pub fn open(&mut self, id: i64, timeout_ms: u64, now_ms: u64) {
        self.forget(id);
        let bucket_ms = bucket(self.tick_ms, now_ms, timeout_ms);
        let place = Some(enter(&mut self.buckets, bucket_ms, id));
        self.sessions.insert(id, Session { timeout_ms, bucket_ms, place });
    }

    /// The session was heard of at `at_ms`. An older touch than the last one changes nothing.
    ///
    /// # Errors
    /// [`TouchError`] when the session is not alive.
    pub fn touch(&mut self, id: i64, at_ms: u64) -> Result<(), TouchError> {
        let session = self.sessions.get_mut(id).ok_or(TouchError::Unknown)?;
        let place = session.place.ok_or(TouchError::Closing)?;
        // That is: its bucket would be a later one. Most touches end here, without a division.
        if at_ms + session.timeout_ms >= session.bucket_ms {
            let bucket_ms = bucket(self.tick_ms, at_ms, session.timeout_ms);
            let old = std::mem::replace(&mut session.bucket_ms, bucket_ms);
            session.place = Some(enter(&mut self.buckets, bucket_ms, id));
            self.leave(old, place);
        }
        Ok(())
    }

    /// As [`SessionTracker::touch`], and from now on with this timeout, which another member has agreed upon with the client.
    ///
    /// # Errors
    /// [`TouchError`] when the session is not alive.
    pub fn touch_for(&mut self, id: i64, timeout_ms: u64, at_ms: u64) -> Result<(), TouchError> {
        self.check(id)?;
        if let Some(session) = self.sessions.get_mut(id) {
            session.timeout_ms = timeout_ms;
        }
        self.touch(id, at_ms)
    }

    /// Whether the session is alive.
    ///
    /// # Errors
    /// [`TouchError`] when it is not.
    pub fn check(&self, id: i64) -> Result<(), TouchError> {
        self.sessions.get(id).ok_or(TouchError::Unknown)?.place.map(drop).ok_or(TouchError::Closing)
    }

    /// Marks a session as closing: it can no longer be used, and will not be found due.
    pub fn set_closing(&mut self, id: i64) {
        if let Some(session) = self.sessions.get_mut(id)
            && let Some(place) = session.place.take()
        {
            let bucket_ms = session.bucket_ms;
            self.leave(bucket_ms, place);
        }
    }

    /// The session has ended.
    pub fn forget(&mut self, id: i64) {
        self.set_closing(id);
        self.sessions.remove(id);
    }

    /// Gives every session so much more time: its keeper was not awake to hear of it. Costs as much as there are sessions.
    pub fn grant(&mut self, more_ms: u64) {
        let more_ms = more_ms.next_multiple_of(self.tick_ms);
        self.buckets = std::mem::take(&mut self.buckets).into_iter().map(|(due, ids)| (due + more_ms, ids)).collect();
        for id in self.buckets.values().flatten() {
            if let Some(session) = self.sessions.get_mut(*id) {
                session.bucket_ms += more_ms;
            }
        }
    }

    /// The sessions whose time has passed; each is marked closing, so that it is returned once.
    pub fn due(&mut self, now_ms: u64) -> Vec<i64> {
        let mut due = Vec::new();
        while let Some(bucket) = self.buckets.first_entry().filter(|bucket| *bucket.key() <= now_ms) {
            due.extend(sorted(bucket.remove()));
        }
        for id in &due {
            if let Some(session) = self.sessions.get_mut(*id) {
                session.place = None;
            }
        }
        due
    }

    /// The buckets in the order in which they are due, each with its sessions; closing sessions are in none.
    pub fn buckets(&self) -> impl Iterator<Item = (u64, impl Iterator<Item = i64>)> {
        self.buckets.iter().map(|(due_ms, sessions)| (*due_ms, sorted(sessions.clone())))
    }

    /// When the next session may be due.
    pub fn next_due_ms(&self) -> Option<u64> {
        self.buckets.keys().next().copied()
    }

    /// Number of sessions, closing ones included.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Takes a session out of a bucket; the bucket's last one moves into its place.
    fn leave(&mut self, bucket_ms: u64, place: u32) {
        let Some(bucket) = self.buckets.get_mut(&bucket_ms) else { return };
        bucket.swap_remove(place as usize);
        if let Some(moved) = bucket.get(place as usize).and_then(|id| self.sessions.get_mut(*id)) {
            moved.place = Some(place);
        }
        if bucket.is_empty() {
            self.buckets.remove(&bucket_ms);
        }
    }
}

/// Puts a session into a bucket, and returns its place there.
fn enter(buckets: &mut BTreeMap<u64, Vec<i64>>, bucket_ms: u64, id: i64) -> u32 {
    let bucket = buckets.entry(bucket_ms).or_default();
    bucket.push(id);
    (bucket.len() - 1) as u32
}

fn sorted(mut ids: Vec<i64>) -> impl Iterator<Item = i64> {
    ids.sort_unstable();
    ids.into_iter()
}

/// The end of the tick after the one in which the timeout ends.
fn bucket(tick_ms: u64, heard_ms: u64, timeout_ms: u64) -> u64 {
    ((heard_ms + timeout_ms) / tick_ms + 1) * tick_ms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_dies_between_its_timeout_and_a_tick_later() {
        let mut tracker = SessionTracker::new(2000);
        tracker.open(1, 4000, 500);
        assert_eq!(tracker.next_due_ms(), Some(6000));
        assert!(tracker.due(5999).is_empty());
        assert_eq!(tracker.due(6000), [1]);
        assert!(tracker.due(6000).is_empty(), "returned once");
        assert_eq!(tracker.touch(1, 6000), Err(TouchError::Closing));
    }

    #[test]
    fn a_touch_moves_it_on_and_an_old_touch_does_not_move_it_back() {
        let mut tracker = SessionTracker::new(2000);
        tracker.open(1, 4000, 0);
        assert_eq!(tracker.touch(1, 3000), Ok(()));
        assert_eq!(tracker.touch(1, 100), Ok(()));
        assert_eq!(tracker.next_due_ms(), Some(8000));
        assert_eq!(tracker.touch(2, 0), Err(TouchError::Unknown));
    }

    #[test]
    fn what_is_granted_counts_for_all_and_a_touch_still_moves_them() {
        let mut tracker = SessionTracker::new(2000);
        tracker.open(1, 4000, 0);
        tracker.open(2, 9000, 0);
        tracker.grant(6500);
        assert!(tracker.due(13_999).is_empty());
        assert_eq!(tracker.touch(2, 8000), Ok(()));
        assert_eq!(tracker.due(14_000), [1]);
        assert_eq!((tracker.due(17_999), tracker.due(18_000)), (vec![], vec![2]));
    }

    #[test]
    fn sessions_that_share_a_bucket_leave_it_in_any_order() {
        let mut tracker = SessionTracker::new(1000);
        (0..100).for_each(|id| tracker.open(id, 1000, 0));
        for id in (0..100).map(|number| number * 37 % 100) {
            match id % 4 {
                0 => tracker.forget(id),
                1 => tracker.set_closing(id),
                2 => assert_eq!(tracker.touch(id, 1000), Ok(())),
                _ => assert_eq!(tracker.touch(id, 999), Ok(())),
            }
        }
        let every_fourth = |first| (first..100).step_by(4).collect::<Vec<i64>>();
        assert_eq!((tracker.due(2000), tracker.due(3000)), (every_fourth(3), every_fourth(2)));
        assert_eq!((tracker.len(), tracker.next_due_ms()), (75, None));
    }

    #[test]
    fn a_closing_session_is_not_found_due() {
        let mut tracker = SessionTracker::new(1000);
        tracker.open(1, 1000, 0);
        tracker.set_closing(1);
        assert!(tracker.due(u64::MAX).is_empty());
        assert_eq!(tracker.check(1), Err(TouchError::Closing));
        tracker.forget(1);
        assert!(tracker.is_empty());
    }
}
