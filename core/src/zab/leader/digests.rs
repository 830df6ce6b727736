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

/// The leader's state for comparing tree digests: the round in progress, and when the next one starts.
#[derive(Debug, Default)]
pub(super) struct TreeDigestCheckScheduler {
    current: Option<DigestComparisonRound>,
    next_at_ms: u64,
    /// Whether the next round starts as soon as the current one is decided.
    is_urgent: bool,
    /// Whether the current dispute has been logged.
    has_logged_dispute: bool,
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
