//! Starts the `menagerie` program for tests, isolated from the caller's environment, and observes it.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use menagerie::shell::{PasswordLoginOptions, Shell, ShellOptions};
use rustix::process::{Pid, Signal, kill_process};

/// A local address with no listener.
pub(crate) const CLOSED_ADDRESS: &str = "127.0.0.1:1";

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

/// Returns a `Command` for the program with `args`, which are separated by spaces.
pub(crate) fn menagerie_with(args: &str) -> Command {
    let mut command = menagerie();
    command.args(args.split(' '));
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
    run_with_code(command, 0)
}

/// Runs `command`, asserts that it exits with `code`, and returns its output.
#[track_caller]
pub(crate) fn run_with_code(command: &mut Command, code: i32) -> Output {
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{command:?}: {output:?}");
    output
}

/// Runs `command`, and asserts that it exits with `code` and that its standard error contains `message`.
#[track_caller]
pub(crate) fn assert_fails(command: &mut Command, code: i32, message: &str) -> Output {
    let output = run_with_code(command, code);
    assert!(stderr(&output).contains(message), "{command:?}: {output:?}");
    output
}

/// Runs `command` with `input` as its standard input.
pub(crate) fn run_with_input(command: &mut Command, input: &[u8]) -> Output {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    write_input(&mut child, input);
    child.wait_with_output().unwrap()
}

/// Writes `input` to the child's standard input, which must be piped, and closes it.
pub(crate) fn write_input(child: &mut Child, input: &[u8]) {
    match child.stdin.take().unwrap().write_all(input) {
        // The program exited without reading its input. The caller's assertions decide whether that is correct.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
        written => written.unwrap(),
    }
}

/// Writes `zoo.cfg` for a server whose `dataDir` is `home`, and returns its path.
pub(crate) fn write_config(home: &Path, settings: &str) -> PathBuf {
    let file = home.join("zoo.cfg");
    std::fs::write(&file, format!("dataDir={}\n{settings}", home.display())).unwrap();
    file
}

/// A `menagerie server` process that is killed on drop.
pub(crate) struct ServerProcess(pub(crate) Child);

impl ServerProcess {
    /// Starts `menagerie server` with `args`. Returns the process and the lines of its log.
    pub(crate) fn start(args: &[&Path]) -> (Self, impl Iterator<Item = String> + use<>) {
        let mut child = menagerie().arg("server").args(args).stderr(Stdio::piped()).spawn().unwrap();
        let log = stderr_lines(&mut child);
        (Self(child), log)
    }

    /// Like [`Self::start`], but also waits until the server, which must be standalone, serves clients.
    pub(crate) fn start_serving(args: &[&Path]) -> (Self, impl Iterator<Item = String> + use<>) {
        let (server, mut log) = Self::start(args);
        read_until(&mut log, "serving clients");
        (server, log)
    }

    /// Waits for the process to exit, and returns its exit code.
    pub(crate) fn exit_code(&mut self) -> Option<i32> {
        self.0.wait().unwrap().code()
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns a socket that blocks every write, and its peer, which must stay open.
pub(crate) fn full_socket() -> (OwnedFd, UnixStream) {
    let (mut socket, unread) = UnixStream::pair().unwrap();
    socket.set_nonblocking(true).unwrap();
    while socket.write_all(b"\n").is_ok() {}
    socket.set_nonblocking(false).unwrap();
    (socket.into(), unread)
}

pub(crate) fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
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

/// Runs `line` in a shell inside the test process, and returns its output or its error message.
pub(crate) async fn output_of(shell: &mut Shell, line: &str) -> String {
    let mut out = Vec::new();
    let result = shell.run_line(line, &mut out).await;
    result.map_or_else(|error| error.to_string(), |_| String::from_utf8(out).unwrap())
}
