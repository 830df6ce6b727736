//! Fast leader election, as in ZooKeeper's `FastLeaderElection`: each server broadcasts the best candidate it knows
//! until a quorum agrees.
//!
//! Safety does not depend on the election. If two servers both believe they are elected, only one can get its epoch
//! accepted by a quorum. Notifications may therefore be lost, delayed or duplicated. This module does not use quorum
//! connections or the disk.

mod fallback;
mod monitor;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use fallback::FailedElectionTracker;
pub(super) use fallback::{FailedLeaderStartupProgress, epoch_in_vote};
use monitor::{ElectionResponseTracker, StalledElectionReport};

pub use monitor::UnavailableVoters;

use super::epoch::NO_HISTORY;
use super::members::{CandidateEligibility, EnsembleMembership};
use super::quorum::RequiredQuorums;
use super::{ServerId, ZabConfig, ZabOutput};
use crate::wire::Zxid;
use crate::wire::ensemble::EnsembleConfig;
use crate::wire::quorum::{ServerState, VoteNotification};

/// The candidate id in an empty vote, sent by observers and non-members.
const NO_CANDIDATE: i64 = i64::MIN;
/// How long a server that votes only in the pending configuration stays a candidate, in multiples of `finalize_ms`.
const CANDIDACY_TIMEOUT_FACTOR: u64 = 10;
/// The longest interval between the notifications of a non-voter, or of a voter that votes for another server, in
/// milliseconds. Such a server may learn of a new leader only from the reply to its next notification.
const MAX_NON_CANDIDATE_RESEND_MS: u64 = 1_000;
/// The maximum number of peers whose last reply is remembered. Also bounds the set of unreachable non-voters.
const MAX_TRACKED_PEERS: usize = 256;

/// A vote in a leader election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ElectionVote {
    /// The candidate's server id.
    pub(super) leader: ServerId,
    /// The last zxid in the candidate's log.
    pub(super) zxid: Zxid,
    /// The election round in which the vote was cast.
    pub(super) round: i64,
    /// The candidate's `currentEpoch`. In a fallback election, a rank is added to it (see `fallback.rs`).
    pub(super) peer_epoch: i64,
}

impl From<&VoteNotification> for ElectionVote {
    fn from(&VoteNotification { leader, zxid, round, peer_epoch, .. }: &VoteNotification) -> Self {
        ElectionVote { leader, zxid, round, peer_epoch }
    }
}

/// The empty vote, sent by servers that are not candidates.
const NO_VOTE: ElectionVote =
    ElectionVote { leader: NO_CANDIDATE, zxid: Zxid(NO_CANDIDATE), round: 0, peer_epoch: NO_CANDIDATE };

/// The latest vote received from another server.
#[derive(Debug, Clone)]
struct ReceivedVote {
    vote: ElectionVote,
    state: ServerState,
    version: i32,
}

/// The last reply sent to a peer, with the notification that prompted it. Used to suppress duplicate replies.
#[derive(Debug)]
struct LastVoteReply {
    at_ms: u64,
    to: VoteNotification,
    vote: ElectionVote,
    state: ServerState,
}

/// Whether the elected server is known to lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ElectedLeaderConfirmation {
    Unknown,
    /// This server has asked the elected server for its state, and has not received LEADING since.
    Queried,
    Confirmed,
}

/// One server's leader election state, kept across elections.
#[derive(Debug)]
pub(super) struct FastLeaderElection {
    me: ServerId,
    /// Whether this server is a voter in the active or the pending configuration.
    is_voter: bool,
    /// In which rounds this server is a candidate.
    candidacy: CandidateEligibility,
    quorums: Arc<RequiredQuorums>,
    config: Bytes,
    /// The last configuration text received that differed from `config`. Cached to avoid parsing it again.
    other_config: Bytes,
    min_resend_ms: u64,
    max_resend_ms: u64,
    round: i64,
    /// The highest round that this server has entered. Joining a leader resets `round` to that leader's.
    highest_round: i64,
    /// This server's vote for itself, built from its log at the start of the election. Used in rounds in which it is a
    /// candidate.
    own: ElectionVote,
    /// When this server withdraws its candidacy, if it is a voter only in the pending configuration.
    withdraw_at_ms: Option<u64>,
    /// The best vote seen so far. After the election, the vote for the elected leader.
    vote: ElectionVote,
    received: BTreeMap<ServerId, ReceivedVote>,
    /// Votes from servers that are already following or leading, from any round.
    settled_votes: BTreeMap<ServerId, ReceivedVote>,
    /// LOOKING notifications received while this server was not in an election, with their arrival times.
    missed: BTreeMap<ServerId, (u64, VoteNotification)>,
    last_replies: BTreeMap<ServerId, LastVoteReply>,
    unreachable: BTreeSet<ServerId>,
    /// Candidates whose history this server has refused, each with the time until which votes for it are ignored.
    excluded: BTreeMap<ServerId, u64>,
    /// Whether this server has had an established leader since startup. Until then, an unreachable peer may simply be
    /// starting too, so its vote is still awaited.
    had_leader: bool,
    /// The earliest time at which the election may end. Provides backoff after a leader that failed immediately.
    not_before_ms: u64,
    resend_interval_ms: u64,
    send_at_ms: u64,
    /// The time at which `vote` reached a quorum.
    quorum_since_ms: Option<u64>,
    joined: Option<ElectionVote>,
    monitor: ElectionResponseTracker,
    fallback: FailedElectionTracker,
    began_ms: u64,
    leader_status: ElectedLeaderConfirmation,
    /// A winner that this server could not reach, and the time until which it is not joined again.
    avoided: Option<(ElectionVote, u64)>,
    /// The successor for which a leader that steps down casts its first vote.
    pub(super) nominee: Option<ServerId>,
}

impl FastLeaderElection {
    /// Creates the state of a server that has not started an election yet.
    pub(super) fn new(config: &ZabConfig, members: &EnsembleMembership) -> Self {
        FastLeaderElection {
            me: config.server_id,
            is_voter: members.quorums().is_voter(config.server_id),
            candidacy: members.candidacy(false),
            quorums: members.quorums().clone(),
            config: members.current().to_string().into(),
            other_config: Bytes::new(),
            min_resend_ms: config.finalize_ms,
            max_resend_ms: config.max_notification_ms,
            round: 0,
            highest_round: 0,
            own: NO_VOTE,
            withdraw_at_ms: None,
            vote: NO_VOTE,
            received: BTreeMap::new(),
            settled_votes: BTreeMap::new(),
            missed: BTreeMap::new(),
            last_replies: BTreeMap::new(),
            unreachable: BTreeSet::new(),
            excluded: BTreeMap::new(),
            had_leader: false,
            not_before_ms: 0,
            resend_interval_ms: config.finalize_ms,
            send_at_ms: 0,
            quorum_since_ms: None,
            joined: None,
            monitor: ElectionResponseTracker::default(),
            fallback: FailedElectionTracker::new(config),
            began_ms: 0,
            leader_status: ElectedLeaderConfirmation::Unknown,
            avoided: None,
            nominee: None,
        }
    }

    /// Updates the quorums when a configuration is activated or an election starts.
    pub(super) fn set_members(&mut self, members: &EnsembleMembership) {
        self.quorums = members.quorums().clone();
        self.is_voter = self.quorums.is_voter(self.me);
        self.config = members.current().to_string().into();
    }

    /// Parses the configuration text of a notification. Returns `None` if the text is invalid. Also returns `None`,
    /// without parsing, in the common case that it equals this server's configuration or the last text parsed.
    pub(super) fn parse_unseen_config(&mut self, text: &Bytes) -> Option<EnsembleConfig> {
        if *text == self.config || *text == self.other_config {
            return None;
        }
        self.other_config = text.clone();
        EnsembleConfig::from_config_data(text)
    }

    /// Builds a vote for `leader` in the current round, for example for a leader designated by a reconfiguration.
    pub(super) fn vote_for(&self, leader: ServerId, zxid: Zxid, epoch: u32) -> ElectionVote {
        ElectionVote { leader, zxid, round: self.round, peer_epoch: i64::from(epoch) }
    }

    /// Starts an election in a new round. `last` is the last logged zxid, or [`NO_HISTORY`] if the log may be
    /// incomplete, and `epoch` is `currentEpoch`. The election does not end before `not_before_ms`.
    pub(super) fn begin(
        &mut self,
        now_ms: u64,
        not_before_ms: u64,
        (last, epoch): (Zxid, u32),
        candidacy: CandidateEligibility,
        out: &mut VecDeque<ZabOutput>,
    ) {
        // A deliberate delay is no reason to warn.
        self.monitor.begin(now_ms.max(not_before_ms));
        self.began_ms = now_ms;
        self.own = self.vote_for(self.me, last, epoch);
        self.candidacy = candidacy;
        self.enter_round(now_ms, self.round.saturating_add(1));
        self.not_before_ms = not_before_ms;
        self.resend_interval_ms = self.min_resend_ms;
        self.settled_votes.clear();
        self.joined = None;
        // A leader that steps down votes for its successor with a zxid beyond its own log. No member's log is longer,
        // so this vote outranks all ordinary votes, also on ZooKeeper members.
        let nomination = |nominee| self.vote_for(nominee, last.max(Zxid::new(epoch, 0)).next(), epoch);
        let first_vote = self.nominee.map_or_else(|| self.initial_vote(now_ms), nomination);
        self.new_round(first_vote);
        self.broadcast(now_ms, out);
        self.replay_missed(now_ms, out);
    }

    /// Replays notifications that arrived just before this election started. The first server to detect a leader
    /// failure votes before the others are LOOKING, and resends only after a delay. Notifications older than the
    /// minimum resend interval are dropped as stale.
    fn replay_missed(&mut self, now_ms: u64, out: &mut VecDeque<ZabOutput>) {
        for (from, (at_ms, incoming)) in std::mem::take(&mut self.missed) {
            if now_ms < at_ms + self.min_resend_ms && incoming.round >= self.round {
                self.on_notification(now_ms, ServerState::Looking, from, &incoming, out);
            }
        }
    }

    /// Handles a notification. `state` is this server's own state; unless it is LOOKING, the server replies but counts
    /// no votes.
    pub(super) fn on_notification(
        &mut self,
        now_ms: u64,
        state: ServerState,
        from: ServerId,
        incoming: &VoteNotification,
        out: &mut VecDeque<ZabOutput>,
    ) {
        let from_voter = self.quorums.is_voter(from);
        if from_voter {
            self.monitor.on_notification(from);
            self.monitor.set_history_lost(from, incoming.zxid == NO_HISTORY);
        }
        let looking = state == ServerState::Looking;
        let behind = looking && incoming.state == ServerState::Looking && incoming.round < self.round;
        // Reply to a LOOKING sender if it is in an earlier round, if it is not a voter, or if this server is not
        // LOOKING.
        if behind || (incoming.state == ServerState::Looking && (!from_voter || !looking)) {
            self.reply(now_ms, state, from, incoming, out);
        }
        if !looking && from_voter {
            self.missed.remove(&from);
            if incoming.state == ServerState::Looking {
                self.missed.insert(from, (now_ms, incoming.clone()));
            }
        }
        if !looking && from == self.vote.leader {
            self.set_leader_confirmed(incoming.state == ServerState::Leading);
        }
        if !looking || !from_voter || from == self.me || incoming.zxid == NO_HISTORY {
            return;
        }
        let is_excluded = self.excluded.get(&incoming.leader).is_some_and(|until_ms| now_ms < *until_ms);
        if is_excluded || !self.quorums.is_voter(incoming.leader) {
            self.follow_later_round(now_ms, incoming, out);
            return self.track_looking(now_ms, from, incoming.state);
        }
        let received = ReceivedVote { vote: incoming.into(), state: incoming.state, version: incoming.version };
        match incoming.state {
            ServerState::Looking => self.on_looking_vote(now_ms, from, received, out),
            ServerState::Following | ServerState::Leading => self.on_established_vote(now_ms, from, received),
            ServerState::Observing => {}
        }
        self.track_looking(now_ms, from, incoming.state);
        self.update_quorum(now_ms);
    }

    /// Records the state of a voter, and whether a quorum is now LOOKING.
    fn track_looking(&mut self, now_ms: u64, from: ServerId, state: ServerState) {
        if state != ServerState::Looking {
            self.fallback.looking.remove(&from);
            return;
        }
        self.fallback.looking.insert(from);
        let is_looking = |id| id == self.me || self.fallback.looking.contains(&id);
        if self.is_voter && self.has_history() && self.quorums.are_met(is_looking) {
            self.fallback.on_quorum_looking(now_ms, &self.vote);
        }
    }

    /// Replies with the current vote, rate-limiting identical replies. Replies look the same as requests on the wire,
    /// so two servers could otherwise reply to each other forever.
    fn reply(
        &mut self,
        now_ms: u64,
        state: ServerState,
        from: ServerId,
        incoming: &VoteNotification,
        out: &mut VecDeque<ZabOutput>,
    ) {
        let is_duplicate = |last: &LastVoteReply| last.to == *incoming && last.vote == self.vote && last.state == state;
        if self
            .last_replies
            .get(&from)
            .is_some_and(|last| is_duplicate(last) && now_ms < last.at_ms + self.min_resend_ms)
        {
            return;
        }
        if self.last_replies.len() >= MAX_TRACKED_PEERS {
            self.last_replies.clear();
        }
        self.last_replies.insert(from, LastVoteReply { at_ms: now_ms, to: incoming.clone(), vote: self.vote, state });
        self.send_vote(from, state, out);
    }

    /// Returns the winning vote once the election has ended.
    pub(super) fn decision(&self, now_ms: u64) -> Option<ElectionVote> {
        let (due, vote) = self.outcome()?;
        (due <= now_ms).then_some(vote)
    }

    /// Returns the next time at which [`FastLeaderElection::tick`] or [`FastLeaderElection::decision`] must be called.
    pub(super) fn due_ms(&self) -> u64 {
        let decision_ms = self.outcome().map(|(due, _)| due);
        let due = [decision_ms, self.withdraw_at_ms, self.round_deadline_ms()].into_iter().flatten().min();
        due.map_or(self.send_at_ms, |due| due.min(self.send_at_ms))
    }

    /// Runs the election timers: withdraws an expired candidacy, abandons a round without a winner, and resends the
    /// vote with exponential backoff.
    pub(super) fn tick(&mut self, now_ms: u64, out: &mut VecDeque<ZabOutput>) {
        // Skip the warning while this server refuses a candidate: it would wrongly blame the network.
        if self.excluded.values().all(|until_ms| now_ms >= *until_ms) {
            self.warn_if_stalled(now_ms);
        }
        let has_timed_out = self.round_deadline_ms().is_some_and(|at| now_ms >= at);
        if has_timed_out {
            self.resend_interval_ms = self.min_resend_ms;
        }
        if has_timed_out || self.withdraw_at_ms.is_some_and(|at| now_ms >= at) {
            self.enter_round(now_ms, self.round.saturating_add(1));
            self.new_round(self.initial_vote(now_ms));
            return self.broadcast(now_ms, out);
        }
        if now_ms >= self.send_at_ms {
            self.resend_interval_ms = (self.resend_interval_ms * 2).min(self.max_resend_ms);
            self.broadcast(now_ms, out);
        }
    }

    /// Logs a warning if the election has been running for a long time.
    fn warn_if_stalled(&mut self, now_ms: u64) {
        let voters = self.quorums.voters();
        if let Some(StalledElectionReport { voters, silent }) = self.monitor.report(now_ms, self.me, &voters) {
            let responsive = voters - silent.len();
            tracing::warn!(
                responsive,
                voters,
                ?silent,
                "from this member's view there is no leader, so clients are not served here (except in read-only \
                 mode); any members in `silent` are down, unreachable on their election port, or refuse this server \
                 (see their logs)"
            );
            if let Some(reason) = self.missing_votes() {
                tracing::error!(
                    %reason,
                    "no safe quorum: members that may have lost data cannot vote. Check first whether this member \
                     is only cut off from a working leader"
                );
            }
        }
    }

    /// Returns the voters that cannot help to elect a leader, if a voter is known to have lost its history and the
    /// intact voters that respond do not form a quorum.
    pub(super) fn missing_votes(&self) -> Option<UnavailableVoters> {
        self.monitor.missing_votes(self.me, self.has_history(), &self.quorums)
    }

    /// Handles a new election connection. During an election, resends the vote if the peer is a voter, because the peer
    /// may have missed it.
    pub(super) fn link_up(&mut self, now_ms: u64, state: ServerState, peer: ServerId, out: &mut VecDeque<ZabOutput>) {
        self.unreachable.remove(&peer);
        if state == ServerState::Looking && self.quorums.is_voter(peer) {
            self.send_vote(peer, state, out);
            self.update_quorum(now_ms);
        }
    }

    /// Ignores votes for `candidate` until `until_ms`, or until its election connection closes, because it may then
    /// restart with other data.
    pub(super) fn exclude(&mut self, candidate: ServerId, until_ms: u64) {
        self.excluded.insert(candidate, until_ms);
    }

    /// Returns whether the sender is LOOKING in a later round than the one this server finished.
    pub(super) fn is_in_later_round(&self, incoming: &VoteNotification) -> bool {
        incoming.state == ServerState::Looking && incoming.round > self.round
    }

    /// Returns whether the peer's election port is known to be unreachable.
    pub(super) fn is_unreachable(&self, peer: ServerId) -> bool {
        self.unreachable.contains(&peer)
    }

    /// Marks the peer as unreachable, and stops ignoring votes for it. Once this server has had a leader, elections do
    /// not wait for the vote of an unreachable peer.
    pub(super) fn link_down(&mut self, now_ms: u64, peer: ServerId) {
        self.monitor.on_link_down(peer);
        self.excluded.remove(&peer);
        self.fallback.looking.remove(&peer);
        if peer == self.vote.leader {
            self.set_leader_confirmed(false);
        }
        // Non-members can connect with any id, so bound the set.
        if self.quorums.is_voter(peer) || self.unreachable.len() < MAX_TRACKED_PEERS {
            self.unreachable.insert(peer);
            self.update_quorum(now_ms);
        }
    }

    /// Ends the election. From now on, LOOKING peers receive `vote` as the reply.
    pub(super) fn finish(&mut self, now_ms: u64, vote: ElectionVote) {
        let leads = self.settled_votes.get(&vote.leader).is_some_and(|leader| leader.state == ServerState::Leading);
        self.leader_status =
            if leads { ElectedLeaderConfirmation::Confirmed } else { ElectedLeaderConfirmation::Unknown };
        self.fallback.finish_round(now_ms, &vote);
        self.round = vote.round;
        self.vote = vote;
        self.received.clear();
        self.settled_votes.clear();
        self.quorum_since_ms = None;
        self.withdraw_at_ms = None;
        self.joined = None;
    }

    /// Records the established leader's epoch, which is included in replies from now on.
    pub(super) fn established(&mut self, epoch: u32) {
        self.had_leader = true;
        self.monitor.on_established();
        self.fallback.reset();
        self.vote.peer_epoch = i64::from(epoch);
    }

    fn on_looking_vote(&mut self, now_ms: u64, from: ServerId, received: ReceivedVote, out: &mut VecDeque<ZabOutput>) {
        let peer_had_leader = self.settled_votes.remove(&from).is_some();
        if !self.has_history() {
            // A server without history can only join a leader elected by the others. They will finish soon, so reset
            // the backoff to ask again soon. Never postpone the resend: frequent votes would prevent it.
            self.round = self.round.max(received.vote.round);
            self.resend_interval_ms = self.min_resend_ms;
            self.send_at_ms = self.send_at_ms.min(now_ms + self.min_resend_ms);
            return;
        }
        if received.vote.round < self.round {
            return;
        }
        if received.vote.round > self.round {
            self.enter_round(now_ms, received.vote.round);
            let own = self.initial_vote(now_ms);
            let better = if self.beats(&received.vote, &own) { received.vote } else { own };
            self.new_round(better);
            if better.is_fallback() {
                self.resend_interval_ms = self.min_resend_ms;
            }
            self.broadcast(now_ms, out);
        } else if self.beats(&received.vote, &self.vote) {
            self.adopt(received.vote);
            self.broadcast(now_ms, out);
        } else if peer_had_leader && self.beats(&self.vote, &received.vote) {
            // The peer was not LOOKING when it received this server's vote, and ZooKeeper discards such votes. Resend
            // it.
            self.send_vote(from, ServerState::Looking, out);
        }
        self.received.insert(from, received);
    }

    /// Handles a vote that is not counted, because its candidate is not a voter or was refused. Joins the sender's
    /// round if the sender is LOOKING in a later one.
    ///
    /// A server that does not yet know it is a voter in the pending configuration sends an empty vote and then adopts
    /// the others' vote. Its vote may be needed for a quorum, so the rounds must match.
    fn follow_later_round(&mut self, now_ms: u64, incoming: &VoteNotification, out: &mut VecDeque<ZabOutput>) {
        if self.is_in_later_round(incoming) {
            self.enter_round(now_ms, incoming.round);
            self.new_round(self.initial_vote(now_ms));
            self.broadcast(now_ms, out);
        }
    }

    /// Handles a FOLLOWING or LEADING notification. Joins a server that reports LEADING if a quorum supports it, if
    /// this server voted for it in the round that it won, or if it won this or a later round with a vote whose rank was
    /// adjusted after failed elections (see `fallback.rs`).
    fn on_established_vote(&mut self, now_ms: u64, from: ServerId, received: ReceivedVote) {
        let ReceivedVote { vote, version, state } = received;
        if self.avoided.is_some_and(|(failed, until_ms)| {
            (failed.leader, failed.round) == (vote.leader, vote.round) && now_ms < until_ms
        }) {
            return;
        }
        if vote.round == self.round {
            self.received.insert(from, received.clone());
        }
        self.settled_votes.insert(from, received);
        let same_round = vote.round == self.round
            && self.has_quorum(&self.received, |other| other.vote == vote)
            && self.leads(&self.received, &vote);
        // Version 0 notifications carry no epoch. When comparing one with a newer version, compare only the leader id.
        let follows = |other: &ReceivedVote| {
            other.vote.leader == vote.leader
                && ((other.version == 0) != (version == 0) || other.vote.peer_epoch == vote.peer_epoch)
        };
        // The pending configuration in this log may never have been activated, so its quorum is not required.
        let any_round = self.quorums.is_active_met(|id| self.settled_votes.get(&id).is_some_and(follows))
            && self.leads(&self.settled_votes, &vote);
        // Trust this server's candidate when it reports LEADING in this round. In a partial partition, it may be the
        // only server that has received the votes of a quorum.
        let has_won = (state, from, vote.round) == (ServerState::Leading, self.vote.leader, self.round);
        // After failed elections, the winner may need this server for its quorum, even if this server was busy while
        // the others voted.
        let has_turn = (state, from) == (ServerState::Leading, vote.leader)
            && vote.is_fallback()
            && vote.round >= self.round
            && self.is_voter
            && self.has_history();
        if same_round || any_round || has_won || has_turn {
            self.joined = Some(vote);
        }
    }

    fn leads(&self, received: &BTreeMap<ServerId, ReceivedVote>, vote: &ElectionVote) -> bool {
        if vote.leader == self.me {
            return self.has_history() && vote.round == self.round;
        }
        received.get(&vote.leader).is_some_and(|leader| leader.state == ServerState::Leading)
    }

    /// Returns whether the log holds every transaction this server ever acknowledged. If not, it neither votes nor
    /// leads.
    fn has_history(&self) -> bool {
        self.own.zxid != NO_HISTORY
    }

    fn has_quorum(&self, received: &BTreeMap<ServerId, ReceivedVote>, agrees: impl Fn(&ReceivedVote) -> bool) -> bool {
        self.quorums.are_met(|id| received.get(&id).is_some_and(&agrees))
    }

    /// Updates `quorum_since_ms` according to whether the current vote has a quorum.
    fn update_quorum(&mut self, now_ms: u64) {
        let vote = self.vote;
        if vote.leader != NO_CANDIDATE && self.has_quorum(&self.received, |received| received.vote == vote) {
            self.quorum_since_ms.get_or_insert(now_ms);
        } else {
            self.quorum_since_ms = None;
        }
    }

    /// Returns the time at which the election ends and the winning vote, or `None` if there is no winner yet. Further
    /// votes can change the result.
    fn outcome(&self) -> Option<(u64, ElectionVote)> {
        if let Some(joined) = self.joined {
            return Some((self.not_before_ms, joined));
        }
        let Some(since) = self.quorum_since_ms else { return self.unsupported_leader() };
        // Failed elections suggest a partial partition, so the candidate may not receive the votes that this server
        // has. Wait until it reports LEADING.
        if self.vote.is_fallback() && self.vote.leader != self.me {
            return None;
        }
        let agrees = |id: &ServerId| self.received.get(id).is_some_and(|received| received.vote == self.vote);
        let is_lost = |id: &ServerId| self.had_leader && self.unreachable.contains(id);
        let all = self.quorums.voters().iter().all(|id| agrees(id) || is_lost(id));
        // Once all reachable voters agree, no better vote can arrive, so skip `finalizeWait`. The exception is a vote
        // whose rank was adjusted after failed elections. Its winner has only a short time to gather learners, and
        // would spend much of it waiting for ZooKeeper members, which never skip `finalizeWait`.
        let wait = if all && !self.vote.is_fallback() { 0 } else { self.min_resend_ms };
        Some((self.not_before_ms.max(since + wait), self.vote))
    }

    /// Returns a server that reports LEADING without a visible quorum, and when to join it. It may have lost its
    /// voters, or this server may not reach them. This server joins only if it sees no quorum for a new election.
    fn unsupported_leader(&self) -> Option<(u64, ElectionVote)> {
        if !self.has_history() || self.fallback.is_quorum_looking() {
            return None;
        }
        let leaders = self.settled_votes.iter().filter(|(id, received)| {
            received.state == ServerState::Leading && received.vote.leader == **id && !self.is_unreachable(**id)
        });
        let vote = leaders.map(|(_, received)| received.vote).max_by_key(|vote| vote.round)?;
        // After failed elections, members take turns as candidate (see `fallback.rs`). Count the delay from the start
        // of the current turn, because its candidate may need this server's vote to reach a quorum.
        let since_ms = self.fallback.turn_since_ms().unwrap_or(self.began_ms);
        Some((self.not_before_ms.max(since_ms + self.fallback.quorum_search_ms()), vote))
    }

    /// Returns when to abandon the current round, or `None` if it has a winner or no quorum takes part in it.
    fn round_deadline_ms(&self) -> Option<u64> {
        self.fallback.round_deadline_ms(&self.vote, self.quorums.voters().len()).filter(|_| self.outcome().is_none())
    }

    /// Returns whether `vote` ranks above `than`: by epoch (including any fallback rank), then zxid, then server id. A
    /// candidate that may not lead loses to any candidate that may.
    fn beats(&self, vote: &ElectionVote, than: &ElectionVote) -> bool {
        let rank = |vote: &ElectionVote| (self.quorums.may_lead(vote.leader), vote.peer_epoch, vote.zxid, vote.leader);
        rank(vote) > rank(than)
    }

    /// Enters `round`. A server that votes only in the pending configuration is a candidate only in even rounds and for
    /// a limited time, because members without the reconfiguration do not recognize it and may be needed for a quorum.
    fn enter_round(&mut self, now_ms: u64, round: i64) {
        self.fallback.abandon_round(now_ms, &self.vote, self.vote.leader == self.me);
        (self.round, self.highest_round) = (round, self.highest_round.max(round));
        let is_temporary_candidate =
            self.candidacy == CandidateEligibility::AlternateRounds && self.is_candidate_round();
        self.withdraw_at_ms = is_temporary_candidate.then(|| now_ms + CANDIDACY_TIMEOUT_FACTOR * self.min_resend_ms);
    }

    fn is_candidate_round(&self) -> bool {
        self.round % 2 == 0
    }

    /// Returns the initial vote for a round: this server's own if it is a candidate. A server without history always
    /// sends its own vote, whose zxid is `NO_HISTORY`.
    fn initial_vote(&self, now_ms: u64) -> ElectionVote {
        // A voter with weight 0 must not raise its rank after failed elections (see `fallback.rs`). It switches to any
        // other candidate, so it would never record a failure of its own and lower that rank again. Members whose
        // pending configuration gives it a weight would then vote for it in every round.
        let max_rank = if self.quorums.may_lead(self.me) { i64::MAX } else { 0 };
        let rank = self.fallback.rank(now_ms).min(max_rank);
        let ranked = ElectionVote { peer_epoch: self.own.peer_epoch + rank, ..self.own };
        match self.candidacy {
            _ if !self.has_history() => self.own,
            CandidateEligibility::Always => ranked,
            CandidateEligibility::AlternateRounds if self.is_candidate_round() => ranked,
            _ if self.is_voter => self.withdrawal_vote(),
            _ => NO_VOTE,
        }
    }

    /// Returns a vote that loses to every other, used to withdraw a candidacy. An empty vote would not work: ZooKeeper
    /// servers drop their vote for this server only in a later round, and ignore the round of an empty vote.
    fn withdrawal_vote(&self) -> ElectionVote {
        self.quorums.any_active_candidate().map_or(NO_VOTE, |other| self.vote_for(other, Zxid::ZERO, 0))
    }

    fn new_round(&mut self, vote: ElectionVote) {
        self.received.clear();
        self.adopt(vote);
    }

    fn adopt(&mut self, vote: ElectionVote) {
        self.vote = ElectionVote { round: self.round, ..vote };
        self.quorum_since_ms = None;
        if self.is_voter && self.has_history() {
            let received =
                ReceivedVote { vote: self.vote, state: ServerState::Looking, version: VoteNotification::VERSION };
            self.received.insert(self.me, received);
        }
    }

    fn broadcast(&mut self, now_ms: u64, out: &mut VecDeque<ZabOutput>) {
        for to in self.quorums.voters() {
            if to != self.me {
                self.send_vote(to, ServerState::Looking, out);
            }
        }
        if self.vote.is_fallback() && self.vote.leader != NO_CANDIDATE {
            self.fallback.start_turn(now_ms);
        }
        if !self.is_voter || self.vote.leader != self.me {
            self.resend_interval_ms = self.resend_interval_ms.min(MAX_NON_CANDIDATE_RESEND_MS).max(self.min_resend_ms);
        }
        self.send_at_ms = now_ms + self.resend_interval_ms;
        self.update_quorum(now_ms);
    }

    fn send_vote(&self, to: ServerId, state: ServerState, out: &mut VecDeque<ZabOutput>) {
        let ElectionVote { leader, zxid, round, peer_epoch } = self.vote;
        let round = if state == ServerState::Looking { self.round } else { round };
        let version = VoteNotification::VERSION;
        let notification =
            VoteNotification { state, leader, zxid, round, peer_epoch, version, config: self.config.clone() };
        out.push_back(ZabOutput::Notify { to, notification });
    }
}

/// Methods for the phase between the end of an election and the establishment of its winner as leader.
impl FastLeaderElection {
    /// Sends LEADING to the voters if this server has won with a vote whose rank was adjusted after failed elections
    /// (see `fallback.rs`). They do not join such a winner until it reports LEADING.
    pub(super) fn announce_victory(&self, out: &mut VecDeque<ZabOutput>) {
        if self.vote.leader == self.me && self.vote.is_fallback() {
            tracing::warn!(
                "earlier elections produced no leader, so members took turns as candidate, and this member won. Check \
                 the network between members"
            );
            for to in self.quorums.voters().into_iter().filter(|to| *to != self.me) {
                self.send_vote(to, ServerState::Leading, out);
            }
        }
    }

    /// Returns the time that a candidate has to win a round, in milliseconds.
    pub(super) fn turn_ms(&self) -> u64 {
        self.fallback.turn_ms(&self.vote, self.quorums.voters().len())
    }

    /// Returns the time that a quorum has to connect to the elected server, in milliseconds.
    pub(super) fn join_timeout_ms(&self) -> u64 {
        self.fallback.join_timeout_ms(&self.vote, self.quorums.voters().len())
    }

    pub(super) fn is_leader_confirmed(&self) -> bool {
        self.leader_status == ElectedLeaderConfirmation::Confirmed
    }

    fn set_leader_confirmed(&mut self, is_confirmed: bool) {
        if is_confirmed != self.is_leader_confirmed() {
            self.leader_status =
                if is_confirmed { ElectedLeaderConfirmation::Confirmed } else { ElectedLeaderConfirmation::Unknown };
        }
    }

    pub(super) fn should_query_leader(&self) -> bool {
        self.leader_status == ElectedLeaderConfirmation::Unknown
    }

    /// Repeats this server's vote to the elected server, which replies with its state if its election has ended.
    pub(super) fn query_leader(&mut self, out: &mut VecDeque<ZabOutput>) {
        self.leader_status = ElectedLeaderConfirmation::Queried;
        self.send_vote(self.vote.leader, ServerState::Looking, out);
    }

    /// Until `until_ms`, ignores FOLLOWING and LEADING notifications that name the last election's winner and round.
    pub(super) fn avoid_leader(&mut self, until_ms: u64) {
        self.avoided = Some((self.vote, until_ms));
    }

    /// Returns whether a notification shows that a voter has given up on the elected server: it has begun a new round,
    /// or backs a higher-ranked candidate in the same round. Applies only after failed elections (see `fallback.rs`).
    pub(super) fn is_superseded_by(&self, from: ServerId, incoming: &VoteNotification) -> bool {
        let vote = ElectionVote::from(incoming);
        let is_candidacy = matches!(incoming.state, ServerState::Looking | ServerState::Leading)
            && incoming.zxid != NO_HISTORY
            && self.quorums.is_voter(from)
            && self.quorums.is_voter(vote.leader);
        // Compare with `highest_round`, so that a round counts as new only once, however often its votes are resent.
        // The winner's own round is not new either, even if this server joined the winner without entering that round.
        let is_unseen_round = vote.round > self.highest_round && vote.round != self.vote.round;
        let is_new_round = is_unseen_round && (vote.is_fallback() || self.vote.is_fallback());
        let is_same_round = vote.round == self.round && vote.round >= self.highest_round;
        is_candidacy && (is_new_round || (is_same_round && vote.is_claim() && self.beats(&vote, &self.vote)))
    }

    /// Returns whether the winner of `vote` may have an older log than this server, because it has won by its rank or
    /// without a quorum that this server has seen. Valid until [`FastLeaderElection::finish`].
    pub(super) fn may_have_older_log(&self, vote: &ElectionVote) -> bool {
        vote.is_fallback() || (self.joined.is_none() && self.quorum_since_ms.is_none())
    }

    /// Records that this server's role ended before the leader was established. If this server was the winner, decides
    /// whether it gets priority in the next round or counts as failed.
    pub(super) fn on_role_failed(&mut self, progress: Option<FailedLeaderStartupProgress>, is_superseded: bool) {
        if self.vote.leader != self.me {
            return;
        }
        if progress.is_some_and(|progress| self.fallback.try_keep_turn(&self.vote, progress)) {
            // The next round must supersede any that the other members have begun meanwhile.
            self.round = self.missed.values().map(|(_, incoming)| incoming.round).fold(self.round, i64::max);
        } else if !is_superseded {
            // If the voters moved on to another candidate instead, `abandon_round` decides whether this server had
            // enough time for its attempt to count as failed.
            self.fallback.on_own_failure(&self.vote);
        }
    }

    /// Makes this server lose the next election to any candidate that has not lowered its own rank too.
    pub(super) fn yield_turn(&mut self) {
        self.fallback.yield_turn();
    }
}

#[cfg(test)]
mod tests;
