//! Runs each example program as several processes that share a server, and checks that the programs stay short.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../../tests/child_process/mod.rs"]
mod child_process;

use std::process::{Command, ExitStatus};
use std::sync::mpsc;
use std::time::Duration;

use menagerie_core::client::{Client, Error};
use menagerie_core::embedded::Server;
use menagerie_recipes::SharedValue;
use menagerie_recipes::queue::{Queue, QueueLayout};

use child_process::{ChildProcess, TEST_TIMEOUT, server};

const MAX_LINES: usize = 80;

/// Starts `program` as a client of `hosts`.
fn start(program: &str, hosts: &str, arguments: &[&str]) -> ChildProcess {
    ChildProcess::spawn(Command::new(program).args(arguments).env("MENAGERIE_CONNECT", hosts))
}

/// Waits for the process to exit without printing another line.
fn wait_for_exit(process: &mut ChildProcess) -> ExitStatus {
    assert_eq!(process.lines.recv_timeout(TEST_TIMEOUT), Err(mpsc::RecvTimeoutError::Disconnected));
    process.child.wait().unwrap()
}

/// Deletes the ephemeral znodes under `/orders` of the session that owns `path`, as its expiry would.
async fn delete_ephemerals_of_owner(hosts: &str, path: &str) {
    let client = Client::connect(hosts).await.unwrap();
    let owner = client.exists(path).await.unwrap().unwrap().ephemeral_owner;
    let mut walk = client.walk("/orders");
    while let Some(node) = walk.next().await.transpose().unwrap() {
        if node.stat.ephemeral_owner == owner {
            // The owner's last request may have deleted the znode in the meantime.
            let deleted = client.delete(&node.path, -1).await;
            assert!(deleted.as_ref().err().is_none_or(Error::is_no_node), "{deleted:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn singleton_job_resumes_after_its_leader_dies() {
    // The killed leader's session must expire quickly. If a live process loses its session too, it campaigns again.
    let builder = Server::builder().tick_time(Duration::from_millis(200)).max_session_timeout(Duration::from_secs(5));
    let server = builder.start().await.unwrap();
    let program = env!("CARGO_BIN_EXE_singleton_job");
    let first = start(program, &server.connect_string(), &["first"]);
    // A step is not printed if a stall loses its reply, so wait for any three steps.
    for _ in 0..3 {
        first.wait_for_line("step");
    }
    let second = start(program, &server.connect_string(), &["second"]);
    drop(first);
    second.wait_for_line("second is the leader");
    // On a slow machine, the first process may already have finished all steps.
    let next = second.wait_for_line("step");
    if let Some(step) = next.strip_prefix("step ") {
        assert!(step.parse::<u32>().unwrap() > 3, "the new leader restarted at {next}");
        second.wait_for_line("all 20 steps are done");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_are_retried_or_dead_lettered() {
    let server = server().await;
    let run = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_job_queue"));
        let output = command.args(arguments).env("MENAGERIE_CONNECT", server.connect_string()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    run(&["put", "flaky print", "broken scanner", "sweep"]);
    let worker = start(env!("CARGO_BIN_EXE_job_queue"), &server.connect_string(), &["work"]);
    // The order of the retries relative to the other jobs depends on timing.
    let mut printed: Vec<_> = (0..5).map(|_| worker.wait_for_line(": ")).collect();
    printed.sort();
    let expected = [
        "done: flaky print",
        "done: sweep",
        "rejected: broken scanner",
        "will retry: flaky print",
        "will retry: flaky print",
    ];
    assert_eq!(printed, expected);
    // The worker prints an outcome before it records it. It has recorded all of them once it takes another job.
    run(&["put", "last"]);
    worker.wait_for_line("done: last");
    assert_eq!(run(&["dead"]), "Some(\"broken scanner\") after 1 attempts: rejected: there is no scanner\n");
    run(&["revive"]);
    worker.wait_for_line("rejected: broken scanner");
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_divide_the_shards_and_are_discoverable() {
    let server = server().await;
    let (program, hosts) = (env!("CARGO_BIN_EXE_sharded_consumer"), server.connect_string());
    let first = start(program, &hosts, &["first"]);
    for _ in 0..4 {
        first.wait_for_line("first owns");
    }
    let second = start(program, &hosts, &["second"]);
    for _ in 0..2 {
        second.wait_for_line("second owns");
    }
    start(program, &hosts, &["put"]).wait_for_line("2 consumers are registered");
    for consumer in [&first, &second] {
        for _ in 0..2 {
            consumer.wait_for_line(" processes an order from the ");
        }
    }
    drop(second);
    delete_ephemerals_of_owner(&hosts, "/orders/consumers/members/second").await;
    for _ in 0..2 {
        first.wait_for_line("first owns");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nightly_job_runs_on_exactly_one_host() {
    let server = server().await;
    let start_job = || start(env!("CARGO_BIN_EXE_nightly_job"), &server.connect_string(), &["monday"]);
    let mut printed = [start_job(), start_job(), start_job()].map(|mut process| {
        let line = process.wait_for_line("monday: ");
        // The job prints while it holds the lock. Killing it now would block the others until its session expires.
        assert!(wait_for_exit(&mut process).success());
        line
    });
    printed.sort();
    assert_eq!(
        printed,
        ["monday: already done by another host", "monday: already done by another host", "monday: done"]
    );
}

/// Regression test: a late start for an earlier night repeated it, and made the job repeat the latest night too.
#[tokio::test(flavor = "multi_thread")]
async fn nightly_job_does_not_go_back_to_an_earlier_night() {
    let server = server().await;
    for (night, outcome) in [("2026-12-23", "done"), ("2026-12-22", "skipped"), ("2026-12-23", "already done")] {
        let mut job = start(env!("CARGO_BIN_EXE_nightly_job"), &server.connect_string(), &[night]);
        let line = job.wait_for_line(night);
        assert!(line.starts_with(&format!("{night}: {outcome}")), "{line}");
        assert!(wait_for_exit(&mut job).success());
    }
}

/// Regression test: `nightly_job` recorded the night as done although it had lost its lock.
#[tokio::test(flavor = "multi_thread")]
async fn nightly_job_writes_nothing_after_losing_its_lock() {
    let server = server().await;
    let client = Client::connect(server.connect_string()).await.unwrap();
    let mut job = start(env!("CARGO_BIN_EXE_nightly_job"), &server.connect_string(), &["monday"]);
    // The job creates this znode once it holds the lock.
    let started = async { while client.exists("/nightly/last").await.unwrap().is_none() {} };
    tokio::time::timeout(TEST_TIMEOUT, started).await.unwrap();
    // On a slow machine, the job may finish first. The lock is then gone, or the version check fails.
    for holder in client.get_children("/nightly/lock").await.unwrap_or_default() {
        let revoke = client.multi().check("/nightly/last", 0).delete(&format!("/nightly/lock/{holder}"), -1);
        if revoke.commit().await.is_ok() {
            assert!(!job.child.wait().unwrap().success());
            assert_eq!(client.exists("/nightly/last").await.unwrap().unwrap().version, 0);
        }
    }
}

/// Regression test: `job_queue work` exited if it lost a delivery before acknowledging it.
#[tokio::test(flavor = "multi_thread")]
async fn worker_continues_after_losing_a_delivery() {
    let server = server().await;
    let client = Client::connect(server.connect_string()).await.unwrap();
    let jobs = Queue::<String>::at("/jobs").on(&client).layout(QueueLayout::Native);
    let mut names = vec!["sweep".to_owned(); 20];
    names.push("last".to_owned());
    jobs.put_all(&names).await.unwrap();
    let worker = start(env!("CARGO_BIN_EXE_job_queue"), &server.connect_string(), &["work"]);
    // Delete the lock of one delivery. On a slow machine, the worker may finish all jobs first.
    let revoke = async {
        while !jobs.is_empty().await.unwrap() {
            for lock in client.get_children("/jobs/locks").await.unwrap_or_default() {
                if client.delete(&format!("/jobs/locks/{lock}"), -1).await.is_ok() {
                    return;
                }
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, revoke).await.unwrap();
    worker.wait_for_line("done: last");
}

/// Regression test: `singleton_job` rejoined the election in a busy loop after an error that a retry cannot fix.
#[tokio::test(flavor = "multi_thread")]
async fn singleton_job_exits_after_a_permanent_error() {
    let server = server().await;
    let client = Client::connect(server.connect_string()).await.unwrap();
    SharedValue::open("/job/progress", "not a number".to_owned()).on(&client).await.unwrap();
    let mut job = start(env!("CARGO_BIN_EXE_singleton_job"), &server.connect_string(), &["first"]);
    job.wait_for_line("first is the leader");
    assert!(!wait_for_exit(&mut job).success());
}

/// Regression test: without a date, `nightly_job` ran once, and reported every later night as already done.
#[test]
fn nightly_job_requires_a_date() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_nightly_job"));
    let output = command.env("MENAGERIE_CONNECT", "127.0.0.1:1").output().unwrap();
    let printed = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && printed.contains("usage: nightly_job DATE"), "{printed}");
}

/// Regression test: `job_queue` exited with 0, so a script did not notice a mistyped `put`.
#[test]
fn job_queue_fails_on_an_unknown_command() {
    let output = Command::new(env!("CARGO_BIN_EXE_job_queue")).args(["putt", "sweep"]).output().unwrap();
    let printed = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && printed.contains("usage: job_queue put"), "{printed}");
}

/// Regression test: without a server, the programs printed nothing for 15 s.
#[test]
fn program_fails_immediately_without_a_server() {
    for program in [env!("CARGO_BIN_EXE_nightly_job"), env!("CARGO_BIN_EXE_singleton_job")] {
        let output = Command::new(program).arg("first").env("MENAGERIE_CONNECT", "127.0.0.1:1").output().unwrap();
        let printed = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success(), "{printed}");
        // The closing quote shows that this is the whole message. An error after a timeout would have a longer one.
        assert!(printed.contains("\"no server available: 127.0.0.1:1: connection refused\""), "{printed}");
    }
}

#[test]
fn each_program_is_short() {
    for source in [
        include_str!("../singleton_job.rs"),
        include_str!("../job_queue.rs"),
        include_str!("../sharded_consumer.rs"),
        include_str!("../nightly_job.rs"),
    ] {
        assert!(source.lines().count() <= MAX_LINES, "{}", source.lines().next().unwrap());
    }
}
