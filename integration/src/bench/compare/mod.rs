//! `harness compare`: runs the same workloads against two or three servers alternately, for several rounds.
//!
//! Alternating makes background noise on the machine affect all servers. Each round yields one ratio b/a per metric,
//! and the spread of the ratios shows how reliable the result is.

mod server;
mod table;
mod target;
mod workloads;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use menagerie::bench::{BenchError, BenchOptions, ShutdownSignalCounter, exit_code, measure};

use server::BenchServerProcesses;
use table::{BenchComparisonTable, BenchWorkloadResult, SIDES};
use target::BenchComparisonServer;
use workloads::NamedBenchWorkload;

/// The arguments of `harness compare`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub struct BenchCompareOptions {
    /// First server: a command that runs it in the foreground, containing {port} and {data} or else {config}; or the
    /// address of a running server
    #[arg(long, value_name = "CMD|HOSTS")]
    a: String,

    /// Second server; ratios are b/a
    #[arg(long, value_name = "CMD|HOSTS")]
    b: String,

    /// Optional third server, measured in every round and shown beside the others
    #[arg(long, value_name = "CMD|HOSTS")]
    c: Option<String>,

    /// Number of members to start; an ensemble's command must contain {config}, which is replaced by each member's
    /// zoo.cfg
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=9))]
    members: u16,

    /// Number of times each workload runs on each server
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,

    /// Parent directory for the started servers' data; choose the disk you want to measure [default: the system's
    /// temporary directory]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are --help text, not a link")]
    #[arg(long, value_name = "DIRECTORY")]
    dir: Option<PathBuf>,

    /// Print the comparison as one line of JSON, with the values of every round
    #[arg(long)]
    json: bool,

    /// Workloads to run, each with the syntax of `menagerie bench`; options before the first workload apply to every
    /// workload that accepts them
    #[arg(last = true, required = true, value_name = "WORKLOAD")]
    workloads: Vec<String>,
}

const AFTER_HELP: &str = "\
Each workload gets a new server with an empty directory, which is killed afterwards. Only one server runs at a time.
With --znodes, the server is also killed and restarted, and the time until it accepts a session is reported.

  harness compare --a 'old/menagerie server {port} {data}' --b 'new/menagerie server {port} {data}' \\
      -- --seconds 5  get  set --connections 1 --depth 1  mixed --ratio 9:1  --znodes 100000

With --members 3, each side is an ensemble and each member gets its own zoo.cfg: --a 'menagerie server {config}'.
`set --kill-leader` then kills the leader halfway through and reports the longest time without a successful reply.
To compare running servers, pass their addresses: --a 127.0.0.1:2181 --b 127.0.0.1:2182.
Exit codes: the same as for `menagerie bench`.";

/// Runs the rounds, prints the table and returns the process exit code.
pub fn run(options: &BenchCompareOptions) -> u8 {
    let runtime = tokio::runtime::Runtime::new().map_err(BenchError::from);
    let outcome = runtime.and_then(|runtime| runtime.block_on(compare_and_print(options)));
    outcome.unwrap_or_else(|failure| failure.report())
}

async fn compare_and_print(options: &BenchCompareOptions) -> Result<u8, BenchError> {
    let mut interrupt = ShutdownSignalCounter::listen();
    let table = compare(options, &mut interrupt).await?;
    println!("{}", if options.json { table.json().to_string() } else { table.text() });
    Ok(match (interrupt.is_interrupted(), table.has_errors()) {
        (true, _) => exit_code::INTERRUPTED,
        (false, true) => exit_code::ERRORS,
        (false, false) => exit_code::OK,
    })
}

/// Runs the rounds and returns the results. After an interrupt, returns the results completed so far, or
/// `BenchError::Interrupted` if there are none.
async fn compare(
    options: &BenchCompareOptions,
    interrupt: &mut ShutdownSignalCounter,
) -> Result<BenchComparisonTable, BenchError> {
    let workloads = workloads::parse(&options.workloads)?;
    let target_args: Vec<&String> = [&options.a, &options.b].into_iter().chain(&options.c).collect();
    let parse =
        |(text, side): (&&String, &str)| BenchComparisonServer::parse(text, &format!("--{side}"), options.members);
    let targets = target_args.iter().zip(SIDES).map(parse).collect::<Result<Vec<_>, _>>()?;
    let directory = options.dir.clone().unwrap_or_else(std::env::temp_dir);
    let mut table = BenchComparisonTable::new(&target_args, &workloads);
    for round in 0..options.rounds {
        for (number, workload) in workloads.iter().enumerate() {
            let mut measurements = BTreeMap::new();
            // Reverse the order in every other round, so that no server benefits from running first.
            for side in (0..targets.len()).map(|nth| if round % 2 == 0 { nth } else { targets.len() - 1 - nth }) {
                match run_workload(&targets[side], options.members, workload, &directory, interrupt).await {
                    Ok(measurement) if !interrupt.is_interrupted() => {
                        eprintln!(
                            "round {} {} {}: {:.0} operations/s",
                            round + 1,
                            SIDES[side],
                            workload.name,
                            measurement.rate
                        );
                        measurements.insert(side, measurement);
                    }
                    Ok(_) | Err(BenchError::Interrupted) if !table.is_empty() => return Ok(table),
                    Ok(_) => return Err(BenchError::Interrupted),
                    Err(failure) => return Err(failure),
                }
            }
            table.add(number, &measurements.into_values().collect::<Vec<_>>());
        }
    }
    Ok(table)
}

/// Runs one workload against one server.
async fn run_workload(
    target: &BenchComparisonServer,
    members: u16,
    workload: &NamedBenchWorkload,
    directory: &Path,
    interrupt: &mut ShutdownSignalCounter,
) -> Result<BenchWorkloadResult, BenchError> {
    let command = match target {
        BenchComparisonServer::Running(hosts) if workload.kill_leader => {
            let message =
                format!("--kill-leader: {hosts} is already running; only members that `compare` starts can be killed");
            return Err(BenchError::Usage(message));
        }
        BenchComparisonServer::Running(hosts) => {
            let options = BenchOptions { connect: hosts.clone(), ..workload.options.clone() };
            return measure(&options, interrupt).await.map(BenchWorkloadResult::from);
        }
        BenchComparisonServer::Command(command) => command,
    };
    let mut server = interrupt.run_until_interrupted(BenchServerProcesses::start(command, members, directory)).await?;
    let options = BenchOptions {
        connect: server.hosts(),
        server_pid: server.pids(),
        skip_cleanup: true,
        measurement_started: Arc::default(),
        ..workload.options.clone()
    };
    if workload.kill_leader {
        let measurement = measure_failover(&mut server, &options, interrupt).await?;
        if !interrupt.is_interrupted() {
            interrupt.run_until_interrupted(server.wait_until_recovered()).await?;
        }
        return Ok(measurement);
    }
    let report = measure(&options, interrupt).await.map_err(|failure| server.exit_error_or(failure))?;
    let mut measurement = BenchWorkloadResult::from(report);
    if options.znodes.is_some() && !interrupt.is_interrupted() {
        let restart = interrupt.run_until_interrupted(server.restart()).await?;
        measurement.metrics.push(("restart_seconds", restart.as_secs_f64()));
    }
    Ok(measurement)
}

/// Runs the workload and kills the leader halfway through the measurement.
async fn measure_failover(
    server: &mut BenchServerProcesses,
    options: &BenchOptions,
    interrupt: &mut ShutdownSignalCounter,
) -> Result<BenchWorkloadResult, BenchError> {
    let half = async {
        options.measurement_started.notified().await;
        tokio::time::sleep(Duration::from_secs(options.seconds) / 2).await;
    };
    let mut measured = pin!(measure(options, interrupt));
    tokio::select! {
        // The measurement finishes first only if it fails or is interrupted.
        report = &mut measured => return report.map(BenchWorkloadResult::from),
        killed = server.kill_leader_after(half) => killed?,
    }
    let report = measured.await?;
    let pause = report.longest_pause.map(|pause| ("failover_pause_ms", pause.as_secs_f64() * 1e3));
    // Requests are expected to fail when the leader is killed, so they do not count as errors.
    let mut measurement = BenchWorkloadResult { errors: 0, ..BenchWorkloadResult::from(report) };
    measurement.metrics.extend(pause);
    Ok(measurement)
}
