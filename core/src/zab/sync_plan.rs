//! Chooses how to make a learner's log a prefix of the leader's: DIFF, TRUNC or SNAP.
//!
//! Why TRUNC is safe: a transaction of epoch *e* exists only if *e* was established, which means that a quorum had
//! synced its leader's initial history. That history is therefore committed, and every later leader has it. No earlier
//! epoch can add to it, so a later leader's transactions before *e* are exactly that history. Hence a log with a
//! transaction of epoch *e* agrees with the leader's log up to the last zxid that both contain.

use super::recent_log::InMemoryTxnLogTail;
use crate::wire::Zxid;

/// The way in which the leader syncs a learner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LearnerSyncPlan {
    /// The learner's log is a prefix of the leader's. Send the transactions after `from`.
    Diff {
        /// The last zxid in both logs.
        from: Zxid,
    },
    /// The learner has transactions that were never committed and must truncate them.
    Trunc {
        /// The last zxid in both logs.
        to: Zxid,
    },
    /// The learner is behind the in-memory window, or the contents of its log are unknown. Send a snapshot.
    Snap,
}

/// Chooses how to sync a learner whose log ends at `last` with the leader's `log`.
pub(super) fn plan(log: &InMemoryTxnLogTail, last: Zxid) -> LearnerSyncPlan {
    if log.contains(last) {
        return LearnerSyncPlan::Diff { from: last };
    }
    match log.at_or_before(last) {
        None => LearnerSyncPlan::Snap,
        // A zxid with counter 0 is not a transaction. The learner led that epoch or received a snapshot at its start,
        // so it has all earlier transactions.
        Some(from) if last.counter() == 0 && last < log.last() => LearnerSyncPlan::Diff { from },
        Some(_) if last.counter() == 0 => LearnerSyncPlan::Snap,
        Some(to) => LearnerSyncPlan::Trunc { to },
    }
}

/// Like [`plan`], for a learner that runs ZooKeeper. Its truncation keeps an uncommitted transaction if the target zxid
/// is not a record in its log, for example because it is only in a snapshot.
///
/// As ZooKeeper's `LearnerHandler` does, this chooses SNAP instead of TRUNC once a later epoch has a commit, or if the
/// leader is established and the target is the start of an epoch, which no log contains.
pub(super) fn plan_for_zookeeper(log: &InMemoryTxnLogTail, last: Zxid, is_established: bool) -> LearnerSyncPlan {
    match plan(log, last) {
        LearnerSyncPlan::Trunc { to } if last < log.delivered() || (is_established && to.counter() == 0) => {
            LearnerSyncPlan::Snap
        }
        plan => plan,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zab::recent_log::LogEntry;
    use bytes::Bytes;

    /// Returns a window with base 2:5 and entries 2:6, 2:7, 4:1 and 4:2.
    fn log() -> InMemoryTxnLogTail {
        let entries = [(2, 6), (2, 7), (4, 1), (4, 2)];
        let entries =
            entries.map(|(epoch, counter)| LogEntry { zxid: Zxid::new(epoch, counter), payload: Bytes::new() });
        InMemoryTxnLogTail::new(Zxid::new(2, 5), entries.into(), 10, 1000)
    }

    fn plan_for(epoch: u32, counter: u32) -> LearnerSyncPlan {
        plan(&log(), Zxid::new(epoch, counter))
    }

    #[test]
    fn learner_within_the_window_gets_diff() {
        for (epoch, counter) in [(2, 5), (2, 6), (4, 1), (4, 2)] {
            assert_eq!(plan_for(epoch, counter), LearnerSyncPlan::Diff { from: Zxid::new(epoch, counter) });
        }
    }

    #[test]
    fn learner_ahead_of_the_leader_gets_trunc() {
        assert_eq!(plan_for(4, 3), LearnerSyncPlan::Trunc { to: Zxid::new(4, 2) });
    }

    #[test]
    fn uncommitted_proposals_of_an_old_leader_are_truncated() {
        assert_eq!(plan_for(2, 9), LearnerSyncPlan::Trunc { to: Zxid::new(2, 7) });
    }

    #[test]
    fn epoch_without_commits_is_truncated_entirely() {
        assert_eq!(plan_for(3, 4), LearnerSyncPlan::Trunc { to: Zxid::new(2, 7) });
        assert_eq!(plan_for(5, 1), LearnerSyncPlan::Trunc { to: Zxid::new(4, 2) });
    }

    #[test]
    fn a_learner_behind_the_window_gets_a_snapshot() {
        assert_eq!(plan_for(2, 4), LearnerSyncPlan::Snap);
        assert_eq!(plan_for(1, 9), LearnerSyncPlan::Snap);
        assert_eq!(plan_for(0, 0), LearnerSyncPlan::Snap);
    }

    #[test]
    fn learner_at_the_start_of_an_epoch_gets_diff() {
        assert_eq!(plan_for(4, 0), LearnerSyncPlan::Diff { from: Zxid::new(2, 7) });
        assert_eq!(plan_for(3, 0), LearnerSyncPlan::Diff { from: Zxid::new(2, 7) });
        assert_eq!(plan_for(5, 0), LearnerSyncPlan::Snap, "matches ZooKeeper");
    }
}
