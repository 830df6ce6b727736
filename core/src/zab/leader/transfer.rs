//! The transfer of leadership to a follower, at an operator's request or after a copy of this tree was outvoted.
//!
//! First the follower and a quorum must acknowledge the proposals so far within half a tick. Writes continue meanwhile,
//! so naming a follower that is stalled or far behind has no effect. Then the leader stops proposing, waits until that
//! follower has its whole log, steps down and votes for it. An ordinary election and epoch change follow, so safety
//! does not depend on this module.

use super::{Leader, LearnerHandlerStage};
use crate::wire::Zxid;
use crate::zab::ServerId;
use crate::zab::core::ZabPeerCore;

/// The reason why a transfer of leadership cannot start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LeadershipTransferError {
    /// This member is not the established leader, or another transfer or a reconfiguration is in progress.
    #[error("the leadership or the membership is already changing")]
    Busy,
    /// The named member, or every other member, is not a synced follower that may lead.
    #[error("no suitable follower is synced with the leader")]
    NoSuccessor,
}

/// The stage of a transfer of leadership to a follower. `until_ms` is the stage's deadline, in monotonic milliseconds.
#[derive(Debug, Clone, Copy)]
pub(super) enum LeadershipTransfer {
    /// Waiting for a quorum and for `to` (any follower, if `None`) to acknowledge `mark`.
    Checking { to: Option<ServerId>, mark: Zxid, until_ms: u64 },
    /// Proposals have stopped. Waiting for the outstanding ones to commit and to reach `successor`.
    Draining { successor: ServerId, until_ms: u64 },
}

/// The next step for a leader that may be transferring its leadership.
#[derive(Debug, Clone, Copy)]
pub(in crate::zab) enum LeadershipTransferDecision {
    Continue,
    /// Start an election. `successor` is `None` if the chosen follower has failed, so that any member may win.
    StepDown {
        successor: Option<ServerId>,
    },
}

impl Leader {
    pub(in crate::zab) fn check_transfer(
        &self,
        core: &ZabPeerCore,
        to: Option<ServerId>,
    ) -> Result<(), LeadershipTransferError> {
        if !self.is_established() || self.transfer.is_some() || core.members.is_reconfig_pending() {
            return Err(LeadershipTransferError::Busy);
        }
        self.find_successor(core, to, Zxid::ZERO).map(drop).ok_or(LeadershipTransferError::NoSuccessor)
    }

    pub(in crate::zab) fn begin_transfer(&mut self, core: &ZabPeerCore, to: Option<ServerId>) {
        if self.check_transfer(core, to).is_ok() {
            let (mark, until_ms) = (self.last_proposed(), core.now_ms + core.config.tick_ms / 2);
            self.transfer = Some(LeadershipTransfer::Checking { to, mark, until_ms });
        }
    }

    pub(super) fn is_draining(&self) -> bool {
        matches!(self.transfer, Some(LeadershipTransfer::Draining { .. }))
    }

    pub(super) fn transfer_deadline_ms(&self) -> u64 {
        match self.transfer {
            Some(LeadershipTransfer::Checking { until_ms, .. } | LeadershipTransfer::Draining { until_ms, .. }) => {
                until_ms
            }
            None => u64::MAX,
        }
    }

    pub(in crate::zab) fn advance_transfer(&mut self, core: &ZabPeerCore) -> LeadershipTransferDecision {
        if let Some(LeadershipTransfer::Checking { to, mark, until_ms }) = self.transfer {
            if core.now_ms >= until_ms || core.members.is_reconfig_pending() {
                let reason = if core.members.is_reconfig_pending() {
                    "a reconfig is pending"
                } else {
                    "the successor or the quorum did not catch up in time"
                };
                tracing::warn!(?to, reason, "leadership transfer abandoned; this member remains the leader");
                self.transfer = None;
            } else if let Some(successor) = self.find_successor(core, to, mark)
                && self.has_acking_quorum(core, mark)
            {
                tracing::info!(successor, outstanding = self.outstanding(), "transferring leadership");
                let until_ms = core.now_ms + core.config.tick_ms / 2;
                self.transfer = Some(LeadershipTransfer::Draining { successor, until_ms });
            }
        }
        let Some(LeadershipTransfer::Draining { successor, until_ms }) = self.transfer else {
            return LeadershipTransferDecision::Continue;
        };
        let ready = self.find_successor(core, Some(successor), self.last_proposed());
        let is_drained = self.outstanding() == 0 && (ready.is_some() || !self.has_synced(successor));
        if is_drained || core.now_ms >= until_ms {
            LeadershipTransferDecision::StepDown { successor: ready }
        } else {
            LeadershipTransferDecision::Continue
        }
    }

    /// Returns `to`, or any member if that is `None`, provided that it is an active follower that may lead and has
    /// acknowledged `zxid`.
    fn find_successor(&self, core: &ZabPeerCore, to: Option<ServerId>, zxid: Zxid) -> Option<ServerId> {
        let active = self.learners.values().filter(|it| it.stage == LearnerHandlerStage::Active && !it.observer);
        active.map(|learner| learner.id).find(|id| {
            to.is_none_or(|to| to == *id) && core.members.quorums().may_lead(*id) && self.has_acked(*id, zxid)
        })
    }

    /// Returns whether a quorum is synced and has acknowledged `zxid`, so that it can elect and establish a successor.
    /// A leader can remain without such a quorum while a follower syncs, or while its own disk is stalled.
    fn has_acking_quorum(&self, core: &ZabPeerCore, zxid: Zxid) -> bool {
        let is_synced = |id| id == core.config.server_id || self.has_synced(id);
        core.members.quorums().are_met(|id| is_synced(id) && self.has_acked(id, zxid))
    }

    /// Returns whether the synced member `id` has logged `zxid`. It has everything before the epoch's first proposal.
    fn has_acked(&self, id: ServerId, zxid: Zxid) -> bool {
        zxid.counter() == 0 || self.broadcast.acked(id) >= zxid
    }
}
