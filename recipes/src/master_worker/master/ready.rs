//! The queues of tasks that wait for a worker.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use menagerie_core::wire::Zxid;
use tokio::time::Instant;

use crate::common::metrics;
use crate::master_worker::record::{TaskAttemptHistory, WorkerRegistrationData};

/// The name of a task's znode under `/tasks`. It is reference-counted because several indexes contain it.
pub(super) type TaskName = Arc<str>;

/// The name of a worker, which is also the name of its registration znode and of its inbox.
pub(super) type WorkerName = Arc<str>;

/// The name of a task kind. The kind determines which workers can execute a task.
pub(super) type TaskKindName = Arc<str>;

/// How likely a task is to kill its worker, which restricts the tasks that it runs beside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PoisonTaskSuspicion {
    Normal,
    /// A worker has died while it had this task and others.
    Suspect,
    /// The task must run alone.
    Isolated,
}

impl PoisonTaskSuspicion {
    pub(super) fn of(history: &TaskAttemptHistory) -> Self {
        match (history.isolate, history.deaths) {
            (true, _) => PoisonTaskSuspicion::Isolated,
            (false, 0) => PoisonTaskSuspicion::Normal,
            (false, _) => PoisonTaskSuspicion::Suspect,
        }
    }
}

/// A task's position in its queue: the highest priority comes first, and then the oldest task.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReadyTaskSortKey {
    pub(super) priority: Reverse<i32>,
    pub(super) czxid: Zxid,
    pub(super) task: TaskName,
}

/// Maps each task to the time since which it has been ready.
type AssignableTaskQueue = BTreeMap<ReadyTaskSortKey, Instant>;

/// One queue for each kind and each [`PoisonTaskSuspicion`].
#[derive(Debug, Default)]
pub(super) struct AssignableTaskQueues(BTreeMap<TaskKindName, [AssignableTaskQueue; 3]>);

impl AssignableTaskQueues {
    pub(super) fn insert(
        &mut self,
        kind: &TaskKindName,
        risk: PoisonTaskSuspicion,
        rank: ReadyTaskSortKey,
        since: Instant,
    ) {
        self.0.entry(Arc::clone(kind)).or_default()[risk as usize].insert(rank, since);
    }

    pub(super) fn remove(&mut self, kind: &str, risk: PoisonTaskSuspicion, rank: &ReadyTaskSortKey) {
        if let Some(queues) = self.0.get_mut(kind) {
            queues[risk as usize].remove(rank);
        }
    }

    /// Returns the first task that `worker` can execute and that has one of the `risks`.
    pub(super) fn first(&self, worker: &WorkerRegistrationData, risks: &[PoisonTaskSuspicion]) -> Option<TaskName> {
        let supported = self.0.iter().filter(|(kind, _)| worker.supports(kind));
        let queues = supported.flat_map(|(_, queues)| risks.iter().map(move |risk| &queues[*risk as usize]));
        queues.filter_map(|queue| queue.keys().next()).min().map(|rank| Arc::clone(&rank.task))
    }

    /// Returns the kinds that had a ready task at the last [report](AssignableTaskQueues::report) or have had one
    /// since.
    pub(super) fn kinds(&self) -> impl Iterator<Item = &TaskKindName> {
        self.0.keys()
    }

    pub(super) fn count(&self, risk: PoisonTaskSuspicion) -> usize {
        self.0.values().map(|queues| queues[risk as usize].len()).sum()
    }

    /// Returns `true` if no task is ready and `report` has already recorded the empty backlog.
    pub(super) fn is_idle(&self) -> bool {
        self.0.is_empty()
    }

    /// Records the backlog metrics, and then removes the kinds that have no ready task.
    pub(super) fn report(&mut self, now: Instant) {
        self.0.retain(|kind, queues| {
            let tasks: usize = queues.iter().map(BTreeMap::len).sum();
            let oldest = queues.iter().filter_map(oldest_head).min();
            metrics::task_backlog(kind, tasks, oldest.map_or(Duration::ZERO, |since| now.duration_since(since)));
            tasks > 0
        });
    }
}

impl Drop for AssignableTaskQueues {
    /// Resets the backlog metrics at the end of the master's term, because a gauge keeps its last value.
    fn drop(&mut self) {
        for kind in self.kinds() {
            metrics::task_backlog(kind, 0, Duration::ZERO);
        }
    }
}

/// Returns the earliest ready time among the first tasks of each priority.
fn oldest_head(queue: &AssignableTaskQueue) -> Option<Instant> {
    let heads = std::iter::successors(queue.first_key_value(), |(rank, _)| {
        let priority = Reverse(rank.priority.0.checked_sub(1)?);
        queue.range(ReadyTaskSortKey { priority, czxid: Zxid(i64::MIN), task: TaskName::default() }..).next()
    });
    heads.map(|(_, since)| *since).min()
}
