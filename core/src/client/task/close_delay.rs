//! Lets cleanup work finish before a client closes or its threads stop.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// The longest time for which [`ClientCloseDelayGuard`] guards can postpone a close.
pub(crate) const MAX_CLOSE_DELAY: Duration = Duration::from_secs(5);

/// A guard that postpones the closing of a client. See [`Client::delay_close`](crate::client::Client::delay_close).
#[derive(Debug)]
#[must_use = "the delay ends when this is dropped"]
pub struct ClientCloseDelayGuard {
    _receivers: Vec<watch::Receiver<()>>,
}

/// Counts the live `ClientCloseDelayGuard` values of one client, or of all clients that share their threads. Clones
/// share the count.
#[derive(Debug, Clone, Default)]
pub(crate) struct CloseDelayGuardCounter {
    /// A channel that is used only for counting: each guard holds one of its receivers.
    guards: watch::Sender<()>,
    /// When to stop waiting for the guards. The first call to `wait` sets it, and later calls share it.
    deadline: Arc<OnceLock<Instant>>,
}

impl ClientCloseDelayGuard {
    /// Returns a guard that counts in each of `counters`.
    pub(crate) fn new<'a>(counters: impl IntoIterator<Item = &'a CloseDelayGuardCounter>) -> Self {
        ClientCloseDelayGuard { _receivers: counters.into_iter().map(|counter| counter.guards.subscribe()).collect() }
    }
}

impl CloseDelayGuardCounter {
    pub(crate) fn is_empty(&self) -> bool {
        self.guards.is_closed()
    }

    /// Waits until no guard is left, or until [`MAX_CLOSE_DELAY`] has passed since the first wait began.
    pub(crate) async fn wait(&self) {
        let deadline = *self.deadline.get_or_init(|| Instant::now() + MAX_CLOSE_DELAY);
        if tokio::time::timeout_at(deadline, self.guards.closed()).await.is_err() {
            tracing::warn!(
                pending = self.guards.receiver_count(),
                "closing with unfinished cleanup; znodes may remain"
            );
        }
    }
}
