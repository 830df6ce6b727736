//! Tests commands that must fail against a running standalone server.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::fs;
use std::process::{Child, Stdio};

use menagerie_core::embedded::port;
use rustix::process::Signal;

use crate::program::{menagerie, read_until, send_signal, stderr_lines};

/// A server process that is killed on drop.
struct ServerProcess(Child);

impl Drop for ServerProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Regression test: `reconfig` printed only `Reconfig UNIMPLEMENTED`, and `migrate` reported that it found no ensemble
/// member.
#[test]
fn ensemble_commands_report_that_the_server_is_standalone() {
    let home = tempfile::tempdir().unwrap();
    let port = port::free().unwrap();
    let file = home.path().join("zoo.cfg");
    let words = "reconfigEnabled=true\nskipACL=yes\n4lw.commands.whitelist=*";
    let data = home.path().join("data").display().to_string();
    fs::write(&file, format!("dataDir={data}\nclientPort={port}\nclientPortAddress=127.0.0.1\n{words}")).unwrap();
    let mut server = ServerProcess(menagerie().arg("server").arg(&file).stderr(Stdio::piped()).spawn().unwrap());
    let mut log = stderr_lines(&mut server.0);
    read_until(&mut log, "serving clients");
    let address = format!("127.0.0.1:{port}");
    let reconfig = menagerie().args(["cli", "--server", &address, "reconfig", "-remove", "1"]).output().unwrap();
    let output = String::from_utf8(reconfig.stderr).unwrap();
    assert!(output.contains("Unimplemented") && output.contains("this server is standalone"), "{output}");
    let expected =
        format!("  - {address} is a single server, not an ensemble: the service is down while it is replaced\n");
    for words in [vec!["--connect", &address], vec![file.to_str().unwrap()]] {
        let migrate = menagerie().arg("migrate").args(words).output().unwrap();
        let output = String::from_utf8(migrate.stdout).unwrap();
        assert!(output.contains(&expected) && !output.contains("was found"), "{output}");
        assert_eq!(migrate.status.code(), Some(1));
    }
}

/// Regression test: once the data of a running standalone server had been moved aside, `restore` succeeded. The writes
/// that the server acknowledged afterwards were lost.
#[test]
fn restore_refuses_a_running_server_whose_data_was_moved() {
    let home = tempfile::tempdir().unwrap();
    let port = port::free().unwrap();
    let [file, data, backup] = ["zoo.cfg", "data", "backup"].map(|name| home.path().join(name));
    fs::write(&file, format!("dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\n", data.display())).unwrap();
    let mut server = ServerProcess(menagerie().arg("server").arg(&file).stderr(Stdio::piped()).spawn().unwrap());
    let mut log = stderr_lines(&mut server.0);
    read_until(&mut log, "serving clients");
    fs::copy(data.join("version-2/snapshot.0"), &backup).unwrap();
    // A paused server keeps its locks and its port, but does not write to the directory that `restore` creates.
    send_signal(&server.0, Signal::STOP);
    for (moved, expected) in [(data.join("version-2"), "in use by a running server"), (data, "a server is listening")] {
        fs::rename(&moved, moved.with_extension("old")).unwrap();
        let restore = menagerie().args(["restore", "--allow-fuzzy"]).args([&backup, &file]).output().unwrap();
        let output = String::from_utf8(restore.stderr).unwrap();
        assert!(restore.status.code() == Some(1) && output.contains(expected), "{output}");
    }
}
