//! Proxies between the program and a server, which interfere with selected requests.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "the proxies end with the runtime of the test")]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use menagerie_core::wire::OpCode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// Binds a free port, and returns the listener and its address.
pub(crate) async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

/// Proxies one connection, and runs `change` just before forwarding the first `op` request that contains `path`.
pub(crate) async fn run_before(
    listener: TcpListener,
    server: String,
    (op, path): (OpCode, &str),
    change: impl Future<Output = ()>,
) {
    let (mut from_client, mut to_server, _replies) = accept(&listener, &server).await;
    let mut change = Some(change);
    while let Some(frame) = read_frame(&mut from_client).await {
        if is_request(&frame, op)
            && frame[4..].windows(path.len()).any(|part| part == path.as_bytes())
            && let Some(change) = change.take()
        {
            change.await;
        }
        to_server.write_all(&frame).await.unwrap();
    }
}

/// Proxies connections to `server`, and drops the connection instead of forwarding `op` request number `nth`. With a
/// `replacement`, forwards that request under the other opcode instead, so that the client cannot decode the reply.
pub(crate) async fn interrupt(
    listener: TcpListener,
    server: String,
    op: OpCode,
    nth: usize,
    replacement: Option<OpCode>,
) {
    let requests = Arc::new(AtomicUsize::new(0));
    loop {
        let (mut from_client, mut to_server, replies) = accept(&listener, &server).await;
        let requests = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Some(mut frame) = read_frame(&mut from_client).await {
                if is_request(&frame, op) && requests.fetch_add(1, Ordering::Relaxed) + 1 == nth {
                    let Some(replacement) = replacement else { break };
                    frame[8..12].copy_from_slice(&replacement.code().to_be_bytes());
                }
                to_server.write_all(&frame).await.unwrap();
            }
            replies.abort();
        });
    }
}

/// Accepts a client and connects to `server`. Returns the request streams, and the task that forwards the replies.
pub(crate) async fn accept(listener: &TcpListener, server: &str) -> (OwnedReadHalf, OwnedWriteHalf, JoinHandle<()>) {
    let (from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
    let (mut from_server, to_server) = TcpStream::connect(server).await.unwrap().into_split();
    let replies = tokio::spawn(async move { drop(tokio::io::copy(&mut from_server, &mut to_client).await) });
    (from_client, to_server, replies)
}

/// Reads one frame, including its length prefix. Returns `None` once the connection is closed.
pub(crate) async fn read_frame(stream: &mut OwnedReadHalf) -> Option<Vec<u8>> {
    let length = stream.read_u32().await.ok()?;
    let mut body = vec![0; length as usize];
    stream.read_exact(&mut body).await.unwrap();
    Some([&length.to_be_bytes()[..], &body].concat())
}

/// Returns whether a frame from [`read_frame`] is an `op` request. The opcode follows the length and the xid.
pub(crate) fn is_request(frame: &[u8], op: OpCode) -> bool {
    frame[8..12] == op.code().to_be_bytes()
}
