//! Tests of the request pipeline with a minimal host. The server's connection tests cover throttles and statistics.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::VecDeque;

use super::*;
use crate::state::auth::AuthConfig;
use crate::wire::Id;
use crate::wire::jute::Encode;
use crate::wire::proto::{ReplyHeader, WatchableReadRequest};

#[derive(Default)]
pub(in crate::replica) struct TestPipelineHost {
    auth: AuthConfig,
    ids: Arc<[Id]>,
    messages: VecDeque<ReplicaToConnectionMessage>,
    is_gate_closed: bool,
}

impl RequestPipelineHost for TestPipelineHost {
    type RequestTag = ();

    fn caller(&self) -> read::ReadRequestCaller<'_> {
        read::ReadRequestCaller { conn: 1, session: 1, ids: &self.ids, auth: &self.auth }
    }

    fn ids(&self) -> &Arc<[Id]> {
        &self.ids
    }

    fn next_message(&mut self) -> Option<ReplicaToConnectionMessage> {
        self.messages.pop_front()
    }

    fn is_drained(&self) -> bool {
        self.messages.is_empty()
    }

    fn tag(&mut self, _: Option<OpCode>, _: &mut Bytes) {}

    fn admit_read(&mut self, _: usize) -> bool {
        !self.is_gate_closed
    }
}

fn setup() -> (RequestPipeline<()>, TestPipelineHost, SharedReplicaState) {
    (RequestPipeline::new(Arc::default()), TestPipelineHost::default(), SharedReplicaState::for_tests())
}

fn request(xid: i32, op: OpCode) -> Bytes {
    RequestHeader { xid, op: op.code() }.to_bytes()
}

fn reply_frame(xid: i32) -> Bytes {
    frame::encode(&ReplyHeader { xid, zxid: Zxid::ZERO, err: 0 })
}

fn output_xids(pipeline: &mut RequestPipeline<()>) -> Vec<i32> {
    let frames = std::iter::from_fn(|| frame::take(pipeline.output(), usize::MAX).unwrap());
    frames.map(|frame| ReplyHeader::from_bytes(&frame).unwrap().xid).collect()
}

/// Regression test: connections that only wrote still waited for the tree lock, which left one of two cores idle.
#[test]
fn writes_are_dispatched_without_locking_the_tree() {
    let (mut pipeline, mut host, shared) = setup();
    let mut view = LazyTreeReadGuard::new(&shared);
    pipeline.advance(&mut host, &mut view);
    assert_eq!(pipeline.submit(&mut host, &mut view, request(1, OpCode::SetData)), PipelineSubmitOutcome::Accepted);
    assert_eq!((pipeline.take_dispatched().len(), view.tree.is_some()), (1, false));
}

/// Regression test: while the log was paused, a client that reconnected and retried added another pending write each
/// time, and no limit counted the writes of its closed connections.
#[test]
fn writes_of_a_resumed_session_wait_for_its_pending_writes() {
    for (op, is_held) in [(OpCode::SetData, true), (OpCode::CloseSession, false)] {
        let (mut pipeline, mut host, shared) = setup();
        shared.blocked_connections().insert(1);
        let outcome = pipeline.submit(&mut host, &mut LazyTreeReadGuard::new(&shared), request(1, op));
        assert_eq!((outcome, pipeline.take_dispatched().is_empty()), (PipelineSubmitOutcome::Accepted, is_held));
        shared.blocked_connections().remove(&1);
        pipeline.advance(&mut host, &mut LazyTreeReadGuard::new(&shared));
        assert_eq!(pipeline.take_dispatched().len(), usize::from(is_held));
    }
}

#[test]
fn event_queued_just_before_the_tree_is_locked_precedes_the_read() {
    let (mut pipeline, mut host, shared) = setup();
    let mut view = LazyTreeReadGuard::new(&shared);
    pipeline.advance(&mut host, &mut view);
    host.messages.push_back(ReplicaToConnectionMessage::Event(reply_frame(-1)));
    assert_eq!(pipeline.submit(&mut host, &mut view, request(1, OpCode::WhoAmI)), PipelineSubmitOutcome::Accepted);
    assert_eq!((output_xids(&mut pipeline), view.tree.is_some()), (vec![-1, 1], true));
}

#[test]
fn unknown_opcode_is_rejected_in_order_and_later_requests_are_discarded() {
    let (mut pipeline, mut host, shared) = setup();
    let mut view = LazyTreeReadGuard::new(&shared);
    for (xid, op) in [(1, OpCode::SetData), (2, OpCode::Check), (3, OpCode::SetData), (4, OpCode::WhoAmI)] {
        let outcome = pipeline.submit(&mut host, &mut view, request(xid, op));
        assert_eq!(outcome == PipelineSubmitOutcome::Accepted, op != OpCode::Check);
    }
    assert!(pipeline.output().is_empty() && !pipeline.is_closing());
    host.messages.push_back(ReplicaToConnectionMessage::Replies { frames: reply_frame(1), close: false });
    pipeline.advance(&mut host, &mut view);
    assert_eq!((output_xids(&mut pipeline), pipeline.take_dispatched().len()), (vec![1, 2], 1));
    assert!(pipeline.is_closing());
}

/// Regression test: an `auth` request applied to the queued requests before it, so an `auth` ACL gained an identity.
#[test]
fn queued_requests_keep_the_identities_that_they_arrived_with() {
    let (mut pipeline, mut host, shared) = setup();
    let user = |name: &str| Id { scheme: "digest".to_owned(), id: format!("{name}:hash") };
    host.ids = [user("alice")].into();
    // `whoAmI` is never dispatched, so the second write stays queued behind it.
    for (xid, op) in [(1, OpCode::SetData), (2, OpCode::WhoAmI), (3, OpCode::SetData)] {
        let outcome = pipeline.submit(&mut host, &mut LazyTreeReadGuard::new(&shared), request(xid, op));
        assert_eq!(outcome, PipelineSubmitOutcome::Accepted);
    }
    assert_eq!(pipeline.take_dispatched().len(), 1);
    host.ids = [user("alice"), user("bob")].into();
    host.messages.push_back(ReplicaToConnectionMessage::Replies { frames: reply_frame(1), close: false });
    pipeline.advance(&mut host, &mut LazyTreeReadGuard::new(&shared));
    let replies = String::from_utf8_lossy(pipeline.output()).into_owned();
    assert!(replies.contains("alice") && !replies.contains("bob"), "{replies:?}");
    let write = pipeline.take_dispatched().into_iter().next().unwrap();
    assert_eq!((write.xid, &write.ids[..]), (3, &[user("alice")][..]));
}

#[test]
fn expensive_read_keeps_its_position_and_sets_its_watch_only_when_admitted() {
    for is_behind_a_write in [false, true] {
        let (mut pipeline, mut host, shared) = setup();
        host.is_gate_closed = true;
        let body = WatchableReadRequest { path: "/a".repeat(MAX_CHEAP_READ_COST), watch: true }.to_bytes();
        let expensive = Bytes::from([request(2, OpCode::Exists), body].concat());
        let frames = [request(1, OpCode::SetData), expensive, request(3, OpCode::WhoAmI)];
        for frame in frames.into_iter().skip(usize::from(!is_behind_a_write)) {
            assert_eq!(
                pipeline.submit(&mut host, &mut LazyTreeReadGuard::new(&shared), frame),
                PipelineSubmitOutcome::Accepted
            );
        }
        if is_behind_a_write {
            host.messages.push_back(ReplicaToConnectionMessage::Replies { frames: reply_frame(1), close: false });
        }
        pipeline.advance(&mut host, &mut LazyTreeReadGuard::new(&shared));
        assert_eq!(output_xids(&mut pipeline).len(), usize::from(is_behind_a_write));
        assert_eq!((pipeline.pending_count(), shared.watches().len()), (2, 0));
        host.is_gate_closed = false;
        host.messages.push_back(ReplicaToConnectionMessage::Event(reply_frame(-1)));
        pipeline.advance(&mut host, &mut LazyTreeReadGuard::new(&shared));
        assert_eq!((output_xids(&mut pipeline), pipeline.must_yield(), shared.watches().len()), (vec![-1, 2], true, 1));
        pipeline.advance(&mut host, &mut LazyTreeReadGuard::new(&shared));
        assert_eq!(output_xids(&mut pipeline), [3]);
    }
}

/// Regression test: one socket read can hold 900 reads, and the tree stayed locked for all of them.
#[test]
fn iteration_ends_after_a_bounded_number_of_cheap_reads() {
    let (mut pipeline, mut host, shared) = setup();
    let mut view = LazyTreeReadGuard::new(&shared);
    while pipeline.can_submit(&host) {
        assert_eq!(pipeline.submit(&mut host, &mut view, request(1, OpCode::WhoAmI)), PipelineSubmitOutcome::Accepted);
    }
    assert_eq!(output_xids(&mut pipeline).len(), 256);
}
