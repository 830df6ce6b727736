//! Tests `menagerie log truncate` with unusual locations of the snapshots and the backup.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use menagerie_core::storage::{DAMAGED_FILE, WATERMARKS_FILE};

use crate::offline_files;
use crate::program::{menagerie, stderr};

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
    for name in ["snapshot.26", "snapshot.4b"] {
        fs::copy(logs.join(name), snapshots.path().join(name)).unwrap();
    }
    let mut command = menagerie();
    command.args(["log", "truncate", "--to", "0x30", "--snapshots"]).arg(snapshots.path()).arg(&logs);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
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
    let mut command = menagerie();
    command.current_dir(home.path()).args(["log", "truncate", "--to", "0x30", "--snapshots", "whole"]).arg(&logs);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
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
    // A directory cannot be created below a file, even by root.
    let backup = logs.join("log.1/backup");
    let mut command = menagerie();
    command.args(["log", "truncate", "--to", "0x30", "--backup"]).arg(&backup).arg(&logs);
    let output = command.output().unwrap();
    assert!(!output.status.success() && stderr(&output).contains("log.1/backup"), "{output:?}");
    for marker in &markers {
        assert!(marker.exists(), "{}", marker.display());
    }
}
