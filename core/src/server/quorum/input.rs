//! Delivers network input to the event loop, with per-connection backpressure.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::wire::quorum::Packet;
use crate::zab::Input;

/// A batch of inputs from one connection, with a permit for the bytes that it occupies.
///
/// Drop the batch after taking it off the event loop's queue. Until then its bytes count against the connection's
/// limit, and a connection that has reached its limit is not read.
#[derive(Debug)]
pub(crate) struct InputBatch {
    /// The inputs, in order of arrival.
    pub(crate) inputs: Vec<Input>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl InputBatch {
    /// Returns true if the batch contains only broadcast packets: forwarded requests, proposals, ACKs and commits.
    pub(crate) fn is_broadcast(&self) -> bool {
        use Packet::{Ack, Commit, Inform, Proposal, Request};
        self.inputs.iter().all(|input| {
            matches!(
                input,
                Input::Packet { packet: Request(_) | Proposal { .. } | Ack { .. } | Commit { .. } | Inform { .. }, .. }
            )
        })
    }
}

/// Wraps an input that is too small to count against a connection's limit.
impl From<Input> for InputBatch {
    fn from(input: Input) -> Self {
        InputBatch { inputs: vec![input], _permit: None }
    }
}

/// Callback that delivers input batches to the event loop. Called from runtime tasks, in order per connection.
///
/// It must not block. An unbounded channel is sufficient, because the permits bound the queued bytes.
pub(crate) type InputSink = Arc<dyn Fn(InputBatch) + Send + Sync>;

/// The path from one connection to the event loop, with a limit on queued bytes.
pub(super) struct InputSender {
    inputs: InputSink,
    budget: Arc<Semaphore>,
    bytes: u32,
}

impl InputSender {
    /// Creates a sender that queues at most `bytes`. A larger batch is admitted once nothing else is queued.
    pub(super) fn new(inputs: &InputSink, bytes: u32) -> Self {
        InputSender { inputs: Arc::clone(inputs), budget: Arc::new(Semaphore::new(bytes as usize)), bytes }
    }

    /// Waits until `length` bytes of the limit are free, then delivers `inputs`.
    pub(super) async fn send(&self, inputs: Vec<Input>, length: usize) {
        let length = u32::try_from(length).unwrap_or(u32::MAX).clamp(1, self.bytes);
        // The semaphore is never closed, so acquiring cannot fail.
        if let Ok(permit) = Arc::clone(&self.budget).acquire_many_owned(length).await {
            (self.inputs)(InputBatch { inputs, _permit: Some(permit) });
        }
    }
}
