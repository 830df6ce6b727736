//! The step from an election to an established leader: timeouts for a winner that cannot be reached, and the transfer
//! of a more recent history to a winner that lacks it.
//!
//! In a partial partition, the only member that a quorum can reach may have an older log than one of its learners. It
//! must not lead with that log. The two then swap roles on their connection: the learner, called the donor, sends its
//! log and `currentEpoch` as a leader would, but commits nothing. Afterwards both start a new election, in which the
//! recipient outranks the other candidates if the copy made any progress.
//!
//! The copy is safe for the same reason as an election: a history that ranks higher by `currentEpoch` and last zxid
//! contains every committed transaction of one that ranks lower.

use super::election::FailedLeaderStartupProgress;
use super::leader::Leader;
use super::learner::Learner;
use super::peer::{ZabPeer, ZabRoleState};
use super::{RoleExitReason, ZabOutput};

/// Once a voter has moved on to another election round or candidate, a learner gives the elected server the join
/// timeout divided by this number to confirm that it leads.
const QUERY_TIMEOUT_DIVISOR: u64 = 16;

impl ZabPeer {
    /// Returns when [`ZabPeer::check_join`] is next due, in milliseconds.
    pub(super) fn join_due_ms(&self) -> Option<u64> {
        match (self.leader_query_ms(), self.join_deadline_ms()) {
            (Some(query_ms), Some(deadline_ms)) => Some(query_ms.min(deadline_ms)),
            (query_ms, deadline_ms) => query_ms.or(deadline_ms),
        }
    }

    /// Runs the timers between an election and an established leader: asks a silent winner whether it leads, and gives
    /// up on a winner that no quorum has reached in time. Waiting for `initLimit` would delay the next candidate.
    pub(super) fn check_join(&mut self, now_ms: u64) -> Result<(), RoleExitReason> {
        if self.join_deadline_ms().is_none_or(|at| at > now_ms) {
            if self.leader_query_ms().is_some_and(|at| at <= now_ms) {
                self.election.query_leader(&mut self.core.outputs);
            }
            return Ok(());
        }
        match self.state {
            // This server has not won, so release the learners that believe it has.
            ZabRoleState::Looking => {
                let links = std::mem::take(&mut self.early_learners).into_keys();
                self.core.outputs.extend(links.map(|link| ZabOutput::Disconnect { link }));
                Ok(())
            }
            ZabRoleState::Leading(_) => Err(RoleExitReason::NoQuorumInTime),
            ZabRoleState::Learning(_) => Err(RoleExitReason::Unreachable),
        }
    }

    /// Handles a voter moving on to another election round or candidate, which may need this member's vote. Ends the
    /// role of a winner that lacks a quorum, and of a learner that has not reached the winner.
    pub(super) fn on_superseded(&mut self, now_ms: u64) {
        let is_stuck = match &self.state {
            ZabRoleState::Looking => false,
            ZabRoleState::Leading(leader) => leader.quorum_missing_since_ms().is_some(),
            ZabRoleState::Learning(learner) => learner.awaits_leader_info() && learner.link().is_none(),
        };
        if is_stuck {
            self.restart_election(now_ms, RoleExitReason::Superseded);
        } else {
            // The election winner may have its quorum and only be waiting for its disk. Record the time, so that
            // `check_join` asks the winner whether it leads before a connected learner gives up.
            self.superseded_ms.get_or_insert(now_ms);
        }
    }

    /// Returns the progress that this member has made as an election winner that is not established yet. Returns `None`
    /// if it has neither copied a more recent history nor started to sync a quorum.
    pub(super) fn join_progress(&self) -> Option<FailedLeaderStartupProgress> {
        match &self.state {
            ZabRoleState::Learning(learner) if learner.has_copied_history(&self.core) => {
                Some(FailedLeaderStartupProgress::HistoryCopied)
            }
            ZabRoleState::Leading(leader) if leader.is_synchronizing() => {
                Some(FailedLeaderStartupProgress::EpochAccepted)
            }
            _ => None,
        }
    }

    fn join_deadline_ms(&self) -> Option<u64> {
        let since_ms = match &self.state {
            ZabRoleState::Looking if self.early_learners.is_empty() => None,
            ZabRoleState::Looking => return Some(self.early_learners_since_ms + self.election.turn_ms()),
            ZabRoleState::Leading(leader) => leader.quorum_missing_since_ms(),
            // No deadline: a server that reports LEADING may be waiting for its disk, and notifies its voters if it
            // stops leading.
            ZabRoleState::Learning(learner) if learner.link().is_some() && self.election.is_leader_confirmed() => None,
            ZabRoleState::Learning(learner) => learner.awaits_leader_info().then_some(self.role_started_ms),
        }?;
        let timeout_ms = self.election.join_timeout_ms();
        let reply_deadline_ms = (self.superseded_ms.filter(|_| matches!(self.state, ZabRoleState::Learning(_))))
            .map_or(u64::MAX, |asked_ms| asked_ms + timeout_ms / QUERY_TIMEOUT_DIVISOR);
        Some(reply_deadline_ms.min(since_ms + timeout_ms))
    }

    /// Returns when to ask the elected server whether it leads, if it has not proposed an epoch by then.
    fn leader_query_ms(&self) -> Option<u64> {
        let ZabRoleState::Learning(learner) = &self.state else { return None };
        (learner.awaits_leader_info() && self.election.should_query_leader())
            .then(|| self.superseded_ms.unwrap_or(self.role_started_ms + self.election.join_timeout_ms() / 2))
    }

    /// Records since when a leader that is not yet established has lacked a quorum, for the join timeout. If a learner
    /// has a more recent log than that leader, the two swap roles so that the leader can copy the log. The sender
    /// starts a new election once their connection has closed.
    pub(super) fn advance_join(&mut self, now_ms: u64) {
        match &mut self.state {
            ZabRoleState::Looking => {}
            ZabRoleState::Leading(leader) if leader.is_established() => {}
            ZabRoleState::Leading(leader) if leader.is_donor() => {
                if leader.links().next().is_none() {
                    self.restart_election(now_ms, RoleExitReason::HistoryTransferEnded);
                }
            }
            ZabRoleState::Leading(leader) => {
                leader.track_quorum(&self.core, now_ms);
                let Some((link, donor)) = leader.history_donor(&self.core) else { return };
                tracing::warn!(
                    donor,
                    "this member was elected, but a learner has newer transactions; copying them before leading"
                );
                let is_static = leader.ignores_reconfig(link);
                let others = leader.links().filter(|other| *other != link);
                self.core.outputs.extend(others.map(|link| ZabOutput::Disconnect { link }));
                let learner = Learner::copying(&mut self.core, now_ms, donor, link, is_static);
                self.state = ZabRoleState::Learning(Box::new(learner));
            }
            ZabRoleState::Learning(learner) => {
                let Some((link, last)) = learner.history_request() else { return };
                let donor = Leader::donor(&mut self.core, now_ms, (learner.leader(), link), last);
                self.state = ZabRoleState::Leading(Box::new(donor));
            }
        }
    }
}
