//! The background task that keeps a mirror up to date across reconnects and session expiry.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::join_all;
use menagerie_core::client::{self, Client, PersistentWatch, SessionStateWatch, WatchedEvent, WatchedEventKind};
use menagerie_core::wire::{AddWatchMode, Stat, path};
use tokio::sync::watch;
use tracing::{debug, debug_span, warn};

use super::scope::CacheMirrorScope;
use super::snapshot::{CacheEntry, CacheSnapshot, descendants};
use super::{CacheDataDecodeFn, CacheMirrorState};
use crate::common::codec::catch_codec_panic;
use crate::common::error::{Error, GuardLossReason, is_session_over};
use crate::common::retry::{Backoff, is_watch_limit, until_answered};
use crate::session::binding::next_session;

/// The maximum number of concurrent read requests.
const MAX_CONCURRENT_READS: usize = 128;

/// The maximum number of changed paths per update, so that a burst of changes is published in parts.
const MAX_BATCH_PATHS: usize = 1024;

/// The background task of a cache. It rereads the znodes in `scope` when they change, and publishes each new state on
/// `view`.
pub(super) struct ZnodeMirrorUpdater<T> {
    pub(super) scope: CacheMirrorScope,
    pub(super) decode: CacheDataDecodeFn<T>,
    pub(super) view: watch::Sender<CacheMirrorState<T>>,
}

/// The result of reading a set of paths. `None` means that the znode is missing or excluded.
type FetchedCacheEntries<T> = Vec<(Arc<str>, Option<CacheEntry<T>>)>;

/// The notifications received from the persistent watch since the last update.
#[derive(Debug, Default)]
struct PendingCacheWatchEvents {
    paths: BTreeSet<String>,
    /// Whether events may have been missed, so that everything must be reread.
    resync: bool,
    /// Whether the session has ended.
    ended: bool,
}

impl<T: Send + Sync + 'static> ZnodeMirrorUpdater<T> {
    /// Updates the mirror until its last receiver is dropped or a fatal error occurs.
    pub(super) async fn run(self, client: Client) {
        tokio::select! {
            biased;
            () = self.view.closed() => {}
            end = AssertUnwindSafe(self.follow(client)).catch_unwind() => {
                let end = end.unwrap_or_else(|_| {
                    Error::Invalid(format!("the cache of {} stopped: its filter panicked", self.scope.root()))
                });
                let path = &**self.scope.root();
                if end.is_session_over() {
                    debug!(path, error = %end, "tree mirror stopped");
                } else {
                    warn!(path, error = %end, "cache or resolver stopped; open a new one to get updates");
                }
                self.view.send_modify(|view| {
                    view.is_current = false;
                    view.fatal_error = Some(end);
                });
            }
        }
    }

    async fn follow(&self, client: Client) -> Error {
        let mut session = client.bind_session();
        loop {
            let end = tokio::select! {
                biased;
                never = self.report_suspensions(session.states()) => match never {},
                end = self.follow_session(&session) => end,
            };
            self.suspend();
            match end {
                Ok(never) => match never {},
                Err(error) if !error.is_session_expired() => return error.into(),
                Err(_expired) => {}
            }
            session = match next_session(&client) {
                Ok(next) => next,
                Err(error) => return error,
            };
        }
    }

    async fn report_suspensions(&self, mut states: SessionStateWatch) -> ! {
        loop {
            // A final state needs no handling here: it makes the requests in `follow_session` fail.
            if !states.wait_for(|state| !state.is_connected()).await.is_connected() {
                self.suspend();
            }
            if states.wait_for(client::SessionState::is_connected).await.is_session_over() {
                std::future::pending::<()>().await;
            }
        }
    }

    async fn follow_session(&self, client: &Client) -> Result<!, client::Error> {
        let root = self.scope.root();
        // Set the watch before the first read, so that no later change is missed.
        let mut watch = self.watch_root(client).await?;
        let mut pending = PendingCacheWatchEvents { resync: true, ..PendingCacheWatchEvents::default() };
        let mut backoff = Backoff::new();
        loop {
            if pending.ended {
                // This request fails with the error that ended the session.
                until_answered(|| client.exists(root)).await?;
            } else if pending.resync {
                // `report_suspensions` can miss a very short disconnect, so mark the mirror as stale here too.
                self.suspend();
                pending = self.read_all(client, &mut watch, &mut backoff).await?;
                continue;
            } else if !pending.paths.is_empty() {
                self.read_changed(client, pending.paths).await?;
                watch.set_buffer_limit(self.view.borrow().snapshot.entries.size());
            }
            pending = self.next_changes(&mut watch).await;
        }
    }

    /// Sets the persistent watch. At the server's watch limit, a mirror that has been loaded before keeps retrying,
    /// because its users may never check for an error again. A new mirror fails instead.
    async fn watch_root(&self, client: &Client) -> Result<PersistentWatch, client::Error> {
        let mode = if self.scope.is_one_node() { AddWatchMode::Persistent } else { AddWatchMode::PersistentRecursive };
        let (path, mut backoff) = (&**self.scope.root(), Backoff::new());
        loop {
            match until_answered(|| client.watch(path, mode)).await {
                Err(error) if is_watch_limit(&error) && self.view.borrow().syncs > 0 => {
                    if backoff.is_initial() {
                        warn!(path, "watch limit reached; the cache or resolver is outdated until a retry succeeds");
                    }
                    backoff.pause().await;
                }
                answered => return answered,
            }
        }
    }

    /// Waits for one watch event, then also collects the events that are already queued.
    async fn next_changes(&self, watch: &mut PersistentWatch) -> PendingCacheWatchEvents {
        let mut pending = PendingCacheWatchEvents::default();
        self.record_event(watch.next().await, &mut pending);
        self.drain_events(watch, MAX_BATCH_PATHS, &mut pending);
        pending
    }

    /// Collects queued watch events without waiting, until `max_paths` paths are pending.
    fn drain_events(&self, watch: &mut PersistentWatch, max_paths: usize, pending: &mut PendingCacheWatchEvents) {
        while !pending.ended
            && pending.paths.len() < max_paths
            && let Some(event) = watch.next().now_or_never()
        {
            self.record_event(event, pending);
        }
    }

    fn record_event(&self, event: Option<WatchedEvent>, pending: &mut PendingCacheWatchEvents) {
        match event {
            Some(event) if event.kind == WatchedEventKind::Resynced => pending.resync = true,
            Some(event) if !event.kind.is_final() => {
                let is_in_scope = event.kind != WatchedEventKind::NodeChildrenChanged && self.scope.covers(&event.path);
                pending.paths.extend(is_in_scope.then_some(event.path));
            }
            _ => pending.ended = true,
        }
    }

    /// Reads the whole scope and publishes it. Returns the changes that were reported during the read.
    ///
    /// If the connection drops during the read, the partial result may be stale and no watch would report that. It is
    /// then discarded, and the return value requests another full read. The same happens, after `backoff`, if the scope
    /// retries a refused root.
    async fn read_all(
        &self,
        client: &Client,
        watch: &mut PersistentWatch,
        backoff: &mut Backoff,
    ) -> Result<PendingCacheWatchEvents, client::Error> {
        let span = debug_span!("cache.read", root = &**self.scope.root(), znodes = tracing::field::Empty);
        let known = self.known();
        let mut pending = PendingCacheWatchEvents::default();
        let mut reading = pin!(self.read(client, vec![Arc::clone(self.scope.root())], None, &known));
        let found = loop {
            tokio::select! {
                biased;
                found = &mut reading => break found?,
                // Drain the watch during the read. If its queue overflows, it drops events and forces a resync, as
                // after a disconnect.
                event = watch.next() => self.record_event(event, &mut pending),
            }
            if pending.resync || pending.ended {
                return Ok(pending);
            }
        };
        watch.set_buffer_limit(found.len());
        // The client queues `Resynced` before any reply from a new connection, so this check detects every reconnect
        // during the read.
        self.drain_events(watch, usize::MAX, &mut pending);
        if pending.resync || pending.ended {
            return Ok(pending);
        }
        let mut snapshot = CacheSnapshot::default();
        for (path, entry) in found.into_iter().filter_map(|(path, entry)| Some((path, entry?))) {
            snapshot.insert(path, entry);
        }
        if self.scope.retries_refused_root
            && self.view.borrow().syncs > 0
            && let Some((path, error)) = snapshot.unreadable().find(|(path, _)| *path == &**self.scope.root())
        {
            if backoff.is_initial() {
                warn!(path, %error, "cannot reload the service's instances; keeping the previous list and retrying");
            }
            backoff.pause().await;
            return Ok(PendingCacheWatchEvents { resync: true, ..pending });
        }
        *backoff = Backoff::new();
        span.record("znodes", snapshot.entries.size());
        self.view.send_modify(|view| {
            view.snapshot = snapshot;
            view.changes.reset();
            view.syncs += 1;
            view.is_current = client.state().is_connected();
        });
        Ok(pending)
    }

    async fn read_changed(&self, client: &Client, paths: BTreeSet<String>) -> Result<(), client::Error> {
        let known = self.known();
        let paths = paths.into_iter().map(Arc::from).collect();
        let found = self.read(client, paths, Some(&known), &known).await?;
        // `known` keeps the replaced values alive, so their destructors do not run under the channel's lock.
        self.view.send_if_modified(|view| apply(view, found, &self.scope));
        Ok(())
    }

    fn known(&self) -> CacheSnapshot<T> {
        self.view.borrow().snapshot.clone()
    }

    /// Reads the znodes at `paths`, and their descendants. Skips the descendants of a znode that
    /// [was listed](Self::was_listed) in `listed`. Unchanged znodes reuse their entry from `known`.
    async fn read(
        &self,
        client: &Client,
        mut paths: Vec<Arc<str>>,
        listed: Option<&CacheSnapshot<T>>,
        known: &CacheSnapshot<T>,
    ) -> Result<FetchedCacheEntries<T>, client::Error> {
        let mut found = Vec::new();
        while !paths.is_empty() {
            let mut parents = Vec::new();
            for chunk in paths.chunks(MAX_CONCURRENT_READS) {
                let reads = chunk.iter().map(|path| until_answered(|| client.get_data(path)));
                for (path, read) in chunk.iter().zip(join_all(reads).await) {
                    let entry = match read {
                        Ok((data, stat)) => {
                            let is_parent = stat.num_children > 0 && self.scope.includes_children_of(path);
                            if is_parent && !listed.is_some_and(|listed| self.was_listed(listed, path, &stat)) {
                                parents.push(Arc::clone(path));
                            }
                            self.scope.is_visible(path).then(|| self.entry(path, &data, stat, known))
                        }
                        // The descendants of a missing root are gone too, although unreadable ones send no event.
                        Err(error) if error.is_no_node() && !self.scope.is_visible(path) => {
                            found.extend(descendants(&known.entries, path).map(|(path, _)| (Arc::clone(path), None)));
                            None
                        }
                        // Report the error even for an excluded root, because it makes the whole subtree unreadable.
                        Err(error) => entry_from_error(error)?,
                    };
                    found.push((Arc::clone(path), entry));
                }
            }
            paths = self.list(client, &parents, &mut found).await?;
        }
        Ok(found)
    }

    /// Returns `true` if the children of `path` need no listing, because each one is already in the snapshot `listed`
    /// or has a watch event of its own. `stat` is the current `Stat` of `path`.
    fn was_listed(&self, listed: &CacheSnapshot<T>, path: &str, stat: &Stat) -> bool {
        match listed.entries.get(path) {
            Some(entry) => entry.stat().is_some(),
            // With `without_root`, the root is never in the snapshot. Treat it as newly created, and so as not yet
            // listed, unless its data has been written since its creation.
            None => !self.scope.is_visible(path) && stat.mzxid != stat.czxid,
        }
    }

    /// Returns the paths of the children of `parents` that pass the scope's filter. A parent that cannot be listed is
    /// added to `found` as missing or unreadable.
    async fn list(
        &self,
        client: &Client,
        parents: &[Arc<str>],
        found: &mut FetchedCacheEntries<T>,
    ) -> Result<Vec<Arc<str>>, client::Error> {
        let mut children = Vec::new();
        for chunk in parents.chunks(MAX_CONCURRENT_READS) {
            let lists = chunk.iter().map(|path| until_answered(|| client.get_children(path)));
            for (parent, names) in chunk.iter().zip(join_all(lists).await) {
                match names {
                    Ok(names) => {
                        let paths = names.iter().map(|name| path::join(parent, name));
                        children.extend(paths.filter(|path| self.scope.accepts(path)).map(Arc::from));
                    }
                    Err(error) => found.push((Arc::clone(parent), entry_from_error(error)?)),
                }
            }
        }
        Ok(children)
    }

    fn entry(&self, path: &Arc<str>, data: &Bytes, stat: Stat, known: &CacheSnapshot<T>) -> CacheEntry<T> {
        match known.entries.get(path) {
            Some(entry) if entry.matches_stat(&stat) => entry.clone(),
            _ => CacheEntry::read(path, stat, catch_codec_panic(|| (self.decode)(data))),
        }
    }
}

impl<T> ZnodeMirrorUpdater<T> {
    fn suspend(&self) {
        self.view.send_if_modified(|view| {
            let was_current = std::mem::take(&mut view.is_current);
            view.suspensions += u64::from(was_current);
            was_current
        });
    }
}

impl<T> Drop for ZnodeMirrorUpdater<T> {
    fn drop(&mut self) {
        // The task ends without an error if its runtime shuts down.
        self.suspend();
        self.view.send_modify(|view| {
            view.fatal_error.get_or_insert_with(|| Error::lost(&**self.scope.root(), GuardLossReason::SessionClosed));
        });
    }
}

/// Converts a read error to an entry: `None` for a missing znode, or an unreadable entry. Fails if the session has
/// ended.
fn entry_from_error<T>(error: client::Error) -> Result<Option<CacheEntry<T>>, client::Error> {
    if error.is_no_node() {
        Ok(None)
    } else if is_session_over(&error) {
        Err(error)
    } else {
        Ok(Some(CacheEntry::refused(error)))
    }
}

/// Applies read results to the snapshot, and logs the changes. Returns `true` if there were any.
fn apply<T>(
    CacheMirrorState { snapshot, changes, .. }: &mut CacheMirrorState<T>,
    found: FetchedCacheEntries<T>,
    scope: &CacheMirrorScope,
) -> bool {
    let mut changed = false;
    for (path, entry) in found {
        let existing = snapshot.entries.get(&path);
        match entry {
            Some(entry) if existing.is_none_or(|known| !known.is_same(&entry)) => {
                snapshot.insert(Arc::clone(&path), entry);
                changes.record(path, snapshot.entries.size());
            }
            None if existing.is_some() => {
                // An excluded root has an entry only while reading it fails, so `None` means deleted or readable
                // again. Keep its descendants: if it was deleted, `read` has reported each of them as missing.
                let below = descendants(&snapshot.entries, &path).take_while(|_| scope.is_visible(&path));
                let gone: Vec<_> = below.map(|(path, _)| Arc::clone(path)).collect();
                for path in gone.into_iter().chain([path]) {
                    snapshot.remove(&path);
                    changes.record(path, snapshot.entries.size());
                }
            }
            _ => continue,
        }
        changed = true;
    }
    changed
}
