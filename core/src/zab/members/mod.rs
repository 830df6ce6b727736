//! Dynamic reconfiguration in Zab: the active and the pending configuration. Validating clients' reconfig requests is
//! the replica's job.
//!
//! A new configuration arrives as a transaction and is pending from the moment it is logged. While it is pending, every
//! decision needs a quorum of both configurations (a joint quorum). Once committed, it is the only active
//! configuration. A leader proposes a reconfiguration only after the previous one is active, so a second one in the log
//! implies that the first is committed.

mod leading;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::ServerId;
use super::quorum::{QuorumVerifier, RequiredQuorums};
use crate::wire::Zxid;
use crate::wire::ensemble::{EnsembleConfig, MemberVotingRole};

/// The election rounds in which a server is a candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CandidateEligibility {
    /// Never a candidate; follows the leader that the others elect.
    Never,
    /// A candidate in every second round.
    AlternateRounds,
    /// A candidate in every round.
    Always,
}

/// A member's active ensemble configuration, the pending one during a reconfiguration, and their quorums.
#[derive(Debug)]
pub(super) struct EnsembleMembership {
    me: ServerId,
    current: EnsembleConfig,
    next: Option<EnsembleConfig>,
    quorums: Arc<RequiredQuorums>,
    /// The version of the last configuration reported to the caller as active.
    reported_version: i64,
    /// Whether a configuration was activated since the member's role was last checked.
    changed: bool,
    /// The servers that may need to be contacted, whether up or down, as last reported in `ZabOutput::Reachable`. Kept
    /// so that only changes are reported.
    reachable: EnsembleConfig,
}

impl EnsembleMembership {
    /// Creates the membership state of server `me`, with `current` as the active configuration.
    pub(super) fn new(me: ServerId, current: EnsembleConfig) -> Self {
        let quorums = Arc::new(RequiredQuorums::single(QuorumVerifier::of(&current)));
        EnsembleMembership {
            me,
            reported_version: current.version,
            changed: false,
            reachable: current.clone(),
            current,
            next: None,
            quorums,
        }
    }

    /// Creates the membership state of a standalone server.
    pub(super) fn standalone(me: ServerId) -> Self {
        let quorums = Arc::new(RequiredQuorums::single(QuorumVerifier::majority(BTreeSet::from([me]))));
        EnsembleMembership { quorums, ..EnsembleMembership::new(me, EnsembleConfig::default()) }
    }

    /// Returns the quorums that a decision requires.
    pub(super) fn quorums(&self) -> &Arc<RequiredQuorums> {
        &self.quorums
    }

    /// Returns the active configuration.
    pub(super) fn current(&self) -> &EnsembleConfig {
        &self.current
    }

    /// Returns the pending configuration if there is one, otherwise the active one.
    pub(super) fn newest(&self) -> &EnsembleConfig {
        self.next.as_ref().unwrap_or(&self.current)
    }

    /// Returns whether a configuration was activated since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// Returns whether a reconfiguration is pending.
    pub(in crate::zab) fn is_reconfig_pending(&self) -> bool {
        self.next.is_some()
    }

    /// Returns whether `zxid` is the transaction that proposed the pending configuration.
    pub(super) fn is_reconfig_at(&self, zxid: Zxid) -> bool {
        self.next.as_ref().is_some_and(|next| next.version == zxid.0)
    }

    /// Returns in which rounds this server is a candidate.
    ///
    /// A voter of the active configuration always is. A voter of only the pending configuration becomes one after a
    /// leader failed to establish itself (`after_failure`), since only pending members may have the full history. It
    /// does not start as one, because ZooKeeper members cannot find a leader outside their active configuration.
    pub(super) fn candidacy(&self, after_failure: bool) -> CandidateEligibility {
        match self.role() {
            Some(MemberVotingRole::Participant) => CandidateEligibility::Always,
            _ if after_failure && self.quorums.is_voter(self.me) => CandidateEligibility::AlternateRounds,
            _ => CandidateEligibility::Never,
        }
    }

    /// Returns whether this server connects as an observer.
    ///
    /// A server that is not in the active configuration connects as a follower. Its ACKs do not count yet, but may be
    /// needed to commit a reconfiguration that adds it. The same applies to an observer whose promotion to voter is
    /// already in its log.
    pub(super) fn observes(&self) -> bool {
        self.role() == Some(MemberVotingRole::Observer) && !self.quorums.is_voter(self.me)
    }

    fn role(&self) -> Option<MemberVotingRole> {
        self.current.members.get(&self.me).map(|member| member.role)
    }

    /// Makes `members` the pending configuration if it is newer than any known one. Returns whether it was newer.
    pub(super) fn propose(&mut self, members: EnsembleConfig) -> bool {
        if members.version <= self.newest().version {
            return false;
        }
        if let Some(before) = self.next.replace(members) {
            self.current = before;
        }
        self.rebuild_quorums();
        true
    }

    /// Discards the pending configuration if it was proposed after `to`, the new end of the log.
    pub(super) fn truncate(&mut self, to: Zxid) {
        self.next.take_if(|next| next.version > to.0);
        self.rebuild_quorums();
    }

    /// Discards the pending configuration because a snapshot replaced the log.
    pub(super) fn discard_pending(&mut self) {
        self.next = None;
        self.rebuild_quorums();
    }

    /// Makes `members`, which is active on another server, the active configuration if it is newer. Returns whether it
    /// was newer.
    pub(super) fn adopt(&mut self, members: &EnsembleConfig) -> bool {
        if members.version <= self.current.version {
            return false;
        }
        self.next.take_if(|next| next.version <= members.version);
        self.current = members.clone();
        self.rebuild_quorums();
        true
    }

    /// Activates the pending configuration if it was proposed at or before `through`, the last commit. Returns the
    /// active configuration if it is committed and has not been returned before.
    pub(super) fn activate(&mut self, through: Zxid) -> Option<&EnsembleConfig> {
        if let Some(next) = self.next.take_if(|next| next.version <= through.0) {
            self.current = next;
            self.rebuild_quorums();
        }
        if self.current.version <= self.reported_version || self.current.version > through.0 {
            return None;
        }
        (self.reported_version, self.changed) = (self.current.version, true);
        Some(&self.current)
    }

    /// Returns the union of the active and pending configurations, if it changed since the last call.
    ///
    /// Until the reconfiguration commits, peers may contact a member by either configuration. A member of both
    /// therefore has the addresses of both, and keeps its quorum port open if it votes in either.
    pub(super) fn newly_reachable(&mut self) -> Option<&EnsembleConfig> {
        let mut all = self.current.clone();
        for (id, next) in self.next.iter().flat_map(|next| &next.members) {
            let known = all.members.entry(*id).or_insert_with(|| next.clone());
            for address in &next.addresses {
                if !known.addresses.contains(address) {
                    known.addresses.push(address.clone());
                }
            }
            if next.role == MemberVotingRole::Participant {
                known.role = MemberVotingRole::Participant;
            }
        }
        if all.members == self.reachable.members {
            return None;
        }
        self.reachable = all;
        Some(&self.reachable)
    }

    fn rebuild_quorums(&mut self) {
        let current = QuorumVerifier::of(&self.current);
        self.quorums = Arc::new(match &self.next {
            Some(next) => RequiredQuorums::joint(current, QuorumVerifier::of(next)),
            None => RequiredQuorums::single(current),
        });
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests may panic")]
    use super::*;

    fn ensemble(ids: &[ServerId], version: i64) -> EnsembleConfig {
        let lines: Vec<String> = ids.iter().map(|id| format!("server.{id}=h{id}:1:2")).collect();
        EnsembleConfig { version, ..lines.join("\n").parse().unwrap() }
    }

    fn is_quorum(members: &EnsembleMembership, ids: &[ServerId]) -> bool {
        members.quorums().are_met(|id| ids.contains(&id))
    }

    #[test]
    fn pending_config_requires_joint_quorum_until_committed() {
        let mut members = EnsembleMembership::new(1, ensemble(&[1, 2, 3], 0));
        assert!(members.propose(ensemble(&[3, 4, 5], 7)) && members.is_reconfig_pending());
        assert!(!is_quorum(&members, &[1, 2]) && !is_quorum(&members, &[4, 5]) && is_quorum(&members, &[2, 3, 4]));
        assert_eq!(members.activate(Zxid(6)), None);
        assert_eq!(members.activate(Zxid(7)).map(|now| now.version), Some(7));
        assert!(is_quorum(&members, &[4, 5]) && members.candidacy(true) == CandidateEligibility::Never);
        assert_eq!(members.activate(Zxid(8)), None, "activation is reported once");
    }

    #[test]
    fn truncated_reconfig_is_discarded() {
        let mut members = EnsembleMembership::new(1, ensemble(&[1, 2, 3], 0));
        members.propose(ensemble(&[3, 4, 5], 7));
        members.truncate(Zxid(6));
        assert!(is_quorum(&members, &[1, 2]) && !members.is_reconfig_pending());
    }

    /// Regression test: a logged but uncommitted reconfiguration replaced the member's role and addresses. Its ports
    /// closed, so peers without the reconfiguration could not reach it, even after the reconfiguration was truncated.
    #[test]
    fn old_addresses_stay_reachable_until_reconfig_commits() {
        let text = |members: Option<&EnsembleConfig>| members.map(|all| all.to_string().replace(":participant", ""));
        let mut members = EnsembleMembership::new(1, ensemble(&[1, 2], 0));
        members.propose(EnsembleConfig { version: 7, .."server.1=h1:3:2\nserver.2=h2:1:2:observer".parse().unwrap() });
        let both = "server.1=h1:1:2|h1:3:2\nserver.2=h2:1:2\nversion=0";
        assert_eq!(text(members.newly_reachable()).as_deref(), Some(both));
        assert_eq!(members.newly_reachable(), None, "the change is reported once");
        members.truncate(Zxid(6));
        assert_eq!(text(members.newly_reachable()).as_deref(), Some("server.1=h1:1:2\nserver.2=h2:1:2\nversion=0"));
    }

    #[test]
    fn second_reconfig_implies_first_is_committed() {
        let mut members = EnsembleMembership::new(1, ensemble(&[1, 2, 3], 0));
        members.propose(ensemble(&[4, 5, 6], 7));
        members.propose(ensemble(&[7, 8, 9], 9));
        assert!(is_quorum(&members, &[4, 5, 7, 8]), "the original configuration no longer counts");
        assert_eq!(members.activate(Zxid(8)).map(|now| now.version), Some(7));
        assert_eq!(members.activate(Zxid(9)).map(|now| now.version), Some(9));
    }

    #[test]
    fn newer_config_from_a_peer_is_adopted() {
        let mut members = EnsembleMembership::new(1, ensemble(&[1, 2, 3], 5));
        members.propose(ensemble(&[1, 2], 7));
        assert!(!members.adopt(&ensemble(&[4], 5)));
        assert!(members.adopt(&ensemble(&[4], 8)) && !members.is_reconfig_pending() && is_quorum(&members, &[4]));
    }

    /// Regression test: a reconfiguration lists a member's addresses sorted, and may spell them differently. The leader
    /// took that for a change of its addresses and handed over, which disconnected all clients.
    #[test]
    fn leader_stays_if_its_addresses_are_only_written_differently() {
        for (before, after, leader) in [
            ("b:1:2|a:3:4", "a:3:4|b:1:2", 1),
            ("[fd00:0:0:0:0:0:0:1]:1:2", "[fd00::1]:1:2", 1),
            ("[fd00::2]:1:2", "[fd00::1]:1:2", 2),
        ] {
            let list = |own: &str, version| EnsembleConfig {
                version,
                ..format!("server.1={own}\nserver.2=h2:1:2").parse().unwrap()
            };
            let mut members = EnsembleMembership::new(1, list(before, 0));
            members.propose(list(after, 7));
            assert_eq!(members.designate(Zxid(7), |_| Zxid(7)), leader, "{before}");
        }
    }
}
