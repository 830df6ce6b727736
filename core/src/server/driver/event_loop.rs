//! The event loop. Each iteration feeds queued events to the `Replica` state machine and dispatches its outputs.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Sender};
use std::time::{Duration, Instant};

use tokio::sync::{oneshot, watch};

use super::event_queues::EventLoopInputQueues;
use super::group_commit::{AdaptiveGroupCommitState, UncommittedProposalCounts};
use super::held_proposals::GroupCommitProposalBuffer;
use super::peers::ZabNetworkDriver;
use crate::replica::{ConnId, Replica, ReplicaClientRequest, ReplicaInput, ReplicaOutput, SharedReplicaState};
use crate::server::context::damage::DataLossStatusPublisher;
use crate::server::context::registry::{ConnectionOutboxMessage, ConnectionRegistry};
use crate::server::disk::queue::{DiskTask, DiskTaskSender, TxnLogBatch};
use crate::server::disk::snapshotter::{Snapshotter, retry_backoff};
use crate::server::mailbox::{EventLoopInput, EventLoopStoppedError, LogRollRequest};
use crate::server::telemetry::clock::UptimeClock;
use crate::server::telemetry::metrics::{ServerMetrics, ZabMetricsRecorder, ZabMetricsSample};
use crate::wire::quorum::ZabPacket;
use crate::zab::{self, DiskWriteSeq, ZabDiskWrite, ZabRole};

/// The state of the event loop.
pub(crate) struct EventLoop {
    pub(crate) replica: Replica,
    pub(crate) shared: Arc<SharedReplicaState>,
    pub(crate) clock: UptimeClock,
    pub(crate) registry: Arc<ConnectionRegistry>,
    pub(crate) metrics: Arc<ServerMetrics>,
    pub(crate) meter: ZabMetricsRecorder,
    pub(crate) snapshotter: Arc<Snapshotter>,
    /// The number of snapshots that `save_unlogged_reconfig` has requested to persist the current member list.
    pub(crate) snapshot_attempts: u32,
    /// The monotonic time in milliseconds at which the retry backoff of `save_unlogged_reconfig` started.
    pub(crate) snapshot_attempt_ms: u64,
    pub(crate) damage: DataLossStatusPublisher,
    /// Access to the other members. `None` for a standalone server.
    pub(crate) peers: Option<ZabNetworkDriver>,
    /// Publishes this member's current role.
    pub(crate) role: watch::Sender<ZabRole>,
    pub(crate) disk: DiskTaskSender,
    /// Publishes whether the server is in read-only mode, serving reads without a leader.
    pub(crate) read_only: Arc<AtomicBool>,
    /// Signalled when this member has given up leadership for a graceful stop, or has found that it is not the leader.
    pub(crate) resigned: Option<oneshot::Sender<()>>,
    /// Disk tasks to submit at the end of the current iteration, or later if a group commit delays the proposals.
    pub(crate) tasks: Vec<DiskTask>,
    /// `None` if proposals are never delayed.
    pub(crate) group_commit: Option<AdaptiveGroupCommitState>,
    pub(crate) held: GroupCommitProposalBuffer,
    /// The number of proposals that this member has made in the current iteration.
    pub(crate) new_proposals: usize,
    /// The monotonic time in milliseconds until which proposals are delayed for a group commit, or `u64::MAX` if none
    /// are delayed.
    pub(crate) release_ms: u64,
    /// Connections waiting to be closed. Losing the leader adds all connections at once.
    pub(crate) to_close: VecDeque<ConnId>,
    /// Dropping this sender stops the scrub thread.
    pub(crate) _scrubbing: Sender<()>,
}

/// Budget for client requests per iteration, in units of [`Replica::work_done`]. It bounds the latency of peer and disk
/// events: writing 1,000 znodes takes a few milliseconds.
const CLIENT_WORK_BUDGET: u64 = 1_000;
/// Maximum number of priority events per iteration. They are cheap, but their outputs are only flushed when the
/// iteration ends.
const MAX_PRIORITY_EVENTS: usize = 256;
/// Maximum number of connections closed per iteration.
const MAX_CLOSES_PER_ITERATION: usize = 1_000;

impl EventLoop {
    /// Runs one iteration and flushes its outputs.
    pub(crate) fn run_iteration(&mut self, queues: &mut EventLoopInputQueues) -> Result<(), EventLoopStoppedError> {
        let (began_ms, before) = (self.clock.monotonic_ms(), self.replica.work_done());
        self.metrics.in_iteration.begin(began_ms);
        self.process_events(queues)?;
        self.save_unlogged_reconfig(began_ms);
        self.record_progress(began_ms);
        let ended_ms = self.clock.monotonic_ms();
        if self.metrics.activity.is_enabled() {
            let progress = (self.replica.peer(), self.replica.role(), self.shared.committed());
            self.metrics.activity.timeline.record_iteration(progress, (began_ms, ended_ms), &self.clock);
        }
        self.metrics.iteration_time.add(ended_ms.saturating_sub(began_ms));
        self.metrics.iteration_work.add(self.replica.work_done().saturating_sub(before));
        self.flush()?;
        self.metrics.in_iteration.end();
        Ok(())
    }

    /// Returns the monotonic time in milliseconds at which the next iteration is due if no event arrives.
    pub(crate) fn due_ms(&self) -> u64 {
        if self.to_close.is_empty() { self.replica.poll_timeout().min(self.release_ms) } else { 0 }
    }

    /// Requests snapshots, with backoff, while the active member list is from a reconfig that the data files lack.
    ///
    /// That happens after a restore, for example. Retries need no timer, because Zab's ticks and pings keep the event
    /// loop of a serving member running.
    fn save_unlogged_reconfig(&mut self, now_ms: u64) {
        if self.replica.take_unlogged_reconfig() {
            self.snapshotter.mark_unsaved();
            self.snapshot_attempts = 0;
        }
        if self.snapshotter.is_busy() {
            self.snapshot_attempt_ms = now_ms;
            return;
        }
        if !self.snapshotter.has_unsaved_changes() || self.replica.role() == ZabRole::Looking {
            return;
        }
        let waited = Duration::from_millis(now_ms.saturating_sub(self.snapshot_attempt_ms));
        if waited >= retry_backoff(self.snapshot_attempts) {
            let attempt = self.snapshot_attempts.saturating_add(1);
            (self.snapshot_attempts, self.snapshot_attempt_ms) = (attempt, now_ms);
            tracing::info!(attempt, "the data files lack the current member list; taking a snapshot");
            self.tasks.push(DiskTask::Checkpoint(LogRollRequest { snapshot: true, done: mpsc::channel().0 }));
        }
    }

    fn record_progress(&mut self, now_ms: u64) {
        if self.peers.is_some() {
            self.damage.update(self.replica.peer(), self.replica.role());
            // The cursor of a learner is zero until its sync begins.
            let cursors = self.replica.peer().learner_progress().map(|learner| learner.sent);
            self.snapshotter.keep_log_after(cursors.filter(|sent| sent.0 > 0).min());
            let sample = ZabMetricsSample::sample(self.replica.peer(), self.replica.role());
            self.meter.record(sample, now_ms, &self.metrics.ensemble);
        }
    }

    /// Processes a bounded amount of work: priority events first, then timers, then client events.
    fn process_events(&mut self, queues: &mut EventLoopInputQueues) -> Result<(), EventLoopStoppedError> {
        let mut taken = 0;
        while taken < MAX_PRIORITY_EVENTS
            && !self.replica.is_overloaded()
            && let Some(event) = queues.pop_priority()
        {
            taken += 1;
            self.handle(event, u64::MAX)?;
        }
        if self.clock.monotonic_ms() >= self.replica.poll_timeout() {
            let touched = ReplicaInput::Touched(self.registry.take_touched_sessions());
            self.replica.enqueue(self.clock.now(), [touched, ReplicaInput::Tick]);
        }
        self.replica.run_pending();
        self.dispatch_outputs()?;
        if let Some(peers) = &mut self.peers
            && !self.replica.has_delayed_disk_writes()
        {
            peers.release_closed_links();
        }
        let until = self.replica.work_done().saturating_add(CLIENT_WORK_BUDGET);
        while self.replica.work_done() < until
            && !self.replica.is_overloaded()
            && let Some(event) = queues.pop_client()
        {
            if let Some(rest) = self.handle(event, until)? {
                queues.requeue_client(rest);
            }
        }
        for conn in self.to_close.drain(..self.to_close.len().min(MAX_CLOSES_PER_ITERATION)) {
            if let Some(handle) = self.registry.get(conn) {
                handle.close();
            }
        }
        Ok(())
    }

    /// Processes an event. Returns the unprocessed requests of a batch if the work budget `until` runs out.
    fn handle(&mut self, event: EventLoopInput, until: u64) -> Result<Option<EventLoopInput>, EventLoopStoppedError> {
        let now = self.clock.now();
        let mut rest = None;
        match event {
            EventLoopInput::Connect { conn, request } => {
                self.replica.enqueue(now, [ReplicaInput::Connect { conn, request }]);
            }
            EventLoopInput::Disconnected(conn) => self.replica.enqueue(now, [ReplicaInput::Disconnected { conn }]),
            EventLoopInput::Requests { requests, sent_ms } => rest = self.handle_requests(requests, sent_ms, until),
            EventLoopInput::Peer(batch) => {
                self.metrics.ensemble.record_proposal_latency(&batch.inputs, self.replica.role(), now.wall_ms);
                if let Some(peers) = &mut self.peers {
                    batch.inputs.iter().for_each(|input| peers.on_input(input));
                }
                self.replica.enqueue(now, batch.inputs.into_iter().map(ReplicaInput::Zab));
            }
            EventLoopInput::Persisted(through) => self.replica.enqueue(now, [ReplicaInput::Persisted { through }]),
            EventLoopInput::Reloaded { through, tree, sessions } => {
                self.shared.replace(*tree, sessions);
                self.snapshotter.resume();
                self.replica.enqueue(now, [ReplicaInput::StateReplaced { through }]);
            }
            EventLoopInput::GetSessionExpiries(reply) => {
                let touched = self.registry.take_touched_sessions();
                self.replica.enqueue(now, [ReplicaInput::Touched(touched)]);
                // Sending fails only if the requester was cancelled.
                let _ = reply.send(self.replica.session_buckets());
            }
            EventLoopInput::GetLocalSessionExpiries(reply) => {
                let touched = self.registry.take_touched_sessions();
                self.replica.enqueue(now, [ReplicaInput::Touched(touched)]);
                // Sending fails only if the requester was cancelled.
                let _ = reply.send(self.replica.local_session_buckets());
            }
            EventLoopInput::GetLearnerStats(reply) => {
                // Sending fails only if the requester was cancelled.
                let _ = reply.send(self.replica.learner_stats());
            }
            EventLoopInput::Probe => self.replica.request_probe(),
            EventLoopInput::Checkpoint(checkpoint) => self.tasks.push(DiskTask::Checkpoint(checkpoint)),
            EventLoopInput::Resign(done) => {
                self.resigned = Some(done);
                self.replica.enqueue(now, [ReplicaInput::Zab(zab::ZabInput::Resign)]);
            }
            EventLoopInput::Pause(release_rx) => {
                if release_rx.recv().is_ok() {
                    return Err(EventLoopStoppedError);
                }
            }
            EventLoopInput::Stop => return Err(EventLoopStoppedError),
        }
        self.dispatch_outputs()?;
        Ok(rest)
    }

    fn handle_requests(
        &mut self,
        requests: Vec<ReplicaClientRequest>,
        sent_ms: u64,
        until: u64,
    ) -> Option<EventLoopInput> {
        let (now, mut requests, mut count) = (self.clock.now(), requests.into_iter(), 0);
        while self.replica.work_done() < until
            && let Some(request) = requests.next()
        {
            count += 1;
            self.replica.enqueue(now, [ReplicaInput::Request(request)]);
        }
        let queued = self.metrics.replica_queue.fetch_sub(count, Ordering::Relaxed);
        self.metrics.replica_queue_size.add_many(queued as u64, count as u64);
        self.metrics.replica_queue_time.add_many(now.monotonic_ms.saturating_sub(sent_ms), count as u64);
        let took_ms = self.clock.monotonic_ms().saturating_sub(now.monotonic_ms);
        self.metrics.replica_process_time.add_many(took_ms / count.max(1) as u64, count as u64);
        let rest: Vec<ReplicaClientRequest> = requests.collect();
        (!rest.is_empty()).then_some(EventLoopInput::Requests { requests: rest, sent_ms })
    }

    /// Dispatches the replica's outputs. Disk writes are only collected in `self.tasks`, which `flush` submits.
    fn dispatch_outputs(&mut self) -> Result<(), EventLoopStoppedError> {
        while let Some(output) = self.replica.poll_output() {
            match output {
                ReplicaOutput::Persist { seq, write } => self.persist(seq, write)?,
                ReplicaOutput::ReplaceState { seq } => self.reload_after(seq)?,
                ReplicaOutput::Zab(zab::ZabOutput::Resigned) => {
                    if let Some(done) = self.resigned.take() {
                        // Sending fails only if the caller has stopped waiting for the resignation.
                        let _ = done.send(());
                    }
                }
                ReplicaOutput::Zab(output) => {
                    self.count_syncs(&output);
                    let outputs = self.held.route(output);
                    self.execute_on_peers(outputs)?;
                }
                ReplicaOutput::RoleChanged(role) => {
                    self.metrics.role_since_ms.store(self.clock.monotonic_ms(), Ordering::Relaxed);
                    tracing::info!(?role, zxid = %self.shared.tree().last_zxid(), "this member's role has changed");
                    self.role.send_replace(role);
                }
                ReplicaOutput::ReadOnly(enabled) => {
                    tracing::info!(enabled = enabled, "read-only mode changed");
                    self.read_only.store(enabled, Ordering::Relaxed);
                }
                ReplicaOutput::Connected { conn, response } => {
                    if !self.registry.queue(conn, ConnectionOutboxMessage::Connected(response)) {
                        self.metrics.stale_replies.add(1);
                    }
                }
                ReplicaOutput::Close { conn } => self.to_close.push_back(conn),
                ReplicaOutput::FatalError(reason) => {
                    tracing::error!(%reason, "fatal replica error; stopping the server");
                    return Err(EventLoopStoppedError);
                }
            }
        }
        Ok(())
    }

    fn execute_on_peers(
        &mut self,
        outputs: impl IntoIterator<Item = zab::ZabOutput>,
    ) -> Result<(), EventLoopStoppedError> {
        outputs.into_iter().try_for_each(|output| {
            self.peers.as_mut().ok_or_else(no_peers)?.execute(output, &self.shared, &self.snapshotter.missing)
        })
    }

    /// Counts SNAP and DIFF/TRUNC syncs in the metrics.
    fn count_syncs(&self, output: &zab::ZabOutput) {
        match output {
            zab::ZabOutput::SendSnapshot { .. } => self.metrics.snapshots_sent.add(1),
            zab::ZabOutput::Send { packet: ZabPacket::Diff { .. } | ZabPacket::Trunc { .. }, .. } => {
                self.metrics.diffs_sent.add(1);
            }
            _ => {}
        }
    }

    fn persist(&mut self, seq: DiskWriteSeq, write: ZabDiskWrite) -> Result<(), EventLoopStoppedError> {
        let ZabDiskWrite::Append { zxid, payload } = write else {
            if let ZabDiskWrite::HistoryLost { reason } = &write {
                self.damage.reason.clone_from(reason);
            }
            let operation = self.peers.as_ref().ok_or_else(no_peers)?.to_disk_operation(&write)?;
            self.tasks.push(DiskTask::Operation { seq, operation, reload: false });
            return Ok(());
        };
        if self.is_leader() {
            if self.peers.is_some() {
                self.metrics.proposal_sizes.add_one(payload.len() as u64);
            }
            self.new_proposals += 1;
            if self.group_commit.as_ref().is_some_and(AdaptiveGroupCommitState::is_delaying) {
                self.held.add(zxid);
            }
        }
        if !matches!(self.tasks.last(), Some(DiskTask::Append(_))) {
            self.tasks.push(DiskTask::Append(TxnLogBatch::default()));
        }
        if let Some(DiskTask::Append(batch)) = self.tasks.last_mut() {
            debug_assert!(batch.entries.is_empty() || seq == batch.through + 1, "a gap in the write sequence numbers");
            batch.entries.push((zxid, payload));
            batch.through = seq;
        }
        Ok(())
    }

    /// Requests a state reload after the given disk operation, which must be the most recently queued task.
    fn reload_after(&mut self, expected: DiskWriteSeq) -> Result<(), EventLoopStoppedError> {
        match self.tasks.last_mut() {
            Some(DiskTask::Operation { seq, reload, .. }) if *seq == expected => {
                *reload = true;
                Ok(())
            }
            _ => {
                tracing::error!(
                    seq = expected,
                    "internal error: a reload of the tree was requested for a disk operation that is not the last one \
                     queued; stopping the server"
                );
                Err(EventLoopStoppedError)
            }
        }
    }

    fn is_leader(&self) -> bool {
        matches!(self.replica.role(), ZabRole::Leading { .. })
    }

    /// Returns the monotonic time in milliseconds until which to keep the held proposals, or `None` to release them.
    fn hold_until_ms(&mut self) -> Option<u64> {
        let new = std::mem::take(&mut self.new_proposals);
        let held = self.tasks.iter().map(DiskTask::entry_count).sum();
        let is_leader = self.is_leader();
        let policy = self.group_commit.as_mut().filter(|_| is_leader && held > 0)?;
        // The proposals cannot be held if a disk task other than their append is queued, or if some have already been
        // released because another packet had to follow them.
        let must_release = self.tasks.len() > 1 || held != self.held.count();
        let in_flight = self.replica.outstanding().saturating_sub(held);
        let counts = UncommittedProposalCounts { new, held, in_flight, must_release };
        let now = Instant::now();
        let deadline = policy.hold_until(counts, self.disk.0.fsync_time.get(), now)?;
        self.metrics.held_proposals.add(new as u64);
        Some(self.clock.monotonic_ms() + (deadline - now).as_micros().div_ceil(1_000) as u64)
    }

    /// Ends an iteration: wakes the connection and peer tasks that have output. Unless a group commit delays them,
    /// also sends the held packets and submits the buffered disk tasks.
    fn flush(&mut self) -> Result<(), EventLoopStoppedError> {
        self.registry.wake();
        let hold_until_ms = self.hold_until_ms();
        self.release_ms = hold_until_ms.unwrap_or(u64::MAX);
        if hold_until_ms.is_none() {
            let packets = self.held.release();
            self.execute_on_peers(packets)?;
        }
        if let Some(peers) = &self.peers {
            peers.wake();
        }
        if self.tasks.is_empty() || hold_until_ms.is_some() {
            return Ok(());
        }
        let sent_ms = self.clock.monotonic_ms();
        for task in &mut self.tasks {
            if let DiskTask::Append(batch) = task {
                batch.sent_ms = sent_ms;
                self.metrics.disk_entries.add(batch.entries.len() as u64);
                self.metrics.disk_queue.fetch_add(batch.entries.len(), Ordering::Relaxed);
            }
        }
        self.disk.send(&mut self.tasks)
    }
}

/// Logs that the replica of a standalone server produced an output that only an ensemble can execute. The server must
/// stop, since faking a result would be unsafe.
fn no_peers() -> EventLoopStoppedError {
    tracing::error!("internal error: ensemble operation on a standalone server; stopping the server");
    EventLoopStoppedError
}
