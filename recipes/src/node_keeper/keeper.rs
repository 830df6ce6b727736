//! A background task that keeps a znode in place with the desired data, despite deletions, writes by other clients and
//! session expiry.

use std::future::pending;
use std::mem::DropGuard;
use std::sync::{Arc, MutexGuard, OnceLock, Weak};

use bytes::Bytes;
use menagerie_core::client::{Client, ClientCloseDelayGuard, CreateOptions, WeakClient};
use menagerie_core::nonpoison::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tracing::{debug, warn};

use super::reconcile::NodeReconciler;
use super::spec::{MaintainedZnodeSpec, PersistentNodeStatus};
use super::stopping::{StoppingNodeKeeperGuard, until_cleaned_up};
use crate::common::error::{Error, GuardLossReason};
use crate::common::request_channel::{DrainOnDropReceiver, request_channel};
use crate::common::retry::Backoff;
use crate::session::binding::next_session;
use crate::session::outage::ShutdownOutageTimeout;

/// The number of recent updates that are kept even if their callers have stopped waiting. If the server rejects an
/// update, the one before it is written instead.
const MIN_RETAINED_UPDATES: usize = 16;

/// New data for the znode, and the channel on which to confirm the write.
type NodeKeeperSetDataRequest = (Bytes, NodeKeeperReplySender);

type NodeKeeperReplySender = oneshot::Sender<Result<(), Error>>;

/// A request that stops the background task of a [`NodeKeeper`].
#[derive(Debug)]
enum NodeKeeperStopRequest {
    /// See [`NodeKeeper::remove`].
    Remove(NodeKeeperReplySender),
    /// See [`NodeKeeper::abort`].
    Abort,
}

/// The earlier znode data that a [`NodeKeeper`]'s background task has gone back to because the newest update was
/// rejected, or `None` if there was no rejection. The next update clears it.
type NodeKeeperRollbackData = Arc<Mutex<Option<Bytes>>>;

/// Keeps the znode in place after its [`NodeKeeper`] is dropped, until this value is dropped too.
/// [`NodeKeeper::remove`] still deletes the znode.
#[derive(Debug)]
pub(crate) struct NodeKeepAliveGuard {
    _stop_tx: mpsc::UnboundedSender<NodeKeeperStopRequest>,
}

/// A handle to the task that keeps a znode in place. Dropping it deletes the znode in the background.
#[derive(Debug)]
pub(crate) struct NodeKeeper {
    client: WeakClient,
    path: String,
    create_options: CreateOptions,
    /// The task owns the queue, so that its end drops the reply senders.
    updates: Weak<NodeKeeperSetDataQueue>,
    reverted: NodeKeeperRollbackData,
    stop_tx: mpsc::UnboundedSender<NodeKeeperStopRequest>,
    status: watch::Receiver<PersistentNodeStatus>,
    /// `true` while another owner's znode occupies the path.
    is_displaced: watch::Receiver<bool>,
    outage_limit: ShutdownOutageTimeout,
    /// Whether the end of the session deletes the znode. If not, a drop must delay the closing of the client.
    is_ephemeral: bool,
    /// Guards that `drop` creates, and that the task holds until it ends. The first delays closing the client, and the
    /// second makes a new keeper of the same path wait.
    drop_guards: Arc<OnceLock<(ClientCloseDelayGuard, StoppingNodeKeeperGuard)>>,
}

impl Drop for NodeKeeper {
    fn drop(&mut self) {
        if !self.is_ephemeral
            && let Some(client) = self.client.upgrade()
        {
            self.drop_guards.get_or_init(|| (client.delay_close(), StoppingNodeKeeperGuard::new(&client, &self.path)));
        }
    }
}

impl NodeKeeper {
    /// Spawns the task, and waits until the znode exists for the first time or an error has stopped the task.
    pub(crate) async fn create(spec: MaintainedZnodeSpec) -> Result<Self, Error> {
        let mut keeper = NodeKeeper::start(spec);
        match keeper.status.wait_for(|status| !matches!(status, PersistentNodeStatus::Absent)).await.as_deref() {
            Ok(PersistentNodeStatus::Ended(error)) => return Err(error.clone()),
            Ok(_) => {}
            Err(_) => return Err(Error::lost(&keeper.path, GuardLossReason::SessionClosed)),
        }
        Ok(keeper)
    }

    /// Spawns the task. After an expiry it continues in a new session, unless the client is bound.
    fn start(spec: MaintainedZnodeSpec) -> Self {
        let queue = Arc::new(NodeKeeperSetDataQueue::default());
        let updates = Arc::downgrade(&queue);
        let (stop_tx, stop_rx) = request_channel();
        let (status_tx, status) = watch::channel(PersistentNodeStatus::Absent);
        let (displaced_tx, is_displaced) = watch::channel(false);
        let (path, outage_limit) = (spec.path.clone(), ShutdownOutageTimeout::new(&spec.client));
        let reverted = NodeKeeperRollbackData::default();
        let desired = DesiredZnodeDataState {
            written: spec.data.clone(),
            updates: queue,
            waiting: Vec::new(),
            is_reverting: false,
            reverted: Arc::clone(&reverted),
        };
        let (client, create_options, is_ephemeral) =
            (spec.client.downgrade(), spec.options(), spec.mode.is_ephemeral());
        let drop_guards = Arc::new(OnceLock::new());
        let task_guards = Arc::clone(&drop_guards);
        spec.client.clone().spawn(async move {
            run(spec, desired, stop_rx, status_tx, displaced_tx).await;
            drop(task_guards);
        });
        NodeKeeper {
            client,
            path,
            create_options,
            updates,
            reverted,
            stop_tx,
            status,
            is_displaced,
            outage_limit,
            is_ephemeral,
            drop_guards,
        }
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    pub(crate) fn status(&self) -> watch::Receiver<PersistentNodeStatus> {
        self.status.clone()
    }

    /// Waits until another owner's znode occupies the path. Queued updates are not lost: this keeper writes them when
    /// it recreates its znode.
    #[cfg_attr(not(feature = "json"), expect(dead_code, reason = "only service discovery uses it"))]
    pub(crate) async fn displaced(&self) {
        let mut is_displaced = self.is_displaced.clone();
        let has_ended = is_displaced.wait_for(|is_displaced| *is_displaced).await.is_err();
        if has_ended {
            pending::<()>().await;
        }
    }

    /// Returns a guard that keeps the znode in place after this `NodeKeeper` is dropped, for a caller that must first
    /// stop writing a child znode.
    pub(crate) fn keep_alive(&self) -> NodeKeepAliveGuard {
        NodeKeepAliveGuard { _stop_tx: self.stop_tx.clone() }
    }

    /// Sets the desired data. The update is queued immediately; the future only waits until this or newer data has been
    /// written. It fails if no server responds for a session timeout ([`ShutdownOutageTimeout`]), because applications
    /// call this during shutdown, for example to disable a service instance. If the server rejects the data, the future
    /// fails and the task continues with the previous data.
    ///
    /// # Errors
    /// Fails without queuing the update if `data` is too large for the request that would recreate the znode.
    pub(crate) fn set(&self, data: Bytes) -> Result<impl Future<Output = Result<(), Error>>, Error> {
        if let Some(client) = self.client.upgrade() {
            client.validate_create(&self.path, data.clone(), self.create_options.clone())?;
        }
        let (reply, reply_rx) = oneshot::channel();
        let mut reverted = self.reverted.lock();
        *reverted = None;
        // If the task has ended, `reply` is dropped, and the future below returns the task's error.
        if let Some(queue) = self.updates.upgrade() {
            push_update(&mut queue.lock(), (data, reply));
            queue.added.notify_one();
        } else {
            drop(reply);
        }
        drop(reverted);
        let written = async move { reply_rx.await.unwrap_or_else(|_| Err(self.fatal_error())) };
        Ok(self.outage_limit.apply(&self.path, written))
    }

    /// If the server rejected the newest update, returns the earlier data that the task has fallen back to. Returns
    /// `Some` at most once per rejection.
    #[cfg(feature = "json")]
    pub(crate) fn take_reverted(&self) -> Option<Bytes> {
        self.reverted.lock().take()
    }

    /// Deletes the znode and waits until it is gone. Dropping the future after the first poll does not cancel the
    /// delete.
    pub(crate) async fn remove(self) -> Result<(), Error> {
        let (reply, reply_rx) = oneshot::channel();
        drop(self.stop_tx.send(NodeKeeperStopRequest::Remove(reply)));
        reply_rx.await.unwrap_or_else(|_| Err(self.fatal_error()))
    }

    /// Stops the task because a later step of the recipe's start has failed. Unlike a drop, this keeps a znode that was
    /// adopted.
    pub(crate) fn abort(self) {
        drop(self.stop_tx.send(NodeKeeperStopRequest::Abort));
    }

    /// Returns the error that stopped the task.
    fn fatal_error(&self) -> Error {
        match &*self.status.borrow() {
            PersistentNodeStatus::Ended(error) => error.clone(),
            _ => Error::lost(&self.path, GuardLossReason::SessionClosed),
        }
    }
}

/// The updates that the task has not received yet, oldest first.
#[derive(Default)]
struct NodeKeeperSetDataQueue {
    updates: Mutex<Vec<NodeKeeperSetDataRequest>>,
    added: Notify,
}

impl NodeKeeperSetDataQueue {
    fn lock(&self) -> MutexGuard<'_, Vec<NodeKeeperSetDataRequest>> {
        self.updates.lock()
    }

    fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }
}

/// Appends `update`, and discards old updates whose callers have stopped waiting. The memory is therefore bounded by
/// the number of waiting callers, however long the znode cannot be written.
fn push_update(updates: &mut Vec<NodeKeeperSetDataRequest>, update: NodeKeeperSetDataRequest) {
    // Scan only a full vector, and leave it at most half full, so that the amortized cost is constant.
    if updates.len() == updates.capacity() {
        let mut newer = updates.len();
        updates.retain(|(_, reply)| {
            newer -= 1;
            newer < MIN_RETAINED_UPDATES || !reply.is_closed()
        });
        updates.reserve(updates.len());
    }
    updates.push(update);
}

/// Waits for the error that stops a keeper's task. Returns `None` if the task ends without an error.
pub(crate) async fn wait_for_failure(status: &mut watch::Receiver<PersistentNodeStatus>) -> Option<Error> {
    match status.wait_for(|status| matches!(status, PersistentNodeStatus::Ended(_))).await.as_deref() {
        Ok(PersistentNodeStatus::Ended(error)) => Some(error.clone()),
        _ => None,
    }
}

/// The data that the znode should have, and the queue of updates to it.
struct DesiredZnodeDataState {
    /// The data that was written last, or the initial data.
    written: Bytes,
    updates: Arc<NodeKeeperSetDataQueue>,
    /// The updates that are waiting for their data, or newer data, to be written. The last one is the desired data.
    waiting: Vec<NodeKeeperSetDataRequest>,
    /// Set from a rejection until the next success or quota backoff. New updates stay queued meanwhile, so that a
    /// stream of rejected updates cannot keep older data from being written.
    is_reverting: bool,
    reverted: NodeKeeperRollbackData,
}

impl DesiredZnodeDataState {
    /// Receives the queued updates, unless `is_reverting` is set, and returns the desired data.
    fn latest(&mut self) -> Bytes {
        if !self.is_reverting {
            let received = std::mem::take(&mut *self.updates.lock());
            for update in received {
                push_update(&mut self.waiting, update);
            }
        }
        self.waiting.last().map_or(&self.written, |(data, _)| data).clone()
    }

    /// Waits until an update is queued.
    async fn changed(&self) {
        while self.updates.is_empty() {
            self.updates.added.notified().await;
        }
    }

    /// Notifies the waiting callers that the data last returned by [`latest`](Self::latest) has been written.
    fn confirm_written(&mut self) {
        self.is_reverting = false;
        for (data, reply) in self.waiting.drain(..) {
            self.written = data;
            drop(reply.send(Ok(())));
        }
    }

    /// Fails the newest waiting update with `error`, and reverts to the data before it. Returns `error` if no update is
    /// waiting.
    fn reject(&mut self, error: Error) -> Result<(), Error> {
        let Some((_, reply)) = self.waiting.pop() else { return Err(error) };
        self.is_reverting = true;
        let previous = self.latest();
        // `NodeKeeper::set` queues its update under this lock, so an empty queue means that no newer update exists.
        let mut reverted = self.reverted.lock();
        *reverted = self.updates.is_empty().then_some(previous);
        drop(reply.send(Err(error)));
        Ok(())
    }
}

/// Keeps the znode in place until a stop is requested, all handles are dropped, or a fatal error occurs.
async fn run(
    spec: MaintainedZnodeSpec,
    mut desired: DesiredZnodeDataState,
    mut stop_rx: DrainOnDropReceiver<NodeKeeperStopRequest>,
    status: watch::Sender<PersistentNodeStatus>,
    is_displaced: watch::Sender<bool>,
) {
    // End a `Present` status if this task is dropped, which happens when the client's runtime shuts down.
    let _end_on_drop = DropGuard::new(spec.path.clone(), |path| {
        let is_present = matches!(*status.borrow(), PersistentNodeStatus::Present { .. });
        if is_present {
            status.send_replace(PersistentNodeStatus::Ended(Error::lost(path, GuardLossReason::SessionClosed)));
        }
    });
    let client = spec.client.clone();
    let mut reconciler =
        NodeReconciler::new(MaintainedZnodeSpec { client: client.bind_session(), ..spec }, is_displaced);
    let stop = tokio::select! {
        biased;
        request = stop_rx.recv() => Ok(request),
        error = reconcile_forever(&client, &mut reconciler, &mut desired, &status) => Err(error),
    };
    if let Some(cleanup) = reconciler.non_ephemeral_cleanup() {
        let stopping = StoppingNodeKeeperGuard::new(&client, reconciler.path());
        client.spawn(async move {
            drop(cleanup.await);
            drop(stopping);
        });
    }
    match stop {
        Ok(request) => {
            status.send_replace(PersistentNodeStatus::Absent);
            match request {
                Some(NodeKeeperStopRequest::Remove(reply)) => drop(reply.send(reconciler.remove().await)),
                Some(NodeKeeperStopRequest::Abort) => reconciler.abort(),
                // All handles were dropped. Dropping the reconciler deletes the znode in the background.
                None => {}
            }
        }
        Err(error) => {
            debug!(path = reconciler.path(), %error, "stopped maintaining znode");
            status.send_replace(PersistentNodeStatus::Ended(error));
        }
    }
}

/// Reconciles the znode in a loop, across sessions, and returns the first fatal error.
///
/// Data updates do not interrupt a reconcile step or a reconnect. Otherwise frequent updates could keep the task from
/// ever reaching a new session.
async fn reconcile_forever(
    client: &Client,
    reconciler: &mut NodeReconciler,
    desired: &mut DesiredZnodeDataState,
    status: &watch::Sender<PersistentNodeStatus>,
) -> Error {
    // Notify only of real changes, because a reconciler that polls reports its status every second.
    let set_status = |new: PersistentNodeStatus| {
        use PersistentNodeStatus::{Absent, Present};
        status.send_if_modified(|current| match (std::mem::replace(current, new), &*current) {
            (Present { session: old }, Present { session }) => old != *session,
            (Absent, Absent) => false,
            _ => true,
        });
    };
    if !reconciler.is_ephemeral() {
        until_cleaned_up(client, reconciler.path()).await;
    }
    let (mut was_written, mut quota_backoff) = (false, Backoff::new());
    loop {
        let step = async {
            // A lagging server may show the keeper's znode after another one has replaced it at the same version, or
            // may show the desired data after it was overwritten.
            if !desired.waiting.is_empty() || !desired.updates.is_empty() {
                reconciler.sync().await?;
            }
            reconciler.reconcile(|| desired.latest(), set_status).await
        };
        match step.await {
            Ok(()) => {
                (was_written, quota_backoff) = (true, Backoff::new());
                desired.confirm_written();
                tokio::select! {
                    biased;
                    () = reconciler.wait_for_change() => {}
                    () = desired.changed() => {}
                }
            }
            Err(Error::SessionExpired) => {
                set_status(PersistentNodeStatus::Absent);
                match next_session(client) {
                    Ok(session) => reconciler.switch_session(session),
                    Err(error) => return error,
                }
            }
            // Repeated disconnects suggest that the write is too large. However, it only restores data that a server
            // has accepted before, so they probably had another cause. Retry.
            Err(error @ Error::Indeterminate { .. })
                if was_written && desired.waiting.is_empty() && !error.is_session_over() => {}
            // A quota prevents restoring data that was written before. Other clients may free space, but no watch
            // reports that, so retry with backoff.
            Err(error) if was_written && desired.waiting.is_empty() && error.is_quota_exceeded() => {
                if quota_backoff.is_initial() {
                    warn!(path = reconciler.path(), %error, "cannot restore znode; retrying until the quota allows it");
                }
                desired.is_reverting = false;
                quota_backoff.pause().await;
            }
            Err(error @ (Error::Client(_) | Error::Indeterminate { .. })) if !error.is_session_over() => {
                if let Err(error) = desired.reject(error) {
                    // Log only if the znode was in place before. Otherwise the caller that is starting the recipe
                    // receives the error.
                    if was_written {
                        warn!(
                            path = reconciler.path(),
                            %error,
                            "cannot restore znode; it is no longer maintained until the recipe is started again"
                        );
                    }
                    return error;
                }
            }
            Err(error) => return error,
        }
    }
}
