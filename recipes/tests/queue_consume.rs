//! Tests for `Queue::consume`: retries, dead letters, concurrency, draining and session expiry.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt};
use menagerie_core::wire::{CreateMode, OpCode, Zxid};
use menagerie_recipes::queue::{DeadLetterReason, Queue, QueueDelivery, QueueLayout};
use menagerie_recipes::{GuardLossPolicy, HandlerError};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::AbortHandle;

use crate::queue::{PanickingCodec, put, queue, start_with_queue};
use crate::support::{
    ProxyFault, TestResult, children, create_znode, eventually, expire_and_wait, skip_past_session_timeout, skip_time,
    soon, spawn, start_with_client, start_with_proxy, wait_for_children, wait_for_disconnect, wait_for_requests,
    world_acl,
};

const BACKOFF: Duration = Duration::from_millis(2);

async fn wait_until_empty(queue: &Queue<String>) -> TestResult {
    eventually("the queue is empty", async || Ok(queue.len().await?), |items| *items == 0).await.map(drop)
}

/// Runs a consumer whose handlers wait until the returned gate has a permit. Also returns the consumer's task and a
/// receiver of the jobs that it starts.
fn spawn_gated_consumer(
    queue: &Queue<String>,
    concurrency: usize,
) -> (AbortHandle, mpsc::UnboundedReceiver<String>, Arc<Semaphore>) {
    let ((started, starts), gate) = (mpsc::unbounded_channel(), Arc::new(Semaphore::new(0)));
    let handler_gate = Arc::clone(&gate);
    let consumer = queue.consume(concurrency, async move |job: String, _| {
        started.send(job)?;
        Ok(handler_gate.acquire().await.map(drop)?)
    });
    (spawn(consumer.run()).abort_handle(), starts, gate)
}

#[tokio::test]
async fn failures_are_retried_and_then_become_dead_letters_with_the_last_error() -> TestResult {
    let (service, client) = start_with_client().await?;
    for layout in [QueueLayout::Native, QueueLayout::Curator] {
        let queue = queue(&client, &service.path(&format!("{layout:?}")), layout).max_deliveries(2);
        put(&queue, &["flaky", "fails", "panics", "hangs", "permanent"]).await?;
        let consumer = queue.consume(4, async |job: String, context| match job.as_str() {
            "flaky" if context.attempt() == 2 => Ok(()),
            "panics" => std::panic::resume_unwind(Box::new("on purpose")),
            "hangs" => pending().await,
            "permanent" => Err(HandlerError::permanent("invalid")),
            _ => Err(format!("attempt {}", context.attempt()).into()),
        });
        let running = spawn(consumer.timeout(Duration::from_millis(20)).backoff(BACKOFF, BACKOFF).run());
        wait_until_empty(&queue).await?;
        running.abort();
        let letters = queue.dead_letters().await?.into_iter();
        let mut dead: Vec<_> = letters.map(|dead| (dead.payloads.concat(), dead.attempts, dead.reason)).collect();
        dead.sort_by(|a, b| a.0.cmp(&b.0));
        let expected = [
            ("fails", 2, "attempt 2"),
            ("hangs", 2, "the handler timed out after 20ms"),
            ("panics", 2, "the handler panicked: on purpose"),
            ("permanent", 1, "invalid"),
        ];
        let rejected = |(job, attempts, error): (&str, u32, &str)| {
            (job.to_owned(), attempts, DeadLetterReason::Rejected(error.to_owned()))
        };
        assert_eq!(dead, expected.map(rejected), "{layout:?}");
    }
    Ok(())
}

#[tokio::test]
async fn item_in_backoff_occupies_no_slot() -> TestResult {
    let (service, client) = start_with_client().await?;
    for layout in [QueueLayout::Native, QueueLayout::Curator] {
        let queue = queue(&client, &service.path(&format!("{layout:?}")), layout);
        put(&queue, &["a", "b"]).await?;
        let ((started, mut starts), (stop, stopped)) = (mpsc::unbounded_channel(), oneshot::channel::<()>());
        let consumer = queue.consume(1, async move |job: String, _| {
            started.send(job)?;
            Err("busy".into())
        });
        let hour = Duration::from_hours(1);
        let running = spawn(consumer.backoff(hour, hour).run_until(stopped));
        for job in ["a", "b"] {
            assert_eq!(soon("a handler starts", starts.recv()).await?.as_deref(), Some(job));
        }
        drop(stop);
        soon("the consumer stops", running).await???;
        assert_eq!((starts.recv().await, queue.len().await?), (None, 2));
    }
    Ok(())
}

#[tokio::test]
async fn draining_finishes_running_items_and_counts_no_other_delivery() -> TestResult {
    let (service, client) = start_with_client().await?;
    for (finishes, grace_period) in [(true, Duration::from_hours(1)), (false, Duration::ZERO)] {
        let queue = queue(&client, &service.path(&finishes.to_string()), QueueLayout::Curator).prefetch(4);
        put(&queue, &["a", "b", "c", "d"]).await?;
        let ((started, mut starts), (stop, stopped)) = (mpsc::unbounded_channel(), oneshot::channel::<()>());
        let gate = Arc::new(Semaphore::new(0));
        let handler_gate = Arc::clone(&gate);
        let consumer = queue.consume(2, async move |job: String, _| {
            started.send(job)?;
            Ok(handler_gate.acquire().await.map(drop)?)
        });
        let running = spawn(consumer.grace_period(grace_period).run_until(stopped));
        for _ in 0..2 {
            soon("a handler starts", starts.recv()).await?;
        }
        drop(stop);
        gate.add_permits(finishes.into());
        soon("the consumer stops", running).await???;
        assert_eq!(starts.recv().await, None, "only two handlers run at a time");
        let left = if finishes { 2 } else { 4 };
        assert_eq!(queue.len().await?, left);
        for _ in 0..left {
            let delivery = soon("an item is free", queue.take()).await??;
            assert_eq!(delivery.attempt(), 1);
            delivery.ack().await?;
        }
    }
    Ok(())
}

/// Regression test: `run_until` returned before the prefetched items were unlocked. If the process then exited, they
/// stayed locked until its session expired.
#[tokio::test]
async fn shutdown_waits_until_prefetched_items_are_released() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (locks, observer) = (service.path("locks"), service.client().await?);
    let queue = queue(&client, &service.path("queue"), QueueLayout::Curator).locks(&locks).prefetch(2);
    put(&queue, &["a", "b", "c"]).await?;
    let ((stop, stopped), gate) = (oneshot::channel::<()>(), Arc::new(Semaphore::new(0)));
    let ((started, mut starts), handler_gate) = (mpsc::unbounded_channel(), Arc::clone(&gate));
    let consumer = queue.consume(1, async move |job: String, _| {
        started.send(job)?;
        Ok(handler_gate.acquire().await.map(drop)?)
    });
    let running = spawn(consumer.grace_period(Duration::from_hours(1)).run_until(stopped));
    soon("a handler starts", starts.recv()).await?;
    wait_for_children(&service, &locks, 3).await?;
    // The acknowledgement is a multi, so this delays only the release of the prefetched items.
    proxy.inject(ProxyFault::BeforeRequest(OpCode::Delete));
    drop(stop);
    gate.add_permits(1);
    soon("the consumer stops", running).await???;
    observer.sync(&locks).await?;
    assert_eq!(children(&observer, &locks).await?, [""; 0]);
    Ok(())
}

#[tokio::test]
async fn last_delivery_runs_alone() -> TestResult {
    let (service, client) = start_with_client().await?;
    let queue = queue(&client, &service.path("queue"), QueueLayout::Native).max_deliveries(2);
    put(&queue, &["poison", "innocent"]).await?;
    let (poison, innocent) = (queue.take().await?, queue.take().await?);
    poison.nack().await?;
    innocent.nack().await?;
    let (running, mut starts, _gate) = spawn_gated_consumer(&queue, 8);
    let first = soon("a handler starts", starts.recv()).await?;
    let other = queue.try_take().await?.ok_or("the consumer took both items")?;
    assert_ne!(first.as_ref(), Some(other.payload()));
    running.abort();
    Ok(())
}

#[tokio::test]
async fn last_delivery_is_not_used_up_while_other_handlers_run() -> TestResult {
    let (service, client) = start_with_client().await?;
    let queue = queue(&client, &service.path("queue"), QueueLayout::Native).max_deliveries(2);
    put(&queue, &["suspect"]).await?;
    let suspect = queue.take().await?;
    let item = suspect.item().to_owned();
    let created = client.exists(&item).await?.map(|stat| stat.czxid);
    put(&queue, &["slow"]).await?;
    let (running, mut starts, _gate) = spawn_gated_consumer(&queue, 2);
    assert_eq!(soon("a handler starts", starts.recv()).await?.as_deref(), Some("slow"));
    suspect.nack().await?;
    let stat = async || Ok(client.exists(&item).await?.map(|stat| (stat.czxid, stat.version)));
    let is_handed_back =
        |stat: &Option<(Zxid, i32)>| stat.is_some_and(|(czxid, version)| Some(czxid) != created && version == 1);
    eventually("the item is handed back uncounted", stat, is_handed_back).await?;
    running.abort();
    Ok(())
}

/// Regression test: a busy consumer without create permission could not hand back an item's last delivery, and released
/// the item instead. That used up the delivery, so the item became a dead letter without its last attempt.
#[tokio::test]
async fn last_delivery_runs_if_it_cannot_be_handed_back() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("queue");
    let queue = queue(&client, &path, QueueLayout::Curator).max_deliveries(2);
    put(&queue, &["suspect", "slow"]).await?;
    let suspect = queue.take().await?;
    client.set_acl(&path, world_acl("drwa")?, -1).await?;
    assert_busy_consumer_runs(&queue, suspect).await
}

/// Regression test: an item lost its last attempt if it fitted in the request to claim it, but not in the request to
/// hand it back, which has one write per past delivery.
#[tokio::test]
async fn last_delivery_runs_if_it_is_too_large_to_hand_back() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("queue");
    let queue = queue(&client, &path, QueueLayout::ZooKeeper).max_deliveries(100);
    service.create_znode(&path).await?;
    let item = client.create(&format!("{path}/qn-"), "", CreateMode::PersistentSequential).await?.path;
    put(&queue, &["slow"]).await?;
    let deliveries = (0..97).fold(client.multi(), |multi, _| multi.set_data(&item, "", -1));
    deliveries.commit().await?;
    client.set_data(&item, format!("suspect{}", " ".repeat(1_046_500)), -1).await?;
    let suspect = queue.take().await?;
    assert_eq!(suspect.attempt(), 99);
    assert_busy_consumer_runs(&queue, suspect).await
}

/// Releases `suspect` while a consumer handles the item "slow", and checks that the consumer handles it afterwards.
async fn assert_busy_consumer_runs(queue: &Queue<String>, suspect: QueueDelivery<String>) -> TestResult {
    let (client, item, attempt) = (suspect.client().clone(), suspect.item().to_owned(), suspect.attempt());
    let (running, mut starts, gate) = spawn_gated_consumer(queue, 2);
    assert_eq!(soon("a handler starts", starts.recv()).await?.as_deref(), Some("slow"));
    suspect.nack().await?;
    let version = async || Ok(client.exists(&item).await?.map(|stat| stat.version.unsigned_abs()));
    eventually("the item is claimed again", version, |version: &Option<u32>| *version != Some(attempt)).await?;
    gate.add_permits(1);
    wait_until_empty(queue).await?;
    assert!(starts.try_recv().is_ok_and(|job| job.starts_with("suspect")));
    running.abort();
    Ok(())
}

#[tokio::test]
async fn session_expiry_cancels_the_handler_and_the_consumer_continues() -> TestResult {
    let (service, client) = start_with_client().await?;
    let queue = queue(&client, &service.path("queue"), QueueLayout::Native).loss_policy(GuardLossPolicy::Expired);
    put(&queue, &["a"]).await?;
    let (started, mut starts) = mpsc::unbounded_channel();
    let consumer = queue.consume(1, async move |_, context| {
        started.send(context.attempt())?;
        if context.attempt() == 1 { pending().await } else { Ok(()) }
    });
    let running = spawn(consumer.run());
    assert_eq!(soon("the handler starts", starts.recv()).await?, Some(1));
    expire_and_wait(&service, &client).await?;
    assert_eq!(soon("the item is delivered again", starts.recv()).await?, Some(2));
    wait_until_empty(&queue).await?;
    client.close().await?;
    assert!(soon("the consumer ends", running).await??.is_err());
    Ok(())
}

/// Regression test: an item's last allowed delivery runs alone, so the consumer returns the item to the queue and waits
/// for its other handlers. It then started prefetched items first, and had to return the item again. That repeated for
/// as long as the queue had other items.
#[tokio::test]
async fn last_delivery_is_not_starved_by_prefetched_items() -> TestResult {
    check_last_delivery_starts_after_its_wait(1, &[]).await
}

/// Regression test: an urgent item that arrived during that wait started first too. With a stream of urgent items, the
/// consumer kept waiting for its handlers, and never delivered the returned item or any item behind it.
#[tokio::test]
async fn last_delivery_is_not_starved_by_urgent_items() -> TestResult {
    check_last_delivery_starts_after_its_wait(0, &["urgent"]).await
}

/// Puts the `urgent` items while a consumer waits to run a last delivery alone, and checks that this delivery is next.
async fn check_last_delivery_starts_after_its_wait(prefetch: usize, urgent: &[&str]) -> TestResult {
    let (service, client) = start_with_client().await?;
    let queue = queue(&client, &service.path("queue"), QueueLayout::Native).max_deliveries(2).prefetch(prefetch);
    put(&queue, &["suspect"]).await?;
    let suspect = queue.take().await?;
    let item = suspect.item().to_owned();
    let czxid = async || Ok(client.exists(&item).await?.map(|stat| stat.czxid));
    let created = client.exists(&item).await?.map(|stat| stat.czxid);
    suspect.nack().await?;
    queue.put(&"slow".to_owned()).priority(-1).await?;
    put(&queue, &["later"]).await?;
    let (running, mut starts, gate) = spawn_gated_consumer(&queue, 2);
    assert_eq!(soon("a handler starts", starts.recv()).await?.as_deref(), Some("slow"));
    eventually("the item is handed back", czxid, |czxid: &Option<Zxid>| *czxid != created).await?;
    for job in urgent {
        queue.put(&(*job).to_owned()).priority(-1).await?;
    }
    gate.add_permits(1);
    assert_eq!(soon("the next handler starts", starts.recv()).await?.as_deref(), Some("suspect"));
    running.abort();
    Ok(())
}

/// Regression test: the consumer polled the handler before it checked for the loss of the item. The handler then ran on
/// to its next await point, although another consumer could already have the item.
#[tokio::test]
async fn handler_does_not_resume_after_its_item_is_lost() -> TestResult {
    let (service, client) = start_with_client().await?;
    let queue = queue(&client, &service.path("queue"), QueueLayout::Native).loss_policy(GuardLossPolicy::Expired);
    put(&queue, &["a"]).await?;
    let (report, mut steps) = mpsc::unbounded_channel();
    let consumer = queue.consume(1, async move |_, _| {
        report.send("started")?;
        // This registers no waker, so only the loss makes the consumer poll its task again.
        futures_util::pending!();
        report.send("resumed")?;
        Ok(())
    });
    let running = spawn(consumer.run());
    assert_eq!(soon("the handler starts", steps.recv()).await?, Some("started"));
    expire_and_wait(&service, &client).await?;
    assert_eq!(soon("the item is delivered again", steps.recv()).await?, Some("started"));
    running.abort();
    Ok(())
}

/// Regression test: a handler that used up Tokio's task budget at every poll was not cancelled after the grace period.
#[tokio::test]
async fn busy_handler_is_cancelled_after_the_grace_period() -> TestResult {
    let (_service, _client, _, queue) = start_with_queue(QueueLayout::Curator).await?;
    put(&queue, &["a"]).await?;
    let (started, mut starts) = mpsc::unbounded_channel();
    let consumer = queue.consume(1, async move |job: String, _| {
        started.send(job)?;
        loop {
            tokio::task::coop::consume_budget().await;
        }
    });
    soon("the consumer stops", consumer.grace_period(Duration::ZERO).run_until(async move { starts.recv().await }))
        .await??;
    assert_eq!(soon("the item is free", queue.take()).await??.attempt(), 1);
    Ok(())
}

/// Regression test: after a handler was cancelled, the request that returns its item to the queue was lost. The
/// cancelled delivery then counted towards the item's delivery limit.
#[tokio::test]
async fn cancelled_delivery_does_not_count_after_a_disconnect() -> TestResult {
    for fault in [ProxyFault::BeforeRequest(OpCode::Multi), ProxyFault::BeforeReply(OpCode::Multi)] {
        let (service, client, proxy) = start_with_proxy().await?;
        let queue = queue(&client, &service.path("jobs"), QueueLayout::Curator);
        put(&queue, &["a"]).await?;
        let (started, mut starts) = mpsc::unbounded_channel();
        let consumer = queue.consume(1, async move |_, context| {
            started.send(context.attempt())?;
            pending().await
        });
        let running = spawn(consumer.run());
        soon("the handler starts", starts.recv()).await?;
        // The cut cancels the handler, and the fault then hits the request that hands the item back.
        proxy.inject(fault);
        proxy.cut();
        assert_eq!(soon("the item is delivered again", starts.recv()).await?, Some(1), "{fault:?}");
        assert!(!proxy.is_armed());
        running.abort();
    }
    Ok(())
}

/// Regression test: after a short disconnect, a stream discarded an item that it had claimed but not yet yielded. The
/// claim had already incremented the item's delivery count, so one delivery was wasted.
#[tokio::test]
async fn counted_claim_survives_a_disconnect_between_two_polls() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let queue = queue(&client, &service.path("jobs"), QueueLayout::Curator);
    put(&queue, &["a", "b"]).await?;
    let mut stream = std::pin::pin!(queue.clone().into_stream());
    let first = soon("an item arrives", stream.next()).await?.ok_or("the stream has ended")??;
    let locks = menagerie_core::wire::path::parent(first.path());
    while client.get_children(locks).await?.len() < 2 {
        assert!(stream.next().now_or_never().is_none());
        // Replies arrive in order, so a claim that this poll has started ends within a few round trips.
        for _ in 0..10 {
            client.sync(locks).await?;
        }
    }
    proxy.cut();
    soon("the client notices", first.lost()).await?;
    let second = soon("an item arrives", stream.next()).await?.ok_or("the stream has ended")??;
    assert_eq!((second.payload().as_str(), second.attempt()), ("b", 1));
    Ok(())
}

/// Regression test: items in backoff kept counting against the consumer's limit after their session had ended.
#[tokio::test]
async fn backoff_ends_with_the_session() -> TestResult {
    let (_service, client, _, queue) = start_with_queue(QueueLayout::Curator).await?;
    // Fill the consumer: it may hold as many items as its concurrency, here 1, plus 256 that wait for a retry.
    let jobs = vec!["a".to_owned(); 257];
    queue.put_all(&jobs).await?;
    let (started, mut starts) = mpsc::unbounded_channel();
    let consumer = queue.consume(1, async move |job: String, _| {
        started.send(job)?;
        Err("on purpose".into())
    });
    let delay = Duration::from_hours(10_000);
    let running = spawn(consumer.backoff(delay, delay).run());
    for _ in jobs {
        soon("a handler starts", starts.recv()).await?;
    }
    client.close().await?;
    assert!(soon("the consumer ends", running).await??.is_err());
    Ok(())
}

/// Regression test: if the codec panicked on an item, the consumer read that item again in an endless loop. It returned
/// no error, and never reached the later items.
#[tokio::test]
async fn item_that_panics_the_codec_becomes_a_dead_letter() -> TestResult {
    let (service, client) = start_with_client().await?;
    let queue = Queue::<String>::with_codec(PanickingCodec, service.path("queue")).on(&client);
    put(&queue, &["bad", "good"]).await?;
    let running = spawn(queue.consume(1, async |_: String, _| Ok(())).run());
    wait_until_empty(&queue).await?;
    running.abort();
    let reasons: Vec<_> = queue.dead_letters().await?.into_iter().map(|dead| dead.reason).collect();
    assert_eq!(reasons, [DeadLetterReason::Unreadable("payload: the codec panicked: on purpose".to_owned())]);
    Ok(())
}

/// Regression test: a last delivery that could not be handed back waited for the other handlers. A short disconnect
/// during that wait made the item a dead letter without its last attempt.
#[tokio::test]
async fn kept_last_delivery_runs_after_a_disconnect() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("queue");
    let queue = queue(&client, &path, QueueLayout::Curator).max_deliveries(2);
    put(&queue, &["suspect", "slow"]).await?;
    let suspect = queue.take().await?;
    client.set_acl(&path, world_acl("drwa")?, -1).await?;
    let (running, mut starts, _gate) = spawn_gated_consumer(&queue, 2);
    assert_eq!(soon("a handler starts", starts.recv()).await?.as_deref(), Some("slow"));
    let before = proxy.request_count(OpCode::GetAcl);
    suspect.nack().await?;
    wait_for_requests(&proxy, OpCode::GetAcl, before + 1).await?;
    proxy.cut();
    assert_eq!(soon("the next handler starts", starts.recv()).await?.as_deref(), Some("suspect"));
    running.abort();
    Ok(())
}

/// Regression test: the consumer did not check the item's lock between the payloads of a Curator batch. If the handler
/// did not yield, it was called for all remaining payloads although another consumer could already have the item.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_payload_does_not_start_after_its_item_is_lost() -> TestResult {
    const BATCH: &[u8] = &[0, 1, 0, 1, 1, 0, 0, 0, 1, b'a', 1, 0, 0, 0, 1, b'b', 2];
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "queue").await?;
    client.create(&format!("{path}/queue-"), BATCH, CreateMode::PersistentSequential).await?;
    let (started, mut starts) = mpsc::unbounded_channel();
    let consumer = queue(&client, &path, QueueLayout::Curator).consume(1, async move |job: String, _| {
        let (resume, resumed) = oneshot::channel::<()>();
        started.send((job, resume))?;
        let _dropped = tokio::task::block_in_place(|| resumed.blocking_recv());
        Ok(())
    });
    let running = spawn(consumer.run());
    let blocked = soon("the handler starts", starts.recv()).await?;
    expire_and_wait(&service, &client).await?;
    drop(blocked);
    let (job, _resume) = soon("the item is delivered again", starts.recv()).await?.ok_or("the consumer ended")?;
    // Close the channel before the handler resumes, so that its next call fails instead of blocking.
    drop(starts);
    assert_eq!(job, "a");
    running.abort();
    Ok(())
}

/// Regression test: after a session timeout without a server, the consumer stopped trying to hand back or acknowledge
/// its item. If the session survived, the item became a dead letter although it had never failed.
#[tokio::test]
async fn outage_that_the_session_survives_uses_no_delivery() -> TestResult {
    for policy in [GuardLossPolicy::default(), GuardLossPolicy::Expired] {
        let (service, client, proxy) = start_with_proxy().await?;
        let queue = queue(&client, &service.path("jobs"), QueueLayout::Curator).max_deliveries(1).loss_policy(policy);
        put(&queue, &["a"]).await?;
        let (running, mut starts, finish) = spawn_gated_consumer(&queue, 1);
        soon("the handler starts", starts.recv()).await?;
        proxy.partition().await;
        wait_for_disconnect(&client).await?;
        finish.add_permits(1);
        // Only the client's clock advances, so the server keeps the session, as it does after a restart.
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_millis(20)).await;
            skip_time(client.negotiated_timeout()).await?;
        }
        proxy.heal();
        wait_until_empty(&queue).await?;
        assert!(queue.dead_letters().await?.is_empty(), "{policy:?}");
        running.abort();
    }
    Ok(())
}

/// Regression test: after a short disconnect, a stream released its prefetched items and yielded later ones first.
#[tokio::test]
async fn prefetched_items_keep_their_order_after_a_disconnect() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let queue = queue(&client, &service.path("jobs"), QueueLayout::Curator);
    put(&queue, &["a", "b", "c", "d", "e"]).await?;
    let mut stream = std::pin::pin!(queue.prefetch(2).into_stream());
    let first = soon("an item arrives", stream.next()).await?.ok_or("the stream has ended")??;
    let locks = menagerie_core::wire::path::parent(first.path());
    wait_for_children(&service, locks, 3).await?;
    // Replies arrive in order, so the claims end within a few round trips.
    for _ in 0..10 {
        client.sync(locks).await?;
    }
    proxy.cut();
    soon("the client notices", first.lost()).await?;
    let second = soon("an item arrives", stream.next()).await?.ok_or("the stream has ended")??;
    assert_eq!((second.payload().as_str(), second.attempt()), ("b", 1));
    Ok(())
}

/// Regression test: once a wait for the other handlers had timed out, the next last delivery did not run alone, even
/// if the consumer was idle by then.
#[tokio::test]
async fn last_delivery_runs_alone_after_an_earlier_wait_has_timed_out() -> TestResult {
    let (service, client) = start_with_client().await?;
    let queue = queue(&client, &service.path("queue"), QueueLayout::Curator).max_deliveries(2);
    put(&queue, &["suspect", "slow"]).await?;
    let suspect = queue.take().await?;
    let item = suspect.item().to_owned();
    let (data, created) = client.get_data(&item).await?;
    let ((started, mut starts), finish) = (mpsc::unbounded_channel(), Arc::new(Semaphore::new(0)));
    let may_finish = Arc::clone(&finish);
    let consumer = queue.consume(2, async move |job: String, _| {
        started.send(job)?;
        Ok(may_finish.acquire().await.map(tokio::sync::SemaphorePermit::forget)?)
    });
    let running = spawn(consumer.run());
    assert_eq!(soon("a handler starts", starts.recv()).await?.as_deref(), Some("slow"));
    suspect.nack().await?;
    let stat = async || Ok(client.exists(&item).await?);
    eventually("the item is handed back", stat, |stat| stat.as_ref().is_some_and(|stat| stat.czxid != created.czxid))
        .await?;
    client.delete(&item, -1).await?;
    skip_past_session_timeout(&client).await?;
    finish.add_permits(1);
    wait_until_empty(&queue).await?;

    // The version of an item's znode is its number of past deliveries.
    client.multi().create(&item, "", CreateMode::Persistent).set_data(&item, data, -1).commit().await?;
    assert_eq!(soon("a handler starts", starts.recv()).await?.as_deref(), Some("suspect"));
    put(&queue, &["innocent"]).await?;
    assert!(tokio::time::timeout(Duration::from_millis(300), starts.recv()).await.is_err());
    running.abort();
    Ok(())
}

/// Regression test: a consumer that was listing the queue during an outage ignored the shutdown signal, and waited for
/// the whole grace period although no handler was running.
#[tokio::test]
async fn idle_consumer_stops_at_once_during_an_outage() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    proxy.partition().await;
    let (stop, stopped) = oneshot::channel::<()>();
    let queue = queue(&client, &service.path("queue"), QueueLayout::Curator);
    let consumer = queue.consume(1, async |_: String, _| Ok(())).grace_period(Duration::from_hours(1));
    let mut running = Box::pin(consumer.run_until(stopped));
    assert!(running.as_mut().now_or_never().is_none());
    drop(stop);
    Ok(soon("the consumer stops", running).await??)
}
