//! A canary client, which writes sequentially during a stress scenario and records its slowest write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use menagerie_core::client::{Client, Version};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::CreateMode;
use tokio::task::JoinHandle;

use crate::{LONG_SESSION, TestResult};

/// Delay between writes, so that the canary adds little load.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
/// Time allowed for the last write when stopping. If it is still pending then, its elapsed time counts as its latency.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// A client that measures write latency in the background.
#[derive(Debug)]
pub struct CanaryClient {
    shared: Arc<CanaryClientState>,
    task: JoinHandle<TestResult>,
}

#[derive(Debug, Default)]
struct CanaryClientState {
    stop: AtomicBool,
    stats: Mutex<CanaryStats>,
}

/// The measurements of a canary client.
#[derive(Clone, Copy, Debug, Default)]
pub struct CanaryStats {
    /// Number of acknowledged writes.
    pub writes: u64,
    /// The longest time from starting a write to its acknowledgement, including retries after connection loss.
    /// A write that is never acknowledged counts with the time until [`CanaryClient::stop`] returns.
    pub slowest: Duration,
    /// Start time of the write that has not been acknowledged yet.
    pending_since: Option<Instant>,
}

impl CanaryClient {
    /// Connects to `hosts`, creates the znode `/NAME`, and starts writing to it.
    pub async fn start(hosts: &str, name: &str) -> TestResult<Self> {
        let client = Client::builder().hosts(hosts).session_timeout(LONG_SESSION).connect().await?;
        let path = format!("/{name}");
        client.create(&path, "", CreateMode::Persistent).await?;
        let shared = Arc::new(CanaryClientState::default());
        let task = tokio::spawn(write(client, path, Arc::clone(&shared)));
        Ok(CanaryClient { shared, task })
    }

    /// Waits for the current write, stops the client, and returns its measurements.
    pub async fn stop(mut self) -> TestResult<CanaryStats> {
        self.shared.stop.store(true, Ordering::Relaxed);
        match tokio::time::timeout(STOP_TIMEOUT, &mut self.task).await {
            Ok(ended) => ended??,
            Err(_) => self.task.abort(),
        }
        let mut stats = *self.shared.stats.lock();
        let waited = stats.pending_since.map_or(Duration::ZERO, |pending_since| pending_since.elapsed());
        stats.slowest = stats.slowest.max(waited);
        Ok(stats)
    }
}

async fn write(client: Client, path: String, shared: Arc<CanaryClientState>) -> TestResult {
    while !shared.stop.load(Ordering::Relaxed) {
        let pending_since = Instant::now();
        shared.stats.lock().pending_since = Some(pending_since);
        while let Err(error) = client.set_data(&path, "", Version::Any).await {
            if error.is_session_expired() {
                // Leave `pending_since` set, so that `stop` counts this write as still pending.
                return Ok(());
            }
            if !error.is_connection_loss() {
                return Err(error.into());
            }
            tokio::time::sleep(WRITE_INTERVAL).await;
        }
        {
            let mut stats = shared.stats.lock();
            stats.writes += 1;
            stats.slowest = stats.slowest.max(pending_since.elapsed());
            stats.pending_since = None;
        }
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
    Ok(())
}
