//! How long a thread has been at one piece of work, for others to see while it is.

use std::sync::atomic::{AtomicU64, Ordering};

/// The monotonic millisecond in which the work began, plus one; 0 between two pieces.
#[derive(Debug, Default)]
pub(in crate::server) struct Busy(AtomicU64);

impl Busy {
    pub(in crate::server) fn begin(&self, now_ms: u64) {
        self.0.store(now_ms.saturating_add(1), Ordering::Relaxed);
    }

    pub(in crate::server) fn end(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    /// 0 while the thread waits for work.
    #[cfg(feature = "admin")]
    pub(in crate::server) fn for_ms(&self, now_ms: u64) -> u64 {
        self.0.load(Ordering::Relaxed).checked_sub(1).map_or(0, |began_ms| now_ms.saturating_sub(began_ms))
    }
}
