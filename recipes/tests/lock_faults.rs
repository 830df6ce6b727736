//! Tests for `Lock` under faults: lagging servers, retried releases, deleted directories and self-deadlock.

use crate::lock::start_with_lock;
use crate::support::{
    FaultProxy, LONG_SESSION_TIMEOUT, ProxyFault, TestResult, capture_logs, client_builder, create_znode, eventually,
    soon, spawn, start_with_proxy, wait_for_children, wait_for_partition,
};
use menagerie_core::client::{Client, Version};
use menagerie_core::embedded::Ensemble;
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::semaphore::{Semaphore, SemaphoreLimit};
use menagerie_recipes::{GuardLossPolicy, GuardLossReason, Lock, RwLock};

/// The reply to the create is lost, and the client fails over to a server that does not have the znode yet. Without a
/// `sync`, the client would miss the znode and queue a second one behind it. Exactly one znode must remain, or none if
/// the acquisition was cancelled.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_03_failover_to_a_lagging_follower_creates_no_duplicate_znode() -> TestResult {
    let ensemble = Ensemble::builder(3).max_session_timeout(LONG_SESSION_TIMEOUT).start().await?;
    let leader = soon("a leader is elected", ensemble.leader()).await?;
    let followers: Vec<_> = ensemble.ids().into_iter().filter(|id| *id != leader).collect();
    let [ahead, behind] = followers[..] else { return Err("expected two followers".into()) };
    let address = |id| ensemble.address(id).map(|address| address.to_string()).ok_or("no such member");
    let (to_ahead, to_behind) =
        (FaultProxy::start(&address(ahead)?).await?, FaultProxy::start(&address(behind)?).await?);
    let observer = client_builder(address(leader)?).connect().await?;
    observer.create("/lock", "", CreateMode::Persistent).await?;
    for is_dropped in [true, false] {
        to_ahead.heal();
        to_behind.partition().await;
        let hosts = format!("{},{}", to_ahead.hosts(), to_behind.hosts());
        let client = client_builder(hosts).dedicated_thread(false).connect().await?;
        // Sync first, so that this follower has the directory and the fault hits the create of the contender itself.
        soon("the follower is up to date", client.sync("/lock")).await??;
        to_ahead.inject_partition(ProxyFault::BeforeReply(OpCode::Create2));
        ensemble.mute(leader, behind);
        let lock = Lock::acquire("/lock").on(&client).loss_policy(GuardLossPolicy::Expired);
        let acquisition = spawn(lock.into_future());
        let nodes = async || TestResult::Ok(observer.get_children("/lock").await?);
        eventually("the create is committed", nodes, |names| names.len() == 1).await?;
        assert!(!to_ahead.is_armed());
        if is_dropped {
            acquisition.abort();
        }
        let syncs = to_behind.request_count(OpCode::Sync);
        // The client fails over to the lagging follower, which does not have the znode. The follower cannot accept the
        // session until it catches up.
        to_behind.heal();
        eventually("the client is disconnected", async || Ok(client.state()), |state| !state.is_connected()).await?;
        assert_eq!(nodes().await?.len(), 1);
        ensemble.heal();
        if is_dropped {
            eventually("the node is found and removed", nodes, Vec::is_empty).await?;
        } else {
            let guard = soon("the lock is acquired", acquisition).await???;
            assert_eq!(nodes().await?.len(), 1, "a duplicate znode was created");
            assert!(guard.path().ends_with(&nodes().await?[0]));
            soon("the release returns", guard.release()).await??;
            assert_eq!(nodes().await?, Vec::<String>::new());
        }
        assert!(to_behind.request_count(OpCode::Sync) > syncs, "the znode lookup was not preceded by a sync");
    }
    Ok(())
}

/// Each acquisition has a unique znode name, so a retried delete cannot remove the znode of a later acquisition.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_11_retried_release_does_not_affect_a_new_acquisition() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("lock");
    let lock = Lock::acquire(&path).on(&client).loss_policy(GuardLossPolicy::Expired);
    let old = lock.clone().await?;
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Delete));
    let release = spawn(old.release());
    eventually("the release is applied", || service.children(&path), Vec::is_empty).await?;
    let deletes = proxy.request_count(OpCode::Delete);
    let new = spawn(lock.into_future());
    proxy.heal();
    let new = soon("the lock is acquired again", new).await???;
    soon("the old release returns", release).await???;
    assert!(proxy.request_count(OpCode::Delete) > deletes, "the release was not retried");
    assert!(new.is_valid() && new.lost().loss().is_none());
    let names = service.children(&path).await?;
    assert!(names.len() == 1 && new.path().ends_with(&names[0]), "{names:?}");
    Ok(())
}

/// Drops `acquire` after the server has created its znode and before the reply arrives, and then reconnects while
/// `attempt` runs.
async fn after_abandoning<T>(
    (client, proxy): (&Client, &FaultProxy),
    acquire: impl IntoFuture,
    attempt: impl Future<Output = T>,
) -> TestResult<T> {
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Create2));
    tokio::select! {
        _ = acquire.into_future() => return Err("the acquisition ended during the partition".into()),
        partitioned = wait_for_partition(proxy, client) => partitioned?,
    }
    proxy.heal();
    soon("the attempt returns", attempt).await
}

/// Regression test: these calls mistook the znode of a cancelled acquisition, which their own session was still
/// deleting, for another contender.
#[tokio::test]
async fn attempts_without_waiting_ignore_a_cancelled_acquisition() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let connection = (&client, &proxy);
    let lock = Lock::at(create_znode(&service, "lock").await?).on(&client);
    let is_locked = after_abandoning(connection, lock.acquire(), lock.try_acquire()).await??.is_some();

    let pool = Semaphore::at(service.path("pool"), SemaphoreLimit::Fixed(2)).on(&client);
    let _first = pool.acquire().await?;
    let has_permit = after_abandoning(connection, pool.acquire(), pool.try_acquire()).await??.is_some();

    let table = RwLock::at(service.path("table")).on(&client);
    let reader = table.read().loss_policy(GuardLossPolicy::Expired).await?;
    let is_upgraded = after_abandoning(connection, table.read(), Box::pin(reader.try_upgrade())).await??.is_ok();
    assert_eq!([is_locked, has_permit, is_upgraded], [true; 3]);
    Ok(())
}

#[tokio::test]
async fn scenario_15_waiter_recreates_a_deleted_directory() -> TestResult {
    let (service, client, path, lock) = start_with_lock().await?;
    let guard = lock.acquire().await?;
    let waiter = spawn(lock.acquire().into_future());
    eventually("the waiter is queued", async || Ok(lock.contenders().await?), |queue| queue.len() == 2).await?;
    let queued = lock.contenders().await?.pop().ok_or("no waiter")?;
    let clear = client.multi().delete(&queued.path, Version::Any).delete(guard.path(), Version::Any);
    clear.delete(&path, Version::Any).commit().await?;
    let next = soon("the waiter acquires the lock", waiter).await???;
    assert_ne!(next.path(), queued.path);
    assert_eq!(service.children(&path).await?.len(), 1);
    assert!(next.token() > guard.token(), "tokens must increase even though sequence numbers restart");
    assert_eq!(soon("the first holder sees the loss", guard.lost()).await?, GuardLossReason::NodeDeleted);
    next.release().await?;
    Ok(())
}

/// A task that waits for a lock that it already holds logs one warning. Different tasks that share a session can
/// legitimately wait for each other and log nothing.
#[tokio::test]
async fn self_deadlock_logs_one_warning() -> TestResult {
    let (lines, _guard) = capture_logs();
    let (service, _client, path, lock) = start_with_lock().await?;
    let guard = lock.acquire().await?;
    let warnings =
        || lines.take().into_iter().filter(|line| line.contains("waits for a lock that it holds")).collect::<Vec<_>>();
    let other = spawn(lock.acquire().into_future());
    wait_for_children(&service, &path, 2).await?;
    let ticket = lock.enqueue().await?;
    assert_eq!(warnings(), [""; 0]);
    let mut twice = Box::pin(ticket.wait());
    let seen = eventually("a warning is logged", async || Ok(warnings()), |lines| !lines.is_empty());
    let seen = tokio::select! {
        _ = &mut twice => return Err("acquired a lock that is held".into()),
        seen = seen => seen?,
    };
    assert!(seen.len() == 1 && seen[0].starts_with("WARN") && seen[0].contains(&path), "{seen:?}");
    guard.release().await?;
    soon("the other task acquires the lock", other).await???.release().await?;
    soon("the second acquisition completes", twice).await??.release().await?;
    lock.acquire().await?.release().await?;
    assert_eq!(warnings(), [""; 0]);
    Ok(())
}
