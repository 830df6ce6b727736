//! Tests that one znode with an unexpected ACL or content does not stop the master.

use std::time::Duration;

use crate::support::task_cluster::{MasterWorkerFixture, completed, failure, start_cluster, start_with_tasks};
use crate::support::{TestResult, TestService, capture_logs, create_znode, skip_time, wait_for_log_line};
use menagerie_core::client::Version;
use menagerie_core::embedded::Server;
use menagerie_core::wire::{CreateMode, OpCode};

/// Regression test: the master got no event for the deletion of an unreadable assignment. It tried to delete that znode
/// in every multi, so no task was assigned any more.
#[tokio::test]
async fn assignment_that_becomes_unreadable_does_not_stop_the_master() -> TestResult {
    let (cluster, tasks, _master, mut worker) = start_cluster().await?;
    let task = tasks.submit_raw("square", "3").await?;
    worker.started().await?;
    cluster.set_permissions(&format!("assign/w1/{}", task.name()), "cdwa").await?;
    cluster.allow_completions(1);
    completed(&task).await?;
    for _ in 0..3 {
        completed(&tasks.submit_raw("echo", "").await?).await?;
    }
    Ok(())
}

/// Regression test: no event reports the deletion of an unreadable assignment. After a cancellation, the worker kept
/// running the handler, and the master kept counting the worker's only slot as occupied.
#[tokio::test]
async fn cancelled_task_with_an_unreadable_assignment_frees_its_worker() -> TestResult {
    let (cluster, tasks, _master, mut worker) = start_cluster().await?;
    let task = tasks.submit_raw("hang", "").await?;
    worker.started().await?;
    cluster.set_permissions(&format!("assign/w1/{}", task.name()), "cdwa").await?;
    task.cancel().await?;
    cluster.wait_for_children("assign/w1", 0).await?;
    skip_time(Duration::from_secs(10)).await?;
    worker.dropped().await?;
    completed(&tasks.submit_raw("echo", "").await?).await.map(drop)
}

/// Regression test: every multi of the master tried to delete an `id-` child that did not exist.
#[tokio::test]
async fn expired_task_that_cannot_be_deleted_does_not_stop_the_master() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let (operator, mut worker) = (cluster.service.client().await?, cluster.worker("w1").await?);
    worker.registered().await?;
    for (path, data) in [
        ("tasks/task-x", "id=00000000-0000-4000-8000-000000000001 result_ttl_ms=0 echo"),
        ("tasks/task-x/status", "cancelled"),
        ("tasks/task-x/note", ""),
    ] {
        operator.create(&cluster.path(path), data, CreateMode::Persistent).await?;
    }
    let (_master, tasks) = (cluster.master("m1").await?, cluster.tasks().await?);
    for _ in 0..3 {
        completed(&tasks.submit_raw("echo", "").await?).await?;
    }
    Ok(())
}

/// Regression test: the master got no event for the deletion of an unreadable registration, so it never recovered the
/// worker's tasks.
#[tokio::test]
async fn death_of_a_worker_with_an_unreadable_registration_is_noticed() -> TestResult {
    let (cluster, tasks, _master, mut first) = start_cluster().await?;
    let _task = tasks.submit_raw("hang", "").await?;
    first.started().await?;
    cluster.set_permissions("workers/w1", "cdwa").await?;
    first.crash(&cluster.service).await?;
    let mut second = cluster.worker("w2").await?;
    second.registered().await?;
    skip_time(Duration::from_secs(10)).await?;
    second.started().await.map(drop)
}

/// Regression test: a worker with an unreadable registration counted as a worker for every kind, so the master never
/// warned about a kind without one.
#[tokio::test]
async fn unreadable_registration_does_not_hide_a_kind_without_a_worker() -> TestResult {
    let (lines, _subscriber) = capture_logs();
    let (cluster, tasks) = start_with_tasks().await?;
    let _task = tasks.submit_raw("misspelled", "").await?;
    let mut worker = cluster.worker("w1").await?;
    worker.registered().await?;
    cluster.set_permissions("workers/w1", "cdwa").await?;
    let mut master = cluster.master("m1").await?;
    master.joined(1).await?;
    // This only shortens the wait for the warning.
    for _ in 0..12 {
        skip_time(Duration::from_secs(1)).await?;
        tasks.has_master().await?;
    }
    wait_for_log_line(&lines, &["no worker handles their kind", "misspelled"]).await
}

/// Regression test: if the attempt failed, the master kept counting the deleted assignment, and never retried the task.
#[tokio::test]
async fn task_is_retried_after_its_assignment_became_unreadable() -> TestResult {
    let (cluster, tasks, _master, mut worker) = start_cluster().await?;
    // The handler fails with a retryable error on input that is not UTF-8.
    let task = tasks.submit_raw("square", vec![0xff_u8]).await?;
    worker.started().await?;
    cluster.set_permissions(&format!("assign/w1/{}", task.name()), "cdwa").await?;
    cluster.allow_completions(1);
    worker.started().await.map(drop)
}

/// Regression test: the master tried to delete every departed worker's inbox before it assigned a task. If that took
/// longer than the backoff of the first inbox, it never assigned one.
#[tokio::test]
async fn undeletable_inboxes_do_not_hold_back_assignments() -> TestResult {
    const INBOXES: i64 = 100;
    let cluster = MasterWorkerFixture::on(TestService::server().await?);
    let (operator, mut worker) = (cluster.service.client().await?, cluster.worker("w1").await?);
    cluster.wait_for_children("assign", 1).await?;
    for number in 0..INBOXES {
        operator.create(&cluster.path(&format!("assign/gone-{number}")), "", CreateMode::Persistent).await?;
    }
    cluster.set_permissions("assign", "crwa").await?;
    let tasks = cluster.tasks().await?;
    let task = tasks.submit_raw("hang", "").await?;
    let submitted = operator.get_data(&cluster.task_path(&task)).await?.1.czxid.0;
    let began = tokio::time::Instant::now();
    let _master = cluster.master("m1").await?;
    // The token is the zxid of the assignment, and a rejected multi uses a zxid too.
    let writes = worker.started().await?.token().number() - submitted;
    assert!(writes < INBOXES / 2, "{writes} writes preceded the assignment");
    // The idle master must not try each inbox either. A slow machine can only hide such tries.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let writes = operator.set_data(&cluster.path("assign/gone-0"), "", Version::Any).await?.mzxid.0 - submitted;
    let allowed = INBOXES / 2 + i64::try_from(began.elapsed().as_secs())?;
    assert!(writes < allowed, "{writes} writes, although the master is idle");
    cluster.set_permissions("assign", "cdrwa").await?;
    cluster.wait_for_children("assign", 1).await.map(drop)
}

/// Regression test: a busy master tried to delete up to 64 inboxes in one multi. After each denial, it read all of them
/// again, one by one, before it assigned another task.
#[tokio::test]
async fn busy_master_retries_one_undeletable_inbox_at_a_time() -> TestResult {
    let cluster = MasterWorkerFixture::on(TestService::server().await?);
    let (operator, _worker) = (cluster.service.client().await?, cluster.worker("w1").await?);
    cluster.wait_for_children("assign", 1).await?;
    for number in 0..100 {
        operator.create(&cluster.path(&format!("assign/gone-{number}")), "", CreateMode::Persistent).await?;
    }
    cluster.set_permissions("assign", "crwa").await?;
    let (master, tasks) = (cluster.master("m1").await?, cluster.tasks().await?);
    completed(&tasks.submit_raw("echo", "").await?).await?;
    let (began, before) = (tokio::time::Instant::now(), master.proxy.request_count(OpCode::GetChildren2));
    // The master retries every one or two seconds. A slow machine can only hide the reads.
    while began.elapsed() < Duration::from_secs(3) {
        completed(&tasks.submit_raw("echo", "").await?).await?;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let listings = u64::try_from(master.proxy.request_count(OpCode::GetChildren2) - before)?;
    assert!(listings < 10 + 2 * began.elapsed().as_secs(), "{listings} listings");
    Ok(())
}

/// Starts a server that closes the connection on a request above `limit` bytes, and creates `directories` on it.
async fn start_with_request_limit(limit: usize, directories: &[&str]) -> TestResult<(Server, MasterWorkerFixture)> {
    let server = Server::builder().max_request_bytes(limit).max_session_timeout(Duration::from_mins(1)).start().await?;
    let cluster = MasterWorkerFixture::on(TestService::external(server.connect_string()));
    create_znode(&cluster.service, "cluster").await?;
    for directory in directories {
        create_znode(&cluster.service, &format!("cluster/{directory}")).await?;
    }
    Ok((server, cluster))
}

/// Regression test: the master shrank a write that exceeded the server's limit, but then discarded the smaller write
/// because it had reconnected. It repeated this forever, and assigned no other task.
#[tokio::test]
async fn oversized_task_of_a_dead_worker_does_not_stop_the_master() -> TestResult {
    const LIMIT: usize = 100_000;
    let (_server, cluster) = start_with_request_limit(LIMIT, &["tasks", "assign", "assign/gone"]).await?;
    let (operator, path) = (cluster.service.client().await?, cluster.path("tasks/big"));
    // The create fits into a request, but a multi that rewrites the task does not.
    let data = format!("echo {}", "x".repeat(LIMIT - path.len() - 85));
    operator.create(&path, data, CreateMode::Persistent).await?;
    operator.create(&cluster.path("assign/gone/big"), "", CreateMode::Persistent).await?;
    let (_worker, _master) = (cluster.worker("w1").await?, cluster.master("m1").await?);
    let tasks = cluster.tasks().await?;
    let (_, message) = failure(&tasks.attach_raw("big").await?).await?;
    assert!(message.contains("too large to keep"), "{message}");
    completed(&tasks.submit_raw("echo", "").await?).await.map(drop)
}

/// Regression test: every sweep started with a full batch. If that exceeded the server's limit, nothing expired.
#[tokio::test]
async fn sweep_splits_a_batch_that_exceeds_the_server_limit() -> TestResult {
    let (_server, cluster) = start_with_request_limit(10_000, &["dead"]).await?;
    let operator = cluster.service.client().await?;
    for number in 0..60 {
        operator.create(&cluster.path(&format!("dead/task-{number:0200}")), "echo", CreateMode::Persistent).await?;
    }
    let _master = cluster.master_with(|master| master.dead_letter_ttl(Duration::ZERO)).await?;
    cluster.wait_for_children("dead", 0).await.map(drop)
}
