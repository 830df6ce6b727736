//! Tests the limit on the total data size.

use super::*;

/// Returns a connected replica whose limit leaves room for `bytes` more bytes.
fn with_room(bytes: u64) -> (TestReplica, i64) {
    let (mut member, session) = TestReplica::connected();
    member.replica.config.max_data_bytes = Some(member.shared.tree().approximate_data_size() + bytes);
    (member, session)
}

fn set(path: &str, bytes: usize) -> SetDataRequest {
    SetDataRequest { path: path.into(), data: Some(vec![0; bytes].into()), version: -1 }
}

fn delete(path: &str) -> PathVersionRequest {
    PathVersionRequest { path: path.into(), version: -1 }
}

#[test]
fn pending_writes_count_towards_the_limit() {
    // Each of these znodes takes three bytes.
    let (mut member, session) = with_room(6);
    for path in ["/a", "/b", "/c"] {
        member.send(CONN, session, OpCode::Create, &create(path, 0));
    }
    member.send(CONN, session, OpCode::Delete, &delete("/a"));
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
    let mut replace = |old: &str, new: &str| {
        let ops = vec![MultiOp::Create(OpCode::Create, create(new, 0)), MultiOp::Delete(delete(old))];
        MultiResponse::from_bytes(&member.call(session, OpCode::Multi, &MultiRequest { ops }).1).unwrap().results
    };
    assert_eq!(replace("/a", "/b")[1], MultiResult::Deleted, "a multi is judged by its net effect");
    let expected = [ErrorCode::QuotaExceeded, ErrorCode::RuntimeInconsistency];
    assert_eq!(replace("/b", "/longer"), expected.map(|code| MultiResult::Error { err: code.code() }));
    assert_eq!(err(&member.call(session, OpCode::Delete, &delete("/b"))), ErrorCode::Ok);
}
