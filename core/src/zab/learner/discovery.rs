//! The learner's discovery phase: registers with the leader and accepts its epoch. Each epoch is accepted at most once,
//! and never one below `acceptedEpoch`.

use super::{Learner, LearnerHistoryTransferState, LearnerStage};
use crate::wire::Zxid;
use crate::wire::quorum::{LearnerInfo, PROTOCOL_VERSION, ZabPacket, version_flags};
use crate::zab::core::ZabPeerCore;
use crate::zab::epoch::{NO_HISTORY, ProposedEpochDecision};
use crate::zab::{QuorumLinkId, RoleExitReason};

impl Learner {
    pub(super) fn register(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId) {
        let zxid = Zxid::new(core.epochs.accepted(), 0);
        let mut protocol_version = PROTOCOL_VERSION;
        if core.config.reports_member_software {
            protocol_version |= version_flags::RUNS_MENAGERIE;
        }
        if core.config.compares_digests {
            protocol_version |= version_flags::COMPARES_DIGESTS;
        }
        if core.config.protects_sessions {
            protocol_version |= version_flags::PROTECTS_SESSIONS;
        }
        if core.config.parse_reconfig.is_none() {
            protocol_version |= version_flags::IGNORES_RECONFIG;
        }
        if core.tree.disputes.contains(&self.leader) {
            protocol_version |= version_flags::DISPUTES_LEADER;
        }
        if self.transfer == LearnerHistoryTransferState::Offered {
            protocol_version |= version_flags::OFFERS_HISTORY;
        }
        if core.epochs.current() <= self.vote_epoch {
            protocol_version |= version_flags::NO_NEWER_HISTORY;
        }
        if !core.epochs.has_history() {
            protocol_version |= version_flags::HISTORY_LOST;
        }
        let info = LearnerInfo {
            server_id: core.config.server_id,
            protocol_version,
            config_version: core.members.current().version,
        };
        let packet =
            if self.observer { ZabPacket::ObserverInfo { zxid, info } } else { ZabPacket::FollowerInfo { zxid, info } };
        core.send(link, packet);
        self.stage = LearnerStage::Registered;
    }

    pub(super) fn on_leader_info(&mut self, core: &mut ZabPeerCore, packet: &ZabPacket) -> Result<(), RoleExitReason> {
        let ZabPacket::LeaderInfo { zxid, protocol_version } = *packet else {
            return Err(RoleExitReason::Unexpected(packet.kind()));
        };
        let epoch = zxid.epoch();
        if zxid.counter() != 0 || !core.epochs.is_plausible(epoch) {
            return Err(RoleExitReason::BadZxid(zxid));
        }
        let (seq, newly_accepted) = match core.epochs.check_proposed(epoch) {
            ProposedEpochDecision::Accept => (core.accept_epoch(epoch), true),
            // The epoch needs no write, but the last zxid reported in ACKEPOCH must still be durable.
            ProposedEpochDecision::AlreadyAccepted => (core.disk.last_seq(), false),
            ProposedEpochDecision::Stale => {
                return Err(RoleExitReason::StaleLeader { proposed: epoch, accepted: core.epochs.accepted() });
            }
        };
        self.epoch = epoch;
        self.compares_digests = core.config.compares_digests && protocol_version & version_flags::COMPARES_DIGESTS != 0;
        self.leader_runs_menagerie = protocol_version & version_flags::RUNS_MENAGERIE != 0;
        self.protects_sessions = protocol_version & version_flags::PROTECTS_SESSIONS != 0;
        self.checks_history_for_reconfigs = protocol_version & version_flags::APPLIES_RECONFIG != 0;
        self.stage = LearnerStage::PersistingAcceptedEpoch { seq, newly_accepted };
        self.on_persisted(core);
        Ok(())
    }

    /// Sends ACKEPOCH. By now `acceptedEpoch` and all earlier writes are durable, so the leader can rely on the epoch
    /// and the last zxid.
    pub(super) fn send_ack_epoch(&mut self, core: &mut ZabPeerCore, newly_accepted: bool) {
        self.stage = LearnerStage::EpochAcked;
        let current_epoch = (newly_accepted && core.epochs.has_history()).then(|| core.epochs.current() as i32);
        if let Some(link) = self.link {
            let zxid = if self.wants_snapshot { NO_HISTORY } else { core.advertised_last_zxid() };
            core.send(link, ZabPacket::AckEpoch { zxid, current_epoch });
        }
    }
}
