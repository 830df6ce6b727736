//! Tests `menagerie cli recipes` against the znode layout of each recipe.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::sync::Arc;

use menagerie::shell::{Shell, ShellOutputDestination};
use menagerie_core::client::{Client, Version};
use menagerie_core::embedded::Server;
use menagerie_core::wire::{Acl, CreateMode, Perms};

use crate::program::{output_of, shell_options};

const GUID: &str = "01234567-89ab-cdef-0123-456789abcdef";

struct ShellFixture {
    server: Server,
    /// The client that creates all znodes and owns the ephemeral ones.
    client: Client,
    shell: Shell,
}

impl ShellFixture {
    async fn new() -> Self {
        let server = Server::start().await.unwrap();
        let client = Client::connect(server.connect_string()).await.unwrap();
        let options = shell_options(server.connect_string());
        let shell = Shell::open(options, Arc::new(|_| {}), ShellOutputDestination::Raw).unwrap();
        ShellFixture { server, client, shell }
    }

    async fn create_all(&self, znodes: &[(&str, &str, CreateMode)]) {
        for (path, data, mode) in znodes {
            self.client.create(path, (*data).to_owned(), *mode).await.unwrap();
        }
    }

    async fn run(&mut self, line: &str) -> String {
        output_of(&mut self.shell, line).await
    }

    /// Repeats `line` until it shows a client address. The shell omits the addresses if a stall makes `cons` time out.
    async fn run_with_addresses(&mut self, line: &str) -> String {
        let mut output = String::new();
        for _ in 0..30 {
            let began = tokio::time::Instant::now();
            output = self.run(line).await;
            // If the command took less than 2 s, its `cons` query did not time out, so a retry adds no addresses.
            if output.contains("127.0.0.1:") || began.elapsed().as_secs() < 2 {
                break;
            }
        }
        output
    }

    async fn shutdown(mut self) {
        self.shell.close().await;
        self.server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_view_shows_holder_waiters_addresses_and_times() {
    let mut fixture = ShellFixture::new().await;
    let name = format!("/lock/_c_{GUID}-lock-");
    fixture
        .create_all(&[
            ("/lock", "", CreateMode::Persistent),
            (&name, "host-7", CreateMode::EphemeralSequential),
            (&name, "", CreateMode::EphemeralSequential),
        ])
        .await;
    let output = fixture.run_with_addresses("recipes /lock").await;
    let lines: Vec<&str> = output.lines().collect();
    let session = format!("session 0x{:x} at 127.0.0.1:", fixture.client.session_id());
    assert_eq!(lines.len(), 3, "{output}");
    assert_eq!(lines[0], "/lock: lock (Curator), holds: 1, waits: 1");
    assert!(lines[1].starts_with(&format!("  holds  _c_{GUID}-lock-0000000000  {session}")), "{output}");
    assert!(
        lines[1].contains("  since ") && lines[1].contains(" ago)") && lines[1].ends_with("  \"host-7\""),
        "{output}"
    );
    assert!(lines[2].starts_with(&format!("  waits  _c_{GUID}-lock-0000000001  {session}")), "{output}");

    let output = fixture.run_with_addresses("recipes --json /lock").await;
    let held: serde_json::Value = serde_json::from_str(output.lines().next().unwrap()).unwrap();
    let stat = fixture.client.exists(&format!("{name}0000000000")).await.unwrap().unwrap();
    assert_eq!(held["recipe"], "lock (Curator)");
    assert_eq!(held["part"], "holds");
    assert_eq!(held["path"], format!("{name}0000000000"));
    assert_eq!(held["session"], format!("0x{:x}", fixture.client.session_id()));
    assert_eq!(held["since"], stat.ctime);
    assert_eq!(held["data"], "host-7");
    assert!(held["address"].as_str().unwrap().starts_with("127.0.0.1:"));
    fixture.shutdown().await;
}

/// Creates the znode layout of every recipe.
async fn create_all_layouts(fixture: &ShellFixture) {
    let lease = format!("/sem/leases/_c_{GUID}-lease-");
    let contender = format!("/sem/locks/_c_{GUID}-lock-");
    let latch = format!("/leader/_c_{GUID}-latch-");
    let member = format!("/barrier/{GUID}");
    let (dir, eph, seq) = (CreateMode::Persistent, CreateMode::Ephemeral, CreateMode::EphemeralSequential);
    let items = CreateMode::PersistentSequential;
    let instance = |id| format!(r#"{{"name":"search","id":"{id}","address":"10.0.0.1","port":80}}"#);
    let (first, second) = (instance("i-1"), instance("i-2"));
    fixture
        .create_all(&[
            ("/sem", "", dir),
            ("/sem/leases", "", dir),
            ("/sem/locks", "", dir),
            (&lease, "", seq),
            (&contender, "", seq),
            (&lease, "", seq),
            ("/leader", "", dir),
            (&latch, "node-1", seq),
            ("/queue", "", dir),
            ("/queue/queue-", "job", items),
            ("/queue/queue-", "job", items),
            ("/services", "", dir),
            ("/services/search", "", dir),
            ("/services/search/i-1", &first, eph),
            ("/services/search/i-2", &second, eph),
            ("/barrier", "", dir),
            (&member, "", eph),
            ("/barrier/ready", "", dir),
            ("/group", "", dir),
            ("/group/host-1", "", eph),
            ("/count", "\0\0\0\u{2a}", dir),
            ("/mw", "", dir),
            ("/mw/master", "m-1", eph),
            ("/mw/workers", "", dir),
            ("/mw/workers/w-1", "", eph),
            ("/mw/tasks", "", dir),
            ("/mw/tasks/task-", "a", items),
            ("/mw/tasks/task-", "b", items),
            ("/mw/tasks/task-", "c", items),
            ("/mw/tasks/task-0000000002/status", "", dir),
            ("/mw/assign", "", dir),
            ("/mw/assign/w-1", "", dir),
            ("/mw/assign/w-1/task-0000000000", "", dir),
            ("/plain", "", dir),
            ("/plain/config", "x", dir),
        ])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_layout_is_recognised_on_a_server() {
    let mut fixture = ShellFixture::new().await;
    create_all_layouts(&fixture).await;
    let table = [
        // Regression test: a waiting Curator contender has both a queue entry and a lease, and was counted twice.
        ("/sem", "semaphore (Curator), holds: 1, waits: 1"),
        ("/leader", "election (Curator), leads: 1"),
        ("/queue", "queue (Curator), waits: 2"),
        ("/services/search", "service registry (Curator), member: 2"),
        ("/barrier", "double barrier, member: 1"),
        ("/group", "group, member: 1"),
        ("/count", "counter, at 42"),
        ("/mw", "master-worker cluster, leads: 1, member: 1, taken: 1, waits: 1, done: 1"),
    ];
    for (path, expected) in table {
        let output = fixture.run(&format!("recipes {path}")).await;
        assert_eq!(output.lines().next(), Some(format!("{path}: {expected}").as_str()), "{output}");
    }
    let output = fixture.run("recipes /services").await;
    assert!(output.starts_with("/services/search: service registry (Curator), member: 2\n"), "{output}");
    let output = fixture.run("recipes --json /count").await;
    assert_eq!(output, "{\"path\":\"/count\",\"recipe\":\"counter\",\"value\":42}\n");
    let output = fixture.run("recipes /plain").await;
    assert!(output.contains("no recipe recognised at /plain"), "{output}");
    let output = fixture.run("recipes /none").await;
    assert!(output.contains("/none"), "{output}");
    fixture.shutdown().await;
}

/// Regression test: recipes such as the counter create an ephemeral child `_r_<guid>` with each write. `recipes`
/// mistook that child for a group member, and reported its parent as a group.
#[tokio::test(flavor = "multi_thread")]
async fn write_receipt_is_not_a_group_member() {
    let mut fixture = ShellFixture::new().await;
    for (path, data) in [("/count", "\0\0\0\x07"), ("/value", "text")] {
        let receipt = format!("{path}/_r_{GUID}");
        fixture.create_all(&[(path, data, CreateMode::Persistent)]).await;
        fixture.create_all(&[(receipt.as_str(), "", CreateMode::Ephemeral)]).await;
    }
    let output = fixture.run("recipes /count").await;
    assert_eq!(output.lines().next(), Some("/count: counter, at 7"), "{output}");
    let output = fixture.run("recipes /value").await;
    assert!(output.contains("no recipe recognised at /value"), "{output}");
    fixture.shutdown().await;
}

/// Regression test: if one child was unreadable, the command showed nothing.
#[tokio::test(flavor = "multi_thread")]
async fn unreadable_child_does_not_hide_the_others() {
    let mut fixture = ShellFixture::new().await;
    let [holder, waiter] = [1, 2].map(|number| format!("/lock/_c_{GUID}-lock-{number:010}"));
    let mode = CreateMode::Persistent;
    fixture.create_all(&[("/lock", "", mode), (holder.as_str(), "", mode), (waiter.as_str(), "", mode)]).await;
    fixture.client.set_acl(&holder, vec![Acl::world(Perms::WRITE)], Version::Any).await.unwrap();
    let mut out = Vec::new();
    let error = fixture.shell.run_line("recipes /lock", &mut out).await.err().unwrap().to_string();
    let output = String::from_utf8(out).unwrap();
    assert!(output.starts_with("/lock: lock (Curator), waits: 1\n"), "{output}");
    assert!(error.contains("1 znode(s)") && error.contains(&holder), "{error}");
    fixture.shutdown().await;
}

/// Regression test: the first line counted only the 200 contenders that were listed.
#[tokio::test(flavor = "multi_thread")]
async fn omitted_contenders_are_counted_in_the_first_line() {
    let mut fixture = ShellFixture::new().await;
    fixture.create_all(&[("/lock", "", CreateMode::Persistent)]).await;
    for _ in 0..203 {
        let contender = "/lock/_c_00000000-0000-0000-0000-000000000000-lock-";
        fixture.create_all(&[(contender, "", CreateMode::EphemeralSequential)]).await;
    }
    let output = fixture.run("recipes /lock").await;
    assert!(output.lines().next().unwrap().ends_with(", holds: 1, waits: 202"), "{output}");
    fixture.shutdown().await;
}

/// Regression test: the services of a registry after the first 200 were omitted without a note.
#[tokio::test(flavor = "multi_thread")]
async fn omitted_services_are_counted() {
    let mut fixture = ShellFixture::new().await;
    let (instance, mode) = (r#"{"name":"a","id":"i","address":"10.0.0.1"}"#, CreateMode::Persistent);
    fixture.create_all(&[("/services", "", mode), ("/services/a", "", mode), ("/services/a/i", instance, mode)]).await;
    for number in 0..202 {
        fixture.create_all(&[(format!("/services/b{number}").as_str(), "", mode)]).await;
    }
    let output = fixture.run("recipes /services").await;
    assert!(output.ends_with("\n/services: service registry (Curator)\n  and 3 more\n"), "{output}");
    fixture.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_state_of_a_task_is_shown() {
    let mut fixture = ShellFixture::new().await;
    let znodes = [
        ("", ""),
        ("/workers", ""),
        ("/workers/w1", "slots=0 draining=true"),
        ("/tasks", ""),
        ("/tasks/t1", "priority=5 failures=1 error=a+b%2Bc&d=e resize 1"),
        ("/tasks/t2", "delay_ms=36000000 resize 2"),
        ("/tasks/t3", "deaths=2 isolate=true resize 3"),
        ("/tasks/t4", "resize a=4"),
        ("/tasks/t4/status", "attempts=3 failed w1 no such file"),
        ("/tasks/t5", "resize 5"),
        ("/tasks/t5/status", "cancelled"),
        ("/assign", ""),
        ("/assign/w1", ""),
        ("/assign/w1/t1", "progress=0.25"),
        ("/dead", ""),
        ("/dead/t4", "failures=3 error=no+such+file resize a=4"),
    ];
    for (path, data) in znodes {
        fixture.client.create(&format!("/mw{path}"), data, CreateMode::Persistent).await.unwrap();
    }
    let expected = [
        ("draining workers/w1", r#""slots=0 draining=true""#),
        ("taken  assign/w1/t1", r#""resize 1"  (25 % done, priority 5, attempt 2, last error: a b+c&d=e)"#),
        ("dead   dead/t4", r#""resize a=4"  (3 attempts, last error: no such file)"#),
        ("delayed tasks/t2", " h)"),
        ("retrying tasks/t3", r#""resize 3"  (attempt 3, isolated)"#),
        ("failed tasks/t4", r#""resize a=4"  (on w1, 3 attempts, error: no such file)"#),
        ("cancelled tasks/t5", r#""resize 5""#),
    ];
    let output = fixture.run("recipes /mw").await;
    assert_eq!(output.lines().count(), 1 + expected.len(), "{output}");
    for (line, (start, end)) in output.lines().skip(1).zip(expected) {
        assert!(line.trim_start().starts_with(start) && line.ends_with(end), "{line}");
    }
    fixture.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_directory_does_not_hide_the_rest() {
    let mut fixture = ShellFixture::new().await;
    create_all_layouts(&fixture).await;
    fixture.client.set_acl("/mw/assign/w-1", vec![Acl::world(Perms::WRITE)], Version::Any).await.unwrap();
    let mut out = Vec::new();
    let error = fixture.shell.run_line("recipes /mw", &mut out).await.err().unwrap().to_string();
    assert!(out.starts_with(b"/mw: master-worker") && error.contains("/mw/assign/w-1"), "{error}");
    fixture.shutdown().await;
}
