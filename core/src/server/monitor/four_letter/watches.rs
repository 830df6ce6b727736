//! The `wchs`, `wchp` and `wchc` commands, which list watches. As in ZooKeeper, they show data watches, including
//! persistent and recursive ones, but no child watches.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::atomic::Ordering;

use crate::server::ServerContext;

pub(super) fn wchs(context: &ServerContext) -> String {
    let (connections, paths, total) = summary(context);
    format!("{connections} connections watching {paths} paths\nTotal watches:{total}\n")
}

/// Returns the number of watching connections, watched paths and data watches.
pub(crate) fn summary(context: &ServerContext) -> (usize, usize, usize) {
    let table = context.shared.watches();
    let (mut paths, mut total, mut watchers) = (0, 0, BTreeSet::new());
    for (_, of_path) in table.data_watches() {
        paths += 1;
        for watcher in of_path {
            total += 1;
            watchers.insert(watcher);
        }
    }
    (watchers.len(), paths, total)
}

pub(super) fn wchp(context: &ServerContext) -> String {
    let mut text = String::new();
    for (path, watchers) in context.shared.watches().data_watches() {
        let _ = writeln!(text, "{path}");
        for session in watchers.filter_map(|watcher| session_of(context, watcher)) {
            let _ = writeln!(text, "\t0x{session:x}");
        }
    }
    text + "\n"
}

pub(crate) fn by_session(context: &ServerContext) -> BTreeMap<i64, Vec<String>> {
    let mut by_session: BTreeMap<i64, Vec<String>> = BTreeMap::new();
    for (path, watchers) in context.shared.watches().data_watches() {
        for session in watchers.filter_map(|watcher| session_of(context, watcher)) {
            by_session.entry(session).or_default().push(path.to_owned());
        }
    }
    by_session
}

pub(super) fn wchc(context: &ServerContext) -> String {
    let mut text = String::new();
    for (session, paths) in by_session(context) {
        let _ = writeln!(text, "0x{session:x}");
        for path in paths {
            let _ = writeln!(text, "\t{path}");
        }
    }
    text + "\n"
}

fn session_of(context: &ServerContext, watcher: u64) -> Option<i64> {
    context.registry.get(watcher).map(|handle| handle.session.load(Ordering::Relaxed))
}
