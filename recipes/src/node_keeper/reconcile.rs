//! Brings a znode at a fixed path into the desired state.
//!
//! Each step starts by reading the znode, so lost replies, deletions and writes by other clients are all handled in the
//! same way.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::{self, Client, OneshotWatch, Version, WatchedEventKind};
use menagerie_core::wire::{CreateMode, ErrorCode, Stat, Zxid, path};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::spec::{MaintainedZnodeSpec, NodeConflictPolicy, PersistentNodeStatus, TOUCH};
use crate::common::error::{Error, is_session_over};
use crate::common::request_size;
use crate::common::retry::{ResettingBackoff, is_present, is_watch_limit, until_answered, until_writable};
use crate::reliable_write::cleanup::{
    BackgroundDeleteResult, ZnodeCleanupGuard, ZnodeCleanupOutcome, ZnodeCleanupTarget, ZnodeIncarnation,
};
use crate::reliable_write::parents;
use crate::session::outage::ShutdownOutageTimeout;

/// How often the znode is read while the server refuses to watch it.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The number of attempts to create, replace or update the znode that follow each other without a delay. More are
/// usually needed only if another client keeps writing or deleting the znode.
const MAX_ATTEMPTS_WITHOUT_BACKOFF: u32 = 3;

/// The known state of a znode that is kept in place. Each step stores its findings here before its next await point,
/// which makes every step cancel safe.
pub(crate) struct NodeReconciler {
    spec: MaintainedZnodeSpec,
    /// The czxid of the znode that this reconciler owns, if known.
    czxid: Option<Zxid>,
    /// The czxid from the last reply to a successful create. It differs from `czxid` if the znode was adopted.
    created: Option<Zxid>,
    /// Whether a create may have been applied although no reply confirmed it.
    in_doubt: bool,
    /// Whether a `sync` has completed since the last create, so that the next read resolves `in_doubt`.
    is_synced: bool,
    /// The czxid of the last znode that had the desired data. `NodeConflictPolicy::Replace` applies only while this is
    /// `None`.
    established: Option<Zxid>,
    /// The czxid of the znode that the last create was meant to replace. This reconciler does not own that znode, even
    /// if its session does.
    replaced: Option<Zxid>,
    /// The highest zxid that the client had seen before the first unconfirmed create. A znode with a czxid up to this
    /// one does not come from that create.
    seen_before_create: Zxid,
    /// The initial version of the znode from the last create. Cleared once a read succeeds. It lets the cleanup delete
    /// an ephemeral znode that the client's own default ACL makes unreadable.
    unread_version: Option<i32>,
    cleanup: Option<ZnodeCleanupGuard>,
    /// Keeps other reconcilers of this session from creating the same ephemeral znode while the outcome of this one's
    /// create is unknown (`in_doubt`).
    create_permit: Option<ExclusiveCreateAtPathGuard>,
    /// The watch set by the last successful read.
    watch: Option<OneshotWatch>,
    /// Whether the server refused the last watch, because its limit on watches was reached.
    is_polling: bool,
    backoff: ResettingBackoff,
    /// `true` while this reconciler waits for another owner's znode at its path.
    is_displaced: watch::Sender<bool>,
}

impl NodeReconciler {
    pub(crate) fn new(spec: MaintainedZnodeSpec, is_displaced: watch::Sender<bool>) -> Self {
        let backoff = ResettingBackoff::new();
        NodeReconciler {
            spec,
            czxid: None,
            created: None,
            in_doubt: false,
            is_synced: false,
            established: None,
            replaced: None,
            seen_before_create: Zxid::ZERO,
            unread_version: None,
            cleanup: None,
            create_permit: None,
            watch: None,
            is_polling: false,
            backoff,
            is_displaced,
        }
    }

    pub(crate) fn path(&self) -> &str {
        &self.spec.path
    }

    /// Switches to a new session. An ephemeral znode ended with the old session. Any other znode needs its cleanup
    /// rearmed in the new one.
    pub(crate) fn switch_session(&mut self, client: Client) {
        self.spec.client = client;
        (self.watch, self.is_synced) = (None, false);
        if self.is_ephemeral() {
            (self.czxid, self.in_doubt, self.create_permit) = (None, false, None);
        }
        if let Some(former) = self.cleanup.take() {
            former.disarm();
            if !self.is_ephemeral() {
                self.arm_cleanup();
            }
        }
    }

    /// Creates or updates the znode until it has the data that `desired_data` returned last. Reports status changes
    /// through `set_status`.
    ///
    /// If another session owns the path, waits for it or replaces it, depending on `NodeConflictPolicy`.
    pub(crate) async fn reconcile(
        &mut self,
        mut desired_data: impl FnMut() -> Bytes,
        set_status: impl Fn(PersistentNodeStatus),
    ) -> Result<(), Error> {
        self.spec.data = desired_data();
        if self.cleanup.is_none() && self.established.is_none() {
            if self.is_ephemeral() {
                until_writable(&self.spec.client).await;
            } else if !self.spec.client.state().is_connected() {
                // Wait for any server, because a read-only one is enough to adopt an existing znode.
                let _answered = until_answered(|| self.spec.client.exists(&self.spec.path)).await;
            }
            // The path is usually free, so try the create before reading.
            self.create().await?;
        }
        let mut attempts = 0;
        loop {
            // Pause before the read, because the next write checks the version from that read.
            if attempts == MAX_ATTEMPTS_WITHOUT_BACKOFF {
                attempts = 0;
                self.backoff.pause().await;
            }
            attempts += 1;
            let (data, stat) = match self.read().await {
                Ok(found) => found,
                Err(error) if error.is_no_node() => {
                    set_status(PersistentNodeStatus::Absent);
                    self.in_doubt &= !self.is_synced;
                    // The data may have changed during a long wait for the path.
                    self.spec.data = desired_data();
                    self.create().await?;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            if !self.is_owned(&stat) {
                set_status(PersistentNodeStatus::Absent);
                self.in_doubt &= !self.is_synced;
                self.disarm_cleanup();
                if self.spec.on_conflict == NodeConflictPolicy::Replace && self.established.is_none() {
                    self.replace(&stat).await?;
                } else {
                    self.wait_for_other_owner(&stat).await;
                    attempts = 0;
                }
                continue;
            }
            if data != self.spec.data {
                if let Err(error) = self.write(&stat).await {
                    // If `setData` failed on a persistent znode that this keeper has neither created nor maintained
                    // before, the znode is not the keeper's, and the cleanup must not delete it.
                    let is_takeover = ![self.established, self.created].contains(&Some(stat.czxid));
                    if is_takeover && !self.is_ephemeral() && !error.is_session_over() {
                        self.disarm_cleanup();
                    }
                    return Err(error);
                }
                continue;
            }
            self.established = Some(stat.czxid);
            set_status(PersistentNodeStatus::Present { session: self.spec.client.session_id() });
            return Ok(());
        }
    }

    /// Waits until the znode may have changed.
    ///
    /// Backs off after a data change, because another reconciler may be overwriting each write with its own data.
    pub(crate) async fn wait_for_change(&mut self) {
        if self.changed().await == Some(WatchedEventKind::NodeDataChanged) {
            self.backoff.pause().await;
        }
    }

    async fn changed(&mut self) -> Option<WatchedEventKind> {
        if self.is_polling {
            // Return early if the session ends, as a watch would.
            drop(tokio::time::timeout(POLL_INTERVAL, self.spec.client.states().ended()).await);
        }
        let watch = self.watch.as_mut()?;
        let event = poll_fn(|context| watch.poll_changed(context)).await;
        debug!(path = self.spec.path, kind = ?event.kind, "maintained znode changed");
        self.watch = None;
        Some(event.kind)
    }

    /// Returns a future for the result of the cleanup that deletes a non-ephemeral znode, if there is such a cleanup.
    pub(super) fn non_ephemeral_cleanup(&self) -> Option<impl Future<Output = BackgroundDeleteResult> + Send + use<>> {
        self.cleanup.as_ref().filter(|_| !self.is_ephemeral()).map(ZnodeCleanupGuard::outcome)
    }

    /// Deletes the znode if this reconciler owns it, and waits until it is gone.
    pub(crate) async fn remove(mut self) -> Result<(), Error> {
        let is_ephemeral = self.is_ephemeral();
        self.hold_permit_during_cleanup();
        let Some(cleanup) = self.cleanup.take() else { return Ok(()) };
        let began = Instant::now();
        match cleanup.finish_or_expire().await {
            Ok(ZnodeCleanupOutcome::Unconfirmed) if !is_ephemeral => {
                Err(ShutdownOutageTimeout::new(&self.spec.client).timeout_error(&self.spec.path, began.elapsed()))
            }
            Err(error) if !is_ephemeral || !is_session_over(&error) => Err(error.into()),
            // An ephemeral znode is also gone if the delete failed because the session ended.
            _ => Ok(()),
        }
    }

    /// Deletes the znode in the background, unless it may have been created by another client.
    pub(crate) fn abort(mut self) {
        if self.czxid != self.created {
            self.disarm_cleanup();
        }
    }

    async fn read(&mut self) -> Result<(Bytes, Stat), client::Error> {
        let MaintainedZnodeSpec { client, path, .. } = &self.spec;
        let (data, stat) = match until_answered(|| client.get_data_and_watch(path)).await {
            Err(error) if is_watch_limit(&error) => {
                if !std::mem::replace(&mut self.is_polling, true) {
                    warn!(path, "watch limit reached; polling the maintained znode instead");
                }
                self.watch = None;
                until_answered(|| client.get_data(path)).await?
            }
            read => {
                let (data, stat, watch) = read?;
                (self.watch, self.is_polling) = (Some(watch), false);
                (data, stat)
            }
        };
        self.unread_version = None;
        if self.is_owned(&stat) {
            self.adopt(stat.czxid);
        }
        Ok((data, stat))
    }

    /// Returns `true` if this reconciler owns the znode described by `stat`.
    ///
    /// An ephemeral znode must come from this reconciler's own create, so two reconcilers on one session do not share
    /// it. For other create modes, any existing non-ephemeral znode is adopted.
    fn is_owned(&self, stat: &Stat) -> bool {
        if !self.is_ephemeral() {
            return stat.ephemeral_owner == 0;
        }
        let may_be_own_create =
            self.in_doubt && stat.czxid > self.seen_before_create && self.replaced != Some(stat.czxid);
        let is_unconfirmed_own = may_be_own_create && stat.ephemeral_owner == self.spec.client.session_id();
        self.czxid == Some(stat.czxid) || is_unconfirmed_own
    }

    pub(super) fn is_ephemeral(&self) -> bool {
        self.spec.mode == CreateMode::Ephemeral
    }

    fn adopt(&mut self, czxid: Zxid) {
        (self.czxid, self.in_doubt, self.create_permit) = (Some(czxid), false, None);
        self.arm_cleanup();
    }

    /// Arms the cleanup that deletes the znode on drop. An existing `ZnodeCleanupGuard` is retargeted instead of
    /// replaced, because dropping it would run it.
    fn arm_cleanup(&mut self) {
        let target = self.target();
        match &mut self.cleanup {
            Some(cleanup) => cleanup.retarget(target),
            None => {
                self.cleanup =
                    Some(ZnodeCleanupGuard::arm_for(&self.spec.client, self.spec.mode, target).retry_after_expiry());
            }
        }
    }

    fn target(&self) -> ZnodeCleanupTarget {
        let path = self.spec.path.clone();
        let identity = match self.czxid {
            Some(czxid) => ZnodeIncarnation::Known(czxid),
            // The znode was in place before and is being recreated. The reconciler would adopt any non-ephemeral znode
            // at this path, so the cleanup deletes it regardless of which client created it.
            None if self.established.is_some() && !self.is_ephemeral() => ZnodeIncarnation::Any,
            None => ZnodeIncarnation::Unanswered { sent: self.spec.data.clone(), after: self.seen_before_create },
        };
        if self.is_ephemeral() {
            ZnodeCleanupTarget::Ephemeral { path, identity, unread_version: self.unread_version }
        } else {
            ZnodeCleanupTarget::NonEphemeral { path, identity, child: self.spec.ttl.map(|_| TOUCH) }
        }
    }

    /// Disarms the cleanup and releases the create permit, unless an unconfirmed create may have been applied.
    fn disarm_cleanup(&mut self) {
        if !self.in_doubt {
            self.cleanup.take().into_iter().for_each(ZnodeCleanupGuard::disarm);
            self.create_permit = None;
        }
    }

    /// Keeps the create permit, if any, until the cleanup has finished. The cleanup of an unconfirmed create would
    /// otherwise match a znode that another reconciler of this session creates in the meantime.
    fn hold_permit_during_cleanup(&mut self) {
        if let (Some(permit), Some(cleanup)) = (self.create_permit.take(), &self.cleanup) {
            let finished = cleanup.outcome();
            self.spec.client.spawn(async move {
                drop(finished.await);
                drop(permit);
            });
        }
    }

    async fn create(&mut self) -> Result<(), Error> {
        let was_in_doubt = self.begin_create(0).await;
        let MaintainedZnodeSpec { client, path, data, .. } = &self.spec;
        match client.create(path, data.clone(), self.spec.options()).await {
            Ok(created) => {
                self.created = Some(created.stat.czxid);
                self.adopt(created.stat.czxid);
                Ok(())
            }
            Err(error) if error.may_have_applied() => {
                self.sync().await?;
                request_size::check_retry(&self.spec.client, &error).await
            }
            Err(error) => {
                self.not_created(was_in_doubt);
                if error.is_node_exists() {
                    return self.sync().await;
                }
                if error.is_retryable() {
                    return self.recover_from(error).await;
                }
                // The server checks the CREATE permission before existence, so there may be a znode to adopt.
                if error.code() == Some(ErrorCode::NoAuth) && !self.is_ephemeral() {
                    self.sync().await?;
                    if is_present(&self.spec.client, &self.spec.path).await? {
                        return Ok(());
                    }
                }
                let directory = path::parent(&self.spec.path);
                parents::prepare_create_retry(&self.spec.client, directory, self.spec.parents, error).await
            }
        }
    }

    /// Arms the cleanup before a create is sent, so that the znode is deleted even if the reply is lost. Returns the
    /// previous value of `in_doubt`. `version` is the version that the new znode will have.
    async fn begin_create(&mut self, version: i32) -> bool {
        if self.is_ephemeral() && self.create_permit.is_none() {
            self.create_permit = Some(ExclusiveCreateAtPathGuard::acquire(&self.spec.client, &self.spec.path).await);
        }
        (self.czxid, self.is_synced, self.unread_version) = (None, false, Some(version));
        if !self.in_doubt {
            self.seen_before_create = self.spec.client.last_zxid();
        }
        self.arm_cleanup();
        std::mem::replace(&mut self.in_doubt, true)
    }

    /// Records that the last create was not applied. An earlier unconfirmed create may still have been.
    fn not_created(&mut self, was_in_doubt: bool) {
        self.in_doubt = was_in_doubt;
        self.disarm_cleanup();
    }

    /// Syncs the server with the leader, so that the next read is up to date.
    pub(crate) async fn sync(&mut self) -> Result<(), Error> {
        until_answered(|| self.spec.client.sync(&self.spec.path)).await?;
        self.is_synced = true;
        Ok(())
    }

    /// Waits until the znode of another owner changes, or for one poll interval if the server refused the watch.
    async fn wait_for_other_owner(&mut self, stat: &Stat) {
        debug!(path = self.spec.path, owner = stat.ephemeral_owner, "znode belongs to another owner; waiting");
        self.is_displaced.send_replace(true);
        self.changed().await;
        self.is_displaced.send_replace(false);
    }

    /// Replaces another owner's znode in one multi. With a separate delete and create, the other owner could recreate
    /// it in between, every time.
    async fn replace(&mut self, stat: &Stat) -> Result<(), Error> {
        let is_retry = self.replaced == Some(stat.czxid);
        // An owner that keeps writing would make every versioned delete fail, so a retry ignores the version, unless:
        // - the old znode is at version 0 or 1. The new one gets version 1, so the old owner's writes could match it.
        // - the new znode is not ephemeral. The delete could remove another keeper's znode that should be adopted.
        let ignores_version = is_retry && stat.version > 1 && self.is_ephemeral();
        let version = if ignores_version { Version::Any } else { Version::Is(stat.version) };
        // The deleted znode may be at version 0. Give the new znode a different version, so that an in-flight delete
        // from the old owner fails.
        let skips_version_zero = stat.version == 0 || ignores_version;
        let was_in_doubt = self.begin_create(skips_version_zero.into()).await;
        self.replaced = Some(stat.czxid);
        let MaintainedZnodeSpec { client, path, data, .. } = &self.spec;
        let mut multi = client.multi().delete(path, version).create(path, data.clone(), self.spec.options());
        if skips_version_zero {
            multi = multi.set_data(path, data.clone(), Version::Is(0));
        }
        match multi.commit().await {
            // The next read finds the new znode's czxid.
            Ok(_) => Ok(()),
            Err(error) if error.may_have_applied() => {
                self.sync().await?;
                request_size::check_retry(&self.spec.client, &error).await
            }
            Err(error) => {
                self.not_created(was_in_doubt);
                self.recover_from(error).await
            }
        }
    }

    async fn write(&mut self, stat: &Stat) -> Result<(), Error> {
        let MaintainedZnodeSpec { client, path, data, .. } = &self.spec;
        // The version check keeps this write off a znode that has replaced this one, unless their versions happen to
        // match.
        match client.set_data(path, data.clone(), Version::Is(stat.version)).await {
            Err(error) => self.recover_from(error).await,
            Ok(_) => Ok(()),
        }
    }

    /// Returns `Ok` if the caller should read the znode again after `error`: the znode had changed, or the outcome is
    /// unknown. Backs off on retryable errors, because the server may keep rejecting writes for a while.
    async fn recover_from(&mut self, error: client::Error) -> Result<(), Error> {
        if error.is_retryable() {
            request_size::check_retry(&self.spec.client, &error).await?;
            self.backoff.pause().await;
            return Ok(());
        }
        let should_reread = error.is_no_node() || error.is_bad_version() || error.may_have_applied();
        if should_reread { Ok(()) } else { Err(error.into()) }
    }
}

impl Drop for NodeReconciler {
    fn drop(&mut self) {
        self.hold_permit_during_cleanup();
    }
}

/// The paths, including the chroot, for which a session holds an [`ExclusiveCreateAtPathGuard`].
///
/// A task that needs the permit for one of these paths waits on the channel until the path is removed. Each session has
/// one set, stored with `Client::extension`.
struct PendingCreatePaths(watch::Sender<BTreeSet<String>>);

/// The exclusive right, within one session, to have an unconfirmed create at a path.
///
/// After a lost reply, a reconciler recognizes its ephemeral znode by the session and the czxid. That cannot
/// distinguish two concurrent creates of the same session.
struct ExclusiveCreateAtPathGuard {
    pending: watch::Sender<BTreeSet<String>>,
    path: String,
}

impl ExclusiveCreateAtPathGuard {
    async fn acquire(client: &Client, path: &str) -> Self {
        let pending = client.extension(|| PendingCreatePaths(watch::Sender::new(BTreeSet::new()))).0.clone();
        let (path, mut changes) = (client.complete_path(path), pending.subscribe());
        while !pending.send_if_modified(|paths| paths.insert(path.clone())) {
            // This cannot fail, because `pending` keeps the channel open.
            let _ = changes.changed().await;
        }
        ExclusiveCreateAtPathGuard { pending, path }
    }
}

impl Drop for ExclusiveCreateAtPathGuard {
    fn drop(&mut self) {
        self.pending.send_if_modified(|paths| paths.remove(&self.path));
    }
}
