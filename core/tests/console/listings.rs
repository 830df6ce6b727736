//! Tests the admin commands that list connections or watches, while another HTTP client does not read its responses.

use std::io::{Read, Write};
use std::net::TcpStream;

use menagerie_core::wire::digest_id;

use super::TEST_TIMEOUT;
use super::fixture::ConsoleTestServer;

/// Sends `count` pipelined requests for `command`. Returns the connection and the first response's status code, and
/// reads no further.
fn request(server: &ConsoleTestServer, command: &str, headers: &str, count: usize) -> (TcpStream, String) {
    let mut stream = TcpStream::connect(server.http).unwrap();
    stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    let request = format!("GET /commands/{command} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n");
    stream.write_all(request.repeat(count).as_bytes()).unwrap();
    let mut start = [0; "HTTP/1.1 200".len()];
    stream.read_exact(&mut start).unwrap();
    (stream, String::from_utf8_lossy(&start["HTTP/1.1 ".len()..]).into_owned())
}

/// Regression test: once a client's socket buffer was full, even a small response held the only listing permit.
#[tokio::test(flavor = "multi_thread")]
async fn unread_small_listings_do_not_block_other_clients() {
    // The responses add up to 15 MB, which exceeds the socket buffers.
    const REQUESTS: usize = 300;
    let (server, client) = ConsoleTestServer::with_client("4lw.commands.whitelist=wchc").await;
    let _watch = client.exists_and_watch(&format!("/{}", "a".repeat(50_000))).await.unwrap();
    let (_stalled, status) = request(&server, "watches", "", REQUESTS);
    assert_eq!(status, "200");
    // The permit is fair, so the two clients alternate until the first one stalls.
    for _ in 0..REQUESTS {
        assert_eq!(request(&server, "watch_summary", "", 1).1, "200");
    }
}

/// Regression test: an anonymous client that stopped reading made all listings hang, also for the super user.
#[tokio::test(flavor = "multi_thread")]
async fn unread_large_listing_does_not_block_the_super_user() {
    let digest = digest_id("super:secret");
    let settings = format!("4lw.commands.whitelist=wchc\nDigestAuthenticationProvider.superDigest={digest}");
    let (server, client) = ConsoleTestServer::with_client(&settings).await;
    // The response has 15 MB, which exceeds the socket buffers.
    let mut watches = Vec::new();
    for index in 0..300 {
        watches.push(client.exists_and_watch(&format!("/{index}{}", "a".repeat(50_000))).await.unwrap());
    }
    let (_stalled, status) = request(&server, "watches", "", 1);
    assert_eq!(status, "200");
    assert_eq!(request(&server, "stats", "Authorization: digest super:secret\r\n", 1).1, "200");
    // A second large response would double the memory that anonymous clients can occupy.
    assert_eq!(request(&server, "watches", "", 1).1, "503");
}
