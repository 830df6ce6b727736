//! A barrier that stays up for the lifetime of a guard.

use std::ops::Deref;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::Client;
use tracing::{Instrument, debug_span};

use crate::common::error::Error;
use crate::guard::held::{GuardLifetimeOptions, HeldResource, with};
use crate::reliable_write::parents::{MissingParentPolicy, parents_and_timeout};
use crate::session::ambient::{self, on_client};
use crate::session::timeout::RecipeWaitContext;
use crate::wait_queue::exclusive::EphemeralNodeClaimParams;

/// A builder for holding a barrier. Await it to raise the barrier and get a guard.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Barrier;
/// let guard = Barrier::hold("/maintenance").on(&client).payload("held by host-7").await?;
/// assert!(client.get_data(guard.path()).await?.0.starts_with(b"held by host-7"));
/// guard.lift().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "the barrier is not raised until this is awaited"]
pub struct BarrierHoldBuilder {
    client: Option<Client>,
    path: String,
    payload: Bytes,
    parents: MissingParentPolicy,
    timeout: Option<Duration>,
}

impl BarrierHoldBuilder {
    with!(BarrierGuard, BarrierGuard::lift);

    pub(super) fn new(client: Option<Client>, path: String) -> Self {
        BarrierHoldBuilder {
            client,
            path,
            payload: Bytes::new(),
            parents: MissingParentPolicy::default(),
            timeout: None,
        }
    }

    /// Sets the data of the barrier znode, for example to show operators which process holds it.
    ///
    /// A line with a GUID is appended to the data.
    pub fn payload(mut self, payload: impl Into<Bytes>) -> Self {
        self.payload = payload.into();
        self
    }

    on_client!(client);

    parents_and_timeout!();

    async fn hold(self) -> Result<BarrierGuard, Error> {
        let client = ambient::select(self.client, &self.path).await?;
        let BarrierHoldBuilder { path, payload, parents, .. } = self;
        // The barrier is up as long as its znode exists, so a disconnect alone is not a loss.
        let hold_options = GuardLifetimeOptions::until_expiry("barrier");
        let claim = EphemeralNodeClaimParams::new(client, path, payload, parents);
        Ok(BarrierGuard { held: claim.acquire_across_sessions(hold_options).await?.held })
    }
}

impl IntoFuture for BarrierHoldBuilder {
    type Output = Result<BarrierGuard, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Raises the barrier. If the barrier is already up, first waits until it is lifted, so that each guard owns its
    /// own znode.
    ///
    /// The request is retried after a lost reply. If another client lifts the barrier before this call returns, the
    /// retry may therefore raise it again.
    ///
    /// # Errors
    /// - [`Error::Timeout`] if the timeout elapses.
    /// - [`Error::Client`] if the server rejects a request.
    /// - [`Error::Client`] or [`Error::Indeterminate`] if the payload is [too large](Error#oversized-writes).
    ///
    /// # Cancel safety
    /// Dropping the future leaves no znode or watch behind.
    fn into_future(self) -> Self::IntoFuture {
        let span = debug_span!("barrier.hold", path = self.path);
        let wait_timeout = RecipeWaitContext::new("barrier", self.client.as_ref(), &self.path, self.timeout);
        Box::pin(async move { wait_timeout.apply(self.hold()).await }.instrument(span))
    }
}

/// A guard that keeps a barrier up.
///
/// Dropping the guard lifts the barrier in the background. Use [`BarrierGuard::lift`] to wait for the result.
///
/// The guard dereferences to [`HeldResource`]. Its [`lost`](HeldResource::lost) future resolves when the barrier is, or
/// may be, no longer up.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{Barrier, GuardLossReason};
/// let guard = Barrier::hold("/maintenance").on(&client).await?;
/// assert!(client.exists(guard.path()).await?.is_some(), "the barrier is up");
/// let lost = guard.lost(); // for work that must stop if the barrier goes down
/// guard.lift().await?;
/// assert_eq!(lost.await, GuardLossReason::Released);
/// assert!(client.exists("/maintenance").await?.is_none());
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "dropping the guard lifts the barrier"]
pub struct BarrierGuard {
    held: HeldResource,
}

impl BarrierGuard {
    /// Lifts the barrier and waits until its znode is deleted.
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if the barrier was no longer up, or if no server has responded
    ///   for so long that the session may have expired.
    /// - [`Error::Client`] if the server rejects the delete.
    ///
    /// # Cancel safety
    /// The delete starts when this method is called. Dropping the future does not cancel it.
    pub fn lift(self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        self.held.release()
    }
}

impl Deref for BarrierGuard {
    type Target = HeldResource;

    fn deref(&self) -> &HeldResource {
        &self.held
    }
}
