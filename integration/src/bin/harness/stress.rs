//! `harness stress`: runs one overload or stall scenario and prints its results next to the targets.

use menagerie_integration::TestResult;
use menagerie_integration::faults::stress::{self, StressScenario, StressedServerSoftware};
use menagerie_integration::harness::binary::CargoProfile;
use menagerie_integration::harness::software::ServerSoftware;

use crate::bench::ServerBinaryArg;

#[derive(clap::Args)]
pub(crate) struct StressArgs {
    #[command(subcommand)]
    scenario: StressScenario,
    /// Test Apache ZooKeeper instead of Menagerie
    #[arg(long, global = true, conflicts_with = "binary")]
    zookeeper: bool,
    #[command(flatten)]
    binary: ServerBinaryArg,
}

#[tokio::main]
pub(crate) async fn run(args: &StressArgs) -> TestResult {
    let software = if args.zookeeper {
        ServerSoftware::zookeeper_for_benchmarks()?
    } else {
        Some(ServerSoftware::Menagerie(args.binary.or_build(CargoProfile::Release)?.with_jemalloc()))
    };
    let Some(software) = software else { return Ok(()) };
    let name = software.name();
    let report = stress::run(&args.scenario, &StressedServerSoftware(software)).await?;
    println!("{name}: {report}");
    if report.all_met() { Ok(()) } else { Err("a target was missed".into()) }
}
