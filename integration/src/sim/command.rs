//! The command line of all simulations. It runs consecutive seeds until one violates an invariant.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};

use super::violation::SimViolation;
use crate::TestResult;

/// Runs simulated ensembles in virtual time, one for each seed
///
/// Exits with code 1 at the first violated invariant, and prints the command that reproduces it.
#[derive(Debug, Parser)]
#[command(name = "simulate")]
#[expect(clippy::struct_excessive_bools, reason = "each bool is a command-line flag")]
pub struct SimulateArgs {
    /// Simulate complete members with clients, instead of consensus alone
    #[arg(long, conflicts_with = "recipes")]
    pub service: bool,
    /// With --service: damage the members' files in every run, instead of in every fourth
    #[arg(long, requires = "service")]
    pub storage_faults: bool,
    /// With --service: clients also use persistent watches, container and TTL znodes, and read-only mode
    #[arg(long, requires = "service")]
    pub extended: bool,
    /// Simulate groups and weights; without --partitions, also 1 to 6 voters and requests to move the leader
    #[arg(long, conflicts_with = "recipes")]
    pub unusual_quorums: bool,
    /// Give each member random settings at each start, and inject a random subset of the faults
    #[arg(long, conflicts_with = "partitions")]
    pub random_settings: bool,
    /// Simulate lasting partial partitions: seeds 1 to 4096 are all graphs of 3 members, later ones have 5
    #[arg(long, conflicts_with_all = ["service", "recipes"])]
    pub partitions: bool,
    /// Simulate consensus while a minority of the members never stops failing
    #[arg(long, conflicts_with_all = ["service", "recipes", "partitions"])]
    pub faulty_minority: bool,
    /// Run the named recipes (comma-separated), or all recipes, on real clients of simulated members
    #[arg(long, value_name = "NAME")]
    #[allow(clippy::option_option, reason = "clap's type for a flag with an optional value")]
    pub recipes: Option<Option<String>>,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of seeds
    #[arg(long, default_value_t = 1, conflicts_with = "minutes")]
    seeds: u64,
    /// Run seeds for this many minutes
    #[arg(long)]
    minutes: Option<f64>,
    /// Plant a bug and stop when it is found; an unknown name lists all bugs
    #[arg(long, value_name = "BUG")]
    planted: Option<String>,
    /// Print the events that led to the violation
    #[arg(long)]
    trace: bool,
}

/// A simulation that the command line can run.
pub trait RunnableSimulation {
    /// The bugs that `--planted` can name.
    type Bug: Copy + ValueEnum + 'static;
    /// The statistics of one run, or the sum of several.
    type Report: Default;

    /// Runs one seed.
    fn run(&self, seed: u64, planted: Option<Self::Bug>) -> Result<Self::Report, SimViolation>;

    /// Repeats a run, and returns its last events, one per line.
    fn trace(&self, seed: u64, planted: Option<Self::Bug>) -> Vec<String>;

    /// Adds the statistics of one run to `sum`.
    fn add(sum: &mut Self::Report, report: &Self::Report);

    /// Formats the statistics for the final summary.
    fn format_report(&self, sum: &Self::Report) -> String;
}

/// Formats the command that reproduces a run. `arguments` starts with a space.
pub fn reproduce_hint(arguments: &str) -> String {
    format!("to reproduce, run: cargo run -p menagerie-integration --bin simulate --{arguments} --trace")
}

impl SimulateArgs {
    /// Runs seeds until one violates an invariant, and prints the violation and the command that reproduces it.
    /// That command repeats the flags, after `selector`: further arguments, each with a leading space.
    ///
    /// # Errors
    /// The planted bug is unknown, or `--minutes` is out of range.
    pub fn search<S: RunnableSimulation>(&self, simulation: &S, selector: &str) -> TestResult<ExitCode> {
        let SimulateArgs { seed, seeds, trace, .. } = *self;
        let planted = self.planted.as_deref().map(parse_bug::<S::Bug>).transpose()?;
        let limit = self.minutes.map(|minutes| Duration::try_from_secs_f64(60.0 * minutes)).transpose()?;
        let started = Instant::now();
        let (mut runs, mut sum) = (0, S::Report::default());
        while limit.map_or(runs < seeds, |limit| started.elapsed() < limit) {
            let current = seed + runs;
            match simulation.run(current, planted) {
                Ok(report) => S::add(&mut sum, &report),
                Err(violation) => {
                    if trace {
                        for line in simulation.trace(current, planted) {
                            println!("{line}");
                        }
                    }
                    let bug = self.planted.as_ref().map_or_default(|bug| format!(" --planted {bug}"));
                    println!("{violation}");
                    let hint = reproduce_hint(&format!("{selector}{} --seed {current}{bug}", self.flags()));
                    println!("after {} seeds; {hint}", runs + 1);
                    return Ok(ExitCode::FAILURE);
                }
            }
            runs += 1;
        }
        let seconds = started.elapsed().as_secs_f64();
        let last = seed + runs.max(1) - 1;
        let rate = runs as f64 / seconds;
        println!(
            "{runs} runs, seeds {seed} to {last}, in {seconds:.1} s ({rate:.1} per second): {}",
            simulation.format_report(&sum)
        );
        Ok(ExitCode::SUCCESS)
    }

    /// Returns the flags on the command line that affect a run, each with a leading space.
    fn flags(&self) -> String {
        let flags = [
            (self.service, " --service"),
            (self.storage_faults, " --storage-faults"),
            (self.extended, " --extended"),
            (self.partitions, " --partitions"),
            (self.faulty_minority, " --faulty-minority"),
            (self.unusual_quorums, " --unusual-quorums"),
            (self.random_settings, " --random-settings"),
        ];
        flags.into_iter().filter_map(|(is_given, flag)| is_given.then_some(flag)).collect()
    }
}

/// Returns the bug whose command-line name is `text`.
///
/// # Errors
/// The name is unknown. The message lists the valid names.
fn parse_bug<B: ValueEnum>(text: &str) -> Result<B, String> {
    B::from_str(text, false).map_err(|_| {
        let values = B::value_variants().iter().filter_map(B::to_possible_value);
        let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
        format!("unknown planted bug `{text}`; valid names: {}", names.join(", "))
    })
}
