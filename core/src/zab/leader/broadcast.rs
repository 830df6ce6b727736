//! The leader's broadcast phase: sends proposals, counts acknowledgements, commits in order, and handles learner
//! requests.

use bytes::Bytes;

use super::{Leader, LeaderPhase, LearnerDisconnectReason, LearnerHandlerStage, ReadIndexRequest};
use crate::wire::Zxid;
use crate::wire::quorum::{PROBE_SESSION, TreeDigestMessage, UNSOLICITED_PING_ZXID, ZabPacket};
use crate::zab::core::ZabPeerCore;
use crate::zab::{ProposeError, QuorumLinkId, ServerId, ZabOutput};

impl Leader {
    /// Returns the zxid of the next proposal.
    pub(in crate::zab) fn next_zxid(&self) -> Zxid {
        self.broadcast.last_proposed().next()
    }

    /// Returns whether the next zxid would be the last of the epoch, which is never assigned, as in ZooKeeper. Always
    /// false for a standalone leader, which cannot start a new epoch and lets the counter overflow into the epoch bits.
    pub(in crate::zab) fn is_counter_exhausted(&self) -> bool {
        !self.is_standalone() && self.next_zxid().counter() == u32::MAX
    }

    pub(in crate::zab) fn last_proposed(&self) -> Zxid {
        self.broadcast.last_proposed()
    }

    pub(in crate::zab) fn outstanding(&self) -> usize {
        self.broadcast.outstanding()
    }

    /// Assigns the next zxid to `payload`, logs it and proposes it to the followers.
    pub(in crate::zab) fn propose(&mut self, core: &mut ZabPeerCore, payload: &Bytes) -> Result<Zxid, ProposeError> {
        if !self.is_established() || self.is_draining() {
            return Err(ProposeError::NotLeading);
        }
        let zxid = self.next_zxid();
        let seq = core.append(zxid, payload.clone());
        self.broadcast.propose(zxid, seq, core.members.quorums().clone());
        self.feed_all(core);
        Ok(zxid)
    }

    /// Handles a packet from a synced learner.
    pub(super) fn on_broadcast_packet(
        &mut self,
        core: &mut ZabPeerCore,
        now_ms: u64,
        link: QuorumLinkId,
        packet: ZabPacket,
    ) -> Result<(), LearnerDisconnectReason> {
        match packet {
            ZabPacket::Ack { zxid } => self.on_ack(core, now_ms, link, zxid),
            ZabPacket::Ping { zxid, touches } => {
                if let Some(touches) = touches.filter(|touches| !touches.is_empty()) {
                    core.emit(ZabOutput::SessionsTouched(touches));
                }
                // A learner also sends PINGs of its own to report sessions. Replies are matched to the leader's PINGs
                // by order, so counting one of these as a reply would confirm the leadership for a `sync` too early.
                if zxid != UNSOLICITED_PING_ZXID {
                    self.on_ping_reply(core, link);
                }
                Ok(())
            }
            ZabPacket::Request(request) => {
                core.emit(ZabOutput::ForwardedRequest { link, request });
                Ok(())
            }
            ZabPacket::Revalidate { session: PROBE_SESSION, .. } => {
                if let Some(learner) = self.learners.get_mut(&link) {
                    learner.pings.has_probed = true;
                }
                self.request_read(core, ReadIndexRequest::Probe(Some(link)));
                Ok(())
            }
            ZabPacket::Revalidate { session, timeout_ms } => {
                core.emit(ZabOutput::RevalidateSession { link, session, timeout_ms });
                Ok(())
            }
            ZabPacket::Digest { zxid, message: TreeDigestMessage::Report(vote) } => {
                self.on_digest_vote(core, Some(link), zxid, vote);
                Ok(())
            }
            ZabPacket::Digest { message: TreeDigestMessage::Mismatch, .. } => {
                self.compare_digests_soon(core);
                Ok(())
            }
            // ZooKeeper also ignores unexpected packets here.
            _ => Ok(()),
        }
    }

    /// Handles an ACK from a synced learner. Only proposals of the current epoch count; ZooKeeper followers also
    /// acknowledge each older transaction they received in a DIFF.
    fn on_ack(
        &mut self,
        core: &mut ZabPeerCore,
        now_ms: u64,
        link: QuorumLinkId,
        zxid: Zxid,
    ) -> Result<(), LearnerDisconnectReason> {
        if zxid.counter() == 0 {
            if let Some(learner) = self.learners.get_mut(&link) {
                learner.pings.is_counted = learner.stage == LearnerHandlerStage::Active;
            }
            return Ok(());
        }
        if zxid > self.broadcast.last_proposed() {
            return Err("learner acknowledged a zxid that was never proposed");
        }
        if zxid.epoch() != self.epoch {
            return Ok(());
        }
        let Some(learner) = self.learners.get_mut(&link) else { return Ok(()) };
        learner.acked = zxid.max(learner.acked);
        learner.awaiting_ack_since_ms = (learner.acked < learner.feed.sent).then_some(now_ms);
        let id = learner.id;
        if !learner.observer {
            self.record_ack(core, id, zxid, now_ms);
        }
        Ok(())
    }

    /// Records that member `id` has made the log durable up to `zxid`, and commits the proposals that now have a
    /// quorum. Does nothing unless the leader is established and `id` has synced with it.
    pub(super) fn record_ack(&mut self, core: &mut ZabPeerCore, id: ServerId, zxid: Zxid, now_ms: u64) {
        if !matches!(self.phase, LeaderPhase::Broadcast) || !self.synced_members.contains(&id) {
            return;
        }
        self.broadcast.ack(id, zxid);
        let mut any = false;
        // Stop committing while the leader's own disk backlog is full. This applies backpressure to writers; otherwise
        // the backlog would grow in memory without bound. A sole voter keeps committing, because its commits are
        // already on its disk, and a full disk can be purged only up to the last commit.
        while self.handover.is_none()
            && (!core.is_disk_backlog_full() || core.members.quorums().voters().len() == 1)
            && let Some(zxid) = self.broadcast.take_committed()
        {
            any = true;
            self.commit_proposal(core, zxid);
        }
        if any {
            self.resume_waiting(core, now_ms);
        }
    }

    fn commit_proposal(&mut self, core: &mut ZabPeerCore, zxid: Zxid) {
        let designated =
            core.members.is_reconfig_at(zxid).then(|| core.members.designate(zxid, |id| self.broadcast.acked(id)));
        self.designated.extend(designated.map(|designated| (zxid, designated)));
        self.retain_unsent_entries(core);
        self.confirm_reads_before(core, zxid);
        core.commit(zxid);
        self.complete_local_syncs(core);
        self.feed_all(core);
        if let Some(designated) = designated {
            self.broadcast.set_quorums(core.members.quorums());
            self.handover = (designated != core.config.server_id).then_some(designated);
        }
    }

    /// Replies to a session revalidation after the learner has been sent all commits so far. Otherwise the learner
    /// could mistake a transaction from the session's previous connection for the response to a request on the new one.
    pub(in crate::zab) fn session_revalidated(
        &mut self,
        core: &mut ZabPeerCore,
        link: QuorumLinkId,
        session: i64,
        valid: bool,
    ) {
        self.defer_reply(core, link, core.log.delivered(), ZabPacket::Revalidated { session, valid });
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests may panic")]
    use super::*;
    use crate::zab::leader::tests::leader_of_epoch_one;
    use crate::zab::{LogEntry, ZabConfig};

    const LINK: QuorumLinkId = 5;

    /// Returns an established leader of a two-member ensemble with one active follower.
    fn established_leader() -> (ZabPeerCore, Leader) {
        let config = ZabConfig::new(1, "server.1=a:1:2\nserver.2=b:1:2".parse().unwrap());
        let (core, mut leader) = leader_of_epoch_one(config, Zxid::new(1, 0));
        leader.synced_members.extend([1, 2]);
        leader.on_accepted(&core, 0, LINK);
        let learner = leader.learners.get_mut(&LINK).unwrap();
        (learner.id, learner.observer, learner.stage) = (2, false, LearnerHandlerStage::Active);
        learner.feed.begin_after(core.log.last());
        (core, leader)
    }

    #[test]
    fn a_sync_between_two_writes_is_answered_between_their_commits() {
        let (mut core, mut leader) = established_leader();
        let first = leader.propose(&mut core, &Bytes::from_static(b"first")).unwrap();
        leader.request_read(&mut core, ReadIndexRequest::Sync(Some(LINK)));
        let second = leader.propose(&mut core, &Bytes::from_static(b"second")).unwrap();
        core.outputs.clear();
        leader.record_ack(&mut core, 1, second, 0);
        leader.record_ack(&mut core, 2, second, 0);
        let sent: Vec<ZabPacket> = std::mem::take(&mut core.outputs)
            .into_iter()
            .filter_map(|output| if let ZabOutput::Send { packet, .. } = output { Some(packet) } else { None })
            .collect();
        assert_eq!(sent, [ZabPacket::Commit { zxid: first }, ZabPacket::Sync, ZabPacket::Commit { zxid: second }]);
    }

    fn commit_writes(core: &mut ZabPeerCore, leader: &mut Leader, count: usize) {
        for _ in 0..count {
            let zxid = leader.propose(core, &Bytes::from_static(&[0; 100])).unwrap();
            leader.record_ack(core, 1, zxid, 0);
            leader.record_ack(core, 2, zxid, 0);
        }
    }

    /// Returns a leader at zxid 1:3 that searches its on-disk log for the learner on link 6, which is at 1:1.
    fn searching_leader() -> (ZabPeerCore, Leader) {
        let (mut core, mut leader) = established_leader();
        core.config.reads_history = true;
        commit_writes(&mut core, &mut leader, 3);
        leader.on_accepted(&core, 0, 6);
        leader.learners.get_mut(&6).unwrap().stage = LearnerHandlerStage::EpochAcked { last: Zxid::new(1, 1) };
        leader.synchronize(&mut core, 0, 6);
        assert!(leader.learners[&6].feed.is_reading_log);
        (core, leader)
    }

    /// Regression test: a synced learner that had fallen behind waited forever for a log read that hung. It served no
    /// clients, but still counted towards the leader's quorum.
    #[test]
    fn learner_is_disconnected_if_its_log_read_hangs() {
        for stage in [LearnerHandlerStage::Synced, LearnerHandlerStage::Active] {
            let (mut core, mut leader) = searching_leader();
            leader.learners.get_mut(&6).unwrap().stage = stage;
            let limit_ms = core.config.init_ms();
            leader.abandon_slow_log_reads(&mut core, 0);
            leader.learners.get_mut(&6).unwrap().request_log_read(&mut core, 6);
            for now_ms in [limit_ms, 2 * limit_ms - 1] {
                leader.abandon_slow_log_reads(&mut core, now_ms);
                assert!(leader.learners.contains_key(&6), "each read has its own timeout");
            }
            leader.abandon_slow_log_reads(&mut core, 2 * limit_ms);
            assert!(!leader.learners.contains_key(&6), "{stage:?}");
        }
    }

    fn read_from_disk(core: &mut ZabPeerCore, leader: &mut Leader, counter: u32) {
        leader.on_history(core, 0, 6, vec![LogEntry { zxid: Zxid::new(1, counter), payload: Bytes::new() }]);
    }

    /// Regression test: a DIFF from disk had no fixed end, so a slow learner buffered transactions without bound.
    #[test]
    fn disk_log_sync_ends_although_the_window_moves_faster() {
        let (mut core, mut leader) = searching_leader();
        for counter in 2..50 {
            read_from_disk(&mut core, &mut leader, counter);
            commit_writes(&mut core, &mut leader, 3);
        }
        assert!(leader.learners[&6].is_in_broadcast());
    }

    #[test]
    fn zookeeper_learner_gets_the_commits_made_during_its_sync_before_uptodate() {
        let (mut core, mut leader) = searching_leader();
        read_from_disk(&mut core, &mut leader, 2);
        commit_writes(&mut core, &mut leader, 1);
        read_from_disk(&mut core, &mut leader, 3);
        leader.on_new_leader_ack(&mut core, 0, 6, Zxid::new(1, 0)).unwrap();
        assert_eq!(leader.learners[&6].stage, LearnerHandlerStage::Synced);
        read_from_disk(&mut core, &mut leader, 4);
        assert_eq!(leader.learners[&6].stage, LearnerHandlerStage::Active);
    }
}
