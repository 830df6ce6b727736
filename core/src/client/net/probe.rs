//! Probes hosts with four-letter commands, on separate connections without a session.

use std::io;
use std::time::Duration;

use super::connector::ServerConnector;
use crate::four_letter;
use crate::wire::{HostPort, Zxid};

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
pub(crate) async fn is_writable(connector: ServerConnector, host: HostPort) -> bool {
    query(connector, host, "isro").await.is_ok_and(|response| response == "rw")
}

/// Returns the server's state from `srvr`, or `None` if the probe fails or the command is disabled.
pub(crate) async fn serving_state(connector: ServerConnector, host: HostPort) -> Option<SrvrServingState> {
    // The host has just accepted a connection, so its address is known. A slow lookup must not use up the timeout.
    let connector = ServerConnector { uses_last_known: true, ..connector };
    let response = tokio::time::timeout(PROBE_TIMEOUT, query(connector, host, "srvr")).await.ok()?.ok()?;
    parse_state(&response)
}

/// Sends `word` to `host` through the client's transport, and returns the response.
pub(crate) async fn query(connector: ServerConnector, host: HostPort, word: &str) -> io::Result<String> {
    four_letter::send(connector.open(host.clone(), &host.host).await?, host, word).await
}

fn parse_state(response: &str) -> Option<SrvrServingState> {
    if response.contains(four_letter::NOT_SERVING) {
        return Some(SrvrServingState::NotServing);
    }
    four_letter::srvr_zxid(response).map(SrvrServingState::Serving)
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
