//! An in-memory copy of a subtree that is kept up to date by a watch.
//!
//! ```
//! use menagerie_recipes::Cache;
//! # use menagerie_core::wire::CreateMode;
//! # menagerie_recipes::testing::doc_example(async |client| {
//! # client.create("/limits", "0", CreateMode::Persistent).await?;
//! # client.create("/limits/uploads", "10", CreateMode::Persistent).await?;
//! let limits = Cache::<u32>::at("/limits").await?;
//! limits.ready().await?;
//! assert_eq!(limits.get("/limits/uploads").ok_or("no limit")?.value, 10); // served from memory
//! # Ok(()) });
//! ```
//!
//! This is the equivalent of Curator's `CuratorCache` (formerly `NodeCache`, `PathChildrenCache` and `TreeCache`) and
//! of Kazoo's `TreeCache`.
//!
//! # Guarantees
//!
//! Every znode in a snapshot existed on the server in that state. Every change that is not overwritten by a later one
//! eventually appears in snapshots and events. Changes to the same znode appear in the order in which they were made.
//! Reads are served from memory.
//!
//! The cache compares znodes by czxid, mzxid and mtime. It therefore detects a znode that was deleted and recreated
//! during a disconnection, even if the version and data are the same as before.
//!
//! # Failure handling
//!
//! - While disconnected, the cache keeps serving its last contents and emits [`CacheEvent::Suspended`].
//! - Servers do not replay the events that a persistent watch missed, so the cache reloads the whole subtree after
//!   every reconnect and then emits [`CacheEvent::Resynced`].
//! - If the unprocessed watch events outnumber both 4,096 and the cached znodes, the cache also emits `Suspended` and
//!   reloads the subtree. A smaller backlog is not reported.
//! - If the session expires, the cache continues in a new session with the same settings. If the server's watch limit
//!   is reached at that moment, the cache stays suspended and retries, up to a second apart.
//! - If the root does not exist, the cache waits for it to be created.
//! - A payload that cannot be decoded yields an error in the event stream. Only that znode is left out of the cache.
//!
//! # Fencing
//!
//! None: a cache always lags behind the server. If a write depends on a cached value, make it conditional on
//! the version or use [`OptimisticTxnRunner`](crate::OptimisticTxnRunner).
//!
//! # Cost
//!
//! - One persistent watch, regardless of the number of znodes. The cache never writes.
//! - Memory for every cached znode and every unprocessed watch event.
//! - One read per change. After each reconnect, one read per znode and one listing per znode that has children.
//! - Time per change that is logarithmic in the number of znodes. Snapshots share their unchanged parts.
//!
//! # Limitations
//!
//! Znodes named `_r_<uuid>` are left out. They are the empty receipts that other recipes, such as
//! [`SharedValue`](crate::SharedValue), create briefly with each write.
//!
//! Servers before ZooKeeper 3.9 keep only one kind of watch per path and client. With such a server, do not set another
//! watch on the root through the same client.
//!
//! Servers send no watch events for an ACL change, or for a znode that the session cannot read. If a cached znode loses
//! its read permission, the cache keeps its last value, possibly until the next reconnect.
//!
//! # Test coverage
//!
//! Tested with dropped connections, network partitions and session expiry, and in simulation with seeded fault
//! injection.

mod builder;

use std::sync::Arc;

use crate::common::error::Error;
use crate::watch::mirror::SubtreeCacheMirror;

pub use crate::watch::mirror::{CacheEvent, CacheEventStream, CacheSnapshot, CachedNode};
pub use builder::CacheBuilder;

/// An in-memory copy of a subtree. See the [module documentation](self) for its guarantees.
///
/// The cache stops and removes its watch once it and all its [`CacheEventStream`] streams are dropped.
///
/// Uses the [ambient client](crate::ambient) unless [`on`](CacheBuilder::on) sets another one.
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # client.create("/limits", "0", CreateMode::Persistent).await?;
/// # client.create("/limits/users", "100", CreateMode::Persistent).await?;
/// use menagerie_recipes::Cache;
/// let limits = Cache::<u32>::at("/limits").on(&client).await?;
/// limits.ready().await?; // the cache may be empty until this returns
/// let limit = |name: &str| limits.get(&format!("/limits/{name}")).map_or(10, |node| node.value);
/// assert_eq!((limit("users"), limit("emails")), (100, 10));
/// # Ok(()) });
/// ```
#[derive(Debug)]
pub struct Cache<T> {
    mirror: SubtreeCacheMirror<T>,
}

#[cfg(feature = "json")]
impl<T: serde::Serialize + serde::de::DeserializeOwned> Cache<T> {
    /// Creates a builder for a cache of `path` and all its descendants, with JSON payloads.
    ///
    /// Set any options, then await it. For other encodings, use [`CacheBuilder::new`].
    pub fn at(path: impl Into<String>) -> CacheBuilder<T> {
        CacheBuilder::new(path, crate::common::codec::JsonCodec)
    }
}

impl<T: Send + Sync + 'static> Cache<T> {
    /// Waits until the first load of the whole subtree has completed. A load that a disconnect interrupts starts again.
    ///
    /// # Errors
    /// Returns [`Error::Client`] if the client was closed or the server rejects the watch, and `Error::Unsupported` if
    /// the server has no persistent watches (before ZooKeeper 3.6). Returns [`Error::Invalid`] if the filter panics,
    /// which stops the cache. A panic in the codec only makes that znode [unreadable](CacheSnapshot::unreadable).
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn ready(&self) -> Result<(), Error> {
        self.mirror.ready().await
    }

    /// Returns an immutable snapshot of the current contents.
    ///
    /// This is cheap and does not contact the server. The snapshot is empty until the cache is [`ready`](Cache::ready).
    pub fn snapshot(&self) -> CacheSnapshot<T> {
        self.mirror.snapshot()
    }

    /// Returns the znode at `path` from the current [`snapshot`](Cache::snapshot), if it is cached.
    pub fn get(&self, path: &str) -> Option<Arc<CachedNode<T>>> {
        self.snapshot().get(path).cloned()
    }

    /// Returns `true` if the subtree is fully loaded, the cache is still updated, and the connection is not known to be
    /// lost.
    pub fn is_current(&self) -> bool {
        self.mirror.is_current()
    }

    /// Returns a stream that yields the current contents and then all later changes.
    ///
    /// Each call returns an independent stream.
    ///
    /// ```
    /// # use menagerie_core::wire::CreateMode;
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// # client.create("/limits", "0", CreateMode::Persistent).await?;
    /// use menagerie_recipes::cache::{Cache, CacheEvent};
    /// let limits = Cache::<u32>::at("/limits").on(&client).await?;
    /// let mut events = limits.events();
    /// client.create("/limits/downloads", "20", CreateMode::Persistent).await?;
    /// while let Some(event) = events.next().await {
    ///     if let CacheEvent::Added(node) = event? {
    ///         println!("{} is {}", node.path, node.value);
    ///         # if &*node.path == "/limits/downloads" { break }
    ///     }
    /// }
    /// # Ok(()) });
    /// ```
    pub fn events(&self) -> CacheEventStream<T> {
        self.mirror.events()
    }
}
