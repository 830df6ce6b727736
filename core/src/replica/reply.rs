//! Encoding and batching of reply frames and watch event frames.

use bytes::{Bytes, BytesMut};

use super::shared::EventSink;
use super::{ConnId, ReplicaRequest};
use crate::wire::jute::{Encode, JuteWrite};
use crate::wire::proto::{ReplyHeader, WatcherEvent, xid};
use crate::wire::{ErrorCode, KeeperState, Zxid, frame};

/// Size of a reply frame with no body, in bytes.
const HEADER_BYTES: usize = 20;

/// A batch of replies is flushed once it reaches this size, in bytes.
const BATCH_BYTES: usize = 16 << 10;

/// A reply that has no transaction of its own and must wait for earlier requests.
#[derive(Debug)]
pub(super) enum DeferredReply {
    /// A reply whose content is already known: the path of a sync, or the error code of a rejected request.
    Ready { conn: ConnId, xid: i32, answer: Result<Option<String>, ErrorCode> },
    /// A read, which is executed when its reply is due.
    Read(ReplicaRequest),
    /// The end of an operation on a local session.
    LocalSession(LocalSessionReply),
}

/// The reply to resuming or closing a local session.
#[derive(Debug, Clone, Copy)]
pub(super) enum LocalSessionReply {
    Resume { conn: ConnId, session: i64, timeout_ms: i32, read_only: Option<bool> },
    Close { conn: ConnId, session: i64, xid: i32 },
}

/// A buffer that batches consecutive replies to the same connection, so that they cost a single call to the sink.
#[derive(Debug, Default)]
pub(super) struct ReplyBatch {
    conn: ConnId,
    frames: BytesMut,
}

impl ReplyBatch {
    /// Returns the buffer to append the next reply for `conn` to. Flushes first if the batch is full or belongs to
    /// another connection.
    pub(super) fn buffer_for(&mut self, conn: ConnId, sink: &dyn EventSink) -> &mut BytesMut {
        if conn != self.conn || self.frames.len() >= BATCH_BYTES {
            self.flush(sink, false);
            self.conn = conn;
        }
        &mut self.frames
    }

    /// Passes the buffered replies to `sink`. Must be called before delivering a watch event and before unlocking the
    /// tree. If `close` is set, the connection is closed after these replies.
    pub(super) fn flush(&mut self, sink: &dyn EventSink, close: bool) {
        if !self.frames.is_empty() {
            sink.reply(self.conn, Bytes::copy_from_slice(&self.frames), close);
            self.frames.clear();
            // Release the memory after an unusually large reply.
            if self.frames.capacity() > 4 * BATCH_BYTES {
                self.frames = BytesMut::new();
            }
        }
    }
}

/// Encodes the reply to a sync, which echoes the path, or an error reply if `answer` is an error.
pub(super) fn sync_reply(xid: i32, zxid: Zxid, answer: &Result<Option<String>, ErrorCode>) -> Bytes {
    match answer {
        Ok(path) => {
            let length = 4 + path.as_ref().map_or(0, String::len);
            reply(xid, zxid, ErrorCode::Ok.code(), length, |out| out.put_opt_str(path.as_deref()))
        }
        Err(code) => error_reply(xid, zxid, *code),
    }
}

/// Encodes a reply that has an error code and no body.
pub(super) fn error_reply(xid: i32, zxid: Zxid, code: ErrorCode) -> Bytes {
    reply(xid, zxid, code.code(), 0, |_| {})
}

/// Encodes the reply to a `closeSession` that needs no transaction.
pub(super) fn close_reply(xid: i32, zxid: Zxid) -> Bytes {
    error_reply(xid, zxid, ErrorCode::Ok)
}

/// Encodes a watch event. `zxid` identifies the transaction that triggered it, as in ZooKeeper 3.9 and later.
pub(super) fn event_frame(zxid: Zxid, kind: i32, path: &str) -> Bytes {
    reply(xid::NOTIFICATION, zxid, 0, 12 + path.len(), |out| {
        WatcherEvent { kind, state: KeeperState::SyncConnected.code(), path: path.to_owned() }.encode(out);
    })
}

/// Encodes a reply frame. `length` is the expected body size in bytes, used to allocate the buffer only once.
fn reply(xid: i32, zxid: Zxid, err: i32, length: usize, body: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::with_capacity(HEADER_BYTES + length);
    put_reply(&mut out, xid, zxid, err, body);
    out.freeze()
}

/// Appends a reply frame to `out`.
pub(super) fn put_reply(out: &mut BytesMut, xid: i32, zxid: Zxid, err: i32, body: impl FnOnce(&mut BytesMut)) {
    frame::put(out, |out| {
        ReplyHeader { xid, zxid, err }.encode(out);
        body(out);
    });
}
