//! A master-worker cluster in one program: an embedded ensemble of three servers, two masters, three workers and a
//! client that submits tasks.
//!
//! While the tasks run, the demo kills the active master, the ensemble's leader and a busy worker. The other processes
//! must detect each failure and take over. The demo prints a table of results, and succeeds only if every task was done
//! exactly once.
//!
//! Run `cargo run -p menagerie-examples --bin master_worker`. To run each role as a separate process, use
//! `master_worker master|worker|submit|status --connect HOSTS`.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use clap::{Parser, Subcommand};
use menagerie_core::client::{CONNECT_VARIABLE, Client, DEFAULT_HOSTS};
use menagerie_core::embedded::Ensemble;
use menagerie_recipes::codec::Text;
use menagerie_recipes::master_worker::{
    AssignedTask, CompletedTask, Handler, LeastLoadedStrategy, Master, MasterEvent, TaskClient, TaskFailure, Worker,
    WorkerEvent,
};
use tokio::runtime::{Builder, Runtime};

const TASKS: u64 = 24;
/// The session timeout of the demo's masters and workers. Short, so that the sessions of killed processes expire
/// quickly, but long enough that live sessions survive on a slow machine.
const SESSION_TIMEOUT: Duration = Duration::from_secs(2);
const DEMO_TIMEOUT: Duration = Duration::from_mins(2);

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
    role: Option<RoleCommand>,
}

#[derive(Subcommand)]
enum RoleCommand {
    /// Run the whole demo in this process
    Demo,
    /// Run a master, which is on standby until it is elected
    Master {
        /// Name of the master (default: `master-<pid>`)
        #[arg(long)]
        name: Option<String>,
    },
    /// Run a worker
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

fn main() -> ExitCode {
    let cli = Cli::parse();
    let outcome = match Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(run(cli)),
        Err(error) => Err(error.into()),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("master_worker: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(cli: Cli) -> Result<bool, Box<dyn Error>> {
    let Some(role) = cli.role else { return demo().await };
    let connect = || connect(&cli.connect, Duration::from_millis(cli.session_timeout_ms));
    let name = |given: Option<String>, role| given.unwrap_or_else(|| format!("{role}-{}", std::process::id()));
    match role {
        RoleCommand::Demo => return demo().await,
        RoleCommand::Master { name: given } => {
            master(&connect().await?, &name(given, "master"), EventLog::default()).run().await?;
        }
        RoleCommand::Worker { name: given } => {
            worker(&connect().await?, &name(given, "worker"), EventLog::default()).run().await?;
        }
        RoleCommand::Submit { numbers } => {
            let client = connect().await?;
            let tasks = TaskClient::new().on(&client);
            let mut handles = Vec::new();
            for number in numbers {
                handles.push((number, tasks.submit("square", number.to_string()).await?));
            }
            println!("{} tasks submitted", handles.len());
            for (number, handle) in handles {
                let done = handle.await?;
                println!("{number}² = {} ({} by {})", String::from_utf8_lossy(&done.output), done.task, done.worker);
            }
            client.close().await?;
        }
        RoleCommand::Status => {
            for (task, status) in TaskClient::new().on(&connect().await?).list().await? {
                println!("{task}: {status:?}");
            }
        }
    }
    Ok(true)
}

async fn connect(hosts: &str, session_timeout: Duration) -> Result<Client, menagerie_core::client::Error> {
    Client::builder().hosts(hosts).session_timeout(session_timeout).connect().await
}

/// A shared record of the events that masters and workers report: the current master, and the workers that started and
/// committed each task.
#[derive(Clone, Default)]
struct EventLog(Arc<Mutex<ReportedEvents>>);

#[derive(Default)]
struct ReportedEvents {
    master: Option<String>,
    started: BTreeMap<String, Vec<String>>,
    committed: BTreeMap<String, Vec<String>>,
}

impl EventLog {
    fn with<T>(&self, f: impl FnOnce(&mut ReportedEvents) -> T) -> T {
        f(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

fn master(client: &Client, name: &str, event_log: EventLog) -> Master {
    let me = name.to_owned();
    Master::new().on(client).name(name).strategy(LeastLoadedStrategy).on_event(move |event| match event {
        MasterEvent::Elected { epoch } => {
            println!("  {me} is the master now (epoch {epoch})");
            event_log.with(|events| events.master = Some(me.clone()));
        }
        MasterEvent::WorkerLeft { worker, orphans } => println!("  {me}: {worker} left, orphaning {orphans} task(s)"),
        MasterEvent::Reassigned { task, from, to } => println!("  {me}: reassigned {task} from {from} to {to}"),
        MasterEvent::WorkerJoined { worker } => println!("  {me}: {worker} joined"),
        MasterEvent::Deposed => println!("  {me} is no longer the master"),
        _ => {}
    })
}

fn worker(client: &Client, name: &str, event_log: EventLog) -> Worker {
    let me = name.to_owned();
    Worker::new().on(client).name(name).handler("square", SquareHandler).on_event(move |event| match event {
        WorkerEvent::Registered => println!("  {me} is registered"),
        WorkerEvent::Unregistered => println!("  {me} is no longer registered and cancels its tasks"),
        WorkerEvent::Started { task, .. } => {
            event_log.with(|events| events.started.entry(task).or_default().push(me.clone()));
        }
        WorkerEvent::Committed { task, .. } => {
            println!("  {me} finished {task}");
            event_log.with(|events| events.committed.entry(task).or_default().push(me.clone()));
        }
        WorkerEvent::Rejected { task } => println!("  {me} no longer owns {task}; its result was discarded"),
        _ => {}
    })
}

struct SquareHandler;

#[async_trait::async_trait]
impl Handler for SquareHandler {
    async fn handle(&self, task: &AssignedTask) -> Result<Bytes, TaskFailure> {
        let number: u64 = task.decode(&Text)?.parse()?;
        tokio::time::sleep(Duration::from_millis(150)).await;
        Ok((number * number).to_string().into())
    }
}

/// A master or worker on its own runtime. Shutting down the runtime breaks the connection without closing the session,
/// like a crash.
struct SimulatedProcess(Runtime);

impl SimulatedProcess {
    /// Connects a new session and runs `role` with it.
    fn start<F>(hosts: &str, role: impl FnOnce(Client) -> F + Send + 'static) -> Result<Self, Box<dyn Error>>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let hosts = hosts.to_owned();
        runtime.spawn(async move {
            let client = loop {
                match connect(&hosts, SESSION_TIMEOUT).await {
                    Ok(client) => break client,
                    Err(error) => eprintln!("a master or worker cannot connect: {error}"),
                }
            };
            role(client).await;
        });
        Ok(SimulatedProcess(runtime))
    }

    fn kill(self) {
        self.0.shutdown_background();
    }
}

async fn demo() -> Result<bool, Box<dyn Error>> {
    let ensemble = Ensemble::builder(3).tick_time(Duration::from_millis(200)).max_session_timeout(DEMO_TIMEOUT);
    let mut ensemble = ensemble.start().await?;
    let hosts = ensemble.connect_string();
    println!("three servers listen on {hosts}; server {} is the leader", ensemble.leader().await);
    let event_log = EventLog::default();
    let mut masters = BTreeMap::new();
    for name in ["master1", "master2"] {
        let event_log = event_log.clone();
        let run = move |client: Client| {
            let master = master(&client, name, event_log);
            async move {
                let Err(error) = master.run().await;
                println!("  {name} stops: {error}");
            }
        };
        masters.insert(name.to_owned(), SimulatedProcess::start(&hosts, run)?);
    }
    let mut workers = BTreeMap::new();
    for name in ["worker1", "worker2", "worker3"] {
        let event_log = event_log.clone();
        let run = move |client: Client| {
            let worker = worker(&client, name, event_log);
            async move {
                let Err(error) = worker.run().await;
                println!("  {name} stops: {error}");
            }
        };
        workers.insert(name.to_owned(), SimulatedProcess::start(&hosts, run)?);
    }
    let client = connect(&hosts, DEMO_TIMEOUT).await?;
    let outcome = tokio::time::timeout(
        DEMO_TIMEOUT,
        run_scenario(&client, &event_log, &mut ensemble, &mut masters, &mut workers),
    )
    .await;
    for process in masters.into_values().chain(workers.into_values()) {
        process.kill();
    }
    client.close().await?;
    ensemble.stop().await;
    outcome.map_err(|_| "the tasks did not finish in time")?
}

async fn run_scenario(
    client: &Client,
    event_log: &EventLog,
    ensemble: &mut Ensemble,
    masters: &mut BTreeMap<String, SimulatedProcess>,
    workers: &mut BTreeMap<String, SimulatedProcess>,
) -> Result<bool, Box<dyn Error>> {
    let tasks = TaskClient::new().on(client);
    let mut handles = Vec::new();
    for number in 1..=TASKS {
        handles.push((number, tasks.submit("square", number.to_string()).await?));
    }
    println!("{TASKS} tasks submitted");
    let master =
        poll_until(|| event_log.with(|events| events.master.clone().filter(|_| events.committed.len() >= 4))).await;
    println!("KILL {master}, the active master");
    if let Some(process) = masters.remove(&master) {
        process.kill();
    }
    let leader = ensemble.leader().await;
    println!("KILL server {leader}, the leader");
    ensemble.kill(leader).await;
    println!("  server {} is the new leader", ensemble.leader().await);
    let busy = poll_until(|| event_log.with(|events| busy_worker(events))).await;
    println!("KILL {busy}, in the middle of a task");
    if let Some(process) = workers.remove(&busy) {
        process.kill();
    }
    let mut rows = Vec::new();
    for (number, handle) in handles {
        rows.push((number, handle.await?));
    }
    let left = tasks.list().await?.len();
    if left > 0 {
        println!("{left} unexpected tasks remain");
    }
    Ok(print_results(&rows, event_log, &busy) && left == 0)
}

/// Prints the outcome of each task. Returns whether every task was done exactly once: it has the correct result, and
/// only one worker committed it.
fn print_results(rows: &[(u64, CompletedTask)], event_log: &EventLog, killed: &str) -> bool {
    println!("\n{:<18}{:>4}  {:>6}  {:<9}{:>6}{:>9}", "task", "n", "n²", "done by", "starts", "results");
    let (mut total_starts, mut all_correct) = (0, true);
    for (number, done) in rows {
        let output = String::from_utf8_lossy(&done.output);
        let (started, committed) = event_log.with(|events| {
            let of = |map: &BTreeMap<String, Vec<String>>| map.get(&done.task).cloned().unwrap_or_default();
            (of(&events.started).len(), of(&events.committed))
        });
        // A worker that is killed right after its commit never reports the commit.
        let is_once = committed == [done.worker.clone()] || (committed.is_empty() && done.worker == killed);
        all_correct &= is_once && started >= 1 && output == (number * number).to_string();
        total_starts += started;
        println!(
            "{:<18}{number:>4}  {output:>6}  {:<9}{started:>6}{:>9}",
            done.task,
            done.worker,
            usize::from(is_once)
        );
    }
    let names: BTreeSet<&str> = rows.iter().map(|(_, done)| done.task.as_str()).collect();
    all_correct &= names.len() as u64 == TASKS;
    println!("\n{TASKS} tasks, started {total_starts} times, {} results", names.len());
    println!(
        "{}",
        if all_correct { "every task was done exactly once" } else { "WRONG: not every task was done exactly once" }
    );
    all_correct
}

/// Returns a worker that has started a task but not finished it.
fn busy_worker(events: &ReportedEvents) -> Option<String> {
    let mut unfinished = events.started.iter().filter(|(task, _)| !events.committed.contains_key(*task));
    unfinished.find_map(|(_, workers)| workers.last().cloned())
}

async fn poll_until<T>(mut f: impl FnMut() -> Option<T>) -> T {
    loop {
        if let Some(found) = f() {
            return found;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
