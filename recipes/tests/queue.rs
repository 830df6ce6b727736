//! Tests for the guarantees of `Queue`.
#![allow(clippy::disallowed_methods, reason = "a test starts tasks as an application does")]

use std::assert_matches;
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::{Duration, SystemTime};

use crate::support::{
    FaultProxy, LimitedPollOutcome, PausedClockGuard, ProxyFault, TestResult, TestService, WAIT_TIMEOUT,
    client_builder, create_znode, during_partition, eventually, expire_and_wait, lost_messages, poll_at_most, soon,
    spawn, start_with_client, start_with_follower, start_with_proxy, start_with_proxy_and_other,
    start_with_two_clients, wait_for_children, wait_for_requests, with_fault,
};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt};
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::codec::{Codec, CodecError, TextCodec};
use menagerie_recipes::queue::{DeadLetterReason, Queue, QueueDelivery, QueueLayout};
use menagerie_recipes::{Error, GuardLossPolicy};

pub(crate) fn queue(client: &Client, path: &str, layout: QueueLayout) -> Queue<String> {
    Queue::with_codec(TextCodec, path).on(client).layout(layout)
}

/// Starts a service and connects a client. Also returns the path of a queue and its handle.
pub(crate) async fn start_with_queue(layout: QueueLayout) -> TestResult<(TestService, Client, String, Queue<String>)> {
    let (service, client) = start_with_client().await?;
    let path = service.path("queue");
    let queue = queue(&client, &path, layout);
    Ok((service, client, path, queue))
}

pub(crate) async fn put(queue: &Queue<String>, items: &[&str]) -> TestResult {
    for item in items {
        queue.put(&(*item).to_owned()).await?;
    }
    Ok(())
}

pub(crate) async fn take(queue: &Queue<String>) -> TestResult<QueueDelivery<String>> {
    Ok(soon("an item is delivered", queue.take()).await??)
}

/// Waits until `client` has sent `before + count` `GetChildren2` requests in total and the resulting watches are set.
/// It counts requests at the proxy because `TestService::watches` does not count child watches on an external service.
pub(crate) async fn wait_for_child_watches(
    proxy: &FaultProxy,
    client: &Client,
    before: usize,
    count: usize,
) -> TestResult {
    wait_for_requests(proxy, OpCode::GetChildren2, before + count).await?;
    // Replies arrive in request order, so the watches are set once this request returns.
    client.exists("/").await?;
    Ok(())
}

/// Takes and acknowledges all available items, and returns their payloads.
pub(crate) async fn drain(queue: &Queue<String>) -> TestResult<Vec<String>> {
    let mut all = Vec::new();
    while let Some(delivery) = queue.try_take().await? {
        all.push(delivery.payload().clone());
        delivery.ack().await?;
    }
    Ok(all)
}

/// Syncs, so that all earlier puts from other clients are visible, and then takes all available items with [`drain`].
pub(crate) async fn drain_synced(client: &Client, queue: &Queue<String>) -> TestResult<Vec<String>> {
    client.sync("/").await?;
    drain(queue).await
}

#[tokio::test]
async fn items_are_delivered_in_fifo_order_in_every_layout() -> TestResult {
    let (service, client) = start_with_client().await?;
    for &layout in QueueLayout::ALL {
        let path = service.path(&format!("{layout:?}"));
        let queue = queue(&client, &path, layout);
        assert!(queue.is_empty().await? && queue.try_take().await?.is_none());
        put(&queue, &["a", "b"]).await?;
        queue.put_all(&["c".to_owned(), "d".to_owned()]).await?;
        assert_eq!(queue.len().await?, 4);
        let first = take(&queue).await?;
        assert_eq!((first.payload().as_str(), first.attempt()), ("a", 1));
        let second = take(&queue).await?;
        assert_eq!(second.payload(), "b", "a claimed item must be skipped");
        second.ack().await?;
        first.nack().await?;
        let again = take(&queue).await?;
        assert_eq!((again.payload().as_str(), again.attempt()), ("a", 2));
        again.ack().await?;
        assert_eq!(drain(&queue).await?, ["c", "d"], "{layout:?}");
        assert!(queue.is_empty().await?);
    }
    Ok(())
}

/// Regression test: a consumer took the deletion of the item that it had picked as a sign of competition, and then
/// picked its next 64 items at random.
#[tokio::test]
async fn only_consumer_keeps_the_order_when_its_next_item_is_deleted() -> TestResult {
    let (service, client) = start_with_client().await?;
    let payloads: Vec<String> = (0..40).map(|number| number.to_string()).collect();
    for is_read_first in [false, true] {
        let path = service.path(&format!("read-first-{is_read_first}"));
        let queue = queue(&client, &path, QueueLayout::Curator);
        queue.put_all(&payloads).await?;
        // After two takes, the consumer has current lists of the items and the locks.
        take(&queue).await?.ack().await?;
        take(&queue).await?.ack().await?;
        let names = client.get_children(&path).await?;
        let next = format!("{path}/{}", names.iter().min().ok_or("the queue is empty")?);
        // Requests run in order, so the delete precedes either the take's read of the item or its claim.
        let mut taking = pin!(queue.take());
        if is_read_first {
            assert!(taking.as_mut().now_or_never().is_none());
        }
        let (deleted, taken) = tokio::join!(client.delete(&next, Version::Any), taking);
        deleted?;
        taken?.nack().await?;
        assert_eq!(drain(&queue).await?, payloads[3..], "is_read_first: {is_read_first}");
    }
    Ok(())
}

/// If consumers always picked the first item, a distant one would always find it finished by a nearer one.
#[tokio::test]
async fn consumer_picks_at_random_after_another_has_finished_its_next_item() -> TestResult {
    let service = TestService::start().await?;
    // The session runs on the test's thread, so it handles no event between the calls below and the take's pick.
    let client = client_builder(service.hosts()).dedicated_thread(false).connect().await?;
    let path = service.path("queue");
    let queue = queue(&client, &path, QueueLayout::Kazoo);
    let payloads: Vec<String> = (0..40).map(|number| number.to_string()).collect();
    queue.put_all(&payloads).await?;
    take(&queue).await?.ack().await?;
    take(&queue).await?.ack().await?;
    let name = client.get_children(&format!("{path}/entries")).await?.into_iter().min().ok_or("the queue is empty")?;
    let (item, lock) = (format!("{path}/entries/{name}"), format!("{path}/taken/{name}"));
    // Requests run in order, so the other consumer's claim and acknowledgement both precede the take's read.
    let claim = client.multi().create(&lock, "", CreateMode::Ephemeral).set_data(&lock, "", 0).commit();
    let ack = client.multi().delete(&lock, Version::Any).delete(&item, Version::Any).commit();
    let (claimed, acknowledged, taken) = tokio::join!(claim, ack, queue.take());
    claimed.and(acknowledged)?;
    taken?.nack().await?;
    let rest = drain(&queue).await?;
    assert!(rest.len() == 37 && rest != payloads[3..], "{rest:?}");
    Ok(())
}

/// Regression test: the lock of a cancelled take or a dropped delivery was deleted in the background, so the next take
/// skipped that item.
#[tokio::test]
async fn only_consumer_keeps_the_order_after_a_cancelled_take() -> TestResult {
    let (service, client) = start_with_client().await?;
    for polls in 1.. {
        let queue = queue(&client, &service.path(&format!("queue-{polls}")), QueueLayout::Native);
        put(&queue, &["a", "b", "c"]).await?;
        take(&queue).await?.ack().await?;
        let is_taken = matches!(poll_at_most(queue.take(), polls, WAIT_TIMEOUT).await, LimitedPollOutcome::Ready(_));
        assert_eq!(drain(&queue).await?, ["b", "c"], "dropped after {polls} polls");
        if is_taken {
            break;
        }
    }
    Ok(())
}

/// Regression test: a take right after the drop of a stream skipped the items that the stream was still claiming.
#[tokio::test]
async fn only_consumer_keeps_the_order_after_a_dropped_stream() -> TestResult {
    let (service, client) = start_with_client().await?;
    let payloads = ["a", "b", "c", "d", "e", "f"];
    for round_trips in 0..5 {
        let queue = queue(&client, &service.path(&format!("queue-{round_trips}")), QueueLayout::Native);
        put(&queue, &payloads).await?;
        // These takes fill the queue's cache of items and locks, so the stream starts its claims at the first poll.
        take(&queue).await?.ack().await?;
        take(&queue).await?.ack().await?;
        let mut stream = queue.clone().prefetch(2).into_stream();
        drop(stream.next().now_or_never());
        for _ in 0..round_trips {
            client.exists("/").await?;
        }
        drop(stream);
        assert_eq!(drain(&queue).await?, payloads[2..], "dropped after {round_trips} round trips");
    }
    Ok(())
}

/// Regression test: znodes of other layouts were ignored, so a consumer with the wrong layout waited forever on a
/// non-empty queue.
#[tokio::test]
async fn layout_mismatch_is_rejected() -> TestResult {
    let (service, client) = start_with_client().await?;
    for &actual in QueueLayout::ALL {
        let path = service.path(&format!("{actual:?}"));
        put(&queue(&client, &path, actual), &["work"]).await?;
        for &wrong in QueueLayout::ALL.iter().filter(|wrong| **wrong != actual) {
            // `CuratorId` cannot detect `CuratorDelay` names, because a timestamp is a valid id.
            if (wrong, actual) == (QueueLayout::CuratorId, QueueLayout::CuratorDelay) {
                continue;
            }
            // Curator requeues items of these two layouts under plain names.
            if actual == QueueLayout::Curator
                && matches!(wrong, QueueLayout::CuratorPriority | QueueLayout::CuratorDelay)
            {
                continue;
            }
            let refused = soon("`take` fails", queue(&client, &path, wrong).take()).await?;
            assert_matches!(&refused, Err(Error::ForeignNames { .. }), "{wrong:?} at {actual:?}: {refused:?}");
            if [QueueLayout::Kazoo, QueueLayout::Native].contains(&wrong) {
                let refused = queue(&client, &path, wrong).put(&"astray".to_owned()).await;
                assert_matches!(&refused, Err(Error::ForeignNames { .. }), "{wrong:?} at {actual:?}: {refused:?}");
            }
        }
        assert_eq!(drain(&queue(&client, &path, actual)).await?, ["work"]);
    }
    Ok(())
}

/// Regression test: a listing that contained an item of another layout was discarded, but the session's item cache
/// counted as up to date. Other takes then reported no error, and never saw the valid items in that listing.
#[tokio::test]
async fn items_are_delivered_after_a_foreign_item_is_removed() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("queue");
    let [first, second] = [(); 2].map(|()| queue(&client, &path, QueueLayout::Curator));
    put(&first, &["early"]).await?;
    // After this take, `first` keeps the session's item cache alive, so all takes of `second` use that cache.
    take(&first).await?.ack().await?;
    put(&queue(&client, &path, QueueLayout::CuratorPriority), &["foreign"]).await?;
    let foreign = client.get_children(&path).await?.pop().ok_or("no foreign item")?;
    put(&first, &["work"]).await?;
    // The first take finds the foreign item in a watch event, and the later ones in a listing.
    for attempt in 0..3 {
        let refused = second.try_take().await;
        assert_matches!(&refused, Err(Error::ForeignNames { .. }), "attempt {attempt}: {refused:?}");
    }
    client.delete(&format!("{path}/{foreign}"), Version::Any).await?;
    assert_eq!(drain(&second).await?, ["work"]);
    Ok(())
}

/// Regression test: after a consumer throws an exception, Curator's priority and delay queues requeue the item under a
/// plain name. Every `take` then failed with `ForeignNames`.
#[tokio::test]
async fn item_that_curator_requeued_is_delivered() -> TestResult {
    let (service, client) = start_with_client().await?;
    for layout in [QueueLayout::CuratorPriority, QueueLayout::CuratorDelay] {
        let path = service.path(&format!("{layout:?}"));
        put(&queue(&client, &path, QueueLayout::Curator), &["requeued"]).await?;
        let queue = queue(&client, &path, layout);
        put(&queue, &["later"]).await?;
        take(&queue).await?.nack().await?;
        assert_eq!(drain(&queue).await?, ["requeued", "later"], "{layout:?}");
    }
    Ok(())
}

#[tokio::test]
async fn znode_names_and_encoding_match_curator() -> TestResult {
    let (service, client) = start_with_client().await?;
    let (path, locks) = (service.path("queue"), service.path("elsewhere"));
    let queue = queue(&client, &path, QueueLayout::Curator).locks(&locks).consumer("host-7");
    put(&queue, &["ab"]).await?;
    assert_eq!(service.children(&path).await?, ["queue-0000000000"]);
    let (data, _) = client.get_data(&format!("{path}/queue-0000000000")).await?;
    assert_eq!(data, &[0, 1, 0, 1, 1, 0, 0, 0, 2, b'a', b'b', 2][..]);
    let delivery = take(&queue).await?;
    assert_eq!(service.children(&locks).await?, ["queue-0000000000"]);
    let (owner, stat) = client.get_data(delivery.path()).await?;
    assert!(owner.starts_with(b"host-7\n"));
    assert_eq!(stat.ephemeral_owner, client.session_id());
    delivery.ack().await?;
    // Curator can store several payloads in one item.
    let several = &[0, 1, 0, 1, 1, 0, 0, 0, 1, b'x', 1, 0, 0, 0, 1, b'y', 2][..];
    client.create(&format!("{path}/queue-"), several, CreateMode::PersistentSequential).await?;
    let delivery = take(&queue).await?;
    assert_eq!(delivery.payloads().collect::<Vec<_>>(), ["x", "y"]);
    delivery.ack().await?;
    assert!(service.children(&path).await?.is_empty() && service.children(&locks).await?.is_empty());
    Ok(())
}

/// A consumer that uses ZooKeeper's own queue recipe takes no lock. It claims an item by reading and deleting the first
/// znode.
#[tokio::test]
async fn zookeeper_layout_interoperates_with_lockless_consumers() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let path = service.path("queue");
    let queue = queue(&client, &path, QueueLayout::ZooKeeper);
    put(&queue, &["ours"]).await?;
    let first = format!("{path}/qn-0000000000");
    assert_eq!(other.get_data(&first).await?.0, "ours");
    let taken = take(&queue).await?;
    other.delete(&first, Version::Any).await?;
    let refused = taken.ack().await;
    assert_matches!(refused, Err(Error::Lost { .. }), "the other consumer took the item: {refused:?}");
    other.create(&format!("{path}/qn-"), "theirs", CreateMode::PersistentSequential).await?;
    let taken = take(&queue).await?;
    assert_eq!((taken.payload().as_str(), taken.item()), ("theirs", &*format!("{path}/qn-0000000001")));
    taken.ack().await?;
    assert_eq!(service.children(&path).await?, Vec::<String>::new());
    Ok(())
}

/// With `server_clock`, a delayed item becomes due according to an estimate of the server's time. Advancing the test's
/// monotonic clock moves that estimate but not the local wall clock.
#[tokio::test]
async fn delay_can_use_the_server_clock() -> TestResult {
    let (service, client, _, own) = start_with_queue(QueueLayout::CuratorDelay).await?;
    let shared = queue(&client, &service.path("shared"), QueueLayout::CuratorDelay).server_clock();
    // The delay is long enough for a slow machine, but shorter than the minute for which an estimate of the server's
    // time stays valid.
    let delay = Duration::from_secs(30);
    for queue in [&own, &shared] {
        // Create all directories now. Creating one involves a backoff, which would never end with the clock stopped.
        put(queue, &["first"]).await?;
        assert_eq!(drain(queue).await?, ["first"]);
        queue.put(&"work".to_owned()).delay(delay).await?;
        assert!(queue.try_take().await?.is_none());
    }
    let clock = PausedClockGuard::stop()?;
    clock.advance(delay).await;
    take(&shared).await?.ack().await?;
    assert!(own.try_take().await?.is_none());
    // A stale estimate is refreshed from the server, where no time has passed.
    shared.put(&"more".to_owned()).delay(Duration::from_secs(65)).await?;
    for _ in 0..7 {
        clock.advance(Duration::from_secs(10)).await;
        assert!(shared.try_take().await?.is_none());
    }
    Ok(())
}

/// Regression test: a suspend of the machine stops the monotonic clock and expires the session. The estimate of the
/// server's clock was still used afterwards, so a delayed item became due too early by the length of the suspend.
#[tokio::test]
async fn server_clock_is_read_again_in_a_new_session() -> TestResult {
    assert_server_clock_is_read_after(async |service, client, _| expire_and_wait(service, client).await).await
}

/// Regression test: the estimate of the server's clock was still used after a reconnect, although the ensemble may have
/// a new leader by then. Delays were wrong by the difference between the two leaders' clocks.
#[tokio::test]
async fn server_clock_is_read_again_after_a_reconnect() -> TestResult {
    assert_server_clock_is_read_after(async |_, client, proxy| {
        let before = client.status().connections;
        proxy.cut();
        let connections = || async { TestResult::Ok(client.status().connections) };
        eventually("the client reconnects", connections, |count| *count > before).await.map(drop)
    })
    .await
}

/// Asserts that a delayed put after `disrupt` does not use an earlier estimate of the server's clock.
async fn assert_server_clock_is_read_after(
    disrupt: impl AsyncFn(&TestService, &Client, &FaultProxy) -> TestResult,
) -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let queue = queue(&client, &service.path("queue"), QueueLayout::CuratorDelay).server_clock();
    let (item, delay) = ("work".to_owned(), Duration::from_hours(1));
    queue.put(&item).delay(delay).await?;
    disrupt(&service, &client, &proxy).await?;
    let clock_writes = proxy.request_count(OpCode::SetData);
    queue.put(&item).delay(delay).await?;
    assert!(proxy.request_count(OpCode::SetData) > clock_writes, "the put used the old estimate");
    Ok(())
}

#[tokio::test]
async fn priorities_and_delays_control_delivery_order() -> TestResult {
    let (service, client) = start_with_client().await?;
    for layout in [QueueLayout::CuratorPriority, QueueLayout::Kazoo, QueueLayout::Native] {
        let queue = queue(&client, &service.path(&format!("{layout:?}")), layout);
        for (item, priority) in [("late", 900), ("first", 1), ("second", 1), ("mid", 200)] {
            queue.put(&item.to_owned()).priority(priority).await?;
        }
        assert_eq!(drain(&queue).await?, ["first", "second", "mid", "late"], "{layout:?}");
    }
    for layout in [QueueLayout::CuratorDelay, QueueLayout::Native] {
        let queue = queue(&client, &service.path(&format!("delay-{layout:?}")), layout);
        let hour = Duration::from_hours(1);
        queue.put(&"not today".to_owned()).not_before(SystemTime::now() + hour).await?;
        queue.put(&"past".to_owned()).not_before(SystemTime::now() - hour).await?;
        assert_eq!(drain(&queue).await?, ["past"], "{layout:?}");
        // An idle consumer wakes when the item is due, and not earlier.
        let due = SystemTime::now() + Duration::from_millis(300);
        queue.put(&"soon".to_owned()).not_before(due).await?;
        let delivery = take(&queue).await?;
        assert!(SystemTime::now() >= due - Duration::from_millis(1), "delivered before it was due");
        assert_eq!(delivery.payload(), "soon");
        delivery.ack().await?;
        assert_eq!(queue.len().await?, 1);
    }
    let refused = queue(&client, &service.path("plain"), QueueLayout::Curator).put(&"x".to_owned()).priority(1).await;
    assert_matches!(refused, Err(Error::Invalid(_)));
    Ok(())
}

#[tokio::test]
async fn items_are_removed_by_id_unless_they_are_taken() -> TestResult {
    let (service, client) = start_with_client().await?;
    for layout in [QueueLayout::CuratorId, QueueLayout::Native] {
        let queue = queue(&client, &service.path(&format!("{layout:?}")), layout);
        for (item, id) in [("a", "x"), ("b", "y"), ("c", "x"), ("d", "x")] {
            queue.put(&item.to_owned()).id(id).await?;
        }
        let taken = take(&queue).await?;
        assert_eq!(queue.remove("x").await?, 2, "a claimed item must not be removed");
        assert_eq!(queue.remove("x").await?, 0);
        taken.ack().await?;
        assert_eq!(drain(&queue).await?, ["b"]);
    }
    let refused = queue(&client, &service.path("plain"), QueueLayout::Curator).remove("x").await;
    assert_matches!(refused, Err(Error::Invalid(_)));
    Ok(())
}

/// Regression test: item names store an empty ID like a missing one. With `CuratorId`, `remove("")` deleted every item
/// that had no ID. With `Native`, it did not find an item that was put with the empty ID.
#[tokio::test]
async fn empty_item_id_is_rejected() -> TestResult {
    let (service, client) = start_with_client().await?;
    for layout in [QueueLayout::CuratorId, QueueLayout::Native] {
        let queue = queue(&client, &service.path(&format!("{layout:?}")), layout);
        queue.put(&"no id".to_owned()).await?;
        assert_matches!(queue.remove("").await, Err(Error::Invalid(_)));
        assert_matches!(queue.put(&"empty id".to_owned()).id("").await, Err(Error::Invalid(_)));
        assert_eq!(drain(&queue).await?, ["no id"]);
    }
    Ok(())
}

/// Regression test: `remove` read from a lagging member that had not seen the put, and removed nothing.
#[tokio::test]
async fn remove_sees_items_put_through_another_member() -> TestResult {
    let (service, follower, fast, slow) = start_with_follower().await?;
    let path = service.path("queue");
    let (other_queue, own_queue) = (queue(&fast, &path, QueueLayout::Native), queue(&slow, &path, QueueLayout::Native));
    other_queue.put(&"kept".to_owned()).id("y").await?;
    slow.sync("/").await?;
    service.lag(follower).await?;
    other_queue.put(&"unwanted".to_owned()).id("x").await?;
    let removal = poll_at_most(own_queue.remove("x"), 1000, Duration::from_millis(200)).await;
    assert_matches!(removal, LimitedPollOutcome::Idle, "a lagging member answered the removal: {removal:?}");
    service.catch_up();
    assert_eq!(soon("`remove` returns", own_queue.remove("x")).await??, 1);
    assert_eq!(drain(&own_queue).await?, ["kept"]);
    Ok(())
}

/// Regression test: a bounded put advanced the version of the items directory by writing empty data. In the default
/// layout, that directory is the queue's own znode, so the put erased any data that the application had stored there.
#[tokio::test]
async fn bounded_put_keeps_the_data_of_the_items_directory() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "queue").await?;
    client.set_data(&path, "owner: billing", Version::Any).await?;
    put(&queue(&client, &path, QueueLayout::default()).bounded(2, true), &["a", "b"]).await?;
    assert_eq!(client.get_data(&path).await?.0, "owner: billing");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bounded_queue_rejects_or_blocks_concurrent_producers() -> TestResult {
    const LIMIT: usize = 3;
    let (service, client) = start_with_client().await?;
    let path = service.path("queue");
    let refusing = queue(&client, &path, QueueLayout::Native).bounded(LIMIT, true);
    let mut puts = Vec::new();
    for number in 0..8 {
        let queue = queue(&service.client().await?, &path, QueueLayout::Native).bounded(LIMIT, true);
        puts.push(spawn(queue.put(&number.to_string()).into_future()));
    }
    let mut put = 0;
    for outcome in puts {
        match soon("`put` returns", outcome).await?? {
            Ok(()) => put += 1,
            Err(Error::Full { limit, .. }) => assert_eq!(limit, LIMIT),
            Err(error) => return Err(error.into()),
        }
    }
    client.sync("/").await?;
    assert_eq!((put, refusing.len().await?), (LIMIT, LIMIT));
    let too_many = refusing.put_all(&vec![String::new(); LIMIT + 1]).await;
    assert_matches!(too_many, Err(Error::Full { .. }));

    let (client, proxy) = service.client_with_proxy().await?;
    let waiting = queue(&client, &path, QueueLayout::Native).bounded(LIMIT, false);
    let late = waiting.put(&"late".to_owned()).timeout(Duration::from_millis(100)).await;
    assert_matches!(late, Err(Error::Timeout { .. }));
    let before = proxy.request_count(OpCode::AddWatch);
    let put = spawn(waiting.put(&"waited".to_owned()).into_future());
    wait_for_requests(&proxy, OpCode::AddWatch, before + 1).await?;
    take(&refusing).await?.ack().await?;
    soon("the blocked put completes", put).await???;
    assert_eq!(waiting.len().await?, LIMIT);
    Ok(())
}

#[tokio::test]
async fn exhausted_and_undecodable_items_are_dead_lettered() -> TestResult {
    let (service, client) = start_with_client().await?;
    for layout in [QueueLayout::Curator, QueueLayout::Native, QueueLayout::Kazoo] {
        let path = service.path(&format!("{layout:?}"));
        let queue = Queue::<u32>::at(&path).on(&client).layout(layout).max_deliveries(2);
        queue.put(&1).await?;
        let wrong = Queue::with_codec(TextCodec, &path).on(&client).layout(layout);
        wrong.put(&"not a number".to_owned()).await?;
        queue.put(&2).await?;
        for attempt in [1, 2] {
            let delivery = soon("an item is delivered", queue.take()).await??;
            assert_eq!((*delivery.payload(), delivery.attempt()), (1, attempt));
            delivery.nack().await?;
        }
        let delivery = soon("an item is delivered", queue.take()).await??;
        assert_eq!(*delivery.payload(), 2, "the exhausted and the undecodable item must be skipped");
        delivery.ack().await?;
        let dead = queue.dead_letters().await?;
        assert!(queue.is_empty().await?);
        let [exhausted, unreadable] = &dead[..] else { return Err(format!("{dead:?}").into()) };
        assert_eq!((exhausted.payload(), exhausted.attempts), (Some(&1), 2));
        assert_eq!(exhausted.reason, DeadLetterReason::TooManyDeliveries);
        assert_eq!((unreadable.payload(), unreadable.attempts), (None, 0));
        assert_matches!(unreadable.reason, DeadLetterReason::Unreadable(_), "{dead:?}");
        assert!(String::from_utf8_lossy(&unreadable.data).contains("not a number"), "{dead:?}");

        // Put both dead letters back. Each keeps its original payload.
        let dead_as_text = wrong.dead_letters().await?;
        assert!(queue.put_back(exhausted).await? && wrong.put_back(&dead_as_text[1]).await?);
        assert!(!queue.put_back(exhausted).await?, "the dead letter must already be gone");
        let delivery = soon("an item is delivered", queue.take()).await??;
        assert_eq!((*delivery.payload(), delivery.attempt()), (1, 1));
        delivery.ack().await?;
        assert_eq!(*soon("an item is delivered", wrong.take()).await??.payload(), "not a number");
    }
    Ok(())
}

/// Regression test: two consumers saw an item as unclaimed. The slower one read it during its last permitted delivery
/// and dead-lettered it, so the faster one's acknowledgement failed.
#[tokio::test]
async fn item_is_not_dead_lettered_during_its_last_delivery() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    for layout in [QueueLayout::Curator, QueueLayout::Native] {
        let path = service.path(&format!("{layout:?}"));
        let [own_queue, other_queue] = [&other, &client].map(|client| queue(client, &path, layout).max_deliveries(1));
        put(&own_queue, &["work"]).await?;
        client.sync("/").await?;
        // Partition the slower consumer after it selects the item and before it reads it.
        proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::GetData));
        let take_last = async || take(&own_queue).await;
        let (slower, last) = during_partition(&proxy, &client, other_queue.try_take(), take_last).await?;
        assert!(slower?.is_none());
        assert_eq!(own_queue.dead_letters().await?, []);
        last.ack().await?;
        assert!(own_queue.is_empty().await?);
    }
    Ok(())
}

/// A revocation request overwrites the data of the claim znode. Regression test: `nack` then failed to recognize the
/// claim, so the item stayed locked until the session ended. `ack` also failed, so the item was redelivered.
#[tokio::test]
async fn ack_and_nack_work_after_a_revocation_request() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let queue = queue(&client, &service.path("queue"), QueueLayout::Curator);
    put(&queue, &["work"]).await?;
    let delivery = take(&queue).await?;
    other.set_data(delivery.path(), "__REVOKE__", Version::Any).await?;
    soon("the consumer receives the request", delivery.revocation()).await??;
    delivery.nack().await?;
    let again = take(&queue).await?;
    other.set_data(again.path(), "__REVOKE__", Version::Any).await?;
    again.ack().await?;
    assert!(queue.is_empty().await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_consumers_process_each_item_once() -> TestResult {
    const ITEMS: usize = 40;
    let service = TestService::start().await?;
    let path = service.path("queue");
    let mut consumers = tokio::task::JoinSet::new();
    for _ in 0..4 {
        let client = service.client().await?;
        let queue = queue(&client, &path, QueueLayout::Curator);
        consumers.spawn(async move {
            let mut done = Vec::new();
            let mut items = queue.into_stream();
            while let Some(delivery) = items.next().await {
                let delivery = delivery?;
                let item = delivery.payload().clone();
                delivery.ack().await?;
                if item == "end" {
                    break;
                }
                done.push(item);
            }
            Ok::<_, Error>(done)
        });
    }
    let producer = queue(&service.client().await?, &path, QueueLayout::Curator);
    for number in 0..ITEMS {
        producer.put(&number.to_string()).await?;
    }
    eventually("the queue is empty", || async { Ok(producer.len().await?) }, |left| *left == 0).await?;
    producer.put_all(&vec!["end".to_owned(); 4]).await?;
    let mut counts = BTreeMap::new();
    while let Some(done) = soon("the consumer ends", consumers.join_next()).await? {
        for item in done?? {
            *counts.entry(item).or_insert(0) += 1;
        }
    }
    assert_eq!(counts.len(), ITEMS);
    assert!(counts.values().all(|count| *count == 1), "{counts:?}");
    Ok(())
}

/// Regression test: each `take` listed the whole queue, twice if it had to wait. With 10,000 items, throughput was 47
/// takes per second.
#[tokio::test]
async fn take_cost_is_independent_of_queue_length() -> TestResult {
    const ITEMS: usize = 1_000;
    const TAKEN: usize = 50;
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("queue");
    let (own_queue, other_queue) =
        (queue(&client, &path, QueueLayout::Native), queue(&service.client().await?, &path, QueueLayout::Native));
    // Create the queue's directories first, so that their requests are not counted.
    put(&other_queue, &["warm up"]).await?;
    drain(&other_queue).await?;
    for first in (0..ITEMS).step_by(500) {
        other_queue.put_all(&(first..first + 500).map(|number| number.to_string()).collect::<Vec<_>>()).await?;
    }
    client.sync("/").await?;
    let seen = || {
        [OpCode::GetChildren, OpCode::GetChildren2, OpCode::GetData, OpCode::Multi].map(|op| proxy.request_count(op))
    };
    let before = seen();
    for number in 0..TAKEN {
        let delivery = own_queue.take().await?;
        assert_eq!(*delivery.payload(), number.to_string());
        delivery.ack().await?;
    }
    let [children, lists, reads, writes] = std::array::from_fn(|which| seen()[which] - before[which]);
    assert_eq!((children, lists), (0, 2), "items and locks must each be listed once");
    assert_eq!((reads, writes), (2 * TAKEN, 2 * TAKEN));

    // The consumer still sees new items, and the claims and releases of other consumers.
    let other_delivery = take(&other_queue).await?;
    assert_eq!(*other_delivery.payload(), TAKEN.to_string());
    other_queue.put(&"urgent".to_owned()).priority(-1).await?;
    client.sync("/").await?;
    let urgent = take(&own_queue).await?;
    let next = take(&own_queue).await?;
    assert_eq!([urgent.payload(), next.payload()], ["urgent", &(TAKEN + 1).to_string()]);
    other_delivery.nack().await?;
    client.sync("/").await?;
    assert_eq!(*take(&own_queue).await?.payload(), TAKEN.to_string());
    assert_eq!(proxy.request_count(OpCode::GetChildren2) - before[1], 2, "the queue must not be listed again");
    Ok(())
}

#[tokio::test]
async fn nack_after_delays_and_reject_dead_letters() -> TestResult {
    let (service, client) = start_with_client().await?;
    for layout in [QueueLayout::Native, QueueLayout::CuratorDelay] {
        let path = service.path(&format!("{layout:?}"));
        let queue = queue(&client, &path, layout).max_deliveries(3);
        put(&queue, &["flaky", "next"]).await?;
        take(&queue).await?.nack_after(Duration::from_hours(1)).await?;
        assert_eq!(drain(&queue).await?, ["next"], "{layout:?}");
        assert_eq!(queue.len().await?, 1);
        queue.put(&"flaky too".to_owned()).await?;
        for attempt in [1, 2] {
            let delivery = take(&queue).await?;
            assert_eq!((delivery.payload().as_str(), delivery.attempt()), ("flaky too", attempt));
            delivery.nack_after(Duration::from_millis(1)).await?;
        }
        let last = take(&queue).await?;
        assert_eq!(last.attempt(), 3);
        last.reject("it\nnever works").await?;
        assert!(queue.try_take().await?.is_none());
        let dead = queue.dead_letters().await?;
        assert_eq!(dead.len(), 1);
        assert_eq!(dead[0].reason, DeadLetterReason::Rejected("it\nnever works".to_owned()));
        assert_eq!(dead[0].attempts, 3);
        let locks = if layout == QueueLayout::Native { path + "/locks" } else { path + "-locks" };
        assert_eq!(service.children(&locks).await?, Vec::<String>::new());
    }
    // In a layout without delays, `nack_after` fails and the item is released immediately.
    let plain = queue(&client, &service.path("plain"), QueueLayout::Curator);
    put(&plain, &["work"]).await?;
    assert_matches!(take(&plain).await?.nack_after(Duration::from_hours(1)).await, Err(Error::Invalid(_)));
    take(&plain).await?.reject("no").await?;
    assert_eq!(plain.dead_letters().await?[0].payload().map(String::as_str), Some("work"));
    Ok(())
}

/// `nack_after`, `reject` and `put_back` each move the item exactly once despite a lost reply, and a consumer that lost
/// its claim cannot move the item.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_18_nack_after_reject_and_put_back_apply_once_despite_lost_replies() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    for fault in lost_messages(OpCode::Multi) {
        let path = service.path(&format!("{fault:?}"));
        let own_queue = queue(&client, &path, QueueLayout::Native).loss_policy(GuardLossPolicy::Expired);
        put(&own_queue, &["work"]).await?;
        let delivery = take(&own_queue).await?;
        with_fault(&proxy, fault, || delivery.nack_after(Duration::from_millis(1))).await??;
        let delivery = take(&own_queue).await?;
        assert_eq!(delivery.attempt(), 2);
        with_fault(&proxy, fault, || delivery.reject("no")).await??;
        let dead = own_queue.dead_letters().await?;
        assert_eq!((dead.len(), own_queue.len().await?), (1, 0), "{fault:?}");
        assert!(with_fault(&proxy, fault, || own_queue.put_back(&dead[0])).await??);
        assert_eq!((own_queue.dead_letters().await?.len(), own_queue.len().await?), (0, 1), "{fault:?}");

        let late = take(&own_queue).await?;
        other.delete(late.path(), Version::Any).await?;
        let current = take(&queue(&other, &path, QueueLayout::Native)).await?;
        assert_matches!(late.reject("too late").await, Err(Error::Lost { .. }));
        current.ack().await?;
        assert_eq!(own_queue.dead_letters().await?, []);
    }
    Ok(())
}

/// Prefetched items are delivered in order and stay claimed until the stream is dropped.
#[tokio::test]
async fn stream_prefetches_and_releases_undelivered_items() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("queue");
    let (own_queue, other_queue) =
        (queue(&client, &path, QueueLayout::Native), queue(&service.client().await?, &path, QueueLayout::Native));
    put(&own_queue, &["a", "b", "c", "d", "e"]).await?;
    let mut stream = own_queue.clone().prefetch(2).into_stream();
    let first = soon("the first item is delivered", stream.next()).await?.ok_or("stream ended")??;
    assert_eq!(first.payload(), "a");
    first.ack().await?;
    let second = soon("the second item is delivered", stream.next()).await?.ok_or("stream ended")??;
    assert_eq!(second.payload(), "b");
    // The stream now holds three claims: the second item and two prefetched items.
    let locks = format!("{path}/locks");
    wait_for_children(&service, &locks, 3).await?;
    let other = take(&other_queue).await?;
    assert_eq!(other.payload(), "e");
    other.ack().await?;
    drop(stream);
    wait_for_children(&service, &locks, 1).await?;
    assert_eq!(drain_synced(&client, &own_queue).await?, ["c", "d"]);
    second.ack().await?;
    assert!(own_queue.is_empty().await?);
    Ok(())
}

/// Regression test: prefetching counted as a delivery, so one bad item sent untouched ones to the dead letters.
#[tokio::test]
async fn prefetched_items_are_not_charged_a_delivery() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("queue");
    let (jobs, locks) = (queue(&client, &path, QueueLayout::Native).max_deliveries(2), format!("{path}/locks"));
    put(&jobs, &["bad", "a", "b", "c"]).await?;
    for attempt in 1..=2 {
        let mut stream = jobs.clone().prefetch(16).into_stream();
        let bad = soon("the bad item is delivered", stream.next()).await?.ok_or("stream ended")??;
        assert_eq!((bad.payload().as_str(), bad.attempt()), ("bad", attempt));
        wait_for_children(&service, &locks, 4).await?;
        drop((bad, stream));
        wait_for_children(&service, &locks, 0).await?;
        client.sync("/").await?;
    }
    assert_eq!(client.get_children(&format!("{path}/items")).await?.len(), 4);
    let mut stream = jobs.clone().prefetch(16).into_stream();
    for (expected, fault) in [("a", None), ("b", Some(ProxyFault::BeforeReply(OpCode::Multi))), ("c", None)] {
        proxy.inject_all(fault);
        let job = soon("an untouched item is delivered", stream.next()).await?.ok_or("stream ended")??;
        assert_eq!((job.payload().as_str(), job.attempt()), (expected, 1));
        assert_eq!(client.exists(job.item()).await?.ok_or("no item")?.version, 1, "the delivery is recorded");
        assert!(job.is_valid());
        job.ack().await?;
    }
    assert_eq!(jobs.dead_letters().await?.len(), 1);
    Ok(())
}

/// A text codec that panics when it decodes the value `"bad"`.
pub(crate) struct PanickingCodec;

impl Codec<String> for PanickingCodec {
    fn encode(&self, value: &String) -> Result<Bytes, CodecError> {
        TextCodec.encode(value)
    }

    fn decode(&self, bytes: &Bytes) -> Result<String, CodecError> {
        let text: String = TextCodec.decode(bytes)?;
        if text == "bad" {
            std::panic::resume_unwind(Box::new("on purpose"))
        }
        Ok(text)
    }
}

/// A text codec that fails to encode the value `"bad"`.
struct FailingCodec;

impl Codec<String> for FailingCodec {
    fn encode(&self, value: &String) -> Result<Bytes, CodecError> {
        if value == "bad" { Err(CodecError::new("it is bad")) } else { TextCodec.encode(value) }
    }

    fn decode(&self, bytes: &Bytes) -> Result<String, CodecError> {
        TextCodec.decode(bytes)
    }
}

#[tokio::test]
async fn failed_batch_puts_no_items() -> TestResult {
    let (service, client) = start_with_client().await?;
    let batch = |items: &[&str]| items.iter().map(|item| (*item).to_owned()).collect::<Vec<_>>();
    for layout in [QueueLayout::Curator, QueueLayout::Native, QueueLayout::Kazoo] {
        let path = service.path(&format!("{layout:?}"));
        let queue = Queue::with_codec(FailingCodec, &path).on(&client).layout(layout);
        queue.put(&"first".to_owned()).await?;
        assert_matches!(queue.put_all(&batch(&["one", "two", "bad"])).await, Err(Error::Payload { .. }));
        let refused = queue.clone().bounded(3, true).put_all(&batch(&["one", "two", "three"])).await;
        assert_matches!(refused, Err(Error::Full { limit: 3, .. }));
        let large = "x".repeat(600_000);
        assert_matches!(queue.put_all(&[large.clone(), large]).await, Err(Error::Client(_)));
        assert_eq!(queue.len().await?, 1, "{layout:?}: a partial batch was put");
        queue.put_all(&batch(&["one", "two", "three"])).await?;
        assert_eq!(drain(&queue).await?, ["first", "one", "two", "three"]);
    }
    Ok(())
}

/// A batch is one transaction. A reader sees all of it or none of it, and a lost reply does not duplicate it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partial_batch_is_never_visible() -> TestResult {
    const BATCH: usize = 10;
    const BATCHES: usize = 8;
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("queue");
    let reader = queue(&service.client().await?, &path, QueueLayout::Curator);
    let producer = queue(&client, &path, QueueLayout::Curator);
    let reading = spawn(async move {
        let mut seen = 0;
        while seen < BATCH * BATCHES {
            let now = reader.len().await?;
            assert!(now % BATCH == 0 && now >= seen, "saw {now} items");
            seen = now;
        }
        Ok::<_, Error>(reader)
    });
    for number in 0..BATCHES {
        let items: Vec<_> = (0..BATCH).map(|item| format!("{number}/{item}")).collect();
        match number % 4 {
            1 => proxy.inject(ProxyFault::BeforeReply(OpCode::Multi)),
            2 => proxy.inject(ProxyFault::BeforeRequest(OpCode::Multi)),
            _ => {}
        }
        soon("the batch is put", producer.put_all(&items).into_future()).await??;
        assert!(!proxy.is_armed(), "the fault did not fire");
    }
    let reader = soon("the reader sees all items", reading).await???;
    let mut transactions = BTreeMap::new();
    for name in service.children(&path).await?.iter().filter(|name| name.starts_with("queue-")) {
        let stat = client.exists(&format!("{path}/{name}")).await?.ok_or("the item is missing")?;
        *transactions.entry(stat.czxid).or_insert(0) += 1;
    }
    assert!(transactions.len() == BATCHES && transactions.values().all(|count| *count == BATCH), "{transactions:?}");
    let expected: Vec<_> =
        (0..BATCHES).flat_map(|number| (0..BATCH).map(move |item| format!("{number}/{item}"))).collect();
    assert_eq!(drain(&reader).await?, expected, "items must be delivered in FIFO order");
    Ok(())
}

/// Regression test: one unreadable znode made `dead_letters` fail.
#[tokio::test]
async fn unreadable_dead_letter_does_not_hide_the_others() -> TestResult {
    let (service, _client, _, jobs) = start_with_queue(QueueLayout::Native).await?;
    put(&jobs, &["closed", "open"]).await?;
    for _ in 0..2 {
        take(&jobs).await?.reject("no").await?;
    }
    let dead = jobs.dead_letters().await?;
    service.set_permissions(&dead[0].path, "cdwa").await?;
    assert_eq!(jobs.dead_letters().await?, dead[1..]);
    Ok(())
}

/// Regression test: a consumer with `max_deliveries(0)` moved every item to the dead letters without delivering it.
#[tokio::test]
async fn zero_delivery_limit_is_rejected() -> TestResult {
    let (_service, _client, _, queue) = start_with_queue(QueueLayout::Native).await?;
    queue.put(&"job".to_owned()).await?;
    assert_matches!(queue.clone().max_deliveries(0).try_take().await.err(), Some(Error::Invalid(_)));
    assert_eq!(drain(&queue).await?, ["job"]);
    Ok(())
}

/// Regression test: with an empty lock path, `remove` created its lock under `/`, and deleted an item that was taken.
#[tokio::test]
async fn empty_lock_path_is_rejected() -> TestResult {
    let (_service, _client, _, queue) = start_with_queue(QueueLayout::Native).await?;
    queue.put(&"job".to_owned()).id("a").await?;
    let delivery = queue.try_take().await?.ok_or("the queue is empty")?;
    assert_matches!(queue.clone().locks("").remove("a").await, Err(Error::Path { .. }));
    delivery.ack().await?;
    Ok(())
}
