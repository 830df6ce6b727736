//! Read-only queries for the status of tasks.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use futures_util::{Stream, StreamExt, stream};
use menagerie_core::client::{self, Client, OneshotWatch};
use menagerie_core::wire::{ErrorCode, Zxid};
use tracing::warn;

use super::driver::TaskBatcherHandle;
use super::task_ref::TaskRef;
use crate::common::error::Error;
use crate::common::pipeline::PipelinedReads;
use crate::common::pipeline::pipelined;
use crate::common::retry::{children_or_empty, if_exists, is_watch_limit, until_answered};
use crate::master_worker::batch::ZnodeBatchReader;
use crate::master_worker::paths::{ID_PREFIX, MasterWorkerPaths};
use crate::master_worker::record::{
    TaskAttemptHistory, TaskOutcomeRecord, TaskRecord, WorkerRegistrationData, decode_progress,
};
use crate::master_worker::transition::is_finished;

/// The status of a task. `Display` describes it in words, such as `assigned to worker1, attempt 2, 50 %`.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use futures_util::TryStreamExt;
/// use menagerie_recipes::master_worker::{TaskClient, TaskStatus};
/// let task = TaskClient::new().submit_raw("resize", "cat.png").await?;
/// # task.cancel().await?;
/// let mut statuses = task.status();
/// while let Some(status) = statuses.try_next().await? {
///     if let TaskStatus::Assigned { progress: Some(fraction), .. } = status {
///         println!("{:.0} %", 100.0 * fraction);
///     }
/// }
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum TaskStatus {
    /// The task is waiting for a worker, or for the end of its delay or its backoff.
    Waiting {
        /// The number of earlier attempts.
        attempts: u32,
        /// The error of the last attempt.
        last_error: Option<String>,
    },
    /// A worker is running the task, or has prefetched it.
    Assigned {
        /// The worker's name.
        worker: String,
        /// The number of this attempt, starting at 1.
        attempt: u32,
        /// The latest progress that the handler has reported, from 0 to 1.
        progress: Option<f64>,
    },
    /// The task succeeded.
    Done {
        /// The name of the worker that produced the result.
        worker: String,
    },
    /// The task failed permanently or used all its attempts.
    Failed {
        /// The name of the worker of the last attempt.
        worker: String,
        /// The error of the last attempt.
        message: String,
    },
    /// The task was cancelled.
    Cancelled,
    /// The task has finished, but its status znode is malformed or cannot be read. Only
    /// [`TaskClient::list`](super::TaskClient::list) and its variants report this; a handle returns the error.
    Unreadable {
        /// The error message, which names the znode.
        message: String,
    },
}

/// The worker that has a task, and the task's progress there.
type TaskWorkerAndProgress = (String, Option<f64>);

impl TaskStatus {
    /// Returns `true` if the task has finished, so its status cannot change again.
    pub fn is_final(&self) -> bool {
        !matches!(self, TaskStatus::Waiting { .. } | TaskStatus::Assigned { .. })
    }

    fn unfinished(history: TaskAttemptHistory, placement: Option<TaskWorkerAndProgress>) -> Self {
        let attempts = history.attempts();
        match placement {
            Some((worker, progress)) => TaskStatus::Assigned { worker, attempt: attempts.saturating_add(1), progress },
            None => TaskStatus::Waiting { attempts, last_error: history.error },
        }
    }

    fn finished(record: TaskOutcomeRecord) -> Self {
        match record {
            TaskOutcomeRecord::Done { worker, .. } => TaskStatus::Done { worker },
            TaskOutcomeRecord::Failed { worker, message, .. } => TaskStatus::Failed { worker, message },
            TaskOutcomeRecord::Cancelled => TaskStatus::Cancelled,
        }
    }
}

impl fmt::Display for TaskStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TaskStatus::Waiting { last_error: None, .. } => f.write_str("waiting"),
            TaskStatus::Waiting { attempts, last_error: Some(error) } => {
                write!(f, "waiting after attempt {attempts}: {error}")
            }
            TaskStatus::Assigned { worker, attempt, progress } => {
                write!(f, "assigned to {worker}, attempt {attempt}")?;
                progress.map_or(Ok(()), |fraction| write!(f, ", {:.0} %", 100.0 * fraction))
            }
            TaskStatus::Done { worker } => write!(f, "done by {worker}"),
            TaskStatus::Failed { worker, message } => write!(f, "failed on {worker}: {message}"),
            TaskStatus::Cancelled => f.write_str("cancelled"),
            TaskStatus::Unreadable { message } => write!(f, "finished with an unreadable outcome: {message}"),
        }
    }
}

/// Returns `true` if a registered worker handles `kind`.
pub(super) async fn has_worker(client: &Client, paths: &MasterWorkerPaths, kind: &str) -> Result<bool, Error> {
    let names = children_or_empty(client, &paths.workers).await?;
    let workers: Vec<_> = names.iter().map(|name| paths.worker(name)).collect();
    let reads = ZnodeBatchReader::new().read_all(client, &workers).await?;
    Ok(reads.iter().flatten().flatten().any(|(data, _)| WorkerRegistrationData::decode(data).supports(kind)))
}

/// Returns the name, kind and status of every task, in submission order. An unreadable task comes first, with an empty
/// kind, and counts as unfinished.
pub(super) async fn list(
    client: &Client,
    paths: &MasterWorkerPaths,
) -> Result<Vec<(String, String, TaskStatus)>, Error> {
    // Read assignments before statuses, so that a task that finishes in between is seen as done, not waiting.
    let (mut reader, mut placements) = (ZnodeBatchReader::new(), BTreeMap::new());
    let workers = children_or_empty(client, &paths.assign).await?;
    let start_zxid = client.last_zxid();
    let inboxes = pipelined(workers.iter().map(|worker| read_inbox(client, paths, worker)).collect()).await?;
    for (worker, inbox) in workers.iter().zip(inboxes) {
        placements.extend(inbox.into_iter().map(|(task, progress)| (task, (worker.clone(), progress))));
    }
    let tasks = children_or_empty(client, &paths.tasks).await?;
    let task_paths: Vec<_> = tasks.iter().map(|task| paths.task(task)).collect();
    let (mut found, mut next) = (Vec::new(), 0);
    while next < tasks.len() {
        let mut finished = Vec::new();
        for read in reader.read_some(client, &task_paths[next..]).await? {
            let task = tasks[next].clone();
            next += 1;
            let (czxid, record) = match read {
                Ok(None) => continue,
                Ok(Some((data, stat))) => {
                    let record = TaskRecord::decode(&data);
                    if is_finished(&stat, record.id.is_some()) {
                        finished.push((stat.czxid, task, record.kind));
                        continue;
                    }
                    if stat.mzxid > start_zxid {
                        // The task was submitted, retried or handed back during this call, so it was waiting at that
                        // point. The assignment that was read may belong to an earlier attempt.
                        placements.remove(&task);
                    }
                    (stat.czxid, record)
                }
                Err(_unreadable) => (Zxid(0), TaskRecord::default()),
            };
            let status = TaskStatus::unfinished(record.history, placements.remove(&task));
            found.push((czxid, task, record.kind, status));
        }
        let status_paths: Vec<_> = finished.iter().map(|(_, task, _)| paths.status(task)).collect();
        let reads = reader.read_all(client, &status_paths).await?;
        for (((czxid, task, kind), path), read) in finished.into_iter().zip(&status_paths).zip(reads) {
            let Some(read) = read.transpose() else { continue };
            let status = match read.map_err(Error::from).and_then(|(data, _)| TaskOutcomeRecord::decode(&data, path)) {
                Ok(outcome) => TaskStatus::finished(outcome),
                Err(error) => TaskStatus::Unreadable { message: error.to_string() },
            };
            found.push((czxid, task, kind, status));
        }
    }
    found.sort_unstable_by(|one, other| (one.0, &one.1).cmp(&(other.0, &other.1)));
    Ok(found.into_iter().map(|(_, task, kind, status)| (task, kind, status)).collect())
}

/// Returns the name and the progress of each task that is assigned to `worker`.
async fn read_inbox(
    client: &Client,
    paths: &MasterWorkerPaths,
    worker: &str,
) -> Result<Vec<(String, Option<f64>)>, Error> {
    let tasks = match children_or_empty(client, &paths.inbox(worker)).await {
        Err(error) if error.code() == Some(ErrorCode::NoAuth) => {
            warn!(%error, "cannot read a worker's inbox; listing its tasks as waiting");
            return Ok(Vec::new());
        }
        tasks => tasks?,
    };
    let assignments: Vec<_> = tasks.iter().map(|task| paths.assignment(worker, task)).collect();
    let reads = ZnodeBatchReader::new().read_all(client, &assignments).await?;
    let progress = reads.into_iter().map(|read| read.ok().flatten().and_then(|(data, _)| decode_progress(&data)));
    Ok(tasks.into_iter().zip(progress).collect())
}

/// Returns a stream of one task's status changes, which ends after a final status or an error. `outcome` is shared with
/// the task's handle, which stores the task's outcome there before the task is deleted.
pub(super) fn watch(
    driver: Arc<TaskBatcherHandle>,
    task: TaskRef,
    outcome: Arc<OnceLock<TaskOutcomeRecord>>,
) -> impl Stream<Item = Result<TaskStatus, Error>> + Send + Unpin + use<> {
    let watcher = TaskStatusWatcher { driver, task, outcome, last: None, history: None, watches: Vec::new() };
    let step = |watcher: Option<TaskStatusWatcher>| async move {
        let mut watcher = watcher?;
        let next = watcher.next().await;
        let continues = next.as_ref().is_ok_and(|status| !status.is_final());
        Some((next, continues.then_some(watcher)))
    };
    stream::unfold(Some(watcher), step).fuse().boxed()
}

/// The state of a stream that yields one task's status whenever it changes.
struct TaskStatusWatcher {
    driver: Arc<TaskBatcherHandle>,
    task: TaskRef,
    outcome: Arc<OnceLock<TaskOutcomeRecord>>,
    last: Option<TaskStatus>,
    /// The task's history and the `mzxid` at which it was read. This avoids reading the payload for every change.
    history: Option<(Zxid, TaskAttemptHistory)>,
    /// Watches on every znode that could change the last status.
    watches: Vec<OneshotWatch>,
}

impl TaskStatusWatcher {
    async fn next(&mut self) -> Result<TaskStatus, Error> {
        loop {
            if self.last.is_some() {
                let watches = &mut self.watches;
                poll_fn(|context| {
                    let has_fired = watches.iter_mut().any(|watch| watch.poll_changed(context).is_ready());
                    if has_fired { Poll::Ready(()) } else { Poll::Pending }
                })
                .await;
            }
            // Keep the old watches until the new ones are set, so that the server's watches are not removed in between.
            let _old_watches = std::mem::take(&mut self.watches);
            // Once the outcome is known, the name may belong to a new task with the same idempotency key.
            let read = if self.outcome.get().is_some() { None } else { self.read().await? };
            let status = match read {
                Some(status) => status,
                None => match self.outcome.get() {
                    Some(record) => TaskStatus::finished(record.clone()),
                    None => return Err(Error::TaskNotFound { task: self.task.name.clone() }),
                },
            };
            if self.last.as_ref() != Some(&status) {
                return Ok(self.last.insert(status).clone());
            }
        }
    }

    /// Reads the status. Returns `None` if the task is gone.
    async fn read(&mut self) -> Result<Option<TaskStatus>, Error> {
        loop {
            let known = self.history.as_ref().map(|(mzxid, _)| *mzxid);
            match self.read_and_watch().await {
                // The task's attempt history was fetched after its assignment was read. If the attempt ended in
                // between, the status would combine the old worker with the next attempt's number, so read again.
                Ok(Some(TaskStatus::Assigned { .. })) if self.history.as_ref().map(|(mzxid, _)| *mzxid) != known => {}
                // A final status needs neither a watch nor permission to read the assignments.
                Err(Error::Client(error)) if is_watch_limit(&error) || error.code() == Some(ErrorCode::NoAuth) => {
                    let status = read_final_status(&self.driver, &self.task.name).await?;
                    if self.driver.is_stale(&self.task).await? {
                        return Ok(None);
                    }
                    return status.map(Some).ok_or(Error::Client(error));
                }
                read => return read,
            }
        }
    }

    async fn read_and_watch(&mut self) -> Result<Option<TaskStatus>, Error> {
        // Read the task last, so that a task that finishes in the meantime is seen as done, not waiting.
        let placement = self.find_placement().await?;
        let (client, paths) = (&self.driver.client, &self.driver.paths);
        let path = paths.task(&self.task.name);
        if placement.is_none() {
            // Watch the task's data too. If the task is assigned and fails while this client is disconnected, the
            // assignment znode is gone by the reconnect, and only the task's data shows the attempt.
            self.watches.push(until_answered(|| client.exists_and_watch(&path)).await?.1);
        }
        let read = if_exists(|| client.get_children_and_watch(&path)).await?;
        let Some((children, stat, watch)) = read.filter(|(_, stat, _)| !self.task.predates(stat)) else {
            return Ok(None);
        };
        self.watches.push(watch);
        if is_finished(&stat, children.iter().any(|child| child.starts_with(ID_PREFIX))) {
            return read_final_status(&self.driver, &self.task.name).await;
        }
        if self.history.as_ref().is_none_or(|(mzxid, _)| *mzxid != stat.mzxid) {
            let task = if_exists(|| client.get_data(&path)).await?;
            self.history = task.map(|(data, stat)| (stat.mzxid, TaskRecord::decode(&data).history));
        }
        Ok(self.history.clone().map(|(_, history)| TaskStatus::unfinished(history, placement)))
    }

    async fn find_placement(&mut self) -> Result<Option<TaskWorkerAndProgress>, client::Error> {
        if let Some(TaskStatus::Assigned { worker, .. }) = self.last.clone()
            && let Some(placement) = self.read_assignment(worker).await?
        {
            return Ok(Some(placement));
        }
        let driver = Arc::clone(&self.driver);
        let (client, paths) = (&driver.client, &driver.paths);
        let Some((workers, _, watch)) = if_exists(|| client.get_children_and_watch(&paths.assign)).await? else {
            self.watches.push(until_answered(|| client.exists_and_watch(&paths.assign)).await?.1);
            return Ok(None);
        };
        self.watches.push(watch);
        let read = |worker: &String| client.exists_and_watch(&paths.assignment(worker, &self.task.name));
        let mut reads = PipelinedReads::send(workers, read);
        let mut holder = None;
        while let Some((worker, result)) = reads.next(read).await {
            let (found, watch) = result?;
            self.watches.push(watch);
            holder = found.map(|_| worker).or(holder);
        }
        match holder {
            Some(worker) => self.read_assignment(worker).await,
            None => Ok(None),
        }
    }

    async fn read_assignment(&mut self, worker: String) -> Result<Option<TaskWorkerAndProgress>, client::Error> {
        let (client, path) = (&self.driver.client, self.driver.paths.assignment(&worker, &self.task.name));
        let read = if_exists(|| client.get_data_and_watch(&path)).await?;
        Ok(read.map(|(data, _, watch)| {
            self.watches.push(watch);
            (worker, decode_progress(&data))
        }))
    }
}

/// Reads a task's status znode without a watch. Returns `None` if there is none.
async fn read_final_status(driver: &TaskBatcherHandle, task: &str) -> Result<Option<TaskStatus>, Error> {
    let path = driver.paths.status(task);
    let status = if_exists(|| driver.client.get_data(&path)).await?;
    status.map(|(data, _)| TaskOutcomeRecord::decode(&data, &path).map(TaskStatus::finished)).transpose()
}
