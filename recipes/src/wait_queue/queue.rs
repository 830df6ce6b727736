//! The wait queue of sequential znodes that underlies locks, semaphores and elections.
//!
//! A contender creates its znode, finds the nearest predecessor that blocks it, and watches only that one.

use bytes::Bytes;
use menagerie_core::client::{Client, OutageWarningLabelGuard, SessionState};
use menagerie_core::wire::{CreateMode, ErrorCode, Zxid, path};
use tokio::time::Instant;
use tracing::{Instrument, Span, debug, debug_span};

use crate::common::error::{Error, GuardLossReason};
use crate::common::number::{SequenceNumber, is_overflowed, synthetic_number};
use crate::common::paths::check_name;
use crate::common::pipeline::PipelinedReads;
use crate::common::request_size;
use crate::common::retry::{
    await_or_retry, children_or_empty, has_cleanup_backlog, if_exists, until_answered, until_writable,
};
use crate::common::shutdown::RecipeShutdownSignal;
use crate::common::{metrics, random};
use crate::guard::held::{GuardLifetimeOptions, HeldResource};
use crate::guard::monitor::{CreatedZnodeId, NodeLossFuture, watch_node_lazily};
use crate::guard::owner::DurableLockOwnerHeader;
use crate::guard::{reentry, revocation_request};
use crate::reliable_write::cleanup::{ZnodeCleanupGuard, ZnodeCleanupOutcome, ZnodeCleanupTarget, names_being_deleted};
use crate::reliable_write::parents::{self, MissingParentPolicy};
use crate::reliable_write::protected::{self, ContenderNamingScheme, LockNaming, WaitQueueChildKind, find, is_owner};
use crate::session::outage::ShutdownOutageTimeout;
use crate::session::timeout::wait_label;

/// The name of the child of a semaphore that contains one lease znode per held permit.
pub(crate) const LEASES: &str = "leases";

/// The location and settings of a wait queue that a contender can join.
#[derive(Debug, Clone)]
pub(crate) struct WaitQueue<N = LockNaming> {
    pub(crate) client: Client,
    pub(crate) directory: String,
    pub(crate) naming: N,
    pub(crate) payload: Bytes,
    pub(crate) parents: MissingParentPolicy,
    /// The recipe name, used as a label in [metrics].
    pub(crate) recipe: &'static str,
}

/// One contender's znode in a wait queue. Dropping it deletes the znode, unless it belongs to a durable lock that is
/// being reclaimed.
pub(crate) struct WaitQueueEntry {
    client: Client,
    directory: String,
    naming: Box<dyn ContenderNamingScheme>,
    node: CreatedZnodeId,
    /// Resolves when the znode is lost. Polled while waiting, and then moved into the `HeldResource`.
    node_loss: NodeLossFuture,
    /// The guard that deletes the znode on drop. `None` for a reclaimed durable entry, which must stay in the queue if
    /// it is dropped before it acquires the lock.
    cleanup: Option<ZnodeCleanupGuard>,
    recipe: &'static str,
    /// Names this wait in the client's warnings while no server is reachable.
    wait_label: OutageWarningLabelGuard,
    /// When the contender started to join the queue.
    since: Instant,
}

/// The contenders that block a queue entry.
struct WaitQueuePredecessors {
    /// The number of contenders up to and including the nearest blocking one.
    count: usize,
    /// The name of the nearest blocking contender. Only this one is watched, which avoids the herd effect.
    nearest: Option<String>,
}

impl<N: ContenderNamingScheme + Clone> WaitQueue<N> {
    /// Joins the queue with an ephemeral znode. See [`WaitQueue::enqueue_as`].
    pub(crate) async fn enqueue(&self) -> Result<WaitQueueEntry, Error> {
        self.enqueue_as(CreateMode::EphemeralSequential).await
    }

    /// Joins the end of the queue with a znode of the given `mode`. Dropping the future at any point leaves no znode
    /// behind.
    pub(crate) async fn enqueue_as(&self, mode: CreateMode) -> Result<WaitQueueEntry, Error> {
        // Skip the check for a durable lock, whose data starts with a header that the check rejects. Its payload was
        // checked before that header was added.
        if mode.is_ephemeral() {
            revocation_request::check_payload(&self.directory, &self.payload)?;
        }
        let since = Instant::now();
        let _wait_label = wait_label(&self.client, self.recipe, &self.directory);
        // On a read-only or stalled server, wait before arming the cleanup guard, or each cancelled call could leave a
        // cleanup that cannot finish. A disconnected client's cleanup withdraws the unsent create and ends.
        if self.client.state() == SessionState::ConnectedReadOnly || has_cleanup_backlog(&self.client) {
            until_writable(&self.client).await;
        }
        if !mode.is_ephemeral() {
            // Advance the client's last zxid, so that `create` does not mistake an older reclaimed znode for its own.
            until_answered(|| self.client.sync(&self.directory)).await?;
        }
        // Use a new GUID per attempt, so that a leftover from an earlier attempt is never mistaken for this one's
        // znode.
        let guid = random::guid();
        let prefix = self.naming.prefix(guid);
        check_name(&prefix)?;
        // Records into the calling recipe's span, if that span declares the field.
        Span::current().record("guid", tracing::field::display(guid));
        let target = ZnodeCleanupTarget::Prefixed { directory: self.directory.clone(), prefix: prefix.clone() };
        let mut cleanup = ZnodeCleanupGuard::arm_for(&self.client, mode, target);
        let node = self.create(&prefix, mode, &mut cleanup).await?;
        cleanup.retarget(ZnodeCleanupTarget::Unique(node.path.clone()));
        if let WaitQueueChildKind::Contender(sequence) = self.naming.classify(path::name(&node.path)) {
            Span::current().record("seq", tracing::field::display(sequence));
        }
        debug!(path = node.path, czxid = node.czxid.0, "enqueued");
        let mut entry = self.new_entry(node, cleanup);
        entry.since = since;
        Ok(entry)
    }

    /// Finds this session's existing entry with the same payload, for a restarted process that has resumed its session.
    pub(crate) async fn resume(&self) -> Result<Option<WaitQueueEntry>, Error> {
        // Get these names before the reads, because a delete may finish just after its znode was read.
        let abandoned = names_being_deleted(&self.client);
        // Sync first: if a lagging server hid the old entry, the caller would create a new one and wait behind itself.
        until_answered(|| self.client.sync(&self.directory)).await?;
        let names = children_or_empty(&self.client, &self.directory).await?;
        for name in sorted_contenders(&self.client, &self.naming, &self.directory, names).await? {
            if abandoned.iter().any(|prefix| name.starts_with(prefix)) {
                continue;
            }
            let path = path::join(&self.directory, &name);
            let Some((data, stat)) = if_exists(|| self.client.get_data(&path)).await? else { continue };
            if revocation_request::split(&data).0 == self.payload && is_owner(&self.client.downgrade(), &stat) {
                let cleanup = ZnodeCleanupGuard::arm(&self.client, ZnodeCleanupTarget::Unique(path.clone()));
                debug!(path, czxid = stat.czxid.0, "resumed");
                return Ok(Some(self.new_entry(CreatedZnodeId { path, czxid: stat.czxid }, cleanup)));
            }
        }
        Ok(None)
    }

    fn new_entry(&self, node: CreatedZnodeId, cleanup: ZnodeCleanupGuard) -> WaitQueueEntry {
        let node_loss = watch_node_lazily(&self.client, &node);
        WaitQueueEntry::new(self.client.clone(), self.naming.clone(), (node, node_loss, Some(cleanup)), self.recipe)
    }

    async fn create(
        &self,
        prefix: &str,
        mode: CreateMode,
        cleanup: &mut ZnodeCleanupGuard,
    ) -> Result<CreatedZnodeId, Error> {
        let (path_prefix, zxid_before) = (path::join(&self.directory, prefix), self.client.last_zxid());
        loop {
            match cleanup.track_create(self.client.create(&path_prefix, self.payload.clone(), mode)).await {
                Ok(created) => return Ok(CreatedZnodeId { path: created.path, czxid: created.stat.czxid }),
                Err(error) if error.may_have_applied() => {
                    request_size::check_retry(&self.client, &error).await?;
                    // Do not create again until the outcome of this create is known.
                    if let Some((path, stat)) = find(&self.client, &self.directory, prefix).await? {
                        return Ok(CreatedZnodeId { path, czxid: stat.czxid });
                    }
                    if !mode.is_ephemeral() && self.was_reclaimed(zxid_before).await? {
                        return Err(Error::Lost { path: path_prefix, loss: GuardLossReason::NodeDeleted });
                    }
                }
                Err(error) => parents::prepare_create_retry(&self.client, &self.directory, self.parents, error).await?,
            }
        }
    }

    /// Returns whether a reclaim has replaced a znode that this durable contender's owner created after `zxid`. The
    /// replacement has another GUID, and the czxid of the original as its token.
    async fn was_reclaimed(&self, zxid: Zxid) -> Result<bool, Error> {
        let (Some(own), _) = DurableLockOwnerHeader::decode(&self.payload) else { return Ok(false) };
        let names = children_or_empty(&self.client, &self.directory).await?;
        let read = |path: &String| self.client.get_data(path);
        let mut reads = PipelinedReads::send(names.iter().map(|name| path::join(&self.directory, name)), read);
        while let Some((_, result)) = reads.next(read).await {
            let (data, stat) = match result {
                Err(error) if error.is_no_node() || error.code() == Some(ErrorCode::NoAuth) => continue,
                result => result?,
            };
            if let (Some(DurableLockOwnerHeader { owner, token: Some(token) }), _) = DurableLockOwnerHeader::decode(&data)
                && owner == own.owner
                && zxid.0 < token.number()
                // A revocation request writes the token to an original znode too.
                && token.number() != stat.czxid.0
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl WaitQueueEntry {
    /// Wraps an existing contender znode. If `cleanup` is `None`, the znode is durable and is not deleted on drop until
    /// it becomes the holder.
    pub(crate) fn new(
        client: Client,
        naming: impl ContenderNamingScheme,
        (node, node_loss, cleanup): (CreatedZnodeId, NodeLossFuture, Option<ZnodeCleanupGuard>),
        recipe: &'static str,
    ) -> Self {
        let directory = path::parent(&node.path).to_owned();
        let (wait_label, since) = (wait_label(&client, recipe, &directory), Instant::now());
        WaitQueueEntry {
            client,
            directory,
            naming: Box::new(naming),
            node,
            node_loss,
            cleanup,
            recipe,
            wait_label,
            since,
        }
    }

    pub(crate) fn path(&self) -> &str {
        &self.node.path
    }

    /// Returns the zxid that created the entry's znode.
    pub(crate) fn czxid(&self) -> Zxid {
        self.node.czxid
    }

    /// Returns the number of contenders up to and including the nearest one that blocks this entry. 0 means that it can
    /// acquire.
    pub(crate) async fn position(&self) -> Result<usize, Error> {
        Ok(self.ahead().await?.count)
    }

    /// Waits until no contender blocks this entry. Dropping the future keeps the entry in the queue.
    pub(crate) async fn wait_turn(&mut self) -> Result<(), Error> {
        self.wait_turn_with_progress(|_| {}).await
    }

    /// Like [`WaitQueueEntry::wait_turn`], but calls `on_position` with the current position after each read of the
    /// queue.
    pub(crate) async fn wait_turn_with_progress(&mut self, on_position: impl Fn(usize)) -> Result<(), Error> {
        let mut must_wait = false;
        loop {
            let ahead = self.ahead().await?;
            Span::current().record("ahead", ahead.count);
            on_position(ahead.count);
            let Some(nearest) = ahead.nearest else { return Ok(()) };
            if !std::mem::replace(&mut must_wait, true) {
                reentry::warn_if_already_held(&self.client, self.recipe, &self.directory);
            }
            Span::current().record("predecessor", &*nearest);
            let span = debug_span!("lock.wait", path = self.node.path, ahead = ahead.count, predecessor = nearest);
            self.wait_for(&path::join(&self.directory, &nearest)).instrument(span).await?;
        }
    }

    /// Like [`WaitQueueEntry::wait_turn_with_progress`], but leaves the queue and returns `None` on shutdown.
    ///
    /// A connected client waits for the delete, so that its process can exit without blocking the next contender until
    /// the session expires. Otherwise the delete continues in the background.
    ///
    /// # Errors
    /// Also fails if the server rejects the delete.
    pub(crate) async fn wait_turn_or_leave(
        mut self,
        shutdown: &RecipeShutdownSignal,
        on_position: impl Fn(usize),
    ) -> Result<Option<Self>, Error> {
        if let Some(waited) = shutdown.run_until_requested(self.wait_turn_with_progress(on_position)).await {
            return waited.map(|()| Some(self));
        }
        if self.client.state() == SessionState::Connected
            && let Err(error) = self.leave().await
            && error.is_rejection()
        {
            return Err(error);
        }
        Ok(None)
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the future that resolves when the znode is deleted or the session ends. Do not poll it after it has
    /// resolved.
    pub(crate) fn node_loss(&mut self) -> &mut NodeLossFuture {
        &mut self.node_loss
    }

    /// Consumes an entry whose znode was deleted by the multi that completed the acquisition. Records the wait time and
    /// disarms the cleanup.
    pub(crate) fn forget(self) {
        metrics::record_wait(self.recipe, self.since.elapsed());
        if let Some(cleanup) = self.cleanup {
            cleanup.disarm();
        }
    }

    /// Converts the entry into a `HeldResource`. Call this only when no contender blocks it.
    pub(crate) fn into_held(self, hold_options: GuardLifetimeOptions) -> HeldResource {
        metrics::record_wait(self.recipe, self.since.elapsed());
        drop(self.wait_label);
        let cleanup = self.cleanup.unwrap_or_else(|| durable_cleanup(&self.client, &self.node));
        HeldResource::new(self.client, self.node, self.node_loss, cleanup, hold_options)
    }

    /// Leaves the queue and waits for the znode to be deleted. If no server responds for a whole session timeout,
    /// returns `Ok` without confirmation, and the delete continues in the background.
    ///
    /// # Errors
    /// - [`Error::Client`] if the server rejects the delete. After `NOAUTH`, it is retried in the background.
    /// - [`Error::Timeout`] instead of an unconfirmed `Ok` if the znode is durable, because it outlives the session.
    pub(crate) async fn leave(self) -> Result<(), Error> {
        let WaitQueueEntry { client, node, node_loss, cleanup, .. } = self;
        let cleanup = cleanup.unwrap_or_else(|| durable_cleanup(&client, &node));
        let (is_ephemeral, began) = (cleanup.is_ephemeral(), Instant::now());
        let removal = cleanup.finish_or_expire().await;
        // Drop the watch only now. The delete has fired it, which saves a `removeWatches` request.
        drop(node_loss);
        if removal? == ZnodeCleanupOutcome::Unconfirmed && !is_ephemeral {
            return Err(ShutdownOutageTimeout::new(&client).timeout_error(&node.path, began.elapsed()));
        }
        Ok(())
    }

    /// Waits until the predecessor's znode changes in any way. The caller then rereads the whole queue. Fails if this
    /// entry's own znode is lost first.
    async fn wait_for(&mut self, predecessor: &str) -> Result<(), Error> {
        // Use `getData` instead of `exists`: it sets no watch if the znode is missing.
        let Some((_, _, watch)) = if_exists(|| self.client.get_data_and_watch(predecessor)).await? else {
            return Ok(());
        };
        tokio::select! {
            biased;
            loss = &mut self.node_loss => Err(Error::lost(&self.node.path, loss)),
            event = watch.changed() => {
                debug!(kind = ?event.kind, "predecessor znode changed");
                Ok(())
            }
        }
    }

    async fn ahead(&self) -> Result<WaitQueuePredecessors, Error> {
        let deleted_error = || Error::lost(&self.node.path, GuardLossReason::NodeDeleted);
        // If the parent is missing, this entry's znode is gone too.
        let names = if_exists(|| self.client.get_children(&self.directory)).await?.ok_or_else(deleted_error)?;
        if names.iter().any(|name| name == LEASES) {
            Box::pin(reject_semaphore(&self.client, &self.directory)).await?;
        }
        let queue = sorted_contenders(&self.client, self.naming.as_ref(), &self.directory, names).await?;
        metrics::queue_length(self.recipe, queue.len());
        let own = path::name(&self.node.path);
        let index = queue.iter().position(|name| name == own).ok_or_else(deleted_error)?;
        let before = queue.into_iter().take(index).enumerate();
        let nearest = before.filter(|(_, name)| self.naming.waits_for(name)).last();
        Ok(match nearest {
            Some((last, name)) => WaitQueuePredecessors { count: last + 1, nearest: Some(name) },
            None => WaitQueuePredecessors { count: 0, nearest: None },
        })
    }
}

/// Returns the sequence number in the name of a semaphore's lease znode, or `None` for any other name.
pub(crate) fn lease_number(name: &str) -> Option<SequenceNumber> {
    protected::sequence(name, "_c_", "-lease-")
}

/// Fails with [`Error::ForeignNames`] if `directory` is also a semaphore that has holders.
///
/// A semaphore in turn checks its path for the contenders of a lock or an election. Both sides check after creating
/// their znode, so at least one sees the other.
pub(crate) async fn reject_semaphore(client: &Client, directory: &str) -> Result<(), Error> {
    let names = children_or_empty(client, &path::join(directory, LEASES)).await?;
    let leases = names.iter().filter(|name| lease_number(name).is_some());
    reject_foreign_names(directory, leases.map(|name| format!("{LEASES}/{name}")).collect())
}

/// Arms the cleanup for a durable znode, once it is held or is leaving the queue.
fn durable_cleanup(client: &Client, node: &CreatedZnodeId) -> ZnodeCleanupGuard {
    ZnodeCleanupGuard::arm_for(client, CreateMode::Persistent, ZnodeCleanupTarget::Unique(node.path.clone()))
}

/// Returns the contenders among `names`, in queue order.
///
/// # Errors
/// [`Error::ForeignNames`] if `names` includes sequential znodes from another recipe or naming scheme.
pub(crate) async fn sorted_contenders(
    client: &Client,
    naming: &dyn ContenderNamingScheme,
    directory: &str,
    names: Vec<String>,
) -> Result<Vec<String>, Error> {
    let (overflowed, mut queue): (Vec<_>, Vec<_>) =
        contenders(naming, directory, names)?.into_iter().partition(|(number, _)| is_overflowed(*number));
    // Overflowed sequence numbers give no order, so read each czxid instead. The reads share one round trip.
    let reads: Vec<_> = overflowed
        .into_iter()
        .map(|(_, name)| (path::join(directory, &name), name))
        .map(|(path, name)| (client.exists(&path), path, name))
        .collect();
    let mut is_any_missing = false;
    for (reads, path, name) in reads {
        match await_or_retry(reads, || client.exists(&path)).await? {
            Some(stat) => queue.push((synthetic_number(stat.czxid, 0), name)),
            None => is_any_missing = true,
        }
    }
    if is_any_missing {
        // A missing contender has either left or replaced its znode, as a downgrade or a reclaim does. List again to
        // find the replacements. Their names contain synthetic numbers, so they need no further reads.
        let current = contenders(naming, directory, children_or_empty(client, directory).await?)?;
        queue.extend(current.into_iter().filter(|(number, _)| !is_overflowed(*number)));
    }
    // A replacement znode has the same number as the original. The name breaks the tie, so all clients see the same
    // order.
    queue.sort_unstable();
    queue.dedup();
    Ok(queue.into_iter().map(|(_, name)| name).collect())
}

/// Returns the contenders among `names`, unsorted, each with its sequence number.
///
/// # Errors
/// [`Error::ForeignNames`] if `names` includes sequential znodes from another recipe or naming scheme.
pub(crate) fn contenders(
    naming: &dyn ContenderNamingScheme,
    directory: &str,
    names: Vec<String>,
) -> Result<Vec<(SequenceNumber, String)>, Error> {
    let mut queue = Vec::with_capacity(names.len());
    let mut foreign = Vec::new();
    for name in names {
        match naming.classify(&name) {
            WaitQueueChildKind::Contender(number) => queue.push((number, name)),
            WaitQueueChildKind::Foreign => foreign.push(name),
            WaitQueueChildKind::Other => {}
        }
    }
    reject_foreign_names(directory, foreign)?;
    Ok(queue)
}

/// Fails with `Error::ForeignNames`, listing up to three of `names`, unless `names` is empty.
pub(crate) fn reject_foreign_names(directory: &str, mut names: Vec<String>) -> Result<(), Error> {
    if names.is_empty() {
        return Ok(());
    }
    names.sort_unstable();
    names.truncate(3);
    Err(Error::ForeignNames { path: directory.to_owned(), names })
}
