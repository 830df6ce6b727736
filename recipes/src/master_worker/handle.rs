//! The submitter's handle to a task.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::Stream;
use menagerie_core::client::{self, Client, Version};
use tracing::warn;

use super::paths::ClusterPaths;
use super::record::StatusRecord;
use super::status::{TaskStatus, status_stream};
use crate::common::codec::{Codec, CodecError};
use crate::common::error::{Error, LossReason};
use crate::common::retry::{self, until_answered};

/// A handle to a submitted task. Await it to get the result and delete the task's znodes.
///
/// Dropping the handle does not cancel the task, and the result can still be fetched through
/// [`TaskClient::attach`](super::TaskClient::attach). Once one clone of a handle has read the result, all clones share
/// it.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use futures_util::TryStreamExt;
/// use menagerie_recipes::master_worker::{TaskClient, TaskStatus};
/// let tasks = TaskClient::new().on(&client);
/// let name = tasks.submit("square", "12").await?.name().to_owned();
/// // Later, possibly in another process:
/// let task = tasks.attach(&name).await?;
/// assert_eq!(task.status().try_next().await?, Some(TaskStatus::Waiting));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
#[must_use = "the task's znodes are not deleted until the handle is awaited"]
pub struct TaskHandle {
    client: Client,
    cluster_paths: ClusterPaths,
    name: String,
    /// The result, once read. It is cached because the future may be dropped after deleting the znodes but before
    /// returning the result.
    record: Arc<OnceLock<StatusRecord>>,
}

/// The result of a task whose handler succeeded.
///
/// ```
/// # use bytes::Bytes;
/// # use menagerie_recipes::master_worker::{Handler, Master, AssignedTask, TaskFailure, Worker};
/// # struct SquareHandler;
/// # #[async_trait::async_trait]
/// # impl Handler for SquareHandler {
/// #     async fn handle(&self, _task: &AssignedTask) -> Result<Bytes, TaskFailure> { Ok("144".into()) }
/// # }
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # let master = tokio::spawn(Master::new().on(&client).run());
/// # let worker = tokio::spawn(Worker::new().on(&client).name("worker1").handler("square", SquareHandler).run());
/// use menagerie_recipes::{codec::Json, master_worker::TaskClient};
/// let completed = TaskClient::new().on(&client).submit("square", "12").await?.await?;
/// let square: u32 = completed.decode(&Json)?;
/// assert_eq!((square, completed.worker.as_str()), (144, "worker1"));
/// # master.abort();
/// # worker.abort();
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CompletedTask {
    /// The task's name.
    pub task: String,
    /// The name of the worker that produced the result.
    pub worker: String,
    /// The output returned by the handler.
    pub output: Bytes,
}

impl CompletedTask {
    /// Decodes the output with `codec`.
    pub fn decode<T>(&self, codec: &impl Codec<T>) -> Result<T, CodecError> {
        codec.decode(&self.output)
    }
}

impl TaskHandle {
    pub(super) fn new(client: Client, cluster_paths: ClusterPaths, name: String) -> Self {
        TaskHandle { client, cluster_paths, name, record: Arc::default() }
    }

    /// Returns the task's name, such as `task-0000000000`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns a stream of the task's current status and later changes, which ends when the task finishes.
    ///
    /// Short-lived statuses may be skipped. The stream sets one watch per worker, whereas awaiting the handle needs
    /// only two watches. Dropping the stream removes its watches.
    pub fn status(&self) -> impl Stream<Item = Result<TaskStatus, Error>> + Send + use<> {
        status_stream(self.client.clone(), self.cluster_paths.clone(), self.name.clone())
    }

    async fn result(self) -> Result<CompletedTask, Error> {
        let record = if let Some(record) = self.record.get() {
            record.clone()
        } else {
            let record = self.wait().await?;
            // A clone of this handle may have stored the same record first.
            self.record.get_or_init(|| record).clone()
        };
        if let Err(error) = self.collect().await {
            warn!(task = self.name, %error, "cannot delete a finished task; its znodes remain");
        }
        let TaskHandle { name: task, .. } = self;
        match record.outcome {
            Ok(output) => Ok(CompletedTask { task, worker: record.worker, output }),
            Err(message) => Err(Error::TaskFailed { task, worker: record.worker, message }),
        }
    }

    async fn wait(&self) -> Result<StatusRecord, Error> {
        let (task, status) = (self.cluster_paths.task(&self.name), self.cluster_paths.status(&self.name));
        loop {
            let (found, status_watch) = until_answered(|| self.client.exists_and_watch(&status)).await?;
            if found.is_some() {
                match until_answered(|| self.client.get_data(&status)).await {
                    Ok((data, _)) => return StatusRecord::decode(&data, &status),
                    Err(error) if error.is_no_node() => continue,
                    Err(error) => return Err(error.into()),
                }
            }
            // Also watch the task znode: a deleted task never gets a status.
            let task_watch = match until_answered(|| self.client.get_data_and_watch(&task)).await {
                Ok((_, _, task_watch)) => task_watch,
                Err(error) if error.is_no_node() => return Err(Error::lost(task, LossReason::NodeDeleted)),
                Err(error) => return Err(error.into()),
            };
            tokio::select! {
                biased;
                _ = status_watch.changed() => {}
                _ = task_watch.changed() => {}
            }
        }
    }

    /// Atomically deletes the status and task znodes. Safe to retry, because neither changes after the task finishes.
    async fn collect(&self) -> Result<(), client::Error> {
        let (task, status) = (self.cluster_paths.task(&self.name), self.cluster_paths.status(&self.name));
        loop {
            let multi = self.client.multi().delete(&status, Version::Any).delete(&task, Version::Any);
            match multi.commit().await {
                Err(error) if error.is_retryable() => tokio::time::sleep(retry::RETRY_DELAY).await,
                // `NONODE` means that an attempt with a lost reply, or another handle, already deleted them.
                Err(error) if !error.is_no_node() => return Err(error),
                _ => return Ok(()),
            }
        }
    }
}

impl IntoFuture for TaskHandle {
    type Output = Result<CompletedTask, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Waits for the task to finish, deletes its znodes and returns its output.
    ///
    /// The output is returned even if the znodes cannot be deleted.
    ///
    /// # Errors
    /// - [`Error::TaskFailed`] if the handler failed.
    /// - [`Error::Lost`] if another client deleted the task.
    ///
    /// # Cancel safety
    /// Dropping the future removes its watches. If it is dropped late, for example by a timeout, the result may already
    /// be deleted from the server. To avoid losing the result, keep a clone of the handle and await the clone.
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.result())
    }
}
