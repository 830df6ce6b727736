//! Sends four-letter words to a client port with blocking I/O, for tests that have no async runtime.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use menagerie_core::four_letter::{srvr_field, srvr_zxid};
use menagerie_core::wire::Zxid;

pub use menagerie_core::four_letter::metric;

/// The default timeout for a response. It is generous to allow for slow machines.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends `word` to 127.0.0.1:`port` and returns the whole response. Times out after 30 seconds without data.
pub fn send(port: u16, word: &str) -> io::Result<String> {
    send_to((Ipv4Addr::LOCALHOST, port).into(), word, RESPONSE_TIMEOUT)
}

/// Sends `word` to `address` and returns the whole response. Fails after `timeout` without data, because a paused
/// process accepts connections but never responds.
pub fn send_to(address: SocketAddr, word: &str, timeout: Duration) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.write_all(word.as_bytes())?;
    stream.shutdown(Shutdown::Write)?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// Like [`metric`], for an integer that must be present.
pub fn counter(mntr: &str, name: &str) -> io::Result<u64> {
    let value = metric(mntr, name).and_then(|value| value.parse().ok());
    value.ok_or_else(|| io::Error::other(format!("no integer zk_{name} in the response to mntr:\n{mntr}")))
}

/// The state of a server that is serving requests, as reported by `srvr`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SrvrStatus {
    /// `leader`, `follower`, `observer`, `standalone` or `read-only`.
    pub mode: String,
    /// The last applied transaction.
    pub zxid: Zxid,
    /// The number of znodes.
    pub znodes: u64,
}

impl SrvrStatus {
    /// Parses a response to `srvr`. Returns `None` if the server is not serving requests.
    pub fn parse(srvr: &str) -> Option<Self> {
        Some(SrvrStatus {
            mode: srvr_field(srvr, "Mode")?.to_owned(),
            zxid: srvr_zxid(srvr)?,
            znodes: srvr_field(srvr, "Node count")?.parse().ok()?,
        })
    }
}
