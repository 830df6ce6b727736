//! Settings for the admin HTTP server: `admin.*` and `metricsProvider.*`.

use std::net::SocketAddr;

/// Settings for the admin HTTP server, which serves metrics, health checks, commands and backups. It runs only if an
/// address is set, and requires the `admin` feature.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent zoo.cfg flags")]
pub struct AdminConfig {
    /// `admin.serverAddress`, `admin.serverPort`: the listen address. Port 0 picks a free port.
    pub address: Option<SocketAddr>,
    /// Whether the server starts without the admin port if it cannot be bound. True if `admin.serverPort` is not set.
    pub is_optional: bool,
    /// `metricsProvider.httpHost`, `metricsProvider.httpPort`: an additional plain HTTP address that serves only
    /// metrics and health checks.
    pub metrics_address: Option<SocketAddr>,
    /// `admin.commandURL`: the URL path prefix of the commands, without a trailing slash.
    pub command_url: String,
    /// `console.*`: web console settings.
    pub console: ConsoleConfig,
    /// `admin.idleTimeout`, in milliseconds: the timeout for receiving request headers, and for a stalled body
    /// transfer.
    pub idle_timeout_ms: u32,
    /// `admin.maxConnections`: maximum number of connections per listen address. A low file descriptor limit reduces
    /// it. At the limit, a new connection evicts an unauthenticated one.
    pub max_connections: u32,
    /// `admin.forceHttps`: accept only HTTPS, using the `ssl.quorum.*` certificates.
    pub force_https: bool,
    /// `admin.portUnification`: accept both HTTP and HTTPS on the same port.
    pub port_unification: bool,
    /// `admin.needClientAuth`: require a client certificate for HTTPS.
    pub need_client_auth: bool,
    /// `admin.snapshot.enabled`: allow the super user to download backups.
    pub snapshot_enabled: bool,
    /// `admin.snapshot.minIntervalSeconds`: the minimum time between two backups, in seconds.
    pub snapshot_interval_s: u32,
    /// `admin.restore.enabled`: allow the super user to restore a backup.
    pub restore_enabled: bool,
    /// The raw configuration keys and values, without secrets, for the commands that display them.
    pub displayed_settings: Vec<(String, String)>,
}

/// Settings for the web console, served at `/console` on the admin port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleConfig {
    /// `console.enabled`: whether to serve the console.
    pub enabled: bool,
    /// `console.writable`: whether logged-in users may modify znodes, subject to ACLs, and whether the super user may
    /// perform operator actions, such as ending a session.
    pub writable: bool,
    /// `console.anonymous`: whether the console serves users without a verified login (SASL, a certificate or the super
    /// user) even if it does not listen on loopback. A client port on the network must admit such users too.
    pub anonymous: bool,
    /// `console.hosts`: accepted host names, in addition to IP addresses, `localhost` and the members' host names.
    pub hosts: Vec<String>,
}

impl Default for AdminConfig {
    fn default() -> Self {
        AdminConfig {
            address: None,
            is_optional: false,
            metrics_address: None,
            command_url: "/commands".to_owned(),
            console: ConsoleConfig { enabled: true, writable: false, anonymous: false, hosts: Vec::new() },
            idle_timeout_ms: 30_000,
            max_connections: 256,
            force_https: false,
            port_unification: false,
            need_client_auth: false,
            snapshot_enabled: true,
            snapshot_interval_s: 10,
            restore_enabled: true,
            displayed_settings: Vec::new(),
        }
    }
}
