//! Tests of logins, and of resuming a session after a login.

use super::*;
use crate::wire::proto::{ConnectRequest, ConnectResponse};

/// Regression test: a connection stayed in the queue for write permits while its logins were delayed. It could not use
/// the permit that it was then granted, and other clients had to wait for it.
#[tokio::test]
async fn delayed_login_leaves_the_queue_for_write_permits() {
    let (context, _events) = context(&ThrottleConfig { max_requests: Some(1), ..ThrottleConfig::default() });
    let permit = context.write_throttle.waiter().try_acquire(1).unwrap();
    let (mut connection, _handle) = connection(Arc::clone(&context));
    connection.feed([write_request(1)]);
    let mut task = std::task::Context::from_waker(std::task::Waker::noop());
    assert!(std::pin::pin!(connection.host.permits.ready()).poll(&mut task).is_pending());
    while !connection.login.is_waiting() {
        connection.throttle_login(true);
    }
    drop(permit);
    connection.finish_login_step().await;
    assert!(context.write_throttle.waiter().try_acquire(1).is_some());
}

/// Regression test: while the reply to a login was delayed, its connection kept the permits of answered writes.
#[tokio::test(start_paused = true)]
async fn delayed_login_releases_the_permits_of_answered_writes() {
    let (context, _events) = context(&ThrottleConfig { max_requests: Some(1), ..ThrottleConfig::default() });
    let (mut connection, handle) = connection(Arc::clone(&context));
    connection.feed([write_request(1)]);
    for _ in 0..20 {
        connection.throttle_login(true);
    }
    let other_client = async {
        assert!(context.write_throttle.waiter().try_acquire(1).is_none());
        handle.queue(reply(1));
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert!(context.write_throttle.waiter().try_acquire(1).is_some());
    };
    tokio::select! {
        biased;
        () = connection.finish_login_step() => panic!("the delay ended early"),
        () = other_client => {}
    }
}

/// Regression test: a closed connection still served all buffered logins, each with its delay. The server's shutdown
/// had to wait for them.
#[tokio::test]
async fn closed_connection_takes_no_request_after_a_delayed_login() {
    let (mut context, _events) = default_context();
    Arc::get_mut(&mut context).unwrap().auth.super_digest = Some("super:unknown".into());
    let (mut connection, handle) = connection(context);
    connection.feed([request(-4, OpCode::Auth, &digest_login("super:wrong")).repeat(10)]);
    let before_close = handle.stats().received;
    assert!(connection.login.is_waiting() && before_close < 10);
    handle.close();
    let (_client, mut stream) = socket_pair().await;
    assert_eq!(Box::new(connection).run(&mut stream, || {}).await, ConnectionCloseInitiator::Server);
    assert_eq!(handle.stats().received, before_close);
}

/// Regression test: a client logged in to resume its session, sent a write, gave up, and resumed the session elsewhere.
/// The first server then took the session back, and executed the write after the client's later ones.
#[tokio::test]
async fn abandoned_resume_does_not_execute_its_requests() {
    for case in ["waits", "closes before the resume", "closes during the resume", "times out"] {
        let (mut context, events) = default_context();
        Arc::get_mut(&mut context).unwrap().auth.enforced_schemes.push("digest".into());
        let ((mut connection, handle), (mut client, mut stream)) = (connection(context), socket_pair().await);
        handle.timeout_ms.store(if case == "times out" { 30 } else { 600_000 }, Ordering::Relaxed);
        let login = digest_login("user:secret");
        client.write_all(&[request(-4, OpCode::Auth, &login), write_request(1)].concat()).await.unwrap();
        if case == "closes before the resume" {
            client.shutdown().await.unwrap();
        }
        let mut was_resumed = false;
        let replica = async {
            wait_until(|| events.try_iter().any(|event| matches!(event, EventLoopInput::Connect { .. }))).await;
            was_resumed = true;
            if case == "closes during the resume" {
                client.shutdown().await.unwrap();
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
            let response = ConnectResponse { timeout_ms: 1, ..ConnectResponse::default() };
            deliver(&handle, ConnectionOutboxMessage::Connected(response));
            std::future::pending().await
        };
        let established = tokio::select! {
            established = connection.establish(&mut stream, Some(ConnectRequest::default())) => established,
            never = replica => never,
        };
        assert_eq!(established.is_ok(), case == "waits", "the client {case}");
        assert!(!was_resumed || case != "closes before the resume");
    }
}

/// Regression test: identities accompany every request, and megabytes of them disconnected followers from the leader.
#[test]
fn identities_per_connection_are_limited() {
    // The client's IP address counts as one identity.
    for (length, expected) in [(10, 64), (10_000, 2)] {
        let (mut connection, _handle, _events) = default_connection();
        for user in 0..100 {
            connection.authenticate(-4, &digest_login(&format!("{user:0length$}:secret")));
        }
        assert!(connection.pipeline.is_closing());
        assert_eq!(connection.host.ids.len(), expected);
    }
}
