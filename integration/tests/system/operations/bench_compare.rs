//! Tests `harness compare` with servers that it starts and with a server that is already running. Checks the
//! reported numbers and the cleanup.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use clap::Args;
use menagerie_core::embedded::Server;
use menagerie_integration::bench::compare::BenchCompareOptions;
use menagerie_integration::harness::{four_letter, process, wait};
use serde_json::Value;
use tempfile::TempDir;

const HARNESS: &str = env!("CARGO_BIN_EXE_harness");
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);
const MENAGERIE: &str = env!("CARGO_BIN_EXE_menagerie-under-test");

/// Returns the command template that starts a Menagerie server.
fn menagerie_command() -> String {
    format!("{MENAGERIE} server {{port}} {{data}}")
}

fn compare(a: &str, b: &str, directory: &TempDir) -> Command {
    let mut command = Command::new(HARNESS);
    command.args(["compare", "--a", a, "--b", b, "--rounds", "2", "--dir"]).arg(directory.path());
    command
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory).unwrap().next().is_none()
}

/// Runs `command`, which must succeed, and parses its output as JSON.
fn run_json(command: &mut Command) -> Value {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Runs `command`, which must exit with `code` and print each of `messages` to its standard error.
fn assert_fails(command: &mut Command, code: i32, messages: &[&str]) {
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(messages.iter().all(|message| String::from_utf8_lossy(&output.stderr).contains(message)), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_started_and_a_running_server_are_compared() {
    let (running, directory) = (Server::start().await.unwrap(), TempDir::new().unwrap());
    // Both workloads have a fixed number of operations. A timed one has no metrics if a stall covers its measurement.
    let workloads = ["--json", "--", "--connections 1", "--sessions 3", "--znodes", "70"];
    let mut command = compare(&menagerie_command(), &running.connect_string(), &directory);
    let table = run_json(command.args(["--c", &menagerie_command()]).args(workloads));
    let [sessions, fill] = [0, 1].map(|workload| table["workloads"][workload]["metrics"].as_array().unwrap());
    let names: Vec<&str> = sessions.iter().map(|row| row["metric"].as_str().unwrap()).collect();
    // Process metrics (memory, CPU time) are omitted, because `compare` did not start server `b` and knows only its
    // address.
    assert_eq!(names, ["ops_per_second", "latency_p50_ms", "latency_p99_ms"]);
    assert_eq!(fill.iter().map(|row| &row["metric"]).collect::<Vec<_>>(), ["ops_per_second"]);
    for row in sessions.iter().chain(fill) {
        let [a, b, c] = ["a", "b", "c"].map(|side| row[side].as_array().unwrap());
        assert_eq!((a.len(), b.len(), c.len()), (2, 2, 2), "{row}");
        let ratios = [0, 1].map(|round| b[round].as_f64().unwrap() / a[round].as_f64().unwrap());
        assert!((row["min_ratio"].as_f64().unwrap() - ratios[0].min(ratios[1])).abs() < 1e-6, "{row}");
    }
    assert!(is_empty(directory.path()), "data directories were left behind");
}

/// With `--members 3`, `harness compare` starts an ensemble for each side, measures its restart time, and removes its
/// data directories.
#[test]
fn ensembles_are_started_and_restarted() {
    let directory = TempDir::new().unwrap();
    let ensemble = format!("{MENAGERIE} server {{config}}");
    let workloads = ["--members", "3", "--json", "--", "--connections 6 --znodes 300"];
    let table = run_json(compare(&ensemble, &ensemble, &directory).args(workloads));
    let metrics = table["workloads"][0]["metrics"].as_array().unwrap();
    assert!(metrics.iter().any(|row| row["metric"] == "restart_seconds"), "{table}");
    assert!(is_empty(directory.path()), "data directories were left behind");
    let mut command = compare(&menagerie_command(), &ensemble, &directory);
    command.args(["--members", "3", "--", "get"]);
    assert_fails(&mut command, 2, &["--a: a command for 3 members must contain {config}"]);
}

/// With `--kill-leader`, `harness compare` reports the failover pause, and requests lost in the failover do not fail
/// the measurement. The option is rejected for a standalone or already running server.
#[test]
fn kill_leader_measures_the_failover_pause() {
    let directory = TempDir::new().unwrap();
    let ensemble = format!("{MENAGERIE} server {{config}}");
    let workload =
        ["--rounds", "1", "--members", "3", "--json", "--", "set --connections 3 --depth 1 --kill-leader --seconds 6"];
    let mut command = Command::new(HARNESS);
    command.args(["compare", "--a", &ensemble, "--b", &ensemble, "--dir"]).arg(directory.path()).args(workload);
    let table = run_json(&mut command);
    let metrics = table["workloads"][0]["metrics"].as_array().unwrap();
    assert!(metrics.iter().any(|row| row["metric"] == "failover_pause_ms"), "{table}");
    let mut command = compare(&menagerie_command(), &menagerie_command(), &directory);
    assert_fails(command.args(["--", "set --kill-leader --seconds 1"]), 2, &["no member is the leader"]);
    // `compare` cannot kill a server that it did not start, and would misreport any pause as a failover.
    let mut command = compare("127.0.0.1:1", &menagerie_command(), &directory);
    assert_fails(command.args(["--", "set --kill-leader"]), 2, &["--kill-leader: 127.0.0.1:1 is already running"]);
}

#[test]
fn znodes_mode_measures_restart_time() {
    let directory = TempDir::new().unwrap();
    let output =
        compare(&menagerie_command(), &menagerie_command(), &directory).args(["--", "--znodes 5000"]).output().unwrap();
    let text = String::from_utf8(output.stdout.clone()).unwrap();
    assert!(output.status.success(), "{output:?}");
    for metric in ["ops per second", "server bytes per znode", "restart seconds"] {
        assert!(text.contains(metric), "{text}");
    }
    assert!(is_empty(directory.path()), "data directories were left behind");
}

/// Interrupting `harness compare` must also end the child processes of the server command.
#[test]
fn interrupt_also_stops_the_server() {
    interrupt("get --keys 3 --seconds 3600", |_| true);
}

/// Regression test: with `--kill-leader`, an interrupt of `harness compare` took effect only when it was time to kill
/// the leader.
#[test]
fn interrupt_does_not_wait_for_the_leader_kill() {
    interrupt("get --keys 300 --seconds 3600 --kill-leader", has_keys);
}

/// Returns whether the benchmark has started to create its keys.
fn has_keys(port: &str) -> bool {
    let srvr = four_letter::send(port.parse().unwrap(), "srvr").unwrap_or_default();
    four_letter::SrvrStatus::parse(&srvr).is_some_and(|status| status.znodes > 100)
}

/// Runs `harness compare` with `workload`, and sends it SIGTERM once `is_ready` returns true for the server's port.
/// Checks that the server exits and that its data directories are removed.
fn interrupt(workload: &str, is_ready: fn(&str) -> bool) {
    let (directory, pid_dir) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let pid_file = pid_dir.path().join("pid");
    let wrapped = format!(
        "sh -c '{} & echo $! {{port}} > {pid_file}.new; mv {pid_file}.new {pid_file}; wait'",
        menagerie_command(),
        pid_file = pid_file.display()
    );
    let mut command = compare(&wrapped, &wrapped, &directory);
    let bench = command.args(["--", workload]).stderr(Stdio::piped()).spawn().unwrap();
    assert!(wait::until(WAIT_TIMEOUT, || pid_file.exists()));
    let pid_and_port = fs::read_to_string(&pid_file).unwrap();
    let (server, port) = pid_and_port.trim().split_once(' ').unwrap();
    let process = Path::new("/proc").join(server);
    assert!(process.exists());
    assert!(wait::until(WAIT_TIMEOUT, || is_ready(port)));
    process::signal(bench.id(), "TERM").unwrap();
    let output = bench.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(130), "{output:?}");
    let has_exited = || fs::read_to_string(process.join("stat")).map_or(true, |stat| stat.contains(") Z "));
    assert!(wait::until(WAIT_TIMEOUT, has_exited));
    assert!(is_empty(directory.path()), "data directories were left behind");
}

#[test]
fn failed_server_start_reports_the_cause() {
    let directory = TempDir::new().unwrap();
    let broken = "sh -c 'echo no room here; exit 7' {port} {data}";
    let mut command = compare(broken, &menagerie_command(), &directory);
    assert_fails(command.args(["--", "get"]), 3, &["no room here", "exit status: 7"]);
    let mut command = compare("menagerie server", &menagerie_command(), &directory);
    assert_fails(command.args(["--", "get"]), 2, &["--a: a command must contain {port} and {data}"]);
}

#[test]
fn every_documented_compare_command_parses() {
    // `sh` splits each command into words, and this stub prints one word per line.
    let stub = r#"harness() { printf '%s\n' "$@"; }; "#;
    let page = include_str!("../../../../book/src/reference/bench.md");
    let blocks = page.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    let commands: Vec<&str> = blocks.filter(|block| block.starts_with("harness compare")).collect();
    assert!(commands.len() >= 3, "{commands:?}");
    for command in commands {
        let output = Command::new("sh").args(["-c", &format!("{stub}{command}")]).output().unwrap();
        let parser = BenchCompareOptions::augment_args(clap::Command::new("compare"));
        parser.try_get_matches_from(String::from_utf8(output.stdout).unwrap().lines()).unwrap();
    }
}
