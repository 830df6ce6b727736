//! The leader's guard, and the context passed to the leader's work.

use std::ops::Deref;

use bytes::Bytes;
use menagerie_core::client::{Client, Version};

use super::proclamation;
use crate::common::error::Error;
use crate::common::request_size;
use crate::common::shutdown::RecipeShutdownSignal;
use crate::guard::fence::{FencedMulti, FencingToken};
use crate::guard::held::HeldResource;
use crate::guard::monitor::GuardLossSignal;
use crate::guard::revocation;
use crate::guard::revocation_request::RevocationRequest;

/// A guard that represents the leadership of an election.
///
/// Dropping the guard resigns in the background. Use [`LeadershipGuard::resign`] to wait for the result.
///
/// The guard dereferences to [`HeldResource`], which provides [`lost`](HeldResource::lost),
/// [`is_valid`](HeldResource::is_valid) and [`run`](HeldResource::run).
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Election;
/// let election = Election::at("/leader").on(&client);
/// let leadership = election.campaign("host-7").await?;
/// // This write fails if the leadership has been lost.
/// leadership.fenced().create("/plan", "by host-7", CreateMode::Persistent).commit().await?;
/// let epoch = leadership.epoch();
/// leadership.resign().await?;
/// assert!(election.campaign("host-8").await?.epoch() > epoch);
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "dropping the guard resigns the leadership"]
pub struct LeadershipGuard {
    held: HeldResource,
    directory: String,
    id: String,
}

impl LeadershipGuard {
    pub(super) fn new(held: HeldResource, directory: String, id: String) -> Self {
        LeadershipGuard { held, directory, id }
    }

    /// Returns the leader's candidate id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the leader's epoch, which is its [fencing token](HeldResource::token). Each new leader has a higher
    /// epoch.
    pub fn epoch(&self) -> FencingToken {
        self.held.token()
    }

    /// Returns a cloneable context for the leader's work. The context does not keep the leadership alive. Once it has
    /// reported a loss it stays lost, so get a new one after `regain`.
    pub fn context(&self) -> LeadershipContext {
        LeadershipContext {
            client: self.held.client().clone(),
            directory: self.directory.clone(),
            path: self.held.path().to_owned(),
            id: self.id.clone(),
            epoch: self.epoch(),
            lost: self.held.lost(),
            shutdown: RecipeShutdownSignal::never(),
        }
    }

    /// Starts a multi that is applied only if this candidate is still the leader. See
    /// [`LeadershipContext::fenced`].
    pub fn fenced(&self) -> FencedMulti {
        self.context().fenced()
    }

    /// Publishes `data` to the election's observers. See [`LeadershipContext::proclaim`].
    pub async fn proclaim(&self, data: impl Into<Bytes>) -> Result<(), Error> {
        self.context().proclaim(data).await
    }

    /// Tries to restore the leadership after a possible loss, such as a disconnect.
    ///
    /// Waits until the client knows whether its session and znode still exist. If they do, no other candidate has led
    /// in the meantime, and this guard becomes valid again with the same epoch. Futures from earlier calls to
    /// [`HeldResource::lost`] stay resolved, so call it again. Does nothing if the leadership has not been lost.
    ///
    /// This method is cancel safe: dropping the future changes nothing.
    ///
    /// # Errors
    /// If the leadership is permanently lost, returns [`Error::Lost`] or an error for which [`Error::is_session_over`]
    /// is `true`.
    ///
    /// ```
    /// # use menagerie_recipes::{Election, Error, GuardedWorkError};
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// let mut leadership = Election::campaign("/leader", "a").on(&client).await?;
    /// # async fn work() -> Result<(), Error> { Ok(()) }
    /// let mut outcome = leadership.run(work()).await;
    /// while matches!(outcome, Err(GuardedWorkError::Lost { .. })) {
    ///     leadership.regain().await?;
    ///     outcome = leadership.run(work()).await;
    /// }
    /// outcome?;
    /// # Ok(()) });
    /// ```
    pub async fn regain(&mut self) -> Result<(), Error> {
        self.held.regain().await
    }

    /// Resigns, and waits until the next candidate can become the leader.
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if the leader's znode was already gone, or if no server has
    ///   responded for so long that the session may have expired.
    /// - [`Error::Client`] if the server rejects the delete. After `NOAUTH`, it is retried in the background.
    ///
    /// # Cancel safety
    /// The resignation starts when this method is called. Dropping the future does not cancel it.
    pub fn resign(self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        self.held.release()
    }

    /// See [`HeldResource::until_released`].
    pub(super) fn until_resigned(&self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        self.held.until_released()
    }
}

impl Deref for LeadershipGuard {
    type Target = HeldResource;

    fn deref(&self) -> &HeldResource {
        &self.held
    }
}

/// The context for a leader's work: its id, epoch, loss signal and fenced writes.
///
/// The context can be cloned and sent to other tasks. It does not keep the leadership alive.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{Election, GuardLossReason};
/// let leadership = Election::campaign("/leader", "host-7").on(&client).await?;
/// let context = leadership.context(); // can be moved to another task
/// let work = tokio::spawn(async move { context.lost().await });
/// leadership.resign().await?;
/// assert_eq!(work.await?, GuardLossReason::Released);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct LeadershipContext {
    client: Client,
    directory: String,
    path: String,
    id: String,
    epoch: FencingToken,
    lost: GuardLossSignal,
    shutdown: RecipeShutdownSignal,
}

impl LeadershipContext {
    /// Returns the leader's candidate id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the leader's epoch. Each new leader has a higher one, so external resources can use it to reject former
    /// leaders.
    pub fn epoch(&self) -> FencingToken {
        self.epoch
    }

    /// Returns a handle that is [bound](Client::bind_session) to the session that holds the leadership.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns a future that resolves when the leadership is lost or the leader resigns.
    pub fn lost(&self) -> GuardLossSignal {
        self.lost.clone()
    }

    /// Returns a future that resolves when the shutdown future passed to
    /// [`ElectionRunBuilder::until`](super::ElectionRunBuilder::until) resolves.
    ///
    /// The work should then finish. The leadership is kept until it does. If the run was not started with `until`, this
    /// future never resolves.
    pub fn shutdown_requested(&self) -> impl Future<Output = ()> + Send + use<> {
        self.shutdown.requested()
    }

    pub(super) fn with_shutdown(self, shutdown: &RecipeShutdownSignal) -> Self {
        LeadershipContext { shutdown: shutdown.clone(), ..self }
    }

    /// Waits until another client asks this leader to resign. See [`HeldResource::revocation`].
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if the leadership is lost first.
    /// - [`Error::Client`] if the server refuses to read or watch the znode. The leadership may still be valid.
    pub async fn revocation(&self) -> Result<RevocationRequest, Error> {
        revocation::wait_for_request(self.client.downgrade(), &[&self.path], self.lost()).await
    }

    /// Starts a multi that is applied only if this candidate is still the leader.
    ///
    /// ```
    /// # use menagerie_core::{client::Version, wire::CreateMode};
    /// # use menagerie_recipes::{Election, Error};
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// client.create("/config", "old", CreateMode::Persistent).await?;
    /// let context = Election::campaign("/leader", "a").on(&client).await?.context();
    /// # let _ = context.lost().await;
    /// # client.sync("/").await?;
    /// let result = context.fenced().set_data("/config", "new", Version::Any).commit().await;
    /// assert!(matches!(result, Err(Error::Lost { .. })), "the `LeadershipGuard` was dropped");
    /// # Ok(()) });
    /// ```
    pub fn fenced(&self) -> FencedMulti {
        FencedMulti::new(&self.client, [self.path.as_str()])
    }

    /// Publishes `data` to all clients that [observe](super::Election::observe) the election, replacing any earlier
    /// proclamation.
    ///
    /// The write is fenced, and observers see the data only during this leader's epoch. If two calls run concurrently,
    /// either may win.
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if this candidate is no longer the leader.
    /// - [`Error::Client`] if the server rejects the write.
    /// - [`Error::Client`] or [`Error::Indeterminate`] if `data` is [too large](Error#oversized-writes).
    ///
    /// # Cancel safety
    /// If the future is dropped, the data may or may not have been published.
    pub async fn proclaim(&self, data: impl Into<Bytes>) -> Result<(), Error> {
        let data = proclamation::encode(self.epoch, &data.into());
        loop {
            let written = self.fenced().set_data(&self.directory, data.clone(), Version::Any).commit().await;
            match written {
                // The write is idempotent, so it is safe to retry.
                Err(Error::Client(error)) if error.is_retryable() => {
                    request_size::check_and_pause(&self.client, &error).await?;
                }
                written => return written.map(drop),
            }
        }
    }
}
