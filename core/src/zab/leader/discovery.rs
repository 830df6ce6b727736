//! The leader's discovery phase: picks an epoch above the `acceptedEpoch` of every member of a quorum, and gets a
//! quorum to accept it. The leader persists its own `acceptedEpoch` before it sends LEADERINFO.

use std::collections::BTreeMap;

use super::{DisconnectReason, Leader, LeaderPhase, LearnerHandlerStage};
use crate::wire::Zxid;
use crate::wire::quorum::{LearnerInfo, PROTOCOL_VERSION, ZabPacket};
use crate::zab::core::PeerCore;
use crate::zab::epoch::NO_HISTORY;
use crate::zab::{LinkId, RoleExitReason, ZabOutput};

/// The accepted epoch (-1) reported by a ZooKeeper member that has lost all its data.
const NO_ACCEPTED_EPOCH: Zxid = Zxid::new(u32::MAX, 0);

impl Leader {
    pub(super) fn register(
        &mut self,
        core: &mut PeerCore,
        link: LinkId,
        zxid: Zxid,
        info: &LearnerInfo,
        observer: bool,
    ) -> Result<Result<(), DisconnectReason>, RoleExitReason> {
        let zxid = if zxid == NO_ACCEPTED_EPOCH { Zxid::ZERO } else { zxid };
        let accepted = zxid.epoch();
        if zxid.0 < 0 || !core.epochs.is_plausible(accepted) {
            return Ok(Err("learner's accepted epoch is implausible; check its acceptedEpoch file"));
        }
        if info.server_id == core.config.server_id {
            return Ok(Err("learner has the same server id as the leader"));
        }
        if info.protocol_version < PROTOCOL_VERSION {
            return Ok(Err("learner uses a quorum protocol older than ZooKeeper 3.4"));
        }
        if info.config_version > core.members.newest().version {
            return Ok(Err("learner has a newer configuration than the leader"));
        }
        // A learner that registers as an observer may also be a voter, if it has not yet seen the reconfiguration that
        // promotes it. It persists the new epoch and initial history just as a follower does, so it can be counted.
        let is_voter = core.members.quorums().is_voter(info.server_id);
        let decided = !matches!(self.phase, LeaderPhase::Discovery { .. });
        if decided && is_voter && accepted > self.epoch {
            // This voter can never follow the current epoch. Step down, so that the next epoch is chosen above the
            // voter's.
            return Err(RoleExitReason::EpochSurpassed { epoch: self.epoch, accepted });
        }
        self.replace_older_link(core, link, info.server_id);
        self.defectors.remove(&info.server_id);
        if let Some(learner) = self.learners.get_mut(&link) {
            (learner.id, learner.observer, learner.stage) = (info.server_id, observer, LearnerHandlerStage::Registered);
            learner.members_version = info.config_version;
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

    /// Closes any older connection with the same server id. A server has only one, so the older is dead even if no
    /// error was seen yet.
    fn replace_older_link(&mut self, core: &mut PeerCore, link: LinkId, id: i64) {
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
    pub(super) fn choose_epoch(&mut self, core: &mut PeerCore) {
        let LeaderPhase::Discovery { accepted, highest } = &self.phase else { return };
        if core.members.quorums().are_met(|id| accepted.contains_key(&id)) {
            // Cannot overflow: every reported epoch was checked to be below the maximum.
            self.epoch = highest.saturating_add(1);
            let seq = core.accept_epoch(self.epoch);
            self.phase = LeaderPhase::PersistingAcceptedEpoch { seq };
        }
    }

    /// Sends LEADERINFO to the registered learners, now that the leader's own `acceptedEpoch` is durable.
    pub(super) fn on_accepted_epoch_persisted(&mut self, core: &mut PeerCore, now_ms: u64) {
        self.phase =
            LeaderPhase::AwaitingEpochAcks { accepted_by: BTreeMap::from([(core.config.server_id, core.log.last())]) };
        self.phase_deadline_ms = now_ms + core.config.init_ms();
        for link in self.links_where(|learner| learner.stage == LearnerHandlerStage::Registered) {
            self.send_leader_info(core, link);
        }
        self.end_discovery(core);
    }

    fn send_leader_info(&mut self, core: &mut PeerCore, link: LinkId) {
        if let Some(learner) = self.learners.get_mut(&link) {
            learner.stage = LearnerHandlerStage::EpochProposed;
            core.send(
                link,
                ZabPacket::LeaderInfo { zxid: Zxid::new(self.epoch, 0), protocol_version: PROTOCOL_VERSION },
            );
        }
    }

    pub(super) fn on_ack_epoch(
        &mut self,
        core: &mut PeerCore,
        now_ms: u64,
        link: LinkId,
        last: Zxid,
        current_epoch: Option<i32>,
    ) -> Result<(), DisconnectReason> {
        let Some(learner) = self.learners.get_mut(&link) else { return Ok(()) };
        if let (LeaderPhase::AwaitingEpochAcks { accepted_by }, Some(current)) = (&mut self.phase, current_epoch) {
            // The leader's history must include every transaction held by any member of the quorum.
            let own = (core.epochs.current() as i32, core.log.last());
            if (current, last) > own {
                return Err("learner's history is more recent than the leader's");
            }
            // Do not count a member that lost its data: transactions it acknowledged may now exist only on members that
            // have not accepted the epoch yet.
            if last != NO_HISTORY && core.members.quorums().is_voter(learner.id) {
                accepted_by.insert(learner.id, last);
            }
        }
        learner.stage = LearnerHandlerStage::EpochAcked { last };
        self.end_discovery(core);
        if matches!(self.phase, LeaderPhase::Synchronization | LeaderPhase::Broadcast) {
            self.synchronize(core, now_ms, link);
        }
        Ok(())
    }

    /// Ends discovery if a quorum has accepted the epoch. From then on no older leader can commit, and this leader's
    /// history contains every committed transaction.
    fn end_discovery(&mut self, core: &mut PeerCore) {
        if let LeaderPhase::AwaitingEpochAcks { accepted_by } = &self.phase
            && core.members.has_epoch_quorum(accepted_by)
        {
            let seq = core.set_current_epoch(self.epoch);
            core.assign_initial_version(self.epoch);
            self.phase = LeaderPhase::PersistingCurrentEpoch { seq };
        }
    }
}
