//! Reads the environment variables of the official ZooKeeper image, of Bitnami's and of Confluent's. The value of
//! `NAME` can also be read from the file that `NAME_FILE` names.

use std::collections::BTreeMap;
use std::fs;

use menagerie_core::server::config::{ConfigError, ConfigWarning};

const ORIGIN: &str = "environment";

/// Variables of the other images that do not apply to Menagerie and are ignored without a warning.
const IGNORED: &[&str] = &[
    "ZOO_HEAP_SIZE",
    "ZOO_LOG_DIR",
    "ZOO_LOG4J_PROP",
    "ZOO_FIPS_MODE",
    "ZOO_HC_TIMEOUT",
    "ZOOKEEPER_TRACE_FILE",
    "ZOOKEEPER_CLIENT_CNXN_SOCKET",
    "ZOOKEEPER_SERVER_CNXN_SOCKET",
    "ZOOKEEPER_SERVER_CNXN_FACTORY",
    "ZOOKEEPER_LOG4J_LOGGERS",
    "ZOOKEEPER_TOOLS_LOG4J_LOGLEVEL",
];

/// Parts of a name that mark a variable as a member list or a security setting.
const CRITICAL_WORDS: &[&str] = &[
    "SERVERS", "SERVER.", "PEERS", "MEMBERS", "SSL", "TLS", "SECUR", "AUTH", "SASL", "JAAS", "KERBEROS", "ACL",
    "PASSWORD",
];

/// Prefixes of Bitnami's variables that apply only if a switch such as `ZOO_ENABLE_AUTH` is on.
const SWITCHED_PREFIXES: [&str; 4] = ["ZOO_TLS_", "ZOO_SERVER_PASSWORDS", "ZOO_CLIENT_", "ZOO_QUORUM_"];

/// The environment variables that have not been consumed yet. An empty value counts as unset.
pub(super) struct ContainerEnvVars(BTreeMap<String, String>);

impl ContainerEnvVars {
    pub(super) fn from_env() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        Self::new(std::env::vars_os().map(|(name, value)| (text(name), text(value))))
    }

    pub(super) fn new(variables: impl IntoIterator<Item = (String, String)>) -> Self {
        ContainerEnvVars(
            variables.into_iter().filter(|(name, value)| !value.is_empty() && !is_service_link(name, value)).collect(),
        )
    }

    /// Returns whether `name` or `NAME_FILE` is set and has not been consumed.
    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name) || self.0.contains_key(&format!("{name}_FILE"))
    }

    /// Removes and returns the value of a variable with the aliases `names`. Fails if the aliases have different
    /// values. `NAME_FILE` overrides `NAME`.
    pub(super) fn take(&mut self, names: &[&str]) -> Result<Option<String>, ConfigError> {
        let mut values = Vec::new();
        for name in names {
            let direct = self.0.remove(*name);
            let from_file = self.0.remove(&format!("{name}_FILE")).map(|file| match fs::read_to_string(&file) {
                Ok(text) => Ok(text.trim_start_matches('\u{feff}').trim_end_matches(['\n', '\r']).to_owned()),
                Err(source) => Err(ConfigError::Read { file: file.into(), source }),
            });
            values.extend(from_file.transpose()?.or(direct));
        }
        values.dedup();
        if values.len() > 1 {
            return Err(contradiction(format!(
                "{} are aliases but have different values: set only one",
                names.join(" and ")
            )));
        }
        Ok(values.pop())
    }

    pub(super) fn take_bool(&mut self, names: &[&str]) -> Result<Option<bool>, ConfigError> {
        self.parse(names, "true or false, yes or no", |value| match value {
            "true" | "yes" | "1" => Some(true),
            "false" | "no" | "0" => Some(false),
            _ => None,
        })
    }

    pub(super) fn server_id(&mut self) -> Result<Option<u8>, ConfigError> {
        self.parse(&["ZOOKEEPER_SERVER_ID", "ZOO_MY_ID", "ZOO_SERVER_ID"], "a number from 0 to 254", |value| {
            value.parse().ok()
        })
    }

    pub(super) fn log_level(&mut self) -> Result<&'static str, ConfigError> {
        let names = ["ZOOKEEPER_LOG4J_ROOT_LOGLEVEL", "ZOO_LOG_LEVEL"];
        let level = self.parse(&names, "OFF, ERROR, WARN, INFO, DEBUG or TRACE", |value| match value {
            "all" => Some("trace"),
            "fatal" => Some("error"),
            _ => ["off", "error", "warn", "info", "debug", "trace"].into_iter().find(|level| *level == value),
        });
        Ok(level?.unwrap_or("info"))
    }

    /// Returns the names that start with `prefix`, with the prefix and any `_FILE` suffix removed.
    pub(super) fn names_with_prefix(&self, prefix: &str) -> Vec<String> {
        let rests = self.0.keys().filter_map(|name| name.strip_prefix(prefix));
        rests.map(|rest| rest.trim_end_matches("_FILE").to_owned()).collect()
    }

    /// Returns a warning for each `ZOO_*` and `ZOOKEEPER_*` variable that was not consumed and is not in `IGNORED`.
    ///
    /// # Errors
    /// Fails if such a variable looks like a member list or a security setting.
    pub(super) fn check_unused(&self) -> Result<Vec<ConfigWarning>, ConfigError> {
        let mut warnings = Vec::new();
        for (name, value) in &self.0 {
            if !is_server_variable(name) || IGNORED.contains(&name.as_str()) {
                continue;
            }
            if is_critical(name, value) {
                return Err(contradiction(format!(
                    "{name} looks like a member list or a security setting, but would have no effect: correct its \
                     name or remove it; ZOO_CFG_EXTRA sets any key of zoo.cfg"
                )));
            }
            warnings.push(warning(name, "ignored: unknown variable, or its feature is disabled"));
        }
        Ok(warnings)
    }

    fn parse<T>(
        &mut self,
        names: &[&str],
        allowed: &str,
        parse: fn(&str) -> Option<T>,
    ) -> Result<Option<T>, ConfigError> {
        let Some(value) = self.take(names)? else { return Ok(None) };
        let parsed = parse(&value.trim().to_ascii_lowercase());
        let (origin, key, allowed) = (ORIGIN.to_owned(), names.join(" or "), allowed.to_owned());
        parsed.map(Some).ok_or(ConfigError::BadValue { origin, key, value, allowed })
    }
}

fn is_server_variable(name: &str) -> bool {
    name.starts_with("ZOO_") || name.starts_with("ZOOKEEPER_")
}

/// Returns whether Kubernetes injected this variable to describe a service. A service named `zookeeper-client` gives
/// every pod `ZOOKEEPER_CLIENT_PORT=tcp://…`, for example.
fn is_service_link(name: &str, value: &str) -> bool {
    let has_port_number = name.split("_PORT_").skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    let is_address = name.ends_with("_PORT") && value.contains("://");
    let is_service =
        name.starts_with("ZOOKEEPER_SERVICE_") || name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT");
    has_port_number || is_address || is_service
}

/// Returns whether ignoring this variable could leave the server without its ensemble or its protection.
fn is_critical(name: &str, value: &str) -> bool {
    let is_off = ["false", "no", "0", "none"].iter().any(|off| value.trim().eq_ignore_ascii_case(off));
    let is_switched_off = SWITCHED_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) && !name.contains("ENABLE");
    let is_member = name.rsplit_once("_SERVER_").is_some_and(|(_, id)| id.parse::<u8>().is_ok());
    !is_off && !is_switched_off && (is_member || CRITICAL_WORDS.iter().any(|word| name.contains(word)))
}

/// Returns the last value that the JVM `flags` give to the property `zookeeper.KEY`.
pub(super) fn flag_value<'a>(flags: &'a str, key: &str) -> Option<&'a str> {
    flags.split_whitespace().rev().find_map(|it| it.strip_prefix("-Dzookeeper.")?.strip_prefix(key)?.strip_prefix('='))
}

/// Splits a list in Bitnami's format, which is separated by commas, semicolons or whitespace.
pub(super) fn split_list(value: &str) -> impl Iterator<Item = &str> {
    value.split([',', ';']).flat_map(str::split_whitespace)
}

pub(super) fn contradiction(message: String) -> ConfigError {
    ConfigError::Contradiction { origin: ORIGIN.to_owned(), message }
}

pub(super) fn warning(name: &str, message: &str) -> ConfigWarning {
    ConfigWarning { origin: ORIGIN.to_owned(), key: name.to_owned(), message: message.to_owned() }
}
