//! Tests for null strings on the wire. Some clients, including Kazoo, encode every empty string as null.

use super::*;

/// Sends a raw request as an authenticated client and returns the reply's error code.
pub(super) fn send_raw(member: &mut TestReplica, session: i64, op: OpCode, body: Bytes) -> ErrorCode {
    member.xid += 1;
    let ids = [Id::new("ip", "127.0.0.1"), Id::new("digest", "bob:x")].into();
    let request = ReplicaClientRequest { conn: CONN, session, ids, xid: member.xid, op, body };
    member.handle(ReplicaInput::Request(request));
    member.run_until_idle();
    err(&split(&member.replies().first().unwrap().frame))
}

/// Encodes `record` with its single `NULL_MARKER` string replaced by null.
fn with_null(record: &impl Encode) -> Bytes {
    let bytes = record.to_bytes();
    let marked = String::from(NULL_MARKER).to_bytes();
    let at = bytes.windows(marked.len()).position(|window| window == marked).unwrap();
    [&bytes[..at], &[0xff; 4], &bytes[at + marked.len()..]].concat().into()
}

const NULL_MARKER: &str = "null";

/// Returns one request of each type that carries an ACL, with `entry` as the ACL.
fn requests(path: &str, entry: &Acl) -> Vec<(OpCode, Bytes)> {
    let (path, acl) = (path.to_owned(), vec![entry.clone()]);
    let create = CreateRequest { path: path.clone(), data: None, acl: acl.clone(), flags: 2 };
    let with_ttl = CreateTtlRequest { path: path.clone(), data: None, acl: acl.clone(), flags: 6, ttl_ms: 5 };
    let ops = vec![MultiOp::Create(OpCode::Create, create.clone())];
    vec![
        (OpCode::Create, with_null(&create)),
        (OpCode::Create2, with_null(&create)),
        (OpCode::CreateContainer, with_null(&create)),
        (OpCode::CreateTtl, with_null(&with_ttl)),
        (OpCode::Multi, with_null(&MultiRequest { ops })),
        (OpCode::SetAcl, with_null(&SetAclRequest { path, acl, version: -1 })),
    ]
}

/// Regression test: Kazoo's `CREATOR_ALL_ACL` was rejected with `MARSHALLINGERROR`.
#[test]
fn auth_acl_may_have_a_null_id() {
    let (mut member, session) = TestReplica::connected();
    member.call(session, OpCode::Create, &create("/p", 0));
    for (op, body) in requests("/p", &Acl::new(Perms::ALL, "auth", NULL_MARKER)) {
        assert_eq!(send_raw(&mut member, session, op, body), ErrorCode::Ok, "{op:?}");
    }
    let tree = member.shared.tree();
    let mut paths = vec!["/p".to_owned()];
    paths.extend(
        tree.node("/").unwrap().children().filter(|name| name.starts_with("p0")).map(|name| format!("/{name}")),
    );
    assert_eq!(paths.len(), 6);
    for path in paths {
        assert_eq!(tree.node(&path).unwrap().acl()[..], [Acl::new(Perms::ALL, "digest", "bob:x")], "{path}");
    }
}

#[test]
fn other_nulls_in_an_acl_are_invalid() {
    let (mut member, session) = TestReplica::connected();
    member.call(session, OpCode::Create, &create("/p", 0));
    for (scheme, id) in [("world", NULL_MARKER), ("digest", NULL_MARKER), ("ip", NULL_MARKER), (NULL_MARKER, "x")] {
        for (op, body) in requests("/p", &Acl::new(Perms::ALL, scheme, id)) {
            // A multi reports the error in its results, not in the reply header.
            let expected = if op == OpCode::Multi { ErrorCode::Ok } else { ErrorCode::InvalidAcl };
            assert_eq!(send_raw(&mut member, session, op, body), expected, "{op:?} {scheme}:{id}");
        }
    }
    assert_eq!(member.shared.tree().node("/").unwrap().child_count(), 2, "/p and /zookeeper");
}

#[test]
fn null_path_fails_the_whole_multi() {
    let (mut member, session) = TestReplica::connected();
    let delete = any_version(NULL_MARKER);
    let ops = vec![create_op("/a"), MultiOp::Delete(delete)];
    let body = with_null(&MultiRequest { ops });
    assert_eq!(send_raw(&mut member, session, OpCode::Multi, body), ErrorCode::MarshallingError);
    assert!(!member.has_znode("/a"));
}
