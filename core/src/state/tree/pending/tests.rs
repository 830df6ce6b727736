//! Tests that the pending tree predicts exactly the state that applying the transactions produces.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use rand_pcg::Pcg32;
use rand_pcg::rand_core::Rng;

use super::*;
use crate::wire::txn::CreateTxn;

const PATHS: [&str; 6] = ["/a", "/a/b", "/a/b/c", "/d", "/d/e", "/"];

fn header(zxid: i64, session: i64, txn: &Txn) -> TxnHeader {
    TxnHeader { client_id: session, cxid: 0, zxid: Zxid(zxid), time_ms: 1_000 + zxid, kind: txn.kind().code() }
}

fn create(tree: &DataTree, pending: &PendingTreeOverlay, path: &str, ephemeral: bool) -> Option<Txn> {
    let (parent, _) = path.rsplit_once('/')?;
    let parent_cversion = pending.node(tree, parent)?.stat.cversion + 1;
    let acl = Acl::open();
    let new = CreateTxn { path: path.to_owned(), data: Some("new".into()), acl, ephemeral, parent_cversion };
    pending.node(tree, path).is_none().then_some(Txn::Create(true, new))
}

/// Generates a random transaction that would pass validation.
fn random_txn(random: &mut Pcg32, tree: &DataTree, pending: &PendingTreeOverlay) -> Option<Txn> {
    let path = PATHS[random.next_u32() as usize % PATHS.len()];
    let node = pending.node(tree, path);
    match random.next_u32() % 5 {
        0 | 1 => create(tree, pending, path, random.next_u32().is_multiple_of(2)),
        2 => {
            let is_leaf = node.is_some_and(|node| node.children == 0) && path != "/";
            is_leaf.then(|| Txn::Delete { path: path.to_owned() })
        }
        3 => {
            let data = Some(vec![b'x'; random.next_u32() as usize % 9].into());
            node.map(|node| Txn::SetData { path: path.to_owned(), data, version: node.stat.version + 1 })
        }
        _ => node.map(|node| Txn::SetAcl {
            path: path.to_owned(),
            acl: if random.next_u32().is_multiple_of(2) { Acl::read_only() } else { Acl::open() },
            version: node.stat.aversion + 1,
        }),
    }
}

/// Applies a staged transaction to `tree`, and removes it from `pending`.
fn commit(tree: &mut DataTree, pending: &mut PendingTreeOverlay, (header, txn): &(TxnHeader, Txn)) {
    tree.apply(header, txn, &mut Vec::new());
    pending.applied(header.zxid);
}

/// Asserts that `pending` on top of `tree` has the same znodes and digest as `applied`.
fn assert_predicts(tree: &DataTree, pending: &PendingTreeOverlay, applied: &DataTree) {
    let empty_overlay = PendingTreeOverlay::new(applied);
    for path in PATHS {
        assert_eq!(pending.node(tree, path), empty_overlay.node(applied, path), "{path}");
    }
    assert_eq!(pending.digest(), applied.digest());
    assert_eq!(pending.data_size(tree), applied.approximate_data_size());
}

#[test]
fn pending_tree_predicts_random_transactions_with_rollbacks() {
    for seed in 0..200 {
        let mut random = Pcg32::new(seed, 0);
        let (mut tree, mut applied) = (DataTree::new(), DataTree::new());
        let mut pending = PendingTreeOverlay::new(&tree);
        let mut waiting = VecDeque::new();
        for zxid in 1..200 {
            pending.begin();
            let Some(txn) = random_txn(&mut random, &tree, &pending) else { continue };
            let header = header(zxid, 1 + i64::from(random.next_u32() % 2), &txn);
            pending.stage(&tree, &header, &txn);
            if random.next_u32().is_multiple_of(4) {
                pending.roll_back();
                continue;
            }
            // Apply each proposal to a second tree immediately, as the oracle.
            applied.apply(&header, &txn, &mut Vec::new());
            assert_predicts(&tree, &pending, &applied);
            waiting.push_back((header, txn));
            while waiting.len() > random.next_u32() as usize % 8 {
                commit(&mut tree, &mut pending, &waiting.pop_front().unwrap());
            }
        }
        for proposal in &waiting {
            commit(&mut tree, &mut pending, proposal);
        }
        assert_predicts(&tree, &pending, &tree);
        assert!(pending.entries.is_empty() && pending.index.is_empty() && pending.ephemerals.is_empty());
    }
}

#[test]
fn close_deletes_applied_and_pending_ephemerals() {
    let mut tree = DataTree::new();
    let mut pending = PendingTreeOverlay::new(&tree);
    let propose = |tree: &DataTree, pending: &mut PendingTreeOverlay, zxid, session, txn: Txn| {
        pending.begin();
        let header = header(zxid, session, &txn);
        pending.stage(tree, &header, &txn);
        (header, txn)
    };
    let mut proposals = Vec::new();
    for (zxid, session, path) in [(1, 7, "/b"), (2, 7, "/a"), (3, 8, "/c"), (4, 7, "/d")] {
        let txn = create(&tree, &pending, path, true).unwrap();
        proposals.push(propose(&tree, &mut pending, zxid, session, txn));
    }
    proposals.push(propose(&tree, &mut pending, 5, 7, Txn::Delete { path: "/b".to_owned() }));
    // Apply the creates of `/b` and `/a`. The creates of `/c` and `/d` and the deletion of `/b` stay pending.
    for proposal in &proposals[..2] {
        commit(&mut tree, &mut pending, proposal);
    }
    pending.begin();
    assert_eq!(pending.stage_close(&tree, Zxid(6), 7), ["/a", "/d"]);
    assert_eq!(["/a", "/c", "/d"].map(|path| pending.node(&tree, path).is_some()), [false, true, false]);
    for (header, txn) in &proposals[2..] {
        tree.apply(header, txn, &mut Vec::new());
    }
    let close = Txn::CloseSession { paths: None };
    commit(&mut tree, &mut pending, &(header(6, 7, &close), close));
    assert_predicts(&tree, &pending, &tree);
    assert!(tree.node("/c").is_some() && tree.node("/d").is_none());
}

/// Generates a valid write to one of the znodes of the quotas on `/a` and `/a/b`.
fn random_quota_txn(random: &mut Pcg32, tree: &DataTree, pending: &PendingTreeOverlay) -> Txn {
    let subject = ["/a", "/a/b"][random.next_u32() as usize % 2];
    let name = ["zookeeper_limits", "zookeeper_stats"][random.next_u32() as usize % 2];
    let path = format!("/zookeeper/quota{subject}/{name}");
    let data = Some(["count=1,bytes=2", "count=7,bytes=9", "invalid"][random.next_u32() as usize % 3].into());
    if pending.node(tree, &path).is_none() {
        Txn::Create(false, CreateTxn { path, data, acl: Acl::open(), ephemeral: false, parent_cversion: -1 })
    } else if random.next_u32().is_multiple_of(3) {
        Txn::Delete { path }
    } else {
        Txn::SetData { path, data, version: 1 }
    }
}

#[test]
fn pending_tree_predicts_quota_limits_and_usage() {
    let with_quota_parents = || {
        let mut tree = DataTree::new();
        for path in ["/zookeeper/quota/a", "/zookeeper/quota/a/b"] {
            let txn = create(&tree, &PendingTreeOverlay::new(&tree), path, false).unwrap();
            tree.apply(&header(1, 1, &txn), &txn, &mut Vec::new());
        }
        tree
    };
    for seed in 0..100 {
        let mut random = Pcg32::new(seed, 0);
        let (mut tree, mut applied) = (with_quota_parents(), with_quota_parents());
        let mut pending = PendingTreeOverlay::new(&tree);
        let mut waiting = VecDeque::new();
        for zxid in 2..200 {
            pending.begin();
            let txn = if random.next_u32().is_multiple_of(4) {
                Some(random_quota_txn(&mut random, &tree, &pending))
            } else {
                random_txn(&mut random, &tree, &pending)
            };
            let Some(txn) = txn else { continue };
            let header = header(zxid, 1, &txn);
            pending.stage(&tree, &header, &txn);
            if random.next_u32().is_multiple_of(4) {
                pending.roll_back();
            } else {
                applied.apply(&header, &txn, &mut Vec::new());
                waiting.push_back((header, txn));
            }
            while waiting.len() > random.next_u32() as usize % 16 {
                commit(&mut tree, &mut pending, &waiting.pop_front().unwrap());
            }
            for path in PATHS {
                assert_eq!(pending.quota(&tree, path), applied.quota(path), "seed {seed}, zxid {zxid}, {path}");
            }
        }
    }
}

/// Regression test: recomputing a quota's usage visited every pending change, but `recounted_znodes` counted only the
/// existing znodes in the quota's subtree. The limit on the work of a multi therefore missed part of the cost.
#[test]
fn recount_reports_the_overlay_entries_of_its_subtree() {
    let tree = DataTree::new();
    let mut pending = PendingTreeOverlay::new(&tree);
    let stage = |pending: &mut PendingTreeOverlay, txn: Txn| pending.stage(&tree, &header(1, 1, &txn), &txn);
    let add = |pending: &mut PendingTreeOverlay, path: &str| {
        let txn = create(&tree, pending, path, false).unwrap();
        stage(pending, txn);
    };
    // `/a.` and `/a0` sort just before and after the descendants of `/a`.
    for path in ["/a", "/a.", "/a/b", "/a/c", "/a0", "/zookeeper/quota/a"] {
        add(&mut pending, path);
    }
    stage(&mut pending, Txn::Delete { path: "/a/c".to_owned() });
    add(&mut pending, "/zookeeper/quota/a/zookeeper_stats");
    assert_eq!(pending.recounted_znodes(), 3);
}
