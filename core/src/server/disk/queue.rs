//! The queue of disk tasks, which the event loop fills.
//!
//! Two consumers share it: the log task for short writes, and the disk thread for everything else. Only the holder of
//! the `DiskWriter` takes tasks, so they run in order.

use std::sync::{Arc, Condvar, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;

use super::fsync_time::FsyncTimeMovingAverage;
use crate::nonpoison::Mutex;
use crate::server::mailbox::{EventLoopStoppedError, LogRollRequest};
use crate::state::tree::SnapshotAncestryVerdict;
use crate::storage::ReceivedSnapshot;
use crate::wire::Zxid;
use crate::zab::DiskWriteSeq;

/// A task for the disk writer. Tasks run in queue order, so their write sequence numbers never decrease.
#[derive(Debug)]
pub(crate) enum DiskTask {
    /// Appends entries to the transaction log.
    Append(TxnLogBatch),
    /// A disk operation other than a log append. Such operations are never batched.
    Operation {
        /// The write sequence number of the operation.
        seq: DiskWriteSeq,
        operation: NonAppendDiskOperation,
        /// Whether to reload the tree and sessions after the operation.
        reload: bool,
    },
    /// Rolls the log and optionally starts a snapshot.
    Checkpoint(LogRollRequest),
}

/// Transaction log entries, in zxid order.
#[derive(Debug, Default)]
pub(crate) struct TxnLogBatch {
    pub(crate) entries: Vec<(Zxid, Bytes)>,
    /// The write sequence number of the last entry. The entries have consecutive numbers.
    pub(crate) through: DiskWriteSeq,
    /// Monotonic time at which the batch was queued, in milliseconds.
    pub(crate) sent_ms: u64,
}

/// A disk operation other than a log append.
#[derive(Debug)]
pub(crate) enum NonAppendDiskOperation {
    AcceptedEpoch(u32),
    CurrentEpoch(u32),
    HistoryLost { reason: String },
    Truncate { to: Zxid },
    Install(Box<ReceivedSnapshot>, SnapshotAncestryVerdict),
}

/// The pending disk tasks.
#[derive(Default)]
pub(crate) struct DiskTaskQueue {
    state: Mutex<DiskQueueState>,
    /// Wakes the log task.
    pushed: Notify,
    /// Wakes the disk thread.
    thread_wanted: Condvar,
    pub(crate) fsync_time: FsyncTimeMovingAverage,
}

#[derive(Default)]
struct DiskQueueState {
    tasks: Vec<DiskTask>,
    /// The number of log entries in `tasks`.
    entries: usize,
    /// True from the time the disk thread is asked to run until it waits again.
    is_thread_active: bool,
    /// True once the event loop, the log task or the disk thread has exited.
    is_closed: bool,
}

/// The event loop's end of a [`DiskTaskQueue`]. Dropping it makes the disk thread exit after the queued tasks.
pub(crate) struct DiskTaskSender(pub(crate) Arc<DiskTaskQueue>);

impl DiskTaskSender {
    /// Moves `tasks` to the queue. Fails if the disk thread or the log task has exited.
    pub(crate) fn send(&self, tasks: &mut Vec<DiskTask>) -> Result<(), EventLoopStoppedError> {
        let mut state = self.0.state.lock();
        if state.is_closed {
            return Err(EventLoopStoppedError);
        }
        state.entries += tasks.iter().map(DiskTask::entry_count).sum::<usize>();
        state.tasks.append(tasks);
        let is_thread_active = state.is_thread_active;
        drop(state);
        if !is_thread_active {
            self.0.pushed.notify_one();
        }
        Ok(())
    }
}

impl Drop for DiskTaskSender {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl DiskTaskQueue {
    /// Waits until tasks are queued while the disk thread is idle. Returns false once the queue is closed.
    pub(super) async fn pushed(&self) -> bool {
        self.pushed.notified().await;
        !self.state.lock().is_closed
    }

    /// Takes all queued tasks if `accept` returns true for them.
    pub(super) fn take_if(&self, accept: impl FnOnce(&[DiskTask]) -> bool) -> Option<Vec<DiskTask>> {
        let mut state = self.state.lock();
        accept(&state.tasks).then(|| {
            state.entries = 0;
            std::mem::take(&mut state.tasks)
        })
    }

    /// Takes all queued tasks.
    pub(super) fn take(&self) -> Vec<DiskTask> {
        self.take_if(|_| true).unwrap_or_default()
    }

    /// Returns the number of queued log entries.
    pub(super) fn entries(&self) -> usize {
        self.state.lock().entries
    }

    /// Makes the disk thread run.
    pub(super) fn wake_thread(&self) {
        if !std::mem::replace(&mut self.state.lock().is_thread_active, true) {
            self.thread_wanted.notify_one();
        }
    }

    /// Blocks the disk thread until it is woken or `timeout` passes. Returns false if the queue is closed and empty.
    ///
    /// If the queue is not empty and `keeps_tasks` is set, returns at once, so that the disk thread runs the queued
    /// writes. Otherwise, any queued writes go to the queue's other consumer, the async task for short log writes.
    pub(super) fn wait_for_tasks(&self, keeps_tasks: bool, timeout: Duration) -> bool {
        let mut state = self.state.lock();
        if state.tasks.is_empty() || !keeps_tasks {
            state.is_thread_active = false;
            if !state.tasks.is_empty() {
                self.pushed.notify_one();
            }
            let is_idle = |state: &mut DiskQueueState| !state.is_thread_active && !state.is_closed;
            let waited = self.thread_wanted.wait_timeout_while(state, timeout, is_idle);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            state.is_thread_active = true;
        }
        !(state.is_closed && state.tasks.is_empty())
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// Refuses further tasks, and wakes both consumers so that they exit.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.pushed.notify_one();
        self.thread_wanted.notify_one();
    }
}

impl DiskTask {
    pub(crate) fn entry_count(&self) -> usize {
        match self {
            DiskTask::Append(batch) => batch.entries.len(),
            DiskTask::Operation { .. } | DiskTask::Checkpoint(_) => 0,
        }
    }

    /// Returns the number of bytes that this task adds to the transaction log.
    pub(super) fn log_bytes(&self) -> u64 {
        match self {
            DiskTask::Append(batch) => batch.entries.iter().map(|(_, entry)| entry_bytes(entry)).sum(),
            DiskTask::Operation { .. } | DiskTask::Checkpoint(_) => 0,
        }
    }
}

/// Returns the number of bytes that `entry` adds to the transaction log.
fn entry_bytes(entry: &Bytes) -> u64 {
    /// Bytes per entry for the checksum, length and end marker.
    const ENTRY_OVERHEAD_BYTES: u64 = 13;
    entry.len() as u64 + ENTRY_OVERHEAD_BYTES
}

/// Removes and returns a prefix of `tasks` that adds less than `allowance` bytes to the log, splitting a batch if
/// necessary. The prefix ends with the entry that brings its size to `target_bytes`, at the latest.
pub(super) fn take_prefix(tasks: &mut Vec<DiskTask>, allowance: u64, target_bytes: u64) -> Vec<DiskTask> {
    if allowance == 0 {
        return Vec::new();
    }
    let mut taken_bytes = 0;
    for index in 0..tasks.len() {
        let DiskTask::Append(batch) = &mut tasks[index] else { continue };
        let first_excluded = batch.entries.iter().position(|(_, entry)| {
            let has_enough = taken_bytes >= target_bytes;
            taken_bytes += entry_bytes(entry);
            has_enough || taken_bytes >= allowance
        });
        let Some(count) = first_excluded else { continue };
        let head = (count > 0).then(|| {
            let entries = batch.entries.drain(..count).collect();
            let through = batch.through - batch.entries.len() as DiskWriteSeq;
            DiskTask::Append(TxnLogBatch { entries, through, sent_ms: batch.sent_ms })
        });
        return tasks.drain(..index).chain(head).collect();
    }
    std::mem::take(tasks)
}
