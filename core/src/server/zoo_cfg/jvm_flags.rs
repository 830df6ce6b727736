//! Settings in the flags of a JVM, where the reference's operators have many: `JVMFLAGS="-Dzookeeper.superUser=ann"`. It never reads the
//! environment.

use super::keys;
use crate::properties::Property;

/// The line of what stands in no file.
pub(super) const NO_LINE: usize = 0;
/// What to call the place of such settings.
pub(super) const ORIGIN: &str = "JVMFLAGS";

/// Keys that the reference looks for in `zoo.cfg` alone.
const ONLY_IN_THE_FILE: [&str; 23] = [
    "autopurge.",
    "clientPort",
    "connectToLearnerMasterLimit",
    "dataDir",
    "dataLogDir",
    "dynamicConfigFile",
    "electionAlg",
    "initLimit",
    "maxClientCnxns",
    "maxSessionTimeout",
    "metricsProvider.",
    "minSessionTimeout",
    "multiAddress.",
    "peerType",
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

/// Properties that the JVM has under these very names; all others begin with `zookeeper.`.
const WITHOUT_PREFIX: [&str; 4] = ["java.security.", "jute.maxbuffer", "readonlymode.enabled", "znode.container."];

/// The settings among the flags that are acted on here. Of two with the same key the later one counts.
pub(super) fn settings(flags: &str) -> Vec<Property> {
    let mut settings: Vec<Property> = Vec::new();
    for word in flags.split_whitespace() {
        let Some((name, value)) = word.strip_prefix("-D").and_then(|property| property.split_once('=')) else {
            continue;
        };
        let key = match name.strip_prefix("zookeeper.") {
            Some(key) if !begins(&WITHOUT_PREFIX, key) && !begins(&ONLY_IN_THE_FILE, key) => key,
            None if begins(&WITHOUT_PREFIX, name) => name,
            _ => continue,
        };
        if keys::is_acted_on(key) {
            settings.retain(|earlier| earlier.key != key);
            settings.push(Property { key: key.to_owned(), value: value.to_owned(), line: NO_LINE, before_hash: None });
        }
    }
    settings
}

fn begins(names: &[&str], key: &str) -> bool {
    names.iter().any(|name| key.starts_with(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_of_the_jvm_hold_settings_under_their_names_there() {
        let flags = "-Xmx1g -Dzookeeper.superUser=ann -Djute.maxbuffer=4194304 -Dzookeeper.jute.maxbuffer=1 -Dzookeeper.tickTime=9 \
                     -Dsnapcount=7 -Dzookeeper.snapCount=8 -Dzookeeper.snapCount=9 -Dzookeeper.log.dir=/l -Dfile.encoding=UTF-8 -Dx";
        let read = settings(flags).into_iter().map(|setting| [setting.key, setting.value].join("="));
        assert_eq!(read.collect::<Vec<_>>(), ["superUser=ann", "jute.maxbuffer=4194304", "snapCount=9"]);
    }
}
