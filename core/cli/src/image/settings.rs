//! Maps `ZOO_*` variables to `zoo.cfg` keys. The values are validated later, when the file is loaded.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use menagerie_core::server::config::ConfigError;
use menagerie_core::storage::{Disk, RealDisk, log_files};
use menagerie_core::wire::properties::{PropertyEntry, escape_value};

use super::variables::{ContainerEnvVars, contradiction, split_list};

/// Keys that take a variable's value verbatim. Where there are two variable names, the first is the official image's.
pub(super) const VALUES: &[(&str, &[&str])] = &[
    ("dataDir", &["ZOO_DATA_DIR"]),
    ("dataLogDir", &["ZOO_DATA_LOG_DIR"]),
    ("clientPort", &["ZOO_PORT_NUMBER"]),
    ("tickTime", &["ZOO_TICK_TIME"]),
    ("initLimit", &["ZOO_INIT_LIMIT"]),
    ("syncLimit", &["ZOO_SYNC_LIMIT"]),
    ("maxClientCnxns", &["ZOO_MAX_CLIENT_CNXNS"]),
    ("maxCnxns", &["ZOO_MAX_CNXNS"]),
    ("maxSessionTimeout", &["ZOO_MAX_SESSION_TIMEOUT"]),
    ("preAllocSize", &["ZOO_PRE_ALLOC_SIZE"]),
    ("snapCount", &["ZOO_SNAPCOUNT"]),
    ("peerType", &["ZOO_PEER_TYPE"]),
    ("autopurge.purgeInterval", &["ZOO_AUTOPURGE_PURGEINTERVAL", "ZOO_AUTOPURGE_INTERVAL"]),
    ("autopurge.snapRetainCount", &["ZOO_AUTOPURGE_SNAPRETAINCOUNT", "ZOO_AUTOPURGE_RETAIN_COUNT"]),
    ("4lw.commands.whitelist", &["ZOO_4LW_COMMANDS_WHITELIST"]),
    ("admin.serverAddress", &["ZOO_ADMIN_SERVER_ADDRESS"]),
    ("admin.serverPort", &["ZOO_ADMIN_SERVER_PORT_NUMBER"]),
];

/// Keys with boolean values, and their variables.
pub(super) const BOOLEANS: &[(&str, &[&str])] = &[
    ("standaloneEnabled", &["ZOO_STANDALONE_ENABLED"]),
    ("reconfigEnabled", &["ZOO_RECONFIG_ENABLED"]),
    ("quorumListenOnAllIPs", &["ZOO_LISTEN_ALLIPS_ENABLED"]),
    ("admin.enableServer", &["ZOO_ADMINSERVER_ENABLED", "ZOO_ENABLE_ADMIN_SERVER"]),
];

/// The official image's defaults for `zoo.cfg`. These keys have no effect as JVM flags.
const DEFAULTS: [(&str, &str); 5] =
    [("dataDir", "/data"), ("dataLogDir", "/datalog"), ("tickTime", "2000"), ("initLimit", "5"), ("syncLimit", "2")];

/// Defaults that a JVM flag can replace: an admin server on all interfaces, and unlimited retries for binding the
/// election port, because a container may start before its host name resolves.
const FLAG_DEFAULTS: [(&str, &str); 2] = [("admin.serverAddress", "0.0.0.0"), ("electionPortBindRetry", "0")];

/// The volume path of Bitnami's image. If it exists, its `data` subdirectory becomes the default data directory, so
/// that a user switching from that image does not start with an empty tree.
const BITNAMI_VOLUME: &str = "/bitnami/zookeeper";

/// Prefixes of the keys that configure encryption, authentication or authorization.
const SECURITY_KEYS: [&str; 22] = [
    "ssl",
    "secureClientPort",
    "authProvider.",
    "sessionRequire",
    "enforce.auth.",
    "quorum.auth.",
    "java.security.",
    "skipACL",
    "superUser",
    "DigestAuthenticationProvider.",
    "SASLAuthenticationProvider.",
    "X509AuthenticationProvider.",
    "portUnification",
    "client.portUnification",
    "admin.portUnification",
    "admin.forceHttps",
    "admin.needClientAuth",
    "console.anonymous",
    "console.writable",
    "allowSaslFailedClients",
    "letAnySaslUserDoX",
    "session.bindIdentity",
];

/// The security keys that are off if they are not set, apart from the keys that end in `portUnification`.
const OFF_BY_DEFAULT: [&str; 6] = [
    "skipACL",
    "admin.forceHttps",
    "admin.needClientAuth",
    "console.anonymous",
    "console.writable",
    "allowSaslFailedClients",
];

/// The keys and values of the `zoo.cfg` being generated.
#[derive(Default)]
pub(super) struct ContainerZooCfgBuilder {
    values: BTreeMap<String, String>,
    is_customised: bool,
    /// For each member of a `ZOO_SERVERS` in Bitnami's format: its key, its listed address, and the generated value,
    /// which adds the client port.
    generated_servers: Vec<(String, String, String)>,
}

impl ContainerZooCfgBuilder {
    /// Creates the settings by consuming the `ZOO_*` variables for single keys, the member list, TLS and Prometheus.
    pub(super) fn read(variables: &mut ContainerEnvVars) -> Result<Self, ConfigError> {
        let mut settings = ContainerZooCfgBuilder::default();
        for (key, names) in VALUES {
            settings.set(key, variables.take(names)?);
        }
        for (key, names) in BOOLEANS {
            settings.set(key, variables.take_bool(names)?);
        }
        settings.set_servers(&variables.take(&["ZOO_SERVERS"])?.unwrap_or_default())?;
        settings.set_tls(variables)?;
        if variables.take_bool(&["ZOO_ENABLE_PROMETHEUS_METRICS"])? == Some(true) {
            let provider = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
            settings.set("metricsProvider.className", Some(provider));
            settings.set("metricsProvider.httpPort", variables.take(&["ZOO_PROMETHEUS_METRICS_PORT_NUMBER"])?);
        }
        Ok(settings)
    }

    /// Consumes the `ZOO_CFG_*` variables, which override the keys set so far, and then applies the defaults. An entry
    /// of `FLAG_DEFAULTS` is skipped if the JVM `flags` set its key.
    pub(super) fn finish(&mut self, variables: &mut ContainerEnvVars, flags: &str) -> Result<(), ConfigError> {
        self.set_pairs("ZOO_CFG_EXTRA", &variables.take(&["ZOO_CFG_EXTRA"])?.unwrap_or_default())?;
        for name in variables.names_with_prefix("ZOO_CFG_") {
            self.set(&name.replace('_', "."), variables.take(&[&format!("ZOO_CFG_{name}")])?);
        }
        self.update_client_ports();
        self.apply_defaults(flags);
        Ok(())
    }

    /// Returns the number of `server.N` keys.
    pub(super) fn member_count(&self) -> usize {
        self.listed_servers().count()
    }

    /// Returns the security keys of these settings that the `existing` entries of a `zoo.cfg` lack or set to a
    /// different value. This includes `clientPort` if the settings close a plaintext port that the file opens.
    pub(super) fn unapplied_security_keys(&self, existing: &[PropertyEntry]) -> impl Iterator<Item = &str> {
        self.values.iter().filter_map(move |(key, value)| {
            let applied = existing.iter().rfind(|it| it.key == *key).map(|it| it.value.as_str());
            let closes_port = key == "clientPort" && value == "0" && applied.is_some();
            let is_security = closes_port || SECURITY_KEYS.iter().any(|start| key.starts_with(start));
            let is_off_by_default = OFF_BY_DEFAULT.contains(&key.as_str()) || key.ends_with("portUnification");
            let has_default_value = match value.trim() {
                "no" | "false" => is_off_by_default,
                "true" => key == "session.bindIdentity",
                _ => false,
            };
            let is_default = has_default_value && applied.is_none();
            (is_security && !is_default && applied != Some(value.trim())).then_some(key.as_str())
        })
    }

    /// Returns whether any key was set by a variable rather than by a default.
    pub(super) fn is_customised(&self) -> bool {
        self.is_customised
    }

    pub(super) fn set(&mut self, key: &str, value: Option<impl ToString>) {
        if let Some(value) = value {
            self.values.insert(key.to_owned(), value.to_string());
            self.is_customised = true;
        }
    }

    /// Sets `key` unless it is already set.
    pub(super) fn set_default(&mut self, key: &str, value: &str) {
        self.values.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }

    /// Parses `ZOO_SERVERS`, in the official format (`server.1=host:2888:3888;2181`) or in Bitnami's (`host:2888:3888`,
    /// with the id taken from a suffix such as `::1` or from the position).
    fn set_servers(&mut self, servers: &str) -> Result<(), ConfigError> {
        let before = self.values.len();
        let listed = if servers.contains('=') {
            self.set_pairs("ZOO_SERVERS", servers)?;
            servers.split_whitespace().count()
        } else {
            let clients = self.client_port_suffix();
            for (position, server) in (1_u32..).zip(split_list(servers)) {
                let numbered = server.rsplit_once("::").and_then(|(address, id)| Some((address, id.parse().ok()?)));
                let (address, id) = numbered.unwrap_or((server, position));
                let (key, server) = (format!("server.{id}"), format!("{address}{clients}"));
                self.set(&key, Some(&server));
                self.generated_servers.push((key, address.to_owned(), server));
            }
            split_list(servers).count()
        };
        if self.values.len() < before + listed {
            return Err(contradiction("ZOO_SERVERS has a duplicate id: give each server a unique id".to_owned()));
        }
        Ok(())
    }

    /// Returns the end of a `server.N` value that selects the current `clientPort`.
    fn client_port_suffix(&self) -> String {
        match self.values.get("clientPort").map_or("2181", String::as_str) {
            "0" => String::new(),
            port => format!(";{port}"),
        }
    }

    /// Applies an overridden `clientPort` to each generated `server.N` value that was not overridden itself.
    fn update_client_ports(&mut self) {
        let clients = self.client_port_suffix();
        for (key, address, generated) in &self.generated_servers {
            if let Some(server) = self.values.get_mut(key).filter(|server| *server == generated) {
                *server = format!("{address}{clients}");
            }
        }
    }

    fn set_pairs(&mut self, name: &str, pairs: &str) -> Result<(), ConfigError> {
        for (position, pair) in (1..).zip(pairs.split_whitespace()) {
            // Keep the text out of the error message: it may be part of a password.
            let wrong =
                || contradiction(format!("word {position} of {name} is not key=value; values cannot have spaces"));
            let (key, value) = pair.split_once('=').ok_or_else(wrong)?;
            self.set(key, Some(value));
        }
        Ok(())
    }

    fn set_tls(&mut self, variables: &mut ContainerEnvVars) -> Result<(), ConfigError> {
        if variables.take_bool(&["ZOO_TLS_CLIENT_ENABLE"])? == Some(true) {
            self.set("secureClientPort", variables.take(&["ZOO_TLS_PORT_NUMBER"])?.as_deref().or(Some("3181")));
            self.set("ssl.clientAuth", variables.take(&["ZOO_TLS_CLIENT_AUTH"])?);
            self.set_stores(variables, "ssl", "ZOO_TLS_CLIENT")?;
            self.default_client_port();
        }
        if variables.take_bool(&["ZOO_TLS_QUORUM_ENABLE"])? == Some(true) {
            self.set("sslQuorum", Some(true));
            self.set("ssl.quorum.clientAuth", variables.take(&["ZOO_TLS_QUORUM_CLIENT_AUTH"])?);
            self.set_stores(variables, "ssl.quorum", "ZOO_TLS_QUORUM")?;
        }
        Ok(())
    }

    fn set_stores(&mut self, variables: &mut ContainerEnvVars, keys: &str, names: &str) -> Result<(), ConfigError> {
        for store in ["keyStore", "trustStore"] {
            for (key, name) in [("location", "FILE"), ("password", "PASSWORD"), ("type", "TYPE")] {
                let name = format!("{names}_{}_{name}", store.to_ascii_uppercase());
                self.set(&format!("{keys}.{store}.{key}"), variables.take(&[&name])?);
            }
        }
        Ok(())
    }

    fn apply_defaults(&mut self, flags: &str) {
        let bitnami_dir = match self.values.get("dataDir") {
            Some(dir) => uses_bitnami_log_dir(&RealDisk, dir).then(|| dir.clone()),
            None => Path::new(BITNAMI_VOLUME).is_dir().then(|| format!("{BITNAMI_VOLUME}/data")),
        };
        if let Some(dir) = bitnami_dir {
            self.set_default("dataDir", &dir);
            self.set_default("dataLogDir", &dir);
        }
        let not_in_flags = FLAG_DEFAULTS.into_iter().filter(|(key, _)| !flags.contains(&format!("-Dzookeeper.{key}=")));
        for (key, value) in DEFAULTS.into_iter().chain(not_in_flags) {
            self.set_default(key, value);
        }
        if self.values.contains_key("dynamicConfigFile") {
            return;
        }
        // A secure port plus a server list without client ports means TLS only, so add no plaintext port.
        let is_listed = self.listed_servers().next().is_some();
        if !(is_listed && self.values.contains_key("secureClientPort")) {
            self.default_client_port();
        }
        if !is_listed && self.values.get("standaloneEnabled").is_some_and(|value| value == "false") {
            self.set_default("server.1", "127.0.0.1:2888:3888");
        }
    }

    fn default_client_port(&mut self) {
        if !self.listed_servers().any(|server| server.contains(';')) {
            self.set_default("clientPort", "2181");
        }
    }

    fn listed_servers(&self) -> impl Iterator<Item = &String> {
        self.values.iter().filter(|(key, _)| key.starts_with("server.")).map(|(_, server)| server)
    }
}

/// Formats the settings as a Java properties file.
impl fmt::Display for ContainerZooCfgBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# Generated from environment variables. Delete this file to regenerate it.")?;
        for (key, value) in &self.values {
            writeln!(f, "{key}={}", escape_value(value))?;
        }
        Ok(())
    }
}

/// Returns whether `dataLogDir` should default to `data_dir` instead of `/datalog`.
///
/// It should if `data_dir` is on Bitnami's volume: users of that image do not mount `/datalog`, so logs there would be
/// lost with the container. The exception is a `/datalog` that already has logs, which the official image writes for
/// any `data_dir`. Ignoring the logs would lose all writes since the last snapshot.
pub(super) fn uses_bitnami_log_dir(disk: &dyn Disk, data_dir: &str) -> bool {
    Path::new(data_dir).starts_with(BITNAMI_VOLUME)
        && log_files(disk, Path::new("/datalog/version-2")).is_ok_and(|logs| logs.is_empty())
}
