//! `harness fairness`: measures how much heavy clients delay a light client, and the speed of pipelined requests
//! through a follower with a high-latency link to the leader.

use std::path::PathBuf;

use menagerie_integration::TestResult;
use menagerie_integration::bench::fairness::{self, FairnessBenchOptions};
use menagerie_integration::harness::binary::{CargoProfile, MenagerieBinary};
use menagerie_integration::harness::software::ServerSoftware;

use crate::bench::ServerBinaryArg;

#[derive(clap::Args)]
pub(crate) struct FairnessBenchArgs {
    #[command(flatten)]
    options: FairnessBenchOptions,
    #[command(flatten)]
    binary: ServerBinaryArg,
    /// Another `menagerie` binary to measure in alternating rounds
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
}

pub(crate) fn run(args: &FairnessBenchArgs) -> TestResult {
    let mut servers = vec![("menagerie", ServerSoftware::Menagerie(args.binary.or_build(CargoProfile::Release)?))];
    if let Some(file) = &args.baseline {
        let file = file.canonicalize().map_err(|error| format!("{}: {error}", file.display()))?;
        servers.push(("baseline", ServerSoftware::Menagerie(MenagerieBinary::at(file))));
    }
    if fairness::run(&args.options, &servers)? { Ok(()) } else { Err("a target was missed".into()) }
}
