//! Tests the limit on the total data size.

use super::ensemble::ReplicaTestEnsemble;
use super::*;
use crate::replica::session_identity::HashedSessionIdentity;
use crate::wire::proto::{OperatorAction, RemoveRecursiveRequest};

/// Returns a connected replica whose limit leaves room for `bytes` more bytes.
fn with_room(bytes: u64) -> (TestReplica, i64) {
    let (mut member, session) = TestReplica::connected();
    member.replica.config.max_data_bytes = Some(member.shared.tree().approximate_data_size() + bytes);
    (member, session)
}

fn set(path: &str, bytes: usize) -> SetDataRequest {
    SetDataRequest { path: path.into(), data: Some(vec![0; bytes].into()), version: -1 }
}

#[test]
fn pending_writes_count_towards_the_limit() {
    // Each of these znodes takes three bytes.
    let (mut member, session) = with_room(6);
    for path in ["/a", "/b", "/c"] {
        member.send(CONN, session, OpCode::Create, &create(path, 0));
    }
    member.send(CONN, session, OpCode::Delete, &any_version("/a"));
    member.send(CONN, session, OpCode::Create, &create("/d", 0));
    member.send(CONN, session, OpCode::SetData, &set("/d", 2));
    member.run_until_idle();
    let codes: Vec<_> = member.replies().iter().map(|reply| err(&split(&reply.frame))).collect();
    let (ok, refused) = (ErrorCode::Ok, ErrorCode::QuotaExceeded);
    assert_eq!(codes, [ok, ok, refused, ok, ok, refused]);
    assert_eq!(Some(member.shared.tree().approximate_data_size()), member.replica.config.max_data_bytes);
    assert_eq!(member.shared.counters().data_limit_refusals(), 2);
}

#[test]
fn only_growth_is_refused_above_the_limit() {
    let (mut member, session) = with_room(100);
    member.call(session, OpCode::Create, &create("/a", 0));
    member.call(session, OpCode::SetData, &set("/a", 50));
    member.replica.config.max_data_bytes = Some(1);
    assert_ne!(member.connect(CONN + 1, 0, None).session_id, 0);
    for (bytes, expected) in [(50, ErrorCode::Ok), (40, ErrorCode::Ok), (41, ErrorCode::QuotaExceeded)] {
        assert_eq!(err(&member.call(session, OpCode::SetData, &set("/a", bytes))), expected, "{bytes}");
    }
    let mut replace = |old, new| member.multi(session, vec![create_op(new), MultiOp::Delete(any_version(old))]);
    assert_eq!(replace("/a", "/b")[1], MultiResult::Deleted, "a multi is judged by its net effect");
    let expected = [ErrorCode::QuotaExceeded, ErrorCode::RuntimeInconsistency];
    assert_eq!(replace("/b", "/longer"), expected.map(|code| MultiResult::Error { err: code.code() }));
    assert_eq!(err(&member.call(session, OpCode::Delete, &any_version("/b"))), ErrorCode::Ok);
}

/// Regression test: the limit refused the record of a new session's identity, so the session was not bound to it.
#[test]
fn session_identity_is_recorded_above_the_limit() {
    for pick in [ReplicaTestEnsemble::leader, ReplicaTestEnsemble::follower] {
        let mut ensemble = ReplicaTestEnsemble::with(|config| config.max_data_bytes = Some(1));
        let id = pick(&ensemble);
        let session = ensemble.open_session(id, CONN);
        let identity = HashedSessionIdentity::of(&Id::new("sasl", "alice"));
        let body = identity.clone().into_body();
        let request = ReplicaClientRequest { conn: CONN, session, ids: [].into(), xid: 0, op: OpCode::Auth, body };
        ensemble.process(id, ReplicaInput::Request(request));
        assert_eq!(HashedSessionIdentity::recorded(&ensemble.member(id).shared, session), Some(identity));
        ensemble.assert_same_digest();
    }
}

/// Regression test: a quota on `/zookeeper` refused identity records and rate limits. The data size limit refused rate
/// limits too, so an operator could not slow down the client that had filled the tree.
#[test]
fn reserved_znodes_are_exempt_from_quotas_and_the_data_limit() {
    let (mut member, session) = TestReplica::connected();
    let quota = "/zookeeper/quota/zookeeper";
    let limits = Some(Bytes::from("count=-1,bytes=-1=;countHardLimit=1"));
    for (name, data) in [("", None), ("/zookeeper_limits", limits), ("/zookeeper_stats", None)] {
        member.call(session, OpCode::Create, &CreateRequest { data, ..create(&format!("{quota}{name}"), 0) });
    }
    member.replica.config.enforce_quota = true;
    assert_eq!(err(&member.call(session, OpCode::Create, &create("/zookeeper/limits2", 0))), ErrorCode::QuotaExceeded);
    member.replica.config.max_data_bytes = Some(1);

    let identity = HashedSessionIdentity::of(&Id::new("sasl", "alice"));
    let action = OperatorAction::SetRateLimit { identity: "sasl:alice".into(), per_second: 1 };
    for (op, body) in [(OpCode::Auth, identity.clone().into_body()), (OpCode::OperatorAction, action.to_bytes())] {
        let request =
            ReplicaClientRequest { conn: CONN, session, ids: [Id::new("super", "")].into(), xid: 0, op, body };
        member.handle(ReplicaInput::Request(request));
        member.run_until_idle();
    }
    let is_limited = member.has_znode("/zookeeper/limits/sasl:alice");
    assert_eq!((HashedSessionIdentity::recorded(&member.shared, session), is_limited), (Some(identity), true));
}

/// Regression test: when a multi with a recursive delete exceeded the data limit, the error was reported for a
/// `createIfNotExists` that created nothing, instead of for the operation that added the data.
#[test]
fn refused_multi_with_a_recursive_delete_reports_the_write() {
    let (mut member, session) = TestReplica::connected();
    member.create_all(session, ["/t", "/t/a", "/old"], 0);
    member.replica.config.max_data_bytes = Some(1);
    let ops = vec![
        MultiOp::RemoveRecursive(RemoveRecursiveRequest { path: "/t".into(), limit: -1 }),
        create_op("/longer-than-the-subtree"),
        MultiOp::Create(OpCode::CreateIfNotExists, create("/old", 0)),
    ];
    let results = member.multi(session, ops);
    let expected = [ErrorCode::Ok, ErrorCode::QuotaExceeded, ErrorCode::RuntimeInconsistency];
    assert_eq!(results, expected.map(|code| MultiResult::Error { err: code.code() }));
    assert!(member.has_znode("/t/a"));
}

/// Regression test: the error was reported for the last operation other than a delete or a check, even if that
/// operation added no data.
#[test]
fn refused_multi_reports_the_operation_that_exceeded_the_limit() {
    let (ok, refused, skipped) = (ErrorCode::Ok, ErrorCode::QuotaExceeded, ErrorCode::RuntimeInconsistency);
    for (sizes, expected) in [
        ([100, 99, 99], [refused, skipped, skipped]),
        ([5, 100, 101], [ok, refused, skipped]),
        // The multi writes 100, 5 and 100 bytes to `/a`, with room for 20. The second write brings the size back under
        // the limit, so the error is reported for the third.
        ([100, 5, 100], [ok, ok, refused]),
    ] {
        let (mut member, session) = with_room(20);
        member.call(session, OpCode::Create, &create("/a", 0));
        let ops = sizes.into_iter().map(|bytes| MultiOp::SetData(set("/a", bytes))).collect();
        let results = member.multi(session, ops);
        assert_eq!(results, expected.map(|code| MultiResult::Error { err: code.code() }), "{sizes:?}");
    }
}
