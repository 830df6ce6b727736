//! One client connection: frames in, replies and events out, in the protocol's order (protocol §2.15).
//!
//! Reads are served here, from the shared tree; everything else goes to the member. A read that follows a write of the
//! same connection waits in line until the write is answered. When another write comes behind it, which it must not see, it
//! goes to the member before that, and is answered between the two; where its reply may be long, both wait instead. While too
//! much is in flight no request is taken, and while the client does not take what it was sent nothing more is made for it;
//! but it is heard all the while, and keeps its session.

mod answers;
mod audited;
mod buffers;
mod credentials;
mod idle;
mod line;
mod login;
mod socket;
mod view;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Buf, Bytes, BytesMut};

use super::Context;
use super::connection_stats::{Answered, name_of};
use super::event::Event;
use super::metrics::Tally;
use super::registry::{Handle, Outgoing};
use super::socket::Socket;
use super::throttle::{Holding, Queue, Reserved, Verdict};
use crate::jute::{Decode, Encode, Packer};
use crate::replica::read::{self, Caller};
use crate::replica::{ConnId, Request, Route, route};
use crate::wire::proto::{ReplyHeader, RequestHeader};
use crate::wire::{ErrorCode, Id, OpCode, Zxid, frame};
use line::{Line, Place, Waiting};
use login::Login;
use socket::MOST_AHEAD;
use view::View;

/// Replies are written out before more are made when there is this much: a few short requests can ask for much data.
const MOST_OUT: usize = 256 * 1024;
/// Records that wait share so many bytes of memory at most.
const MOST_SHARED: usize = 4 * 1024;
/// A frame's length and a request's header, in bytes.
const LENGTH: usize = 4;
const HEADER: usize = 8;

/// A connection with an open session.
#[expect(clippy::struct_excessive_bools, reason = "each is independent of the others")]
pub(super) struct Connection {
    context: Arc<Context>,
    conn: ConnId,
    session: i64,
    handle: Arc<Handle>,
    ids: Arc<[Id]>,
    /// What they cost each request that goes to another member, in bytes.
    ids_bytes: usize,
    login: Login,
    line: Line,
    /// Where its writes wait for their turn.
    turns: Queue,
    input: BytesMut,
    /// The longest that the input's buffer has been, in bytes. What is kept of a request must not keep such a buffer.
    allocated: usize,
    /// Whether the client has sent its last. It is still served what it asked for before.
    has_ended: bool,
    /// What its line and its input hold of the server's memory.
    holding: Holding,
    /// For a large request of which only the beginning is here.
    large: Option<Reserved>,
    out: BytesMut,
    to_member: Vec<Request>,
    /// Where this turn's short records are kept that have to wait.
    bodies: Option<Packer>,
    tally: Tally,
    closing: bool,
    /// Whether this turn has looked at a whole subtree for a short answer: another such read is for the next one.
    has_walked: bool,
    /// Whether it has asked or was told anything since its last ping.
    is_in_use: bool,
    /// When this turn began: the clock is read once a turn, not once a request.
    now_ms: u64,
}

/// Who ended a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ended {
    /// The client, or the network, without a word.
    ByClient,
    /// This server, or a session that was closed.
    ByServer,
}

impl Connection {
    pub(super) fn new(context: Arc<Context>, conn: ConnId, session: i64, handle: Arc<Handle>, input: BytesMut) -> Self {
        let ids = handle.ids();
        let (out, to_member, tally) = (BytesMut::new(), Vec::new(), Tally::default());
        let (line, turns) = (Line::new(Arc::clone(&context.outstanding)), context.requests.queue());
        let (holding, allocated) = (context.registry.received.holding(), input.capacity());
        let (large, closing, has_ended, has_walked, now_ms) = (None, false, false, false, 0);
        Connection {
            context,
            conn,
            session,
            handle,
            ids,
            ids_bytes: 0,
            login: Login::default(),
            line,
            turns,
            input,
            allocated,
            has_ended,
            holding,
            large,
            out,
            to_member,
            bodies: None,
            tally,
            closing,
            has_walked,
            is_in_use: false,
            now_ms,
        }
    }

    /// Serves until the connection ends, or is [idle](Connection::is_idle) again.
    async fn work(&mut self, stream: &mut Socket, tell_gone: &impl Fn()) -> Option<Ended> {
        let handle = Arc::clone(&self.handle);
        // Whether the client takes nothing any more, and how much of what it had sent is read then: a long backlog that nobody waits for would keep
        // its place from others.
        let (mut is_gone, mut last_bytes) = (false, MOST_AHEAD);
        let (mut first, mut has_waited) = (None, false);
        loop {
            self.turn(first.take());
            if self.login.has_ticket() {
                Box::pin(self.check_ticket()).await;
                continue;
            }
            let unfinished = self.is_full();
            self.has_walked = false;
            if !is_gone {
                match self.write_out(stream).await {
                    Ok(()) => {}
                    Err(Ended::ByClient) => {
                        is_gone = true;
                        tell_gone();
                    }
                    Err(Ended::ByServer) => return Some(Ended::ByServer),
                }
            }
            if is_gone {
                self.out.clear();
                handle.writing.store(false, Ordering::Relaxed);
            }
            if self.closing {
                return Some(Ended::ByServer);
            }
            if unfinished {
                // Others may have waited for the tree, or for this thread.
                tokio::task::yield_now().await;
                continue;
            }
            if self.has_ended && self.line.is_empty() {
                return Some(Ended::ByClient);
            }
            let paused = self.is_paused();
            handle.reading.store(!paused, Ordering::Relaxed);
            self.context.registry.set_deaf(&handle, paused && !self.has_ended && !self.listens());
            if std::mem::replace(&mut has_waited, true) && !is_gone && self.is_idle() {
                return None;
            }
            tokio::select! {
                biased;
                () = handle.closed() => {
                    self.part(stream);
                    return Some(Ended::ByServer);
                }
                message = handle.taken() => first = Some(message),
                () = self.turns.ready(), if self.turns.is_waiting() => {}
                ready = stream.readable(), if self.listens() || !(paused || self.has_ended) => {
                    let before = self.input.len();
                    if ready.is_err() || !self.fill(stream) {
                        self.has_ended = true;
                    }
                    if is_gone {
                        last_bytes = last_bytes.saturating_sub(self.input.len() - before);
                        self.has_ended |= last_bytes == 0;
                    }
                }
            }
        }
    }

    /// What was answered before the connection was closed is still sent, as far as the client takes it at once: who is asked to become
    /// another kind of member, or to hand over, answers that and closes its connections in one turn.
    fn part(&mut self, stream: &mut Socket) {
        self.absorb_waiting();
        // What it does not take is lost, as anything in flight is.
        let _ = stream.try_write(&self.out);
    }

    /// One turn: the events and replies that wait, `first` before those in the queue, then the reads in line, then the
    /// requests that are here.
    fn turn(&mut self, first: Option<Outgoing>) {
        if first.is_none() && self.input.len() < LENGTH && self.handle.is_idle() && self.line.is_empty() {
            return;
        }
        self.now_ms = self.context.clock.monotonic_ms();
        buffers::borrow(&mut self.out);
        if let Some(message) = first {
            self.absorb(message);
        }
        self.absorb_waiting();
        let shared = Arc::clone(&self.context.shared);
        let mut view = View::new(&shared);
        self.serve_line(&mut view);
        self.take_requests(&mut view);
        drop(view);
        self.bodies = None;
        if self.input.is_empty() {
            buffers::give_back(&mut self.input);
            self.allocated = 0;
        }
        self.forward();
        self.tally.flush(&self.context.metrics);
        self.handle.in_line.store(self.line.len(), Ordering::Relaxed);
        self.handle.in_line_bytes.store(self.line.bytes(), Ordering::Relaxed);
        self.handle.input_bytes.store(self.input.len(), Ordering::Relaxed);
        self.holding.set(self.line.bytes() + self.input.len());
    }

    /// Makes ready to read, and says whether there is room for a reply. What was queued before the tree was locked is taken before anything is
    /// read from it: no event of a change can be left behind a reply that shows the change.
    fn catch_up(&mut self, view: &mut View<'_>) -> bool {
        if !view.is_current {
            view.tree();
            self.absorb_waiting();
            view.is_current = self.handle.is_idle() && !self.handle.has_gap.load(Ordering::Relaxed);
        }
        view.is_current && !self.is_full()
    }

    /// Takes whole requests from the input while there is room for them.
    fn take_requests(&mut self, view: &mut View<'_>) {
        let (mut requests, mut bytes) = (0, 0);
        while !self.closing && !self.is_full() && !self.is_paused() && self.reserve_large() {
            match frame::take(&mut self.input, self.context.config.jute_maxbuffer) {
                Ok(Some(frame)) => {
                    requests += 1;
                    bytes += (LENGTH + frame.len()) as u64;
                    self.request(view, frame);
                }
                Ok(None) => break,
                Err(error) => {
                    tracing::warn!(remote = %self.handle.remote, %error, "closing a connection that sent a bad frame");
                    self.closing = true;
                }
            }
        }
        if requests > 0 {
            self.handle.stats().received += requests;
            self.context.metrics.packets_received.add(requests);
            self.context.metrics.bytes_received.add(bytes);
        }
    }

    /// Reserves the bytes of the next request as soon as its length is here; false when there is no room.
    fn reserve_large(&mut self) -> bool {
        let Some(length) = self.input.first_chunk::<LENGTH>() else { return true };
        let length = u32::from_be_bytes(*length) as usize;
        if length > self.context.config.jute_maxbuffer || !self.context.large.is_large(length) || self.large.is_some() {
            return true;
        }
        self.large = self.context.large.reserve(length);
        if self.large.is_none() {
            self.context.metrics.large_requests_rejected.add(1);
            tracing::warn!(
                remote = %self.handle.remote,
                bytes = length,
                limit = self.context.config.throttle.large_max_bytes,
                "closing a connection: large requests hold largeRequestMaxBytes already"
            );
            self.closing = true;
        }
        !self.closing
    }

    /// Serves what stands at the head of the line and is not the member's: nothing of this connection is before it.
    fn serve_line(&mut self, view: &mut View<'_>) {
        self.serve_here(view);
        // A write that was refused is served like a read, and another may stand behind it.
        while !self.closing && self.release_held(view) {
            self.serve_here(view);
        }
    }

    fn serve_here(&mut self, view: &mut View<'_>) {
        while !self.closing
            && self.line.is_served_here()
            && self.catch_up(view)
            && let Some(waiting) = self.line.pop_if(|place| !matches!(place, Place::Member { .. } | Place::Held))
        {
            match (&waiting.place, waiting.op) {
                (Place::Read, Some(op)) => self.read(view, waiting.xid, op, &waiting.body, waiting.since_ms),
                (Place::Throttled, _) => {
                    self.audit_refusal(waiting.asked.as_deref(), ErrorCode::ThrottledOp);
                    self.answer_header(waiting.xid, view.tree().last_zxid(), ErrorCode::ThrottledOp);
                }
                _ => self.refuse_unknown(waiting.xid),
            }
        }
    }

    /// Sends the writes in line to the member, and with them the reads that stand before them, as far as there are turns for writes and room
    /// for replies to reads. True when a write was refused, and is to be served here.
    fn release_held(&mut self, view: &mut View<'_>) -> bool {
        while let Some(&Waiting { op: Some(op), since_ms, bytes, ref place, ref body, .. }) = self.line.next() {
            let place = match place {
                Place::Held => self.turn_for(op, since_ms, bytes),
                Place::Read => self.room_for(view, op, body),
                _ => None,
            };
            let Some(place) = place else { return false };
            let is_refused = matches!(place, Place::Throttled);
            let Some(waiting) = self.line.put_next(place) else { return false };
            if is_refused {
                return true;
            }
            let (conn, session, ids) = (self.conn, self.session, Arc::clone(&self.ids));
            let (xid, body) = (waiting.xid, std::mem::take(&mut waiting.body));
            self.to_member.push(Request { conn, session, ids, xid, op, body });
        }
        false
    }

    /// Where a read goes that has a write behind it, if it need not wait here.
    fn room_for(&self, view: &mut View<'_>, op: OpCode, body: &Bytes) -> Option<Place> {
        if self.handle.is_crowded() {
            return None;
        }
        self.line.room_for(read::expected_bytes(view.tree(), op, body)?)
    }

    /// Where a write goes that nothing in line has to be served before, if its turn has come.
    fn turn_for(&mut self, op: OpCode, since_ms: u64, bytes: usize) -> Option<Place> {
        let metrics = &self.context.metrics;
        let waited_for_others = self.turns.is_waiting();
        let Some(turn) = self.turns.try_take(bytes) else {
            metrics.throttle_waits.add(u64::from(!waited_for_others));
            return None;
        };
        let (waited_ms, timeout_ms) =
            (self.now_ms.saturating_sub(since_ms), self.handle.timeout_ms.load(Ordering::Relaxed));
        metrics.throttle_time.add(waited_ms);
        match self.context.requests.judge(waited_ms, timeout_ms, op != OpCode::CloseSession) {
            Verdict::Execute => {}
            Verdict::Stale => metrics.stale_requests.add(1),
            Verdict::DropStale => {
                metrics.stale_requests.add(1);
                metrics.stale_requests_dropped.add(1);
                tracing::warn!(remote = %self.handle.remote, waited_ms, "closing a connection whose request is stale");
                self.closing = true;
                return None;
            }
            Verdict::Refuse => {
                metrics.throttled_ops.add(1);
                return Some(Place::Throttled);
            }
        }
        Some(Place::Member { turn, expected: 0 })
    }

    fn is_full(&self) -> bool {
        self.out.len() >= MOST_OUT || self.has_walked
    }

    fn forward(&mut self) {
        if self.to_member.is_empty() {
            return;
        }
        let requests = std::mem::take(&mut self.to_member);
        let metrics = &self.context.metrics;
        metrics.member_requests.add(requests.len() as u64);
        metrics.member_queue.fetch_add(requests.len(), Ordering::Relaxed);
        if self.context.events.deliver(Event::Requests { requests, sent_ms: self.now_ms }).is_err() {
            self.closing = true;
        }
    }

    /// Whether no request is taken from it now. Who has none in work may always have one.
    fn is_paused(&self) -> bool {
        let limit = self.context.config.global_outstanding_limit as usize;
        let is_much =
            || self.context.outstanding.load(Ordering::Relaxed) > limit || self.context.registry.received.is_over();
        self.login.has_ticket() || self.line.is_full() || (!self.line.is_empty() && is_much())
    }

    fn request(&mut self, view: &mut View<'_>, frame: Bytes) {
        let large = self.large.take();
        let Ok(RequestHeader { xid, op }) = RequestHeader::from_bytes(&frame) else {
            tracing::warn!(remote = %self.handle.remote, bytes = frame.len(), "closing a connection that sent no header");
            self.closing = true;
            return;
        };
        let (length, mut body) = (frame.len(), frame);
        body.advance(HEADER);
        let (route, known) = route(op);
        self.is_in_use = known != Some(OpCode::Ping);
        let place = match (route, known) {
            (Route::Auth, Some(OpCode::Sasl)) => return self.sasl(xid, &body),
            (Route::Auth, _) => return self.authenticate(xid, &body),
            _ if !self.context.auth.admits(&self.ids) => return self.turn_away(xid),
            (Route::Read, Some(op)) if self.line.is_empty() && self.catch_up(view) => {
                return self.read(view, xid, op, &body, self.now_ms);
            }
            (Route::Read, Some(_)) => Place::Read,
            (Route::Member, Some(_)) => Place::Held,
            _ => {
                tracing::warn!(remote = %self.handle.remote, op, ?known, "closing a connection that asked for what clients cannot");
                if self.line.is_empty() {
                    return self.refuse_unknown(xid);
                }
                Place::Unknown
            }
        };
        // A small part of a large buffer would keep all of it.
        let asked = if matches!(place, Place::Held) { self.audited(known, &body) } else { None };
        let body = if length < self.allocated / 2 { self.keep(&body) } else { body };
        let (since_ms, bytes) = (self.now_ms, length + self.ids_bytes);
        self.line.push(Waiting { xid, op: known, body, since_ms, bytes, asked, _large: large, place });
        if self.release_held(view) {
            self.serve_line(view);
        }
    }

    /// Copies a record into memory that it shares with others of this turn alone, if many come.
    fn keep(&mut self, body: &Bytes) -> Bytes {
        let to_come = body.len() + self.input.len();
        let bodies = self.bodies.get_or_insert_with(|| Packer::new(to_come.min(MOST_SHARED)));
        bodies.pack(body.len(), |out| out.extend_from_slice(body))
    }

    fn refuse_unknown(&mut self, xid: i32) {
        self.answer_header(xid, Zxid(-1), ErrorCode::Unimplemented);
        self.closing = true;
    }

    fn answer_header(&mut self, xid: i32, zxid: Zxid, code: ErrorCode) {
        self.reply(&ReplyHeader { xid, zxid, err: code.code() }, |_| {});
    }

    fn read(&mut self, view: &mut View<'_>, xid: i32, op: OpCode, body: &Bytes, since_ms: u64) {
        let tree = view.tree();
        let caller = Caller { conn: self.conn, session: self.session, ids: &self.ids, auth: &self.context.auth };
        let start = self.out.len();
        if !read::serve(&self.context.shared, tree, caller, xid, op, body, &mut self.out) {
            self.closing = true;
            return;
        }
        self.has_walked |= matches!(op, OpCode::GetAllChildrenNumber | OpCode::GetEphemerals);
        // Watches that are set again have events before their reply.
        let (mut packets, mut bytes) = (0, 0);
        for frame in frame::split(self.out.get(start..).unwrap_or_default()) {
            (packets, bytes) = (packets + 1, (frame.len() - LENGTH) as u64);
        }
        self.tally.packets(packets - 1);
        self.tally.reply(bytes, op == OpCode::Ping);
        self.tally.read(&self.context.metrics, self.now_ms.saturating_sub(since_ms));
        let mut stats = self.handle.stats();
        stats.sent += packets;
        stats.answered(Answered { op: name_of(op), xid, zxid: tree.last_zxid(), since_ms, now_ms: self.now_ms });
    }

    /// Answers with a header and what `body` appends.
    fn reply(&mut self, header: &ReplyHeader, body: impl FnOnce(&mut BytesMut)) {
        frame::put(&mut self.out, |out| {
            header.encode(out);
            body(out);
        });
        self.tally.packets(1);
        self.handle.stats().sent += 1;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.audit_unanswered();
        // Nobody waits for these any more, and their turn has not come: they are never executed.
        if self.turns.is_waiting() {
            let stale = self.line.held() as u64;
            self.context.metrics.stale_requests.add(stale);
            self.context.metrics.stale_requests_dropped.add(stale);
        }
    }
}

/// Takes the first four bytes of a new connection, if they are a four-letter word's.
pub(super) fn take_word(input: &mut BytesMut) -> Option<[u8; 4]> {
    let word = *input.first_chunk::<4>()?;
    if !word.iter().all(u8::is_ascii_lowercase) {
        return None;
    }
    input.advance(4);
    Some(word)
}

#[cfg(test)]
mod tests;
