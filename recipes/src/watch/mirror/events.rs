//! Computes cache events by comparing the changed paths of consecutive snapshots.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use tokio::sync::watch;

use super::CacheMirrorState;
use super::snapshot::{CacheEntry, CachedNode};
use crate::common::error::Error;

/// A change to the contents or the connection state of a cache.
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # client.create("/limit", "10", CreateMode::Persistent).await?;
/// # let limit = menagerie_recipes::Cache::<u32>::at("/limit").on(&client).await?;
/// # limit.ready().await?;
/// use menagerie_recipes::cache::CacheEvent;
/// let mut events = limit.events();
/// assert!(matches!(events.next().await, Some(Ok(CacheEvent::Added(node))) if node.value == 10));
/// assert!(matches!(events.next().await, Some(Ok(CacheEvent::Resynced)))); // the initial state is complete
/// client.set_data("/limit", "20", -1).await?;
/// assert!(matches!(events.next().await, Some(Ok(CacheEvent::Updated { old, new })) if old.value < new.value));
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[non_exhaustive]
pub enum CacheEvent<T> {
    /// A znode was created, or has become readable.
    Added(Arc<CachedNode<T>>),
    /// A znode's data was written.
    Updated {
        /// The znode before the write.
        old: Arc<CachedNode<T>>,
        /// The znode after the write.
        new: Arc<CachedNode<T>>,
    },
    /// A znode was deleted, or is no longer readable. If it was recreated, an `Added` event follows.
    Removed(Arc<CachedNode<T>>),
    /// The connection or the session was lost, or the watch's event buffer overflowed. The cache receives no updates
    /// until [`CacheEvent::Resynced`].
    Suspended,
    /// A full read has completed. The cache does one at startup, after a reconnect, in a new session, and after its
    /// watch's event buffer overflows. Events for all changes that the read found precede this event.
    Resynced,
}

impl<T> Clone for CacheEvent<T> {
    fn clone(&self) -> Self {
        match self {
            CacheEvent::Added(node) => CacheEvent::Added(Arc::clone(node)),
            CacheEvent::Updated { old, new } => CacheEvent::Updated { old: Arc::clone(old), new: Arc::clone(new) },
            CacheEvent::Removed(node) => CacheEvent::Removed(Arc::clone(node)),
            CacheEvent::Suspended => CacheEvent::Suspended,
            CacheEvent::Resynced => CacheEvent::Resynced,
        }
    }
}

/// A stream of cache events.
///
/// The stream starts with an `Added` event for each znode that is already cached, so there is no need to take a
/// snapshot separately. Applying the events in order reproduces the snapshot.
///
/// Changes that happen faster than they are consumed are coalesced. Three writes to a znode may produce one event, and
/// a znode that is created and deleted may produce none. A slow consumer therefore needs no growing buffer, and misses
/// no lasting change.
///
/// Errors are yielded as items: [`Error::Payload`] if the codec cannot decode a znode, and [`Error::Client`] if the
/// server denies the read. Such a znode is left out of the snapshot, and the stream continues. The stream ends only
/// after a fatal error, for example when the client is closed.
///
/// ```
/// # use menagerie_core::wire::CreateMode;
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # client.create("/limits", "0", CreateMode::Persistent).await?;
/// # client.create("/limits/users", "100", CreateMode::Persistent).await?;
/// # let limits = menagerie_recipes::Cache::<u32>::at("/limits").on(&client).await?;
/// # limits.ready().await?;
/// use menagerie_recipes::cache::CacheEvent;
/// let mut events = limits.events();
/// let mut paths = Vec::new();
/// while let CacheEvent::Added(node) = events.next().await.ok_or("stream ended")?? {
///     paths.push(node.path.to_string());
/// }
/// assert_eq!(paths, ["/limits", "/limits/users"]);
/// # Ok(()) });
/// ```
pub struct CacheEventStream<T> {
    items: BoxStream<'static, Result<CacheEvent<T>, Error>>,
}

/// The state of one event stream: the last state it has seen, and the events not yet yielded.
struct CacheEventStreamState<T> {
    view: watch::Receiver<CacheMirrorState<T>>,
    seen: CacheMirrorState<T>,
    /// The position of `seen` in the change log.
    position: u64,
    queue: VecDeque<Result<CacheEvent<T>, Error>>,
}

impl<T: Send + Sync + 'static> CacheEventStream<T> {
    pub(super) fn new(mut view: watch::Receiver<CacheMirrorState<T>>) -> Self {
        // Treat the current state as unseen, so that the stream starts with the existing znodes.
        view.mark_changed();
        let reader =
            CacheEventStreamState { view, seen: CacheMirrorState::default(), position: 0, queue: VecDeque::new() };
        CacheEventStream { items: stream::unfold(reader, CacheEventStreamState::next).fuse().boxed() }
    }

    /// Waits for the next event. Returns `None` after a fatal error has been yielded.
    ///
    /// This method is cancel safe: dropping the future loses no event.
    pub async fn next(&mut self) -> Option<Result<CacheEvent<T>, Error>> {
        self.items.next().await
    }
}

impl<T> Stream for CacheEventStream<T> {
    type Item = Result<CacheEvent<T>, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.items.poll_next_unpin(context)
    }
}

impl<T> fmt::Debug for CacheEventStream<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CacheEventStream").finish_non_exhaustive()
    }
}

impl<T> CacheEventStreamState<T> {
    async fn next(mut self) -> Option<(Result<CacheEvent<T>, Error>, Self)> {
        while self.queue.is_empty() {
            // `changed` fails only after the updater task has ended and its final state has been seen.
            self.view.changed().await.ok()?;
            let (new, changed) = {
                let view = self.view.borrow_and_update();
                (view.without_log(), view.changes.read_from(&mut self.position))
            };
            diff_states(&self.seen, &new, changed, &mut self.queue);
            self.seen = new;
        }
        let item = self.queue.pop_front()?;
        Some((item, self))
    }
}

/// Appends the events that lead from `old` to `new`. Compares only the `changed` paths, if they are known.
fn diff_states<T>(
    old: &CacheMirrorState<T>,
    new: &CacheMirrorState<T>,
    changed: Option<BTreeSet<Arc<str>>>,
    events: &mut VecDeque<Result<CacheEvent<T>, Error>>,
) {
    // A new reader starts with `is_current == false`, so it skips suspensions from before its creation.
    if old.is_current && new.suspensions > old.suspensions {
        events.push_back(Ok(CacheEvent::Suspended));
    }
    let (before, after) = (&old.snapshot.entries, &new.snapshot.entries);
    for path in changed.unwrap_or_else(|| before.keys().chain(after.keys()).cloned().collect()) {
        diff_entry(before.get(&path), after.get(&path), events);
    }
    if new.syncs > old.syncs {
        events.push_back(Ok(CacheEvent::Resynced));
        if !new.is_current {
            events.push_back(Ok(CacheEvent::Suspended));
        }
    }
    if let (None, Some(error)) = (&old.fatal_error, &new.fatal_error) {
        events.push_back(Err(error.clone()));
    }
}

fn diff_entry<T>(
    before: Option<&CacheEntry<T>>,
    after: Option<&CacheEntry<T>>,
    events: &mut VecDeque<Result<CacheEvent<T>, Error>>,
) {
    if before.zip(after).is_some_and(|(before, after)| before.is_same(after)) {
        return;
    }
    match (before.and_then(CacheEntry::readable), after.and_then(CacheEntry::readable)) {
        (Some(old), Some(new)) if old.stat.czxid == new.stat.czxid => {
            events.push_back(Ok(CacheEvent::Updated { old: Arc::clone(old), new: Arc::clone(new) }));
        }
        (removed, added) => {
            events.extend(removed.map(|node| Ok(CacheEvent::Removed(Arc::clone(node)))));
            events.extend(added.map(|node| Ok(CacheEvent::Added(Arc::clone(node)))));
        }
    }
    if let Some(CacheEntry::Unreadable(bad)) = after {
        events.push_back(Err(bad.error.clone()));
    }
}
