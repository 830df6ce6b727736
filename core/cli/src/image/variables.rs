//! Reads the environment variables of the official ZooKeeper image and of Bitnami's image. The value of `NAME` can also
//! be read from the file that `NAME_FILE` names.

use std::collections::BTreeMap;
use std::fs;

use menagerie_core::server::config::{ConfigError, ConfigWarning};

const ORIGIN: &str = "environment";

/// Variables of the official and Bitnami images that do not apply to Menagerie and are ignored without a warning.
const IGNORED: [&str; 5] = ["ZOO_HEAP_SIZE", "ZOO_LOG_DIR", "ZOO_LOG4J_PROP", "ZOO_FIPS_MODE", "ZOO_HC_TIMEOUT"];

/// The environment variables that have not been consumed yet. An empty value counts as unset.
pub(super) struct EnvVariables(BTreeMap<String, String>);

impl EnvVariables {
    pub(super) fn from_env() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        Self::new(std::env::vars_os().map(|(name, value)| (text(name), text(value))))
    }

    pub(super) fn new(variables: impl IntoIterator<Item = (String, String)>) -> Self {
        EnvVariables(variables.into_iter().filter(|(_, value)| !value.is_empty()).collect())
    }

    /// Removes and returns the value of a variable with the aliases `names`. Fails if the aliases have different
    /// values. `NAME_FILE` overrides `NAME`.
    pub(super) fn take(&mut self, names: &[&str]) -> Result<Option<String>, ConfigError> {
        let mut values = Vec::new();
        for name in names {
            let direct = self.0.remove(*name);
            let from_file = self.0.remove(&format!("{name}_FILE")).map(|file| match fs::read_to_string(&file) {
                Ok(text) => Ok(text.trim_end_matches(['\n', '\r']).to_owned()),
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
        self.parse(&["ZOO_MY_ID", "ZOO_SERVER_ID"], "a number from 0 to 254", |value| value.parse().ok())
    }

    pub(super) fn log_level(&mut self) -> Result<&'static str, ConfigError> {
        let level = self.parse(&["ZOO_LOG_LEVEL"], "OFF, ERROR, WARN, INFO, DEBUG or TRACE", |value| match value {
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

    /// Returns a warning for each `ZOO_*` variable that was not consumed.
    pub(super) fn unused_warnings(&self) -> Vec<ConfigWarning> {
        let left = self.0.keys().filter(|name| name.starts_with("ZOO_") && !IGNORED.contains(&name.as_str()));
        left.map(|name| warning(name, "ignored: unknown variable, or its feature is disabled")).collect()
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
