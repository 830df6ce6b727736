//! The backoff and error report after a member has refused a leader whose history lacks its committed transactions.
//!
//! Such a leader was elected by members that lost their data or belong to another ensemble. Only an operator can decide
//! which history is right. The member keeps taking part in elections, but ignores votes for that leader for a time that
//! doubles with each refusal. It then tries again, and repeats the error.
//!
//! The same backoff applies to a leader with a reconfiguration that this member would ignore.

use super::RoleExitReason;
use super::peer::{RefusedLeaderSyncState, ZabPeer, ZabRoleState};

/// The longest time between two attempts, in multiples of `initLimit`.
const MAX_BACKOFF_FACTOR: u64 = 16;
/// The number of consecutive refusals that are not reported if the leader may only be lagging.
const QUIET_REFUSALS: u32 = 2;

impl ZabPeer {
    /// Returns whether this member's last refusal since it served clients was for a leader's unrelated or older
    /// history. The first few refusals of a leader that may only be lagging, or may have been replaced, do not count.
    pub fn has_refused_leader(&self) -> bool {
        self.refusals.is_reported
    }

    /// Returns whether this member's last refusal since it served clients was for a reconfiguration that it would
    /// ignore.
    pub fn has_refused_reconfig(&self) -> bool {
        self.refusals.is_for_reconfig
    }

    /// Reports the refusal and starts the backoff, if the current role is about to end because of one.
    pub(super) fn note_refusal(&mut self, now_ms: u64, reason: RoleExitReason) {
        let ZabRoleState::Learning(learner) = &self.state else { return };
        let (leader, config, epochs) = (learner.leader(), &self.core.config, self.core.epochs);
        let is_voter = self.core.members.quorums().is_voter(config.server_id);
        // A leader with an older epoch may simply have been replaced. Such a leader can take `initLimit` plus
        // `syncLimit` to step down, so the refusal is reported only once the earlier backoffs exceed that time.
        let older_epoch = |first_backoff_ms: u64| {
            let waited_ms = first_backoff_ms.saturating_mul(2_u64.saturating_pow(self.refusals.count) - 1);
            (first_backoff_ms, waited_ms > config.init_ms().saturating_add(config.sync_ms()))
        };
        let (first_backoff_ms, is_reported) = match reason {
            RoleExitReason::LeaderBehind { .. } => (config.tick_ms, self.refusals.count >= QUIET_REFUSALS),
            // This member has synced in a later epoch than the leader's, but has lost data since. It cannot be elected,
            // so the leader does not step down for it, and an immediate retry would fail too.
            RoleExitReason::StaleLeader { proposed, .. } if !epochs.has_history() && proposed < epochs.current() => {
                older_epoch(config.tick_ms)
            }
            // This non-voter has synced in a later epoch than the leader's, and a leader does not step down for that.
            RoleExitReason::StaleLeader { proposed, .. } if !is_voter && proposed < epochs.current() => {
                older_epoch(config.sync_ms().div_ceil(2))
            }
            RoleExitReason::WouldLoseCommitted { .. }
            | RoleExitReason::DifferentTransaction(_)
            | RoleExitReason::ConflictingSnapshot => (config.init_ms(), true),
            // The leader soon commits the proposals or loses its quorum. A growing backoff would delay an election.
            RoleExitReason::WouldLoseAcked { .. } => {
                tracing::warn!(leader, %reason, "cannot sync until the leader commits its pending proposals; retrying");
                return self.election.exclude(leader, now_ms.saturating_add(config.tick_ms));
            }
            RoleExitReason::IgnoredReconfig(_) => (config.init_ms(), false),
            _ => return,
        };
        let max_backoff_ms = config.init_ms().saturating_mul(MAX_BACKOFF_FACTOR);
        let retry_ms = first_backoff_ms.saturating_mul(2_u64.saturating_pow(self.refusals.count)).min(max_backoff_ms);
        self.election.exclude(leader, now_ms.saturating_add(retry_ms));
        let is_for_reconfig = matches!(reason, RoleExitReason::IgnoredReconfig(_));
        self.refusals =
            RefusedLeaderSyncState { count: self.refusals.count.saturating_add(1), is_reported, is_for_reconfig };
        if is_for_reconfig {
            tracing::error!(
                leader,
                %reason,
                retry_ms,
                "refusing a leader that has changed the membership, because reconfiguration is disabled here; not \
                 serving clients. Set reconfigEnabled=true in this member's zoo.cfg and restart this member"
            );
        } else if is_reported {
            tracing::error!(
                leader,
                %reason,
                retry_ms,
                "refusing a leader with an unrelated or older history; this member keeps its data and does not serve. \
                 If this member has the right data, stop all members and replace version-2 on the others with a copy \
                 of this member's. If the leader has the right data, stop this member and move its version-2 aside. \
                 Do this in both dataDir and dataLogDir"
            );
        }
    }
}
