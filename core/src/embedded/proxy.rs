//! A TCP proxy for fault injection, placed between two members or between clients and a member. Tests can block either
//! direction. The proxy does not parse the traffic.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, tcp};
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

/// Size of the copy buffer, in bytes.
const BUFFER_SIZE: usize = 64 * 1024;

/// The directions in which a proxy forwards traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ProxyLinkState {
    /// Whether bytes flow from the connecting side to the target.
    pub(super) to_target: bool,
    /// Whether bytes flow from the target to the connecting side.
    pub(super) from_target: bool,
}

impl ProxyLinkState {
    pub(super) const OPEN: ProxyLinkState = ProxyLinkState { to_target: true, from_target: true };
    /// Blocks both directions silently. Bytes sent meanwhile arrive once the link reopens, as after a network outage.
    pub(super) const BLOCKED: ProxyLinkState = ProxyLinkState { to_target: false, from_target: false };
}

/// A listening TCP proxy. Dropping it closes all forwarded connections.
#[derive(Debug)]
pub(super) struct NetworkPartitionProxy {
    address: SocketAddr,
    link_state: watch::Sender<ProxyLinkState>,
    _stop: DropGuard,
}

impl NetworkPartitionProxy {
    /// Starts a proxy to `target` on a free port of 127.0.0.1. The target does not have to be listening yet.
    pub(super) async fn open(target: SocketAddr) -> std::io::Result<NetworkPartitionProxy> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let (link_state, state_rx) = watch::channel(ProxyLinkState::OPEN);
        let stop = CancellationToken::new();
        let (stopped, tasks) = (stop.clone(), TaskTracker::new());
        let forwarded = tasks.clone();
        tasks.spawn(async move {
            stopped.run_until_cancelled(accept(listener, target, state_rx, &forwarded, &stopped)).await;
        });
        Ok(NetworkPartitionProxy { address, link_state, _stop: stop.drop_guard() })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(super) fn set(&self, link_state: ProxyLinkState) {
        self.link_state.send_replace(link_state);
    }

    /// Changes the link state in place, for example to block one direction and keep the state of the other.
    pub(super) fn modify(&self, change: impl FnOnce(&mut ProxyLinkState)) {
        self.link_state.send_modify(change);
    }

    #[cfg(test)]
    pub(super) fn link_state(&self) -> ProxyLinkState {
        *self.link_state.borrow()
    }
}

async fn accept(
    listener: TcpListener,
    target: SocketAddr,
    state_rx: watch::Receiver<ProxyLinkState>,
    tasks: &TaskTracker,
    stop: &CancellationToken,
) {
    loop {
        // An accept error usually means no file descriptors are left. Pending connections are accepted later.
        let Ok((inbound, _)) = listener.accept().await else {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            continue;
        };
        let (state_rx, stop) = (state_rx.clone(), stop.clone());
        tasks.spawn(async move {
            stop.run_until_cancelled(forward(inbound, target, state_rx)).await;
        });
    }
}

/// Forwards one connection until `target` closes it or a reply cannot be delivered. Connects to `target` only once both
/// directions are open.
async fn forward(inbound: TcpStream, target: SocketAddr, mut state_rx: watch::Receiver<ProxyLinkState>) -> Option<()> {
    state_rx.wait_for(|link_state| link_state.to_target && link_state.from_target).await.ok()?;
    let outbound = TcpStream::connect(target).await.ok()?;
    for stream in [&inbound, &outbound] {
        // Disable Nagle's algorithm so that the proxy adds no delay.
        let _ = stream.set_nodelay(true);
    }
    let ((inbound_read, inbound_write), (outbound_read, outbound_write)) =
        (inbound.into_split(), outbound.into_split());
    let requests = async {
        // The copy drops `outbound_write` when it ends, which passes on the EOF. The client may still wait for a reply.
        copy_while_open(inbound_read, outbound_write, state_rx.clone(), |link_state| link_state.to_target).await;
        std::future::pending::<Option<()>>().await
    };
    let replies = copy_while_open(outbound_read, inbound_write, state_rx.clone(), |link_state| link_state.from_target);
    tokio::select! {
        end = requests => end,
        end = replies => end,
    }
}

async fn copy_while_open(
    mut from: tcp::OwnedReadHalf,
    mut to: tcp::OwnedWriteHalf,
    mut state_rx: watch::Receiver<ProxyLinkState>,
    open: fn(&ProxyLinkState) -> bool,
) -> Option<()> {
    let mut buffer = vec![0; BUFFER_SIZE];
    loop {
        let length = from.read(&mut buffer).await.ok().filter(|length| *length > 0);
        // A blocked link also delays EOF.
        state_rx.wait_for(open).await.ok()?;
        to.write_all(buffer.get(..length?)?).await.ok()?;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// Regression test: a client that shut down its side after a four-letter word, as `nc -N` does, got no answer from
    /// a member of an embedded ensemble.
    #[tokio::test]
    async fn reply_reaches_a_client_that_has_stopped_sending() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let proxy = NetworkPartitionProxy::open(listener.local_addr().unwrap()).await.unwrap();
        let mut client = TcpStream::connect(proxy.address()).await.unwrap();
        client.write_all(b"ruok").await.unwrap();
        client.shutdown().await.unwrap();
        let (mut target, _) = listener.accept().await.unwrap();
        let mut received = String::new();
        target.read_to_string(&mut received).await.unwrap();
        target.write_all(b"imok").await.unwrap();
        drop(target);
        client.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "ruokimok");
    }
}
