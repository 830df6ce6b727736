//! Property tests of the tree and storage over random histories. The tree must match a naive model, a fuzzy snapshot
//! plus the log must yield the exact tree, a crash must lose nothing that was synced, and no input may make a reader
//! panic.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::assert_matches;
use std::collections::BTreeMap;
use std::path::Path;

use menagerie_core::state::tree::{DataTree, NodeKind, SnapshotCursor, node_digest};
use menagerie_core::storage::{self, Disk, LogIterator, MemDisk, TxnLog, TxnLogOptions, snapshot};
use menagerie_core::wire::txn::{CreateTxn, Txn, TxnRecord};
use menagerie_core::wire::{Acl, StatPersisted, Zxid};
use proptest::collection::vec;
use proptest::prelude::*;

use super::support::{DumpedNode, LOG_OPTIONS, TxnGenerator, TxnGeneratorOp, disk_with, dump, recover, shared};

const DIR: &str = "/data";

fn data() -> impl Strategy<Value = Option<Vec<u8>>> {
    proptest::option::of(vec(any::<u8>(), 0..20))
}

fn step() -> impl Strategy<Value = TxnGeneratorOp> {
    prop_oneof![
        6 => (any::<usize>(), any::<u8>(), any::<u8>(), data(), any::<u8>())
            .prop_map(|(parent, name, kind, data, acl)| TxnGeneratorOp::Create { parent, name, kind, data, acl }),
        3 => any::<usize>().prop_map(|node| TxnGeneratorOp::Delete { node }),
        3 => (any::<usize>(), data()).prop_map(|(node, data)| TxnGeneratorOp::Set { node, data }),
        1 => (any::<usize>(), any::<u8>()).prop_map(|(node, acl)| TxnGeneratorOp::SetAcl { node, acl }),
        1 => (any::<usize>(), any::<u8>(), any::<bool>())
            .prop_map(|(parent, name, failing)| TxnGeneratorOp::Multi { parent, name, failing }),
        1 => (0u8..4).prop_map(|session| TxnGeneratorOp::OpenSession { session }),
        1 => (0u8..4).prop_map(|session| TxnGeneratorOp::CloseSession { session }),
    ]
}

/// A naive model of how ZooKeeper's `DataTree` applies transactions: a map by path, with no indexes or cached totals.
#[derive(Default)]
struct TreeModel(BTreeMap<String, ModelNode>);

type ModelNode = (Option<Vec<u8>>, Vec<Acl>, StatPersisted);

impl TreeModel {
    fn of(tree: &DataTree) -> Self {
        let nodes = dump(tree).into_iter().map(|(path, (data, acl, stat, _))| (path, (data, acl, stat)));
        TreeModel(nodes.collect())
    }

    fn apply(&mut self, record: &TxnRecord) {
        match &record.txn {
            Txn::Multi(txns) if txns.iter().any(|txn| matches!(txn, Txn::Error { .. })) => {}
            Txn::Multi(txns) => txns.iter().for_each(|txn| self.single(record, txn)),
            Txn::CloseSession { .. } => {
                let owner = record.header.client_id;
                let owned = self.0.iter().filter(|(_, (_, _, stat))| stat.ephemeral_owner == owner);
                for path in owned.map(|(path, _)| path.clone()).collect::<Vec<_>>() {
                    self.delete(&path, record.header.zxid);
                }
            }
            txn => self.single(record, txn),
        }
    }

    fn single(&mut self, record: &TxnRecord, txn: &Txn) {
        let (zxid, time) = (record.header.zxid, record.header.time_ms);
        match txn {
            Txn::Create(_, create) => {
                let owner = if create.ephemeral { record.header.client_id } else { 0 };
                self.create(create, owner, zxid, time);
            }
            Txn::CreateContainer(create) => self.create(create, i64::MIN, zxid, time),
            Txn::CreateTtl(create, ms) => self.create(create, (0xff << 56) | ms, zxid, time),
            Txn::Delete { path } => self.delete(path, zxid),
            Txn::SetData { path, data, version } => {
                let node = self.0.get_mut(path).unwrap();
                node.0 = data.as_deref().map(<[u8]>::to_vec);
                (node.2.version, node.2.mzxid, node.2.mtime) = (*version, zxid, time);
            }
            Txn::SetAcl { path, acl, version } => {
                let node = self.0.get_mut(path).unwrap();
                node.1.clone_from(acl);
                node.2.aversion = *version;
            }
            _ => {}
        }
    }

    fn create(&mut self, create: &CreateTxn, owner: i64, zxid: Zxid, time: i64) {
        let parent = self.0.get_mut(parent(&create.path)).unwrap();
        (parent.2.cversion, parent.2.pzxid) = (create.parent_cversion, zxid);
        let stat = StatPersisted {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time,
            mtime: time,
            ephemeral_owner: owner,
            ..StatPersisted::default()
        };
        let data = create.data.as_deref().map(<[u8]>::to_vec);
        self.0.insert(create.path.clone(), (data, create.acl.clone(), stat));
    }

    fn delete(&mut self, path: &str, zxid: Zxid) {
        self.0.remove(path).unwrap();
        self.0.get_mut(parent(path)).unwrap().2.pzxid = zxid;
    }

    fn dump(&self) -> BTreeMap<String, DumpedNode> {
        let children = |of: &str| -> Vec<String> {
            let below = self.0.keys().filter(|path| *path != "/" && parent(path) == of);
            below.map(|path| path[path.rfind('/').unwrap() + 1..].to_owned()).collect()
        };
        let nodes = self.0.iter();
        nodes
            .map(|(path, (data, acl, stat))| (path.clone(), (data.clone(), acl.clone(), stat.clone(), children(path))))
            .collect()
    }

    fn digest(&self) -> u64 {
        let digests = self.0.iter().map(|(path, (data, _, stat))| node_digest(path, data.as_deref(), stat));
        digests.fold(0, u64::wrapping_add)
    }
}

fn parent(path: &str) -> &str {
    match path.rfind('/').unwrap() {
        0 => "/",
        slash => &path[..slash],
    }
}

fn check_against_model(tree: &DataTree, model: &TreeModel) {
    let nodes = dump(tree);
    assert_eq!(nodes, model.dump());
    assert_eq!(tree.digest(), model.digest());
    let size: usize = nodes.iter().map(|(path, node)| path.len() + node.0.as_ref().map_or(0, Vec::len)).sum();
    assert_eq!(tree.approximate_data_size(), size as u64);
    let of_kind = |wanted: fn(NodeKind) -> bool| -> Vec<&str> {
        let paths = nodes.iter().filter(|(_, node)| wanted(NodeKind::of_owner(node.2.ephemeral_owner)));
        paths.map(|(path, _)| path.as_str()).collect()
    };
    let sorted = |paths: &mut dyn Iterator<Item = String>| {
        let mut paths: Vec<String> = paths.collect();
        paths.sort();
        paths
    };
    assert_eq!(sorted(&mut tree.containers()), of_kind(|kind| kind == NodeKind::Container));
    assert_eq!(sorted(&mut tree.ttl_nodes()), of_kind(|kind| matches!(kind, NodeKind::Ttl { .. })));
    let owned: Vec<i64> = tree.sessions_with_ephemerals().collect();
    let mut ephemerals = owned.iter().flat_map(|session| tree.ephemerals(*session));
    assert_eq!(sorted(&mut ephemerals), of_kind(|kind| matches!(kind, NodeKind::Ephemeral(_))));
}

/// Returns a disk whose directory is empty, a log in that directory, and an empty history.
fn empty_log() -> (MemDisk, TxnLog, TxnGenerator) {
    let mem = disk_with(&[DIR]);
    let log = TxnLog::open(shared(&mem), DIR, LOG_OPTIONS);
    (mem, log, TxnGenerator::new())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn tree_matches_a_naive_model(steps in vec(step(), 1..80)) {
        let mut history = TxnGenerator::new();
        let mut model = TreeModel::of(&history.tree);
        for step in &steps {
            let record = history.step(step);
            model.apply(&record);
        }
        check_against_model(&history.tree, &model);
    }

    /// Replaying any suffix of a history onto a tree that already contains it changes nothing.
    #[test]
    fn replay_is_idempotent(steps in vec(step(), 1..60), from in any::<prop::sample::Index>()) {
        let mut history = TxnGenerator::new();
        let records: Vec<TxnRecord> = steps.iter().map(|step| history.step(step)).collect();
        let expected = dump(&history.tree);
        for record in &records[from.index(records.len())..] {
            history.tree.apply(&record.header, &record.txn, &mut Vec::new());
        }
        prop_assert_eq!(dump(&history.tree), expected);
    }

    /// A snapshot taken while the tree changes, plus the log since the snapshot started, yields the exact tree.
    #[test]
    fn fuzzy_snapshot_plus_log_yields_the_exact_tree(
        before in vec(step(), 0..60), during in vec((step(), 1usize..4), 0..60), after in vec(step(), 0..10),
    ) {
        check_fuzzy_snapshot(&before, during, &after);
    }

    /// However much unsynced data survives a crash, recovery yields a state from the history at or after the last sync.
    #[test]
    fn crash_recovery_yields_a_past_state_with_all_synced_writes(
        steps in vec((step(), 0u8..12), 1..60), choices in vec(any::<u64>(), 64), rounds in 1usize..3,
    ) {
        let mem = disk_with(&[DIR]);
        let mut choices = choices.into_iter().cycle();
        let mut history = TxnGenerator::new();
        let mut states = vec![dump(&history.tree)];
        history.write_snapshot(&mem, DIR);
        for _ in 0..rounds {
            let mut log = TxnLog::open(shared(&mem), DIR, LOG_OPTIONS);
            let mut durable = history.zxid;
            for (step, action) in &steps {
                history.log(&mut log, step);
                states.push(dump(&history.tree));
                match action {
                    0..4 => durable = log.sync().unwrap(),
                    4 => { log.roll().unwrap(); durable = log.durable(); }
                    5 => { durable = log.sync().unwrap(); history.write_snapshot(&mem, DIR); }
                    6 => { storage::purge(&mem, Path::new(DIR), Path::new(DIR), 1).unwrap(); }
                    _ => {}
                }
            }
            mem.crash(|n| choices.next().unwrap() % (n + 1));
            let recovered = recover(&mem, DIR, DIR).unwrap();
            prop_assert!(recovered.last_zxid >= durable, "{} < {durable}", recovered.last_zxid);
            let last = recovered.last_zxid.0 as usize;
            prop_assert_eq!(dump(&recovered.tree), states[last].clone());
            prop_assert_eq!(recovered.report.digests.mismatched, 0);
            prop_assert!(recovered.report.gaps.is_empty());
            states.truncate(last + 1);
            history = TxnGenerator { tree: recovered.tree, sessions: recovered.sessions, zxid: recovered.last_zxid, changes: Vec::new() };
        }
    }

    #[test]
    fn readers_do_not_panic_on_arbitrary_bytes(bytes in vec(any::<u8>(), 0..400), at in any::<prop::sample::Index>(), flips in vec((any::<prop::sample::Index>(), any::<u8>()), 0..4)) {
        let (mem, mut log, mut history) = empty_log();
        for name in 0..5 {
            let step = TxnGeneratorOp::Create { parent: 0, name, kind: 0, data: Some(vec![name]), acl: name };
            history.log(&mut log, &step);
        }
        log.sync().unwrap();
        history.write_snapshot(&mem, DIR);
        for name in ["log.1", "snapshot.5"] {
            let path = Path::new(DIR).join(name);
            let good = mem.contents(&path).unwrap();
            let mut spliced = good[..at.index(good.len())].to_vec();
            spliced.extend(&bytes);
            let mut flipped = good.clone();
            for (at, byte) in &flips {
                flipped[at.index(good.len())] = *byte;
            }
            for bad in [bytes.clone(), spliced, flipped] {
                mem.insert_file(&path, &bad);
                let _ = recover(&mem, DIR, DIR);
                let _ = snapshot::read_stream(&bad[..], Zxid(1), 1 << 20, 0);
            }
            mem.insert_file(&path, &good);
        }
    }
}

fn check_fuzzy_snapshot(before: &[TxnGeneratorOp], during: Vec<(TxnGeneratorOp, usize)>, after: &[TxnGeneratorOp]) {
    let (mem, mut log, mut history) = empty_log();
    let mut record = |history: &mut TxnGenerator, step: &TxnGeneratorOp| {
        history.log(&mut log, step);
        log.sync().unwrap();
    };
    for step in before {
        record(&mut history, step);
    }
    let cursor = SnapshotCursor::new(&history.tree);
    let sessions = history.sessions.clone();
    let mut during = during.into_iter();
    // Use batches of two znodes, so that even a small tree changes many times during the snapshot.
    let options = snapshot::SnapshotWriteOptions { batch_nodes: 2, ..snapshot::SnapshotWriteOptions::default() };
    snapshot::write(&mem, Path::new(DIR), cursor, &sessions, &options, |visit| {
        if let Some((step, count)) = during.next() {
            (0..count).for_each(|_| record(&mut history, &step));
        }
        visit(&history.tree);
    })
    .unwrap();
    for (step, _) in during {
        record(&mut history, &step);
    }
    for step in after {
        record(&mut history, step);
    }
    let recovered = recover(&mem, DIR, DIR).unwrap();
    assert_eq!(dump(&recovered.tree), dump(&history.tree));
    assert_eq!(recovered.sessions, history.sessions);
    assert_eq!(recovered.tree.digest(), history.tree.digest());
    assert_eq!(recovered.report.digests.mismatched, 0);
}

/// Regression test: recovery reported a false digest mismatch because it assumed that a snapshot at zxid 0 is empty.
/// This snapshot is still being written when the first transactions are applied, so it already contains the second one
/// when the first is replayed.
#[test]
fn a_snapshot_begun_before_the_first_transaction_is_fuzzy_too() {
    let multi = TxnGeneratorOp::Multi { parent: 0, name: 30, failing: false };
    check_fuzzy_snapshot(&[], vec![(multi, 2)], &[]);
}

/// Regression test, found by simulation. A follower applies committed transactions that may not be in its own log yet.
/// A crash then left a snapshot with partial effects of transactions that the log lacked.
#[test]
fn snapshot_ahead_of_the_log_waits_for_the_log_or_aborts() {
    let mem = disk_with(&[DIR]);
    let mut history = TxnGenerator::new();
    for name in 0..3 {
        history.step(&TxnGeneratorOp::Create { parent: 0, name, kind: 0, data: None, acl: 0 });
    }
    let write = |is_logged: bool| {
        let (cursor, options) = (SnapshotCursor::new(&history.tree), snapshot::SnapshotWriteOptions::default());
        let (mut calls, with_tree) = (Vec::new(), |visit: &mut dyn FnMut(&DataTree)| visit(&history.tree));
        let (dir, sessions) = (Path::new(DIR), &history.sessions);
        let written = snapshot::write_once_logged(&mem, dir, cursor, sessions, &options, with_tree, |zxid| {
            let names = mem.list(dir).unwrap();
            calls.push((zxid, names.iter().any(|name| name.starts_with("snapshot."))));
            is_logged
        });
        (written.map(|written| written.path), calls)
    };
    let (refused, calls) = write(false);
    assert_matches!(refused, Err(storage::Error::TreeReplaced));
    assert_eq!(calls, [(history.zxid, false)]);
    assert!(mem.list(Path::new(DIR)).unwrap().is_empty(), "the aborted snapshot must leave no file");
    assert!(write(true).0.is_ok());
}

/// Cuts the last log file at every byte offset, with and without the preallocated zero padding.
#[test]
fn a_log_torn_at_any_byte_recovers_to_a_prefix() {
    let (mem, mut log, mut history) = empty_log();
    history.write_snapshot(&mem, DIR);
    let mut ends = vec![(16, dump(&history.tree))];
    for n in 0..6u8 {
        let step = match n {
            3 => TxnGeneratorOp::Set { node: 1, data: None },
            _ => TxnGeneratorOp::Create { parent: usize::from(n), name: n, kind: n, data: Some(vec![n; 9]), acl: n },
        };
        history.log(&mut log, &step);
        log.sync().unwrap();
        ends.push((log.file_bytes() as usize, dump(&history.tree)));
    }
    let path = Path::new(DIR).join("log.1");
    let bytes = mem.contents(&path).unwrap();
    let written = ends.last().unwrap().0;
    for cut in 0..=written {
        for length in [cut, bytes.len()] {
            let mut torn = bytes[..cut].to_vec();
            torn.resize(length, 0);
            mem.insert_file(&path, &torn);
            let recovered = recover(&mem, DIR, DIR).unwrap();
            let (_, expected) = ends.iter().rfind(|(end, _)| *end <= cut).unwrap_or(&ends[0]);
            assert_eq!(&dump(&recovered.tree), expected, "cut at {cut} of {length}");
        }
    }
}

#[test]
fn torn_record_in_an_earlier_log_file_is_corruption() {
    let (mem, mut log, mut history) = empty_log();
    history.write_snapshot(&mem, DIR);
    for n in 0..4u8 {
        history.log(&mut log, &TxnGeneratorOp::OpenSession { session: n });
        if n % 2 == 1 {
            log.roll().unwrap();
        }
    }
    let path = Path::new(DIR).join("log.1");
    let bytes = mem.contents(&path).unwrap();
    mem.insert_file(&path, &bytes[..bytes.len() - 1]);
    let error = recover(&mem, DIR, DIR).unwrap_err();
    assert!(error.is_corruption(), "{error}");
    assert_eq!(error.offset(), Some(16 + 61));
    assert!(error.to_string().contains("log.1"), "{error}");
}

#[test]
fn iterator_seeks_into_a_log_of_100_000_entries() {
    let mem = disk_with(&[DIR]);
    let options = TxnLogOptions { force_sync: false, ..LOG_OPTIONS };
    let mut log = TxnLog::open(shared(&mem), DIR, options);
    let mut history = TxnGenerator::new();
    for _ in 0..100_000 {
        history.log(&mut log, &TxnGeneratorOp::OpenSession { session: 1 });
    }
    log.sync().unwrap();
    let mut entries = LogIterator::from_zxid(&shared(&mem), Path::new(DIR), Zxid(99_999), 1 << 20).unwrap();
    assert_eq!(entries.next_entry().unwrap().unwrap().zxid, Zxid(99_999));
    assert_eq!(entries.next_entry().unwrap().unwrap().zxid, Zxid(100_000));
    assert!(entries.next_entry().unwrap().is_none());
}
