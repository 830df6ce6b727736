//! How a running member gives up its history, and with it the right to serve, lead and vote.

use super::election::epoch_in_vote;
use super::peer::{ZabPeer, ZabRoleState, ZabShutdownState};
use super::{RoleExitReason, ServerId, UnavailableVoters, ZabOutput};
use crate::wire::quorum::VoteNotification;

/// The longest delay before a member whose copies keep being outvoted rejoins, as a multiple of `initLimit`.
const MAX_REJOIN_DELAY_INIT_LIMITS: u64 = 16;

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
            let delay_ms = self.rejoin_delay_ms();
            if delay_ms > 0 {
                tracing::warn!(
                    delay_ms,
                    "the tree from the leader's snapshot does not match the quorum's; waiting before syncing again"
                );
            }
            self.start_election(now_ms, now_ms + delay_ms);
        }
    }

    /// Returns how long to wait before asking for another snapshot. If this member's memory is faulty, every copy is
    /// outvoted, and each one costs the leader a snapshot and this member the space for its old files.
    fn rejoin_delay_ms(&self) -> u64 {
        let (config, Some(doublings)) = (&self.core.config, self.core.outvoted_copies.checked_sub(1)) else { return 0 };
        config
            .tick_ms
            .saturating_mul(2_u64.saturating_pow(doublings))
            .min(MAX_REJOIN_DELAY_INIT_LIMITS * config.init_ms())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use crate::wire::Zxid;
    use crate::wire::quorum::TreeDigestVerdict;
    use crate::zab::{InMemoryTxnLogTail, RecoveredZabState, ZabConfig, ZabEpochState};

    /// Regression test: a member whose memory damaged every tree requested one snapshot after another.
    #[test]
    fn rejoining_is_delayed_while_copies_keep_being_outvoted() {
        let config = ZabConfig::new(1, "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2".parse().unwrap());
        let (tick_ms, max_ms) = (config.tick_ms, MAX_REJOIN_DELAY_INIT_LIMITS * config.init_ms());
        let (epochs, log) = (ZabEpochState::new(1, 1).unwrap(), InMemoryTxnLogTail::new(Zxid(1), Vec::new(), 9, 99));
        let mut peer = ZabPeer::new(config, RecoveredZabState { epochs, log, oldest_snapshot: Zxid::ZERO }, 0).unwrap();
        let mut delay_after = |is_copy, verdict| {
            peer.core.tree.is_copy = is_copy;
            peer.core.on_digest_verdict(Zxid(1), verdict);
            peer.rejoin_delay_ms()
        };
        assert_eq!(delay_after(false, TreeDigestVerdict::Outvoted), 0);
        let delays: Vec<_> = (0..100).map(|_| delay_after(true, TreeDigestVerdict::Outvoted)).collect();
        assert_eq!((&delays[..3], delays[99]), (&[tick_ms, 2 * tick_ms, 4 * tick_ms][..], max_ms));
        assert_eq!(delay_after(true, TreeDigestVerdict::Confirmed), 0);
    }
}
