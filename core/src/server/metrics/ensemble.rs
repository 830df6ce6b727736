//! What is measured of consensus. The member's thread looks once in a turn at how far it has come, so no transaction pays for it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use super::values::{Counter, Distribution};
use crate::jute::{Decode, Reader};
use crate::wire::Zxid;
use crate::wire::quorum::{Packet, ServerState};
use crate::wire::txn::TxnHeader;
use crate::zab::{self, Peer, Role};

/// Times are in milliseconds.
#[derive(Debug, Default)]
pub(in crate::server) struct EnsembleMetrics {
    pub(in crate::server) elections_begun: Counter,
    /// From the first vote to the decision.
    pub(in crate::server) election_time: Distribution,
    /// The same, of the last one.
    pub(in crate::server) last_election_ms: AtomicU64,
    /// From the decision until a learner serves.
    pub(in crate::server) follower_sync_time: Distribution,
    pub(in crate::server) observer_sync_time: Distribution,
    /// From serving to serving again; and the same where this member leads then.
    pub(in crate::server) unavailable_time: Distribution,
    pub(in crate::server) leader_unavailable_time: Distribution,
    /// Transactions as a leader, and as a learner.
    pub(in crate::server) proposals: Counter,
    pub(in crate::server) commits: Counter,
    pub(in crate::server) proposals_received: Counter,
    pub(in crate::server) commits_received: Counter,
    /// At the leader, from a proposal until a quorum has it on disk.
    pub(in crate::server) commit_time: Distribution,
    /// From the leader's wall clock at a proposal to this member's at its arrival; of one in each batch.
    pub(in crate::server) proposal_latency: Distribution,
}

impl EnsembleMetrics {
    /// These have come from another member at this millisecond since the Unix epoch.
    pub(in crate::server) fn arrived(&self, inputs: &[zab::Input], role: Role, wall_ms: i64) {
        // What a member is sent while it catches up may be of any age.
        let Role::Following { .. } = role else { return };
        let header = inputs.iter().find_map(|input| match input {
            zab::Input::Packet { packet: Packet::Proposal { payload, .. }, .. } => {
                TxnHeader::decode(&mut Reader::new(payload)).ok()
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
        syncs.into_iter().chain(others).for_each(Distribution::reset);
    }
}

/// How far consensus has come.
#[derive(Clone, Copy)]
pub(in crate::server) struct Progress {
    is_electing: bool,
    elections_ended: u64,
    role: Role,
    proposed: Zxid,
    committed: Zxid,
}

impl Progress {
    pub(in crate::server) fn of(peer: &Peer, role: Role) -> Self {
        let is_electing = peer.server_state() == ServerState::Looking;
        Progress {
            is_electing,
            elections_ended: peer.elections_ended(),
            role,
            proposed: peer.last_proposed(),
            committed: peer.log().committed(),
        }
    }
}

/// Makes [`EnsembleMetrics`] of one [`Progress`] after the other.
pub(in crate::server) struct EnsembleMeter {
    last: Progress,
    /// When the last election began, or ended.
    phase_since_ms: u64,
    role_since_ms: u64,
    /// For each turn with proposals that are not committed: the last of them, and when it began.
    in_flight: VecDeque<(Zxid, u64)>,
}

impl EnsembleMeter {
    pub(in crate::server) fn new(now_ms: u64) -> Self {
        let last = Progress {
            is_electing: false,
            elections_ended: 0,
            role: Role::Looking,
            proposed: Zxid::ZERO,
            committed: Zxid::ZERO,
        };
        EnsembleMeter { last, phase_since_ms: now_ms, role_since_ms: now_ms, in_flight: VecDeque::new() }
    }

    /// The turn of this monotonic millisecond has come so far.
    pub(in crate::server) fn note(&mut self, now: Progress, now_ms: u64, metrics: &EnsembleMetrics) {
        let last = std::mem::replace(&mut self.last, now);
        if (now.elections_ended, now.is_electing) != (last.elections_ended, last.is_electing) {
            self.time_elections(last, now_ms, metrics);
        }
        if now.role != last.role {
            return self.role_changed(last.role, now_ms, metrics);
        }
        let (proposed, committed) = (between(last.proposed, now.proposed), between(last.committed, now.committed));
        match now.role {
            Role::Looking => {}
            Role::Observing { .. } => metrics.commits_received.add(committed),
            Role::Following { .. } => {
                metrics.proposals_received.add(proposed);
                metrics.commits_received.add(committed);
            }
            Role::Leading { .. } => {
                metrics.proposals.add(proposed);
                metrics.commits.add(committed);
                self.in_flight.extend((proposed > 0).then_some((now.proposed, now_ms)));
                self.time_commits(last.committed, now_ms, metrics);
            }
        }
    }

    /// An election may begin and end within one turn, when the votes of the others are there already.
    fn time_elections(&mut self, before: Progress, now_ms: u64, metrics: &EnsembleMetrics) {
        let begun = |at: Progress| at.elections_ended + u64::from(at.is_electing);
        metrics.elections_begun.add(begun(self.last).saturating_sub(begun(before)));
        let since_ms = std::mem::replace(&mut self.phase_since_ms, now_ms);
        for election in before.elections_ended..self.last.elections_ended {
            let took_ms = if election < begun(before) { now_ms - since_ms } else { 0 };
            metrics.election_time.add(took_ms);
            metrics.last_election_ms.store(took_ms, Ordering::Relaxed);
        }
    }

    fn role_changed(&mut self, from: Role, now_ms: u64, metrics: &EnsembleMetrics) {
        self.in_flight.clear();
        let since_ms = std::mem::replace(&mut self.role_since_ms, now_ms);
        if from != Role::Looking {
            return;
        }
        metrics.unavailable_time.add(now_ms - since_ms);
        match self.last.role {
            Role::Looking => {}
            Role::Leading { .. } => metrics.leader_unavailable_time.add(now_ms - since_ms),
            Role::Following { .. } => metrics.follower_sync_time.add(now_ms - self.phase_since_ms),
            Role::Observing { .. } => metrics.observer_sync_time.add(now_ms - self.phase_since_ms),
        }
    }

    fn time_commits(&mut self, mut timed: Zxid, now_ms: u64, metrics: &EnsembleMetrics) {
        while timed < self.last.committed
            && let Some(&(through, since_ms)) = self.in_flight.front()
        {
            let reached = through.min(self.last.committed);
            metrics.commit_time.add_many(now_ms - since_ms, between(timed, reached));
            self.in_flight.pop_front_if(|_| reached == through);
            timed = reached;
        }
    }
}

/// How many transactions of the epoch of `to` come after `from`.
fn between(from: Zxid, to: Zxid) -> u64 {
    u64::try_from(to.0 - from.max(Zxid::new(to.epoch(), 0)).0).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_and_commits_are_timed_from_one_look_in_each_turn() {
        let (metrics, mut meter) = (EnsembleMetrics::default(), EnsembleMeter::new(0));
        let (leads, follows) = (Role::Leading { epoch: 2 }, Role::Following { leader: 3, epoch: 3 });
        for (now_ms, is_electing, elections_ended, role, proposed, committed) in [
            (0, true, 0, Role::Looking, 0x1_0000_0009, 0),
            (200, false, 1, Role::Looking, 0x1_0000_0009, 0),
            (230, false, 1, leads, 0x2_0000_0000, 0x1_0000_0009),
            (300, false, 1, leads, 0x2_0000_0004, 0x1_0000_0009),
            (302, false, 1, leads, 0x2_0000_0006, 0x2_0000_0001),
            (310, false, 1, leads, 0x2_0000_0006, 0x2_0000_0005),
            (400, true, 1, Role::Looking, 0x2_0000_0006, 0x2_0000_0005),
            (450, false, 2, Role::Looking, 0x2_0000_0006, 0x2_0000_0005),
            (470, false, 2, follows, 0x3_0000_0007, 0x3_0000_0007),
            (480, false, 2, follows, 0x3_0000_0009, 0x3_0000_0008),
            // One that has begun and ended within a turn.
            (900, false, 3, Role::Looking, 0x3_0000_0009, 0x3_0000_0008),
        ] {
            meter.note(
                Progress { is_electing, elections_ended, role, proposed: Zxid(proposed), committed: Zxid(committed) },
                now_ms,
                &metrics,
            );
        }
        let read = |measured: &Distribution| (measured.read().count, measured.read().sum);
        assert_eq!((metrics.elections_begun.get(), read(&metrics.election_time)), (3, (3, 250)));
        assert_eq!((read(&metrics.unavailable_time), read(&metrics.leader_unavailable_time)), ((2, 300), (1, 230)));
        assert_eq!((read(&metrics.follower_sync_time), read(&metrics.commit_time)), ((1, 20), (5, 2 + 3 * 10 + 8)));
        let counters = [&metrics.proposals, &metrics.commits, &metrics.proposals_received, &metrics.commits_received];
        assert_eq!(counters.map(Counter::get), [6, 5, 2, 1]);
    }
}
