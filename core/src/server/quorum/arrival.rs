//! What came from the network on its way to the event loop, counted against the connection it came on. It never knows what
//! is done with it.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::wire::quorum::Packet;
use crate::zab::Input;

/// What came together, and its claim on what its connection may have waiting. Drop it when it is taken off the event loop's
/// queue: until then its bytes count, and a connection that has too many of them waiting is not read from.
#[derive(Debug)]
pub struct Arrival {
    /// What happened, in this order.
    pub inputs: Vec<Input>,
    _claim: Option<OwnedSemaphorePermit>,
}

impl Arrival {
    /// Whether it is nothing but writes on their way through the ensemble.
    pub fn is_broadcast(&self) -> bool {
        use Packet::{Ack, Commit, Inform, Proposal, Request};
        self.inputs.iter().all(|input| {
            matches!(
                input,
                Input::Packet { packet: Request(_) | Proposal { .. } | Ack { .. } | Commit { .. } | Inform { .. }, .. }
            )
        })
    }

    /// Inputs that came with bytes which were claimed.
    fn claiming(inputs: Vec<Input>, claim: OwnedSemaphorePermit) -> Self {
        Arrival { inputs, _claim: Some(claim) }
    }
}

/// Something that takes no memory worth counting.
impl From<Input> for Arrival {
    fn from(input: Input) -> Self {
        Arrival { inputs: vec![input], _claim: None }
    }
}

/// Where inputs go: called from tasks of the runtime, in the order of each connection. It must not block; an unbounded channel
/// does, for the claims bound it.
pub type Inputs = Arc<dyn Fn(Arrival) + Send + Sync>;

/// The inputs of one connection.
pub(super) struct Inbox {
    inputs: Inputs,
    room: Arc<Semaphore>,
    bytes: u32,
}

impl Inbox {
    /// At most `bytes` may wait; what comes together and is larger waits alone.
    pub(super) fn new(inputs: &Inputs, bytes: u32) -> Self {
        Inbox { inputs: Arc::clone(inputs), room: Arc::new(Semaphore::new(bytes as usize)), bytes }
    }

    /// Hands on what came as `length` bytes, once there is room for it.
    pub(super) async fn put(&self, inputs: Vec<Input>, length: usize) {
        let length = u32::try_from(length).unwrap_or(u32::MAX).clamp(1, self.bytes);
        // The semaphore is never closed, so there is always a claim in the end.
        if let Ok(claim) = Arc::clone(&self.room).acquire_many_owned(length).await {
            (self.inputs)(Arrival::claiming(inputs, claim));
        }
    }
}
