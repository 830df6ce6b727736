//! Closing and detaching a session.
//!
//! ```text
//!  close() --- no server can hold a session ------------------------------------------------> Ended
//!     '------- send earlier calls, then closeSession, reconnecting if needed --- reply -----> Ended
//!                   '--- a round of hosts fails: fail the callers, retry in the background
//!                             '--- reply, or session timeout -------------------------------> Ended
//! ```

use bytes::{Bytes, BytesMut};

use super::request::{
    ApplicationWatchSink, CallResponder, ClientControlRequestKind, EmptyRecord, TimeSinceSessionStart, UnsentRequest,
};
use super::{ClientSessionStateMachine, ClientSideConnectionPhase, CreatedOrResumedSession};
use crate::client::SessionState;
use crate::client::error::ClientErrorCause;
use crate::client::error::unavailable::format_failures;
use crate::client::event::WatchedEventKind;
use crate::wire::{ErrorCode, OpCode};

/// State of a session that is being closed.
#[derive(Debug)]
pub(super) struct ClientSessionClosingState<T> {
    deadline: TimeSinceSessionStart,
    /// Callers waiting for the close. Emptied once a round of hosts has failed.
    responders: Vec<T>,
}

impl<T> ClientSessionClosingState<T> {
    /// Returns when to stop trying to close. By then the ensemble expires the session itself.
    pub(super) fn deadline(&self) -> TimeSinceSessionStart {
        self.deadline
    }
}

impl<T: CallResponder, W: ApplicationWatchSink> ClientSessionStateMachine<T, W> {
    pub(super) fn close(&mut self, now: TimeSinceSessionStart, responder: Option<T>) {
        if self.state.is_session_over() {
            return self.complete(responder, Ok(Bytes::new()));
        }
        if let Some(closing) = &mut self.closing {
            closing.responders.extend(responder);
            return;
        }
        if responder.is_none() && self.is_resume_pending() && !self.pending.has_queued_application_call() {
            // The client was dropped before it resumed the session. Leave the session open so that the application can
            // retry.
            return self.finish(SessionState::Closed, false);
        }
        self.closing = Some(ClientSessionClosingState {
            deadline: now + self.timeout,
            responders: responder.into_iter().collect(),
        });
        self.read_write_search = None;
        self.switch_deadline = None;
        self.outage = None;
        if !self.needs_close_request() && !self.is_handshaking() && !self.is_up() {
            // No server holds a session. With a handshake in progress one might, so that case waits for the response
            // and then closes.
            return self.finish(SessionState::Closed, true);
        }
        self.pending.enqueue(close_request());
        match self.connection_state {
            ClientSideConnectionPhase::Waiting { .. } => self.connect_next(now),
            // A single host gets a longer timeout once the session is closing.
            ClientSideConnectionPhase::Handshake { deadline, sent_at } => {
                let deadline = deadline.max(sent_at + self.handshake_timeout());
                self.connection_state = ClientSideConnectionPhase::Handshake { deadline, sent_at };
            }
            _ => {}
        }
    }

    /// Ends the client after the reply to `closeSession`. If the server refused the request, the `close` calls fail
    /// with its error code.
    pub(super) fn on_close_reply(&mut self, code: ErrorCode) {
        let is_refused = !matches!(code, ErrorCode::Ok | ErrorCode::SessionExpired);
        let refused = self.closing.take_if(|_| is_refused).map_or_default(|closing| closing.responders);
        self.finish(SessionState::Closed, true);
        for responder in refused {
            self.complete(Some(responder), Err(ClientErrorCause::Code { code, write: false }));
        }
    }

    /// Appends the queued requests and a `closeSession` to `out` if the session is connected. Returns whether it did.
    ///
    /// Used when the driver is dropped and cannot handle a reply. Nothing may be transmitted afterwards.
    pub(in crate::client) fn write_final_close(&mut self, now: TimeSinceSessionStart, out: &mut BytesMut) -> bool {
        let is_connected = matches!(self.connection_state, ClientSideConnectionPhase::Up { .. });
        if is_connected {
            // A pending move to another server holds back the queued requests, so cancel it.
            self.switch_deadline = None;
            let mut batch = BytesMut::new();
            while self.wants_to_transmit() {
                self.transmit(now, &mut batch);
                if batch.is_empty() {
                    break;
                }
                out.extend_from_slice(&batch);
                batch.clear();
            }
            self.pending.write(close_request(), now, out);
        }
        is_connected
    }

    /// Shuts down the client and leaves the session open for another client to resume. Fails if the session is closing
    /// or has ended.
    pub(super) fn detach(&mut self, responder: Option<T>) {
        let end = if self.closing.is_some() { SessionState::Closed } else { self.state };
        if end.is_session_over() {
            return self.complete(responder, Err(ClientErrorCause::from_final_state(end)));
        }
        self.finish(SessionState::Closed, true);
        self.complete(responder, Ok(Bytes::new()));
    }

    /// Reports the session as closed and fails the waiting callers, after a round of hosts has failed.
    ///
    /// The close request is still retried until the deadline, so that it reaches a server that is restarting.
    pub(super) fn close_in_background(&mut self) {
        if self.state.is_session_over() {
            return;
        }
        let Some(ClientSessionClosingState { deadline, .. }) = self.closing else { return };
        self.complete_all(SessionState::Closed, false);
        self.closing = Some(ClientSessionClosingState { deadline, responders: Vec::new() });
        self.pending.enqueue(close_request());
    }

    /// Returns whether the client is resuming a session and has not connected yet.
    fn is_resume_pending(&self) -> bool {
        self.origin == CreatedOrResumedSession::Resumed && self.connections == 0
    }

    /// Returns whether the ensemble may still hold the session. A session created on a read-only server exists only
    /// there and owns no znodes, so the client does not reconnect to close it.
    pub(super) fn needs_close_request(&self) -> bool {
        self.id != 0 && self.is_global
    }

    /// Enters a final state and disconnects. Pending `close` calls succeed if `confirmed`, which means that the
    /// ensemble is not left with a session to expire. Otherwise they fail with connection loss.
    pub(super) fn finish(&mut self, state: SessionState, confirmed: bool) {
        self.set_state(state);
        self.connection_state = ClientSideConnectionPhase::Ended;
        self.outage = None;
        self.outputs.push_back(super::SessionOutput::Disconnect);
        self.complete_all(state, confirmed);
    }

    /// Publishes a final state, completes every call and ends every watch.
    fn complete_all(&mut self, state: SessionState, confirmed: bool) {
        self.set_state(state);
        self.control.clear();
        let no_server = format_failures(&self.hosts.failures());
        let reason = Some(no_server).filter(|reason| !reason.is_empty()).map(Into::into);
        let responders = self.closing.take().map_or_default(|closing| closing.responders);
        let cause = ClientErrorCause::from_final_state(state);
        self.fail_outstanding(&cause);
        for request in self.pending.drain_queued() {
            self.complete(request.responder, Err(cause.clone()));
        }
        // Keep the credentials, because a server may require them for a close in the background.
        let auth_calls: Vec<_> = self.auths.iter_mut().flat_map(|auth| std::mem::take(&mut auth.responders)).collect();
        for responder in auth_calls {
            self.complete(Some(responder), Err(cause.clone()));
        }
        let kind = WatchedEventKind::from_final_state(state);
        for (path, watcher) in self.watches.drain() {
            self.notify(watcher, kind, &path);
        }
        for responder in responders {
            let lost = ClientErrorCause::ConnectionLoss { may_have_applied: false, reason: reason.clone() };
            self.complete(Some(responder), if confirmed { Ok(Bytes::new()) } else { Err(lost) });
        }
    }
}

/// Returns a `closeSession` request.
pub(super) fn close_request<T, W>() -> UnsentRequest<T, W> {
    UnsentRequest::new(OpCode::CloseSession, false, Some(ClientControlRequestKind::Close), &EmptyRecord)
}
