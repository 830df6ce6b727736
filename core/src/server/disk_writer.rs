//! The disk thread: whatever has queued becomes one write and one `fdatasync`, then the member is told (group commit). What an
//! ensemble asks of a disk beside that, epochs, truncation and snapshots of a leader, is done between two such groups.
//!
//! On a disk that is almost full it waits. A disk error ends the thread: nothing is acknowledged any more, and the server says why and stops.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::clock::Clock;
use super::disk_space::DiskSpace;
use super::event::Event;
use super::mailbox::Mailbox;
use super::metrics::Metrics;
use super::snapshotter::Snapshotter;
use crate::storage::{DirLock, Error, ReceivedSnapshot, SnapshotDue, SnapshotTrigger, Store};
use crate::tree::DataTree;
use crate::wire::Zxid;
use crate::zab::Ticket;

/// So few transactions are applied sooner than the member's thread is woken. For more, the next sync does not wait.
const FEW: u64 = 16;
/// Between two looks at a disk that is almost full.
const FULL_DISK_PAUSE: Duration = Duration::from_millis(250);

/// What the disk is to do, in the order of the tickets.
#[derive(Debug)]
pub(super) enum DiskTask {
    /// Add to the log.
    Append(LogBatch),
    /// Anything else, by itself.
    Change {
        /// Its ticket.
        ticket: Ticket,
        /// What to do.
        change: Change,
        /// Whether the state is to be read again afterwards.
        reload: bool,
    },
}

/// Entries for the log, in their order.
#[derive(Debug, Default)]
pub(super) struct LogBatch {
    pub(super) entries: Vec<(Zxid, Bytes)>,
    /// The ticket of the last of them.
    pub(super) through: Ticket,
    /// The monotonic millisecond in which they were sent.
    pub(super) sent_ms: u64,
}

/// A change of the disk that is no new entry of the log.
#[derive(Debug)]
pub(super) enum Change {
    AcceptedEpoch(u32),
    CurrentEpoch(u32),
    Truncate { to: Zxid },
    Install(Box<ReceivedSnapshot>),
}

/// A tree, and the timeouts of its sessions in milliseconds.
type State = (DataTree, BTreeMap<i64, i32>);

/// What the disk thread works with.
pub(super) struct DiskWriter {
    pub(super) store: Store,
    /// No other server writes here while this one may.
    pub(super) _locks: Vec<DirLock>,
    pub(super) trigger: SnapshotTrigger,
    pub(super) space: DiskSpace,
    pub(super) snapshotter: Arc<Snapshotter>,
    /// A slower sync is reported.
    pub(super) slow: Duration,
    pub(super) clock: Clock,
    pub(super) metrics: Arc<Metrics>,
}

/// The member's thread is gone, or the disk fails.
enum End {
    NobodyListens,
    Failed(Error),
}

impl From<Error> for End {
    fn from(error: Error) -> Self {
        End::Failed(error)
    }
}

impl DiskWriter {
    /// Runs until the member's thread is gone.
    ///
    /// # Errors
    /// The first failure to write or to sync.
    pub(super) fn run(mut self, tasks: &Receiver<Vec<DiskTask>>, events: &Mailbox) -> Result<(), Error> {
        while let Ok(first) = tasks.recv() {
            match self.gather(first, tasks).and_then(|tasks| self.carry_out(tasks, events)) {
                Ok(()) => {}
                Err(End::NobodyListens) => return Ok(()),
                Err(End::Failed(error)) => return Err(error),
            }
        }
        Ok(())
    }

    /// Adds whatever else has queued, and waits until the disk has room for it. To consensus that is a disk that hangs: it bounds what
    /// queues, and leaves the ensemble to the others.
    fn gather(&mut self, mut tasks: Vec<DiskTask>, queue: &Receiver<Vec<DiskTask>>) -> Result<Vec<DiskTask>, End> {
        loop {
            tasks.extend(queue.try_iter().flatten());
            if self.space.admit(tasks.iter().map(log_bytes).sum(), || self.snapshotter.purge()) {
                return Ok(tasks);
            }
            std::thread::sleep(FULL_DISK_PAUSE);
            match queue.try_recv() {
                Ok(more) => tasks.extend(more),
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Disconnected) => return Err(End::NobodyListens),
            }
        }
    }

    fn carry_out(&mut self, tasks: Vec<DiskTask>, events: &Mailbox) -> Result<(), End> {
        let mut batches = Vec::new();
        for task in tasks {
            match task {
                DiskTask::Append(batch) => batches.push(batch),
                DiskTask::Change { ticket, change, reload } => {
                    self.log(&batches, events)?;
                    batches.clear();
                    let installed = self.change(change)?;
                    tell(events, Event::Persisted(ticket))?;
                    if reload {
                        // Until the member has the state there is nothing to make a snapshot of.
                        self.snapshotter.suspend();
                        let (tree, sessions) = installed.map_or_else(|| self.reload(), Ok)?;
                        tell(events, Event::Reloaded { through: ticket, tree: Box::new(tree), sessions })?;
                    }
                }
            }
        }
        self.log(&batches, events)
    }

    /// Adds everything to the log, and tells the member when it is on disk.
    fn log(&mut self, batches: &[LogBatch], events: &Mailbox) -> Result<(), End> {
        // Batches come in the order of their tickets.
        let Some(through) = batches.last().map(|batch| batch.through) else { return Ok(()) };
        let started_ms = self.clock.monotonic_ms();
        self.metrics.in_log_write.begin(started_ms);
        let (txns, bytes) = self.append(batches, started_ms)?;
        self.sync()?;
        self.metrics.in_log_write.end();
        if let Some((zxid, _)) = batches.iter().rev().find_map(|batch| batch.entries.last()) {
            self.snapshotter.logged(*zxid);
        }
        self.measure(batches, started_ms);
        let pass_on = if txns <= FEW { Mailbox::deliver } else { Mailbox::send };
        pass_on(events, Event::Persisted(through)).map_err(|_| End::NobodyListens)?;
        self.roll_if_due(txns, bytes)?;
        Ok(())
    }

    /// Returns the state of a snapshot that was installed: to read it again would keep the leader waiting.
    fn change(&mut self, change: Change) -> Result<Option<State>, Error> {
        match change {
            Change::AcceptedEpoch(epoch) => self.store.set_accepted_epoch(epoch)?,
            Change::CurrentEpoch(epoch) => self.store.set_current_epoch(epoch)?,
            Change::Truncate { to } => {
                tracing::info!(%to, "removing what the leader does not have from the log");
                let snapshotter = Arc::clone(&self.snapshotter);
                let truncated = snapshotter.exclusively(|| self.store.truncate(to));
                if truncated.as_ref().is_err_and(Error::wants_snapshot) {
                    // Consensus asks for no such cut as far as it knows the snapshots: one of them is damaged.
                    self.store.give_up_history()?;
                    tracing::error!(
                        "what is left of this member's files is not enough to follow the leader: start it again while the others are up, and \
                         the leader sends it everything"
                    );
                }
                truncated.inspect(|()| self.snapshotter.logged(to))?;
            }
            Change::Install(mut snapshot) => {
                tracing::info!(zxid = %snapshot.zxid(), "putting the leader's snapshot in place of log and state");
                let snapshotter = Arc::clone(&self.snapshotter);
                snapshotter.exclusively(|| self.store.install(&snapshot))?;
                snapshotter.logged(snapshot.zxid());
                return Ok(Some(snapshot.take_state()));
            }
        }
        Ok(None)
    }

    /// The state as the disk has it.
    fn reload(&mut self) -> Result<State, Error> {
        let recovered = self.store.reload()?;
        tracing::info!("{}", recovered.report);
        Ok((recovered.tree, recovered.sessions))
    }

    /// Appends everything to the log; how many entries, and of how many bytes.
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

    fn measure(&self, batches: &[LogBatch], started_ms: u64) {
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
        if took > self.slow {
            self.metrics.slow_syncs.add(1);
            tracing::warn!(ms = took.as_millis(), "syncing the transaction log was slow; writes wait for it");
        }
        Ok(())
    }

    fn roll_if_due(&mut self, txns: u64, bytes: u64) -> Result<(), Error> {
        let due = self.trigger.logged(txns, bytes, self.store.file_bytes());
        if due != SnapshotDue::No {
            self.store.roll()?;
        }
        if due == SnapshotDue::RollAndSnapshot && self.space.admit_snapshot(|| self.snapshotter.purge()) {
            self.snapshotter.start();
        }
        Ok(())
    }
}

/// What a task adds to the log, in bytes.
fn log_bytes(task: &DiskTask) -> u64 {
    /// Checksum, length and end mark.
    const FRAMING: u64 = 13;
    match task {
        DiskTask::Append(batch) => batch.entries.iter().map(|(_, entry)| entry.len() as u64 + FRAMING).sum(),
        DiskTask::Change { .. } => 0,
    }
}

fn tell(events: &Mailbox, event: Event) -> Result<(), End> {
    events.send(event).map_err(|_| End::NobodyListens)
}
