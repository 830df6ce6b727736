//! The command line of `menagerie status` and `menagerie health`, and which servers it means.

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use crate::client::{CONNECT_VARIABLE, Client, ClientBuilder, DEFAULT_HOSTS};
use crate::image;
use crate::server::config::{ConfigError, ServerConfig};
#[cfg(feature = "tls")]
use crate::tls::{ClientAuth, TlsConfig};

/// Whom to ask, and for how long.
#[derive(Debug, Clone, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub struct Options {
    /// Ask the server on this machine that runs with this file
    #[arg(value_name = "zoo.cfg", conflicts_with = "server")]
    pub config: Option<PathBuf>,

    /// Ask each of these servers: host:port,host:port
    #[arg(long, value_name = "HOSTS")]
    pub server: Option<String>,

    /// Speak TLS as this file says, by which Java clients are configured
    #[arg(long, value_name = "FILE")]
    pub client_configuration: Option<PathBuf>,

    /// How long a server may take to answer, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 5000)]
    pub timeout: u64,

    /// Try again for so many seconds, until all servers pass
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    pub wait: u32,
}

const AFTER_HELP: &str = "\
Without zoo.cfg or --server it takes the first of: zoo.cfg in ZOO_CONF_DIR, MENAGERIE_CONNECT, 127.0.0.1:2181.

Exit codes: 0 all servers pass, 1 one does not, 2 bad arguments.";

impl Options {
    /// Knows the servers, and how to connect to them. Reads files.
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
            #[cfg(feature = "tls")]
            Some(file) => Ok(builder.tls(TlsConfig::from_properties(file)?)),
            #[cfg(not(feature = "tls"))]
            Some(_) => Err("this program was built without TLS: build it with the feature `tls`".into()),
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
    #[cfg(feature = "tls")]
    if config.client_address.is_none() {
        return Ok(builder.tls(client_of(config.tls.clients)));
    }
    Ok(builder)
}

/// How to reach a server with these settings from its own machine. Its certificate is known, whoever has signed it and whatever it names. Where
/// clients must show one, it is the only one at hand.
#[cfg(feature = "tls")]
fn client_of(server: TlsConfig) -> TlsConfig {
    let key_store = server.key_store.clone().filter(|_| server.client_auth == ClientAuth::Need);
    TlsConfig { trust_store: server.key_store, key_store, verify_server_names: false, ..server }
}
