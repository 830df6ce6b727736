//! The znode paths of a master-worker cluster.

use std::sync::Arc;

use menagerie_core::client::{self, Client};
use menagerie_core::wire::path::join;
use uuid::Uuid;

use crate::common::retry::pause_after;
use crate::reliable_write::parents::{self, MissingParentPolicy};

/// The name prefix of task znodes.
pub(super) const TASK_PREFIX: &str = "task-";

/// The name of the child that holds a task's outcome.
pub(super) const STATUS: &str = "status";

/// The name prefix of the child that holds the [ID](super::record::TaskRecord::id) of a task with an idempotency key.
pub(super) const ID_PREFIX: &str = "id-";

/// The znode paths of one cluster.
#[derive(Debug)]
pub(super) struct MasterWorkerPaths {
    pub(super) master: String,
    pub(super) workers: String,
    pub(super) tasks: String,
    pub(super) assign: String,
    pub(super) dead: String,
    pub(super) receipts: String,
}

impl MasterWorkerPaths {
    pub(super) fn new(root: &str) -> Arc<Self> {
        let [master, workers, tasks, assign, dead, receipts] =
            ["master", "workers", "tasks", "assign", "dead", "receipts"].map(|name| join(root, name));
        Arc::new(MasterWorkerPaths { master, workers, tasks, assign, dead, receipts })
    }

    pub(super) fn worker(&self, worker: &str) -> String {
        [&self.workers, "/", worker].concat()
    }

    pub(super) fn task(&self, task: &str) -> String {
        [&self.tasks, "/", task].concat()
    }

    pub(super) fn status(&self, task: &str) -> String {
        [&self.tasks, "/", task, "/", STATUS].concat()
    }

    pub(super) fn task_id(&self, task: &str, id: Uuid) -> String {
        format!("{}/{task}/{ID_PREFIX}{id}", self.tasks)
    }

    /// Returns the path of the worker's inbox, which has one child per assigned task.
    pub(super) fn inbox(&self, worker: &str) -> String {
        [&self.assign, "/", worker].concat()
    }

    pub(super) fn assignment(&self, worker: &str, task: &str) -> String {
        [&self.assign, "/", worker, "/", task].concat()
    }

    pub(super) fn dead_letter(&self, task: &str) -> String {
        [&self.dead, "/", task].concat()
    }

    /// Returns the path of the child that distinguishes a dead letter from later ones with the same idempotency key.
    pub(super) fn dead_letter_id(&self, task: &str, id: Uuid) -> String {
        format!("{}/{task}/{ID_PREFIX}{id}", self.dead)
    }

    /// Creates the cluster's directories if they are missing.
    ///
    /// They are persistent, because recreating `/tasks` would restart its sequence numbers.
    pub(super) async fn ensure(&self, client: &Client) -> Result<(), client::Error> {
        for directory in [&self.tasks, &self.workers, &self.assign, &self.dead, &self.receipts] {
            ensure_directory(client, directory).await?;
        }
        Ok(())
    }
}

/// Creates a persistent znode and its ancestors if they are missing.
pub(super) async fn ensure_directory(client: &Client, directory: &str) -> Result<(), client::Error> {
    loop {
        match parents::ensure(client, directory, MissingParentPolicy::Persistent).await {
            Err(error) if error.is_retryable() => pause_after(&error).await,
            outcome => return outcome,
        }
    }
}

/// Returns the part of `path` below `directory`, or `None` if `path` is not a descendant.
pub(super) fn relative<'a>(path: &'a str, directory: &str) -> Option<&'a str> {
    path.strip_prefix(directory)?.strip_prefix('/')
}
