//! A job system in one program: three servers, two masters, three workers and a client that submits tasks.
//!
//! While the tasks run, one of them fails and is retried, and the demo kills a worker, the active master and the
//! leading server. It succeeds only if every task has exactly one result.
//!
//! Run `cargo run -p menagerie-examples --bin master_worker`. To run each role as a separate process, use
//! `master_worker master|worker|submit|status --connect HOSTS`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use clap::{Parser, Subcommand};
use futures_util::StreamExt;
use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use menagerie_core::client::{CONNECT_VARIABLE, Client, DEFAULT_HOSTS};
use menagerie_core::embedded::Ensemble;
use menagerie_recipes::HandlerError;
use menagerie_recipes::master_worker::{Master, MasterEvent, TaskClient, TaskKind, TaskStatus, Worker, WorkerEvent};
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::ctrl_c;
use tokio::time::sleep;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const TASKS: u64 = 30;
const WORKERS: [&str; 3] = ["worker1", "worker2", "worker3"];
const CONCURRENCY: usize = 2;
/// The input whose first attempt fails.
const FLAKY_NUMBER: u64 = 2;
/// The session timeout of the demo's masters and workers. It is short, because failover waits for a session to expire.
const SESSION_TIMEOUT: Duration = Duration::from_secs(2);
const DEMO_TIMEOUT: Duration = Duration::from_mins(2);

/// The task of squaring a number. Each kind of task is a Rust type, whose fields are the input.
#[derive(Serialize, Deserialize)]
struct SquareTask(u64);

impl TaskKind for SquareTask {
    const NAME: &str = "square";
    type Output = u64;
}

/// Creates a worker that squares numbers, slowly enough to watch.
fn worker(client: &Client, name: &str, report: Arc<DemoEventReporter>) -> Worker {
    let (me, events) = (name.to_owned(), Arc::clone(&report));
    Worker::new()
        .on(client)
        .name(name)
        .concurrency(CONCURRENCY)
        .handle(async move |SquareTask(number), ctx| {
            if number == FLAKY_NUMBER && ctx.attempt() == 1 {
                report.print(format!("FAIL {}, which will be retried", ctx.task()));
                return Err("the disk is busy".into());
            }
            let steps = 4 + number % 4;
            for step in 0..steps {
                ctx.progress(step as f64 / steps as f64);
                sleep(Duration::from_millis(100)).await;
            }
            number.checked_mul(number).ok_or_else(|| HandlerError::permanent("the square is too large"))
        })
        .on_event(move |event| events.on_worker_event(&me, event))
}

fn master(client: &Client, name: &str, report: Arc<DemoEventReporter>) -> Master {
    let me = name.to_owned();
    Master::new().on(client).name(name).on_event(move |event| report.on_master_event(&me, event))
}

/// Submits the demo's tasks and checks their results. Along the way, kills a worker, the active master and the leading
/// server.
async fn square_numbers(tasks: &TaskClient, cluster: &mut MasterWorkerDemo, bar: &ProgressBar) -> Result {
    // On an overloaded machine, live workers can lose their short sessions too, and that can use up attempts.
    let mut results = tasks.submit_all((1..=TASKS).map(SquareTask)).max_attempts(10).await?;
    cluster.report.print(format!("{TASKS} tasks submitted"));
    let mut squares = BTreeMap::new();
    while let Some((index, square)) = results.next().await {
        squares.insert(index, square?);
        bar.inc(1);
        match squares.len() {
            6 => cluster.kill("worker1"),
            12 => cluster.kill_active_master(),
            18 => cluster.kill_leading_server().await,
            _ => {}
        }
    }
    if !squares.into_values().eq((1..=TASKS).map(|number| number * number)) {
        return Err("a result is wrong or missing".into());
    }
    if !tasks.list().await?.is_empty() {
        return Err("a task remains after all results were collected".into());
    }
    Ok(())
}

/// Shows a bar for each slot of each worker, with the progress that the client reads from the servers.
async fn show_progress(tasks: &TaskClient, bars: &MultiProgress, style: &ProgressStyle) -> ! {
    let new_bar = |name: &'static str| bars.add(ProgressBar::new(100).with_style(style.clone()).with_prefix(name));
    let slots = WORKERS.map(|name| (name, [name; CONCURRENCY].map(new_bar)));
    loop {
        let statuses = tasks.list().await.unwrap_or_default();
        for (name, worker_bars) in &slots {
            let mut running = statuses.iter().filter_map(|(task, status)| match status {
                TaskStatus::Assigned { worker, attempt, progress } if worker == name => {
                    Some((format!("{task}, attempt {attempt}"), progress.unwrap_or_default()))
                }
                _ => None,
            });
            for bar in worker_bars {
                let (label, fraction) = running.next().unwrap_or_default();
                bar.set_position((100.0 * fraction) as u64);
                bar.set_message(label);
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}

async fn demo() -> Result {
    let report = Arc::new(DemoEventReporter::default());
    let mut cluster = MasterWorkerDemo::start(Arc::clone(&report)).await?;
    let client = Client::builder().hosts(cluster.ensemble.connect_string()).session_timeout(DEMO_TIMEOUT);
    let client = client.connect().await?;
    let tasks = TaskClient::new().on(&client);

    let style = ProgressStyle::with_template("{prefix:>8} [{bar:30}] {percent:>3}% {msg}")?.progress_chars("=> ");
    let bar = report.bars.add(ProgressBar::new(TASKS).with_style(style.clone()).with_prefix("results"));
    let outcome = tokio::select! {
        outcome = square_numbers(&tasks, &mut cluster, &bar) => outcome,
        never = show_progress(&tasks, &report.bars, &style) => match never {},
        () = sleep(DEMO_TIMEOUT) => Err("the tasks did not finish in time".into()),
    };
    bar.finish_and_clear();
    cluster.processes.clear();
    client.close().await?;
    cluster.ensemble.stop().await;
    outcome?;

    let events = report.events();
    if BTreeSet::from_iter(&events.committed).len() != events.committed.len() {
        return Err("two workers stored a result for the same task".into());
    }
    println!("{TASKS} tasks, 3 crashes: every task has exactly one result");
    Ok(())
}

/// Prints the events of masters and workers, and records the ones that the demo needs.
#[derive(Default)]
struct DemoEventReporter {
    /// The live display. It is hidden unless standard error is a terminal.
    bars: MultiProgress,
    events: Mutex<RecordedDemoEvents>,
}

#[derive(Default)]
struct RecordedDemoEvents {
    active_master: String,
    /// The tasks whose outcome a worker has stored.
    committed: Vec<String>,
}

impl DemoEventReporter {
    /// Prints a line above the live display.
    fn print(&self, line: impl Display) {
        self.bars.suspend(|| println!("{line}"));
    }

    fn events(&self) -> MutexGuard<'_, RecordedDemoEvents> {
        self.events.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn on_master_event(&self, name: &str, event: MasterEvent) {
        match event {
            MasterEvent::Elected { epoch } => {
                name.clone_into(&mut self.events().active_master);
                self.print(format!("  {name} is the master now (epoch {epoch})"));
            }
            MasterEvent::WorkerLeft { worker, orphans } => {
                self.print(format!("  {name} takes back {orphans} task(s) from {worker}, which has left"));
            }
            MasterEvent::Deposed => self.print(format!("  {name} is no longer the master")),
            _ => {}
        }
    }

    fn on_worker_event(&self, name: &str, event: WorkerEvent) {
        match event {
            WorkerEvent::Registered => self.print(format!("  {name} is registered")),
            WorkerEvent::Unregistered => self.print(format!("  {name} is no longer registered")),
            WorkerEvent::Committed { task } => {
                if self.bars.is_hidden() {
                    self.print(format!("  {name} finished {task}"));
                }
                self.events().committed.push(task);
            }
            _ => {}
        }
    }
}

/// The servers, masters and workers of the demo.
struct MasterWorkerDemo {
    ensemble: Ensemble,
    processes: BTreeMap<&'static str, CrashableMasterOrWorker>,
    report: Arc<DemoEventReporter>,
}

impl MasterWorkerDemo {
    async fn start(report: Arc<DemoEventReporter>) -> Result<Self> {
        let ensemble = Ensemble::builder(3).tick_time(Duration::from_millis(200)).max_session_timeout(DEMO_TIMEOUT);
        let ensemble = ensemble.start().await?;
        let (hosts, leader) = (ensemble.connect_string(), ensemble.leader().await);
        report.print(format!("three servers listen on {hosts}; server {leader} is the leader"));
        let mut processes = BTreeMap::new();
        for name in ["master1", "master2"] {
            let report = Arc::clone(&report);
            processes.insert(
                name,
                CrashableMasterOrWorker::start(&hosts, move |client| master(client, name, report).run())?,
            );
        }
        for name in WORKERS {
            let report = Arc::clone(&report);
            processes.insert(
                name,
                CrashableMasterOrWorker::start(&hosts, move |client| worker(client, name, report).run())?,
            );
        }
        Ok(MasterWorkerDemo { ensemble, processes, report })
    }

    fn kill(&mut self, name: &str) {
        self.report.print(format!("KILL {name}"));
        self.processes.remove(name);
    }

    fn kill_active_master(&mut self) {
        let name = self.report.events().active_master.clone();
        self.kill(&name);
    }

    async fn kill_leading_server(&mut self) {
        let leader = self.ensemble.leader().await;
        self.report.print(format!("KILL server {leader}, the leader"));
        self.ensemble.kill(leader).await;
        let leader = self.ensemble.leader().await;
        self.report.print(format!("  server {leader} is the new leader"));
    }
}

/// A master or worker on its own runtime. Dropping it breaks the connection without closing the session, like a crash.
struct CrashableMasterOrWorker(Option<Runtime>);

impl CrashableMasterOrWorker {
    /// Connects a new client and runs `role` with it.
    fn start<F>(hosts: &str, role: impl FnOnce(&Client) -> F + Send + 'static) -> Result<Self>
    where
        F: Future<Output = std::result::Result<!, menagerie_recipes::Error>> + Send + 'static,
    {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let hosts = hosts.to_owned();
        runtime.spawn(async move {
            let client = loop {
                // A dedicated session thread would outlive the runtime and unregister the process in an orderly way.
                let builder = Client::builder().hosts(hosts.as_str()).dedicated_thread(false);
                match builder.session_timeout(SESSION_TIMEOUT).connect().await {
                    Ok(client) => break client,
                    Err(error) => eprintln!("a master or worker cannot connect: {error}"),
                }
            };
            let Err(error) = role(&client).await;
            eprintln!("a master or worker has stopped: {error}");
        });
        Ok(CrashableMasterOrWorker(Some(runtime)))
    }
}

impl Drop for CrashableMasterOrWorker {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

#[derive(Parser)]
#[command(about = "A master-worker cluster. Runs the whole demo by default, or a single role")]
struct Cli {
    /// Connect string, as host:port,host:port
    #[arg(long, global = true, env = CONNECT_VARIABLE, default_value = DEFAULT_HOSTS)]
    connect: String,
    /// Session timeout: how long the servers wait before they treat a silent process as dead
    #[arg(long, global = true, value_name = "MS", default_value_t = 6000)]
    session_timeout_ms: u64,
    #[command(subcommand)]
    role: Option<MasterWorkerSubcommand>,
}

#[derive(Subcommand)]
enum MasterWorkerSubcommand {
    /// Run a master until Ctrl-C. It is on standby until it is elected
    Master {
        /// Name of the master (default: `master-<pid>`)
        #[arg(long)]
        name: Option<String>,
    },
    /// Run a worker. After Ctrl-C it finishes its running tasks
    Worker {
        /// Name of the worker (default: `worker-<pid>`)
        #[arg(long)]
        name: Option<String>,
    },
    /// Submit numbers to be squared, and wait for the results
    Submit {
        /// Numbers to square
        #[arg(default_values_t = 1..=10u64)]
        numbers: Vec<u64>,
    },
    /// Show the status of every task
    Status,
}

/// Runs one role against external servers, or the demo if the command line names no role.
async fn run(cli: Cli) -> Result {
    let Some(role) = cli.role else { return demo().await };
    let session_timeout = Duration::from_millis(cli.session_timeout_ms);
    let client = Client::builder().hosts(cli.connect).session_timeout(session_timeout).connect().await?;
    let tasks = TaskClient::new().on(&client);
    let report = Arc::new(DemoEventReporter::default());
    report.bars.set_draw_target(ProgressDrawTarget::hidden());
    let or_default =
        |name: Option<String>, role: &str| name.unwrap_or_else(|| format!("{role}-{}", std::process::id()));
    match role {
        MasterWorkerSubcommand::Master { name } => {
            master(&client, &or_default(name, "master"), report).run_until(ctrl_c()).await?;
        }
        MasterWorkerSubcommand::Worker { name } => {
            worker(&client, &or_default(name, "worker"), report).run_until(ctrl_c()).await?;
        }
        MasterWorkerSubcommand::Submit { numbers } => {
            let mut handles = Vec::new();
            for number in numbers {
                handles.push((number, tasks.submit(SquareTask(number)).await?));
            }
            println!("{} tasks submitted", handles.len());
            for (number, handle) in handles {
                let done = handle.completed().await?;
                println!("{number}² = {} ({} by {})", done.output, done.task, done.worker);
            }
        }
        MasterWorkerSubcommand::Status => {
            for (task, status) in tasks.list().await? {
                println!("{task}: {status}");
            }
        }
    }
    Ok(client.close().await?)
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(Cli::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("master_worker: {error}");
            ExitCode::FAILURE
        }
    }
}
