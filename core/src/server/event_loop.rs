//! A turn of the member: it takes what has queued, lets the machine work, and passes on what comes out.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;

use tokio::sync::{oneshot, watch};

use super::clock::Clock;
use super::disk_writer::{DiskTask, LogBatch};
use super::event::Event;
use super::lanes::Lanes;
use super::mailbox::Stopped;
use super::metrics::{EnsembleMeter, Metrics, Progress};
use super::peers::Peers;
use super::registry::{Outgoing, Registry};
use super::snapshotter::Snapshotter;
use crate::replica::{ConnId, Input, Output, Replica, Request, Shared};
use crate::wire::quorum::Packet;
use crate::zab::{self, Role, Ticket, Write};

/// What a turn works with.
pub(super) struct EventLoop {
    pub(super) replica: Replica,
    pub(super) shared: Arc<Shared>,
    pub(super) clock: Clock,
    pub(super) registry: Arc<Registry>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) meter: EnsembleMeter,
    pub(super) snapshotter: Arc<Snapshotter>,
    /// The other members; a standalone server has none.
    pub(super) peers: Option<Peers>,
    /// Where it is told what this member does.
    pub(super) role: watch::Sender<Role>,
    pub(super) disk: Sender<Vec<DiskTask>>,
    /// Where it is told whether clients that only read are served without a leader.
    pub(super) read_only: Arc<AtomicBool>,
    /// Who waits until this member has handed over.
    pub(super) resigned: Option<oneshot::Sender<()>>,
    /// What the disk is to do at the end of this turn.
    pub(super) tasks: Vec<DiskTask>,
    /// Connections that are to be closed: all of them at once, when there is no leader any more.
    pub(super) to_close: VecDeque<ConnId>,
}

/// How much is done for clients in one turn, as [`Replica::work_done`] counts it. Then whoever waits for this member has its turn again: a
/// thousand znodes are written in some milliseconds.
const WORK_FOR_CLIENTS: u64 = 1_000;
/// Events of the first lane in one turn. They are short, and what they ask for goes out at its end.
const MOST_PER_TURN: usize = 256;
/// Connections that are closed in one turn.
const CLOSED_PER_TURN: usize = 1_000;

impl EventLoop {
    /// Does a turn's work, and hands on what comes of it.
    pub(super) fn turn(&mut self, lanes: &mut Lanes) -> Result<(), Stopped> {
        let (began_ms, before) = (self.clock.monotonic_ms(), self.replica.work_done());
        self.metrics.in_turn.begin(began_ms);
        self.work(lanes)?;
        self.metrics.in_turn.end();
        self.measure(began_ms);
        self.metrics.turn_time.add(self.clock.monotonic_ms().saturating_sub(began_ms));
        self.metrics.turn_work.add(self.replica.work_done().saturating_sub(before));
        self.flush()
    }

    /// When there is work without any event, in monotonic milliseconds.
    pub(super) fn due_ms(&self) -> u64 {
        if self.to_close.is_empty() { self.replica.poll_timeout() } else { 0 }
    }

    fn measure(&mut self, now_ms: u64) {
        if self.peers.is_some() {
            self.meter.note(Progress::of(self.replica.peer(), self.replica.role()), now_ms, &self.metrics.ensemble);
        }
    }

    /// Everybody has a share of each turn: first who must not wait, at last clients.
    fn work(&mut self, lanes: &mut Lanes) -> Result<(), Stopped> {
        let mut taken = 0;
        while taken < MOST_PER_TURN
            && !self.replica.is_overloaded()
            && let Some(event) = lanes.first()
        {
            taken += 1;
            self.handle(event)?;
        }
        if self.clock.monotonic_ms() >= self.replica.poll_timeout() {
            let touched = Input::Touched(self.registry.touched());
            self.replica.take_in(self.clock.now(), [touched, Input::Tick]);
        }
        self.replica.go_on();
        self.pass_on()?;
        let until = self.replica.work_done().saturating_add(WORK_FOR_CLIENTS);
        while self.replica.work_done() < until
            && !self.replica.is_overloaded()
            && let Some(event) = lanes.client()
        {
            if let Some(rest) = self.serve(event, until)? {
                lanes.put_back(rest);
            }
        }
        for conn in self.to_close.drain(..self.to_close.len().min(CLOSED_PER_TURN)) {
            if let Some(handle) = self.registry.get(conn) {
                handle.close();
            }
        }
        Ok(())
    }

    /// Does what a client wants; returns what is left of it when the work for this turn is done.
    fn serve(&mut self, event: Event, until: u64) -> Result<Option<Event>, Stopped> {
        let now = self.clock.now();
        let rest = match event {
            Event::Connect { conn, request } => {
                self.replica.take_in(now, [Input::Connect { conn, request }]);
                None
            }
            Event::Disconnected(conn) => {
                self.replica.take_in(now, [Input::Disconnected { conn }]);
                None
            }
            Event::Requests { requests, sent_ms } => self.requests(requests, sent_ms, until),
            other => return self.handle(other).map(|()| None),
        };
        self.pass_on()?;
        Ok(rest)
    }

    fn handle(&mut self, event: Event) -> Result<(), Stopped> {
        let now = self.clock.now();
        match event {
            Event::Peer(arrival) => {
                self.metrics.ensemble.arrived(&arrival.inputs, self.replica.role(), now.wall_ms);
                if let Some(peers) = &mut self.peers {
                    arrival.inputs.iter().for_each(|input| peers.note(input));
                }
                self.replica.take_in(now, arrival.inputs.into_iter().map(Input::Zab));
            }
            Event::Persisted(through) => self.replica.take_in(now, [Input::Persisted { through }]),
            Event::Reloaded { through, tree, sessions } => {
                self.shared.replace(*tree, sessions);
                self.snapshotter.resume();
                self.replica.take_in(now, [Input::StateReplaced { through }]);
            }
            Event::Sessions(answer) => {
                let touched = self.registry.touched();
                self.replica.take_in(now, [Input::Touched(touched)]);
                // Who asked may be gone.
                let _ = answer.send(self.replica.session_buckets());
            }
            Event::Standing(answer) => {
                // Who asked may be gone.
                let _ = answer.send(self.replica.standing());
            }
            Event::Resign(done) => {
                self.resigned = Some(done);
                self.replica.take_in(now, [Input::Zab(zab::Input::Resign)]);
            }
            Event::Hold(held) => drop(held.recv()),
            Event::Wake => {}
            Event::Stop => return Err(Stopped),
            client @ (Event::Connect { .. } | Event::Requests { .. } | Event::Disconnected(_)) => {
                return self.serve(client, u64::MAX).map(drop);
            }
        }
        self.pass_on()
    }

    fn requests(&mut self, requests: Vec<Request>, sent_ms: u64, until: u64) -> Option<Event> {
        let (now, mut requests, mut count) = (self.clock.now(), requests.into_iter(), 0);
        while self.replica.work_done() < until
            && let Some(request) = requests.next()
        {
            count += 1;
            self.replica.take_in(now, [Input::Request(request)]);
        }
        let queued = self.metrics.member_queue.fetch_sub(count, Ordering::Relaxed);
        self.metrics.member_queue_size.add_many(queued as u64, count as u64);
        self.metrics.member_queue_time.add_many(now.monotonic_ms.saturating_sub(sent_ms), count as u64);
        let took_ms = self.clock.monotonic_ms().saturating_sub(now.monotonic_ms);
        self.metrics.member_process_time.add_many(took_ms / count.max(1) as u64, count as u64);
        let rest: Vec<Request> = requests.collect();
        (!rest.is_empty()).then_some(Event::Requests { requests: rest, sent_ms })
    }

    /// Carries out what the member wants done, but for the disk, which is told at the end of the turn.
    fn pass_on(&mut self) -> Result<(), Stopped> {
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Persist { ticket, write } => self.persist(ticket, write)?,
                Output::ReplaceState { ticket } => self.reload_after(ticket)?,
                Output::Zab(zab::Output::Resigned) => {
                    if let Some(done) = self.resigned.take() {
                        // Who waited may have lost patience.
                        let _ = done.send(());
                    }
                }
                Output::Zab(output) => {
                    self.count_syncs(&output);
                    let peers = self.peers.as_mut().ok_or_else(no_peers)?;
                    peers.carry_out(output, &self.shared)?;
                }
                Output::RoleChanged(role) => {
                    self.metrics.role_since_ms.store(self.clock.monotonic_ms(), Ordering::Relaxed);
                    tracing::info!(?role, zxid = %self.shared.tree().last_zxid(), "this member's role has changed");
                    self.role.send_replace(role);
                }
                Output::ReadOnly(serves) => {
                    tracing::info!(serves, "clients that only read, without a leader");
                    self.read_only.store(serves, Ordering::Relaxed);
                }
                Output::Connected { conn, response } => {
                    if !self.registry.queue(conn, Outgoing::Connected(response)) {
                        self.metrics.stale_replies.add(1);
                    }
                }
                Output::Close { conn } => self.to_close.push_back(conn),
                Output::Fatal(why) => {
                    tracing::error!(%why, "the member cannot go on; the server stops");
                    return Err(Stopped);
                }
            }
        }
        Ok(())
    }

    /// How learners are brought up to date.
    fn count_syncs(&self, output: &zab::Output) {
        match output {
            zab::Output::SendSnapshot { .. } => self.metrics.snapshots_sent.add(1),
            zab::Output::Send { packet: Packet::Diff { .. } | Packet::Trunc { .. }, .. } => {
                self.metrics.diffs_sent.add(1);
            }
            _ => {}
        }
    }

    fn persist(&mut self, ticket: Ticket, write: Write) -> Result<(), Stopped> {
        let Write::Append { zxid, payload } = write else {
            let change = self.peers.as_ref().ok_or_else(no_peers)?.change(&write)?;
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

    /// The change with this ticket is the one that was asked for last.
    fn reload_after(&mut self, wanted: Ticket) -> Result<(), Stopped> {
        match self.tasks.last_mut() {
            Some(DiskTask::Change { ticket, reload, .. }) if *ticket == wanted => {
                *reload = true;
                Ok(())
            }
            _ => {
                tracing::error!(
                    ticket = wanted,
                    "the state is to be read after a change that is not the last; the server stops"
                );
                Err(Stopped)
            }
        }
    }

    /// Ends a turn: the connections and the other members are told what there is for them, and the disk is given what was gathered for it.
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

/// To answer for what a standalone server cannot do would break its promises.
fn no_peers() -> Stopped {
    tracing::error!("a standalone server was asked for what only an ensemble does; it stops");
    Stopped
}
