//! Decides which member is wrong when trees differ, and keeps the evidence about this member's tree between roles.
//!
//! The digest in a transaction is only the leader's prediction, so a mismatch does not show which tree is wrong. The
//! leader therefore collects the digests of the actual trees at one zxid (see `leader::digests`). The rules are:
//!
//! - A member discards its tree only if a quorum agrees on another tree. The leader has one vote like any member.
//! - Any single tree may be corrupt, so two voters must agree even if a weight makes one of them a quorum.
//! - A tree that came from a leader's snapshot repeats that leader's errors. It counts towards no quorum until a quorum
//!   without it, or the whole ensemble, has confirmed it.
//! - A leader whose tree is disputed or outvoted sends no snapshot, because that could overwrite the correct tree.
//! - A ZooKeeper member reports no digest, so it counts like a member that is down.

use std::collections::{BTreeMap, BTreeSet};

use super::ServerId;
use super::quorum::RequiredQuorums;
use crate::wire::quorum::{MemberTreeDigest, TreeDigestVerdict};

/// The results of digest checks so far, which indicate whether this member's tree is correct.
#[derive(Debug, Default)]
pub(super) struct DigestCheckState {
    /// Whether the tree comes from a leader's snapshot and has not been confirmed since.
    pub(super) is_copy: bool,
    /// Whether the tree failed to match a transaction's digest and has not been compared since.
    pub(super) is_suspect: bool,
    /// Whether a quorum has agreed on another tree than this one.
    pub(super) is_outvoted: bool,
    /// The members whose trees differed from this one without a quorum for either.
    pub(super) disputes: BTreeSet<ServerId>,
}

impl DigestCheckState {
    /// Clears the doubts about this member's tree that `verdict`, the result of a digest comparison, resolves.
    pub(super) fn record(&mut self, verdict: TreeDigestVerdict) {
        self.is_suspect &= verdict == TreeDigestVerdict::NotCompared;
        self.is_copy &= verdict != TreeDigestVerdict::Confirmed;
        if matches!(verdict, TreeDigestVerdict::Confirmed | TreeDigestVerdict::Outvoted) {
            self.is_outvoted = verdict == TreeDigestVerdict::Outvoted;
            self.disputes.clear();
        }
    }

    /// Records whether the tree of member `other` differs from this one.
    pub(super) fn set_disputed(&mut self, other: ServerId, differs: bool) {
        if differs {
            self.disputes.insert(other);
        } else {
            self.disputes.remove(&other);
        }
    }
}

/// Returns the digest that a quorum has reported, if any. One voter suffices only if there is no other voter.
///
/// A tree loaded from a leader's snapshot repeats that leader's errors. Until its digest has won a comparison, its vote
/// counts only if every voter has reported and all reports agree. `is_complete` means that no more votes will arrive.
pub(super) fn quorum_digest(
    votes: &BTreeMap<ServerId, MemberTreeDigest>,
    quorums: &RequiredQuorums,
    is_complete: bool,
) -> Option<u64> {
    let digests: BTreeSet<u64> = votes.values().filter_map(|vote| vote.digest).collect();
    let voters = quorums.voters();
    // A tree copied from a leader's snapshot normally does not count, because it could help a corrupt leader to outvote
    // a correct tree. That cannot happen if all voters agree. Without this exception, no digest could ever win in an
    // ensemble in which a majority holds such copies.
    let has_voted = |id: &ServerId| votes.get(id).is_some_and(|vote| vote.digest.is_some());
    let is_unanimous = is_complete && digests.len() == 1 && voters.iter().all(has_voted);
    digests.into_iter().find(|digest| {
        let supports = |id| votes.get(&id).is_some_and(|vote| vote.digest == Some(*digest) && !vote.is_copy);
        let supporters = voters.iter().filter(|id| supports(**id)).count();
        is_unanimous || (quorums.are_met(supports) && supporters >= voters.len().min(2))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zab::QuorumVerifier;

    /// Returns the digest that wins the comparison. `reports` has one character per member, starting with id 1: a
    /// letter is a digest, and `-` is no report. Upper case marks a tree that is an unconfirmed copy of a leader's.
    /// The first `voters` members vote.
    fn winner(voters: i64, reports: &str) -> Option<char> {
        winner_under(QuorumVerifier::majority((1..=voters).collect()), reports)
    }

    fn winner_under(quorum: QuorumVerifier, reports: &str) -> Option<char> {
        let vote = |report: u8| MemberTreeDigest {
            digest: Some(report.to_ascii_lowercase().into()),
            is_copy: report.is_ascii_uppercase(),
        };
        let reports = (1..).zip(reports.bytes()).filter(|(_, report)| *report != b'-');
        let votes = reports.map(|(id, report)| (id, vote(report))).collect();
        quorum_digest(&votes, &RequiredQuorums::single(quorum), true).map(|digest| char::from(digest as u8))
    }

    #[test]
    fn only_a_quorum_of_voters_decides() {
        assert_eq!([winner(3, "aab"), winner(3, "abb"), winner(5, "ab-bb")], [Some('a'), Some('b'), Some('b')]);
        assert_eq!([winner(3, "ab-"), winner(3, "abc"), winner(5, "abb--"), winner(4, "aabb")], [None; 4]);
        assert_eq!(winner(3, "ab-bb"), None, "observers have no vote");
    }

    /// Regression test: a corrupt member whose weight made it a quorum outvoted all correct members.
    #[test]
    fn heavy_member_needs_a_second_tree_to_outvote_others() -> Result<(), String> {
        let ensemble = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\ngroup.1=1:2:3\nweight.1=3".parse()?;
        let weighted_winner = |reports| winner_under(QuorumVerifier::of(&ensemble), reports);
        assert_eq!(["abb", "ab-", "aA-", "aAb"].map(weighted_winner), [None; 4]);
        assert_eq!(["aab", "aAA"].map(weighted_winner), [Some('a'); 2]);
        assert_eq!(winner(1, "ab"), Some('a'), "the only voter outvotes an observer");
        Ok(())
    }

    #[test]
    fn a_copy_counts_only_if_the_whole_ensemble_agrees() {
        assert_eq!([winner(3, "aAb"), winner(3, "aA-"), winner(3, "aAAb")], [None; 3]);
        assert_eq!([winner(3, "aAA"), winner(3, "aaB")], [Some('a'); 2]);
    }
}
