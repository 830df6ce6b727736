//! The worker, which registers itself and executes the tasks in its assignment directory.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::sync::Arc;

use menagerie_core::client::Client;
use tokio::sync::oneshot;
use tokio::task::{self, JoinSet};
use tracing::{debug, info, warn};

use super::event::{EventCallback, WorkerEvent};
use super::executor::TaskExecutor;
use super::handler::Handler;
use super::host_name;
use super::paths::{self, ClusterPaths};
use super::record::{WorkerRecord, check_word};
use crate::common::error::{Error, LossReason};
use crate::common::retry::Backoff;
use crate::common::shutdown::ShutdownSignal;
use crate::guard::fence::FencingToken;
use crate::guard::held::HoldOptions;
use crate::reliable_write::parents::ParentPolicy;
use crate::session::ambient::on_client;
use crate::wait_queue::exclusive::{AcquiredClaim, ExclusiveClaim};
use crate::watch::directory::CachedChildList;

/// A worker that executes the tasks assigned by a [`Master`](super::Master), using one handler per task kind.
///
/// Worker names are exclusive. A second worker with the same name waits until the first one is gone, so a restarted
/// process waits for its old session to expire.
///
/// Uses the [ambient client](crate::ambient) unless [`on`](Worker::on) sets another one.
///
/// # Guarantees
///
/// A worker writes a result in the same transaction that checks and deletes its assignment. If the task has been
/// reassigned, nothing is written.
///
/// # Failure handling
///
/// If a worker dies, its tasks are reassigned once its session expires. If the session expires while the worker is
/// running, the worker cancels its tasks and registers again in a new session.
///
/// # Examples
///
/// ```
/// # use bytes::Bytes;
/// # use menagerie_recipes::master_worker::{Handler, AssignedTask, TaskFailure};
/// # struct SquareHandler;
/// # #[async_trait::async_trait]
/// # impl Handler for SquareHandler {
/// #     async fn handle(&self, _task: &AssignedTask) -> Result<Bytes, TaskFailure> { Ok(Bytes::new()) }
/// # }
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::master_worker::{Worker, WorkerEvent};
/// let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
/// let worker = Worker::new()
///     .name("worker1.example.com")
///     .slots(4)
///     .handler("square", SquareHandler)
///     .on_event(move |event| drop(sender.send(event)));
/// let running = tokio::spawn(worker.run()); // runs until it is aborted
/// assert_eq!(events.recv().await, Some(WorkerEvent::Registered));
/// assert_eq!(client.get_children("/workers").await?, ["worker1.example.com"]);
/// # running.abort();
/// # Ok(()) });
/// ```
#[must_use = "a worker does nothing until `run` is awaited"]
pub struct Worker {
    client: Option<Client>,
    root: String,
    name: String,
    slots: usize,
    handlers: BTreeMap<String, Arc<dyn Handler>>,
    listener: EventCallback<WorkerEvent>,
}

impl Worker {
    /// Creates a worker for the cluster rooted at `/`.
    pub fn new() -> Self {
        Worker {
            client: None,
            root: "/".to_owned(),
            name: host_name(),
            slots: 1,
            handlers: BTreeMap::new(),
            listener: EventCallback::default(),
        }
    }

    on_client!(client);

    /// Sets the root znode of the cluster. The default is `/`.
    pub fn root(mut self, root: impl Into<String>) -> Self {
        self.root = root.into();
        self
    }

    /// Sets the name of the worker's znode under `/workers`. The default is the host name.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Sets the maximum number of tasks to run concurrently. The default and the minimum are 1.
    pub fn slots(mut self, slots: usize) -> Self {
        self.slots = slots.max(1);
        self
    }

    /// Registers the handler for tasks of `kind`. The master assigns a worker only the kinds that it can handle.
    pub fn handler(mut self, kind: impl Into<String>, handler: impl Handler) -> Self {
        self.handlers.insert(kind.into(), Arc::new(handler));
        self
    }

    /// Sets a callback for events. It is called from the worker's own async tasks and must not block.
    pub fn on_event(mut self, listener: impl Fn(WorkerEvent) + Send + Sync + 'static) -> Self {
        self.listener = EventCallback::new(listener);
        self
    }

    /// Registers the worker and executes tasks, continuing in a new session after each expiry.
    ///
    /// Use [`WorkerEvent`] to find out when the worker is registered. For a graceful shutdown, use
    /// [`Worker::run_until`].
    ///
    /// # Errors
    /// Fails if the client is closed or the server rejects a request that the worker depends on. Session expiry is not
    /// an error.
    ///
    /// # Cancel safety
    /// Dropping the future cancels the running tasks and unregisters the worker. The master then reassigns its tasks.
    pub async fn run(self) -> Result<Infallible, Error> {
        self.work_until(ShutdownSignal::never()).await?;
        // Unreachable in practice: without a shutdown signal, `work_until` returns only errors.
        pending().await
    }

    /// Like [`Worker::run`], but shuts down gracefully when `shutdown` resolves.
    ///
    /// The worker starts no more tasks, finishes the running ones, writes their results and unregisters. The master
    /// then reassigns its remaining tasks.
    ///
    /// ```
    /// # menagerie_recipes::testing::doc_example(async |client| {
    /// use menagerie_recipes::master_worker::Worker;
    /// let shutdown = async { /* such as tokio::signal::ctrl_c() */ };
    /// Worker::new().on(&client).name("worker1").run_until(shutdown).await?;
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// Same as [`Worker::run`].
    pub async fn run_until(self, shutdown: impl Future<Output = ()> + Send + 'static) -> Result<(), Error> {
        self.work_until(ShutdownSignal::from_future(shutdown)).await
    }

    async fn work_until(mut self, shutdown: ShutdownSignal) -> Result<(), Error> {
        check_word("worker name", &self.name)?;
        self.handlers.keys().try_for_each(|kind| check_word("task kind", kind))?;
        let resolved = paths::resolve(self.client.take(), &self.root);
        let Some(resolved) = shutdown.run_until_requested(resolved).await else { return Ok(()) };
        let (mut client, cluster_paths) = resolved?;
        loop {
            match self.work(&client, &cluster_paths, &shutdown).await {
                Err(Error::SessionExpired | Error::Lost { loss: LossReason::SessionExpired, .. }) => {
                    client = client.current_session()?;
                }
                end => return end,
            }
        }
    }

    /// Registers and executes tasks until shutdown or the end of the session.
    async fn work(
        &self,
        client: &Client,
        cluster_paths: &ClusterPaths,
        shutdown: &ShutdownSignal,
    ) -> Result<(), Error> {
        let record = WorkerRecord { slots: self.slots, kinds: Some(self.handlers.keys().cloned().collect()) };
        let claim = ExclusiveClaim {
            client: client.clone(),
            path: cluster_paths.worker(&self.name),
            payload: record.encode(),
            parents: ParentPolicy::Require,
            counter_path: None,
        };
        loop {
            let won = shutdown.run_until_requested(register(&claim, cluster_paths, &self.name)).await;
            let Some(won) = won else { return Ok(()) };
            let won = won?;
            info!(worker = self.name, "worker registered");
            self.listener.emit(WorkerEvent::Registered);
            let executor = Arc::new(self.executor(client, cluster_paths, won.held.token()));
            let lost = won.held.lost();
            let end = tokio::select! {
                biased;
                loss = lost => Err(Error::lost(won.held.path(), loss)),
                end = serve(client, cluster_paths, &executor, self.slots, shutdown) => end,
            };
            info!(worker = self.name, ?end, "worker no longer registered");
            self.listener.emit(WorkerEvent::Unregistered);
            if let Err(error) = end
                && !matches!(error, Error::Lost { .. })
            {
                return Err(error);
            }
            match won.held.release().await {
                Err(error) if error.is_session_over() => return Err(error),
                _ if shutdown.is_requested() => return Ok(()),
                _ => {}
            }
        }
    }

    /// Creates the executor for the registration that has the fencing token `token`.
    fn executor(&self, client: &Client, cluster_paths: &ClusterPaths, token: FencingToken) -> TaskExecutor {
        let (name, handlers, listener) = (self.name.clone(), self.handlers.clone(), self.listener.clone());
        TaskExecutor::new(client.clone(), cluster_paths.clone(), name, token, handlers, listener)
    }
}

impl Default for Worker {
    fn default() -> Self {
        Worker::new()
    }
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker").field("name", &self.name).field("root", &self.root).finish_non_exhaustive()
    }
}

/// Waits until the worker is registered, recreating the cluster's directories if they are deleted.
async fn register(claim: &ExclusiveClaim, cluster_paths: &ClusterPaths, worker: &str) -> Result<AcquiredClaim, Error> {
    let mut backoff = Backoff::new();
    loop {
        cluster_paths.ensure(&claim.client).await?;
        // Create the assignment directory first: the master may assign a task as soon as the worker registers.
        cluster_paths.ensure_assignment_dir(&claim.client, worker).await?;
        match claim.acquire(HoldOptions::until_expiry("worker")).await {
            Err(Error::Client(error)) if error.is_no_node() => {
                warn!(worker, %error, "master-worker directories were deleted; recreating them");
                backoff.pause().await;
            }
            outcome => return outcome,
        }
    }
}

/// The tasks that a worker is currently executing.
#[derive(Default)]
struct RunningTasks {
    set: JoinSet<()>,
    /// The running tasks by name. Dropping a sender cancels that task's handler.
    tasks: HashMap<String, (task::Id, oneshot::Sender<Infallible>)>,
}

impl RunningTasks {
    fn start(&mut self, executor: &Arc<TaskExecutor>, name: &str) {
        let (cancel, unassigned) = oneshot::channel();
        let handle = self.set.spawn(Arc::clone(executor).run(name.to_owned(), unassigned));
        self.tasks.insert(name.to_owned(), (handle.id(), cancel));
    }

    /// Waits for one task to finish. Never resolves if no task is running.
    async fn join_next(&mut self) {
        match self.set.join_next_with_id().await {
            Some(Ok((ended, ()))) => self.tasks.retain(|_, (id, _)| *id != ended),
            Some(Err(error)) => self.tasks.retain(|_, (id, _)| *id != error.id()),
            None => pending().await,
        }
    }
}

/// Starts and cancels tasks to match the worker's assignment directory. After shutdown is requested, returns once all
/// running tasks have finished.
async fn serve(
    client: &Client,
    cluster_paths: &ClusterPaths,
    executor: &Arc<TaskExecutor>,
    slots: usize,
    shutdown: &ShutdownSignal,
) -> Result<(), Error> {
    let mut assignments = CachedChildList::new(cluster_paths.assignment_dir(executor.worker()));
    let (mut running, mut is_shutting_down) = (RunningTasks::default(), false);
    loop {
        if is_shutting_down && running.set.is_empty() {
            return Ok(());
        }
        let refreshed = tokio::select! {
            biased;
            () = shutdown.requested(), if !is_shutting_down => {
                is_shutting_down = true;
                continue;
            }
            refreshed = assignments.refresh(client) => refreshed,
        };
        match refreshed {
            Ok(_) => {}
            Err(error) if error.is_no_node() => {
                debug!(worker = executor.worker(), "assignment directory was deleted; recreating it");
                cluster_paths.ensure_assignment_dir(client, executor.worker()).await?;
                continue;
            }
            Err(error) => return Err(error.into()),
        }
        running.tasks.retain(|name, _| assignments.contains(name));
        for name in assignments.names() {
            if !is_shutting_down && running.set.len() < slots && !running.tasks.contains_key(name) {
                running.start(executor, name);
            }
        }
        tokio::select! {
            biased;
            () = shutdown.requested(), if !is_shutting_down => is_shutting_down = true,
            // The cached list still has the finished task's assignment. Reread it so the task is not restarted.
            () = running.join_next() => assignments.invalidate(),
            () = poll_fn(|context| assignments.poll_changed(context)) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use menagerie_core::embedded::Server;
    use menagerie_core::wire::CreateMode;
    use tokio::sync::mpsc;

    use super::super::handler::{AssignedTask, TaskFailure};
    use super::*;

    type TestResult = Result<(), Box<dyn std::error::Error>>;

    /// A handler that reports each task's fencing token and then never returns.
    struct TokenReportingHandler(mpsc::UnboundedSender<FencingToken>);

    #[async_trait::async_trait]
    impl Handler for TokenReportingHandler {
        async fn handle(&self, task: &AssignedTask) -> Result<Bytes, TaskFailure> {
            self.0.send(task.token())?;
            pending().await
        }
    }

    /// Regression test. If a worker restarted under the same name before the master noticed, it inherited the old
    /// assignment and reran the task with the same token. An external resource could then not fence off the old
    /// process.
    #[tokio::test]
    async fn restarted_worker_reruns_task_with_higher_token() -> TestResult {
        let server = Server::start().await?;
        let client = Client::connect(server.connect_string()).await?;
        let (_, cluster_paths) = paths::resolve(Some(client.clone()), "/").await?;
        cluster_paths.ensure(&client).await?;
        cluster_paths.ensure_assignment_dir(&client, "w").await?;
        client.create(&cluster_paths.task("task-0"), "begin", CreateMode::Persistent).await?;
        client.create(&cluster_paths.assignment("w", "task-0"), "", CreateMode::Persistent).await?;
        let (sender, mut tokens) = mpsc::unbounded_channel();
        let mut last = None;
        for _process in 0..3 {
            let session = Client::connect(server.connect_string()).await?;
            let worker = Worker::new().on(&session).name("w").handler("begin", TokenReportingHandler(sender.clone()));
            let token = tokio::select! {
                biased;
                end = worker.run() => return Err(end.map_or_else(Into::into, |never| match never {})),
                token = tokens.recv() => token,
            };
            assert!(token > last, "{token:?} after {last:?}");
            last = token;
        }
        Ok(())
    }
}
