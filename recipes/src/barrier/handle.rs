//! The [`Barrier`] entry point and its per-path handle.

use menagerie_core::client::{Client, Version};
use menagerie_core::wire::{CreateMode, Zxid, path};

use super::{BarrierHoldBuilder, BarrierWaitBuilder};
use crate::common::error::Error;
use crate::common::retry::{self, until_answered};
use crate::reliable_write::cleanup;
use crate::reliable_write::parents::{self, MissingParentPolicy};
use crate::session::ambient::{self, on_client};
use crate::session::outage::ShutdownOutageTimeout;

/// A barrier that blocks waiting processes until it is lifted. See [the module](crate::barrier) for its guarantees.
///
/// Uses the [ambient client](crate::ambient) by default. To use another client, add `.on(&client)`, as in
/// `Barrier::wait("/gate").on(&client)`. `Barrier::at("/gate").on(&client)` returns a reusable handle.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use menagerie_recipes::Barrier;
/// Barrier::raise("/maintenance").await?; // stays up even after this process exits
/// let waiter = tokio::spawn(async { Barrier::wait("/maintenance").await });
/// assert!(Barrier::lift("/maintenance").await?, "the barrier was up");
/// waiter.await??;
/// assert!(!Barrier::lift("/maintenance").await?, "the barrier is already lifted");
/// # Ok(()) });
/// ```
#[derive(Debug)]
pub struct Barrier(());

impl Barrier {
    /// Waits until there is no barrier at `path`. Returns a builder: set any options, then await it.
    pub fn wait(path: impl Into<String>) -> BarrierWaitBuilder {
        Barrier::at(path).wait()
    }

    /// Raises a barrier at `path` that stays up while the returned guard and this session are alive.
    ///
    /// Returns a builder: set any options, then await it to get the guard.
    pub fn hold(path: impl Into<String>) -> BarrierHoldBuilder {
        Barrier::at(path).hold()
    }

    /// Raises a barrier at `path` that stays up until it is lifted. See [`BarrierHandle::raise`].
    pub async fn raise(path: impl Into<String>) -> Result<(), Error> {
        Barrier::at(path).raise().await
    }

    /// Lifts the barrier at `path`. See [`BarrierHandle::lift`].
    pub async fn lift(path: impl Into<String>) -> Result<bool, Error> {
        Barrier::at(path).lift().await
    }

    /// Returns a reusable handle for the barrier at `path`.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use menagerie_recipes::Barrier;
    /// let barrier = Barrier::at("/start").on(&client);
    /// barrier.raise().await?;
    /// assert!(barrier.lift().await?);
    /// barrier.wait().await?;
    /// # Ok(()) });
    /// ```
    pub fn at(path: impl Into<String>) -> BarrierHandle {
        BarrierHandle { client: None, path: path.into() }
    }
}

/// A reusable handle for the [`Barrier`] at one path. Created by [`Barrier::at`].
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{Barrier, GuardLossReason};
/// let gate = Barrier::at("/gate").on(&client);
/// let guard = gate.hold().await?;
/// gate.lift().await?; // any client may lift the barrier
/// assert_eq!(guard.lost().await, GuardLossReason::NodeDeleted);
/// gate.wait().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct BarrierHandle {
    client: Option<Client>,
    path: String,
}

impl BarrierHandle {
    on_client!(client);

    /// Waits until the barrier is lifted. Returns a builder: set any options, then await it.
    pub fn wait(&self) -> BarrierWaitBuilder {
        BarrierWaitBuilder::new(self.client.clone(), self.path.clone())
    }

    /// Raises a barrier that stays up while the returned guard and this session are alive.
    ///
    /// Returns a builder: set any options, then await it to get the guard.
    pub fn hold(&self) -> BarrierHoldBuilder {
        BarrierHoldBuilder::new(self.client.clone(), self.path.clone())
    }

    /// Raises a barrier that stays up until it is lifted, even after this session or process ends.
    ///
    /// Also succeeds if the barrier is already up. If a process holds it through a guard, this call changes nothing,
    /// and the barrier still ends with that guard or its session.
    ///
    /// The request is retried after a lost reply. If another client lifts the barrier before this call returns, the
    /// retry may therefore raise it again.
    ///
    /// # Errors
    /// [`Error::Client`] if the server rejects the request. Without `CREATE` permission on the parent znode, the call
    /// fails with `NOAUTH` even if the barrier is already up.
    ///
    /// # Cancel safety
    /// If the future is dropped, the barrier may or may not have been raised.
    pub async fn raise(&self) -> Result<(), Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        // The znode of a dropped guard or a cancelled `hold` must not count as a raised barrier.
        cleanup::until_deleted(&client, &self.path).await;
        loop {
            match client.create(&self.path, "", CreateMode::Persistent).await {
                Err(error) if !error.is_node_exists() => {
                    let directory = path::parent(&self.path);
                    parents::prepare_create_retry(&client, directory, MissingParentPolicy::default(), error).await?;
                }
                // `NODEEXISTS` counts as success: an earlier attempt whose reply was lost may have created the znode.
                _ => return Ok(()),
            }
        }
    }

    /// Lifts the barrier, regardless of which process raised it. Returns `true` if the barrier was up.
    ///
    /// # Errors
    /// - [`Error::Client`] if the server rejects the request.
    /// - [`Error::Timeout`] if no server has responded for a session timeout. The barrier may have been lifted.
    ///
    /// # Cancel safety
    /// If the future is dropped, the barrier may or may not have been lifted.
    pub async fn lift(&self) -> Result<bool, Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        ShutdownOutageTimeout::new(&client).apply(&self.path, self.delete_once(client.clone())).await
    }

    async fn delete_once(&self, client: Client) -> Result<bool, Error> {
        let Some(czxid) = self.current_czxid(&client).await? else { return Ok(false) };
        let mut may_be_lifted = false;
        loop {
            match client.delete(&self.path, Version::Any).await {
                Ok(()) => return Ok(true),
                Err(error) if error.is_no_node() => return Ok(may_be_lifted),
                Err(error) if error.is_retryable() => {
                    may_be_lifted |= error.may_have_applied();
                    retry::pause_after(&error).await;
                }
                Err(error) => return Err(error.into()),
            }
            // If an earlier attempt deleted the barrier, a retry must not delete one that was raised since.
            if may_be_lifted && self.current_czxid(&client).await? != Some(czxid) {
                return Ok(true);
            }
        }
    }

    /// Returns the czxid of the barrier znode after a `sync`, or `None` if the barrier is not up.
    async fn current_czxid(&self, client: &Client) -> Result<Option<Zxid>, Error> {
        until_answered(|| client.sync(&self.path)).await?;
        let stat = until_answered(|| client.exists(&self.path)).await?;
        Ok(stat.map(|stat| stat.czxid))
    }
}
