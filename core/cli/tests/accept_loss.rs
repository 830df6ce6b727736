//! Tests the reasons for which `menagerie accept-loss` refuses.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use menagerie_core::storage::{BackupContents, RealDisk};
use menagerie_core::wire::Zxid;
use tempfile::TempDir;

use crate::offline_files;
use crate::program::{assert_fails, menagerie, run_with_code, stderr, write_config};

/// Creates the files of a standalone server. Returns its `dataDir`, the command for it, and its `version-2`.
fn standalone() -> (TempDir, Command, PathBuf) {
    let home = tempfile::tempdir().unwrap();
    let (command, dir) = (accept_loss(&write_config(home.path(), "clientPort=1\n")), home.path().join("version-2"));
    fs::create_dir(&dir).unwrap();
    (home, command, dir)
}

fn accept_loss(config: &Path) -> Command {
    let mut command = menagerie();
    command.arg("accept-loss").arg(config);
    command
}

/// Regression test: for an empty directory without a recorded loss, the command advised `--empty`, which then failed.
#[test]
fn empty_is_advised_only_if_a_loss_is_recorded() {
    let (_home, mut command, dir) = standalone();
    assert_fails(&mut command, 1, "no loss is recorded");
    fs::write(dir.join("damaged"), "1\na log is missing").unwrap();
    assert_fails(&mut command, 1, "--empty");
}

/// Regression test: a damaged member had received the leader's snapshot, but crashed before installing it.
/// `accept-loss` ignored that snapshot, and reported that the member had no data left.
#[test]
fn loss_is_not_accepted_while_a_snapshot_is_pending() {
    let (_home, mut command, dir) = standalone();
    fs::write(dir.join("damaged"), "1\na log is missing").unwrap();
    fs::copy(offline_files::vectors().join("snapshot.4b"), dir.join("install.4b")).unwrap();
    assert_fails(&mut command, 1, "install.4b");
}

/// Regression test: an interrupted sync had moved intact files to `damaged.<zxid>`, and the command silently accepted
/// the leader's older snapshot instead.
#[test]
fn loss_is_not_accepted_while_files_that_were_moved_aside_have_more_data() {
    let home = tempfile::tempdir().unwrap();
    let [config, data, logs] = ["zoo.cfg", "data", "logs"].map(|name| home.path().join(name));
    fs::write(&config, format!("dataDir={}\ndataLogDir={}\nclientPort=1\n", data.display(), logs.display())).unwrap();
    let [data, logs] = [data, logs].map(|dir| dir.join("version-2"));
    let copy = |name: &str, dir: &Path| {
        fs::create_dir_all(dir).unwrap();
        fs::copy(offline_files::vectors().join(name), dir.join(name)).unwrap();
    };
    copy("snapshot.26", &data);
    copy("snapshot.0", &data.join("damaged.26"));
    fs::write(data.join("damaged"), "0\nthe sync has not finished").unwrap();
    for (dir, code) in [(logs.join("damaged.26"), 1), (logs, 0)] {
        copy("log.1", &dir);
        copy("log.28", &dir);
        let output = run_with_code(&mut accept_loss(&config), code);
        assert_eq!(data.join("acceptLoss").exists(), code == 0, "{output:?}");
        assert_eq!(stderr(&output).contains("damaged.26"), code == 1, "{output:?}");
    }
}

#[cfg(unix)]
#[test]
fn error_for_an_unreadable_damaged_directory_says_how_to_continue() {
    let (_home, mut command, dir) = standalone();
    fs::write(dir.join("damaged"), "1\na log is missing").unwrap();
    // Not even root can read a link to itself.
    std::os::unix::fs::symlink("damaged.1", dir.join("damaged.1")).unwrap();
    assert_fails(&mut command, 1, "out of version-2");
}

/// Regression test: the command refused a promoted observer whose `zoo.cfg` had the list from before the reconfig.
#[test]
fn promoted_observer_with_an_outdated_list_may_accept_a_loss() {
    let home = tempfile::tempdir().unwrap();
    let [config, dir] = ["zoo.cfg", "version-2"].map(|name| home.path().join(name));
    fs::create_dir(&dir).unwrap();
    fs::write(home.path().join("myid"), "3").unwrap();
    fs::write(dir.join("damaged"), "1\na log is missing").unwrap();
    let members = "server.1=127.0.0.1:2:3\nserver.2=127.0.0.1:4:5\nserver.3=127.0.0.1:6:7";
    let settings = format!("dataDir={}\nclientPort=1\ninitLimit=10\nsyncLimit=5", home.path().display());
    let mut data =
        BackupContents::read(&RealDisk, &offline_files::vectors().join("snapshot.4b"), 1 << 20, 0, true).unwrap();
    for (is_dynamic, role, code) in [(true, "observer", 1), (false, "participant", 1), (true, "participant", 0)] {
        fs::write(&config, format!("{settings}\nreconfigEnabled={is_dynamic}\n{members}:observer\n")).unwrap();
        data.tree.set_config(format!("{members}:{role}\nversion=2").as_bytes(), Zxid(2), 0);
        data.write(&RealDisk, &dir, false).unwrap();
        let output = run_with_code(&mut accept_loss(&config), code);
        assert_eq!(stderr(&output).contains("does not vote"), code == 1, "{output:?}");
    }
}
