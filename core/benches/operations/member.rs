//! Benchmarks of a standalone replica (from request to reply) and of Zab among three members.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::replica::{
    ConnId, MonotonicAndWallTime, Replica, ReplicaClientRequest, ReplicaConfig, ReplicaInput, ReplicaOutput,
    ReplyAndWatchEventSink, SharedReplicaState,
};
use menagerie_core::state::auth::AclVerdictCache;
use menagerie_core::wire::jute::Encode;
use menagerie_core::wire::proto::{ConnectRequest, SetDataRequest};
use menagerie_core::wire::{Acl, Id, OpCode, WatchEventType};

use super::{BenchFn, state};
use crate::zab_network::InMemoryZabNetwork;

const NOW: MonotonicAndWallTime = MonotonicAndWallTime { monotonic_ms: 0, wall_ms: 1 };

/// A `ReplyAndWatchEventSink` that discards all replies and watch events.
struct NullReplySink;

impl ReplyAndWatchEventSink for NullReplySink {
    fn deliver(&self, _: WatchEventType, _: &[ConnId], _: &Arc<[Acl]>, _: &mut AclVerdictCache, frame: Bytes) {
        black_box(frame);
    }

    fn reply(&self, _: ConnId, frame: Bytes, _: bool) {
        black_box(frame);
    }
}

/// Drains the replica's outputs and completes each disk write immediately. Returns the id of the session that was
/// opened, if any.
fn drain_outputs(replica: &mut Replica) -> Option<i64> {
    let mut session = None;
    while let Some(output) = replica.poll_output() {
        match output {
            ReplicaOutput::Persist { seq, .. } => replica.handle(NOW, ReplicaInput::Persisted { through: seq }),
            ReplicaOutput::Connected { response, .. } => session = Some(response.session_id),
            _ => {}
        }
    }
    session
}

pub(super) fn standalone_set_data(znodes: usize) -> BenchFn {
    let shared = Arc::new(SharedReplicaState::new(state::tree(znodes), BTreeMap::new(), Box::new(NullReplySink)));
    let mut replica = Replica::new(ReplicaConfig::new(1), shared, NOW);
    let request = ConnectRequest { timeout_ms: 30_000, ..ConnectRequest::default() };
    replica.handle(NOW, ReplicaInput::Connect { conn: 1, request });
    let session = drain_outputs(&mut replica).unwrap();
    let ids: Arc<[Id]> = [Id::new("ip", "127.0.0.1")].into();
    let set = |path| SetDataRequest { path, data: Some(Bytes::from_static(b"y")), version: -1 };
    let bodies: Vec<Bytes> = state::paths(znodes).map(|path| set(path).to_bytes()).collect();
    let mut xid = 0;
    Box::new(move || {
        xid = (xid + 1) % state::WORKING_SET as i32;
        let body = bodies[xid as usize].clone();
        let request = ReplicaClientRequest { conn: 1, session, ids: ids.clone(), xid, op: OpCode::SetData, body };
        replica.handle(NOW, ReplicaInput::Request(request));
        drain_outputs(&mut replica);
    })
}

pub(super) fn commit_proposal() -> BenchFn {
    let mut net = InMemoryZabNetwork::with_voters(3, 1);
    net.settle();
    while net.leader().is_none() {
        net.advance_clock();
    }
    let leader = net.leader().unwrap();
    Box::new(move || {
        assert!(net.propose(leader, &[b'x'; 100]));
        net.settle();
    })
}
