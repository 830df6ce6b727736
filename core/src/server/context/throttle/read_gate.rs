//! A FIFO gate for expensive reads. It bounds their number in the queue of runnable tasks, and the memory of their
//! replies.
//!
//! A connection keeps its permit until it has yielded once. The next expensive read therefore starts behind every task
//! that was runnable meanwhile, and a cheap request waits for about one expensive read.

use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::memory_budget::{ClientBufferBudget, ClientBufferReservation};

/// The total cost of the reads that may hold a permit. A read that costs more runs alone.
const MAX_ADMITTED_COST: usize = 2 << 20;
/// The cost above which a read is *large*. Large reads wait while unsent replies exceed `MAX_UNSENT_BYTES`. They join
/// the queue for permits one at a time, so that a smaller read waits for only one of them.
const LARGE_READ_COST: usize = 256 << 10;
/// The total size of the replies to expensive reads that clients have yet to accept, above which large reads wait.
const MAX_UNSENT_BYTES: usize = 256 << 20;
/// The interval at which the oldest waiting large read checks whether unsent replies are within their limit again.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A server-wide semaphore that limits the total cost of the expensive reads that run at once, so that they cannot
/// delay cheap requests for long.
///
/// Large reads also wait while too many reply bytes of earlier expensive reads are unsent.
#[derive(Debug)]
pub(crate) struct ExpensiveReadGate {
    /// One permit per unit of read cost.
    permits: Arc<Semaphore>,
    /// Held by the oldest waiting large read until it has its permit. Other large reads queue here.
    first_large: Semaphore,
    unsent: Arc<ClientBufferBudget>,
    waiting: AtomicUsize,
}

impl Default for ExpensiveReadGate {
    fn default() -> Self {
        ExpensiveReadGate {
            permits: Arc::new(Semaphore::new(MAX_ADMITTED_COST)),
            first_large: Semaphore::new(1),
            unsent: ClientBufferBudget::new(MAX_UNSENT_BYTES),
            waiting: AtomicUsize::new(0),
        }
    }
}

impl ExpensiveReadGate {
    /// Waits for the permit for a read of the estimated `cost`. Never returns `None`, because the gate is never closed.
    ///
    /// # Cancel safety
    /// Dropping the future gives up its position. A future that is kept but not polled blocks the reads behind it.
    pub(crate) async fn acquire(&self, cost: usize) -> Option<OwnedSemaphorePermit> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = DropGuard::new(&self.waiting, |waiting| {
            waiting.fetch_sub(1, Ordering::Relaxed);
        });
        let first_large = if cost > LARGE_READ_COST { self.first_large.acquire().await.ok() } else { None };
        while first_large.is_some() && self.unsent.is_exceeded() {
            tokio::time::sleep(MEMORY_POLL_INTERVAL).await;
        }
        Arc::clone(&self.permits).acquire_many_owned(cost.min(MAX_ADMITTED_COST) as u32).await.ok()
    }

    /// Returns the number of reads that wait for a permit.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Counts a reply of `bytes` bytes that its client is not accepting yet, until the result is dropped.
    pub(crate) fn reserve_unsent(&self, bytes: usize) -> ClientBufferReservation {
        let mut reservation = self.unsent.reservation();
        reservation.set(bytes);
        reservation
    }

    /// Returns true if unsent replies exceed `MAX_UNSENT_BYTES` while any read is waiting at the gate.
    pub(crate) fn is_blocked_by_unsent(&self) -> bool {
        self.unsent.is_exceeded() && self.waiting() > 0
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn poll(future: Pin<&mut impl Future<Output = Option<OwnedSemaphorePermit>>>) -> Option<OwnedSemaphorePermit> {
        let Poll::Ready(permit) = future.poll(&mut Context::from_waker(Waker::noop())) else { return None };
        permit
    }

    #[test]
    fn large_reads_run_alone_in_order_and_a_smaller_read_waits_for_only_one() {
        let gate = ExpensiveReadGate::default();
        let running = poll(pin!(gate.acquire(usize::MAX))).unwrap();
        let (mut second, mut third) = (pin!(gate.acquire(usize::MAX)), pin!(gate.acquire(usize::MAX)));
        let mut small = pin!(gate.acquire(LARGE_READ_COST));
        assert!(poll(second.as_mut()).is_none() && poll(third.as_mut()).is_none() && poll(small.as_mut()).is_none());
        assert_eq!(gate.waiting(), 3);
        drop(running);
        assert!(poll(third.as_mut()).is_none() && poll(small.as_mut()).is_none());
        drop(poll(second).unwrap());
        let running = poll(small).unwrap();
        assert!(poll(third.as_mut()).is_none());
        drop(running);
        assert!(poll(third).is_some() && gate.waiting() == 0);
    }

    #[tokio::test]
    async fn unsent_replies_delay_only_large_reads() {
        let gate = ExpensiveReadGate::default();
        let unsent = gate.reserve_unsent(MAX_UNSENT_BYTES + 1);
        assert!(!gate.is_blocked_by_unsent());
        let mut large = pin!(gate.acquire(LARGE_READ_COST + 1));
        assert!(poll(large.as_mut()).is_none() && gate.is_blocked_by_unsent());
        assert!(poll(pin!(gate.acquire(LARGE_READ_COST))).is_some());
        drop(unsent);
        assert!(large.await.is_some());
    }
}
