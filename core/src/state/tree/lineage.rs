//! Checks whether a leader's snapshot can be a later state of this tree, from the znodes' stats alone.
//!
//! Zxids do not identify a history: a new ensemble uses the same ones as any other. But a stat records when its znode
//! was created and changed, and how many children it ever had, and a later state cannot undo these facts. The check
//! reports a conflict only if one is undone. It may miss an unrelated history, but never rejects a related one.
//!
//! The snapshot may be fuzzy, so a missing znode proves nothing: it may have been deleted during the transfer.

use super::DataTree;
use super::arena::ROOT;
use super::node::{NodeKind, StoredNode};
use crate::wire::Zxid;

/// The system subtree. Each server changes parts of it, such as the config and quota usage, without transactions.
const SYSTEM_PATH: &str = "/zookeeper";

/// How a snapshot relates to the committed part of a tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SnapshotAncestryVerdict {
    /// The snapshot is consistent with the tree. If the root has persistent children other than `/zookeeper`, the two
    /// also share at least one child of the root that is not ephemeral.
    Descendant,
    /// The snapshot is consistent with the tree, but nothing shows that they share a history.
    Unknown,
    /// The snapshot cannot be a later state of the tree.
    Conflict {
        /// A znode whose stat or children contradict the tree.
        path: String,
    },
}

impl DataTree {
    /// Compares `snapshot` with the effects of this tree's transactions up to `committed`. Later transactions are
    /// ignored, because they may never commit. Takes time linear in the size of the trees.
    pub fn lineage(&self, committed: Zxid, snapshot: &DataTree) -> SnapshotAncestryVerdict {
        let committed = committed.min(snapshot.last_zxid);
        let mut walk = LeaderSnapshotLineageCheck { own: self, snapshot, committed, stack: vec![(ROOT, ROOT)] };
        let mut is_proven = true;
        while let Some((own_slot, other_slot)) = walk.stack.pop() {
            let (Some(own), Some(other)) = (self.arena.get(own_slot), snapshot.arena.get(other_slot)) else { continue };
            match walk.compare(own, other) {
                None => return SnapshotAncestryVerdict::Conflict { path: super::NodeRef::new(self, own).path() },
                Some(children) if own_slot == ROOT => is_proven = children.persistent == 0 || children.shared > 0,
                Some(_) => {}
            }
        }
        if is_proven { SnapshotAncestryVerdict::Descendant } else { SnapshotAncestryVerdict::Unknown }
    }
}

/// A walk that compares this member's tree with a snapshot from the leader, looking for a committed change that the
/// snapshot contradicts. Such a change shows that the snapshot does not continue this member's history.
struct LeaderSnapshotLineageCheck<'a> {
    own: &'a DataTree,
    snapshot: &'a DataTree,
    committed: Zxid,
    /// The znodes that are in both trees and were not compared yet, as a slot in each tree.
    stack: Vec<(u32, u32)>,
}

/// Counts of a znode's children whose creation is committed.
#[derive(Default)]
struct CommittedChildZnodeCounts {
    all: i64,
    persistent: i64,
    /// The children that are also in the snapshot and are not ephemeral.
    shared: i64,
}

impl LeaderSnapshotLineageCheck<'_> {
    /// Compares this member's znode with the same znode in the leader's snapshot, and queues their shared children.
    /// Returns the counts of the committed children of `own`, or `None` if the snapshot contradicts a committed change.
    fn compare(&mut self, own: &StoredNode, other: &StoredNode) -> Option<CommittedChildZnodeCounts> {
        let (own_stat, other_stat, committed) = (own.stat(), other.stat(), self.committed);
        let is_data_unchanged = own_stat.mzxid <= committed && other_stat.mzxid <= committed;
        if is_data_unchanged && (own_stat.mzxid, own_stat.mtime) != (other_stat.mzxid, other_stat.mtime) {
            return None;
        }
        let children = self.match_children(own)?;
        // `cversion` stops at its maximum, and creations then leave no trace in the parent.
        if [own_stat.cversion, other_stat.cversion].iter().any(|counter| !(0..i32::MAX).contains(counter)) {
            return Some(children);
        }
        let (mut older, mut newer) = (0, 0);
        for child in other.children().iter().filter_map(|slot| self.snapshot.arena.get(*slot)) {
            if child.czxid() > committed {
                newer += i64::from(child.czxid() <= self.snapshot.last_zxid);
            } else if child.czxid() != Zxid::ZERO && !is_ephemeral(child) {
                older += 1;
            }
        }
        // The persisted `cversion` counts creations, so the snapshot's must cover the committed ones of this tree plus
        // the snapshot's `newer` children. Also, if this znode's last child change is committed, the snapshot's `older`
        // children (not ephemeral, and created up to `committed`) must all be in this tree, or a committed delete was
        // undone.
        let is_list_committed = own_stat.pzxid <= committed;
        let created = if is_list_committed { own_stat.cversion.into() } else { children.all };
        let lacks_creation = i64::from(other_stat.cversion) < created + newer;
        let lacks_deletion = is_list_committed && older > children.shared;
        (!lacks_creation && !lacks_deletion).then_some(children)
    }

    /// Looks up each committed child of `parent` in the snapshot, and queues it if it is there. Returns `None` if the
    /// snapshot has another znode at its path that is too old to have replaced it.
    fn match_children(&mut self, parent: &StoredNode) -> Option<CommittedChildZnodeCounts> {
        let mut counts = CommittedChildZnodeCounts::default();
        let mut path = if parent.children().is_empty() { String::new() } else { self.own.arena.path(parent) + "/" };
        let prefix_len = path.len();
        for slot in parent.children() {
            let Some(child) = self.own.arena.get(*slot).filter(|child| child.czxid() <= self.committed) else {
                continue;
            };
            path.truncate(prefix_len);
            path.push_str(self.own.arena.name(child));
            if path == SYSTEM_PATH {
                continue;
            }
            counts.all += 1;
            counts.persistent += i64::from(child.kind() == NodeKind::Persistent);
            let found = self.snapshot.arena.find(&path).and_then(|slot| Some((slot, self.snapshot.arena.get(slot)?)));
            let Some((other_slot, other)) = found.filter(|(_, other)| other.czxid() <= self.committed) else {
                continue;
            };
            if (child.czxid(), child.stat().ctime) != (other.czxid(), other.stat().ctime) {
                return None;
            }
            counts.shared += i64::from(!is_ephemeral(child));
            self.stack.push((*slot, other_slot));
        }
        Some(counts)
    }
}

/// Returns whether `node` is ephemeral. Such znodes may differ between members, because ZooKeeper removes them without
/// a transaction if their session is unknown.
fn is_ephemeral(node: &StoredNode) -> bool {
    matches!(node.kind(), NodeKind::Ephemeral(_))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use rand_pcg::Pcg32;
    use rand_pcg::rand_core::Rng;

    use super::*;
    use crate::state::tree::{SnapshotCursor, SnapshotTraversalStatus, TreeLoader};
    use crate::wire::Acl;
    use crate::wire::txn::{CreateTxn, Txn, TxnHeader};

    /// Applies `step` as the next transaction of `epoch`: `+/a` creates, `-/a` deletes and `=/a` sets data. An invalid
    /// step only uses up a zxid.
    fn apply(tree: &mut DataTree, epoch: u32, time_ms: i64, step: &str) {
        let (path, last) = (step[1..].to_owned(), tree.last_zxid());
        let zxid = if last.epoch() == epoch { last.next() } else { Zxid::new(epoch, 1) };
        let has_parent = tree.node(path.rsplit_once('/').unwrap().0).is_some();
        let txn = match (&step[..1], tree.node(&path).map(|node| node.child_count())) {
            ("+", None) if has_parent => Txn::Create(
                false,
                CreateTxn { path, data: None, acl: Acl::open(), ephemeral: false, parent_cversion: -1 },
            ),
            ("-", Some(0)) => Txn::Delete { path },
            ("=", Some(_)) => Txn::SetData { path, data: None, version: 1 },
            _ => Txn::Error { err: -1 },
        };
        let header = TxnHeader { zxid, time_ms, kind: txn.kind().code(), ..TxnHeader::default() };
        tree.apply(&header, &txn, &mut Vec::new());
    }

    /// Builds a tree from the steps of epochs 1, 2 and so on, separated by `|`.
    fn tree(time_ms: i64, history: &str) -> DataTree {
        let mut tree = DataTree::new();
        for (steps, epoch) in history.split('|').zip(1..) {
            steps.split_whitespace().for_each(|step| apply(&mut tree, epoch, time_ms, step));
        }
        tree
    }

    #[test]
    fn unrelated_or_older_history_conflicts() {
        let own = tree(1, "+/a +/a/b +/a/c -/a/c =/a/b");
        for (time_ms, history, path) in [
            (2, "| -/none", "/"),
            (2, "| +/a +/a/b", "/"),
            (2, "+/a +/a/b +/a/c -/a/c =/a/b =/a", "/"),
            (2, "+/x +/y +/z -/y -/z =/x", "/"),
            (1, "+/a | =/a", "/a"),
            (1, "+/a +/a/b +/a/c | =/a/b", "/a"),
            (1, "+/a +/a/b +/a/c -/a/c | =/a", "/a/b"),
        ] {
            let lineage = own.lineage(own.last_zxid(), &tree(time_ms, history));
            assert_eq!(lineage, SnapshotAncestryVerdict::Conflict { path: path.to_owned() }, "{history}");
        }
    }

    #[test]
    fn descent_needs_a_shared_znode() {
        let (own, committed) = (tree(1, "+/a"), Zxid::new(1, 1));
        assert_eq!(own.lineage(committed, &tree(1, "+/a | +/b")), SnapshotAncestryVerdict::Descendant);
        assert_eq!(own.lineage(committed, &tree(1, "+/a | -/a +/a")), SnapshotAncestryVerdict::Unknown);
        assert_eq!(DataTree::new().lineage(Zxid::ZERO, &own), SnapshotAncestryVerdict::Descendant);
    }

    #[test]
    fn fuzzy_snapshot_of_a_later_state_never_conflicts() {
        const PATHS: [&str; 7] = ["/a", "/a/b", "/a/b/c", "/a/d", "/e", "/e/f", "/g"];
        for seed in 0..2_000 {
            let mut rng = Pcg32::new(seed, 0);
            let mut draw = |below: u32| rng.next_u32() % below;
            let mut steps = |max: u32| -> Vec<String> {
                let count = draw(max);
                let step = |_| format!("{}{}", ["+", "+", "-", "="][draw(4) as usize], PATHS[draw(7) as usize]);
                (0..count).map(step).collect()
            };
            let (known, common) = (steps(30).join(" "), steps(4).join(" "));
            let own = tree(1, &format!("{known} {common} {}", steps(6).join(" ")));
            let mut leader = tree(1, &format!("{known} {common} | {}", steps(12).join(" ")));
            let (mut cursor, mut loader) = (SnapshotCursor::new(&leader), TreeLoader::new(0));
            let mut progress = SnapshotTraversalStatus::More;
            while progress == SnapshotTraversalStatus::More {
                progress = cursor.next_batch(&leader, 1, |visited| {
                    loader.node(visited.path, None, -1, visited.node.persisted()).is_ok()
                });
                for step in steps(3) {
                    apply(&mut leader, 2, 1, &step);
                }
            }
            let lineage = own.lineage(tree(1, &known).last_zxid(), &loader.finish(cursor.start()).unwrap());
            assert!(!matches!(lineage, SnapshotAncestryVerdict::Conflict { .. }), "seed {seed}: {lineage:?}");
        }
    }
}
