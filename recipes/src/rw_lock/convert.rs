//! Downgrading and upgrading a read-write lock without losing the position in the queue.
//!
//! The guard's znode is replaced by one of the other mode with the same sequence number, as in Curator since
//! CURATOR-621.

use menagerie_core::client::Version;
use menagerie_core::wire::{CreateMode, Zxid, path};
use tokio::time::Instant;
use tracing::debug;

use super::naming::RwLockContenderNamingScheme;
use super::{ReadGuard, RwLockGuard, RwLockMode, WriteGuard};
use crate::common::error::{Error, GuardLossReason};
use crate::common::retry::{children_or_empty, until_answered};
use crate::common::{number, random};
use crate::guard::held::HeldResource;
use crate::reliable_write::cleanup::until_descendants_deleted;
use crate::wait_queue::queue::contenders;
use crate::wait_queue::replacement::WaitQueueReplacementZnode;

impl WriteGuard {
    /// Converts this write guard into a read guard, with the same queue position and [token](HeldResource::token).
    ///
    /// Readers that are waiting directly behind this guard acquire the lock too. No writer can acquire it in between,
    /// because one multi replaces the write znode with a read znode. A revocation request that this guard has not yet
    /// received is discarded.
    ///
    /// This also succeeds after a disconnect has made this guard report a loss, if its znode still exists. No other
    /// client can then have held the lock in between, so the read guard is valid.
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if the lock was no longer held.
    /// - [`Error::Client`] if the server rejects a request. The lock is then released.
    ///
    /// # Cancel safety
    /// Dropping the future releases the lock.
    pub async fn downgrade(self) -> Result<ReadGuard, Error> {
        let replacement = self.replacement(RwLockMode::Write, RwLockMode::Read)?;
        let RwLockGuard { held, params, .. } = self;
        let (writer, token, mut hold_options) = (held.path().to_owned(), held.token(), held.remaining_options());
        let began = Instant::now();
        let (client, old_cleanup) = held.into_parts();
        let cleanup = replacement.arm();
        let payload = params.payload.clone();
        let swap = || replacement.create(client.multi().delete(&writer, Version::Any), &payload);
        replacement.apply(swap).await?;
        old_cleanup.disarm();
        let (node, node_loss) = replacement.watch().await?;
        // The lease keeps running during the requests above, which take long if the client is disconnected.
        hold_options.lease = hold_options.lease.map(|lease| lease.saturating_sub(began.elapsed()));
        let held = HeldResource::new(client, node, node_loss, cleanup, hold_options).with_token(token);
        debug!(path = held.path(), %token, "downgraded");
        Ok(RwLockGuard::new(held, params))
    }
}

impl ReadGuard {
    /// Tries to convert this read guard into a write guard, without waiting.
    ///
    /// Succeeds only if the lock has no other holders or waiters. The write guard has the same queue position and a new
    /// [token](HeldResource::token). Otherwise returns `Ok(Err(guard))` with the unchanged read guard.
    ///
    /// As with [`WriteGuard::downgrade`], the new guard is valid even if this one was lost through a disconnect.
    ///
    /// This method does not wait, because two readers that both wait to upgrade would deadlock. If it fails, release
    /// the lock and acquire it for writing. Other writers may go first.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use menagerie_recipes::RwLock;
    /// let lock = RwLock::at("/table").on(&client);
    /// let (first, second) = (lock.read().await?, lock.read().await?);
    /// let first = first.try_upgrade().await?.err().ok_or("upgraded despite another reader")?;
    /// second.release().await?;
    /// let writer = first.try_upgrade().await?.map_err(|_| "the only reader could not upgrade")?;
    /// # drop(writer);
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if the lock was no longer held.
    /// - [`Error::Client`] if the server rejects a request. The lock is then released.
    ///
    /// # Cancel safety
    /// Dropping the future releases the lock.
    pub async fn try_upgrade(self) -> Result<Result<WriteGuard, ReadGuard>, Error> {
        until_descendants_deleted(self.client(), path::parent(self.path())).await;
        if !self.is_alone(&[self.path()]).await? {
            // A lagging server may still list a contender that has left.
            until_answered(|| self.client().sync(self.path())).await?;
            if !self.is_alone(&[self.path()]).await? {
                return Ok(Err(self));
            }
        }
        let replacement = self.replacement(RwLockMode::Read, RwLockMode::Write)?;
        let cleanup = replacement.arm();
        let claim = || {
            let multi = self.client().multi().check(self.path(), Version::Any);
            replacement.create(multi, &self.params.payload)
        };
        replacement.apply(claim).await?;
        // New contenders now wait for the write znode. Check again for any that joined before it was created.
        if !self.is_alone(&[self.path(), replacement.path()]).await? {
            cleanup.finish().await?;
            return Ok(Err(self));
        }
        let RwLockGuard { held, params, .. } = self;
        let (node, node_loss) = replacement.watch().await?;
        let writer = HeldResource::new(held.client().clone(), node, node_loss, cleanup, held.remaining_options());
        held.release().await?;
        debug!(path = writer.path(), token = %writer.token(), "upgraded");
        Ok(Ok(RwLockGuard::new(writer, params)))
    }

    /// Returns `true` if the lock has no contenders other than the znodes in `own`. Fails with [`Error::Lost`] if
    /// this guard's znode is missing.
    async fn is_alone(&self, own: &[&str]) -> Result<bool, Error> {
        let directory = path::parent(self.path());
        let names = children_or_empty(self.client(), directory).await?;
        if !names.iter().any(|name| name == path::name(self.path())) {
            return Err(Error::lost(self.path(), GuardLossReason::NodeDeleted));
        }
        let scheme = RwLockContenderNamingScheme { naming: self.params.naming, mode: RwLockMode::Read };
        let queue = contenders(&scheme, directory, names)?;
        Ok(queue.iter().all(|(_, name)| own.iter().any(|own| path::name(own) == name)))
    }
}

impl<A> RwLockGuard<A> {
    /// Prepares the znode that replaces this guard's znode in mode `to`.
    fn replacement(&self, from: RwLockMode, to: RwLockMode) -> Result<WaitQueueReplacementZnode, Error> {
        let (naming, path) = (self.params.naming, self.held.path());
        let Some(digits) = naming.digits(from, path::name(path)) else {
            return Err(Error::malformed(path, "expected a sequence number"));
        };
        let czxid = Zxid(self.held.token().number());
        let name = naming.prefix(to, random::guid()) + &number::replacement_digits(digits, czxid);
        Ok(WaitQueueReplacementZnode::new(self.held.client(), path::parent(path), &name, CreateMode::Ephemeral))
    }
}
