//! A walk over the whole tree that finds recipes, quotas and the largest subtrees. All visitors share it, so it knows no ACL: pages filter it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use super::params::LONGEST_PATH;
use crate::inspect::recipes::{Child, Framework, Recipe, by_contents, by_names};
use crate::server::Context;
use crate::tree::{DataTree, NodeKind, NodeRef, SnapshotCursor, Walk};
use crate::wire::path;
use crate::wire::quota::{self, QuotaNode};

/// Znodes that are visited while writers wait.
const PORTION: usize = 256;
/// A survey is used for a second, and for so many times as long as it took: walking costs at most 5 % of a core.
const REST: u64 = 19;
/// Recipes, and quotas, that are kept.
pub(super) const MOST_FOUND: usize = 10_000;
/// Subtrees that are kept in each ranking.
const RANKED: usize = 500;
/// Children by which a znode is judged, and how much of the data of one, in bytes.
const SAMPLE: usize = 16;
const SAMPLE_DATA: usize = 4096;

/// The last survey, and the monotonic millisecond until which it is used.
#[derive(Default)]
pub(super) struct Surveys(Mutex<(Arc<Survey>, u64)>);

#[derive(Default)]
pub(super) struct Survey {
    /// When it began, in milliseconds since 1970.
    pub(super) at_ms: i64,
    /// With the number of znodes in each.
    pub(super) recipes: BTreeMap<String, (Recipe, u64)>,
    pub(super) quotas: BTreeSet<String>,
    pub(super) by_znodes: Ranking,
    pub(super) by_bytes: Ranking,
    pub(super) by_children: Ranking,
}

/// The largest values with their paths, ascending.
#[derive(Default)]
pub(super) struct Ranking(pub(super) BTreeSet<(u64, String)>);

impl Surveys {
    /// A recent survey. Blocks while one is made.
    pub(super) fn recent(&self, context: &Context) -> Arc<Survey> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let began_ms = context.clock.monotonic_ms();
        if began_ms >= last.1 {
            let survey = std::iter::repeat_with(|| walk(context)).flatten().next().unwrap_or_default();
            let now_ms = context.clock.monotonic_ms();
            *last = (Arc::new(survey), now_ms + (REST * (now_ms - began_ms)).max(1000));
        }
        Arc::clone(&last.0)
    }
}

/// `None` when a leader's snapshot took the tree's place meanwhile.
fn walk(context: &Context) -> Option<Survey> {
    let mut walker = Walker::default();
    walker.survey.at_ms = context.clock.now().wall_ms;
    let mut cursor = SnapshotCursor::new(&context.shared.tree());
    while !context.stop.is_cancelled() {
        let tree = context.shared.tree();
        let walked = cursor.next_batch(&tree, PORTION, |visited| {
            walker.enter(&tree, visited.path, visited.node);
            true
        });
        match walked {
            Walk::More => {}
            Walk::Done => break,
            Walk::TreeReplaced => return None,
        }
    }
    walker.leave(0);
    Some(walker.survey)
}

#[derive(Default)]
struct Walker {
    survey: Survey,
    /// The last znode's path; empty for the root.
    path: String,
    /// That znode, and all above it.
    open: Vec<Subtree>,
}

struct Subtree {
    path_length: usize,
    znodes: u64,
    bytes: u64,
    recipe: Option<Recipe>,
}

impl Walker {
    fn enter(&mut self, tree: &DataTree, path: &str, node: NodeRef<'_>) {
        self.leave(path.rfind('/').map_or(0, |slash| slash + 1));
        path.clone_into(&mut self.path);
        let mut recipe = None;
        if path.len() <= LONGEST_PATH {
            self.survey.by_children.offer(node.child_count() as u64, path);
            recipe = glance(tree, if path.is_empty() { "/" } else { path }, node);
            if let Some((subject, QuotaNode::Limits)) = quota::subject(path)
                && self.survey.quotas.len() < MOST_FOUND
            {
                self.survey.quotas.insert(subject.to_owned());
            }
        }
        // The directories of a recipe are no recipes of their own.
        if let (Some(found), Some(parent)) = (recipe, self.open.last_mut()) {
            match (parent.recipe, found, path::name(path)) {
                (Some(Recipe::Semaphore | Recipe::LockingQueue), ..) | (Some(Recipe::MasterWorker), _, "workers") => {
                    recipe = None;
                }
                (_, Recipe::Queue(Framework::Menagerie), _) => parent.recipe = recipe.take(),
                (_, Recipe::Queue(_), name) if name.ends_with("-locks") => recipe = None,
                _ => {}
            }
        }
        let bytes = (path.len() + node.data().map_or(0, <[u8]>::len)) as u64;
        self.open.push(Subtree { path_length: path.len(), znodes: 1, bytes, recipe });
    }

    /// Finishes the subtrees whose paths are at least so long.
    fn leave(&mut self, path_length: usize) {
        while let Some(done) = self.open.pop_if(|subtree| subtree.path_length >= path_length) {
            let path = &self.path[..done.path_length];
            if let Some(recipe) = done.recipe.filter(|_| self.survey.recipes.len() < MOST_FOUND) {
                self.survey.recipes.insert(shown(path), (recipe, done.znodes));
            }
            if let Some(parent) = self.open.last_mut() {
                parent.znodes += done.znodes;
                parent.bytes += done.bytes;
                self.survey.by_znodes.offer(done.znodes - 1, path);
                self.survey.by_bytes.offer(done.bytes, path);
            }
        }
    }
}

impl Ranking {
    fn offer(&mut self, value: u64, path: &str) {
        let least = self.0.first().filter(|_| self.0.len() == RANKED).map_or(0, |(least, _)| *least);
        if value > least && path.len() <= LONGEST_PATH {
            self.0.insert((value, shown(path)));
            if self.0.len() > RANKED {
                self.0.pop_first();
            }
        }
    }
}

fn shown(path: &str) -> String {
    if path.is_empty() { "/" } else { path }.to_owned()
}

/// What a znode seems to be by its first few children.
pub(super) fn glance(tree: &DataTree, path: &str, node: NodeRef<'_>) -> Option<Recipe> {
    let first = node.children().next()?;
    by_names(node.children().take(SAMPLE)).or_else(|| {
        let ephemeral =
            |name| tree.node(&path::join(path, name)).filter(|child| matches!(child.kind(), NodeKind::Ephemeral(_)));
        let data = ephemeral(first)?.data().filter(|data| data.len() <= SAMPLE_DATA).unwrap_or_default();
        let are_all = node.children().take(SAMPLE).all(|name| ephemeral(name).is_some());
        by_contents(&[], &[Child { name: first, is_ephemeral: are_all, data }])
    })
}
