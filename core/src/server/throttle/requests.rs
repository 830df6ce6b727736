//! How many writes may be in work at once, and of how many bytes, and what becomes of those that waited too long for their turn (protocol
//! §2.14).
//!
//! Reads are served by their connections at once and wait for nobody. A turn is given in the order in which connections
//! asked for it, and given back when the write is answered or its connection is gone. So a client that writes much waits until the
//! ensemble has taken it, and the leader never holds more than the shares of all its members.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;

use super::ThrottleConfig;

/// Bytes of writes that the clients of all members together may have in work: some dozens of the largest, or as many small ones as there are.
const ALL_BYTES: usize = 32 << 20;

/// The turns of the whole server.
#[derive(Debug)]
pub(in crate::server) struct RequestThrottle {
    turns: Option<Arc<Semaphore>>,
    /// Bytes that are not in work.
    room: Arc<Semaphore>,
    /// How many there are.
    share: usize,
    op_wait_ms: Option<u64>,
    stale_latency_check: bool,
    drop_stale: bool,
}

/// Permission for one write to be in work.
#[derive(Debug, Default)]
pub(in crate::server) struct Turn {
    /// `None` where there is no limit.
    permit: Option<OwnedSemaphorePermit>,
    bytes: Option<OwnedSemaphorePermit>,
}

impl Turn {
    /// Makes two turns one, which is given back for the price of one.
    pub(in crate::server) fn merge(&mut self, other: Turn) {
        for (own, other) in [(&mut self.permit, other.permit), (&mut self.bytes, other.bytes)] {
            match (own.as_mut(), other) {
                (Some(own), Some(other)) => own.merge(other),
                (Some(_), None) => {}
                (None, other) => *own = other,
            }
        }
    }
}

/// What becomes of a write whose turn has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::server) enum Verdict {
    Execute,
    /// Executed, though nobody may wait for it any more.
    Stale,
    /// Its connection is closed: nothing behind it may be executed either.
    DropStale,
    /// Refused by THROTTLEDOP.
    Refuse,
}

/// One connection's place in the queue for turns.
#[derive(Debug)]
pub(in crate::server) struct Queue {
    turns: Option<(Arc<Semaphore>, PollSemaphore)>,
    room: (Arc<Semaphore>, PollSemaphore),
    share: usize,
    ready: Option<OwnedSemaphorePermit>,
    ready_bytes: Option<OwnedSemaphorePermit>,
    /// How many bytes the write has that waits.
    waiting: Option<u32>,
}

impl RequestThrottle {
    pub(in crate::server) fn new(config: &ThrottleConfig) -> Self {
        RequestThrottle {
            room: Arc::new(Semaphore::new(ALL_BYTES)),
            share: ALL_BYTES,
            turns: config.max_requests.map(|most| Arc::new(Semaphore::new(most as usize))),
            op_wait_ms: config.op_wait_ms.map(u64::from),
            stale_latency_check: config.stale_latency_check,
            drop_stale: config.drop_stale,
        }
    }

    /// One of so many members, which share what may be in work: all of it is the leader's.
    pub(in crate::server) fn among(self, members: usize) -> Self {
        let share = ALL_BYTES / members.max(1);
        RequestThrottle { room: Arc::new(Semaphore::new(share)), share, ..self }
    }

    /// A place for a new connection.
    pub(in crate::server) fn queue(&self) -> Queue {
        let place = |turns: &Arc<Semaphore>| (Arc::clone(turns), PollSemaphore::new(Arc::clone(turns)));
        let (turns, room) = (self.turns.as_ref().map(place), place(&self.room));
        Queue { turns, room, share: self.share, ready: None, ready_bytes: None, waiting: None }
    }

    /// Judges a write that waited so long for its turn, of a session with this timeout.
    pub(in crate::server) fn judge(&self, waited_ms: u64, session_timeout_ms: u64, may_refuse: bool) -> Verdict {
        if self.stale_latency_check && waited_ms > session_timeout_ms {
            return if self.drop_stale { Verdict::DropStale } else { Verdict::Stale };
        }
        match self.op_wait_ms {
            Some(most) if may_refuse && waited_ms > most => Verdict::Refuse,
            _ => Verdict::Execute,
        }
    }
}

impl Queue {
    /// A turn for a write of so many bytes, if there is one now. Otherwise the connection waits in [`Queue::ready`]. One that is larger
    /// than all that may be waits until it is alone.
    pub(in crate::server) fn try_take(&mut self, bytes: usize) -> Option<Turn> {
        let bytes = u32::try_from(bytes.min(self.share)).unwrap_or(u32::MAX).max(1);
        self.waiting = Some(bytes);
        if let Some((turns, _)) = &self.turns
            && self.ready.is_none()
        {
            self.ready = Some(Arc::clone(turns).try_acquire_owned().ok()?);
        }
        // It may have been got for another write, which was refused since.
        let ready = self.ready_bytes.take().filter(|ready| ready.num_permits() >= bytes as usize);
        let room = ready.or_else(|| Arc::clone(&self.room.0).try_acquire_many_owned(bytes).ok())?;
        self.waiting = None;
        Some(Turn { permit: self.ready.take(), bytes: Some(room) })
    }

    /// Whether a write waits for a turn.
    pub(in crate::server) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Completes when a turn has come, for the next [`Queue::try_take`]. Dropping it does not give up the place.
    pub(in crate::server) async fn ready(&mut self) {
        let Some(bytes) = self.waiting else { return };
        if let Some((_, poll)) = &mut self.turns
            && self.ready.is_none()
        {
            self.ready = std::future::poll_fn(|context| poll.poll_acquire(context)).await;
        }
        if self.ready_bytes.is_none() {
            let poll = &mut self.room.1;
            self.ready_bytes = std::future::poll_fn(|context| poll.poll_acquire_many(context, bytes)).await;
        }
        self.waiting = None;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[tokio::test]
    async fn turns_are_limited_and_given_in_the_order_of_asking() {
        let throttle = RequestThrottle::new(&ThrottleConfig { max_requests: Some(1), ..Default::default() });
        let (mut first, mut second, mut third) = (throttle.queue(), throttle.queue(), throttle.queue());
        let turn = first.try_take(1).unwrap();
        assert!(second.try_take(1).is_none() && second.is_waiting());
        assert!(futures_ready(&mut second).await.is_none(), "there is none yet, and the place is kept");
        drop(turn);
        assert!(third.try_take(1).is_none(), "who waits is served before who comes");
        second.ready().await;
        let turn = second.try_take(1).unwrap();
        assert!(!second.is_waiting());
        drop(turn);
        assert!(third.try_take(1).is_some());
    }

    /// One look at whether a turn has come.
    async fn futures_ready(queue: &mut Queue) -> Option<()> {
        tokio::time::timeout(std::time::Duration::from_millis(1), queue.ready()).await.ok()
    }

    #[test]
    fn without_a_limit_every_turn_comes_at_once() {
        let mut queue = RequestThrottle::new(&ThrottleConfig::default()).queue();
        assert!((0..10_000).all(|_| queue.try_take(1).is_some()));
    }

    /// 200 clients with one write of a megabyte each closed the links of both followers.
    #[tokio::test]
    async fn bytes_in_work_are_limited_and_one_write_may_always_be() {
        let throttle = RequestThrottle::new(&ThrottleConfig::default()).among(3);
        let (mut first, mut second) = (throttle.queue(), throttle.queue());
        let large = ALL_BYTES / 3 - 10;
        let turn = first.try_take(large).unwrap();
        assert!(second.try_take(11).is_none() && second.is_waiting());
        assert!(first.try_take(1).is_some());
        drop(turn);
        second.ready().await;
        let turn = second.try_take(11).unwrap();
        assert!(first.try_take(ALL_BYTES).is_none(), "more than all there is waits until it is alone");
        drop(turn);
        first.ready().await;
        assert!(first.try_take(ALL_BYTES).is_some());
    }

    #[test]
    fn who_waited_too_long_is_refused_or_stale() {
        let config = ThrottleConfig { op_wait_ms: Some(10), ..Default::default() };
        let throttle = RequestThrottle::new(&config);
        assert_eq!(throttle.judge(10, 5, true), Verdict::Execute);
        assert_eq!(throttle.judge(11, 5, true), Verdict::Refuse);
        assert_eq!(throttle.judge(11, 5, false), Verdict::Execute);
        let throttle = RequestThrottle::new(&ThrottleConfig { stale_latency_check: true, ..config.clone() });
        assert_eq!(throttle.judge(11, 5, true), Verdict::DropStale);
        let throttle = RequestThrottle::new(&ThrottleConfig { stale_latency_check: true, drop_stale: false, ..config });
        assert_eq!(throttle.judge(11, 5, true), Verdict::Stale);
    }
}
