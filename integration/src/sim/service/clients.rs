//! The client workload of the service simulation, and the transport between clients and members.
//!
//! Each client keeps a session, sends random requests, reconnects to other members, and sometimes crashes.

use std::collections::BTreeMap;

use bytes::Bytes;
use menagerie_core::replica::{ConnId, ReplicaInput};
use menagerie_core::state::session::password;
use menagerie_core::wire::jute::{Decode, Encode};
use menagerie_core::wire::proto::{ConnectRequest, ConnectResponse, ReplyHeader, RequestHeader, xid};
use menagerie_core::wire::{CreateMode, ErrorCode, Zxid};
use menagerie_core::zab::ZabRole;

use super::extended::{SimPersistentWatchSet, check_read_only_reply};
use super::host::SimServerConnection;
use super::oracle::violated;
use super::{QUIET_MS, ServerSimBug, ServerSimEvent, ServerSimWorld, SimConnectionMessage, SimViolation};
use crate::check::model_client::DecodedServerFrame;
use crate::check::{ClientHistory, ModelRequest, ModelResponse, SansIoRecordingClient};
use crate::sim::network::SimMemberIndex;
use crate::sim::world::SimEvent;

/// Time that a client waits for the connect response, in milliseconds.
const CONNECT_TIMEOUT_MS: u64 = 800;
/// Header of the request with an unknown opcode that clients send now and then. Other requests never reach its xid.
const UNKNOWN_REQUEST: RequestHeader = RequestHeader { xid: i32::MAX, op: 9_999 };

/// The network state of a connection between a client and a member.
#[derive(Debug, Default)]
struct SimClientLink {
    /// The index of the simulated client, or `None` for an external client.
    client: Option<usize>,
    member: SimMemberIndex,
    /// The session id in the connect request, or 0 for a new session. Set when the request arrives.
    requested_session: i64,
    /// True if the connect request has a password other than ZooKeeper's.
    has_unguessable_password: bool,
    /// True once the connect request has reached the member.
    has_connect_request: bool,
    /// The arrival time of the last message to the member. Later messages cannot arrive earlier.
    to_member_ms: u64,
    /// The arrival time of the last message to the client.
    to_client_ms: u64,
}

/// A simulated client.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct SimClient {
    protocol: SansIoRecordingClient,
    timeout_ms: u64,
    conn: Option<ConnId>,
    /// The time at which the client began to connect or, once the handshake is complete, received the connect response.
    since_ms: u64,
    last_received_ms: u64,
    last_sent_ms: u64,
    has_crashed: bool,
    /// True once a write of this client has succeeded after the fault phase.
    wrote_after_faults: bool,
    /// True once the client has sent its final requests.
    sent_final_requests: bool,
    has_local_sessions: bool,
    /// The zxid in the latest reply to a request.
    last_reply_zxid: Zxid,
    /// Once [`UNKNOWN_REQUEST`] is sent on this connection, the number of earlier requests that are still unanswered.
    ahead_of_unknown: Option<usize>,
    /// `Some` if the client uses persistent watches. It then sets no one-shot watches.
    persistent_watches: Option<SimPersistentWatchSet>,
    /// The member that the client connects to for as long as that member is in read-only mode.
    read_only_member: Option<SimMemberIndex>,
}

impl SimClient {
    /// Checks the reply to a regular request against the ordering rules that the history checker does not cover.
    fn check_reply_order(&mut self, now_ms: u64, request: &ModelRequest, zxid: Zxid) -> Result<(), SimViolation> {
        let previous = std::mem::replace(&mut self.last_reply_zxid, zxid);
        let may_lack_txn =
            self.protocol.allows_read_only || (self.has_local_sessions && *request == ModelRequest::Close);
        if request.is_write() && !may_lack_txn && zxid <= previous {
            let detail = format!("{request:?} was committed as {zxid}, but an earlier request already saw {previous}");
            return violated(now_ms, "a read sees no later write", detail);
        }
        match &mut self.ahead_of_unknown {
            Some(0) => {
                let detail = format!("{request:?} was served after an unknown opcode");
                return violated(now_ms, "replies are in request order", detail);
            }
            Some(ahead) => *ahead -= 1,
            None => {}
        }
        Ok(())
    }

    /// Checks that the reply to [`UNKNOWN_REQUEST`] is `UNIMPLEMENTED` and follows all earlier replies.
    fn check_unknown_reply(&self, now_ms: u64, err: i32) -> Result<(), SimViolation> {
        let ahead = self.ahead_of_unknown;
        if ahead == Some(0) && err == ErrorCode::Unimplemented.code() {
            return Ok(());
        }
        let detail = format!("an unknown opcode got error {err} with {ahead:?} earlier requests unanswered");
        violated(now_ms, "replies are in request order", detail)
    }
}

/// All simulated clients, including crashed ones, and all client connections.
#[derive(Debug, Default)]
pub struct SimClients {
    all: Vec<SimClient>,
    links: BTreeMap<ConnId, SimClientLink>,
    next_conn: ConnId,
    /// Messages that have arrived for external clients.
    external_inbox: Vec<(ConnId, SimConnectionMessage)>,
    /// A counter that makes the data of each write unique.
    write_counter: u64,
}

impl SimClients {
    /// Makes the clients send their final requests again, at the new end of an extended run.
    pub(super) fn repeat_final_requests(&mut self) {
        self.all.iter_mut().for_each(|client| client.sent_final_requests = false);
    }

    /// Returns each client's log of requests, replies and watch events. Omits read-only clients, which may see
    /// uncommitted transactions.
    pub fn logs(&self) -> Vec<ClientHistory> {
        self.all.iter().filter(|it| !it.protocol.allows_read_only).map(|it| it.protocol.log().clone()).collect()
    }

    /// Registers a new connection to `member`, and returns its id.
    fn add_link(&mut self, client: Option<usize>, member: SimMemberIndex) -> ConnId {
        self.next_conn += 1;
        self.links.insert(self.next_conn, SimClientLink { client, member, ..SimClientLink::default() });
        self.next_conn
    }
}

/// The interface for external clients, such as the real clients of the recipe simulation. The caller relays their
/// messages.
impl ServerSimWorld {
    /// Opens a connection from an external client to `member`.
    pub fn connect_external(&mut self, member: SimMemberIndex) -> ConnId {
        self.model.clients.add_link(None, member)
    }

    /// Takes the messages that have arrived for external clients since the last call.
    pub fn take_external(&mut self) -> Vec<(ConnId, SimConnectionMessage)> {
        std::mem::take(&mut self.model.clients.external_inbox)
    }
}

impl ServerSimWorld {
    /// Adds a client, which starts after a random delay of less than `within_ms`.
    pub fn new_client(&mut self, within_ms: u64) {
        let index = self.model.clients.all.len();
        let timeout_ms = [1_000, 2_000, 3_000][self.rng.usize(..3)];
        let has_persistent_watches = self.options.is_extended && index.is_multiple_of(2);
        self.model.clients.all.push(SimClient {
            protocol: SansIoRecordingClient::new(format!("client {index}"), timeout_ms as i32),
            timeout_ms,
            has_local_sessions: self.options.has_local_sessions(),
            persistent_watches: has_persistent_watches.then(SimPersistentWatchSet::default),
            ..SimClient::default()
        });
        let delay = self.rng.u64(..within_ms);
        self.schedule(delay, SimEvent::Model(ServerSimEvent::ClientTimer(index)));
    }

    /// Adds a client that sets the `readOnly` flag and prefers member `at`.
    pub(super) fn new_read_only_client(&mut self, at: SimMemberIndex) {
        self.new_client(60);
        let Some(client) = self.model.clients.all.last_mut() else { return };
        (client.protocol.allows_read_only, client.read_only_member, client.persistent_watches) = (true, Some(at), None);
    }

    /// Runs one step of a client, which connects, times out, pings, sends a request or crashes. Also schedules the next
    /// step.
    pub(super) fn step_client(&mut self, index: usize) {
        let now_ms = self.now_ms;
        let pause = if self.faults_have_ended() { self.rng.u64(30..120) } else { self.rng.u64(5..60) };
        if self.model.clients.all[index].has_crashed {
            return;
        }
        self.schedule(pause, SimEvent::Model(ServerSimEvent::ClientTimer(index)));
        let client = &self.model.clients.all[index];
        if client.conn.is_none() {
            self.connect_client(index);
            return;
        }
        let open = client.protocol.is_open();
        let timeout_ms = if open { client.timeout_ms * 2 / 3 } else { CONNECT_TIMEOUT_MS };
        if now_ms - client.last_received_ms.max(client.since_ms) > timeout_ms {
            self.disconnect_client(index);
            return;
        }
        if !open {
            return;
        }
        if now_ms - client.last_sent_ms > client.timeout_ms / 3 {
            let frame = client.protocol.ping();
            self.send_frame(index, frame);
        }
        if now_ms + QUIET_MS >= self.ends_ms() {
            self.send_final_requests(index);
        } else if self.model.clients.all[index].protocol.in_flight() < 6 && self.rng.u8(..3) > 0 {
            self.send_random_request(index);
        }
    }

    fn send_final_requests(&mut self, index: usize) {
        if std::mem::replace(&mut self.model.clients.all[index].sent_final_requests, true) {
            return;
        }
        // All of a client's random writes can conflict by chance, so give it one that must succeed.
        if !self.model.clients.all[index].wrote_after_faults {
            let path = format!("/client-{index}");
            self.send_request(index, ModelRequest::Create { path, data: Bytes::new(), mode: CreateMode::Persistent });
        }
        self.send_request(index, ModelRequest::Sync { path: "/a".into() });
        for path in ["/a", "/b"] {
            self.send_request(index, ModelRequest::GetData { path: path.into(), watch: false });
        }
    }

    fn send_random_request(&mut self, index: usize) {
        let injects_faults = self.now_ms < self.options.faults_ms + 1_000;
        match self.rng.u8(..200) {
            0 if injects_faults => {
                self.model.clients.all[index].has_crashed = true;
                // Half of the time, the crashed client's kernel closes its socket.
                if self.rng.bool() {
                    self.disconnect_client(index);
                }
                self.new_client(200);
            }
            1..6 if injects_faults => self.disconnect_client(index),
            6 if injects_faults && self.model.clients.all[index].protocol.in_flight() == 0 => {
                self.send_request(index, ModelRequest::Close);
            }
            7 | 8 if injects_faults => {
                let client = &mut self.model.clients.all[index];
                client.ahead_of_unknown.get_or_insert(client.protocol.in_flight());
                self.send_frame(index, UNKNOWN_REQUEST.to_bytes());
            }
            9..30 if self.options.is_extended => {
                if let Some(watches) = &mut self.model.clients.all[index].persistent_watches {
                    let frame = watches.toggle(&mut self.rng);
                    self.send_frame(index, frame);
                }
            }
            // During the faults, every third client only syncs and reads, because a pending write would hold up its
            // syncs on a deposed leader.
            _ if index % 3 == 2 && !self.faults_have_ended() => {
                let path = self.draw_path();
                self.send_request(index, ModelRequest::Sync { path: path.clone() });
                self.send_request(index, ModelRequest::GetData { path, watch: false });
            }
            30..120 if self.options.is_extended => {
                let request = self.draw_extended_write();
                self.send_request(index, request);
            }
            _ => {
                let request = self.draw_request(index);
                self.send_request(index, request);
            }
        }
    }

    fn send_request(&mut self, index: usize, request: ModelRequest) {
        let now_ms = self.now_ms;
        let frame = self.model.clients.all[index].protocol.encode_request(now_ms, request);
        self.send_frame(index, frame);
    }

    fn send_frame(&mut self, index: usize, frame: Bytes) {
        let client = &mut self.model.clients.all[index];
        client.last_sent_ms = self.now_ms;
        if let Some(conn) = client.conn {
            self.send_to_member(conn, SimConnectionMessage::Frame(frame));
        }
    }

    fn connect_client(&mut self, index: usize) {
        let is_read_only = |at: &SimMemberIndex| self.members[*at].running.as_ref().is_some_and(|it| it.is_read_only);
        let preferred = self.model.clients.all[index].read_only_member.filter(is_read_only);
        let member = preferred.unwrap_or_else(|| self.rng.usize(..self.members.len()));
        let conn = self.model.clients.add_link(Some(index), member);
        let client = &mut self.model.clients.all[index];
        (client.conn, client.since_ms, client.ahead_of_unknown) = (Some(conn), self.now_ms, None);
        let frame = client.protocol.connect_request();
        self.send_to_member(conn, SimConnectionMessage::Frame(frame));
    }

    fn disconnect_client(&mut self, index: usize) {
        let now_ms = self.now_ms;
        let client = &mut self.model.clients.all[index];
        client.protocol.on_disconnect(now_ms);
        // A quarter of the time, the member does not see the connection close.
        let sends_fin = self.rng.u8(..4) > 0;
        if let Some(conn) = client.conn.take().filter(|_| sends_fin) {
            self.send_to_member(conn, SimConnectionMessage::Closed);
        }
    }

    /// Sends a message from a client to its member.
    pub fn send_to_member(&mut self, conn: ConnId, message: SimConnectionMessage) {
        let is_stalled = !self.faults_have_ended() && self.rng.u8(..150) == 0;
        let delay = if is_stalled { self.rng.u64(100..1_500) } else { self.draw_latency() };
        let Some(link) = self.model.clients.links.get_mut(&conn) else { return };
        link.to_member_ms = link.to_member_ms.max(self.now_ms + delay);
        let (delay, member) = (link.to_member_ms - self.now_ms, link.member);
        self.schedule(delay, SimEvent::Model(ServerSimEvent::ToMember(member, conn, message)));
    }

    /// Sends a message from a member to a client.
    pub(super) fn send_to_client(&mut self, conn: ConnId, message: SimConnectionMessage) {
        let delay = self.draw_latency();
        let Some(link) = self.model.clients.links.get_mut(&conn) else { return };
        link.to_client_ms = link.to_client_ms.max(self.now_ms + delay);
        let delay = link.to_client_ms - self.now_ms;
        self.schedule(delay, SimEvent::Model(ServerSimEvent::ToClient(conn, message)));
    }

    /// Closes all client connections of a member.
    pub(super) fn break_clients(&mut self, at: SimMemberIndex) {
        let conns = self.members[at].running.as_ref().map(|it| it.connections.keys().copied().collect::<Vec<_>>());
        for conn in conns.unwrap_or_default() {
            self.close_connection(at, conn, false);
        }
    }

    pub(super) fn on_client_message(
        &mut self,
        at: SimMemberIndex,
        conn: ConnId,
        message: SimConnectionMessage,
    ) -> Result<(), SimViolation> {
        let now = self.members[at].time(self.now_ms);
        let incarnation = self.members[at].incarnation;
        let link = self.model.clients.links.get_mut(&conn);
        let Some(running) = &mut self.members[at].running else {
            self.send_to_client(conn, SimConnectionMessage::Closed);
            return Ok(());
        };
        let SimConnectionMessage::Frame(frame) = message else {
            running.connections.remove(&conn);
            return self.input(at, ReplicaInput::Disconnected { conn });
        };
        if let Some(link) = link.filter(|link| !link.has_connect_request) {
            link.has_connect_request = true;
            running.connections.insert(conn, SimServerConnection::new(conn, self.options.planted_bug));
            let Ok(request) = ConnectRequest::from_bytes(&frame) else { return Ok(()) };
            link.requested_session = request.session_id;
            link.has_unguessable_password = request.password.as_deref() != Some(&password(request.session_id));
            if running.is_read_only && request.read_only != Some(true) {
                *self.model.read_only_cases.entry("read-only flag missing").or_default() += 1;
            }
            return self.input(at, ReplicaInput::Connect { conn, request });
        }
        let Some(connection) = running.connections.get_mut(&conn) else { return Ok(()) };
        running.touched.insert(connection.session(), now.monotonic_ms);
        connection.push_frame(frame);
        if !std::mem::replace(&mut connection.is_scheduled, true) {
            let delay = self.rng.u64(..2);
            self.schedule(delay, SimEvent::Model(ServerSimEvent::RunConnection(at, incarnation, conn)));
        }
        Ok(())
    }

    /// Runs the request pipeline of a connection, and checks and sends its output.
    pub(super) fn run_connection(
        &mut self,
        at: SimMemberIndex,
        incarnation: u64,
        conn: ConnId,
    ) -> Result<(), SimViolation> {
        let member = &mut self.members[at];
        let monotonic_ms = member.time(self.now_ms).monotonic_ms;
        let Some(running) = member.running.as_mut().filter(|_| incarnation == member.incarnation) else {
            return Ok(());
        };
        let Some(connection) = running.connections.get_mut(&conn) else { return Ok(()) };
        connection.is_scheduled = false;
        let is_read_only = self.model.read_only_sessions.contains(&connection.session());
        let needs_leader = connection.session() != 0 && !is_read_only;
        if running.role == ZabRole::Looking && needs_leader && !connection.is_session_ended() {
            let detail = format!("member {at} has no leader, and connection {conn} is still open");
            return violated(self.now_ms, "no service without a leader", detail);
        }
        if !running.shared.is_fresh(monotonic_ms) {
            self.close_connection(at, conn, false);
            return Ok(());
        }
        let output = connection.run(&running.shared);
        // A read-only replica answers each request at once. So if `connection.run` has produced no new request for the
        // replica, any request that is pending will never be answered.
        if is_read_only && output.requests.is_empty() && !output.close && connection.has_pending_requests() {
            return violated(self.now_ms, "read-only members answer reads", format!("connection {conn} is stuck"));
        }
        // The two planted bugs below also cause lag. Skip the lag check for them, so that they are found by the checks
        // that they are meant to test.
        if running.role != ZabRole::Looking
            && !matches!(self.options.planted_bug, Some(ServerSimBug::SyncNotConfirmed | ServerSimBug::FuzzyTreeServed))
        {
            self.oracle.check_lag(self.now_ms, at, running.applied().len())?;
        }
        for frame in output.frames {
            let zxid_sent = frame.get(4..12).and_then(|zxid| zxid.try_into().ok()).map_or(0, i64::from_be_bytes);
            if zxid_sent > self.oracle.last_zxid().0 && !is_read_only {
                let detail = format!(
                    "member {at} sent zxid 0x{zxid_sent:x}, but the last commit is {}",
                    self.oracle.last_zxid()
                );
                return violated(self.now_ms, "only committed zxids are visible", detail);
            }
            self.send_to_client(conn, SimConnectionMessage::Frame(frame));
        }
        self.inputs(at, output.requests.into_iter().map(ReplicaInput::Request))?;
        if output.close {
            self.close_connection(at, conn, false);
        }
        Ok(())
    }

    /// Sends a member's connect response, and closes the connection if the session was refused.
    pub(super) fn on_connect_response(
        &mut self,
        at: SimMemberIndex,
        conn: ConnId,
        response: &ConnectResponse,
    ) -> Result<(), SimViolation> {
        let resumed = self.model.clients.links.get(&conn).is_some_and(|link| link.requested_session != 0);
        let is_accepted = response.timeout_ms > 0;
        if self.members[at].running.as_ref().is_some_and(|it| it.is_read_only) {
            let client = self.model.clients.links.get(&conn).and_then(|link| link.client);
            let is_allowed = client.is_some_and(|index| self.model.clients.all[index].protocol.allows_read_only);
            if !is_allowed || response.read_only != Some(true) {
                let detail = format!("member {at} sent {response:?} on connection {conn}");
                return violated(self.now_ms, "read-only service needs the flag", detail);
            }
            self.model.read_only_sessions.extend(is_accepted.then_some(response.session_id));
        } else if let Some(link) = self.model.clients.links.get(&conn).filter(|link| link.has_unguessable_password)
            && let Some(running) = self.members[at].running.as_ref().filter(|_| !is_accepted)
        {
            self.oracle.reported_expiries.entry(link.requested_session).or_insert(running.shared.tree().last_zxid());
        }
        self.operator_connected(conn, response);
        let running = self.members[at].running.as_mut();
        let Some(connection) = running.and_then(|it| it.connections.get_mut(&conn)) else { return Ok(()) };
        connection.set_session(response.session_id);
        self.send_to_client(conn, SimConnectionMessage::Frame(response.to_bytes()));
        if is_accepted {
            self.oracle.check_accepted_session(self.now_ms, &self.members[at], response.session_id, resumed)
        } else {
            self.close_connection(at, conn, false);
            Ok(())
        }
    }

    pub(super) fn on_member_message(
        &mut self,
        conn: ConnId,
        message: SimConnectionMessage,
    ) -> Result<(), SimViolation> {
        let now_ms = self.now_ms;
        let Some(link) = self.model.clients.links.get(&conn) else { return Ok(()) };
        let Some(index) = link.client else {
            self.model.clients.external_inbox.push((conn, message));
            return Ok(());
        };
        let client = &mut self.model.clients.all[index];
        if client.conn != Some(conn) || client.has_crashed {
            return Ok(());
        }
        let SimConnectionMessage::Frame(frame) = message else {
            client.conn = None;
            client.protocol.on_disconnect(now_ms);
            return Ok(());
        };
        client.last_received_ms = now_ms;
        let header = ReplyHeader::from_bytes(&frame).ok().filter(|_| client.protocol.is_open());
        if let Some(header) = header.as_ref().filter(|header| header.xid == UNKNOWN_REQUEST.xid) {
            return client.check_unknown_reply(now_ms, header.err);
        }
        if let Some(header) = header.as_ref().filter(|_| client.persistent_watches.is_some()) {
            self.model.watcher_frames.entry(conn).or_default().push(frame.clone());
            if header.xid == xid::NOTIFICATION || SimPersistentWatchSet::from_xid(header.xid).is_some() {
                return Ok(());
            }
        }
        let received = client.protocol.on_frame(now_ms, &frame);
        let received = received.or_else(|error| violated(now_ms, "replies are valid", error.to_string()))?;
        if let (DecodedServerFrame::Response(request, _), Some(header)) = (&received, header) {
            client.check_reply_order(now_ms, request, header.zxid)?;
            if self.model.read_only_sessions.contains(&client.protocol.session()) {
                let case = check_read_only_reply(now_ms, request, header.err)?;
                *self.model.read_only_cases.entry(case).or_default() += 1;
            }
        }
        match received {
            DecodedServerFrame::Connected => {
                client.since_ms = now_ms;
                if let Some(watches) = client.persistent_watches {
                    self.send_frame(index, watches.restore());
                } else if let Some(watches) = client.protocol.restore_watches() {
                    self.send_request(index, watches);
                }
            }
            DecodedServerFrame::SessionExpired => client.conn = None,
            DecodedServerFrame::Response(ModelRequest::Close, ModelResponse::Done) => {
                client.conn = None;
                client.protocol.on_disconnect(now_ms);
                client.protocol.reset_session();
            }
            DecodedServerFrame::Response(request, response) => {
                client.wrote_after_faults |=
                    now_ms > self.options.faults_ms && request.is_write() && !is_failure(&response);
            }
            DecodedServerFrame::Other => {}
        }
        Ok(())
    }

    /// Checks a session expiry. Once the faults have been over for a while, a connected client's session must not
    /// expire.
    pub(super) fn check_expiry(&mut self, session: i64) -> Result<(), SimViolation> {
        let now_ms = self.now_ms;
        let settled = now_ms > self.options.faults_ms + 4_000;
        let alive = |client: &&SimClient| {
            client.protocol.is_open() && client.protocol.session() == session && !client.has_crashed
        };
        match self.model.clients.all.iter().find(alive) {
            Some(client) if settled && client.since_ms + client.timeout_ms + 500 < now_ms => {
                let detail = format!(
                    "session 0x{session:x} expired, although its client has been connected since {} ms",
                    client.since_ms
                );
                violated(now_ms, "active sessions do not expire", detail)
            }
            _ => Ok(()),
        }
    }

    /// Checks the expiry of a local session, which has no transaction, when member `at` closes its connection.
    pub(super) fn check_local_expiry(&mut self, at: SimMemberIndex, conn: ConnId) -> Result<(), SimViolation> {
        let running = self.members[at].running.as_ref().filter(|_| self.options.has_local_sessions());
        let Some(running) = running.filter(|it| it.replica.role() != ZabRole::Looking) else { return Ok(()) };
        let session = running.connections.get(&conn).map(SimServerConnection::session);
        let ended = session.filter(|id| !running.shared.has_session(*id));
        ended.map_or(Ok(()), |id| self.check_expiry(id))
    }

    /// Checks that every live client is served, and that every session without a live client has expired.
    pub(super) fn check_clients_recovered(&self) -> Result<(), SimViolation> {
        let at_ms = self.now_ms;
        let live_clients = || self.model.clients.all.iter().filter(|client| !client.has_crashed);
        if let Some(client) =
            live_clients().find(|it| !it.protocol.is_open() || it.protocol.in_flight() > 0 || !it.wrote_after_faults)
        {
            let (open, in_flight) = (client.protocol.is_open(), client.protocol.in_flight());
            let detail = format!(
                "{} is stuck (connected: {open}, unanswered requests: {in_flight}, wrote after the faults: {})",
                client.protocol.log().name,
                client.wrote_after_faults
            );
            return violated(at_ms, "clients are served", detail);
        }
        let mut sessions: Vec<i64> = self.oracle.sessions().keys().copied().collect();
        // Check local sessions only if no client has connected recently. A client that has just moved to another member
        // may have left behind a local session whose timeout has not passed yet.
        if live_clients().all(|client| client.since_ms + 4_000 < at_ms) {
            let running = self.members.iter().filter_map(|member| member.running.as_ref());
            sessions.extend(running.flat_map(|it| it.replica.local_session_buckets()).flat_map(|(_, ids)| ids));
        }
        let abandoned = sessions.iter().find(|id| !live_clients().any(|client| client.protocol.session() == **id));
        match abandoned {
            Some(session) => violated(at_ms, "abandoned sessions expire", format!("0x{session:x} has no live client")),
            None => Ok(()),
        }
    }

    /// Draws a client's next request.
    fn draw_request(&mut self, index: usize) -> ModelRequest {
        let watch = self.rng.u8(..3) == 0 && self.model.clients.all[index].persistent_watches.is_none();
        let path = self.draw_path();
        match self.rng.u8(..100) {
            0..18 => ModelRequest::GetData { path, watch },
            18..28 => ModelRequest::Exists { path, watch },
            28..38 => {
                let path = ["/a", "/b", "/c"][self.rng.usize(..3)].to_owned();
                ModelRequest::GetChildren { path, watch }
            }
            38..44 => ModelRequest::Sync { path },
            44..92 => self.draw_write(),
            _ => {
                let count = self.rng.usize(1..4);
                let draw = |_| if self.rng.u8(..4) == 0 { self.draw_check() } else { self.draw_write() };
                ModelRequest::Multi((0..count).map(draw).collect())
            }
        }
    }

    fn draw_check(&mut self) -> ModelRequest {
        ModelRequest::Check { path: self.draw_path(), version: self.rng.i32(-1..4) }
    }

    fn draw_write(&mut self) -> ModelRequest {
        self.model.clients.write_counter += 1;
        let data = Bytes::from(self.model.clients.write_counter.to_string());
        let path = self.draw_path();
        match self.rng.u8(..100) {
            0..40 => {
                ModelRequest::SetData { path, data, version: if self.rng.bool() { -1 } else { self.rng.i32(0..6) } }
            }
            40..62 => ModelRequest::Create { path, data, mode: CreateMode::Persistent },
            62..74 => ModelRequest::Create { path, data, mode: CreateMode::Ephemeral },
            74..82 => {
                let mode = [CreateMode::PersistentSequential, CreateMode::EphemeralSequential][self.rng.usize(..2)];
                let path = ["/a/s-", "/b/s-"][self.rng.usize(..2)].to_owned();
                ModelRequest::Create { path, data, mode }
            }
            _ => ModelRequest::Delete { path, version: if self.rng.bool() { -1 } else { self.rng.i32(0..3) } },
        }
    }

    fn draw_path(&mut self) -> String {
        let top = ["/a", "/b", "/c"][self.rng.usize(..3)];
        match self.rng.u8(..5) {
            0..2 => top.to_owned(),
            _ => format!("{top}/{}", ["x", "y", "s-0000000001"][self.rng.usize(..3)]),
        }
    }
}

/// Returns true if a request has failed. A failed multi reports its errors in the results of its operations.
fn is_failure(response: &ModelResponse) -> bool {
    match response {
        ModelResponse::Error(_) => true,
        ModelResponse::Multi(results) => results.iter().any(is_failure),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use menagerie_core::wire::proto::{MultiResponse, MultiResult};

    use super::super::ServerSimOptions;
    use super::*;

    /// Returns whether a multi with this result, after the faults, satisfies the liveness check.
    fn is_served_after_multi(result: MultiResult) -> bool {
        let mut world = ServerSimWorld::new(ServerSimOptions::for_seed(1));
        world.now_ms = world.options.faults_ms + 1;
        world.new_client(1);
        world.connect_client(0);
        let conn = world.model.clients.next_conn;
        let connected = ConnectResponse { timeout_ms: 1_000, session_id: 7, ..ConnectResponse::default() };
        assert!(world.on_member_message(conn, SimConnectionMessage::Frame(connected.to_bytes())).is_ok());
        world.send_request(0, ModelRequest::Multi(vec![ModelRequest::Delete { path: "/a".into(), version: -1 }]));
        let header = ReplyHeader { xid: 1, zxid: Zxid(1), err: 0 };
        let reply = [header.to_bytes(), MultiResponse { results: vec![result] }.to_bytes()].concat();
        assert!(world.on_member_message(conn, SimConnectionMessage::Frame(reply.into())).is_ok());
        world.check_clients_recovered().is_ok()
    }

    /// Regression test: a failed multi counted as a successful write, because its reply header has no error.
    #[test]
    fn failed_multi_does_not_satisfy_the_liveness_check() {
        assert!(is_served_after_multi(MultiResult::Deleted));
        assert!(!is_served_after_multi(MultiResult::Error { err: ErrorCode::NoNode.code() }));
    }
}
