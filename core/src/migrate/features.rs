//! Keys of `zoo.cfg` whose features an ensemble would lose, or whose members could not talk to each other, if this software
//! took the place of Apache's.

use super::weight::Weight;
use super::weight::Weight::{Blocks, Warns};

/// A key in use, and what follows from it.
struct Feature {
    /// The key; a name that ends in `*` stands for all that begin with it.
    key: &'static str,
    /// Whether this value uses it.
    uses: fn(&str) -> bool,
    weight: Weight,
    what: &'static str,
    remedy: &'static str,
}

const fn on(value: &str) -> bool {
    value.eq_ignore_ascii_case("true")
}

const fn given(value: &str) -> bool {
    !value.is_empty()
}

/// A Java class of somebody's own.
fn of_another(provider: &str) -> bool {
    !provider.starts_with("org.apache.zookeeper.server.auth.")
}

fn positive(value: &str) -> bool {
    value.parse::<i64>().is_ok_and(|number| number > 0)
}

#[rustfmt::skip]
const FEATURES: &[Feature] = &[
    Feature { key: "authProvider.*", uses: of_another, weight: Blocks,
        what: "clients prove who they are in a way that Menagerie does not know (it knows digest, ip, sasl and x509)",
        remedy: "give the znodes that are guarded so access lists of another scheme, and the clients such credentials" },
    Feature { key: "observerMasterPort", uses: positive, weight: Blocks,
        what: "observers may follow a follower, which a follower of Menagerie does not offer",
        remedy: "take observerMasterPort out, so that observers connect to the leader" },
    Feature { key: "localSessionsEnabled", uses: on, weight: Warns,
        what: "sessions are local to a member until they make an ephemeral znode; Menagerie makes all sessions global",
        remedy: "nothing; each connection of a client costs a write" },
    Feature { key: "metricsProvider.className", uses: given, weight: Warns,
        what: "metrics are exported; Menagerie serves those for Prometheus, without jvm_*, and loads no other provider",
        remedy: "let alerts on the heap ask process_resident_memory_bytes" },
    Feature { key: "admin.enableServer", uses: on, weight: Warns,
        what: "commands are served over HTTP, which Menagerie does on 127.0.0.1 alone unless an address is given",
        remedy: "set admin.serverAddress if other machines call them" },
];

/// What the keys of one file mean for the members: how grave, which key, what it is, and what to do.
pub(super) fn in_the_way(
    keys: &[(String, String)],
) -> impl Iterator<Item = (Weight, String, &'static str, &'static str)> {
    keys.iter().filter_map(|(key, value)| {
        let feature = FEATURES.iter().find(|feature| names(feature.key, key) && (feature.uses)(value))?;
        Some((feature.weight, format!("{key}={value}"), feature.what, feature.remedy))
    })
}

/// Whether a key is among those that are looked at here, so that it is not reported twice.
pub(super) fn is_known(key: &str) -> bool {
    FEATURES.iter().any(|feature| names(feature.key, key))
}

fn names(pattern: &str, key: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == key, |start| key.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_in_use_stands_in_the_way() {
        let key = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let keys = [
            key("observerMasterPort", "0"),
            key("observerMasterPort", "2191"),
            key("localSessionsEnabled", "TRUE"),
            key("sslQuorum", "true"),
            key("secureClientPort", "2281"),
            key("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"),
            key("authProvider.2", "org.example.Badges"),
            key("tickTime", "2000"),
        ];
        let found: Vec<_> = in_the_way(&keys).map(|(weight, key, ..)| (weight, key)).collect();
        assert_eq!(found.len(), 3, "{found:?}");
        assert_eq!(found.first(), Some(&(Blocks, "observerMasterPort=2191".to_owned())));
        assert!(is_known("authProvider.sasl") && !is_known("tickTime"));
    }
}
