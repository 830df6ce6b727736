//! The [`Election`] entry point and its per-path handle.

use std::ops::ControlFlow;

use menagerie_core::client::Client;

use super::candidate::CandidateOptions;
use super::{CampaignBuilder, ElectionNamingScheme, ElectionRunBuilder, LeaderWatcher, LeadershipContext};
use crate::common::error::Error;
use crate::guard::revocation_request::RevocationPayloadMode;
use crate::session::ambient::{self, on_client};
use crate::wait_queue::contenders::{ContenderInfo, ContenderStream, list, watch_contenders};
use crate::wait_queue::revocation::request_first;

/// A leader election across processes. See [the module](crate::election) for its guarantees.
///
/// Uses the [ambient client](crate::ambient) by default. To use another client, add `.on(&client)`, as in
/// `Election::campaign("/leader", "host-7").on(&client)`. `Election::at("/leader").on(&client)` returns a reusable
/// handle.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use menagerie_recipes::Election;
/// let leadership = Election::campaign("/leader", "host-7").await?;
/// assert_eq!(Election::candidates("/leader").await?[0].payload, "host-7");
/// leadership.resign().await?;
/// assert!(Election::observe("/leader").await?.now().is_none());
/// # Ok(()) });
/// ```
#[derive(Debug)]
pub struct Election(());

impl Election {
    /// Campaigns in the election at `path` as candidate `id`.
    ///
    /// Returns a builder: set any options, then await it to get the [`LeadershipGuard`](super::LeadershipGuard).
    pub fn campaign(path: impl Into<String>, id: impl Into<String>) -> CampaignBuilder {
        Election::at(path).campaign(id)
    }

    /// Runs `work` whenever candidate `id` is the leader of the election at `path`. See [`ElectionHandle::run`].
    pub fn run<'a, F, W, R>(path: impl Into<String>, id: impl Into<String>, work: F) -> ElectionRunBuilder<'a, F>
    where
        F: FnMut(LeadershipContext) -> W + 'a,
        W: Future<Output = ControlFlow<R>>,
    {
        Election::at(path).run(id, work)
    }

    /// Watches the leader of the election at `path`. See [`ElectionHandle::observe`].
    pub async fn observe(path: impl Into<String>) -> Result<LeaderWatcher, Error> {
        Election::at(path).observe().await
    }

    /// Lists the leader and the waiting candidates at `path`. See [`ElectionHandle::candidates`].
    pub async fn candidates(path: impl Into<String>) -> Result<Vec<ContenderInfo>, Error> {
        Election::at(path).candidates().await
    }

    /// Returns a stream of the candidate list at `path`. See [`ElectionHandle::watch_candidates`].
    pub async fn watch_candidates(path: impl Into<String>) -> Result<ContenderStream, Error> {
        Election::at(path).watch_candidates().await
    }

    /// Asks the current leader to resign. See [`ElectionHandle::request_revoke`].
    pub async fn request_revoke(path: impl Into<String>, reason: &str) -> Result<Option<ContenderInfo>, Error> {
        Election::at(path).request_revoke(reason).await
    }

    /// Returns a reusable handle for the election at `path`.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use menagerie_recipes::Election;
    /// let election = Election::at("/leader").on(&client);
    /// let watcher = election.observe().await?;
    /// assert!(watcher.now().is_none());
    /// let leadership = election.campaign("host-7").await?;
    /// leadership.proclaim("10.0.0.7:80").await?;
    /// let mut receiver = watcher.watch();
    /// let current =
    ///     receiver.wait_for(|leader| leader.as_ref().is_some_and(|leader| leader.proclamation.is_some())).await?;
    /// assert_eq!(current.as_ref().map(|leader| leader.id.as_str()), Some("host-7"));
    /// # drop(current);
    /// leadership.resign().await?;
    /// receiver.wait_for(Option::is_none).await?;
    /// # Ok(()) });
    /// ```
    pub fn at(path: impl Into<String>) -> ElectionHandle {
        ElectionHandle { client: None, path: path.into() }
    }
}

/// A reusable handle for the [`Election`] at one path. Created by [`Election::at`].
///
/// Creating a handle does not start a campaign.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Election;
/// let election = Election::at("/leader").on(&client);
/// let leadership = election.campaign("host-7").await?;
/// let leader = election.request_revoke("upgrade").await?.ok_or("no leader")?;
/// assert_eq!(leader.payload, "host-7");
/// assert_eq!(leadership.revocation().await?.reason, "upgrade");
/// leadership.resign().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct ElectionHandle {
    client: Option<Client>,
    path: String,
}

impl ElectionHandle {
    on_client!(client);

    /// Campaigns as candidate `id`.
    ///
    /// Returns a builder: set any options, then await it to get the [`LeadershipGuard`](super::LeadershipGuard).
    pub fn campaign(&self, id: impl Into<String>) -> CampaignBuilder {
        CampaignBuilder::new(self.candidate(id))
    }

    /// Runs `work` whenever candidate `id` is the leader, and cancels it when the leadership is lost.
    ///
    /// When `work` finishes, the candidate resigns. The return value of `work` decides the next step:
    ///
    /// * [`ControlFlow::Continue`] campaigns again, behind the candidates that are already waiting. If the leadership
    ///   has already been lost, the work counts as cancelled instead, and the candidate does not resign.
    /// * [`ControlFlow::Break`] ends the run with a value.
    ///
    /// `work` may be cancelled at any await point, and may be restarted within the same epoch. It can borrow local
    /// variables (`async |leader| …`) if the run is awaited in place. It must own its data if the run is spawned.
    pub fn run<'a, F, W, R>(&self, id: impl Into<String>, work: F) -> ElectionRunBuilder<'a, F>
    where
        F: FnMut(LeadershipContext) -> W + 'a,
        W: Future<Output = ControlFlow<R>>,
    {
        ElectionRunBuilder::new(self.candidate(id), work)
    }

    /// Watches the leader among candidates that use [`ElectionNamingScheme::Latch`], without becoming a candidate.
    ///
    /// If the election znode does not exist, there is no leader.
    ///
    /// # Errors
    /// - [`Error::ForeignNames`] if the path is used by another recipe or naming scheme.
    /// - [`Error::Client`] if the server rejects a request.
    ///
    /// # Cancel safety
    /// Dropping the future leaves no watch behind.
    pub async fn observe(&self) -> Result<LeaderWatcher, Error> {
        self.observe_as(ElectionNamingScheme::default()).await
    }

    /// Like [`ElectionHandle::observe`], but for candidates that use `naming`.
    pub async fn observe_as(&self, naming: ElectionNamingScheme) -> Result<LeaderWatcher, Error> {
        let client = self.client().await?;
        LeaderWatcher::open(client, self.path.clone(), naming).await
    }

    /// Lists the candidates in the order in which they will lead, starting with the current leader. Each candidate's
    /// payload is its id.
    ///
    /// Works only for candidates that use [`ElectionNamingScheme::Latch`]. Does not wait for a leader, and is safe to
    /// cancel.
    pub async fn candidates(&self) -> Result<Vec<ContenderInfo>, Error> {
        self.candidates_as(ElectionNamingScheme::default()).await
    }

    /// Like [`ElectionHandle::candidates`], but for candidates that use `naming`.
    pub async fn candidates_as(&self, naming: ElectionNamingScheme) -> Result<Vec<ContenderInfo>, Error> {
        list(&self.client().await?, &self.path, &naming.lock_naming()).await
    }

    /// Returns a stream that yields the list from [`ElectionHandle::candidates`] now and after each change.
    ///
    /// To track only the leader, use [`ElectionHandle::observe`], which wakes less often.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use futures_util::StreamExt;
    /// use menagerie_recipes::Election;
    /// let election = Election::at("/leader").on(&client);
    /// let mut updates = election.watch_candidates().await?;
    /// assert!(updates.next().await.ok_or("stream ended")??.is_empty());
    /// let leadership = election.campaign("host-7").await?;
    /// assert_eq!(updates.next().await.ok_or("stream ended")??[0].payload, "host-7");
    /// # drop(leadership);
    /// # Ok(()) });
    /// ```
    pub async fn watch_candidates(&self) -> Result<ContenderStream, Error> {
        self.watch_candidates_as(ElectionNamingScheme::default()).await
    }

    /// Like [`ElectionHandle::watch_candidates`], but for candidates that use `naming`.
    pub async fn watch_candidates_as(&self, naming: ElectionNamingScheme) -> Result<ContenderStream, Error> {
        Ok(watch_contenders(self.client().await?, self.path.clone(), naming.lock_naming()))
    }

    /// Asks the current leader to resign. Returns that leader, or `None` if there is none.
    ///
    /// The leader receives the request through [`HeldResource::revocation`](crate::HeldResource::revocation) or
    /// [`LeadershipContext::revocation`], and may ignore it unless it set [`CampaignBuilder::revoke_after`] or
    /// [`ElectionRunBuilder::revoke_after`]. The request does not overwrite the leader's id. Works only for candidates
    /// that use [`ElectionNamingScheme::Latch`].
    ///
    /// If the leader resigns before the request arrives, its successor is asked. After three such attempts, this
    /// returns the last leader, which has resigned without a request. The current leader has then not been asked.
    ///
    /// # Cancel safety
    /// If the future is dropped, the request may or may not have been made.
    pub async fn request_revoke(&self, reason: &str) -> Result<Option<ContenderInfo>, Error> {
        self.request_revoke_as(ElectionNamingScheme::default(), reason).await
    }

    /// Like [`ElectionHandle::request_revoke`], but for candidates that use `naming`.
    pub async fn request_revoke_as(
        &self,
        naming: ElectionNamingScheme,
        reason: &str,
    ) -> Result<Option<ContenderInfo>, Error> {
        request_first(&self.client().await?, &self.path, &naming.lock_naming(), RevocationPayloadMode::Append, reason)
            .await
    }

    fn candidate(&self, id: impl Into<String>) -> CandidateOptions {
        CandidateOptions::new(self.client.clone(), self.path.clone(), id.into())
    }

    async fn client(&self) -> Result<Client, Error> {
        ambient::select(self.client.clone(), &self.path).await
    }
}
