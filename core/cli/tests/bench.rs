//! Tests `menagerie bench` against an embedded server: its reported numbers are consistent, and it cleans up its
//! znodes.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::assert_matches;
use std::net::TcpListener;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use menagerie_core::client::{Client, Version};
use menagerie_core::embedded::{Server, port};
use menagerie_core::four_letter::FourLetterClient;
use menagerie_core::wire::proto::Create2Response;
use menagerie_core::wire::{Acl, ErrorCode, HostPort, OpCode, Perms, Stat};
use rustix::process::Signal;
use serde_json::Value;

use crate::program::{assert_fails, menagerie_with, run_ok, send_signal, stderr};
use crate::{proxy, scripted};

/// Returns the command that runs a benchmark against `connect`. `args` are separated by spaces.
fn bench(connect: &str, args: &str) -> Command {
    menagerie_with(&format!("bench --connect {connect} {args}"))
}

/// Parses the report of a benchmark that ran with `--json`.
fn json_report(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Upper bound for any step, generous enough for a slow machine.
const TEST_TIMEOUT: Duration = Duration::from_mins(1);

/// A `menagerie bench` process running in the background.
struct BenchCommandProcess(Child);

impl BenchCommandProcess {
    fn start(connect: &str, args: &str) -> Self {
        BenchCommandProcess(bench(connect, args).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap())
    }

    /// Sends SIGINT, like Ctrl-C.
    fn interrupt(&self) {
        send_signal(&self.0, Signal::INT);
    }

    /// Sends one SIGINT and waits for the process to exit.
    async fn stop(self) -> Output {
        self.interrupt();
        self.wait_for_exit(|_| {}).await
    }

    /// Waits for the process to exit, calling `each` every 100 ms.
    async fn wait_for_exit(mut self, mut each: impl FnMut(&Self)) -> Output {
        let ended = async {
            while self.0.try_wait().unwrap().is_none() {
                each(&self);
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let is_ended = tokio::time::timeout(TEST_TIMEOUT, ended).await.is_ok();
        if !is_ended {
            self.0.kill().unwrap();
        }
        let output = self.0.wait_with_output().unwrap();
        assert!(is_ended, "the benchmark did not exit and was killed: {output:?}");
        output
    }
}

/// Returns the path of the benchmark's root znode, if it exists.
async fn bench_root(client: &Client) -> Option<String> {
    let names = client.get_children("/").await.unwrap();
    names.into_iter().find(|name| name.starts_with("menagerie-bench-")).map(|name| format!("/{name}"))
}

/// Waits until the benchmark has created a child under its root znode.
async fn wait_for_bench_znodes(client: &Client) {
    loop {
        if let Some(root) = bench_root(client).await
            && client.get_children(&root).await.is_ok_and(|children| !children.is_empty())
        {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Waits until the server has received `packets` more packets, which shows that a measurement is running.
async fn wait_for_packets(server: &Server, packets: u64) {
    let enough = async {
        let mut target = packets_received(server).await + packets;
        while packets_received(server).await <= target {
            // The server also counts each `mntr` query as a packet.
            target += 1;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, enough).await.unwrap();
}

/// Returns the number of packets that the server has received.
async fn packets_received(server: &Server) -> u64 {
    mntr_value(server, "zk_packets_received").await
}

/// Returns the value of the `mntr` metric `name`.
async fn mntr_value(server: &Server, name: &str) -> u64 {
    let address = HostPort { host: server.address().ip().to_string(), port: server.address().port() };
    let text = FourLetterClient::Plain.query(&address, "mntr", TEST_TIMEOUT).await.unwrap();
    let number = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    number.unwrap_or_else(|| panic!("no {name} in {text}"))
}

/// Accepts the session that prepares a benchmark, and confirms that it has created `paths`.
async fn accept_setup(server: &scripted::ScriptedServer, paths: &[&str]) -> scripted::ScriptedServerConnection {
    let (mut preparing, _) = server.accept_session().await;
    for &path in paths {
        let create = preparing.expect(OpCode::Create2).await;
        preparing.answer(&create, 1, &Create2Response { path: path.to_owned(), stat: Stat::default() }).await;
    }
    preparing
}

/// Serves the setup of a `get` workload with one key and one connection, and waits for its first read. Returns the
/// connections of both sessions.
async fn accept_get_workload(server: &scripted::ScriptedServer) -> [scripted::ScriptedServerConnection; 2] {
    let preparing = accept_setup(server, &["/bench", "/bench/k0"]).await;
    let (mut reading, _) = server.accept_session().await;
    reading.expect(OpCode::GetData).await;
    [preparing, reading]
}

async fn root_children(server: &Server) -> Vec<String> {
    Client::connect(server.connect_string()).await.unwrap().get_children("/").await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_workload_reports_and_cleans_up_after_an_interrupt() {
    let server = Server::start().await.unwrap();
    let pid = std::process::id();
    let loads = [
        "get --depth 3 --keys 5",
        "set --depth 3 --keys 5",
        "create --depth 3",
        "mixed --depth 3 --keys 5 --ratio 1:1",
        "ephemeral --depth 3",
        "create --depth 3 --raw",
        "mixed --depth 3 --keys 5 --ratio 1:1 --raw",
        "watch",
        "set --keys 5 --rate 2000",
    ];
    for workload in loads {
        let args = "--connections 2 --seconds 3600 --warmup 0 --json";
        let running =
            BenchCommandProcess::start(&server.connect_string(), &format!("{workload} {args} --server-pid {pid}"));
        wait_for_packets(&server, 500).await;
        let output = running.stop().await;
        assert!(output.status.success(), "{workload}: {output:?}");
        let report = json_report(&output);
        let number = |path: &str| report.pointer(path).and_then(Value::as_f64).unwrap();
        assert!(number("/operations") > 0.0 && number("/seconds") < 3600.0, "{report}");
        let rate = number("/operations") / number("/seconds");
        assert!((number("/ops_per_second") - rate).abs() <= rate / 1000.0, "{report}");
        assert!(number("/latency_ms/p50") <= number("/latency_ms/p999"), "{report}");
        assert!(number("/server/rss_kib") > 0.0, "{report}");
        assert_eq!(report["errors"], serde_json::json!({}), "{report}");
        assert_eq!(root_children(&server).await, ["zookeeper"], "{workload} left something behind");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn znodes_mode_fills_the_server_and_cleans_up() {
    let server = Server::start().await.unwrap();
    let args = format!("--znodes 2500 --size 10 --json --server-pid {}", std::process::id());
    let report = json_report(&run_ok(&mut bench(&server.connect_string(), &args)));
    assert_eq!(report["operations"], 2500);
    assert!(report["server"]["bytes_per_znode"].is_number(), "{report}");
    assert_eq!(root_children(&server).await, ["zookeeper"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_sessions_are_counted_and_closed() {
    let server = Server::start().await.unwrap();
    let args = format!("--sessions 150 --json --server-pid {}", std::process::id());
    let report = json_report(&run_ok(&mut bench(&server.connect_string(), &args)));
    assert_eq!((&report["operations"], &report["connections"]), (&150.into(), &150.into()));
    assert!(report["server"]["bytes_per_session"].is_number(), "{report}");
    assert_eq!(mntr_value(&server, "zk_global_sessions").await, 0, "sessions were left open");
}

/// A server stall delays every request that was scheduled during it, not only the request in flight (no coordinated
/// omission).
#[tokio::test(flavor = "multi_thread")]
async fn a_stall_counts_for_every_request_that_was_due() {
    let server = scripted::ScriptedServer::start().await;
    let hosts = server.listener.local_addr().unwrap().to_string();
    let args = "get --connections 1 --depth 1 --keys 1 --rate 1000 --seconds 3600 --warmup 0 --json";
    let running = BenchCommandProcess::start(&hosts, args);
    let _connections = accept_get_workload(&server).await;
    // Stall for long enough that more than 1,000 requests become due.
    tokio::time::sleep(Duration::from_millis(1500)).await;
    let output = running.wait_for_exit(BenchCommandProcess::interrupt).await;
    let report = json_report(&output);
    assert_eq!((&report["operations"], &report["rate"]), (&0.into(), &1000.into()));
    assert!(report["late"].as_u64().unwrap() > 1000, "{report}");
    assert!(report["latency_ms"]["p50"].as_f64().unwrap() > 500.0, "{report}");
}

#[test]
fn options_that_do_not_apply_to_the_workload_are_rejected() {
    let invalid = [
        ("get --ratio 1:1", "--ratio applies to mixed"),
        ("set --read-percent 10", "--read-percent applies to mixed"),
        ("watch --depth 2", "--depth applies to"),
        ("watch --rate 2", "--rate applies to"),
        ("mixed --ratio 1:1 --read-percent 10", "cannot be used with"),
        ("mixed --ratio 1", "such as 9:1"),
        ("mixed --ratio 0:0", "more than 0"),
        ("--sessions 5 --znodes 5", "cannot be used with"),
        ("--sessions 5 --depth 5", "cannot be used with"),
        ("--znodes 5 --rate 5", "cannot be used with"),
        ("get --rate 0", "--rate"),
    ];
    for (args, expected) in invalid {
        assert_fails(&mut menagerie_with(&format!("bench {args}")), 2, expected);
    }
}

/// Failed requests are counted by error name, and they make the exit code nonzero.
#[tokio::test(flavor = "multi_thread")]
async fn failed_requests_are_counted_and_set_the_exit_code() {
    let server = Server::start().await.unwrap();
    let client = Client::connect(server.connect_string()).await.unwrap();
    let args = "get --connections 1 --depth 1 --keys 1 --seconds 3600 --warmup 0 --json";
    let running = BenchCommandProcess::start(&server.connect_string(), args);
    wait_for_packets(&server, 500).await;
    // Delete the benchmark's only key while it is running.
    loop {
        if let Some(root) = bench_root(&client).await
            && client.delete(&format!("{root}/k0"), -1).await.is_ok()
        {
            break;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    wait_for_packets(&server, 500).await;
    let output = running.stop().await;
    let report = json_report(&output);
    assert!(report["errors"]["NONODE"].as_u64().unwrap() > 0, "{report}");
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(client.get_children("/").await.unwrap(), ["zookeeper"]);
}

/// Regression test: Ctrl-C while keys or znodes were being created ended the process immediately, without cleanup.
#[tokio::test(flavor = "multi_thread")]
async fn interrupt_during_setup_cleans_up() {
    let server = Server::start().await.unwrap();
    let pid = std::process::id();
    let setups = ["get --keys 50000000".to_owned(), format!("--znodes 50000000 --server-pid {pid}")];
    for args in setups {
        let client = Client::connect(server.connect_string()).await.unwrap();
        let running = BenchCommandProcess::start(&server.connect_string(), &args);
        wait_for_bench_znodes(&client).await;
        let output = running.stop().await;
        assert_eq!(output.status.code(), Some(130), "{output:?}");
        assert_eq!(root_children(&server).await, ["zookeeper"], "{args} left something behind");
    }
}

/// Regression test: SIGHUP killed the benchmark, which left its znodes behind.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn repeated_sighup_cleans_up() {
    // With a handler here, the child starts with the default action even if the tests run under `nohup`.
    let _hangups = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::hangup()).unwrap();
    let server = Server::start().await.unwrap();
    let client = Client::connect(server.connect_string()).await.unwrap();
    let running = BenchCommandProcess::start(&server.connect_string(), "get --keys 50000000");
    wait_for_bench_znodes(&client).await;
    let output = running.wait_for_exit(|process| send_signal(&process.0, Signal::HUP)).await;
    assert_eq!(output.status.code(), Some(130), "{output:?}");
    assert_eq!(root_children(&server).await, ["zookeeper"]);
}

/// Regression test: Ctrl-C during the warm-up printed a report of zeros and exited with success.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupt_during_the_warm_up_reports_nothing() {
    let server = Server::start().await.unwrap();
    for workload in ["get --keys 3", "create"] {
        let args = format!("{workload} --connections 1 --depth 1 --warmup 3600");
        let running = BenchCommandProcess::start(&server.connect_string(), &args);
        wait_for_packets(&server, 500).await;
        let output = running.stop().await;
        assert_eq!((output.status.code(), output.stdout.as_slice()), (Some(130), &b""[..]), "{output:?}");
        assert_eq!(root_children(&server).await, ["zookeeper"], "{workload} left something behind");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupt_while_connecting_exits() {
    // This listener accepts connections but never responds.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let running = BenchCommandProcess::start(&silent.local_addr().unwrap().to_string(), "get");
    let (_connection, _) = tokio::task::spawn_blocking(move || silent.accept().unwrap()).await.unwrap();
    let output = running.stop().await;
    assert_eq!(output.status.code(), Some(130), "{output:?}");
}

/// Regression test: if the server stopped during a measurement, the benchmark waited for it forever and ignored Ctrl-C.
#[tokio::test(flavor = "multi_thread")]
async fn second_interrupt_stops_waiting_for_a_stopped_server() {
    // No other test can take this port after the listener is closed.
    let hosts = format!("127.0.0.1:{}", port::free().unwrap());
    let server = scripted::ScriptedServer { listener: tokio::net::TcpListener::bind(&hosts).await.unwrap() };
    let args = "get --connections 1 --depth 1 --keys 1 --seconds 3600 --warmup 0 --json";
    let running = BenchCommandProcess::start(&hosts, args);
    let connections = accept_get_workload(&server).await;
    drop(server);
    // Until the benchmark detects the disconnect, its cleanup would fail with a connection loss instead of waiting.
    for connection in connections {
        connection.disconnect().await;
    }
    let output = running.wait_for_exit(BenchCommandProcess::interrupt).await;
    let code = output.status.code();
    // Exit code 0 means that the interrupt ended the measurement before any operation failed.
    assert_matches!(code, Some(0 | 1 | 3 | 130), "{output:?}");
    assert!(stderr(&output).contains("could not be cleaned up: interrupted"), "{output:?}");
    if code == Some(1) {
        let report = json_report(&output);
        assert!(report["errors"]["CONNECTIONLOSS"].as_u64().unwrap() > 0, "{report}");
    }
}

/// Regression test: `--znodes` and `watch` ignored a second Ctrl-C while they closed their sessions on a hung server.
#[tokio::test(flavor = "multi_thread")]
async fn second_interrupt_stops_closing_sessions() {
    /// The time after which the benchmark stops closing sessions even without an interrupt.
    const CLEANUP_STALL_TIMEOUT: Duration = Duration::from_secs(30);
    for is_watch in [false, true] {
        let server = scripted::ScriptedServer::start().await;
        let args = if is_watch { "watch --connections 1 --warmup 3600" } else { "--znodes 1 --connections 1" };
        let running = BenchCommandProcess::start(&server.listener.local_addr().unwrap().to_string(), args);
        let mut preparing = accept_setup(&server, if is_watch { &["/bench", "/bench/k0"] } else { &["/bench"] }).await;
        let (mut working, _) = server.accept_session().await;
        let first = working.request().await;
        if is_watch {
            working.reply(first.xid, 1, 0, &[0; 4]).await;
            preparing.expect(OpCode::SetData).await;
        }
        let began = tokio::time::Instant::now();
        let output = running.wait_for_exit(BenchCommandProcess::interrupt).await;
        assert!(began.elapsed() < CLEANUP_STALL_TIMEOUT, "{args}: {output:?}");
        assert_eq!(output.status.code(), Some(130), "{args}: {output:?}");
    }
}

/// Checks that the benchmark closes `sessions`, and does not clean up on `preparing` until the closes are confirmed.
async fn assert_waits_for_closes(
    mut preparing: scripted::ScriptedServerConnection,
    mut sessions: Vec<scripted::ScriptedServerConnection>,
) {
    let mut xids = Vec::new();
    for session in &mut sessions {
        xids.push(answer_until_close(session).await);
    }
    // A slow machine can only hide an early request. It cannot make this check fail.
    let early = tokio::time::timeout(Duration::from_millis(200), preparing.request()).await;
    assert!(early.is_err(), "the benchmark did not wait for its sessions to close");
    for (session, xid) in sessions.iter_mut().zip(xids) {
        session.reply(xid, 1, 0, &[]).await;
    }
    let xid = answer_until_close(&mut preparing).await;
    preparing.reply(xid, 1, 0, &[]).await;
}

/// Sends an empty reply to each request before `closeSession`, and returns the xid of that request.
async fn answer_until_close(session: &mut scripted::ScriptedServerConnection) -> i32 {
    loop {
        let request = session.request().await;
        if request.op == OpCode::CloseSession {
            return request.xid;
        }
        session.reply(request.xid, 1, 0, &[]).await;
    }
}

/// Regression test: after an interrupt during the setup, the benchmark exited without waiting for its sessions to
/// close, so they could stay open until they expired.
#[tokio::test(flavor = "multi_thread")]
async fn interrupt_while_opening_sessions_closes_them() {
    let (root, with_key) = (&["/bench"][..], &["/bench", "/bench/k0"][..]);
    let modes =
        [("--znodes 1", root), ("watch", with_key), ("get --keys 1", with_key), ("get --keys 1 --raw", with_key)];
    let modes = modes.map(|(args, paths)| (format!("{args} --connections 2"), paths));
    for (args, paths) in [("--sessions 2".to_owned(), &[][..])].into_iter().chain(modes) {
        let server = scripted::ScriptedServer::start().await;
        let running = BenchCommandProcess::start(&server.address().to_string(), &args);
        let preparing = accept_setup(&server, paths).await;
        let mut sessions = vec![server.accept_session().await.0];
        if args.starts_with("watch") {
            let watch = sessions[0].request().await;
            sessions[0].reply(watch.xid, 1, 0, &[0; 4]).await;
        }
        let (mut opening, _) = server.accept().await;
        running.interrupt();
        // Only `--sessions` also waits for the handshakes in progress.
        if args.starts_with("--sessions") {
            opening.grant(scripted::TIMEOUT_MS).await;
            sessions.push(opening);
        }
        assert_waits_for_closes(preparing, sessions).await;
        let output = running.wait_for_exit(|_| {}).await;
        // `--sessions` may finish its measurement before it handles the signal.
        assert_matches!(output.status.code(), Some(0 | 130), "{args}: {output:?}");
    }
}

/// Regression test: if `--sessions` could not open a session, it exited without waiting for the others to close.
#[tokio::test(flavor = "multi_thread")]
async fn failure_to_open_a_session_closes_the_others() {
    // No other test can take this port after the listener is closed.
    let hosts = format!("127.0.0.1:{}", port::free().unwrap());
    let server = scripted::ScriptedServer { listener: tokio::net::TcpListener::bind(&hosts).await.unwrap() };
    // The benchmark opens 64 sessions at a time, so only the last one is refused.
    let running = BenchCommandProcess::start(&hosts, "--sessions 65");
    let (preparing, mut sessions) = (accept_setup(&server, &[]).await, Vec::new());
    while sessions.len() < 64 {
        sessions.push(server.accept().await.0);
    }
    drop(server);
    for session in &mut sessions {
        session.grant(scripted::TIMEOUT_MS).await;
    }
    assert_waits_for_closes(preparing, sessions).await;
    assert_eq!(running.wait_for_exit(|_| {}).await.status.code(), Some(3));
}

/// Regression test: `watch` reported no error if a watcher's server had stopped sending events.
#[tokio::test(flavor = "multi_thread")]
async fn watchers_check_their_servers_after_the_measurement() {
    let server = scripted::ScriptedServer::start().await;
    let args = "watch --connections 1 --warmup 0 --seconds 1 --json";
    let running = BenchCommandProcess::start(&server.listener.local_addr().unwrap().to_string(), args);
    let mut writer = accept_setup(&server, &["/bench", "/bench/k0"]).await;
    let (mut watcher, _) = server.accept_session().await;
    let answer_the_change = async {
        let change = writer.expect(OpCode::SetData).await;
        writer.reply(change.xid, 2, 0, &[0; 68]).await;
        std::future::pending::<()>().await;
    };
    let fail_the_check = async {
        let watch = watcher.request().await;
        watcher.reply(watch.xid, 1, 0, &[0; 4]).await;
        let check = watcher.expect(OpCode::Exists).await;
        watcher.reply(check.xid, 2, ErrorCode::NoAuth.code(), &[]).await;
        // The next request shows that the benchmark has handled the reply.
        watcher.request().await;
    };
    tokio::select! {
        () = answer_the_change => {}
        () = fail_the_check => {}
    }
    let output = running.wait_for_exit(BenchCommandProcess::interrupt).await;
    assert_eq!(json_report(&output)["errors"]["NOAUTH"], 1, "{output:?}");
}

/// Regression test: if the ACL denied the benchmark's root znode, the error gave only `NOAUTH`, asked whether a server
/// is running, and advised deleting a znode that did not exist.
#[tokio::test(flavor = "multi_thread")]
async fn denied_request_names_its_cause() {
    let server = Server::start().await.unwrap();
    let client = Client::connect(server.connect_string()).await.unwrap();
    client.set_acl("/", vec![Acl::world(Perms::READ)], Version::Any).await.unwrap();
    let stderr = stderr(&assert_fails(&mut bench(&server.connect_string(), "--znodes 1"), 3, "getAcl"));
    assert!(!stderr.contains("is a server running") && !stderr.contains("deleteall"), "{stderr}");
}

/// Regression test: the cleanup ended at the first lost connection, and left the remaining znodes behind.
#[tokio::test(flavor = "multi_thread")]
#[allow(clippy::disallowed_methods, reason = "the proxy ends with the runtime of the test")]
async fn cleanup_continues_after_a_lost_connection() {
    let server = Server::start().await.unwrap();
    let (listener, address) = proxy::listen().await;
    let mut command = bench(&address, "--znodes 20 --connections 1");
    tokio::spawn(proxy::interrupt(listener, server.connect_string(), OpCode::Delete, 5, None));
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    assert_eq!(root_children(&server).await, ["zookeeper"], "{output:?}");
    assert!(output.status.success(), "{output:?}");
}
