//! Tests `menagerie log truncate` and the other offline tools with unusual locations of the files, or damaged ends.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::snapshot::{self, SnapshotCompression, SnapshotWriteOptions};
use menagerie_core::storage::{
    self, DAMAGED_FILE, Disk, LogIterator, RealDisk, StorageStartOptions, TxnLog, TxnLogOptions, WATERMARKS_FILE,
};
use menagerie_core::wire::Zxid;
use menagerie_core::wire::txn::{DIGEST_VERSION, Txn, TxnDigest};
use tempfile::TempDir;

use crate::offline_files;
use crate::program::{assert_fails, menagerie, menagerie_with, run_ok, run_with_code, stderr, stdout};
use crate::txn_fixture::{apply, create_txn, record, write_log, write_snapshot};

/// Regression test: with `dataDir` and `dataLogDir` on different disks, moving a snapshot to the backup always failed.
#[test]
fn truncate_moves_snapshots_from_another_file_system() {
    let home = offline_files::prepare();
    let device = |dir: &Path| dir.metadata().unwrap().dev();
    let Some(snapshots) = tempfile::tempdir_in("/dev/shm").ok().filter(|dir| device(dir.path()) != device(home.path()))
    else {
        eprintln!("skipped: /dev/shm is not a separate, writable file system");
        return;
    };
    let logs = home.path().join("whole");
    move_snapshots(&logs, snapshots.path());
    wait_for_inherited_files(snapshots.path());
    run_ok(truncate(home.path(), "--to 0x30 --snapshots").arg(snapshots.path()).arg(&logs));
    assert!(!snapshots.path().join("snapshot.4b").exists() && !logs.join("log.4d").exists());
    let saved = fs::read(home.path().join("whole.after-0x30/snapshot.4b")).unwrap();
    assert_eq!(saved, fs::read(offline_files::vectors().join("snapshot.4b")).unwrap());
}

/// Regression test: if `--snapshots` named the log directory by another path, the tool locked it twice and reported it
/// as in use.
#[test]
fn truncate_accepts_two_paths_to_one_directory() {
    let home = offline_files::prepare();
    let logs = home.path().join("whole");
    run_ok(truncate(home.path(), "--to 0x30 --snapshots whole").current_dir(home.path()).arg(&logs));
    assert!(!logs.join("snapshot.4b").exists() && !logs.join("log.4d").exists());
}

/// Regression test: the watermarks and the damage marker were removed even if the backup could not be created, so the
/// server could no longer detect lost transactions in the unchanged log.
#[test]
fn failed_backup_keeps_the_watermarks_and_the_damage_marker() {
    let home = offline_files::prepare();
    let logs = home.path().join("whole");
    let markers = [WATERMARKS_FILE, DAMAGED_FILE].map(|name| logs.join(name));
    for marker in &markers {
        fs::write(marker, "").unwrap();
    }
    // A dangling link counts as missing, but not even root can create a directory with its name.
    let backup = home.path().join("dangling");
    symlink("missing", &backup).unwrap();
    let output = truncate(home.path(), "--to 0x30 --backup").arg(&backup).arg(&logs).output().unwrap();
    assert!(!output.status.success() && stderr(&output).contains("cannot create"), "{output:?}");
    for marker in &markers {
        assert!(marker.exists(), "{}", marker.display());
    }
}

/// Regression test: a failed stat skipped the check that protects an earlier backup from being overwritten.
#[test]
fn truncate_refuses_if_stat_of_the_backup_directory_fails() {
    let home = offline_files::prepare();
    let backup = home.path().join("whole.after-0x30");
    symlink(&backup, &backup).unwrap();
    assert_fails(truncate(home.path(), "--to 0x30 --dry-run").arg(home.path().join("whole")), 3, "whole.after-0x30");
}

/// Regression test: `--snapshots` could name the data directory of another server, which then lost its newer snapshots
/// and its watermarks.
#[test]
fn truncate_refuses_a_snapshot_directory_that_contains_logs() {
    let home = offline_files::prepare();
    let (logs, _) = separate_directories(home.path());
    let other = home.path().join("torn");
    fs::write(other.join(WATERMARKS_FILE), "").unwrap();
    let reason = "transaction logs belong in dataLogDir";
    assert_fails(truncate(home.path(), "--to 0x30 --snapshots").arg(&other).arg(&logs), 3, reason);
    for path in [other.join(WATERMARKS_FILE), other.join("snapshot.4b"), logs.join("log.4d")] {
        assert!(path.exists(), "{}", path.display());
    }
}

/// Regression test: `--snapshots` could name the `dataDir` of another server if that directory contained no logs.
#[test]
fn truncate_refuses_the_snapshots_of_another_history() {
    let home = offline_files::prepare();
    let (logs, _) = separate_directories(home.path());
    let other = home.path().join("other");
    fs::create_dir(&other).unwrap();
    let mut tree = DataTree::new();
    for zxid in [0x20, 0x40] {
        apply(&mut tree, Zxid(zxid), &Txn::Create(false, create_txn(&format!("/other-{zxid}"))));
        write_snapshot(&RealDisk, &other, &tree);
    }
    assert_fails(truncate(home.path(), "--to 0x30 --snapshots").arg(&other).arg(&logs), 3, "the same server");
    assert!(other.join("snapshot.40").exists() && logs.join("log.4d").exists());
}

/// Regression test: a snapshot taken directly after a multi whose digest ZooKeeper miscalculates was refused as
/// another server's.
#[test]
fn truncate_accepts_a_snapshot_after_a_multi_on_the_root() {
    let home = tempfile::tempdir().unwrap();
    let (logs, snapshots) = (home.path().join("logs"), home.path().join("snapshots"));
    fs::create_dir(&logs).unwrap();
    fs::create_dir(&snapshots).unwrap();
    let mut tree = DataTree::new();
    write_snapshot(&RealDisk, &snapshots, &tree);
    let options = TxnLogOptions { pre_alloc_bytes: 1024, ..TxnLogOptions::default() };
    let mut log = TxnLog::open(Arc::new(RealDisk), logs.clone(), options);
    let set_root = Txn::SetData { path: "/".to_owned(), data: None, version: 1 };
    let multi = Txn::Multi(vec![set_root, Txn::Delete { path: "/a".to_owned() }]);
    let wrong = TxnDigest { version: DIGEST_VERSION, tree_digest: 7 };
    for (zxid, txn, digest) in [(Zxid(1), Txn::Create(false, create_txn("/a")), None), (Zxid(2), multi, Some(wrong))] {
        apply(&mut tree, zxid, &txn);
        log.append(zxid, &record(zxid, txn, digest)).unwrap();
    }
    log.sync().unwrap();
    drop(log);
    write_snapshot(&RealDisk, &snapshots, &tree);
    run_ok(truncate(home.path(), "--to 0x1 --dry-run --snapshots").arg(&snapshots).arg(&logs));
}

/// Regression test: if ZooKeeper had logged transactions again after a log roll, only the newer file was truncated.
#[test]
fn truncate_removes_transactions_that_are_in_two_logs() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    write_snapshot(&RealDisk, dir, &DataTree::new());
    for zxids in [1..=6, 4..=7] {
        write_log(Arc::new(RealDisk), dir, zxids.map(|zxid| (zxid, Txn::Delete { path: "/a".to_owned() })));
    }
    run_ok(truncate(home.path(), "--to 0x5 --no-backup").arg(dir));
    assert_eq!(logged_zxids(dir), [1, 2, 3, 4, 5]);
}

/// Regression test: if `--to` was the zxid of a snapshot, the log was cut at an earlier, intact record that exceeded
/// `--max-buffer`.
#[test]
fn truncate_keeps_an_oversized_record_that_a_snapshot_covers() {
    let home = tempfile::tempdir().unwrap();
    let (dir, mut tree) = (home.path(), DataTree::new());
    let txns = [(1_i32, 1), (2, 2000), (3, 1), (4, 1)].map(|(version, length)| {
        (i64::from(version), Txn::SetData { path: "/".to_owned(), data: Some(vec![1_u8; length].into()), version })
    });
    for (zxid, txn) in &txns[..3] {
        apply(&mut tree, Zxid(*zxid), txn);
    }
    write_log(Arc::new(RealDisk), dir, txns);
    write_snapshot(&RealDisk, dir, &tree);
    run_ok(truncate(home.path(), "--to 0x3 --no-backup --max-buffer 1000").arg(dir));
    assert_eq!(logged_zxids(dir), [1, 2, 3]);
}

/// Regression test: if the last log of an epoch was missing, `snapshot verify --replay` printed `ok`, and
/// `log truncate` accepted a later zxid and deleted the watermarks, which were the only evidence of the loss.
#[test]
fn missing_end_of_an_epoch_is_a_gap() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let mut store = storage::start(&disk, dir, dir, &StorageStartOptions::default()).unwrap().store;
    write_snapshot(&RealDisk, dir, &DataTree::new());
    for zxid in [Zxid::new(1, 1), Zxid::new(1, 2), Zxid::new(2, 1), Zxid::new(2, 2)] {
        store.append(zxid, &record(zxid, Txn::Error { err: -4 }, None)).unwrap();
        store.roll().unwrap();
    }
    drop(store);
    fs::remove_file(dir.join("log.100000002")).unwrap();
    wait_for_inherited_files(dir);
    for (args, code) in [
        ("snapshot verify --replay", 1),
        ("log truncate --dry-run --to 0x200000001", 3),
        ("log truncate --dry-run --to 0x100000001", 0),
    ] {
        run_with_code(menagerie_with(args).arg(dir), code);
    }
}

/// Regression test: `log truncate` reported success in a directory with an unfinished restore or snapshot installation.
/// The next server start finished that operation, which replaced the truncated log.
#[test]
fn truncate_refuses_while_a_snapshot_is_pending() {
    for pending in ["install.4b", "restore/snapshot.4b"] {
        let (home, dir) = with_pending_snapshot(pending);
        assert_fails(truncate(home.path(), "--to 0x30").arg(&dir), 3, pending);
        assert!(dir.join("log.4d").exists());
    }
}

/// Regression test: the tools reported a directory as intact, based on files that the next start would not use.
#[test]
fn verify_refuses_a_directory_with_a_pending_snapshot() {
    for pending in ["install.4b", "restore/snapshot.4b"] {
        let (_home, dir) = with_pending_snapshot(pending);
        for (tool, file) in [("log", "log.1"), ("snapshot", "snapshot.4b")] {
            assert_fails(menagerie().args([tool, "verify"]).arg(&dir), 3, pending);
            run_ok(menagerie().args([tool, "verify"]).arg(dir.join(file)));
        }
    }
}

/// Regression test: if `--snapshots` was forgotten, the error said that every snapshot in the log directory is newer.
#[test]
fn truncate_without_snapshots_suggests_the_option() {
    let home = offline_files::prepare();
    let (logs, _) = separate_directories(home.path());
    let output = run_with_code(truncate(home.path(), "--to 0x30 --dry-run").arg(&logs), 3);
    assert!(stderr(&output).contains("contains no snapshot") && stderr(&output).contains("--snapshots"), "{output:?}");
}

/// Regression test: given a `dataDir` whose logs are elsewhere, the tool removed the later snapshots and reported
/// success. The server then replayed the whole log.
#[test]
fn truncate_without_logs_suggests_the_log_directory() {
    let home = offline_files::prepare();
    let (_, snapshots) = separate_directories(home.path());
    let args = "--to 0x0 --dry-run";
    assert_fails(truncate(home.path(), args).arg(&snapshots), 3, "pass the dataLogDir");
    // If the logs are lost, naming the directory twice still goes back to a snapshot.
    run_ok(truncate(home.path(), args).arg(&snapshots).arg("--snapshots").arg(&snapshots));
}

/// Regression test: the tool reported success although the server would refuse to start, because its log had lost the
/// transactions after the zxid.
#[test]
fn truncate_refuses_if_the_later_transactions_are_lost() {
    let home = offline_files::prepare();
    let logs = home.path().join("whole");
    storage::commit_marker::write(&RealDisk, &logs, Zxid(0x50)).unwrap();
    assert_fails(truncate(home.path(), "--to 0x4e").arg(&logs), 3, "menagerie accept-loss");
}

/// Regression test: the tool did not say that it removes intact transactions between a damaged record and the zxid.
#[test]
fn truncate_warns_if_it_cuts_the_log_at_earlier_damage() {
    let home = offline_files::prepare();
    let output = run_ok(truncate(home.path(), "--to 0x26 --dry-run").arg(home.path().join("flipped")));
    assert!(stderr(&output).contains("log.1 is damaged at byte 1902"), "{output:?}");
}

/// Regression test: `--replay` did not mention wrong digests if a later one matched, for example because a corrupted
/// value was overwritten.
#[test]
fn replay_reports_a_mismatch_that_a_later_transaction_hides() {
    let home = tempfile::tempdir().unwrap();
    let mut tree = DataTree::new();
    write_snapshot(&RealDisk, home.path(), &tree);
    let options = TxnLogOptions { pre_alloc_bytes: 1024, ..TxnLogOptions::default() };
    let mut log = TxnLog::open(Arc::new(RealDisk), home.path().to_owned(), options);
    for (zxid, error) in [(1, 0), (2, 1), (3, 0)] {
        let txn = Txn::Create(false, create_txn(&format!("/{zxid}")));
        apply(&mut tree, Zxid(zxid), &txn);
        let digest = Some(TxnDigest { version: DIGEST_VERSION, tree_digest: tree.digest() as i64 ^ error });
        log.append(Zxid(zxid), &record(Zxid(zxid), txn, digest)).unwrap();
    }
    log.sync().unwrap();
    for (format, expected) in
        [(None, "1 earlier digest differed, from 0x2"), (Some("--json"), "\"firstResolved\":\"0x2\"")]
    {
        let output = menagerie_with("snapshot verify --replay").args(format).arg(home.path()).output().unwrap();
        assert!(stdout(&output).contains(expected), "{output:?}");
    }
}

/// Regression test: `snapshot verify` described an intact log as a snapshot that was not written to its end.
#[test]
fn verify_says_that_a_log_is_not_a_snapshot() {
    let output = menagerie_with("snapshot verify").arg(offline_files::vectors().join("log.4d")).output().unwrap();
    assert!(stdout(&output).contains("it is not a snapshot"), "{output:?}");
}

/// Regression test: the watermark files were deleted, but appeared neither in the plan nor in the backup.
#[test]
fn truncate_moves_the_watermark_files_to_the_backup() {
    let home = offline_files::prepare();
    let (logs, snapshots) = separate_directories(home.path());
    let names = [WATERMARKS_FILE, "committedZxid"];
    for name in names {
        fs::write(snapshots.join(name), name).unwrap();
    }
    let plan = stdout(&run_ok(truncate(home.path(), "--to 0x30 --snapshots").arg(&snapshots).arg(&logs)));
    for name in names {
        assert!(plan.contains(name) && !snapshots.join(name).exists(), "{name}: {plan}");
        assert_eq!(fs::read_to_string(home.path().join("whole.after-0x30").join(name)).unwrap(), name);
    }
}

/// Regression test: a compressed backup that `restore` accepts was reported as damaged unless it had a snapshot's name.
#[test]
fn compressed_snapshot_may_have_any_name() {
    let (home, tree) = (tempfile::tempdir().unwrap(), DataTree::new());
    let options =
        SnapshotWriteOptions { compression: Some(SnapshotCompression::Gzip), ..SnapshotWriteOptions::default() };
    let cursor = SnapshotCursor::new(&tree);
    let written = snapshot::write(&RealDisk, home.path(), cursor, &BTreeMap::new(), &options, |visit| visit(&tree));
    let backup = home.path().join("zk.backup.gz");
    fs::rename(written.unwrap().path, &backup).unwrap();
    run_ok(menagerie_with("snapshot verify").arg(&backup));
}

/// Regression test: `snapshot verify` did not check the digest of a backup. It suggested `--replay`, which refuses a
/// file without a zxid in its name.
#[test]
fn digest_of_a_backup_is_checked_without_replay() {
    let home = tempfile::tempdir().unwrap();
    let backup = home.path().join("zk.backup");
    fs::copy(offline_files::vectors().join("snapshot.26"), &backup).unwrap();
    let output = run_ok(menagerie_with("snapshot verify").arg(&backup));
    assert!(stdout(&output).contains("1 digest compared, 0 differ"), "{output:?}");
}

/// Regression test: given a `dataDir` whose logs are elsewhere, `--replay` replayed nothing and printed only `ok`.
#[test]
fn replay_without_logs_suggests_the_option() {
    let home = offline_files::prepare();
    let (_, snapshots) = separate_directories(home.path());
    let output = menagerie_with("snapshot verify --replay").arg(&snapshots).output().unwrap();
    assert!(stderr(&output).contains("--logs"), "{output:?}");
}

/// Regression test: root switched to the owner of `--output` before it read the log, so `sudo` could not repair the
/// server's log into a user's home directory.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux can switch the user of one thread")]
fn fix_checksums_reads_a_log_that_the_owner_of_the_output_cannot_read() {
    let (data, home) = (offline_files::prepare(), tempfile::tempdir().unwrap());
    if !rustix::process::geteuid().is_root() || chown(home.path(), Some(65534), Some(65534)).is_err() {
        eprintln!("skipped: only root can give a directory to another user");
        return;
    }
    fs::set_permissions(data.path(), fs::Permissions::from_mode(0o700)).unwrap();
    run_ok(menagerie_with("log fix-checksums --output").arg(home.path()).arg(data.path().join("torn/log.4d")));
    assert_eq!(home.path().join("log.4d").metadata().unwrap().uid(), 65534);
}

/// Regression test: root switched to a directory's owner without that user's groups, so it could not reach a directory
/// that the user reaches through one of them.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux can switch the user of one thread")]
fn switch_to_the_owner_keeps_the_groups_of_that_user() {
    let (data, home) = (offline_files::prepare(), tempfile::tempdir().unwrap());
    let fixed = home.path().join("fixed");
    fs::create_dir(&fixed).unwrap();
    let has_group = Command::new("id").args(["-g", "65534"]).output().is_ok_and(|id| id.stdout == b"65534\n");
    if !has_group || !rustix::process::geteuid().is_root() || chown(&fixed, Some(65534), Some(0)).is_err() {
        eprintln!("skipped: needs root, and a user 65534 in group 65534");
        return;
    }
    chown(home.path(), None, Some(65534)).unwrap();
    fs::set_permissions(home.path(), fs::Permissions::from_mode(0o750)).unwrap();
    run_ok(menagerie_with("log fix-checksums --output").arg(&fixed).arg(data.path().join("whole/log.4d")));
}

/// Regression test: `fix-checksums` silently left out a last record that it could not read.
#[test]
fn fix_checksums_reports_an_unreadable_last_record() {
    let home = offline_files::prepare();
    let output = run_ok(menagerie_with("log fix-checksums torn/log.4d --output fixed").current_dir(home.path()));
    assert!(stdout(&output).contains("not copied: the record at byte 104"), "{output:?}");
}

/// Regression test: an interrupted `fix-checksums` left the start of the copy under its final name. That file passed
/// `log verify`, although it lacked the later transactions.
#[test]
fn interrupted_fix_checksums_leaves_no_log() {
    let home = tempfile::tempdir().unwrap();
    let (original, fixed) = (home.path().join("log.1"), home.path().join("fixed"));
    // The first four records exceed the 4 MiB after which the tool writes to the copy.
    let large = Txn::Delete { path: format!("/{}", "a".repeat(1_500_000)) };
    write_log(Arc::new(RealDisk), home.path(), (1..=5).map(|zxid| (zxid, large.clone())));
    let mut bytes = fs::read(&original).unwrap();
    let last_checksum_byte = offline_files::record_offsets(&bytes)[4] + 7;
    bytes[last_checksum_byte] ^= 1;
    fs::write(&original, bytes).unwrap();

    let mut command = menagerie();
    command.args(["log", "fix-checksums", "--output"]).arg(&fixed).arg(&original);
    // The line that reports the last record exceeds the pipe's buffer, so the tool blocks before it copies that record.
    let mut start_until_blocked = || {
        let mut tool = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        tool.stdout.as_mut().unwrap().read_exact(&mut [0; 1]).unwrap();
        tool
    };
    let mut tool = start_until_blocked();
    tool.kill().unwrap();
    tool.wait().unwrap();
    assert!(!fixed.join("log.1").exists());

    // A log that appears during the copy is not replaced.
    let tool = start_until_blocked();
    fs::write(fixed.join("log.1"), "another copy").unwrap();
    let output = tool.wait_with_output().unwrap();
    assert!(!output.status.success() && stderr(&output).contains("already contains log.1"), "{}", stderr(&output));
    assert_eq!(fs::read(fixed.join("log.1")).unwrap(), b"another copy");
}

/// Returns the command `log truncate` with `args`, once no process has a file below `home` open.
fn truncate(home: &Path, args: &str) -> Command {
    wait_for_inherited_files(home);
    menagerie_with(&format!("log truncate {args}"))
}

/// Returns the zxids in the logs of `dir`.
fn logged_zxids(dir: &Path) -> Vec<i64> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let mut log = LogIterator::from_zxid(&disk, dir, Zxid::ZERO, 1 << 20).unwrap();
    std::iter::from_fn(|| log.next_entry().unwrap()).map(|entry| entry.zxid.0).collect()
}

/// Returns the fixture and its directory `whole`, with a copy of a snapshot under the name `pending`.
fn with_pending_snapshot(pending: &str) -> (TempDir, PathBuf) {
    let home = offline_files::prepare();
    let dir = home.path().join("whole");
    fs::create_dir(dir.join("restore")).unwrap();
    fs::copy(dir.join("snapshot.4b"), dir.join(pending)).unwrap();
    (home, dir)
}

/// Waits until no process has a file below `dir` open, because `log truncate` refuses a directory that is in use.
///
/// A child that another test spawns while this test writes a file holds that file until its `exec`.
fn wait_for_inherited_files(dir: &Path) {
    let (dir, began) = (dir.canonicalize().unwrap(), Instant::now());
    let entries = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    while entries(PathBuf::from("/proc"))
        .flat_map(|process| entries(process.join("fd")))
        .any(|descriptor| fs::read_link(descriptor).is_ok_and(|target| target.starts_with(&dir)))
    {
        assert!(began.elapsed() < Duration::from_mins(1), "a file in {} is still open", dir.display());
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Splits the fixture `whole` into a `dataLogDir` and a `dataDir`, and returns them in that order.
fn separate_directories(home: &Path) -> (PathBuf, PathBuf) {
    let (logs, snapshots) = (home.join("whole"), home.join("data"));
    fs::create_dir(&snapshots).unwrap();
    move_snapshots(&logs, &snapshots);
    (logs, snapshots)
}

/// Moves the snapshots of a fixture to a directory that may be on another file system.
fn move_snapshots(from: &Path, to: &Path) {
    for name in ["snapshot.0", "snapshot.26", "snapshot.4b"] {
        fs::copy(from.join(name), to.join(name)).unwrap();
        fs::remove_file(from.join(name)).unwrap();
    }
}

/// Regression test: `log dump --skip-damage` stopped at a file with a damaged header, and never read the later files.
#[test]
fn skip_damage_continues_after_a_damaged_file_header() {
    let home = offline_files::prepare();
    let dir = home.path().join("strange");
    let output = assert_fails(menagerie_with("log dump --skip-damage").arg(dir), 1, "log.1 is damaged at byte 0");
    assert!(stdout(&output).contains(" zxid 0x4e "), "{output:?}");
}

/// Regression test: once a file had gone past `--to`, `log dump` skipped all other files of that directory, including
/// files with earlier transactions, and exited with 0.
#[test]
fn dump_to_a_zxid_reads_files_in_any_order() {
    let home = offline_files::prepare();
    let dir = home.path().join("whole");
    fs::copy(dir.join("log.1"), dir.join("other-member.log")).unwrap();
    for (files, expected) in [(["log.28", "log.1"], 1), (["log.1", "other-member.log"], 2)] {
        let output = run_ok(menagerie().current_dir(&dir).args(["log", "dump", "--to", "0x2"]).args(files));
        assert_eq!(stdout(&output).matches(" zxid 0x2 ").count(), expected, "{files:?}");
    }
}

/// Regression test: these commands reported an intact file with a large record as damaged, and did not mention the
/// option that raises the limit.
#[test]
fn oversized_record_gets_the_max_buffer_hint() {
    for (command, file) in
        [("snapshot verify", "snapshot.26"), ("log verify", "log.4d"), ("log dump --skip-damage", "log.4d")]
    {
        let (file, hint) = (offline_files::vectors().join(file), "pass twice that as --max-buffer");
        assert_fails(menagerie_with(command).args(["--max-buffer", "1"]).arg(file), 1, hint);
    }
}

/// Regression test: with `--snapshots`, a wrong or unmounted log directory was accepted. The tool removed snapshots and
/// reported a rollback, but the real logs still had the transactions.
#[test]
fn truncate_refuses_an_empty_log_directory_beside_the_snapshots() {
    let home = offline_files::prepare();
    let ((_, snapshots), empty) = (separate_directories(home.path()), home.path().join("unmounted"));
    fs::create_dir(&empty).unwrap();
    let output =
        truncate(home.path(), "--no-backup --to 0x26 --snapshots").arg(&snapshots).arg(empty).output().unwrap();
    assert!(stderr(&output).contains("contains no log") && snapshots.join("snapshot.4b").exists(), "{output:?}");
}
