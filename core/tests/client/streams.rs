//! Tests a client that gets its streams from a custom `Connect` implementation.
#![cfg(all(feature = "client", feature = "server"))]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use menagerie_core::client::{Client, Connect, Duplex, OpenStreamFuture, SessionState};
use menagerie_core::embedded::Server;
use menagerie_core::wire::jute::{Decode, JuteReader};
use menagerie_core::wire::proto::{RequestHeader, xid};
use menagerie_core::wire::{CreateMode, HostPort};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;

use super::renewal::in_memory;
use crate::scripted::TIMEOUT_MS;

/// A connector whose streams buffer writes until they are flushed, as TLS may do. It refuses the first `fails`
/// connection attempts.
#[derive(Debug)]
struct BufferingConnector {
    server: SocketAddr,
    fails: AtomicUsize,
    attempts: Mutex<Vec<String>>,
}

struct BufferingStream {
    stream: TcpStream,
    buffered: Vec<u8>,
}

impl Connect for BufferingConnector {
    fn connect(&self, host: HostPort) -> OpenStreamFuture {
        self.attempts.lock().unwrap().push(host.to_string());
        let fails = self.fails.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok();
        let server = self.server;
        Box::pin(async move {
            if fails {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let stream = TcpStream::connect(server).await?;
            Ok(Box::new(BufferingStream { stream, buffered: Vec::new() }) as Box<dyn Duplex>)
        })
    }
}

impl AsyncRead for BufferingStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for BufferingStream {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.buffered.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let BufferingStream { stream, buffered } = &mut *self;
        while !buffered.is_empty() {
            let wrote = ready!(Pin::new(&mut *stream).poll_write(cx, buffered))?;
            buffered.drain(..wrote);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[tokio::test]
async fn client_works_over_a_custom_connector() {
    let server = Server::start().await.unwrap();
    let buffering =
        BufferingConnector { server: server.address(), fails: AtomicUsize::new(2), attempts: Mutex::default() };
    let buffering = Arc::new(buffering);
    let connector = Arc::clone(&buffering) as Arc<dyn Connect>;
    let builder = Client::builder().hosts("one:1,two:2/app").connector(connector).wait_for_servers();
    let client = builder.clone().connect().await.unwrap();
    client.whole_tree().create("/app", "", CreateMode::Persistent).await.unwrap();
    let writes = (0..100).map(|_| client.create("/n-", vec![7; 10_000], CreateMode::EphemeralSequential));
    for write in writes.collect::<Vec<_>>() {
        write.await.unwrap();
    }
    assert_eq!(client.get_children("/").await.unwrap().len(), 100);
    assert_eq!(client.status().server, None, "a custom stream has no peer address");
    let again = builder.connect().await.unwrap();
    assert!(again.exists("/").await.unwrap().is_some());
    let attempts = buffering.attempts.lock().unwrap().clone();
    assert_eq!(attempts.len(), 4, "expected two failures and one connection per session: {attempts:?}");
    assert_eq!(attempts.iter().filter(|host| *host == "one:1" || *host == "two:2").count(), 4);
}

/// Regression test: the client polled its timer only if there was nothing to read. During a long burst of watch events
/// it sent no pings, so its session could expire.
#[tokio::test(start_paused = true)]
async fn ping_is_sent_while_the_stream_stays_readable() {
    let (client, mut accept) = in_memory();
    let mut connection = accept().await;
    connection.grant(TIMEOUT_MS).await;
    assert_eq!(client.states().wait_for(SessionState::is_connected).await, SessionState::Connected);

    // The client next runs when a ping is due. None of its reads blocks: it gets the event, then the end of the stream.
    connection.notify(3, "/a").await;
    connection.stream.shutdown().await.unwrap();
    tokio::time::advance(Duration::from_millis(TIMEOUT_MS as u64 / 2)).await;
    let frame = connection.frame().await.expect("the client sent no ping");
    assert_eq!(RequestHeader::decode(&mut JuteReader::new(&frame)).unwrap().xid, xid::PING);
}
