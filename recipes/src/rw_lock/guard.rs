//! The guards of an [`RwLock`](super::RwLock).

use std::marker::PhantomData;
use std::ops::Deref;

use bytes::Bytes;

use super::{Read, RwNaming, Write};
use crate::common::error::Error;
use crate::guard::fence::Fenced;
use crate::guard::held::Held;

/// A guard that holds an [`RwLock`](super::RwLock) for reading.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::rw_lock::{ReadGuard, RwLock};
/// let table = RwLock::at("/table").on(&client);
/// let readers: [ReadGuard; 2] = [table.read().await?, table.read().await?];
/// assert!(table.write().try_acquire().await?.is_none());
/// drop(readers);
/// let writer = table.write().await?;
/// # Ok(()) });
/// ```
pub type ReadGuard = RwGuard<Read>;

/// A guard that holds an [`RwLock`](super::RwLock) for writing.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::rw_lock::{RwLock, WriteGuard};
/// let table = RwLock::at("/table").on(&client);
/// let writer: WriteGuard = table.write().await?;
/// assert!(table.read().try_acquire().await?.is_none());
/// let reader = writer.downgrade().await?; // done writing, but still reading
/// assert!(table.read().try_acquire().await?.is_some());
/// # Ok(()) });
/// ```
pub type WriteGuard = RwGuard<Write>;

/// A guard that holds an [`RwLock`](super::RwLock) with access `A`.
///
/// Dropping the guard releases the lock in the background. Use [`RwGuard::release`] to wait for the result.
///
/// The guard dereferences to [`Held`], which provides [`lost`](Held::lost), [`is_valid`](Held::is_valid),
/// [`token`](Held::token) and [`run`](Held::run).
///
/// ```
/// # use menagerie_core::{client::Version, wire::CreateMode};
/// # menagerie_recipes::testing::doc_example(async |client| {
/// # client.create("/rows", "", CreateMode::Persistent).await?;
/// use menagerie_recipes::RwLock;
/// let writer = RwLock::write("/table").on(&client).await?;
/// writer.fenced().set_data("/rows", "new", Version::Any).commit().await?;
/// writer.release().await?;
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "dropping the guard releases the lock"]
pub struct RwGuard<A> {
    pub(super) held: Held,
    pub(super) params: RwNodeParams,
    access: PhantomData<A>,
}

/// The acquisition options that an upgrade or downgrade needs to create the new znode.
#[derive(Debug, Clone)]
pub(super) struct RwNodeParams {
    pub(super) naming: RwNaming,
    pub(super) payload: Bytes,
}

impl<A> RwGuard<A> {
    pub(super) fn new(held: Held, params: RwNodeParams) -> Self {
        RwGuard { held, params, access: PhantomData }
    }

    /// Releases the lock, and waits until its znode is deleted.
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if the lock was no longer held.
    /// - [`Error::Client`] if the server rejects the delete. The znode then remains until the session ends.
    ///
    /// # Cancel safety
    /// The release starts when this method is called. Dropping the future does not cancel it.
    pub fn release(self) -> impl Future<Output = Result<(), Error>> + Send + use<A> {
        self.held.release()
    }

    /// Starts a multi that is applied only if the lock is still held.
    pub fn fenced(&self) -> Fenced {
        self.held.fenced()
    }
}

impl<A> Deref for RwGuard<A> {
    type Target = Held;

    fn deref(&self) -> &Held {
        &self.held
    }
}
