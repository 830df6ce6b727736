//! Tracks which subtrees have a quota, and their current usage. Limits are enforced earlier, when a write is validated.
//!
//! A path has a quota while its `zookeeper_limits` znode exists. Usage is stored in the sibling `zookeeper_stats`
//! znode, whose data is overwritten whenever the usage changes. A change counts only towards the nearest quota. The
//! update of the stats znode is not a transaction, leaves its versions and zxids unchanged, and triggers no watch.

use std::collections::BTreeSet;

use super::DataTree;
use super::effect::NodeHandleWithPath;
use crate::wire::quota::{self, ParseQuotaError, Quota, QuotaNodeKind};

/// The set of paths that have a quota. The root is stored as the empty path.
#[derive(Debug, Default)]
pub(super) struct PathsWithQuota(BTreeSet<Box<str>>);

impl PathsWithQuota {
    /// Returns `path` or its nearest ancestor that has a quota. As in ZooKeeper, a quota on the root has no effect.
    pub(super) fn nearest<'a>(&self, path: &'a str) -> Option<&'a str> {
        if self.0.is_empty() { None } else { nearest_subject(path, |at| self.contains(at)) }
    }

    pub(super) fn contains(&self, path: &str) -> bool {
        self.0.contains(path)
    }
}

/// Returns `path` or its nearest ancestor, other than the root, for which `has_quota` is true.
pub(super) fn nearest_subject(path: &str, has_quota: impl Fn(&str) -> bool) -> Option<&str> {
    let mut at = path;
    while !at.is_empty() {
        if has_quota(at) {
            return Some(at);
        }
        at = at.rfind('/').map_or("", |slash| &at[..slash]);
    }
    None
}

/// A quota's limits and current usage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaLimitsAndUsage {
    /// The root of the subtree that the quota applies to.
    pub path: String,
    /// The configured limits.
    pub limits: Quota,
    /// The current usage, or `None` if the stats znode is missing or cannot be parsed. In that case the quota is not
    /// enforced.
    pub used: Option<Quota>,
}

impl DataTree {
    /// Returns the quota that applies to `path`: the one on `path` itself or on its nearest ancestor. The znode need
    /// not exist.
    ///
    /// # Errors
    /// [`ParseQuotaError`] if the limits znode cannot be parsed.
    pub fn quota(&self, path: &str) -> Result<Option<QuotaLimitsAndUsage>, ParseQuotaError> {
        let Some(subject) = self.quotas.nearest(path) else {
            return Ok(None);
        };
        let data = |kind: QuotaNodeKind| self.node(&kind.path(subject)).map(|node| Quota::from_data(node.data()));
        let Some(limits) = data(QuotaNodeKind::Limits).transpose()? else {
            return Ok(None);
        };
        let used = data(QuotaNodeKind::Stats).and_then(Result::ok);
        Ok(Some(QuotaLimitsAndUsage { path: subject.to_owned(), limits, used }))
    }

    /// Returns the paths that have a quota, in ascending order. The root is the empty path.
    pub fn quota_paths(&self) -> impl Iterator<Item = &str> {
        self.quotas.0.iter().map(|path| &**path)
    }

    pub(super) fn count_created(&mut self, path: &str, bytes: usize) {
        match quota::subject(path) {
            Some((subject, QuotaNodeKind::Limits)) => {
                self.quotas.0.insert(subject.into());
            }
            Some((subject, QuotaNodeKind::Stats)) => self.recount(subject),
            None => {}
        }
        self.add_usage(path, 1, bytes as i64);
    }

    pub(super) fn count_data_change(&mut self, path: &str, before: usize, after: usize) {
        if before != after {
            self.add_usage(path, 0, after as i64 - before as i64);
        }
    }

    pub(super) fn count_deleted(&mut self, path: &str, bytes: usize) {
        if let Some((subject, QuotaNodeKind::Limits)) = quota::subject(path) {
            self.quotas.0.remove(subject);
        }
        self.add_usage(path, -1, -(bytes as i64));
    }

    /// Recomputes the usage of every quota. This is needed after loading a fuzzy snapshot, in which the stats may not
    /// match the subtrees.
    pub(super) fn recount_quotas(&mut self) {
        let subjects: Vec<Box<str>> = self.quotas.0.iter().cloned().collect();
        for subject in subjects {
            self.recount(&subject);
        }
    }

    /// Adds `znodes` and `bytes` to the usage of the quota that applies to `path`.
    fn add_usage(&mut self, path: &str, znodes: i64, bytes: i64) {
        let Some(subject) = self.quotas.nearest(path) else {
            return;
        };
        let path = QuotaNodeKind::Stats.path(subject);
        let Some(slot) = self.arena.find(&path) else {
            return;
        };
        let data = self.arena.get(slot).and_then(|node| self.arena.data(node));
        match Quota::from_data(data) {
            Ok(mut used) => {
                used.set_used(used.count().saturating_add(znodes), used.bytes().saturating_add(bytes));
                self.put_stats(NodeHandleWithPath { handle: slot, path: &path }, &used);
            }
            Err(error) => {
                tracing::warn!(path = subject, %error, "cannot parse quota stats; recomputing usage");
                self.recount(subject);
            }
        }
    }

    /// Recomputes the usage of the subtree at `subject` and stores it in the stats znode, if that znode exists.
    fn recount(&mut self, subject: &str) {
        let path = QuotaNodeKind::Stats.path(subject);
        let Some(handle) = self.arena.find(&path) else {
            return;
        };
        let (znodes, bytes) = self.subtree_usage(subject);
        self.put_stats(NodeHandleWithPath { handle, path: &path }, &Quota::used(znodes, bytes));
    }

    /// Returns the number of znodes and of data bytes in the subtree at `subject`.
    pub(super) fn subtree_usage(&self, subject: &str) -> (i64, i64) {
        let (mut znodes, mut bytes) = (0, 0);
        let mut stack: Vec<u32> = self.arena.find(subject).into_iter().collect();
        while let Some(node) = stack.pop().and_then(|slot| self.arena.get(slot)) {
            znodes += 1;
            bytes += node.data_length().unwrap_or(0) as i64;
            stack.extend_from_slice(node.children());
        }
        (znodes, bytes)
    }

    fn put_stats(&mut self, at: NodeHandleWithPath<'_, u32>, used: &Quota) {
        self.set_data_without_quota(at, Some(used.to_string().as_bytes()), |_| {});
    }
}

#[cfg(test)]
mod tests;
