//! Tests for `Lock` under faults: lagging servers, retried releases, deleted directories and self-deadlock.

use crate::lock::start_with_lock;
use crate::support::{
    FaultProxy, LONG_SESSION_TIMEOUT, ProxyFault, TestResult, capture_logs, client_builder, eventually, soon, spawn,
    start_with_proxy, wait_for_children,
};
use menagerie_core::client::Version;
use menagerie_core::embedded::Ensemble;
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::{GuardLossPolicy, GuardLossReason, Lock};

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
            assert!(nodes().await?.is_empty());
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
