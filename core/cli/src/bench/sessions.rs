//! `--sessions N`: measures server memory per session by opening N idle sessions and comparing the RSS before and
//! after.

use std::time::{Duration, Instant};

use futures_util::{Stream, StreamExt, stream};
use hdrhistogram::Histogram;
use menagerie_core::client::Client;
use tokio::task::JoinSet;

use super::interrupt::ShutdownSignalCounter;
use super::options::BenchOptions;
use super::process::{MonitoredProcesses, ResourceUsage};
use super::report::{BenchMemoryBaseline, BenchReport, histogram};
use super::{BenchError, CLEANUP_STALL_TIMEOUT, MEMORY_SETTLE_TIME, connect};

/// Maximum number of sessions being opened or closed concurrently.
const MAX_CONCURRENCY: usize = 64;

/// The sessions of a `--sessions` run. They outlive a failed or interrupted measurement, so that they can be closed.
#[derive(Default)]
struct IdleSessions {
    clients: Vec<Client>,
    /// The handshakes in progress. Each returns its client and its duration.
    opening: JoinSet<Result<(Client, Duration), BenchError>>,
}

/// Opens the sessions, samples the server's memory, closes them and returns the report.
pub(super) async fn run(
    options: &BenchOptions,
    sessions: u32,
    server: Option<&MonitoredProcesses>,
    interrupt: &mut ShutdownSignalCounter,
) -> Result<BenchReport, BenchError> {
    let mut idle = IdleSessions::default();
    let report = interrupt.run_until_interrupted(idle.measure(options, sessions, server)).await;
    wait_for_close(idle.close(), interrupt).await;
    report
}

impl IdleSessions {
    async fn measure(
        &mut self,
        options: &BenchOptions,
        sessions: u32,
        server: Option<&MonitoredProcesses>,
    ) -> Result<BenchReport, BenchError> {
        let before = ResourceUsage::sample(server);
        let rss_before_kib = before.as_ref().map(|usage| usage.rss_kib);
        let began = Instant::now();
        let latencies = self.open(options, sessions as usize).await?;
        let elapsed = began.elapsed();
        tokio::time::sleep(MEMORY_SETTLE_TIME).await;
        let cost = before.and_then(|before| before.until_now(server));
        let mut report = BenchReport::new(options, "sessions", latencies, elapsed, cost);
        report.operations = sessions.into();
        report.connections = sessions;
        report.memory_baseline = Some(BenchMemoryBaseline::Sessions { rss_before_kib });
        Ok(report)
    }

    /// Opens the sessions, and returns the latencies of their handshakes.
    async fn open(&mut self, options: &BenchOptions, sessions: usize) -> Result<Histogram<u64>, BenchError> {
        let (Self { clients, opening }, mut latencies) = (self, histogram()?);
        let progress = crate::progress::counter(sessions as u64, "sessions");
        let begin = || {
            let options = options.clone();
            async move {
                let began = Instant::now();
                connect(&options).await.map(|client| (client, began.elapsed()))
            }
        };
        (0..sessions.min(MAX_CONCURRENCY)).for_each(|_| drop(opening.spawn(begin())));
        while let Some(opened) = opening.join_next().await {
            let (client, took) = opened.map_err(std::io::Error::from)??;
            latencies.saturating_record(took.as_nanos() as u64);
            clients.push(client);
            if clients.len() + opening.len() < sessions {
                opening.spawn(begin());
            }
            progress.inc(1);
        }
        Ok(latencies)
    }

    /// Closes the sessions. Waits for the handshakes in progress, because the server may have accepted them already.
    async fn close(self) {
        let Self { clients, mut opening } = self;
        let late = stream::poll_fn(|context| opening.poll_join_next(context));
        let late = late.filter_map(async |opened| Some(opened.ok()?.ok()?.0));
        close(stream::iter(clients).chain(late)).await;
    }
}

/// Closes all sessions. See [`wait_for_close`].
pub(super) async fn close_unless_interrupted(clients: Vec<Client>, interrupt: &mut ShutdownSignalCounter) {
    wait_for_close(close(stream::iter(clients)), interrupt).await;
}

/// Runs `closing`. Gives up after a timeout or on a second interrupt, in which case the remaining sessions expire.
pub(super) async fn wait_for_close(closing: impl Future, interrupt: &mut ShutdownSignalCounter) {
    tokio::select! {
        _ = tokio::time::timeout(CLEANUP_STALL_TIMEOUT, closing) => {}
        () = interrupt.wait_for_count(2) => {}
    }
}

async fn close(clients: impl Stream<Item = Client>) {
    clients.for_each_concurrent(MAX_CONCURRENCY, async |client| drop(client.close().await)).await;
}
