//! Detects servers that do not belong to one ensemble.

use menagerie_core::inspect::activity::MemberClientAddresses;

use super::{MemberStatus, STANDALONE};

/// The advice for every conflict.
pub(crate) const CONFLICT_ADVICE: &str =
    "Check the addresses, then compare myid and the server.N lines of these servers. Their data may have diverged.";

/// Returns the differences between members that a leader change or a reconfig can also cause for a short time.
pub(super) fn suspected(members: &[MemberStatus]) -> Vec<String> {
    serving_pairs(members).filter_map(|(a, b)| disagreement(&members[a], &members[b])).collect()
}

/// Sets the conflict of both members of each pair that cannot be in one ensemble, or has a `confirmed` disagreement.
pub(super) fn mark(members: &mut [MemberStatus], confirmed: &[String]) {
    let pairs: Vec<(usize, usize)> = serving_pairs(members).collect();
    for (a, b) in pairs {
        let conflict = contradiction(&members[a], &members[b])
            .or_else(|| disagreement(&members[a], &members[b]).filter(|it| confirmed.contains(it)));
        for index in [a, b] {
            if members[index].conflict.is_none() {
                members[index].conflict.clone_from(&conflict);
            }
        }
    }
}

/// Returns the conflicts of `members`, without repetitions.
pub(crate) fn conflicts(members: &[MemberStatus]) -> Vec<&str> {
    let mut all: Vec<&str> = members.iter().filter_map(|member| member.conflict.as_deref()).collect();
    all.sort_unstable();
    all.dedup();
    all
}

/// Returns whether the reports prove that `a` and `b` are two servers, and not two addresses of one.
pub(super) fn are_distinct(a: &MemberStatus, b: &MemberStatus) -> bool {
    let instance = |member: &MemberStatus| member.report.as_ref().and_then(|report| report.instance);
    instance(a).zip(instance(b)).is_some_and(|(a, b)| a != b)
}

fn serving_pairs(members: &[MemberStatus]) -> impl Iterator<Item = (usize, usize)> {
    let pairs = (0..members.len()).flat_map(|b| (0..b).map(move |a| (a, b)));
    pairs.filter(move |&(a, b)| members[a].is_serving() && members[b].is_serving())
}

/// Returns why `a` and `b` cannot belong to the same ensemble, or `None` if they can.
fn contradiction(a: &MemberStatus, b: &MemberStatus) -> Option<String> {
    let (a, b) = if a.role == STANDALONE { (a, b) } else { (b, a) };
    if a.role == STANDALONE && (b.role != STANDALONE || are_distinct(a, b)) {
        return Some(format!("{} is standalone, so it shares no data with {}.", a.name(), b.name()));
    }
    let id = a.id.filter(|_| a.id == b.id && are_distinct(a, b))?;
    Some(format!("{} and {} are different servers, but both have the id {id}.", b.name(), a.name()))
}

/// Describes how two members disagree about their leader or their voters.
fn disagreement(a: &MemberStatus, b: &MemberStatus) -> Option<String> {
    let (first, second) = (leader(a)?, leader(b)?);
    if first != second {
        return Some(format!("{} has the leader {first}, but {} has the leader {second}.", a.name(), b.name()));
    }
    // While a rolling restart adds or removes a member, the voters differ, but one of any two servers lists the other.
    let (of_a, of_b) = (voters_without(a, b)?, voters_without(b, a)?);
    (of_a != of_b).then(|| format!("{} has the voters {of_a:?}, but {} has the voters {of_b:?}.", a.name(), b.name()))
}

/// Returns the leader of a member on which a session was opened. `srvr` alone may come from a deposed leader.
///
/// ZooKeeper gives its id and its role on two connections, which a load balancer may send to different members.
fn leader(member: &MemberStatus) -> Option<i64> {
    match &member.report {
        Some(report) => report.leader,
        None => member.id.filter(|_| member.role == "leader" && member.has_listed_address),
    }
}

/// Returns the voters that `member` lists, or `None` if its list is unknown or includes `other`.
fn voters_without(member: &MemberStatus, other: &MemberStatus) -> Option<Vec<i64>> {
    let listed: &[MemberClientAddresses] = &member.report.as_ref()?.members;
    let excludes_other = !listed.is_empty() && listed.iter().all(|it| Some(it.id) != other.id);
    excludes_other.then(|| listed.iter().filter(|it| !it.is_observer).map(|it| it.id).collect())
}

#[cfg(test)]
mod tests {
    use menagerie_core::inspect::activity::MemberReport;

    use super::*;

    fn follower(id: i64, leader: i64, voters: &[i64]) -> MemberStatus {
        MemberStatus::from_report(MemberReport {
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
            assert!(conflicts(&members).is_empty());
            let confirmed = suspected(&members);
            mark(&mut members, &confirmed);
            assert_eq!(conflicts(&members), expected.as_slice());
        }
    }

    /// Regression test: a load balancer sent the session to ZooKeeper's member 2 and `srvr` to the leader, so member 2
    /// was taken for a second leader.
    #[test]
    fn zookeeper_behind_a_load_balancer_is_not_a_second_leader() {
        let balanced = MemberStatus { id: Some(2), role: "leader".to_owned(), ..MemberStatus::default() };
        assert!(suspected(&[follower(1, 3, &[1, 2, 3]), balanced]).is_empty());
    }
}
