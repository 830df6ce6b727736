//! Forwards the frames of proxied connections and applies the injected faults.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use menagerie_core::nonpoison::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{FaultProxyState, ProxyFault};

/// The minimum free buffer space for each read from a socket.
const MIN_READ_BYTES: usize = 16 << 10;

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
    let (mut buffer, mut is_first) = (Vec::<u8>::new(), true);
    loop {
        // Do not reserve a frame's announced length, which is arbitrary if the peer speaks another protocol.
        buffer.reserve(MIN_READ_BYTES);
        if from.read_buf(&mut buffer).await? == 0 {
            return Ok(());
        }
        let mut end = 0;
        while let Some(frame) = first_frame(&buffer[end..]) {
            // The connect request and its response have no header, so forward the first frame unchecked.
            if !std::mem::take(&mut is_first) && !should_forward(frame) {
                return to.write_all(&buffer[..end]).await;
            }
            end += frame.len();
        }
        to.write_all(&buffer[..end]).await?;
        buffer.drain(..end);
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
            let mut dropped_xid = dropped_xid.lock();
            *dropped_xid = dropped_xid.or(xid);
            true
        }
        None => true,
    }
}

/// Counts a reply's bytes, and returns whether to forward it.
fn inspect_reply(frame: &[u8], state: &FaultProxyState, dropped_xid: &Mutex<Option<i32>>) -> bool {
    state.reply_bytes.fetch_add(frame.len(), Ordering::Relaxed);
    let xid = *dropped_xid.lock();
    xid.is_none() || xid != int_at(frame, 4)
}

/// Returns the first frame of `bytes` with its length prefix, or `None` if that frame is incomplete.
fn first_frame(bytes: &[u8]) -> Option<&[u8]> {
    let length = int_at(bytes, 0)?.cast_unsigned() as usize;
    bytes.get(..length.checked_add(4)?)
}

fn int_at(frame: &[u8], at: usize) -> Option<i32> {
    frame.get(at..at + 4)?.try_into().ok().map(i32::from_be_bytes)
}
