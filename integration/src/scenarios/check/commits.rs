//! Checks against the committed transactions and the final tree.

use std::collections::BTreeSet;

use menagerie_core::state::tree::DataTree;
use menagerie_core::wire::txn::{Txn, TxnRecord};

use super::RecipeHistory;
use crate::scenarios::failure::{ScenarioStepResult, ensure};
use crate::scenarios::history::RecipeHistoryEvent;

/// Path prefixes of ephemeral znodes that may last as long as their session: the witness znodes with which the
/// `OptimisticTxnRunner` recipe resolves a lost reply, and the znodes of the schema scenario.
pub const SESSION_SCOPED: [&str; 2] = ["/txn-witnesses/", "/schema-"];

/// Everything that a simulated ensemble has committed.
pub struct SimCommittedState<'a> {
    /// The transactions, in zxid order.
    pub log: &'a [TxnRecord],
    /// The tree after the last transaction.
    pub tree: &'a DataTree,
}

impl SimCommittedState<'_> {
    /// Calls `visit` with the tree after each transaction.
    pub fn replay(&self, mut visit: impl FnMut(&DataTree) -> ScenarioStepResult) -> ScenarioStepResult {
        let mut tree = DataTree::new();
        self.log.iter().try_for_each(|record| {
            tree.apply(&record.header, &record.txn, &mut Vec::new());
            visit(&tree)
        })
    }

    /// Returns every value written to `path` that `decode` accepts, in order.
    pub fn values(&self, path: &str, decode: impl Fn(&[u8]) -> Option<i64>) -> ScenarioStepResult<Vec<i64>> {
        let (mut values, mut last_write) = (Vec::new(), None);
        self.replay(|tree| {
            if let Some(node) = tree.node(path)
                && last_write.replace(node.stat().mzxid) != Some(node.stat().mzxid)
            {
                values.extend(node.data().and_then(&decode));
            }
            Ok(())
        })?;
        Ok(values)
    }

    /// Checks that `path` has no children in the final tree.
    pub fn check_childless(&self, path: &str) -> ScenarioStepResult {
        let left = children(self.tree, path);
        ensure!(left.is_empty(), "znodes remain below {path}: {left:?}");
        Ok(())
    }

    /// Checks that the final tree has only znodes that `patterns` allow, and containers, which the service removes on
    /// its own schedule. Skips `/zookeeper` and the paths in `SESSION_SCOPED`.
    pub fn check_no_leftovers(&self, patterns: &[String]) -> ScenarioStepResult {
        let containers: BTreeSet<String> = self.tree.containers().collect();
        let mut unvisited = vec!["/".to_owned()];
        while let Some(parent) = unvisited.pop() {
            let paths = children(self.tree, &parent).into_iter();
            let paths = paths.map(|name| menagerie_core::wire::path::join(&parent, &name));
            for path in paths.filter(|path| path != "/zookeeper" && !is_session_scoped(path)) {
                ensure!(containers.contains(&path) || may_remain(&path, patterns), "the znode {path} remains");
                unvisited.push(path);
            }
        }
        Ok(())
    }
}

/// Returns whether `path` starts with one of the [`SESSION_SCOPED`] prefixes.
pub fn is_session_scoped(path: &str) -> bool {
    SESSION_SCOPED.iter().any(|prefix| path.starts_with(prefix))
}

/// Returns whether `path` matches one of `patterns` or is an ancestor of one. A trailing `*` matches any suffix.
pub fn may_remain(path: &str, patterns: &[String]) -> bool {
    patterns.iter().any(|pattern| {
        let is_ancestor = pattern.strip_prefix(path).is_some_and(|rest| rest.starts_with('/'));
        path == pattern || is_ancestor || pattern.strip_suffix('*').is_some_and(|prefix| path.starts_with(prefix))
    })
}

/// Checks that each write on `subject` was committed once if it succeeded, never if it failed, and at most once if
/// its outcome is unknown. `committed` lists the ids of the committed writes.
pub fn check_exactly_once(history: &RecipeHistory, subject: &str, committed: &[i64]) -> ScenarioStepResult {
    let distinct: BTreeSet<i64> = committed.iter().copied().collect();
    ensure!(distinct.len() == committed.len(), "a write was committed twice: {committed:?}");
    for line in history.about(subject) {
        let is_consistent = match line.event {
            RecipeHistoryEvent::Done { id, .. } => distinct.contains(&id),
            RecipeHistoryEvent::Failed { id } => !distinct.contains(&id),
            _ => true,
        };
        ensure!(is_consistent, "`{line}` contradicts the committed writes {committed:?}");
    }
    Ok(())
}

/// Returns the names of the children of `path`, or none if the znode does not exist.
pub fn children(tree: &DataTree, path: &str) -> Vec<String> {
    tree.node(path).map_or_default(|node| node.children().map(str::to_owned).collect())
}

/// Returns the operations of a multi, or else `txn` itself.
pub fn operations(txn: &Txn) -> &[Txn] {
    if let Txn::Multi(txns) = txn { txns } else { std::slice::from_ref(txn) }
}

/// Decodes a decimal number.
pub fn decimal(data: &[u8]) -> Option<i64> {
    std::str::from_utf8(data).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenarios::check::tests::history_of;

    #[test]
    fn only_matching_paths_and_their_ancestors_may_remain() {
        let patterns = ["/app/counter".to_owned(), "/app/topic/*".to_owned()];
        for path in ["/app", "/app/counter", "/app/topic", "/app/topic/a/b"] {
            assert!(may_remain(path, &patterns), "{path}");
        }
        for path in ["/app/counter/_r_1", "/app/lock", "/app/topics", "/ap", "/locks"] {
            assert!(!may_remain(path, &patterns), "{path}");
        }
    }

    #[test]
    fn a_write_that_contradicts_its_reply_is_found() {
        let history = history_of("a n asked 1 0, a n done 1 0, a n asked 2 0, a n failed 2, a n asked 3 0");
        let passes = |committed: &[i64]| check_exactly_once(&history, "n", committed).is_ok();
        assert!(passes(&[1]) && passes(&[1, 3]));
        assert!(!passes(&[]) && !passes(&[1, 2]) && !passes(&[1, 3, 3]));
    }
}
