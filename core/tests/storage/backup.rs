//! Tests backups: all corruption is detected, different restored states never share a zxid, and a restore survives a
//! crash at any disk operation.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::assert_matches;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;

use menagerie_core::state::tree::SnapshotCursor;
use menagerie_core::storage::snapshot::{SnapshotCompression, SnapshotWriteOptions};
use menagerie_core::storage::{self, BackupContents, BackupError, BackupRestoreOptions, Disk, MemDisk, TxnLog};
use menagerie_core::wire::Zxid;
use menagerie_core::wire::txn::{SessionPassword, Txn, TxnHeader};

use super::support::{LOG_OPTIONS, TxnGenerator, TxnGeneratorOp, disk_with, dump, recover, shared};

const SNAP: &str = "/data";
const LOG: &str = "/logs";

#[test]
fn truncated_or_modified_backup_is_rejected() {
    let (disk, [dir, _]) = disk();
    let file = backup(4).write(&disk, dir, false).unwrap().path;
    assert_eq!(dump(&read(&disk, &file).unwrap().tree), dump(&backup(4).tree));
    let whole = disk.contents(&file).unwrap();
    for at in 0..whole.len() {
        let mut changed = whole.clone();
        changed[at] ^= 1;
        for damaged in [&changed, &whole[..at]] {
            disk.insert_file(&file, damaged);
            assert!(read(&disk, &file).is_err(), "byte {at} of {}", damaged.len());
        }
    }
    assert!(read(&disk, &backup(0).write(&disk, dir, true).unwrap().path).is_ok());
}

#[test]
fn fuzzy_snapshot_is_accepted_only_on_request() {
    let (disk, mut history) = (disk_with(&[SNAP]), TxnGenerator::new());
    let cursor = SnapshotCursor::new(&history.tree);
    history.step(&step(1));
    let options =
        SnapshotWriteOptions { compression: Some(SnapshotCompression::Gzip), ..SnapshotWriteOptions::default() };
    let file = history.finish_snapshot(&disk, SNAP, cursor, &options);
    assert_matches!(read(&disk, &file), Err(BackupError::Fuzzy));
    assert!(BackupContents::read(&disk, &file, 1 << 20, 0, true).is_ok());
}

#[test]
fn restored_zxid_depends_on_the_state_and_old_membership_is_cleared() {
    let zxids = [(4, false), (4, false), (4, true), (5, false)].map(|(steps, without_ephemerals)| {
        let mut backup = backup(steps);
        backup.tree.set_config(b"server.1=old:1:2", Zxid(1), 1);
        let options = BackupRestoreOptions { without_ephemerals, ..BackupRestoreOptions::default() };
        backup.start_new_history(options).unwrap();
        assert_eq!(backup.tree.node("/zookeeper/config").unwrap().data(), Some(&b""[..]));
        backup.tree.last_zxid()
    });
    assert_eq!((zxids[0], BTreeSet::from(zxids).len()), (zxids[1], 3));
    for epochs_ahead in [0, u32::MAX] {
        let options = BackupRestoreOptions { epochs_ahead, ..BackupRestoreOptions::default() };
        assert!(backup(4).start_new_history(options).is_err());
    }
}

/// Regression test: after a restore without ephemerals, new sessions got guessable passwords while any member was down.
#[test]
fn restore_without_ephemerals_keeps_session_protection() {
    for password in [None, Some(SessionPassword([1; 16]))] {
        let ((disk, [dir, _]), mut backup) = (disk(), backup(0));
        let header = TxnHeader { client_id: 7, zxid: Zxid(1), ..TxnHeader::default() };
        backup.tree.apply(&header, &Txn::CreateSession { timeout_ms: 4_000, password }, &mut Vec::new());
        backup.sessions.insert(7, 4_000);
        backup.start_new_history(BackupRestoreOptions { without_ephemerals: true, epochs_ahead: 1 }).unwrap();

        let restored = read(&disk, &backup.write(&disk, dir, false).unwrap().path).unwrap();
        assert!(!restored.tree.session_passwords().contains(7));
        assert_eq!(restored.tree.session_passwords().is_protecting(), password.is_some());
    }
}

#[test]
fn a_crash_during_a_restore_leaves_the_old_state_or_the_new_one() {
    let mut new = backup(3);
    new.start_new_history(BackupRestoreOptions::default()).unwrap();
    let crashes: [fn(u64) -> u64; 3] = [|_| 0, |of| of / 2, |of| of.saturating_sub(1)];
    let mut finished = 0;
    for (failing, crash) in (0..60).flat_map(|failing| crashes.map(|crash| (failing, crash))) {
        let ((mem, [snapshots, logs]), mut old) = (disk(), TxnGenerator::new());
        backup(0).write(&mem, snapshots, false).unwrap();
        let mut log = TxnLog::open(shared(&mem), logs, LOG_OPTIONS);
        (0..6).for_each(|at| old.log(&mut log, &step(at)));
        log.sync().unwrap();
        storage::read_epochs(&mem, snapshots, old.zxid).unwrap();

        mem.fail_after(failing, ErrorKind::StorageFull);
        let is_decided = storage::commit_restore(&mem, snapshots, &new).is_ok();
        finished += u32::from(is_decided && storage::finish_restore(&mem, snapshots, logs).is_ok());
        mem.clear_fault();
        mem.crash(crash);

        storage::finish_restore(&mem, snapshots, logs).unwrap();
        let found = recover(&mem, SNAP, LOG).unwrap();
        let expected = if is_decided || found.last_zxid != old.zxid { &new.tree } else { &old.tree };
        assert_eq!((found.last_zxid, dump(&found.tree)), (expected.last_zxid(), dump(expected)), "at {failing}");
        let epochs = storage::read_epochs(&mem, snapshots, found.last_zxid).unwrap();
        assert_eq!(epochs.current, Some(found.last_zxid.epoch()));
    }
    assert!((1..150).contains(&finished), "{finished}");
}

/// Regression test: restoring the same backup again overwrote the files that an earlier restore had moved aside.
#[test]
fn repeated_restore_keeps_the_files_that_were_moved_aside() {
    let ((disk, [snapshots, logs]), new) = (disk(), backup(3));
    for bytes in [b"one", b"two"] {
        disk.insert_file(&logs.join("log.4"), bytes);
        storage::commit_restore(&disk, snapshots, &new).unwrap();
        storage::finish_restore(&disk, snapshots, logs).unwrap();
    }
    assert_eq!(disk.contents(&logs.join("before-restore.3/log.4")).unwrap(), b"one");
    assert_eq!(disk.contents(&logs.join("before-restore.3.2/log.4")).unwrap(), b"two");
}

/// Regression test: the restored tree still counted as an unconfirmed copy of a leader's tree.
#[test]
fn restore_removes_the_marker_of_an_unconfirmed_copy() {
    let ((disk, [snapshots, logs]), marker) = (disk(), storage::MemberMarkerFileKind::UnconfirmedCopy);
    marker.set(&disk, snapshots, true).unwrap();
    storage::commit_restore(&disk, snapshots, &backup(3)).unwrap();
    storage::finish_restore(&disk, snapshots, logs).unwrap();
    disk.crash(|_| 0);
    assert!(!marker.exists(&disk, snapshots).unwrap());
}

/// Regression test: a second restore of one backup added its old files to the directory of the first restore, unless a
/// name was taken. Recovery from that directory then saw only one of the two histories.
#[test]
fn each_restore_has_one_directory_of_its_own_even_after_a_crash() {
    for failing in 0..30 {
        let ((disk, [snapshots, logs]), new) = (disk(), backup(3));
        disk.insert_file(&logs.join("log.1"), b"one");
        storage::commit_restore(&disk, snapshots, &new).unwrap();
        storage::finish_restore(&disk, snapshots, logs).unwrap();
        disk.insert_file(&logs.join("log.4"), b"two");
        disk.insert_file(&logs.join("log.5"), b"two");
        storage::commit_restore(&disk, snapshots, &new).unwrap();
        disk.fail_after(failing, ErrorKind::Other);
        let _ = storage::finish_restore(&disk, snapshots, logs);
        disk.clear_fault();
        disk.crash(|all| all / 2);
        storage::finish_restore(&disk, snapshots, logs).unwrap();
        assert_eq!(disk.list(&logs.join("before-restore.3")).unwrap(), ["log.1"], "at {failing}");
        assert_eq!(disk.list(&logs.join("before-restore.3.2")).unwrap(), ["log.4", "log.5"], "at {failing}");
        assert_eq!(disk.list(&snapshots.join("before-restore.3.2")).unwrap(), ["snapshot.3"], "at {failing}");
    }
}

fn disk() -> (MemDisk, [&'static Path; 2]) {
    (disk_with(&[SNAP, LOG]), [SNAP, LOG].map(Path::new))
}

fn step(at: u8) -> TxnGeneratorOp {
    match at {
        0 => TxnGeneratorOp::OpenSession { session: 1 },
        name => TxnGeneratorOp::Create { parent: 0, name, kind: 0, data: Some(vec![name; 5]), acl: name },
    }
}

fn backup(steps: u8) -> BackupContents {
    let mut history = TxnGenerator::new();
    (0..steps).for_each(|at| drop(history.step(&step(at))));
    BackupContents { tree: history.tree, sessions: history.sessions }
}

fn read(disk: &MemDisk, file: &Path) -> Result<BackupContents, BackupError> {
    BackupContents::read(disk, file, 1 << 20, 0, false)
}
