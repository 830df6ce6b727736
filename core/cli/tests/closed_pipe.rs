//! Tests the exit code when the reader of standard output has closed the pipe, as `head` does, or a write fails.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use menagerie_core::client::Client;
use menagerie_core::embedded::Server;
use menagerie_core::wire::CreateMode;

use crate::offline_files;
use crate::program::{assert_fails, cli, menagerie_with};

/// Runs the program in `directory`, with a standard output that has no reader.
fn exit_code(directory: &Path, args: &str) -> Option<i32> {
    menagerie_with(args).current_dir(directory).stdout(closed_pipe()).status().unwrap().code()
}

/// Returns a pipe that has no reader.
fn closed_pipe() -> std::io::PipeWriter {
    std::io::pipe().unwrap().1
}

/// Regression test: a closed pipe gave exit code 0, although files were damaged or different, or nothing was truncated.
#[test]
fn closed_pipe_does_not_change_the_result_of_an_offline_tool() {
    let home = offline_files::prepare();
    for (args, code) in [
        ("log verify flipped", 1),
        ("snapshot verify snapshot/snapshot.26", 1),
        ("snapshot compare whole/snapshot.26 whole/snapshot.4b", 1),
        ("log verify whole", 0),
        ("log dump whole", 0),
        ("log truncate --to 0x30 --no-backup whole", 0),
    ] {
        assert_eq!(exit_code(home.path(), args), Some(code), "{args}");
    }
    assert!(!home.path().join("whole/log.4d").exists());
}

/// Regression test: a closed pipe gave exit code 0, although the subtrees differed or the import had conflicts.
#[tokio::test(flavor = "multi_thread")]
async fn closed_pipe_does_not_change_the_result_of_diff_or_import() {
    let (server, home) = (Server::start().await.unwrap(), tempfile::tempdir().unwrap());
    let client = Client::connect(server.connect_string()).await.unwrap();
    for (path, data) in [("/a", "one"), ("/b", "two")] {
        client.create(path, data, CreateMode::Persistent).await.unwrap();
    }
    for (command, code) in [("diff /a /b", 1), ("export /a a.jsonl", 0), ("import a.jsonl /b", 1), ("ls /", 0)] {
        let args = format!("cli --server {} {command}", server.connect_string());
        assert_eq!(exit_code(home.path(), &args), Some(code), "{command}");
    }
}

/// Regression test: a closed pipe gave exit code 0, although the rest of the script was skipped.
#[tokio::test(flavor = "multi_thread")]
async fn script_fails_if_a_closed_pipe_skips_commands() {
    let server = Server::start().await.unwrap();
    // The data exceeds the pipe's buffer, so the write fails even if another test's child briefly inherits the reader.
    let client = Client::connect(server.connect_string()).await.unwrap();
    client.create("/large", vec![b'x'; 200_000], CreateMode::Persistent).await.unwrap();
    for (script, code) in [("get /large\ncreate /a\n", 1), ("get /large\n", 0), ("get /large\n\nquit\n", 0)] {
        let mut child = cli(&server.connect_string()).stdin(Stdio::piped()).stdout(closed_pipe()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(script.as_bytes()).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(code), "{script:?}");
    }
}

/// Regression test: these commands ignored every write error, so `status --json` to a full disk exited with 0.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::disallowed_methods, reason = "the test opens a device")]
async fn report_that_cannot_be_written_is_an_error() {
    let server = Server::start().await.unwrap();
    let with_server = |command: &str| format!("{command} --server {}", server.connect_string());
    // The exit code of `health` depends only on the servers.
    for (command, code) in [("status --json", 1), ("migrate --json", 1), ("bench --sessions 1", 2), ("health", 0)] {
        let full = std::fs::File::create("/dev/full").unwrap();
        assert_fails(menagerie_with(&with_server(command)).stdout(full), code, "cannot write the output");
    }
    assert_eq!(exit_code(Path::new("."), &with_server("status")), Some(0), "a closed pipe is not an error");
}
