//! Cancel safety of acquisitions. Dropping the future at any await point leaves no znode and no watch, even if the
//! connection fails at the same time.
//!
//! Each sweep polls the future `n` times and drops it, for `n` = 1, 2, 3, … until the future completes or stops making
//! progress.

use std::any::Any;
use std::future::ready;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::time::Duration;

use crate::support::{
    LimitedPollOutcome, ProxyFault, TestResult, TestService, WAIT_TIMEOUT, children, create_znode, create_znodes,
    eventually, expire_and_wait, poll_at_most, soon, spawn, start_with_client,
};
use futures_util::poll;
use menagerie_core::client::Client;
use menagerie_core::wire::OpCode;
use menagerie_recipes::lock::{ExclusiveLock, Lock, LockGuard};
use menagerie_recipes::semaphore::{Semaphore, SemaphoreLimit};
use menagerie_recipes::{Election, Error, GuardLossReason, RwLock};

/// The connection failure to inject during a sweep.
#[derive(Debug, Clone, Copy)]
enum InjectedConnectionFault {
    None,
    /// The connection breaks when the future is dropped.
    CutAtDrop,
    /// The connection breaks at the first request that matches the fault.
    Fault(ProxyFault),
}

/// The outcome of the acquisition if it is not cancelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ExpectedAcquireOutcome {
    /// The lock is free, and the acquisition returns a guard.
    Acquired,
    /// Another client holds the lock, and the acquisition returns `None`.
    Refused,
    /// Another client holds the lock, and the acquisition waits forever.
    Blocked,
}

/// A type-erased acquisition future. The sweep drops any guard that it returns.
type AcquireFuture = Pin<Box<dyn Future<Output = Result<Option<BoxedRecipeGuard>, Error>> + Send>>;

type BoxedRecipeGuard = Box<dyn Any + Send>;

/// Time without a wakeup after which a waiting acquisition is considered blocked on the holder, which never releases.
/// On a slow machine this can end a sweep early but cannot fail it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

/// An upper bound on the number of polls that any acquisition in this file needs.
const MAX_POLLS: usize = 120;

/// The cases without an injected request fault: dropping the future alone, and dropping it as the connection breaks.
const DROP_FAILURES: [InjectedConnectionFault; 2] = [InjectedConnectionFault::None, InjectedConnectionFault::CutAtDrop];

/// The faults for the requests of a wait queue: a lost reply to each of `create`, `getData` and `getChildren`, and a
/// `create` that never reaches the server.
const QUEUE_FAILURES: [InjectedConnectionFault; 4] = [
    InjectedConnectionFault::Fault(ProxyFault::BeforeReply(OpCode::Create2)),
    InjectedConnectionFault::Fault(ProxyFault::BeforeRequest(OpCode::Create2)),
    InjectedConnectionFault::Fault(ProxyFault::BeforeReply(OpCode::GetData)),
    InjectedConnectionFault::Fault(ProxyFault::BeforeReply(OpCode::GetChildren)),
];

/// The faults for acquisitions that use a `multi`: its lost reply, its lost request, and a lost reply to a `delete`.
const MULTI_FAILURES: [InjectedConnectionFault; 3] = [
    InjectedConnectionFault::Fault(ProxyFault::BeforeReply(OpCode::Multi)),
    InjectedConnectionFault::Fault(ProxyFault::BeforeRequest(OpCode::Multi)),
    InjectedConnectionFault::Fault(ProxyFault::BeforeReply(OpCode::Delete)),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_01_acquire_is_cancel_safe() -> TestResult {
    sweep(acquire_lock, ExpectedAcquireOutcome::Acquired, &[&DROP_FAILURES]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_02_acquire_is_cancel_safe_with_lost_replies() -> TestResult {
    sweep(acquire_lock, ExpectedAcquireOutcome::Acquired, &[&QUEUE_FAILURES]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_04_waiting_acquire_is_cancel_safe() -> TestResult {
    sweep(acquire_lock, ExpectedAcquireOutcome::Blocked, &[&DROP_FAILURES, &QUEUE_FAILURES]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_write_lock_is_cancel_safe() -> TestResult {
    let write = |client: &Client, path: &str| -> AcquireFuture {
        let write = RwLock::write(path).on(client);
        Box::pin(async move { Ok(Some(boxed(write.await?))) })
    };
    sweep(write, ExpectedAcquireOutcome::Blocked, &[&DROP_FAILURES, &QUEUE_FAILURES]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downgrade_is_cancel_safe() -> TestResult {
    let downgrade = |client: &Client, path: &str| -> AcquireFuture {
        let write = RwLock::write(path).on(client);
        Box::pin(async move { Ok(Some(boxed(write.await?.downgrade().await?))) })
    };
    sweep(downgrade, ExpectedAcquireOutcome::Acquired, &[&DROP_FAILURES, &MULTI_FAILURES]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn try_upgrade_is_cancel_safe() -> TestResult {
    let upgrade = |client: &Client, path: &str| -> AcquireFuture {
        let read = RwLock::read(path).on(client);
        Box::pin(async move { Ok(read.await?.try_upgrade().await?.ok().map(boxed)) })
    };
    sweep(upgrade, ExpectedAcquireOutcome::Acquired, &[&DROP_FAILURES, &MULTI_FAILURES]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn try_acquire_of_a_held_lock_is_cancel_safe() -> TestResult {
    let try_acquire = |client: &Client, path: &str| -> AcquireFuture {
        let lock = Lock::at(path).on(client);
        Box::pin(async move { Ok(lock.try_acquire().await?.map(boxed)) })
    };
    sweep(try_acquire, ExpectedAcquireOutcome::Refused, &[&DROP_FAILURES, &QUEUE_FAILURES]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exclusive_acquire_is_cancel_safe() -> TestResult {
    // `ExclusiveLock` never lists children, so skip the `GetChildren` fault.
    sweep(acquire_exclusive, ExpectedAcquireOutcome::Acquired, &[&DROP_FAILURES, &QUEUE_FAILURES[..3]]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_exclusive_acquire_is_cancel_safe() -> TestResult {
    sweep(acquire_exclusive, ExpectedAcquireOutcome::Blocked, &[&DROP_FAILURES, &QUEUE_FAILURES[..3]]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn semaphore_acquire_is_cancel_safe() -> TestResult {
    sweep(acquire_permits, ExpectedAcquireOutcome::Acquired, &[&DROP_FAILURES, &MULTI_FAILURES[..2]]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_semaphore_acquire_is_cancel_safe() -> TestResult {
    sweep(acquire_permits, ExpectedAcquireOutcome::Blocked, &[&DROP_FAILURES, &QUEUE_FAILURES]).await
}

/// Erases the type of a guard.
fn boxed(guard: impl Any + Send) -> BoxedRecipeGuard {
    Box::new(guard)
}

fn acquire_lock(client: &Client, path: &str) -> AcquireFuture {
    let acquire = Lock::acquire(path).on(client);
    Box::pin(async move { Ok(Some(boxed(acquire.await?))) })
}

fn acquire_permits(client: &Client, path: &str) -> AcquireFuture {
    let acquire = Semaphore::at(path, SemaphoreLimit::Fixed(2)).on(client).acquire_many(2);
    Box::pin(async move { Ok(Some(boxed(acquire.await?))) })
}

fn acquire_exclusive(client: &Client, path: &str) -> AcquireFuture {
    // Put the znode under `path`, where `contender_znodes` also finds the contenders of a `Lock`.
    let acquire = ExclusiveLock::at(format!("{path}/exclusive")).on(client).acquire();
    Box::pin(async move { Ok(Some(boxed(acquire.await?))) })
}

/// Runs one cancellation sweep per connection failure. The sweeps mostly wait, so they run concurrently, each against
/// its own service.
async fn sweep(
    acquire: fn(&Client, &str) -> AcquireFuture,
    expected: ExpectedAcquireOutcome,
    failures: &[&[InjectedConnectionFault]],
) -> TestResult {
    // Use one task per sweep. In a joined future, waking one sweep would also poll the others.
    let sweeps: Vec<_> =
        failures.concat().into_iter().map(|failure| spawn(sweep_one(acquire, expected, failure))).collect();
    for sweep in sweeps {
        sweep.await??;
    }
    Ok(())
}

async fn sweep_one(
    acquire: fn(&Client, &str) -> AcquireFuture,
    expected: ExpectedAcquireOutcome,
    failure: InjectedConnectionFault,
) -> TestResult {
    let (service, holder) = start_with_client().await?;
    for polls in 1.. {
        assert!(polls < MAX_POLLS, "{failure:?}: still not finished after {polls} polls");
        let path = service.path(&format!("lock-{polls}"));
        if drop_after(&service, &holder, acquire, &path, expected, failure, polls).await? {
            println!("{failure:?}: {polls} polls");
            break;
        }
    }
    Ok(())
}

/// Drops an acquisition after `polls` polls and checks that it leaves no znode or watch. Returns `true` if more polls
/// would make no difference.
async fn drop_after(
    service: &TestService,
    holder: &Client,
    acquire: fn(&Client, &str) -> AcquireFuture,
    path: &str,
    expected: ExpectedAcquireOutcome,
    failure: InjectedConnectionFault,
    polls: usize,
) -> TestResult<bool> {
    let guard = if expected == ExpectedAcquireOutcome::Acquired { None } else { Some(acquire(holder, path).await?) };
    if expected == ExpectedAcquireOutcome::Acquired
        && matches!(failure, InjectedConnectionFault::Fault(ProxyFault::BeforeReply(OpCode::Create2)))
    {
        // Create the parent first, so that the lost reply belongs to the contender's create and not to a create that
        // failed with `NoNode`.
        service.create_znode(path).await?;
    }
    let (client, proxy) = service.client_with_proxy().await?;
    let nodes = contender_znodes(holder, path).await?;
    // The holder watches each of its znodes, but sets the watches in the background.
    let (watch_count, holder_watches) = (|| service.watches(), nodes.len());
    eventually("the holder has set its watches", watch_count, |count| *count == holder_watches).await?;

    if let InjectedConnectionFault::Fault(fault) = failure {
        proxy.inject(fault);
    }
    let idle = if expected == ExpectedAcquireOutcome::Blocked { IDLE_TIMEOUT } else { WAIT_TIMEOUT };
    let polled = poll_at_most(acquire(&client, path), polls, idle).await;
    if matches!(failure, InjectedConnectionFault::CutAtDrop) {
        proxy.cut();
    }
    let context = format!("after {polls} polls with {failure:?}");
    let is_end = match polled {
        LimitedPollOutcome::Ready(outcome) => {
            let guard = outcome.map_err(|error| format!("{error} {context}"))?;
            let actual =
                if guard.is_some() { ExpectedAcquireOutcome::Acquired } else { ExpectedAcquireOutcome::Refused };
            assert_eq!(actual, expected, "{context}");
            true
        }
        LimitedPollOutcome::LimitReached => false,
        LimitedPollOutcome::Idle if expected == ExpectedAcquireOutcome::Blocked => true,
        LimitedPollOutcome::Idle => return Err(format!("the acquisition hangs {context}").into()),
    };
    let tree = || contender_znodes(holder, path);
    eventually(&format!("the znodes are removed {context}"), tree, |left| *left == nodes).await?;
    eventually(&format!("the watches are removed {context}"), watch_count, |left| *left == holder_watches).await?;
    // Check that the session is alive, which proves that the recipe cleaned up and not a session expiry.
    while let Err(error) = client.exists("/").await {
        assert!(error.is_connection_loss(), "{context}: {error}");
    }
    // The first check can run before the server has applied a create that was in flight. This one cannot.
    eventually(&format!("no znode appears late {context}"), tree, |left| *left == nodes).await?;
    drop(guard);
    service.assert_no_watches().await?;
    Ok(is_end)
}

/// Returns the names of the contender znodes under `path`, including the ones in a semaphore's subdirectories.
async fn contender_znodes(client: &Client, path: &str) -> TestResult<Vec<String>> {
    client.sync(path).await?;
    let mut found = Vec::new();
    for name in children(client, path).await? {
        // A semaphore's subdirectories outlive its contenders, so list their children instead.
        match name.as_str() {
            "locks" | "leases" => found.extend(children(client, &format!("{path}/{name}")).await?),
            _ => found.push(name),
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// Regression test: if the session expired while an acquisition was not polled, the new guard did not report the loss
/// until its monitor task ran. `run` and `with` therefore started their work without the lock.
#[tokio::test]
async fn acquisition_resumed_after_expiry_returns_a_lost_guard() -> TestResult {
    let service = TestService::start().await?;
    let path = create_znode(&service, "lock").await?;
    // On this thread, the client's tasks run only while the test waits.
    let client = service.client().await?;
    let mut paused = Lock::acquire(&path).on(&client).into_future();
    for request in ["create", "getChildren"] {
        assert!(poll!(&mut paused).is_pending(), "{request}");
        // Replies arrive in order, so the request has completed once this returns.
        client.exists(&path).await?;
    }
    expire_and_wait(&service, &client).await?;
    let guard = soon("the acquisition completes", paused).await??;
    assert_eq!(guard.lost().loss(), Some(GuardLossReason::SessionExpired));
    Ok(())
}

/// Regression test: `with` and `Election::run` called their closure before they checked the guard. Code that precedes
/// the closure's `async` block therefore ran although the session was known to have expired.
#[tokio::test]
async fn closure_is_not_called_if_its_guard_is_already_lost() -> TestResult {
    let service = TestService::start().await?;
    let [lock, election] = create_znodes(&service, ["lock", "election"]).await?;
    // On this thread, the client's tasks run only while the test waits.
    let client = service.client().await?.bind_session();
    let (mut has_held, mut has_led) = (false, false);
    let mut holder = Box::pin(Lock::acquire(&lock).on(&client).with(|_: &LockGuard| {
        has_held = true;
        ready(Ok::<(), Error>(()))
    }));
    let leader = Election::run(&election, "a", |_| {
        has_led = true;
        ready(ControlFlow::Break(()))
    });
    let mut leader = leader.on(&client).into_future();
    for request in ["create", "getChildren"] {
        assert!(poll!(&mut holder).is_pending(), "{request}");
        assert!(poll!(&mut leader).is_pending(), "{request}");
        client.exists(&lock).await?;
    }
    expire_and_wait(&service, &client).await?;
    assert!(soon("the holder ends", holder).await?.is_err());
    assert!(soon("the leader ends", leader).await?.is_err());
    assert_eq!((has_held, has_led), (false, false));
    Ok(())
}
