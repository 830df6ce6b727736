//! What a client asks a host without a session, by four-letter words on a connection of their own. It never knows why it is asked.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::connector::{Connector, Stream};
use crate::wire::{HostPort, Zxid};

/// Bytes of an answer that are read. `isro` and `srvr` say less; a server that does not allow a word explains itself in a line.
const ANSWER_BYTES: u64 = 4096;
/// How long a host may take to say how it stands.
const PATIENCE: Duration = Duration::from_secs(1);

/// How a server stands, by `srvr`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServerState {
    /// It has no quorum, or no leader yet.
    NotServing,
    /// It serves, and its data end with this zxid.
    At(Zxid),
}

/// Whether a host writes. One that cannot be asked does not.
pub(super) async fn writes(connector: Connector, host: HostPort) -> bool {
    ask(connector, host, b"isro").await.is_ok_and(|said| said == b"rw")
}

/// How a server stands; `None` where it does not say.
pub(super) async fn state(connector: Connector, host: HostPort) -> Option<ServerState> {
    let said = tokio::time::timeout(PATIENCE, ask(connector, host, b"srvr")).await.ok()?.ok()?;
    read_state(&String::from_utf8_lossy(&said))
}

pub(super) async fn ask(connector: Connector, host: HostPort, word: &[u8; 4]) -> io::Result<Vec<u8>> {
    ask_on(connector.open(host.clone(), &host.host).await?, word, ANSWER_BYTES).await
}

/// The answer to a word, up to so many bytes.
pub(super) async fn ask_on(mut stream: Stream, word: &[u8; 4], most: u64) -> io::Result<Vec<u8>> {
    stream.write_all(word).await?;
    stream.flush().await?;
    let mut said = Vec::new();
    stream.take(most).read_to_end(&mut said).await?;
    Ok(said)
}

fn read_state(said: &str) -> Option<ServerState> {
    if said.contains("not currently serving requests") {
        return Some(ServerState::NotServing);
    }
    let zxid = said.lines().find_map(|line| line.strip_prefix("Zxid: 0x"))?;
    i64::from_str_radix(zxid.trim(), 16).ok().map(|zxid| ServerState::At(Zxid(zxid)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_says_how_it_stands() {
        let said =
            "Zookeeper version: 3.8.0\nLatency min/avg/max: 0/0.0/0\nZxid: 0x500000003\nMode: leader\nNode count: 5\n";
        assert_eq!(read_state(said), Some(ServerState::At(Zxid(0x5_0000_0003))));
        let said = "This ZooKeeper instance is not currently serving requests\n";
        assert_eq!(read_state(said), Some(ServerState::NotServing));
        assert_eq!(read_state("srvr is not executed because it is not in the whitelist.\n"), None);
    }
}
