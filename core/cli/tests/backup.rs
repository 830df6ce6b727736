//! Tests the checks that `menagerie backup` and `menagerie restore` make before they transfer data.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use crate::offline_files;
use crate::program::{assert_fails, menagerie, menagerie_with, run_with_code, stderr, write_config};

/// Regression test: as root, `menagerie backup /dev/stdout` replaced that link with the backup and reported success.
#[test]
fn backup_replaces_only_a_regular_file() {
    let home = tempfile::tempdir().unwrap();
    let [file, link] = ["file", "link"].map(|name| home.path().join(name));
    std::fs::write(&file, "previous").unwrap();
    std::os::unix::fs::symlink(&file, &link).unwrap();
    for (target, code, expected) in [(&link, 2, "regular file"), (&file, 1, "no answer")] {
        assert_fails(menagerie_with("backup --server http://127.0.0.1:1").arg(target), code, expected);
    }
}

/// Regression test: in a directory that it could not open for an fsync, `backup` failed only after it had replaced the
/// previous backup.
#[test]
fn backup_checks_the_directory_before_the_download() {
    let mut command = menagerie();
    if rustix::process::geteuid().is_root() {
        // Drop the capabilities with which root may read any directory.
        let without_capabilities = || {
            let mut setpriv = Command::new("setpriv");
            setpriv.arg("--bounding-set=-dac_override,-dac_read_search");
            setpriv
        };
        if !without_capabilities().arg("true").status().is_ok_and(|status| status.success()) {
            eprintln!("skipped: root cannot drop its capabilities");
            return;
        }
        command = without_capabilities();
        command.arg(menagerie().get_program()).env_remove("MENAGERIE_AUTH");
    }
    let home = tempfile::tempdir().unwrap();
    std::fs::set_permissions(home.path(), Permissions::from_mode(0o300)).unwrap();
    command.args(["backup", "--server", "http://127.0.0.1:1"]).arg(home.path().join("b"));
    assert_fails(&mut command, 1, "Permission denied");
    std::fs::set_permissions(home.path(), Permissions::from_mode(0o700)).unwrap();
}

/// Regression test: if the port in the `--server` URL was out of range, `backup` sent its request, with the super
/// user's password, to the default port.
#[test]
fn invalid_port_is_refused() {
    let home = tempfile::tempdir().unwrap();
    run_with_code(menagerie_with("backup --timeout 5 --server http://127.0.0.1:80800").arg(home.path().join("b")), 2);
}

/// Regression test: if the server took longer than `--timeout` to prepare the backup, the error blamed the port.
#[test]
fn backup_timeout_is_not_reported_as_a_wrong_port() {
    let (home, listener) = (tempfile::tempdir().unwrap(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let url = format!("http://{}", listener.local_addr().unwrap());
    let output = menagerie_with("backup --timeout 1 --server").arg(url).arg(home.path().join("b")).output().unwrap();
    assert!(stderr(&output).contains("within 1s") && !stderr(&output).contains("HTTP port"), "{output:?}");
}

/// Regression test: a directory whose only data was a leader's snapshot counted as empty, so the backup replaced it.
#[test]
fn restore_refuses_while_a_snapshot_is_pending() {
    let (home, backup) = (tempfile::tempdir().unwrap(), offline_files::vectors().join("snapshot.4b"));
    let (config, dir) = (write_config(home.path(), "clientPort=1\n"), home.path().join("version-2"));
    std::fs::create_dir(&dir).unwrap();
    std::fs::copy(&backup, dir.join("install.4b")).unwrap();
    assert_fails(menagerie().args(["restore", "--allow-fuzzy"]).args([&backup, &config]), 1, "already contains data");
    assert!(dir.join("install.4b").exists());
}

/// Regression test: if the restored zxid was below the config version (the zxid of the last reconfig), the restored
/// data did not contain the member list. Members that later started with an outdated `zoo.cfg` elected a second leader.
#[test]
fn restore_refuses_a_zxid_below_the_member_list_version() {
    let (home, backup) = (tempfile::tempdir().unwrap(), offline_files::vectors().join("snapshot.4b"));
    let [config, list] = ["zoo.cfg", "zoo.cfg.dynamic.3e900000002"].map(|name| home.path().join(name));
    std::fs::write(home.path().join("myid"), "1").unwrap();
    std::fs::write(&list, "server.1=127.0.0.1:2:3\nserver.2=127.0.0.1:4:5\n").unwrap();
    let paths = format!("dataDir={}\ndynamicConfigFile={}", home.path().display(), list.display());
    std::fs::write(&config, format!("{paths}\nclientPort=1\ninitLimit=10\nsyncLimit=5\nreconfigEnabled=true")).unwrap();
    for (epochs, code) in [("1000", 1), ("2001", 0)] {
        let args = ["restore", "--allow-fuzzy", "--epochs-ahead", epochs];
        let output = run_with_code(menagerie().args(args).args([&backup, &config]), code);
        assert_eq!(stderr(&output).contains("--epochs-ahead 2001"), code == 1, "{output:?}");
    }
}

/// Regression test: `restore` called an export a damaged snapshot, and did not name the command that reads it.
#[test]
fn restore_of_an_export_points_to_import() {
    let home = tempfile::tempdir().unwrap();
    let (export, config) = (home.path().join("app.jsonl"), write_config(home.path(), "clientPort=1\n"));
    std::fs::write(&export, "{\"export\":1,\"root\":\"/a\"}\n{\"end\":true,\"znodes\":0}\n").unwrap();
    for target in [config.to_str().unwrap(), "--server=http://127.0.0.1:1"] {
        assert_fails(menagerie().arg("restore").arg(&export).arg(target), 1, "`import`");
    }
}

/// Regression test: `backup` accepted the list of URLs that `restore` takes as one URL, or failed without a reason.
#[test]
fn backup_refuses_a_list_of_servers() {
    let home = tempfile::tempdir().unwrap();
    for list in ["http://127.0.0.1:1,http://127.0.0.1:2", "127.0.0.1:1,127.0.0.1:2", "http://[::1]:1/,http://[::1]:2/"]
    {
        assert_fails(menagerie().args(["backup", "--server", list]).arg(home.path().join("b")), 2, "only one URL");
    }
}
