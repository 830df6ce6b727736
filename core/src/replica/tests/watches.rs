//! Tests for the per-client limit on watch memory.

use super::*;
use crate::wire::proto::{AddWatchRequest, SetWatches2, WatchableReadRequest};

const LONG: usize = 1_000_000;

fn path(name: char) -> String {
    format!("/{}", name.to_string().repeat(LONG))
}

fn member() -> (TestReplica, i64) {
    let (member, session) = TestReplica::connected();
    let mut watches = member.shared.watches();
    watches.set_client_limit(2 * LONG + 1000);
    watches.register(CONN, 7);
    drop(watches);
    (member, session)
}

/// Regression test: 300 watches on 1 MB paths used 600 MB, and there was no limit.
#[test]
fn read_is_rejected_if_its_watch_exceeds_the_limit() {
    let (member, session) = member();
    let exists = |name| {
        let request = WatchableReadRequest { path: path(name), watch: true };
        err(&member.read(session, OpCode::Exists, &request))
    };
    assert_eq!(['a', 'b', 'c'].map(exists), [ErrorCode::NoNode, ErrorCode::NoNode, ErrorCode::BadArguments]);
    let add = AddWatchRequest { path: path('c'), mode: 0 };
    let (header, body) = member.read(session, OpCode::AddWatch, &add);
    assert_eq!((header.err, body.len()), (ErrorCode::BadArguments.code(), 0));
    assert_eq!(exists('a'), ErrorCode::NoNode, "an existing watch needs no more memory");
    assert_eq!(member.shared.watches().len(), 2);
    let root = WatchableReadRequest { path: "/".into(), watch: true };
    assert_eq!(err(&member.read(session, OpCode::GetData, &root)), ErrorCode::Ok, "a watch on a short path should fit");
}

/// A `setWatches` over the limit must close the connection. Clients ignore an error in its reply, and would wait
/// forever for events.
#[test]
fn set_watches_over_the_limit_closes_the_connection() {
    let (member, session) = member();
    let caller = member.caller(session);
    let set_watches = |exist: Vec<String>| {
        let (mut out, request) = (BytesMut::new(), SetWatches2 { exist, ..SetWatches2::default() });
        let tree = member.shared.tree();
        let keep_open =
            read::serve(&member.shared, &tree, caller, -8, OpCode::SetWatches2, &request.to_bytes(), &mut out);
        (keep_open, out.is_empty())
    };
    assert_eq!(set_watches(vec![path('a'), path('b')]), (true, false));
    assert_eq!(set_watches(vec!["/".into(), path('c')]), (false, true));
}
