//! The event loop. Each iteration feeds queued events to the `Replica` state machine and dispatches its outputs.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;

use tokio::sync::{oneshot, watch};

use super::event_queues::EventQueues;
use super::peers::Peers;
use crate::replica::{ConnId, Input, Output, Replica, Request, SharedState};
use crate::server::context::registry::{ConnectionRegistry, Outgoing};
use crate::server::disk::snapshotter::Snapshotter;
use crate::server::disk::writer::{DiskTask, LogBatch};
use crate::server::mailbox::{Event, Stopped};
use crate::server::telemetry::clock::Clock;
use crate::server::telemetry::metrics::{EnsembleMeter, Metrics, ZabProgress};
use crate::wire::quorum::Packet;
use crate::zab::{self, DiskWrite, Role, WriteSeq};

/// The state of the event loop.
pub(crate) struct EventLoop {
    pub(crate) replica: Replica,
    pub(crate) shared: Arc<SharedState>,
    pub(crate) clock: Clock,
    pub(crate) registry: Arc<ConnectionRegistry>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) meter: EnsembleMeter,
    pub(crate) snapshotter: Arc<Snapshotter>,
    /// Access to the other members. `None` for a standalone server.
    pub(crate) peers: Option<Peers>,
    /// Publishes this member's current role.
    pub(crate) role: watch::Sender<Role>,
    pub(crate) disk: Sender<Vec<DiskTask>>,
    /// Publishes whether the server is in read-only mode, serving reads without a leader.
    pub(crate) read_only: Arc<AtomicBool>,
    /// Signalled when a requested resignation has completed.
    pub(crate) resigned: Option<oneshot::Sender<()>>,
    /// Disk tasks to submit at the end of the current iteration.
    pub(crate) tasks: Vec<DiskTask>,
    /// Connections waiting to be closed. Losing the leader adds all connections at once.
    pub(crate) to_close: VecDeque<ConnId>,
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
    pub(crate) fn run_iteration(&mut self, queues: &mut EventQueues) -> Result<(), Stopped> {
        let (began_ms, before) = (self.clock.monotonic_ms(), self.replica.work_done());
        self.metrics.in_iteration.begin(began_ms);
        self.process_events(queues)?;
        self.metrics.in_iteration.end();
        self.record_progress(began_ms);
        self.metrics.iteration_time.add(self.clock.monotonic_ms().saturating_sub(began_ms));
        self.metrics.iteration_work.add(self.replica.work_done().saturating_sub(before));
        self.flush()
    }

    /// Returns the monotonic time in milliseconds at which the next iteration is due if no event arrives.
    pub(crate) fn due_ms(&self) -> u64 {
        if self.to_close.is_empty() { self.replica.poll_timeout() } else { 0 }
    }

    fn record_progress(&mut self, now_ms: u64) {
        if self.peers.is_some() {
            self.meter.record(
                ZabProgress::sample(self.replica.peer(), self.replica.role()),
                now_ms,
                &self.metrics.ensemble,
            );
        }
    }

    /// Processes a bounded amount of work: priority events first, then timers, then client events.
    fn process_events(&mut self, queues: &mut EventQueues) -> Result<(), Stopped> {
        let mut taken = 0;
        while taken < MAX_PRIORITY_EVENTS
            && !self.replica.is_overloaded()
            && let Some(event) = queues.pop_priority()
        {
            taken += 1;
            self.handle(event)?;
        }
        if self.clock.monotonic_ms() >= self.replica.poll_timeout() {
            let touched = Input::Touched(self.registry.take_touched_sessions());
            self.replica.enqueue(self.clock.now(), [touched, Input::Tick]);
        }
        self.replica.run_pending();
        self.dispatch_outputs()?;
        let until = self.replica.work_done().saturating_add(CLIENT_WORK_BUDGET);
        while self.replica.work_done() < until
            && !self.replica.is_overloaded()
            && let Some(event) = queues.pop_client()
        {
            if let Some(rest) = self.handle_client_event(event, until)? {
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

    /// Processes a client event. Returns the unprocessed remainder if the work budget `until` runs out.
    fn handle_client_event(&mut self, event: Event, until: u64) -> Result<Option<Event>, Stopped> {
        let now = self.clock.now();
        let rest = match event {
            Event::Connect { conn, request } => {
                self.replica.enqueue(now, [Input::Connect { conn, request }]);
                None
            }
            Event::Disconnected(conn) => {
                self.replica.enqueue(now, [Input::Disconnected { conn }]);
                None
            }
            Event::Requests { requests, sent_ms } => self.handle_requests(requests, sent_ms, until),
            other => return self.handle(other).map(|()| None),
        };
        self.dispatch_outputs()?;
        Ok(rest)
    }

    fn handle(&mut self, event: Event) -> Result<(), Stopped> {
        let now = self.clock.now();
        match event {
            Event::Peer(batch) => {
                self.metrics.ensemble.record_proposal_latency(&batch.inputs, self.replica.role(), now.wall_ms);
                if let Some(peers) = &mut self.peers {
                    batch.inputs.iter().for_each(|input| peers.on_input(input));
                }
                self.replica.enqueue(now, batch.inputs.into_iter().map(Input::Zab));
            }
            Event::Persisted(through) => self.replica.enqueue(now, [Input::Persisted { through }]),
            Event::Reloaded { through, tree, sessions } => {
                self.shared.replace(*tree, sessions);
                self.snapshotter.resume();
                self.replica.enqueue(now, [Input::StateReplaced { through }]);
            }
            Event::GetSessionExpiries(answer) => {
                let touched = self.registry.take_touched_sessions();
                self.replica.enqueue(now, [Input::Touched(touched)]);
                // The requester may have been cancelled.
                let _ = answer.send(self.replica.session_buckets());
            }
            Event::GetLearnerStats(answer) => {
                // The requester may have been cancelled.
                let _ = answer.send(self.replica.learner_stats());
            }
            Event::Resign(done) => {
                self.resigned = Some(done);
                self.replica.enqueue(now, [Input::Zab(zab::Input::Resign)]);
            }
            Event::Pause(held) => drop(held.recv()),
            Event::Wake => {}
            Event::Stop => return Err(Stopped),
            client @ (Event::Connect { .. } | Event::Requests { .. } | Event::Disconnected(_)) => {
                return self.handle_client_event(client, u64::MAX).map(drop);
            }
        }
        self.dispatch_outputs()
    }

    fn handle_requests(&mut self, requests: Vec<Request>, sent_ms: u64, until: u64) -> Option<Event> {
        let (now, mut requests, mut count) = (self.clock.now(), requests.into_iter(), 0);
        while self.replica.work_done() < until
            && let Some(request) = requests.next()
        {
            count += 1;
            self.replica.enqueue(now, [Input::Request(request)]);
        }
        let queued = self.metrics.replica_queue.fetch_sub(count, Ordering::Relaxed);
        self.metrics.replica_queue_size.add_many(queued as u64, count as u64);
        self.metrics.replica_queue_time.add_many(now.monotonic_ms.saturating_sub(sent_ms), count as u64);
        let took_ms = self.clock.monotonic_ms().saturating_sub(now.monotonic_ms);
        self.metrics.replica_process_time.add_many(took_ms / count.max(1) as u64, count as u64);
        let rest: Vec<Request> = requests.collect();
        (!rest.is_empty()).then_some(Event::Requests { requests: rest, sent_ms })
    }

    /// Dispatches the replica's outputs. Disk writes are buffered until the end of the iteration.
    fn dispatch_outputs(&mut self) -> Result<(), Stopped> {
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Persist { ticket, write } => self.persist(ticket, write)?,
                Output::ReplaceState { ticket } => self.reload_after(ticket)?,
                Output::Zab(zab::Output::Resigned) => {
                    if let Some(done) = self.resigned.take() {
                        // The caller may have timed out.
                        let _ = done.send(());
                    }
                }
                Output::Zab(output) => {
                    self.count_syncs(&output);
                    let peers = self.peers.as_mut().ok_or_else(no_peers)?;
                    peers.execute(output, &self.shared)?;
                }
                Output::RoleChanged(role) => {
                    self.metrics.role_since_ms.store(self.clock.monotonic_ms(), Ordering::Relaxed);
                    tracing::info!(?role, zxid = %self.shared.tree().last_zxid(), "this member's role has changed");
                    self.role.send_replace(role);
                }
                Output::ReadOnly(serves) => {
                    tracing::info!(enabled = serves, "read-only mode changed");
                    self.read_only.store(serves, Ordering::Relaxed);
                }
                Output::Connected { conn, response } => {
                    if !self.registry.queue(conn, Outgoing::Connected(response)) {
                        self.metrics.stale_replies.add(1);
                    }
                }
                Output::Close { conn } => self.to_close.push_back(conn),
                Output::FatalError(reason) => {
                    tracing::error!(%reason, "fatal replica error; stopping the server");
                    return Err(Stopped);
                }
            }
        }
        Ok(())
    }

    /// Counts SNAP and DIFF/TRUNC syncs in the metrics.
    fn count_syncs(&self, output: &zab::Output) {
        match output {
            zab::Output::SendSnapshot { .. } => self.metrics.snapshots_sent.add(1),
            zab::Output::Send { packet: Packet::Diff { .. } | Packet::Trunc { .. }, .. } => {
                self.metrics.diffs_sent.add(1);
            }
            _ => {}
        }
    }

    fn persist(&mut self, ticket: WriteSeq, write: DiskWrite) -> Result<(), Stopped> {
        let DiskWrite::Append { zxid, payload } = write else {
            let change = self.peers.as_ref().ok_or_else(no_peers)?.to_disk_change(&write)?;
            self.tasks.push(DiskTask::Change { ticket, change, reload: false });
            return Ok(());
        };
        if self.peers.is_some() && matches!(self.replica.role(), Role::Leading { .. }) {
            self.metrics.proposal_sizes.add_one(payload.len() as u64);
        }
        if !matches!(self.tasks.last(), Some(DiskTask::Append(_))) {
            self.tasks.push(DiskTask::Append(LogBatch::default()));
        }
        if let Some(DiskTask::Append(batch)) = self.tasks.last_mut() {
            batch.entries.push((zxid, payload));
            batch.through = ticket;
        }
        Ok(())
    }

    /// Requests a state reload after the given disk operation, which must be the most recently queued task.
    fn reload_after(&mut self, expected: WriteSeq) -> Result<(), Stopped> {
        match self.tasks.last_mut() {
            Some(DiskTask::Change { ticket, reload, .. }) if *ticket == expected => {
                *reload = true;
                Ok(())
            }
            _ => {
                tracing::error!(
                    ticket = expected,
                    "internal error: state reload does not follow the last disk operation; stopping the server"
                );
                Err(Stopped)
            }
        }
    }

    /// Ends an iteration: wakes the connection and peer tasks that have output, and submits the buffered disk tasks.
    fn flush(&mut self) -> Result<(), Stopped> {
        self.registry.wake();
        if let Some(peers) = &self.peers {
            peers.wake();
        }
        if self.tasks.is_empty() {
            return Ok(());
        }
        let sent_ms = self.clock.monotonic_ms();
        let mut tasks = std::mem::take(&mut self.tasks);
        for task in &mut tasks {
            if let DiskTask::Append(batch) = task {
                batch.sent_ms = sent_ms;
                self.metrics.disk_entries.add(batch.entries.len() as u64);
                self.metrics.disk_queue.fetch_add(batch.entries.len(), Ordering::Relaxed);
            }
        }
        self.disk.send(tasks).map_err(|_| Stopped)
    }
}

/// Logs an ensemble-only output on a standalone server. The server must stop, since faking a result would be unsafe.
fn no_peers() -> Stopped {
    tracing::error!("internal error: ensemble operation on a standalone server; stopping the server");
    Stopped
}
