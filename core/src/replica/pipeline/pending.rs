//! The queue of one connection's unanswered requests, and its size limits.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use crate::wire::{Id, OpCode};

/// Number of pending requests at which backpressure starts.
const MAX_PENDING_REQUESTS: usize = 1024;
/// Total size of pending requests at which backpressure starts. The last request may exceed it.
const MAX_PENDING_BYTES: usize = 4 << 20;
/// Budget for the estimated reply sizes of all dispatched reads of one connection.
const READ_BUDGET_BYTES: usize = 1 << 20;
/// The largest estimated reply of a dispatched read. The replica serves it while it holds the tree's write lock.
const MAX_DISPATCHED_REPLY_BYTES: usize = 64 << 10;
/// No read is dispatched while a request above this size is pending, because the read may return that request's data.
const LARGE_REQUEST_BYTES: usize = 12 << 10;

/// A request that has been received and not yet answered.
#[derive(Debug)]
pub struct PipelineRequest<T> {
    /// The client's request id.
    pub xid: i32,
    /// The opcode, or `None` if the protocol does not define it.
    pub op: Option<OpCode>,
    /// The host's state for this request.
    pub tag: T,
    /// The connection's identities when the request arrived. A later login must not apply to it.
    pub(super) ids: Arc<[Id]>,
    /// The number of bytes that this request counts for in the queue's limit.
    pub(super) bytes: usize,
    /// The record after the header. Empty once the request is dispatched.
    pub(super) body: Bytes,
    pub(super) state: PipelineRequestStage,
}

impl<T> PipelineRequest<T> {
    /// Returns this request's contribution to the server-wide outstanding count. Pings are only heartbeats and count 0.
    fn weight(&self) -> usize {
        usize::from(self.op != Some(OpCode::Ping))
    }
}

/// The stage of a pending request. Here, `sync` and `closeSession` count as writes.
///
/// A *dispatched* request has been passed from the connection to this server's replica, which answers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PipelineRequestStage {
    /// A read that waits for earlier requests to be answered.
    QueuedRead,
    /// A write that has not been passed to the replica yet. It waits for the throttle to admit it, or for an earlier
    /// read that the connection must answer itself, such as one whose reply may be large.
    QueuedWrite,
    /// A read between two writes, which the replica will answer. Holds its share of the read budget.
    DispatchedRead { charge_bytes: usize },
    /// A write that the replica will answer.
    DispatchedWrite,
    /// A write that gets `THROTTLEDOP` in request order.
    Throttled,
    /// A request that gets `UNIMPLEMENTED` in request order. Later requests are discarded.
    UnknownOpcode,
}

impl PipelineRequestStage {
    pub(super) fn is_dispatched(self) -> bool {
        matches!(self, Self::DispatchedRead { .. } | Self::DispatchedWrite)
    }

    pub(super) fn is_dispatched_read(self) -> bool {
        matches!(self, Self::DispatchedRead { .. })
    }

    /// Returns true if the pipeline answers the request itself when it reaches the head of the queue.
    pub(super) fn is_local(self) -> bool {
        matches!(self, Self::QueuedRead | Self::Throttled | Self::UnknownOpcode)
    }
}

/// One connection's unanswered requests, oldest first. The dispatched requests always form a prefix of the queue.
#[derive(Debug)]
pub(super) struct PipelineRequestQueue<T> {
    entries: VecDeque<PipelineRequest<T>>,
    bytes: usize,
    /// Length of the dispatched prefix.
    dispatched: usize,
    queued_writes: usize,
    /// Number of entries above [`LARGE_REQUEST_BYTES`].
    large_requests: usize,
    /// The part of [`READ_BUDGET_BYTES`] that is in use.
    read_charge_bytes: usize,
    /// Server-wide count of pending requests, for `globalOutstandingLimit`.
    outstanding: Arc<AtomicUsize>,
}

impl<T> PipelineRequestQueue<T> {
    pub(super) fn new(outstanding: Arc<AtomicUsize>) -> Self {
        PipelineRequestQueue {
            entries: VecDeque::new(),
            bytes: 0,
            dispatched: 0,
            queued_writes: 0,
            large_requests: 0,
            read_charge_bytes: 0,
            outstanding,
        }
    }

    /// Appends a request that has not been dispatched.
    pub(super) fn push(&mut self, request: PipelineRequest<T>) {
        self.count(&request);
        self.entries.push_back(request);
    }

    /// Puts back the request that [`Self::pop_if`] has just returned, which must not have been dispatched.
    pub(super) fn push_front(&mut self, request: PipelineRequest<T>) {
        self.count(&request);
        self.entries.push_front(request);
    }

    fn count(&mut self, request: &PipelineRequest<T>) {
        debug_assert!(!request.state.is_dispatched());
        self.bytes += request.bytes;
        self.queued_writes += usize::from(request.state == PipelineRequestStage::QueuedWrite);
        self.large_requests += usize::from(request.bytes > LARGE_REQUEST_BYTES);
        self.outstanding.fetch_add(request.weight(), Ordering::Relaxed);
    }

    /// Removes the oldest request if it matches `predicate`.
    pub(super) fn pop_if(&mut self, predicate: impl FnOnce(&PipelineRequest<T>) -> bool) -> Option<PipelineRequest<T>> {
        let request = self.entries.pop_front_if(|request| predicate(request))?;
        self.bytes -= request.bytes;
        self.large_requests -= usize::from(request.bytes > LARGE_REQUEST_BYTES);
        self.dispatched -= usize::from(request.state.is_dispatched());
        self.queued_writes -= usize::from(request.state == PipelineRequestStage::QueuedWrite);
        if let PipelineRequestStage::DispatchedRead { charge_bytes } = request.state {
            self.read_charge_bytes -= charge_bytes;
        }
        self.outstanding.fetch_sub(request.weight(), Ordering::Relaxed);
        Some(request)
    }

    /// Returns true if the oldest request can be answered without the replica.
    pub(super) fn is_head_local(&self) -> bool {
        self.entries.front().is_some_and(|request| request.state.is_local())
    }

    /// Returns the oldest request that has not been dispatched, or `None` if no write is waiting to be dispatched.
    pub(super) fn next_to_dispatch(&mut self) -> Option<&mut PipelineRequest<T>> {
        if self.queued_writes == 0 { None } else { self.entries.get_mut(self.dispatched) }
    }

    /// Changes the state of the request that [`Self::next_to_dispatch`] returned, and returns that request.
    pub(super) fn set_next_state(&mut self, state: PipelineRequestStage) -> Option<&mut PipelineRequest<T>> {
        let request = self.entries.get_mut(self.dispatched)?;
        self.queued_writes -= usize::from(request.state == PipelineRequestStage::QueuedWrite);
        self.dispatched += usize::from(state.is_dispatched());
        if let PipelineRequestStage::DispatchedRead { charge_bytes } = state {
            self.read_charge_bytes += charge_bytes;
        }
        request.state = state;
        Some(request)
    }

    /// Returns the `DispatchedRead` state for a read whose reply is estimated at `reply_bytes`, or `None` if the
    /// connection must serve the read itself. That is always the case for a read at the head of the queue.
    pub(super) fn dispatched_read_state(&self, reply_bytes: usize) -> Option<PipelineRequestStage> {
        let fits = reply_bytes <= MAX_DISPATCHED_REPLY_BYTES.min(READ_BUDGET_BYTES - self.read_charge_bytes);
        (fits && self.large_requests == 0 && self.dispatched > 0)
            .then_some(PipelineRequestStage::DispatchedRead { charge_bytes: reply_bytes })
    }

    /// Returns the dispatched requests, oldest first.
    pub(super) fn in_flight(&self) -> impl Iterator<Item = &PipelineRequest<T>> {
        self.entries.iter().take(self.dispatched)
    }

    /// Returns the tags of the dispatched requests, oldest first.
    pub(super) fn in_flight_tags_mut(&mut self) -> impl ExactSizeIterator<Item = &mut T> {
        self.entries.iter_mut().take(self.dispatched).map(|request| &mut request.tag)
    }

    pub(super) fn queued_writes(&self) -> usize {
        self.queued_writes
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns this queue's part of the server-wide outstanding count.
    pub(super) fn outstanding_count(&self) -> usize {
        self.entries.iter().map(PipelineRequest::weight).sum()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= MAX_PENDING_REQUESTS || self.bytes >= MAX_PENDING_BYTES
    }
}

impl<T> Drop for PipelineRequestQueue<T> {
    fn drop(&mut self) {
        self.outstanding.fetch_sub(self.outstanding_count(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::PipelineRequestStage::{DispatchedRead, DispatchedWrite, QueuedRead, QueuedWrite};
    use super::*;

    fn request(xid: i32, bytes: usize, state: PipelineRequestStage) -> PipelineRequest<()> {
        PipelineRequest {
            xid,
            op: Some(OpCode::SetData),
            tag: (),
            ids: Arc::default(),
            bytes,
            body: Bytes::new(),
            state,
        }
    }

    fn push_dispatched(pending: &mut PipelineRequestQueue<()>, bytes: usize, state: PipelineRequestStage) {
        pending.push(request(0, bytes, QueuedWrite));
        pending.set_next_state(state).unwrap();
    }

    #[test]
    fn queue_is_limited_by_count_and_by_bytes() {
        let outstanding = Arc::new(AtomicUsize::new(0));
        let mut pending = PipelineRequestQueue::new(Arc::clone(&outstanding));
        for xid in 0..4 {
            assert!(!pending.is_full());
            pending.push(request(xid, 1 << 20, QueuedRead));
        }
        assert!(pending.is_full(), "4 MiB are pending");
        pending.pop_if(|_| true).unwrap();
        assert!(!pending.is_full());
        for xid in 0..1021 {
            pending.push(request(xid, 1, QueuedRead));
        }
        assert!(pending.is_full(), "1024 requests are pending");
        assert_eq!(outstanding.load(Ordering::Relaxed), 1024);
        drop(pending);
        assert_eq!(outstanding.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn pings_do_not_count_as_outstanding() {
        let outstanding = Arc::new(AtomicUsize::new(0));
        let mut pending = PipelineRequestQueue::new(Arc::clone(&outstanding));
        pending.push(request(1, 0, QueuedWrite));
        for _ in 0..2 {
            pending.push(PipelineRequest { op: Some(OpCode::Ping), ..request(-2, 0, QueuedRead) });
        }
        assert_eq!((pending.len(), outstanding.load(Ordering::Relaxed)), (3, 1));
        pending.pop_if(|_| true).unwrap();
        pending.pop_if(|_| true).unwrap();
        drop(pending);
        assert_eq!(outstanding.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn requests_are_dispatched_in_order_up_to_the_last_queued_write() {
        let mut pending = PipelineRequestQueue::new(Arc::default());
        push_dispatched(&mut pending, 0, DispatchedWrite);
        pending.push(request(2, 0, QueuedRead));
        assert!(pending.next_to_dispatch().is_none(), "a read with no write behind it stays local");
        pending.push(request(3, 0, QueuedWrite));
        pending.push(request(4, 0, QueuedRead));
        assert_eq!((pending.next_to_dispatch().unwrap().xid, pending.queued_writes()), (2, 1));
        pending.set_next_state(DispatchedRead { charge_bytes: 0 }).unwrap();
        assert_eq!(pending.next_to_dispatch().unwrap().xid, 3);
        pending.set_next_state(DispatchedWrite).unwrap();
        assert!(pending.next_to_dispatch().is_none() && pending.queued_writes() == 0);
        assert!(!pending.is_head_local(), "the last read waits for the dispatched requests");
    }

    #[test]
    fn reads_are_dispatched_only_within_budget_and_without_large_requests() {
        let mut pending = PipelineRequestQueue::new(Arc::default());
        assert!(pending.dispatched_read_state(1).is_none(), "a read at the head stays local");
        push_dispatched(&mut pending, 0, DispatchedRead { charge_bytes: READ_BUDGET_BYTES - 100 });
        assert!(pending.dispatched_read_state(100).is_some() && pending.dispatched_read_state(101).is_none());
        push_dispatched(&mut pending, LARGE_REQUEST_BYTES + 1, DispatchedWrite);
        assert!(pending.dispatched_read_state(1).is_none());
        pending.pop_if(|_| true).unwrap();
        assert!(pending.dispatched_read_state(1).is_none());
        push_dispatched(&mut pending, LARGE_REQUEST_BYTES, DispatchedWrite);
        pending.pop_if(|_| true).unwrap();
        assert!(pending.dispatched_read_state(MAX_DISPATCHED_REPLY_BYTES).is_some());
        assert!(pending.dispatched_read_state(MAX_DISPATCHED_REPLY_BYTES + 1).is_none());
    }
}
