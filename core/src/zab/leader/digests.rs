//! The leader's side of comparing trees: asks for the digests at one zxid, and sends each member its verdict. The rules
//! are in `zab::digests`.
//!
//! A round runs once per tick, when a learner joins, and when a member's tree does not match a transaction's digest.

use std::collections::{BTreeMap, BTreeSet};

use super::{Leader, LearnerHandlerStage};
use crate::wire::Zxid;
use crate::wire::quorum::{MemberTreeDigest, TreeDigestMessage, TreeDigestVerdict, ZabPacket};
use crate::zab::core::ZabPeerCore;
use crate::zab::digests::quorum_digest;
use crate::zab::{QuorumLinkId, ServerId, ZabOutput};

/// The time after which a server hands over again for the same member. It doubles each time, because no transfer helps
/// if the fault is in that member's own machine, and each one disconnects all clients.
const FIRST_HANDOVER_WAIT_MS: u64 = 3_600_000;

/// The leader's state for comparing tree digests: the round in progress, and when the next one starts.
#[derive(Debug, Default)]
pub(super) struct DigestComparisonScheduler {
    current: Option<DigestComparisonRound>,
    next_at_ms: u64,
    /// Whether the next round starts as soon as the current one is decided.
    is_urgent: bool,
    /// Whether the current dispute has been logged.
    has_logged_dispute: bool,
    /// Whether this leader has begun a transfer after an outvoted copy. If it still leads, it may try again.
    has_tried_handover: bool,
}

/// One comparison. Members are identified by their links, and the leader by `None`, so that a verdict never reaches a
/// learner that has reconnected and replaced its tree since it voted.
#[derive(Debug)]
struct DigestComparisonRound {
    zxid: Zxid,
    deadline_ms: u64,
    awaited: BTreeSet<Option<QuorumLinkId>>,
    votes: BTreeMap<ServerId, MemberTreeDigest>,
    /// The members that have reported their tree digest and have not been sent the result of the comparison.
    unanswered: Vec<(ServerId, Option<QuorumLinkId>)>,
}

impl Leader {
    /// Starts a comparison of tree digests now, or as soon as the current one is decided. No comparison starts before
    /// the leader is established, or if digests are disabled.
    pub(in crate::zab) fn compare_digests_soon(&mut self, core: &mut ZabPeerCore) {
        self.digests.is_urgent = true;
        self.advance_digest_rounds(core);
    }

    /// Records the tree digest at `zxid` of the learner on `link`, or the leader's own if `link` is `None`.
    pub(in crate::zab) fn on_digest_vote(
        &mut self,
        core: &mut ZabPeerCore,
        link: Option<QuorumLinkId>,
        zxid: Zxid,
        vote: MemberTreeDigest,
    ) {
        let id = link.map_or(Some(core.config.server_id), |link| Some(self.learners.get(&link)?.id));
        if let (Some(id), Some(round)) = (id, &mut self.digests.current)
            && round.zxid == zxid
            && round.awaited.remove(&link)
        {
            round.votes.insert(id, vote);
            round.unanswered.push((id, link));
            self.advance_digest_rounds(core);
        }
    }

    /// Sends the verdicts that are due, and starts the next round if it is due.
    pub(super) fn advance_digest_rounds(&mut self, core: &mut ZabPeerCore) {
        if !core.config.compares_digests || !self.is_established() {
            return;
        }
        if let Some(round) = self.digests.current.take() {
            let was_disputed = core.is_tree_disputed();
            self.digests.current = self.tally(core, round);
            if was_disputed && !core.is_tree_disputed() {
                self.resume_waiting(core, core.now_ms);
            }
        }
        if self.digests.current.is_none() && (self.digests.is_urgent || core.now_ms >= self.digests.next_at_ms) {
            self.start_digest_round(core);
        }
    }

    fn start_digest_round(&mut self, core: &mut ZabPeerCore) {
        let zxid = core.log.delivered();
        let mut awaited = BTreeSet::from([None]);
        core.emit(ZabOutput::DigestRequested { zxid });
        for (link, learner) in &mut self.learners {
            if learner.compares_digests && learner.stage == LearnerHandlerStage::Active {
                awaited.insert(Some(*link));
                learner.request_digest(core, *link, zxid);
            }
        }
        let deadline_ms = core.now_ms.saturating_add(core.config.sync_ms());
        self.digests.current =
            Some(DigestComparisonRound { zxid, deadline_ms, awaited, votes: BTreeMap::new(), unanswered: Vec::new() });
        (self.digests.is_urgent, self.digests.next_at_ms) = (false, core.now_ms + core.config.tick_ms);
    }

    /// Counts the votes and sends the verdicts that are certain. Returns the round unless it has ended.
    fn tally(&mut self, core: &mut ZabPeerCore, mut round: DigestComparisonRound) -> Option<DigestComparisonRound> {
        round.awaited.retain(|link| link.is_none_or(|link| self.learners.contains_key(&link)));
        let is_complete = round.awaited.is_empty() || core.now_ms >= round.deadline_ms;
        let winner = quorum_digest(&round.votes, core.members.quorums(), is_complete);
        let own = round.votes.get(&core.config.server_id).and_then(|vote| vote.digest);
        if own.is_some() && own != winner {
            for (id, vote) in round.votes.iter().filter(|(_, vote)| vote.digest.is_some()) {
                core.tree.set_disputed(*id, vote.digest != own);
            }
        }
        if winner.is_none() && !is_complete {
            return Some(round);
        }
        for (id, link) in std::mem::take(&mut round.unanswered) {
            let verdict = match (round.votes.get(&id).and_then(|vote| vote.digest), winner, own) {
                (Some(digest), Some(winner), _) if digest == winner => TreeDigestVerdict::Confirmed,
                (Some(_), Some(_), _) => TreeDigestVerdict::Outvoted,
                (None, ..) | (.., None) => TreeDigestVerdict::NotCompared,
                (Some(digest), None, Some(own)) if digest != own => TreeDigestVerdict::Disputed,
                _ if link.is_none() && core.is_tree_disputed() => TreeDigestVerdict::Disputed,
                _ => TreeDigestVerdict::Unopposed,
            };
            self.log_verdict(&round, id, link, verdict);
            let is_own_copy = round.votes.get(&id).is_some_and(|vote| vote.is_copy)
                && link.and_then(|link| self.learners.get(&link)).is_some_and(|learner| learner.was_sent_snapshot);
            if verdict == TreeDigestVerdict::Confirmed {
                core.handed_over_for.remove(&id);
            } else if verdict == TreeDigestVerdict::Outvoted && own == winner && is_own_copy {
                self.hand_over_after_wrong_copy(core, &round, id);
            }
            match link {
                None => core.on_digest_verdict(round.zxid, verdict),
                Some(link) if self.learners.contains_key(&link) => {
                    let message = TreeDigestMessage::Verdict(verdict);
                    core.send(link, ZabPacket::Digest { zxid: round.zxid, message });
                }
                Some(_) => {}
            }
        }
        (!is_complete && !self.digests.is_urgent).then_some(round)
    }

    /// Transfers the leadership to a voter that agreed with this leader, after the copied tree of `member` was
    /// outvoted.
    ///
    /// A tree's digest uses cached checksums, so data that was damaged in this leader's memory shows only in its
    /// copies. Every further snapshot from this leader would be outvoted too.
    fn hand_over_after_wrong_copy(&mut self, core: &mut ZabPeerCore, round: &DigestComparisonRound, member: ServerId) {
        let wait_ms = match core.handed_over_for.get(&member) {
            None => FIRST_HANDOVER_WAIT_MS,
            Some(&(_, wait_ms)) if self.digests.has_tried_handover => wait_ms,
            Some(&(at_ms, wait_ms)) if core.now_ms >= at_ms.saturating_add(wait_ms) => wait_ms.saturating_mul(2),
            Some(_) => return,
        };
        let own = round.votes.get(&core.config.server_id).and_then(|vote| vote.digest);
        let mut agreeing = round.votes.iter().filter(|(_, vote)| vote.digest == own && !vote.is_copy);
        if let Some((&successor, _)) = agreeing.find(|(id, _)| self.check_transfer(core, Some(**id)).is_ok()) {
            tracing::warn!(
                member,
                successor,
                "a member's tree from this leader's snapshot does not match the quorum's, so this leader's memory may \
                 be faulty; transferring the leadership, so that another server sends the next snapshot"
            );
            core.handed_over_for.insert(member, (core.now_ms, wait_ms));
            self.digests.has_tried_handover = true;
            self.begin_transfer(core, Some(successor));
        }
    }

    /// Logs the digests of all members if `member` was outvoted, or if the leader's own tree has just become disputed.
    fn log_verdict(
        &mut self,
        round: &DigestComparisonRound,
        member: ServerId,
        link: Option<QuorumLinkId>,
        verdict: TreeDigestVerdict,
    ) {
        let is_disputed = verdict == TreeDigestVerdict::Disputed;
        let is_new_dispute =
            link.is_none() && !std::mem::replace(&mut self.digests.has_logged_dispute, is_disputed) && is_disputed;
        if is_new_dispute || verdict == TreeDigestVerdict::Outvoted {
            let describe = |(id, vote): (&ServerId, &MemberTreeDigest)| {
                Some(format!("{id}={:#x}{}", vote.digest?, if vote.is_copy { " (unconfirmed copy)" } else { "" }))
            };
            let digests = round.votes.iter().filter_map(describe).collect::<Vec<_>>().join(", ");
            tracing::warn!(member, ?verdict, zxid = %round.zxid, digests, "the members' tree digests differ");
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use crate::zab::ZabConfig;
    use crate::zab::leader::tests::leader_of_epoch_one;

    const ZXID: Zxid = Zxid::new(1, 9);

    /// Returns the established leader 1, with the active followers 2 and 3 and an observer 4 that needs a snapshot.
    /// Each learner's link has the number of its server.
    fn leader_with_a_new_observer() -> (ZabPeerCore, Leader) {
        let servers = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2:observer";
        let config = ZabConfig { compares_digests: true, ..ZabConfig::new(1, servers.parse().unwrap()) };
        let (core, mut leader) = leader_of_epoch_one(config, ZXID);
        leader.synced_members.extend([1, 2, 3]);
        for link in 2..=4 {
            leader.on_accepted(&core, 0, link);
            let learner = leader.learners.get_mut(&link).unwrap();
            (learner.id, learner.observer, learner.compares_digests) = (link as ServerId, link == 4, true);
            if learner.observer {
                learner.stage = LearnerHandlerStage::EpochAcked { last: Zxid::ZERO };
            } else {
                learner.stage = LearnerHandlerStage::Active;
                learner.feed.begin_after(ZXID);
            }
        }
        (core, leader)
    }

    /// Regression test: a leader that lost the dispute sent the snapshot that it had withheld, from its wrong tree.
    #[test]
    fn withheld_snapshot_is_sent_only_if_the_leader_wins_the_dispute() {
        for (last_digest, is_confirmed) in [(7, true), (9, false)] {
            let (mut core, mut leader) = leader_with_a_new_observer();
            let vote = |digest| MemberTreeDigest { digest: Some(digest), is_copy: false };
            let has_sent =
                |core: &ZabPeerCore| core.outputs.iter().any(|output| matches!(output, ZabOutput::SendSnapshot { .. }));
            leader.compare_digests_soon(&mut core);
            leader.on_digest_vote(&mut core, None, ZXID, vote(7));
            leader.on_digest_vote(&mut core, Some(2), ZXID, vote(9));
            leader.synchronize(&mut core, 0, 4);
            assert!(!has_sent(&core));

            leader.on_digest_vote(&mut core, Some(3), ZXID, vote(last_digest));
            assert_eq!(has_sent(&core), is_confirmed);
            assert!(core.tree.disputes.is_empty(), "a remaining dispute would keep the next leader from repairing it");
        }
    }

    /// Regression test: a bit that flips in the leader's memory changes only the digests of its copies. The leader sent
    /// one snapshot after another to a member that was outvoted each time.
    #[test]
    fn leader_hands_over_once_if_a_copy_is_outvoted() {
        fn hands_over(core: &mut ZabPeerCore, leader: &mut Leader, digest: u64, was_sent_snapshot: bool) -> bool {
            leader.learners.get_mut(&3).unwrap().was_sent_snapshot = was_sent_snapshot;
            leader.compare_digests_soon(core);
            for link in [None, Some(2)] {
                leader.on_digest_vote(core, link, ZXID, MemberTreeDigest { digest: Some(7), is_copy: false });
            }
            leader.on_digest_vote(core, Some(3), ZXID, MemberTreeDigest { digest: Some(digest), is_copy: true });
            leader.transfer.take().is_some()
        }
        let (mut core, mut leader) = leader_with_a_new_observer();
        assert!(!hands_over(&mut core, &mut leader, 9, false), "another leader sent the snapshot");
        assert!(hands_over(&mut core, &mut leader, 9, true));
        assert!(hands_over(&mut core, &mut leader, 9, true), "the first transfer was abandoned");

        for (hours, is_due) in [(0, false), (1, true), (2, false), (3, true)] {
            core.now_ms = hours * FIRST_HANDOVER_WAIT_MS;
            assert_eq!(hands_over(&mut core, &mut leader_with_a_new_observer().1, 9, true), is_due, "{hours}");
        }

        let (_, mut reelected) = leader_with_a_new_observer();
        assert!(!hands_over(&mut core, &mut reelected, 9, true));
        assert!(!hands_over(&mut core, &mut reelected, 7, true));
        assert!(hands_over(&mut core, &mut reelected, 9, true), "the member was confirmed meanwhile");
    }
}
