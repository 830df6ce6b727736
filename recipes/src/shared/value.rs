//! [`SharedValue`] and its operations.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::client::Client;
use tokio::sync::watch;

use super::changes::{self, SharedValueWatchLoop, ValueChangeStream};
use super::versioned::{ValueRevision, VersionedValue, decode};
use crate::common::codec::DynCodec;
use crate::common::error::Error;
use crate::common::retry::until_answered;
use crate::reliable_write::combined::BatchingCasRegister;
use crate::session::binding::across_sessions;

/// A typed value that is stored in one znode.
///
/// [`SharedValue::set_if`] provides compare-and-set. See the [module documentation](super) for the guarantees and
/// failure handling.
///
/// Uses the [ambient client](crate::ambient) unless [`on`](super::SharedValueBuilder::on) sets another one.
///
/// # Cancel safety
///
/// If the future of a write is dropped, the write may or may not be applied. Dropping a stream or a receiver removes
/// its watch.
///
/// # Examples
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::SharedValue;
/// let names = SharedValue::open("/names", vec!["ann".to_owned()]).on(&client).await?;
/// let old = names.get().await?;
/// let updated = [old.value, vec!["bob".to_owned()]].concat();
/// assert!(names.set_if(old.revision, &updated).await?.is_some());
/// assert!(names.set_if(old.revision, &updated).await?.is_none(), "the revision is stale");
/// # Ok(()) });
/// ```
pub struct SharedValue<T> {
    pub(super) register: BatchingCasRegister,
    pub(super) codec: DynCodec<T>,
}

impl<T: Send + Sync + 'static> SharedValue<T> {
    /// Returns the path of the value's znode.
    pub fn path(&self) -> &str {
        &self.register.path
    }

    /// Returns the value as seen by the connected server.
    ///
    /// # Errors
    /// - [`Error::Payload`] if the payload cannot be decoded, or if the codec panics while decoding it.
    /// - [`Error::Client`] with `NONODE` if the znode was deleted.
    pub async fn get(&self) -> Result<VersionedValue<T>, Error> {
        let (data, stat) = until_answered(|| self.register.client.get_data(&self.register.path)).await?;
        decode(&self.codec, &self.register.path, &data, &stat)
    }

    /// Sets the value unconditionally, recreating the znode if it was deleted.
    ///
    /// Concurrent calls through one client are combined, so that only the last value is written. Without receipts, the
    /// write is a compare-and-set, which is retried for as long as other clients write first.
    ///
    /// # Errors
    /// Returns [`Error::Indeterminate`] if it is unknown whether the write was applied. See the [module
    /// documentation](super).
    /// Also fails if the value is [too large](Error#oversized-writes).
    pub async fn set(&self, value: &T) -> Result<(), Error> {
        let data = self.encode(value)?;
        let description = format!("setting {}", self.register.path);
        self.register.update(description, data.clone(), move |_| Some(data.clone())).await.map(drop)
    }

    /// Sets the value if it is still at `revision`, and returns the new revision.
    ///
    /// Returns `None` if the value has changed or was deleted. Each call costs a sync and a read before the write.
    ///
    /// The server compares only versions, so one race is not detected. Between this method's check of the czxid and its
    /// write, another client could delete the znode, recreate it and bring it to the same version.
    ///
    /// # Errors
    /// Same as [`SharedValue::set`].
    pub async fn set_if(&self, revision: ValueRevision, value: &T) -> Result<Option<ValueRevision>, Error> {
        let data = self.encode(value)?;
        across_sessions(&self.register.client, |session| self.set_if_in(session, revision, &data)).await
    }

    async fn set_if_in(
        &self,
        session: Client,
        revision: ValueRevision,
        data: &Bytes,
    ) -> Result<Option<ValueRevision>, Error> {
        let mut register = self.register.unbatched(&session);
        // A lagging server may not have `revision` yet, or may still have it after the znode was recreated.
        let current = register.read_latest().await?.filter(|(data, stat)| ValueRevision::of(data, stat) == revision);
        let Some((_, stat)) = current else { return Ok(None) };
        let description = format!("setting {} at version {}", self.register.path, revision.version);
        let applied = register.compare_and_set(&description, &stat, data).await?;
        let mut next = revision.next(data);
        // Some servers go from version -2 directly to 0 (ZOOKEEPER-4743), so read the znode to learn its version.
        // Ignore a read error, because the write has been applied.
        if applied && next.version == -1 && matches!(register.read().await, Ok(Some((_, now))) if now.version == 0) {
            next.version = 0;
        }
        Ok(applied.then_some(next))
    }

    /// Returns a stream that yields the current value and then each change, across session expiries.
    ///
    /// If the value changes faster than the stream is read, intermediate values are skipped. The latest value is always
    /// delivered.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use futures_util::StreamExt;
    /// use menagerie_recipes::shared::{ValueChange, SharedValue};
    /// let level = SharedValue::open("/level", 1).on(&client).await?;
    /// let mut changes = level.changes();
    /// let Some(Ok(ValueChange::Set(first))) = changes.next().await else { panic!("no value") };
    /// assert_eq!(first.value, 1);
    /// # Ok(()) });
    /// ```
    pub fn changes(&self) -> ValueChangeStream<T> {
        ValueChangeStream::new(self.watcher())
    }

    /// Returns a watch channel that always holds the latest valid value, which is convenient for configuration.
    ///
    /// A background task updates the channel for as long as any clone of the receiver exists, across session expiries.
    /// Undecodable payloads and deletions are logged and leave the channel unchanged. [`watch::Receiver::changed`]
    /// fails once the updates have stopped, because the client was closed or the server rejected a read. At
    /// the server's limit on watches, the updates only pause, and a warning is logged.
    ///
    /// A panic during decoding counts as an undecodable payload.
    ///
    /// # Errors
    /// Same as [`SharedValue::get`], because the channel needs a valid initial value.
    pub async fn watch(&self) -> Result<watch::Receiver<Arc<VersionedValue<T>>>, Error> {
        let first = self.get().await?;
        let (sender, receiver) = watch::channel(Arc::new(first));
        self.register.client.spawn(changes::forward_to_channel(self.watcher(), sender));
        Ok(receiver)
    }

    fn encode(&self, value: &T) -> Result<Bytes, Error> {
        self.codec.encode(value).map_err(|source| Error::payload(&self.register.path, source))
    }

    fn watcher(&self) -> SharedValueWatchLoop<T> {
        SharedValueWatchLoop::new(self.register.client.clone(), self.register.path.clone(), Arc::clone(&self.codec))
    }
}

impl<T> Clone for SharedValue<T> {
    fn clone(&self) -> Self {
        SharedValue { register: self.register.clone(), codec: Arc::clone(&self.codec) }
    }
}

impl<T> fmt::Debug for SharedValue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedValue").field("path", &self.register.path).finish_non_exhaustive()
    }
}
