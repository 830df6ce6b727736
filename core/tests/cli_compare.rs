//! `menagerie bench compare` with servers that it starts itself and with one that runs: its figures, and that it leaves nothing behind.
#![cfg(all(feature = "server", feature = "cli"))]
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use menagerie_core::embedded::Server;
use serde_json::Value;
use tempfile::TempDir;

use crate::program::menagerie;

/// A command that starts a server of ours.
fn ours() -> String {
    format!("{} server {{port}} {{data}}", env!("CARGO_BIN_EXE_menagerie"))
}

fn compare(a: &str, b: &str, directory: &TempDir) -> Command {
    let mut command = menagerie();
    command.args(["bench", "compare", "--a", a, "--b", b, "--rounds", "2", "--dir"]).arg(directory.path());
    command
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory).unwrap().next().is_none()
}

/// Waits for it, for longer than it takes on a slow machine.
fn until(is_so: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_so() {
        assert!(began.elapsed() < Duration::from_mins(1));
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn error(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_started_and_a_running_server_are_compared() {
    let (running, directory) = (Server::start().await.unwrap(), TempDir::new().unwrap());
    let loads = ["--json", "--", "--connections 1", "set --depth 1 --keys 3 --seconds 1 --warmup 0", "--znodes", "70"];
    let output =
        compare(&ours(), &running.connect_string(), &directory).args(["--c", &ours()]).args(loads).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let table: Value = serde_json::from_slice(&output.stdout).unwrap();
    let [set, fill] = [0, 1].map(|load| table["loads"][load]["figures"].as_array().unwrap());
    let names: Vec<&str> = set.iter().map(|row| row["figure"].as_str().unwrap()).collect();
    // What only a process can tell is not compared with a server of which only the address is known.
    assert_eq!(names, ["ops_per_second", "latency_p50_ms", "latency_p99_ms"]);
    assert_eq!(fill.iter().map(|row| &row["figure"]).collect::<Vec<_>>(), ["ops_per_second"]);
    for row in set.iter().chain(fill) {
        let [a, b, c] = ["a", "b", "c"].map(|side| row[side].as_array().unwrap());
        assert_eq!((a.len(), b.len(), c.len()), (2, 2, 2), "{row}");
        let ratios = [0, 1].map(|round| b[round].as_f64().unwrap() / a[round].as_f64().unwrap());
        assert!((row["least_ratio"].as_f64().unwrap() - ratios[0].min(ratios[1])).abs() < 1e-6, "{row}");
    }
    assert!(is_empty(directory.path()), "data were left behind");
}

/// Clients are at all members, and the memory and CPU time are those of all.
#[test]
fn ensembles_are_started_and_started_again() {
    let directory = TempDir::new().unwrap();
    let ensemble = format!("{} server {{config}}", env!("CARGO_BIN_EXE_menagerie"));
    let loads = ["--members", "3", "--json", "--", "--connections 6 --znodes 300"];
    let output = compare(&ensemble, &ensemble, &directory).args(loads).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let table: Value = serde_json::from_slice(&output.stdout).unwrap();
    let figures = table["loads"][0]["figures"].as_array().unwrap();
    assert!(figures.iter().any(|row| row["figure"] == "start_after_kill_seconds"), "{table}");
    assert!(is_empty(directory.path()), "data were left behind");
    let output = compare(&ours(), &ensemble, &directory).args(["--members", "3", "--", "get"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(error(&output).contains("--a: a command for 3 members has {config}"), "{output:?}");
}

/// The members that are left go on, and the lost requests are no failure of the measurement.
#[test]
fn an_ensemble_loses_its_leader() {
    let directory = TempDir::new().unwrap();
    let ensemble = format!("{} server {{config}}", env!("CARGO_BIN_EXE_menagerie"));
    let load =
        ["--rounds", "1", "--members", "3", "--json", "--", "set --connections 3 --depth 1 --kill-leader --seconds 6"];
    let mut command = menagerie();
    command.args(["bench", "compare", "--a", &ensemble, "--b", &ensemble, "--dir"]).arg(directory.path()).args(load);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let table: Value = serde_json::from_slice(&output.stdout).unwrap();
    let figures = table["loads"][0]["figures"].as_array().unwrap();
    assert!(figures.iter().any(|row| row["figure"] == "pause_without_leader_ms"), "{table}");
    let output = compare(&ours(), &ours(), &directory).args(["--", "set --kill-leader --seconds 1"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(error(&output).contains("no member says that it leads"), "{output:?}");
    // Nobody would kill it there, and any pause would be told as that of a failover.
    let output = compare("127.0.0.1:1", &ours(), &directory).args(["--", "set --kill-leader"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(error(&output).contains("--kill-leader: 127.0.0.1:1 runs already"), "{output:?}");
    let output = menagerie().args(["bench", "set", "--kill-leader"]).output().unwrap();
    assert!(error(&output).contains("--kill-leader is for `bench compare`"), "{output:?}");
}

#[test]
fn a_server_of_many_znodes_is_killed_and_started_again() {
    let directory = TempDir::new().unwrap();
    let output = compare(&ours(), &ours(), &directory).args(["--", "--znodes 5000"]).output().unwrap();
    let text = String::from_utf8(output.stdout.clone()).unwrap();
    assert!(output.status.success(), "{output:?}");
    for figure in ["ops per second", "server bytes per znode", "start after kill seconds"] {
        assert!(text.contains(figure), "{text}");
    }
    assert!(is_empty(directory.path()), "data were left behind");
}

/// Also what the command has started itself.
#[test]
fn an_interrupt_ends_the_server_too() {
    interrupt("get --keys 3 --seconds 3600", |_| true);
}

/// The end came only when the leader was to be killed.
#[test]
fn an_interrupt_does_not_wait_for_the_death_of_the_leader() {
    interrupt("get --keys 300 --seconds 3600 --kill-leader", has_keys);
}

/// Whether the measurement has begun to make its keys.
fn has_keys(port: &str) -> bool {
    let Ok(mut stream) = TcpStream::connect(format!("127.0.0.1:{port}")) else { return false };
    let mut answer = String::new();
    let is_answered = stream.write_all(b"srvr").is_ok() && stream.read_to_string(&mut answer).is_ok();
    let count = answer.lines().find_map(|line| line.strip_prefix("Node count: "));
    is_answered && count.is_some_and(|count| count.parse::<u32>().unwrap() > 100)
}

/// Interrupts this load once the server at the port is so far.
fn interrupt(load: &str, is_so_far: fn(&str) -> bool) {
    let (directory, notes) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let note = notes.path().join("pid");
    let wrapped = format!(
        "sh -c '{} & echo $! {{port}} > {note}.new; mv {note}.new {note}; wait'",
        ours(),
        note = note.display()
    );
    let mut command = compare(&wrapped, &wrapped, &directory);
    let bench = command.args(["--", load]).stderr(Stdio::piped()).spawn().unwrap();
    until(|| note.exists());
    let noted = fs::read_to_string(&note).unwrap();
    let (server, port) = noted.trim().split_once(' ').unwrap();
    let process = Path::new("/proc").join(server);
    assert!(process.exists());
    until(|| is_so_far(port));
    assert!(Command::new("sh").args(["-c", &format!("kill -TERM {}", bench.id())]).status().unwrap().success());
    let output = bench.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130), "{output:?}");
    let is_over = || fs::read_to_string(process.join("stat")).map_or(true, |stat| stat.contains(") Z "));
    until(is_over);
    assert!(is_empty(directory.path()), "data were left behind");
}

#[test]
fn a_server_that_does_not_start_says_why() {
    let directory = TempDir::new().unwrap();
    let broken = "sh -c 'echo no room here; exit 7' {port} {data}";
    let output = compare(broken, &ours(), &directory).args(["--", "get"]).output().unwrap();
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert!(error(&output).contains("no room here") && error(&output).contains("exit status: 7"), "{output:?}");
    let output = compare("menagerie server", &ours(), &directory).args(["--", "get"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(error(&output).contains("--a: a command has {port} and {data}"), "{output:?}");
}
