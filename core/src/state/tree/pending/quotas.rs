//! The limits and usage of quotas once all proposals are applied, which makes hard limits exact.
//!
//! This module mirrors the accounting that `tree::quota` does when a transaction is applied.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::{PendingTreeOverlay, PendingTreeOverlayWriter};
use crate::state::tree::quota::nearest_subject;
use crate::state::tree::{DataTree, QuotaLimitsAndUsage};
use crate::wire::Zxid;
use crate::wire::quota::{self, ParseQuotaError, Quota, QuotaNodeKind};

/// The limits and usage that quotas will have once the pending proposals are applied. The leader checks new writes
/// against these values.
///
/// It holds only the quotas that a pending proposal changes. A *subject* is the path that a quota applies to.
#[derive(Debug, Default)]
pub(super) struct PendingQuotaZnodeStates {
    /// Each subject's state after each pending change, oldest first. No queue is empty.
    states: BTreeMap<Arc<str>, VecDeque<ParsedQuotaZnodes>>,
    /// One element per pending change in `states`, in zxid order: its zxid, and the path that the quota applies to.
    by_zxid: VecDeque<(Zxid, Arc<str>)>,
    /// The number of quota states that the write being validated has appended to `states` and `by_zxid`. `roll_back`
    /// removes them if the write fails.
    new_states: usize,
    /// See [`PendingTreeOverlay::recounted_znodes`].
    recounted_znodes: u64,
}

/// The parsed contents of a quota's two znodes.
#[derive(Debug, Clone)]
struct ParsedQuotaZnodes {
    /// `None` if the limits znode does not exist.
    limits: Option<Arc<Result<Quota, ParseQuotaError>>>,
    stats: QuotaStatsZnodeState,
}

#[derive(Debug, Clone, Copy)]
enum QuotaStatsZnodeState {
    Missing,
    /// A client has overwritten the stats znode with data that cannot be parsed.
    Invalid,
    Used {
        znodes: i64,
        bytes: i64,
    },
}

impl QuotaStatsZnodeState {
    fn parse(data: Option<&[u8]>) -> Self {
        Quota::from_data(data).map_or(Self::Invalid, |used| Self::Used { znodes: used.count(), bytes: used.bytes() })
    }
}

impl PendingQuotaZnodeStates {
    pub(super) fn begin(&mut self) {
        (self.new_states, self.recounted_znodes) = (0, 0);
    }

    pub(super) fn roll_back(&mut self) {
        for _ in 0..std::mem::take(&mut self.new_states) {
            if let Some((_, subject)) = self.by_zxid.pop_back() {
                self.drop_state(&subject, VecDeque::pop_back);
            }
        }
    }

    pub(super) fn applied(&mut self, zxid: Zxid) {
        while let Some((_, subject)) = self.by_zxid.pop_front_if(|(of, _)| *of <= zxid) {
            self.drop_state(&subject, VecDeque::pop_front);
        }
    }

    fn drop_state(
        &mut self,
        subject: &str,
        pop: impl FnOnce(&mut VecDeque<ParsedQuotaZnodes>) -> Option<ParsedQuotaZnodes>,
    ) {
        let Some(states) = self.states.get_mut(subject) else { return };
        pop(states);
        if states.is_empty() {
            self.states.remove(subject);
        }
    }

    fn push(&mut self, zxid: Zxid, subject: &str, state: ParsedQuotaZnodes) {
        let subject: Arc<str> = subject.into();
        self.states.entry(Arc::clone(&subject)).or_default().push_back(state);
        self.by_zxid.push_back((zxid, subject));
        self.new_states += 1;
    }

    fn newest(&self, subject: &str) -> Option<&ParsedQuotaZnodes> {
        self.states.get(subject)?.back()
    }

    fn state(&self, tree: &DataTree, subject: &str) -> ParsedQuotaZnodes {
        self.newest(subject).cloned().unwrap_or_else(|| {
            let limits = tree.node(&QuotaNodeKind::Limits.path(subject));
            let stats = tree.node(&QuotaNodeKind::Stats.path(subject));
            ParsedQuotaZnodes {
                limits: limits.map(|node| Arc::new(Quota::from_data(node.data()))),
                stats: stats.map_or(QuotaStatsZnodeState::Missing, |node| QuotaStatsZnodeState::parse(node.data())),
            }
        })
    }

    /// Returns `path` or its nearest ancestor that will have a quota.
    fn nearest<'a>(&self, tree: &DataTree, path: &'a str) -> Option<&'a str> {
        if self.states.is_empty() {
            return tree.quotas.nearest(path);
        }
        nearest_subject(path, |at| {
            self.newest(at).map_or_else(|| tree.quotas.contains(at), |state| state.limits.is_some())
        })
    }
}

impl PendingTreeOverlay {
    /// Returns the total size, in znodes, of the subtrees that were counted for quotas since
    /// [`PendingTreeOverlay::begin`]. A rollback does not reset it.
    pub fn recounted_znodes(&self) -> u64 {
        self.quotas.recounted_znodes
    }

    /// Returns the number of znodes that pending proposals create, change or delete.
    pub fn changed_znodes(&self) -> usize {
        self.entries.len()
    }

    /// Returns the value of [`DataTree::quota`] once all proposals are applied.
    ///
    /// # Errors
    /// [`ParseQuotaError`] if the limits znode cannot be parsed.
    pub fn quota(&self, tree: &DataTree, path: &str) -> Result<Option<QuotaLimitsAndUsage>, ParseQuotaError> {
        let Some(subject) = self.quotas.nearest(tree, path) else { return Ok(None) };
        let state = self.quotas.state(tree, subject);
        let Some(limits) = state.limits.map(Arc::unwrap_or_clone).transpose()? else { return Ok(None) };
        let used = match state.stats {
            QuotaStatsZnodeState::Used { znodes, bytes } => Some(Quota::used(znodes, bytes)),
            QuotaStatsZnodeState::Missing | QuotaStatsZnodeState::Invalid => None,
        };
        Ok(Some(QuotaLimitsAndUsage { path: subject.to_owned(), limits, used }))
    }
}

/// The `count_*` methods must be called after the overlay has been changed.
impl PendingTreeOverlayWriter<'_> {
    pub(super) fn count_created(&mut self, path: &str, data: Option<&[u8]>) {
        if let Some((subject, kind)) = quota::subject(path) {
            let mut state = self.pending.quotas.state(self.tree, subject);
            match kind {
                QuotaNodeKind::Limits => state.limits = Some(Arc::new(Quota::from_data(data))),
                QuotaNodeKind::Stats => state.stats = self.recount(subject),
            }
            self.pending.quotas.push(self.zxid, subject, state);
        }
        self.add_usage(path, 1, data.map_or(0, <[u8]>::len) as i64);
    }

    /// Updates the pending quotas after the data of `path` is set to `data`. `before` is the previous length of the
    /// data, in bytes.
    pub(super) fn count_data_change(&mut self, path: &str, before: usize, data: Option<&[u8]>) {
        if let Some((subject, kind)) = quota::subject(path) {
            let mut state = self.pending.quotas.state(self.tree, subject);
            match kind {
                QuotaNodeKind::Limits => state.limits = Some(Arc::new(Quota::from_data(data))),
                QuotaNodeKind::Stats => state.stats = QuotaStatsZnodeState::parse(data),
            }
            self.pending.quotas.push(self.zxid, subject, state);
        }
        let after = data.map_or(0, <[u8]>::len);
        if before != after {
            self.add_usage(path, 0, after as i64 - before as i64);
        }
    }

    pub(super) fn count_deleted(&mut self, path: &str, bytes: usize) {
        if let Some((subject, kind)) = quota::subject(path) {
            let mut state = self.pending.quotas.state(self.tree, subject);
            match kind {
                QuotaNodeKind::Limits => state.limits = None,
                QuotaNodeKind::Stats => state.stats = QuotaStatsZnodeState::Missing,
            }
            self.pending.quotas.push(self.zxid, subject, state);
        }
        self.add_usage(path, -1, -(bytes as i64));
    }

    fn add_usage(&mut self, path: &str, more_znodes: i64, more_bytes: i64) {
        let Some(subject) = self.pending.quotas.nearest(self.tree, path) else { return };
        let mut state = self.pending.quotas.state(self.tree, subject);
        state.stats = match state.stats {
            QuotaStatsZnodeState::Missing => return,
            QuotaStatsZnodeState::Invalid => self.recount(subject),
            QuotaStatsZnodeState::Used { znodes, bytes } => QuotaStatsZnodeState::Used {
                znodes: znodes.saturating_add(more_znodes),
                bytes: bytes.saturating_add(more_bytes),
            },
        };
        self.pending.quotas.push(self.zxid, subject, state);
    }

    /// Returns the usage that the subtree at `subject` will have. Visits the subtree and its overlay entries.
    fn recount(&mut self, subject: &str) -> QuotaStatsZnodeState {
        let (mut znodes, mut bytes) = self.tree.subtree_usage(subject);
        let applied_znodes = znodes;
        self.pending.last_recount = self.zxid;
        let entries = &self.pending.entries;
        let build_index = || entries.iter().map(|(key, entry)| (String::from(&*entry.path), key)).collect();
        let by_path = self.pending.by_path.get_or_insert_with(build_index);
        // `0` is the character after `/`.
        let descendants = by_path.range(format!("{subject}/")..format!("{subject}0")).map(|(_, key)| key);
        let mut visited_entries = 0;
        for entry in descendants.chain(by_path.get(subject)).filter_map(|key| entries.get(*key)) {
            visited_entries += 1;
            if let Some(applied) = self.tree.arena.find(&entry.path).and_then(|slot| self.tree.arena.get(slot)) {
                znodes -= 1;
                bytes -= applied.data_length().unwrap_or(0) as i64;
            }
            if let Some(node) = &entry.node {
                znodes += 1;
                bytes += node.state.data_length as i64;
            }
        }
        self.pending.quotas.recounted_znodes += znodes.max(applied_znodes).max(visited_entries) as u64;
        QuotaStatsZnodeState::Used { znodes, bytes }
    }
}
