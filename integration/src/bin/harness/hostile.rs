//! `harness hostile`: sends malformed input to a server. Fails if a healthy client sees an error, memory grows, or an
//! acknowledged write is lost.

use std::time::Duration;

use menagerie_integration::TestResult;
use menagerie_integration::faults::hostile::HostileInputOptions;
use menagerie_integration::harness::binary::CargoProfile;
use menagerie_integration::harness::software::ServerSoftware;

use crate::bench::ServerBinaryArg;

#[derive(clap::Args)]
pub(crate) struct HostileInputArgs {
    /// How long to send malformed input
    #[arg(long, default_value_t = 10.0)]
    minutes: f64,
    /// Determines the input; random by default, and printed at the start
    #[arg(long)]
    seed: Option<u64>,
    /// Attack the TLS handshake instead of sending malformed frames
    #[arg(long)]
    handshakes: bool,
    #[command(flatten)]
    binary: ServerBinaryArg,
}

pub(crate) fn run(args: &HostileInputArgs) -> TestResult {
    let duration = Duration::try_from_secs_f64(args.minutes * 60.0)?;
    let seed = args.seed.unwrap_or_else(|| fastrand::u64(..));
    let software = ServerSoftware::Menagerie(args.binary.or_build(CargoProfile::Dev)?);
    println!("sending malformed input for {duration:?}, seed {seed}");
    let test = HostileInputOptions { duration, seed };
    println!("{}", if args.handshakes { test.run_handshakes(software)? } else { test.run(software)? });
    Ok(())
}
