//! Tests the options of the embedded server's builder.
#![cfg(all(feature = "server", feature = "client"))]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_core::embedded::{Server, ServerBuilder};

/// Returns the session timeouts negotiated for a very short and a very long requested timeout.
async fn bounds(builder: ServerBuilder) -> (Duration, Duration) {
    let server = builder.start().await.unwrap();
    let mut granted = Vec::new();
    for requested in [Duration::from_millis(1), Duration::from_secs(1_000_000)] {
        let client = Client::builder().hosts(server.connect_string()).session_timeout(requested);
        let client = client.connect_timeout(Duration::from_secs(30)).connect().await.unwrap();
        granted.push(client.negotiated_timeout());
        client.close().await.unwrap();
    }
    server.stop().await;
    (granted[0], granted[1])
}

#[tokio::test]
async fn session_timeout_bounds_follow_tick_time_unless_set() {
    let (tick, second) = (Duration::from_secs(10), Duration::from_secs(1));
    assert_eq!(bounds(Server::builder().tick_time(tick)).await, (2 * tick, 20 * tick));
    // Explicit bounds apply whether they are set before or after the tick time.
    let both = Server::builder().min_session_timeout(30 * second).tick_time(tick).max_session_timeout(60 * second);
    assert_eq!(bounds(both).await, (30 * second, 60 * second));
}

#[tokio::test]
async fn min_session_timeout_above_max_is_rejected() {
    let error = Server::builder().max_session_timeout(Duration::from_secs(1)).start().await.unwrap_err();
    assert!(error.to_string().contains("minSessionTimeout is above maxSessionTimeout"), "{error}");
}
