//! A client that writes continuously and records the outcome of each write, so that a server can be checked after a
//! crash. An acknowledged write must be applied exactly once, an unsent write never, and a write with an unknown
//! outcome at most once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use menagerie_core::client::{Client, Error, Version};
use menagerie_core::wire::CreateMode;
use tokio::task::JoinSet;

use super::client;
use super::downtime::WriteDowntimeMeter;
use crate::TestResult;

/// Number of creates in each pipelined batch. A batch also contains one `setData`.
const CREATES_PER_BATCH: usize = 8;

/// The outcome of a write as the client knows it: acknowledged, possibly applied, or never sent.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ObservedWriteOutcome {
    /// The create succeeded and returned this path.
    Acknowledged(String),
    /// The write was sent and may have been applied. Usually, the connection was lost before the reply.
    Unknown,
    /// The request was never sent.
    NotSent,
}

/// A session that writes continuously and can verify its writes afterwards.
#[derive(Debug)]
pub struct WriteVerifyingClient {
    client: Client,
    /// The session id at the start, which must never change.
    session: i64,
    /// The parent of all of this writer's znodes.
    root: String,
    /// The parent of the znodes created in the current round.
    parent: String,
    payloads_used: u64,
    created: BTreeMap<String, ObservedWriteOutcome>,
    counter: SetDataOutcomeCounts,
    meter: Arc<WriteDowntimeMeter>,
}

/// The expected state of a znode that only this writer sets, without a version check. The znode's version counts the
/// writes that were applied.
#[derive(Debug, Default)]
struct SetDataOutcomeCounts {
    /// The znode's version at the last check, when no write was in flight.
    checked_version: i32,
    acknowledged: i32,
    unknown: i32,
}

impl WriteVerifyingClient {
    /// Connects and creates the writer's znodes: `/NAME`, `/NAME/counter` and the ephemeral `/NAME/alive`.
    pub async fn connect(hosts: &str, name: &str) -> Result<Self, Error> {
        Self::with_client(client::connect(hosts).await?, name).await
    }

    /// Like `connect`, but uses an existing client.
    pub async fn with_client(client: Client, name: &str) -> Result<Self, Error> {
        let root = format!("/{name}");
        client.create(&root, "", CreateMode::Persistent).await?;
        client.create(&format!("{root}/alive"), "", CreateMode::Ephemeral).await?;
        client.create(&format!("{root}/counter"), "", CreateMode::Persistent).await?;
        let parent = root.clone();
        let (created, counter, meter) = (BTreeMap::new(), SetDataOutcomeCounts::default(), Arc::default());
        Ok(Self { session: client.session_id(), client, root, parent, payloads_used: 0, created, counter, meter })
    }

    /// Reports every later acknowledgement to `meter`.
    pub fn report_to(&mut self, meter: &Arc<WriteDowntimeMeter>) {
        self.meter = Arc::clone(meter);
    }

    /// Returns the writer's client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Creates a new parent znode, so that the next check reads only this round's znodes.
    pub async fn begin_round(&mut self, round: usize) -> Result<(), Error> {
        self.parent = format!("{}/round-{round}", self.root);
        self.created.clear();
        self.client.create(&self.parent, "", CreateMode::Persistent).await?;
        Ok(())
    }

    /// Writes until `stop` is set and the last batch has completed. Fails on any error except a connection loss.
    pub async fn write_until(&mut self, stop: &AtomicBool) -> Result<(), Error> {
        while !stop.load(Ordering::Relaxed) {
            let node = format!("{}/n-", self.parent);
            let sent_at = Instant::now();
            let creates: Vec<_> = (0..CREATES_PER_BATCH)
                .map(|_| {
                    self.payloads_used += 1;
                    let payload = format!("{}#{}", self.root, self.payloads_used);
                    let call = self.client.create(&node, payload.clone(), CreateMode::PersistentSequential);
                    (payload, call)
                })
                .collect();
            let set = self.client.set_data(&format!("{}/counter", self.root), "", Version::Any);
            for (payload, call) in creates {
                let outcome = match call.await {
                    Ok(node) => {
                        self.meter.record_ack(sent_at);
                        ObservedWriteOutcome::Acknowledged(node.path)
                    }
                    Err(error) => outcome_of_error(error)?,
                };
                self.created.insert(payload, outcome);
            }
            match set.await.map_err(outcome_of_error) {
                Ok(_) => self.counter.acknowledged += 1,
                Err(Ok(ObservedWriteOutcome::Unknown)) => self.counter.unknown += 1,
                Err(outcome) => {
                    outcome?;
                }
            }
        }
        Ok(())
    }

    /// Returns the number of creates acknowledged in this round.
    pub fn acknowledged(&self) -> usize {
        self.created.values().filter(|outcome| matches!(outcome, ObservedWriteOutcome::Acknowledged(_))).count()
    }

    /// Compares the server's znodes with the outcomes recorded in this round, and returns one line per violation.
    pub async fn check(&mut self, reader: &Client) -> Result<Vec<String>, Error> {
        let mut violations = Vec::new();
        let found = payloads(reader, &self.parent).await?;
        for (payload, outcome) in &self.created {
            let paths: &[String] = found.get(payload).map_or(&[], Vec::as_slice);
            let is_valid = match outcome {
                ObservedWriteOutcome::Acknowledged(path) => paths == std::slice::from_ref(path),
                ObservedWriteOutcome::Unknown => paths.len() <= 1,
                ObservedWriteOutcome::NotSent => paths.is_empty(),
            };
            if !is_valid {
                violations.push(format!("write {payload} had the outcome {outcome:?}, but was found at {paths:?}"));
            }
        }
        let unknown = found.keys().filter(|payload| !self.created.contains_key(*payload));
        violations.extend(unknown.map(|payload| format!("found {payload}, which was never written")));
        violations.extend(self.check_counter(reader).await?);
        violations.extend(self.check_ephemeral(reader).await?);
        if self.client.session_id() != self.session {
            violations.push(format!("session {:#x} was replaced by {:#x}", self.session, self.client.session_id()));
        }
        Ok(violations)
    }

    async fn check_counter(&mut self, reader: &Client) -> Result<Option<String>, Error> {
        let (_, stat) = reader.get_data(&format!("{}/counter", self.root)).await?;
        let min = self.counter.checked_version + self.counter.acknowledged;
        let max = min + self.counter.unknown;
        let violation = (stat.version < min || stat.version > max)
            .then(|| format!("{}/counter has version {}, expected {min}..={max}", self.root, stat.version));
        self.counter = SetDataOutcomeCounts { checked_version: stat.version, ..SetDataOutcomeCounts::default() };
        Ok(violation)
    }

    async fn check_ephemeral(&self, reader: &Client) -> Result<Option<String>, Error> {
        let stat = reader.exists(&format!("{}/alive", self.root)).await?;
        let owner = self.client.session_id();
        let is_valid = stat.as_ref().is_some_and(|stat| stat.ephemeral_owner == owner && stat.version == 0);
        Ok((!is_valid).then(|| format!("{}/alive must be owned by session {owner:#x}, but is {stat:?}", self.root)))
    }
}

/// Several [`WriteVerifyingClient`]s that write in the background, in rounds.
#[derive(Debug, Default)]
pub struct BackgroundWriters {
    /// The writers. Empty between [`BackgroundWriters::start_round`] and [`BackgroundWriters::stop`].
    pub idle: Vec<WriteVerifyingClient>,
    running: JoinSet<Result<WriteVerifyingClient, Error>>,
    stop: Arc<AtomicBool>,
    round: usize,
}

impl BackgroundWriters {
    /// Connects `count` writers, named `writer-0` and so on.
    pub async fn connect(hosts: &str, count: usize) -> Result<Self, Error> {
        let mut writers = Self::default();
        for number in 0..count {
            writers.idle.push(WriteVerifyingClient::connect(hosts, &format!("writer-{number}")).await?);
        }
        Ok(writers)
    }

    /// Starts writing under a new parent znode.
    pub async fn start_round(&mut self) -> Result<(), Error> {
        self.round += 1;
        self.stop.store(false, Ordering::Relaxed);
        for mut writer in self.idle.drain(..) {
            writer.begin_round(self.round).await?;
            let stop = Arc::clone(&self.stop);
            self.running.spawn(async move { writer.write_until(&stop).await.map(|()| writer) });
        }
        Ok(())
    }

    /// Stops the writers, waits for their writes in flight, and returns the number of creates acknowledged in this
    /// round.
    pub async fn stop(&mut self) -> TestResult<usize> {
        self.stop.store(true, Ordering::Relaxed);
        while let Some(writer) = self.running.join_next().await {
            self.idle.push(writer??);
        }
        Ok(self.idle.iter().map(WriteVerifyingClient::acknowledged).sum())
    }

    /// Runs [`WriteVerifyingClient::check`] for every writer. Call it after [`BackgroundWriters::stop`].
    pub async fn check(&mut self, reader: &Client) -> Result<Vec<String>, Error> {
        // The reader's server may lag behind the leader.
        reader.sync("/").await?;
        let mut violations = Vec::new();
        for writer in &mut self.idle {
            violations.extend(writer.check(reader).await?);
        }
        Ok(violations)
    }
}

/// Fails with the first 20 violations and the text that `logs` returns, unless there is no violation.
pub fn expect_no_violations(violations: &[String], logs: impl FnOnce() -> String) -> TestResult {
    if violations.is_empty() {
        return Ok(());
    }
    let first = violations[..violations.len().min(20)].join("\n");
    Err(format!("{} violations:\n{first}\n{}", violations.len(), logs()).into())
}

/// Reads the children of `parent` and groups their paths by payload.
async fn payloads(reader: &Client, parent: &str) -> Result<BTreeMap<String, Vec<String>>, Error> {
    let mut reads = Vec::new();
    for name in reader.get_children(parent).await? {
        let path = format!("{parent}/{name}");
        let read = reader.get_data(&path);
        reads.push((path, read));
    }
    let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (path, read) in reads {
        let (data, _) = read.await?;
        found.entry(String::from_utf8_lossy(&data).into_owned()).or_default().push(path);
    }
    Ok(found)
}

/// Maps an error after which the write may have been applied to `Unknown`, and a connection loss before sending to
/// `NotSent`. Any other error is returned and fails the test.
fn outcome_of_error(error: Error) -> Result<ObservedWriteOutcome, Error> {
    match error {
        error if error.may_have_applied() => Ok(ObservedWriteOutcome::Unknown),
        error if error.is_connection_loss() => Ok(ObservedWriteOutcome::NotSent),
        error => Err(error),
    }
}
