//! The consensus simulation: each member is a bare Zab [`ZabPeer`], and clients propose opaque payloads to the leader.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use menagerie_core::wire::ensemble::{self, EnsembleConfig};
use menagerie_core::wire::quorum::{ServerState, ZabPacket};
use menagerie_core::zab::{
    DiskWriteSeq, QuorumLinkId, QuorumVerifier, ZabConfig, ZabDiskWrite, ZabInput, ZabOutput, ZabPeer, ZabRole,
};

use super::command::{RunnableSimulation, SimulateArgs};
use super::consensus_bugs::ConsensusSimBug;
use super::disk::{SimDisk, SimEncodedTxn};
use super::nemesis::{self, SimFault};
use super::network::SimMemberIndex;
use super::options::SimOptions;
use super::oracle::ZabInvariantChecker;
use super::reconfig;
use super::violation::{SimViolation, violated};
use super::world::{
    SYNC_LIMIT, SimEvent, SimLinkMessage, SimMember, SimWorld, SimWorldCallbacks, SimulatedSystem, TICK_MS,
};

/// Number of transactions that a member keeps in memory for learners. It is small, so that snapshots are common.
const RECENT_LOG_ENTRIES: usize = 8;

/// The parameters of a consensus run.
pub type ConsensusSimOptions = SimOptions<ConsensusSimBug>;

impl ConsensusSimOptions {
    /// Derives the ensemble and the fault mix from the seed.
    pub fn for_seed(seed: u64) -> Self {
        let (mut rng, base) = Self::with_random_size(seed);
        ConsensusSimOptions {
            spares: [0, 1, 2][rng.usize(..3)],
            reconfig_percent: [0, 3, 10][rng.usize(..3)],
            storm: rng.u8(..4) == 0,
            forces_snapshots: rng.u8(..8) == 0,
            reads_history: rng.u8(..4) != 0,
            snapshots_at_start: rng.u8(..4) == 1,
            faults_ms: 10_000,
            recovery_ms: 8_000,
            ..base
        }
    }
}

/// The statistics of a consensus run.
#[derive(Default, Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsensusSimReport {
    /// Number of simulated events.
    pub events: u64,
    /// Number of committed transactions.
    pub committed: usize,
    /// Number of epochs that had an active leader.
    pub epochs: usize,
    /// Number of committed reconfigurations.
    pub reconfigurations: usize,
    /// Number of log reads for learners that were far behind.
    pub log_reads: usize,
    /// Number of epochs that began without a quorum of the uncommitted configuration in the leader's log.
    pub ignored_configs: usize,
    /// Number of times that a newly elected leader asked to copy a learner's history.
    pub history_copies: usize,
}

/// The state that the consensus simulation adds to the shared event loop.
#[derive(Debug)]
pub struct ConsensusSimState {
    /// Number of proposals so far, which makes each payload unique.
    proposals: u64,
    /// All servers, including the ones outside the current ensemble.
    servers: EnsembleConfig,
}

/// An event that only the consensus simulation has.
#[derive(Debug)]
pub enum ConsensusSimEvent {
    /// A member resumes reading from a link.
    ResumeLink(SimMemberIndex, QuorumLinkId),
    /// A client sends a write to every member that considers itself the leader.
    Propose,
}

/// The volatile state of a running member.
#[derive(Debug)]
pub struct SimZabVolatileState {
    peer: ZabPeer,
    role: ZabRole,
    applied: Vec<SimEncodedTxn>,
    /// Length of the prefix of `applied` that the oracle has checked.
    verified: usize,
    /// The addresses that this member listens on and connects to.
    addresses: EnsembleConfig,
    /// Snapshots that have been received and not yet installed.
    snapshots: BTreeMap<QuorumLinkId, Vec<SimEncodedTxn>>,
    /// The links that backpressure has paused, with their unread messages.
    paused_links: BTreeMap<QuorumLinkId, VecDeque<SimLinkMessage>>,
    /// The time since which writes have been waiting without any fsync completing.
    disk_stalled_ms: Option<u64>,
}

impl SimulatedSystem for ConsensusSimState {
    type Bug = ConsensusSimBug;
    type Event = ConsensusSimEvent;
    type VolatileState = SimZabVolatileState;
    type PersistentState = ();
    type Oracle = ZabInvariantChecker;
    type Report = ConsensusSimReport;
    const TRACE_LINES: usize = 4000;

    fn new(servers: EnsembleConfig, ensemble: &EnsembleConfig) -> (Self, ZabInvariantChecker) {
        (ConsensusSimState { proposals: 0, servers }, ZabInvariantChecker::new(QuorumVerifier::of(ensemble)))
    }

    fn new_persistent_state(_: i64, config: &mut ZabConfig, options: &ConsensusSimOptions) -> (SimDisk, ()) {
        config.window_entries = RECENT_LOG_ENTRIES;
        config.parse_reconfig = Some(reconfig::decode);
        (SimDisk::new(options.planted_bug), ())
    }
}

impl SimWorldCallbacks<ConsensusSimState> for SimWorld<ConsensusSimState> {
    fn start_workload(&mut self) {
        self.schedule(60, SimEvent::Model(ConsensusSimEvent::Propose));
    }

    fn draw_fault(&mut self) -> (u64, SimFault) {
        if self.options.moves_leader && self.rng.bool() {
            return nemesis::draw_move(&mut self.rng, self.members.len());
        }
        let draw = if self.options.storm { nemesis::draw_storm_fault } else { nemesis::draw_consensus_fault };
        draw(&mut self.rng, self.members.len())
    }

    fn handle(&mut self, event: ConsensusSimEvent) -> Result<(), SimViolation> {
        match event {
            ConsensusSimEvent::ResumeLink(at, link) => {
                let unread = self.process(at).and_then(|process| process.paused_links.remove(&link));
                unread.into_iter().flatten().try_for_each(|message| self.deliver(link, at, message))
            }
            ConsensusSimEvent::Propose => {
                let delay = if self.faults_have_ended() { 500 } else { self.rng.u64(1..40) };
                self.schedule(delay, SimEvent::Model(ConsensusSimEvent::Propose));
                (0..self.members.len()).try_for_each(|at| self.propose(at))
            }
        }
    }

    fn recover(&mut self, at: SimMemberIndex) -> Result<(), String> {
        let member = &mut self.members[at];
        if self.options.snapshots_at_start {
            member.disk.make_snapshot();
        }
        member.draw_settings(&self.options);
        let (applied, recovered) = member.disk.recover(&member.config)?;
        member.config.next_ensemble = reconfig::last_config(&applied);
        member.running = Some(SimZabVolatileState {
            peer: ZabPeer::new(member.config.clone(), recovered, self.now_ms).map_err(|error| error.to_string())?,
            role: ZabRole::Looking,
            applied,
            verified: 0,
            addresses: member.config.ensemble.clone(),
            snapshots: BTreeMap::new(),
            paused_links: BTreeMap::new(),
            disk_stalled_ms: None,
        });
        Ok(())
    }

    fn on_crash(&mut self, at: SimMemberIndex, kept: usize) {
        self.members[at].disk.crash(kept);
    }

    fn zab_input(&mut self, at: SimMemberIndex, input: ZabInput) -> Result<(), SimViolation> {
        if let Some(process) = &mut self.members[at].running {
            process.peer.handle(self.now_ms, input);
        }
        self.process_outputs(at)
    }

    fn process_outputs(&mut self, at: SimMemberIndex) -> Result<(), SimViolation> {
        while let Some(output) = self.process(at).and_then(|process| process.peer.poll_output()) {
            self.handle_output(at, output)?;
        }
        let SimMember { running: Some(process), disk, .. } = &mut self.members[at] else { return Ok(()) };
        if process.peer.has_refused_leader() {
            return violated(self.now_ms, "no legitimate leader is refused", format!("member {at} refuses its leader"));
        }
        if process.role != ZabRole::Looking {
            disk.record_committed(process.peer.log().committed());
        }
        if disk.newest_unsynced().is_some() {
            process.disk_stalled_ms.get_or_insert(self.now_ms);
        }
        let due_ms = process.peer.poll_timeout();
        self.schedule_sync_and_timer(at, due_ms);
        Ok(())
    }

    fn on_timer(&mut self, at: SimMemberIndex) -> Result<(), SimViolation> {
        let member = &self.members[at];
        // A leader must step down within a tick once its own disk has stalled for `syncLimit`, unless it is a quorum by
        // itself, in which case no other member could lead.
        let is_replaceable = || !QuorumVerifier::of(&member.config.ensemble).is_met(|id| id == member.id);
        let stalled_ms = member.running.as_ref().and_then(|it| it.disk_stalled_ms).map_or(0, |ms| self.now_ms - ms);
        if self.is_leading(at) && stalled_ms > (SYNC_LIMIT + 1) * TICK_MS && is_replaceable() {
            let detail = format!("member {} still leads after its disk has stalled for {stalled_ms} ms", member.id);
            return violated(self.now_ms, "a leader with a stalled disk steps down", detail);
        }
        if self.has_bug(ConsensusSimBug::TimersWaitForDisk) && member.is_syncing {
            self.schedule(TICK_MS, SimEvent::Timer(at));
            return Ok(());
        }
        if member.running.as_ref().is_some_and(|process| process.peer.poll_timeout() <= self.now_ms) {
            return self.zab_input(at, ZabInput::Tick);
        }
        self.process_outputs(at)
    }

    fn sync_disk(&mut self, at: SimMemberIndex, through: DiskWriteSeq) -> Result<bool, SimViolation> {
        let SimMember { running: Some(process), disk, .. } = &mut self.members[at] else { return Ok(true) };
        disk.sync(through);
        process.disk_stalled_ms = None;
        disk.write_error()
            .map_or(Ok(true), |error| violated(self.now_ms, "no fatal errors", format!("member {at}: {error}")))
    }

    fn on_persisted(&mut self, at: SimMemberIndex, through: DiskWriteSeq) -> Result<(), SimViolation> {
        self.zab_input(at, ZabInput::Persisted { through })
    }

    /// Returns true if `to` has a quorum port open, which only participants do, at an address that `from` knows.
    fn accepts(&self, from: SimMemberIndex, to: SimMemberIndex) -> bool {
        let entry = |at: SimMemberIndex| self.members[at].running.as_ref()?.addresses.members.get(&self.members[to].id);
        entry(from).zip(entry(to)).is_some_and(|(dialed, bound)| {
            bound.role == ensemble::MemberVotingRole::Participant
                && dialed.addresses.iter().any(|it| bound.addresses.contains(it))
        })
    }

    fn link_delay(&mut self) -> u64 {
        self.draw_latency()
    }

    fn receive(&mut self, link: QuorumLinkId, to: SimMemberIndex, message: SimLinkMessage) -> Result<(), SimViolation> {
        let Some(unread) = self.process(to).and_then(|process| process.paused_links.get_mut(&link)) else {
            return self.deliver(link, to, message);
        };
        unread.push_back(message);
        Ok(())
    }

    fn store_snapshot(
        &mut self,
        link: QuorumLinkId,
        to: SimMemberIndex,
        snapshot: Vec<SimEncodedTxn>,
    ) -> Option<EnsembleConfig> {
        let members = reconfig::last_config(&snapshot);
        self.process(to)?.snapshots.insert(link, snapshot);
        members
    }

    fn finish(&mut self) -> Result<ConsensusSimReport, SimViolation> {
        let processes = || self.members.iter().filter_map(|member| member.running.as_ref());
        let leaders = (0..self.members.len()).filter(|at| self.is_leading(*at)).count();
        let leaderless = self.members.len() - processes().filter(|process| process.role != ZabRole::Looking).count();
        let applied: Vec<usize> = processes().map(|process| process.applied.len()).collect();
        let commits = &self.oracle.commits;
        let committed = commits.txns().len();
        // Allow each member to lack one transaction, because the last proposal may not have reached it yet.
        if leaders != 1 || leaderless > 0 || applied.iter().any(|count| count + 1 < committed) {
            let detail =
                format!("{leaders} leaders, {leaderless} members without one, {applied:?} transactions applied");
            return violated(self.now_ms, "the ensemble recovers", detail);
        }
        // Members that agree on a leader could still be unable to commit. Only the last proposal may be outstanding.
        let proposals = self.model.proposals;
        let is_recent = |(_, payload): &SimEncodedTxn| {
            payload[..].try_into().is_ok_and(|number| u64::from_be_bytes(number) + 1 >= proposals)
        };
        if !commits.txns().last().is_some_and(is_recent) {
            let detail = format!("the leader has not committed the last two of {proposals} proposals");
            return violated(self.now_ms, "the ensemble recovers", detail);
        }
        Ok(ConsensusSimReport {
            events: self.events,
            committed,
            epochs: commits.epochs(),
            reconfigurations: commits.reconfigurations(),
            log_reads: self.log_reads,
            ignored_configs: self.oracle.ignored_configs,
            history_copies: self.history_copies,
        })
    }
}

impl SimWorld<ConsensusSimState> {
    fn process(&mut self, at: SimMemberIndex) -> Option<&mut SimZabVolatileState> {
        self.members[at].running.as_mut()
    }

    fn is_leading(&self, at: SimMemberIndex) -> bool {
        self.members[at].running.as_ref().is_some_and(|process| matches!(process.role, ZabRole::Leading { .. }))
    }

    fn handle_output(&mut self, at: SimMemberIndex, mut output: ZabOutput) -> Result<(), SimViolation> {
        let bug = self.options.planted_bug;
        let Some(process) = &mut self.members[at].running else { return Ok(()) };
        if let (ZabOutput::Notify { notification, .. }, Some(bug)) = (&mut output, bug) {
            bug.corrupt_notification(notification);
        }
        match output {
            ZabOutput::Persist { seq, write } => self.persist(at, seq, write)?,
            ZabOutput::Send { link, mut packet } => {
                if let ZabPacket::AckEpoch { current_epoch: Some(_), .. } = packet {
                    self.oracle.on_epoch_ack(self.now_ms, at, process.peer.epochs().accepted())?;
                }
                let is_donor = process.peer.server_state() == ServerState::Following;
                if let Some(bug) = bug {
                    if is_donor && bug.omits_from_donation(&packet) {
                        return Ok(());
                    }
                    bug.corrupt_packet(&mut packet);
                    if let Some(reply) = bug.forged_reply(&packet, self.is_for_proposed_voter(at, link, &packet)) {
                        self.schedule(0, SimEvent::Receive(at, link, SimLinkMessage::Packet(reply)));
                    }
                }
                self.send(at, link, SimLinkMessage::Packet(packet));
            }
            ZabOutput::SendSnapshot { link, zxid } => {
                let mut snapshot: Vec<SimEncodedTxn> =
                    process.applied.iter().filter(|txn| txn.0 <= zxid).cloned().collect();
                if bug == Some(ConsensusSimBug::SnapshotTooOld) {
                    snapshot.pop();
                }
                self.send(at, link, SimLinkMessage::Snapshot(ZabPacket::Snap { zxid }, snapshot));
            }
            ZabOutput::SetReading { link, on: true } => {
                self.schedule(0, SimEvent::Model(ConsensusSimEvent::ResumeLink(at, link)));
            }
            ZabOutput::SetReading { link, on: false } => _ = process.paused_links.entry(link).or_default(),
            ZabOutput::Committed { zxid, payload } if bug != Some(ConsensusSimBug::AppliedBeforeCommit) => {
                process.applied.push((zxid, payload));
                self.verify(at)?;
            }
            ZabOutput::RoleChanged(role) => {
                process.role = role;
                if let ZabRole::Leading { epoch } = role {
                    self.oracle.on_leader_active(self.now_ms, at, epoch, process.applied.len())?;
                }
                if role != ZabRole::Looking {
                    self.verify(at)?;
                }
            }
            ZabOutput::Reachable(members) => process.addresses = members,
            ZabOutput::MembersProposed(next) if bug == Some(ConsensusSimBug::PortsChangedEarly) => {
                process.addresses.members.extend(next.members);
            }
            ZabOutput::Resigned => {
                self.stop(at, true);
                if self.faults_have_ended() {
                    self.start(at)?;
                }
            }
            other => self.zab_output(at, other),
        }
        Ok(())
    }

    /// Returns true if `packet` is a new leader's LEADERINFO for a server that votes only in a proposed configuration.
    fn is_for_proposed_voter(&self, at: SimMemberIndex, link: QuorumLinkId, packet: &ZabPacket) -> bool {
        let member = &self.members[at];
        let (ZabPacket::LeaderInfo { zxid, .. }, Some(process)) = (packet, &member.running) else { return false };
        let recipient = self.network.other_end(link, at).map(|to| self.members[to].id);
        let votes =
            |ensemble: &EnsembleConfig| recipient.is_some_and(|id| QuorumVerifier::of(ensemble).voters().contains(&id));
        process.peer.epochs().current() < zxid.epoch()
            && !votes(&member.config.ensemble)
            && reconfig::pending_config(member).is_some_and(|(_, next)| votes(&next))
    }

    /// Queues a disk write. A truncation or a snapshot installation changes the applied state at once.
    fn persist(&mut self, at: SimMemberIndex, seq: DiskWriteSeq, write: ZabDiskWrite) -> Result<(), SimViolation> {
        let bug = self.options.planted_bug;
        let Some(process) = &mut self.members[at].running else { return Ok(()) };
        let is_elected = process.peer.server_state() == ServerState::Leading;
        let is_dropped = bug.is_some_and(|bug| bug.drops(&write, is_elected));
        let mut snapshot = Vec::new();
        match &write {
            ZabDiskWrite::CurrentEpoch(epoch) if is_elected => {
                self.oracle.check_epoch_quorum(self.now_ms, &self.members, at, *epoch)?;
            }
            ZabDiskWrite::Append { zxid, payload } if bug == Some(ConsensusSimBug::AppliedBeforeCommit) => {
                process.applied.push((*zxid, payload.clone()));
                self.verify(at)?;
            }
            ZabDiskWrite::Truncate { to } if !is_dropped => {
                process.applied.retain(|(zxid, _)| zxid <= to);
                process.verified = process.verified.min(process.applied.len());
            }
            ZabDiskWrite::InstallSnapshot { link, zxid } => {
                snapshot = process.snapshots.remove(link).unwrap_or_default();
                (process.applied, process.verified) = (snapshot.clone(), 0);
                let epoch = process.peer.epochs().accepted();
                self.oracle.check_snapshot(self.now_ms, at, &self.members[at].disk, epoch, *zxid)?;
            }
            _ => {}
        }
        if bug.is_some_and(|bug| bug.acks_before_sync(&write)) {
            self.schedule(0, SimEvent::FalselySynced(at, self.members[at].incarnation, seq));
        }
        self.members[at].disk.write(seq, (!is_dropped).then_some(write), snapshot);
        Ok(())
    }

    /// Passes the transactions that a member has applied since the last call to the oracle.
    fn verify(&mut self, at: SimMemberIndex) -> Result<(), SimViolation> {
        let Some(process) = &self.members[at].running else { return Ok(()) };
        for (index, txn) in process.applied.iter().enumerate().skip(process.verified) {
            self.oracle.on_apply(self.now_ms, &self.members, at, index, txn)?;
        }
        if let Some(process) = self.process(at) {
            process.verified = process.applied.len();
        }
        Ok(())
    }

    /// Proposes a unique payload or a reconfiguration, if the member is a leader.
    fn propose(&mut self, at: SimMemberIndex) -> Result<(), SimViolation> {
        let (is_leading, faults_have_ended) = (self.is_leading(at), self.faults_have_ended());
        let Some(process) = self.members[at].running.as_mut().filter(|_| is_leading) else { return Ok(()) };
        self.model.proposals += 1;
        let mut payload = Bytes::copy_from_slice(&self.model.proposals.to_be_bytes());
        let draw = if self.options.has_unusual_quorums { reconfig::draw_unusual } else { reconfig::draw };
        if !faults_have_ended
            && self.rng.u8(..100) < self.options.reconfig_percent
            && let Some(next) = draw(&mut self.rng, process.peer.members(), &self.model.servers)
        {
            payload = reconfig::payload(&next);
        }
        if let Ok(zxid) = process.peer.propose(self.now_ms, &payload) {
            self.oracle.proposed(self.now_ms, zxid, payload)?;
        }
        self.process_outputs(at)
    }
}

/// The command-line entry point of the consensus simulation.
#[derive(Debug)]
pub struct ConsensusSimulation<'a>(pub &'a SimulateArgs);

impl ConsensusSimulation<'_> {
    pub(super) fn options(&self, seed: u64, planted_bug: Option<ConsensusSimBug>) -> ConsensusSimOptions {
        let has_random_settings = self.0.random_settings;
        let options = ConsensusSimOptions { has_random_settings, planted_bug, ..ConsensusSimOptions::for_seed(seed) };
        if self.0.unusual_quorums { options.with_unusual_quorums() } else { options }
    }
}

impl RunnableSimulation for ConsensusSimulation<'_> {
    type Bug = ConsensusSimBug;
    type Report = ConsensusSimReport;

    fn run(&self, seed: u64, planted_bug: Option<ConsensusSimBug>) -> Result<ConsensusSimReport, SimViolation> {
        SimWorld::<ConsensusSimState>::new(self.options(seed, planted_bug)).run()
    }

    fn trace(&self, seed: u64, planted_bug: Option<ConsensusSimBug>) -> Vec<String> {
        SimWorld::<ConsensusSimState>::replay(&self.options(seed, planted_bug))
    }

    fn add(sum: &mut ConsensusSimReport, report: &ConsensusSimReport) {
        sum.events += report.events;
        sum.committed += report.committed;
        sum.epochs += report.epochs;
        sum.reconfigurations += report.reconfigurations;
        sum.log_reads += report.log_reads;
        sum.ignored_configs += report.ignored_configs;
        sum.history_copies += report.history_copies;
    }

    fn format_report(&self, sum: &ConsensusSimReport) -> String {
        let ConsensusSimReport { events, committed, epochs, reconfigurations, .. } = sum;
        let ConsensusSimReport { log_reads, ignored_configs, history_copies, .. } = sum;
        format!(
            "{events} events, {committed} transactions, {epochs} epochs, {reconfigurations} reconfigurations, \
             {ignored_configs} epochs that ignored an uncommitted configuration, {log_reads} log reads for learners, \
             {history_copies} history copies"
        )
    }
}
