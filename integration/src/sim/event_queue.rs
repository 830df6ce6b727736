//! The simulator's event queue, ordered by virtual time.

use std::collections::BTreeMap;

/// A queue of future events. Events that are due at the same time keep the order in which they were scheduled.
#[derive(Debug)]
pub struct SimEventQueue<E> {
    events: BTreeMap<(u64, u64), E>,
    next_seq: u64,
}

impl<E> Default for SimEventQueue<E> {
    fn default() -> Self {
        SimEventQueue { events: BTreeMap::new(), next_seq: 0 }
    }
}

impl<E> SimEventQueue<E> {
    /// Schedules `event` for the virtual time `at_ms`.
    pub fn schedule(&mut self, at_ms: u64, event: E) {
        self.next_seq += 1;
        self.events.insert((at_ms, self.next_seq), event);
    }

    /// Returns the time of the next event, in milliseconds.
    pub fn next_ms(&self) -> Option<u64> {
        self.events.first_key_value().map(|((at_ms, _), _)| *at_ms)
    }

    /// Removes the next event and returns it with its time, unless it is due after `end_ms`.
    pub fn pop_until(&mut self, end_ms: u64) -> Option<(u64, E)> {
        let entry = self.events.first_entry().filter(|entry| entry.key().0 <= end_ms)?;
        let at_ms = entry.key().0;
        Some((at_ms, entry.remove()))
    }

    /// Removes and returns the next event if it is due by `at_ms` and matches `predicate`.
    pub fn pop_if(&mut self, at_ms: u64, predicate: impl FnOnce(&E) -> bool) -> Option<E> {
        let entry = self.events.first_entry()?;
        (entry.key().0 <= at_ms && predicate(entry.get())).then(|| entry.remove())
    }
}
