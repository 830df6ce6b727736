//! Tests shell commands that need current data, on a follower that lags behind the leader.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::sync::Arc;
use std::time::Duration;

use menagerie::shell::{Shell, ShellOutputDestination};
use menagerie_core::embedded::Ensemble;

use crate::program::{output_of, shell_options};

/// Runs `command` on a follower that has applied the `seen` commands, but not the `missed` commands. Returns the error
/// message of `command`, if any, followed by the output or the error message of `check`.
async fn run_lagging(seen: &[&str], missed: &[&str], command: &str, check: &str) -> String {
    let ensemble = Ensemble::start(3).await.unwrap();
    let leader = ensemble.leader().await;
    let follower = ensemble.ids().into_iter().find(|id| *id != leader).unwrap();
    let [mut fast, mut slow] = [leader, follower].map(|id| {
        let options = shell_options(ensemble.address(id).unwrap().to_string());
        Shell::open(options, Arc::new(|_| {}), ShellOutputDestination::Raw).unwrap()
    });
    for line in seen {
        slow.run_line(line, &mut Vec::new()).await.unwrap();
    }
    ensemble.mute(leader, follower);
    for line in missed {
        fast.run_line(line, &mut Vec::new()).await.unwrap();
    }
    let (output, ()) = tokio::join!(output_of(&mut slow, command), async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        ensemble.heal();
    });
    format!("{output}{}", output_of(&mut slow, check).await)
}

/// Regression test: `mv` deleted a recreated znode, and copied the data of its predecessor.
#[tokio::test(flavor = "multi_thread")]
async fn move_keeps_the_data_of_a_recreated_znode() {
    let output = run_lagging(&["create /a old"], &["delete /a", "create /a newer"], "mv /a /b", "get /b").await;
    assert!(output.contains("newer"), "{output}");
}

/// Regression test: `cp` succeeded, but omitted a znode that was created before the command.
#[tokio::test(flavor = "multi_thread")]
async fn copy_includes_a_recent_child() {
    let output = run_lagging(&["create /a"], &["create /a/b recent"], "cp /a /c", "get /c/b").await;
    assert!(output.contains("recent"), "{output}");
}

/// Regression test: `export` succeeded, but omitted a znode that was created before the command.
#[tokio::test(flavor = "multi_thread")]
async fn export_includes_a_recent_child() {
    let output = run_lagging(&["create /a"], &["create /a/b recent"], "export /a", "pwd").await;
    assert!(output.contains("recent"), "{output}");
}

/// Regression test: `deleteall` failed on a znode that was created before the command.
#[tokio::test(flavor = "multi_thread")]
async fn deleteall_includes_a_recent_child() {
    let output = run_lagging(&["create /a"], &["create /a/b"], "deleteall /a", "ls /").await;
    assert_eq!(output.trim(), "[zookeeper]");
}

/// Regression test: `setAcl -R` succeeded, but left a znode that was created before the command unprotected.
#[tokio::test(flavor = "multi_thread")]
async fn recursive_set_acl_includes_a_recent_child() {
    let command = "setAcl -R /a world:anyone:ra,ip:10.0.0.7:w";
    let output = run_lagging(&["create /a"], &["create /a/b"], command, "getAcl /a/b").await;
    assert!(output.contains("10.0.0.7"), "{output}");
}

/// Regression test: `setquota` created a nested quota, which exempted a subtree from its parent's quota.
#[tokio::test(flavor = "multi_thread")]
async fn setquota_sees_a_recent_quota_of_the_parent() {
    let seen = ["create /a", "create /a/b"];
    let output = run_lagging(&seen, &["setquota -N 5 /a"], "setquota -N 9 /a/b", "listquota /a/b").await;
    assert!(output.contains("has a parent /a which has a quota"), "{output}");
}

/// Regression test: `delquota -n` replaced the other limits with a deleted quota's limits.
#[tokio::test(flavor = "multi_thread")]
async fn delquota_keeps_the_other_limits_of_a_recreated_quota() {
    let (seen, missed) = (["create /a", "setquota -n 5 -B 111 /a"], ["delquota /a", "setquota -n 5 -B 999 /a"]);
    let output = run_lagging(&seen, &missed, "delquota -n /a", "listquota /a").await;
    assert!(output.contains("999"), "{output}");
}

/// Regression test: `diff` found no difference between subtrees that differed before the command.
#[tokio::test(flavor = "multi_thread")]
async fn diff_sees_a_recent_child() {
    let output = run_lagging(&["create /a", "create /b"], &["create /a/x"], "diff /a /b", "pwd").await;
    assert!(output.contains("1 znode differs"), "{output}");
}

/// Regression test: `import` refused a destination whose parent was created before the command.
#[tokio::test(flavor = "multi_thread")]
async fn import_sees_a_recent_parent() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("a.jsonl").display().to_string();
    let (export, import) = (format!("export /a {file}"), format!("import {file} /parent/a"));
    let output = run_lagging(&["create /a imported", &export], &["create /parent"], &import, "get /parent/a").await;
    assert!(output.contains("imported"), "{output}");
}
