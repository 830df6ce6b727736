//! Tests that a client outlives its sessions, and that its heartbeats do not depend on the application's runtime.
#![allow(clippy::disallowed_methods, reason = "a test starts tasks and threads as an application does")]
#![cfg(feature = "client")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::BytesMut;
use menagerie_core::client::{
    Client, Connect, Duplex, OpenStreamFuture, SessionCredentials, SessionState, Version, WatchedEventKind,
};
use menagerie_core::wire::jute::Decode;
use menagerie_core::wire::proto::{AuthPacket, MultiResponse, MultiResult, WatchableReadRequest, WatcherEvent, xid};
use menagerie_core::wire::{HostPort, OpCode, Zxid};
use tokio::io::DuplexStream;
use tokio::time::Instant;

use crate::scripted::{NO_NODE, ScriptedServer, ScriptedServerConnection, TEST_TIMEOUT, TIMEOUT_MS, data};

const SESSION_EXPIRED: i32 = -112;
const AUTH_FAILED: i32 = -115;

/// Drops the client's connection, and reports its session as expired when it reconnects.
async fn expire(server: &ScriptedServer, connection: ScriptedServerConnection) {
    drop(connection);
    server.accept().await.0.grant(0).await;
}

/// Accepts the client's next connection, checks that it asks for a new session, and grants it as `id`.
async fn grant_new(server: &ScriptedServer, id: i64) -> ScriptedServerConnection {
    let (mut connection, request) = server.accept().await;
    assert_eq!(request.session_id, 0);
    connection.grant_as(id, TIMEOUT_MS, false).await;
    connection
}

/// Checks that the next request on `connection` is a read of `path` through `client`, and that it succeeds.
async fn assert_next_read(client: &Client, connection: &mut ScriptedServerConnection, path: &str) {
    let call = client.get_data(path);
    let request = connection.expect_and_answer(OpCode::GetData, 5, &data("x")).await;
    assert_eq!(WatchableReadRequest::from_bytes(&request.record).unwrap().path, client.complete_path(path));
    call.await.unwrap();
}

/// Regression test: `connect` failed with an expiry if its new session expired before the first login had finished.
#[cfg(feature = "sasl")]
#[tokio::test]
async fn connect_replaces_a_session_that_expires_during_the_first_login() {
    let server = ScriptedServer::start().await;
    let script = async {
        let mut connection = grant_new(&server, 7).await;
        connection.expect(OpCode::Sasl).await;
        expire(&server, connection).await;
        grant_new(&server, 8).await.expect(OpCode::Sasl).await;
    };
    tokio::select! {
        connected = server.builder().sasl("bob", "secret").connect() => panic!("{:?}", connected.err()),
        () = script => {}
    }
}

#[tokio::test]
async fn calls_made_for_the_old_session_never_run_in_the_new_one() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let (bound, mut states) = (client.chroot("/app").unwrap().bind_session(), client.states());
    let watch = client.exists_and_watch("/a");
    connection.expect_and_reply(OpCode::Exists, 3, NO_NODE).await;
    let (_, watch) = watch.await.unwrap();
    drop(connection);
    assert_eq!(states.next().await, Some(SessionState::Suspended));
    let (queued, queued_bound) = (client.delete("/a", Version::Any), bound.delete("/a", Version::Any));
    server.accept().await.0.grant(0).await;

    let (queued, queued_bound) = (queued.await.unwrap_err(), queued_bound.await.unwrap_err());
    assert!(queued.is_session_expired() && queued.is_retryable() && !queued.may_have_applied(), "{queued}");
    assert!(queued_bound.is_session_expired() && !queued_bound.is_retryable(), "{queued_bound}");
    assert_eq!(watch.changed().await.kind, WatchedEventKind::SessionExpired);
    assert!(bound.has_ended() && !client.has_ended() && !bound.unbound().has_ended());
    assert!(bound.delete("/a", Version::Any).await.unwrap_err().is_session_expired());

    let (mut connection, request) = server.accept().await;
    assert_eq!((request.session_id, request.last_zxid_seen), (0, Zxid(3)));
    connection.grant_as(8, TIMEOUT_MS, false).await;
    assert_next_read(&client, &mut connection, "/b").await;
    assert_next_read(&bound.current_session().unwrap(), &mut connection, "/b").await;
    assert_eq!((client.session_id(), bound.session_id()), (8, 7));
    assert_eq!(
        (states.next().await, states.next().await),
        (Some(SessionState::Expired), Some(SessionState::Connected))
    );
}

#[tokio::test]
async fn reply_that_reports_the_expiry_installs_the_new_session_first() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let (first, call) = (client.bind_session(), client.delete("/a", Version::Any));
    connection.expect_and_reply(OpCode::Delete, 3, SESSION_EXPIRED).await;
    assert!(call.await.unwrap_err().is_session_expired() && first.has_ended());

    // If the session expires during a multi, Apache ZooKeeper reports that in an operation's result, not in the reply
    // header.
    let (second, call) = (client.bind_session(), client.multi().delete("/a", Version::Any).commit());
    let mut connection = grant_new(&server, 8).await;
    connection
        .expect_and_answer(
            OpCode::Multi,
            4,
            &MultiResponse { results: vec![MultiResult::Error { err: SESSION_EXPIRED }] },
        )
        .await;
    assert!(call.await.unwrap_err().is_session_expired() && second.has_ended());
    assert!(!client.current_session().unwrap().has_ended());
}

#[tokio::test]
async fn new_session_has_the_updated_hosts_and_credentials() {
    let (before, after) = (ScriptedServer::start().await, ScriptedServer::start().await);
    let (client, mut connection) = before.connect().await;
    let (expired, auth) = (client.bind_session(), client.add_auth("digest", "app:secret"));
    connection.expect(OpCode::Auth).await;
    connection.reply(xid::AUTH, 0, 0, &[]).await;
    auth.await.unwrap();
    client.set_hosts(after.address().to_string()).unwrap();
    expire(&after, connection).await;
    for id in [8, 9] {
        let mut connection = grant_new(&after, id).await;
        let packet = AuthPacket::from_bytes(&connection.expect(OpCode::Auth).await.record).unwrap();
        assert_eq!(packet.auth, Some("app:secret".into()));
        assert_next_read(&client, &mut connection, "/a").await;
        assert!(expired.add_auth("digest", "never:sent").await.unwrap_err().is_session_expired());
        expire(&after, connection).await;
    }

    // Credentials that are rejected in a new session end the client.
    let mut connection = grant_new(&after, 10).await;
    connection.expect(OpCode::Auth).await;
    connection.reply(xid::AUTH, 0, AUTH_FAILED, &[]).await;
    assert_eq!(client.states().ended().await, SessionState::AuthFailed);
    assert!(expired.current_session().unwrap_err().is_auth_failed());
}

/// Regression test: credentials that `add_auth` had refused as too large were sent in every later session.
#[tokio::test]
async fn oversized_credentials_are_not_kept_for_later_sessions() {
    let server = ScriptedServer::start().await;
    let (client, connection) = server.connect_with(server.builder().max_request_bytes(32)).await;
    client.add_auth("digest", "app:a-password-above-the-limit").await.unwrap_err();
    expire(&server, connection).await;
    let mut connection = grant_new(&server, 8).await;
    assert_next_read(&client, &mut connection, "/a").await;
}

#[tokio::test]
async fn expired_handle_keeps_the_client_open_and_closes_the_new_session() {
    let server = ScriptedServer::start().await;
    for is_dropped in [false, true] {
        let (client, connection) = server.connect().await;
        let (expired, mut states) = (client.bind_session(), client.states());
        let values = (client.extension(|| 1_u8), client.client_extension(|| 1_u8));
        drop(client);
        expire(&server, connection).await;
        let mut connection = grant_new(&server, 8).await;
        let renewed = expired.unbound();
        assert_eq!((*values.0, *renewed.extension(|| 2_u8), *renewed.client_extension(|| 2_u8)), (1, 2, 1));
        drop(renewed);
        let close = async move { if is_dropped { Ok(()) } else { expired.close().await } };
        let (closed, _) = tokio::join!(close, connection.expect_and_reply(OpCode::CloseSession, 6, 0));
        closed.unwrap();
        assert_eq!(states.ended().await, SessionState::Closed);
    }
}

#[tokio::test]
async fn single_session_client_ends_with_its_session() {
    let server = ScriptedServer::start().await;
    let (client, connection) = server.connect_with(server.builder().single_session()).await;
    expire(&server, connection).await;
    assert_eq!(client.states().ended().await, SessionState::Expired);
    let error = client.exists("/").await.unwrap_err();
    assert!(error.is_session_expired() && !error.is_retryable(), "{error}");
    assert!(client.current_session().unwrap_err().is_session_expired());
}

#[tokio::test]
async fn only_connect_fails_if_the_session_to_resume_has_expired() {
    let server = ScriptedServer::start().await;
    let builder = server.builder().resume(SessionCredentials { id: 7, password: [9; 16], last_zxid: Zxid::ZERO });
    let (refused, ()) = tokio::join!(builder.clone().connect(), async { server.accept().await.0.grant(0).await });
    assert!(refused.unwrap_err().is_session_expired());

    let lazy = builder.clone().connect_lazily().unwrap();
    let (mut connection, request) = server.accept().await;
    assert_eq!(request.session_id, 7, "the failed `connect` must not ask for a new session");
    connection.grant(0).await;
    let mut lazy_connection = grant_new(&server, 8).await;
    assert_next_read(&lazy, &mut lazy_connection, "/a").await;

    let (resumed, connection) = server.connect_with(builder).await;
    expire(&server, connection).await;
    assert_next_read(&resumed, &mut grant_new(&server, 9).await, "/a").await;
}

/// A connector that hands the server's end of each in-memory stream to the test.
#[derive(Debug)]
struct InMemoryConnector(tokio::sync::mpsc::UnboundedSender<DuplexStream>);

impl Connect for InMemoryConnector {
    fn connect(&self, _host: HostPort) -> OpenStreamFuture {
        let (client_end, server_end) = tokio::io::duplex(1 << 16);
        self.0.send(server_end).unwrap();
        Box::pin(async { Ok(Box::new(client_end) as Box<dyn Duplex>) })
    }
}

/// Returns a client in the test's runtime, and a function that accepts its next connection.
pub(super) fn in_memory() -> (Client, impl AsyncFnMut() -> ScriptedServerConnection<DuplexStream>) {
    let (sender, mut streams) = tokio::sync::mpsc::unbounded_channel();
    let builder = Client::builder().hosts("one:1").connector(Arc::new(InMemoryConnector(sender)));
    let accept = async move || {
        let mut connection = ScriptedServerConnection { stream: streams.recv().await.unwrap(), input: BytesMut::new() };
        connection.frame().await.unwrap();
        connection
    };
    (builder.dedicated_thread(false).connect_lazily().unwrap(), accept)
}

#[tokio::test(start_paused = true)]
async fn client_backs_off_while_sessions_expire_at_once() {
    let (client, mut accept) = in_memory();
    let (mut states, began, mut expiries) = (client.states(), Instant::now(), 0);
    let mut connection = accept().await;
    while began.elapsed() < Duration::from_secs(10) {
        connection.grant(0).await;
        expiries += 1;
        connection = accept().await;
    }
    assert!((10..20).contains(&expiries), "{expiries} sessions in ten seconds");
    for _ in 0..expiries {
        assert_eq!(states.next().await, Some(SessionState::Expired));
    }
    assert_eq!(states.next().await, Some(SessionState::Connecting));

    // A session that lasted at least `MIN_STABLE_LIFETIME` is replaced without delay.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let expired_at = Instant::now();
    connection.grant(0).await;
    accept().await;
    assert_eq!(expired_at.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn close_that_races_with_an_expiry_ends_the_client() {
    let (client, mut accept) = in_memory();
    let mut connection = accept().await;
    let mut states = client.states();
    // The session task reads the expiry first. The close command is already queued when it starts the next session.
    connection.grant(0).await;
    client.close().await.unwrap();
    assert_eq!((client.state(), states.ended().await), (SessionState::Closed, SessionState::Closed));
    assert!(client.exists("/").await.unwrap_err().is_closed() && client.current_session().unwrap_err().is_closed());
}

#[tokio::test(start_paused = true)]
async fn close_cancels_background_work() {
    let (client, _accept) = in_memory();
    let (alive, dropped) = tokio::sync::oneshot::channel::<()>();
    client.spawn(async move {
        std::future::pending::<()>().await;
        drop(alive);
    });
    let _unconfirmed = client.close().await;
    assert!(tokio::time::timeout(TEST_TIMEOUT, dropped).await.is_ok());
}

#[tokio::test]
async fn blocked_background_work_does_not_stop_the_session() {
    let (_server, client, mut connection) = ScriptedServer::with_client().await;
    let ((unblock, blocked), (started, has_started)) = (mpsc::channel::<()>(), mpsc::channel());
    client.spawn(async move {
        started.send(()).unwrap();
        blocked.recv().unwrap_err();
    });
    // This wait blocks the test's only runtime thread, so it also checks that the spawned task runs elsewhere.
    has_started.recv_timeout(TEST_TIMEOUT).unwrap();
    assert_next_read(&client, &mut connection, "/a").await;
    drop(unblock);
}

#[tokio::test]
async fn clients_of_one_runtime_share_the_session_thread() {
    let (sender, threads) = mpsc::channel();
    let clients: Vec<_> = (0..3).map(|_| Client::builder().hosts("127.0.0.1:1").connect_lazily().unwrap()).collect();
    for client in &clients {
        let sender = sender.clone();
        client.spawn_on_session_thread(async move { sender.send(std::thread::current().id()).unwrap() });
    }
    let [first, second, third] = [(); 3].map(|()| threads.recv_timeout(TEST_TIMEOUT).unwrap());
    assert!(first == second && second == third && first != std::thread::current().id());
}

/// Regression test: a watch event's zxid was missing from the last seen zxid that the client uses to resume a session
/// or open a new one. A lagging server could then answer reads with the state from before that event.
#[tokio::test]
async fn zxid_of_an_event_is_passed_to_a_resumed_or_new_session() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let watch = client.exists_and_watch("/a");
    connection.expect_and_reply(OpCode::Exists, 3, NO_NODE).await;
    let (_, watch) = watch.await.unwrap();
    let created = WatcherEvent { kind: 1, state: 3, path: "/a".to_owned() };
    connection.reply(xid::NOTIFICATION, 5, 0, &menagerie_core::wire::jute::Encode::to_bytes(&created)).await;
    assert_eq!(watch.changed().await.kind, WatchedEventKind::NodeCreated);
    assert_eq!(client.session().unwrap().last_zxid, Zxid(5));
    expire(&server, connection).await;
    let (_connection, request) = server.accept().await;
    assert_eq!((request.session_id, request.last_zxid_seen), (0, Zxid(5)));
}
