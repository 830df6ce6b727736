//! Per-learner send state and flow control on the leader.
//!
//! Each learner has its own cursor in the log and is sent transactions as fast as its connection accepts them: from
//! memory, or from the on-disk log if it is further behind. A slow learner therefore uses little leader memory and does
//! not delay other learners.

use std::collections::{BTreeMap, VecDeque};

use super::{Leader, LearnerHandler, LearnerHandlerStage};
use crate::wire::Zxid;
use crate::wire::quorum::{TreeDigestMessage, ZabPacket};
use crate::zab::core::ZabPeerCore;
use crate::zab::recent_log::LogEntry;
use crate::zab::{QuorumLinkId, ServerId, ZabOutput};

/// Estimated bytes of framing per transaction, in addition to its payload: the packet header and the COMMIT.
const TXN_OVERHEAD_BYTES: usize = 64;

/// The leader's send cursor and flow control state for one learner.
#[derive(Debug, Default)]
pub(super) struct LearnerSendState {
    /// The last zxid that the learner already had or has been sent.
    pub(super) sent: Zxid,
    /// The last zxid that the learner knows to be committed, or whose commit has been sent.
    pub(super) last_commit_sent: Zxid,
    inflight: LearnerInflightBytes,
    /// The number of `Flush` completions until the last NEWLEADER or UPTODATE is known to have been written.
    sync_flushes: usize,
    /// Whether a read of the on-disk log is in progress for this learner.
    pub(super) is_reading_log: bool,
    /// The time of the first tick during that read, in monotonic milliseconds.
    pub(super) reading_since_ms: Option<u64>,
    /// Replies held back until the commit of the paired zxid has been sent, in zxid order.
    deferred_replies: VecDeque<(Zxid, ZabPacket)>,
    /// The zxid whose commit must be directly followed by a request for the learner's digest.
    digest_request: Option<Zxid>,
}

impl LearnerSendState {
    /// Starts the feed for a learner that has the log up to `zxid` and knows it is committed.
    pub(super) fn begin_after(&mut self, zxid: Zxid) {
        (self.sent, self.last_commit_sent) = (zxid, zxid);
    }

    /// Records that the data queued so far belongs to the sync. Call this when NEWLEADER or UPTODATE is queued.
    pub(super) fn mark_end_of_sync_data(&mut self) {
        self.sync_flushes = self.inflight.marked.len() + 1;
    }
}

/// Bytes in flight to a learner. `marked` has one count per outstanding `Flush` request; `unmarked` counts the bytes
/// sent since the last request.
#[derive(Debug, Default)]
struct LearnerInflightBytes {
    unmarked: usize,
    marked: VecDeque<usize>,
}

impl LearnerInflightBytes {
    fn is_full(&self, limit: usize) -> bool {
        self.unmarked + self.marked.iter().sum::<usize>() >= limit
    }

    /// Adds `bytes` and returns whether to request a `Flush`. Invariant: while the limit is reached, a `Flush` is
    /// outstanding, so sending always resumes.
    fn add(&mut self, bytes: usize, limit: usize) -> bool {
        self.unmarked += bytes;
        let needs_flush = 2 * self.unmarked >= limit;
        if needs_flush {
            self.marked.push_back(std::mem::take(&mut self.unmarked));
        }
        needs_flush
    }
}

/// The leader state that every learner's feed needs.
pub(super) struct LeaderReplicationContext<'a> {
    pub(super) epoch: u32,
    /// Whether the leader is established. Until then, its whole log is the history to sync.
    pub(super) is_established: bool,
    /// The leader designated by each reconfiguration, keyed by the reconfiguration's zxid.
    pub(super) designated: &'a BTreeMap<Zxid, ServerId>,
}

impl Leader {
    /// Starts sending the transactions after `after`, followed by NEWLEADER. A snapshot (`by_snapshot`) fills the
    /// in-flight limit, so no transaction is sent until the snapshot is flushed.
    pub(super) fn begin_feed(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId, after: Zxid, by_snapshot: bool) {
        let until = core.history_end(self.is_established());
        let Some(learner) = self.learners.get_mut(&link) else { return };
        learner.stage = LearnerHandlerStage::CatchingUp { until, by_snapshot };
        learner.feed.begin_after(after);
        learner.was_sent_snapshot = by_snapshot;
        if by_snapshot {
            learner.add_inflight(core, link, core.config.max_inflight_bytes);
        }
        self.feed(core, link);
    }

    /// Sends pending transactions and commits to one learner, up to its in-flight limit.
    pub(super) fn feed(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId) {
        let context = LeaderReplicationContext {
            epoch: self.epoch,
            is_established: self.is_established(),
            designated: &self.designated,
        };
        if let Some(learner) = self.learners.get_mut(&link) {
            learner.feed(core, link, &context);
        }
        self.activate_if_ready(core, core.now_ms, link);
    }

    /// Sends pending transactions and commits to every learner, up to each one's in-flight limit.
    pub(super) fn feed_all(&mut self, core: &mut ZabPeerCore) {
        let context = LeaderReplicationContext {
            epoch: self.epoch,
            is_established: self.is_established(),
            designated: &self.designated,
        };
        for (link, learner) in &mut self.learners {
            learner.feed(core, *link, &context);
        }
    }

    /// Handles the completion of the oldest `Flush` on `link` and resumes sending.
    pub(in crate::zab) fn on_flushed(&mut self, core: &mut ZabPeerCore, now_ms: u64, link: QuorumLinkId) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        learner.feed.inflight.marked.pop_front();
        if learner.acked == Zxid::ZERO {
            // A learner cannot send its first ACK until it has read the data queued before, so restart its ACK timeout.
            learner.awaiting_ack_since_ms = learner.awaiting_ack_since_ms.map(|_| now_ms);
        }
        let is_sync_data = learner.feed.sync_flushes > 0;
        learner.feed.sync_flushes = learner.feed.sync_flushes.saturating_sub(1);
        if is_sync_data || !learner.needs_reply_to_stay_connected() {
            self.record_activity(core, now_ms, link);
        }
        self.feed(core, link);
    }

    /// Queues a reply for a learner, to be sent once the commit of `after` has been sent. The reply is dropped unless
    /// the learner has been sent UPTODATE.
    pub(super) fn defer_reply(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId, after: Zxid, packet: ZabPacket) {
        let Some(learner) = self.learners.get_mut(&link).filter(|learner| learner.stage == LearnerHandlerStage::Active)
        else {
            return;
        };
        let replies = &mut learner.feed.deferred_replies;
        replies.insert(replies.partition_point(|(earlier, _)| *earlier <= after), (after, packet));
        learner.send_due_replies(core, link);
    }

    /// Returns the number of forwarded `sync` requests that await a reply.
    pub(super) fn pending_syncs(&self) -> usize {
        let deferred_replies = self.learners.values().flat_map(|learner| &learner.feed.deferred_replies);
        let confirmed = deferred_replies.filter(|(_, packet)| matches!(packet, ZabPacket::Sync)).count();
        confirmed + self.reads.unconfirmed_forwarded_syncs()
    }

    /// Asks the log window to retain the entries that some learner has not been sent yet. Also retains the entries that
    /// the followers have committed ahead of the leader's disk, because a DIFF could not read them from the log.
    pub(super) fn retain_unsent_entries(&self, core: &mut ZabPeerCore) {
        let fed = self.learners.values().filter(|learner| learner.is_fed());
        let sent = fed.map(|learner| learner.feed.sent).min();
        core.log.keep_after(sent.map(|sent| sent.min(self.broadcast.acked(core.config.server_id))));
    }
}

impl LearnerHandler {
    fn feed(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId, context: &LeaderReplicationContext<'_>) {
        while self.is_fed() && !self.feed.is_reading_log {
            self.send_commits(core, link, context);
            self.send_new_leader_if_caught_up(core, link, context);
            let until = match self.stage {
                LearnerHandlerStage::CatchingUp { until, .. } => until,
                _ if self.observer => core.log.delivered(),
                _ => core.log.last(),
            };
            if self.feed.sent >= until || self.feed.inflight.is_full(core.config.max_inflight_bytes) {
                return;
            }
            if self.feed.sent < core.log.base() {
                return self.request_log_read(core, link);
            }
            let Some(entry) = core.log.after(self.feed.sent).next().cloned() else { return };
            self.send_entry(core, link, entry, context);
        }
    }

    /// Requests the on-disk transactions between the learner's cursor and the in-memory window.
    pub(super) fn request_log_read(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId) {
        (self.feed.is_reading_log, self.feed.reading_since_ms) = (true, None);
        let begun = self.stage != LearnerHandlerStage::SearchingLog;
        let (after, through, is_snapshot_withheld) = (self.feed.sent, core.log.base(), core.is_tree_disputed());
        core.emit(ZabOutput::ReadHistory { link, after, through, begun, is_snapshot_withheld });
    }

    /// Sends NEWLEADER once the learner has been sent the whole history.
    fn send_new_leader_if_caught_up(
        &mut self,
        core: &mut ZabPeerCore,
        link: QuorumLinkId,
        context: &LeaderReplicationContext<'_>,
    ) {
        let LearnerHandlerStage::CatchingUp { until, by_snapshot } = self.stage else { return };
        if self.feed.sent < until {
            return;
        }
        self.stage = LearnerHandlerStage::NewLeaderSent { by_snapshot };
        self.feed.mark_end_of_sync_data();
        let config = Some(core.members.config_for_new_leader(context.is_established).to_string().into());
        core.send(link, ZabPacket::NewLeader { zxid: Zxid::new(context.epoch, 0), config });
    }

    /// Sends one transaction: as PROPOSAL and COMMIT during sync, as INFORM to an observer, or as PROPOSAL to a
    /// follower.
    pub(super) fn send_entry(
        &mut self,
        core: &mut ZabPeerCore,
        link: QuorumLinkId,
        entry: LogEntry,
        context: &LeaderReplicationContext<'_>,
    ) {
        let LogEntry { zxid, payload } = entry;
        let bytes = payload.len() + TXN_OVERHEAD_BYTES;
        self.feed.sent = zxid;
        if matches!(self.stage, LearnerHandlerStage::CatchingUp { .. }) {
            self.feed.last_commit_sent = zxid;
            core.send(link, ZabPacket::Proposal { zxid, payload });
            core.send(link, ZabPacket::Commit { zxid });
        } else if self.observer {
            self.feed.last_commit_sent = zxid;
            core.send(
                link,
                match context.designated.get(&zxid).copied() {
                    None => ZabPacket::Inform { zxid, payload },
                    Some(designated_leader) => ZabPacket::InformAndActivate { zxid, designated_leader, payload },
                },
            );
            self.send_due_replies(core, link);
        } else {
            self.awaiting_ack_since_ms.get_or_insert(core.now_ms);
            core.send(link, ZabPacket::Proposal { zxid, payload });
        }
        self.add_inflight(core, link, bytes);
    }

    fn add_inflight(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId, bytes: usize) {
        if self.feed.inflight.add(bytes, core.config.max_inflight_bytes) {
            core.emit(ZabOutput::Flush { link });
        }
    }

    /// Sends a follower the commits for the proposals it has been sent. After the synced history, all proposals belong
    /// to the current epoch, so their zxids are contiguous.
    fn send_commits(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId, context: &LeaderReplicationContext<'_>) {
        let committed = self.feed.sent.min(core.log.delivered());
        while !self.observer && self.feed.last_commit_sent < committed {
            let last_commit_sent = self.feed.last_commit_sent;
            let zxid = if last_commit_sent.epoch() == context.epoch {
                last_commit_sent.next()
            } else {
                Zxid::new(context.epoch, 1)
            };
            self.feed.last_commit_sent = zxid;
            core.send(
                link,
                match context.designated.get(&zxid).copied() {
                    None => ZabPacket::Commit { zxid },
                    Some(designated_leader) => ZabPacket::CommitAndActivate { zxid, designated_leader },
                },
            );
            // Reply before the next COMMIT: a write issued after a `sync` must not complete before the `sync` does.
            self.send_due_replies(core, link);
        }
    }

    /// Asks for the learner's digest at the committed `zxid`, as soon as that commit has been sent.
    pub(super) fn request_digest(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId, zxid: Zxid) {
        self.feed.digest_request = Some(zxid);
        self.send_due_replies(core, link);
    }

    fn send_due_replies(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId) {
        let last_commit_sent = self.feed.last_commit_sent;
        if let Some(zxid) = self.feed.digest_request.take_if(|zxid| *zxid <= last_commit_sent) {
            core.send(link, ZabPacket::Digest { zxid, message: TreeDigestMessage::Request });
        }
        while let Some((_, packet)) = self.feed.deferred_replies.pop_front_if(|(after, _)| *after <= last_commit_sent) {
            core.send(link, packet);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flush_is_outstanding_while_inflight_limit_is_reached() {
        let (limit, mut inflight) = (100, LearnerInflightBytes::default());
        assert!(!inflight.add(49, limit) && inflight.add(1, limit) && !inflight.is_full(limit));
        assert!(!inflight.add(49, limit) && !inflight.is_full(limit));
        assert!(inflight.add(1000, limit) && inflight.is_full(limit), "a single packet may exceed the limit");
        inflight.marked.pop_front();
        assert!(inflight.is_full(limit));
        inflight.marked.pop_front();
        assert!(!inflight.is_full(limit));
    }
}
