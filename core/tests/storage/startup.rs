//! Tests the decision at startup whether a server's files are intact, and the repair of damaged files with a crash at
//! every disk operation.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::assert_matches;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use menagerie_core::state::tree::SnapshotCursor;
use menagerie_core::storage::LocalHistoryIntegrity::{Intact, Lost, Unconfirmed};
use menagerie_core::storage::{
    self, Disk, Error, LocalHistoryIntegrity, LogAndSnapshotStore, LogAndSnapshotStoreOptions, MemDisk,
    RecoveredStorage, StorageRecoveryOptions, StorageStartOptions, TxnLog, TxnLogOptions, snapshot,
};
use menagerie_core::wire::Zxid;

use super::support::{LOG_OPTIONS, TxnGenerator, TxnGeneratorOp, disk_with, dump, recover, shared};

const SNAP: &str = "/data";
const LOG: &str = "/logs";
const LOGS: [&str; 3] = ["/logs/log.100000001", "/logs/log.200000001", "/logs/log.300000001"];
const LAST: Zxid = Zxid::new(3, 4);
const INTACT: LocalHistoryIntegrity = Intact { accepted: 3, current: 3 };

fn options() -> StorageStartOptions {
    let store = LogAndSnapshotStoreOptions { log: LOG_OPTIONS, recover: StorageRecoveryOptions::default() };
    StorageStartOptions { is_member: true, autocreate: true, is_declared_new: false, store }
}

fn start_with(mem: &MemDisk, options: &StorageStartOptions) -> Result<RecoveredStorage, Error> {
    storage::start(&shared(mem), Path::new(SNAP), Path::new(LOG), options)
}

fn start(mem: &MemDisk) -> RecoveredStorage {
    start_with(mem, &options()).unwrap()
}

/// Returns a step that opens a session which depends on the position in `history`.
fn next_step(history: &TxnGenerator) -> TxnGeneratorOp {
    TxnGeneratorOp::OpenSession { session: history.zxid.counter() as u8 }
}

/// Appends `count` transactions to `store`, and syncs it.
fn write_to_store(store: &mut LogAndSnapshotStore, history: &mut TxnGenerator, count: usize) {
    (0..count).for_each(|_| history.store(store, &next_step(history)));
    store.sync().unwrap();
}

/// Appends `count` transactions to a new log file, and syncs it. The `watermarks` file is not updated.
fn write_to_log(mem: &MemDisk, options: TxnLogOptions, history: &mut TxnGenerator, count: usize) {
    let mut log = TxnLog::open(shared(mem), LOG, options);
    (0..count).for_each(|_| history.log(&mut log, &next_step(history)));
    log.sync().unwrap();
}

/// Starts the member, makes `epoch` its current epoch, and logs four transactions in that epoch.
fn run_epoch(mem: &MemDisk, history: &mut TxnGenerator, epoch: u32) {
    let mut store = start(mem).store;
    store.set_accepted_epoch(epoch).and_then(|()| store.set_current_epoch(epoch)).unwrap();
    history.zxid = Zxid::new(epoch, 0);
    write_to_store(&mut store, history, 4);
}

/// Returns the disk and the history of a member that has four transactions in each of three epochs, in one log file per
/// epoch.
fn member() -> (MemDisk, TxnGenerator) {
    let (mem, mut history) = (disk_with(&[SNAP, LOG]), TxnGenerator::new());
    history.write_snapshot(&mem, SNAP);
    for epoch in 1..=3 {
        run_epoch(&mem, &mut history, epoch);
    }
    mem.crash(|all| all);
    (mem, history)
}

fn remove(mem: &MemDisk, path: &str) {
    mem.remove(Path::new(path)).unwrap();
    mem.crash(|all| all);
}

/// Flips one bit of the byte at offset `at` of a file. Returns the file's previous contents.
fn flip_bit(mem: &MemDisk, path: &str, at: usize) -> Vec<u8> {
    let intact = mem.contents(Path::new(path)).unwrap();
    let mut damaged = intact.clone();
    damaged[at] ^= 1;
    mem.insert_file(Path::new(path), &damaged);
    intact
}

fn is_lost(mem: &MemDisk) -> bool {
    matches!(start(mem).history, Lost { .. })
}

/// Performs a member's writes for a SNAP sync with the leader of epoch 4.
fn resync(mem: &MemDisk, store: &mut LogAndSnapshotStore, history: &TxnGenerator) -> Result<(), Error> {
    let image = history.snap_stream();
    store.set_accepted_epoch(4)?;
    let options = StorageRecoveryOptions::default();
    let received = storage::receive_snapshot(&shared(mem), Path::new(SNAP), 1, LAST, &mut &image[..], &options)?;
    store.install(&received)?;
    store.set_current_epoch(4)
}

fn is_kept(mem: &MemDisk, path: &str, zxid: Zxid) -> bool {
    let path = PathBuf::from(path);
    let aside = path.with_file_name(format!("damaged.{:x}", zxid.0)).join(path.file_name().unwrap());
    mem.len(&aside).is_ok()
}

/// Regression test: the truncation overlooked a missing epoch, and removed the only snapshot that contained it.
#[test]
fn truncation_across_a_known_gap_changes_nothing() {
    let (mem, history) = member();
    history.write_snapshot(&mem, SNAP);
    remove(&mem, LOGS[1]);
    let refused = start(&mem).store.truncate(Zxid::new(3, 2)).unwrap_err();
    assert!(refused.needs_snapshot(), "{refused}");
    let started = start(&mem);
    assert_eq!((started.history, started.data.last_zxid), (INTACT, LAST));
}

#[test]
fn loss_of_any_needed_file_is_detected_and_undone_by_putting_it_back() {
    for path in LOGS.into_iter().chain(["/data/snapshot.0", "/data/acceptedEpoch", "/data/currentEpoch"]) {
        let (mem, _) = member();
        let bytes = mem.contents(Path::new(path)).unwrap();
        remove(&mem, path);
        let started = start(&mem);
        assert_matches!(started.history, Lost { accepted: 3, current: 3, .. }, "{path}");
        assert_eq!(started.data.last_zxid, Zxid::ZERO, "{path}");
        mem.insert_file(Path::new(path), &bytes);
        let started = start(&mem);
        assert_eq!((started.history, started.data.last_zxid), (INTACT, LAST), "{path}");
        assert_eq!(storage::accept_loss(&mem, Path::new(SNAP)).unwrap(), None);
    }
}

/// Regression test: a wiped member that knew of its loss passed for a new one after it lost its epoch files too.
#[test]
fn damaged_file_alone_shows_that_an_empty_member_is_not_new() {
    let mem = disk_with(&[SNAP, LOG]);
    start(&mem).store.mark_history_lost("the ensemble already has a history").unwrap();
    for path in ["/data/acceptedEpoch", "/data/currentEpoch", "/data/watermarks"] {
        remove(&mem, path);
    }
    assert!(is_lost(&mem) && is_lost(&mem));
    let declared_new = StorageStartOptions { is_declared_new: true, ..options() };
    assert_eq!(start_with(&mem, &declared_new).unwrap().history, Intact { accepted: 0, current: 0 });
}

#[test]
fn log_cut_at_any_byte_is_detected() {
    let (mem, _) = member();
    for path in LOGS.map(Path::new) {
        let bytes = mem.contents(path).unwrap();
        for cut in 0..=bytes.iter().rposition(|byte| *byte != 0).unwrap() {
            let mem = mem.fork();
            mem.insert_file(path, &bytes[..cut]);
            assert!(is_lost(&mem), "{} cut at {cut}", path.display());
            assert_eq!(mem.contents(path).unwrap(), bytes[..cut], "the damaged file must stay");
        }
    }
}

#[test]
fn deleting_a_corrupt_log_does_not_hide_the_loss_even_without_watermarks() {
    let (mem, _) = member();
    remove(&mem, "/data/watermarks");
    let intact = flip_bit(&mem, LOGS[2], 40);
    assert!(is_lost(&mem));
    remove(&mem, LOGS[2]);
    assert!(is_lost(&mem));
    mem.insert_file(Path::new(LOGS[2]), &intact);
    assert_eq!(start(&mem).history, INTACT);
}

/// Regression test: a corrupt log held only transactions that the snapshot also had, but the server recorded a later
/// transaction as lost. It kept reporting that loss after the log was restored or deleted.
#[test]
fn corrupt_log_that_the_snapshot_covers_can_be_put_back_or_deleted() {
    let (mem, history) = member();
    history.write_snapshot(&mem, SNAP);
    let intact = flip_bit(&mem, LOGS[2], 40);
    assert!(is_lost(&mem));
    let deleted = mem.fork();
    mem.insert_file(Path::new(LOGS[2]), &intact);
    assert_eq!(start(&mem).history, INTACT);
    remove(&deleted, LOGS[2]);
    assert_eq!(start(&deleted).history, INTACT);
}

/// Regression test: a member voted although `committedZxid` showed that its log had been longer.
#[test]
fn log_that_ends_before_the_committed_zxid_is_a_loss_even_without_watermarks() {
    let (mem, _) = member();
    storage::commit_marker::write(&mem, Path::new(SNAP), LAST).unwrap();
    assert_eq!(start(&mem).history, INTACT);
    remove(&mem, "/data/watermarks");
    remove(&mem, LOGS[2]);
    assert!(is_lost(&mem));
    remove(&mem, "/data/committedZxid");
    assert!(is_lost(&mem));
    assert!(storage::accept_loss(&mem, Path::new(SNAP)).unwrap().is_some());
    assert!(!is_lost(&mem));
}

#[test]
fn loss_is_recorded_again_after_its_record_was_deleted() {
    let (mem, history) = member();
    remove(&mem, LOGS[2]);
    let mut store = start(&mem).store;
    store.set_accepted_epoch(4).unwrap();
    for name in ["acceptedEpoch", "currentEpoch", "watermarks", "damaged"] {
        mem.remove(&Path::new(SNAP).join(name)).unwrap();
    }
    store.record_loss_before_next_write();
    let (image, options) = (history.snap_stream(), StorageRecoveryOptions::default());
    let received = storage::receive_snapshot(&shared(&mem), Path::new(SNAP), 1, LAST, &mut &image[..], &options);
    store.install(&received.unwrap()).unwrap();
    assert_matches!(start(&mem).history, Lost { accepted: 4, .. }, "the sync has not finished");
}

/// Regression test: a start deleted a log that was cut within its first record, and only then detected the loss.
#[test]
fn log_without_transactions_stays_if_the_committed_zxid_shows_a_loss() {
    let ((mem, _), path) = (member(), Path::new(LOGS[2]));
    storage::commit_marker::write(&mem, Path::new(SNAP), LAST).unwrap();
    remove(&mem, "/data/watermarks");
    let bytes = mem.contents(path).unwrap();
    mem.insert_file(path, &bytes[..20]);
    assert!(is_lost(&mem));
    assert_eq!(mem.contents(path).unwrap(), bytes[..20], "the damaged file must stay");
}

/// Regression test: a snapshot's file name had a later zxid than its contents. The log was replayed from the zxid in
/// the name, so the transactions in between were missing.
#[test]
fn older_snapshot_under_a_newer_name_is_skipped() {
    let (mem, mut history) = member();
    history.write_snapshot(&mem, SNAP);
    let older = mem.contents(Path::new("/data/snapshot.300000004")).unwrap();
    write_to_store(&mut start(&mem).store, &mut history, 2);
    mem.insert_file(Path::new("/data/snapshot.300000006"), &older);
    let data = start(&mem).data;
    assert_eq!((data.report.skipped_snapshots.len(), data.sessions), (1, history.sessions));
}

/// Regression test: the error for an empty snapshot file did not say that the file was empty.
#[test]
fn empty_snapshot_file_is_reported_as_empty() {
    for path in ["/data/snapshot.300000004", "/data/snapshot.300000004.gz"] {
        let (mem, _) = member();
        mem.insert_file(Path::new(path), b"");
        let skipped = start(&mem).data.report.skipped_snapshots;
        assert!(skipped[0].1.contains("the file is empty"), "{skipped:?}");
    }
}

#[test]
fn decreased_or_unreadable_epoch_is_detected() {
    for (path, text) in
        [("/data/currentEpoch", &b"2"[..]), ("/data/acceptedEpoch", b""), ("/data/currentEpoch", b"\xb3")]
    {
        let (mem, _) = member();
        mem.insert_file(Path::new(path), text);
        assert!(is_lost(&mem), "{path}");
    }
}

#[test]
fn damage_that_another_file_covers_is_no_loss_but_is_not_sent_to_learners() {
    let (mem, history) = member();
    history.write_snapshot(&mem, SNAP);
    let damaged = mem.fork();
    damaged.insert_file(Path::new("/data/snapshot.300000004"), b"garbage");
    assert_eq!(start(&damaged).history, INTACT);
    remove(&mem, LOGS[1]);
    assert_eq!(start(&mem).history, INTACT);
    let recent = storage::recent_entries(&shared(&mem), Path::new(SNAP), Path::new(LOG), LAST, 99, 9999, 999).unwrap();
    assert_eq!((recent.before, recent.entries.len()), (Zxid::new(3, 1), 3));
}

/// ZooKeeper does not update the `watermarks` file, in which Menagerie records how far the log reached. A shorter log
/// is no loss if the accepted epoch has risen, because ZooKeeper truncates only after it has accepted a new epoch.
#[test]
fn truncation_by_zookeeper_is_no_loss() {
    let (mem, _) = member();
    mem.insert_file(Path::new("/data/acceptedEpoch"), b"4");
    TxnLog::open(shared(&mem), LOG, TxnLogOptions::default()).truncate(Zxid::new(2, 4)).unwrap();
    let damaged = mem.fork();
    assert_eq!(start(&mem).history, Intact { accepted: 4, current: 3 });
    remove(&damaged, LOGS[1]);
    assert!(is_lost(&damaged), "committed epochs are still checked");
}

/// Performs ZooKeeper's writes for a SNAP sync to `history` in `epoch`, followed by two transactions and a snapshot.
/// The old logs stay, and the watermarks are not updated.
fn snap_sync_as_zookeeper(mem: &MemDisk, history: &mut TxnGenerator, epoch: u32) {
    history.write_snapshot(mem, SNAP);
    for path in ["/data/acceptedEpoch", "/data/currentEpoch"] {
        mem.insert_file(Path::new(path), epoch.to_string().as_bytes());
    }
    history.zxid = Zxid::new(epoch, 0);
    write_to_log(mem, LOG_OPTIONS, history, 2);
    history.write_snapshot(mem, SNAP);
}

/// Starts the member, interrupts a purge at each step, and checks that a DIFF from `after` never continues at `next`.
fn assert_no_diff_skips_to(full: &MemDisk, after: Zxid, next: Zxid) {
    assert!(!is_lost(full));
    let (snap, log) = (Path::new(SNAP), Path::new(LOG));
    for (failing, lost) in (0..10).flat_map(|failing| (0..4).map(move |lost| (failing, lost))) {
        let mem = full.fork();
        mem.fail_after(failing, ErrorKind::Other);
        let _ = storage::purge(&mem, snap, log, 1);
        mem.crash_losing_dir_change(lost);
        let mut range = storage::log_range(&shared(&mem), snap, log, after, next, 1 << 20).unwrap();
        assert_ne!(range.next_entry().ok().flatten().map(|(zxid, _)| zxid), Some(next), "{failing} {lost}");
    }
}

/// Regression test: Menagerie accepted an epoch, and ZooKeeper then completed a SNAP sync in the same directory.
/// `acceptedEpoch` had not changed, so Menagerie trusted the end of the previous epoch in its outdated `watermarks`
/// file. A DIFF sync could then skip a transaction that was only in the snapshot.
#[test]
fn watermark_from_before_a_sync_by_zookeeper_hides_no_gap() {
    let (mem, mut history) = member();
    start(&mem).store.set_accepted_epoch(4).unwrap();
    // The member receives this transaction only in the snapshot.
    history.step(&next_step(&history));
    snap_sync_as_zookeeper(&mem, &mut history, 4);
    assert_no_diff_skips_to(&mem, LAST, Zxid::new(4, 1));
}

/// A lost log must be detected after a power failure that follows a sync. If the `watermarks` file lost its update of
/// the current epoch, startup would assume that ZooKeeper had changed the log, and would not check its end.
#[test]
fn lost_log_is_detected_after_a_sync_and_a_power_failure() {
    let (mem, _) = member();
    let mut store = start(&mem).store;
    store.set_accepted_epoch(4).unwrap();
    // This makes the watermarks durable between the two epoch writes.
    store.roll().unwrap();
    store.set_current_epoch(4).unwrap();
    drop(store);
    mem.crash(|_| 0);
    remove(&mem, LOGS[2]);
    assert!(is_lost(&mem));
}

/// Regression test: after ZooKeeper had advanced the epoch files, a standalone server did not update the epochs in its
/// `watermarks` file. Every start then assumed that ZooKeeper had just changed the log, and missed the loss of the
/// newest log file.
#[test]
fn standalone_server_detects_a_lost_log_after_zookeeper_advanced_the_epochs() {
    let standalone = StorageStartOptions { is_member: false, ..options() };
    for accepted in [3, 4] {
        let (mem, mut history) = member();
        start(&mem).store.set_accepted_epoch(accepted).unwrap();
        snap_sync_as_zookeeper(&mem, &mut history, 4);
        write_to_store(&mut start_with(&mem, &standalone).unwrap().store, &mut history, 1);
        remove(&mem, "/logs/log.400000003");
        assert_matches!(start_with(&mem, &standalone), Err(Error::LostTail { .. }), "{accepted}");
    }
}

/// Regression test: after ZooKeeper had run, epoch 3 had no watermark. A power failure during a purge restored the log
/// of epoch 2 but not that of epoch 3, and a DIFF sync skipped epoch 3.
#[test]
fn diff_does_not_skip_a_purged_epoch_without_a_watermark() {
    let (mem, mut history) = member();
    snap_sync_as_zookeeper(&mem, &mut history, 4);
    assert_no_diff_skips_to(&mem, Zxid::new(2, 4), Zxid::new(4, 1));
}

#[test]
fn empty_member_is_trusted_only_if_it_is_declared_new() {
    let history = |mem: &MemDisk, autocreate, is_declared_new| {
        start_with(mem, &StorageStartOptions { autocreate, is_declared_new, ..options() }).unwrap().history
    };
    let mem = disk_with(&[SNAP, LOG]);
    assert_eq!(history(&mem, true, false), Unconfirmed);
    assert_matches!(history(&mem, false, false), Lost { .. });
    assert_matches!(history(&mem, true, false), Lost { .. }, "the loss is durable");
    assert_eq!(history(&mem, false, true), Intact { accepted: 0, current: 0 });
    let (mem, _) = member();
    for path in LOGS {
        remove(&mem, path);
    }
    let found = history(&mem, true, true);
    assert_matches!(found, Lost { .. }, "the marker does not hide lost logs");
}

#[test]
fn interrupted_resync_leaves_the_member_without_history_and_keeps_its_files() {
    for (lost, crash) in [(LOGS[2], 0), (LOGS[2], u64::MAX), ("/data/acceptedEpoch", 0), ("/data/acceptedEpoch", 1)] {
        for failing in 0.. {
            let (mem, history) = member();
            remove(&mem, lost);
            let mut store = start(&mem).store;
            mem.fail_after(failing, ErrorKind::Other);
            let is_done = resync(&mem, &mut store, &history).is_ok();
            mem.crash(|all| all.min(crash));
            let mut started = start(&mem);
            if matches!(started.history, Lost { .. }) {
                assert!(!is_done);
                resync(&mem, &mut started.store, &history).unwrap();
                started = start(&mem);
            }
            let repaired = (Intact { accepted: 4, current: 4 }, LAST);
            assert_eq!((started.history, started.data.last_zxid), repaired, "{lost} {failing}");
            assert!(["/data/snapshot.0", LOGS[0], LOGS[1]].iter().all(|path| is_kept(&mem, path, LAST)), "{failing}");
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn accepted_loss_keeps_the_transactions_before_the_gap_at_every_crash_point() {
    let prefix = Zxid::new(1, 4);
    for crash in [0, u64::MAX] {
        for failing in 0.. {
            let (mem, _) = member();
            remove(&mem, LOGS[1]);
            assert!(is_lost(&mem));
            assert!(storage::accept_loss(&mem, Path::new(SNAP)).unwrap().unwrap().contains("missing the transactions"));
            mem.fail_after(failing, ErrorKind::Other);
            let is_done = start_with(&mem, &options()).is_ok();
            mem.crash(|all| all.min(crash));
            let started = start(&mem);
            assert_matches!(started.history, Intact { accepted: 10_003.., current: 1 }, "{failing}");
            assert_eq!(started.data.last_zxid, prefix);
            assert!(is_kept(&mem, LOGS[0], prefix) && is_kept(&mem, LOGS[2], prefix), "{failing}");
            // `accept_loss` applies only once, so a later loss is detected again.
            remove(&mem, "/data/snapshot.100000004");
            assert!(is_lost(&mem), "{failing}");
            if is_done {
                break;
            }
        }
    }
}

/// Detects and accepts a loss, and returns the result of the next start.
fn start_after_accepted_loss(mem: &MemDisk) -> RecoveredStorage {
    assert!(is_lost(mem));
    storage::accept_loss(mem, Path::new(SNAP)).unwrap().unwrap();
    start(mem)
}

/// Regression test: the salvaged tree kept the changes that a fuzzy snapshot had from the lost transactions.
#[test]
fn accepted_loss_prefers_an_exact_state_to_a_fuzzy_snapshot() {
    for has_older_log in [true, false] {
        let (mem, mut history) = member();
        let (exact, cursor) = (dump(&history.tree), SnapshotCursor::new(&history.tree));
        let entry = history.entry(&TxnGeneratorOp::Set { node: 0, data: Some(b"lost".to_vec()) });
        let mut store = start(&mem).store;
        store.append(history.zxid, &entry).and_then(|()| store.sync()).unwrap();
        history.finish_snapshot(&mem, SNAP, cursor, &snapshot::SnapshotWriteOptions::default());
        remove(&mem, "/logs/log.300000005");
        if !has_older_log {
            remove(&mem, LOGS[1]);
        }
        let salvaged = storage::salvage(&shared(&mem), Path::new(SNAP), Path::new(LOG), &options().store.recover);
        assert_eq!(salvaged.unwrap().is_fuzzy, !has_older_log);
        let data = start_after_accepted_loss(&mem).data;
        assert_eq!((data.last_zxid, dump(&data.tree) == exact), (LAST, has_older_log));
    }
}

/// Regression test: the first log of an ensemble that began as a standalone server was taken for the start of the
/// history. Without a snapshot, its transactions were replayed on an empty tree.
#[test]
fn salvage_does_not_replay_a_log_that_began_on_another_tree() {
    for has_standalone_data in [false, true] {
        let (mem, mut history) = (disk_with(&[SNAP, LOG]), TxnGenerator::new());
        if has_standalone_data {
            history.entry(&TxnGeneratorOp::Create { parent: 0, name: 1, kind: 0, data: None, acl: 0 });
        }
        history.zxid = Zxid::new(1, 0);
        write_to_log(&mem, LOG_OPTIONS, &mut history, 2);
        let salvaged = storage::salvage(&shared(&mem), Path::new(SNAP), Path::new(LOG), &options().store.recover);
        let expected = if has_standalone_data { Zxid::ZERO } else { history.zxid };
        assert_eq!(salvaged.unwrap().state.tree.last_zxid(), expected);
    }
}

/// Regression test: a corrupt record that the snapshot covered made the salvage discard all later transactions.
#[test]
fn accepted_loss_skips_only_the_corruption_that_the_snapshot_covers() {
    let (mem, mut history) = member();
    history.write_snapshot(&mem, SNAP);
    run_epoch(&mem, &mut history, 4);
    // Byte 40 is in the first record. Without a valid header at byte 0, the end of epoch 3 is unknown.
    for (path, at, last) in [(LOGS[2], 40, history.zxid), (LOGS[2], 0, LAST), ("/logs/log.400000001", 40, LAST)] {
        let mem = mem.fork();
        flip_bit(&mem, path, at);
        assert_eq!(start_after_accepted_loss(&mem).data.last_zxid, last, "{path} at {at}");
    }
}

/// Regression test: a standalone server that had lost its `dataDir` reused an epoch of its remaining logs.
#[test]
fn standalone_server_continues_after_the_epochs_of_its_unusable_logs() {
    let (mem, standalone) = (disk_with(&[SNAP, LOG]), StorageStartOptions { is_member: false, ..options() });
    mem.insert_file(Path::new(LOGS[2]), &member().0.contents(Path::new(LOGS[2])).unwrap());
    assert!(start_with(&mem, &standalone).is_err());
    storage::accept_loss(&mem, Path::new(SNAP)).unwrap().unwrap();
    assert_eq!(start_with(&mem, &standalone).unwrap().data.last_zxid.epoch(), 4);
}

/// Regression test: a crash during a restore or a salvage left a partial snapshot that was never deleted.
#[test]
fn start_deletes_partial_snapshots_in_subdirectories() {
    for dir in ["/data/restore", "/data/restore-staged", "/data/salvage"].map(Path::new) {
        let (mem, _) = member();
        mem.insert_file(&dir.join("tmp.snapshot.9"), b"half a snapshot");
        mem.insert_file(&dir.join("notes"), b"");
        assert_eq!(start(&mem).history, INTACT);
        assert_eq!(mem.list(dir).unwrap(), ["notes"]);
    }
}

/// A staged backup must stay, because the other members may be about to commit the restore.
#[test]
fn start_deletes_an_uninstalled_salvage_but_keeps_a_staged_backup() {
    for (dir, remaining) in [("/data/salvage", 0), ("/data/restore-staged", 1)] {
        let (mem, history) = member();
        mem.create_dir_all(Path::new(dir)).unwrap();
        history.write_snapshot(&mem, dir);
        assert_eq!(start(&mem).history, INTACT);
        assert_eq!(mem.list(Path::new(dir)).unwrap().len(), remaining, "{dir}");
    }
}

/// Regression test: a crash during a standalone server's salvage left epoch files that contradicted its data, so the
/// server reported a loss when it later became a member.
#[test]
fn standalone_salvage_updates_the_epoch_files_at_every_crash_point() {
    let ((damaged, _), standalone) = (member(), StorageStartOptions { is_member: false, ..options() });
    remove(&damaged, LOGS[1]);
    assert!(start_with(&damaged, &standalone).is_err());
    storage::accept_loss(&damaged, Path::new(SNAP)).unwrap().unwrap();
    for crash in [0, u64::MAX] {
        for failing in 0.. {
            let mem = damaged.fork();
            mem.fail_after(failing, ErrorKind::Other);
            let is_done = start_with(&mem, &standalone).is_ok();
            mem.crash(|all| all.min(crash));
            start_with(&mem, &standalone).unwrap();
            assert_eq!(start(&mem).history, Intact { accepted: 4, current: 4 }, "{failing}");
            if is_done {
                break;
            }
        }
    }
}

/// Regression test: after a power failure, a deleted log file could reappear while the next one stayed deleted. If the
/// gap was at the end of an epoch that ZooKeeper had logged, the zxids did not reveal it, and a DIFF sync skipped the
/// missing transactions.
#[test]
fn reordered_removals_leave_no_gap_in_the_log() {
    let ((full, history), snap, log) = (member(), Path::new(SNAP), Path::new(LOG));
    history.write_snapshot(&full, SNAP);
    remove(&full, "/data/watermarks");
    for operation in ["purge", "purge closed", "move"] {
        for (failing, lost) in (0..10).flat_map(|failing| (0..3).map(move |lost| (failing, lost))) {
            let mem = full.fork();
            if operation == "purge closed" {
                remove(&mem, "/data/snapshot.0");
            }
            let mut store = LogAndSnapshotStore::open(shared(&mem), SNAP.into(), LOG.into(), options().store);
            mem.fail_after(failing, ErrorKind::Other);
            match operation {
                "purge" => drop(storage::purge(&mem, snap, log, 1)),
                "purge closed" => drop(storage::purge_closed_logs(&mem, snap, log, LAST)),
                _ => drop(store.move_logs_aside("old")),
            }
            mem.crash_losing_dir_change(lost);
            let range = storage::log_range(&shared(&mem), snap, log, Zxid::new(1, 4), LAST, 1 << 20);
            if let Ok(Some((next, _))) = range.and_then(|mut range| range.next_entry()) {
                assert_eq!(next, Zxid::new(2, 1), "{operation} {failing} {lost}");
            }
        }
    }
}

#[test]
fn nothing_is_purged_while_the_files_are_damaged() {
    let (mem, history) = member();
    history.write_snapshot(&mem, SNAP);
    remove(&mem, "/data/currentEpoch");
    assert!(is_lost(&mem));
    assert_eq!(storage::purge(&mem, Path::new(SNAP), Path::new(LOG), 1).unwrap(), [] as [PathBuf; 0]);
}

#[test]
fn batch_costs_one_fsync() {
    let (mem, mut history) = member();
    let mut store = start(&mem).store;
    let mut fsyncs = || {
        let before = mem.sync_count();
        write_to_store(&mut store, &mut history, 1);
        mem.sync_count() - before
    };
    // The first batch also creates a log file.
    assert_eq!([fsyncs(), fsyncs(), fsyncs()], [2, 1, 1]);
}

/// Regression test: a process died before its fsync. The next one read the transactions from the page cache and wrote
/// later ones, and a power failure then left a gap before them.
#[test]
fn recovered_transactions_survive_a_power_failure() {
    let (mem, mut history) = (disk_with(&[SNAP, LOG]), TxnGenerator::new());
    history.write_snapshot(&mem, SNAP);
    write_to_log(&mem, TxnLogOptions { force_sync: false, ..LOG_OPTIONS }, &mut history, 1);
    recover(&mem, SNAP, LOG).unwrap();
    mem.crash(|_| 0);
    assert_eq!(recover(&mem, SNAP, LOG).unwrap().last_zxid, history.zxid);
}

/// Regression test: after `jute.maxbuffer` was lowered, a member reported its intact files as damaged without naming
/// the key, so `accept-loss` was the only advice that the operator got.
#[test]
fn member_with_a_lowered_size_limit_names_the_key() {
    let (mem, _) = member();
    let mut lowered = options();
    lowered.store.recover.max_entry_bytes = 30;
    for _ in 0..2 {
        let history = start_with(&mem, &lowered).unwrap().history;
        assert_matches!(&history, Lost { reason, .. } if reason.contains("jute.maxbuffer"));
    }
    assert_eq!(start(&mem).history, INTACT);
}

/// Regression test: a server started on a full disk, so that it could purge, but not if a file system quota was full.
#[test]
fn start_treats_an_exceeded_quota_like_a_full_disk() {
    let (mem, _) = member();
    let writes_needed = |kind| {
        (0..100).find(|after| {
            let mem = mem.fork();
            mem.fail_after(*after, kind);
            start_with(&mem, &options()).is_ok()
        })
    };
    let on_a_full_disk = writes_needed(ErrorKind::StorageFull).unwrap();
    assert!(Some(on_a_full_disk) < writes_needed(ErrorKind::Other));
    assert_eq!(writes_needed(ErrorKind::QuotaExceeded), Some(on_a_full_disk));
}
