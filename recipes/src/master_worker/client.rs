//! The client side of a master-worker cluster: submitting and listing tasks.

use bytes::Bytes;
use menagerie_core::client::{self, Client};
use menagerie_core::wire::path;

use super::TaskHandle;
use super::paths::{self, ClusterPaths};
use super::record::{TaskRecord, check_word};
use super::status::{TaskStatus, statuses};
use crate::common::codec::Codec;
use crate::common::error::Error;
use crate::common::number::{self, SequenceNumber};
use crate::common::retry::{RETRY_DELAY, until_answered};
use crate::reliable_write::mark;
use crate::reliable_write::sequential::SequentialSeries;
use crate::session::ambient::on_client;

/// The name prefix of task znodes.
const TASK_PREFIX: &str = "task-";

/// A client that submits tasks to a master-worker cluster.
///
/// Uses the [ambient client](crate::ambient) unless [`on`](TaskClient::on) sets another one.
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
/// # let worker = tokio::spawn(Worker::new().on(&client).handler("square", SquareHandler).run());
/// use menagerie_recipes::master_worker::TaskClient;
/// let tasks = TaskClient::new();
/// let task = tasks.submit("square", "12").await?;
/// assert_eq!(task.await?.output, "144");
/// # master.abort();
/// # worker.abort();
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct TaskClient {
    client: Option<Client>,
    root: String,
}

impl TaskClient {
    /// Creates a client for the cluster rooted at `/`.
    pub fn new() -> Self {
        TaskClient { client: None, root: "/".to_owned() }
    }

    on_client!(client);

    /// Sets the root znode of the cluster. The default is `/`.
    pub fn root(mut self, root: impl Into<String>) -> Self {
        self.root = root.into();
        self
    }

    /// Submits a task and returns a handle to it.
    ///
    /// The task is created exactly once, even if the reply is lost. If the session expires too, the call continues in a
    /// new session. The task runs whether or not its handle is awaited.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if `kind` is not a single word.
    /// - The error that ended the session, if it ended before the request was sent.
    /// - [`Error::Indeterminate`] if the reply was lost and the client cannot check whether the task was created.
    ///
    /// # Cancel safety
    /// If the future is dropped, the task may or may not be submitted.
    pub async fn submit(&self, kind: impl Into<String>, payload: impl Into<Bytes>) -> Result<TaskHandle, Error> {
        let record = TaskRecord { kind: kind.into(), payload: payload.into() };
        check_word("task kind", &record.kind)?;
        let (client, cluster_paths) = self.connect().await?;
        let (client, name) = submit(client, &cluster_paths, &record).await?;
        Ok(TaskHandle::new(client, cluster_paths, name))
    }

    /// Like [`TaskClient::submit`], but encodes `payload` with `codec`.
    pub async fn submit_as<T>(
        &self,
        kind: impl Into<String>,
        codec: &impl Codec<T>,
        payload: &T,
    ) -> Result<TaskHandle, Error> {
        let payload = codec.encode(payload)?;
        self.submit(kind, payload).await
    }

    /// Returns a handle to a task that was submitted earlier, possibly by another process.
    ///
    /// `name` is the value of [`TaskHandle::name`]. This method does not check that the task exists.
    pub async fn attach(&self, name: impl Into<String>) -> Result<TaskHandle, Error> {
        let name = name.into();
        check_word("task name", &name)?;
        let (client, cluster_paths) = self.connect().await?;
        Ok(TaskHandle::new(client, cluster_paths, name))
    }

    /// Returns the name and status of every task whose result has not been collected, in submission order.
    pub async fn list(&self) -> Result<Vec<(String, TaskStatus)>, Error> {
        let (client, cluster_paths) = self.connect().await?;
        statuses(&client, &cluster_paths).await
    }

    async fn connect(&self) -> Result<(Client, ClusterPaths), Error> {
        paths::resolve(self.client.clone(), &self.root).await
    }
}

impl Default for TaskClient {
    fn default() -> Self {
        TaskClient::new()
    }
}

/// Creates the task znode. Returns the client to use from now on, which may have a new session, and the task name.
async fn submit(
    mut client: Client,
    cluster_paths: &ClusterPaths,
    record: &TaskRecord,
) -> Result<(Client, String), Error> {
    let mark = mark::new();
    let data = record.encode(&mark);
    let tasks = cluster_paths.tasks();
    let path_prefix = path::join(&tasks, TASK_PREFIX);
    let mut tail = None;
    loop {
        let series = SequentialSeries { client: &client, directory: &tasks, number: sequence_number, ttl: None };
        match series.create(&path_prefix, &data, tail.as_ref()).await {
            Ok(created) => {
                if let Some(name) = series.final_name(&created).await? {
                    return Ok((client, name));
                }
            }
            Err(error) if error.may_have_applied() => {}
            Err(error) => {
                if error.is_node_exists() || error.is_bad_version() {
                    tail = series.tail().await?;
                } else if error.is_no_node() {
                    cluster_paths.ensure(&client).await?;
                } else if error.is_retryable() {
                    tokio::time::sleep(RETRY_DELAY).await;
                } else {
                    return Err(error.into());
                }
                continue;
            }
        }
        let found;
        (client, found) = find_task_across_sessions(client, cluster_paths, &mark).await?;
        if let Some(name) = found {
            return Ok((client, name));
        }
    }
}

/// Parses the sequence number from a task name.
fn sequence_number(name: &str) -> Option<SequenceNumber> {
    number::parse(name.strip_prefix(TASK_PREFIX)?)
}

/// Runs [`find_task`], retrying in a new session after each expiry, because a task outlives the session that submitted
/// it. Also returns the client of the last session.
async fn find_task_across_sessions(
    mut client: Client,
    cluster_paths: &ClusterPaths,
    mark: &str,
) -> Result<(Client, Option<String>), Error> {
    loop {
        let source = match find_task(&client, cluster_paths, mark).await {
            Ok(found) => return Ok((client, found)),
            Err(error) => error,
        };
        client = match client.current_session() {
            Ok(next) if source.is_session_expired() => next,
            _ => {
                return Err(Error::Indeterminate {
                    detail: format!("submitting a task to {}", cluster_paths.tasks()),
                    source,
                });
            }
        };
    }
}

/// Searches for the task whose data ends in `mark`, after the reply to its create was lost.
///
/// A task stays until its client collects it, so it is found if the create was applied. The search starts with the
/// newest tasks, where a match is most likely.
async fn find_task(client: &Client, cluster_paths: &ClusterPaths, mark: &str) -> Result<Option<String>, client::Error> {
    let tasks = cluster_paths.tasks();
    until_answered(|| client.sync(&tasks)).await?;
    let mut names = match until_answered(|| client.get_children(&tasks)).await {
        Ok(names) => names,
        Err(error) if error.is_no_node() => return Ok(None),
        Err(error) => return Err(error),
    };
    names.sort_unstable();
    for name in names.into_iter().rev() {
        match until_answered(|| client.get_data(&cluster_paths.task(&name))).await {
            Ok((data, _)) if mark::has_mark(&data, mark) => return Ok(Some(name)),
            Err(error) if !error.is_no_node() => return Err(error),
            _ => {}
        }
    }
    Ok(None)
}
