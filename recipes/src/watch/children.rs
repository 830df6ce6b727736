//! A cache of a znode's children and their data. Each change rereads only the affected znode. The parent may be
//! missing, deleted or recreated at any time.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use menagerie_core::client::Client;
use menagerie_core::wire::{Stat, path};

use super::child_tracker::{ChildChangeWatch, ChildCreatedOrDeleted};
use crate::common::error::Error;
use crate::common::paths::is_system_znode;
use crate::common::pipeline::PipelinedReads;
use crate::common::retry::optional;

/// A znode's children and their data as last read, with a watch on each.
pub(crate) struct WatchedChildrenCache {
    client: Client,
    path: String,
    names: ChildChangeWatch,
    /// The cached children, keyed by name.
    cached: BTreeMap<String, (Bytes, Stat)>,
    /// The children that may have been created, written or deleted since they were last read.
    unread: BTreeSet<String>,
    /// The data watches of the cached children. Each resolves with the child's name.
    watches: FuturesUnordered<Pin<Box<dyn Future<Output = String> + Send + Sync>>>,
}

impl WatchedChildrenCache {
    /// Creates a cache that lists the children again whenever one is created or deleted. It sets only one-shot watches,
    /// so the caller may watch the parent too.
    pub(crate) fn new(client: Client, path: String) -> Self {
        let names = ChildChangeWatch::with_oneshot_watches(path.clone());
        let (cached, unread, watches) = Default::default();
        WatchedChildrenCache { client, path, names, cached, unread, watches }
    }

    /// Creates a cache that follows the children with a persistent watch, if the server supports that. It lists them
    /// again only after it has missed events, or after the parent was created or deleted.
    pub(crate) fn incremental(client: Client, path: String) -> Self {
        WatchedChildrenCache { names: ChildChangeWatch::new(path.clone()), ..WatchedChildrenCache::new(client, path) }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Switches to a new session. The old session's watches have fired, so the next refresh rereads everything.
    pub(crate) fn switch_session(&mut self, client: Client) {
        self.client = client;
    }

    /// Rereads everything that may have changed since the last refresh. Cancel safe.
    pub(crate) async fn refresh(&mut self) -> Result<(), Error> {
        self.refresh_with(|_, _| {}).await
    }

    /// Like [`WatchedChildrenCache::refresh`], but passes each reread child to `on_read`, with `None` if it is gone.
    pub(crate) async fn refresh_with(
        &mut self,
        mut on_read: impl FnMut(&str, Option<(&Bytes, &Stat)>),
    ) -> Result<(), Error> {
        self.collect_events(&mut Context::from_waker(Waker::noop()));
        if self.names.is_stale() {
            let names = optional(self.names.list(&self.client).await)?.unwrap_or_default();
            let listed: BTreeSet<String> =
                names.into_iter().filter(|name| !is_system_znode(&self.client, &self.path, name)).collect();
            self.unread.extend(self.cached.keys().filter(|name| !listed.contains(*name)).cloned());
            self.unread.extend(listed.into_iter().filter(|name| !self.cached.contains_key(name)));
        }
        // Send all reads before awaiting any, so that they share one round trip.
        let read = |name: &String| self.client.get_data_and_watch(&path::join(&self.path, name));
        let mut reads = PipelinedReads::send(self.unread.iter().cloned(), read);
        while let Some((name, result)) = reads.next(read).await {
            if let Some((data, stat, watch)) = optional(result)? {
                on_read(&name, Some((&data, &stat)));
                self.cached.insert(name.clone(), (data, stat));
                let name = name.clone();
                self.watches.push(Box::pin(async move {
                    watch.changed().await;
                    name
                }));
            } else {
                on_read(&name, None);
                self.cached.remove(&name);
            }
            self.unread.remove(&name);
        }
        Ok(())
    }

    /// Iterates over the cached children in name order.
    pub(crate) fn children(&self) -> impl Iterator<Item = (&str, &Bytes, &Stat)> {
        self.cached.iter().map(|(name, (data, stat))| (name.as_str(), data, stat))
    }

    /// Returns the data and `Stat` of the child `name`.
    pub(crate) fn get(&self, name: &str) -> Option<&(Bytes, Stat)> {
        self.cached.get(name)
    }

    /// Waits until the cache needs a refresh.
    pub(crate) async fn changed(&mut self) {
        poll_fn(|context| {
            self.collect_events(context);
            if self.names.is_stale() || !self.unread.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    fn collect_events(&mut self, context: &mut Context<'_>) {
        while !self.names.is_stale()
            && let Poll::Ready(change) = self.names.poll(context)
        {
            // A cached child's own watch reports its deletion. If it has become unreadable, only a listing does.
            if let Some(ChildCreatedOrDeleted::Created(name)) = change {
                self.unread.insert(name);
            }
        }
        while let Poll::Ready(Some(name)) = self.watches.poll_next_unpin(context) {
            self.unread.insert(name);
        }
    }
}
