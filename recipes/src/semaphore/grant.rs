//! The layout of a semaphore's znodes, and how permits are granted.
//!
//! The contender at the head of the wait queue waits until enough permits are free, and then creates one lease znode
//! for each.

use bytes::Bytes;
use menagerie_core::client::{self, Client, MultiOpOutcome, OneshotWatch, Version};
use menagerie_core::wire::{CreateMode, ErrorCode, path};
use tracing::{Instrument, debug, debug_span};
use uuid::{Builder, Uuid};

use super::SemaphorePermit;
use super::permits::{self, SemaphoreLimit};
use crate::common::error::{Error, GuardLossReason};
use crate::common::pipeline::pipelined;
use crate::common::random;
use crate::common::request_size;
use crate::common::retry::{self, children_or_empty, until_answered};
use crate::guard::held::GuardLifetimeOptions;
use crate::guard::monitor::read_and_watch_node;
use crate::reliable_write::cleanup::{ZnodeCleanupGuard, ZnodeCleanupTarget};
use crate::reliable_write::parents::{self, MissingParentPolicy};
use crate::reliable_write::protected::{ContenderNamingScheme, WaitQueueChildKind, kind_of};
use crate::wait_queue::queue::{WaitQueueEntry, contenders, lease_number};

/// The parameters of one request for permits.
pub(super) struct SemaphoreAcquireParams {
    pub(super) leases: String,
    pub(super) permits: SemaphoreLimit,
    pub(super) count: usize,
    pub(super) payload: Bytes,
    pub(super) parents: MissingParentPolicy,
    pub(super) hold_options: GuardLifetimeOptions,
}

/// The paths of the lease znodes of one request, and their cleanups.
struct CreatedLeaseZnodes {
    paths: Vec<String>,
    cleanups: Vec<ZnodeCleanupGuard>,
}

impl SemaphoreAcquireParams {
    /// Waits until `entry` is at the head of the queue and enough permits are free, then takes them.
    pub(super) async fn wait(self, mut entry: WaitQueueEntry) -> Result<SemaphorePermit, Error> {
        entry.wait_turn().await?;
        let span = debug_span!("semaphore.wait", path = entry.path());
        loop {
            // Keep the watch during the grant. Creating the leases fires it, which saves a `removeWatches` request.
            let (limit_version, _watch) = self.wait_until_available(&mut entry).instrument(span.clone()).await?;
            if let Some(leases) = self.create_leases(&entry, limit_version).await? {
                return self.into_permit(entry, leases).await;
            }
        }
    }

    /// Takes the permits if `entry` is at the head of the queue and enough are free. Otherwise leaves the queue.
    pub(super) async fn try_now(self, entry: WaitQueueEntry) -> Result<Option<SemaphorePermit>, Error> {
        while entry.position().await? == 0 {
            // List the leases before reading the limit. Only this contender, the head of the queue, can add leases, so
            // the listed count is still an upper bound when the limit is read.
            let names = children_or_empty(entry.client(), &self.leases).await?;
            let limit = permits::read_once(entry.client(), &self.permits).await?;
            if !self.fits(names, limit.permits)? {
                break;
            }
            if let Some(leases) = self.create_leases(&entry, limit.version).await? {
                return self.into_permit(entry, leases).await.map(Some);
            }
        }
        entry.leave().await.map(|()| None)
    }

    /// Returns the guard for the `leases` that have replaced `entry`.
    async fn into_permit(self, entry: WaitQueueEntry, leases: CreatedLeaseZnodes) -> Result<SemaphorePermit, Error> {
        let (client, CreatedLeaseZnodes { paths, cleanups }) = (entry.client().clone(), leases);
        entry.forget();
        // Fail with `Error::ForeignNames` if a lock or an election has contenders at the semaphore's own path. They and
        // the holders of permits would not exclude each other.
        let directory = path::parent(&self.leases);
        contenders(&SemaphoreLeaseNamingScheme, directory, children_or_empty(&client, directory).await?)?;
        let reads = paths.into_iter().map(|path| read_and_watch_node(&client, path)).collect();
        let (nodes, node_losses) = pipelined(reads).await?.into_iter().unzip();
        debug!(path = self.leases, count = self.count, "permits acquired");
        let permit = SemaphorePermit::new(client, nodes, node_losses, cleanups, self.hold_options);
        permit.ok_or_else(|| Error::lost(self.leases, GuardLossReason::NodeDeleted))
    }

    /// Waits until enough permits are free. Returns the version of the limit, and the child watch on the leases. Only
    /// the head of the queue calls this, so a release wakes one waiter.
    async fn wait_until_available(&self, entry: &mut WaitQueueEntry) -> Result<(i32, OneshotWatch), Error> {
        let client = entry.client().clone();
        loop {
            let mut limit = permits::read(&client, &self.permits).await?;
            let (names, changed) = self.list_leases(&client).await?;
            // Start over if the limit changed during the listing. An old, higher limit together with a newer, lower
            // lease count could show permits that were never free.
            if limit.is_outdated() {
                continue;
            }
            if self.fits(names, limit.permits)? {
                return Ok((limit.version, changed));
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

    /// Creates the leases and deletes the queue entry in one multi, so that a contender that has lost its entry gets no
    /// permits. Returns `None`, and keeps the entry, if a shared limit no longer has the version `limit_version`.
    async fn create_leases(
        &self,
        entry: &WaitQueueEntry,
        limit_version: i32,
    ) -> Result<Option<CreatedLeaseZnodes>, Error> {
        let prefixes: Vec<_> = (0..self.count).map(|_| SemaphoreLeaseNamingScheme.prefix(random::guid())).collect();
        // Arm each cleanup before its znode is created.
        let arm = |prefix: &String| {
            let target = ZnodeCleanupTarget::Prefixed { directory: self.leases.clone(), prefix: prefix.clone() };
            ZnodeCleanupGuard::arm(entry.client(), target)
        };
        let mut cleanups: Vec<_> = prefixes.iter().map(arm).collect();
        let Some(paths) = self.apply(entry, &prefixes, limit_version).await? else {
            cleanups.into_iter().for_each(ZnodeCleanupGuard::disarm);
            return Ok(None);
        };
        for (path, cleanup) in paths.iter().zip(&mut cleanups) {
            cleanup.retarget(ZnodeCleanupTarget::Unique(path.clone()));
        }
        Ok(Some(CreatedLeaseZnodes { paths, cleanups }))
    }

    /// Retries the multi until it is applied or the limit has changed. Returns the paths in the order of
    /// `prefixes`.
    async fn apply(
        &self,
        entry: &WaitQueueEntry,
        prefixes: &[String],
        limit_version: i32,
    ) -> Result<Option<Vec<String>>, Error> {
        let client = entry.client();
        loop {
            let mut multi = client.multi().delete(entry.path(), Version::Any);
            for prefix in prefixes {
                let lease_path = path::join(&self.leases, prefix);
                multi = multi.create(&lease_path, self.payload.clone(), CreateMode::EphemeralSequential);
            }
            if let SemaphoreLimit::Shared(limit_path) = &self.permits {
                multi = multi.check(limit_path, Version::Is(limit_version));
            }
            let error = match multi.commit().await {
                Ok(outcomes) => return Ok(Some(outcomes.into_iter().filter_map(created).collect())),
                Err(error) => error,
            };
            match error.multi_failure() {
                Some((0, ErrorCode::NoNode)) => return Err(Error::lost(entry.path(), GuardLossReason::NodeDeleted)),
                // The last operation, the version check of the shared limit, failed: its znode was written or deleted.
                Some((index, ErrorCode::BadVersion | ErrorCode::NoNode)) if index > prefixes.len() => return Ok(None),
                Some((_, ErrorCode::NoNode)) => self.create_leases_parent(client, error).await?,
                _ if error.may_have_applied() => {
                    if let Some(paths) = self.find(client, prefixes).await? {
                        return Ok(Some(paths));
                    }
                    request_size::check_retry(client, &error).await?;
                }
                _ if error.is_retryable() => retry::pause_after(&error).await,
                _ => return Err(error.into()),
            }
        }
    }

    /// Finds the leases that a multi created although its reply was lost. Returns `None` if the multi was not applied,
    /// and fails with `Error::Lost` if only some of the leases exist.
    async fn find(&self, client: &Client, prefixes: &[String]) -> Result<Option<Vec<String>>, Error> {
        let directory = &self.leases;
        // Sync first: a lagging server may not have the leases yet.
        until_answered(|| client.sync(directory)).await?;
        let names = children_or_empty(client, directory).await?;
        let named = |prefix: &str| names.iter().find(|name| name.starts_with(prefix));
        let paths: Vec<_> = prefixes.iter().filter_map(|prefix| Some(path::join(directory, named(prefix)?))).collect();
        match paths.len() {
            0 => Ok(None),
            all if all == prefixes.len() => Ok(Some(paths)),
            // The leases were created atomically, so another client has deleted some of them.
            _ => Err(Error::lost(directory, GuardLossReason::NodeDeleted)),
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
        // Curator creates a lease before the permit is granted, and always uses a version 4 UUID. Version 8 marks this
        // lease as held, for the shell and the web console.
        let guid = Builder::from_custom_bytes(guid.into_bytes()).into_uuid();
        format!("_c_{guid}-lease-")
    }

    fn classify(&self, name: &str) -> WaitQueueChildKind {
        kind_of(name, lease_number(name))
    }

    fn waits_for(&self, _ahead: &str) -> bool {
        false
    }
}
