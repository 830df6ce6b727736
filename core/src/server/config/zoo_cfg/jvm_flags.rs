//! Extracts settings from JVM flags, where ZooKeeper operators often keep them: `JVMFLAGS="-Dzookeeper.superUser=ann"`.
//! The caller reads the environment.

use super::keys;
use crate::wire::properties::PropertyEntry;

/// The line number of a setting that came from a flag instead of a file.
pub(super) const NO_LINE: usize = 0;
/// The origin shown in messages about a setting that came from a flag.
pub(super) const ORIGIN: &str = "JVMFLAGS";

/// Key prefixes that are ignored in JVM flags. ZooKeeper reads most of these keys only from `zoo.cfg`.
const FILE_ONLY_KEYS: &[&str] = &[
    "autopurge.",
    "clientPort",
    "connectToLearnerMasterLimit",
    "dataDir",
    "dataLogDir",
    "dynamicConfigFile",
    "electionAlg",
    "initLimit",
    "localSessions",
    "maxClientCnxns",
    "maxSessionTimeout",
    "metricsProvider.",
    "minSessionTimeout",
    "observerMasterPort",
    "oraclePath",
    "peerType",
    "portUnification",
    "quorum.auth.",
    "quorumListenOnAllIPs",
    "reconfigEnabled",
    "secureClientPort",
    "sslQuorum",
    "standaloneEnabled",
    "syncEnabled",
    "syncLimit",
    "tickTime",
];

/// Prefixes of system properties that, unlike all others, do not start with `zookeeper.`.
const UNPREFIXED_KEYS: [&str; 4] = ["java.security.", "jute.maxbuffer", "readonlymode.enabled", "znode.container."];

/// Returns the supported settings found in `flags`. If a key is repeated, the last value wins.
pub(super) fn settings(flags: &str) -> Vec<PropertyEntry> {
    let mut settings: Vec<PropertyEntry> = Vec::new();
    for word in flags.split_whitespace() {
        let Some((name, value)) = word.strip_prefix("-D").and_then(|property| property.split_once('=')) else {
            continue;
        };
        let key = match name.strip_prefix("zookeeper.") {
            Some(key @ "jute.maxbuffer.extrasize") => key,
            Some(key) if !has_prefix(&UNPREFIXED_KEYS, key) && !has_prefix(FILE_ONLY_KEYS, key) => key,
            None if has_prefix(&UNPREFIXED_KEYS, name) => name,
            // ZooKeeper falls back to this older name.
            None if name == "fsync.warningthresholdms" && !flags.contains("-Dzookeeper.fsync.warningthresholdms=") => {
                name
            }
            _ => continue,
        };
        if keys::is_supported(key) {
            settings.retain(|earlier| earlier.key != key);
            let (key, value) = (key.to_owned(), value.to_owned());
            settings.push(PropertyEntry { key, value, line: NO_LINE, before_hash: None });
        }
    }
    settings
}

/// Returns whether ZooKeeper reads `key` only as a JVM flag. ZooKeeper turns an unknown key in `zoo.cfg` into the
/// system property `zookeeper.KEY`, so the file cannot set a property that lacks this prefix.
pub(super) fn is_flag_only(key: &str) -> bool {
    has_prefix(&UNPREFIXED_KEYS, key) && key != "jute.maxbuffer.extrasize"
}

fn has_prefix(names: &[&str], key: &str) -> bool {
    names.iter().any(|name| key.starts_with(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(flags: &str) -> Vec<String> {
        settings(flags).into_iter().map(|setting| [setting.key, setting.value].join("=")).collect()
    }

    #[test]
    fn extracts_settings_from_system_properties() {
        let flags = "-Xmx1g -Dzookeeper.superUser=ann -Djute.maxbuffer=4194304 -Dzookeeper.jute.maxbuffer=1 \
            -Dzookeeper.tickTime=9 -Dsnapcount=7 -Dzookeeper.snapCount=8 -Dzookeeper.snapCount=9 \
            -Dzookeeper.log.dir=/l -Dfile.encoding=UTF-8 -Dx";
        assert_eq!(read(flags), ["superUser=ann", "jute.maxbuffer=4194304", "snapCount=9"]);
    }

    /// Regression test: `-Dzookeeper.multiAddress.enabled` was ignored, although ZooKeeper reads it.
    #[test]
    fn multi_address_is_read_from_a_system_property() {
        assert_eq!(read("-Dzookeeper.multiAddress.enabled=true"), ["multiAddress.enabled=true"]);
    }

    /// Regression test: three flags that ZooKeeper ignores took effect after a migration. They let members connect
    /// without TLS, and made the creation of ephemeral znodes fail.
    #[test]
    fn flags_that_zookeeper_ignores_have_no_effect() {
        let flags = "-Dzookeeper.portUnification=true -Dzookeeper.localSessionsEnabled=true \
            -Dzookeeper.localSessionsUpgradingEnabled=true -Dzookeeper.client.portUnification=true";
        assert_eq!(read(flags), ["client.portUnification=true"]);
    }

    /// Regression test: `-Dfsync.warningthresholdms` was ignored. ZooKeeper reads it unless the prefixed name is set.
    #[test]
    fn fsync_threshold_is_read_without_the_prefix() {
        let values = |flags| settings(flags).into_iter().map(|setting| setting.value).collect::<Vec<_>>();
        assert_eq!(values("-Dfsync.warningthresholdms=5"), ["5"]);
        assert_eq!(values("-Dzookeeper.fsync.warningthresholdms=7 -Dfsync.warningthresholdms=5"), ["7"]);
    }
}
