//! The interface between a request pipeline and the code that drives it.

use std::sync::Arc;

use bytes::Bytes;

use super::pending::PipelineRequest;
use crate::replica::read::ReadRequestCaller;
use crate::state::tree::DataTree;
use crate::wire::{ErrorCode, Id, OpCode, Zxid};

/// A message from the replica to one connection. Frames include their length prefix.
#[derive(Clone, Debug)]
pub enum ReplicaToConnectionMessage {
    /// One watch event frame.
    Event(Bytes),
    /// Replies to the oldest dispatched requests.
    Replies {
        /// One frame per request. Empty if the message only wakes the connection.
        frames: Bytes,
        /// True if the session has ended, so the connection closes after these replies.
        close: bool,
    },
    /// Closes the connection without a reply.
    Abort,
}

/// The throttle's decision on the next write to be dispatched to the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteThrottleDecision {
    /// Dispatch the write to the replica.
    Dispatch,
    /// Keep the write queued, and ask again in a later iteration.
    Wait,
    /// Reject the write with `THROTTLEDOP`, in request order.
    Throttle,
    /// Close the connection without executing this write or any later request.
    Close,
}

/// A past ordering bug that the simulator re-enables, to prove that it would find the bug.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedPipelineBug {
    /// In a pipelined `set`, `get`, `set`, the second write is dispatched while the read stays behind.
    ReadSeesLaterWrite,
    /// A read is served as soon as the write ahead of it is answered, before the watch events queued behind that reply.
    ReadOvertakesEvent,
    /// An unknown opcode is rejected on arrival, ahead of the replies to earlier requests.
    UnknownOpcodeOvertakes,
}

/// The environment of a request pipeline: the client's identity, the replica's messages, throttles and statistics.
///
/// No method may block, because the pipeline may hold the tree's read lock. The defaults describe a host without
/// throttles or statistics.
pub trait RequestPipelineHost {
    /// Host state that lives as long as one pending request, such as a throttle permit.
    type RequestTag;

    /// Returns the connection, session and identities that reads are served for.
    fn caller(&self) -> ReadRequestCaller<'_>;

    /// Returns the client's current identities. A queued request keeps the ones that it arrived with.
    fn ids(&self) -> &Arc<[Id]>;

    /// Returns the number of bytes that the identities add to each request.
    fn ids_bytes(&self) -> usize {
        0
    }

    /// Takes the oldest queued message from the replica.
    fn next_message(&mut self) -> Option<ReplicaToConnectionMessage>;

    /// Returns true if the pipeline has taken every message from the replica: none is queued, and none has ever been
    /// dropped.
    fn is_drained(&self) -> bool;

    /// Creates the host's state for one request, such as a throttle permit. Called when the request is queued or fails
    /// the eager ACL check. `write` is the opcode if the request must go to the replica, and `None` otherwise.
    ///
    /// The host may replace `body` with a copy, so that the request does not keep a large receive buffer alive.
    fn tag(&mut self, write: Option<OpCode>, body: &mut Bytes) -> Self::RequestTag;

    /// Decides whether a write of `bytes` bytes may be dispatched now.
    fn admit(&mut self, _op: OpCode, _bytes: usize, _tag: &mut Self::RequestTag) -> WriteThrottleDecision {
        WriteThrottleDecision::Dispatch
    }

    /// Decides whether an expensive read may be served now. If not, the pipeline asks again in each later iteration.
    /// The cost is roughly the size of the reply in bytes, or `usize::MAX` if it is unknown.
    fn admit_read(&mut self, _estimated_cost: usize) -> bool {
        true
    }

    /// Called after a read that [`RequestPipelineHost::admit_read`] admitted is served, with its actual cost.
    fn on_expensive_read(&mut self, _cost: usize) {}

    /// Returns false if the connection must serve reads itself, because its message queue has no room for replies from
    /// the replica.
    fn may_dispatch_reads(&self) -> bool {
        true
    }

    /// Returns true if writes are checked against the local tree's ACLs before they are dispatched.
    fn checks_acls_eagerly(&self) -> bool {
        false
    }

    /// Returns true if a connection with a pending request must not take another, for example because the server has
    /// too many outstanding requests.
    fn is_overloaded(&self) -> bool {
        false
    }

    /// Returns the JSON reply to a `memberReport` from `ids`, or `None` if the host has no report. `tree` is locked.
    fn member_report(&self, _tree: &DataTree, _ids: &[Id], _with_history: bool) -> Option<Bytes> {
        None
    }

    /// Called after a watch event from the replica is added to the output.
    fn on_event(&mut self, _frame: &[u8]) {}

    /// Called after the replica's reply to `request` is added to the output.
    fn on_reply(&mut self, _request: PipelineRequest<Self::RequestTag>, _frame: &[u8]) {}

    /// Called after the last [`RequestPipelineHost::on_reply`] of a batch.
    fn on_replies_end(&mut self, _session_ended: bool) {}

    /// Called after a read is served locally. `frames` holds the reply, preceded by any events that `setWatches`
    /// triggered. `tag` is `None` if the read did not have to wait.
    fn on_read(
        &mut self,
        _xid: i32,
        _op: OpCode,
        _body: &[u8],
        _zxid: Zxid,
        _frames: &[u8],
        _tag: Option<&Self::RequestTag>,
    ) {
    }

    /// Called before a write is rejected with `code` instead of being dispatched.
    fn on_refused(&mut self, _tag: &Self::RequestTag, _code: ErrorCode) {}

    /// Called after a reply that the connection produced itself, such as a rejection or an authentication reply, is
    /// added to the output. Not called for reads.
    fn on_local_reply(&mut self) {}

    /// Returns the bug to re-enable. Only the simulator overrides this method. For the server's host it is a constant
    /// `None`, so no setting can enable a bug and the compiler removes the faulty branches.
    #[doc(hidden)]
    fn planted_bug(&self) -> Option<InjectedPipelineBug> {
        None
    }
}
