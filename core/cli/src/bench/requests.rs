//! Generates the requests of a workload for one connection. The caller paces them and measures their latency.

use std::fmt::Write;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::client::{Call, Client, CreatedNode, Error};
use menagerie_core::wire::{CreateMode, Stat};

use super::options::{BenchOptions, BenchWorkload};

/// The request generator of one connection. The same options and connection index produce the same sequence.
pub(super) struct BenchRequestGenerator {
    workload: BenchWorkload,
    /// The index of the connection within the run.
    connection: u64,
    /// The fraction of reads in `mixed`, as `(reads, total)`.
    read_fraction: (u32, u32),
    keys: Arc<[String]>,
    /// Buffer for the path of the latest create request.
    path: String,
    data: Bytes,
    /// Parent of the znodes that the workload creates. Empty if it creates none.
    pub(super) directory: String,
    /// Number of persistent znodes requested so far.
    pub(super) created: u64,
    rng: fastrand::Rng,
}

impl BenchRequestGenerator {
    pub(super) fn new(
        options: &BenchOptions,
        workload: BenchWorkload,
        keys: Arc<[String]>,
        data: &Bytes,
        directory: String,
        connection: u64,
    ) -> Self {
        let rng = fastrand::Rng::with_seed(connection);
        Self {
            workload,
            connection,
            read_fraction: options.read_fraction(),
            keys,
            path: String::new(),
            data: data.clone(),
            directory,
            created: 0,
            rng,
        }
    }

    /// Sends the next request through `client`.
    pub(super) fn send_next(&mut self, client: &Client) -> PendingBenchRequest {
        if self.workload == BenchWorkload::Lock {
            let cycle = acquire_and_release(client.clone(), self.directory.clone(), self.connection);
            return PendingBenchRequest::Lock(Box::pin(cycle));
        }
        match self.choose() {
            UnsentBenchRequest::Get(path) => PendingBenchRequest::Get(client.get_data(path)),
            UnsentBenchRequest::Set(path, data) => PendingBenchRequest::Set(client.set_data(path, data.clone(), -1)),
            UnsentBenchRequest::Create(path, data, mode) => {
                let call = client.create(path, data.clone(), mode);
                if mode.is_ephemeral() {
                    PendingBenchRequest::Ephemeral(call)
                } else {
                    PendingBenchRequest::Create(call)
                }
            }
        }
    }

    /// Chooses the next request without sending it.
    pub(super) fn choose(&mut self) -> UnsentBenchRequest<'_> {
        let read = match self.workload {
            BenchWorkload::Get => true,
            BenchWorkload::Mixed => self.rng.u32(0..self.read_fraction.1) < self.read_fraction.0,
            BenchWorkload::Create => {
                self.path.clone_from(&self.directory);
                let _ = write!(self.path, "/n{}", self.created);
                self.created += 1;
                return UnsentBenchRequest::Create(&self.path, &self.data, CreateMode::Persistent);
            }
            BenchWorkload::Ephemeral | BenchWorkload::Lock => {
                self.path = format!("{}/e-", self.directory);
                return UnsentBenchRequest::Create(&self.path, &self.data, CreateMode::EphemeralSequential);
            }
            BenchWorkload::Set | BenchWorkload::Watch => false,
        };
        let key = &self.keys[self.rng.usize(0..self.keys.len())];
        if read { UnsentBenchRequest::Get(key) } else { UnsentBenchRequest::Set(key, &self.data) }
    }
}

/// Acquires and releases the lock `directory` by ZooKeeper's lock recipe: each contender watches its predecessor.
///
/// A failed attempt may leave its znode in the queue. The names start with `connection`, so that the next attempt can
/// find and delete that znode.
async fn acquire_and_release(client: Client, directory: String, connection: u64) -> Result<(), Error> {
    let prefix = format!("{connection}-");
    let own = client.create(&format!("{directory}/{prefix}"), "", CreateMode::EphemeralSequential).await?.path;
    let own_sequence = sequence(&own);
    loop {
        let mut ahead = client.get_children(&directory).await?;
        ahead.retain(|name| sequence(name) < own_sequence);
        if let Some(orphan) = ahead.iter().find(|name| name.starts_with(&prefix)) {
            client.delete(&format!("{directory}/{orphan}"), -1).await?;
            continue;
        }
        let Some(predecessor) = ahead.iter().max_by_key(|name| sequence(name)) else { break };
        match client.get_data_and_watch(&format!("{directory}/{predecessor}")).await {
            Ok((.., deleted)) => drop(deleted.changed().await),
            Err(error) if error.is_no_node() => {}
            Err(error) => return Err(error),
        }
    }
    client.delete(&own, -1).await
}

/// Returns the sequence number at the end of a contender's name or path. All have ten digits, so they sort as text.
fn sequence(name: &str) -> &str {
    name.rsplit('-').next().unwrap_or_default()
}

/// The operation, path and data of a request that has not been sent yet.
#[derive(Clone, Copy)]
pub(super) enum UnsentBenchRequest<'a> {
    Get(&'a str),
    Set(&'a str, &'a Bytes),
    Create(&'a str, &'a Bytes, CreateMode),
}

/// A request in flight.
pub(super) enum PendingBenchRequest {
    Get(Call<(Bytes, Stat)>),
    Set(Call<Stat>),
    Create(Call<CreatedNode>),
    /// The create request of the `ephemeral` workload. Its reply triggers a delete of the new znode.
    Ephemeral(Call<CreatedNode>),
    Delete(Call<()>),
    Lock(Pin<Box<dyn Future<Output = Result<(), Error>> + Send>>),
}

impl PendingBenchRequest {
    /// Waits for the reply. Returns a follow-up request if one is needed to complete the operation. Cancel safe.
    pub(super) async fn wait_for_reply(&mut self, client: &Client) -> Result<Option<PendingBenchRequest>, Error> {
        match self {
            Self::Get(call) => call.await.map(drop)?,
            Self::Set(call) => call.await.map(drop)?,
            Self::Create(call) => call.await.map(drop)?,
            Self::Delete(call) => call.await?,
            Self::Lock(cycle) => cycle.await?,
            Self::Ephemeral(call) => return Ok(Some(Self::Delete(client.delete(&call.await?.path, -1)))),
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use std::time::Duration;

    use menagerie_core::embedded::Server;
    use menagerie_core::wire::{Acl, Perms};

    use super::*;
    use crate::text::parse_args;

    /// Regression test: a failed request, as during a failover, left the connection's znode in the lock's queue. All
    /// connections then waited for that znode until the end of the run, which was reported as a pause of the server.
    #[tokio::test(flavor = "multi_thread")]
    async fn lock_workload_continues_after_a_failed_release() {
        let server = Server::start().await.unwrap();
        let client = Client::connect(server.connect_string()).await.unwrap();
        let options: BenchOptions = parse_args(&["lock"]);
        let (workload, lock) = (BenchWorkload::Lock, "/lock".to_owned());
        let mut requests = BenchRequestGenerator::new(&options, workload, Vec::new().into(), &Bytes::new(), lock, 0);
        client.create("/lock", "", CreateMode::Persistent).await.unwrap();
        let without_delete = Perms::READ.union(Perms::CREATE).union(Perms::ADMIN);
        for (perms, succeeds) in [(without_delete, false), (Perms::ALL, true)] {
            client.set_acl("/lock", vec![Acl::world(perms)], -1).await.unwrap();
            let mut cycle = requests.send_next(&client);
            let result = tokio::time::timeout(Duration::from_secs(30), cycle.wait_for_reply(&client)).await.unwrap();
            assert_eq!(result.is_ok(), succeeds);
        }
        assert_eq!(client.get_children("/lock").await.unwrap(), Vec::<String>::new());
    }
}
