//! The fallback for elections that keep failing although a quorum is running, as in a partial partition.
//!
//! Fast leader election always picks the member with the most recent log, even if a quorum cannot reach it. Once a
//! member has received votes from a quorum for a while without getting a leader, it *claims* a turn: its vote for
//! itself outranks all plain votes. Claims rank by how long ago their candidates last failed, so each gets a turn. A
//! member whose claim failed *yields* for one round, which gives a turn to a ZooKeeper member, which cannot claim.
//!
//! A turn only helps if the candidate's neighbours are free during it. So no member starts a round before the current
//! turn is over, and a new round makes members stop waiting for the previous winner (see `join.rs`).
//!
//! A *plain* vote is one that neither claims nor yields. Any other vote is a *fallback* vote.
//!
//! The rank is encoded in the vote's epoch field. ZooKeeper members compare and forward that field like any other.

use std::collections::BTreeSet;

use super::ElectionVote;
use crate::zab::{ServerId, ZabConfig};

/// The distance between two ranks in a vote's epoch field. It exceeds every epoch.
const RANK_STEP: i64 = 1 << 32;
/// The fallback rank of a member that has not failed to become leader since a leader was last established.
///
/// When elections keep failing, members add a rank to their own votes so that they take turns as candidate. Each
/// subtracts the number of the round in which it last failed, so the member that failed longest ago wins.
const TOP_RANK: i64 = 1 << 30;
/// The minimum time that learners have to connect to the winner of an ordinary election, in multiples of `finalize_ms`.
const MIN_PLAIN_TIMEOUT_FACTOR: u64 = 10;
/// In a fallback election, the time that learners have to connect to the winner is divided by this number.
///
/// Turns as candidate must be short. A partition that only drops packets is detected after `syncLimit` (10 s by
/// default), and every voter should have had a turn by `initLimit` (20 s). That leaves 10 s; five turns take 3.5 s.
const FALLBACK_TIMEOUT_DIVISOR: u64 = 4;
/// The number of consecutive times that the winner of a fallback election may try again after an interrupted sync,
/// before another candidate gets a turn.
const MAX_SYNC_RETRIES: u32 = 3;

/// Returns the candidate's epoch in a vote's epoch field, without its rank. Returns 0 for -1, which means no epoch.
pub(in crate::zab) fn epoch_in_vote(peer_epoch: i64) -> u32 {
    let epoch = peer_epoch.rem_euclid(RANK_STEP);
    if epoch > i64::from(i32::MAX) { 0 } else { epoch as u32 }
}

impl ElectionVote {
    /// Returns whether the vote's epoch field carries a fallback rank, so that the candidate's log may not be the most
    /// recent one. Also true for an empty vote.
    pub(in crate::zab) fn is_fallback(&self) -> bool {
        !(0..RANK_STEP).contains(&self.peer_epoch)
    }

    pub(super) fn is_claim(&self) -> bool {
        self.peer_epoch >= RANK_STEP
    }
}

/// A period in which a quorum takes part in elections but this member gets no leader, in milliseconds.
#[derive(Debug, Clone, Copy)]
struct ElectionStallPeriod {
    /// The time from which this member's vote for itself is a claim, which outranks all ordinary votes.
    claims_from_ms: u64,
    /// The last time at which a quorum was LOOKING.
    confirmed_ms: u64,
}

/// How far an election's winner got before it failed to become the established leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::zab) enum FailedLeaderStartupProgress {
    /// The winner has copied at least a part of a learner's more recent history.
    HistoryCopied,
    /// A quorum has accepted the winner's epoch, but has not finished syncing.
    EpochAccepted,
}

/// Lowers or raises this member's rank as a candidate for leader in a fallback election. Normally, the candidate whose
/// attempt to become leader failed longest ago ranks highest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum ElectionRetryRankAdjustment {
    #[default]
    Normal,
    /// This member's vote for itself ranks below every ordinary vote, so that another candidate can win. This lasts
    /// until a round ends whose best vote has no raised rank. A round that is abandoned early does not count.
    Yielding,
    /// This member won an election and made progress before it was interrupted. Its vote for itself outranks the other
    /// candidates until one of its attempts to become leader counts as failed.
    Resuming,
}

/// One member's record of failed elections. It is reset when the member has an established leader.
#[derive(Debug, Default)]
pub(super) struct FailedElectionTracker {
    /// The initial time that a quorum has to connect to the winner of an ordinary election, in milliseconds.
    plain_timeout_ms: u64,
    /// `initLimit`, the upper bound of all timeouts, in milliseconds.
    max_timeout_ms: u64,
    finalize_ms: u64,
    /// The number of turns (one candidate's attempt to become leader) that produced no leader.
    failed_turns: u32,
    stall: Option<ElectionStallPeriod>,
    /// The voters whose last notification in this round said LOOKING.
    pub(super) looking: BTreeSet<ServerId>,
    /// The time since which a quorum has been LOOKING in this round.
    quorum_since_ms: Option<u64>,
    /// The time at which this round first had a quorum, a fallback vote or a winner.
    turn_since_ms: Option<u64>,
    /// The last round in which this member was the best candidate and did not become leader.
    failed_round: i64,
    priority: ElectionRetryRankAdjustment,
    /// How often this member has retried as the winner of a fallback election, after its learners' sync was
    /// interrupted. Reset when it gives up and lets another candidate try.
    sync_retries: u32,
    /// Whether the best vote of the last abandoned round had its rank raised or lowered to let another candidate win,
    /// instead of being ranked by its log alone. See [`ElectionVote::is_fallback`].
    was_fallback_round: bool,
}

impl FailedElectionTracker {
    pub(super) fn new(config: &ZabConfig) -> Self {
        let (max_timeout_ms, finalize_ms) = (config.init_ms(), config.finalize_ms);
        let plain_timeout_ms = config.tick_ms.max(MIN_PLAIN_TIMEOUT_FACTOR * finalize_ms).max(FALLBACK_TIMEOUT_DIVISOR);
        FailedElectionTracker { plain_timeout_ms, max_timeout_ms, finalize_ms, ..FailedElectionTracker::default() }
    }

    pub(super) fn reset(&mut self) {
        (self.failed_turns, self.failed_round, self.priority) = (0, 0, ElectionRetryRankAdjustment::Normal);
        (self.stall, self.turn_since_ms, self.sync_retries) = (None, None, 0);
    }

    /// Returns the time that learners have to connect to the winner of `vote`, in milliseconds. In case the network is
    /// only slow, it doubles after every `2 * voters` failed turns, up to `initLimit`.
    pub(super) fn join_timeout_ms(&self, vote: &ElectionVote, voters: usize) -> u64 {
        let initial_ms = self.plain_timeout_ms / if vote.is_fallback() { FALLBACK_TIMEOUT_DIVISOR } else { 1 };
        let doublings = (self.failed_turns as usize / (2 * voters.max(1))).min(16);
        initial_ms.saturating_mul(1 << doublings).min(self.max_timeout_ms).max(1)
    }

    /// Returns how long a member waits for a quorum of voters, in milliseconds. After that, it may join a server that
    /// reports LEADING even if it sees no quorum that supports that server.
    pub(super) fn quorum_search_ms(&self) -> u64 {
        (self.plain_timeout_ms / 2).min(self.max_timeout_ms)
    }

    /// Records that a quorum, including this member, is LOOKING. `vote` is the best vote so far.
    pub(super) fn on_quorum_looking(&mut self, now_ms: u64, vote: &ElectionVote) {
        self.quorum_since_ms.get_or_insert(now_ms);
        self.start_turn(now_ms);
        let ongoing = self.ongoing_stall(now_ms);
        if ongoing.is_none() {
            self.failed_turns = 0;
        }
        let claims_from_ms = match ongoing {
            // Another member has already waited long enough to raise the rank of its vote, so start to compete at once.
            // Otherwise that member would be the best candidate in several rounds in a row.
            _ if vote.is_claim() => now_ms,
            Some(stall) => stall.claims_from_ms,
            None => now_ms + self.plain_timeout_ms,
        };
        self.stall = Some(ElectionStallPeriod { claims_from_ms, confirmed_ms: now_ms });
    }

    pub(super) fn is_quorum_looking(&self) -> bool {
        self.quorum_since_ms.is_some()
    }

    /// Records `now_ms` as the start of the candidate's turn in this round, unless a start is already recorded.
    pub(super) fn start_turn(&mut self, now_ms: u64) {
        self.turn_since_ms.get_or_insert(now_ms);
    }

    pub(super) fn turn_since_ms(&self) -> Option<u64> {
        self.turn_since_ms
    }

    /// Returns the time that the candidate of `vote` has to win a round and be joined, in milliseconds.
    pub(super) fn turn_ms(&self, vote: &ElectionVote, voters: usize) -> u64 {
        let join_timeout_ms = self.join_timeout_ms(vote, voters);
        if vote.is_fallback() { self.finalize_ms + join_timeout_ms } else { join_timeout_ms.div_ceil(2) }
    }

    /// Returns when to abandon this round, or `None` if no quorum takes part in it.
    pub(super) fn round_deadline_ms(&self, vote: &ElectionVote, voters: usize) -> Option<u64> {
        Some((self.quorum_since_ms? + self.turn_ms(vote, voters)).max(self.stall?.claims_from_ms))
    }

    /// Ends a round that produced no leader. `vote` was its best vote, and `is_own` says whether it names this member.
    ///
    /// The candidate has failed only if its turn lasted at least half of `min_turn_ms`, the time that a candidate
    /// initially gets in a fallback election. A turn normally starts when a quorum is LOOKING. A fallback vote starts
    /// it without a quorum, because members that this one cannot see may have voted for the candidate.
    pub(super) fn abandon_round(&mut self, now_ms: u64, vote: &ElectionVote, is_own: bool) {
        self.looking.clear();
        self.quorum_since_ms = None;
        self.was_fallback_round = vote.is_fallback() && self.turn_since_ms.is_some();
        let min_turn_ms = self.finalize_ms + self.plain_timeout_ms / FALLBACK_TIMEOUT_DIVISOR;
        if self.turn_since_ms.take().is_some_and(|since_ms| now_ms >= since_ms + min_turn_ms / 2) {
            self.failed_turns = self.failed_turns.saturating_add(1);
            self.stop_yielding_after(vote);
            if is_own {
                self.on_own_failure(vote);
            }
        }
    }

    /// Ends the voting in a round that `vote` has won. The turn continues until the winner is established.
    pub(super) fn finish_round(&mut self, now_ms: u64, vote: &ElectionVote) {
        self.looking.clear();
        self.quorum_since_ms = None;
        self.start_turn(now_ms);
        self.stop_yielding_after(vote);
    }

    fn stop_yielding_after(&mut self, vote: &ElectionVote) {
        if self.priority == ElectionRetryRankAdjustment::Yielding && !vote.is_claim() {
            self.priority = ElectionRetryRankAdjustment::Normal;
        }
    }

    /// Records that this member did not become leader with `vote`.
    pub(super) fn on_own_failure(&mut self, vote: &ElectionVote) {
        (self.failed_round, self.sync_retries) = (vote.round, 0);
        self.priority =
            if vote.is_claim() { ElectionRetryRankAdjustment::Yielding } else { ElectionRetryRankAdjustment::Normal };
    }

    /// Makes this member lose the next round to any candidate that has not lowered its own rank too.
    pub(super) fn yield_turn(&mut self) {
        self.priority = ElectionRetryRankAdjustment::Yielding;
    }

    /// Decides whether this member, which won with `vote` but was not established, has made enough `progress` for
    /// another attempt. If so, gives it the highest rank for the next round and returns true.
    pub(super) fn try_keep_turn(&mut self, vote: &ElectionVote, progress: FailedLeaderStartupProgress) -> bool {
        match progress {
            // These retries need no limit: each one follows a copy from a learner's log that made this member's own log
            // more recent.
            FailedLeaderStartupProgress::HistoryCopied => {}
            FailedLeaderStartupProgress::EpochAccepted
                if vote.is_fallback() && self.sync_retries < MAX_SYNC_RETRIES =>
            {
                self.sync_retries += 1;
            }
            FailedLeaderStartupProgress::EpochAccepted => return false,
        }
        (self.priority, self.turn_since_ms) = (ElectionRetryRankAdjustment::Resuming, None);
        true
    }

    /// Returns the fallback rank to add to the epoch field of this member's vote for itself. It is positive for a
    /// claim, negative if the member should lose the round, and zero for an ordinary vote.
    pub(super) fn rank(&self, now_ms: u64) -> i64 {
        let failed_round = self.failed_round.clamp(0, TOP_RANK - 1);
        let steps = match (self.priority, self.ongoing_stall(now_ms)) {
            (ElectionRetryRankAdjustment::Resuming, _) => TOP_RANK + 1,
            // Rank below every ordinary vote. If all members yield, the one whose claim failed longest ago wins.
            (ElectionRetryRankAdjustment::Yielding, _) => -1 - failed_round,
            (ElectionRetryRankAdjustment::Normal, Some(stall)) if now_ms >= stall.claims_from_ms => {
                TOP_RANK - failed_round
            }
            // This member sees no quorum, so it cannot win. Rank it below even the members that have lowered their rank
            // after a failure, or they would waste a round voting for it.
            (ElectionRetryRankAdjustment::Normal, None) if self.was_fallback_round => -1 - TOP_RANK,
            (ElectionRetryRankAdjustment::Normal, _) => 0,
        };
        steps * RANK_STEP
    }

    /// Returns the recorded election stall, unless it has expired. A stall expires when the time since a quorum was
    /// last LOOKING exceeds the longest time that a failed attempt to establish a leader can take.
    fn ongoing_stall(&self, now_ms: u64) -> Option<ElectionStallPeriod> {
        self.stall.filter(|stall| now_ms <= stall.confirmed_ms + self.max_timeout_ms + self.plain_timeout_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Zxid;
    use crate::wire::ensemble::EnsembleConfig;

    const CLAIM: i64 = TOP_RANK * RANK_STEP;
    /// The time at which a member raises the rank of its own vote, if elections have been failing since time 0.
    const STALLED_MS: u64 = 2000;

    fn vote(round: i64, rank: i64) -> ElectionVote {
        ElectionVote { leader: 1, zxid: Zxid::ZERO, round, peer_epoch: rank + 1 }
    }

    fn with_defaults() -> FailedElectionTracker {
        FailedElectionTracker::new(&ZabConfig::new(1, EnsembleConfig::default()))
    }

    fn stalled() -> FailedElectionTracker {
        let mut fallback = with_defaults();
        fallback.on_quorum_looking(0, &vote(1, 0));
        fallback.abandon_round(STALLED_MS, &vote(1, 0), false);
        fallback
    }

    #[test]
    fn member_claims_after_a_tick_or_once_another_member_does() {
        let mut fallback = with_defaults();
        fallback.on_quorum_looking(0, &vote(1, 0));
        assert_eq!((fallback.rank(STALLED_MS - 1), fallback.rank(STALLED_MS)), (0, CLAIM));
        fallback.on_quorum_looking(5, &vote(1, CLAIM));
        assert_eq!(fallback.rank(5), CLAIM);
    }

    /// Regression test: a member raised the rank of its own vote and then lost contact with the quorum. It never
    /// counted its candidacy as failed, so it kept outranking the other candidates.
    #[test]
    fn claim_fails_after_half_a_turn_even_without_a_quorum() {
        for (lasted_ms, has_failed) in [(349, false), (350, true)] {
            let mut fallback = stalled();
            fallback.start_turn(STALLED_MS);
            fallback.abandon_round(STALLED_MS + lasted_ms, &vote(2, CLAIM), true);
            assert_eq!(fallback.rank(STALLED_MS + lasted_ms) < 0, has_failed, "after {lasted_ms} ms");
        }
    }

    #[test]
    fn yielding_members_rank_by_their_last_failure_and_above_members_without_a_quorum() {
        let [earlier, later] = [2, 3].map(|round| {
            let mut fallback = stalled();
            fallback.on_own_failure(&vote(round, CLAIM));
            fallback.rank(STALLED_MS)
        });
        let mut without_quorum = with_defaults();
        without_quorum.start_turn(0);
        without_quorum.abandon_round(700, &vote(3, CLAIM), false);
        assert!(without_quorum.rank(700) < later && later < earlier && earlier < 0);
        assert_eq!(epoch_in_vote(without_quorum.rank(700) + 7), 7);
    }

    #[test]
    fn member_that_copied_history_outranks_all_claims_until_it_fails() {
        let mut fallback = stalled();
        fallback.finish_round(STALLED_MS, &vote(2, CLAIM));
        assert!(fallback.try_keep_turn(&vote(2, CLAIM), FailedLeaderStartupProgress::HistoryCopied));
        fallback.abandon_round(60_000, &vote(2, CLAIM), true);
        let rank = fallback.rank(60_000);
        assert!(rank > CLAIM, "even if the copy outlasts the stall");
        fallback.on_own_failure(&vote(3, rank));
        assert!(fallback.rank(60_000) < 0);
    }

    #[test]
    fn interrupted_sync_keeps_the_turn_of_a_claim_a_few_times() {
        let mut fallback = stalled();
        assert!(
            !fallback.try_keep_turn(&vote(2, 0), FailedLeaderStartupProgress::EpochAccepted),
            "a plain winner has no turn"
        );
        let kept =
            [(); 4].map(|()| fallback.try_keep_turn(&vote(2, CLAIM), FailedLeaderStartupProgress::EpochAccepted));
        assert_eq!(kept, [true, true, true, false]);
    }

    #[test]
    fn timeouts_double_after_two_turns_per_voter_up_to_init_limit() {
        let mut fallback = with_defaults();
        let mut timeouts = Vec::new();
        for turn in 0..60 {
            timeouts.push([0, CLAIM].map(|rank| fallback.join_timeout_ms(&vote(1, rank), 3)));
            fallback.start_turn(turn * 1000);
            fallback.abandon_round(turn * 1000 + 700, &vote(1, CLAIM), false);
        }
        assert_eq!([timeouts[5], timeouts[6], timeouts[59]], [[2000, 500], [4000, 1000], [20_000, 20_000]]);
    }
}
