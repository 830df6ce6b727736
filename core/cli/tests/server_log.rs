//! Tests that `menagerie server` logs an actionable message when it cannot start or cannot form a quorum.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use menagerie_core::embedded::port;

use crate::program::{menagerie, read_until, stderr_lines};

/// Writes the configuration of member 1 of 3 and returns its path. The other two members are unreachable.
fn write_member_config(home: &Path) -> PathBuf {
    let settings = format!(
        "dataDir={}\ninitLimit=10\nsyncLimit=5\nserver.1=127.0.0.1:{}:{};127.0.0.1:0\n\
         server.2=127.0.0.1:1:2\nserver.3=127.0.0.1:3:4\n",
        home.display(),
        port::free().unwrap(),
        port::free().unwrap()
    );
    std::fs::write(home.join("zoo.cfg"), settings).unwrap();
    std::fs::write(home.join("myid"), "1").unwrap();
    home.join("zoo.cfg")
}

fn server(arguments: &[&Path]) -> (Child, impl Iterator<Item = String> + use<>) {
    let mut server = menagerie().arg("server").args(arguments).stderr(Stdio::piped()).spawn().unwrap();
    let log = stderr_lines(&mut server);
    (server, log)
}

/// Regression test: a member without a quorum logged that it was serving clients, and then nothing more.
#[test]
fn member_without_quorum_logs_the_unreachable_peers() {
    let home = tempfile::tempdir().unwrap();
    let (mut server, mut log) = server(&[&write_member_config(home.path())]);
    let lines = read_until(&mut log, "there is no leader");
    server.kill().unwrap();
    server.wait().unwrap();
    assert!(lines.last().unwrap().contains("responsive=1 voters=3 silent=[2, 3]"), "{lines:?}");
    for peer in ["peer=2 ", "peer=3 "] {
        let warned = lines.iter().filter(|line| line.contains("cannot reach the election port") && line.contains(peer));
        assert_eq!(warned.count(), 1, "expected one warning per peer despite retries: {lines:?}");
    }
    assert!(lines.iter().any(|line| line.contains("listening for clients")), "{lines:?}");
    assert!(!lines.iter().any(|line| line.contains("serving clients")), "{lines:?}");
}

#[test]
fn corrupt_data_dir_error_has_advice_for_member_and_standalone() {
    let home = tempfile::tempdir().unwrap();
    let file = write_member_config(home.path());
    std::fs::create_dir(home.path().join("version-2")).unwrap();
    std::fs::write(home.path().join("version-2/snapshot.5"), "no snapshot at all").unwrap();
    let (mut member, mut log) = server(&[&file]);
    let lines = read_until(&mut log, "this member may have lost data");
    member.kill().unwrap();
    member.wait().unwrap();
    assert!(lines.last().unwrap().contains("snapshot.5 is damaged"), "{lines:?}");
    // With `myid`, a standalone server would refuse a member's directory before it reads the snapshot.
    std::fs::remove_file(home.path().join("myid")).unwrap();
    let (mut standalone, log) = server(&[Path::new("0"), home.path()]);
    let lines: Vec<_> = log.collect();
    assert_eq!(standalone.wait().unwrap().code(), Some(3), "{lines:?}");
    for advice in ["`menagerie log verify`", "`menagerie accept-loss zoo.cfg`"] {
        assert!(lines.last().unwrap().contains(advice), "{lines:?}");
    }
}
