//! Tests for read-only mode.

use super::ensemble::ReplicaTestEnsemble;
use super::*;

/// Starts three members, opens a session, and stops two members. Returns the ensemble, the survivor's id and the
/// session id.
fn last_of_three(read_only_mode_enabled: bool) -> (ReplicaTestEnsemble, i64, i64) {
    let mut ensemble = ReplicaTestEnsemble::with(|config| config.read_only_mode_enabled = read_only_mode_enabled);
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    let session = ensemble.open_session(leader, 1);
    ensemble.call(leader, 1, session, OpCode::Create, &create("/a", 0));
    assert_eq!(ensemble.reply_codes(leader), [0]);
    ensemble.members.retain(|id, _| *id == leader || *id == follower);
    ensemble.kill(follower);
    for _ in 0..100 {
        if matches!(ensemble.members[&leader].replica.role(), ZabRole::Looking) {
            break;
        }
        ensemble.advance(500);
    }
    (ensemble, leader, session)
}

/// Returns an ensemble whose only remaining member serves read-only clients, and that member's id.
fn read_only_survivor() -> (ReplicaTestEnsemble, i64) {
    let (mut ensemble, last, _) = last_of_three(true);
    ensemble.advance(2_000);
    (ensemble, last)
}

#[test]
fn read_only_clients_are_served_after_a_delay_without_a_leader() {
    let (mut ensemble, last, session) = last_of_three(true);
    assert_eq!(ensemble.connect_as(last, 2, 0, Some(true)), None, "read-only mode must not start before the delay");
    ensemble.advance(2_000);
    assert!(ensemble.members[&last].replica.serves_read_only());
    assert!(ensemble.outputs.contains(&(last, ReplicaOutput::ReadOnly(true))));
    let reader = ensemble.connect_as(last, CONN, 0, Some(true)).unwrap();
    assert_eq!((reader.read_only, reader.timeout_ms), (Some(true), 4_000));
    for (conn, resumed, read_only) in [(3, 0, Some(false)), (4, 0, None), (5, session, Some(true))] {
        assert_eq!(ensemble.connect_as(last, conn, resumed, read_only), None);
        assert!(ensemble.was_closed(last, conn));
    }
    let member = ensemble.member(last);
    let found =
        member.read(reader.session_id, OpCode::GetData, &WatchableReadRequest { path: "/a".into(), watch: false });
    assert_eq!(err(&found), ErrorCode::Ok);
    member.send(CONN, reader.session_id, OpCode::Create, &create("/b", 0));
    member.send(CONN, reader.session_id, OpCode::Sync, &PathOnlyMessage { path: "/a".into() });
    ensemble.run_until_idle();
    assert_eq!(ensemble.reply_codes(last), [ErrorCode::NotReadOnly.code(); 2]);
    assert!(
        !ensemble.members[&last].shared.sessions().contains_key(&reader.session_id),
        "a read-only session must not be replicated"
    );
    ensemble.member(last).send(CONN, reader.session_id, OpCode::CloseSession, &0);
    let replies = ensemble.members[&last].replies();
    assert!(replies.len() == 1 && replies[0].close);
}

#[test]
fn idle_read_only_session_expires() {
    let (mut ensemble, last) = read_only_survivor();
    let session = ensemble.connect_as(last, CONN, 0, Some(true)).unwrap().session_id;
    ensemble.advance_while_active(last, session, 10, 1_000);
    assert!(!ensemble.was_closed(last, CONN), "an active session must not expire");
    ensemble.advance_in_steps(10, 1_000);
    assert!(ensemble.was_closed(last, CONN));
}

/// Regression test: a read-only member closed every connection that named a session, so a client could neither resume
/// its read-only session nor learn that it had expired.
#[test]
fn read_only_session_can_be_resumed_until_it_expires() {
    let (mut ensemble, last) = read_only_survivor();
    let opened = ensemble.connect_as(last, 10, 0, Some(true)).unwrap();
    ensemble.input(last, ReplicaInput::Disconnected { conn: 10 });
    for conn in [11, 12] {
        assert_eq!(ensemble.connect_as(last, conn, opened.session_id, Some(true)).as_ref(), Some(&opened));
    }
    assert!(ensemble.was_closed(last, 11) && !ensemble.was_closed(last, 12));
    ensemble.advance_in_steps(10, 1_000);
    let expired = ensemble.connect_as(last, 13, opened.session_id, Some(true)).unwrap();
    assert_eq!((expired.session_id, expired.timeout_ms, expired.read_only), (0, 0, Some(true)));
}

/// A read-only session has an unguessable password, so the ZooKeeper-compatible one must not resume it.
#[test]
fn read_only_session_is_resumed_only_with_its_own_password() {
    let (mut ensemble, last) = read_only_survivor();
    ensemble.member(last).replica.config.session_secret = Some(vec![7_u8; 32].into());
    let ConnectResponse { session_id, password, .. } = ensemble.connect_as(last, 10, 0, Some(true)).unwrap();
    assert_eq!(ensemble.connect_as(last, 11, session_id, Some(true)).unwrap().timeout_ms, 0);
    assert!(!ensemble.was_closed(last, 10));
    let request = ConnectRequest { session_id, password, read_only: Some(true), ..ConnectRequest::default() };
    ensemble.process(last, ReplicaInput::Connect { conn: 12, request });
    assert!(ensemble.was_closed(last, 10) && !ensemble.was_closed(last, 12));
}

#[test]
fn read_only_mode_ends_when_an_election_finishes() {
    let (mut ensemble, last) = read_only_survivor();
    ensemble.connect_as(last, CONN, 0, Some(true)).unwrap();
    // Another server votes for this member, so it wins the election and waits for a quorum.
    ensemble.echo_votes = true;
    ensemble.advance_in_steps(100, 500);
    ensemble.echo_votes = false;
    assert!(!ensemble.members[&last].replica.serves_read_only());
    assert!(ensemble.was_closed(last, CONN) && ensemble.outputs.contains(&(last, ReplicaOutput::ReadOnly(false))));
}

#[test]
fn read_only_clients_are_rejected_when_the_mode_is_disabled() {
    let (mut ensemble, last, _) = last_of_three(false);
    ensemble.advance(60_000);
    assert!(!ensemble.members[&last].replica.serves_read_only());
    assert_eq!(ensemble.connect_as(last, CONN, 0, Some(true)), None);
}

/// Regression test: a restarted member can show read-only clients a zxid that the next leader discards. Every member
/// then refused these clients as being ahead of it, until another client wrote.
#[test]
fn read_only_client_that_saw_a_discarded_zxid_gets_a_session() {
    for is_on_leader in [true, false] {
        let mut ensemble = ReplicaTestEnsemble::new();
        let first_leader = ensemble.leader();
        ensemble.connect(first_leader, 1, 0).unwrap();
        let discarded = Zxid(ensemble.member(first_leader).replica.applied.0 + 1);
        ensemble.kill(first_leader);
        ensemble.wait_for_election();
        let leader = ensemble.leader();
        let ZabRole::Leading { epoch } = ensemble.member(leader).replica.role() else { panic!("expected a leader") };
        let id = if is_on_leader { leader } else { ensemble.follower() };
        let cases = [(2, discarded, false, false), (3, Zxid::new(epoch, 1), true, false), (4, discarded, true, true)];
        for (conn, last_zxid_seen, read_only, is_accepted) in cases {
            let request = ConnectRequest { last_zxid_seen, read_only: Some(read_only), ..ConnectRequest::default() };
            ensemble.process(id, ReplicaInput::Connect { conn, request });
            assert_eq!(ensemble.was_closed(id, conn), !is_accepted, "member {id}, connection {conn}");
        }
        assert_eq!(ensemble.member(id).shared.sessions().len(), 2);
    }
}

/// Regression test: a slow follower entered read-only mode before it had processed its former leader's answer to a lag
/// probe. That answer set a deadline for serving, so the member served no reads after `syncLimit`.
#[test]
fn backlog_from_the_former_leader_does_not_limit_read_only_mode() {
    let mut ensemble = ReplicaTestEnsemble::with(|config| config.read_only_mode_enabled = true);
    let follower = ensemble.follower();
    ensemble.lagging = Some((follower, Vec::new()));
    ensemble.advance_in_steps(20, 100);
    ensemble.kill(ensemble.leader());
    let (_, mut withheld) = ensemble.lagging.take().unwrap();
    withheld.retain(|input| matches!(input, zab::ZabInput::Packet { .. } | zab::ZabInput::LinkClosed { .. }));
    let mut now = ensemble.now;
    let member = ensemble.member(follower);
    member.replica.enqueue(now, withheld.into_iter().map(ReplicaInput::Zab));
    assert!(member.replica.backlog.has_role_change());
    now.monotonic_ms += 2_000;
    for _ in 0..2 {
        member.replica.handle(now, ReplicaInput::Tick);
    }
    assert!(member.replica.serves_read_only());
    assert!(member.shared.is_fresh(now.monotonic_ms + 3_600_000));
}
