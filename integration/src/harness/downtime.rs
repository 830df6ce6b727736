//! Measures write downtime after a fault such as a leader crash. Downtime is the time from the fault to the first
//! acknowledgement of a write that was *sent* after it. Writes that were in flight at the time of the fault do not
//! count.

use std::time::{Duration, Instant};

use menagerie_core::nonpoison::Mutex;

/// Tracks when writes are acknowledged. Several writers can share one meter.
#[derive(Debug, Default)]
pub struct WriteDowntimeMeter {
    state: Mutex<WriteDowntimeMeterState>,
}

#[derive(Debug, Default)]
struct WriteDowntimeMeterState {
    acknowledged: u64,
    last_ack: Option<Instant>,
    longest: Duration,
    fault_at: Option<Instant>,
    recovered_at: Option<Instant>,
}

impl WriteDowntimeMeter {
    /// Records the acknowledgement of a write that was sent at `sent_at`.
    pub fn record_ack(&self, sent_at: Instant) {
        let now = Instant::now();
        let mut state = self.state.lock();
        state.acknowledged += 1;
        let pause = state.last_ack.map_or(Duration::ZERO, |last| now.saturating_duration_since(last));
        state.longest = state.longest.max(pause);
        state.last_ack = Some(now);
        if state.recovered_at.is_none() && state.fault_at.is_some_and(|fault_at| sent_at > fault_at) {
            state.recovered_at = Some(now);
        }
    }

    /// Records that a fault is injected now.
    pub fn mark_fault(&self) {
        let mut state = self.state.lock();
        state.fault_at = Some(Instant::now());
        state.recovered_at = None;
    }

    /// Returns the downtime after the last fault, or `None` if writes have not resumed yet.
    pub fn recovered_after(&self) -> Option<Duration> {
        let state = self.state.lock();
        Some(state.recovered_at?.saturating_duration_since(state.fault_at?))
    }

    /// Returns the number of acknowledged writes.
    pub fn count(&self) -> u64 {
        self.state.lock().acknowledged
    }

    /// Forgets the longest pause so far, while the writers keep running.
    pub fn reset_longest(&self) {
        self.state.lock().longest = Duration::ZERO;
    }

    /// Returns the longest interval between two acknowledgements.
    pub fn longest_pause(&self) -> Duration {
        self.state.lock().longest
    }

    /// Resets the longest pause and the time of the last acknowledgement. Call it when writers resume after being idle.
    pub fn reset_pause(&self) {
        let mut state = self.state.lock();
        state.last_ack = None;
        state.longest = Duration::ZERO;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_sent_before_the_fault_does_not_count_as_recovery() {
        let meter = WriteDowntimeMeter::default();
        let before = Instant::now();
        std::thread::sleep(Duration::from_millis(1));
        meter.mark_fault();
        meter.record_ack(before);
        assert_eq!(meter.recovered_after(), None);
        std::thread::sleep(Duration::from_millis(1));
        meter.record_ack(Instant::now());
        let first = meter.recovered_after();
        assert!(first.is_some_and(|first| first >= Duration::from_millis(1)));
        meter.record_ack(Instant::now());
        assert_eq!(meter.recovered_after(), first);
        assert_eq!(meter.count(), 3);
        assert!(meter.longest_pause() >= Duration::from_millis(1));
    }
}
