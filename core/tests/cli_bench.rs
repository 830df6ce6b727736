//! `menagerie bench` against a server in this process: its figures agree with each other, and it leaves nothing behind.
#![cfg(all(feature = "server", feature = "cli"))]
#![allow(clippy::unwrap_used, reason = "tests")]

use crate::program::menagerie;
use crate::scripted;
use std::net::TcpListener;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_core::embedded::Server;
use menagerie_core::wire::proto::Create2Response;
use menagerie_core::wire::{OpCode, Stat};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

fn bench(server: &Server, args: &str) -> Output {
    let mut command = menagerie();
    command.args(["bench", "--connect", &server.connect_string()]).args(args.split(' '));
    command.output().unwrap()
}

/// Longer than any step takes on a slow machine.
const PATIENCE: Duration = Duration::from_mins(1);

/// A bench that runs beside the test.
struct Running(Child);

impl Running {
    fn start(connect: &str, args: &str) -> Self {
        let mut command = menagerie();
        command.args(["bench", "--connect", connect]).args(args.split(' '));
        Running(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap())
    }

    /// What Ctrl-C does.
    fn interrupt(&self) {
        // The shell has it built in, where there is no program of that name.
        let kill = format!("kill -INT {}", self.0.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    }

    /// Waits until it ends by itself; `each` is called now and then.
    async fn end(mut self, mut each: impl FnMut(&Self)) -> Output {
        let ended = async {
            while self.0.try_wait().unwrap().is_none() {
                each(&self);
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let is_ended = tokio::time::timeout(PATIENCE, ended).await.is_ok();
        if !is_ended {
            self.0.kill().unwrap();
        }
        let output = self.0.wait_with_output().unwrap();
        assert!(is_ended, "it had to be killed: {output:?}");
        output
    }
}

/// Waits until a bench has made something below its own znode.
async fn until_at_work(client: &Client) {
    loop {
        let names = client.get_children("/").await.unwrap();
        if let Some(root) = names.into_iter().find(|name| name.starts_with("menagerie-bench-"))
            && client.get_children(&format!("/{root}")).await.is_ok_and(|children| !children.is_empty())
        {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Waits until the server has received so many packets more: until a measurement goes on.
async fn until_it_received(server: &Server, packets: u64) {
    let enough = async {
        let before = received(server).await;
        while received(server).await < before + packets {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, enough).await.unwrap();
}

/// How many packets it has received, as its `mntr` tells.
async fn received(server: &Server) -> u64 {
    told(server, "zk_packets_received").await
}

/// A number that its `mntr` tells.
async fn told(server: &Server, name: &str) -> u64 {
    let mut connection = TcpStream::connect(server.address()).await.unwrap();
    connection.write_all(b"mntr").await.unwrap();
    let mut text = String::new();
    connection.read_to_string(&mut text).await.unwrap();
    let number = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    number.unwrap_or_else(|| panic!("no {name} in {text}"))
}

async fn root_children(server: &Server) -> Vec<String> {
    Client::connect(server.connect_string()).await.unwrap().get_children("/").await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_workload_reports_and_cleans_up() {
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
        let running = Running::start(&server.connect_string(), &format!("{workload} {args} --server-pid {pid}"));
        until_it_received(&server, 500).await;
        running.interrupt();
        let output = running.end(|_| {}).await;
        assert!(output.status.success(), "{workload}: {output:?}");
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        let number = |path: &str| report.pointer(path).and_then(Value::as_f64).unwrap();
        assert!(number("/operations") > 0.0, "{report}");
        let rate = number("/operations") / number("/seconds");
        assert!((number("/ops_per_second") - rate).abs() <= rate / 1000.0, "{report}");
        assert!(number("/latency_ms/p50") <= number("/latency_ms/p999"), "{report}");
        assert!(number("/server/rss_kib") > 0.0, "{report}");
        assert_eq!(report["errors"], serde_json::json!({}), "{report}");
        assert_eq!(root_children(&server).await, ["zookeeper"], "{workload} left something behind");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn znodes_fill_the_server_and_go_again() {
    let server = Server::start().await.unwrap();
    let output = bench(&server, &format!("--znodes 2500 --size 10 --json --server-pid {}", std::process::id()));
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["operations"], 2500);
    assert!(report["server"]["bytes_per_znode"].is_number(), "{report}");
    assert_eq!(root_children(&server).await, ["zookeeper"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_sessions_are_counted_and_closed() {
    let server = Server::start().await.unwrap();
    let output = bench(&server, &format!("--sessions 150 --json --server-pid {}", std::process::id()));
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&report["operations"], &report["connections"]), (&150.into(), &150.into()));
    assert!(report["server"]["bytes_per_session"].is_number(), "{report}");
    assert_eq!(told(&server, "zk_global_sessions").await, 0, "sessions were left open");
}

/// A server that stands still hits all the requests that were due meanwhile, and not only the one that was under way.
#[tokio::test(flavor = "multi_thread")]
async fn a_stall_counts_for_every_request_that_was_due() {
    let server = scripted::Server::start().await;
    let hosts = server.listener.local_addr().unwrap().to_string();
    let args = "get --connections 1 --depth 1 --keys 1 --rate 1000 --seconds 3600 --warmup 0 --json";
    let running = Running::start(&hosts, args);
    let (mut preparing, _) = server.serve().await;
    for path in ["/bench", "/bench/k0"] {
        let create = preparing.expect(OpCode::Create2).await;
        preparing.answer(&create, 1, &Create2Response { path: path.to_owned(), stat: Stat::default() }).await;
    }
    let (mut reading, _) = server.serve().await;
    reading.expect(OpCode::GetData).await;
    // No answer, for more than a thousand requests.
    tokio::time::sleep(Duration::from_millis(1500)).await;
    let output = running.end(Running::interrupt).await;
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&report["operations"], &report["rate"]), (&0.into(), &1000.into()));
    assert!(report["late"].as_u64().unwrap() > 1000, "{report}");
    assert!(report["latency_ms"]["p50"].as_f64().unwrap() > 500.0, "{report}");
}

#[test]
fn options_that_say_nothing_about_a_workload_are_refused() {
    let wrong = [
        ("get --ratio 1:1", "--ratio is for mixed"),
        ("set --read-percent 10", "--read-percent is for mixed"),
        ("watch --depth 2", "--depth is for"),
        ("watch --rate 2", "--rate is for"),
        ("mixed --ratio 1:1 --read-percent 10", "cannot be used with"),
        ("mixed --ratio 1", "such as 9:1"),
        ("mixed --ratio 0:0", "more than 0"),
        ("--sessions 5 --znodes 5", "cannot be used with"),
        ("--sessions 5 --depth 5", "cannot be used with"),
        ("--znodes 5 --rate 5", "cannot be used with"),
        ("get --rate 0", "--rate"),
    ];
    for (args, why) in wrong {
        let output = menagerie().arg("bench").args(args.split(' ')).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{args}: {said}");
        assert!(said.contains(why), "{args}: {said}");
    }
}

/// Requests that fail are counted under their name, and the exit code tells of them.
#[tokio::test(flavor = "multi_thread")]
async fn failures_are_counted_and_told() {
    let server = Server::start().await.unwrap();
    let client = Client::connect(server.connect_string()).await.unwrap();
    let args = "get --connections 1 --depth 1 --keys 1 --seconds 3600 --warmup 0 --json";
    let running = Running::start(&server.connect_string(), args);
    until_it_received(&server, 500).await;
    // The bench's only key is taken away from under it.
    loop {
        let root =
            client.get_children("/").await.unwrap().into_iter().find(|name| name.starts_with("menagerie-bench-"));
        if let Some(root) = root
            && client.delete(&format!("/{root}/k0"), -1).await.is_ok()
        {
            break;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    until_it_received(&server, 500).await;
    running.interrupt();
    let output = running.end(|_| {}).await;
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(report["errors"]["NONODE"].as_u64().unwrap() > 0, "{report}");
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(client.get_children("/").await.unwrap(), ["zookeeper"]);
}

/// Ctrl-C left everything behind where it was pressed while keys or znodes were made: it ended the process there and then.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupt_before_the_measurement_cleans_up_too() {
    let server = Server::start().await.unwrap();
    let pid = std::process::id();
    let making = ["get --keys 50000000".to_owned(), format!("--znodes 50000000 --server-pid {pid}")];
    for args in making {
        let client = Client::connect(server.connect_string()).await.unwrap();
        let running = Running::start(&server.connect_string(), &args);
        until_at_work(&client).await;
        running.interrupt();
        let output = running.end(|_| {}).await;
        assert_eq!(output.status.code(), Some(130), "{output:?}");
        assert_eq!(root_children(&server).await, ["zookeeper"], "{args} left something behind");
    }
}

/// Ctrl-C during the warm-up printed a report of zeros, and the exit code said that all was well.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupt_during_the_warm_up_reports_nothing() {
    let server = Server::start().await.unwrap();
    for workload in ["get --keys 3", "create"] {
        let args = format!("{workload} --connections 1 --depth 1 --warmup 3600");
        let running = Running::start(&server.connect_string(), &args);
        until_it_received(&server, 500).await;
        running.interrupt();
        let output = running.end(|_| {}).await;
        assert_eq!((output.status.code(), output.stdout.as_slice()), (Some(130), &b""[..]), "{output:?}");
        assert_eq!(root_children(&server).await, ["zookeeper"], "{workload} left something behind");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupt_while_connecting_ends_it() {
    // Accepts, and never says a word.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let running = Running::start(&silent.local_addr().unwrap().to_string(), "get");
    let (_connection, _) = tokio::task::spawn_blocking(move || silent.accept().unwrap()).await.unwrap();
    running.interrupt();
    let output = running.end(|_| {}).await;
    assert_eq!(output.status.code(), Some(130), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupt_ends_the_measurement_and_reports() {
    let server = Server::start().await.unwrap();
    let client = Client::connect(server.connect_string()).await.unwrap();
    let args = "create --connections 1 --depth 1 --seconds 3600 --warmup 0 --json";
    let running = Running::start(&server.connect_string(), args);
    until_at_work(&client).await;
    // Its connection's directory stands. Whether the measurement has begun or is about to: it ends.
    running.interrupt();
    let output = running.end(|_| {}).await;
    if output.status.code() != Some(130) {
        assert!(output.status.success(), "{output:?}");
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert!(report["seconds"].as_f64().unwrap() < 3600.0, "{report}");
    }
    assert_eq!(root_children(&server).await, ["zookeeper"]);
}

/// The server went in the middle of a measurement: the bench waited for it for ever, and by then Ctrl-C did nothing any more.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_goes_is_not_waited_for_after_a_second_interrupt() {
    let server = Server::start().await.unwrap();
    let client = Client::connect(server.connect_string()).await.unwrap();
    let args = "get --connections 1 --depth 1 --keys 1 --seconds 3600 --warmup 0 --json";
    let running = Running::start(&server.connect_string(), args);
    until_at_work(&client).await;
    drop(client);
    // By then it measures, or else it fails on the way there: it must end in any case.
    tokio::time::sleep(Duration::from_secs(1)).await;
    // Waits until every connection is closed, so that the bench knows it before the interrupt.
    server.stop().await;
    let output = running.end(Running::interrupt).await;
    let code = output.status.code();
    // 0: the interrupt came before the loss was noticed, and ended a measurement without a failed operation.
    assert!(matches!(code, Some(0 | 1 | 3 | 130)), "{output:?}");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("could not be cleaned up: interrupted"), "{output:?}");
    if code == Some(1) {
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert!(report["errors"]["CONNECTIONLOSS"].as_u64().unwrap() > 0, "{report}");
    }
}
