//! The layout of a semaphore's znodes, and how permits are granted.
//!
//! The contender at the head of the wait queue waits until enough permits are free, and then creates one lease znode
//! for each.

use bytes::Bytes;
use menagerie_core::client::{self, Client, MultiOpOutcome, OneshotWatch, Version};
use menagerie_core::wire::{CreateMode, ErrorCode, path};
use tracing::{Instrument, debug, debug_span};
use uuid::Uuid;

use super::SemaphorePermit;
use super::permits::{self, SemaphoreLimit};
use crate::common::error::{Error, LossReason};
use crate::common::pipeline::pipelined;
use crate::common::random;
use crate::common::retry::{self, children_or_empty, until_answered};
use crate::guard::held::HeldResourceOptions;
use crate::guard::monitor::read_and_watch_node;
use crate::reliable_write::cleanup::{ZnodeCleanupGuard, ZnodeCleanupTarget};
use crate::reliable_write::parents::{self, ParentPolicy};
use crate::reliable_write::protected::{ContenderNamingScheme, WaitQueueChildKind, kind_of};
use crate::wait_queue::queue::{WaitQueueEntry, contenders, lease_number};

/// The parameters of one request for permits.
pub(super) struct SemaphorePermitRequest {
    pub(super) leases: String,
    pub(super) permits: SemaphoreLimit,
    pub(super) count: usize,
    pub(super) payload: Bytes,
    pub(super) parents: ParentPolicy,
    pub(super) hold_options: HeldResourceOptions,
}

impl SemaphorePermitRequest {
    /// Waits until `entry` is at the head of the queue and enough permits are free, then takes them.
    pub(super) async fn wait(self, mut entry: WaitQueueEntry) -> Result<SemaphorePermit, Error> {
        entry.wait_turn().await?;
        let span = debug_span!("semaphore.wait", path = entry.path());
        let watch = self.wait_until_available(&mut entry).instrument(span).await?;
        let permit = PermitGrantAttempt::new(entry, self).take().await;
        // Drop the watch only now. Creating the leases has fired it, which saves a `removeWatches` request.
        drop(watch);
        permit
    }

    /// Returns `true` if enough permits are free right now.
    pub(super) async fn is_available(&self, client: &Client) -> Result<bool, Error> {
        // Read the limit last. Only the head of the queue adds leases, so their number can only fall in between.
        let names = children_or_empty(client, &self.leases).await?;
        let limit = permits::read(client, &self.permits).await?.permits;
        self.fits(names, limit)
    }

    /// Waits until enough permits are free, and returns the child watch on the leases. Only the head of the queue calls
    /// this, so a release wakes one waiter.
    async fn wait_until_available(&self, entry: &mut WaitQueueEntry) -> Result<OneshotWatch, Error> {
        let client = entry.client().clone();
        loop {
            let mut limit = permits::read(&client, &self.permits).await?;
            let (names, changed) = self.list_leases(&client).await?;
            // The listing may show releases that came after the limit was lowered.
            if limit.is_outdated() {
                continue;
            }
            if self.fits(names, limit.permits)? {
                return Ok(changed);
            }
            let resized = async {
                match limit.watch {
                    Some(watch) => watch.changed().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                loss = entry.node_loss() => return Err(Error::lost(entry.path(), loss)),
                event = changed.changed() => debug!(kind = ?event.kind, "semaphore leases changed"),
                event = resized => debug!(kind = ?event.kind, "semaphore limit changed"),
            }
        }
    }

    fn fits(&self, names: Vec<String>, limit: usize) -> Result<bool, Error> {
        let held = contenders(&SemaphoreLeaseNamingScheme, &self.leases, names)?.len();
        Ok(held + self.count <= limit)
    }

    /// Lists the lease znodes, and sets a child watch on their parent.
    async fn list_leases(&self, client: &Client) -> Result<(Vec<String>, OneshotWatch), Error> {
        loop {
            match until_answered(|| client.get_children_and_watch(&self.leases)).await {
                Ok((names, _, watch)) => return Ok((names, watch)),
                // The server may delete the empty container at any time.
                Err(error) if error.is_no_node() => self.create_leases_parent(client, error).await?,
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn create_leases_parent(&self, client: &Client, missing: client::Error) -> Result<(), Error> {
        Ok(parents::create_missing_parents(client, &self.leases, self.parents, missing).await?)
    }
}

/// An attempt to take the permits of one request.
pub(super) struct PermitGrantAttempt {
    client: Client,
    entry: WaitQueueEntry,
    request: SemaphorePermitRequest,
    /// The name prefix of each lease znode, and its cleanup, which is armed before the znode is created.
    leases: Vec<(String, ZnodeCleanupGuard)>,
}

impl PermitGrantAttempt {
    pub(super) fn new(entry: WaitQueueEntry, request: SemaphorePermitRequest) -> Self {
        let client = entry.client().clone();
        let lease = |_| {
            let prefix = SemaphoreLeaseNamingScheme.prefix(random::guid());
            let target = ZnodeCleanupTarget::Prefixed { directory: request.leases.clone(), prefix: prefix.clone() };
            (prefix, ZnodeCleanupGuard::arm(&client, target))
        };
        let leases = (0..request.count).map(lease).collect();
        PermitGrantAttempt { client, entry, request, leases }
    }

    /// Creates the leases and deletes the queue entry in one multi, so that a contender that has lost its entry gets no
    /// permits.
    pub(super) async fn take(self) -> Result<SemaphorePermit, Error> {
        let paths = self.apply().await?;
        let PermitGrantAttempt { client, entry, request, leases } = self;
        entry.forget();
        let mut cleanups: Vec<_> = leases.into_iter().map(|(_, cleanup)| cleanup).collect();
        // Fail with `Error::ForeignNames` if a lock or an election has contenders at the semaphore's own path. They and
        // the holders of permits would not exclude each other.
        let directory = path::parent(&request.leases);
        contenders(&SemaphoreLeaseNamingScheme, directory, children_or_empty(&client, directory).await?)?;
        for (path, cleanup) in paths.iter().zip(&mut cleanups) {
            cleanup.retarget(ZnodeCleanupTarget::Unique(path.clone()));
        }
        let reads = paths.into_iter().map(|path| read_and_watch_node(&client, path)).collect();
        let (nodes, node_losses) = pipelined(reads).await?.into_iter().unzip();
        debug!(path = request.leases, count = request.count, "permits acquired");
        let permit = SemaphorePermit::new(client, nodes, node_losses, cleanups, request.hold_options);
        permit.ok_or_else(|| Error::lost(request.leases, LossReason::NodeDeleted))
    }

    /// Retries the multi until it is applied. Returns the lease paths, in the order of `leases`.
    async fn apply(&self) -> Result<Vec<String>, Error> {
        loop {
            let mut multi = self.client.multi().delete(self.entry.path(), Version::Any);
            for (prefix, _) in &self.leases {
                let lease_path = path::join(&self.request.leases, prefix);
                multi = multi.create(&lease_path, self.request.payload.clone(), CreateMode::EphemeralSequential);
            }
            let error = match multi.commit().await {
                Ok(outcomes) => return Ok(outcomes.into_iter().filter_map(created).collect()),
                Err(error) => error,
            };
            match error.multi_failure() {
                Some((0, ErrorCode::NoNode)) => return Err(Error::lost(self.entry.path(), LossReason::NodeDeleted)),
                Some((_, ErrorCode::NoNode)) => self.request.create_leases_parent(&self.client, error).await?,
                _ if error.may_have_applied() => {
                    if let Some(paths) = self.find().await? {
                        return Ok(paths);
                    }
                }
                _ if error.is_retryable() => retry::pause_after(&error).await,
                _ => return Err(error.into()),
            }
        }
    }

    /// Finds the leases that a multi created although its reply was lost. Returns `None` if the multi was not applied,
    /// and fails with `Error::Lost` if only some of the leases exist.
    async fn find(&self) -> Result<Option<Vec<String>>, Error> {
        let directory = &self.request.leases;
        // Sync first: a lagging server may not have the leases yet.
        until_answered(|| self.client.sync(directory)).await?;
        let names = children_or_empty(&self.client, directory).await?;
        let named = |prefix: &str| names.iter().find(|name| name.starts_with(prefix));
        let paths: Vec<_> =
            self.leases.iter().filter_map(|(prefix, _)| Some(path::join(directory, named(prefix)?))).collect();
        match paths.len() {
            0 => Ok(None),
            all if all == self.leases.len() => Ok(Some(paths)),
            // The leases were created atomically, so another client has deleted some of them.
            _ => Err(Error::lost(directory, LossReason::NodeDeleted)),
        }
    }
}

fn created(outcome: MultiOpOutcome) -> Option<String> {
    match outcome {
        MultiOpOutcome::Created { path, .. } => Some(path),
        _ => None,
    }
}

/// The name of the child znode that contains the wait queue.
pub(super) const LOCKS: &str = "locks";

/// The `ContenderNamingScheme` of lease znodes. Leases do not form a queue, so `waits_for` is always `false`.
#[derive(Debug, Clone, Copy)]
pub(super) struct SemaphoreLeaseNamingScheme;

impl ContenderNamingScheme for SemaphoreLeaseNamingScheme {
    fn prefix(&self, guid: Uuid) -> String {
        format!("_c_{guid}-lease-")
    }

    fn classify(&self, name: &str) -> WaitQueueChildKind {
        kind_of(name, lease_number(name))
    }

    fn waits_for(&self, _ahead: &str) -> bool {
        false
    }
}
