//! Keeps a value derived from znodes up to date in a background task, across reconnects and session expiry.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{self, Stream, StreamExt};
use menagerie_core::client::Client;
use tokio::sync::watch;
use tracing::warn;

use crate::common::error::Error;
use crate::common::retry::{Backoff, is_watch_limit};

/// Reads a value from znodes, and signals when it must be reread.
///
/// Unless the client is [bound to one session](Client::bind_session), a session expiry needs no handling: it fires
/// every watch, and the next read goes to the new session.
pub(crate) trait WatchedStateSource: Send + 'static {
    type State: Clone + PartialEq + Send + Sync + 'static;

    fn client(&self) -> &Client;

    /// Reads the current state, and sets a watch on every znode that it depends on.
    fn read(&mut self) -> impl Future<Output = Result<Self::State, Error>> + Send;

    /// Returns `true` if `new` need not be published after `old`.
    fn is_same(old: &Self::State, new: &Self::State) -> bool {
        old == new
    }

    /// Waits until the state may have changed. Returns immediately if no watch is set.
    fn changed(&mut self) -> impl Future<Output = ()> + Send;
}

/// A value that is kept up to date while this watcher or any of its receivers exists. It keeps its last value while
/// disconnected. The updates stop permanently if a read fails, except at the server's watch limit.
pub(crate) struct ZnodeDerivedValueWatcher<S> {
    state: watch::Receiver<S>,
    changes: Pin<Box<dyn Stream<Item = S> + Send + Sync>>,
}

impl<S: Clone + PartialEq + Send + Sync + 'static> ZnodeDerivedValueWatcher<S> {
    /// Reads the initial state, then spawns a task that keeps it up to date. `path` is for the log. Cancel safe.
    pub(crate) async fn open(path: String, mut source: impl WatchedStateSource<State = S>) -> Result<Self, Error> {
        let (sender, state) = watch::channel(source.read().await?);
        let mut receiver = state.clone();
        receiver.mark_changed();
        let changes = stream::unfold(receiver, |mut receiver| async move {
            receiver.changed().await.ok()?;
            let now = receiver.borrow_and_update().clone();
            Some((now, receiver))
        });
        source.client().clone().spawn(run_watcher(path, source, sender));
        Ok(ZnodeDerivedValueWatcher { state, changes: Box::pin(changes.fuse()) })
    }

    pub(crate) fn now(&self) -> S {
        self.state.borrow().clone()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<S> {
        self.state.clone()
    }

    /// Yields the current state, and then each new one. A slow reader skips intermediate states.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<S>> {
        self.changes.as_mut().poll_next(context)
    }
}

async fn run_watcher<S: WatchedStateSource>(path: String, mut source: S, sender: watch::Sender<S::State>) {
    tokio::select! {
        biased;
        () = sender.closed() => {}
        error = update_until_error(&path, &mut source, &sender) => {
            // Readers see only the end of the stream, so the log is the only place that shows the error.
            if !error.is_session_over() {
                warn!(path, %error, "cannot read the watched group or election; open a new watcher to get updates");
            }
        }
    }
}

async fn update_until_error<S: WatchedStateSource>(
    path: &str,
    source: &mut S,
    sender: &watch::Sender<S::State>,
) -> Error {
    loop {
        source.changed().await;
        let now = match read_despite_watch_limit(path, source).await {
            Ok(now) => now,
            Err(error) => return error,
        };
        sender.send_if_modified(|state| {
            let has_changed = !S::is_same(state, &now);
            *state = now;
            has_changed
        });
    }
}

/// Reads the state, and retries for as long as the server's limit on watches is reached.
async fn read_despite_watch_limit<S: WatchedStateSource>(path: &str, source: &mut S) -> Result<S::State, Error> {
    let mut backoff = Backoff::new();
    loop {
        match source.read().await {
            Err(Error::Client(error)) if is_watch_limit(&error) => {
                if backoff.is_initial() {
                    warn!(path, %error, "watch limit reached; the group or election watcher is outdated until a retry succeeds");
                }
                backoff.pause().await;
            }
            read => return read,
        }
    }
}
