//! Tracking of a shared value across updates, deletions and reconnects.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::{Stream, StreamExt, stream};
use menagerie_core::client::{self, Client, OneshotWatch};
use menagerie_core::wire::Zxid;
use tokio::sync::watch;
use tracing::{debug, warn};

use super::versioned::{VersionedValue, decode};
use crate::common::codec::DynCodec;
use crate::common::error::Error;
use crate::common::retry;

/// A change to a shared value.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use futures_util::StreamExt;
/// use menagerie_core::client::Version;
/// use menagerie_recipes::{SharedValue, shared::ValueChange};
/// let mut changes =
///     SharedValue::open_as(menagerie_recipes::codec::TextCodec, "/v", String::new()).on(&client).await?.changes();
/// assert!(matches!(changes.next().await, Some(Ok(ValueChange::Set(_)))));
/// client.delete("/v", Version::Any).await?;
/// assert!(matches!(changes.next().await, Some(Ok(ValueChange::Deleted))));
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ValueChange<T> {
    /// The value was set.
    Set(
        /// The new value and its revision.
        VersionedValue<T>,
    ),
    /// The value's znode was deleted.
    Deleted,
}

/// A stream of changes to a shared value, created by [`SharedValue::changes`](super::SharedValue::changes).
///
/// After a session expiry, the stream continues in a new session. A payload that cannot be decoded yields
/// [`Error::Payload`], and the stream continues. Any other error ends the stream. Dropping the stream removes its
/// watch.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use futures_util::TryStreamExt;
/// use menagerie_recipes::shared::{ValueChange, SharedValue};
/// let level = SharedValue::open("/level", 1).on(&client).await?;
/// let mut changes = level.changes();
/// changes.try_next().await?; // the first item is the current value
/// level.set(&2).await?;
/// assert!(matches!(changes.try_next().await?, Some(ValueChange::Set(new)) if new.value == 2));
/// # Ok(()) });
/// ```
pub struct ValueChangeStream<T> {
    stream: Pin<Box<dyn Stream<Item = Result<ValueChange<T>, Error>> + Send>>,
}

impl<T: Send + 'static> ValueChangeStream<T> {
    pub(super) fn new(watcher: SharedValueWatchLoop<T>) -> Self {
        let next = async |mut watcher: SharedValueWatchLoop<T>| watcher.next().await.map(|change| (change, watcher));
        ValueChangeStream { stream: Box::pin(stream::unfold(watcher, next).fuse()) }
    }
}

impl<T> Stream for ValueChangeStream<T> {
    type Item = Result<ValueChange<T>, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.stream.as_mut().poll_next(context)
    }
}

impl<T> fmt::Debug for ValueChangeStream<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ValueChangeStream").finish_non_exhaustive()
    }
}

/// The state of the znode that was last reported to the application.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LastReportedValueState {
    Nothing,
    /// The znode's mzxid, which every write or recreation changes, and its mtime, because a rebuilt ensemble can repeat
    /// zxids.
    Write(Zxid, i64),
    Deletion,
}

/// The watch loop behind both change streams and watch channels. It keeps its client open. An expiry fires the watch,
/// and the next read goes to the new session.
pub(super) struct SharedValueWatchLoop<T> {
    client: Client,
    path: String,
    codec: DynCodec<T>,
    last_reported: LastReportedValueState,
    /// The watch set by the last read.
    watch: Option<OneshotWatch>,
    is_finished: bool,
}

impl<T> SharedValueWatchLoop<T> {
    pub(super) fn new(client: Client, path: String, codec: DynCodec<T>) -> Self {
        SharedValueWatchLoop {
            client,
            path,
            codec,
            last_reported: LastReportedValueState::Nothing,
            watch: None,
            is_finished: false,
        }
    }

    /// Waits for the next unreported change. Cancel safe.
    async fn next(&mut self) -> Option<Result<ValueChange<T>, Error>> {
        while !self.is_finished {
            if let Some(watch) = &mut self.watch {
                let event = poll_fn(|context| watch.poll_changed(context)).await;
                debug!(path = self.path, kind = ?event.kind, "shared value changed");
                self.watch = None;
            }
            match self.read_and_watch().await {
                Ok(Some(change)) => return Some(change),
                Ok(None) => {}
                Err(error) if error.is_retryable() => retry::pause_after(&error).await,
                Err(error) => {
                    self.is_finished = true;
                    return Some(Err(error.into()));
                }
            }
        }
        None
    }

    /// Like [`next`](Self::next), but retries for as long as the server's limit on watches is reached.
    async fn next_despite_watch_limit(&mut self) -> Option<Result<ValueChange<T>, Error>> {
        let mut backoff = retry::Backoff::new();
        loop {
            match self.next().await {
                Some(Err(Error::Client(error))) if retry::is_watch_limit(&error) => {
                    if backoff.is_initial() {
                        warn!(path = self.path, %error, "watch limit reached; the shared value is outdated until a retry succeeds");
                    }
                    self.is_finished = false;
                    backoff.pause().await;
                }
                change => return change,
            }
        }
    }

    /// Reads the znode and sets a watch. Returns `None` if it is unchanged, or if it must be read again.
    async fn read_and_watch(&mut self) -> Result<Option<Result<ValueChange<T>, Error>>, client::Error> {
        match self.client.get_data_and_watch(&self.path).await {
            Ok((data, stat, watch)) => {
                self.watch = Some(watch);
                let write = LastReportedValueState::Write(stat.mzxid, stat.mtime);
                let is_new = self.last_reported != write;
                self.last_reported = write;
                Ok(is_new.then(|| decode(&self.codec, &self.path, &data, &stat).map(ValueChange::Set)))
            }
            Err(error) if error.is_no_node() => self.watch_for_creation().await,
            Err(error) => Err(error),
        }
    }

    async fn watch_for_creation(&mut self) -> Result<Option<Result<ValueChange<T>, Error>>, client::Error> {
        let (None, watch) = self.client.exists_and_watch(&self.path).await? else { return Ok(None) };
        self.watch = Some(watch);
        let is_new = self.last_reported != LastReportedValueState::Deletion;
        self.last_reported = LastReportedValueState::Deletion;
        Ok(is_new.then_some(Ok(ValueChange::Deleted)))
    }
}

/// Sends each valid value to `sender` until all receivers are dropped or a read fails permanently, for example because
/// the client was closed.
pub(super) async fn forward_to_channel<T>(
    mut watcher: SharedValueWatchLoop<T>,
    sender: watch::Sender<Arc<VersionedValue<T>>>,
) {
    loop {
        let change = tokio::select! {
            biased;
            () = sender.closed() => return,
            change = watcher.next_despite_watch_limit() => change,
        };
        match change {
            Some(Ok(ValueChange::Set(value))) => {
                let is_new = sender.borrow().revision != value.revision;
                if is_new {
                    // Drop the old value outside the channel's lock, because its destructor may read the channel.
                    drop(sender.send_replace(Arc::new(value)));
                }
            }
            Some(Ok(ValueChange::Deleted)) => {
                warn!(path = watcher.path, "shared value was deleted; keeping the last value");
            }
            Some(Err(error)) if !watcher.is_finished => {
                warn!(path = watcher.path, %error, "cannot decode shared value; keeping the last value");
            }
            Some(Err(Error::Client(error))) if error.is_closed() => {}
            Some(Err(error)) => {
                warn!(path = watcher.path, %error, "cannot read shared value; watch it again to get further updates");
            }
            None => return,
        }
    }
}
