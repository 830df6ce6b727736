//! A bounded queue between the threads that log and one thread that writes, for the audit log and the server log.

use std::collections::VecDeque;
use std::sync::{Condvar, PoisonError};
use std::time::Duration;

use crate::nonpoison::Mutex;

/// A queue of log entries whose producers never wait for the output.
///
/// A full queue drops its oldest entries and counts them, so the error with which a server exits is never dropped.
#[derive(Debug)]
pub struct LogMessageQueue<T> {
    capacity: usize,
    state: Mutex<LogMessageQueueState<T>>,
    /// Notified when the queue stops being empty, when it has been written completely, and when it is closed.
    changed: Condvar,
}

#[derive(Debug)]
struct LogMessageQueueState<T> {
    /// The entries, each with its size.
    entries: VecDeque<(T, usize)>,
    total_size: usize,
    /// The number of entries dropped immediately before the first of `entries`.
    dropped: u64,
    is_writing: bool,
    is_closed: bool,
}

impl<T> LogMessageQueue<T> {
    /// Creates a queue that holds entries with a total size of `capacity`, or a single larger entry.
    pub const fn new(capacity: usize) -> Self {
        let state = LogMessageQueueState {
            entries: VecDeque::new(),
            total_size: 0,
            dropped: 0,
            is_writing: false,
            is_closed: false,
        };
        LogMessageQueue { capacity, state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Appends an entry. `size` has the same unit as the capacity.
    pub fn push(&self, entry: T, size: usize) {
        let mut state = self.state.lock();
        let was_empty = state.entries.is_empty();
        while state.total_size + size > self.capacity
            && let Some((_, oldest_size)) = state.entries.pop_front()
        {
            state.total_size -= oldest_size;
            state.dropped += 1;
        }
        state.entries.push_back((entry, size));
        state.total_size += size;
        drop(state);
        if was_empty {
            self.changed.notify_all();
        }
    }

    /// Calls `write` with each entry and the number of entries dropped before it. Blocks until the queue is closed and
    /// empty, so it needs a dedicated thread.
    pub fn run(&self, mut write: impl FnMut(T, u64)) {
        loop {
            let mut state = self.state.lock();
            state.is_writing = false;
            if state.entries.is_empty() {
                self.changed.notify_all();
            }
            let woken = self.changed.wait_while(state, |state| state.entries.is_empty() && !state.is_closed);
            let mut state = woken.unwrap_or_else(PoisonError::into_inner);
            let Some((entry, size)) = state.entries.pop_front() else { return };
            state.total_size -= size;
            state.is_writing = true;
            let dropped = std::mem::take(&mut state.dropped);
            drop(state);
            write(entry, dropped);
        }
    }

    /// Blocks until all entries are written. Returns `false` if that takes longer than `timeout`.
    pub fn flush(&self, timeout: Duration) -> bool {
        let is_busy = |state: &mut LogMessageQueueState<T>| state.is_writing || !state.entries.is_empty();
        let waited = self.changed.wait_timeout_while(self.state.lock(), timeout, is_busy);
        waited.is_ok_and(|(_state, wait)| !wait.timed_out())
    }

    /// Makes [`LogMessageQueue::run`] return once the queue is empty.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_queue_drops_and_counts_its_oldest_entries() {
        let (queue, mut written) = (LogMessageQueue::new(10), Vec::new());
        for line in ["one", "two", "three", "four", "fatal"] {
            queue.push(line, line.len());
        }
        assert!(!queue.flush(Duration::ZERO));
        queue.close();
        queue.run(|line, dropped| written.push((line, dropped)));
        assert_eq!(written, [("four", 3), ("fatal", 0)]);
        assert!(queue.flush(Duration::ZERO));
    }
}
