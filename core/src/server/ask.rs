//! Asks another server a four-letter word, with TLS or without. It never knows what the answer means.
#![cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only `migrate` asks with TLS"))]

use std::io;
use std::path::Path;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

#[cfg(feature = "tls")]
use crate::tls::{Dialler, TlsFailure};
use crate::tls::{TlsConfig, TlsError};
use crate::wire::{HostPort, frame};

/// The longest answer that is read, in bytes: `cons` of some 40,000 connections.
const LONGEST: u64 = 8 << 20;

#[derive(Clone, Debug)]
pub(crate) enum Asker {
    Plain,
    #[cfg(feature = "tls")]
    Tls(Dialler),
}

impl Asker {
    /// As the properties of a Java client say, if there are any. Blocks.
    pub(crate) fn new(properties: Option<&Path>) -> Result<Self, TlsError> {
        match properties.map(TlsConfig::from_properties).transpose()?.flatten() {
            None => Ok(Asker::Plain),
            #[cfg(feature = "tls")]
            Some(config) => Dialler::new(&config).map(Asker::Tls),
            #[cfg(not(feature = "tls"))]
            Some(_) => Err(TlsError::NotBuilt),
        }
    }

    pub(crate) fn speaks_tls(&self) -> bool {
        !matches!(self, Asker::Plain)
    }

    pub(crate) async fn ask(&self, address: &HostPort, word: &str, patience: Duration) -> io::Result<String> {
        let late = |_| {
            io::Error::new(io::ErrorKind::TimedOut, format!("no answer to `{word}` within {} s", patience.as_secs()))
        };
        tokio::time::timeout(patience, self.dial_and_ask(address, word)).await.map_err(late)?
    }

    async fn dial_and_ask(&self, address: &HostPort, word: &str) -> io::Result<String> {
        let stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
        match self {
            Asker::Plain => ask_on(stream, word).await,
            #[cfg(feature = "tls")]
            Asker::Tls(dialler) => {
                let asked = async { ask_on(dialler.open(stream, &address.host).await?, word).await };
                Box::pin(asked).await.map_err(|error| io::Error::other(TlsFailure::words(&error)))
            }
        }
    }
}

async fn ask_on(mut stream: impl AsyncRead + AsyncWrite + Unpin, word: &str) -> io::Result<String> {
    stream.write_all(word.as_bytes()).await?;
    stream.flush().await?;
    let mut answer = String::new();
    stream.take(LONGEST).read_to_string(&mut answer).await?;
    if frame::is_tls(answer.as_bytes()) {
        return Err(io::Error::other("it speaks TLS there: give --client-configuration"));
    }
    Ok(answer)
}
