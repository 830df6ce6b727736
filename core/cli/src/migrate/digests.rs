//! Compares the tree digests that servers record at every 128th zxid.

use std::collections::BTreeMap;

use super::survey::EnsembleSurvey;

/// The result of comparing the digest histories of two servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemberDigestsComparison {
    /// Number of zxids for which both servers have a digest.
    pub(super) common: usize,
    /// The last common zxid, if the digests differ there.
    ///
    /// Earlier differences are ignored. A member that received a fuzzy snapshot is ahead of the snapshot's zxid, and
    /// converges as it applies the following transactions.
    pub(super) differs_at: Option<u64>,
}

/// Compares two digest histories, each a map from zxid to digest.
pub(super) fn compare(left: &BTreeMap<u64, u64>, right: &BTreeMap<u64, u64>) -> MemberDigestsComparison {
    let both = left.iter().filter_map(|(zxid, digest)| Some((*zxid, *digest, *right.get(zxid)?)));
    let (mut common, mut differs_at) = (0, None);
    for (zxid, left, right) in both {
        common += 1;
        differs_at = (left != right).then_some(zxid);
    }
    MemberDigestsComparison { common, differs_at }
}

/// Returns `(id, other_id, zxid)` for each pair of members whose trees differ.
pub(super) fn disagreements(survey: &EnsembleSurvey) -> Vec<(i64, i64, u64)> {
    let known = survey.members.iter().filter_map(|(id, member)| Some((*id, member.info()?.comparable_digests()?)));
    let known: Vec<_> = known.collect();
    let mut found = Vec::new();
    for (index, (id, digests)) in known.iter().enumerate() {
        for (other, others) in known.iter().skip(index + 1) {
            found.extend(compare(digests, others).differs_at.map(|zxid| (*id, *other, zxid)));
        }
    }
    found
}

/// Returns the number of zxids at which member `id` can be compared with the leader. If `id` is the leader, uses the
/// member with which it has the most zxids in common. Returns `None` if either side has no comparable digests.
pub(super) fn compared_at(survey: &EnsembleSurvey, id: i64, leader: i64) -> Option<usize> {
    let digests = |id: &i64| survey.members.get(id)?.info()?.comparable_digests();
    let own = digests(&id)?;
    let others = survey.members.keys().filter(|other| **other != id && (id == leader || **other == leader));
    others.filter_map(digests).map(|theirs| compare(own, theirs).common).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_common_zxids_are_compared() {
        let tree = |pairs: &[(u64, u64)]| pairs.iter().copied().collect::<BTreeMap<_, _>>();
        let left = tree(&[(128, 1), (256, 2), (384, 3)]);
        for (right, common, differs_at) in [
            (&[(256, 2), (512, 9)][..], 1, None),
            (&[(256, 3), (384, 4)], 2, Some(384)),
            (&[(256, 3), (384, 3)], 2, None),
            (&[], 0, None),
        ] {
            assert_eq!(compare(&left, &tree(right)), MemberDigestsComparison { common, differs_at }, "{right:?}");
        }
    }
}
