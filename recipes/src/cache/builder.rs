//! The builder for [`Cache`].

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use menagerie_core::client::Client;

use super::Cache;
use crate::common::codec::Codec;
use crate::common::error::Error;
use crate::common::paths::is_receipt;
use crate::session::ambient::{self, on_client};
use crate::watch::mirror::{CacheDataDecodeFn, CacheMirrorScope, CachePathFilterFn, SubtreeCacheMirror};

/// A builder for a [`Cache`]. Await it to open the cache.
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # for (path, data) in [("/limits", ""), ("/limits/users", "100"), ("/limits/.draft", "?")] {
/// #     client.create(path, data, CreateMode::Persistent).await?;
/// # }
/// use menagerie_recipes::Cache;
/// let builder = Cache::<u32>::at("/limits").on(&client).without_root().filter(|path| !path.contains("/."));
/// let limits = builder.depth(1).await?;
/// limits.ready().await?;
/// let paths: Vec<_> = limits.snapshot().iter().map(|node| node.path.to_string()).collect();
/// assert_eq!(paths, ["/limits/users"]);
/// # Ok(()) });
/// ```
#[must_use = "the cache does nothing until it is awaited"]
pub struct CacheBuilder<T> {
    client: Option<Client>,
    path: String,
    max_depth: usize,
    filter: CachePathFilterFn,
    has_root: bool,
    decode: CacheDataDecodeFn<T>,
}

impl<T> CacheBuilder<T> {
    /// Creates a builder for a cache of `path` and all its descendants, decoding payloads with `codec`.
    ///
    /// ```
    /// use menagerie_recipes::cache::CacheBuilder;
    /// use menagerie_recipes::codec::TextCodec;
    /// # use menagerie_core::wire::CreateMode;
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// client.create("/motd", "be nice", CreateMode::Persistent).await?;
    /// let motd = CacheBuilder::<String>::new("/motd", TextCodec).on(&client).depth(0).await?;
    /// motd.ready().await?;
    /// assert_eq!(motd.get("/motd").ok_or("not cached")?.value, "be nice");
    /// # Ok(()) });
    /// ```
    pub fn new(path: impl Into<String>, codec: impl Codec<T> + Send + Sync + 'static) -> Self {
        let decode: CacheDataDecodeFn<T> = Arc::new(move |bytes| codec.decode(bytes));
        let filter: CachePathFilterFn = Arc::new(|path| !is_receipt(path));
        CacheBuilder { client: None, path: path.into(), max_depth: usize::MAX, filter, has_root: true, decode }
    }

    on_client!(client);

    /// Limits the cache to `max_depth` levels below the root. The default is no limit.
    ///
    /// A depth of 0 caches only the root znode, and 1 adds its children.
    pub fn depth(mut self, max_depth: usize) -> Self {
        self.max_depth = max_depth;
        self
    }

    /// Caches only the paths for which `filter` returns `true`.
    ///
    /// Rejecting a path also excludes its descendants. The filter is not called for the root.
    pub fn filter(mut self, filter: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        self.filter = Arc::new(move |path| !is_receipt(path) && filter(path));
        self
    }

    /// Excludes the root znode and caches only its descendants.
    ///
    /// Use this when the root is just a parent znode with no payload of its own.
    pub fn without_root(mut self) -> Self {
        self.has_root = false;
        self
    }
}

impl<T: Send + Sync + 'static> IntoFuture for CacheBuilder<T> {
    type Output = Result<Cache<T>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Opens the cache and starts loading it in the background.
    ///
    /// Wait for [`Cache::ready`] before relying on the contents.
    ///
    /// # Errors
    /// - [`Error::Path`] if the path is invalid.
    /// - [`Error::NoClient`] if no client was set and the ambient client cannot connect.
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let client = ambient::select(self.client, &self.path).await?;
            let scope = CacheMirrorScope::new(&self.path, self.max_depth, Some(self.filter));
            let scope = if self.has_root { scope } else { scope.without_root() };
            Ok(Cache { mirror: SubtreeCacheMirror::start(&client, scope, self.decode) })
        })
    }
}

impl<T> fmt::Debug for CacheBuilder<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CacheBuilder { path, max_depth, .. } = self;
        f.debug_struct("CacheBuilder").field("path", path).field("max_depth", max_depth).finish_non_exhaustive()
    }
}
