//! Lets only the identity that opened a session resume it, where authentication is required.
//!
//! A client authenticates only after it has a connect response. It therefore gets a provisional response, and the
//! replica sees the connect request only once the client has proved its identity. Until then the session, its timeout
//! and its current connection are unaffected, and the handle's session id is 0.

use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};

use super::socket::{MAX_READ_AHEAD_BYTES, READ_CHUNK_BYTES, peek};
use super::{ClientConnection, ConnectionCloseInitiator, MAX_UNAUTHENTICATED_FRAME_BYTES};
use crate::replica::pipeline::REQUEST_HEADER_BYTES;
use crate::replica::session_identity::HashedSessionIdentity;
use crate::replica::{ReplicaClientRequest, accept_response, is_client_ahead};
use crate::security::tls::ClientAuth;
use crate::server::ServerContext;
use crate::server::context::registry::ConnectionOutboxMessage;
use crate::server::context::socket::AcceptedClientSocket;
use crate::server::mailbox::EventLoopInput;
use crate::wire::jute::Decode;
use crate::wire::proto::{ConnectRequest, ConnectResponse, RequestHeader};
use crate::wire::{ErrorCode, Id, OpCode, frame};

/// The initial and maximum interval between checks of whether this member has applied all committed transactions.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(1);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The next step for a connect request.
pub(crate) enum SessionResumeAuthDecision {
    /// Pass the request to the replica.
    Proceed,
    /// Send this provisional response, then call [`ClientConnection::establish`] with the request.
    AwaitLogin(ConnectResponse),
    /// Close the connection. Reporting an expiry would be wrong, because the session's ephemeral znodes still exist.
    Refuse,
}

/// How a connection's identities relate to the identity of a session.
#[derive(PartialEq, Eq)]
enum SessionOwnerAuthResult {
    Proved,
    /// A later login may still prove the identity.
    Undecided,
    Different,
}

/// If the identity record of the requested session may be missing only because this member lags, waits until the member
/// has applied all committed transactions. Fails if the member stops serving, at the latest after `syncLimit`.
pub(in crate::server::frontend) async fn catch_up_for_resume(
    context: &ServerContext,
    request: &ConnectRequest,
) -> Result<(), ConnectionCloseInitiator> {
    if !may_lack_record(context, request) {
        return Ok(());
    }
    let asked_ms = context.clock.monotonic_ms();
    // `Probe` asks the leader whether this member has caught up, and counts only if it is sent after `asked_ms`. The
    // clock has a resolution of one millisecond, so let it advance first.
    tokio::time::sleep(MIN_POLL_INTERVAL).await;
    context.events.send(EventLoopInput::Probe).map_err(|_| ConnectionCloseInitiator::Server)?;
    let mut interval = MIN_POLL_INTERVAL;
    while !context.shared.has_caught_up_to(asked_ms) {
        if matches!(context.mode(), None | Some("read-only")) {
            return Err(ConnectionCloseInitiator::Server);
        }
        tokio::time::sleep(interval).await;
        interval = (interval * 2).min(MAX_POLL_INTERVAL);
    }
    Ok(())
}

/// Returns whether this member may be too far behind the leader to know the owner's identity, or the current password,
/// of the session that `request` resumes. Always false unless sessions are bound to identities.
fn may_lack_record(context: &ServerContext, request: &ConnectRequest) -> bool {
    let (session, config) = (request.session_id, &context.config);
    if session == 0 || !config.bind_session_identity || matches!(context.mode(), Some("standalone" | "read-only")) {
        return false;
    }
    if HashedSessionIdentity::recorded(&context.shared, session).is_some() {
        return !context.shared.accepts_password(request);
    }
    requires_identity(context)
}

/// Returns whether clients must authenticate, or present a certificate on the TLS port.
fn requires_identity(context: &ServerContext) -> bool {
    !context.auth.enforced_schemes.is_empty()
        || (context.tls.is_some() && context.config.tls.clients.client_auth == ClientAuth::Need)
}

/// Returns whether a client that is resuming its session has closed the connection. Appends the requests ahead of the
/// EOF to `input`, up to the read-ahead limit.
///
/// Such a client may have resumed its session elsewhere. The writes that it sent on this connection must not run,
/// because they would take effect after its later ones.
pub(in crate::server::frontend) async fn has_hung_up(stream: &mut AcceptedClientSocket, input: &mut BytesMut) -> bool {
    let would_block = |error: std::io::Error| error.kind() == ErrorKind::WouldBlock;
    while input.len() < MAX_READ_AHEAD_BYTES && !peek(stream).is_err_and(would_block) {
        input.reserve(READ_CHUNK_BYTES);
        let read = stream.readable().await.and_then(|()| stream.try_read_buf(input));
        if read.map_or_else(|error| !would_block(error), |bytes| bytes == 0) {
            return true;
        }
    }
    false
}

/// Fails if a client that is resuming its session has hung up, or has sent the requests in `input` and may have given
/// up on them because it has had no reply since `since_ms`. The latter covers an EOF that [`has_hung_up`] cannot see
/// yet.
pub(in crate::server::frontend) async fn check_client_is_waiting(
    context: &ServerContext,
    stream: &mut AcceptedClientSocket,
    input: &mut BytesMut,
    since_ms: u64,
    timeout_ms: u64,
) -> Result<(), ConnectionCloseInitiator> {
    if has_hung_up(stream, input).await {
        return Err(ConnectionCloseInitiator::Client);
    }
    let waited_ms = context.clock.monotonic_ms() - since_ms;
    // Clients reconnect after two thirds of the session timeout, and sometimes after one third. Use the shorter time if
    // the input is too long to read to its end.
    let thirds = if input.len() < MAX_READ_AHEAD_BYTES { 2 } else { 1 };
    if !input.is_empty() && waited_ms >= timeout_ms * thirds / 3 {
        tracing::info!(waited_ms, timeout_ms, "resuming a session took too long; closing connection");
        return Err(ConnectionCloseInitiator::Server);
    }
    Ok(())
}

/// Decides how to handle the connect request of a client that has the identities `ids` so far. May clear or replace the
/// password in `request`.
pub(crate) fn check_resume(
    context: &ServerContext,
    request: &mut ConnectRequest,
    ids: &[Id],
) -> SessionResumeAuthDecision {
    let (session, config) = (request.session_id, &context.config);
    // The next two cases need no identity check. The replica opens a new session, and it rejects an ended session or a
    // wrong password without side effects.
    if session == 0 || !context.shared.has_session(session) {
        // A read-only session has no record of its owner's identity, so have the replica report it as expired.
        if context.is_read_only() && requires_identity(context) {
            request.password = None;
        }
        return SessionResumeAuthDecision::Proceed;
    }
    if !context.shared.accepts_password(request) {
        // If a ZooKeeper server joins before the replica checks the password, ZooKeeper's guessable password becomes
        // valid. The session would then be resumed without an identity check, so discard the password.
        if config.bind_session_identity && HashedSessionIdentity::recorded(&context.shared, session).is_some() {
            request.password = None;
        }
        return SessionResumeAuthDecision::Proceed;
    }
    match match_identity(context, session, ids) {
        SessionOwnerAuthResult::Proved => SessionResumeAuthDecision::Proceed,
        SessionOwnerAuthResult::Different => {
            tracing::warn!(
                remote = ids.iter().find(|id| id.scheme == "ip").map(|id| id.id.as_str()),
                session = format_args!("0x{session:x}"),
                "refusing to resume session: the client did not present the certificate that owns it"
            );
            SessionResumeAuthDecision::Refuse
        }
        SessionOwnerAuthResult::Undecided => {
            let is_serving = match context.mode() {
                None | Some("read-only") => false,
                Some("leader") => config.quorum.leader_serves,
                Some(_) => true,
            };
            let role = *context.roles.borrow();
            if !is_serving || is_client_ahead(request, role, context.shared.tree().last_zxid()) {
                return SessionResumeAuthDecision::Refuse;
            }
            let [min, max] = [config.min_session_timeout_ms, config.max_session_timeout_ms]
                .map(|ms| i32::try_from(ms).unwrap_or(i32::MAX));
            let timeout_ms = request.timeout_ms.clamp(min, max);
            let password = context.shared.password_to_issue(&context.shared.tree(), session);
            let response = accept_response(password, session, timeout_ms, request.read_only);
            // The client adopts this password. `ClientConnection::resume` checks that it is still the current one.
            request.password.clone_from(&response.password);
            SessionResumeAuthDecision::AwaitLogin(response)
        }
    }
}

/// Compares `ids` with the recorded identity of `session`. If there is no record, or sessions are not bound to
/// identities, any required authentication suffices.
fn match_identity(context: &ServerContext, session: i64, ids: &[Id]) -> SessionOwnerAuthResult {
    let recorded = HashedSessionIdentity::recorded(&context.shared, session);
    let Some(recorded) = recorded.filter(|_| context.config.bind_session_identity) else {
        return if context.auth.has_required_auth(ids) {
            SessionOwnerAuthResult::Proved
        } else {
            SessionOwnerAuthResult::Undecided
        };
    };
    // A certificate cannot be added later. Clients log in once with SASL, but may send several digest credentials.
    if recorded.is_among(ids) {
        SessionOwnerAuthResult::Proved
    } else if recorded.has_scheme("x509") || (recorded.has_scheme("sasl") && ids.iter().any(|id| id.scheme == "sasl")) {
        SessionOwnerAuthResult::Different
    } else {
        SessionOwnerAuthResult::Undecided
    }
}

/// Returns the identity that a session is bound to: the first one of an enforced scheme. If no scheme is enforced, or
/// `ip` is, returns that of a required client certificate. `None` if `ids` has no such identity.
fn required_identity<'a>(context: &ServerContext, ids: &'a [Id]) -> Option<&'a Id> {
    let enforced = &context.auth.enforced_schemes;
    if enforced.is_empty() || enforced.iter().any(|scheme| scheme == "ip") {
        ids.iter().find(|id| id.scheme == "x509" && context.config.tls.clients.client_auth == ClientAuth::Need)
    } else {
        ids.iter().find(|id| enforced.contains(&id.scheme))
    }
}

impl ClientConnection {
    /// Prepares the connection for [`ClientConnection::run`]. `deferred` is a connect request that has only had a
    /// provisional response. The error gives the side that closed the connection.
    pub(in crate::server::frontend) async fn establish(
        &mut self,
        stream: &mut AcceptedClientSocket,
        deferred: Option<ConnectRequest>,
    ) -> Result<(), ConnectionCloseInitiator> {
        if let Some(request) = deferred {
            let timeout = Duration::from_millis(self.host.context.config.sessionless_cnxn_timeout_ms.into());
            let proved = tokio::time::timeout(timeout, Box::pin(self.await_identity(stream))).await;
            let replied_ms = proved.unwrap_or(Err(ConnectionCloseInitiator::Server))?;
            self.check_client_is_waiting(stream, replied_ms).await?;
            // Resume the session before sending the buffered reply to the last login. A client that receives that reply
            // can then rely on having its session.
            self.resume(request).await?;
            // Check again, because the resume may have been slow. If the client resumes its session elsewhere after
            // this point, its buffered writes fail with `SESSIONMOVED`.
            self.check_client_is_waiting(stream, replied_ms).await?;
            self.host.end_iteration();
            self.write_output(stream).await?;
        }
        self.record_identity();
        Ok(())
    }

    /// Has the replica record the session's identity, if authentication is required. The replica checks for an
    /// existing record, because the caller may hold the tree's read lock, which is not reentrant.
    pub(super) fn record_identity(&self) {
        let (context, conn, session) = (&self.host.context, self.host.conn, self.host.session);
        let Some(id) = required_identity(context, &self.host.ids) else { return };
        if !context.config.bind_session_identity || self.host.handle.session.load(Ordering::Relaxed) == 0 {
            return;
        }
        let body = HashedSessionIdentity::of(id).into_body();
        let request = ReplicaClientRequest { conn, session, ids: [].into(), xid: 0, op: OpCode::Auth, body };
        // The send fails only if the server is stopping.
        let _ = context.send_request(request);
    }

    /// Fails if the client has hung up, or has sent requests and may have timed out since its last reply at
    /// `replied_ms`.
    async fn check_client_is_waiting(
        &mut self,
        stream: &mut AcceptedClientSocket,
        replied_ms: u64,
    ) -> Result<(), ConnectionCloseInitiator> {
        if self.is_eof {
            return Err(ConnectionCloseInitiator::Client);
        }
        let timeout_ms = self.host.handle.timeout_ms.load(Ordering::Relaxed);
        check_client_is_waiting(&self.host.context, stream, &mut self.host.input, replied_ms, timeout_ms).await
    }

    /// Serves only authentication requests, until the client has the session's identity. Returns the monotonic time at
    /// which the last reply was sent, in milliseconds.
    async fn await_identity(&mut self, stream: &mut AcceptedClientSocket) -> Result<u64, ConnectionCloseInitiator> {
        let mut replied_ms = self.host.context.clock.monotonic_ms();
        loop {
            while self.login.is_waiting() {
                self.finish_login_step().await;
            }
            match match_identity(&self.host.context, self.host.session, &self.host.ids) {
                SessionOwnerAuthResult::Proved if !self.pipeline.is_closing() => return Ok(replied_ms),
                SessionOwnerAuthResult::Different => {
                    self.log_refused_resume();
                    return Err(ConnectionCloseInitiator::Server);
                }
                _ => {}
            }
            if self.pipeline.is_closing() {
                self.write_output(stream).await?;
                return Err(ConnectionCloseInitiator::Server);
            }
            let max_bytes = self.host.context.config.jute_maxbuffer.min(MAX_UNAUTHENTICATED_FRAME_BYTES);
            let taken = frame::take(&mut self.host.input, max_bytes);
            if let Some(frame) = taken.map_err(|_| ConnectionCloseInitiator::Server)? {
                self.handle_login_request(frame);
                continue;
            }
            if !self.pipeline.output().is_empty() {
                replied_ms = self.host.context.clock.monotonic_ms();
                // Writing may also read, so look at the input again.
                self.write_output(stream).await?;
                continue;
            }
            let ready = tokio::select! {
                ready = stream.readable() => ready,
                () = self.host.handle.closed() => return Err(ConnectionCloseInitiator::Server),
            };
            if ready.is_err() || !self.read_input(stream) {
                return Err(ConnectionCloseInitiator::Client);
            }
        }
    }

    fn handle_login_request(&mut self, mut frame: Bytes) {
        let Ok(RequestHeader { xid, op }) = RequestHeader::from_bytes(&frame) else { return self.pipeline.close() };
        frame.advance(REQUEST_HEADER_BYTES);
        match OpCode::from_i32(op) {
            Some(OpCode::Auth) => self.authenticate(xid, &frame),
            Some(OpCode::Sasl) => self.handle_sasl(xid, &frame),
            _ => {
                self.log_refused_resume();
                self.reply_with_code(xid, ErrorCode::SessionClosedRequireSaslAuth);
                self.pipeline.close();
            }
        }
    }

    fn log_refused_resume(&self) {
        self.host.context.metrics.auth_failed.add(1);
        self.host.audit_login("session", &format!("0x{:x}", self.host.session), ErrorCode::AuthFailed);
        tracing::warn!(
            remote = %self.host.handle.remote,
            session = format_args!("0x{:x}", self.host.session),
            "refusing to resume session: the client did not authenticate as its owner. It used another identity, or \
             sent a request before authenticating"
        );
    }

    /// Passes the deferred connect request to the replica. If the session has ended meanwhile, the connection closes,
    /// and the client learns of the expiry on its next attempt. It also closes if the session's password has changed
    /// since the provisional response, as when a ZooKeeper server joins, because only a new connection can deliver the
    /// new one.
    async fn resume(&mut self, request: ConnectRequest) -> Result<(), ConnectionCloseInitiator> {
        let (context, handle) = (&self.host.context, &self.host.handle);
        let (conn, issued) = (self.host.conn, request.password.clone());
        context.events.send(EventLoopInput::Connect { conn, request }).map_err(|_| ConnectionCloseInitiator::Server)?;
        let message = tokio::select! {
            message = handle.recv() => message,
            () = handle.closed() => return Err(ConnectionCloseInitiator::Server),
        };
        let ConnectionOutboxMessage::Connected(response) = message else {
            return Err(ConnectionCloseInitiator::Server);
        };
        if response.timeout_ms <= 0 || response.password != issued {
            return Err(ConnectionCloseInitiator::Server);
        }
        handle.session.store(self.host.session, Ordering::Relaxed);
        context.registry.record_activity(handle, context.clock.monotonic_ms());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tree::DataTree;
    use crate::wire::Zxid;

    /// Regression test: a client that had seen a discarded zxid could open a local session, but could not resume it
    /// where a login is required.
    #[test]
    fn read_only_client_that_saw_a_discarded_zxid_may_log_in() {
        let (context, _events) = super::super::tests::default_context();
        let mut context = std::sync::Arc::into_inner(context).unwrap();
        context.auth.enforced_schemes.push("digest".into());
        context.roles = tokio::sync::watch::channel(crate::zab::ZabRole::Leading { epoch: 2 }).1;
        context.shared.replace(DataTree::new(), [(7, 4_000)].into());
        for (epoch, read_only, may_log_in) in [(1, true, true), (1, false, false), (2, true, false)] {
            let mut request = ConnectRequest {
                session_id: 7,
                password: Some(Bytes::copy_from_slice(&crate::state::session::password(7))),
                last_zxid_seen: Zxid::new(epoch, 1),
                read_only: Some(read_only),
                ..ConnectRequest::default()
            };
            let decision = check_resume(&context, &mut request, &[]);
            assert_eq!(matches!(decision, SessionResumeAuthDecision::AwaitLogin(_)), may_log_in, "{request:?}");
        }
    }
}
