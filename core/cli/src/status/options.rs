//! The command line of `menagerie status` and `menagerie health`, and the selection of the servers to query.

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use menagerie_core::client::{CONNECT_VARIABLE, Client, ClientBuilder, DEFAULT_HOSTS};
use menagerie_core::server::ServerConfig;
use menagerie_core::server::config::ConfigError;

use crate::image;

use menagerie_core::security::tls::{ClientAuth, TlsConfig};

/// The arguments of `menagerie status` and `menagerie health`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub struct StatusOptions {
    /// Query the local server that uses this configuration file
    #[arg(value_name = "zoo.cfg", conflicts_with = "server")]
    pub config: Option<PathBuf>,

    /// Query each of these servers: host:port,host:port
    #[arg(long, value_name = "HOSTS")]
    pub server: Option<String>,

    /// Connect with TLS, using this Java client properties file
    #[arg(long, value_name = "FILE")]
    pub client_configuration: Option<PathBuf>,

    /// Time limit for a server's response, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 5000)]
    pub timeout: u64,

    /// Keep retrying for up to this many seconds until all servers pass
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    pub wait: u32,
}

const AFTER_HELP: &str = "\
Without zoo.cfg or --server, uses the first available of: zoo.cfg in ZOO_CONF_DIR, MENAGERIE_CONNECT, 127.0.0.1:2181.

Exit codes: 0 all servers pass, 1 at least one fails, 2 bad arguments.";

impl StatusOptions {
    /// Returns a client builder with the addresses and TLS settings of the selected servers. May read configuration
    /// files.
    pub(super) fn client(&self) -> Result<ClientBuilder, Box<dyn Error>> {
        let builder = match (&self.server, self.config.clone().or_else(image::existing_config_file)) {
            (Some(hosts), _) => Client::builder().hosts(hosts),
            (None, Some(file)) => local_server(&file)?,
            (None, None) => {
                Client::builder().hosts(std::env::var(CONNECT_VARIABLE).as_deref().unwrap_or(DEFAULT_HOSTS))
            }
        };
        match &self.client_configuration {
            None => Ok(builder),
            Some(file) => Ok(builder.tls(TlsConfig::from_properties(file)?)),
        }
    }
}

fn local_server(file: &Path) -> Result<ClientBuilder, ConfigError> {
    let config = ServerConfig::from_args_and_flags(&[file.display().to_string()], &image::jvm_flags())?;
    let mut address: SocketAddr =
        config.client_address.or(config.tls.client_address).ok_or(ConfigError::NoClientPort)?;
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let builder = Client::builder().hosts(address.to_string());
    if config.client_address.is_none() {
        return Ok(builder.tls(local_client_tls(config.tls.clients)));
    }
    Ok(builder)
}

/// Derives client TLS settings for connecting to a local server from that server's own settings.
///
/// The server's own certificate is trusted directly, regardless of its issuer and host names. If the server requires a
/// client certificate, the same one is presented, because no other is available.
fn local_client_tls(server: TlsConfig) -> TlsConfig {
    let key_store = server.key_store.clone().filter(|_| server.client_auth == ClientAuth::Need);
    TlsConfig { trust_store: server.key_store, key_store, verify_server_names: false, ..server }
}
