//! Asks another server a four-letter word. It never knows what the answer means.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::wire::HostPort;

/// The longest answer that is read, in bytes: `cons` of some 40,000 connections.
const LONGEST: u64 = 8 << 20;

pub(crate) async fn ask_word(address: &HostPort, word: &str, patience: Duration) -> io::Result<String> {
    let asked = async {
        let mut stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
        stream.write_all(word.as_bytes()).await?;
        let mut answer = String::new();
        stream.take(LONGEST).read_to_string(&mut answer).await.map(|_| answer)
    };
    let late =
        |_| io::Error::new(io::ErrorKind::TimedOut, format!("no answer to `{word}` within {} s", patience.as_secs()));
    tokio::time::timeout(patience, asked).await.map_err(late)?
}
