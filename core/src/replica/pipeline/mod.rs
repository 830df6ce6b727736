//! Request ordering for one client connection, without I/O.
//!
//! [`RequestPipeline`] takes request frames from the client and [`ReplicaToConnectionMessage`]s from the replica. It
//! produces bytes for the client and [`ReplicaClientRequest`]s for the replica, and guarantees that:
//!
//! - replies leave in request order, except for authentication, which ZooKeeper also answers immediately;
//! - a read sees every earlier write of its connection, and no later one;
//! - after a resume, a read also waits for the session's writes that are still pending on this server;
//! - a request runs with the identities that the connection had when it arrived, as in ZooKeeper;
//! - a watch event leaves before any reply that shows the change;
//! - no request behind an unknown opcode or a closed session is executed.
//!
//! Reads are served locally from the shared tree, and writes are *dispatched* to the replica. A read behind a write
//! waits for the reply to that write. If a second write follows, the read is dispatched too, and the replica answers it
//! between the two. A read whose reply may be large is never dispatched, so the writes behind it wait.
//!
//! A local read is first attempted with a small cost limit. If it exceeds the limit, it stays at the head of the queue
//! until the host admits it.
//!
//! The server's connection task and the simulator both drive this code, each through its own [`RequestPipelineHost`].
//! One *iteration* creates a [`LazyTreeReadGuard`], calls [`RequestPipeline::advance`], calls
//! [`RequestPipeline::submit`] for each received frame, drops that guard, and then sends the output and the dispatched
//! requests.

mod eager_acl;
mod host;
mod pending;
#[cfg(test)]
pub(super) mod tests;

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, RwLockReadGuard};

use bytes::{Buf, Bytes, BytesMut};

pub use host::{InjectedPipelineBug, ReplicaToConnectionMessage, RequestPipelineHost, WriteThrottleDecision};
pub use pending::PipelineRequest;

use super::read::{self, CostLimitedReadOutcome, ReadRequest};
use super::reply::put_reply;
use super::request::{ReplicaClientRequest, RequestRoute, route};
use super::shared::SharedReplicaState;
use crate::state::tree::DataTree;
use crate::wire::jute::{Decode, Encode};
use crate::wire::proto::{MemberReportRequest, MemberReportResponse, RequestHeader};
use crate::wire::{ErrorCode, Id, OpCode, Zxid, frame};
use pending::{PipelineRequestQueue, PipelineRequestStage};

/// Output size at which an iteration stops producing replies. A few small requests can ask for a lot of data.
const MAX_OUTPUT_BYTES: usize = 256 * 1024;
/// The total cost of local reads at which an iteration ends, to release the tree and the thread.
const MAX_ITERATION_COST: usize = 256 * 1024;
/// The cost above which a read is *expensive*: 64 KiB of data, or several hundred children.
const MAX_CHEAP_READ_COST: usize = 64 * 1024;
/// Size of a request header: the xid and the opcode.
pub(crate) const REQUEST_HEADER_BYTES: usize = 8;

/// Lazy read lock on the tree, held from the first read of an iteration until the iteration ends.
///
/// A connection that only writes does not take the lock, so it does not wait for the replica to apply transactions. The
/// exceptions are `enableEagerACLCheck` and a write that is rejected by the throttle.
#[derive(Debug)]
pub struct LazyTreeReadGuard<'a> {
    shared: &'a SharedReplicaState,
    tree: Option<RwLockReadGuard<'a, DataTree>>,
    /// True once the output holds every message that was queued before the lock was taken.
    is_caught_up: bool,
}

impl<'a> LazyTreeReadGuard<'a> {
    /// Creates the guard without taking the lock.
    pub fn new(shared: &'a SharedReplicaState) -> Self {
        LazyTreeReadGuard { shared, tree: None, is_caught_up: false }
    }

    fn tree(&mut self) -> &DataTree {
        let shared = self.shared;
        self.tree.get_or_insert_with(|| shared.tree())
    }
}

/// Outcome of [`RequestPipeline::submit`].
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub enum PipelineSubmitOutcome {
    /// The request was answered, queued or dispatched.
    Accepted,
    /// An `auth` request, with its xid and body. The caller must answer it.
    Auth(i32, Bytes),
    /// A `sasl` request, with its xid and body. The caller must answer it.
    Sasl(i32, Bytes),
    /// The request with this xid needs an identity that the client lacks. The caller must answer it and close.
    Unauthenticated(i32),
    /// Clients may not send this opcode. It gets `UNIMPLEMENTED` in request order, and then the pipeline closes.
    UnknownOpcode(i32),
    /// The frame is shorter than a request header. The pipeline has closed.
    MissingHeader,
}

/// Orders the requests, replies and watch events of one client connection.
///
/// `T` is the host's [`RequestPipelineHost::RequestTag`].
#[derive(Debug)]
pub struct RequestPipeline<T> {
    pending: PipelineRequestQueue<T>,
    /// Framed replies and events that are ready for the client.
    output: BytesMut,
    /// Requests that are ready for the replica.
    dispatched: Vec<ReplicaClientRequest>,
    is_closing: bool,
    /// The cost of the reads that this iteration has served.
    iteration_cost: usize,
    /// The estimated cost of the read at the head of the queue, if it is known to be expensive.
    expensive_read: Option<usize>,
    /// True if there has been any request or message since the last ping.
    is_active: bool,
    /// False once no write from an earlier connection of the session is pending.
    may_be_blocked: bool,
}

impl<T> RequestPipeline<T> {
    /// Creates an empty pipeline. It adds its pending requests, except pings, to the server-wide `outstanding` count.
    pub fn new(outstanding: Arc<AtomicUsize>) -> Self {
        RequestPipeline {
            pending: PipelineRequestQueue::new(outstanding),
            output: BytesMut::new(),
            dispatched: Vec::new(),
            is_closing: false,
            iteration_cost: 0,
            expensive_read: None,
            is_active: false,
            may_be_blocked: true,
        }
    }

    /// Starts an iteration: drains the replica's messages, then serves or dispatches the requests that they unblock.
    pub fn advance(&mut self, host: &mut impl RequestPipelineHost<RequestTag = T>, view: &mut LazyTreeReadGuard<'_>) {
        self.iteration_cost = 0;
        self.drain_messages(host, view);
        self.serve_pending(host, view);
    }

    /// Handles one request frame, without its length prefix. Call this only while [`Self::can_submit`] is true.
    pub fn submit(
        &mut self,
        host: &mut impl RequestPipelineHost<RequestTag = T>,
        view: &mut LazyTreeReadGuard<'_>,
        frame: Bytes,
    ) -> PipelineSubmitOutcome {
        let Ok(RequestHeader { xid, op: code }) = RequestHeader::from_bytes(&frame) else {
            self.is_closing = true;
            return PipelineSubmitOutcome::MissingHeader;
        };
        let (frame_bytes, mut body) = (frame.len(), frame);
        body.advance(REQUEST_HEADER_BYTES);
        let (route, op) = route(code);
        self.is_active = op != Some(OpCode::Ping);
        let (state, outcome) = match (route, op) {
            (RequestRoute::Auth, Some(OpCode::Sasl)) => return PipelineSubmitOutcome::Sasl(xid, body),
            (RequestRoute::Auth, _) => return PipelineSubmitOutcome::Auth(xid, body),
            _ if !host.caller().auth.has_required_auth(host.ids()) => {
                return PipelineSubmitOutcome::Unauthenticated(xid);
            }
            (RequestRoute::Read, Some(op)) if self.pending.is_empty() && self.catch_up(host, view) => {
                if self.serve_read(host, view, ReadRequest { xid, op, body: &body }, MAX_CHEAP_READ_COST, None) {
                    return PipelineSubmitOutcome::Accepted;
                }
                (PipelineRequestStage::QueuedRead, PipelineSubmitOutcome::Accepted)
            }
            (RequestRoute::Read, Some(_)) => (PipelineRequestStage::QueuedRead, PipelineSubmitOutcome::Accepted),
            (RequestRoute::Replica, Some(op)) if self.is_denied_eagerly(host, view, op, &body) => {
                let tag = host.tag(Some(op), &mut body);
                self.refuse(host, view, xid, &tag, ErrorCode::NoAuth);
                return PipelineSubmitOutcome::Accepted;
            }
            (RequestRoute::Replica, Some(_)) => (PipelineRequestStage::QueuedWrite, PipelineSubmitOutcome::Accepted),
            _ if self.pending.is_empty() || host.planted_bug() == Some(InjectedPipelineBug::UnknownOpcodeOvertakes) => {
                self.reject_unknown(host, xid);
                return PipelineSubmitOutcome::UnknownOpcode(code);
            }
            _ => (PipelineRequestStage::UnknownOpcode, PipelineSubmitOutcome::UnknownOpcode(code)),
        };
        let tag = host.tag(op.filter(|_| route == RequestRoute::Replica), &mut body);
        let (ids, bytes) = (Arc::clone(host.ids()), frame_bytes + host.ids_bytes());
        self.pending.push(PipelineRequest { xid, op, tag, ids, bytes, body, state });
        if self.dispatch_ready(host, view) || self.expensive_read.is_some() {
            self.serve_pending(host, view);
        }
        outcome
    }

    /// Starts an iteration that only moves the replica's queued messages to the output, and takes no new requests.
    ///
    /// Call this before closing a connection. The replica can answer a request, such as a `reconfig` that changes this
    /// server's role, and close the connection in the same step.
    pub fn drain_before_close(
        &mut self,
        host: &mut impl RequestPipelineHost<RequestTag = T>,
        view: &mut LazyTreeReadGuard<'_>,
    ) {
        self.iteration_cost = 0;
        self.drain_messages(host, view);
    }

    /// Moves the replica's queued messages to the output, until the queue is empty or the iteration must yield.
    fn drain_messages(
        &mut self,
        host: &mut impl RequestPipelineHost<RequestTag = T>,
        view: &mut LazyTreeReadGuard<'_>,
    ) {
        while !self.must_yield()
            && let Some(message) = host.next_message()
        {
            self.is_active = true;
            match message {
                ReplicaToConnectionMessage::Event(frame) => {
                    self.output.extend_from_slice(&frame);
                    host.on_event(&frame);
                }
                ReplicaToConnectionMessage::Replies { frames, close } => {
                    self.is_closing |= close;
                    if host.planted_bug() == Some(InjectedPipelineBug::ReadSeesLaterWrite) {
                        self.complete_with_withheld_reads(host, view, &frames);
                    } else {
                        self.complete(host, &frames);
                    }
                    host.on_replies_end(close);
                    if host.planted_bug() == Some(InjectedPipelineBug::ReadOvertakesEvent) {
                        view.is_caught_up = true;
                        self.serve_local(host, view);
                        view.is_caught_up = false;
                    }
                }
                ReplicaToConnectionMessage::Abort => self.is_closing = true,
            }
        }
    }

    /// Outputs a batch of the replica's replies, and removes one dispatched request for each.
    fn complete(&mut self, host: &mut impl RequestPipelineHost<RequestTag = T>, frames: &[u8]) {
        self.output.extend_from_slice(frames);
        for frame in frame::split(frames) {
            let Some(request) = self.pending.pop_if(|request| request.state.is_dispatched()) else { return };
            host.on_reply(request, frame);
        }
    }

    /// Replaces [`Self::complete`] under [`InjectedPipelineBug::ReadSeesLaterWrite`], which withholds reads from the
    /// replica. Serves these reads in reply order, from a tree that already contains the write behind them.
    fn complete_with_withheld_reads(
        &mut self,
        host: &mut impl RequestPipelineHost<RequestTag = T>,
        view: &mut LazyTreeReadGuard<'_>,
        frames: &[u8],
    ) {
        for frame in frame::split(frames) {
            while let Some(PipelineRequest { xid, op: Some(op), body, .. }) =
                self.pending.pop_if(|request| request.state.is_dispatched_read())
            {
                self.serve_read(host, view, ReadRequest { xid, op, body: &body }, usize::MAX, None);
            }
            self.complete(host, frame);
        }
    }

    /// Locks the tree and drains the messages queued up to then. Returns true if a read may now be served.
    ///
    /// The replica queues a watch event before it releases the write lock. Draining after taking the read lock
    /// therefore puts the event of every visible change ahead of the read's reply.
    fn catch_up(
        &mut self,
        host: &mut impl RequestPipelineHost<RequestTag = T>,
        view: &mut LazyTreeReadGuard<'_>,
    ) -> bool {
        if self.is_blocked(host, view) {
            return false;
        }
        if !view.is_caught_up {
            view.tree();
            self.drain_messages(host, view);
            view.is_caught_up = host.is_drained();
        }
        view.is_caught_up && !self.must_yield()
    }

    /// Returns true while a write from an earlier connection of the session is pending.
    fn is_blocked(&mut self, host: &impl RequestPipelineHost<RequestTag = T>, view: &LazyTreeReadGuard<'_>) -> bool {
        self.may_be_blocked = self.may_be_blocked && view.shared.blocked_connections().contains(&host.caller().conn);
        self.may_be_blocked
    }

    /// Serves and dispatches pending requests until none can make progress.
    fn serve_pending(&mut self, host: &mut impl RequestPipelineHost<RequestTag = T>, view: &mut LazyTreeReadGuard<'_>) {
        self.serve_local(host, view);
        // A throttled write is answered locally, which may unblock the next write.
        while !self.is_closing && self.dispatch_ready(host, view) {
            self.serve_local(host, view);
        }
    }

    /// Answers the requests at the head of the queue that do not need the replica.
    fn serve_local(&mut self, host: &mut impl RequestPipelineHost<RequestTag = T>, view: &mut LazyTreeReadGuard<'_>) {
        while !self.is_closing
            && self.pending.is_head_local()
            && self.catch_up(host, view)
            && self.expensive_read.is_none_or(|cost| host.admit_read(cost))
            && let Some(request) = self.pending.pop_if(|request| request.state.is_local())
        {
            match (request.state, request.op) {
                (PipelineRequestStage::QueuedRead, Some(op)) => {
                    let max_cost = if self.expensive_read.is_some() { usize::MAX } else { MAX_CHEAP_READ_COST };
                    let read = ReadRequest { xid: request.xid, op, body: &request.body };
                    if !self.serve_read(host, view, read, max_cost, Some(&request)) {
                        self.pending.push_front(request);
                    }
                }
                (PipelineRequestStage::Throttled, _) => {
                    self.refuse(host, view, request.xid, &request.tag, ErrorCode::ThrottledOp);
                }
                _ => self.reject_unknown(host, request.xid),
            }
        }
    }

    /// Dispatches queued writes, and the reads ahead of them, until a write is not admitted or a read has to stay
    /// local.
    ///
    /// Returns true if it stopped at a throttled write, which [`Self::serve_local`] must answer.
    fn dispatch_ready(
        &mut self,
        host: &mut impl RequestPipelineHost<RequestTag = T>,
        view: &mut LazyTreeReadGuard<'_>,
    ) -> bool {
        let is_blocked = self.is_blocked(host, view);
        while let Some(request) = self.pending.next_to_dispatch() {
            // No limit counts the writes of closed connections, so they must not accumulate while the log is paused.
            let Some(op) = request.op.filter(|op| !is_blocked || *op == OpCode::CloseSession) else { return false };
            let state = match request.state {
                PipelineRequestStage::QueuedWrite => match host.admit(op, request.bytes, &mut request.tag) {
                    WriteThrottleDecision::Dispatch => PipelineRequestStage::DispatchedWrite,
                    WriteThrottleDecision::Throttle => PipelineRequestStage::Throttled,
                    WriteThrottleDecision::Wait => return false,
                    WriteThrottleDecision::Close => {
                        self.is_closing = true;
                        return false;
                    }
                },
                PipelineRequestStage::QueuedRead if host.may_dispatch_reads() => {
                    let reply_bytes = read::estimate_reply_bytes(view.tree(), &request.ids, op, &request.body);
                    let Some(state) = reply_bytes.and_then(|bytes| self.pending.dispatched_read_state(bytes)) else {
                        return false;
                    };
                    state
                }
                _ => return false,
            };
            let Some(request) = self.pending.set_next_state(state) else { return false };
            if state == PipelineRequestStage::Throttled {
                return true;
            }
            if host.planted_bug() == Some(InjectedPipelineBug::ReadSeesLaterWrite) && state.is_dispatched_read() {
                continue;
            }
            let read::ReadRequestCaller { conn, session, .. } = host.caller();
            let (xid, body) = (request.xid, std::mem::take(&mut request.body));
            self.dispatched.push(ReplicaClientRequest { conn, session, ids: Arc::clone(&request.ids), xid, op, body });
        }
        false
    }

    /// Serves a read. If it costs more than `max_cost`, returns false without serving it, and sets `expensive_read`.
    /// `queued` is the read's entry in the queue, if it had to wait.
    fn serve_read(
        &mut self,
        host: &mut impl RequestPipelineHost<RequestTag = T>,
        view: &mut LazyTreeReadGuard<'_>,
        request: ReadRequest<'_>,
        max_cost: usize,
        queued: Option<&PipelineRequest<T>>,
    ) -> bool {
        let (shared, start) = (view.shared, self.output.len());
        let (tree, ReadRequest { xid, op, body }) = (view.tree(), request);
        let (ids, tag) = (queued.map_or(host.ids(), |queued| &queued.ids), queued.map(|queued| &queued.tag));
        let outcome = if op == OpCode::MemberReport {
            // A `memberReport` is needed most during an overload, so it skips the admission that other
            // expensive reads wait for. Its cost ends the iteration.
            put_member_report(host, tree, ids, xid, body, &mut self.output);
            CostLimitedReadOutcome::Served { cost: MAX_ITERATION_COST }
        } else {
            let caller = read::ReadRequestCaller { ids, ..host.caller() };
            read::serve_within(shared, tree, caller, request, max_cost, &mut self.output)
        };
        match outcome {
            CostLimitedReadOutcome::Served { cost } => {
                self.iteration_cost += cost;
                if self.expensive_read.take().is_some() {
                    self.iteration_cost = MAX_ITERATION_COST;
                    host.on_expensive_read(cost);
                }
                host.on_read(xid, op, body, tree.last_zxid(), self.output.get(start..).unwrap_or_default(), tag);
            }
            CostLimitedReadOutcome::TooExpensive { estimated_cost } => {
                self.expensive_read = Some(estimated_cost);
                return false;
            }
            CostLimitedReadOutcome::Close => self.is_closing = true,
        }
        true
    }

    /// Returns true if `enableEagerACLCheck` rejects a write. A write behind a pending request is left to the leader,
    /// because that request may change the ACL.
    fn is_denied_eagerly(
        &mut self,
        host: &mut impl RequestPipelineHost<RequestTag = T>,
        view: &mut LazyTreeReadGuard<'_>,
        op: OpCode,
        body: &Bytes,
    ) -> bool {
        host.checks_acls_eagerly()
            && self.pending.is_empty()
            && self.catch_up(host, view)
            && eager_acl::denies(view.tree(), host.caller(), op, body)
    }

    /// Answers a write with `code` instead of dispatching it.
    fn refuse(
        &mut self,
        host: &mut impl RequestPipelineHost<RequestTag = T>,
        view: &mut LazyTreeReadGuard<'_>,
        xid: i32,
        tag: &T,
        code: ErrorCode,
    ) {
        host.on_refused(tag, code);
        self.reply(host, xid, view.tree().last_zxid(), code, |_| {});
    }

    fn reject_unknown(&mut self, host: &mut impl RequestPipelineHost<RequestTag = T>, xid: i32) {
        self.reply(host, xid, Zxid(-1), ErrorCode::Unimplemented, |_| {});
        self.is_closing = true;
    }

    /// Appends a reply to the output immediately, ahead of the replies to all pending requests.
    pub fn reply(
        &mut self,
        host: &mut impl RequestPipelineHost<RequestTag = T>,
        xid: i32,
        zxid: Zxid,
        code: ErrorCode,
        write_body: impl FnOnce(&mut BytesMut),
    ) {
        put_reply(&mut self.output, xid, zxid, code.code(), write_body);
        host.on_local_reply();
    }

    /// Returns the framed bytes for the client. The caller removes the bytes that it has sent.
    pub fn output(&mut self) -> &mut BytesMut {
        &mut self.output
    }

    /// Takes the requests that the caller must pass to the replica, in order.
    pub fn take_dispatched(&mut self) -> Vec<ReplicaClientRequest> {
        std::mem::take(&mut self.dispatched)
    }

    /// Stops serving requests. The caller sends the remaining output and then closes the connection.
    pub fn close(&mut self) {
        self.is_closing = true;
    }

    /// Returns true if the connection must be closed once the output is sent.
    pub fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// Returns true if this iteration has used up its budget. The caller sends the output and starts another one.
    pub fn must_yield(&self) -> bool {
        self.output.len() >= MAX_OUTPUT_BYTES || self.iteration_cost >= MAX_ITERATION_COST
    }

    /// Returns true if backpressure applies: this connection has too much pending, or the server is overloaded.
    ///
    /// A connection with no pending request is never throttled.
    pub fn is_backpressured(&self, host: &impl RequestPipelineHost<RequestTag = T>) -> bool {
        self.pending.is_full() || (!self.pending.is_empty() && host.is_overloaded())
    }

    /// Returns true if this iteration can take another request.
    pub fn can_submit(&self, host: &impl RequestPipelineHost<RequestTag = T>) -> bool {
        !self.is_closing && !self.must_yield() && !self.is_backpressured(host)
    }

    /// Returns true if no request is pending and there has been no traffic since the last ping.
    pub fn is_idle(&self) -> bool {
        !self.is_active && self.pending.is_empty()
    }

    /// Returns the number of requests that have not been answered.
    pub fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// Returns the total size of the requests that have not been answered, in bytes.
    pub fn pending_bytes(&self) -> usize {
        self.pending.bytes()
    }

    /// Returns the number of pending requests that count towards `globalOutstandingLimit`: all except pings.
    pub fn outstanding_count(&self) -> usize {
        self.pending.outstanding_count()
    }

    /// Returns the number of writes that have not been dispatched yet.
    pub fn queued_writes(&self) -> usize {
        self.pending.queued_writes()
    }

    /// Returns the tags of the requests that were dispatched and have not been answered.
    pub fn in_flight(&self) -> impl Iterator<Item = &T> {
        self.pending.in_flight().map(|request| &request.tag)
    }

    /// Like [`Self::in_flight`], but the tags can be changed.
    pub fn in_flight_mut(&mut self) -> impl ExactSizeIterator<Item = &mut T> {
        self.pending.in_flight_tags_mut()
    }
}

/// Appends the reply to `memberReport`.
fn put_member_report(
    host: &impl RequestPipelineHost,
    tree: &DataTree,
    ids: &[Id],
    xid: i32,
    body: &Bytes,
    out: &mut BytesMut,
) {
    let request = MemberReportRequest::from_bytes(body).map_err(|_| ErrorCode::MarshallingError);
    let json =
        request.and_then(|request| host.member_report(tree, ids, request.with_history).ok_or(ErrorCode::Unimplemented));
    let code = json.as_ref().err().map_or(0, |code| code.code());
    put_reply(out, xid, tree.last_zxid(), code, |out| {
        if let Ok(json) = json {
            MemberReportResponse { json: Some(json) }.encode(out);
        }
    });
}
