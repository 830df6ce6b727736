//! The builder for acquiring a [`Lock`](super::Lock).

use std::pin::Pin;

use tracing::field::Empty;
use tracing::{Instrument, debug_span};

use super::LockGuard;
use crate::common::error::Error;
use crate::guard::held::with;
use crate::reliable_write::protected::LockNaming;
use crate::wait_queue::builder::{AcquireOptions, options};
use crate::wait_queue::ticket::WaitQueueTicket;

/// A builder for acquiring a lock. Await it to wait for the lock and get a guard.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::Lock;
/// let acquire = Lock::acquire("/lock").on(&client).payload("host-7").timeout(Duration::from_secs(60));
/// let guard = acquire.clone().await?;
/// assert!(acquire.try_acquire().await?.is_none());
/// guard.release().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "the lock is not acquired until this is awaited"]
pub struct LockBuilder {
    pub(super) options: AcquireOptions,
    pub(super) naming: LockNaming,
    /// The owner's name if the lock is durable.
    pub(super) owner: Option<String>,
}

impl LockBuilder {
    options!();

    with!(LockGuard, LockGuard::release);

    pub(super) fn new(options: AcquireOptions, naming: LockNaming) -> Self {
        LockBuilder { options, naming, owner: None }
    }

    /// Sets the naming scheme for the lock's znodes. Defaults to [`LockNaming::Curator`].
    ///
    /// All users of a lock must use the same scheme.
    pub fn naming(mut self, naming: LockNaming) -> Self {
        self.naming = naming;
        self
    }

    /// Acquires the lock if it has no holder and no waiters. Otherwise returns `None` and leaves no znode behind.
    ///
    /// Does not wait for other contenders. The timeout still limits the requests to the server.
    ///
    /// # Errors
    /// Besides timeouts and other rejected requests, this fails with [`Error::Client`] (`NOAUTH`) if the ACL of the
    /// lock's path allows creating children but not deleting them. The contender's znode then blocks later contenders
    /// until the ACL is repaired or the session ends.
    ///
    /// After any error, the znode of a [durable](LockBuilder::durable) lock may remain in the queue and outlive the
    /// session. Call [`LockBuilder::reclaim`], and release the guard if it returns one.
    pub async fn try_acquire(self) -> Result<Option<LockGuard>, Error> {
        let options = self.effective_options()?;
        let held = options.wait_timeout().apply(options.try_now(self.naming)).await?;
        Ok(held.map(LockGuard::new))
    }

    /// Joins the wait queue, and returns a ticket without waiting for the lock.
    ///
    /// Use the ticket to check the position in the queue before waiting. The timeout applies to joining the queue only.
    ///
    /// ```
    /// # use menagerie_recipes::Lock;
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// let lock = Lock::at("/lock").on(&client);
    /// let first = lock.acquire().await?;
    /// let ticket = lock.enqueue().await?;
    /// assert_eq!(ticket.position().await?, 1);
    /// first.release().await?;
    /// let second = ticket.wait().await?;
    /// # drop(second);
    /// # Ok(()) });
    /// ```
    pub async fn enqueue(self) -> Result<WaitQueueTicket<LockGuard>, Error> {
        let options = self.effective_options()?;
        let entry = options.wait_timeout().apply(options.enqueue(self.naming)).await?;
        Ok(WaitQueueTicket::new(entry, options.hold_options, LockGuard::new))
    }

    /// Waits for the lock without applying the timeout.
    pub(super) async fn wait(self) -> Result<LockGuard, Error> {
        self.effective_options()?.wait(self.naming).await.map(LockGuard::new)
    }
}

impl IntoFuture for LockBuilder {
    type Output = Result<LockGuard, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Joins the wait queue and waits for the lock.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the queue in the background.
    fn into_future(self) -> Self::IntoFuture {
        let (guid, seq, ahead, predecessor) = (Empty, Empty, Empty, Empty);
        let span = debug_span!("lock.acquire", path = self.options.path, guid, seq, ahead, predecessor);
        let wait_timeout = self.options.wait_timeout();
        Box::pin(wait_timeout.apply(self.wait()).instrument(span))
    }
}
