//! The clients that use recipes: the storm's scenarios in which something is held, at a slow pace, and a lock that is held through faults.

use std::time::Duration;

use async_trait::async_trait;
use menagerie_core::client::Client;
use menagerie_recipes::{Lock, LossPolicy, ensure_session};
use tokio::task::JoinSet;

use crate::TestResult;
use crate::sim::recipes::actor::excused;
use crate::storm::actor::{Actor, mark_of};
use crate::storm::check::{Broken, History, holders};
use crate::storm::claim::Claim;
use crate::storm::history::{Event, Journal};
use crate::storm::recipes::{election, lock, rw_lock, semaphore};
use crate::storm::scenario::Scenario;
use crate::storm::{ROOT, run};

/// How many clients contend for each recipe.
pub const CONTENDERS: usize = 2;
/// The name of the lock that is held through faults.
pub const LONG_LOCK: &str = "long-lock";
/// The longest time for which that lock is held, in milliseconds.
const LONG_HOLD_MS: u64 = 8_000;
/// Each client uses its recipe at most once in this time.
const PACE: Duration = Duration::from_secs(2);

/// The recipes in use.
pub fn scenarios() -> Vec<Box<dyn Scenario>> {
    vec![
        Box::new(lock::Locks),
        Box::new(LongLock),
        Box::new(rw_lock::RwLocks),
        Box::new(semaphore::Semaphores),
        Box::new(election::Elections),
    ]
}

/// Starts the clients. They run until the set is shut down.
pub async fn start(hosts: &str, journal: &Journal, rng: &mut fastrand::Rng) -> TestResult<JoinSet<()>> {
    run::prepare(hosts, &scenarios(), CONTENDERS).await?;
    let mut tasks = JoinSet::new();
    for scenario_number in 0..scenarios().len() {
        // Contenders share a beat. At this pace they would rarely meet by chance.
        let beat = tokio::time::Instant::now() + PACE.mul_f64(rng.f64());
        for number in 0..CONTENDERS {
            let scenario = scenarios().swap_remove(scenario_number);
            let (client, journal) =
                (Client::connect(hosts).await?, journal.of(format!("{}-{number}", scenario.name())));
            tasks.spawn(contend(
                Actor { number, actors: CONTENDERS, client, rng: rng.fork(), journal },
                scenario,
                beat,
            ));
        }
    }
    Ok(tasks)
}

async fn contend(mut actor: Actor, scenario: Box<dyn Scenario>, beat: tokio::time::Instant) {
    let mut beats = tokio::time::interval_at(beat, PACE);
    beats.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        beats.tick().await;
        let outcome = match ensure_session(&actor.client).await {
            Ok(client) => {
                actor.client = client;
                scenario.act(&mut actor).await
            }
            Err(error) => Err(format!("no next session: {error}")),
        };
        if let Err(why) = outcome {
            actor.journal.tell(scenario.name(), Event::Wrong(why));
        }
    }
}

/// A lock whose holder keeps it for seconds, also while it has no connection.
struct LongLock;

#[async_trait]
impl Scenario for LongLock {
    fn name(&self) -> &'static str {
        LONG_LOCK
    }

    async fn act(&self, actor: &mut Actor) -> Result<(), String> {
        let lock = Lock::acquire(format!("{ROOT}/{LONG_LOCK}")).on(&actor.client).loss_policy(LossPolicy::Expired);
        let Some(guard) = excused(lock.await)? else { return Ok(()) };
        let time = actor.up_to(LONG_HOLD_MS);
        Claim::begin(&actor.journal, LONG_LOCK, 1, &*guard).last(time).await;
        actor.write(LONG_LOCK, guard.fenced(), guard.token().number()).await?;
        excused(guard.release().await).map(drop)
    }

    async fn settle(&self, actor: &mut Actor) -> Result<(), String> {
        self.act(actor).await
    }

    fn needs(&self, _actors: usize) -> Vec<String> {
        vec![mark_of(LONG_LOCK)]
    }

    fn judge(&self, history: &History) -> Result<usize, Broken> {
        holders::check_writes(history, LONG_LOCK)?;
        holders::check(history, 1, |what| what == LONG_LOCK)
    }
}
