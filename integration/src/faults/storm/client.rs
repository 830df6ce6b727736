//! The main loop of a client process in the storm test. Each client has its own thread and Tokio runtime. The runtime
//! is shut down at a random moment and then recreated.
//!
//! The parent signals the final phases by creating files in the history directory:
//!
//! - `calm`: clients drop all pending calls and guards, but keep their sessions. The dropped values must clean up
//!   without help from session expiry.
//! - `rest`: clients end these sessions and run a final pass, in which they use each recipe once without faults.

use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures_util::future::join_all;
use menagerie_core::client::Client;
use tokio::runtime::{Builder, Runtime};

use crate::scenarios::actor::RecipeScenarioActor;
use crate::scenarios::failure::tolerate;
use crate::scenarios::history::{RecipeHistoryEvent, RecipeHistoryRecorder};
use crate::scenarios::scenario::DynRecipeScenario;
use crate::{LONG_SESSION, TestResult};

/// Name of the file that makes clients drop their calls and guards while keeping their sessions.
pub const CANCEL_FILE: &str = "calm";
/// Name of the file that makes clients end their sessions and start the final pass.
pub const FINAL_PASS_FILE: &str = "rest";
/// Suffix of the name under which a client writes to the journal during the final pass.
pub const FINAL_PASS_SUFFIX: &str = "/calm";
/// Interval between checks for a signal file.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Range of session timeouts while faults are injected, in milliseconds.
const SESSION_TIMEOUT_MS: std::ops::Range<u64> = 4_000..6_000;
/// Number of tasks that share each client's session.
const TASKS_PER_CLIENT: usize = 2;
/// Range of lifetimes of a client's runtime, in milliseconds.
const RUNTIME_LIFETIME_MS: std::ops::Range<u64> = 2_000..20_000;

/// The parameters of a client process.
#[derive(Clone, Debug)]
pub struct RecipeWorkloadProcessConfig {
    /// The ensemble's connect string.
    pub hosts: String,
    /// The directory that contains the history and the signal files.
    pub folder: PathBuf,
    /// The unique sequence number of this process.
    pub process: u32,
    /// The numbers of the clients that run in this process.
    pub numbers: std::ops::Range<usize>,
    /// Total number of clients in all processes.
    pub actors: usize,
    /// The seed of the clients' RNGs.
    pub seed: u64,
}

type RecipeScenarioList = Arc<Vec<Box<dyn DynRecipeScenario>>>;

/// Runs the clients of this process until all have finished the final pass.
///
/// # Errors
/// Fails if a thread or file cannot be created, or if a client panics or cannot open or close its final session.
pub fn run(config: &RecipeWorkloadProcessConfig, scenarios: Vec<Box<dyn DynRecipeScenario>>) -> TestResult {
    let journal = RecipeHistoryRecorder::open(&config.folder, &format!("process-{}", config.process), config.process)?;
    let (scenarios, panic_journal) = (Arc::new(scenarios), journal.clone());
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        panic_journal.record("panic", RecipeHistoryEvent::Violation(panic.to_string()));
        default_hook(panic);
    }));
    thread::scope(|threads| {
        let start = |number| {
            let (scenarios, journal) = (Arc::clone(&scenarios), journal.clone());
            let named = thread::Builder::new().name(format!("client-{number}"));
            named.spawn_scoped(threads, move || run_client(config, number, &scenarios, &journal))
        };
        let clients = config.numbers.clone().map(start).collect::<std::io::Result<Vec<_>>>()?;
        clients.into_iter().try_for_each(|client| client.join().map_err(|_| "a client panicked")?)
    })
}

/// Runs one client. While faults are injected, it repeatedly runs random scenarios on a new tokio runtime and session,
/// and drops the runtime at a random time. It then uses each recipe once on a fresh session, to check that the recipe
/// still works.
fn run_client(
    config: &RecipeWorkloadProcessConfig,
    number: usize,
    scenarios: &RecipeScenarioList,
    journal: &RecipeHistoryRecorder,
) -> TestResult {
    let mut rng = fastrand::Rng::with_seed(config.seed ^ (u64::from(config.process) << 32) ^ number as u64);
    let mut incarnation = 0;
    while !config.file_exists(CANCEL_FILE) {
        incarnation += 1;
        let journal = journal.for_client(format!("{number}/{}.{incarnation}", config.process));
        let runtime = runtime(&mut rng)?;
        let session_future = run_session(config.clone(), number, Arc::clone(scenarios), journal.clone(), rng.fork());
        let (task, time) = (runtime.spawn(session_future), Duration::from_millis(rng.u64(RUNTIME_LIFETIME_MS)));
        runtime.block_on(async {
            tokio::select! {
                () = shutdown_timer(time, config) => {}
                _ended = task => {}
            }
        });
        // Record this before the runtime is dropped. Dropping it closes the sessions, and other clients can then
        // acquire their locks.
        journal.record("client", RecipeHistoryEvent::Shutdown);
        if rng.bool() {
            runtime.shutdown_background();
        }
    }
    let journal = journal.for_client(format!("{number}/{}{FINAL_PASS_SUFFIX}", config.process));
    Builder::new_multi_thread().worker_threads(1).enable_all().build()?.block_on(async {
        let client = Client::builder().hosts(&config.hosts).session_timeout(LONG_SESSION).connect().await?;
        let mut actor = RecipeScenarioActor::new(number, config.actors, client, journal, rng);
        actor.is_settling = true;
        final_pass(&actor, scenarios).await;
        Ok(actor.client.close().await?)
    })
}

fn runtime(rng: &mut fastrand::Rng) -> std::io::Result<Runtime> {
    let mut builder = if rng.bool() { Builder::new_current_thread() } else { Builder::new_multi_thread() };
    builder.worker_threads(1).enable_all().build()
}

/// Opens a session and runs the scenarios on it in several tasks, until the final phases begin or the future is
/// dropped.
async fn run_session(
    config: RecipeWorkloadProcessConfig,
    number: usize,
    scenarios: RecipeScenarioList,
    journal: RecipeHistoryRecorder,
    mut rng: fastrand::Rng,
) {
    let time = Duration::from_millis(rng.u64(SESSION_TIMEOUT_MS));
    let builder = Client::builder().hosts(&config.hosts).session_timeout(time).dedicated_thread(rng.bool());
    let client = loop {
        if let Ok(client) = builder.clone().connect().await {
            break client;
        }
    };
    let task = |task: usize| {
        // Every task gets a unique actor number. The first task uses the client's own number.
        let (number, rng) = (number + task * config.actors, rng.fork());
        let (client, journal) = (client.clone(), journal.clone());
        run_scenarios(RecipeScenarioActor::new(number, config.actors, client, journal, rng), &scenarios)
    };
    tokio::select! {
        _all = join_all((0..TASKS_PER_CLIENT).map(task)) => {}
        () = config.wait_for_file(CANCEL_FILE) => {}
    }
    config.wait_for_file(FINAL_PASS_FILE).await;
    drop(client);
}

/// Completes after `time`, which makes the caller shut down the client's runtime and session.
///
/// Never completes if the parent process has created `CANCEL_FILE` by then, because sessions must stay open while the
/// parent checks for leaks.
async fn shutdown_timer(time: Duration, config: &RecipeWorkloadProcessConfig) {
    tokio::time::sleep(time).await;
    if config.file_exists(CANCEL_FILE) {
        std::future::pending::<()>().await;
    }
}

/// Runs random scenarios in a loop.
async fn run_scenarios(mut actor: RecipeScenarioActor, scenarios: &RecipeScenarioList) {
    loop {
        if let Err(error) = actor.begin_step() {
            return actor
                .journal
                .record("client", RecipeHistoryEvent::Violation(format!("the client has ended: {error}")));
        }
        let scenario = &scenarios[actor.random_below(scenarios.len())];
        actor.journal.record(scenario.name(), RecipeHistoryEvent::StepStarted);
        if let Err(error) = tolerate(scenario.act_boxed(&actor).await) {
            actor.journal.record(scenario.name(), RecipeHistoryEvent::Violation(error.to_string()));
        }
    }
}

/// Uses each recipe once. All clients go through the recipes in the same order.
async fn final_pass(actor: &RecipeScenarioActor, scenarios: &RecipeScenarioList) {
    for scenario in scenarios.iter() {
        actor.journal.record(scenario.name(), RecipeHistoryEvent::StepStarted);
        if let Err(error) = scenario.settle_boxed(actor).await {
            actor.journal.record(scenario.name(), RecipeHistoryEvent::Violation(format!("final pass failed: {error}")));
        }
    }
    actor.journal.record("client", RecipeHistoryEvent::Note("finished the final pass".to_owned()));
}

impl RecipeWorkloadProcessConfig {
    /// Returns true if the parent has created the signal file `file`.
    fn file_exists(&self, file: &str) -> bool {
        self.folder.join(file).exists()
    }

    async fn wait_for_file(&self, file: &str) {
        while !self.file_exists(file) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
