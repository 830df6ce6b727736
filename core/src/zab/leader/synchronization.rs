//! The leader's synchronization phase: syncs learners to its history, and becomes established once a quorum has that
//! history.

use super::{Leader, LeaderPhase, LearnerDisconnectReason, LearnerHandler, LearnerHandlerStage};
use crate::wire::Zxid;
use crate::wire::quorum::ZabPacket;
use crate::zab::broadcast::ProposalTracker;
use crate::zab::core::ZabPeerCore;
use crate::zab::sync_plan::{LearnerSyncPlan, plan, plan_for_zookeeper};
use crate::zab::{QuorumLinkId, ServerId, ZabOutput, ZabRole};

/// The reason for disconnecting an observer when the concurrent sync limit is reached.
pub(super) const TOO_MANY_SYNCS: LearnerDisconnectReason = "too many concurrent learner syncs";

impl Leader {
    /// Enters the synchronization phase once the leader's `currentEpoch` is durable. The leader counts itself as synced
    /// and starts syncing the learners.
    pub(super) fn start_synchronization(&mut self, core: &mut ZabPeerCore, now_ms: u64) {
        self.phase = LeaderPhase::Synchronization;
        self.phase_deadline_ms = now_ms + core.config.init_ms();
        self.synced_members.insert(core.config.server_id);
        self.resume_waiting(core, now_ms);
        self.try_establish(core, now_ms);
    }

    /// Starts syncing a learner that has acknowledged the epoch. Outstanding and new proposals are sent after the
    /// history. If the sync cannot start now, the learner is either disconnected or left for `resume_waiting`.
    pub(super) fn synchronize(&mut self, core: &mut ZabPeerCore, now_ms: u64, link: QuorumLinkId) {
        let Some(&LearnerHandler {
            id,
            observer,
            stage: LearnerHandlerStage::EpochAcked { last },
            members_version,
            runs_menagerie,
            ..
        }) = self.learners.get(&link)
        else {
            return;
        };
        let runs_zookeeper = core.config.reports_member_software && !runs_menagerie;
        let established = self.is_established();
        let history_end = core.history_end(established);
        let plan = if last > history_end && core.log.contains(last) {
            // The learner's log includes proposals that are still outstanding.
            if self.synced_members.contains(&id) && !observer {
                // The learner may have acknowledged these proposals, so they must not be truncated. Count them as
                // acknowledged now, and sync the learner once they are committed.
                self.record_ack(core, id, last, now_ms);
                if core.log.delivered() < last {
                    return;
                }
                return self.synchronize(core, now_ms, link);
            }
            // An observer may have acknowledged these proposals while it was a follower.
            self.broadcast.withdraw_acks_after(id, history_end);
            LearnerSyncPlan::Trunc { to: history_end }
        } else if core.forces_snapshots() && last <= core.log.delivered() {
            LearnerSyncPlan::Snap
        } else if runs_zookeeper && core.may_prefer_snapshots() {
            plan_for_zookeeper(&core.log, last, established)
        } else {
            plan(&core.log, last)
        };
        if plan == LearnerSyncPlan::Snap && self.may_read_history(core, id, last) {
            return self.read_history(core, link, last);
        }
        // A learner without `reconfigEnabled` keeps its own configuration, so it would never learn the active one.
        let would_skip_config = core.members.would_skip_active_config(members_version) && !self.ignores_reconfig(link);
        if plan == LearnerSyncPlan::Snap && !established && would_skip_config {
            return self.disconnect_learner(
                core,
                link,
                "learner must learn the active configuration before it receives a snapshot with the pending one",
            );
        }
        let by_snapshot = plan == LearnerSyncPlan::Snap;
        if by_snapshot && core.is_tree_disputed() {
            return self.withhold_snapshot(link);
        }
        if !self.may_start_sync(core, link, by_snapshot) {
            return self.disconnect_learner(core, link, TOO_MANY_SYNCS);
        }
        // ZooKeeper keeps its log after a SNAP, and at a restart replays the part after the packet's zxid. That zxid
        // must therefore follow the learner's uncommitted transactions. A ZooKeeper leader also uses its epoch's start.
        let hides_log = runs_zookeeper && established && last > core.log.delivered();
        let snapshot_zxid = core.log.delivered().max(if hides_log { Zxid::new(self.epoch, 0) } else { Zxid::ZERO });
        let after = open_sync(core, (id, link), plan, last, history_end, snapshot_zxid);
        self.begin_feed(core, link, after, by_snapshot);
    }

    /// Marks a learner as waiting for a snapshot, and logs that once. The leader sends no snapshot while its tree
    /// differs from a voter's and no quorum has confirmed it. The learner may time out meanwhile.
    fn withhold_snapshot(&mut self, link: QuorumLinkId) {
        if let Some(handler) = self.learners.get_mut(&link)
            && !std::mem::replace(&mut handler.is_snapshot_withheld, true)
        {
            tracing::warn!(
                learner = handler.id,
                "withholding a snapshot: this leader's tree differs from another member's, and no quorum has \
                 confirmed it"
            );
        }
    }

    /// Returns whether the concurrent sync limit allows this learner to start a sync of the given kind. Every sync
    /// counts towards the limit, but voters are always admitted because a quorum may need them. That includes a voter
    /// that still registers as an observer.
    pub(super) fn may_start_sync(&self, core: &ZabPeerCore, link: QuorumLinkId, by_snapshot: bool) -> bool {
        let ZabPeerCore { config, members, .. } = core;
        let limit = if by_snapshot { config.max_snapshot_syncs } else { config.max_diff_syncs };
        let is_exempt = |handler: &LearnerHandler| !handler.observer || members.quorums().is_voter(handler.id);
        self.learners.get(&link).is_some_and(is_exempt)
            || self.links_where(|handler| handler.is_syncing(by_snapshot)).len() < limit
    }

    /// Syncs the learners that have accepted the epoch but had to wait: for the synchronization phase, for the commit
    /// of outstanding proposals in their logs, or for the end of a dispute about the leader's tree.
    pub(super) fn resume_waiting(&mut self, core: &mut ZabPeerCore, now_ms: u64) {
        for link in self.links_where(|handler| matches!(handler.stage, LearnerHandlerStage::EpochAcked { .. })) {
            self.synchronize(core, now_ms, link);
        }
    }

    /// Handles the ACK of NEWLEADER, which means that the learner has made the history and `currentEpoch` durable.
    pub(super) fn on_new_leader_ack(
        &mut self,
        core: &mut ZabPeerCore,
        now_ms: u64,
        link: QuorumLinkId,
        zxid: Zxid,
    ) -> Result<(), LearnerDisconnectReason> {
        let Some(handler) = self.learners.get_mut(&link) else { return Ok(()) };
        if zxid.counter() != 0 && zxid <= handler.feed.sent {
            // ZooKeeper followers also acknowledge the transactions of the history, sometimes before NEWLEADER. Ignore
            // these ACKs.
            return Ok(());
        }
        if zxid != Zxid::new(self.epoch, 0) {
            return Err("learner acknowledged NEWLEADER with the wrong epoch");
        }
        if handler.is_syncing(true) || !handler.runs_menagerie {
            // Delay UPTODATE until the learner has been sent all commits so far. A fuzzy snapshot may contain parts of
            // any of them. A ZooKeeper learner needs them after a DIFF too, because it starts to serve without checking
            // how far it lags.
            handler.up_to_date_after = core.log.delivered();
        }
        handler.stage = LearnerHandlerStage::Synced;
        self.synced_members.insert(handler.id);
        self.needs_snapshot.remove(&handler.id);
        if matches!(self.phase, LeaderPhase::Broadcast) {
            self.activate_if_ready(core, now_ms, link);
        } else {
            self.try_establish(core, now_ms);
        }
        Ok(())
    }

    /// Commits the history and enters the broadcast phase if a quorum has synced.
    fn try_establish(&mut self, core: &mut ZabPeerCore, now_ms: u64) {
        if !matches!(self.phase, LeaderPhase::Synchronization)
            || !core.members.quorums().are_met(|id| self.synced_members.contains(&id))
        {
            return;
        }
        self.phase = LeaderPhase::Broadcast;
        core.commit(core.log.last());
        core.activate_members(Zxid::new(self.epoch, 0));
        self.broadcast = ProposalTracker::new(Zxid::new(self.epoch, 0));
        self.had_quorum_ms = now_ms;
        core.emit(ZabOutput::RoleChanged(ZabRole::Leading { epoch: self.epoch }));
        for link in self.links_where(|handler| handler.stage == LearnerHandlerStage::Synced) {
            self.activate_if_ready(core, now_ms, link);
        }
        self.advance_digest_rounds(core);
    }

    /// Sends UPTODATE to a synced learner, once it has been sent every commit up to `up_to_date_after`. Flow
    /// control can delay these commits, and the learner must not serve a stale or inconsistent tree.
    pub(super) fn activate_if_ready(&mut self, core: &mut ZabPeerCore, now_ms: u64, link: QuorumLinkId) {
        let is_ready = |handler: &LearnerHandler| {
            handler.stage == LearnerHandlerStage::Synced && handler.feed.last_commit_sent >= handler.up_to_date_after
        };
        let is_established = self.is_established();
        let Some(handler) = self.learners.get_mut(&link).filter(|handler| is_established && is_ready(handler)) else {
            return;
        };
        handler.stage = LearnerHandlerStage::Active;
        let awaits_ack = !handler.observer && handler.feed.sent > core.log.delivered();
        handler.awaiting_ack_since_ms = awaits_ack.then_some(now_ms);
        handler.feed.mark_end_of_sync_data();
        core.send(link, ZabPacket::UpToDate);
        self.record_activity(core, now_ms, link);
        self.compare_digests_soon(core);
    }
}

/// Sends DIFF, TRUNC or SNAP to a learner whose log ends at `last`. Returns the zxid after which transactions must be
/// sent.
fn open_sync(
    core: &mut ZabPeerCore,
    (learner, link): (ServerId, QuorumLinkId),
    plan: LearnerSyncPlan,
    last: Zxid,
    history_end: Zxid,
    snapshot_zxid: Zxid,
) -> Zxid {
    tracing::info!(learner, link, ?plan, "syncing learner");
    match plan {
        LearnerSyncPlan::Diff { from } => {
            core.send(link, ZabPacket::Diff { zxid: history_end, fingerprint: core.log.fingerprint(last) });
            from
        }
        LearnerSyncPlan::Trunc { to } => {
            core.send(link, ZabPacket::Trunc { zxid: to, fingerprint: core.log.fingerprint(to) });
            to
        }
        LearnerSyncPlan::Snap => {
            core.emit(ZabOutput::SendSnapshot { link, zxid: snapshot_zxid });
            core.log.delivered()
        }
    }
}
