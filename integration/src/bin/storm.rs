//! Stress test of all recipes under random cancellations, kills and pauses, on a three-member Menagerie or ZooKeeper
//! ensemble. Fails if an invariant is violated or a resource leaks.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use menagerie_integration::TestResult;
use menagerie_integration::faults::storm::client::{self, RecipeWorkloadProcessConfig};
use menagerie_integration::faults::storm::run::{self, RecipeStormOptions};
use menagerie_integration::harness::binary::MenagerieBinary;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::scenarios::recipes;

/// Runs all recipes under random cancellations, kills and pauses, and checks for invariant violations and leaks.
#[derive(Debug, Parser)]
struct RecipeStormArgs {
    /// Duration of the run, in minutes.
    #[arg(long, default_value_t = 2.0)]
    minutes: f64,
    /// Number of clients. Each client process runs four.
    #[arg(long, default_value_t = 24)]
    clients: usize,
    /// RNG seed; random by default. A seed does not reproduce a run exactly, because timing depends on the machine.
    #[arg(long)]
    seed: Option<u64>,
    /// Comma-separated names of the recipes to run; all by default.
    #[arg(long)]
    recipes: Option<String>,
    /// Run against Debian's Apache ZooKeeper instead of Menagerie.
    #[arg(long)]
    zookeeper: bool,
    /// Use this Menagerie binary instead of building one.
    #[arg(long, conflicts_with = "zookeeper")]
    binary: Option<PathBuf>,
    #[command(flatten)]
    client_process: StormClientProcessArgs,
}

/// Hidden arguments with which the storm starts its own client processes.
#[derive(Debug, clap::Args)]
struct StormClientProcessArgs {
    #[arg(long, hide = true, requires_all = ["process", "folder", "from", "to"])]
    hosts: Option<String>,
    #[arg(long, hide = true, default_value_t = 0)]
    process: u32,
    #[arg(long, hide = true, default_value = ".")]
    folder: PathBuf,
    #[arg(long, hide = true, default_value_t = 0)]
    from: usize,
    #[arg(long, hide = true, default_value_t = 0)]
    to: usize,
}

fn main() -> TestResult<ExitCode> {
    let arguments = RecipeStormArgs::parse();
    let seed = arguments.seed.unwrap_or_else(|| fastrand::u64(..1 << 32));
    if let StormClientProcessArgs { hosts: Some(hosts), process, folder, from, to } = arguments.client_process {
        let config =
            RecipeWorkloadProcessConfig { hosts, folder, process, numbers: from..to, actors: arguments.clients, seed };
        client::run(&config, recipes::named(arguments.recipes.as_deref())?)?;
        return Ok(ExitCode::SUCCESS);
    }
    let software = match arguments.binary {
        // The path must be absolute, because each member runs in its own directory.
        Some(binary) => ServerSoftware::Menagerie(MenagerieBinary::at(std::fs::canonicalize(binary)?)),
        None if arguments.zookeeper => {
            let Some(software) = ServerSoftware::zookeeper()? else { return Ok(ExitCode::SUCCESS) };
            software
        }
        None => ServerSoftware::menagerie()?,
    };
    println!("{} clients, {} minutes, --seed {seed}, {}", arguments.clients, arguments.minutes, software.name());
    let time = Duration::try_from_secs_f64(arguments.minutes * 60.0)?;
    let options = RecipeStormOptions { time, clients: arguments.clients, seed, recipes: arguments.recipes };
    if run::run(&software, &options)? {
        println!("no invariant violations and no leaks");
        return Ok(ExitCode::SUCCESS);
    }
    println!("failed; rerun with --seed {seed}");
    Ok(ExitCode::FAILURE)
}
