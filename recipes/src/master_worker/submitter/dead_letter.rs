//! Dead letters: copies of the tasks that failed for good.

use std::time::SystemTime;

use bytes::Bytes;
use menagerie_core::client::Client;
use tracing::warn;

use crate::common::error::Error;
use crate::common::retry::children_or_empty;
use crate::common::server_clock::created_at;
use crate::master_worker::batch::ZnodeBatchReader;
#[cfg(feature = "json")]
use crate::master_worker::kind::{self, TaskKind};
use crate::master_worker::paths::MasterWorkerPaths;
use crate::master_worker::record::TaskRecord;

/// A copy of a task that failed permanently or used all its attempts.
///
/// It is independent of the failed task's outcome: collecting or expiring the outcome does not remove it. It stays
/// until it is requeued, deleted or [expires](crate::master_worker::Master::dead_letter_ttl). The dead letter of a
/// later task with the same idempotency key replaces it atomically.
///
/// Its znode gets the default ACL of the worker or master that writes it, not the task's ACL.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use menagerie_recipes::master_worker::TaskClient;
/// let tasks = TaskClient::new();
/// for letter in tasks.dead_letters().await? {
///     println!("{} failed {} times: {}", letter.task, letter.attempts, letter.error);
///     tasks.requeue_raw(&letter.task).await?;
/// }
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The name of the failed task.
    ///
    /// Task names restart if `/tasks` is deleted. If a new task of this name then fails, the old dead letter is created
    /// again with a suffix in its name and a new `failed_at`.
    pub task: String,
    /// The task's kind.
    pub kind: String,
    /// The task's encoded input.
    pub payload: Bytes,
    /// The number of attempts, including attempts whose worker died.
    pub attempts: u32,
    /// The worker of the last attempt.
    pub worker: String,
    /// The error of the last attempt, truncated to 2 KiB.
    pub error: String,
    /// The time of the last failure, by the server's clock.
    pub failed_at: SystemTime,
}

#[cfg(feature = "json")]
impl DeadLetter {
    /// Decodes the task's input.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the task's kind is not `T`, and [`Error::Codec`] if the input cannot be decoded.
    pub fn input<T: TaskKind>(&self) -> Result<T, Error> {
        check_kind(&self.task, &self.kind, T::NAME)?;
        Ok(kind::decode(&self.payload)?)
    }
}

pub(super) fn check_kind(task: &str, actual: &str, expected: &str) -> Result<(), Error> {
    if actual == expected {
        return Ok(());
    }
    Err(Error::Invalid(format!("the dead letter of {task} has the kind {actual:?}, not {expected:?}")))
}

/// Reads all readable dead letters, oldest first.
pub(super) async fn list(client: &Client, paths: &MasterWorkerPaths) -> Result<Vec<DeadLetter>, Error> {
    let tasks = children_or_empty(client, &paths.dead).await?;
    let letter_paths: Vec<_> = tasks.iter().map(|task| paths.dead_letter(task)).collect();
    let mut letters = Vec::new();
    for (task, read) in tasks.into_iter().zip(ZnodeBatchReader::new().read_all(client, &letter_paths).await?) {
        let read = read.inspect_err(|error| warn!(%task, %error, "cannot read dead letter; skipping it"));
        let Ok(Some((data, stat))) = read else { continue };
        let TaskRecord { kind, payload, history, .. } = TaskRecord::decode(&data);
        let (attempts, failed_at) = (history.attempts(), created_at(&stat));
        let (worker, error) = (history.worker.unwrap_or_default(), history.error.unwrap_or_default());
        letters.push(DeadLetter { task, kind, payload, attempts, worker, error, failed_at });
    }
    letters.sort_unstable_by(|one, other| (one.failed_at, &one.task).cmp(&(other.failed_at, &other.task)));
    Ok(letters)
}
