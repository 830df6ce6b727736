//! Tests that long-running recipes survive an exhausted hard quota.

use std::time::Duration;

use futures_util::StreamExt;
use menagerie_core::client::Client;
use menagerie_core::server::Server;
use menagerie_core::wire::{CreateMode, ErrorCode};
use menagerie_recipes::codec::TextCodec;
use menagerie_recipes::queue::QueueLayout;
use menagerie_recipes::schedule::ScheduleTickOutcome;
use menagerie_recipes::shared::SharedValue;
use menagerie_recipes::{HandlerError, Lock, Partitioner, Queue, RwLock};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::schedule::{HOUR, HourlyScheduleFixture, at};
use crate::support::task_cluster::{MasterWorkerFixture, completed, dead_letter_errors, failure};
use crate::support::{
    TestResult, TestService, assert_client_error, capture_logs, server_config, soon, wait_for_log_line,
};

const LIMITS: &str = "/zookeeper/quota/q/zookeeper_limits";
const UNLIMITED: i32 = -1;

/// A server that enforces a quota on `/q`, which is also the root of `cluster`.
struct QuotaFixture {
    cluster: MasterWorkerFixture,
    client: Client,
    server: Server,
    _directory: tempfile::TempDir,
}

impl QuotaFixture {
    async fn start() -> TestResult<Self> {
        let (directory, mut config) = server_config(3000)?;
        config.enforce_quota = true;
        let server = Server::start(config).await?;
        let mut cluster = MasterWorkerFixture::on(TestService::external(server.address().to_string()));
        cluster.root = "/q".into();
        let client = cluster.service.client().await?;
        for path in ["/q", "/zookeeper/quota/q", LIMITS, "/zookeeper/quota/q/zookeeper_stats"] {
            client.create(path, "count=-1,bytes=-1", CreateMode::Persistent).await?;
        }
        Ok(QuotaFixture { cluster, client, server, _directory: directory })
    }

    /// Connects a client that runs on the test's thread, so that calls which start in one poll are always combined.
    async fn client_on_this_thread(&self) -> TestResult<Client> {
        Ok(Client::builder().hosts(self.server.address().to_string()).dedicated_thread(false).connect().await?)
    }

    async fn set_limits(&self, znodes: i32, bytes: i32) -> TestResult {
        let limits = format!("count=-1,bytes=-1=;byteHardLimit={bytes};countHardLimit={znodes}");
        self.client.set_data(LIMITS, limits, -1).await?;
        Ok(())
    }
}

/// Regression test: a failover at an exhausted quota ended every standby master.
#[tokio::test]
async fn standby_master_waits_for_quota() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let (lines, _guard) = capture_logs();
    let mut first = quota.cluster.master("first").await?;
    first.elected().await?;
    let mut standby = quota.cluster.master("standby").await?;
    quota.set_limits(1, UNLIMITED).await?;
    first.shut_down().await?;
    wait_for_log_line(&lines, &["WARN", "/q/master", "QUOTAEXCEEDED"]).await?;
    quota.set_limits(UNLIMITED, UNLIMITED).await?;
    standby.elected().await?;
    Ok(())
}

/// Regression test: a worker ended if a quota refused its registration or its inbox, for example after an expiry.
#[tokio::test]
async fn worker_waits_for_quota() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let (lines, _guard) = capture_logs();
    // Only the root and its five directories fit.
    quota.set_limits(6, UNLIMITED).await?;
    let _worker = quota.cluster.worker("w").await?;
    wait_for_log_line(&lines, &["WARN", "/q/workers/w", "QUOTAEXCEEDED"]).await?;
    quota.set_limits(7, UNLIMITED).await?;
    wait_for_log_line(&lines, &["WARN", "/q/assign/w", "QUOTAEXCEEDED"]).await?;
    quota.set_limits(UNLIMITED, UNLIMITED).await?;
    let _master = quota.cluster.master("m").await?;
    let task = quota.cluster.tasks().await?.submit_raw("echo", "5").await?;
    assert_eq!(completed(&task).await?.attempts, 1);
    Ok(())
}

/// Regression test: a worker's inbox (`assign/<worker>`) was deleted with its assignments. While a quota prevented the
/// worker from recreating the inbox, the handlers of the deleted assignments kept running.
#[tokio::test]
async fn worker_drops_the_tasks_of_a_deleted_inbox_at_a_quota() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let _master = quota.cluster.master("m").await?;
    let mut worker = quota.cluster.worker("w").await?;
    let task = quota.cluster.tasks().await?.submit_raw("hang", "").await?;
    let context = worker.started().await?;
    quota.set_limits(1, UNLIMITED).await?;
    quota.client.delete_recursive("/q/assign/w").await?;
    assert_eq!(worker.dropped().await?, task.name());
    assert!(context.is_cancelled());
    Ok(())
}

/// Regression test: the multi that deletes old dead letters first added data to `/dead`, so a byte quota refused it.
#[tokio::test]
async fn dead_letters_expire_at_a_byte_quota() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let mut master = quota.cluster.master_with(|master| master.dead_letter_ttl(Duration::ZERO)).await?;
    master.elected().await?;
    quota.set_limits(UNLIMITED, 1).await?;
    quota.client.create("/q/dead/task-0000000000", "", CreateMode::Persistent).await?;
    quota.cluster.wait_for_children("dead", 0).await?;
    Ok(())
}

/// Regression test: the dead letter of an idempotency key was deleted before its replacement was written, so it was
/// lost if that write never succeeded.
#[tokio::test]
async fn dead_letter_stays_until_its_replacement_is_written() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let (lines, _guard) = capture_logs();
    let (_master, _worker) = (quota.cluster.master("m").await?, quota.cluster.worker("w").await?);
    let tasks = quota.cluster.tasks().await?;
    drop(tasks.submit_raw("long", "-1").key("k").result_ttl(Duration::from_millis(1)).await?);
    quota.cluster.wait_for_children("tasks", 0).await?;

    // The second task fits into the quota, but a copy of its input does not.
    quota.set_limits(UNLIMITED, 15_000).await?;
    let second = tasks.submit_raw("long", format!("-{}2", "0".repeat(10_000))).key("k").await?;
    wait_for_log_line(&lines, &["WARN", "task-long@k", "QUOTAEXCEEDED"]).await?;
    assert_eq!(dead_letter_errors(&tasks).await?, ["x"]);

    quota.set_limits(UNLIMITED, UNLIMITED).await?;
    failure(&second).await?;
    assert_eq!(dead_letter_errors(&tasks).await?, ["xx"]);
    Ok(())
}

/// Regression test: when a quota refused the status of a schedule, the leader ended, and then each standby in turn.
#[tokio::test]
async fn schedule_waits_for_quota_until_shutdown() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let (lines, _guard) = capture_logs();
    let mut hourly = HourlyScheduleFixture::new(&quota.client, "/q/hourly".into(), |schedule| schedule)?;
    let warning = ["WARN", "/q/hourly", "QUOTAEXCEEDED"];
    quota.set_limits(1, UNLIMITED).await?;
    let stop = hourly.add_stoppable_runner();
    wait_for_log_line(&lines, &warning).await?;
    quota.set_limits(UNLIMITED, UNLIMITED).await?;
    hourly.outcomes(&[]).await?;

    quota.set_limits(UNLIMITED, 1).await?;
    hourly.clock.send_replace(at(HOUR));
    wait_for_log_line(&lines, &warning).await?;
    assert!(hourly.started.1.is_empty(), "a tick must be recorded before it starts");
    quota.set_limits(UNLIMITED, UNLIMITED).await?;
    drop(hourly.next_run().await?);
    hourly.outcomes(&[ScheduleTickOutcome::Succeeded]).await?;

    quota.set_limits(UNLIMITED, 1).await?;
    hourly.clock.send_replace(at(2 * HOUR));
    wait_for_log_line(&lines, &warning).await?;
    drop(stop);
    assert_client_error(hourly.runner_result().await?, ErrorCode::QuotaExceeded);
    Ok(())
}

/// Regression test: if a quota refused the status during a graceful shutdown, the active runs were cancelled.
#[tokio::test]
async fn schedule_shutdown_waits_for_active_runs_at_a_quota() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let (lines, _guard) = capture_logs();
    let mut hourly = HourlyScheduleFixture::new(&quota.client, "/q/hourly".into(), |schedule| schedule)?;
    let stop = hourly.add_stoppable_runner();
    hourly.outcomes(&[]).await?;
    let (_tick, mut finish) = hourly.run_at(HOUR).await?;

    quota.set_limits(UNLIMITED, 1).await?;
    hourly.clock.send_replace(at(3 * HOUR));
    wait_for_log_line(&lines, &["WARN", "/q/hourly", "QUOTAEXCEEDED"]).await?;
    drop(stop);
    assert!(tokio::time::timeout(Duration::from_secs(2), finish.closed()).await.is_err(), "the run was cancelled");
    drop(finish);
    assert!(hourly.runner_result().await?.is_err());
    Ok(())
}

/// Regression test: a value above the quota failed the writes that were combined with it. A value above the request
/// size limit blocked them for as long as its caller retried.
#[tokio::test]
async fn refused_value_does_not_fail_or_block_a_smaller_one() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let client = quota.client_on_this_thread().await?;
    let value = SharedValue::open_as(TextCodec, "/q/value", String::new()).on(&client).await?;
    quota.set_limits(UNLIMITED, 1000).await?;
    let (small, above_quota) = ("small".to_owned(), "x".repeat(2000));
    for large in [&above_quota, &"x".repeat(2 << 20)] {
        tokio::select! {
            biased;
            written = soon("the small value is written", value.set(&small)) => written??,
            () = async { while value.set(large).await.is_err() {} } => return Err("the large value was written".into()),
        }
    }
    client.delete_recursive(value.path()).await?;
    let (refused, written) = tokio::join!(value.set(&above_quota), value.set(&small));
    assert!(refused.is_err());
    written?;
    assert_eq!(value.get().await?.value, small);
    // Above its quota, a znode still accepts a value of the same length, but not a shorter one.
    quota.set_limits(UNLIMITED, 1).await?;
    let (same_length, shorter) = ("other".to_owned(), "abc".to_owned());
    let (written, refused) = tokio::join!(value.set(&same_length), value.set(&shorter));
    assert!(refused.is_err());
    written?;
    Ok(())
}

/// Regression test: if a quota refused the padding that is sent with a large task, all queued submits failed.
#[tokio::test]
async fn task_above_the_quota_fails_only_its_own_submit() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let tasks = quota.cluster.tasks_on(&quota.client_on_this_thread().await?);
    let submit = |bytes: usize| tasks.submit_raw("echo", vec![b'x'; bytes]).into_future();
    // The second limit has room for the padding or for the small task, but not for both.
    for limit in [8 << 10, 22 << 10] {
        quota.set_limits(UNLIMITED, limit).await?;
        let (small, large) = tokio::join!(submit(4 << 10), submit(64 << 10));
        assert_client_error(large, ErrorCode::QuotaExceeded);
        let _task = small?;
    }
    // A repeated key needs no room for its task, so it succeeds even after a task that does not fit.
    let keyed = |bytes: usize| tasks.submit_raw("echo", vec![b'x'; bytes]).key("key").into_future();
    let _first = keyed(1).await?;
    quota.set_limits(UNLIMITED, 32 << 10).await?;
    let (refused, repeated) = tokio::join!(submit(30 << 10), keyed(64 << 10));
    assert!(refused.is_err());
    let _task = repeated?;
    Ok(())
}

/// Regression test: at a full quota of znodes, no task could finish, so no znode was ever freed.
#[tokio::test]
async fn task_finishes_at_a_full_znode_quota() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let (_master, mut worker) = (quota.cluster.master("m").await?, quota.cluster.worker("w").await?);
    let task = quota.cluster.tasks().await?.submit_raw("square", "5").await?;
    worker.started().await?;
    quota.cluster.wait_for_children("receipts", 0).await?;
    quota.set_limits(quota.client.get_all_children_number("/q").await? as i32 + 1, UNLIMITED).await?;
    assert!(quota.client.create("/q/more", "", CreateMode::Persistent).await.is_err());
    quota.cluster.allow_completions(1);
    assert_eq!(completed(&task).await?.output, "25");
    Ok(())
}

/// Regression test: at a full quota of znodes, a durable lock could not be reclaimed, and a downgrade lost the lock.
#[tokio::test]
async fn contenders_are_replaced_at_a_full_znode_quota() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let lock = Lock::at("/q/lock").on(&quota.client);
    let old = lock.acquire().durable("a").await?;
    let writer = RwLock::at("/q/rw").on(&quota.client).write().await?;
    quota.set_limits(quota.client.get_all_children_number("/q").await? as i32 + 1, UNLIMITED).await?;
    // Keep this guard, because dropping it would free a znode.
    let reclaimed = lock.reclaim("a").await?.ok_or("not reclaimed")?;
    assert_eq!(reclaimed.token(), old.token());
    let token = writer.token();
    assert_eq!(writer.downgrade().await?.token(), token);
    Ok(())
}

/// Regression test: an undecodable item blocked the queue if a second copy of it did not fit into the quota.
#[tokio::test]
async fn large_item_becomes_a_dead_letter_near_a_byte_quota() -> TestResult {
    let quota = QuotaFixture::start().await?;
    Queue::with_codec(TextCodec, "/q").on(&quota.client).layout(QueueLayout::Native).put(&"x".repeat(10_000)).await?;
    let queue = Queue::<u32>::at("/q").on(&quota.client).layout(QueueLayout::Native);
    queue.put(&1).await?;
    quota.set_limits(UNLIMITED, 15_000).await?;
    assert_eq!(*queue.take().await?.payload(), 1);
    Ok(())
}

/// Regression test: deleting a dead letter needed space for a receipt, so it could not free a full quota.
#[tokio::test]
async fn dead_letter_is_deleted_at_a_full_quota() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let queue = Queue::<u32>::at("/q").on(&quota.client).layout(QueueLayout::Native);
    queue.put(&1).await?;
    queue.take().await?.reject("invalid").await?;
    quota.set_limits(1, UNLIMITED).await?;
    let letter = queue.dead_letters().await?.pop().ok_or("no dead letter")?;
    assert!(queue.delete_dead_letter(&letter).await? && !queue.delete_dead_letter(&letter).await?);
    Ok(())
}

/// Regression test: a refused claim aborted all running handlers, and used up a delivery of their items.
#[tokio::test]
async fn refused_claim_lets_the_running_handlers_finish() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let (lines, _guard) = capture_logs();
    let queue = Queue::<u32>::at("/q").on(&quota.client).layout(QueueLayout::Native).consumer("c".repeat(1000));
    queue.put(&1).await?;
    quota.set_limits(UNLIMITED, 1500).await?;
    let (release, released) = watch::channel(false);
    let (started, mut has_started) = mpsc::unbounded_channel();
    let handler = move |_, _| {
        let (mut released, _) = (released.clone(), started.send(()));
        async move { released.wait_for(|it| *it).await.map(drop).map_err(HandlerError::permanent) }
    };
    let mut consumer = JoinSet::new();
    consumer.spawn(queue.consume(2, handler).grace_period(Duration::from_hours(1)).run());
    soon("the handler starts", has_started.recv()).await?;
    // The quota has no room for a second lock.
    queue.put(&2).await?;
    wait_for_log_line(&lines, &["WARN", "queue consumer failed", "QUOTAEXCEEDED"]).await?;
    release.send_replace(true);
    assert!(soon("the consumer ends", consumer.join_next()).await?.ok_or("no consumer")??.is_err());
    assert_eq!(queue.len().await?, 1);
    Ok(())
}

/// Regression test: a partition member ended if a quota refused an item's lock. The item then moved to the next member,
/// which ended too.
#[tokio::test]
async fn partition_member_waits_for_quota() -> TestResult {
    let quota = QuotaFixture::start().await?;
    let (lines, _guard) = capture_logs();
    // There is room for `/q`, the directory of the members, and one member.
    quota.set_limits(3, UNLIMITED).await?;
    let mut shares = Partitioner::join("/q", "a", ["blue"]).on(&quota.client).rebalance_delay(Duration::ZERO).await?;
    tokio::select! {
        share = shares.next() => return Err(format!("{share:?}").into()),
        logged = wait_for_log_line(&lines, &["WARN", "/q/items/blue", "QUOTAEXCEEDED"]) => logged?,
    }
    quota.set_limits(UNLIMITED, UNLIMITED).await?;
    assert_eq!(soon("the item is acquired", shares.next()).await?.ok_or("the stream ended")??.item(), "blue");
    Ok(())
}
