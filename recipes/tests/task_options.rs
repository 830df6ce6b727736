//! Tests for the life of a master-worker task: retries, timeouts, cancellation, dead letters, draining and expiry.
#![allow(clippy::disallowed_methods, reason = "a test starts tasks and threads as an application does")]

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crate::support::task_cluster::{
    MasterWorkerFixture, completed, dead_letter_errors, failure, number, start_cluster, start_with_tasks,
};
use crate::support::{
    LONG_SESSION_TIMEOUT, PausedClockGuard, ProxyFault, TestResult, TestService, block_past_session_timeout,
    client_builder, eventually, skip_time, soon, spawn, wait_for_fault,
};
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt};
use menagerie_core::client::{SessionState, Version};
use menagerie_core::embedded::Server;
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::OpCode;
use menagerie_recipes::master_worker::{Master, TaskContext, TaskKind, TaskStatus, Worker, WorkerEvent};
use menagerie_recipes::{Error, HandlerError};
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, mpsc};

const SHORT: Duration = Duration::from_millis(1);

/// A task whose first field selects how it fails, and whose second field is the first attempt that succeeds.
#[derive(Serialize, Deserialize)]
struct FlakyTask(String, u32);

impl TaskKind for FlakyTask {
    const NAME: &str = "flaky";
    type Output = u32;
}

fn handle_flaky(worker: Worker) -> Worker {
    worker.handle(async |FlakyTask(how, until), ctx| {
        if ctx.attempt() < until {
            match how.as_str() {
                "box" => Err(Box::<dyn std::error::Error>::from("boxed"))?,
                "anyhow" => Err(anyhow::anyhow!("cause").context("context"))?,
                "permanent" => Err(HandlerError::permanent("hopeless"))?,
                "hang" => std::future::pending().await,
                _ => panic!("attempt {}", ctx.attempt()),
            }
        }
        Ok(ctx.attempt())
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_panics_and_timeouts_are_retried_until_the_attempts_are_used() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let (_master, _worker) = (cluster.master("m1").await?, cluster.worker_with(handle_flaky).await?);
    let submit = |how: &str, until| tasks.submit(FlakyTask(how.into(), until)).backoff(SHORT, SHORT).timeout(SHORT);
    let cases = [
        ("box", "boxed"),
        ("anyhow", "context: cause"),
        ("panic", "the handler panicked: attempt 2"),
        ("hang", "the handler timed out after 1ms"),
    ];
    for (how, message) in cases {
        let done = completed(&submit(how, 3).await?).await?;
        assert_eq!((done.output, done.attempts), (3, 3));
        assert_eq!(failure(&submit(how, 3).max_attempts(2).await?).await?, (2, message.to_owned()));
    }
    assert_eq!(failure(&submit("permanent", 3).await?).await?, (1, "hopeless".to_owned()));
    let (attempts, message) = failure(&tasks.submit_raw("flaky", "not JSON").await?).await?;
    assert!(attempts == 1 && message.starts_with("cannot decode the input"), "{message}");
    assert_eq!((tasks.list().await?.len(), tasks.dead_letters().await?.len()), (0, 6));
    assert_matches!(submit("box", 1).max_attempts(0).await, Err(Error::Invalid(_)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letter_outlives_the_outcome_and_is_requeued_once() -> TestResult {
    let (cluster, _, _master, worker) = start_cluster().await?;
    let (client, proxy) = cluster.service.client_with_proxy().await?;
    let tasks = cluster.tasks_on(&client);
    let (failed, other) = (tasks.submit_raw("long", "-3").await?, tasks.submit_raw("long", "-1").await?);
    tokio::try_join!(failure(&failed), failure(&other))?;
    let letter = tasks.dead_letters().await?.remove(0);
    assert_eq!([&*letter.task, &letter.kind, &letter.worker, &letter.error], [failed.name(), "long", "w1", "xxx"]);
    assert_eq!((letter.attempts, &letter.payload[..]), (1, &b"-3"[..]));
    // Replace the worker with one whose `long` handler succeeds.
    worker.shut_down().await?;
    let _worker = cluster.spawn(Worker::new().handle_raw("long", async |input, _| Ok(input))).await?;
    proxy.inject(ProxyFault::BeforeReply(OpCode::Multi));
    let done = completed(&tasks.requeue_raw(failed.name()).await?).await?;
    assert_eq!((done.attempts, &done.output[..], proxy.is_armed()), (1, &b"-3"[..], false));
    assert_matches!(tasks.requeue_raw(failed.name()).await, Err(Error::DeadLetterNotFound { .. }));
    tasks.delete_dead_letter(other.name()).await?;
    assert!(tasks.dead_letters().await?.is_empty() && tasks.list().await?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letter_is_decoded_and_requeued_only_as_its_own_kind() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let (_master, worker) = (cluster.master("m1").await?, cluster.worker_with(handle_flaky).await?);
    failure(&tasks.submit_raw("long", "-1").await?).await?;
    failure(&tasks.submit(FlakyTask("permanent".into(), 7)).await?).await?;
    let letters = tasks.dead_letters().await?;
    assert!(matches!(letters[0].input::<FlakyTask>(), Err(Error::Invalid(_))));
    assert_matches!(tasks.requeue::<FlakyTask>(&letters[0].task).await, Err(Error::Invalid(_)));
    assert_eq!(letters[1].input::<FlakyTask>()?.1, 7);
    worker.shut_down().await?;
    let _worker = cluster.spawn(Worker::new().handle(async |FlakyTask(_, until), _| Ok(until))).await?;
    assert_eq!(completed(&tasks.requeue::<FlakyTask>(&letters[1].task).await?).await?.output, 7);
    assert_eq!(tasks.dead_letters().await?, &letters[..1]);
    Ok(())
}

#[test]
fn statuses_are_displayed_in_words() {
    let waiting = TaskStatus::Waiting { attempts: 1, last_error: Some("busy".into()) };
    let assigned = TaskStatus::Assigned { worker: "w1".into(), attempt: 2, progress: Some(0.5) };
    assert_eq!(format!("{waiting}; {assigned}"), "waiting after attempt 1: busy; assigned to w1, attempt 2, 50 %");
}

/// Regression test: a task that crashed its process killed one worker after another, forever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn poison_task_dies_alone_and_the_tasks_beside_it_lose_no_attempt() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let poison = tasks.submit_raw("hang", "").await?;
    let innocent =
        try_join_all((0..5).map(|_| tasks.submit_raw("square", "2").backoff(SHORT, SHORT).into_future())).await?;
    // The worker dies with all six tasks twice, and then three times with the poison task alone.
    for assigned in [6, 6, 1, 1, 1] {
        let master = cluster.master("m").await?;
        let mut worker = cluster.worker_with(|worker| worker.concurrency(12)).await?;
        for _ in 0..assigned {
            worker.started().await?;
        }
        assert_eq!(cluster.assignments().await?.len(), assigned);
        assert!(cluster.assignments().await?.contains(&poison.name().to_owned()));
        worker.crash(&cluster.service).await?;
        // The attempt counts are stored in the task znodes, so they survive a crash of the master.
        cluster.wait_for_children("assign", 0).await?;
        master.crash(&cluster.service).await?;
    }
    assert_eq!(failure(&poison).await?.0, 5);
    // The two worker crashes did not count as failures of the other tasks, so each can still fail twice.
    let _master = cluster.master("m").await?;
    let fail_twice = Worker::new()
        .handle_raw("square", async |input, ctx| if ctx.attempt() < 5 { Err("not yet".into()) } else { Ok(input) });
    let _worker = cluster.spawn(fail_twice).await?;
    for task in &innocent {
        assert_eq!(completed(task).await?.attempts, 5);
    }
    assert_eq!(cluster.children("dead").await?, [poison.name()]);
    Ok(())
}

/// A worker dies with two tasks, and the master crashes after taking back only one. The next master must not treat the
/// remaining task as the sole cause of the worker's death.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_task_of_a_shared_death_is_not_blamed_by_the_next_master() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    // Each task is too large to share a multi with the other.
    let submit = || tasks.submit_raw("hang", vec![b'x'; 200_000]).max_attempts(1).into_future();
    tokio::try_join!(submit(), submit())?;
    let master = cluster.master("m1").await?;
    let mut worker = cluster.worker_with(|worker| worker.name("w").concurrency(2)).await?;
    worker.started().await?;
    worker.started().await?;
    master.proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Multi));
    worker.crash(&cluster.service).await?;
    cluster.wait_for_children("assign/w", 1).await?;
    master.crash(&cluster.service).await?;
    let _master = cluster.master("m2").await?;
    cluster.wait_for_children("assign", 0).await?;
    let statuses = tasks.list().await?;
    assert_eq!(statuses.len(), 2);
    for (_, status) in statuses {
        assert_matches!(status, TaskStatus::Waiting { attempts: 1, .. });
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_and_running_tasks_are_cancelled() -> TestResult {
    let (cluster, _, _master, mut worker) = start_cluster().await?;
    let (client, proxy) = cluster.service.client_with_proxy().await?;
    let tasks = cluster.tasks_on(&client);
    let (running, waiting) = (tasks.submit_raw("hang", "").await?, tasks.submit_raw("square", "2").await?);
    let context = worker.started().await?;
    proxy.inject(ProxyFault::BeforeReply(OpCode::Create2));
    for task in [&waiting, &running] {
        assert!(task.cancel().await?);
        assert!(!proxy.is_armed(), "the fault did not fire");
        assert_matches!(task.result().await, Err(Error::TaskCancelled { .. }));
    }
    // The only slot is free again.
    let done = tasks.submit_raw("echo", "").await?;
    soon("the task finishes", done.status().try_collect::<Vec<_>>()).await??;
    assert!(!done.cancel().await? && completed(&done).await.is_ok());
    assert!(context.is_cancelled() && cluster.handler_calls() == 0);
    assert!(cluster.assignments().await?.is_empty() && cluster.children("tasks").await?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancellation_that_races_with_the_result_leaves_one_outcome() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let _master = cluster.master("m1").await?;
    let mut worker = cluster.worker_with(|worker| worker.concurrency(40)).await?;
    let handles = try_join_all((0..40).map(|_| tasks.submit_raw("square", "3").into_future())).await?;
    for _ in &handles {
        worker.started().await?;
    }
    let races = handles.iter().map(async |task| {
        cluster.allow_completions(1);
        Ok::<_, Error>((task.cancel().await?, task.result().await))
    });
    for cancel_and_result in soon("all tasks finish", try_join_all(races)).await?? {
        assert_matches!(cancel_and_result, (true, Err(Error::TaskCancelled { .. })) | (false, Ok(_)));
    }
    eventually("no assignment remains", || cluster.assignments(), Vec::is_empty).await?;
    assert_eq!((cluster.children("tasks").await?.len(), cluster.handler_calls()), (0, 40));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_start_by_priority_and_not_before_their_delay() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let (tasks, delay, start) = (cluster.tasks().await?, Duration::from_millis(300), Instant::now());
    let never = tasks.submit_raw("square", "0").priority(9).delay(Duration::MAX).await?;
    let delayed = tasks.submit_raw("echo", "").delay(delay).await?;
    let mut names = Vec::new();
    for priority in [0, -1, 5, 0] {
        names.push(tasks.submit_raw("square", "1").priority(priority).await?.name().to_owned());
    }
    cluster.allow_completions(4);
    let (_master, mut worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    for index in [2, 0, 3, 1] {
        assert_eq!(worker.started().await?.task(), names[index]);
    }
    completed(&delayed).await?;
    // The server's timestamps are rounded to milliseconds.
    assert!(start.elapsed() + 2 * SHORT >= delay, "{:?}", start.elapsed());
    assert_matches!(never.status().try_next().await?, Some(TaskStatus::Waiting { .. }));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn submitters_of_one_key_share_one_task_until_it_expires() -> TestResult {
    let (cluster, one, _master, _worker) = start_cluster().await?;
    let other = cluster.tasks().await?;
    cluster.allow_completions(10);
    let submits = [&one, &one, &other].map(|tasks| tasks.submit_raw("square", "4").key("order/17").into_future());
    for task in try_join_all(submits).await? {
        assert_eq!(completed(&task).await?.output, "16");
    }
    assert_eq!(completed(&other.submit_raw("square", "5").key("order/17").await?).await?.output, "16");
    assert_eq!(cluster.handler_calls(), 1);
    // An expired key can be used again, and its newer dead letter replaces the older one.
    for (input, error) in [("-1", "x"), ("-2", "xx")] {
        drop(one.submit_raw("long", input).key("again").result_ttl(SHORT).await?);
        assert_eq!(cluster.wait_for_children("tasks", 1).await?, ["task-square@order%2F17"]);
        assert_eq!(dead_letter_errors(&one).await?, [error]);
    }
    Ok(())
}

/// Regression test: a delayed `requeue` deleted a newer dead letter with the same idempotency key, and submitted the
/// input of the older one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_requeue_keeps_a_newer_dead_letter_with_the_same_key() -> TestResult {
    const TASK: &str = "task-long@again";
    let (cluster, tasks, _master, _worker) = start_cluster().await?;
    drop(tasks.submit_raw("long", "-1").key("again").result_ttl(SHORT).await?);
    cluster.wait_for_children("tasks", 0).await?;

    let (client, proxy) = cluster.service.client_with_proxy().await?;
    client.sync("/").await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Multi));
    let delayed = cluster.tasks_on(&client);
    let requeue = spawn(async move { delayed.requeue_raw(TASK).await.map(drop) });
    wait_for_fault(&proxy).await?;
    drop(tasks.submit_raw("long", "-2").key("again").result_ttl(SHORT).await?);
    cluster.wait_for_children("tasks", 0).await?;
    proxy.heal();
    assert_matches!(soon("`requeue` returns", requeue).await??, Err(Error::DeadLetterNotFound { .. }));
    assert_eq!(dead_letter_errors(&tasks).await?, ["xx"]);
    tasks.delete_dead_letter(TASK).await?;
    assert_eq!(tasks.dead_letters().await?, []);
    Ok(())
}

/// Regression test: a worker was disconnected just before it deleted an old dead letter to make room for its own. When
/// it returned, it deleted the dead letter of a later task with the same idempotency key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_worker_keeps_a_newer_dead_letter_with_the_same_key() -> TestResult {
    let (cluster, tasks, mut master, mut delayed) = start_cluster().await?;
    drop(tasks.submit_raw("long", "-1").key("again").result_ttl(SHORT).await?);
    cluster.wait_for_children("tasks", 0).await?;

    // The worker lists the children of the old dead letter after the server has rejected the new one.
    delayed.proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::GetChildren2));
    let stuck = tasks.submit_raw("long", "-2").key("again").result_ttl(SHORT).await?;
    wait_for_fault(&delayed.proxy).await?;
    assert!(stuck.cancel().await?);
    cluster.wait_for_children("tasks", 0).await?;
    cluster.wait_for_children("assign/w1", 0).await?;
    // Occupy the first worker's slot, so that the next task goes to the second worker.
    let _hung = tasks.submit_raw("hang", "").await?;
    cluster.wait_for_children("assign/w1", 1).await?;
    let _other = cluster.worker("w2").await?;
    master.joined(2).await?;
    drop(tasks.submit_raw("long", "-3").key("again").result_ttl(SHORT).await?);
    cluster.wait_for_children("tasks", 1).await?;

    delayed.proxy.heal();
    // The delayed worker starts the `hang` task only after its attempt to delete the old dead letter has ended. If it
    // wrongly deletes the newer dead letter, it has done so by then.
    delayed.started().await?;
    assert_eq!(dead_letter_errors(&tasks).await?, ["xxx"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uncollected_outcomes_dead_letters_and_receipts_expire() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let kept = tasks.submit_raw("echo", "kept").result_ttl(Duration::from_hours(1)).await?;
    tasks.submit_raw("echo", "").await?.cancel().await?;
    // The dead letter of a task with an idempotency key has a child znode, `id-<id>`, which must expire with it.
    let failed = tasks.submit_raw("long", "-1").key("failed").await?;
    // This submitter dies before it sees the reply.
    let (client, proxy) = cluster.service.client_with_proxy().await?;
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Multi));
    tokio::select! {
        _ = cluster.tasks_on(&client).submit_raw("echo", "").into_future() => return Err("the reply arrived".into()),
        created = cluster.wait_for_children("tasks", 4) => created?,
    };
    let _master = cluster.master_with(|master| master.result_ttl(SHORT).dead_letter_ttl(SHORT)).await?;
    let _worker = cluster.worker("w1").await?;
    for (directory, count) in [("tasks", 1), ("dead", 0), ("receipts", 0)] {
        cluster.wait_for_children(directory, count).await?;
    }
    assert_matches!(failed.result().await, Err(Error::TaskNotFound { .. }));
    assert_eq!(completed(&kept).await?.output, "kept");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_stream_reports_coalesced_progress() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let handle = tasks.submit_raw("square", "3").await?;
    let mut statuses = handle.status();
    let mut next = async || TestResult::Ok(soon("the status changes", statuses.try_next()).await??);
    assert_eq!(next().await?, Some(TaskStatus::Waiting { attempts: 0, last_error: None }));
    let (_master, mut worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    let assigned = |progress| Some(TaskStatus::Assigned { worker: "w1".into(), attempt: 1, progress });
    assert_eq!(next().await?, assigned(None));
    let (context, start) = (worker.started().await?, Instant::now());
    for step in 1..=100_000 {
        context.progress(f64::from(step) / 200_000.0);
    }
    while next().await? != assigned(Some(0.5)) {}
    assert!(worker.proxy.request_count(OpCode::Multi) as u128 <= 1 + start.elapsed().as_millis() / 200);
    cluster.allow_completions(1);
    assert_eq!(next().await?, Some(TaskStatus::Done { worker: "w1".into() }));
    assert_eq!(next().await?, None);
    // Another client can collect the result, and then it is gone.
    assert_eq!(cluster.tasks().await?.attach_raw(handle.name()).await?.result().await?, "9");
    assert_matches!(soon("the wait fails", handle.result()).await?, Err(Error::TaskNotFound { .. }));
    Ok(())
}

/// Regression test: a worker filled each multi in the order of the task names. If enough older tasks kept reporting
/// progress, their reports filled every multi, and the outcome of a newer task was not stored.
#[tokio::test]
async fn outcome_is_stored_ahead_of_progress_reports() -> TestResult {
    const TASKS_PER_MULTI: usize = 256;
    let (cluster, tasks) = start_with_tasks().await?;
    let _master = cluster.master("m1").await?;
    let older = tasks.submit_all_raw("hang", [""; TASKS_PER_MULTI]).await?;
    let running: Arc<Mutex<Vec<TaskContext>>> = Arc::default();
    let contexts = Arc::clone(&running);
    let configure = move |worker: Worker| {
        // The runtime has one thread, so the worker finds these reports and this outcome at the same time.
        worker.name("w1").concurrency(TASKS_PER_MULTI + 1).handle_raw("report", async move |input, _| {
            for context in &*contexts.lock() {
                context.progress(0.5);
            }
            Ok(input)
        })
    };
    let mut worker = cluster.worker_with(configure).await?;
    for _ in 0..TASKS_PER_MULTI {
        let context = worker.started().await?;
        running.lock().push(context);
    }
    let newer = tasks.submit_raw("report", "").await?;
    assert_eq!(worker.committed().await?, newer.name());
    let (observer, oldest) = (cluster.service.client().await?, older.name(0).ok_or("the submit failed")?);
    let (_, progress) = observer.get_data(&cluster.path(&format!("assign/w1/{oldest}"))).await?;
    let (_, outcome) = observer.get_data(&cluster.path(&format!("tasks/{}/status", newer.name()))).await?;
    assert_eq!(outcome.czxid, progress.mzxid, "the outcome was not in the first multi");
    Ok(())
}

/// The master subtracts `prefetch` from `slots` to find out whether a worker would start a task at once.
#[tokio::test]
async fn worker_advertises_its_prefetch_in_its_record() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let _master = cluster.master("m1").await?;
    let _worker = cluster.worker_with(|worker| worker.name("w1").concurrency(2).prefetch(3)).await?;
    cluster.wait_for_children("workers", 1).await?;
    let (record, _) = cluster.service.client().await?.get_data(&cluster.path("workers/w1")).await?;
    assert!(record.starts_with(b"slots=5 prefetch=3 "), "{record:?}");
    Ok(())
}

/// Regression test: a draining worker still received new tasks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn draining_worker_hands_back_unstarted_tasks_and_finishes_the_rest() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let submit = || tasks.submit_raw("square", "2").max_attempts(1);
    let (running, prefetched) = (submit().await?, submit().await?);
    let _master = cluster.master("m1").await?;
    let configure = |worker: Worker| worker.name("w1").prefetch(3).grace_period(Duration::from_hours(1));
    let mut worker = cluster.worker_with(configure).await?;
    assert_eq!(worker.started().await?.task(), running.name());
    worker.request_shutdown();
    assert_eq!(cluster.wait_for_children("assign/w1", 1).await?, [running.name()]);
    let later = submit().await?;
    let mut other = cluster.worker_with(|worker| worker.concurrency(2)).await?;
    other.started().await?;
    other.started().await?;
    cluster.allow_completions(3);
    worker.shut_down().await?;
    for (task, on_w1) in [(running, true), (prefetched, false), (later, false)] {
        let done = completed(&task).await?;
        assert_eq!((done.worker == "w1", done.attempts), (on_w1, 1));
    }
    assert_eq!((cluster.children("workers").await?.len(), cluster.children("assign").await?.len()), (1, 1));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn task_that_outlasts_the_grace_period_loses_no_attempt() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let _master = cluster.master("m1").await?;
    drop(cluster.tasks().await?.submit_raw("hang", "").max_attempts(1).await?);
    for _ in 0..2 {
        let mut worker = cluster.worker_with(|worker| worker.grace_period(SHORT)).await?;
        let context = worker.started().await?;
        worker.shut_down().await?;
        assert!(context.attempt() == 1 && context.is_cancelled());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_started_handlers_are_reported_as_interrupted() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let (running, _prefetched) = (tasks.submit_raw("hang", "").await?, tasks.submit_raw("hang", "").await?);
    let _master = cluster.master("m1").await?;
    let mut worker = cluster.worker_with(|worker| worker.name("w1").prefetch(1).grace_period(SHORT)).await?;
    assert_eq!(worker.started().await?.task(), running.name());
    worker.request_shutdown();
    assert_eq!(worker.interrupted().await?, running.name());
    let next = worker.wait_for("the next event", Some).await?;
    assert_eq!(next, WorkerEvent::Unregistered);
    Ok(())
}

#[tokio::test]
async fn prefetched_task_is_not_reported_as_interrupted_by_an_outage() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let (running, _prefetched) = (tasks.submit_raw("hang", "").await?, tasks.submit_raw("hang", "").await?);
    let master = cluster.master("m1").await?;
    let mut worker = cluster.worker_with(|worker| worker.name("w1").prefetch(1)).await?;
    assert_eq!(worker.started().await?.task(), running.name());
    master.shut_down().await?;
    worker.proxy.partition().await;
    skip_time(LONG_SESSION_TIMEOUT).await?;
    assert_eq!(worker.interrupted().await?, running.name());
    worker.proxy.heal();
    worker.request_shutdown();
    assert_eq!(worker.wait_for("the next event", Some).await?, WorkerEvent::Unregistered);
    Ok(())
}

/// Regression test: after a pause of the process, a handler could resume before the worker noticed that its session may
/// have expired, and so continue a task that another worker had taken over.
#[tokio::test]
async fn handler_does_not_resume_after_the_deadline() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let task = cluster.tasks().await?.submit_raw("square", "3").await?;
    let (_master, mut worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    worker.started().await?;
    cluster.allow_completions(1);
    let clock = PausedClockGuard::stop()?;
    // The first poll advances the clock. No other task runs, because this one does not yield.
    let _ = futures_util::FutureExt::now_or_never(clock.advance(LONG_SESSION_TIMEOUT));
    drop(clock);
    assert_eq!(worker.interrupted().await?, task.name());
    Ok(())
}

/// Regression test: after a pause of the process, a blocking handler that was waiting for a thread could start, and
/// `is_cancelled` returned `false`, until the worker's runtime noticed that the session may have expired.
#[test]
fn blocking_handler_does_not_start_after_the_deadline() -> TestResult {
    let server_runtime = tokio::runtime::Runtime::new()?;
    let cluster = server_runtime.block_on(MasterWorkerFixture::start())?;
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build()?;
    runtime.block_on(async {
        let (report, reports) = std::sync::mpsc::channel::<&'static str>();
        let report_start = report.clone();
        let configure = |worker: Worker| {
            worker.concurrency(2).handle_raw_blocking("blocking", move |input, _| {
                let _ = report_start.send("the handler started");
                Ok(input)
            })
        };
        let (_master, mut worker) = (cluster.master("m1").await?, cluster.worker_with(configure).await?);
        worker.registered().await?;
        let tasks = cluster.tasks().await?;
        let (occupied, released) = std::sync::mpsc::channel::<()>();
        drop(tokio::task::spawn_blocking(move || released.recv()));
        let _blocking = tasks.submit_raw("blocking", "").await?;
        eventually("the task is assigned", || cluster.assignments(), |assigned| assigned.len() == 1).await?;
        // Attempts start in order, so the blocking handler is in the pool's queue when this task starts.
        let _hanging = tasks.submit_raw("hang", "").await?;
        let running = worker.started().await?;
        // From here on no other async task runs, because this one does not yield.
        let clock = PausedClockGuard::stop()?;
        let _ = futures_util::FutureExt::now_or_never(clock.advance(LONG_SESSION_TIMEOUT));
        drop((clock, occupied));
        drop(tokio::task::spawn_blocking(move || report.send("the queue is empty")));
        assert_eq!(reports.recv()?, "the queue is empty");
        assert!(running.is_cancelled());
        Ok(())
    })
}

/// Regression test: an outage that the worker's session survived counted as a death, so a task with one attempt became
/// a dead letter.
#[tokio::test]
async fn outage_that_the_session_survives_uses_no_attempt() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let task = cluster.tasks().await?.submit_raw("square", "3").max_attempts(1).await?;
    let (master, mut worker) = (cluster.master("m1").await?, cluster.worker("w1").await?);
    let first = worker.started().await?;
    master.shut_down().await?;
    // Only the clients' clock advances, so the server keeps the session, as it does after a restart.
    worker.proxy.partition().await;
    skip_time(LONG_SESSION_TIMEOUT).await?;
    eventually("the handler is cancelled", async || Ok(first.is_cancelled()), |is_cancelled| *is_cancelled).await?;
    assert_eq!(worker.interrupted().await?, task.name());
    worker.proxy.heal();
    let _master = cluster.master("m2").await?;
    let second = worker.started().await?;
    assert!(second.attempt() == 1 && second.token() > first.token(), "{second:?}");
    cluster.allow_completions(1);
    assert_eq!(completed(&task).await?.attempts, 1);
    Ok(())
}

/// Regression test: if a crashed worker's other tasks were cancelled before its session expired, the remaining task
/// seemed to have run alone, and lost an attempt.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_death_uses_no_attempt_if_the_other_task_is_cancelled() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let (task, other) = (tasks.submit_raw("square", "3").max_attempts(1).await?, tasks.submit_raw("hang", "").await?);
    let _master = cluster.master("m1").await?;
    let mut worker = cluster.worker_with(|worker| worker.name("w1").concurrency(2)).await?;
    worker.started().await?;
    worker.started().await?;
    worker.proxy.partition().await;
    assert!(other.cancel().await?);
    cluster.wait_for_children("assign/w1", 1).await?;
    worker.crash(&cluster.service).await?;
    // Allow two `square` calls to finish, because the crashed worker's handler may use one permit before it is dropped.
    cluster.allow_completions(2);
    let _next = cluster.worker("w2").await?;
    assert_eq!(completed(&task).await?.worker, "w2");
    Ok(())
}

/// Regression test: a worker that was shut down at the end of a long outage did not wait for the server. It neither
/// stored its results nor returned its unfinished tasks, so the master treated them as tasks of a crashed worker.
#[tokio::test]
async fn shutdown_at_the_end_of_an_outage_hands_tasks_back() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let _task = cluster.tasks().await?.submit_raw("hang", "").await?;
    let (client, proxy) = cluster.service.client_with_proxy().await?;
    let (master, mut worker) = (cluster.master("m1").await?, cluster.worker_with(|worker| worker.on(&client)).await?);
    worker.started().await?;
    master.shut_down().await?;
    proxy.partition().await;
    let mut states = client.states();
    soon("the client disconnects", states.wait_for(|state| !state.is_connected())).await?;
    skip_time(LONG_SESSION_TIMEOUT).await?;
    worker.interrupted().await?;
    proxy.heal();
    // The runtime has one thread, so the shutdown begins before the worker has confirmed its registration.
    soon("the client reconnects", states.wait_for(SessionState::is_connected)).await?;
    worker.shut_down().await?;
    assert_eq!(cluster.assignments().await?, Vec::<String>::new());
    Ok(())
}

/// Regression test: a second handler for one kind silently replaced the first.
#[tokio::test]
async fn two_handlers_for_one_kind_are_rejected() -> TestResult {
    let worker = handle_flaky(Worker::new()).handle_raw("flaky", async |input, _| Ok(input));
    assert_matches!(worker.run_until(async {}).await, Err(Error::Invalid(message)) if message.contains("flaky"));
    Ok(())
}

/// Regression test: a missing task was reported as a lost znode, and a missing dead letter as `NONODE`.
#[tokio::test]
async fn errors_say_why_a_task_or_a_dead_letter_may_be_missing() -> TestResult {
    let (_cluster, tasks) = start_with_tasks().await?;
    let task = tasks.attach_raw("task-7").await?;
    for error in [task.result().await.err(), task.status().try_next().await.err()] {
        let message = error.ok_or("the task exists")?.to_string();
        assert!(message.starts_with("task-7 does not exist") && message.contains("has expired"), "{message}");
    }
    let message = tasks.requeue_raw("task-7").await.err().ok_or("the dead letter exists")?.to_string();
    assert!(message.starts_with("task-7 has no dead letter") && message.contains("root"), "{message}");
    Ok(())
}

/// Regression test: workers were named after their host, so a second one on the same host never registered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_workers_with_default_names_both_register() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let _workers = [cluster.worker_with(|worker| worker).await?, cluster.worker_with(|worker| worker).await?];
    cluster.wait_for_children("workers", 2).await.map(drop)
}

/// Returns a function that adds the blocking handler `block`, a sender that unblocks it, and a receiver of its starts.
fn blocking_handler() -> (impl FnOnce(Worker) -> Worker, std::sync::mpsc::Sender<()>, mpsc::UnboundedReceiver<()>) {
    let (release, released) = std::sync::mpsc::channel::<()>();
    let (released, (started, starting)) = (Mutex::new(released), mpsc::unbounded_channel());
    let block = move |input, _| {
        started.send(()).map_err(HandlerError::from)?;
        released.lock().recv().map(|()| input).map_err(HandlerError::from)
    };
    (move |worker: Worker| worker.handle_raw_blocking("block", block), release, starting)
}

#[tokio::test]
async fn timed_out_blocking_handler_keeps_its_slot_until_it_returns() -> TestResult {
    const TIMEOUT: Duration = Duration::from_secs(10);
    let cluster = MasterWorkerFixture::start().await?;
    let (handle_block, release, mut starting) = blocking_handler();
    let _master = cluster.master("m1").await?;
    let _worker = cluster.worker_with(|worker| handle_block(worker).name("w1")).await?;
    let tasks = cluster.tasks().await?;
    let blocked = tasks.submit_raw("block", "").timeout(TIMEOUT).max_attempts(1).await?;
    soon("the handler starts", starting.recv()).await?.ok_or("the worker has stopped")?;
    skip_time(TIMEOUT).await?;
    assert_eq!(failure(&blocked).await?.1, "the handler timed out after 10s");
    let (record, _) = cluster.service.client().await?.get_data(&cluster.path("workers/w1")).await?;
    assert!(record.starts_with(b"slots=0 "), "{record:?}");
    let next = tasks.submit_raw("echo", "").await?;
    release.send(())?;
    completed(&next).await.map(drop)
}

/// Regression test: if a blocking handler crashed its worker after its timeout, the worker's only other task lost an
/// attempt.
#[tokio::test]
async fn death_beside_a_timed_out_blocking_handler_uses_no_attempt() -> TestResult {
    const TIMEOUT: Duration = Duration::from_secs(10);
    let cluster = MasterWorkerFixture::start().await?;
    let (handle_block, _release, mut starting) = blocking_handler();
    let (tasks, _master) = (cluster.tasks().await?, cluster.master("m1").await?);
    let mut worker = cluster.worker_with(|worker| handle_block(worker).name("w1").concurrency(2)).await?;
    let blocked = tasks.submit_raw("block", "").timeout(TIMEOUT).max_attempts(1).await?;
    soon("the handler starts", starting.recv()).await?.ok_or("the worker has stopped")?;
    skip_time(TIMEOUT).await?;
    failure(&blocked).await?;
    let task = tasks.submit_raw("square", "3").max_attempts(1).await?;
    // Report progress and wait until it is stored. Any write that the worker made when it started the task has been
    // applied by then, so the crash cannot prevent it.
    worker.started().await?.progress(0.5);
    let (operator, path) = (cluster.service.client().await?, cluster.path(&format!("assign/w1/{}", task.name())));
    let version = async || Ok(operator.get_data(&path).await?.1.version);
    eventually("the progress is stored", version, |version| *version > 0).await?;
    worker.crash(&cluster.service).await?;
    // Allow two `square` calls to finish, because the crashed worker's handler may use one permit before it is dropped.
    cluster.allow_completions(2);
    let _next = cluster.worker("w2").await?;
    assert_eq!(completed(&task).await?.worker, "w2");
    Ok(())
}

/// Regression test: the master refills the slot of a cancelled task at once. If a blocking handler still occupied that
/// slot, the new task waited on this worker although other workers were idle.
#[tokio::test]
async fn task_does_not_wait_for_the_slot_of_a_cancelled_blocking_handler() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let (handle_block, _release, mut starting) = blocking_handler();
    let (tasks, _master) = (cluster.tasks().await?, cluster.master("m1").await?);
    let mut worker = cluster.worker_with(|worker| handle_block(worker).concurrency(2)).await?;
    let (blocked, _hung) = (tasks.submit_raw("block", "").await?, tasks.submit_raw("hang", "").await?);
    soon("the handler starts", starting.recv()).await?.ok_or("the worker has stopped")?;
    let running = worker.started().await?;
    let next = tasks.submit_raw("echo", "").await?;
    // The partition ensures that the master refills the slot before the worker advertises its lower capacity.
    worker.proxy.partition().await;
    assert!(blocked.cancel().await?);
    let has_next = |assigned: &Vec<String>| assigned.iter().any(|task| task == next.name());
    eventually("the master refills the slot", async || cluster.assignments().await, has_next).await?;
    worker.proxy.heal();
    let _idle = cluster.worker("w2").await?;
    let done = completed(&next).await?;
    assert_eq!((done.worker.as_str(), done.attempts), ("w2", 1));
    assert!(!running.is_cancelled());
    Ok(())
}

/// Regression test: if abandoned handlers occupied every slot and the registration could not be updated, the worker and
/// the master passed a task back and forth without a pause.
#[tokio::test]
async fn hand_backs_use_backoff_while_the_registration_is_read_only() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let (handle_block, release, mut starting) = blocking_handler();
    let (tasks, _master) = (cluster.tasks().await?, cluster.master("m1").await?);
    let worker = cluster.worker_with(|worker| handle_block(worker).name("w1")).await?;
    let (blocked, next) = (tasks.submit_raw("block", "").await?, tasks.submit_raw("echo", "").await?);
    soon("the handler starts", starting.recv()).await?.ok_or("the worker has stopped")?;
    cluster.set_permissions("workers/w1", "cdra").await?;
    let before = worker.proxy.request_count(OpCode::Multi);
    assert!(blocked.cancel().await?);
    assert_hand_backs_back_off(&cluster, next.name(), || worker.proxy.request_count(OpCode::Multi) - before).await?;
    release.send(())?;
    assert_eq!(completed(&next).await?.attempts, 1);
    Ok(())
}

#[tokio::test]
async fn hand_backs_use_backoff_while_the_registration_lists_a_wrong_kind() -> TestResult {
    let (cluster, tasks, _master, worker) = start_cluster().await?;
    completed(&tasks.submit_raw("echo", "").await?).await?;
    cluster.service.client().await?.set_data(&cluster.path("workers/w1"), "slots=1 kinds=retired", -1).await?;
    cluster.set_permissions("workers/w1", "cdra").await?;
    let before = worker.proxy.request_count(OpCode::Multi);
    let task = tasks.submit_raw("retired", "").await?;
    assert_hand_backs_back_off(&cluster, task.name(), || worker.proxy.request_count(OpCode::Multi) - before).await
}

/// Regression test: a draining worker that could not update its registration passed a task back and forth with the
/// master without a pause.
#[tokio::test]
async fn draining_worker_backs_off_while_the_registration_is_read_only() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let _master = cluster.master("m1").await?;
    let grace_period = Duration::from_hours(1);
    let mut worker = cluster.worker_with(|worker| worker.name("w1").prefetch(1).grace_period(grace_period)).await?;
    let running = tasks.submit_raw("square", "5").await?;
    worker.started().await?;
    let next = tasks.submit_raw("echo", "").await?;
    cluster.set_permissions("workers/w1", "cdra").await?;
    let before = worker.proxy.request_count(OpCode::Multi);
    worker.request_shutdown();
    assert_hand_backs_back_off(&cluster, next.name(), || worker.proxy.request_count(OpCode::Multi) - before).await?;
    cluster.allow_completions(1);
    assert_eq!(completed(&running).await?.output, "25");
    worker.shut_down().await
}

/// Asserts that the worker retries the denied update of its registration each time before it returns `task` to the
/// master, which makes two multis per return. `multis` counts the worker's multis.
async fn assert_hand_backs_back_off(
    cluster: &MasterWorkerFixture,
    task: &str,
    multis: impl Fn() -> usize,
) -> TestResult {
    let (operator, path) = (cluster.service.client().await?, cluster.path(&format!("tasks/{task}")));
    let version = async || Ok(operator.get_data(&path).await?.1.version);
    let hand_backs = eventually("the task is handed back", version, |version| *version >= 8).await?;
    assert!(multis() >= 2 * usize::try_from(hand_backs)?, "{hand_backs} hand-backs in {} multis", multis());
    Ok(())
}

/// Regression test: two handlers that computed without awaiting starved the session, so they were started again and
/// again and never had a result.
#[test]
fn handlers_that_block_every_runtime_thread_start_once() -> TestResult {
    let runtime = || tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let (outside, starved) = (runtime()?, runtime()?);
    let outcome = outside.block_on(async {
        let cluster = MasterWorkerFixture::start().await?;
        let client = starved.spawn(client_builder(cluster.service.hosts()).connect()).await??;
        let (starts, gate, session) = (Arc::new(AtomicUsize::new(0)), Arc::new(Semaphore::new(0)), client.session_id());
        let (counter, is_open, (started, mut starting)) =
            (Arc::clone(&starts), Arc::clone(&gate), mpsc::unbounded_channel());
        let worker = Worker::new().on(&client).root(&cluster.root).concurrency(2);
        let worker = worker.handle_raw("compute", async move |input, _| {
            counter.fetch_add(1, Ordering::SeqCst);
            started.send(())?;
            while !is_open.is_closed() {
                std::thread::sleep(10 * SHORT);
            }
            Ok(input)
        });
        let mut results = cluster.tasks().await?.submit_all_raw("compute", ["1", "2"]).await?;
        starved.spawn(worker.run());
        starved.spawn(Master::new().on(&client).root(&cluster.root).run());
        let starvation = async {
            soon("both handlers start", async { (starting.recv().await, starting.recv().await) }).await?;
            block_past_session_timeout(&client)
        };
        let starvation = starvation.await;
        gate.close();
        starvation?;
        for _ in 0..2 {
            soon("a result arrives", results.next()).await?.ok_or("the stream ended")?.1?;
        }
        assert_eq!((starts.load(Ordering::SeqCst), client.session_id()), (2, session));
        Ok(())
    });
    starved.shutdown_background();
    outcome
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_inputs_and_outputs_fail_only_their_own_tasks() -> TestResult {
    // In the second round the server's request limit is below the client's, so the server closes the connection on an
    // oversized request.
    for limit in [0xf_ffff, 100_000] {
        let server = Server::builder().max_request_bytes(limit).max_session_timeout(Duration::from_mins(1));
        let server = server.start().await?;
        let cluster = MasterWorkerFixture::on(TestService::external(server.connect_string()));
        let tasks = cluster.tasks().await?;
        // The third input fits, but would leave no room for an error message.
        let inputs = [1, limit + 1, limit - 1000, limit / 2].map(|length| vec![b'x'; length]);
        let echoes = soon("the submit returns", tasks.submit_all_raw("echo", inputs).into_future()).await??;
        let outputs = tasks.submit_all_raw("long", [1, limit + 1, 1].map(|length| length.to_string())).await?;
        let _master = cluster.master("m1").await?;
        let _worker = cluster.worker_with(|worker| worker.concurrency(8)).await?;
        let echoes = soon("the echoes arrive", echoes.collect::<Vec<_>>()).await?;
        assert_eq!(echoes.len(), 4);
        for (index, result) in echoes {
            assert_eq!(matches!(result, Err(Error::TaskTooLarge { .. })), index == 1 || index == 2, "{index}");
            assert_eq!(result.is_ok(), index == 0 || index == 3, "{:?}", result.err());
        }
        let outputs = soon("the outputs arrive", outputs.collect::<Vec<_>>()).await?;
        assert_eq!(outputs.len(), 3);
        for (index, result) in outputs {
            let message = result.err().map(|error| error.to_string());
            assert_eq!(message.as_ref().map(|message| message.contains("is too large")), (index == 1).then_some(true));
        }
        assert_eq!((tasks.list().await?.len(), tasks.dead_letters().await?.len()), (0, 1));
    }
    Ok(())
}

/// Reading these 18 tasks in one `multi_read` would exceed Menagerie's reply size limit, so the batch must be split.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_tasks_are_read_in_smaller_batches() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let inputs = (0..18).map(|_| vec![b'x'; 1_000_000]);
    let results = cluster.tasks().await?.submit_all_raw("count", inputs).await?;
    let _master = cluster.master("m1").await?;
    let count = async |input: bytes::Bytes, _| Ok(input.len().to_string().into());
    let _worker = cluster.worker_with(|worker| worker.concurrency(18).handle_raw("count", count)).await?;
    let results = soon("the results arrive", results.collect::<Vec<_>>()).await?;
    assert_eq!(results.len(), 18);
    for (_, output) in results {
        assert_eq!(number(&output?), Ok(1_000_000));
    }
    Ok(())
}

/// Regression test: after a reconnect, the master did not read the unassigned tasks that it already knew. It missed
/// their cancellation, so the outcome never expired if the task was delayed or had no worker.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn task_cancelled_while_the_master_is_disconnected_expires() -> TestResult {
    let (cluster, tasks, master, _worker) = start_cluster().await?;
    let waiting = tasks.submit_raw("echo", "").delay(Duration::MAX).result_ttl(SHORT).await?;
    // The master reads the waiting task before it assigns a later one.
    completed(&tasks.submit_raw("echo", "").await?).await?;
    master.proxy.partition().await;
    assert!(waiting.cancel().await?);
    master.proxy.heal();
    cluster.wait_for_children("tasks", 0).await?;
    Ok(())
}

/// Regression test: if a task was deleted and its key was reused while the master was disconnected, the master took
/// the new task for the old one, and applied the old delay to it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn task_replaced_while_the_master_is_disconnected_runs() -> TestResult {
    let (cluster, tasks, master, _worker) = start_cluster().await?;
    let old = tasks.submit_raw("echo", "old").key("k").delay(Duration::MAX).await?;
    // The master reads the old task before it assigns a later one.
    completed(&tasks.submit_raw("echo", "").await?).await?;
    master.proxy.partition().await;
    let operator = cluster.service.client().await?;
    let path = cluster.task_path(&old);
    let id = operator.get_children(&path).await?.concat();
    operator.multi().delete(&format!("{path}/{id}"), Version::Any).delete(&path, Version::Any).commit().await?;
    let new = tasks.submit_raw("echo", "new").key("k").await?;
    master.proxy.heal();
    assert_eq!(completed(&new).await?.output, "new");
    Ok(())
}

/// Regression test: a worker started tasks of equal priority in the order of their names, which contain their keys.
#[tokio::test]
async fn prefetched_tasks_start_in_submission_order() -> TestResult {
    let (cluster, tasks) = start_with_tasks().await?;
    let mut names = Vec::new();
    for key in ["f", "e", "d", "c", "b", "a"] {
        names.push(tasks.submit_raw("square", "1").key(key).await?.name().to_owned());
    }
    cluster.allow_completions(names.len());
    let _master = cluster.master("m1").await?;
    let mut worker = cluster.worker_with(|worker| worker.name("w1").prefetch(5)).await?;
    for name in names {
        assert_eq!(worker.started().await?.task(), name);
    }
    Ok(())
}
