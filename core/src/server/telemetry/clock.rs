//! The server's time source.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use crate::replica::MonotonicAndWallTime;

/// A monotonic clock that counts from server start, paired with the wall clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UptimeClock {
    started: Instant,
}

impl UptimeClock {
    pub(crate) fn start() -> Self {
        UptimeClock { started: Instant::now() }
    }

    /// Returns the milliseconds since the server started.
    pub(crate) fn monotonic_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    pub(crate) fn now(&self) -> MonotonicAndWallTime {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        MonotonicAndWallTime {
            monotonic_ms: self.monotonic_ms(),
            wall_ms: i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX),
        }
    }
}
