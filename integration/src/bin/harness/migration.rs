//! `harness migration`: replaces three ZooKeeper servers with Menagerie and back, one at a time, under load. Fails if
//! an acknowledged write is lost, a session expires, or a lock has two holders.

use std::time::Duration;

use menagerie_integration::TestResult;
use menagerie_integration::faults::rolling::RollingMigrationHarness;
use menagerie_integration::harness::binary::{self, CargoProfile};
use menagerie_integration::harness::software::ServerSoftware;

#[derive(clap::Args)]
pub(crate) struct RollingMigrationTestArgs {
    /// The number of round trips
    #[arg(long, default_value_t = 1)]
    rounds: usize,
}

#[tokio::main]
pub(crate) async fn run(args: &RollingMigrationTestArgs) -> TestResult {
    let menagerie = ServerSoftware::Menagerie(binary::binary(CargoProfile::Release)?);
    let Some(zookeeper) = ServerSoftware::zookeeper_for_benchmarks()? else { return Ok(()) };
    let mut rolling = RollingMigrationHarness::start(&zookeeper).await?;
    let mut steps = Vec::new();
    for _ in 0..args.rounds {
        steps.extend(rolling.migrate_to(&menagerie).await?);
        steps.extend(rolling.migrate_to(&zookeeper).await?);
    }
    rolling.finish().await?;
    let ms = |pause: Duration| pause.as_secs_f64() * 1000.0;
    let longest = steps.iter().map(|step| step.longest_pause).max().unwrap_or_default();
    let acknowledged: usize = steps.iter().map(|step| step.acknowledged).sum();
    println!(
        "\n{} members replaced, {acknowledged} acknowledged writes verified, no session expired, \
         no lock held twice; longest write pause of any client {:.1} ms",
        steps.len(),
        ms(longest)
    );
    for mode in ["follower", "leader"] {
        let longest = steps.iter().filter(|step| step.previous_mode == mode).map(|step| step.longest_pause).max();
        println!("  {mode:<8} replaced: longest pause {:.1} ms", ms(longest.unwrap_or_default()));
    }
    Ok(())
}
