//! The event loop that all simulations share: virtual time, peer links, disks, crashes and fault injection.
//!
//! A simulation adds its own state through [`SimulatedSystem`] and its own behaviour through [`SimWorldCallbacks`].

use std::collections::VecDeque;
use std::fmt::Debug;

use menagerie_core::wire::Zxid;
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::wire::quorum::{VoteNotification, ZabPacket};
use menagerie_core::zab::{DiskWriteSeq, QuorumLinkId, ZabConfig, ZabInput, ZabOutput};

use super::disk::{SimDisk, SimEncodedTxn};
use super::event_queue::SimEventQueue;
use super::hierarchy::draw_hierarchy;
use super::nemesis::SimFault;
use super::network::{SimConnectFailureMode, SimMemberIndex, SimNetwork};
use super::options::SimOptions;
use super::settings::{SimSettingsGenerator, is_fault_enabled};
use super::violation::SimViolation;

/// `tickTime` of simulated members, in milliseconds.
pub const TICK_MS: u64 = 100;
/// `syncLimit` of simulated members, in ticks.
pub const SYNC_LIMIT: u64 = 5;

/// The system under test in a simulation: the Zab layer alone, or complete servers with their clients.
///
/// The implementing type holds the state that [`SimWorld`] does not share between the kinds of simulation. Its
/// associated types define the events, the per-member state and the invariant checker.
pub trait SimulatedSystem: Sized {
    /// The bugs that can be planted.
    type Bug: Copy + PartialEq;
    /// The events that only this kind of simulation has.
    type Event: Debug;
    /// The state of a member that a crash destroys.
    type VolatileState;
    /// Additional state of a member that survives a crash.
    type PersistentState;
    /// The checker of invariants.
    type Oracle;
    /// The statistics of a successful run.
    type Report;
    /// Maximum length of a trace. Older lines are dropped.
    const TRACE_LINES: usize;

    /// Creates the model and its oracle. `servers` includes the spares, and `ensemble` does not.
    fn new(servers: EnsembleConfig, ensemble: &EnsembleConfig) -> (Self, Self::Oracle);

    /// Completes a member's Zab configuration, and creates its disk and the other state that survives a crash.
    fn new_persistent_state(
        id: i64,
        config: &mut ZabConfig,
        options: &SimOptions<Self::Bug>,
    ) -> (SimDisk, Self::PersistentState);

    /// Returns the member that handles `event`. The event is deferred while that member is paused.
    fn target(_event: &Self::Event) -> Option<SimMemberIndex> {
        None
    }
}

/// The behaviour that is specific to one kind of simulation, implemented by its [`SimWorld`].
pub trait SimWorldCallbacks<M: SimulatedSystem> {
    /// Schedules the first events of the workload.
    fn start_workload(&mut self);

    /// Draws the delay until the next fault, in milliseconds, and the fault.
    fn draw_fault(&mut self) -> (u64, SimFault);

    /// Applies a fault that the shared event loop does not handle: `BreakClients` or `SetClockOffset`.
    fn inject_model_fault(&mut self, _fault: SimFault) {}

    /// Handles one of the model's own events.
    fn handle(&mut self, event: M::Event) -> Result<(), SimViolation>;

    /// Starts a member's process from its disk. The error describes why recovery failed.
    fn recover(&mut self, at: SimMemberIndex) -> Result<(), String>;

    /// Runs just before a member's process ends. The first `kept` unsynced writes survive.
    fn on_crash(&mut self, at: SimMemberIndex, kept: usize);

    /// Passes an input to a member's Zab state machine, and processes the outputs.
    fn zab_input(&mut self, at: SimMemberIndex, input: ZabInput) -> Result<(), SimViolation>;

    /// Processes all outputs of a member, and then calls [`SimWorld::schedule_sync_and_timer`].
    fn process_outputs(&mut self, at: SimMemberIndex) -> Result<(), SimViolation>;

    /// Handles a member's timer event. The event may be stale, so the member's timeout need not be due.
    fn on_timer(&mut self, at: SimMemberIndex) -> Result<(), SimViolation>;

    /// Makes a member's writes up to `through` durable. Returns false if the disk failed or files are damaged, which
    /// stops the member.
    fn sync_disk(&mut self, at: SimMemberIndex, through: DiskWriteSeq) -> Result<bool, SimViolation>;

    /// Reports to a member that its writes up to `through` are durable.
    fn on_persisted(&mut self, at: SimMemberIndex, through: DiskWriteSeq) -> Result<(), SimViolation>;

    /// Returns true if the running member `to` accepts a link from the running member `from`.
    fn accepts(&self, from: SimMemberIndex, to: SimMemberIndex) -> bool;

    /// Draws the latency of a message on a peer link, in milliseconds.
    fn link_delay(&mut self) -> u64;

    /// Handles the arrival of a message on a peer link, usually with [`SimWorld::deliver`].
    fn receive(&mut self, link: QuorumLinkId, to: SimMemberIndex, message: SimLinkMessage) -> Result<(), SimViolation>;

    /// Stores a received snapshot until the member installs it. Returns the last reconfiguration in it.
    fn store_snapshot(
        &mut self,
        link: QuorumLinkId,
        to: SimMemberIndex,
        snapshot: Vec<SimEncodedTxn>,
    ) -> Option<EnsembleConfig>;

    /// Checks that the ensemble has recovered from all faults, and returns the statistics of the run.
    fn finish(&mut self) -> Result<M::Report, SimViolation>;
}

/// A message on the link between a learner and its leader.
#[derive(Debug)]
pub enum SimLinkMessage {
    /// A Zab packet.
    Packet(ZabPacket),
    /// A SNAP packet, with the transactions that the snapshot contains.
    Snapshot(ZabPacket, Vec<SimEncodedTxn>),
    /// The sender closed the link.
    Closed,
}

/// A scheduled event. The first `SimMemberIndex` field is the member that handles it. A `u64` field is that member's
/// incarnation (its number of starts) when the event was scheduled.
#[derive(Debug)]
pub enum SimEvent<E> {
    /// The member's timer fires.
    Timer(SimMemberIndex),
    /// An fsync completes.
    Synced(SimMemberIndex, u64, DiskWriteSeq),
    /// A planted bug reports writes as durable without an fsync.
    FalselySynced(SimMemberIndex, u64, DiskWriteSeq),
    /// An election notification arrives. The fields are the recipient, the sender and the notification.
    Vote(SimMemberIndex, SimMemberIndex, VoteNotification),
    /// A learner's attempt to connect to a leader completes. The fields are the learner and the leader.
    Connect(SimMemberIndex, SimMemberIndex),
    /// A message arrives on a link.
    Receive(SimMemberIndex, QuorumLinkId, SimLinkMessage),
    /// All earlier messages on a link have been sent.
    Flushed(SimMemberIndex, u64, QuorumLinkId),
    /// A log read for a learner completes. The range starts after the first zxid and ends with the second.
    LogRead(SimMemberIndex, u64, QuorumLinkId, Zxid, Zxid),
    /// A member's election connection to a peer closes. The fields are the member and the peer.
    PeerDown(SimMemberIndex, SimMemberIndex),
    /// A member's election connection to a peer opens. The fields are the member and the peer.
    PeerUp(SimMemberIndex, SimMemberIndex),
    /// A paused member resumes, and handles its deferred events.
    Resume(SimMemberIndex, u64),
    /// A fault is injected.
    Fault(SimFault),
    /// An event that is specific to one kind of simulation.
    Model(E),
}

/// One simulated server.
pub struct SimMember<M: SimulatedSystem> {
    /// The server id.
    pub id: i64,
    /// The Zab configuration, with the membership that the member last activated.
    pub config: ZabConfig,
    /// The durable state and the unsynced writes.
    pub disk: SimDisk,
    /// The model's state that survives a crash.
    pub machine: M::PersistentState,
    /// The process, or `None` while the member is down.
    pub running: Option<M::VolatileState>,
    /// The number of starts. Events for an earlier incarnation are dropped.
    pub incarnation: u64,
    /// True while an fsync is in progress.
    pub is_syncing: bool,
    /// The maximum duration of an fsync, in milliseconds.
    pub max_sync_ms: u64,
    /// The time of the earliest scheduled [`SimEvent::Timer`].
    timer_ms: Option<u64>,
    /// While the member is paused, the events that have been deferred.
    paused: Option<VecDeque<SimEvent<M::Event>>>,
}

impl<M: SimulatedSystem> SimMember<M> {
    fn new(id: i64, ensemble: EnsembleConfig, options: &SimOptions<M::Bug>) -> Self {
        let mut config = ZabConfig {
            tick_ms: TICK_MS,
            init_limit: 10,
            sync_limit: SYNC_LIMIT,
            finalize_ms: 20,
            max_notification_ms: 1000,
            // These limits hold only a few transactions, so that learners often fall behind.
            max_inflight_bytes: 500,
            backlog_bytes: 500,
            max_snapshot_syncs: 1,
            max_diff_syncs: 1,
            reads_history: options.reads_history,
            force_snapshot_sync: options.forces_snapshots,
            ..ZabConfig::new(id, ensemble)
        };
        let (disk, machine) = M::new_persistent_state(id, &mut config, options);
        let (running, incarnation, is_syncing, timer_ms, paused) = Default::default();
        SimMember { id, config, disk, machine, running, incarnation, is_syncing, max_sync_ms: 5, timer_ms, paused }
    }

    /// Draws the Zab settings for this start, and returns the source of the other settings. Does nothing unless the run
    /// has random settings.
    pub(super) fn draw_settings(&mut self, options: &SimOptions<M::Bug>) -> Option<SimSettingsGenerator> {
        let mut settings =
            options.has_random_settings.then(|| SimSettingsGenerator::new(options.seed, self.id, self.incarnation))?;
        settings.vary_zab(&mut self.config);
        Some(settings)
    }

    /// Returns true if the process is running.
    pub fn is_up(&self) -> bool {
        self.running.is_some()
    }

    /// Returns true if the process is suspended by a pause fault.
    pub fn is_paused(&self) -> bool {
        self.paused.is_some()
    }
}

/// The complete state of one simulation run.
pub struct SimWorld<M: SimulatedSystem> {
    /// The parameters of the run.
    pub options: SimOptions<M::Bug>,
    /// The seeded RNG that chooses the faults, the latencies and the workload.
    pub rng: fastrand::Rng,
    /// The virtual time, in milliseconds.
    pub now_ms: u64,
    /// All servers, including spares, in the order of their ids.
    pub members: Vec<SimMember<M>>,
    /// The links and partitions between members.
    pub network: SimNetwork,
    /// The checker of invariants.
    pub oracle: M::Oracle,
    /// The model's own state.
    pub model: M,
    /// The number of events so far.
    pub events: u64,
    /// The number of successful log reads for learners that were far behind.
    pub log_reads: usize,
    /// The number of times that a newly elected leader asked to copy a learner's history.
    pub history_copies: usize,
    queue: SimEventQueue<SimEvent<M::Event>>,
    /// The deferred events of the member that is resuming now.
    overdue: VecDeque<SimEvent<M::Event>>,
    vote_loss_percent: u8,
    trace: VecDeque<String>,
}

impl<M: SimulatedSystem> SimWorld<M>
where
    Self: SimWorldCallbacks<M>,
{
    /// Creates a world at time 0, with all members down.
    pub fn new(options: SimOptions<M::Bug>) -> Self {
        let ids = 1..=options.voters + options.observers + options.spares;
        let role = |id: i64| if id > options.voters { "observer" } else { "participant" };
        let lines: Vec<String> = ids.clone().map(|id| format!("server.{id}=host{id}:2888:3888:{}", role(id))).collect();
        let servers: EnsembleConfig = lines.join("\n").parse().unwrap_or_default();
        let mut ensemble = servers.clone();
        ensemble.members.retain(|id, _| *id <= options.voters + options.observers);
        let mut rng = fastrand::Rng::with_seed(options.seed);
        if options.has_unusual_quorums {
            ensemble.hierarchy = draw_hierarchy(&mut rng.fork(), &ensemble);
        }
        let members = ids.map(|id| SimMember::new(id, ensemble.clone(), &options)).collect();
        let (model, oracle) = M::new(servers, &ensemble);
        SimWorld {
            rng,
            options,
            now_ms: 0,
            members,
            network: SimNetwork::default(),
            oracle,
            model,
            events: 0,
            log_reads: 0,
            history_copies: 0,
            queue: SimEventQueue::default(),
            overdue: VecDeque::new(),
            vote_loss_percent: 0,
            trace: VecDeque::new(),
        }
    }

    /// Runs the fault phase and the recovery phase, and then the final checks.
    pub fn run(&mut self) -> Result<M::Report, SimViolation> {
        self.schedule_initial_events();
        self.run_until(self.options.faults_ms)?;
        self.repair_faults()?;
        self.run_until(self.ends_ms())?;
        self.finish()
    }

    /// Repeats a run, and returns its last events, one per line.
    pub fn replay(options: &SimOptions<M::Bug>) -> Vec<String> {
        let mut world = Self::new(SimOptions { trace: true, ..*options });
        // Only the trace is needed, because the caller has the result from the first run.
        let _ = world.run();
        world.into_trace()
    }

    /// Schedules the start of all members, the workload and the first fault.
    pub fn schedule_initial_events(&mut self) {
        for at in 0..self.members.len() {
            let delay = self.rng.u64(..50);
            self.schedule(delay, SimEvent::Fault(SimFault::Start(at)));
        }
        self.start_workload();
        let (delay, fault) = self.draw_fault();
        self.schedule(500 + delay, SimEvent::Fault(fault));
    }

    /// Heals all partitions, starts all members, and resets vote loss and fsync latencies. Pauses end by themselves,
    /// and clock offsets remain.
    pub fn repair_faults(&mut self) -> Result<(), SimViolation> {
        let disks = (0..self.members.len()).map(|at| SimFault::SetFsyncLatency(at, 5));
        [SimFault::Heal, SimFault::SetVoteLoss(0), SimFault::StartAll]
            .into_iter()
            .chain(disks)
            .try_for_each(|fault| self.inject(fault))
    }

    /// Returns the time at which the run ends, in milliseconds.
    pub fn ends_ms(&self) -> u64 {
        self.options.faults_ms + self.options.recovery_ms
    }

    /// Returns true once the fault phase is over.
    pub fn faults_have_ended(&self) -> bool {
        self.now_ms >= self.options.faults_ms
    }

    /// Returns true if `bug` is planted in this run.
    pub fn has_bug(&self, bug: M::Bug) -> bool {
        self.options.planted_bug == Some(bug)
    }

    /// Returns the recorded trace.
    pub fn into_trace(self) -> Vec<String> {
        self.trace.into()
    }

    /// Adds a line to the trace, if tracing is on. Timers of members and clients are left out.
    pub fn record_trace(&mut self, entry: &impl Debug) {
        if self.options.trace {
            let line = format!("{:>6} {entry:?}", self.now_ms);
            if !line.contains("Timer(") {
                self.trace.push_back(line);
            }
            if self.trace.len() > M::TRACE_LINES {
                self.trace.pop_front();
            }
        }
    }

    /// Schedules an event `delay_ms` from now.
    pub fn schedule(&mut self, delay_ms: u64, event: SimEvent<M::Event>) {
        self.queue.schedule(self.now_ms + delay_ms, event);
    }

    /// Returns the time of the next event, in milliseconds.
    pub fn next_ms(&self) -> Option<u64> {
        self.queue.next_ms()
    }

    /// Takes the next event if it is due now and matches `predicate`.
    pub fn next_now_if(&mut self, predicate: impl FnOnce(&SimEvent<M::Event>) -> bool) -> Option<SimEvent<M::Event>> {
        if !self.overdue.is_empty() {
            return self.overdue.pop_front_if(|event| predicate(event));
        }
        let event = self.queue.pop_if(self.now_ms, predicate)?;
        self.events += 1;
        self.record_trace(&event);
        Some(event)
    }

    /// Draws a network latency in milliseconds. It is usually short, and sometimes long enough to reorder messages.
    pub fn draw_latency(&mut self) -> u64 {
        if self.rng.u8(..20) == 0 { self.rng.u64(5..60) } else { self.rng.u64(..4) }
    }

    /// Handles all events up to and including `end_ms`.
    pub fn run_until(&mut self, end_ms: u64) -> Result<(), SimViolation> {
        while let Some((at_ms, event)) = self.queue.pop_until(end_ms) {
            self.now_ms = at_ms;
            self.events += 1;
            self.record_trace(&event);
            match Self::target(&event).and_then(|at| self.members[at].paused.as_mut()) {
                Some(deferred) => deferred.push_back(event),
                None => self.dispatch(event)?,
            }
        }
        self.now_ms = end_ms;
        Ok(())
    }

    /// Returns the member whose pause defers `event`.
    fn target(event: &SimEvent<M::Event>) -> Option<SimMemberIndex> {
        match event {
            SimEvent::Timer(at)
            | SimEvent::Synced(at, ..)
            | SimEvent::FalselySynced(at, ..)
            | SimEvent::Vote(at, ..)
            | SimEvent::Connect(at, _)
            | SimEvent::Receive(at, ..)
            | SimEvent::Flushed(at, ..)
            | SimEvent::LogRead(at, ..)
            | SimEvent::PeerDown(at, _)
            | SimEvent::PeerUp(at, _) => Some(*at),
            SimEvent::Resume(..) | SimEvent::Fault(_) => None,
            SimEvent::Model(event) => M::target(event),
        }
    }

    /// Returns true if the member is running and has not restarted since `incarnation`.
    pub fn is_current(&self, at: SimMemberIndex, incarnation: u64) -> bool {
        self.members[at].is_up() && self.members[at].incarnation == incarnation
    }

    fn dispatch(&mut self, event: SimEvent<M::Event>) -> Result<(), SimViolation> {
        match event {
            SimEvent::Timer(at) => {
                self.members[at].timer_ms.take_if(|timer_ms| *timer_ms <= self.now_ms);
                self.on_timer(at)
            }
            SimEvent::Synced(at, incarnation, through) if self.is_current(at, incarnation) => {
                self.members[at].is_syncing = false;
                if self.sync_disk(at, through)? {
                    return self.on_persisted(at, through);
                }
                self.crash(at);
                Ok(())
            }
            SimEvent::FalselySynced(at, incarnation, through) if self.is_current(at, incarnation) => {
                self.on_persisted(at, through)
            }
            SimEvent::Vote(at, from, notification) if self.network.delivers_votes(from, at) => {
                self.zab_input(at, ZabInput::Notification { from: self.members[from].id, notification })
            }
            SimEvent::Connect(at, to) if self.members[at].is_up() => self.connect(at, to),
            SimEvent::Receive(at, link, message) => self.receive(link, at, message),
            SimEvent::Flushed(at, incarnation, link) if self.is_current(at, incarnation) => {
                self.zab_input(at, ZabInput::Flushed { link })
            }
            SimEvent::LogRead(at, incarnation, link, after, through) if self.is_current(at, incarnation) => {
                let (limit, is_purged) = (self.rng.usize(1..6), self.rng.u8(..20) == 0);
                let entries = self.members[at].disk.read_log(after, through, limit).filter(|_| !is_purged);
                self.log_reads += usize::from(entries.is_some());
                let input = entries.map_or(ZabInput::NoHistory { link }, |entries| ZabInput::History { link, entries });
                self.zab_input(at, input)
            }
            SimEvent::PeerDown(at, peer) if !self.members[peer].is_up() => {
                self.zab_input(at, ZabInput::ElectionLinkDown { peer: self.members[peer].id })
            }
            SimEvent::PeerUp(at, peer) if self.members[peer].is_up() => {
                self.zab_input(at, ZabInput::ElectionLinkUp { peer: self.members[peer].id })
            }
            SimEvent::Resume(at, incarnation) if self.is_current(at, incarnation) => {
                self.overdue = self.members[at].paused.take().unwrap_or_default();
                while let Some(event) = self.overdue.pop_front() {
                    self.dispatch(event)?;
                }
                Ok(())
            }
            SimEvent::Fault(fault) if !self.faults_have_ended() => {
                // Each fault schedules the next one. Exclude the members' initial starts, which are `Start` faults in
                // the first 50 ms, or each would begin its own chain of faults.
                if self.now_ms > 50 {
                    let (delay, next) = self.draw_enabled_fault();
                    self.schedule(delay, SimEvent::Fault(next));
                }
                self.inject(fault)
            }
            SimEvent::Model(event) => self.handle(event),
            // The condition on the event's match arm did not hold, so the event is outdated or lost.
            _ => Ok(()),
        }
    }

    fn draw_enabled_fault(&mut self) -> (u64, SimFault) {
        loop {
            let (delay, fault) = self.draw_fault();
            if !self.options.has_random_settings || is_fault_enabled(self.options.seed, fault) {
                return (delay, fault);
            }
        }
    }

    /// Starts an fsync if writes are waiting for one, and schedules the member's timer for `due_ms`.
    pub fn schedule_sync_and_timer(&mut self, at: SimMemberIndex, due_ms: u64) {
        let member = &mut self.members[at];
        if let Some(newest) = member.disk.newest_unsynced()
            && !std::mem::replace(&mut member.is_syncing, true)
        {
            let (delay, incarnation) = (self.rng.u64(..=member.max_sync_ms), member.incarnation);
            self.schedule(delay, SimEvent::Synced(at, incarnation, newest));
        }
        if due_ms < self.ends_ms() && self.members[at].timer_ms.is_none_or(|timer_ms| due_ms < timer_ms) {
            self.members[at].timer_ms = Some(due_ms);
            self.schedule(due_ms.saturating_sub(self.now_ms), SimEvent::Timer(at));
        }
    }

    /// Performs the Zab outputs that work the same in every model, and ignores the others.
    pub fn zab_output(&mut self, at: SimMemberIndex, output: ZabOutput) {
        let incarnation = self.members[at].incarnation;
        match output {
            ZabOutput::Notify { to, notification } if self.rng.u8(..100) >= self.vote_loss_percent => {
                let delay = self.draw_latency();
                self.schedule(delay, SimEvent::Vote((to - 1) as usize, at, notification));
            }
            ZabOutput::Connect { leader } => {
                let delay = self.draw_latency();
                self.schedule(delay, SimEvent::Connect(at, (leader - 1) as usize));
            }
            ZabOutput::Flush { link } => {
                let sent_ms = self.now_ms + self.draw_latency();
                if let Some((_, at_ms)) = self.network.send(link, at, sent_ms) {
                    self.schedule(at_ms - self.now_ms, SimEvent::Flushed(at, incarnation, link));
                }
            }
            ZabOutput::ReadHistory { link, after, through, .. } => {
                let delay = self.rng.u64(..30);
                self.schedule(delay, SimEvent::LogRead(at, incarnation, link, after, through));
            }
            ZabOutput::Disconnect { link } => self.disconnect(at, link),
            ZabOutput::UnconfirmedCopy(is_copy) => self.members[at].config.is_unconfirmed_copy = is_copy,
            ZabOutput::Activated(members) => self.members[at].config.ensemble = members,
            _ => {}
        }
    }

    /// Sends a message on a peer link.
    pub fn send(&mut self, from: SimMemberIndex, link: QuorumLinkId, message: SimLinkMessage) {
        if matches!(message, SimLinkMessage::Packet(ZabPacket::AckEpoch { .. }))
            && self.network.has_accepted(link, from)
        {
            self.history_copies += 1;
        }
        let arrives_ms = self.now_ms + self.link_delay();
        if let Some((to, at_ms)) = self.network.send(link, from, arrives_ms) {
            self.schedule(at_ms - self.now_ms, SimEvent::Receive(to, link, message));
        }
    }

    /// Passes a message to a member, unless the member is down or the link has lost data.
    pub fn deliver(
        &mut self,
        link: QuorumLinkId,
        to: SimMemberIndex,
        message: SimLinkMessage,
    ) -> Result<(), SimViolation> {
        if !self.members[to].is_up() || !self.network.try_deliver(link, to) {
            return Ok(());
        }
        match message {
            SimLinkMessage::Packet(packet) => self.zab_input(to, ZabInput::Packet { link, packet }),
            SimLinkMessage::Snapshot(packet, snapshot) => {
                let members = self.store_snapshot(link, to, snapshot);
                self.zab_input(to, ZabInput::Packet { link, packet })?;
                if let Some(members) = members {
                    self.zab_input(to, ZabInput::SnapshotMembers { link, members })?;
                }
                self.zab_input(to, ZabInput::SnapshotReceived { link })
            }
            SimLinkMessage::Closed => {
                self.network.close(link, to);
                self.zab_input(to, ZabInput::LinkClosed { link })
            }
        }
    }

    fn connect(&mut self, from: SimMemberIndex, to: SimMemberIndex) -> Result<(), SimViolation> {
        let leader = self.members[to].id;
        let is_reachable = match self.network.dial_failure(from, to) {
            None => self.network.reaches(from, to) && self.network.reaches(to, from),
            Some(SimConnectFailureMode::Refused) => false,
            Some(SimConnectFailureMode::Dropped) => return Ok(()),
            Some(SimConnectFailureMode::Ignored) => {
                let link = self.network.open_link(from, to);
                self.network.close(link, to);
                return self.zab_input(from, ZabInput::Connected { link, leader });
            }
        };
        if !is_reachable || !self.members[to].is_up() || !self.accepts(from, to) {
            return self.zab_input(from, ZabInput::ConnectFailed { leader });
        }
        let link = self.network.open_link(from, to);
        self.zab_input(to, ZabInput::Accepted { link })?;
        self.zab_input(from, ZabInput::Connected { link, leader })
    }

    fn disconnect(&mut self, at: SimMemberIndex, link: QuorumLinkId) {
        self.send(at, link, SimLinkMessage::Closed);
        self.network.close(link, at);
    }

    /// Applies a fault now.
    pub fn inject(&mut self, fault: SimFault) -> Result<(), SimViolation> {
        let count = self.members.len();
        match fault {
            SimFault::Crash(at) => self.crash(at),
            SimFault::CrashAll => (0..count).for_each(|at| self.crash(at)),
            SimFault::Resign(at) => self.zab_input(at, ZabInput::Resign)?,
            SimFault::MoveLeader(to) => {
                (0..count).try_for_each(|at| self.zab_input(at, ZabInput::TransferLeadership { to }))?;
            }
            SimFault::Start(at) => self.start(at)?,
            SimFault::StartAll => (0..count).try_for_each(|at| self.start(at))?,
            SimFault::CutOneWay(from, to) => self.network.cut(from, to),
            SimFault::Isolate(one) => self.network.partition(count, |at| at == one),
            SimFault::DeposeLeader => self.depose_leader()?,
            SimFault::Split(boundary) => self.network.partition(count, |at| at < boundary),
            SimFault::BlockOtherQuorumPorts(open) => {
                let failure = SimConnectFailureMode::draw(&mut self.rng);
                for to in (0..count).filter(|to| *to != open) {
                    (0..count).for_each(|from| self.network.block_quorum_port(from, to, failure));
                }
            }
            SimFault::SlowLinks(at, transfer_ms) => self.network.slow_down(at, transfer_ms),
            SimFault::Heal => self.network.heal(),
            SimFault::BreakLinks(at) => {
                for link in self.network.links_of(at) {
                    self.disconnect(at, link);
                    self.zab_input(at, ZabInput::LinkClosed { link })?;
                }
            }
            SimFault::SetFsyncLatency(at, max_sync_ms) => self.members[at].max_sync_ms = max_sync_ms,
            SimFault::SetVoteLoss(percent) => self.vote_loss_percent = percent,
            SimFault::Pause(at, pause_ms) if self.members[at].is_up() && !self.members[at].is_paused() => {
                self.members[at].paused = Some(VecDeque::new());
                self.schedule(pause_ms, SimEvent::Resume(at, self.members[at].incarnation));
            }
            SimFault::Pause(..) => {}
            SimFault::BreakClients(_) | SimFault::SetClockOffset(..) => self.inject_model_fault(fault),
        }
        Ok(())
    }

    fn depose_leader(&mut self) -> Result<(), SimViolation> {
        let count = self.members.len();
        let leads =
            |at: &SimMemberIndex| self.network.links_of(*at).iter().any(|link| self.network.has_accepted(*link, *at));
        let Some(leader) = (0..count).find(leads) else { return Ok(()) };
        self.network.partition(count, |at| at == leader);
        for link in self.network.links_of(leader) {
            if let Some(learner) = self.network.other_end(link, leader).filter(|at| !self.members[*at].is_paused()) {
                self.network.close(link, learner);
                self.zab_input(learner, ZabInput::LinkClosed { link })?;
            }
        }
        Ok(())
    }

    /// Kills a member. Its peers see either connection resets or only silence.
    pub fn crash(&mut self, at: SimMemberIndex) {
        if self.members[at].is_up() {
            let resets_connections = self.rng.bool();
            self.stop(at, resets_connections);
        }
    }

    /// Ends a running member's process, and loses a random suffix of its unsynced writes.
    pub fn stop(&mut self, at: SimMemberIndex, resets_connections: bool) {
        let kept = self.rng.usize(..=self.members[at].disk.unsynced_count());
        for link in self.network.links_of(at) {
            if resets_connections {
                self.send(at, link, SimLinkMessage::Closed);
            }
            self.network.close(link, at);
        }
        self.on_crash(at, kept);
        (self.members[at].running, self.members[at].paused) = (None, None);
        if resets_connections {
            self.notify_peers(at, SimEvent::PeerDown);
        }
        self.network.remove_closed_links();
    }

    /// Starts a member, unless it is running.
    pub fn start(&mut self, at: SimMemberIndex) -> Result<(), SimViolation> {
        let (member, at_ms) = (&mut self.members[at], self.now_ms);
        if member.is_up() {
            return Ok(());
        }
        (member.incarnation, member.is_syncing, member.timer_ms) = (member.incarnation + 1, false, None);
        self.recover(at).map_err(|detail| SimViolation { at_ms, invariant: "a member can restart", detail })?;
        self.notify_peers(at, SimEvent::PeerUp);
        self.process_outputs(at)
    }

    fn notify_peers(&mut self, at: SimMemberIndex, event: fn(SimMemberIndex, SimMemberIndex) -> SimEvent<M::Event>) {
        for peer in (0..self.members.len()).filter(|peer| *peer != at) {
            let delay = self.draw_latency();
            self.schedule(delay, event(peer, at));
        }
    }
}
