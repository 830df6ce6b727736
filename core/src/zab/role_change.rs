//! Role changes that follow a configuration change or a transfer of leadership: restarting the election, following the
//! designated leader, or stepping down.

use bytes::Bytes;

use crate::wire::ensemble::EnsembleConfig;
use crate::zab::leader::LeadershipTransferDecision;
use crate::zab::learner::Learner;
use crate::zab::peer::{ZabPeer, ZabRoleState, ZabShutdownState};
use crate::zab::{LeadershipTransferError, ProposeError, RoleExitReason, ServerId};

impl ZabPeer {
    /// Returns the active configuration.
    pub fn members(&self) -> &EnsembleConfig {
        self.core.members.current()
    }

    /// Checks that a reconfiguration to `members` can be proposed now: no connected learner would ignore it, no other
    /// is pending, and a quorum of `members` is synced with this leader.
    ///
    /// # Errors
    /// The [`ProposeError`] that [`ZabPeer::propose`] would return.
    pub fn check_reconfig(&self, members: &EnsembleConfig) -> Result<(), ProposeError> {
        match &self.state {
            ZabRoleState::Leading(leader) if leader.is_established() => {
                if let Some(id) = leader.learner_ignoring_reconfig() {
                    return Err(ProposeError::IgnoredByLearner(id));
                }
                self.core.members.check_reconfig(members, |id| leader.has_synced(id))
            }
            _ => Err(ProposeError::NotLeading),
        }
    }

    /// Returns whether this member leads, and server `id` has synced with it as a follower or as an observer.
    pub fn has_caught_up(&self, id: ServerId) -> bool {
        matches!(&self.state, ZabRoleState::Leading(leader) if leader.has_caught_up(id))
    }

    /// Checks that [`crate::zab::ZabInput::TransferLeadership`] would start a transfer to `to` now.
    ///
    /// # Errors
    /// The reason why the input would be ignored.
    pub fn check_transfer(&self, to: Option<ServerId>) -> Result<(), LeadershipTransferError> {
        match &self.state {
            ZabRoleState::Leading(leader) => leader.check_transfer(&self.core, to),
            ZabRoleState::Looking | ZabRoleState::Learning(_) => Err(LeadershipTransferError::Busy),
        }
    }

    /// Advances a transfer of leadership. Once the outstanding proposals are committed or the deadline has passed,
    /// steps down, and votes for the successor if that follower has the whole log.
    pub(in crate::zab) fn conclude_transfer(&mut self, now_ms: u64) {
        let ZabRoleState::Leading(leader) = &mut self.state else { return };
        let LeadershipTransferDecision::StepDown { successor } = leader.advance_transfer(&self.core) else { return };
        self.election.nominee = successor;
        self.restart_election(now_ms, RoleExitReason::Transferred);
        self.election.nominee = None;
    }

    /// Updates the election and this member's role if a new configuration has become active.
    pub(in crate::zab) fn on_config_change(&mut self, now_ms: u64) {
        if !self.core.members.take_change() || self.resignation != ZabShutdownState::None {
            return;
        }
        self.election.set_members(&self.core.members);
        let may_lead = self.core.members.quorums().may_lead(self.core.config.server_id);
        let leader = match &self.state {
            ZabRoleState::Looking => None,
            // Establishing this leader activated a configuration in which it may not lead. The new members elect
            // another.
            ZabRoleState::Leading(leader) if leader.handover().is_none() && !may_lead => {
                return self.restart_election(now_ms, RoleExitReason::MembersChanged);
            }
            ZabRoleState::Leading(leader) => leader.handover(),
            ZabRoleState::Learning(learner) => reconnect_target(learner, self.core.members.observes()),
        };
        let Some(leader) = leader else { return };
        // Every member knows the designated leader, so no election is needed.
        self.leave_role(RoleExitReason::MembersChanged);
        let vote = self.election.vote_for(leader, self.core.log.last(), self.core.epochs.current());
        self.election.finish(now_ms, vote);
        if let Err(reason) = self.enter_role(now_ms, vote, false) {
            self.restart_election(now_ms, reason);
        }
    }

    /// During an election, adopts a newer active configuration from a peer's notification.
    pub(in crate::zab) fn adopt_members(&mut self, now_ms: u64, text: &Bytes) {
        if !matches!(self.state, ZabRoleState::Looking) || self.core.config.parse_reconfig.is_none() {
            return;
        }
        if let Some(members) = self.election.parse_unseen_config(text)
            && self.core.adopt_members(&members)
        {
            self.start_election(now_ms, now_ms);
        }
    }
}

/// Returns the leader to reconnect to, if the reconfiguration changed the leader or switched this learner between
/// follower and observer.
fn reconnect_target(learner: &Learner, observes: bool) -> Option<ServerId> {
    let other_leader = learner.designated.filter(|designated| *designated != learner.leader());
    let other_role = learner.observer != observes;
    other_leader.or_else(|| other_role.then_some(learner.leader()))
}
