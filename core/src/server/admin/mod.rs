//! The HTTP port: metrics, health checks, ZooKeeper's admin commands, backups and the console.
//!
//! ```text
//!  listener ─ https ─▶ router ─▶ health, prometheus, commands, console
//! ```

mod commands;
mod console;
mod health;
#[cfg(feature = "tls")]
mod https;
mod listener;
mod prometheus;
mod replica_query;
mod request;
mod response;
mod router;

use std::net::SocketAddr;
use std::sync::Arc;

use super::quorum::PeerDiagnosticsExchange;
use super::{ServerConfig, ServerContext, ServerError};
use commands::AdminCommandRunner;
use console::WebConsoleState;
use listener::HttpListener;
use prometheus::PrometheusExporter;
use router::HttpEndpointSet;

/// State shared by all HTTP requests to one server.
struct AdminServerState {
    context: Arc<ServerContext>,
    exporter: PrometheusExporter,
    commands: AdminCommandRunner,
    console: Arc<WebConsoleState>,
}

/// The configured HTTP listeners, bound but not yet accepting connections.
pub(super) struct BoundHttpListeners {
    admin: Option<HttpListener>,
    metrics: Option<HttpListener>,
}

impl BoundHttpListeners {
    /// Binds the configured HTTP ports and loads any HTTPS certificates. Blocks on file I/O.
    ///
    /// # Errors
    /// [`ServerError::BindAdmin`] if a port cannot be bound, unless it is the admin port and that is optional.
    /// [`ServerError::Tls`] if the certificates are unusable.
    pub(super) fn open(config: &ServerConfig) -> Result<Self, ServerError> {
        let open = |address: Option<_>, endpoints| {
            address.map(|address| HttpListener::open(config, address, endpoints)).transpose()
        };
        let metrics = open(config.admin.metrics_address, HttpEndpointSet::Monitoring)?;
        let admin = match open(config.admin.address, HttpEndpointSet::All) {
            Err(error @ ServerError::BindAdmin { .. }) if config.admin.is_optional => {
                tracing::warn!(%error, "running without the HTTP port");
                None
            }
            admin => admin?,
        };
        Ok(BoundHttpListeners { admin, metrics })
    }

    /// Spawns tasks that serve requests until shutdown. Returns the address of the admin port, if it is open.
    pub(super) fn serve(
        self,
        context: &Arc<ServerContext>,
        peers: Option<PeerDiagnosticsExchange>,
    ) -> Option<SocketAddr> {
        let address = self.admin.as_ref().map(|listener| listener.address);
        let admin = Arc::new(AdminServerState {
            context: Arc::clone(context),
            exporter: PrometheusExporter::new(context),
            commands: AdminCommandRunner::new(context),
            console: WebConsoleState::new(context, peers),
        });
        for listener in [self.admin, self.metrics].into_iter().flatten() {
            admin.spawn(listener.run(Arc::clone(&admin)));
        }
        address
    }
}

impl AdminServerState {
    /// Spawns a task that is cancelled on shutdown.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.context.tasks.spawn(self.context.stop.clone().run_until_cancelled_owned(task));
    }
}
