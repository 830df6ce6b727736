//! Replaces a znode in a wait queue without changing its position. This is needed because a znode cannot be renamed or
//! moved to another session.
//!
//! The replacement reuses the original's sequence number, so it is not created as a sequential znode. Its name contains
//! a new GUID, so if it exists, an earlier attempt succeeded and its reply was lost.

use bytes::Bytes;
use menagerie_core::client::{Client, MultiBuilder};
use menagerie_core::wire::{CreateMode, ErrorCode, path};

use crate::common::error::{Error, GuardLossReason};
use crate::common::request_size;
use crate::common::retry::is_present;
use crate::guard::monitor::{CreatedZnodeId, NodeLossFuture, read_and_watch_node};
use crate::reliable_write::cleanup::{ZnodeCleanupGuard, ZnodeCleanupTarget};

/// A znode that is about to replace another one in a wait queue.
pub(crate) struct WaitQueueReplacementZnode {
    client: Client,
    path: String,
    mode: CreateMode,
}

impl WaitQueueReplacementZnode {
    pub(crate) fn new(client: &Client, directory: &str, name: &str, mode: CreateMode) -> Self {
        WaitQueueReplacementZnode { client: client.clone(), path: path::join(directory, name), mode }
    }

    /// Arms a cleanup for the replacement. Call this before the create, unless the znode is durable and must stay
    /// reclaimable.
    ///
    /// The path is known in advance and requests are ordered, so the delete follows the create even if its reply is
    /// lost.
    pub(crate) fn arm(&self) -> ZnodeCleanupGuard {
        ZnodeCleanupGuard::arm_for(&self.client, self.mode, ZnodeCleanupTarget::Unique(self.path.clone()))
    }

    /// Adds the create of the replacement znode to `multi`.
    pub(crate) fn create(&self, multi: MultiBuilder, data: &Bytes) -> MultiBuilder {
        multi.create(&self.path, data.clone(), self.mode)
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Retries `transaction` until it is known to be applied. If `transaction` deletes the original, it must do so
    /// before it creates the replacement, so that it succeeds even at a full quota of znodes.
    ///
    /// # Errors
    /// [`Error::Lost`] if a znode that the transaction depends on is missing.
    pub(crate) async fn apply(&self, transaction: impl Fn() -> MultiBuilder) -> Result<(), Error> {
        let mut may_have_applied = false;
        loop {
            let Err(error) = transaction().commit().await else { return Ok(()) };
            may_have_applied |= error.may_have_applied();
            match error.multi_failure() {
                Some((_, ErrorCode::NodeExists)) => return Ok(()),
                // The failed multi was ordered after the earlier attempts, so this read sees their effects.
                Some((_, ErrorCode::NoNode)) if may_have_applied && is_present(&self.client, &self.path).await? => {
                    return Ok(());
                }
                Some((_, ErrorCode::NoNode)) => {
                    return Err(Error::lost(error.path().unwrap_or_default(), GuardLossReason::NodeDeleted));
                }
                _ if error.is_retryable() => request_size::check_and_pause(&self.client, &error).await?,
                _ => return Err(error.into()),
            }
        }
    }

    /// Starts watching the replacement znode, which must have been created.
    pub(crate) async fn watch(self) -> Result<(CreatedZnodeId, NodeLossFuture), Error> {
        read_and_watch_node(&self.client, self.path).await
    }
}
