//! The partition simulation: Zab under one lasting connectivity graph, with ZooKeeper's default timeouts.
//!
//! A graph says, for each ordered pair of members, whether notifications arrive and whether the first can connect to
//! the second's quorum port. If the graph has a *hub*, a member that a quorum reaches on both ports, a leader must
//! commit within `initLimit` and keep committing. The consensus oracle checks safety throughout.

use self::NetworkPartitionStartMode::{Reset, Restart, Silent};
use super::command::RunnableSimulation;
use super::consensus::{ConsensusSimOptions, ConsensusSimState};
use super::consensus_bugs::ConsensusSimBug;
use super::nemesis::SimFault;
use super::network::{SimConnectFailureMode, SimMemberIndex};
use super::violation::{SimViolation, violated};
use super::world::{SimWorld, SimWorldCallbacks};
use menagerie_core::zab::{QuorumVerifier, ZabConfig, ZabInput};

/// The number of graphs of three members. Seeds from 1 to this number name them; later seeds draw graphs of five.
pub const GRAPHS_OF_THREE: u64 = 1 << 12;
/// The time at which the partition begins, in milliseconds.
const ONSET_MS: u64 = 1_500;
/// The default `initLimit`, in milliseconds.
const INIT_LIMIT_MS: u64 = 20_000;
/// The interval between two checks for new commits, in milliseconds. It exceeds every latency.
const STEP_MS: u64 = 250;

/// How the partition begins, which determines when the members notice it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NetworkPartitionStartMode {
    /// Packets are dropped, so members wait for `syncLimit`.
    Silent,
    /// All connections are reset.
    Reset,
    /// All members crash, and restart in the partitioned network.
    Restart,
}

/// The connections that still work during a partition, for each direction and each port.
#[derive(Debug)]
struct ConnectivityGraph {
    members: usize,
    /// The pairs of sender and recipient for which notifications arrive.
    election: Vec<(SimMemberIndex, SimMemberIndex)>,
    /// The pairs of learner and leader that can connect.
    quorum: Vec<(SimMemberIndex, SimMemberIndex)>,
}

impl ConnectivityGraph {
    fn for_seed(seed: u64) -> Self {
        if seed <= GRAPHS_OF_THREE {
            let edges =
                |bits: u64| pairs(3).zip(0_u32..).filter(|(_, bit)| (bits >> *bit) & 1 == 1).map(|it| it.0).collect();
            return ConnectivityGraph { members: 3, election: edges(seed), quorum: edges(seed >> 6) };
        }
        let mut rng = fastrand::Rng::with_seed(seed);
        loop {
            let (election_percent, quorum_percent, is_symmetric) = (rng.u8(30..100), rng.u8(10..90), rng.bool());
            let mut election: Vec<_> = pairs(5).filter(|_| rng.u8(..100) < election_percent).collect();
            if is_symmetric {
                election = election.into_iter().filter(|(a, b)| a < b).flat_map(|(a, b)| [(a, b), (b, a)]).collect();
            }
            let quorum = pairs(5).filter(|_| rng.u8(..100) < quorum_percent).collect();
            let graph = ConnectivityGraph { members: 5, election, quorum };
            if graph.has_hub(&QuorumVerifier::majority((1..=5).collect())) {
                return graph;
            }
        }
    }

    fn exchange_votes(&self, a: SimMemberIndex, b: SimMemberIndex) -> bool {
        self.election.contains(&(a, b)) && self.election.contains(&(b, a))
    }

    fn has_hub(&self, quorum: &QuorumVerifier) -> bool {
        let can_follow = |at, hub| self.exchange_votes(at, hub) && self.quorum.contains(&(at, hub));
        let mut candidates = (0..self.members).zip(1..).filter(|(_, id)| quorum.may_lead(*id));
        candidates.any(|(hub, hub_id)| quorum.is_met(|id| id == hub_id || can_follow((id - 1) as usize, hub)))
    }
}

fn pairs(members: usize) -> impl Iterator<Item = (SimMemberIndex, SimMemberIndex)> {
    (0..members).flat_map(move |a| (0..members).map(move |b| (a, b))).filter(|(a, b)| a != b)
}

/// The statistics of the runs for one or more graphs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetworkPartitionSimReport {
    /// Number of graphs with a hub: a member that a quorum reaches on both the election port and the quorum port.
    pub with_hub: usize,
    /// Number of times that a newly elected leader asked to copy a learner's history.
    pub history_copies: usize,
    /// The longest time to the first commit after connections were reset or members restarted, in milliseconds.
    pub max_outage_ms: u64,
    /// The longest time to the first commit after a silent partition, including `syncLimit`, in milliseconds.
    pub max_silent_outage_ms: u64,
}

impl SimWorld<ConsensusSimState> {
    fn for_graph(graph: &ConnectivityGraph, options: &ConsensusSimOptions) -> Self {
        let mut world = Self::new(ConsensusSimOptions {
            voters: graph.members as i64,
            observers: 0,
            spares: 0,
            reconfig_percent: 0,
            faults_ms: ONSET_MS,
            recovery_ms: 2 * INIT_LIMIT_MS,
            ..*options
        });
        for config in world.members.iter_mut().map(|member| &mut member.config) {
            let defaults = ZabConfig::new(config.server_id, config.ensemble.clone());
            (config.tick_ms, config.finalize_ms) = (defaults.tick_ms, defaults.finalize_ms);
            config.max_notification_ms = defaults.max_notification_ms;
        }
        world
    }

    fn quorum(&self) -> QuorumVerifier {
        QuorumVerifier::of(&self.members[0].config.ensemble)
    }

    /// Runs the ensemble until the partition begins. Some members are isolated shortly before, so that the logs differ.
    fn diverge_logs(&mut self) -> Result<(), SimViolation> {
        self.inject(SimFault::StartAll)?;
        self.start_workload();
        for at_ms in [ONSET_MS - 600, ONSET_MS - 300, ONSET_MS - 50] {
            self.run_until(at_ms)?;
            let member = self.rng.usize(..2 * self.members.len());
            self.inject(SimFault::Isolate(member))?;
        }
        self.run_until(ONSET_MS)?;
        self.inject(SimFault::Heal)
    }

    fn partition(&mut self, graph: &ConnectivityGraph, cause: NetworkPartitionStartMode) -> Result<(), SimViolation> {
        for (from, to) in pairs(graph.members) {
            if !graph.election.contains(&(from, to)) {
                self.network.block_votes(from, to);
            }
            if !graph.quorum.contains(&(from, to)) {
                self.network.block_quorum_port(from, to, SimConnectFailureMode::draw(&mut self.rng));
            }
        }
        match cause {
            Silent => {}
            Reset => (0..graph.members).try_for_each(|at| self.inject(SimFault::BreakLinks(at)))?,
            Restart => self.inject(SimFault::CrashAll).and_then(|()| self.inject(SimFault::StartAll))?,
        }
        self.run_until(ONSET_MS + STEP_MS)?;
        // In half of the runs, members are notified that their blocked election connections are down.
        if self.rng.bool() {
            for (at, peer) in pairs(graph.members).filter(|(a, b)| !graph.exchange_votes(*a, *b)) {
                self.zab_input(at, ZabInput::ElectionLinkDown { peer: self.members[peer].id })?;
            }
        }
        Ok(())
    }

    /// Runs in steps of `STEP_MS` until a transaction commits, and returns the time at the end of that step. Returns
    /// `None` if there is no commit by `deadline_ms`.
    fn run_until_commit(&mut self, deadline_ms: u64) -> Result<Option<u64>, SimViolation> {
        let before = self.oracle.commits.txns().len();
        while self.now_ms < deadline_ms {
            self.run_until(self.now_ms + STEP_MS)?;
            if self.oracle.commits.txns().len() > before {
                return Ok(Some(self.now_ms));
            }
        }
        Ok(None)
    }

    /// Runs one partition, and returns the milliseconds from its start to the first commit. Returns 0 if no member can
    /// reach a quorum on both ports, in which case no progress is required.
    fn run_partitioned(
        &mut self,
        graph: &ConnectivityGraph,
        cause: NetworkPartitionStartMode,
    ) -> Result<u64, SimViolation> {
        self.diverge_logs()?;
        self.partition(graph, cause)?;
        let first_commit_ms = self.run_until_commit(ONSET_MS + INIT_LIMIT_MS)?;
        if !graph.has_hub(&self.quorum()) {
            return Ok(0);
        }
        let detail = format!("{cause:?} partition into {graph:?} with {:?}", self.quorum());
        let Some(first_commit_ms) = first_commit_ms else {
            return violated(self.now_ms, "a hub yields a leader", detail);
        };
        self.run_until(ONSET_MS + INIT_LIMIT_MS)?;
        let epochs = self.oracle.commits.epochs();
        self.run_until(self.now_ms + INIT_LIMIT_MS / 2)?;
        if self.run_until_commit(self.now_ms + 4 * STEP_MS)?.is_none() || self.oracle.commits.epochs() != epochs {
            return violated(self.now_ms, "the leader is stable", detail);
        }
        Ok(first_commit_ms - ONSET_MS)
    }
}

/// The command-line entry point of the partition simulation.
///
/// Each seed selects the links that keep working, and runs that partition three times. One run begins with dropped
/// packets, one with connection resets, and one with a restart of all members.
#[derive(Debug, Default)]
pub struct NetworkPartitionSimulation {
    /// True if most runs have random groups and weights.
    pub has_unusual_quorums: bool,
}

impl NetworkPartitionSimulation {
    fn options(&self, seed: u64, planted_bug: Option<ConsensusSimBug>, trace: bool) -> ConsensusSimOptions {
        let has_unusual_quorums = self.has_unusual_quorums;
        ConsensusSimOptions { has_unusual_quorums, planted_bug, trace, ..ConsensusSimOptions::for_seed(seed) }
    }
}

const CAUSES: [NetworkPartitionStartMode; 3] = [Silent, Reset, Restart];

impl RunnableSimulation for NetworkPartitionSimulation {
    type Bug = ConsensusSimBug;
    type Report = NetworkPartitionSimReport;

    fn run(&self, seed: u64, planted_bug: Option<ConsensusSimBug>) -> Result<NetworkPartitionSimReport, SimViolation> {
        let graph = ConnectivityGraph::for_seed(seed);
        let mut report = NetworkPartitionSimReport::default();
        for cause in CAUSES {
            let mut world = SimWorld::for_graph(&graph, &self.options(seed, planted_bug, false));
            report.with_hub = graph.has_hub(&world.quorum()).into();
            let outage_ms = world.run_partitioned(&graph, cause)?;
            report.history_copies += world.history_copies;
            match cause {
                Silent => report.max_silent_outage_ms = outage_ms,
                _ => report.max_outage_ms = report.max_outage_ms.max(outage_ms),
            }
        }
        Ok(report)
    }

    fn trace(&self, seed: u64, planted_bug: Option<ConsensusSimBug>) -> Vec<String> {
        let graph = ConnectivityGraph::for_seed(seed);
        let failing = CAUSES.into_iter().find_map(|cause| {
            let mut world = SimWorld::for_graph(&graph, &self.options(seed, planted_bug, true));
            world.run_partitioned(&graph, cause).is_err().then(|| world.into_trace())
        });
        failing.unwrap_or_default()
    }

    fn add(sum: &mut NetworkPartitionSimReport, report: &NetworkPartitionSimReport) {
        sum.with_hub += report.with_hub;
        sum.history_copies += report.history_copies;
        sum.max_outage_ms = sum.max_outage_ms.max(report.max_outage_ms);
        sum.max_silent_outage_ms = sum.max_silent_outage_ms.max(report.max_silent_outage_ms);
    }

    fn format_report(&self, sum: &NetworkPartitionSimReport) -> String {
        let NetworkPartitionSimReport { with_hub, history_copies, max_outage_ms, max_silent_outage_ms } = sum;
        format!(
            "{with_hub} graphs with a hub, {history_copies} history copies, a leader within {max_outage_ms} ms, or \
             {max_silent_outage_ms} ms after a silent partition"
        )
    }
}
