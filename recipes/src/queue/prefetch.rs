//! Prefetching: claims items before the consumer requests them, to hide the round trips to the server.

use std::collections::{BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use menagerie_core::client::{Client, WeakClient};
use menagerie_core::wire::path;
use tokio::sync::oneshot;

use super::backlog::{QueueBacklogItemCache, QueueItemReservation, QueueItemSearchResult};
use super::delivery::QueueDelivery;
use super::take::{QueueItemTaker, QueueTakeOutcome};
use crate::common::error::Error;
use crate::common::shutdown::RecipeShutdownSignal;
use crate::reliable_write::cleanup::{self, PendingDeleteToken};
use crate::session::binding::next_session;
use crate::session::timeout::wait_label;

/// The prefetch state of one delivery stream.
pub(super) struct QueueItemPrefetcher<T> {
    consumer: QueueItemTaker<T>,
    /// The pending claims, in queue order.
    claims: VecDeque<PendingQueueItemClaim<T>>,
    /// The name of the item to deliver next, if it is free.
    preferred: Option<String>,
}

impl<T: Send + Sync + 'static> QueueItemPrefetcher<T> {
    pub(super) fn new(consumer: QueueItemTaker<T>) -> Self {
        QueueItemPrefetcher { consumer, claims: VecDeque::new(), preferred: None }
    }

    /// Waits for the next delivery. An item whose lock was lost in the meantime is released and skipped.
    ///
    /// Returns `None` after `stop` is triggered. A claim in progress is completed first, because dropping it would use
    /// up a delivery.
    pub(super) async fn next_until(&mut self, stop: &RecipeShutdownSignal) -> Result<Option<QueueDelivery<T>>, Error> {
        let Some(client) = stop.run_until_requested(self.consumer.config.client()).await.transpose()? else {
            return Ok(None);
        };
        let mut session = client.bind_session();
        loop {
            match self.next_in(session, stop).await {
                Err(Error::SessionExpired) => {
                    self.claims.clear();
                    session = next_session(&client)?;
                }
                outcome => return outcome,
            }
        }
    }

    /// Releases the prefetched items in the background, and makes the item `name` the next delivery if it is free by
    /// then.
    pub(super) fn restart_at(&mut self, name: &str) {
        self.claims.clear();
        self.preferred = Some(name.to_owned());
    }

    /// Starts to release the prefetched items. The returned future resolves when the deletes of their locks have ended.
    pub(super) fn release(mut self) -> impl Future<Output = ()> + use<T> {
        // Use the newest claim's client, because earlier claims may belong to an expired session.
        let (client, locks) = (self.claims.back().map(|claim| claim.client.clone()), self.consumer.config.locks());
        self.claims.clear();
        async move {
            if let Some(client) = client.and_then(|client| client.upgrade()) {
                cleanup::until_descendants_deleted(&client, &locks).await;
            }
        }
    }

    async fn next_in(
        &mut self,
        client: Client,
        stop: &RecipeShutdownSignal,
    ) -> Result<Option<QueueDelivery<T>>, Error> {
        let consumer = self.consumer.clone();
        let _wait_label = wait_label(&client, "queue", &consumer.config.root);
        let backlog = consumer.shared_backlog.get_or_create(&consumer.config, &client);
        if let Some(name) = self.preferred.take() {
            backlog.prefer(name);
        }
        while !stop.is_requested() {
            let mut changed = pin!(backlog.changed());
            changed.as_mut().enable();
            // If `stop` cancels `fill`, do not return yet: a claim that `fill` has started must complete.
            let due_in = stop.run_until_requested(self.fill(&client, &backlog)).await.transpose()?.flatten();
            let Some(first) = self.claims.front_mut() else {
                stop.run_until_requested(consumer.wait(&backlog, changed, due_in)).await;
                continue;
            };
            let attempt = (&mut first.result).await;
            self.claims.pop_front();
            // The sender is dropped if the client's runtime shuts down. The next iteration then fails.
            if let QueueTakeOutcome::Taken(mut delivery) = attempt.unwrap_or(Ok(QueueTakeOutcome::Missed))?
                && delivery.count_if_prefetched(&backlog).await?
            {
                consumer.shared_backlog.retain(&backlog);
                return Ok(Some(*delivery));
            }
        }
        Ok(None)
    }

    /// Starts claims up to the prefetch limit. If too few items are available, returns the time until a delayed item is
    /// due or a directory must be listed again, if either is pending.
    async fn fill(&mut self, client: &Client, backlog: &Arc<QueueBacklogItemCache>) -> Result<Option<Duration>, Error> {
        while self.claims.len() <= self.consumer.config.prefetch {
            match backlog.pick(&self.consumer.config, client, &BTreeSet::new(), self.claims.is_empty()).await? {
                QueueItemSearchResult::Item(reserved) => {
                    // The caller is waiting for the first claim, so that one counts as a delivery at once.
                    let is_prefetch = !self.claims.is_empty();
                    self.claims.push_back(spawn_claim(self.consumer.clone(), client, reserved, is_prefetch));
                }
                QueueItemSearchResult::Nothing(due_in) => return Ok(due_in),
            }
        }
        Ok(None)
    }
}

/// A claim that runs in the background. Dropping it releases the item.
struct PendingQueueItemClaim<T> {
    result: oneshot::Receiver<Result<QueueTakeOutcome<T>, Error>>,
    client: WeakClient,
    /// The path of the item's lock.
    lock: String,
    /// Set on drop and shared with the claim's task. Later takes wait for the token. They would otherwise skip the item
    /// until the task has noticed the drop and has started to delete the lock.
    release: Arc<OnceLock<PendingDeleteToken>>,
}

impl<T> Drop for PendingQueueItemClaim<T> {
    fn drop(&mut self) {
        if !self.result.is_terminated()
            && let Some(client) = self.client.upgrade()
        {
            self.release.get_or_init(|| cleanup::announce_delete(&client, &self.lock));
        }
    }
}

/// Claims an item in a background task, which continues while the consumer works.
fn spawn_claim<T: Send + Sync + 'static>(
    consumer: QueueItemTaker<T>,
    client: &Client,
    reserved: QueueItemReservation,
    is_prefetch: bool,
) -> PendingQueueItemClaim<T> {
    let (mut sender, result) = oneshot::channel();
    let (lock, release) = (path::join(&consumer.config.locks(), &reserved.name), Arc::new(OnceLock::new()));
    let (session, task_release) = (client.clone(), Arc::clone(&release));
    client.spawn(async move {
        tokio::select! {
            biased;
            () = sender.closed() => {}
            attempt = consumer.claim(&session, reserved, is_prefetch) => drop(sender.send(attempt)),
        }
        drop(task_release);
    });
    PendingQueueItemClaim { result, client: client.downgrade(), lock, release }
}
