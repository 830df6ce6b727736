//! Restarts all members in the middle of a reconfiguration, each with a random prefix of the log, and checks that they
//! elect a leader. Also covers members that disagree about the first version of their member list.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, reason = "tests may panic")]

use std::assert_matches;
use std::collections::BTreeSet;

use bytes::Bytes;
use menagerie_core::wire::Zxid;
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::zab::{LogEntry, ServerId, ZabConfig, ZabEpochState, ZabPeer, ZabRole};

use super::network::{InMemoryZabNetwork, config_text, start_peer};

const SEEDS: u64 = 2_000;
const SERVERS: i64 = 7;
/// The zxid counters of the reconfig transaction and of the last proposal.
const RECONFIG_COUNTER: u32 = 2;
const LAST_COUNTER: u32 = 4;
/// Limits on the number of clock advances and on the simulated time (a few times `initLimit`).
const MAX_CLOCK_ADVANCES: usize = 1_000;
const ELECTION_TIMEOUT_MS: u64 = 120_000;

#[test]
fn leader_is_elected_after_crash_during_reconfig() {
    for seed in 1..=SEEDS {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (active, next) = (random_voters(&mut rng), random_voters(&mut rng));
        let logs: Vec<(ServerId, u32)> = (1..=SERVERS).map(|id| (id, rng.u32(0..=LAST_COUNTER))).collect();
        let start = |(id, last): &(ServerId, u32)| restart_during_reconfig(*id, &active, &next, *last);
        let mut net = InMemoryZabNetwork::from_peers(logs.iter().map(start), seed);
        net.delivers_empty_votes = seed % 2 == 0;
        let found = await_leader(&mut net).is_some();
        assert!(
            found && net.now_ms < ELECTION_TIMEOUT_MS,
            "seed {seed}, {} ms: {active:?}, then {next:?}, logs {logs:?}",
            net.now_ms
        );
    }
}

/// Regression test: an elected member gave the member list from `zoo.cfg` its first version, and then failed to become
/// leader. It later activated that version under a leader whose list had a lower one. That leader refused all its later
/// connections.
#[test]
fn initial_version_of_a_failed_leader_is_discarded() {
    let dynamic = |id, pending_epoch: Option<u32>| ZabConfig {
        parse_reconfig: Some(|_| None),
        next_ensemble: pending_epoch.map(initial_list),
        ..ZabConfig::new(id, initial_list(0))
    };
    // Member 1 accepted epoch 1 from member 3 and epoch 2 from member 2. Both were cut off before they sent NEWLEADER.
    let peers = [empty_peer(dynamic(1, None), 2, 0), empty_peer(dynamic(3, Some(1)), 1, 1)];
    let mut net = InMemoryZabNetwork::from_peers(peers.into_iter(), 1);
    assert_eq!(await_leader(&mut net), Some(3));
    net.add(empty_peer(dynamic(2, Some(2)), 2, 2));
    assert_eq!(await_leader(&mut net), Some(3));
    assert_eq!(net.members[&2].peer.members(), net.members[&3].peer.members());
}

/// Regression test: during a rolling restart that sets `reconfigEnabled=true`, a leader without the setting refused
/// every member whose unchanged list had received its first version from an earlier leader.
#[test]
fn static_leader_accepts_a_list_with_an_initial_version() {
    assert_eq!(await_leader(&mut partly_dynamic_ensemble(true)), Some(3));
}

/// Regression test: a leader without `reconfigEnabled` accepted a newer member list version from any learner. That
/// exception is only for Menagerie learners.
#[test]
fn static_leader_refuses_a_zookeeper_list_with_an_initial_version() {
    let mut net = partly_dynamic_ensemble(false);
    assert_eq!(await_leader(&mut net), None);
    assert_matches!(net.members[&2].role, ZabRole::Following { leader: 3, .. });
}

/// Starts three members, of which only member 1 has `reconfigEnabled=true` and a list with a version.
fn partly_dynamic_ensemble(reports_member_software: bool) -> InMemoryZabNetwork {
    let dynamic =
        ZabConfig { parse_reconfig: Some(|_| None), reports_member_software, ..ZabConfig::new(1, initial_list(1)) };
    let configs = [dynamic, ZabConfig::new(2, initial_list(0)), ZabConfig::new(3, initial_list(0))];
    InMemoryZabNetwork::from_peers(configs.into_iter().map(|config| empty_peer(config, 1, 1)), 1)
}

/// Returns a list of three voters, with the version that the leader of `epoch` gives it.
fn initial_list(epoch: u32) -> EnsembleConfig {
    EnsembleConfig { version: Zxid::new(epoch, 0).0, ..config_text(1..=3).parse().unwrap() }
}

fn empty_peer(config: ZabConfig, accepted: u32, current: u32) -> ZabPeer {
    start_peer(config, ZabEpochState::new(accepted, current).unwrap(), Vec::new())
}

fn await_leader(net: &mut InMemoryZabNetwork) -> Option<ServerId> {
    (0..MAX_CLOCK_ADVANCES).find_map(|_| {
        net.advance_clock();
        net.leader()
    })
}

fn random_voters(rng: &mut fastrand::Rng) -> BTreeSet<ServerId> {
    let mut ids: Vec<ServerId> = (1..=SERVERS).collect();
    rng.shuffle(&mut ids);
    ids.into_iter().take(rng.usize(2..=5)).collect()
}

fn restart_during_reconfig(id: ServerId, active: &BTreeSet<ServerId>, next: &BTreeSet<ServerId>, last: u32) -> ZabPeer {
    let [active, next] = [active, next].map(|voters| config_text(voters.iter().copied()));
    let payload = |counter| if counter == RECONFIG_COUNTER { Bytes::from(next.clone()) } else { Bytes::new() };
    let entries = (1..=last).map(|counter| LogEntry { zxid: Zxid::new(1, counter), payload: payload(counter) });
    let read = |payload: &Bytes| {
        std::str::from_utf8(payload).ok()?.parse().ok().filter(|it: &EnsembleConfig| !it.members.is_empty())
    };
    let config = ZabConfig { parse_reconfig: Some(read), ..ZabConfig::new(id, active.parse().unwrap()) };
    start_peer(config, ZabEpochState::new(1, 1).unwrap(), entries.collect())
}
