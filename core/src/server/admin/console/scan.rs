//! A scan of the whole tree that finds recipes, quotas and the largest subtrees. All users share the result, so the
//! scan ignores ACLs and each page must filter it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::params::MAX_PATH_BYTES;
use crate::inspect::recipes::{
    KAZOO_SEMAPHORE_SUFFIX, RecipeDetectionChildZnode, RecipeKind, WELL_KNOWN_CHILD_NAMES, detect_by_contents,
    detect_by_names, is_curator_lease, is_dead_letter, is_kazoo_lease, is_schedule_status, kazoo_semaphore_path,
    owning_queue,
};
use crate::nonpoison::Mutex;
use crate::server::ServerContext;
use crate::state::tree::{DataTree, NodeKind, NodeRef, SnapshotCursor, SnapshotTraversalStatus};
use crate::wire::path;
use crate::wire::quota::{self, QuotaNodeKind};

/// Znodes visited per acquisition of the tree lock, which blocks writers.
const BATCH_SIZE: usize = 256;
/// A scan is cached for this multiple of its duration, and for at least one second. Scanning therefore uses at most 5 %
/// of a core.
const CACHE_TIME_FACTOR: u64 = 19;
/// Maximum number of recipes, and of quotas, that a scan records.
pub(super) const MAX_RESULTS: usize = 10_000;
/// Maximum number of subtrees in each ranking.
const MAX_RANKED: usize = 500;
/// Number of children sampled to detect a recipe.
const SAMPLE_CHILDREN: usize = 16;
/// Maximum size of a child's data that is examined to detect a recipe, in bytes. Larger data is treated as empty.
const MAX_SAMPLE_BYTES: usize = 4096;

/// The latest scan and its monotonic expiry time in milliseconds.
#[derive(Default)]
pub(super) struct TreeScanCache(Mutex<(Arc<TreeScanResult>, u64)>);

#[derive(Default)]
pub(super) struct TreeScanResult {
    /// Start of the scan, in milliseconds since the Unix epoch.
    pub(super) at_ms: i64,
    /// Detected recipes by path, each with the number of znodes in the largest subtree in which it was detected.
    pub(super) recipes: BTreeMap<String, (RecipeKind, u64)>,
    pub(super) quotas: BTreeSet<String>,
    pub(super) by_znodes: ZnodeRanking,
    pub(super) by_bytes: ZnodeRanking,
    pub(super) by_children: ZnodeRanking,
}

/// The largest values with their paths, in ascending order.
#[derive(Default)]
pub(super) struct ZnodeRanking(pub(super) BTreeSet<(u64, String)>);

impl TreeScanCache {
    /// Returns the cached scan, or blocks to run a new one if it has expired.
    pub(super) fn recent(&self, context: &ServerContext) -> Arc<TreeScanResult> {
        let mut last = self.0.lock();
        let began_ms = context.clock.monotonic_ms();
        if began_ms >= last.1 {
            let scan = std::iter::repeat_with(|| walk(context)).flatten().next().unwrap_or_default();
            let now_ms = context.clock.monotonic_ms();
            *last = (Arc::new(scan), now_ms + (CACHE_TIME_FACTOR * (now_ms - began_ms)).max(1000));
        }
        Arc::clone(&last.0)
    }
}

/// Scans the tree. Returns `None` if a snapshot from the leader replaced the tree during the scan. The result is
/// incomplete if the server stops meanwhile.
fn walk(context: &ServerContext) -> Option<TreeScanResult> {
    let mut scanner = ConsoleTreeScanner::default();
    scanner.scan.at_ms = context.clock.now().wall_ms;
    let mut cursor = SnapshotCursor::new(&context.shared.tree());
    while !context.stop.is_cancelled() {
        let tree = context.shared.tree();
        let walked = cursor.next_batch(&tree, BATCH_SIZE, |visited| {
            scanner.enter(&tree, visited.path, visited.node);
            true
        });
        match walked {
            SnapshotTraversalStatus::More => {}
            SnapshotTraversalStatus::Done => break,
            SnapshotTraversalStatus::TreeReplaced => return None,
        }
    }
    scanner.leave(0);
    Some(scanner.scan)
}

#[derive(Default)]
struct ConsoleTreeScanner {
    scan: TreeScanResult,
    /// Path of the most recently visited znode; empty for the root.
    path: String,
    /// The unfinished subtrees: the most recently visited znode and its ancestors.
    open: Vec<SubtreeAccumulator>,
}

struct SubtreeAccumulator {
    path_length: usize,
    znodes: u64,
    bytes: u64,
    recipe: Option<RecipeKind>,
}

impl ConsoleTreeScanner {
    fn enter(&mut self, tree: &DataTree, path: &str, node: NodeRef<'_>) {
        self.leave(path.rfind('/').map_or(0, |slash| slash + 1));
        path.clone_into(&mut self.path);
        let mut recipe = None;
        if path.len() <= MAX_PATH_BYTES {
            self.scan.by_children.insert(node.child_count() as u64, path);
            let at = if path.is_empty() { "/" } else { path };
            match detect_recipe(tree, at, node) {
                Some((root, kind)) if root != at => self.scan.add_recipe(root, kind, 1 + node.child_count() as u64),
                found => recipe = found.map(|(_, kind)| kind),
            }
            if let Some((subject, QuotaNodeKind::Limits)) = quota::subject(path)
                && self.scan.quotas.len() < MAX_RESULTS
            {
                self.scan.quotas.insert(subject.to_owned());
            }
        }
        // A recipe's subdirectories are not reported as separate recipes.
        if let (Some(found), Some(parent)) = (recipe, self.open.last()) {
            match (parent.recipe, found, path::name(path)) {
                (Some(RecipeKind::Semaphore), _, "locks" | "leases")
                | (Some(RecipeKind::LockingQueue), _, "entries" | "taken")
                | (Some(RecipeKind::MasterWorker), _, "workers")
                | (Some(RecipeKind::Schedule), _, "runners") => {
                    recipe = None;
                }
                (_, RecipeKind::Queue(_), name) if name.ends_with("-locks") => recipe = None,
                _ => {}
            }
        }
        let bytes = (path.len() + node.data().map_or(0, <[u8]>::len)) as u64;
        self.open.push(SubtreeAccumulator { path_length: path.len(), znodes: 1, bytes, recipe });
    }

    /// Finishes the open subtrees whose paths are at least `path_length` bytes long.
    fn leave(&mut self, path_length: usize) {
        while let Some(done) = self.open.pop_if(|subtree| subtree.path_length >= path_length) {
            let path = &self.path[..done.path_length];
            if let Some(recipe) = done.recipe {
                self.scan.add_recipe(path, recipe, done.znodes);
            }
            if let Some(parent) = self.open.last_mut() {
                parent.znodes += done.znodes;
                parent.bytes += done.bytes;
                self.scan.by_znodes.insert(done.znodes - 1, path);
                self.scan.by_bytes.insert(done.bytes, path);
            }
        }
    }
}

impl TreeScanResult {
    /// Records a recipe. A queue is detected twice if it has both items and dead letters.
    fn add_recipe(&mut self, path: &str, recipe: RecipeKind, znodes: u64) {
        if self.recipes.len() < MAX_RESULTS {
            let known = self.recipes.entry(display_path(path)).or_insert((recipe, znodes));
            *known = (recipe, znodes.max(known.1));
        }
    }
}

impl ZnodeRanking {
    fn insert(&mut self, value: u64, path: &str) {
        let smallest = self.0.first().filter(|_| self.0.len() == MAX_RANKED).map_or(0, |(smallest, _)| *smallest);
        if value > smallest && path.len() <= MAX_PATH_BYTES {
            self.0.insert((value, display_path(path)));
            if self.0.len() > MAX_RANKED {
                self.0.pop_first();
            }
        }
    }
}

fn display_path(path: &str) -> String {
    if path.is_empty() { "/" } else { path }.to_owned()
}

/// Returns the path and kind of the recipe that a znode belongs to. The path differs from `path` only if the znode is a
/// queue's directory of items or dead letters.
pub(super) fn detect_recipe<'a>(tree: &DataTree, path: &'a str, node: NodeRef<'_>) -> Option<(&'a str, RecipeKind)> {
    match detect_by_children(tree, path, node)? {
        RecipeKind::Queue(library) => {
            let first = tree.node(&path::join(path, node.children().next()?))?;
            owning_queue(path, library, first.data().is_some_and(is_dead_letter))
        }
        recipe => Some((path, recipe)),
    }
}

/// Guesses the recipe at a znode from its first few children, and its children with well-known names.
fn detect_by_children(tree: &DataTree, path: &str, node: NodeRef<'_>) -> Option<RecipeKind> {
    let first = node.children().next()?;
    if node.data().is_some_and(is_schedule_status) && tree.node(&path::join(path, "runners")).is_some() {
        return Some(RecipeKind::Schedule);
    }
    let has_only_leases = |semaphore: NodeRef<'_>| semaphore.children().take(SAMPLE_CHILDREN).all(is_kazoo_lease);
    if kazoo_semaphore_path(path).and_then(|semaphore| tree.node(semaphore)).is_some_and(has_only_leases) {
        // The children of this znode are the waiters of a Kazoo semaphore, and are shown with that semaphore.
        return None;
    }
    if has_only_leases(node) && tree.node(&format!("{path}{KAZOO_SEMAPHORE_SUFFIX}")).is_some() {
        return Some(RecipeKind::KazooSemaphore);
    }
    let mut names: Vec<&str> = node.children().take(SAMPLE_CHILDREN).collect();
    if node.child_count() > SAMPLE_CHILDREN {
        names.extend(WELL_KNOWN_CHILD_NAMES.into_iter().filter(|name| tree.node(&path::join(path, name)).is_some()));
    }
    // Recognise a Curator semaphore by its `leases` child alone. Its other child, `locks`, is a container znode, which
    // the server deletes when no client is waiting.
    if names.contains(&"leases")
        && let Some(leases) = tree.node(&path::join(path, "leases"))
        && leases.children().take(SAMPLE_CHILDREN).any(is_curator_lease)
    {
        return Some(RecipeKind::Semaphore);
    }
    detect_by_names(names).or_else(|| {
        let ephemeral =
            |name| tree.node(&path::join(path, name)).filter(|child| matches!(child.kind(), NodeKind::Ephemeral(_)));
        // A service instance may be a persistent znode. Parse its data only if it starts as Curator's JSON does,
        // because the tree is locked here.
        let may_be_instance = |child: &NodeRef<'_>| child.data().is_some_and(|data| data.starts_with(br#"{"name""#));
        let child = ephemeral(first).or_else(|| tree.node(&path::join(path, first)).filter(may_be_instance))?;
        let data = child.data().filter(|data| data.len() <= MAX_SAMPLE_BYTES).unwrap_or_default();
        let all_ephemeral = node.children().take(SAMPLE_CHILDREN).all(|name| ephemeral(name).is_some());
        detect_by_contents(&[], &[RecipeDetectionChildZnode { name: first, is_ephemeral: all_ephemeral, data }])
    })
}
