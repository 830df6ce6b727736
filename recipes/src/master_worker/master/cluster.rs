//! The master's copy of the cluster's state. This module does no I/O.
//!
//! Events update the copy where their meaning is certain, and otherwise mark a task or a worker as *stale*. The master
//! reads stale znodes again, and makes no decision about them until then.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::WatchedEventKind;
use menagerie_core::wire::{Stat, Zxid};
use tokio::time::Instant;

use super::ready::{AssignableTaskQueues, PoisonTaskSuspicion, ReadyTaskSortKey, TaskKindName, TaskName, WorkerName};
use crate::master_worker::batch::MasterWorkerMultiOp;
use crate::master_worker::paths::{MasterWorkerPaths, STATUS, relative};
use crate::master_worker::record::{TaskRecord, WorkerRegistrationData};
use crate::master_worker::transition::{PreparedAssignmentEnd, TaskAssignment, is_finished};

/// The tasks, workers and assignments of a cluster.
#[derive(Debug)]
pub(super) struct MasterSchedulingState {
    paths: Arc<MasterWorkerPaths>,
    default_result_ttl: Duration,
    pub(super) tasks: BTreeMap<TaskName, PerTaskSchedulingState>,
    pub(super) workers: BTreeMap<WorkerName, PerWorkerSchedulingState>,
    /// The workers whose inbox has each task. There is more than one only if an operator has assigned a task by hand.
    holders: BTreeMap<TaskName, Vec<WorkerName>>,
    /// The tasks that are suspected of crashing workers, so that their risk is not `Normal`. Usually empty.
    pub(super) risks: BTreeMap<TaskName, PoisonTaskSuspicion>,
    pub(super) ready: AssignableTaskQueues,
    /// The times at which a task's delay ends or its result expires, each with the task's name.
    timers: BTreeSet<(Instant, TaskName)>,
    pub(super) stale_tasks: BTreeSet<TaskName>,
    /// The known tasks that have not been read since the last listing, and may have changed without an event. Unlike
    /// stale tasks, they can be assigned.
    pub(super) unverified_tasks: BTreeSet<TaskName>,
    pub(super) stale_workers: BTreeSet<WorkerName>,
    /// The pending writes that end an assignment or delete an expired task, by task name. Any change to a task discards
    /// its entry.
    pub(super) repairs: BTreeMap<TaskName, TaskCleanupWrite>,
    /// The tasks that events have changed since the last call of [`MasterSchedulingState::settle`].
    touched: BTreeSet<TaskName>,
}

/// The master's record of one task: the attributes that decide when, in which order and on which workers it can run,
/// and how long its result is kept.
#[derive(Debug)]
pub(super) struct PerTaskSchedulingState {
    kind: TaskKindName,
    rank: ReadyTaskSortKey,
    risk: PoisonTaskSuspicion,
    pub(super) version: i32,
    result_ttl: Duration,
    is_finished: bool,
    ready_since: Instant,
    is_ready: bool,
    timer: Option<Instant>,
}

/// The master's record of one worker: its registration, the tasks assigned to it, and the state that decides whether it
/// gets the next task.
#[derive(Debug, Default)]
pub(super) struct PerWorkerSchedulingState {
    pub(super) registration: Option<(WorkerRegistrationData, Stat)>,
    /// Whether the inbox exists and the master can read it.
    pub(super) has_inbox: bool,
    pub(super) assigned: BTreeMap<TaskName, TaskAssignmentLiveness>,
    /// The time until which the master does not write to the inbox, after an ACL or a quota has rejected a write.
    pub(super) backoff_until: Option<Instant>,
    /// The time since which the worker has been reserved for isolated tasks.
    pub(super) reserved_since: Option<Instant>,
    /// The value of the master's assignment counter at this worker's last assignment. Among equally loaded workers, the
    /// one with the lowest value gets the next task.
    pub(super) last_turn: u64,
}

/// The state of an assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TaskAssignmentLiveness {
    Live,
    /// The worker that received the assignment has died.
    Orphaned {
        /// Whether the worker had no other task.
        was_alone: bool,
        /// The czxid of the assignment znode.
        czxid: Zxid,
    },
}

/// A cleanup write for one task: it ends an obsolete or orphaned assignment, or deletes the expired task.
#[derive(Debug)]
pub(super) enum TaskCleanupWrite {
    EndAssignment(Box<PreparedAssignmentEnd>),
    /// Deletes a task whose result has expired.
    Expire(Vec<MasterWorkerMultiOp>),
}

impl TaskCleanupWrite {
    pub(super) fn ops(&self) -> &[MasterWorkerMultiOp] {
        match self {
            TaskCleanupWrite::EndAssignment(transition) => transition.ops(),
            TaskCleanupWrite::Expire(ops) => ops,
        }
    }
}

/// A task as read from the server.
pub(super) struct FetchedTaskZnode {
    pub(super) data: Bytes,
    pub(super) stat: Stat,
    pub(super) status: Option<Stat>,
}

impl MasterSchedulingState {
    pub(super) fn new(paths: Arc<MasterWorkerPaths>, default_result_ttl: Duration) -> Self {
        MasterSchedulingState {
            paths,
            default_result_ttl,
            tasks: BTreeMap::new(),
            workers: BTreeMap::new(),
            holders: BTreeMap::new(),
            risks: BTreeMap::new(),
            ready: AssignableTaskQueues::default(),
            timers: BTreeSet::new(),
            stale_tasks: BTreeSet::new(),
            unverified_tasks: BTreeSet::new(),
            stale_workers: BTreeSet::new(),
            repairs: BTreeMap::new(),
            touched: BTreeSet::new(),
        }
    }

    /// Applies the event for a znode below one of the watched directories. Call [`MasterSchedulingState::settle`]
    /// afterwards.
    pub(super) fn on_event(&mut self, kind: WatchedEventKind, path: &str) {
        if let Some(rest) = relative(path, &self.paths.tasks) {
            self.on_task_event(kind, rest);
        } else if let Some(worker) = relative(path, &self.paths.workers) {
            self.stale_workers.insert(worker.split('/').next().unwrap_or(worker).into());
        } else if let Some(rest) =
            relative(path, &self.paths.assign).filter(|_| kind != WatchedEventKind::NodeDataChanged)
        {
            match rest.split_once('/') {
                None => self.stale_workers.extend([rest.into()]),
                Some((_, task)) if task.contains('/') => {}
                Some((worker, task)) => self.on_assignment_event(kind, &worker.into(), task.into()),
            }
        }
    }

    fn on_task_event(&mut self, kind: WatchedEventKind, path: &str) {
        match (kind, path.split_once('/')) {
            (WatchedEventKind::NodeDeleted, None) => self.remove_task(&path.into()),
            (_, None) => self.mark_stale(path.into()),
            (WatchedEventKind::NodeCreated, Some((task, STATUS))) => {
                if let Some(entry) = self.tasks.get_mut(task) {
                    entry.is_finished = true;
                }
                let task = TaskName::from(task);
                self.unschedule(&task);
                self.touched.insert(task);
            }
            _ => {}
        }
    }

    fn on_assignment_event(&mut self, kind: WatchedEventKind, worker: &WorkerName, task: TaskName) {
        if kind == WatchedEventKind::NodeDeleted {
            self.remove_assignment(worker, &task);
        } else if !self.add_assignment(worker, &task) {
            // The assignment is already known, usually because this master made it.
            return;
        } else if self.workers.get(worker).is_none_or(|entry| entry.registration.is_none()) {
            self.stale_workers.insert(Arc::clone(worker));
        }
        self.touched.insert(task);
    }

    /// Handles the tasks that events have changed: starts the expiry timer of a finished, unassigned task, and marks
    /// the others as stale. The result does not depend on the order of events from different watches.
    pub(super) fn settle(&mut self, now: Instant) {
        for task in std::mem::take(&mut self.touched) {
            self.repairs.remove(&task);
            let is_assigned = self.holders.contains_key(&task);
            match self.tasks.get(&task) {
                None if !is_assigned => {}
                Some(entry) if entry.is_finished && !is_assigned => {
                    if entry.timer.is_none() && !self.stale_tasks.contains(&task) {
                        self.set_timer(&task, now + entry.result_ttl);
                    }
                }
                // Only some of a multi's events may have arrived, so read the task again. The rest of the events arrive
                // before that read's reply.
                _ => self.mark_stale(task),
            }
        }
    }

    pub(super) fn mark_stale(&mut self, task: TaskName) {
        self.unschedule(&task);
        self.stale_tasks.insert(task);
    }

    /// Queues the workers whose inboxes have `task` to be read again.
    pub(super) fn mark_holders_stale(&mut self, task: &TaskName) {
        self.stale_workers.extend(self.holders.get(task).into_iter().flatten().cloned());
    }

    fn remove_task(&mut self, task: &TaskName) {
        self.unschedule(task);
        self.tasks.remove(task);
        self.risks.remove(task);
        self.stale_tasks.remove(task);
        self.unverified_tasks.remove(task);
        if self.holders.contains_key(task) {
            self.touched.insert(Arc::clone(task));
        }
    }

    /// Applies a listing of `/tasks`. A task that is already known becomes unverified: it may have been cancelled, or
    /// replaced by a new task with the same key.
    pub(super) fn on_task_listing(&mut self, names: Vec<String>) {
        let names: BTreeSet<TaskName> = names.into_iter().map(TaskName::from).collect();
        let deleted: Vec<_> = self.tasks.keys().filter(|task| !names.contains(*task)).cloned().collect();
        for task in &deleted {
            self.remove_task(task);
        }
        self.unverified_tasks = self.tasks.keys().cloned().collect();
        self.stale_tasks.extend(names.into_iter().filter(|task| !self.tasks.contains_key(task)));
        for task in std::mem::take(&mut self.repairs).into_keys() {
            self.mark_stale(task);
        }
    }

    /// Queues up to `limit` tasks to be read from the server again. They come from `unverified_tasks`: the tasks that
    /// have not been read since the last listing of `/tasks`, and may have changed without a watch event.
    pub(super) fn mark_unverified_stale(&mut self, limit: usize) {
        for _ in 0..limit {
            let Some(task) = self.unverified_tasks.pop_first() else { return };
            self.mark_stale(task);
        }
    }

    /// Applies a read of a task. `server_ms` is the server's time, which only delayed and finished tasks depend on.
    pub(super) fn on_task_read(
        &mut self,
        task: &TaskName,
        read: Option<FetchedTaskZnode>,
        now: Instant,
        server_ms: Option<u64>,
    ) {
        self.unschedule(task);
        self.risks.remove(task);
        self.unverified_tasks.remove(task);
        let holders = self.holders.get(task).cloned().unwrap_or_default();
        let Some(FetchedTaskZnode { data, stat, status }) = read else {
            self.tasks.remove(task);
            return self.unassign(task, &holders);
        };
        let record = TaskRecord::decode(&data);
        let is_finished = is_finished(&stat, record.id.is_some());
        let elapsed = |since_ms: i64| {
            Duration::from_millis(server_ms.map_or(0, |now_ms| now_ms.saturating_sub(since_ms.unsigned_abs())))
        };
        let (age, delay) = (elapsed(stat.mtime), record.options.delay);
        let result_ttl = record.options.result_ttl.unwrap_or(self.default_result_ttl);
        // An unchanged task keeps its age, which cannot be computed again without the server's time.
        let unchanged = self.tasks.get(task).filter(|old| (old.rank.czxid, old.version) == (stat.czxid, stat.version));
        // The end of an assignment rewrites the task. If the task still seems assigned, the assignment may have been
        // unreadable, so that no event reported its deletion.
        let may_be_unassigned = !is_finished && unchanged.is_none() && self.tasks.contains_key(task);
        let ready_since = match unchanged {
            Some(old) if server_ms.is_none() => old.ready_since,
            _ => now.checked_sub(age.saturating_sub(delay)).unwrap_or(now),
        };
        let entry = PerTaskSchedulingState {
            kind: record.kind.as_str().into(),
            rank: ReadyTaskSortKey {
                priority: Reverse(record.options.priority),
                czxid: stat.czxid,
                task: Arc::clone(task),
            },
            risk: PoisonTaskSuspicion::of(&record.history),
            version: stat.version,
            result_ttl,
            is_finished,
            ready_since,
            is_ready: false,
            timer: None,
        };
        if entry.risk != PoisonTaskSuspicion::Normal {
            self.risks.insert(Arc::clone(task), entry.risk);
        }
        self.tasks.insert(Arc::clone(task), entry);
        if may_be_unassigned {
            self.mark_holders_stale(task);
        }
        match (is_finished, holders.is_empty()) {
            (true, false) => self.unassign(task, &holders),
            (true, true) => {
                let remaining =
                    result_ttl.saturating_sub(elapsed(status.as_ref().map_or(stat.mtime, |status| status.ctime)));
                // The `status` child or the `id-<uuid>` child may have been deleted by hand. Delete only the children
                // that exist, because a missing one would fail the multi.
                let id = record.id.filter(|_| stat.num_children > i32::from(status.is_some()));
                let children = [status.map(|_| self.paths.status(task)), id.map(|id| self.paths.task_id(task, id))];
                self.expire_after(task, remaining, children, now);
            }
            (false, false) => self.recover(task, &holders, &stat, record),
            (false, true) if age < delay => self.set_timer(task, now + delay.saturating_sub(age)),
            (false, true) => self.make_ready(task),
        }
    }

    fn unassign(&mut self, task: &TaskName, holders: &[WorkerName]) {
        if let Some(worker) = holders.first() {
            let mut transition = PreparedAssignmentEnd::unassign(&self.paths, worker, task);
            // This task may already have crashed the worker, which stays registered until its session expires. Record
            // that the worker had several tasks, so that the crash is not blamed on the one task left in its inbox.
            if self.workers.get(worker).is_some_and(|entry| entry.assigned.len() > 1) {
                transition.mark_inbox_shared(&self.paths);
            }
            self.repairs.insert(Arc::clone(task), TaskCleanupWrite::EndAssignment(Box::new(transition)));
        }
    }

    fn expire_after(&mut self, task: &TaskName, remaining: Duration, children: [Option<String>; 2], now: Instant) {
        if !remaining.is_zero() {
            return self.set_timer(task, now + remaining);
        }
        let paths = children.into_iter().flatten().chain([self.paths.task(task)]);
        let ops = paths.map(MasterWorkerMultiOp::Delete).collect();
        self.repairs.insert(Arc::clone(task), TaskCleanupWrite::Expire(ops));
    }

    /// Queues the write that takes an unfinished task back, if one of its `holders` has died.
    fn recover(&mut self, task: &TaskName, holders: &[WorkerName], stat: &Stat, record: TaskRecord) {
        let orphaned = holders.iter().find_map(|worker| match self.workers.get(worker)?.assigned.get(task)? {
            TaskAssignmentLiveness::Orphaned { was_alone, czxid } => Some((worker, *was_alone, *czxid)),
            TaskAssignmentLiveness::Live => None,
        });
        let Some((worker, was_alone, czxid)) = orphaned else { return };
        // An assignment that is older than the task was made for an earlier task with the same idempotency key.
        let transition = if czxid < stat.czxid {
            let mut transition = PreparedAssignmentEnd::unassign(&self.paths, worker, task);
            if !was_alone {
                transition.mark_inbox_shared(&self.paths);
            }
            transition
        } else {
            TaskAssignment { worker: worker.to_string(), task: task.to_string(), version: stat.version, record }
                .after_death(&self.paths, was_alone)
        };
        self.repairs.insert(Arc::clone(task), TaskCleanupWrite::EndAssignment(Box::new(transition)));
    }

    /// Replaces the cached registration and assignments of `worker` with values read from the server. `inbox` is
    /// `None` if the worker's inbox, the znode with one child per assigned task, does not exist.
    pub(super) fn on_worker_read(
        &mut self,
        worker: &WorkerName,
        registration: Option<(WorkerRegistrationData, Stat)>,
        inbox: Option<BTreeMap<TaskName, TaskAssignmentLiveness>>,
    ) {
        let entry = self.workers.entry(Arc::clone(worker)).or_default();
        let before: Vec<_> = entry.assigned.keys().cloned().collect();
        for task in before {
            self.remove_assignment(worker, &task);
            self.mark_stale(task);
        }
        if registration.is_none() && inbox.is_none() {
            self.workers.remove(worker);
            return;
        }
        for task in inbox.iter().flat_map(BTreeMap::keys) {
            self.add_assignment(worker, task);
            self.mark_stale(Arc::clone(task));
        }
        let entry = self.workers.entry(Arc::clone(worker)).or_default();
        (entry.registration, entry.has_inbox) = (registration, inbox.is_some());
        entry.assigned = inbox.unwrap_or_default();
    }

    /// Records an assignment. Returns `false` if it was already known.
    pub(super) fn add_assignment(&mut self, worker: &WorkerName, task: &TaskName) -> bool {
        let assigned = &mut self.workers.entry(Arc::clone(worker)).or_default().assigned;
        if assigned.contains_key(task) {
            return false;
        }
        assigned.insert(Arc::clone(task), TaskAssignmentLiveness::Live);
        self.holders.entry(Arc::clone(task)).or_default().push(Arc::clone(worker));
        self.unschedule(task);
        true
    }

    pub(super) fn remove_assignment(&mut self, worker: &WorkerName, task: &TaskName) {
        if let Some(entry) = self.workers.get_mut(worker) {
            entry.assigned.remove(task);
        }
        if let Some(holders) = self.holders.get_mut(task) {
            holders.retain(|holder| holder != worker);
            if holders.is_empty() {
                self.holders.remove(task);
            }
        }
    }

    pub(super) fn make_ready(&mut self, task: &TaskName) {
        if let Some(entry) = self.tasks.get_mut(task) {
            entry.is_ready = true;
            self.ready.insert(&entry.kind, entry.risk, entry.rank.clone(), entry.ready_since);
        }
    }

    fn set_timer(&mut self, task: &TaskName, at: Instant) {
        if let Some(entry) = self.tasks.get_mut(task) {
            entry.timer = Some(at);
            self.timers.insert((at, Arc::clone(task)));
        }
    }

    /// Removes a task from the ready queues, the timers and the repairs.
    fn unschedule(&mut self, task: &TaskName) {
        self.repairs.remove(task);
        let Some(entry) = self.tasks.get_mut(task) else { return };
        if std::mem::take(&mut entry.is_ready) {
            self.ready.remove(&entry.kind, entry.risk, &entry.rank);
        }
        if let Some(at) = entry.timer.take() {
            self.timers.remove(&(at, Arc::clone(task)));
        }
    }

    pub(super) fn next_timer(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Makes the tasks whose delay is over ready, and marks expired results as stale.
    pub(super) fn fire_timers(&mut self, now: Instant) {
        while self.next_timer().is_some_and(|at| at <= now)
            && let Some((at, task)) = self.timers.pop_first()
            && let Some(entry) = self.tasks.get_mut(&task)
        {
            (entry.timer, entry.ready_since) = (None, at);
            if entry.is_finished {
                self.mark_stale(task);
            } else {
                self.make_ready(&task);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rereading_a_task_resets_its_age_only_if_it_has_changed() {
        let mut cluster = MasterSchedulingState::new(MasterWorkerPaths::new("/"), Duration::ZERO);
        let task = TaskName::from("task");
        let mut read = |version, now| {
            let read =
                FetchedTaskZnode { data: "kind".into(), stat: Stat { version, ..Stat::default() }, status: None };
            cluster.on_task_read(&task, Some(read), now, None);
            cluster.tasks[&task].ready_since
        };
        let start = Instant::now();
        let later = start + Duration::from_hours(1);
        assert_eq!(read(0, start), start);
        assert_eq!(read(0, later), start);
        assert_eq!(read(1, later), later);
    }
}
