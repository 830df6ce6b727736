//! DIFF sync from the on-disk log, for learners that are behind the in-memory window. The caller reads the log in
//! batches, each requested when the learner's in-flight limit allows. If the log cannot be used, the learner gets a
//! snapshot.

use super::feed::LeaderReplicationContext;
use super::synchronization::TOO_MANY_SYNCS;
use super::{Leader, LearnerHandlerStage};
use crate::wire::Zxid;
use crate::wire::quorum::ZabPacket;
use crate::zab::core::ZabPeerCore;
use crate::zab::epoch::NO_HISTORY;
use crate::zab::recent_log::{LogEntry, follows};
use crate::zab::{QuorumLinkId, ServerId};

impl Leader {
    /// Returns whether to try syncing a learner whose log ends at `last` from the on-disk log. A zxid with counter 0 is
    /// not a transaction, so it cannot be found in a log.
    pub(super) fn may_read_history(&self, core: &ZabPeerCore, id: ServerId, last: Zxid) -> bool {
        core.config.reads_history
            && !core.forces_snapshots()
            && last != NO_HISTORY
            && last.counter() != 0
            && last < core.log.base()
            && !self.needs_snapshot.contains(&id)
    }

    pub(super) fn read_history(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId, after: Zxid) {
        if !self.may_start_sync(core, link, false) {
            return self.disconnect_learner(core, link, TOO_MANY_SYNCS);
        }
        if let Some(learner) = self.learners.get_mut(&link) {
            learner.stage = LearnerHandlerStage::SearchingLog;
            learner.feed.sent = after;
            learner.request_log_read(core, link);
        }
    }

    /// Sends the learner the next batch read from the on-disk log.
    pub(in crate::zab) fn on_history(
        &mut self,
        core: &mut ZabPeerCore,
        now_ms: u64,
        link: QuorumLinkId,
        mut entries: Vec<LogEntry>,
    ) {
        let zxid = core.history_end(self.is_established());
        let context = LeaderReplicationContext {
            epoch: self.epoch,
            is_established: self.is_established(),
            designated: &self.designated,
        };
        let Some(learner) = self.learners.get_mut(&link).filter(|learner| learner.feed.is_reading_log) else { return };
        let starts_with_shared = entries.first().is_some_and(|first| first.zxid == learner.feed.sent);
        let fingerprint = starts_with_shared.then(|| entries.remove(0).fingerprint());
        if !is_contiguous(learner.feed.sent, &entries, core.log.base()) {
            return self.on_no_history(core, now_ms, link);
        }
        learner.feed.is_reading_log = false;
        if learner.stage == LearnerHandlerStage::SearchingLog {
            learner.stage = LearnerHandlerStage::CatchingUp { until: zxid, by_snapshot: false };
            tracing::info!(
                learner = learner.id,
                link,
                after = %learner.feed.sent,
                "syncing learner from the on-disk log"
            );
            core.send(link, ZabPacket::Diff { zxid, fingerprint });
        }
        for entry in entries {
            learner.send_entry(core, link, entry, &context);
        }
        // This batch was requested because the learner had consumed the previous data. That counts as activity,
        // unless the leader is waiting for a reply.
        if !learner.needs_reply_to_stay_connected() {
            self.record_activity(core, now_ms, link);
        }
        self.feed(core, link);
    }

    /// Falls back to a snapshot for each learner whose log search has used up half of `initLimit`. The learner receives
    /// nothing during the search, so it would time out, and so would a new leader whose quorum needs it.
    ///
    /// Also disconnects each synced learner that has waited `initLimit` for one read. It keeps answering pings, so
    /// nothing else would end the wait.
    ///
    /// A leader whose tree is suspect or disputed abandons no read.
    pub(super) fn abandon_slow_log_reads(&mut self, core: &mut ZabPeerCore, now_ms: u64) {
        if core.tree.is_suspect || core.is_tree_disputed() {
            // The tree may be wrong, and a snapshot would copy the error.
            return;
        }
        let cutoff_ms = now_ms + core.config.init_ms() / 2;
        for link in
            self.links_where(|it| it.stage == LearnerHandlerStage::SearchingLog && it.timeout_at_ms <= cutoff_ms)
        {
            tracing::info!(link, "search of the on-disk log is too slow; syncing the learner with a snapshot");
            self.on_no_history(core, now_ms, link);
        }
        let mut stalled = Vec::new();
        for (link, learner) in &mut self.learners {
            if matches!(learner.stage, LearnerHandlerStage::Synced | LearnerHandlerStage::Active)
                && learner.feed.is_reading_log
                && now_ms >= *learner.feed.reading_since_ms.get_or_insert(now_ms) + core.config.init_ms()
            {
                self.needs_snapshot.insert(learner.id);
                stalled.push(*link);
            }
        }
        for link in stalled {
            self.disconnect_learner(core, link, "reading the on-disk log for the learner took longer than initLimit");
        }
    }

    /// Falls back to a snapshot because the on-disk log cannot be used. A learner that was already sent part of a DIFF
    /// must reconnect first.
    pub(in crate::zab) fn on_no_history(&mut self, core: &mut ZabPeerCore, now_ms: u64, link: QuorumLinkId) {
        let Some(learner) = self.learners.get_mut(&link).filter(|learner| learner.feed.is_reading_log) else { return };
        learner.feed.is_reading_log = false;
        self.needs_snapshot.insert(learner.id);
        if learner.stage != LearnerHandlerStage::SearchingLog {
            return self.disconnect_learner(
                core,
                link,
                "the on-disk log is missing transactions that the learner needs",
            );
        }
        learner.stage = LearnerHandlerStage::EpochAcked { last: learner.feed.sent };
        self.record_activity(core, now_ms, link);
        self.synchronize(core, now_ms, link);
    }
}

/// Returns whether `entries` is non-empty, follows `at` without gaps, and ends at or before `through`.
fn is_contiguous(mut at: Zxid, entries: &[LogEntry], through: Zxid) -> bool {
    let all_follow = entries.iter().all(|entry| follows(std::mem::replace(&mut at, entry.zxid), entry.zxid));
    all_follow && entries.last().is_some_and(|entry| entry.zxid <= through)
}
