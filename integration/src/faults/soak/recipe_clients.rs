//! The soak test's recipe clients. They run the lock, read-write lock, semaphore and election scenarios at a low rate,
//! plus a lock that is held long enough to span faults.

use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_recipes::{GuardLossPolicy, Lock};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::TestResult;
use crate::faults::storm::run;
use crate::scenarios::actor::{RecipeScenarioActor, fence_path};
use crate::scenarios::check::{RecipeHistory, RecipeViolation, holders};
use crate::scenarios::failure::{ScenarioStepResult, tolerate};
use crate::scenarios::history::{RecipeHistoryEvent, RecipeHistoryRecorder};
use crate::scenarios::hold::record_hold;
use crate::scenarios::recipes::{election, lock, rw_lock, semaphore};
use crate::scenarios::scenario::{DynRecipeScenario, RecipeScenario};

/// Number of clients that contend for each recipe.
pub const CONTENDERS: usize = 2;
/// The name of the lock that is held through faults.
pub const LONG_LOCK: &str = "long-lock";
/// Maximum hold time of [`LONG_LOCK`], in milliseconds.
const MAX_LONG_HOLD_MS: u64 = 8_000;
/// Each client uses its recipe at most once per interval.
const ACTION_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the scenarios that the recipe clients run.
pub fn scenarios() -> Vec<Box<dyn DynRecipeScenario>> {
    vec![
        Box::new(lock::LockScenario),
        Box::new(LongHeldLockScenario),
        Box::new(rw_lock::RwLockScenario),
        Box::new(semaphore::SemaphoreScenario::new(None)),
        Box::new(election::ElectionScenario),
    ]
}

/// Starts the recipe clients. They run until the returned set is shut down.
pub async fn start(hosts: &str, journal: &RecipeHistoryRecorder, rng: &mut fastrand::Rng) -> TestResult<JoinSet<()>> {
    run::prepare(hosts, &scenarios(), CONTENDERS).await?;
    let mut tasks = JoinSet::new();
    for scenario_number in 0..scenarios().len() {
        // The contenders for a recipe start at the same instants. At this low rate they would rarely contend otherwise.
        let first_tick = Instant::now() + ACTION_INTERVAL.mul_f64(rng.f64());
        for number in 0..CONTENDERS {
            let scenario = scenarios().swap_remove(scenario_number);
            let (client, journal) =
                (Client::connect(hosts).await?, journal.for_client(format!("{}-{number}", scenario.name())));
            let actor = RecipeScenarioActor::new(number, CONTENDERS, client, journal, rng.fork());
            tasks.spawn(contend(actor, scenario, first_tick));
        }
    }
    Ok(tasks)
}

async fn contend(mut actor: RecipeScenarioActor, scenario: Box<dyn DynRecipeScenario>, first_tick: Instant) {
    let mut ticks = interval_at(first_tick, ACTION_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        let outcome = match actor.begin_step() {
            Ok(()) => tolerate(scenario.act_boxed(&actor).await).map_err(|failure| failure.to_string()),
            Err(error) => Err(format!("the client has ended: {error}")),
        };
        if let Err(message) = outcome {
            actor.journal.record(scenario.name(), RecipeHistoryEvent::Violation(message));
        }
    }
}

/// A lock scenario whose holder keeps the lock for several seconds, even while disconnected.
struct LongHeldLockScenario;

impl RecipeScenario for LongHeldLockScenario {
    fn name(&self) -> &'static str {
        LONG_LOCK
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let guard =
            Lock::acquire(format!("/{LONG_LOCK}")).on(&actor.client).loss_policy(GuardLossPolicy::Expired).await?;
        record_hold(&actor.journal, LONG_LOCK, 1, &*guard, actor.idle(MAX_LONG_HOLD_MS)).await;
        actor.fenced_write(LONG_LOCK, guard.fenced(), &guard).await?;
        Ok(guard.release().await?)
    }

    fn required_paths(&self, _actors: usize) -> Vec<String> {
        vec![fence_path(LONG_LOCK)]
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        holders::check_writes(history, LONG_LOCK)?;
        holders::check(history, 1, |resource| resource == LONG_LOCK)
    }
}
