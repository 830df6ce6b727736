//! The master's cached view of the cluster. A directory is reread only after its watch fires.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all, try_join3};
use menagerie_core::client::{Client, Error};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::paths::ClusterPaths;
use super::record::{TaskRecord, WorkerRecord};
use super::scheduler::{AssignmentChange, PendingTask, WorkerLoad};
use crate::common::error::is_session_over;
use crate::common::retry::{await_or_retry, until_answered};
use crate::watch::directory::CachedChildList;

/// How long the master skips a worker after a write to its assignment directory is rejected.
///
/// No watch fires when an ACL or a quota changes, so the master has to retry.
const WORKER_BACKOFF: Duration = Duration::from_secs(1);

/// The tasks, workers and assignments of a cluster, as last read by the master.
#[derive(Debug)]
pub(super) struct ClusterView {
    client: Client,
    cluster_paths: ClusterPaths,
    tasks: CachedChildList,
    workers: CachedChildList,
    assign: CachedChildList,
    records: BTreeMap<String, WorkerRecord>,
    assignment_dirs: BTreeMap<String, CachedChildList>,
    /// The workers that are being skipped after a rejected write, with the end of each backoff.
    backoff_until: BTreeMap<String, Instant>,
    task_states: BTreeMap<String, CachedTaskState>,
    /// The unreadable tasks that have already been logged.
    unreadable: BTreeSet<String>,
}

/// The last known state of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
enum CachedTaskState {
    /// The task is waiting to be assigned.
    Waiting { kind: String },
    /// The task was seen in an assignment directory. Its state must be reread when the assignment disappears. The kind
    /// is read only when needed.
    Assigned { kind: Option<String> },
    /// The task has a status znode and is waiting to be collected.
    Done,
}

impl ClusterView {
    pub(super) fn new(client: Client, cluster_paths: ClusterPaths) -> Self {
        ClusterView {
            tasks: CachedChildList::new(cluster_paths.tasks()),
            workers: CachedChildList::new(cluster_paths.workers()),
            assign: CachedChildList::new(cluster_paths.assign()),
            records: BTreeMap::new(),
            assignment_dirs: BTreeMap::new(),
            backoff_until: BTreeMap::new(),
            task_states: BTreeMap::new(),
            unreadable: BTreeSet::new(),
            client,
            cluster_paths,
        }
    }

    /// Rereads the parts of the cluster that may have changed.
    pub(super) async fn refresh(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        self.backoff_until.retain(|_, until| *until > now);
        let client = &self.client;
        let (_, workers_read, _) =
            try_join3(self.tasks.refresh(client), self.workers.refresh(client), self.assign.refresh(client)).await?;
        if workers_read {
            self.read_records().await?;
        }
        self.refresh_assignment_dirs().await?;
        self.refresh_task_states().await
    }

    /// Waits until a watch set by [`ClusterView::refresh`] fires or a worker's backoff ends.
    pub(super) async fn changed(&mut self) {
        let backoff_end = self.backoff_until.values().min().copied();
        let changed = poll_fn(|context| self.poll_changed(context));
        match backoff_end {
            Some(backoff_end) => drop(timeout_at(backoff_end, changed).await),
            None => changed.await,
        }
    }

    fn poll_changed(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let directories =
            [&mut self.tasks, &mut self.workers, &mut self.assign].into_iter().chain(self.assignment_dirs.values_mut());
        // Poll every directory without short-circuiting, so that each one registers the waker.
        let changed =
            directories.filter_map(|directory| directory.poll_changed(context).is_ready().then_some(())).count();
        if changed > 0 { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Returns the names of the registered workers.
    pub(super) fn workers(&self) -> BTreeSet<String> {
        self.records.keys().cloned().collect()
    }

    /// Returns the number of tasks assigned to `worker`.
    pub(super) fn load(&self, worker: &str) -> usize {
        self.assignment_dirs.get(worker).map_or(0, |dir| dir.names().len())
    }

    /// Returns the workers that have an assignment directory and are not in backoff.
    pub(super) fn available_workers(&self) -> Vec<WorkerLoad> {
        let to_load = |(name, record): (&String, &WorkerRecord)| {
            let load = self.assignment_dirs.get(name)?.names().len();
            Some(WorkerLoad { name: name.clone(), record: record.clone(), load })
        };
        self.records.iter().filter(|(name, _)| !self.backoff_until.contains_key(*name)).filter_map(to_load).collect()
    }

    /// Returns the tasks that need a worker: first the tasks of dead workers, then the unassigned tasks, each group in
    /// sequence order.
    pub(super) fn waiting(&self) -> Vec<PendingTask> {
        let orphans = self.orphans().filter_map(|(worker, task)| match self.task_states.get(task) {
            Some(CachedTaskState::Assigned { kind: Some(kind) }) => {
                Some(PendingTask { task: task.clone(), kind: kind.clone(), orphan_of: Some(worker.clone()) })
            }
            _ => None,
        });
        let fresh = self.task_states.iter().filter_map(|(task, known)| match known {
            CachedTaskState::Waiting { kind } => {
                Some(PendingTask { task: task.clone(), kind: kind.clone(), orphan_of: None })
            }
            _ => None,
        });
        orphans.chain(fresh).collect()
    }

    /// Returns the cleanup for departed workers: deleting their assignments of tasks that no longer exist, and their
    /// empty assignment directories.
    pub(super) fn cleanup_changes(&self) -> Vec<AssignmentChange> {
        let stale = self.orphans().filter(|(_, task)| !self.tasks.contains(task));
        let delete_assignments =
            stale.map(|(worker, task)| AssignmentChange::DeleteAssignment { task: task.clone(), from: worker.clone() });
        let empty = self.abandoned_dirs().filter(|(_, dir)| dir.names().is_empty());
        let delete_dirs = empty.map(|(worker, _)| AssignmentChange::DeleteAssignmentDir { worker: worker.clone() });
        delete_assignments.chain(delete_dirs).collect()
    }

    /// Records a successful change in the view, without waiting for its watch to fire.
    pub(super) fn record_applied(&mut self, change: &AssignmentChange) {
        let (AssignmentChange::Assign { task, to } | AssignmentChange::Reassign { task, to, .. }) = change else {
            return;
        };
        if let Some(dir) = self.assignment_dirs.get_mut(to) {
            dir.insert(task);
        }
        self.task_states.insert(task.clone(), CachedTaskState::Assigned { kind: None });
    }

    /// Makes the next [`ClusterView::refresh`] reread everything, after `change` failed.
    ///
    /// All assignment directories must be reread together. Otherwise a task that moved between two of them could appear
    /// in neither and be assigned to a third worker.
    pub(super) fn invalidate(&mut self, change: &AssignmentChange) {
        if let AssignmentChange::Assign { task, .. } | AssignmentChange::Reassign { task, .. } = change {
            self.task_states.remove(task);
        }
        let directories =
            [&mut self.tasks, &mut self.workers, &mut self.assign].into_iter().chain(self.assignment_dirs.values_mut());
        directories.for_each(CachedChildList::invalidate);
    }

    /// Starts a backoff during which the master does not write to the worker's assignment directory.
    pub(super) fn back_off(&mut self, worker: &str) {
        self.backoff_until.insert(worker.to_owned(), Instant::now() + WORKER_BACKOFF);
    }

    /// Returns the assignment directories of unregistered workers that are not in backoff.
    fn abandoned_dirs(&self) -> impl Iterator<Item = (&String, &CachedChildList)> {
        self.assignment_dirs
            .iter()
            .filter(|(worker, _)| !self.records.contains_key(*worker) && !self.backoff_until.contains_key(*worker))
    }

    /// Returns the assignments of unregistered workers as `(worker, task)` pairs.
    fn orphans(&self) -> impl Iterator<Item = (&String, &String)> {
        self.abandoned_dirs().flat_map(|(worker, dir)| dir.names().iter().map(move |task| (worker, task)))
    }

    async fn read_records(&mut self) -> Result<(), Error> {
        let reads: Vec<_> = self
            .workers
            .names()
            .iter()
            .map(|worker| (worker, self.cluster_paths.worker(worker)))
            .map(|(worker, path)| (worker, self.client.get_data(&path), path))
            .collect();
        let mut records = BTreeMap::new();
        for (worker, read, path) in reads {
            match await_or_retry(read, || self.client.get_data(&path)).await {
                Ok((data, _)) => {
                    records.insert(worker.clone(), WorkerRecord::decode(&data));
                }
                Err(error) if error.is_no_node() => {}
                Err(error) if is_session_over(&error) => return Err(error),
                // The worker is alive and keeps its tasks, but its capacity is unknown, so it gets no new ones.
                Err(error) => {
                    warn!(worker, %error, "cannot read worker znode; assigning no new tasks to it");
                    records.insert(worker.clone(), WorkerRecord { slots: 0, kinds: None });
                }
            }
        }
        self.records = records;
        Ok(())
    }

    async fn refresh_assignment_dirs(&mut self) -> Result<(), Error> {
        self.assignment_dirs.retain(|worker, _| self.assign.contains(worker));
        for worker in self.assign.names() {
            let dir = || CachedChildList::new(self.cluster_paths.assignment_dir(worker));
            self.assignment_dirs.entry(worker.clone()).or_insert_with(dir);
        }
        let client = &self.client;
        let refreshes = self.assignment_dirs.iter_mut().map(async |(worker, dir)| match dir.refresh(client).await {
            Err(error) if error.is_no_node() => Ok(Some(worker.clone())),
            outcome => outcome.map(|_| None),
        });
        let gone: Vec<_> = try_join_all(refreshes).await?.into_iter().flatten().collect();
        for worker in gone {
            self.assignment_dirs.remove(&worker);
        }
        Ok(())
    }

    /// Updates the state of every task, reading from the server where the state is unknown.
    async fn refresh_task_states(&mut self) -> Result<(), Error> {
        let assigned: BTreeSet<&String> = self.assignment_dirs.values().flat_map(CachedChildList::names).collect();
        self.task_states.retain(|task, _| self.tasks.contains(task));
        self.unreadable.retain(|task| self.tasks.contains(task));
        let mut unknown = Vec::new();
        for task in self.tasks.names() {
            match (self.task_states.get(task), assigned.contains(task)) {
                (Some(CachedTaskState::Assigned { .. }), true)
                | (Some(CachedTaskState::Waiting { .. } | CachedTaskState::Done), false) => {}
                (_, true) => {
                    self.task_states.insert(task.clone(), CachedTaskState::Assigned { kind: None });
                }
                (_, false) => unknown.push(task.clone()),
            }
        }
        self.classify_unassigned(unknown).await?;
        let needs_kind =
            |task: &&String| self.task_states.get(*task) == Some(&CachedTaskState::Assigned { kind: None });
        let orphans: Vec<_> = self.orphans().map(|(_, task)| task).filter(needs_kind).cloned().collect();
        for (task, kind) in self.read_kinds(orphans).await? {
            self.task_states.insert(task, CachedTaskState::Assigned { kind: Some(kind) });
        }
        Ok(())
    }

    /// Reads whether each of these unassigned tasks is finished or waiting.
    async fn classify_unassigned(&mut self, tasks: Vec<String>) -> Result<(), Error> {
        let statuses: Vec<_> = tasks
            .into_iter()
            .map(|task| (self.cluster_paths.status(&task), task))
            .map(|(path, task)| (self.client.exists(&path), path, task))
            .collect();
        let mut waiting = Vec::new();
        for (read, path, task) in statuses {
            if await_or_retry(read, || self.client.exists(&path)).await?.is_some() {
                self.task_states.insert(task, CachedTaskState::Done);
            } else {
                waiting.push(task);
            }
        }
        for (task, kind) in self.read_kinds(waiting).await? {
            self.task_states.insert(task, CachedTaskState::Waiting { kind });
        }
        Ok(())
    }

    /// Reads the kind of each task. Omits deleted and unreadable tasks; unreadable ones are retried by the next
    /// refresh.
    async fn read_kinds(&mut self, tasks: Vec<String>) -> Result<Vec<(String, String)>, Error> {
        let (client, cluster_paths) = (&self.client, &self.cluster_paths);
        let reads = tasks.into_iter().map(async |task| {
            let path = cluster_paths.task(&task);
            (until_answered(|| client.get_data(&path)).await, task)
        });
        let mut kinds = Vec::new();
        for (read, task) in join_all(reads).await {
            match read {
                Ok((data, _)) => kinds.push((task, TaskRecord::decode(&data).kind)),
                Err(error) if error.is_no_node() => {}
                Err(error) if is_session_over(&error) => return Err(error),
                Err(error) => {
                    if self.unreadable.insert(task.clone()) {
                        warn!(task, %error, "cannot read task znode; skipping the task");
                    }
                }
            }
        }
        Ok(kinds)
    }
}
