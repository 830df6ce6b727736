//! Commands from client handles to the session task, and the traits through which the session delivers results and
//! events.
//!
//! The traits are implemented with channels in production and with plain cells in tests.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::client::error::ClientErrorCause;
use crate::client::event::WatchedEvent;
use crate::wire::jute::Encode;
use crate::wire::proto::RequestHeader;
use crate::wire::{HostPort, OpCode, Zxid, frame};

/// Time elapsed since the session task started the current session, including system sleep. This is the state machine's
/// only notion of time.
pub(crate) type TimeSinceSessionStart = Duration;

/// The undecoded result of a call: the reply body, or the cause of failure.
pub(crate) type RawCallResult = Result<Bytes, ClientErrorCause>;

/// The destination of a call's result.
pub(crate) trait CallResponder {
    /// Returns whether the caller has dropped or cancelled the call.
    fn is_abandoned(&self) -> bool;
    /// Called when the request is sent with this xid.
    fn sent(&self, _xid: i32) {}
    /// Called when the reply arrives, with its zxid.
    fn replied(&self, _zxid: Zxid) {}
    /// Delivers the result.
    fn complete(self, result: RawCallResult);
}

/// The destination of a watch's events. Clones deliver to the same destination.
pub(crate) trait ApplicationWatchSink: Clone {
    /// Returns whether the application has dropped the watch.
    fn is_abandoned(&self) -> bool;
    /// Delivers an event.
    fn notify(&self, event: WatchedEvent);
}

/// A message from a client handle to the session task, delivered in call order. Not `Debug`, because a request may
/// contain credentials.
pub(crate) enum SessionCommand<T, W> {
    /// Send a request.
    Submit(UnsentRequest<T, W>),
    /// The application dropped a watch.
    Unwatch(WatchId),
    /// Replace the list of hosts.
    SetHosts(Vec<HostPort>),
    /// Reconnect if the current connection is newer than the session's first `connections` connections.
    ReconnectIfNewer { connections: u64 },
    /// Close the session, then complete the responder, if any.
    Close(Option<T>),
    /// Shut down the client without closing the session, then complete the responder, if any.
    Detach(Option<T>),
}

/// An encoded request whose xid is not assigned yet.
pub(crate) struct UnsentRequest<T, W> {
    /// The whole frame. Bytes 4 to 8 hold the xid, which is filled in when the request is sent.
    pub(crate) frame: BytesMut,
    /// Whether the request changes the tree. If so, a lost reply leaves its outcome unknown.
    pub(crate) write: bool,
    /// Marks credentials, a watch removal, the chroot check or `closeSession`, for which the session has separate rules
    /// on a reply or a disconnect. `None` for all other requests.
    pub(crate) special: Option<ClientControlRequestKind>,
    /// Receives the result. `None` for the session's internal requests.
    pub(crate) responder: Option<T>,
    /// The watch to register if the request succeeds, or if an `exists` finds no znode.
    pub(crate) watch: Option<WatchRegistration<W>>,
}

/// The kinds of request that manage the client's session. The session handles them differently from znode operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientControlRequestKind {
    /// Credentials, which use a reserved xid and are resent on every connection.
    Auth,
    /// A watch removal, which is valid only on the current connection.
    RemoveWatch,
    /// The `exists` call with which a new client checks its chroot. The application did not make this call.
    ChrootCheck,
    /// The `closeSession` request.
    Close,
}

/// A watch to set.
#[derive(Debug)]
pub(crate) struct WatchRegistration<W> {
    pub(crate) id: WatchId,
    pub(crate) watcher: W,
}

/// Identifies one application watch.
#[derive(Debug, Clone)]
pub(crate) struct WatchId {
    /// The server path.
    pub(crate) path: Arc<str>,
    pub(crate) kind: WatchKind,
    /// Distinguishes watches of the same kind on the same path.
    pub(crate) serial: u64,
}

/// The operation that set a watch, which determines the events it receives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WatchKind {
    /// Set by `getData`.
    Data,
    /// Set by `exists`. It is a data watch if the znode exists, and an exist watch otherwise.
    Exist,
    /// Set by `getChildren`.
    Child,
    /// Set by `addWatch`.
    Persistent,
    /// Set by `addWatch` in recursive mode.
    PersistentRecursive,
}

impl<T, W> UnsentRequest<T, W> {
    /// Encodes a request with no responder and no watch.
    pub(crate) fn new(
        op: OpCode,
        write: bool,
        special: Option<ClientControlRequestKind>,
        record: &impl Encode,
    ) -> Self {
        UnsentRequest { frame: encode_frame(0, op, record), write, special, responder: None, watch: None }
    }
}

impl<T: CallResponder, W> UnsentRequest<T, W> {
    /// Returns whether the caller has dropped or cancelled the call, so that it need not be sent. Credentials are
    /// always sent, because the client has already stored them for its later sessions.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.special != Some(ClientControlRequestKind::Auth)
            && self.responder.as_ref().is_some_and(CallResponder::is_abandoned)
    }
}

/// Encodes a request into a length-prefixed frame.
pub(crate) fn encode_frame(xid: i32, op: OpCode, record: &impl Encode) -> BytesMut {
    let mut frame = BytesMut::with_capacity(128);
    frame::put(&mut frame, |out| {
        RequestHeader { xid, op: op.code() }.encode(out);
        record.encode(out);
    });
    frame
}

/// Appends a request's frame, with its xid filled in.
pub(crate) fn append_frame(out: &mut BytesMut, frame: &[u8], xid: i32) {
    let start = out.len();
    out.extend_from_slice(frame);
    out[start + 4..start + 8].copy_from_slice(&xid.to_be_bytes());
}

/// The empty body of requests that have only a header.
#[derive(Debug)]
pub(crate) struct EmptyRecord;

impl Encode for EmptyRecord {
    fn encode(&self, _out: &mut BytesMut) {}
}
