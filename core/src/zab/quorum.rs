//! Quorum rules: majorities, weighted groups, and joint quorums during a reconfiguration. Zab's safety depends on any
//! two quorums of one configuration sharing a member.

use std::collections::{BTreeMap, BTreeSet};

use super::ServerId;
use crate::wire::ensemble::{EnsembleConfig, MemberVotingRole};

/// The quorum rule of one configuration, like ZooKeeper's `QuorumVerifier`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumVerifier {
    /// Sorted by id. Every ACK iterates over the voters, which is faster for a vector than for a set.
    voters: Vec<ServerId>,
    /// The voters' weights in each group, or `None` for a simple majority.
    groups: Option<Vec<BTreeMap<ServerId, i64>>>,
}

impl QuorumVerifier {
    /// Creates a simple majority rule over `voters`.
    pub fn majority(voters: BTreeSet<ServerId>) -> Self {
        QuorumVerifier { voters: Vec::from_iter(voters), groups: None }
    }

    /// Creates the rule that `ensemble` defines. With groups, a voter outside every group has no weight, and negative
    /// weights count as 0.
    pub fn of(ensemble: &EnsembleConfig) -> Self {
        let participants = ensemble.members.iter().filter(|(_, member)| member.role == MemberVotingRole::Participant);
        let voters: Vec<ServerId> = participants.map(|(id, _)| *id).collect();
        let groups = ensemble.hierarchy.as_ref().map(|hierarchy| {
            let weight = |id: &ServerId| (*id, hierarchy.weights.get(id).copied().unwrap_or(1).max(0));
            hierarchy
                .groups
                .values()
                .map(|ids| ids.iter().filter(|id| voters.contains(id)).map(weight).collect())
                .collect()
        });
        QuorumVerifier { voters, groups }
    }

    /// Returns all voters in id order, including any with zero weight.
    pub fn voters(&self) -> &[ServerId] {
        &self.voters
    }

    /// Returns whether the member may lead, which requires a vote with non-zero weight.
    pub fn may_lead(&self, id: ServerId) -> bool {
        let has_weight = |group: &BTreeMap<ServerId, i64>| group.get(&id).is_some_and(|weight| *weight > 0);
        self.voters.contains(&id) && self.groups.as_ref().is_none_or(|groups| groups.iter().any(has_weight))
    }

    /// Returns whether the members for which `has` is true form a quorum.
    pub fn is_met(&self, has: impl Fn(ServerId) -> bool) -> bool {
        match &self.groups {
            None => self.voters.iter().filter(|id| has(**id)).count() > self.voters.len() / 2,
            Some(groups) => {
                // Sum in `i128`, because two large weights overflow `i64`.
                let total = |group: &BTreeMap<ServerId, i64>| group.values().copied().map(i128::from).sum::<i128>();
                let has_majority = |group: &&BTreeMap<ServerId, i64>| {
                    let present = group.iter().filter(|(id, _)| has(**id));
                    let weight: i128 = present.map(|(_, weight)| i128::from(*weight)).sum();
                    weight > total(group) / 2
                };
                let weighted_groups = groups.iter().filter(|group| total(group) > 0).count();
                groups.iter().filter(has_majority).count() > weighted_groups / 2
            }
        }
    }
}

/// The quorums that a decision requires: that of the active configuration, plus that of the pending one during a
/// reconfiguration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequiredQuorums {
    current: QuorumVerifier,
    next: Option<QuorumVerifier>,
}

impl RequiredQuorums {
    /// Requires a quorum of a single configuration.
    pub fn single(current: QuorumVerifier) -> Self {
        RequiredQuorums { current, next: None }
    }

    /// Requires a joint quorum: a quorum of each configuration.
    pub fn joint(current: QuorumVerifier, next: QuorumVerifier) -> Self {
        RequiredQuorums { current, next: Some(next) }
    }

    /// Returns whether the members for which `has` is true form a quorum in every configuration.
    pub fn are_met(&self, has: impl Fn(ServerId) -> bool) -> bool {
        self.each().all(|quorum| quorum.is_met(&has))
    }

    /// Returns whether the members for which `has` is true form a quorum in the active configuration, ignoring the
    /// pending one.
    pub fn is_active_met(&self, has: impl Fn(ServerId) -> bool) -> bool {
        self.current.is_met(has)
    }

    /// Returns whether the member votes in either configuration.
    pub fn is_voter(&self, id: ServerId) -> bool {
        self.each().any(|quorum| quorum.voters.contains(&id))
    }

    /// Returns whether the member may lead in either configuration.
    pub fn may_lead(&self, id: ServerId) -> bool {
        self.each().any(|quorum| quorum.may_lead(id))
    }

    /// Returns some member that may lead in the active configuration.
    pub fn any_active_candidate(&self) -> Option<ServerId> {
        self.current.voters.iter().copied().find(|id| self.current.may_lead(*id))
    }

    /// Returns the voters of both configurations.
    pub fn voters(&self) -> BTreeSet<ServerId> {
        self.each().flat_map(|quorum| quorum.voters.iter().copied()).collect()
    }

    fn each(&self) -> impl Iterator<Item = &QuorumVerifier> {
        std::iter::once(&self.current).chain(&self.next)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests may panic")]
    use super::*;
    use proptest::prelude::*;

    fn met(quorum: &QuorumVerifier, ids: &[ServerId]) -> bool {
        quorum.is_met(|id| ids.contains(&id))
    }

    fn ensemble(text: &str) -> EnsembleConfig {
        text.parse().unwrap()
    }

    #[test]
    fn a_majority_is_more_than_half_of_the_voters() {
        let text = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2\nserver.5=e:1:2:observer";
        let four = QuorumVerifier::of(&ensemble(text));
        assert!(!met(&four, &[1, 2]), "two of four are not more than half");
        assert!(met(&four, &[1, 2, 4]));
        assert!(!met(&four, &[1, 2, 5, 9]), "observers and non-members do not count");
        assert!(!met(&QuorumVerifier::majority(BTreeSet::new()), &[]), "an empty configuration has no quorum");
    }

    #[test]
    fn hierarchical_quorum_needs_a_weight_majority_in_a_majority_of_groups() {
        let servers: Vec<String> = (1..=9).map(|id| format!("server.{id}=h:1:2")).collect();
        let text = servers.join("\n") + "\ngroup.1=1:2:3\ngroup.2=4:5:6\ngroup.3=7:8:9\nweight.4=3\nweight.9=0";
        let quorum = QuorumVerifier::of(&ensemble(&text));
        assert!(met(&quorum, &[1, 2, 7, 8]));
        assert!(met(&quorum, &[1, 2, 4]), "4 weighs more than 5 and 6 together");
        assert!(!met(&quorum, &[1, 2, 5, 6]), "group 2 has no majority without server 4");
        assert!(!met(&quorum, &[1, 2, 3, 7, 9]), "1 of 2 is half, and 9 weighs nothing");
        assert!(quorum.may_lead(7) && !quorum.may_lead(9), "a zero-weight voter never leads");
    }

    #[test]
    fn the_largest_weights_are_summed_without_overflow() {
        let max = i64::MAX;
        let text =
            format!("server.1=h:1:2\nserver.2=h:1:2\nserver.3=h:1:2\ngroup.1=1:2:3\nweight.1={max}\nweight.2={max}");
        let quorum = QuorumVerifier::of(&ensemble(&text));
        assert!(met(&quorum, &[1, 2]) && met(&quorum, &[1, 3]) && !met(&quorum, &[1]) && !met(&quorum, &[3]));
    }

    #[test]
    fn joint_quorum_needs_both_configurations() {
        let old = QuorumVerifier::majority(BTreeSet::from([1, 2, 3]));
        let both = RequiredQuorums::joint(old, QuorumVerifier::majority(BTreeSet::from([3, 4, 5])));
        assert!(!both.are_met(|id| id <= 3));
        assert!(!both.are_met(|id| id >= 3));
        assert!(both.are_met(|id| id >= 2 && id != 5));
        assert_eq!(both.voters(), BTreeSet::from([1, 2, 3, 4, 5]));
    }

    proptest! {
        #[test]
        fn any_two_quorums_share_a_member(
            groups in prop::collection::vec(prop::collection::vec(0i64..4, 1..4), 1..4),
            hierarchical: bool, one: u16, two: u16,
        ) {
            let weights: Vec<(usize, i64)> =
                groups.iter().enumerate().flat_map(|(g, w)| w.iter().map(move |w| (g, *w))).collect();
            let mut quorum = QuorumVerifier::majority((0..weights.len() as i64).collect());
            if hierarchical {
                let mut of_group = vec![BTreeMap::new(); groups.len()];
                for (id, (group, weight)) in weights.iter().enumerate() {
                    of_group[*group].insert(id as i64, *weight);
                }
                quorum.groups = Some(of_group);
            }
            let sets = [one, two].map(|bits| move |id: ServerId| bits >> id & 1 == 1);
            if quorum.is_met(sets[0]) && quorum.is_met(sets[1]) {
                prop_assert!((0..weights.len() as i64).any(|id| sets[0](id) && sets[1](id)));
            }
        }
    }
}
