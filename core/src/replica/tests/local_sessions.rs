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
