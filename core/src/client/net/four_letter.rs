//! Probes hosts with four-letter commands, on separate connections without a session.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::connector::{ClientTransportStream, ServerConnector};
use crate::wire::{HostPort, Zxid};

/// Limit on the size of a response. Enough for `isro`, `srvr` and the one-line refusal of a disabled command.
const MAX_RESPONSE_BYTES: u64 = 4096;
/// Timeout for a `srvr` probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A server's state as reported by `srvr`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SrvrServingState {
    /// The server has no quorum, or no leader yet.
    NotServing,
    /// The server is serving, and this is its last zxid.
    Serving(Zxid),
}

/// Returns whether `isro` reports the host as read-write. Returns `false` if the probe fails.
pub(crate) async fn probe_writable(connector: ServerConnector, host: HostPort) -> bool {
    send_command(connector, host, b"isro").await.is_ok_and(|response| response == b"rw")
}

/// Returns the server's state from `srvr`, or `None` if the probe fails or the command is disabled.
pub(crate) async fn probe_state(connector: ServerConnector, host: HostPort) -> Option<SrvrServingState> {
    // The host has just accepted a connection, so its address is known. A slow lookup must not use up the timeout.
    let connector = ServerConnector { uses_last_known: true, ..connector };
    let response = tokio::time::timeout(PROBE_TIMEOUT, send_command(connector, host, b"srvr")).await.ok()?.ok()?;
    parse_state(&String::from_utf8_lossy(&response))
}

pub(crate) async fn send_command(connector: ServerConnector, host: HostPort, command: &[u8; 4]) -> io::Result<Vec<u8>> {
    send_command_on(connector.open(host.clone(), &host.host).await?, command, MAX_RESPONSE_BYTES).await
}

/// Sends a four-letter command on `stream` and reads up to `max_bytes` of the response.
pub(crate) async fn send_command_on(
    mut stream: ClientTransportStream,
    command: &[u8; 4],
    max_bytes: u64,
) -> io::Result<Vec<u8>> {
    stream.write_all(command).await?;
    stream.flush().await?;
    let mut response = Vec::new();
    stream.take(max_bytes).read_to_end(&mut response).await?;
    Ok(response)
}

fn parse_state(response: &str) -> Option<SrvrServingState> {
    if response.contains("not currently serving requests") {
        return Some(SrvrServingState::NotServing);
    }
    let zxid = response.lines().find_map(|line| line.strip_prefix("Zxid: 0x"))?;
    i64::from_str_radix(zxid.trim(), 16).ok().map(|zxid| SrvrServingState::Serving(Zxid(zxid)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_server_state_from_srvr() {
        let response =
            "Zookeeper version: 3.8.0\nLatency min/avg/max: 0/0.0/0\nZxid: 0x500000003\nMode: leader\nNode count: 5\n";
        assert_eq!(parse_state(response), Some(SrvrServingState::Serving(Zxid(0x5_0000_0003))));
        let response = "This ZooKeeper instance is not currently serving requests\n";
        assert_eq!(parse_state(response), Some(SrvrServingState::NotServing));
        assert_eq!(parse_state("srvr is not executed because it is not in the whitelist.\n"), None);
    }
}
