//! The znode paths of a master-worker cluster.

use menagerie_core::client::{self, Client};
use menagerie_core::wire::path::join;

use crate::common::error::Error;
use crate::reliable_write::parents::{self, ParentPolicy};
use crate::session::ambient;

/// Returns the client to use and the paths of the cluster at `root`. Fails if `root` is not a valid path.
pub(super) async fn resolve(given: Option<Client>, root: &str) -> Result<(Client, ClusterPaths), Error> {
    let client = ambient::resolve(given, root).await?;
    Ok((client, ClusterPaths { root: root.to_owned() }))
}

/// The znode paths of one cluster.
#[derive(Debug, Clone)]
pub(super) struct ClusterPaths {
    root: String,
}

impl ClusterPaths {
    pub(super) fn master(&self) -> String {
        join(&self.root, "master")
    }

    pub(super) fn workers(&self) -> String {
        join(&self.root, "workers")
    }

    pub(super) fn worker(&self, worker: &str) -> String {
        join(&self.workers(), worker)
    }

    pub(super) fn tasks(&self) -> String {
        join(&self.root, "tasks")
    }

    pub(super) fn task(&self, task: &str) -> String {
        join(&self.tasks(), task)
    }

    pub(super) fn status(&self, task: &str) -> String {
        join(&self.task(task), "status")
    }

    pub(super) fn assign(&self) -> String {
        join(&self.root, "assign")
    }

    /// Returns the path of the worker's assignment directory, which has one child per assigned task.
    pub(super) fn assignment_dir(&self, worker: &str) -> String {
        join(&self.assign(), worker)
    }

    pub(super) fn assignment(&self, worker: &str, task: &str) -> String {
        join(&self.assignment_dir(worker), task)
    }

    /// Creates `/tasks`, `/workers` and `/assign` if they are missing.
    ///
    /// They are persistent, because recreating `/tasks` would restart its sequence numbers.
    pub(super) async fn ensure(&self, client: &Client) -> Result<(), client::Error> {
        for directory in [self.tasks(), self.workers(), self.assign()] {
            ensure(client, &directory).await?;
        }
        Ok(())
    }

    pub(super) async fn ensure_assignment_dir(&self, client: &Client, worker: &str) -> Result<(), client::Error> {
        ensure(client, &self.assignment_dir(worker)).await
    }
}

async fn ensure(client: &Client, directory: &str) -> Result<(), client::Error> {
    loop {
        match parents::ensure(client, directory, ParentPolicy::Persistent).await {
            Err(error) if error.is_retryable() => tokio::time::sleep(crate::common::retry::RETRY_DELAY).await,
            outcome => return outcome,
        }
    }
}
