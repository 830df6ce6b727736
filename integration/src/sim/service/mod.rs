//! Simulation of complete members with clients: consensus, tree, sessions, watches and the request pipeline.
//!
//! [`oracle`] checks every step of every member. [`crate::check`] checks the clients' histories at the end of the run.
//!
//! | module | contents |
//! | --- | --- |
//! | [`options`] | the parameters of a run, and the planted bugs |
//! | `driver` | connects the replicas to the shared event loop |
//! | [`member`] | one member: its replica, clocks and recovery |
//! | `storage` | the real storage code, on a disk that tears writes and fails |
//! | [`damage`] | lost and corrupted files |
//! | [`txns`] | the state that a list of transactions results in |
//! | [`trees`] | fuzzy snapshots, corrupted trees and the invariants about digests |
//! | [`host`] | runs the production request pipeline for each client connection |
//! | [`clients`] | the client workload |
//! | [`extended`] | persistent watches, container and TTL znodes, and read-only mode |
//! | [`operator`] | the reconfiguration workload |
//! | [`oracle`] | the invariants |

pub mod clients;
pub mod damage;
pub mod driver;
pub mod extended;
mod file_damage;
pub mod host;
pub mod member;
pub mod operator;
pub mod options;
pub mod oracle;
pub mod storage;
pub mod trees;
pub mod txns;

pub use super::SimViolation;
pub use options::{ServerSimBug, ServerSimOptions};

use std::collections::BTreeSet;

use bytes::Bytes;
use menagerie_core::replica::ConnId;
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::wire::quorum::ZabPacket;
use menagerie_core::zab::{DiskWriteSeq, QuorumLinkId, QuorumVerifier, ZabConfig, ZabRole};

use crate::check::{self, ConsistencyCheckHistory};
use crate::sim::command::{RunnableSimulation, SimulateArgs};
use crate::sim::disk::SimDisk;
use crate::sim::network::SimMemberIndex;
use crate::sim::world::{self, SimulatedSystem};
use clients::SimClients;
use damage::StorageFaultStep;
use member::{ServerSimMember, SimMemberPersistentState, SimMemberVolatileState};
use operator::SimReconfigClient;
use oracle::{ServerSimOracle, violated};

/// Runs the service simulation once.
pub fn run(options: &ServerSimOptions) -> Result<ServerSimReport, SimViolation> {
    ServerSimWorld::new(options.clone()).run()
}

/// The length of a run's final phase, in milliseconds. At its start, each client sends a write if none has succeeded
/// since the faults, then a sync and its final reads. Afterwards it sends only pings.
pub const QUIET_MS: u64 = 1_500;

/// The state of one run of the service simulation.
pub type ServerSimWorld = world::SimWorld<ServerSimState>;

/// The statistics of a service run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServerSimReport {
    /// Number of simulated events.
    pub events: u64,
    /// Number of committed transactions.
    pub committed: usize,
    /// Number of epochs that had an active leader.
    pub epochs: usize,
    /// Number of committed reconfigurations.
    pub reconfigurations: usize,
    /// Number of expired sessions.
    pub expired: usize,
    /// Number of times that a running member rebuilt its state from disk.
    pub state_rebuilds: usize,
    /// Number of storage faults.
    pub damages: usize,
    /// Number of runs that ended without a leader because too many members had lost data.
    pub without_quorum: usize,
    /// Number of times that a member discarded its tree because a quorum agreed on a different digest.
    pub outvoted: u64,
    /// Whether the run needed a second recovery phase to repair a corrupt tree.
    pub has_second_recovery: bool,
    /// The clients' operations.
    pub clients: check::CheckedHistoryOpCounts,
}

/// A message on a client connection.
#[derive(Debug)]
pub enum SimConnectionMessage {
    /// A frame, without its length prefix.
    Frame(Bytes),
    /// The sender closed the connection.
    Closed,
}

/// An event that only the service simulation has. A `u64` field is the member's incarnation (its number of starts) when
/// the event was scheduled.
#[derive(Debug)]
pub enum ServerSimEvent {
    /// A member finishes rebuilding its state from disk.
    StateRebuilt(SimMemberIndex, u64, DiskWriteSeq),
    /// A member runs the request pipeline of a connection.
    RunConnection(SimMemberIndex, u64, ConnId),
    /// A message from a client arrives.
    ToMember(SimMemberIndex, ConnId, SimConnectionMessage),
    /// A message from a member arrives.
    ToClient(ConnId, SimConnectionMessage),
    /// The client with this index takes its next step.
    ClientTimer(usize),
    /// The simulated operator, which sends `reconfig` requests, takes its next step.
    OperatorStep,
    /// A step of the storage fault schedule.
    Damage(StorageFaultStep),
    /// A member's tree is corrupted.
    CorruptTree,
    /// A planted bug passes a packet to a member, even if the link is cut.
    ForgedPacket(SimMemberIndex, QuorumLinkId, ZabPacket),
}

/// The state that the service simulation adds to the shared event loop: the clients, the operator and counters.
#[derive(Debug, Default)]
pub struct ServerSimState {
    pub(super) clients: SimClients,
    pub(super) operator: SimReconfigClient,
    pub(super) trees: trees::SimSnapshotAndCorruptionState,
    /// The statistics that are counted during the run. [`ServerSimWorld::report`] adds the others.
    stats: ServerSimReport,
    /// The leader at the end of the run, if the ensemble has recovered.
    final_leader: Option<SimMemberIndex>,
    watcher_frames: extended::SimPersistentWatchFrames,
    /// The sessions that members have opened in read-only mode.
    read_only_sessions: BTreeSet<i64>,
    read_only_cases: extended::SimCoverageCounts,
}

impl SimulatedSystem for ServerSimState {
    type Bug = ServerSimBug;
    type Event = ServerSimEvent;
    type VolatileState = SimMemberVolatileState;
    type PersistentState = SimMemberPersistentState;
    type Oracle = ServerSimOracle;
    type Report = ServerSimReport;
    /// The trace is long enough for a whole run, because client histories are only checked at the end.
    const TRACE_LINES: usize = 500_000;

    fn new(_: EnsembleConfig, ensemble: &EnsembleConfig) -> (Self, ServerSimOracle) {
        (ServerSimState::default(), ServerSimOracle::new(QuorumVerifier::of(ensemble)))
    }

    fn new_persistent_state(
        id: i64,
        config: &mut ZabConfig,
        options: &ServerSimOptions,
    ) -> (SimDisk, SimMemberPersistentState) {
        (SimDisk::new(None), SimMemberPersistentState::new(id, config, options))
    }

    fn target(event: &ServerSimEvent) -> Option<SimMemberIndex> {
        match event {
            ServerSimEvent::StateRebuilt(at, ..)
            | ServerSimEvent::RunConnection(at, ..)
            | ServerSimEvent::ForgedPacket(at, ..)
            | ServerSimEvent::ToMember(at, ..) => Some(*at),
            ServerSimEvent::ToClient(..)
            | ServerSimEvent::ClientTimer(_)
            | ServerSimEvent::OperatorStep
            | ServerSimEvent::Damage(_)
            | ServerSimEvent::CorruptTree => None,
        }
    }
}

impl ServerSimWorld {
    /// Returns the clients' logs and the committed transactions.
    pub fn history(&self) -> ConsistencyCheckHistory {
        let (clients, committed) = (self.model.clients.logs(), self.oracle.records().to_vec());
        ConsistencyCheckHistory { clients, committed, has_local_sessions: self.options.has_local_sessions() }
    }

    /// Checks the client history, and returns the statistics of the run.
    pub fn report(&self) -> Result<ServerSimReport, SimViolation> {
        let summary = check::check(&self.history());
        Ok(ServerSimReport {
            events: self.events,
            committed: self.oracle.records().len(),
            epochs: self.oracle.commits.epochs(),
            reconfigurations: self.oracle.commits.reconfigurations(),
            outvoted: self.model.trees.outvoted.values().sum(),
            clients: summary
                .or_else(|check::HistoryViolation { invariant, detail }| violated(self.now_ms, invariant, detail))?,
            ..self.model.stats
        })
    }

    /// Checks that all members follow one leader and have the same state, that live clients are served, and that the
    /// sessions of dead clients have expired. An ensemble in which storage faults have left no quorum may stay down,
    /// and one that still disputes a corrupt tree is not checked further.
    pub fn check_recovered(&mut self) -> Result<(), SimViolation> {
        let at_ms = self.now_ms;
        let is_damaged = self.model.stats.damages > 0;
        if is_damaged && !self.has_voting_quorum() && self.members.iter().any(ServerSimMember::is_looking) {
            self.model.stats.without_quorum = 1;
            return Ok(());
        }
        if self.check_corruption_repaired()? {
            return Ok(());
        }
        for at in 0..self.members.len() {
            self.oracle.verify(at_ms, &mut self.members, at)?;
        }
        let running: Vec<_> = self.members.iter().filter_map(|member| member.running.as_ref()).collect();
        let leaders = running.iter().filter(|it| matches!(it.role, ZabRole::Leading { .. })).count();
        let leaderless =
            running.iter().filter(|it| it.role == ZabRole::Looking).count() + self.members.len() - running.len();
        let last_zxids: Vec<_> = running.iter().map(|it| it.shared.tree().last_zxid()).collect();
        if leaders != 1 || leaderless > 0 || last_zxids.iter().any(|state| *state != self.oracle.last_zxid()) {
            let detail = format!("{leaders} leaders, {leaderless} members without one, last zxids {last_zxids:?}");
            return violated(at_ms, "the ensemble recovers", detail);
        }
        self.model.final_leader = running.iter().position(|it| matches!(it.role, ZabRole::Leading { .. }));
        self.check_clients_recovered()
    }
}

/// The command-line entry point of the service simulation.
#[derive(Debug)]
pub struct ServerSimulation<'a>(pub &'a SimulateArgs);

impl ServerSimulation<'_> {
    fn options(&self, seed: u64, planted_bug: Option<ServerSimBug>) -> ServerSimOptions {
        let (is_extended, has_random_settings) = (self.0.extended, self.0.random_settings);
        let options = ServerSimOptions { has_random_settings, is_extended, ..ServerSimOptions::for_seed(seed) };
        let options = options.with_bug(planted_bug);
        let options = if self.0.unusual_quorums { options.with_unusual_quorums() } else { options };
        if self.0.storage_faults { options.with_storage_faults() } else { options }
    }
}

impl RunnableSimulation for ServerSimulation<'_> {
    type Bug = ServerSimBug;
    type Report = ServerSimReport;

    fn run(&self, seed: u64, planted_bug: Option<ServerSimBug>) -> Result<ServerSimReport, SimViolation> {
        ServerSimWorld::new(self.options(seed, planted_bug)).run()
    }

    fn trace(&self, seed: u64, planted_bug: Option<ServerSimBug>) -> Vec<String> {
        ServerSimWorld::replay(&self.options(seed, planted_bug))
    }

    fn add(sum: &mut ServerSimReport, report: &ServerSimReport) {
        sum.events += report.events;
        sum.committed += report.committed;
        sum.epochs += report.epochs;
        sum.reconfigurations += report.reconfigurations;
        sum.expired += report.expired;
        sum.state_rebuilds += report.state_rebuilds;
        sum.damages += report.damages;
        sum.without_quorum += report.without_quorum;
        sum.outvoted += report.outvoted;
        sum.clients.writes += report.clients.writes;
        sum.clients.reads += report.clients.reads;
        sum.clients.events += report.clients.events;
        sum.clients.syncs += report.clients.syncs;
    }

    fn format_report(&self, sum: &ServerSimReport) -> String {
        let ServerSimReport { events, committed, epochs, reconfigurations, expired, state_rebuilds, clients, .. } = sum;
        let ServerSimReport { damages, without_quorum, outvoted, .. } = sum;
        format!(
            "{events} events, {committed} transactions, {epochs} epochs, {reconfigurations} reconfigurations, \
             {damages} storage faults, {without_quorum} runs left without an intact quorum, \
             {state_rebuilds} states rebuilt, {outvoted} trees outvoted, {} writes and {} reads answered, \
             {} watch events, {expired} sessions expired, {} linearizable syncs",
            clients.writes, clients.reads, clients.events, clients.syncs,
        )
    }
}
