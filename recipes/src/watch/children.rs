//! A cache of a znode's children and their data. Each change rereads only the affected znode. The parent may be
//! missing, deleted or recreated at any time.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Context, Poll};

use bytes::Bytes;
use menagerie_core::client::{Client, OneshotWatch};
use menagerie_core::wire::{Stat, path};

use super::directory::CachedChildList;
use crate::common::error::Error;
use crate::common::retry::{await_or_retry, until_answered};

/// A znode's children and their data as last read, with a watch on each.
pub(crate) struct ChildrenCache {
    client: Client,
    path: String,
    directory: CachedChildList,
    /// The cached children, keyed by name.
    cached: BTreeMap<String, CachedChild>,
    /// An existence watch on the parent znode, set while the parent is missing.
    missing: Option<OneshotWatch>,
}

struct CachedChild {
    data: Bytes,
    stat: Stat,
    watch: OneshotWatch,
}

impl ChildrenCache {
    pub(crate) fn new(client: Client, path: String) -> Self {
        let directory = CachedChildList::new(path.clone());
        ChildrenCache { client, path, directory, cached: BTreeMap::new(), missing: None }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Clears the cache and switches to a new session.
    pub(crate) fn switch_session(&mut self, client: Client) {
        *self = ChildrenCache::new(client, std::mem::take(&mut self.path));
    }

    /// Rereads everything that may have changed since the last refresh. Cancel safe.
    pub(crate) async fn refresh(&mut self) -> Result<(), Error> {
        loop {
            match self.directory.refresh(&self.client).await {
                Ok(_) => {
                    self.missing = None;
                    return self.read_children().await;
                }
                Err(error) if !error.is_no_node() => return Err(error.into()),
                Err(_) => self.cached.clear(),
            }
            let (stat, watch) = until_answered(|| self.client.exists_and_watch(&self.path)).await?;
            if stat.is_none() {
                self.missing = Some(watch);
                return Ok(());
            }
        }
    }

    /// Iterates over the cached children in name order.
    pub(crate) fn children(&self) -> impl Iterator<Item = (&str, &Bytes, &Stat)> {
        self.cached.iter().map(|(name, child)| (name.as_str(), &child.data, &child.stat))
    }

    /// Waits until a watch fires, which means that the cache needs a refresh.
    pub(crate) async fn changed(&mut self) {
        poll_fn(|context| self.poll_changed(context)).await;
    }

    fn poll_changed(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut has_changed = match &mut self.missing {
            Some(watch) => watch.poll_changed(context).is_ready(),
            None => self.directory.poll_changed(context).is_ready(),
        };
        if has_changed {
            self.missing = None;
        }
        // Evict children whose watch has fired, so that the next refresh rereads them.
        self.cached.retain(|_, child| {
            let is_unchanged = child.watch.poll_changed(context).is_pending();
            has_changed |= !is_unchanged;
            is_unchanged
        });
        if has_changed { Poll::Ready(()) } else { Poll::Pending }
    }

    async fn read_children(&mut self) -> Result<(), Error> {
        self.cached.retain(|name, _| self.directory.contains(name));
        // Send all reads before awaiting any, so that they share one round trip.
        let unread = self.directory.names().iter().filter(|name| !self.cached.contains_key(*name));
        let reads: Vec<_> = unread
            .map(|name| {
                let child = path::join(&self.path, name);
                (name.clone(), self.client.get_data_and_watch(&child), child)
            })
            .collect();
        for (name, read, child) in reads {
            match await_or_retry(read, || self.client.get_data_and_watch(&child)).await {
                Ok((data, stat, watch)) => drop(self.cached.insert(name, CachedChild { data, stat, watch })),
                // The child was deleted after the listing. The child watch on the parent reports that too.
                Err(error) if error.is_no_node() => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
