//! Tests for the guarantees of `Latch`.

use std::assert_matches;
use std::time::Duration;

use crate::support::{
    LimitedPollOutcome, ProxyFault, TestResult, TestService, assert_client_error, create_znode, eventually,
    poll_at_most, soon, spawn, start_with_client, start_with_follower, start_with_proxy, start_with_watch_limit,
    wait_for_requests, waits_for_catch_up, with_fault,
};
use menagerie_core::client::Version;
use menagerie_core::wire::{CreateMode, ErrorCode, OpCode};
use menagerie_recipes::{Error, Latch};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_are_released_only_when_the_count_reaches_zero() -> TestResult {
    const COUNT: u32 = 8;
    let service = TestService::start().await?;
    let path = service.path("latch");
    let own = Latch::at(&path, COUNT).on(&service.client().await?);
    let mut waiting = Vec::new();
    for _ in 0..3 {
        let latch = Latch::at(&path, COUNT).on(&service.client().await?);
        waiting.push(spawn(latch.wait().into_future()));
    }
    let mut counting = Vec::new();
    for _ in 1..COUNT {
        let latch = Latch::at(&path, COUNT).on(&service.client().await?);
        counting.push(spawn(async move { latch.count_down().await }));
    }
    let mut left = Vec::new();
    for count in counting {
        left.push(soon("`count_down` returns", count).await???);
    }
    left.sort_unstable();
    assert_eq!(left, (1..COUNT).collect::<Vec<_>>(), "each call must decrement once");
    assert!(waiting.iter().all(|waiting| !waiting.is_finished()));
    assert_eq!((own.count_down().await?, own.count_down().await?), (0, 0));
    for waiting in waiting {
        soon("the waiter is released", waiting).await???;
    }
    // Waiting on an open latch returns immediately.
    soon("the late waiter is released", own.wait().into_future()).await??;
    Ok(())
}

#[tokio::test]
async fn scenario_18_count_down_applies_once_despite_a_lost_reply() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let latch = Latch::at(service.path("latch"), 5).on(&client);
    assert_eq!(latch.count_down().await?, 4);
    for (fault, left) in [(ProxyFault::BeforeReply(OpCode::Multi), 3), (ProxyFault::BeforeRequest(OpCode::Multi), 2)] {
        assert_eq!(with_fault(&proxy, fault, || latch.count_down()).await??, left, "{fault:?}");
        assert_eq!(latch.remaining().await?, left);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_21_waiter_survives_a_reconnect_and_leaves_no_watch() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (path, other) = (service.path("latch"), service.client().await?);
    let waiting = spawn(Latch::at(&path, 1).on(&client).wait().into_future());
    eventually("the waiter creates the latch znode", async || Ok(other.exists(&path).await?), Option::is_some).await?;
    proxy.partition().await;
    Latch::at(&path, 1).on(&other).count_down().await?;
    proxy.heal();
    soon("the waiter is released", waiting).await???;

    let next = Latch::at(service.path("next"), 1).on(&other);
    let polled = poll_at_most(next.wait().into_future(), 1000, Duration::from_millis(200)).await;
    assert_matches!(polled, LimitedPollOutcome::Idle);
    service.assert_no_watches().await
}

/// Regression test: a waiter on a lagging server read the zero of a latch that had been deleted for reuse, and passed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_on_a_lagging_server_does_not_pass_a_reset_latch() -> TestResult {
    let (service, follower, fast, slow) = start_with_follower().await?;
    let path = service.path("latch");
    let (counting, waiting) = (Latch::at(&path, 1).on(&fast), Latch::at(&path, 1).on(&slow));
    assert_eq!(counting.count_down().await?, 0);
    slow.sync("/").await?;
    service.lag(follower).await?;
    counting.reset().await?;
    assert_matches!(waiting.wait().timeout(Duration::from_millis(500)).await, Err(Error::Timeout { .. }));
    service.catch_up();
    assert_eq!(counting.count_down().await?, 0);
    soon("the waiter is released", waiting.wait().into_future()).await??;
    Ok(())
}

#[tokio::test]
async fn malformed_count_is_rejected() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "latch").await?;
    client.set_data(&path, "many", Version::Any).await?;
    let latch = Latch::at(&path, 1).on(&client);
    assert_matches!(latch.count_down().await, Err(Error::Malformed { .. }));
    assert_matches!(latch.wait().await, Err(Error::Malformed { .. }));
    client.delete(&path, Version::Any).await?;
    assert_eq!(latch.remaining().await?, 1, "a deleted latch must reset its count");
    Ok(())
}

/// Regression test: the documented way to reuse a latch, deleting its znode, failed with `NOTEMPTY` until the last
/// decrement had removed its receipt, the temporary child that proves that the decrement was applied.
#[tokio::test]
async fn reset_waits_for_the_receipt_of_a_decrement() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (path, other) = (service.path("latch"), service.client().await?);
    assert_eq!(Latch::at(&path, 1).on(&other).count_down().await?, 0);
    let receipt = other.create(&format!("{path}/_r_slow"), "", CreateMode::Ephemeral).await?.path;
    let latch = Latch::at(&path, 1).on(&client);
    let resetting = latch.clone();
    let reset = spawn(async move { resetting.reset().await });
    wait_for_requests(&proxy, OpCode::Delete, 2).await?;
    other.delete(&receipt, Version::Any).await?;
    soon("`reset` returns", reset).await???;
    assert_eq!(latch.remaining().await?, 1);
    Ok(())
}

/// Regression test: a decrement on a lagging server read the count from before a reset. The new znode had reached the
/// same version, so the write succeeded and opened the latch early.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn decrement_on_a_lagging_server_uses_the_count_after_a_reset() -> TestResult {
    let (service, follower, fast, slow) = start_with_follower().await?;
    let path = service.path("latch");
    let (old, new) = (Latch::at(&path, 2).on(&fast), Latch::at(&path, 5).on(&fast));
    assert_eq!(old.count_down().await?, 1);
    slow.sync("/").await?;
    service.lag(follower).await?;
    old.reset().await?;
    assert_eq!(new.count_down().await?, 4);
    let lagging = new.on(&slow);
    assert_eq!(waits_for_catch_up(&service, lagging.count_down()).await??, 3);
    Ok(())
}

/// Regression test: at the server's watch limit, `wait` failed even if the count was zero.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_latch_needs_no_watch() -> TestResult {
    let (_directory, _server, client) = start_with_watch_limit(0).await?;
    let latch = Latch::at("/latch", 1).on(&client);
    assert_client_error(latch.wait().await, ErrorCode::BadArguments);
    latch.count_down().await?;
    Ok(latch.wait().await?)
}

/// Regression test: `reset` waited forever for a receipt that an import had recreated as a persistent znode.
#[tokio::test]
async fn reset_fails_on_a_persistent_receipt() -> TestResult {
    let (service, client) = start_with_client().await?;
    let latch = Latch::at(service.path("latch"), 2).on(&client);
    latch.count_down().await?;
    create_znode(&service, "latch/_r_00000000-0000-4000-8000-000000000001").await?;
    assert_matches!(soon("`reset` returns", latch.reset()).await?, Err(Error::Client(error)) if error.is_not_empty());
    Ok(())
}
