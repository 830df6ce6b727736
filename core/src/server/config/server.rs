//! The complete server configuration and its defaults.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use super::sasl::ServerSaslConfig;
use super::{
    ActivityTrackingConfig, AdminConfig, AuditConfig, AuthConfig, ConfigError, ConfigWarning, DEFAULT_CLIENT_PORT,
    FourLetterWhitelist, KnownProxyAddresses, PurgeInterval, QuorumPeerSettings, ServerTlsConfig, SnapshotCompression,
    ThrottleConfig,
};
use crate::storage::DEFAULT_MAX_ENTRY_BYTES;
use crate::wire::ensemble::EnsembleConfig;

/// The complete server configuration. A field that holds a single `zoo.cfg` setting documents its key and its unit.
///
/// [`Default`] gives a development server on 127.0.0.1:2181 with data in `./menagerie-data`. Most other settings use
/// ZooKeeper's defaults.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent zoo.cfg flags")]
pub struct ServerConfig {
    /// The file this configuration was loaded from. Dynamic configuration files are written next to it.
    pub config_file: Option<PathBuf>,
    /// `dataDir`: holds `myid` and `version-2/` with snapshots and epoch files.
    pub data_dir: PathBuf,
    /// `dataLogDir`: holds `version-2/` with the transaction log. Defaults to `data_dir`.
    pub data_log_dir: PathBuf,
    /// `clientPort`, `clientPortAddress`: the plaintext client address. Port 0 picks a free port, but `clientPort=0` in
    /// `zoo.cfg` counts as not set. If `None`, the server starts only if a TLS client address is set.
    pub client_address: Option<SocketAddr>,
    /// `clientPortListenBacklog`: the listen backlog of the client ports. `None` means 1024.
    pub client_port_listen_backlog: Option<u32>,
    /// `tickTime`, in milliseconds: the base unit for timeouts.
    pub tick_time_ms: u32,
    /// `minSessionTimeout`, in milliseconds: shorter requested timeouts are raised to this. Defaults to 2 ticks.
    pub min_session_timeout_ms: u32,
    /// `maxSessionTimeout`, in milliseconds: longer requested timeouts are lowered to this. Defaults to 20 ticks.
    pub max_session_timeout_ms: u32,
    /// `nio.sessionlessCnxnTimeout`, in milliseconds: how long a connection may stay without a session.
    pub sessionless_cnxn_timeout_ms: u32,
    /// `maxClientCnxns`: maximum number of connections per client address. 0 means unlimited.
    pub max_client_cnxns: u32,
    /// `maxCnxns`: maximum number of connections in total. 0 means unlimited.
    pub max_cnxns: u32,
    /// `clientWatchLimitInKb`, in KiB: memory limit for all watches from one client address. `None` means unlimited.
    pub client_watch_limit_kb: Option<u64>,
    /// `proxyAddresses`: the addresses for which `client_watch_limit_kb` applies to each connection.
    pub proxy_addresses: KnownProxyAddresses,
    /// `clientTcpKeepAlive`: enable TCP keepalive on client connections, with the operating system's intervals.
    pub client_tcp_keep_alive: bool,
    /// `enableEagerACLCheck`: reject a write that the local tree's ACLs forbid, without sending it to the leader.
    pub eager_acl_check: bool,
    /// `globalOutstandingLimit`: the number of outstanding requests above which the server pauses reading from clients.
    pub global_outstanding_limit: u32,
    /// Throttles for writes, large requests, heavy clients and new sessions. Only `throttleHeavyClients` is on by
    /// default.
    pub throttle: ThrottleConfig,
    /// `jute.maxbuffer`, in bytes: the maximum size of a client frame.
    pub jute_maxbuffer: usize,
    /// `jute.maxbuffer.extrasize`, in bytes: how much larger than `jute_maxbuffer` a transaction may be. Values below
    /// `jute_maxbuffer` count as `jute_maxbuffer`.
    pub jute_maxbuffer_extra: usize,
    /// `preAllocSize`, in KiB: the step in which transaction log files are preallocated.
    pub pre_alloc_kb: u32,
    /// `snapCount`: transactions between snapshots. Each member picks a random threshold between half and all of it.
    pub snap_count: u32,
    /// `snapSizeLimitInKb`, in KiB: the amount of transaction log that triggers a snapshot. `None` means unlimited.
    pub snap_size_limit_kb: Option<u64>,
    /// `txnLogSizeLimitInKb`, in KiB: the size above which a log file is rolled. `None` means unlimited.
    pub txn_log_size_limit_kb: Option<u64>,
    /// `forceSync`: call `fdatasync` before acknowledging a write. If off, a power failure can lose acknowledged
    /// writes.
    pub force_sync: bool,
    /// `adaptiveCommitDelay`: let the leader delay writes briefly so that they share an fsync, while that is measured
    /// to help.
    pub adaptive_commit_delay: bool,
    /// `fsync.warningthresholdms`, in milliseconds: a slower fsync logs a warning.
    pub fsync_warning_threshold_ms: u64,
    /// `snapshot.trust.empty`: allow recovery from transaction logs without a snapshot.
    pub snapshot_trust_empty: bool,
    /// `snapshot.compression.method`: compression for new snapshots. All formats can be read regardless of this
    /// setting.
    pub snapshot_compression: Option<SnapshotCompression>,
    /// `datadir.autocreate`: create missing data directories. If off, a missing `version-2` is a startup error.
    pub datadir_autocreate: bool,
    /// `db.autocreate`: start with an empty tree if there is no data.
    ///
    /// If off, an empty start requires a file named `initialize` in `dataDir` or `dataLogDir`, which is removed at
    /// startup. This keeps a server that lost its data from serving an empty tree. Without the file, a standalone
    /// server refuses to start, and an ensemble member does not vote until it has synced with a leader.
    pub db_autocreate: bool,
    /// `autopurge.snapRetainCount`: the number of snapshots that a purge keeps. At least 3.
    pub autopurge_snap_retain_count: u32,
    /// `autopurge.purgeInterval`: the time between purges. `zoo.cfg` gives it in hours, or with a unit such as `30m`.
    pub autopurge_purge_interval: PurgeInterval,
    /// `minFreeDiskInKb`, in KiB: writes block if they would leave less free space in `data_dir` or `data_log_dir`. 0
    /// disables the check. `None` means 64 MiB or 5% of the file system, whichever is smaller.
    pub min_free_disk_kb: Option<u64>,
    /// `dataSizeLimitInKb`, in KiB: writes that would grow the total size of all paths and data beyond it fail with
    /// `QUOTAEXCEEDED`. The leader's setting applies. `None` means no limit.
    pub data_size_limit_kb: Option<u64>,
    /// `scrub.interval`: the time between two verifications of the logs and the newest snapshot, or `None` for never.
    /// `zoo.cfg` gives it in hours, or with a unit such as `30m`.
    pub scrub_interval: Option<Duration>,
    /// `scrub.rateInKb`, in KiB per second: the maximum rate at which a verification reads.
    pub scrub_rate_kb: u32,
    /// `4lw.commands.whitelist`: the enabled four-letter words.
    pub four_letter_words: FourLetterWhitelist,
    /// `digest.enabled`: include tree digests in transactions and snapshots, and compare the members' trees.
    pub digest_enabled: bool,
    /// `DigestAuthenticationProvider.*`, `skipACL`, `enforce.auth.*`: authentication and ACL settings.
    pub auth: AuthConfig,
    /// `java.security.auth.login.config` and related keys: client SASL settings. `None` disables SASL.
    pub sasl: Option<ServerSaslConfig>,
    /// `session.bindIdentity`: where authentication is required, record the identity of each session, so that no other
    /// identity can resume it.
    pub bind_session_identity: bool,
    /// `session.zookeeperPasswords`: use ZooKeeper's guessable session passwords, so that ZooKeeper can take over the
    /// data directory with its sessions. One member with this setting decides for the whole ensemble.
    pub zookeeper_session_passwords: bool,
    /// `audit.*`: audit log settings.
    pub audit: AuditConfig,
    /// `tracking.*`: tracking of heavy clients, hot paths and slow requests.
    pub tracking: ActivityTrackingConfig,
    /// `closeSessionTxn.enabled`: list the deleted ephemeral znodes in each close-session transaction.
    pub close_session_txn_enabled: bool,
    /// `serializeLastProcessedZxid.enabled`: append the last zxid to snapshots. ZooKeeper before 3.9 does not expect
    /// it.
    pub serialize_last_zxid: bool,
    /// `extendedTypesEnabled`: allow TTL znodes.
    pub extended_types_enabled: bool,
    /// `keeperFeatureFlags`: announce the operations of ClickHouse Keeper in `/keeper/feature_flags`, as long as all
    /// members run Menagerie.
    pub keeper_feature_flags: bool,
    /// `enforceQuota`: reject writes that exceed a hard quota. If off, violations are only logged.
    pub enforce_quota: bool,
    /// `znode.container.checkIntervalMs`, in milliseconds: the interval between scans for empty containers and expired
    /// TTL znodes.
    pub container_check_interval_ms: u32,
    /// `znode.container.maxPerMinute`: maximum number of container and TTL znodes deleted per minute.
    pub container_max_per_minute: u32,
    /// `znode.container.maxNeverUsedIntervalMs`, in milliseconds: how long to keep a container that never had a child.
    /// 0 means forever.
    pub container_max_never_used_ms: u64,
    /// `readonlymode.enabled`: serve reads without a quorum.
    pub read_only_mode_enabled: bool,
    /// `reconfigEnabled`: allow dynamic reconfiguration of the ensemble.
    pub reconfig_enabled: bool,
    /// `standaloneEnabled`: a single participant runs standalone rather than as an ensemble of one.
    pub standalone_enabled: bool,
    /// The server ID from the `myid` file in `dataDir`, or `None` if that file does not exist.
    pub server_id: Option<i64>,
    /// `server.N`, `group.N`, `weight.N`, from `zoo.cfg` or `dynamicConfigFile`. `None` if no servers are listed.
    pub ensemble: Option<EnsembleConfig>,
    /// `initLimit`, in ticks: how long a learner may take to connect and sync. `None` if not set.
    pub init_limit_ticks: Option<u32>,
    /// `syncLimit`, in ticks: how long a leader or learner may stay silent before its connection is dropped. `None` if
    /// not set.
    pub sync_limit_ticks: Option<u32>,
    /// Settings for communication between ensemble members.
    pub quorum: QuorumPeerSettings,
    /// `ssl.*`, `ssl.quorum.*` and the keys that enable TLS on each port.
    pub tls: ServerTlsConfig,
    /// `admin.*`, `metricsProvider.*`: the admin HTTP server and its optional separate metrics port.
    pub admin: AdminConfig,
    /// Warnings from parsing the configuration. The server logs them at startup.
    pub warnings: Vec<ConfigWarning>,
}

/// The default `tickTime`, in milliseconds.
const DEFAULT_TICK_TIME_MS: u32 = 3000;

impl Default for ServerConfig {
    fn default() -> Self {
        Self {
            config_file: None,
            data_dir: PathBuf::from("./menagerie-data"),
            data_log_dir: PathBuf::from("./menagerie-data"),
            client_address: Some(SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), DEFAULT_CLIENT_PORT)),
            client_port_listen_backlog: None,
            tick_time_ms: DEFAULT_TICK_TIME_MS,
            min_session_timeout_ms: 2 * DEFAULT_TICK_TIME_MS,
            max_session_timeout_ms: 20 * DEFAULT_TICK_TIME_MS,
            sessionless_cnxn_timeout_ms: 10_000,
            max_client_cnxns: 60,
            max_cnxns: 0,
            client_watch_limit_kb: Some(128 << 10),
            proxy_addresses: KnownProxyAddresses::default(),
            client_tcp_keep_alive: false,
            eager_acl_check: false,
            global_outstanding_limit: 1000,
            throttle: ThrottleConfig::default(),
            jute_maxbuffer: 0xf_ffff,
            jute_maxbuffer_extra: 0,
            pre_alloc_kb: 65_536,
            snap_count: 100_000,
            snap_size_limit_kb: Some(4_194_304),
            txn_log_size_limit_kb: None,
            force_sync: true,
            adaptive_commit_delay: true,
            fsync_warning_threshold_ms: 1000,
            snapshot_trust_empty: false,
            snapshot_compression: None,
            datadir_autocreate: true,
            db_autocreate: true,
            autopurge_snap_retain_count: 3,
            autopurge_purge_interval: PurgeInterval::Default,
            min_free_disk_kb: None,
            data_size_limit_kb: None,
            scrub_interval: Some(Duration::from_hours(1)),
            scrub_rate_kb: 8192,
            four_letter_words: FourLetterWhitelist::default(),
            digest_enabled: true,
            auth: AuthConfig::default(),
            sasl: None,
            bind_session_identity: true,
            zookeeper_session_passwords: false,
            audit: AuditConfig::default(),
            tracking: ActivityTrackingConfig::default(),
            close_session_txn_enabled: true,
            serialize_last_zxid: false,
            extended_types_enabled: false,
            keeper_feature_flags: false,
            enforce_quota: false,
            container_check_interval_ms: 60_000,
            container_max_per_minute: 10_000,
            container_max_never_used_ms: 0,
            read_only_mode_enabled: false,
            reconfig_enabled: false,
            standalone_enabled: true,
            server_id: None,
            ensemble: None,
            init_limit_ticks: None,
            sync_limit_ticks: None,
            quorum: QuorumPeerSettings::default(),
            tls: ServerTlsConfig::default(),
            admin: AdminConfig::default(),
            warnings: Vec::new(),
        }
    }
}

impl ServerConfig {
    /// Sets `tick_time_ms` and resets the session timeout bounds to 2 and 20 ticks.
    pub fn with_tick_time_ms(mut self, tick_time_ms: u32) -> Self {
        self.tick_time_ms = tick_time_ms;
        self.min_session_timeout_ms = tick_time_ms.saturating_mul(2);
        self.max_session_timeout_ms = tick_time_ms.saturating_mul(20);
        self
    }

    /// Returns whether this configures an ensemble member rather than a standalone server. That requires more than one
    /// participant, or any server list with `standaloneEnabled=false`.
    pub fn is_distributed(&self) -> bool {
        self.ensemble.as_ref().is_some_and(|ensemble| !self.standalone_enabled || ensemble.participant_count() > 1)
    }

    /// Returns the maximum size in bytes of a transaction that this server proposes: at least twice `jute.maxbuffer`.
    pub(crate) fn max_txn_bytes(&self) -> usize {
        self.jute_maxbuffer.saturating_add(self.jute_maxbuffer_extra.max(self.jute_maxbuffer))
    }

    /// Returns the maximum size in bytes of a transaction that this server stores.
    ///
    /// This can exceed `max_txn_bytes`, because the leader may have a larger `jute.maxbuffer`. A member whose log
    /// rejected such a proposal could never rejoin.
    #[doc(hidden)]
    pub fn max_entry_bytes(&self) -> usize {
        self.max_txn_bytes().max(DEFAULT_MAX_ENTRY_BYTES)
    }

    /// Checks the configuration for invalid values. The `zoo.cfg` parser does the same checks, so this matters only for
    /// configurations built in code.
    ///
    /// # Errors
    /// Returns [`ConfigError::Invalid`] with a description of the problem.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let problem = if self.tick_time_ms == 0 {
            "tickTime is 0"
        } else if self.min_session_timeout_ms > self.max_session_timeout_ms {
            "minSessionTimeout is above maxSessionTimeout"
        } else if self.container_check_interval_ms == 0 {
            "znode.container.checkIntervalMs is 0"
        } else {
            return Ok(());
        };
        Err(ConfigError::Invalid(problem))
    }

    /// Returns whether new sessions are local. As in ZooKeeper, a standalone server has only global sessions.
    pub(crate) fn has_local_sessions(&self) -> bool {
        self.quorum.local_sessions_enabled && self.is_distributed()
    }

    /// Returns the top byte of this server's session IDs: `myid` in an ensemble, and always 1 in standalone mode.
    pub(crate) fn session_server_id(&self) -> u8 {
        let own = self.server_id.filter(|_| self.is_distributed());
        own.and_then(|id| u8::try_from(id).ok()).unwrap_or(1)
    }

    /// Returns the configuration of a standalone server that keeps its files in `directory` and picks a free port.
    #[cfg(test)]
    pub(crate) fn for_tests(directory: &std::path::Path) -> Self {
        let (data_dir, data_log_dir) = (directory.to_owned(), directory.to_owned());
        Self { data_dir, data_log_dir, client_address: Some((Ipv4Addr::LOCALHOST, 0).into()), ..Self::default() }
    }
}
