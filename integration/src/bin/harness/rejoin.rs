//! `harness rejoin`: members rejoin by snapshot while the tree changes, and no member may report a digest mismatch.

use std::time::Duration;

use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::rejoin;

#[derive(clap::Args)]
pub(crate) struct RejoinSoakArgs {
    /// How long to keep starting rounds
    #[arg(long, default_value_t = 2)]
    minutes: u64,
    /// Idle seconds between rounds, which keep the load on the machine low
    #[arg(long, default_value_t = 15)]
    rest: u64,
}

pub(crate) fn run(args: &RejoinSoakArgs) -> TestResult {
    let soak = rejoin::run(Duration::from_mins(args.minutes), 1, Duration::from_secs(args.rest));
    let rounds = tokio::runtime::Runtime::new()?.block_on(soak)?;
    println!("{rounds} rejoins by snapshot, no digest alarm");
    Ok(())
}
