//! The gate in front of the request pipeline. It holds back a request that exceeds a rate limit, and it performs
//! operator actions.
//!
//! A held request stays at the front of the input buffer, so the client feels ordinary backpressure. Pings behind it
//! are taken out of the buffer and answered, so that the client keeps its connection.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio::sync::oneshot;

use super::host::ConnectionPipelineHost;
use super::{ClientConnection, LENGTH_BYTES};
use crate::replica::pipeline::REQUEST_HEADER_BYTES;
use crate::server::context::actions::limits::{ConnectionIdentityRateLimits, RELOAD_INTERVAL_MS};
use crate::server::context::actions::{self, OperatorActionCaller, OperatorActionError};
use crate::wire::jute::{Decode, Encode};
use crate::wire::proto::{OperatorAction, OperatorActionResponse, xid};
use crate::wire::{ErrorCode, OpCode, Zxid, frame};

/// Offset of the record in a request frame.
const RECORD_OFFSET: usize = LENGTH_BYTES + REQUEST_HEADER_BYTES;

/// Holds back a connection's next request while it exceeds a rate limit, or while it runs as an operator action.
#[derive(Debug, Default)]
pub(super) struct NextRequestGate {
    limits: ConnectionIdentityRateLimits,
    /// Set while the first request in the input is held back. Gives the time until the gate must be checked again.
    recheck_after: Option<Duration>,
    /// The monotonic time at which the gate last answered a ping or let a request pass, in milliseconds.
    progress_ms: u64,
    /// The number of bytes at the start of the input that have already been searched for pings, and contain none.
    scanned_bytes: usize,
    /// Whether the input buffer contains a `closeSession`. If so, the requests ahead of it bypass the rate limit.
    has_close: bool,
    action: Option<Box<PendingOperatorRequest>>,
}

/// An [`OperatorAction`] in progress. Its request stays at the front of the input buffer until it is answered.
#[derive(Debug)]
struct PendingOperatorRequest {
    receiver: oneshot::Receiver<Result<String, OperatorActionError>>,
    result: Option<Result<String, OperatorActionError>>,
    lists_limits: bool,
}

impl NextRequestGate {
    /// Picks up changed limits. Call this before the iteration locks the tree.
    pub(super) fn begin_iteration(&mut self, host: &ConnectionPipelineHost) {
        self.recheck_after = None;
        self.limits.refresh(&host.context.actions.limits, &host.context.shared, host.now_ms, &host.ids);
    }

    pub(super) fn on_login(&mut self, host: &ConnectionPipelineHost) {
        self.limits.select(&host.context.actions.limits, &host.ids);
    }

    pub(super) fn is_holding(&self) -> bool {
        self.recheck_after.is_some()
    }

    /// Waits until the held request may be able to pass. Cancel safe.
    pub(super) async fn ready(&mut self) {
        match &mut self.action {
            Some(action) => action.finish().await,
            None => tokio::time::sleep(self.recheck_after.unwrap_or_default()).await,
        }
    }
}

impl PendingOperatorRequest {
    async fn finish(&mut self) {
        if self.result.is_none() {
            self.result = Some((&mut self.receiver).await.unwrap_or_else(|_| Err(OperatorActionError::stopping())));
        }
    }
}

impl ClientConnection {
    /// Returns whether the first request in the input, if there is one, may enter the pipeline now. Operator actions
    /// bypass it: this starts them, and answers them when they have finished. Before a required login, they enter the
    /// pipeline, which rejects them.
    pub(super) fn pass_gate(&mut self) -> bool {
        while let Some((op, length)) = first_request(&self.host.input) {
            let is_action = op == OpCode::OperatorAction.code() && self.has_required_auth();
            if !is_action && self.gate.limits.is_empty() && self.gate.scanned_bytes == 0 {
                break;
            }
            // An operator action is checked against the rate limit once, before it starts. It counts even if it is then
            // refused.
            let mut wait_ms = if self.gate.action.is_some() { None } else { self.limit_wait_ms(op) };
            if wait_ms.is_none() && is_action && !self.advance_action(length) {
                wait_ms = Some(RELOAD_INTERVAL_MS);
            }
            if let Some(wait_ms) = wait_ms {
                self.gate.recheck_after = Some(Duration::from_millis(wait_ms.min(RELOAD_INTERVAL_MS)));
                self.answer_pings();
                return false;
            }
            self.gate.progress_ms = self.host.now_ms;
            self.gate.scanned_bytes = self.gate.scanned_bytes.saturating_sub(length);
            if !is_action {
                break;
            }
        }
        true
    }

    /// Returns how long the rate limits hold back a request with opcode `op`, or `None` if it may pass.
    fn limit_wait_ms(&mut self, op: i32) -> Option<u64> {
        let is_exempt =
            [OpCode::Ping, OpCode::CloseSession, OpCode::Auth, OpCode::Sasl].map(OpCode::code).contains(&op);
        if is_exempt || self.gate.has_close {
            return None;
        }
        let now_ms = self.host.now_ms;
        let wait_ms = self.gate.limits.try_admit(now_ms).err()?;
        self.answer_pings();
        // Clients reconnect after two thirds of the session timeout without a reply, and there may be no ping to
        // answer: a client that keeps sending requests sends none, and a full input buffer leaves them unread. So let
        // the request pass after half of the timeout.
        let replied_ms = self.gate.progress_ms.max(self.host.handle.stats().last_response_ms);
        let due_ms = replied_ms + self.host.handle.timeout_ms.load(Ordering::Relaxed) / 2;
        (!self.gate.has_close && now_ms < due_ms).then(|| wait_ms.min(due_ms - now_ms))
    }

    /// Answers the pings that are in the input behind a waiting request, so that the client does not reconnect. Clients
    /// recognise the reply by its xid, not by its position.
    pub(super) fn answer_pings(&mut self) {
        let (pings, has_close) = extract_pings(&mut self.host.input, &mut self.gate.scanned_bytes);
        self.gate.has_close |= has_close;
        for _ in 0..pings {
            self.gate.progress_ms = self.host.now_ms;
            self.count_received(RECORD_OFFSET);
            self.reply_with_code(xid::PING, ErrorCode::Ok);
        }
    }

    /// Starts the operator action in the first `length` bytes of the input, once all earlier requests are answered.
    /// Returns true when the action has been answered and removed from the input.
    fn advance_action(&mut self, length: usize) -> bool {
        if self.gate.action.is_some() || self.pipeline.pending_count() > 0 {
            return self.answer_action();
        }
        let record = Bytes::copy_from_slice(self.host.input.get(RECORD_OFFSET..length).unwrap_or_default());
        let (lists_limits, receiver) = match OperatorAction::from_bytes(&record) {
            Ok(action) => {
                let (ids, ip, session) = (self.host.ids.to_vec(), self.host.handle.remote.ip(), self.host.session);
                let caller = OperatorActionCaller { ids, ip, session };
                (action == OperatorAction::ListRateLimits, actions::start(&self.host.context, caller, action))
            }
            Err(error) => {
                let (done, receiver) = oneshot::channel();
                let _ = done.send(Err(OperatorActionError::new(ErrorCode::MarshallingError, error.to_string())));
                (false, receiver)
            }
        };
        self.gate.action = Some(Box::new(PendingOperatorRequest { receiver, result: None, lists_limits }));
        false
    }

    /// Replies to the running action and removes its request from the input, if the action has finished.
    fn answer_action(&mut self) -> bool {
        let Some((_, length)) = first_request(&self.host.input) else { return false };
        let Some(action) = self.gate.action.take_if(|action| action.result.is_some()) else { return false };
        let mut response = OperatorActionResponse::default();
        match action.result {
            Some(Ok(_)) if action.lists_limits => response.limits = self.host.context.actions.limits.current(),
            Some(Ok(message)) => response.message = message,
            Some(Err(OperatorActionError { code, message })) => {
                (response.err, response.message) = (code.code(), message);
            }
            None => {}
        }
        let xid = self.host.input.split_to(length).split_off(LENGTH_BYTES).get_i32();
        self.count_received(length);
        // Zxid 0 leaves the client's last zxid unchanged, so it cannot skip watch events that are still queued.
        self.pipeline.reply(&mut self.host, xid, Zxid::ZERO, ErrorCode::Ok, |out| response.encode(out));
        true
    }

    /// Answers a running action before the connection closes. Moving the leader closes every client connection, and
    /// the operator should still get the outcome.
    pub(super) async fn finish_action(&mut self) {
        let Some(action) = &mut self.gate.action else { return };
        let limit = Duration::from_millis(self.host.handle.timeout_ms.load(Ordering::Relaxed));
        if Box::pin(tokio::time::timeout(limit, action.finish())).await.is_ok() {
            self.answer_action();
        }
    }

    fn count_received(&self, bytes: usize) {
        self.host.handle.stats().received += 1;
        self.host.context.metrics.packets_received.add(1);
        self.host.context.metrics.bytes_received.add(bytes as u64);
    }
}

/// Returns the opcode and the length of the first frame in `input`, if that frame is complete and has a header.
fn first_request(input: &[u8]) -> Option<(i32, usize)> {
    let frame = frame::split(input).next()?;
    Some((i32::from_be_bytes(*frame.get(..RECORD_OFFSET)?.last_chunk()?), frame.len()))
}

/// Removes the pings among the complete frames after the first `scanned` bytes, and advances `scanned`. Stops at a
/// `closeSession`. Returns the number of pings, and whether there is a `closeSession`.
fn extract_pings(input: &mut BytesMut, scanned: &mut usize) -> (usize, bool) {
    let (mut read, mut pings, mut has_close) = (*scanned, 0, false);
    while !has_close && let Some((op, length)) = input.get(read..).and_then(first_request) {
        has_close = op == OpCode::CloseSession.code();
        if op == OpCode::Ping.code() {
            pings += 1;
        } else {
            input.copy_within(read..read + length, *scanned);
            *scanned += length;
        }
        read += length;
    }
    if read > *scanned {
        let new_length = input.len() - (read - *scanned);
        input.copy_within(read.., *scanned);
        input.truncate(new_length);
    }
    (pings, has_close)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::proto::RequestHeader;

    fn frames(ops: &[OpCode]) -> BytesMut {
        ops.iter().flat_map(|op| frame::encode(&RequestHeader { xid: op.code(), op: op.code() })).collect()
    }

    #[test]
    fn pings_are_extracted_and_other_requests_keep_their_order() {
        use OpCode::{CloseSession, Exists, GetData, Ping};
        let (mut input, mut scanned) = (frames(&[GetData, Ping, Ping, Exists, Ping]), 0);
        let last_byte = input.split_off(input.len() - 1);
        assert_eq!(extract_pings(&mut input, &mut scanned), (2, false));
        input.extend_from_slice(&last_byte);
        input.extend_from_slice(&frames(&[CloseSession, Ping]));
        assert_eq!(extract_pings(&mut input, &mut scanned), (1, true));
        assert_eq!((input, scanned), (frames(&[GetData, Exists, CloseSession, Ping]), 3 * RECORD_OFFSET));
    }
}
