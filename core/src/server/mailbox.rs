//! The channel to the event loop.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};

use tokio::sync::{Notify, oneshot};

use crate::replica::{ConnId, ReplicaClientRequest};
use crate::server::quorum::PeerInputBatch;
use crate::state::tree::DataTree;
use crate::wire::Zxid;
use crate::wire::proto::ConnectRequest;
use crate::zab::{self, DiskWriteSeq};

/// Error indicating that the event loop has stopped or must stop.
#[derive(Debug)]
pub(super) struct EventLoopStoppedError;

/// The sending half of the event channel. Client events are processed in the order of sending, and so are all other
/// events, but the latter may overtake client events.
#[derive(Clone)]
pub(super) struct EventLoopInputSender {
    queue: Sender<EventLoopInput>,
    sent: Arc<Notify>,
}

/// The receiving half of the event channel.
pub(super) struct EventLoopInputReceiver {
    pub(super) queue: Receiver<EventLoopInput>,
    /// Notified after each event that is added to `queue`.
    pub(super) sent: Arc<Notify>,
}

/// Creates an event channel.
pub(super) fn open() -> (EventLoopInputSender, EventLoopInputReceiver) {
    let ((sender, receiver), sent) = (mpsc::channel(), Arc::default());
    (EventLoopInputSender { queue: sender, sent: Arc::clone(&sent) }, EventLoopInputReceiver { queue: receiver, sent })
}

impl EventLoopInputSender {
    /// Queues an event and schedules the event loop.
    pub(super) fn send(&self, event: EventLoopInput) -> Result<(), EventLoopStoppedError> {
        self.queue.send(event).map_err(|_| EventLoopStoppedError)?;
        self.sent.notify_one();
        Ok(())
    }
}

/// A request to the disk thread to close the current log file, and optionally to start a snapshot.
#[derive(Debug)]
pub(crate) struct LogRollRequest {
    /// Whether to start a snapshot as well.
    pub(crate) snapshot: bool,
    /// Receives the last zxid in the closed file.
    pub(crate) done: Sender<Zxid>,
}

/// An input to the event loop.
#[derive(Debug)]
pub(crate) enum EventLoopInput {
    /// A client's connect request.
    Connect { conn: ConnId, request: ConnectRequest },
    /// Requests from one connection, in order. `sent_ms` is the monotonic time at which they were queued.
    Requests { requests: Vec<ReplicaClientRequest>, sent_ms: u64 },
    /// A client connection closed.
    Disconnected(ConnId),
    /// Zab inputs from the quorum transport, a log reader thread or the store of received snapshots.
    Peer(PeerInputBatch),
    /// All disk writes up to this sequence number are durable.
    Persisted(DiskWriteSeq),
    /// The tree and session timeouts (in milliseconds), reloaded from disk after the write `through`.
    Reloaded { through: DiskWriteSeq, tree: Box<DataTree>, sessions: BTreeMap<i64, i32> },
    /// Requests the session IDs, grouped by expiry time in monotonic milliseconds.
    GetSessionExpiries(oneshot::Sender<Vec<(u64, Vec<i64>)>>),
    /// Requests the IDs of this member's local sessions, grouped by expiry time in monotonic milliseconds.
    GetLocalSessionExpiries(oneshot::Sender<Vec<(u64, Vec<i64>)>>),
    /// Requests learner statistics. The reply is `None` unless this member is the leader.
    GetLearnerStats(oneshot::Sender<Option<zab::AggregateLearnerStats>>),
    /// Makes the replica probe the leader now, to find out when it has caught up.
    Probe,
    /// Passes a request to roll the log, from the scrub thread or an operator action, to the disk thread.
    Checkpoint(LogRollRequest),
    /// Begins a graceful stop: gives up leadership, if this member is the leader, and signals completion. The member
    /// does not rejoin the ensemble afterwards.
    Resign(oneshot::Sender<()>),
    /// Blocks the event loop until the channel's sender is dropped. A message on the channel stops the loop instead.
    Pause(Receiver<()>),
    /// Stops the event loop.
    Stop,
}
