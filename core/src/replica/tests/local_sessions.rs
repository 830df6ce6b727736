//! Tests local sessions on leaders and followers.

use super::ensemble::ReplicaTestEnsemble;
use super::*;
use crate::wire::quorum::ForwardedRequest;

fn with_local_sessions(upgrading: bool) -> ReplicaTestEnsemble {
    ReplicaTestEnsemble::with(|config| {
        config.local_sessions_enabled = true;
        config.local_sessions_upgrading_enabled = upgrading;
    })
}

#[test]
fn local_session_expires_on_its_own_member_without_a_transaction() {
    for pick in [ReplicaTestEnsemble::leader, ReplicaTestEnsemble::follower] {
        let mut ensemble = with_local_sessions(true);
        let id = pick(&ensemble);
        let before = ensemble.member(id).shared.tree().last_zxid();
        let session = ensemble.open_session(id, CONN);
        ensemble.advance_while_active(id, session, 40, 500);
        assert!(!ensemble.was_closed(id, CONN), "an active session must not expire");
        assert_eq!(ensemble.member(id).shared.local_session_count(), 1);
        ensemble.advance_in_steps(14, 500);
        assert!(ensemble.was_closed(id, CONN));
        assert_eq!(ensemble.member(id).shared.local_session_count(), 0);
        assert_eq!(ensemble.connect(id, CONN + 1, session).unwrap().session_id, 0);
        assert_eq!(ensemble.member(id).shared.tree().last_zxid(), before);
    }
}

#[test]
fn close_of_a_local_session_follows_earlier_writes_and_drops_later_ones() {
    for pick in [ReplicaTestEnsemble::leader, ReplicaTestEnsemble::follower] {
        let mut ensemble = with_local_sessions(false);
        let id = pick(&ensemble);
        let session = ensemble.open_session(id, CONN);
        let member = ensemble.member(id);
        member.send(CONN, session, OpCode::Create, &create("/before", 0));
        member.send(CONN, session, OpCode::Create, &create("/ephemeral", 1));
        member.send(CONN, session, OpCode::CloseSession, &PathOnlyMessage::default());
        member.send(CONN, session, OpCode::Create, &create("/after", 0));
        assert!(member.replies().is_empty());
        ensemble.run_until_idle();
        let member = ensemble.member(id);
        let replies: Vec<_> = member.replies().iter().map(|reply| (err(&split(&reply.frame)), reply.close)).collect();
        assert_eq!(
            replies,
            [(ErrorCode::Ok, false), (ErrorCode::EphemeralOnLocalSession, false), (ErrorCode::Ok, true)]
        );
        assert!(!member.has_znode("/after"));
        assert_eq!(member.shared.local_session_count(), 0);
    }
}

#[test]
fn resume_of_a_local_session_waits_for_its_pending_write() {
    for pick in [ReplicaTestEnsemble::leader, ReplicaTestEnsemble::follower] {
        let mut ensemble = with_local_sessions(true);
        let id = pick(&ensemble);
        let opened = ensemble.connect(id, CONN, 0).unwrap();
        let session_id = opened.session_id;
        ensemble.member(id).send(CONN, session_id, OpCode::Create, &create("/a", 0));
        let request = ConnectRequest { session_id, password: opened.password, ..ConnectRequest::default() };
        ensemble.input(id, ReplicaInput::Connect { conn: CONN + 1, request });
        let is_accepted = |output: &ReplicaOutput| match output {
            ReplicaOutput::Connected { conn, response } => *conn == CONN + 1 && response.session_id == session_id,
            _ => false,
        };
        assert!(!ensemble.member(id).replica.outputs.iter().any(is_accepted));
        ensemble.run_until_idle();
        assert!(ensemble.outputs.iter().any(|(_, output)| is_accepted(output)));
    }
}

#[test]
fn write_of_a_closed_global_session_does_not_pass_for_a_local_one() {
    let mut ensemble = with_local_sessions(true);
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    let session = ensemble.open_session(follower, CONN);
    ensemble.call(follower, CONN, session, OpCode::Create, &create("/lock", 1));
    ensemble.call(follower, CONN, session, OpCode::CloseSession, &PathOnlyMessage::default());
    assert_eq!(ensemble.reply_codes(follower), [0, 0]);
    for (session, path, is_accepted) in [(session, "/late", false), (session + 1, "/local", true)] {
        let body = create(path, 0).to_bytes();
        let request = ForwardedRequest { session, cxid: 9, op: OpCode::Create.code(), body, ids: None };
        ensemble.zab_input(follower, zab::ZabInput::Forward(request));
        ensemble.run_until_idle();
        assert_eq!(ensemble.member(leader).has_znode(path), is_accepted, "{path}");
    }
    ensemble.assert_same_digest();
}

/// Starts an ensemble with unguessable passwords, and opens a local session on the leader or on a follower. Returns
/// that member's id, the ids of the two other members, and a request that resumes the session.
fn protected_local_session(on_leader: bool) -> (ReplicaTestEnsemble, i64, Vec<i64>, ConnectRequest) {
    let mut ensemble = ReplicaTestEnsemble::with(|config| {
        config.local_sessions_enabled = true;
        config.local_sessions_upgrading_enabled = true;
        config.session_secret = Some(vec![config.server_id; 32].into());
    });
    let home = if on_leader { ensemble.leader() } else { ensemble.follower() };
    let ConnectResponse { session_id, password, .. } = ensemble.connect(home, CONN, 0).unwrap();
    let others = (1..=3).filter(|id| *id != home).collect();
    (ensemble, home, others, ConnectRequest { session_id, password, ..ConnectRequest::default() })
}

fn has_reported_expiry(ensemble: &ReplicaTestEnsemble, id: i64) -> bool {
    let is_expiry = |it: &_| matches!(it, ReplicaOutput::Connected { response, .. } if response.timeout_ms == 0);
    ensemble.outputs.iter().any(|(of, output)| *of == id && is_expiry(output))
}

/// Regression test: a write that was delayed on its way to the leader took effect after another member had reported its
/// session as expired. Recipes repeat such a write in the next session.
#[test]
fn write_of_a_local_session_is_refused_after_its_expiry_was_reported() {
    // The ephemeral create upgrades the session first.
    for (on_leader, other, flags) in [(true, 0, 0), (true, 0, 1), (false, 0, 0), (false, 1, 0), (false, 0, 1)] {
        let (mut ensemble, home, others, request) = protected_local_session(on_leader);
        let (session, other) = (request.session_id, others[other]);
        ensemble.process(other, ReplicaInput::Connect { conn: CONN, request });
        assert!(has_reported_expiry(&ensemble, other));
        ensemble.call(home, CONN, session, OpCode::Create, &create("/late", flags));
        let case = format!("from member {home} to {other}, flags {flags}");
        assert!(!ensemble.member(other).has_znode("/late"), "{case}");
        assert!(ensemble.was_closed(home, CONN) && ensemble.reply_codes(home).is_empty(), "{case}");
        assert!(ensemble.members.values().all(|member| !member.shared.has_session(session)), "{case}");
        assert_eq!(ensemble.member(home).shared.local_session_count(), 0, "{case}");
    }
}

#[test]
fn expiry_of_a_local_session_is_reported_only_after_its_proposed_write() {
    for (other, flags) in [(0, 0), (1, 0), (0, 1), (1, 1)] {
        let (mut ensemble, home, others, request) = protected_local_session(false);
        let other = others[other];
        ensemble.delayed_disk_writes = Some(Vec::new());
        ensemble.call(home, CONN, request.session_id, OpCode::Create, &create("/proposed", flags));
        ensemble.process(other, ReplicaInput::Connect { conn: CONN, request: request.clone() });
        let case = format!("member {other}, flags {flags}");
        assert!(!has_reported_expiry(&ensemble, other) && ensemble.was_closed(other, CONN), "{case}");
        ensemble.finish_disk_writes();
        ensemble.process(other, ReplicaInput::Connect { conn: CONN + 1, request });
        // An ephemeral create has made the session global, so it can move.
        assert_eq!(has_reported_expiry(&ensemble, other), flags == 0, "{case}");
        assert!(ensemble.member(other).has_znode("/proposed") && !ensemble.was_closed(other, CONN + 1), "{case}");
    }
}

/// Regression test: the leader fenced a session even if it told the client to try again. The client could then resume
/// the session on its own member, but lost it at the next write.
#[test]
fn local_session_is_not_fenced_unless_its_expiry_is_reported() {
    for (on_leader, other) in [(false, 0), (false, 1), (true, 0)] {
        let (mut ensemble, home, others, request) = protected_local_session(on_leader);
        let (session, other) = (request.session_id, others[other]);
        ensemble.delayed_disk_writes = Some(Vec::new());
        ensemble.call(home, CONN, session, OpCode::Create, &create("/stalled", 0));
        ensemble.process(other, ReplicaInput::Connect { conn: CONN, request: request.clone() });
        assert!(!has_reported_expiry(&ensemble, other) && ensemble.was_closed(other, CONN));
        ensemble.process(home, ReplicaInput::Connect { conn: CONN + 1, request });
        ensemble.finish_disk_writes();
        ensemble.call(home, CONN + 1, session, OpCode::Create, &create("/next", 0));
        assert_eq!(ensemble.reply_codes(home), [0], "from member {home} to {other}");
    }
}

/// A client that only reads must be able to get a new session while the log is paused.
#[test]
fn expiry_of_a_local_session_does_not_wait_for_writes_of_other_sessions() {
    let (mut ensemble, home, others, request) = protected_local_session(false);
    let writer = ensemble.open_session(home, CONN + 1);
    ensemble.delayed_disk_writes = Some(Vec::new());
    ensemble.call(home, CONN + 1, writer, OpCode::Create, &create("/stalled", 0));
    for other in others {
        ensemble.process(other, ReplicaInput::Connect { conn: CONN, request: request.clone() });
        assert!(has_reported_expiry(&ensemble, other), "member {other}");
    }
}

/// Regression test: the leader reported the expiry at once, and the write committed afterwards.
#[test]
fn closing_local_session_is_reported_as_expired_only_after_its_write() {
    for on_leader in [true, false] {
        let (mut ensemble, home, _, request) = protected_local_session(on_leader);
        ensemble.delayed_disk_writes = Some(Vec::new());
        ensemble.call(home, CONN, request.session_id, OpCode::Create, &create("/late", 0));
        ensemble.call(home, CONN, request.session_id, OpCode::CloseSession, &PathOnlyMessage::default());
        ensemble.process(home, ReplicaInput::Connect { conn: CONN + 1, request: request.clone() });
        assert!(!has_reported_expiry(&ensemble, home), "member {home}");
        ensemble.finish_disk_writes();
        ensemble.process(home, ReplicaInput::Connect { conn: CONN + 2, request });
        assert!(has_reported_expiry(&ensemble, home) && ensemble.member(home).has_znode("/late"), "member {home}");
    }
}

/// Regression test: a follower's client got `SESSIONEXPIRED` and gave up its session, whose later writes still ran.
#[test]
fn ephemeral_create_in_a_multi_does_not_report_a_local_session_as_expired() {
    let mut ensemble = with_local_sessions(false);
    let follower = ensemble.follower();
    let session = ensemble.open_session(follower, CONN);
    let ops = vec![MultiOp::Create(OpCode::Create, create("/ephemeral", 1))];
    ensemble.call(follower, CONN, session, OpCode::Multi, &MultiRequest { ops });
    let (_, body) = split(&ensemble.member(follower).replies()[0].frame);
    let err = ErrorCode::EphemeralOnLocalSession.code();
    assert_eq!(MultiResponse::from_bytes(&body).unwrap().results, [MultiResult::Error { err }]);
}

#[test]
fn wrong_password_on_another_member_does_not_end_a_local_session() {
    for on_leader in [true, false] {
        let (mut ensemble, home, others, ConnectRequest { session_id, .. }) = protected_local_session(on_leader);
        for other in others {
            // This sends ZooKeeper's password, which any client can compute.
            assert_eq!(ensemble.connect(other, CONN, session_id).unwrap().timeout_ms, 0);
        }
        ensemble.call(home, CONN, session_id, OpCode::Create, &create("/persistent", 0));
        ensemble.call(home, CONN, session_id, OpCode::Create, &create("/ephemeral", 1));
        assert_eq!(ensemble.reply_codes(home), [0, 0]);
    }
}

#[test]
fn wrong_password_does_not_disconnect_a_client_that_waits_for_the_fence() {
    let (mut ensemble, _, others, request) = protected_local_session(true);
    let guess = resume_request(request.session_id);
    // The follower catches up for both connections at once, so both wait for the fence together.
    ensemble.lagging = Some((others[0], Vec::new()));
    ensemble.process(others[0], ReplicaInput::Connect { conn: CONN, request });
    ensemble.process(others[0], ReplicaInput::Connect { conn: CONN + 1, request: guess });
    ensemble.end_lag();
    assert!(has_reported_expiry(&ensemble, others[0]) && !ensemble.was_closed(others[0], CONN));
}

#[test]
fn wrong_password_does_not_extend_a_session_that_is_being_upgraded() {
    let (mut ensemble, home, others, ConnectRequest { session_id, .. }) = protected_local_session(true);
    ensemble.delayed_disk_writes = Some(Vec::new());
    ensemble.call(home, CONN, session_id, OpCode::Create, &create("/lock", 1));
    let deadlines = ensemble.member(home).replica.session_buckets();
    ensemble.advance_in_steps(5, 500);
    assert!(ensemble.connect(others[0], CONN, session_id).is_none() && ensemble.was_closed(others[0], CONN));
    assert_eq!(ensemble.member(home).replica.session_buckets(), deadlines);
}

/// Regression test (simulation seed 1464): a session that became global while the leader returned to ZooKeeper's
/// passwords lost its own. Other members reported it as expired, although it still had its ephemeral znode.
#[test]
fn upgrade_during_a_password_release_leaves_no_session_that_cannot_be_resumed() {
    for on_leader in [true, false] {
        let (mut ensemble, home, others, request) = protected_local_session(on_leader);
        let (leader, session) = (ensemble.leader(), request.session_id);
        ensemble.member(leader).replica.config.session_secret = None;
        ensemble.call(home, CONN, session, OpCode::Create, &create("/lock", 1));
        ensemble.process(others[0], ReplicaInput::Connect { conn: CONN, request });
        assert!(has_reported_expiry(&ensemble, others[0]) && ensemble.was_closed(home, CONN));
        assert!(ensemble.members.values().all(|it| !it.has_znode("/lock") && !it.shared.has_session(session)));
    }
}

/// Before a rollback, members close their connections, so that clients reconnect and receive the session passwords
/// that ZooKeeper computes.
///
/// Regression test: a request that was queued on such a connection still ran. It could make a local session global
/// while the client had a password that a ZooKeeper member would reject.
#[test]
fn connection_cannot_write_after_its_password_was_released() {
    let (mut ensemble, home, _, request) = protected_local_session(false);
    let leader = ensemble.leader();
    ensemble.member(leader).replica.config.session_secret = None;
    ensemble.advance_in_steps(2, 500);
    assert!(ensemble.was_closed(home, CONN));
    ensemble.call(home, CONN, request.session_id, OpCode::Create, &create("/lock", 1));
    assert!(!ensemble.member(leader).has_znode("/lock"));
    ensemble.resume(home, CONN + 1, request.session_id);
    ensemble.call(home, CONN + 1, request.session_id, OpCode::Create, &create("/lock", 1));
    assert_eq!(ensemble.reply_codes(home), [0]);
}
