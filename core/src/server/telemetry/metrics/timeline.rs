//! The times at which recent transactions were proposed, became durable and were committed, and the learners' lag.
//!
//! There is one record per event-loop iteration or fsync, not per transaction. A request is matched with its records
//! only if it was slow, through the zxid in its reply.

use std::collections::VecDeque;
use std::sync::Arc;

use super::ensemble::txns_between;
use super::values::Histogram;
use crate::inspect::activity::{LatencyBreakdown, LearnerLag};
use crate::nonpoison::Mutex;
use crate::server::telemetry::clock::UptimeClock;
use crate::wire::Zxid;
use crate::wire::jute::{Decode, JuteReader};
use crate::wire::txn::TxnHeader;
use crate::zab::{LearnerProgress, ServerId, ZabPeer, ZabRole};

/// Limit on the records per stage (proposed, durable, committed). A stage gets at most one record per millisecond, so a
/// full list covers at least eight seconds.
const MAX_MARKS: usize = 8192;

/// Records when recent transactions were proposed, became durable and were committed, so that the latency of a slow
/// write can be split into these stages. On the leader, it also tracks the learners' lag.
#[derive(Debug, Default)]
pub(crate) struct WriteLatencyTracker {
    state: Mutex<WriteLatencyTrackerState>,
    /// Wall-clock time from the leader's proposal until this member has applied it, in milliseconds.
    pub(crate) propagation_latency: Histogram,
}

#[derive(Debug, Default)]
struct WriteLatencyTrackerState {
    /// The role to which the records belong.
    role: Option<ZabRole>,
    proposed: WriteStageTimesByZxid,
    durable: WriteStageTimesByZxid,
    committed: WriteStageTimesByZxid,
    /// The last transaction of each batch that is not applied yet, with the leader's wall-clock time in its header.
    unapplied: VecDeque<(Zxid, i64)>,
    applied: Zxid,
    learners: Vec<PerLearnerMetrics>,
}

/// The leader's metrics for one learner: its replication progress, and a histogram of its ACK latency.
#[derive(Debug)]
struct PerLearnerMetrics {
    progress: LearnerProgress,
    ack_latency: Arc<Histogram>,
    /// Whether the current call of `record_learners` has seen the learner. That call removes the learners it has not
    /// seen.
    is_connected: bool,
}

/// The times at which recent transactions reached one stage of a write: proposed, durable or committed.
///
/// Each mark is a zxid and a monotonic time in milliseconds, and covers all transactions since the previous mark.
#[derive(Debug, Default)]
struct WriteStageTimesByZxid {
    marks: VecDeque<(Zxid, u64)>,
    /// The last zxid whose time is no longer known.
    forgotten: Zxid,
}

impl WriteStageTimesByZxid {
    fn after(zxid: Zxid) -> Self {
        WriteStageTimesByZxid { marks: VecDeque::new(), forgotten: zxid }
    }

    fn last(&self) -> Zxid {
        self.marks.back().map_or(self.forgotten, |(zxid, _)| *zxid)
    }

    /// Records that the stage reached `zxid` at `now_ms`. Returns false, and records nothing, if it had already reached
    /// it.
    fn advance(&mut self, zxid: Zxid, now_ms: u64) -> bool {
        if zxid <= self.last() {
            return false;
        }
        self.marks.pop_back_if(|(_, at_ms)| *at_ms == now_ms);
        if self.marks.len() == MAX_MARKS
            && let Some((oldest, _)) = self.marks.pop_front()
        {
            self.forgotten = oldest;
        }
        self.marks.push_back((zxid, now_ms));
        true
    }

    fn time_of(&self, zxid: Zxid) -> Option<u64> {
        let mark = self.marks.get(self.marks.partition_point(|(through, _)| *through < zxid));
        mark.filter(|_| zxid > self.forgotten).map(|(_, at_ms)| *at_ms)
    }

    /// Returns the age of the first transaction after `zxid`, or a lower bound if its time is no longer known.
    fn age_after(&self, zxid: Zxid, now_ms: u64) -> u64 {
        self.time_of(zxid.max(self.forgotten).next()).map_or(0, |at_ms| now_ms.saturating_sub(at_ms))
    }
}

impl WriteLatencyTracker {
    /// Records the progress of an event-loop iteration that ran from `began_ms` to `ended_ms`.
    ///
    /// Commits get the time `began_ms`, because an iteration handles them first. Proposals get `ended_ms`, because they
    /// are sent at its end.
    pub(crate) fn record_iteration(
        &self,
        (peer, role, applied): (&ZabPeer, ZabRole, Zxid),
        (began_ms, ended_ms): (u64, u64),
        clock: &UptimeClock,
    ) {
        let (mut state, log) = (self.state.lock(), peer.log());
        if state.role != Some(role) || role == ZabRole::Looking {
            // Restart the timing. The log may have been truncated since the last role, and transactions received while
            // syncing with the leader can be old enough to distort the latencies.
            let [proposed, committed] = [log.last(), log.committed()].map(WriteStageTimesByZxid::after);
            *state = WriteLatencyTrackerState { role: Some(role), proposed, committed, applied, ..Default::default() };
        }
        let previous = state.proposed.last();
        if state.proposed.advance(log.last(), ended_ms)
            && state.unapplied.len() < MAX_MARKS
            && let Some(entry) = log.after(previous).next_back()
            && let Ok(header) = TxnHeader::decode(&mut JuteReader::new(&entry.payload))
        {
            state.unapplied.push_back((entry.zxid, header.time_ms));
        }
        state.committed.advance(log.committed(), began_ms);
        let mut wall_ms = None;
        while let Some((zxid, proposed_ms)) = state.unapplied.pop_front_if(|(zxid, _)| *zxid <= applied) {
            let txns = txns_between(std::mem::replace(&mut state.applied, zxid), zxid);
            let wall_ms = *wall_ms.get_or_insert_with(|| clock.now().wall_ms);
            // As in ZooKeeper, a negative latency from clocks that differ is dropped.
            if let Ok(latency_ms) = u64::try_from(wall_ms.saturating_sub(proposed_ms)) {
                self.propagation_latency.add_many(latency_ms, txns);
            }
        }
        if matches!(role, ZabRole::Leading { .. }) {
            state.record_learners(peer.learner_progress(), began_ms);
        }
    }

    pub(super) fn record_durable(&self, zxid: Zxid, now_ms: u64) {
        self.state.lock().durable.advance(zxid, now_ms);
    }

    /// Splits the latency of a write into queue, fsync, quorum and apply time. `zxid` is the zxid in its reply. Returns
    /// `None` if the times of that transaction are not known.
    pub(crate) fn split(
        &self,
        zxid: Zxid,
        received_ms: u64,
        replied_ms: u64,
        is_standalone: bool,
    ) -> Option<LatencyBreakdown> {
        let state = self.state.lock();
        let (proposed, durable) = (state.proposed.time_of(zxid)?, state.durable.time_of(zxid));
        let committed = if is_standalone { durable? } else { state.committed.time_of(zxid)? };
        if committed < received_ms {
            // The write was rejected without a transaction, so all of its latency is queue time.
            return Some(LatencyBreakdown { queue_ms: replied_ms - received_ms, ..LatencyBreakdown::default() });
        }
        let proposed = proposed.clamp(received_ms, replied_ms);
        // If the commit came first, the write did not wait for this member's disk.
        let durable = durable.filter(|durable| *durable <= committed).unwrap_or(proposed).clamp(proposed, replied_ms);
        let committed = committed.clamp(durable, replied_ms);
        Some(LatencyBreakdown {
            queue_ms: proposed - received_ms,
            fsync_ms: durable - proposed,
            quorum_ms: committed - durable,
            apply_ms: replied_ms - committed,
        })
    }

    /// Returns each learner's lag at `now_ms`, by ascending id, and the histogram of its ack latency in milliseconds.
    /// [`LearnerLag::ack_latency`] is left empty.
    pub(crate) fn learners(&self, now_ms: u64) -> Vec<(LearnerLag, Arc<Histogram>)> {
        let state = self.state.lock();
        let describe = |PerLearnerMetrics { progress, ack_latency, .. }: &PerLearnerMetrics| {
            let LearnerProgress { id, is_observer, is_synced, acked, .. } = *progress;
            let due = if is_observer { &state.committed } else { &state.proposed };
            let mut lag = LearnerLag { id, is_observer, is_synced, ..LearnerLag::default() };
            if is_synced {
                (lag.lag_txns, lag.lag_ms) = (txns_between(acked, due.last()), due.age_after(acked, now_ms));
            }
            (lag, Arc::clone(ack_latency))
        };
        state.learners.iter().map(describe).collect()
    }

    pub(super) fn reset_metrics(&self) {
        self.propagation_latency.reset();
        self.state.lock().learners.iter().for_each(|learner| learner.ack_latency.reset());
    }
}

impl WriteLatencyTrackerState {
    fn record_learners(&mut self, learners: impl Iterator<Item = LearnerProgress>, now_ms: u64) {
        for mut progress in learners {
            let index = self.index_of(progress.id).unwrap_or_else(|index| {
                let progress = LearnerProgress { is_synced: false, ..progress };
                self.learners
                    .insert(index, PerLearnerMetrics { progress, ack_latency: Arc::default(), is_connected: true });
                index
            });
            let learner = &mut self.learners[index];
            let before = learner.progress;
            // A learner does not always send ACKs for the committed transactions that it receives while it syncs. Count
            // them as acknowledged, or they would show as lag.
            let known = if before.is_synced { before.acked } else { progress.sent.min(self.committed.last()) };
            progress.acked = progress.acked.max(known);
            if before.is_synced && progress.is_synced && !progress.is_observer && progress.acked > known {
                learner.ack_latency.add(self.proposed.age_after(known, now_ms));
            }
            (learner.progress, learner.is_connected) = (progress, true);
        }
        self.learners.retain_mut(|learner| std::mem::take(&mut learner.is_connected));
    }

    fn index_of(&self, id: ServerId) -> Result<usize, usize> {
        self.learners.binary_search_by_key(&id, |learner| learner.progress.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(stages: [Option<u64>; 3], is_standalone: bool) -> Option<[u64; 4]> {
        let timeline = WriteLatencyTracker::default();
        {
            let state = &mut *timeline.state.lock();
            for (marks, at_ms) in
                [&mut state.proposed, &mut state.durable, &mut state.committed].into_iter().zip(stages)
            {
                marks.advance(Zxid(4), 1);
                if let Some(at_ms) = at_ms {
                    marks.advance(Zxid(6), at_ms);
                }
            }
        }
        let split = timeline.split(Zxid(5), 100, 200, is_standalone)?;
        Some([split.queue_ms, split.fsync_ms, split.quorum_ms, split.apply_ms])
    }

    #[test]
    fn latency_is_split_along_the_critical_path() {
        assert_eq!(split([Some(110), Some(130), Some(160)], false), Some([10, 20, 30, 40]));
        assert_eq!(split([Some(110), Some(130), Some(160)], true), Some([10, 20, 0, 70]), "no quorum to wait for");
        assert_eq!(split([Some(110), Some(190), Some(160)], false), Some([10, 0, 50, 40]), "the others were faster");
        assert_eq!(split([Some(110), None, Some(160)], false), Some([10, 0, 50, 40]), "the fsync is still running");
        assert_eq!(
            split([Some(10), Some(20), Some(30)], false),
            Some([100, 0, 0, 0]),
            "rejected without a transaction"
        );
        assert_eq!(split([None, None, None], false), None);
    }

    #[test]
    fn marks_are_bounded_and_forgotten_times_are_not_guessed() {
        let mut marks = WriteStageTimesByZxid::default();
        for zxid in 1..=100_000 {
            marks.advance(Zxid(zxid), zxid as u64 / 10);
        }
        assert_eq!((marks.marks.len(), marks.time_of(Zxid(99_985))), (MAX_MARKS, Some(9_998)));
        assert_eq!((marks.time_of(Zxid(5)), marks.age_after(Zxid(5), 10_000)), (None, MAX_MARKS as u64 - 1));
    }

    #[test]
    fn lag_counts_from_the_oldest_unacknowledged_proposal() {
        let timeline = WriteLatencyTracker::default();
        let follower =
            |id, acked| LearnerProgress { id, is_observer: false, is_synced: true, acked: Zxid(acked), sent: Zxid(9) };
        let lags = |now_ms| -> Vec<_> {
            let describe =
                |(lag, acks): (LearnerLag, Arc<Histogram>)| (lag.id, lag.lag_txns, lag.lag_ms, acks.read().max);
            timeline.learners(now_ms).into_iter().map(describe).collect()
        };
        {
            let mut state = timeline.state.lock();
            (state.proposed, state.committed) =
                (WriteStageTimesByZxid::after(Zxid(9)), WriteStageTimesByZxid::after(Zxid(9)));
            state.record_learners([follower(3, 0), follower(2, 0)].into_iter(), 50);
        }
        assert_eq!(lags(60), [(2, 0, 0, 0), (3, 0, 0, 0)], "a learner that has just synced is not behind");
        {
            let mut state = timeline.state.lock();
            state.proposed.advance(Zxid(12), 100);
            state.proposed.advance(Zxid(20), 200);
            state.record_learners([follower(2, 12), follower(3, 0)].into_iter(), 230);
        }
        assert_eq!(lags(500), [(2, 8, 300, 130), (3, 11, 400, 0)]);
        timeline.state.lock().record_learners([follower(2, 20)].into_iter(), 600);
        assert_eq!(lags(700), [(2, 0, 0, 400)]);
    }
}
