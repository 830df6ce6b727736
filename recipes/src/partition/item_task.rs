//! The life cycle of one item assigned to this member: acquire the item's lock, pass it to the application as a
//! `PartitionShareGuard`, and release the lock when the application gives it up.

use std::mem::DropGuard;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::{CreateMode, ErrorCode, path};
use tokio::sync::{mpsc, oneshot};
use tracing::{info, warn};

use super::share::{
    PartitionReleaseResultSender, PartitionShareGuard, PartitionShareRecallSignal, UndeliveredPartitionShare,
};
use crate::common::error::{Error, GuardLossReason};
use crate::common::retry::{self, Backoff, children_or_empty, until_answered};
use crate::guard::held::HeldResource;
use crate::guard::monitor::GuardLossPolicy;
use crate::reliable_write::parents::MissingParentPolicy;
use crate::reliable_write::protected::LockNaming;
use crate::wait_queue::builder::AcquireOptions;
use crate::wait_queue::queue::{contenders, reject_semaphore};

/// The options that apply to all items of one member.
#[derive(Debug)]
pub(super) struct PartitionMemberOptions {
    /// The parent znode of the items' locks.
    pub(super) directory: String,
    /// The member's ID, stored in its lock znodes for operators to read.
    pub(super) id: String,
    pub(super) parents: MissingParentPolicy,
    pub(super) loss_policy: GuardLossPolicy,
    pub(super) release_within: Option<Duration>,
    pub(super) rebalance_delay: Duration,
}

/// The channel that delivers shares to the application.
pub(super) type PartitionShareSender = mpsc::Sender<Result<UndeliveredPartitionShare, Error>>;

/// The task that manages one item while it is assigned to this member.
pub(super) struct PartitionItemLockTask {
    pub(super) client: Client,
    pub(super) item: String,
    pub(super) options: Arc<PartitionMemberOptions>,
    pub(super) recall: PartitionShareRecallSignal,
    pub(super) offers: PartitionShareSender,
}

/// A lock that the application has handed back, with the reply channel if it called `release`.
struct ReturnedPartitionItemLock {
    held: HeldResource,
    reply: Option<PartitionReleaseResultSender>,
}

impl PartitionItemLockTask {
    /// Acquires the item's lock, and passes it to the application as a share (a `PartitionShareGuard`).
    ///
    /// After a recall (the signal that this member must give up the item), waits for the release, and forces it if
    /// `release_within` is set and elapses. Also returns if the application releases the share without a recall.
    /// Dropping the future ends any outstanding share.
    ///
    /// # Errors
    /// Fails if [`Self::acquire`] fails, if the lock cannot be regained, or if the server rejects the deletion of its
    /// znode. Another attempt to acquire the item would wait behind that znode, possibly forever.
    pub(super) async fn run(&self) -> Result<(), Error> {
        let mut held = tokio::select! {
            biased;
            () = self.recall.wait() => return Ok(()),
            held = self.acquire() => held?,
        };
        loop {
            let Some(returned) = self.offer_share(held).await? else { return Ok(()) };
            held = returned.held;
            let mut reply = returned.reply;
            if let Some(loss) = held.lost().loss().filter(|_| !self.recall.is_set()) {
                send_reply(reply.take(), Err(Error::lost(held.path(), loss)));
                tokio::select! {
                    biased;
                    () = self.recall.wait() => {}
                    // The lock znode may have survived. If so, no other member held the item, so offer it again.
                    regained = held.regain() => {
                        regained?;
                        continue;
                    }
                }
            }
            return self.release(held, reply).await;
        }
    }

    /// Releases the item's lock, and waits until it may be acquired again. A member that is leaving gives up during a
    /// long outage.
    async fn release(&self, held: HeldResource, reply: Option<PartitionReleaseResultSender>) -> Result<(), Error> {
        let confirmed = held.until_released();
        let released = held.release().await;
        send_reply(reply, released.clone());
        if matches!(released, Err(Error::Client(_))) {
            return released;
        }
        tokio::select! {
            biased;
            confirmed = confirmed => confirmed?,
            () = self.recall.leaving() => {}
        }
        self.pause().await
    }

    /// Acquires the item's lock, and retries for as long as the item's znode is unusable or a quota refuses the lock.
    ///
    /// Failing instead would move the item to the next member, which would fail too, until no member is left.
    async fn acquire(&self) -> Result<HeldResource, Error> {
        let PartitionMemberOptions { directory, id, parents, loss_policy, .. } = &*self.options;
        let mut options = AcquireOptions {
            payload: Bytes::copy_from_slice(id.as_bytes()),
            parents: Some(*parents),
            ..AcquireOptions::new(Some(self.client.clone()), path::join(directory, &self.item), "partition")
        };
        options.hold_options.loss_policy = *loss_policy;
        let mut backoff = Backoff::new();
        loop {
            let attempt = async {
                if !backoff.is_initial() {
                    // Check with a read first. Otherwise each retry would create a znode that may not be deletable.
                    let names = children_or_empty(&self.client, &options.path).await?;
                    contenders(&LockNaming::Curator, &options.path, names)?;
                    reject_semaphore(&self.client, &options.path).await?;
                }
                options.wait(LockNaming::Curator).await
            };
            match attempt.await {
                Err(error) if error.is_quota_exceeded() || self.is_item_specific(&options.path, &error).await? => {
                    if backoff.is_initial() {
                        warn!(
                            path = options.path,
                            %error,
                            "cannot acquire partition item; retrying. Repair or delete its znode, or raise an exceeded quota"
                        );
                    }
                    backoff.pause().await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Returns `true` if the cause of `error` is the item's own znode at `path`, and not the parent of all items.
    async fn is_item_specific(&self, path: &str, error: &Error) -> Result<bool, Error> {
        let Error::Client(error) = error else { return Ok(matches!(error, Error::ForeignNames { .. })) };
        if !matches!(error.code(), Some(ErrorCode::NoAuth | ErrorCode::NoChildrenForEphemerals)) {
            return Ok(false);
        }
        // Test whether the parent accepts a create, without leaving a znode behind. The server checks the parent's ACL
        // before it checks for an existing znode.
        let probe = || self.client.multi().create(path, "", CreateMode::Persistent).delete(path, Version::Any).commit();
        let Err(error) = until_answered(probe).await else { return Ok(true) };
        let Some((index, code)) = error.multi_failure() else { return Err(error.into()) };
        Ok(index > 0 || code == ErrorCode::NodeExists)
    }

    /// Sends the lock to the application in a `PartitionShareGuard`, and waits until the application gives it up.
    ///
    /// Returns `None` if the lock was released by force because `release_within` elapsed.
    async fn offer_share(&self, held: HeldResource) -> Result<Option<ReturnedPartitionItemLock>, Error> {
        let held = Arc::new(held);
        // Release the lock if this task is dropped while the application still holds the share.
        let _release_on_drop = DropGuard::new(Arc::downgrade(&held), |held| {
            if let Some(held) = held.upgrade() {
                drop(held.force_release(GuardLossReason::Released));
            }
        });
        let (share, mut on_release) =
            PartitionShareGuard::new(self.item.clone(), Arc::clone(&held), self.recall.clone());
        let offer = UndeliveredPartitionShare::new(share);
        let reply = tokio::select! {
            biased;
            reply = async {
                // A failed send means that `PartitionShareStream` was dropped, so the member task is stopping too.
                drop(self.offers.send(Ok(offer.clone())).await);
                (&mut on_release).await
            } => Some(reply),
            () = self.recalled_or_lost(&held) => {
                // If the application has not received the share yet, withdrawing it releases it immediately.
                drop(offer.take());
                self.wait_for_release(on_release).await
            }
        };
        let Some(reply) = reply else {
            info!(item = self.item, path = held.path(), "partition share not released in time; revoking it");
            let cleanup = held.force_release(GuardLossReason::Revoked);
            let confirmed = cleanup.outcome();
            cleanup.finish_or_expire().await?;
            // As in `release`, only a member that is leaving gives up during a long outage.
            return tokio::select! {
                biased;
                confirmed = confirmed => Ok(confirmed.map(|_| None)?),
                () = self.recall.leaving() => Ok(None),
            };
        };
        Ok(Arc::into_inner(held).map(|held| ReturnedPartitionItemLock { held, reply: reply.ok() }))
    }

    async fn recalled_or_lost(&self, held: &HeldResource) {
        tokio::select! {
            biased;
            () = self.recall.wait() => {}
            _loss = held.lost() => {}
        }
    }

    /// Waits for the share to be released. Returns `None` if `release_within` elapses first.
    async fn wait_for_release<T>(
        &self,
        on_release: oneshot::Receiver<T>,
    ) -> Option<Result<T, oneshot::error::RecvError>> {
        match self.options.release_within {
            Some(limit) => tokio::time::timeout(limit, on_release).await.ok(),
            None => Some(on_release.await),
        }
    }

    /// Waits before the item is acquired again. This prevents a busy loop if the application keeps releasing an item
    /// that is still assigned to this member.
    async fn pause(&self) -> Result<(), Error> {
        // Stop waiting at the timeout or at a recall, whichever comes first.
        drop(tokio::time::timeout(self.options.rebalance_delay.max(retry::RETRY_DELAY), self.recall.wait()).await);
        Ok(())
    }
}

fn send_reply(reply: Option<PartitionReleaseResultSender>, outcome: Result<(), Error>) {
    if let Some(reply) = reply {
        // A failed send means that the caller is no longer waiting for the outcome.
        drop(reply.send(outcome));
    }
}
