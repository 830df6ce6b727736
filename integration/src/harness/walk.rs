//! Reads a server's whole tree, so that it can be compared with another server's.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use menagerie_core::client::{Client, Error};
use menagerie_core::wire::{Acl, Stat, path};

use super::client::retry_while;
use super::server::ServerProcess;
use super::software::ServerSoftware;
use crate::TestResult;

/// The client-visible state of one znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedZnode {
    /// The znode's data.
    pub data: Bytes,
    /// The znode's complete `Stat`.
    pub stat: Stat,
    /// The znode's ACL.
    pub acl: Vec<Acl>,
}

/// Number of znodes whose reads are pipelined.
const BATCH_SIZE: usize = 64;

/// Reads every znode, including the root and the `/zookeeper` subtree. The tree must not change meanwhile: a concurrent
/// delete causes an error.
pub async fn read_tree(client: &Client) -> Result<BTreeMap<String, ObservedZnode>, Error> {
    let mut tree = BTreeMap::new();
    let mut unvisited = vec!["/".to_owned()];
    while !unvisited.is_empty() {
        let paths = unvisited.split_off(unvisited.len().saturating_sub(BATCH_SIZE));
        // The client sends each request when the method is called, so the whole batch needs only one round trip.
        let calls: Vec<_> = paths
            .into_iter()
            .map(|path| {
                let reads = (client.get_data(&path), client.get_acl(&path), client.get_children(&path));
                (path, reads)
            })
            .collect();
        for (path, (data, acl, children)) in calls {
            let (data, stat) = data.await?;
            let (acl, _) = acl.await?;
            unvisited.extend(children.await?.iter().map(|name| path::join(&path, name)));
            tree.insert(path, ObservedZnode { data, stat, acl });
        }
    }
    Ok(tree)
}

/// Returns a description of each path at which the trees differ.
pub fn differences(left: &BTreeMap<String, ObservedZnode>, right: &BTreeMap<String, ObservedZnode>) -> Vec<String> {
    let paths: BTreeSet<&String> = left.keys().chain(right.keys()).collect();
    let differing = paths.into_iter().filter(|path| left.get(*path) != right.get(*path));
    differing.map(|path| format!("{path}:\n  {:?}\n  {:?}", left.get(path), right.get(path))).collect()
}

/// Starts the stopped `server` as `software`. Fails unless it resumes `session` and serves the tree `expected`.
pub async fn restart_and_compare(
    server: &mut ServerProcess,
    software: &ServerSoftware,
    session: &Client,
    expected: &BTreeMap<String, ObservedZnode>,
) -> TestResult {
    let (id, name) = (session.session_id(), software.name());
    tokio::task::block_in_place(|| server.start_again_as(software.clone()))?;
    // The client may not have noticed the restart yet.
    let found = retry_while(Error::is_connection_loss, || read_tree(session)).await?;
    if let all @ [first, ..] = differences(expected, &found).as_slice() {
        return Err(format!("{name}: {} znodes differ\n{first}\n{}", all.len(), server.log_tail()).into());
    }
    if session.session_id() == id { Ok(()) } else { Err(format!("{name} did not resume the session").into()) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use menagerie_core::wire::{Acl, Stat};

    use super::{ObservedZnode, differences};

    #[test]
    fn differences_include_changed_and_missing_znodes() {
        let znode = ObservedZnode { data: Bytes::from_static(b"x"), stat: Stat::default(), acl: Acl::open() };
        let mut changed = znode.clone();
        changed.stat.cversion += 1;
        let left = BTreeMap::from([("/a".to_owned(), znode.clone()), ("/b".to_owned(), znode.clone())]);
        let right = BTreeMap::from([("/a".to_owned(), changed)]);
        assert_eq!(differences(&left, &left), [""; 0]);
        assert_eq!(differences(&left, &right).len(), 2);
    }
}
