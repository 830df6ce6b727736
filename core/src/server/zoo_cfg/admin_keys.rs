//! The keys of the HTTP port, and where it listens by them.

use super::Draft;
use super::setter::{Set, put};
use super::values::{Bad, MAX_INT, Value, is_secret, words};
use crate::properties::Property;
use crate::server::config::ConfigError;

/// As in [`super::keys`].
#[rustfmt::skip]
pub(super) const ADMIN: &[(&str, Set)] = &[
    ("admin.enableServer", |d, v| put(&mut d.admin.enabled, v.boolean().map(Some))),
    ("admin.serverAddress", |d, v| put(&mut d.admin.host, v.text().map(Some))),
    ("admin.serverPort", |d, v| put(&mut d.admin.port, v.port().map(Some))),
    ("admin.commandURL", |d, v| put(&mut d.config.admin.command_url, command_url(v))),
    ("admin.idleTimeout", |d, v| put(&mut d.config.admin.idle_timeout_ms, v.int(1, MAX_INT))),
    ("admin.maxConnections", |d, v| put(&mut d.config.admin.max_connections, v.int(1, MAX_INT))),
    ("admin.forceHttps", |d, v| put(&mut d.config.admin.force_https, v.boolean())),
    ("admin.portUnification", |d, v| put(&mut d.config.admin.port_unification, v.boolean())),
    ("admin.needClientAuth", |d, v| put(&mut d.config.admin.need_client_auth, v.boolean())),
    ("admin.snapshot.enabled", |d, v| put(&mut d.config.admin.snapshot_enabled, v.boolean())),
    ("admin.snapshot.minIntervalSeconds", |d, v| put(&mut d.config.admin.snapshot_interval_s, v.int(0, MAX_INT))),
    ("admin.rateLimiterIntervalInMS", |d, v| put(&mut d.config.admin.snapshot_interval_s, v.int(0, MAX_INT).map(|ms| ms.div_ceil(1000)))),
    ("admin.restore.enabled", |d, v| put(&mut d.config.admin.restore_enabled, v.boolean())),
    ("console.enabled", |d, v| put(&mut d.config.admin.console.enabled, v.boolean())),
    ("console.writable", |d, v| put(&mut d.config.admin.console.writable, v.boolean())),
    ("console.hosts", |d, v| put(&mut d.config.admin.console.hosts, Ok(words(v)))),
    ("metricsProvider.className", |d, v| put(&mut d.admin.provider, Ok(v.0.to_owned()))),
    ("metricsProvider.httpHost", |d, v| put(&mut d.admin.metrics_host, v.text().map(Some))),
    ("metricsProvider.httpPort", |d, v| put(&mut d.admin.metrics_port, v.port().map(Some))),
];

const PROMETHEUS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
/// The package of the reference's providers that open no port.
const BUILT_IN: &str = "org.apache.zookeeper.metrics.impl.";

/// The keys that can only be judged together.
#[derive(Default)]
pub(super) struct AdminKeys {
    enabled: Option<bool>,
    host: Option<String>,
    port: Option<u16>,
    provider: String,
    metrics_host: Option<String>,
    metrics_port: Option<u16>,
    shown: Vec<(String, String)>,
}

impl AdminKeys {
    /// Keeps a setting to be shown. The value of a key that was not taken is hidden: it may be a misspelt password's.
    pub(super) fn show(&mut self, property: &Property, is_taken: bool) {
        let value = if is_taken && !is_secret(&property.key) { &property.value } else { "(hidden)" };
        self.shown.push((property.key.clone(), value.to_owned()));
    }
}

impl Draft {
    /// No port is opened that the file does not ask for, and the commands stay on this machine unless it names an address.
    pub(super) fn admin_addresses(&mut self) -> Result<(), ConfigError> {
        let AdminKeys { enabled, host, port, provider, metrics_host, metrics_port, shown } =
            std::mem::take(&mut self.admin);
        if enabled.unwrap_or(host.is_some() || port.is_some()) {
            let host = host.as_deref().unwrap_or("127.0.0.1");
            self.config.admin.address = Some(self.resolve("admin.serverAddress", host, port.unwrap_or(8080))?);
            self.config.admin.settings_shown = shown;
            self.config.admin.is_optional = port.is_none();
            if self.config.admin.need_client_auth && !self.config.admin.force_https {
                self.warn_of(
                    "admin.needClientAuth",
                    "plain HTTP needs no certificate; admin.forceHttps=true refuses it",
                );
            }
        }
        if provider == PROMETHEUS {
            let host = metrics_host.as_deref().unwrap_or("0.0.0.0");
            let address = self.resolve("metricsProvider.httpHost", host, metrics_port.unwrap_or(7000))?;
            self.config.admin.metrics_address = Some(address).filter(|_| self.config.admin.address != Some(address));
        } else if !provider.is_empty() && !provider.starts_with(BUILT_IN) {
            self.warn_of(
                "metricsProvider.className",
                format!("Java classes cannot be loaded here; {PROMETHEUS} is built in"),
            );
        } else if metrics_port.is_some() {
            self.warn_of(
                "metricsProvider.httpPort",
                format!("not opened without metricsProvider.className={PROMETHEUS}"),
            );
        }
        Ok(())
    }
}

fn command_url(value: Value<'_>) -> Result<String, Bad> {
    let path = value.0.trim_end_matches('/');
    let is_plain = path.chars().all(|c| c.is_ascii_alphanumeric() || "/-_.~".contains(c));
    if path.starts_with('/') && is_plain { Ok(path.to_owned()) } else { Err(Bad::new("a path such as /commands")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_port_is_opened_unasked_and_commands_stay_on_loopback() -> Result<(), ConfigError> {
        let provider = format!("metricsProvider.className={PROMETHEUS}");
        for (lines, expected) in [
            ("", ["", ""]),
            ("admin.enableServer=true", ["127.0.0.1:8080", ""]),
            ("admin.serverPort=9", ["127.0.0.1:9", ""]),
            ("admin.serverPort=9\nadmin.enableServer=false", ["", ""]),
            (&provider, ["", "0.0.0.0:7000"]),
            (&format!("{provider}\nadmin.serverAddress=0.0.0.0\nadmin.serverPort=7000"), ["0.0.0.0:7000", ""]),
        ] {
            let admin =
                Draft::parse("zoo.cfg", format!("dataDir=d\n{lines}").as_bytes(), "")?.finish(None, None)?.admin;
            let found = [admin.address, admin.metrics_address]
                .map(|address| address.map_or(String::new(), |it| it.to_string()));
            assert_eq!(found, expected, "{lines}");
            assert_eq!(admin.is_optional, lines == "admin.enableServer=true");
        }
        Ok(())
    }
}
