//! The data tree: applying transactions, reading znodes and traversing them for snapshots. This module does no I/O and
//! does not track time. Of sessions it stores only the passwords, which change with the same transactions.
//!
//! Nodes are stored in an arena and found through a hash index on their full paths. Each node stores its name, its
//! parent's slot and its index among its siblings, so creating or deleting a child takes constant time regardless of
//! the number of siblings. The tree's digest is updated incrementally as nodes change.

mod acl_table;
mod apply;
mod arena;
mod body;
mod body_allocator;
mod change;
mod cursor;
mod digest;
mod digest_log;
mod edit;
mod effect;
mod lineage;
mod loader;
mod node;
mod owners;
mod pending;
mod quota;
mod wait_queues;

pub use acl_table::placeholder_acl;
pub use change::{DataTreeChange, TxnApplyResult};
pub use cursor::{SnapshotCursor, SnapshotNode, SnapshotTraversalStatus};
pub use digest::node_digest;
pub use lineage::SnapshotAncestryVerdict;
pub use loader::{TreeLoadError, TreeLoader};
pub use node::{NodeKind, NodeRef};
pub use owners::ReaperCursor;
pub use pending::{PendingTreeOverlay, PendingZnodeState};
pub use quota::QuotaLimitsAndUsage;

use std::sync::Arc;

use super::session::SessionPasswordTable;
use crate::wire::{Acl, StatPersisted, Zxid};
use acl_table::AclTable;
use arena::NodeArena;
use digest_log::TreeDigestHistory;
use effect::{NewZnodeContents, internal_path};
use owners::NodeKindIndex;
use quota::PathsWithQuota;
use wait_queues::EphemeralSequentialIndex;

/// The path of the znode that holds the ensemble's configuration.
pub const CONFIG_PATH: &str = "/zookeeper/config";

/// All znodes of one server. The same transactions always produce the same tree, regardless of the hash seed.
#[derive(Debug)]
pub struct DataTree {
    seed: u64,
    arena: NodeArena,
    acls: AclTable,
    owners: NodeKindIndex,
    wait_queues: EphemeralSequentialIndex,
    quotas: PathsWithQuota,
    /// Sum of all nodes' digests, modulo 2^64.
    digest: u64,
    /// Total size of all nodes' paths and data, in bytes.
    data_size: u64,
    last_zxid: Zxid,
    digest_log: TreeDigestHistory,
    passwords: SessionPasswordTable,
    /// A token that lets a snapshot traversal detect that the tree was replaced between two batches.
    identity: Arc<()>,
}

impl DataTree {
    /// Creates the initial tree, which contains `/`, `/zookeeper`, `/zookeeper/config` and `/zookeeper/quota`.
    pub fn new() -> Self {
        Self::with_seed(0)
    }

    /// Creates the initial tree like [`DataTree::new`], but seeds the path hash with `seed` so that clients cannot
    /// choose paths that collide.
    pub fn with_seed(seed: u64) -> Self {
        let mut tree = Self::root_only(seed);
        tree.add_missing_system_nodes();
        tree
    }

    /// Returns the hash seed, for use by other tables keyed by path.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Creates a tree with only a root, as the starting point for loading a snapshot.
    fn root_only(seed: u64) -> Self {
        let mut tree = DataTree {
            seed,
            arena: NodeArena::new(seed),
            acls: AclTable::new(),
            owners: NodeKindIndex::default(),
            wait_queues: EphemeralSequentialIndex::default(),
            quotas: PathsWithQuota::default(),
            digest: 0,
            data_size: 0,
            last_zxid: Zxid::ZERO,
            digest_log: TreeDigestHistory::default(),
            passwords: SessionPasswordTable::default(),
            identity: Arc::new(()),
        };
        tree.insert(NewZnodeContents {
            path: "",
            parent: arena::NO_SLOT,
            data: Some(&[]),
            acl: &Acl::open(),
            stat: StatPersisted::default(),
        });
        tree
    }

    /// Returns the znode at `path`. Both `""` and `"/"` refer to the root.
    pub fn node(&self, path: &str) -> Option<NodeRef<'_>> {
        let slot = self.arena.find(internal_path(path))?;
        Some(NodeRef::new(self, self.arena.get(slot)?))
    }

    /// Returns the paths of a session's ephemeral znodes, in unspecified order.
    pub fn ephemerals(&self, session: i64) -> impl Iterator<Item = String> {
        self.paths(self.owners.ephemerals(session))
    }

    /// Like [`DataTree::ephemerals`], but returns a cursor with each path, and starts behind the cursor `after`.
    pub fn ephemerals_after(&self, session: i64, after: Option<u32>) -> impl Iterator<Item = (u32, String)> {
        let slots = self.owners.ephemerals_after(session, after);
        slots.filter_map(|slot| Some((slot, self.arena.path(self.arena.get(slot)?))))
    }

    /// Returns the number of ephemeral znodes that a session owns.
    pub fn ephemeral_count_of(&self, session: i64) -> usize {
        self.owners.ephemeral_count_of(session)
    }

    /// Returns the ids of the sessions that own ephemeral znodes, in ascending order.
    pub fn sessions_with_ephemerals(&self) -> impl Iterator<Item = i64> {
        self.owners.sessions()
    }

    /// Returns the paths of all container znodes.
    pub fn containers(&self) -> impl Iterator<Item = String> {
        self.paths(self.owners.containers())
    }

    /// Returns the paths of all TTL znodes.
    pub fn ttl_nodes(&self) -> impl Iterator<Item = String> {
        self.paths(self.owners.ttl_nodes())
    }

    /// Returns the container and TTL znodes that follow the cursor `after`, each with its own cursor, so that a scan
    /// can stop and resume. A znode that exists throughout a scan is visited exactly once.
    pub fn reap_candidates(&self, after: Option<ReaperCursor>) -> impl Iterator<Item = (ReaperCursor, NodeRef<'_>)> {
        let nodes = self.owners.reap_candidates(after);
        nodes.filter_map(|(cursor, slot)| Some((cursor, NodeRef::new(self, self.arena.get(slot)?))))
    }

    /// Returns the number of znodes. (ZooKeeper's "Node count" is one higher, because it counts the root twice.)
    pub fn len(&self) -> usize {
        self.arena.len()
    }

    /// Always returns `false`, because the root cannot be deleted.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the total size of all paths and data in bytes. As in ZooKeeper, this includes one byte for the root's
    /// alias `/`.
    pub fn approximate_data_size(&self) -> u64 {
        self.data_size + 1
    }

    /// Returns the total encoded size of the distinct ACLs in bytes, without the open ACL.
    pub fn acl_bytes(&self) -> u64 {
        self.acls.encoded_bytes()
    }

    /// Returns the number of ephemeral znodes.
    pub fn ephemeral_count(&self) -> usize {
        self.owners.ephemeral_count()
    }

    /// Returns the number of znodes that have [`placeholder_acl`] instead of their real ACL.
    pub fn missing_acl_count(&self) -> usize {
        self.acls.placeholder_count()
    }

    /// Returns the digest of the whole tree (ZooKeeper's digest version 2).
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Clears the digest log. Digests recorded during replay over a fuzzy snapshot match no real state, so they must be
    /// discarded once replay is complete.
    pub fn clear_digest_log(&mut self) {
        self.digest_log = TreeDigestHistory::default();
    }

    /// Returns the tree's digest after every 128th zxid, oldest first, as reported by the `hash` command. The last 1024
    /// are kept.
    pub fn digest_log(&self) -> impl Iterator<Item = (Zxid, u64)> {
        self.digest_log.entries()
    }

    /// Returns the unguessable passwords of the global sessions.
    pub fn session_passwords(&self) -> &SessionPasswordTable {
        &self.passwords
    }

    /// Removes all session passwords, for a state that has no sessions.
    pub fn clear_session_passwords(&mut self) {
        self.passwords.remove_all();
    }

    /// Returns the zxid of the last applied transaction.
    pub fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// Returns the number of descendants of `path`, or `None` if the znode does not exist. Takes time linear in the
    /// result, or constant time for the root.
    pub fn descendants_count(&self, path: &str) -> Option<usize> {
        self.descendants_count_up_to(path, usize::MAX)
    }

    /// Counts the descendants of `path` like [`DataTree::descendants_count`], but may stop early and return any count
    /// above `max`.
    pub fn descendants_count_up_to(&self, path: &str, max: usize) -> Option<usize> {
        let top = self.arena.find(internal_path(path))?;
        if top == arena::ROOT {
            // As in ZooKeeper, the count includes the root itself if it is given as the empty path.
            return Some(self.len() - usize::from(path == "/"));
        }
        let mut stack = vec![top];
        let mut found = 0;
        while let Some(slot) = stack.pop() {
            let children = self.arena.get(slot).map_or(&[][..], node::StoredNode::children);
            found += children.len();
            if found > max {
                break;
            }
            stack.extend_from_slice(children);
        }
        Some(found)
    }

    fn paths(&self, slots: impl Iterator<Item = u32>) -> impl Iterator<Item = String> {
        slots.filter_map(|slot| self.arena.get(slot)).map(|node| self.arena.path(node))
    }
}

impl Default for DataTree {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn initial_tree_matches_zookeeper() {
        let tree = DataTree::new();
        // The expected digest and `zk_approximate_data_size` come from a new ZooKeeper server.
        assert_eq!(tree.digest(), 0x51c6_d660);
        assert_eq!((tree.len(), tree.approximate_data_size(), tree.ephemeral_count()), (4, 44, 0));
        assert_eq!(tree.descendants_count("/"), Some(3));
        assert_eq!(tree.descendants_count("/zookeeper"), Some(2));
        assert_eq!(tree.descendants_count("/nothing"), None);
        let config = tree.node(CONFIG_PATH).unwrap();
        assert_eq!(config.stat().aversion, -1);
        assert_eq!(config.acl().as_ref(), Acl::read_only());
        assert_eq!(config.data(), Some(&b""[..]));
    }

    #[test]
    fn root_is_found_by_empty_path_and_by_slash() {
        let tree = DataTree::new();
        assert_eq!(tree.node("").unwrap().path(), "/");
        assert_eq!(tree.node("/").unwrap().path(), "/");
        assert_eq!(tree.node("/").unwrap().children().collect::<Vec<_>>(), ["zookeeper"]);
        let mut below: Vec<_> = tree.node("/zookeeper").unwrap().children().collect();
        below.sort_unstable();
        assert_eq!(below, ["config", "quota"]);
        assert!(tree.node("//").is_none() && tree.node("zookeeper").is_none());
    }
}
