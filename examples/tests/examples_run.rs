//! Runs the examples of this crate and checks their output. `ecosystem` and `programs` have their own tests.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod child_process;

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use menagerie::shell::{PasswordLoginOptions, Shell, ShellOptions, ShellOutputDestination};
use menagerie_core::embedded::Server;

use child_process::{ChildProcess, TEST_TIMEOUT, server};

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

#[test]
fn short_examples_succeed() {
    for (example, expected_suffix) in SHORT_EXAMPLES {
        assert_succeeds(Command::new(example).env_remove("MENAGERIE_CONNECT"), expected_suffix);
    }
}

/// Each short example must succeed twice on one server, where the second run finds the znodes that the first run left.
#[tokio::test(flavor = "multi_thread")]
async fn short_examples_can_rerun_on_the_same_server() {
    let server = server().await;
    for (example, expected_suffix) in SHORT_EXAMPLES.into_iter().chain(SHORT_EXAMPLES) {
        assert_succeeds(Command::new(example).env("MENAGERIE_CONNECT", server.connect_string()), expected_suffix);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn processes_take_turns_with_the_distributed_lock() {
    let server = server().await;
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
    server.stop().await;
}

/// The session timeout of processes that the test kills. It is short because failover waits for session expiry, but
/// long enough for a slow machine.
const SHORT_SESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts a process that runs one role of the master-worker example.
fn start_role(hosts: &str, session_timeout: Duration, arguments: &[&str]) -> ChildProcess {
    let mut command = Command::new(env!("CARGO_BIN_EXE_master_worker"));
    let session_timeout = session_timeout.as_millis().to_string();
    ChildProcess::spawn(command.args(arguments).args(["--connect", hosts, "--session-timeout-ms", &session_timeout]))
}

/// Waits for the process to exit successfully.
fn wait_for_success(mut process: ChildProcess) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while Instant::now() < deadline {
        if let Some(status) = process.child.try_wait().unwrap() {
            assert!(status.success(), "{status}");
            return;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    panic!("the process did not exit");
}

#[tokio::test(flavor = "multi_thread")]
async fn separate_role_processes_survive_master_and_worker_kills() {
    let server = Server::builder().tick_time(Duration::from_millis(200)).max_session_timeout(TEST_TIMEOUT);
    let server = server.start().await.unwrap();
    let hosts = server.connect_string();
    let master = start_role(&hosts, SHORT_SESSION_TIMEOUT, &["master", "--name", "m1"]);
    master.wait_for_line("m1 is the master now");
    let standby = start_role(&hosts, TEST_TIMEOUT, &["master", "--name", "m2"]);
    let first_worker = start_role(&hosts, SHORT_SESSION_TIMEOUT, &["worker", "--name", "w1"]);
    first_worker.wait_for_line("w1 is registered");
    let submit = start_role(&hosts, TEST_TIMEOUT, &["submit", "3", "4", "5", "6", "7", "8"]);
    first_worker.wait_for_line("w1 finished");
    drop(master);
    drop(first_worker);
    let _worker = start_role(&hosts, TEST_TIMEOUT, &["worker", "--name", "w2"]);
    standby.wait_for_line("m2 is the master now");
    for squared in ["3² = 9", "4² = 16", "5² = 25", "6² = 36", "7² = 49", "8² = 64"] {
        submit.wait_for_line(squared);
    }
    wait_for_success(submit);
    let status =
        Command::new(env!("CARGO_BIN_EXE_master_worker")).args(["status", "--connect", &hosts]).output().unwrap();
    assert!(status.status.success() && status.stdout.is_empty(), "{status:?}");
    server.stop().await;
}

/// Runs the exact commands from the book's master-worker chapter, adding only the connection options.
#[tokio::test(flavor = "multi_thread")]
async fn master_worker_commands_in_the_book_work() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../book/src/recipes/master-worker.md");
    let page = std::fs::read_to_string(page).unwrap();
    let typed = |start: &str| page.lines().filter_map(|line| line.strip_prefix(start)).collect::<Vec<_>>();
    let server = Server::builder().max_session_timeout(TEST_TIMEOUT).start().await.unwrap();
    let hosts = server.connect_string();

    let mut members = Vec::new();
    for command in typed("cargo run -p menagerie-examples --bin master_worker -- ") {
        let words: Vec<_> = command.split(' ').collect();
        let process = start_role(&hosts, TEST_TIMEOUT, &words);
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
                wait_for_success(process);
            }
            _ => wait_for_success(process),
        }
    }
    assert_eq!(members.len(), 3, "two masters and a worker");

    let commands = typed("menagerie cli ");
    let [create, get] = commands[..] else { panic!("expected a create and a get: {commands:?}") };
    let created = run_shell_command(&hosts, create).await.unwrap();
    assert!(get.contains(created.trim().strip_prefix("Created ").unwrap()), "{created}{get}");
    let deadline = Instant::now() + TEST_TIMEOUT;
    while run_shell_command(&hosts, get).await.is_none_or(|status| !status.starts_with("done worker1 144")) {
        assert!(Instant::now() < deadline, "the task is not done");
        std::thread::sleep(Duration::from_millis(10));
    }
    drop(members);
    server.stop().await;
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
    let mut shell = Shell::open(options, std::sync::Arc::new(|_event| {}), ShellOutputDestination::Raw).unwrap();
    let mut out = Vec::new();
    let outcome = shell.run_line(command, &mut out).await;
    shell.close().await;
    outcome.ok().map(|_flow| String::from_utf8(out).unwrap())
}
