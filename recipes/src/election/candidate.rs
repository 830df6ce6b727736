//! A candidate's settings, and how it joins the election's wait queue.

use bytes::Bytes;
use menagerie_core::client::Client;
use tracing::field::Empty;
use tracing::{Span, debug_span};

use super::ElectionJoinJitter;
use crate::common::error::Error;
use crate::guard::held::GuardLifetimeOptions;
use crate::reliable_write::parents::MissingParentPolicy;
use crate::reliable_write::protected::LockNaming;
use crate::session::ambient;
use crate::wait_queue::queue::{WaitQueue, WaitQueueEntry};

/// The naming scheme for an election's znodes. All candidates in an election must use the same scheme.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::election::{Election, ElectionNamingScheme};
/// let election = Election::at("/leader").on(&client);
/// let leadership = election.campaign("host-7").naming(ElectionNamingScheme::Selector).await?;
/// assert!(leadership.path().ends_with("-lock-0000000000"));
/// assert_eq!(election.candidates_as(ElectionNamingScheme::Selector).await?[0].payload, "host-7");
/// # drop(leadership);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum ElectionNamingScheme {
    /// Compatible with Apache Curator's `LeaderLatch`: `_c_<uuid>-latch-<sequence>`.
    #[default]
    Latch,
    /// Compatible with Apache Curator's `LeaderSelector`: `_c_<uuid>-lock-<sequence>`.
    Selector,
}

impl ElectionNamingScheme {
    pub(super) fn lock_naming(self) -> LockNaming {
        match self {
            ElectionNamingScheme::Latch => LockNaming::Custom { before: "_c_".into(), marker: "-latch-".into() },
            ElectionNamingScheme::Selector => LockNaming::Curator,
        }
    }
}

/// A candidate's settings.
#[derive(Debug, Clone)]
pub(super) struct CandidateOptions {
    pub(super) client: Option<Client>,
    pub(super) path: String,
    pub(super) id: String,
    pub(super) naming: ElectionNamingScheme,
    pub(super) parents: MissingParentPolicy,
    pub(super) hold_options: GuardLifetimeOptions,
    pub(super) jitter: Option<ElectionJoinJitter>,
    pub(super) resume: bool,
}

impl CandidateOptions {
    pub(super) fn new(client: Option<Client>, path: String, id: String) -> Self {
        let (naming, parents, hold_options) =
            (ElectionNamingScheme::default(), MissingParentPolicy::default(), GuardLifetimeOptions::new("election"));
        CandidateOptions { client, path, id, naming, parents, hold_options, jitter: None, resume: false }
    }

    /// Returns the configured client, or else the ambient one.
    pub(super) async fn client(&self) -> Result<Client, Error> {
        ambient::select(self.client.clone(), &self.path).await
    }

    /// Creates the `tracing` span that covers one campaign, from joining the queue until becoming leader.
    pub(super) fn span(&self) -> Span {
        let (guid, seq, ahead, predecessor) = (Empty, Empty, Empty, Empty);
        debug_span!("election.campaign", path = self.path, id = self.id, guid, seq, ahead, predecessor)
    }

    /// Joins the end of the wait queue. If `resume` is set, reuses this session's existing entry instead, if there is
    /// one. `client` must be bound to a session.
    pub(super) async fn enqueue(&self, client: &Client) -> Result<WaitQueueEntry, Error> {
        let queue = WaitQueue {
            client: client.clone(),
            directory: self.path.clone(),
            naming: self.naming.lock_naming(),
            payload: Bytes::copy_from_slice(self.id.as_bytes()),
            parents: self.parents,
            recipe: self.hold_options.recipe,
        };
        if self.resume
            && let Some(entry) = queue.resume().await?
        {
            return Ok(entry);
        }
        if let Some(jitter) = self.jitter {
            tokio::time::sleep(jitter.delay()).await;
        }
        queue.enqueue().await
    }
}

/// Defines the builder methods shared by `CampaignBuilder` and `ElectionRunBuilder`. The type must have a `candidate`
/// field.
macro_rules! candidate_options {
    () => {
        crate::session::ambient::on_client!(candidate.client);

        /// Sets how missing parent znodes are created. Defaults to
        /// [`MissingParentPolicy::Container`](crate::MissingParentPolicy::Container).
        pub fn parents(mut self, parents: crate::reliable_write::parents::MissingParentPolicy) -> Self {
            self.candidate.parents = parents;
            self
        }

        /// Sets the naming scheme for the election's znodes. Defaults to
        /// [`ElectionNamingScheme::Latch`](super::ElectionNamingScheme::Latch).
        pub fn naming(mut self, naming: super::ElectionNamingScheme) -> Self {
            self.candidate.naming = naming;
            self
        }

        /// Sets when a disconnect counts as losing the leadership, which stops the leader's work. Defaults to
        /// [`GuardLossPolicy::Suspended`](crate::GuardLossPolicy::Suspended).
        pub fn loss_policy(mut self, policy: crate::guard::monitor::GuardLossPolicy) -> Self {
            self.candidate.hold_options.loss_policy = policy;
            self
        }

        /// Resigns automatically once `time` has passed since a [revocation request](crate::HeldResource::revocation)
        /// was received.
        ///
        /// The leader is notified first, with [`GuardLossReason::Revoked`](crate::GuardLossReason::Revoked), and then
        /// its znode is deleted. Without this option, revocation requests are only advisory.
        pub fn revoke_after(mut self, time: std::time::Duration) -> Self {
            self.candidate.hold_options.revoke_after = Some(time);
            self
        }

        /// Adds a random delay each time before the candidate joins the queue. There is no delay by default.
        pub fn jitter(mut self, jitter: super::ElectionJoinJitter) -> Self {
            self.candidate.jitter = Some(jitter);
            self
        }

        /// Reuses the znode that this session already has for this candidate id, if there is one.
        ///
        /// Use this in a restarted process that has [resumed](menagerie_core::client::Client::resume) its session. A
        /// leader then keeps its leadership and its epoch. Do not use it for two candidates with the same id in one
        /// session, because they would share a znode. A znode that this client is already deleting is not reused.
        pub fn resume(mut self) -> Self {
            self.candidate.resume = true;
            self
        }
    };
}

pub(super) use candidate_options;
