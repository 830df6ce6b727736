//! `harness failover`: kills the leader under load, alternating between Menagerie and ZooKeeper. Reports the time to
//! the next acknowledged write, and fails if an acknowledged write is lost. With `--graceful`, it compares moving the
//! leader with restarting it.

use std::time::Duration;

use menagerie_integration::TestResult;
use menagerie_integration::bench::stats::min_median_max;
use menagerie_integration::harness::binary::{self, CargoProfile};
use menagerie_integration::harness::ensemble::failover::{FailoverTest, FailoverTrigger};
use menagerie_integration::harness::software::ServerSoftware;

/// Targets for Menagerie's median failover time: in milliseconds, and as a fraction of ZooKeeper's.
const MAX_MEDIAN_MS: f64 = 150.0;
const MAX_RATIO: f64 = 1.0 / 3.0;

#[derive(clap::Args)]
pub(crate) struct FailoverArgs {
    /// The number of leader changes for each software, or with --graceful for each kind of change
    #[arg(long, default_value_t = 20)]
    rounds: usize,
    /// Fail if the median failover time misses its target
    #[arg(long)]
    check_target: bool,
    /// Compare moving Menagerie's leader with restarting it gracefully; the target is that a move is not slower
    #[arg(long)]
    graceful: bool,
}

#[tokio::main]
pub(crate) async fn run(args: &FailoverArgs) -> TestResult {
    let mut tests =
        vec![FailoverTest::start(&ServerSoftware::Menagerie(binary::binary(CargoProfile::Release)?)).await?];
    if args.graceful {
        return compare_graceful(&mut tests[0], args).await;
    }
    if let Some(zookeeper) = ServerSoftware::zookeeper_for_benchmarks()? {
        tests.push(FailoverTest::start(&zookeeper).await?);
    }
    let mut pauses = vec![Vec::new(); tests.len()];
    for round in 1..=args.rounds {
        for (test, pauses) in tests.iter_mut().zip(&mut pauses) {
            let result = test.round(FailoverTrigger::Kill, random_delay()).await?;
            let (name, pause_ms) = (test.name(), result.pause.as_secs_f64() * 1000.0);
            println!(
                "round {round:>2}  {name:<10} leader {} killed, {} elected: {pause_ms:>7.1} ms; \
                 {} acknowledged writes verified",
                result.leader, result.successor, result.acknowledged,
            );
            pauses.push(pause_ms);
        }
    }
    print_header("kill to the first new acknowledged write, ms");
    let mut medians = Vec::new();
    for (test, pauses) in tests.iter_mut().zip(pauses) {
        medians.push(print_row(test.name(), pauses));
        let zxid = tokio::task::block_in_place(|| test.ensemble.wait_until_consistent())?;
        println!("{:<10} all members agree at {zxid}", "");
    }
    let [menagerie, zookeeper] = medians.as_slice() else {
        return if args.check_target {
            Err("--check-target needs ZooKeeper for comparison, but it is not installed".into())
        } else {
            Ok(())
        };
    };
    let (ratio, met) = (menagerie / zookeeper, *menagerie < MAX_MEDIAN_MS && menagerie / zookeeper < MAX_RATIO);
    let target = format!("median below {MAX_MEDIAN_MS} ms and ratio below {MAX_RATIO:.2}");
    println!("ratio {ratio:.2}; target: {target}: {}", if met { "met" } else { "missed" });
    if args.check_target && !met { Err(format!("target missed: {target}").into()) } else { Ok(()) }
}

async fn compare_graceful(test: &mut FailoverTest, args: &FailoverArgs) -> TestResult {
    let mut sides = [(FailoverTrigger::Move, "move", Vec::new()), (FailoverTrigger::Restart, "restart", Vec::new())];
    for round in 1..=args.rounds {
        for (change, name, pauses) in &mut sides {
            let result = test.round(*change, random_delay()).await?;
            let pause_ms = result.pause.as_secs_f64() * 1000.0;
            println!(
                "round {round:>2}  {name:<10} leader {} to {}: {pause_ms:>7.1} ms; {} acknowledged writes verified",
                result.leader, result.successor, result.acknowledged,
            );
            pauses.push(pause_ms);
        }
    }
    print_header("longest pause in writes, ms; no session lost");
    let [moved, restarted] = sides.map(|(_, name, pauses)| print_row(name, pauses));
    let (target, met) = ("a move pauses writes no longer than a restart, in the median", moved <= restarted);
    println!("target: {target}: {}", if met { "met" } else { "missed" });
    if args.check_target && !met { Err(format!("target missed: {target}").into()) } else { Ok(()) }
}

/// Returns a random time before a leader change, so that rounds do not all hit the same server state.
fn random_delay() -> Duration {
    Duration::from_millis(200 + fastrand::u64(..800))
}

/// Prints the column titles for [`print_row`].
fn print_header(caption: &str) {
    println!("\n{:<10} {:>10} {:>10} {:>10}   {caption}", "", "min", "median", "max");
}

/// Prints the minimum, median and maximum of `pauses_ms`, and returns the median.
fn print_row(name: &str, pauses_ms: Vec<f64>) -> f64 {
    let [min, median, max] = min_median_max(pauses_ms);
    println!("{name:<10} {min:>10.1} {median:>10.1} {max:>10.1}");
    median
}
