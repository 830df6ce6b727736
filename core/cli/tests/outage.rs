//! Tests the shell when the servers go down, restart without their data, or lack the chroot. The shell must report the
//! cause, and a script must exit.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};
use std::time::Duration;

use menagerie_core::embedded::{Server, port};
use menagerie_core::wire::OpCode;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use crate::delete_all::proxy;
use crate::program::{cli, menagerie, stderr};
use crate::scripted::ScriptedServer;

/// Starts an empty server on `port`. Its sessions survive a stall, whichever timeout the shell requests.
async fn start(port: u16) -> Server {
    Server::builder().port(port).min_session_timeout(Duration::from_secs(30)).start().await.unwrap()
}

/// Starts a shell that reads a script from stdin. Runs a few commands and leaves stdin open.
///
/// The shell exits after 5 s without a connection. A shorter timeout could expire during the test's setup.
fn script(hosts: &str) -> Child {
    let mut command = cli(hosts);
    command.args(["--timeout", "5000"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.as_mut().unwrap().write_all(b"create /a 1\nset /a 2\nget /a\n").unwrap();
    let mut out = BufReader::new(child.stdout.as_mut().unwrap()).lines();
    assert_eq!((out.next().unwrap().unwrap(), out.next().unwrap().unwrap()), ("Created /a".to_owned(), "2".to_owned()));
    child
}

/// Regression test: when the servers went down during a script, the shell waited forever and printed nothing.
#[tokio::test(flavor = "multi_thread")]
async fn script_exits_with_the_cause_when_servers_are_down() {
    let server = Server::start().await.unwrap();
    let listener = TcpListener::bind(("127.0.0.1", port::free().unwrap())).await.unwrap();
    let (hosts, address) = (listener.local_addr().unwrap().to_string(), server.address());
    let forward = tokio::spawn(async move {
        let (mut shell, _) = listener.accept().await.unwrap();
        drop(listener);
        let mut upstream = TcpStream::connect(address).await.unwrap();
        // An error means that the server has reset the connection. Pass that on as a close too.
        if tokio::io::copy_bidirectional(&mut shell, &mut upstream).await.is_err() {
            let _ = shell.shutdown().await;
            let _ = tokio::io::copy(&mut shell, &mut tokio::io::sink()).await;
        }
    });
    let mut child = script(&hosts);
    server.stop().await;
    // Wait until the shell has closed its end. An earlier command would fail with a connection loss instead of waiting.
    forward.await.unwrap();
    let mut input = child.stdin.take().unwrap();
    input.write_all(b"get /a\n").unwrap();
    // Keep stdin open, to show that the shell does not exit because of EOF.
    let output = tokio::task::spawn_blocking(|| child.wait_with_output()).await.unwrap().unwrap();
    drop(input);
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let message = stderr(&output);
    assert!(message.starts_with("error: no connection for 5.0 s: no server available: "), "{message}");
    assert!(message.contains(&format!("{hosts}: connection refused\n  hint: is a server running there?")), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn script_exits_with_the_cause_when_servers_lost_their_data() {
    // The shell probes for the cause only once, 2 s into the outage. A restart can take longer on a slow disk, so the
    // empty server starts in advance, and a proxy falls back to it.
    let (server, empty) = (Server::start().await.unwrap(), Server::start().await.unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (hosts, addresses) = (listener.local_addr().unwrap().to_string(), [server.address(), empty.address()]);
    tokio::spawn(async move {
        while let Ok((mut shell, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut upstream = TcpStream::connect(addresses.as_slice()).await?;
                tokio::io::copy_bidirectional(&mut shell, &mut upstream).await
            });
        }
    });
    let mut child = script(&hosts);
    let input = child.stdin.take().unwrap();
    server.stop().await;
    let output = tokio::task::spawn_blocking(|| child.wait_with_output()).await.unwrap().unwrap();
    drop(input);
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let message = stderr(&output);
    assert!(message.contains("the server is behind this client: its last zxid is 0x0"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waitforconnection_reports_the_cause_and_continues() {
    let port = port::free().unwrap();
    let hosts = format!("127.0.0.1:{port}");
    let mut command = cli(&hosts);
    command.args(["--timeout", "1000", "--waitforconnection", "ls", "/"]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let first_line = tokio::task::spawn_blocking(move || lines.next().unwrap().unwrap()).await.unwrap();
    assert!(first_line.starts_with("still waiting: no connection for 1.0 s: no server available: "), "{first_line}");
    let _server = start(port).await;
    let output = tokio::task::spawn_blocking(|| child.wait_with_output()).await.unwrap().unwrap();
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(0), &b"[zookeeper]\n"[..]), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_chroot_is_named_in_the_error() {
    let server = Server::start().await.unwrap();
    let hosts = format!("{}/app", server.connect_string());
    for words in [&["get", "/a"][..], &["ls", "/"], &["stat", "/"], &["create", "/a"], &["set", "/a", "x"]] {
        let output = cli(&hosts).args(words).output().unwrap();
        let message = stderr(&output);
        assert_eq!(output.status.code(), Some(1), "{words:?}: {message}");
        assert!(message.contains("the chroot /app does not exist"), "{words:?}: {message}");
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
        connection.grant(2000).await;
        connection
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut command = tokio::process::Command::from(menagerie());
    command.args(["cli", "--server", &listener.local_addr().unwrap().to_string(), "diff", "-to", &hosts, "/"]);
    command.kill_on_drop(true);
    // `diff` reads the first subtree's root before it sends a request to the second ensemble.
    let stop_second = async move { session.await.unwrap().disconnect().await };
    let forward = async {
        proxy(listener, first.connect_string(), OpCode::GetAcl, "/", stop_second).await;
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
