//! Schedule for repeated warnings during a long wait: first after one session timeout, then at growing intervals.

use std::time::Duration;

/// Maximum interval between warnings, unless the session timeout is longer.
const MAX_INTERVAL: Duration = Duration::from_mins(10);

/// Tracks when the next warning about one wait is due.
#[derive(Debug)]
pub(crate) struct LongWaitWarningSchedule {
    next: Duration,
    interval: Duration,
    has_warned: bool,
}

impl LongWaitWarningSchedule {
    pub(crate) fn new(timeout: Duration) -> Self {
        LongWaitWarningSchedule { next: timeout, interval: timeout, has_warned: false }
    }

    /// Returns when the next warning is due, measured from the start of the wait.
    pub(crate) fn next(&self) -> Duration {
        self.next
    }

    /// Returns whether a warning was issued, in which case the end of the wait should be logged too.
    pub(crate) fn has_warned(&self) -> bool {
        self.has_warned
    }

    /// Returns whether a warning is due after `waited`. If so, schedules the next one.
    pub(crate) fn take_due(&mut self, waited: Duration) -> bool {
        if waited < self.next {
            return false;
        }
        self.next = waited + self.interval;
        self.interval = (self.interval * 2).min(MAX_INTERVAL.max(self.interval));
        self.has_warned = true;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_start_after_the_timeout_and_back_off() {
        let mut schedule = LongWaitWarningSchedule::new(Duration::from_secs(10));
        let due: Vec<u64> = (0..3600).filter(|second| schedule.take_due(Duration::from_secs(*second))).collect();
        assert_eq!(due, [10, 20, 40, 80, 160, 320, 640, 1240, 1840, 2440, 3040]);
    }
}
