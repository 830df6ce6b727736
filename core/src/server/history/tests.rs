//! A learner's history, read from a log in several files.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use tempfile::TempDir;

use super::*;
use crate::jute::Encode;
use crate::storage::{LogOptions, TxnLog};
use crate::wire::txn::{Txn, TxnHeader, TxnRecord};

const LINK: LinkId = 7;
const PATIENCE: Duration = Duration::from_mins(1);

struct World {
    readers: HistoryReaders,
    events: Receiver<Event>,
    _directory: TempDir,
}

/// With transactions 3 to 2,500 of the first epoch in its log.
fn world() -> World {
    let directory = tempfile::tempdir().unwrap();
    let place =
        LogPlace { snapshot_dir: directory.path().into(), log_dir: directory.path().into(), max_entry_bytes: 4096 };
    for counters in [3..=900, 901..=1700, 1701..=2500] {
        let options = LogOptions { pre_alloc_bytes: 0, force_sync: false, max_entry_bytes: 4096 };
        let mut log = TxnLog::open(disk(), directory.path(), options);
        for counter in counters {
            log.append(at(counter), &entry(counter)).unwrap();
        }
        log.sync().unwrap();
    }
    let (sender, events) = crate::server::mailbox::open();
    let events = events.queue;
    World { readers: HistoryReaders::new(place, sender), events, _directory: directory }
}

fn at(counter: u32) -> Zxid {
    Zxid::new(1, counter)
}

fn entry(counter: u32) -> bytes::Bytes {
    let txn = Txn::Error { err: -4 };
    let header = TxnHeader { zxid: at(counter), kind: txn.kind().code(), ..TxnHeader::default() };
    TxnRecord { header, txn, digest: None }.to_bytes()
}

fn wanted(after: u32, bytes_at_most: Option<u64>) -> Wanted {
    Wanted { after: at(after), through: at(2500), bytes_at_most }
}

impl World {
    /// What the member is told: entries, or that there are none to be had.
    fn told(&self) -> Option<Vec<Entry>> {
        match self.events.recv_timeout(PATIENCE).unwrap() {
            Event::Peer(arrival) => match arrival.inputs.as_slice() {
                [Input::History { link: LINK, entries }] => Some(entries.clone()),
                [Input::NoHistory { link: LINK }] => None,
                other => panic!("{other:?}"),
            },
            _ => panic!("another event"),
        }
    }
}

#[test]
fn pieces_follow_each_other_to_the_end() {
    let mut world = world();
    let mut after = 5;
    while after < 2500 {
        world.readers.read(LINK, wanted(after, None));
        let piece = world.told().unwrap();
        assert!(!piece.is_empty() && piece.len() <= PIECE_ENTRIES);
        for found in piece {
            after += 1;
            assert_eq!((found.zxid, found.payload), (at(after), entry(after)));
        }
    }
}

#[test]
fn a_learner_whose_last_transaction_is_not_in_the_log_is_sent_nothing() {
    let mut world = world();
    for after in [1, 2501] {
        world.readers.read(LINK, Wanted { through: at(2600), ..wanted(after, None) });
        assert!(world.told().is_none(), "after {after}");
    }
    // Just before the first one leaves no doubt.
    world.readers.read(LINK, wanted(2, None));
    assert_eq!(world.told().unwrap()[0].zxid, at(3));
}

#[test]
fn nothing_is_sent_of_what_is_more_than_a_snapshot() {
    let mut world = world();
    let all = u64::try_from((6..=2500).map(|counter| entry(counter).len()).sum::<usize>()).unwrap();
    world.readers.read(LINK, wanted(5, Some(all - 1)));
    assert!(world.told().is_none());
    world.readers.read(LINK, wanted(5, Some(all)));
    assert_eq!(world.told().unwrap()[0].zxid, at(6));
}

#[test]
fn who_reads_for_a_learner_ends_when_it_is_forgotten() {
    let mut world = world();
    world.readers.read(LINK, wanted(5, None));
    assert!(world.told().is_some());
    world.readers.forget(LINK);
    let World { readers, events, .. } = world;
    drop(readers);
    assert!(events.recv_timeout(PATIENCE).is_err_and(|error| error == mpsc::RecvTimeoutError::Disconnected));
}
