//! The guard of a [`Lock`](super::Lock).

use std::ops::Deref;

use crate::common::error::Error;
use crate::guard::fence::FencedMulti;
use crate::guard::held::HeldResource;

/// A guard that holds a `Lock`.
///
/// Dropping the guard releases the lock in the background. Use [`LockGuard::release`] to wait for the result.
///
/// The guard dereferences to [`HeldResource`], which provides [`lost`](HeldResource::lost),
/// [`is_valid`](HeldResource::is_valid), [`token`](HeldResource::token) and [`run`](HeldResource::run).
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{Error, Lock};
/// let guard = Lock::acquire("/jobs/nightly").on(&client).await?;
/// let report = guard.run(async { Ok::<_, Error>("42 orders") }).await?; // cancelled if the lock is lost
/// guard.fenced().create("/report", report, CreateMode::Persistent).commit().await?; // fails if the lock is lost
/// guard.release().await?;
/// assert_eq!(client.get_data("/report").await?.0, "42 orders");
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "dropping the guard releases the lock"]
pub struct LockGuard {
    held: HeldResource,
}

impl LockGuard {
    /// See [`HeldResource::until_released`].
    pub(super) fn until_released(&self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        self.held.until_released()
    }

    pub(super) fn new(held: HeldResource) -> Self {
        LockGuard { held }
    }

    /// Releases the lock, and waits until the next waiter can acquire it.
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if the lock's znode was already gone, or if no server has
    ///   responded for so long that the session may have expired. For a durable lock, such an outage gives
    ///   `Error::Timeout`.
    /// - [`Error::Client`] if the server rejects the delete. After `NOAUTH`, it is retried in the background.
    ///
    /// # Cancel safety
    /// The release starts when this method is called. Dropping the future does not cancel it.
    pub fn release(self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        self.held.release()
    }

    /// Starts a multi that is applied only if the lock is still held.
    ///
    /// ```
    /// # use menagerie_core::{client::Version, wire::CreateMode};
    /// # use menagerie_recipes::Lock;
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// client.create("/balance", "100", CreateMode::Persistent).await?;
    /// let guard = Lock::acquire("/lock").on(&client).await?;
    /// guard.fenced().set_data("/balance", "90", Version::Any).commit().await?;
    /// # Ok(()) });
    /// ```
    pub fn fenced(&self) -> FencedMulti {
        self.held.fenced()
    }
}

impl Deref for LockGuard {
    type Target = HeldResource;

    fn deref(&self) -> &HeldResource {
        &self.held
    }
}
