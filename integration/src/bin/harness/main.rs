//! `harness`: the fault tests and benchmarks that are run by hand, and the helper processes that tests start.
//!
//! They share one binary because each binary costs a link of the whole server in every test build.

mod bench;
mod chaos;
mod differential;
mod failover;
mod fairness;
mod handover;
mod hostile;
mod incident;
mod lock_worker;
mod migration;
mod queue_rate;
mod recipe_peer;
mod rejoin;
mod run_chaos;
mod side_by_side;
mod soak;
mod stress;
mod task_chaos;
mod thread_cost;
mod tls_cost;

use std::process::ExitCode;

use clap::Parser;
use menagerie_integration::bench::{bare_responder, compare, tasks};
use menagerie_integration::faults::stress::idle_sessions;
use menagerie_integration::faults::tasks::{peer as chaos_peer, run::TaskChaosOptions};

/// Fault tests and benchmarks for Menagerie. Exits with 1 if a check fails or a target is missed.
#[derive(Parser)]
#[command(name = "harness")]
enum HarnessCommand {
    /// Answer requests without executing them, as the upper limit for `compare`
    BareResponder { port: u16, directory: std::path::PathBuf },
    /// Kill, pause and partition servers under load, then check the clients' histories (needs network namespaces)
    Chaos(chaos::ChaosArgs),
    /// Run the same workloads on two servers alternately and compare the results
    Compare(compare::BenchCompareOptions),
    /// Send the same requests to ZooKeeper and Menagerie and compare the replies
    #[command(subcommand)]
    Differential(differential::DifferentialTestSubcommand),
    /// Kill the leader under load and measure the time to the next acknowledged write
    Failover(failover::FailoverArgs),
    /// Measure how much heavy clients delay a light one, and pipelining through a follower with a high-latency link
    Fairness(fairness::FairnessBenchArgs),
    /// Measure lock handover among many contenders, for Menagerie, zookeeper-client and Curator
    Handover(handover::LockHandoverArgs),
    /// Send malformed input to a server while healthy clients use it
    Hostile(hostile::HostileInputArgs),
    /// Start three servers with a known cause of slowness, and keep them running until Ctrl-C
    Incident(incident::SlowEnsembleScenarioArgs),
    /// Migrate three ZooKeeper servers to Menagerie and back under load
    Migration(migration::RollingMigrationTestArgs),
    /// Measure queue throughput at several backlog sizes, for Menagerie, Curator and Kazoo
    QueueRate(queue_rate::QueueThroughputBenchArgs),
    /// Let members rejoin by snapshot while the tree changes, and fail on any digest mismatch
    Rejoin(rejoin::RejoinSoakArgs),
    /// Increment a file under `menagerie-run lock` while servers and lock holders fail (needs network namespaces)
    RunChaos(run_chaos::LockCommandChaosArgs),
    /// Check the throughput, CPU time and memory of Menagerie against targets relative to ZooKeeper
    SideBySide(side_by_side::ZooKeeperComparisonArgs),
    /// Run steady load on three servers with a fault every 20 seconds, and write a report
    Soak(soak::SoakArgs),
    /// Run an overload or stall scenario on three servers and compare the results with targets
    Stress(stress::StressArgs),
    /// Run master-worker with failing and poison tasks, while its processes and the leader are killed and paused
    TaskChaos(TaskChaosOptions),
    /// Measure master-worker's throughput, cost per task and idle latency, beside Celery on Redis
    TaskRate(tasks::TaskRateBenchOptions),
    /// Measure the cost of giving a session a dedicated thread
    ThreadCost(thread_cost::SessionThreadBenchArgs),
    /// Compare the CPU and memory cost of mutual TLS in Menagerie and ZooKeeper
    TlsCost(tls_cost::TlsOverheadBenchArgs),

    #[command(hide = true)]
    HoldSessions(idle_sessions::HoldIdleSessionsArgs),
    #[command(hide = true)]
    LockContenders { hosts: String, contenders: usize },
    #[command(hide = true, subcommand)]
    LockWorker(lock_worker::LockWorkerSubcommand),
    #[command(hide = true)]
    QueueConsumer { prefetch: usize, hosts: String },
    #[command(hide = true)]
    RecipePeer(recipe_peer::InteropRecipeClientArgs),
    #[command(hide = true)]
    TaskChaosPeer(chaos_peer::TaskChaosProcessArgs),
    #[command(hide = true)]
    TaskPeer(tasks::peer::TaskBenchProcessArgs),
}

fn main() -> ExitCode {
    let result = match HarnessCommand::parse() {
        HarnessCommand::BareResponder { port, directory } => bare_responder::run(port, &directory).map_err(Into::into),
        HarnessCommand::Chaos(args) => chaos::run(&args),
        HarnessCommand::Compare(options) => return compare::run(&options).into(),
        HarnessCommand::Differential(command) => differential::run(&command),
        HarnessCommand::Failover(args) => failover::run(&args),
        HarnessCommand::Fairness(args) => fairness::run(&args),
        HarnessCommand::Handover(args) => handover::run(&args),
        HarnessCommand::Hostile(args) => hostile::run(&args),
        HarnessCommand::Incident(args) => incident::run(&args),
        HarnessCommand::Migration(args) => migration::run(&args),
        HarnessCommand::QueueRate(args) => queue_rate::run(&args),
        HarnessCommand::Rejoin(args) => rejoin::run(&args),
        HarnessCommand::RunChaos(args) => run_chaos::run(&args),
        HarnessCommand::SideBySide(args) => side_by_side::run(&args),
        HarnessCommand::Soak(args) => soak::run(args),
        HarnessCommand::Stress(args) => stress::run(&args),
        HarnessCommand::TaskChaos(options) => task_chaos::run(&options),
        HarnessCommand::TaskRate(options) => tasks::run(&options),
        HarnessCommand::ThreadCost(args) => thread_cost::run(&args),
        HarnessCommand::TlsCost(args) => tls_cost::run(&args),
        HarnessCommand::HoldSessions(args) => idle_sessions::hold(args),
        HarnessCommand::LockContenders { hosts, contenders } => handover::contend(&hosts, contenders),
        HarnessCommand::LockWorker(command) => lock_worker::run(&command),
        HarnessCommand::QueueConsumer { prefetch, hosts } => queue_rate::consume(prefetch, &hosts),
        HarnessCommand::RecipePeer(args) => recipe_peer::run(args),
        HarnessCommand::TaskChaosPeer(args) => chaos_peer::run(&args),
        HarnessCommand::TaskPeer(args) => tasks::peer::run(&args),
    };
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}
