//! Tests server selection against scripted servers: read-only servers, host list changes, session resumption and
//! abandoned handshakes.
#![cfg(feature = "client")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, SessionCredentials, SessionState, Version, WatchedEventKind};
use menagerie_core::wire::proto::{PathOnlyMessage, StatResponse};
use menagerie_core::wire::{AddWatchMode, OpCode, Zxid};

use crate::scripted::{ScriptedServer, TEST_TIMEOUT, TIMEOUT_MS, data};

const NOT_READ_ONLY: i32 = -119;

#[tokio::test]
async fn read_only_client_moves_to_a_read_write_server() {
    let (reader, writer) = (ScriptedServer::start().await, ScriptedServer::start().await);
    let builder = reader.builder().allow_read_only(true);
    let (client, mut connection) = tokio::join!(builder.connect(), async {
        let (mut connection, connect_request) = reader.accept().await;
        assert_eq!(connect_request.read_only, Some(true));
        connection.grant_as(5, TIMEOUT_MS, true).await;
        connection
    });
    let client = client.unwrap();
    assert_eq!((client.state(), client.session_id()), (SessionState::ConnectedReadOnly, 5));
    assert_eq!(client.status().server, Some(reader.address()));

    let write = client.set_data("/a", "x", Version::Any);
    connection.expect_and_reply(OpCode::SetData, 1, NOT_READ_ONLY).await;
    let error = write.await.unwrap_err();
    assert!(error.is_read_only() && error.is_retryable() && !error.may_have_applied(), "{error}");
    let watch = client.watch("/a", AddWatchMode::Persistent);
    connection.expect_and_answer(OpCode::AddWatch, 1, &0_i32).await;
    let mut watch = watch.await.unwrap();

    let mut states = client.states();
    states.current();
    let hosts = format!("{},{}", reader.address(), writer.address());
    client.set_hosts(hosts).unwrap();
    // After `set_hosts`, the client may reconnect to either server, or stay connected until its `isro` probe finds the
    // read-write server.
    let serve = async {
        loop {
            tokio::select! {
                (mut connection, connect_request) = reader.accept_with_isro("ro") => {
                    assert_eq!(connect_request.session_id, 0);
                    connection.grant_as(5, TIMEOUT_MS, true).await;
                }
                (mut connection, connect_request) = writer.accept_with_isro("rw") => {
                    assert_eq!((connect_request.session_id, connect_request.last_zxid_seen), (0, Zxid(1)));
                    connection.grant_as(6, TIMEOUT_MS, false).await;
                    // With two hosts, the handshake times out after a stall of 3 s, and the client connects again.
                    if connection.receive().await {
                        break connection;
                    }
                }
            }
        }
    };
    let mut connection = tokio::time::timeout(TEST_TIMEOUT, serve).await.unwrap();
    connection.expect_and_reply(OpCode::SetWatches2, 2, 0).await;
    states.wait_for(|state| state == SessionState::Connected).await;
    assert_eq!(watch.next().await.unwrap().kind, WatchedEventKind::Resynced);
    let status = client.status();
    assert_eq!((status.session_id, status.server), (6, Some(writer.address())));
    let write = client.set_data("/a", "x", Version::Any);
    connection.expect_and_answer(OpCode::SetData, 3, &StatResponse::default()).await;
    write.await.unwrap();
}

#[tokio::test]
async fn set_hosts_moves_the_client_without_failing_requests() {
    let (old, new) = (ScriptedServer::start().await, ScriptedServer::start().await);
    let (client, mut connection) = old.connect().await;
    assert!(client.set_hosts("no host:x").is_err() && client.set_hosts("h/chroot").is_err());
    let in_flight = client.get_data("/a");
    let request = connection.expect(OpCode::GetData).await;
    client.set_hosts(new.address().to_string()).unwrap();
    let later = client.get_data("/b");
    connection.answer(&request, 4, &data("x")).await;
    assert_eq!(in_flight.await.unwrap().0, "x");
    let (mut connection, connect_request) = new.accept_session().await;
    assert_eq!((connect_request.session_id, connect_request.last_zxid_seen), (7, Zxid(4)));
    connection.expect_and_answer(OpCode::GetData, 4, &data("y")).await;
    assert_eq!(later.await.unwrap().0, "y");
    assert_eq!(client.status().connections, 2);
}

#[tokio::test]
async fn status_counts_queued_and_outstanding_requests() {
    let (_server, client, mut connection) = ScriptedServer::with_client().await;
    let mut status = client.status();
    assert_eq!((status.state, status.session_id, status.connections), (SessionState::Connected, 7, 1));
    assert_eq!((status.queued, status.outstanding, status.watched_paths), (0, 0, 0));
    assert_eq!(status.negotiated_timeout, Duration::from_millis(TIMEOUT_MS as u64));
    assert!(status.valid_until.is_some());
    let (first, second) = (client.get_data_and_watch("/a"), client.sync("/"));
    connection.expect_and_answer(OpCode::GetData, 9, &data("x")).await;
    let (_, _, watch) = first.await.unwrap();
    let request = connection.expect(OpCode::Sync).await;
    status = client.status();
    assert_eq!((status.queued, status.outstanding, status.watched_paths), (0, 1, 1));
    assert_eq!(status.last_zxid, Zxid(9));
    connection.answer(&request, 9, &PathOnlyMessage { path: "/".into() }).await;
    second.await.unwrap();
    assert_eq!(client.status().outstanding, 0);
    drop(connection);
    client.states().wait_for(|state| state == SessionState::Suspended).await;
    let waiting = client.get_data("/b");
    let queued = async {
        while client.status().queued != 1 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, queued).await.unwrap();
    assert_eq!(client.status().server, None);
    drop((waiting, watch));
}

#[tokio::test]
async fn session_is_resumed_with_its_id_and_password() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let read = client.get_data("/a");
    connection.expect_and_answer(OpCode::GetData, 0x30, &data("x")).await;
    read.await.unwrap();
    let credentials = client.session().unwrap();
    assert_eq!(credentials, SessionCredentials { id: 7, password: [9; 16], last_zxid: Zxid(0x30) });
    assert!(!format!("{credentials:?} {client:?} {:?}", server.builder().resume(credentials)).contains("9, 9"));

    let hosts = server.address().to_string();
    let (resumed, (_connection, connect_request)) =
        tokio::join!(Client::resume(&hosts, credentials), server.accept_session());
    assert_eq!(resumed.unwrap().session_id(), 7);
    assert_eq!((connect_request.session_id, connect_request.last_zxid_seen), (7, Zxid(0x30)));
    assert_eq!(connect_request.password, Some(Bytes::from_static(&[9; 16])));

    let expire = async { server.accept().await.0.grant(0).await };
    let (ended, ()) = tokio::join!(Client::resume(&hosts, credentials), expire);
    assert!(ended.unwrap_err().is_session_expired());
}

#[tokio::test]
async fn cancelled_connect_closes_the_session_that_is_granted_later() {
    let server = ScriptedServer::start().await;
    // Cancel the connect once the server has the connect request. A timeout could fire too early.
    let mut connection = tokio::select! {
        _ = server.builder().connect() => unreachable!("no session was granted"),
        (connection, _) = server.accept() => connection,
    };
    connection.grant(TIMEOUT_MS).await;
    connection.expect_and_reply(OpCode::CloseSession, 5, 0).await;
    assert!(connection.frame().await.is_none(), "the client must close the connection");
}

/// Regression test: with a chroot, a cancelled resume closed the session, because the client's own check of the chroot
/// counted as a queued call.
#[tokio::test]
async fn cancelled_resume_with_a_chroot_leaves_the_session_open() {
    let server = ScriptedServer::start().await;
    let hosts = format!("{}/app", server.address());
    let credentials = SessionCredentials { id: 7, password: [9; 16], last_zxid: Zxid::ZERO };
    let builder = server.builder().hosts(hosts).dedicated_thread(false).resume(credentials);
    let mut connection = tokio::select! {
        _ = builder.connect() => unreachable!("no session was granted"),
        (connection, _) = server.accept() => connection,
    };
    // The session task runs on this thread. Let it handle the drop before the response arrives.
    tokio::task::yield_now().await;
    connection.grant(TIMEOUT_MS).await;
    assert!(connection.frame().await.is_none(), "the client must disconnect without sending a request");
}

#[tokio::test]
async fn close_while_disconnected_closes_the_session_after_reconnecting() {
    let (server, client, connection) = ScriptedServer::with_client().await;
    drop(connection);
    client.states().wait_for(|state| state == SessionState::Suspended).await;
    let closed = tokio::select! {
        closed = client.close() => closed,
        () = async { loop { drop(server.accept().await) } } => unreachable!(),
    };
    assert!(closed.unwrap_err().is_connection_loss());
    assert_eq!(client.state(), SessionState::Closed);
    assert!(client.get_data("/a").await.unwrap_err().is_closed());
    assert!(client.set_hosts("h").unwrap_err().is_closed());
    let (mut connection, connect_request) = server.accept_session().await;
    assert_eq!(connect_request.session_id, 7);
    connection.expect_and_reply(OpCode::CloseSession, 5, 0).await;
    assert!(connection.frame().await.is_none(), "the client must close the connection");
}
