//! Limits the number and total size of in-flight writes, and decides whether a write that waited too long still runs.
//!
//! Permits are granted in FIFO order and released when the write is answered or its connection closes. A heavy writer
//! therefore gets backpressure. Each member may use an equal part of `MAX_INFLIGHT_BYTES`, which bounds the bytes that
//! the leader buffers for the whole ensemble.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;

use super::ThrottleConfig;

/// Maximum bytes of in-flight writes across the ensemble: about 32 maximum-size writes, and no practical limit on small
/// ones.
const MAX_INFLIGHT_BYTES: usize = 32 << 20;

/// The server-wide limit on in-flight writes. Clones share the same limit.
#[derive(Debug, Clone)]
pub(crate) struct WriteThrottle {
    request_permits: Option<Arc<Semaphore>>,
    /// The unused part of `MAX_INFLIGHT_BYTES`. Each byte of a write takes one permit per member, which limits this
    /// member to its share. The total is constant, so a reconfiguration cannot leave a write waiting for more permits
    /// than exist.
    byte_permits: Arc<Semaphore>,
    /// The number of members in the active configuration, including observers. At least 1.
    member_count: Arc<AtomicUsize>,
    op_wait_ms: Option<u64>,
    stale_latency_check: bool,
    drop_stale: bool,
}

/// A permit for one in-flight write, released on drop.
#[derive(Debug, Default)]
pub(crate) struct InflightWritePermit {
    /// The permit that counts this write against `request_throttle_max_requests`. `None` if that limit is not set.
    permit: Option<OwnedSemaphorePermit>,
    bytes: Option<OwnedSemaphorePermit>,
}

impl InflightWritePermit {
    /// Merges `other` into this permit, so that both are released in one operation.
    pub(crate) fn merge(&mut self, other: InflightWritePermit) {
        for (own, other) in [(&mut self.permit, other.permit), (&mut self.bytes, other.bytes)] {
            match (own.as_mut(), other) {
                (Some(own), Some(other)) => own.merge(other),
                (Some(_), None) => {}
                (None, other) => *own = other,
            }
        }
    }
}

/// The action to take for a write that has obtained its permit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AdmittedWriteAction {
    Execute,
    /// Execute the write, although the client has probably timed out.
    Stale,
    /// Close the connection, because later requests must not run if this one is dropped.
    DropStale,
    /// Fail the write with `THROTTLEDOP`.
    Refuse,
}

/// One connection's position in the wait queue for write permits.
#[derive(Debug)]
pub(crate) struct WritePermitWaiter {
    request_permits: Option<(Arc<Semaphore>, PollSemaphore)>,
    byte_permits: (Arc<Semaphore>, PollSemaphore),
    member_count: Arc<AtomicUsize>,
    ready: Option<OwnedSemaphorePermit>,
    ready_bytes: Option<OwnedSemaphorePermit>,
    /// The number of byte permits that the waiting write needs, if a write is waiting.
    waiting: Option<u32>,
}

impl WriteThrottle {
    pub(crate) fn new(config: &ThrottleConfig) -> Self {
        WriteThrottle {
            byte_permits: Arc::new(Semaphore::new(MAX_INFLIGHT_BYTES)),
            member_count: Arc::new(AtomicUsize::new(1)),
            request_permits: config.max_requests.map(|limit| Arc::new(Semaphore::new(limit as usize))),
            op_wait_ms: config.op_wait_ms.map(u64::from),
            stale_latency_check: config.stale_latency_check,
            drop_stale: config.drop_stale,
        }
    }

    /// Sets the byte budget to this member's equal share among `members` servers, because the leader buffers the writes
    /// of all of them. Writes that are already in flight keep their permits.
    pub(crate) fn set_member_count(&self, members: usize) {
        self.member_count.store(members.max(1), Ordering::Relaxed);
    }

    /// Creates the permit waiter for a new connection.
    pub(crate) fn waiter(&self) -> WritePermitWaiter {
        let pollable = |request_permits: &Arc<Semaphore>| {
            (Arc::clone(request_permits), PollSemaphore::new(Arc::clone(request_permits)))
        };
        let (request_permits, byte_permits) =
            (self.request_permits.as_ref().map(pollable), pollable(&self.byte_permits));
        WritePermitWaiter {
            request_permits,
            byte_permits,
            member_count: Arc::clone(&self.member_count),
            ready: None,
            ready_bytes: None,
            waiting: None,
        }
    }

    /// Decides how to handle a write that waited `waited_ms` for its permit. `may_refuse` is false for a write that
    /// must not fail with `THROTTLEDOP`, such as `closeSession`.
    pub(crate) fn decide(&self, waited_ms: u64, session_timeout_ms: u64, may_refuse: bool) -> AdmittedWriteAction {
        if self.stale_latency_check && waited_ms > session_timeout_ms {
            return if self.drop_stale { AdmittedWriteAction::DropStale } else { AdmittedWriteAction::Stale };
        }
        match self.op_wait_ms {
            Some(limit) if may_refuse && waited_ms > limit => AdmittedWriteAction::Refuse,
            _ => AdmittedWriteAction::Execute,
        }
    }
}

impl WritePermitWaiter {
    /// Tries to acquire a permit for a write of `bytes` bytes. On `None`, wait with [`WritePermitWaiter::ready`] and
    /// retry. A write larger than the whole budget waits until no other write is in flight.
    pub(crate) fn try_acquire(&mut self, bytes: usize) -> Option<InflightWritePermit> {
        let cost = bytes.max(1).saturating_mul(self.member_count.load(Ordering::Relaxed));
        let cost = u32::try_from(cost.min(MAX_INFLIGHT_BYTES)).unwrap_or(u32::MAX);
        let was_waiting = self.waiting.replace(cost).is_some() || self.ready_bytes.is_some();
        if let Some((request_permits, _)) = &self.request_permits
            && self.ready.is_none()
        {
            self.ready = Some(Arc::clone(request_permits).try_acquire_owned().ok()?);
        }
        // The stored byte permit may be too small: it could belong to an earlier write that was since rejected, or
        // the ensemble could have grown.
        let ready = self.ready_bytes.take().filter(|ready| ready.num_permits() >= cost as usize);
        let byte_permits = ready.or_else(|| Arc::clone(&self.byte_permits.0).try_acquire_many_owned(cost).ok())?;
        self.waiting = None;
        let permit = InflightWritePermit { permit: self.ready.take(), bytes: Some(byte_permits) };
        if was_waiting {
            self.leave_queue();
        }
        Some(permit)
    }

    /// Gives up the position in the queue, and any permits that were granted but not used. If a write is waiting, the
    /// next call of [`WritePermitWaiter::ready`] queues it again.
    pub(crate) fn leave_queue(&mut self) {
        for (semaphore, poll) in self.request_permits.iter_mut().chain([&mut self.byte_permits]) {
            *poll = PollSemaphore::new(Arc::clone(semaphore));
        }
        (self.ready, self.ready_bytes) = (None, None);
    }

    /// Returns whether a write is waiting for a permit.
    pub(crate) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Waits until a permit is available for the next [`WritePermitWaiter::try_acquire`]. Cancel safe: the queue
    /// position is kept.
    pub(crate) async fn ready(&mut self) {
        let Some(cost) = self.waiting else { return };
        if let Some((_, poll)) = &mut self.request_permits
            && self.ready.is_none()
        {
            self.ready = std::future::poll_fn(|context| poll.poll_acquire(context)).await;
        }
        if self.ready_bytes.is_none() {
            let poll = &mut self.byte_permits.1;
            self.ready_bytes = std::future::poll_fn(|context| poll.poll_acquire_many(context, cost)).await;
        }
        self.waiting = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn permits_are_limited_and_granted_in_fifo_order() {
        let throttle = WriteThrottle::new(&ThrottleConfig { max_requests: Some(1), ..Default::default() });
        let (mut first, mut second, mut third) = (throttle.waiter(), throttle.waiter(), throttle.waiter());
        let write_permit = first.try_acquire(1).unwrap();
        assert!(second.try_acquire(1).is_none() && second.is_waiting());
        assert!(poll_briefly(&mut second).await.is_none(), "no permit is available yet");
        drop(write_permit);
        assert!(third.try_acquire(1).is_none(), "an earlier waiter has priority");
        second.ready().await;
        let write_permit = second.try_acquire(1).unwrap();
        assert!(!second.is_waiting());
        drop(write_permit);
        assert!(third.try_acquire(1).is_some());
    }

    /// Regression test: a waiter that took a free permit also kept the one that its place in the queue was granted.
    #[tokio::test]
    async fn waiter_that_takes_a_free_permit_leaves_the_queue() {
        let throttle = WriteThrottle::new(&ThrottleConfig { max_requests: Some(2), ..Default::default() });
        let (mut first, mut second) = (throttle.waiter(), throttle.waiter());
        let held = [first.try_acquire(1).unwrap(), first.try_acquire(1).unwrap()];
        assert!(second.try_acquire(1).is_none() && poll_briefly(&mut second).await.is_none());
        drop(held);
        let _permit = second.try_acquire(1).unwrap();
        assert!(first.try_acquire(1).is_some());
    }

    /// Joins the wait queue, which `try_acquire` alone does not do. Returns `None` if no permit is available.
    async fn poll_briefly(waiter: &mut WritePermitWaiter) -> Option<()> {
        tokio::time::timeout(std::time::Duration::from_millis(1), waiter.ready()).await.ok()
    }

    #[test]
    fn permits_are_immediate_without_a_limit() {
        let mut waiter = WriteThrottle::new(&ThrottleConfig::default()).waiter();
        let held: Vec<_> = (0..10_000).map_while(|_| waiter.try_acquire(1)).collect();
        assert_eq!(held.len(), 10_000);
    }

    /// Regression test: 200 clients that each wrote 1 MB made the leader drop both followers.
    #[tokio::test]
    async fn inflight_bytes_are_limited_and_an_oversized_write_runs_alone() {
        let throttle = WriteThrottle::new(&ThrottleConfig::default());
        throttle.set_member_count(3);
        let (mut first, mut second) = (throttle.waiter(), throttle.waiter());
        let large = MAX_INFLIGHT_BYTES / 3 - 10;
        let write_permit = first.try_acquire(large).unwrap();
        assert!(second.try_acquire(11).is_none() && second.is_waiting());
        assert!(first.try_acquire(1).is_some());
        drop(write_permit);
        second.ready().await;
        let write_permit = second.try_acquire(11).unwrap();
        assert!(first.try_acquire(MAX_INFLIGHT_BYTES).is_none(), "an oversized write waits for all other writes");
        drop(write_permit);
        first.ready().await;
        assert!(first.try_acquire(MAX_INFLIGHT_BYTES).is_some());
    }

    #[tokio::test]
    async fn waiting_write_is_admitted_after_the_member_count_changes() {
        for (before, after) in [(3, 5), (5, 3)] {
            let throttle = WriteThrottle::new(&ThrottleConfig::default());
            throttle.set_member_count(before);
            let (mut first, mut second) = (throttle.waiter(), throttle.waiter());
            let whole_share = first.try_acquire(MAX_INFLIGHT_BYTES / before).unwrap();
            assert!(second.try_acquire(100).is_none() && poll_briefly(&mut second).await.is_none());
            throttle.set_member_count(after);
            drop(whole_share);
            second.ready().await;
            drop(second.try_acquire(100).unwrap());
            let _most = first.try_acquire(MAX_INFLIGHT_BYTES / after - 10).unwrap();
            assert!(second.try_acquire(10).is_some() && second.try_acquire(11).is_none(), "{before} to {after}");
        }
    }

    #[test]
    fn delayed_write_is_refused_or_marked_stale() {
        let config = ThrottleConfig { op_wait_ms: Some(10), ..Default::default() };
        let throttle = WriteThrottle::new(&config);
        assert_eq!(throttle.decide(10, 5, true), AdmittedWriteAction::Execute);
        assert_eq!(throttle.decide(11, 5, true), AdmittedWriteAction::Refuse);
        assert_eq!(throttle.decide(11, 5, false), AdmittedWriteAction::Execute);
        let throttle = WriteThrottle::new(&ThrottleConfig { stale_latency_check: true, ..config.clone() });
        assert_eq!(throttle.decide(11, 5, true), AdmittedWriteAction::DropStale);
        let throttle = WriteThrottle::new(&ThrottleConfig { stale_latency_check: true, drop_stale: false, ..config });
        assert_eq!(throttle.decide(11, 5, true), AdmittedWriteAction::Stale);
    }
}
