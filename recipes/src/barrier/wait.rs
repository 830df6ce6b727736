//! Waiting for a barrier to be lifted.

use std::pin::Pin;
use std::time::Duration;

use menagerie_core::client::Client;
use tracing::{Instrument, debug, debug_span};

use crate::common::error::Error;
use crate::common::retry::{if_exists, until_answered};
use crate::session::ambient::{self, on_client};
use crate::session::timeout::RecipeWaitContext;

/// A builder for waiting on a barrier. Await it to wait until the barrier is lifted.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::Barrier;
/// let barrier = Barrier::at("/maintenance").on(&client);
/// barrier.raise().await?;
/// let result = barrier.wait().timeout(Duration::from_millis(10)).await;
/// assert!(result.is_err_and(|error| error.is_timeout()));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "the wait does not start until this is awaited"]
pub struct BarrierWaitBuilder {
    client: Option<Client>,
    path: String,
    timeout: Option<Duration>,
}

impl BarrierWaitBuilder {
    pub(super) fn new(client: Option<Client>, path: String) -> Self {
        BarrierWaitBuilder { client, path, timeout: None }
    }

    on_client!(client);

    /// Fails with [`Error::Timeout`] if the barrier is still up after `timeout`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    async fn wait(self) -> Result<(), Error> {
        let client = ambient::select(self.client, &self.path).await?;
        // Sync first, so that this wait sees a barrier that any client raised before the call.
        until_answered(|| client.sync(&self.path)).await?;
        // Use `getData` instead of `exists`: it sets no watch if the znode is missing.
        while let Some((_, _, watch)) = if_exists(|| client.get_data_and_watch(&self.path)).await? {
            let event = watch.changed().await;
            debug!(path = self.path, kind = ?event.kind, "barrier znode changed");
        }
        Ok(())
    }
}

impl IntoFuture for BarrierWaitBuilder {
    type Output = Result<(), Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Waits until the barrier is lifted.
    ///
    /// # Errors
    /// - [`Error::Timeout`] if the timeout elapses.
    /// - [`Error::Client`] if the server rejects a request.
    ///
    /// # Cancel safety
    /// Dropping the future leaves no watch behind.
    fn into_future(self) -> Self::IntoFuture {
        let span = debug_span!("barrier.wait", path = self.path);
        let wait_timeout = RecipeWaitContext::new("barrier", self.client.as_ref(), &self.path, self.timeout);
        Box::pin(async move { wait_timeout.apply(self.wait()).await }.instrument(span))
    }
}
