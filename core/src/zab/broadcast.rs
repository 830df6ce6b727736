//! Tracks one leader's outstanding proposals and their acknowledgements, and decides which proposal commits next.
//! Independent of connections and payloads.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::quorum::RequiredQuorums;
use super::{DiskWriteSeq, ServerId};
use crate::wire::Zxid;

/// An uncommitted proposal.
#[derive(Debug)]
struct OutstandingProposal {
    zxid: Zxid,
    /// The quorums that must acknowledge this proposal. Set when it is proposed, and replaced if a reconfiguration
    /// commits before it.
    quorums: Arc<RequiredQuorums>,
}

/// A leader's outstanding proposals and the highest zxid acknowledged by each member.
#[derive(Debug)]
pub(super) struct ProposalTracker {
    last_proposed: Zxid,
    outstanding: VecDeque<OutstandingProposal>,
    acked: BTreeMap<ServerId, Zxid>,
    /// Proposals that are not yet durable on the leader's own disk, oldest first.
    unpersisted: VecDeque<(DiskWriteSeq, Zxid)>,
}

impl ProposalTracker {
    /// Creates a tracker whose first proposal follows `last`.
    pub(super) fn new(last: Zxid) -> Self {
        ProposalTracker {
            last_proposed: last,
            outstanding: VecDeque::new(),
            acked: BTreeMap::new(),
            unpersisted: VecDeque::new(),
        }
    }

    pub(super) fn last_proposed(&self) -> Zxid {
        self.last_proposed
    }

    pub(super) fn outstanding(&self) -> usize {
        self.outstanding.len()
    }

    /// Records the next proposal. `seq` identifies its write to the leader's own log.
    pub(super) fn propose(&mut self, zxid: Zxid, seq: DiskWriteSeq, quorums: Arc<RequiredQuorums>) {
        debug_assert_eq!(zxid, self.last_proposed.next());
        self.last_proposed = zxid;
        self.outstanding.push_back(OutstandingProposal { zxid, quorums });
        self.unpersisted.push_back((seq, zxid));
    }

    /// Returns the newest proposal that is durable on the leader's disk, or `None` if unchanged since the last call.
    pub(super) fn persisted(&mut self, is_persisted: impl Fn(DiskWriteSeq) -> bool) -> Option<Zxid> {
        let mut newest = None;
        while let Some((_, zxid)) = self.unpersisted.pop_front_if(|(seq, _)| is_persisted(*seq)) {
            newest = Some(zxid);
        }
        newest
    }

    /// Records that `member` has made every proposal up to `zxid` durable.
    pub(super) fn ack(&mut self, member: ServerId, zxid: Zxid) {
        let acked = self.acked.entry(member).or_default();
        *acked = zxid.max(*acked);
    }

    /// Forgets all acknowledgements of `member` if it has acknowledged a zxid after `last`, where its log now ends.
    /// Returns whether they were forgotten.
    pub(super) fn withdraw_acks_after(&mut self, member: ServerId, last: Zxid) -> bool {
        self.acked.get(&member).is_some_and(|acked| *acked > last) && self.acked.remove(&member).is_some()
    }

    /// Makes all outstanding proposals require `quorums`. Called when a new configuration becomes active.
    pub(super) fn set_quorums(&mut self, quorums: &Arc<RequiredQuorums>) {
        for proposal in &mut self.outstanding {
            proposal.quorums = quorums.clone();
        }
    }

    /// Returns the highest zxid that `member` has acknowledged.
    pub(super) fn acked(&self, member: ServerId) -> Zxid {
        self.acked.get(&member).copied().unwrap_or_default()
    }

    /// Removes and returns the oldest outstanding proposal if a quorum has acknowledged it. Commits are strictly in
    /// order.
    pub(super) fn take_committed(&mut self) -> Option<Zxid> {
        let acked = &self.acked;
        let has = |zxid: Zxid| move |id: ServerId| acked.get(&id).is_some_and(|acked| *acked >= zxid);
        let oldest = self.outstanding.pop_front_if(|oldest| oldest.quorums.are_met(has(oldest.zxid)))?;
        Some(oldest.zxid)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::quorum::QuorumVerifier;
    use super::*;

    fn at(counter: u32) -> Zxid {
        Zxid::new(3, counter)
    }

    fn three() -> Arc<RequiredQuorums> {
        Arc::new(RequiredQuorums::single(QuorumVerifier::majority(BTreeSet::from([1, 2, 3]))))
    }

    #[test]
    fn nothing_is_committed_without_a_quorum() {
        let mut tracker = ProposalTracker::new(at(0));
        tracker.propose(at(1), 1, three());
        tracker.propose(at(2), 2, three());
        tracker.ack(1, at(2));
        tracker.ack(9, at(2));
        assert_eq!(tracker.take_committed(), None, "one of three voters plus a non-member is not a quorum");
        tracker.ack(2, at(1));
        assert_eq!(tracker.take_committed(), Some(at(1)));
        assert_eq!(tracker.take_committed(), None);
        tracker.ack(3, at(2));
        assert_eq!(tracker.take_committed(), Some(at(2)));
        assert_eq!(tracker.outstanding(), 0);
    }

    #[test]
    fn proposals_commit_in_order() {
        let mut tracker = ProposalTracker::new(at(0));
        let both = RequiredQuorums::joint(
            QuorumVerifier::majority(BTreeSet::from([1, 2, 3])),
            QuorumVerifier::majority(BTreeSet::from([4])),
        );
        tracker.propose(at(1), 1, Arc::new(both));
        tracker.propose(at(2), 2, three());
        for member in [1, 2, 3] {
            tracker.ack(member, at(2));
        }
        assert_eq!(tracker.take_committed(), None, "the new configuration has not acknowledged the first proposal");
        tracker.ack(4, at(1));
        assert_eq!((tracker.take_committed(), tracker.take_committed()), (Some(at(1)), Some(at(2))));
    }

    #[test]
    fn single_member_commits_once_durable() {
        let mut tracker = ProposalTracker::new(Zxid(7));
        tracker.propose(Zxid(8), 1, Arc::new(RequiredQuorums::single(QuorumVerifier::majority(BTreeSet::from([1])))));
        assert_eq!((tracker.persisted(|_| false), tracker.take_committed()), (None, None));
        assert_eq!(tracker.persisted(|seq| seq <= 1), Some(Zxid(8)));
        tracker.ack(1, Zxid(8));
        assert_eq!(tracker.take_committed(), Some(Zxid(8)));
    }
}
