//! Claims one item exclusively by creating its lock znode.

use bytes::Bytes;
use menagerie_core::client::{self, Client, MultiOpOutcome, Version};
use menagerie_core::wire::{CreateMode, ErrorCode, Zxid, path};
use tracing::debug;

use super::config::QueueConfig;
use super::item_read::QueueItemRead;
use crate::common::error::Error;
use crate::common::request_size;
use crate::common::retry::{Backoff, if_exists, until_answered, until_writable};
use crate::guard::held::{GuardLifetimeOptions, HeldResource};
use crate::guard::monitor::CreatedZnodeId;
use crate::reliable_write::cleanup::{ZnodeCleanupGuard, ZnodeCleanupTarget};
use crate::reliable_write::mark;
use crate::reliable_write::protected::is_owner;

/// The version of a lock znode right after this crate has claimed an item without prefetching.
///
/// The claiming multi writes the lock once after creating it. Other libraries do not, so a version check distinguishes
/// this crate's locks from theirs.
pub(super) const LOCK_VERSION: i32 = 1;

/// The version of a lock znode whose item is prefetched. A prefetch leaves the item's version unchanged, so the lock's
/// version must differ from [`LOCK_VERSION`] to make a late acknowledgement of the previous delivery fail.
pub(super) const PREFETCHED_LOCK_VERSION: i32 = 2;

/// An item that this consumer has locked.
pub(super) struct ClaimedQueueItem {
    pub(super) held: HeldResource,
    /// The path of the item's znode.
    pub(super) item: String,
    /// The item's version once this delivery is counted. Every later delivery increments it.
    pub(super) version: i32,
    /// The data of the item's lock znode: this consumer's name and a GUID. `Some` only if the item is prefetched, in
    /// which case its delivery count has not been incremented yet.
    pub(super) prefetched_by: Option<Bytes>,
}

/// The reason why an item that appeared to be free could not be claimed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ItemClaimFailure {
    /// Another consumer holds the lock, or has claimed or modified the item since it was read.
    Contended,
    /// The item no longer exists.
    Deleted,
    /// The item was deleted, replaced or made unreadable since it was read, so it must be read again.
    ObsoleteRead,
}

/// The outcome of one claiming multi.
enum ItemClaimOutcome {
    /// The claim succeeded. Holds the czxid of the lock znode.
    Won(Zxid),
    /// The item is not free.
    Lost(ItemClaimFailure),
    /// The claim must be checked and retried, for example after a lost reply or a missing locks directory.
    Unknown,
}

/// An attempt to claim an item that appears to be free.
pub(super) struct QueueItemClaimAttempt<'a> {
    pub(super) client: &'a Client,
    pub(super) config: &'a QueueConfig,
    pub(super) name: &'a str,
    pub(super) read: &'a QueueItemRead,
    /// Whether to leave the delivery count unchanged.
    pub(super) is_prefetch: bool,
}

impl QueueItemClaimAttempt<'_> {
    /// Claims the item, unless it is locked or has changed since it was read. Dropping the future leaves the item free.
    pub(super) async fn acquire(self) -> Result<Result<ClaimedQueueItem, ItemClaimFailure>, Error> {
        let (lock, item) = (path::join(&self.config.locks(), self.name), path::join(&self.config.items(), self.name));
        let mark = mark::new();
        let owner = mark::append(self.config.consumer.as_bytes(), &mark);
        until_writable(self.client).await;
        let cleanup = ZnodeCleanupGuard::arm(self.client, ZnodeCleanupTarget::Marked { path: lock.clone(), mark });
        let mut may_own_lock = false;
        let czxid = match self.try_until_known(&lock, &item, &owner, &mut may_own_lock).await? {
            Ok(czxid) => czxid,
            Err(failure) => {
                // An armed cleanup waits until the lock is readable, and deletes it only if this claim created it.
                if !may_own_lock {
                    cleanup.disarm();
                }
                return Ok(Err(failure));
            }
        };
        let node = CreatedZnodeId { path: lock, czxid };
        let hold_options =
            GuardLifetimeOptions { loss_policy: self.config.loss_policy, ..GuardLifetimeOptions::new("queue") };
        let held = HeldResource::from_marked(self.client, node, cleanup, hold_options);
        let prefetched_by = self.is_prefetch.then_some(owner);
        Ok(Ok(ClaimedQueueItem { held, item, version: self.read.version.wrapping_add(1), prefetched_by }))
    }

    /// Retries the claim until its outcome is known. Returns the lock's czxid if the claim succeeded.
    ///
    /// Sets `may_own_lock` if an attempt may have been applied, but the lock's ACL hides its owner.
    async fn try_until_known(
        &self,
        lock: &str,
        item: &str,
        owner: &Bytes,
        may_own_lock: &mut bool,
    ) -> Result<Result<Zxid, ItemClaimFailure>, Error> {
        let mut backoff = Backoff::new();
        loop {
            if self.read.is_obsolete(self.client, item, !backoff.is_initial()).await? {
                return Ok(Err(ItemClaimFailure::ObsoleteRead));
            }
            let multi = self.client.multi();
            let multi = multi.create(lock, owner.clone(), CreateMode::Ephemeral).set_data(lock, owner.clone(), 0);
            let multi = if self.is_prefetch {
                multi.set_data(lock, owner.clone(), LOCK_VERSION).check(item, Version::Is(self.read.version))
            } else {
                multi.set_nullable_data(item, self.read.data.clone(), Version::Is(self.read.version))
            };
            let outcome = match multi.commit().await {
                // Take the czxid from the `set_data` result, because the create returns no `Stat`.
                Ok(outcomes) => match outcomes.get(1) {
                    Some(MultiOpOutcome::Set { stat }) => ItemClaimOutcome::Won(stat.czxid),
                    _ => ItemClaimOutcome::Unknown,
                },
                Err(error) => self.classify_error(error).await?,
            };
            match outcome {
                ItemClaimOutcome::Won(czxid) => return Ok(Ok(czxid)),
                ItemClaimOutcome::Lost(failure) => return Ok(Err(failure)),
                ItemClaimOutcome::Unknown => {}
            }
            match self.find_own_lock(lock, owner).await {
                Ok(Some(czxid)) => return Ok(Ok(czxid)),
                Ok(None) => {}
                // The lock's ACL hides its owner. That is probably another consumer, so retry instead of failing. It
                // could still be this one, so the cleanup must stay armed.
                Err(error) if error.code() == Some(ErrorCode::NoAuth) => *may_own_lock = true,
                Err(error) => return Err(error.into()),
            }
            backoff.pause().await;
        }
    }

    async fn classify_error(&self, error: client::Error) -> Result<ItemClaimOutcome, Error> {
        match error.multi_failure() {
            Some((0, ErrorCode::NoNode)) => {
                self.config.create_missing_dir(self.client, &self.config.locks(), error).await?;
                Ok(ItemClaimOutcome::Unknown)
            }
            Some((_, ErrorCode::NoNode)) => Ok(ItemClaimOutcome::Lost(ItemClaimFailure::Deleted)),
            Some((_, ErrorCode::NodeExists | ErrorCode::BadVersion)) => {
                Ok(ItemClaimOutcome::Lost(ItemClaimFailure::Contended))
            }
            _ if error.may_have_applied() || error.is_retryable() => {
                // `probe` fails if the request seems to exceed the server's size limit. Returning is safe even if the
                // claim was applied, because the cleanup guard in `acquire` then deletes the lock.
                request_size::probe(self.client, &error).await?;
                debug!(item = self.name, %error, "retrying queue item claim");
                Ok(ItemClaimOutcome::Unknown)
            }
            _ => Err(error.into()),
        }
    }

    /// Returns the lock's czxid if an earlier attempt created it. Calls `sync` first, so the read is not stale.
    async fn find_own_lock(&self, lock: &str, owner: &Bytes) -> Result<Option<Zxid>, client::Error> {
        until_answered(|| self.client.sync(lock)).await?;
        let Some((found, stat)) = if_exists(|| self.client.get_data(lock)).await? else { return Ok(None) };
        Ok((found == *owner && is_owner(&self.client.downgrade(), &stat)).then_some(stat.czxid))
    }
}

/// Returns `true` if the item's own ACL has refused a claim. The first two operations of a claim create and write the
/// lock. If they are refused, no item can be claimed.
pub(super) fn is_item_denied(error: &client::Error) -> bool {
    matches!(error.multi_failure(), Some((2.., ErrorCode::NoAuth)))
}
