//! `harness side-by-side`: runs the same load on Menagerie and ZooKeeper in alternating rounds and compares the
//! medians.

use std::thread;
use std::time::{Duration, Instant};

use clap::builder::PossibleValuesParser;
use menagerie_integration::TestResult;
use menagerie_integration::bench::stats::min_median_max;
use menagerie_integration::harness::binary::{CargoProfile, MenagerieBinary};
use menagerie_integration::harness::ensemble::{MemberProcess, ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::process;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;

use self::BenchRatioTarget::{AtLeast, AtMost, NoTarget};
use crate::bench::{BenchJsonReport, LoadGeneratorProcess, ServerBinaryArg};

const LOAD: &str = "--connections 32 --depth 16 --size 100";
const FILL: &str = "--znodes 200000 --size 100";

/// The length of each unmeasured run that lets the JVM compile its hot paths.
const WARM_UP_SECONDS: u64 = 5;
/// Delay from the start of a load until an ensemble's CPU time is first sampled. By then the clients have connected.
const SAMPLE_DELAY: Duration = Duration::from_secs(3);
/// The CPU sampling window is this much shorter than the load, so that it ends while the load still runs.
const SAMPLE_MARGIN: Duration = Duration::from_millis(2_500);

#[derive(clap::Args)]
pub(crate) struct ZooKeeperComparisonArgs {
    /// The number of servers on each side
    #[arg(long, default_value = "1", value_parser = PossibleValuesParser::new(["1", "3"]))]
    members: String,
    /// The number of rounds
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// The length of each read or write load
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    #[command(flatten)]
    binary: ServerBinaryArg,
}

/// A target for the ratio of Menagerie's result to ZooKeeper's.
#[derive(Clone, Copy)]
enum BenchRatioTarget {
    NoTarget,
    AtLeast(f64),
    AtMost(f64),
}

/// A metric's name, its values for Menagerie and ZooKeeper, and its target.
type ZooKeeperComparisonRow = (&'static str, [f64; 2], BenchRatioTarget);

pub(crate) fn run(args: &ZooKeeperComparisonArgs) -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper_for_benchmarks()? else { return Ok(()) };
    let binary = args.binary.or_build(CargoProfile::Release)?;
    let sides = [ServerSoftware::Menagerie(binary.clone()), zookeeper];
    let rows = if args.members == "1" { standalone(args, &binary, &sides) } else { ensembles(args, &binary, &sides) }?;
    println!("\n{:<22} {:>12} {:>12} {:>8}  target", "median", "menagerie", "zookeeper", "ratio");
    let mut missed = Vec::new();
    for (name, [menagerie, zookeeper], target) in rows {
        let ratio = menagerie / zookeeper;
        let (target, met) = match target {
            NoTarget => (String::new(), true),
            AtLeast(min) => (format!(">= {min}"), ratio >= min),
            AtMost(max) => (format!("<= {max:.2}"), ratio <= max),
        };
        println!("{name:<22} {menagerie:>12.0} {zookeeper:>12.0} {ratio:>8.2}  {target}");
        missed.extend((!met).then_some(name));
    }
    if missed.is_empty() { Ok(()) } else { Err(format!("targets missed: {missed:?}").into()) }
}

fn standalone(
    args: &ZooKeeperComparisonArgs,
    binary: &MenagerieBinary,
    sides: &[ServerSoftware; 2],
) -> TestResult<Vec<ZooKeeperComparisonRow>> {
    let start = |side: usize| ServerProcess::start_with(sides[side].clone(), &[("tickTime", "2000")]);
    let bench = |server: &ServerProcess, workload: &str| -> TestResult<BenchJsonReport> {
        let pid = server.pid().ok_or("the server is not running")?.to_string();
        LoadGeneratorProcess::start(binary, &server.connect_string(), workload, &["--server-pid", &pid])?.finish()
    };
    let servers = [start(0)?, start(1)?];
    let targets = [NoTarget, AtLeast(4.0), NoTarget, AtLeast(2.0)];
    let mut rows = throughput(args, sides, targets, |side, op, seconds| {
        let result = bench(&servers[side], &format!("{op} --seconds {seconds} {LOAD}"))?;
        Ok([result.number("/ops_per_second")?, result.number("/server/ops_per_cpu_second")?])
    })?;
    drop(servers);
    // Memory is measured on fresh servers, so that the earlier load does not count.
    let (menagerie, zookeeper) = (bench(&start(0)?, FILL)?, bench(&start(1)?, FILL)?);
    let mib = |pointer| TestResult::Ok([menagerie.number(pointer)? / 1024.0, zookeeper.number(pointer)? / 1024.0]);
    rows.push(("idle MiB", mib("/server/rss_before_kib")?, NoTarget));
    rows.push(("MiB, 200,000 znodes", mib("/server/rss_kib")?, AtMost(1.0 / 3.0)));
    Ok(rows)
}

fn ensembles(
    args: &ZooKeeperComparisonArgs,
    binary: &MenagerieBinary,
    sides: &[ServerSoftware; 2],
) -> TestResult<Vec<ZooKeeperComparisonRow>> {
    let start = |side: usize| ProcessEnsembleBuilder::three(&sides[side])?.default_ticks().start();
    let cpu = |ensemble: &ProcessEnsemble| -> std::io::Result<Duration> {
        ensemble.members().iter().filter_map(MemberProcess::pid).map(process::cpu_time).sum()
    };
    let mut ensembles = [start(0)?, start(1)?];
    let targets = [NoTarget, AtLeast(4.0), AtLeast(2.5), NoTarget];
    let rows = throughput(args, sides, targets, |side, op, seconds| {
        let ensemble = &ensembles[side];
        let sample = Duration::from_secs(seconds).checked_sub(SAMPLE_MARGIN).ok_or("--seconds must be at least 3")?;
        let workload = format!("{op} --seconds {seconds} {LOAD}");
        // The CPU time of all three members is sampled while the load runs.
        let bench = LoadGeneratorProcess::start(binary, &ensemble.connect_string(), &workload, &[])?;
        thread::sleep(SAMPLE_DELAY);
        let (before, began) = (cpu(ensemble)?, Instant::now());
        thread::sleep(sample);
        let cores = cpu(ensemble)?.saturating_sub(before).div_duration_f64(began.elapsed());
        let result = bench.finish().map_err(|error| format!("{error}\n{}", ensemble.log_tails()))?;
        let per_second = result.number("/ops_per_second")?;
        Ok([per_second, per_second / cores])
    })?;
    for ensemble in &mut ensembles {
        ensemble.wait_until_consistent()?;
    }
    Ok(rows)
}

/// Runs the rounds and returns the medians. `measure(side, op, seconds)` returns operations per second and per
/// CPU-second.
fn throughput(
    args: &ZooKeeperComparisonArgs,
    sides: &[ServerSoftware; 2],
    targets: [BenchRatioTarget; 4],
    measure: impl Fn(usize, &str, u64) -> TestResult<[f64; 2]>,
) -> TestResult<Vec<ZooKeeperComparisonRow>> {
    let both = |side, seconds| TestResult::Ok([measure(side, "get", seconds)?, measure(side, "set", seconds)?]);
    both(0, WARM_UP_SECONDS)?;
    both(1, WARM_UP_SECONDS)?;
    let mut samples = [Vec::new(), Vec::new()];
    for round in 1..=args.rounds {
        for (side, samples) in samples.iter_mut().enumerate() {
            let [[reads, reads_cpu], [sets, sets_cpu]] = both(side, args.seconds)?;
            print!("round {round}  {:<10} {reads:>9.0} reads/s {reads_cpu:>9.0} /cpu-s", sides[side].name());
            println!("   {sets:>9.0} sets/s {sets_cpu:>9.0} /cpu-s");
            samples.push([reads, reads_cpu, sets, sets_cpu]);
        }
    }
    let median = |side: usize, column: usize| min_median_max(samples[side].iter().map(|sample| sample[column]))[1];
    let names = ["reads/s", "reads/cpu-s", "sets/s", "sets/cpu-s"];
    Ok((0..4).map(|column| (names[column], [median(0, column), median(1, column)], targets[column])).collect())
}
