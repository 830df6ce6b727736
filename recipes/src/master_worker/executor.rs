//! Execution of one task on a worker: read it, run its handler, and write the result if the task is still assigned to
//! this worker.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use menagerie_core::client::{Client, Error, Version};
use menagerie_core::wire::{CreateMode, ErrorCode};
use tokio::sync::oneshot;
use tracing::{debug, warn};

use super::event::{EventCallback, WorkerEvent};
use super::handler::{AssignedTask, Handler, TaskFailure};
use super::paths::ClusterPaths;
use super::record::{StatusRecord, TaskRecord};
use crate::common::error::is_session_over;
use crate::common::retry::{Backoff, await_or_retry, until_answered};
use crate::guard::fence::FencingToken;
use crate::reliable_write::mark;

/// Runs a worker's tasks. One executor is shared by all tasks of one registration.
pub(super) struct TaskExecutor {
    client: Client,
    cluster_paths: ClusterPaths,
    worker: String,
    /// The fencing token of the worker's registration.
    token: FencingToken,
    handlers: BTreeMap<String, Arc<dyn Handler>>,
    listener: EventCallback<WorkerEvent>,
}

/// The outcome of writing a task's result.
enum ResultWriteOutcome {
    Committed,
    Rejected,
    Uncertain,
}

impl TaskExecutor {
    pub(super) fn new(
        client: Client,
        cluster_paths: ClusterPaths,
        worker: String,
        token: FencingToken,
        handlers: BTreeMap<String, Arc<dyn Handler>>,
        listener: EventCallback<WorkerEvent>,
    ) -> Self {
        TaskExecutor { client, cluster_paths, worker, token, handlers, listener }
    }

    pub(super) fn worker(&self) -> &str {
        &self.worker
    }

    /// Runs the task `name`, cancelling its handler if `unassigned` resolves first.
    ///
    /// If the future is dropped, the task is either unchanged or complete.
    pub(super) async fn run(self: Arc<Self>, name: String, unassigned: oneshot::Receiver<Infallible>) {
        match self.execute(&name, unassigned).await {
            Ok(Some(event)) => self.listener.emit(event),
            Ok(None) => {}
            // The usual cause is the end of the session, which the worker's main loop also detects.
            Err(error) => debug!(task = name, %error, "task execution aborted"),
        }
    }

    async fn execute(
        &self,
        name: &str,
        unassigned: oneshot::Receiver<Infallible>,
    ) -> Result<Option<WorkerEvent>, Error> {
        let Some(task) = self.read(name).await? else { return Ok(None) };
        let (kind, name) = (task.kind.clone(), name.to_owned());
        self.listener.emit(WorkerEvent::Started { task: name.clone(), kind });
        let outcome = tokio::select! {
            biased;
            outcome = self.handle(&task) => outcome.map_err(|failure| failure.message().to_owned()),
            // Unassignment cancels only the handler. Once there is a result, its multi checks the assignment.
            _unassigned = unassigned => return Ok(Some(WorkerEvent::Abandoned { task: name })),
        };
        let mut record = StatusRecord { worker: self.worker.clone(), outcome };
        let write_outcome = self.write_result(&task, &mut record).await?;
        Ok(Some(match write_outcome {
            ResultWriteOutcome::Committed => WorkerEvent::Committed { task: name, failed: record.outcome.is_err() },
            ResultWriteOutcome::Rejected => WorkerEvent::Rejected { task: name },
            ResultWriteOutcome::Uncertain => WorkerEvent::Uncertain { task: name },
        }))
    }

    /// Reads the task, or returns `None` if it no longer exists or is no longer assigned to this worker.
    ///
    /// Errors such as `NOAUTH` are retried until the read succeeds, the assignment is removed or the session ends.
    async fn read(&self, name: &str) -> Result<Option<AssignedTask>, Error> {
        let mut backoff = Backoff::new();
        loop {
            match self.try_read(name).await {
                Err(error) if !is_session_over(&error) => {
                    log_and_back_off(&mut backoff, name, "read task", &error).await;
                }
                outcome => return outcome,
            }
        }
    }

    async fn try_read(&self, name: &str) -> Result<Option<AssignedTask>, Error> {
        let (assignment, path) = (self.cluster_paths.assignment(&self.worker, name), self.cluster_paths.task(name));
        let (assignment_read, task_read) = (self.client.get_data(&assignment), self.client.get_data(&path));
        let token = match await_or_retry(assignment_read, || self.client.get_data(&assignment)).await {
            // An assignment outlives its worker's session, and the next worker of the same name inherits it. Including
            // the registration's token gives that worker a higher token than its predecessor.
            Ok((_, stat)) => self.token.max(stat.czxid.into()),
            Err(error) if error.is_no_node() => return Ok(None),
            Err(error) => return Err(error),
        };
        let data = match await_or_retry(task_read, || self.client.get_data(&path)).await {
            Ok((data, _)) => data,
            Err(error) if error.is_no_node() => {
                self.delete_assignment(name, &assignment).await?;
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        let TaskRecord { kind, payload } = TaskRecord::decode(&data);
        Ok(Some(AssignedTask { name: name.to_owned(), kind, payload, token, client: self.client.clone(), assignment }))
    }

    async fn handle(&self, task: &AssignedTask) -> Result<Bytes, TaskFailure> {
        let Some(handler) = self.handlers.get(&task.kind) else {
            return Err(TaskFailure::new(format!("no handler for {:?}", task.kind)));
        };
        // Record a panic as the task's failure, because the next worker would panic too. The handler is responsible for
        // any state that the panic leaves inconsistent.
        match AssertUnwindSafe(handler.handle(task)).catch_unwind().await {
            Ok(outcome) => outcome,
            Err(panic) => {
                let message = panic
                    .downcast_ref::<&str>()
                    .copied()
                    .or_else(|| panic.downcast_ref::<String>().map(String::as_str));
                Err(TaskFailure::new(format!("the handler panicked: {}", message.unwrap_or("no message"))))
            }
        }
    }

    /// Atomically writes the result and deletes the assignment.
    ///
    /// A result that is too large for a znode is [shortened](StatusRecord::shorten). A write that fails on an ACL or a
    /// quota is retried with backoff, because giving up the assignment would only make another worker repeat the work.
    async fn write_result(&self, task: &AssignedTask, record: &mut StatusRecord) -> Result<ResultWriteOutcome, Error> {
        let mark = mark::new();
        let (name, status) = (task.name.as_str(), self.cluster_paths.status(&task.name));
        let assignment = task.assignment.as_str();
        let (mut backoff, mut in_doubt) = (Backoff::new(), false);
        loop {
            let multi = self.client.multi().check(assignment, Version::Any);
            let multi = multi.create(&status, record.encode(&mark), CreateMode::Persistent);
            let Err(error) = multi.delete(assignment, Version::Any).commit().await else {
                return Ok(ResultWriteOutcome::Committed);
            };
            match error.multi_failure() {
                // The assignment is gone: an earlier attempt with a lost reply deleted it, or it was reassigned.
                Some((0, ErrorCode::NoNode)) if in_doubt => return self.resolve_lost_reply(name, &mark).await,
                Some((0, ErrorCode::NoNode)) => return Ok(ResultWriteOutcome::Rejected),
                Some((1, ErrorCode::NoNode | ErrorCode::NodeExists)) => {
                    warn!(task = name, %error, "task was deleted or already has a result; discarding this result");
                    self.delete_assignment(name, assignment).await?;
                    return Ok(ResultWriteOutcome::Rejected);
                }
                None if is_session_over(&error) => return Err(error),
                None if error.code() == Some(ErrorCode::BadArguments) && record.shorten(&error) => {
                    warn!(task = name, %error, "task result is too large for a znode; storing a shortened failure");
                }
                _ => {
                    in_doubt |= error.may_have_applied();
                    log_and_back_off(&mut backoff, name, "write result", &error).await;
                }
            }
        }
    }

    /// Determines, after a lost reply, whether the stored result is the one tagged with `mark`.
    async fn resolve_lost_reply(&self, name: &str, mark: &str) -> Result<ResultWriteOutcome, Error> {
        let (task, status) = (self.cluster_paths.task(name), self.cluster_paths.status(name));
        until_answered(|| self.client.sync(&status)).await?;
        match until_answered(|| self.client.get_data(&status)).await {
            Ok((data, _)) if mark::has_mark(&data, mark) => Ok(ResultWriteOutcome::Committed),
            Ok(_) => Ok(ResultWriteOutcome::Rejected),
            Err(error) if error.is_no_node() => match until_answered(|| self.client.exists(&task)).await? {
                // Status and task are deleted together, so a task without a status never had a result.
                Some(_) => Ok(ResultWriteOutcome::Rejected),
                None => Ok(ResultWriteOutcome::Uncertain),
            },
            Err(error) => Err(error),
        }
    }

    /// Deletes this worker's assignment for a task that is finished or deleted. Otherwise the worker would start the
    /// task again.
    async fn delete_assignment(&self, name: &str, assignment: &str) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        loop {
            match self.client.delete(assignment, Version::Any).await {
                Err(error) if is_session_over(&error) => return Err(error),
                Err(error) if !error.is_no_node() => {
                    log_and_back_off(&mut backoff, name, "delete assignment", &error).await;
                }
                _ => return Ok(()),
            }
        }
    }
}

/// Logs a failed operation and waits before the retry. Warns only once, because the failure may persist.
async fn log_and_back_off(backoff: &mut Backoff, task: &str, operation: &str, error: &Error) {
    if backoff.is_initial() && !error.is_retryable() {
        warn!(task, operation, %error, "server rejected a worker request; retrying until it succeeds");
    } else {
        debug!(task, operation, %error, "worker request failed; retrying");
    }
    backoff.pause().await;
}
