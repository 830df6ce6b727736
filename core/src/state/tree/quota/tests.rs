//! Tests for how changes to the tree update quota usage.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::state::tree::{DataTree, SnapshotCursor, TreeLoader, TxnApplyResult};
use crate::wire::quota::{Quota, QuotaNodeKind};
use crate::wire::txn::{CreateTxn, Txn, TxnHeader};
use crate::wire::{Acl, Stat, Zxid};

struct QuotaTestTree {
    tree: DataTree,
    zxid: i64,
}

impl QuotaTestTree {
    /// Creates `/p` (3 bytes) and `/p/a` (2 bytes), and then sets a quota on `/p`.
    fn with_quota() -> Self {
        let mut fixture = QuotaTestTree { tree: DataTree::new(), zxid: 0 };
        fixture.create("/p", "123");
        fixture.create("/p/a", "12");
        fixture.make_quota("/p");
        fixture
    }

    fn apply(&mut self, txn: &Txn) -> TxnApplyResult {
        self.zxid += 1;
        let header = TxnHeader { client_id: 7, cxid: 1, zxid: Zxid(self.zxid), time_ms: 1, kind: txn.kind().code() };
        self.tree.apply(&header, txn, &mut Vec::new())
    }

    fn create(&mut self, path: &str, data: &'static str) -> Stat {
        self.create_as(path, data, false)
    }

    fn create_as(&mut self, path: &str, data: &'static str, ephemeral: bool) -> Stat {
        let acl = Acl::open();
        let create = CreateTxn { path: path.into(), data: Some(data.into()), acl, ephemeral, parent_cversion: -1 };
        match self.apply(&Txn::Create(false, create)) {
            TxnApplyResult::Created { stat, .. } => stat,
            other => panic!("{path}: {other:?}"),
        }
    }

    fn set(&mut self, path: &str, data: &'static str) {
        self.apply(&Txn::SetData { path: path.into(), data: Some(data.into()), version: 1 });
    }

    fn delete(&mut self, path: &str) {
        assert_eq!(self.apply(&Txn::Delete { path: path.into() }), TxnApplyResult::Deleted);
    }

    fn make_quota(&mut self, subject: &str) {
        let mut at = String::from("/zookeeper/quota");
        for name in subject[1..].split('/') {
            at = format!("{at}/{name}");
            if self.tree.node(&at).is_none() {
                self.create(&at, "");
            }
        }
        self.create(&QuotaNodeKind::Limits.path(subject), "count=10,bytes=-1");
        self.create(&QuotaNodeKind::Stats.path(subject), "count=-1,bytes=-1");
    }

    fn used(&self, subject: &str) -> String {
        let node = self.tree.node(&QuotaNodeKind::Stats.path(subject)).unwrap();
        String::from_utf8(node.data().unwrap().to_vec()).unwrap()
    }
}

#[test]
fn usage_is_computed_on_creation_and_tracks_every_change() {
    let mut fixture = QuotaTestTree::with_quota();
    assert_eq!(fixture.used("/p"), "count=2,bytes=5");
    fixture.create("/p/a/b", "1234");
    assert_eq!(fixture.used("/p"), "count=3,bytes=9");
    fixture.create_as("/p/e", "1", true);
    fixture.set("/p/a", "");
    assert_eq!(fixture.used("/p"), "count=4,bytes=8");
    fixture.set("/p", "1234567");
    assert_eq!(fixture.used("/p"), "count=4,bytes=12");
    fixture.delete("/p/a/b");
    assert_eq!(fixture.used("/p"), "count=3,bytes=8");
    fixture.apply(&Txn::CloseSession { paths: Some(vec!["/p/e".into()]) });
    assert_eq!(fixture.used("/p"), "count=2,bytes=7");
    fixture.create("/pq", "beside it, not below");
    assert_eq!(fixture.used("/p"), "count=2,bytes=7");
}

#[test]
fn usage_updates_do_not_change_the_stats_znode_version() {
    let mut fixture = QuotaTestTree::with_quota();
    let path = QuotaNodeKind::Stats.path("/p");
    let before = fixture.tree.node(&path).unwrap().stat();
    let digest = fixture.tree.digest();
    fixture.create("/p/x", "");
    fixture.delete("/p/x");
    fixture.set("/p", "1234567890");
    let after = fixture.tree.node(&path).unwrap().stat();
    assert_eq!(after, Stat { data_length: "count=2,bytes=12".len() as i32, ..before });
    assert_ne!(fixture.tree.digest(), digest);
    let real: u64 = real_size(&fixture.tree, "/");
    assert_eq!(fixture.tree.approximate_data_size(), real + 1);
}

/// Computes the total size of all paths and data by visiting every znode.
fn real_size(tree: &DataTree, path: &str) -> u64 {
    let node = tree.node(path).unwrap();
    let own = if path == "/" { 0 } else { path.len() } + node.data().map_or(0, <[u8]>::len);
    let below = node.children().map(|child| real_size(tree, &crate::wire::path::join(path, child)));
    own as u64 + below.sum::<u64>()
}

#[test]
fn only_the_nearest_quota_counts_a_change() {
    let mut fixture = QuotaTestTree::with_quota();
    fixture.make_quota("/p/a");
    fixture.create("/p/a/b", "1");
    assert_eq!((fixture.used("/p").as_str(), fixture.used("/p/a").as_str()), ("count=2,bytes=5", "count=2,bytes=3"));
    // Removing the outer quota does not affect the nested one.
    fixture.delete(&QuotaNodeKind::Limits.path("/p"));
    fixture.create("/p/a/c", "1");
    fixture.create("/p/c", "1");
    assert_eq!((fixture.used("/p").as_str(), fixture.used("/p/a").as_str()), ("count=2,bytes=5", "count=3,bytes=4"));
}

#[test]
fn creating_the_stats_znode_reports_the_requested_data_length() {
    let mut fixture = QuotaTestTree::with_quota();
    fixture.delete(&QuotaNodeKind::Stats.path("/p"));
    let stat = fixture.create(&QuotaNodeKind::Stats.path("/p"), "count=-1,bytes=-1");
    assert_eq!(stat.data_length, 17);
    assert_eq!(fixture.used("/p"), "count=2,bytes=5");
}

#[test]
fn unparsable_stats_are_recomputed() {
    let mut fixture = QuotaTestTree::with_quota();
    fixture.set(&QuotaNodeKind::Stats.path("/p"), "much");
    assert_eq!(fixture.tree.quota("/p/a").unwrap().unwrap().used, None);
    fixture.create("/p/x", "123456");
    assert_eq!(fixture.used("/p"), "count=3,bytes=11");
}

#[test]
fn a_quota_of_the_root_is_kept_and_counts_nothing() {
    let mut fixture = QuotaTestTree::with_quota();
    fixture.create("/zookeeper/quota/zookeeper_limits", "count=1,bytes=1");
    fixture.create("/zookeeper/quota/zookeeper_stats", "");
    let at_first = fixture.used("");
    fixture.create("/x", "1");
    assert_eq!((fixture.used(""), fixture.tree.quota("/x")), (at_first, Ok(None)));
}

#[test]
fn quota_applies_to_its_path_and_all_descendants() {
    let mut fixture = QuotaTestTree::with_quota();
    for path in ["/p", "/p/a", "/p/a/not/there"] {
        let quota = fixture.tree.quota(path).unwrap().unwrap();
        assert_eq!((quota.path.as_str(), quota.limits.count(), quota.used), ("/p", 10, Some(Quota::used(2, 5))));
    }
    assert_eq!(fixture.tree.quota("/pa"), Ok(None));
    fixture.set(&QuotaNodeKind::Limits.path("/p"), "few");
    assert_eq!(fixture.tree.quota("/p").unwrap_err().part, "few");
}

/// Loading a snapshot must recompute quota usage, because in a fuzzy snapshot znode data may be newer than the quota
/// stats.
#[test]
fn usage_is_recomputed_after_loading_a_snapshot() {
    let mut fixture = QuotaTestTree::with_quota();
    fixture.set(&QuotaNodeKind::Stats.path("/p"), "count=70,bytes=70");
    let mut loader = TreeLoader::new(0);
    SnapshotCursor::new(&fixture.tree).next_batch(&fixture.tree, usize::MAX, |visited| {
        let node = visited.node;
        let path = if node.path() == "/" { "" } else { &node.path() };
        loader.node(path, node.data(), -1, node.persisted().clone()).is_ok()
    });
    fixture.tree = loader.finish(Zxid(fixture.zxid)).unwrap();
    assert_eq!(fixture.used("/p"), "count=2,bytes=5");
    fixture.create("/p/x", "");
    assert_eq!(fixture.used("/p"), "count=3,bytes=5");
}
