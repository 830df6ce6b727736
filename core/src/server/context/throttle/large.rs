//! Limits the total size of in-flight large requests (`largeRequestThreshold`, `largeRequestMaxBytes`).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::ThrottleConfig;

/// Tracks the total size of in-flight large requests.
#[derive(Debug)]
pub(crate) struct LargeRequestLimiter {
    /// Requests above this many bytes are large. `None` disables the limit.
    threshold: Option<usize>,
    max_bytes: usize,
    bytes: AtomicUsize,
}

/// A reservation for one large request, released on drop.
#[derive(Debug)]
pub(crate) struct LargeRequestPermit {
    limiter: Arc<LargeRequestLimiter>,
    bytes: usize,
}

impl LargeRequestLimiter {
    pub(crate) fn new(config: &ThrottleConfig) -> Self {
        LargeRequestLimiter {
            threshold: config.large_threshold,
            max_bytes: config.large_max_bytes,
            bytes: AtomicUsize::new(0),
        }
    }

    /// Returns whether a request of `bytes` bytes counts as large.
    pub(crate) fn is_large(&self, bytes: usize) -> bool {
        self.threshold.is_some_and(|threshold| bytes > threshold)
    }

    /// Reserves `bytes` for a large request. Returns `None` if that would exceed the limit.
    pub(crate) fn reserve(self: &Arc<Self>, bytes: usize) -> Option<LargeRequestPermit> {
        let add_within_limit = |held: usize| held.checked_add(bytes).filter(|all| *all <= self.max_bytes);
        self.bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, add_within_limit).ok()?;
        Some(LargeRequestPermit { limiter: Arc::clone(self), bytes })
    }
}

impl Drop for LargeRequestPermit {
    fn drop(&mut self) {
        self.limiter.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_bytes_are_released_on_drop() {
        let config = ThrottleConfig { large_threshold: Some(10), large_max_bytes: 100, ..Default::default() };
        let limiter = Arc::new(LargeRequestLimiter::new(&config));
        assert!(!limiter.is_large(10) && limiter.is_large(11));
        let first = limiter.reserve(60).unwrap();
        assert!(limiter.reserve(41).is_none());
        let second = limiter.reserve(40).unwrap();
        drop(first);
        assert!(limiter.reserve(61).is_none() && limiter.reserve(60).is_some());
        drop(second);
        assert_eq!(limiter.bytes.load(Ordering::Relaxed), 0);
        assert!(!LargeRequestLimiter::new(&ThrottleConfig::default()).is_large(usize::MAX));
    }
}
