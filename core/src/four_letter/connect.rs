//! Opens the connection for a four-letter word, optionally with TLS, for callers that have no session.

use std::io;
use std::path::Path;
use std::time::Duration;

use tokio::net::TcpStream;

use super::send;
use crate::dns::{ipv4_first, lookup_host};
use crate::security::tls::{TlsConfig, TlsConfigError};
use crate::wire::HostPort;

#[cfg(feature = "tls")]
use crate::security::tls::{ReloadingTlsConnector, TlsHandshakeFailureReason};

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

    /// Sends `word` to the server at `address` and returns its response. Fails as [`send`] does, and with
    /// `io::ErrorKind::TimedOut` if the whole exchange takes longer than `timeout`.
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
        let addresses = ipv4_first(lookup_host(address.host.as_str(), address.port).await?);
        TcpStream::connect(addresses.as_slice()).await
    }

    async fn connect_and_query(&self, address: &HostPort, word: &str) -> io::Result<String> {
        let stream = Self::connect_tcp(address).await?;
        match self {
            FourLetterClient::Plain => send(stream, address, word).await,
            #[cfg(feature = "tls")]
            FourLetterClient::Tls(connector) => {
                let response = async { send(connector.connect(stream, &address.host).await?, address, word).await };
                Box::pin(response).await.map_err(|error| io::Error::other(TlsHandshakeFailureReason::describe(&error)))
            }
        }
    }
}
