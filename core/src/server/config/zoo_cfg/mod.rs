//! Reads ZooKeeper's configuration file, `zoo.cfg`, into a [`ServerConfig`].
//!
//! [`crate::wire::properties`] parses the syntax. Each key is then applied to a `ServerConfigDraft`, which is finally
//! validated as a whole. Loading only reads files; it creates and starts nothing.

#[cfg(test)]
mod admin_guide_tests;
mod admin_keys;
mod ensemble;
mod jvm_flags;
mod keys;
mod members;
mod quorum_auth_keys;
mod sasl_keys;
mod tls_keys;
mod validate;
mod values;

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::{fs, io};

use quorum_auth_keys::QuorumAuthConfigDraft;
use sasl_keys::ServerSaslConfigDraft;

use super::{ConfigError, ConfigWarning, ServerConfig};
use crate::security::sasl::JaasConfig;
use crate::state::auth::DigestAlgorithm;
use crate::wire::ensemble::MemberVotingRole;
use crate::wire::properties::{self, PropertyEntry};
use admin_keys::AdminConfigDraft;
use values::{ConfigKeyOutcome, InvalidConfigValue, RawConfigValue, is_secret};

impl ServerConfig {
    /// Builds the configuration from the arguments of `menagerie server`, as ZooKeeper does: one configuration file, or
    /// `clientPort dataDir [tickTime] [maxClientCnxns]`. No arguments select the development server.
    ///
    /// Blocks to read files and resolve `clientPortAddress`.
    ///
    /// # Errors
    /// See [`ConfigError`]. Each message is meant for the operator.
    pub fn from_args(args: &[String]) -> Result<Self, ConfigError> {
        Self::from_args_and_flags(args, "")
    }

    /// Like [`ServerConfig::from_args`], but also reads settings such as `-Dzookeeper.superUser=ann` from `flags`,
    /// which ZooKeeper's scripts take from `JVMFLAGS`. The configuration file takes precedence. The development
    /// server ignores these settings, with a warning for each.
    ///
    /// # Errors
    /// Same as [`ServerConfig::from_args`].
    pub fn from_args_and_flags(args: &[String], flags: &str) -> Result<Self, ConfigError> {
        match args {
            [] => Ok(development_server(flags)),
            [file] => load(file.as_ref(), flags),
            _ => from_positional(args, flags),
        }
    }

    /// Loads the configuration file of a running server, in order to query that server. The member list may omit the
    /// server, because a joining or removed server keeps running. Do not start a server with the result.
    ///
    /// # Errors
    /// Same as [`ServerConfig::from_args`].
    #[doc(hidden)]
    pub fn of_running_server(file: &Path, flags: &str) -> Result<Self, ConfigError> {
        let draft = ServerConfigDraft::read(file, flags)?;
        load_referenced_files(file, ServerConfigDraft { may_be_unlisted: true, ..draft })
    }
}

/// Loads a configuration file, the files that it refers to, and `myid` in its `dataDir`. Blocks to read them and to
/// resolve `clientPortAddress`.
///
/// # Errors
/// A [`ConfigError`] if a file cannot be read or has invalid or conflicting settings.
pub(super) fn load(file: &Path, flags: &str) -> Result<ServerConfig, ConfigError> {
    load_referenced_files(file, ServerConfigDraft::read(file, flags)?)
}

/// Completes `draft`, which was parsed from `file`, with the dynamic configuration, the JAAS file and `myid`.
fn load_referenced_files(file: &Path, draft: ServerConfigDraft) -> Result<ServerConfig, ConfigError> {
    Ok(ServerConfig { config_file: Some(file.to_owned()), ..complete(draft)? })
}

/// Reads the files that `draft` refers to, and validates the result.
fn complete(mut draft: ServerConfigDraft) -> Result<ServerConfig, ConfigError> {
    let dynamic = match &draft.dynamic_config_file {
        Some(file) => Some(members::read_dynamic(file, &read(file)?)?),
        None => None,
    };
    if let Some(file) = &draft.sasl.file {
        draft.sasl.jaas = read_jaas(file)?;
    }
    let server_id = read_my_id(&draft.config.data_dir)?;
    draft.finish(dynamic, server_id)
}

/// Returns the default configuration, with a warning for each setting in `flags`.
fn development_server(flags: &str) -> ServerConfig {
    let warn = |setting: PropertyEntry| ConfigWarning {
        origin: jvm_flags::ORIGIN.to_owned(),
        key: setting.key,
        message: "ignored by the development server; give `menagerie server` a configuration file".to_owned(),
    };
    ServerConfig { warnings: jvm_flags::settings(flags).into_iter().map(warn).collect(), ..ServerConfig::default() }
}

/// Returns the version of a dynamic configuration file: the hexadecimal suffix of its name, or 0 if there is none.
pub(super) fn dynamic_file_version(file: &Path) -> i64 {
    let name = file.to_string_lossy();
    name.rsplit_once('.').and_then(|(_, suffix)| i64::from_str_radix(suffix, 16).ok()).unwrap_or(0)
}

/// Parses `<clientPort> <dataDir> [tickTime] [maxClientCnxns]`, ZooKeeper's short form for starting a standalone
/// server. As in ZooKeeper, the server listens on all addresses.
///
/// # Errors
/// [`ConfigError::BadValue`] naming the invalid argument, or [`ConfigError::Usage`] for a wrong number of arguments.
/// Settings in `flags` fail as they do with a configuration file.
fn from_positional(args: &[String], flags: &str) -> Result<ServerConfig, ConfigError> {
    if !(2..=4).contains(&args.len()) {
        return Err(ConfigError::Usage(args.len()));
    }
    let int = |index: usize, key: &str, min: u32, max: u32| -> Result<Option<u32>, ConfigError> {
        let Some(text) = args.get(index) else { return Ok(None) };
        let value = RawConfigValue(text).int(min, max);
        value.map(Some).map_err(|bad| bad.at(&format!("argument {}", index + 1), key, text))
    };
    let port = int(0, "clientPort", 0, u32::from(u16::MAX))?.unwrap_or_default();
    let mut draft = ServerConfigDraft::parse("the command line", b"", flags)?;
    (draft.client_port, draft.config.data_dir) = (Some(port as u16), PathBuf::from(&args[1]));
    if let Some(tick_time_ms) = int(2, "tickTime", 1, values::MAX_TICK_MS)? {
        draft.config.tick_time_ms = tick_time_ms;
    }
    if let Some(limit) = int(3, "maxClientCnxns", 0, values::MAX_INT)? {
        draft.config.max_client_cnxns = limit;
    }
    // Port 0 selects a free port here, whereas in `zoo.cfg` it means that there is no client port.
    let client_address = Some(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port as u16)));
    Ok(ServerConfig { client_address, ..complete(draft)? })
}

/// A configuration being parsed. Values that must be validated together are kept separately until `finish`.
#[derive(Default)]
struct ServerConfigDraft {
    /// The file name, for messages.
    file: String,
    config: ServerConfig,
    data_log_dir: Option<PathBuf>,
    client_port: Option<u16>,
    client_port_address: Option<String>,
    /// The TLS client port, from `secureClientPort`.
    secure_client_port: Option<u16>,
    secure_client_port_address: Option<String>,
    /// Key prefixes of disabled features. Ignored keys with these prefixes cause no warning.
    disabled_prefixes: Vec<&'static str>,
    min_session_timeout_ms: Option<u32>,
    max_session_timeout_ms: Option<u32>,
    /// `peerType`. The server list takes precedence over it.
    peer_type: Option<MemberVotingRole>,
    /// `DigestAuthenticationProvider.enabled`.
    digest_auth_enabled: bool,
    digest_algorithm: DigestAlgorithm,
    enforce_auth: bool,
    admin: AdminConfigDraft,
    sasl: ServerSaslConfigDraft,
    quorum_auth: QuorumAuthConfigDraft,
    dynamic_config_file: Option<PathBuf>,
    /// The `server.N`, `group.N` and `weight.N` lines of the main file.
    members: Vec<PropertyEntry>,
    /// The first ignored line that looks like a `server.N` line with a misspelled key.
    misspelled_member: Option<PropertyEntry>,
    /// Whether a member list that omits this server is accepted.
    may_be_unlisted: bool,
}

impl ServerConfigDraft {
    fn read(file: &Path, flags: &str) -> Result<Self, ConfigError> {
        match read(file) {
            Err(ConfigError::Read { file, source })
                if matches!(source.kind(), io::ErrorKind::NotFound | io::ErrorKind::IsADirectory)
                    && file.extension().is_none_or(|extension| extension != "cfg") =>
            {
                Err(ConfigError::NotAConfigFile { file, source })
            }
            bytes => Self::parse(&file.display().to_string(), &bytes?, flags),
        }
    }

    fn parse(file: &str, bytes: &[u8], flags: &str) -> Result<Self, ConfigError> {
        let blank = ServerConfig { client_address: None, data_dir: PathBuf::new(), ..ServerConfig::default() };
        let mut draft = Self { file: file.to_owned(), config: blank, digest_auth_enabled: true, ..Self::default() };
        let mut properties = parse_properties(file, bytes)?;
        let mut not_in_file = Vec::new();
        for flag in jvm_flags::settings(flags) {
            match properties.iter().rfind(|property| property.key == flag.key) {
                None => not_in_file.push(flag),
                Some(line) if line.value != flag.value && jvm_flags::is_flag_only(&flag.key) => {
                    let flag = format!("-D{}={}", flag.key, flag.value);
                    draft.warn(line, format!("overrides {flag}, although ZooKeeper uses only the flag: remove one"));
                }
                Some(_) => {}
            }
        }
        // The flags come first, so that the file also takes precedence if it uses another name for the same setting.
        properties.splice(..0, not_in_file);
        draft.disabled_prefixes = keys::disabled_prefixes(&properties);
        for property in draft.without_duplicates(properties) {
            draft.apply(property)?;
        }
        Ok(draft)
    }

    /// Keeps the last occurrence of each key outside the server list, and warns about the earlier ones.
    fn without_duplicates(&mut self, properties: Vec<PropertyEntry>) -> Vec<PropertyEntry> {
        // Duplicate server keys are kept, so that building the ensemble rejects conflicting values.
        let single = properties.iter().filter(|p| !members::is_member_key(&p.key));
        let last: HashMap<String, usize> = single.map(|p| (p.key.clone(), p.line)).collect();
        let mut kept = Vec::with_capacity(last.len());
        for property in properties {
            match last.get(&property.key) {
                Some(&line) if line != property.line => {
                    self.warn(&property, format!("set again in line {line}, which takes precedence"));
                }
                _ => kept.push(property),
            }
        }
        kept
    }

    fn apply(&mut self, property: PropertyEntry) -> Result<(), ConfigError> {
        let origin = self.origin(property.line);
        // A key store or trust store password may legitimately contain `#`.
        let is_store_password = property.key.starts_with("ssl.") && is_secret(&property.key);
        if members::is_member_key(&property.key) || (keys::is_supported(&property.key) && !is_store_password) {
            reject_trailing_comment(&origin, &property)?;
        }
        if members::is_member_key(&property.key) {
            self.admin.record(&property, true);
            self.members.push(property);
            return Ok(());
        }
        let outcome = keys::apply(self, &property.key, RawConfigValue(&property.value));
        self.admin.record(&property, matches!(outcome, Ok(ConfigKeyOutcome::Applied)));
        match outcome.map_err(|bad: InvalidConfigValue| bad.at(&origin, &property.key, &property.value))? {
            ConfigKeyOutcome::Applied => {}
            ConfigKeyOutcome::Ignored(message) => {
                self.warn(&property, message);
                if members::resembles_server_line(&property) {
                    self.misspelled_member.get_or_insert(property);
                }
            }
        }
        Ok(())
    }

    fn origin(&self, line: usize) -> String {
        if line == jvm_flags::NO_LINE { jvm_flags::ORIGIN.to_owned() } else { format!("{}:{line}", self.file) }
    }

    fn warn(&mut self, property: &PropertyEntry, message: String) {
        let (origin, key) = (self.origin(property.line), property.key.clone());
        self.config.warnings.push(ConfigWarning { origin, key, message });
    }
}

/// Rejects a trailing comment. Java treats it as part of the value, so `dataDir=/data # mine` would name an unintended
/// directory.
fn reject_trailing_comment(origin: &str, property: &PropertyEntry) -> Result<(), ConfigError> {
    let Some(intended) = &property.before_hash else { return Ok(()) };
    let intended = if is_secret(&property.key) { "…" } else { intended };
    let allowed = format!(
        "`{}={intended}`, and the comment on a line of its own; escape a `#` in the value with a backslash",
        property.key
    );
    Err(InvalidConfigValue::new(allowed).at(origin, &property.key, &property.value))
}

fn parse_properties(file: &str, bytes: &[u8]) -> Result<Vec<PropertyEntry>, ConfigError> {
    properties::parse(bytes)
        .map_err(|error| ConfigError::Syntax { origin: format!("{file}:{}", error.line), message: error.message })
}

#[allow(clippy::disallowed_methods, reason = "configuration is read before the server, and its disk, exist")]
fn read(file: &Path) -> Result<Vec<u8>, ConfigError> {
    fs::read(file).map_err(|source| ConfigError::Read { file: file.to_owned(), source })
}

fn read_jaas(file: &Path) -> Result<JaasConfig, ConfigError> {
    let syntax_error = |message| ConfigError::Syntax { origin: file.display().to_string(), message };
    let text = String::from_utf8(read(file)?).map_err(|_| syntax_error("the file is not valid UTF-8".to_owned()))?;
    JaasConfig::parse(&text).map_err(|error| syntax_error(error.to_string()))
}

/// Reads the server id from the first line of `dataDir/myid`. A missing file is not an error here, because only
/// ensemble members need one.
#[allow(clippy::disallowed_methods, reason = "configuration is read before the server, and its disk, exist")]
fn read_my_id(data_dir: &Path) -> Result<Option<i64>, ConfigError> {
    let file = data_dir.join("myid");
    let text = match fs::read_to_string(&file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        // If the file cannot even be stat'ed, the directory is at fault, not the file's permissions.
        Err(source) if fs::metadata(&file).is_err() => {
            return Err(ConfigError::DataDir { directory: data_dir.to_owned(), source });
        }
        Err(source) => return Err(ConfigError::Read { file, source }),
    };
    let line = text.trim_start_matches('\u{feff}').lines().next().unwrap_or_default().trim();
    let invalid = InvalidConfigValue::new("a number alone in the first line, such as 1");
    line.parse().map(Some).map_err(|_| invalid.at(&format!("{}:1", file.display()), "myid", line))
}

#[cfg(test)]
pub(crate) mod tests;
