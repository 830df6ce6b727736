//! The parent process of the test: releases tasks, injects faults, and checks the outcomes and the remaining znodes.

use std::collections::BTreeSet;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use menagerie_core::client::{self, Client, Version};
use tokio::runtime::Runtime;

use super::check::TaskChaosJournalSummary;
use super::cluster::TaskChaosCluster;
use super::cluster::TaskChaosFaultKind::{Kill, Pause};
use super::cluster::TaskChaosFaultTarget::{LeadingServer, Peer};
use super::journal::{ChaosTaskOutcome, TaskChaosJournal, TaskChaosJournalEntry};
use super::peer::TaskChaosProcessRole;
use super::peer::TaskChaosProcessRole::{Master, Worker};
use crate::TestResult;
use crate::faults::storm::leaks;
use crate::harness::software::ServerSoftware;

/// Time allowed for any wait during which no task finishes.
const STALL_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const LEAK_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of violations to print.
const MAX_REPORTED: usize = 10;
/// The recipe's directories, which are persistent.
const DIRECTORIES: [&str; 5] = ["/assign", "/dead", "/receipts", "/tasks", "/workers"];

/// The options of `harness task-chaos`.
#[derive(Debug, clap::Args)]
pub struct TaskChaosOptions {
    /// The number of tasks
    #[arg(long, default_value_t = 100_000)]
    tasks: u32,
    /// Each round kills and pauses a worker, the master, the client and the leading server, in a random order
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Determines the faults, but not the timing; random by default
    #[arg(long)]
    seed: Option<u64>,
    /// Test on Apache ZooKeeper instead of Menagerie
    #[arg(long)]
    pub zookeeper: bool,
    /// Make the peers return one wrong result, lose one task and leave one znode, to see the checks fail
    #[arg(long)]
    plant_bugs: bool,
}

struct TaskChaosRun {
    cluster: TaskChaosCluster,
    journal: TaskChaosJournal,
    ledger: TaskChaosJournalSummary,
    started: Instant,
}

/// Runs the test on three servers, and prints its report.
///
/// # Errors
/// Fails if a guarantee is violated, if a process fails, or if the tasks stop making progress.
pub fn run(software: &ServerSoftware, options: &TaskChaosOptions) -> TestResult {
    let seed = options.seed.unwrap_or_else(|| fastrand::u64(..1 << 32));
    println!("{} tasks, {} rounds of faults, --seed {seed}, {}", options.tasks, options.rounds, software.name());
    let folder = tempfile::Builder::new().prefix("menagerie-task-chaos-").tempdir()?;
    run_in(folder.path(), software, options, seed)
        .map_err(|error| format!("{error}\nthe journal and the peers' log are in {}", folder.keep().display()).into())
}

fn run_in(folder: &Path, software: &ServerSoftware, options: &TaskChaosOptions, seed: u64) -> TestResult {
    let mut arguments = vec![format!("--tasks={}", options.tasks)];
    arguments.extend(options.plant_bugs.then(|| "--plant-bugs".to_owned()));
    let (journal, cluster) = (TaskChaosJournal::open(folder)?, TaskChaosCluster::start(software, folder, arguments)?);
    let mut run =
        TaskChaosRun { cluster, journal, ledger: TaskChaosJournalSummary::new(options.tasks), started: Instant::now() };
    let finished = run.run_tasks(options, &mut fastrand::Rng::with_seed(seed));
    let (seconds, aborts) = (run.started.elapsed().as_secs_f64(), run.cluster.aborts);
    println!("\n{}\n{} tasks in {seconds:.0} s; {aborts} workers aborted", run.ledger.summary(), run.ledger.finished);
    let mut violations = run.ledger.violations();
    match finished {
        Ok(()) => violations.extend(run.shut_down(violations.is_empty())?),
        Err(error) => violations.insert(0, error.to_string()),
    }
    if violations.is_empty() {
        println!("every task had exactly one correct outcome, and no znode, watch or session is left");
        return Ok(());
    }
    let count = violations.len();
    violations.truncate(MAX_REPORTED);
    Err(format!("{count} violations\n{}", violations.join("\n")).into())
}

impl TaskChaosRun {
    /// Injects the faults, and waits for all tasks to finish. Before each fault, it allows the client to submit another
    /// slice of the tasks, so that every fault hits a busy cluster on a machine of any speed.
    fn run_tasks(&mut self, options: &TaskChaosOptions, rng: &mut fastrand::Rng) -> TestResult {
        let targets = [Peer(Worker), Peer(Master), Peer(TaskChaosProcessRole::Client), LeadingServer];
        let kinds: Vec<_> = targets.into_iter().flat_map(|it| [(it, Kill), (it, Pause)]).collect();
        let mut faults = kinds.repeat(options.rounds);
        faults.chunks_mut(kinds.len()).for_each(|round| rng.shuffle(round));
        let slice = options.tasks / faults.len().max(1) as u32;
        for (index, (target, action)) in (0..).zip(faults) {
            self.wait_for("a process to inject a fault into", |run| run.cluster.find(target, run.ledger.master, rng))?;
            self.journal.record(&TaskChaosJournalEntry::Released((index + 1) * slice))?;
            // Inject the fault once a randomly chosen task of the new slice has been submitted, or once its first task
            // has been submitted and a random number of further tasks have finished. Do not wait for all earlier tasks
            // to finish.
            let (first, before) = (index * slice, self.ledger.finished);
            let (submitted, finished) =
                if rng.bool() { (rng.u32(0..=slice / 2), 0) } else { (0, rng.u32(0..=slice / 2)) };
            self.wait_for("tasks to finish", |run| {
                let is_submitted =
                    run.ledger.tasks.get((first + submitted) as usize).is_none_or(|it| it.name.is_some());
                (is_submitted && run.ledger.finished >= before + finished).then_some(())
            })?;
            let found = self.wait_for("a process", |run| run.cluster.find(target, run.ledger.master, rng))?;
            let kills_client = (target, action) == (Peer(TaskChaosProcessRole::Client), Kill);
            let kill_lock = kills_client.then(|| self.journal.lock_kills()).transpose()?;
            self.cluster.inject(target, found, action)?;
            drop(kill_lock);
            let (seconds, open) = (self.started.elapsed().as_secs_f64(), self.ledger.released - self.ledger.finished);
            println!("{seconds:>6.1} s  {action:?} {target:?}, with {open} open tasks");
        }
        self.journal.record(&TaskChaosJournalEntry::Released(options.tasks))?;
        self.wait_for("all tasks to finish", |run| {
            (run.ledger.collected == options.tasks && run.cluster.is_healthy()).then_some(())
        })
    }

    /// Removes the dead letters and stops the masters, workers and client. Returns a description of each leak and each
    /// missing dead letter. Waits for znodes to be cleaned up only if `is_passing`.
    fn shut_down(&mut self, is_passing: bool) -> TestResult<Vec<String>> {
        self.cluster.ensemble.wait_until_all_serve()?;
        self.cluster.stop(TaskChaosProcessRole::Client, STALL_TIMEOUT)?;
        let runtime = Runtime::new()?;
        let client = runtime.block_on(self.cluster.ensemble.connect())?;
        let mut left = runtime.block_on(remove_dead_letters(&client, &self.ledger))?;
        // Each step lists the znodes that may remain, and the processes to stop once all other znodes are gone. The
        // tasks must be deleted before the workers stop, and the workers' znodes before the masters stop.
        let steps: [(&[&str], _); 3] =
            [(&["/master", "/workers/*", "/assign/*"], Some(Worker)), (&["/master"], Some(Master)), (&[], None)];
        for (allowed, next_to_stop) in steps {
            let deadline = Instant::now() + if is_passing { STALL_TIMEOUT } else { Duration::ZERO };
            let mut znodes = runtime.block_on(unexpected_znodes(&client, allowed))?;
            while !znodes.is_empty() && Instant::now() < deadline {
                thread::sleep(LEAK_POLL_INTERVAL);
                self.cluster.supervise()?;
                znodes = runtime.block_on(unexpected_znodes(&client, allowed))?;
            }
            if !znodes.is_empty() {
                left.extend(znodes.iter().map(|path| format!("znode {path} is left")));
                return Ok(left);
            }
            next_to_stop.map(|role| self.cluster.stop(role, STALL_TIMEOUT)).transpose()?;
        }
        runtime.block_on(client.close())?;
        left.extend(leaks::nonzero_metrics(&self.cluster.ensemble, &leaks::LEAK_METRICS)?);
        Ok(left)
    }

    /// Supervises the processes and follows the journal until `poll` returns a value.
    fn wait_for<T>(&mut self, goal: &str, mut poll: impl FnMut(&Self) -> Option<T>) -> TestResult<T> {
        let mut progress = (self.ledger.finished, Instant::now());
        loop {
            self.cluster.supervise()?;
            self.ledger.apply(self.journal.read_new()?);
            if let Some(value) = poll(self) {
                return Ok(value);
            }
            if self.ledger.finished > progress.0 {
                progress = (self.ledger.finished, Instant::now());
            } else if progress.1.elapsed() > STALL_TIMEOUT {
                return Err(format!("no task finished in {STALL_TIMEOUT:?} of waiting for {goal}").into());
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Deletes the dead letter of each failed task, and describes the ones that are missing.
async fn remove_dead_letters(client: &Client, ledger: &TaskChaosJournalSummary) -> TestResult<Vec<String>> {
    let failed =
        ledger.tasks.iter().filter(|log| matches!(log.outcomes.first(), Some(ChaosTaskOutcome::Failed { .. })));
    let names: BTreeSet<_> = failed.filter_map(|log| log.name.as_ref()).collect();
    let deletes: Vec<_> = names.iter().map(|name| client.delete(&format!("/dead/{name}"), Version::Any)).collect();
    let mut missing = Vec::new();
    for (name, delete) in names.iter().zip(deletes) {
        match delete.await {
            Err(error) if error.is_no_node() => missing.push(format!("{name} failed, but has no dead letter")),
            deleted => deleted?,
        }
    }
    Ok(missing)
}

/// Lists the znodes other than [`DIRECTORIES`] and `allowed`, in which `/*` matches any child.
async fn unexpected_znodes(client: &Client, allowed: &[&str]) -> TestResult<Vec<String>> {
    let mut znodes = current_znodes(client).await?;
    znodes.retain(|path| {
        let pattern = format!("{}/*", path.rsplit_once('/').unwrap_or_default().0);
        !DIRECTORIES.iter().chain(allowed).any(|it| it == path || *it == pattern)
    });
    Ok(znodes)
}

/// Lists all znodes. Retries after a connection loss, because a stalled machine can cause an election at any time.
async fn current_znodes(client: &Client) -> TestResult<Vec<String>> {
    let deadline = Instant::now() + STALL_TIMEOUT;
    let list = async || {
        client.sync("/").await?;
        leaks::all_znodes(client).await
    };
    loop {
        let listed = list().await;
        let is_retryable = listed.as_ref().is_err_and(|it| it.downcast_ref().is_some_and(client::Error::is_retryable));
        if !is_retryable || Instant::now() > deadline {
            return listed;
        }
        tokio::time::sleep(LEAK_POLL_INTERVAL).await;
    }
}
