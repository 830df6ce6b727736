//! Dialling a server that may have several addresses. It never knows what is said then.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::security::{Security, Stream};
use crate::wire::HostPort;

/// Dials all addresses at once; the first connection is the one. Returns its host too.
pub(super) async fn first(
    addresses: Vec<HostPort>,
    patience: Duration,
    security: &Arc<Security>,
) -> io::Result<(Stream, String)> {
    let mut dials = JoinSet::new();
    for HostPort { host, port } in addresses {
        let security = Arc::clone(security);
        let open = async move {
            let stream = TcpStream::connect((host.as_str(), port)).await?;
            // What is written is whole; waiting to fill a segment only adds latency.
            stream.set_nodelay(true)?;
            Ok::<_, io::Error>((security.open(stream, &host).await?, host))
        };
        dials.spawn(async move { tokio::time::timeout(patience, open).await? });
    }
    let mut failure = io::Error::new(io::ErrorKind::AddrNotAvailable, "no address of it is known");
    while let Some(dialled) = dials.join_next().await {
        match dialled.map_err(io::Error::other).and_then(|dialled| dialled) {
            Ok(opened) => return Ok(opened),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}
