//! The keys of `zoo.cfg`, including the audit and throttling keys: their allowed values, and whether each is supported
//! or ignored.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::ServerConfigDraft;
use super::admin_keys::ADMIN_KEYS;
use super::quorum_auth_keys::QUORUM_AUTH_KEYS;
use super::sasl_keys::SASL_KEYS;
use super::tls_keys::{self, TLS_KEYS};
use super::values::{
    ConfigKeyOutcome, ConfigKeySetter, InvalidConfigValue, MAX_INT, MAX_TICK_MS, RawConfigValue, optional_limit, put,
    words,
};
use crate::server::config::{AuditFormat, FourLetterWhitelist, KnownProxyAddresses, PurgeInterval, QuorumPeerSettings};
use crate::state::auth::{DigestAlgorithm, UnknownDigestAlgorithm};
use crate::storage::snapshot::SnapshotCompression;
use crate::wire::ensemble::MemberVotingRole;
use crate::wire::properties::PropertyEntry;

/// The end of the warning for a key that differs from a known key only in case.
pub(super) const WRONG_CASE_HINT: &str = "Case matters";

/// Applies one key to the draft.
///
/// # Errors
/// The value is invalid. The error describes the allowed values.
pub(super) fn apply(
    draft: &mut ServerConfigDraft,
    key: &str,
    value: RawConfigValue<'_>,
) -> Result<ConfigKeyOutcome, InvalidConfigValue> {
    if let Some((_, set)) = supported_keys().find(|(name, _)| matches(name, key)) {
        set(draft, value)?;
        return Ok(ConfigKeyOutcome::Applied);
    }
    if let Some(outcome) = tls_keys::apply(draft, key, value)? {
        return Ok(outcome);
    }
    for (names, kind, note) in IGNORED_KEYS {
        if names.iter().any(|name| matches(name, key)) {
            let requests_change =
                kind.requests_change(value)? && !draft.disabled_prefixes.iter().any(|prefix| key.starts_with(prefix));
            return Ok(if requests_change {
                ConfigKeyOutcome::Ignored((*note).to_owned())
            } else {
                ConfigKeyOutcome::Applied
            });
        }
    }
    if let Some(id) = misspelled_server_id(key) {
        return Err(InvalidConfigValue::new(format!("`server.{id}` as the key, with a dot")));
    }
    Ok(ConfigKeyOutcome::Ignored(unknown_key_warning(key)))
}

/// The supported general keys and their setters.
#[rustfmt::skip]
const GENERAL_KEYS: &[(&str, ConfigKeySetter)] = &[
    ("dataDir", |d, v| put(&mut d.config.data_dir, v.text().map(PathBuf::from))),
    ("dataLogDir", |d, v| put(&mut d.data_log_dir, v.text().map(|dir| Some(PathBuf::from(dir))))),
    ("clientPort", |d, v| put(&mut d.client_port, v.port().map(Some))),
    ("clientPortAddress", |d, v| put(&mut d.client_port_address, Ok(Some(v.listen_host())))),
    ("clientPortListenBacklog", |d, v| put(&mut d.config.client_port_listen_backlog, optional_limit(v))),
    ("tickTime", |d, v| put(&mut d.config.tick_time_ms, v.int(1, MAX_TICK_MS))),
    ("maxClientCnxns", |d, v| put(&mut d.config.max_client_cnxns, v.int_raised_to(0))),
    ("minSessionTimeout", |d, v| put(&mut d.min_session_timeout_ms, v.int_or_default(0).map(|ms| ms.map(|ms| ms.max(1))))),
    ("maxSessionTimeout", |d, v| put(&mut d.max_session_timeout_ms, v.int_or_default(1))),
    ("initLimit", |d, v| put(&mut d.config.init_limit_ticks, optional_limit(v))),
    ("syncLimit", |d, v| put(&mut d.config.sync_limit_ticks, optional_limit(v))),
    ("electionAlg", |_, v| v.keyword(&[("3", ())])),
    ("dynamicConfigFile", |d, v| put(&mut d.dynamic_config_file, v.text().map(|file| Some(PathBuf::from(file))))),
    ("autopurge.snapRetainCount", |d, v| put(&mut d.config.autopurge_snap_retain_count, v.int_raised_to(0))),
    ("autopurge.purgeInterval", |d, v| put(&mut d.config.autopurge_purge_interval, v.hours_ms().map(purge_interval))),
    ("dataSizeLimitInKb", |d, v| put(&mut d.config.data_size_limit_kb, v.int(0, i64::MAX).map(|kb| (kb > 0).then(|| kb.unsigned_abs())))),
    ("minFreeDiskInKb", |d, v| put(&mut d.config.min_free_disk_kb, v.int(0, i64::MAX).map(|kb| Some(kb.unsigned_abs())))),
    ("scrub.interval", |d, v| put(&mut d.config.scrub_interval, v.hours_ms().map(|ms| ms.map(Duration::from_millis)))),
    ("scrub.rateInKb", |d, v| put(&mut d.config.scrub_rate_kb, v.int(1, MAX_INT))),
    ("standaloneEnabled", |d, v| put(&mut d.config.standalone_enabled, v.boolean())),
    ("reconfigEnabled", |d, v| put(&mut d.config.reconfig_enabled, v.boolean())),
    ("multiAddress.enabled", |d, v| put(&mut d.config.quorum.multi_address, v.boolean())),
    ("quorumListenOnAllIPs", |d, v| put(&mut d.config.quorum.listen_on_all_ips, v.boolean())),
    ("electionPortBindRetry", |d, v| put(&mut d.config.quorum.bind_attempts, bind_attempts(v))),
    ("cnxTimeout", |d, v| put(&mut d.config.quorum.connect_timeout_ms, v.timeout_ms())),
    ("connectToLearnerMasterLimit", |d, v| put(&mut d.config.quorum.leader_connect_limit_ticks, optional_limit(v))),
    ("fastleader.minNotificationInterval", |d, v| put(&mut d.config.quorum.min_notification_ms, v.int(1, MAX_INT))),
    ("fastleader.maxNotificationInterval", |d, v| put(&mut d.config.quorum.max_notification_ms, v.int(1, MAX_INT))),
    ("commitLogCount", |d, v| put(&mut d.config.quorum.commit_log_count, v.int_raised_to(0))),
    ("snapshotSizeFactor", |d, v| put(&mut d.config.quorum.snapshot_size_factor, v.decimal())),
    ("forceSnapshotSync", |d, v| put(&mut d.config.quorum.force_snapshot_sync, v.boolean())),
    ("leader.maxConcurrentSnapSyncs", |d, v| put(&mut d.config.quorum.max_concurrent_snap_syncs, v.int(1, MAX_INT))),
    ("leader.maxConcurrentDiffSyncs", |d, v| put(&mut d.config.quorum.max_concurrent_diff_syncs, v.int(1, MAX_INT))),
    ("leaderServes", |d, v| put(&mut d.config.quorum.leader_serves, v.yes_no(true))),
    ("localSessionsEnabled", |d, v| put(&mut d.config.quorum.local_sessions_enabled, v.boolean())),
    ("localSessionsUpgradingEnabled", |d, v| put(&mut d.config.quorum.local_sessions_upgrading_enabled, v.boolean())),
    ("peerType", |d, v| put(&mut d.peer_type, v.keyword(&ROLES).map(Some))),
    ("globalOutstandingLimit", |d, v| put(&mut d.config.global_outstanding_limit, v.int(1, MAX_INT))),
    ("preAllocSize", |d, v| put(&mut d.config.pre_alloc_kb, v.int(1, MAX_INT))),
    ("snapCount", |d, v| put(&mut d.config.snap_count, v.int_raised_to(0))),
    ("snapSizeLimitInKb", |d, v| put(&mut d.config.snap_size_limit_kb, v.long().map(size_limit))),
    ("txnLogSizeLimitInKb", |d, v| put(&mut d.config.txn_log_size_limit_kb, v.long().map(size_limit))),
    ("clientWatchLimitInKb", |d, v| put(&mut d.config.client_watch_limit_kb, v.long().map(size_limit))),
    ("maxCnxns", |d, v| put(&mut d.config.max_cnxns, v.int_raised_to(0))),
    ("fsync.warningthresholdms", |d, v| put(&mut d.config.fsync_warning_threshold_ms, v.long_raised_to_zero())),
    ("forceSync", |d, v| put(&mut d.config.force_sync, v.yes_no(true))),
    ("adaptiveCommitDelay", |d, v| put(&mut d.config.adaptive_commit_delay, v.boolean())),
    ("4lw.commands.whitelist", |d, v| put(&mut d.config.four_letter_words, Ok(FourLetterWhitelist::parse(v.0)))),
    ("skipACL", |d, v| put(&mut d.config.auth.skip_acl, v.yes_no(false))),
    ("keeperFeatureFlags", |d, v| put(&mut d.config.keeper_feature_flags, v.boolean())),
    ("tracking.enabled", |d, v| put(&mut d.config.tracking.enabled, v.boolean())),
    ("tracking.slowRequestMs", |d, v| put(&mut d.config.tracking.slow_request_ms, v.int(0, MAX_INT))),
    ("tracking.nameAllNamespaces", |d, v| put(&mut d.config.tracking.name_all_namespaces, v.boolean())),
    ("extendedTypesEnabled", |d, v| put(&mut d.config.extended_types_enabled, v.boolean())),
    ("enforceQuota", |d, v| put(&mut d.config.enforce_quota, v.boolean())),
    ("closeSessionTxn.enabled", |d, v| put(&mut d.config.close_session_txn_enabled, v.boolean())),
    ("serializeLastProcessedZxid.enabled", |d, v| put(&mut d.config.serialize_last_zxid, v.boolean())),
    ("digest.enabled", |d, v| put(&mut d.config.digest_enabled, v.boolean())),
    ("snapshot.trust.empty", |d, v| put(&mut d.config.snapshot_trust_empty, v.boolean())),
    ("snapshot.compression.method", |d, v| put(&mut d.config.snapshot_compression, v.keyword(&COMPRESSIONS))),
    ("datadir.autocreate", |d, v| put(&mut d.config.datadir_autocreate, v.boolean())),
    ("db.autocreate", |d, v| put(&mut d.config.db_autocreate, v.boolean())),
    ("nio.sessionlessCnxnTimeout", |d, v| put(&mut d.config.sessionless_cnxn_timeout_ms, v.int(1, MAX_INT))),
    ("DigestAuthenticationProvider.superDigest", |d, v| put(&mut d.config.auth.super_digest, super_digest(v).map(|text| text.map(Into::into)))),
    ("DigestAuthenticationProvider.digestAlg", |d, v| put(&mut d.digest_algorithm, digest_algorithm(v))),
    ("DigestAuthenticationProvider.enabled", |d, v| put(&mut d.digest_auth_enabled, v.boolean())),
    ("enforce.auth.enabled", |d, v| put(&mut d.enforce_auth, v.boolean())),
    ("enforce.auth.schemes", |d, v| put(&mut d.config.auth.enforced_schemes, Ok(words(v)))),
    ("emulate353TTLNodes", |_, v| only_false(v, NO_OLD_TTL)),
    ("kerberos.canonicalizeHostNames", |_, v| only_false(v, NO_CANONICALIZATION)),
    ("observerMasterPort", |_, v| refuse_if(v.long()? > 0, NO_OBSERVER_MASTER)),
    ("oraclePath", |_, v| refuse_if(!v.0.is_empty(), NO_ORACLE)),
    ("metricsProvider.httpsPort", |_, v| refuse_if(v.long()? > 0, NO_METRICS_HTTPS)),
    ("session.zookeeperPasswords", |d, v| put(&mut d.config.zookeeper_session_passwords, v.boolean())),
    ("session.bindIdentity", |d, v| put(&mut d.config.bind_session_identity, v.boolean())),
    ("enableEagerACLCheck", |d, v| put(&mut d.config.eager_acl_check, v.boolean())),
    ("clientTcpKeepAlive", |d, v| put(&mut d.config.client_tcp_keep_alive, v.boolean())),
    // Election connections always use TCP keepalive.
    ("tcpKeepAlive", |_, v| v.boolean().map(drop)),
    ("proxyAddresses", |d, v| put(&mut d.config.proxy_addresses, proxy_addresses(v))),
    ("jute.maxbuffer.extrasize", |d, v| put(&mut d.config.jute_maxbuffer_extra, v.int_raised_to(0).map(|bytes| bytes as usize))),

    ("jute.maxbuffer", |d, v| put(&mut d.config.jute_maxbuffer, v.int(1024, MAX_INT).map(|bytes| bytes as usize))),
    ("readonlymode.enabled", |d, v| put(&mut d.config.read_only_mode_enabled, v.boolean())),
    ("znode.container.maxPerMinute", |d, v| put(&mut d.config.container_max_per_minute, v.int(1, MAX_INT))),
    ("znode.container.maxNeverUsedIntervalMs", |d, v| put(&mut d.config.container_max_never_used_ms, v.long_raised_to_zero())),
    ("znode.container.checkIntervalMs", |d, v| put(&mut d.config.container_check_interval_ms, v.int(1, MAX_INT))),
];

/// Values of `snapshot.compression.method`. The empty string is ZooKeeper's default.
const COMPRESSIONS: [(&str, Option<SnapshotCompression>); 3] =
    [("", None), ("gz", Some(SnapshotCompression::Gzip)), ("snappy", Some(SnapshotCompression::Snappy))];

const ROLES: [(&str, MemberVotingRole); 2] =
    [("participant", MemberVotingRole::Participant), ("observer", MemberVotingRole::Observer)];

/// Error text for `emulate353TTLNodes=true`. Ignoring that setting would lose data.
const NO_OLD_TTL: &str = "false, because TTL znodes stored in the 3.5.3 format would be treated as ephemeral \
    and deleted; delete them and disable this setting in ZooKeeper before this server gets the data";

// Error texts for settings that Menagerie refuses, because ignoring them would cost availability or confidentiality.
const NO_CANONICALIZATION: &str = "false, because host names are not canonicalized, so members could not log in to \
    each other; write the names in the server.N lines as they appear in the principals";
const NO_OBSERVER_MASTER: &str = "this key to be absent, because Menagerie's followers do not serve observers; \
    remove it on all members, so that observers connect to the leader";
const NO_ORACLE: &str = "this key to be absent, because a quorum is always a majority here, so two members tolerate \
    no failure; add a third member and remove the line on all members";
const NO_METRICS_HTTPS: &str = "this key to be absent, because the metrics port has no TLS; remove it, and read \
    /metrics from the HTTP port with admin.forceHttps=true";

/// The value type of an ignored key. Values are validated anyway, so that a typo is caught before the key is supported.
enum IgnoredConfigValueType {
    /// A flag for a feature that Menagerie lacks.
    Boolean,
    /// A flag for behaviour that is always on in Menagerie, so only `false` causes a warning.
    AlwaysOn,
    /// A number. Zero or less disables the feature.
    Number,
    Text,
}

/// Feature switches, as (key, prefix of the feature's keys, keys that enable the feature if the switch is not set).
/// Ignored keys of a disabled feature cause no warning.
const SWITCHES: [(&str, &str, &[&str]); 2] =
    [("admin.enableServer", "admin.", &["admin.serverAddress", "admin.serverPort"]), ("audit.enable", "audit.", &[])];

const NOT_IMPLEMENTED: &str = "accepted, but this version does not act on it yet";
const ENSEMBLE_TUNING: &str = "accepted, but has no effect: it only tunes how ZooKeeper's members communicate";
const JAVA_ONLY: &str = "it tunes the Java implementation and has no effect here";
const NO_POLLING: &str =
    "accepted, but has no effect: throttled requests are woken when they may proceed, and do not poll";
const ALWAYS_DROPS_STALE: &str =
    "accepted, but has no effect: throttled requests are always dropped when their connection closes";
const NO_CLASS: &str =
    "accepted, but Java classes cannot be loaded: use audit.file and audit.format to configure the audit log";
const NO_HTTP_IP_LOGIN: &str = "accepted, but has no effect: the HTTP port grants nothing by a caller's address";
const NOT_A_ZOOKEEPER_KEY: &str = "no version of Apache ZooKeeper reads it, so all clients are served; set \
    sessionRequireClientSASLAuth=true to require authentication";
const GROUP_COMMIT: &str = "accepted, but has no effect: pending writes always share an fsync, and any delay adapts to the load; see \
    adaptiveCommitDelay";

/// Keys that are accepted but ignored, with their warning. A trailing `*` matches any suffix.
#[rustfmt::skip]
const IGNORED_KEYS: &[(&[&str], IgnoredConfigValueType, &str)] = &[
    (&["quorum.cnxn.threads.size", "multiAddress.reachabilityCheckTimeoutMs", "leader.ackLoggingFrequency",
        "leaderConnectDelayDuringRetryMs", "observer.reconnectDelayMs", "observer.election.DelayMs", "observerMaster.sizeLimit",
        "quorumCnxnTimeoutMs", "leader.maxTimeToWaitForEpoch"], IgnoredConfigValueType::Number, ENSEMBLE_TUNING),
    (&["syncEnabled", "observer.syncEnabled"], IgnoredConfigValueType::AlwaysOn, ENSEMBLE_TUNING),
    (&["multiAddress.reachabilityCheckEnabled"], IgnoredConfigValueType::Boolean, ENSEMBLE_TUNING),
    (&["IPAuthenticationProvider.usexforwardedfor"], IgnoredConfigValueType::Boolean, NO_HTTP_IP_LOGIN),
    (&["flushDelay", "maxWriteQueuePollTime", "maxBatchSize"], IgnoredConfigValueType::Number, GROUP_COMMIT),
    (&["request_throttle_stall_time"], IgnoredConfigValueType::Number, NO_POLLING),
    (&["request_stale_connection_check"], IgnoredConfigValueType::AlwaysOn, ALWAYS_DROPS_STALE),
    (&["metricsProvider.ssl.*", "admin.*"], IgnoredConfigValueType::Text, NOT_IMPLEMENTED),
    (&["metricsProvider.*"], IgnoredConfigValueType::Text, JAVA_ONLY),
    (&["audit.impl.class"], IgnoredConfigValueType::Text, NO_CLASS),
    (&["requireClientAuthScheme"], IgnoredConfigValueType::Text, NOT_A_ZOOKEEPER_KEY),
    (&["jaasLoginRenew"], IgnoredConfigValueType::Number, JAVA_ONLY),
    (&["jvm.pause.*", "maxResponseCacheSize", "maxGetChildrenResponseCacheSize", "watchManagerName", "watcherCleanThreadsNum",
        "watcherCleanThreshold", "watcherCleanIntervalInSeconds", "maxInProcessingDeadWatchers", "bitHashCacheSize",
        "serverCnxnFactory", "nio.*", "commitProcessor.*", "netty.*", "messageTracker.*", "leader.closeSocketAsync",
        "learner.closeSocketAsync", "learner.asyncSending", "follower.skipLearnerRequestToNextProcessor",
        "forward_learner_requests_to_commit_processor_disabled", "fips-mode", "request_throttler.shutdownTimeout",
        "intBufferStartingSizeBytes", "pathStats.*"], IgnoredConfigValueType::Text, JAVA_ONLY),
];

impl IgnoredConfigValueType {
    /// Returns true if the value requests behaviour that differs from Menagerie's.
    fn requests_change(&self, value: RawConfigValue<'_>) -> Result<bool, InvalidConfigValue> {
        match self {
            Self::Boolean => value.boolean(),
            Self::AlwaysOn => value.boolean().map(|on| !on),
            Self::Number => value.long().map(|number| number > 0),
            Self::Text => Ok(!value.0.is_empty() && !value.0.eq_ignore_ascii_case("false")),
        }
    }
}

/// Returns true if `key` has a setter or starts with `ssl.`.
pub(super) fn is_supported(key: &str) -> bool {
    supported_keys().any(|(name, _)| matches(name, key)) || tls_keys::is_supported(key)
}

/// Returns the key prefixes of the [`SWITCHES`] that are off in this configuration.
pub(super) fn disabled_prefixes(properties: &[PropertyEntry]) -> Vec<&'static str> {
    let setting = |key: &str| properties.iter().rfind(|property| property.key == key);
    let is_on = |switch: &str, implied_by: &[&str]| match setting(switch) {
        Some(property) => property.value.eq_ignore_ascii_case("true"),
        None => implied_by.iter().any(|&key| setting(key).is_some()),
    };
    SWITCHES
        .into_iter()
        .filter(|&(switch, _, implied_by)| !is_on(switch, implied_by))
        .map(|(_, prefix, _)| prefix)
        .collect()
}

/// Returns all supported keys with their setters.
fn supported_keys() -> impl Iterator<Item = &'static (&'static str, ConfigKeySetter)> {
    [GENERAL_KEYS, THROTTLE_KEYS, SASL_KEYS, QUORUM_AUTH_KEYS, AUDIT_KEYS, TLS_KEYS, ADMIN_KEYS].into_iter().flatten()
}

fn matches(name: &str, key: &str) -> bool {
    name.strip_suffix('*').map_or(name == key, |prefix| key.starts_with(prefix))
}

/// Returns the id in a misspelled server key such as `server1`.
///
/// ZooKeeper ignores such a key like any unknown key. Menagerie rejects it, because without its server lines a member
/// would start standalone and serve an empty tree.
fn misspelled_server_id(key: &str) -> Option<String> {
    let id = key.to_ascii_lowercase().strip_prefix("server")?.trim_start_matches(['.', '-', '_', ' ']).to_owned();
    (!id.is_empty() && id.bytes().all(|digit| digit.is_ascii_digit())).then_some(id)
}

/// Returns the warning for an unknown key. As in ZooKeeper it is not an error, but it is usually a typo.
fn unknown_key_warning(key: &str) -> String {
    if let Some(bare) = key.strip_prefix("zookeeper.") {
        return format!(
            "ignored, as Apache ZooKeeper ignores it: in this file the key is written `{bare}`, without the prefix"
        );
    }
    let supported_keys = supported_keys().map(|(name, _)| *name);
    let ignored_keys = IGNORED_KEYS.iter().flat_map(|(names, _, _)| names.iter().copied());
    match supported_keys.chain(ignored_keys).find(|name| name.eq_ignore_ascii_case(key)) {
        Some(name) => format!("unknown key, ignored; did you mean `{name}`? {WRONG_CASE_HINT}"),
        None => "unknown key, ignored".to_owned(),
    }
}

/// Rejects `true` for an unsupported feature that would be harmful to ignore.
fn only_false(value: RawConfigValue<'_>, allowed: &str) -> Result<(), InvalidConfigValue> {
    refuse_if(value.boolean()?, allowed)
}

fn refuse_if(is_refused: bool, allowed: &str) -> Result<(), InvalidConfigValue> {
    if is_refused { Err(InvalidConfigValue::new(allowed)) } else { Ok(()) }
}

/// Parses `electionPortBindRetry`, where a negative number selects the default.
fn bind_attempts(value: RawConfigValue<'_>) -> Result<u32, InvalidConfigValue> {
    if value.long()? < 0 { Ok(QuorumPeerSettings::default().bind_attempts) } else { value.int(0, MAX_INT) }
}

fn proxy_addresses(value: RawConfigValue<'_>) -> Result<KnownProxyAddresses, InvalidConfigValue> {
    let mut proxies = KnownProxyAddresses { local: false, listed: Vec::new() };
    for word in words(value) {
        match (word.as_str(), word.parse::<IpAddr>()) {
            ("none", _) => {}
            ("local", _) => proxies.local = true,
            (_, Ok(address)) => proxies.listed.push(address.to_canonical()),
            (_, Err(_)) => return Err(InvalidConfigValue::new("none, or local and IP addresses separated by commas")),
        }
    }
    Ok(proxies)
}

fn purge_interval(ms: Option<u64>) -> PurgeInterval {
    ms.map_or(PurgeInterval::Never, |ms| PurgeInterval::Every(Duration::from_millis(ms)))
}

/// Converts a size limit. Zero or less means unlimited.
fn size_limit(kb: i64) -> Option<u64> {
    u64::try_from(kb).ok().filter(|&kb| kb > 0)
}

fn super_digest(value: RawConfigValue<'_>) -> Result<Option<String>, InvalidConfigValue> {
    match value.0.split_once(':') {
        Some((user, digest)) if !user.is_empty() && !digest.is_empty() => Ok(Some(value.0.to_owned())),
        None if value.0.is_empty() => Ok(None),
        _ => Err(InvalidConfigValue::new("user:base64(sha1(user:password))")),
    }
}

fn digest_algorithm(value: RawConfigValue<'_>) -> Result<DigestAlgorithm, InvalidConfigValue> {
    value.0.parse().map_err(|error: UnknownDigestAlgorithm| InvalidConfigValue::new(error.to_string()))
}

/// The audit log's keys and their setters. ZooKeeper configures the file and format through Java logging; Menagerie
/// uses ordinary keys.
#[rustfmt::skip]
const AUDIT_KEYS: &[(&str, ConfigKeySetter)] = &[
    ("audit.enable", |d, v| put(&mut d.config.audit.enabled, v.boolean())),
    ("audit.file", |d, v| put(&mut d.config.audit.file, v.text().map(|file| Some(PathBuf::from(file))))),
    ("audit.format", |d, v| put(&mut d.config.audit.format, v.keyword(&AUDIT_FORMATS))),
    ("audit.maxFiles", |d, v| put(&mut d.config.audit.max_files, v.int(1, 100_000_u32).map(|files| files as usize))),
];

const AUDIT_FORMATS: [(&str, AuditFormat); 2] = [("text", AuditFormat::Text), ("json", AuditFormat::Json)];

/// The throttling keys and their setters.
#[rustfmt::skip]
const THROTTLE_KEYS: &[(&str, ConfigKeySetter)] = &[
    ("request_throttle_max_requests", |d, v| put(&mut d.config.throttle.max_requests, optional_limit(v))),
    ("throttleHeavyClients", |d, v| put(&mut d.config.throttle.heavy_clients, v.boolean())),
    ("request_throttle_drop_stale", |d, v| put(&mut d.config.throttle.drop_stale, v.boolean())),
    ("request_stale_latency_check", |d, v| put(&mut d.config.throttle.stale_latency_check, v.boolean())),
    ("throttled_op_wait_time", |d, v| put(&mut d.config.throttle.op_wait_ms, optional_limit(v))),
    ("largeRequestThreshold", |d, v| put(&mut d.config.throttle.large_threshold, threshold(v))),
    ("largeRequestMaxBytes", |d, v| put(&mut d.config.throttle.large_max_bytes, v.int(1, MAX_INT).map(|bytes| bytes as usize))),
    ("connection_throttle_tokens", |d, v| put(&mut d.config.throttle.connect_requests.tokens, optional_limit(v))),
    ("connection_throttle_fill_time", |d, v| put(&mut d.config.throttle.connect_requests.fill_time_ms, v.int(1, MAX_INT))),
    ("connection_throttle_fill_count", |d, v| put(&mut d.config.throttle.connect_requests.fill_count, v.int(0, MAX_INT))),
    ("connection_throttle_freeze_time", |d, v| put(&mut d.config.throttle.connect_requests.freeze_time_ms, v.int_or_default(0))),
    ("connection_throttle_drop_increase", |d, v| put(&mut d.config.throttle.connect_requests.drop_increase, fraction(v))),
    ("connection_throttle_drop_decrease", |d, v| put(&mut d.config.throttle.connect_requests.drop_decrease, fraction(v))),
    ("connection_throttle_decrease_ratio", |d, v| put(&mut d.config.throttle.connect_requests.decrease_ratio, fraction(v))),
    ("connection_throttle_weight_enabled", |d, v| put(&mut d.config.throttle.connect_requests.weight_enabled, v.boolean())),
    ("connection_throttle_global_session_weight", |d, v| put(&mut d.config.throttle.connect_requests.global_session_weight, v.int(1, MAX_INT))),
    ("connection_throttle_local_session_weight", |d, v| put(&mut d.config.throttle.connect_requests.local_session_weight, v.int(1, MAX_INT))),
    ("connection_throttle_renew_session_weight", |d, v| put(&mut d.config.throttle.connect_requests.renew_session_weight, v.int(1, MAX_INT))),
];

/// Parses a size in bytes, where zero or less disables the threshold.
fn threshold(value: RawConfigValue<'_>) -> Result<Option<usize>, InvalidConfigValue> {
    Ok(optional_limit(value)?.map(|bytes| bytes as usize))
}

/// Parses a ratio or probability from 0 to 1.
fn fraction(value: RawConfigValue<'_>) -> Result<f64, InvalidConfigValue> {
    let fraction = value.decimal()?;
    if (0.0..=1.0).contains(&fraction) {
        Ok(fraction)
    } else {
        Err(InvalidConfigValue::new("a decimal number from 0 to 1"))
    }
}
