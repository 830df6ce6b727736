//! Tests for the optional features of `Lock`: revocation, leases, multiple locks, durable locks and contender streams.

use std::assert_matches;
use std::time::Duration;

use crate::lock::start_with_lock;
use crate::support::{
    AMBIENT_CLIENT_LOCK, LONG_SESSION_TIMEOUT, LimitedPollOutcome, ProxyFault, TestResult, TestService, WAIT_TIMEOUT,
    assert_loss, during_partition, eventually, expire_while_partitioned, poll_at_most, soon, spawn, start_with_client,
    start_with_proxy, start_with_proxy_and_other, start_with_two_clients, wait_for_children, with_fault,
};
use futures_util::StreamExt;
use menagerie_core::client::Version;
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::lock::ExclusiveLock;
use menagerie_recipes::{
    ContenderInfo, Election, Error, GuardLossPolicy, GuardLossReason, Lock, LockNaming, MissingParentPolicy,
    with_client,
};
use tokio::time::Instant;

#[tokio::test]
async fn holder_receives_a_revocation_request() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("lock");
    let lock = Lock::at(&path).on(&other);
    assert!(lock.request_revoke("no holder").await?.is_none());
    for (reason, bytes) in [("", "__REVOKE__"), ("maintenance", "__REVOKE__\nmaintenance")] {
        let guard = Lock::acquire(&path).on(&client).payload("host-1").loss_policy(GuardLossPolicy::Expired).await?;
        let ticket = lock.enqueue().await?;
        // Send the request while the holder is disconnected and before it calls `revocation`.
        proxy.partition().await;
        let requested = with_client(other.clone(), Lock::request_revoke(&path, reason)).await?.ok_or("no holder")?;
        assert_eq!((requested.path.as_str(), requested.session), (guard.path(), client.session_id()));
        assert_eq!(other.get_data(guard.path()).await?.0, bytes);
        proxy.heal();
        let request = soon("the holder receives the request", guard.revocation()).await??;
        assert_eq!(request.reason, reason);
        assert!(guard.is_valid() && ticket.position().await? == 1, "a request alone must not revoke the lock");
        soon("the release returns", guard.release()).await??;
        ticket.leave().await?;
    }
    Ok(())
}

/// Regression test: after a lost reply, the retried revocation request went to the next holder if the first had already
/// released the lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_request_with_a_lost_reply_reaches_only_one_holder() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let lock = Lock::at(service.path("lock")).on(&other);
    let guard = lock.acquire().await?;
    let next = lock.enqueue().await?;
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::SetData));
    let requesting = Lock::at(service.path("lock")).on(&client);
    let requesting = spawn(async move { requesting.request_revoke("maintenance").await });
    soon("the holder receives the request", guard.revocation()).await??;
    let path = guard.path().to_owned();
    guard.release().await?;
    let next = soon("the next waiter acquires the lock", next.wait()).await??;
    proxy.heal();
    let requested = soon("the request returns", requesting).await???.ok_or("no holder")?;
    assert_eq!(requested.path, path);
    assert_eq!(other.get_data(next.path()).await?.0, "", "the next holder also received the request");
    Ok(())
}

#[tokio::test]
async fn waiting_for_a_revocation_request_reports_a_loss() -> TestResult {
    let (service, client) = start_with_client().await?;
    let guard = Lock::acquire(service.path("lock")).on(&client).payload("__REVOKE__ it is not").await?;
    let other = service.client().await?;
    let path = guard.path().to_owned();
    let removal = async { other.delete(&path, Version::Any).await };
    let (revocation, removed) =
        soon("`revocation` returns", async { tokio::join!(guard.revocation(), removal) }).await?;
    removed?;
    assert_loss(revocation, GuardLossReason::NodeDeleted);
    Ok(())
}

#[tokio::test]
async fn revoke_after_notifies_the_holder_and_releases_the_lock() -> TestResult {
    let (service, _client, _, lock) = start_with_lock().await?;
    let guard = lock.acquire().revoke_after(Duration::from_millis(50)).await?;
    let next = spawn(lock.enqueue().await?.wait());
    lock.request_revoke("").await?.ok_or("no holder")?;
    assert_eq!(soon("the holder is revoked", guard.lost()).await?, GuardLossReason::Revoked);
    let next = soon("the next waiter acquires the lock", next).await???;
    assert!(!guard.is_valid() && next.token() > guard.token());
    assert_loss(guard.release().await, GuardLossReason::Revoked);
    next.release().await?;

    // Releasing within the grace period is a normal release.
    let guard = lock.acquire().revoke_after(LONG_SESSION_TIMEOUT).await?;
    lock.request_revoke("").await?.ok_or("no holder")?;
    soon("the holder receives the request", guard.revocation()).await??;
    guard.release().await?;
    service.assert_no_watches().await
}

/// When the lease ends, a background task in the holder's process releases the lock, even if the guard is kept.
#[tokio::test]
async fn lease_expiry_notifies_the_holder_and_releases_the_lock() -> TestResult {
    let (_service, _client, _, lock) = start_with_lock().await?;
    let guard = lock.acquire().lease(Duration::from_millis(50)).await?;
    let next = spawn(lock.enqueue().await?.wait());
    assert_eq!(soon("the lease ends", guard.lost()).await?, GuardLossReason::LeaseEnded);
    let next = soon("the next waiter acquires the lock", next).await???;
    assert!(!guard.is_valid() && next.token() > guard.token());
    assert_loss(guard.release().await, GuardLossReason::LeaseEnded);
    next.release().await?;

    // Releasing before the lease ends is a normal release.
    lock.acquire().lease(LONG_SESSION_TIMEOUT).await?.release().await?;
    Ok(())
}

#[tokio::test]
async fn acquire_all_locks_in_sorted_order_and_releases_in_reverse() -> TestResult {
    let (service, client) = start_with_client().await?;
    let paths = ["c", "a", "b", "a"].map(|name| service.path(name));
    let locks = Lock::acquire_all(paths).on(&client).parents(MissingParentPolicy::Persistent).await?;
    let sorted = ["a", "b", "c"].map(|name| service.path(name));
    assert!(locks.iter().zip(&sorted).all(|(guard, path)| guard.path().starts_with(&format!("{path}/"))));
    assert!(locks.len() == 3 && locks.is_valid());
    assert!(locks[0].token() < locks[1].token() && locks[1].token() < locks[2].token());
    locks.fenced().create(&service.path("state"), "", CreateMode::Persistent).commit().await?;
    locks.release().await?;
    // The `pzxid` of each lock directory shows the order of the releases.
    let mut changes = Vec::new();
    for path in &sorted {
        changes.push(client.exists(path).await?.ok_or("the directory is gone")?.pzxid);
    }
    assert!(changes[0] > changes[1] && changes[1] > changes[2], "{changes:?}");
    assert_matches!(Lock::acquire_all(Vec::<String>::new()).on(&client).await, Err(Error::Invalid(_)));
    Ok(())
}

#[tokio::test]
async fn acquire_all_is_all_or_nothing() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let [a, b] = ["a", "b"].map(|name| service.path(name));
    let guard = Lock::acquire(&b).on(&other).await?;
    let all = Lock::acquire_all([&a, &b]).on(&client);
    let late = all.clone().timeout(Duration::from_millis(200)).await;
    assert!(late.is_err_and(|error| error.is_timeout()));
    assert_matches!(all.clone().naming(LockNaming::Kazoo).await, Err(Error::ForeignNames { .. }));
    eventually("the locks acquired so far are released", || service.children(&a), Vec::is_empty).await?;
    guard.release().await?;

    let locks = all.clone().await?;
    client.delete(locks[1].path(), Version::Any).await?;
    assert_eq!(soon("the holder sees the loss", locks.lost()).await?, GuardLossReason::NodeDeleted);
    assert!(!locks.is_valid() && locks[0].is_valid());
    let late = locks.fenced().create(&service.path("late"), "", CreateMode::Persistent).commit().await;
    assert_loss(late, GuardLossReason::NodeDeleted);
    drop(locks);
    eventually("the remaining lock is released", || service.children(&a), Vec::is_empty).await?;
    Ok(())
}

/// Regression test: with a zero lease, the first lock was lost before the last one was held. `acquire_all` started over
/// until its timeout, or forever.
#[tokio::test]
async fn acquire_all_rejects_a_zero_lease() -> TestResult {
    let (service, client) = start_with_client().await?;
    let all = Lock::acquire_all(["a", "b"].map(|name| service.path(name))).on(&client);
    assert_matches!(all.lease(Duration::ZERO).timeout(WAIT_TIMEOUT).await, Err(Error::Invalid(_)));
    Ok(())
}

/// Regression test: while `acquire_all` waited for the last lock, an operator deleted the first lock's znode and
/// another client acquired that lock. `acquire_all` still returned guards for all locks.
#[tokio::test]
async fn acquire_all_restarts_when_an_earlier_lock_is_lost() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let [a, b] = ["a", "b"].map(|name| service.path(name));
    let last = Lock::acquire(&b).on(&other).await?;
    let all = spawn(Lock::acquire_all([&a, &b]).on(&client).into_future());
    wait_for_children(&service, &b, 2).await?;
    let first = Lock::at(&a).on(&other).enqueue().await?;
    let lost = Lock::at(&a).on(&other).contenders().await?.swap_remove(0);
    other.delete(&lost.path, Version::Any).await?;
    let first = soon("another client acquires the first lock", first.wait()).await??;
    wait_for_children(&service, &b, 1).await?;
    last.release().await?;
    assert!(!all.is_finished() && first.is_valid());
    first.release().await?;
    let all = soon("all locks are acquired", all).await???;
    assert!(all.is_valid() && all.len() == 2);
    Ok(())
}

/// Regression test: when the ambient client was closed during `acquire_all`, the retry connected a new ambient client,
/// possibly to a different service.
#[tokio::test]
async fn acquire_all_does_not_restart_after_the_client_is_closed() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let [a, b] = ["a", "b"].map(|name| service.path(name));
    let last = Lock::acquire(&b).on(&other).await?;
    let _ambient_guard = AMBIENT_CLIENT_LOCK.lock().await;
    menagerie_recipes::init(client.clone());
    let all = spawn(Lock::acquire_all([&a, &b]).into_future());
    wait_for_children(&service, &b, 2).await?;
    client.close().await?;
    let outcome = soon("`acquire_all` returns", all).await??;
    assert!(outcome.as_ref().is_err_and(Error::is_session_over), "{outcome:?}");
    last.release().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acquire_all_does_not_deadlock_on_different_path_orders() -> TestResult {
    let service = TestService::start().await?;
    let mut tasks = Vec::new();
    for names in [["a", "b", "c"], ["c", "b", "a"], ["b", "c", "a"]] {
        let client = service.client().await?;
        let paths = names.map(|name| service.path(name));
        tasks.push(spawn(async move {
            for _ in 0..10 {
                Lock::acquire_all(paths.clone()).on(&client).await?.release().await?;
            }
            Ok::<_, Error>(())
        }));
    }
    for task in tasks {
        soon("the task finishes its rounds", task).await???;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn durable_lock_outlives_its_session_and_can_be_reclaimed() -> TestResult {
    let (service, first, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("lock");
    let lock = Lock::at(&path).on(&other);
    let old = Lock::acquire(&path).on(&first).durable("host-7").payload("run 1").await?;
    let token = old.token();
    let queued = Lock::acquire(&path).on(&first).durable("host-8").enqueue().await?;
    let ticket = lock.enqueue().await?;
    proxy.partition().await;
    assert_eq!(soon("the holder sees the loss", old.lost()).await?, GuardLossReason::Suspended);
    service.expire(&first).await?;
    proxy.heal();
    assert_matches!(soon("the waiter stops", queued.wait()).await?, Err(Error::SessionExpired));
    drop(old);
    // The session has expired and its handles are dropped, but both durable znodes remain.
    assert_eq!(ticket.position().await?, 2);
    let listed: Vec<_> =
        lock.contenders().await?.into_iter().map(|one| (one.session, one.owner, one.payload)).collect();
    assert_eq!(listed[0], (0, Some("host-7".to_owned()), "run 1".into()));
    assert_eq!(listed[1].1.as_deref(), Some("host-8"));
    assert_eq!(listed[2], (other.session_id(), None, "".into()));

    assert!(lock.reclaim("host-9").await?.is_none());
    let zombie = lock.reclaim("host-7").await?.ok_or("the durable lock is gone")?;
    assert_eq!((zombie.token(), ticket.position().await?), (token, 2));
    // Reclaim again, like a process that does not know that the previous owner is still running.
    let guard = lock.acquire().durable("host-7").payload("run 3").reclaim().await?.ok_or("nothing to reclaim")?;
    assert_eq!(soon("the old guard sees the loss", zombie.lost()).await?, GuardLossReason::NodeDeleted);
    let late = zombie.fenced().create(&service.path("late"), "", CreateMode::Persistent).commit().await;
    assert_loss(late, GuardLossReason::NodeDeleted);
    drop(zombie);
    assert!(guard.is_valid() && guard.token() == token);
    // A revocation request must preserve the owner stored in the znode.
    lock.request_revoke("soon").await?.ok_or("no holder")?;
    assert_eq!(soon("the holder gets the request", guard.revocation()).await??.reason, "soon");
    let holder = &lock.contenders().await?[0];
    assert_eq!((holder.owner.as_deref(), holder.token), (Some("host-7"), token));

    let next = spawn(async move { lock.reclaim("host-8").await });
    guard.release().await?;
    let next = soon("the queued znode is reclaimed", next).await???.ok_or("nothing to reclaim")?;
    assert!(next.token() > token);
    drop(next);
    soon("the last waiter acquires the lock", ticket.wait()).await??.release().await?;
    assert_eq!(service.children(&path).await?, Vec::<String>::new());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_durable_lock_survives_lost_replies() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("lock");
    let lock = Lock::at(&path).on(&client);
    lock.acquire().await?.release().await?;
    for (at_create, at_reclaim) in [
        (ProxyFault::BeforeReply(OpCode::Create2), ProxyFault::BeforeReply(OpCode::Multi)),
        (ProxyFault::BeforeRequest(OpCode::Create2), ProxyFault::BeforeRequest(OpCode::Multi)),
    ] {
        let acquire = lock.acquire().durable("host-7").loss_policy(GuardLossPolicy::Expired);
        let first = with_fault(&proxy, at_create, || acquire.clone()).await??;
        let second = with_fault(&proxy, at_reclaim, || acquire.reclaim()).await??.ok_or("nothing to reclaim")?;
        assert_eq!(service.children(&path).await?.len(), 1);
        assert_eq!(first.token(), second.token());
        drop(first);
        soon("the release returns", second.release()).await??;
        assert_eq!(service.children(&path).await?, Vec::<String>::new());
    }
    for owner in ["", "two\nlines"] {
        assert_matches!(lock.acquire().durable(owner).await, Err(Error::Invalid(_)));
    }
    assert_matches!(lock.acquire().reclaim().await, Err(Error::Invalid(_)));
    Ok(())
}

/// Regression test: a `reclaim` was cancelled by a timeout after it had taken over the znode, and the cleanup deleted
/// that znode. The next waiter acquired the lock while the owner's work was half done.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_reclaim_keeps_the_durable_lock() -> TestResult {
    let service = TestService::start().await?;
    let path = service.path("lock");
    for is_held in [false, true] {
        let first = service.client().await?;
        let holder = if is_held { Some(Lock::acquire(&path).on(&first).await?) } else { None };
        let left = service.client().await?;
        let ticket = Lock::acquire(&path).on(&left).durable("host-7").enqueue().await?;
        left.close().await?;
        drop(ticket);
        let client = service.client().await?;
        let lock = Lock::at(&path).on(&client);
        // A reclaim behind another holder never completes, so stop polling after a short idle time. On a slow machine
        // this can end the loop early but cannot fail it.
        let idle = if is_held { Duration::from_secs(1) } else { WAIT_TIMEOUT };
        for times in 1.. {
            let reclaimed = poll_at_most(lock.reclaim("host-7"), times, idle).await;
            let owners: Vec<_> = lock.contenders().await?.into_iter().filter_map(|one| one.owner).collect();
            assert_eq!(owners, ["host-7"], "after {times} polls");
            match reclaimed {
                LimitedPollOutcome::LimitReached => {}
                LimitedPollOutcome::Idle if is_held => break,
                LimitedPollOutcome::Ready(guard) if !is_held => {
                    guard?.ok_or("nothing to reclaim")?.release().await?;
                    break;
                }
                other => return Err(format!("{other:?} after {times} polls").into()),
            }
        }
        if let Some(holder) = holder {
            holder.release().await?;
            let guard = soon("the lock is reclaimed", lock.reclaim("host-7")).await??;
            guard.ok_or("nothing to reclaim")?.release().await?;
        }
        assert_eq!(service.children(&path).await?, Vec::<String>::new());
    }
    Ok(())
}

/// Regression test: a new process reclaimed the position of a durable waiter whose old process was still alive. The old
/// process joined the queue again under the same owner, and its znode blocked the lock forever once it was killed.
#[tokio::test]
async fn durable_waiter_does_not_rejoin_after_its_position_is_reclaimed() -> TestResult {
    let (service, old) = start_with_client().await?;
    let (new, path) = (service.client().await?, service.path("lock"));
    let lock = Lock::at(&path).on(&new);
    let holder = lock.acquire().await?;
    let waiting = spawn(Lock::acquire(&path).on(&old).durable("host-7").into_future());
    wait_for_children(&service, &path, 2).await?;
    let reclaiming = spawn(lock.acquire().durable("host-7").reclaim());
    assert_loss(soon("the old process stops waiting", waiting).await??, GuardLossReason::NodeDeleted);
    holder.release().await?;
    let guard = soon("the new process acquires the lock", reclaiming).await???.ok_or("nothing to reclaim")?;
    guard.release().await?;
    assert_eq!(service.children(&path).await?, Vec::<String>::new());
    Ok(())
}

/// Regression test: as above, but the old process had not received the reply to its create. It did not find its znode,
/// and created a second one.
#[tokio::test]
async fn durable_create_is_not_repeated_after_its_znode_is_reclaimed() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("lock");
    service.create_znode(&path).await?;
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Create2));
    let reclaim = async || Ok(Lock::at(&path).on(&other).reclaim("host-7").await?.ok_or("nothing to reclaim")?);
    let enqueue = Lock::acquire(&path).on(&client).durable("host-7").enqueue();
    let (ticket, guard) = during_partition(&proxy, &client, enqueue, reclaim).await?;
    assert_loss(ticket, GuardLossReason::NodeDeleted);
    guard.release().await?;
    assert_eq!(service.children(&path).await?, Vec::<String>::new());
    Ok(())
}

#[tokio::test]
async fn lost_durable_create_is_repeated_behind_an_older_reclaimed_znode() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("lock");
    let _old = Lock::acquire(&path).on(&other).durable("host-7").await?;
    let _reclaimed = Lock::at(&path).on(&other).reclaim("host-7").await?.ok_or("nothing to reclaim")?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Create2));
    let enqueue = Lock::acquire(&path).on(&client).durable("host-7").enqueue();
    let (ticket, ()) = during_partition(&proxy, &client, enqueue, async || Ok(())).await?;
    assert_eq!(ticket?.position().await?, 1);
    Ok(())
}

/// Regression test: `reclaim` erased a revocation request that had been sent while the owner was down.
#[tokio::test]
async fn reclaim_keeps_a_pending_revocation_request() -> TestResult {
    let (service, client) = start_with_client().await?;
    let (crashed, path) = (service.client().await?, service.path("lock"));
    let old = Lock::acquire(&path).on(&crashed).durable("host-7").await?;
    crashed.close().await?;
    drop(old);
    let lock = Lock::at(&path).on(&client);
    lock.request_revoke("maintenance").await?.ok_or("no holder")?;
    let guard = lock.acquire().durable("host-7").payload("run 2").reclaim().await?.ok_or("nothing to reclaim")?;
    let holder = lock.contenders().await?.swap_remove(0);
    assert!(holder.revocation.is_some() && holder.payload == "run 2", "{holder:?}");
    assert_eq!(soon("the new guard receives the request", guard.revocation()).await??.reason, "maintenance");
    guard.release().await?;
    Ok(())
}

/// Regression test: `reclaim` erased a revocation request that was written after it had read the owner's znode.
#[tokio::test]
async fn reclaim_keeps_a_revocation_request_that_arrives_during_the_call() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("lock");
    let lock = Lock::at(&path).on(&other);
    let _old = lock.acquire().durable("host-7").await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Multi));
    let reclaim = Lock::acquire(&path).on(&client).durable("host-7").reclaim();
    let revoke = async || Ok(lock.request_revoke("maintenance").await?.ok_or("no holder")?);
    let guard = during_partition(&proxy, &client, reclaim, revoke).await?.0?.ok_or("nothing to reclaim")?;
    let holder = Lock::at(&path).on(&client).contenders().await?.swap_remove(0);
    assert!(holder.path == guard.path() && holder.revocation.is_some(), "{holder:?}");
    Ok(())
}

/// Regression test: against a client that wrote the owner's znode constantly, `reclaim` retried without a delay.
#[tokio::test]
async fn reclaim_backs_off_against_a_constant_writer() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let acquire = || Lock::acquire(service.path("lock")).on(&client).durable("host-7");
    let old = acquire().await?;
    let (data, _) = client.get_data(old.path()).await?;
    let (mut reclaim, start) = (Box::pin(acquire().reclaim()), Instant::now());
    // A session's requests are ordered, so there is a write between each read of `reclaim` and its multi.
    for _ in 0..60 {
        assert!(futures_util::poll!(&mut reclaim).is_pending());
        client.set_data(old.path(), data.clone(), Version::Any).await?;
    }
    // The seventh delay and all later ones last a second.
    let attempts = proxy.request_count(OpCode::Multi) as u64;
    assert!(attempts <= 7 + start.elapsed().as_secs(), "{attempts} attempts");
    soon("the lock is reclaimed", reclaim).await??.ok_or("nothing to reclaim")?.release().await?;
    Ok(())
}

/// Regression test: a revocation request did not reach the server, and the owner reclaimed the lock before the retry.
/// `request_revoke` took the missing znode for a release and reported success, but the holder had no request.
#[tokio::test]
async fn retried_revocation_request_reaches_a_reclaimed_lock() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("lock");
    let lock = Lock::at(&path).on(&other);
    let _old = lock.acquire().durable("host-7").await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::SetData));
    let requester = Lock::at(&path).on(&client);
    let reclaim = async || Ok(lock.reclaim("host-7").await?.ok_or("nothing to reclaim")?);
    let (asked, guard) = during_partition(&proxy, &client, requester.request_revoke("maintenance"), reclaim).await?;
    assert_eq!(asked?.ok_or("no holder")?.path, guard.path());
    assert_eq!(soon("the new guard receives the request", guard.revocation()).await??.reason, "maintenance");
    Ok(())
}

#[tokio::test]
async fn watching_and_revocation_work_with_every_naming_scheme() -> TestResult {
    let (service, client) = start_with_client().await?;
    for (naming, name) in [(LockNaming::Kazoo, "kazoo"), (LockNaming::ZooKeeper, "zookeeper")] {
        let lock = Lock::at(service.path(name)).on(&client).naming(naming);
        let guard = lock.acquire().await?;
        let mut queues = lock.watch_contenders().await?;
        assert_eq!(soon("the list arrives", queues.next()).await?.ok_or("stream ended")??[0].path, guard.path());
        assert!(lock.try_acquire().await?.is_none());
        lock.request_revoke("maintenance").await?.ok_or("no holder")?;
        assert_eq!(soon("the holder gets the request", guard.revocation()).await??.reason, "maintenance");
        guard.release().await?;
    }
    Ok(())
}

/// Regression test: a process abandoned a durable lock and then dropped its last client handle, so the cleanup had no
/// client to delete the znode with. A durable znode outlives its session, so it blocked all waiters forever.
#[tokio::test]
async fn abandoned_durable_lock_is_removed_when_the_last_client_is_dropped() -> TestResult {
    let (service, other) = start_with_client().await?;
    let path = service.path("lock");
    let holder = Lock::acquire(&path).on(&other).await?;
    let client = service.client().await?;
    let late = Lock::acquire(&path).on(&client).durable("host-7").timeout(Duration::from_millis(200)).await;
    drop(client);
    assert!(late.is_err_and(|error| error.is_timeout()));
    wait_for_children(&service, &path, 1).await?;
    holder.release().await?;
    for is_reclaimed in [false, true] {
        let client = service.client().await?;
        let lock = Lock::acquire(&path).on(&client).durable("host-7");
        let mut guard = lock.clone().await?;
        if is_reclaimed {
            let old = std::mem::replace(&mut guard, lock.clone().reclaim().await?.ok_or("nothing to reclaim")?);
            assert_eq!(soon("the old guard sees the loss", old.lost()).await?, GuardLossReason::NodeDeleted);
        }
        drop((lock, guard, client));
        eventually("the lock is free", || service.children(&path), Vec::is_empty).await?;
    }
    Ok(())
}

#[tokio::test]
async fn contender_stream_reports_every_change() -> TestResult {
    let (service, watcher, proxy, client) = start_with_proxy_and_other().await?;
    let path = service.path("lock");
    let lock = Lock::at(&path).on(&client);
    let mut queues = with_client(watcher.bind_session(), Lock::watch_contenders(&path)).await?;
    let paths = |queue: Vec<ContenderInfo>| queue.into_iter().map(|one| one.path).collect::<Vec<_>>();
    let mut next =
        async || TestResult::Ok(soon("the next list arrives", queues.next()).await?.map(|queue| queue.map(paths)));
    assert_eq!(next().await?.ok_or("stream ended")??, Vec::<String>::new());
    let guard = lock.acquire().await?;
    assert_eq!(next().await?.ok_or("stream ended")??, [guard.path()]);
    let ticket = lock.enqueue().await?;
    assert_eq!(next().await?.ok_or("stream ended")??, [guard.path(), ticket.path()]);
    // Changes made while the watcher is disconnected are reported after it reconnects.
    proxy.partition().await;
    guard.release().await?;
    proxy.heal();
    assert_eq!(next().await?.ok_or("stream ended")??, [ticket.path()]);
    ticket.leave().await?;
    client.delete(&path, Version::Any).await?;
    assert_eq!(next().await?.ok_or("stream ended")??, Vec::<String>::new());
    let guard = lock.acquire().await?;
    assert_eq!(next().await?.ok_or("stream ended")??, [guard.path()]);
    let again = Lock::at(&path).on(&watcher).watch_contenders().await?;
    drop(again);
    expire_while_partitioned(&service, &watcher, &proxy).await?;
    assert_matches!(next().await?.ok_or("the stream ended without an error")?, Err(Error::SessionExpired));
    assert!(next().await?.is_none());
    drop(queues);
    guard.release().await?;
    service.assert_no_watches().await
}

/// Regression test: a payload with the line `__REVOKE__` was read as a revocation request, and one that started with
/// `__DURABLE__` as the owner and token of a durable lock.
#[tokio::test]
async fn payload_with_a_reserved_marker_is_rejected() -> TestResult {
    let (service, client) = start_with_client().await?;
    for payload in ["__REVOKE__", "host-1\n__REVOKE__\nwhy", "__DURABLE__7 host-2\n", "__DURABLE__ host-2"] {
        let lock = Lock::acquire(service.path("lock")).on(&client).payload(payload);
        let errors = [
            lock.clone().await.err(),
            lock.clone().durable("host-1").await.err(),
            lock.durable("host-3").reclaim().await.err(),
            ExclusiveLock::at(service.path("exclusive")).on(&client).acquire().payload(payload).await.err(),
            Election::campaign(service.path("election"), payload).on(&client).await.err(),
        ];
        assert!(errors.iter().all(|error| matches!(error, Some(Error::Invalid(_)))), "{payload:?}: {errors:?}");
    }
    Ok(())
}
