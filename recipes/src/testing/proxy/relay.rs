//! Forwards the frames of proxied connections and applies the injected faults.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{FaultProxyState, ProxyFault};

pub(super) async fn accept(listener: TcpListener, state: Arc<FaultProxyState>) {
    let mut connections = JoinSet::new();
    let mut first = 0;
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let Ok((client, _)) = accepted else {
                    // Usually no file descriptors are left. Pending connections are accepted later.
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    continue;
                };
                // Subscribe before checking `open`, so that a cut between the two steps is not missed.
                let cuts = state.cuts.subscribe();
                if *state.open.borrow() {
                    connections.spawn(connect(client, first, Arc::clone(&state), cuts));
                    first += 1;
                }
            }
            Some(_ended) = connections.join_next() => {}
        }
    }
}

/// Relays one connection until it closes, is cut or hits a fault. Returning closes both sockets.
async fn connect(client: TcpStream, first: usize, state: Arc<FaultProxyState>, mut cuts: watch::Receiver<u64>) {
    let relayed = async {
        let service = dial(&state.upstream, first).await?;
        let _ = (client.set_nodelay(true), service.set_nodelay(true));
        relay(client, service, &state).await.ok()
    };
    tokio::select! {
        biased;
        _ = cuts.changed() => {}
        _ = relayed => {}
    }
}

async fn relay(mut client: TcpStream, mut service: TcpStream, state: &FaultProxyState) -> std::io::Result<()> {
    let mut first = [0];
    client.peek(&mut first).await?;
    // A four-letter word and its answer have no length prefix. A client sends `srvr` or `isro` during an outage.
    if first[0].is_ascii_lowercase() {
        return tokio::io::copy_bidirectional(&mut client, &mut service).await.map(drop);
    }
    let (from_client, to_client) = client.into_split();
    let (from_service, to_service) = service.into_split();
    // The xid of the request whose reply must be dropped.
    let dropped_xid = Mutex::new(None);
    tokio::select! {
        biased;
        end = forward_frames(from_client, to_service, |frame| inspect_request(frame, state, &dropped_xid)) => end,
        end = forward_frames(from_service, to_client, |frame| inspect_reply(frame, state, &dropped_xid)) => end,
    }
}

/// Connects to the first reachable server, starting at index `first`.
async fn dial(upstream: &[String], first: usize) -> Option<TcpStream> {
    for number in 0..upstream.len() {
        if let Ok(service) = TcpStream::connect(&upstream[(first + number) % upstream.len()]).await {
            return Some(service);
        }
    }
    None
}

/// Forwards frames until the connection closes or `should_forward` returns `false`.
async fn forward_frames(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    mut should_forward: impl FnMut(&[u8]) -> bool,
) -> std::io::Result<()> {
    let mut frame = Vec::new();
    // The connect request and its response have no header, so forward the first frame unchecked.
    read_frame(&mut from, &mut frame).await?;
    to.write_all(&frame).await?;
    loop {
        read_frame(&mut from, &mut frame).await?;
        if !should_forward(&frame) {
            return Ok(());
        }
        to.write_all(&frame).await?;
    }
}

/// Counts a request, fires the pending fault if it matches, and returns whether to forward the request.
fn inspect_request(frame: &[u8], state: &FaultProxyState, dropped_xid: &Mutex<Option<i32>>) -> bool {
    let (xid, op) = (int_at(frame, 4), int_at(frame, 8));
    if let Some(op) = op {
        *state.request_counts().entry(op).or_default() += 1;
    }
    match op.and_then(|op| state.fire_fault(op)) {
        Some(ProxyFault::BeforeRequest(_)) => false,
        Some(ProxyFault::BeforeReply(_)) => {
            // The connection closes at the first dropped reply, which drops the later replies too.
            let mut dropped_xid = dropped_xid.lock().unwrap_or_else(PoisonError::into_inner);
            *dropped_xid = dropped_xid.or(xid);
            true
        }
        None => true,
    }
}

/// Counts a reply's bytes, and returns whether to forward it.
fn inspect_reply(frame: &[u8], state: &FaultProxyState, dropped_xid: &Mutex<Option<i32>>) -> bool {
    state.reply_bytes.fetch_add(frame.len(), Ordering::Relaxed);
    let xid = *dropped_xid.lock().unwrap_or_else(PoisonError::into_inner);
    xid.is_none() || xid != int_at(frame, 4)
}

/// Reads one frame into `frame`, including its length prefix.
///
/// The buffer grows with the bytes that arrive. Filling it for the announced length would block the test's runtime if
/// the peer speaks another protocol.
async fn read_frame(from: &mut OwnedReadHalf, frame: &mut Vec<u8>) -> std::io::Result<()> {
    let length = from.read_u32().await?;
    frame.clear();
    frame.extend_from_slice(&length.to_be_bytes());
    let received = from.take(length.into()).read_to_end(frame).await?;
    if received == length as usize { Ok(()) } else { Err(std::io::ErrorKind::UnexpectedEof.into()) }
}

fn int_at(frame: &[u8], at: usize) -> Option<i32> {
    frame.get(at..at + 4)?.try_into().ok().map(i32::from_be_bytes)
}
