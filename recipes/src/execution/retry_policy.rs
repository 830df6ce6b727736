//! Decides whether and when a failed job runs again.

use std::time::Duration;

use super::error::HandlerError;
use crate::common::random;

/// A limit on attempts, and an exponential backoff with jitter between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HandlerRetryPolicy {
    /// The maximum number of attempts, including the first one.
    pub(crate) max_attempts: u32,
    /// The backoff after the first failure. It doubles with each further failure.
    pub(crate) backoff: Duration,
    pub(crate) max_backoff: Duration,
}

impl Default for HandlerRetryPolicy {
    fn default() -> Self {
        HandlerRetryPolicy { max_attempts: 3, backoff: Duration::from_secs(1), max_backoff: Duration::from_mins(5) }
    }
}

impl HandlerRetryPolicy {
    /// Returns the delay before the next attempt, or `None` if the job must go to the dead letters.
    ///
    /// `failures` includes the attempt that ended with `error`. The delay is a random 50% to 100% of the exponential
    /// backoff.
    pub(crate) fn next_delay(&self, failures: u32, error: &HandlerError) -> Option<Duration> {
        if error.is_permanent() || failures >= self.max_attempts {
            return None;
        }
        let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
        let backoff = self.backoff.saturating_mul(factor).min(self.max_backoff);
        let jitter_ms = random::below(u64::try_from(backoff.as_millis() / 2).unwrap_or(u64::MAX));
        Some(backoff.saturating_sub(Duration::from_millis(jitter_ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_its_limit_with_jitter() {
        let (policy, error) =
            (HandlerRetryPolicy { max_attempts: 100, ..HandlerRetryPolicy::default() }, HandlerError::from("busy"));
        for (failures, seconds) in [(1, 1), (2, 2), (3, 4), (10, 300), (99, 300)] {
            let backoff = Duration::from_secs(seconds);
            let delays: Vec<_> = (0..20).filter_map(|_| policy.next_delay(failures, &error)).collect();
            assert!(delays.iter().all(|delay| (backoff / 2..=backoff).contains(delay)), "{delays:?}");
            assert!(delays.iter().any(|delay| *delay != delays[0]), "{delays:?}");
        }
        assert_eq!(policy.next_delay(100, &error), None);
        assert_eq!(policy.next_delay(1, &HandlerError::permanent(error)), None);
    }
}
