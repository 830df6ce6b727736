//! `harness differential`: runs scripts or random requests on ZooKeeper and Menagerie, and compares the replies.

use std::path::{Path, PathBuf};
use std::time::Instant;

use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::interop::differential::compare::DifferentialTranscript;
use menagerie_integration::interop::differential::step::DifferentialScript;
use menagerie_integration::interop::differential::{compare, fuzz, parse, transcript};
use menagerie_integration::{TestResult, workspace};

#[derive(clap::Subcommand)]
pub(crate) enum DifferentialTestSubcommand {
    /// Run scripts on both servers and write their transcripts; all scripts by default
    Record { scripts: Vec<PathBuf> },
    /// Run scripts on both servers and print every difference; fails on unmarked ones; all scripts by default
    Play { scripts: Vec<PathBuf> },
    /// Run random requests until the servers differ, and print a short script that reproduces the difference
    Random {
        /// The number of requests
        #[arg(long)]
        steps: usize,
        /// Determines the requests
        #[arg(long)]
        seed: u64,
        /// Compare two Menagerie servers, which must never differ
        #[arg(long)]
        menagerie_only: bool,
    },
}

pub(crate) fn run(command: &DifferentialTestSubcommand) -> TestResult {
    match command {
        DifferentialTestSubcommand::Record { scripts } => for_each_script(scripts, record),
        DifferentialTestSubcommand::Play { scripts } => play_all(scripts),
        DifferentialTestSubcommand::Random { steps, seed, menagerie_only } => random(*steps, *seed, *menagerie_only),
    }
}

fn random(steps: usize, seed: u64, menagerie_only: bool) -> TestResult {
    let menagerie = ServerSoftware::menagerie()?;
    let implementations = if menagerie_only {
        [menagerie.clone(), menagerie]
    } else {
        let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
        [zookeeper, menagerie]
    };
    let servers = fuzz::servers(&implementations)?;
    let start = Instant::now();
    let result = fuzz::find_mismatch(servers.each_ref().map(ServerProcess::port), steps, seed, || {
        fuzz::servers(&implementations)
    })?;
    let seconds = start.elapsed().as_secs_f64();
    let differences = usize::from(result.counterexample.is_some());
    println!("seed {seed}: {} steps in {seconds:.1} s; {differences} difference", result.steps);
    let reply_counts: Vec<String> =
        result.outcome_counts.iter().map(|(kind, count)| format!("{kind} {count}")).collect();
    println!("replies: {}", reply_counts.join(", "));
    let Some(found) = result.counterexample else { return Ok(()) };
    let names = implementations.each_ref().map(ServerSoftware::name);
    println!("\n{}", compare::describe("found", &found.script, &found.mismatch, names));
    println!("# episode seed {}\n{}", found.seed, found.script);
    Err("a difference was found".into())
}

fn for_each_script(
    files: &[PathBuf],
    mut action: impl FnMut(&Path, &DifferentialScript, &[ServerSoftware]) -> TestResult,
) -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let implementations = [zookeeper, ServerSoftware::menagerie()?];
    let files =
        if files.is_empty() { workspace::files("integration/tests/differential", "steps")? } else { files.to_vec() };
    for file in files {
        let script = parse::script(&workspace::read(&file)?).map_err(|error| format!("{}: {error}", file.display()))?;
        action(&file, &script, &implementations)?;
    }
    Ok(())
}

fn record(file: &Path, script: &DifferentialScript, implementations: &[ServerSoftware]) -> TestResult {
    let [zookeeper, menagerie] = play_on_both(script, implementations)?;
    let text = transcript::print(script, &zookeeper, &menagerie);
    std::fs::write(workspace::root().join(file).with_extension("expected"), text)?;
    Ok(())
}

fn play_all(files: &[PathBuf]) -> TestResult {
    let mut unmarked = 0;
    for_each_script(files, |file, script, implementations| {
        unmarked += play(file, script, implementations)?;
        Ok(())
    })?;
    if unmarked == 0 { Ok(()) } else { Err(format!("differences not marked as intentional: {unmarked}").into()) }
}

/// Prints every difference. Returns the number of differences that the script does not mark as intentional.
fn play(file: &Path, script: &DifferentialScript, implementations: &[ServerSoftware]) -> TestResult<usize> {
    let [zookeeper, menagerie] = play_on_both(script, implementations)?;
    let mismatches = compare::mismatches(script, &zookeeper, &menagerie);
    println!("{}: {} steps, {} differences", file.display(), script.steps.len(), mismatches.len());
    for mismatch in &mismatches {
        println!("{}", compare::describe(&file.display().to_string(), script, mismatch, ["zookeeper", "menagerie"]));
    }
    Ok(mismatches.iter().filter(|mismatch| script.steps[mismatch.index].intentional_difference.is_none()).count())
}

fn play_on_both(script: &DifferentialScript, software: &[ServerSoftware]) -> TestResult<[DifferentialTranscript; 2]> {
    compare::play(script, software)?.try_into().map_err(|_| "expected exactly two transcripts".into())
}
