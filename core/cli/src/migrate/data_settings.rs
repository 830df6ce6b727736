//! Finds settings that the data shows to be in use, but that `zoo.cfg` lacks. ZooKeeper probably has them as JVM flags,
//! which are lost when the member is replaced.

use menagerie_core::server::ServerConfig;
use menagerie_core::server::config::PurgeInterval;
use menagerie_core::state::tree::DataTree;
use menagerie_core::storage::{RealDisk, has_autopurge_marker};
use menagerie_core::wire::path;
use menagerie_core::wire::quota::{Quota, QuotaNodeKind};

use super::finding::{FindingSeverity, MigrationFinding};

/// Returns a warning for each setting that `tree` needs and `config` lacks.
pub(super) fn find(id: i64, config: &ServerConfig, tree: &DataTree) -> Vec<MigrationFinding> {
    let mut found = Vec::new();
    let mut warn = |description: String, flag: &str, setting: &str| {
        let remedy = format!("if ZooKeeper runs with -D{flag}, set {setting} in zoo.cfg");
        found.push(MigrationFinding { severity: FindingSeverity::Warning, member: Some(id), description, remedy });
    };
    if !config.extended_types_enabled
        && let Some(path) = tree.ttl_nodes().min()
    {
        let description = format!("{path} is a TTL znode, but this zoo.cfg does not let clients create any");
        warn(description, "zookeeper.extendedTypesEnabled=true", "extendedTypesEnabled=true");
    }
    if !config.enforce_quota
        && let Some(path) = tree.quota_paths().find(|path| has_hard_limit(tree, path))
    {
        let path = if path.is_empty() { "/" } else { path };
        let description = format!("{path} has a hard quota, but this zoo.cfg does not enforce quotas");
        warn(description, "zookeeper.enforceQuota=true", "enforceQuota=true");
    }
    let (bytes, path) = largest_znode(tree);
    if bytes > config.jute_maxbuffer {
        let description =
            format!("{path} holds {bytes} bytes, but this zoo.cfg limits requests to {} bytes", config.jute_maxbuffer);
        warn(description, "jute.maxbuffer", "jute.maxbuffer to the same value");
    }
    found
}

/// Returns a warning if the member purges old files only because that is Menagerie's default for its directory.
pub(super) fn find_for_rollback(id: i64, config: &ServerConfig) -> Option<MigrationFinding> {
    let purges_by_default = matches!(config.autopurge_purge_interval, PurgeInterval::Default)
        && has_autopurge_marker(&RealDisk, &config.data_dir).unwrap_or(false);
    purges_by_default.then(|| MigrationFinding {
        severity: FindingSeverity::Warning,
        member: Some(id),
        description: "Menagerie purges old snapshots and logs here by default, but ZooKeeper would not".to_owned(),
        remedy: "set autopurge.purgeInterval=1 in zoo.cfg, or the disk will fill".to_owned(),
    })
}

fn has_hard_limit(tree: &DataTree, path: &str) -> bool {
    let limits = tree.node(&QuotaNodeKind::Limits.path(path)).and_then(|node| Quota::from_data(node.data()).ok());
    limits.is_some_and(|limits| limits.count_hard_limit() >= 0 || limits.bytes_hard_limit() >= 0)
}

/// Returns the data size in bytes and the path of the largest znode.
fn largest_znode(tree: &DataTree) -> (usize, String) {
    let mut largest = (0, String::new());
    let mut paths = vec!["/".to_owned()];
    while let Some(path) = paths.pop() {
        let Some(node) = tree.node(&path) else { continue };
        paths.extend(node.children().map(|name| path::join(&path, name)));
        let bytes = node.data().map_or(0, <[u8]>::len);
        if bytes > largest.0 {
            largest = (bytes, path);
        }
    }
    largest
}
