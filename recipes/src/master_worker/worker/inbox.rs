//! The loop of a registered worker: read new assignments, start their handlers, and write one multi of outcomes.
//!
//! The loop has one request in flight at a time, and each request covers the work that accumulated during the previous
//! one. Handlers run in tasks of their own. Work stays pending until its reply arrives. If the loop is dropped during
//! a write, `forget_request_in_flight` makes it list the inbox again.
//!
//! The loop must not call `yield_now`: tokio would keep it on the thread of a handler that it has just spawned, and
//! that handler may compute for a long time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use menagerie_core::client::{self, AddWatchMode, PersistentWatch, Version, WatchedEvent, WatchedEventKind};
use menagerie_core::wire::Zxid;
use tokio::sync::watch;
use tokio::task::{self, AbortHandle, JoinError, JoinSet};
use tokio::time::{Instant, sleep_until};
use tracing::{debug, warn};

use super::Worker;
use super::context::{SharedTaskAttemptState, SharedWorkerState, TaskContext};
use super::handler::{TaskHandlerResult, execute};
use crate::common::error::{Error, GuardLossReason};
use crate::common::retry::{Backoff, if_exists, until_answered, until_within_quota};
use crate::execution::attempt::panic_error;
use crate::execution::drain::DrainableJobConsumer;
use crate::execution::slots::TaskHandlerLimiter;
use crate::guard::monitor::GuardLossSignal;
use crate::master_worker::batch::{
    MasterWorkerMultiOp, MasterWorkerMultiOutcome, SizeLimitedMultiWriter, ZnodeBatchReader, ZnodeReadResult,
};
use crate::master_worker::event::WorkerEvent;
use crate::master_worker::hidden_children::ChildCountCheckTimer;
use crate::master_worker::paths::{ensure_directory, relative};
use crate::master_worker::record::{TaskRecord, WorkerRegistrationData, encode_progress};
use crate::master_worker::transition::{PreparedAssignmentEnd, TaskAssignment, is_finished, is_obsolete};

/// The minimum time between two writes of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The state of a worker's main loop, which watches `/assign/<worker>` and runs the tasks assigned there.
pub(super) struct WorkerInboxLoop<'a> {
    worker: &'a Worker,
    registration: Arc<SharedWorkerState>,
    /// The loss of the registration, which stops the handlers. A regained registration has a new signal.
    pub(super) lost: GuardLossSignal,
    path: String,
    slots: &'a TaskHandlerLimiter,
    abandoned: watch::Receiver<usize>,
    /// The czxid of the newest active assignment when `mark_inbox_shared` last wrote the inbox znode. That write shows
    /// the master that the tasks did not run alone. Only a newer assignment needs another write.
    marked_czxid: Option<Zxid>,
    watch: Option<PersistentWatch>,
    needs_listing: bool,
    hidden_assignments: ChildCountCheckTimer,
    entries: BTreeMap<String, AssignmentInboxEntry>,
    /// The tasks whose assignment must be read.
    stale: BTreeSet<String>,
    /// The tasks to leave alone until `retry_at`, because a request for them was denied.
    deferred: BTreeSet<String>,
    /// The tasks whose denied requests have been logged. A task is removed once a retry for it succeeds.
    reported: BTreeSet<String>,
    /// Whether updates of the registration wait until `retry_at`, because one was denied.
    is_registration_deferred: bool,
    /// The number of denied updates of the registration since the last successful one. Only the first is logged.
    registration_denials: u64,
    /// The tasks that had a pending write when a retry was requested, and have not been written or deferred since.
    /// `retry_at` is set only once none are left, so that slow retries cannot starve the writes of later tasks.
    before_retry: Option<BTreeSet<String>>,
    retry_at: Option<Instant>,
    backoff: Backoff,
    handlers: JoinSet<Option<TaskHandlerResult>>,
    /// The task name of each member of `handlers`.
    handler_tasks: BTreeMap<task::Id, String>,
    /// The slots and the draining flag in the registration, or `None` if they are unknown.
    advertised: Option<(usize, bool)>,
    is_draining: bool,
    next_progress: Instant,
    reader: ZnodeBatchReader,
    writer: SizeLimitedMultiWriter,
}

/// An assignment in the inbox.
struct AssignmentInboxEntry {
    czxid: Zxid,
    phase: WorkerSideAssignmentPhase,
}

enum WorkerSideAssignmentPhase {
    /// The handler is running or waiting for a permit.
    Active(ActiveTaskAttempt),
    Ending(Box<PreparedAssignmentEnd>),
}

/// An attempt whose handler is running or waiting for a permit. Dropping it cancels the handler.
struct ActiveTaskAttempt {
    attempt: Arc<SharedTaskAttemptState>,
    handler: AbortHandle,
    /// The operations that write the latest progress, until they are committed.
    progress: Option<Vec<MasterWorkerMultiOp>>,
}

impl Drop for ActiveTaskAttempt {
    fn drop(&mut self) {
        self.attempt.end();
        self.handler.abort();
    }
}

impl AssignmentInboxEntry {
    /// Returns the entry of an assignment that only remains to be ended by `transition`.
    fn ending(czxid: Zxid, transition: PreparedAssignmentEnd) -> Self {
        AssignmentInboxEntry { czxid, phase: WorkerSideAssignmentPhase::Ending(Box::new(transition)) }
    }

    /// Returns the attempt, unless the assignment is ending.
    fn attempt(&self) -> Option<&SharedTaskAttemptState> {
        match &self.phase {
            WorkerSideAssignmentPhase::Active(active) => Some(&active.attempt),
            WorkerSideAssignmentPhase::Ending(_) => None,
        }
    }

    fn pending_ops(&self) -> Option<&[MasterWorkerMultiOp]> {
        match &self.phase {
            WorkerSideAssignmentPhase::Active(active) => active.progress.as_deref(),
            WorkerSideAssignmentPhase::Ending(transition) => Some(transition.ops()),
        }
    }

    /// Returns `true` if the entry has an attempt whose outcome is not stored yet.
    fn has_work(&self) -> bool {
        !matches!(&self.phase, WorkerSideAssignmentPhase::Ending(transition) if !transition.ends_attempt())
    }
}

impl DrainableJobConsumer for WorkerInboxLoop<'_> {
    async fn run(&mut self) -> Result<(), Error> {
        loop {
            while let Some(event) = self.watch.as_mut().and_then(|watch| watch.next().now_or_never()?) {
                self.on_event(&event);
            }
            if self.needs_listing {
                self.list().await?;
            }
            self.read_stale().await?;
            self.collect_outcomes();
            self.mark_inbox_shared().await;
            let has_written = self.write().await?;
            self.start_retry_timer();
            if has_written {
                continue;
            }
            if self.is_draining && self.entries.is_empty() {
                return Ok(());
            }
            let client = &self.registration.client;
            if self.hidden_assignments.finds_mismatch(client, &self.path, &self.entries, &self.deferred).await {
                self.needs_listing = true;
                continue;
            }
            self.wait().await;
        }
    }

    fn stop_taking(&mut self) {
        self.is_draining = true;
        self.forget_request_in_flight();
        self.hand_back(SharedTaskAttemptState::claim);
    }

    fn has_started_jobs(&self) -> bool {
        self.entries.values().any(AssignmentInboxEntry::has_work)
    }

    fn cancel_running(&mut self) {
        self.forget_request_in_flight();
        self.collect_outcomes();
        self.hand_back(SharedTaskAttemptState::claim);
        // The remaining attempts have started their handlers.
        let listener = &self.worker.listener;
        self.hand_back(|attempt| {
            listener.emit(WorkerEvent::Interrupted { task: attempt.assignment.task.clone() });
            true
        });
    }
}

impl<'a> WorkerInboxLoop<'a> {
    /// Creates the loop for a worker that has registered with `record`.
    pub(super) fn new(
        worker: &'a Worker,
        registration: SharedWorkerState,
        lost: GuardLossSignal,
        record: &WorkerRegistrationData,
        slots: &'a TaskHandlerLimiter,
    ) -> Self {
        WorkerInboxLoop {
            worker,
            path: registration.paths.inbox(&worker.name),
            registration: Arc::new(registration),
            lost,
            slots,
            abandoned: slots.abandoned(),
            marked_czxid: None,
            watch: None,
            needs_listing: true,
            hidden_assignments: ChildCountCheckTimer::new(),
            entries: BTreeMap::new(),
            stale: BTreeSet::new(),
            deferred: BTreeSet::new(),
            reported: BTreeSet::new(),
            is_registration_deferred: false,
            registration_denials: 0,
            before_retry: None,
            retry_at: None,
            backoff: Backoff::new(),
            handlers: JoinSet::new(),
            handler_tasks: BTreeMap::new(),
            advertised: Some((record.slots, false)),
            is_draining: false,
            next_progress: Instant::now(),
            reader: ZnodeBatchReader::new(),
            writer: SizeLimitedMultiWriter::new(),
        }
    }

    /// Schedules a listing and a write of the registration, because `run` may have been dropped during a write.
    fn forget_request_in_flight(&mut self) {
        (self.needs_listing, self.advertised) = (true, None);
        self.is_registration_deferred = false;
    }

    fn wanted_slots(&self) -> usize {
        if self.is_draining { 0 } else { self.worker.capacity(*self.abandoned.borrow()) }
    }

    fn on_event(&mut self, event: &WatchedEvent) {
        self.hidden_assignments.on_event(event.kind);
        match (event.kind, relative(&event.path, &self.path)) {
            (WatchedEventKind::NodeDataChanged, _) | (WatchedEventKind::NodeCreated, None) => {}
            (WatchedEventKind::NodeDeleted, Some(task)) if !self.entries.contains_key(task) => {}
            // The event may be older than the last read, so read again to get the current state.
            (WatchedEventKind::NodeCreated | WatchedEventKind::NodeDeleted, Some(task)) => {
                self.stale.extend([task.to_owned()]);
            }
            // The inbox was deleted, events were missed, or the session has ended, which the listing then reports.
            _ => self.needs_listing = true,
        }
    }

    async fn wait(&mut self) {
        if self.retry_at.is_none() {
            self.backoff = Backoff::new();
            self.reported.clear();
        }
        let mut attempts = self.entries.values().filter_map(AssignmentInboxEntry::attempt);
        let progress_due = attempts.any(SharedTaskAttemptState::has_progress).then_some(self.next_progress);
        let deadline = progress_due.into_iter().chain(self.retry_at).fold(self.hidden_assignments.due, Instant::min);
        let Some(watch) = &mut self.watch else { return };
        tokio::select! {
            biased;
            event = watch.next() => match event {
                Some(event) => self.on_event(&event),
                None => self.needs_listing = true,
            },
            Some(joined) = self.handlers.join_next_with_id() => self.on_joined(joined),
            Ok(()) = self.abandoned.changed() => {}
            () = self.registration.attempt_changed.notified() => {}
            () = sleep_until(deadline) => {}
        }
    }

    async fn list(&mut self) -> Result<(), Error> {
        let (client, path) = (&self.registration.client, &self.path);
        if self.watch.is_none() {
            self.watch = Some(until_answered(|| client.watch(path, AddWatchMode::PersistentRecursive)).await?);
        }
        // After a reconnect, the new server may not have applied this worker's earlier writes yet.
        until_answered(|| client.sync(path)).await?;
        let tasks = if_exists(|| client.get_children(path)).await?;
        if tasks.is_none() && !self.is_draining {
            // The inbox znode was deleted, and with it all assignments. Cancel their handlers before recreating it,
            // because a quota can block the create for a long time.
            while let Some(task) = self.entries.keys().next().cloned() {
                self.drop_entry(&task);
            }
            let (client, path) = (&self.registration.client, &self.path);
            until_within_quota(|| async { ensure_directory(client, path).await.map_err(Error::from) }).await?;
        }
        self.stale.extend(tasks.into_iter().flatten().chain(self.entries.keys().cloned()));
        self.needs_listing = false;
        Ok(())
    }

    async fn read_stale(&mut self) -> Result<(), client::Error> {
        if self.retry_at.take_if(|at| *at <= Instant::now()).is_some() {
            self.reported.retain(|task| self.deferred.contains(task));
            self.stale.append(&mut self.deferred);
            self.is_registration_deferred = false;
        }
        if self.stale.is_empty() {
            return Ok(());
        }
        let SharedWorkerState { client, paths, .. } = &*self.registration;
        let name = &self.worker.name;
        let pairs: Vec<_> =
            self.stale.iter().flat_map(|task| [paths.assignment(name, task), paths.task(task)]).collect();
        let mut reads = self.reader.read_all(client, &pairs).await?.into_iter();
        let mut new = Vec::new();
        for task in std::mem::take(&mut self.stale) {
            let (Some(assignment), Some(record)) = (reads.next(), reads.next()) else { break };
            match self.on_read(&task, assignment, record) {
                Ok(assigned) => new.extend(assigned),
                Err(error) => self.defer(task, &error),
            }
        }
        // The assignments of one multi share a czxid. The master made them in the order of submission.
        new.sort_by_key(|(assignment, czxid, submitted)| {
            (Reverse(assignment.record.options.priority), *czxid, *submitted)
        });
        for (assignment, czxid, _) in new {
            self.start(assignment, czxid);
        }
        Ok(())
    }

    /// Updates a task's entry. Returns the assignment, its czxid and the task's czxid if the task must be started.
    fn on_read(
        &mut self,
        task: &str,
        assignment: ZnodeReadResult,
        record: ZnodeReadResult,
    ) -> Result<Option<(TaskAssignment, Zxid, Zxid)>, client::Error> {
        // An assignment that is older than the registration belonged to a dead worker. The master counts the death.
        let czxid = assignment?.map(|(_, stat)| stat.czxid).filter(|czxid| *czxid > self.registration.czxid);
        let Some(czxid) = czxid else {
            self.drop_entry(task);
            return Ok(None);
        };
        // An assignment that is older than the task was made for an earlier task with the same idempotency key.
        let unfinished = record?
            .map(|(data, stat)| (TaskRecord::decode(&data), stat))
            .filter(|(record, stat)| stat.czxid <= czxid && !is_finished(stat, record.id.is_some()));
        if unfinished.is_some() && self.entries.get(task).is_some_and(|entry| entry.czxid == czxid) {
            return Ok(None);
        }
        self.drop_entry(task);
        let (worker, task) = (self.worker.name.clone(), task.to_owned());
        let Some((record, stat)) = unfinished else {
            let transition = PreparedAssignmentEnd::unassign(&self.registration.paths, &worker, &task);
            self.entries.insert(task, AssignmentInboxEntry::ending(czxid, transition));
            return Ok(None);
        };
        Ok(Some((TaskAssignment { worker, task, version: stat.version, record }, czxid, stat.czxid)))
    }

    fn drop_entry(&mut self, task: &str) {
        if self.entries.remove(task).is_some_and(|entry| entry.has_work()) {
            debug!(task, "task is no longer assigned to this worker");
            self.worker.listener.emit(WorkerEvent::Dropped { task: task.to_owned() });
        }
    }

    /// Drops the entry of a task that another client has changed, and schedules a read of its assignment.
    ///
    /// If the assignment still exists, for example after an operator has edited the task, it is then deleted. Starting
    /// the task again under the same assignment would repeat its fencing token.
    fn abandon_attempt(&mut self, task: String) {
        let czxid = self.entries.get(&task).filter(|entry| entry.has_work()).map(|entry| entry.czxid);
        self.drop_entry(&task);
        if let Some(czxid) = czxid {
            let transition = PreparedAssignmentEnd::unassign(&self.registration.paths, &self.worker.name, &task);
            self.entries.insert(task.clone(), AssignmentInboxEntry::ending(czxid, transition));
        }
        self.stale.insert(task);
    }

    fn start(&mut self, assignment: TaskAssignment, czxid: Zxid) {
        let task = assignment.task.clone();
        let handler = self.worker.handlers.get(&assignment.record.kind).cloned();
        if handler.is_none() {
            // The master used the kinds of an earlier worker with this name, or the registration was edited. Rewrite
            // the registration, so that the master does not repeat the assignment.
            warn!(task, kind = assignment.record.kind, "no handler for the task's kind; handing the task back");
            self.advertised = None;
        }
        // If an assignment was deleted by hand, its task returns with the same version, which makes the earlier
        // attempt's fence valid again. A hand-back increases the version.
        let fence = self.registration.fences.reserve(&assignment);
        if fence.is_none() {
            // Back off, because a hand-back that is too large to rewrite the task leaves the version unchanged.
            self.schedule_retry();
            self.deferred.insert(task.clone());
        }
        let Some((handler, fence)) = handler.zip(fence).filter(|_| !self.is_draining) else {
            // While the registration cannot be updated, the master would assign the task again at once, so back off.
            if self.is_registration_deferred {
                self.deferred.insert(task.clone());
            }
            self.entries
                .insert(task, AssignmentInboxEntry::ending(czxid, assignment.hand_back(&self.registration.paths)));
            return;
        };
        let attempt =
            SharedTaskAttemptState::new(assignment, czxid, Arc::clone(&self.registration), self.lost.clone(), fence);
        let (slot, context) = (self.slots.acquire(), TaskContext(Arc::clone(&attempt)));
        let run = async move {
            let slot = slot.await;
            if context.0.claim() { execute(handler, context, slot).await } else { None }
        };
        let (lost, cancelled) = (self.lost.clone(), Arc::clone(&attempt));
        let handler = self.handlers.spawn(async move {
            // Check for the loss of the worker's registration here too. After a pause of the process, the handler could
            // otherwise run before the worker's loop has noticed the loss and cancelled it.
            tokio::select! {
                biased;
                _ = lost.map(move |_| cancelled.end()) => None,
                result = run => result,
            }
        });
        self.handler_tasks.insert(handler.id(), task.clone());
        let phase = WorkerSideAssignmentPhase::Active(ActiveTaskAttempt { attempt, handler, progress: None });
        self.entries.insert(task, AssignmentInboxEntry { czxid, phase });
    }

    /// Turns finished handlers and new progress into pending writes.
    fn collect_outcomes(&mut self) {
        while let Some(joined) = self.handlers.try_join_next_with_id() {
            self.on_joined(joined);
        }
        if self.is_draining {
            self.hand_back(SharedTaskAttemptState::claim);
        } else {
            self.hand_back_excess();
        }
        let (now, paths) = (Instant::now(), &self.registration.paths);
        if now < self.next_progress {
            return;
        }
        for (task, entry) in &mut self.entries {
            if let WorkerSideAssignmentPhase::Active(active) = &mut entry.phase
                && let Some(fraction) = active.attempt.take_progress()
            {
                let assignment = paths.assignment(&self.worker.name, task);
                let ops = [
                    MasterWorkerMultiOp::Check(paths.task(task), Version::Is(active.attempt.assignment.version)),
                    MasterWorkerMultiOp::Set(assignment, encode_progress(fraction), Version::Any),
                ];
                active.progress = Some(active.attempt.assignment.with_id_check(paths, ops));
                self.next_progress = now + PROGRESS_INTERVAL;
            }
        }
    }

    fn on_joined(&mut self, joined: Result<(task::Id, Option<TaskHandlerResult>), JoinError>) {
        let (id, result) = joined
            .unwrap_or_else(|error| (error.id(), error.try_into_panic().ok().map(|panic| Err(panic_error(&*panic)))));
        if let Some(task) = self.handler_tasks.remove(&id)
            && let Some(result) = result
            && let Some(entry) = self.entries.get_mut(&task)
            && let WorkerSideAssignmentPhase::Active(active) = &entry.phase
            && active.handler.id() == id
        {
            let transition = active.attempt.assignment.clone().complete(&self.registration.paths, result);
            entry.phase = WorkerSideAssignmentPhase::Ending(Box::new(transition));
        }
    }

    /// Hands back the unstarted tasks that this worker no longer has room for.
    ///
    /// A blocking handler that was cancelled or timed out keeps its slot until it returns, which lowers the worker's
    /// capacity. The master usually assigns a new task for a cancelled one before the worker can publish that.
    fn hand_back_excess(&mut self) {
        // While the registration cannot be updated, the master would assign the same tasks again at once.
        if *self.abandoned.borrow() == 0 || self.is_registration_deferred {
            return;
        }
        let mut attempts: Vec<_> =
            self.entries.values().filter_map(|entry| Some((entry.czxid, entry.attempt()?))).collect();
        attempts.sort_by_key(|(czxid, attempt)| (*czxid, Reverse(attempt.assignment.record.options.priority)));
        let excess = attempts.len().saturating_sub(self.wanted_slots());
        let claimed = attempts.into_iter().rev().filter(|(_, attempt)| attempt.claim()).take(excess);
        let tasks: BTreeSet<String> = claimed.map(|(_, attempt)| attempt.assignment.task.clone()).collect();
        self.hand_back(|attempt| tasks.contains(&attempt.assignment.task));
    }

    /// Cancels the active attempts that `select` accepts, and queues their hand-back.
    fn hand_back(&mut self, select: impl Fn(&SharedTaskAttemptState) -> bool) {
        for entry in self.entries.values_mut() {
            if let Some(attempt) = entry.attempt().filter(|attempt| select(attempt)) {
                let transition = attempt.assignment.clone().hand_back(&self.registration.paths);
                entry.phase = WorkerSideAssignmentPhase::Ending(Box::new(transition));
            }
        }
    }

    /// Writes the inbox znode if a task runs beside an abandoned blocking handler, which may still crash the process.
    /// The master does not count an assignment that is older than this write as having run alone.
    async fn mark_inbox_shared(&mut self) {
        if *self.abandoned.borrow() == 0 {
            return;
        }
        let newest = self.entries.values().filter(|entry| entry.attempt().is_some()).map(|entry| entry.czxid).max();
        if newest > self.marked_czxid {
            let (client, path) = (&self.registration.client, &self.path);
            if let Err(error) = until_answered(|| client.set_data(path, "", Version::Any)).await {
                debug!(%error, "cannot mark the inbox as shared; a crash may cost a task an attempt");
            }
            self.marked_czxid = newest;
        }
    }

    /// Sends one multi of pending writes. Returns `false` if there are none.
    async fn write(&mut self) -> Result<bool, Error> {
        let registration = Arc::clone(&self.registration);
        let (client, paths) = (&registration.client, &registration.paths);
        // Publish a changed capacity in the same multi that ends assignments. Otherwise the master would see the freed
        // slots first, and refill them according to the old capacity.
        let wanted = (self.wanted_slots(), self.is_draining);
        let mut prefix = Vec::new();
        if self.advertised != Some(wanted) && !self.is_registration_deferred {
            let record = self.worker.record(wanted.0, wanted.1);
            prefix.push(MasterWorkerMultiOp::Set(paths.worker(&self.worker.name), record.encode(), Version::Any));
        }
        let writable = self.entries.iter().filter(|(task, _)| !self.deferred.contains(*task));
        let mut pending: Vec<_> =
            writable.filter_map(|(task, entry)| Some((task, entry, entry.pending_ops()?))).collect();
        if pending.is_empty() && prefix.is_empty() {
            return Ok(false);
        }
        // The writes in `before_retry` go first, so that newer writes cannot postpone the retry. Within each group,
        // progress goes last. It is reported again and again, so it could otherwise fill every multi.
        let delays_retry = |task: &str| self.before_retry.as_ref().is_some_and(|tasks| tasks.contains(task));
        pending.sort_by_key(|(task, entry, _)| (!delays_retry(task), entry.attempt().is_some()));
        let batch = self.writer.fit(pending.iter().map(|(_, _, ops)| *ops));
        let mut tasks: Vec<String> = pending.iter().take(batch.len()).map(|(task, ..)| (*task).clone()).collect();
        match self.writer.commit(client, &prefix, &batch).await? {
            MasterWorkerMultiOutcome::Committed(_) => {
                if !prefix.is_empty() {
                    (self.advertised, self.registration_denials) = (Some(wanted), 0);
                }
                for task in tasks {
                    self.on_committed(task);
                }
            }
            MasterWorkerMultiOutcome::Retry => {}
            MasterWorkerMultiOutcome::Unknown(_) => {
                self.needs_listing = true;
                self.advertised = self.advertised.filter(|_| prefix.is_empty());
            }
            MasterWorkerMultiOutcome::PrefixRejected { error, .. } if error.is_no_node() => {
                return Err(Error::lost(paths.worker(&self.worker.name), GuardLossReason::NodeDeleted));
            }
            MasterWorkerMultiOutcome::PrefixRejected { error, .. } => self.defer_registration(&error),
            MasterWorkerMultiOutcome::Rejected { item, error, .. } => {
                let task = tasks.swap_remove(item);
                if is_obsolete(paths, &error) {
                    self.abandon_attempt(task);
                } else if !self.make_room_for_dead_letter(&task, &error).await {
                    // Keep the result and retry the write later. Giving the task up would make another worker repeat
                    // it.
                    self.defer(task, &error);
                }
            }
            MasterWorkerMultiOutcome::TooLarge(limit) => {
                match self.entries.get_mut(&tasks[0]).map(|entry| &mut entry.phase) {
                    Some(WorkerSideAssignmentPhase::Ending(transition)) => transition.shrink(paths, &limit),
                    Some(WorkerSideAssignmentPhase::Active(active)) => active.progress = None,
                    None => {}
                }
            }
        }
        Ok(true)
    }

    /// Handles a rejected dead letter of `task`. Returns `true` if a retry can now succeed.
    async fn make_room_for_dead_letter(&mut self, task: &str, error: &client::Error) -> bool {
        let (client, paths) = (&self.registration.client, &self.registration.paths);
        match self.entries.get_mut(task).map(|entry| &mut entry.phase) {
            Some(WorkerSideAssignmentPhase::Ending(transition)) => {
                transition.make_room_for_dead_letter(client, paths, error).await
            }
            _ => false,
        }
    }

    fn on_committed(&mut self, task: String) {
        match self.entries.get_mut(&task).map(|entry| &mut entry.phase) {
            Some(WorkerSideAssignmentPhase::Active(active)) => active.progress = None,
            Some(WorkerSideAssignmentPhase::Ending(transition)) => {
                transition.report();
                let is_final = transition.is_final();
                self.entries.remove(&task);
                if is_final {
                    self.worker.listener.emit(WorkerEvent::Committed { task });
                }
            }
            None => {}
        }
    }

    fn defer(&mut self, task: String, error: &client::Error) {
        if self.reported.insert(task.clone()) {
            warn!(task, %error, "server rejected a request for a task; retrying until it succeeds");
        }
        self.schedule_retry();
        self.deferred.insert(task);
    }

    fn defer_registration(&mut self, error: &client::Error) {
        self.registration_denials += 1;
        if self.registration_denials == 1 {
            warn!(%error, "cannot update the worker's registration; retrying until it succeeds");
        }
        self.schedule_retry();
        self.is_registration_deferred = true;
    }

    fn schedule_retry(&mut self) {
        if self.retry_at.is_none() && self.before_retry.is_none() {
            let pending = self.entries.iter().filter(|(_, entry)| entry.pending_ops().is_some());
            self.before_retry = Some(pending.map(|(task, _)| task.clone()).collect());
        }
    }

    /// Starts the timer of a scheduled retry, once all writes in `before_retry` have been tried.
    fn start_retry_timer(&mut self) {
        let Some(tasks) = &mut self.before_retry else { return };
        tasks.retain(|task| {
            !self.deferred.contains(task) && self.entries.get(task).is_some_and(|entry| entry.pending_ops().is_some())
        });
        if tasks.is_empty() {
            self.before_retry = None;
            self.retry_at = Some(Instant::now() + self.backoff.next_delay());
        }
    }
}
