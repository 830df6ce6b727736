//! Background deletion of znodes that are no longer needed.
//!
//! A future can be dropped in the middle of a request, and a guard can be dropped outside any runtime. `Drop` therefore
//! only queues the work, and one worker task per session completes the deletes. The delete of a non-ephemeral znode
//! delays the closing of the client, because the end of the session would not remove that znode.
//!
//! A delete that is refused with `NOAUTH` reports the error at once, and is then retried while the session lives.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use menagerie_core::client::{self, Call, Client, ClientCloseDelayGuard, CreatedNode, Version, WeakClient};
use menagerie_core::wire::{CreateMode, ErrorCode, Stat, Zxid, path};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tracing::{debug, warn};

use super::listing::CoalescedChildListings;
use super::mark;
use super::protected::{call_weak, is_owner};
use crate::common::metrics;
use crate::common::request_channel::{DrainOnDropReceiver, request_channel};
use crate::common::retry::{Backoff, PendingCleanupCountToken, RETRY_DELAY};
use crate::common::weak_value_map::WeakValueMap;
use crate::session::outage::ShutdownOutageTimeout;

/// The maximum number of deletes that one session keeps retrying after `NOAUTH`. Further ones are given up.
const MAX_DENIED_CLEANUPS: usize = 1000;

/// The longest delay between the retries of a delete that was refused with `NOAUTH`.
const MAX_DENIED_BACKOFF: Duration = Duration::from_secs(10);

/// The znode to delete. The variants differ in how the znode is identified.
#[derive(Debug, Clone)]
pub(crate) enum ZnodeCleanupTarget {
    /// A path that no other znode will ever have, because its name contains a GUID.
    Unique(String),
    /// The child of `directory` whose name starts with `prefix`, for a sequential create whose reply was not seen. The
    /// prefix contains a GUID.
    Prefixed { directory: String, prefix: String },
    /// A path that other clients also use. Deleted only if this session owns the znode and its data ends with `mark`.
    Marked { path: String, mark: String },
    /// A path that other clients also use. Deleted only if this session owns the znode and it matches `identity`.
    ///
    /// `unread_version` is the initial version of a znode that its creator has not read yet. If the znode turns out to
    /// be unreadable, that version is checked instead of `identity`.
    Ephemeral { path: String, identity: ZnodeIncarnation, unread_version: Option<i32> },
    /// A path that other clients also use. Deleted only if the znode is not ephemeral and matches `identity`. In that
    /// case, its child with the name `child` is deleted first.
    NonEphemeral { path: String, identity: ZnodeIncarnation, child: Option<&'static str> },
    /// A unique path and its children. They are deleted in one multi, and only if none of them has been written since
    /// its creation.
    UnmodifiedTree { path: String, children: Vec<String> },
    /// A unique path, and a shared znode `sibling` under the same parent. `path` is deleted first. `sibling` is then
    /// deleted too if it is the parent's only child, unless the parent's data is written after that check.
    WithLastSibling { path: String, sibling: String },
}

/// Identifies one of the znodes that have existed at the same path over time.
#[derive(Debug, Clone)]
pub(crate) enum ZnodeIncarnation {
    /// The znode with this czxid.
    Known(Zxid),
    /// The znode from a create that got no reply and may not have been applied.
    ///
    /// Matches the first znode found with the data `sent`. Also matches an ephemeral znode that has been written since
    /// its creation; the caller checks that this session owns it. In both cases the czxid must be above `after`, the
    /// highest zxid that the client had seen before the create.
    Unanswered { sent: Bytes, after: Zxid },
    /// The first znode found at the path.
    Any,
}

impl ZnodeIncarnation {
    /// Returns `true` if the znode matches. After a match, only that znode's czxid matches.
    fn matches(&mut self, data: &Bytes, stat: &Stat) -> bool {
        let is_written = stat.ephemeral_owner != 0 && stat.mzxid != stat.czxid;
        let is_this = match self {
            ZnodeIncarnation::Known(czxid) => *czxid == stat.czxid,
            ZnodeIncarnation::Unanswered { sent, after } => stat.czxid > *after && (sent == data || is_written),
            ZnodeIncarnation::Any => true,
        };
        if is_this {
            *self = ZnodeIncarnation::Known(stat.czxid);
        }
        is_this
    }
}

/// The result of a cleanup that did not fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ZnodeCleanupOutcome {
    /// The znode was deleted, most likely by this cleanup.
    Removed,
    /// Nothing was deleted: the znode did not exist, did not match the target, or the client had been dropped.
    Missing,
    /// No server has responded for a whole session timeout. The cleanup stays queued and deletes the znode after a
    /// reconnect. An ephemeral znode may also have expired with its session.
    ///
    /// Also the outcome of a cleanup that was dropped without a result.
    Unconfirmed,
}

/// A drop guard that deletes a znode in the background.
#[derive(Debug)]
pub(crate) struct ZnodeCleanupGuard {
    worker: Arc<CleanupWorkerHandle>,
    /// The delete request to submit on drop, or `None` once it has been submitted or disarmed.
    request: Option<ZnodeCleanupRequest>,
    outcome: watch::Receiver<Option<BackgroundDeleteResult>>,
    outage_limit: ShutdownOutageTimeout,
}

/// The outcome of a background delete, or the error that the server refused it with.
pub(crate) type BackgroundDeleteResult = Result<ZnodeCleanupOutcome, client::Error>;

impl ZnodeCleanupGuard {
    /// Arms a cleanup for `target`. Call this before sending the create, so that cancellation cannot leak the znode.
    /// Await [`until_writable`](crate::common::retry::until_writable) first if callers can retry during an outage.
    pub(crate) fn arm(client: &Client, target: ZnodeCleanupTarget) -> Self {
        let worker = CleanupWorkerHandle::of(client);
        let (done, outcome) = watch::channel(None);
        let request = ZnodeCleanupRequest {
            client: client.downgrade(),
            session: None,
            retry_after_expiry: false,
            target,
            create: None,
            first_attempt: None,
            close_delay: None,
            registered_name: None,
            registered_path: None,
            pending_marker: None,
            done,
        };
        ZnodeCleanupGuard { worker, request: Some(request), outcome, outage_limit: ShutdownOutageTimeout::new(client) }
    }

    /// Like [`ZnodeCleanupGuard::arm`], but for any create mode.
    ///
    /// For a non-ephemeral znode, the cleanup keeps the session open until the delete is done, even if all other
    /// clients are dropped.
    pub(crate) fn arm_for(client: &Client, mode: CreateMode, target: ZnodeCleanupTarget) -> Self {
        let mut cleanup = ZnodeCleanupGuard::arm(client, target);
        if let Some(request) = cleanup.request.as_mut().filter(|_| !mode.is_ephemeral()) {
            request.session = Some(client.clone());
        }
        cleanup
    }

    /// Makes the cleanup of a non-ephemeral znode continue in a new session if the current one expires first. Do not
    /// use it for a znode that may be reclaimed, such as a durable lock.
    pub(crate) fn retry_after_expiry(mut self) -> Self {
        self.request.iter_mut().for_each(|request| request.retry_after_expiry = true);
        self
    }

    /// Awaits the create of the znode that this cleanup covers. If the future is dropped, the cleanup keeps the pending
    /// call and uses its reply to find the znode.
    pub(crate) async fn track_create(&mut self, create: Call<CreatedNode>) -> Result<CreatedNode, client::Error> {
        let Some(request) = &mut self.request else { return create.await };
        let reply = request.create.insert(create).await;
        request.create = None;
        reply
    }

    /// Replaces the target, once the znode can be identified more precisely.
    pub(crate) fn retarget(&mut self, target: ZnodeCleanupTarget) {
        if let Some(request) = &mut self.request {
            request.target = target;
        }
    }

    /// Disarms the cleanup, because the znode does not exist or is deleted by other means.
    pub(crate) fn disarm(mut self) {
        self.request = None;
    }

    /// Submits the cleanup now. The future returns its result; dropping the future does not cancel it.
    pub(crate) fn finish(mut self) -> impl Future<Output = BackgroundDeleteResult> + Send + use<> {
        let client = self.request.as_ref().map(|request| request.client.clone());
        self.submit();
        // `map` stores the inner future once. An async block would store it twice, in every caller's future.
        self.outcome().map(move |outcome| {
            let outcome = outcome?;
            if outcome == ZnodeCleanupOutcome::Unconfirmed
                && let Some(client) = client.as_ref().and_then(WeakClient::upgrade)
            {
                // The session's runtime has shut down, so return the error of a closed client.
                client.current_session()?;
            }
            Ok(outcome)
        })
    }

    /// Like [`ZnodeCleanupGuard::finish`], but returns [`ZnodeCleanupOutcome::Unconfirmed`] once no server has
    /// responded for a session timeout. See [`ShutdownOutageTimeout`].
    pub(crate) fn finish_or_expire(self) -> impl Future<Output = BackgroundDeleteResult> + Send + use<> {
        let outage_limit = self.outage_limit.clone();
        let removed = self.finish();
        async move { outage_limit.run(removed).await.unwrap_or(Ok(ZnodeCleanupOutcome::Unconfirmed)) }
    }

    /// Returns `true` if the end of the session deletes the znode too.
    pub(crate) fn is_ephemeral(&self) -> bool {
        self.request.as_ref().is_none_or(|request| request.session.is_none())
    }

    /// Returns a future for the result of the cleanup, without submitting it.
    pub(crate) fn outcome(&self) -> impl Future<Output = BackgroundDeleteResult> + Send + use<> {
        let mut outcome = self.outcome.clone();
        async move {
            let known = outcome.wait_for(Option::is_some).await.ok().and_then(|known| known.clone());
            // The channel closes without a result only if the cleanup was disarmed or the session's runtime has shut
            // down.
            known.unwrap_or(Ok(ZnodeCleanupOutcome::Unconfirmed))
        }
    }

    fn submit(&mut self) {
        if let Some(mut request) = self.request.take() {
            request.close_delay = request.session.as_ref().map(Client::delay_close);
            request.send_eagerly();
            self.worker.submit(request);
        }
    }
}

impl Drop for ZnodeCleanupGuard {
    fn drop(&mut self) {
        self.submit();
    }
}

/// Returns the names or name prefixes of the uniquely named znodes that this session is deleting in the background.
pub(crate) fn names_being_deleted(client: &Client) -> Vec<String> {
    CleanupWorkerHandle::of(client).names.keys()
}

/// A token that marks the background delete of a path as pending. [`until_deleted`] and [`until_descendants_deleted`]
/// wait until all tokens of the path are dropped.
pub(crate) type PendingDeleteToken = Arc<watch::Sender<()>>;

/// Announces that another task may soon submit a cleanup of `path`. All tokens and cleanups of a path share one
/// channel, so a waiter also waits for any cleanup that is submitted before the token is dropped.
pub(crate) fn announce_delete(client: &Client, path: &str) -> PendingDeleteToken {
    CleanupWorkerHandle::of(client).register(client.complete_path(path))
}

/// Waits until this session's background deletes of its ephemeral znodes at `path` have a result. Cancel safe.
pub(crate) async fn until_deleted(client: &Client, path: &str) {
    let mut pending = announce_delete(client, path).subscribe();
    // No value is ever sent. The channel closes when the last request drops the sender.
    let _closed = pending.changed().await;
}

/// Waits until the background deletes that this session has already started below `directory` have a result. Covers
/// ephemeral and uniquely named znodes. Cancel safe.
///
/// Call this before judging from a listing whether a resource is free, so that the session's own abandoned znodes do
/// not count.
pub(crate) async fn until_descendants_deleted(client: &Client, directory: &str) {
    let directory = client.complete_path(directory);
    let directory = directory.trim_end_matches('/');
    // `0` is the character after `/`, so this range contains exactly the paths below the directory.
    let senders = CleanupWorkerHandle::of(client).paths.values_in(format!("{directory}/")..format!("{directory}0"));
    for mut pending in senders.into_iter().map(|sender| sender.subscribe()).collect::<Vec<_>>() {
        let _closed = pending.changed().await;
    }
}

/// The handle to a session's cleanup task, stored with `Client::extension`.
#[derive(Debug)]
struct CleanupWorkerHandle {
    requests: mpsc::UnboundedSender<ZnodeCleanupRequest>,
    /// See [`names_being_deleted`].
    names: WeakValueMap<String, ()>,
    /// Keyed by the path or path prefix on the server, which includes any chroot. See [`until_deleted`].
    paths: WeakValueMap<String, watch::Sender<()>>,
    pending_marker: Arc<PendingCleanupCountToken>,
}

#[derive(Debug)]
struct ZnodeCleanupRequest {
    /// A weak reference, so that a pending cleanup does not keep the session open. Closing the session deletes its
    /// ephemeral znodes anyway.
    client: WeakClient,
    /// A strong reference that keeps the session open until a non-ephemeral znode is deleted.
    session: Option<Client>,
    /// Whether to continue in a new session if this one expires.
    retry_after_expiry: bool,
    target: ZnodeCleanupTarget,
    /// The pending create of the znode, if its reply has not arrived.
    create: Option<Call<CreatedNode>>,
    /// The first delete attempt, if it was sent when the request was submitted.
    first_attempt: Option<Call<()>>,
    /// Delays the closing of the client from the submission of this request until its result. `None` for an ephemeral
    /// znode.
    close_delay: Option<ClientCloseDelayGuard>,
    /// Keeps the target among the [`names_being_deleted`] from the submission until this request is dropped.
    registered_name: Option<Arc<()>>,
    /// Makes [`until_deleted`] and [`until_descendants_deleted`] wait from the submission of this request until its
    /// result.
    registered_path: Option<PendingDeleteToken>,
    /// Counts this request towards the session's backlog, from its submission until it is dropped.
    pending_marker: Option<Arc<PendingCleanupCountToken>>,
    done: watch::Sender<Option<BackgroundDeleteResult>>,
}

impl CleanupWorkerHandle {
    /// Returns the session's handle. The first call spawns the cleanup task on the session's thread. The task ends once
    /// the handle is dropped and all submitted requests have finished.
    fn of(client: &Client) -> Arc<Self> {
        let pending_marker = client.extension(|| PendingCleanupCountToken);
        client.extension(|| {
            let (sender, requests) = request_channel();
            client.spawn_on_session_thread(run_worker(requests));
            CleanupWorkerHandle {
                requests: sender,
                names: WeakValueMap::new(),
                paths: WeakValueMap::new(),
                pending_marker,
            }
        })
    }

    fn register(&self, server_path: String) -> PendingDeleteToken {
        self.paths.get_or_create(server_path, || watch::Sender::new(()))
    }

    fn submit(&self, mut request: ZnodeCleanupRequest) {
        request.pending_marker = Some(Arc::clone(&self.pending_marker));
        let name = match &request.target {
            ZnodeCleanupTarget::Unique(path) => Some(path::name(path)),
            ZnodeCleanupTarget::Prefixed { prefix, .. } => Some(prefix.as_str()),
            _ => None,
        };
        request.registered_name = name.map(|name| self.names.get_or_create(name.to_owned(), || ()));
        let path = match &request.target {
            ZnodeCleanupTarget::Unique(path)
            | ZnodeCleanupTarget::Marked { path, .. }
            | ZnodeCleanupTarget::Ephemeral { path, .. } => Some(path.clone()),
            ZnodeCleanupTarget::Prefixed { directory, prefix } => Some(path::join(directory, prefix)),
            _ => None,
        };
        request.registered_path =
            path.zip(request.client.upgrade()).map(|(path, client)| self.register(client.complete_path(&path)));
        if let Err(refused) = self.requests.send(request) {
            // The send fails only if the runtime has shut down. The session then ends, which deletes its ephemeral
            // znodes. A non-ephemeral znode may remain.
            debug!(target = ?refused.0.target, "runtime has shut down; cleanup skipped");
        }
    }
}

/// Runs cleanup requests until the `CleanupWorkerHandle` is dropped, and then waits for the running requests.
///
/// Requests run concurrently. One that is waiting for a connection does not block requests under another chroot, and
/// many releases share round trips.
async fn run_worker(mut requests: DrainOnDropReceiver<ZnodeCleanupRequest>) {
    let mut in_flight = JoinSet::new();
    let listings = Arc::new(CoalescedChildListings::default());
    let denied_permits = Arc::new(Semaphore::new(MAX_DENIED_CLEANUPS));
    loop {
        tokio::select! {
            biased;
            request = requests.recv() => match request {
                Some(request) => {
                    in_flight.spawn(run_cleanup(request, Arc::clone(&listings), Arc::clone(&denied_permits)));
                }
                None => break,
            },
            Some(_ended) = in_flight.join_next() => {}
        }
    }
    while in_flight.join_next().await.is_some() {}
}

impl ZnodeCleanupRequest {
    /// Queues the delete of a non-ephemeral znode with a known unique path on the session, without waiting for the
    /// cleanup task. A session without a dedicated thread then still sends it, even if its runtime shuts down before
    /// the cleanup task runs again.
    fn send_eagerly(&mut self) {
        if let (Some(session), ZnodeCleanupTarget::Unique(path), None) = (&self.session, &self.target, &self.create) {
            self.first_attempt = Some(session.delete(path, Version::Any));
        }
    }

    /// Waits for the reply to the pending create, if any, and narrows the target to the created path. Returns `false`
    /// if the create was definitely not applied.
    async fn resolve_create(&mut self) -> bool {
        let Some(create) = self.create.take() else { return true };
        create.withdraw();
        match create.await {
            Ok(created) => {
                self.target = ZnodeCleanupTarget::Unique(created.path);
                true
            }
            Err(error) => error.may_have_applied(),
        }
    }

    /// Switches to a new session if `retry_after_expiry` is set. Returns `true` if it did.
    fn renew_session(&mut self) -> bool {
        let Some(expired) = self.session.as_ref().filter(|_| self.retry_after_expiry) else { return false };
        let Ok(renewed) = expired.current_session() else { return false };
        self.client = renewed.downgrade();
        self.session = Some(renewed);
        true
    }
}

impl Drop for ZnodeCleanupRequest {
    fn drop(&mut self) {
        // `first_attempt` is still set only if the runtime is shutting down. Dropping the call would cancel it, so leak
        // it.
        std::mem::forget(self.first_attempt.take());
    }
}

/// Retries the delete until the znode is known to be gone or a permanent error occurs, and publishes the result.
/// Continues after `NOAUTH` if one of `denied_permits` is free.
async fn run_cleanup(
    mut request: ZnodeCleanupRequest,
    listings: Arc<CoalescedChildListings>,
    denied_permits: Arc<Semaphore>,
) {
    // A prefixed target means that the creator never saw the reply to its create.
    let is_orphan = matches!(request.target, ZnodeCleanupTarget::Prefixed { .. });
    if !request.resolve_create().await {
        request.done.send_replace(Some(Ok(ZnodeCleanupOutcome::Missing)));
        return;
    }
    let mut backoff = Backoff::new();
    let mut may_have_deleted = false;
    let outcome = loop {
        let removal = match (&mut request.first_attempt, &mut request.target) {
            (Some(first_attempt), ZnodeCleanupTarget::Unique(path)) => {
                missing_if_denied(&request.client, path, removal(Some(first_attempt.await))).await
            }
            (_, target) => remove(&request.client, &listings, target).await,
        };
        request.first_attempt = None;
        match removal {
            // An earlier attempt whose reply was lost may have deleted the znode.
            Ok(ZnodeCleanupOutcome::Missing) if may_have_deleted => break Ok(ZnodeCleanupOutcome::Removed),
            Err(error) if error.is_retryable() || error.is_bad_version() => {
                may_have_deleted |= error.may_have_applied();
                debug!(target = ?request.target, %error, "cleanup failed; retrying");
                backoff.pause().await;
            }
            Err(error) if error.is_session_expired() && request.renew_session() => {
                may_have_deleted |= error.may_have_applied();
                debug!(target = ?request.target, "retrying cleanup in a new session");
            }
            outcome => break outcome,
        }
    };
    if is_orphan && matches!(outcome, Ok(ZnodeCleanupOutcome::Removed)) {
        metrics::orphan_removed();
    }
    match &outcome {
        Ok(removal) => debug!(target = ?request.target, ?removal, "cleanup finished"),
        Err(error) if request.session.is_none() && (error.is_session_expired() || error.is_closed()) => {
            debug!(target = ?request.target, "session ended; cleanup not needed");
        }
        Err(error) => {
            // Another owner may adopt the non-ephemeral znode of a `PersistentNode`, or its `touch` child. A late retry
            // of the delete could then remove the new owner's znode.
            let is_adoptable = request.retry_after_expiry && request.session.is_some();
            if is_denied(error)
                && !is_adoptable
                && let Ok(_permit) = denied_permits.try_acquire()
            {
                warn!(target = ?request.target, %error, "cannot delete znode; retrying until its ACL and its parent's ACL allow it");
                request.done.send_replace(Some(Err(error.clone())));
                return retry_denied(request, &listings).await;
            }
            warn!(
                target = ?request.target,
                %error,
                "cannot delete znode; it stays until deleted by hand or, if ephemeral, until its session ends"
            );
        }
    }
    request.done.send_replace(Some(outcome));
}

/// Retries a delete that was refused with `NOAUTH`, until it succeeds, fails permanently for another reason, or the
/// session ends.
async fn retry_denied(mut request: ZnodeCleanupRequest, listings: &CoalescedChildListings) {
    // The ACL may never be repaired, so the retries must not keep the client open.
    (request.session, request.close_delay, request.registered_path) = (None, None, None);
    let Some(mut states) = request.client.upgrade().map(|client| client.states()) else { return };
    let mut delay = RETRY_DELAY;
    while tokio::time::timeout(delay, states.ended()).await.is_err() {
        match remove(&request.client, listings, &mut request.target).await {
            Err(error) if is_denied(&error) || error.is_retryable() || error.is_bad_version() => {
                delay = (delay * 2).min(MAX_DENIED_BACKOFF);
            }
            removal => {
                debug!(target = ?request.target, ?removal, "cleanup finished");
                return;
            }
        }
    }
}

fn is_denied(error: &client::Error) -> bool {
    error.code() == Some(ErrorCode::NoAuth)
}

/// Makes one attempt to delete `target`. If `target` has a `ZnodeIncarnation`, narrows it to the czxid of the matching
/// znode, so that a retry cannot delete a newer znode at the same path.
async fn remove(
    client: &WeakClient,
    listings: &CoalescedChildListings,
    target: &mut ZnodeCleanupTarget,
) -> BackgroundDeleteResult {
    match target {
        ZnodeCleanupTarget::Unique(path) => delete(client, path, Version::Any).await,
        ZnodeCleanupTarget::Prefixed { directory, prefix } => match listings.find(client, directory, prefix).await? {
            Some(name) => delete(client, &path::join(directory, &name), Version::Any).await,
            None => Ok(ZnodeCleanupOutcome::Missing),
        },
        ZnodeCleanupTarget::Marked { path, mark } => {
            delete_if(client, path, None, |data, stat| mark::has_mark(data, mark) && is_owner(client, stat)).await
        }
        ZnodeCleanupTarget::Ephemeral { path, identity, unread_version } => {
            let is_match = |data: &Bytes, stat: &Stat| is_owner(client, stat) && identity.matches(data, stat);
            match delete_if(client, path, None, is_match).await {
                Err(error) if is_denied(&error) => {
                    delete_unreadable(client, path, unread_version).await.unwrap_or(Err(error))
                }
                removal => removal,
            }
        }
        ZnodeCleanupTarget::NonEphemeral { path, identity, child } => {
            delete_if(client, path, *child, |data, stat| stat.ephemeral_owner == 0 && identity.matches(data, stat))
                .await
        }
        ZnodeCleanupTarget::UnmodifiedTree { path, children } => delete_unmodified(client, path, children).await,
        ZnodeCleanupTarget::WithLastSibling { path, sibling } => {
            let removal = delete(client, path, Version::Any).await?;
            // If several members leave concurrently, the one whose delete commits last sees only the sibling.
            delete_last(client, sibling).await.map(|()| removal)
        }
    }
}

/// Deletes an unreadable znode if this session owns it and it has the given version. Returns `None` if it has another
/// version, or if the version or the owner is unknown.
async fn delete_unreadable(
    client: &WeakClient,
    path: &str,
    version: &mut Option<i32>,
) -> Option<BackgroundDeleteResult> {
    let expected = Version::Is((*version)?);
    // `getEphemerals` needs no permission.
    match call_weak(client, |client| client.get_ephemerals(path)).await? {
        Ok(owned) if !owned.iter().any(|owned| owned == path) => return Some(Ok(ZnodeCleanupOutcome::Missing)),
        Ok(_) => match delete(client, path, expected).await {
            Err(error) if error.is_bad_version() => {}
            removal => return Some(removal),
        },
        Err(error) if error.is_retryable() => return Some(Err(error)),
        // ZooKeeper 3.5 does not support the request, so do not repeat it.
        Err(_) => {}
    }
    *version = None;
    None
}

/// Deletes `last` if it is the only child of its parent.
async fn delete_last(client: &WeakClient, last: &str) -> Result<(), client::Error> {
    let directory = path::parent(last);
    let version = match call_weak(client, |client| client.get_children_with_stat(directory)).await {
        Some(Ok((names, stat))) if names == [path::name(last)] => stat.version,
        Some(Err(error)) if !error.is_no_node() => return Err(error),
        _ => return Ok(()),
    };
    let delete =
        |client: &Client| client.multi().check(directory, Version::Is(version)).delete(last, Version::Any).commit();
    match call_weak(client, delete).await {
        Some(Err(error)) if !error.is_no_node() && !error.is_bad_version() => Err(error),
        _ => Ok(()),
    }
}

/// Deletes `path` and `children` if all have version 0. Returns `ZnodeCleanupOutcome::Missing` if any of them is
/// missing or has been written.
async fn delete_unmodified(client: &WeakClient, path: &str, children: &[String]) -> BackgroundDeleteResult {
    let delete = |client: &Client| {
        let multi = children.iter().fold(client.multi(), |multi, child| multi.delete(child, 0));
        multi.delete(path, 0).commit()
    };
    match call_weak(client, delete).await {
        Some(Ok(_)) => Ok(ZnodeCleanupOutcome::Removed),
        Some(Err(error)) if !error.is_no_node() && !error.is_bad_version() => {
            missing_if_denied(client, path, Err(error)).await
        }
        _ => Ok(ZnodeCleanupOutcome::Missing),
    }
}

/// Deletes `path`, and first its child with the name `child`, if `should_delete` accepts the data and stat of `path`.
async fn delete_if(
    client: &WeakClient,
    path: &str,
    child: Option<&str>,
    should_delete: impl FnOnce(&Bytes, &Stat) -> bool,
) -> BackgroundDeleteResult {
    // Send both requests together, so that the read cannot see a znode that this session creates later.
    let Some((synced, read)) = client.upgrade().map(|client| (client.sync(path), client.get_data(path))) else {
        return Ok(ZnodeCleanupOutcome::Missing);
    };
    synced.await?;
    match read.await {
        Ok((data, stat)) if should_delete(&data, &stat) => {
            if let Some(child) = child.filter(|_| stat.num_children > 0) {
                delete(client, &path::join(path, child), Version::Any).await?;
            }
            delete(client, path, Version::Is(stat.version)).await
        }
        Err(error) if !error.is_no_node() => Err(error),
        _ => Ok(ZnodeCleanupOutcome::Missing),
    }
}

async fn delete(client: &WeakClient, path: &str, version: Version) -> BackgroundDeleteResult {
    missing_if_denied(client, path, removal(call_weak(client, |client| client.delete(path, version)).await)).await
}

/// Replaces `NOAUTH` with [`ZnodeCleanupOutcome::Missing`] if `path` does not exist. The server checks the parent's
/// ACL first, so it also refuses to delete a znode whose create it has refused.
async fn missing_if_denied(client: &WeakClient, path: &str, removal: BackgroundDeleteResult) -> BackgroundDeleteResult {
    if !removal.as_ref().is_err_and(is_denied) {
        return removal;
    }
    // The refused delete went through the leader, so this read is not stale.
    match call_weak(client, |client| client.exists(path)).await {
        Some(Ok(None)) => Ok(ZnodeCleanupOutcome::Missing),
        Some(Err(error)) if error.is_retryable() => Err(error),
        _ => removal,
    }
}

fn removal(deleted: Option<Result<(), client::Error>>) -> BackgroundDeleteResult {
    match deleted {
        Some(Ok(())) => Ok(ZnodeCleanupOutcome::Removed),
        Some(Err(error)) if !error.is_no_node() => Err(error),
        _ => Ok(ZnodeCleanupOutcome::Missing),
    }
}

#[cfg(test)]
mod tests {
    use menagerie_core::embedded::Server;
    use menagerie_core::wire::{Acl, Perms};

    use super::*;

    type TestResult = Result<(), Box<dyn std::error::Error>>;

    /// Makes one attempt to delete `target`.
    async fn remove_once(client: &Client, target: &mut ZnodeCleanupTarget) -> BackgroundDeleteResult {
        remove(&client.downgrade(), &CoalescedChildListings::default(), target).await
    }

    /// Regression test: a registration was cancelled before its create was answered. The first cleanup attempt failed,
    /// and the retry deleted the next registration at the same path.
    #[tokio::test]
    async fn retry_does_not_delete_a_newer_znode() -> TestResult {
        let server = Server::start().await?;
        let client = Client::connect(server.connect_string()).await?;
        client.create("/names", "", CreateMode::Persistent).await?;
        let (path, sent) =
            ("/names/me".to_owned(), || ZnodeIncarnation::Unanswered { sent: "left".into(), after: Zxid::ZERO });
        let set_perms = async |perms| client.set_acl("/names", vec![Acl::new(perms, "world", "anyone")], -1).await;
        let ephemeral = ZnodeCleanupTarget::Ephemeral { path: path.clone(), identity: sent(), unread_version: None };
        let persistent = ZnodeCleanupTarget::NonEphemeral { path: path.clone(), identity: sent(), child: None };
        for (mode, mut target) in [(CreateMode::Ephemeral, ephemeral), (CreateMode::Persistent, persistent)] {
            client.create(&path, "left", mode).await?;
            set_perms(Perms::parse("crwa").ok_or("no permissions")?).await?;
            assert!(remove_once(&client, &mut target).await.is_err());
            set_perms(Perms::ALL).await?;
            client.multi().delete(&path, -1).create(&path, "next", mode).commit().await?;
            assert_eq!(remove_once(&client, &mut target).await?, ZnodeCleanupOutcome::Missing);
            assert_eq!(client.get_data(&path).await?.0, "next");
            client.delete(&path, -1).await?;
        }
        Ok(())
    }

    /// Regression test: a persistent znode was abandoned before its create reached the server. After the reconnect, the
    /// cleanup deleted another client's znode at the same path.
    #[tokio::test]
    async fn unapplied_create_does_not_match_another_clients_znode() -> TestResult {
        let server = Server::start().await?;
        let client = Client::connect(server.connect_string()).await?;
        client.create("/settings", "theirs", CreateMode::Persistent).await?;
        let identity = ZnodeIncarnation::Unanswered { sent: "ours".into(), after: Zxid::ZERO };
        let mut target = ZnodeCleanupTarget::NonEphemeral { path: "/settings".to_owned(), identity, child: None };
        assert_eq!(remove_once(&client, &mut target).await?, ZnodeCleanupOutcome::Missing);
        assert_eq!(client.get_data("/settings").await?.0, "theirs");
        Ok(())
    }
}
