//! Tests for the guarantees of `Semaphore`.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::{
    ProxyFault, TestResult, TestService, assert_loss, create_znode, during_partition, eventually, lost_messages, soon,
    spawn, start_with_client, start_with_proxy, start_with_proxy_and_other, start_with_watch_limit, wait_for_children,
    wait_for_fault, wait_for_requests, with_fault,
};
use bytes::Bytes;
use menagerie_core::client::{self, Client, Version};
use menagerie_core::inspect::recipes::{RecipeScanZnodeSource, RecipeScanner};
use menagerie_core::wire::{CreateMode, OpCode, Stat};
use menagerie_recipes::semaphore::{Semaphore, SemaphoreLimit};
use menagerie_recipes::{Error, GuardLossPolicy, GuardLossReason, Lock, MissingParentPolicy, with_client};

/// Starts a service and connects a client. Also returns the path of a semaphore and its handle.
async fn start_with_pool(limit: SemaphoreLimit) -> TestResult<(TestService, Client, String, Semaphore)> {
    let (service, client) = start_with_client().await?;
    let path = service.path("pool");
    let pool = Semaphore::at(&path, limit).on(&client);
    Ok((service, client, path, pool))
}

#[tokio::test]
async fn permits_are_granted_in_fifo_order() -> TestResult {
    let (service, client, path, pool) = start_with_pool(SemaphoreLimit::Fixed(2)).await?;
    let one = pool.acquire().payload("host-1").await?;
    let two = pool.try_acquire().await?.ok_or("one permit should be available")?;
    assert!(pool.try_acquire().await?.is_none());
    assert!(service.children(&format!("{path}/locks")).await?.is_empty(), "a failed attempt must leave no znode");
    let names = service.children(&format!("{path}/leases")).await?;
    assert!(names.len() == 2 && names.iter().all(|name| name.starts_with("_c_") && name.contains("-lease-000000000")));
    let both = spawn(pool.acquire_many(2).payload("host-2").into_future());
    eventually("the waiter is queued", || waiters(&pool), |count| *count == 1).await?;
    let late = spawn(pool.acquire().into_future());
    eventually("the second waiter is queued", || waiters(&pool), |count| *count == 2).await?;
    assert_eq!(pool.waiters().await?[0].payload, "host-2");
    one.release().await?;
    // One permit is free, but the first waiter needs two and later contenders must not overtake it.
    assert!(pool.try_acquire().await?.is_none());
    assert!(!both.is_finished() && !late.is_finished());
    drop(two);
    let both = soon("the first waiter acquires both permits", both).await???;
    let holders = pool.holders().await?;
    assert_eq!(holders.iter().map(|holder| &holder.payload[..]).collect::<Vec<_>>(), [b"host-2", b"host-2"]);
    assert!(holders.iter().all(|holder| holder.session == client.session_id()));
    assert_eq!((both.count(), both.token()), (2, holders[0].token));
    both.release().await?;
    soon("the second waiter acquires a permit", late).await???.release().await?;
    assert_eq!(service.children(&format!("{path}/leases")).await?, Vec::<String>::new());
    Ok(())
}

async fn waiters(pool: &Semaphore) -> TestResult<usize> {
    Ok(pool.waiters().await?.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_permits_never_exceed_the_limit() -> TestResult {
    const PERMITS: usize = 3;
    let service = TestService::start().await?;
    let path = service.path("pool");
    let held_permits = Arc::new(AtomicUsize::new(0));
    let mut tasks = Vec::new();
    for number in 0..8 {
        let client = service.client().await?;
        let pool = Semaphore::at(&path, SemaphoreLimit::Fixed(PERMITS as u32)).on(&client);
        let held_permits = Arc::clone(&held_permits);
        tasks.push(spawn(async move {
            for round in 0..5 {
                let count = 1 + (number + round) % PERMITS;
                let permit = pool.acquire_many(count as u32).await?;
                let before = held_permits.fetch_add(count, Ordering::SeqCst);
                assert!(before + count <= PERMITS, "{} permits are held", before + count);
                tokio::task::yield_now().await;
                held_permits.fetch_sub(count, Ordering::SeqCst);
                permit.release().await?;
            }
            Ok::<_, Error>(())
        }));
    }
    for task in tasks {
        soon("the task finishes its rounds", task).await???;
    }
    Ok(())
}

#[tokio::test]
async fn release_wakes_only_the_first_waiter() -> TestResult {
    const WAITERS: usize = 5;
    let (service, client, proxy) = start_with_proxy().await?;
    let pool = Semaphore::at(service.path("pool"), SemaphoreLimit::Fixed(1)).on(&client);
    let mut permit = pool.acquire().await?;
    let head_listings = proxy.request_count(OpCode::GetChildren2) + 1;
    let queue_listings = proxy.request_count(OpCode::GetChildren) + WAITERS;
    // Inspect the queue with another client, so that the proxy counts only the listings of the contenders.
    let observer = pool.clone().on(&service.client().await?);
    let mut tasks = Vec::new();
    for number in 0..WAITERS {
        tasks.push(spawn(pool.acquire().into_future()));
        eventually("the waiter is queued", || waiters(&observer), |count| *count == number + 1).await?;
    }
    // Each waiter lists the queue once, some time after its znode appears.
    wait_for_requests(&proxy, OpCode::GetChildren, queue_listings).await?;
    // The holder and each waiter watch their own znode. The first waiter also has a child watch, which
    // `TestService::watches` does not count on an external service.
    eventually("all waiters have set their watches", || service.watches(), |count| *count > WAITERS).await?;
    let lease_listings = async || Ok(proxy.request_count(OpCode::GetChildren2));
    eventually("the first waiter lists leases", lease_listings, |seen| *seen == head_listings).await?;
    let listings_before = (proxy.request_count(OpCode::GetChildren), proxy.request_count(OpCode::GetChildren2));
    for task in tasks {
        permit.release().await?;
        permit = soon("the next waiter acquires the permit", task).await???;
    }
    // A release wakes only the first waiter, which lists the leases again. Its successor then lists the queue once, and
    // lists the leases once if the permit is already free or twice otherwise. Each new holder also lists the
    // semaphore's own znode, to check that it is not used as a lock.
    assert_eq!(proxy.request_count(OpCode::GetChildren) - listings_before.0, (WAITERS - 1) + WAITERS);
    let lease_listings = proxy.request_count(OpCode::GetChildren2) - listings_before.1;
    assert!((WAITERS..2 * WAITERS).contains(&lease_listings), "{lease_listings}");
    Ok(())
}

#[tokio::test]
async fn waiters_follow_changes_of_a_shared_permit_count() -> TestResult {
    let (service, client) = start_with_client().await?;
    let (path, count) = (service.path("pool"), service.path("deep/count"));
    let pool = Semaphore::at(&path, SemaphoreLimit::Shared(count.clone())).on(&client);
    assert_matches!(pool.acquire().await, Err(Error::Client(error)) if error.is_no_node());
    pool.resize(1).await?;
    assert_eq!(client.get_data(&count).await?.0, &1i32.to_be_bytes()[..]);
    let one = pool.acquire().await?;
    let three = spawn(pool.acquire_many(3).into_future());
    eventually("the waiter is queued", || waiters(&pool), |count| *count == 1).await?;
    let late = spawn(pool.acquire().into_future());
    eventually("the second waiter is queued", || waiters(&pool), |count| *count == 2).await?;
    // Write the count in the format of Curator's `SharedCount`.
    client.set_data(&count, 5i32.to_be_bytes().to_vec(), Version::Any).await?;
    let three = soon("the first waiter acquires three permits", three).await???;
    let late = soon("the second waiter acquires a permit", late).await???;
    assert_eq!(pool.holders().await?.len(), 5);
    // Shrink below the number of held permits. Holders keep theirs, and new acquisitions wait until enough are
    // released.
    pool.resize(2).await?;
    assert!(one.is_valid() && three.is_valid() && late.is_valid());
    late.release().await?;
    one.release().await?;
    assert!(pool.try_acquire().await?.is_none());
    three.release().await?;
    let two = pool.acquire_many(2).await?;
    assert!(pool.try_acquire().await?.is_none());
    drop(two);
    client.set_data(&count, "seven", Version::Any).await?;
    assert_matches!(pool.acquire().await, Err(Error::Malformed { .. }));
    Ok(())
}

/// Regression test: an empty znode as the shared limit caused `Malformed`, although that is how Kazoo's `Counter`
/// stores its initial 0.
#[tokio::test]
async fn empty_shared_limit_counts_as_zero() -> TestResult {
    let (service, client) = start_with_client().await?;
    let count = create_znode(&service, "count").await?;
    client.sync(&count).await?;
    let pool = Semaphore::at(service.path("pool"), SemaphoreLimit::Shared(count)).on(&client);
    assert!(pool.try_acquire().await?.is_none());
    pool.resize(1).await?;
    assert!(pool.try_acquire().await?.is_some());
    Ok(())
}

/// Regression test: a contender read the shared limit, lost its connection, and then compared the old limit with the
/// current leases. It got a permit although none had been free at any time.
#[tokio::test]
async fn limit_that_is_lowered_during_a_disconnect_is_respected() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let pool = Semaphore::at(service.path("pool"), SemaphoreLimit::Shared(service.path("count"))).on(&other);
    pool.resize(1).await?;
    let held = pool.acquire().await?;
    let listings = proxy.request_count(OpCode::GetChildren2);
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::GetChildren2));
    let mut waiter = spawn(pool.acquire().on(&client).into_future());
    wait_for_fault(&proxy).await?;
    pool.resize(0).await?;
    held.release().await?;
    proxy.heal();
    tokio::select! {
        biased;
        permit = &mut waiter => return Err(format!("the wait ended although the limit is 0: {permit:?}").into()),
        // The lost listing, its retry, and the listing for the new limit.
        listed = wait_for_requests(&proxy, OpCode::GetChildren2, listings + 3) => listed?,
    }
    pool.resize(1).await?;
    soon("the waiter acquires the permit", waiter).await???.release().await?;
    Ok(())
}

/// Regression test: the multi that grants permits was sent again after a disconnect, even if the limit had changed.
#[tokio::test]
async fn delayed_grant_respects_the_current_limit() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let pool = Semaphore::at(service.path("pool"), SemaphoreLimit::Shared(service.path("count"))).on(&other);
    pool.resize(2).await?;
    let _held = pool.acquire().await?;
    for (waits, limit) in [(false, 3), (true, 2), (false, 1)] {
        proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Multi));
        let request = pool.acquire().on(&client);
        let acquire = async move { if waits { request.await.map(Some) } else { request.try_acquire().await } };
        let permit = during_partition(&proxy, &client, acquire, async || Ok(pool.resize(limit).await?)).await?.0?;
        assert_eq!(permit.is_some(), limit > 1, "limit {limit}");
        if let Some(permit) = permit {
            permit.release().await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn invalid_requests_are_rejected() -> TestResult {
    let (_service, client, _, pool) = start_with_pool(SemaphoreLimit::Fixed(2)).await?;
    for count in [0, 3] {
        assert_matches!(pool.acquire_many(count).await, Err(Error::Invalid(_)));
    }
    assert_matches!(pool.resize(3).await, Err(Error::Invalid(_)));
    let refused = pool.acquire().parents(MissingParentPolicy::Require).await;
    assert_matches!(refused, Err(Error::Client(error)) if error.is_no_node());
    let refused = Semaphore::at("no-slash", SemaphoreLimit::Fixed(1)).on(&client).acquire().await;
    assert_matches!(refused, Err(Error::Path { .. }));
    Ok(())
}

#[tokio::test]
async fn timeout_covers_the_whole_acquisition_and_leaves_no_znode() -> TestResult {
    let (service, _client, path, pool) = start_with_pool(SemaphoreLimit::Fixed(2)).await?;
    let one = pool.acquire().await?;
    let timeout = Duration::from_millis(300);
    // One acquisition times out at the head of the queue and the other behind it.
    let (head, behind) =
        tokio::join!(pool.acquire_many(2).timeout(timeout), pool.acquire_many(2).timeout(timeout).into_future());
    assert!(head.is_err_and(|error| error.is_timeout()) && behind.is_err_and(|error| error.is_timeout()));
    wait_for_children(&service, &format!("{path}/locks"), 0).await?;
    assert_eq!(pool.holders().await?.len(), 1);
    let two = pool.acquire().await?;
    assert!(one.is_valid() && two.is_valid());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_reply_does_not_acquire_a_permit_twice() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("pool");
    let pool = Semaphore::at(&path, SemaphoreLimit::Fixed(2)).on(&client);
    pool.acquire().await?.release().await?;
    for fault in [
        ProxyFault::BeforeReply(OpCode::Multi),
        ProxyFault::BeforeRequest(OpCode::Multi),
        ProxyFault::BeforeReply(OpCode::Create2),
        ProxyFault::BeforeReply(OpCode::GetChildren2),
        ProxyFault::BeforeReply(OpCode::GetData),
    ] {
        let acquire = || pool.acquire_many(2).loss_policy(GuardLossPolicy::Expired);
        let both = with_fault(&proxy, fault, acquire).await??;
        assert_eq!(service.children(&format!("{path}/leases")).await?.len(), 2);
        assert_eq!(service.children(&format!("{path}/locks")).await?, Vec::<String>::new());
        with_fault(&proxy, ProxyFault::BeforeReply(OpCode::Delete), || both.release()).await??;
        assert_eq!(service.children(&format!("{path}/leases")).await?, Vec::<String>::new());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_expiry_releases_permits_and_fails_waiters() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("pool");
    let pool = Semaphore::at(&path, SemaphoreLimit::Fixed(2)).on(&client.bind_session());
    let both = pool.acquire_many(2).loss_policy(GuardLossPolicy::Expired).await?;
    let head = spawn(pool.acquire().into_future());
    eventually("the waiter is queued", || waiters(&pool), |count| *count == 1).await?;
    let others = Semaphore::at(&path, SemaphoreLimit::Fixed(2)).on(&service.client().await?);
    let next = spawn(others.acquire_many(2).into_future());
    eventually("the second waiter is queued", || waiters(&others), |count| *count == 2).await?;
    proxy.partition().await;
    service.expire(&client).await?;
    let next = soon("the other client acquires the permits", next).await???;
    proxy.heal();
    assert_eq!(soon("the holder sees the loss", both.lost()).await?, GuardLossReason::SessionExpired);
    assert_matches!(soon("the first waiter stops", head).await??, Err(Error::SessionExpired));
    assert_matches!(both.release().await, Err(Error::SessionExpired));
    next.release().await?;
    Ok(())
}

#[tokio::test]
async fn losing_one_permit_loses_the_whole_guard() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("pool");
    let pool = Semaphore::at(&path, SemaphoreLimit::Fixed(3));
    let three = with_client(client.clone(), async { pool.acquire_many(3).await }).await?;
    let state = service.path("state");
    three.fenced().create(&state, "1", CreateMode::Persistent).commit().await?;
    let last = Semaphore::at(&path, SemaphoreLimit::Fixed(3)).on(&client).holders().await?.pop().ok_or("no holder")?;
    client.delete(&last.path, Version::Any).await?;
    assert_eq!(soon("the holder sees the loss", three.lost()).await?, GuardLossReason::NodeDeleted);
    assert_loss(three.fenced().set_data(&state, "2", Version::Any).commit().await, GuardLossReason::NodeDeleted);
    assert_loss(three.release().await, GuardLossReason::NodeDeleted);
    assert_eq!(service.children(&format!("{path}/leases")).await?, Vec::<String>::new());
    Ok(())
}

/// A waiter whose znode is deleted gets no permit and requeues, even if the semaphore's directories were also reaped.
#[tokio::test]
async fn scenario_15_waiter_recreates_deleted_directories() -> TestResult {
    let (service, client, path, pool) = start_with_pool(SemaphoreLimit::Fixed(1)).await?;
    let one = pool.acquire().await?;
    let waiter = spawn(pool.acquire().into_future());
    eventually("the waiter has set its watch", || service.watches(), |count| *count >= 2).await?;
    let queued = pool.waiters().await?.pop().ok_or("no waiter")?;
    let (locks, leases) = (format!("{path}/locks"), format!("{path}/leases"));
    let clear = client.multi().delete(&queued.path, Version::Any).delete(&locks, Version::Any);
    let clear = clear.delete(one.path(), Version::Any).delete(&leases, Version::Any);
    clear.delete(&path, Version::Any).commit().await?;
    let two = soon("the waiter gets the permit", waiter).await???;
    assert_eq!(pool.holders().await?.len(), 1);
    assert_eq!(soon("the first holder sees the loss", one.lost()).await?, GuardLossReason::NodeDeleted);
    two.release().await?;
    Ok(())
}

/// Regression test: a lock and a semaphore on one path were both granted.
#[tokio::test]
async fn lock_and_semaphore_on_one_path_refuse_each_other() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("pool");
    let (pool, lock) = (Semaphore::at(&path, SemaphoreLimit::Fixed(1)).on(&client), Lock::at(&path).on(&client));
    let guard = lock.acquire().await?;
    assert_matches!(pool.acquire().await, Err(Error::ForeignNames { .. }));
    guard.release().await?;
    let permit = pool.acquire().await?;
    assert_matches!(lock.acquire().await, Err(Error::ForeignNames { .. }));
    permit.release().await?;
    // The empty `locks` and `leases` directories of an unused semaphore do not prevent a lock on the same path.
    lock.acquire().await?.release().await?;
    Ok(())
}

#[tokio::test]
async fn mismatched_fixed_permit_count_is_rejected() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("pool");
    let pool = |permits| Semaphore::at(&path, SemaphoreLimit::Fixed(permits)).on(&client);
    let (one, two) = (pool(2).acquire().await?, pool(2).acquire().await?);
    assert_eq!(client.get_data(&path).await?.0, "2");
    let refused =
        [pool(3).acquire().await.err(), pool(1).try_acquire().await.err(), pool(3).acquire().enqueue().await.err()];
    for (error, permit_count) in refused.into_iter().zip(["3", "1", "3"]) {
        let text = error.as_ref().map_or_default(Error::to_string);
        let names_both = text.contains("2 permits") && text.contains(&format!("expects {permit_count}"));
        assert!(matches!(error, Some(Error::Invalid(_))) && names_both, "{error:?}");
    }
    assert!(service.children(&format!("{path}/locks")).await?.is_empty(), "rejected contenders must leave the queue");
    assert!(one.is_valid() && two.is_valid());
    drop((one, two));
    // Change the permit count by writing it to the semaphore's znode. Passing a different count works only after the
    // server has reaped that znode.
    client.set_data(&path, "3", Version::Any).await?;
    let three = pool(3).acquire_many(3).await?;
    assert_matches!(pool(2).acquire().await, Err(Error::Invalid(_)));
    client.set_data(&path, "ten", Version::Any).await?;
    assert_matches!(pool(3).acquire().await, Err(Error::Malformed { .. }));
    three.release().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_one_of_two_concurrent_fixed_counts_wins() -> TestResult {
    let service = TestService::start().await?;
    let clients = [service.client().await?, service.client().await?];
    for round in 0..20 {
        let path = service.path(&format!("pool-{round}"));
        let (one, two) = tokio::join!(
            Semaphore::at(&path, SemaphoreLimit::Fixed(1)).on(&clients[0]).acquire().into_future(),
            Semaphore::at(&path, SemaphoreLimit::Fixed(2)).on(&clients[1]).acquire().into_future(),
        );
        let permit_count = clients[0].get_data(&path).await?.0;
        let expected = (permit_count == "1", permit_count == "2");
        assert_eq!((one.is_ok(), two.is_ok()), expected, "{permit_count:?}: {one:?}, {two:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn storing_the_fixed_count_survives_a_lost_reply() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    for (number, fault) in lost_messages(OpCode::SetData).into_iter().enumerate() {
        let path = service.path(&format!("pool-{number}"));
        let pool = Semaphore::at(&path, SemaphoreLimit::Fixed(2)).on(&client);
        let permit = with_fault(&proxy, fault, || pool.acquire().loss_policy(GuardLossPolicy::Expired)).await??;
        assert_eq!(client.get_data(&path).await?.0, "2");
        permit.release().await?;
    }
    Ok(())
}

#[tokio::test]
async fn ticket_reports_its_queue_position() -> TestResult {
    let (_service, client, _, pool) = start_with_pool(SemaphoreLimit::Fixed(2)).await?;
    let both = pool.acquire_many(2).await?;
    let first = pool.acquire_many(2).payload("host-1").enqueue().await?;
    let (second, third) = (pool.acquire().enqueue().await?, pool.acquire().payload("host-3").enqueue().await?);
    assert_eq!((first.position().await?, second.position().await?, third.position().await?), (0, 1, 2));
    assert_eq!(pool.waiters().await?.len(), 3);
    second.leave().await?;
    assert_eq!(third.position().await?, 1);
    both.release().await?;
    let first = soon("the first waiter acquires both permits", first.wait()).await??;
    let holders = pool.holders().await?;
    assert!(holders.len() == 2 && holders.iter().all(|holder| holder.payload == "host-1"));
    // Dropping the future of `wait` removes the contender from the wait queue.
    let mut waiting = Box::pin(third.wait());
    assert!(futures_util::poll!(&mut waiting).is_pending());
    drop(waiting);
    eventually("the wait queue is empty", || waiters(&pool), |count| *count == 0).await?;
    first.release().await?;
    // A ticket whose znode is deleted is lost and takes no permit.
    let ticket = pool.acquire().enqueue().await?;
    client.delete(ticket.path(), Version::Any).await?;
    assert_loss(soon("the waiter sees the loss", ticket.wait()).await?, GuardLossReason::NodeDeleted);
    assert_eq!(pool.holders().await?, []);
    Ok(())
}

/// Regression test: a request for millions of permits was accepted, although their znodes cannot fit in one request. At
/// the head of the queue, it allocated memory for each permit, which could abort the process.
#[tokio::test]
async fn request_for_millions_of_permits_is_rejected() -> TestResult {
    let (_service, _client, _, pool) = start_with_pool(SemaphoreLimit::Fixed(1 << 30)).await?;
    assert_matches!(pool.acquire_many(100_000_000).enqueue().await, Err(Error::Invalid(_)));
    Ok(())
}

/// Regression test: at the server's watch limit, `try_acquire` failed instead of reporting that no permit is free.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn try_acquire_does_not_watch_a_shared_limit() -> TestResult {
    let (_directory, _server, client) = start_with_watch_limit(0).await?;
    let pool = Semaphore::at("/pool", SemaphoreLimit::Shared("/count".to_owned())).on(&client);
    pool.resize(0).await?;
    assert!(pool.try_acquire().await?.is_none());
    Ok(())
}

/// Regression test: the payload was copied for each permit before the size of the request was checked.
#[tokio::test]
async fn many_permits_with_a_large_payload_are_rejected() -> TestResult {
    let (_service, _client, _, pool) = start_with_pool(SemaphoreLimit::Fixed(1_000)).await?;
    let refused = pool.acquire_many(1_000).payload(vec![b'x'; 500_000]).enqueue().await;
    assert_matches!(refused, Err(Error::Invalid(_)), "the request must be rejected before it is encoded");
    Ok(())
}

/// Regression test: `resize` repeated its write after a lost reply, and so undid another client's later `resize`.
#[tokio::test]
async fn resize_with_a_lost_reply_does_not_undo_a_later_resize() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let (path, limit) = (service.path("pool"), service.path("limit"));
    let [slow, fast] = [&client, &other].map(|on| Semaphore::at(&path, SemaphoreLimit::Shared(limit.clone())).on(on));
    slow.resize(2).await?;
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Multi));
    during_partition(&proxy, &client, slow.resize(10), async || Ok(fast.resize(1).await?)).await?.0?;
    other.sync(&limit).await?;
    assert_eq!(other.get_data(&limit).await?.0[..], 1_i32.to_be_bytes());
    Ok(())
}

/// Regression test: with a shared limit, the shell and the console showed a holder as waiting if the first waiter had
/// the same session and had joined the queue before the permit was granted.
#[tokio::test]
async fn holder_is_not_shown_as_waiting_when_its_session_also_waits() -> TestResult {
    struct ClientZnodeSource(Client);
    impl RecipeScanZnodeSource for ClientZnodeSource {
        type Error = client::Error;

        async fn children(&self, path: &str) -> Result<Vec<String>, client::Error> {
            self.0.get_children(path).await
        }

        async fn read(&self, paths: &[String]) -> Result<Vec<Option<(Bytes, Stat)>>, client::Error> {
            let mut read = Vec::new();
            for path in paths {
                read.push(Some(self.0.get_data(path).await?));
            }
            Ok(read)
        }
    }

    let (service, client) = start_with_client().await?;
    let path = service.path("pool");
    let pool = Semaphore::at(&path, SemaphoreLimit::Shared(service.path("count"))).on(&client);
    pool.resize(1).await?;
    let (first, _second) = (pool.acquire().enqueue().await?, pool.acquire().enqueue().await?);
    let _permit = first.wait().await?;
    let scanner = RecipeScanner { znodes: &ClientZnodeSource(client), max_entries: 10, now_ms: 0 };
    let entries = scanner.scan(&path).await?.ok_or("the semaphore should be detected")?.entries;
    assert_eq!(entries.iter().map(|entry| entry.role.name()).collect::<Vec<_>>(), ["holds", "waits"]);
    Ok(())
}
