//! `harness thread-cost`: measures the overhead of running a session on a dedicated thread. Two sessions, one with and
//! one without such a thread, make the same calls in alternating rounds against one server.

use std::time::{Duration, Instant};

use menagerie_core::client::Client;
use menagerie_integration::TestResult;
use menagerie_integration::bench::handover::contenders::SESSION_TIMEOUT;
use menagerie_integration::harness::binary::{CargoProfile, binary};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_recipes::Lock;
use tokio::task::JoinSet;

/// How long one session runs before the benchmark switches to the other.
const ROUND_DURATION: Duration = Duration::from_secs(1);

/// The numbers of concurrent tasks that share a session.
const TASKS: [usize; 2] = [1, 32];

/// The operation that is measured.
#[derive(Debug, Clone, Copy)]
enum SessionThreadBenchOperation {
    /// An `exists` call, which does not touch the disk.
    Exists,
    /// Acquiring and releasing an uncontended lock.
    Lock,
}

#[derive(clap::Args)]
pub(crate) struct SessionThreadBenchArgs {
    /// The total running time
    #[arg(long, default_value_t = 40)]
    seconds: u64,
}

#[tokio::main(worker_threads = 2)]
pub(crate) async fn run(args: &SessionThreadBenchArgs) -> TestResult {
    let server =
        ServerProcess::start_with(ServerSoftware::Menagerie(binary(CargoProfile::Release)?), &[("tickTime", "10000")])?;
    let builder = Client::builder().hosts(server.connect_string()).session_timeout(SESSION_TIMEOUT);
    let sessions =
        [("shared", builder.clone().dedicated_thread(false).connect().await?), ("dedicated", builder.connect().await?)];
    let kinds = [SessionThreadBenchOperation::Exists, SessionThreadBenchOperation::Lock]
        .into_iter()
        .flat_map(|operation| TASKS.map(|tasks| (operation, tasks)));
    // The first round of each session is a warm-up and is not measured.
    let rounds = (args.seconds / (2 * 2 * TASKS.len() as u64)).max(2);
    println!("{:<8} {:>5}  {:<14} {:>9} {:>9} {:>9}", "", "tasks", "thread", "ops/s", "median µs", "p99 µs");
    for (operation, tasks) in kinds {
        let mut times = [Vec::new(), Vec::new()];
        for round in 0..rounds {
            for ((_, client), times) in sessions.iter().zip(&mut times) {
                let latencies = operation.repeat(client, tasks).await?;
                times.extend(latencies.into_iter().filter(|_| round > 0));
            }
        }
        for ((thread, _), times) in sessions.iter().zip(&mut times) {
            times.sort_unstable();
            let at = |quantile: f64| times.get((times.len() as f64 * quantile) as usize).map_or(0, Duration::as_micros);
            let rate = times.len() as f64 / (ROUND_DURATION * (rounds as u32 - 1)).as_secs_f64();
            println!("{operation:<8?} {tasks:>5}  {thread:<14} {rate:>9.0} {:>9} {:>9}", at(0.5), at(0.99));
        }
    }
    Ok(())
}

impl SessionThreadBenchOperation {
    /// Repeats the operation in `tasks` concurrent tasks for one round, and returns the latency of each call.
    async fn repeat(self, client: &Client, tasks: usize) -> TestResult<Vec<Duration>> {
        let end = Instant::now() + ROUND_DURATION;
        let mut all = JoinSet::new();
        for task in 0..tasks {
            let client = client.clone();
            all.spawn(async move {
                let (path, mut times) = (format!("/lock-{task}"), Vec::new());
                while Instant::now() < end {
                    let started = Instant::now();
                    self.once(&client, &path).await?;
                    times.push(started.elapsed());
                }
                TestResult::Ok(times)
            });
        }
        let mut times = Vec::new();
        while let Some(done) = all.join_next().await {
            times.extend(done??);
        }
        Ok(times)
    }

    async fn once(self, client: &Client, path: &str) -> TestResult {
        match self {
            Self::Exists => _ = client.exists("/").await?,
            Self::Lock => Lock::acquire(path).on(client).await?.release().await?,
        }
        Ok(())
    }
}
