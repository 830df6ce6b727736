//! The instances that a resolver can pick from, updated one changed instance at a time.

use std::sync::Arc;

use tokio::time::Instant;

use super::ServiceInstance;
use super::down::DownInstanceTracker;
use crate::watch::mirror::{CachedNode, SubtreeCacheMirror};

/// The instances that are enabled, pass the resolver's filters and are not down.
pub(super) struct EligibleServiceInstances<T> {
    /// The paths of the instances' znodes, sorted.
    pub(super) paths: Vec<Arc<str>>,
    /// The instances, in the order of `paths`.
    pub(super) instances: Vec<Arc<ServiceInstance<T>>>,
    /// The position in the change log of the `SubtreeCacheMirror` (the local cache of the service's znodes) up to which
    /// `paths` and `instances` are current.
    position: u64,
}

impl<T: Send + Sync + 'static> EligibleServiceInstances<T> {
    pub(super) fn new() -> Self {
        EligibleServiceInstances { paths: Vec::new(), instances: Vec::new(), position: 0 }
    }

    /// Reexamines the instances that have changed, gone down or recovered since the last call.
    pub(super) fn update(
        &mut self,
        mirror: &SubtreeCacheMirror<Arc<ServiceInstance<T>>>,
        down: &DownInstanceTracker,
        passes_filters: impl Fn(&ServiceInstance<T>) -> bool,
    ) {
        let now = Instant::now();
        let is_usable = |node: &&Arc<CachedNode<Arc<ServiceInstance<T>>>>| {
            node.value.enabled && !down.is_down(&node.path, now) && passes_filters(&node.value)
        };
        let down_changes = down.take_changes(now);
        let (snapshot, changed) = mirror.changes_since(&mut self.position);
        let Some(changed) = changed else {
            let usable = snapshot.iter().filter(is_usable);
            (self.paths, self.instances) = usable.map(|node| (Arc::clone(&node.path), Arc::clone(&node.value))).unzip();
            return;
        };
        for path in changed.into_iter().chain(down_changes) {
            match (self.paths.binary_search(&path), snapshot.get(&path).filter(is_usable)) {
                (Ok(index), Some(node)) => self.instances[index] = Arc::clone(&node.value),
                (Ok(index), None) => drop((self.paths.remove(index), self.instances.remove(index))),
                (Err(index), Some(node)) => {
                    self.paths.insert(index, path);
                    self.instances.insert(index, Arc::clone(&node.value));
                }
                (Err(_), None) => {}
            }
        }
    }
}
