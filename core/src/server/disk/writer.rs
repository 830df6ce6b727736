//! Performs disk tasks. All queued log entries share one write and one `fdatasync` (group commit), after which the
//! event loop is notified. Epoch updates, truncations and snapshot installs run between groups.
//!
//! The disk thread waits while the disk is almost full. On an I/O error it exits: no further write is acknowledged, and
//! the server logs the error and stops. An ensemble member whose files are damaged restarts instead.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::commits::CommittedZxidFileWriter;
use super::missing::MissingDataFileMonitor;
use super::queue::{DiskTask, DiskTaskQueue, NonAppendDiskOperation, TxnLogBatch, take_prefix};
use super::reclaim::DiskSpaceReclaimer;
use super::snapshotter::Snapshotter;
use super::space::{DiskSpaceBudget, MEASUREMENT_TTL};
use crate::server::config::directories::disk;
use crate::server::mailbox::{EventLoopInput, EventLoopInputSender, LogRollRequest};
use crate::server::telemetry::clock::UptimeClock;
use crate::server::telemetry::metrics::ServerMetrics;
use crate::state::tree::{DataTree, SnapshotAncestryVerdict};
use crate::storage::{
    self, DirLock, DiscardedHistoryRetention, Error, LogAndSnapshotStore, LogRollOrSnapshotAction, SnapshotTrigger,
};
use crate::wire::Zxid;

/// Maximum size of a group that the log task writes, in bytes. For a larger one the hand-off to the disk thread is
/// cheap in comparison, and lets the next group be prepared meanwhile.
const MAX_INLINE_BYTES: u64 = 16 << 10;
/// Interval for rechecking free space while the disk is almost full.
const FULL_DISK_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Interval for rechecking free space while the snapshot thread is running, and may free space at any moment. The other
/// members keep committing meanwhile, so a long wait could queue more entries than a small disk can hold.
const RECLAIM_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// While the queue exceeds the free space, it is logged in parts of about this many bytes. They are small, so that an
/// early purge starts while its snapshot still fits.
const PART_BYTES: u64 = 256 << 10;

/// A data tree and its session timeouts in milliseconds, keyed by session ID.
type TreeAndSessions = (DataTree, BTreeMap<i64, i32>);

/// The open files of a server, and the state for writing them.
pub(crate) struct DiskWriter {
    pub(crate) queue: Arc<DiskTaskQueue>,
    pub(crate) events: EventLoopInputSender,
    /// Whether the executor has other work during a typical fsync: packets of other members, or further writes. If so,
    /// the disk thread performs the fsyncs instead of the log task.
    pub(crate) is_concurrent: bool,
    /// The roll or snapshot that the last fsync has made due.
    pub(crate) due: LogRollOrSnapshotAction,
    /// The time from which the log task wakes the disk thread for the periodic work.
    pub(crate) next_maintenance: Instant,
    /// The failure of a write by the log task, for the disk thread to report.
    pub(crate) inline_exit: Option<DiskThreadExit>,
    pub(crate) store: LogAndSnapshotStore,
    /// Directory locks that keep other servers out for as long as this server can write. They move from this field to
    /// the disk thread when it starts, because a snapshot can outlive this writer.
    pub(crate) locks: Vec<DirLock>,
    pub(crate) trigger: SnapshotTrigger,
    pub(crate) space: DiskSpaceBudget,
    pub(crate) reclaimer: DiskSpaceReclaimer,
    pub(crate) commits: CommittedZxidFileWriter,
    pub(crate) missing: MissingDataFileMonitor,
    pub(crate) snapshotter: Arc<Snapshotter>,
    /// An fsync that takes longer than this logs a warning.
    pub(crate) fsync_warn_threshold: Duration,
    /// `syncLimit` as a duration. A member whose log stalls for this long drops out of the ensemble.
    pub(crate) sync_limit: Duration,
    pub(crate) clock: UptimeClock,
    pub(crate) metrics: Arc<ServerMetrics>,
    /// Set before the thread exits to have the server restarted. `None` for a standalone server, which never needs it.
    pub(crate) restart_requested: Option<Arc<AtomicBool>>,
}

/// The reason the disk thread exits.
pub(crate) enum DiskThreadExit {
    EventLoopStopped,
    RestartRequested,
    Failed(Error),
}

impl From<Error> for DiskThreadExit {
    fn from(error: Error) -> Self {
        DiskThreadExit::Failed(error)
    }
}

impl DiskWriter {
    /// Appends and fsyncs the queued entries on the calling thread, if that is likely to be quick. Returns false if the
    /// disk thread must run, either for these entries or for follow-up work.
    pub(super) fn log_inline(&mut self) -> bool {
        if self.needs_thread() || self.due != LogRollOrSnapshotAction::No || self.inline_exit.is_some() {
            return false;
        }
        let limit = self.timed(|writer| writer.space.inline_allowance()).min(MAX_INLINE_BYTES);
        let bytes = |tasks: &[DiskTask]| tasks.iter().map(DiskTask::log_bytes).sum::<u64>();
        let is_short =
            |tasks: &[DiskTask]| tasks.iter().all(|task| matches!(task, DiskTask::Append(_))) && bytes(tasks) < limit;
        let Some(tasks) = self.queue.take_if(is_short) else { return false };
        self.space.consume(bytes(&tasks));
        self.inline_exit = self.execute(tasks).err();
        self.inline_exit.is_none() && self.due == LogRollOrSnapshotAction::No && Instant::now() < self.next_maintenance
    }

    /// Returns true if the next group of entries is unlikely to suit [`DiskWriter::log_inline`].
    pub(super) fn needs_thread(&self) -> bool {
        self.queue.fsync_time.is_slow() || self.is_concurrent
    }

    fn is_ensemble_member(&self) -> bool {
        self.restart_requested.is_some()
    }

    /// Performs the queued tasks and the periodic work. Only the disk thread may call this, because it can block for
    /// long.
    pub(super) fn run_queued(&mut self) -> Result<(), DiskThreadExit> {
        self.inline_exit.take().map_or(Ok(()), Err)?;
        self.roll_if_due()?;
        let tasks = self.queue.take();
        if tasks.is_empty() {
            // Measure free space while idle too, so that the health probes report a full disk before a write waits for
            // it.
            self.admit(0);
        } else {
            let tasks = self.wait_for_space(tasks)?;
            self.execute(tasks)?;
        }
        self.maintain()
    }

    /// Ends the disk thread's work. Unless `exit` is a failure, records the last committed zxid. At a graceful
    /// stop, also replaces missing or damaged files.
    ///
    /// # Errors
    /// Returns the write or fsync error that caused the exit, unless a restart can repair it.
    pub(super) fn finish(mut self, exit: DiskThreadExit) -> Result<(), Error> {
        if let DiskThreadExit::Failed(error) = exit {
            return self.on_failure(error);
        }
        self.commits.record(self.snapshotter.durable_committed());
        let wants_check = self.snapshotter.missing.wants_final_check.load(Ordering::Acquire);
        if wants_check && self.commits.has_history && self.check_files()? {
            self.replace_missing_files()?;
        }
        Ok(())
    }

    /// Writes a final snapshot if files were missing since the last scrub, if a scrub has found damage that is not
    /// repaired yet, or if no snapshot is left.
    fn replace_missing_files(&mut self) -> Result<(), Error> {
        let status = &self.snapshotter.missing;
        // If only a snapshot is damaged, the logs stay: recovery needs them if the final snapshot is damaged too.
        let is_log_suspect = status.is_unrepaired() || status.is_log_damaged.load(Ordering::Acquire);
        let is_damaged = self.metrics.scrub.is_damaged.load(Ordering::Relaxed);
        if !is_log_suspect && !is_damaged && !self.missing.lacks_snapshot() {
            return Ok(());
        }
        // Mark the files as unrepaired by raising `found` above `scrubbed`. If this function returns early, the
        // shutdown then fails with `ServerError::NotSaved`.
        let found = self.snapshotter.missing.found.fetch_add(1, Ordering::AcqRel) + 1;
        let Some(last) = self.snapshotter.write_final()? else {
            tracing::error!(
                "stopping without repairing the missing or damaged data files, because the tree in memory may be wrong"
            );
            return Ok(());
        };
        if !self.is_ensemble_member() {
            // The snapshot ends at `last`, and later transactions may be lost with the log. A standalone server
            // acknowledges only applied transactions, so let its next start accept data that ends at `last`. An
            // ensemble member may have acknowledged later ones to the leader, so its next start must detect the loss.
            self.store.lower_watermarks(last)?;
        }
        if is_log_suspect && (!self.is_ensemble_member() || last >= self.snapshotter.durable()) {
            // Recovery reads the last log even if the snapshot covers it, and would refuse a damaged copy.
            let name = format!("damaged.{:x}", last.0);
            if let Some(directory) = self.snapshotter.with_files(|| self.store.move_logs_aside(&name))? {
                tracing::warn!(
                    ?directory,
                    "data files were damaged or missing; wrote a final snapshot and moved the old logs aside"
                );
            }
        }
        self.snapshotter.missing.scrubbed.store(found, Ordering::Release);
        Ok(())
    }

    /// Checks for missing files, and returns false if they cannot be recreated. While the member may have lost data,
    /// its files must stay as they are, so only the directories are recreated.
    fn check_files(&mut self) -> Result<bool, Error> {
        if !self.commits.has_history {
            self.timed(|writer| writer.missing.run_without_history(&mut writer.store));
            return Ok(true);
        }
        let with_epochs = self.is_ensemble_member();
        self.timed(|writer| {
            let is_recreated = writer.missing.run(&mut writer.store, with_epochs, writer.snapshotter.durable())?;
            if is_recreated {
                writer.commits.rewrite_if_missing(writer.snapshotter.durable_committed());
            }
            Ok(is_recreated)
        })
    }

    /// Checks the files before a write that creates one. Fails if a data directory is unusable, because a file in the
    /// wrong directory would be missing at the next start.
    fn require_data_files(&mut self) -> Result<(), Error> {
        if self.check_files()? {
            return Ok(());
        }
        let source = std::io::Error::other(self.snapshotter.missing.failure.lock().clone().unwrap_or_default());
        Err(Error::Io { action: "continue the log in", path: self.space.probe.log_dir.clone(), source })
    }

    /// Rolls the log, after checking for deleted or replaced data files and directories. The check comes first because
    /// it covers the current log file only while that file is open.
    fn roll(&mut self) -> Result<(), Error> {
        self.require_data_files()?;
        self.timed(|writer| writer.store.roll())
    }

    /// Calls [`DiskSpaceBudget::admit`]. Times the measurement like [`DiskWriter::timed`], but not the purge.
    fn admit(&mut self, bytes: u64) -> bool {
        let (snapshotter, metrics, clock) = (&self.snapshotter, &self.metrics, self.clock);
        timed_except_purge(snapshotter, metrics, clock, |purge| self.space.admit(bytes, purge))
    }

    /// Runs a short file operation, so that `/livez` fails if it hangs. Calls must not be nested.
    ///
    /// Do not use this for work that can take long on a healthy disk: a snapshot install, a truncation, a reload, a
    /// purge, or a wait for free space or for the snapshot thread. A supervisor would interrupt every attempt.
    fn timed<T>(&mut self, operation: impl FnOnce(&mut Self) -> T) -> T {
        self.metrics.in_file_operation.begin(self.clock.monotonic_ms());
        let result = operation(self);
        self.metrics.in_file_operation.end();
        result
    }

    /// Requests a restart if `error` shows that an ensemble member needs a snapshot from the leader, and records the
    /// loss of its history if its files are damaged. Returns any other error.
    fn on_failure(&mut self, error: Error) -> Result<(), Error> {
        let Some(restarts) = self.restart_requested.as_ref().filter(|_| error.is_damage()) else {
            return Err(error);
        };
        // Zab refuses to truncate below the oldest snapshot, but a purge can finish after that check. The failed
        // truncation has changed nothing, and Zab repeats the check after the restart.
        if let Error::CannotTruncate { to, dir } = &error
            && storage::oldest_snapshot(disk().as_ref(), dir).is_ok_and(|oldest| oldest > Some(*to))
        {
            tracing::warn!(%to, "the snapshot needed to truncate the log was purged; restarting to get one from the leader");
        } else {
            tracing::error!(%error, "this member's files are damaged; restarting to get a snapshot from the leader");
            self.store.mark_history_lost(&error.to_string())?;
        }
        restarts.store(true, Ordering::Release);
        Ok(())
    }

    /// Waits until the disk has space for `tasks` and any tasks queued meanwhile, and returns the tasks that remain
    /// to be executed. Zab treats the wait like a stalled disk: it bounds the queue and lets the other members continue
    /// without this one.
    fn wait_for_space(&mut self, mut tasks: Vec<DiskTask>) -> Result<Vec<DiskTask>, DiskThreadExit> {
        let (started, mut is_first_refusal) = (Instant::now(), true);
        loop {
            // Read this before checking for space. The snapshot thread may free space and exit right after the check,
            // and the sleep below should be the short one in that case too.
            let was_busy = self.snapshotter.is_busy();
            if self.admit(tasks.iter().map(DiskTask::log_bytes).sum()) {
                return Ok(tasks);
            }
            if std::mem::take(&mut is_first_refusal) {
                self.reclaimer.request_check();
            }
            if self.install_from_reserve(&mut tasks)? {
                continue;
            }
            // Under load, the tree is often briefly behind the log even if the member is in sync.
            if started.elapsed() >= self.sync_limit {
                self.restart_if_deadlocked()?;
            }
            self.maintain()?;
            // Avoid a deadlock: a purge needs the running snapshot to finish, and that snapshot waits until the log
            // reaches `zxid`. Let the entries up to `zxid` use the `minFreeDiskInKb` reserve if they all fit. If not,
            // leave the reserve for the snapshot that follows a restart.
            if let Some(zxid) = self.snapshotter.awaited_zxid()
                && !tasks.is_empty()
            {
                if self.space.fits_in_reserve(log_bytes_through(&tasks, zxid)) {
                    self.execute(vec![tasks.remove(0)])?;
                    continue;
                }
                if started.elapsed() >= self.sync_limit {
                    self.restart_to_reset_tree()?;
                }
            }
            let is_reclaiming = was_busy || self.snapshotter.is_busy();
            if !is_reclaiming && self.execute_part(&mut tasks)? {
                continue;
            }
            std::thread::sleep(if is_reclaiming { RECLAIM_POLL_INTERVAL } else { FULL_DISK_POLL_INTERVAL });
            if self.queue.is_closed() {
                return Err(DiskThreadExit::EventLoopStopped);
            }
            tasks.append(&mut self.queue.take());
        }
    }

    /// Executes `tasks` up to the installation of a received snapshot, if no log entry precedes it. Returns whether it
    /// did. The snapshot is on disk already, and the files that it replaces can be purged only after its installation.
    fn install_from_reserve(&mut self, tasks: &mut Vec<DiskTask>) -> Result<bool, DiskThreadExit> {
        let is_install = |task: &DiskTask| {
            matches!(task, DiskTask::Operation { operation: NonAppendDiskOperation::Install(..), .. })
        };
        let index = tasks.iter().take_while(|task| task.log_bytes() == 0).position(is_install);
        let Some(index) = index.filter(|_| self.space.can_install_snapshot()) else { return Ok(false) };
        self.execute(tasks.drain(..=index).collect()).map(|()| true)
    }

    /// Executes a prefix of `tasks` that fits in the free space, and returns whether it executed any. Does nothing if a
    /// purge could free space first.
    ///
    /// All tasks together may never fit. Once a prefix is logged, a snapshot can cover it, and a purge makes room for
    /// more.
    fn execute_part(&mut self, tasks: &mut Vec<DiskTask>) -> Result<bool, DiskThreadExit> {
        let allowance = self.timed(|writer| {
            if writer.reclaimer.has_space_to_free(&writer.snapshotter) {
                0
            } else {
                writer.space.allowance_while_paused()
            }
        });
        let part = take_prefix(tasks, allowance, PART_BYTES);
        if part.is_empty() {
            return Ok(false);
        }
        self.execute(part).map(|()| true)
    }

    /// Requests a restart if a member cannot finish a sync for lack of space, and cannot purge its log because the tree
    /// is usable only after the sync. Recovery applies the whole log, so that a snapshot can then replace it.
    fn restart_if_deadlocked(&self) -> Result<(), DiskThreadExit> {
        match &self.restart_requested {
            Some(restarts) if self.reclaimer.is_blocked_by_sync(&self.snapshotter) => {
                tracing::warn!(
                    "the disk filled up while syncing with the leader; restarting to apply the logged transactions, \
                     take a snapshot and purge old logs (no data is lost)"
                );
                restarts.store(true, Ordering::Release);
                Err(DiskThreadExit::RestartRequested)
            }
            _ => Ok(()),
        }
    }

    /// Requests a restart, because the tree is so far ahead of the log that no snapshot can finish. Recovery resets the
    /// tree to the end of the log, and the leader sends the later transactions again; this member has not acknowledged
    /// them. Does nothing if purging is off, because a snapshot then frees no space.
    fn restart_to_reset_tree(&self) -> Result<(), DiskThreadExit> {
        match &self.restart_requested {
            Some(restarts) if self.snapshotter.retained_snapshots().is_some() => {
                tracing::warn!(
                    "the disk is too full to log transactions that are already applied in memory, which blocks \
                     snapshots and purging; restarting from the logged state to take a snapshot and purge old logs. \
                     The leader resends the rest, so no data is lost"
                );
                restarts.store(true, Ordering::Release);
                Err(DiskThreadExit::RestartRequested)
            }
            _ => Ok(()),
        }
    }

    fn execute(&mut self, tasks: Vec<DiskTask>) -> Result<(), DiskThreadExit> {
        let mut batches = Vec::new();
        for task in tasks {
            match task {
                DiskTask::Append(batch) => batches.push(batch),
                DiskTask::Checkpoint(checkpoint) => {
                    self.log(&batches)?;
                    batches.clear();
                    self.roll_if_due()?;
                    self.checkpoint(&checkpoint)?;
                }
                DiskTask::Operation { seq, operation, reload } => {
                    self.log(&batches)?;
                    batches.clear();
                    self.roll_if_due()?;
                    let installed = self.perform(operation)?;
                    if reload {
                        // Block snapshots until the event loop has installed the reloaded state. This comes first, so
                        // that it also blocks the final snapshot if the event loop has exited.
                        self.snapshotter.suspend();
                        self.reclaimer.on_tree_replaced();
                    }
                    self.notify(EventLoopInput::Persisted(seq))?;
                    if reload {
                        let (tree, sessions) = installed.map_or_else(|| self.reload(), Ok)?;
                        self.notify(EventLoopInput::Reloaded { through: seq, tree: Box::new(tree), sessions })?;
                    }
                }
            }
        }
        self.log(&batches)
    }

    /// Appends and fsyncs `batches`, then notifies the event loop that they are durable.
    fn log(&mut self, batches: &[TxnLogBatch]) -> Result<(), DiskThreadExit> {
        // Batches arrive in sequence order, so the last one has the highest number.
        let Some(through) = batches.last().map(|batch| batch.through) else { return Ok(()) };
        if self.store.file_bytes() == 0 {
            // A new log file is about to be created.
            self.require_data_files()?;
        }
        let started_ms = self.clock.monotonic_ms();
        self.metrics.in_log_write.begin(started_ms);
        let (txns, bytes) = self.append(batches, started_ms)?;
        let took = self.sync()?;
        self.metrics.in_log_write.end();
        if let Some((zxid, _)) = batches.iter().rev().find_map(|batch| batch.entries.last()) {
            self.snapshotter.set_durable(*zxid);
        }
        self.record_flush_metrics(batches, started_ms);
        let entries = txns as usize + self.queue.entries();
        self.queue.fsync_time.record(took);
        self.is_concurrent = entries > 1 || self.is_ensemble_member();
        // Continue with the queued entries if the event loop has stopped. A follower may have applied them, and its
        // final snapshot then needs them in the log.
        let _stopped = self.notify(EventLoopInput::Persisted(through));
        if self.reclaimer.record_logged(bytes) {
            self.next_maintenance = Instant::now();
        }
        self.due = self.due.max(self.trigger.record_sync(txns, bytes, self.store.file_bytes()));
        Ok(())
    }

    /// Performs a disk operation. For a snapshot install, returns the snapshot's state, because rereading it from disk
    /// would keep the leader waiting.
    fn perform(&mut self, operation: NonAppendDiskOperation) -> Result<Option<TreeAndSessions>, Error> {
        self.require_data_files()?;
        self.prepare_for(&operation);
        match operation {
            NonAppendDiskOperation::AcceptedEpoch(epoch) => {
                self.timed(|writer| writer.store.set_accepted_epoch(epoch))?;
            }
            NonAppendDiskOperation::CurrentEpoch(epoch) => {
                self.timed(|writer| writer.store.set_current_epoch(epoch))?;
            }
            NonAppendDiskOperation::HistoryLost { reason } => {
                self.timed(|writer| writer.store.mark_history_lost(&reason))?;
            }
            NonAppendDiskOperation::Truncate { to } => {
                tracing::info!(%to, "truncating the transaction log to match the leader");
                let snapshotter = Arc::clone(&self.snapshotter);
                // Update the durable zxid under the lock, so that the scrub thread sees it together with the files.
                snapshotter
                    .with_exclusive_files(|| self.store.truncate(to).inspect(|()| snapshotter.set_durable(to)))?;
            }
            NonAppendDiskOperation::Install(mut snapshot, _) => {
                tracing::info!(zxid = %snapshot.zxid(), "installing the leader's snapshot");
                let snapshotter = Arc::clone(&self.snapshotter);
                snapshotter.with_exclusive_files(|| {
                    self.store.install(&snapshot).inspect(|()| snapshotter.set_durable(snapshot.zxid()))
                })?;
                return Ok(Some(snapshot.take_state()));
            }
        }
        Ok(None)
    }

    /// Sets how long the data that `operation` removes is kept, and notifies `self.commits` if the operation loses,
    /// restores or replaces this member's history.
    fn prepare_for(&mut self, operation: &NonAppendDiskOperation) {
        let is_superseded = self.commits.knows_committed_end()
            && matches!(
                operation,
                NonAppendDiskOperation::Truncate { .. }
                    | NonAppendDiskOperation::Install(_, SnapshotAncestryVerdict::Descendant)
            );
        let may_purge = is_superseded && self.snapshotter.retained_snapshots().is_some();
        self.store.set_retention(if may_purge {
            DiscardedHistoryRetention::Latest
        } else {
            DiscardedHistoryRetention::Permanent
        });
        match operation {
            NonAppendDiskOperation::CurrentEpoch(_) => self.commits.has_history = true,
            NonAppendDiskOperation::HistoryLost { .. } => self.commits.has_history = false,
            NonAppendDiskOperation::Install(..) => self.commits.on_install(),
            _ => {}
        }
    }

    /// Does the periodic work, each part only if it is due: rolls the log and starts a snapshot, records the last
    /// commit, checks for missing files, and frees disk space.
    fn maintain(&mut self) -> Result<(), DiskThreadExit> {
        self.next_maintenance = Instant::now() + MEASUREMENT_TTL;
        self.roll_if_due()?;
        if self.commits.is_due() {
            self.timed(|writer| writer.commits.record(writer.snapshotter.durable_committed()));
        }
        // The owner of an embedded server may delete its directory as soon as it has dropped the server.
        if self.missing.is_due() && !self.queue.is_closed() {
            self.check_files()?;
        }
        if self.commits.has_history && self.timed(|writer| writer.reclaimer.is_due(&writer.snapshotter)) {
            self.roll()?;
            self.timed(|writer| writer.reclaimer.start(&writer.snapshotter, &mut writer.space, &writer.events));
        }
        Ok(())
    }

    /// Reloads the tree and sessions from disk.
    fn reload(&mut self) -> Result<TreeAndSessions, Error> {
        let recovered = self.store.reload()?;
        tracing::info!("{}", recovered.report);
        self.snapshotter.mark_corrupt(recovered.report.skipped_snapshots.into_iter().map(|(path, _)| path).collect());
        Ok((recovered.tree, recovered.sessions))
    }

    /// Appends `batches` to the log without fsync. Returns the number of entries and bytes.
    fn append(&mut self, batches: &[TxnLogBatch], started_ms: u64) -> Result<(u64, u64), Error> {
        let (mut txns, mut bytes) = (0, 0);
        for batch in batches {
            let queued = self.metrics.disk_queue.fetch_sub(batch.entries.len(), Ordering::Relaxed);
            self.metrics.disk_queue_size.add(queued as u64);
            let waited_ms = started_ms.saturating_sub(batch.sent_ms);
            self.metrics.disk_queue_time.add_many(waited_ms, batch.entries.len() as u64);
            for (zxid, entry) in &batch.entries {
                self.store.append(*zxid, entry)?;
                txns += 1;
                bytes += entry.len() as u64;
            }
        }
        self.metrics.disk_batch_size.add(txns);
        self.metrics.disk_append_time.add(self.clock.monotonic_ms().saturating_sub(started_ms));
        Ok((txns, bytes))
    }

    fn record_flush_metrics(&self, batches: &[TxnLogBatch], started_ms: u64) {
        let now_ms = self.clock.monotonic_ms();
        self.metrics.disk_flush_time.add(now_ms.saturating_sub(started_ms));
        if let Some((zxid, _)) = batches.iter().rev().find_map(|batch| batch.entries.last()) {
            self.metrics.activity.record_durable(*zxid, now_ms);
        }
        for batch in batches {
            let since_sent_ms = now_ms.saturating_sub(batch.sent_ms);
            self.metrics.disk_queue_and_flush_time.add_many(since_sent_ms, batch.entries.len() as u64);
        }
    }

    fn sync(&mut self) -> Result<Duration, Error> {
        let started = Instant::now();
        self.store.sync()?;
        let took = started.elapsed();
        self.metrics.fsync_time.add(u64::try_from(took.as_millis()).unwrap_or(u64::MAX));
        self.metrics.fsync_time_us.add(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        if took > self.fsync_warn_threshold {
            self.metrics.slow_syncs.add(1);
            tracing::warn!(ms = took.as_millis(), "syncing the transaction log was slow; writes wait for it");
        }
        Ok(took)
    }

    fn checkpoint(&mut self, checkpoint: &LogRollRequest) -> Result<(), Error> {
        if !self.check_files()? {
            // Keep the log open, because the next write may be unable to create a file. The requester gets no reply.
            return Ok(());
        }
        self.timed(|writer| writer.store.roll())?;
        if checkpoint.snapshot {
            self.start_snapshot();
        }
        // Sending fails only if the requester is not waiting.
        let _ = checkpoint.done.send(self.snapshotter.durable());
        Ok(())
    }

    fn notify(&self, event: EventLoopInput) -> Result<(), DiskThreadExit> {
        self.events.send(event).map_err(|_| DiskThreadExit::EventLoopStopped)
    }

    fn roll_if_due(&mut self) -> Result<(), Error> {
        let due = std::mem::replace(&mut self.due, LogRollOrSnapshotAction::No);
        if due != LogRollOrSnapshotAction::No {
            self.roll()?;
        }
        if due == LogRollOrSnapshotAction::RollAndSnapshot {
            self.start_snapshot();
        }
        Ok(())
    }

    /// Starts a background snapshot, if none is running and the disk has room for it.
    pub(crate) fn start_snapshot(&mut self) {
        // Overlap is normal for a large tree, because snapshots are paced. The running one must keep its reservation.
        if self.snapshotter.is_busy() {
            return;
        }
        let expected_bytes = self.snapshotter.expected_bytes();
        let admit = |purge: &dyn Fn()| self.space.admit_snapshot(expected_bytes, purge);
        if let Some(reservation) = timed_except_purge(&self.snapshotter, &self.metrics, self.clock, admit) {
            self.snapshotter.start(reservation);
        }
    }
}

/// Runs the free-space `check` so that `/livez` fails if it hangs, like [`DiskWriter::timed`]. `check` gets a purge
/// callback that suspends this watchdog, because a purge can be slow on a healthy disk.
fn timed_except_purge<T>(
    snapshotter: &Snapshotter,
    metrics: &ServerMetrics,
    clock: UptimeClock,
    check: impl FnOnce(&dyn Fn()) -> T,
) -> T {
    let timer = &metrics.in_file_operation;
    timer.begin(clock.monotonic_ms());
    let result = check(&|| {
        timer.end();
        snapshotter.purge();
        timer.begin(clock.monotonic_ms());
    });
    timer.end();
    result
}

/// Returns the number of log bytes of `tasks`, up to and including the first task that reaches `zxid`.
fn log_bytes_through(tasks: &[DiskTask], zxid: Zxid) -> u64 {
    let reaches_zxid = |task: &DiskTask| match task {
        DiskTask::Append(batch) => batch.entries.last().is_some_and(|(last, _)| *last >= zxid),
        DiskTask::Operation { .. } | DiskTask::Checkpoint(_) => false,
    };
    let count = tasks.iter().position(reaches_zxid).map_or(tasks.len(), |index| index + 1);
    tasks[..count].iter().map(DiskTask::log_bytes).sum()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tempfile::TempDir;

    use super::*;
    use crate::replica::{SharedReplicaState, TreeIntegrityStatus};
    use crate::server::config::ServerConfig;
    use crate::server::disk::queue::DiskTaskSender;
    use crate::server::disk::recover::recover;
    use crate::server::mailbox::{self, EventLoopInputReceiver};
    use crate::state::tree::SnapshotCursor;
    use crate::storage::SnapshotPolicy;
    use crate::storage::snapshot::{self, SnapshotWriteOptions};

    /// Returns the directory, the event receiver and the writer of a new standalone server. Purging is on.
    fn new_writer(min_free_disk_kb: Option<u64>) -> (TempDir, EventLoopInputReceiver, DiskWriter) {
        let (home, (events, received)) = (tempfile::tempdir().unwrap(), mailbox::open());
        let config = ServerConfig { min_free_disk_kb, ..ServerConfig::for_tests(home.path()) };
        let recovered = recover(&config, None).unwrap();
        let (shared, metrics) = (Arc::new(SharedReplicaState::for_tests()), Arc::new(ServerMetrics::default()));
        let snapshotter = Snapshotter::new(&config, recovered.purge, Arc::clone(&shared), Arc::clone(&metrics));
        let space = DiskSpaceBudget::new(&config, Arc::clone(&metrics));
        let writer = DiskWriter {
            queue: Arc::default(),
            events,
            is_concurrent: false,
            due: LogRollOrSnapshotAction::No,
            next_maintenance: Instant::now() + Duration::from_hours(1),
            inline_exit: None,
            store: recovered.store,
            locks: recovered.locks,
            trigger: SnapshotTrigger::new(SnapshotPolicy::default(), 0),
            reclaimer: DiskSpaceReclaimer::new(&config, &space, &shared, &metrics),
            space,
            commits: recovered.commits,
            missing: MissingDataFileMonitor::new(&config, Arc::clone(&snapshotter.missing)),
            snapshotter: Arc::new(snapshotter),
            fsync_warn_threshold: Duration::MAX,
            sync_limit: Duration::ZERO,
            clock: UptimeClock::start(),
            metrics,
            restart_requested: None,
        };
        (home, received, writer)
    }

    /// Returns a batch of one entry of `bytes` bytes.
    fn batch(zxid: i64, bytes: usize) -> TxnLogBatch {
        TxnLogBatch { entries: vec![(Zxid(zxid), vec![1; bytes].into())], through: 1, sent_ms: 0 }
    }

    /// Queues `entries` for `writer` as one batch. Dropping the returned sender closes the queue.
    fn queue_batch(writer: &DiskWriter, batch: TxnLogBatch) -> DiskTaskSender {
        let sender = DiskTaskSender(Arc::clone(&writer.queue));
        sender.send(&mut vec![DiskTask::Append(batch)]).unwrap();
        sender
    }

    /// Regression test: a stop during an fsync dropped the entries that were queued behind it. A follower may have
    /// applied them, so its final snapshot then failed.
    #[test]
    fn queued_entries_are_logged_after_the_event_loop_has_stopped() {
        let (_home, received, mut writer) = new_writer(Some(0));
        drop(received);
        let (done, _) = std::sync::mpsc::channel();
        let roll = DiskTask::Checkpoint(LogRollRequest { snapshot: false, done });
        assert!(writer.execute(vec![DiskTask::Append(batch(1, 64)), roll, DiskTask::Append(batch(2, 64))]).is_ok());
        assert_eq!(writer.snapshotter.durable(), Zxid(2));
    }

    /// Regression test: a purge counted the corrupt snapshots that a reload had skipped, and deleted the loaded one.
    #[test]
    fn purge_keeps_the_snapshot_that_a_reload_used() {
        let (home, _received, mut writer) = new_writer(None);
        writer.snapshotter.write().unwrap();
        let path = |epoch: u64| home.path().join(format!("version-2/snapshot.{:x}", epoch << 32));
        let mut corrupt = std::fs::read(path(0)).unwrap();
        corrupt[15] ^= 1;
        for epoch in 1..=3 {
            std::fs::write(path(epoch), &corrupt).unwrap();
        }
        writer.reload().unwrap();
        writer.snapshotter.purge();
        assert!(path(0).exists());
    }

    /// Regression test: only a timer made inline writes wake the disk thread to check for low space. A single fast
    /// writer could fill a small disk between two checks, until the snapshot that a purge needs no longer fitted.
    #[test]
    fn inline_writes_trigger_a_space_check_before_the_timer_does() {
        for (logged_kb, wakes_thread) in [(0, false), (255, true), (256, false), (511, true)] {
            let (_home, _received, mut writer) = new_writer(Some(0));
            writer.reclaimer.record_logged(logged_kb * 1024);
            let _sender = queue_batch(&writer, batch(1, 2048));
            assert_eq!(!writer.log_inline(), wakes_thread, "after {logged_kb} KiB");
            assert_eq!(writer.snapshotter.durable(), Zxid(1));
        }
    }

    /// Regression test: a member's snapshot waited for log entries that did not fit on the disk, and the entries waited
    /// for the purge that follows the snapshot. The member stayed stuck until an operator restarted it.
    #[test]
    fn member_restarts_if_its_snapshot_waits_for_entries_that_do_not_fit() {
        let (_home, _received, mut writer) = new_writer(None);
        if writer.space.fits_in_reserve(100_000 * (64 << 20)) {
            eprintln!("skipped: the temporary directory has over 6 TiB of free space");
            return;
        }
        let restart_requested = Arc::clone(writer.restart_requested.insert(Arc::default()));
        // The empty tree is at zxid 0, so this puts the log behind the tree.
        writer.snapshotter.set_durable(Zxid(-1));
        writer.snapshotter.start(());
        // About 6 TiB of entries. They share one buffer, which is never read.
        let payload = Bytes::from(vec![0_u8; 64 << 20]);
        let entries = (0..100_000).map(|zxid| (Zxid(zxid), payload.clone())).collect();
        let sender = queue_batch(&writer, TxnLogBatch { entries, through: 1, sent_ms: 0 });
        let (done, finished) = std::sync::mpsc::channel::<()>();
        let close_queue_if_stuck = move || {
            let _ = finished.recv_timeout(Duration::from_mins(1));
            drop(sender);
        };
        let watchdog = std::thread::Builder::new().spawn(close_queue_if_stuck).unwrap();

        let exit = writer.run_queued();
        drop(done);
        watchdog.join().unwrap();
        writer.snapshotter.shutdown();
        assert!(matches!(exit, Err(DiskThreadExit::RestartRequested)));
        assert!(restart_requested.load(Ordering::Acquire));
    }

    /// Regression test: the log could take the space that a running snapshot still needed. Together they filled the
    /// disk, and a large log write then failed, which stopped the server.
    #[test]
    fn log_leaves_room_for_a_running_snapshot() {
        let (home, _received, mut writer) = new_writer(None);
        // 4,000 bytes are free above the reserve. Measure another directory, so that the snapshot counts as unwritten.
        writer.space.probe.stats = |_| Some([4_020, 400, 100]);
        writer.space.probe.snapshot_dir = home.path().join("other");
        assert!(writer.admit(0));
        // The empty tree is at zxid 0, so the snapshot waits for the log until the shutdown.
        writer.snapshotter.set_durable(Zxid(-1));
        writer.start_snapshot();
        // A skipped snapshot must not release the space of the running one.
        writer.start_snapshot();
        assert!(writer.admit(1));
        assert!(!writer.admit(3_990));
        writer.snapshotter.shutdown();
        assert!(writer.admit(3_990));
    }

    /// Regression test: a directory that had replaced the original one was unlocked when the writer exited, although a
    /// snapshot could still be writing to it.
    #[test]
    fn replaced_directory_stays_locked_until_the_snapshotter_shuts_down() {
        let (home, _received, mut writer) = new_writer(Some(0));
        let (snapshotter, dir) = (Arc::clone(&writer.snapshotter), home.path().join("version-2"));
        std::fs::rename(&dir, home.path().join("moved")).unwrap();
        writer.check_files().unwrap();
        drop(writer);
        let is_locked = || std::fs::File::open(&dir).unwrap().try_lock_shared().is_err();
        assert!(is_locked());
        snapshotter.shutdown();
        assert!(!is_locked());
    }

    /// Regression test: a scrub could move files aside after the server had unlocked its directories.
    #[test]
    fn shutdown_cancels_the_removal_of_files_by_a_scrub() {
        let (_home, _received, writer) = new_writer(Some(0));
        let version = writer.snapshotter.files_version();
        writer.snapshotter.shutdown();
        assert_eq!(writer.snapshotter.if_files_unchanged(version, || ()), None);
    }

    /// Regression test: `version-2` was replaced at runtime by a directory with a newer snapshot. The server detected
    /// that, but created its next log file there anyway, although recovery would start from the foreign snapshot.
    #[test]
    fn refused_directory_gets_no_log_file() {
        for has_open_log in [true, false] {
            let (home, _received, mut writer) = new_writer(Some(0));
            if has_open_log {
                assert!(writer.log(&[batch(1, 64)]).is_ok());
            }
            let dir = home.path().join("version-2");
            std::fs::rename(&dir, home.path().join("moved")).unwrap();
            std::fs::create_dir(&dir).unwrap();
            std::fs::write(dir.join("snapshot.500000000"), "").unwrap();
            assert!(writer.roll().is_err());
            assert_eq!(writer.log(&[batch(2, 64)]).is_ok(), has_open_log);
            assert!(!dir.join("log.2").exists());
        }
    }

    /// Regression test: the log could fill the disk while an early purge was verifying the previous snapshot. The next
    /// snapshot then did not fit, so nothing could be purged, and writes stayed paused.
    #[test]
    fn log_leaves_room_for_a_snapshot_from_the_start_of_an_early_purge() {
        let (_home, _received, mut writer) = new_writer(None);
        // 3,000 bytes are free above the reserve, which counts as low.
        writer.space.probe.stats = |_| Some([4_000, 20_000, 100]);
        let (shared, snapshotter) = (Arc::new(SharedReplicaState::for_tests()), Arc::clone(&writer.snapshotter));
        writer.reclaimer = DiskSpaceReclaimer::new(&ServerConfig::default(), &writer.space, &shared, &writer.metrics);
        assert!(writer.log(&[batch(1, 8192)]).is_ok() && writer.admit(0));
        // The lock delays the purge, as a slow verification would.
        snapshotter.with_files(|| {
            assert!(writer.maintain().is_ok() && snapshotter.is_busy());
            assert!(writer.space.admit(1, || ()));
            assert!(!writer.space.admit(2_990, || ()));
        });
        snapshotter.shutdown();
        assert!(writer.admit(2_700), "the space is still reserved");
    }

    /// Regression test: an early purge made the scrubber discard its findings even if it had removed nothing. Such
    /// purges can repeat, so the scrubber might never report a damaged snapshot.
    #[test]
    fn purge_invalidates_a_scrub_only_if_it_removes_files() {
        let (home, _received, mut writer) = new_writer(Some(0));
        let (snapshotter, dir) = (Arc::clone(&writer.snapshotter), home.path().join("version-2"));
        snapshotter.write().unwrap();
        std::fs::write(dir.join("snapshot.1"), "damaged").unwrap();
        let version = snapshotter.files_version();
        writer.reclaimer.start(&snapshotter, &mut writer.space, &writer.events);
        while snapshotter.is_busy() {
            std::thread::yield_now();
        }
        assert_eq!(snapshotter.files_version(), version);
        for zxid in 1..=3 {
            std::fs::copy(dir.join("snapshot.0"), dir.join(format!("snapshot.{zxid}"))).unwrap();
        }
        snapshotter.purge();
        assert_ne!(snapshotter.files_version(), version);
    }

    /// Regression test: the disk thread waited until all queued entries fitted at once. If a pause had queued more than
    /// the disk could hold, writes never resumed, although every purge would have made room for more entries.
    #[test]
    fn queue_that_exceeds_the_free_space_is_logged_in_parts() {
        let (_home, received, mut writer) = new_writer(None);
        // 87,500 bytes may be logged while writes are paused, which is 43 of these entries.
        writer.space.probe.stats = |_| Some([100_000, 200_000, 100]);
        let entries = (1..=100).map(|zxid| (Zxid(zxid), Bytes::from(vec![1_u8; 2000]))).collect();
        let sender = queue_batch(&writer, TxnLogBatch { entries, through: 107, sent_ms: 0 });
        // A closed queue ends any wait for space.
        drop(sender);

        assert!(writer.run_queued().is_ok());
        assert_eq!(writer.snapshotter.durable(), Zxid(100));
        let persisted = std::iter::from_fn(|| received.queue.try_recv().ok())
            .filter_map(|event| if let EventLoopInput::Persisted(through) = event { Some(through) } else { None });
        assert_eq!(persisted.collect::<Vec<_>>(), [7 + 43, 7 + 86, 107]);
    }

    /// Regression test: an early purge deleted the snapshot that a truncation needed, after Zab had accepted the
    /// truncation. The member then declared its intact history lost, and stopped voting.
    #[test]
    fn truncation_below_a_purged_snapshot_keeps_the_history() {
        for has_later_snapshot in [true, false] {
            let (home, _received, mut writer) = new_writer(Some(0));
            let dir = home.path().join("version-2");
            let restart_requested = Arc::clone(writer.restart_requested.insert(Arc::default()));
            let (tree, options) = (DataTree::new(), SnapshotWriteOptions::default());
            let cursor = SnapshotCursor::new(&tree);
            snapshot::write(disk().as_ref(), &dir, cursor, &BTreeMap::new(), &options, |visit| visit(&tree)).unwrap();
            let new_name = if has_later_snapshot { "snapshot.2" } else { "removed" };
            std::fs::rename(dir.join("snapshot.0"), dir.join(new_name)).unwrap();
            let error = writer.store.truncate(Zxid(1)).unwrap_err();
            writer.finish(error.into()).unwrap();
            assert!(restart_requested.load(Ordering::Acquire));
            assert_eq!(storage::is_loss_recorded(disk().as_ref(), &dir).unwrap(), !has_later_snapshot);
        }
    }

    /// Regression test: a member restarted as soon as its disk was full, if its last batch had not been applied yet.
    #[test]
    fn full_disk_causes_a_restart_only_if_the_tree_keeps_lagging() {
        for (sync_limit, should_restart) in [(Duration::MAX, false), (Duration::ZERO, true)] {
            let (_home, _received, mut writer) = new_writer(None);
            (writer.restart_requested, writer.sync_limit) = (Some(Arc::default()), sync_limit);
            writer.space.probe.stats = |_| Some([0, 400, 100]);
            writer.reclaimer.record_failures_for_tests();
            writer.snapshotter.set_durable(Zxid(1));
            drop(queue_batch(&writer, batch(2, 2048)));
            let exit = writer.run_queued();
            writer.snapshotter.shutdown();
            assert_eq!(matches!(exit, Err(DiskThreadExit::RestartRequested)), should_restart);
        }
    }

    /// Queues the installation of an empty snapshot for `writer`, followed by `appends`, and closes the queue.
    fn queue_install(writer: &DiskWriter, zxid: Zxid, appends: Vec<DiskTask>) {
        let (tree, mut image) = (DataTree::new(), Vec::new());
        snapshot::write_stream(&mut image, SnapshotCursor::new(&tree), &BTreeMap::new(), |visit| visit(&tree)).unwrap();
        let (dir, options) = (&writer.space.probe.snapshot_dir, storage::StorageRecoveryOptions::default());
        let received = storage::receive_snapshot(&disk(), dir, 1, zxid, &mut &image[..], &options).unwrap();
        let operation = NonAppendDiskOperation::Install(Box::new(received), SnapshotAncestryVerdict::Descendant);
        let mut tasks = vec![DiskTask::Operation { seq: 1, operation, reload: true }];
        tasks.extend(appends);
        DiskTaskSender(Arc::clone(&writer.queue)).send(&mut tasks).unwrap();
    }

    /// Regression test: if the leader's snapshot had used part of the reserve, it was never installed, although that
    /// needs no space. The files that it replaces could then not be purged.
    #[test]
    fn received_snapshot_is_installed_while_writes_are_paused() {
        let (_home, _received, mut writer) = new_writer(None);
        writer.space.probe.stats = |_| Some([10_000, 400_000, 100]);
        queue_install(&writer, Zxid(1), vec![DiskTask::Append(TxnLogBatch { through: 2, ..batch(2, 100) })]);
        assert!(matches!(writer.run_queued(), Err(DiskThreadExit::EventLoopStopped)));
        assert_eq!(writer.snapshotter.durable(), Zxid(1), "the snapshot is installed, and the append still waits");
    }

    /// Regression test: if the disk filled between the end of a snapshot sync and the start of serving, the tree stayed
    /// fuzzy. The member then neither took a snapshot nor restarted.
    #[test]
    fn full_disk_causes_a_restart_if_a_sync_has_left_the_tree_fuzzy() {
        for has_synced in [false, true] {
            let (_home, _received, mut writer) = new_writer(None);
            let shared = Arc::new(SharedReplicaState::with_tree_for_tests(DataTree::new(), TreeIntegrityStatus::Fuzzy));
            writer.reclaimer =
                DiskSpaceReclaimer::new(&ServerConfig::default(), &writer.space, &shared, &writer.metrics);
            if has_synced {
                queue_install(&writer, Zxid::ZERO, Vec::new());
                assert!(writer.run_queued().is_ok());
            }
            writer.restart_requested = Some(Arc::default());
            writer.reclaimer.record_failures_for_tests();
            // A restart cannot help a tree that is fuzzy after recovery, and would repeat forever.
            assert_eq!(writer.restart_if_deadlocked().is_err(), has_synced);
        }
    }

    /// Regression test: the last part of a queue that was logged in parts cancelled a snapshot that was due.
    #[test]
    fn due_snapshot_survives_the_next_log_write() {
        let (_home, _received, mut writer) = new_writer(Some(0));
        writer.due = LogRollOrSnapshotAction::RollAndSnapshot;
        assert!(writer.log(&[batch(1, 100)]).is_ok());
        assert_eq!(writer.due, LogRollOrSnapshotAction::RollAndSnapshot);
    }
}
