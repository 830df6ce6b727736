//! The master, which is elected through an ephemeral znode and assigns tasks to workers.

use std::convert::Infallible;

use menagerie_core::client::{self, Client, MultiBuilder, Version};
use menagerie_core::wire::{CreateMode, ErrorCode};
use tracing::{debug, info, warn};

use super::event::{EventCallback, MasterEvent};
use super::host_name;
use super::paths::{self, ClusterPaths};
use super::record::check_word;
use super::scheduler::{AssignmentChange, plan_assignments};
use super::strategy::{AssignmentStrategy, RoundRobinStrategy};
use super::view::ClusterView;
use crate::common::error::{Error, LossReason, is_session_over};
use crate::common::retry::{Backoff, RETRY_DELAY, until_answered};
use crate::guard::held::HoldOptions;
use crate::reliable_write::parents::ParentPolicy;
use crate::session::ambient::on_client;
use crate::wait_queue::exclusive::{AcquiredClaim, ExclusiveClaim};

/// A candidate for master. While elected, it assigns tasks to workers and reassigns the tasks of dead workers.
///
/// You can run any number of masters. One is active, and the others wait for its znode to be deleted.
///
/// Uses the [ambient client](crate::ambient) unless [`on`](Master::on) sets another one.
///
/// # Guarantees
///
/// Only the active master can assign tasks. Every election increments the version of `/assign`. Each of a master's
/// transactions checks that `/master` exists and that `/assign` still has the version from its own election, so a
/// deposed master cannot change anything.
///
/// # Failure handling
///
/// A master keeps all its state in znodes, so its successor continues where it stopped.
///
/// # Examples
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |_| {
/// use menagerie_recipes::master_worker::{LeastLoadedStrategy, Master, MasterEvent};
/// let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
/// let master = Master::new()
///     .name("master1.example.com")
///     .strategy(LeastLoadedStrategy)
///     .on_event(move |event| drop(sender.send(event)));
/// let running = tokio::spawn(master.run()); // runs until it is aborted
/// assert!(matches!(events.recv().await, Some(MasterEvent::Elected { .. })));
/// # running.abort();
/// # Ok(()) });
/// ```
#[derive(Debug)]
#[must_use = "a master does nothing until `run` is awaited"]
pub struct Master {
    client: Option<Client>,
    root: String,
    name: String,
    strategy: Box<dyn AssignmentStrategy>,
    listener: EventCallback<MasterEvent>,
}

impl Master {
    /// Creates a master for the cluster rooted at `/`.
    pub fn new() -> Self {
        Master {
            client: None,
            root: "/".to_owned(),
            name: host_name(),
            strategy: Box::new(RoundRobinStrategy::default()),
            listener: EventCallback::default(),
        }
    }

    on_client!(client);

    /// Sets the root znode of the cluster. The default is `/`.
    pub fn root(mut self, root: impl Into<String>) -> Self {
        self.root = root.into();
        self
    }

    /// Sets the name that is stored in `/master` for operators to read. The default is the host name.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Sets the strategy that chooses a worker for each task. The default is [`RoundRobinStrategy`].
    pub fn strategy(mut self, strategy: impl AssignmentStrategy) -> Self {
        self.strategy = Box::new(strategy);
        self
    }

    /// Sets a callback for events. It is called from the master's own async task and must not block.
    pub fn on_event(mut self, listener: impl Fn(MasterEvent) + Send + Sync + 'static) -> Self {
        self.listener = EventCallback::new(listener);
        self
    }

    /// Joins the election and acts as master whenever elected.
    ///
    /// A deposed master rejoins the election, in a new session if its session expired. Use
    /// [`MasterEvent`] to find out when this process is the active master.
    ///
    /// The master skips tasks and workers whose znodes it is not allowed to read. If it cannot write a worker's
    /// assignments, it retries that worker every second and uses the other workers in the meantime. It recreates the
    /// cluster's directories if they are deleted.
    ///
    /// # Errors
    /// Fails if the client is closed, or if the master cannot determine the current assignments, for example because an
    /// ACL prevents it from reading a worker's assignment directory. Session expiry is not an error.
    ///
    /// # Cancel safety
    /// Dropping the future resigns, and removes the master's znode and watches.
    pub async fn run(mut self) -> Result<Infallible, Error> {
        check_word("master name", &self.name)?;
        let (client, cluster_paths) = paths::resolve(self.client.take(), &self.root).await?;
        let mut claim = ExclusiveClaim {
            client,
            path: cluster_paths.master(),
            payload: self.name.clone().into(),
            parents: ParentPolicy::Require,
            counter_path: Some(cluster_paths.assign()),
        };
        let mut backoff = Backoff::new();
        loop {
            match self.run_term(&claim, &cluster_paths).await {
                Err(Error::SessionExpired | Error::Lost { loss: LossReason::SessionExpired, .. }) => {
                    claim.client = claim.client.current_session()?;
                }
                // One of the cluster's directories was deleted. The next term recreates it.
                Err(Error::Client(error)) if error.is_no_node() => {
                    warn!(name = self.name, %error, "master-worker directories were deleted; recreating them");
                    backoff.pause().await;
                }
                outcome => {
                    outcome?;
                    backoff = Backoff::new();
                }
            }
        }
    }

    /// Waits to be elected, acts as master until deposed, and then releases `/master`.
    async fn run_term(&mut self, claim: &ExclusiveClaim, cluster_paths: &ClusterPaths) -> Result<(), Error> {
        cluster_paths.ensure(&claim.client).await?;
        let won = claim.acquire(HoldOptions::until_expiry("master")).await?;
        let end = self.act_as_master(&claim.client, cluster_paths, &won).await;
        // Delete the old znode before rejoining the election. The deletion also wakes the other candidates.
        match won.held.release().await {
            Err(error) if error.is_session_over() => Err(error),
            _ => end,
        }
    }

    async fn act_as_master(
        &mut self,
        client: &Client,
        cluster_paths: &ClusterPaths,
        won: &AcquiredClaim,
    ) -> Result<(), Error> {
        let Some(epoch) = read_epoch(client, cluster_paths, won).await? else { return Ok(()) };
        info!(name = self.name, epoch, "elected master");
        self.listener.emit(MasterEvent::Elected { epoch });
        let context = MasterContext { client, cluster_paths, name: &self.name, epoch };
        let lost = won.held.lost();
        let end = tokio::select! {
            biased;
            loss = lost => Err(Error::lost(won.held.path(), loss)),
            end = context.serve(self.strategy.as_mut(), &self.listener) => end,
        };
        self.listener.emit(MasterEvent::Deposed);
        match end {
            Err(Error::Lost { loss, .. }) if loss != LossReason::SessionClosed => {
                info!(name = self.name, epoch, %loss, "no longer master");
                Ok(())
            }
            Err(error) => Err(error),
            Ok(Deposed) => {
                info!(name = self.name, epoch, "deposed by another master");
                Ok(())
            }
        }
    }
}

impl Default for Master {
    fn default() -> Self {
        Master::new()
    }
}

/// Returns the version of `/assign` that this election wrote, which is the master's epoch. Returns `None` if another
/// master has been elected since.
async fn read_epoch(client: &Client, cluster_paths: &ClusterPaths, won: &AcquiredClaim) -> Result<Option<i32>, Error> {
    let assign = cluster_paths.assign();
    loop {
        let (data, stat) = until_answered(|| client.get_data(&assign)).await?;
        if data != won.data {
            return Ok(None);
        }
        if stat.version != -1 {
            return Ok(Some(stat.version));
        }
        // A version check treats -1 as "any version", so write again to advance the version to 0.
        match client.set_data(&assign, data, Version::Is(-1)).await {
            Err(error) if error.is_retryable() => tokio::time::sleep(RETRY_DELAY).await,
            Err(error) if !error.is_bad_version() && !error.may_have_applied() => return Err(error.into()),
            _ => {}
        }
    }
}

/// The state that an elected master needs for its writes.
struct MasterContext<'a> {
    client: &'a Client,
    cluster_paths: &'a ClusterPaths,
    name: &'a str,
    epoch: i32,
}

/// A marker for a failed fencing check, which means that this process is no longer the master.
struct Deposed;

/// The number of operations that [`MasterContext::fenced`] adds. If one of them fails, the master is deposed.
const FENCE_OPS: usize = 2;

impl MasterContext<'_> {
    async fn serve(
        &self,
        strategy: &mut dyn AssignmentStrategy,
        listener: &EventCallback<MasterEvent>,
    ) -> Result<Deposed, Error> {
        let mut view = ClusterView::new(self.client.clone(), self.cluster_paths.clone());
        let mut known_workers = std::collections::BTreeSet::new();
        let mut backoff = Backoff::new();
        loop {
            view.refresh().await?;
            let workers = view.workers();
            for worker in workers.difference(&known_workers) {
                listener.emit(MasterEvent::WorkerJoined { worker: worker.clone() });
            }
            for worker in known_workers.difference(&workers) {
                listener.emit(MasterEvent::WorkerLeft { worker: worker.clone(), orphans: view.load(worker) });
            }
            known_workers = workers;
            let mut changes = view.cleanup_changes();
            changes.extend(plan_assignments(view.waiting(), &mut view.available_workers(), strategy));
            // Pipeline the multis. They touch different tasks, so one failure does not affect the others.
            let calls: Vec<_> = changes.into_iter().map(|change| (self.multi(&change).commit(), change)).collect();
            let mut any_failed = false;
            for (call, change) in calls {
                match call.await {
                    Ok(_) => {
                        view.record_applied(&change);
                        emit_event(change, listener);
                    }
                    Err(error) if error.multi_failure().is_some_and(|(index, _)| index < FENCE_OPS) => {
                        return Ok(Deposed);
                    }
                    Err(error) if is_session_over(&error) => return Err(error.into()),
                    Err(error) => {
                        debug!(?change, %error, "assignment change failed; rereading cluster state");
                        view.invalidate(&change);
                        if let Some(worker) = unwritable_worker(&change, &error) {
                            warn!(worker, %error, "cannot write the worker's assignment znode; backing off");
                            view.back_off(worker);
                        }
                        any_failed = true;
                    }
                }
            }
            if any_failed {
                // After a reconnect, the new server may not have applied this master's earlier writes yet.
                until_answered(|| self.client.sync(&self.cluster_paths.assign())).await?;
                backoff.pause().await;
            } else {
                backoff = Backoff::new();
                view.changed().await;
            }
        }
    }

    /// Starts a multi with the checks that this process is still the master.
    fn fenced(&self) -> MultiBuilder {
        self.client
            .multi()
            .check(&self.cluster_paths.master(), Version::Any)
            .check(&self.cluster_paths.assign(), self.epoch)
    }

    /// Builds the multi that applies one assignment change, including checks for its preconditions.
    fn multi(&self, change: &AssignmentChange) -> MultiBuilder {
        let cluster_paths = self.cluster_paths;
        match change {
            AssignmentChange::Assign { task, to } => self.fenced().assign_task(cluster_paths, task, to, self.name),
            AssignmentChange::Reassign { task, from, to } => {
                let old = cluster_paths.assignment(from, task);
                self.fenced().delete(&old, Version::Any).assign_task(cluster_paths, task, to, self.name)
            }
            AssignmentChange::DeleteAssignment { task, from } => {
                self.fenced().delete(&cluster_paths.assignment(from, task), Version::Any)
            }
            AssignmentChange::DeleteAssignmentDir { worker } => {
                self.fenced().delete(&cluster_paths.assignment_dir(worker), Version::Any)
            }
        }
    }
}

/// Returns the worker whose assignment directory rejected the write because of an ACL or a quota.
///
/// Returns `None` if the master's view was merely stale, or if the connection was lost.
fn unwritable_worker<'a>(change: &'a AssignmentChange, error: &client::Error) -> Option<&'a str> {
    let (index, code) = error.multi_failure()?;
    match change {
        _ if matches!(code, ErrorCode::NoNode | ErrorCode::NodeExists | ErrorCode::NotEmpty) => None,
        AssignmentChange::Reassign { from, .. } if index == FENCE_OPS => Some(from),
        AssignmentChange::Assign { to, .. } | AssignmentChange::Reassign { to, .. } => Some(to),
        AssignmentChange::DeleteAssignment { from: worker, .. } | AssignmentChange::DeleteAssignmentDir { worker } => {
            Some(worker)
        }
    }
}

/// Adds the operations that assignment and reassignment have in common to a multi.
trait MultiAssignExt {
    fn assign_task(self, cluster_paths: &ClusterPaths, task: &str, to: &str, master: &str) -> Self;
}

impl MultiAssignExt for MultiBuilder {
    fn assign_task(self, cluster_paths: &ClusterPaths, task: &str, to: &str, master: &str) -> Self {
        self.check(&cluster_paths.task(task), Version::Any).check(&cluster_paths.worker(to), Version::Any).create(
            &cluster_paths.assignment(to, task),
            master.to_owned(),
            CreateMode::Persistent,
        )
    }
}

fn emit_event(change: AssignmentChange, listener: &EventCallback<MasterEvent>) {
    match change {
        AssignmentChange::Assign { task, to } => listener.emit(MasterEvent::Assigned { task, worker: to }),
        AssignmentChange::Reassign { task, from, to } => listener.emit(MasterEvent::Reassigned { task, from, to }),
        AssignmentChange::DeleteAssignment { .. } | AssignmentChange::DeleteAssignmentDir { .. } => {}
    }
}
