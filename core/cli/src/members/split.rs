//! Detects servers that do not belong to one ensemble.

use menagerie_core::inspect::split::SplitBrainCheckServerInfo;

use super::PolledMemberStatus;

/// Returns the differences between members that a leader change or a reconfig can also cause for a short time.
pub(super) fn suspected(members: &[PolledMemberStatus]) -> Vec<String> {
    serving_pairs(members).filter_map(|(a, b)| compared(&members[a]).disagreement(&compared(&members[b]))).collect()
}

/// Sets the conflict of both members of each pair that cannot be in one ensemble, or has a `confirmed` disagreement.
pub(super) fn mark(members: &mut [PolledMemberStatus], confirmed: &[String]) {
    let pairs: Vec<(usize, usize)> = serving_pairs(members).collect();
    for (a, b) in pairs {
        let (first, second) = (compared(&members[a]), compared(&members[b]));
        let conflict =
            first.contradiction(&second).or_else(|| first.disagreement(&second).filter(|it| confirmed.contains(it)));
        for index in [a, b] {
            if members[index].conflict.is_none() {
                members[index].conflict.clone_from(&conflict);
            }
        }
    }
}

/// Returns the distinct messages that explain why some of `members` are not in the same ensemble.
pub(crate) fn conflicts(members: &[PolledMemberStatus]) -> Vec<&str> {
    let mut all: Vec<&str> = members.iter().filter_map(|member| member.conflict.as_deref()).collect();
    all.sort_unstable();
    all.dedup();
    all
}

/// Returns whether the reports prove that `a` and `b` are two servers, and not two addresses of one.
pub(super) fn are_distinct(a: &PolledMemberStatus, b: &PolledMemberStatus) -> bool {
    compared(a).is_distinct_from(&compared(b))
}

fn serving_pairs(members: &[PolledMemberStatus]) -> impl Iterator<Item = (usize, usize)> {
    let pairs = (0..members.len()).flat_map(|b| (0..b).map(move |a| (a, b)));
    pairs.filter(move |&(a, b)| members[a].is_serving() && members[b].is_serving())
}

fn compared(member: &PolledMemberStatus) -> SplitBrainCheckServerInfo<'_> {
    SplitBrainCheckServerInfo {
        name: member.name(),
        id: member.id,
        role: &member.role,
        report: member.report.as_ref(),
        members: &member.listed_members,
        has_listed_address: member.has_listed_address,
    }
}

#[cfg(test)]
mod tests {
    use menagerie_core::inspect::activity::{MemberClientAddresses, MemberReport};

    use super::*;

    fn follower(id: i64, leader: i64, voters: &[i64]) -> PolledMemberStatus {
        PolledMemberStatus::from_report(MemberReport {
            id: Some(id),
            role: "follower".to_owned(),
            leader: Some(leader),
            members: voters
                .iter()
                .map(|&id| MemberClientAddresses { id, ..MemberClientAddresses::default() })
                .collect(),
            ..MemberReport::default()
        })
    }

    #[test]
    fn different_leaders_or_voters_are_a_conflict_only_once_confirmed() {
        for (other, expected) in [
            (follower(2, 3, &[1, 2, 3]), None),
            (follower(4, 3, &[1, 2, 3, 4]), None),
            (follower(4, 3, &[]), None),
            (follower(2, 1, &[1, 2, 3]), Some("member 1 has the leader 3, but member 2 has the leader 1.")),
            (
                follower(4, 3, &[3, 4, 5]),
                Some("member 1 has the voters [1, 2, 3], but member 4 has the voters [3, 4, 5]."),
            ),
        ] {
            let mut members = [follower(1, 3, &[1, 2, 3]), other];
            mark(&mut members, &[]);
            assert_eq!(conflicts(&members), Vec::<&str>::new());
            let confirmed = suspected(&members);
            mark(&mut members, &confirmed);
            assert_eq!(conflicts(&members), expected.as_slice());
        }
    }

    /// Regression test: a load balancer sent the session to ZooKeeper's member 2 and `srvr` to the leader, so member 2
    /// was taken for a second leader.
    #[test]
    fn zookeeper_behind_a_load_balancer_is_not_a_second_leader() {
        let balanced = PolledMemberStatus { id: Some(2), role: "leader".to_owned(), ..PolledMemberStatus::default() };
        assert_eq!(suspected(&[follower(1, 3, &[1, 2, 3]), balanced]), Vec::<String>::new());
    }

    /// Regression test: the voters of ZooKeeper servers were not compared, so two followers of different ensembles
    /// passed as one healthy ensemble.
    #[test]
    fn voters_of_zookeeper_followers_are_compared() {
        let zookeeper = |id, voters: &[i64]| PolledMemberStatus { report: None, ..follower(id, 0, voters) };
        assert_eq!(suspected(&[zookeeper(1, &[1, 2, 3]), zookeeper(4, &[4, 5, 6])]).len(), 1);
        assert_eq!(suspected(&[zookeeper(1, &[1, 2, 3]), zookeeper(4, &[1, 2, 3, 4])]), Vec::<String>::new());
        let read_only = PolledMemberStatus { role: "read-only".to_owned(), ..zookeeper(1, &[1, 2, 3]) };
        assert_eq!(suspected(&[read_only, zookeeper(4, &[4, 5, 6])]), Vec::<String>::new());
        let unidentified = |voters| PolledMemberStatus { id: None, ..zookeeper(0, voters) };
        assert_eq!(suspected(&[unidentified(&[1, 2, 3]), unidentified(&[1, 2, 3, 4])]), Vec::<String>::new());
    }
}
