//! Finds settings in a `zoo.cfg` that work in Menagerie, but that ZooKeeper rejects or does not read from the file.

use std::collections::BTreeMap;

use super::finding::MigrationFinding;
use super::finding::MigrationFindingSeverity::{Blocker, Warning};
use super::survey::MigrationLocalConfigAndDisk;

/// Keys that `QuorumPeerConfig` and `QuorumCnxManager` parse with `Integer.parseInt` in ZooKeeper 3.8 and 3.9. That
/// method accepts neither a unit nor a hexadecimal number.
const DECIMAL_KEYS: [&str; 16] = [
    "autopurge.purgeInterval",
    "autopurge.snapRetainCount",
    "clientPort",
    "clientPortListenBacklog",
    "cnxTimeout",
    "connectToLearnerMasterLimit",
    "initLimit",
    "maxClientCnxns",
    "maxSessionTimeout",
    "minSessionTimeout",
    "multiAddress.reachabilityCheckTimeoutMs",
    "observerMasterPort",
    "quorum.cnxn.threads.size",
    "secureClientPort",
    "syncLimit",
    "tickTime",
];

/// Keys that `QuorumPeerConfig` parses with `Long.parseLong`. Menagerie ignores their values.
const LONG_DECIMAL_KEYS: [&str; 3] =
    ["jvm.pause.info-threshold.ms", "jvm.pause.sleep.time.ms", "jvm.pause.warn-threshold.ms"];

/// Keys that ZooKeeper reads only as JVM flags. It adds `zookeeper.` to the other keys of `zoo.cfg` and sets them as
/// system properties, but these properties have no such prefix.
const FLAG_ONLY_KEYS: [&str; 7] = [
    "java.security.auth.login.config",
    "java.security.krb5.conf",
    "jute.maxbuffer",
    "readonlymode.enabled",
    "znode.container.checkIntervalMs",
    "znode.container.maxNeverUsedIntervalMs",
    "znode.container.maxPerMinute",
];

/// The only connection factory with which ZooKeeper accepts TLS from clients.
const NETTY_FACTORY: &str = "org.apache.zookeeper.server.NettyServerCnxnFactory";

/// The class that authenticates TLS clients. ZooKeeper loads it by itself only if `secureClientPort` is set.
const X509_PROVIDER: &str = "org.apache.zookeeper.server.auth.X509AuthenticationProvider";

/// The file name extensions from which `KeyStoreFileType` derives a store's type. They are case-sensitive.
const STORE_EXTENSIONS: [&str; 3] = [".pem", ".p12", ".jks"];

/// Returns a blocker for each value with which ZooKeeper would not start, and a warning for each key that it needs as a
/// JVM flag. A missing flag is no blocker, because this tool cannot see the flags of the start command.
pub(super) fn find(id: i64, local: &MigrationLocalConfigAndDisk) -> Vec<MigrationFinding> {
    let mut found = Vec::new();
    let mut add = |severity, description: String, remedy: String| {
        found.push(MigrationFinding { severity, member: Some(id), description, remedy });
    };
    // If a key is repeated, the last value wins.
    let mut settings = BTreeMap::new();
    for (key, value) in &local.keys {
        settings.insert(key.as_str(), value.trim());
    }
    for (&key, &value) in &settings {
        if let Some(form) = required_form(key, value) {
            let description = format!("{key}={value}: ZooKeeper 3.9 and earlier do not start with this value");
            add(Blocker, description, format!("write {form} in zoo.cfg; no restart is needed"));
        } else if FLAG_ONLY_KEYS.contains(&key) && !value.eq_ignore_ascii_case("false") {
            let description = format!("{key}={value}: ZooKeeper ignores this key in zoo.cfg");
            let remedy = format!("make sure that ZooKeeper starts with -D{key}={value} in SERVER_JVMFLAGS");
            add(Warning, description, remedy);
        } else if let Some((problem, remedy)) = tls_problem(key, value, &settings) {
            add(Warning, format!("{key}={value}: {problem}"), remedy);
        }
    }
    for file in &local.bom_files {
        let description = format!("{} starts with a byte order mark, which ZooKeeper reads as text", file.display());
        add(Blocker, description, "save the file without a byte order mark; no restart is needed".to_owned());
    }
    let tls = &local.config.tls;
    if (tls.client_address.is_some() || tls.client_port_unification)
        && settings.get("serverCnxnFactory") != Some(&NETTY_FACTORY)
    {
        let description = "ZooKeeper's default connection factory does not support TLS for clients";
        add(Warning, description.to_owned(), format!("set serverCnxnFactory={NETTY_FACTORY}, unless a JVM flag does"));
    }
    let has_provider = settings.iter().any(|(key, value)| key.starts_with("authProvider.") && *value == X509_PROVIDER);
    if tls.client_port_unification && tls.client_address.is_none() && !has_provider {
        let description = "client.portUnification=true: without secureClientPort, ZooKeeper disconnects TLS clients";
        add(Warning, description.to_owned(), format!("set authProvider.x509={X509_PROVIDER}, unless a JVM flag does"));
    }
    if local.config.admin.address.is_some() && !settings.contains_key("admin.serverAddress") {
        let description = "the HTTP port is open only on 127.0.0.1, but ZooKeeper would open it on all addresses";
        add(Warning, description.to_owned(), "set admin.serverAddress=127.0.0.1, unless a JVM flag does".to_owned());
    }
    if local.config.data_size_limit_kb.is_some() {
        let description = "ZooKeeper ignores dataSizeLimitInKb, and would not limit the size of the data";
        add(Warning, description.to_owned(), "use hard quotas, or alert on zk_approximate_data_size".to_owned());
    }
    if settings.contains_key("audit.file") {
        let description = "ZooKeeper ignores audit.file, and writes its audit log through its logging framework";
        add(Warning, description.to_owned(), "configure an audit appender in its logback.xml".to_owned());
    }
    let mut members = local.config.ensemble.iter().flat_map(|list| list.members.values());
    if members.any(|member| member.secure_client.is_some()) {
        let description = "a server.N line names a secure client port, which ZooKeeper 3.9 and earlier cannot parse";
        add(Blocker, description.to_owned(), "remove it from the member list, and set secureClientPort".to_owned());
    }
    found
}

/// Returns the form that ZooKeeper requires for `key`, if it cannot parse `value`.
fn required_form(key: &str, value: &str) -> Option<&'static str> {
    let (is_valid, form) = match key {
        "jvm.pause.monitor" => (matches!(value.to_ascii_lowercase().as_str(), "true" | "false"), "true or false"),
        _ if LONG_DECIMAL_KEYS.contains(&key) => (value.parse::<i64>().is_ok(), "a decimal number"),
        _ if DECIMAL_KEYS.contains(&key) => {
            let form = if key == "autopurge.purgeInterval" { "a whole number of hours" } else { "a decimal number" };
            (value.parse::<i32>().is_ok(), form)
        }
        _ => return None,
    };
    (!is_valid).then_some(form)
}

/// Returns the problem and the remedy if ZooKeeper would ignore the TLS setting `key`, or could not use it.
fn tls_problem(key: &str, value: &str, settings: &BTreeMap<&str, &str>) -> Option<(&'static str, String)> {
    if key == "X509AuthenticationProvider.identity" && value.eq_ignore_ascii_case("uri") {
        return Some(("ZooKeeper identifies a client by its subject", "add the subjects to the x509 ACLs".to_owned()));
    }
    let (store, name) = key.rsplit_once('.').filter(|_| key.starts_with("ssl.") && !value.is_empty())?;
    let type_key = format!("{store}.type");
    let has_type = settings.get(type_key.as_str()).is_some_and(|kind| !kind.is_empty())
        || STORE_EXTENSIONS.iter().any(|extension| value.ends_with(extension));
    match name {
        "keyLocation" => Some((
            "ZooKeeper ignores this key, and would find no private key",
            format!("put the key, in PKCS#8 form, and its certificate into the file of {store}.location"),
        )),
        "crlFile" => Some((
            "ZooKeeper ignores this key, and would accept the revoked certificates",
            "wait until they have expired, or move to a new CA".to_owned(),
        )),
        "location" if store.ends_with("client.keyStore") || store.ends_with("server.trustStore") => Some((
            "ZooKeeper 3.9.5 and earlier ignore this key, and would use the main store",
            "make sure that the main store suits both accepted and outgoing connections".to_owned(),
        )),
        "location" if !has_type => Some((
            "ZooKeeper cannot derive the store's type from this file name",
            format!("set {type_key} to PEM, PKCS12 or JKS, unless a JVM flag does"),
        )),
        _ => None,
    }
}
