//! One test for each rule of fast leader election.

use super::*;
use crate::wire::ensemble::EnsembleConfig;
use crate::zab::members::EnsembleMembership;

const VOTERS: &str = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2:observer\n";

struct FastLeaderElectionFixture {
    election: FastLeaderElection,
    out: VecDeque<ZabOutput>,
}

/// Returns server `me` at time 0 in round 1, with last zxid 3:5.
fn looking(me: ServerId) -> FastLeaderElectionFixture {
    looking_in(me, VOTERS)
}

fn looking_in(me: ServerId, members: &str) -> FastLeaderElectionFixture {
    let config = ZabConfig::new(me, members.parse::<EnsembleConfig>().unwrap_or_default());
    let members = EnsembleMembership::new(me, config.ensemble.clone());
    let mut looking =
        FastLeaderElectionFixture { election: FastLeaderElection::new(&config, &members), out: VecDeque::new() };
    looking.election.begin(0, 0, (Zxid::new(3, 5), 3), members.candidacy(false), &mut looking.out);
    looking
}

fn notification_from(state: ServerState, leader: ServerId, round: i64, counter: u32) -> VoteNotification {
    VoteNotification {
        state,
        leader,
        zxid: Zxid::new(3, counter),
        round,
        peer_epoch: 3,
        version: VoteNotification::VERSION,
        config: Bytes::new(),
    }
}

impl FastLeaderElectionFixture {
    fn receive(&mut self, at_ms: u64, from: ServerId, incoming: &VoteNotification) -> Vec<(ServerId, ServerId)> {
        self.take_sent();
        self.election.on_notification(at_ms, ServerState::Looking, from, incoming, &mut self.out);
        self.take_sent()
    }

    /// Delivers a tick, and returns the notifications that it causes.
    fn tick(&mut self, at_ms: u64) -> Vec<(ServerId, ServerId)> {
        self.take_sent();
        self.election.tick(at_ms, &mut self.out);
        self.take_sent()
    }

    /// Drains the sent notifications as (recipient, candidate) pairs.
    fn take_sent(&mut self) -> Vec<(ServerId, ServerId)> {
        let sent = self.out.drain(..).filter_map(|output| match output {
            ZabOutput::Notify { to, notification } => Some((to, notification.leader)),
            _ => None,
        });
        sent.collect()
    }

    fn winner(&self, at_ms: u64) -> Option<ServerId> {
        self.election.decision(at_ms).map(|vote| vote.leader)
    }
}

use ServerState::{Following, Leading, Looking as L, Observing};

#[test]
fn voters_start_by_voting_for_themselves() {
    assert_eq!(looking(1).take_sent(), [(2, 1), (3, 1)]);
    assert_eq!(
        looking(4).take_sent(),
        [(1, NO_CANDIDATE), (2, NO_CANDIDATE), (3, NO_CANDIDATE)],
        "an observer sends an empty vote"
    );
}

#[test]
fn a_better_vote_is_adopted_and_passed_on() {
    let mut two = looking(2);
    assert_eq!(two.receive(1, 1, &notification_from(L, 1, 1, 5)), [], "a lower id with the same log is not better");
    assert_eq!(two.receive(1, 1, &notification_from(L, 1, 1, 6)), [(1, 1), (3, 1)], "a longer log is better");
    let epoch = VoteNotification { peer_epoch: 4, ..notification_from(L, 3, 1, 1) };
    assert_eq!(two.receive(2, 3, &epoch), [(1, 3), (3, 3)], "a later epoch beats any log");
}

#[test]
fn the_election_ends_at_once_when_all_agree() {
    let mut three = looking(3);
    three.receive(5, 1, &notification_from(L, 3, 1, 5));
    assert_eq!(three.winner(5), None, "a quorum waits for a better vote");
    assert_eq!(three.election.due_ms(), 200);
    three.receive(6, 2, &notification_from(L, 3, 1, 5));
    assert_eq!(three.winner(6), Some(3));
}

#[test]
fn quorum_waits_finalize_wait_for_a_better_vote() {
    let mut two = looking(2);
    two.receive(5, 1, &notification_from(L, 2, 1, 5));
    assert_eq!((two.winner(204), two.winner(205)), (None, Some(2)));
    two.receive(100, 3, &notification_from(L, 3, 1, 9));
    assert_eq!(two.winner(205), None, "a better vote restarts the wait");
    two.receive(101, 1, &notification_from(L, 3, 1, 9));
    assert_eq!(two.winner(101), Some(3));
}

/// Regression test: when all members started together, Menagerie ended the election as soon as two were connected. The
/// ZooKeeper member was still waiting and received the third vote, so two servers led, one without followers until
/// `initLimit` expired.
#[test]
fn unreachable_voter_is_awaited_only_at_startup() {
    let mut two = looking(2);
    two.receive(5, 1, &notification_from(L, 2, 1, 5));
    two.election.link_down(6, 3);
    assert_eq!((two.winner(204), two.winner(205)), (None, Some(2)), "server 3 may still be starting");
    two.election.established(3);
    assert_eq!(two.winner(6), Some(2));
    two.election.link_up(7, L, 3, &mut two.out);
    assert_eq!(two.winner(7), None);
    assert_eq!(two.take_sent().last(), Some(&(3, 2)), "the vote is resent on reconnect");
}

#[test]
fn votes_from_and_for_non_voters_are_ignored() {
    let mut two = looking(2);
    for non_voter in [4, 9] {
        assert_eq!(
            two.receive(1, non_voter, &notification_from(L, 2, 1, 5)),
            [(non_voter, 2)],
            "non-voters get a reply"
        );
    }
    two.receive(1, 1, &notification_from(L, 9, 1, 9));
    two.receive(1, 1, &notification_from(L, NO_CANDIDATE, 1, 9));
    assert_eq!((two.winner(500), two.election.vote.leader), (None, 2), "votes for non-voters are ignored");
    two.receive(1, 1, &VoteNotification { zxid: Zxid(-1), ..notification_from(L, 2, 1, 5) });
    assert_eq!(two.winner(500), None);
}

#[test]
fn later_round_discards_earlier_votes() {
    let mut two = looking(2);
    two.receive(1, 1, &notification_from(L, 2, 1, 5));
    assert_eq!(
        two.receive(2, 3, &notification_from(L, 1, 7, 1)),
        [(1, 2), (3, 2)],
        "its own vote is better, and is for round 7 now"
    );
    assert_eq!((two.election.round, two.winner(900)), (7, None), "the vote of round 1 is forgotten");
}

#[test]
fn an_earlier_round_is_answered_and_not_counted() {
    let mut two = looking(2);
    two.receive(1, 3, &notification_from(L, 2, 7, 5));
    assert_eq!(two.receive(2, 1, &notification_from(L, 2, 1, 5)), [(1, 2)]);
    assert!(!two.election.received.contains_key(&1));
}

#[test]
fn established_ensemble_is_joined_in_any_round() {
    let mut one = looking(1);
    one.receive(1, 2, &notification_from(Following, 3, 9, 1));
    assert_eq!(one.winner(900), None, "one of three is not a quorum");
    one.receive(2, 3, &notification_from(Leading, 3, 9, 1));
    assert_eq!(one.winner(2), Some(3), "the leader is joined although its log is behind");
    assert_eq!(one.election.decision(2).map(|vote| vote.round), Some(9));
}

#[test]
fn leader_is_joined_only_if_it_reports_leading() {
    let mut one = looking(1);
    one.receive(1, 2, &notification_from(Following, 3, 9, 1));
    one.receive(2, 3, &notification_from(Following, 3, 9, 1));
    assert_eq!(one.winner(900), None);
}

#[test]
fn followers_of_different_epochs_are_no_quorum() {
    let mut one = looking(1);
    one.receive(1, 2, &VoteNotification { peer_epoch: 2, ..notification_from(Following, 3, 9, 1) });
    one.receive(2, 3, &notification_from(Leading, 3, 9, 1));
    assert_eq!(one.winner(900), None);
    one.receive(3, 2, &VoteNotification { peer_epoch: 0, version: 0, ..notification_from(Following, 3, 9, 1) });
    assert_eq!(one.winner(3), Some(3), "a 3.4 server does not send the epoch");
}

#[test]
fn an_observer_joins_and_is_not_counted() {
    let mut four = looking(4);
    four.receive(1, 1, &notification_from(L, 3, 1, 5));
    assert_eq!(four.winner(900), None);
    four.receive(2, 3, &notification_from(L, 3, 1, 5));
    assert_eq!(four.winner(900), Some(3), "two of three voters");
    let mut three = looking(3);
    three.receive(1, 4, &notification_from(Observing, 3, 1, 5));
    assert_eq!(three.winner(900), None);
}

#[test]
fn leader_replies_only_to_looking_peers() {
    let mut three = looking(3);
    let vote = ElectionVote { leader: 3, zxid: Zxid::new(3, 5), round: 4, peer_epoch: 3 };
    three.election.finish(0, vote);
    three.election.established(5);
    three.take_sent();
    three.election.on_notification(9, Leading, 1, &notification_from(L, 1, 1, 5), &mut three.out);
    three.election.on_notification(9, Leading, 2, &notification_from(Following, 3, 4, 5), &mut three.out);
    let answers: Vec<ZabOutput> = three.out.drain(..).collect();
    let [ZabOutput::Notify { to: 1, notification }] = &answers[..] else { panic!("{answers:?}") };
    assert_eq!((notification.state, notification.round, notification.peer_epoch), (Leading, 4, 5));
}

#[test]
fn vote_is_resent_with_exponential_backoff() {
    let mut one = looking(1);
    let times: Vec<u64> = (0..7000).filter(|at_ms| !one.tick(*at_ms).is_empty()).collect();
    assert_eq!(times, [200, 600, 1400, 3000, 6200]);
}

/// Regression test: voters only reply to an observer, and its backoff grew to a minute. After a long outage, it stayed
/// out of service for up to that long although the voters had a leader.
#[test]
fn observer_asks_for_the_leader_at_least_once_per_second() {
    let mut four = looking(4);
    for _ in 0..20 {
        let now_ms = four.election.due_ms();
        assert_eq!(four.tick(now_ms).len(), 3);
        assert!(four.election.due_ms() <= now_ms + 1_000, "at {now_ms} ms");
    }
}

#[test]
fn a_server_without_weight_is_never_elected() {
    let grouped = VOTERS.to_owned() + "group.1=1:2:3\nweight.3=0";
    let mut three = looking_in(3, &grouped);
    assert_eq!(
        three.receive(1, 1, &notification_from(L, 1, 1, 1)),
        [(1, 1), (2, 1)],
        "a zero-weight server prefers any other candidate"
    );
}

/// Regression test: a voter with weight 0 raised the rank of its own vote after failed elections. Some members had
/// logged a reconfiguration that gave it a weight, and voted for it in every round. The others did not, so no leader
/// was ever elected.
#[test]
fn a_server_without_weight_never_claims_a_turn() {
    for (weight, claims) in [(0, false), (1, true)] {
        let mut three = looking_in(3, &format!("{VOTERS}server.5=e:1:2\ngroup.1=1:2:3:5\nweight.3={weight}"));
        // A quorum is LOOKING, but does not agree.
        three.receive(1, 1, &notification_from(L, 1, 1, 6));
        three.receive(1, 2, &notification_from(L, 2, 1, 6));
        let deadline_ms = three.election.round_deadline_ms().unwrap_or_default();
        three.tick(deadline_ms);
        assert_eq!((three.election.round, three.election.vote.is_claim()), (2, claims), "weight {weight}");
    }
}

/// A pending member withdraws its candidacy with a lowest-ranked vote, not an empty one. ZooKeeper ignores the round of
/// an empty vote, and would keep voting for the withdrawn candidate.
#[test]
fn pending_member_withdraws_with_a_lowest_ranked_vote() {
    let active: EnsembleConfig = VOTERS.parse().unwrap_or_default();
    let mut members = EnsembleMembership::new(5, active.clone());
    let next = VOTERS.to_owned() + "server.5=e:1:2";
    assert!(members.propose(EnsembleConfig { version: 7, ..next.parse().unwrap_or_default() }));
    let mut election = FastLeaderElection::new(&ZabConfig::new(5, active), &members);
    let mut out = VecDeque::new();
    let mut votes = |election: &mut FastLeaderElection, now_ms| {
        election.tick(now_ms, &mut out);
        let vote = election.vote;
        assert!(
            out.drain(..)
                .all(|sent| matches!(sent, ZabOutput::Notify { notification: it, .. } if it.leader == vote.leader))
        );
        (vote.round, vote.leader, vote.zxid)
    };
    let log_position = (Zxid::new(3, 5), 3);
    election.begin(0, 0, log_position, members.candidacy(true), &mut VecDeque::new());
    assert_eq!(votes(&mut election, 0), (1, 1, Zxid::ZERO), "not a candidate in odd rounds");
    election.begin(0, 0, log_position, members.candidacy(true), &mut VecDeque::new());
    assert_eq!(votes(&mut election, 0), (2, 5, log_position.0));
    let later = election.due_ms().max(CANDIDACY_TIMEOUT_FACTOR * election.min_resend_ms);
    assert_eq!(votes(&mut election, later), (3, 1, Zxid::ZERO));
}

#[test]
fn an_ensemble_of_one_has_its_leader_at_once() {
    assert_eq!(looking_in(1, "server.1=a:1:2").winner(0), Some(1));
}

/// Regression test: two servers with different configurations did not consider each other voters, and replied to each
/// other's replies forever. Only LOOKING senders may get a reply.
#[test]
fn reply_from_a_non_member_gets_no_reply() {
    let mut one = looking(1);
    assert_eq!(one.receive(1, 9, &notification_from(L, 9, 1, 5)), [(9, 1)], "a LOOKING non-member gets a reply");
    for state in [Following, Leading, Observing] {
        assert_eq!(one.receive(2, 9, &notification_from(state, 2, 1, 5)), [], "{state:?}");
    }
    // A non-member that is not LOOKING also gets no reply while this server is following.
    one.election.on_notification(3, Following, 9, &notification_from(Leading, 9, 1, 5), &mut one.out);
    assert_eq!(one.take_sent(), []);
}

/// Adds the highest ordinary fallback rank to `plain`: that of a member that has never failed to become leader.
fn claim(plain: VoteNotification) -> VoteNotification {
    VoteNotification { peer_epoch: (1 << 62) + plain.peer_epoch, ..plain }
}

/// A vote from a new election round makes server 1 stop waiting for the elected server 3, but only once per round.
/// Otherwise server 2, if it cannot reach server 3 and keeps resending its vote, could keep server 1 from ever joining.
#[test]
fn each_round_supersedes_a_winner_only_once() {
    let mut one = looking(1);
    let (leader, next_turn) =
        (ElectionVote::from(&notification_from(L, 3, 1, 5)), claim(notification_from(L, 2, 7, 5)));
    one.election.finish(0, leader);
    assert!(one.election.is_superseded_by(2, &next_turn));
    assert!(!one.election.is_superseded_by(4, &next_turn), "an observer has no turn");
    one.receive(1, 2, &next_turn);
    one.election.finish(2, leader);
    assert!(!one.election.is_superseded_by(2, &next_turn));
}

/// Regression test: a server joined the winner of a round that it had missed, and then took the next vote of that round
/// for the start of a new one. It left the winner, which needed it for a quorum.
#[test]
fn round_of_the_joined_winner_does_not_supersede_it() {
    let mut one = looking(1);
    let won = claim(notification_from(Leading, 3, 7, 5));
    one.receive(1, 3, &won);
    assert_eq!(one.winner(1), Some(3));
    one.election.finish(1, ElectionVote::from(&won));
    assert!(!one.election.is_superseded_by(3, &won));
    assert!(!one.election.is_superseded_by(2, &claim(notification_from(L, 3, 7, 5))));
    assert!(one.election.is_superseded_by(2, &claim(notification_from(L, 2, 8, 5))));
}

/// Regression test: each LOOKING vote postponed the resend of a server without history. While another voter kept
/// restarting its election, that server never asked for the leader again.
#[test]
fn frequent_votes_do_not_postpone_the_resend_of_a_server_without_history() {
    let mut one = looking(1);
    one.election.begin(0, 0, (NO_HISTORY, 3), CandidateEligibility::Always, &mut one.out);
    let mut resends = 0;
    for at_ms in (170..=1700).step_by(170) {
        one.receive(at_ms, 2, &notification_from(L, 2, 2, 5));
        resends += usize::from(!one.tick(at_ms).is_empty());
    }
    assert!(resends >= 3, "{resends} resends");
}

#[test]
fn fallback_round_defers_joining_a_leader_without_a_quorum() {
    let mut one = looking_in(1, &(VOTERS.to_owned() + "server.5=e:1:2\nserver.6=f:1:2"));
    one.receive(1, 3, &notification_from(Leading, 3, 9, 5));
    assert_eq!(one.winner(1000), Some(3));
    one.receive(900, 2, &claim(notification_from(L, 2, 10, 5)));
    assert_eq!((one.winner(1899), one.winner(1900)), (None, Some(3)));
}

/// Regression test: after a long outage, a voter that could reach only the winner joined it up to a minute late.
#[test]
fn voter_without_a_quorum_soon_asks_whether_its_candidate_has_won() {
    let mut one = looking_in(1, &(VOTERS.to_owned() + "server.5=e:1:2\nserver.6=f:1:2"));
    let mut now_ms = 0;
    for _ in 0..12 {
        now_ms = one.election.due_ms();
        one.tick(now_ms);
    }
    one.receive(now_ms, 3, &notification_from(L, 3, 1, 5));
    assert!(one.election.due_ms() <= now_ms + 1_000);
}
