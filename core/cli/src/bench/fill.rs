//! `--znodes N`: measures server memory per znode by creating N znodes and comparing the RSS before and after.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use menagerie_core::client::{Client, CreateOptions, Error};
use tokio::task::JoinSet;

use super::bench_root::{BenchCallPipeline, BenchRootZnode};
use super::interrupt::ShutdownSignalCounter;
use super::options::BenchOptions;
use super::process::{MonitoredProcesses, ResourceUsage};
use super::report::{BenchMemoryBaseline, BenchReport, histogram};
use super::{BenchError, MEMORY_SETTLE_TIME, connect, server_error, sessions};

/// Number of znodes created under each parent.
const ZNODES_PER_PARENT: u64 = 1000;

/// Interval between progress updates.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// Creates the znodes and returns the report.
pub(super) async fn run(
    options: &BenchOptions,
    bench_root: &Arc<BenchRootZnode>,
    znodes: u64,
    server: Option<&MonitoredProcesses>,
    interrupt: &mut ShutdownSignalCounter,
) -> Result<BenchReport, BenchError> {
    let mut clients = Vec::new();
    for _ in 0..options.connections {
        match interrupt.run_until_interrupted(connect(options)).await {
            Ok(client) => clients.push(client),
            Err(error) => {
                sessions::close_unless_interrupted(clients, interrupt).await;
                return Err(error);
            }
        }
    }
    let before = ResourceUsage::sample(server);
    let rss_before_kib = before.as_ref().map(|usage| usage.rss_kib);
    let began = Instant::now();
    let result = create_znodes(options, bench_root, znodes, &clients, interrupt).await;
    let elapsed = began.elapsed();
    sessions::close_unless_interrupted(clients, interrupt).await;
    result?;
    tokio::time::sleep(MEMORY_SETTLE_TIME).await;
    let cost = before.and_then(|before| before.until_now(server));
    let mut report = BenchReport::new(options, "fill", histogram()?, elapsed, cost);
    report.operations = znodes;
    report.memory_baseline = Some(BenchMemoryBaseline::Znodes { rss_before_kib });
    Ok(report)
}

/// Creates znodes on all clients until the target is reached, a request fails, or Ctrl-C is pressed.
///
/// Waits for the workers' outstanding creates, so that they do not race with the cleanup. A second Ctrl-C skips that
/// wait, and a worker whose request failed does not wait for its other requests.
async fn create_znodes(
    options: &BenchOptions,
    bench_root: &Arc<BenchRootZnode>,
    znodes: u64,
    clients: &[Client],
    interrupt: &mut ShutdownSignalCounter,
) -> Result<(), BenchError> {
    let data = Bytes::from(vec![b'x'; options.size]);
    let work = BenchZnodeCreationState::new(bench_root, data, options.depth() as usize, znodes);
    let mut workers = JoinSet::new();
    for client in clients {
        workers.spawn(Arc::clone(&work).run_worker(client.clone()));
    }
    let progress = crate::progress::counter(znodes, "znodes");
    let mut outcome = Ok(());
    loop {
        let signal_count = if outcome.is_ok() { 1 } else { 2 };
        let ended = tokio::select! {
            ended = workers.join_next() => ended,
            () = interrupt.wait_for_count(signal_count) => {
                outcome?;
                work.stop();
                outcome = Err(BenchError::Interrupted);
                continue;
            }
            () = tokio::time::sleep(PROGRESS_INTERVAL) => {
                progress.set_position(work.claimed.load(Ordering::Relaxed).min(znodes));
                continue;
            }
        };
        let Some(ended) = ended else { return outcome };
        if let Err(error) = ended.map_err(std::io::Error::from)? {
            work.stop();
            outcome = outcome.and(Err(server_error(options, "create the znodes", error)));
        }
    }
}

/// State shared by the tasks that create znodes. Each task claims one parent's worth of znodes at a time.
struct BenchZnodeCreationState {
    bench_root: Arc<BenchRootZnode>,
    data: Bytes,
    depth: usize,
    znodes: u64,
    /// Number of znodes claimed so far.
    claimed: AtomicU64,
    is_stopped: AtomicBool,
}

impl BenchZnodeCreationState {
    fn new(bench_root: &Arc<BenchRootZnode>, data: Bytes, depth: usize, znodes: u64) -> Arc<Self> {
        let (claimed, is_stopped) = (AtomicU64::new(0), AtomicBool::new(false));
        Arc::new(Self { bench_root: Arc::clone(bench_root), data, depth, znodes, claimed, is_stopped })
    }

    /// Prevents the tasks from creating more znodes.
    fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    async fn run_worker(self: Arc<Self>, client: Client) -> Result<(), Error> {
        let mut pipeline = BenchCallPipeline::new(self.depth);
        loop {
            let first = self.claimed.fetch_add(ZNODES_PER_PARENT, Ordering::Relaxed);
            let width = ZNODES_PER_PARENT.min(self.znodes.saturating_sub(first));
            if width == 0 || self.is_stopped.load(Ordering::Relaxed) {
                return pipeline.finish().await;
            }
            let directory = self.bench_root.directory(&format!("d{}", first / ZNODES_PER_PARENT));
            self.bench_root.record_directory(directory.clone(), width);
            pipeline.push(client.create(&directory, "", CreateOptions::default())).await?;
            for number in 0..width {
                if self.is_stopped.load(Ordering::Relaxed) {
                    self.bench_root.record_directory(directory, number);
                    return pipeline.finish().await;
                }
                let path = format!("{directory}/n{number}");
                pipeline.push(client.create(&path, self.data.clone(), CreateOptions::default())).await?;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use menagerie_core::embedded::Server;

    use super::*;

    /// Regression test: after Ctrl-C, each connection still created up to 1,000 znodes, only to delete them again.
    #[tokio::test]
    async fn stopped_worker_creates_no_further_znodes() {
        let server = Server::start().await.unwrap();
        let client = Client::builder().hosts(server.connect_string()).dedicated_thread(false).connect().await.unwrap();
        let root = Arc::new(BenchRootZnode::new(&client));
        root.create(&client).await.unwrap();
        let work = BenchZnodeCreationState::new(&root, Bytes::new(), 3, 5_000);
        // The worker fills its pipeline before the client, which runs on this thread, can send anything.
        let (result, ()) = tokio::join!(biased; Arc::clone(&work).run_worker(client.clone()), async { work.stop() });
        result.unwrap();
        assert_eq!(client.get_children(&root.directory("d0")).await.unwrap().len(), 3);
        root.remove(&client).await.unwrap();
        assert_eq!(root.removed(), 4, "three znodes and their parent");
    }
}
