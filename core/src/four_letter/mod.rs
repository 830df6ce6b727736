//! The client side of the four-letter words: sends a word, and finds values in the response.
//!
//! [`send`] works on any stream, so that a session can use its own transport. A caller without a session lets
//! `FourLetterClient` open the connection.

#[cfg(feature = "server")]
mod connect;

use std::fmt::Display;
use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::wire::{Zxid, frame};

#[cfg(feature = "server")]
pub use connect::FourLetterClient;

/// Part of the response of a server that has no quorum, or no leader yet.
pub const NOT_SERVING: &str = "not currently serving";

/// Maximum size in bytes of a response to `isro` or `srvr`, which has only a few lines.
const MAX_SHORT_RESPONSE_BYTES: u64 = 4096;
/// Maximum size in bytes of any other response. Enough for the `cons` output of about 40,000 connections.
const MAX_RESPONSE_BYTES: u64 = 8 << 20;

/// Calls [`send_with_limit`] with a limit of 4 KiB for `isro` and `srvr`, and 8 MiB for other words.
pub async fn send(stream: impl AsyncRead + AsyncWrite + Unpin, server: impl Display, word: &str) -> io::Result<String> {
    let limit = if matches!(word, "isro" | "srvr") { MAX_SHORT_RESPONSE_BYTES } else { MAX_RESPONSE_BYTES };
    send_with_limit(stream, server, word, limit).await
}

/// Sends `word` on a new connection to `server`, and returns the response. There is no timeout.
///
/// Of a response above `limit` bytes, returns the complete lines within that limit and logs a warning. Only lists such
/// as `cons` get that long, and a partial list is more useful than none. Invalid UTF-8 is replaced, so that the caller
/// can quote the response of a port that speaks another protocol.
///
/// # Errors
/// Fails if the stream does, and with `io::ErrorKind::InvalidData` if the server responds with TLS.
pub async fn send_with_limit(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    server: impl Display,
    word: &str,
    limit: u64,
) -> io::Result<String> {
    stream.write_all(word.as_bytes()).await?;
    stream.flush().await?;
    let mut response = Vec::new();
    stream.take(limit.saturating_add(1)).read_to_end(&mut response).await?;
    if frame::is_tls(&response) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the port requires TLS: pass --client-configuration"));
    }
    if response.len() as u64 > limit {
        tracing::warn!(address = %server, word, limit, "four-letter word response too long; truncating");
        response.pop();
        response.truncate(response.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1));
    }
    Ok(String::from_utf8_lossy_owned(response))
}

/// Returns the value of the line `name: value` in a response to `srvr`.
pub fn srvr_field<'a>(srvr: &'a str, name: &str) -> Option<&'a str> {
    srvr.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// Returns the server's last zxid from a response to `srvr`.
pub fn srvr_zxid(srvr: &str) -> Option<Zxid> {
    let hex = srvr_field(srvr, "Zxid")?.strip_prefix("0x")?;
    u64::from_str_radix(hex, 16).ok().map(|zxid| Zxid(zxid as i64))
}

/// Returns the value of the metric `zk_NAME` in a response to `mntr`.
pub fn metric<'a>(mntr: &'a str, name: &str) -> Option<&'a str> {
    mntr.lines().find_map(|line| line.strip_prefix("zk_")?.strip_prefix(name)?.strip_prefix('\t')).map(str::trim)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// Sends `word` to a peer that responds with `response`.
    async fn send_to_stub(word: &str, response: &[u8]) -> io::Result<String> {
        send(tokio::io::join(response, tokio::io::sink()), "stub", word).await
    }

    /// Regression test: a response above the size limit was cut in the middle of a line, which callers then parsed.
    #[tokio::test]
    async fn oversized_response_ends_with_a_complete_line() {
        for (word, limit) in [("cons", MAX_RESPONSE_BYTES), ("srvr", MAX_SHORT_RESPONSE_BYTES)] {
            let (line, complete_lines) = (format!("{}\n", "x".repeat(99)), limit as usize / 100);
            let response = send_to_stub(word, line.repeat(complete_lines + 1).as_bytes()).await;
            assert_eq!(response.unwrap().len(), complete_lines * line.len(), "{word}");
        }
    }

    #[tokio::test]
    async fn tls_alert_is_an_error_that_names_the_option() {
        let error = send_to_stub("srvr", &[0x15, 3, 3, 0, 2, 2, 50]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        assert!(error.to_string().contains("--client-configuration"), "{error}");
    }
}
