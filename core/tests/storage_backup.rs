//! Backups: every damage is found, different ones never share a zxid, and a restore survives a crash at every single operation.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use crate::storage_support::{History, Step, dump};
use menagerie_core::storage::snapshot::{self, Compression, SnapshotOptions};
use menagerie_core::storage::{
    self, Backup, BackupError, Disk, LogOptions, MemDisk, RecoverOptions, RestoreOptions, TxnLog,
};
use menagerie_core::tree::SnapshotCursor;
use menagerie_core::wire::Zxid;

#[test]
fn a_file_that_is_cut_or_changed_anywhere_is_refused() {
    let (disk, [dir, _]) = disk();
    let file = backup(4).write(&disk, dir, false).unwrap().path;
    assert_eq!(dump(&read(&disk, &file).unwrap().tree), dump(&backup(4).tree));
    let whole = disk.contents(&file).unwrap();
    for at in 0..whole.len() {
        let mut changed = whole.clone();
        changed[at] ^= 1;
        for damaged in [&changed, &whole[..at]] {
            disk.plant(&file, damaged);
            assert!(read(&disk, &file).is_err(), "byte {at} of {}", damaged.len());
        }
    }
    assert!(read(&disk, &backup(0).write(&disk, dir, true).unwrap().path).is_ok());
}

#[test]
fn a_snapshot_that_was_written_during_writes_is_taken_only_when_asked() {
    let ((disk, [dir, _]), mut history) = (disk(), History::new());
    let cursor = SnapshotCursor::new(&history.tree);
    history.step(&step(1));
    let options = SnapshotOptions { compression: Some(Compression::Gzip), ..SnapshotOptions::default() };
    let file = snapshot::write(&disk, dir, cursor, &history.sessions, &options, |see| see(&history.tree)).unwrap().path;
    assert!(matches!(read(&disk, &file), Err(BackupError::Fuzzy)));
    assert!(Backup::read(&disk, &file, 1 << 20, 0, true).is_ok());
}

#[test]
fn only_equal_states_begin_at_the_same_zxid_and_none_names_the_old_members() {
    let zxids = [(4, false), (4, false), (4, true), (5, false)].map(|(steps, without_ephemerals)| {
        let mut backup = backup(steps);
        backup.tree.set_config(b"server.1=old:1:2", Zxid(1), 1);
        backup.begin_history(RestoreOptions { without_ephemerals, ..RestoreOptions::default() }).unwrap();
        assert_eq!(backup.tree.node("/zookeeper/config").unwrap().data(), Some(&b""[..]));
        backup.tree.last_zxid()
    });
    assert_eq!((zxids[0], BTreeSet::from(zxids).len()), (zxids[1], 3));
    for epochs_ahead in [0, u32::MAX] {
        assert!(backup(4).begin_history(RestoreOptions { epochs_ahead, ..RestoreOptions::default() }).is_err());
    }
}

#[test]
fn a_crash_during_a_restore_leaves_the_old_state_or_the_new_one() {
    let mut new = backup(3);
    new.begin_history(RestoreOptions::default()).unwrap();
    let crashes: [fn(u64) -> u64; 3] = [|_| 0, |of| of / 2, |of| of.saturating_sub(1)];
    let mut finished = 0;
    for (failing, crash) in (0..60).flat_map(|failing| crashes.map(|crash| (failing, crash))) {
        let (mem, [snapshots, logs]) = disk();
        let (disk, mut old): (Arc<dyn Disk>, History) = (Arc::new(mem.clone()), History::new());
        backup(0).write(&mem, snapshots, false).unwrap();
        let mut log =
            TxnLog::open(Arc::clone(&disk), logs, LogOptions { pre_alloc_bytes: 1024, ..LogOptions::default() });
        for entry in (0..6).map(|at| (old.entry(&step(at)), old.zxid)) {
            log.append(entry.1, &entry.0).unwrap();
        }
        log.sync().unwrap();
        storage::read_epochs(&mem, snapshots, old.zxid).unwrap();

        mem.fail_after(failing, ErrorKind::StorageFull);
        let is_decided = storage::decide_restore(&mem, snapshots, &new).is_ok();
        finished += u32::from(is_decided && storage::finish_restore(&mem, snapshots, logs).is_ok());
        mem.heal();
        mem.crash(crash);

        storage::finish_restore(&mem, snapshots, logs).unwrap();
        let found = storage::recover(&disk, snapshots, logs, &RecoverOptions::default()).unwrap();
        let expected = if is_decided || found.last_zxid != old.zxid { &new.tree } else { &old.tree };
        assert_eq!((found.last_zxid, dump(&found.tree)), (expected.last_zxid(), dump(expected)), "at {failing}");
        assert_eq!(
            storage::read_epochs(&mem, snapshots, found.last_zxid).unwrap().current,
            Some(found.last_zxid.epoch())
        );
    }
    assert!((1..150).contains(&finished), "{finished}");
}

fn disk() -> (MemDisk, [&'static Path; 2]) {
    let (disk, dirs) = (MemDisk::new(), ["/data", "/logs"].map(Path::new));
    for dir in dirs {
        disk.create_dir_all(dir).unwrap();
    }
    (disk, dirs)
}

fn step(at: u8) -> Step {
    match at {
        0 => Step::OpenSession { session: 1 },
        name => Step::Create { parent: 0, name, kind: 0, data: Some(vec![name; 5]), acl: name },
    }
}

fn backup(steps: u8) -> Backup {
    let mut history = History::new();
    (0..steps).for_each(|at| drop(history.step(&step(at))));
    Backup { tree: history.tree, sessions: history.sessions }
}

fn read(disk: &MemDisk, file: &Path) -> Result<Backup, BackupError> {
    Backup::read(disk, file, 1 << 20, 0, false)
}
