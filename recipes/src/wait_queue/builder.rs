//! The builder options shared by locks and semaphores, and the three ways to acquire: enqueue, wait, or try without
//! waiting.

use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::Client;
use menagerie_core::wire::CreateMode;

use super::queue::{WaitQueue, WaitQueueEntry};
use crate::common::error::{Error, GuardLossReason};
use crate::guard::held::{GuardLifetimeOptions, HeldResource};
use crate::reliable_write::cleanup::until_descendants_deleted;
use crate::reliable_write::parents::MissingParentPolicy;
use crate::reliable_write::protected::ContenderNamingScheme;
use crate::session::ambient;
use crate::session::binding::across_sessions;
use crate::session::timeout::RecipeWaitContext;

/// The options for one acquisition.
#[derive(Debug, Clone)]
pub(crate) struct AcquireOptions {
    /// The client to acquire with. `None` selects the ambient client.
    pub(crate) client: Option<Client>,
    pub(crate) path: String,
    pub(crate) timeout: Option<Duration>,
    pub(crate) payload: Bytes,
    /// How missing parent znodes are created. `None` selects the naming scheme's default.
    pub(crate) parents: Option<MissingParentPolicy>,
    /// When the guard counts as lost, or is released automatically.
    pub(crate) hold_options: GuardLifetimeOptions,
    /// The create mode of the contender's znode: ephemeral sequential, or persistent sequential for a durable lock.
    pub(crate) mode: CreateMode,
}

impl AcquireOptions {
    /// Creates the default options for `recipe`.
    pub(crate) fn new(client: Option<Client>, path: String, recipe: &'static str) -> Self {
        let (hold_options, mode) = (GuardLifetimeOptions::new(recipe), CreateMode::EphemeralSequential);
        AcquireOptions { client, path, timeout: None, payload: Bytes::new(), parents: None, hold_options, mode }
    }

    pub(crate) fn wait_timeout(&self) -> RecipeWaitContext {
        RecipeWaitContext::new(self.hold_options.recipe, self.client.as_ref(), &self.path, self.timeout)
    }

    /// Calls `attempt` with options whose client is bound to a session, and again in the next session after an expiry.
    /// A durable contender, or one whose client was already bound, gets only one attempt.
    pub(crate) async fn across_sessions<T, F: Future<Output = Result<T, Error>>>(
        &self,
        mut attempt: impl FnMut(AcquireOptions) -> F,
    ) -> Result<T, Error> {
        let client = ambient::select(self.client.clone(), &self.path).await?;
        // A durable contender outlives its session, so a second attempt would wait behind the first.
        let client = if self.mode.is_ephemeral() { client } else { client.bind_session() };
        across_sessions(&client, |session| attempt(AcquireOptions { client: Some(session), ..self.clone() })).await
    }

    /// Joins the wait queue.
    pub(crate) async fn enqueue(&self, naming: impl ContenderNamingScheme + Clone) -> Result<WaitQueueEntry, Error> {
        let naming = &naming;
        self.across_sessions(|options| async move { options.enqueue_once(naming.clone()).await }).await
    }

    async fn enqueue_once(&self, naming: impl ContenderNamingScheme + Clone) -> Result<WaitQueueEntry, Error> {
        let client = ambient::resolve(self.client.clone(), &self.path).await?;
        let (directory, payload) = (self.path.clone(), self.payload.clone());
        let parents = self.parents.unwrap_or_else(|| naming.parents());
        let recipe = self.hold_options.recipe;
        WaitQueue { client, directory, naming, payload, parents, recipe }.enqueue_as(self.mode).await
    }

    /// Joins the wait queue and waits until no contender blocks this one.
    pub(crate) async fn wait(&self, naming: impl ContenderNamingScheme + Clone) -> Result<HeldResource, Error> {
        self.across_sessions(|options| options.wait_in_session(naming.clone())).await
    }

    async fn wait_in_session(self, naming: impl ContenderNamingScheme + Clone) -> Result<HeldResource, Error> {
        loop {
            let mut entry = self.enqueue_once(naming.clone()).await?;
            match entry.wait_turn().await {
                // Another client deleted this contender's znode, or the whole queue. Rejoin at the end of the queue.
                // A durable contender may have been reclaimed instead, and rejoining would give its owner two znodes.
                Err(Error::Lost { loss: GuardLossReason::NodeDeleted, .. }) if self.mode.is_ephemeral() => {}
                outcome => return outcome.map(|()| entry.into_held(self.hold_options)),
            }
        }
    }

    /// Waits for the pending deletes of this session's released or cancelled contenders, which would otherwise make the
    /// resource seem taken.
    pub(crate) async fn until_own_znodes_deleted(&self) -> Result<(), Error> {
        let client = ambient::resolve(self.client.clone(), &self.path).await?;
        until_descendants_deleted(&client, &self.path).await;
        Ok(())
    }

    /// Acquires the resource if no contender blocks this one. Otherwise leaves the queue and returns `None`.
    pub(crate) async fn try_now(
        &self,
        naming: impl ContenderNamingScheme + Clone,
    ) -> Result<Option<HeldResource>, Error> {
        self.across_sessions(|options| options.try_in_session(naming.clone())).await
    }

    async fn try_in_session(self, naming: impl ContenderNamingScheme + Clone) -> Result<Option<HeldResource>, Error> {
        self.until_own_znodes_deleted().await?;
        let entry = self.enqueue_once(naming).await?;
        if entry.position().await? == 0 {
            return Ok(Some(entry.into_held(self.hold_options)));
        }
        entry.leave().await.map(|()| None)
    }
}

/// Defines the builder methods shared by locks and semaphores. The type must have an `options` field.
macro_rules! options {
    () => {
        crate::session::ambient::on_client!(options.client);

        /// Fails with [`Error::Timeout`](crate::Error::Timeout) if the whole acquisition takes longer than `timeout`.
        ///
        /// By default, the acquisition waits indefinitely. After a session expiry it joins the end of the queue again,
        /// unless the lock is durable or the client is bound to that session.
        pub fn timeout(mut self, timeout: std::time::Duration) -> Self {
            self.options.timeout = Some(timeout);
            self
        }

        /// Sets the data of the contender's znode, for example to identify this process in contender lists. Empty by
        /// default. Acquiring fails if the data is [too large](crate::Error#oversized-writes), starts with
        /// `__DURABLE__`, or contains the line `__REVOKE__`.
        pub fn payload(mut self, payload: impl Into<bytes::Bytes>) -> Self {
            self.options.payload = payload.into();
            self
        }

        /// Sets how missing parent znodes are created.
        ///
        /// Defaults to [`MissingParentPolicy::Container`](crate::MissingParentPolicy::Container), or to
        /// [`MissingParentPolicy::Persistent`](crate::MissingParentPolicy::Persistent) with Kazoo's naming scheme.
        pub fn parents(mut self, parents: crate::reliable_write::parents::MissingParentPolicy) -> Self {
            self.options.parents = Some(parents);
            self
        }

        /// Sets when a disconnect counts as losing the guard. Defaults to
        /// [`GuardLossPolicy::Suspended`](crate::GuardLossPolicy::Suspended).
        pub fn loss_policy(mut self, policy: crate::guard::monitor::GuardLossPolicy) -> Self {
            self.options.hold_options.loss_policy = policy;
            self
        }

        /// Releases the guard automatically after it has been held for `time`, even if the holder's work hangs.
        ///
        /// The guard is notified first, with [`GuardLossReason::LeaseEnded`](crate::GuardLossReason::LeaseEnded), and
        /// then its znode is deleted. The lease starts at acquisition and runs on this process's monotonic clock. An
        /// upgrade or downgrade does not restart it.
        pub fn lease(mut self, time: std::time::Duration) -> Self {
            self.options.hold_options.lease = Some(time);
            self
        }

        /// Releases the guard automatically once `time` has passed since a [revocation
        /// request](crate::HeldResource::revocation) was received.
        ///
        /// The guard is notified first, with [`GuardLossReason::Revoked`](crate::GuardLossReason::Revoked), and then
        /// its znode is deleted. Without this option, revocation requests are only advisory.
        pub fn revoke_after(mut self, time: std::time::Duration) -> Self {
            self.options.hold_options.revoke_after = Some(time);
            self
        }
    };
}

pub(crate) use options;
