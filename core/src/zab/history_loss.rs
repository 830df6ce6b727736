//! How a running member gives up its history, and with it the right to serve, lead and vote.

use super::election::epoch_in_vote;
use super::peer::{ZabPeer, ZabRoleState, ZabShutdownState};
use super::{RoleExitReason, ServerId, UnavailableVoters, ZabOutput};
use crate::wire::quorum::VoteNotification;

impl ZabPeer {
    /// Returns the voters that cannot help to elect a leader, if this member is in an election, knows of a voter that
    /// may have lost data, and the intact voters that respond do not form a quorum.
    pub fn missing_votes(&self) -> Option<UnavailableVoters> {
        self.election.missing_votes().filter(|_| matches!(self.state, ZabRoleState::Looking))
    }

    pub(super) fn on_damaged(&mut self, now_ms: u64, reason: String) {
        let is_standalone = matches!(&self.state, ZabRoleState::Leading(leader) if leader.is_standalone());
        if !is_standalone && self.core.epochs.has_history() {
            tracing::warn!(%reason, "this member cannot rely on its data; it will not serve or vote until it has synced with a leader");
            self.give_up_history(now_ms, reason);
        }
    }

    /// Handles a voter's notification that an epoch has begun, if this member's `acceptedEpoch` is 0.
    ///
    /// An empty member marks its history as lost, and stops voting. A member whose history was lost, now or earlier,
    /// records the epoch as its `acceptedEpoch` if the epoch is plausible.
    ///
    /// An empty member is either new or wiped. It may help to start a new ensemble. But if the ensemble has had a
    /// leader, this member may have acknowledged transactions that the other members of a new quorum lack.
    pub(super) fn on_peer_epoch(&mut self, now_ms: u64, from: ServerId, notification: &VoteNotification) {
        let epoch = epoch_in_vote(notification.peer_epoch);
        if epoch == 0 || self.core.epochs.accepted() > 0 || !self.core.members.quorums().is_voter(from) {
            return;
        }
        if self.core.epochs.is_unconfirmed() {
            let reason = format!("it started without data, but member {from} reports that epoch {epoch} has begun");
            tracing::info!(%reason, "this member will not vote until it has synced with a leader");
            self.give_up_history(now_ms, reason);
        }
        // The sender's vote shows that a quorum has accepted this epoch, so it is safe to refuse older leaders: they
        // can no longer commit. Recording the epoch also prevents its reuse if the operator later runs
        // `menagerie accept-loss`.
        if !self.core.epochs.has_history() && self.core.epochs.is_plausible(epoch) {
            self.core.accept_epoch(epoch);
        }
    }

    fn give_up_history(&mut self, now_ms: u64, reason: String) {
        for link in std::mem::take(&mut self.early_learners).into_keys() {
            self.core.emit(ZabOutput::Disconnect { link });
        }
        self.leave_role(RoleExitReason::Damaged);
        self.core.lose_history(reason);
        if self.resignation == ZabShutdownState::None {
            self.start_election(now_ms, now_ms);
        }
    }
}
