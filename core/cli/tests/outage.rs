//! Tests the shell when the servers go down, restart without their data, or lack the chroot. The shell must report the
//! cause, and a script must exit.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Child, Stdio};
use std::time::Duration;

use menagerie_core::embedded::{Server, port};
use menagerie_core::wire::OpCode;
use tokio::net::{TcpListener, TcpStream};

use crate::program::{assert_fails, cli, read_until, stderr, stderr_lines};
use crate::proxy;
use crate::scripted::{ScriptedServer, data};

/// Starts an empty server on `port`. Its sessions survive a stall, whichever timeout the shell requests.
async fn start(port: u16) -> Server {
    Server::builder().port(port).min_session_timeout(Duration::from_secs(30)).start().await.unwrap()
}

/// Starts a shell that reads a script from stdin, runs one command, and disconnects the shell from a 5 s session. Later
/// connections are forwarded to `replacement`, or refused without one. Returns the shell and its connect string.
async fn disconnected_script(args: &[&str], replacement: Option<SocketAddr>) -> (Child, String) {
    let hosts = format!("127.0.0.1:{}", port::free().unwrap());
    let server = ScriptedServer { listener: TcpListener::bind(&hosts).await.unwrap() };
    let mut command = cli(&hosts);
    command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.as_mut().unwrap().write_all(b"get /a\n").unwrap();
    let (mut connection, _) = server.accept_session().await;
    let request = connection.expect(OpCode::GetData).await;
    connection.answer(&request, 3, &data("2")).await;
    assert_eq!(BufReader::new(child.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap(), "2");
    // Shorten the timeout only in the last handshake, so that a stall during the setup cannot start the outage.
    connection.disconnect().await;
    let (mut connection, _) = server.accept().await;
    if let Some(address) = replacement {
        tokio::spawn(forward_all(server.listener, address));
    } else {
        drop(server);
    }
    connection.grant(5000).await;
    connection.disconnect().await;
    // If the shell missed this brief connection, its outage timer still uses the previous session timeout. Send an
    // empty line, which makes it recompute the timer with the 5 s timeout.
    child.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
    (child, hosts)
}

async fn forward_all(listener: TcpListener, address: SocketAddr) {
    while let Ok((mut shell, _)) = listener.accept().await {
        tokio::spawn(async move {
            let mut upstream = TcpStream::connect(address).await?;
            tokio::io::copy_bidirectional(&mut shell, &mut upstream).await
        });
    }
}

/// Asserts that the shell exits because of the outage, and returns its error message.
async fn outage_message(mut child: Child) -> String {
    // Keep stdin open, to show that the shell does not exit because of EOF.
    let _input = child.stdin.take();
    let output = tokio::task::spawn_blocking(|| child.wait_with_output()).await.unwrap().unwrap();
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let message = stderr(&output);
    assert!(message.starts_with("error: no connection for 5.0 s: no server available: "), "{message}");
    message
}

/// Regression test: when the servers went down during a script, the shell waited forever and printed nothing.
#[tokio::test(flavor = "multi_thread")]
async fn script_exits_with_the_cause_when_servers_are_down() {
    let (mut child, hosts) = disconnected_script(&[], None).await;
    child.stdin.as_mut().unwrap().write_all(b"get /a\n").unwrap();
    let message = outage_message(child).await;
    assert!(message.contains(&format!("{hosts}: connection refused\n  hint: is a server running there?")), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn script_exits_or_reports_the_cause_when_servers_lost_their_data() {
    let empty = Server::start().await.unwrap();
    let (exiting, _) = disconnected_script(&[], Some(empty.address())).await;
    // The cause comes from a `srvr` probe, which on a slow machine may not finish before `exiting` exits. So check the
    // cause with a second shell, which keeps running and prints its error repeatedly.
    let (mut waiting, _) = disconnected_script(&["--waitforconnection"], Some(empty.address())).await;
    outage_message(exiting).await;
    read_until(&mut stderr_lines(&mut waiting).take(8), "the server is behind this client: its last zxid is 0x0");
    waiting.kill().unwrap();
    waiting.wait().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn waitforconnection_reports_the_cause_and_continues() {
    let port = port::free().unwrap();
    let hosts = format!("127.0.0.1:{port}");
    let mut command = cli(&hosts);
    command.args(["--timeout", "5000", "--waitforconnection", "ls", "/"]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let first_line = tokio::task::spawn_blocking(move || lines.next().unwrap().unwrap()).await.unwrap();
    assert!(first_line.starts_with("still waiting: no connection for 5.0 s: no server available: "), "{first_line}");
    let _server = start(port).await;
    let output = tokio::task::spawn_blocking(|| child.wait_with_output()).await.unwrap().unwrap();
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(0), &b"[zookeeper]\n"[..]), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_chroot_is_named_in_the_error() {
    let server = Server::start().await.unwrap();
    let hosts = format!("{}/app", server.connect_string());
    for words in [&["get", "/a"][..], &["ls", "/"], &["stat", "/"], &["create", "/a"], &["set", "/a", "x"]] {
        assert_fails(cli(&hosts).args(words), 1, "the chroot /app does not exist");
    }
}

/// Regression test: `diff -to` waited forever if the second ensemble went down while it had no request in flight.
#[tokio::test(flavor = "multi_thread")]
async fn diff_exits_when_the_second_ensemble_is_down() {
    let first = Server::start().await.unwrap();
    // No other test can take this port after the listener is closed.
    let hosts = format!("127.0.0.1:{}", port::free().unwrap());
    let second = ScriptedServer { listener: TcpListener::bind(&hosts).await.unwrap() };
    // Unlike a real server, this one cannot expire the short session during a stall.
    let session = tokio::spawn(async move {
        let (mut connection, _) = second.accept().await;
        drop(second);
        connection.grant(5000).await;
        connection
    });
    let (listener, address) = proxy::listen().await;
    let mut command = tokio::process::Command::from(cli(&address));
    command.args(["diff", "-to", &hosts, "/"]);
    command.kill_on_drop(true);
    // `diff` reads the first subtree's root before it sends a request to the second ensemble.
    let stop_second = async move { session.await.unwrap().disconnect().await };
    let forward = async {
        proxy::run_before(listener, first.connect_string(), (OpCode::GetAcl, "/"), stop_second).await;
        std::future::pending::<std::process::Output>().await
    };
    let output = tokio::select! {
        output = tokio::time::timeout(Duration::from_secs(90), command.output()) => output.unwrap().unwrap(),
        output = forward => output,
    };
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let message = stderr(&output);
    assert!(message.starts_with("error: no connection for ") && message.contains(&hosts), "{message}");
}

/// Regression test: a script that only waited for watch events printed nothing when its session expired, and exited 0.
#[tokio::test(flavor = "multi_thread")]
async fn script_reports_that_an_expiry_has_ended_its_watches() {
    let server = ScriptedServer::start().await;
    let mut command = cli(&server.listener.local_addr().unwrap().to_string());
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.as_mut().unwrap().write_all(b"get -w /a\n").unwrap();
    let (mut connection, _) = server.accept_session().await;
    let request = connection.expect(OpCode::GetData).await;
    connection.answer(&request, 3, &data("2")).await;
    connection.disconnect().await;
    let (mut connection, _) = server.accept().await;
    connection.grant(0).await;
    let mut errors = stderr_lines(&mut child);
    let reported = tokio::task::spawn_blocking(move || read_until(&mut errors, "the session has expired"));
    tokio::time::timeout(Duration::from_mins(1), reported).await.unwrap().unwrap();
    drop(child.stdin.take());
    assert_eq!(child.wait().unwrap().code(), Some(3));
}
