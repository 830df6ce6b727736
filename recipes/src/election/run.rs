//! Runs work on the leader, and campaigns again after a lost leadership or session.

use std::fmt;
use std::future::pending;
use std::marker::PhantomData;
use std::mem::DropGuard;
use std::ops::ControlFlow;
use std::pin::Pin;

use menagerie_core::client::Client;
use tokio::sync::watch;
use tracing::{Instrument, Span, debug, debug_span};

use super::candidate::{CandidateOptions, candidate_options};
use super::{LeadershipContext, LeadershipGuard};
use crate::common::error::{Error, GuardLossReason};
use crate::common::retry::ResettingBackoff;
use crate::common::shutdown::RecipeShutdownSignal;
use crate::guard::fence::FencingToken;
use crate::session::binding::next_session;

/// A candidate's current role in an election.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # use std::ops::ControlFlow;
/// # let election = menagerie_recipes::Election::at("/leader").on(&client);
/// # let leadership = election.campaign("host-1").await?;
/// use menagerie_recipes::election::CandidateRole;
/// let run = election.run("host-7", |_leader| async { ControlFlow::Break("done") });
/// let mut role = run.role();
/// let running = tokio::spawn(run.into_future());
/// role.wait_for(|role| matches!(role, CandidateRole::Follower { position: 1 })).await?; // host-1 is the leader
/// leadership.resign().await?;
/// assert_eq!((running.await??, *role.borrow()), ("done", CandidateRole::Absent));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum CandidateRole {
    /// The candidate is neither leading nor waiting: the run has not started, is resigning, is between sessions, or has
    /// ended.
    Absent,
    /// The candidate is waiting in the queue.
    Follower {
        /// The number of candidates ahead of this one. It is updated only when the direct predecessor leaves.
        position: usize,
    },
    /// The candidate is the leader, and its work is running.
    Leader {
        /// The leader's epoch. Each new leader has a higher one.
        epoch: FencingToken,
    },
    /// The candidate was the leader but cannot confirm that it still is, so its work was cancelled. It finds out when a
    /// server responds.
    Suspended,
}

/// The builder returned by [`Election::run`](super::Election::run).
///
/// Await it to campaign, and to run the work whenever this candidate is the leader. It completes when the work returns
/// `ControlFlow::Break`.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use std::ops::ControlFlow;
/// use menagerie_recipes::election::{Election, CandidateRole};
/// let run = Election::run("/leader", "host-7", |leader| async move {
///     leader.proclaim("10.0.0.7:80").await.ok();
///     std::future::pending::<ControlFlow<()>>().await // cancelled when the leadership is lost
/// }).on(&client);
/// let mut role = run.role();
/// let running = tokio::spawn(run.into_future());
/// role.wait_for(|role| matches!(role, CandidateRole::Leader { .. })).await?;
/// # running.abort();
/// # Ok(()) });
/// ```
#[must_use = "the campaign does not start until this is awaited"]
pub struct ElectionRunBuilder<'a, F> {
    candidate: CandidateOptions,
    work: F,
    role: watch::Sender<CandidateRole>,
    /// The lifetime of the data that `work` borrows.
    lifetime: PhantomData<&'a ()>,
}

impl<F> ElectionRunBuilder<'_, F> {
    pub(super) fn new(candidate: CandidateOptions, work: F) -> Self {
        ElectionRunBuilder { candidate, work, role: watch::Sender::new(CandidateRole::Absent), lifetime: PhantomData }
    }

    /// Returns a receiver for the candidate's current role. When the run ends or is cancelled, the role becomes
    /// [`CandidateRole::Absent`] and the channel closes.
    pub fn role(&self) -> watch::Receiver<CandidateRole> {
        self.role.subscribe()
    }

    candidate_options!();

    fn span(&self) -> Span {
        debug_span!("election.run", path = self.candidate.path, id = self.candidate.id)
    }
}

impl<F, W, R> ElectionRunBuilder<'_, F>
where
    F: FnMut(LeadershipContext) -> W,
    W: Future<Output = ControlFlow<R>>,
{
    /// Runs the election until `shutdown` resolves, and then shuts down gracefully.
    ///
    /// A waiting candidate leaves the queue. If it has finished joining and is connected, it waits for the server's
    /// reply, but gives up if no server responds for a session timeout. A leader is notified through
    /// [`LeadershipContext::shutdown_requested`], keeps the leadership until its work finishes, and then resigns.
    /// There is no time limit for the work. Returns `Some` if the work returned `ControlFlow::Break`, and `None`
    /// otherwise.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// # let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    /// # let mut stop = Some(stop);
    /// use std::ops::ControlFlow;
    /// use menagerie_recipes::Election;
    /// let election = Election::at("/leader").on(&client);
    /// let run = election.run("host-7", |leader| {
    /// #   drop(stop.take());
    ///     async move {
    ///         leader.shutdown_requested().await; // work until shutdown, then finish up
    ///         ControlFlow::<()>::Continue(())
    ///     }
    /// });
    /// run.until(async { stopped.await.unwrap_or(()) }).await?; // or `async { drop(tokio::signal::ctrl_c().await) }`
    /// assert!(election.candidates().await?.is_empty());
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// The same as when the builder is awaited directly. Also fails if the server rejects the deletion of a waiting
    /// candidate's znode.
    ///
    /// # Cancel safety
    /// Dropping the future cancels the work and leaves the queue in the background.
    pub async fn until(self, shutdown: impl Future<Output = ()> + Send + 'static) -> Result<Option<R>, Error> {
        let span = self.span();
        run(self.candidate, self.work, self.role, RecipeShutdownSignal::from_future(shutdown)).instrument(span).await
    }
}

impl<'a, F, W, R> IntoFuture for ElectionRunBuilder<'a, F>
where
    F: FnMut(LeadershipContext) -> W + Send + 'a,
    W: Future<Output = ControlFlow<R>> + Send + 'a,
    R: Send + 'a,
{
    type Output = Result<R, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send + 'a>>;

    /// Runs the election until the work returns `ControlFlow::Break`, and returns that value.
    ///
    /// # Errors
    /// - [`Error::ForeignNames`] if the path is used by another recipe or naming scheme.
    /// - [`Error::Client`] if the client was closed or the server rejects a request. If it rejects the resignation
    ///   after `ControlFlow::Continue` or a revocation, the leader's znode remains until the ACL is repaired or the
    ///   session ends.
    /// - [`Error::Invalid`] if the id starts with `__DURABLE__` or contains the line `__REVOKE__`.
    /// - [`Error::Client`] or [`Error::Indeterminate`] if the id is [too large](Error#oversized-writes).
    /// - [`Error::Lost`] with [`GuardLossReason::WatchRefused`] if the leader cannot watch its own znode.
    ///
    /// Session expiry is not an error: the run continues in a new session, unless the client is bound or
    /// single-session.
    ///
    /// # Cancel safety
    /// Dropping the future cancels the work and leaves the queue in the background.
    fn into_future(self) -> Self::IntoFuture {
        let span = self.span();
        let work = async move {
            match run(self.candidate, self.work, self.role, RecipeShutdownSignal::never()).await? {
                Some(value) => Ok(value),
                // Unreachable, because this shutdown signal never fires.
                None => pending().await,
            }
        };
        Box::pin(work.instrument(span))
    }
}

impl<F> fmt::Debug for ElectionRunBuilder<'_, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ElectionRunBuilder").field("candidate", &self.candidate).finish_non_exhaustive()
    }
}

/// Campaigns repeatedly until the work breaks with a value. Returns `None` on shutdown.
async fn run<F, W, R>(
    mut candidate: CandidateOptions,
    mut work: F,
    role: watch::Sender<CandidateRole>,
    shutdown: RecipeShutdownSignal,
) -> Result<Option<R>, Error>
where
    F: FnMut(LeadershipContext) -> W,
    W: Future<Output = ControlFlow<R>>,
{
    let Some(client) = shutdown.run_until_requested(candidate.client()).await else { return Ok(None) };
    let client = client?;
    let mut session = client.bind_session();
    let mut backoff = ResettingBackoff::new();
    loop {
        let ended = run_term(&candidate, &session, &mut work, &role, &shutdown).await;
        candidate.resume = false;
        match ended {
            Ok(ControlFlow::Break(value)) => return Ok(Some(value)),
            Ok(_) | Err(Error::SessionExpired | Error::Lost { .. }) if shutdown.is_requested() => return Ok(None),
            Ok(ControlFlow::Continue(())) => {}
            Err(Error::SessionExpired | Error::Lost { loss: GuardLossReason::SessionExpired, .. }) => {
                session = next_session(&client)?;
            }
            Err(Error::Lost { loss, .. }) if loss != GuardLossReason::WatchRefused => {
                debug!(%loss, "candidate znode lost; campaigning again");
                // The loss may recur at once, for example if another client keeps deleting the znode.
                shutdown.run_until_requested(backoff.pause()).await;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Runs one term: joins the queue, waits for the leadership, runs the work and resigns. If the leadership is regained
/// after a disconnect, the work restarts in the same term.
async fn run_term<F, W, R>(
    candidate: &CandidateOptions,
    client: &Client,
    work: &mut F,
    role: &watch::Sender<CandidateRole>,
    shutdown: &RecipeShutdownSignal,
) -> Result<ControlFlow<R>, Error>
where
    F: FnMut(LeadershipContext) -> W,
    W: Future<Output = ControlFlow<R>>,
{
    // Reset the role at the end of the term, even if the term is cancelled or its work panics.
    let _absent_on_drop = DropGuard::new(role, |role| {
        role.send_replace(CandidateRole::Absent);
    });
    let set_role = |new: CandidateRole| {
        role.send_if_modified(|known| std::mem::replace(known, new) != new);
    };
    let campaign = async {
        let Some(entry) = shutdown.run_until_requested(candidate.enqueue(client)).await else { return Ok(None) };
        let won =
            entry?.wait_turn_or_leave(shutdown, |position| set_role(CandidateRole::Follower { position })).await?;
        let CandidateOptions { path, id, hold_options, .. } = candidate.clone();
        Ok::<_, Error>(won.map(|entry| LeadershipGuard::new(entry.into_held(hold_options), path, id)))
    };
    // Each campaign gets its own span. The work runs outside it, because the work may join other wait queues, which
    // record into the current span.
    let Some(mut leadership) = campaign.instrument(candidate.span()).await? else {
        return Ok(ControlFlow::Continue(()));
    };
    loop {
        set_role(CandidateRole::Leader { epoch: leadership.epoch() });
        let done = tokio::select! {
            biased;
            loss = leadership.lost() => Err(loss),
            // The `async` block delays the call until the branch above has been polled.
            done = async { work(leadership.context().with_shutdown(shutdown)).await } => Ok(done),
        };
        // Check again: another thread can record the loss after `lost` was polled, and the work may have returned
        // because of that loss. After a loss, `Continue` therefore counts as a cancellation. `Break` still ends the
        // run.
        let done = done.and_then(|done| match leadership.lost().loss() {
            Some(loss) if done.is_continue() => Err(loss),
            _ => Ok(done),
        });
        let done = match done {
            Ok(done) => done,
            Err(loss) => {
                debug!(%loss, "leadership lost; work stopped");
                set_role(CandidateRole::Suspended);
                match shutdown.run_until_requested(leadership.regain()).await {
                    Some(Ok(())) => continue,
                    // On shutdown (`None`) or revocation, go on to resign. A revocation already deletes the znode in
                    // the background, but only `resign` reports whether the server rejects the delete.
                    None | Some(Err(Error::Lost { loss: GuardLossReason::Revoked, .. })) => ControlFlow::Continue(()),
                    Some(Err(error)) => return Err(error),
                }
            }
        };
        // Resigning can take long while disconnected, so update the role first.
        set_role(CandidateRole::Absent);
        let resigned = leadership.until_resigned();
        match leadership.resign().await {
            // The server rejected the delete of this candidate's znode. Do not campaign again: the new znode would
            // queue behind the old one, possibly forever.
            Err(error) if error.is_rejection() && done.is_continue() => return Err(error),
            Err(error) => debug!(%error, "resignation failed"),
            Ok(()) => {}
        }
        if done.is_continue() {
            shutdown.run_until_requested(resigned).await.transpose()?;
        }
        return Ok(done);
    }
}
