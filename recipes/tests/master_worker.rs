//! Tests that every master-worker task gets exactly one result, regardless of crashes and lost replies.
#![allow(clippy::disallowed_methods, reason = "a test starts tasks and threads as an application does")]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::{
    FaultProxy, ProxyFault, TestResult, TestService, eventually, soon, wait_for_fault, wait_for_requests,
};
use bytes::Bytes;
use futures_util::StreamExt;
use menagerie_core::client::{CreateOptions, SessionCredentials, Version};
use menagerie_core::wire::{Acl, CreateMode, OpCode, Perms};
use menagerie_recipes::Error;
use menagerie_recipes::codec::{Codec, Json, Text};
use menagerie_recipes::master_worker::{
    AssignedTask, AssignmentStrategy, Handler, LeastLoadedStrategy, Master, MasterEvent, RoundRobinStrategy,
    TaskClient, TaskFailure, TaskStatus, Worker, WorkerEvent,
};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;

/// A handler that squares a number after it takes a permit from `gate`.
struct SquareHandler {
    gate: Arc<Semaphore>,
    handler_calls: Arc<AtomicUsize>,
}

#[async_trait::async_trait]
impl Handler for SquareHandler {
    async fn handle(&self, task: &AssignedTask) -> Result<Bytes, TaskFailure> {
        self.handler_calls.fetch_add(1, Ordering::SeqCst);
        self.gate.acquire().await?.forget();
        let number: i64 = task.decode(&Text)?.parse()?;
        Ok((number * number).to_string().into())
    }
}

/// A handler that sums a list of numbers and panics if the list is empty.
struct SumHandler;

#[async_trait::async_trait]
impl Handler for SumHandler {
    async fn handle(&self, task: &AssignedTask) -> Result<Bytes, TaskFailure> {
        let numbers: Vec<i64> = task.decode(&Json)?;
        assert!(!numbers.is_empty(), "nothing to add");
        Ok(Json.encode(&numbers.iter().sum::<i64>())?)
    }
}

/// A handler that returns `n` bytes for the input `n`, and fails with an `n`-byte message for the input `-n`.
struct LongOutputHandler;

#[async_trait::async_trait]
impl Handler for LongOutputHandler {
    async fn handle(&self, task: &AssignedTask) -> Result<Bytes, TaskFailure> {
        let length: isize = task.decode(&Text)?.parse()?;
        let text = "x".repeat(length.unsigned_abs());
        if length < 0 { Err(TaskFailure::new(text)) } else { Ok(text.into()) }
    }
}

/// A running master or worker. Each has its own session, behind a proxy that can partition it.
struct MasterOrWorker<E> {
    proxy: FaultProxy,
    session: Option<SessionCredentials>,
    events: mpsc::UnboundedReceiver<E>,
    run: JoinHandle<Error>,
}

impl<E: std::fmt::Debug> MasterOrWorker<E> {
    /// Discards events until `wanted` returns `Some`, and returns that value.
    async fn wait_for_event<T>(&mut self, description: &str, mut wanted: impl FnMut(&E) -> Option<T>) -> TestResult<T> {
        let listen = async {
            while let Some(event) = self.events.recv().await {
                if let Some(found) = wanted(&event) {
                    return Ok(found);
                }
            }
            Err("the master or worker has stopped")
        };
        Ok(soon(description, listen).await??)
    }

    /// Simulates a partition that lasts longer than the session timeout.
    async fn expire_session(&self, service: &TestService) -> TestResult {
        self.proxy.partition().await;
        service.expire(self.session).await?;
        self.proxy.heal();
        Ok(())
    }

    /// Simulates a power loss: the process stops without closing its session, which then expires.
    async fn crash(self, service: &TestService) -> TestResult {
        self.proxy.partition().await;
        self.run.abort();
        service.expire(self.session).await
    }
}

struct MasterWorkerFixture {
    service: TestService,
    root: String,
    gate: Arc<Semaphore>,
    handler_calls: Arc<AtomicUsize>,
}

impl MasterWorkerFixture {
    async fn start() -> TestResult<Self> {
        let service = TestService::start().await?;
        let root = service.path("cluster");
        Ok(MasterWorkerFixture { service, root, gate: Arc::new(Semaphore::new(0)), handler_calls: Arc::default() })
    }

    async fn master(&self, name: &str) -> TestResult<MasterOrWorker<MasterEvent>> {
        self.master_with(name, LeastLoadedStrategy).await
    }

    async fn master_with(
        &self,
        name: &str,
        strategy: impl AssignmentStrategy,
    ) -> TestResult<MasterOrWorker<MasterEvent>> {
        let (client, proxy) = self.service.client_with_proxy().await?;
        let session = client.session();
        let (sender, events) = mpsc::unbounded_channel();
        let master = Master::new().on(&client).root(&self.root).name(name).strategy(strategy);
        let master = master.on_event(move |event| drop(sender.send(event)));
        let run = tokio::spawn(async move { stopped(master.run().await) });
        Ok(MasterOrWorker { proxy, session, events, run })
    }

    async fn worker(&self, name: &str) -> TestResult<MasterOrWorker<WorkerEvent>> {
        let (client, proxy) = self.service.client_with_proxy().await?;
        let session = client.session();
        let (sender, events) = mpsc::unbounded_channel();
        let square = SquareHandler { gate: Arc::clone(&self.gate), handler_calls: Arc::clone(&self.handler_calls) };
        let worker = Worker::new().on(&client).root(&self.root).name(name);
        let worker = worker.handler("square", square).handler("sum", SumHandler).handler("long", LongOutputHandler);
        let worker = worker.on_event(move |event| drop(sender.send(event)));
        let run = tokio::spawn(async move { stopped(worker.run().await) });
        Ok(MasterOrWorker { proxy, session, events, run })
    }

    async fn tasks(&self) -> TestResult<TaskClient> {
        Ok(TaskClient::new().on(&self.service.client().await?).root(&self.root))
    }

    /// Lets `count` more calls of the `square` handler complete.
    fn allow_completions(&self, count: usize) {
        self.gate.add_permits(count);
    }

    /// Sets the `world:anyone` permissions of a znode under the cluster root to `permissions`, a subset of `cdrwa`.
    async fn set_permissions(&self, relative_path: &str, permissions: &str) -> TestResult {
        self.service.set_permissions(&format!("{}/{relative_path}", self.root), permissions).await
    }

    /// Deletes a subtree in one transaction, like the shell's `deleteall`.
    async fn delete_all(&self, relative_path: &str) -> TestResult {
        let operator = self.service.client().await?;
        loop {
            let mut paths = vec![format!("{}/{relative_path}", self.root)];
            for next in 0.. {
                let Some(path) = paths.get(next).cloned() else { break };
                let children = operator.get_children(&path).await?;
                paths.extend(children.iter().map(|name| format!("{path}/{name}")));
            }
            let deletes = paths.iter().rev().fold(operator.multi(), |multi, path| multi.delete(path, Version::Any));
            match deletes.commit().await {
                // The subtree changed concurrently, so list it again.
                Err(error) if error.is_no_node() || error.is_not_empty() => {}
                outcome => return Ok(outcome.map(drop)?),
            }
        }
    }

    /// Returns the names of the tasks assigned to all workers.
    async fn assignments(&self) -> TestResult<Vec<String>> {
        let mut tasks = Vec::new();
        for worker in self.children("assign").await? {
            tasks.extend(self.children(&format!("assign/{worker}")).await?);
        }
        Ok(tasks)
    }

    async fn children(&self, relative_path: &str) -> TestResult<Vec<String>> {
        self.service.children(format!("{}/{relative_path}", self.root).trim_end_matches('/')).await
    }
}

fn stopped(outcome: Result<std::convert::Infallible, Error>) -> Error {
    let Err(error) = outcome;
    error
}

fn started(event: &WorkerEvent) -> Option<String> {
    match event {
        WorkerEvent::Started { task, .. } => Some(task.clone()),
        _ => None,
    }
}

fn committed(event: &WorkerEvent) -> Option<String> {
    match event {
        WorkerEvent::Committed { task, .. } => Some(task.clone()),
        _ => None,
    }
}

fn registered(event: &WorkerEvent) -> Option<()> {
    matches!(event, WorkerEvent::Registered).then_some(())
}

fn joined(event: &MasterEvent) -> Option<String> {
    match event {
        MasterEvent::WorkerJoined { worker } => Some(worker.clone()),
        _ => None,
    }
}

fn elected(event: &MasterEvent) -> Option<i32> {
    match event {
        MasterEvent::Elected { epoch } => Some(*epoch),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_are_submitted_executed_and_collected() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let tasks = cluster.tasks().await?;
    cluster.allow_completions(10);
    // The start order of the client, worker and master does not matter.
    let square = tasks.submit("square", "12").await?;
    let _worker = cluster.worker("w1").await?;
    let _master = cluster.master("m1").await?;
    let sum = tasks.submit_as("sum", &Json, &vec![1, 2, 3]).await?;
    let done = soon("the square task completes", square.into_future()).await??;
    assert_eq!((done.worker.as_str(), done.decode(&Text)?.as_str()), ("w1", "144"));
    let done = soon("the sum task completes", sum.into_future()).await??;
    assert_eq!(Codec::<i64>::decode(&Json, &done.output)?, 6);

    // A handler error, a panic and an output too large for a znode are all reported as task failures.
    let failing = tasks.submit("square", "twelve").await?;
    let error = soon("the task fails", failing.into_future()).await?.err().ok_or("the task succeeded")?;
    assert!(matches!(&error, Error::TaskFailed { message, .. } if message.contains("invalid digit")), "{error}");
    let panicking = tasks.submit_as("sum", &Json, &Vec::<i64>::new()).await?;
    let error = soon("the task fails", panicking.into_future()).await?.err().ok_or("the task succeeded")?;
    assert!(matches!(&error, Error::TaskFailed { message, .. } if message.contains("nothing to add")), "{error}");

    let too_long = tasks.submit("long", "2000000").await?;
    let error = soon("the task fails", too_long.into_future()).await?.err().ok_or("the task succeeded")?;
    assert!(matches!(&error, Error::TaskFailed { message, .. } if message.contains("cannot be written")), "{error}");

    assert!(tasks.list().await?.is_empty());
    assert!(cluster.children("assign/w1").await?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn task_status_stream_reports_progress() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let tasks = cluster.tasks().await?;
    let handle = tasks.submit("square", "3").await?;
    let mut statuses = handle.status();
    assert_eq!(soon("the task is waiting", statuses.next()).await?.transpose()?, Some(TaskStatus::Waiting));
    let _worker = cluster.worker("w1").await?;
    let _master = cluster.master("m1").await?;
    let assigned = TaskStatus::Assigned { worker: "w1".into() };
    assert_eq!(soon("the task is assigned", statuses.next()).await?.transpose()?, Some(assigned.clone()));
    assert_eq!(tasks.list().await?, [(handle.name().to_owned(), assigned)]);
    cluster.allow_completions(1);
    let done = TaskStatus::Done { worker: "w1".into() };
    assert_eq!(soon("the task is done", statuses.next()).await?.transpose()?, Some(done));
    assert!(soon("the status stream ends", statuses.next()).await?.is_none());
    drop(statuses);
    // Another client can collect the result.
    let other = cluster.tasks().await?.attach(handle.name()).await?;
    assert_eq!(other.await?.output, "9");
    // Once the result is collected, waiting on another handle fails.
    assert!(matches!(soon("the wait fails", handle.into_future()).await?, Err(Error::Lost { .. })));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_24_dead_workers_task_is_reassigned_and_its_late_result_is_rejected() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let tasks = cluster.tasks().await?;
    let mut master = cluster.master("m1").await?;
    let mut first = cluster.worker("w1").await?;
    let handle = tasks.submit("square", "5").await?;
    let task = first.wait_for_event("w1 starts the task", started).await?;
    let mut second = cluster.worker("w2").await?;
    // Worker w1 is only partitioned and keeps working, but its session expires.
    first.proxy.partition().await;
    cluster.service.expire(first.session).await?;
    let reassigned = master.wait_for_event("the task is reassigned", |event| match event {
        MasterEvent::Reassigned { task, from, to } => Some((task.clone(), from.clone(), to.clone())),
        _ => None,
    });
    assert_eq!(reassigned.await?, (task.clone(), "w1".into(), "w2".into()));
    assert_eq!(second.wait_for_event("w2 starts the task", started).await?, task);
    // The master also removes the dead worker's assignment znode.
    eventually("only w2's assignment znode remains", || cluster.children("assign"), |workers| *workers == ["w2"])
        .await?;
    first.proxy.heal();
    cluster.allow_completions(2);
    assert_eq!(second.wait_for_event("w2 commits", committed).await?, task);
    let back = first.wait_for_event("w1 registers again", |event| {
        assert!(committed(event).is_none(), "{event:?}");
        registered(event)
    });
    back.await?;
    assert_eq!(handle.await?.worker, "w2");
    assert_eq!(cluster.handler_calls.load(Ordering::SeqCst), 2);
    Ok(())
}

/// A worker must not overwrite a result that another worker has committed. Its session stays alive here, so the commit
/// transaction itself must reject the late result.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_worker_with_a_live_session_cannot_overwrite_a_result() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let operator = cluster.service.client().await?;
    let tasks = cluster.tasks().await?;
    let _master = cluster.master("m1").await?;
    let mut worker = cluster.worker("w1").await?;
    let handle = tasks.submit("square", "5").await?;
    let task = worker.wait_for_event("w1 starts the task", started).await?;
    // The handler returns and the connection breaks during the commit. While w1 is disconnected, simulate w2 completing
    // the task.
    worker.proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Multi));
    cluster.allow_completions(1);
    wait_for_fault(&worker.proxy).await?;
    let status = format!("{}/tasks/{task}/status", cluster.root);
    let assignment = format!("{}/assign/w1/{task}", cluster.root);
    let other =
        operator.multi().delete(&assignment, Version::Any).create(&status, "done w2 25", CreateMode::Persistent);
    other.commit().await?;
    worker.proxy.heal();
    let rejected = |event: &WorkerEvent| matches!(event, WorkerEvent::Rejected { .. }).then_some(());
    worker.wait_for_event("w1 is rejected", rejected).await?;
    assert_eq!(operator.get_data(&status).await?.0, "done w2 25");
    assert_eq!(soon("the result arrives", handle.into_future()).await??.worker, "w2");
    Ok(())
}

/// A master that assigns a task and dequeues it in two steps can crash in between, and its successor then assigns the
/// task again. The assignment must be atomic, even if its reply is lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_24_master_crash_during_assignment_assigns_the_task_once() -> TestResult {
    for fault in [ProxyFault::BeforeReply(OpCode::Multi), ProxyFault::BeforeRequest(OpCode::Multi)] {
        let cluster = MasterWorkerFixture::start().await?;
        let tasks = cluster.tasks().await?;
        let mut first = cluster.master("m1").await?;
        first.wait_for_event("m1 is elected", elected).await?;
        let _workers = [cluster.worker("w1").await?, cluster.worker("w2").await?];
        for _worker in ["w1", "w2"] {
            first.wait_for_event("m1 sees the workers", joined).await?;
        }
        let mut successor = cluster.master("m2").await?;
        first.proxy.inject_partition(fault);
        let handle = tasks.submit("square", "6").await?;
        let assignments_made = usize::from(matches!(fault, ProxyFault::BeforeReply(_)));
        eventually(
            "m1 is disconnected while assigning",
            async || Ok((first.proxy.is_armed(), cluster.assignments().await?.len())),
            |found| *found == (false, assignments_made),
        )
        .await?;
        first.crash(&cluster.service).await?;
        assert_eq!(successor.wait_for_event("m2 is elected", elected).await?, 2);
        for _worker in ["w1", "w2"] {
            successor.wait_for_event("m2 sees the workers", joined).await?;
        }
        // When master m2 reports the next worker, it has finished all assignments from its previous scan.
        let _last = cluster.worker("w3").await?;
        assert_eq!(successor.wait_for_event("m2 sees w3", joined).await?, "w3");
        assert_eq!(cluster.assignments().await?, [handle.name()], "{fault:?}");
        cluster.allow_completions(3);
        assert_eq!(soon("the result arrives", handle.into_future()).await??.output, "36");
        assert_eq!(cluster.handler_calls.load(Ordering::SeqCst), 1, "{fault:?}");
        assert!(cluster.assignments().await?.is_empty());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_24_master_and_worker_die_together_and_nothing_is_lost() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let tasks = cluster.tasks().await?;
    let mut first_master = cluster.master("m1").await?;
    assert_eq!(first_master.wait_for_event("m1 is elected", elected).await?, 1);
    let mut second_master = cluster.master("m2").await?;
    let mut first = cluster.worker("w1").await?;
    let mut handles = Vec::new();
    for number in 0..4 {
        handles.push(tasks.submit("square", number.to_string()).await?);
    }
    first.wait_for_event("w1 starts the task", started).await?;
    first_master.crash(&cluster.service).await?;
    first.crash(&cluster.service).await?;
    let _second = cluster.worker("w2").await?;
    assert_eq!(second_master.wait_for_event("m2 is elected", elected).await?, 2);
    cluster.allow_completions(10);
    for (number, handle) in handles.into_iter().enumerate() {
        let done = soon("every task is done", handle.into_future()).await??;
        assert_eq!((done.worker.as_str(), done.decode(&Text)?), ("w2", (number * number).to_string()));
    }
    assert!(tasks.list().await?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deposed_master_cannot_assign_tasks() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let operator = cluster.service.client().await?;
    let tasks = cluster.tasks().await?;
    let mut master = cluster.master("m1").await?;
    assert_eq!(master.wait_for_event("m1 is elected", elected).await?, 1);
    // Simulate another master that was elected and left without m1 noticing. The master znode has the same name and
    // version, so only the version of `/assign` shows the change.
    operator.set_data(&format!("{}/assign", cluster.root), "another\n", Version::Any).await?;
    let mut worker = cluster.worker("w1").await?;
    let handle = tasks.submit("square", "2").await?;
    master.wait_for_event("m1 is deposed", |event| matches!(event, MasterEvent::Deposed).then_some(())).await?;
    assert_eq!(master.wait_for_event("m1 is elected again", elected).await?, 3);
    worker.wait_for_event("w1 starts the task", started).await?;
    cluster.allow_completions(1);
    assert_eq!(handle.await?.output, "4");
    assert_eq!(cluster.handler_calls.load(Ordering::SeqCst), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_replies_do_not_duplicate_tasks_or_results() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let mut master = cluster.master("m1").await?;
    master.wait_for_event("m1 is elected", elected).await?;
    let mut worker = cluster.worker("w1").await?;
    worker.wait_for_event("w1 registers", registered).await?;
    let (client, proxy) = cluster.service.client_with_proxy().await?;
    let tasks = TaskClient::new().on(&client).root(&cluster.root);
    for (round, fault) in
        [ProxyFault::BeforeReply as fn(OpCode) -> ProxyFault, ProxyFault::BeforeRequest].into_iter().enumerate()
    {
        // Lose one message in each phase: submit, assign, commit and collect.
        proxy.inject(fault(OpCode::Create2));
        master.proxy.inject(fault(OpCode::Multi));
        let handle = soon("the task is submitted", tasks.submit("square", "7")).await??;
        assert!(!proxy.is_armed(), "the submit fault did not fire");
        let task = worker.wait_for_event("w1 starts the task", started).await?;
        assert!(!master.proxy.is_armed(), "the assign fault did not fire");
        assert_eq!(handle.name(), task);
        assert_eq!(tasks.list().await?.len(), 1);
        worker.proxy.inject(fault(OpCode::Multi));
        proxy.inject(fault(OpCode::Multi));
        cluster.allow_completions(1);
        let done = soon("the result arrives", handle.into_future()).await??;
        assert_eq!(done.output, "49");
        assert!(!proxy.is_armed() && !worker.proxy.is_armed(), "the collect or commit fault did not fire");
        let is_committed = worker.wait_for_event("w1 reports the outcome", |event| match event {
            WorkerEvent::Committed { .. } => Some(true),
            // The client may have collected the task before the worker could check its commit.
            WorkerEvent::Uncertain { .. } => Some(false),
            _ => None,
        });
        assert!(is_committed.await? || round == 0);
        assert!(tasks.list().await?.is_empty());
        assert_eq!(cluster.handler_calls.load(Ordering::SeqCst), round + 1);
    }
    Ok(())
}

/// Regression test: the master lost the reply to a reassignment. Its view of the new worker's assignments was then
/// stale, so it treated the task as unassigned and also gave it to a third worker.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_reassignment_reply_assigns_the_task_once() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let tasks = cluster.tasks().await?;
    // With round robin, a second assignment would go to a different worker than the first.
    let mut master = cluster.master_with("m1", RoundRobinStrategy::default()).await?;
    let mut first = cluster.worker("w1").await?;
    let handle = tasks.submit("square", "6").await?;
    let task = first.wait_for_event("w1 starts the task", started).await?;
    let _others = [cluster.worker("w2").await?, cluster.worker("w3").await?];
    for _worker in ["w1", "w2", "w3"] {
        master.wait_for_event("the master sees the workers", joined).await?;
    }
    // The master must complete a `sync` before it rescans, and retry the `sync` if it fails.
    master.proxy.inject_all([ProxyFault::BeforeReply(OpCode::Multi), ProxyFault::BeforeReply(OpCode::Sync)]);
    first.crash(&cluster.service).await?;
    // The master has rescanned once it removes w1's assignment znode, and has acted on that scan once it reports the
    // next worker.
    eventually("w1's assignment znode is removed", || cluster.children("assign"), |workers| *workers == ["w2", "w3"])
        .await?;
    let _last = cluster.worker("w4").await?;
    assert_eq!(master.wait_for_event("the master sees w4", joined).await?, "w4");
    assert_eq!(cluster.assignments().await?, [task]);
    assert!(!master.proxy.is_armed(), "the reassignment or the sync was not sent");
    cluster.allow_completions(3);
    assert_eq!(soon("the result arrives", handle.into_future()).await??.output, "36");
    assert_eq!(cluster.handler_calls.load(Ordering::SeqCst), 2);
    Ok(())
}

/// Regression test: a worker without permission to write the status gave up the assignment. It then got the task back
/// and reran it in a loop.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_retries_a_denied_result_without_rerunning_the_task() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let tasks = cluster.tasks().await?;
    let _master = cluster.master("m1").await?;
    let mut worker = cluster.worker("w1").await?;
    let handle = tasks.submit("square", "5").await?;
    let task = format!("tasks/{}", worker.wait_for_event("w1 starts the task", started).await?);
    cluster.set_permissions(&task, "ra").await?;
    cluster.allow_completions(100);
    wait_for_requests(&worker.proxy, OpCode::Multi, 4).await?;
    assert_eq!(cluster.handler_calls.load(Ordering::SeqCst), 1);
    cluster.set_permissions(&task, "cdrwa").await?;
    worker.wait_for_event("w1 commits", committed).await?;
    assert_eq!(soon("the result arrives", handle.into_future()).await??.output, "25");
    assert_eq!(cluster.handler_calls.load(Ordering::SeqCst), 1);
    Ok(())
}

/// Regression test: a failure message too large for a znode was retried forever, so the worker's slot was never freed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_failure_message_is_truncated() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let tasks = cluster.tasks().await?;
    let (_master, _worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    let failing = tasks.submit("long", "-2000000").await?;
    let error = soon("the task fails", failing.into_future()).await?.err().ok_or("the task succeeded")?;
    assert!(matches!(&error, Error::TaskFailed { message, .. } if message.starts_with("xxx")), "{error}");
    Ok(())
}

/// Regression test: one assignment znode that the master could not write blocked the whole cluster. The master kept
/// choosing that worker and stopped checking whether the other workers had finished.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unwritable_assignment_znode_does_not_block_other_workers() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let tasks = cluster.tasks().await?;
    let mut master = cluster.master("m1").await?;
    let (mut closed, open) = (cluster.worker("w1").await?, cluster.worker("w2").await?);
    for _worker in ["w1", "w2"] {
        master.wait_for_event("the master sees the workers", joined).await?;
    }
    cluster.set_permissions("assign/w1", "rda").await?;
    cluster.allow_completions(5);
    let mut handles = Vec::new();
    for number in 0..5 {
        handles.push(tasks.submit("square", number.to_string()).await?);
    }
    for handle in handles {
        assert_eq!(soon("a task is done", handle.into_future()).await??.worker, "w2");
    }
    // An ACL change triggers no watch, so the master has to retry on a timer.
    open.crash(&cluster.service).await?;
    let handle = tasks.submit("square", "5").await?;
    cluster.set_permissions("assign/w1", "cdrwa").await?;
    closed.wait_for_event("w1 starts the task", started).await?;
    cluster.allow_completions(1);
    assert_eq!(soon("the last task is done", handle.into_future()).await??.worker, "w1");
    Ok(())
}

/// Regression test: masters and workers stopped when their sessions expired, so a long partition emptied the cluster
/// permanently.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn masters_and_workers_survive_session_expiry() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let tasks = cluster.tasks().await?;
    let (mut master, mut worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    assert_eq!(master.wait_for_event("m1 is elected", elected).await?, 1);
    let handle = tasks.submit("square", "5").await?;
    let task = worker.wait_for_event("w1 starts the task", started).await?;
    master.expire_session(&cluster.service).await?;
    worker.expire_session(&cluster.service).await?;
    master.wait_for_event("m1 is deposed", |event| matches!(event, MasterEvent::Deposed).then_some(())).await?;
    assert_eq!(master.wait_for_event("m1 is elected again", elected).await?, 2);
    worker
        .wait_for_event("w1 is unregistered", |event| matches!(event, WorkerEvent::Unregistered).then_some(()))
        .await?;
    worker.wait_for_event("w1 registers again", registered).await?;
    // The task is still assigned to worker w1, which restarts it.
    assert_eq!(worker.wait_for_event("w1 restarts the task", started).await?, task);
    cluster.allow_completions(2);
    assert_eq!(worker.wait_for_event("w1 commits", committed).await?, task);
    assert_eq!(soon("the result arrives", handle.into_future()).await??.output, "25");
    assert_eq!(cluster.handler_calls.load(Ordering::SeqCst), 2);
    // A standby master also survives session expiry.
    let mut standby = cluster.master("m2").await?;
    standby.expire_session(&cluster.service).await?;
    master.run.abort();
    assert_eq!(standby.wait_for_event("m2 is elected", elected).await?, 3);
    assert_eq!(soon("the result arrives", tasks.submit("square", "6").await?.into_future()).await??.output, "36");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_retries_an_unreadable_task_with_backoff() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let operator = cluster.service.client().await?;
    let tasks = cluster.tasks().await?;
    let mut worker = cluster.worker("w1").await?;
    worker.wait_for_event("w1 registers", registered).await?;
    let handle = tasks.submit("square", "5").await?;
    let task = format!("tasks/{}", handle.name());
    cluster.set_permissions(&task, "cdwa").await?;
    // Each attempt reads both the task and its assignment. The backoff grows from 20 ms, so only a few attempts fit
    // into a second, even on a slow machine.
    let before = worker.proxy.request_count(OpCode::GetData);
    let start = tokio::time::Instant::now();
    operator.create(&format!("{}/assign/w1/{}", cluster.root, handle.name()), "", CreateMode::Persistent).await?;
    let reads = async || Ok(worker.proxy.request_count(OpCode::GetData) - before);
    eventually("w1 retries reading the task", reads, |reads| *reads >= 4).await?;
    tokio::time::sleep(Duration::from_millis(500)).await;
    let max_reads = 2 * (8 + start.elapsed().as_secs());
    assert!(reads().await? as u64 <= max_reads, "{} reads in {:?}", reads().await?, start.elapsed());
    cluster.set_permissions(&task, "cdrwa").await?;
    cluster.allow_completions(1);
    assert_eq!(soon("the result arrives", handle.into_future()).await??.output, "25");
    assert_eq!(cluster.handler_calls.load(Ordering::SeqCst), 1);
    Ok(())
}

/// Regression test: a client without permission to delete its task returned the delete error instead of the result that
/// it had read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn result_is_returned_even_if_the_task_cannot_be_deleted() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let tasks = cluster.tasks().await?;
    let (_master, _worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    cluster.allow_completions(1);
    let handle = tasks.submit("square", "5").await?;
    cluster.set_permissions("tasks", "crwa").await?;
    assert_eq!(soon("the result arrives", handle.clone().into_future()).await??.output, "25");
    // The task still exists, so another handle gets the same result.
    assert_eq!(cluster.children("tasks").await?, [handle.name()]);
    cluster.set_permissions("tasks", "cdrwa").await?;
    let again = tasks.attach(handle.name()).await?;
    assert_eq!(soon("the result arrives again", again.into_future()).await??.output, "25");
    assert!(tasks.list().await?.is_empty());
    Ok(())
}

/// Regression test: the result was lost if the future was dropped, as in a `select!` or timeout, after reading the
/// result and while deleting the task.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_collection_does_not_lose_the_result() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let (_master, _worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    let (client, proxy) = cluster.service.client_with_proxy().await?;
    let handle = TaskClient::new().on(&client).root(&cluster.root).submit("square", "5").await?;
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Multi));
    cluster.allow_completions(1);
    let collecting = tokio::spawn(handle.clone().into_future());
    eventually("the task is deleted", || cluster.children("tasks"), Vec::is_empty).await?;
    collecting.abort();
    assert!(collecting.await.is_err_and(|ended| ended.is_cancelled()), "the reply was not lost");
    proxy.heal();
    assert_eq!(soon("the result arrives", handle.into_future()).await??.output, "25");
    Ok(())
}

/// Regression test: `deleteall /tasks` stopped the active master and all standbys, and `deleteall /workers` stopped
/// every worker that was waiting for its name.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_directories_are_recreated() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    cluster.allow_completions(100);
    let tasks = cluster.tasks().await?;
    let masters = [cluster.master("m1").await?, cluster.master("m2").await?];
    let mut first = cluster.worker("w1").await?;
    first.wait_for_event("w1 registers", registered).await?;
    let mut second = cluster.worker("w1").await?;
    for directory in ["tasks", "assign", "workers"] {
        cluster.delete_all(directory).await?;
        let handle = tasks.submit("square", "5").await?;
        let done = soon(&format!("a task completes after deleting {directory}"), handle.into_future()).await??;
        assert_eq!(done.output, "25");
        assert!(masters.iter().all(|master| !master.run.is_finished()), "a master stopped after deleting {directory}");
    }
    assert!(!first.run.is_finished() && !second.run.is_finished());
    first.run.abort();
    second.wait_for_event("the other w1 registers", registered).await?;
    Ok(())
}

/// Regression test: a single unreadable znode stopped every master.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn master_skips_unreadable_znodes() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    cluster.allow_completions(100);
    let operator = cluster.service.client().await?;
    let tasks = cluster.tasks().await?;
    // Submit the task and make it unreadable before any master starts.
    let secret = tasks.submit("square", "1").await?;
    cluster.set_permissions(&format!("tasks/{}", secret.name()), "cdwa").await?;
    for directory in ["workers", "assign"] {
        let acl = vec![Acl::new(Perms::parse("cda").ok_or("invalid permissions")?, "world", "anyone")];
        // Create a worker whose registration is unreadable but whose assignment znode is readable.
        let options = if directory == "workers" {
            CreateOptions::from(CreateMode::Persistent).acl(acl)
        } else {
            CreateMode::Persistent.into()
        };
        operator.create(&format!("{}/{directory}/w0", cluster.root), "", options).await?;
    }
    let mut master = cluster.master("m1").await?;
    let _worker = cluster.worker("w1").await?;
    let mut seen = [
        master.wait_for_event("a worker joins", joined).await?,
        master.wait_for_event("a worker joins", joined).await?,
    ];
    seen.sort_unstable();
    assert_eq!(seen, ["w0", "w1"]);
    let done = soon("a task is done", tasks.submit("square", "5").await?.into_future()).await??;
    assert_eq!((done.worker.as_str(), &done.output[..]), ("w1", &b"25"[..]));
    assert_eq!(tasks.list().await?, [(secret.name().to_owned(), TaskStatus::Waiting)]);
    cluster.set_permissions(&format!("tasks/{}", secret.name()), "cdrwa").await?;
    // The master reads the skipped task again when the next task arrives.
    soon("another task is done", tasks.submit("square", "5").await?.into_future()).await??;
    assert_eq!(soon("the first task is done", secret.into_future()).await??.output, "1");
    Ok(())
}

/// Regression test: a worker without create permission stopped even though its directories existed, because the server
/// checks the ACL before it checks for an existing znode.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_needs_no_create_permission_for_existing_directories() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    cluster.allow_completions(100);
    let mut master = cluster.master("m1").await?;
    master.wait_for_event("m1 is elected", elected).await?;
    cluster.service.set_permissions(&cluster.root, "rd").await?;
    let mut worker = cluster.worker("w1").await?;
    worker.wait_for_event("w1 is registered", registered).await?;
    let task = cluster.tasks().await?.submit("square", "5").await?;
    assert_eq!(soon("the task is done", task.into_future()).await??.output, "25");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_wait_for_free_slots_and_for_workers_of_their_kind() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let tasks = cluster.tasks().await?;
    let _master = cluster.master("m1").await?;
    let unsupported = tasks.submit("unheard-of", "").await?;
    let _worker = cluster.worker("w1").await?;
    let handles = [tasks.submit("square", "1").await?, tasks.submit("square", "2").await?];
    let list = || tasks.list();
    eventually(
        "one task is assigned",
        async || Ok(list().await?),
        |list| list.iter().filter(|(_, status)| matches!(status, TaskStatus::Assigned { .. })).count() == 1,
    )
    .await?;
    cluster.allow_completions(2);
    for handle in handles {
        soon("the square task completes", handle.into_future()).await??;
    }
    assert_eq!(tasks.list().await?, [(unsupported.name().to_owned(), TaskStatus::Waiting)]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_master_and_worker_leave_no_znode_or_watch() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let before = cluster.service.watches().await?;
    let mut master = cluster.master("m1").await?;
    master.wait_for_event("m1 is elected", elected).await?;
    let standby = cluster.master("m2").await?;
    let mut worker = cluster.worker("w1").await?;
    master.wait_for_event("m1 sees w1", joined).await?;
    worker.wait_for_event("w1 registers", registered).await?;
    for run in [&master.run, &standby.run, &worker.run] {
        run.abort();
    }
    eventually("all watches are removed", || cluster.service.watches(), |watches| *watches == before).await?;
    eventually("the worker znode is removed", || cluster.children("workers"), Vec::is_empty).await?;
    eventually(
        "the master znode is removed",
        || cluster.children(""),
        |names| !names.iter().any(|name| name == "master"),
    )
    .await?;
    Ok(())
}
