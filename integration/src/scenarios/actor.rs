//! One client of a recipe, with helpers that cancel its calls at random and record them in the history.

use std::any::Any;
use std::ops::Deref;
use std::time::Duration;

use menagerie_core::client::{Client, MultiOpOutcome, Version};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::CreateMode;
use menagerie_recipes::{Error, FencedMulti, HeldResource};

use super::failure::{ScenarioStepError, ScenarioStepResult, tolerate};
use super::history::{RecipeHistoryEvent, RecipeHistoryRecorder};
use super::hold::record_hold;

/// The history subject under which the simulation announces that the fault phase is over.
pub const FAULTS_OVER: &str = "faults-over";
/// The interval at which actors poll for a condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// One client in a recipe scenario, with its own ZooKeeper handle, RNG and access to the shared history.
#[derive(Debug)]
pub struct RecipeScenarioActor {
    /// This actor's number, starting at 0.
    pub number: usize,
    /// The number of actors that take part in the settle phase, which checks liveness after the faults have stopped.
    pub actors: usize,
    /// A client handle that is not bound to one session, so that recipes continue after a session expiry.
    pub client: Client,
    /// The history that this actor records in.
    pub journal: RecipeHistoryRecorder,
    /// True in the settle phase, which follows the faults. [`RecipeScenarioActor::maybe_cancel`] then never cancels.
    pub is_settling: bool,
    /// The session in which the current step began, if the runner calls [`RecipeScenarioActor::begin_step`].
    step_session: Option<Client>,
    rng: Mutex<fastrand::Rng>,
    stash: Mutex<Vec<Box<dyn Any + Send>>>,
}

/// Returns the path of the znode to which the holders of `resource` write their fencing tokens.
pub fn fence_path(resource: &str) -> String {
    format!("/fence-{}", resource.replace('/', "-"))
}

impl RecipeScenarioActor {
    /// Creates an actor that starts in the fault phase, in which its calls are cancelled at random.
    pub fn new(
        number: usize,
        actors: usize,
        client: Client,
        journal: RecipeHistoryRecorder,
        rng: fastrand::Rng,
    ) -> Self {
        RecipeScenarioActor {
            number,
            actors,
            client,
            journal,
            is_settling: false,
            step_session: None,
            rng: Mutex::new(rng),
            stash: Mutex::default(),
        }
    }

    /// Remembers the session in which the next scenario step begins. If that session ends, a write with an unknown
    /// outcome is not a violation.
    ///
    /// # Errors
    /// Fails if the client has ended.
    pub fn begin_step(&mut self) -> Result<(), Error> {
        self.step_session = Some(self.client.current_session()?);
        Ok(())
    }

    /// Returns the name under which this actor joins groups and elections.
    pub fn host(&self) -> String {
        format!("host-{}", self.number)
    }

    /// Returns a random number below `bound`.
    pub fn random_below(&self, bound: usize) -> usize {
        self.rng.lock().usize(..bound)
    }

    /// Returns true with a probability of `1 / count`.
    pub fn one_in(&self, count: usize) -> bool {
        self.random_below(count) == 0
    }

    /// Like [`RecipeScenarioActor::one_in`], but always false outside the fault phase of a simulation.
    pub fn simulated_one_in(&self, count: usize) -> bool {
        self.journal.is_simulated() && !self.is_settling && self.one_in(count)
    }

    /// Runs `step(0)`. In the fault phase of a simulation, sometimes runs `step(1)` and `step(2)` concurrently with it.
    pub async fn concurrently<F: Future<Output = ScenarioStepResult>>(
        &self,
        step: impl Fn(usize) -> F,
    ) -> ScenarioStepResult {
        if !self.simulated_one_in(2) {
            return Box::pin(step(0)).await;
        }
        let (step, max_delay_ms) = (&step, self.choose(&[0, 20, 300]));
        let delayed = |index: usize| async move {
            self.idle(max_delay_ms).await;
            tolerate(Box::pin(step(index)).await)
        };
        tokio::try_join!(delayed(0), delayed(1), delayed(2)).map(drop)
    }

    /// Returns a random element of a slice, which must not be empty.
    pub fn choose<T: Clone>(&self, choices: &[T]) -> T {
        choices[self.random_below(choices.len())].clone()
    }

    /// Returns a random duration of up to `max_ms` milliseconds.
    pub fn random_duration(&self, max_ms: u64) -> Duration {
        Duration::from_millis(self.rng.lock().u64(..=max_ms))
    }

    /// Sleeps for up to `max_ms` milliseconds.
    pub async fn idle(&self, max_ms: u64) {
        tokio::time::sleep(self.random_duration(max_ms)).await;
    }

    /// Returns whether the fault phase is over. In the multi-process storm test this is only true in the settle phase,
    /// because that runner ends a running step by dropping it.
    pub fn faults_are_over(&self) -> bool {
        self.is_settling || !self.journal.facts(FAULTS_OVER).is_empty()
    }

    /// Stores a value for a later step, for example a handle that should live through session expiries.
    pub fn stash<T: Any + Send>(&self, value: T) {
        self.stash.lock().push(Box::new(value));
    }

    /// Removes and returns the stashed value of type `T`.
    pub fn unstash<T: Any>(&self) -> Option<T> {
        let mut stash = self.stash.lock();
        let index = stash.iter().position(|value| value.is::<T>())?;
        stash.remove(index).downcast().ok().map(|value| *value)
    }

    /// Creates the persistent znodes that do not exist yet.
    pub async fn create_all(&self, paths: &[String]) -> ScenarioStepResult {
        let requests = paths.iter().map(|path| self.client.create(path, "", CreateMode::Persistent));
        for result in futures_util::future::join_all(requests).await {
            result.map(drop).or_else(|error| if error.is_node_exists() { Ok(()) } else { Err(error) })?;
        }
        Ok(())
    }

    /// Awaits a call. During the fault phase, half of the calls are cancelled if they outlast a random time of up to
    /// `max_ms` milliseconds.
    pub fn maybe_cancel<T, E: Into<ScenarioStepError>, F: Future<Output = Result<T, E>>>(
        &self,
        max_ms: u64,
        call: F,
    ) -> impl Future<Output = ScenarioStepResult<T>> + use<T, E, F> {
        // Most replies arrive quickly, so some cancellations must come early enough to beat them.
        let max_ms = if self.one_in(3) { max_ms.min(20) } else { max_ms };
        cancel_after((!self.is_settling && self.one_in(2)).then(|| self.random_duration(max_ms)), Box::pin(call))
    }

    /// Awaits a call, and cancels it after a random time of up to `max_ms` milliseconds, even after the faults have
    /// stopped. For calls that depend on other actors and may block.
    pub fn cancel_within<T, E: Into<ScenarioStepError>, F: Future<Output = Result<T, E>>>(
        &self,
        max_ms: u64,
        call: F,
    ) -> impl Future<Output = ScenarioStepResult<T>> + use<T, E, F> {
        cancel_after(Some(self.random_duration(max_ms)), Box::pin(call))
    }

    /// Records the start of a call, awaits it, and records its outcome if that is known.
    ///
    /// `result` maps the reply to the recorded value, or to `None` if the reply says that nothing was changed.
    pub async fn record_call<T>(
        &self,
        subject: &str,
        (id, value): (i64, i64),
        call: impl Future<Output = Result<T, Error>>,
        result: impl FnOnce(&T) -> Option<i64>,
    ) -> ScenarioStepResult<T> {
        self.journal.record(subject, RecipeHistoryEvent::Invoked { id, value });
        let outcome = call.await.map_err(|error| self.classify_write_error(error));
        match outcome.as_ref().map(result) {
            Ok(Some(value)) => self.journal.record(subject, RecipeHistoryEvent::Done { id, value }),
            Ok(None) | Err(ScenarioStepError::Aborted(_)) => {
                self.journal.record(subject, RecipeHistoryEvent::Failed { id });
            }
            Err(_) => {}
        }
        outcome
    }

    /// Combines [`RecipeScenarioActor::record_call`] with [`RecipeScenarioActor::maybe_cancel`], for calls that
    /// normally return quickly.
    pub async fn record_or_cancel<T>(
        &self,
        subject: &str,
        input: (i64, i64),
        call: impl Future<Output = Result<T, Error>>,
        result: impl FnOnce(&T) -> Option<i64>,
    ) -> ScenarioStepResult<T> {
        self.maybe_cancel(100, self.record_call(subject, input, call, result)).await
    }

    /// Converts the error of a write to a `ScenarioStepError`. A timeout counts as an unknown outcome, and so does an
    /// indeterminate write whose session has ended. The simulation checks every write against the transaction log, so
    /// it also tolerates a conflict, and an indeterminate write in a live session.
    pub fn classify_write_error(&self, error: Error) -> ScenarioStepError {
        let session = self.step_session.as_ref().unwrap_or(&self.client);
        match error {
            Error::Timeout { .. } => ScenarioStepError::Unknown(error.to_string()),
            // The error's source can be the connection loss that preceded the end of the session.
            Error::Indeterminate { .. } if self.journal.is_simulated() || session.has_ended() => {
                ScenarioStepError::Unknown(error.to_string())
            }
            Error::Conflict { .. } if self.journal.is_simulated() => ScenarioStepError::Aborted(error.to_string()),
            error => error.into(),
        }
    }

    /// Records in the history that this actor holds `share` units of `resource`, for a random time or until the guard
    /// is lost.
    pub async fn hold(&self, resource: &str, share: i64, guard: &HeldResource) {
        let max_ms = if self.journal.is_simulated() { 300 } else { 150 };
        record_hold(&self.journal, resource, share, guard, self.idle(max_ms)).await;
    }

    /// Writes a holder's token to the [`fence_path`] of `resource`. The write is fenced, so it fails if the resource
    /// has been lost. A successful write is recorded in the history.
    pub async fn fenced_write(&self, resource: &str, fenced: FencedMulti, guard: &HeldResource) -> ScenarioStepResult {
        let token = guard.token().number();
        let write = fenced.set_data(&fence_path(resource), token.to_string(), Version::Any).commit();
        for outcome in tolerate(self.maybe_cancel(60, write).await)?.into_iter().flatten() {
            if let MultiOpOutcome::Set { stat } = outcome {
                self.journal.record(resource, RecipeHistoryEvent::Wrote { version: i64::from(stat.version), token });
            }
        }
        Ok(())
    }

    /// Gives up a guard in one of three ways: by dropping it, by a `release` with a short time limit, or by one that
    /// runs to completion.
    pub async fn release<G, R>(&self, guard: G, release: impl FnOnce(G) -> R) -> ScenarioStepResult
    where
        R: Future<Output = Result<(), Error>>,
    {
        match self.random_below(3) {
            0 => Ok(()),
            1 => tolerate(self.cancel_within(20, release(guard)).await).map(drop),
            _ => tolerate(release(guard).await).map(drop),
        }
    }

    /// Holds the resource for a random time with [`RecipeScenarioActor::hold`], and then gives it up with
    /// [`RecipeScenarioActor::release`].
    pub async fn hold_and_release<G, R>(
        &self,
        resource: &str,
        share: i64,
        guard: G,
        release: fn(G) -> R,
    ) -> ScenarioStepResult
    where
        G: Deref<Target = HeldResource>,
        R: Future<Output = Result<(), Error>>,
    {
        self.hold(resource, share, &guard).await;
        self.release(guard, release).await
    }

    /// Announces that this actor has reached the named point, and returns whether all actors have. Idempotent.
    pub fn arrive(&self, point: &str) -> bool {
        let (subject, number) = (format!("arrived/{point}"), self.number.to_string());
        if !self.journal.has_fact(&subject, &number) {
            self.journal.record_fact(&subject, number);
        }
        self.journal.facts(&subject).len() >= self.actors
    }

    /// Waits until all actors have reached the named point. The actors coordinate through the shared history, so this
    /// does not depend on the ensemble.
    pub async fn rendezvous(&self, point: &str) {
        while !self.arrive(point) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

async fn cancel_after<T, E: Into<ScenarioStepError>>(
    limit: Option<Duration>,
    call: impl Future<Output = Result<T, E>>,
) -> ScenarioStepResult<T> {
    let Some(limit) = limit else { return call.await.map_err(Into::into) };
    let result = tokio::time::timeout(limit, call).await;
    result.map_err(|_| ScenarioStepError::Unknown("cancelled".to_owned()))?.map_err(Into::into)
}
