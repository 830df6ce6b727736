//! The options that select the servers to query, and the credentials to use.

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use menagerie_core::client::credentials::SaslCredentials;
use menagerie_core::client::{CONNECT_VARIABLE, Client, ClientBuilder, DEFAULT_HOSTS};
use menagerie_core::inspect::activity::MemberClientAddresses;
use menagerie_core::security::kerberos::KerberosEnvVars;
use menagerie_core::security::tls::{ClientAuth, ReloadingTlsConnector, TlsConfig};
use menagerie_core::server::ServerConfig;
use menagerie_core::server::config::ConfigError;

use super::poller::EnsemblePoller;
use crate::image;
use crate::shell::PasswordLoginOptions;

/// The options that name one or more servers.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct TargetServerOptions {
    /// Query the local server that uses this configuration file
    #[arg(value_name = "zoo.cfg", conflicts_with = "server")]
    config: Option<PathBuf>,

    /// Query each of these servers: host:port,host:port
    #[arg(long, alias = "connect", value_name = "HOSTS")]
    server: Option<String>,

    /// Read the TLS and SASL settings from this Java client properties file
    #[arg(long, value_name = "FILE")]
    client_configuration: Option<PathBuf>,
}

/// The options for opening a session on every member of an ensemble.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct EnsembleConnectOptions {
    #[command(flatten)]
    servers: TargetServerOptions,

    #[command(flatten)]
    pub(crate) login: PasswordLoginOptions,

    /// Authenticate with SASL, using the `Client` section of this JAAS file
    #[arg(long, value_name = "FILE")]
    jaas: Option<PathBuf>,
}

impl TargetServerOptions {
    /// Returns a client builder with the addresses and TLS settings of the selected servers, and the server's
    /// configuration if a file selected it.
    pub(crate) fn client(&self) -> Result<(ClientBuilder, Option<ServerConfig>), Box<dyn Error>> {
        // Reject a pipe, which can be read only once. With `--wait`, every attempt reads the file, so later attempts
        // would find no settings and connect without TLS.
        if self.client_configuration.as_ref().is_some_and(|file| file.exists() && !file.is_file()) {
            return Err("--client-configuration needs a regular file".into());
        }
        let tls = self.client_configuration.as_ref().map(TlsConfig::from_properties).transpose()?.flatten();
        let (builder, config) = match (&self.server, self.config.clone().or_else(image::existing_config_file)) {
            (Some(hosts), _) => (Client::builder().hosts(hosts), None),
            (None, Some(file)) => {
                let config = ServerConfig::of_running_server(&file, &image::jvm_flags())?;
                (local_server(&config, tls.is_some())?, Some(config))
            }
            (None, None) => {
                (Client::builder().hosts(std::env::var(CONNECT_VARIABLE).as_deref().unwrap_or(DEFAULT_HOSTS)), None)
            }
        };
        match tls {
            None => Ok((builder, config)),
            Some(tls) => Ok((builder.tls(tls), config)),
        }
    }
}

impl EnsembleConnectOptions {
    /// Returns a poller for the selected servers. May read files and prompt for a password.
    pub(crate) fn poller(&self) -> Result<EnsemblePoller, Box<dyn Error>> {
        let (builder, config) = self.servers.client()?;
        let credentials =
            self.login.jaas_credentials(self.jaas.as_deref(), self.servers.client_configuration.as_deref())?;
        let mut poller = EnsemblePoller::new(self.login.apply_to(credentials.apply_to(builder)?)?)?;
        if let Some(config) = config.filter(ServerConfig::is_distributed)
            && let (Some(id), Some(ensemble)) = (config.server_id, &config.ensemble)
        {
            let [port, secure_port] = [config.client_address, config.tls.client_address].map(|it| Some(it?.port()));
            poller.set_local_member(id, MemberClientAddresses::list(ensemble, Some(id), port, secure_port));
        }
        Ok(poller)
    }

    /// Returns the environment variables that the process needs for Kerberos authentication.
    pub(crate) fn kerberos_environment(&self) -> KerberosEnvVars {
        SaslCredentials::kerberos_environment(self.jaas.as_deref(), self.servers.client_configuration.as_deref())
    }
}

fn local_server(config: &ServerConfig, has_client_tls: bool) -> Result<ClientBuilder, Box<dyn Error>> {
    let (plain, secure) = (config.client_address, config.tls.client_address);
    let preferred = if has_client_tls { secure.or(plain) } else { plain.or(secure) };
    let mut address: SocketAddr = preferred.ok_or(ConfigError::NoClientPort)?;
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let builder = Client::builder().hosts(address.to_string());
    if plain.is_some() || has_client_tls {
        return Ok(builder);
    }
    let tls = local_client_tls(config.tls.clients.clone());
    // Load the files here, because the client's own error would read like a failure of the server.
    ReloadingTlsConnector::new(&tls).map_err(|error| {
        format!(
            "the server was not queried, because this command cannot load the server's TLS files: {error}. A running \
             server keeps its previous certificates. Correct the error, or pass --client-configuration"
        )
    })?;
    Ok(builder.tls(tls))
}

/// Derives client TLS settings for connecting to a local server from that server's own settings.
///
/// The server's own certificate is trusted directly, regardless of its issuer and host names. If the server requires a
/// client certificate, the same one is presented, because no other is available.
fn local_client_tls(server: TlsConfig) -> TlsConfig {
    let key_store = server.key_store.clone().filter(|_| server.client_auth == ClientAuth::Need);
    TlsConfig { trust_store: server.key_store, key_store, verify_server_names: false, ..server }
}
