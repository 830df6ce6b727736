//! Tests that each event-loop iteration does a bounded amount of work under any workload. They count work units, not
//! time.

use super::ensemble::{EnsembleWithSession, session_on_follower};
use super::*;

/// The work budget per iteration in these tests.
const BUDGET: u64 = 40;
/// Number of ephemeral znodes in each session that has any.
const EPHEMERALS_PER_SESSION: usize = 9;

/// Returns a replica with a small work budget, and the ids of its sessions. Every session except the last owns
/// `EPHEMERALS_PER_SESSION` znodes.
fn replica_with_sessions(sessions: i64) -> (TestReplica, Vec<i64>) {
    let mut member = TestReplica::new();
    let open = |member: &mut TestReplica, conn: i64| member.connect(conn as ConnId, 0, None).session_id;
    let ids: Vec<i64> = (0..sessions).map(|conn| open(&mut member, 100 + conn)).collect();
    for (conn, session) in (100..).zip(&ids[..ids.len() - 1]) {
        for number in 0..EPHEMERALS_PER_SESSION {
            member.send(conn, *session, OpCode::Create, &create(&format!("/{session}-{number}"), 1));
            member.run_until_idle();
        }
    }
    member.replies();
    member.replica.config.work_per_iteration = BUDGET;
    (member, ids)
}

/// Delivers a tick and then acknowledges the pending disk writes. Returns the larger of the two amounts of work.
fn run_iteration(member: &mut TestReplica) -> u64 {
    let mut before = member.replica.work_done();
    member.handle(ReplicaInput::Tick);
    let mut max_work = member.replica.work_done() - before;
    let last = member.drain_writes();
    if let Some(through) = last {
        before = member.replica.work_done();
        member.handle(ReplicaInput::Persisted { through });
        max_work = max_work.max(member.replica.work_done() - before);
    }
    max_work
}

/// Regression test: 15,000 sessions that expired together were closed in one iteration. The leader sent no pings
/// meanwhile and lost its followers.
#[test]
fn mass_expiry_is_spread_over_iterations_and_does_not_starve_writes() {
    let (mut member, ids) = replica_with_sessions(60);
    let other = *ids.last().unwrap();
    member.now.monotonic_ms = 1_000;
    member.touch(other, 1_000_000);
    for ended in &ids[..59] {
        let buckets = member.replica.session_buckets();
        assert!(buckets.iter().any(|(due_ms, ids)| *due_ms <= 6_000 && ids.contains(ended)));
    }
    for at_ms in [2_500, 4_000, 5_500, 6_000] {
        member.now.monotonic_ms = at_ms;
        assert!(run_iteration(&mut member) < 4 * BUDGET);
    }
    member.send(159, other, OpCode::Create, &create("/other", 0));
    let (mut iterations, mut answered_after) = (0, None);
    while member.shared.tree().ephemeral_count() > 0 {
        iterations += 1;
        assert!(run_iteration(&mut member) < 4 * BUDGET, "an iteration exceeded its work budget");
        assert!(iterations < 1_000, "the ephemeral znodes were never deleted");
        if answered_after.is_none() && member.has_znode("/other") {
            answered_after = Some(iterations);
        }
    }
    assert!(iterations > 10, "the closes should be spread over many iterations");
    assert!(
        answered_after.unwrap() <= 4,
        "a write was delayed by session closes: iteration {answered_after:?} of {iterations}"
    );
    while member.replica.poll_timeout() <= member.now.monotonic_ms {
        run_iteration(&mut member);
    }
    assert_eq!(member.replica.leading.pending.digest(), member.shared.tree().digest());
}

/// A client that learns that its session expired, and opens a new one, must not see the old session's ephemeral znodes.
#[test]
fn ephemerals_are_deleted_before_the_client_learns_of_expiry() {
    let (mut member, ids) = replica_with_sessions(30);
    let next = ids[29];
    member.touch(next, 1_000_000);
    for at_ms in [1_500, 3_000, 4_500, 6_000] {
        member.now.monotonic_ms = at_ms;
        member.handle(ReplicaInput::Tick);
    }
    let session = ids[28];
    assert!(member.shared.tree().ephemeral_count() > 0);
    member.handle(ReplicaInput::Connect { conn: 7, request: resume_request(session) });
    member.send(129, next, OpCode::Create, &create(&format!("/{session}-0"), 1));
    member.run_until_idle();
    let tree = member.shared.tree();
    assert_eq!(tree.node(&format!("/{session}-0")).unwrap().stat().ephemeral_owner, next);
}

/// A request sent after `closeSession` must not take effect, even if the close is queued.
#[test]
fn request_after_a_queued_close_has_no_effect() {
    let (mut member, ids) = replica_with_sessions(30);
    for (conn, session) in (100..).zip(&ids) {
        member.send(conn, *session, OpCode::CloseSession, &Vec::<i32>::new());
    }
    member.send(128, ids[28], OpCode::Create, &create("/late", 0));
    member.replies();
    let closing = member.xid - 2;
    for _ in 0..1_000 {
        run_iteration(&mut member);
    }
    let xids = member.reply_xids();
    assert!(xids.contains(&closing) && !xids.contains(&member.xid), "only the close should be answered");
    assert!(!member.has_znode("/late") && member.shared.sessions().is_empty());
}

/// Regression test: a large group commit was applied in a single iteration.
#[test]
fn group_commit_is_applied_over_several_iterations() {
    let (mut member, ids) = replica_with_sessions(1);
    for number in 0..500 {
        member.send(100, ids[0], OpCode::Create, &create(&format!("/{number}"), 0));
    }
    assert!(run_iteration(&mut member) < 2 * BUDGET);
    let mut iterations = 1;
    while member.replica.poll_timeout() <= member.now.monotonic_ms {
        assert!(run_iteration(&mut member) < 2 * BUDGET);
        iterations += 1;
    }
    assert!(iterations >= 500 / BUDGET, "{iterations}");
    let xids = member.reply_xids();
    assert!(xids.len() == 500 && xids.is_sorted());
}

/// Regression test: closing a session with 100,000 ephemeral znodes stalled all clients for a second.
#[test]
fn large_session_is_closed_over_several_iterations() {
    let (mut member, ids) = replica_with_sessions(1);
    member.replica.config.work_per_iteration = 1_000;
    for number in 0..500 {
        member.send(100, ids[0], OpCode::Create, &create(&format!("/{number}"), 1));
        member.run_until_idle();
    }
    member.replica.config.work_per_iteration = BUDGET;
    member.replies();
    member.send(100, ids[0], OpCode::CloseSession, &Vec::<i32>::new());
    let mut iterations = 0;
    while !member.shared.sessions().is_empty() {
        iterations += 1;
        assert!(run_iteration(&mut member) < 4 * BUDGET && iterations < 100);
        if iterations == 2 {
            // Some of the session's znodes are already deleted, so neither this leader nor the next may let it resume.
            assert_eq!(member.shared.sessions()[&ids[0]], 1);
            member.handle(ReplicaInput::Connect { conn: 7, request: resume_request(ids[0]) });
            assert!(member.shared.tree().ephemeral_count() > 300);
        }
    }
    assert!(iterations >= 12 && member.shared.tree().ephemeral_count() == 0);
    assert_eq!(member.replica.leading.pending.digest(), member.shared.tree().digest());
}

/// Regression test: ephemeral znodes that were deleted in batches ahead of the close were audited without a session id.
#[test]
fn batched_ephemeral_deletions_name_their_session() {
    let (mut member, ids) = replica_with_sessions(2);
    member.replica.config.work_per_iteration = 4;
    member.send(100, ids[0], OpCode::CloseSession, &Vec::<i32>::new());
    for _ in 0..100 {
        run_iteration(&mut member);
    }
    assert_eq!(*member.recorded.2.lock().unwrap(), [ids[0]; EPHEMERALS_PER_SESSION]);
}

/// If the leader fails while deleting a large session's znodes, the next leader finishes the close and does not let the
/// session resume.
#[test]
fn new_leader_finishes_a_partial_session_close() {
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_follower();
    ensemble.call(follower, CONN, session, OpCode::Create, &create("/e", 1));
    for member in ensemble.members.values() {
        member.shared.session_table().insert(session, 1);
    }
    ensemble.kill(leader);
    ensemble.wait_for_election();
    assert!(ensemble.members.values().all(|member| !member.has_znode("/e")));
    assert_eq!(ensemble.connect(ensemble.leader(), 9, session).unwrap().timeout_ms, 0);
}

/// Regression test: a client tried to resume a session that the leader was closing. If the leader stepped down before
/// the close finished, the client got no response and its connection stayed open.
#[test]
fn resume_that_waits_for_a_session_close_is_closed_when_leadership_ends() {
    let (mut member, ids) = replica_with_sessions(2);
    member.replica.config.work_per_iteration = 2;
    member.send(100, ids[0], OpCode::CloseSession, &Vec::<i32>::new());
    member.handle(ReplicaInput::Connect { conn: 7, request: resume_request(ids[0]) });
    assert_eq!(member.replica.leading.close_queue.deferred(ids[0]).unwrap().len(), 1);
    member.replica.on_role_changed(ZabRole::Looking);
    assert!(member.replica.outputs.contains(&ReplicaOutput::Close { conn: 7 }));
}

/// Regression test: the reaper scanned all containers in a single iteration.
#[test]
fn container_scan_is_spread_over_iterations() {
    let (mut member, ids) = replica_with_sessions(1);
    member.replica.config.work_per_iteration = 1_000;
    for number in 0..500 {
        member.send(100, ids[0], OpCode::CreateContainer, &create(&format!("/c{number}"), 4));
        member.run_until_idle();
    }
    for path in ["/c3", "/c499"] {
        member.send(100, ids[0], OpCode::Create, &create(&format!("{path}/child"), 0));
        member.send(100, ids[0], OpCode::Delete, &any_version(&format!("{path}/child")));
        member.run_until_idle();
    }
    member.replica.config.work_per_iteration = BUDGET;
    member.now = MonotonicAndWallTime { monotonic_ms: 60_000, wall_ms: 61_000 };
    let mut iterations = 0;
    while iterations < 100 && member.has_znode("/c499") {
        assert!(run_iteration(&mut member) < 3 * BUDGET);
        iterations += 1;
        member.now.monotonic_ms += 1;
    }
    assert!((12..100).contains(&iterations), "{iterations}");
    assert!(!member.has_znode("/c3") && member.has_znode("/c4"));
}

/// Regression test: the reaper collected the paths of a whole batch in one iteration, however long they were.
#[test]
fn long_paths_of_expired_containers_count_towards_the_scan_and_the_batch() {
    let (mut member, session) = TestReplica::connected();
    let parent = format!("/{}", "p".repeat(20_000));
    member.create_all(session, [parent.clone()], 0);
    for path in (0..30).map(|number| format!("{parent}/{number}")) {
        member.call(session, OpCode::CreateContainer, &create(&path, 4));
        member.call(session, OpCode::Create, &create(&format!("{path}/child"), 0));
        member.call(session, OpCode::Delete, &any_version(&format!("{path}/child")));
    }
    member.replica.config.work_per_iteration = BUDGET;
    member.now = MonotonicAndWallTime { monotonic_ms: 60_000, wall_ms: 61_000 };
    let collected = |member: &TestReplica| -> u64 {
        member.replica.leading.reaper.found.iter().map(|path| work::of_bytes(path.len())).sum()
    };
    for _ in 0..100 {
        let before = collected(&member);
        run_iteration(&mut member);
        assert!(collected(&member) <= (before + BUDGET + 5).min(MAX_REAP_BATCH as u64), "{}", collected(&member));
        member.now.monotonic_ms += 10;
    }
    assert_eq!(member.shared.tree().node(&parent).unwrap().child_count(), 0);
}

/// Regression test: after a 6.5 s pause, a member expired the sessions of clients that had kept pinging it.
#[test]
fn stall_does_not_expire_active_sessions() {
    let (mut member, session) = TestReplica::connected();
    member.advance_to(3_900);
    member.now.monotonic_ms += 6_500;
    member.handle(ReplicaInput::Tick);
    assert_eq!(member.run_until_idle(), []);
    let at_ms = member.now.monotonic_ms;
    member.advance_to(at_ms + 1_000);
    member.touch(session, at_ms + 1_000);
    member.advance_to(at_ms + 4_000);
    assert_eq!(member.run_until_idle(), [], "the session should survive once pings resume");
    member.advance_to(at_ms + 20_000);
    assert!(
        member.run_until_idle().contains(&ReplicaOutput::Close { conn: CONN }),
        "the session should expire once pings stop"
    );
}

/// Regression test: every stall was rounded up to whole ticks and added to the deadlines. After an overload, a dead
/// client kept its session for about as long as the overload had lasted.
#[test]
fn repeated_stalls_extend_a_session_by_at_most_its_timeout() {
    let (mut member, session) = TestReplica::connected();
    for _ in 0..100 {
        member.now.monotonic_ms += 2_100;
        member.touch(session, member.now.monotonic_ms);
        assert_eq!(member.run_until_idle(), []);
    }
    // The session timeout is 4 s, and a tick 2 s.
    member.advance_to(member.now.monotonic_ms + 6_000);
    assert!(member.run_until_idle().contains(&ReplicaOutput::Close { conn: CONN }));
}

/// Regression test: a `removeRecursive` that failed after its walk counted as almost no work. A client that pipelined
/// such requests delayed all others.
#[test]
fn failed_recursive_delete_counts_its_walk() {
    let (mut member, session) = TestReplica::connected();
    member.call(session, OpCode::Create, &create("/d", 0));
    member.create_all(session, (0..100).map(|number| format!("/d/{number}")), 0);
    let remove = crate::wire::proto::RemoveRecursiveRequest { path: "/d".into(), limit: i32::MAX };
    let ops = vec![MultiOp::RemoveRecursive(remove), MultiOp::Check(any_version("/missing"))];
    let before = member.replica.work_done();
    member.call(session, OpCode::Multi, &MultiRequest { ops });
    assert!(member.replica.work_done() - before >= 100);
    assert_eq!(member.shared.tree().node("/d").unwrap().child_count(), 100);
}

/// Regression test: all watches of a closed connection were removed in one iteration, which stalled every write.
#[test]
fn watches_of_a_closed_connection_are_removed_over_several_iterations() {
    let (mut member, _) = replica_with_sessions(1);
    for number in 0..10 * BUDGET {
        member.shared.watches().add(OneshotWatchKind::Data, &format!("/{number}"), 100).unwrap();
    }
    member.handle(ReplicaInput::Disconnected { conn: 100 });
    assert_eq!(member.shared.watches().len() as u64, 9 * BUDGET);
    member.advance_to(100);
    assert!(member.shared.watches().is_empty() && member.replica.poll_timeout() > 101);
}

/// Regression test: a close counted each ephemeral znode as one unit of work, however long its path was.
#[test]
fn close_of_a_session_with_long_paths_is_spread_over_iterations() {
    let (mut member, session) = TestReplica::connected();
    let parent = format!("/{}", "p".repeat(20_000));
    member.create_all(session, [parent.clone()], 0);
    member.create_all(session, (0..30).map(|number| format!("{parent}/{number}")), 1);
    member.replica.config.work_per_iteration = BUDGET;
    member.send(CONN, session, OpCode::CloseSession, &Vec::<i32>::new());
    let proposed: usize = member.replica.leading.proposals.iter().map(|it| it.record.txn.length_hint()).sum();
    assert!((1..=BUDGET).contains(&work::of_bytes(proposed)), "{proposed} bytes were proposed at once");
    member.run_until_idle();
    assert!(member.shared.tree().ephemeral_count() == 0 && !member.shared.has_session(session));
}

/// Regression test: a multi checked a long ACL again for each operation, and the checks did not count as work.
#[test]
fn long_acl_is_checked_once_per_multi() {
    let (mut member, session) = TestReplica::connected();
    member.call(session, OpCode::Create, &create("/b", 0));
    let work_per_check = work::of_bytes(reads::create_with_long_acl(&mut member, session));
    let mut work_for = |path: &str| {
        let ops = vec![MultiOp::Check(any_version(path)); 20];
        let before = member.replica.work_done();
        member.call(session, OpCode::Multi, &MultiRequest { ops });
        member.replica.work_done() - before
    };
    let (short, long) = (work_for("/b"), work_for("/a"));
    assert!((short + work_per_check / 2..short + 2 * work_per_check).contains(&long), "{short} and {long}");
}

/// Regression test: watch events did not count as work, so an iteration took as long as its changes times its watchers.
#[test]
fn watch_events_count_towards_the_work_budget() {
    let (mut member, ids) = replica_with_sessions(1);
    member.replica.config.work_per_iteration = 2_000;
    for watcher in 1_000..3_000 {
        let _ = member.shared.watches().add_persistent(crate::wire::AddWatchMode::PersistentRecursive, "/", watcher);
    }
    let before = member.shared.tree().len();
    for number in 0..300 {
        member.send(100, ids[0], OpCode::Create, &create(&format!("/{number}"), 0));
    }
    let through = member.drain_writes().unwrap();
    member.handle(ReplicaInput::Persisted { through });
    assert!(member.shared.tree().len() < before + 150);
    member.run_until_idle();
    assert_eq!(member.shared.tree().len(), before + 300);
}

#[test]
fn new_sessions_are_refused_while_too_many_wait_for_the_log() {
    const MAX: usize = 10_000;
    let mut member = TestReplica::new();
    for conn in 0..MAX + 10 {
        member.handle(ReplicaInput::Connect { conn: conn as ConnId, request: ConnectRequest::default() });
    }
    assert_eq!(member.replica.outstanding(), MAX);
    let refused = member.run_until_idle().into_iter().filter(|output| matches!(output, ReplicaOutput::Close { .. }));
    assert_eq!(refused.count(), 10);
    assert_ne!(member.connect(ConnId::MAX - 1, 0, None).session_id, 0);
}

/// Regression test: the subtrees that a session close counted for quotas with invalid stats did not count as work.
#[test]
fn quota_recount_in_a_session_close_counts_as_work() {
    const STATS: &str = "/zookeeper/quota/a/zookeeper_stats";
    for ephemerals in [1, BUDGET + 1] {
        let (mut member, session) = TestReplica::connected();
        member.create_all(session, ["/a"], 0);
        member.create_all(session, (0..200).map(|number| format!("/a/{number}")), 0);
        member.create_all(session, (0..ephemerals).map(|number| format!("/a/e{number}")), 1);
        member.create_all(session, ["/zookeeper/quota/a", "/zookeeper/quota/a/zookeeper_limits", STATS], 0);
        member.call(session, OpCode::SetData, &SetDataRequest { path: STATS.into(), data: None, version: -1 });
        member.replica.config.work_per_iteration = BUDGET;
        let before = member.replica.work_done();
        member.send(CONN, session, OpCode::CloseSession, &Vec::<i32>::new());
        assert!(member.replica.work_done() > before + 200, "with {ephemerals} ephemeral znodes");
    }
}
