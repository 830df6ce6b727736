//! The trait that applications implement to execute tasks, and its input and error types.

use std::fmt;

use async_trait::async_trait;
use bytes::Bytes;
use menagerie_core::client::Client;

use crate::common::codec::{Codec, CodecError};
use crate::guard::fence::{FencedMulti, FencingToken};

/// The application code that executes tasks of one kind. A worker may call it for several tasks concurrently.
///
/// ```
/// use bytes::Bytes;
/// use menagerie_recipes::codec::Text;
/// use menagerie_recipes::master_worker::{Handler, AssignedTask, TaskFailure};
///
/// struct SquareHandler;
///
/// #[async_trait::async_trait]
/// impl Handler for SquareHandler {
///     async fn handle(&self, task: &AssignedTask) -> Result<Bytes, TaskFailure> {
///         let number: i64 = task.decode(&Text)?.parse()?;
///         Ok((number * number).to_string().into())
///     }
/// }
/// ```
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// Executes one task and returns its output.
    ///
    /// An error or a panic is also a final result: the task is not retried, and its submitter receives the failure.
    ///
    /// Only one result is stored, but a task can be started more than once if a worker dies while running it. Protect
    /// side effects with [`AssignedTask::fenced`] for znodes, and with [`AssignedTask::token`] for external systems.
    ///
    /// # Cancel safety
    /// If the task is unassigned from this worker, the future is dropped at its next await point.
    async fn handle(&self, task: &AssignedTask) -> Result<Bytes, TaskFailure>;
}

/// A task that is assigned to this worker, as passed to its handler.
///
/// ```
/// # use menagerie_core::{client::Version, wire::CreateMode};
/// # use bytes::Bytes;
/// # use menagerie_recipes::master_worker::{Handler, Master, TaskClient, Worker};
/// use menagerie_recipes::master_worker::{AssignedTask, TaskFailure};
/// async fn restock(task: &AssignedTask) -> Result<Bytes, TaskFailure> {
///     // The write succeeds only while the task is assigned to this worker.
///     task.fenced().set_data("/stock", task.payload().clone(), Version::Any).commit().await?;
///     Ok(task.name().to_owned().into())
/// }
/// # struct Restock;
/// # #[async_trait::async_trait]
/// # impl Handler for Restock {
/// #     async fn handle(&self, task: &AssignedTask) -> Result<Bytes, TaskFailure> { restock(task).await }
/// # }
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # client.create("/stock", "0", CreateMode::Persistent).await?;
/// # let master = tokio::spawn(Master::new().on(&client).run());
/// # let worker = tokio::spawn(Worker::new().on(&client).handler("restock", Restock).run());
/// # let done = TaskClient::new().on(&client).submit("restock", "12").await?.await?;
/// # assert_eq!(done.output, done.task);
/// assert_eq!(client.get_data("/stock").await?.0, "12");
/// # master.abort();
/// # worker.abort();
/// # Ok(()) });
/// ```
#[derive(Debug)]
pub struct AssignedTask {
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) payload: Bytes,
    pub(super) token: FencingToken,
    pub(super) client: Client,
    pub(super) assignment: String,
}

impl AssignedTask {
    /// Returns the task's name, such as `task-0000000000`, which is unique within the cluster.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the task's kind.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// Returns the payload that was submitted with the task.
    pub fn payload(&self) -> &Bytes {
        &self.payload
    }

    /// Decodes the payload with `codec`.
    pub fn decode<T>(&self, codec: &impl Codec<T>) -> Result<T, CodecError> {
        codec.decode(&self.payload)
    }

    /// Returns a fencing token for external resources.
    ///
    /// The token increases each time the task is started, even if a worker of the same name restarts it in a new
    /// session or process.
    pub fn token(&self) -> FencingToken {
        self.token
    }

    /// Starts a batch of writes that is applied only if the task is still assigned to this worker.
    pub fn fenced(&self) -> FencedMulti {
        FencedMulti::new(&self.client, [self.assignment.as_str()])
    }
}

/// A handler's error message, which is passed to the task's submitter.
///
/// The `?` operator converts any error into a `TaskFailure`.
///
/// ```
/// use menagerie_recipes::master_worker::TaskFailure;
/// fn square(text: &str) -> Result<i64, TaskFailure> {
///     let number: i64 = text.parse()?;
///     number.checked_mul(number).ok_or_else(|| TaskFailure::new(format!("{number} is too large")))
/// }
/// assert_eq!(square("x").expect_err("not a number").message(), "invalid digit found in string");
/// ```
pub struct TaskFailure(String);

impl TaskFailure {
    /// Creates a failure with the given message.
    pub fn new(message: impl Into<String>) -> Self {
        TaskFailure(message.into())
    }

    /// Returns the failure message.
    pub fn message(&self) -> &str {
        &self.0
    }
}

/// Builds the message from the error and its chain of sources. This blanket conversion is possible only because
/// `TaskFailure` does not implement `Error`.
impl<E: std::error::Error> From<E> for TaskFailure {
    fn from(error: E) -> Self {
        let mut message = error.to_string();
        let mut source = error.source();
        while let Some(cause) = source {
            let cause_message = cause.to_string();
            // Some errors already include their source in their own message.
            if !message.ends_with(&cause_message) {
                message.push_str(": ");
                message.push_str(&cause_message);
            }
            source = cause.source();
        }
        TaskFailure(message)
    }
}

impl fmt::Debug for TaskFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for TaskFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
