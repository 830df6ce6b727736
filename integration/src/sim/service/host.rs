//! Runs the production [`RequestPipeline`] for the client connections of a simulated member, in place of a socket task.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::replica::pipeline::{
    InjectedPipelineBug, LazyTreeReadGuard, PipelineSubmitOutcome, ReplicaToConnectionMessage, RequestPipeline,
    RequestPipelineHost,
};
use menagerie_core::replica::read::{self, ReadRequestCaller};
use menagerie_core::replica::{ConnId, ReplicaClientRequest, ReplyAndWatchEventSink, SharedReplicaState};
use menagerie_core::state::auth::{AclVerdictCache, AuthConfig};
use menagerie_core::wire::jute::{Decode, Encode};
use menagerie_core::wire::proto::{ReplyHeader, RequestHeader, WatchableReadRequest};
use menagerie_core::wire::{Acl, Id, OpCode, WatchEventType, frame};

use super::options::ServerSimBug;

/// Collects a replica's messages until the simulator passes them to the connections.
#[derive(Clone, Default)]
pub struct SimReplicaOutbox(Arc<Mutex<Vec<(ConnId, ReplicaToConnectionMessage)>>>);

impl SimReplicaOutbox {
    /// Takes all collected messages, oldest first.
    pub fn take(&self) -> Vec<(ConnId, ReplicaToConnectionMessage)> {
        std::mem::take(&mut *self.0.lock())
    }

    fn push(&self, conn: ConnId, message: ReplicaToConnectionMessage) {
        self.0.lock().push((conn, message));
    }
}

impl ReplyAndWatchEventSink for SimReplicaOutbox {
    fn deliver(
        &self,
        _: WatchEventType,
        connections: &[ConnId],
        _: &Arc<[Acl]>,
        _: &mut AclVerdictCache,
        frame: Bytes,
    ) {
        for conn in connections {
            self.push(*conn, ReplicaToConnectionMessage::Event(frame.clone()));
        }
    }

    fn reply(&self, conn: ConnId, frames: Bytes, close: bool) {
        self.push(conn, ReplicaToConnectionMessage::Replies { frames, close });
    }
}

/// A pipeline host without authentication or write throttling.
#[derive(Default)]
struct SimPipelineHost {
    conn: ConnId,
    session: i64,
    ids: Arc<[Id]>,
    auth: AuthConfig,
    messages: VecDeque<ReplicaToConnectionMessage>,
    /// If true, the next `next_message` call returns `None`, as if the replica had queued its messages just after the
    /// pipeline iteration began.
    delays_messages: bool,
    bug: Option<ServerSimBug>,
}

impl RequestPipelineHost for SimPipelineHost {
    type RequestTag = ();

    fn caller(&self) -> ReadRequestCaller<'_> {
        ReadRequestCaller { conn: self.conn, session: self.session, ids: &self.ids, auth: &self.auth }
    }

    fn ids(&self) -> &Arc<[Id]> {
        &self.ids
    }

    fn next_message(&mut self) -> Option<ReplicaToConnectionMessage> {
        if std::mem::take(&mut self.delays_messages) { None } else { self.messages.pop_front() }
    }

    fn is_drained(&self) -> bool {
        self.messages.is_empty()
    }

    fn tag(&mut self, _: Option<OpCode>, _: &mut Bytes) {}

    /// Returns false for every fourth connection, to simulate a lack of memory for queued replies. Such a connection
    /// does not pass reads to the replica along with its writes. It holds each read until the earlier writes finish,
    /// which delays the later writes.
    fn may_dispatch_reads(&self) -> bool {
        !self.conn.is_multiple_of(4)
    }

    fn planted_bug(&self) -> Option<InjectedPipelineBug> {
        match self.bug? {
            ServerSimBug::ReadSeesLaterWrite => Some(InjectedPipelineBug::ReadSeesLaterWrite),
            ServerSimBug::ReadOvertakesEvent => Some(InjectedPipelineBug::ReadOvertakesEvent),
            ServerSimBug::UnknownOpcodeOvertakes => Some(InjectedPipelineBug::UnknownOpcodeOvertakes),
            _ => None,
        }
    }
}

/// The server side of a simulated client connection.
pub struct SimServerConnection {
    pipeline: RequestPipeline<()>,
    host: SimPipelineHost,
    input: VecDeque<Bytes>,
    runs: u64,
    /// Replies that [`ServerSimBug::ReadOvertakesWrite`] computed on arrival, by xid. They replace the correct ones.
    early_replies: BTreeMap<i32, Bytes>,
    /// True while the event queue holds an event that will call [`SimServerConnection::run`].
    pub is_scheduled: bool,
}

/// The result of [`SimServerConnection::run`].
#[derive(Debug)]
pub struct SimConnectionOutput {
    /// Frames for the client, without length prefixes.
    pub frames: Vec<Bytes>,
    /// Requests for the replica.
    pub requests: Vec<ReplicaClientRequest>,
    /// True if the connection must be closed after the frames are sent.
    pub close: bool,
}

impl SimServerConnection {
    /// Creates a connection that has no session yet.
    pub fn new(conn: ConnId, bug: Option<ServerSimBug>) -> Self {
        SimServerConnection {
            pipeline: RequestPipeline::new(Arc::default()),
            host: SimPipelineHost { conn, bug, ..SimPipelineHost::default() },
            input: VecDeque::new(),
            runs: 0,
            early_replies: BTreeMap::new(),
            is_scheduled: false,
        }
    }

    /// Returns the session id, or 0 before the handshake completes.
    pub fn session(&self) -> i64 {
        self.host.session
    }

    /// Sets the session id, which completes the handshake.
    pub fn set_session(&mut self, session: i64) {
        self.host.session = session;
    }

    /// Queues a message from the replica.
    pub fn push_message(&mut self, message: ReplicaToConnectionMessage) {
        self.host.messages.push_back(message);
    }

    /// Queues a frame from the client, without its length prefix.
    pub fn push_frame(&mut self, frame: Bytes) {
        self.input.push_back(frame);
    }

    /// Returns true if the reply that ends the session is queued.
    pub fn is_session_ended(&self) -> bool {
        self.host
            .messages
            .iter()
            .any(|message| matches!(message, ReplicaToConnectionMessage::Replies { close: true, .. }))
    }

    /// Returns true if the connection will close after the replies that it already has.
    pub fn is_closing(&self) -> bool {
        self.pipeline.is_closing() || self.is_session_ended()
    }

    /// Returns true if the pipeline holds an unanswered request.
    pub fn has_pending_requests(&self) -> bool {
        self.pipeline.pending_count() > 0
    }

    /// Runs pipeline iterations until the connection has to wait for the client or the replica.
    pub fn run(&mut self, shared: &SharedReplicaState) -> SimConnectionOutput {
        let mut late_events = VecDeque::new();
        if self.host.bug == Some(ServerSimBug::WatchAfterReply) {
            let messages = std::mem::take(&mut self.host.messages).into_iter();
            (late_events, self.host.messages) =
                messages.partition(|message| matches!(message, ReplicaToConnectionMessage::Event(_)));
        }
        self.runs += 1;
        self.host.delays_messages = self.runs.is_multiple_of(3);
        let mut frames = Vec::new();
        loop {
            self.iterate(shared);
            let must_yield = self.pipeline.must_yield();
            frames.append(&mut self.take_frames());
            self.host.messages.append(&mut late_events);
            if self.pipeline.is_closing() || (!must_yield && self.host.messages.is_empty()) {
                break;
            }
        }
        SimConnectionOutput { frames, requests: self.pipeline.take_dispatched(), close: self.pipeline.is_closing() }
    }

    /// Returns the frames that a server still sends when it closes the connection.
    pub fn flush_before_close(mut self, shared: &SharedReplicaState) -> Vec<Bytes> {
        self.pipeline.drain_before_close(&mut self.host, &mut LazyTreeReadGuard::new(shared));
        self.take_frames()
    }

    fn iterate(&mut self, shared: &SharedReplicaState) {
        let mut view = LazyTreeReadGuard::new(shared);
        self.pipeline.advance(&mut self.host, &mut view);
        while self.pipeline.can_submit(&self.host)
            && let Some(frame) = self.input.pop_front()
        {
            let frame = self.apply_request_bug(shared, frame);
            let submission = self.pipeline.submit(&mut self.host, &mut view, frame);
            if !matches!(submission, PipelineSubmitOutcome::Accepted | PipelineSubmitOutcome::UnknownOpcode(_)) {
                self.pipeline.close();
            }
        }
    }

    fn take_frames(&mut self) -> Vec<Bytes> {
        let mut frames = Vec::new();
        while let Ok(Some(frame)) = frame::take(self.pipeline.output(), usize::MAX) {
            let early = ReplyHeader::from_bytes(&frame).ok().and_then(|header| self.early_replies.remove(&header.xid));
            frames.push(early.unwrap_or(frame));
        }
        frames
    }

    /// Applies the planted bugs that act on an incoming request, and returns the frame to submit.
    fn apply_request_bug(&mut self, shared: &SharedReplicaState, frame: Bytes) -> Bytes {
        let Ok(RequestHeader { xid, op }) = RequestHeader::from_bytes(&frame) else { return frame };
        let mut buffer = BytesMut::new();
        match (self.host.bug, OpCode::from_i32(op)) {
            (Some(ServerSimBug::ReadOvertakesWrite), Some(op @ OpCode::GetData))
                if self.pipeline.pending_count() > 0 =>
            {
                read::serve(shared, &shared.tree(), self.host.caller(), xid, op, &frame.slice(8..), &mut buffer);
                self.early_replies.insert(xid, buffer.freeze().slice(4..));
                frame
            }
            // Turn the `sync` into a read, which this member answers without asking the leader.
            (Some(ServerSimBug::SyncAnsweredLocally), Some(OpCode::Sync)) => {
                RequestHeader { xid, op: OpCode::Exists.code() }.encode(&mut buffer);
                WatchableReadRequest { path: "/".into(), watch: false }.encode(&mut buffer);
                buffer.freeze()
            }
            _ => frame,
        }
    }
}
