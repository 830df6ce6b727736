//! An incremental traversal of the tree for writing fuzzy snapshots.
//!
//! No lock is held between batches, so the tree can change during the traversal. This is safe because recovery replays
//! the log from the zxid at which the traversal began:
//!
//! - A znode created since then is skipped, with its descendants, and replay creates it.
//! - A znode deleted since then may be in the snapshot, and replay deletes it.
//! - Data set since then may be in the snapshot, and replay sets it again.
//!
//! A slot that was reused for a new node is recognised by that node's `czxid`. A node that was loaded from a snapshot
//! is never skipped: ZooKeeper's snapshots can contain znodes whose creation is in no log of this server.

use std::sync::Arc;

use super::acl_table::{AclSerialNumber, placeholder_acl};
use super::arena::ROOT;
use super::{DataTree, NodeRef};
use crate::state::session::SessionPasswordTable;
use crate::wire::{Acl, Zxid};

/// The position of a snapshot traversal, and the tree's zxid, ACL table and session passwords at its start.
#[derive(Debug)]
pub struct SnapshotCursor {
    start: Zxid,
    identity: Arc<()>,
    acls: Vec<(AclSerialNumber, Arc<[Acl]>)>,
    /// ACLs with this number or higher were added after `acls` was captured.
    first_new_acl: AclSerialNumber,
    used_placeholder_acl: bool,
    passwords: SessionPasswordTable,
    /// The nodes still to visit, with one entry per tree level.
    stack: Vec<UnvisitedChildren>,
    /// The path of the most recently visited node.
    path: String,
}

/// The unvisited children of one node.
#[derive(Debug)]
struct UnvisitedChildren {
    remaining: std::vec::IntoIter<u32>,
    /// Length of the parent's path, in bytes.
    parent_path_len: usize,
}

/// A node visited by a snapshot traversal.
#[derive(Debug, Clone, Copy)]
pub struct SnapshotNode<'a> {
    /// The node.
    pub node: NodeRef<'a>,
    /// The node's path as written in snapshots, which is empty for the root.
    pub path: &'a str,
    /// The key of the node's ACL in [`SnapshotCursor::acls`], as written in snapshots.
    pub acl_key: i64,
}

/// The state of a snapshot traversal after a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotTraversalStatus {
    /// The traversal is not finished. Visit another batch.
    More,
    /// All nodes were visited.
    Done,
    /// The tree was replaced, for example by a snapshot from the leader. The nodes visited so far must be discarded.
    TreeReplaced,
}

impl SnapshotCursor {
    /// Starts a traversal at the tree's current zxid.
    pub fn new(tree: &DataTree) -> Self {
        SnapshotCursor {
            start: tree.last_zxid,
            identity: tree.identity.clone(),
            acls: tree.acls.by_number(),
            first_new_acl: tree.acls.next_number(),
            used_placeholder_acl: false,
            passwords: tree.passwords.clone(),
            stack: vec![UnvisitedChildren { remaining: vec![ROOT].into_iter(), parent_path_len: 0 }],
            path: String::new(),
        }
    }

    /// Returns the last zxid that the snapshot is guaranteed to include. Replay begins after it.
    pub fn start(&self) -> Zxid {
        self.start
    }

    /// Returns the ACLs in use at the start of the traversal, with their snapshot keys. The open ACL is not included.
    pub fn acls(&self) -> impl ExactSizeIterator<Item = (i64, &Arc<[Acl]>)> {
        self.acls.iter().map(|(key, acl)| (key.on_disk(), acl))
    }

    /// Returns the session passwords at the start of the traversal.
    pub fn session_passwords(&self) -> &SessionPasswordTable {
        &self.passwords
    }

    /// Returns the key and the deny-all ACL that are written for nodes whose real ACL is newer than the ACL table.
    /// Replaying the `setACL` transaction restores the real ACL.
    pub fn placeholder_acl(&self) -> (i64, [Acl; 1]) {
        (self.first_new_acl.on_disk(), placeholder_acl())
    }

    /// Returns whether any visited node used the key from [`SnapshotCursor::placeholder_acl`].
    pub fn used_placeholder_acl(&self) -> bool {
        self.used_placeholder_acl
    }

    /// Returns whether `tree` is the tree on which this traversal began.
    pub fn is_same_tree(&self, tree: &DataTree) -> bool {
        Arc::ptr_eq(&self.identity, &tree.identity)
    }

    /// Visits up to `max_nodes` nodes, parents before children, stopping early if `visit` returns `false`. `tree` must
    /// be the tree on which the traversal began, but it may be modified between batches.
    pub fn next_batch(
        &mut self,
        tree: &DataTree,
        max_nodes: usize,
        mut visit: impl FnMut(SnapshotNode<'_>) -> bool,
    ) -> SnapshotTraversalStatus {
        if !self.is_same_tree(tree) {
            return SnapshotTraversalStatus::TreeReplaced;
        }
        // Skipped nodes count towards the limit, because its purpose is to bound how long the lock is held.
        for _ in 0..max_nodes {
            let Some(slot) = self.next_slot() else {
                return SnapshotTraversalStatus::Done;
            };
            let Some(node) = tree.arena.get(slot).filter(|node| node.is_loaded || node.czxid() <= self.start) else {
                continue;
            };
            if slot != ROOT {
                self.path.push('/');
                self.path.push_str(tree.arena.name(node));
            }
            if !node.children().is_empty() {
                self.stack.push(UnvisitedChildren {
                    remaining: node.children().to_vec().into_iter(),
                    parent_path_len: self.path.len(),
                });
            }
            let acl = tree.acls.number(node.acl);
            self.used_placeholder_acl |= acl >= self.first_new_acl;
            let acl_key = acl.min(self.first_new_acl).on_disk();
            let visited = SnapshotNode { node: NodeRef::new(tree, node), path: &self.path, acl_key };
            if !visit(visited) {
                break;
            }
        }
        SnapshotTraversalStatus::More
    }

    /// Returns the next slot to visit, and truncates `path` to the path of that node's parent.
    fn next_slot(&mut self) -> Option<u32> {
        loop {
            let level = self.stack.last_mut()?;
            if let Some(slot) = level.remaining.next() {
                self.path.truncate(level.parent_path_len);
                return Some(slot);
            }
            self.stack.pop();
        }
    }
}
