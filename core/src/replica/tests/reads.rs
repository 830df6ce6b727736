//! Tests for reads that the replica serves because they are pipelined between writes.

use std::assert_matches;

use super::ensemble::{EnsembleWithSession, ReplicaTestEnsemble, session_on_follower};
use super::*;
use crate::replica::extension_reads::keeper_multi_read;
use crate::replica::pipeline::tests::TestPipelineHost;
use crate::replica::pipeline::{LazyTreeReadGuard, RequestPipeline};
use crate::replica::read_cost::SingleReadCostMeter;
use crate::wire::proto::{
    ChildrenPageRequest, GetDataResponse, MultiHeader, MultiResponse, RequestHeader, SetWatches2, xid,
};

fn set(data: &str) -> SetDataRequest {
    SetDataRequest { path: "/a".into(), data: Some(Bytes::copy_from_slice(data.as_bytes())), version: -1 }
}

fn get(watch: bool) -> WatchableReadRequest {
    WatchableReadRequest { path: "/a".into(), watch }
}

/// Sends `rounds` pairs of `setData` and `getData`. Every third `getData` sets a watch.
fn write_and_read(member: &mut TestReplica, session: i64, rounds: u32) {
    member.xid = 0;
    for round in 0..rounds {
        member.send(CONN, session, OpCode::SetData, &set(&round.to_string()));
        member.send(CONN, session, OpCode::GetData, &get(round % 3 == 0));
    }
}

/// Asserts that each read returns the preceding write's data, and that its watch fires for the next write, after the
/// read's reply.
fn assert_in_order(member: &TestReplica, rounds: u32) {
    let replies = member.replies();
    assert_eq!(replies.len(), 2 * rounds as usize);
    for (index, reply) in (0_u32..).zip(&replies) {
        let (header, body) = split(&reply.frame);
        assert_eq!((header.xid, header.err), (index as i32 + 1, 0));
        let round = index / 2;
        // One event is expected for each watch set before the most recent write.
        assert_eq!(reply.events_before, round.div_ceil(3) as usize, "events before reply {}", index + 1);
        if index % 2 == 1 {
            assert_eq!(GetDataResponse::from_bytes(&body).unwrap().data.unwrap(), round.to_string());
        }
    }
}

#[test]
fn read_sees_only_earlier_writes_within_a_group_commit() {
    let (mut member, session) = TestReplica::connected();
    member.call(session, OpCode::Create, &create("/a", 0));
    write_and_read(&mut member, session, 20);
    assert!(member.replies().is_empty(), "no write is durable yet");
    let last = member.drain_writes();
    member.handle(ReplicaInput::Persisted { through: last.unwrap() });
    assert_in_order(&member, 20);
}

#[test]
fn learner_answers_reads_in_order_with_forwarded_requests() {
    let EnsembleWithSession { mut ensemble, follower, session, .. } = session_on_follower();
    ensemble.call(follower, CONN, session, OpCode::Create, &create("/a", 0));
    ensemble.member(follower).replies();
    write_and_read(ensemble.member(follower), session, 20);
    ensemble.run_until_idle();
    assert_in_order(&ensemble.members[&follower], 20);
    // Reads also wait behind a sync, and behind a request that is rejected without a transaction.
    let member = ensemble.member(follower);
    member.send(CONN, session, OpCode::Sync, &PathOnlyMessage { path: "/a".into() });
    member.send(CONN, session, OpCode::GetData, &get(false));
    member.send(CONN, session, OpCode::Sync, &-7);
    member.send(CONN, session, OpCode::Ping, &Vec::<i32>::new());
    member.send(CONN, session, OpCode::SetData, &set("last"));
    member.send(CONN, session, OpCode::GetData, &get(false));
    assert!(member.replies().is_empty());
    ensemble.run_until_idle();
    let replies: Vec<_> = ensemble.members[&follower].replies().iter().map(|reply| split(&reply.frame)).collect();
    let xids: Vec<i32> = replies.iter().map(|(header, _)| header.xid).collect();
    assert_eq!(xids, [41, 42, 43, xid::PING, 45, 46]);
    let data = |at: usize| GetDataResponse::from_bytes(&replies[at].1).unwrap().data.unwrap();
    assert_eq!((data(1), data(5)), ("19".into(), "last".into()));
}

/// A deferred read must not set a watch after its connection has closed. The watch would leak, because the connection's
/// watches have already been removed.
#[test]
fn read_from_a_closed_connection_sets_no_watch() {
    let mut ensemble = ReplicaTestEnsemble::new();
    for id in [ensemble.leader(), ensemble.follower()] {
        for ends_first in [true, false] {
            let session = ensemble.open_session(id, CONN);
            let member = ensemble.member(id);
            member.send(CONN, session, OpCode::Create, &create("/a", 0));
            member.send(CONN, session, OpCode::Exists, &get(true));
            if ends_first {
                ensemble.input(id, ReplicaInput::Disconnected { conn: CONN });
            }
            ensemble.run_until_idle();
            let watches = ensemble.members[&id].shared.watches().len();
            assert_eq!(watches, usize::from(!ends_first));
            ensemble.input(id, ReplicaInput::Disconnected { conn: CONN });
            assert!(ensemble.members[&id].shared.watches().is_empty());
        }
    }
}

/// Requests sent after `closeSession` are never answered.
#[test]
fn read_after_close_session_is_not_answered() {
    let mut ensemble = ReplicaTestEnsemble::new();
    for id in [ensemble.leader(), ensemble.follower()] {
        let session = ensemble.open_session(id, CONN);
        let member = ensemble.member(id);
        member.xid = 0;
        member.send(CONN, session, OpCode::CloseSession, &Vec::<i32>::new());
        member.send(CONN, session, OpCode::GetData, &get(true));
        ensemble.run_until_idle();
        assert_eq!(ensemble.members[&id].reply_xids(), [1]);
        assert!(ensemble.members[&id].shared.watches().is_empty());
    }
}

/// Deferred reads are charged to the work budget, so that an iteration stays bounded.
#[test]
fn reads_between_writes_count_as_work() {
    let (mut member, session) = TestReplica::connected();
    member.call(session, OpCode::Create, &create("/a", 0));
    write_and_read(&mut member, session, 1);
    for _ in 0..500 {
        member.send(CONN, session, OpCode::GetData, &get(false));
    }
    let before = member.replica.work_done();
    member.run_until_idle();
    assert!(member.replica.work_done() - before > 500);
}

/// `estimate_reply_bytes` must be close to the real reply size, because connections use it to bound the size of their
/// pending replies.
#[test]
fn reply_size_estimate_is_close() {
    let (mut member, session) = TestReplica::connected();
    let data = Some(Bytes::from(vec![7; 5_000]));
    member.call(session, OpCode::Create, &CreateRequest { data, ..create("/a", 0) });
    member.create_all(session, (100..400).map(|number| format!("/a/child-{number}")), 0);
    for op in [OpCode::GetData, OpCode::GetChildren, OpCode::GetChildren2, OpCode::GetAcl, OpCode::Exists, OpCode::Ping]
    {
        let expected = read::estimate_reply_bytes(&member.shared.tree(), &[], op, &get(false).to_bytes()).unwrap();
        let (_, body) = member.read(session, op, &get(false));
        assert!((body.len()..body.len() + 150).contains(&expected), "{op:?}: {expected} for {}", body.len());
    }
    assert_eq!(read::estimate_reply_bytes(&member.shared.tree(), &[], OpCode::MultiRead, &Bytes::new()), None);
}

/// Regression test: the size of a long listing was extrapolated from the first name, so the event loop served listings
/// of megabytes as cheap reads.
#[test]
fn listing_size_does_not_depend_on_the_first_name() {
    let (mut member, session) = TestReplica::connected();
    let child = |number: usize| format!("/a/{number:0>100}");
    member.create_all(session, ["/a", "/a/b"], 0);
    member.create_all(session, (0..4_200).map(child), 0);
    for number in 0..50 {
        member.call(session, OpCode::Delete, &any_version(&child(number)));
    }
    let estimate = read::estimate_reply_bytes(&member.shared.tree(), &[], OpCode::GetChildren, &get(false).to_bytes());
    let (_, body) = member.read(session, OpCode::GetChildren, &get(false));
    assert!((body.len()..body.len() + 150).contains(&estimate.unwrap()), "{estimate:?} for {}", body.len());
}

#[test]
fn every_read_whose_cost_grows_with_the_data_is_abandoned_at_its_limit() {
    let (mut member, session) = TestReplica::connected();
    member.call(session, OpCode::Create, &CreateRequest { data: Some(vec![7; 20_000].into()), ..create("/a", 0) });
    member.create_all(session, (0..300).map(|number| format!("/a/{number}")), 1);
    let path = PathOnlyMessage { path: "/a".into() }.to_bytes();
    let page = ChildrenPageRequest { path: "/a".into(), cursor: 0, limit: 1_000 };
    let reads = [
        (OpCode::GetData, get(true).to_bytes()),
        (OpCode::GetChildren, get(true).to_bytes()),
        (OpCode::GetChildren2, get(true).to_bytes()),
        (OpCode::FilteredList, [&get(true).to_bytes()[..], &[1]].concat().into()),
        (OpCode::GetChildrenPage, page.to_bytes()),
        (OpCode::GetAllChildrenNumber, path.clone()),
        (OpCode::GetEphemerals, path),
        (OpCode::MultiRead, MultiRequest { ops: vec![MultiOp::GetData(get(false))] }.to_bytes()),
        (OpCode::MultiRead, MultiRequest { ops: vec![MultiOp::GetChildren(get(false))] }.to_bytes()),
        (OpCode::SetWatches2, SetWatches2 { exist: vec!["/missing".into(); 100], ..SetWatches2::default() }.to_bytes()),
    ];
    let caller = member.caller(session);
    for (op, body) in &reads {
        let (request, mut out) = (read::ReadRequest { xid: 1, op: *op, body }, BytesMut::new());
        let outcome = read::serve_within(&member.shared, &member.shared.tree(), caller, request, 10_000, &mut out);
        assert_matches!(outcome, read::CostLimitedReadOutcome::TooExpensive { .. }, "{op:?}: {outcome:?}");
        assert!(out.is_empty() && member.shared.watches().is_empty(), "{op:?} had an effect");
    }
}

/// Regression test: the names that a filter omitted did not count towards the size limit, although they were read.
#[test]
fn filtered_children_count_towards_the_limit_of_a_multi_read() {
    let (mut member, session) = TestReplica::connected();
    member.create_all(session, ["/a".to_owned(), format!("/a/{}", "n".repeat(400))], 0);
    let header = MultiHeader { op: OpCode::FilteredList.code(), done: false, err: -1 }.to_bytes();
    let list_ephemerals = [&header[..], &get(false).to_bytes(), &[2]].concat();
    let tree = member.shared.tree();
    let serve = |lists: usize| {
        let body = [list_ephemerals.repeat(lists), MultiResponse::default().to_bytes().into()].concat().into();
        let (mut meter, mut out) = (SingleReadCostMeter::new(usize::MAX), BytesMut::new());
        keeper_multi_read(|path, _| tree.node(path).ok_or(ErrorCode::NoNode), 1_000, &body, &mut meter, &mut out)
    };
    assert_eq!((serve(2), serve(3)), (Ok(()), Err(ErrorCode::MarshallingError)));
}

/// Creates `/a` with a long ACL whose last entry grants everything to everyone. Returns the ACL's size in bytes.
pub(super) fn create_with_long_acl(member: &mut TestReplica, session: i64) -> usize {
    let users = (0..1_000).map(|user| Acl::new(Perms::ALL, "digest", format!("{user:0>200}:x")));
    let acl: Vec<Acl> = users.chain(Acl::open()).collect();
    let bytes = acl.iter().map(crate::state::auth::encoded_len).sum();
    assert_eq!(err(&member.call(session, OpCode::Create, &CreateRequest { acl, ..create("/a", 0) })), ErrorCode::Ok);
    bytes
}

/// Regression test: a read checked a long ACL again for each of its paths, and the checks did not count as cost.
#[test]
fn long_acl_is_checked_once_per_read() {
    let (mut member, session) = TestReplica::connected();
    let acl_bytes = create_with_long_acl(&mut member, session);
    let (relative_zxid, paths) = (member.shared.tree().last_zxid(), vec!["/a".to_owned(); 20]);
    let watches = SetWatches2 { relative_zxid, data: paths.clone(), child: paths, ..SetWatches2::default() };
    let reads = [
        (OpCode::Exists, get(false).to_bytes()),
        (OpCode::GetData, get(false).to_bytes()),
        (OpCode::MultiRead, MultiRequest { ops: vec![MultiOp::GetData(get(false)); 20] }.to_bytes()),
        (OpCode::SetWatches2, watches.to_bytes()),
    ];
    let caller = member.caller(session);
    for (op, body) in &reads {
        let (request, mut out) = (read::ReadRequest { xid: 1, op: *op, body }, BytesMut::new());
        let outcome = read::serve_within(&member.shared, &member.shared.tree(), caller, request, usize::MAX, &mut out);
        let read::CostLimitedReadOutcome::Served { cost } = outcome else { panic!("{op:?}: {outcome:?}") };
        assert_eq!(cost / acl_bytes, 1, "{op:?}");
    }
}

/// Regression test: reads between two writes all went to the replica, which checked a long ACL for each of them while
/// it held the tree's write lock.
#[test]
fn long_acl_limits_the_reads_that_the_replica_serves() {
    let (mut member, session) = TestReplica::connected();
    create_with_long_acl(&mut member, session);
    let dispatched_reads = |op: OpCode, path: &str| {
        let (mut pipeline, mut host) = (RequestPipeline::new(Arc::default()), TestPipelineHost::default());
        let read = (op, WatchableReadRequest { path: path.into(), watch: false }.to_bytes());
        let write = (OpCode::SetData, set("x").to_bytes());
        for (op, body) in [vec![write.clone()], vec![read; 200], vec![write]].concat() {
            let frame = [RequestHeader { xid: 1, op: op.code() }.to_bytes(), body].concat();
            let _ = pipeline.submit(&mut host, &mut LazyTreeReadGuard::new(&member.shared), frame.into());
        }
        pipeline.take_dispatched().iter().filter(|request| request.op == op).count()
    };
    for op in [OpCode::Exists, OpCode::GetData, OpCode::GetChildren] {
        assert_eq!(dispatched_reads(op, "/"), 200, "{op:?}");
        assert!(dispatched_reads(op, "/a") < 100, "{op:?}");
    }
}
