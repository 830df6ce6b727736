//! Tests for the guarantees of `Counter` and `IdAllocator`.

use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::support::{
    FaultProxy, LimitedPollOutcome, ProxyFault, TestResult, TestService, WAIT_TIMEOUT, create_znode, during_partition,
    eventually, lost_messages, poll_at_most, soon, spawn, start_with_client, start_with_proxy,
    start_with_proxy_and_other, with_fault,
};
use menagerie_core::client::Version;
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::counter::{Counter, CounterByteLayout, CounterUpdate, IdAllocator};
use menagerie_recipes::{Error, with_client};

#[tokio::test]
async fn get_add_set_and_compare_and_set_work() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("deep/down/count");
    let counter = Counter::at(&path).on(&client);
    assert_eq!(counter.get().await?, 0);
    assert_eq!(counter.compare_and_set(1, 2).await?, None);
    assert!(client.exists(&path).await?.is_none(), "a failed compare-and-set must not create the znode");
    assert_eq!(counter.add(5).await?, CounterUpdate { pre: 0, post: 5 });
    assert_eq!(counter.add(-7).await?, CounterUpdate { pre: 5, post: -2 });
    assert_eq!(counter.set(40).await?, CounterUpdate { pre: -2, post: 40 });
    assert_eq!(counter.compare_and_set(40, 41).await?, Some(CounterUpdate { pre: 40, post: 41 }));
    assert_eq!(counter.compare_and_set(40, 42).await?, None);
    let ambient = with_client(client.clone(), async { Counter::at(&path).get().await }).await?;
    assert_eq!(ambient, 41);
    eventually("the receipts are removed", || service.children(&path), Vec::is_empty).await?;
    Ok(())
}

/// Regression test: every read tried to delete a receipt (the znode that proves a write was applied) although it had
/// created none, which cost a quorum write.
#[tokio::test]
async fn reading_a_counter_does_not_write() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("count");
    let counter = Counter::at(&path).on(&client);
    counter.add(1).await?;
    eventually("the receipt is removed", || service.children(&path), Vec::is_empty).await?;
    proxy.inject(ProxyFault::BeforeRequest(OpCode::Delete));
    for _ in 0..100 {
        assert_eq!(counter.get().await?, 1);
        assert!(proxy.is_armed(), "a read sent a delete request");
    }
    Ok(())
}

#[tokio::test]
async fn encoding_matches_curator_and_overflow_is_rejected() -> TestResult {
    let (service, client) = start_with_client().await?;
    let (long, int) = (service.path("long"), service.path("int"));
    service.create_znode(&long).await?;
    client.set_data(&long, &[0, 0, 0, 0, 0, 0, 1, 0][..], Version::Any).await?;
    assert_eq!(Counter::at(&long).on(&client).add(1).await?, CounterUpdate { pre: 256, post: 257 });
    assert_eq!(client.get_data(&long).await?.0, &[0, 0, 0, 0, 0, 0, 1, 1][..]);
    let small = Counter::at(&int).on(&client).layout(CounterByteLayout::Int);
    small.set(i64::from(i32::MAX)).await?;
    assert_eq!(client.get_data(&int).await?.0, &[0x7f, 0xff, 0xff, 0xff][..]);
    assert_matches!(small.add(1).await, Err(Error::Invalid(_)));
    assert_eq!(small.get().await?, i64::from(i32::MAX));
    assert_matches!(Counter::at(&int).on(&client).get().await, Err(Error::Malformed { .. }));
    let full = Counter::at(&long).on(&client);
    full.set(i64::MAX).await?;
    assert_matches!(full.add(1).await, Err(Error::Invalid(_)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_additions_are_not_lost() -> TestResult {
    const ADDERS: i64 = 4;
    const EACH: i64 = 10;
    let service = TestService::start().await?;
    let path = service.path("count");
    let mut tasks = Vec::new();
    for number in 0..ADDERS {
        let client = service.client().await?;
        let counter = Counter::at(&path).on(&client);
        let counter = if number % 2 == 0 { counter.without_receipts() } else { counter };
        tasks.push(spawn(async move {
            let mut posts = Vec::new();
            for _ in 0..EACH {
                posts.push(counter.add(1).await?.post);
            }
            Ok::<_, Error>(posts)
        }));
    }
    let mut all = BTreeSet::new();
    for task in tasks {
        all.extend(soon("the adder finishes", task).await???);
    }
    assert_eq!(all, (1..=ADDERS * EACH).collect(), "each addition must return a distinct value");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_19_addition_applies_once_despite_a_lost_reply_and_other_writers() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("count");
    let (counter, rival) = (Counter::at(&path).on(&client), Counter::at(&path).on(&other));
    counter.add(0).await?;
    for fault in lost_messages(OpCode::Multi) {
        let start = counter.get().await?;
        // While the first client is disconnected, a second client adds the same amount. It writes either the same value
        // or the next one.
        proxy.inject_partition(fault);
        let rival_adds = async || Ok(rival.add(1).await?.pre - start);
        let (applied, applied_before) = during_partition(&proxy, &client, counter.add(1), rival_adds).await?;
        let applied = applied?;
        assert_eq!(applied.post - applied.pre, 1);
        assert_eq!(applied.pre - start, 1 - applied_before, "wrong previous value, {fault:?}");
        other.sync(&path).await?;
        assert_eq!(rival.get().await?, start + 2, "each addition must apply once, {fault:?}");
    }
    eventually("the receipts are removed", || service.children(&path), Vec::is_empty).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_19_add_without_receipts_is_indeterminate_if_another_client_writes_the_same_value() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("count");
    let (counter, rival) = (Counter::at(&path).on(&client).without_receipts(), Counter::at(&path).on(&other));
    counter.set(1).await?;
    // With no other writer, the client can prove that the lost request was not applied, and retries it.
    let added = with_fault(&proxy, ProxyFault::BeforeRequest(OpCode::SetData), || counter.add(1)).await??;
    assert_eq!(added, CounterUpdate { pre: 1, post: 2 });
    // Another client writes the same value at the version that the lost request would have produced, so the outcome is
    // unknown.
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::SetData));
    let (unknown, theirs) = during_partition(&proxy, &client, counter.add(1), async || Ok(rival.add(1).await?)).await?;
    assert_eq!(theirs, CounterUpdate { pre: 2, post: 3 });
    assert_matches!(unknown, Err(Error::Indeterminate { .. }));
    client.sync(&path).await?;
    assert_eq!(counter.get().await?, 3);
    // A different value at that version proves that the lost request was not applied.
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::SetData));
    let (added, _) = during_partition(&proxy, &client, counter.add(1), async || Ok(rival.add(10).await?)).await?;
    assert_eq!(added?, CounterUpdate { pre: 13, post: 14 });
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_expiry_before_the_reply_is_indeterminate() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let counter = Counter::at(service.path("count")).on(&client);
    counter.add(1).await?;
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Multi));
    let expire = async || service.expire(&client).await;
    let (unknown, ()) = during_partition(&proxy, &client, counter.add(1), expire).await?;
    assert_matches!(unknown, Err(error @ Error::Indeterminate { .. }) if error.is_session_over());
    assert_eq!(soon("an addition after the expiry returns", counter.add(1)).await??.post, 3);
    Ok(())
}

#[tokio::test]
async fn addition_that_never_arrived_is_repeated_in_the_new_session() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let counter = Counter::at(service.path("count")).on(&client);
    counter.add(1).await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Multi));
    let (added, ()) = during_partition(&proxy, &client, counter.add(1), async || service.expire(&client).await).await?;
    assert_eq!(added?.post, 2);
    Ok(())
}

#[tokio::test]
async fn deleted_counter_restarts_at_zero() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("count");
    let counter = Counter::at(&path).on(&client);
    counter.add(7).await?;
    eventually("the receipts are removed", || service.children(&path), Vec::is_empty).await?;
    client.delete(&path, Version::Any).await?;
    assert_eq!(counter.add(1).await?, CounterUpdate { pre: 0, post: 1 });
    Ok(())
}

#[tokio::test]
async fn cancelled_addition_leaves_no_receipt() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("count");
    let counter = Counter::at(&path).on(&client);
    counter.add(0).await?;
    for polls in 1.. {
        match poll_at_most(counter.add(1), polls, WAIT_TIMEOUT).await {
            LimitedPollOutcome::Ready(done) => {
                done?;
                break;
            }
            polled => assert!(polls < 60 && matches!(polled, LimitedPollOutcome::LimitReached), "{polls}"),
        }
    }
    client.create(&format!("{path}/after"), "", CreateMode::Persistent).await?;
    eventually("the receipts are removed", || service.children(&path), |names| names == &["after"]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ids_are_unique_across_processes_and_cost_a_write_per_chunk() -> TestResult {
    const EACH: usize = 25;
    let service = TestService::start().await?;
    let proxy = FaultProxy::start(service.hosts()).await?;
    let path = service.path("ids");
    let mut tasks = Vec::new();
    for _ in 0..3 {
        let client = proxy.client().await?;
        let ids = Arc::new(IdAllocator::of(Counter::at(&path).on(&client), 10));
        for _ in 0..2 {
            let ids = Arc::clone(&ids);
            tasks.push(spawn(async move {
                let mut got = Vec::new();
                for _ in 0..EACH {
                    got.push(ids.next().await?);
                }
                Ok::<_, Error>(got)
            }));
        }
    }
    let mut all = BTreeSet::new();
    for task in tasks {
        let got = soon("the task gets its ids", task).await???;
        assert!(got.is_sorted(), "ids from one handle must increase");
        all.extend(got);
    }
    assert_eq!(all.len(), 6 * EACH, "ids must be unique");
    // Each of the three handles hands out 50 ids, which takes 5 chunks of 10 regardless of contention.
    assert_eq!(Counter::at(&path).on(&service.client().await?).get().await?, 150);
    let writes = service.client().await?.get_data(&path).await?.1.version;
    assert!(writes <= 15, "{writes} writes for 15 chunks");
    let none = IdAllocator::of(Counter::at(&path).on(&service.client().await?), 0).next().await;
    assert_matches!(none, Err(Error::Invalid(_)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chunk_with_an_indeterminate_reservation_is_skipped() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let ids = IdAllocator::of(Counter::at(service.path("ids")).on(&client).without_receipts(), 10);
    assert_eq!(ids.next().await?, 0);
    for _ in 1..10 {
        ids.next().await?;
    }
    // The client cannot prove that it reserved the chunk 10..=19, so it skips that chunk.
    assert_eq!(with_fault(&proxy, ProxyFault::BeforeReply(OpCode::SetData), || ids.next()).await??, 20);
    Ok(())
}

/// Regression test: Kazoo's `Counter` creates its znode without data, which `CounterByteLayout::Int` reported as
/// malformed.
#[tokio::test]
async fn empty_znode_created_by_kazoo_counts_as_zero() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "count").await?;
    client.sync(&path).await?;
    let counter = Counter::at(&path).on(&client).layout(CounterByteLayout::Int);
    assert_eq!(counter.get().await?, 0);
    assert_eq!(counter.add(2).await?, CounterUpdate { pre: 0, post: 2 });
    assert_eq!(client.get_data(&path).await?.0, &[0, 0, 0, 2][..]);
    Ok(())
}
