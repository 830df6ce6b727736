//! The naive lock: a single ephemeral znode.

use std::ops::Deref;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::Client;

use crate::common::error::Error;
use crate::guard::held::{Held, HoldOptions, with};
use crate::reliable_write::parents::Parents;
use crate::session::ambient::{self, on_client};
use crate::session::timeout::WaitTimeout;
use crate::wait_queue::exclusive::ExclusiveClaim;

/// A naive lock that consists of one ephemeral znode. The process that creates it holds the lock, and all others watch
/// it.
///
/// * **Guarantee.** There is one holder at a time. The lock is not fair: a new contender can overtake all waiters.
/// * **Cost.** Every release wakes all waiters, although only one can proceed (the herd effect). Prefer
///   [`Lock`](super::Lock), which wakes only one. This type exists for teaching, and to measure the herd effect.
/// * **Failures and cancel safety.** The same as for [`Lock`](super::Lock).
/// * **Fencing.** Only [`Held::token`]. All holders use the same znode path, so checking that path in a multi does not
///   prove which process holds the lock.
///
/// Uses the [ambient client](crate::ambient) unless another one is set with [`on`](Exclusive::on).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::lock::Exclusive;
/// let guard = Exclusive::at("/lock").on(&client).acquire().await?;
/// assert!(client.exists("/lock").await?.is_some());
/// guard.release().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct Exclusive {
    client: Option<Client>,
    path: String,
}

impl Exclusive {
    /// Returns a reusable handle for the lock whose znode is `path`.
    pub fn at(path: impl Into<String>) -> Self {
        Exclusive { client: None, path: path.into() }
    }

    on_client!(client);

    /// Acquires the lock. Returns a builder: set any options, then await it to get the guard.
    pub fn acquire(&self) -> AcquireExclusive {
        AcquireExclusive { lock: self.clone(), timeout: None, payload: Bytes::new() }
    }
}

/// A builder for acquiring an `Exclusive` lock. Await it to wait for the lock and get a guard.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::lock::Exclusive;
/// let acquire = Exclusive::at("/master").on(&client).acquire().payload("host-7");
/// let guard = acquire.timeout(Duration::from_secs(60)).await?;
/// assert!(client.get_data(guard.path()).await?.0.starts_with(b"host-7"));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "the lock is not acquired until this is awaited"]
pub struct AcquireExclusive {
    lock: Exclusive,
    timeout: Option<Duration>,
    payload: Bytes,
}

impl AcquireExclusive {
    with!(ExclusiveGuard, ExclusiveGuard::release);

    on_client!(lock.client);

    /// Fails with [`Error::Timeout`] if the lock is not acquired within `timeout`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Sets the data of the lock znode, for example to show operators which process holds it.
    ///
    /// A line with a GUID is appended to the data.
    pub fn payload(mut self, payload: impl Into<Bytes>) -> Self {
        self.payload = payload.into();
        self
    }

    async fn wait(self) -> Result<ExclusiveGuard, Error> {
        let AcquireExclusive { lock: Exclusive { client, path }, payload, .. } = self;
        let client = ambient::resolve(client, &path).await?;
        let claim = ExclusiveClaim { client, path, payload, parents: Parents::default(), counter_path: None };
        let acquired = claim.acquire(HoldOptions::new("exclusive_lock")).await?;
        Ok(ExclusiveGuard { held: acquired.held })
    }
}

impl IntoFuture for AcquireExclusive {
    type Output = Result<ExclusiveGuard, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Waits for the lock.
    ///
    /// # Cancel safety
    /// Dropping the future leaves no znode or watch behind.
    fn into_future(self) -> Self::IntoFuture {
        let wait_timeout = WaitTimeout::new("lock", self.lock.client.as_ref(), &self.lock.path, self.timeout);
        Box::pin(wait_timeout.apply(self.wait()))
    }
}

/// A guard that holds an [`Exclusive`] lock. It dereferences to [`Held`].
///
/// Dropping the guard releases the lock in the background.
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::lock::Exclusive;
/// let guard = Exclusive::at("/master").on(&client).acquire().await?;
/// // The work is cancelled if the lock is lost.
/// guard.run(async { client.create("/report", "", CreateMode::Persistent).await }).await?;
/// guard.release().await?;
/// assert!(client.exists("/master").await?.is_none());
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "dropping the guard releases the lock"]
pub struct ExclusiveGuard {
    held: Held,
}

impl ExclusiveGuard {
    /// Releases the lock, and waits until its znode is deleted. See [`LockGuard::release`](super::LockGuard::release).
    pub fn release(self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        self.held.release()
    }
}

impl Deref for ExclusiveGuard {
    type Target = Held;

    fn deref(&self) -> &Held {
        &self.held
    }
}
