//! Runs the examples of this crate and checks their output. `ecosystem` and `programs` have their own tests.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use menagerie::shell::{PasswordLoginOptions, Shell, ShellOptions, ShellOutputMode};
use menagerie_core::embedded::Server;

#[test]
fn the_master_worker_cluster_gives_every_task_exactly_one_result() {
    let text =
        assert_succeeds(&mut Command::new(env!("CARGO_BIN_EXE_master_worker")), "every task has exactly one result\n");
    assert!(["KILL master", "KILL server", "KILL worker"].iter().all(|kill| text.contains(kill)), "{text}");
    assert!(text.contains(" finished task-") && !text.contains('\x1b'), "a pipe must get plain lines: {text}");
}

#[test]
fn the_distributed_lock_is_taken_and_released() {
    let text =
        assert_succeeds(Command::new(env!("CARGO_BIN_EXE_distributed_lock")).env_remove("MENAGERIE_CONNECT"), "");
    assert!(text.contains("finished its work") && text.contains("has released /lock"), "{text}");
}

/// The short examples, each with the expected end of its output.
const SHORT_EXAMPLES: [(&str, &str); 5] = [
    (env!("CARGO_BIN_EXE_configuration"), "; 3 workers saw it\n"),
    (env!("CARGO_BIN_EXE_discovery"), "every call was answered by a live instance\n"),
    (env!("CARGO_BIN_EXE_naming"), "20 orders, each with a unique name\n"),
    (env!("CARGO_BIN_EXE_barriers"), "3 workers completed 3 steps together\n"),
    (env!("CARGO_BIN_EXE_queues"), "-1 too\n"),
];

/// Runs an example, checks the end of its output, and returns the output. An example exits with success only if its own
/// checks pass.
fn assert_succeeds(command: &mut Command, expected_suffix: &str) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{command:?}: {text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.ends_with(expected_suffix), "{command:?}: {text}");
    text.into_owned()
}

/// Starts a server whose sessions outlast a stall of the machine.
async fn server() -> Server {
    Server::builder().min_session_timeout(DEMO_TIMEOUT).max_session_timeout(DEMO_TIMEOUT).start().await.unwrap()
}

#[test]
fn short_examples_succeed() {
    for (example, expected_suffix) in SHORT_EXAMPLES {
        assert_succeeds(Command::new(example).env_remove("MENAGERIE_CONNECT"), expected_suffix);
    }
}

/// Each short example must succeed twice on one server, where the second run finds the znodes that the first run left.
#[test]
fn short_examples_can_rerun_on_the_same_server() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let server = runtime.block_on(server());
    for (example, expected_suffix) in SHORT_EXAMPLES.into_iter().chain(SHORT_EXAMPLES) {
        assert_succeeds(Command::new(example).env("MENAGERIE_CONNECT", server.connect_string()), expected_suffix);
    }
    runtime.block_on(server.stop());
}

#[test]
fn processes_take_turns_with_the_distributed_lock() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let server = runtime.block_on(server());
    let processes: Vec<_> = (0..3)
        .map(|_| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_distributed_lock"));
            command.env("MENAGERIE_CONNECT", server.connect_string()).stdout(Stdio::piped()).spawn().unwrap()
        })
        .collect();
    let mut tokens = Vec::new();
    for process in processes {
        let output = process.wait_with_output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains("finished its work"), "{text}");
        let token = text.lines().next().and_then(|line| line.rsplit(' ').next()).unwrap();
        tokens.push(token.parse::<i64>().unwrap());
    }
    tokens.sort_unstable();
    tokens.dedup();
    assert_eq!(tokens.len(), 3, "fencing tokens must be unique");
    runtime.block_on(server.stop());
}

/// Upper bound for any step, generous enough for a slow machine.
const DEMO_TIMEOUT: Duration = Duration::from_mins(1);

/// The session timeout of processes that the test kills. It is short because failover waits for session expiry, but
/// long enough for a slow machine.
const SHORT_SESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// A process that runs one role of the master-worker example. It is killed on drop.
struct MasterWorkerProcess {
    child: Child,
    lines: Receiver<String>,
}

impl MasterWorkerProcess {
    fn start(hosts: &str, arguments: &[&str]) -> Self {
        MasterWorkerProcess::start_with(hosts, DEMO_TIMEOUT, arguments)
    }

    fn start_with(hosts: &str, session_timeout: Duration, arguments: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_master_worker"));
        let session_timeout = session_timeout.as_millis().to_string();
        command.args(arguments).args(["--connect", hosts, "--session-timeout-ms", &session_timeout]);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        let (sender, lines) = mpsc::channel();
        // The thread exits when the process ends or the receiver is dropped.
        std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        MasterWorkerProcess { child, lines }
    }

    /// Reads output until a line contains `text`. Panics if the process exits or stays silent for too long.
    fn wait_for_line(&mut self, text: &str) {
        loop {
            match self.lines.recv_timeout(DEMO_TIMEOUT) {
                Ok(line) if line.contains(text) => return,
                Ok(_) => {}
                Err(error) => panic!("the process never printed {text:?}: {error}"),
            }
        }
    }

    /// Waits for the process to exit successfully.
    fn wait_for_success(mut self) {
        let deadline = Instant::now() + DEMO_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(status) = self.child.try_wait().unwrap() {
                assert!(status.success(), "{status}");
                return;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        panic!("the process did not exit");
    }
}

impl Drop for MasterWorkerProcess {
    fn drop(&mut self) {
        // Both calls succeed even if the process has already exited.
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

#[test]
fn separate_role_processes_survive_master_and_worker_kills() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let server = Server::builder().tick_time(Duration::from_millis(200)).max_session_timeout(DEMO_TIMEOUT);
    let server = runtime.block_on(server.start()).unwrap();
    let hosts = server.connect_string();
    let mut master = MasterWorkerProcess::start_with(&hosts, SHORT_SESSION_TIMEOUT, &["master", "--name", "m1"]);
    master.wait_for_line("m1 is the master now");
    let mut standby = MasterWorkerProcess::start(&hosts, &["master", "--name", "m2"]);
    let mut first_worker = MasterWorkerProcess::start_with(&hosts, SHORT_SESSION_TIMEOUT, &["worker", "--name", "w1"]);
    first_worker.wait_for_line("w1 is registered");
    let mut submit = MasterWorkerProcess::start(&hosts, &["submit", "3", "4", "5", "6", "7", "8"]);
    first_worker.wait_for_line("w1 finished");
    drop(master);
    drop(first_worker);
    let _worker = MasterWorkerProcess::start(&hosts, &["worker", "--name", "w2"]);
    standby.wait_for_line("m2 is the master now");
    for squared in ["3² = 9", "4² = 16", "5² = 25", "6² = 36", "7² = 49", "8² = 64"] {
        submit.wait_for_line(squared);
    }
    submit.wait_for_success();
    let status =
        Command::new(env!("CARGO_BIN_EXE_master_worker")).args(["status", "--connect", &hosts]).output().unwrap();
    assert!(status.status.success() && status.stdout.is_empty(), "{status:?}");
    runtime.block_on(server.stop());
}

/// Runs the exact commands from the book's master-worker chapter, adding only the connection options.
#[test]
fn master_worker_commands_in_the_book_work() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../book/src/recipes/master-worker.md");
    let page = std::fs::read_to_string(page).unwrap();
    let typed = |start: &str| page.lines().filter_map(|line| line.strip_prefix(start)).collect::<Vec<_>>();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let server = runtime.block_on(Server::builder().max_session_timeout(DEMO_TIMEOUT).start()).unwrap();
    let hosts = server.connect_string();

    let mut members = Vec::new();
    for command in typed("cargo run -p menagerie-examples --bin master_worker -- ") {
        let words: Vec<_> = command.split(' ').collect();
        let mut process = MasterWorkerProcess::start(&hosts, &words);
        match words[..] {
            // The second master stays on standby, so there is no output to wait for.
            ["master", ..] if !members.is_empty() => members.push(process),
            ["master", "--name", name] => {
                process.wait_for_line(&format!("{name} is the master now"));
                members.push(process);
            }
            ["worker", "--name", name] => {
                process.wait_for_line(&format!("{name} is registered"));
                members.push(process);
            }
            ["submit", ..] => {
                for squared in ["7² = 49", "8² = 64", "9² = 81"] {
                    process.wait_for_line(squared);
                }
                process.wait_for_success();
            }
            _ => process.wait_for_success(),
        }
    }
    assert_eq!(members.len(), 3, "two masters and a worker");

    let commands = typed("menagerie cli ");
    let [create, get] = commands[..] else { panic!("expected a create and a get: {commands:?}") };
    let created = runtime.block_on(run_shell_command(&hosts, create)).unwrap();
    assert!(get.contains(created.trim().strip_prefix("Created ").unwrap()), "{created}{get}");
    let deadline = Instant::now() + DEMO_TIMEOUT;
    while runtime.block_on(run_shell_command(&hosts, get)).is_none_or(|status| !status.starts_with("done worker1 144"))
    {
        assert!(Instant::now() < deadline, "the task is not done");
        std::thread::sleep(Duration::from_millis(10));
    }
    drop(members);
    runtime.block_on(server.stop());
}

/// Runs a shell command and returns its output, or `None` if it fails.
async fn run_shell_command(hosts: &str, command: &str) -> Option<String> {
    let (server, timeout) = (hosts.to_owned(), 30_000);
    let options = ShellOptions {
        server,
        timeout,
        client_configuration: None,
        readonly: false,
        json: false,
        waitforconnection: true,
        login: PasswordLoginOptions::default(),
        jaas: None,
        command: Vec::new(),
    };
    let mut shell = Shell::open(options, std::sync::Arc::new(|_event| {}), ShellOutputMode::Raw).unwrap();
    let mut out = Vec::new();
    let outcome = shell.run_line(command, &mut out).await;
    shell.close().await;
    outcome.ok().map(|_flow| String::from_utf8(out).unwrap())
}
