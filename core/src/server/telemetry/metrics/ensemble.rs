//! Consensus metrics. They are derived from one sample of Zab's progress per event-loop iteration, so they add no
//! per-transaction cost.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use super::values::{CounterMetric, Histogram};
use crate::wire::Zxid;
use crate::wire::jute::{Decode, JuteReader};
use crate::wire::quorum::{ServerState, ZabPacket};
use crate::wire::txn::TxnHeader;
use crate::zab::{self, ZabPeer, ZabRole};

/// Election and replication metrics. Times are in milliseconds.
#[derive(Debug, Default)]
pub(crate) struct EnsembleMetrics {
    pub(crate) elections_begun: CounterMetric,
    /// Time from the first vote to the election result.
    pub(crate) election_time: Histogram,
    /// Duration of the most recent election.
    pub(crate) last_election_ms: AtomicU64,
    /// Time from the election result until this learner serves clients.
    pub(crate) follower_sync_time: Histogram,
    pub(crate) observer_sync_time: Histogram,
    /// Duration of each period without service. `leader_unavailable_time` counts only periods that end with this member
    /// as the leader.
    pub(crate) unavailable_time: Histogram,
    pub(crate) leader_unavailable_time: Histogram,
    /// Transactions proposed and committed as leader. The `*_received` counters are the learner's equivalents.
    pub(crate) proposals: CounterMetric,
    pub(crate) commits: CounterMetric,
    pub(crate) proposals_received: CounterMetric,
    pub(crate) commits_received: CounterMetric,
    /// Time on the leader from a proposal until it is durable on a quorum.
    pub(crate) commit_time: Histogram,
    /// Wall-clock time from the leader's proposal to its arrival here, sampled once per batch.
    pub(crate) proposal_latency: Histogram,
}

impl EnsembleMetrics {
    /// Samples the proposal latency from a batch of peer inputs that arrived at `wall_ms` (Unix time).
    pub(crate) fn record_proposal_latency(&self, inputs: &[zab::ZabInput], role: ZabRole, wall_ms: i64) {
        // Skip proposals received during sync, which can be arbitrarily old.
        let ZabRole::Following { .. } = role else { return };
        let header = inputs.iter().find_map(|input| match input {
            zab::ZabInput::Packet { packet: ZabPacket::Proposal { payload, .. }, .. } => {
                TxnHeader::decode(&mut JuteReader::new(payload)).ok()
            }
            _ => None,
        });
        if let Some(latency_ms) = header.and_then(|header| u64::try_from(wall_ms.saturating_sub(header.time_ms)).ok()) {
            self.proposal_latency.add(latency_ms);
        }
    }

    pub(super) fn reset(&self) {
        for counter in
            [&self.elections_begun, &self.proposals, &self.commits, &self.proposals_received, &self.commits_received]
        {
            counter.reset();
        }
        let syncs = [&self.election_time, &self.follower_sync_time, &self.observer_sync_time];
        let others = [&self.unavailable_time, &self.leader_unavailable_time, &self.commit_time, &self.proposal_latency];
        syncs.into_iter().chain(others).for_each(Histogram::reset);
    }
}

/// A sample of Zab's election and replication progress.
#[derive(Clone, Copy)]
pub(crate) struct ZabMetricsSample {
    is_electing: bool,
    elections_ended: u64,
    role: ZabRole,
    proposed: Zxid,
    committed: Zxid,
}

impl ZabMetricsSample {
    pub(crate) fn sample(peer: &ZabPeer, role: ZabRole) -> Self {
        let is_electing = peer.server_state() == ServerState::Looking;
        ZabMetricsSample {
            is_electing,
            elections_ended: peer.elections_ended(),
            role,
            proposed: peer.last_proposed(),
            committed: peer.log().committed(),
        }
    }
}

/// Derives [`EnsembleMetrics`] from successive [`ZabMetricsSample`] samples.
pub(crate) struct ZabMetricsRecorder {
    last: ZabMetricsSample,
    /// The time at which the last election started or ended.
    phase_since_ms: u64,
    role_since_ms: u64,
    /// For each event-loop iteration whose proposals are not all committed: its last proposed zxid and its start time.
    in_flight: VecDeque<(Zxid, u64)>,
}

impl ZabMetricsRecorder {
    pub(crate) fn new(now_ms: u64) -> Self {
        let last = ZabMetricsSample {
            is_electing: false,
            elections_ended: 0,
            role: ZabRole::Looking,
            proposed: Zxid::ZERO,
            committed: Zxid::ZERO,
        };
        ZabMetricsRecorder { last, phase_since_ms: now_ms, role_since_ms: now_ms, in_flight: VecDeque::new() }
    }

    /// Records the progress after the iteration that started at monotonic time `now_ms`.
    pub(crate) fn record(&mut self, now: ZabMetricsSample, now_ms: u64, metrics: &EnsembleMetrics) {
        let last = std::mem::replace(&mut self.last, now);
        if (now.elections_ended, now.is_electing) != (last.elections_ended, last.is_electing) {
            self.time_elections(last, now_ms, metrics);
        }
        if now.role != last.role {
            return self.role_changed(last.role, now_ms, metrics);
        }
        let (proposed, committed) =
            (txns_between(last.proposed, now.proposed), txns_between(last.committed, now.committed));
        match now.role {
            ZabRole::Looking => {}
            ZabRole::Observing { .. } => metrics.commits_received.add(committed),
            ZabRole::Following { .. } => {
                metrics.proposals_received.add(proposed);
                metrics.commits_received.add(committed);
            }
            ZabRole::Leading { .. } => {
                metrics.proposals.add(proposed);
                metrics.commits.add(committed);
                self.in_flight.extend((proposed > 0).then_some((now.proposed, now_ms)));
                self.time_commits(last.committed, now_ms, metrics);
            }
        }
    }

    /// Records election counts and durations. An election can start and end within one iteration if the other votes
    /// have already arrived.
    fn time_elections(&mut self, before: ZabMetricsSample, now_ms: u64, metrics: &EnsembleMetrics) {
        let begun = |at: ZabMetricsSample| at.elections_ended + u64::from(at.is_electing);
        metrics.elections_begun.add(begun(self.last).saturating_sub(begun(before)));
        let since_ms = std::mem::replace(&mut self.phase_since_ms, now_ms);
        for election in before.elections_ended..self.last.elections_ended {
            let took_ms = if election < begun(before) { now_ms - since_ms } else { 0 };
            metrics.election_time.add(took_ms);
            metrics.last_election_ms.store(took_ms, Ordering::Relaxed);
        }
    }

    fn role_changed(&mut self, from: ZabRole, now_ms: u64, metrics: &EnsembleMetrics) {
        self.in_flight.clear();
        let since_ms = std::mem::replace(&mut self.role_since_ms, now_ms);
        if from != ZabRole::Looking {
            return;
        }
        metrics.unavailable_time.add(now_ms - since_ms);
        match self.last.role {
            ZabRole::Looking => {}
            ZabRole::Leading { .. } => metrics.leader_unavailable_time.add(now_ms - since_ms),
            ZabRole::Following { .. } => metrics.follower_sync_time.add(now_ms - self.phase_since_ms),
            ZabRole::Observing { .. } => metrics.observer_sync_time.add(now_ms - self.phase_since_ms),
        }
    }

    fn time_commits(&mut self, mut timed: Zxid, now_ms: u64, metrics: &EnsembleMetrics) {
        while timed < self.last.committed
            && let Some(&(through, since_ms)) = self.in_flight.front()
        {
            let reached = through.min(self.last.committed);
            metrics.commit_time.add_many(now_ms - since_ms, txns_between(timed, reached));
            self.in_flight.pop_front_if(|_| reached == through);
            timed = reached;
        }
    }
}

/// Returns the number of transactions in `(from, to]` that belong to the epoch of `to`.
pub(super) fn txns_between(from: Zxid, to: Zxid) -> u64 {
    u64::try_from(to.0 - from.max(Zxid::new(to.epoch(), 0)).0).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_and_commits_are_timed_from_per_iteration_samples() {
        let (metrics, mut meter) = (EnsembleMetrics::default(), ZabMetricsRecorder::new(0));
        let (leading, following) = (ZabRole::Leading { epoch: 2 }, ZabRole::Following { leader: 3, epoch: 3 });
        for (now_ms, is_electing, elections_ended, role, proposed, committed) in [
            (0, true, 0, ZabRole::Looking, 0x1_0000_0009, 0),
            (200, false, 1, ZabRole::Looking, 0x1_0000_0009, 0),
            (230, false, 1, leading, 0x2_0000_0000, 0x1_0000_0009),
            (300, false, 1, leading, 0x2_0000_0004, 0x1_0000_0009),
            (302, false, 1, leading, 0x2_0000_0006, 0x2_0000_0001),
            (310, false, 1, leading, 0x2_0000_0006, 0x2_0000_0005),
            (400, true, 1, ZabRole::Looking, 0x2_0000_0006, 0x2_0000_0005),
            (450, false, 2, ZabRole::Looking, 0x2_0000_0006, 0x2_0000_0005),
            (470, false, 2, following, 0x3_0000_0007, 0x3_0000_0007),
            (480, false, 2, following, 0x3_0000_0009, 0x3_0000_0008),
            // An election that started and ended within one iteration.
            (900, false, 3, ZabRole::Looking, 0x3_0000_0009, 0x3_0000_0008),
        ] {
            let (proposed, committed) = (Zxid(proposed), Zxid(committed));
            let sample = ZabMetricsSample { is_electing, elections_ended, role, proposed, committed };
            meter.record(sample, now_ms, &metrics);
        }
        let read = |measured: &Histogram| (measured.read().count, measured.read().sum);
        assert_eq!((metrics.elections_begun.get(), read(&metrics.election_time)), (3, (3, 250)));
        assert_eq!((read(&metrics.unavailable_time), read(&metrics.leader_unavailable_time)), ((2, 300), (1, 230)));
        assert_eq!((read(&metrics.follower_sync_time), read(&metrics.commit_time)), ((1, 20), (5, 2 + 3 * 10 + 8)));
        let counters = [&metrics.proposals, &metrics.commits, &metrics.proposals_received, &metrics.commits_received];
        assert_eq!(counters.map(CounterMetric::get), [6, 5, 2, 1]);
    }
}
