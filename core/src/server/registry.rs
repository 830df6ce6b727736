//! The connections of this server: how to reach each, and what it has done. The replica's events come in here.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::audit::{self, Audit, Record};
use super::clock::Clock;
use super::connection_stats::ConnectionStats;
use super::metrics::Metrics;
use super::outbox::Outbox;
use super::socket::Socket;
use super::throttle::Account;
use crate::auth::{self, AuthConfig};
use crate::replica::{ConnId, EventSink};
use crate::session::IdMap;
use crate::tree::Change;
use crate::wire::proto::ConnectResponse;
use crate::wire::{Acl, EventKind, Id, Perms};

/// Bytes that may wait for a connection that does not take them; then it is closed, so that a reader that stopped reading
/// costs bounded memory.
const MOST_QUEUED_BYTES: usize = 16 << 20;
/// The same, once the connections together have so much that they do not take.
const FEW_QUEUED_BYTES: usize = 256 << 10;
const MOST_QUEUED_IN_ALL: usize = 64 << 20;
/// What a queued frame costs beside its bytes.
const FRAME_COST: usize = 64;
/// Bytes of requests that all connections may have in line; then each is read on only when it has none.
const MOST_RECEIVED_IN_ALL: usize = 64 << 20;

/// What a connection's task is told.
#[derive(Debug)]
pub(super) enum Outgoing {
    /// A watch event's frame.
    Event(Bytes),
    /// The replies to the oldest requests that went to the member.
    Reply { frames: Bytes, close: bool },
    /// The answer to its connect request.
    Connected(ConnectResponse),
}

/// One connection as the rest of the server sees it.
#[derive(Debug)]
pub(super) struct Handle {
    pub(super) remote: SocketAddr,
    #[cfg_attr(not(feature = "admin"), allow(dead_code, reason = "only the HTTP port shows it"))]
    pub(super) is_tls: bool,
    /// When it was accepted, in milliseconds since the Unix epoch.
    pub(super) established_ms: i64,
    /// 0 while there is none.
    pub(super) session: AtomicI64,
    /// The session's timeout in milliseconds.
    pub(super) timeout_ms: AtomicU64,
    /// Monotonic milliseconds in which something came last, or of its acceptance. See [`Handle::last_heard_ms`].
    pub(super) heard_ms: AtomicU64,
    /// Whether more waits than is listened to.
    deaf: AtomicBool,
    /// Whether requests are read from it: not while too much is in its line, nor behind a four-letter word.
    pub(super) reading: AtomicBool,
    /// Whether the client must take bytes before anything else is done for it.
    pub(super) writing: AtomicBool,
    /// Requests that were read and are not answered yet, and their bytes.
    pub(super) in_line: AtomicUsize,
    pub(super) in_line_bytes: AtomicUsize,
    /// Bytes received that are no whole request yet.
    pub(super) input_bytes: AtomicUsize,
    clock: Clock,
    metrics: Arc<Metrics>,
    stats: Mutex<ConnectionStats>,
    /// Its identities, for the events it may hear. Nothing is kept for one that has only its address.
    ids: Mutex<Option<Arc<[Id]>>>,
    queued: AtomicUsize,
    queued_bytes: AtomicUsize,
    queued_in_all: Arc<Account>,
    outbox: Outbox<Outgoing>,
    /// Whether something was dropped for want of room. Nothing may be sent behind that gap: the client would take itself for up to date.
    pub(super) has_gap: AtomicBool,
    /// Whether it has something in its outbox of which its task is to be told.
    untold: AtomicBool,
    /// Whether it was heard of since the member was told last.
    is_heard: AtomicBool,
}

impl Outgoing {
    /// What it costs while it waits, in bytes.
    fn cost(&self) -> usize {
        FRAME_COST
            + match self {
                Outgoing::Event(frame) | Outgoing::Reply { frames: frame, .. } => frame.len(),
                Outgoing::Connected(_) => 0,
            }
    }
}

impl Handle {
    pub(super) fn new(remote: SocketAddr, clock: Clock, metrics: Arc<Metrics>, registry: &Registry) -> Self {
        let now = clock.now();
        Handle {
            remote,
            is_tls: false,
            established_ms: now.wall_ms,
            session: AtomicI64::new(0),
            timeout_ms: AtomicU64::new(0),
            heard_ms: AtomicU64::new(now.monotonic_ms),
            deaf: AtomicBool::new(false),
            reading: AtomicBool::new(true),
            writing: AtomicBool::new(false),
            in_line: AtomicUsize::new(0),
            in_line_bytes: AtomicUsize::new(0),
            input_bytes: AtomicUsize::new(0),
            clock,
            metrics,
            stats: Mutex::default(),
            ids: Mutex::default(),
            queued: AtomicUsize::new(0),
            queued_bytes: AtomicUsize::new(0),
            queued_in_all: Arc::clone(&registry.queued),
            outbox: Outbox::new(),
            has_gap: AtomicBool::new(false),
            untold: AtomicBool::new(false),
            is_heard: AtomicBool::new(false),
        }
    }

    /// The same, of a connection on this socket.
    pub(super) fn on(mut self, socket: &Socket) -> Self {
        self.is_tls = !matches!(socket, Socket::Plain(_));
        self
    }

    /// Queues something for the connection's task, which is to be woken later.
    pub(super) fn queue(&self, outgoing: Outgoing) {
        if self.has_gap.load(Ordering::Relaxed) {
            return;
        }
        let cost = outgoing.cost();
        self.queued.fetch_add(1, Ordering::Relaxed);
        self.queued_in_all.add(cost);
        let limit_bytes = if self.is_crowded() { FEW_QUEUED_BYTES } else { MOST_QUEUED_BYTES };
        let before = self.queued_bytes.fetch_add(cost, Ordering::Relaxed);
        // One is always taken, however long it is.
        if before > 0 && before + cost > limit_bytes {
            self.metrics.slow_readers_closed.add(1);
            tracing::warn!(remote = %self.remote, limit_bytes, "client does not read what it is sent; closing the connection");
            self.has_gap.store(true, Ordering::Relaxed);
            self.close();
            self.forget(cost);
            return;
        }
        self.outbox.push(outgoing);
    }

    /// Whether all connections together have so much waiting that each may have only little.
    pub(super) fn is_crowded(&self) -> bool {
        self.queued_in_all.is_over()
    }

    /// Wakes the connection's task.
    pub(super) fn wake(&self) {
        self.outbox.wake();
    }

    /// Tells the connection's task to end it.
    pub(super) fn close(&self) {
        self.outbox.close();
    }

    /// Waits until the connection is to end. For the connection's task.
    pub(super) fn closed(&self) -> impl Future<Output = ()> {
        self.outbox.closed()
    }

    /// Takes what has waited longest. For the connection's task.
    pub(super) fn take(&self) -> Option<Outgoing> {
        self.outbox.pop().inspect(|outgoing| self.forget(outgoing.cost()))
    }

    /// Waits for something, and takes it. For the connection's task. Dropping the future takes nothing.
    pub(super) async fn taken(&self) -> Outgoing {
        let outgoing = self.outbox.next().await;
        self.forget(outgoing.cost());
        outgoing
    }

    /// Waits until there is something to take. For the connection's task.
    pub(super) fn filled(&self) -> impl Future<Output = ()> {
        self.outbox.filled()
    }

    /// Whether nothing waits.
    pub(super) fn is_idle(&self) -> bool {
        self.outbox.is_empty()
    }

    fn forget(&self, cost: usize) {
        self.queued.fetch_sub(1, Ordering::Relaxed);
        self.queued_bytes.fetch_sub(cost, Ordering::Relaxed);
        self.queued_in_all.give_back(cost);
    }

    /// When the client was last heard, in monotonic milliseconds. While more of it waits than is listened to, that is this server's doing
    /// and no silence of the client's. It ends when something of what waits is answered; a client that is gone is then silent.
    pub(super) fn last_heard_ms(&self) -> u64 {
        let deaf = self.deaf.load(Ordering::Relaxed);
        if deaf { self.clock.monotonic_ms() } else { self.heard_ms.load(Ordering::Relaxed) }
    }

    /// What it has done. Held for a moment only: the connection's task waits for it.
    pub(super) fn stats(&self) -> MutexGuard<'_, ConnectionStats> {
        self.stats.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Who the connection is.
    pub(super) fn ids(&self) -> Arc<[Id]> {
        let proved = self.ids.lock().unwrap_or_else(PoisonError::into_inner).clone();
        proved.unwrap_or_else(|| [Id::new("ip", self.remote.ip().to_string())].into())
    }

    /// The connection has proved more identities.
    pub(super) fn set_ids(&self, ids: Arc<[Id]>) {
        *self.ids.lock().unwrap_or_else(PoisonError::into_inner) = Some(ids);
    }

    /// Replies and events that wait for the connection's task, and their bytes.
    pub(super) fn queued(&self) -> (usize, usize) {
        (self.queued.load(Ordering::Relaxed), self.queued_bytes.load(Ordering::Relaxed))
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.queued_in_all.give_back(self.queued_bytes.load(Ordering::Relaxed));
    }
}

/// All connections.
#[derive(Debug)]
pub(super) struct Registry {
    connections: Mutex<IdMap<ConnId, Arc<Handle>>>,
    /// Whether the server stops. Changed and read under the lock of the connections.
    is_closed: AtomicBool,
    /// Those whose tasks are to be woken.
    untold: Mutex<Vec<Arc<Handle>>>,
    /// Those that were heard of since the member was told last.
    heard: Mutex<Vec<Arc<Handle>>>,
    /// Bytes of requests that are in line, or not whole.
    pub(super) received: Arc<Account>,
    /// Bytes of replies and events that wait for the connections' tasks.
    queued: Arc<Account>,
    /// For four-letter words that list what there may be much of: one answer at a time.
    pub(super) listing: Semaphore,
}

impl Default for Registry {
    fn default() -> Self {
        let (received, queued) = (Account::new(MOST_RECEIVED_IN_ALL), Account::new(MOST_QUEUED_IN_ALL));
        let (connections, untold, listing) = (Mutex::default(), Mutex::default(), Semaphore::new(1));
        Registry {
            connections,
            is_closed: AtomicBool::new(false),
            untold,
            heard: Mutex::default(),
            received,
            queued,
            listing,
        }
    }
}

impl Registry {
    pub(super) fn insert(&self, conn: ConnId, handle: Arc<Handle>) {
        let mut connections = self.lock();
        if self.is_closed.load(Ordering::Relaxed) {
            handle.close();
        }
        connections.insert(conn, handle);
    }

    /// Closes every connection, and each that is still to come.
    pub(super) fn close(&self) {
        let connections = self.lock();
        self.is_closed.store(true, Ordering::Relaxed);
        connections.sorted().for_each(|(_, handle)| handle.close());
    }

    pub(super) fn remove(&self, conn: ConnId) {
        let gone = self.lock().remove(conn);
        if let Some(handle) = gone {
            // What waits of it says nothing of its client any more.
            handle.deaf.store(false, Ordering::Relaxed);
        }
    }

    pub(super) fn get(&self, conn: ConnId) -> Option<Arc<Handle>> {
        self.lock().get(conn).cloned()
    }

    /// Queues something for a connection. False when the connection is gone, and needs it no more.
    pub(super) fn queue(&self, conn: ConnId, outgoing: Outgoing) -> bool {
        let connections = self.lock();
        let Some(handle) = connections.get(conn) else { return false };
        self.queue_on(handle, outgoing);
        true
    }

    fn queue_on(&self, handle: &Arc<Handle>, outgoing: Outgoing) {
        handle.queue(outgoing);
        if !handle.untold.swap(true, Ordering::Relaxed) {
            self.untold().push(Arc::clone(handle));
        }
    }

    /// Wakes the tasks of all connections that something was queued for. Nobody who may hold the tree should call it: woken tasks want it.
    pub(super) fn wake(&self) {
        let untold = std::mem::take(&mut *self.untold());
        for handle in untold {
            handle.untold.store(false, Ordering::Relaxed);
            handle.wake();
        }
    }

    /// Every connection, in the order in which they came.
    pub(super) fn all(&self) -> Vec<Arc<Handle>> {
        self.lock().sorted().map(|(_, handle)| Arc::clone(handle)).collect()
    }

    #[cfg(feature = "admin")]
    pub(super) fn by_id(&self) -> std::collections::BTreeMap<ConnId, Arc<Handle>> {
        self.lock().sorted().map(|(conn, handle)| (conn, Arc::clone(handle))).collect()
    }

    pub(super) fn len(&self) -> usize {
        self.lock().len()
    }

    /// The client of a connection was heard of, in this monotonic millisecond.
    pub(super) fn heard(&self, handle: &Arc<Handle>, now_ms: u64) {
        handle.heard_ms.store(now_ms, Ordering::Relaxed);
        self.name(handle);
    }

    /// Whether more of a connection waits than is listened to: all the while it is named as heard of.
    pub(super) fn set_deaf(&self, handle: &Arc<Handle>, deaf: bool) {
        if handle.deaf.load(Ordering::Relaxed) != deaf {
            handle.heard_ms.store(handle.clock.monotonic_ms(), Ordering::Relaxed);
            handle.deaf.store(deaf, Ordering::Relaxed);
            self.name(handle);
        }
    }

    fn name(&self, handle: &Arc<Handle>) {
        if !handle.is_heard.swap(true, Ordering::AcqRel) {
            self.heard_of().push(Arc::clone(handle));
        }
    }

    /// The sessions that were heard of since the last call, each with the monotonic millisecond in which it was.
    pub(super) fn touched(&self) -> Vec<(i64, u64)> {
        let heard = std::mem::take(&mut *self.heard_of());
        let (mut touched, mut deaf) = (Vec::with_capacity(heard.len()), Vec::new());
        for handle in heard {
            if handle.deaf.load(Ordering::Relaxed) {
                deaf.push(Arc::clone(&handle));
            } else {
                // Before its time is read: whoever is heard of from now on is named again.
                handle.is_heard.store(false, Ordering::Release);
            }
            touched.push((handle.session.load(Ordering::Relaxed), handle.last_heard_ms()));
        }
        self.heard_of().append(&mut deaf);
        touched.retain(|(session, _)| *session != 0);
        touched
    }

    fn lock(&self) -> MutexGuard<'_, IdMap<ConnId, Arc<Handle>>> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn heard_of(&self) -> MutexGuard<'_, Vec<Arc<Handle>>> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn untold(&self) -> MutexGuard<'_, Vec<Arc<Handle>>> {
        self.untold.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How the audit log calls the removal of an ephemeral znode, as the reference does.
const END_OF_SESSION: &str = "ephemeralZNodeDeletionOnSessionCloseOrExpire";

/// The replica's way to the connections: shared with the registry that the listener fills.
#[derive(Debug)]
pub(super) struct Sink {
    audit: Audit,
    registry: Arc<Registry>,
    auth: AuthConfig,
    metrics: Arc<Metrics>,
}

impl Sink {
    pub(super) fn new(registry: &Arc<Registry>, auth: &AuthConfig, metrics: &Arc<Metrics>, audit: &Audit) -> Self {
        let (registry, metrics) = (Arc::clone(registry), Arc::clone(metrics));
        Sink { audit: audit.clone(), registry, auth: auth.clone(), metrics }
    }
}

impl EventSink for Sink {
    fn deliver(&self, kind: EventKind, connections: &BTreeSet<ConnId>, acl: &[Acl], frame: Bytes) {
        self.metrics.watchers_told.add(kind, connections.len());
        let anybody = auth::permits(&self.auth, acl, &[], Perms::READ);
        let registry = self.registry.lock();
        for handle in connections.iter().filter_map(|conn| registry.get(*conn)) {
            if anybody || auth::permits(&self.auth, acl, &handle.ids(), Perms::READ) {
                self.metrics.watch_bytes.add(frame.len().saturating_sub(4) as u64);
                self.registry.queue_on(handle, Outgoing::Event(frame.clone()));
            }
        }
    }

    fn removed(&self, session: i64, changes: &[Change]) {
        for change in changes {
            let of_session = |record: Record| record.session(session).znode(change.path());
            self.audit.tell_of_server(END_OF_SESSION, audit::Result::Success, of_session);
        }
    }

    fn reply(&self, conn: ConnId, frames: Bytes, close: bool) {
        if !self.registry.queue(conn, Outgoing::Reply { frames, close }) {
            self.metrics.stale_replies.add(1);
        }
    }
}
