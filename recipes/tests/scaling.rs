//! Tests that the cost of one event does not grow with the size of a recipe. They count requests, callbacks and copies.

use std::assert_matches;
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use crate::support::task_cluster::MasterWorkerFixture;
use crate::support::{
    FaultProxy, ProxyFault, TestResult, TestService, create_znode, create_znodes, eventually, soon, start_with_client,
    start_with_proxy, start_with_proxy_and_other, total_requests, with_fault,
};
use futures_util::future::try_join_all;
use futures_util::{FutureExt, StreamExt};
use menagerie_core::client::{Client, MultiBuilder};
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::cache::{CacheEvent, CacheEventStream};
use menagerie_recipes::discovery::{ServiceInstance, ServiceResolver};
use menagerie_recipes::master_worker::TaskClient;
use menagerie_recipes::queue::QueueLayout;
use menagerie_recipes::semaphore::SemaphoreLimit;
use menagerie_recipes::topic::{TopicRetentionPolicy, TopicStartPosition};
use menagerie_recipes::{
    Cache, Election, Error, Group, Lock, OptimisticTxnRunner, Queue, RwLock, Semaphore, Topic, TwoPhaseCommit,
};

const SIZE: usize = 200;
const EVENTS: usize = 20;
/// The number of names in one page of `Client::children`.
const PAGE_NAMES: usize = 1_000;
/// A number of znodes that exceeds the 4,096 events that a watch buffers by default.
const LARGE_SIZE: usize = 6_000;

/// Creates `SIZE` children of `directory`, named by their zero-padded index.
async fn fill(client: &Client, directory: &str, data: impl Fn(&str) -> String) -> TestResult {
    let names = (0..SIZE).map(|number| format!("{number:03}"));
    let create = names.fold(client.multi(), |multi, name| {
        multi.create(&format!("{directory}/{name}"), data(&name), CreateMode::Persistent)
    });
    create.commit().await?;
    Ok(())
}

/// Creates `PAGE_NAMES` sequential znodes whose paths start with `prefix`.
async fn append_page(client: &Client, prefix: &str) -> TestResult {
    let create =
        (0..PAGE_NAMES).fold(client.multi(), |multi, _| multi.create(prefix, "", CreateMode::PersistentSequential));
    create.commit().await?;
    Ok(())
}

/// Discards the events of a cache's initial contents, and returns the stream.
async fn after_initial_load<T: Send + Sync + 'static>(
    mut events: CacheEventStream<T>,
) -> TestResult<CacheEventStream<T>> {
    while !matches!(soon("the cache loads", events.next()).await?, Some(Ok(CacheEvent::Resynced))) {}
    Ok(events)
}

fn listings(proxy: &FaultProxy) -> usize {
    proxy.request_count(OpCode::GetChildren) + proxy.request_count(OpCode::GetChildren2)
}

/// Regression test: a write to an excluded or undecodable parent made the cache read all of its children again.
#[tokio::test]
async fn write_to_a_parent_does_not_list_its_children() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let [root, directory, leaf] = create_znodes(&service, ["tree", "tree/directory", "tree/directory/leaf"]).await?;
    client.sync(&leaf).await?;
    let cache = Cache::<usize>::at(&root).on(&client).without_root().await?;
    let mut events = after_initial_load(cache.events()).await?;
    let before = listings(&proxy);
    client.multi().set_data(&root, "", -1).set_data(&directory, "", -1).set_data(&leaf, "1", -1).commit().await?;
    while cache.snapshot().get(&leaf).is_none() {
        soon("the change arrives", events.next()).await?;
    }
    assert_eq!(listings(&proxy), before);
    Ok(())
}

/// Regression test: while an event stream or a snapshot was alive, every change copied the index of the whole cache.
#[tokio::test]
async fn cache_change_does_not_copy_other_entries() -> TestResult {
    let (service, client) = start_with_client().await?;
    let root = create_znode(&service, "tree").await?;
    fill(&client, &root, |_| "0".to_owned()).await?;
    let cache = Cache::<usize>::at(&root).on(&client).without_root().await?;
    let mut events = after_initial_load(cache.events()).await?;
    // A copy of an entry is one more reference to its znode.
    let references = || cache.snapshot().iter().map(Arc::strong_count).sum::<usize>();
    let (before, mut held) = (references(), Vec::new());
    for number in 1..=EVENTS {
        held.push(cache.snapshot());
        client.set_data(&format!("{root}/000"), number.to_string(), -1).await?;
        let event = soon("the change arrives", events.next()).await?;
        assert_matches!(event, Some(Ok(CacheEvent::Updated { new, .. })) if new.value == number);
    }
    assert!(references() < before + SIZE, "{} entries were copied", references() - before);
    assert_eq!((cache.snapshot().len(), held[0].iter().map(|node| node.value).sum()), (SIZE, 0));
    Ok(())
}

/// Regression test: a cache of any size read its whole tree again whenever it fell 4,096 events behind.
#[tokio::test]
async fn burst_of_changes_does_not_reload_a_large_cache() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (writer, root) = (service.client().await?, service.path("tree"));
    service.create_znode(&root).await?;
    let paths: Vec<_> = (0..LARGE_SIZE).map(|number| format!("{root}/{number}")).collect();
    paths.iter().fold(writer.multi(), |multi, path| multi.create(path, "0", CreateMode::Persistent)).commit().await?;
    client.sync("/").await?;
    let cache = Cache::<usize>::at(&root).on(&client).without_root().await?;
    let mut events = after_initial_load(cache.events()).await?;
    let before = listings(&proxy);
    // All events of one multi arrive before the reply to the first read that they cause.
    paths.iter().fold(writer.multi(), |multi, path| multi.set_data(path, "1", -1)).commit().await?;
    for _ in &paths {
        assert_matches!(soon("the change arrives", events.next()).await?, Some(Ok(CacheEvent::Updated { .. })));
    }
    assert_eq!(listings(&proxy), before);
    Ok(())
}

/// Regression test: a take listed the whole queue, however long, if 4,096 events had arrived since the previous take.
#[tokio::test]
async fn burst_of_puts_does_not_make_a_take_list_a_long_queue() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let consumer = Queue::<usize>::at(service.path("queue")).on(&client);
    let producer = Queue::<usize>::at(service.path("queue")).on(&service.client().await?);
    let batch = vec![0; PAGE_NAMES];
    let put = async |count: usize| -> TestResult {
        for _ in 0..count / batch.len() {
            producer.put_all(&batch).await?;
        }
        client.sync("/").await?;
        Ok(())
    };
    put(LARGE_SIZE).await?;
    let _first = soon("the first item arrives", consumer.take()).await??;
    put(LARGE_SIZE - batch.len()).await?;
    let before = proxy.reply_bytes();
    let _second = soon("the second item arrives", consumer.take()).await??;
    let bytes = proxy.reply_bytes() - before;
    assert!(bytes < LARGE_SIZE, "one take received {bytes} bytes");
    Ok(())
}

/// Regression test: every join or leave listed the group and rebuilt the whole member list.
#[tokio::test]
async fn group_change_does_not_list_or_copy_other_members() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = create_znode(&service, "group").await?;
    let join = |multi: MultiBuilder, id| multi.create(&format!("{path}/{id}"), "", CreateMode::Ephemeral);
    (0..SIZE).fold(client.multi(), join).commit().await?;
    let mut members = Group::at(&path).on(&client).members().await?.watch();
    let (first, before) = (members.borrow().clone(), listings(&proxy));
    for _ in 0..EVENTS {
        let member = Group::join(&path, "new").on(&other).await?;
        soon("the member appears", members.wait_for(|all| all.len() == SIZE + 1)).await??;
        member.leave().await?;
        soon("the member disappears", members.wait_for(|all| all.len() == SIZE)).await??;
    }
    assert_eq!(listings(&proxy), before);
    let last = members.borrow().clone();
    assert!(first.iter().zip(last.iter()).all(|(old, new)| std::ptr::eq(old, new)), "members were copied");
    Ok(())
}

/// Regression test: every pick ran the filters on every instance.
#[tokio::test]
async fn resolver_examines_only_changed_instances() -> TestResult {
    let (service, client) = start_with_client().await?;
    let [base, path] = create_znodes(&service, ["services", "services/web"]).await?;
    let json = |id: &str| format!(r#"{{"name":"web","id":"{id}","registrationTimeUTC":0}}"#);
    fill(&client, &path, json).await?;
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&calls);
    let count = move |_: &ServiceInstance<()>| counter.fetch_add(1, Ordering::Relaxed) < usize::MAX;
    let web = ServiceResolver::<()>::at(&base, "web").on(&client).filter(count).await?;
    let mut events = after_initial_load(web.events()).await?;
    for number in 0..EVENTS {
        client.delete(&format!("{path}/{number:03}"), -1).await?;
        soon("the change arrives", events.next()).await?;
        let picked = web.pick().ok_or("no instance")?;
        assert!(picked.id.parse::<usize>()? > number);
    }
    assert!(calls.load(Ordering::Relaxed) <= SIZE + EVENTS, "{calls:?} filter calls");
    assert_eq!(web.instances().len(), SIZE - EVENTS);
    Ok(())
}

/// Regression test: the publisher and every subscriber listed all retained messages for each new one.
#[tokio::test]
async fn topic_message_does_not_list_retained_messages() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let topic = Topic::<usize>::at(service.path("topic")).on(&client).retention(TopicRetentionPolicy::Last(EVENTS));
    let mut messages = topic.subscribe(TopicStartPosition::Now).await?;
    let before = listings(&proxy);
    for number in 0..3 * EVENTS {
        topic.publish(&number).await?;
        let message = soon("the message arrives", messages.next()).await?.ok_or("the topic ended")??;
        assert_eq!((message.payload, message.missed), (number, 0));
    }
    assert!(listings(&proxy) - before <= 3, "{} listings", listings(&proxy) - before);
    assert_eq!(topic.len().await?, EVENTS);
    topic.clone().retention(TopicRetentionPolicy::Last(7)).publish(&0).await?;
    assert_eq!(topic.len().await?, 7, "a lower limit applies at once");
    Ok(())
}

/// Regression test: every put into a bounded queue listed all items.
#[tokio::test]
async fn bounded_put_does_not_list_the_queue() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let queue = Queue::<usize>::at(service.path("queue")).on(&client).bounded(EVENTS, true);
    for number in 0..=EVENTS {
        assert_eq!(queue.put(&number).await.is_ok(), number < EVENTS);
    }
    assert_eq!(listings(&proxy), 0);
    Ok(())
}

/// Regression test: an observer listed all candidates for every new leader.
#[tokio::test]
async fn new_leader_does_not_make_observers_list_the_candidates() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = create_znode(&service, "leader").await?;
    let name = format!("{path}/_c_01234567-89ab-cdef-0123-456789abcdef-latch-");
    let mut candidates = Vec::new();
    for number in 0..=EVENTS {
        candidates.push(client.create(&name, number.to_string(), CreateMode::EphemeralSequential).await?.path);
    }
    let mut leader = Election::at(&path).on(&client).observe().await?.watch();
    let before = listings(&proxy);
    for (candidate, next) in candidates.iter().zip(1..=EVENTS) {
        client.delete(candidate, -1).await?;
        let has_taken_over = leader.wait_for(|now| now.as_ref().is_some_and(|leader| leader.id == next.to_string()));
        soon("the next candidate leads", has_taken_over).await??;
    }
    assert_eq!(listings(&proxy), before);
    Ok(())
}

/// Regression test: a contender stream read every contender again whenever one joined or left.
#[tokio::test]
async fn contender_stream_reads_only_changed_contenders() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let lock = Lock::at(service.path("lock")).on(&service.client().await?);
    let mut tickets = vec![lock.enqueue().await?];
    client.sync("/").await?;
    let mut lists = lock.clone().on(&client).watch_contenders().await?;
    for count in 1..=EVENTS {
        assert_eq!(soon("the list arrives", lists.next()).await?.ok_or("the stream ended")??.len(), count);
        tickets.push(lock.enqueue().await?);
    }
    assert!(total_requests(&proxy) <= 3 * EVENTS, "{} requests", total_requests(&proxy));
    lock.request_revoke("maintenance").await?;
    client.sync("/").await?;
    let last = soon("the list arrives", lists.next()).await?.ok_or("the stream ended")??;
    assert!(last[0].revocation.is_some(), "a contender whose data changed is read again");
    Ok(())
}

/// Checks that the reply bytes for one `is_empty` call do not grow as pages of znodes named `prefix` are added.
async fn assert_is_empty_reads_one_page(
    client: &Client,
    proxy: &FaultProxy,
    prefix: &str,
    is_empty: impl AsyncFn() -> Result<bool, Error>,
) -> TestResult {
    let mut costs = Vec::new();
    for _ in 0..3 {
        append_page(client, prefix).await?;
        let before = proxy.reply_bytes();
        assert!(!is_empty().await?);
        costs.push(proxy.reply_bytes() - before);
    }
    // The margin is for pings and watch events. It is far less than the size of another page.
    assert!(costs[2] < costs[0] + costs[0] / 2, "reply bytes for {prefix}: {costs:?}");
    Ok(())
}

#[tokio::test]
async fn queue_is_empty_reads_one_page() -> TestResult {
    // ZooKeeper has no paging, so this test always uses an embedded server.
    let service = TestService::server().await?;
    let (client, proxy) = service.client_with_proxy().await?;
    let native = (QueueLayout::Native, "items/item-100000000-000000000000||");
    for (layout, item) in [native, (QueueLayout::Kazoo, "entries/entry-100-")] {
        let path = service.path(&format!("{layout:?}"));
        let queue = Queue::<usize>::at(&path).on(&client).layout(layout);
        queue.put(&0).await?;
        let prefix = format!("{path}/{item}");
        assert_is_empty_reads_one_page(&client, &proxy, &prefix, async || queue.is_empty().await).await?;
    }
    Ok(())
}

#[tokio::test]
async fn topic_is_empty_reads_one_page() -> TestResult {
    // ZooKeeper has no paging, so this test always uses an embedded server.
    let service = TestService::server().await?;
    let (client, proxy) = service.client_with_proxy().await?;
    let topic = Topic::<usize>::at(service.path("topic")).on(&client);
    topic.publish(&0).await?;
    let prefix = service.path("topic/messages/message-");
    assert_is_empty_reads_one_page(&client, &proxy, &prefix, async || topic.is_empty().await).await?;
    assert!(!with_fault(&proxy, ProxyFault::BeforeReply(OpCode::GetChildrenPage), || topic.is_empty()).await??);
    Ok(())
}

#[tokio::test]
async fn is_empty_ignores_a_page_of_other_znodes() -> TestResult {
    let (service, client) = start_with_client().await?;
    let topic = Topic::<usize>::at(service.path("topic")).on(&client);
    assert!(topic.is_empty().await?, "the directory is missing");
    topic.publish(&0).await?;
    append_page(&client, &service.path("topic/messages/other-")).await?;
    assert!(!topic.is_empty().await?);
    client.delete(&service.path("topic/messages/message-0000000000"), -1).await?;
    assert!(topic.is_empty().await?);
    Ok(())
}

/// Runs `work`, and asserts that it needs far fewer than `SIZE` round trips on `client`.
///
/// An `exists` call separates the polls of `work`. Replies arrive in order, so all earlier requests are answered by the
/// next poll. The number of polls therefore measures round trips, regardless of the machine's speed.
async fn assert_pipelined<T>(client: &Client, work: impl IntoFuture<Output = T>) -> TestResult<T> {
    let mut work = pin!(tokio::task::unconstrained(work.into_future()));
    for _ in 0..SIZE / 4 {
        if let Some(output) = work.as_mut().now_or_never() {
            return Ok(output);
        }
        client.exists("/").await?;
    }
    Err(format!("not finished after {} round trips", SIZE / 4).into())
}

#[tokio::test]
async fn unfinished_transactions_and_votes_are_read_in_a_pipeline() -> TestResult {
    let (service, client) = start_with_client().await?;
    let transactions = TwoPhaseCommit::at(service.path("tx")).on(&client);
    let first = transactions.coordinate((0..SIZE).map(|number| number.to_string())).begin().await?;
    try_join_all((1..SIZE).map(|_| transactions.coordinate(["a"]).begin())).await?;
    let unfinished = assert_pipelined(&client, transactions.unfinished()).await??;
    assert_eq!((unfinished.len(), unfinished[0].id.as_str()), (SIZE, first.id()));
    assert_eq!(assert_pipelined(&client, first.votes()).await??.len(), SIZE);
    Ok(())
}

#[tokio::test]
async fn blind_writes_are_checked_in_a_pipeline() -> TestResult {
    let (service, client) = start_with_client().await?;
    let (root, runner) = (&service.path("data"), OptimisticTxnRunner::new().on(&client));
    service.create_znode(root).await?;
    fill(&client, root, |_| String::new()).await?;
    // Half of these znodes do not exist.
    let delete = runner
        .run(|txn| async move { (0..2 * SIZE).try_for_each(|number| txn.delete(&format!("{root}/{number:03}"))) });
    assert_pipelined(&client, delete).await??;
    assert_eq!(client.get_children(root).await?, Vec::<String>::new());
    Ok(())
}

#[tokio::test]
async fn permits_are_read_in_a_pipeline() -> TestResult {
    let (service, client) = start_with_client().await?;
    let pool = Semaphore::at(service.path("pool"), SemaphoreLimit::Fixed(SIZE as u32)).on(&client);
    let _permits = assert_pipelined(&client, pool.acquire_many(SIZE as u32)).await??;
    assert_eq!(client.get_children(&service.path("pool/leases")).await?.len(), SIZE);
    Ok(())
}

#[tokio::test]
async fn assignments_are_listed_in_a_pipeline() -> TestResult {
    let (service, client) = start_with_client().await?;
    create_znodes(&service, ["jobs", "jobs/assign"]).await?;
    fill(&client, &service.path("jobs/assign"), |_| String::new()).await?;
    let tasks = TaskClient::new().root(service.path("jobs")).on(&client);
    let task = tasks.submit_raw("echo", "").await?;
    client.create(&service.path(&format!("jobs/assign/123/{}", task.name())), "", CreateMode::Persistent).await?;
    let listed = assert_pipelined(&client, tasks.list()).await??;
    assert_eq!(listed[0].1.to_string(), "assigned to 123, attempt 1");
    Ok(())
}

/// Regression test: each of many concurrent publishers deleted all expired messages.
#[tokio::test]
async fn concurrent_publishers_share_the_deletes_of_expired_messages() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let topic = Topic::<usize>::at(service.path("topic")).on(&client).retention(TopicRetentionPolicy::Last(1));
    topic.publish(&0).await?;
    let messages: Vec<usize> = (0..SIZE).collect();
    try_join_all(messages.iter().map(|message| topic.publish(message))).await?;
    let writes = proxy.request_count(OpCode::Multi) + proxy.request_count(OpCode::Delete);
    assert!(writes < 11 * SIZE, "{writes} writes");
    assert_eq!(topic.len().await?, 1);
    Ok(())
}

/// Regression test: while one take listed the queue, every other take on the same client listed it too.
#[tokio::test]
async fn concurrent_takes_share_the_listing_of_a_queue() -> TestResult {
    const TAKES: usize = 64;
    let (service, client, proxy) = start_with_proxy().await?;
    let queue = Queue::<usize>::at(service.path("queue"));
    queue.clone().on(&service.client().await?).put_all(&(0..SIZE).collect::<Vec<_>>()).await?;
    client.sync("/").await?;
    let queue = queue.on(&client);
    try_join_all((0..TAKES).map(|_| queue.take())).await?;
    // The bound is loose for slow machines: whenever a listing lasts over a second, a waiting take starts its own.
    assert!(listings(&proxy) < TAKES, "{} listings", listings(&proxy));
    Ok(())
}

/// Regression test: the master reread all departed workers after each batch of their inboxes that it removed.
#[tokio::test]
async fn master_removes_the_inboxes_of_many_departed_workers_in_linear_time() -> TestResult {
    const WORKERS: usize = 2 * PAGE_NAMES;
    let cluster = MasterWorkerFixture::start().await?;
    let client = cluster.service.client().await?;
    cluster.service.create_znode(&cluster.root).await?;
    cluster.service.create_znode(&cluster.path("assign")).await?;
    client.sync("/").await?;
    for _ in 0..WORKERS / PAGE_NAMES {
        append_page(&client, &cluster.path("assign/worker-")).await?;
    }
    let master = cluster.master("master").await?;
    // The master lists the inboxes one by one, so the total time depends on the machine. Wait for progress instead.
    for count in (0..=WORKERS).step_by(100) {
        eventually("the master lists more inboxes", async || Ok(listings(&master.proxy)), |seen| *seen >= count)
            .await?;
    }
    cluster.wait_for_children("assign", 0).await?;
    assert!(listings(&master.proxy) < 3 * WORKERS, "{} listings", listings(&master.proxy));
    Ok(())
}

/// Regression test: each put whose reply was lost listed the whole queue, to look for overflowed sequence numbers.
#[tokio::test]
async fn put_with_a_lost_reply_does_not_list_the_queue() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let queue = Queue::<usize>::at(service.path("queue")).on(&client);
    queue.put(&0).await?;
    let before = listings(&proxy);
    with_fault(&proxy, ProxyFault::BeforeReply(OpCode::Multi), || queue.put(&1)).await??;
    assert_eq!(listings(&proxy), before);
    Ok(())
}

/// Runs `operation` on a wait queue with `length` contenders, whose holder leaves after each of the operation's round
/// trips. `marker` is the part of a contender's name that identifies the recipe.
async fn during_handovers<T>(
    client: &Client,
    path: &str,
    marker: &str,
    length: usize,
    operation: impl Future<Output = Result<T, Error>>,
) -> TestResult<T> {
    let (mut operation, mut queue) = (pin!(operation), VecDeque::new());
    for number in 0..200 {
        // Requests are served in order, so the operation's replies have arrived once this one has.
        let name = format!("{path}/_c_00000000-0000-0000-0000-{number:012}-{marker}");
        queue.push_back(client.create(&name, "", CreateMode::EphemeralSequential).await?.path);
        if let Some(holder) = (queue.len() > length).then(|| queue.pop_front()).flatten() {
            client.delete(&holder, -1).await?;
            if let Poll::Ready(result) = futures_util::poll!(&mut operation) {
                return Ok(result?);
            }
        }
    }
    Err(format!("the handovers at {path} starved the operation").into())
}

/// Regression test: `request_revoke` asked the next holder for as long as each one released before the request arrived.
#[tokio::test]
async fn revocation_request_returns_on_a_busy_lock() -> TestResult {
    let (service, client) = start_with_client().await?;
    let [lock_path, rw_path] = create_znodes(&service, ["lock", "rw"]).await?;
    let (lock, rw_lock) = (Lock::at(&lock_path).on(&client), RwLock::at(&rw_path).on(&client));
    assert!(during_handovers(&client, &lock_path, "lock-", 8, lock.request_revoke("")).await?.is_some());
    assert_eq!(during_handovers(&client, &rw_path, "__WRIT__", 8, rw_lock.request_revoke("")).await?.len(), 1);
    Ok(())
}

/// Regression test: an observer reported no leader for as long as every term was shorter than its round trip.
#[tokio::test]
async fn observer_finds_a_leader_whose_term_is_short() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "election").await?;
    let election = Election::at(&path).on(&client);
    let mut leaders = during_handovers(&client, &path, "latch-", 8, election.observe()).await?;
    assert!(leaders.now().is_some());
    client.delete(&election.candidates().await?[0].path, -1).await?;
    let last = election.candidates().await?[0].token;
    while soon("the leader changes", leaders.next()).await?.flatten().ok_or("no leader")?.epoch != last {}
    Ok(())
}

/// A listing starts over if all contenders have left, but must not do so forever.
#[tokio::test]
async fn contender_stream_yields_although_the_whole_queue_keeps_changing() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "lock").await?;
    let first_list = async { Lock::at(&path).on(&client).watch_contenders().await?.next().await.transpose() };
    assert!(during_handovers(&client, &path, "lock-", 1, first_list).await?.is_some());
    Ok(())
}

/// Runs `operation` on a lock that is never free. Its only holder is replaced after round trip number `round_trips`.
async fn across_one_handover<T>(
    client: &Client,
    path: &str,
    round_trips: usize,
    operation: impl Future<Output = Result<T, Error>>,
) -> TestResult<T> {
    let name = format!("{path}/_c_00000000-0000-0000-0000-000000000000-lock-");
    let join = || client.create(&name, "", CreateMode::EphemeralSequential);
    let (holder, mut operation) = (join().await?.path, pin!(operation));
    for _ in 0..round_trips {
        // Requests are served in order, so the operation's replies have arrived once this one has.
        client.exists("/").await?;
        if let Poll::Ready(result) = futures_util::poll!(&mut operation) {
            return Ok(result?);
        }
    }
    join().await?;
    client.delete(&holder, -1).await?;
    Ok(soon("the operation ends", operation).await??)
}

/// Regression test: if all listed contenders left before they were read, a held lock was reported as free.
#[tokio::test]
async fn held_lock_is_not_reported_as_free_during_a_handover() -> TestResult {
    let (service, client) = start_with_client().await?;
    for round_trips in 1..=3 {
        let paths = ["revoke", "list", "watch"].map(|name| format!("{name}-{round_trips}"));
        let [revoke, list, watch] = create_znodes(&service, paths.each_ref().map(String::as_str)).await?;
        let lock = |path: &str| Lock::at(path).on(&client);
        assert!(across_one_handover(&client, &revoke, round_trips, lock(&revoke).request_revoke("")).await?.is_some());
        assert_matches!(across_one_handover(&client, &list, round_trips, lock(&list).contenders()).await?[..], [_, ..]);
        let first_list = async { lock(&watch).watch_contenders().await?.next().await.transpose() };
        assert_matches!(across_one_handover(&client, &watch, round_trips, first_list).await?.as_deref(), Some([_, ..]));
    }
    Ok(())
}
