//! A single campaign for leadership.

use std::pin::Pin;
use std::time::Duration;

use menagerie_core::client::Client;
use tracing::Instrument;

use super::LeadershipGuard;
use super::candidate::{CandidateOptions, candidate_options};
use crate::common::error::{Error, GuardLossReason};
use crate::guard::held::with;
use crate::session::binding::across_sessions;
use crate::session::timeout::RecipeWaitContext;

/// A builder for one campaign. Await it to wait until this candidate is the leader.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::time::Duration;
/// use menagerie_recipes::{Election, GuardLossPolicy};
/// let election = Election::at("/leader").on(&client);
/// let leadership = election.campaign("host-7").loss_policy(GuardLossPolicy::Expired).await?;
/// let result = election.campaign("host-8").timeout(Duration::from_millis(10)).await;
/// assert!(result.is_err_and(|error| error.is_timeout()));
/// leadership.resign().await?;
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "the campaign does not start until this is awaited"]
pub struct CampaignBuilder {
    candidate: CandidateOptions,
    timeout: Option<Duration>,
}

impl CampaignBuilder {
    with!(LeadershipGuard, LeadershipGuard::resign);

    pub(super) fn new(candidate: CandidateOptions) -> Self {
        CampaignBuilder { candidate, timeout: None }
    }

    /// Fails with [`Error::Timeout`] if this candidate is not the leader within `timeout`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    candidate_options!();

    async fn win(self) -> Result<LeadershipGuard, Error> {
        across_sessions(&self.candidate.client().await?, |session| self.win_in(session)).await
    }

    async fn win_in(&self, session: Client) -> Result<LeadershipGuard, Error> {
        loop {
            let mut entry = self.candidate.enqueue(&session).await?;
            match entry.wait_turn().await {
                Ok(()) => {
                    let CandidateOptions { path, id, hold_options, .. } = self.candidate.clone();
                    return Ok(LeadershipGuard::new(entry.into_held(hold_options), path, id));
                }
                // Another client deleted this candidate's znode, or the whole election. Rejoin at the end of the queue.
                Err(Error::Lost { loss: GuardLossReason::NodeDeleted, .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }
}

impl IntoFuture for CampaignBuilder {
    type Output = Result<LeadershipGuard, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Joins the wait queue and waits until this candidate is the leader. If the session expires first, joins the end
    /// of the queue again in the new session.
    ///
    /// # Errors
    /// - [`Error::ForeignNames`] if the path is used by another recipe or naming scheme.
    /// - [`Error::Timeout`] if the timeout elapses.
    /// - [`Error::Client`] if the server rejects a request.
    /// - [`Error::Invalid`] if the id starts with `__DURABLE__` or contains the line `__REVOKE__`.
    /// - [`Error::Client`] or [`Error::Indeterminate`] if the id is [too large](Error#oversized-writes).
    ///
    /// # Cancel safety
    /// Dropping the future leaves the queue in the background.
    fn into_future(self) -> Self::IntoFuture {
        let span = self.candidate.span();
        let wait_timeout =
            RecipeWaitContext::new("election", self.candidate.client.as_ref(), &self.candidate.path, self.timeout);
        Box::pin(async move { wait_timeout.apply(self.win()).await }.instrument(span))
    }
}
