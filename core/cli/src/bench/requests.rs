//! Generates the requests of a workload for one connection. Timing is left to the caller.

use std::fmt::Write;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::client::{Call, Client, CreatedNode, Error};
use menagerie_core::wire::{CreateMode, Stat};

use super::options::{BenchOptions, BenchWorkload};

/// The request generator of one connection. The same options and seed produce the same sequence.
pub(super) struct BenchRequestGenerator {
    workload: BenchWorkload,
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
        seed: u64,
    ) -> Self {
        let rng = fastrand::Rng::with_seed(seed);
        Self {
            workload,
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
            return PendingBenchRequest::Lock(Box::pin(acquire_and_release(client.clone(), self.directory.clone())));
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
async fn acquire_and_release(client: Client, directory: String) -> Result<(), Error> {
    let own = client.create(&format!("{directory}/e-"), "", CreateMode::EphemeralSequential).await?.path;
    let own_name = own.rsplit('/').next().unwrap_or_default();
    while let Some(predecessor) =
        client.get_children(&directory).await?.into_iter().filter(|name| name.as_str() < own_name).max()
    {
        match client.get_data_and_watch(&format!("{directory}/{predecessor}")).await {
            Ok((.., deleted)) => drop(deleted.changed().await),
            Err(error) if error.is_no_node() => {}
            Err(error) => return Err(error),
        }
    }
    client.delete(&own, -1).await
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
