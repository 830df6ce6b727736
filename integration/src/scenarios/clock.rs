//! The time since boot, which all processes on a machine share and which keeps advancing during suspend.

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

/// Nanoseconds in a millisecond.
pub const MS: i64 = 1_000_000;

/// Returns the time since boot, in nanoseconds.
pub fn now() -> i64 {
    let time = clock_gettime(ClockId::Boottime);
    time.tv_sec * 1_000 * MS + time.tv_nsec
}

/// Converts an `Instant` to nanoseconds since boot. If the process is paused during the call, the result is too early,
/// never too late.
pub fn from_instant(instant: Instant) -> i64 {
    let now = now();
    match instant.checked_duration_since(Instant::now()) {
        Some(ahead) => now + ahead.as_nanos() as i64,
        None => now - instant.elapsed().as_nanos() as i64,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn converted_instant_is_never_late() {
        let before = now();
        let instant = Instant::now();
        let after = now();
        assert!(from_instant(instant) <= after);
        assert!(from_instant(instant + Duration::from_mins(1)) <= after + 60_000 * MS);
        assert!(from_instant(instant + Duration::from_mins(1)) > before);
    }
}
