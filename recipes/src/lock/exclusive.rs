//! The naive lock: a single ephemeral znode.

use std::ops::Deref;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::Client;

use crate::common::error::Error;
use crate::guard::held::{GuardLifetimeOptions, HeldResource, with};
use crate::guard::revocation_request::check_payload;
use crate::reliable_write::parents::MissingParentPolicy;
use crate::session::ambient::{self, on_client};
use crate::session::timeout::RecipeWaitContext;
use crate::wait_queue::exclusive::EphemeralNodeClaimParams;

/// A naive lock that consists of one ephemeral znode. The process that creates it holds the lock, and all others watch
/// it.
///
/// * **Guarantee.** There is one holder at a time. The lock is not fair: a new contender can overtake all waiters.
/// * **Cost.** Every release wakes all waiters, although only one can proceed (the herd effect). Prefer
///   [`Lock`](super::Lock), which wakes only one. This type exists for teaching, and to measure the herd effect.
/// * **Failures and cancel safety.** As for [`Lock`](super::Lock), with two exceptions that follow from the shared
///   path. If another client deletes the znode and acquires the lock just while the old holder releases it, the release
///   can delete the new holder's znode; the new holder then reports a loss. If another client overwrites the znode's
///   data while the reply to its create is lost, the contender waits behind its own znode until that is deleted.
/// * **Fencing.** Only [`HeldResource::token`]. All holders use the same znode path, so checking that path in a multi
///   does not prove which process holds the lock.
///
/// Uses the [ambient client](crate::ambient) unless another one is set with [`on`](ExclusiveLock::on).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::lock::ExclusiveLock;
/// let guard = ExclusiveLock::at("/lock").on(&client).acquire().await?;
/// assert!(client.exists("/lock").await?.is_some());
/// guard.release().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct ExclusiveLock {
    client: Option<Client>,
    path: String,
}

impl ExclusiveLock {
    /// Returns a reusable handle for the lock whose znode is `path`.
    pub fn at(path: impl Into<String>) -> Self {
        ExclusiveLock { client: None, path: path.into() }
    }

    on_client!(client);

    /// Acquires the lock. Returns a builder: set any options, then await it to get the guard.
    pub fn acquire(&self) -> ExclusiveLockBuilder {
        ExclusiveLockBuilder { lock: self.clone(), timeout: None, payload: Bytes::new() }
    }
}

/// A builder for acquiring an `ExclusiveLock`. Await it to wait for the lock and get a guard.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::lock::ExclusiveLock;
/// let acquire = ExclusiveLock::at("/master").on(&client).acquire().payload("host-7");
/// let guard = acquire.timeout(Duration::from_secs(60)).await?;
/// assert!(client.get_data(guard.path()).await?.0.starts_with(b"host-7"));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "the lock is not acquired until this is awaited"]
pub struct ExclusiveLockBuilder {
    lock: ExclusiveLock,
    timeout: Option<Duration>,
    payload: Bytes,
}

impl ExclusiveLockBuilder {
    with!(ExclusiveLockGuard, ExclusiveLockGuard::release);

    on_client!(lock.client);

    /// Fails with [`Error::Timeout`] if the lock is not acquired within `timeout`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Sets the data of the lock znode, for example to show operators which process holds it.
    ///
    /// A line with a GUID is appended to the data.
    /// Acquiring fails if the data is [too large](crate::Error#oversized-writes), starts with
    /// `__DURABLE__`, or contains the line `__REVOKE__`.
    pub fn payload(mut self, payload: impl Into<Bytes>) -> Self {
        self.payload = payload.into();
        self
    }

    async fn wait(self) -> Result<ExclusiveLockGuard, Error> {
        let ExclusiveLockBuilder { lock: ExclusiveLock { client, path }, payload, .. } = self;
        check_payload(&path, &payload)?;
        let client = ambient::select(client, &path).await?;
        let claim = EphemeralNodeClaimParams::new(client, path, payload, MissingParentPolicy::default());
        let acquired = claim.acquire_across_sessions(GuardLifetimeOptions::new("exclusive_lock")).await?;
        Ok(ExclusiveLockGuard { held: acquired.held })
    }
}

impl IntoFuture for ExclusiveLockBuilder {
    type Output = Result<ExclusiveLockGuard, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Waits for the lock.
    ///
    /// # Cancel safety
    /// Dropping the future leaves no znode or watch behind.
    fn into_future(self) -> Self::IntoFuture {
        let wait_timeout = RecipeWaitContext::new("lock", self.lock.client.as_ref(), &self.lock.path, self.timeout);
        Box::pin(wait_timeout.apply(self.wait()))
    }
}

/// A guard that holds an [`ExclusiveLock`]. It dereferences to [`HeldResource`].
///
/// Dropping the guard releases the lock in the background.
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::lock::ExclusiveLock;
/// let guard = ExclusiveLock::at("/master").on(&client).acquire().await?;
/// // The work is cancelled if the lock is lost.
/// guard.run(async { client.create("/report", "", CreateMode::Persistent).await }).await?;
/// guard.release().await?;
/// assert!(client.exists("/master").await?.is_none());
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "dropping the guard releases the lock"]
pub struct ExclusiveLockGuard {
    held: HeldResource,
}

impl ExclusiveLockGuard {
    /// Releases the lock, and waits until its znode is deleted. See [`LockGuard::release`](super::LockGuard::release).
    pub fn release(self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        self.held.release()
    }
}

impl Deref for ExclusiveLockGuard {
    type Target = HeldResource;

    fn deref(&self) -> &HeldResource {
        &self.held
    }
}
