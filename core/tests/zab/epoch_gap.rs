//! Tests in which a joining server's `acceptedEpoch` is much higher than the current leader's epoch.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, reason = "tests may panic")]

use menagerie_core::wire::Zxid;
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::zab::{
    InMemoryTxnLogTail, RecoveredZabState, ServerId, ZabConfig, ZabEpochState, ZabInput, ZabPeer, ZabRole,
};

use super::network::InMemoryZabNetwork;

const SEEDS: u64 = 20;
const MAX_TIMERS: usize = 1_000;
const OBSERVER: ServerId = 4;

/// Regression test: the leader stepped down for a voter with a higher `acceptedEpoch`, but the next epoch was chosen
/// before that voter had reconnected. Each election added one to the epoch, so a gap of 10,000 took over an hour.
#[test]
fn voter_with_an_older_history_costs_few_elections() {
    let (damaged, empty) =
        (ZabEpochState::new(10_003, 1).unwrap().with_history_lost(), ZabEpochState::new(10_003, 0).unwrap());
    for seed in 0..SEEDS {
        for epochs in [damaged, empty] {
            let mut net = ensemble_joined_by(3, epochs, Zxid::ZERO, seed);
            run_until(&mut net, |net| net.members[&1].peer.epochs().current() > 10_003);
            assert!(net.members[&2].peer.elections_ended() <= 4, "seed {seed}: {epochs:?}");
        }
    }
}

/// Regression test: a damaged voter that once had a newer history forced repeated elections, which it cannot win.
#[test]
fn damaged_voter_with_a_newer_history_costs_no_election() {
    for seed in 0..SEEDS {
        let mut net =
            ensemble_joined_by(3, ZabEpochState::new(10_003, 10_002).unwrap().with_history_lost(), Zxid::ZERO, seed);
        run_until(&mut net, |net| net.members[&3].peer.has_refused_leader());
        assert_eq!(net.members[&2].role, ZabRole::Leading { epoch: 2 }, "seed {seed}");
    }
}

#[test]
fn restored_voter_that_misses_the_election_is_not_outranked() {
    for seed in 0..SEEDS {
        let mut net = ensemble_joined_by(3, ZabEpochState::new(1_001, 1_001).unwrap(), Zxid::new(1_001, 7), seed);
        while net.members[&2].role != ZabRole::Looking {
            assert!(net.step(), "seed {seed}: the leader did not step down");
        }
        net.kill(3);
        run_until(&mut net, |net| net.leader().is_some());
        assert!(net.members[&2].peer.epochs().current() < 1_001, "seed {seed}");
    }
}

/// Regression test: an observer that had accepted a failed candidate's epoch could not serve until the leader changed.
#[test]
fn observer_with_an_older_history_joins_after_few_elections() {
    for seed in 0..SEEDS {
        for accepted in [3, 10_003] {
            let mut net = ensemble_joined_by(OBSERVER, ZabEpochState::new(accepted, 1).unwrap(), Zxid::new(1, 1), seed);
            run_until(&mut net, |net| matches!(net.members[&OBSERVER].role, ZabRole::Observing { .. }));
            assert!(net.members[&2].peer.elections_ended() <= 4, "seed {seed}: acceptedEpoch {accepted}");
        }
    }
}

/// Regression test: an observer with a newer history than the leader's kept reconnecting without reporting a refusal.
#[test]
fn observer_with_a_newer_history_refuses_the_leader() {
    for seed in 0..SEEDS {
        let mut net = ensemble_joined_by(OBSERVER, ZabEpochState::new(9, 9).unwrap(), Zxid::new(9, 7), seed);
        run_until(&mut net, |net| net.members[&OBSERVER].peer.has_refused_leader());
        assert_eq!(net.members[&2].role, ZabRole::Leading { epoch: 2 }, "seed {seed}");
    }
}

/// Regression test: a replaced leader that was still waiting for its learners to sync was reported as having an
/// unrelated history. Such a leader steps down only after `initLimit`.
#[test]
fn older_epoch_is_not_reported_before_a_replaced_leader_would_step_down() {
    let observer = (OBSERVER, ZabEpochState::new(9, 9).unwrap(), Zxid::new(9, 7));
    let damaged_voter = (3, ZabEpochState::new(9, 9).unwrap().with_history_lost(), Zxid::ZERO);
    for (id, epochs, last) in [observer, damaged_voter] {
        let mut net = ensemble_joined_by(id, epochs, last, 0);
        let joined_ms = net.now_ms;
        run_until(&mut net, |net| net.members[&id].peer.has_refused_leader());
        let config = ZabConfig::new(id, ensemble());
        let waited_ms = net.now_ms - joined_ms;
        let step_down_ms = (config.init_limit + config.sync_limit) * config.tick_ms;
        assert!(waited_ms > step_down_ms, "member {id} reported after {waited_ms} ms");
    }
}

/// Lets member 2 lead member 1 in epoch 2, and then starts member `id` with `epochs` and a log that ends at `last`.
fn ensemble_joined_by(id: ServerId, epochs: ZabEpochState, last: Zxid, seed: u64) -> InMemoryZabNetwork {
    let peers = (1..=2).map(|id| start(id, ZabEpochState::new(1, 1).unwrap(), Zxid::new(1, 1), 0));
    let mut net = InMemoryZabNetwork::from_peers(peers, seed);
    run_until(&mut net, |net| net.leader() == Some(2));
    net.add(start(id, epochs, last, net.now_ms));
    net.deliver(id, ZabInput::Tick);
    net
}

fn ensemble() -> EnsembleConfig {
    "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2:observer".parse().unwrap()
}

fn start(id: ServerId, epochs: ZabEpochState, last: Zxid, now_ms: u64) -> ZabPeer {
    let log = InMemoryTxnLogTail::new(last, Vec::new(), 99, usize::MAX);
    let recovered = RecoveredZabState { epochs, log, oldest_snapshot: Zxid::ZERO };
    ZabPeer::new(ZabConfig::new(id, ensemble()), recovered, now_ms).unwrap()
}

fn run_until(net: &mut InMemoryZabNetwork, is_done: impl Fn(&InMemoryZabNetwork) -> bool) {
    net.settle();
    for _ in 0..MAX_TIMERS {
        if is_done(net) {
            return;
        }
        net.advance_clock();
    }
    assert!(is_done(net), "the condition does not hold after {} ms", net.now_ms);
}
