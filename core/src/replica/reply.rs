//! The frames that clients are answered with.

use bytes::{Bytes, BytesMut};

use super::ConnId;
use super::shared::EventSink;
use crate::jute::{Encode, Put};
use crate::wire::proto::{ReplyHeader, WatcherEvent, xid};
use crate::wire::{ErrorCode, KeeperState, Zxid, frame};

/// Bytes of a reply that has nothing but a header.
const HEADER: usize = 20;

/// Replies are handed over when they have so many bytes together.
const TOGETHER: usize = 16 << 10;

/// Replies that follow each other for one connection. They reach it in one piece, for the price of one.
#[derive(Debug, Default)]
pub(super) struct Replies {
    conn: ConnId,
    frames: BytesMut,
}

impl Replies {
    /// Where the next reply to this connection is written.
    pub(super) fn to(&mut self, conn: ConnId, sink: &dyn EventSink) -> &mut BytesMut {
        if conn != self.conn || self.frames.len() >= TOGETHER {
            self.flush(sink, false);
            self.conn = conn;
        }
        &mut self.frames
    }

    /// Hands over what there is: before any event, and before the tree is unlocked. `close` ends the connection after it.
    pub(super) fn flush(&mut self, sink: &dyn EventSink, close: bool) {
        if !self.frames.is_empty() {
            sink.reply(self.conn, Bytes::copy_from_slice(&self.frames), close);
            self.frames.clear();
            // The room of a long reply is not kept.
            if self.frames.capacity() > 4 * TOGETHER {
                self.frames = BytesMut::new();
            }
        }
    }
}

/// The answer to a sync with this path, or why a request is refused.
pub(super) fn sync_reply(xid: i32, zxid: Zxid, answer: &Result<Option<String>, ErrorCode>) -> Bytes {
    match answer {
        Ok(path) => {
            let length = 4 + path.as_ref().map_or(0, String::len);
            reply(xid, zxid, ErrorCode::Ok.code(), length, |out| out.put_opt_str(path.as_deref()))
        }
        Err(code) => refusal(xid, zxid, *code),
    }
}

/// The answer to a request that is refused.
pub(super) fn refusal(xid: i32, zxid: Zxid, code: ErrorCode) -> Bytes {
    reply(xid, zxid, code.code(), 0, |_| {})
}

/// The answer to a session that ends without a transaction.
pub(super) fn close_reply(xid: i32, zxid: Zxid) -> Bytes {
    refusal(xid, zxid, ErrorCode::Ok)
}

/// The frame of a watch event; `zxid` is the transaction that caused it, as 3.9 and later send it.
pub(super) fn event_frame(zxid: Zxid, kind: i32, path: &str) -> Bytes {
    reply(xid::NOTIFICATION, zxid, 0, 12 + path.len(), |out| {
        WatcherEvent { kind, state: KeeperState::SyncConnected.code(), path: path.to_owned() }.encode(out);
    })
}

/// `length` is that of the body in bytes, as far as it is known: a buffer of the right length is all that has to be allocated.
fn reply(xid: i32, zxid: Zxid, err: i32, length: usize, body: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::with_capacity(HEADER + length);
    put_reply(&mut out, xid, zxid, err, body);
    out.freeze()
}

/// Appends the frame of a reply.
pub(super) fn put_reply(out: &mut BytesMut, xid: i32, zxid: Zxid, err: i32, body: impl FnOnce(&mut BytesMut)) {
    frame::put(out, |out| {
        ReplyHeader { xid, zxid, err }.encode(out);
        body(out);
    });
}
