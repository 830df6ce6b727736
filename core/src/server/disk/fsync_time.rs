//! The typical duration of the transaction log's fsyncs.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The typical fsync time from which a disk counts as slow.
const SLOW_FSYNC: Duration = Duration::from_millis(1);

/// A moving average of the fsync time. One thread at a time records samples, and any thread may read it.
#[derive(Default)]
pub(crate) struct FsyncTimeMovingAverage {
    nanos: AtomicU64,
}

impl FsyncTimeMovingAverage {
    pub(crate) fn get(&self) -> Duration {
        Duration::from_nanos(self.nanos.load(Ordering::Relaxed))
    }

    /// Returns true if fsyncs are too slow to run on a thread that serves connections.
    pub(super) fn is_slow(&self) -> bool {
        self.get() >= SLOW_FSYNC
    }

    pub(super) fn record(&self, took: Duration) {
        let typical = self.get();
        // One outlier must not make a fast disk look slow for long.
        let sample = took.min(4 * typical.max(SLOW_FSYNC));
        self.nanos.store(((typical * 7 + sample) / 8).as_nanos() as u64, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_after_several_slow_fsyncs_but_not_after_one_stall() {
        let time = FsyncTimeMovingAverage::default();
        (0..100).for_each(|_| time.record(Duration::from_micros(200)));
        time.record(Duration::from_secs(5));
        assert!(!time.is_slow());
        (0..3).for_each(|_| time.record(Duration::from_millis(4)));
        assert!(time.is_slow());
    }
}
