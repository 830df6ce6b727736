//! Diagnostics for an election that does not finish: tracks which voters have sent no notification. A closed port, a
//! wrong port and a stopped member all look the same from here. Does not affect the election.

use std::collections::BTreeSet;
use std::fmt;

use crate::zab::ServerId;
use crate::zab::quorum::RequiredQuorums;

/// How long an election runs before the first warning, in milliseconds. The resend backoff has grown by then.
const FIRST_WARNING_DELAY_MS: u64 = 5_000;
/// The minimum interval between two warnings, in milliseconds.
const WARNING_INTERVAL_MS: u64 = 60_000;

/// Tracks which voters respond during an election, across all its rounds.
#[derive(Debug, Default)]
pub(super) struct ElectionResponseTracker {
    /// Peers that have sent a notification on their current connection.
    responsive: BTreeSet<ServerId>,
    /// Voters whose last notification showed that they may have lost data. Cleared while a leader is established.
    without_history: BTreeSet<ServerId>,
    next_report_ms: u64,
}

/// The voters that cannot help to elect a leader. `Display` explains the situation to the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnavailableVoters {
    /// The voters that may have lost data.
    pub without_history: Vec<ServerId>,
    /// The voters that have sent no notification, and are not listed in `without_history`.
    pub silent: Vec<ServerId>,
    /// Whether the voters that are not known to have lost data could form a quorum.
    pub is_quorum_possible: bool,
}

impl fmt::Display for UnavailableVoters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "members {:?} may have lost acknowledged writes and do not vote", self.without_history)?;
        if !self.silent.is_empty() {
            write!(f, ", and members {:?} do not respond and may have the only copy", self.silent)?;
        }
        let advice = if self.is_quorum_possible {
            "Start or reconnect them. Only if that is impossible"
        } else {
            "Too few intact members remain for a quorum. Start every member that can run. Then"
        };
        write!(
            f,
            ". {advice}, run `menagerie accept-loss zoo.cfg` on one damaged member at a time, starting with the one \
             that has the most data left"
        )
    }
}

/// The number of voters, and the voters that have sent no notification.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StalledElectionReport {
    pub(super) voters: usize,
    pub(super) silent: Vec<ServerId>,
}

impl ElectionResponseTracker {
    pub(super) fn begin(&mut self, now_ms: u64) {
        self.next_report_ms = self.next_report_ms.max(now_ms + FIRST_WARNING_DELAY_MS);
    }

    pub(super) fn on_notification(&mut self, from: ServerId) {
        self.responsive.insert(from);
    }

    pub(super) fn on_link_down(&mut self, peer: ServerId) {
        self.responsive.remove(&peer);
    }

    pub(super) fn set_history_lost(&mut self, peer: ServerId, is_lost: bool) {
        if is_lost {
            self.without_history.insert(peer);
        } else {
            self.without_history.remove(&peer);
        }
    }

    /// Forgets which peers had lost data, because they now sync with the leader.
    pub(super) fn on_established(&mut self) {
        // This runs for every packet, and clearing a B-tree has a cost even if it is empty.
        if !self.without_history.is_empty() {
            self.without_history.clear();
        }
    }

    /// Returns the voters that cannot help to elect a leader, if a voter is known to have lost its history and the
    /// intact voters that respond do not form a quorum.
    pub(super) fn missing_votes(
        &self,
        me: ServerId,
        has_history: bool,
        quorums: &RequiredQuorums,
    ) -> Option<UnavailableVoters> {
        let is_lost = |id: ServerId| if id == me { !has_history } else { self.without_history.contains(&id) };
        let is_responsive = |id: ServerId| id == me || self.responsive.contains(&id);
        if quorums.are_met(|id| is_responsive(id) && !is_lost(id)) {
            return None;
        }
        let (without_history, mut silent): (Vec<_>, Vec<_>) = quorums.voters().into_iter().partition(|id| is_lost(*id));
        silent.retain(|id| !is_responsive(*id));
        let is_quorum_possible = quorums.are_met(|id| !is_lost(id));
        (!without_history.is_empty()).then_some(UnavailableVoters { without_history, silent, is_quorum_possible })
    }

    /// Returns a report if a warning is due.
    pub(super) fn report(
        &mut self,
        now_ms: u64,
        me: ServerId,
        voters: &BTreeSet<ServerId>,
    ) -> Option<StalledElectionReport> {
        if now_ms < self.next_report_ms {
            return None;
        }
        self.next_report_ms = now_ms + WARNING_INTERVAL_MS;
        let is_silent = |id: &ServerId| *id != me && !self.responsive.contains(id);
        Some(StalledElectionReport { voters: voters.len(), silent: voters.iter().copied().filter(is_silent).collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zab::quorum::QuorumVerifier;

    /// Regression test: a member with an unreachable election port logged that it was serving clients, and then
    /// nothing.
    #[test]
    fn long_election_reports_silent_voters_once_a_minute() {
        let (mut monitor, voters) = (ElectionResponseTracker::default(), BTreeSet::from([1, 2, 3]));
        monitor.begin(1_000);
        monitor.on_notification(2);
        let silent = |silent: &[ServerId]| Some(StalledElectionReport { voters: 3, silent: silent.to_vec() });
        let report = |monitor: &mut ElectionResponseTracker, at_ms| monitor.report(at_ms, 1, &voters);
        assert_eq!(report(&mut monitor, 5_999), None, "most elections end before the first warning");
        assert_eq!(report(&mut monitor, 6_000), silent(&[3]));
        monitor.on_link_down(2);
        // A new election does not shorten the warning interval.
        monitor.begin(7_000);
        assert_eq!(report(&mut monitor, 65_999), None);
        assert_eq!(report(&mut monitor, 66_000), silent(&[2, 3]));
    }

    /// Regression test: a member reported `no safe quorum`, and advised `accept-loss`, although the intact voters that
    /// responded formed a quorum.
    #[test]
    fn no_votes_are_missing_while_the_responsive_intact_voters_form_a_quorum() {
        let quorums = RequiredQuorums::single(QuorumVerifier::majority((1..=5).collect()));
        let mut monitor = ElectionResponseTracker::default();
        for peer in 2..=4 {
            monitor.on_notification(peer);
        }
        monitor.set_history_lost(2, true);
        assert_eq!(monitor.missing_votes(1, true, &quorums), None);
        assert!(monitor.missing_votes(1, false, &quorums).is_some(), "only members 3 and 4 can vote");
        monitor.on_link_down(4);
        let missing = UnavailableVoters { without_history: vec![2], silent: vec![4, 5], is_quorum_possible: true };
        assert_eq!(monitor.missing_votes(1, true, &quorums), Some(missing));
    }
}
