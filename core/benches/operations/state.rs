//! Benchmarks of the data tree, the watch table and the session tracker.

use std::hint::black_box;

use bytes::Bytes;
use menagerie_core::state::session::SessionTracker;
use menagerie_core::state::tree::{DataTree, TxnApplyResult};
use menagerie_core::state::watch::{OneshotWatchKind, WatchTable};
use menagerie_core::wire::txn::{CreateTxn, Txn, TxnHeader};
use menagerie_core::wire::{Acl, Zxid};

use super::BenchFn;

/// The number of paths that an operation cycles through. Consecutive paths are `STRIDE` znodes apart.
pub(super) const WORKING_SET: usize = 1000;
const STRIDE: usize = 7919;
const DIRECTORIES: usize = 10;
pub(super) const ZNODES: usize = 10_000;

/// Returns the path of znode `number`.
pub(super) fn path(number: usize) -> String {
    format!("/d{}/n{number}", number % DIRECTORIES)
}

/// Builds a tree with `znodes` leaf znodes.
pub(super) fn tree(znodes: usize) -> DataTree {
    let mut tree = DataTree::new();
    let directories = (0..DIRECTORIES).map(|number| format!("/d{number}"));
    for path in directories.chain((0..znodes).map(path)) {
        let data = Some(Bytes::from_static(&[b'x'; 100]));
        let create = CreateTxn { path, data, acl: Acl::open(), ephemeral: false, parent_cversion: -1 };
        let outcome = tree.apply(&header(tree.last_zxid().next()), &Txn::Create(true, create), &mut Vec::new());
        assert!(!matches!(outcome, TxnApplyResult::Failed(_)), "{outcome:?}");
    }
    tree
}

fn header(zxid: Zxid) -> TxnHeader {
    TxnHeader { zxid, time_ms: 1, ..TxnHeader::default() }
}

/// Returns paths spread over the whole tree, so that a lookup does not benefit from the previous lookup's cache lines.
pub(super) fn paths(znodes: usize) -> impl Iterator<Item = String> {
    (0..WORKING_SET).map(move |number| path(number * STRIDE % znodes))
}

pub(super) fn read(znodes: usize) -> BenchFn {
    let (tree, paths) = (tree(znodes), paths(znodes).collect::<Vec<_>>());
    let mut next = 0;
    Box::new(move || {
        next = (next + 1) % paths.len();
        let node = tree.node(&paths[next]).unwrap();
        black_box((node.stat(), node.data()));
    })
}

pub(super) fn apply() -> BenchFn {
    let (mut tree, mut changes) = (tree(ZNODES), Vec::new());
    let set = |path| Txn::SetData { path, data: Some(Bytes::from_static(&[b'y'; 100])), version: 1 };
    let sets: Vec<Txn> = paths(ZNODES).map(set).collect();
    let mut next = 0;
    Box::new(move || {
        next = (next + 1) % sets.len();
        changes.clear();
        black_box(tree.apply(&header(tree.last_zxid().next()), &sets[next], &mut changes));
    })
}

pub(super) fn trigger(others: usize) -> BenchFn {
    let mut watches = WatchTable::default();
    for number in 0..others {
        watches.add(OneshotWatchKind::Data, &path(number), number as u64 % 100).unwrap();
    }
    let paths: Vec<String> = paths(ZNODES).collect();
    let mut next = 0;
    Box::new(move || {
        next = (next + 1) % paths.len();
        watches.add(OneshotWatchKind::Data, &paths[next], 7).unwrap();
        watches.data_changed(&paths[next], &mut |watchers, event| {
            black_box((watchers, event));
        });
    })
}

/// Touches the sessions in turn, each once per 10 s of simulated time.
pub(super) fn touch(sessions: usize) -> BenchFn {
    let (mut tracker, mut touches) = (SessionTracker::new(2000), 0);
    for id in 0..sessions {
        tracker.open(id as i64, 30_000, 0);
    }
    Box::new(move || {
        touches += 1;
        let now_ms = (touches * 10_000 / sessions) as u64;
        black_box(tracker.touch((touches * STRIDE % sessions) as i64, now_ms)).unwrap();
    })
}
