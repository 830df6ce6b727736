//! Checks that failover and leadership transfer wait only for packets and disk writes, never for a timer. The clock is
//! frozen so that no timer can fire, except in the tests of a transfer with silent followers.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, reason = "tests may panic")]

use menagerie_core::wire::Zxid;
use menagerie_core::zab::{LeadershipTransferError, ServerId, ZabInput};

use super::network::InMemoryZabNetwork;

const SEEDS: u64 = 300;

/// Returns an ensemble and its leader, with one transaction committed on every member.
fn established_ensemble(voters: i64, seed: u64) -> (InMemoryZabNetwork, ServerId) {
    let mut net = InMemoryZabNetwork::with_voters(voters, seed);
    net.settle();
    let leader = net.leader().unwrap();
    assert!(net.propose(leader, b"first"));
    net.settle();
    (net, leader)
}

#[test]
fn crashed_leader_is_replaced_without_a_timeout() {
    for seed in 0..SEEDS {
        let voters = if seed % 3 == 0 { 5 } else { 3 };
        let (mut net, leader) = established_ensemble(voters, seed);
        // Deliver a random part of these proposals before the leader dies.
        for _ in 0..3 {
            net.propose(leader, b"more");
        }
        for _ in 0..net.random_below(12) {
            net.step();
        }
        net.kill(leader);
        net.settle();
        let next = net.leader();
        assert!(next.is_some_and(|next| next != leader), "seed {seed}: {next:?} leads after {leader}");
        assert!(net.propose(next.unwrap(), b"again"));
        net.settle();
        let agreed = &net.members[&next.unwrap()].committed;
        assert!(net.members.values().all(|member| member.committed == *agreed), "seed {seed}");
        assert_eq!(agreed.last(), Some(&Zxid::new(2, 1)), "seed {seed}: expected the first write of the next epoch");
    }
}

#[test]
fn resigning_leader_hands_over_without_a_timeout() {
    for seed in 0..SEEDS {
        let voters = if seed % 3 == 0 { 5 } else { 3 };
        let (mut net, leader) = established_ensemble(voters, seed);
        for _ in 0..3 {
            assert!(net.propose(leader, b"more"));
        }
        for _ in 0..net.random_below(12) {
            net.step();
        }
        net.deliver(leader, ZabInput::Resign);
        assert!(!net.members.contains_key(&leader) || !net.propose(leader, b"late"), "seed {seed}");
        net.settle();
        let next = net.leader();
        assert!(next.is_some_and(|next| next != leader), "seed {seed}: {next:?} leads after {leader}");
        let committed = [1, 2, 3, 4].map(|counter| Zxid::new(1, counter));
        assert!(
            net.members.values().all(|member| member.committed == committed),
            "seed {seed}: every proposal must commit"
        );
        // The resigned leader has exited and does not rejoin.
        assert!(!net.members.contains_key(&leader), "seed {seed}");
    }
}

#[test]
fn leadership_moves_to_the_named_follower_without_a_timeout() {
    for seed in 0..SEEDS {
        let voters = if seed % 3 == 0 { 5 } else { 3 };
        let (mut net, leader) = established_ensemble(voters, seed);
        let to = (leader + net.random_below(voters as usize - 1) as i64) % voters + 1;
        assert!(net.propose(leader, b"before"));
        net.deliver(leader, ZabInput::TransferLeadership { to: (seed % 4 > 0).then_some(to) });
        let mut proposed = 2;
        while net.propose(leader, b"meanwhile") {
            proposed += 1;
            for _ in 0..=net.random_below(12) {
                net.step();
            }
        }
        net.settle();
        let next = net.leader().unwrap();
        assert!(next != leader && (next == to || seed % 4 == 0), "seed {seed}: {next} leads in place of {to}");
        let committed: Vec<Zxid> = (1..=proposed).map(|counter| Zxid::new(1, counter)).collect();
        assert!(net.members.values().all(|member| member.committed.starts_with(&committed)), "seed {seed}");
    }
}

#[test]
fn transfer_to_a_silent_follower_does_not_stop_writes() {
    let (mut net, leader) = established_ensemble(3, 1);
    let silent = leader % 3 + 1;
    // Unlike `kill`, this leaves the member's connections open.
    net.members.remove(&silent);
    assert!(net.propose(leader, b"before"));
    net.deliver(leader, ZabInput::TransferLeadership { to: Some(silent) });
    let check = |net: &InMemoryZabNetwork, to| net.members[&leader].peer.check_transfer(Some(to));
    while check(&net, silent) == Err(LeadershipTransferError::Busy) {
        assert!(net.propose(leader, b"meanwhile"));
        net.advance_clock();
    }
    assert_eq!(net.leader(), Some(leader));
    assert_eq!(
        (check(&net, leader), check(&net, 9)),
        (Err(LeadershipTransferError::NoSuccessor), Err(LeadershipTransferError::NoSuccessor))
    );
}

/// Regression test: the leader stepped down although no quorum could elect the successor. That also ended the sync of
/// a damaged member, which would have restored the quorum but cannot vote until then.
#[test]
fn transfer_without_a_quorum_is_abandoned() {
    let (mut net, leader) = established_ensemble(5, 1);
    let to = leader % 5 + 1;
    net.members.retain(|id, _| [leader, to].contains(id));
    assert!(net.propose(leader, b"before"));
    net.deliver(leader, ZabInput::TransferLeadership { to: Some(to) });
    net.settle();
    while net.members[&leader].peer.check_transfer(Some(to)) == Err(LeadershipTransferError::Busy) {
        net.advance_clock();
        assert_eq!(net.leader(), Some(leader));
    }
}

/// Regression test: a former leader kept retaining log entries for its learners. Its window then ignored
/// `commitLogCount` and grew to the byte limit.
#[test]
fn former_leader_trims_its_log_window() {
    let (mut net, former) = established_ensemble(3, 1);
    net.deliver(former, ZabInput::TransferLeadership { to: None });
    net.settle();
    let leader = net.leader().unwrap();
    assert_ne!(leader, former);
    for _ in 0..200 {
        assert!(net.propose(leader, b"more"));
        net.settle();
    }
    let base = |id: ServerId| net.members[&id].peer.log().base();
    assert_eq!(base(former), base(leader));
}
