//! The handle passed to a transaction's closure, which records reads and buffers writes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use menagerie_core::client::Client;
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::path;

use crate::common::codec::Codec;
use crate::common::error::Error;
use crate::common::paths::check_path;
use crate::common::retry::{if_exists, is_present, until_answered};

/// The handle through which one attempt of a transaction reads and writes znodes.
///
/// Repeated reads of a path return the first result, unless the transaction has buffered a write to that path, which
/// they then see. Clones refer to the same transaction, so parts of the closure can run concurrently.
///
/// After the closure returns, operations on any remaining clone fail with [`Error::Invalid`].
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{Error, txn::{OptimisticTxnContext, OptimisticTxnRunner}};
/// let increment = |t: OptimisticTxnContext| async move {
///     let visits = t.get::<u32>("/visits").await?.unwrap_or(0) + 1;
///     t.set("/visits", &visits)?;
///     Ok::<_, Error>(visits)
/// };
/// assert_eq!(OptimisticTxnRunner::new().on(&client).run(increment).await?, 1);
/// # Ok(()) });
/// ```
#[derive(Clone)]
pub struct OptimisticTxnContext {
    client: Client,
    /// Whether an earlier attempt had a conflict. Reads then sync first, because the connected server may not have
    /// applied the conflicting write yet.
    is_retry: bool,
    state: Arc<Mutex<OptimisticTxnAttemptState>>,
}

#[derive(Debug, Default)]
struct OptimisticTxnAttemptState {
    rw_set: ReadWriteSet,
    has_ended: bool,
}

/// The reads and buffered writes of a transaction, keyed by path.
#[derive(Debug, Clone, Default)]
pub(super) struct ReadWriteSet {
    pub(super) reads: BTreeMap<String, ReadSetEntry>,
    pub(super) writes: BTreeMap<String, OptimisticTxnBufferedWrite>,
}

/// The result of reading one path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ReadSetEntry {
    Present {
        /// The data, or `None` if it is null.
        data: Option<Bytes>,
        version: i32,
    },
    /// The znode does not exist. `highest` is its topmost missing ancestor, or the path itself if its parent exists.
    Absent { highest: String },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum OptimisticTxnBufferedWrite {
    Put(Bytes),
    Delete,
}

impl OptimisticTxnContext {
    pub(super) fn begin(client: &Client, is_retry: bool) -> Self {
        OptimisticTxnContext { client: client.clone(), is_retry, state: Arc::default() }
    }

    pub(super) fn end(&self) -> ReadWriteSet {
        let mut state = self.state.lock();
        state.has_ended = true;
        std::mem::take(&mut state.rw_set)
    }

    /// Returns the data of the znode at `path`, or `None` if it does not exist.
    ///
    /// # Errors
    /// Returns [`Error::Client`] if the server rejects the read, for example with `NOAUTH`.
    pub async fn read(&self, path: &str) -> Result<Option<Bytes>, Error> {
        check_path(path)?;
        if let Some(OptimisticTxnCachedData(data)) = self.active_state()?.rw_set.cached(path) {
            return Ok(data);
        }
        if self.is_retry {
            until_answered(|| self.client.sync(path)).await?;
        }
        let seen = self.fetch(path).await?;
        // A clone may have read the same path concurrently. Keep the first result, so that both see the same data.
        let mut state = self.active_state()?;
        let seen = state.rw_set.reads.entry(path.to_owned()).or_insert(seen);
        Ok(seen.data())
    }

    /// Reads the znode at `path` and decodes it with `codec`. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Returns [`Error::Payload`] if decoding fails, or an error of [`OptimisticTxnContext::read`].
    pub async fn get_as<T>(&self, codec: &(impl Codec<T> + Sync), path: &str) -> Result<Option<T>, Error> {
        let data = self.read(path).await?;
        let decode = |data| codec.decode(&data).map_err(|source| Error::payload(path, source));
        data.map(decode).transpose()
    }

    /// Reads the znode at `path` and decodes it as JSON. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Returns [`Error::Payload`] if decoding fails, or an error of [`OptimisticTxnContext::read`].
    #[cfg(feature = "json")]
    pub async fn get<T: serde::Serialize + serde::de::DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Error> {
        self.get_as(&crate::common::codec::JsonCodec, path).await
    }

    /// Buffers a write of `data` to `path`.
    ///
    /// If the znode does not exist, the commit creates it as a persistent znode with the client's default ACL. Its
    /// parent must then exist or be written in the same transaction.
    ///
    /// # Errors
    /// Returns [`Error::Path`] if the path is invalid.
    pub fn write(&self, path: &str, data: impl Into<Bytes>) -> Result<(), Error> {
        self.record(path, OptimisticTxnBufferedWrite::Put(data.into()))
    }

    /// Like [`OptimisticTxnContext::write`], but encodes `value` with `codec`.
    ///
    /// # Errors
    /// Returns [`Error::Payload`] if encoding fails, or [`Error::Path`] if the path is invalid.
    pub fn set_as<T>(&self, codec: &impl Codec<T>, path: &str, value: &T) -> Result<(), Error> {
        self.write(path, codec.encode(value).map_err(|source| Error::payload(path, source))?)
    }

    /// Like [`OptimisticTxnContext::write`], but encodes `value` as JSON.
    ///
    /// # Errors
    /// Returns [`Error::Payload`] if encoding fails, or [`Error::Path`] if the path is invalid.
    #[cfg(feature = "json")]
    pub fn set<T: serde::Serialize + serde::de::DeserializeOwned>(&self, path: &str, value: &T) -> Result<(), Error> {
        self.set_as(&crate::common::codec::JsonCodec, path, value)
    }

    /// Buffers the deletion of `path`. If the znode does not exist, the commit only checks that it is still missing,
    /// as it does after a read.
    ///
    /// # Errors
    /// Returns [`Error::Path`] if the path is invalid.
    pub fn delete(&self, path: &str) -> Result<(), Error> {
        self.record(path, OptimisticTxnBufferedWrite::Delete)
    }

    fn record(&self, path: &str, write: OptimisticTxnBufferedWrite) -> Result<(), Error> {
        check_path(path)?;
        self.active_state()?.rw_set.writes.insert(path.to_owned(), write);
        Ok(())
    }

    async fn fetch(&self, path: &str) -> Result<ReadSetEntry, Error> {
        match if_exists(|| self.client.get_nullable_data(path)).await? {
            Some((data, stat)) => Ok(ReadSetEntry::Present { data, version: stat.version }),
            None => ReadSetEntry::absent(&self.client, path).await,
        }
    }

    fn active_state(&self) -> Result<MutexGuard<'_, OptimisticTxnAttemptState>, Error> {
        let state = self.state.lock();
        if state.has_ended { Err(Error::Invalid("the transaction has already ended".to_owned())) } else { Ok(state) }
    }
}

/// The transaction's view of a path: its data, or `None` if the znode is absent.
struct OptimisticTxnCachedData(Option<Bytes>);

impl ReadWriteSet {
    /// Returns the buffered write or the earlier read of `path`, if there is one.
    fn cached(&self, path: &str) -> Option<OptimisticTxnCachedData> {
        let written = self.writes.get(path).map(|write| match write {
            OptimisticTxnBufferedWrite::Put(data) => Some(data.clone()),
            OptimisticTxnBufferedWrite::Delete => None,
        });
        written.or_else(|| self.reads.get(path).map(ReadSetEntry::data)).map(OptimisticTxnCachedData)
    }
}

impl ReadSetEntry {
    /// Returns the record for `path`, which was found missing. Reads its ancestors to find the topmost missing one.
    pub(super) async fn absent(client: &Client, path: &str) -> Result<Self, Error> {
        let mut highest = path;
        // Stop at `/`, which can itself be missing under a chroot.
        while highest != "/" && !is_present(client, path::parent(highest)).await? {
            highest = path::parent(highest);
        }
        Ok(ReadSetEntry::Absent { highest: highest.to_owned() })
    }

    fn data(&self) -> Option<Bytes> {
        match self {
            ReadSetEntry::Present { data, .. } => Some(data.clone().unwrap_or_default()),
            ReadSetEntry::Absent { .. } => None,
        }
    }
}

impl fmt::Debug for OptimisticTxnContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.lock();
        let (reads, writes) = (state.rw_set.reads.keys(), state.rw_set.writes.keys());
        f.debug_struct("OptimisticTxnContext").field("read", &reads).field("written", &writes).finish_non_exhaustive()
    }
}
