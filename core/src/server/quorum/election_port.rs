//! Connection management for the election port. Keeps at most one connection per peer, opened by the server with the
//! larger id, as in ZooKeeper's `QuorumCnxManager`.
//!
//! A single task owns the peer table and processes commands; it never waits on a socket. ZooKeeper reconnects only when
//! it has a notification to send. Menagerie keeps reconnecting, with a backoff that grows to one second. If the
//! server with the larger id cannot connect, two Menagerie members keep the connection from the other one instead.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::authorization::InboundPeerIdentity;
use super::dial::{self, DnsFailurePolicy};
use super::security::{PeerStream, describe_error};
use super::{QuorumTransportState, election_connection, reports};
use crate::server::capacity::slots::PortConnectionPermit;
use crate::wire::jute::Encode;
use crate::wire::quorum::{ElectionGreeting, VoteNotification};
use crate::wire::{HostPort, is_wildcard_host};
use crate::zab::{ServerId, ZabInput};

/// Initial and maximum backoff after a failed connection attempt or a short-lived connection.
const BACKOFF_RANGE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));
/// How long to wait for a peer with a larger id to connect back. Connecting again sooner would make that peer drop the
/// connection it has just opened.
const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum interval between warnings about the same unreachable member.
const WARN_INTERVAL: Duration = Duration::from_mins(1);
/// A connection that closes sooner than this may have been refused. The peer's checks can include DNS lookups.
const REFUSAL_WINDOW: Duration = Duration::from_secs(10);
/// Number of consecutive connections that a member must close before this server logs that it is being refused.
const REFUSALS_BEFORE_WARNING: u32 = 4;
/// How long a non-member's request to connect back is remembered while connecting fails. This covers its next greeting,
/// whose connection is then kept.
const NON_MEMBER_DIAL_BACK_WINDOW: Duration = Duration::from_secs(3);
/// Maximum number of peers that are neither members nor in `quorum.allowedObservers`, such as servers waiting to join.
const MAX_UNLISTED_PEERS: usize = 32;
/// The wildcard id sent by observers of old ZooKeeper versions. Each such peer is assigned a unique negative id.
const WILDCARD_OBSERVER_ID: ServerId = ServerId::MAX;

/// An event for the task that owns the peer table.
enum ElectionPortEvent {
    Notify {
        to: ServerId,
        frame: Bytes,
    },
    GreetingReceived {
        greeting: ElectionGreeting,
        input: BytesMut,
        stream: PeerStream,
    },
    /// An outgoing connection succeeded, and the peer will use it instead of connecting back. Such a peer usually has a
    /// smaller id.
    Dialled {
        peer: ServerId,
        stream: PeerStream,
        input: BytesMut,
    },
    /// Sent the greeting to a peer with a larger id, which will connect back.
    DialBackRequested {
        peer: ServerId,
    },
    DialFailed {
        peer: ServerId,
        error: io::Error,
    },
    Closed {
        peer: ServerId,
        connection: u64,
    },
    Retry {
        peer: ServerId,
    },
    MembersChanged,
    /// Close the connections of servers that may no longer join.
    CloseUnlisted,
}

/// Handle to the task that manages election connections.
#[derive(Clone)]
pub(super) struct ElectionPortHandle {
    shared: Arc<QuorumTransportState>,
    commands: mpsc::UnboundedSender<ElectionPortEvent>,
}

impl ElectionPortHandle {
    pub(super) fn start(shared: &Arc<QuorumTransportState>) -> Self {
        let (commands, mut receiver) = mpsc::unbounded_channel();
        let mut table = ElectionPeerTable {
            shared: Arc::clone(shared),
            commands: commands.clone(),
            peers: BTreeMap::new(),
            last_connection_id: 0,
            next_wildcard_id: -1,
        };
        shared.spawn(async move {
            while let Some(command) = receiver.recv().await {
                table.handle(command);
            }
        });
        ElectionPortHandle { shared: Arc::clone(shared), commands }
    }

    pub(super) fn notify(&self, to: ServerId, notification: &VoteNotification) {
        let frame = reports::encode_notification(notification);
        self.command(ElectionPortEvent::Notify { to, frame });
    }

    pub(super) fn members_changed(&self) {
        self.command(ElectionPortEvent::MembersChanged);
    }

    pub(super) fn close_unlisted(&self) {
        self.command(ElectionPortEvent::CloseUnlisted);
    }

    /// Handles an incoming connection: reads the greeting, then authenticates and authorizes the peer.
    pub(super) fn accepted(&self, mut stream: PeerStream, remote: SocketAddr, slot: PortConnectionPermit) {
        let elections = self.clone();
        self.shared.spawn_evictable(slot.eviction(), async move {
            let (_slot, shared) = (slot, &elections.shared);
            let timeout = shared.settings.greeting_timeout;
            let Ok(received) = tokio::time::timeout(timeout, election_connection::greeting(&mut stream)).await else {
                tracing::warn!(%remote, "timed out waiting for the peer's greeting; closing election connection");
                return;
            };
            let (greeting, is_report, mut input) = match received {
                Ok(received) => received,
                Err(error) => {
                    tracing::warn!(%remote, %error, "cannot read the peer's greeting; closing election connection");
                    return;
                }
            };
            let peer = greeting.server_id;
            if let Some(auth) = &shared.settings.auth
                && let Err(error) = auth.authenticate_incoming(shared, &mut stream, &mut input, timeout).await
            {
                return tracing::warn!(peer, %remote, %error, "authentication failed; closing election connection");
            }
            let credentials = InboundPeerIdentity::of(&stream);
            if let Err(error) = credentials.authorize(shared, peer).await {
                return tracing::warn!(
                    peer,
                    %remote,
                    %error,
                    "peer is not a member, or its certificate is for another host; closing election connection"
                );
            }
            if is_report {
                return reports::accepted(shared, peer, stream, input).await;
            }
            let hosts = shared.addresses.hosts_of(peer);
            dial::forget_if_moved(&shared.resolved_hosts, &hosts, remote.ip());
            elections.command(ElectionPortEvent::GreetingReceived { greeting, input, stream });
        });
    }

    fn command(&self, command: ElectionPortEvent) {
        // Sending fails only after shutdown, when the command no longer matters.
        let _ = self.commands.send(command);
    }
}

/// The state of all election peers, owned by a single task.
struct ElectionPeerTable {
    shared: Arc<QuorumTransportState>,
    commands: mpsc::UnboundedSender<ElectionPortEvent>,
    peers: BTreeMap<ServerId, ElectionPeerConnectionState>,
    /// Counter for connection ids, so that the close of an old connection is not attributed to its replacement.
    last_connection_id: u64,
    next_wildcard_id: ServerId,
}

struct ElectionPeerConnectionState {
    /// The latest notification for this peer, as a frame. Empty until the first one is sent.
    latest_notification: watch::Sender<Bytes>,
    connection: Option<(u64, DropGuard)>,
    /// When the latest connection was opened.
    opened: Instant,
    /// How old the connection must be for a greeting from a peer with a smaller id to replace it.
    ///
    /// A peer with slow DNS repeats its greeting before it has accepted the connection that it asked for, so each
    /// replacement doubles this time. It starts at zero, because the connection may lead to a server that is gone.
    /// It returns to zero if no connection has been opened for `initLimit`.
    min_connection_age: Duration,
    /// Whether a connection attempt is in progress.
    dialling: bool,
    /// The timer of a scheduled connection attempt. Dropping it cancels the attempt.
    retry: Option<DropGuard>,
    backoff: Duration,
    /// When this peer was last logged as unreachable.
    warned: Option<Instant>,
    /// The link state last reported to the event loop.
    up: Option<bool>,
    /// Addresses from the peer's greeting, used if the member list lacks the peer or is out of date.
    advertised: Vec<HostPort>,
    /// When this peer, which has a smaller id, first asked this server to connect back. Cleared when a connection
    /// opens.
    dial_back_requested: Option<Instant>,
    /// Number of consecutive connections that this peer accepted and soon closed, without connecting back.
    refusals: u32,
}

impl Default for ElectionPeerConnectionState {
    fn default() -> Self {
        ElectionPeerConnectionState {
            latest_notification: watch::Sender::new(Bytes::new()),
            connection: None,
            opened: Instant::now(),
            min_connection_age: Duration::ZERO,
            dialling: false,
            retry: None,
            backoff: BACKOFF_RANGE.0,
            warned: None,
            up: None,
            advertised: Vec::new(),
            dial_back_requested: None,
            refusals: 0,
        }
    }
}

impl ElectionPeerTable {
    fn handle(&mut self, command: ElectionPortEvent) {
        match command {
            ElectionPortEvent::Notify { to, frame } => {
                let state = self.peers.entry(to).or_default();
                state.latest_notification.send_replace(frame);
                if state.retry.is_none() {
                    self.dial(to);
                }
            }
            ElectionPortEvent::GreetingReceived { greeting, input, stream } => {
                self.on_greeting(greeting, input, stream);
            }
            // The peer was removed while this server was connecting, so `CloseUnlisted` may have run already.
            ElectionPortEvent::Dialled { peer, .. } if !self.shared.may_join(peer) => {
                self.on_dial_failed(peer, &io::Error::other("the server is no longer a member"));
            }
            ElectionPortEvent::Dialled { peer, stream, input } => {
                self.clear_dialling(peer);
                self.open(peer, stream, input);
            }
            ElectionPortEvent::DialBackRequested { peer } => {
                self.clear_dialling(peer);
                self.count_refusal(peer);
                self.retry(peer, DIAL_BACK_TIMEOUT);
            }
            ElectionPortEvent::DialFailed { peer, error } => self.on_dial_failed(peer, &error),
            ElectionPortEvent::Closed { peer, connection } => self.on_closed(peer, connection),
            ElectionPortEvent::Retry { peer } => self.dial(peer),
            ElectionPortEvent::MembersChanged => {
                let ElectionPeerTable { shared, peers, .. } = self;
                peers.retain(|peer, state| shared.addresses.is_member(*peer) || state.connection.is_some());
            }
            ElectionPortEvent::CloseUnlisted => {
                let unlisted: Vec<ServerId> =
                    self.peers.keys().copied().filter(|peer| !self.shared.may_join(*peer)).collect();
                for peer in unlisted {
                    self.report_link_state(peer, false);
                    self.peers.remove(&peer);
                }
            }
        }
    }

    fn on_dial_failed(&mut self, peer: ServerId, error: &io::Error) {
        self.clear_dialling(peer);
        let state = self.peers.get(&peer);
        if state.is_some_and(|state| state.connection.is_some()) {
            return;
        }
        let dial_back_requested = state.and_then(|state| state.dial_back_requested);
        if error.kind() == io::ErrorKind::ConnectionRefused {
            // The peer is down, which explains the connections that it closed.
            self.peers.entry(peer).and_modify(|state| state.refusals = 0);
        }
        self.report_link_state(peer, false);
        if self.shared.addresses.is_member(peer) {
            self.warn(peer, error);
            self.retry_later(peer);
        } else if dial_back_requested.is_some_and(|requested| requested.elapsed() < NON_MEMBER_DIAL_BACK_WINDOW) {
            self.retry(peer, DIAL_BACK_TIMEOUT);
        } else {
            self.peers.remove(&peer);
        }
    }

    /// Handles a greeting. Keeps the connection if the peer's id is larger, or if connecting back has not worked.
    /// Otherwise closes it, and connects back unless the current connection is too new to be replaced.
    fn on_greeting(&mut self, greeting: ElectionGreeting, input: BytesMut, stream: PeerStream) {
        let ElectionGreeting { mut server_id, addresses, .. } = greeting;
        let own = self.shared.settings.server_id;
        if server_id == WILDCARD_OBSERVER_ID {
            server_id = self.next_wildcard_id;
            self.next_wildcard_id -= 1;
        }
        if server_id == own {
            tracing::warn!(
                server_id,
                "received a connection from a server with this server's id; two members have the same myid, \
                 or another server.N address leads to this server"
            );
            return;
        }
        let is_unlisted = |peer: ServerId| self.shared.addresses.hosts_of(peer).is_empty();
        let new = is_unlisted(server_id) && !self.peers.contains_key(&server_id);
        if new && self.peers.keys().filter(|peer| is_unlisted(**peer)).count() >= MAX_UNLISTED_PEERS {
            tracing::warn!(
                peer = server_id,
                limit = MAX_UNLISTED_PEERS,
                "too many non-member servers on the election port; closing the new connection. Add observers to the \
                 member list or to quorum.allowedObservers"
            );
            return;
        }
        let state = self.peers.entry(server_id).or_default();
        state.refusals = 0;
        state.advertised = addresses.into_iter().filter(|address| !is_wildcard_host(&address.host)).collect();
        if server_id < own && state.connection.is_some() {
            if state.opened.elapsed() < state.min_connection_age {
                return;
            }
            let doubled = state.min_connection_age.saturating_mul(2).max(DIAL_BACK_TIMEOUT);
            state.min_connection_age = doubled.min(self.shared.settings.init_timeout);
        }
        let requested = *state.dial_back_requested.get_or_insert_with(Instant::now);
        if server_id > own || requested.elapsed() >= DIAL_BACK_TIMEOUT / 2 {
            self.open(server_id, stream, input);
        } else {
            drop(stream);
            state.connection = None;
            self.dial(server_id);
        }
    }

    fn open(&mut self, peer: ServerId, stream: PeerStream, input: BytesMut) {
        self.last_connection_id += 1;
        let connection = self.last_connection_id;
        let closed = CancellationToken::new();
        let state = self.peers.entry(peer).or_default();
        state.retry = None;
        state.dial_back_requested = None;
        if state.opened.elapsed() >= self.shared.settings.init_timeout {
            state.min_connection_age = Duration::ZERO;
        }
        state.opened = Instant::now();
        state.connection = Some((connection, closed.clone().drop_guard()));
        let latest_notification = state.latest_notification.subscribe();
        self.report_link_state(peer, true);
        let (shared, commands) = (Arc::clone(&self.shared), self.commands.clone());
        self.shared.spawn(async move {
            let ended = tokio::select! {
                ended = election_connection::run(peer, stream, input, latest_notification, &shared) => ended,
                () = closed.cancelled() => Ok(()),
            };
            if let Err(error) = ended {
                tracing::info!(peer, error = %describe_error(&error), "election connection closed");
            }
            let _ = commands.send(ElectionPortEvent::Closed { peer, connection });
        });
    }

    fn on_closed(&mut self, peer: ServerId, connection: u64) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if state.connection.as_ref().is_none_or(|(current, _)| *current != connection) {
            return;
        }
        state.connection = None;
        // Reset the backoff only if the connection lasted: a peer that rejects this server closes each one at once.
        if state.opened.elapsed() >= BACKOFF_RANGE.1 {
            state.backoff = BACKOFF_RANGE.0;
        }
        if state.opened.elapsed() >= REFUSAL_WINDOW {
            state.refusals = 0;
        }
        self.count_refusal(peer);
        self.report_link_state(peer, false);
        if !self.shared.addresses.is_member(peer) {
            self.peers.remove(&peer);
        } else if peer < self.shared.settings.server_id {
            self.retry_later(peer);
        } else {
            // The peer has the larger id and should reconnect. Prompt it only if it does not.
            self.retry(peer, DIAL_BACK_TIMEOUT);
        }
    }

    /// Connects to `peer`, unless a connection exists or is being opened.
    fn dial(&mut self, peer: ServerId) {
        let own = self.shared.settings.server_id;
        let Some(state) = self.peers.get_mut(&peer) else { return };
        state.retry = None;
        if peer == own || state.dialling || state.connection.is_some() {
            return;
        }
        state.dialling = true;
        let latest_notification = state.latest_notification.subscribe();
        let (listed, advertised) = (self.shared.addresses.election(peer), state.advertised.clone());
        let (shared, commands) = (Arc::clone(&self.shared), self.commands.clone());
        self.shared.spawn(async move {
            let command = match greet(&shared, listed, advertised).await {
                Ok((stream, input)) if peer < own => ElectionPortEvent::Dialled { peer, stream, input },
                // The peer either closes the connection and connects back, or keeps it and sends its notification.
                Ok((mut stream, mut input)) => {
                    if input.is_empty() {
                        let read = read_if_kept(&mut stream, &mut input, &latest_notification);
                        drop(tokio::time::timeout(DIAL_BACK_TIMEOUT, read).await);
                    }
                    if input.is_empty() {
                        ElectionPortEvent::DialBackRequested { peer }
                    } else {
                        ElectionPortEvent::Dialled { peer, stream, input }
                    }
                }
                Err(error) => ElectionPortEvent::DialFailed { peer, error },
            };
            let _ = commands.send(command);
        });
    }

    /// Logs that a member is unreachable, at most once per `WARN_INTERVAL` as a warning. A stopped member, a wrong port
    /// and a firewall are indistinguishable here, and all need the operator's attention.
    fn warn(&mut self, peer: ServerId, error: &io::Error) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if state.warned.is_some_and(|warned| warned.elapsed() < WARN_INTERVAL) {
            tracing::debug!(peer, %error, "cannot connect to a member's election port");
            return;
        }
        state.warned = Some(Instant::now());
        let addresses: Vec<String> = self.shared.addresses.election(peer).iter().map(ToString::to_string).collect();
        let addresses = addresses.join(" ");
        tracing::warn!(peer, addresses, %error, "cannot reach the election port of a member; retrying");
    }

    /// Counts a connection that `peer` closed. If that keeps happening and members must authenticate, logs the likely
    /// cause once. The protocol has no message for a refusal.
    fn count_refusal(&mut self, peer: ServerId) {
        let Some(state) = self.peers.get_mut(&peer).filter(|state| state.connection.is_none()) else { return };
        state.refusals = state.refusals.saturating_add(1);
        if state.refusals == REFUSALS_BEFORE_WARNING && self.shared.settings.requires_authentication() {
            tracing::warn!(
                peer,
                server_id = self.shared.settings.server_id,
                "a member keeps closing election connections; its member list probably lacks this server, or it \
                 rejects this server's certificate. Add this server with reconfig, a server.N line or \
                 quorum.allowedObservers on the members; their logs give the reason"
            );
        }
    }

    /// Schedules a connection attempt after the current backoff, and doubles the backoff.
    fn retry_later(&mut self, peer: ServerId) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let delay = state.backoff;
        state.backoff = (delay * 2).min(BACKOFF_RANGE.1);
        self.retry(peer, delay);
    }

    fn retry(&mut self, peer: ServerId, delay: Duration) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let dropped = CancellationToken::new();
        state.retry = Some(dropped.clone().drop_guard());
        let commands = self.commands.clone();
        self.shared.spawn(async move {
            tokio::select! {
                () = tokio::time::sleep(delay) => drop(commands.send(ElectionPortEvent::Retry { peer })),
                () = dropped.cancelled() => {}
            }
        });
    }

    fn clear_dialling(&mut self, peer: ServerId) {
        if let Some(state) = self.peers.get_mut(&peer) {
            state.dialling = false;
        }
    }

    fn report_link_state(&mut self, peer: ServerId, up: bool) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        // A replacement connection is also reported as up, so that the event loop resends its notification.
        if up || state.up != Some(false) {
            state.up = Some(up);
            let input = if up { ZabInput::ElectionLinkUp { peer } } else { ZabInput::ElectionLinkDown { peer } };
            (self.shared.inputs)(input.into());
        }
    }
}

/// Waits until a peer with a larger id closes the connection or sends data, which shows that it keeps the connection.
///
/// Sends this server's latest notification if the peer stays silent, because a voter never sends first to an observer.
async fn read_if_kept(
    stream: &mut PeerStream,
    input: &mut BytesMut,
    latest_notification: &watch::Receiver<Bytes>,
) -> io::Result<usize> {
    if let Ok(read) = tokio::time::timeout(DIAL_BACK_TIMEOUT / 4, stream.read_buf(input)).await {
        return read;
    }
    let frame = latest_notification.borrow().clone();
    stream.write_all(&frame).await?;
    stream.flush().await?;
    stream.read_buf(input).await
}

/// Connects to a peer, sends the greeting and authenticates if configured. Returns the stream and any bytes read ahead.
///
/// The `advertised` addresses are tried only if the `listed` ones fail. Otherwise a former server with the same id
/// could be mistaken for the member, or a deliberate partition be bypassed.
async fn greet(
    shared: &QuorumTransportState,
    listed: Vec<HostPort>,
    advertised: Vec<HostPort>,
) -> io::Result<(PeerStream, BytesMut)> {
    let settings = &shared.settings;
    let connect = |addresses| dial::connect_any(shared, addresses, settings.connect_timeout, DnsFailurePolicy::Fail);
    let (mut stream, host) = match connect(listed).await {
        Err(_) if !advertised.is_empty() => connect(advertised).await?,
        dialled => dialled?,
    };
    let (server_id, multi_address) = (settings.server_id, settings.multi_address);
    let greeting = ElectionGreeting { server_id, addresses: shared.addresses.election(server_id), multi_address };
    stream.write_all(&greeting.to_bytes()).await?;
    stream.flush().await?;
    let input = match &settings.auth {
        Some(auth) => auth.log_in_within(settings.greeting_timeout, &mut stream, &host).await?,
        None => BytesMut::new(),
    };
    Ok((stream, input))
}
