//! What a server is told about its HTTP port: `admin.*` and `metricsProvider.*`.

use std::net::SocketAddr;

/// The HTTP port: metrics, health checks, commands and backups. It is off unless it has an address, and needs the feature `admin`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "each is a switch of zoo.cfg, independent of the others")]
pub struct AdminConfig {
    /// `admin.serverAddress`, `admin.serverPort`: where it listens. Port 0: any free port.
    pub address: Option<SocketAddr>,
    /// Whether the server starts without it when the port is taken: so it does when nobody chose the port.
    pub is_optional: bool,
    /// `metricsProvider.httpHost`, `metricsProvider.httpPort`: a further address, in plain HTTP, for metrics and health checks alone.
    pub metrics_address: Option<SocketAddr>,
    /// `admin.commandURL`: the path of the commands, without a slash at its end.
    pub command_url: String,
    /// `console.*`.
    pub console: ConsoleConfig,
    /// `admin.idleTimeout`, in milliseconds: how long a client may take for the head of a request, or send or take nothing of a body.
    pub idle_timeout_ms: u32,
    /// `admin.maxConnections`: connections to each of the two addresses, a quarter of them from one host.
    pub max_connections: u32,
    /// `admin.forceHttps`: HTTPS only, with the certificates of `ssl.quorum.*`.
    pub force_https: bool,
    /// `admin.portUnification`: HTTPS beside HTTP.
    pub port_unification: bool,
    /// `admin.needClientAuth`: clients that speak HTTPS must show a certificate.
    pub need_client_auth: bool,
    /// `admin.snapshot.enabled`: the super user may take backups.
    pub snapshot_enabled: bool,
    /// `admin.snapshot.minIntervalSeconds`, in seconds: the least time between two of them.
    pub snapshot_interval_s: u32,
    /// `admin.restore.enabled`: the super user may replace the data by a backup.
    pub restore_enabled: bool,
    /// The keys and values that the configuration was read from, without secrets, for the commands that show them.
    pub settings_shown: Vec<(String, String)>,
}

/// The web console, at `/console` of the HTTP port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleConfig {
    /// `console.enabled`: whether the HTTP port has it.
    pub enabled: bool,
    /// `console.writable`: whether who has logged in may change znodes, as far as their ACLs allow.
    pub writable: bool,
    /// `console.hosts`: host names under which it answers, beside addresses, `localhost` and the names of members.
    pub hosts: Vec<String>,
}

impl Default for AdminConfig {
    fn default() -> Self {
        AdminConfig {
            address: None,
            is_optional: false,
            metrics_address: None,
            command_url: "/commands".to_owned(),
            console: ConsoleConfig { enabled: true, writable: false, hosts: Vec::new() },
            idle_timeout_ms: 30_000,
            max_connections: 256,
            force_https: false,
            port_unification: false,
            need_client_auth: false,
            snapshot_enabled: true,
            snapshot_interval_s: 10,
            restore_enabled: true,
            settings_shown: Vec::new(),
        }
    }
}
