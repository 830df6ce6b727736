//! Tests that every master-worker task gets exactly one outcome, regardless of crashes, lost replies and denied
//! requests.

use std::assert_matches;
use std::time::Duration;

use crate::support::task_cluster::{MasterWorkerFixture, completed, failure, start_cluster, start_with_tasks};
use crate::support::{
    ProxyFault, TestResult, capture_logs, client_builder, eventually, lost_messages, soon, wait_for_fault,
    wait_for_log_line, wait_for_requests, world_acl,
};
use futures_util::TryStreamExt;
use menagerie_core::client::{Client, CreateOptions, Version};
use menagerie_core::wire::{Acl, CreateMode, OpCode, Perms};
use menagerie_recipes::Error;
use menagerie_recipes::master_worker::{MasterEvent, TaskContext, TaskStatus, WorkerEvent};

const WAITING: TaskStatus = TaskStatus::Waiting { attempts: 0, last_error: None };

/// Deletes a subtree in one transaction, like the shell's `deleteall`.
pub(crate) async fn delete_all(cluster: &MasterWorkerFixture, relative_path: &str) -> TestResult {
    let operator = cluster.service.client().await?;
    loop {
        let mut paths = vec![cluster.path(relative_path)];
        for next in 0.. {
            let Some(path) = paths.get(next).cloned() else { break };
            let children = operator.get_children(&path).await.unwrap_or_default();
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

/// Asserts that a fenced write of the `old` attempt fails, and that the same write of the `current` one succeeds.
async fn assert_fenced_off(cluster: &MasterWorkerFixture, old: &TaskContext, current: &TaskContext) -> TestResult {
    let write = |attempt: &TaskContext| attempt.fenced().create(&cluster.path("report"), "", CreateMode::Persistent);
    assert_matches!(write(old).commit().await, Err(Error::Lost { .. }));
    assert_eq!(write(current).commit().await?.len(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_24_dead_workers_task_is_reassigned_and_its_late_result_is_rejected() -> TestResult {
    let (cluster, tasks, _master, mut first) = start_cluster().await?;
    let handle = tasks.submit_raw("square", "5").await?;
    let first_attempt = first.started().await?;
    let mut second = cluster.worker("w2").await?;
    // Worker w1 is only partitioned and keeps working, but its session expires.
    first.proxy.partition().await;
    cluster.service.expire(first.session).await?;
    let second_attempt = second.started().await?;
    assert_eq!((second_attempt.task(), second_attempt.attempt()), (handle.name(), 2));
    assert!(second_attempt.token() > first_attempt.token());
    // The master also removes the dead worker's inbox, `assign/w1`.
    assert_eq!(cluster.wait_for_children("assign", 1).await?, ["w2"]);
    cluster.allow_completions(2);
    first.proxy.heal();
    assert_eq!(second.committed().await?, handle.name());
    first.registered().await?;
    let back = first.wait_for("w1 registers again", |event| {
        assert!(!matches!(event, WorkerEvent::Committed { .. }), "{event:?}");
        (event == WorkerEvent::Registered).then_some(())
    });
    back.await?;
    assert_eq!(completed(&handle).await?.worker, "w2");
    assert_eq!(cluster.handler_calls(), 2);
    Ok(())
}

/// A worker must not overwrite a result that another worker has committed. Its session stays alive here.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_worker_with_a_live_session_cannot_overwrite_a_result() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let operator = cluster.service.client().await?;
    let (_master, mut worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    let handle = cluster.tasks().await?.submit_raw("square", "5").await?;
    worker.started().await?;
    // The handler returns and the connection breaks during the commit. While w1 is disconnected, simulate w2 completing
    // the task.
    worker.proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Multi));
    cluster.allow_completions(1);
    wait_for_fault(&worker.proxy).await?;
    let status = cluster.path(&format!("tasks/{}/status", handle.name()));
    let other = operator.multi().delete(&cluster.path(&format!("assign/w1/{}", handle.name())), Version::Any);
    other.create(&status, "done w2 25", CreateMode::Persistent).commit().await?;
    worker.proxy.heal();
    worker.dropped().await?;
    assert_eq!(operator.get_data(&status).await?.0, "done w2 25");
    assert_eq!(completed(&handle).await?.worker, "w2");
    Ok(())
}

/// When a task is reassigned to the same worker, the first attempt's fenced writes must fail. The assignment znode has
/// the same path and version in both attempts, so only the task's version tells them apart.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn earlier_attempt_is_fenced_when_the_task_returns_to_the_same_worker() -> TestResult {
    let (cluster, tasks, _master, mut worker) = start_cluster().await?;
    let submit = tasks.submit_raw("hang", "").timeout(Duration::from_millis(1));
    let handle = submit.backoff(Duration::from_hours(1), Duration::from_hours(1)).await?;
    let first = worker.started().await?;
    eventually("the attempt times out", || cluster.assignments(), Vec::is_empty).await?;
    // Overwrite the task's znode without the backoff and the timeout that were set above, so that a second attempt
    // starts and keeps running.
    let (operator, task) = (cluster.service.client().await?, cluster.task_path(&handle));
    operator.set_data(&task, "failures=1 hang", Version::Any).await?;
    let second = worker.started().await?;
    assert!(first.is_cancelled() && !second.is_cancelled() && second.token() > first.token());
    assert_fenced_off(&cluster, &first, &second).await
}

/// Regression test: after an operator had edited a running task, its worker started it again with the same token.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edited_task_restarts_with_a_higher_token() -> TestResult {
    let (cluster, tasks, _master, mut worker) = start_cluster().await?;
    let handle = tasks.submit_raw("hang", "").await?;
    let first = worker.started().await?;
    let operator = cluster.service.client().await?;
    operator.set_data(&cluster.task_path(&handle), "max_attempts=5 hang", Version::Any).await?;
    first.progress(0.5);
    let second = worker.started().await?;
    assert!(first.is_cancelled() && second.token() > first.token());
    assert_eq!(second.attempt(), 1);
    assert_fenced_off(&cluster, &first, &second).await
}

/// Regression test: if an operator deleted an assignment or an inbox, the task returned to the same worker with the
/// same version, so the fenced writes of both attempts succeeded.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn earlier_attempt_is_fenced_after_its_assignment_is_deleted_by_hand() -> TestResult {
    for deletes_inbox in [false, true] {
        let (cluster, tasks, _master, mut worker) = start_cluster().await?;
        let handle = tasks.submit_raw("hang", "").await?;
        let first = worker.started().await?;
        let deleted = if deletes_inbox { "assign/w1".to_owned() } else { format!("assign/w1/{}", handle.name()) };
        delete_all(&cluster, &deleted).await?;
        let second = worker.started().await?;
        assert_eq!(second.attempt(), 1);
        assert_fenced_off(&cluster, &first, &second).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fenced_multi_that_outlives_its_context_is_fenced_after_a_manual_delete() -> TestResult {
    let (cluster, tasks, master, mut worker) = start_cluster().await?;
    let handle = tasks.submit_raw("hang", "").await?;
    let write = worker.started().await?.fenced().create(&cluster.path("report"), "", CreateMode::Persistent);
    // Without a master, the first attempt ends before the task is assigned again.
    master.shut_down().await?;
    delete_all(&cluster, &format!("assign/w1/{}", handle.name())).await?;
    worker.wait_for("the task is dropped", |event| matches!(event, WorkerEvent::Dropped { .. }).then_some(())).await?;
    let _master = cluster.master("m2").await?;
    worker.started().await?;
    assert_matches!(write.commit().await, Err(Error::Lost { .. }));
    Ok(())
}

/// Regression test: a running task was deleted and its key was reused. The new task had the same path and version, so
/// the result of the old handler became its outcome.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_result_is_rejected_after_the_key_is_reused() -> TestResult {
    let (cluster, tasks, master, mut worker) = start_cluster().await?;
    let old = tasks.submit_raw("square", "5").key("k").await?;
    worker.started().await?;
    // Without a master, the old assignment remains and the worker is not notified.
    master.shut_down().await?;
    delete_all(&cluster, &format!("tasks/{}", old.name())).await?;
    let new = tasks.submit_raw("square", "6").key("k").await?;
    cluster.allow_completions(2);
    let _master = cluster.master("m2").await?;
    assert_eq!(completed(&new).await?.output, "36");
    Ok(())
}

/// Regression test: a task with an idempotency key has an `id` field and a matching child znode. A manual copy without
/// that child counted as finished and was not listed, and a task whose `id` was edited ran forever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn task_whose_id_has_no_child_fails() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let (operator, tasks) = (cluster.service.client().await?, cluster.tasks().await?);
    let data = "id=00000000-0000-4000-8000-000000000001 square 5";
    let edited = tasks.submit_raw("square", "5").key("k").await?;
    operator.set_data(&cluster.task_path(&edited), data, Version::Any).await?;
    operator.create(&cluster.path("tasks/task-copy"), data, CreateMode::Persistent).await?;
    assert_eq!(tasks.list().await?.len(), 2);
    let (_master, _worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    for task in [edited, tasks.attach_raw("task-copy").await?] {
        let (_, message) = failure(&task).await?;
        assert!(message.contains("no-matching-child"), "{message}");
    }
    assert_eq!((tasks.dead_letters().await?.len(), cluster.handler_calls()), (2, 0));
    Ok(())
}

/// Regression test: a cancelled task expired, and a new task with its key went to the same worker. All paths and
/// versions were the same again, so the old handler's fenced writes were accepted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_handler_is_fenced_after_the_key_is_reused() -> TestResult {
    let (cluster, tasks, _master, mut worker) = start_cluster().await?;
    let submit = || tasks.submit_raw("hang", "").key("k").result_ttl(Duration::from_millis(1));
    let old = submit().await?;
    let first = worker.started().await?;
    assert!(old.cancel().await?);
    cluster.wait_for_children("tasks", 0).await?;
    let _new = submit().await?;
    let second = worker.started().await?;
    assert_fenced_off(&cluster, &first, &second).await
}

/// Regression test: a handle that had already returned its task's outcome cancelled a new task with the same key, and
/// reported the status of that task.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handle_with_an_outcome_ignores_a_new_task_with_its_key() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let old = tasks.submit_raw("echo", "old").key("k").await?;
    assert!(old.cancel().await?);
    assert_matches!(old.result().await, Err(Error::TaskCancelled { .. }));
    delete_all(&cluster, &format!("tasks/{}", old.name())).await?;
    let new = tasks.submit_raw("echo", "new").key("k").await?;
    assert!(old.cancel().await?);
    assert_eq!(tasks.list().await?, [(new.name().to_owned(), WAITING)]);
    assert_eq!(old.status().try_next().await?, Some(TaskStatus::Cancelled));
    Ok(())
}

/// Regression test: a dead worker's task was deleted and its key was reused while no master ran. The next master
/// counted the death against the new task, which failed without ever running.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_death_does_not_count_against_a_new_task_with_the_same_key() -> TestResult {
    let (cluster, tasks, master, mut worker) = start_cluster().await?;
    let old = tasks.submit_raw("square", "5").key("k").await?;
    worker.started().await?;
    master.shut_down().await?;
    worker.crash(&cluster.service).await?;
    cluster.wait_for_children("workers", 0).await?;
    delete_all(&cluster, &format!("tasks/{}", old.name())).await?;
    let new = tasks.submit_raw("square", "6").key("k").max_attempts(1).await?;
    cluster.allow_completions(2);
    let (_master, _worker) = (cluster.master("m2").await?, cluster.worker("w2").await?);
    let done = completed(&new).await?;
    assert_eq!(done.output, "36");
    assert_eq!(done.attempts, 1);
    Ok(())
}

/// A master that assigns a task and dequeues it in two steps can crash in between, and its successor then assigns the
/// task again. The assignment must be atomic, even if its reply is lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_24_master_crash_during_assignment_assigns_the_task_once() -> TestResult {
    for fault in lost_messages(OpCode::Multi) {
        let (cluster, tasks) = start_with_tasks().await?;
        let mut first = cluster.master("m1").await?;
        first.elected().await?;
        let _workers = [cluster.worker("w1").await?, cluster.worker("w2").await?];
        first.joined(2).await?;
        let mut successor = cluster.master("m2").await?;
        first.proxy.inject_partition(fault);
        let handle = tasks.submit_raw("square", "6").await?;
        let assignments_made = usize::from(matches!(fault, ProxyFault::BeforeReply(_)));
        let state = async || Ok((first.proxy.is_armed(), cluster.assignments().await?.len()));
        eventually("m1 is disconnected while assigning", state, |found| *found == (false, assignments_made)).await?;
        first.crash(&cluster.service).await?;
        assert_eq!(successor.elected().await?, 2);
        // Tasks are assigned in order, so m2 has dealt with the first task once a later one is done.
        completed(&tasks.submit_raw("echo", "").await?).await?;
        assert_eq!(cluster.assignments().await?, [handle.name()], "{fault:?}");
        cluster.allow_completions(3);
        assert_eq!(completed(&handle).await?.output, "36");
        assert_eq!(cluster.handler_calls(), 1, "{fault:?}");
        assert_eq!(cluster.assignments().await?, Vec::<String>::new());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_24_master_and_worker_die_together_and_nothing_is_lost() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let mut first_master = cluster.master("m1").await?;
    assert_eq!(first_master.elected().await?, 1);
    let (mut second_master, mut first) = (cluster.master("m2").await?, cluster.worker("w1").await?);
    let mut handles = Vec::new();
    for number in 0..4 {
        handles.push(tasks.submit_raw("square", number.to_string()).await?);
    }
    first.started().await?;
    first_master.crash(&cluster.service).await?;
    first.crash(&cluster.service).await?;
    let _second = cluster.worker("w2").await?;
    assert_eq!(second_master.elected().await?, 2);
    cluster.allow_completions(10);
    for (number, handle) in handles.iter().enumerate() {
        let done = completed(handle).await?;
        assert_eq!((done.worker.as_str(), done.output), ("w2", (number * number).to_string().into()));
        assert_eq!(done.attempts, if number == 0 { 2 } else { 1 });
    }
    assert_eq!(tasks.list().await?, []);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deposed_master_cannot_assign_tasks() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let operator = cluster.service.client().await?;
    let mut master = cluster.master("m1").await?;
    assert_eq!(master.elected().await?, 1);
    // Simulate another master that was elected and left without m1 noticing. The master znode has the same name and
    // version, so only the version of `/assign` shows the change.
    operator.set_data(&cluster.path("assign"), "another\n", Version::Any).await?;
    let _worker = cluster.worker("w1").await?;
    let handle = cluster.tasks().await?.submit_raw("square", "2").await?;
    master.deposed().await?;
    assert_eq!(master.elected().await?, 3);
    cluster.allow_completions(1);
    assert_eq!(completed(&handle).await?.output, "4");
    assert_eq!(cluster.handler_calls(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_replies_do_not_duplicate_tasks_or_results() -> TestResult {
    let (cluster, _, mut master, mut worker) = start_cluster().await?;
    master.joined(1).await?;
    let (client, proxy) = cluster.service.client_with_proxy().await?;
    let tasks = cluster.tasks_on(&client);
    for (round, fault) in lost_messages(OpCode::Multi).into_iter().enumerate() {
        // Lose one message in each phase: submit, assign, commit and collect.
        proxy.inject(fault);
        master.proxy.inject(fault);
        let handle = soon("the task is submitted", tasks.submit_raw("square", "7").into_future()).await??;
        assert!(!proxy.is_armed(), "the submit fault did not fire");
        assert_eq!(worker.started().await?.task(), handle.name());
        assert!(!master.proxy.is_armed(), "the assign fault did not fire");
        assert_eq!(tasks.list().await?.len(), 1);
        cluster.wait_for_children("receipts", 0).await?;
        worker.proxy.inject(fault);
        proxy.inject(fault);
        cluster.allow_completions(1);
        assert_eq!(completed(&handle).await?.output, "49");
        assert!(!proxy.is_armed() && !worker.proxy.is_armed(), "the collect or commit fault did not fire");
        // After a lost reply, the worker finds that its assignment is gone.
        assert_eq!(if round == 0 { worker.dropped().await? } else { worker.committed().await? }, handle.name());
        assert_eq!(tasks.list().await?, []);
        assert_eq!(cluster.handler_calls(), round + 1);
    }
    Ok(())
}

/// Regression test: the master lost the reply to a reassignment. Its view of the new worker's assignments was then
/// stale, so it treated the task as unassigned and also gave it to a third worker.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_reassignment_reply_assigns_the_task_once() -> TestResult {
    let (cluster, tasks, mut master, mut first) = start_cluster().await?;
    let handle = tasks.submit_raw("square", "6").await?;
    first.started().await?;
    let _others = [cluster.worker("w2").await?, cluster.worker("w3").await?];
    master.joined(3).await?;
    cluster.wait_for_children("assign", 3).await?;
    // One multi takes the task back, and the next one assigns it. The master must complete a `sync` before it lists
    // again, and retry the `sync` if it fails.
    let [multi, sync] = [OpCode::Multi, OpCode::Sync].map(ProxyFault::BeforeReply);
    master.proxy.inject_all([multi, sync, multi, sync]);
    first.crash(&cluster.service).await?;
    wait_for_fault(&master.proxy).await?;
    // Tasks are assigned in order, so the master has dealt with the first task once a later one is done.
    completed(&tasks.submit_raw("echo", "").await?).await?;
    assert_eq!(cluster.assignments().await?, [handle.name()]);
    cluster.allow_completions(3);
    let done = completed(&handle).await?;
    assert_eq!((&done.output[..], done.attempts, cluster.handler_calls()), (&b"36"[..], 2, 2));
    Ok(())
}

/// Regression test: a worker without permission to write the status gave up the assignment. It then got the task back
/// and reran it in a loop.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_retries_a_denied_result_without_rerunning_the_task() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let _master = cluster.master("m1").await?;
    let mut worker = cluster.worker_with(|worker| worker.concurrency(2)).await?;
    let handle = tasks.submit_raw("square", "5").await?;
    let task = format!("tasks/{}", worker.started().await?.task());
    cluster.set_permissions(&task, "ra").await?;
    cluster.allow_completions(100);
    wait_for_requests(&worker.proxy, OpCode::Multi, 4).await?;
    // The denied result does not hold up the results of other tasks.
    completed(&tasks.submit_raw("echo", "").await?).await?;
    cluster.set_permissions(&task, "cdrwa").await?;
    assert_eq!(completed(&handle).await?.output, "25");
    assert_eq!(cluster.handler_calls(), 1);
    Ok(())
}

/// Regression test: a failure message too large for a znode was retried forever, so the worker's slot was never freed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_failure_message_is_truncated() -> TestResult {
    let (_cluster, tasks, _master, _worker) = start_cluster().await?;
    let (_, message) = failure(&tasks.submit_raw("long", "-2000000").await?).await?;
    assert!(message.starts_with("xxx") && message.ends_with('…'), "{message}");
    Ok(())
}

/// Regression test: one worker's inbox (`assign/<worker>`) that the master could not write blocked the whole cluster.
/// The master kept choosing that worker and stopped checking whether the other workers had finished.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unwritable_assignment_znode_does_not_block_other_workers() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let _master = cluster.master("m1").await?;
    let (_closed, open) = (cluster.worker("w1").await?, cluster.worker("w2").await?);
    cluster.wait_for_children("assign", 2).await?;
    cluster.set_permissions("assign/w1", "rda").await?;
    let mut handles = Vec::new();
    for _ in 0..5 {
        handles.push(tasks.submit_raw("echo", "").await?);
    }
    for handle in &handles {
        assert_eq!(completed(handle).await?.worker, "w2");
    }
    // An ACL change triggers no watch, so the master has to retry on a timer.
    open.crash(&cluster.service).await?;
    let handle = tasks.submit_raw("echo", "").await?;
    cluster.set_permissions("assign/w1", "cdrwa").await?;
    assert_eq!(completed(&handle).await?.worker, "w1");
    Ok(())
}

/// Regression test: the master assigned nothing until it had tried all the deletions that an ACL refused. It started
/// over every second, so enough undeletable results stopped the cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_expiries_do_not_hold_back_assignments() -> TestResult {
    const UNDELETABLE: usize = 4;
    let (cluster, tasks) = start_with_tasks().await?;
    let mut worker = cluster.worker("w1").await?;
    cluster.wait_for_children("assign", 1).await?;
    for number in 0..=UNDELETABLE {
        let expired = tasks.submit_raw("echo", "").result_ttl(Duration::ZERO).await?;
        assert!(expired.cancel().await?);
        if number < UNDELETABLE {
            cluster.set_permissions(&format!("tasks/{}", expired.name()), "crwa").await?;
        }
    }
    let waiting = tasks.submit_raw("hang", "").await?;
    let _master = cluster.master("m1").await?;
    let attempt = worker.started().await?;
    assert_eq!(attempt.task(), waiting.name());
    // The master deletes the last expired task after it has tried the others, so that zxid marks the end of its tries.
    cluster.wait_for_children("tasks", UNDELETABLE + 1).await?;
    let observer = cluster.service.client().await?;
    observer.sync(&cluster.path("tasks")).await?;
    let (_, directory) = observer.get_data(&cluster.path("tasks")).await?;
    assert!(attempt.token().number() < directory.pzxid.0, "the assignment waited for all refused deletions");
    Ok(())
}

/// Regression test: masters and workers stopped when their sessions expired, so a long partition emptied the cluster
/// permanently.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn masters_and_workers_survive_session_expiry() -> TestResult {
    let (cluster, tasks, mut master, mut worker) = start_cluster().await?;
    assert_eq!(master.elected().await?, 1);
    let handle = tasks.submit_raw("square", "5").await?;
    let first = worker.started().await?;
    master.expire_session(&cluster.service).await?;
    worker.expire_session(&cluster.service).await?;
    master.deposed().await?;
    assert_eq!(master.elected().await?, 2);
    worker.wait_for("w1 is unregistered", |event| (event == WorkerEvent::Unregistered).then_some(())).await?;
    assert_eq!(worker.started().await?.task(), handle.name());
    assert!(first.is_cancelled());
    cluster.allow_completions(2);
    assert_eq!(completed(&handle).await?.output, "25");
    assert_eq!(cluster.handler_calls(), 2);
    // A standby master also survives session expiry.
    let mut standby = cluster.master("m2").await?;
    standby.expire_session(&cluster.service).await?;
    master.shut_down().await?;
    assert_eq!(standby.elected().await?, 3);
    assert_eq!(completed(&tasks.submit_raw("echo", "6").await?).await?.output, "6");
    Ok(())
}

/// Regression test. If a worker restarted under the same name before a master noticed, it inherited the old assignment
/// and reran the task with the same token. An external resource could then not fence off the old process.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_worker_reruns_task_with_higher_token() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let handle = cluster.tasks().await?.submit_raw("hang", "").await?;
    let mut last = None;
    for attempt in 1..=3 {
        // No master sees the worker leave or return.
        let mut worker = cluster.worker("w").await?;
        worker.registered().await?;
        let master = cluster.master("m").await?;
        let context = worker.started().await?;
        assert!(context.attempt() == attempt && Some(context.token()) > last, "{context:?}");
        last = Some(context.token());
        master.crash(&cluster.service).await?;
        worker.crash(&cluster.service).await?;
    }
    let _master = cluster.master("m").await?;
    assert_eq!(failure(&handle).await?, (3, "the worker died or lost its session".to_owned()));
    cluster.wait_for_children("assign", 0).await.map(drop)
}

/// Regression test: a delayed assignment passes its version check if the worker has restarted under the same name. If
/// the worker no longer handled the kind, the task lost an attempt without running.
#[tokio::test]
async fn task_of_an_unhandled_kind_is_handed_back() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let (operator, _worker) = (cluster.service.client().await?, cluster.worker("w1").await?);
    cluster.wait_for_children("assign", 1).await?;
    let task = cluster.tasks_on(&operator).submit_raw("retired", "").max_attempts(1).await?;
    // Remove the list of task kinds from the worker's znode. A master would then keep assigning the task to this
    // worker, so the worker must restore the list.
    let registration = cluster.path("workers/w1");
    operator.set_data(&registration, "slots=1", Version::Any).await?;
    operator.create(&cluster.path(&format!("assign/w1/{}", task.name())), "", CreateMode::Persistent).await?;
    let inbox = async || Ok(operator.get_children(&cluster.path("assign/w1")).await?);
    eventually("the assignment ends", inbox, Vec::is_empty).await?;
    assert_eq!(task.status().try_next().await?, Some(WAITING));
    assert!(operator.get_data(&registration).await?.0.starts_with(b"slots=1 kinds="));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_retries_an_unreadable_task_with_backoff() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let operator = cluster.service.client().await?;
    let worker = cluster.worker("w1").await?;
    cluster.wait_for_children("assign", 1).await?;
    let handle = cluster.tasks().await?.submit_raw("square", "5").await?;
    let task = format!("tasks/{}", handle.name());
    cluster.set_permissions(&task, "cdwa").await?;
    // The backoff grows from 20 ms, so only a few attempts fit into a second, even on a slow machine.
    let start = tokio::time::Instant::now();
    operator.create(&cluster.path(&format!("assign/w1/{}", handle.name())), "", CreateMode::Persistent).await?;
    wait_for_requests(&worker.proxy, OpCode::MultiRead, 5).await?;
    let reads = worker.proxy.request_count(OpCode::MultiRead);
    assert!(start.elapsed() >= Duration::from_millis(100) && reads as u64 <= 9 + start.elapsed().as_secs(), "{reads}");
    cluster.set_permissions(&task, "cdrwa").await?;
    cluster.allow_completions(1);
    assert_eq!(completed(&handle).await?.output, "25");
    assert_eq!(cluster.handler_calls(), 1);
    Ok(())
}

/// Regression test: a client without permission to delete its task returned the delete error instead of the result that
/// it had read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn result_is_returned_even_if_the_task_cannot_be_deleted() -> TestResult {
    let (cluster, tasks, _master, _worker) = start_cluster().await?;
    let handle = tasks.submit_raw("echo", "5").await?;
    cluster.set_permissions("tasks", "crwa").await?;
    assert_eq!(completed(&handle).await?.output, "5");
    // The task still exists, so another handle gets the same result.
    assert_eq!(cluster.children("tasks").await?, [handle.name()]);
    cluster.set_permissions("tasks", "cdrwa").await?;
    assert_eq!(completed(&tasks.attach_raw(handle.name()).await?).await?.output, "5");
    assert_eq!(tasks.list().await?, []);
    Ok(())
}

/// Regression test: a worker never retried a denied update of its registration, so the master kept the old slot count.
#[tokio::test]
async fn denied_registration_update_is_retried() -> TestResult {
    let (lines, _guard) = capture_logs();
    let (cluster, tasks) = start_with_tasks().await?;
    let _master = cluster.master("m1").await?;
    let grace_period = Duration::from_hours(1);
    let mut worker = cluster.worker_with(|worker| worker.name("w1").concurrency(2).grace_period(grace_period)).await?;
    let (_hang, square) = (tasks.submit_raw("hang", "").await?, tasks.submit_raw("square", "5").await?);
    worker.started().await?;
    worker.started().await?;
    cluster.set_permissions("workers/w1", "cdra").await?;
    worker.request_shutdown();
    wait_for_log_line(&lines, &["cannot update the worker's registration"]).await?;
    // The denied update must not block task outcomes.
    cluster.allow_completions(1);
    assert_eq!(completed(&square).await?.output, "25");
    cluster.set_permissions("workers/w1", "cdrwa").await?;
    let (operator, path) = (cluster.service.client().await?, cluster.path("workers/w1"));
    let read = async || Ok(operator.get_data(&path).await?.0);
    eventually("the worker advertises no slots", read, |record| record.starts_with(b"slots=0 ")).await?;
    Ok(())
}

/// Regression test: a finished task remained without a warning if the request to delete it was too large.
#[tokio::test]
async fn oversized_delete_of_a_finished_task_is_logged() -> TestResult {
    let (lines, _guard) = capture_logs();
    let mut cluster = MasterWorkerFixture::start().await?;
    cluster.root.push_str(&"x".repeat(500));
    let name = cluster.tasks().await?.submit_raw("echo", "5").await?.name().to_owned();
    let (_master, _worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    // A read request contains one path and fits within this limit. The delete request contains two paths and does not.
    let client = client_with_request_limit(&cluster, 2 * cluster.root.len()).await?;
    let handle = cluster.tasks_on(&client).attach_raw(name).await?;
    assert_eq!(completed(&handle).await?.output, "5");
    assert_eq!(cluster.children("tasks").await?, [handle.name()]);
    let logged = lines.take();
    assert!(logged.iter().any(|line| line.contains("too large") && line.contains(handle.name())), "{logged:?}");
    Ok(())
}

/// Regression test: the master's periodic removal of expired znodes stopped, without a warning, at a znode whose delete
/// request was too large.
#[tokio::test]
async fn oversized_delete_of_an_expired_znode_is_logged() -> TestResult {
    let (lines, _guard) = capture_logs();
    let cluster = MasterWorkerFixture::start().await?;
    let path = cluster.path(&format!("dead/{}", "x".repeat(4000)));
    // The read of this znode fits. The delete does not, because its multi has three more operations.
    let client = client_with_request_limit(&cluster, path.len() + 64).await?;
    let mut master = cluster.master_with(|master| master.on(&client).dead_letter_ttl(Duration::from_millis(1))).await?;
    master.elected().await?;
    cluster.service.create_znode(&path).await?;
    wait_for_log_line(&lines, &["deletes an expired znode is probably too large"]).await
}

/// Regression test: one dead letter that the master was not allowed to delete kept the others from expiring.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undeletable_dead_letter_does_not_keep_the_others() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let _worker = cluster.worker("w1").await?;
    let master = cluster.master("m1").await?;
    for key in ["a", "b", "c"] {
        failure(&tasks.submit_raw("long", "-1").key(key).await?).await?;
    }
    master.shut_down().await?;
    cluster.set_permissions("dead/task-long@b", "crwa").await?;
    let _master = cluster.master_with(|master| master.dead_letter_ttl(Duration::ZERO)).await?;
    assert_eq!(cluster.wait_for_children("dead", 1).await?, ["task-long@b"]);
    Ok(())
}

/// Connects a client that runs on the test's thread, so that the test can capture its log events.
async fn client_with_request_limit(cluster: &MasterWorkerFixture, bytes: usize) -> TestResult<Client> {
    Ok(client_builder(cluster.service.hosts()).dedicated_thread(false).max_request_bytes(bytes).connect().await?)
}

/// Regression test: the result was lost if the future was dropped, as in a `select!` or timeout, after reading the
/// result and while deleting the task.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_collection_does_not_lose_the_result() -> TestResult {
    let (cluster, tasks, _master, _worker) = start_cluster().await?;
    let name = tasks.submit_raw("echo", "5").await?.name().to_owned();
    let (client, proxy) = cluster.service.client_with_proxy().await?;
    let handle = cluster.tasks_on(&client).attach_raw(name).await?;
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Multi));
    tokio::select! {
        result = handle.result() => return Err(format!("the reply was not lost: {result:?}").into()),
        deleted = cluster.wait_for_children("tasks", 0) => deleted?,
    };
    assert_eq!(completed(&handle).await?.output, "5");
    Ok(())
}

/// Regression test: `deleteall /tasks` stopped the active master and all standbys, and `deleteall /workers` stopped
/// every worker that was waiting for its name.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_directories_are_recreated() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let masters = [cluster.master("m1").await?, cluster.master("m2").await?];
    let mut first = cluster.worker("w1").await?;
    first.registered().await?;
    let second = cluster.worker("w1").await?;
    for directory in ["tasks", "assign", "workers", "dead", "receipts"] {
        delete_all(&cluster, directory).await?;
        assert_eq!(failure(&tasks.submit_raw("long", "-1").await?).await?.1, "x", "after deleting {directory}");
        assert!(masters.iter().all(|master| !master.run.is_finished()), "a master stopped after deleting {directory}");
    }
    assert!(!first.run.is_finished() && !second.run.is_finished());
    first.shut_down().await?;
    completed(&tasks.submit_raw("echo", "").await?).await.map(drop)
}

/// Regression test: task names restart after `deleteall /tasks`, so a new failure deleted the dead letter of an
/// unrelated task with the same name.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letter_is_kept_when_task_names_restart() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let _worker = cluster.worker("w1").await?;
    for input in ["-1", "-2"] {
        let master = cluster.master("m1").await?;
        failure(&tasks.submit_raw("long", input).await?).await?;
        master.shut_down().await?;
        delete_all(&cluster, "tasks").await?;
    }
    let letters = tasks.dead_letters().await?;
    let mut found: Vec<_> = letters.iter().map(|it| (it.error.as_str(), it.task == "task-0000000000")).collect();
    found.sort_unstable();
    assert_eq!(found, [("x", false), ("xx", true)]);
    Ok(())
}

/// Regression test: a worker renames an old dead letter if a new one needs the same name. The renamed znode got the
/// worker's default ACL instead of keeping its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renamed_dead_letter_keeps_its_acl() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let (operator, tasks) = (cluster.service.client().await?, cluster.tasks().await?);
    let task = tasks.submit_raw("long", "-1").await?;
    let (path, acl) = (cluster.path(&format!("dead/{}", task.name())), vec![Acl::world(Perms::READ)]);
    let old = operator.create(&path, "", CreateOptions::from(CreateMode::Persistent).acl(acl.clone())).await?;
    let (_master, _worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    failure(&task).await?;
    assert_eq!(operator.get_acl(&format!("{path}-{:x}", old.stat.czxid.0)).await?.0, acl);
    Ok(())
}

/// Regression test: a single unreadable znode stopped every master.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn master_skips_unreadable_znodes() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let (operator, tasks) = (cluster.service.client().await?, cluster.tasks().await?);
    // Submit the task and make it unreadable before any master starts.
    let secret = tasks.submit_raw("echo", "1").await?;
    cluster.set_permissions(&format!("tasks/{}", secret.name()), "cdwa").await?;
    // Create a worker whose registration is unreadable but whose inbox is readable.
    let acl = world_acl("cda")?;
    operator.create(&cluster.path("workers/w0"), "", CreateOptions::from(CreateMode::Persistent).acl(acl)).await?;
    operator.create(&cluster.path("assign/w0"), "", CreateMode::Persistent).await?;
    let (mut master, _worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    assert_eq!(master.joined(2).await?, ["w0", "w1"]);
    assert_eq!(completed(&tasks.submit_raw("echo", "5").await?).await?.worker, "w1");
    assert_eq!(tasks.list().await?, [(secret.name().to_owned(), WAITING)]);
    cluster.set_permissions(&format!("tasks/{}", secret.name()), "cdrwa").await?;
    assert_eq!(completed(&secret).await?.output, "1");
    Ok(())
}

/// Regression test: the master read an unreadable worker znode only once. An ACL change triggers no watch, so that
/// worker received no tasks even after the ACL was corrected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_receives_tasks_once_its_znode_is_readable() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let task = cluster.tasks().await?.submit_raw("echo", "").await?;
    let operator = cluster.service.client().await?;
    for path in ["workers/w0", "assign/w0"] {
        operator.create(&cluster.path(path), "", CreateMode::Persistent).await?;
    }
    cluster.set_permissions("workers/w0", "cdwa").await?;
    let mut master = cluster.master("m1").await?;
    assert_eq!(master.joined(1).await?, ["w0"]);
    cluster.set_permissions("workers/w0", "cdrwa").await?;
    assert_eq!(cluster.wait_for_children("assign/w0", 1).await?, [task.name()]);
    master.request_shutdown();
    assert_eq!(master.wait_for("the next event", Some).await?, MasterEvent::Deposed, "the worker never left");
    Ok(())
}

/// Regression test: one worker with an unreadable inbox stopped every master that was elected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn master_skips_a_worker_until_its_inbox_is_readable() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let (operator, tasks) = (cluster.service.client().await?, cluster.tasks().await?);
    let waiting = tasks.submit_raw("other", "").await?;
    for path in ["workers/w0", "assign/w0"] {
        operator.create(&cluster.path(path), "", CreateMode::Persistent).await?;
    }
    cluster.set_permissions("assign/w0", "cdwa").await?;
    let (_master, _worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    assert_eq!(completed(&tasks.submit_raw("echo", "5").await?).await?.worker, "w1");
    assert_eq!(operator.get_acl(&cluster.path("assign/w0")).await?.1.num_children, 0);
    cluster.set_permissions("assign/w0", "cdrwa").await?;
    assert_eq!(cluster.wait_for_children("assign/w0", 1).await?, [waiting.name()]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_assignment_does_not_delay_a_dead_workers_other_tasks() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let (operator, tasks) = (cluster.service.client().await?, cluster.tasks().await?);
    let (hidden, visible) = (tasks.submit_raw("echo", "1").await?, tasks.submit_raw("echo", "2").await?);
    let assignments = [&hidden, &visible].map(|task| format!("assign/w0/{}", task.name()));
    for path in ["assign/w0", &assignments[0], &assignments[1]] {
        operator.create(&cluster.path(path), "", CreateMode::Persistent).await?;
    }
    cluster.set_permissions(&assignments[0], "cdwa").await?;
    let (_master, _worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    assert_eq!(completed(&visible).await?.worker, "w1");
    assert_eq!(operator.get_children(&cluster.path("assign/w0")).await?, [hidden.name()]);
    cluster.set_permissions(&assignments[0], "cdrwa").await?;
    assert_eq!(completed(&hidden).await?.worker, "w1");
    Ok(())
}

/// Regression test: a worker without create permission stopped even though its directories existed, because the server
/// checks the ACL before it checks for an existing znode.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_needs_no_create_permission_for_existing_directories() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let mut master = cluster.master("m1").await?;
    master.elected().await?;
    cluster.set_permissions("", "rd").await?;
    cluster.set_permissions("dead", "cdwa").await?;
    let _worker = cluster.worker("w1").await?;
    completed(&cluster.tasks().await?.submit_raw("echo", "").await?).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_wait_for_free_slots_and_for_workers_of_their_kind() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let unsupported = tasks.submit_raw("unheard-of", "").await?;
    let handles = [tasks.submit_raw("square", "1").await?, tasks.submit_raw("square", "2").await?];
    let (_master, mut worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    worker.started().await?;
    let statuses: Vec<_> = tasks.list().await?.into_iter().map(|(_, status)| status).collect();
    assert_eq!(statuses, [WAITING, TaskStatus::Assigned { worker: "w1".into(), attempt: 1, progress: None }, WAITING]);
    cluster.allow_completions(2);
    for handle in &handles {
        completed(handle).await?;
    }
    assert_eq!(tasks.list().await?, [(unsupported.name().to_owned(), WAITING)]);
    Ok(())
}

/// Plays the client and a worker by writing znodes directly, as the tutorial does in the shell, against a real
/// `Master`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_typed_in_the_shell_work_with_the_real_components() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let mut master = cluster.master("m1").await?;
    master.elected().await?;
    let shell = cluster.service.client().await?.chroot(&cluster.root)?;
    shell.create("/workers/typist", "idle", CreateMode::Ephemeral).await?;
    shell.create("/assign/typist", "", CreateMode::Persistent).await?;
    shell.create("/tasks/task-", "resize cat.png", CreateMode::PersistentSequential).await?;
    shell.create("/tasks/task-", "resize dog.png", CreateMode::PersistentSequential).await?;
    assert_eq!(cluster.wait_for_children("assign/typist", 1).await?, ["task-0000000000"]);
    shell.create("/tasks/task-0000000000/status", "done typist 64x64", CreateMode::Persistent).await?;
    let is_next = |tasks: &Vec<String>| *tasks == ["task-0000000001"];
    eventually("the master frees the slot", || cluster.assignments(), is_next).await?;
    shell.create("/tasks/task-0000000001/status", "done typist 32x32", CreateMode::Persistent).await?;
    let tasks = cluster.tasks().await?;
    assert_eq!(completed(&tasks.attach_raw("task-0000000001").await?).await?.output, "32x32");

    // A task whose status is already deleted is not assigned again, even by a new master.
    shell.delete("/tasks/task-0000000000/status", Version::Any).await?;
    master.shut_down().await?;
    let _master = cluster.master("m2").await?;
    shell.create("/tasks/task-", "resize eel.png", CreateMode::PersistentSequential).await?;
    eventually("the new task is assigned", || cluster.assignments(), |tasks| *tasks == ["task-0000000002"]).await?;

    let _worker = cluster.worker("w1").await?;
    shell.create("/tasks/task-", "priority=high echo 1", CreateMode::PersistentSequential).await?;
    let (_, message) = failure(&tasks.attach_raw("task-0000000003").await?).await?;
    assert!(message.contains("priority=high"), "{message}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_master_and_worker_leave_no_znode_or_watch() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let mut master = cluster.master("m1").await?;
    master.elected().await?;
    let (standby, worker) = (cluster.master("m2").await?, cluster.worker("w1").await?);
    let tasks = cluster.tasks().await?;
    completed(&tasks.submit_raw("echo", "").await?).await?;
    assert!(cluster.children("tasks").await?.is_empty() && cluster.children("receipts").await?.is_empty());
    for run in [&master.run, &standby.run, &worker.run] {
        run.abort();
    }
    cluster.service.assert_no_watches().await?;
    cluster.wait_for_children("workers", 0).await?;
    assert_eq!(cluster.wait_for_children("", 5).await?, ["assign", "dead", "receipts", "tasks", "workers"]);
    Ok(())
}

/// Regression test: each sweep downloaded every dead letter, only to get its creation time.
#[tokio::test]
async fn sweep_does_not_read_the_data_of_dead_letters() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let mut master = cluster.master_with(|master| master.dead_letter_ttl(Duration::ZERO)).await?;
    master.elected().await?;
    let client = cluster.service.client().await?;
    client.create(&cluster.path("dead/large"), "x".repeat(900_000), CreateMode::Persistent).await?;
    cluster.wait_for_children("dead", 0).await?;
    assert!(master.proxy.reply_bytes() < 900_000);
    Ok(())
}

/// Regression test: the master deleted every old child of `/receipts`, including an application's own znodes.
#[tokio::test]
async fn sweep_keeps_znodes_that_are_not_receipts() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let mut master = cluster.master_with(|master| master.result_ttl(Duration::ZERO)).await?;
    master.elected().await?;
    let client = cluster.service.client().await?;
    // Create the application's znode first. Once the master has deleted `receipt` as expired, it has seen both.
    let receipt = cluster.path("receipts/01234567-89ab-cdef-0123-456789abcdef");
    client.create(&cluster.path("receipts/order-17"), "paid", CreateMode::Persistent).await?;
    client.create(&receipt, "", CreateMode::Persistent).await?;
    eventually("the receipt expires", async || Ok(client.exists(&receipt).await?), Option::is_none).await?;
    assert_eq!(cluster.children("receipts").await?, ["order-17"]);
    Ok(())
}
