//! Maps the `ZOOKEEPER_*` variables of Confluent's `cp-zookeeper` image to `zoo.cfg` keys.

use std::fs;
use std::os::unix::fs::MetadataExt;

use menagerie_core::server::config::{ConfigError, ConfigWarning};

use super::settings::ContainerZooCfgBuilder;
use super::variables::{ContainerEnvVars, contradiction, flag_value, warning};

/// Confluent's variables, without the prefix `ZOOKEEPER_`, each with the `zoo.cfg` key that it sets.
const VALUES: &[(&str, &str)] = &[
    ("CLIENT_PORT", "clientPort"),
    ("CLIENT_PORT_ADDRESS", "clientPortAddress"),
    ("SECURE_CLIENT_PORT", "secureClientPort"),
    ("CLIENT_PORT_UNIFICATION", "client.portUnification"),
    ("TICK_TIME", "tickTime"),
    ("INIT_LIMIT", "initLimit"),
    ("SYNC_LIMIT", "syncLimit"),
    ("MIN_SESSION_TIMEOUT", "minSessionTimeout"),
    ("MAX_SESSION_TIMEOUT", "maxSessionTimeout"),
    ("MAX_CLIENT_CNXNS", "maxClientCnxns"),
    ("GLOBAL_OUTSTANDING_LIMIT", "globalOutstandingLimit"),
    ("JUTE_MAX_BUFFER", "jute.maxbuffer"),
    ("PRE_ALLOC_SIZE", "preAllocSize"),
    ("SNAP_COUNT", "snapCount"),
    ("FORCE_SYNC", "forceSync"),
    ("FSYNC_WARNING_THRESHOLDMS", "fsync.warningthresholdms"),
    ("AUTOPURGE_SNAP_RETAIN_COUNT", "autopurge.snapRetainCount"),
    ("AUTOPURGE_PURGE_INTERVAL", "autopurge.purgeInterval"),
    ("SYNC_ENABLED", "syncEnabled"),
    ("ELECTION_ALG", "electionAlg"),
    ("LEADER_SERVES", "leaderServes"),
    ("CNX_TIMEOUT", "cnxTimeout"),
    ("TCP_KEEP_ALIVE", "tcpKeepAlive"),
    ("QUORUM_LISTEN_ON_ALL_IPS", "quorumListenOnAllIPs"),
    ("SKIP_ACL", "skipACL"),
    ("AUTH_PROVIDER_1", "authProvider.1"),
    ("AUTH_PROVIDER_SASL", "authProvider.sasl"),
    ("AUTH_PROVIDER_X509", "authProvider.x509"),
    ("X509_AUTHENTICATION_PROVIDER_SUPER_USER", "X509AuthenticationProvider.superUser"),
    ("SSL_AUTH_PROVIDER", "ssl.authProvider"),
    ("SSL_QUORUM", "sslQuorum"),
    ("ADMIN_ENABLE_SERVER", "admin.enableServer"),
    ("ADMIN_SERVER_ADDRESS", "admin.serverAddress"),
    ("ADMIN_SERVER_PORT", "admin.serverPort"),
    ("ADMIN_IDLE_TIMEOUT", "admin.idleTimeout"),
    ("ADMIN_COMMAND_URL", "admin.commandURL"),
    ("4LW_COMMANDS_WHITELIST", "4lw.commands.whitelist"),
];

/// The suffixes of the `ZOOKEEPER_SSL_*` and `ZOOKEEPER_SSL_QUORUM_*` variables, each with the suffix of its `ssl.*` or
/// `ssl.quorum.*` key. `OCPS` is Confluent's spelling.
const TLS_VALUES: &[(&str, &str)] = &[
    ("KEYSTORE_LOCATION", "keyStore.location"),
    ("KEYSTORE_PASSWORD", "keyStore.password"),
    ("KEYSTORE_TYPE", "keyStore.type"),
    ("TRUSTSTORE_LOCATION", "trustStore.location"),
    ("TRUSTSTORE_PASSWORD", "trustStore.password"),
    ("TRUSTSTORE_TYPE", "trustStore.type"),
    ("CLIENT_AUTH", "clientAuth"),
    ("ENABLED_PROTOCOLS", "enabledProtocols"),
    ("CIPHER_SUITES", "ciphersuites"),
    ("HOSTNAME_VERIFICATION", "hostnameVerification"),
    ("HANDSHAKE_DETECTION_TIMEOUT_MILLIS", "handshakeDetectionTimeoutMillis"),
    ("CONTEXT_SUPPLIER_CLASS", "context.supplier.class"),
    ("CRL", "crl"),
    ("OCPS", "ocsp"),
];

/// Variables with a list separated by semicolons, and the prefix of their keys, which are numbered from 1.
const LISTS: [(&str, &str); 3] = [("SERVERS", "server"), ("GROUPS", "group"), ("WEIGHTS", "weight")];

/// The directory below which Confluent's image has its two volumes.
const VOLUMES: &str = "/var/lib/zookeeper";

/// Consumes Confluent's variables that map to `zoo.cfg` keys. If there are any, also applies the defaults of that
/// image. Returns warnings about volumes that stay unused. Fails if both `ZOO_SERVERS` and `ZOOKEEPER_SERVERS` are set.
pub(super) fn read(
    variables: &mut ContainerEnvVars,
    settings: &mut ContainerZooCfgBuilder,
) -> Result<Vec<ConfigWarning>, ConfigError> {
    if variables.contains("ZOOKEEPER_SERVERS") && settings.member_count() > 0 {
        return Err(contradiction("ZOO_SERVERS and ZOOKEEPER_SERVERS are both set: set only one".to_owned()));
    }
    let mut take = |name: &str| variables.take(&[&format!("ZOOKEEPER_{name}")]);
    let mut found = Vec::new();
    for (name, key) in VALUES {
        found.extend(take(name)?.map(|value| ((*key).to_owned(), value)));
    }
    for (names, keys) in [("SSL", "ssl"), ("SSL_QUORUM", "ssl.quorum")] {
        for (name, key) in TLS_VALUES {
            found.extend(take(&format!("{names}_{name}"))?.map(|value| (format!("{keys}.{key}"), value)));
        }
    }
    for (name, prefix) in LISTS {
        let list = take(name)?.unwrap_or_default();
        let items = (1_u32..).zip(list.split(';').map(str::trim)).filter(|(_, item)| !item.is_empty());
        found.extend(items.map(|(number, item)| (format!("{prefix}.{number}"), item.to_owned())));
    }
    if found.is_empty() {
        return Ok(Vec::new());
    }
    if found.iter().any(|(key, _)| key == "secureClientPort") {
        // Confluent's image opens a plaintext port only if a variable asks for it.
        settings.set_default("clientPort", "0");
    }
    for (key, value) in found {
        settings.set(&key, Some(value));
    }
    for (key, value) in [("tickTime", "3000"), ("initLimit", "10"), ("syncLimit", "5")] {
        settings.set_default(key, value);
    }
    let mut warnings = Vec::new();
    for (key, name, default) in [("dataDir", "data", "/data"), ("dataLogDir", "log", "/datalog")] {
        let directory = format!("{VOLUMES}/{name}");
        let is_mounted = is_on_a_volume(&directory) || is_on_a_volume(VOLUMES);
        warnings.extend(choose_directory(settings, key, &directory, default, is_mounted));
    }
    Ok(warnings)
}

/// Makes Confluent's `directory` the default of `key` if it should be used. Returns a warning if it is mounted but
/// stays unused, because `default` is an anonymous volume unless the user has mounted one there too.
fn choose_directory(
    settings: &mut ContainerZooCfgBuilder,
    key: &str,
    directory: &str,
    default: &str,
    is_mounted: bool,
) -> Option<ConfigWarning> {
    if should_use(directory, default, is_mounted) {
        settings.set_default(key, directory);
        return None;
    }
    let message = format!(
        "the volume at {directory} is not used, because {default} already has data: stop the server and move \
         {default}/version-2 to that volume, or unmount it"
    );
    is_mounted.then(|| warning(key, &message))
}

/// Requires a SASL login if `requireClientAuthScheme=sasl` is set, as a variable or as a JVM flag. Many Compose files
/// demand a login that way. ZooKeeper does not read the setting, so this returns a warning about the difference.
///
/// # Errors
/// Fails for any other scheme except `none`.
pub(super) fn require_login(
    variables: &mut ContainerEnvVars,
    settings: &mut ContainerZooCfgBuilder,
    flags: &str,
) -> Result<Option<ConfigWarning>, ConfigError> {
    let variable = variables.take(&["ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME"])?;
    let flag = flag_value(flags, "requireClientAuthScheme");
    let mut schemes = variable.as_deref().into_iter().chain(flag).map(str::trim);
    let Some(scheme) = schemes.find(|scheme| !scheme.eq_ignore_ascii_case("none")) else { return Ok(None) };
    if !scheme.eq_ignore_ascii_case("sasl") {
        return Err(contradiction(format!(
            "requireClientAuthScheme={scheme} would have no effect: use sasl, or remove it and set \
             enforce.auth.enabled and enforce.auth.schemes with ZOO_CFG_EXTRA"
        )));
    }
    settings.set("sessionRequireClientSASLAuth", Some(true));
    let message = "clients must log in with SASL, although ZooKeeper ignores this setting; remove it to serve clients \
                   without a login";
    Ok(Some(warning("requireClientAuthScheme", message)))
}

/// Returns whether to store data in Confluent's `directory` instead of the official image's `default`.
///
/// Existing files decide, because a server that ignored them would lose writes. `is_mounted` alone does not: the volume
/// may serve another purpose, and some storage drivers keep volumes on the container's own file system.
fn should_use(directory: &str, default: &str, is_mounted: bool) -> bool {
    let has_files = |dir: &str| fs::read_dir(format!("{dir}/version-2")).is_ok_and(|mut files| files.next().is_some());
    match (has_files(directory), has_files(default)) {
        (true, false) => true,
        (false, true) => false,
        _ => is_mounted,
    }
}

/// Returns whether `directory` exists outside the container's own file system. The image contains Confluent's
/// directories, so that a new volume gets the right owner; their existence alone therefore means nothing.
fn is_on_a_volume(directory: &str) -> bool {
    let device = |path: &str| fs::metadata(path).ok().map(|metadata| metadata.dev());
    device(directory).is_some_and(|own| Some(own) != device("/"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// Regression test: only the mount decided, so a server could start without its existing logs or snapshots.
    #[test]
    fn directory_with_files_is_used_whatever_is_mounted() {
        let home = tempfile::tempdir().unwrap();
        let [used, empty] = ["used", "empty"].map(|name| home.path().join(name).display().to_string());
        for directory in [&used, &empty] {
            fs::create_dir_all(format!("{directory}/version-2")).unwrap();
        }
        fs::write(format!("{used}/version-2/log.1"), "").unwrap();
        for is_mounted in [false, true] {
            assert!(should_use(&used, &empty, is_mounted) && !should_use(&empty, &used, is_mounted));
            assert_eq!(should_use(&empty, &empty, is_mounted), is_mounted);
            assert_eq!(should_use(&used, &used, is_mounted), is_mounted);
        }
    }

    /// Regression test: a newly mounted volume was ignored without a warning, so the data was lost with the container.
    #[test]
    fn mounted_volume_that_stays_unused_is_reported() {
        let home = tempfile::tempdir().unwrap();
        let [used, empty] = ["used", "empty"].map(|name| home.path().join(name).display().to_string());
        fs::create_dir_all(format!("{used}/version-2")).unwrap();
        fs::write(format!("{used}/version-2/log.1"), "").unwrap();
        let choose = |directory, default, is_mounted| {
            choose_directory(&mut ContainerZooCfgBuilder::default(), "dataDir", directory, default, is_mounted)
        };
        assert!(choose(&empty, &used, true).is_some_and(|warning| warning.message.contains(&empty)));
        assert!(choose(&empty, &used, false).is_none() && choose(&used, &empty, true).is_none());
    }
}
