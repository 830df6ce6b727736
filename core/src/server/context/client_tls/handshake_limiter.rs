//! Limits concurrent TLS handshakes, in total and per address. A handshake is the most expensive work that an
//! unauthenticated client can cause. Handshakes over the limit wait, and a slow handshake is aborted if others are
//! waiting.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::nonpoison::Mutex;

/// One address may hold at most the total number of permits divided by this.
const PER_ADDRESS_DIVISOR: usize = 4;
/// How long a handshake keeps its permit even if others are waiting. Enough for a distant client that has just started.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
/// Interval for checking for waiters after the grace period.
const WAITER_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Limits the number of concurrent TLS handshakes with clients, in total and for each IP address.
pub(super) struct TlsHandshakeLimiter {
    max_total: usize,
    all: Arc<Semaphore>,
    max_per_address: usize,
    by_address: Mutex<BTreeMap<IpAddr, PerIpTlsHandshakePermits>>,
}

#[derive(Clone)]
struct PerIpTlsHandshakePermits {
    permits: Arc<Semaphore>,
    /// Held while a handshake waits for a global permit, so that addresses take these permits in rotation.
    global_waiter: Arc<tokio::sync::Mutex<()>>,
}

/// A permit for one TLS handshake, released on drop.
pub(super) struct TlsHandshakePermit<'a> {
    limiter: &'a TlsHandshakeLimiter,
    address: IpAddr,
    permits: Option<(OwnedSemaphorePermit, OwnedSemaphorePermit)>,
}

impl TlsHandshakeLimiter {
    pub(super) fn new(max_total: usize) -> Self {
        let max_per_address = (max_total / PER_ADDRESS_DIVISOR).max(1);
        TlsHandshakeLimiter {
            max_total,
            all: Arc::new(Semaphore::new(max_total)),
            max_per_address,
            by_address: Mutex::default(),
        }
    }

    /// Returns the number of handshakes in progress.
    pub(super) fn in_progress(&self) -> usize {
        self.max_total - self.all.available_permits()
    }

    /// Waits for a handshake permit. Cancel safe.
    pub(super) async fn acquire(&self, address: IpAddr) -> TlsHandshakePermit<'_> {
        let new_limits = || PerIpTlsHandshakePermits {
            permits: Arc::new(Semaphore::new(self.max_per_address)),
            global_waiter: Arc::default(),
        };
        let PerIpTlsHandshakePermits { permits: per_address, global_waiter } =
            self.by_address.lock().entry(address).or_insert_with(new_limits).clone();
        // Create the guard before waiting, so that its `Drop` cleans up the address entry on cancellation too.
        let mut guard = TlsHandshakePermit { limiter: self, address, permits: None };
        // Acquire the per-address permit first, so that one address cannot fill the global wait queue.
        let own = per_address.acquire_owned().await;
        let _waiting = global_waiter.lock().await;
        let all = Arc::clone(&self.all).acquire_owned().await;
        // The semaphores are never closed, so neither acquire can fail.
        guard.permits = own.ok().zip(all.ok());
        guard
    }
}

impl TlsHandshakePermit<'_> {
    /// Completes once the grace period has passed and another handshake is waiting for this permit.
    pub(super) async fn preempted(&self) {
        tokio::time::sleep(GRACE_PERIOD).await;
        // The semaphore's `Arc` has one reference for its owner, one per permit and one per waiter. A count above
        // `1 + capacity` therefore means that a handshake is waiting.
        let has_queue =
            |permit: &OwnedSemaphorePermit, capacity: usize| Arc::strong_count(permit.semaphore()) > 1 + capacity;
        let TlsHandshakeLimiter { max_total, max_per_address, .. } = *self.limiter;
        let has_waiter = |(own, all): &(_, _)| has_queue(own, max_per_address) || has_queue(all, max_total);
        while !self.permits.as_ref().is_some_and(has_waiter) {
            tokio::time::sleep(WAITER_POLL_INTERVAL).await;
        }
    }
}

impl Drop for TlsHandshakePermit<'_> {
    fn drop(&mut self) {
        self.permits = None;
        let mut by_address = self.limiter.by_address.lock();
        // Waiters also hold a reference, so a count of 1 means that the address is unused.
        if by_address.get(&self.address).is_some_and(|limits| Arc::strong_count(&limits.permits) == 1) {
            by_address.remove(&self.address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT_TIMEOUT: Duration = Duration::from_millis(20);

    async fn can_acquire(handshakes: &TlsHandshakeLimiter, last: u8) -> bool {
        tokio::time::timeout(SHORT_TIMEOUT, handshakes.acquire(IpAddr::from([10, 0, 0, last]))).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn per_address_limit_applies_and_idle_entries_are_removed() {
        let handshakes = TlsHandshakeLimiter::new(8);
        let (one, other) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let held = [handshakes.acquire(one).await, handshakes.acquire(one).await];
        assert!(!can_acquire(&handshakes, 1).await && can_acquire(&handshakes, 2).await);
        let others = [handshakes.acquire(other).await, handshakes.acquire(other).await];
        drop(held);
        assert!(can_acquire(&handshakes, 1).await);
        drop(others);
        assert!(handshakes.by_address.lock().is_empty());
    }

    /// Regression test: stalled handshakes from four addresses blocked all other clients until they timed out too.
    #[tokio::test(start_paused = true)]
    async fn slow_handshake_is_preempted_only_by_a_waiter() {
        for (capacity, other) in [(1, [10, 0, 0, 2]), (4, [10, 0, 0, 1])] {
            let handshakes = TlsHandshakeLimiter::new(capacity);
            let held = handshakes.acquire(IpAddr::from([10, 0, 0, 1])).await;
            assert!(tokio::time::timeout(10 * GRACE_PERIOD, held.preempted()).await.is_err());
            let began = tokio::time::Instant::now();
            let slow = tokio::time::timeout(10 * GRACE_PERIOD, async move { held.preempted().await });
            let _entered = tokio::join!(slow, handshakes.acquire(IpAddr::from(other)));
            assert_eq!(began.elapsed(), GRACE_PERIOD);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn total_limit_applies_across_addresses() {
        let handshakes = TlsHandshakeLimiter::new(2);
        let held = [
            handshakes.acquire(IpAddr::from([10, 0, 0, 1])).await,
            handshakes.acquire(IpAddr::from([10, 0, 0, 2])).await,
        ];
        assert!(!can_acquire(&handshakes, 3).await);
        drop(held);
        assert!(can_acquire(&handshakes, 3).await);
        assert!(handshakes.by_address.lock().is_empty());
    }
}
