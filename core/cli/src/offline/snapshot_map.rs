//! Loads a whole snapshot into memory, for the tools that compare snapshots or compute subtree totals.

use std::collections::BTreeMap;
use std::sync::Arc;

use menagerie_core::state::tree::placeholder_acl;
use menagerie_core::storage::SnapshotFile;
use menagerie_core::storage::snapshot::{SnapshotItem, SnapshotReader};
use menagerie_core::wire::{Acl, StatPersisted, path};

use super::{OfflineToolContext, OfflineToolError};

/// The znodes and sessions of a snapshot, held in memory.
pub(super) struct ParsedSnapshotContents {
    /// All znodes by path, with the root as `/`. A parent sorts before its descendants.
    pub(super) nodes: BTreeMap<String, LoadedSnapshotZnode>,
    /// Session timeouts in milliseconds by id.
    pub(super) sessions: BTreeMap<i64, i32>,
}

/// The data, ACL and stat of a znode in a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LoadedSnapshotZnode {
    pub(super) data: Option<Box<[u8]>>,
    pub(super) acl: Arc<[Acl]>,
    pub(super) stat: StatPersisted,
}

/// Totals for the subtree rooted at one znode.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct SubtreeTotals {
    /// Bytes of data, including the subtree's root.
    pub(super) bytes: u64,
    /// Number of znodes, excluding the subtree's root.
    pub(super) descendants: u64,
}

impl ParsedSnapshotContents {
    /// Loads a snapshot file.
    pub(super) fn load(
        tool: &OfflineToolContext<'_>,
        file: &SnapshotFile,
        max_buffer: usize,
    ) -> Result<Self, OfflineToolError> {
        tool.start_progress(&file.path);
        let mut reader = SnapshotReader::open(tool.disk.as_ref(), file, max_buffer)?;
        let mut acls: BTreeMap<i64, Arc<[Acl]>> = BTreeMap::from([(-1, Acl::open().into())]);
        let mut map = ParsedSnapshotContents { nodes: BTreeMap::new(), sessions: BTreeMap::new() };
        while let Some(item) = reader.next_item()? {
            match item {
                SnapshotItem::Session { id, timeout_ms } => {
                    map.sessions.insert(id, timeout_ms);
                }
                SnapshotItem::Acl { key, acl } => {
                    acls.insert(key, acl.into());
                }
                SnapshotItem::Node { path, acl_key, stat } => {
                    let acl = acls.get(&acl_key).cloned().unwrap_or_else(|| placeholder_acl().into());
                    let path = if path.is_empty() { "/".to_owned() } else { path };
                    map.nodes.insert(path, LoadedSnapshotZnode { data: reader.data().map(Box::from), acl, stat });
                }
            }
        }
        tool.progress.finish_and_clear();
        Ok(map)
    }

    /// Returns the totals of every subtree, by the path of its root.
    pub(super) fn subtree_totals(&self) -> BTreeMap<&str, SubtreeTotals> {
        let mut sums: BTreeMap<&str, SubtreeTotals> = BTreeMap::new();
        // In reverse path order, descendants come before their ancestors, so each total is complete before it is added
        // to the parent.
        for (path, node) in self.nodes.iter().rev() {
            let sum = sums.entry(path).or_default();
            sum.bytes += node.data.as_ref().map_or(0, |data| data.len() as u64);
            let sum = *sum;
            if path != "/" {
                let parent = sums.entry(path::parent(path)).or_default();
                parent.bytes += sum.bytes;
                parent.descendants += sum.descendants + 1;
            }
        }
        sums
    }
}

/// Returns the depth of `path`. The root has depth 0.
pub(super) fn depth(path: &str) -> usize {
    if path == "/" { 0 } else { path.matches('/').count() }
}
