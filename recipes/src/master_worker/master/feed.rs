//! The master's stream of watch events, with a buffer that absorbs bursts.

use std::future::poll_fn;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, Waker};

use futures_util::StreamExt;
use menagerie_core::client::{AddWatchMode, Client, Error, PersistentWatch, WatchedEvent, WatchedEventKind};
use menagerie_core::nonpoison::Mutex;
use tokio::sync::Notify;

use crate::common::retry::until_answered;

/// The number of buffered events above which they are replaced by one `Resynced` event.
const MAX_BUFFERED_EVENTS: usize = 1 << 18;

/// The events of some recursive watches. Dropping the feed removes the watches.
///
/// A watch buffers only 4,096 events, which a bulk submit produces while the master waits for one reply. A task on the
/// session's thread therefore moves them to a larger buffer, even while the application's runtime is busy.
pub(super) struct MasterWatchFeed(Arc<MasterWatchEventBuffer>);

struct MasterWatchEventBuffer {
    state: Mutex<MasterWatchFeedState>,
    has_events: Notify,
}

struct MasterWatchFeedState {
    /// The watches that have not ended.
    watches: Vec<PersistentWatch>,
    events: Vec<WatchedEvent>,
    /// The waker of the background task. Every poll of the watches uses it.
    waker: Waker,
}

impl MasterWatchFeed {
    pub(super) async fn start(client: &Client, directories: [&str; 3]) -> Result<Self, Error> {
        let mut watches = Vec::new();
        for directory in directories {
            watches.push(until_answered(|| client.watch(directory, AddWatchMode::PersistentRecursive)).await?);
        }
        let state = Mutex::new(MasterWatchFeedState { watches, events: Vec::new(), waker: Waker::noop().clone() });
        let shared = Arc::new(MasterWatchEventBuffer { state, has_events: Notify::new() });
        let background = Arc::clone(&shared);
        client.spawn_on_session_thread(poll_fn(move |context| {
            let mut state = background.lock();
            state.waker.clone_from(context.waker());
            state.fill();
            if !state.events.is_empty() {
                background.has_events.notify_one();
            }
            if state.watches.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        }));
        Ok(MasterWatchFeed(shared))
    }

    /// Removes and returns the events so far. If a reply has already shown a change, its event is among them or was
    /// returned earlier.
    ///
    /// The events of one watch are in order, but the events of different watches are not.
    pub(super) fn take(&self) -> Vec<WatchedEvent> {
        let mut state = self.0.lock();
        state.fill();
        std::mem::take(&mut state.events)
    }

    /// Waits until there may be new events.
    pub(super) async fn changed(&self) {
        self.0.has_events.notified().await;
    }
}

impl Drop for MasterWatchFeed {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.watches.clear();
        state.waker.wake_by_ref();
    }
}

impl MasterWatchEventBuffer {
    fn lock(&self) -> MutexGuard<'_, MasterWatchFeedState> {
        self.state.lock()
    }
}

impl MasterWatchFeedState {
    fn fill(&mut self) {
        let MasterWatchFeedState { watches, events, waker } = self;
        let mut context = Context::from_waker(waker);
        watches.retain_mut(|watch| {
            while let Poll::Ready(next) = watch.poll_next_unpin(&mut context) {
                let Some(mut event) = next else { return false };
                if events.len() >= MAX_BUFFERED_EVENTS {
                    events.clear();
                    event.kind = WatchedEventKind::Resynced;
                }
                events.push(event);
            }
            true
        });
    }
}
