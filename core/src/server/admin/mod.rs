//! The HTTP port: metrics, health checks, the reference's commands, backups, and the console.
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
mod member;
mod prometheus;
mod request;
mod response;
mod router;

use std::net::SocketAddr;
use std::sync::Arc;

use super::{Context, ServerConfig, ServerError};
use commands::Commands;
use console::Console;
use listener::Listener;
use prometheus::Exporter;
use router::Pages;

/// What all requests to one server share.
struct Admin {
    context: Arc<Context>,
    exporter: Exporter,
    commands: Commands,
    console: Arc<Console>,
}

/// The addresses that the configuration asks for, taken and not yet served.
pub(super) struct Ports {
    admin: Option<Listener>,
    metrics: Option<Listener>,
}

impl Ports {
    /// Takes the ports and reads the certificates; blocks.
    ///
    /// # Errors
    /// [`ServerError::BindAdmin`], [`ServerError::Tls`].
    pub(super) fn open(config: &ServerConfig) -> Result<Self, ServerError> {
        let open =
            |address: Option<_>, pages| address.map(|address| Listener::open(config, address, pages)).transpose();
        let metrics = open(config.admin.metrics_address, Pages::Monitoring)?;
        let admin = match open(config.admin.address, Pages::All) {
            Err(error @ ServerError::BindAdmin { .. }) if config.admin.is_optional => {
                tracing::warn!("running without the HTTP port: {error}");
                None
            }
            admin => admin?,
        };
        Ok(Ports { admin, metrics })
    }

    /// Answers requests until the server stops. Returns the address that has all pages.
    pub(super) fn serve(self, context: &Arc<Context>) -> Option<SocketAddr> {
        let address = self.admin.as_ref().map(|listener| listener.address);
        let admin = Arc::new(Admin {
            context: Arc::clone(context),
            exporter: Exporter::new(context),
            commands: Commands::new(context),
            console: Console::new(context),
        });
        for listener in [self.admin, self.metrics].into_iter().flatten() {
            admin.spawn(listener.run(Arc::clone(&admin)));
        }
        address
    }
}

impl Admin {
    /// Runs a task that ends with the server at the latest.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.context.tasks.spawn(self.context.stop.clone().run_until_cancelled_owned(task));
    }
}
