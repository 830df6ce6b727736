//! Computes a master's next assignments from its view of the cluster. This module does no I/O.

use super::record::WorkerRecord;
use super::strategy::{AssignmentStrategy, CandidateWorker};

/// A registered worker whose assignment directory exists.
#[derive(Debug, Clone)]
pub(super) struct WorkerLoad {
    pub(super) name: String,
    pub(super) record: WorkerRecord,
    /// The number of tasks assigned to the worker.
    pub(super) load: usize,
}

/// A task that needs a worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PendingTask {
    pub(super) task: String,
    pub(super) kind: String,
    /// The dead worker that the task is still assigned to, if any.
    pub(super) orphan_of: Option<String>,
}

/// A change to the assignments, applied as one multi.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum AssignmentChange {
    /// Assigns a task to a worker.
    Assign { task: String, to: String },
    /// Moves a task from a dead worker to a live one.
    Reassign { task: String, from: String, to: String },
    /// Deletes an assignment whose task no longer exists.
    DeleteAssignment { task: String, from: String },
    /// Deletes the empty assignment directory of a worker that has left.
    DeleteAssignmentDir { worker: String },
}

/// Assigns the `waiting` tasks, in order, to workers with free slots. Skips tasks that no worker can take.
pub(super) fn plan_assignments(
    waiting: Vec<PendingTask>,
    workers: &mut [WorkerLoad],
    strategy: &mut dyn AssignmentStrategy,
) -> Vec<AssignmentChange> {
    let mut changes = Vec::new();
    for PendingTask { task, kind, orphan_of } in waiting {
        let free: Vec<usize> = (0..workers.len())
            .filter(|&index| workers[index].load < workers[index].record.slots && workers[index].record.supports(&kind))
            .collect();
        let candidates: Vec<_> = free
            .iter()
            .map(|&index| &workers[index])
            .map(|worker| CandidateWorker { name: &worker.name, load: worker.load, slots: worker.record.slots })
            .collect();
        if candidates.is_empty() {
            continue;
        }
        let chosen = strategy.choose(&task, &candidates);
        let Some(&index) = free.get(chosen) else { continue };
        workers[index].load += 1;
        let to = workers[index].name.clone();
        changes.push(match orphan_of {
            None => AssignmentChange::Assign { task, to },
            Some(from) => AssignmentChange::Reassign { task, from, to },
        });
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::super::strategy::{LeastLoadedStrategy, RoundRobinStrategy};
    use super::*;

    fn worker(name: &str, slots: usize, load: usize, kinds: &[&str]) -> WorkerLoad {
        let kinds = (!kinds.is_empty()).then(|| kinds.iter().map(|kind| (*kind).to_owned()).collect());
        WorkerLoad { name: name.into(), record: WorkerRecord { slots, kinds }, load }
    }

    fn task(name: &str, kind: &str, orphan_of: Option<&str>) -> PendingTask {
        PendingTask { task: name.into(), kind: kind.into(), orphan_of: orphan_of.map(str::to_owned) }
    }

    fn assign(task: &str, to: &str) -> AssignmentChange {
        AssignmentChange::Assign { task: task.into(), to: to.into() }
    }

    #[test]
    fn no_worker_gets_more_than_its_slots() {
        let mut workers = [worker("a", 1, 0, &[]), worker("b", 2, 1, &[])];
        let waiting = ["t1", "t2", "t3"].map(|name| task(name, "k", None)).to_vec();
        let changes = plan_assignments(waiting, &mut workers, &mut RoundRobinStrategy::default());
        assert_eq!(changes, [assign("t1", "a"), assign("t2", "b")]);
    }

    #[test]
    fn task_without_capable_worker_does_not_block_later_tasks() {
        let mut workers = [worker("a", 1, 0, &["print"])];
        let waiting = vec![task("t1", "scan", None), task("t2", "print", None)];
        assert_eq!(plan_assignments(waiting, &mut workers, &mut LeastLoadedStrategy), [assign("t2", "a")]);
    }

    #[test]
    fn orphaned_task_is_reassigned_in_one_multi() {
        let mut workers = [worker("b", 1, 0, &[])];
        let changes = plan_assignments(vec![task("t1", "k", Some("a"))], &mut workers, &mut LeastLoadedStrategy);
        assert_eq!(changes, [AssignmentChange::Reassign { task: "t1".into(), from: "a".into(), to: "b".into() }]);
    }
}
