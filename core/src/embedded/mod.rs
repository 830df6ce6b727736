//! An in-process server or [`Ensemble`] for tests, examples and small programs. It uses real sockets and files, and
//! picks a free port.
//!
//! ```
//! # #[tokio::main(flavor = "multi_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let server = menagerie_core::embedded::Server::start().await?;
//! println!("clients connect to {}", server.connect_string());
//! server.stop().await;
//! # Ok(()) }
//! ```

mod ensemble;
#[doc(hidden)]
pub mod port;
mod proxy;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;

use crate::server::config::FourLetterWhitelist;
use crate::server::{self, ServerConfig, ServerError};

pub use ensemble::{Ensemble, EnsembleBuilder};

/// Number of attempts to bind a port that is in use, and the delay between them. See [`start`] for the reason.
const MAX_BIND_ATTEMPTS: usize = 10;
const PORT_RETRY_DELAY: Duration = Duration::from_millis(20);

/// A running server. Dropping it stops the server and deletes its temporary directory, if any.
#[derive(Debug)]
pub struct Server {
    inner: server::Server,
    directory: Option<TempDir>,
}

/// An error from starting an embedded server.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EmbeddedError {
    /// The temporary directory could not be created.
    #[error("cannot create a temporary directory: {0}")]
    Directory(#[source] std::io::Error),
    /// An ensemble could not get a port for a member or for a proxy.
    #[error("cannot get a port for an ensemble member or proxy: {0}")]
    Port(#[source] std::io::Error),
    /// The server failed to start.
    #[error(transparent)]
    Server(#[from] ServerError),
}

impl EmbeddedError {
    /// Returns whether the start failed because a port is already in use.
    fn is_port_taken(&self) -> bool {
        let (EmbeddedError::Server(ServerError::Bind { source, .. } | ServerError::BindQuorum { source, .. })
        | EmbeddedError::Port(source)) = self
        else {
            return false;
        };
        source.kind() == std::io::ErrorKind::AddrInUse
    }
}

impl Server {
    /// Starts a server on a free port of 127.0.0.1, with its data in a temporary directory.
    ///
    /// # Errors
    /// See [`ServerBuilder::start`].
    pub async fn start() -> Result<Server, EmbeddedError> {
        Server::builder().start().await
    }

    /// Returns a builder for configuring a server.
    pub fn builder() -> ServerBuilder {
        ServerBuilder::new()
    }

    /// Returns the client connect string, `127.0.0.1:port`.
    pub fn connect_string(&self) -> String {
        self.address().to_string()
    }

    /// Returns the address of the client port.
    pub fn address(&self) -> SocketAddr {
        self.inner.address()
    }

    /// Stops the server gracefully: closes all connections and flushes the transaction log.
    pub async fn stop(self) {
        self.inner.stop().await;
        drop(self.directory);
    }

    /// Stops the server without waiting, as a crash would. Acknowledged writes are on disk; other writes may be lost.
    ///
    /// The server's threads may outlive this call. To start another server on the same directory, use [`Server::stop`]
    /// instead.
    pub fn kill(self) {
        drop(self);
    }
}

/// Builder for an embedded server.
#[derive(Debug, Clone)]
pub struct ServerBuilder {
    config: ServerConfig,
    data_dir: Option<PathBuf>,
    port: u16,
    min_session_timeout_ms: Option<u32>,
    max_session_timeout_ms: Option<u32>,
}

impl ServerBuilder {
    fn new() -> Self {
        let config = ServerConfig::default().with_tick_time_ms(2000);
        ServerBuilder { config, data_dir: None, port: 0, min_session_timeout_ms: None, max_session_timeout_ms: None }
    }

    /// Stores the data in `directory`, which is kept after the server stops.
    pub fn data_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(directory.into());
        self
    }

    /// Sets the client port on 127.0.0.1. The default, 0, picks a free port.
    pub fn port(mut self, port: u16) -> Self {
        self.port = port;
        self
    }

    /// Sets `tickTime`. Defaults to 2 s. Session timeouts range from 2 to 20 ticks unless set explicitly, and a session
    /// expires within one tick after its timeout.
    pub fn tick_time(mut self, tick: Duration) -> Self {
        self.config = self.config.with_tick_time_ms(milliseconds(tick));
        self
    }

    /// Sets the minimum session timeout. Shorter requested timeouts are raised to it. Defaults to 2 ticks.
    pub fn min_session_timeout(mut self, timeout: Duration) -> Self {
        self.min_session_timeout_ms = Some(milliseconds(timeout));
        self
    }

    /// Sets the maximum session timeout. Longer requested timeouts are lowered to it. Defaults to 20 ticks, so with a
    /// short tick, raise it to let sessions survive a pause of the machine.
    pub fn max_session_timeout(mut self, timeout: Duration) -> Self {
        self.max_session_timeout_ms = Some(milliseconds(timeout));
        self
    }

    /// Sets `snapCount`. A snapshot starts after a random number of transactions, between half of this and all of it.
    pub fn snap_count(mut self, transactions: u32) -> Self {
        self.config.snap_count = transactions;
        self
    }

    /// Sets `jute.maxbuffer`: the server closes a connection that sends a larger request. Defaults to 1 MiB − 1.
    pub fn max_request_bytes(mut self, limit: usize) -> Self {
        self.config.jute_maxbuffer = limit;
        self
    }

    /// Enables TTL znodes (`extendedTypesEnabled`). Off by default, as in ZooKeeper.
    pub fn extended_types_enabled(mut self, enabled: bool) -> Self {
        self.config.extended_types_enabled = enabled;
        self
    }

    /// Sets how often empty containers and expired TTL znodes are removed. Defaults to one minute.
    pub fn container_check_interval(mut self, interval: Duration) -> Self {
        self.config.container_check_interval_ms = milliseconds(interval);
        self
    }

    /// Sets `forceSnapshotSync`, which only affects ensemble members.
    fn force_snapshots(mut self, force: bool) -> Self {
        self.config.quorum.force_snapshot_sync = force;
        self
    }

    /// Starts the server, which serves its clients on its own threads.
    ///
    /// # Errors
    /// Returns [`EmbeddedError`] if the directory is unusable, the port is in use, or the minimum session timeout
    /// exceeds the maximum.
    pub async fn start(mut self) -> Result<Server, EmbeddedError> {
        let (path, directory) = if let Some(path) = self.data_dir.take() {
            (path, None)
        } else {
            let directory =
                tempfile::Builder::new().prefix("menagerie-").tempdir().map_err(EmbeddedError::Directory)?;
            (directory.path().to_path_buf(), Some(directory))
        };
        // Avoid an OS-assigned ephemeral port: an outgoing connection could take it before the server restarts.
        let port = if self.port == 0 { port::free().unwrap_or(0) } else { self.port };
        let inner = start(&self.configure(&path, port)).await?;
        Ok(Server { inner, directory })
    }

    /// Builds the configuration for a server that stores its data in `directory` and listens on `port`.
    fn configure(self, directory: &Path, port: u16) -> ServerConfig {
        let ServerBuilder { mut config, min_session_timeout_ms, max_session_timeout_ms, .. } = self;
        // Apply the session timeout overrides last, because setting the tick resets both bounds.
        config.min_session_timeout_ms = min_session_timeout_ms.unwrap_or(config.min_session_timeout_ms);
        config.max_session_timeout_ms = max_session_timeout_ms.unwrap_or(config.max_session_timeout_ms);
        directory.clone_into(&mut config.data_dir);
        directory.clone_into(&mut config.data_log_dir);
        config.client_address = Some(SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        config.four_letter_words = FourLetterWhitelist::parse("*");
        config.max_client_cnxns = 0;
        // Embedded servers are short-lived, so preallocating 64 MiB per log file would waste disk space.
        config.pre_alloc_kb = 256;
        config
    }
}

/// Starts a server, retrying while its port is in use. A child process that is being spawned holds copies of a
/// just-stopped server's sockets until it calls `exec`.
async fn start(config: &ServerConfig) -> Result<server::Server, EmbeddedError> {
    for _ in 1..MAX_BIND_ATTEMPTS {
        match server::Server::start(config.clone()).await.map_err(EmbeddedError::from) {
            Err(error) if error.is_port_taken() => tokio::time::sleep(PORT_RETRY_DELAY).await,
            outcome => return outcome,
        }
    }
    Ok(server::Server::start(config.clone()).await?)
}

/// Converts `time` to milliseconds, with a minimum of 1 because 0 is not a valid interval or timeout.
fn milliseconds(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX).max(1)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    /// [`EnsembleBuilder::start`] must retry on a port conflict and on no other error.
    #[tokio::test]
    async fn port_conflict_is_distinguished_from_other_errors() {
        let first = Server::start().await.unwrap();
        let taken = Server::builder().port(first.address().port()).start().await.unwrap_err();
        assert!(taken.is_port_taken(), "{taken}");
        let other = Server::builder().data_dir("/dev/null/none").start().await.unwrap_err();
        assert!(!other.is_port_taken(), "{other}");
    }

    /// Regression test: an ensemble that got no port reported `cannot create a temporary directory`.
    #[test]
    fn port_error_names_the_port_and_is_retried() {
        let error = EmbeddedError::Port(std::io::ErrorKind::AddrInUse.into());
        assert!(error.is_port_taken() && error.to_string().starts_with("cannot get a port"), "{error}");
    }
}
