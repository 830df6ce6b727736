//! The guards of an [`RwLock`](super::RwLock).

use std::marker::PhantomData;
use std::ops::Deref;

use bytes::Bytes;

use super::{RwLockNaming, RwLockReadMarker, RwLockWriteMarker};
use crate::common::error::Error;
use crate::guard::fence::FencedMulti;
use crate::guard::held::HeldResource;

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
pub type ReadGuard = RwLockGuard<RwLockReadMarker>;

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
pub type WriteGuard = RwLockGuard<RwLockWriteMarker>;

/// A guard that holds an [`RwLock`](super::RwLock) with access `A`.
///
/// Dropping the guard releases the lock in the background. Use [`RwLockGuard::release`] to wait for the result.
///
/// The guard dereferences to [`HeldResource`], which provides [`lost`](HeldResource::lost),
/// [`is_valid`](HeldResource::is_valid), [`token`](HeldResource::token) and [`run`](HeldResource::run).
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
pub struct RwLockGuard<A> {
    pub(super) held: HeldResource,
    pub(super) params: RwLockConversionOptions,
    access: PhantomData<A>,
}

/// The acquisition options that an upgrade or downgrade needs to create the new znode.
#[derive(Debug, Clone)]
pub(super) struct RwLockConversionOptions {
    pub(super) naming: RwLockNaming,
    pub(super) payload: Bytes,
}

impl<A> RwLockGuard<A> {
    pub(super) fn new(held: HeldResource, params: RwLockConversionOptions) -> Self {
        RwLockGuard { held, params, access: PhantomData }
    }

    /// Releases the lock, and waits until its znode is deleted.
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if the lock was no longer held, or if no server has responded for
    ///   a session timeout.
    /// - [`Error::Client`] if the server rejects the delete. After `NOAUTH`, it is retried in the background.
    ///
    /// # Cancel safety
    /// The release starts when this method is called. Dropping the future does not cancel it.
    pub fn release(self) -> impl Future<Output = Result<(), Error>> + Send + use<A> {
        self.held.release()
    }

    /// Starts a multi that is applied only if the lock is still held.
    pub fn fenced(&self) -> FencedMulti {
        self.held.fenced()
    }
}

impl<A> Deref for RwLockGuard<A> {
    type Target = HeldResource;

    fn deref(&self) -> &HeldResource {
        &self.held
    }
}
