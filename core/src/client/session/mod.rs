//! The client session as a sans-I/O state machine.
//!
//! The driver feeds it events and executes its outputs:
//!
//! 1. After construction and after every input, execute the outputs of [`ClientSessionStateMachine::poll_output`] in
//!    order.
//! 2. While connected, call [`ClientSessionStateMachine::transmit`] for more bytes once the previous bytes are written.
//! 3. Call [`ClientSessionStateMachine::handle_timeout`] at the time given by
//!    [`ClientSessionStateMachine::poll_timeout`]. Calling it earlier is harmless.
//!
//! ```text
//!            Connect              on_connected()           session granted
//!  Waiting -----------> Connecting ------------> Handshake ----------------> Up
//!     ^                     |                        |                       |
//!     '---- all hosts ------'---- connection lost or timed out --------------'
//!           failed                (otherwise, straight to the next host)
//!
//!  any state --- expired, authentication failed, or closed ---> Ended
//! ```
//!
//! With SASL, the client authenticates between `Handshake` and `Up` on every connection.
//!
//! Times are measured from when the driver starts this session. Only a server can declare the session expired.

mod closing;
mod connection;
mod login;
mod outage;
pub(crate) mod pending;
mod replies;
pub(crate) mod request;
pub(crate) mod rewatch;
mod server_switch;
#[cfg(test)]
mod tests;
pub(crate) mod warning_schedule;
pub(crate) mod watch_table;

use std::collections::VecDeque;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use bytes::{Bytes, BytesMut};
use outage::ConnectionOutageState;
use server_switch::ReadWriteServerSearch;

use super::error::ClientErrorCause;
use super::event::{WatchedEvent, WatchedEventKind};
use super::net::hosts::HostList;
use super::net::login::ClientSaslExchange;
use super::{ConnectFailure, HostConnectFailure, SessionCredentials, SessionState};
use crate::wire::proto::{AuthPacket, CheckOrRemoveWatchesRequest, PASSWORD_LENGTH, xid};
use crate::wire::{HostPort, OpCode, Secret, Zxid};
use closing::ClientSessionClosingState;
use login::ClientSaslLoginState;
use pending::UnsentAndOutstandingRequests;
use request::{
    ApplicationWatchSink, CallResponder, ClientControlRequestKind, EmptyRecord, RawCallResult, SessionCommand,
    TimeSinceSessionStart, UnsentRequest, WatchRegistration, append_frame, encode_frame,
};
use watch_table::{ClientWatchTable, UnneededServerWatch, WatchRegistrationOutcome};

/// Target size of one write to the socket. A batch of this size takes one system call. The size is limited because
/// requests in a batch can no longer be cancelled.
const BATCH_BYTES: usize = 128 * 1024;

/// Minimum, initial and maximum backoff between the starts of two rounds of connection attempts, before jitter.
///
/// Jitter at most doubles the delay, so a restarted server is found within a second however long it was down. Each
/// client makes about three attempts per server every two seconds, which is negligible next to normal traffic.
const MIN_BACKOFF: Duration = Duration::from_millis(10);
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_millis(450);

/// Parameters of a new session.
#[derive(Debug)]
pub(super) struct SessionConfig {
    pub(super) hosts: HostList,
    pub(super) session_timeout: Duration,
    pub(super) read_only: bool,
    pub(super) max_request_bytes: usize,
    pub(super) resume: Option<SessionCredentials>,
    pub(super) auths: Vec<(String, Secret)>,
    pub(super) seed: u64,
    /// The highest zxid that the client saw in its previous session. Ignored if the session is resumed.
    pub(super) last_zxid: Zxid,
    /// How long to wait before the first connection attempt.
    pub(super) delay: Duration,
}

/// An action that the driver must perform.
#[derive(Debug)]
pub(super) enum SessionOutput<T, W> {
    /// Connect to this host, in parallel with any attempts in progress. Call
    /// [`ClientSessionStateMachine::on_connected`] for the first attempt that succeeds, and
    /// [`ClientSessionStateMachine::on_connect_failed`] for each that fails. While a connection is open, the attempts
    /// to other hosts are *spare*: report their results only after that connection has closed.
    Connect(HostPort),
    /// Close the connection and discard unwritten bytes. If there is no connection, cancel all connection attempts.
    Disconnect,
    /// Cancel the spare connection attempts.
    CancelSpareAttempts,
    /// Send `isro` to this host, replacing any probe in progress, then call
    /// [`ClientSessionStateMachine::on_writable_probe`].
    ProbeWritable(HostPort),
    /// Send `srvr` to this host to find out why it closed the connection, then call
    /// [`ClientSessionStateMachine::on_state_probe`].
    ProbeState(HostPort),
    /// Publish the last connection failure of each host.
    Failures(Vec<HostConnectFailure>),
    /// Log a warning that the session has been disconnected for this long.
    OutageWarning(Duration),
    /// Log that the session has reconnected after this long. Emitted only after an outage warning.
    OutageEnded(Duration),
    /// Publish this state before executing any later output.
    State(SessionState),
    /// Complete a call.
    Complete(T, RawCallResult),
    /// Deliver an event to a watch.
    Notify(W, WatchedEvent),
}

/// A copy of the session's observable state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ClientSessionDetails {
    pub(super) credentials: Option<SessionCredentials>,
    pub(super) timeout: Duration,
    pub(super) last_zxid: Zxid,
    pub(super) valid_until: Option<TimeSinceSessionStart>,
    pub(super) queued: usize,
    pub(super) outstanding: usize,
    pub(super) watched_paths: usize,
    pub(super) connections: u64,
    pub(super) connect_failure: Option<ConnectFailure>,
    /// Start of the current outage, if the session is disconnected.
    pub(super) disconnected_since: Option<TimeSinceSessionStart>,
    /// Whether the session ended before its timeout could have elapsed.
    pub(super) expired_early: bool,
}

impl ClientSessionDetails {
    /// Returns the session ID, or 0 before a session is established.
    pub(super) fn id(&self) -> i64 {
        self.credentials.map_or(0, |credentials| credentials.id)
    }

    /// Returns the snapshot to use until the session task publishes one.
    pub(super) fn initial(config: &SessionConfig) -> Self {
        ClientSessionDetails {
            credentials: config.resume,
            timeout: config.session_timeout,
            last_zxid: config.resume.map_or(config.last_zxid, |resume| resume.last_zxid),
            valid_until: None,
            queued: 0,
            outstanding: 0,
            watched_paths: 0,
            connections: 0,
            connect_failure: None,
            disconnected_since: Some(TimeSinceSessionStart::ZERO),
            expired_early: false,
        }
    }
}

/// The session state machine. `T` receives call results and `W` receives watch events. Not `Debug`, because it holds
/// the session password.
pub(super) struct ClientSessionStateMachine<T, W> {
    hosts: HostList,
    /// The current host, or the one tried most recently.
    host: Option<HostPort>,
    /// A read-write host to try next, and how long its `isro` probe took. The parallel attempt to the following host is
    /// delayed by that extra time. Otherwise a nearby read-only server could connect first every time.
    preferred: Option<(HostPort, Duration)>,
    read_only: bool,
    max_request_bytes: usize,
    seed: u64,
    state: SessionState,
    connection_state: ClientSideConnectionPhase,
    /// The session ID, or 0 until a server assigns one.
    id: i64,
    password: [u8; PASSWORD_LENGTH],
    origin: CreatedOrResumedSession,
    /// Whether the whole ensemble knows the session. False until a new session is established, and for a session
    /// created on a read-only server.
    is_global: bool,
    /// The negotiated timeout, or the requested one until the first handshake.
    timeout: Duration,
    requested_timeout: Duration,
    last_zxid: Zxid,
    /// The newest zxid in a watch event. ZooKeeper reports it since 3.9. For the events that `setWatches` triggers,
    /// the zxid of its reply is used.
    last_event_zxid: Zxid,
    /// Time until which the session is known to be valid, based on the last acknowledged request.
    valid_until: Option<TimeSinceSessionStart>,
    /// Number of connection attempts in the current round of hosts. Reset when a round ends, by `reset_backoff`,
    /// on a host list update or a deliberate switch, and when a closing session is disconnected.
    attempts: usize,
    /// The value of `connections` when the backoff was last reset.
    connections_at_backoff_reset: u64,
    /// When the current round of attempts began.
    round_began: TimeSinceSessionStart,
    /// When the latest connection was established.
    established_at: TimeSinceSessionStart,
    /// Number of handshake timeouts since the backoff was last reset.
    handshake_timeouts: u32,
    /// The current period without a server. `None` while connected and after the session has ended. A close clears it.
    outage: Option<ConnectionOutageState>,
    /// Whether the session ended before its timeout could have elapsed.
    expired_early: bool,
    backoff: ExponentialBackoff,
    pending: UnsentAndOutstandingRequests<T, W>,
    watches: ClientWatchTable<W>,
    auths: Vec<StoredAuthRequest<T>>,
    /// The SASL exchange to run once the handshake completes.
    sasl_exchange: Option<Box<dyn ClientSaslExchange>>,
    login_state: Option<ClientSaslLoginState>,
    /// Bytes to send ahead of any queued request: the connect request, SASL tokens, credentials, `setWatches` requests
    /// and pings.
    control: BytesMut,
    /// Send times of the control requests that await a reply.
    pending_control: PendingPingAuthAndRewatchRequests,
    /// Number of connections on which the session was established.
    connections: u64,
    read_write_search: Option<ReadWriteServerSearch>,
    /// Set while switching servers: the deadline for the current server's outstanding replies.
    switch_deadline: Option<TimeSinceSessionStart>,
    closing: Option<ClientSessionClosingState<T>>,
    outputs: VecDeque<SessionOutput<T, W>>,
}

/// Whether this client creates the session, or resumes the session of another client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CreatedOrResumedSession {
    New,
    Resumed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClientSideConnectionPhase {
    /// Backing off, because all hosts failed or the session has a start delay. The next round starts at `until`.
    Waiting { until: TimeSinceSessionStart },
    /// A connection attempt is in progress. The next host is tried at `until`.
    Connecting { until: TimeSinceSessionStart },
    /// Waiting for the response to the connect request.
    Handshake { deadline: TimeSinceSessionStart, sent_at: TimeSinceSessionStart },
    /// The handshake is complete and SASL authentication is in progress.
    Login { deadline: TimeSinceSessionStart },
    /// The session is established and can send requests. The next ping is due one ping interval after `last_sent`.
    Up { last_sent: TimeSinceSessionStart, last_received: TimeSinceSessionStart },
    /// The session has ended.
    Ended,
}

struct StoredAuthRequest<T> {
    /// The encoded auth request, which is resent on every connection.
    frame: Bytes,
    /// The calls that wait for a server to accept these credentials.
    responders: Vec<T>,
}

/// The unanswered pings, `auth` requests and `setWatches` requests, which use reserved xids.
#[derive(Debug, Default)]
struct PendingPingAuthAndRewatchRequests {
    pings: VecDeque<TimeSinceSessionStart>,
    rewatches: VecDeque<TimeSinceSessionStart>,
    /// Events to deliver with the next `setWatches` reply. A connection loss discards them: their watches have not
    /// fired, so the next connection restores them.
    deferred_events: Vec<(WatchedEventKind, String)>,
    /// Size of the entries of `deferred_events`, including their paths.
    deferred_event_bytes: usize,
    /// Index into `ClientSessionStateMachine::auths` of each auth request.
    auths: VecDeque<usize>,
    /// Whether to send a ping, whose reply confirms that the server has renewed the session. Set after a reconnect, or
    /// a resume with credentials. Any request other than `auth` confirms the session too, and clears this flag.
    needs_confirmation: bool,
}

impl<T: CallResponder, W: ApplicationWatchSink> ClientSessionStateMachine<T, W> {
    /// Creates a session and starts connecting to the first host, after the configured delay.
    pub(super) fn new(config: SessionConfig, now: TimeSinceSessionStart) -> Self {
        let SessionConfig {
            hosts,
            session_timeout,
            read_only,
            max_request_bytes,
            resume,
            auths,
            seed,
            last_zxid,
            delay,
        } = config;
        let auths = auths.into_iter().map(|(scheme, auth)| {
            let record = AuthPacket { kind: 0, scheme, auth: Some(auth) };
            StoredAuthRequest { frame: encode_frame(xid::AUTH, OpCode::Auth, &record).freeze(), responders: Vec::new() }
        });
        let mut session = ClientSessionStateMachine {
            hosts,
            host: None,
            preferred: None,
            read_only,
            max_request_bytes,
            seed,
            state: SessionState::Connecting,
            connection_state: ClientSideConnectionPhase::Waiting { until: now + delay },
            id: resume.map_or(0, |resume| resume.id),
            password: resume.map_or([0; PASSWORD_LENGTH], |resume| resume.password),
            origin: if resume.is_some() { CreatedOrResumedSession::Resumed } else { CreatedOrResumedSession::New },
            is_global: resume.is_some(),
            timeout: session_timeout,
            requested_timeout: session_timeout,
            last_zxid: resume.map_or(last_zxid, |resume| resume.last_zxid),
            last_event_zxid: Zxid::ZERO,
            valid_until: None,
            attempts: 0,
            connections_at_backoff_reset: 0,
            round_began: now,
            established_at: now,
            handshake_timeouts: 0,
            outage: Some(ConnectionOutageState::since(now, now, session_timeout)),
            expired_early: false,
            backoff: backoff(seed, session_timeout),
            pending: UnsentAndOutstandingRequests::new(),
            watches: ClientWatchTable::new(),
            auths: auths.collect(),
            sasl_exchange: None,
            login_state: None,
            control: BytesMut::new(),
            pending_control: PendingPingAuthAndRewatchRequests::default(),
            connections: 0,
            read_write_search: None,
            switch_deadline: None,
            closing: None,
            outputs: VecDeque::new(),
        };
        if delay.is_zero() {
            session.connect_next(now);
        }
        session
    }

    /// Handles a command from a client handle.
    pub(super) fn handle(&mut self, now: TimeSinceSessionStart, command: SessionCommand<T, W>) {
        match command {
            SessionCommand::Submit(request) => self.submit(request),
            SessionCommand::Unwatch(id) => {
                let removal = self.watches.remove(&id);
                self.remove_from_server(removal);
            }
            SessionCommand::SetHosts(hosts) => self.set_hosts(now, hosts),
            SessionCommand::ReconnectIfNewer { connections } => self.reconnect_if_newer(now, connections),
            SessionCommand::Close(responder) => self.close(now, responder),
            SessionCommand::Detach(responder) => self.detach(responder),
        }
    }

    /// Returns the next action for the driver.
    pub(super) fn poll_output(&mut self) -> Option<SessionOutput<T, W>> {
        self.outputs.pop_front()
    }

    /// Returns whether [`ClientSessionStateMachine::transmit`] has bytes to write.
    pub(super) fn wants_to_transmit(&self) -> bool {
        let has_request = self.switch_deadline.is_none() && self.pending.queued() > 0;
        !self.control.is_empty() || (self.is_up() && (has_request || self.pending_control.needs_confirmation))
    }

    /// Appends the next batch to `out`: control bytes first, then queued requests in order.
    pub(super) fn transmit(&mut self, now: TimeSinceSessionStart, out: &mut BytesMut) {
        let has_control = !self.control.is_empty();
        out.extend_from_slice(&self.control);
        self.control.clear();
        if let ClientSideConnectionPhase::Up { last_sent, .. } = &mut self.connection_state {
            let mut dropped = Vec::new();
            while out.len() < BATCH_BYTES && self.switch_deadline.is_none() {
                let Some(request) = self.pending.next(&mut dropped) else { break };
                if request.special == Some(ClientControlRequestKind::Auth) {
                    request.responder.iter().for_each(|responder| responder.sent(xid::AUTH));
                    append_frame(out, &request.frame, xid::AUTH);
                    let start = out.len() - request.frame.len();
                    let index = auth_index(&mut self.auths, &out[start..]);
                    self.auths[index].responders.extend(request.responder);
                    self.pending_control.auths.push_back(index);
                } else {
                    self.pending.write(request, now, out);
                    self.pending_control.needs_confirmation = false;
                }
            }
            // This ping goes last, because a server that requires authentication refuses it ahead of the credentials.
            if std::mem::take(&mut self.pending_control.needs_confirmation) {
                out.extend_from_slice(&encode_frame(xid::PING, OpCode::Ping, &EmptyRecord));
                self.pending_control.pings.push_back(self.established_at);
            }
            // A request postpones the next ping only while no older one is unanswered. A server that delays requests
            // answers pings ahead of them, and only a recent reply shows that the session is alive. Auth requests do
            // not count, because ZooKeeper does not renew the session for them.
            let heartbeat = if has_control { Some(now) } else { self.pending.oldest_sent_at() };
            *last_sent = heartbeat.map_or(*last_sent, |sent_at| sent_at.max(*last_sent));
            self.release_unsent_watches(dropped);
        }
    }

    /// Returns when to call [`ClientSessionStateMachine::handle_timeout`] next, or `None` once the session has ended.
    pub(super) fn poll_timeout(&self) -> Option<TimeSinceSessionStart> {
        let next = match self.connection_state {
            ClientSideConnectionPhase::Waiting { until } | ClientSideConnectionPhase::Connecting { until } => until,
            ClientSideConnectionPhase::Handshake { deadline, .. } | ClientSideConnectionPhase::Login { deadline } => {
                deadline
            }
            ClientSideConnectionPhase::Up { last_sent, last_received } => {
                (last_sent + self.ping_interval()).min(last_received + self.read_timeout())
            }
            ClientSideConnectionPhase::Ended => return None,
        };
        let closing = self.closing.as_ref().map(ClientSessionClosingState::deadline);
        let search = self.read_write_search.as_ref().map(ReadWriteServerSearch::next_timeout);
        let outage = self.outage.as_ref().map(ConnectionOutageState::next_timeout);
        [closing, search, outage, self.switch_deadline]
            .into_iter()
            .flatten()
            .min()
            .map_or(Some(next), |other| Some(next.min(other)))
    }

    /// Handles all timers that are due at `now`, for example by starting a connection attempt, sending a ping or
    /// disconnecting from an unresponsive server.
    pub(super) fn handle_timeout(&mut self, now: TimeSinceSessionStart) {
        if self.closing.as_ref().is_some_and(|closing| now >= closing.deadline()) {
            return self.finish(SessionState::Closed, false);
        }
        self.switch_if_drained(now);
        self.advance_search(now);
        self.check_outage(now);
        match self.connection_state {
            ClientSideConnectionPhase::Waiting { until } if now >= until => self.connect_next(now),
            ClientSideConnectionPhase::Connecting { until } if now >= until => self.on_attempt_delay_elapsed(now),
            ClientSideConnectionPhase::Handshake { deadline, .. } | ClientSideConnectionPhase::Login { deadline }
                if now >= deadline =>
            {
                self.handshake_timeouts = self.handshake_timeouts.saturating_add(1);
                self.record_failure(ConnectFailure::HandshakeTimedOut);
                self.drop_connection(now, "handshake or SASL authentication timed out");
            }
            ClientSideConnectionPhase::Up { last_received, .. } if now >= last_received + self.read_timeout() => {
                self.drop_connection(now, "no data from the server for two thirds of the session timeout");
            }
            ClientSideConnectionPhase::Up { last_sent, last_received } if now >= last_sent + self.ping_interval() => {
                let ping = encode_frame(xid::PING, OpCode::Ping, &EmptyRecord);
                if self.control.ends_with(&ping) {
                    // The socket is blocked. The previous ping is still unsent, so it can take the later time.
                    self.pending_control.pings.pop_back();
                } else {
                    self.control.extend_from_slice(&ping);
                }
                self.pending_control.pings.push_back(now);
                self.connection_state = ClientSideConnectionPhase::Up { last_sent: now, last_received };
            }
            _ => {}
        }
    }

    pub(super) fn state(&self) -> SessionState {
        self.state
    }

    /// Returns whether the session has ended. If so, the outputs already queued complete every call and watch.
    pub(super) fn is_ended(&self) -> bool {
        self.connection_state == ClientSideConnectionPhase::Ended
    }

    /// Returns the zxid that a server must have reached, so that no read is older than an earlier reply or event.
    fn newest_zxid_seen(&self) -> Zxid {
        self.last_zxid.max(self.last_event_zxid)
    }

    /// Returns a copy of the session's observable state.
    pub(super) fn snapshot(&self) -> ClientSessionDetails {
        let credentials =
            SessionCredentials { id: self.id, password: self.password, last_zxid: self.newest_zxid_seen() };
        ClientSessionDetails {
            credentials: (self.id != 0).then_some(credentials),
            timeout: self.timeout,
            last_zxid: self.last_zxid,
            valid_until: self.valid_until.filter(|_| !self.state.is_session_over()),
            queued: self.pending.queued(),
            outstanding: self.pending.outstanding(),
            watched_paths: self.watches.paths(),
            connections: self.connections,
            connect_failure: self
                .hosts
                .failure()
                .max(self.is_handshaking().then_some(ConnectFailure::HandshakeTimedOut)),
            disconnected_since: self.outage.as_ref().map(ConnectionOutageState::began),
            expired_early: self.expired_early,
        }
    }

    /// Ends the session without notifying the server. Used when the driver is dropped.
    pub(super) fn abort(&mut self) {
        if !self.is_ended() {
            self.finish(SessionState::Closed, false);
        }
    }
}

impl<T: CallResponder, W: ApplicationWatchSink> ClientSessionStateMachine<T, W> {
    fn submit(&mut self, request: UnsentRequest<T, W>) {
        if self.is_ended() || self.closing.is_some() {
            let cause =
                ClientErrorCause::from_final_state(if self.is_ended() { self.state } else { SessionState::Closed });
            return self.complete(request.responder, Err(cause));
        }
        if let Some(watch) = &request.watch {
            self.watches.add_pending(&watch.id);
        }
        self.pending.enqueue(request);
        let dropped = self.pending.sweep();
        self.release_unsent_watches(dropped);
    }

    fn is_handshaking(&self) -> bool {
        matches!(
            self.connection_state,
            ClientSideConnectionPhase::Handshake { .. } | ClientSideConnectionPhase::Login { .. }
        )
    }

    fn is_up(&self) -> bool {
        matches!(self.connection_state, ClientSideConnectionPhase::Up { .. })
    }

    /// Returns how long the client may be idle, or wait for a reply, before it sends a ping.
    fn ping_interval(&self) -> Duration {
        self.timeout / 3
    }

    /// Returns how long the server may be silent before the client disconnects. This leaves a third of the session
    /// timeout for finding another server.
    fn read_timeout(&self) -> Duration {
        self.timeout * 2 / 3
    }

    fn complete(&mut self, responder: Option<T>, result: RawCallResult) {
        self.outputs.extend(responder.map(|responder| SessionOutput::Complete(responder, result)));
    }

    fn notify(&mut self, watcher: W, kind: WatchedEventKind, path: &str) {
        self.outputs
            .push_back(SessionOutput::Notify(watcher, WatchedEvent { kind, path: path.to_owned(), state: self.state }));
    }

    fn set_state(&mut self, state: SessionState) {
        if self.state != state && !self.state.is_session_over() {
            tracing::info!(
                session = format_args!("0x{:x}", self.id),
                from = ?self.state,
                to = ?state,
                "session state changed"
            );
            self.state = state;
            self.outputs.push_back(SessionOutput::State(state));
        }
    }

    /// Releases the watch reservations of requests that were never sent.
    fn release_unsent_watches(&mut self, dropped: Vec<WatchRegistration<W>>) {
        for watch in dropped {
            let removal = self.watches.resolve_pending(watch, WatchRegistrationOutcome::NotSet);
            self.remove_from_server(removal);
        }
    }

    /// Queues a `removeWatches` request, if the session is connected and not closing.
    fn remove_from_server(&mut self, removal: Option<UnneededServerWatch>) {
        if let Some(UnneededServerWatch { path, kind }) = removal
            && self.is_up()
            && self.closing.is_none()
        {
            let record = CheckOrRemoveWatchesRequest { path: path.to_string(), kind: kind.code() };
            let special = Some(ClientControlRequestKind::RemoveWatch);
            self.pending.enqueue(UnsentRequest::new(OpCode::RemoveWatches, false, special, &record));
        }
    }
}

/// Returns the index of an encoded auth request in `auths`, and adds the request if it is new.
fn auth_index<T>(auths: &mut Vec<StoredAuthRequest<T>>, frame: &[u8]) -> usize {
    if let Some(index) = auths.iter().position(|auth| auth.frame == frame) {
        return index;
    }
    auths.push(StoredAuthRequest { frame: Bytes::copy_from_slice(frame), responders: Vec::new() });
    auths.len() - 1
}

/// Returns the backoff between rounds of connection attempts.
///
/// The delay grows from 20 ms, which can be enough for a leader election, to 450 ms. Jitter adds up to the same again,
/// so that the clients of a restarted ensemble do not reconnect all at once. The total is capped at a third of the
/// session timeout, so that a short session does not expire during the delay.
fn backoff(seed: u64, timeout: Duration) -> ExponentialBackoff {
    let max = (timeout / 6).clamp(MIN_BACKOFF, MAX_BACKOFF);
    ExponentialBuilder::default()
        .with_min_delay(INITIAL_BACKOFF.min(max))
        .with_max_delay(max)
        .with_jitter()
        .with_jitter_seed(seed)
        .without_max_times()
        .build()
}
