//! Tests commands that must fail against a running standalone server.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::fs;

use menagerie_core::embedded::port;
use rustix::process::Signal;

use crate::program::{
    ServerProcess, assert_fails, cli, menagerie, menagerie_with, run_with_code, send_signal, stderr, stdout,
};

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
    let (_server, _log) = ServerProcess::start_serving(&[&file]);
    let address = format!("127.0.0.1:{port}");
    let output = stderr(&cli(&address).args(["reconfig", "-remove", "1"]).output().unwrap());
    assert!(output.contains("Unimplemented") && output.contains("this server is standalone"), "{output}");
    let expected =
        format!("  - {address} is a single server, not an ensemble: the service is down while it is replaced\n");
    for words in [vec!["--connect", &address], vec![file.to_str().unwrap()]] {
        let output = stdout(&run_with_code(menagerie().arg("migrate").args(words), 1));
        assert!(output.contains(&expected) && !output.contains("was found"), "{output}");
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
    let (server, _log) = ServerProcess::start_serving(&[&file]);
    fs::copy(data.join("version-2/snapshot.0"), &backup).unwrap();
    // A paused server keeps its locks and its port, but does not write to the directory that `restore` creates.
    send_signal(&server.0, Signal::STOP);
    for (moved, expected) in [(data.join("version-2"), "in use by a running server"), (data, "a server is listening")] {
        fs::rename(&moved, moved.with_extension("old")).unwrap();
        assert_fails(menagerie_with("restore --allow-fuzzy").args([&backup, &file]), 1, expected);
    }
}
