//! Measures the throughput and latency of the master-worker recipe with empty tasks, and compares them with Celery on
//! Redis and with an older build.
//!
//! The systems take turns within each round, so that a change in the machine's speed affects all of them.

pub mod peer;
pub mod system;

use std::fmt;
use std::path::PathBuf;

use self::system::{TaskBenchRoundStats, TaskQueueUnderTest, WORKERS};
use super::stats;
use crate::TestResult;
use crate::harness::binary::{CargoProfile, MenagerieBinary, binary};

/// The target for Menagerie's task rate as a multiple of Celery's, with the first size in `--backlogs`.
const MIN_CELERY_RATIO: f64 = 10.0;
/// The target for the task rate with each later size in `--backlogs`, as a fraction of the rate with the first size.
const MIN_BACKLOG_RATIO: f64 = 0.8;
const MAX_REQUESTS_PER_TASK: f64 = 4.0;
const MAX_REPLY_BYTES_PER_TASK: f64 = 2_000.0;
/// Number of tasks in each system's unmeasured first round.
const WARM_UP_TASKS: usize = 500;

/// The options of `harness task-rate`.
#[derive(Debug, clap::Args)]
pub struct TaskRateBenchOptions {
    /// The numbers of waiting tasks, separated by commas; Celery runs only the first
    #[arg(long, value_delimiter = ',', default_value = "10000,100000")]
    backlogs: Vec<usize>,
    /// The number of rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// The number of tasks per round that measure the latency of an idle system
    #[arg(long, default_value_t = 200)]
    idle_tasks: usize,
    /// A Python that has Celery and its Redis client; by default, they are installed into a temporary folder
    #[arg(long, value_name = "FILE")]
    python: Option<PathBuf>,
    /// Leave out Celery
    #[arg(long, conflicts_with = "python")]
    no_celery: bool,
    /// A folder with the programs `menagerie` and `harness` of another build, whose idle latency this build must not
    /// exceed
    #[arg(long, value_name = "FOLDER")]
    baseline: Option<PathBuf>,
}

/// A task queue implementation under test, such as Menagerie or Celery, with its benchmark results so far.
struct BenchmarkedTaskQueue {
    name: &'static str,
    system: TaskQueueUnderTest,
    /// Each backlog size, in tasks, with one measurement per round.
    backlogs: Vec<(usize, Vec<TaskBenchRoundStats>)>,
    /// The median idle latency of each round, in milliseconds.
    latencies: BenchMetricSamples,
}

/// The values of one metric, one for each benchmark round.
#[derive(Debug, Default)]
struct BenchMetricSamples(Vec<f64>);

/// Runs the benchmark, and prints the measurements and their comparison with the targets.
///
/// # Errors
/// Fails if a process fails, or if a target is missed.
pub fn run(options: &TaskRateBenchOptions) -> TestResult {
    // Build the server with the same profile as this program.
    let profile = if cfg!(debug_assertions) { CargoProfile::Dev } else { CargoProfile::Release };
    let menagerie = TaskQueueUnderTest::menagerie(binary(profile)?, &std::env::current_exe()?)?;
    let mut menagerie = BenchmarkedTaskQueue::new("Menagerie", menagerie, &options.backlogs)?;
    let mut celery = None;
    if !options.no_celery {
        let system = TaskQueueUnderTest::celery(options.python.as_deref())?;
        celery = Some(BenchmarkedTaskQueue::new("Celery", system, options.backlogs.get(..1).unwrap_or_default())?);
    }
    let mut baseline = None;
    if let Some(folder) = &options.baseline {
        let folder = folder.canonicalize()?;
        let system =
            TaskQueueUnderTest::menagerie(MenagerieBinary::at(folder.join("menagerie")), &folder.join("harness"))?;
        baseline = Some(BenchmarkedTaskQueue::new("baseline", system, &[])?);
    }
    let mut all: Vec<_> = [Some(&mut menagerie), baseline.as_mut(), celery.as_mut()].into_iter().flatten().collect();
    for round in 1..=options.rounds {
        eprintln!("round {round} of {}", options.rounds);
        all.iter_mut().try_for_each(|contender| contender.measure_latency(options.idle_tasks))?;
        all.iter_mut().try_for_each(|contender| contender.measure_backlogs())?;
    }
    println!("empty tasks, {WORKERS} workers; median (minimum - maximum) of {} rounds", options.rounds);
    for contender in all {
        contender.print();
    }
    println!("\ntargets; each ratio is taken within a round");
    match check_targets(&menagerie, celery.as_ref(), baseline.as_ref()) {
        0 => Ok(()),
        missed => Err(format!("{missed} targets were missed").into()),
    }
}

/// Prints one line for each target, and returns the number of missed targets.
fn check_targets(
    menagerie: &BenchmarkedTaskQueue,
    celery: Option<&BenchmarkedTaskQueue>,
    baseline: Option<&BenchmarkedTaskQueue>,
) -> usize {
    let mut missed = 0;
    let mut check = |name: String, samples: BenchMetricSamples, target: &str, limit: f64| {
        let is_met = if target == ">=" { samples.median() >= limit } else { samples.median() <= limit };
        println!("  {name:<44}{samples:.2}  {target} {limit}  {}", if is_met { "met" } else { "MISSED" });
        missed += usize::from(!is_met);
    };
    for (index, (tasks, _)) in menagerie.backlogs.iter().enumerate() {
        for (span, rate) in [("drain", drain_rate as TaskBenchMetricFn), ("submit and drain", total_rate)] {
            let rates = menagerie.samples(index, rate);
            if index > 0 {
                let name = format!("{tasks} / first backlog, {span}");
                check(name, rates.divided_by(&menagerie.samples(0, rate)), ">=", MIN_BACKLOG_RATIO);
            } else if let Some(celery) = celery {
                let name = format!("Menagerie / Celery, {span}");
                check(name, rates.divided_by(&celery.samples(0, rate)), ">=", MIN_CELERY_RATIO);
            }
        }
        check(format!("requests per task at {tasks}"), menagerie.samples(index, requests), "<=", MAX_REQUESTS_PER_TASK);
        let bytes = menagerie.samples(index, reply_bytes);
        check(format!("reply and event bytes per task at {tasks}"), bytes, "<=", MAX_REPLY_BYTES_PER_TASK);
    }
    if let Some(baseline) = baseline {
        let ratios = menagerie.latencies.divided_by(&baseline.latencies);
        check("Menagerie / baseline, idle latency".to_owned(), ratios, "<=", 1.0);
    }
    missed
}

/// A function that computes one figure, such as tasks per second, from a backlog's size and its measurements in one
/// round.
type TaskBenchMetricFn = fn(f64, &TaskBenchRoundStats) -> f64;

fn submit_rate(tasks: f64, round: &TaskBenchRoundStats) -> f64 {
    tasks / round.submit.as_secs_f64()
}

fn drain_rate(tasks: f64, round: &TaskBenchRoundStats) -> f64 {
    tasks / round.drain.as_secs_f64()
}

fn total_rate(tasks: f64, round: &TaskBenchRoundStats) -> f64 {
    tasks / (round.submit + round.drain).as_secs_f64()
}

fn requests(tasks: f64, round: &TaskBenchRoundStats) -> f64 {
    round.requests as f64 / tasks
}

fn reply_bytes(tasks: f64, round: &TaskBenchRoundStats) -> f64 {
    round.reply_bytes as f64 / tasks
}

impl BenchmarkedTaskQueue {
    /// Warms up `system` with some unmeasured tasks, and prepares to measure it with each size in `backlogs`.
    fn new(name: &'static str, mut system: TaskQueueUnderTest, backlogs: &[usize]) -> TestResult<Self> {
        system.idle_latencies(10)?;
        if !backlogs.is_empty() {
            system.run_backlog(WARM_UP_TASKS)?;
        }
        let backlogs = backlogs.iter().map(|tasks| (*tasks, Vec::new())).collect();
        Ok(BenchmarkedTaskQueue { name, system, backlogs, latencies: BenchMetricSamples::default() })
    }

    fn measure_latency(&mut self, tasks: usize) -> TestResult {
        self.latencies.0.push(BenchMetricSamples(self.system.idle_latencies(tasks)?).median());
        Ok(())
    }

    fn measure_backlogs(&mut self) -> TestResult {
        for (tasks, rounds) in &mut self.backlogs {
            rounds.push(self.system.run_backlog(*tasks)?);
        }
        Ok(())
    }

    fn samples(&self, backlog: usize, metric: TaskBenchMetricFn) -> BenchMetricSamples {
        let (tasks, rounds) = &self.backlogs[backlog];
        BenchMetricSamples(rounds.iter().map(|round| metric(*tasks as f64, round)).collect())
    }

    fn print(&self) {
        println!("\n{}\n  {:<44}{:.2}", self.name, "idle, submit to result, ms", self.latencies);
        for (index, (tasks, _)) in self.backlogs.iter().enumerate() {
            let spans =
                [("submit", submit_rate as TaskBenchMetricFn), ("drain", drain_rate), ("submit and drain", total_rate)];
            for (span, rate) in spans {
                println!("  {:<44}{:.0}", format!("backlog {tasks}, {span}, tasks/s"), self.samples(index, rate));
            }
        }
    }
}

impl BenchMetricSamples {
    /// Returns the median, or NaN if there are no values. NaN meets no target.
    fn median(&self) -> f64 {
        stats::median(self.0.clone())
    }

    fn divided_by(&self, other: &BenchMetricSamples) -> BenchMetricSamples {
        BenchMetricSamples(self.0.iter().zip(&other.0).map(|(value, divisor)| value / divisor).collect())
    }
}

/// Prints the median, the minimum and the maximum with the formatter's precision.
impl fmt::Display for BenchMetricSamples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = f.precision().unwrap_or(0);
        let [min, max] = [f64::min, f64::max].map(|pick| self.0.iter().copied().fold(f64::NAN, pick));
        write!(f, "{:>9.digits$} ({min:.digits$} - {max:.digits$})", self.median())
    }
}
