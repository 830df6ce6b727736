//! Tests that each transaction type changes the tree as it does in ZooKeeper's `DataTree`.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::state::tree::NodeKind;
use crate::wire::txn::CreateTxn;
use crate::wire::{Acl, Perms};

const ALICE: i64 = 0x0100_0000_0000_00a1;

struct TestTree {
    tree: DataTree,
    changes: Vec<DataTreeChange>,
}

impl TestTree {
    fn new() -> Self {
        TestTree { tree: DataTree::new(), changes: Vec::new() }
    }

    fn apply(&mut self, zxid: i64, txn: &Txn) -> TxnApplyResult {
        self.changes.clear();
        let header =
            TxnHeader { client_id: ALICE, cxid: 1, zxid: Zxid(zxid), time_ms: 1000 + zxid, kind: txn.kind().code() };
        self.tree.apply(&header, txn, &mut self.changes)
    }

    fn persisted(&self, path: &str) -> StatPersisted {
        self.tree.node(path).unwrap().persisted().clone()
    }
}

fn create(path: &str, parent_cversion: i32) -> Txn {
    create_with(path, parent_cversion, false)
}

fn create_with(path: &str, parent_cversion: i32, ephemeral: bool) -> Txn {
    Txn::Create(
        true,
        CreateTxn { path: path.to_owned(), data: Some("hi".into()), acl: Acl::open(), ephemeral, parent_cversion },
    )
}

fn delete(path: &str) -> Txn {
    Txn::Delete { path: path.to_owned() }
}

fn set(path: &str, data: &'static str, version: i32) -> Txn {
    Txn::SetData { path: path.to_owned(), data: Some(data.into()), version }
}

fn open() -> Arc<[Acl]> {
    Acl::open().into()
}

#[test]
fn create_sets_zxids_and_times_and_updates_the_parent() {
    let mut fixture = TestTree::new();
    let outcome = fixture.apply(2, &create("/a", 1));
    let node = fixture.tree.node("/a").unwrap();
    assert_eq!(outcome, TxnApplyResult::Created { path: "/a".into(), stat: node.stat() });
    let stat = node.stat();
    assert_eq!((stat.czxid, stat.mzxid, stat.pzxid), (Zxid(2), Zxid(2), Zxid(2)));
    assert_eq!((stat.ctime, stat.mtime, stat.data_length), (1002, 1002, 2));
    let root = fixture.persisted("/");
    assert_eq!((root.cversion, root.pzxid, root.mzxid), (1, Zxid(2), Zxid(0)));
    assert_eq!(fixture.changes, [DataTreeChange::Created { path: "/a".into(), acl: open(), parent_acl: open() }]);
    // The `cversion` that clients see is 2 * creates - children. The root has had one create (`/zookeeper` does not
    // count) and has two children.
    assert_eq!(fixture.tree.node("/").unwrap().stat().cversion, 0);
}

/// The expected digest comes from a ZooKeeper server's transaction log.
#[test]
fn digest_after_a_create_matches_zookeeper() {
    let mut tree = DataTree::new();
    let header =
        TxnHeader { client_id: 0x0100_0016_371f_0000, cxid: 1, zxid: Zxid(2), time_ms: 0x01a2_0ab6_b993, kind: 15 };
    tree.apply(&header, &create("/a", 1), &mut Vec::new());
    assert_eq!(tree.digest(), 0x7b77_63f5);
}

#[test]
fn replayed_create_updates_only_the_acl_and_the_parent() {
    let mut fixture = TestTree::new();
    fixture.apply(2, &create("/a", 1));
    fixture.apply(3, &set("/a", "later", 1));
    let mut txn = create("/a", 5);
    let read_only = Acl::read_only();
    if let Txn::Create(_, create) = &mut txn {
        create.acl.clone_from(&read_only);
    }
    assert_eq!(fixture.apply(4, &txn), TxnApplyResult::Failed(ErrorCode::NodeExists));
    let node = fixture.tree.node("/a").unwrap();
    assert_eq!(node.data(), Some(&b"later"[..]));
    assert_eq!((node.persisted().czxid, node.persisted().version), (Zxid(2), 1));
    assert_eq!(node.acl().as_ref(), read_only);
    assert_eq!((fixture.persisted("/").cversion, fixture.persisted("/").pzxid), (5, Zxid(4)));
    assert_eq!(fixture.changes, []);
}

#[test]
fn parent_cversion_never_decreases_and_minus_one_increments_it() {
    let mut fixture = TestTree::new();
    fixture.apply(2, &create("/a", 7));
    fixture.apply(3, &create("/b", 3));
    assert_eq!((fixture.persisted("/").cversion, fixture.persisted("/").pzxid), (7, Zxid(2)));
    fixture.apply(4, &create("/c", -1));
    assert_eq!((fixture.persisted("/").cversion, fixture.persisted("/").pzxid), (8, Zxid(4)));
}

#[test]
fn a_create_below_a_missing_parent_or_with_an_impossible_path_does_nothing() {
    let mut fixture = TestTree::new();
    let before = fixture.tree.digest();
    for (path, code) in [
        ("/x/y", ErrorCode::NoNode),
        ("//x", ErrorCode::NoNode),
        ("", ErrorCode::BadArguments),
        ("x", ErrorCode::BadArguments),
        ("/", ErrorCode::BadArguments),
        ("/zookeeper/", ErrorCode::BadArguments),
    ] {
        assert_eq!(fixture.apply(2, &create(path, 1)), TxnApplyResult::Failed(code), "{path}");
    }
    assert_eq!((fixture.tree.digest(), fixture.tree.len()), (before, 4));
    assert_eq!(fixture.tree.last_zxid(), Zxid(2));
}

#[test]
fn ephemeral_container_and_ttl_znodes_are_indexed() {
    let mut fixture = TestTree::new();
    fixture.apply(1, &create_with("/e", 1, true));
    let container = CreateTxn { path: "/c".into(), acl: Acl::open(), parent_cversion: 2, ..CreateTxn::default() };
    fixture.apply(2, &Txn::CreateContainer(container.clone()));
    let ttl = CreateTxn { path: "/t".into(), ..container };
    fixture.apply(3, &Txn::CreateTtl(ttl, 5000));
    assert_eq!(fixture.tree.ephemerals(ALICE).collect::<Vec<_>>(), ["/e"]);
    assert_eq!(fixture.tree.sessions_with_ephemerals().collect::<Vec<_>>(), [ALICE]);
    assert_eq!(fixture.tree.containers().collect::<Vec<_>>(), ["/c"]);
    assert_eq!(fixture.tree.ttl_nodes().collect::<Vec<_>>(), ["/t"]);
    let kinds = ["/e", "/c", "/t"].map(|path| {
        let node = fixture.tree.node(path).unwrap();
        (node.kind(), node.stat().ephemeral_owner)
    });
    assert_eq!(kinds, [(NodeKind::Ephemeral(ALICE), ALICE), (NodeKind::Container, 0), (NodeKind::Ttl { ms: 5000 }, 0)]);
    assert_eq!(fixture.tree.node("/c").unwrap().data(), None);
    for (zxid, path) in [(4, "/e"), (5, "/c"), (6, "/t")] {
        fixture.apply(zxid, &delete(path));
    }
    assert_eq!(fixture.tree.ephemeral_count(), 0);
    assert_eq!(fixture.tree.containers().count() + fixture.tree.ttl_nodes().count(), 0);
}

#[test]
fn a_delete_raises_the_parents_pzxid_even_when_the_node_is_gone() {
    let mut fixture = TestTree::new();
    fixture.apply(2, &create("/a", 1));
    assert_eq!(fixture.apply(5, &delete("/a")), TxnApplyResult::Deleted);
    assert_eq!(fixture.changes, [DataTreeChange::Deleted { path: "/a".into(), acl: open(), parent_acl: open() }]);
    assert_eq!((fixture.persisted("/").pzxid, fixture.persisted("/").cversion), (Zxid(5), 1));
    assert_eq!(fixture.apply(7, &delete("/a")), TxnApplyResult::Failed(ErrorCode::NoNode));
    assert_eq!(fixture.persisted("/").pzxid, Zxid(7));
    fixture.apply(6, &delete("/a"));
    assert_eq!(fixture.persisted("/").pzxid, Zxid(7), "pzxid must never decrease");
    assert_eq!(fixture.apply(8, &delete("/")), TxnApplyResult::Failed(ErrorCode::BadArguments));
}

#[test]
fn replayed_delete_removes_descendants_created_later() {
    let mut fixture = TestTree::new();
    let fresh = fixture.tree.digest();
    fixture.apply(2, &create("/p", 1));
    fixture.apply(3, &create("/p/c", 1));
    fixture.apply(4, &create("/p/c/d", 1));
    fixture.apply(5, &delete("/p"));
    let paths: Vec<_> = fixture.changes.iter().map(|change| change.path().to_string()).collect();
    assert_eq!(paths, ["/p/c/d", "/p/c", "/p"]);
    assert_eq!(fixture.tree.len(), 4);
    assert_ne!(fixture.tree.digest(), fresh, "the root's stat changed");
}

#[test]
fn set_data_takes_version_zxid_and_time_and_may_set_null() {
    let mut fixture = TestTree::new();
    fixture.apply(2, &create("/a", 1));
    let outcome = fixture.apply(9, &set("/a", "longer", 4));
    let stat = fixture.tree.node("/a").unwrap().stat();
    assert_eq!((stat.version, stat.mzxid, stat.mtime, stat.czxid), (4, Zxid(9), 1009, Zxid(2)));
    assert_eq!(outcome, TxnApplyResult::DataSet { stat });
    let null = Txn::SetData { path: "/a".into(), data: None, version: 5 };
    fixture.apply(10, &null);
    assert_eq!(fixture.tree.node("/a").unwrap().data(), None);
    assert_eq!(fixture.apply(11, &set("/b", "x", 1)), TxnApplyResult::Failed(ErrorCode::NoNode));
}

#[test]
fn set_acl_changes_only_the_acl_and_aversion() {
    let mut fixture = TestTree::new();
    fixture.apply(2, &create("/a", 1));
    let acl = vec![Acl::new(Perms::READ, "ip", "127.0.0.1")];
    fixture.apply(3, &Txn::SetAcl { path: "/a".into(), acl: acl.clone(), version: 1 });
    let node = fixture.tree.node("/a").unwrap();
    assert_eq!((node.acl().as_ref(), node.stat().aversion), (&acl[..], 1));
    assert_eq!((node.stat().mzxid, node.stat().mtime), (Zxid(2), 1002));
}

#[test]
fn a_failed_multi_changes_nothing() {
    let mut fixture = TestTree::new();
    let before = fixture.tree.digest();
    let outcome = fixture.apply(2, &Txn::Multi(vec![create("/a", 1), Txn::Error { err: -103 }, create("/b", 1)]));
    assert_eq!(
        outcome,
        TxnApplyResult::Multi(
            [ErrorCode::Ok, ErrorCode::BadVersion, ErrorCode::RuntimeInconsistency]
                .map(TxnApplyResult::Failed)
                .to_vec()
        )
    );
    assert_eq!((fixture.tree.digest(), fixture.tree.last_zxid()), (before, Zxid(2)));
}

#[test]
fn a_multi_applies_its_parts_in_order_under_one_zxid() {
    let mut fixture = TestTree::new();
    let check = Txn::Check { path: "/a".into(), version: 1 };
    let outcome = fixture.apply(2, &Txn::Multi(vec![create("/a", 1), check, create("/a/b", 1), delete("/a/b")]));
    let TxnApplyResult::Multi(outcomes) = outcome else { panic!("not a multi") };
    assert!(matches!(
        outcomes[..],
        [
            TxnApplyResult::Created { .. },
            TxnApplyResult::Checked,
            TxnApplyResult::Created { .. },
            TxnApplyResult::Deleted
        ]
    ));
    assert_eq!(fixture.changes.len(), 3);
    assert_eq!(fixture.persisted("/a").pzxid, Zxid(2));
}

#[test]
fn close_session_deletes_listed_and_unlisted_ephemerals() {
    let mut fixture = TestTree::new();
    fixture.apply(1, &create_with("/listed", 1, true));
    fixture.apply(2, &create_with("/unlisted", 2, true));
    let close = Txn::CloseSession { paths: Some(vec!["/listed".into(), "/gone".into()]) };
    assert_eq!(fixture.apply(3, &close), TxnApplyResult::SessionClosed);
    assert_eq!((fixture.tree.len(), fixture.tree.ephemeral_count()), (4, 0));
    assert_eq!(fixture.persisted("/").pzxid, Zxid(3));
}

#[test]
fn children_survive_any_order_of_deletes() {
    let mut fixture = TestTree::new();
    for n in 0..200 {
        fixture.apply(n + 1, &create(&format!("/{n}"), n as i32 + 1));
    }
    for n in (0..200).filter(|n| n % 3 != 1) {
        fixture.apply(n + 300, &delete(&format!("/{n}")));
    }
    let mut left: Vec<_> = fixture.tree.node("/").unwrap().children().map(str::to_owned).collect();
    left.sort();
    let mut expected: Vec<_> = (0..200).filter(|n| n % 3 == 1).map(|n| n.to_string()).collect();
    expected.push("zookeeper".into());
    expected.sort();
    assert_eq!(left, expected);
}

#[test]
fn the_configuration_is_written_without_a_transaction() {
    let mut fixture = TestTree::new();
    let digest = fixture.tree.digest();
    fixture.tree.set_config(b"server.1=...", Zxid(0x1_0000_0000), 77);
    let stat = fixture.tree.node(crate::state::tree::CONFIG_PATH).unwrap().stat();
    assert_eq!((stat.version, stat.mzxid, stat.mtime), (-1, Zxid(0x1_0000_0000), 77));
    assert_eq!((fixture.tree.digest(), fixture.tree.last_zxid()), (digest, Zxid(0)));
}
