//! The fallback for elections that keep failing although a quorum is running, as in a partial partition.
//!
//! Fast leader election always picks the member with the most recent log, even if a quorum cannot reach it. Once a
//! member has received votes from a quorum for a while without getting a leader, it *claims* a turn: its vote for
//! itself outranks all plain votes. Claims rank by how long ago their candidates last failed, so each gets a turn. A
//! member whose claim failed *yields* for one round, which gives a turn to a ZooKeeper member, which cannot claim.
//!
//! The rank is encoded in the vote's epoch field. ZooKeeper members compare and forward that field like any other.

use std::collections::BTreeSet;

use super::ElectionVote;
use crate::zab::{ServerId, ZabConfig};

/// The distance between two ranks in a vote's epoch field. It exceeds every epoch.
const RANK_STEP: i64 = 1 << 32;
/// The rank of a claim by a member that has never failed. Each round up to its last failure subtracts one.
const TOP_RANK: i64 = 1 << 30;
/// The minimum length of a turn, in multiples of `finalize_ms`.
const MIN_TURN_FACTOR: u64 = 5;

/// Returns the candidate's epoch in a vote's epoch field, without its rank. Returns 0 for -1, which means no epoch.
pub(in crate::zab) fn epoch_in_vote(peer_epoch: i64) -> u32 {
    let epoch = peer_epoch.rem_euclid(RANK_STEP);
    if epoch > i64::from(i32::MAX) { 0 } else { epoch as u32 }
}

impl ElectionVote {
    /// Returns whether the candidate claims or yields, so that its log may not be the most recent one.
    pub(in crate::zab) fn is_fallback(&self) -> bool {
        !(0..RANK_STEP).contains(&self.peer_epoch)
    }

    fn is_claim(&self) -> bool {
        self.peer_epoch >= RANK_STEP
    }
}

/// A period in which a quorum takes part in elections but this member gets no leader, in milliseconds.
#[derive(Debug, Clone, Copy)]
struct ElectionStall {
    since_ms: u64,
    /// The last time at which a quorum was LOOKING.
    confirmed_ms: u64,
}

/// One member's record of failed elections. It is reset when the member has an established leader.
#[derive(Debug, Default)]
pub(super) struct ElectionFallback {
    pub(super) min_turn_ms: u64,
    max_turn_ms: u64,
    /// The number of turns that timed out.
    timeouts: u32,
    stall: Option<ElectionStall>,
    /// The voters whose last notification in this round said LOOKING.
    pub(super) looking: BTreeSet<ServerId>,
    /// The time since which a quorum has been LOOKING in this round.
    quorum_since_ms: Option<u64>,
    /// The last round in which this member was the best candidate and did not become leader.
    failed_round: i64,
    yields: bool,
}

impl ElectionFallback {
    pub(super) fn new(config: &ZabConfig) -> Self {
        let max_turn_ms = config.init_ms();
        let min_turn_ms = (config.tick_ms / 2).max(MIN_TURN_FACTOR * config.finalize_ms).min(max_turn_ms).max(1);
        ElectionFallback { min_turn_ms, max_turn_ms, ..ElectionFallback::default() }
    }

    pub(super) fn reset(&mut self) {
        (self.timeouts, self.stall, self.failed_round, self.yields) = (0, None, 0, false);
    }

    /// Returns the time that a candidate has to gather a quorum, in milliseconds. It doubles whenever all `voters` have
    /// had a turn, in case the network is only slow.
    pub(super) fn turn_ms(&self, voters: usize) -> u64 {
        let cycles = (self.timeouts as usize / voters.max(1)).min(16);
        self.min_turn_ms.saturating_mul(1 << cycles).min(self.max_turn_ms)
    }

    /// Returns the time that learners have to connect to the winner of `vote`. A plain winner gets two turns.
    pub(super) fn join_timeout_ms(&self, vote: &ElectionVote, voters: usize) -> u64 {
        (self.turn_ms(voters) * if vote.is_fallback() { 1 } else { 2 }).min(self.max_turn_ms)
    }

    pub(super) fn count_timeout(&mut self) {
        self.timeouts = self.timeouts.saturating_add(1);
    }

    /// Records that a quorum, including this member, is LOOKING.
    pub(super) fn on_quorum_looking(&mut self, now_ms: u64) {
        self.quorum_since_ms.get_or_insert(now_ms);
        let ongoing = self.ongoing_stall(now_ms);
        if ongoing.is_none() {
            self.timeouts = 0;
        }
        let since_ms = ongoing.map_or(now_ms, |stall| stall.since_ms);
        self.stall = Some(ElectionStall { since_ms, confirmed_ms: now_ms });
    }

    pub(super) fn is_quorum_looking(&self) -> bool {
        self.quorum_since_ms.is_some()
    }

    /// Returns when to abandon this round, or `None` if no quorum takes part in it.
    pub(super) fn round_deadline_ms(&self, voters: usize) -> Option<u64> {
        Some((self.quorum_since_ms? + self.turn_ms(voters)).max(self.claims_from_ms(self.stall?)))
    }

    /// Ends a round that had no winner. `vote` was its best vote, and `is_own` says whether it names this member. A
    /// round that ends early does not count as a turn.
    pub(super) fn abandon_round(&mut self, now_ms: u64, vote: &ElectionVote, is_own: bool) {
        self.looking.clear();
        if self.quorum_since_ms.take().is_some_and(|since_ms| now_ms >= since_ms + self.min_turn_ms / 2) {
            self.yields &= vote.is_claim();
            if is_own {
                self.on_own_failure(vote);
            }
        }
    }

    /// Ends a round that `vote` has won.
    pub(super) fn finish_round(&mut self, vote: &ElectionVote) {
        self.looking.clear();
        self.quorum_since_ms = None;
        self.yields &= vote.is_claim();
    }

    /// Records that this member did not become leader with `vote`.
    pub(super) fn on_own_failure(&mut self, vote: &ElectionVote) {
        (self.failed_round, self.yields) = (vote.round, vote.is_claim());
    }

    /// Makes this member lose the next round to any other candidate.
    pub(super) fn yield_turn(&mut self) {
        self.yields = true;
    }

    /// Returns the amount to add to the epoch in this member's vote for itself.
    pub(super) fn rank(&self, now_ms: u64) -> i64 {
        match self.ongoing_stall(now_ms) {
            _ if self.yields => -RANK_STEP,
            Some(stall) if now_ms >= self.claims_from_ms(stall) => {
                (TOP_RANK - self.failed_round.clamp(0, TOP_RANK - 1)) * RANK_STEP
            }
            _ => 0,
        }
    }

    fn claims_from_ms(&self, stall: ElectionStall) -> u64 {
        stall.since_ms + 2 * self.min_turn_ms
    }

    /// Returns the stall, unless no quorum has been LOOKING for longer than a failed attempt can take.
    fn ongoing_stall(&self, now_ms: u64) -> Option<ElectionStall> {
        self.stall.filter(|stall| now_ms <= stall.confirmed_ms + self.max_turn_ms + 2 * self.min_turn_ms)
    }
}
