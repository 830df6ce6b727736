//! The leader's discovery phase: picks an epoch above the `acceptedEpoch` of every member of a quorum, and gets a
//! quorum to accept it. The leader persists its own `acceptedEpoch` before it sends LEADERINFO.

use std::collections::BTreeMap;

use super::{Leader, LeaderPhase, LearnerDisconnectReason, LearnerHandler, LearnerHandlerStage};
use crate::wire::Zxid;
use crate::wire::ensemble::EnsembleConfig;
use crate::wire::quorum::{LearnerInfo, PROTOCOL_VERSION, ZabPacket, version_flags};
use crate::zab::core::ZabPeerCore;
use crate::zab::epoch::{MAX_EPOCH_SKIP, NO_HISTORY};
use crate::zab::{QuorumLinkId, RoleExitReason, ServerId, ZabOutput};

/// The accepted epoch (-1) reported by a ZooKeeper member that has lost all its data.
const NO_ACCEPTED_EPOCH: Zxid = Zxid::new(u32::MAX, 0);

impl Leader {
    pub(super) fn register(
        &mut self,
        core: &mut ZabPeerCore,
        link: QuorumLinkId,
        zxid: Zxid,
        info: &LearnerInfo,
        observer: bool,
    ) -> Result<Result<(), LearnerDisconnectReason>, RoleExitReason> {
        let zxid = if zxid == NO_ACCEPTED_EPOCH { Zxid::ZERO } else { zxid };
        let accepted = zxid.epoch();
        if let Err(reason) = check_learner_info(core, zxid, info) {
            // The caller logs this id when it disconnects the learner.
            self.learners.entry(link).and_modify(|learner| learner.id = info.server_id);
            return Ok(Err(reason));
        }
        // A learner that registers as an observer may also be a voter, if it has not yet seen the reconfiguration that
        // promotes it. It persists the new epoch and initial history just as a follower does, so it can be counted.
        let is_voter = core.members.quorums().is_voter(info.server_id);
        let decided = !matches!(self.phase, LeaderPhase::Discovery { .. });
        if decided && accepted > self.epoch {
            self.on_higher_epoch(core, accepted, info.protocol_version, is_voter)?;
        }
        self.replace_older_link(core, link, info.server_id);
        self.defectors.remove(&info.server_id);
        if let Some(learner) = self.learners.get_mut(&link) {
            (learner.id, learner.observer, learner.stage) = (info.server_id, observer, LearnerHandlerStage::Registered);
            learner.members_version = info.config_version;
            let has_flag = |flag: i32| core.config.compares_digests && info.protocol_version & flag != 0;
            learner.compares_digests = has_flag(version_flags::COMPARES_DIGESTS);
            learner.runs_menagerie =
                learner.compares_digests || info.protocol_version & version_flags::RUNS_MENAGERIE != 0;
            learner.protects_sessions = info.protocol_version & version_flags::PROTECTS_SESSIONS != 0;
            learner.ignores_reconfig = info.protocol_version & version_flags::IGNORES_RECONFIG != 0;
            if has_flag(version_flags::DISPUTES_LEADER) {
                core.tree.set_disputed(info.server_id, true);
            }
            learner.offers_history = is_voter && info.protocol_version & version_flags::OFFERS_HISTORY != 0;
        }
        if core.is_tree_disputed() {
            // A voter's tree digest differs from the leader's, and the leader sends no snapshot until a quorum agrees
            // on one digest. That quorum may need this learner, so try to sync it from the on-disk log again, even if
            // an earlier attempt was interrupted.
            self.needs_snapshot.remove(&info.server_id);
        }
        if let LeaderPhase::Discovery { accepted: known, highest } = &mut self.phase {
            *highest = accepted.max(*highest);
            if is_voter {
                known.insert(info.server_id, accepted);
            }
            self.choose_epoch(core);
        } else if !matches!(self.phase, LeaderPhase::PersistingAcceptedEpoch { .. }) {
            self.send_leader_info(core, link);
        }
        Ok(Ok(()))
    }

    /// Handles a learner that can never follow this leader, because it has accepted a higher epoch. Fails if the leader
    /// must step down. `flags` is the learner's protocol version.
    fn on_higher_epoch(
        &self,
        core: &mut ZabPeerCore,
        accepted: u32,
        flags: i32,
        is_voter: bool,
    ) -> Result<(), RoleExitReason> {
        // The next epoch can jump past the learner's `acceptedEpoch`, so that the learner can join. But this leader's
        // log would then outrank any log from the skipped epochs, such as a restored backup. So jump only if the
        // learner's `currentEpoch` is not ahead of the leader's. A voter that is ahead must remain able to win an
        // election.
        if flags & version_flags::NO_NEWER_HISTORY != 0 {
            // Remember the learner's epoch, because the next epoch may be chosen before the learner has reconnected.
            let limit = self.epoch.saturating_add(MAX_EPOCH_SKIP);
            core.epoch_to_exceed = core.epoch_to_exceed.max(accepted.min(limit));
        } else if !is_voter || flags & version_flags::HISTORY_LOST != 0 {
            // A non-voter or a member that lost data cannot be elected, so stepping down would not help. The learner
            // will refuse the lower epoch in LEADERINFO.
            return Ok(());
        }
        Err(RoleExitReason::EpochSurpassed { epoch: self.epoch, accepted })
    }

    /// Closes any older connection with the same server id. A server has only one, so the older is dead even if no
    /// error was seen yet.
    fn replace_older_link(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId, id: i64) {
        let older = self.links_where(|learner| learner.id == id && learner.stage != LearnerHandlerStage::Unidentified);
        for older in older.into_iter().filter(|older| *older != link) {
            tracing::warn!(
                learner = id,
                "learner reconnected; closing its previous connection. If this repeats, two servers \
                 have the same myid"
            );
            self.remove_learner(older);
            core.emit(ZabOutput::Disconnect { link: older });
        }
    }

    /// Chooses the new epoch once a quorum has reported its accepted epochs.
    pub(super) fn choose_epoch(&mut self, core: &mut ZabPeerCore) {
        let LeaderPhase::Discovery { accepted, highest } = &self.phase else { return };
        if core.members.quorums().are_met(|id| accepted.contains_key(&id)) {
            // Cannot overflow: every reported epoch was checked to be below the maximum.
            self.epoch = highest.saturating_add(1);
            let seq = core.accept_epoch(self.epoch);
            self.phase = LeaderPhase::PersistingAcceptedEpoch { seq };
        }
    }

    /// Sends LEADERINFO to the registered learners, now that the leader's own `acceptedEpoch` is durable.
    pub(super) fn on_accepted_epoch_persisted(&mut self, core: &mut ZabPeerCore, now_ms: u64) {
        self.phase =
            LeaderPhase::AwaitingEpochAcks { accepted_by: BTreeMap::from([(core.config.server_id, core.log.last())]) };
        self.phase_deadline_ms = now_ms + core.config.init_ms();
        for link in self.links_where(|learner| learner.stage == LearnerHandlerStage::Registered) {
            self.send_leader_info(core, link);
        }
        self.end_discovery(core);
    }

    pub(super) fn send_leader_info(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId) {
        if let Some(learner) = self.learners.get_mut(&link)
            && (learner.protects_sessions || !self.delays_unprotecting_learners)
        {
            learner.stage = LearnerHandlerStage::EpochProposed;
            let mut flags = if learner.compares_digests { version_flags::COMPARES_DIGESTS } else { 0 };
            if learner.runs_menagerie {
                flags |= version_flags::RUNS_MENAGERIE;
            }
            if learner.protects_sessions && core.config.protects_sessions {
                flags |= version_flags::PROTECTS_SESSIONS;
            }
            if learner.ignores_reconfig && core.config.parse_reconfig.is_some() {
                flags |= version_flags::APPLIES_RECONFIG;
            }
            core.send(
                link,
                ZabPacket::LeaderInfo { zxid: Zxid::new(self.epoch, 0), protocol_version: PROTOCOL_VERSION | flags },
            );
        }
    }

    pub(super) fn on_ack_epoch(
        &mut self,
        core: &mut ZabPeerCore,
        now_ms: u64,
        link: QuorumLinkId,
        last: Zxid,
        current_epoch: Option<i32>,
    ) -> Result<(), LearnerDisconnectReason> {
        let Some(learner) = self.learners.get_mut(&link) else { return Ok(()) };
        if let (LeaderPhase::AwaitingEpochAcks { accepted_by }, Some(current)) = (&mut self.phase, current_epoch) {
            // The leader's history must include every transaction held by any member of the quorum.
            let own = (core.epochs.current() as i32, core.log.last());
            if (current, last) > own {
                if !learner.offers_history || learner.members_version > core.members.current().version {
                    return Err("learner's history is more recent than the leader's");
                }
                // Keep the learner without counting it. If no quorum forms without it, its history is copied.
                (learner.newer_history, learner.stage) =
                    (Some((current, last)), LearnerHandlerStage::EpochAcked { last });
                return Ok(());
            }
            // Do not count a member that lost its data: transactions it acknowledged may now exist only on members that
            // have not accepted the epoch yet.
            if last != NO_HISTORY && core.members.quorums().is_voter(learner.id) {
                accepted_by.insert(learner.id, last);
            }
        }
        // Discard the learner's ACKs if it no longer reports all proposals that it acknowledged. After this sync it can
        // vote in elections without having them. If its ACKs counted, a proposal could commit that no member of the
        // next leader's quorum has.
        if self.broadcast.withdraw_acks_after(learner.id, last) {
            tracing::warn!(
                learner = learner.id,
                %last,
                "learner no longer reports transactions that it acknowledged; discarding those ACKs and syncing it \
                 again. Either it lost data, or it reports an empty history on purpose to get a full snapshot; the \
                 learner's log says why it wants one"
            );
        }
        if last == NO_HISTORY {
            // The learner asks for a snapshot, so its old tree no longer counts as evidence against the leader's.
            core.tree.set_disputed(learner.id, false);
        }
        learner.stage = LearnerHandlerStage::EpochAcked { last };
        self.end_discovery(core);
        if matches!(self.phase, LeaderPhase::Synchronization | LeaderPhase::Broadcast) {
            self.synchronize(core, now_ms, link);
        }
        Ok(())
    }

    /// Returns the learner with the most recent history, for the leader to copy. Returns `None` if no learner is ahead
    /// of the leader, or if no quorum would accept the epoch even after the copy.
    pub(in crate::zab) fn history_donor(&self, core: &ZabPeerCore) -> Option<(QuorumLinkId, ServerId)> {
        let LeaderPhase::AwaitingEpochAcks { accepted_by } = &self.phase else { return None };
        let newer = || self.learners.iter().filter(|(_, learner)| learner.newer_history.is_some());
        let (link, best) = newer().max_by_key(|(_, learner)| learner.newer_history)?;
        let would_accept = |id| accepted_by.contains_key(&id) || newer().any(|(_, learner)| learner.id == id);
        core.members.quorums().are_met(would_accept).then_some((*link, best.id))
    }

    /// Updates `quorum_missing_since_ms` according to whether the leader and its usable learners form a quorum.
    pub(in crate::zab) fn track_quorum(&mut self, core: &ZabPeerCore, now_ms: u64) {
        let can_count = |learner: &LearnerHandler| match (&self.phase, learner.stage) {
            (_, LearnerHandlerStage::Unidentified) => false,
            (LeaderPhase::AwaitingEpochAcks { accepted_by }, LearnerHandlerStage::EpochAcked { .. }) => {
                accepted_by.contains_key(&learner.id)
            }
            _ => true,
        };
        let is_present = |id| self.learners.values().any(|learner| learner.id == id && can_count(learner));
        let has_quorum = core.members.quorums().are_met(|id| id == core.config.server_id || is_present(id));
        self.quorum_missing_since_ms = (!has_quorum).then(|| self.quorum_missing_since_ms.unwrap_or(now_ms));
    }

    pub(in crate::zab) fn quorum_missing_since_ms(&self) -> Option<u64> {
        self.quorum_missing_since_ms.filter(|_| !self.is_established())
    }

    /// Ends discovery if a quorum has accepted the epoch. From then on no older leader can commit, and this leader's
    /// history contains every committed transaction.
    fn end_discovery(&mut self, core: &mut ZabPeerCore) {
        if let LeaderPhase::AwaitingEpochAcks { accepted_by } = &self.phase
            && core.members.has_epoch_quorum(accepted_by)
        {
            let seq = core.set_current_epoch(self.epoch);
            core.assign_initial_version(self.epoch);
            self.phase = LeaderPhase::PersistingCurrentEpoch { seq };
        }
    }
}

/// Checks whether a learner may register. `zxid` carries its accepted epoch.
fn check_learner_info(core: &ZabPeerCore, zxid: Zxid, info: &LearnerInfo) -> Result<(), LearnerDisconnectReason> {
    if zxid.0 < 0 || !core.epochs.is_plausible(zxid.epoch()) {
        return Err("learner's accepted epoch is implausible; check its acceptedEpoch file");
    }
    if info.server_id == core.config.server_id {
        return Err("learner has the same server id as the leader");
    }
    if info.protocol_version < PROTOCOL_VERSION {
        return Err("learner uses a quorum protocol older than ZooKeeper 3.4");
    }
    // A learner with a newer configuration version is normally refused. The version does not matter if this leader
    // lacks `reconfigEnabled` and the learner's member list comes from `zoo.cfg`, because the leader would never adopt
    // that list. For compatibility, the exception applies only to Menagerie learners.
    let is_ignored = core.config.parse_reconfig.is_none()
        && !EnsembleConfig::is_reconfig_version(info.config_version)
        && info.protocol_version & version_flags::RUNS_MENAGERIE != 0;
    if !is_ignored && info.config_version > core.members.newest().version {
        return Err("learner has a newer configuration than the leader");
    }
    Ok(())
}
