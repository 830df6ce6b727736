//! The channel to the event loop. Events are normally queued for the replica thread. Because waking a thread costs more
//! than a few writes, a sender that finds the event loop idle may run an iteration inline instead.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, OnceLock, Weak};

use tokio::sync::oneshot;

use crate::replica::{ConnId, ReplicaRequest};
use crate::server::quorum::PeerInputBatch;
use crate::state::tree::DataTree;
use crate::wire::Zxid;
use crate::wire::proto::ConnectRequest;
use crate::zab::{self, WriteSeq};

/// Error indicating that the event loop has stopped or must stop.
#[derive(Debug)]
pub(super) struct LoopStopped;

/// An event loop whose iterations can run on any thread.
pub(super) trait InlineRunner: Send + Sync {
    /// Runs an iteration with `event` on the calling thread, unless the event loop is busy. Returns an event to queue
    /// for the replica thread, if any: `event` itself if the loop was busy.
    fn try_run_inline(&self, event: LoopEvent) -> Option<LoopEvent>;
}

/// The sending half of the event channel. Events from one sender are processed in order.
#[derive(Clone)]
pub(super) struct LoopEventSender {
    queue: Sender<LoopEvent>,
    shared: Arc<EventChannelState>,
}

/// The receiving half of the event channel.
pub(super) struct LoopEventReceiver {
    pub(super) queue: Receiver<LoopEvent>,
    shared: Arc<EventChannelState>,
}

#[derive(Default)]
struct EventChannelState {
    /// Number of events that were sent but have not reached the event loop yet.
    in_flight: AtomicUsize,
    runner: OnceLock<Weak<dyn InlineRunner>>,
}

/// Creates an event channel.
pub(super) fn open() -> (LoopEventSender, LoopEventReceiver) {
    let ((sender, receiver), shared) = (mpsc::channel(), Arc::default());
    (LoopEventSender { queue: sender, shared: Arc::clone(&shared) }, LoopEventReceiver { queue: receiver, shared })
}

impl LoopEventSender {
    /// Queues an event for the replica thread.
    pub(super) fn send(&self, event: LoopEvent) -> Result<(), LoopStopped> {
        self.shared.in_flight.fetch_add(1, Ordering::AcqRel);
        self.queue.send(event).map_err(|_| LoopStopped)
    }

    /// Like [`LoopEventSender::send`], but runs the iteration on the calling thread if the event loop is idle. The
    /// caller must not hold any lock, especially the tree lock.
    pub(super) fn send_or_run_inline(&self, event: LoopEvent) -> Result<(), LoopStopped> {
        let is_next = self.shared.in_flight.load(Ordering::Acquire) == 0;
        let left = match self.shared.runner.get().filter(|_| is_next).and_then(Weak::upgrade) {
            Some(runner) => runner.try_run_inline(event),
            None => Some(event),
        };
        left.map_or(Ok(()), |event| self.send(event))
    }
}

impl LoopEventReceiver {
    /// Allows senders to run iterations of `runner` inline from now on.
    pub(super) fn enable_inline(&self, runner: Weak<dyn InlineRunner>) {
        self.shared.runner.get_or_init(|| runner);
    }

    /// Records that `events` queued events have reached the event loop, so inline events can no longer overtake them.
    pub(super) fn mark_received(&self, events: usize) {
        self.shared.in_flight.fetch_sub(events, Ordering::AcqRel);
    }
}

/// A request to the disk thread to close the current log file.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    /// Whether to start a snapshot as well.
    pub(crate) snapshot: bool,
    /// Receives the last zxid in the closed file.
    pub(crate) done: Sender<Zxid>,
}

/// An input to the event loop.
#[derive(Debug)]
pub(crate) enum LoopEvent {
    /// A client's connect request.
    Connect { conn: ConnId, request: ConnectRequest },
    /// Requests from one connection, in order. `sent_ms` is the monotonic time at which they were queued.
    Requests { requests: Vec<ReplicaRequest>, sent_ms: u64 },
    /// A client connection closed.
    Disconnected(ConnId),
    /// Zab inputs from the quorum transport, a log reader thread or the store of received snapshots.
    Peer(PeerInputBatch),
    /// All disk writes up to this sequence number are durable.
    Persisted(WriteSeq),
    /// The tree and session timeouts (in milliseconds), reloaded from disk after the write `through`.
    Reloaded { through: WriteSeq, tree: Box<DataTree>, sessions: BTreeMap<i64, i32> },
    /// Requests the session IDs, grouped by expiry time in monotonic milliseconds.
    GetSessionExpiries(oneshot::Sender<Vec<(u64, Vec<i64>)>>),
    /// The same for this member's local sessions.
    GetLocalSessionExpiries(oneshot::Sender<Vec<(u64, Vec<i64>)>>),
    /// Requests learner statistics. The reply is `None` unless this member is the leader.
    GetLearnerStats(oneshot::Sender<Option<zab::LearnerStats>>),
    /// Makes the replica probe the leader now, to find out when it has caught up.
    Probe,
    /// Passes a request from the scrub thread to the disk thread.
    Checkpoint(Checkpoint),
    /// Gives up leadership, if this member is the leader, and signals completion.
    Resign(oneshot::Sender<()>),
    /// Blocks the event loop until the channel's sender is dropped.
    Pause(Receiver<()>),
    /// Wakes the replica thread so that it recomputes its next deadline.
    Wake,
    /// Stops the replica thread.
    Stop,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// A fake event loop that is always idle and counts its iterations.
    impl InlineRunner for AtomicUsize {
        fn try_run_inline(&self, _: LoopEvent) -> Option<LoopEvent> {
            self.fetch_add(1, Ordering::Relaxed);
            None
        }
    }

    #[test]
    fn inline_event_does_not_overtake_a_queued_event() {
        let ((mailbox, inbox), iterations) = (open(), Arc::new(AtomicUsize::new(0)));
        inbox.enable_inline(Arc::<AtomicUsize>::downgrade(&iterations));
        mailbox.send(LoopEvent::Persisted(1)).unwrap();
        // Simulate the replica thread having dequeued the event while it still waits for the event loop's lock.
        inbox.queue.try_recv().unwrap();
        mailbox.send_or_run_inline(LoopEvent::Persisted(2)).unwrap();
        assert!(matches!(inbox.queue.try_recv(), Ok(LoopEvent::Persisted(2))));
        inbox.mark_received(2);
        mailbox.send_or_run_inline(LoopEvent::Persisted(3)).unwrap();
        assert_eq!((iterations.load(Ordering::Relaxed), inbox.queue.try_iter().count()), (1, 0));
        drop((iterations, inbox));
        assert!(mailbox.send_or_run_inline(LoopEvent::Persisted(4)).is_err());
    }
}
