//! Selects the znodes that a mirror includes.

use std::fmt;
use std::sync::Arc;

/// A predicate on paths. Returning `false` excludes the znode and its whole subtree.
pub(crate) type CachePathFilterFn = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// The set of mirrored znodes: a root, a maximum depth and an optional filter.
#[derive(Clone)]
pub(crate) struct CacheMirrorScope {
    root: Arc<str>,
    max_depth: usize,
    filter: Option<CachePathFilterFn>,
    has_root: bool,
    /// See [`CacheMirrorScope::retrying_refused_root`].
    pub(super) retries_refused_root: bool,
}

impl CacheMirrorScope {
    pub(crate) fn new(root: &str, max_depth: usize, filter: Option<CachePathFilterFn>) -> Self {
        CacheMirrorScope { root: root.into(), max_depth, filter, has_root: true, retries_refused_root: false }
    }

    /// Excludes the root znode from snapshots, but keeps its descendants.
    pub(crate) fn without_root(self) -> Self {
        CacheMirrorScope { has_root: false, ..self }
    }

    /// Makes a reload that cannot read the root keep the previous snapshot and retry, instead of publishing an empty
    /// one. No watch event would report that the root is readable again.
    #[cfg_attr(not(feature = "json"), expect(dead_code, reason = "only service discovery uses it"))]
    pub(crate) fn retrying_refused_root(self) -> Self {
        CacheMirrorScope { retries_refused_root: true, ..self }
    }

    pub(super) fn root(&self) -> &Arc<str> {
        &self.root
    }

    pub(super) fn is_one_node(&self) -> bool {
        self.max_depth == 0
    }

    /// Returns `true` if a znode in the scope belongs in snapshots. Only the root can be excluded.
    pub(super) fn is_visible(&self, path: &str) -> bool {
        self.has_root || path != &*self.root
    }

    /// Returns `true` if the children of `path` are within the depth limit. The filter is not applied.
    pub(super) fn includes_children_of(&self, path: &str) -> bool {
        self.depth(path).is_some_and(|depth| depth < self.max_depth)
    }

    /// Returns `true` if `path` passes the filter. The caller has already checked its ancestors.
    pub(super) fn accepts(&self, path: &str) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter(path))
    }

    /// Returns `true` if `path` is in the scope: it is within the depth limit, and the filter accepts it and all its
    /// ancestors below the root.
    pub(super) fn covers(&self, path: &str) -> bool {
        let Some(depth) = self.depth(path) else { return false };
        if depth == 0 {
            return true;
        }
        if depth > self.max_depth {
            return false;
        }
        // Each slash after the root marks the end of an ancestor's path.
        let start = self.root_prefix_len();
        let slashes = path.char_indices().filter(|(at, character)| *character == '/' && *at > start).map(|(at, _)| at);
        slashes.chain([path.len()]).all(|end| self.accepts(&path[..end]))
    }

    /// Returns the depth of `path` below the root, or `None` if it is outside the subtree.
    fn depth(&self, path: &str) -> Option<usize> {
        if path == &*self.root {
            return Some(0);
        }
        let below = path.get(self.root_prefix_len()..)?;
        let is_below = path.starts_with(&*self.root) && below.starts_with('/');
        is_below.then(|| below.bytes().filter(|byte| *byte == b'/').count())
    }

    /// Returns the offset of the slash that follows the root in a descendant's path.
    fn root_prefix_len(&self) -> usize {
        if &*self.root == "/" { 0 } else { self.root.len() }
    }
}

impl fmt::Debug for CacheMirrorScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CacheMirrorScope { root, max_depth, filter, has_root, .. } = self;
        f.debug_struct("CacheMirrorScope")
            .field("root", root)
            .field("max_depth", max_depth)
            .field("filtered", &filter.is_some())
            .field("has_root", has_root)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scope_is_limited_by_root_and_depth() {
        let all = CacheMirrorScope::new("/a", usize::MAX, None);
        for (path, expected) in
            [("/a", true), ("/a/b", true), ("/a/b/c", true), ("/ab", false), ("/", false), ("/b/a", false)]
        {
            assert_eq!(all.covers(path), expected, "{path}");
        }
        let children = CacheMirrorScope::new("/a", 1, None);
        assert!(children.covers("/a/b") && !children.covers("/a/b/c") && !children.covers("/a/b/c/d"));
        assert!(children.includes_children_of("/a") && !children.includes_children_of("/a/b"));
        let whole = CacheMirrorScope::new("/", 2, None);
        assert!(whole.covers("/") && whole.covers("/a") && whole.covers("/a/b") && !whole.covers("/a/b/c"));
    }

    #[test]
    fn filter_excludes_the_whole_subtree() {
        let filter: CachePathFilterFn = Arc::new(|path| !path.ends_with("/tmp"));
        for root in ["/", "/tmp"] {
            let scope = CacheMirrorScope::new(root, usize::MAX, Some(Arc::clone(&filter)));
            let below = |name: &str| menagerie_core::wire::path::join(root, name);
            assert!(scope.covers(root), "the filter does not apply to the root");
            assert!(scope.covers(&below("x")) && scope.covers(&below("tmpx")) && scope.covers(&below("x/y")));
            assert!(!scope.covers(&below("tmp")) && !scope.covers(&below("tmp/x")) && !scope.covers(&below("x/tmp/y")));
        }
    }

    /// Regression test: a cache of `/` applied its filter to the root, and so ignored the root's changes.
    #[test]
    fn filter_is_not_applied_to_a_root_of_slash() {
        let filter: CachePathFilterFn = Arc::new(|path| path.starts_with("/app"));
        let scope = CacheMirrorScope::new("/", usize::MAX, Some(filter));
        assert!(scope.covers("/") && scope.covers("/app") && !scope.covers("/other"));
    }
}
