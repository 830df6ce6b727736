//! Restarts all members in the middle of a reconfiguration, each with a random prefix of the log, and checks that they
//! elect a leader.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, reason = "tests may panic")]

use std::collections::BTreeSet;

use bytes::Bytes;
use menagerie_core::wire::Zxid;
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::zab::{Epochs, InMemoryTxnLogTail, LogEntry, RecoveredZabState, ServerId, ZabConfig, ZabPeer};

use super::network::InMemoryZabNetwork;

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
        let start = |(id, last): &(ServerId, u32)| start_peer(*id, &active, &next, *last);
        let mut net = InMemoryZabNetwork::from_peers(logs.iter().map(start), seed);
        net.delivers_empty_votes = seed % 2 == 0;
        let found = (0..MAX_CLOCK_ADVANCES).any(|_| {
            net.advance_clock();
            net.leader().is_some()
        });
        assert!(
            found && net.now_ms < ELECTION_TIMEOUT_MS,
            "seed {seed}, {} ms: {active:?}, then {next:?}, logs {logs:?}",
            net.now_ms
        );
    }
}

fn random_voters(rng: &mut fastrand::Rng) -> BTreeSet<ServerId> {
    let mut ids: Vec<ServerId> = (1..=SERVERS).collect();
    rng.shuffle(&mut ids);
    ids.into_iter().take(rng.usize(2..=5)).collect()
}

fn config_text(ids: &BTreeSet<ServerId>) -> String {
    let lines: Vec<String> = ids.iter().map(|id| format!("server.{id}=host{id}:1:2")).collect();
    lines.join("\n")
}

fn start_peer(id: ServerId, active: &BTreeSet<ServerId>, next: &BTreeSet<ServerId>, last: u32) -> ZabPeer {
    let payload = |counter| if counter == RECONFIG_COUNTER { Bytes::from(config_text(next)) } else { Bytes::new() };
    let entries = (1..=last).map(|counter| LogEntry { zxid: Zxid::new(1, counter), payload: payload(counter) });
    let log = InMemoryTxnLogTail::new(Zxid::ZERO, entries.collect(), 99, usize::MAX);
    let read = |payload: &Bytes| {
        std::str::from_utf8(payload).ok()?.parse().ok().filter(|it: &EnsembleConfig| !it.members.is_empty())
    };
    let config = ZabConfig { parse_reconfig: Some(read), ..ZabConfig::new(id, config_text(active).parse().unwrap()) };
    ZabPeer::new(config, RecoveredZabState { epochs: Epochs::new(1, 1).unwrap(), log, oldest_snapshot: Zxid::ZERO }, 0)
        .unwrap()
}
