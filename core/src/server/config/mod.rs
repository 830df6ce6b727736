//! The types of the fields of [`ServerConfig`], and configuration errors.

mod admin;
mod audit;
pub(crate) mod bind;
pub(crate) mod directories;
pub(crate) mod dynamic_config;
pub(crate) mod exposure;
pub(crate) mod keytab;
pub(crate) mod principal_names;
mod proxies;
mod quorum_auth;
pub mod sasl;
pub(super) mod server;
mod throttle;
mod tls;
mod tracking;
pub(crate) mod zoo_cfg;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};

pub use crate::state::auth::{AuthConfig, DigestAlgorithm};
pub use crate::storage::snapshot::SnapshotCompression;

pub(crate) use server::ServerConfig;

pub use admin::{AdminConfig, ConsoleConfig};
pub use audit::{AuditConfig, AuditFormat};
pub use proxies::KnownProxyAddresses;
pub use quorum_auth::{QuorumAuthConfig, QuorumAuthMechanism};
pub use throttle::{ConnectRequestThrottleConfig, ThrottleConfig};
pub use tls::{CertificateIdField, ServerTlsConfig};
pub use tracking::ActivityTrackingConfig;

/// The client port used by the development server and all examples.
#[doc(hidden)]
pub const DEFAULT_CLIENT_PORT: u16 = 2181;

/// The settings that apply only to ensemble members. A standalone server ignores them.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent zoo.cfg flags")]
pub struct QuorumPeerSettings {
    /// `quorumListenOnAllIPs`: listen on all interfaces instead of the addresses in this server's `server.N` line.
    pub listen_on_all_ips: bool,
    /// `multiAddress.enabled`: allow members to have and advertise several addresses.
    pub multi_address: bool,
    /// `electionPortBindRetry`: the number of attempts to bind a port. 0 means unlimited.
    pub bind_attempts: u32,
    /// `cnxTimeout`, in milliseconds: the timeout for connecting to an election port.
    pub connect_timeout_ms: u32,
    /// `connectToLearnerMasterLimit`, in ticks: the timeout for connecting to the leader. `None` means `initLimit`.
    pub leader_connect_limit_ticks: Option<u32>,
    /// `fastleader.minNotificationInterval`, in milliseconds: how long to wait for a better vote after reaching a
    /// quorum.
    pub min_notification_ms: u32,
    /// `fastleader.maxNotificationInterval`, in milliseconds: the maximum backoff before resending a vote.
    pub max_notification_ms: u32,
    /// `quorum.auth.*`: authentication between members. `None` disables it.
    pub auth: Option<QuorumAuthConfig>,
    /// `quorum.allowedObservers`: the hosts, by server id, of servers that may join without being members. It matters
    /// only if members must use TLS or SASL; otherwise any server may join.
    pub allowed_observers: BTreeMap<i64, String>,
    /// `leaderServes`: whether the leader accepts client connections.
    pub leader_serves: bool,
    /// `localSessionsEnabled`: a new session exists only on the member that opened it, and needs no transaction.
    pub local_sessions_enabled: bool,
    /// `localSessionsUpgradingEnabled`: a local session becomes global when it creates an ephemeral znode. Otherwise
    /// the create fails.
    pub local_sessions_upgrading_enabled: bool,
    /// `commitLogCount`: the number of recent transactions kept in memory to sync slightly lagging learners.
    pub commit_log_count: u32,
    /// `snapshotSizeFactor`: the maximum amount of on-disk log that a leader sends to a lagging learner, as a fraction
    /// of the snapshot size. A value of 0 or less disables syncing from the on-disk log.
    pub snapshot_size_factor: f64,
    /// `forceSnapshotSync`: sync learners by snapshot where possible, even if they are only slightly behind.
    pub force_snapshot_sync: bool,
    /// `leader.maxConcurrentSnapSyncs`: maximum number of concurrent SNAP syncs. Observers over the limit are
    /// disconnected; voters are exempt.
    pub max_concurrent_snap_syncs: u32,
    /// `leader.maxConcurrentDiffSyncs`: maximum number of concurrent DIFF and TRUNC syncs. Observers over the limit are
    /// disconnected; voters are exempt.
    pub max_concurrent_diff_syncs: u32,
}

impl Default for QuorumPeerSettings {
    fn default() -> Self {
        Self {
            listen_on_all_ips: false,
            multi_address: false,
            bind_attempts: 3,
            connect_timeout_ms: 5000,
            leader_connect_limit_ticks: None,
            min_notification_ms: 200,
            max_notification_ms: 60_000,
            auth: None,
            allowed_observers: BTreeMap::new(),
            leader_serves: true,
            local_sessions_enabled: false,
            local_sessions_upgrading_enabled: false,
            commit_log_count: 500,
            snapshot_size_factor: 0.33,
            force_snapshot_sync: false,
            max_concurrent_snap_syncs: 10,
            max_concurrent_diff_syncs: 100,
        }
    }
}

/// How often old snapshots and logs are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PurgeInterval {
    /// Purge hourly if Menagerie initialized the data directory. Never purge a directory that already had data.
    Default,
    /// Keep all snapshots and logs.
    Never,
    /// Purge at startup and then at this interval.
    Every(Duration),
}

/// The set of enabled four-letter words (`4lw.commands.whitelist`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FourLetterWhitelist {
    listed: Vec<String>,
}

impl Default for FourLetterWhitelist {
    /// Enables only `srvr`, as ZooKeeper does.
    fn default() -> Self {
        Self::parse("srvr")
    }
}

impl FourLetterWhitelist {
    /// Parses a `4lw.commands.whitelist` value: a comma-separated list of words, or `*` for all.
    pub fn parse(list: &str) -> Self {
        let words = list.split(',').map(str::trim).filter(|word| !word.is_empty());
        Self { listed: words.map(str::to_owned).collect() }
    }

    /// Returns a whitelist that enables every word.
    pub fn all() -> Self {
        Self::parse("*")
    }

    /// Returns whether `word` is enabled. `srvr` is always enabled.
    pub fn allows(&self, word: &str) -> bool {
        word == "srvr" || self.listed.iter().any(|listed| listed == "*" || listed == word)
    }
}

/// A non-fatal configuration problem to report to the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigWarning {
    /// The location of the setting, such as `zoo.cfg:12`.
    pub origin: String,
    /// The affected configuration key.
    pub key: String,
    /// An explanation of how the server treats the setting.
    pub message: String,
}

impl fmt::Display for ConfigWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.origin, self.key, self.message)
    }
}

/// A configuration error. Messages give the location, the problem and the accepted values.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// `dataDir` is not accessible, so the server cannot even check for `myid`.
    #[error("cannot use the data directory {}: {source}; check its owner and permissions", directory.display())]
    DataDir {
        /// The data directory.
        directory: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A configuration file could not be read.
    #[error("cannot read {}: {source}", file.display())]
    Read {
        /// The file that could not be read.
        file: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The argument that should name the configuration file is probably something else, such as an address.
    #[error("cannot read {}: {source}; expected the path of a configuration file, such as zoo.cfg", file.display())]
    NotAConfigFile {
        /// The argument.
        file: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A configuration file generated from environment variables could not be written.
    #[error("cannot write {}: {source}; mount a volume or tmpfs there that this user may write to", file.display())]
    Write {
        /// The file that could not be written.
        file: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A configuration or JAAS file has a syntax error, or a dynamic configuration file has a key that does not belong
    /// there.
    #[error("{origin}: {message}")]
    Syntax {
        /// The file name, with the line number if it is known.
        origin: String,
        /// A description of the syntax error.
        message: String,
    },
    /// A key has an invalid value.
    #[error("{origin}: {key}={value} is not allowed: expected {allowed}")]
    BadValue {
        /// The file, with the line number if it is known, or the command-line argument.
        origin: String,
        /// The key whose value was rejected.
        key: String,
        /// The rejected value.
        value: String,
        /// A description of the accepted values.
        allowed: String,
    },
    /// A listen address does not resolve. This may be temporary, for example if DNS is not available yet.
    #[error(
        "{origin}: cannot resolve {host} in {key}: expected an address of this machine, or a name that resolves to one"
    )]
    UnresolvedHost {
        /// The name of the configuration file.
        origin: String,
        /// The key that names the host.
        key: String,
        /// The host name.
        host: String,
    },
    /// Individually valid values conflict with each other, or a required value is missing.
    #[error("{origin}: {message}")]
    Contradiction {
        /// The name of the configuration file, with a line number if one line is at fault.
        origin: String,
        /// The conflicting keys, their values and the suggested fix.
        message: String,
    },
    /// A configuration built in code has an invalid value.
    #[error("invalid configuration: {0}")]
    Invalid(&'static str),
    /// Neither `clientPort` nor `secureClientPort` is set.
    #[error(
        "clientPort is not set, nor is secureClientPort, so no client could connect: add a line such as clientPort=2181"
    )]
    NoClientPort,
    /// The arguments of `menagerie server` are neither a file nor a port and a directory.
    #[error("expected [zoo.cfg] or <clientPort> <dataDir> [tickTime] [maxClientCnxns], got {0} arguments")]
    Usage(usize),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whitelist_allows_listed_words_and_always_srvr() {
        let table = [
            ("", "srvr", true),
            ("", "stat", false),
            ("ruok, stat", "stat", true),
            ("ruok, stat", "mntr", false),
            ("ruok, stat", "srvr", true),
            ("*", "anything", true),
        ];
        for (list, word, allowed) in table {
            assert_eq!(FourLetterWhitelist::parse(list).allows(word), allowed, "{list:?} {word}");
        }
        assert!(!FourLetterWhitelist::default().allows("ruok"));
        assert!(FourLetterWhitelist::all().allows("ruok"));
    }
}
