//! The simulation of a faulty minority: Zab while some members never stop failing.
//!
//! A run starts with the fault phase of the consensus simulation. Then all faults are repaired, but only a random
//! quorum stays healthy. The other members keep crashing, losing connections and stalling. The quorum must commit.

use menagerie_core::zab::{DiskWriteSeq, QuorumVerifier, ZabDiskWrite};

use super::command::RunnableSimulation;
use super::consensus::{ConsensusSimOptions, ConsensusSimState, ConsensusSimulation};
use super::consensus_bugs::ConsensusSimBug;
use super::nemesis::SimFault;
use super::network::SimMemberIndex;
use super::reconfig;
use super::violation::{SimViolation, violated};
use super::world::SimWorld;

/// The duration of the phase in which only the minority fails, in milliseconds.
const MINORITY_PHASE_MS: u64 = 30_000;
/// The longest allowed time without a commit while only a minority of the members is failing, in milliseconds.
const MAX_OUTAGE_MS: u64 = 8_000;

/// The statistics of one or more runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultyMinoritySimReport {
    /// Number of faults and repairs that were applied to the minority.
    pub faults: usize,
    /// Number of epochs that began while only the minority was failing.
    pub epochs: usize,
    /// The longest time without a commit while a minority is failing, in milliseconds.
    pub max_outage_ms: u64,
}

impl SimWorld<ConsensusSimState> {
    fn run_with_faulty_minority(&mut self) -> Result<FaultyMinoritySimReport, SimViolation> {
        self.schedule_initial_events();
        self.run_until(self.options.faults_ms)?;
        self.repair_faults()?;
        let faulty = self.draw_minority();
        self.record_trace(&("faulty", &faulty));
        // Each run has its own kinds of fault and its own pace, so that one pattern can repeat many times.
        let (kinds, max_delay_ms) = (self.rng.u8(1..), [30, 150, 800][self.rng.usize(..3)]);
        let mut report = FaultyMinoritySimReport::default();
        let epochs_before = self.oracle.commits.epochs();
        let (mut committed, mut committed_ms) = (self.oracle.commits.txns().len(), self.now_ms);
        while self.now_ms < self.ends_ms() {
            if let Some(fault) = self.draw_minority_fault(&faulty, kinds) {
                self.record_trace(&fault);
                self.inject(fault)?;
                report.faults += 1;
            }
            let delay_ms = self.rng.u64(1..max_delay_ms);
            self.run_until(self.ends_ms().min(self.now_ms + delay_ms))?;
            if self.oracle.commits.txns().len() > committed {
                (committed, committed_ms) = (self.oracle.commits.txns().len(), self.now_ms);
            }
            report.max_outage_ms = report.max_outage_ms.max(self.now_ms - committed_ms);
            if report.max_outage_ms > MAX_OUTAGE_MS {
                let detail = format!("no commit since {committed_ms} ms, although only the members {faulty:?} fail");
                return violated(self.now_ms, "a healthy quorum commits", detail);
            }
        }
        Ok(FaultyMinoritySimReport { epochs: self.oracle.commits.epochs() - epochs_before, ..report })
    }

    /// Draws as many members as possible, such that the others are a quorum of every configuration that is active or
    /// pending on some member.
    fn draw_minority(&mut self) -> Vec<SimMemberIndex> {
        let mut quorums = Vec::new();
        for member in &self.members {
            let active = &member.config.ensemble;
            let mut txns = member.disk.durable_txns();
            for (write, snapshot) in member.disk.unsynced_writes(DiskWriteSeq::MAX) {
                txns.extend(snapshot);
                if let ZabDiskWrite::Append { zxid, payload } = write {
                    txns.push((zxid, payload));
                }
            }
            let logged = txns.iter().filter_map(|(zxid, payload)| reconfig::config_of(*zxid, payload));
            quorums.extend(logged.filter(|next| next.version > active.version).map(|next| QuorumVerifier::of(&next)));
            quorums.push(QuorumVerifier::of(active));
        }
        let mut candidates: Vec<SimMemberIndex> = (0..self.members.len()).collect();
        self.rng.shuffle(&mut candidates);
        let mut faulty = Vec::new();
        for candidate in candidates {
            faulty.push(candidate);
            let is_healthy = |id| faulty.iter().all(|at| self.members[*at].id != id);
            if !quorums.iter().all(|quorum| quorum.is_met(is_healthy)) {
                faulty.pop();
            }
        }
        faulty
    }

    /// Draws a fault or a repair for one of the `faulty` members. `kinds` has one bit for each kind of fault.
    fn draw_minority_fault(&mut self, faulty: &[SimMemberIndex], kinds: u8) -> Option<SimFault> {
        let (one, other) = (*self.rng.choice(faulty)?, self.rng.usize(..self.members.len()));
        let kind = self.rng.u8(..10);
        let fault = match kind {
            0 => SimFault::Crash(one),
            1 => SimFault::Resign(one),
            2 => SimFault::CutOneWay(one, other),
            3 => SimFault::CutOneWay(other, one),
            4 => SimFault::Isolate(one),
            5 => SimFault::BreakLinks(one),
            6 => SimFault::SetFsyncLatency(one, [2, 60, 400, 4000][self.rng.usize(..4)]),
            7 => SimFault::SlowLinks(one, [10, 30, 200][self.rng.usize(..3)]),
            8 => return Some(SimFault::Start(one)),
            _ => return Some(SimFault::Heal),
        };
        (kinds >> kind & 1 == 1).then_some(fault)
    }
}

/// The command-line entry point of the simulation of a faulty minority.
#[derive(Debug)]
pub struct FaultyMinoritySimulation<'a>(pub ConsensusSimulation<'a>);

impl FaultyMinoritySimulation<'_> {
    fn world(&self, seed: u64, planted_bug: Option<ConsensusSimBug>, trace: bool) -> SimWorld<ConsensusSimState> {
        SimWorld::new(ConsensusSimOptions {
            recovery_ms: MINORITY_PHASE_MS,
            trace,
            ..self.0.options(seed, planted_bug)
        })
    }
}

impl RunnableSimulation for FaultyMinoritySimulation<'_> {
    type Bug = ConsensusSimBug;
    type Report = FaultyMinoritySimReport;

    fn run(&self, seed: u64, planted_bug: Option<ConsensusSimBug>) -> Result<FaultyMinoritySimReport, SimViolation> {
        self.world(seed, planted_bug, false).run_with_faulty_minority()
    }

    fn trace(&self, seed: u64, planted_bug: Option<ConsensusSimBug>) -> Vec<String> {
        let mut world = self.world(seed, planted_bug, true);
        // Only the trace is needed, because the caller has the result from the first run.
        let _ = world.run_with_faulty_minority();
        world.into_trace()
    }

    fn add(sum: &mut FaultyMinoritySimReport, report: &FaultyMinoritySimReport) {
        sum.faults += report.faults;
        sum.epochs += report.epochs;
        sum.max_outage_ms = sum.max_outage_ms.max(report.max_outage_ms);
    }

    fn format_report(&self, sum: &FaultyMinoritySimReport) -> String {
        let FaultyMinoritySimReport { faults, epochs, max_outage_ms } = sum;
        format!(
            "{faults} faults and repairs of a minority, {epochs} epochs, at most {max_outage_ms} ms without a commit"
        )
    }
}
