//! Connects to a server that may have several addresses.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;

use super::security::{PeerStream, QuorumTlsMode};
use crate::server::config::bind;
use crate::wire::HostPort;

/// Connects to all addresses in parallel. Returns the first connection that succeeds, and its host.
pub(super) async fn connect_any(
    addresses: Vec<HostPort>,
    timeout: Duration,
    security: &Arc<QuorumTlsMode>,
) -> io::Result<(PeerStream, String)> {
    let mut dials = JoinSet::new();
    for HostPort { host, port } in addresses {
        let security = Arc::clone(security);
        let open = async move {
            let resolved = lookup_host((host.as_str(), port)).await?.collect();
            let stream = connect_in_order(resolved).await?;
            // Only complete messages are written, so Nagle's algorithm would just add latency.
            stream.set_nodelay(true)?;
            Ok::<_, io::Error>((security.open(stream, &host).await?, host))
        };
        dials.spawn(async move { tokio::time::timeout(timeout, open).await? });
    }
    let mut failure = io::Error::new(io::ErrorKind::AddrNotAvailable, "no address is known for this server");
    while let Some(dialled) = dials.join_next().await {
        match dialled.map_err(io::Error::other).and_then(|dialled| dialled) {
            Ok(opened) => return Ok(opened),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Tries the addresses of one host in the order in which a member tries to bind them. If all fail, returns the first
/// error.
async fn connect_in_order(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut failure = None;
    for address in bind::ipv4_first(addresses.into_iter()) {
        match TcpStream::connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    Err(failure.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into()))
}
