//! `harness`: the fault tests and benchmarks that are run by hand, and the helper processes that tests start.
//!
//! They share one binary because each binary costs a link of the whole server in every test build.

mod bench;
mod chaos;
mod differential;
mod failover;
mod handover;
mod hostile;
mod lock_worker;
mod migration;
mod queue_rate;
mod recipe_peer;
mod side_by_side;
mod soak;
mod stress;
mod thread_cost;
mod tls_cost;

use std::process::ExitCode;

use clap::Parser;
use menagerie_integration::bench::compare;
use menagerie_integration::faults::stress::idle_sessions;

/// Fault tests and benchmarks for Menagerie. Exits with 1 if a check fails or a target is missed.
#[derive(Parser)]
#[command(name = "harness")]
enum Command {
    /// Kill, pause and partition servers under load, then check the clients' histories (needs network namespaces)
    Chaos(chaos::Args),
    /// Run the same loads on two servers alternately and compare the results
    Compare(compare::CompareOptions),
    /// Send the same requests to ZooKeeper and Menagerie and compare the replies
    #[command(subcommand)]
    Differential(differential::Command),
    /// Kill the leader under load and measure the time to the next acknowledged write
    Failover(failover::Args),
    /// Measure lock handover among many contenders, for Menagerie, zookeeper-client and Curator
    Handover(handover::Args),
    /// Send malformed input to a server while healthy clients use it
    Hostile(hostile::Args),
    /// Migrate three ZooKeeper servers to Menagerie and back under load
    Migration(migration::Args),
    /// Measure queue throughput at several backlog sizes, for Menagerie, Curator and Kazoo
    QueueRate(queue_rate::Args),
    /// Check the throughput, CPU time and memory of Menagerie against targets relative to ZooKeeper
    SideBySide(side_by_side::Args),
    /// Run steady load on three servers with a fault every 20 seconds, and write a report
    Soak(soak::Args),
    /// Run an overload or stall scenario on three servers and compare the results with targets
    Stress(stress::Args),
    /// Measure the cost of giving a session a dedicated thread
    ThreadCost(thread_cost::Args),
    /// Compare the CPU and memory cost of mutual TLS in Menagerie and ZooKeeper
    TlsCost(tls_cost::Args),

    #[command(hide = true)]
    HoldSessions(idle_sessions::HoldArgs),
    #[command(hide = true)]
    LockContenders { hosts: String, contenders: usize },
    #[command(hide = true, subcommand)]
    LockWorker(lock_worker::Command),
    #[command(hide = true)]
    QueueConsumer { prefetch: usize, hosts: String },
    #[command(hide = true)]
    RecipePeer(recipe_peer::Args),
}

fn main() -> ExitCode {
    let result = match Command::parse() {
        Command::Chaos(args) => chaos::run(&args),
        Command::Compare(options) => return compare::run(&options).into(),
        Command::Differential(command) => differential::run(&command),
        Command::Failover(args) => failover::run(&args),
        Command::Handover(args) => handover::run(&args),
        Command::Hostile(args) => hostile::run(&args),
        Command::Migration(args) => migration::run(&args),
        Command::QueueRate(args) => queue_rate::run(&args),
        Command::SideBySide(args) => side_by_side::run(&args),
        Command::Soak(args) => soak::run(args),
        Command::Stress(args) => stress::run(&args),
        Command::ThreadCost(args) => thread_cost::run(&args),
        Command::TlsCost(args) => tls_cost::run(&args),
        Command::HoldSessions(args) => stress::hold_sessions(args),
        Command::LockContenders { hosts, contenders } => handover::contend(&hosts, contenders),
        Command::LockWorker(command) => lock_worker::run(&command),
        Command::QueueConsumer { prefetch, hosts } => queue_rate::consume(prefetch, &hosts),
        Command::RecipePeer(args) => recipe_peer::run(args),
    };
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}
