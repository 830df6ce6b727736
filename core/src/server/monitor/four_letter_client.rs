//! A client that sends a four-letter word to another server, optionally over TLS, and returns the unparsed response.

use std::io;
use std::path::Path;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::dns::lookup_host;
use crate::security::tls::{TlsConfig, TlsConfigError};
use crate::server::config::bind;
use crate::wire::{HostPort, frame};

#[cfg(feature = "tls")]
use crate::security::tls::{ReloadingTlsConnector, TlsHandshakeFailureReason};

/// Maximum response size in bytes. Enough for the `cons` output of about 40,000 connections.
const MAX_RESPONSE_BYTES: u64 = 8 << 20;

/// A client for four-letter-word commands.
#[derive(Clone, Debug)]
pub enum FourLetterClient {
    /// Connects with plain TCP.
    Plain,
    /// Connects with TLS.
    #[cfg(feature = "tls")]
    Tls(ReloadingTlsConnector),
}

impl FourLetterClient {
    /// Creates a client, taking TLS settings from a Java client properties file if one is given. Blocks on file I/O.
    pub fn new(properties: Option<&Path>) -> Result<Self, TlsConfigError> {
        match properties.map(TlsConfig::from_properties).transpose()?.flatten() {
            None => Ok(FourLetterClient::Plain),
            #[cfg(feature = "tls")]
            Some(config) => ReloadingTlsConnector::new(&config).map(FourLetterClient::Tls),
            #[cfg(not(feature = "tls"))]
            Some(_) => Err(TlsConfigError::NotBuilt),
        }
    }

    /// Returns true if connections use TLS.
    pub fn uses_tls(&self) -> bool {
        !matches!(self, FourLetterClient::Plain)
    }

    /// Sends `word` to the server at `address` and returns its response. Fails on a connection or TLS error, and with
    /// `io::ErrorKind::TimedOut` if the whole exchange takes longer than `timeout`.
    ///
    /// Of a response above 8 MiB, returns the complete lines within that limit and logs a warning. Only lists such as
    /// `cons` get that long, and a partial list is more useful than none.
    pub async fn query(&self, address: &HostPort, word: &str, timeout: Duration) -> io::Result<String> {
        let timed_out = |_| {
            io::Error::new(io::ErrorKind::TimedOut, format!("no answer to `{word}` within {} s", timeout.as_secs()))
        };
        tokio::time::timeout(timeout, self.connect_and_query(address, word)).await.map_err(timed_out)?
    }

    /// Opens a TCP connection to `address`. Tries IPv4 first, as members do, because IPv6 packets may be dropped.
    ///
    /// There is no timeout other than the operating system's.
    ///
    /// # Errors
    /// The lookup fails, or no address accepts the connection.
    pub async fn connect_tcp(address: &HostPort) -> io::Result<TcpStream> {
        let addresses = bind::ipv4_first(lookup_host(address.host.as_str(), address.port).await?);
        TcpStream::connect(addresses.as_slice()).await
    }

    async fn connect_and_query(&self, address: &HostPort, word: &str) -> io::Result<String> {
        let stream = Self::connect_tcp(address).await?;
        match self {
            FourLetterClient::Plain => query_stream(stream, address, word).await,
            #[cfg(feature = "tls")]
            FourLetterClient::Tls(connector) => {
                let response =
                    async { query_stream(connector.connect(stream, &address.host).await?, address, word).await };
                Box::pin(response).await.map_err(|error| io::Error::other(TlsHandshakeFailureReason::describe(&error)))
            }
        }
    }
}

async fn query_stream(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    address: &HostPort,
    word: &str,
) -> io::Result<String> {
    stream.write_all(word.as_bytes()).await?;
    stream.flush().await?;
    let mut answer = Vec::new();
    stream.take(MAX_RESPONSE_BYTES + 1).read_to_end(&mut answer).await?;
    if frame::is_tls(&answer) {
        return Err(io::Error::other("the port requires TLS: pass --client-configuration"));
    }
    if answer.len() as u64 > MAX_RESPONSE_BYTES {
        tracing::warn!(%address, word, limit = MAX_RESPONSE_BYTES, "four-letter word response too long; truncating");
        answer.pop();
        answer.truncate(answer.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1));
    }
    String::from_utf8(answer).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Regression test: a response above the size limit was cut in the middle of a line, which callers then parsed.
    #[tokio::test]
    async fn oversized_response_ends_with_a_complete_line() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = HostPort { host: "127.0.0.1".to_owned(), port: listener.local_addr().unwrap().port() };
        let (line, complete_lines) = (format!("{}\n", "x".repeat(99)), MAX_RESPONSE_BYTES as usize / 100);
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_exact(&mut [0; 4]).await.unwrap();
            // The client may disconnect before it has read everything.
            let _ = stream.write_all(line.repeat(complete_lines + 1).as_bytes()).await;
        };
        let client = FourLetterClient::Plain;
        let (response, ()) = tokio::join!(client.query(&address, "cons", Duration::from_mins(1)), serve);
        assert_eq!(response.unwrap().len(), complete_lines * line.len());
    }
}
