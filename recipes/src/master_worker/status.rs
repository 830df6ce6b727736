//! Read-only queries for the status of tasks.

use std::collections::BTreeMap;

use futures_util::future::{select_all, try_join_all};
use futures_util::{FutureExt, Stream, StreamExt, stream};
use menagerie_core::client::{Client, OneshotWatch};

use super::paths::ClusterPaths;
use super::record::StatusRecord;
use crate::common::error::{Error, LossReason};
use crate::common::retry::{await_or_retry, until_answered};

/// The status of a task.
///
/// ```
/// # use bytes::Bytes;
/// # use menagerie_recipes::master_worker::{Handler, Master, AssignedTask, TaskFailure, Worker};
/// # struct SquareHandler;
/// # #[async_trait::async_trait]
/// # impl Handler for SquareHandler {
/// #     async fn handle(&self, _task: &AssignedTask) -> Result<Bytes, TaskFailure> {
/// #         Err(TaskFailure::new("not a number"))
/// #     }
/// # }
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # let master = tokio::spawn(Master::new().on(&client).run());
/// # let worker = tokio::spawn(Worker::new().on(&client).handler("square", SquareHandler).run());
/// use futures_util::TryStreamExt;
/// use menagerie_recipes::master_worker::{TaskClient, TaskStatus};
/// let task = TaskClient::new().on(&client).submit("square", "x").await?;
/// let mut statuses: Vec<_> = task.status().try_collect().await?; // the stream ends when the task finishes
/// match statuses.pop() {
///     Some(TaskStatus::Failed { message, .. }) => assert_eq!(message, "not a number"),
///     other => return Err(format!("unexpected status: {other:?}").into()),
/// }
/// # master.abort();
/// # worker.abort();
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum TaskStatus {
    /// The task is waiting to be assigned.
    Waiting,
    /// The task is assigned to a worker.
    Assigned {
        /// The worker's name.
        worker: String,
    },
    /// The task succeeded, and its result has not been collected yet.
    Done {
        /// The name of the worker that produced the result.
        worker: String,
    },
    /// The task's handler failed. The task is not retried.
    Failed {
        /// The name of the worker that ran the handler.
        worker: String,
        /// The handler's error message.
        message: String,
    },
}

impl TaskStatus {
    /// Returns `true` if the task has finished, so its status cannot change again.
    pub fn is_final(&self) -> bool {
        matches!(self, TaskStatus::Done { .. } | TaskStatus::Failed { .. })
    }
}

impl From<StatusRecord> for TaskStatus {
    fn from(StatusRecord { worker, outcome }: StatusRecord) -> Self {
        match outcome {
            Ok(_) => TaskStatus::Done { worker },
            Err(message) => TaskStatus::Failed { worker, message },
        }
    }
}

/// Returns the name and status of every task.
pub(super) async fn statuses(
    client: &Client,
    cluster_paths: &ClusterPaths,
) -> Result<Vec<(String, TaskStatus)>, Error> {
    // Read assignments before statuses, so that a task that finishes in between is seen as done, not waiting.
    let mut assigned = BTreeMap::new();
    for worker in children(client, cluster_paths.assign()).await? {
        for task in children(client, cluster_paths.assignment_dir(&worker)).await? {
            assigned.insert(task, worker.clone());
        }
    }
    let mut tasks = children(client, cluster_paths.tasks()).await?;
    tasks.sort_unstable();
    let reads = tasks.iter().map(async |task| {
        let path = cluster_paths.status(task);
        match until_answered(|| client.get_data(&path)).await {
            Ok((data, _)) => StatusRecord::decode(&data, &path).map(Some),
            Err(error) if error.is_no_node() => Ok(None),
            Err(error) => Err(Error::from(error)),
        }
    });
    let statuses = try_join_all(reads).await?;
    let status_of = |(task, record): (String, Option<StatusRecord>)| {
        let status = match (record, assigned.remove(&task)) {
            (Some(record), _) => record.into(),
            (None, Some(worker)) => TaskStatus::Assigned { worker },
            (None, None) => TaskStatus::Waiting,
        };
        (task, status)
    };
    Ok(tasks.into_iter().zip(statuses).map(status_of).collect())
}

async fn children(client: &Client, path: String) -> Result<Vec<String>, Error> {
    match until_answered(|| client.get_children(&path)).await {
        Err(error) if error.is_no_node() => Ok(Vec::new()),
        names => Ok(names?),
    }
}

/// Returns a stream of one task's status changes, which ends after a final status or an error.
pub(super) fn status_stream(
    client: Client,
    cluster_paths: ClusterPaths,
    task: String,
) -> impl Stream<Item = Result<TaskStatus, Error>> + Send + use<> {
    let start = Some((client, cluster_paths, task, None));
    let step = |state: Option<(Client, ClusterPaths, String, Option<TaskStatus>)>| async move {
        let (client, cluster_paths, task, last) = state?;
        match next_status(&client, &cluster_paths, &task, last.as_ref()).await {
            Ok(status) if status.is_final() => Some((Ok(status), None)),
            Ok(status) => Some((Ok(status.clone()), Some((client, cluster_paths, task, Some(status))))),
            Err(error) => Some((Err(error), None)),
        }
    };
    stream::unfold(start, step).fuse().boxed()
}

async fn next_status(
    client: &Client,
    cluster_paths: &ClusterPaths,
    task: &str,
    last: Option<&TaskStatus>,
) -> Result<TaskStatus, Error> {
    loop {
        let (status, watches) = read_and_watch(client, cluster_paths, task).await?;
        if last != Some(&status) {
            return Ok(status);
        }
        select_all(watches.into_iter().map(|watch| watch.changed().boxed())).await;
    }
}

/// Reads the task's status and returns it with watches on every znode that could change it.
///
/// Each read sets its watch, so no later change is missed.
async fn read_and_watch(
    client: &Client,
    cluster_paths: &ClusterPaths,
    task: &str,
) -> Result<(TaskStatus, Vec<OneshotWatch>), Error> {
    let status = cluster_paths.status(task);
    let path = cluster_paths.task(task);
    let mut watches = Vec::new();
    let (workers, _, watch) = match until_answered(|| client.get_children_and_watch(&cluster_paths.assign())).await {
        Err(error) if error.is_no_node() => return Err(Error::lost(path, LossReason::NodeDeleted)),
        workers => workers?,
    };
    watches.push(watch);
    let reads: Vec<_> = workers
        .into_iter()
        .map(|worker| (cluster_paths.assignment(&worker, task), worker))
        .map(|(path, worker)| (client.exists_and_watch(&path), path, worker))
        .collect();
    let mut assigned = None;
    for (read, path, worker) in reads {
        let (found, watch) = await_or_retry(read, || client.exists_and_watch(&path)).await?;
        watches.push(watch);
        if found.is_some() {
            assigned = Some(worker);
        }
    }
    // Read the status last, so that a task that finished in the meantime is seen as done, not waiting.
    let (found, watch) = until_answered(|| client.exists_and_watch(&status)).await?;
    watches.push(watch);
    if found.is_some() {
        let (data, _) = until_answered(|| client.get_data(&status)).await?;
        return Ok((StatusRecord::decode(&data, &status)?.into(), watches));
    }
    match until_answered(|| client.get_data_and_watch(&path)).await {
        Ok((_, _, watch)) => watches.push(watch),
        Err(error) if error.is_no_node() => return Err(Error::lost(path, LossReason::NodeDeleted)),
        Err(error) => return Err(error.into()),
    }
    let status = assigned.map_or(TaskStatus::Waiting, |worker| TaskStatus::Assigned { worker });
    Ok((status, watches))
}
