//! A master-worker cluster for tests. Each master and worker has its own session, in most cases behind a proxy.
#![allow(clippy::disallowed_methods, reason = "a test starts tasks and threads as an application does")]

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use menagerie_core::client::{Client, SessionCredentials};
use menagerie_recipes::master_worker::{
    CompletedTask, Master, MasterEvent, TaskClient, TaskContext, TaskHandle, Worker, WorkerEvent,
};
use menagerie_recipes::{Error, HandlerError};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;

use super::{FaultProxy, TestResult, TestService, soon, wait_for_children};

pub(crate) struct MasterWorkerFixture {
    pub(crate) service: TestService,
    pub(crate) root: String,
    gate: Arc<Semaphore>,
    handler_calls: Arc<AtomicUsize>,
}

pub(crate) type TestMaster = RunningTestMasterOrWorker<MasterEvent>;
pub(crate) type TestWorker = RunningTestMasterOrWorker<WorkerEvent>;

/// A running master or worker.
pub(crate) struct RunningTestMasterOrWorker<E> {
    pub(crate) proxy: FaultProxy,
    pub(crate) session: Option<SessionCredentials>,
    pub(crate) run: JoinHandle<Result<(), Error>>,
    events: mpsc::UnboundedReceiver<E>,
    /// The contexts of the `square` and `hang` handlers, as they start.
    starts: mpsc::UnboundedReceiver<TaskContext>,
    /// Sending on this channel requests a graceful shutdown.
    shutdown: Option<oneshot::Sender<()>>,
}

/// Starts a cluster without a master or a worker, and connects a task client.
pub(crate) async fn start_with_tasks() -> TestResult<(MasterWorkerFixture, TaskClient)> {
    let cluster = MasterWorkerFixture::start().await?;
    let tasks = cluster.tasks().await?;
    Ok((cluster, tasks))
}

/// Starts a cluster with a task client, the master `m1` and the worker `w1`.
pub(crate) async fn start_cluster() -> TestResult<(MasterWorkerFixture, TaskClient, TestMaster, TestWorker)> {
    let (cluster, tasks) = start_with_tasks().await?;
    let (master, worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    Ok((cluster, tasks, master, worker))
}

impl MasterWorkerFixture {
    pub(crate) async fn start() -> TestResult<Self> {
        Ok(MasterWorkerFixture::on(TestService::start().await?))
    }

    pub(crate) fn on(service: TestService) -> Self {
        let root = service.path("cluster");
        MasterWorkerFixture { service, root, gate: Arc::new(Semaphore::new(0)), handler_calls: Arc::default() }
    }

    pub(crate) async fn master(&self, name: &str) -> TestResult<TestMaster> {
        self.master_with(|master| master.name(name)).await
    }

    pub(crate) async fn master_with(&self, configure: impl FnOnce(Master) -> Master) -> TestResult<TestMaster> {
        let (client, proxy) = self.service.client_with_proxy().await?;
        let ((sender, events), (shutdown, requested)) = (mpsc::unbounded_channel(), oneshot::channel());
        let master = configure(Master::new().on(&client).root(&self.root));
        let run = tokio::spawn(master.on_event(move |event| drop(sender.send(event))).run_until(when_sent(requested)));
        let starts = mpsc::unbounded_channel().1;
        Ok(TestMaster { proxy, session: client.session(), run, events, starts, shutdown: Some(shutdown) })
    }

    pub(crate) async fn worker(&self, name: &str) -> TestResult<TestWorker> {
        self.worker_with(|worker| worker.name(name)).await
    }

    /// Starts a worker with one slot and these handlers:
    ///
    /// - `square` squares a number, once [`MasterWorkerFixture::allow_completions`] lets it.
    /// - `hang` never returns, and `echo` returns its input.
    /// - `long` returns `n` bytes for the input `n`, and fails permanently with an `n`-byte message for `-n`.
    pub(crate) async fn worker_with(&self, configure: impl FnOnce(Worker) -> Worker) -> TestResult<TestWorker> {
        let (client, proxy) = self.service.client_with_proxy().await?;
        let ((sender, events), (shutdown, requested)) = (mpsc::unbounded_channel(), oneshot::channel());
        let (started, starts) = mpsc::unbounded_channel();
        let (gate, calls, hung) = (Arc::clone(&self.gate), Arc::clone(&self.handler_calls), started.clone());
        let worker = Worker::new()
            .on(&client)
            .root(&self.root)
            .concurrency(1)
            .handle_raw("square", async move |input, ctx| {
                calls.fetch_add(1, Ordering::SeqCst);
                drop(started.send(ctx));
                gate.acquire().await?.forget();
                Ok(number(&input)?.pow(2).to_string().into())
            })
            .handle_raw("hang", async move |_, ctx| {
                drop(hung.send(ctx));
                pending().await
            })
            .handle_raw("echo", async |input, _| Ok(input))
            .handle_raw("long", async |input, _| {
                let length = number(&input)?;
                let text = "x".repeat(length.unsigned_abs());
                if length < 0 { Err(HandlerError::permanent(text)) } else { Ok(text.into()) }
            });
        let worker = configure(worker).on_event(move |event| drop(sender.send(event)));
        let run = tokio::spawn(worker.run_until(when_sent(requested)));
        Ok(TestWorker { proxy, session: client.session(), run, events, starts, shutdown: Some(shutdown) })
    }

    /// Runs `worker` in this cluster as it is, without the standard test handlers and without a proxy.
    pub(crate) async fn spawn(&self, worker: Worker) -> TestResult<JoinHandle<Result<!, Error>>> {
        Ok(tokio::spawn(worker.on(&self.service.client().await?).root(&self.root).run()))
    }

    pub(crate) async fn tasks(&self) -> TestResult<TaskClient> {
        Ok(self.tasks_on(&self.service.client().await?))
    }

    pub(crate) fn tasks_on(&self, client: &Client) -> TaskClient {
        TaskClient::new().on(client).root(&self.root)
    }

    /// Lets `count` more calls of the `square` handler complete.
    pub(crate) fn allow_completions(&self, count: usize) {
        self.gate.add_permits(count);
    }

    /// Returns how often the `square` handler has started.
    pub(crate) fn handler_calls(&self) -> usize {
        self.handler_calls.load(Ordering::SeqCst)
    }

    pub(crate) fn path(&self, relative_path: &str) -> String {
        format!("{}/{relative_path}", self.root).trim_end_matches('/').to_owned()
    }

    /// Returns the path of the task's znode.
    pub(crate) fn task_path<O>(&self, task: &TaskHandle<O>) -> String {
        self.path(&format!("tasks/{}", task.name()))
    }

    /// Sets the `world:anyone` permissions of a znode under the cluster root to `permissions`, a subset of `cdrwa`.
    pub(crate) async fn set_permissions(&self, relative_path: &str, permissions: &str) -> TestResult {
        self.service.set_permissions(&self.path(relative_path), permissions).await
    }

    pub(crate) async fn children(&self, relative_path: &str) -> TestResult<Vec<String>> {
        self.service.children(&self.path(relative_path)).await
    }

    /// Waits until a znode under the cluster root has `count` children.
    pub(crate) async fn wait_for_children(&self, relative_path: &str, count: usize) -> TestResult<Vec<String>> {
        wait_for_children(&self.service, &self.path(relative_path), count).await
    }

    /// Returns the names of the tasks assigned to all workers.
    pub(crate) async fn assignments(&self) -> TestResult<Vec<String>> {
        let mut tasks = Vec::new();
        for worker in self.children("assign").await? {
            tasks.extend(self.children(&format!("assign/{worker}")).await?);
        }
        Ok(tasks)
    }
}

impl<E> RunningTestMasterOrWorker<E> {
    /// Discards events until `wanted` returns `Some`, and returns that value.
    pub(crate) async fn wait_for<T>(
        &mut self,
        description: &str,
        mut wanted: impl FnMut(E) -> Option<T>,
    ) -> TestResult<T> {
        let listen = async {
            while let Some(event) = self.events.recv().await {
                if let Some(found) = wanted(event) {
                    return Ok(found);
                }
            }
            Err("the master or worker has stopped")
        };
        Ok(soon(description, listen).await??)
    }

    /// Simulates a partition that lasts longer than the session timeout.
    pub(crate) async fn expire_session(&self, service: &TestService) -> TestResult {
        self.proxy.partition().await;
        service.expire(self.session).await?;
        self.proxy.heal();
        Ok(())
    }

    /// Simulates a power loss: the process stops without closing its session, which then expires.
    pub(crate) async fn crash(self, service: &TestService) -> TestResult {
        self.proxy.partition().await;
        self.run.abort();
        service.expire(self.session).await
    }

    pub(crate) fn request_shutdown(&mut self) {
        if let Some(shutdown) = self.shutdown.take() {
            let _has_stopped = shutdown.send(());
        }
    }

    /// Requests a graceful shutdown and waits for it.
    pub(crate) async fn shut_down(mut self) -> TestResult {
        self.request_shutdown();
        Ok(soon("the process stops", &mut self.run).await???)
    }
}

impl TestMaster {
    /// Waits for the next election of this master, and returns its epoch.
    pub(crate) async fn elected(&mut self) -> TestResult<i32> {
        let wanted = |event| if let MasterEvent::Elected { epoch } = event { Some(epoch) } else { None };
        self.wait_for("the master is elected", wanted).await
    }

    pub(crate) async fn deposed(&mut self) -> TestResult {
        self.wait_for("the master is deposed", |event| (event == MasterEvent::Deposed).then_some(())).await
    }

    /// Waits until the master has seen `count` more workers, and returns their sorted names.
    pub(crate) async fn joined(&mut self, count: usize) -> TestResult<Vec<String>> {
        let mut workers = Vec::new();
        while workers.len() < count {
            let wanted = |event| if let MasterEvent::WorkerJoined { worker } = event { Some(worker) } else { None };
            workers.push(self.wait_for("the master sees a worker", wanted).await?);
        }
        workers.sort_unstable();
        Ok(workers)
    }
}

impl TestWorker {
    pub(crate) async fn registered(&mut self) -> TestResult {
        self.wait_for("the worker registers", |event| (event == WorkerEvent::Registered).then_some(())).await
    }

    /// Waits for the next start of the `square` or `hang` handler.
    pub(crate) async fn started(&mut self) -> TestResult<TaskContext> {
        Ok(soon("a handler starts", self.starts.recv()).await?.ok_or("the worker has stopped")?)
    }

    pub(crate) async fn committed(&mut self) -> TestResult<String> {
        let wanted = |event| if let WorkerEvent::Committed { task } = event { Some(task) } else { None };
        self.wait_for("the worker commits", wanted).await
    }

    pub(crate) async fn dropped(&mut self) -> TestResult<String> {
        let wanted = |event| if let WorkerEvent::Dropped { task } = event { Some(task) } else { None };
        self.wait_for("the worker drops a task", wanted).await
    }

    pub(crate) async fn interrupted(&mut self) -> TestResult<String> {
        let wanted = |event| if let WorkerEvent::Interrupted { task } = event { Some(task) } else { None };
        self.wait_for("the worker interrupts a handler", wanted).await
    }
}

/// Waits for a task to succeed.
pub(crate) async fn completed<O>(task: &TaskHandle<O>) -> TestResult<CompletedTask<O>> {
    Ok(soon(&format!("{} completes", task.name()), task.completed()).await??)
}

/// Waits for a task to fail, and returns its attempts and its error message.
pub(crate) async fn failure<O>(task: &TaskHandle<O>) -> TestResult<(u32, String)> {
    match soon(&format!("{} fails", task.name()), task.result()).await? {
        Err(Error::TaskFailed { attempts, message, .. }) => Ok((attempts, message)),
        other => Err(format!("expected a failure, not {:?}", other.err()).into()),
    }
}

/// Returns the error messages of all dead letters.
pub(crate) async fn dead_letter_errors(tasks: &TaskClient) -> TestResult<Vec<String>> {
    Ok(tasks.dead_letters().await?.into_iter().map(|letter| letter.error).collect())
}

pub(crate) fn number(input: &Bytes) -> Result<isize, HandlerError> {
    str::from_utf8(input)?.parse().map_err(HandlerError::permanent)
}

async fn when_sent(requested: oneshot::Receiver<()>) {
    if requested.await.is_err() {
        pending::<!>().await;
    }
}
