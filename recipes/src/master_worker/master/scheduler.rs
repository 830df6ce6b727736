//! The loop of an elected master: apply events, read stale znodes, and write one multi of changes.
//!
//! The loop runs one batch of requests at a time. Each batch covers the changes that accumulated during the previous
//! one, so batches grow with the load and an idle cluster has no added delay.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use menagerie_core::client::{Error, Version, WatchedEventKind};
use menagerie_core::wire::{ErrorCode, Stat, Zxid};
use tokio::time::{Instant, timeout_at};
use tracing::{debug, info, warn};

use super::cluster::{
    FetchedTaskZnode, MasterSchedulingState, PerWorkerSchedulingState, TaskAssignmentLiveness, TaskCleanupWrite,
};
use super::dispatch::TaskAssignmentBatch;
use super::feed::MasterWatchFeed;
use super::ready::{TaskName, WorkerName};
use super::term::MasterTerm;
use super::unhandled::TaskKindsWithoutWorker;
use crate::common::error::is_session_over;
use crate::common::retry::{children_or_empty, if_exists, until_answered};
use crate::master_worker::batch::{
    MAX_READ_ITEMS, MasterWorkerMultiOp, MasterWorkerMultiOutcome, SizeLimitedMultiWriter, ZnodeBatchReader,
    ZnodeReadResult, is_conflict,
};
use crate::master_worker::event::{MasterEvent, MasterWorkerEventCallback};
use crate::master_worker::hidden_children::ChildCountCheckTimer;
use crate::master_worker::record::{TaskRecord, WorkerRegistrationData};
use crate::master_worker::transition::{is_finished, is_obsolete, repair_id};

/// The interval between metric reports, and between retries of requests that an ACL or a quota has rejected. The
/// retries need a timer, because no watch fires when an ACL or a quota changes.
const TICK: Duration = Duration::from_secs(1);
/// How often the master lists the workers, to find any that no watch event has reported.
const WORKER_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The number of times that one task's repair may conflict before it is deferred.
const MAX_REPAIR_CONFLICTS: u32 = 3;

/// The index of the task's version check among the operations of an assignment.
const CHECK_TASK_OP: usize = 1;

/// A marker for a failed fencing check, which means that this process is no longer the master.
pub(super) struct MasterDeposed;

/// The main loop of the elected master. It keeps a copy of the cluster's state up to date, assigns ready tasks to
/// workers, and cleans up obsolete assignments and expired tasks.
pub(super) struct MasterTaskScheduler<'a> {
    term: &'a MasterTerm,
    listener: &'a MasterWorkerEventCallback<MasterEvent>,
    feed: MasterWatchFeed,
    cluster: MasterSchedulingState,
    reader: ZnodeBatchReader,
    writer: SizeLimitedMultiWriter,
    needs_listing: bool,
    hidden_tasks: ChildCountCheckTimer,
    /// The czxid of `/tasks`. If it changes, the directory was recreated, and a known name may belong to a new task.
    tasks_czxid: Option<Zxid>,
    /// The tasks whose last read or write was rejected by an ACL or a quota. The master reads them again at the next
    /// tick at which it has no repairs (writes that end an assignment or delete an expired task) left to send.
    deferred: BTreeSet<TaskName>,
    /// The deferred tasks that were retried last. Their errors have already been logged.
    retried: BTreeSet<TaskName>,
    /// The workers to read again at every tick, because their registration, inbox or an assignment was unreadable.
    unreadable_workers: BTreeSet<WorkerName>,
    /// Whether the last multi failed on a repair that had to be deferred, for example because of an ACL, a quota or
    /// repeated conflicts. If so, the next multi prefers other work. A repair is a write that ends an assignment or
    /// deletes an expired task.
    was_repair_denied: bool,
    /// Whether the removal of an inbox was denied, and none has succeeded since. The delete permission belongs to
    /// `/assign`, so the other removals would fail too. They then back off together, and other work goes first.
    is_inbox_removal_denied: bool,
    /// How often each task's repair has conflicted with the znodes. Each tick removes the settled tasks.
    repair_conflicts: BTreeMap<TaskName, u32>,
    /// The task whose repair was too large and has been replaced by a smaller one. The next multi sends that repair,
    /// before any listing: the server closes the connection on an oversized request, and the listing after a reconnect
    /// would rebuild the repair at its full size.
    shrunk_repair: Option<TaskName>,
    unhandled: TaskKindsWithoutWorker,
    next_tick: Instant,
    next_worker_check: Instant,
    turn: u64,
}

/// One change that the master includes in its next multi: a task's cleanup write (`Repair`), a new assignment, or the
/// removal of a worker's inbox.
enum PlannedMasterWrite {
    Repair(TaskName),
    Assign { worker: WorkerName, task: TaskName, ops: [MasterWorkerMultiOp; 3] },
    RemoveInbox { worker: WorkerName, ops: [MasterWorkerMultiOp; 1] },
}

impl<'a> MasterTaskScheduler<'a> {
    pub(super) async fn run(
        term: &'a MasterTerm,
        listener: &'a MasterWorkerEventCallback<MasterEvent>,
        result_ttl: Duration,
    ) -> Result<MasterDeposed, Error> {
        let paths = &term.paths;
        let mut scheduler = MasterTaskScheduler {
            term,
            listener,
            feed: MasterWatchFeed::start(&term.client, [&paths.assign, &paths.workers, &paths.tasks]).await?,
            cluster: MasterSchedulingState::new(Arc::clone(paths), result_ttl),
            reader: ZnodeBatchReader::new(),
            writer: SizeLimitedMultiWriter::new(),
            needs_listing: true,
            hidden_tasks: ChildCountCheckTimer::new(),
            tasks_czxid: None,
            deferred: BTreeSet::new(),
            retried: BTreeSet::new(),
            unreadable_workers: BTreeSet::new(),
            was_repair_denied: false,
            is_inbox_removal_denied: false,
            repair_conflicts: BTreeMap::new(),
            shrunk_repair: None,
            unhandled: TaskKindsWithoutWorker::default(),
            next_tick: Instant::now() + TICK,
            next_worker_check: Instant::now() + WORKER_CHECK_INTERVAL,
            turn: 0,
        };
        loop {
            if let Some(deposed) = scheduler.step().await? {
                return Ok(deposed);
            }
        }
    }

    async fn step(&mut self) -> Result<Option<MasterDeposed>, Error> {
        if let Some(task) = self.shrunk_repair.clone() {
            return self.write(vec![PlannedMasterWrite::Repair(task)]).await;
        }
        self.apply_events();
        if self.needs_listing {
            self.list().await?;
        }
        self.fire_timers();
        self.find_hidden_workers().await;
        while let Some(worker) = self.cluster.stale_workers.pop_first() {
            self.read_worker(&worker).await?;
        }
        // After a reconnect, every known task must be read again, because events may have been missed. Read only one
        // batch of them per step, so that tasks continue to be assigned meanwhile.
        self.cluster.mark_unverified_stale(MAX_READ_ITEMS);
        self.read_tasks().await?;
        self.apply_events();
        if self.needs_listing {
            return Ok(None);
        }
        let changes = self.plan();
        if !changes.is_empty() {
            return self.write(changes).await;
        }
        let MasterSchedulingState { stale_tasks, unverified_tasks, stale_workers, .. } = &self.cluster;
        if stale_tasks.is_empty() && unverified_tasks.is_empty() && stale_workers.is_empty() {
            let MasterTerm { client, paths, .. } = self.term;
            self.needs_listing =
                self.hidden_tasks.finds_mismatch(client, &paths.tasks, &self.cluster.tasks, &self.deferred).await;
            if !self.needs_listing {
                self.wait().await;
            }
        }
        Ok(None)
    }

    /// If the check is due, looks for workers that joined or left without an event, because their znodes were
    /// unreadable.
    async fn find_hidden_workers(&mut self) {
        let MasterTerm { client, paths, .. } = self.term;
        if self.next_worker_check > Instant::now() {
            return;
        }
        self.next_worker_check = Instant::now() + WORKER_CHECK_INTERVAL;
        // Ignore errors: the next check repeats the listing, and the watch reports the end of the session.
        let Ok(listed) = children_or_empty(client, &paths.workers).await else { return };
        let listed: BTreeSet<_> = listed.into_iter().map(WorkerName::from).collect();
        let known = &self.cluster.workers;
        let joined = listed.iter().filter(|name| !known.contains_key(*name));
        let left = known.iter().filter(|(name, worker)| worker.registration.is_some() && !listed.contains(*name));
        self.cluster.stale_workers.extend(joined.chain(left.map(|(name, _)| name)).cloned());
    }

    fn apply_events(&mut self) {
        let paths = &self.term.paths;
        for event in self.feed.take() {
            self.hidden_tasks.on_event(event.kind);
            match event.kind {
                WatchedEventKind::NodeDeleted
                    if [&paths.tasks, &paths.workers, &paths.assign].contains(&&event.path) =>
                {
                    self.needs_listing = true;
                }
                WatchedEventKind::NodeCreated | WatchedEventKind::NodeDeleted | WatchedEventKind::NodeDataChanged => {
                    self.cluster.on_event(event.kind, &event.path);
                }
                // Events were missed, or the session has ended, which the listing then reports.
                _ => self.needs_listing = true,
            }
        }
        self.cluster.settle(Instant::now());
    }

    fn fire_timers(&mut self) {
        let now = Instant::now();
        self.cluster.fire_timers(now);
        if self.next_tick <= now {
            self.next_tick = now + TICK;
            self.cluster.ready.report(now);
            let MasterSchedulingState { stale_tasks, repairs, .. } = &self.cluster;
            self.repair_conflicts.retain(|task, _| stale_tasks.contains(task) || repairs.contains_key(task));
            for kind in self.unhandled.due(&self.cluster, now) {
                warn!(%kind, "tasks are waiting, but no worker handles their kind; start a worker with a handler");
            }
            // Retry the tasks whose requests were denied only when no repairs (writes that end an assignment or delete
            // an expired task) are pending. Repairs are sent in task name order, so retries that take longer than a
            // tick would otherwise starve the repairs of tasks with later names.
            if self.cluster.repairs.is_empty() {
                self.retried = std::mem::take(&mut self.deferred);
                for task in &self.retried {
                    self.cluster.mark_stale(Arc::clone(task));
                }
            }
            self.cluster.stale_workers.extend(self.unreadable_workers.iter().cloned());
            for worker in self.cluster.workers.values_mut() {
                worker.backoff_until.take_if(|until| *until <= now);
            }
        }
    }

    async fn wait(&self) {
        let is_backing_off = self.cluster.workers.values().any(|worker| worker.backoff_until.is_some());
        let has_retries = !self.deferred.is_empty() || !self.unreadable_workers.is_empty();
        let needs_tick = is_backing_off || has_retries || !self.cluster.ready.is_idle();
        let timers = needs_tick.then_some(self.next_tick).into_iter().chain(self.cluster.next_timer());
        let next_check = self.hidden_tasks.due.min(self.next_worker_check);
        timeout_at(timers.fold(next_check, Instant::min), self.feed.changed()).await.unwrap_or(());
    }

    /// Lists the tasks, workers and inboxes. Runs after the election, and whenever the cached state may be incomplete.
    async fn list(&mut self) -> Result<(), Error> {
        let MasterTerm { client, paths, .. } = self.term;
        debug!("listing all tasks and workers");
        // After a reconnect, the new server may not have applied this master's earlier writes yet.
        until_answered(|| client.sync(&paths.assign)).await?;
        // Apply the buffered events before clearing `needs_listing`. A `Resynced` event (events were missed) among them
        // would otherwise cause a second, redundant listing.
        self.apply_events();
        self.needs_listing = false;
        let (tasks, stat) = until_answered(|| client.get_children_with_stat(&paths.tasks)).await?;
        if self.tasks_czxid.replace(stat.czxid) != Some(stat.czxid) {
            self.cluster.on_task_listing(Vec::new());
        }
        self.cluster.on_task_listing(tasks);
        self.cluster.stale_workers.extend(self.cluster.workers.keys().cloned());
        for directory in [&paths.workers, &paths.assign] {
            let names = until_answered(|| client.get_children(directory)).await?;
            self.cluster.stale_workers.extend(names.into_iter().map(WorkerName::from));
        }
        Ok(())
    }

    async fn read_worker(&mut self, worker: &WorkerName) -> Result<(), Error> {
        let MasterTerm { client, paths, .. } = self.term;
        let was_unreadable = self.unreadable_workers.remove(worker);
        let registration = match if_exists(|| client.get_data(&paths.worker(worker))).await {
            Ok(read) => read.map(|(data, stat)| (WorkerRegistrationData::decode(&data), stat)),
            Err(error) if is_session_over(&error) => return Err(error),
            // The worker is alive and keeps its tasks, but its capacity and its kinds are unknown.
            Err(error) => {
                if !was_unreadable {
                    warn!(%worker, %error, "cannot read worker znode; assigning no new tasks to it");
                }
                self.unreadable_workers.insert(Arc::clone(worker));
                let kinds = Some(BTreeSet::new());
                Some((WorkerRegistrationData { slots: 0, prefetch: 0, kinds, is_draining: false }, Stat::default()))
            }
        };
        let registered = registration.as_ref().map(|(_, stat)| stat.czxid);
        let inbox = match self.read_inbox(worker, registered, was_unreadable).await {
            Err(error) if error.code() == Some(ErrorCode::NoAuth) => {
                if !was_unreadable {
                    warn!(%worker, %error, "cannot read the worker's inbox; assigning no tasks to it");
                }
                self.suspend_worker(worker);
                return Ok(());
            }
            inbox => inbox?,
        };
        let known = self.cluster.workers.get(worker).and_then(|entry| entry.registration.as_ref());
        let known_czxid = known.map(|(_, stat)| stat.czxid);
        // An unreadable registration has the czxid zero, which cannot show that the worker was replaced.
        let has_changed = if [known_czxid, registered].contains(&Some(Zxid::ZERO)) {
            known.is_some() != registered.is_some()
        } else {
            known_czxid != registered
        };
        if has_changed {
            if known.is_some() {
                let assignments = inbox.iter().flat_map(BTreeMap::values);
                let orphans = assignments.filter(|held| **held != TaskAssignmentLiveness::Live).count();
                info!(%worker, orphans, "worker left");
                self.listener.emit(MasterEvent::WorkerLeft { worker: worker.to_string(), orphans });
            }
            if registered.is_some() {
                self.listener.emit(MasterEvent::WorkerJoined { worker: worker.to_string() });
            }
        }
        self.cluster.on_worker_read(worker, registration, inbox);
        Ok(())
    }

    /// Gives a worker no tasks and keeps its inbox, until a read of the inbox succeeds.
    ///
    /// The worker keeps the assignments that this master knows. Any others are invisible, so their tasks are assigned
    /// again. That is better than stopping, because every standby master would stop for the same reason.
    fn suspend_worker(&mut self, worker: &WorkerName) {
        self.unreadable_workers.insert(Arc::clone(worker));
        if let Some(entry) = self.cluster.workers.get_mut(worker) {
            entry.has_inbox = false;
        }
    }

    /// Reads a worker's assignments. `registered` is the czxid of its registration, if it has one.
    ///
    /// An unreadable assignment counts as live, so its task stays with the worker until a later read succeeds. It is
    /// logged unless the previous read of this worker was denied too (`was_unreadable`).
    async fn read_inbox(
        &mut self,
        worker: &WorkerName,
        registered: Option<Zxid>,
        was_unreadable: bool,
    ) -> Result<Option<BTreeMap<TaskName, TaskAssignmentLiveness>>, Error> {
        let MasterTerm { client, paths, .. } = self.term;
        let listing = if_exists(|| client.get_children_with_stat(&paths.inbox(worker))).await?;
        let Some((tasks, inbox)) = listing else { return Ok(None) };
        let assignments: Vec<_> = tasks.iter().map(|task| paths.assignment(worker, task)).collect();
        let (mut created, mut unreadable) = (Vec::new(), Vec::new());
        for (task, read) in tasks.into_iter().zip(self.reader.read_all(client, &assignments).await?) {
            match read {
                Err(error) if error.code() == Some(ErrorCode::NoAuth) => {
                    if !was_unreadable {
                        warn!(%worker, task, %error, "cannot read assignment znode; leaving the task with its worker");
                    }
                    self.unreadable_workers.insert(Arc::clone(worker));
                    unreadable.push((TaskName::from(task), TaskAssignmentLiveness::Live));
                }
                read => created.extend(read?.map(|(_, stat)| (TaskName::from(task), stat.czxid))),
            }
        }
        // An assignment that is older than the registration was made for an earlier worker of the same name.
        let is_orphaned = |czxid: Zxid| registered.is_none_or(|registered| czxid < registered);
        let orphans = created.iter().filter(|(_, czxid)| is_orphaned(*czxid)).count();
        let holding = |czxid: Zxid| {
            let was_alone = orphans == 1 && unreadable.is_empty() && inbox.mzxid <= czxid;
            if is_orphaned(czxid) {
                TaskAssignmentLiveness::Orphaned { was_alone, czxid }
            } else {
                TaskAssignmentLiveness::Live
            }
        };
        let readable = created.into_iter().map(|(task, czxid)| (task, holding(czxid)));
        Ok(Some(readable.chain(unreadable.iter().cloned()).collect()))
    }

    /// Reads all stale tasks, so that the next assignments respect their priorities.
    async fn read_tasks(&mut self) -> Result<(), Error> {
        let MasterTerm { client, paths, clock, .. } = self.term;
        while !self.cluster.stale_tasks.is_empty() {
            let tasks: Vec<_> = self.cluster.stale_tasks.iter().take(MAX_READ_ITEMS).cloned().collect();
            let task_paths: Vec<_> = tasks.iter().map(|task| paths.task(task)).collect();
            let reads = self.reader.read_some(client, &task_paths).await?;
            let repairs: Vec<_> =
                tasks.iter().zip(reads).map(|(task, read)| repair_id(client, paths, task, read)).collect();
            let reads = join_all(repairs).await;
            let finished = tasks.iter().zip(&reads).filter(|(_, read)| has_finished(read));
            let status_paths: Vec<_> = finished.map(|(task, _)| paths.status(task)).collect();
            let mut statuses = self.reader.read_all(client, &status_paths).await?.into_iter();
            let mut server_ms = clock.now_ms(client);
            if server_ms.is_none() && reads.iter().any(depends_on_clock) {
                server_ms = Some(self.term.server_ms().await?);
            }
            let now = Instant::now();
            for (task, read) in tasks.iter().zip(reads) {
                self.cluster.stale_tasks.remove(task);
                let status = if has_finished(&read) { statuses.next().unwrap_or(Ok(None)) } else { Ok(None) };
                match (read, status) {
                    (Ok(read), Ok(status)) => {
                        let status = status.map(|(_, stat)| stat);
                        let read = read.map(|(data, stat)| FetchedTaskZnode { data, stat, status });
                        self.cluster.on_task_read(task, read, now, server_ms);
                    }
                    (Err(error), _) | (_, Err(error)) => self.defer(task, &error),
                }
            }
        }
        Ok(())
    }

    fn defer(&mut self, task: &TaskName, error: &Error) {
        if !self.retried.contains(task) {
            warn!(%task, %error, "server rejected a request for a task; skipping the task and retrying it later");
        }
        self.deferred.insert(Arc::clone(task));
    }

    /// Chooses the changes for one multi. Repairs get at most half of its items and the inboxes of departed workers a
    /// quarter, rounded up, so that they cannot delay all assignments. A denied repair fails its whole multi, so the
    /// next one has no repairs if there is other work.
    fn plan(&mut self) -> Vec<PlannedMasterWrite> {
        if std::mem::take(&mut self.was_repair_denied) {
            let changes = self.plan_with_repairs(0);
            if !changes.is_empty() {
                return changes;
            }
        }
        let changes = self.plan_with_repairs(self.writer.max_items().div_ceil(2));
        if changes.is_empty() && self.is_inbox_removal_denied { self.plan_inbox_removals() } else { changes }
    }

    fn plan_with_repairs(&mut self, max_repairs: usize) -> Vec<PlannedMasterWrite> {
        let (paths, now, limit) = (&self.term.paths, Instant::now(), self.writer.max_items());
        let repairs = self.cluster.repairs.keys().take(max_repairs);
        let mut changes: Vec<_> = repairs.cloned().map(PlannedMasterWrite::Repair).collect();
        if !self.is_inbox_removal_denied {
            changes.extend(self.plan_inbox_removals());
        }
        let limit = limit.saturating_sub(changes.len());
        for (worker, task) in TaskAssignmentBatch::plan(&mut self.cluster, &mut self.turn, now, limit) {
            let registration = self.cluster.workers.get(&worker).and_then(|entry| entry.registration.as_ref());
            let worker_version = registration.map_or(0, |(_, stat)| stat.version);
            let task_version = self.cluster.tasks.get(&task).map_or(0, |entry| entry.version);
            let ops = [
                MasterWorkerMultiOp::Check(paths.worker(&worker), Version::Is(worker_version)),
                MasterWorkerMultiOp::Check(paths.task(&task), Version::Is(task_version)),
                MasterWorkerMultiOp::Create(paths.assignment(&worker, &task), Bytes::new()),
            ];
            changes.push(PlannedMasterWrite::Assign { worker, task, ops });
        }
        changes
    }

    fn plan_inbox_removals(&self) -> Vec<PlannedMasterWrite> {
        let departed = self.cluster.workers.iter().filter(|(name, worker)| {
            is_departed(worker) && worker.backoff_until.is_none() && !self.cluster.stale_workers.contains(*name)
        });
        let removals = departed.map(|(worker, _)| PlannedMasterWrite::RemoveInbox {
            worker: Arc::clone(worker),
            ops: [MasterWorkerMultiOp::Delete(self.term.paths.inbox(worker))],
        });
        // Every worker of a rejected multi is read again, so after a denial, try only one.
        let limit = if self.is_inbox_removal_denied { 1 } else { self.writer.max_items().div_ceil(4) };
        removals.take(limit).collect()
    }

    async fn write(&mut self, changes: Vec<PlannedMasterWrite>) -> Result<Option<MasterDeposed>, Error> {
        let repairs = &self.cluster.repairs;
        let batch = self.writer.fit(changes.iter().map(|change| match change {
            PlannedMasterWrite::Repair(task) => repairs.get(task).map_or(&[][..], TaskCleanupWrite::ops),
            PlannedMasterWrite::Assign { ops, .. } => &ops[..],
            PlannedMasterWrite::RemoveInbox { ops, .. } => &ops[..],
        }));
        let sent = batch.len();
        let outcome = self.writer.commit(&self.term.client, &self.term.fence(), &batch).await?;
        if !matches!(outcome, MasterWorkerMultiOutcome::Retry) {
            self.shrunk_repair = None;
        }
        let committed = if matches!(outcome, MasterWorkerMultiOutcome::Committed(_)) { sent } else { 0 };
        for (index, change) in changes.iter().enumerate() {
            match change {
                PlannedMasterWrite::Repair(task) if index < committed => {
                    if let Some(TaskCleanupWrite::EndAssignment(transition)) = self.cluster.repairs.remove(task) {
                        transition.report();
                    }
                }
                PlannedMasterWrite::Assign { worker, task, .. } if index >= committed => {
                    self.cluster.remove_assignment(worker, task);
                    self.cluster.make_ready(task);
                    if matches!(outcome, MasterWorkerMultiOutcome::Unknown(_)) {
                        // The reply was lost, so the assignment may have been created, and the worker may even have
                        // finished the task. Read the task again before assigning it.
                        self.cluster.mark_stale(Arc::clone(task));
                    }
                }
                PlannedMasterWrite::RemoveInbox { worker, .. } if index < sent => {
                    self.is_inbox_removal_denied &= index >= committed;
                    self.cluster.stale_workers.extend([Arc::clone(worker)]);
                }
                _ => {}
            }
        }
        match outcome {
            MasterWorkerMultiOutcome::Committed(_) => self.confirm_repairs(&changes[..committed]),
            MasterWorkerMultiOutcome::Retry => {}
            MasterWorkerMultiOutcome::PrefixRejected { .. } => return Ok(Some(MasterDeposed)),
            MasterWorkerMultiOutcome::Unknown(_) => self.needs_listing = true,
            MasterWorkerMultiOutcome::Rejected { item, op, error } => {
                self.on_rejection(&changes[item], op, &error).await;
            }
            MasterWorkerMultiOutcome::TooLarge(limit) => {
                if let PlannedMasterWrite::Repair(task) = &changes[0]
                    && let Some(TaskCleanupWrite::EndAssignment(transition)) = self.cluster.repairs.get_mut(task)
                {
                    transition.shrink(&self.term.paths, &limit);
                    self.shrunk_repair = Some(Arc::clone(task));
                } else {
                    warn!(
                        reason = limit,
                        "the master's write failed, probably because it is too large; retrying. If this repeats, raise \
                         jute.maxbuffer on the servers and the request size limit of the master's client"
                    );
                    tokio::time::sleep(TICK).await;
                }
            }
        }
        Ok(None)
    }

    /// Queues an inbox to be read again if a committed repair has deleted an assignment in it without an event, because
    /// the assignment was unreadable. Events arrive before the reply, so this normally queues nothing.
    fn confirm_repairs(&mut self, committed: &[PlannedMasterWrite]) {
        self.apply_events();
        for change in committed {
            if let PlannedMasterWrite::Repair(task) = change {
                self.cluster.mark_holders_stale(task);
            }
        }
    }

    /// Counts a conflict of the repair of `task`, and returns whether to try again at once.
    ///
    /// Reading the task again normally resolves a conflict. If it does not, an assignment may have been deleted without
    /// an event, because it was unreadable, so the inboxes are read too. A repair that still fails must be deferred,
    /// or it would fail every multi.
    fn record_repair_conflict(&mut self, task: &TaskName) -> bool {
        let conflicts = self.repair_conflicts.entry(Arc::clone(task)).or_default();
        *conflicts += 1;
        if *conflicts > 1 {
            self.cluster.mark_holders_stale(task);
        }
        *conflicts <= MAX_REPAIR_CONFLICTS
    }

    async fn on_rejection(&mut self, change: &PlannedMasterWrite, op: usize, error: &Error) {
        let MasterTerm { client, paths, .. } = self.term;
        debug!(%error, "master's multi was rejected");
        let worker = match change {
            PlannedMasterWrite::Repair(task) => {
                let can_retry = match self.cluster.repairs.get_mut(task) {
                    Some(TaskCleanupWrite::EndAssignment(transition)) => {
                        transition.make_room_for_dead_letter(client, paths, error).await
                    }
                    _ => false,
                };
                if !can_retry {
                    self.cluster.repairs.remove(task);
                    if is_obsolete(paths, error) && self.record_repair_conflict(task) {
                        self.cluster.mark_stale(Arc::clone(task));
                    } else {
                        self.was_repair_denied = true;
                        self.defer(task, error);
                    }
                }
                return;
            }
            PlannedMasterWrite::Assign { task, .. } if op == CHECK_TASK_OP => {
                return self.cluster.mark_stale(Arc::clone(task));
            }
            PlannedMasterWrite::Assign { worker, .. } | PlannedMasterWrite::RemoveInbox { worker, .. } => worker,
        };
        self.cluster.stale_workers.insert(Arc::clone(worker));
        if !is_conflict(error)
            && !error.is_not_empty()
            && let Some(entry) = self.cluster.workers.get_mut(worker)
        {
            warn!(%worker, %error, "cannot write the worker's inbox; backing off");
            entry.backoff_until = Some(Instant::now() + TICK);
            if matches!(change, PlannedMasterWrite::RemoveInbox { .. }) {
                self.is_inbox_removal_denied = true;
                for departed in self.cluster.workers.values_mut().filter(|worker| is_departed(worker)) {
                    departed.backoff_until = Some(Instant::now() + TICK);
                }
            }
        }
    }
}

fn is_departed(worker: &PerWorkerSchedulingState) -> bool {
    worker.registration.is_none() && worker.has_inbox && worker.assigned.is_empty()
}

fn has_finished(task: &ZnodeReadResult) -> bool {
    matches!(task, Ok(Some((data, stat))) if is_finished(stat, TaskRecord::decode(data).id.is_some()))
}

fn depends_on_clock(task: &ZnodeReadResult) -> bool {
    has_finished(task) || matches!(task, Ok(Some((data, _))) if !TaskRecord::decode(data).options.delay.is_zero())
}
