//! Events that masters and workers emit for logging, tests and demos. Correctness does not depend on them.

use std::fmt;
use std::sync::Arc;

/// An event emitted by a [`Master`](super::Master).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::master_worker::{Master, MasterEvent};
/// let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
/// let master = tokio::spawn(Master::new().on(&client).on_event(move |event| drop(sender.send(event))).run());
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
    /// This process is no longer the active master. It rejoins the election, in a new session if the old one expired.
    Deposed,
    /// A worker registered.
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
    /// A task was assigned to a worker.
    Assigned {
        /// The task's name.
        task: String,
        /// The worker's name.
        worker: String,
    },
    /// A task was moved from a dead worker to a live one.
    Reassigned {
        /// The task's name.
        task: String,
        /// The name of the previous worker.
        from: String,
        /// The name of the new worker.
        to: String,
    },
}

/// An event emitted by a [`Worker`](super::Worker).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::master_worker::{Worker, WorkerEvent};
/// let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
/// let worker = Worker::new().on(&client).name("worker1").on_event(move |event| drop(sender.send(event)));
/// let running = tokio::spawn(worker.run());
/// assert_eq!(events.recv().await, Some(WorkerEvent::Registered));
/// # running.abort();
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkerEvent {
    /// The worker registered and can now receive tasks.
    Registered,
    /// The worker is no longer registered and has cancelled its running tasks. Unless it is shutting down, it registers
    /// again, in a new session if the old one expired.
    Unregistered,
    /// The worker started a task.
    Started {
        /// The task's name.
        task: String,
        /// The task's kind.
        kind: String,
    },
    /// The worker's result was stored as the task's final result.
    Committed {
        /// The task's name.
        task: String,
        /// Whether the handler failed. A failure is also a final result.
        failed: bool,
    },
    /// The worker's result was discarded because the task was no longer assigned to it.
    Rejected {
        /// The task's name.
        task: String,
    },
    /// It is unknown which worker's result was stored: the reply to the write was lost, and the client has already
    /// collected the task.
    Uncertain {
        /// The task's name.
        task: String,
    },
    /// The worker cancelled a running task because its assignment was removed.
    Abandoned {
        /// The task's name.
        task: String,
    },
}

/// The application's event callback.
#[derive(Clone)]
pub(super) struct EventCallback<E>(Arc<dyn Fn(E) + Send + Sync>);

impl<E> EventCallback<E> {
    pub(super) fn new(listener: impl Fn(E) + Send + Sync + 'static) -> Self {
        EventCallback(Arc::new(listener))
    }

    pub(super) fn emit(&self, event: E) {
        (self.0)(event);
    }
}

impl<E: 'static> Default for EventCallback<E> {
    fn default() -> Self {
        EventCallback::new(drop)
    }
}

impl<E> fmt::Debug for EventCallback<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EventCallback")
    }
}
