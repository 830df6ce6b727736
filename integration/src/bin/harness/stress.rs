//! `harness stress`: runs one overload or stall scenario and prints its results next to the targets.

use menagerie_integration::TestResult;
use menagerie_integration::faults::stress::{self, StressScenario, StressTarget, idle_sessions};
use menagerie_integration::harness::binary::Profile;
use menagerie_integration::harness::software::Software;

use crate::bench::BinaryArg;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    scenario: StressScenario,
    /// Test Apache ZooKeeper instead of Menagerie
    #[arg(long, global = true, conflicts_with = "binary")]
    zookeeper: bool,
    #[command(flatten)]
    binary: BinaryArg,
}

#[tokio::main]
pub(crate) async fn run(args: &Args) -> TestResult {
    let software = if args.zookeeper {
        Software::zookeeper_for_benchmarks()?
    } else {
        Some(Software::Menagerie(args.binary.or_build(Profile::Release)?.with_jemalloc()))
    };
    let Some(software) = software else { return Ok(()) };
    let name = software.name();
    let report = stress::run(&args.scenario, &StressTarget(software)).await?;
    println!("{name}: {report}");
    if report.all_met() { Ok(()) } else { Err("a target was missed".into()) }
}

#[tokio::main]
pub(crate) async fn hold_sessions(args: idle_sessions::HoldArgs) -> TestResult {
    idle_sessions::hold(args).await
}
