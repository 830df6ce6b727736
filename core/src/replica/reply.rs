//! Encoding and batching of reply frames and watch event frames.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};

use super::shared::ReplyAndWatchEventSink;
use super::{ConnId, ReplicaClientRequest};
use crate::wire::jute::{Encode, JuteBufMutExt};
use crate::wire::proto::{ConnectResponse, ReplyHeader, WatcherEvent, xid};
use crate::wire::txn::SessionPassword;
use crate::wire::{ErrorCode, KeeperState, Zxid, frame};

/// Size of a reply frame with no body, in bytes.
const HEADER_BYTES: usize = 20;

/// A batch of replies is flushed once it reaches this size, in bytes.
const BATCH_BYTES: usize = 16 << 10;

/// Size in bytes above which replies to reads share one copy of an equal body. A connection's smaller replies always
/// fit into its message queue.
const MAX_UNSHARED_BYTES: usize = 8 << 10;
/// The limit on the total size of all shared bodies, in bytes.
const MAX_SHARED_BYTES: usize = 64 << 20;

/// A reply that has no transaction of its own and must wait for earlier requests.
#[derive(Debug)]
pub(super) enum DeferredReply {
    /// A reply whose content is already known: the path of a sync, or the error code of a rejected request.
    Ready { conn: ConnId, xid: i32, answer: Result<Option<String>, ErrorCode> },
    /// A read, which is executed when its reply is due.
    Read(ReplicaClientRequest),
    /// The reply to resuming or closing a local session. A close takes effect when its reply is due.
    LocalSession(LocalResumeOrCloseReply),
    /// Not a reply: unblocks a connection that resumed its session while a write was pending.
    UnblockConnection(ConnId),
}

/// The reply to resuming or closing a local session.
#[derive(Debug, Clone, Copy)]
pub(super) enum LocalResumeOrCloseReply {
    Resume { conn: ConnId, session: i64, timeout_ms: i32, read_only: Option<bool> },
    Close { conn: ConnId, session: i64, xid: i32 },
}

/// Builds the response that accepts a session. If the client sent the read-only flag, the response has it set to
/// `false`.
pub(crate) fn accept_response(
    password: SessionPassword,
    session_id: i64,
    timeout_ms: i32,
    requested_read_only: Option<bool>,
) -> ConnectResponse {
    ConnectResponse {
        protocol_version: 0,
        timeout_ms,
        session_id,
        password: Some(Bytes::copy_from_slice(&password.0)),
        read_only: requested_read_only.map(|_| false),
    }
}

/// A buffer that batches consecutive replies to the same connection, so that they cost a single call to the sink.
#[derive(Debug, Default)]
pub(super) struct ReplyBatch {
    conn: ConnId,
    frames: BytesMut,
    /// The bodies that were passed to [`ReplyAndWatchEventSink::reply_shared`], and their total size.
    shared: BTreeSet<Bytes>,
    shared_bytes: usize,
}

impl ReplyBatch {
    /// Returns the buffer to append the next reply for `conn` to. Flushes first if the batch is full or belongs to
    /// another connection.
    pub(super) fn buffer_for(&mut self, conn: ConnId, sink: &dyn ReplyAndWatchEventSink) -> &mut BytesMut {
        if conn != self.conn || self.frames.len() >= BATCH_BYTES {
            self.flush(sink, false);
            self.conn = conn;
        }
        &mut self.frames
    }

    /// If the last buffered reply, which starts at the offset `start`, is large, sends it with a body that equal
    /// replies share.
    ///
    /// A connection passes a read to the replica only if it expects a small reply, but other clients can enlarge the
    /// znode before the read is answered. With sharing, hundreds of pipelined reads need only one copy of each version
    /// of the data.
    pub(super) fn share_if_large(&mut self, start: usize, sink: &dyn ReplyAndWatchEventSink) {
        let body_start = start + HEADER_BYTES;
        let length = self.frames.len().saturating_sub(body_start);
        if length <= MAX_UNSHARED_BYTES {
            return;
        }
        if self.shared_bytes + length > MAX_SHARED_BYTES {
            self.release_shared();
        }
        let body = match self.shared.get(&self.frames[body_start..]) {
            Some(body) => body.clone(),
            // There is no room for another shared body. The reply stays in the batch, and counts towards the limit of
            // the connection's queue.
            None if self.shared_bytes + length > MAX_SHARED_BYTES => return,
            None => {
                let body = Bytes::copy_from_slice(&self.frames[body_start..]);
                self.shared.insert(body.clone());
                self.shared_bytes += length;
                body
            }
        };
        let header = Bytes::copy_from_slice(&self.frames[start..body_start]);
        self.frames.truncate(start);
        self.flush(sink, false);
        sink.reply_shared(self.conn, header, body);
    }

    /// Frees the shared bodies that no queued reply uses any more.
    pub(super) fn release_shared(&mut self) {
        self.shared.retain(|body| !body.is_unique());
        self.shared_bytes = self.shared.iter().map(Bytes::len).sum();
    }

    /// Passes the buffered replies to `sink`. Must be called before delivering a watch event and before unlocking the
    /// tree. If `close` is set, the connection is closed after these replies.
    pub(super) fn flush(&mut self, sink: &dyn ReplyAndWatchEventSink, close: bool) {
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::sync::{Arc, Mutex};

    use super::*;
    use crate::state::auth::AclVerdictCache;
    use crate::wire::{Acl, WatchEventType};

    /// Records each message as its unshared bytes and its shared body.
    #[derive(Default)]
    struct RecordingReplySink(Mutex<Vec<(Bytes, Option<Bytes>)>>);

    impl ReplyAndWatchEventSink for RecordingReplySink {
        fn deliver(&self, _: WatchEventType, _: &[ConnId], _: &Arc<[Acl]>, _: &mut AclVerdictCache, _: Bytes) {}

        fn reply(&self, _: ConnId, frames: Bytes, _: bool) {
            self.0.lock().unwrap().push((frames, None));
        }

        fn reply_shared(&self, _: ConnId, header: Bytes, body: Bytes) {
            self.0.lock().unwrap().push((header, Some(body)));
        }
    }

    /// Adds a reply to `batch`, and returns its frame.
    fn add(batch: &mut ReplyBatch, sink: &RecordingReplySink, xid: i32, body: &[u8]) -> Bytes {
        let frame = reply(xid, Zxid::ZERO, 0, body.len(), |out| out.extend_from_slice(body));
        let out = batch.buffer_for(1, sink);
        let start = out.len();
        out.extend_from_slice(&frame);
        batch.share_if_large(start, sink);
        frame
    }

    /// Regression test: concurrent writes made the replies to hundreds of dispatched reads large. The replies
    /// overflowed the message queue, which closed the connection.
    #[test]
    fn equal_large_replies_share_their_body() {
        let (mut batch, sink) = (ReplyBatch::default(), RecordingReplySink::default());
        let bodies = [vec![], vec![1; 20_000], vec![0; 10], vec![2; 20_000]];
        let sent: Vec<Bytes> = (0..40).map(|xid| add(&mut batch, &sink, xid, &bodies[xid as usize % 4])).collect();
        batch.release_shared();
        assert_eq!(batch.shared_bytes, 40_000);
        let queued = std::mem::take(&mut *sink.0.lock().unwrap());
        let parts: Vec<Bytes> = queued.into_iter().flat_map(|(own, body)| [own, body.unwrap_or_default()]).collect();
        assert_eq!(parts.concat(), sent.concat());
        drop(parts);
        batch.release_shared();
        assert_eq!(batch.shared_bytes, 0);
    }

    #[test]
    fn replies_beyond_the_limit_are_not_shared() {
        let (mut batch, sink) = (ReplyBatch::default(), RecordingReplySink::default());
        for version in 0..3 {
            add(&mut batch, &sink, 1, &vec![version; MAX_SHARED_BYTES / 2]);
        }
        batch.flush(&sink, false);
        let is_shared: Vec<bool> = sink.0.lock().unwrap().iter().map(|(_, body)| body.is_some()).collect();
        assert_eq!(is_shared, [true, true, false]);
    }
}
