//! Tests that concurrent callers on one client do not race each other, even if each has its own handle.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use crate::support::{
    FaultProxy, ProxyFault, TestResult, create_znode, soon, start_with_client, start_with_follower_proxy,
    start_with_proxy, total_requests, wait_for_fault, wait_for_requests,
};
use futures_util::future::{join_all, try_join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};
use futures_util::{FutureExt, TryFutureExt, poll};
use menagerie_core::client::Client;
use menagerie_core::wire::OpCode;
use menagerie_recipes::codec::TextCodec;
use menagerie_recipes::counter::{CounterUpdate, IdAllocator};
use menagerie_recipes::{Counter, Error, Latch, OptimisticTxnRunner, Queue, RateLimit, Sequence, SharedValue};

const CALLERS: usize = 60;

/// Regression test: 400 concurrent additions in one process cost 150 requests each.
#[tokio::test]
async fn concurrent_additions_share_their_requests() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let counter = || Counter::at(service.path("count")).on(&client);
    let updates = try_join_all((0..CALLERS).map(async |_| counter().add(2).await)).await?;
    assert!(total_requests(&proxy) < CALLERS, "{} requests", total_requests(&proxy));
    assert!(updates.iter().all(|update| update.post == update.pre + 2));
    assert_eq!(updates.iter().map(|update| update.pre).collect::<BTreeSet<_>>().len(), CALLERS);
    assert_eq!(counter().get().await?, 2 * CALLERS as i64);
    Ok(())
}

/// Regression test: allocators on one client raced for their counter.
#[tokio::test]
async fn concurrent_id_allocators_share_their_requests() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let next = async |_| IdAllocator::of(Counter::at(service.path("ids")).on(&client), 10).next().await;
    let ids = try_join_all((0..CALLERS).map(next)).await?;
    assert!(total_requests(&proxy) < CALLERS, "{} requests", total_requests(&proxy));
    assert_eq!(BTreeSet::from_iter(ids).len(), CALLERS);
    Ok(())
}

/// Regression test: decrements on one client raced each other.
#[tokio::test]
async fn concurrent_decrements_share_their_requests() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let count_down = async |_| Latch::at(service.path("latch"), 50).on(&client).count_down().await;
    let mut remaining = try_join_all((0..CALLERS).map(count_down)).await?;
    assert!(total_requests(&proxy) < CALLERS, "{} requests", total_requests(&proxy));
    remaining.sort_unstable();
    assert_eq!(remaining, [vec![0; CALLERS - 50], (0..50).collect()].concat());
    Ok(())
}

/// Regression test: unconditional writes on one client raced each other.
#[tokio::test]
async fn concurrent_shared_value_writes_share_their_requests() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let open = |_| SharedValue::open(service.path("value"), 0).on(&client).into_future();
    let values = try_join_all((0..CALLERS).map(open)).await?;
    let before = total_requests(&proxy);
    try_join_all(values.iter().zip(1..).map(async |(value, number)| value.set(&number).await)).await?;
    assert!(total_requests(&proxy) - before < CALLERS, "{} requests", total_requests(&proxy) - before);
    assert_ne!(values[0].get().await?.value, 0);
    Ok(())
}

/// Regression test: permit requests on one client raced each other.
#[tokio::test]
async fn concurrent_permit_requests_share_their_requests() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let limit = || RateLimit::at(service.path("limit"), 40, Duration::from_hours(24)).on(&client);
    let granted = try_join_all((0..CALLERS).map(async |_| limit().try_acquire().await)).await?;
    assert!(total_requests(&proxy) < CALLERS, "{} requests", total_requests(&proxy));
    assert_eq!(granted.iter().filter(|is_granted| **is_granted).count(), 40);
    Ok(())
}

/// Regression test: puts into a bounded queue raced for the version of its directory.
#[tokio::test]
async fn concurrent_bounded_puts_do_not_race() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let queue = || Queue::<usize>::at(service.path("queue")).on(&client).bounded(CALLERS, false);
    try_join_all((0..CALLERS).map(|number| queue().put(&number).into_future())).await?;
    assert!(total_requests(&proxy) < 4 * CALLERS, "{} requests", total_requests(&proxy));
    assert_eq!(queue().len().await?, CALLERS);
    Ok(())
}

/// Regression test: when each waiting `take` had its own `Queue` handle, all of them tried to claim every new item.
#[tokio::test]
async fn waiting_takes_do_not_race_for_an_item() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let queue = || Queue::<usize>::at(service.path("queue")).on(&client);
    let producer = Queue::<usize>::at(service.path("queue")).on(&service.client().await?);
    producer.put(&0).await?;
    producer.take().await?.ack().await?;
    let mut takes: FuturesUnordered<_> = (0..CALLERS).map(async |_| queue().take().await).collect();
    for number in 0..10 {
        producer.put(&number).await?;
        soon("an item is delivered", takes.next()).await?.ok_or("no take is left")??.ack().await?;
    }
    assert!(proxy.request_count(OpCode::Multi) <= 20, "{} multis", proxy.request_count(OpCode::Multi));
    Ok(())
}

/// Regression test: transactions on one client kept conflicting with each other after their first attempt.
#[tokio::test]
async fn conflicting_transactions_retry_one_at_a_time() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = &create_znode(&service, "sum").await?;
    client.set_data(path, "0", -1).await?;
    let runner = OptimisticTxnRunner::new().on(&client).witnesses(service.path("witnesses")).attempts(4);
    let increment = |_| {
        runner.run(move |txn| async move {
            let sum: usize = txn.get(path).await?.unwrap_or(0);
            txn.set(path, &(sum + 1))
        })
    };
    try_join_all((0..CALLERS).map(increment)).await?;
    assert_eq!(client.get_data(path).await?.0, CALLERS.to_string());
    Ok(())
}

#[tokio::test]
async fn combined_updates_have_separate_results_and_apply_once() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let counter = Counter::at(service.path("count")).on(&client);
    counter.set(10).await?;
    proxy.inject(ProxyFault::BeforeReply(OpCode::Multi));
    let (first, overflow, mismatch, last) =
        tokio::join!(counter.add(1), counter.add(i64::MAX), counter.compare_and_set(0, 5), counter.add(1));
    assert_matches!(overflow, Err(Error::Invalid(_)));
    assert_eq!((first?.post + last?.post, mismatch?), (23, None));
    assert_eq!(counter.get().await?, 12);
    assert!(!proxy.is_armed(), "the fault did not fire");
    Ok(())
}

/// Regression test: if the outcome of a combined write was unknown, a compare-and-set that had not matched failed with
/// `Indeterminate` too, although it had written nothing.
#[tokio::test]
async fn mismatched_compare_and_set_is_not_indeterminate() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let counter = Counter::at(service.path("count")).on(&client).without_receipts();
    counter.set(10).await?;
    proxy.inject(ProxyFault::BeforeReply(OpCode::SetData));
    let (added, mismatch) = tokio::join!(counter.add(1), counter.compare_and_set(0, 5));
    assert_matches!(added, Err(Error::Indeterminate { .. }));
    assert_eq!(mismatch?, None);
    Ok(())
}

/// Regression test: if the outcome of creating the znode was unknown, the updates that were queued behind the create
/// failed with `Indeterminate` too, although they had not been sent.
#[tokio::test]
async fn update_behind_a_lost_create_is_not_indeterminate() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let counter = Counter::at(service.path("count")).on(&client).without_receipts();
    proxy.inject(ProxyFault::BeforeReply(OpCode::Create2));
    let (created, added) = tokio::join!(counter.set(0), counter.add(5));
    assert_matches!(created, Err(Error::Indeterminate { .. }));
    assert_eq!(added?, CounterUpdate { pre: 0, post: 5 });
    Ok(())
}

#[tokio::test]
async fn cancelled_update_does_not_affect_the_others() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let counter = Counter::at(service.path("count")).on(&client);
    counter.set(0).await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::GetData));
    let [mut cancelled, mut kept] = [100, 1].map(|amount| counter.add(amount).boxed());
    assert!(poll!(&mut cancelled).is_pending() && poll!(&mut kept).is_pending());
    wait_for_fault(&proxy).await?;
    drop(cancelled);
    proxy.heal();
    assert_eq!(soon("the addition returns", kept).await??, CounterUpdate { pre: 0, post: 1 });
    wait_for_requests(&proxy, OpCode::Delete, 2).await
}

#[tokio::test]
async fn oversized_value_fails_only_its_own_write() -> TestResult {
    let (service, client) = start_with_client().await?;
    let value = SharedValue::open_as(TextCodec, service.path("value"), String::new()).on(&client).await?;
    let texts = ["small".to_owned(), "x".repeat(2 << 20)];
    let results = join_all(texts.iter().map(|text| value.set(text))).await;
    assert!(results[0].is_ok() && results[1].is_err(), "{results:?}");
    assert_eq!(value.get().await?.value, "small");
    Ok(())
}

/// Regression test: when the znode had to be recreated, one oversized value failed every write combined with it.
#[tokio::test]
async fn oversized_value_for_a_missing_znode_fails_only_its_own_write() -> TestResult {
    let (service, client) = start_with_client().await?;
    let value = SharedValue::open_as(TextCodec, service.path("value"), String::new()).on(&client).await?;
    client.delete(value.path(), -1).await?;
    let (large, small) = ("x".repeat(8 << 20), "small".to_owned());
    let (oversized, fitting) = tokio::join!(value.set(&large), value.set(&small));
    assert!(oversized.is_err());
    fitting?;
    assert_eq!(value.get().await?.value, small);
    Ok(())
}

/// Regression test: a call that was no longer polled, as in a `select!` whose other branch runs, held the allocator's
/// mutex and blocked all other calls.
#[tokio::test]
async fn paused_id_request_does_not_block_other_callers() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let ids = IdAllocator::of(Counter::at(service.path("ids")).on(&client), 10);
    proxy.partition().await;
    let mut paused = ids.next().boxed();
    assert!(poll!(&mut paused).is_pending());
    proxy.heal();
    let other = soon("the other caller gets an id", ids.next()).await??;
    assert_eq!(BTreeSet::from([paused.await?, other]), BTreeSet::from([0, 1]));
    Ok(())
}

/// Regression test: a reservation was cancelled together with its oldest caller. If calls with a timeout arrived
/// steadily, the oldest one never had enough time left, so after one stall all calls kept timing out.
#[tokio::test]
async fn id_reservation_continues_after_its_first_caller_leaves() -> TestResult {
    let (service, follower, proxy) = start_with_follower_proxy().await?;
    let (client, counter) = (proxy.client().await?, Counter::at(service.path("ids")));
    counter.clone().on(&service.client().await?).set(1).await?;
    client.sync("/").await?;
    let ids = IdAllocator::of(counter.on(&client), 10);
    service.lag(follower).await?;
    let [mut first, mut second] = [(); 2].map(|()| ids.next().boxed());
    assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
    wait_for_requests(&proxy, OpCode::Multi, 1).await?;
    drop(first);
    tokio::task::yield_now().await;
    service.catch_up();
    assert!(soon("the second caller gets an id", second).await?? <= 10, "the first chunk was abandoned");
    Ok(())
}

/// Regression test: a compare-and-set that did not match was repeated until the counter stayed the same for a whole
/// `sync`, which a busy counter never does.
#[tokio::test]
async fn mismatched_compare_and_set_does_not_wait_for_writers_to_pause() -> TestResult {
    let (service, follower, proxy) = start_with_follower_proxy().await?;
    let leader = service.members().ok_or("no ensemble")?.leader().await;
    let counter = Counter::at(service.path("count")).on(&proxy.client().await?);
    let on_leader = counter.clone().on(&service.client_at(leader).await?);
    on_leader.set(1).await?;
    counter.get().await?;
    service.lag(follower).await?;
    on_leader.set(2).await?;
    let syncs = proxy.request_count(OpCode::Sync);
    let mut mismatch = counter.compare_and_set(99, 100).boxed();
    assert!(poll!(&mut mismatch).is_pending());
    wait_for_requests(&proxy, OpCode::Sync, syncs + 1).await?;
    service.catch_up();
    assert_eq!((mismatch.await?, proxy.request_count(OpCode::Sync)), (None, syncs + 1));
    Ok(())
}

/// Regression test: `set` was a compare-and-set, so it never finished if another client wrote once per round trip.
#[tokio::test]
async fn shared_value_set_does_not_conflict_with_other_writers() -> TestResult {
    let (service, follower, proxy) = start_with_follower_proxy().await?;
    let leader = service.members().ok_or("no ensemble")?.leader().await;
    let on_leader = SharedValue::open(service.path("value"), 0).on(&service.client_at(leader).await?).await?;
    let on_follower = SharedValue::open(service.path("value"), 0).on(&proxy.client().await?).await?;
    service.lag(follower).await?;
    on_leader.set(&1).await?;
    let multis = proxy.request_count(OpCode::Multi);
    let mut set = on_follower.set(&2).boxed();
    assert!(poll!(&mut set).is_pending());
    wait_for_requests(&proxy, OpCode::Multi, multis + 1).await?;
    service.catch_up();
    set.await?;
    assert_eq!((on_follower.get().await?.value, proxy.request_count(OpCode::Multi)), (2, multis + 1));
    Ok(())
}

/// Runs `call` once, and then `CALLERS` times concurrently while the replies to their `op` requests are lost. Returns
/// the proxy that counted the requests.
async fn lose_concurrent_replies<F>(op: OpCode, call: impl Fn(&Client, String) -> F) -> TestResult<FaultProxy>
where
    F: Future<Output = Result<(), Error>>,
{
    let (service, follower, proxy) = start_with_follower_proxy().await?;
    let (client, path) = (proxy.client().await?, service.path("directory"));
    call(&client, path.clone()).await?;
    let sent = proxy.request_count(op);
    service.lag(follower).await?;
    let lose_replies = async {
        wait_for_requests(&proxy, op, sent + CALLERS).await?;
        proxy.cut();
        service.catch_up();
        TestResult::Ok(())
    };
    let (called, lost) = tokio::join!(try_join_all((0..CALLERS).map(|_| call(&client, path.clone()))), lose_replies);
    called?;
    lost.map(|()| proxy)
}

/// Regression test: after a lost connection, each pending call listed the whole directory to find its znode.
#[tokio::test]
async fn creates_with_lost_replies_share_a_listing() -> TestResult {
    let next = |client: &Client, path| Sequence::next(path).on(client).into_future().map_ok(drop);
    let proxy = lose_concurrent_replies(OpCode::Create2, next).await?;
    // The first call also creates the parents.
    assert!(proxy.request_count(OpCode::Create2) < CALLERS + 10, "a call did not find its znode");
    let listings = proxy.request_count(OpCode::GetChildren);
    assert!(listings < CALLERS / 4, "{listings} listings");
    Ok(())
}

/// Regression test: after a lost connection, each pending write above 4 KiB tested the server's request size limit with
/// two more writes, one caller at a time.
#[tokio::test]
async fn large_writes_with_lost_replies_share_a_size_probe() -> TestResult {
    let put = |client: &Client, path| Queue::<String>::at(path).on(client).put(&"x".repeat(5_000)).into_future();
    let proxy = lose_concurrent_replies(OpCode::Multi, put).await?;
    // Each put is sent twice.
    let multis = proxy.request_count(OpCode::Multi);
    assert!(multis < 2 * CALLERS + CALLERS / 2, "{multis} multis");
    Ok(())
}
