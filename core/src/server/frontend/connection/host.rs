//! The server's side of the request pipeline: the replica's message queue, throttles, statistics and the audit log.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Buf, Bytes, BytesMut};

use super::scheduler::{ConnectionFairnessThrottle, FairnessThrottleInputs};
use super::{LENGTH_BYTES, buffers};
use crate::replica::fairness::InflightWriteCostBudget;
use crate::replica::pipeline::{
    PipelineRequest, REQUEST_HEADER_BYTES, ReplicaToConnectionMessage, RequestPipelineHost, WriteThrottleDecision,
};
use crate::replica::read::ReadRequestCaller;
use crate::replica::{ConnId, RequestRoute, route};
use crate::server::ServerContext;
use crate::server::context::connection_stats::{CompletedRequestSample, OP_NONE, op_abbreviation};
use crate::server::context::registry::{ConnectionHandle, ConnectionOutboxMessage};
use crate::server::context::throttle::{
    AdmittedWriteAction, InflightWritePermit, LargeRequestPermit, WritePermitWaiter,
};
use crate::server::monitor::report;
use crate::server::telemetry::audit::{self, AuditRecord, AuditedRequest};
use crate::server::telemetry::metrics::{
    ConnectionActivityCounts, OpCodeMetricGroup, ReplyBatchMetrics, ReplyOrWatchEventMetricsInput,
    SampledClientIdentity,
};
use crate::state::auth;
use crate::state::tree::DataTree;
use crate::wire::jute::ChunkedJuteEncoder;
use crate::wire::{ErrorCode, Id, OpCode, Zxid, frame};

/// Maximum size of an allocation that the bodies of several pending requests share.
const MAX_SHARED_BODY_BYTES: usize = 4 * 1024;
/// Offset of the zxid in a reply frame, after the length prefix and the xid. The error code follows the zxid.
const ZXID_OFFSET: usize = LENGTH_BYTES + 4;
/// Size of a request frame without its record.
const REQUEST_PREFIX_BYTES: usize = LENGTH_BYTES + REQUEST_HEADER_BYTES;

/// The server's state for one pending request.
#[derive(Debug)]
pub(super) struct ServerPendingRequestContext {
    /// Monotonic time at which the request was taken from the input, in milliseconds.
    received_ms: u64,
    /// The request's record, if activity tracking is enabled. Its path is read only if the request is sampled or slow.
    body: Bytes,
    /// Details of a write for the audit log, if auditing is enabled.
    audit: Option<Box<PendingWriteAuditInfo>>,
    /// The throttle permit of a forwarded write. Empty for all other requests.
    pub(super) permit: InflightWritePermit,
    /// The share of a forwarded write in the connection's [`InflightWriteCostBudget`]. Zero for all other requests.
    cost: u64,
    /// The result of [`InflightWriteCostBudget::min_cost`] for a write. Zero for all other requests.
    min_cost: u64,
    /// True once the scheduler has admitted a write.
    is_scheduled: bool,
    /// The request's share of `largeRequestMaxBytes`, released on drop.
    _large_request: Option<LargeRequestPermit>,
}

/// A pending write that will be audited.
#[derive(Debug)]
struct PendingWriteAuditInfo {
    request: AuditedRequest,
    /// The identities that the connection had when the write arrived. The write runs with these, so its audit record
    /// must not list an identity from a later login.
    ids: Arc<[Id]>,
}

/// The parts of a connection that its request pipeline calls into.
pub(super) struct ConnectionPipelineHost {
    pub(super) context: Arc<ServerContext>,
    pub(super) conn: ConnId,
    pub(super) session: i64,
    pub(super) handle: Arc<ConnectionHandle>,
    pub(super) ids: Arc<[Id]>,
    /// The number of bytes that `ids` adds to each request sent to the leader. Zero until the first login, although
    /// `ids` already holds the client's address and any certificate identity.
    pub(super) ids_bytes: usize,
    /// The monotonic time, in milliseconds, at which a write to the client failed. The client's remaining requests
    /// still run for up to a session timeout, but this task no longer counts them as heartbeats.
    pub(super) disconnected_ms: Option<u64>,
    /// Received bytes that have not been submitted to the pipeline.
    pub(super) input: BytesMut,
    /// Peak capacity of the allocation behind `input`, in bytes.
    pub(super) input_capacity: usize,
    /// Memory reserved for the large request at the front of `input`, which may still be incomplete.
    pub(super) large_request: Option<LargeRequestPermit>,
    /// This connection's position in the server-wide queue for write permits.
    pub(super) permits: WritePermitWaiter,
    pub(super) scheduler: ConnectionFairnessThrottle,
    /// Monotonic start time of this iteration, in milliseconds. The clock is read per iteration, not per request.
    pub(super) now_ms: u64,
    /// A message that the task took from the queue while waiting. It precedes the messages that are still queued.
    first_message: Option<ConnectionOutboxMessage>,
    /// The permits of the current batch of replies, merged so that they are released in one operation.
    finished_permits: InflightWritePermit,
    /// Shared allocation for the small request bodies that this iteration copies out of `input`.
    body_arena: Option<ChunkedJuteEncoder>,
    /// Metric updates of this iteration, published when it ends.
    metrics: ReplyBatchMetrics,
    activity: ConnectionActivityCounts,
}

impl ConnectionPipelineHost {
    pub(super) fn new(
        context: Arc<ServerContext>,
        conn: ConnId,
        session: i64,
        handle: Arc<ConnectionHandle>,
        input: BytesMut,
    ) -> Self {
        ConnectionPipelineHost {
            ids: handle.ids(),
            ids_bytes: 0,
            disconnected_ms: None,
            input_capacity: input.capacity(),
            large_request: None,
            permits: context.write_throttle.waiter(),
            scheduler: ConnectionFairnessThrottle::default(),
            now_ms: 0,
            first_message: None,
            finished_permits: InflightWritePermit::default(),
            body_arena: None,
            metrics: ReplyBatchMetrics::default(),
            activity: ConnectionActivityCounts::default(),
            context,
            conn,
            session,
            handle,
            input,
        }
    }

    pub(super) fn begin_iteration(&mut self, first_message: Option<ConnectionOutboxMessage>) {
        self.now_ms = self.context.clock.monotonic_ms();
        if first_message.is_some() {
            self.first_message = first_message;
        }
    }

    pub(super) fn end_iteration(&mut self) {
        self.body_arena = None;
        self.release_input_if_empty();
        self.metrics.flush(&self.context.metrics);
        self.activity.flush(&self.context.metrics.activity);
    }

    /// Returns whether the client has been disconnected for longer than its session timeout. Its remaining requests
    /// must then be dropped, because each write extends the session when it reaches the leader.
    pub(super) fn is_backlog_expired(&self) -> bool {
        self.disconnected_ms.is_some_and(|since_ms| {
            let timeout_ms = self.handle.timeout_ms.load(Ordering::Relaxed);
            timeout_ms > 0 && self.context.clock.monotonic_ms() > since_ms + timeout_ms
        })
    }

    /// Returns an empty input buffer to the pool, so that an idle connection holds no buffer.
    pub(super) fn release_input_if_empty(&mut self) {
        if self.input.is_empty() {
            buffers::release(&mut self.input);
            self.input_capacity = 0;
        }
    }

    fn scheduler_and_client(&mut self) -> (&mut ConnectionFairnessThrottle, FairnessThrottleInputs<'_>) {
        let ConnectionPipelineHost { context, handle, session, now_ms, scheduler, .. } = self;
        (scheduler, FairnessThrottleInputs { context, handle, session: *session, now_ms: *now_ms })
    }

    fn count_packet(&mut self) {
        self.metrics.packets(1);
        self.handle.stats().sent += 1;
    }

    /// Passes a request and its reply, or a watch event, to the activity tracker. `record` is the request's record or
    /// the event's frame, and `bytes` is the total size on the wire.
    fn track(&mut self, op: OpCodeMetricGroup, record: &[u8], bytes: usize, zxid: Zxid, received_ms: u64) {
        let tracker = &self.context.metrics.activity;
        if tracker.is_enabled() {
            let message =
                ReplyOrWatchEventMetricsInput { op, record, bytes, zxid, received_ms, replied_ms: self.now_ms };
            let client = || SampledClientIdentity {
                session: self.session,
                remote: self.handle.remote,
                ids: Arc::clone(&self.ids),
            };
            self.activity.record(tracker, &message, client);
        }
    }

    fn count_reply(&mut self, request: &PipelineRequest<ServerPendingRequestContext>, frame: &[u8]) {
        let latency_ms = self.now_ms.saturating_sub(request.tag.received_ms);
        self.metrics.reply((frame.len() - LENGTH_BYTES) as u64, request.op == Some(OpCode::Ping));
        let is_update = request.op.is_none_or(|op| op != OpCode::Sync && route(op.code()).0 != RequestRoute::Read);
        if is_update {
            self.metrics.update(&self.context.metrics, latency_ms);
        } else {
            self.metrics.read(&self.context.metrics, latency_ms);
        }
        let mut header = frame.get(ZXID_OFFSET..).unwrap_or_default();
        let (zxid, failed) = (Zxid(header.try_get_i64().unwrap_or(-1)), header.try_get_i32() != Ok(0));
        let (op, body) = (request.op.map_or(OpCodeMetricGroup::Other, OpCodeMetricGroup::from), &request.tag.body);
        self.track(op, body, REQUEST_PREFIX_BYTES + body.len() + frame.len(), zxid, request.tag.received_ms);
        let mut stats = self.handle.stats();
        stats.sent += 1;
        stats.record_reply(CompletedRequestSample {
            op: request.op.filter(|_| !is_update || !failed).map_or(OP_NONE, op_abbreviation),
            xid: request.xid,
            zxid,
            since_ms: request.tag.received_ms,
            now_ms: self.now_ms,
        });
    }

    /// Audits a forwarded write whose reply will never arrive. The write may still have been committed.
    pub(super) fn audit_unanswered(&self, tag: &ServerPendingRequestContext) {
        let Some(write) = &tag.audit else { return };
        for record in write.request.unanswered(|operation, result| self.audit_record(&write.ids, operation, result)) {
            self.context.audit.log(|| record);
        }
    }

    /// Audits a successful or failed attempt to authenticate as `name`.
    pub(super) fn audit_login(&self, scheme: &str, name: &str, code: ErrorCode) {
        let result =
            if code == ErrorCode::Ok { audit::AuditOutcome::Success } else { audit::AuditOutcome::Failure(code) };
        self.context.audit.log(|| self.audit_record(&self.ids, "login", result).identity(scheme, name));
    }

    fn audit_record(&self, ids: &[Id], operation: &'static str, result: audit::AuditOutcome) -> AuditRecord {
        let record =
            |ids: &[Id]| AuditRecord::for_client(self.session, ids, self.handle.remote.ip(), operation, result);
        let has_wrong_super = |ids: &[Id]| auth::is_wrong_super_password(&self.context.auth, ids);
        if !has_wrong_super(ids) {
            return record(ids);
        }
        // A `digest` login with the super user's name and a wrong password succeeds as an unprivileged identity. Omit
        // it, or the audit log would attribute the request to the super user.
        let others: Vec<Id> = ids.iter().filter(|id| !has_wrong_super(std::slice::from_ref(*id))).cloned().collect();
        record(&others[..])
    }
}

impl RequestPipelineHost for ConnectionPipelineHost {
    type RequestTag = ServerPendingRequestContext;

    fn caller(&self) -> ReadRequestCaller<'_> {
        ReadRequestCaller { conn: self.conn, session: self.session, ids: &self.ids, auth: &self.context.auth }
    }

    fn ids(&self) -> &Arc<[Id]> {
        &self.ids
    }

    fn ids_bytes(&self) -> usize {
        self.ids_bytes
    }

    fn next_message(&mut self) -> Option<ReplicaToConnectionMessage> {
        Some(match self.first_message.take().or_else(|| self.handle.try_recv())? {
            ConnectionOutboxMessage::Event(frame) => ReplicaToConnectionMessage::Event(frame),
            ConnectionOutboxMessage::Reply { frames, close } => ReplicaToConnectionMessage::Replies { frames, close },
            ConnectionOutboxMessage::SharedReply(parts) => {
                ReplicaToConnectionMessage::Replies { frames: parts.concat().into(), close: false }
            }
            // The session is already established, so a second connect response is a protocol error.
            ConnectionOutboxMessage::Connected(_) => ReplicaToConnectionMessage::Abort,
        })
    }

    fn is_drained(&self) -> bool {
        self.first_message.is_none() && self.handle.is_idle() && !self.handle.has_gap.load(Ordering::Relaxed)
    }

    fn tag(&mut self, write: Option<OpCode>, body: &mut Bytes) -> ServerPendingRequestContext {
        let audit = write
            .filter(|_| self.context.audit.is_enabled())
            .and_then(|op| AuditedRequest::parse(op, body))
            .map(|request| Box::new(PendingWriteAuditInfo { request, ids: Arc::clone(&self.ids) }));
        // A small slice would keep the whole input allocation alive for as long as the request is pending.
        if REQUEST_HEADER_BYTES + body.len() < self.input_capacity / 2 {
            let arena_bytes = (body.len() + self.input.len()).min(MAX_SHARED_BODY_BYTES);
            let arena = self.body_arena.get_or_insert_with(|| ChunkedJuteEncoder::new(arena_bytes));
            *body = arena.pack(body.len(), |out| out.extend_from_slice(body));
        }
        let large_request = self.large_request.take();
        ServerPendingRequestContext {
            received_ms: self.now_ms,
            body: if self.context.metrics.activity.is_enabled() { body.clone() } else { Bytes::new() },
            audit,
            permit: InflightWritePermit::default(),
            cost: 0,
            min_cost: write.map_or(0, |op| InflightWriteCostBudget::min_cost(op, body)),
            is_scheduled: false,
            _large_request: large_request,
        }
    }

    fn admit(&mut self, op: OpCode, bytes: usize, tag: &mut ServerPendingRequestContext) -> WriteThrottleDecision {
        let (cost, was_waiting) =
            (InflightWriteCostBudget::estimate(op, bytes).max(tag.min_cost), self.permits.is_waiting());
        // A write passes the fairness scheduler first, and then acquires a write permit. A retry skips the scheduler
        // once it has been passed, because a second delay could tie up a permit that other clients need.
        let (scheduler, client) = self.scheduler_and_client();
        if !tag.is_scheduled && !scheduler.schedule_write(&client, cost, tag.received_ms) {
            return WriteThrottleDecision::Wait;
        }
        tag.is_scheduled = true;
        let metrics = &self.context.metrics;
        let Some(permit) = self.permits.try_acquire(bytes) else {
            metrics.throttle_waits.add(u64::from(!was_waiting));
            return WriteThrottleDecision::Wait;
        };
        let waited_ms = self.now_ms.saturating_sub(tag.received_ms);
        let timeout_ms = self.handle.timeout_ms.load(Ordering::Relaxed);
        metrics.throttle_time.add(waited_ms);
        match self.context.write_throttle.decide(waited_ms, timeout_ms, op != OpCode::CloseSession) {
            AdmittedWriteAction::Execute => {}
            AdmittedWriteAction::Stale => metrics.stale_requests.add(1),
            AdmittedWriteAction::DropStale => {
                metrics.stale_requests.add(1);
                metrics.stale_requests_dropped.add(1);
                tracing::warn!(
                    remote = %self.handle.remote,
                    waited_ms,
                    "request was throttled for longer than the session timeout; closing connection"
                );
                return WriteThrottleDecision::Close;
            }
            AdmittedWriteAction::Refuse => {
                metrics.throttled_ops.add(1);
                return WriteThrottleDecision::Throttle;
            }
        }
        (tag.permit, tag.cost) = (permit, cost);
        self.scheduler.window.add(cost, self.now_ms);
        WriteThrottleDecision::Dispatch
    }

    fn admit_read(&mut self, estimated_cost: usize) -> bool {
        let (scheduler, client) = self.scheduler_and_client();
        scheduler.schedule_read(&client, estimated_cost)
    }

    fn on_expensive_read(&mut self, cost: usize) {
        self.context.shared.load().record_read(self.session, cost, self.now_ms);
        // Count the read as a session heartbeat. Pipelined expensive reads can be served back to back without reading
        // the socket, so the client's pings may stay unread.
        if self.disconnected_ms.is_none() {
            self.context.registry.record_activity(&self.handle, self.now_ms);
        }
    }

    fn may_dispatch_reads(&self) -> bool {
        !self.handle.is_under_memory_pressure()
    }

    fn checks_acls_eagerly(&self) -> bool {
        self.context.config.eager_acl_check
    }

    fn is_overloaded(&self) -> bool {
        let limit = self.context.config.global_outstanding_limit as usize;
        let (outstanding, registry) = (self.context.outstanding.load(Ordering::Relaxed), &self.context.registry);
        // Do not count expensive reads that wait at the read gate, or the requests of clients that are not reading.
        // They would stop all other clients from pipelining.
        let uncounted = || registry.read_gate.waiting() + registry.blocked_requests.load(Ordering::Relaxed);
        self.scheduler.is_waiting()
            || (outstanding > limit && outstanding - limit > uncounted())
            || registry.received.is_exceeded()
    }

    fn member_report(&self, tree: &DataTree, ids: &[Id], with_history: bool) -> Option<Bytes> {
        serde_json::to_vec(&report::build(&self.context, tree, ids, with_history)).ok().map(Bytes::from)
    }

    fn on_event(&mut self, frame: &[u8]) {
        self.track(OpCodeMetricGroup::WatchEvent, frame, frame.len(), Zxid::ZERO, self.now_ms);
        self.context.metrics.activity.count_untracked_watch_event();
        self.count_packet();
    }

    fn on_reply(&mut self, request: PipelineRequest<ServerPendingRequestContext>, frame: &[u8]) {
        self.count_reply(&request, frame);
        if let Some(write) = &request.tag.audit {
            let reply = Bytes::copy_from_slice(frame.get(LENGTH_BYTES..).unwrap_or_default());
            let new_record = |operation, result| self.audit_record(&write.ids, operation, result);
            for record in write.request.answered(&reply, new_record) {
                self.context.audit.log(|| record);
            }
        }
        self.scheduler.window.remove(request.tag.cost, self.now_ms);
        self.finished_permits.merge(request.tag.permit);
    }

    fn on_replies_end(&mut self, session_ended: bool) {
        self.finished_permits = InflightWritePermit::default();
        if session_ended {
            self.handle.session.store(0, Ordering::Relaxed);
        }
    }

    fn on_read(
        &mut self,
        xid: i32,
        op: OpCode,
        body: &[u8],
        zxid: Zxid,
        frames: &[u8],
        tag: Option<&ServerPendingRequestContext>,
    ) {
        let (mut packets, mut reply_bytes) = (0, 0);
        for frame in frame::split(frames) {
            (packets, reply_bytes) = (packets + 1, (frame.len() - LENGTH_BYTES) as u64);
        }
        let received_ms = tag.map_or(self.now_ms, |tag| tag.received_ms);
        self.track(op.into(), body, REQUEST_PREFIX_BYTES + body.len() + frames.len(), zxid, received_ms);
        self.metrics.packets(packets - 1);
        self.metrics.reply(reply_bytes, op == OpCode::Ping);
        self.metrics.read(&self.context.metrics, self.now_ms.saturating_sub(received_ms));
        let mut stats = self.handle.stats();
        stats.sent += packets;
        stats.record_reply(CompletedRequestSample {
            op: op_abbreviation(op),
            xid,
            zxid,
            since_ms: received_ms,
            now_ms: self.now_ms,
        });
    }

    fn on_refused(&mut self, tag: &ServerPendingRequestContext, code: ErrorCode) {
        if let Some(write) = &tag.audit {
            let record = |operation, result| self.audit_record(&write.ids, operation, result);
            self.context.audit.log(|| write.request.refused(code, record));
        }
    }

    fn on_local_reply(&mut self) {
        self.count_packet();
    }
}
