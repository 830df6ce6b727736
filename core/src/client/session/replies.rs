//! Handling of incoming frames: the connect response, replies and watch notifications.

use bytes::{Bytes, BytesMut};

use super::pending::OutstandingRequest;
use super::request::{
    ApplicationWatchSink, CallResponder, ClientControlRequestKind, RawCallResult, TimeSinceSessionStart, WatchKind,
};
use super::watch_table::WatchRegistrationOutcome;
use super::{ClientSessionStateMachine, ClientSideConnectionPhase};
use crate::client::error::ClientErrorCause;
use crate::client::event::WatchedEventKind;
use crate::client::{ConnectFailure, SessionState};
use crate::wire::jute::{Decode, DecodeError, JuteReader};
use crate::wire::proto::{ConnectResponse, MultiResponse, MultiResult, ReplyHeader, WatcherEvent, xid};
use crate::wire::{ErrorCode, Zxid, frame};

/// Maximum size of a frame from a server. `jute.maxbuffer` does not limit replies, and a znode may have millions of
/// children.
const MAX_REPLY_BYTES: usize = 256 * 1024 * 1024;

/// Size at which deferred events are delivered without waiting for the `setWatches` reply.
///
/// The events that one request triggers take about 1 MiB at most. Only ZooKeeper before 3.9 can reach the limit,
/// because its ordinary events have no zxid either. Disconnecting instead could repeat on every connection.
const MAX_DEFERRED_EVENT_BYTES: usize = 4 * 1024 * 1024;

impl<T: CallResponder, W: ApplicationWatchSink> ClientSessionStateMachine<T, W> {
    /// Processes all complete frames in `input` and leaves any partial frame there.
    pub(in crate::client) fn on_data(&mut self, now: TimeSinceSessionStart, input: &mut BytesMut) {
        if let ClientSideConnectionPhase::Up { last_received, .. } = &mut self.connection_state {
            *last_received = now;
        }
        if matches!(self.connection_state, ClientSideConnectionPhase::Handshake { .. }) && frame::is_tls(input) {
            self.record_failure(ConnectFailure::TlsRequired);
            return self.drop_connection(now, "the server expects TLS");
        }
        while matches!(
            self.connection_state,
            ClientSideConnectionPhase::Handshake { .. }
                | ClientSideConnectionPhase::Login { .. }
                | ClientSideConnectionPhase::Up { .. }
        ) {
            match frame::take(input, MAX_REPLY_BYTES) {
                Ok(None) => return,
                Ok(Some(frame)) => {
                    if let Err(error) = self.on_frame(now, &frame) {
                        self.drop_malformed_connection(now, &format!("malformed frame: {error}"));
                    }
                }
                Err(error) => self.drop_malformed_connection(now, &error.to_string()),
            }
            self.switch_if_drained(now);
        }
    }

    fn drop_malformed_connection(&mut self, now: TimeSinceSessionStart, reason: &str) {
        if self.is_handshaking() {
            self.record_failure(ConnectFailure::InvalidResponse);
        }
        self.drop_connection(now, reason);
    }

    fn on_frame(&mut self, now: TimeSinceSessionStart, frame: &Bytes) -> Result<(), DecodeError> {
        let mut reader = JuteReader::new(frame);
        if let ClientSideConnectionPhase::Handshake { sent_at, .. } = self.connection_state {
            let response = ConnectResponse::decode(&mut reader)?;
            self.on_connect_response(now, sent_at, &response);
            return Ok(());
        }
        if matches!(self.connection_state, ClientSideConnectionPhase::Login { .. }) {
            return self.on_token(now, &mut reader);
        }
        let header = ReplyHeader::decode(&mut reader)?;
        match header.xid {
            xid::NOTIFICATION => self.on_event(header.zxid, &WatcherEvent::decode(&mut reader)?),
            xid::PING => {
                let sent_at = self.pending_control.pings.pop_front();
                if sent_at != Some(self.established_at) {
                    self.reset_backoff();
                }
                self.acknowledge(sent_at, header.err);
            }
            xid::AUTH => self.on_auth(header.err),
            xid::SET_WATCHES => self.on_set_watches_reply(now, &header),
            xid => match self.pending.take_matching(xid) {
                Some(request) => {
                    self.reset_backoff();
                    self.advance_last_zxid(header.zxid);
                    request.responder.iter().for_each(|responder| responder.replied(header.zxid));
                    let record = reader.rest();
                    if !reports_expiry(ErrorCode::from_i32(header.err), request.write, &record) {
                        self.acknowledge(Some(request.sent_at), header.err);
                    }
                    self.on_reply(now, request, header.err, record);
                }
                None => self.on_out_of_order_reply(now, &header),
            },
        }
        Ok(())
    }

    fn on_out_of_order_reply(&mut self, now: TimeSinceSessionStart, header: &ReplyHeader) {
        // ZooKeeper rejects an unknown operation ahead of earlier replies, and then closes the connection. The caller
        // needs that error, because it would retry after a connection loss.
        if header.err == ErrorCode::Unimplemented.code()
            && let Some(request) = self.pending.take_out_of_order(header.xid)
        {
            self.on_reply(now, request, header.err, Bytes::new());
        }
        // A reply to `closeSession` ends the session.
        if !self.is_ended() {
            self.drop_connection(now, &format!("reply with xid {} is out of order", header.xid));
        }
    }

    fn on_reply(&mut self, now: TimeSinceSessionStart, request: OutstandingRequest<T, W>, err: i32, record: Bytes) {
        let code = ErrorCode::from_i32(err);
        if let Some(watch) = request.watch {
            let outcome = match code {
                ErrorCode::Ok => WatchRegistrationOutcome::Set,
                // `exists` is the only read that sets a watch on a missing znode.
                ErrorCode::NoNode if watch.id.kind == WatchKind::Exist => WatchRegistrationOutcome::SetOnMissing,
                _ => WatchRegistrationOutcome::NotSet,
            };
            let removal = self.watches.resolve_pending(watch, outcome);
            self.remove_from_server(removal);
        }
        match request.special {
            Some(ClientControlRequestKind::Close) => return self.on_close_reply(code),
            // An error is harmless here: the server does not have the watch, or does not support `removeWatches`.
            Some(ClientControlRequestKind::RemoveWatch) if err != 0 => {
                tracing::debug!(%code, "watch not removed from the server");
            }
            _ => {}
        }
        if self.closing.is_none() && reports_expiry(code, request.write, &record) {
            // End the session before failing the call, so that the next session exists when the caller retries.
            self.expire(now);
            return self.complete(request.responder, Err(ClientErrorCause::SessionExpired));
        }
        let result: RawCallResult = match code {
            ErrorCode::Ok => Ok(record),
            code => Err(ClientErrorCause::Code { code, write: request.write }),
        };
        self.complete(request.responder, result);
    }

    fn on_event(&mut self, zxid: Zxid, event: &WatcherEvent) {
        // Do not advance `last_zxid` for a notification. Other events of the same transaction may still be in flight,
        // and a reconnect must be able to request them.
        self.last_event_zxid = self.last_event_zxid.max(zxid);
        let Some(kind) = WatchedEventKind::from_wire(event.kind) else {
            tracing::debug!(kind = event.kind, path = event.path, "ignoring notification of unknown type");
            return;
        };
        // An event that `setWatches` triggers has the zxid -1. Until the reply supplies a zxid, the client could move
        // to a server that lacks the change. Later events are deferred too, to keep their order.
        let control = &mut self.pending_control;
        if (zxid < Zxid::ZERO && !control.rewatches.is_empty()) || !control.deferred_events.is_empty() {
            control.deferred_events.push((kind, event.path.clone()));
            control.deferred_event_bytes += size_of::<(WatchedEventKind, String)>() + event.path.len();
            if control.deferred_event_bytes >= MAX_DEFERRED_EVENT_BYTES {
                self.deliver_deferred_events(zxid);
            }
        } else {
            self.fire_watches(kind, &event.path);
        }
    }

    /// Delivers the deferred events in order, as if each of them had this zxid.
    fn deliver_deferred_events(&mut self, zxid: Zxid) {
        self.pending_control.deferred_event_bytes = 0;
        for (kind, path) in std::mem::take(&mut self.pending_control.deferred_events) {
            self.last_event_zxid = self.last_event_zxid.max(zxid);
            self.fire_watches(kind, &path);
        }
    }

    fn fire_watches(&mut self, kind: WatchedEventKind, path: &str) {
        // Skip persistent watches while a `setWatches` reply is outstanding. The server may have restored a one-shot
        // watch on this path, but not yet the persistent one, which would then get this event and miss the next.
        // Nothing is lost: the application reads the znodes again on `Resynced`, and the server answers these reads
        // after the last `setWatches`.
        let include_persistent = self.pending_control.rewatches.is_empty();
        for watcher in self.watches.fire(kind, path, include_persistent) {
            self.notify(watcher, kind, path);
        }
    }

    /// Handles a `setWatches` reply. On an error, disconnects, because the watches would never fire on this server.
    fn on_set_watches_reply(&mut self, now: TimeSinceSessionStart, header: &ReplyHeader) {
        if header.err != 0 {
            let code = ErrorCode::from_i32(header.err);
            tracing::warn!(%code, "server failed to restore watches; reconnecting");
            return self.drop_connection(now, &format!("server failed to restore watches: {code}"));
        }
        self.deliver_deferred_events(header.zxid);
        let sent_at = self.pending_control.rewatches.pop_front();
        self.acknowledge(sent_at, header.err);
        self.advance_last_zxid(header.zxid);
    }

    /// Handles an auth reply. Servers answer auth requests immediately, in order among themselves but ahead of other
    /// requests. The reply does not show that the session was renewed.
    fn on_auth(&mut self, err: i32) {
        if err != 0 {
            return self.finish(SessionState::AuthFailed, false);
        }
        if let Some(index) = self.pending_control.auths.pop_front() {
            let responders = self.auths.get_mut(index).map(|auth| std::mem::take(&mut auth.responders));
            for responder in responders.unwrap_or_default() {
                self.complete(Some(responder), Ok(Bytes::new()));
            }
        }
    }

    /// Records a reply with the error code `err` to a request sent at `sent_at`. Extends `valid_until` if the reply
    /// proves that the session is alive.
    fn acknowledge(&mut self, sent_at: Option<TimeSinceSessionStart>, err: i32) {
        let is_refused = matches!(
            ErrorCode::from_i32(err),
            ErrorCode::SessionClosedRequireSaslAuth | ErrorCode::SessionMoved | ErrorCode::SessionExpired
        );
        if self.can_extend_validity() && !is_refused {
            self.valid_until = self.valid_until.max(sent_at.map(|sent_at| sent_at + self.timeout));
        }
    }

    /// Advances `last_zxid` to a reply's zxid. Values of 0 and below have no effect.
    ///
    /// Does nothing until all watches are restored: earlier changes may not have been reported yet, and the next
    /// connection must still request them.
    fn advance_last_zxid(&mut self, zxid: Zxid) {
        if self.pending_control.rewatches.is_empty() {
            self.last_zxid = self.last_zxid.max(zxid);
        }
    }
}

/// Returns whether a reply says that the session has expired. A server sends such replies until it closes the
/// connection. For a multi, Apache ZooKeeper puts the code in the result of an operation instead of the header.
fn reports_expiry(code: ErrorCode, is_write: bool, record: &Bytes) -> bool {
    let is_expiry = |result: &MultiResult| matches!(result, MultiResult::Error { err } if ErrorCode::from_i32(*err) == ErrorCode::SessionExpired);
    // The reply to a failed multi starts with the opcode −1.
    let may_be_failed_multi = is_write && record.starts_with(&(-1_i32).to_be_bytes());
    code == ErrorCode::SessionExpired
        || may_be_failed_multi
            && MultiResponse::from_bytes(record).is_ok_and(|multi| multi.results.iter().any(is_expiry))
}
