//! Tests for the guarantees of `Lock`.
#![allow(clippy::disallowed_methods, reason = "a test starts tasks and threads as an application does")]

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::{
    FaultProxy, ProxyFault, TestResult, TestService, WAIT_TIMEOUT, assert_client_error, assert_loss, create_znode,
    eventually, soon, spawn, start_with_client, start_with_proxy, start_with_runtime, start_with_two_clients,
    wait_for_children, wait_for_fault, with_fault,
};
use menagerie_core::client::{Client, MultiOpOutcome, Version};
use menagerie_core::wire::{CreateMode, ErrorCode, OpCode};
use menagerie_recipes::lock::{Lock, LockGuard, LockHandle};
use menagerie_recipes::{
    Error, GuardLossPolicy, GuardLossReason, GuardedWorkError, LockNaming, MissingParentPolicy, with_client,
};

/// Starts a service and connects a client. Also returns the path of a lock and its handle.
pub(crate) async fn start_with_lock() -> TestResult<(TestService, Client, String, LockHandle)> {
    let (service, client) = start_with_client().await?;
    let path = service.path("lock");
    let lock = Lock::at(&path).on(&client);
    Ok((service, client, path, lock))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn contenders_hold_the_lock_one_at_a_time_in_fifo_order() -> TestResult {
    const CONTENDERS: usize = 8;
    let (_service, _client, _, lock) = start_with_lock().await?;
    let first = lock.acquire().await?;
    let inside = Arc::new(AtomicUsize::new(0));
    let (order, mut served) = tokio::sync::mpsc::unbounded_channel();
    for number in 0..CONTENDERS {
        // Enqueue sequentially, so that the queue order is deterministic.
        let ticket = lock.enqueue().await?;
        assert_eq!(ticket.position().await?, number + 1);
        let (inside, order) = (Arc::clone(&inside), order.clone());
        spawn(async move {
            let guard = ticket.wait().await?;
            assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0, "two holders");
            tokio::task::yield_now().await;
            inside.fetch_sub(1, Ordering::SeqCst);
            order.send((number, guard.token())).map_err(|_| Error::Invalid("the test is over".into()))?;
            guard.release().await
        });
    }
    let mut last = first.token();
    first.release().await?;
    for expected in 0..CONTENDERS {
        let (number, token) =
            soon("the next waiter acquires the lock", served.recv()).await?.ok_or("no more holders")?;
        assert_eq!(number, expected);
        assert!(token > last, "fencing tokens must increase");
        last = token;
    }
    Ok(())
}

#[tokio::test]
async fn release_wakes_only_the_next_waiter() -> TestResult {
    const WAITERS: usize = 5;
    let (service, client, proxy) = start_with_proxy().await?;
    let lock = Lock::at(service.path("lock")).on(&client);
    let mut guard = lock.acquire().await?;
    let mut waiters = Vec::new();
    for _ in 0..WAITERS {
        waiters.push(spawn(lock.enqueue().await?.wait()));
    }
    // Each contender watches its own znode and its predecessor. The client shares watches on the same path.
    let watches = || service.watches();
    eventually("each waiter watches its predecessor", watches, |count| *count == 1 + WAITERS).await?;
    // Each woken waiter lists the queue once. By the time all waiters have held the lock, any spurious wakeups are
    // counted too.
    let listings_before = proxy.request_count(OpCode::GetChildren);
    for waiter in waiters {
        guard.release().await?;
        guard = soon("the next waiter acquires the lock", waiter).await???;
    }
    let listings = proxy.request_count(OpCode::GetChildren) - listings_before;
    assert_eq!(listings, WAITERS, "each waiter must be woken only once");
    Ok(())
}

#[tokio::test]
async fn try_acquire_does_not_wait_or_leave_a_znode() -> TestResult {
    let (service, _client, path, lock) = start_with_lock().await?;
    let guard = lock.try_acquire().await?.ok_or("failed to acquire a free lock")?;
    assert!(lock.try_acquire().await?.is_none());
    assert_eq!(service.children(&path).await?.len(), 1);
    guard.release().await?;
    assert!(lock.try_acquire().await?.is_some());
    Ok(())
}

#[tokio::test]
async fn scenario_06_spurious_wakeups_do_not_extend_the_timeout() -> TestResult {
    let (service, client, path, lock) = start_with_lock().await?;
    let guard = lock.acquire().await?;
    let timeout = Duration::from_millis(700);
    let waiter = spawn(lock.acquire().timeout(timeout).into_future());
    let start = tokio::time::Instant::now();
    // Wake the waiter repeatedly. If each wakeup restarted the timeout, it would never expire.
    let wakes = async {
        for wake in 0.. {
            tokio::time::sleep(timeout / 7).await;
            client.set_data(guard.path(), format!("wake {wake}"), Version::Any).await?;
        }
        TestResult::Ok(())
    };
    let ended = soon("the acquisition times out", async {
        tokio::select! {
            ended = waiter => Ok(ended?),
            failed = wakes => Err(failed.err().unwrap_or_else(|| "no more wakes".into())),
        }
    });
    let error = ended.await??.err().ok_or("acquired a lock that is held")?;
    assert!(error.is_timeout(), "{error}");
    assert!(start.elapsed() >= timeout);
    // The timed-out waiter removes its znode.
    wait_for_children(&service, &path, 1).await?;
    Ok(())
}

#[test]
fn scenario_05_a_guard_can_be_dropped_outside_any_runtime() -> TestResult {
    let (runtime, service) = start_with_runtime()?;
    let path = service.path("lock");
    let (client, guard) = runtime.block_on(async {
        let client = service.client().await?;
        let guard = Lock::acquire(&path).on(&client).await?;
        TestResult::Ok((client, guard))
    })?;
    std::thread::spawn(move || drop(guard)).join().map_err(|_| "dropping a guard panicked")?;
    let children = || service.children(&path);
    runtime.block_on(eventually("the guard's znode is gone", children, Vec::is_empty))?;
    drop(client);
    Ok(())
}

/// An application may acquire a lock in a short-lived runtime, such as a test's or a request's, with a longer-lived
/// client. Regression test: the tasks that monitor the guard and delete its znode ended with that runtime.
#[test]
fn a_guard_outlives_the_runtime_it_was_acquired_in() -> TestResult {
    let (runtime, service) = start_with_runtime()?;
    let client = runtime.block_on(service.client())?;
    let (taken, given) = (service.path("taken"), service.path("given"));
    let short_lived = tokio::runtime::Runtime::new()?;
    let guards = short_lived.block_on(async {
        let taken = Lock::acquire(&taken).on(&client).await?;
        TestResult::Ok((taken, Lock::acquire(&given).on(&client).await?))
    })?;
    drop(short_lived);
    let (taken, given_guard) = guards;
    runtime.block_on(async {
        client.delete(taken.path(), Version::Any).await?;
        assert_eq!(soon("the holder sees the loss", taken.lost()).await?, GuardLossReason::NodeDeleted);
        drop(given_guard);
        eventually("the guard's znode is gone", || service.children(&given), Vec::is_empty).await?;
        Ok(())
    })
}

/// Regression test: a waiter that had to retry the watch on its own znode paused on a timer of the caller's runtime. If
/// that runtime was idle after the acquisition, the guard missed the deletion of its znode.
#[test]
fn guard_reports_its_loss_while_the_acquiring_runtime_is_idle() -> TestResult {
    let (runtime, service) = start_with_runtime()?;
    let idle = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    runtime.block_on(async {
        let (other, (client, proxy)) = (service.client().await?, service.client_with_proxy().await?);
        let (mut attempt, idle) = (0, &idle);
        let (holder, mut waiting) = loop {
            attempt += 1;
            let path = service.path(&format!("lock-{attempt}"));
            let holder = Lock::acquire(&path).on(&other).await?;
            let mut wait = Box::pin(Lock::acquire(&path).on(&client).enqueue().await?.wait());
            let mut waiting = std::future::poll_fn(move |context| {
                let _entered = idle.enter();
                wait.as_mut().poll(context)
            });
            // The first `getData` watches the predecessor, and the second one the waiter's own znode.
            let reads = proxy.request_count(OpCode::GetData);
            while proxy.request_count(OpCode::GetData) == reads {
                assert!(futures_util::poll!(&mut waiting).is_pending());
                client.exists("/").await?;
            }
            // One poll sends both if the first reply arrives during that poll. Then start again.
            if proxy.request_count(OpCode::GetData) == reads + 1 {
                break (holder, waiting);
            }
        };
        proxy.inject(ProxyFault::BeforeRequest(OpCode::GetData));
        assert!(futures_util::poll!(&mut waiting).is_pending());
        wait_for_fault(&proxy).await?;
        eventually("the client reconnects", async || Ok(client.exists("/").await.is_ok()), |is_ok| *is_ok).await?;
        holder.release().await?;
        let guard = soon("the waiter acquires the lock", waiting).await??;
        other.delete(guard.path(), Version::Any).await?;
        assert_eq!(soon("the holder sees the loss", guard.lost()).await?, GuardLossReason::NodeDeleted);
        Ok(())
    })
}

#[tokio::test]
async fn cancelled_release_still_completes() -> TestResult {
    let (service, _client, path, lock) = start_with_lock().await?;
    for polled in [false, true] {
        let mut release = Box::pin(lock.acquire().await?.release());
        if polled {
            let _ = futures_util::poll!(&mut release);
        }
        drop(release);
        wait_for_children(&service, &path, 0).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_18_acquire_and_release_apply_once_despite_lost_replies() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("lock");
    let lock = Lock::acquire(&path).on(&client).loss_policy(GuardLossPolicy::Expired);
    // Create the parent first, so that the fault hits the create of the contender itself.
    lock.clone().await?.release().await?;

    for op in [OpCode::Create2, OpCode::GetChildren, OpCode::GetData] {
        proxy.inject(ProxyFault::BeforeReply(op));
        let guard = soon("acquire succeeds despite a lost reply", lock.clone().into_future()).await??;
        // The holder watches its own znode only after the acquisition returns, so the fault may not have fired yet.
        wait_for_fault(&proxy).await?;
        assert_eq!(service.children(&path).await?.len(), 1);

        with_fault(&proxy, ProxyFault::BeforeReply(OpCode::Delete), || guard.release()).await??;
        assert_eq!(service.children(&path).await?, Vec::<String>::new());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disconnect_loses_the_lock_unless_the_loss_policy_is_expired() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("lock");
    let guard = Lock::acquire(&path).on(&client).await?;
    let steady = Lock::acquire(service.path("steady")).on(&client).loss_policy(GuardLossPolicy::Expired).await?;
    assert!(guard.is_valid() && steady.is_valid());
    proxy.partition().await;
    assert_eq!(soon("the holder learns of the loss", guard.lost()).await?, GuardLossReason::Suspended);
    assert!(!guard.is_valid());
    assert!(steady.is_valid() && steady.lost().loss().is_none());
    proxy.heal();
    // A lost guard stays lost, even though its session and znode survive.
    assert_eq!(service.children(&path).await?.len(), 1);
    soon("the client reconnects", client.exists("/")).await??;
    assert_eq!(guard.lost().await, GuardLossReason::Suspended);
    assert!(!guard.is_valid() && steady.is_valid());
    soon("the release returns", guard.release()).await??;
    assert_eq!(service.children(&path).await?, Vec::<String>::new());
    Ok(())
}

/// A session timeout that is long enough to acquire a lock and short enough for a test to wait out.
const SHORT_SESSION: Duration = Duration::from_millis(1200);

/// Acquires the lock in a short session and then partitions the client. Returns `None` if the machine stalled for so
/// long that the lock was lost first.
async fn acquire_and_partition(proxy: &FaultProxy, path: &str) -> TestResult<Option<(Client, LockGuard)>> {
    proxy.heal();
    let client = Client::builder().hosts(proxy.hosts()).session_timeout(SHORT_SESSION).connect_timeout(WAIT_TIMEOUT);
    let client = client.connect().await?;
    let guard = match Lock::acquire(path).on(&client).loss_policy(GuardLossPolicy::Expired).await {
        Err(error) if error.is_session_over() => return Ok(None),
        guard => guard?,
    };
    proxy.partition().await;
    Ok(guard.is_valid().then_some((client, guard)))
}

/// A partitioned holder's guard must be invalid by the time that another client acquires the lock. The test calls
/// `is_valid` right after that acquisition, so it does not depend on a background task running on time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_07_partitioned_holder_is_invalid_before_another_client_acquires() -> TestResult {
    let (service, other) = start_with_client().await?;
    let proxy = FaultProxy::start(service.hosts()).await?;
    let path = service.path("lock");
    let held = async {
        loop {
            if let Some(held) = acquire_and_partition(&proxy, &path).await? {
                return TestResult::Ok(held);
            }
        }
    };
    let (cut_off, guard) = soon("the lock is acquired without a stall", held).await??;
    let cut_off = cut_off.bind_session();
    let deadline = guard.valid_until().ok_or("the guard has no deadline")?;
    let guard = Arc::new(guard);
    let (next, old) = (Lock::acquire(&path).on(&other).into_future(), Arc::clone(&guard));
    let next = spawn(async move { next.await.map(|next| (next, old.is_valid())) });

    assert_eq!(soon("the holder learns of the loss", guard.lost()).await?, GuardLossReason::DeadlinePassed);
    assert!(tokio::time::Instant::now() >= deadline && !guard.is_valid());
    let (next, was_valid) = soon("the next waiter acquires the lock", next).await???;
    assert!(!was_valid, "two holders");
    assert!(next.token() > guard.token());
    proxy.heal();
    let guard = Arc::into_inner(guard).ok_or("the guard is still shared")?;
    let released = soon("the release returns", guard.release()).await?;
    // The error depends on whether the client reconnects before it notices that the session timeout has elapsed.
    assert_matches!(released, Err(Error::SessionExpired | Error::Lost { loss: GuardLossReason::DeadlinePassed, .. }));
    // An expired session cannot acquire a lock.
    let again = soon("`try_acquire` returns", Lock::at(&path).on(&cut_off).try_acquire()).await?;
    assert_matches!(again, Err(Error::SessionExpired));
    next.release().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_08_waiter_fails_when_its_session_expires() -> TestResult {
    let (service, holder) = start_with_client().await?;
    let path = service.path("lock");
    let _guard = Lock::acquire(&path).on(&holder).await?;
    let (client, proxy) = service.client_with_proxy().await?;
    let waiter = spawn(Lock::at(&path).on(&client).enqueue().await?.wait());
    proxy.partition().await;
    service.expire(&client).await?;
    assert_eq!(service.children(&path).await?.len(), 1);
    proxy.heal();
    assert_matches!(soon("the waiter stops", waiter).await??, Err(Error::SessionExpired));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_09_new_session_waits_for_the_old_sessions_znode() -> TestResult {
    let (service, old, proxy) = start_with_proxy().await?;
    let path = service.path("lock");
    let old_guard = Lock::acquire(&path).on(&old).await?;
    proxy.partition().await;
    let new = service.client().await?;
    let ticket = Lock::at(&path).on(&new).enqueue().await?;
    assert_eq!(ticket.position().await?, 1);
    service.expire(&old).await?;
    let guard = soon("the new session acquires the lock", ticket.wait()).await??;
    assert!(guard.token() > old_guard.token());
    assert_eq!(service.children(&path).await?.len(), 1);
    Ok(())
}

#[tokio::test]
async fn scenario_10_holder_is_notified_when_its_znode_is_deleted() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let path = service.path("lock");
    let lock = Lock::at(&path).on(&client);
    let guard = lock.acquire().await?;
    let ticket = lock.enqueue().await?;
    let waiter = spawn(lock.acquire().into_future());
    let work = guard.run(async { std::future::pending::<Result<(), Error>>().await });
    let removal = async {
        other.delete(ticket.path(), Version::Any).await?;
        assert_loss(soon("the ticket is lost", ticket.wait()).await?, GuardLossReason::NodeDeleted);
        other.delete(guard.path(), Version::Any).await?;
        TestResult::Ok(())
    };
    let (outcome, removed) = soon("the work is dropped", async { tokio::join!(work, removal) }).await?;
    removed?;
    assert_matches!(outcome, Err(GuardedWorkError::Lost { loss: GuardLossReason::NodeDeleted, .. }));
    let refused = guard.fenced().create(&service.path("late"), "", CreateMode::Persistent).commit().await;
    assert_loss(refused, GuardLossReason::NodeDeleted);
    assert_loss(guard.release().await, GuardLossReason::NodeDeleted);
    drop(soon("the next waiter acquires the lock", waiter).await???);
    Ok(())
}

/// Regression test: a client with create but no delete permission on the lock directory waited forever for its own
/// znode to be deleted. The guard's monitor task also kept watching the znode after the release.
#[tokio::test]
async fn denied_delete_returns_an_error_and_leaves_no_watch() -> TestResult {
    let (service, client, path, lock) = start_with_lock().await?;
    let guard = lock.acquire().await?;
    let ticket = lock.enqueue().await?;
    let dropped = Lock::acquire(service.path("other")).on(&client).await?;
    for path in [&path, &service.path("other")] {
        service.set_permissions(path, "cra").await?;
    }
    drop(dropped);
    let tried = soon("`try_acquire` returns", lock.try_acquire()).await?.map(drop);
    let left = soon("`leave` returns", ticket.leave()).await?;
    let released = soon("`release` returns", guard.release()).await?;
    for outcome in [tried, left, released] {
        assert_client_error(outcome, ErrorCode::NoAuth);
    }
    service.assert_no_watches().await?;
    // Znodes that cannot be deleted remain until the session ends.
    assert_eq!(service.children(&path).await?.len(), 3);
    client.close().await?;
    assert_eq!(service.children(&path).await?, Vec::<String>::new());
    Ok(())
}

#[tokio::test]
async fn fenced_create_returns_a_stat_on_request() -> TestResult {
    // Always an embedded server, because not every ZooKeeper version returns the `Stat`.
    let service = TestService::server().await?;
    let (client, state) = (service.client().await?, service.path("state"));
    let guard = Lock::acquire(service.path("lock")).on(&client).await?;
    let done = guard.fenced().create_with_stat(&state, "1", CreateMode::Persistent).commit().await?;
    let stat = client.exists(&state).await?;
    assert_eq!(done, [MultiOpOutcome::Created { path: state, stat }]);
    Ok(())
}

#[tokio::test]
async fn fenced_writes_apply_only_while_held() -> TestResult {
    let (service, client) = start_with_client().await?;
    let guard = Lock::acquire(service.path("lock")).on(&client).await?;
    let state = service.path("state");
    let done = guard.fenced().create(&state, "1", CreateMode::Persistent).commit().await?;
    assert_matches!(&done[..], [MultiOpOutcome::Created { path, stat: None }] if *path == state, "{done:?}");
    // A failure of the caller's own operation is not a loss, and its index does not count the fencing check.
    let missing = guard.fenced().check(&state, 0).delete(&service.path("none"), Version::Any).commit().await;
    assert_matches!(missing, Err(Error::Client(error)) if error.multi_failure() == Some((1, ErrorCode::NoNode)));
    let fenced = guard.fenced().set_data(&state, "2", Version::Any);
    guard.release().await?;
    assert_loss(fenced.commit().await, GuardLossReason::NodeDeleted);
    assert_eq!(client.get_data(&state).await?.0, "1");
    Ok(())
}

#[tokio::test]
async fn contenders_are_listed_in_order_with_their_payloads() -> TestResult {
    let (service, first, second) = start_with_two_clients().await?;
    let path = service.path("lock");
    assert_eq!(Lock::at(&path).on(&first).contenders().await?, []);
    let guard = Lock::acquire(&path).on(&first).payload("host-1").await?;
    let ticket = Lock::acquire(&path).on(&second).payload("host-2").enqueue().await?;
    let queue = Lock::at(&path).on(&second).contenders().await?;
    let listed: Vec<_> = queue.iter().map(|contender| (contender.session, &contender.payload[..])).collect();
    assert_eq!(listed, [(first.session_id(), &b"host-1"[..]), (second.session_id(), &b"host-2"[..])]);
    assert_eq!((queue[0].path.as_str(), queue[1].path.as_str()), (guard.path(), ticket.path()));
    assert_eq!(queue[0].token, guard.token());
    Ok(())
}

#[tokio::test]
async fn znode_names_match_curator_and_mixed_naming_is_rejected() -> TestResult {
    let (service, client, path, lock) = start_with_lock().await?;
    let guard = lock.acquire().await?;
    let names = service.children(&path).await?;
    assert!(names[0].starts_with("_c_") && names[0].ends_with("-lock-0000000000"), "{names:?}");
    // Children that are not contenders are ignored.
    client.create(&format!("{path}/config"), "", CreateMode::Persistent).await?;
    assert_eq!(lock.contenders().await?.len(), 1);
    let refused = lock.acquire().naming(LockNaming::Kazoo).await;
    assert_matches!(refused, Err(Error::ForeignNames { names: foreign, .. }) if foreign == names);
    wait_for_children(&service, &path, 2).await?;
    drop(guard);
    Ok(())
}

/// Regression test: a write to a shared value or a counter creates a temporary child, its receipt, whose name ends in a
/// GUID. If that GUID ended in ten digits, a lock on the same path took the child for a sequential znode, and failed
/// with `ForeignNames`.
#[tokio::test]
async fn receipt_is_not_a_foreign_contender() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "value").await?;
    client.create(&format!("{path}/_r_01234567-89ab-4def-8123-ab0123456789"), "", CreateMode::Ephemeral).await?;
    Lock::acquire(&path).on(&client).await?.release().await?;
    Ok(())
}

/// Regression test: with a slash in a custom naming scheme, every create failed with `NONODE`. The lock created its
/// directory and retried forever, without a pause.
#[tokio::test]
async fn custom_naming_with_a_slash_is_rejected() -> TestResult {
    let (service, client) = start_with_client().await?;
    let naming = LockNaming::Custom { before: "app/".into(), marker: "-lock-".into() };
    let refused = Lock::acquire(service.path("lock")).on(&client).naming(naming).timeout(WAIT_TIMEOUT).await;
    assert_matches!(refused, Err(Error::Invalid(_)));
    Ok(())
}

#[tokio::test]
async fn missing_parents_are_created_or_required() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("deep/down/lock");
    let refused = Lock::acquire(&path).on(&client).parents(MissingParentPolicy::Require).await;
    assert_matches!(refused, Err(Error::Client(error)) if error.is_no_node());
    drop(Lock::acquire(&path).on(&client).await?);
    drop(Lock::acquire(service.path("plain/lock")).on(&client).parents(MissingParentPolicy::Persistent).await?);
    assert_matches!(Lock::acquire("no-slash").on(&client).await, Err(Error::Path { .. }));
    Ok(())
}

#[tokio::test]
async fn with_client_sets_the_ambient_client() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("lock");
    let guard = with_client(client.clone(), async {
        let guard = Lock::acquire(&path).timeout(WAIT_TIMEOUT).await?;
        assert!(Lock::acquire(&path).try_acquire().await?.is_none());
        assert_eq!(Lock::contenders(&path).await?[0].session, client.session_id());
        Ok::<_, Error>(guard)
    })
    .await?;
    guard.release().await?;
    Ok(())
}
