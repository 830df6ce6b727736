//! The registry of client connections, with each connection's outgoing queue and statistics. The replica delivers
//! replies and watch events through it.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::connection_stats::ConnectionStats;
use super::outbox::ConnectionOutbox;
use super::socket::AcceptedClientSocket;
use super::throttle::{ClientBufferBudget, ExpensiveReadGate};
use crate::nonpoison::Mutex;
use crate::replica::session_identity::is_identity_record;
use crate::replica::{ConnId, ReplyAndWatchEventSink};
use crate::server::telemetry::audit::{self, AuditLog, AuditRecord};
use crate::server::telemetry::clock::UptimeClock;
use crate::server::telemetry::failed_logins::FailedLogins;
use crate::server::telemetry::metrics::ServerMetrics;
use crate::state::auth::{AclVerdictCache, AuthConfig};
use crate::state::session::DeterministicIdMap;
use crate::state::tree::DataTreeChange;
use crate::wire::proto::ConnectResponse;
use crate::wire::{Acl, Id, Perms, WatchEventType, frame};

/// Maximum bytes queued for one connection. Exceeding it closes the connection, which bounds the memory used by a
/// client that stops reading.
const MAX_QUEUED_BYTES: usize = 16 << 20;
/// The reduced per-connection limit. It applies to a stalled socket while all connections together exceed
/// `MAX_TOTAL_QUEUED_BYTES`, and to every connection above `MAX_TOTAL_BURST_BYTES`.
const MAX_QUEUED_BYTES_UNDER_PRESSURE: usize = 256 << 10;
const MAX_TOTAL_QUEUED_BYTES: usize = 64 << 20;
/// Leaves room for the events of one large transaction, which are all queued before any connection can send them.
const MAX_TOTAL_BURST_BYTES: usize = 256 << 20;
/// How long a blocked socket must accept nothing to count as stalled. Any socket blocks briefly during a large burst.
const STALL_TIMEOUT_MS: u64 = 1_000;
/// Estimated memory overhead per queued frame, in bytes.
const FRAME_OVERHEAD: usize = 64;
/// Maximum bytes of pending and partially received requests across all connections. Above it, a connection takes a new
/// request only while it has no pending one.
const MAX_TOTAL_RECEIVED_BYTES: usize = 64 << 20;

/// A message for a connection's task.
#[derive(Debug)]
pub(crate) enum ConnectionOutboxMessage {
    /// An encoded watch event.
    Event(Bytes),
    /// Replies to the oldest requests that the connection forwarded to the replica.
    Reply { frames: Bytes, close: bool },
    /// One reply to a forwarded request, as its header and a body that other replies may share. The replica limits the
    /// memory of shared bodies. Boxed to keep messages small.
    SharedReply(Box<[Bytes; 2]>),
    /// The response to the connect request.
    Connected(ConnectResponse),
}

/// The state of one connection that is shared with the rest of the server.
#[derive(Debug)]
pub(crate) struct ConnectionHandle {
    pub(crate) remote: SocketAddr,
    #[cfg_attr(not(feature = "admin"), allow(dead_code, reason = "only the admin HTTP server reads it"))]
    pub(crate) is_tls: bool,
    /// The time the connection was accepted, in milliseconds since the Unix epoch.
    pub(crate) established_ms: i64,
    /// The session ID, or 0 if there is no session.
    pub(crate) session: AtomicI64,
    /// The session's timeout in milliseconds.
    pub(crate) timeout_ms: AtomicU64,
    /// Monotonic time of the last client activity, or of the accept, in milliseconds. See
    /// [`ConnectionHandle::last_activity_ms`].
    pub(crate) activity_ms: AtomicU64,
    /// True while backpressure leaves the client's input unread. Its session is kept alive meanwhile.
    read_paused: AtomicBool,
    /// Whether the connection takes new requests. False while backpressure, a rate limit, an operator action or a
    /// pending SASL login step pauses it, and after a four-letter word.
    pub(crate) reading: AtomicBool,
    /// Whether the connection is blocked until the client reads its output.
    pub(crate) writing: AtomicBool,
    /// While `writing` is set, the monotonic time in milliseconds at which the socket counts as stalled.
    pub(crate) stall_deadline_ms: AtomicU64,
    /// The number and total size of requests that were read but not yet answered.
    pub(crate) pending_requests: AtomicUsize,
    pub(crate) pending_bytes: AtomicUsize,
    /// Received bytes that have not been taken as requests yet, because a frame is incomplete or requests are paused.
    pub(crate) input_bytes: AtomicUsize,
    clock: UptimeClock,
    metrics: Arc<ServerMetrics>,
    stats: Mutex<ConnectionStats>,
    /// The client's identities, for ACL checks on watch events. `None` if its only identity is its IP address.
    ids: Mutex<Option<Arc<[Id]>>>,
    queued: AtomicUsize,
    queued_bytes: AtomicUsize,
    total_queued: Arc<ClientBufferBudget>,
    outbox: ConnectionOutbox<ConnectionOutboxMessage>,
    /// Whether a message was dropped because the queue was full. Nothing may be sent after the gap, or the client would
    /// wrongly assume that it is up to date.
    pub(crate) has_gap: AtomicBool,
    /// Whether the connection is in the registry's `pending_wakeups` list.
    needs_wakeup: AtomicBool,
    /// Whether the connection is in the registry's `active` list.
    is_active: AtomicBool,
}

impl ConnectionOutboxMessage {
    /// Returns the estimated memory use of this message while queued, in bytes.
    fn cost(&self) -> usize {
        FRAME_OVERHEAD
            + match self {
                ConnectionOutboxMessage::Event(frame) | ConnectionOutboxMessage::Reply { frames: frame, .. } => {
                    frame.len()
                }
                ConnectionOutboxMessage::SharedReply(parts) => size_of::<[Bytes; 2]>() + parts[0].len(),
                ConnectionOutboxMessage::Connected(_) => 0,
            }
    }
}

impl ConnectionHandle {
    pub(crate) fn new(
        remote: SocketAddr,
        clock: UptimeClock,
        metrics: Arc<ServerMetrics>,
        registry: &ConnectionRegistry,
    ) -> Self {
        let now = clock.now();
        ConnectionHandle {
            remote,
            is_tls: false,
            established_ms: now.wall_ms,
            session: AtomicI64::new(0),
            timeout_ms: AtomicU64::new(0),
            activity_ms: AtomicU64::new(now.monotonic_ms),
            read_paused: AtomicBool::new(false),
            reading: AtomicBool::new(true),
            writing: AtomicBool::new(false),
            stall_deadline_ms: AtomicU64::new(0),
            pending_requests: AtomicUsize::new(0),
            pending_bytes: AtomicUsize::new(0),
            input_bytes: AtomicUsize::new(0),
            clock,
            metrics,
            stats: Mutex::default(),
            ids: Mutex::default(),
            queued: AtomicUsize::new(0),
            queued_bytes: AtomicUsize::new(0),
            total_queued: Arc::clone(&registry.queued),
            outbox: ConnectionOutbox::new(),
            has_gap: AtomicBool::new(false),
            needs_wakeup: AtomicBool::new(false),
            is_active: AtomicBool::new(false),
        }
    }

    /// Records whether `socket` uses TLS.
    pub(crate) fn with_socket(mut self, socket: &AcceptedClientSocket) -> Self {
        self.is_tls = !matches!(socket, AcceptedClientSocket::Plain(_));
        self
    }

    /// Queues a message without waking the connection's task. If that would exceed the queue limit, drops this and all
    /// later messages, and closes the connection.
    pub(crate) fn queue(&self, outgoing: ConnectionOutboxMessage) {
        if self.has_gap.load(Ordering::Relaxed) {
            return;
        }
        let cost = outgoing.cost();
        self.queued.fetch_add(1, Ordering::Relaxed);
        self.total_queued.add(cost);
        let is_reduced =
            self.is_under_memory_pressure() && (self.is_stalled() || self.total_queued.used() > MAX_TOTAL_BURST_BYTES);
        let limit_bytes = if is_reduced { MAX_QUEUED_BYTES_UNDER_PRESSURE } else { MAX_QUEUED_BYTES };
        let before = self.queued_bytes.fetch_add(cost, Ordering::Relaxed);
        // An empty queue accepts a message of any size.
        if before > 0 && before + cost > limit_bytes {
            self.metrics.slow_readers_closed.add(1);
            tracing::warn!(
                remote = %self.remote,
                limit_bytes,
                "client is not reading its responses; closing the connection"
            );
            self.has_gap.store(true, Ordering::Relaxed);
            self.close();
            self.release_queued(cost);
            return;
        }
        self.outbox.push(outgoing);
    }

    /// Restarts the timeout after which a blocked socket counts as stalled. Call this when a write blocks or proceeds.
    pub(crate) fn reset_stall_deadline(&self) {
        self.stall_deadline_ms.store(self.clock.monotonic_ms() + STALL_TIMEOUT_MS, Ordering::Relaxed);
    }

    fn is_stalled(&self) -> bool {
        self.writing.load(Ordering::Relaxed)
            && self.clock.monotonic_ms() >= self.stall_deadline_ms.load(Ordering::Relaxed)
    }

    /// Returns whether the output queued on all connections exceeds the server-wide limit. If so, reads are not
    /// dispatched to the replica, and stalled connections have a lower limit.
    pub(crate) fn is_under_memory_pressure(&self) -> bool {
        self.total_queued.is_exceeded()
    }

    /// Wakes the connection's task.
    pub(crate) fn wake(&self) {
        self.outbox.wake();
    }

    /// Signals the connection's task to close the connection.
    pub(crate) fn close(&self) {
        self.outbox.close();
    }

    /// Returns whether the connection's task has been signalled to close the connection.
    pub(crate) fn is_closed(&self) -> bool {
        self.outbox.is_closed()
    }

    /// Waits for the signal to close. Only the connection's task may call this.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> {
        self.outbox.closed()
    }

    /// Removes the oldest queued message. Only the connection's task may call this.
    pub(crate) fn try_recv(&self) -> Option<ConnectionOutboxMessage> {
        self.outbox.pop().inspect(|outgoing| self.release_queued(outgoing.cost()))
    }

    /// Waits for the next queued message and removes it. Only the connection's task may call this. Cancel safe.
    pub(crate) async fn recv(&self) -> ConnectionOutboxMessage {
        let outgoing = self.outbox.next().await;
        self.release_queued(outgoing.cost());
        outgoing
    }

    /// Waits until a message is queued. Only the connection's task may call this, because the outbox stores one waker.
    pub(crate) fn has_output(&self) -> impl Future<Output = ()> {
        self.outbox.non_empty()
    }

    /// Returns whether the outgoing queue is empty.
    pub(crate) fn is_idle(&self) -> bool {
        self.outbox.is_empty()
    }

    /// Returns the number of replies in the outgoing queue. Takes time proportional to the length of the queue.
    pub(crate) fn queued_replies(&self) -> usize {
        self.outbox.sum(|outgoing| match outgoing {
            ConnectionOutboxMessage::Reply { frames, .. } => frame::split(frames).count(),
            ConnectionOutboxMessage::SharedReply(_) => 1,
            ConnectionOutboxMessage::Event(_) | ConnectionOutboxMessage::Connected(_) => 0,
        })
    }

    fn release_queued(&self, cost: usize) {
        self.queued.fetch_sub(1, Ordering::Relaxed);
        self.queued_bytes.fetch_sub(cost, Ordering::Relaxed);
        self.total_queued.release(cost);
    }

    /// Returns the monotonic time of the last client activity, in milliseconds.
    ///
    /// While reads are paused this is the current time, because the server causes the silence. The pause ends when
    /// pending requests are answered or a write blocks or fails, and a dead client then times out normally. A rate
    /// limit can pause reads for much longer. The connection then sets a TCP timeout, so that socket writes fail if the
    /// client's host stops acknowledging data.
    pub(crate) fn last_activity_ms(&self) -> u64 {
        let read_paused = self.read_paused.load(Ordering::Relaxed);
        if read_paused { self.clock.monotonic_ms() } else { self.activity_ms.load(Ordering::Relaxed) }
    }

    /// Locks the connection's statistics. Release the guard quickly, because it blocks the connection's task.
    pub(crate) fn stats(&self) -> MutexGuard<'_, ConnectionStats> {
        self.stats.lock()
    }

    /// Returns the client's identities: its IP address, and any that it has authenticated.
    pub(crate) fn ids(&self) -> Arc<[Id]> {
        let authenticated = self.ids.lock().clone();
        authenticated.unwrap_or_else(|| [Id::new("ip", self.remote.ip().to_string())].into())
    }

    /// Replaces the client's identities after a successful authentication.
    pub(crate) fn set_ids(&self, ids: Arc<[Id]>) {
        *self.ids.lock() = Some(ids);
    }

    /// Returns the number and total size of the queued replies and watch events.
    pub(crate) fn queued(&self) -> (usize, usize) {
        (self.queued.load(Ordering::Relaxed), self.queued_bytes.load(Ordering::Relaxed))
    }
}

impl Drop for ConnectionHandle {
    fn drop(&mut self) {
        self.total_queued.release(self.queued_bytes.load(Ordering::Relaxed));
    }
}

/// The set of open client connections.
#[derive(Debug)]
pub(crate) struct ConnectionRegistry {
    connections: Mutex<DeterministicIdMap<ConnId, Arc<ConnectionHandle>>>,
    /// Whether the server is stopping. Accessed only under the `connections` lock.
    is_closed: AtomicBool,
    /// Connections that have new output and whose tasks have not been woken yet.
    pending_wakeups: Mutex<Vec<Arc<ConnectionHandle>>>,
    /// Connections with client activity since the last call to `take_touched_sessions`.
    active: Mutex<Vec<Arc<ConnectionHandle>>>,
    /// Total bytes of pending and partially received requests.
    pub(crate) received: Arc<ClientBufferBudget>,
    /// Total bytes of queued replies and watch events.
    queued: Arc<ClientBufferBudget>,
    pub(crate) read_gate: ExpensiveReadGate,
    /// The number of outstanding requests on connections whose clients are not reading, or whose login is delayed.
    pub(crate) blocked_requests: AtomicUsize,
    /// Limits four-letter words with large responses to one at a time.
    pub(crate) large_response_permit: Semaphore,
    /// Recent failed logins on the client ports and the HTTP port.
    pub(crate) failed_logins: FailedLogins,
}

impl Default for ConnectionRegistry {
    fn default() -> Self {
        ConnectionRegistry {
            connections: Mutex::default(),
            is_closed: AtomicBool::new(false),
            pending_wakeups: Mutex::default(),
            active: Mutex::default(),
            received: ClientBufferBudget::new(MAX_TOTAL_RECEIVED_BYTES),
            queued: ClientBufferBudget::new(MAX_TOTAL_QUEUED_BYTES),
            read_gate: ExpensiveReadGate::default(),
            blocked_requests: AtomicUsize::new(0),
            large_response_permit: Semaphore::new(1),
            failed_logins: FailedLogins::default(),
        }
    }
}

impl ConnectionRegistry {
    pub(crate) fn insert(&self, conn: ConnId, handle: Arc<ConnectionHandle>) {
        let mut connections = self.connections.lock();
        if self.is_closed.load(Ordering::Relaxed) {
            handle.close();
        }
        connections.insert(conn, handle);
    }

    /// Closes all connections, including any that are registered later.
    pub(crate) fn close(&self) {
        let connections = self.connections.lock();
        self.is_closed.store(true, Ordering::Relaxed);
        connections.sorted().for_each(|(_, handle)| handle.close());
    }

    pub(crate) fn remove(&self, conn: ConnId) {
        let removed = self.connections.lock().remove(conn);
        if let Some(handle) = removed {
            // A closed connection must not keep its session alive.
            handle.read_paused.store(false, Ordering::Relaxed);
        }
    }

    pub(crate) fn get(&self, conn: ConnId) -> Option<Arc<ConnectionHandle>> {
        self.connections.lock().get(conn).cloned()
    }

    /// Queues a message for `conn`. Returns `false` if the connection no longer exists.
    pub(crate) fn queue(&self, conn: ConnId, outgoing: ConnectionOutboxMessage) -> bool {
        let connections = self.connections.lock();
        let Some(handle) = connections.get(conn) else { return false };
        self.queue_on(handle, outgoing);
        true
    }

    fn queue_on(&self, handle: &Arc<ConnectionHandle>, outgoing: ConnectionOutboxMessage) {
        handle.queue(outgoing);
        if !handle.needs_wakeup.swap(true, Ordering::Relaxed) {
            self.pending_wakeups.lock().push(Arc::clone(handle));
        }
    }

    /// Returns the total size of the replies and watch events that connections have yet to take, in bytes.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.queued.used()
    }

    /// Wakes the tasks of all connections with new output. Do not call this under the tree lock, because the woken
    /// tasks need it.
    pub(crate) fn wake(&self) {
        let pending = std::mem::take(&mut *self.pending_wakeups.lock());
        for handle in pending {
            handle.needs_wakeup.store(false, Ordering::Relaxed);
            handle.wake();
        }
    }

    /// Returns all connections, ordered by id. Clients come first, in the order in which they were accepted. The
    /// socketless entries of running operator actions and console writes follow.
    pub(crate) fn all(&self) -> Vec<Arc<ConnectionHandle>> {
        self.connections.lock().sorted().map(|(_, handle)| Arc::clone(handle)).collect()
    }

    #[cfg(feature = "admin")]
    pub(crate) fn by_id(&self) -> std::collections::BTreeMap<ConnId, Arc<ConnectionHandle>> {
        self.connections.lock().sorted().map(|(conn, handle)| (conn, Arc::clone(handle))).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.connections.lock().len()
    }

    /// Records client activity on a connection at monotonic time `now_ms`.
    pub(crate) fn record_activity(&self, handle: &Arc<ConnectionHandle>, now_ms: u64) {
        handle.activity_ms.store(now_ms, Ordering::Relaxed);
        self.mark_active(handle);
    }

    /// Sets whether backpressure has paused reads on a connection. Its session counts as active during the pause.
    pub(crate) fn set_read_paused(&self, handle: &Arc<ConnectionHandle>, read_paused: bool) {
        if handle.read_paused.load(Ordering::Relaxed) != read_paused {
            handle.activity_ms.store(handle.clock.monotonic_ms(), Ordering::Relaxed);
            handle.read_paused.store(read_paused, Ordering::Relaxed);
            self.mark_active(handle);
        }
    }

    fn mark_active(&self, handle: &Arc<ConnectionHandle>) {
        if !handle.is_active.swap(true, Ordering::AcqRel) {
            self.active.lock().push(Arc::clone(handle));
        }
    }

    /// Returns the sessions with activity since the last call, each with the monotonic time of its last activity. A
    /// session whose reads are paused by backpressure counts as active now.
    pub(crate) fn take_touched_sessions(&self) -> Vec<(i64, u64)> {
        let active = std::mem::take(&mut *self.active.lock());
        let (mut touched, mut read_paused) = (Vec::with_capacity(active.len()), Vec::new());
        for handle in active {
            if handle.read_paused.load(Ordering::Relaxed) {
                read_paused.push(Arc::clone(&handle));
            } else {
                // Clear the flag before reading the timestamp, so that any later activity adds the connection again.
                handle.is_active.store(false, Ordering::Release);
            }
            touched.push((handle.session.load(Ordering::Relaxed), handle.last_activity_ms()));
        }
        self.active.lock().append(&mut read_paused);
        touched.retain(|(session, _)| *session != 0);
        touched
    }
}

/// ZooKeeper's audit operation name for deleting an ephemeral znode at the end of its session.
const END_OF_SESSION: &str = "ephemeralZNodeDeletionOnSessionCloseOrExpire";

/// The `ReplyAndWatchEventSink` that routes the replica's replies and watch events to the registered connections.
#[derive(Debug)]
pub(crate) struct ReplyAndWatchEventRouter {
    audit: AuditLog,
    registry: Arc<ConnectionRegistry>,
    auth: AuthConfig,
    metrics: Arc<ServerMetrics>,
}

impl ReplyAndWatchEventRouter {
    pub(crate) fn new(
        registry: &Arc<ConnectionRegistry>,
        auth: &AuthConfig,
        metrics: &Arc<ServerMetrics>,
        audit: &AuditLog,
    ) -> Self {
        let (registry, metrics) = (Arc::clone(registry), Arc::clone(metrics));
        ReplyAndWatchEventRouter { audit: audit.clone(), registry, auth: auth.clone(), metrics }
    }
}

impl ReplyAndWatchEventSink for ReplyAndWatchEventRouter {
    fn deliver(
        &self,
        kind: WatchEventType,
        connections: &[ConnId],
        acl: &Arc<[Acl]>,
        verdicts: &mut AclVerdictCache,
        frame: Bytes,
    ) {
        self.metrics.watchers_notified.add(kind, connections.len());
        let world_readable = verdicts.permits(&self.auth, acl, None, &[], Perms::READ);
        let registry = self.registry.connections.lock();
        for (conn, handle) in connections.iter().filter_map(|conn| Some((*conn, registry.get(*conn)?))) {
            if world_readable || verdicts.permits(&self.auth, acl, Some(conn), &handle.ids(), Perms::READ) {
                self.metrics.watch_bytes.add(frame.len().saturating_sub(4) as u64);
                self.registry.queue_on(handle, ConnectionOutboxMessage::Event(frame.clone()));
            }
        }
    }

    fn watches_fired(&self, session: i64, path: &str, watchers: usize) {
        self.metrics.activity.record_trigger(session, path, watchers);
    }

    fn ephemerals_removed(&self, session: i64, changes: &[DataTreeChange]) {
        for change in changes.iter().filter(|change| !is_identity_record(change.path())) {
            let of_session = |record: AuditRecord| record.session(session).znode(change.path());
            self.audit.log_server_event(END_OF_SESSION, audit::AuditOutcome::Success, of_session);
        }
    }

    fn reply_shared(&self, conn: ConnId, header: Bytes, body: Bytes) {
        if !self.registry.queue(conn, ConnectionOutboxMessage::SharedReply(Box::new([header, body]))) {
            self.metrics.stale_replies.add(1);
        }
    }

    fn reply(&self, conn: ConnId, frames: Bytes, close: bool) {
        if !self.registry.queue(conn, ConnectionOutboxMessage::Reply { frames, close }) {
            self.metrics.stale_replies.add(1);
        }
    }
}
