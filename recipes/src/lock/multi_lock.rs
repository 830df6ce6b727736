//! Acquiring several locks together without deadlock.

use std::ops::Deref;
use std::pin::Pin;

use futures_util::future::select_all;
use tracing::{Instrument, debug, debug_span};

use super::{LockBuilder, LockGuard};
use crate::common::error::{Error, GuardLossReason};
use crate::common::paths::check_path;
use crate::common::retry::Backoff;
use crate::guard::fence::FencedMulti;
use crate::guard::held::with;
use crate::reliable_write::protected::LockNaming;
use crate::session::ambient;
use crate::session::binding::across_sessions;
use crate::wait_queue::builder::{AcquireOptions, options};

/// The builder returned by [`Lock::acquire_all`](super::Lock::acquire_all). Await it to acquire all of the locks, or
/// none.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::Lock;
/// let guards = Lock::acquire_all(["/account/b", "/account/a"]).on(&client).timeout(Duration::from_secs(60)).await?;
/// assert!(guards[0].path().starts_with("/account/a/"));
/// guards.release().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "the locks are not acquired until this is awaited"]
pub struct MultiLockBuilder {
    /// The options for every lock. `options.path` is used only in messages.
    options: AcquireOptions,
    /// The lock paths, in acquisition order.
    paths: Vec<String>,
    naming: LockNaming,
}

impl MultiLockBuilder {
    with!(MultiLockGuard, MultiLockGuard::release);

    options!();

    pub(super) fn new(paths: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut paths: Vec<String> = paths.into_iter().map(Into::into).collect();
        // Every process acquires locks in sorted order, which rules out circular waits.
        paths.sort_unstable();
        paths.dedup();
        let options = AcquireOptions::new(None, paths.join(", "), "lock");
        MultiLockBuilder { options, paths, naming: LockNaming::default() }
    }

    /// Sets the naming scheme for the locks' znodes. Defaults to [`LockNaming::Curator`].
    ///
    /// All users of a lock must use the same scheme.
    pub fn naming(mut self, naming: LockNaming) -> Self {
        self.naming = naming;
        self
    }

    async fn wait(self) -> Result<MultiLockGuard, Error> {
        if self.paths.is_empty() {
            return Err(Error::Invalid("`acquire_all` needs at least one path".to_owned()));
        }
        if self.options.hold_options.lease.is_some_and(|lease| lease.is_zero()) {
            return Err(Error::Invalid(format!("{}: `acquire_all` needs a lease longer than zero", self.options.path)));
        }
        for path in &self.paths {
            check_path(path)?;
        }
        let client = ambient::select(self.options.client.clone(), &self.paths[0]).await?;
        across_sessions(&client, |session| self.clone().on(&session).wait_in_session()).await
    }

    /// Acquires all locks in one session, so that its expiry loses them together.
    async fn wait_in_session(self) -> Result<MultiLockGuard, Error> {
        let mut backoff = Backoff::new();
        loop {
            if let Some(held) = self.acquire_in_order().await? {
                return Ok(held);
            }
            // One lock was lost before all were acquired. Back off, because that may happen on every attempt, for
            // example if the lease is too short.
            backoff.pause().await;
        }
    }

    /// Acquires the locks in order. If one is lost before all are held, releases the rest and returns `None`, because
    /// the new holder of the lost lock may be waiting for them.
    async fn acquire_in_order(&self) -> Result<Option<MultiLockGuard>, Error> {
        let mut held = MultiLockGuard { guards: Vec::with_capacity(self.paths.len()) };
        for path in &self.paths {
            let options = AcquireOptions { path: path.clone(), ..self.options.clone() };
            let next = LockBuilder::new(options, self.naming.clone()).wait();
            let guard = if held.is_empty() {
                next.await?
            } else {
                tokio::select! {
                    biased;
                    loss = held.lost() => {
                        debug!(waited_for = path, %loss, "an earlier lock was lost while waiting; starting over");
                        break;
                    }
                    guard = next => guard?,
                }
            };
            held.guards.push(guard);
        }
        if held.len() == self.paths.len() && held.is_valid() {
            return Ok(Some(held));
        }
        let mut confirmations = Vec::new();
        while let Some(guard) = held.guards.pop() {
            guard.check_watch()?;
            // If the znode cannot be deleted, the next attempt would wait behind it, possibly forever.
            let confirmed = guard.until_released();
            if let Err(error @ Error::Client(_)) = guard.release().await {
                return Err(error);
            }
            confirmations.push(confirmed);
        }
        for confirmed in confirmations {
            confirmed.await?;
        }
        Ok(None)
    }
}

impl IntoFuture for MultiLockBuilder {
    type Output = Result<MultiLockGuard, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Acquires the locks one at a time, in path order. The timeout covers all of them.
    ///
    /// If a lock is lost before all are held, releases the others and starts over. On the first error, releases the
    /// locks acquired so far in reverse order. If the server rejects a release, or refuses to watch a lock's znode,
    /// fails instead of starting over. If an ACL denies the delete of the znode with which it was waiting for the next
    /// lock, it logs a warning, and waits behind that znode until the ACL allows the delete.
    ///
    /// Each lock's [lease](MultiLockBuilder::lease) starts when that lock is acquired. A lease that is shorter than the
    /// time to acquire the remaining locks makes every attempt start over. A zero lease fails with [`Error::Invalid`].
    ///
    /// # Cancel safety
    /// Dropping the future releases the locks acquired so far, in reverse order.
    fn into_future(self) -> Self::IntoFuture {
        let span = debug_span!("lock.acquire_all", paths = self.options.path);
        let wait_timeout = self.options.wait_timeout();
        Box::pin(wait_timeout.apply(self.wait()).instrument(span))
    }
}

/// A guard that holds several locks. It dereferences to a slice with one guard per path, in path order.
///
/// Dropping it releases the locks in the background, in reverse order.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Lock;
/// let guards = Lock::acquire_all(["/a", "/b"]).on(&client).await?;
/// assert!(guards.is_valid() && guards.len() == 2);
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "dropping the guards releases the locks"]
pub struct MultiLockGuard {
    guards: Vec<LockGuard>,
}

impl MultiLockGuard {
    /// Releases the locks one at a time, in reverse order, and waits until all are released.
    ///
    /// # Errors
    /// Returns the first error, but still releases the remaining locks. See [`LockGuard::release`].
    ///
    /// # Cancel safety
    /// Dropping the future releases the remaining locks in the background.
    pub async fn release(mut self) -> Result<(), Error> {
        let mut outcome = Ok(());
        while let Some(guard) = self.guards.pop() {
            outcome = outcome.and(guard.release().await);
        }
        outcome
    }

    /// Returns a future that resolves when any of the locks is lost. See
    /// [`HeldResource::lost`](crate::HeldResource::lost).
    pub fn lost(&self) -> impl Future<Output = GuardLossReason> + Send + Sync + use<> {
        let first = select_all(self.guards.iter().map(|guard| guard.lost()));
        async move { first.await.0 }
    }

    /// Returns `true` if all locks are still held, as far as the client knows. See
    /// [`HeldResource::is_valid`](crate::HeldResource::is_valid).
    pub fn is_valid(&self) -> bool {
        self.guards.iter().all(|guard| guard.is_valid())
    }

    /// Returns the guards' znode paths as one string, for error messages.
    fn path(&self) -> String {
        self.guards.iter().map(|guard| guard.path()).collect::<Vec<_>>().join(", ")
    }

    /// Starts a multi that is applied only if all locks are still held.
    pub fn fenced(&self) -> FencedMulti {
        // `guards` is never empty, because `MultiLockBuilder` rejects an empty list of paths.
        FencedMulti::new(self.guards[0].client(), self.guards.iter().map(|guard| guard.path()))
    }
}

impl Deref for MultiLockGuard {
    type Target = [LockGuard];

    fn deref(&self) -> &[LockGuard] {
        &self.guards
    }
}

impl Drop for MultiLockGuard {
    fn drop(&mut self) {
        while self.guards.pop().is_some() {}
    }
}
