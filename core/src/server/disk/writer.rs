//! The disk thread. It combines all queued log entries into one write and one `fdatasync` (group commit), then notifies
//! the event loop. Epoch updates, truncations and snapshot installs run between groups.
//!
//! The thread waits while the disk is almost full. On an I/O error it exits: no further write is acknowledged, and the
//! server logs the error and stops.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::commits::{CommitRecorder, RECORD_INTERVAL};
use super::reclaim::SpaceReclaimer;
use super::snapshotter::Snapshotter;
use super::space::DiskSpaceMonitor;
use crate::server::mailbox::{Checkpoint, LoopEvent, LoopEventSender};
use crate::server::telemetry::clock::UptimeClock;
use crate::server::telemetry::metrics::ServerMetrics;
use crate::state::tree::{DataTree, Lineage};
use crate::storage::{DirLock, DurableStore, Error, ReceivedSnapshot, Retention, SnapshotAction, SnapshotTrigger};
use crate::wire::Zxid;
use crate::zab::WriteSeq;

/// Maximum number of newly durable transactions for which the disk thread runs the event loop inline, which is faster
/// than waking the replica thread. Larger batches go to the replica thread, so that the next fsync is not delayed.
const MAX_INLINE_TXNS: u64 = 16;
/// Interval for rechecking free space while the disk is almost full.
const FULL_DISK_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A task for the disk thread. Tasks run in the order of their write sequence numbers.
#[derive(Debug)]
pub(crate) enum DiskTask {
    /// Appends entries to the transaction log.
    Append(LogBatch),
    /// A disk operation other than a log append. Such operations are never batched.
    Operation {
        /// The write sequence number of the operation.
        seq: WriteSeq,
        operation: DiskOperation,
        /// Whether to reload the tree and sessions after the operation.
        reload: bool,
    },
    /// Rolls the log for the scrub thread.
    Checkpoint(Checkpoint),
}

/// Transaction log entries, in zxid order.
#[derive(Debug, Default)]
pub(crate) struct LogBatch {
    pub(crate) entries: Vec<(Zxid, Bytes)>,
    /// The write sequence number of the last entry.
    pub(crate) through: WriteSeq,
    /// Monotonic time at which the batch was sent to the disk thread, in milliseconds.
    pub(crate) sent_ms: u64,
}

/// A disk operation other than a log append.
#[derive(Debug)]
pub(crate) enum DiskOperation {
    AcceptedEpoch(u32),
    CurrentEpoch(u32),
    HistoryLost { reason: String },
    Truncate { to: Zxid },
    Install(Box<ReceivedSnapshot>, Lineage),
}

/// A data tree and its session timeouts in milliseconds, keyed by session ID.
type TreeAndSessions = (DataTree, BTreeMap<i64, i32>);

/// The state of the disk thread.
pub(crate) struct DiskWorker {
    pub(crate) store: DurableStore,
    /// Directory locks that keep other servers out for as long as this thread can write.
    pub(crate) _locks: Vec<DirLock>,
    pub(crate) trigger: SnapshotTrigger,
    pub(crate) space: DiskSpaceMonitor,
    pub(crate) reclaimer: SpaceReclaimer,
    pub(crate) commits: CommitRecorder,
    pub(crate) snapshotter: Arc<Snapshotter>,
    /// An fsync that takes longer than this logs a warning.
    pub(crate) fsync_warn_threshold: Duration,
    pub(crate) clock: UptimeClock,
    pub(crate) metrics: Arc<ServerMetrics>,
    /// Set before the thread exits to have the server restarted. `None` for a standalone server, which never needs it.
    pub(crate) restart_requested: Option<Arc<AtomicBool>>,
}

/// The reason the disk thread exits.
enum DiskThreadExit {
    EventLoopStopped,
    RestartRequested,
    Failed(Error),
}

impl From<Error> for DiskThreadExit {
    fn from(error: Error) -> Self {
        DiskThreadExit::Failed(error)
    }
}

impl DiskWorker {
    /// Processes disk tasks until the replica thread exits.
    ///
    /// # Errors
    /// Returns the first write or fsync error.
    pub(crate) fn run(mut self, tasks: &Receiver<Vec<DiskTask>>, events: &LoopEventSender) -> Result<(), Error> {
        loop {
            let executed = match tasks.recv_timeout(RECORD_INTERVAL) {
                Ok(first) => self.collect_tasks(first, tasks, events).and_then(|tasks| self.execute(tasks, events)),
                Err(RecvTimeoutError::Timeout) => {
                    // Measure while idle too, so that the probes report a full disk before a write waits for it.
                    self.space.admit(0, || self.snapshotter.purge());
                    Ok(())
                }
                Err(RecvTimeoutError::Disconnected) => Err(DiskThreadExit::EventLoopStopped),
            };
            match executed.and_then(|()| self.maintain(events)) {
                Ok(()) => {}
                Err(DiskThreadExit::EventLoopStopped | DiskThreadExit::RestartRequested) => break,
                Err(DiskThreadExit::Failed(error)) => return self.on_failure(error),
            }
        }
        self.commits.record(self.snapshotter.durable_committed());
        Ok(())
    }

    /// Requests a restart without history if `error` shows that an ensemble member's files are damaged. Returns any
    /// other error.
    fn on_failure(&mut self, error: Error) -> Result<(), Error> {
        let Some(restarts) = self.restart_requested.as_ref().filter(|_| error.is_damage()) else {
            return Err(error);
        };
        tracing::error!(%error, "this member's files are damaged; restarting to get a snapshot from the leader");
        self.store.mark_history_lost(&error.to_string())?;
        restarts.store(true, Ordering::Release);
        Ok(())
    }

    /// Adds all queued tasks to `tasks` and waits until the disk has space for them. Zab treats the wait like a stalled
    /// disk: it bounds the queue and lets the other members continue without this one.
    fn collect_tasks(
        &mut self,
        mut tasks: Vec<DiskTask>,
        queue: &Receiver<Vec<DiskTask>>,
        events: &LoopEventSender,
    ) -> Result<Vec<DiskTask>, DiskThreadExit> {
        loop {
            tasks.extend(queue.try_iter().flatten());
            if self.space.admit(tasks.iter().map(log_bytes).sum(), || self.snapshotter.purge()) {
                return Ok(tasks);
            }
            self.restart_if_deadlocked()?;
            self.maintain(events)?;
            // Only a finished snapshot frees space, so the entries that it waits for may use the reserve.
            if self.snapshotter.is_waiting_for_log()
                && tasks.first().is_some_and(|task| self.space.fits_in_reserve(log_bytes(task)))
            {
                self.execute(vec![tasks.remove(0)], events)?;
                continue;
            }
            std::thread::sleep(FULL_DISK_POLL_INTERVAL);
            match queue.try_recv() {
                Ok(more) => tasks.extend(more),
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Disconnected) => return Err(DiskThreadExit::EventLoopStopped),
            }
        }
    }

    /// Requests a restart if a member cannot finish a sync for lack of space, and cannot purge its log because the tree
    /// advances only after the sync. Recovery applies the whole log, so that a snapshot can then replace it.
    fn restart_if_deadlocked(&self) -> Result<(), DiskThreadExit> {
        match &self.restart_requested {
            Some(restarts) if self.reclaimer.is_blocked_by_unapplied_log(&self.snapshotter) => {
                tracing::warn!("the disk is full of transactions that are not applied yet; restarting to purge them");
                restarts.store(true, Ordering::Release);
                Err(DiskThreadExit::RestartRequested)
            }
            _ => Ok(()),
        }
    }

    fn execute(&mut self, tasks: Vec<DiskTask>, events: &LoopEventSender) -> Result<(), DiskThreadExit> {
        let mut batches = Vec::new();
        for task in tasks {
            match task {
                DiskTask::Append(batch) => batches.push(batch),
                DiskTask::Checkpoint(checkpoint) => {
                    self.log(&batches, events)?;
                    batches.clear();
                    self.checkpoint(&checkpoint)?;
                }
                DiskTask::Operation { seq, operation, reload } => {
                    self.log(&batches, events)?;
                    batches.clear();
                    let installed = self.perform(operation)?;
                    notify(events, LoopEvent::Persisted(seq))?;
                    if reload {
                        // Block snapshots until the event loop has installed the reloaded state.
                        self.snapshotter.suspend();
                        let (tree, sessions) = installed.map_or_else(|| self.reload(), Ok)?;
                        notify(events, LoopEvent::Reloaded { through: seq, tree: Box::new(tree), sessions })?;
                    }
                }
            }
        }
        self.log(&batches, events)
    }

    /// Appends and fsyncs `batches`, then notifies the event loop that they are durable.
    fn log(&mut self, batches: &[LogBatch], events: &LoopEventSender) -> Result<(), DiskThreadExit> {
        // Batches arrive in sequence order, so the last one has the highest number.
        let Some(through) = batches.last().map(|batch| batch.through) else { return Ok(()) };
        let started_ms = self.clock.monotonic_ms();
        self.metrics.in_log_write.begin(started_ms);
        let (txns, bytes) = self.append(batches, started_ms)?;
        self.sync()?;
        self.metrics.in_log_write.end();
        if let Some((zxid, _)) = batches.iter().rev().find_map(|batch| batch.entries.last()) {
            self.snapshotter.set_durable(*zxid);
        }
        self.record_flush_metrics(batches, started_ms);
        let dispatch =
            if txns <= MAX_INLINE_TXNS { LoopEventSender::send_or_run_inline } else { LoopEventSender::send };
        dispatch(events, LoopEvent::Persisted(through)).map_err(|_| DiskThreadExit::EventLoopStopped)?;
        self.roll_if_due(txns, bytes)?;
        Ok(())
    }

    /// Performs a disk operation. For a snapshot install, returns the snapshot's state, because rereading it from disk
    /// would keep the leader waiting.
    fn perform(&mut self, operation: DiskOperation) -> Result<Option<TreeAndSessions>, Error> {
        self.prepare_for(&operation);
        match operation {
            DiskOperation::AcceptedEpoch(epoch) => self.store.set_accepted_epoch(epoch)?,
            DiskOperation::CurrentEpoch(epoch) => self.store.set_current_epoch(epoch)?,
            DiskOperation::HistoryLost { reason } => self.store.mark_history_lost(&reason)?,
            DiskOperation::Truncate { to } => {
                tracing::info!(%to, "truncating the transaction log to match the leader");
                let snapshotter = Arc::clone(&self.snapshotter);
                // Update the durable zxid under the lock, so that the scrub thread sees it together with the files.
                snapshotter
                    .with_exclusive_files(|| self.store.truncate(to).inspect(|()| snapshotter.set_durable(to)))?;
            }
            DiskOperation::Install(mut snapshot, _) => {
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

    /// Sets how long the data that `operation` removes is kept, and updates the state of the commit record.
    fn prepare_for(&mut self, operation: &DiskOperation) {
        let is_superseded = self.commits.knows_committed_end()
            && matches!(operation, DiskOperation::Truncate { .. } | DiskOperation::Install(_, Lineage::Descendant));
        let may_purge = is_superseded && self.snapshotter.retained_snapshots().is_some();
        self.store.set_retention(if may_purge { Retention::Latest } else { Retention::Permanent });
        match operation {
            DiskOperation::CurrentEpoch(_) => self.commits.has_history = true,
            DiskOperation::HistoryLost { .. } => self.commits.has_history = false,
            DiskOperation::Install(..) => self.commits.on_install(),
            _ => {}
        }
    }

    /// Does the periodic work: records the last commit, and frees disk space if it is low.
    fn maintain(&mut self, events: &LoopEventSender) -> Result<(), DiskThreadExit> {
        if self.commits.is_due() {
            self.commits.record(self.snapshotter.durable_committed());
        }
        if self.commits.has_history && self.reclaimer.is_due(&self.snapshotter) {
            self.store.roll()?;
            self.reclaimer.start(&self.snapshotter, events);
        }
        Ok(())
    }

    /// Reloads the tree and sessions from disk.
    fn reload(&mut self) -> Result<TreeAndSessions, Error> {
        let recovered = self.store.reload()?;
        tracing::info!("{}", recovered.report);
        Ok((recovered.tree, recovered.sessions))
    }

    /// Appends `batches` to the log without fsync. Returns the number of entries and bytes.
    fn append(&mut self, batches: &[LogBatch], started_ms: u64) -> Result<(u64, u64), Error> {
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

    fn record_flush_metrics(&self, batches: &[LogBatch], started_ms: u64) {
        let now_ms = self.clock.monotonic_ms();
        self.metrics.disk_flush_time.add(now_ms.saturating_sub(started_ms));
        for batch in batches {
            let since_sent_ms = now_ms.saturating_sub(batch.sent_ms);
            self.metrics.disk_queue_and_flush_time.add_many(since_sent_ms, batch.entries.len() as u64);
        }
    }

    fn sync(&mut self) -> Result<(), Error> {
        let started = Instant::now();
        self.store.sync()?;
        let took = started.elapsed();
        self.metrics.fsync_time.add(u64::try_from(took.as_millis()).unwrap_or(u64::MAX));
        self.metrics.fsync_time_us.add(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        if took > self.fsync_warn_threshold {
            self.metrics.slow_syncs.add(1);
            tracing::warn!(ms = took.as_millis(), "syncing the transaction log was slow; writes wait for it");
        }
        Ok(())
    }

    fn checkpoint(&mut self, checkpoint: &Checkpoint) -> Result<(), Error> {
        self.store.roll()?;
        if checkpoint.snapshot && self.space.admit_snapshot(|| self.snapshotter.purge()) {
            self.snapshotter.start();
        }
        // Sending fails only if the scrub thread has exited.
        let _ = checkpoint.done.send(self.snapshotter.durable());
        Ok(())
    }

    fn roll_if_due(&mut self, txns: u64, bytes: u64) -> Result<(), Error> {
        let due = self.trigger.record_sync(txns, bytes, self.store.file_bytes());
        if due != SnapshotAction::No {
            self.store.roll()?;
        }
        if due == SnapshotAction::RollAndSnapshot && self.space.admit_snapshot(|| self.snapshotter.purge()) {
            self.snapshotter.start();
        }
        Ok(())
    }
}

/// Returns the number of bytes that `task` adds to the transaction log.
fn log_bytes(task: &DiskTask) -> u64 {
    /// Bytes per entry for the checksum, length and end marker.
    const ENTRY_OVERHEAD_BYTES: u64 = 13;
    match task {
        DiskTask::Append(batch) => {
            batch.entries.iter().map(|(_, entry)| entry.len() as u64 + ENTRY_OVERHEAD_BYTES).sum()
        }
        DiskTask::Operation { .. } | DiskTask::Checkpoint(_) => 0,
    }
}

fn notify(events: &LoopEventSender, event: LoopEvent) -> Result<(), DiskThreadExit> {
    events.send(event).map_err(|_| DiskThreadExit::EventLoopStopped)
}
