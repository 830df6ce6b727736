//! The two epochs that a member persists, and their rules.
//!
//! `acceptedEpoch` is the highest epoch whose leader the member has agreed to follow. `currentEpoch` is the highest
//! epoch whose history it has synced. Both only increase, and neither is sent to another member before it is durable.

use crate::wire::Zxid;

/// The highest possible epoch. Higher epochs would have negative zxids.
pub(super) const MAX_EPOCH: u32 = i32::MAX as u32;
/// How far a peer's epoch may exceed the local `acceptedEpoch`. Each failed election adds one, so a real gap of this
/// size takes decades. Without the limit, a corrupt file or a malicious member could exhaust all epochs with one
/// packet.
const MAX_EPOCH_JUMP: u32 = 1 << 24;
/// How far one learner can raise the next epoch by making a leader step down. It is well below `MAX_EPOCH_JUMP`, so
/// that the other members still find that epoch plausible.
pub(super) const MAX_EPOCH_SKIP: u32 = MAX_EPOCH_JUMP / 4;

/// The last zxid reported by a member that may have lost its data. Its votes and ACKEPOCHs are not counted, because it
/// may have acknowledged transactions that now exist only on a member that is offline.
pub(super) const NO_HISTORY: Zxid = Zxid(-1);

/// The reason why the epoch files prevent a start: they contradict each other or the log, or no epoch is left.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EpochInconsistencyError {
    /// `acceptedEpoch` is behind `currentEpoch`.
    #[error("acceptedEpoch {accepted} is below currentEpoch {current}; restore both files from the same backup")]
    AcceptedBelowCurrent {
        /// The content of `acceptedEpoch`.
        accepted: u32,
        /// The content of `currentEpoch`.
        current: u32,
    },
    /// `acceptedEpoch` is at the maximum, so no new epoch can start.
    #[error("acceptedEpoch {accepted} is at or above the maximum; no new epoch can start")]
    Exhausted {
        /// The content of `acceptedEpoch`.
        accepted: u32,
    },
    /// The log ends in an epoch above `acceptedEpoch`. A log that is only ahead of `currentEpoch` is valid, since a
    /// crash during sync leaves that state.
    #[error(
        "the last transaction {last} is from a later epoch than acceptedEpoch {accepted}; is the file from an \
         older backup?"
    )]
    LogAboveAccepted {
        /// The last transaction on disk.
        last: Zxid,
        /// The content of `acceptedEpoch`.
        accepted: u32,
    },
}

/// A learner's response to the epoch proposed by a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProposedEpochDecision {
    /// The epoch is new: accept it.
    Accept,
    /// The epoch was accepted before, possibly from another leader: follow, but do not count towards the epoch's quorum
    /// again.
    AlreadyAccepted,
    /// A higher epoch was already accepted: do not follow.
    Stale,
}

/// A member's `acceptedEpoch` and `currentEpoch`, and whether its history is intact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ZabEpochState {
    accepted: u32,
    current: u32,
    history: TxnHistoryIntegrity,
}

/// Whether the log holds every transaction that this member has acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum TxnHistoryIntegrity {
    #[default]
    Intact,
    /// The member is empty. Its history is intact if the ensemble is new, and lost otherwise.
    Unconfirmed,
    Lost,
}

impl ZabEpochState {
    /// Creates the epochs from the contents of the `acceptedEpoch` and `currentEpoch` files.
    ///
    /// # Errors
    /// [`EpochInconsistencyError::AcceptedBelowCurrent`] if `accepted` is less than `current`.
    pub fn new(accepted: u32, current: u32) -> Result<Self, EpochInconsistencyError> {
        if accepted < current {
            return Err(EpochInconsistencyError::AcceptedBelowCurrent { accepted, current });
        }
        Ok(ZabEpochState { accepted, current, history: TxnHistoryIntegrity::Intact })
    }

    /// Creates the epochs of a member that may have lost its data. It counts towards no quorum until it has synced with
    /// a leader.
    pub fn without_history(accepted: u32) -> Self {
        ZabEpochState { accepted, current: 0, history: TxnHistoryIntegrity::Lost }
    }

    /// Creates the epochs of an empty member, which is either new or wiped. It votes until it learns that the ensemble
    /// has had a leader, and then behaves like a member without history.
    pub fn unconfirmed() -> Self {
        ZabEpochState { accepted: 0, current: 0, history: TxnHistoryIntegrity::Unconfirmed }
    }

    /// Returns these epochs for a member that may have lost data since it synced with the leader of `currentEpoch`.
    #[must_use]
    pub fn with_history_lost(self) -> Self {
        ZabEpochState { history: TxnHistoryIntegrity::Lost, ..self }
    }

    /// Returns false if this member may have lost transactions that it acknowledged. An empty member that may be new
    /// counts as having its history.
    pub fn has_history(self) -> bool {
        self.history != TxnHistoryIntegrity::Lost
    }

    /// Returns whether this member is empty and does not know yet whether the ensemble is new.
    pub fn is_unconfirmed(self) -> bool {
        self.history == TxnHistoryIntegrity::Unconfirmed
    }

    /// Returns `acceptedEpoch`: the highest epoch this member has agreed to follow.
    pub fn accepted(self) -> u32 {
        self.accepted
    }

    /// Returns `currentEpoch`: the highest epoch whose initial history is in the log.
    pub fn current(self) -> u32 {
        self.current
    }

    /// Returns whether `peer_epoch` is at most `MAX_EPOCH_JUMP` above `acceptedEpoch`, and below `MAX_EPOCH`.
    pub(super) fn is_plausible(self, peer_epoch: u32) -> bool {
        peer_epoch < MAX_EPOCH && peer_epoch <= self.accepted.saturating_add(MAX_EPOCH_JUMP)
    }

    pub(super) fn check_proposed(self, proposed: u32) -> ProposedEpochDecision {
        match proposed.cmp(&self.accepted) {
            std::cmp::Ordering::Greater => ProposedEpochDecision::Accept,
            std::cmp::Ordering::Equal => ProposedEpochDecision::AlreadyAccepted,
            std::cmp::Ordering::Less => ProposedEpochDecision::Stale,
        }
    }

    pub(super) fn accept(&mut self, epoch: u32) {
        debug_assert!(epoch > self.accepted, "acceptedEpoch must increase");
        self.accepted = epoch.max(self.accepted);
        if self.is_unconfirmed() {
            self.history = TxnHistoryIntegrity::Intact;
        }
    }

    pub(super) fn set_current(&mut self, epoch: u32) {
        debug_assert!(
            epoch >= self.current && epoch <= self.accepted,
            "currentEpoch must not decrease or exceed acceptedEpoch"
        );
        self.current = epoch.max(self.current);
        self.history = TxnHistoryIntegrity::Intact;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epoch_is_accepted_once_and_lower_epochs_are_stale() {
        let mut epochs = ZabEpochState::default();
        assert_eq!(epochs.check_proposed(3), ProposedEpochDecision::Accept);
        epochs.accept(3);
        assert_eq!(
            (epochs.check_proposed(3), epochs.check_proposed(2), epochs.check_proposed(4)),
            (ProposedEpochDecision::AlreadyAccepted, ProposedEpochDecision::Stale, ProposedEpochDecision::Accept)
        );
        epochs.set_current(3);
        assert_eq!((epochs.accepted(), epochs.current()), (3, 3));
    }

    #[test]
    fn huge_epoch_jump_is_implausible() {
        let epochs = ZabEpochState::new(7, 7).unwrap_or_default();
        assert!(epochs.is_plausible(0) && epochs.is_plausible(7 + MAX_EPOCH_JUMP));
        assert!(!epochs.is_plausible(8 + MAX_EPOCH_JUMP) && !epochs.is_plausible(u32::MAX));
        let late = ZabEpochState::new(MAX_EPOCH - 1, 0).unwrap_or_default();
        assert!(late.is_plausible(MAX_EPOCH - 1) && !late.is_plausible(MAX_EPOCH));
    }

    #[test]
    fn accepted_below_current_is_rejected() {
        assert_eq!(
            ZabEpochState::new(2, 3),
            Err(EpochInconsistencyError::AcceptedBelowCurrent { accepted: 2, current: 3 })
        );
        assert!(ZabEpochState::new(3, 3).is_ok());
    }
}
