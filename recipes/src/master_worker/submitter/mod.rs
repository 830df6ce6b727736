//! The client side of a master-worker cluster: submitting tasks, collecting their outcomes and managing dead letters.

mod collector;
mod creator;
mod dead_letter;
mod driver;
mod handle;
mod receipt;
mod results;
mod status;
mod submit;
mod task_ref;

use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::client::Client;
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::Acl;

pub use self::dead_letter::DeadLetter;
use self::driver::TaskBatcherHandle;
pub use self::handle::{CompletedTask, TaskHandle};
use self::handle::{DECODE_RAW, TaskOutputDecodeFn};
pub use self::results::TaskResultStream;
pub use self::status::TaskStatus;
use self::submit::SharedTaskSubmitSettings;
pub use self::submit::{SubmitAllTasksBuilder, SubmitTaskBuilder};
use self::task_ref::TaskRef;
#[cfg(feature = "json")]
use super::kind::{self, TaskKind};
use super::record::{TaskAttemptHistory, TaskRecord};
use crate::common::error::Error;
use crate::common::paths::check_name;
use crate::common::retry::{if_exists, is_present, until_answered};
use crate::master_worker::transition::{dead_letter_znodes, delete_dead_letter};
use crate::reliable_write::acl::AclForZnodeCopy;
use crate::session::ambient::{self, on_client};

/// A client that submits tasks to a master-worker cluster. It is cheap to clone, and continues across session expiries.
///
/// Concurrent submits and collections share requests if they use the same [`Client`] and the same root.
///
/// Uses the [ambient client](crate::ambient) unless [`on`](TaskClient::on) sets another one.
///
/// ```
/// # use menagerie_recipes::master_worker::{Master, TaskKind, Worker};
/// # #[derive(serde::Serialize, serde::Deserialize)] struct SquareTask(u64);
/// # impl TaskKind for SquareTask { const NAME: &str = "square"; type Output = u64; }
/// # menagerie_recipes::testing::doc_example(async |_| {
/// # tokio::spawn(Master::new().run());
/// # tokio::spawn(Worker::new().handle(async |SquareTask(number), _| Ok(number * number)).run());
/// use menagerie_recipes::master_worker::TaskClient;
/// let tasks = TaskClient::new();
/// assert_eq!(tasks.submit(SquareTask(12)).await?.result().await?, 144);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone)]
pub struct TaskClient {
    client: Option<Client>,
    root: String,
    /// The handle of the batching task that was used last. Keeping that task alive lets later submits reuse its reading
    /// of the sequence counter of `/tasks`, while that reading is recent.
    driver: Arc<Mutex<Option<Arc<TaskBatcherHandle>>>>,
}

impl TaskClient {
    /// Creates a client for the cluster rooted at `/`.
    pub fn new() -> Self {
        TaskClient { client: None, root: "/".to_owned(), driver: Arc::default() }
    }

    on_client!(client);

    /// Sets the root znode of the cluster. The default is `/`.
    pub fn root(mut self, root: impl Into<String>) -> Self {
        self.root = root.into();
        self
    }

    /// Prepares to submit a task. See [`SubmitTaskBuilder`] for its options and errors.
    #[cfg(feature = "json")]
    #[expect(clippy::needless_pass_by_value, reason = "a task is usually constructed in the call")]
    pub fn submit<T: TaskKind>(&self, task: T) -> SubmitTaskBuilder<T::Output> {
        SharedTaskSubmitSettings::new(self, T::NAME, kind::decode).one(kind::encode(&task))
    }

    /// Prepares to submit many tasks and to stream their outcomes. See [`SubmitAllTasksBuilder`].
    #[cfg(feature = "json")]
    pub fn submit_all<'a, T: TaskKind>(
        &self,
        tasks: impl IntoIterator<Item = T, IntoIter: Send + 'a>,
    ) -> SubmitAllTasksBuilder<'a, T::Output> {
        SharedTaskSubmitSettings::new(self, T::NAME, kind::decode)
            .many(Box::new(tasks.into_iter().map(|task| kind::encode(&task))))
    }

    /// Like [`TaskClient::submit`], but the input and the output are bytes.
    pub fn submit_raw(&self, kind: impl Into<String>, payload: impl Into<Bytes>) -> SubmitTaskBuilder<Bytes> {
        SharedTaskSubmitSettings::new(self, kind, DECODE_RAW).one(Ok(payload.into()))
    }

    /// Like [`TaskClient::submit_all`], but the inputs and the outputs are bytes.
    pub fn submit_all_raw<'a>(
        &self,
        kind: impl Into<String>,
        payloads: impl IntoIterator<Item: Into<Bytes>, IntoIter: Send + 'a>,
    ) -> SubmitAllTasksBuilder<'a, Bytes> {
        SharedTaskSubmitSettings::new(self, kind, DECODE_RAW)
            .many(Box::new(payloads.into_iter().map(|payload| Ok(payload.into()))))
    }

    /// Returns a handle to a task that was submitted earlier, possibly by another process.
    ///
    /// `name` is the value of [`TaskHandle::name`]. This method does not check that the task exists. It waits until
    /// the client's server has caught up with the leader, so on a read-only server it waits for a quorum.
    /// Unless the name has an idempotency key, the handle does not refer to a task that is created after this call.
    #[cfg(feature = "json")]
    pub async fn attach<T: TaskKind>(&self, name: impl Into<String>) -> Result<TaskHandle<T::Output>, Error> {
        self.attach_with(name.into(), kind::decode).await
    }

    /// Like [`TaskClient::attach`], but returns a stream of the outcomes of many tasks.
    #[cfg(feature = "json")]
    pub async fn attach_all<T: TaskKind>(
        &self,
        names: impl IntoIterator<Item: Into<String>>,
    ) -> Result<TaskResultStream<T::Output>, Error> {
        self.attach_all_with(names.into_iter().map(Into::into).collect(), kind::decode).await
    }

    /// Like [`TaskClient::attach`], but the output is bytes.
    pub async fn attach_raw(&self, name: impl Into<String>) -> Result<TaskHandle<Bytes>, Error> {
        self.attach_with(name.into(), DECODE_RAW).await
    }

    /// Like [`TaskClient::attach_all`], but the outputs are bytes.
    pub async fn attach_all_raw(
        &self,
        names: impl IntoIterator<Item: Into<String>>,
    ) -> Result<TaskResultStream<Bytes>, Error> {
        self.attach_all_with(names.into_iter().map(Into::into).collect(), DECODE_RAW).await
    }

    /// Returns the name and status of every task that has not been deleted, in submission order. Reads every task.
    /// Tasks whose znodes cannot be read come first.
    pub async fn list(&self) -> Result<Vec<(String, TaskStatus)>, Error> {
        Ok(self.list_with_kinds().await?.into_iter().map(|(name, _, status)| (name, status)).collect())
    }

    /// Like [`TaskClient::list`], but returns the name, the kind and the status. An unreadable task has an empty kind.
    pub async fn list_with_kinds(&self) -> Result<Vec<(String, String, TaskStatus)>, Error> {
        let driver = self.driver().await?;
        status::list(&driver.client, &driver.paths).await
    }

    /// Returns `true` if the cluster has an active master.
    pub async fn has_master(&self) -> Result<bool, Error> {
        let driver = self.driver().await?;
        Ok(is_present(&driver.client, &driver.paths.master).await?)
    }

    /// Returns `true` if a registered worker handles tasks of this `kind`. Reads every worker's registration.
    ///
    /// A registration that this client cannot read does not count.
    pub async fn has_worker(&self, kind: &str) -> Result<bool, Error> {
        let driver = self.driver().await?;
        status::has_worker(&driver.client, &driver.paths, kind).await
    }

    /// Returns all dead letters with their inputs, oldest first.
    ///
    /// A dead letter that this client cannot read is logged and skipped.
    pub async fn dead_letters(&self) -> Result<Vec<DeadLetter>, Error> {
        let driver = self.driver().await?;
        dead_letter::list(&driver.client, &driver.paths).await
    }

    /// Atomically replaces the dead letter of `task` with a new task, and returns a handle to that one.
    ///
    /// The new task has a new name, the same input and options except for the delay, no used attempts, and no
    /// idempotency key. The failed task's outcome does not change. On a read-only server, this waits for a quorum.
    ///
    /// The new task gets this client's default ACL, or the dead letter's ACL if the default is open. Copying an ACL
    /// with `digest` entries needs admin permission on the dead letter. Without it, this fails with [`Error::Invalid`]
    /// if the ACL restricts reading or writing.
    ///
    /// A dead letter has the default ACL of the worker or master that wrote it. If that denies another worker read or
    /// write permission, the new task can stall there until you change its ACL. To avoid that, set a default ACL on
    /// this client.
    ///
    /// # Errors
    /// [`Error::DeadLetterNotFound`] if there is no such dead letter, and [`Error::Invalid`] if its kind is not `T` or
    /// its ACL cannot be copied.
    /// [`Error::Client`] with `INVALIDACL` if the server no longer accepts the copied ACL; the dead letter then stays.
    /// Otherwise the same as for [`SubmitTaskBuilder`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the dead letter may or may not be requeued. It is never requeued twice.
    #[cfg(feature = "json")]
    pub async fn requeue<T: TaskKind>(&self, task: &str) -> Result<TaskHandle<T::Output>, Error> {
        self.requeue_with(task, Some(T::NAME), kind::decode).await
    }

    /// Like [`TaskClient::requeue`], but accepts any kind, and the output is bytes.
    pub async fn requeue_raw(&self, task: &str) -> Result<TaskHandle<Bytes>, Error> {
        self.requeue_with(task, None, DECODE_RAW).await
    }

    /// Deletes the dead letter of `task`, if there is one. On a read-only server, this waits for a quorum.
    pub async fn delete_dead_letter(&self, task: &str) -> Result<(), Error> {
        check_name(task)?;
        let driver = self.synced_driver().await?;
        Ok(delete_dead_letter(&driver.client, &driver.paths.dead_letter(task)).await?)
    }

    async fn requeue_with<O>(
        &self,
        task: &str,
        kind: Option<&str>,
        decode: TaskOutputDecodeFn<O>,
    ) -> Result<TaskHandle<O>, Error> {
        check_name(task)?;
        let driver = self.synced_driver().await?;
        let path = driver.paths.dead_letter(task);
        let not_found = || Error::DeadLetterNotFound { task: task.to_owned() };
        // List the children before reading the data. The multi below deletes the listed `id-<uuid>` child, so it fails
        // if a newer dead letter with the same idempotency key has replaced this one since the listing.
        let (znodes, _) = dead_letter_znodes(&driver.client, &path).await?.ok_or_else(not_found)?;
        // The new task copies the dead letter's ACL only if this client's default ACL is the open one. Otherwise it
        // gets the client's default, because the dead letter's ACL may be open, or may exclude other workers.
        let inherits_acl = driver.client.default_acl() == Acl::open();
        let acl =
            if inherits_acl { AclForZnodeCopy::read(&driver.client, &path).await? } else { AclForZnodeCopy::default() };
        let (data, _) = if_exists(|| driver.client.get_data(&path)).await?.ok_or_else(not_found)?;
        let record = TaskRecord { history: TaskAttemptHistory::default(), ..TaskRecord::decode(&data) };
        if let Some(expected) = kind {
            dead_letter::check_kind(task, &record.kind, expected)?;
        }
        let requeued = match driver.create(record.encode(), None, znodes, acl).await {
            // The dead letter was removed or replaced after the read.
            Err(Error::Client(error)) if error.is_no_node() => return Err(not_found()),
            created => created?,
        };
        Ok(TaskHandle::new(driver, requeued, decode, None))
    }

    async fn attach_with<O>(&self, name: String, decode: TaskOutputDecodeFn<O>) -> Result<TaskHandle<O>, Error> {
        check_name(&name)?;
        let driver = self.synced_driver().await?;
        let task = TaskRef::new(name, &driver.client);
        Ok(TaskHandle::new(driver, task, decode, None))
    }

    async fn attach_all_with<O>(
        &self,
        names: Vec<String>,
        decode: TaskOutputDecodeFn<O>,
    ) -> Result<TaskResultStream<O>, Error> {
        let driver = self.synced_driver().await?;
        let tasks =
            names.into_iter().map(|name| check_name(&name).map(|()| TaskRef::new(name, &driver.client))).collect();
        Ok(TaskResultStream::new(driver, tasks, decode, None))
    }

    /// Returns the driver after a `sync`, for calls that take a task's name. The name may come from a client whose
    /// server is ahead. A lagging server would miss that task, or show an earlier one with the same idempotency key.
    async fn synced_driver(&self) -> Result<Arc<TaskBatcherHandle>, Error> {
        let driver = self.driver().await?;
        until_answered(|| driver.client.sync(&driver.paths.tasks)).await?;
        Ok(driver)
    }

    async fn driver(&self) -> Result<Arc<TaskBatcherHandle>, Error> {
        let driver = TaskBatcherHandle::get(&ambient::select(self.client.clone(), &self.root).await?, &self.root);
        *self.driver.lock() = Some(Arc::clone(&driver));
        Ok(driver)
    }
}

impl Default for TaskClient {
    fn default() -> Self {
        TaskClient::new()
    }
}
