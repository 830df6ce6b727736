//! Starts the `menagerie` program for tests, isolated from the caller's environment, and observes it.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Output};

use menagerie::shell::{PasswordLoginOptions, ShellOptions};
use rustix::process::{Pid, Signal, kill_process};

/// Environment variables that are removed before the program starts, because they affect its behavior or output.
const VARIABLES: [&str; 8] = [
    "COLUMNS",
    "MENAGERIE_AUTH",
    "MENAGERIE_CONNECT",
    "MENAGERIE_HISTORY",
    "MENAGERIE_LOG",
    "NO_COLOR",
    "XDG_STATE_HOME",
    "ZOO_CONF_DIR",
];

/// Returns a `Command` for the program, without arguments.
pub(crate) fn menagerie() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_menagerie"));
    for variable in VARIABLES {
        command.env_remove(variable);
    }
    command.env("TZ", "UTC");
    command
}

/// Returns a `Command` for a shell that connects to `server`.
pub(crate) fn cli(server: &str) -> Command {
    let mut command = menagerie();
    command.args(["cli", "--server", server]);
    command
}

/// Runs `command`, asserts that it succeeds, and returns its output.
#[track_caller]
pub(crate) fn run_ok(command: &mut Command) -> Output {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

pub(crate) fn send_signal(child: &Child, signal: Signal) {
    kill_process(Pid::from_child(child), signal).unwrap();
}

/// Takes the child's standard error, which must be piped, and returns its lines.
pub(crate) fn stderr_lines(child: &mut Child) -> impl Iterator<Item = String> + use<> {
    BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap)
}

/// Returns the lines of `log` up to and including the first one that contains `needle`. Panics if there is none.
pub(crate) fn read_until(log: &mut impl Iterator<Item = String>, needle: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    while !lines.last().is_some_and(|line| line.contains(needle)) {
        lines.push(log.next().unwrap_or_else(|| panic!("exited before logging `{needle}`: {lines:?}")));
    }
    lines
}

/// Returns the options for a shell that runs inside the test process and connects to `server`.
pub(crate) fn shell_options(server: String) -> ShellOptions {
    ShellOptions {
        server,
        timeout: 30_000,
        readonly: false,
        waitforconnection: false,
        login: PasswordLoginOptions::default(),
        jaas: None,
        client_configuration: None,
        json: false,
        command: Vec::new(),
    }
}
