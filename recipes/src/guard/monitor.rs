//! Detects the loss of a hold and notifies its holder.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use menagerie_core::client::{
    self, Client, OneshotWatch, SessionState, SessionStateWatch, WatchedEventKind, WeakClient,
};
use menagerie_core::wire::{Stat, Zxid};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tracing::{Instrument, Span, warn};

use crate::common::error::{Error, GuardLossReason, is_session_over};
use crate::common::metrics;
use crate::common::retry::{self, if_exists};
use crate::reliable_write::protected::call_weak;

/// Decides when a guard counts as lost while its client is disconnected.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{Lock, GuardLossPolicy};
/// let guard = Lock::acquire("/lock").on(&client).loss_policy(GuardLossPolicy::Expired).await?;
/// assert!(guard.is_valid());
/// # Ok(()) });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum GuardLossPolicy {
    /// The guard is lost as soon as the connection drops. This is the safe default, but even a short outage stops the
    /// work.
    #[default]
    Suspended,
    /// The guard is lost when the session has expired, or may have because
    /// [`HeldResource::valid_until`](crate::HeldResource::valid_until) has passed. Work continues through short
    /// outages.
    Expired,
}

/// Sets the safety margin of [`valid_until`] to a tenth of the session timeout. The margin allows for clock drift and
/// scheduling delays.
const MARGIN_DIVISOR: u32 = 10;

/// Returns the time until which the session is known to be alive, or `None` before a session is established and after
/// it has ended.
///
/// This is the send time of the last acknowledged request, plus the negotiated timeout, minus a safety margin. The
/// server counts from the arrival of the same request, which is later. The bound may not hold if the server is
/// partitioned from its leader; see [`Client::valid_until`].
pub(crate) fn valid_until(client: &Client) -> Option<Instant> {
    let deadline = client.valid_until()?;
    deadline.checked_sub(client.negotiated_timeout() / MARGIN_DIVISOR).map(Instant::from)
}

/// A future that resolves with the reason when a guard is lost.
///
/// It also resolves when the guard is released, with [`GuardLossReason::Released`]. All clones resolve with the same
/// reason.
///
/// Each poll checks whether the guard's [deadline](crate::HeldResource::valid_until) has passed. Put this future first
/// in a `biased` `select!`, so that the other branches do not resume if the process was paused beyond the deadline.
/// Timers stop while the machine is suspended, so a task that waits for nothing else can wake up to a third of the
/// session timeout after the machine resumes.
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{Lock, GuardLossReason};
/// let guard = Lock::acquire("/lock").on(&client).await?;
/// let lost = guard.lost();
/// assert_eq!(lost.loss(), None);
/// guard.release().await?;
/// assert_eq!(lost.await, GuardLossReason::Released);
/// # Ok(()) });
/// ```
#[must_use = "a future does nothing unless it is awaited"]
pub struct GuardLossSignal {
    notifier: GuardLossNotifier,
    waiting: Pin<Box<dyn Future<Output = GuardLossReason> + Send + Sync>>,
}

impl GuardLossSignal {
    /// Returns the reason for the loss, or `None` if no loss has been detected.
    pub fn loss(&self) -> Option<GuardLossReason> {
        self.notifier.loss()
    }
}

impl Future for GuardLossSignal {
    type Output = GuardLossReason;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<GuardLossReason> {
        match self.loss() {
            Some(loss) => Poll::Ready(loss),
            None => self.waiting.as_mut().poll(context),
        }
    }
}

impl Clone for GuardLossSignal {
    fn clone(&self) -> Self {
        self.notifier.lost()
    }
}

impl std::fmt::Debug for GuardLossSignal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GuardLossSignal").field("loss", &self.loss()).finish_non_exhaustive()
    }
}

/// A znode that this client created. The czxid distinguishes it from a later znode at the same path.
#[derive(Clone)]
pub(crate) struct CreatedZnodeId {
    pub(crate) path: String,
    pub(crate) czxid: Zxid,
}

/// Resolves when `node` is deleted, the session ends, or the server refuses to let the client watch the znode.
/// `read` is the result of the `getData` that set the first watch.
async fn node_loss(
    client: WeakClient,
    node: CreatedZnodeId,
    mut read: Result<(Bytes, Stat, OneshotWatch), client::Error>,
) -> GuardLossReason {
    loop {
        match read {
            // A different czxid means that the znode was deleted and recreated while this client was disconnected.
            Ok((_, stat, _)) if stat.czxid != node.czxid => return GuardLossReason::NodeDeleted,
            Ok((_, _, watch)) => match watch.changed().await.kind {
                WatchedEventKind::NodeDeleted => return GuardLossReason::NodeDeleted,
                WatchedEventKind::SessionExpired => return GuardLossReason::SessionExpired,
                kind if kind.is_final() => return GuardLossReason::SessionClosed,
                _ => {}
            },
            Err(error) if error.is_no_node() => return GuardLossReason::NodeDeleted,
            Err(error) if error.is_session_expired() => return GuardLossReason::SessionExpired,
            Err(error) if error.is_retryable() => pause_on_session_thread(&client, error).await,
            Err(error) if is_session_over(&error) => return GuardLossReason::SessionClosed,
            Err(error) => {
                warn!(path = node.path, %error, "server refused the watch on a held znode; treating the znode as lost");
                return GuardLossReason::WatchRefused;
            }
        }
        let Some(read_call) = client.upgrade().map(|client| client.get_data_and_watch(&node.path)) else {
            return GuardLossReason::SessionClosed;
        };
        read = read_call.await;
    }
}

/// Like [`retry::pause_after`], but with a timer of the session's runtime. A waiting contender polls [`node_loss`] on
/// the caller's runtime, which may be idle or gone once the future has moved to the guard's monitor.
async fn pause_on_session_thread(client: &WeakClient, error: client::Error) {
    let (done, paused) = oneshot::channel::<()>();
    let pause = async move {
        retry::pause_after(&error).await;
        drop(done);
    };
    if client.upgrade().map(|client| client.spawn_on_session_thread(pause)).is_some() {
        let _closed = paused.await;
    }
}

/// Returns a future that resolves when `node` is lost. Sends the read that sets the watch immediately.
pub(crate) fn watch_node(client: &Client, node: &CreatedZnodeId) -> NodeLossFuture {
    let read_call = client.get_data_and_watch(&node.path);
    let (client, node) = (client.downgrade(), node.clone());
    Box::pin(async move { node_loss(client, node, read_call.await).await })
}

/// Like [`watch_node`], but sets the watch only when first polled. A short-lived queue entry then needs no watch.
pub(crate) fn watch_node_lazily(client: &Client, node: &CreatedZnodeId) -> NodeLossFuture {
    let (client, node) = (client.downgrade(), node.clone());
    Box::pin(async move {
        match call_weak(&client, |client| client.get_data_and_watch(&node.path)).await {
            Some(read) => node_loss(client, node, read).await,
            None => GuardLossReason::SessionClosed,
        }
    })
}

/// Reads the czxid of a znode whose create did not return it, and starts watching the znode. `path` must be unique to
/// this attempt.
///
/// # Errors
/// [`Error::Lost`] if the znode has already been deleted.
pub(crate) async fn read_and_watch_node(
    client: &Client,
    path: String,
) -> Result<(CreatedZnodeId, NodeLossFuture), Error> {
    let read = if_exists(|| client.get_data_and_watch(&path)).await?;
    let read = read.ok_or_else(|| Error::lost(&path, GuardLossReason::NodeDeleted))?;
    let node = CreatedZnodeId { path, czxid: read.1.czxid };
    let node_loss = Box::pin(node_loss(client.downgrade(), node.clone(), Ok(read)));
    Ok((node, node_loss))
}

/// A boxed [`node_loss`] future. A queue entry polls it while waiting, and then passes it to the `GuardLossMonitor`.
pub(crate) type NodeLossFuture = Pin<Box<dyn Future<Output = GuardLossReason> + Send + Sync>>;

/// The guard's handle to the task that detects the loss of its hold. Dropping it reports `GuardLossReason::Released`.
#[derive(Debug)]
pub(crate) struct GuardLossMonitor(GuardLossNotifier);

impl GuardLossMonitor {
    /// Spawns the monitor task in `span`.
    ///
    /// The task ends when the hold is lost. After a release, it ends when `removed` resolves, which signals that the
    /// delete of the znode has finished.
    pub(crate) fn start<T: 'static>(
        client: &Client,
        node_loss: NodeLossFuture,
        policy: GuardLossPolicy,
        recipe: &'static str,
        removed: impl Future<Output = T> + Send + 'static,
        span: Span,
    ) -> Self {
        let notifier =
            GuardLossNotifier { reason: Arc::new(watch::Sender::new(None)), client: client.downgrade(), recipe };
        let on_drop = NotifyGuardLossOnDrop(notifier.clone());
        let watching = monitor(client.downgrade(), client.states(), node_loss, policy, on_drop, removed);
        client.spawn_on_session_thread(watching.instrument(span));
        GuardLossMonitor(notifier)
    }

    pub(crate) fn lost(&self) -> GuardLossSignal {
        self.0.lost()
    }

    pub(crate) fn loss(&self) -> Option<GuardLossReason> {
        self.0.loss()
    }

    /// Returns a notifier for another task that may end the hold.
    pub(crate) fn notifier(&self) -> GuardLossNotifier {
        self.0.clone()
    }
}

impl Drop for GuardLossMonitor {
    fn drop(&mut self) {
        self.0.notify(GuardLossReason::Released);
    }
}

/// The sender through which a background task reports to a guard's owner that the lock, leadership or other held
/// resource has been lost, and why.
#[derive(Debug, Clone)]
pub(crate) struct GuardLossNotifier {
    reason: Arc<watch::Sender<Option<GuardLossReason>>>,
    client: WeakClient,
    recipe: &'static str,
}

impl GuardLossNotifier {
    /// Reports the loss to the holder. Only the first reason is kept.
    pub(crate) fn notify(&self, loss: GuardLossReason) {
        let is_first = self.reason.send_if_modified(|reason| {
            let first = reason.is_none();
            reason.get_or_insert(loss);
            first
        });
        if is_first && loss != GuardLossReason::Released {
            metrics::record_loss(self.recipe, loss);
        }
    }

    pub(crate) fn lost(&self) -> GuardLossSignal {
        GuardLossSignal { notifier: self.clone(), waiting: Box::pin(self.reported()) }
    }

    /// Returns the reason for the loss, if any. Checks the session and its deadline too, because the holder can run
    /// before the monitor task does: right after the acquisition, a pause of the process or a suspend of the machine.
    fn loss(&self) -> Option<GuardLossReason> {
        match self.client.upgrade().map(|client| (valid_until(&client), client.state())) {
            Some((_, SessionState::Expired)) => self.notify(GuardLossReason::SessionExpired),
            Some((_, state)) if state.is_session_over() => self.notify(GuardLossReason::SessionClosed),
            Some((Some(deadline), _)) if deadline <= Instant::now() => self.notify(GuardLossReason::DeadlinePassed),
            _ => {}
        }
        *self.reason.borrow()
    }

    /// Resolves when a loss has been reported.
    fn reported(&self) -> impl Future<Output = GuardLossReason> + Send + Sync + use<> {
        let mut reason = self.reason.subscribe();
        async move {
            reason.wait_for(Option::is_some).await.ok().and_then(|loss| *loss).unwrap_or(GuardLossReason::Released)
        }
    }
}

/// Reports `GuardLossReason::SessionClosed` if the monitor task is dropped before any loss was reported, which happens
/// when the client's runtime shuts down.
struct NotifyGuardLossOnDrop(GuardLossNotifier);

impl Drop for NotifyGuardLossOnDrop {
    fn drop(&mut self) {
        self.0.notify(GuardLossReason::SessionClosed);
    }
}

async fn monitor<T>(
    client: WeakClient,
    mut states: SessionStateWatch,
    mut node_loss: NodeLossFuture,
    policy: GuardLossPolicy,
    on_drop: NotifyGuardLossOnDrop,
    removed: impl Future<Output = T>,
) {
    let notifier = &on_drop.0;
    let (reported, changes) = (notifier.reported(), states.clone());
    tokio::select! {
        biased;
        // If the guard was released or revoked, its znode is about to be deleted. Keep the watch until then: letting it
        // fire saves a `removeWatches` request, and the event arrives before the delete's reply. If the delete fails,
        // the watch is removed here. A passed deadline or an ended session starts no delete, so the task ends at once.
        loss = reported => match loss {
            GuardLossReason::DeadlinePassed | GuardLossReason::SessionExpired | GuardLossReason::SessionClosed => {}
            _ => drop(removed.await),
        },
        loss = &mut node_loss => notifier.notify(loss),
        loss = state_loss(&mut states, policy) => notifier.notify(loss),
        loss = deadline_loss(&client, changes) => notifier.notify(loss),
    }
}

async fn state_loss(states: &mut SessionStateWatch, policy: GuardLossPolicy) -> GuardLossReason {
    let is_loss = |state: SessionState| policy == GuardLossPolicy::Suspended && !state.is_connected();
    match states.wait_for(is_loss).await {
        SessionState::Expired => GuardLossReason::SessionExpired,
        state if state.is_session_over() => GuardLossReason::SessionClosed,
        _ => GuardLossReason::Suspended,
    }
}

/// Resolves when `valid_until` has passed.
///
/// Rechecks at each deadline, because acknowledged pings extend it. Also rechecks on each connection state change,
/// because the monotonic clock stops while the machine is suspended.
async fn deadline_loss(client: &WeakClient, mut states: SessionStateWatch) -> GuardLossReason {
    loop {
        let Some(deadline) = client.upgrade().and_then(|client| valid_until(&client)) else {
            return GuardLossReason::DeadlinePassed;
        };
        if deadline <= Instant::now() {
            return GuardLossReason::DeadlinePassed;
        }
        tokio::select! {
            () = tokio::time::sleep_until(deadline) => {}
            _state = states.next() => {}
        }
    }
}
