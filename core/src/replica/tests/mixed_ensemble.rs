//! Tests of the rules that apply between Menagerie and ZooKeeper members.

use super::ensemble::ReplicaTestEnsemble;
use super::*;

/// Returns an ensemble whose members take each other for ZooKeeper servers, because they neither compare digests nor
/// have `reports_member_software`.
fn mixed_ensemble() -> ReplicaTestEnsemble {
    ReplicaTestEnsemble::with(|config| config.digest_enabled = false)
}

/// Regression test: a forwarded `closeSession`, or a write of a closing session, waited in the close queue while later
/// requests of the same learner were proposed. A ZooKeeper learner expects its requests to commit in order.
#[test]
fn requests_of_a_zookeeper_learner_are_proposed_in_order() {
    for is_closed_by_client in [true, false] {
        let mut ensemble = mixed_ensemble();
        let (leader, follower) = (ensemble.leader(), ensemble.follower());
        let [closing, other, earlier] = [1, 2, 3].map(|conn| ensemble.open_session(follower, conn));
        for _ in 0..20 {
            ensemble.call(follower, 1, closing, OpCode::Create, &create("/e", 3));
            ensemble.call(follower, 3, earlier, OpCode::Create, &create("/e", 3));
        }
        // While this close is in flight, the budget makes the next one wait in the queue.
        ensemble.member(leader).replica.config.work_per_iteration = 4;
        ensemble.member(leader).replica.close_session(earlier, 0, TxnOrigin::Internal);
        if is_closed_by_client {
            ensemble.member(follower).send(1, closing, OpCode::CloseSession, &PathOnlyMessage::default());
        } else {
            ensemble.member(leader).replica.close_session(closing, 0, TxnOrigin::Internal);
            ensemble.member(follower).send(1, closing, OpCode::Create, &create("/first", 0));
        }
        ensemble.call(follower, 2, other, OpCode::Create, &create("/second", 0));
        ensemble.assert_same_digest();
        let tree = ensemble.members[&follower].shared.tree();
        assert_eq!(tree.ephemeral_count(), 0);
        assert_eq!(tree.node("/second").unwrap().stat().czxid, tree.last_zxid(), "{is_closed_by_client}");
    }
}

/// Regression test: a large session was closed in several transactions. If a ZooKeeper member became leader in between,
/// the client could resume the session, although some of its ephemeral znodes were gone.
#[test]
fn large_session_is_closed_in_one_transaction() {
    let mut ensemble = mixed_ensemble();
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    let session = ensemble.open_session(leader, CONN);
    for _ in 0..20 {
        ensemble.call(leader, CONN, session, OpCode::Create, &create("/e", 3));
    }
    let before = ensemble.members[&leader].shared.tree().last_zxid();
    ensemble.member(leader).replica.config.work_per_iteration = 4;
    ensemble.call(leader, CONN, session, OpCode::CloseSession, &PathOnlyMessage::default());
    let tree = ensemble.members[&follower].shared.tree();
    assert_eq!((tree.ephemeral_count(), tree.last_zxid().0 - before.0), (0, 1));
}

/// Regression test: the leader rejected a `closeSession` from a session's previous connection. A ZooKeeper learner
/// removes the session from its table even then, so the members disagreed about which sessions exist.
#[test]
fn close_from_a_zookeeper_learner_ends_a_session_that_has_moved() {
    let mut ensemble = mixed_ensemble();
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    let session = ensemble.open_session(follower, CONN);
    ensemble.resume(leader, 8, session);
    ensemble.call(follower, CONN, session, OpCode::CloseSession, &PathOnlyMessage::default());
    assert!(ensemble.members.values().all(|member| !member.shared.has_session(session)));
    assert!(ensemble.was_closed(leader, 8));
}

/// A learner matches commits to requests by session and cxid, and two connections of a session can use the same cxid.
#[test]
fn close_from_the_previous_connection_does_not_answer_a_write_with_the_same_cxid() {
    let mut ensemble = mixed_ensemble();
    let (leader, old) = (ensemble.leader(), ensemble.follower());
    let new = [1, 2, 3].into_iter().find(|id| ![leader, old].contains(id)).unwrap();
    let session = ensemble.open_session(old, CONN);
    ensemble.resume(new, 8, session);
    ensemble.lagging = Some((new, Vec::new()));
    ensemble.call(old, CONN, session, OpCode::CloseSession, &PathOnlyMessage::default());
    ensemble.call(new, 8, session, OpCode::Create, &create("/a", 0));
    assert_eq!(ensemble.members[&old].xid, ensemble.members[&new].xid);
    ensemble.end_lag();
    assert_eq!(ensemble.reply_codes(new), Vec::<i32>::new());
    assert!(ensemble.was_closed(new, 8));
}

/// Regression test: a ZooKeeper leader reports `SESSIONMOVED` for a multi as the error of its first operation. The
/// follower passed that on and kept the connection open, so the client never reconnected and every later multi failed.
#[test]
fn multi_of_a_session_that_has_moved_closes_the_connection() {
    let mut ensemble = mixed_ensemble();
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    let session = ensemble.open_session(follower, CONN);
    let ops = vec![MultiOp::Check(any_version("/")); 2];
    ensemble.member(follower).send(CONN, session, OpCode::Multi, &MultiRequest { ops });
    let (xid, now) = (ensemble.member(follower).xid, ensemble.now);
    // Propose ZooKeeper's answer before this leader receives the request.
    let rejection = validate::failed_multi(2, 0, ErrorCode::SessionMoved);
    ensemble.member(leader).replica.propose(now, session, xid, rejection, TxnOrigin::Internal);
    ensemble.run_until_idle();
    assert!(ensemble.was_closed(follower, CONN));
    assert_eq!(ensemble.reply_codes(follower), Vec::<i32>::new());
}

/// Regression test: until its first write, a ZooKeeper leader puts the start of its epoch into replies. No transaction
/// has that zxid, so every Menagerie member refused the leader's former clients as being ahead of it.
#[test]
fn client_that_has_seen_only_the_start_of_an_epoch_can_resume() {
    let mut ensemble = mixed_ensemble();
    let first_leader = ensemble.leader();
    let opened = ensemble.connect(first_leader, 1, 0).unwrap();
    ensemble.kill(first_leader);
    ensemble.wait_for_election();
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    let ZabRole::Leading { epoch } = ensemble.member(leader).replica.role() else { panic!("expected a leader") };
    let cases = [(2, Zxid::new(epoch, 0), true), (3, Zxid::new(epoch, 1), false), (4, Zxid::new(epoch + 1, 0), false)];
    for id in [follower, leader] {
        for (conn, last_zxid_seen, is_accepted) in cases {
            let (session_id, password) = (opened.session_id, opened.password.clone());
            let request = ConnectRequest { last_zxid_seen, session_id, password, ..ConnectRequest::default() };
            ensemble.process(id, ReplicaInput::Connect { conn, request });
            assert_eq!(ensemble.was_closed(id, conn), !is_accepted, "member {id}, zxid {last_zxid_seen}");
        }
        assert_eq!(ensemble.member(id).replica.local_owner(opened.session_id), Some(2));
    }
}

/// Regression test: if a ZooKeeper member had the id 255, the ephemeral znodes of its sessions were taken for TTL
/// znodes, and outlived their session.
#[test]
fn ephemeral_znode_of_member_255_ends_with_its_session() {
    let mut ensemble = mixed_ensemble();
    let follower = ensemble.follower();
    ensemble.member(follower).replica.session_ids = SessionIdGenerator::new(255, 1_795_476_076_939);
    let session = ensemble.open_session(follower, CONN);
    ensemble.call(follower, CONN, session, OpCode::Create, &create("/lock", 1));
    ensemble.call(follower, CONN, session, OpCode::CloseSession, &PathOnlyMessage::default());
    assert_eq!(ensemble.reply_codes(follower), [0, 0]);
    assert!(ensemble.members.values().all(|member| !member.has_znode("/lock")));
}
