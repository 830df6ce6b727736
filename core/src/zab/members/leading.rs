//! Leader decisions that depend on the active and pending configurations: whether a reconfiguration may start, whether
//! a quorum has accepted the epoch, which configuration NEWLEADER carries, and which server leads after a
//! reconfiguration.

use std::collections::BTreeMap;

use super::EnsembleMembership;
use crate::wire::Zxid;
use crate::wire::ensemble::EnsembleConfig;
use crate::zab::quorum::QuorumVerifier;
use crate::zab::{ProposeError, ServerId};

impl EnsembleMembership {
    /// Checks that a reconfiguration to `next` can be proposed now. `follows` returns whether a server is synced with
    /// this leader.
    pub(in crate::zab) fn check_reconfig(
        &self,
        next: &EnsembleConfig,
        follows: impl Fn(ServerId) -> bool,
    ) -> Result<(), ProposeError> {
        if self.is_reconfig_pending() {
            return Err(ProposeError::ReconfigInProgress);
        }
        let is_present = |id| id == self.me || follows(id);
        if QuorumVerifier::of(next).is_met(is_present) { Ok(()) } else { Err(ProposeError::NewMembersNotReady) }
    }

    /// Returns whether enough members have accepted the new epoch. `accepted_by` maps each of them to its last zxid.
    ///
    /// A quorum of the pending configuration is also required, because that configuration may be active without this
    /// server knowing. The exception is when it provably never became active. Without the exception, a pending member
    /// with the longest log would block the ensemble forever: it cannot follow a leader with a shorter log, and members
    /// without the reconfiguration do not elect it.
    ///
    /// The simulation depends on this rule, and its `pending-config-ignored` bug checks that skipping a possibly active
    /// configuration is detected.
    pub(in crate::zab) fn has_epoch_quorum(&self, accepted_by: &BTreeMap<ServerId, Zxid>) -> bool {
        let has_accepted = |id| accepted_by.contains_key(&id);
        self.quorums.are_met(has_accepted)
            || (self.quorums.is_active_met(has_accepted) && self.pending_was_never_active(accepted_by))
    }

    /// Returns whether the last zxids in `accepted_by` prove that the pending reconfiguration was never committed.
    ///
    /// They do if too many logs end before it for a joint quorum to have logged it. No later transaction can be
    /// committed either, so the new leader does not need the logs of the pending configuration's members.
    fn pending_was_never_active(&self, accepted_by: &BTreeMap<ServerId, Zxid>) -> bool {
        let change = self.newest().version;
        !self.quorums.are_met(|id| accepted_by.get(&id).is_none_or(|last| last.0 >= change))
    }

    /// Returns the configuration to send in NEWLEADER. ZooKeeper learners treat it as committed at UPTODATE.
    ///
    /// Before the leader is `established`, the newest configuration is part of the history about to be committed.
    /// Afterwards the active one is sent, and a pending reconfiguration follows as an ordinary proposal.
    pub(in crate::zab) fn config_for_new_leader(&self, established: bool) -> &EnsembleConfig {
        if established { self.current() } else { self.newest() }
    }

    /// Returns whether a learner at configuration `version` would skip the active configuration if it received the
    /// pending one, and so require the wrong quorums. Such a learner receives the active configuration in its next
    /// election.
    pub(in crate::zab) fn would_skip_active_config(&self, version: i64) -> bool {
        self.is_reconfig_pending() && version < self.current().version
    }

    /// Picks the leader for the configuration that transaction `zxid` introduces. This server stays leader if it may
    /// still lead and its addresses are unchanged. Otherwise the choice is the eligible voter with the highest `acked`
    /// zxid, or this server if no such voter has acknowledged `zxid`.
    pub(in crate::zab) fn designate(&self, zxid: Zxid, acked: impl Fn(ServerId) -> Zxid) -> ServerId {
        let (before, after) = (self.current(), self.newest());
        let new = QuorumVerifier::of(after);
        let own = before.members.get(&self.me).zip(after.members.get(&self.me));
        if new.may_lead(self.me) && own.is_some_and(|(before, after)| before.has_same_addresses(after)) {
            return self.me;
        }
        let candidates = new.voters().iter().copied().filter(|id| *id != self.me && new.may_lead(*id));
        let up_to_date = candidates.map(|id| (acked(id), id)).filter(|(acked, _)| *acked >= zxid);
        up_to_date.max().map_or(self.me, |(_, id)| id)
    }
}
