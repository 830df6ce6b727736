//! Tests of digest mismatches that are no evidence of a wrong tree.

use super::ensemble::ReplicaTestEnsemble;
use super::*;
use crate::wire::quorum::TreeDigestVerdict;
use crate::wire::txn::{DIGEST_VERSION, TxnDigest};
use crate::zab::{InMemoryTxnLogTail, LogEntry, ZabEpochState};

/// Returns a transaction that changes no znode, and claims that the tree then has the digest `tree_digest`.
fn claim(zxid: Zxid, tree_digest: i64) -> Bytes {
    let txn = Txn::CreateSession { timeout_ms: 4_000, password: None };
    let header = TxnHeader { client_id: 9, zxid, kind: txn.kind().code(), ..TxnHeader::default() };
    TxnRecord { header, txn, digest: Some(TxnDigest { version: DIGEST_VERSION, tree_digest }) }.to_bytes()
}

/// Has the leader commit `count` transactions with `digest`, one per second. Returns a follower's mismatch count.
fn commit_claims(ensemble: &mut ReplicaTestEnsemble, count: usize, digest: i64) -> u64 {
    for _ in 0..count {
        let (leader, now_ms) = (ensemble.leader(), ensemble.now.monotonic_ms);
        let replica = &mut ensemble.member(leader).replica;
        replica.peer.propose(now_ms, &claim(replica.peer.next_zxid(), digest)).unwrap();
        replica.process_backlog();
        ensemble.advance(1_000);
    }
    assert!(ensemble.members.values().all(|member| member.shared.counters().outvoted() == 0));
    ensemble.members[&ensemble.follower()].shared.counters().digest_mismatches()
}

#[test]
fn wrong_digests_from_the_leader_discard_no_tree() {
    let mut ensemble = ReplicaTestEnsemble::new();
    assert_eq!(commit_claims(&mut ensemble, 3, 7), 3);
    let follower = ensemble.follower();
    let status = ensemble.member(follower).shared.tree_status();
    assert_eq!(status, TreeIntegrityStatus::Exact, "a quorum has confirmed the tree");
    assert!(ensemble.connect(follower, CONN, 0).is_some());
}

/// Regression test: the verdict of a comparison that preceded a mismatch made the member trust its tree again.
#[test]
fn earlier_verdict_does_not_clear_a_later_mismatch() {
    let mut ensemble = ReplicaTestEnsemble::new();
    let follower = ensemble.follower();
    let replica = &mut ensemble.member(follower).replica;
    let (compared, mismatched) = (replica.applied, Zxid(replica.applied.0 + 1));
    replica.check_digest(&TxnRecord::from_bytes(&claim(mismatched, 7)).unwrap(), 8);
    for (zxid, status) in [(compared, TreeIntegrityStatus::Suspect), (mismatched, TreeIntegrityStatus::Exact)] {
        replica.on_digest_verdict(zxid, TreeDigestVerdict::Confirmed);
        assert_eq!(replica.shared.tree_status(), status);
        assert_eq!(replica.digests.refuses_new_clients, zxid == compared);
    }
}

#[test]
fn under_a_leader_that_cannot_compare_trees_only_lasting_mismatches_are_counted() {
    let mut ensemble = ReplicaTestEnsemble::with(|config| config.digest_enabled = config.server_id == 1);
    assert_eq!(ensemble.follower(), 1);
    assert_eq!(commit_claims(&mut ensemble, 15, 7), 0);
    assert_eq!(commit_claims(&mut ensemble, 1, DataTree::new().digest().cast_signed()), 0);
    assert_eq!(commit_claims(&mut ensemble, 17, 7), 2);
    assert!(ensemble.connect(1, CONN, 0).is_some());
}

/// Returns the configuration of member 1 with `readonlymode.enabled=true`.
fn read_only_config() -> ReplicaConfig {
    ReplicaConfig { read_only_mode_enabled: true, ..config(1) }
}

/// Starts a member with an empty tree, and with a log whose zxids start at the first one of epoch 1.
fn recover(config: ReplicaConfig, payloads: Vec<Bytes>) -> Replica {
    recover_member(config, payloads, 9, false)
}

/// Like [`recover`], but keeps only the last `max_entries` transactions in memory, and sets `is_unconfirmed_copy`.
fn recover_member(
    config: ReplicaConfig,
    payloads: Vec<Bytes>,
    max_entries: usize,
    is_unconfirmed_copy: bool,
) -> Replica {
    let entries = (1..).zip(payloads).map(|(counter, payload)| LogEntry { zxid: Zxid::new(1, counter), payload });
    let log = InMemoryTxnLogTail::new(Zxid::ZERO, entries.collect::<Vec<_>>(), max_entries, 999);
    let recovered = RecoveredZabState { epochs: ZabEpochState::new(1, 1).unwrap(), log, oldest_snapshot: Zxid::ZERO };
    let ensemble = zab::ZabConfig::new(1, "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2".parse().unwrap());
    let ensemble = zab::ZabConfig { is_unconfirmed_copy, ..ensemble };
    let now = MonotonicAndWallTime { monotonic_ms: 0, wall_ms: 0 };
    Replica::new_member(config, ensemble, recovered, Arc::new(SharedReplicaState::for_tests()), now).unwrap()
}

/// A crash during a snapshot sync can leave a log that ends before some changes in the snapshot.
#[test]
fn tree_that_does_not_match_its_log_is_not_served_read_only() {
    for (digest, is_exact) in [(DataTree::new().digest().cast_signed(), true), (7, false)] {
        let mut replica = recover(read_only_config(), vec![claim(Zxid::new(1, 1), digest)]);
        replica.handle(MonotonicAndWallTime { monotonic_ms: 10_000, wall_ms: 0 }, ReplicaInput::Tick);
        assert_eq!(replica.serves_read_only(), is_exact);
        assert!(replica.poll_timeout() > 10_000);
    }
}

/// Regression test: a member that restarted right after installing the leader's fuzzy snapshot served it read-only.
#[test]
fn leader_snapshot_without_a_log_is_not_served_read_only() {
    let exact = claim(Zxid::new(1, 1), DataTree::new().digest().cast_signed());
    for (is_copy, payloads, serves) in [(true, vec![], false), (false, vec![], true), (true, vec![exact], true)] {
        let mut replica = recover_member(read_only_config(), payloads, 9, is_copy);
        replica.handle(MonotonicAndWallTime { monotonic_ms: 10_000, wall_ms: 0 }, ReplicaInput::Tick);
        assert_eq!(replica.serves_read_only(), serves);
    }
}

/// A leader with `digest.enabled=false` logs writes without digests, after an earlier leader's writes with digests.
#[test]
fn recovered_tree_is_not_compared_with_an_outdated_digest() {
    for (txn, status) in [
        (Txn::Delete { path: "/a".into() }, TreeIntegrityStatus::Exact),
        (Txn::Error { err: ErrorCode::NoNode.code() }, TreeIntegrityStatus::Fuzzy),
    ] {
        let header = TxnHeader { zxid: Zxid::new(1, 2), kind: txn.kind().code(), ..TxnHeader::default() };
        let log = vec![claim(Zxid::new(1, 1), 7), TxnRecord { header, txn, digest: None }.to_bytes()];
        assert_eq!(recover(config(1), log).shared.tree_status(), status);
    }
}

#[test]
fn member_with_digests_disabled_does_not_stay_suspect() {
    let mut replica = recover(ReplicaConfig { digest_enabled: false, ..config(1) }, vec![claim(Zxid::new(1, 1), 7)]);
    assert_eq!(replica.shared.tree_status(), TreeIntegrityStatus::Fuzzy);
    replica.end_fuzzy_replay();
    assert_eq!(replica.shared.tree_status(), TreeIntegrityStatus::Exact);
}

/// Regression test: a restarted read-only member reported a session as expired because of a `closeSession` that it had
/// logged, although the next leader may discard that transaction.
#[test]
fn uncommitted_close_is_not_reported_as_an_expiry_in_read_only_mode() {
    let txn = Txn::CloseSession { paths: Some(Vec::new()) };
    let header = TxnHeader { client_id: 9, zxid: Zxid::new(1, 2), kind: txn.kind().code(), ..TxnHeader::default() };
    let log = vec![claim(Zxid::new(1, 1), 0), TxnRecord { header, txn, digest: None }.to_bytes()];
    let mut replica = recover(read_only_config(), log);
    let now = MonotonicAndWallTime { monotonic_ms: 10_000, wall_ms: 0 };
    replica.handle(now, ReplicaInput::Tick);
    assert!(replica.serves_read_only());
    for (conn, session_id, is_expired) in [(1, 9, false), (2, 10, true)] {
        let request = ConnectRequest { session_id, read_only: Some(true), ..ConnectRequest::default() };
        replica.handle(now, ReplicaInput::Connect { conn, request });
        let outputs: Vec<_> = std::iter::from_fn(|| replica.poll_output()).collect();
        let is_answered = outputs.iter().any(|output| matches!(output, ReplicaOutput::Connected { .. }));
        assert_eq!(is_answered, is_expired, "session {session_id}");
        assert_eq!(outputs.contains(&ReplicaOutput::Close { conn }), !is_expired, "session {session_id}");
    }
}

/// A member that cannot rule out an uncommitted close still knows that its own read-only sessions have ended.
#[test]
fn expiry_of_own_read_only_session_is_reported_after_a_restart_with_a_long_log() {
    let log = (1..=3).map(|counter| claim(Zxid::new(1, counter), DataTree::new().digest().cast_signed())).collect();
    let mut replica = recover_member(read_only_config(), log, 1, false);
    let mut connect = |monotonic_ms, conn, session_id| {
        let now = MonotonicAndWallTime { monotonic_ms, wall_ms: 0 };
        replica.handle(now, ReplicaInput::Tick);
        let request = ConnectRequest { session_id, read_only: Some(true), ..ConnectRequest::default() };
        replica.handle(now, ReplicaInput::Connect { conn, request });
        let responses = std::iter::from_fn(|| replica.poll_output()).filter_map(|output| match output {
            ReplicaOutput::Connected { response, .. } => Some(response.session_id),
            _ => None,
        });
        responses.last()
    };
    let own = connect(10_000, 1, 0).unwrap();
    assert_eq!(connect(100_000, 2, own), Some(0));
    assert_eq!(connect(100_000, 3, own + 1), None);
}
