//! Tests the client's task, sockets and handles against a scripted server. The session state machine has its own unit
//! tests, which run in virtual time.
#![allow(clippy::disallowed_methods, reason = "a test starts tasks and threads as an application does")]
#![cfg(feature = "client")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, SessionState, Version, WatchedEventKind};
use menagerie_core::wire::jute::Decode;
use menagerie_core::wire::proto::{
    CheckOrRemoveWatchesRequest, Create2Response, CreateRequest, GetChildrenResponse, GetEphemeralsRequest,
    GetEphemeralsResponse, PathOnlyMessage, SetWatches, StatResponse, WatchableReadRequest,
};
use menagerie_core::wire::{AddWatchMode, CreateMode, OpCode, Stat, Zxid};
use tokio::runtime::Runtime;

use crate::scripted::{NO_NODE, ScriptedServer, ScriptedServerConnection, TEST_TIMEOUT, data};

#[tokio::test]
async fn requests_are_sent_in_call_order() {
    let (_server, client, mut connection) = ScriptedServer::with_client().await;
    let calls: Vec<_> = (0..100).map(|n| client.get_data(&format!("/{n}"))).collect();
    for n in 0..100 {
        let request = connection.expect_and_answer(OpCode::GetData, n, &data("x")).await;
        assert_eq!(WatchableReadRequest::from_bytes(&request.record).unwrap().path, format!("/{n}"));
    }
    // Await in reverse order: the order of awaiting must not matter.
    for call in calls.into_iter().rev() {
        assert_eq!(call.await.unwrap().0, "x");
    }
    assert_eq!(client.last_zxid(), Zxid(99));
}

#[tokio::test]
async fn connection_loss_before_the_reply_leaves_a_write_outcome_unknown() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let create = client.create("/a", "x", CreateMode::Ephemeral);
    let read = client.get_data("/b");
    connection.expect(OpCode::Create2).await;
    connection.expect(OpCode::GetData).await;
    drop(connection);
    let (create, read) = (create.await.unwrap_err(), read.await.unwrap_err());
    assert!(create.is_connection_loss() && create.may_have_applied(), "{create}");
    assert!(read.is_connection_loss() && !read.may_have_applied(), "{read}");
    let (_connection, connect_request) = server.accept_session().await;
    assert_eq!((connect_request.session_id, connect_request.password), (7, Some(Bytes::from_static(&[9; 16]))));
}

#[tokio::test]
async fn session_expiry_reaches_calls_watches_and_state_streams() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let client = client.bind_session();
    let mut states = client.states();
    assert_eq!(states.current(), SessionState::Connected);
    let call = client.exists_and_watch("/a");
    connection.expect_and_reply(OpCode::Exists, 3, NO_NODE).await;
    let (stat, watch) = call.await.unwrap();
    assert_eq!(stat, None);
    drop(connection);
    assert_eq!(states.next().await, Some(SessionState::Suspended));
    assert!(client.valid_until().is_some());
    let queued = client.get_data("/a");
    let (mut connection, connect_request) = server.accept().await;
    assert_eq!(connect_request.last_zxid_seen, Zxid(3));
    connection.grant(0).await;
    assert_eq!(states.next().await, Some(SessionState::Expired));
    assert!(queued.await.unwrap_err().is_session_expired());
    assert!(client.get_data("/a").await.unwrap_err().is_session_expired());
    assert_eq!(watch.changed().await.kind, WatchedEventKind::SessionExpired);
    assert_eq!(client.valid_until(), None);
}

#[tokio::test]
async fn client_skips_a_lagging_server() {
    let (one, other) = (ScriptedServer::start().await, ScriptedServer::start().await);
    let hosts = format!("{},{}", one.address(), other.address());
    let read = async {
        let client = Client::builder().hosts(hosts).connect_timeout(TEST_TIMEOUT).connect().await.unwrap();
        client.get_data("/a").await.unwrap();
    };
    let serve = async {
        // A server whose last zxid is behind the client's closes the connection without a response. The client shuffles
        // the hosts, so the first server that it tries plays that role.
        let (lagging, current) = tokio::select! {
            _closed = one.accept() => (&one, &other),
            _closed = other.accept() => (&other, &one),
        };
        let mut connection = loop {
            tokio::select! {
                (connection, _) = lagging.accept() => drop(connection),
                (mut connection, _) = current.accept_session() => {
                    // With two hosts, the handshake times out after a stall of 3 s, and the client connects again.
                    if connection.receive().await {
                        break connection;
                    }
                }
            }
        };
        connection.expect_and_answer(OpCode::GetData, 5, &data("x")).await;
        connection
    };
    let ((), _connection) = tokio::join!(read, serve);
}

#[tokio::test]
async fn watch_survives_a_reconnect_and_fires_for_a_missed_change() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let app = client.chroot("/app").unwrap();
    let call = app.get_data_and_watch("/a");
    let request = connection.expect_and_answer(OpCode::GetData, 5, &data("x")).await;
    let sent = WatchableReadRequest::from_bytes(&request.record).unwrap();
    assert_eq!((sent.path.as_str(), sent.watch), ("/app/a", true));
    let (_, _, watch) = call.await.unwrap();
    drop(connection);
    let (mut connection, _) = server.accept_session().await;
    let request = connection.expect(OpCode::SetWatches).await;
    let record = SetWatches::from_bytes(&request.record).unwrap();
    assert_eq!((record.relative_zxid, record.data), (Zxid(5), vec!["/app/a".to_owned()]));
    connection.notify(3, "/app/a").await;
    connection.reply(request.xid, 6, 0, &[]).await;
    let event = watch.changed().await;
    assert_eq!((event.kind, event.path.as_str()), (WatchedEventKind::NodeDataChanged, "/a"));
}

#[tokio::test]
async fn a_dropped_watch_is_removed_from_the_server() {
    let (_server, client, mut connection) = ScriptedServer::with_client().await;
    let call = client.get_data_and_watch("/a");
    connection.expect_and_answer(OpCode::GetData, 5, &data("x")).await;
    drop(call.await.unwrap());
    let request = connection.expect(OpCode::RemoveWatches).await;
    let record = CheckOrRemoveWatchesRequest::from_bytes(&request.record).unwrap();
    assert_eq!((record.path.as_str(), record.kind), ("/a", 2));
    // If the call is dropped before its reply arrives, the watch is removed after the reply.
    let call = client.get_data_and_watch("/b");
    connection.reply(request.xid, 5, -121, &[]).await;
    let request = connection.expect(OpCode::GetData).await;
    drop(call);
    connection.answer(&request, 5, &data("x")).await;
    assert_eq!(connection.request().await.op, OpCode::RemoveWatches);
}

#[tokio::test]
async fn dropped_call_does_not_affect_other_calls() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let (first, second) = (client.get_data("/a"), client.get_children("/b"));
    let request = connection.expect(OpCode::GetData).await;
    drop(first);
    connection.answer(&request, 5, &data("x")).await;
    connection.expect_and_answer(OpCode::GetChildren, 5, &GetChildrenResponse { children: vec!["c".into()] }).await;
    assert_eq!(second.await.unwrap(), ["c"]);
    drop(connection);
    client.states().wait_for(|state| state == SessionState::Suspended).await;
    drop(client.delete("/never", Version::Any));
    let kept = client.set_data("/a", "y", 3);
    let (mut connection, _) = server.accept_session().await;
    connection.expect_and_answer(OpCode::SetData, 6, &StatResponse::default()).await;
    kept.await.unwrap();
}

#[tokio::test]
async fn persistent_watch_yields_events_and_resynced_after_a_reconnect() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let call = client.watch("/a", AddWatchMode::Persistent);
    connection.expect_and_answer(OpCode::AddWatch, 5, &0_i32).await;
    let mut watch = call.await.unwrap();
    connection.notify(1, "/a").await;
    connection.notify(4, "/a").await;
    assert_eq!(watch.next().await.unwrap().kind, WatchedEventKind::NodeCreated);
    assert_eq!(watch.next().await.unwrap().kind, WatchedEventKind::NodeChildrenChanged);
    drop(connection);
    let (mut connection, _) = server.accept_session().await;
    assert_eq!(watch.next().await.unwrap().kind, WatchedEventKind::Resynced);
    connection.expect(OpCode::SetWatches2).await;
    drop(client);
    connection.expect_and_reply(OpCode::CloseSession, 6, 0).await;
    assert_eq!(watch.next().await.unwrap().kind, WatchedEventKind::Closed);
    assert_eq!(watch.next().await, None);
}

#[tokio::test]
async fn slow_watch_consumer_gets_resynced_on_overflow() {
    let (_server, client, mut connection) = ScriptedServer::with_client().await;
    let call = client.chroot("/app").unwrap().watch("/a", AddWatchMode::PersistentRecursive);
    connection.expect_and_answer(OpCode::AddWatch, 5, &0_i32).await;
    let mut watch = call.await.unwrap();
    for n in 0..4100 {
        connection.notify(1, &format!("/app/a/{n}")).await;
    }
    // The `sync` reply arrives after all the events.
    let sync = client.sync("/");
    connection.expect_and_answer(OpCode::Sync, 5, &PathOnlyMessage { path: "/".into() }).await;
    sync.await.unwrap();
    let event = watch.next().await.unwrap();
    assert_eq!((event.kind, event.path.as_str()), (WatchedEventKind::Resynced, "/a"));
    // `Resynced` also replaces the event that overflowed the queue (number 4096).
    for n in 4097..4100 {
        let event = watch.next().await.unwrap();
        assert_eq!((event.kind, event.path), (WatchedEventKind::NodeCreated, format!("/a/{n}")));
    }
}

/// Regression test: the client refused a sequential create whose path ends in `/.` or `/..`, although the sequence
/// number makes the name valid.
#[tokio::test]
async fn sequential_path_is_validated_with_its_sequence_number() {
    let (_server, client, _connection) = ScriptedServer::with_client().await;
    let is_valid = |path: &str, mode: CreateMode| client.validate_create(path, Bytes::new(), mode.into()).is_ok();
    for path in ["/", "/.", "/a/", "/a/.", "/a/.."] {
        assert!(is_valid(path, CreateMode::PersistentSequential), "{path}");
    }
    for path in ["", ".", "a/.", "//", "//.", "/a//", "/./.", "/../a"] {
        assert!(!is_valid(path, CreateMode::PersistentSequential), "{path}");
    }
    assert!(!is_valid("/a/.", CreateMode::Persistent));
}

#[tokio::test]
async fn dropping_the_last_clone_closes_the_session() {
    let (_server, client, mut connection) = ScriptedServer::with_client().await;
    let weak = client.downgrade();
    let call = client.create("/a", "x", CreateMode::PersistentSequential);
    let other = client.chroot("/x").unwrap();
    drop(client);
    let request = connection.expect(OpCode::Create2).await;
    assert_eq!(CreateRequest::from_bytes(&request.record).unwrap().flags, 2);
    let created = Create2Response { path: "/a0000000000".into(), stat: Stat::default() };
    connection.answer(&request, 5, &created).await;
    assert_eq!(call.await.unwrap().path, "/a0000000000");
    assert!(weak.upgrade().is_some());
    drop(other);
    assert!(weak.upgrade().is_none());
    connection.expect(OpCode::CloseSession).await;
}

/// Regression test: when the last `Client` was dropped while disconnected, the session task exited as soon as its
/// request channel closed. Queued calls failed and `closeSession` was never sent, so ephemeral znodes remained until
/// the session expired.
#[tokio::test]
async fn dropping_the_last_clone_while_disconnected_sends_queued_calls_and_closes() {
    let (server, client, connection) = ScriptedServer::with_client().await;
    drop(connection);
    client.states().wait_for(|state| state == SessionState::Suspended).await;
    let call = client.set_data("/a", "x", Version::Any);
    drop(client);
    let (mut connection, connect_request) = server.accept_session().await;
    assert_eq!(connect_request.session_id, 7);
    let request = connection.expect(OpCode::SetData).await;
    let close = connection.expect(OpCode::CloseSession).await;
    connection.answer(&request, 5, &StatResponse::default()).await;
    call.await.unwrap();
    connection.reply(close.xid, 6, 0, &[]).await;
    assert!(connection.frame().await.is_none(), "the client must close the connection");
}

/// If the last `Client` is dropped while connected, requests in flight still get their replies, however slow the server
/// is.
#[tokio::test]
async fn dropping_the_last_clone_still_delivers_pending_replies() {
    let (_server, client, mut connection) = ScriptedServer::with_client().await;
    let call = client.set_data("/a", "x", Version::Any);
    drop(client);
    let request = connection.expect(OpCode::SetData).await;
    connection.expect(OpCode::CloseSession).await;
    connection.answer(&request, 5, &StatResponse::default()).await;
    call.await.unwrap();
}

#[tokio::test]
async fn close_waits_for_the_server_reply() {
    let (_server, client, mut connection) = ScriptedServer::with_client().await;
    let close = tokio::spawn({
        let client = client.clone();
        async move { client.close().await }
    });
    let request = connection.expect(OpCode::CloseSession).await;
    assert!(!close.is_finished());
    connection.reply(request.xid, 5, 0, &[]).await;
    close.await.unwrap().unwrap();
    assert_eq!(client.state(), SessionState::Closed);
    assert!(client.get_data("/a").await.unwrap_err().is_closed());
    client.close().await.unwrap();
}

#[tokio::test]
async fn connect_times_out() {
    let server = ScriptedServer::start().await;
    let error = server.builder().connect_timeout(Duration::from_millis(50)).connect().await.unwrap_err();
    assert!(error.is_timeout(), "{error}");
    let error = Client::connect("no host:x").await.unwrap_err();
    assert!(!error.is_timeout() && !error.may_have_applied(), "{error}");
}

#[tokio::test]
async fn invalid_and_oversized_requests_are_not_sent() {
    let (_server, client, mut connection) = ScriptedServer::with_client().await;
    assert!(client.get_data("relative").await.is_err());
    assert!(client.set_data("/a", vec![0; 2 << 20], Version::Any).await.is_err());
    let call = client.get_data("/a");
    assert_eq!(connection.expect(OpCode::GetData).await.xid, 1);
    drop(call);
}

#[tokio::test]
async fn extensions_are_one_per_session() {
    let (_server, client, _connection) = ScriptedServer::with_client().await;
    let first = client.extension(|| String::from("first"));
    let second = client.chroot("/x").unwrap().extension(|| String::from("second"));
    assert_eq!((first.as_str(), second.as_str()), ("first", "first"));
    assert_eq!(*client.extension(|| 5_u8), 5);
}

#[test]
fn runtime_shutdown_fails_pending_calls() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (client, _connection, call) = runtime.block_on(async {
        let (_server, client, mut connection) = ScriptedServer::with_client().await;
        let call = client.delete("/a", Version::Any);
        connection.expect(OpCode::Delete).await;
        (client, connection, call)
    });
    drop(runtime);
    let other = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let error = other.block_on(call).unwrap_err();
    assert!(error.is_connection_loss() && error.may_have_applied(), "{error}");
    assert_eq!(client.state(), SessionState::Closed);
}

/// Regression test: a runtime that shut down closed the socket right after it had written `closeSession`. ZooKeeper
/// often discarded that request, and kept the session's ephemeral znodes until the session expired.
#[test]
fn runtime_shutdown_waits_for_the_server_to_handle_close_session() {
    let current_thread = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let multi_thread = Runtime::new().unwrap();
    let server_runtime = Runtime::new().unwrap();
    for (runtime, has_thread) in [(current_thread(), false), (multi_thread, false), (current_thread(), true)] {
        let server = server_runtime.block_on(ScriptedServer::start());
        let builder = server.builder().dedicated_thread(has_thread);
        let closed_at = server_runtime.spawn(async move {
            let (mut connection, _) = server.accept_session().await;
            connection.expect(OpCode::CloseSession).await;
            while connection.receive().await {}
            std::time::Instant::now()
        });
        let _client = runtime.block_on(builder.connect()).unwrap();
        let start = std::time::Instant::now();
        drop(runtime);
        // This server never answers, so both the shutdown and the socket wait for the whole time limit.
        assert!(start.elapsed() >= Duration::from_secs(1));
        assert!(server_runtime.block_on(closed_at).unwrap() - start >= Duration::from_secs(1));
    }
}

/// Connects a client whose session runs only while the test drives its runtime. Returns that runtime and the client,
/// and then the server's runtime and connection.
fn connect_on_idle_runtime() -> (Runtime, Client, Runtime, ScriptedServerConnection) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let server_runtime = Runtime::new().unwrap();
    let server = server_runtime.block_on(ScriptedServer::start());
    let builder = server.builder().dedicated_thread(false);
    let accepted = server_runtime.spawn(async move { server.accept_session().await.0 });
    let client = runtime.block_on(builder.connect()).unwrap();
    let connection = server_runtime.block_on(accepted).unwrap();
    (runtime, client, server_runtime, connection)
}

/// Regression test: a runtime that shut down sent only the first batch of the queued calls. A lost delete could leave a
/// durable lock held.
#[test]
fn runtime_shutdown_sends_all_queued_calls() {
    let (runtime, client, server_runtime, mut connection) = connect_on_idle_runtime();
    // The runtime is idle, so both calls stay queued. The first one fills a batch.
    let _calls = (client.set_data("/a", vec![0; 130 * 1024], Version::Any), client.delete("/lock", Version::Any));
    let received = server_runtime.spawn(async move {
        for op in [OpCode::SetData, OpCode::Delete, OpCode::CloseSession] {
            connection.expect(op).await;
        }
    });
    drop(runtime);
    server_runtime.block_on(received).unwrap();
}

/// Regression test: a runtime that shut down closed the session without sending the calls that waited for a move to
/// another server.
#[test]
fn runtime_shutdown_sends_the_calls_that_wait_for_a_server_switch() {
    let (runtime, client, server_runtime, mut connection) = connect_on_idle_runtime();
    // The client stays connected, because this call has no reply yet.
    let _unanswered = client.exists("/a");
    let sent = server_runtime.spawn(async move { (connection.expect(OpCode::Exists).await, connection) });
    let (_, mut connection) = runtime.block_on(sent).unwrap();
    client.set_hosts("127.0.0.1:1").unwrap();
    let _queued = client.delete("/lock", Version::Any);
    let received = server_runtime.spawn(async move {
        connection.expect(OpCode::Delete).await;
        connection.expect(OpCode::CloseSession).await;
    });
    drop(runtime);
    server_runtime.block_on(received).unwrap();
}

/// Regression test: if a `Drop` during a runtime's shutdown was the first caller of `Client::spawn`, the shutdown
/// stalled for five seconds and the work never ran.
#[test]
fn work_spawned_during_a_runtime_shutdown_runs() {
    struct SpawnOnDrop(Client, std::sync::mpsc::Sender<()>);
    impl Drop for SpawnOnDrop {
        fn drop(&mut self) {
            let (delay, done) = (self.0.delay_close(), self.1.clone());
            self.0.spawn(async move { drop((done.send(()), delay)) });
        }
    }

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (_server, client, _connection) = runtime.block_on(ScriptedServer::with_client());
    let (done, has_run) = std::sync::mpsc::channel();
    let owned = SpawnOnDrop(client, done);
    runtime.spawn(async move {
        std::future::pending::<()>().await;
        drop(owned);
    });
    drop(runtime);
    has_run.recv_timeout(TEST_TIMEOUT).unwrap();
}

/// Regression test: a client that had just created its chroot reported it as missing for up to a second.
#[tokio::test]
async fn created_chroot_is_not_reported_as_missing() {
    let server = ScriptedServer::start().await;
    let (client, mut connection) =
        server.connect_with(server.builder().hosts(format!("{}/app", server.address()))).await;
    let create = client.create("/", "", CreateMode::Persistent);
    // The client's own check of the chroot comes before any call.
    connection.expect_and_reply(OpCode::Exists, 1, NO_NODE).await;
    let created = Create2Response { path: "/app".to_owned(), stat: Stat::default() };
    connection.expect_and_answer(OpCode::Create2, 2, &created).await;
    create.await.unwrap();
    assert_eq!(client.unavailable_reason(), None);
}

/// Regression test: `getEphemerals` matches by string prefix, so a client with chroot `/app` also received ephemeral
/// znodes under `/apple`.
#[tokio::test]
async fn get_ephemerals_omits_paths_outside_the_chroot() {
    let (_server, client, mut connection) = ScriptedServer::with_client().await;
    let app = client.chroot("/app").unwrap();
    for (prefix, sent, expected) in [("/", "/app", vec!["/a", "/"]), ("/a", "/app/a", vec!["/a"])] {
        let call = app.get_ephemerals(prefix);
        let request = connection.expect(OpCode::GetEphemerals).await;
        assert_eq!(GetEphemeralsRequest::from_bytes(&request.record).unwrap().prefix.as_deref(), Some(sent));
        let ephemerals = ["/app/a", "/apple/b", "/app"].map(str::to_owned);
        let ephemerals = ephemerals.into_iter().filter(|path| path.starts_with(sent)).collect();
        connection.answer(&request, 1, &GetEphemeralsResponse { ephemerals }).await;
        assert_eq!(call.await.unwrap(), expected);
    }
    assert!(app.get_ephemerals("a").await.is_err(), "a relative prefix must be rejected");
}

/// Regression test: `setWatches` requests ignored `max_request_bytes`. A server with a `jute.maxbuffer` below 128 KiB
/// closed every new connection, so the client kept its session but could never use it again.
#[tokio::test]
async fn restored_watches_respect_the_request_size_limit() {
    const LIMIT: usize = 1024;
    const HEADER_BYTES: usize = 8;
    let server = ScriptedServer::start().await;
    let (client, mut connection) = server.connect_with(server.builder().max_request_bytes(LIMIT)).await;
    let paths: Vec<_> = (0..30).map(|n| format!("/{n:0>95}")).collect();
    let mut calls = Vec::new();
    for path in &paths {
        calls.push(client.get_data_and_watch(path));
        connection.expect_and_answer(OpCode::GetData, 5, &data("x")).await;
    }
    let _last = calls.pop().unwrap().await.unwrap();
    drop(connection);
    let (mut connection, _) = server.accept_session().await;
    let mut restored = Vec::new();
    while restored.len() < paths.len() {
        let record = connection.expect(OpCode::SetWatches).await.record;
        assert!(HEADER_BYTES + record.len() <= LIMIT, "{} bytes", record.len());
        restored.extend(SetWatches::from_bytes(&record).unwrap().data);
    }
    assert_eq!(restored, paths);
}

/// Regression test: a path could fit in `exists` but not in `setWatches`, so the server closed every new connection.
#[tokio::test]
async fn watch_that_cannot_be_restored_is_refused() {
    let server = ScriptedServer::start().await;
    let (client, mut connection) = server.connect_with(server.builder().max_request_bytes(1024)).await;
    let path = format!("/{}", "x".repeat(1000));
    let watched = client.exists_and_watch(&path);
    let _unwatched = client.get_data(&path);
    connection.expect(OpCode::GetData).await;
    assert!(watched.await.is_err_and(|error| error.to_string().contains("above the limit of 1024")));
}
