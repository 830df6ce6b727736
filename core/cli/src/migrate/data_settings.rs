//! Finds settings that the data shows to be in use, but that `zoo.cfg` lacks. ZooKeeper probably has them as JVM flags,
//! which may be lost when the member is replaced. For a rollback, finds data that ZooKeeper would treat differently.

use menagerie_core::replica::session_identity::RECORDS_PATH;
use menagerie_core::server::ServerConfig;
use menagerie_core::server::config::PurgeInterval;
use menagerie_core::state::tree::DataTree;
use menagerie_core::storage::{RealDisk, RecoveredData, has_autopurge_marker};
use menagerie_core::wire::path;
use menagerie_core::wire::quota::{Quota, QuotaNodeKind};

use super::finding::MigrationFinding;

/// Returns a warning for each setting that `tree` needs and `config` lacks.
pub(super) fn find(id: i64, config: &ServerConfig, tree: &DataTree) -> Vec<MigrationFinding> {
    let mut found = Vec::new();
    let mut warn = |description: String, flag: &str, setting: &str| {
        let remedy = format!("if ZooKeeper runs with -D{flag}, set {setting} in zoo.cfg");
        found.push(MigrationFinding::warning(Some(id), description, remedy));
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
    if let Some((bytes, path)) = znodes(tree).max()
        && bytes > config.jute_maxbuffer
    {
        let description =
            format!("{path} holds {bytes} bytes, but this zoo.cfg limits requests to {} bytes", config.jute_maxbuffer);
        warn(description, "jute.maxbuffer", "jute.maxbuffer to the same value");
    }
    // ZooKeeper's `DigestCalculator` hashes paths in the JVM's default charset, and Menagerie always uses UTF-8.
    if let Some((_, path)) = znodes(tree).find(|(_, path)| !path.is_ascii()) {
        let description = format!("the path {path} is not ASCII, so the digests match only if ZooKeeper uses UTF-8");
        let remedy = "on Java 17 or older, first restart all ZooKeeper members with -Dfile.encoding=UTF-8";
        found.push(MigrationFinding::warning(Some(id), description, remedy));
    }
    found
}

/// Returns a warning for each part of a member's data that ZooKeeper would treat differently from Menagerie.
pub(super) fn find_for_rollback(id: i64, config: &ServerConfig, data: &RecoveredData) -> Vec<MigrationFinding> {
    let mut found = Vec::new();
    let mut warn = |description: &str, remedy| found.push(MigrationFinding::warning(Some(id), description, remedy));
    if matches!(config.autopurge_purge_interval, PurgeInterval::Default)
        && has_autopurge_marker(&RealDisk, &config.data_dir).unwrap_or(false)
    {
        let description = "Menagerie purges old snapshots and logs here by default, but ZooKeeper would not";
        warn(description, "set autopurge.purgeInterval=1 in zoo.cfg, or the disk will fill");
    }
    // This is not a blocker, because the version of ZooKeeper that will start is unknown.
    if !config.digest_enabled
        && let Some(snapshot) = data.report.snapshot.as_ref().filter(|snapshot| snapshot.digest.is_some())
    {
        let file = snapshot.path.display();
        warn(
            &format!("{file} has a digest, so ZooKeeper 3.9 would reject it with digest.enabled=false"),
            "remove that setting, or restart Menagerie with it and run `takesnapshot` on this member",
        );
    }
    if data.tree.node(RECORDS_PATH).is_some() {
        warn(
            &format!("ZooKeeper lists {RECORDS_PATH}, which only a super user can read, so `ls -R /` would fail"),
            "remove it with `deleteall`, as a super user, once the last Menagerie member is gone",
        );
    }
    found
}

fn has_hard_limit(tree: &DataTree, path: &str) -> bool {
    let limits = tree.node(&QuotaNodeKind::Limits.path(path)).and_then(|node| Quota::from_data(node.data()).ok());
    limits.is_some_and(|limits| limits.count_hard_limit() >= 0 || limits.bytes_hard_limit() >= 0)
}

/// Returns the data size in bytes and the path of each znode.
fn znodes(tree: &DataTree) -> impl Iterator<Item = (usize, String)> {
    let mut paths = vec!["/".to_owned()];
    std::iter::from_fn(move || {
        let path = paths.pop()?;
        let node = tree.node(&path)?;
        paths.extend(node.children().map(|name| path::join(&path, name)));
        Some((node.data().map_or(0, <[u8]>::len), path))
    })
}

#[cfg(test)]
mod tests {
    use menagerie_core::wire::txn::{CreateTxn, Txn, TxnHeader};
    use menagerie_core::wire::{Acl, Zxid};

    use super::*;

    /// Regression test: ZooKeeper hashes paths in the JVM's default charset, so a replaced member seemed to have
    /// diverged, and no message named the cause.
    #[test]
    fn path_that_is_not_ascii_is_reported() {
        let (path, acl) = ("/caf\u{e9}".to_owned(), Acl::open());
        let txn = Txn::Create(false, CreateTxn { path, data: None, acl, ephemeral: false, parent_cversion: 1 });
        let mut tree = DataTree::new();
        assert_eq!(find(1, &ServerConfig::default(), &tree), []);
        let header = TxnHeader { zxid: Zxid(1), kind: txn.kind().code(), ..TxnHeader::default() };
        tree.apply(&header, &txn, &mut Vec::new());
        let found = find(1, &ServerConfig::default(), &tree);
        assert!(found.iter().any(|finding| finding.remedy.contains("file.encoding")));
    }
}
