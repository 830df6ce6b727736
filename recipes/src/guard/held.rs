//! The state that all guards share, and helpers for running work under a guard.
//!
//! A *hold* is the ownership of a resource through a znode, usually an ephemeral one. It lasts until it is released or
//! lost.

use std::iter;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use menagerie_core::client::Client;
use menagerie_core::wire::Zxid;
use tokio::task::coop::unconstrained;
use tokio::time::Instant;
use tracing::{Span, debug, debug_span};

use super::fence::{FencedMulti, FencingToken};
use super::monitor::{
    CreatedZnodeId, GuardLossMonitor, GuardLossPolicy, GuardLossSignal, NodeLossFuture, valid_until, watch_node,
};
use super::reentry;
use super::revocation::{self, GuardAutoReleaseHandle};
use super::revocation_request::RevocationRequest;
use crate::common::error::{Error, GuardLossReason, GuardedWorkError};
use crate::common::metrics::HoldDurationRecorder;
use crate::common::retry::until_answered;
use crate::reliable_write::cleanup::{ZnodeCleanupGuard, ZnodeCleanupOutcome, ZnodeCleanupTarget, ZnodeIncarnation};
use crate::session::outage::ShutdownOutageTimeout;

/// Options that decide when a hold ends without being released.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GuardLifetimeOptions {
    pub(crate) loss_policy: GuardLossPolicy,
    /// The grace period between a revocation request and the automatic release. `None` disables the automatic release.
    pub(crate) revoke_after: Option<Duration>,
    /// The start of the grace period, if it began under a hold that this one replaces.
    pub(crate) revocation_requested_at: Option<Instant>,
    /// The maximum duration of the hold. `None` means unlimited.
    pub(crate) lease: Option<Duration>,
    /// The recipe name, used as a label in [metrics](crate::common::metrics).
    pub(crate) recipe: &'static str,
}

impl GuardLifetimeOptions {
    /// Returns the default options for `recipe`.
    pub(crate) fn new(recipe: &'static str) -> Self {
        GuardLifetimeOptions {
            loss_policy: GuardLossPolicy::default(),
            revoke_after: None,
            revocation_requested_at: None,
            lease: None,
            recipe,
        }
    }

    /// Returns options for a hold that survives a disconnect and is lost only when the session may have expired.
    pub(crate) fn until_expiry(recipe: &'static str) -> Self {
        GuardLifetimeOptions { loss_policy: GuardLossPolicy::Expired, ..GuardLifetimeOptions::new(recipe) }
    }

    /// Starts monitoring a held znode with this loss policy. `cleanup` is the guard that deletes the znode.
    fn start_monitor(
        &self,
        client: &Client,
        node_loss: NodeLossFuture,
        cleanup: &ZnodeCleanupGuard,
        span: Span,
    ) -> GuardLossMonitor {
        GuardLossMonitor::start(client, node_loss, self.loss_policy, self.recipe, cleanup.outcome(), span)
    }
}

/// The state that the guards of locks, permits, leaderships and other resources share: path, fencing token and loss
/// detection. These guards dereference to this type.
///
/// A guard is not `Clone`; use an `Arc` to share it. It can be moved between tasks and threads, and dropped anywhere,
/// even outside a runtime. Dropping it deletes its znode in the background.
///
/// ```compile_fail,E0599
/// fn duplicate(held: menagerie_recipes::HeldResource) -> [menagerie_recipes::HeldResource; 2] {
///     [held.clone(), held] // error: a hold has exactly one owner
/// }
/// ```
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::{HeldResource, Lock, GuardLossReason};
/// fn describe(held: &HeldResource) -> String {
///     format!("{} with token {}, valid: {}", held.path(), held.token(), held.is_valid())
/// }
/// let guard = Lock::acquire("/lock").on(&client).await?;
/// assert!(describe(&guard).ends_with("valid: true"));
/// let lost = guard.lost();
/// client.delete(guard.path(), -1).await?; // simulate a delete by another client
/// assert_eq!(lost.await, GuardLossReason::NodeDeleted);
/// assert!(describe(&guard).ends_with("valid: false"));
/// # Ok(()) });
/// ```
pub struct HeldResource {
    client: Client,
    path: String,
    /// Further znodes that are part of this hold. Losing any of them loses the whole hold.
    others: Vec<String>,
    token: FencingToken,
    hold_options: GuardLifetimeOptions,
    cleanup: ZnodeCleanupGuard,
    monitor: GuardLossMonitor,
    auto_revoke: Option<GuardAutoReleaseHandle>,
    /// The start of the `revoke_after` grace period, once a revocation request has arrived.
    revocation_requested_at: Arc<OnceLock<Instant>>,
    /// The end of the lease, and the task that releases the hold at that time.
    lease: Option<(Instant, GuardAutoReleaseHandle)>,
    _hold_timer: HoldDurationRecorder,
    _registration: Option<reentry::HeldLockRegistration>,
}

impl std::fmt::Debug for HeldResource {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("HeldResource")
            .field("path", &self.path)
            .field("token", &self.token)
            .field("client", &self.client)
            .finish_non_exhaustive()
    }
}

impl HeldResource {
    pub(crate) fn new(
        client: Client,
        node: CreatedZnodeId,
        node_loss: NodeLossFuture,
        cleanup: ZnodeCleanupGuard,
        hold_options: GuardLifetimeOptions,
    ) -> Self {
        HeldResource::with_others(client, (node, Vec::new()), node_loss, cleanup, hold_options)
    }

    /// Creates a hold of several znodes, identified by `node`. `node_loss` must resolve when any of them is lost.
    /// `cleanup` covers only `node`.
    pub(crate) fn with_others(
        client: Client,
        (node, others): (CreatedZnodeId, Vec<String>),
        node_loss: NodeLossFuture,
        cleanup: ZnodeCleanupGuard,
        hold_options: GuardLifetimeOptions,
    ) -> Self {
        debug_assert!(client.is_bound(), "a hold must stay in its session");
        let span = hold_span(&node);
        span.in_scope(|| debug!("acquired"));
        let monitor = hold_options.start_monitor(&client, node_loss, &cleanup, span);
        let (path, token) = (node.path, node.czxid.into());
        let registration = reentry::HeldLockRegistration::register(&client, hold_options.recipe, &path);
        let mut held = HeldResource {
            client,
            path,
            others,
            token,
            hold_options,
            cleanup,
            monitor,
            auto_revoke: None,
            revocation_requested_at: Arc::new(hold_options.revocation_requested_at.map_or_default(OnceLock::from)),
            lease: None,
            _hold_timer: HoldDurationRecorder::start(hold_options.recipe),
            _registration: registration,
        };
        held.start_auto_revoke();
        held.start_lease_timer(hold_options.lease.and_then(|lease| Instant::now().checked_add(lease)));
        held
    }

    /// Creates a hold on an ephemeral znode that was created with a GUID in its data. Changes `cleanup` to identify
    /// the znode by its czxid instead of by that GUID.
    pub(crate) fn from_marked(
        client: &Client,
        node: CreatedZnodeId,
        mut cleanup: ZnodeCleanupGuard,
        hold_options: GuardLifetimeOptions,
    ) -> Self {
        // Other clients may overwrite the data, and with it the GUID, as a revocation request does.
        let identity = ZnodeIncarnation::Known(node.czxid);
        cleanup.retarget(ZnodeCleanupTarget::Ephemeral { path: node.path.clone(), identity, unread_version: None });
        let node_loss = watch_node(client, &node);
        HeldResource::new(client.clone(), node, node_loss, cleanup, hold_options)
    }

    /// Returns this hold's options for a new hold that replaces this one. Its lease and any running grace period end at
    /// the same time as this hold's.
    pub(crate) fn remaining_options(&self) -> GuardLifetimeOptions {
        let lease = self.lease.as_ref().map(|(end, _)| end.saturating_duration_since(Instant::now()));
        GuardLifetimeOptions {
            lease,
            revocation_requested_at: self.revocation_requested_at.get().copied(),
            ..self.hold_options
        }
    }

    /// Overrides the fencing token. A reclaimed or downgraded lock has a new znode at the same queue position, and must
    /// keep the old znode's token.
    pub(crate) fn with_token(mut self, token: FencingToken) -> Self {
        self.token = token;
        self
    }

    /// Ends the hold without deleting its znode. The caller takes over the `ZnodeCleanupGuard` that would delete it.
    pub(crate) fn into_parts(self) -> (Client, ZnodeCleanupGuard) {
        (self.client, self.cleanup)
    }

    /// Returns the path of the znode that represents the hold.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns a handle that is [bound](Client::bind_session) to the session that owns the hold.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the fencing token, which is higher than the token of every earlier exclusive holder.
    ///
    /// Reclaiming a durable lock and downgrading a write lock keep the existing token.
    pub fn token(&self) -> FencingToken {
        self.token
    }

    /// Returns a future that resolves when the guard is lost or released.
    ///
    /// The future resolves when:
    ///
    /// - the session ends;
    /// - another client deletes the znode, or the server refuses to let this client watch it;
    /// - [`HeldResource::valid_until`] passes;
    /// - the connection drops, depending on the [`GuardLossPolicy`];
    /// - the lease or the revocation grace period runs out;
    /// - the guard is released or dropped.
    ///
    /// A lost guard stays lost, even if the connection recovers. Only a `LeadershipGuard` can be regained. A
    /// read-write lock's `downgrade` and `try_upgrade` can return a new, valid guard if the lost one's znode still
    /// exists.
    pub fn lost(&self) -> GuardLossSignal {
        self.monitor.lost()
    }

    /// Returns `true` if the guard is still held, as far as the client knows.
    ///
    /// The guard may be lost right after this returns. To protect a write, use `fenced()` for znodes and the
    /// [token](HeldResource::token) for external resources.
    pub fn is_valid(&self) -> bool {
        self.monitor.loss().is_none() && self.valid_until().is_some_and(|deadline| Instant::now() < deadline)
    }

    /// Returns the time until which the session stays alive even if no server responds again.
    ///
    /// This is the send time of the last acknowledged request, plus 90% of the negotiated session timeout, on the
    /// monotonic clock. Every acknowledged ping extends it. Returns `None` once the session has ended.
    ///
    /// The session normally cannot expire and let another client take over before this time.
    /// [`Client::valid_until`](menagerie_core::client::Client::valid_until) lists the exceptions, such as a server that
    /// is partitioned from its ensemble, or a session that an operator ends. If two holders must never overlap, use
    /// the [token](HeldResource::token) or `fenced()`.
    pub fn valid_until(&self) -> Option<Instant> {
        valid_until(&self.client)
    }

    /// Waits until another client asks this holder to release. Returns immediately if a request is already pending.
    ///
    /// Requests come from `request_revoke` on a [lock](crate::lock::LockHandle::request_revoke), [read-write
    /// lock](crate::rw_lock::RwLockHandle::request_revoke), [semaphore](crate::semaphore::Semaphore::request_revoke) or
    /// [election](crate::election::ElectionHandle::request_revoke), or from Curator's `Revoker`. The holder may ignore
    /// a request, unless it set the `revoke_after` option.
    ///
    /// The holder needs read permission on its znode. Servers report no ACL changes and hide the events of an
    /// unreadable znode, so a call that is already waiting when the permission is removed can miss all later requests.
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if the guard is lost first.
    /// - [`Error::Client`] if the server refuses to read or watch the znode. The guard may still be valid.
    pub async fn revocation(&self) -> Result<RevocationRequest, Error> {
        revocation::wait_for_request(self.client.downgrade(), &self.paths().collect::<Vec<_>>(), self.lost()).await
    }

    fn paths(&self) -> impl Iterator<Item = &str> {
        iter::once(&self.path).chain(&self.others).map(String::as_str)
    }

    /// Starts the task that releases the hold after a revocation request, if `revoke_after` is set.
    fn start_auto_revoke(&mut self) {
        self.auto_revoke = self.hold_options.revoke_after.map(|after| {
            let paths = self.paths().map(str::to_owned).collect();
            let requested_at = Arc::clone(&self.revocation_requested_at);
            revocation::release_on_request(&self.client, paths, after, requested_at, self.monitor.notifier())
        });
    }

    fn start_lease_timer(&mut self, end: Option<Instant>) {
        self.lease = end.map(|end| {
            let paths = self.paths().map(str::to_owned).collect();
            (end, revocation::release_at(&self.client, paths, end, self.monitor.notifier()))
        });
    }

    /// Runs `work` while the guard is held, and cancels it at its next await point if the guard is lost.
    ///
    /// If the guard is already lost, `work` is never polled. If `work` returns after the guard was lost, its result is
    /// discarded and the loss is reported.
    pub async fn run<T, E>(&self, work: impl Future<Output = Result<T, E>>) -> Result<T, GuardedWorkError<E>> {
        until_lost(&self.path, || self.lost(), work).await
    }

    /// Starts a multi that is applied only if all znodes of this hold exist.
    pub(crate) fn fenced(&self) -> FencedMulti {
        FencedMulti::new(&self.client, self.paths())
    }

    /// Tries to restore the hold after a possible loss, such as a disconnect.
    ///
    /// If the session and the znode still exist, no other client has held the resource in the meantime, and the hold
    /// continues with the same token. Futures from earlier calls to [`lost`](HeldResource::lost) stay resolved. Cancel
    /// safe.
    ///
    /// # Errors
    /// If the hold is permanently lost: [`Error::Lost`], [`Error::SessionExpired`], or the error of a closed client.
    pub(crate) async fn regain(&mut self) -> Result<(), Error> {
        match self.monitor.loss() {
            None => return Ok(()),
            Some(GuardLossReason::Suspended | GuardLossReason::DeadlinePassed) => {}
            Some(loss) => return Err(Error::lost(&self.path, loss)),
        }
        // Sync first: a lagging server may still show the znode although another client already holds the resource.
        until_answered(|| self.client.sync(&self.path)).await?;
        let node = CreatedZnodeId { path: self.path.clone(), czxid: Zxid(self.token.number()) };
        match until_answered(|| self.client.get_data_and_watch(&self.path)).await {
            Ok((_, stat, _watch)) if stat.czxid == node.czxid => {
                // Set the new watch while `_watch` is still registered, so that both share one watch on the server.
                let node_loss = watch_node(&self.client, &node);
                let span = hold_span(&node);
                self.monitor = self.hold_options.start_monitor(&self.client, node_loss, &self.cleanup, span.clone());
                self.start_auto_revoke();
                self.start_lease_timer(self.lease.as_ref().map(|(end, _)| *end));
                // If the `revoke_after` grace period has ended, the previous auto-release task may already be deleting
                // the znode, and it reports the loss only to the monitor that was just replaced. This check must follow
                // `start_auto_revoke`, which cancels that task, because the task can fire until then.
                if self.has_grace_period_ended() {
                    self.monitor.notifier().notify(GuardLossReason::Revoked);
                    return Err(Error::lost(&self.path, GuardLossReason::Revoked));
                }
                span.in_scope(|| debug!("regained"));
                Ok(())
            }
            Err(error) if !error.is_no_node() => Err(error.into()),
            _ => Err(Error::lost(&self.path, GuardLossReason::NodeDeleted)),
        }
    }

    /// Fails if the server has refused to watch the znode, because of its ACL or the server's limit on watches.
    pub(crate) fn check_watch(&self) -> Result<(), Error> {
        match self.monitor.loss() {
            Some(loss @ GuardLossReason::WatchRefused) => Err(Error::lost(&self.path, loss)),
            _ => Ok(()),
        }
    }

    /// Returns `true` if `revoke_after` has elapsed since a revocation request arrived.
    fn has_grace_period_ended(&self) -> bool {
        let grace_period = self.revocation_requested_at.get().zip(self.hold_options.revoke_after);
        grace_period.is_some_and(|(start, length)| start.elapsed() >= length)
    }

    /// Releases the hold, and waits until its znode is deleted. The delete starts when this method is called, and
    /// dropping the future does not cancel it.
    ///
    /// # Errors
    /// - [`Error::Lost`] or [`Error::SessionExpired`] if the znode was already gone, or if no server has responded for
    ///   so long that it may be.
    /// - [`Error::Timeout`] if no server has responded for a session timeout and the hold is durable, so its znode may
    ///   still exist.
    /// - [`Error::Client`] if the server rejects the delete, or the client was closed.
    pub(crate) fn release(self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let HeldResource { client, path, cleanup, monitor, .. } = self;
        // The reason to report if the znode turns out to be missing.
        let is_auto_release =
            |loss: &GuardLossReason| matches!(loss, GuardLossReason::Revoked | GuardLossReason::LeaseEnded);
        let reason_if_missing = monitor.loss().filter(is_auto_release).unwrap_or(GuardLossReason::NodeDeleted);
        drop(monitor);
        let is_ephemeral = cleanup.is_ephemeral();
        let removed = cleanup.finish_or_expire();
        async move {
            let began = Instant::now();
            match removed.await? {
                ZnodeCleanupOutcome::Removed => Ok(()),
                ZnodeCleanupOutcome::Missing => Err(Error::lost(path, reason_if_missing)),
                ZnodeCleanupOutcome::Unconfirmed if is_ephemeral => {
                    Err(Error::lost(path, GuardLossReason::DeadlinePassed))
                }
                ZnodeCleanupOutcome::Unconfirmed => {
                    Err(ShutdownOutageTimeout::new(&client).timeout_error(&path, began.elapsed()))
                }
            }
        }
    }

    /// Returns a future that waits until the delete of the znode has a result, and fails if the server rejected it.
    ///
    /// [`release`](HeldResource::release) gives up during a long outage, but this future does not. Await it before
    /// acquiring the resource again, because a new znode would wait behind a remaining one, possibly forever.
    pub(crate) fn until_released(&self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let deleted = self.cleanup.outcome();
        async move { deleted.await.err().map(Error::from).filter(Error::is_rejection).map_or(Ok(()), Err) }
    }

    /// Ends the hold while another task still has the guard: notifies that task with `loss`, then deletes the znode.
    /// The delete starts when the returned guard is finished or dropped.
    pub(crate) fn force_release(&self, loss: GuardLossReason) -> ZnodeCleanupGuard {
        self.monitor.notifier().notify(loss);
        ZnodeCleanupGuard::arm(&self.client, ZnodeCleanupTarget::Unique(self.path.clone()))
    }

    /// Ends a hold whose znode the caller has already deleted in a multi, so that no cleanup is needed.
    pub(crate) fn mark_released(self) {
        self.cleanup.disarm();
    }
}

/// Creates the `tracing` span that covers the lifetime of a hold.
fn hold_span(node: &CreatedZnodeId) -> Span {
    let span = debug_span!(parent: None, "lock.held", path = node.path, token = node.czxid.0);
    // The hold outlives the current span, so link to that span instead of nesting under it.
    span.follows_from(Span::current());
    span
}

/// Runs `work` until it completes or the guard is lost. `lost` creates a future that resolves on the loss.
pub(crate) async fn until_lost<T, E, L: Future<Output = GuardLossReason>>(
    path: impl Into<String>,
    lost: impl Fn() -> L,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, GuardedWorkError<E>> {
    let outcome = tokio::select! {
        biased;
        loss = lost() => Err(loss),
        outcome = work => Ok(outcome),
    };
    // Check again: another thread can record the loss after it was polled above, and the work may have returned because
    // of that loss. `unconstrained` keeps an exhausted task budget from hiding the loss.
    match (outcome, unconstrained(lost()).now_or_never()) {
        (Err(loss), _) | (_, Some(loss)) => Err(GuardedWorkError::Lost { path: path.into(), loss }),
        (Ok(outcome), None) => outcome.map_err(GuardedWorkError::Failed),
    }
}

/// Combines the result of the work with the result of the release. An error from the work takes precedence.
pub(crate) fn combine_results<T, E: From<Error>>(
    outcome: Result<T, GuardedWorkError<E>>,
    released: Result<(), Error>,
) -> Result<T, E> {
    match outcome {
        Ok(value) => released.map(|()| value).map_err(E::from),
        Err(GuardedWorkError::Failed(error)) => Err(error),
        Err(GuardedWorkError::Lost { path, loss }) => Err(Error::lost(path, loss).into()),
    }
}

/// Defines the `with` method on a builder that resolves to a guard.
macro_rules! with {
    ($guard:ty, $release:path) => {
        /// Acquires the guard, runs `work`, and releases the guard.
        ///
        /// Waits for the release to complete, even if `work` fails. Dropping a guard cannot do that, so a program that
        /// exits right after the drop may block the next waiter until its session expires.
        ///
        /// If the guard is lost, `work` is cancelled at its next await point.
        ///
        /// # Errors
        /// - Any error from acquiring, from `work` or, if `work` succeeded, from releasing.
        /// - [`Error::Lost`](crate::Error::Lost) or [`Error::SessionExpired`](crate::Error::SessionExpired) if the
        ///   guard was lost before it was released.
        ///
        /// # Cancel safety
        /// Dropping the future cancels `work` and releases the guard in the background.
        pub async fn with<R, E: From<crate::common::error::Error>>(
            self,
            work: impl AsyncFnOnce(&$guard) -> Result<R, E>,
        ) -> Result<R, E> {
            let guard = self.await?;
            // The `async` block delays the call until the guard has been checked.
            let work = async { work(&guard).await };
            let outcome = $crate::guard::held::until_lost(guard.path(), || guard.lost(), work).await;
            $crate::guard::held::combine_results(outcome, $release(guard).await)
        }
    };
}
pub(crate) use with;
