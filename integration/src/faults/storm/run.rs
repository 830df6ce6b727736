//! Runs a storm test, from starting the ensemble to printing the report.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use menagerie_core::client::Client;
use menagerie_core::wire::CreateMode;

use super::client::{CANCEL_FILE, FINAL_PASS_FILE, FINAL_PASS_SUFFIX, RecipeWorkloadProcessConfig};
use super::faults::{self, FaultInjectionStopFlag};
use super::leaks;
use super::processes::StormClientChildProcesses;
use crate::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use crate::harness::software::ServerSoftware;
use crate::scenarios::actor::RecipeScenarioActor;
use crate::scenarios::check::{RecipeHistory, RecipeViolation};
use crate::scenarios::history::{
    RecipeHistoryEvent, RecipeHistoryFileReader, RecipeHistoryLine, RecipeHistoryRecorder,
};
use crate::scenarios::recipes;
use crate::scenarios::scenario::DynRecipeScenario;
use crate::{LONG_SESSION, TestResult};

/// Interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Time after which the sessions of the last killed clients have expired.
const SESSION_EXPIRY_WAIT: Duration = Duration::from_secs(8);
/// Time allowed for the final pass and for each scenario's cleanup, even on a slow machine.
const SETTLE_TIMEOUT: Duration = Duration::from_mins(3);
/// Maximum number of violations, errors or leaks to print.
const MAX_REPORTED: usize = 10;

/// The parameters of a storm test.
#[derive(Clone, Debug)]
pub struct RecipeStormOptions {
    /// How long faults are injected.
    pub time: Duration,
    /// Number of clients.
    pub clients: usize,
    /// The RNG seed. It does not make a run reproducible, because the outcome also depends on timing.
    pub seed: u64,
    /// Comma-separated names of the recipes to run, or `None` for all.
    pub recipes: Option<String>,
}

/// Configures three members with a short `syncLimit`, TTL znodes, and frequent cleanup of empty containers.
fn ensemble_builder(software: &ServerSoftware) -> TestResult<ProcessEnsembleBuilder> {
    let builder = ProcessEnsembleBuilder::three(software)?.set("syncLimit", "4").set("initLimit", "20");
    let builder = builder.set("znode.container.checkIntervalMs", "1000").set("extendedTypesEnabled", "true");
    Ok(builder.set("znode.container.maxNeverUsedIntervalMs", "5000"))
}

/// Runs a storm test and prints its report to standard output. Returns false if it found a violation, an error or a
/// leak.
///
/// # Errors
/// Fails if a member or client process cannot be started or does not recover.
pub fn run(software: &ServerSoftware, options: &RecipeStormOptions) -> TestResult<bool> {
    let scenarios = recipes::named(options.recipes.as_deref())?;
    let mut ensemble = ensemble_builder(software)?.start()?;
    let folder = tempfile::Builder::new().prefix("menagerie-storm-").tempdir()?;
    let journal = RecipeHistoryRecorder::open(folder.path(), "storm", 0)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let (hosts, actors) = (ensemble.connect_string(), options.clients);
    runtime.block_on(prepare(&hosts, &scenarios, actors))?;

    let config = RecipeWorkloadProcessConfig {
        hosts: hosts.clone(),
        folder: folder.path().to_owned(),
        process: 0,
        numbers: 0..0,
        actors,
        seed: options.seed,
    };
    let mut processes = StormClientChildProcesses::start(config, options.recipes.clone())?;
    let reader = RecipeHistoryFileReader::open(folder.path())?;
    let mut progress = RecipeStormProgressReporter { reader, history: RecipeHistory::default() };
    inject_faults(options, &mut ensemble, &mut processes, &journal, &mut progress)?;

    println!("faults stopped; waiting for {actors} clients to finish");
    thread::sleep(SESSION_EXPIRY_WAIT);
    File::create(folder.path().join(CANCEL_FILE))?;
    let mut problems = runtime.block_on(check_live_session_leaks(&hosts, &ensemble))?;
    File::create(folder.path().join(FINAL_PASS_FILE))?;
    if processes.wait(SETTLE_TIMEOUT)? {
        problems.extend(runtime.block_on(finish_scenarios(&hosts, &scenarios, actors, &journal))?);
        let leaked = leaks::nonzero_metrics(&ensemble, &leaks::LEAK_METRICS)?;
        problems.extend(leaked.iter().map(|leaked| format!("leaked: {leaked}")));
        ensemble.wait_until_latest_digests_match()?;
    } else {
        progress.read()?;
        problems.push(format!("the client processes did not exit within {SETTLE_TIMEOUT:?}"));
        problems.extend(progress.stuck());
    }
    drop(processes);
    progress.read()?;
    let passed = report(&scenarios, &progress.history, problems);
    if !passed {
        println!("full history: {}", folder.keep().join("history").display());
    }
    Ok(passed)
}

/// Creates the znodes that the scenarios require.
pub(crate) async fn prepare(hosts: &str, scenarios: &[Box<dyn DynRecipeScenario>], actors: usize) -> TestResult {
    let client = Client::builder().hosts(hosts).session_timeout(LONG_SESSION).connect().await?;
    for path in scenarios.iter().flat_map(|scenario| scenario.required_paths(actors)) {
        client.create(&path, "", CreateMode::Persistent).await?;
    }
    Ok(client.close().await?)
}

/// Injects member and client faults concurrently for `options.time`, and prints progress.
fn inject_faults(
    options: &RecipeStormOptions,
    ensemble: &mut ProcessEnsemble,
    processes: &mut StormClientChildProcesses,
    journal: &RecipeHistoryRecorder,
    progress: &mut RecipeStormProgressReporter,
) -> TestResult {
    let (stop, mut rng) = (FaultInjectionStopFlag::default(), fastrand::Rng::with_seed(options.seed));
    let (for_members, for_clients) = (rng.fork(), rng.fork());
    let started = Instant::now();
    let (done, ended) = mpsc::channel::<std::io::Result<usize>>();
    thread::scope(|threads| {
        let (stop, done) = (&stop, &done);
        threads.spawn(move || done.send(faults::inject_member_faults(ensemble, journal, for_members, stop)));
        threads.spawn(move || done.send(faults::inject_client_faults(processes, journal, for_clients, stop)));
        let mut result = Ok(());
        while started.elapsed() < options.time && result.is_ok() {
            // A fault injection thread returns early only if it has failed.
            result = match ended.recv_timeout(PROGRESS_INTERVAL.min(options.time.saturating_sub(started.elapsed()))) {
                Ok(outcome) => outcome.map(drop),
                Err(_) => progress.read().map(|()| progress.print(started.elapsed())),
            };
        }
        stop.set();
        result
    })?;
    Ok(ended.try_iter().try_for_each(|outcome| outcome.map(drop))?)
}

/// Checks that no ephemeral znodes or watches remain after the clients have dropped all calls and guards but kept their
/// sessions. Returns a description of each leak.
async fn check_live_session_leaks(hosts: &str, ensemble: &ProcessEnsemble) -> TestResult<Vec<String>> {
    let client = Client::builder().hosts(hosts).session_timeout(LONG_SESSION).connect().await?;
    let leaked = leaks::ephemerals(&client).await?.into_iter().take(MAX_REPORTED);
    client.close().await?;
    let watches = leaks::nonzero_metrics(ensemble, &[leaks::WATCH_COUNT])?;
    Ok(leaked.chain(watches).map(|leaked| format!("leaked by a live session: {leaked}")).collect())
}

/// Runs each scenario's final cleanup, then checks for leaked znodes. Returns a description of each problem.
async fn finish_scenarios(
    hosts: &str,
    scenarios: &[Box<dyn DynRecipeScenario>],
    actors: usize,
    journal: &RecipeHistoryRecorder,
) -> TestResult<Vec<String>> {
    let client = Client::builder().hosts(hosts).session_timeout(LONG_SESSION).connect().await?;
    let journal = journal.for_client("last".to_owned());
    let mut actor = RecipeScenarioActor::new(actors, actors, client, journal, fastrand::Rng::with_seed(0));
    actor.is_settling = true;
    actor.client.sync("/").await?;
    let mut problems = Vec::new();
    for scenario in scenarios {
        match tokio::time::timeout(SETTLE_TIMEOUT, scenario.finish_boxed(&actor)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => problems.push(format!("final cleanup of {} failed: {error}", scenario.name())),
            Err(_) => problems.push(format!("final cleanup of {} timed out", scenario.name())),
        }
    }
    let leaked = leaks::znodes(&actor.client, scenarios, actors).await?;
    problems.extend(leaked.iter().take(MAX_REPORTED).map(|path| format!("leaked: {path}")));
    if leaked.len() > MAX_REPORTED {
        problems.push(format!("leaked: {} more znodes", leaked.len() - MAX_REPORTED));
    }
    actor.client.close().await?;
    Ok(problems)
}

/// Reads the history file while the test runs, and reports the clients' progress.
struct RecipeStormProgressReporter {
    reader: RecipeHistoryFileReader,
    history: RecipeHistory,
}

impl RecipeStormProgressReporter {
    fn read(&mut self) -> std::io::Result<()> {
        self.history.lines.extend(self.reader.next_lines()?);
        Ok(())
    }

    fn print(&self, elapsed: Duration) {
        let count = |wanted: fn(&RecipeHistoryEvent) -> bool| {
            self.history.lines.iter().filter(|line| wanted(&line.event)).count()
        };
        println!(
            "{:>4} s: {} uses, {} actions done, {} holds, {} fault and recovery events, {} errors",
            elapsed.as_secs(),
            count(|event| *event == RecipeHistoryEvent::StepStarted),
            count(|event| matches!(event, RecipeHistoryEvent::Done { .. })),
            count(|event| matches!(event, RecipeHistoryEvent::Held { .. })),
            count(|event| matches!(event, RecipeHistoryEvent::Note(_) | RecipeHistoryEvent::Paused)),
            count(|event| matches!(event, RecipeHistoryEvent::Violation(_))),
        );
    }

    /// Returns a message for each client that has started a recipe in the final pass, but has not finished the pass.
    fn stuck(&self) -> Vec<String> {
        let mut last: BTreeMap<&str, &RecipeHistoryLine> = BTreeMap::new();
        for line in self.history.lines.iter().filter(|line| line.client.ends_with(FINAL_PASS_SUFFIX)) {
            if matches!(line.event, RecipeHistoryEvent::StepStarted | RecipeHistoryEvent::Note(_)) {
                last.insert(&line.client, line);
            }
        }
        let stuck = last.values().filter(|line| line.event == RecipeHistoryEvent::StepStarted);
        stuck.map(|line| format!("{} is stuck in the final pass, in {}", line.client, line.subject)).collect()
    }
}

/// Checks the history and prints the report. Returns true if there are no violations and no other problems.
fn report(scenarios: &[Box<dyn DynRecipeScenario>], history: &RecipeHistory, mut problems: Vec<String>) -> bool {
    for line in &history.lines {
        if let RecipeHistoryEvent::Violation(error) = &line.event {
            problems.push(format!("{} of {} at {}: {error}", line.subject, line.client, line.at));
        }
    }
    println!("\n{:<16} {:>8} {:>8}   invariants", "recipe", "uses", "done");
    let mut violations: Vec<RecipeViolation> = Vec::new();
    for scenario in scenarios {
        let uses = history.about(scenario.name()).filter(|line| line.event == RecipeHistoryEvent::StepStarted).count();
        match scenario.check(history) {
            Ok(done) => println!("{:<16} {uses:>8} {done:>8}   ok", scenario.name()),
            Err(error) => {
                println!("{:<16} {uses:>8} {:>8}   VIOLATED: {error}", scenario.name(), "");
                violations.push(error);
            }
        }
    }
    for violation in violations.iter().take(MAX_REPORTED) {
        println!("\n{violation}");
        history.excerpt(violation).iter().for_each(|line| println!("  {line}"));
    }
    for error in problems.iter().take(MAX_REPORTED) {
        println!("{error}");
    }
    if problems.len() > MAX_REPORTED {
        println!("and {} more", problems.len() - MAX_REPORTED);
    }
    violations.is_empty() && problems.is_empty()
}
