//! The state that connection tasks read directly, without going through the replica: the tree and the watches.
//!
//! Lock order: the tree first, then the watches. A watch event is passed to the sink before the tree's write lock is
//! released, so no client can read a change before the event for that change is queued.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, MutexGuard, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;

use super::ConnId;
use super::extension_state::ProtocolExtensionState;
use super::fairness::SessionFairnessTracker;
use crate::nonpoison::{Mutex, RwLock};
use crate::state::auth::AclVerdictCache;
use crate::state::session::SessionPasswordTable;
use crate::state::tree::{DataTree, DataTreeChange, SnapshotAncestryVerdict};
use crate::state::watch::WatchTable;
use crate::wire::proto::ConnectRequest;
use crate::wire::txn::SessionPassword;
use crate::wire::{Acl, WatchEventType, Zxid};

/// The destination of watch events and replies, which queues them on client connections. Its methods are usually called
/// with the tree locked, and must not block.
///
/// Events and replies share one sink because their order matters: a transaction's reply and events must precede the
/// events of the next transaction.
pub trait ReplyAndWatchEventSink: Send + Sync {
    /// Queues the event `frame` on each of `connections` that `acl` grants read permission. It must be sent before
    /// anything queued later. All events of one transaction share `verdicts`.
    fn deliver(
        &self,
        kind: WatchEventType,
        connections: &[ConnId],
        acl: &Arc<[Acl]>,
        verdicts: &mut AclVerdictCache,
        frame: Bytes,
    );

    /// Reports that a transaction of `session` has fired `watchers` watches on `path`.
    fn watches_fired(&self, _session: i64, _path: &str, _watchers: usize) {}

    /// Reports ephemeral znodes that were deleted because their session ended. A session with many of them is reported
    /// in several batches.
    fn ephemerals_removed(&self, _session: i64, _changes: &[DataTreeChange]) {}

    /// Queues reply frames on `conn`, after all events already delivered to it. If `close` is set, the
    /// connection is closed after these frames. An empty `frames` only wakes the connection.
    fn reply(&self, conn: ConnId, frames: Bytes, close: bool);

    /// Like [`ReplyAndWatchEventSink::reply`], for one frame that consists of `header` and `body`. Other replies may
    /// share `body`. The replica limits the memory of all such bodies, so a sink need not count it.
    fn reply_shared(&self, conn: ConnId, header: Bytes, body: Bytes) {
        self.reply(conn, [header, body].concat().into(), false);
    }
}

/// The tree, watches and sessions, shared between the replica and the connection tasks.
pub struct SharedReplicaState {
    tree: RwLock<DataTree>,
    watches: Mutex<WatchTable>,
    sessions: Mutex<BTreeMap<i64, i32>>,
    local_session_count: AtomicUsize,
    /// The sessions that were opened here as local sessions, each with its client's hashed identity once that is known.
    /// A session that becomes global keeps its entry, because the znode with its identity is committed only later.
    local_identities: Mutex<BTreeMap<i64, Option<Bytes>>>,
    /// The unguessable passwords of the sessions that were opened here as local or read-only sessions. An upgraded
    /// session keeps its entry until its `createSession` transaction is applied.
    local_passwords: Mutex<SessionPasswordTable>,
    /// The connections whose requests must wait for a write from an earlier connection of the same session.
    blocked_connections: Mutex<BTreeSet<ConnId>>,
    sink: Box<dyn ReplyAndWatchEventSink>,
    counters: ReplicaCounters,
    extensions: ProtocolExtensionState,
    load: SessionFairnessTracker,
    /// The monotonic time, in milliseconds, from which the tree may be more than `syncLimit` behind.
    fresh_until_ms: AtomicU64,
    /// The monotonic time, in milliseconds, at which the latest answered staleness probe was sent. The tree contains
    /// everything that was committed before then.
    caught_up_to_ms: AtomicU64,
    committed: AtomicI64,
    tree_status: Mutex<TreeIntegrityStatus>,
}

/// Whether the tree is known to be the result of the applied transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TreeIntegrityStatus {
    /// No check has found a problem with the tree, or a quorum has confirmed it.
    Exact,
    /// The tree comes from a fuzzy snapshot, and may still be ahead of the applied transactions.
    Fuzzy,
    /// The tree does not match the last digest in a transaction, and no quorum has confirmed it.
    Suspect,
    /// The tree differs from another member's, and no quorum has confirmed it.
    Disputed,
}

/// Counters that the replica keeps for monitoring.
#[derive(Debug, Default)]
pub struct ReplicaCounters {
    data_limit_refusals: AtomicU64,
    expired_sessions: AtomicU64,
    digest_mismatches: AtomicU64,
    outvoted: AtomicU64,
}

impl ReplicaCounters {
    /// Returns the number of writes that this member, as leader, refused because of the data size limit.
    pub fn data_limit_refusals(&self) -> u64 {
        self.data_limit_refusals.load(Ordering::Relaxed)
    }

    /// Returns the number of sessions that this member has expired: global sessions while it was the leader, and its
    /// own local and read-only sessions.
    pub fn expired_sessions(&self) -> u64 {
        self.expired_sessions.load(Ordering::Relaxed)
    }

    /// Returns how often the tree's digest differed from the digest in a transaction or from another member's.
    pub fn digest_mismatches(&self) -> u64 {
        self.digest_mismatches.load(Ordering::Relaxed)
    }

    /// Returns how often a quorum agreed on a different tree, so that this member had to resynchronize.
    pub fn outvoted(&self) -> u64 {
        self.outvoted.load(Ordering::Relaxed)
    }

    /// Resets all counters to zero.
    pub fn reset(&self) {
        self.data_limit_refusals.store(0, Ordering::Relaxed);
        self.expired_sessions.store(0, Ordering::Relaxed);
        self.digest_mismatches.store(0, Ordering::Relaxed);
        self.outvoted.store(0, Ordering::Relaxed);
    }

    pub(super) fn count_outvoted(&self) {
        self.outvoted.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn count_data_limit_refusal(&self) {
        self.data_limit_refusals.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn count_expired(&self) {
        self.expired_sessions.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn count_mismatch(&self) {
        self.digest_mismatches.fetch_add(1, Ordering::Relaxed);
    }
}

impl std::fmt::Debug for SharedReplicaState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedReplicaState").finish_non_exhaustive()
    }
}

impl SharedReplicaState {
    /// Creates the shared state from a recovered tree and a map of session ids to timeouts in milliseconds.
    pub fn new(tree: DataTree, sessions: BTreeMap<i64, i32>, sink: Box<dyn ReplyAndWatchEventSink>) -> Self {
        SharedReplicaState {
            watches: Mutex::new(WatchTable::with_seed(tree.seed())),
            tree: RwLock::new(tree),
            sessions: Mutex::new(sessions),
            local_session_count: AtomicUsize::new(0),
            local_identities: Mutex::default(),
            local_passwords: Mutex::default(),
            blocked_connections: Mutex::default(),
            sink,
            counters: ReplicaCounters::default(),
            extensions: ProtocolExtensionState::default(),
            load: SessionFairnessTracker::default(),
            committed: AtomicI64::new(0),
            tree_status: Mutex::new(TreeIntegrityStatus::Exact),
            fresh_until_ms: AtomicU64::new(u64::MAX),
            caught_up_to_ms: AtomicU64::new(0),
        }
    }

    /// Replaces the tree and the sessions (ids and timeouts in milliseconds) with state reloaded from disk. No watches
    /// fire, because all client connections are already closed.
    pub fn replace(&self, tree: DataTree, sessions: BTreeMap<i64, i32>) {
        let mut current = self.tree_mut();
        *self.session_table() = sessions;
        let old = std::mem::replace(&mut *current, tree);
        // Unlock first, so that readers do not wait while a large tree is freed.
        drop(current);
        drop(old);
    }

    /// Locks the tree for reading.
    pub fn tree(&self) -> RwLockReadGuard<'_, DataTree> {
        self.tree.read()
    }

    /// Returns a zxid up to which the tree's transactions are known to be committed. It is the tree's last zxid while
    /// the member serves, and zero between the installation of a snapshot and the end of that sync.
    pub fn committed(&self) -> Zxid {
        Zxid(self.committed.load(Ordering::Acquire))
    }

    /// Compares a leader's snapshot with the committed part of the tree. Holds the tree's read lock for a time linear
    /// in its size.
    pub fn lineage(&self, snapshot: &DataTree) -> SnapshotAncestryVerdict {
        let tree = self.tree();
        tree.lineage(self.committed(), snapshot)
    }

    pub(super) fn set_committed(&self, zxid: Zxid) {
        self.committed.store(zxid.0, Ordering::Release);
    }

    /// Locks the watch table. If the tree is also needed, lock the tree first.
    pub fn watches(&self) -> MutexGuard<'_, WatchTable> {
        self.watches.lock()
    }

    /// Returns a copy of the session ids and their timeouts in milliseconds, as stored in snapshots.
    pub fn sessions(&self) -> BTreeMap<i64, i32> {
        self.session_table().clone()
    }

    /// Returns whether `session` is open on this member, as a global or as a local session. A session of read-only mode
    /// does not count.
    pub fn has_session(&self, session: i64) -> bool {
        self.local_identities().contains_key(&session) || self.session_table().contains_key(&session)
    }

    /// Returns whether the password in `request` is valid for its session. If this member does not know the session,
    /// expects the password that ZooKeeper derives from the session id. Takes the tree's read lock.
    pub fn accepts_password(&self, request: &ConnectRequest) -> bool {
        let (session, given) = (request.session_id, request.password.as_deref().unwrap_or_default());
        self.with_passwords(&self.tree(), session, |passwords| passwords.accepts(session, given))
    }

    /// Returns the password for a response that accepts `session`. `tree` is the guard from [`Self::tree`].
    pub fn password_to_issue(&self, tree: &DataTree, session: i64) -> SessionPassword {
        self.with_passwords(tree, session, |passwords| passwords.issue(session))
    }

    fn with_passwords<T>(&self, tree: &DataTree, session: i64, read: impl FnOnce(&SessionPasswordTable) -> T) -> T {
        let local = self.local_passwords();
        read(if local.contains(session) { &local } else { tree.session_passwords() })
    }

    /// Returns the number of open global sessions that accept ZooKeeper's password. Takes the tree's read lock.
    pub fn guessable_session_count(&self) -> usize {
        let tree = self.tree();
        let protected = tree.session_passwords().protected_sessions().len();
        self.session_count().saturating_sub(protected)
    }

    /// Returns the number of open global sessions.
    pub fn session_count(&self) -> usize {
        self.session_table().len()
    }

    /// Returns the number of this member's local sessions.
    pub fn local_session_count(&self) -> usize {
        self.local_session_count.load(Ordering::Relaxed)
    }

    pub(super) fn set_local_session_count(&self, count: usize) {
        self.local_session_count.store(count, Ordering::Relaxed);
    }

    /// Returns the recent load from the ensemble's sessions.
    pub fn load(&self) -> &SessionFairnessTracker {
        &self.load
    }

    /// Returns the replica's monitoring counters.
    pub fn counters(&self) -> &ReplicaCounters {
        &self.counters
    }

    /// Returns whether the tree is known to be the result of the applied transactions.
    pub fn tree_status(&self) -> TreeIntegrityStatus {
        *self.tree_status.lock()
    }

    pub(super) fn set_tree_status(&self, status: TreeIntegrityStatus) {
        *self.tree_status.lock() = status;
    }

    /// Returns whether the tree is recent enough to serve clients at the monotonic time `now_ms`. Connections check
    /// this themselves, because the replica may be stalled.
    pub fn is_fresh(&self, now_ms: u64) -> bool {
        now_ms < self.fresh_until_ms.load(Ordering::Acquire)
    }

    /// Returns whether the tree is known to contain every transaction that was committed by the monotonic time
    /// `time_ms`. Always false on a standalone server, which sends no probes.
    pub fn has_caught_up_to(&self, time_ms: u64) -> bool {
        time_ms < self.caught_up_to_ms.load(Ordering::Acquire)
    }

    pub(super) fn set_caught_up_to(&self, time_ms: u64) {
        self.caught_up_to_ms.store(time_ms, Ordering::Release);
    }

    pub(super) fn set_fresh_until(&self, until_ms: u64) {
        self.fresh_until_ms.store(until_ms, Ordering::Release);
    }

    pub(super) fn session_table(&self) -> MutexGuard<'_, BTreeMap<i64, i32>> {
        self.sessions.lock()
    }

    pub(super) fn local_identities(&self) -> MutexGuard<'_, BTreeMap<i64, Option<Bytes>>> {
        self.local_identities.lock()
    }

    pub(super) fn local_passwords(&self) -> MutexGuard<'_, SessionPasswordTable> {
        self.local_passwords.lock()
    }

    pub(super) fn tree_mut(&self) -> RwLockWriteGuard<'_, DataTree> {
        self.tree.write()
    }

    pub(super) fn extensions(&self) -> &ProtocolExtensionState {
        &self.extensions
    }

    pub(super) fn blocked_connections(&self) -> MutexGuard<'_, BTreeSet<ConnId>> {
        self.blocked_connections.lock()
    }

    pub(super) fn sink(&self) -> &dyn ReplyAndWatchEventSink {
        self.sink.as_ref()
    }
}
