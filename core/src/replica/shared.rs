//! The state that connection tasks read directly, without going through the replica: the tree and the watches.
//!
//! Lock order: the tree first, then the watches. A watch event is passed to the sink before the tree's write lock is
//! released, so no client can read a change before the event for that change is queued.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;

use super::ConnId;
use crate::state::tree::{DataTree, TreeChange};
use crate::state::watch::WatchTable;
use crate::wire::{Acl, WatchEventType};

/// The destination of watch events and replies, which queues them on client connections. Its methods are called with
/// the tree locked and must not block.
///
/// Events and replies share one sink because their order matters: a transaction's reply and events must precede the
/// events of the next transaction.
pub trait EventSink: Send + Sync {
    /// Queues the event `frame` on each of `connections` that `acl` grants read permission. It must be sent before
    /// anything queued later.
    fn deliver(&self, kind: WatchEventType, connections: &BTreeSet<ConnId>, acl: &[Acl], frame: Bytes);

    /// Reports ephemeral znodes that were deleted because their session ended. The session id is 0 if the znodes were
    /// deleted in batches ahead of the close.
    fn ephemerals_removed(&self, _session: i64, _changes: &[TreeChange]) {}

    /// Queues one or more reply frames on `conn`, after all events already delivered to it. If `close` is set, the
    /// connection is closed after these frames.
    fn reply(&self, conn: ConnId, frames: Bytes, close: bool);
}

/// The tree, watches and sessions, shared between the replica and the connection tasks.
pub struct SharedReplicaState {
    tree: RwLock<DataTree>,
    watches: Mutex<WatchTable>,
    sessions: Mutex<BTreeMap<i64, i32>>,
    sink: Box<dyn EventSink>,
    counters: ReplicaCounters,
}

/// Counters that the replica keeps for monitoring.
#[derive(Debug, Default)]
pub struct ReplicaCounters {
    expired_sessions: AtomicU64,
    digest_mismatches: AtomicU64,
}

impl ReplicaCounters {
    /// Returns the number of sessions that have expired.
    pub fn expired_sessions(&self) -> u64 {
        self.expired_sessions.load(Ordering::Relaxed)
    }

    /// Returns the number of transactions after which the tree's digest differed from the digest in the transaction.
    pub fn digest_mismatches(&self) -> u64 {
        self.digest_mismatches.load(Ordering::Relaxed)
    }

    /// Resets all counters to zero.
    pub fn reset(&self) {
        self.expired_sessions.store(0, Ordering::Relaxed);
        self.digest_mismatches.store(0, Ordering::Relaxed);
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
    pub fn new(tree: DataTree, sessions: BTreeMap<i64, i32>, sink: Box<dyn EventSink>) -> Self {
        SharedReplicaState {
            watches: Mutex::new(WatchTable::with_seed(tree.seed())),
            tree: RwLock::new(tree),
            sessions: Mutex::new(sessions),
            sink,
            counters: ReplicaCounters::default(),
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
        self.tree.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the watch table. If the tree is also needed, lock the tree first.
    pub fn watches(&self) -> MutexGuard<'_, WatchTable> {
        self.watches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a copy of the session ids and their timeouts in milliseconds, as stored in snapshots.
    pub fn sessions(&self) -> BTreeMap<i64, i32> {
        self.session_table().clone()
    }

    /// Returns the number of open sessions.
    pub fn session_count(&self) -> usize {
        self.session_table().len()
    }

    /// Returns the replica's monitoring counters.
    pub fn counters(&self) -> &ReplicaCounters {
        &self.counters
    }

    pub(super) fn session_table(&self) -> MutexGuard<'_, BTreeMap<i64, i32>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn tree_mut(&self) -> RwLockWriteGuard<'_, DataTree> {
        self.tree.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn sink(&self) -> &dyn EventSink {
        self.sink.as_ref()
    }
}
