//! Tests signal handling in `menagerie server`, `menagerie backup`, `menagerie restore` and `menagerie top`.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use menagerie_core::embedded::port;
use rustix::process::Signal;

use crate::program::{
    ServerProcess, full_socket, menagerie, menagerie_with, read_until, run_ok, send_signal, write_config,
};

/// Regression test: the server ignored SIGTERM during startup. As PID 1 in a container, it ran until it was killed.
#[test]
fn sigterm_aborts_startup() {
    let home = tempfile::tempdir().unwrap();
    // Occupy the election port, so that the server retries the bind forever.
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let election = taken.local_addr().unwrap().port();
    let quorum = port::free().unwrap();
    let own = format!("server.1=127.0.0.1:{quorum}:{election};127.0.0.1:0");
    let settings = format!("initLimit=10\nsyncLimit=5\nstandaloneEnabled=false\nelectionPortBindRetry=0\n{own}\n");
    let file = write_config(home.path(), &settings);
    std::fs::write(home.path().join("myid"), "1").unwrap();
    let (mut server, mut log) = ServerProcess::start(&[&file]);
    read_until(&mut log, "cannot bind the election or quorum port");
    send_signal(&server.0, Signal::TERM);
    let rest: Vec<_> = log.collect();
    assert_eq!(server.exit_code(), Some(0), "{rest:?}");
    assert!(rest.iter().any(|line| line.contains("stopped during startup")), "{rest:?}");
}

/// Regression test: `timeout` signals both the process and its process group. The server treated the second signal as a
/// request for immediate exit and returned a failure code.
#[test]
fn two_simultaneous_signals_cause_one_graceful_shutdown() {
    for _ in 0..5 {
        let home = tempfile::tempdir().unwrap();
        let (mut server, log) = ServerProcess::start_serving(&[Path::new("0"), home.path()]);
        let began = Instant::now();
        // Pause the server, so that it cannot exit between the signals. Pending signals of one kind would be merged.
        for signal in [Signal::STOP, Signal::TERM, Signal::INT, Signal::CONT] {
            send_signal(&server.0, signal);
        }
        let rest: Vec<_> = log.collect();
        if server.exit_code() == Some(0) {
            return;
        }
        // If a stall separated the signals by the server's debounce interval, a forced exit is correct.
        let is_forced = rest.iter().any(|line| line.contains("second signal received"));
        assert!(is_forced && began.elapsed() >= Duration::from_millis(200), "{rest:?}");
    }
    panic!("the signals never counted as one");
}

#[test]
fn later_second_signal_ends_a_blocked_shutdown() {
    let home = tempfile::tempdir().unwrap();
    let (mut server, mut log) = ServerProcess::start_serving(&[Path::new("0"), home.path()]);
    // A graceful shutdown replaces a missing snapshot. Opening its temporary file blocks if that file is a FIFO.
    let data = home.path().join("version-2");
    run_ok(Command::new("mkfifo").arg(data.join("tmp.snapshot.0")));
    std::fs::remove_file(data.join("snapshot.0")).unwrap();
    send_signal(&server.0, Signal::TERM);
    read_until(&mut log, "shutting down");
    // Repeat the signal, because the server ignores it during the debounce interval.
    let has_exited = (0..600).any(|_| {
        send_signal(&server.0, Signal::TERM);
        sleep(Duration::from_millis(100));
        server.0.try_wait().unwrap().is_some()
    });
    server.0.kill().unwrap();
    let rest: Vec<_> = log.collect();
    assert_eq!((has_exited, server.exit_code()), (true, Some(1)), "{rest:?}");
    assert!(rest.iter().any(|line| line.contains("second signal received")), "{rest:?}");
}

/// Regression test: SIGHUP killed the server, and systemd counted that as a clean exit and did not restart it.
#[test]
fn sighup_is_logged_and_ignored() {
    let home = tempfile::tempdir().unwrap();
    let (mut server, mut log) = ServerProcess::start_serving(&[Path::new("0"), home.path()]);
    for _ in 0..2 {
        send_signal(&server.0, Signal::HUP);
        read_until(&mut log, "ignoring SIGHUP");
    }
    send_signal(&server.0, Signal::TERM);
    let rest: Vec<_> = log.collect();
    assert_eq!(server.exit_code(), Some(0), "{rest:?}");
}

/// Regression test: if a signal ended `top --json` before it had printed its document, the exit code was 0.
#[test]
fn interrupted_top_fails_unless_it_runs_until_interrupted() {
    for (args, code) in [("--json", 1), ("--json --follow", 0)] {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = silent.local_addr().unwrap().to_string();
        let mut command = menagerie_with(&format!("top --timeout 600000 --server {server} {args}"));
        let top = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // `top` sends `srvr` only after it has installed its signal handlers.
        let (mut connections, mut word) = (Vec::new(), [0; 4]);
        while word != *b"srvr" {
            let (mut connection, _) = silent.accept().unwrap();
            connection.read_exact(&mut word).unwrap();
            connections.push(connection);
        }
        send_signal(&top, Signal::TERM);
        let output = top.wait_with_output().unwrap();
        drop(connections);
        assert_eq!(output.status.code(), Some(code), "{args}: {output:?}");
    }
}

/// Regression test: a blocked write also blocked the task that handles signals.
#[test]
fn top_stops_while_its_output_is_blocked() {
    let (out, _unread) = full_socket();
    let args = ["top", "--json", "--follow", "--server", "127.0.0.1:1"];
    let mut top = menagerie().args(args).stdout(out).spawn().unwrap();
    // Allow time for the first write. If the signal arrives earlier, the process exits too.
    sleep(Duration::from_secs(1));
    send_signal(&top, Signal::TERM);
    let has_exited = (0..600).any(|_| {
        sleep(Duration::from_millis(100));
        top.try_wait().unwrap().is_some()
    });
    top.kill().unwrap();
    top.wait().unwrap();
    assert!(has_exited);
}

/// Regression test: SIGHUP killed `backup`, which left its temporary file behind.
#[test]
fn sighup_leaves_no_temporary_backup_file() {
    let (home, silent) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let url = format!("http://{}", silent.local_addr().unwrap());
    let mut backup =
        menagerie_with("backup --server").arg(url).arg(home.path().join("b")).stderr(Stdio::null()).spawn().unwrap();
    let connection = silent.accept().unwrap();
    send_signal(&backup, Signal::HUP);
    drop(connection);
    assert_eq!(backup.wait().unwrap().code(), Some(1));
    assert_eq!(home.path().read_dir().unwrap().count(), 0);
}

/// Regression test: `restore` ignored signals while it asked the members to delete the staged backup, which took 20
/// seconds for each member that did not respond.
#[test]
fn signal_ends_the_cleanup_of_a_failed_restore() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let urls = format!("http://{0},http://{0}", silent.local_addr().unwrap());
    let (home, mut command) = (crate::offline_files::prepare(), menagerie());
    command.args(["restore", "--allow-fuzzy", "--server", &urls]).arg(home.path().join("whole/snapshot.0"));
    let mut restore = command.stderr(Stdio::null()).spawn().unwrap();
    for id in [1, 2] {
        let members = "server.1=a:1:2\nserver.2=b:1:2";
        let status = serde_json::json!({
            "error": null, "server_id": id, "members": members, "epoch": 0, "zxid": 0, "serving": true,
        });
        let (mut connection, status) = (silent.accept().unwrap().0, status.to_string());
        BufReader::new(&connection).lines().find(|line| line.as_ref().unwrap().is_empty());
        write!(connection, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{status}", status.len()).unwrap();
    }
    // Fail the first upload, and leave the first `abort` step unanswered.
    drop(silent.accept().unwrap());
    let _abort = silent.accept().unwrap();
    send_signal(&restore, Signal::INT);
    assert_eq!(restore.wait().unwrap().code(), Some(1));
    silent.set_nonblocking(true).unwrap();
    assert!(silent.accept().is_err(), "the cleanup continued with the second member");
}
