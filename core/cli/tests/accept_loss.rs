//! Tests the reasons for which `menagerie accept-loss` refuses.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::fs;

use crate::offline_files;
use crate::program::{menagerie, stderr};

/// Regression test: for an empty directory without a recorded loss, the command advised `--empty`, which then failed.
#[test]
fn empty_is_advised_only_if_a_loss_is_recorded() {
    let home = tempfile::tempdir().unwrap();
    let [config, dir] = ["zoo.cfg", "version-2"].map(|name| home.path().join(name));
    fs::write(&config, format!("dataDir={}\nclientPort=1\n", home.path().display())).unwrap();
    fs::create_dir(&dir).unwrap();
    let assert_refused = |reason: &str| {
        let output = menagerie().arg("accept-loss").arg(&config).output().unwrap();
        assert!(output.status.code() == Some(1) && stderr(&output).contains(reason), "{output:?}");
    };
    assert_refused("no loss is recorded");
    fs::write(dir.join("damaged"), "1\na log is missing").unwrap();
    assert_refused("--empty");
}

/// Regression test: after a crash during a repair, the command reported a member with the leader's snapshot as empty.
#[test]
fn loss_is_not_accepted_while_a_snapshot_is_pending() {
    let home = tempfile::tempdir().unwrap();
    let [config, dir] = ["zoo.cfg", "version-2"].map(|name| home.path().join(name));
    fs::write(&config, format!("dataDir={}\nclientPort=1\n", home.path().display())).unwrap();
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("damaged"), "1\na log is missing").unwrap();
    fs::copy(offline_files::vectors().join("snapshot.4b"), dir.join("install.4b")).unwrap();
    let output = menagerie().arg("accept-loss").arg(&config).output().unwrap();
    assert!(output.status.code() == Some(1) && stderr(&output).contains("install.4b"), "{output:?}");
}
