//! Tests that a client reports why the service is unavailable, both in its log and through its API. The servers run in
//! memory with Tokio's clock paused, so session timeouts take no real time.
#![allow(clippy::disallowed_methods, reason = "a test starts tasks as an application does")]
#![cfg(feature = "client")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::assert_matches;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use menagerie_core::client::{
    Client, ClientBuilder, ClientUnavailableReason, Connect, ConnectFailure, Duplex, OpenStreamFuture, SessionState,
};
use menagerie_core::wire::jute::{Decode, Encode, JuteReader};
use menagerie_core::wire::proto::{ConnectRequest, RequestHeader, StatResponse, WatchableReadRequest, xid};
use menagerie_core::wire::{HostPort, OpCode, Zxid};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::log_capture::LogCapture;
use crate::scripted::{NO_NODE, ScriptedServer, ScriptedServerConnection};
use crate::subscriber::set_subscriber;

const TIMEOUT: Duration = Duration::from_secs(12);
/// A margin after a timeout, so that everything due at the deadline has run.
const MARGIN: Duration = Duration::from_millis(20);

/// The state of the fake service, as its clients observe it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FakeEnsembleState {
    is_up: bool,
    /// The last zxid that the servers have.
    zxid: i64,
    /// The only session id that the servers accept.
    session: i64,
    has_znodes: bool,
}

const HEALTHY: FakeEnsembleState = FakeEnsembleState { is_up: true, zxid: 0x57, session: 7, has_znodes: true };
const DOWN: FakeEnsembleState = FakeEnsembleState { is_up: false, ..HEALTHY };
const EMPTY: FakeEnsembleState = FakeEnsembleState { has_znodes: false, ..HEALTHY };

/// A connector that simulates all servers of the service.
#[derive(Debug)]
struct FakeEnsembleConnector(watch::Sender<FakeEnsembleState>);

impl Connect for FakeEnsembleConnector {
    fn connect(&self, _host: HostPort) -> OpenStreamFuture {
        let service = self.0.subscribe();
        Box::pin(async {
            if !service.borrow().is_up {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let (client_end, server_end) = tokio::io::duplex(1 << 16);
            tokio::spawn(serve(service, server_end));
            Ok(Box::new(client_end) as Box<dyn Duplex>)
        })
    }
}

impl FakeEnsembleConnector {
    fn start(service: FakeEnsembleState) -> Arc<Self> {
        Arc::new(FakeEnsembleConnector(watch::Sender::new(service)))
    }

    /// Changes the service's state and drops all connections.
    fn set_state(&self, service: FakeEnsembleState) {
        self.0.send_replace(service);
    }

    async fn client(self: &Arc<Self>, hosts: &str) -> Client {
        self.builder(hosts).session_timeout(TIMEOUT).connect().await.unwrap()
    }

    /// Returns a builder for a client that runs in the test's runtime, and so on its paused clock.
    fn builder(self: &Arc<Self>, hosts: &str) -> ClientBuilder {
        let connector = Arc::clone(self) as Arc<dyn Connect>;
        Client::builder().hosts(hosts).seed(1).connector(connector).dedicated_thread(false)
    }
}

/// Serves one connection until the service's state changes.
async fn serve(mut changes: watch::Receiver<FakeEnsembleState>, stream: DuplexStream) {
    let service = *changes.borrow_and_update();
    tokio::select! {
        _ = changes.changed() => {}
        () = answer(service, stream) => {}
    }
}

async fn answer(service: FakeEnsembleState, mut stream: DuplexStream) {
    let mut first = [0; 4];
    if stream.read_exact(&mut first).await.is_err() {
        return;
    }
    if &first == b"srvr" {
        let response = format!("Zookeeper version: 3.8.0\nZxid: 0x{:x}\nMode: standalone\n", service.zxid);
        return stream.write_all(response.as_bytes()).await.unwrap();
    }
    let mut connection = ScriptedServerConnection { stream, input: BytesMut::from(&first[..]) };
    let connect_request = ConnectRequest::from_bytes(&connection.frame().await.unwrap()).unwrap();
    if connect_request.last_zxid_seen > Zxid(service.zxid) {
        return;
    }
    if connect_request.session_id != 0 && connect_request.session_id != service.session {
        return connection.grant(0).await;
    }
    connection.grant_as(service.session, TIMEOUT.as_millis() as i32, false).await;
    while let Some(frame) = connection.frame().await {
        let mut reader = JuteReader::new(&frame);
        let RequestHeader { xid, op } = RequestHeader::decode(&mut reader).unwrap();
        if xid == xid::PING || op == OpCode::CloseSession.code() {
            connection.reply(xid, service.zxid, 0, &[]).await;
        } else if service.has_znodes {
            connection.reply(xid, service.zxid, 0, &StatResponse::default().to_bytes()).await;
        } else {
            connection.reply(xid, service.zxid, NO_NODE, &[]).await;
        }
    }
}

/// Drains the captured log and returns the WARN lines.
fn warnings(lines: &LogCapture) -> Vec<String> {
    lines.take().into_iter().filter(|line| line.starts_with("WARN")).collect()
}

/// Drains the captured log, and asserts that it has exactly one warning, which contains all of `parts`.
#[track_caller]
fn assert_one_warning(lines: &LogCapture, parts: &[&str]) {
    let logged = warnings(lines);
    assert!(logged.len() == 1 && parts.iter().all(|part| logged[0].contains(part)), "{logged:?}");
}

/// Returns a client that is bound to its first session and has seen the service's last zxid, its captured log, and the
/// guard that keeps the capture active.
async fn connected(servers: &Arc<FakeEnsembleConnector>) -> (Client, LogCapture, tracing::subscriber::DefaultGuard) {
    let lines = LogCapture::default();
    let guard = set_subscriber(lines.clone());
    let client = servers.client("one:1,two:2").await.bind_session();
    client.exists("/a").await.unwrap();
    assert_eq!((client.unavailable_reason(), client.last_zxid()), (None, Zxid(0x57)));
    tokio::time::sleep(MARGIN).await;
    (client, lines, guard)
}

#[tokio::test(start_paused = true)]
async fn outage_is_logged_periodically_until_the_client_reconnects() {
    let servers = FakeEnsembleConnector::start(HEALTHY);
    let (client, lines, _guard) = connected(&servers).await;
    servers.set_state(DOWN);
    let wait_label = client.label_wait("lock /jobs");
    let call = client.exists("/a");
    tokio::time::sleep(TIMEOUT).await;
    let (failure, label) = ("one:1: connection refused; ", "waiting_for=\"lock /jobs\"");
    assert_one_warning(&lines, &["cannot connect to any server", failure, "queued_requests=1", label]);
    let Some(ClientUnavailableReason::NoServer { since: Some(since), hosts, .. }) = client.unavailable_reason() else {
        unreachable!()
    };
    assert!(hosts.len() == 2 && hosts.iter().all(|host| host.failure == ConnectFailure::Refused));
    assert!(Instant::from_std(since).elapsed() >= TIMEOUT);

    // The warning is repeated at a low rate, and the recovery is logged too.
    drop(wait_label);
    tokio::time::sleep(TIMEOUT * 9).await;
    assert_eq!(warnings(&lines).len(), 3);
    servers.set_state(HEALTHY);
    call.await.unwrap();
    assert_one_warning(&lines, &["reconnected to a server after an outage"]);
    assert_eq!(client.unavailable_reason(), None);
}

/// Checks that the client reports servers that restarted empty or from a backup. Such servers close the connection
/// without a response, because the client has seen a higher zxid.
#[tokio::test(start_paused = true)]
async fn servers_behind_the_client_are_reported() {
    for zxid in [0x0, 0x56] {
        let servers = FakeEnsembleConnector::start(HEALTHY);
        let (client, lines, _guard) = connected(&servers).await;
        servers.set_state(FakeEnsembleState { zxid, session: 8, ..HEALTHY });
        tokio::time::sleep(TIMEOUT).await;
        let older = format!("one:1: the server is behind this client: its last zxid is 0x{zxid:x}");
        assert_one_warning(&lines, &[&older, "last_seen_zxid=0x57"]);
        assert!(client.unavailable_reason().unwrap().to_string().contains(&older));
        let other = servers.client("one:1").await;
        assert_eq!((other.session_id(), client.state()), (8, SessionState::Suspended));

        // Once the servers' zxid has passed the client's, they report the unknown session as expired.
        servers.set_state(FakeEnsembleState { zxid: 0x60, session: 8, ..HEALTHY });
        client.states().ended().await;
        let reason = client.unavailable_reason().unwrap();
        assert_matches!(reason, ClientUnavailableReason::Expired { is_early: false, .. }, "timeout had elapsed");
        assert!(warnings(&lines).iter().any(|line| line.contains("the session has expired")));
    }
}

/// Checks that the client reports possible data loss when its session ends before the timeout. Here the ensemble lost
/// its data and started a new epoch, so its zxids are higher than the client's but it has no record of the session.
#[tokio::test(start_paused = true)]
async fn early_session_expiry_is_reported_as_possible_data_loss() {
    let servers = FakeEnsembleConnector::start(HEALTHY);
    let (client, lines, _guard) = connected(&servers).await;
    servers.set_state(FakeEnsembleState { zxid: 0x1_0000_0000, session: 8, ..HEALTHY });
    assert_eq!(client.states().ended().await, SessionState::Expired);
    assert_one_warning(&lines, &["before its timeout", "lost their data"]);
    let reason = client.unavailable_reason().unwrap();
    assert_matches!(reason, ClientUnavailableReason::Expired { is_early: true, .. });
}

/// Regression test: with a missing chroot, every request failed with `NONODE` and nothing pointed to the connect
/// string.
#[tokio::test(start_paused = true)]
async fn missing_chroot_is_reported() {
    let lines = LogCapture::default();
    let _guard = set_subscriber(lines.clone());
    let servers = FakeEnsembleConnector::start(EMPTY);
    let client = servers.client("one:1,two:2/app").await;
    let error = client.get_data("/a").await.unwrap_err();
    assert!(error.is_no_node());
    assert_eq!(error.to_string(), "GetData /a: NONODE: the chroot /app does not exist");
    assert_eq!(client.unavailable_reason().unwrap().to_string(), "the chroot /app does not exist");
    let outside = client.whole_tree().get_data("/other").await.unwrap_err();
    assert_eq!(outside.to_string(), "GetData /other: NONODE", "not caused by the chroot");
    tokio::time::sleep(TIMEOUT + MARGIN).await;
    assert_one_warning(&lines, &["chroot=\"/app\" the chroot of the connect string does"]);

    servers.set_state(HEALTHY);
    client.states().wait_for(SessionState::is_connected).await;
    assert!(client.exists("/").await.unwrap().is_some());
    assert_eq!(client.unavailable_reason(), None);
}

/// Regression test: a chroot that was deleted and then recreated was still reported as missing.
#[tokio::test(start_paused = true)]
async fn recreated_chroot_is_not_reported_as_missing() {
    let servers = FakeEnsembleConnector::start(HEALTHY);
    let client = servers.client("one:1/app").await;
    tokio::time::sleep(MARGIN).await;

    servers.set_state(EMPTY);
    tokio::time::sleep(MARGIN).await;
    assert!(client.exists("/").await.unwrap().is_none());

    servers.set_state(HEALTHY);
    tokio::time::sleep(MARGIN).await;
    assert!(client.exists("/a").await.unwrap().is_some());
    assert_eq!(client.unavailable_reason(), None);
}

/// Regression test: a program started without a server got no error for 15 s, its session timeout.
#[tokio::test(start_paused = true)]
async fn a_refused_connection_is_reported_at_once() {
    let servers = FakeEnsembleConnector::start(DOWN);
    // A duplicate host must not delay the error.
    let builder = servers.builder("one:1,two:2,two:2");
    let began = Instant::now();
    let error = builder.clone().connect().await.unwrap_err();
    assert!(began.elapsed() < MARGIN, "took {:?} of virtual time", began.elapsed());
    assert!(error.is_refused() && error.is_retryable() && !error.is_timeout());
    let text = error.to_string();
    assert!(text.starts_with("no server available: ") && text.contains("one:1: connection refused"), "{text}");
    assert!(text.contains("two:2: connection refused"), "{text}");

    let waiting = tokio::spawn(builder.wait_for_servers().connect());
    tokio::time::sleep(Duration::from_secs(5)).await;
    servers.set_state(HEALTHY);
    assert!(waiting.await.unwrap().unwrap().state().is_connected());
}

#[tokio::test(start_paused = true)]
async fn established_client_keeps_retrying_refused_connections() {
    let servers = FakeEnsembleConnector::start(HEALTHY);
    let client = servers.client("one:1").await;
    servers.set_state(DOWN);
    let session = client.session().unwrap();
    let resuming = servers.builder("one:1").resume(session).connect();
    let (read, resumed, ()) = tokio::join!(client.exists("/"), resuming, async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        servers.set_state(HEALTHY);
    });
    assert!(read.unwrap().is_some() && resumed.is_ok());
}

#[tokio::test(start_paused = true)]
async fn connect_timeout_and_close_errors_include_the_cause() {
    let servers = FakeEnsembleConnector::start(DOWN);
    let builder = servers.builder("one:1").wait_for_servers();
    let error = builder.connect().await.unwrap_err();
    let text = "no session within the connect timeout: no server available: one:1: connection refused";
    assert_eq!(error.to_string(), text);
    assert!(error.is_timeout() && matches!(error.unavailable_reason(), Some(ClientUnavailableReason::NoServer { .. })));

    servers.set_state(HEALTHY);
    let (client, _lines, _guard) = connected(&servers).await;
    servers.set_state(DOWN);
    let error = client.close().await.unwrap_err().to_string();
    assert!(error.contains("connection refused"), "{error}");
}

/// Regression test: with a session timeout of `Duration::MAX`, two seconds without a server ended the client.
#[tokio::test(start_paused = true)]
async fn longest_session_timeout_survives_an_outage() {
    let servers = FakeEnsembleConnector::start(DOWN);
    let client = servers.builder("one:1").session_timeout(Duration::MAX).connect_lazily().unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    servers.set_state(HEALTHY);
    assert_eq!(client.states().wait_for(SessionState::is_connected).await, SessionState::Connected);
    assert_eq!(client.negotiated_timeout(), TIMEOUT);
}

/// A connector that takes five seconds for each attempt, as name resolution does while the first name server is down.
#[derive(Debug)]
struct SlowConnector(Arc<FakeEnsembleConnector>);

impl Connect for SlowConnector {
    fn connect(&self, host: HostPort) -> OpenStreamFuture {
        let opened = self.0.connect(host);
        Box::pin(async {
            tokio::time::sleep(Duration::from_secs(5)).await;
            opened.await
        })
    }
}

/// Regression test: at the limit of parallel attempts, the oldest was cancelled. With three hosts no attempt lasted
/// five seconds, so a client with a slow resolver never connected.
#[tokio::test(start_paused = true)]
async fn client_connects_when_every_attempt_takes_seconds() {
    let servers = FakeEnsembleConnector::start(HEALTHY);
    for hosts in ["a:1,b:2,c:3", "a:1,b:2,c:3,d:4,e:5,f:6,g:7"] {
        let connector = Arc::new(SlowConnector(Arc::clone(&servers)));
        let client = servers.builder(hosts).connector(connector).session_timeout(TIMEOUT).connect().await.unwrap();
        assert_eq!(client.state(), SessionState::Connected);
    }
}

/// A connector whose host on port 1 accepts at once but does not serve. The other hosts take two seconds to accept.
#[derive(Debug)]
struct BrokenFirstHostConnector {
    servers: Arc<FakeEnsembleConnector>,
    /// Whether the broken host stays silent, instead of closing the connection.
    hangs: bool,
}

impl Connect for BrokenFirstHostConnector {
    fn connect(&self, host: HostPort) -> OpenStreamFuture {
        let (is_broken, hangs, healthy) = (host.port == 1, self.hangs, self.servers.connect(host));
        Box::pin(async move {
            if !is_broken {
                tokio::time::sleep(Duration::from_secs(2)).await;
                return healthy.await;
            }
            let (client_end, mut server_end) = tokio::io::duplex(1 << 16);
            if hangs {
                tokio::spawn(async move { server_end.read_to_end(&mut Vec::new()).await });
            }
            Ok(Box::new(client_end) as Box<dyn Duplex>)
        })
    }
}

/// Regression test: each connection to a server that accepted at once, but had no quorum or hung, cancelled the slower
/// attempts to the healthy servers, so the client never connected.
#[tokio::test(start_paused = true)]
async fn fast_broken_host_does_not_cancel_slow_attempts() {
    let servers = FakeEnsembleConnector::start(HEALTHY);
    for hangs in [false, true] {
        let connector = Arc::new(BrokenFirstHostConnector { servers: Arc::clone(&servers), hangs });
        let builder = servers.builder("a:1,b:2,c:3").connector(connector).session_timeout(TIMEOUT);
        assert_eq!(builder.connect().await.unwrap().state(), SessionState::Connected);
    }
}

#[tokio::test(start_paused = true)]
async fn host_removed_during_a_handshake_is_not_used() {
    let servers = FakeEnsembleConnector::start(HEALTHY);
    // The seed decides whether the attempt to the healthy host starts before the handshake with the broken one.
    for seed in 0..8 {
        let connector = Arc::new(BrokenFirstHostConnector { servers: Arc::clone(&servers), hangs: true });
        let builder = servers.builder("a:1,b:2").seed(seed).connector(connector).session_timeout(TIMEOUT);
        let client = builder.connect_lazily().unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        client.set_hosts("a:1").unwrap();
        tokio::time::sleep(TIMEOUT).await;
        assert_eq!(client.state(), SessionState::Connecting);
    }
}

/// Regression test: the task that warns of a missing chroot kept the client, and so its session, open.
#[tokio::test(start_paused = true)]
async fn dropping_a_client_with_a_missing_chroot_closes_it() {
    let servers = FakeEnsembleConnector::start(EMPTY);
    let client = servers.client("one:1/app").await;
    tokio::time::sleep(MARGIN).await;
    let weak = client.downgrade();
    drop(client);
    tokio::time::sleep(TIMEOUT).await;
    assert!(weak.upgrade().is_none());
}

/// Regression test: the client watched its missing chroot. Before ZooKeeper 3.9, that ends the application's persistent
/// watch on the same path.
#[tokio::test]
async fn missing_chroot_is_checked_without_a_watch() {
    let server = ScriptedServer::start().await;
    let hosts = format!("{}/app", server.address());
    let (_client, mut connection) = server.connect_with(server.builder().hosts(hosts)).await;
    for _ in 0..2 {
        let request = connection.expect_and_reply(OpCode::Exists, 1, NO_NODE).await;
        assert!(!WatchableReadRequest::from_bytes(&request.record).unwrap().watch);
    }
}
