//! The subtree in which a benchmark run creates its znodes.
//!
//! The znodes are tracked locally for cleanup, because a listing of that many children could exceed the maximum frame
//! size. Where possible they are recorded before they are created, because a cancelled request may still take effect.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use menagerie_core::client::{Call, Client, CreateOptions, Error};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::CreateMode;

/// Number of requests in flight during setup and cleanup.
const PIPELINE_DEPTH: usize = 512;

/// The root znode of one benchmark run, with a record of the znodes created under it.
#[derive(Default)]
pub(super) struct BenchRootZnode {
    root: String,
    keys: AtomicU64,
    /// The number of children that cleanup tries to delete, by the path of their parent. Some may not exist.
    directories: Mutex<BTreeMap<String, u64>>,
    removed: AtomicU64,
    /// Whether creating the root has definitely failed, so that there is nothing to delete.
    is_rejected: AtomicBool,
}

impl BenchRootZnode {
    /// Chooses a root path without creating it. The path contains the session id, so it is unique within the ensemble.
    pub(super) fn new(client: &Client) -> Self {
        Self { root: format!("/menagerie-bench-{:016x}", client.session_id()), ..Self::default() }
    }

    /// Creates the root znode.
    pub(super) async fn create(&self, client: &Client) -> Result<(), Error> {
        let created = client.create(&self.root, "", CreateMode::Persistent).await.map(drop);
        self.is_rejected.store(created.as_ref().is_err_and(|error| !error.may_have_applied()), Ordering::Relaxed);
        created
    }

    pub(super) fn root(&self) -> &str {
        &self.root
    }

    /// Returns the path of the key with index `number`.
    pub(super) fn key(&self, number: u32) -> String {
        format!("{}/k{number}", self.root)
    }

    /// Creates the keys that the `get` and `set` workloads choose from.
    pub(super) async fn create_keys(&self, client: &Client, keys: u32, data: &bytes::Bytes) -> Result<(), Error> {
        let mut pipeline = BenchCallPipeline::new(PIPELINE_DEPTH);
        for number in 0..keys {
            self.keys.store(u64::from(number) + 1, Ordering::Relaxed);
            pipeline.push(client.create(&self.key(number), data.clone(), CreateOptions::default())).await?;
        }
        pipeline.finish().await
    }

    /// Creates a directory znode for children named `n0`, `n1`, …, and returns its path.
    pub(super) async fn create_directory(&self, client: &Client, name: &str) -> Result<String, Error> {
        let path = self.directory(name);
        self.record_directory(path.clone(), 0);
        client.create(&path, "", CreateMode::Persistent).await?;
        Ok(path)
    }

    /// Returns the path of the directory znode `name`.
    pub(super) fn directory(&self, name: &str) -> String {
        format!("{}/{name}", self.root)
    }

    /// Records for cleanup that `directory` has up to `children` children, named `n0`, `n1`, … Some may not exist.
    pub(super) fn record_directory(&self, directory: String, children: u64) {
        self.directories.lock().insert(directory, children);
    }

    /// Returns the number of deletes issued so far for znodes below the root.
    pub(super) fn removed(&self) -> u64 {
        self.removed.load(Ordering::Relaxed)
    }

    /// Deletes the benchmark's znodes, including its root. Does nothing if creating the root definitely failed.
    pub(super) async fn remove(&self, client: &Client) -> Result<(), Error> {
        if self.is_rejected.load(Ordering::Relaxed) {
            return Ok(());
        }
        let directories = std::mem::take(&mut *self.directories.lock());
        let in_directories = directories.into_iter().flat_map(|(directory, children)| {
            let parent = directory.clone();
            (0..children).map(move |number| format!("{parent}/n{number}")).chain([directory])
        });
        let keys = (0..self.keys.load(Ordering::Relaxed)).map(|number| format!("{}/k{number}", self.root));
        let below_root = in_directories.chain(keys).inspect(|_| {
            self.removed.fetch_add(1, Ordering::Relaxed);
        });
        delete_in_order(client, below_root.chain([self.root.clone()])).await
    }
}

/// Deletes `paths` in order, with pipelining. Ignores missing znodes, and continues after a lost connection.
async fn delete_in_order(client: &Client, mut paths: impl Iterator<Item = String>) -> Result<(), Error> {
    let mut in_flight = VecDeque::with_capacity(PIPELINE_DEPTH);
    loop {
        let room = PIPELINE_DEPTH - in_flight.len();
        in_flight.extend(paths.by_ref().take(room).map(|path| (client.delete(&path, -1), path)));
        let Some((oldest, _)) = in_flight.front_mut() else { return Ok(()) };
        match oldest.await {
            // Send all of them again, so that children still precede their parent.
            Err(error) if error.is_connection_loss() => {
                for (call, path) in &mut in_flight {
                    *call = client.delete(path, -1);
                }
            }
            Err(error) if !error.is_no_node() => return Err(error),
            _ => drop(in_flight.pop_front()),
        }
    }
}

/// A bounded queue of calls in flight, awaited in order.
pub(super) struct BenchCallPipeline<T> {
    calls: VecDeque<Call<T>>,
    depth: usize,
}

impl<T> BenchCallPipeline<T> {
    pub(super) fn new(depth: usize) -> Self {
        Self { calls: VecDeque::with_capacity(depth), depth }
    }

    pub(super) async fn push(&mut self, call: Call<T>) -> Result<(), Error> {
        self.calls.push_back(call);
        self.wait_until_at_most(self.depth).await
    }

    pub(super) async fn finish(mut self) -> Result<(), Error> {
        self.wait_until_at_most(0).await
    }

    /// Awaits the oldest calls until at most `remaining` are in flight.
    async fn wait_until_at_most(&mut self, remaining: usize) -> Result<(), Error> {
        while self.calls.len() > remaining
            && let Some(call) = self.calls.pop_front()
        {
            call.await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use menagerie_core::embedded::Server;

    use super::*;

    /// Regression test: deleted keys were not counted, so a long cleanup of `--keys` was abandoned as stalled.
    #[tokio::test(flavor = "multi_thread")]
    async fn deleting_keys_counts_as_cleanup_progress() {
        let server = Server::start().await.unwrap();
        let client = Client::connect(server.connect_string()).await.unwrap();
        let root = BenchRootZnode::new(&client);
        root.create(&client).await.unwrap();
        root.create_keys(&client, 3, &bytes::Bytes::new()).await.unwrap();
        root.remove(&client).await.unwrap();
        assert_eq!(root.removed(), 3);
    }
}
