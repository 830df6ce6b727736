//! The [`Lock`] entry point and its per-path handle.

use menagerie_core::client::Client;

use super::{LockBuilder, LockGuard, MultiLockBuilder};
use crate::common::error::Error;
use crate::guard::revocation_request::RevocationPayloadMode;
use crate::reliable_write::protected::LockNaming;
use crate::session::ambient::{self, on_client};
use crate::wait_queue::builder::AcquireOptions;
use crate::wait_queue::contenders::{ContenderInfo, ContenderStream, list, watch_contenders};
use crate::wait_queue::revocation::request_first;
use crate::wait_queue::ticket::WaitQueueTicket;

/// A fair, distributed mutual exclusion lock. Processes acquire it one at a time, in the order in which they asked.
///
/// * **Guarantee.** While a guard is valid, no other contender for the same path holds one.
///   [`HeldResource::valid_until`](crate::HeldResource::valid_until) describes the only exception. Each contender is an
///   ephemeral sequential znode that watches only its predecessor, so a release wakes exactly one waiter.
/// * **Failures.** If the holder dies, the lock is released when its session expires. A disconnected holder is notified
///   through [`HeldResource::lost`](crate::HeldResource::lost) before that, with the same exception. A new session does
///   not get the lock back, unless the lock is [durable](LockBuilder::durable) and its owner reclaims it.
/// * **Fencing.** Use [`LockGuard::fenced`] for writes to znodes, and
///   [`HeldResource::token`](crate::HeldResource::token) for external resources.
/// * **Cancel safety.** Dropping a future or guard at any point leaves no znode or watch behind. The exception is a
///   durable lock, whose znode stays if its session has ended or a `reclaim` is cancelled.
/// * **Layout.** Contenders are named `<path>/_c_<uuid>-lock-<sequence>`, as in Apache Curator's `InterProcessMutex`.
///   To share a lock with Kazoo's `Lock`, use [`LockBuilder::naming`]. Any other child whose name ends in ten digits,
///   even the path of a nested lock, causes [`Error::ForeignNames`].
/// * **Testing.** See [the module](super).
///
/// Uses the [ambient client](crate::ambient) by default. To use another client, add `.on(&client)`, as in
/// `Lock::acquire("/lock").on(&client)`. `Lock::at("/lock").on(&client)` returns a reusable handle.
///
/// ```
/// use menagerie_recipes::Lock;
/// # menagerie_recipes::testing::doc_example(async |_| {
/// let guard = Lock::acquire("/lock").await?;
/// println!("acquired with fencing token {}", guard.token());
/// assert!(Lock::acquire("/lock").try_acquire().await?.is_none());
/// guard.release().await?;
/// # Ok(()) });
/// ```
#[derive(Debug)]
pub struct Lock(());

impl Lock {
    /// Acquires the lock at `path`. Contenders are created as children of that znode.
    ///
    /// Returns a builder: set any options, then await it to get the guard.
    pub fn acquire(path: impl Into<String>) -> LockBuilder {
        Lock::at(path).acquire()
    }

    /// Returns a reusable handle for the lock at `path`.
    ///
    /// ```
    /// # use menagerie_core::{client::Client, embedded::Server};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = Server::start().await?;
    /// use menagerie_recipes::Lock;
    /// let client = Client::connect(server.connect_string()).await?;
    /// let lock = Lock::at("/jobs/nightly").on(&client);
    /// let guard = lock.acquire().payload("host-7").await?;
    /// assert_eq!(lock.contenders().await?[0].payload, "host-7");
    /// assert!(lock.try_acquire().await?.is_none());
    /// # Ok(())
    /// # }
    /// ```
    pub fn at(path: impl Into<String>) -> LockHandle {
        LockHandle { client: None, path: path.into(), naming: LockNaming::default() }
    }

    /// Acquires the locks at all of `paths`, or none of them. Duplicate paths are ignored.
    pub fn acquire_all(paths: impl IntoIterator<Item = impl Into<String>>) -> MultiLockBuilder {
        MultiLockBuilder::new(paths)
    }

    /// Asks the current holder to release the lock. See [`LockHandle::request_revoke`].
    pub async fn request_revoke(path: impl Into<String>, reason: &str) -> Result<Option<ContenderInfo>, Error> {
        Lock::at(path).request_revoke(reason).await
    }

    /// Returns a stream of the contender list at `path`. See [`LockHandle::watch_contenders`].
    pub async fn watch_contenders(path: impl Into<String>) -> Result<ContenderStream, Error> {
        Lock::at(path).watch_contenders().await
    }

    /// Lists the holder and the waiters of the lock at `path`. See [`LockHandle::contenders`].
    pub async fn contenders(path: impl Into<String>) -> Result<Vec<ContenderInfo>, Error> {
        Lock::at(path).contenders().await
    }
}

/// A reusable handle for the [`Lock`] at one path. Created by [`Lock::at`].
///
/// Creating a handle does not acquire the lock.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Lock;
/// let lock = Lock::at("/lock").on(&client);
/// let guard = lock.acquire().await?;
/// let other = tokio::spawn(lock.clone().acquire().into_future());
/// guard.release().await?;
/// let next = other.await??;
/// assert_eq!(lock.contenders().await?[0].path, next.path());
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct LockHandle {
    client: Option<Client>,
    path: String,
    naming: LockNaming,
}

impl LockHandle {
    on_client!(client);

    /// Sets the naming scheme for all calls through this handle. Defaults to [`LockNaming::Curator`].
    ///
    /// All users of a lock must use the same scheme.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use menagerie_recipes::{Lock, LockNaming};
    /// let lock = Lock::at("/lock").on(&client).naming(LockNaming::Kazoo);
    /// let guard = lock.acquire().await?;
    /// let holder = lock.request_revoke("maintenance").await?.ok_or("no holder")?;
    /// assert_eq!(holder.path, guard.path());
    /// # Ok(()) });
    /// ```
    pub fn naming(mut self, naming: LockNaming) -> Self {
        self.naming = naming;
        self
    }

    /// Acquires the lock. Returns a builder: set any options, then await it to get the guard.
    pub fn acquire(&self) -> LockBuilder {
        LockBuilder::new(AcquireOptions::new(self.client.clone(), self.path.clone(), "lock"), self.naming.clone())
    }

    /// Acquires the lock, runs `work`, and releases the lock. See [`LockBuilder::with`].
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |_| {
    /// use menagerie_recipes::{Error, Lock};
    /// let lock = Lock::at("/jobs/nightly");
    /// let orders = lock.with(async |guard| {
    ///     println!("token {}", guard.token());
    ///     Ok::<_, Error>(42)
    /// });
    /// assert_eq!(orders.await?, 42);
    /// assert!(lock.try_acquire().await?.is_some(), "the lock was released");
    /// # Ok(()) });
    /// ```
    pub async fn with<R, E: From<Error>>(&self, work: impl AsyncFnOnce(&LockGuard) -> Result<R, E>) -> Result<R, E> {
        self.acquire().with(work).await
    }

    /// Acquires the lock if it is free, without waiting. See [`LockBuilder::try_acquire`].
    pub async fn try_acquire(&self) -> Result<Option<LockGuard>, Error> {
        self.acquire().try_acquire().await
    }

    /// Joins the wait queue, and returns a ticket without waiting for the lock. See [`LockBuilder::enqueue`].
    pub async fn enqueue(&self) -> Result<WaitQueueTicket<LockGuard>, Error> {
        self.acquire().enqueue().await
    }

    /// Lists the lock's contenders in queue order, starting with the holder. Does not join the queue.
    pub async fn contenders(&self) -> Result<Vec<ContenderInfo>, Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        list(&client, &self.path, &self.naming).await
    }

    /// Returns a stream that yields the contender list now and after each change, with the holder first.
    ///
    /// Streams on the same client share their watches on the server.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use futures_util::StreamExt;
    /// use menagerie_recipes::Lock;
    /// let lock = Lock::at("/lock").on(&client);
    /// let mut updates = lock.watch_contenders().await?;
    /// assert!(updates.next().await.ok_or("stream ended")??.is_empty());
    /// let guard = lock.acquire().await?;
    /// assert_eq!(updates.next().await.ok_or("stream ended")??[0].path, guard.path());
    /// # Ok(()) });
    /// ```
    pub async fn watch_contenders(&self) -> Result<ContenderStream, Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        Ok(watch_contenders(client, self.path.clone(), self.naming.clone()))
    }

    /// Recovers the durable lock of `owner`, for example after a restart. See [`LockBuilder::reclaim`].
    ///
    /// The lock's payload becomes empty. To set one, call `acquire().durable(owner).payload(payload).reclaim()`.
    pub async fn reclaim(&self, owner: impl Into<String>) -> Result<Option<LockGuard>, Error> {
        self.acquire().durable(owner).reclaim().await
    }

    /// Asks the current holder to release the lock. Returns that holder, or `None` if the lock is free.
    ///
    /// The holder receives the request through [`HeldResource::revocation`](crate::HeldResource::revocation), and may
    /// ignore it unless it set [`LockBuilder::revoke_after`]. The request overwrites the holder's payload.
    ///
    /// If the holder releases before the request arrives, its successor is asked. After three such attempts, this
    /// returns the last holder, which has released without a request. The current holder has then not been asked.
    ///
    /// With an empty `reason`, the request is identical to that of Curator's `Revoker`, so Curator holders recognize
    /// it. Only this crate recognizes a request with a reason.
    pub async fn request_revoke(&self, reason: &str) -> Result<Option<ContenderInfo>, Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        request_first(&client, &self.path, &self.naming, RevocationPayloadMode::Replace, reason).await
    }
}
