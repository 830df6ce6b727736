//! Detects `zoo.cfg` keys that enable ZooKeeper features which Menagerie lacks or implements differently.

use super::finding::MigrationFindingSeverity::{self, Blocker, Warning};

/// A ZooKeeper feature that affects a migration, and the key that enables it.
struct UnsupportedZooKeeperFeature {
    /// The `zoo.cfg` key. A trailing `*` matches any suffix.
    key: &'static str,
    /// Returns whether a value of the key enables the feature.
    is_enabled: fn(&str) -> bool,
    severity: MigrationFindingSeverity,
    description: &'static str,
    remedy: &'static str,
}

const fn is_true(value: &str) -> bool {
    value.eq_ignore_ascii_case("true")
}

const fn is_set(value: &str) -> bool {
    !value.is_empty()
}

/// Returns whether `provider` is a Java class that is not one of ZooKeeper's built-in authentication providers.
fn is_custom_provider(provider: &str) -> bool {
    !provider.starts_with("org.apache.zookeeper.server.auth.")
}

#[rustfmt::skip]
const FEATURES: &[UnsupportedZooKeeperFeature] = &[
    UnsupportedZooKeeperFeature { key: "authProvider.*", is_enabled: is_custom_provider, severity: Blocker,
        description: "Menagerie does not support custom authentication providers (only digest, ip, sasl and x509)",
        remedy: "change the affected ACLs to a supported scheme, and give the clients matching credentials" },
    UnsupportedZooKeeperFeature { key: "localSessionsEnabled", is_enabled: is_true, severity: Warning,
        description: "local sessions end when their member is replaced or a leader is elected, as in any rolling restart",
        remedy: "keep the setting on every member, and check that clients open a new session after an expiry" },
    UnsupportedZooKeeperFeature { key: "metricsProvider.className", is_enabled: is_set, severity: Warning,
        description: "Menagerie exports Prometheus metrics without jvm_*, and loads no other metrics provider",
        remedy: "change heap alerts to use process_resident_memory_bytes" },
    UnsupportedZooKeeperFeature { key: "admin.enableServer", is_enabled: is_true, severity: Warning,
        description: "Menagerie serves the HTTP admin commands only on 127.0.0.1 by default",
        remedy: "set admin.serverAddress if other machines call them" },
];

/// Returns `(severity, "key=value", description, remedy)` for each key that enables an incompatible feature.
pub(super) fn find_incompatible(
    keys: &[(String, String)],
) -> impl Iterator<Item = (MigrationFindingSeverity, String, &'static str, &'static str)> {
    keys.iter().filter_map(|(key, value)| {
        let feature = FEATURES.iter().find(|feature| key_matches(feature.key, key) && (feature.is_enabled)(value))?;
        Some((feature.severity, format!("{key}={value}"), feature.description, feature.remedy))
    })
}

/// Returns whether `key` is one of the keys checked here, so that callers can avoid reporting it twice.
pub(super) fn is_known(key: &str) -> bool {
    FEATURES.iter().any(|feature| key_matches(feature.key, key))
}

fn key_matches(pattern: &str, key: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == key, |start| key.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_enabled_features_are_reported() {
        let key = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let keys = [
            key("admin.enableServer", "false"),
            key("admin.enableServer", "true"),
            key("localSessionsEnabled", "TRUE"),
            key("sslQuorum", "true"),
            key("secureClientPort", "2281"),
            key("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"),
            key("authProvider.2", "org.example.Badges"),
            key("tickTime", "2000"),
        ];
        let found: Vec<_> = find_incompatible(&keys).map(|(severity, key, ..)| (severity, key)).collect();
        assert_eq!(found.len(), 3, "{found:?}");
        assert_eq!(found.first(), Some(&(Warning, "admin.enableServer=true".to_owned())));
        assert!(is_known("authProvider.sasl") && !is_known("tickTime"));
    }
}
