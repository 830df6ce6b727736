//! The `zoo.cfg` keys of the HTTP port, and the listen addresses derived from them.

use super::ServerConfigDraft;
use super::values::{ConfigKeySetter, InvalidConfigValue, MAX_INT, RawConfigValue, is_secret, put, words};
use crate::server::config::ConfigError;
use crate::wire::properties::PropertyEntry;

/// The HTTP port's keys and their setters, in the format of [`super::keys`].
#[rustfmt::skip]
pub(super) const ADMIN_KEYS: &[(&str, ConfigKeySetter)] = &[
    ("admin.enableServer", |d, v| put(&mut d.admin.enabled, v.boolean().map(Some))),
    ("admin.serverAddress", |d, v| put(&mut d.admin.host, Ok(Some(v.listen_host())))),
    ("admin.serverPort", |d, v| put(&mut d.admin.port, v.port().map(Some))),
    ("admin.commandURL", |d, v| put(&mut d.config.admin.command_url, command_url(v))),
    ("admin.idleTimeout", |d, v| put(&mut d.config.admin.idle_timeout_ms, v.timeout_ms())),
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
    ("console.anonymous", |d, v| put(&mut d.config.admin.console.anonymous, v.boolean())),
    ("console.hosts", |d, v| put(&mut d.config.admin.console.hosts, Ok(words(v)))),
    ("metricsProvider.className", |d, v| put(&mut d.admin.provider, Ok(v.0.to_owned()))),
    ("metricsProvider.httpHost", |d, v| put(&mut d.admin.metrics_host, Ok(Some(v.listen_host())))),
    ("metricsProvider.httpPort", |d, v| put(&mut d.admin.metrics_port, v.port().map(Some))),
];

const PROMETHEUS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
/// Java package of ZooKeeper's metrics providers that open no port.
const BUILT_IN_PROVIDERS: &str = "org.apache.zookeeper.metrics.impl.";

/// Values of the HTTP port's keys that must be validated together.
#[derive(Default)]
pub(super) struct AdminConfigDraft {
    enabled: Option<bool>,
    host: Option<String>,
    port: Option<u16>,
    provider: String,
    metrics_host: Option<String>,
    metrics_port: Option<u16>,
    displayed_settings: Vec<(String, String)>,
}

impl AdminConfigDraft {
    /// Records a setting for the admin commands that list the configuration. Hides secrets, and the values of ignored
    /// keys, which may be misspelled password keys.
    pub(super) fn record(&mut self, property: &PropertyEntry, is_applied: bool) {
        let value = if is_applied && !is_secret(&property.key) { &property.value } else { "(hidden)" };
        self.displayed_settings.push((property.key.clone(), value.to_owned()));
    }
}

impl ServerConfigDraft {
    /// Derives the HTTP listen addresses. A port is opened only if configured, and the admin port defaults to loopback.
    pub(super) fn admin_addresses(&mut self) -> Result<(), ConfigError> {
        let AdminConfigDraft { enabled, host, port, provider, metrics_host, metrics_port, displayed_settings } =
            std::mem::take(&mut self.admin);
        if enabled.unwrap_or(host.is_some() || port.is_some()) {
            let host = host.as_deref().unwrap_or("127.0.0.1");
            self.config.admin.address = Some(self.resolve("admin.serverAddress", host, port.unwrap_or(8080))?);
            self.config.admin.displayed_settings = displayed_settings;
            self.config.admin.is_optional = port.is_none();
            if self.config.admin.need_client_auth && !self.config.admin.force_https {
                let message = "plain HTTP needs no certificate; set admin.forceHttps=true to refuse it";
                self.warn_about_key("admin.needClientAuth", message);
            }
        }
        if provider == PROMETHEUS {
            let host = metrics_host.as_deref().unwrap_or("0.0.0.0");
            let address = self.resolve("metricsProvider.httpHost", host, metrics_port.unwrap_or(7000))?;
            self.config.admin.metrics_address = (self.config.admin.address != Some(address)).then_some(address);
        } else if !provider.is_empty() && !provider.starts_with(BUILT_IN_PROVIDERS) {
            let message = format!("Java classes cannot be loaded here; {PROMETHEUS} is built in");
            self.warn_about_key("metricsProvider.className", message);
        } else if metrics_port.is_some() {
            let message = format!("not opened without metricsProvider.className={PROMETHEUS}");
            self.warn_about_key("metricsProvider.httpPort", message);
        }
        Ok(())
    }
}

fn command_url(value: RawConfigValue<'_>) -> Result<String, InvalidConfigValue> {
    let path = value.0.trim_end_matches('/');
    let is_plain = path.chars().all(|c| c.is_ascii_alphanumeric() || "/-_.~".contains(c));
    if path.starts_with('/') && is_plain {
        Ok(path.to_owned())
    } else {
        Err(InvalidConfigValue::new("a path such as /commands"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_open_only_if_configured_and_admin_defaults_to_loopback() -> Result<(), ConfigError> {
        let provider = format!("metricsProvider.className={PROMETHEUS}");
        for (lines, expected) in [
            ("", ["", ""]),
            ("admin.enableServer=true", ["127.0.0.1:8080", ""]),
            ("admin.serverPort=9", ["127.0.0.1:9", ""]),
            ("admin.serverPort=9\nadmin.enableServer=false", ["", ""]),
            (&provider, ["", "0.0.0.0:7000"]),
            (&format!("{provider}\nadmin.serverAddress=0.0.0.0\nadmin.serverPort=7000"), ["0.0.0.0:7000", ""]),
        ] {
            let admin = super::super::tests::read_lines(lines)?.admin;
            let found = [admin.address, admin.metrics_address].map(|at| at.map_or(String::new(), |at| at.to_string()));
            assert_eq!(found, expected, "{lines}");
            assert_eq!(admin.is_optional, lines == "admin.enableServer=true");
        }
        Ok(())
    }
}
