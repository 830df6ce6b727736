//! The public handle for a position in a wait queue.

use std::fmt;
use std::pin::Pin;

use super::queue::WaitQueueEntry;
use crate::common::error::Error;
use crate::guard::held::{GuardLifetimeOptions, HeldResource};

/// A position in a wait queue. Wait on it to get a guard of type `G`.
///
/// Dropping the ticket leaves the queue in the background.
///
/// ```
/// # use menagerie_recipes::Lock;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// let ticket = Lock::at("/lock").on(&client).enqueue().await?;
/// println!("{} contenders ahead of {}", ticket.position().await?, ticket.path());
/// let guard = ticket.wait().await?;
/// # drop(guard);
/// # Ok(()) });
/// ```
#[must_use = "dropping the ticket leaves the queue"]
pub struct WaitQueueTicket<G> {
    entry: WaitQueueEntry,
    acquire: WaitQueueEntryToGuardFn<G>,
}

/// A function that waits on a queue entry and converts it into a guard.
type WaitQueueEntryToGuardFn<G> =
    Box<dyn FnOnce(WaitQueueEntry) -> Pin<Box<dyn Future<Output = Result<G, Error>> + Send>> + Send + Sync>;

impl<G> WaitQueueTicket<G> {
    /// Creates a ticket that waits until no contender blocks `entry`, and then builds its guard with `make_guard`.
    pub(crate) fn new(
        entry: WaitQueueEntry,
        hold_options: GuardLifetimeOptions,
        make_guard: impl FnOnce(HeldResource) -> G + Send + Sync + 'static,
    ) -> Self {
        WaitQueueTicket::with_acquire_fn(entry, move |mut entry| async move {
            entry.wait_turn().await?;
            Ok(make_guard(entry.into_held(hold_options)))
        })
    }

    /// Creates a ticket with a custom function for waiting and acquiring, as semaphores need.
    pub(crate) fn with_acquire_fn<F>(
        entry: WaitQueueEntry,
        acquire: impl FnOnce(WaitQueueEntry) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<G, Error>> + Send + 'static,
    {
        WaitQueueTicket { entry, acquire: Box::new(|entry| Box::pin(acquire(entry))) }
    }

    /// Returns the path of the contender's znode.
    pub fn path(&self) -> &str {
        self.entry.path()
    }

    /// Returns the number of contenders ahead of this one. For a reader, the count ends at the last writer ahead of it.
    ///
    /// 0 means that this ticket can acquire the lock now or, for a semaphore, is first in line for permits.
    ///
    /// # Errors
    /// [`Error::Lost`] or [`Error::SessionExpired`] if the ticket's znode is gone.
    pub async fn position(&self) -> Result<usize, Error> {
        self.entry.position().await
    }

    /// Waits until this ticket acquires the lock or the permits, and returns the guard.
    ///
    /// # Errors
    /// [`Error::Lost`] or [`Error::SessionExpired`] as soon as the ticket's znode is known to be gone.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the queue in the background.
    pub async fn wait(self) -> Result<G, Error> {
        (self.acquire)(self.entry).await
    }

    /// Leaves the queue, and waits until the ticket's znode is deleted. If no server responds for a session timeout,
    /// returns `Ok` without confirmation, and the delete continues in the background.
    ///
    /// # Errors
    /// - [`Error::Client`] if the server rejects the delete. After `NOAUTH`, it is retried in the background.
    /// - [`Error::Timeout`] instead of an unconfirmed `Ok` if the lock is durable. Its znode may outlive the session,
    ///   so call [`reclaim`](crate::lock::LockBuilder::reclaim), and release the guard if it returns one.
    ///
    /// # Cancel safety
    /// The delete starts at the first poll. Dropping the future after that does not cancel it.
    pub async fn leave(self) -> Result<(), Error> {
        self.entry.leave().await
    }
}

impl<G> fmt::Debug for WaitQueueTicket<G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WaitQueueTicket").field("path", &self.path()).finish_non_exhaustive()
    }
}
