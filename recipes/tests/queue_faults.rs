//! Tests for `Queue` under faults: lost replies, session expiry, disconnections and cancelled takes.

use std::assert_matches;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt};
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::queue::{Queue, QueueDelivery, QueueLayout};
use menagerie_recipes::{Error, GuardLossPolicy, GuardLossReason, MissingParentPolicy, with_client};
use tokio::task::JoinHandle;

use crate::queue::{drain, drain_synced, put, queue, start_with_queue, take, wait_for_child_watches};
use crate::support::{
    FaultProxy, LimitedPollOutcome, ProxyFault, TestResult, TestService, WAIT_TIMEOUT, assert_loss, create_znode,
    during_partition, eventually, expire_while_partitioned, lost_messages, poll_at_most, skip_time, soon, spawn,
    start_with_client, start_with_follower, start_with_proxy, start_with_proxy_and_other, start_with_two_clients,
    wait_for_children, wait_for_disconnect, wait_for_fault, wait_for_requests, waits_for_catch_up, with_fault,
    world_acl,
};

/// Spawns a task that waits for the next item.
fn spawn_take(queue: Queue<String>) -> JoinHandle<Result<QueueDelivery<String>, Error>> {
    spawn(async move { queue.take().await })
}

/// Regression test: the session expired after the reply to `ack` was lost and before the client could check the
/// outcome. The `ack` was reported as failed although it had been applied.
#[tokio::test]
async fn ack_is_indeterminate_if_the_session_expires_after_a_lost_reply() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let queue = queue(&client, &service.path("queue"), QueueLayout::Native).loss_policy(GuardLossPolicy::Expired);
    put(&queue, &["work"]).await?;
    let delivery = take(&queue).await?;
    let failed_syncs = std::iter::repeat_n(ProxyFault::BeforeRequest(OpCode::Sync), 10_000);
    proxy.inject_all(std::iter::once(ProxyFault::BeforeReply(OpCode::Multi)).chain(failed_syncs));
    let before = proxy.request_count(OpCode::Sync);
    let acknowledging = spawn(delivery.ack());
    wait_for_requests(&proxy, OpCode::Sync, before + 1).await?;
    service.expire(&client).await?;
    proxy.inject_all([]);
    assert_matches!(soon("`ack` returns", acknowledging).await??, Err(Error::Indeterminate { .. }));
    Ok(())
}

/// A consumer's session expires, and another consumer claims its item. The first consumer's late `ack` must fail and
/// leave the new claim intact.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_17_late_ack_after_session_expiry_is_rejected() -> TestResult {
    let service = TestService::start().await?;
    let proxy = FaultProxy::start(service.hosts()).await?;
    for layout in [QueueLayout::Curator, QueueLayout::Native, QueueLayout::Kazoo] {
        let path = service.path(&format!("{layout:?}"));
        let (slow, fast) = (proxy.client().await?, service.client().await?);
        let (slow_queue, fast_queue) = (queue(&slow, &path, layout), queue(&fast, &path, layout));
        put(&fast_queue, &["work"]).await?;
        let late = take(&slow_queue).await?;
        proxy.partition().await;
        assert_eq!(soon("the consumer sees the loss", late.lost()).await?, GuardLossReason::Suspended);
        let waiter = spawn(async move { fast_queue.take().await.map(|delivery| (fast_queue, delivery)) });
        service.expire(&slow).await?;
        let (fast_queue, current) = soon("the other consumer claims the item", waiter).await???;
        assert_eq!(current.attempt(), 2);
        proxy.heal();
        assert_matches!(soon("the late `ack` returns", late.ack()).await?, Err(Error::SessionExpired));
        assert_eq!(fast_queue.len().await?, 1);
        assert!(current.is_valid() && current.lost().loss().is_none(), "the new claim must stay valid");
        current.ack().await?;
        assert!(fast_queue.is_empty().await?);
    }
    Ok(())
}

/// A consumer's claim znode is deleted while its session stays alive, and another consumer claims the item. The first
/// consumer's late `ack` must fail.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_17_late_ack_after_claim_deletion_is_rejected() -> TestResult {
    let (service, slow, fast) = start_with_two_clients().await?;
    let path = service.path("queue");
    let [slow_queue, fast_queue] = [&slow, &fast].map(|client| queue(client, &path, QueueLayout::Curator));
    put(&fast_queue, &["work"]).await?;
    let late = take(&slow_queue).await?;
    fast.delete(late.path(), Version::Any).await?;
    assert_eq!(soon("the consumer sees the loss", late.lost()).await?, GuardLossReason::NodeDeleted);
    let current = take(&fast_queue).await?;
    assert_eq!(late.path(), current.path());
    assert_loss(late.ack().await, GuardLossReason::NodeDeleted);
    // The cleanup after the failed `ack` checks the owner marker, so it does not delete the other consumer's claim.
    let unclaimed = fast_queue.try_take().await?;
    assert!(unclaimed.is_none(), "the item must still be claimed");
    // A claim made by another library, which does not write to the item, must not be mistaken for this consumer's claim
    // either.
    let item = current.item().to_owned();
    slow.delete(current.path(), Version::Any).await?;
    slow.create(current.path(), "java", CreateMode::Ephemeral).await?;
    assert_loss(current.ack().await, GuardLossReason::NodeDeleted);
    assert!(slow.exists(&item).await?.is_some());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_18_put_take_ack_and_remove_apply_once_despite_lost_replies() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    for (number, fault) in lost_messages(OpCode::Multi).into_iter().enumerate() {
        let path = service.path(&format!("queue-{number}"));
        let own_queue =
            queue(&client, &path, QueueLayout::Native).loss_policy(GuardLossPolicy::Expired).max_deliveries(3);
        let other_queue = queue(&other, &path, QueueLayout::Native);
        let (locks, receipts) = (format!("{path}/locks"), format!("{path}/receipts"));
        // Create the directories first, so that the fault hits the operation under test.
        put(&own_queue, &["warm", "up"]).await?;
        drain(&own_queue).await?;

        // Another consumer processes the item before the producer learns the outcome of its put. The producer must not
        // put it again.
        proxy.inject_partition(fault);
        let putting = spawn(own_queue.put(&"once".to_owned()).id("x").into_future());
        wait_for_fault(&proxy).await?;
        // Sync before draining, because the two clients may be connected to different members.
        let early = drain_synced(&other, &other_queue).await?;
        proxy.heal();
        soon("put succeeds despite a lost reply", putting).await???;
        let late = drain_synced(&other, &other_queue).await?;
        assert_eq!([early, late].concat(), ["once"], "{fault:?}");

        put(&other_queue, &["work"]).await?;
        let delivery = with_fault(&proxy, fault, || own_queue.take()).await??;
        assert_eq!((delivery.payload().as_str(), delivery.attempt()), ("work", 1));
        assert!(other_queue.try_take().await?.is_none(), "the item must be claimed only once");

        with_fault(&proxy, fault, || delivery.ack()).await??;
        other.sync("/").await?;
        assert!(other_queue.is_empty().await?);

        other_queue.put(&"unwanted".to_owned()).id("x").await?;
        assert_eq!(with_fault(&proxy, fault, || own_queue.remove("x")).await??, 1);

        // An exhausted item is dead-lettered exactly once.
        put(&other_queue, &["worn"]).await?;
        for _ in 0..3 {
            take(&own_queue).await?.nack().await?;
        }
        assert!(with_fault(&proxy, fault, || own_queue.try_take()).await??.is_none());
        assert_eq!((own_queue.dead_letters().await?.len(), own_queue.len().await?), (1, 0));
        eventually("all claims are removed", || service.children(&locks), Vec::is_empty).await?;
        eventually("all receipts are removed", || service.children(&receipts), Vec::is_empty).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_15_and_21_consumer_survives_reconnects_and_reaped_directories() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    for layout in [QueueLayout::Curator, QueueLayout::Native] {
        let path = service.path(&format!("{layout:?}"));
        let items = if layout == QueueLayout::Native { format!("{path}/items") } else { path.clone() };
        let (consumer, producer) = (queue(&client, &path, layout), queue(&other, &path, layout));
        // Put and take one item to create the queue's directories.
        put(&producer, &["before"]).await?;
        drain(&producer).await?;
        let before = proxy.request_count(OpCode::GetChildren2);
        let waiter = spawn_take(consumer.clone());
        wait_for_child_watches(&proxy, &client, before, 1).await?;
        // Delete the empty item directory. It is persistent, so this simulates an operator and not the server's reaper.
        other.delete(&items, Version::Any).await?;
        eventually("the directory is recreated", async || Ok(other.exists(&items).await?), Option::is_some).await?;
        // One listing finds the directory missing, and the next one sets the watch.
        wait_for_child_watches(&proxy, &client, before, 3).await?;
        // Reconnect in the same session, with no watch events pending.
        proxy.cut();
        let seen = proxy.request_count(OpCode::SetWatches) + proxy.request_count(OpCode::SetWatches2);
        eventually("the client reconnects", async || Ok(client.exists(&items).await.is_ok()), |back| *back).await?;
        put(&producer, &["after"]).await?;
        let delivery = soon("the waiter wakes", waiter).await???;
        assert_eq!(delivery.payload(), "after");
        delivery.ack().await?;
        // Reconnect again, this time with an item that was put during the partition.
        drop(consumer);
        let consumer = queue(&client, &path, layout);
        let before = proxy.request_count(OpCode::GetChildren2);
        let waiter = spawn_take(consumer.clone());
        wait_for_child_watches(&proxy, &client, before, 1).await?;
        proxy.partition().await;
        put(&producer, &["meanwhile"]).await?;
        proxy.heal();
        soon("the waiter wakes", waiter).await???.ack().await?;
        assert!(proxy.request_count(OpCode::SetWatches) + proxy.request_count(OpCode::SetWatches2) > seen);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_wakes_on_a_released_item_and_fails_on_session_expiry() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("queue");
    let (consumer, holder) = (queue(&client, &path, QueueLayout::Curator), queue(&other, &path, QueueLayout::Curator));
    put(&holder, &["work"]).await?;
    let held = take(&holder).await?;
    let before = proxy.request_count(OpCode::GetChildren2);
    let waiter = spawn_take(consumer.clone());
    // The consumer watches both the item directory and the claim directory.
    wait_for_child_watches(&proxy, &client, before, 2).await?;
    drop(held);
    let delivery = soon("the waiter gets the item", waiter).await???;
    delivery.ack().await?;
    drop(consumer);
    let before = proxy.request_count(OpCode::GetChildren2);
    let consumer = queue(&client.bind_session(), &path, QueueLayout::Curator);
    let waiter = spawn_take(consumer);
    wait_for_child_watches(&proxy, &client, before, 1).await?;
    expire_while_partitioned(&service, &client, &proxy).await?;
    let outcome = soon("the waiter stops", waiter).await??;
    assert!(matches!(outcome, Err(Error::SessionExpired)), "{:?}", outcome.err());
    Ok(())
}

#[tokio::test]
async fn cancelled_take_leaves_no_claim_or_watch() -> TestResult {
    let (service, _client, path, queue) = start_with_queue(QueueLayout::Native).await?;
    let locks = format!("{path}/locks");
    put(&queue, &["work"]).await?;
    let mut was_ready = false;
    for polls in 1..60 {
        match poll_at_most(queue.take(), polls, WAIT_TIMEOUT).await {
            LimitedPollOutcome::LimitReached => {}
            LimitedPollOutcome::Ready(delivery) => {
                was_ready = true;
                drop(delivery?);
                break;
            }
            LimitedPollOutcome::Idle => return Err("`take` blocked although an item is available".into()),
        }
        eventually("the claim is removed", || service.children(&locks), Vec::is_empty).await?;
    }
    assert!(was_ready);
    eventually("the claim is removed", || service.children(&locks), Vec::is_empty).await?;
    assert_eq!(drain(&queue).await?, ["work"]);
    assert_matches!(poll_at_most(queue.take(), 1000, Duration::from_millis(300)).await, LimitedPollOutcome::Idle);
    service.assert_no_watches().await
}

#[tokio::test]
async fn queue_honours_the_parents_option_and_uses_the_ambient_client() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("deep/queue");
    let refused =
        queue(&client, &path, QueueLayout::Native).parents(MissingParentPolicy::Require).put(&"x".to_owned()).await;
    assert_matches!(refused, Err(Error::Client(error)) if error.is_no_node());
    let item = with_client(client.clone(), async {
        let numbers = Queue::<u32>::at(&path);
        numbers.put(&5).await?;
        numbers.take().await
    });
    let delivery = item.await?;
    assert_eq!(*delivery.payload(), 5);
    delivery.ack().await?;
    Ok(())
}

/// Regression test: the dead-letter reason quoted the whole undecodable item, which made the request too large. Every
/// `take` failed, and later items were never delivered.
#[tokio::test]
async fn large_undecodable_item_does_not_block_the_queue() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("queue");
    let (words, numbers) = (Queue::<String>::at(&path).on(&client), Queue::<u32>::at(&path).on(&client));
    let long = "\u{fc}".repeat(300_000);
    words.put(&long).await?;
    numbers.put(&7).await?;
    let next = soon("the next item is delivered", numbers.take()).await??;
    assert_eq!(*next.payload(), 7);
    next.reject(long.as_str()).await?;
    let dead = words.dead_letters().await?;
    assert_eq!((dead.len(), dead[0].payload()), (2, Some(&long)));
    Ok(())
}

/// Regression test: `put_back` accepted a dead letter from another queue, so consumers received foreign items.
#[tokio::test]
async fn put_back_rejects_a_dead_letter_from_another_queue() -> TestResult {
    let (service, client) = start_with_client().await?;
    let [own_queue, other_queue] =
        ["ours", "theirs"].map(|name| queue(&client, &service.path(name), QueueLayout::Curator));
    put(&other_queue, &["work"]).await?;
    take(&other_queue).await?.reject("not now").await?;
    let dead_letter = other_queue.dead_letters().await?.remove(0);
    assert_matches!(own_queue.put_back(&dead_letter).await, Err(Error::Invalid(_)));
    assert!(other_queue.put_back(&dead_letter).await?);
    assert_eq!(drain(&other_queue).await?, ["work"]);
    Ok(())
}

/// Regression test: item names repeat after a queue is recreated. Given an old dead letter, `put_back` and
/// `delete_dead_letter` deleted the newer one with the same name, and `put_back` also queued the old item again.
#[tokio::test]
async fn stale_dead_letter_does_not_remove_a_newer_one_with_its_name() -> TestResult {
    let (_service, client, path, jobs) = start_with_queue(QueueLayout::Curator).await?;
    put(&jobs, &["old"]).await?;
    take(&jobs).await?.reject("no").await?;
    let old = jobs.dead_letters().await?.remove(0);
    assert!(jobs.delete_dead_letter(&old).await?);
    client.delete(&path, Version::Any).await?;
    put(&jobs, &["new"]).await?;
    take(&jobs).await?.reject("no").await?;
    let letters = jobs.dead_letters().await?;
    assert_eq!(letters[0].path, old.path);
    assert!(!jobs.put_back(&old).await? && !jobs.delete_dead_letter(&old).await?);
    assert_eq!((jobs.dead_letters().await?, jobs.len().await?), (letters, 0));
    Ok(())
}

/// Regression test: a lagging server still showed the old dead letter, so the newer one with its name was deleted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delete_dead_letter_on_a_lagging_server_keeps_a_newer_one() -> TestResult {
    let (service, follower, fast, slow) = start_with_follower().await?;
    let path = service.path("queue");
    let [jobs, lagging] = [&fast, &slow].map(|client| queue(client, &path, QueueLayout::Curator));
    put(&jobs, &["old"]).await?;
    take(&jobs).await?.reject("no").await?;
    let old = jobs.dead_letters().await?.remove(0);
    slow.sync("/").await?;
    service.lag(follower).await?;
    assert!(jobs.delete_dead_letter(&old).await?);
    fast.delete(&path, Version::Any).await?;
    put(&jobs, &["new"]).await?;
    take(&jobs).await?.reject("no").await?;
    assert!(!waits_for_catch_up(&service, lagging.delete_dead_letter(&old)).await??);
    assert_eq!(jobs.dead_letters().await?[0].path, old.path);
    Ok(())
}

#[tokio::test]
async fn delete_dead_letter_applies_once_and_only_to_its_own_queue() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let [own_queue, other_queue] = ["ours", "theirs"]
        .map(|name| queue(&client, &service.path(name), QueueLayout::Native).parents(MissingParentPolicy::Persistent));
    put(&own_queue, &["first", "second"]).await?;
    take(&own_queue).await?.reject("never").await?;
    take(&own_queue).await?.reject("never").await?;
    let letters = own_queue.dead_letters().await?;
    assert_matches!(other_queue.delete_dead_letter(&letters[0]).await, Err(Error::Invalid(_)));
    assert!(own_queue.delete_dead_letter(&letters[0]).await?);
    assert_eq!(own_queue.dead_letters().await?, &letters[1..]);

    let receipts = service.path("ours/receipts");
    // Wait for the cleanup of the earlier receipts, so that the fault hits the deletion.
    eventually("all receipts are removed", || service.children(&receipts), Vec::is_empty).await?;
    let delete = || own_queue.delete_dead_letter(&letters[1]);
    assert!(with_fault(&proxy, ProxyFault::BeforeReply(OpCode::Multi), delete).await??);
    assert!(!own_queue.delete_dead_letter(&letters[1]).await? && !own_queue.put_back(&letters[1]).await?);
    assert!(own_queue.dead_letters().await?.is_empty() && own_queue.is_empty().await?);
    Ok(())
}

/// Regression test: an item can fit into the request that puts it but not into the request that claims it. Every `take`
/// then failed, and later items were never delivered.
#[tokio::test]
async fn item_too_large_to_claim_does_not_block_the_queue() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "queue").await?;
    client.create(&format!("{path}/qn-"), vec![b'x'; 1_048_300], CreateMode::PersistentSequential).await?;
    let queue = queue(&client, &path, QueueLayout::ZooKeeper);
    put(&queue, &["next"]).await?;
    let next = take(&queue).await?;
    assert_eq!(next.payload(), "next");
    next.ack().await?;
    // A waiting consumer must not retry the oversized item in a loop.
    assert_matches!(poll_at_most(queue.take(), 1000, Duration::from_millis(200)).await, LimitedPollOutcome::Idle);
    assert_eq!(queue.len().await?, 1);
    Ok(())
}

/// Regression test: a consumer remembered the name of an oversized item forever. After the queue was deleted and its
/// sequence numbers restarted, the consumer silently skipped the new item with that name.
#[tokio::test]
async fn new_item_with_the_name_of_an_oversized_one_is_delivered() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "queue").await?;
    let data = vec![b'x'; 1_048_300];
    let oversized = client.create(&format!("{path}/qn-"), data, CreateMode::PersistentSequential).await?.path;
    let queue = queue(&client, &path, QueueLayout::ZooKeeper);
    put(&queue, &["next"]).await?;
    take(&queue).await?.ack().await?;
    client.multi().delete(&oversized, Version::Any).delete(&path, Version::Any).commit().await?;
    put(&queue, &["new"]).await?;
    let delivery = take(&queue).await?;
    assert_eq!(delivery.item(), oversized);
    assert_eq!(delivery.payload(), "new");
    Ok(())
}

/// Regression test: after a lost reply, a producer that may not list the queue got `NOAUTH`, although its item had been
/// added.
#[tokio::test]
async fn put_without_read_permission_succeeds_after_a_lost_reply() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("queue");
    let queue = queue(&client, &path, QueueLayout::Curator).parents(MissingParentPolicy::Persistent);
    // Create the directories first, so that the fault hits a put that is applied.
    put(&queue, &["first"]).await?;
    service.set_permissions(&path, "cda").await?;
    proxy.inject(ProxyFault::BeforeReply(OpCode::Multi));
    let outcome = soon("`put` returns", put(&queue, &["second"])).await?;
    service.set_permissions(&path, "crwda").await?;
    outcome?;
    assert!(!proxy.is_armed());
    assert_eq!(drain_synced(&client, &queue).await?, ["first", "second"]);
    Ok(())
}

/// Regression test: a delayed, dead or requeued item got the default ACL of the client that moved it.
#[tokio::test]
async fn moved_item_keeps_its_acl() -> TestResult {
    let (service, client) = start_with_client().await?;
    let queue = queue(&client, &service.path("queue"), QueueLayout::Native).max_deliveries(2);
    put(&queue, &["secret"]).await?;
    let delivery = take(&queue).await?;
    service.set_permissions(delivery.item(), "rw").await?;
    client.sync(delivery.item()).await?;
    let (acl, _) = client.get_acl(delivery.item()).await?;
    delivery.nack_after(Duration::ZERO).await?;
    let delivery = take(&queue).await?;
    assert_eq!(client.get_acl(delivery.item()).await?.0, acl, "after nack_after");
    delivery.reject("no").await?;
    let letter = queue.dead_letters().await?.remove(0);
    assert_eq!(client.get_acl(&letter.path).await?.0, acl, "after reject");
    assert!(queue.put_back(&letter).await?);
    for _ in 0..2 {
        let delivery = take(&queue).await?;
        assert_eq!(client.get_acl(delivery.item()).await?.0, acl, "after put_back");
        delivery.nack().await?;
    }
    let dead_letters = async || {
        assert!(queue.try_take().await?.is_none());
        Ok(queue.dead_letters().await?)
    };
    let letters = eventually("the item reaches its limit", dead_letters, |letters| letters.len() == 1).await?;
    assert_eq!(client.get_acl(&letters[0].path).await?.0, acl, "after the delivery limit");
    Ok(())
}

/// Regression test: `put_back` deleted a newer dead letter that took the name while the client was disconnected.
#[tokio::test]
async fn interrupted_put_back_does_not_remove_a_newer_dead_letter() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (jobs, other) = (queue(&client, &service.path("queue"), QueueLayout::Curator), service.client().await?);
    put(&jobs, &["old"]).await?;
    take(&jobs).await?.reject("no").await?;
    let old = jobs.dead_letters().await?.remove(0);
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Sync));
    let replace = other.multi().delete(&old.path, Version::Any).create(&old.path, "newer", CreateMode::Persistent);
    let replace = async || Ok(replace.commit().await?);
    assert!(!during_partition(&proxy, &client, jobs.put_back(&old), replace).await?.0?);
    Ok(())
}

/// Regression test: a lagging server still showed the item's open ACL, so the dead letter was created unprotected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reject_on_a_lagging_server_keeps_the_current_acl() -> TestResult {
    let (service, follower, fast, slow) = start_with_follower().await?;
    let jobs = queue(&slow, &service.path("queue"), QueueLayout::Native);
    put(&jobs, &["secret"]).await?;
    let delivery = take(&jobs).await?;
    service.lag(follower).await?;
    let acl = world_acl("rw")?;
    fast.set_acl(delivery.item(), acl.clone(), Version::Any).await?;
    waits_for_catch_up(&service, delivery.reject("invalid")).await??;
    let letter = jobs.dead_letters().await?.pop().ok_or("no dead letter")?;
    assert_eq!(slow.get_acl(&letter.path).await?.0, acl);
    Ok(())
}

/// Regression test: counting a delivery, delaying the item, or putting back its dead letter turned its null data into
/// empty data.
#[tokio::test]
async fn item_keeps_null_data() -> TestResult {
    let (_service, client, path, jobs) = start_with_queue(QueueLayout::Native).await?;
    put(&jobs, &["claimed", "prefetched"]).await?;
    let directory = format!("{path}/items");
    let items = async || {
        let names = client.get_children(&directory).await?;
        TestResult::Ok(names.iter().map(|name| format!("{directory}/{name}")).collect::<Vec<_>>())
    };
    for item in items().await? {
        client.set_nullable_data(&item, None, Version::Any).await?;
    }
    // The first item is rejected, and the second one reaches the delivery limit.
    take(&jobs).await?.reject("no").await?;
    take(&jobs).await?.nack().await?;
    assert!(jobs.clone().max_deliveries(1).try_take().await?.is_none());
    for letter in jobs.dead_letters().await? {
        assert!(jobs.put_back(&letter).await?);
    }
    let mut deliveries = jobs.prefetch(1).into_stream();
    for _ in 0..2 {
        let delivery = soon("an item is delivered", deliveries.next()).await?.ok_or("the stream ended")??;
        delivery.nack_after(Duration::from_hours(1)).await?;
    }
    for item in items().await? {
        assert_eq!(client.get_nullable_data(&item).await?.0, None);
    }
    Ok(())
}

/// Deletes and recreates the queue at `path` in one transaction. The new queue has `items`, in the `ZooKeeper` layout.
async fn recreate_queue(client: &Client, path: &str, items: &[&'static str]) -> TestResult {
    let names = client.get_children(path).await?;
    let emptied =
        names.iter().fold(client.multi(), |multi, name| multi.delete(&format!("{path}/{name}"), Version::Any));
    let mut multi = emptied.delete(path, Version::Any).create(path, "", CreateMode::Persistent);
    for item in items {
        multi = multi.create(&format!("{path}/qn-"), *item, CreateMode::PersistentSequential);
    }
    Ok(multi.commit().await.map(drop)?)
}

/// Regression test: a lagging server still showed a deleted queue, so a take overwrote the new item of the same name.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recreated_queue_keeps_its_item_if_a_consumer_lags() -> TestResult {
    let (service, follower, fast, slow) = start_with_follower().await?;
    let (path, _locks) = (service.path("queue"), create_znode(&service, "queue-locks").await?);
    let [jobs, lagging] = [&fast, &slow].map(|client| queue(client, &path, QueueLayout::ZooKeeper));
    put(&jobs, &["old"]).await?;
    slow.sync(&path).await?;
    service.lag(follower).await?;
    recreate_queue(&fast, &path, &["new"]).await?;
    assert_eq!(waits_for_catch_up(&service, take(&lagging)).await??.payload(), "new");
    Ok(())
}

/// Regression test: after a reconnect, a take overwrote the new item of the same name, or replaced it with a dead
/// letter of the old one.
#[tokio::test]
async fn recreated_queue_keeps_its_item_if_a_take_is_interrupted() -> TestResult {
    for old in ["1", "not a number"] {
        let (service, client, proxy, other) = start_with_proxy_and_other().await?;
        let path = service.path("queue");
        put(&queue(&other, &path, QueueLayout::ZooKeeper), &[old]).await?;
        client.sync(&path).await?;
        let numbers = Queue::<u32>::at(&path).on(&client).layout(QueueLayout::ZooKeeper);
        proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Multi));
        let recreate = async || recreate_queue(&other, &path, &["2", "3"]).await;
        let taken = during_partition(&proxy, &client, numbers.take(), recreate).await?.0?;
        assert_eq!(*taken.payload(), 2, "the new items must keep their order");
    }
    Ok(())
}

/// Regression test: the delivery of an item that had been prefetched from a deleted queue overwrote the new item of the
/// same name.
#[tokio::test]
async fn recreated_queue_keeps_its_item_if_the_old_one_was_prefetched() -> TestResult {
    let (service, client, path, jobs) = start_with_queue(QueueLayout::ZooKeeper).await?;
    put(&jobs, &["old 0", "old 1"]).await?;
    let mut deliveries = jobs.prefetch(1).into_stream();
    let _first = soon("an item is delivered", deliveries.next()).await?.ok_or("the stream ended")??;
    wait_for_children(&service, &format!("{path}-locks"), 2).await?;
    recreate_queue(&client, &path, &["new 0", "new 1"]).await?;
    skip_time(Duration::from_secs(2)).await?;
    let second = soon("an item is delivered", deliveries.next()).await?.ok_or("the stream ended")??;
    assert_eq!(second.payload(), "new 1");
    Ok(())
}

/// Regression test: the write that counts a prefetched item's delivery waited for a reconnect without a check, and then
/// overwrote the new item of the same name.
#[tokio::test]
async fn recreated_queue_keeps_its_item_if_a_prefetched_delivery_waits_for_a_reconnect() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("queue");
    let jobs = queue(&client, &path, QueueLayout::ZooKeeper).loss_policy(GuardLossPolicy::Expired);
    put(&jobs, &["old 0", "old 1"]).await?;
    let mut deliveries = jobs.prefetch(1).into_stream();
    let _first = soon("an item is delivered", deliveries.next()).await?.ok_or("the stream ended")??;
    wait_for_children(&service, &format!("{path}-locks"), 2).await?;
    // The stream receives the result of the prefetch before it yields the second item.
    client.sync(&path).await?;
    proxy.partition().await;
    wait_for_disconnect(&client).await?;
    assert!(deliveries.next().now_or_never().is_none());
    recreate_queue(&other, &path, &["new 0", "new 1"]).await?;
    skip_time(Duration::from_secs(2)).await?;
    proxy.heal();
    let second = soon("an item is delivered", deliveries.next()).await?.ok_or("the stream ended")??;
    assert_eq!(second.payload(), "new 1");
    Ok(())
}

/// Deletes `lock`, recreates the queue at `path`, and claims its new item. The new lock and item have the same paths
/// and versions as in the old item's first delivery.
async fn recreate_and_take(client: &Client, path: &str, lock: &str) -> TestResult<QueueDelivery<String>> {
    client.delete(lock, Version::Any).await?;
    recreate_queue(client, path, &["new"]).await?;
    take(&queue(client, path, QueueLayout::ZooKeeper)).await
}

/// Regression test: a late `ack` or `reject` of an item from a deleted queue removed the new item of the same name.
#[tokio::test]
async fn stale_delivery_keeps_the_new_item_if_it_is_settled_late() -> TestResult {
    for rejects in [false, true] {
        let (service, slow, fast) = start_with_two_clients().await?;
        let path = service.path("queue");
        let jobs = queue(&slow, &path, QueueLayout::ZooKeeper);
        put(&jobs, &["old"]).await?;
        let late = take(&jobs).await?;
        let current = recreate_and_take(&fast, &path, late.path()).await?;
        soon("the consumer sees the loss", late.lost()).await?;
        assert_loss(if rejects { late.reject("no").await } else { late.ack().await }, GuardLossReason::NodeDeleted);
        current.ack().await?;
    }
    Ok(())
}

/// Regression test: an `ack` that was retried after a reconnect, or had waited for one, removed the new item of the
/// same name.
#[tokio::test]
async fn stale_delivery_keeps_the_new_item_if_its_ack_is_interrupted() -> TestResult {
    for is_retry in [true, false] {
        let (service, client, proxy, other) = start_with_proxy_and_other().await?;
        let path = service.path("queue");
        let jobs = queue(&client, &path, QueueLayout::ZooKeeper).loss_policy(GuardLossPolicy::Expired);
        put(&jobs, &["old"]).await?;
        let late = take(&jobs).await?;
        let lock = late.path().to_owned();
        if is_retry {
            proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Multi));
        } else {
            proxy.partition().await;
            wait_for_disconnect(&client).await?;
        }
        let recreate = async || recreate_and_take(&other, &path, &lock).await;
        let (acknowledged, current) = during_partition(&proxy, &client, late.ack(), recreate).await?;
        assert_loss(acknowledged, GuardLossReason::NodeDeleted);
        current.ack().await?;
    }
    Ok(())
}

/// Regression test: after a disconnect, `consume` handed its item back and so replaced the new item of the same name.
#[tokio::test]
async fn stale_delivery_keeps_the_new_item_if_it_is_handed_back() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("queue");
    let jobs = queue(&client, &path, QueueLayout::ZooKeeper);
    put(&jobs, &["old"]).await?;
    let (started, mut has_started) = tokio::sync::mpsc::unbounded_channel();
    let consumer = jobs.consume(1, async move |payload, _| {
        started.send(payload)?;
        std::future::pending().await
    });
    let _consumer = spawn(consumer.run());
    soon("the handler starts", has_started.recv()).await?;
    proxy.partition().await;
    let _current = recreate_and_take(&other, &path, &format!("{path}-locks/qn-0000000000")).await?;
    put(&queue(&other, &path, QueueLayout::ZooKeeper), &["next"]).await?;
    proxy.heal();
    // The consumer has one slot, so it takes another item only after it has handed back the first.
    assert_eq!(soon("the handler starts again", has_started.recv()).await?.as_deref(), Some("next"));
    assert_eq!(other.get_data(&format!("{path}/qn-0000000000")).await?.0, "new");
    Ok(())
}

/// Regression test: no event reports the deletion of an unreadable item. A consumer that had listed such an item took
/// it to be locked, and read it again every few seconds.
#[tokio::test]
async fn consumer_forgets_an_unreadable_item_that_was_deleted() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (path, items) = (service.path("queue"), service.path("queue/items"));
    let queue = Queue::<u32>::at(&path).layout(QueueLayout::Native).on(&client);
    for number in 0..4 {
        queue.put(&number).await?;
    }
    let unreadable = format!("{items}/{}", service.children(&items).await?[1]);
    service.set_permissions(&unreadable, "cdwa").await?;
    client.sync(&path).await?;
    queue.take().await?.ack().await?;
    client.delete(&unreadable, -1).await?;
    queue.take().await?.ack().await?;
    skip_time(Duration::from_secs(5)).await?;
    client.sync(&path).await?;
    let reads = proxy.request_count(OpCode::GetData);
    assert_eq!(*queue.take().await?.payload(), 3);
    assert_eq!(proxy.request_count(OpCode::GetData) - reads, 1);
    Ok(())
}
