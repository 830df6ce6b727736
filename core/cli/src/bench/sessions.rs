//! `--sessions N`: measures server memory per session by opening N idle sessions and comparing the RSS before and
//! after.

use std::time::Instant;

use hdrhistogram::Histogram;
use menagerie_core::client::Client;
use tokio::task::JoinSet;

use super::interrupt::ShutdownSignalCounter;
use super::load::histogram;
use super::options::BenchOptions;
use super::process::{MonitoredProcesses, ResourceUsage};
use super::report::{BenchMemoryBaseline, BenchReport};
use super::{BenchError, CLEANUP_STALL_TIMEOUT, MEMORY_SETTLE_TIME, connect};

/// Maximum number of sessions being opened or closed concurrently.
const MAX_CONCURRENCY: usize = 64;

/// Opens the sessions, samples the server's memory, closes them and returns the report.
pub(super) async fn run(
    options: &BenchOptions,
    sessions: u32,
    server: Option<&MonitoredProcesses>,
) -> Result<BenchReport, BenchError> {
    let before = ResourceUsage::sample(server);
    let rss_before_kib = before.as_ref().map(|usage| usage.rss_kib);
    let began = Instant::now();
    let mut latencies = histogram()?;
    let clients = open(options, sessions as usize, &mut latencies).await?;
    let elapsed = began.elapsed();
    tokio::time::sleep(MEMORY_SETTLE_TIME).await;
    let cost = before.and_then(|before| before.until_now(server));
    close(clients).await;
    let mut report = BenchReport::new(options, "sessions", latencies, elapsed, cost);
    report.operations = sessions.into();
    report.connections = sessions;
    report.memory_baseline = Some(BenchMemoryBaseline::Sessions { rss_before_kib });
    Ok(report)
}

async fn open(
    options: &BenchOptions,
    sessions: usize,
    latencies: &mut Histogram<u64>,
) -> Result<Vec<Client>, BenchError> {
    let mut clients = Vec::with_capacity(sessions);
    let progress = crate::progress::counter(sessions as u64, "sessions");
    let mut opening = JoinSet::new();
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
    Ok(clients)
}

/// Like [`close`], but also gives up on a second interrupt.
pub(super) async fn close_unless_interrupted(clients: Vec<Client>, interrupt: &mut ShutdownSignalCounter) {
    tokio::select! {
        () = close(clients) => {}
        () = interrupt.wait_for_count(2) => {}
    }
}

/// Closes all sessions. Gives up after a timeout, in which case the remaining sessions expire.
async fn close(clients: Vec<Client>) {
    let closed = async {
        let mut closing = JoinSet::new();
        for client in clients {
            if closing.len() >= MAX_CONCURRENCY {
                closing.join_next().await;
            }
            closing.spawn(async move { client.close().await });
        }
        closing.join_all().await;
    };
    let _ = tokio::time::timeout(CLEANUP_STALL_TIMEOUT, closed).await;
}
