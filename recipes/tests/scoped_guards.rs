//! Tests for the `with` methods, which run work under a guard and release the guard before they return.

use std::assert_matches;

use crate::support::{LONG_SESSION_TIMEOUT, PausedClockGuard, TestResult, TestService, assert_loss, start_with_client};
use futures_util::FutureExt;
use menagerie_core::client::{Client, Version};
use menagerie_recipes::lock::ExclusiveLock;
use menagerie_recipes::semaphore::SemaphoreLimit;
use menagerie_recipes::{
    Barrier, Election, Error, Group, GuardLossReason, GuardedWorkError, Lock, RwLock, Semaphore, with_client,
};

/// Returns the number of ephemeral znodes that the client's session owns.
async fn count_ephemerals(client: &Client) -> Result<usize, Error> {
    Ok(client.get_ephemerals("/").await?.len())
}

/// `with` must wait until its guard is released. Dropping a guard releases it in the background instead, so a program
/// that exits right away can leave its znode until the session expires.
#[tokio::test]
async fn with_releases_every_kind_of_guard() -> TestResult {
    let service = TestService::start().await?;
    let client = &service.client().await?;
    let path = |name: &str| service.path(name);
    let semaphore = Semaphore::at(path("pool"), SemaphoreLimit::Fixed(1)).on(client);
    let count = async || count_ephemerals(client).await;
    let held = [
        ("lock", Lock::at(path("lock")).on(client).with(async |_| count().await).await?),
        ("locks", with_client(client.clone(), Lock::acquire_all([path("a")]).with(async |_| count().await)).await?),
        ("reader", RwLock::read(path("rw")).on(client).with(async |_| count().await).await?),
        ("writer", RwLock::write(path("rw")).on(client).with(async |_| count().await).await?),
        ("permit", semaphore.acquire().with(async |_| count().await).await?),
        ("leadership", Election::campaign(path("leader"), "host-1").on(client).with(async |_| count().await).await?),
        ("exclusive lock", ExclusiveLock::at(path("sole")).on(client).acquire().with(async |_| count().await).await?),
        ("barrier", Barrier::hold(path("barrier")).on(client).with(async |_| count().await).await?),
        ("member", Group::join(path("group"), "host-1").on(client).with(async |_| count().await).await?),
    ];
    for (kind, znodes) in held {
        assert_eq!(znodes, 1, "{kind}: only the current guard's znode may exist");
    }
    assert_eq!(count().await?, 0);
    Ok(())
}

#[tokio::test]
async fn with_releases_the_guard_on_error_and_reports_a_loss() -> TestResult {
    let service = TestService::start().await?;
    let client = &service.client().await?;
    let lock = Lock::at(service.path("lock")).on(client);
    let failed = lock.with(async |_| Err::<(), _>(Error::Invalid("no such job".to_owned()))).await;
    assert_matches!(failed, Err(Error::Invalid(_)));
    assert_eq!(count_ephemerals(client).await?, 0);
    let lost = lock
        .with(async |guard| {
            client.delete(guard.path(), Version::Any).await?;
            std::future::pending::<Result<(), Error>>().await
        })
        .await;
    assert_loss(lost, GuardLossReason::NodeDeleted);
    Ok(())
}

/// Regression test: after a pause of the process, guarded work could be polled before the task that detects a
/// loss had run. The work then continued to its next await point, although another client could hold the lock.
#[tokio::test]
async fn work_is_not_polled_after_the_deadline() -> TestResult {
    let (service, client) = start_with_client().await?;
    let guard = Lock::acquire(service.path("lock")).on(&client).await?;
    let (clock, mut was_polled) = (PausedClockGuard::stop()?, false);
    // The first poll advances the clock. No other task runs, because this one does not yield.
    let _ = clock.advance(LONG_SESSION_TIMEOUT).now_or_never();
    let work = async {
        was_polled = true;
        Ok::<_, Error>(())
    };
    let outcome = guard.run(work).await;
    assert!(!was_polled);
    assert_matches!(outcome, Err(GuardedWorkError::Lost { loss: GuardLossReason::DeadlinePassed, .. }));
    assert_eq!(guard.lost().loss(), Some(GuardLossReason::DeadlinePassed));
    Ok(())
}
