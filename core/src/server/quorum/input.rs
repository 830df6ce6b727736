//! Delivers network input to the event loop, with per-connection backpressure.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::zab::ZabInput;

/// A batch of inputs from one connection, with a permit for the bytes that it occupies.
///
/// Drop the batch after taking it off the event loop's queue. Until then its bytes count against the connection's
/// limit, and a connection that has reached its limit is not read.
#[derive(Debug)]
pub(crate) struct PeerInputBatch {
    /// The inputs, in order of arrival.
    pub(crate) inputs: Vec<ZabInput>,
    _permit: Option<OwnedSemaphorePermit>,
}

/// Wraps an input that is too small to count against a connection's limit.
impl From<ZabInput> for PeerInputBatch {
    fn from(input: ZabInput) -> Self {
        PeerInputBatch { inputs: vec![input], _permit: None }
    }
}

/// Callback that delivers input batches to the event loop. Called from runtime tasks, in order per connection.
///
/// It must not block. An unbounded channel is sufficient, because the permits bound the queued bytes.
pub(crate) type PeerInputSink = Arc<dyn Fn(PeerInputBatch) + Send + Sync>;

/// Sends the inputs from one peer connection to the event loop. It waits while too many bytes from that connection are
/// still queued, which applies backpressure to the peer.
pub(super) struct BoundedPeerInputSender {
    inputs: PeerInputSink,
    budget: Arc<Semaphore>,
    bytes: u32,
}

impl BoundedPeerInputSender {
    /// Creates a sender that queues at most `bytes`. A larger batch is admitted once nothing else is queued.
    pub(super) fn new(inputs: &PeerInputSink, bytes: u32) -> Self {
        BoundedPeerInputSender { inputs: Arc::clone(inputs), budget: Arc::new(Semaphore::new(bytes as usize)), bytes }
    }

    /// Waits until `length` bytes of the limit are free, then delivers `inputs`.
    pub(super) async fn send(&self, inputs: Vec<ZabInput>, length: usize) {
        let length = u32::try_from(length).unwrap_or(u32::MAX).clamp(1, self.bytes);
        // The semaphore is never closed, so acquiring cannot fail.
        if let Ok(permit) = Arc::clone(&self.budget).acquire_many_owned(length).await {
            (self.inputs)(PeerInputBatch { inputs, _permit: Some(permit) });
        }
    }
}
