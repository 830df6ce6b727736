//! Tests that `menagerie server` logs an actionable message when it cannot start or cannot form a quorum.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::path::{Path, PathBuf};

use menagerie_core::embedded::port;

use crate::program::{ServerProcess, read_until, write_config};

/// Writes the configuration of member 1 of 3 and returns its path. The other two members are unreachable.
fn write_member_config(home: &Path) -> PathBuf {
    let [quorum, election] = [(); 2].map(|()| port::free().unwrap());
    let members =
        format!("server.1=127.0.0.1:{quorum}:{election};127.0.0.1:0\nserver.2=127.0.0.1:1:2\nserver.3=127.0.0.1:3:4");
    std::fs::write(home.join("myid"), "1").unwrap();
    write_config(home, &format!("initLimit=10\nsyncLimit=5\n{members}\n"))
}

/// Regression test: a member without a quorum logged that it was serving clients, and then nothing more.
#[test]
fn member_without_quorum_logs_the_unreachable_peers() {
    let home = tempfile::tempdir().unwrap();
    let (server, mut log) = ServerProcess::start(&[&write_member_config(home.path())]);
    let lines = read_until(&mut log, "there is no leader");
    drop(server);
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
    let (member, mut log) = ServerProcess::start(&[&file]);
    let lines = read_until(&mut log, "this member may have lost data");
    drop(member);
    assert!(lines.last().unwrap().contains("snapshot.5 is damaged"), "{lines:?}");
    // With `myid`, a standalone server would refuse a member's directory before it reads the snapshot.
    std::fs::remove_file(home.path().join("myid")).unwrap();
    let (mut standalone, log) = ServerProcess::start(&[Path::new("0"), home.path()]);
    let lines: Vec<_> = log.collect();
    assert_eq!(standalone.exit_code(), Some(3), "{lines:?}");
    for advice in ["`menagerie log verify`", "`menagerie accept-loss zoo.cfg`"] {
        assert!(lines.last().unwrap().contains(advice), "{lines:?}");
    }
}
