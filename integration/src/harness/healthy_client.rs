//! A well-behaved client that runs while other clients attack the server. It continuously writes values and reads them
//! back, and fails on any error or wrong value.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use menagerie_core::client::{Client, ClientBuilder, Version};
use menagerie_core::wire::CreateMode;

use super::client;
use crate::{LONG_SESSION, TestResult};

/// Number of znodes that the client writes in rotation.
const ZNODE_COUNT: u64 = 50;

/// A well-behaved client that runs on a background thread.
#[derive(Debug)]
pub struct WellBehavedBackgroundClient {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<TestResult<HealthyClientReport>>,
}

/// Whether a healthy client reuses its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthyClientSessionReuse {
    /// One session for the whole run.
    Single,
    /// A new session for each write. Opening it counts towards the write's latency.
    PerWrite,
}

/// The results of a healthy client.
#[derive(Debug, Default)]
pub struct HealthyClientReport {
    /// Number of acknowledged writes. Each was read back.
    pub writes: u64,
    /// The longest time needed to write a value and read it back.
    pub slowest: Duration,
    /// The last acknowledged value of each znode, by path.
    pub expected: BTreeMap<String, String>,
}

impl WellBehavedBackgroundClient {
    /// Connects to `hosts` and writes under `/NAME` until stopped. The server's `maxSessionTimeout` must allow
    /// [`LONG_SESSION`].
    pub fn start(hosts: String, name: &str) -> Self {
        Self::start_with(Client::builder().hosts(hosts), name, HealthyClientSessionReuse::Single)
    }

    /// Like `start`, but connects with `builder`.
    pub fn start_with(builder: ClientBuilder, name: &str, session_mode: HealthyClientSessionReuse) -> Self {
        let (stop, name) = (Arc::new(AtomicBool::new(false)), name.to_owned());
        let stopped = Arc::clone(&stop);
        let builder = builder.session_timeout(LONG_SESSION).single_session();
        let thread = thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(write_and_verify(builder, session_mode, &name, &stopped))
        });
        WellBehavedBackgroundClient { stop, thread }
    }

    /// Returns true if the client has stopped because of an error.
    pub fn has_failed(&self) -> bool {
        self.thread.is_finished()
    }

    /// Stops the client and returns its results, or the error that it encountered.
    pub fn stop(self) -> TestResult<HealthyClientReport> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| "the healthy client panicked")?
    }
}

impl HealthyClientReport {
    /// Checks that every znode still has its last acknowledged value.
    pub async fn check(&self, hosts: &str) -> TestResult {
        let client = client::connect(hosts).await?;
        for (path, value) in &self.expected {
            let (data, _) = client
                .get_data(path)
                .await
                .map_err(|error| format!("cannot read acknowledged znode {path}: {error}"))?;
            if data != value.as_bytes() {
                return Err(format!("{path} contains {data:?}, but the last acknowledged value is {value}").into());
            }
        }
        Ok(())
    }
}

async fn write_and_verify(
    builder: ClientBuilder,
    session_mode: HealthyClientSessionReuse,
    name: &str,
    stop: &AtomicBool,
) -> TestResult<HealthyClientReport> {
    let mut client = builder.clone().connect().await?;
    let mut session = client.session_id();
    client.create(&format!("/{name}"), "", CreateMode::Persistent).await?;
    let mut report = HealthyClientReport::default();
    while !stop.load(Ordering::Relaxed) {
        let (path, value) = (format!("/{name}/{}", report.writes % ZNODE_COUNT), report.writes.to_string());
        let began = Instant::now();
        if session_mode == HealthyClientSessionReuse::PerWrite {
            client.close().await?;
            client = builder.clone().connect().await?;
            session = client.session_id();
        }
        if report.writes < ZNODE_COUNT {
            client.create(&path, value.clone(), CreateMode::Persistent).await?;
        } else {
            client.set_data(&path, value.clone(), Version::Any).await?;
        }
        let (data, _) = client.get_data(&path).await?;
        if data != value.as_bytes() {
            return Err(format!("{path} was set to {value} and read as {data:?}").into());
        }
        if client.session_id() != session {
            return Err("the session was lost".into());
        }
        report.writes += 1;
        report.slowest = report.slowest.max(began.elapsed());
        report.expected.insert(path, value);
        // Throttle the client, so that it adds little load.
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    Ok(report)
}
