//! Immutable snapshots of a mirrored subtree.

use std::fmt;
use std::sync::Arc;

use menagerie_core::client;
use menagerie_core::wire::{Stat, path};
use rpds::RedBlackTreeMapSync;

use crate::common::codec::CodecError;
use crate::common::error::Error;

/// A cached znode with its decoded value.
///
/// ```
/// # use menagerie_core::{client::Version, wire::CreateMode};
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # client.create("/limit", "10", CreateMode::Persistent).await?;
/// # let cache = menagerie_recipes::Cache::<u32>::at("/limit").on(&client).await?;
/// # cache.ready().await?;
/// let limit = cache.get("/limit").ok_or("no limit")?;
/// let incremented = (limit.value + 1).to_string();
/// let version = Version::Is(limit.stat.version);
/// client.set_data(&limit.path, incremented.clone(), version).await?; // fails if the cached version is stale
/// let retry = client.set_data(&limit.path, incremented, version).await;
/// assert!(retry.is_err_and(|error| error.is_bad_version()));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CachedNode<T> {
    /// The path of the znode.
    pub path: Arc<str>,
    /// The decoded data.
    pub value: T,
    /// The `Stat` at the time the data was read. The fields for children and the ACL may be stale, because only data
    /// changes trigger a reread.
    pub stat: Stat,
}

/// An immutable, cheaply cloneable view of the cached znodes.
///
/// The znodes were read at about the same time, but not atomically. Znodes that could not be read or decoded are left
/// out of [`iter`](CacheSnapshot::iter) and listed by [`unreadable`](CacheSnapshot::unreadable).
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_core::wire::CreateMode;
/// use menagerie_recipes::Cache;
/// client.create("/limits", "0", CreateMode::Persistent).await?;
/// client.create("/limits/users", "100", CreateMode::Persistent).await?;
/// let limits = Cache::<u32>::at("/limits").on(&client).await?;
/// limits.ready().await?;
/// let snapshot = limits.snapshot();
/// let values: Vec<_> = snapshot.children("/limits").map(|node| (&*node.path, node.value)).collect();
/// assert_eq!(values, [("/limits/users", 100)]);
/// # Ok(()) });
/// ```
pub struct CacheSnapshot<T> {
    pub(super) entries: CacheEntries<T>,
    /// The number of readable entries.
    readable: usize,
}

/// The cached znodes by path. The map shares its structure between clones, so a snapshot is cheap, and a change copies
/// only the map nodes above the changed entry.
pub(super) type CacheEntries<T> = RedBlackTreeMapSync<Arc<str>, CacheEntry<T>>;

/// The cached state of one znode. An unchanged znode keeps the same [`Arc`] across snapshots.
pub(super) enum CacheEntry<T> {
    Readable(Arc<CachedNode<T>>),
    Unreadable(Arc<UnreadableCachedNode>),
}

/// A znode that exists but could not be read or decoded.
#[derive(Debug)]
pub(super) struct UnreadableCachedNode {
    pub(super) error: Error,
    /// The znode's `Stat`, or `None` if the server denied the read.
    stat: Option<Stat>,
}

impl<T> CacheSnapshot<T> {
    /// Returns the znode at `path`, or `None` if it is not cached or its data could not be read or decoded.
    pub fn get(&self, path: &str) -> Option<&Arc<CachedNode<T>>> {
        self.entries.get(path).and_then(CacheEntry::readable)
    }

    /// Iterates over all readable znodes in path order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<CachedNode<T>>> {
        self.entries.values().filter_map(CacheEntry::readable)
    }

    /// Iterates over the cached, readable children of `parent` in name order.
    ///
    /// Deeper descendants are skipped with one lookup per child.
    pub fn children<'a>(&'a self, parent: &'a str) -> impl Iterator<Item = &'a Arc<CachedNode<T>>> {
        let seek = move |first: &str| self.entries.range::<Arc<str>, _>(Arc::<str>::from(first)..);
        let prefix = path::join(parent, "");
        let mut remaining = seek(&prefix);
        std::iter::from_fn(move || {
            loop {
                let (path, entry) = remaining.next()?;
                if let Some((child, _)) = path.strip_prefix(&prefix)?.split_once('/') {
                    // `0` is the character after `/`. Seeking at the child itself would skip siblings such as `a-b`,
                    // which sort between `a` and `a/`.
                    remaining = seek(&format!("{prefix}{child}0"));
                } else if &**path != parent {
                    return Some(entry);
                }
            }
        })
        .filter_map(CacheEntry::readable)
    }

    /// Returns the number of readable znodes.
    pub fn len(&self) -> usize {
        self.readable
    }

    /// Returns `true` if there are no readable znodes.
    pub fn is_empty(&self) -> bool {
        self.readable == 0
    }

    /// Iterates over the znodes that exist but are unreadable, with the error for each.
    ///
    /// The error is [`Error::Payload`] if the codec cannot decode the data, and [`Error::Client`] if the server denies
    /// the read.
    pub fn unreadable(&self) -> impl Iterator<Item = (&str, &Error)> {
        self.entries.iter().filter_map(|(path, entry)| match entry {
            CacheEntry::Readable(_) => None,
            CacheEntry::Unreadable(unreadable) => Some((&**path, &unreadable.error)),
        })
    }

    pub(super) fn insert(&mut self, path: Arc<str>, entry: CacheEntry<T>) {
        self.readable -= usize::from(self.get(&path).is_some());
        self.readable += usize::from(entry.readable().is_some());
        self.entries.insert_mut(path, entry);
    }

    pub(super) fn remove(&mut self, path: &str) {
        self.readable -= usize::from(self.get(path).is_some());
        self.entries.remove_mut(path);
    }
}

impl<T> CacheEntry<T> {
    /// Creates an entry from a successful read and the result of decoding its data.
    pub(super) fn read(path: &Arc<str>, stat: Stat, value: Result<T, CodecError>) -> Self {
        match value {
            Ok(value) => CacheEntry::Readable(Arc::new(CachedNode { path: Arc::clone(path), value, stat })),
            Err(source) => {
                let error = Error::Payload { path: path.to_string(), source };
                CacheEntry::Unreadable(Arc::new(UnreadableCachedNode { error, stat: Some(stat) }))
            }
        }
    }

    /// Creates an entry for a znode that the server refused to read.
    pub(super) fn refused(error: client::Error) -> Self {
        CacheEntry::Unreadable(Arc::new(UnreadableCachedNode { error: error.into(), stat: None }))
    }

    pub(super) fn readable(&self) -> Option<&Arc<CachedNode<T>>> {
        match self {
            CacheEntry::Readable(node) => Some(node),
            CacheEntry::Unreadable(_) => None,
        }
    }

    pub(super) fn stat(&self) -> Option<&Stat> {
        match self {
            CacheEntry::Readable(node) => Some(&node.stat),
            CacheEntry::Unreadable(unreadable) => unreadable.stat.as_ref(),
        }
    }

    /// Returns `true` if `stat` describes the same znode with the same data. Compares zxids, because a recreated znode
    /// can have the same version as its predecessor, and the mtime, because a rebuilt ensemble can repeat zxids.
    pub(super) fn matches_stat(&self, stat: &Stat) -> bool {
        self.stat().is_some_and(|known| (known.czxid, known.mzxid, known.mtime) == (stat.czxid, stat.mzxid, stat.mtime))
    }

    /// Returns `true` if both entries come from the same read.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (CacheEntry::Readable(one), CacheEntry::Readable(other)) => Arc::ptr_eq(one, other),
            (CacheEntry::Unreadable(one), CacheEntry::Unreadable(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }
}

/// Iterates over all descendants of `parent`.
pub(super) fn descendants<'a, T>(
    entries: &'a CacheEntries<T>,
    parent: &'a str,
) -> impl Iterator<Item = (&'a Arc<str>, &'a CacheEntry<T>)> {
    let prefix = path::join(parent, "");
    let first: Arc<str> = prefix.as_str().into();
    entries
        .range::<Arc<str>, _>(first..)
        .take_while(move |(path, _)| path.starts_with(&prefix))
        .filter(move |(path, _)| &***path != parent)
}

impl<T> Default for CacheSnapshot<T> {
    fn default() -> Self {
        CacheSnapshot { entries: CacheEntries::new_sync(), readable: 0 }
    }
}

impl<T> Clone for CacheSnapshot<T> {
    fn clone(&self) -> Self {
        CacheSnapshot { entries: self.entries.clone(), readable: self.readable }
    }
}

impl<T> Clone for CacheEntry<T> {
    fn clone(&self) -> Self {
        match self {
            CacheEntry::Readable(node) => CacheEntry::Readable(Arc::clone(node)),
            CacheEntry::Unreadable(unreadable) => CacheEntry::Unreadable(Arc::clone(unreadable)),
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for CacheSnapshot<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter().map(|node| (&node.path, &node.value))).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn children_match_a_full_scan_for_every_subset_of_a_tree() {
        // `/a-b` and `/a.b` sort between `/a` and its descendants, and `/a0` is the first path after them.
        let paths = ["/", "/a", "/a-b", "/a-b/c", "/a.b", "/a/b", "/a/b/c", "/a/b0", "/a0", "/a0/é", "/é"];
        for subset in 0..1_u32 << paths.len() {
            let mut snapshot = CacheSnapshot::default();
            for (_, path) in paths.into_iter().enumerate().filter(|(index, _)| (subset >> index) & 1 == 1) {
                let path: Arc<str> = path.into();
                snapshot.insert(Arc::clone(&path), CacheEntry::read(&path, Stat::default(), Ok(())));
            }
            for parent in paths {
                let expected: Vec<_> =
                    snapshot.iter().filter(|node| &*node.path != "/" && path::parent(&node.path) == parent).collect();
                assert_eq!(snapshot.children(parent).collect::<Vec<_>>(), expected, "{parent} in {snapshot:?}");
            }
        }
    }
}
