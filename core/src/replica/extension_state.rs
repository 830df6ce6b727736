//! Whether this member announces the protocol extensions, and which connections use ClickHouse Keeper's `multiRead`.
//!
//! The extensions are announced only while all connected members run Menagerie. A connection that has seen the
//! announcement can keep using them after a ZooKeeper server has joined, because they are logged as ordinary
//! transactions.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use super::ConnId;
use crate::nonpoison::Mutex;

/// Records whether this member announces the protocol extensions and ClickHouse Keeper's feature flags to clients, and
/// which connections use Keeper's format of `multiRead`.
///
/// The replica updates the two announcement flags, and the connection tasks check them when they serve reads.
#[derive(Debug, Default)]
pub(super) struct ProtocolExtensionState {
    is_offered: AtomicBool,
    has_keeper_flags: AtomicBool,
    /// The open connections that have read Keeper's feature flags.
    keeper_clients: Mutex<BTreeSet<ConnId>>,
    /// Whether `keeper_clients` was ever added to. Until then, a `multiRead` does not take the lock.
    had_keeper_client: AtomicBool,
}

impl ProtocolExtensionState {
    pub(super) fn update(&self, is_offered: bool, keeper_feature_flags: bool) {
        self.is_offered.store(is_offered, Ordering::Relaxed);
        self.has_keeper_flags.store(is_offered && keeper_feature_flags, Ordering::Relaxed);
    }

    pub(super) fn is_offered(&self) -> bool {
        self.is_offered.load(Ordering::Relaxed)
    }

    pub(super) fn has_keeper_flags(&self) -> bool {
        self.has_keeper_flags.load(Ordering::Relaxed)
    }

    pub(super) fn add_keeper_client(&self, conn: ConnId) {
        self.had_keeper_client.store(true, Ordering::Relaxed);
        self.keeper_clients.lock().insert(conn);
    }

    pub(super) fn is_keeper_client(&self, conn: ConnId) -> bool {
        self.had_keeper_client.load(Ordering::Relaxed) && self.keeper_clients.lock().contains(&conn)
    }

    pub(super) fn remove_connection(&self, conn: ConnId) {
        self.keeper_clients.lock().remove(&conn);
    }
}
