//! Tests the checks that `menagerie backup` makes before it contacts a server.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use crate::program::{menagerie, stderr};

/// Regression test: as root, `menagerie backup /dev/stdout` replaced that link with the backup and reported success.
#[test]
fn backup_replaces_only_a_regular_file() {
    let home = tempfile::tempdir().unwrap();
    let [file, link] = ["file", "link"].map(|name| home.path().join(name));
    std::fs::write(&file, "previous").unwrap();
    std::os::unix::fs::symlink(&file, &link).unwrap();
    for (target, code, expected) in [(&link, 2, "regular file"), (&file, 1, "no answer")] {
        let mut command = menagerie();
        command.env_remove("MENAGERIE_AUTH").args(["backup", "--server", "http://127.0.0.1:1"]);
        let output = command.arg(target).output().unwrap();
        assert!(output.status.code() == Some(code) && stderr(&output).contains(expected), "{output:?}");
    }
}

/// Regression test: the request, with the super user's password, went to the default port instead.
#[test]
fn invalid_port_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let args = ["backup", "--timeout", "5", "--server", "http://127.0.0.1:80800"];
    let output = menagerie().env_remove("MENAGERIE_AUTH").args(args).arg(home.path().join("b")).output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}
