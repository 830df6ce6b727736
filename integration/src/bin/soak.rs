//! The soak test: steady load on three members, a fault every 20 seconds, checked histories, and a report.

use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Duration;

use clap::Parser;
use menagerie_integration::TestResult;
use menagerie_integration::ensemble::network::Network;
use menagerie_integration::ours::{self, Binary, Profile};
use menagerie_integration::soak::cluster::MEMBERS;
use menagerie_integration::soak::plant::Plant;
use menagerie_integration::soak::report::MARKDOWN;
use menagerie_integration::soak::run::{self, Options};
use tokio::signal::unix::{SignalKind, signal};

/// Steady load on three members and a fault every 20 seconds. Exits with 1 on a violation, also on a planted one.
#[derive(Debug, Parser)]
struct Arguments {
    /// How long the load lasts. Two minutes bring each fault once.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=240))]
    minutes: u64,
    /// Decides the faults and the requests, but not their timing; random by default.
    #[arg(long)]
    seed: Option<u64>,
    /// The `menagerie` program to test; by default a debug build of this workspace.
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Where to write the report, the chart and the members' logs.
    #[arg(long, value_name = "DIR", default_value = "target/soak")]
    out: PathBuf,
    /// Plant a violation in the recorded history, to see the checker catch it.
    #[arg(long, value_name = "KIND")]
    plant: Option<Plant>,
    /// The network in whose hub this program has started itself again.
    #[arg(long, hide = true)]
    inside: Option<String>,
}

fn main() -> ExitCode {
    match soak(Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether the run passed.
fn soak(Arguments { minutes, seed, binary, out, plant, inside }: Arguments) -> TestResult<bool> {
    let binary = match binary {
        Some(file) => Binary::at(file.canonicalize().map_err(|error| format!("{}: {error}", file.display()))?),
        None => ours::binary(Profile::Dev)?,
    };
    // Ctrl-C stops the members, which fails the run. This process must live on to remove the disks and namespaces.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _interrupts = runtime.block_on(async { signal(SignalKind::interrupt()) })?;
    if inside.is_none()
        && let Some(network) = Network::make(MEMBERS)?
    {
        let mut again = Command::new("ip");
        again.args(["netns", "exec", &network.hub()]).arg(std::env::current_exe()?).args(std::env::args_os().skip(1));
        return Ok(again.args(["--inside", network.prefix()]).status()?.success());
    }
    let seed = seed.unwrap_or_else(|| fastrand::u64(..1 << 32));
    let options = Options { binary, length: Duration::from_mins(minutes), seed, network: inside, plant, out };
    let report = run::run(&options)?;
    for violation in &report.verdict.violations {
        println!("{violation}");
    }
    println!("{} Report: {}", report.headline(), options.out.join(MARKDOWN).display());
    Ok(report.verdict.violations.is_empty())
}
