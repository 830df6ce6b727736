//! Fencing, which keeps a former holder from writing: tokens for external resources, and fenced multis for znodes.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::client::{Client, CreateOptions, MultiBuilder, MultiOpOutcome, Version};
use menagerie_core::wire::{ErrorCode, Zxid};

use crate::common::error::{Error, GuardLossReason};

/// A number that increases with each new holder of a lock.
///
/// The token is the czxid of the znode with which the holder joined the queue. Unlike the sequence number in the
/// znode's name, it keeps increasing when the lock's parent znode is deleted and recreated.
///
/// A token protects an external resource only if that resource remembers the highest token it has seen and rejects
/// lower ones. To protect writes to znodes, use [`LockGuard::fenced`](crate::lock::LockGuard::fenced) instead, which
/// checks the lock and writes in one multi.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::Lock;
/// let lock = Lock::at("/lock").on(&client);
/// let first = lock.acquire().await?;
/// let token = first.token();
/// first.release().await?;
/// let second = lock.acquire().await?;
/// assert!(second.token() > token && second.token().number() > 0);
/// # drop(second);
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "json", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "json", serde(transparent))]
pub struct FencingToken(i64);

impl FencingToken {
    /// Returns the token as an integer, to pass to an external resource.
    pub fn number(self) -> i64 {
        self.0
    }
}

impl From<Zxid> for FencingToken {
    fn from(czxid: Zxid) -> Self {
        FencingToken(czxid.0)
    }
}

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A batch of writes that is applied atomically, and only if a guard is still held.
///
/// Created by the `fenced` method of a guard.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{CreateMode, Error, Lock};
/// let guard = Lock::acquire("/lock").on(&client).await?;
/// let outcomes = guard.fenced().create("/report", "42", CreateMode::Persistent).commit().await?;
/// assert_eq!(outcomes.len(), 1);
///
/// client.delete(guard.path(), -1).await?; // simulate a delete by another client
/// let result = guard.fenced().set_data("/report", "43", -1).commit().await;
/// assert!(matches!(result, Err(Error::Lost { .. })));
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "nothing is sent until `commit` is called"]
pub struct FencedMulti {
    writes: MultiBuilder,
    /// The guard's znode paths, for error messages.
    path: String,
    /// The path and required version of a further znode that the guard depends on. The check is the multi's last
    /// operation, so it does not shift the indices of the caller's operations.
    version_check: Option<(String, i32)>,
    /// Keeps the version in `version_check` from being used for another fence until the multi has been queued.
    reservation: Option<Arc<()>>,
}

impl FencedMulti {
    /// Starts a multi that is applied only if all znodes in `held` exist.
    pub(crate) fn new<'a>(client: &Client, held: impl IntoIterator<Item = &'a str>) -> Self {
        let held: Vec<&str> = held.into_iter().collect();
        FencedMulti { path: held.join(", "), writes: client.multi_while(held), version_check: None, reservation: None }
    }

    /// Also requires that the znode at `path` has `version`. If it is missing or has another version, `commit` reports
    /// the guard as lost.
    pub(crate) fn while_version(self, path: String, version: i32, reservation: Arc<()>) -> Self {
        FencedMulti { version_check: Some((path, version)), reservation: Some(reservation), ..self }
    }

    /// Requires that the znode exists and has the given version. See [`MultiBuilder::check`].
    pub fn check(self, path: &str, version: impl Into<Version>) -> Self {
        FencedMulti { writes: self.writes.check(path, version), ..self }
    }

    /// Creates a znode. See [`Client::create`].
    pub fn create(self, path: &str, data: impl Into<Bytes>, options: impl Into<CreateOptions>) -> Self {
        FencedMulti { writes: self.writes.create(path, data, options), ..self }
    }

    /// Creates a znode and requests its `Stat`. See [`MultiBuilder::create_with_stat`] for the servers that support it.
    pub fn create_with_stat(self, path: &str, data: impl Into<Bytes>, options: impl Into<CreateOptions>) -> Self {
        FencedMulti { writes: self.writes.create_with_stat(path, data, options), ..self }
    }

    /// Sets a znode's data. See [`Client::set_data`].
    pub fn set_data(self, path: &str, data: impl Into<Bytes>, version: impl Into<Version>) -> Self {
        FencedMulti { writes: self.writes.set_data(path, data, version), ..self }
    }

    /// Deletes a znode. See [`Client::delete`].
    pub fn delete(self, path: &str, version: impl Into<Version>) -> Self {
        FencedMulti { writes: self.writes.delete(path, version), ..self }
    }

    /// Sends the batch, and returns one outcome for each operation, in order.
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if the guard is no longer held. Nothing was written.
    /// - [`Error::Client`] if the server rejects an operation. Nothing was written, and
    ///   [`multi_failure`](menagerie_core::client::Error::multi_failure) gives the zero-based index of that operation.
    /// - [`Error::Client`] if the connection is lost. The batch may or may not have been applied.
    ///
    /// # Cancel safety
    /// The batch is sent when this method is called. If the future is dropped, it may or may not be applied.
    pub fn commit(self) -> impl Future<Output = Result<Vec<MultiOpOutcome>, Error>> + Send + use<> {
        let FencedMulti { mut writes, path, version_check, reservation } = self;
        if let Some((checked, version)) = &version_check {
            writes = writes.check(checked, *version);
        }
        let sent = writes.commit();
        drop(reservation);
        async move {
            let checked = version_check.as_ref().map(|(checked, _)| checked.as_str());
            let mut outcomes = sent.await.map_err(|error| match error.code() {
                Some(ErrorCode::NoNode | ErrorCode::BadVersion) if checked.is_some() && error.path() == checked => {
                    Error::lost(path, GuardLossReason::NodeDeleted)
                }
                Some(ErrorCode::NoNode) if error.multi_failure().is_none() => {
                    Error::lost(error.path().unwrap_or(&path), GuardLossReason::NodeDeleted)
                }
                _ if error.is_closed() => Error::lost(path, GuardLossReason::SessionClosed),
                _ => error.into(),
            })?;
            if checked.is_some() {
                outcomes.pop();
            }
            Ok(outcomes)
        }
    }
}
