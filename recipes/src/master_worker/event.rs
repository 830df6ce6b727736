//! Events that masters and workers emit for readiness checks, tests and demos. Correctness does not depend on them.

use std::fmt;
use std::sync::Arc;

/// An event emitted by a [`Master`](super::Master).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use menagerie_recipes::master_worker::{Master, MasterEvent};
/// let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
/// let master = tokio::spawn(Master::new().on_event(move |event| drop(sender.send(event))).run());
/// assert!(matches!(events.recv().await, Some(MasterEvent::Elected { .. })));
/// # master.abort();
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum MasterEvent {
    /// This process became the active master.
    Elected {
        /// The master's epoch, which increases with every election.
        epoch: i32,
    },
    /// This process is no longer the active master. It rejoins the election, unless it shuts down or `run` fails.
    Deposed,
    /// A worker registered. A new master also emits this for each worker that is already registered.
    WorkerJoined {
        /// The worker's name.
        worker: String,
    },
    /// A worker unregistered, or its session expired.
    WorkerLeft {
        /// The worker's name.
        worker: String,
        /// The number of tasks that were still assigned to the worker.
        orphans: usize,
    },
}

/// An event emitted by a [`Worker`](super::Worker).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use menagerie_recipes::master_worker::{Worker, WorkerEvent};
/// let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
/// let worker = tokio::spawn(Worker::new().on_event(move |event| drop(sender.send(event))).run());
/// assert_eq!(events.recv().await, Some(WorkerEvent::Registered));
/// # worker.abort();
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkerEvent {
    /// The worker registered and can now receive tasks.
    Registered,
    /// The worker is no longer registered and has cancelled its running tasks. It registers again, unless it shuts down
    /// or `run` fails.
    Unregistered,
    /// A server confirmed that this worker wrote the task's outcome.
    Committed {
        /// The task's name.
        task: String,
    },
    /// The worker dropped a task, with its running handler or its unconfirmed result, because the task was cancelled or
    /// is no longer assigned to it. After a lost reply, the cause can be that the worker's own write was applied.
    Dropped {
        /// The task's name.
        task: String,
    },
    /// The worker cancelled a running handler, because the grace period ended or the session may have expired. It now
    /// hands the task back, which uses no attempt. If the session did expire, the master counts a worker death instead.
    Interrupted {
        /// The task's name.
        task: String,
    },
}

/// The application's event callback.
#[derive(Clone)]
pub(super) struct MasterWorkerEventCallback<E>(Arc<dyn Fn(E) + Send + Sync>);

impl<E> MasterWorkerEventCallback<E> {
    pub(super) fn new(listener: impl Fn(E) + Send + Sync + 'static) -> Self {
        MasterWorkerEventCallback(Arc::new(listener))
    }

    pub(super) fn emit(&self, event: E) {
        (self.0)(event);
    }
}

impl<E: 'static> Default for MasterWorkerEventCallback<E> {
    fn default() -> Self {
        MasterWorkerEventCallback::new(drop)
    }
}

impl<E> fmt::Debug for MasterWorkerEventCallback<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MasterWorkerEventCallback")
    }
}
