//! What the member has for a connection: events, and replies that take their requests out of the line. It never changes a byte of them.

use std::sync::atomic::Ordering;

use bytes::Buf;

use super::line::{Place, Waiting};
use super::{Connection, LENGTH};
use crate::replica::{Route, route};
use crate::server::connection_stats::{Answered, NOTHING, name_of};
use crate::server::registry::Outgoing;
use crate::server::throttle::Turn;
use crate::wire::{OpCode, Zxid, frame};

/// Where the zxid stands in a reply's frame, behind the length and the xid. The error code follows it.
const ZXID_AT: usize = LENGTH + 4;

impl Connection {
    /// Takes the events and replies that wait, as far as there is room for them.
    pub(super) fn absorb_waiting(&mut self) {
        while !self.is_full()
            && let Some(message) = self.handle.take()
        {
            self.absorb(message);
        }
    }

    pub(super) fn absorb(&mut self, message: Outgoing) {
        self.is_in_use = true;
        match message {
            Outgoing::Event(frame) => {
                self.out.extend_from_slice(&frame);
                self.tally.packets(1);
                self.handle.stats().sent += 1;
            }
            Outgoing::Reply { frames, close } => {
                self.out.extend_from_slice(&frames);
                if close {
                    // The session has ended.
                    self.handle.session.store(0, Ordering::Relaxed);
                    self.closing = true;
                }
                self.end_requests(&frames);
            }
            // A second answer to the connect request cannot be: the connection has its session.
            Outgoing::Connected(_) => self.closing = true,
        }
    }

    /// Takes the requests out of the line that these frames answer.
    fn end_requests(&mut self, frames: &[u8]) {
        let mut ended = Turn::default();
        for frame in frame::split(frames) {
            let Some(waiting) = self.line.pop_if(|place| matches!(place, Place::Member { .. })) else { return };
            self.count_answer(&waiting, frame);
            self.audit_answer(waiting.asked.as_deref(), frame);
            if let Place::Member { turn, .. } = waiting.place {
                ended.merge(turn);
            }
        }
    }

    fn count_answer(&mut self, waiting: &Waiting, frame: &[u8]) {
        let latency_ms = self.now_ms.saturating_sub(waiting.since_ms);
        self.tally.reply((frame.len() - LENGTH) as u64, waiting.op == Some(OpCode::Ping));
        let is_update = waiting.op.is_none_or(|op| op != OpCode::Sync && route(op.code()).0 != Route::Read);
        if is_update {
            self.tally.update(&self.context.metrics, latency_ms);
        } else {
            self.tally.read(&self.context.metrics, latency_ms);
        }
        let mut header = frame.get(ZXID_AT..).unwrap_or_default();
        let (zxid, failed) = (Zxid(header.try_get_i64().unwrap_or(-1)), header.try_get_i32() != Ok(0));
        let mut stats = self.handle.stats();
        stats.sent += 1;
        stats.answered(Answered {
            op: waiting.op.filter(|_| !is_update || !failed).map_or(NOTHING, name_of),
            xid: waiting.xid,
            zxid,
            since_ms: waiting.since_ms,
            now_ms: self.now_ms,
        });
    }
}
