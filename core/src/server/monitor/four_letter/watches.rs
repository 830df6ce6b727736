//! The `wchs`, `wchp` and `wchc` commands, which list watches. As in ZooKeeper, they show data watches, including
//! persistent and recursive ones, but no child watches.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::atomic::Ordering;

use crate::server::ServerContext;
use crate::state::watch::WatchTable;

pub(super) async fn wchs(context: &ServerContext) -> String {
    let (connections, paths, total) = summary(context).await;
    format!("{connections} connections watching {paths} paths\nTotal watches:{total}\n")
}

/// Returns the number of watching connections, watched paths and data watches. Unlocks the table and yields after each
/// shard, so that writes continue.
pub(crate) async fn summary(context: &ServerContext) -> (usize, usize, usize) {
    let (mut paths, mut total, mut watchers) = (0, 0, BTreeSet::new());
    for shard in 0..WatchTable::SHARDS {
        let mut of_shard = Vec::new();
        for (_, of_path) in context.shared.watches().data_watches(shard) {
            paths += 1;
            of_shard.extend(of_path);
        }
        // Deduplicate outside the lock, so that a writer on another thread has time to acquire the lock.
        total += of_shard.len();
        watchers.extend(of_shard);
        tokio::task::yield_now().await;
    }
    (watchers.len(), paths, total)
}

pub(super) async fn wchp(context: &ServerContext) -> String {
    let mut text = String::new();
    for_each_path(context, |path, sessions| {
        let _ = writeln!(text, "{path}");
        for session in sessions {
            let _ = writeln!(text, "\t0x{session:x}");
        }
    })
    .await;
    text + "\n"
}

pub(super) async fn wchc(context: &ServerContext) -> String {
    let mut by_session: BTreeMap<i64, String> = BTreeMap::new();
    for_each_path(context, |path, sessions| {
        for session in sessions {
            let lines = by_session.entry(session).or_insert_with(|| format!("0x{session:x}\n"));
            let _ = writeln!(lines, "\t{path}");
        }
    })
    .await;
    by_session.into_values().collect::<String>() + "\n"
}

/// Calls `visit` with each watched path and the sessions that watch it. Unlocks the table and yields after each shard,
/// so that writes continue. A watch that is set or fires meanwhile may or may not be visited.
pub(crate) async fn for_each_path(context: &ServerContext, mut visit: impl FnMut(&str, Vec<i64>)) {
    for shard in 0..WatchTable::SHARDS {
        let paths: Vec<(String, Vec<_>)> = context
            .shared
            .watches()
            .data_watches(shard)
            .map(|(path, watchers)| (path.to_owned(), watchers.collect()))
            .collect();
        for (path, watchers) in paths {
            visit(&path, watchers.into_iter().filter_map(|watcher| session_of(context, watcher)).collect());
        }
        tokio::task::yield_now().await;
    }
}

fn session_of(context: &ServerContext, watcher: u64) -> Option<i64> {
    context.registry.get(watcher).map(|handle| handle.session.load(Ordering::Relaxed))
}
