//! The queue of one connection's unanswered requests, and its size limits.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use crate::wire::OpCode;

/// Number of pending requests at which backpressure starts.
const MAX_PENDING_REQUESTS: usize = 1024;
/// Total size of pending requests at which backpressure starts. The last request may exceed it.
const MAX_PENDING_BYTES: usize = 4 << 20;
/// Budget for the estimated reply sizes of all forwarded reads of one connection.
const READ_BUDGET_BYTES: usize = 256 << 10;
/// Minimum share of the budget for one forwarded read, which limits a connection to twelve of them. Concurrent writes
/// can grow each reply to a megabyte, and together the replies must still fit into the connection's message queue.
const MIN_READ_CHARGE_BYTES: usize = 20 << 10;
/// No read is forwarded while a request above this size is pending, because the read may return that request's data.
const LARGE_REQUEST_BYTES: usize = 12 << 10;

/// A request that has been received and not yet answered.
#[derive(Debug)]
pub struct PendingRequest<T> {
    /// The client's request id.
    pub xid: i32,
    /// The opcode, or `None` if the protocol does not define it.
    pub op: Option<OpCode>,
    /// The host's state for this request.
    pub tag: T,
    /// The number of bytes that this request counts for in the queue's limit.
    pub(super) bytes: usize,
    /// The record after the header. Empty once the request is forwarded.
    pub(super) body: Bytes,
    pub(super) state: RequestState,
}

impl<T> PendingRequest<T> {
    /// Returns this request's contribution to the server-wide outstanding count. Pings are only heartbeats and count 0.
    fn weight(&self) -> usize {
        usize::from(self.op != Some(OpCode::Ping))
    }
}

/// The stage of a pending request. Here, `sync` and `closeSession` count as writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestState {
    /// A read that waits for earlier requests to be answered.
    QueuedRead,
    /// A write that waits for the throttle, or behind a read that cannot be forwarded.
    QueuedWrite,
    /// A read between two writes, which the replica will answer. Holds its share of the read budget.
    ForwardedRead { charge_bytes: usize },
    /// A write that the replica will answer.
    ForwardedWrite,
    /// A write that gets `THROTTLEDOP` in request order.
    Throttled,
    /// A request that gets `UNIMPLEMENTED` in request order. Later requests are discarded.
    UnknownOpcode,
}

impl RequestState {
    pub(super) fn is_forwarded(self) -> bool {
        matches!(self, Self::ForwardedRead { .. } | Self::ForwardedWrite)
    }

    pub(super) fn is_forwarded_read(self) -> bool {
        matches!(self, Self::ForwardedRead { .. })
    }

    /// Returns true if the pipeline answers the request itself when it reaches the head of the queue.
    pub(super) fn is_local(self) -> bool {
        matches!(self, Self::QueuedRead | Self::Throttled | Self::UnknownOpcode)
    }
}

/// One connection's unanswered requests, oldest first. The forwarded requests always form a prefix of the queue.
#[derive(Debug)]
pub(super) struct PendingRequests<T> {
    entries: VecDeque<PendingRequest<T>>,
    bytes: usize,
    /// Length of the forwarded prefix.
    forwarded: usize,
    queued_writes: usize,
    /// Number of entries above [`LARGE_REQUEST_BYTES`].
    large_requests: usize,
    /// The part of [`READ_BUDGET_BYTES`] that is in use.
    read_charge_bytes: usize,
    /// Server-wide count of pending requests, for `globalOutstandingLimit`.
    outstanding: Arc<AtomicUsize>,
}

impl<T> PendingRequests<T> {
    pub(super) fn new(outstanding: Arc<AtomicUsize>) -> Self {
        PendingRequests {
            entries: VecDeque::new(),
            bytes: 0,
            forwarded: 0,
            queued_writes: 0,
            large_requests: 0,
            read_charge_bytes: 0,
            outstanding,
        }
    }

    /// Appends a request that has not been forwarded.
    pub(super) fn push(&mut self, request: PendingRequest<T>) {
        debug_assert!(!request.state.is_forwarded());
        self.bytes += request.bytes;
        self.queued_writes += usize::from(request.state == RequestState::QueuedWrite);
        self.large_requests += usize::from(request.bytes > LARGE_REQUEST_BYTES);
        self.outstanding.fetch_add(request.weight(), Ordering::Relaxed);
        self.entries.push_back(request);
    }

    /// Removes the oldest request if it matches `predicate`.
    pub(super) fn pop_if(&mut self, predicate: impl FnOnce(&PendingRequest<T>) -> bool) -> Option<PendingRequest<T>> {
        let request = self.entries.pop_front_if(|request| predicate(request))?;
        self.bytes -= request.bytes;
        self.large_requests -= usize::from(request.bytes > LARGE_REQUEST_BYTES);
        self.forwarded -= usize::from(request.state.is_forwarded());
        self.queued_writes -= usize::from(request.state == RequestState::QueuedWrite);
        if let RequestState::ForwardedRead { charge_bytes } = request.state {
            self.read_charge_bytes -= charge_bytes;
        }
        self.outstanding.fetch_sub(request.weight(), Ordering::Relaxed);
        Some(request)
    }

    /// Returns true if the oldest request can be answered without the replica.
    pub(super) fn is_head_local(&self) -> bool {
        self.entries.front().is_some_and(|request| request.state.is_local())
    }

    /// Returns the oldest request that has not been forwarded, or `None` if no write is waiting to be forwarded.
    pub(super) fn next_to_forward(&mut self) -> Option<&mut PendingRequest<T>> {
        if self.queued_writes == 0 { None } else { self.entries.get_mut(self.forwarded) }
    }

    /// Changes the state of the request that [`Self::next_to_forward`] returned, and returns that request.
    pub(super) fn set_next_state(&mut self, state: RequestState) -> Option<&mut PendingRequest<T>> {
        let request = self.entries.get_mut(self.forwarded)?;
        self.queued_writes -= usize::from(request.state == RequestState::QueuedWrite);
        self.forwarded += usize::from(state.is_forwarded());
        if let RequestState::ForwardedRead { charge_bytes } = state {
            self.read_charge_bytes += charge_bytes;
        }
        request.state = state;
        Some(request)
    }

    /// Returns the forwarded state for a read with an estimated reply size, or `None` if the read must stay local.
    /// A read at the head of the queue always stays local.
    pub(super) fn forwarded_read(&self, reply_bytes: usize) -> Option<RequestState> {
        let charge_bytes = reply_bytes.max(MIN_READ_CHARGE_BYTES);
        let fits = self.read_charge_bytes + charge_bytes <= READ_BUDGET_BYTES;
        (fits && self.large_requests == 0 && self.forwarded > 0).then_some(RequestState::ForwardedRead { charge_bytes })
    }

    /// Returns the forwarded requests, oldest first.
    pub(super) fn in_flight(&self) -> impl Iterator<Item = &PendingRequest<T>> {
        self.entries.iter().take(self.forwarded)
    }

    pub(super) fn queued_writes(&self) -> usize {
        self.queued_writes
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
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

impl<T> Drop for PendingRequests<T> {
    fn drop(&mut self) {
        self.outstanding.fetch_sub(self.entries.iter().map(PendingRequest::weight).sum(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::RequestState::{ForwardedRead, ForwardedWrite, QueuedRead, QueuedWrite};
    use super::*;

    fn request(xid: i32, bytes: usize, state: RequestState) -> PendingRequest<()> {
        PendingRequest { xid, op: Some(OpCode::SetData), tag: (), bytes, body: Bytes::new(), state }
    }

    fn push_forwarded(pending: &mut PendingRequests<()>, bytes: usize, state: RequestState) {
        pending.push(request(0, bytes, QueuedWrite));
        pending.set_next_state(state).unwrap();
    }

    #[test]
    fn queue_is_limited_by_count_and_by_bytes() {
        let outstanding = Arc::new(AtomicUsize::new(0));
        let mut pending = PendingRequests::new(Arc::clone(&outstanding));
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
        let mut pending = PendingRequests::new(Arc::clone(&outstanding));
        pending.push(request(1, 0, QueuedWrite));
        for _ in 0..2 {
            pending.push(PendingRequest { op: Some(OpCode::Ping), ..request(-2, 0, QueuedRead) });
        }
        assert_eq!((pending.len(), outstanding.load(Ordering::Relaxed)), (3, 1));
        pending.pop_if(|_| true).unwrap();
        pending.pop_if(|_| true).unwrap();
        drop(pending);
        assert_eq!(outstanding.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn requests_are_forwarded_in_order_up_to_the_last_queued_write() {
        let mut pending = PendingRequests::new(Arc::default());
        push_forwarded(&mut pending, 0, ForwardedWrite);
        pending.push(request(2, 0, QueuedRead));
        assert!(pending.next_to_forward().is_none(), "a read with no write behind it stays local");
        pending.push(request(3, 0, QueuedWrite));
        pending.push(request(4, 0, QueuedRead));
        assert_eq!((pending.next_to_forward().unwrap().xid, pending.queued_writes()), (2, 1));
        pending.set_next_state(ForwardedRead { charge_bytes: 0 }).unwrap();
        assert_eq!(pending.next_to_forward().unwrap().xid, 3);
        pending.set_next_state(ForwardedWrite).unwrap();
        assert!(pending.next_to_forward().is_none() && pending.queued_writes() == 0);
        assert!(!pending.is_head_local(), "the last read waits for the forwarded requests");
    }

    #[test]
    fn reads_are_forwarded_only_within_budget_and_without_large_requests() {
        let mut pending = PendingRequests::new(Arc::default());
        assert!(pending.forwarded_read(1).is_none(), "a read at the head stays local");
        push_forwarded(&mut pending, 0, ForwardedRead { charge_bytes: READ_BUDGET_BYTES - MIN_READ_CHARGE_BYTES });
        assert!(pending.forwarded_read(1).is_some() && pending.forwarded_read(MIN_READ_CHARGE_BYTES + 1).is_none());
        push_forwarded(&mut pending, LARGE_REQUEST_BYTES + 1, ForwardedWrite);
        assert!(pending.forwarded_read(1).is_none());
        pending.pop_if(|_| true).unwrap();
        assert!(pending.forwarded_read(1).is_none());
        push_forwarded(&mut pending, LARGE_REQUEST_BYTES, ForwardedWrite);
        pending.pop_if(|_| true).unwrap();
        assert!(pending.forwarded_read(READ_BUDGET_BYTES).is_some());
    }
}
