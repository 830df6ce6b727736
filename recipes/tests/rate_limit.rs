//! Tests for the guarantees of `RateLimit`.
#![allow(clippy::disallowed_methods, reason = "a test starts tasks as an application does")]

use std::assert_matches;
use std::time::{Duration, Instant};

use crate::support::{
    PausedClockGuard, ProxyFault, TestResult, TestService, create_znode, lost_messages, poll_once, soon, spawn,
    start_with_client, start_with_follower, start_with_proxy, wait_for_children, wait_for_requests, waits_for_catch_up,
    with_fault,
};
use futures_util::future::try_join_all;
use menagerie_core::client::Version;
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::{Error, RateLimit};

const HOUR: Duration = Duration::from_hours(1);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limit_is_shared_across_clients() -> TestResult {
    const COUNT: u32 = 10;
    let service = TestService::start().await?;
    let path = service.path("limit");
    let mut tries = Vec::new();
    for _ in 0..4 {
        let limit = RateLimit::at(&path, COUNT, HOUR).on(&service.client().await?);
        tries.push(spawn(async move {
            let mut got = 0;
            while limit.try_acquire().await? {
                got += 1;
            }
            Ok::<_, Error>(got)
        }));
    }
    let mut got = 0;
    for tried in tries {
        got += soon("the client runs out of permits", tried).await???;
    }
    assert_eq!(got, COUNT);
    Ok(())
}

/// After the initial burst, permits are spaced evenly, so acquiring twice the burst size takes at least one period.
#[tokio::test]
async fn permits_after_the_burst_are_evenly_spaced() -> TestResult {
    const COUNT: u32 = 4;
    const PERIOD: Duration = Duration::from_millis(400);
    let service = TestService::start().await?;
    let limit = RateLimit::at(service.path("limit"), COUNT, PERIOD).on(&service.client().await?);
    let start = Instant::now();
    for number in 1..=2 * COUNT {
        soon("a permit is acquired", limit.acquire()).await??;
        let (elapsed, due) = (start.elapsed(), PERIOD / COUNT * number.saturating_sub(COUNT));
        // Allow for the millisecond resolution of the server's clock.
        assert!(elapsed + Duration::from_millis(2) >= due, "permit {number} after {elapsed:?}");
    }
    Ok(())
}

#[tokio::test]
async fn scenario_18_lost_reply_consumes_one_permit() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let limit = RateLimit::at(service.path("limit"), 3, HOUR).on(&client);
    assert!(limit.try_acquire().await?);
    for fault in lost_messages(OpCode::Multi) {
        assert!(with_fault(&proxy, fault, || limit.try_acquire()).await??, "{fault:?}");
    }
    assert!(!limit.try_acquire().await?);
    assert_matches!(RateLimit::at(service.path("none"), 0, HOUR).on(&client).acquire().await, Err(Error::Invalid(_)));
    Ok(())
}

/// Regression test: if the session expired before the reply to a write arrived, all waiting callers failed with
/// `Indeterminate`, including the callers for which the write took no permit.
#[tokio::test]
async fn indeterminate_write_fails_only_the_callers_that_it_took_permits_for() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("limit");
    let limit = RateLimit::at(&path, 2, HOUR).on(&client);
    assert!(limit.try_acquire().await?);
    wait_for_children(&service, &path, 0).await?;
    // Queue both calls during a partition, so that they are in one batch. One permit is left.
    proxy.partition().await;
    let first = poll_once(limit.try_acquire()).await;
    let second = poll_once(limit.try_acquire()).await;
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Multi));
    proxy.heal();
    // The write also creates a child of the limiter's znode, so it has been applied once that child exists.
    wait_for_children(&service, &path, 1).await?;
    service.expire(&client).await?;
    proxy.heal();
    assert_matches!(soon("the first call returns", first).await?, Err(Error::Indeterminate { .. }));
    assert!(!soon("the second call returns", second).await??);
    Ok(())
}

/// Regression test: a rate limit whose interval between permits cannot be represented in microseconds allowed unlimited
/// permits or caused a panic.
#[tokio::test]
async fn invalid_limit_is_rejected() -> TestResult {
    let (service, client) = start_with_client().await?;
    for (count, per) in [(0, HOUR), (1, Duration::ZERO), (2, Duration::from_micros(1)), (1, Duration::MAX)] {
        let limit = RateLimit::at(service.path("limit"), count, per).on(&client);
        let refused = limit.try_acquire().await;
        assert_matches!(refused, Err(Error::Invalid(_)), "{count} per {per:?}: {refused:?}");
    }
    Ok(())
}

/// Regression test: the stored time was truncated to microseconds, so each write charged up to one microsecond too
/// little and the rate could exceed the limit.
#[tokio::test]
async fn fractional_interval_is_rounded_up_and_keeps_the_full_burst() -> TestResult {
    // An hour is not a multiple of seven microseconds.
    const COUNT: u32 = 7;
    let (service, client) = start_with_client().await?;
    let path = service.path("limit");
    let limit = RateLimit::at(&path, COUNT, HOUR).on(&client);
    let mut granted_until = Vec::new();
    for _ in 0..COUNT {
        assert!(limit.try_acquire().await?);
        let (data, _) = client.get_data(&path).await?;
        granted_until.push(Duration::from_micros(std::str::from_utf8(&data)?.parse()?));
    }
    assert!(!limit.try_acquire().await?);
    let interval = granted_until[1].saturating_sub(granted_until[0]);
    assert!(interval * COUNT >= HOUR, "a permit costs only {interval:?}");
    Ok(())
}

/// Regression test: after a suspend of the machine, or a forward step of the server's clock, a handle's estimate of
/// that clock lagged. Once another handle had taken a permit, `try_acquire` returned `false` although permits were
/// available, and `acquire` slept for the whole lag.
#[tokio::test]
async fn lagging_clock_estimate_does_not_withhold_permits() -> TestResult {
    const PERIOD: Duration = Duration::from_millis(2);
    let (service, client) = start_with_client().await?;
    let limit = || RateLimit::at(service.path("limit"), 2, PERIOD).on(&client);
    let (suspended, _clock) = (limit(), PausedClockGuard::stop()?);
    assert!(suspended.try_acquire().await?);
    // Only the server's clock advances.
    std::thread::sleep(10 * PERIOD);
    assert!(limit().try_acquire().await?);
    assert!(suspended.try_acquire().await?, "one permit of the burst is left");
    Ok(())
}

/// Regression test: after the server's clock was set back, `acquire` slept until the clock had caught up, even if an
/// operator had reset the limiter by deleting its znode.
#[tokio::test]
async fn waiter_notices_a_reset_after_the_clock_went_back() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("limit");
    let limit = RateLimit::at(&path, 10, Duration::from_secs(1)).on(&client);
    limit.acquire().await?;
    // Simulate a permit that was granted while the server's clock wrongly showed the year 2255.
    client.set_data(&path, "9000000000000000", -1).await?;
    wait_for_children(&service, &path, 0).await?;
    let reads = proxy.request_count(OpCode::GetData);
    let waiter = spawn(async move { limit.acquire().await });
    wait_for_requests(&proxy, OpCode::GetData, reads + 1).await?;
    client.delete(&path, -1).await?;
    soon("the waiter gets a permit", waiter).await???;
    Ok(())
}

/// Regression test: a wait that timed out kept its permit, so 5 calls got through where 30 were allowed.
#[tokio::test]
async fn abandoned_waits_consume_no_permits() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("limit");
    let limit = RateLimit::at(&path, 1, HOUR).on(&client);
    limit.acquire().await?;
    let granted_until = client.get_data(&path).await?.0;
    for _ in 0..3 {
        assert!(tokio::time::timeout(Duration::from_millis(100), limit.acquire()).await.is_err());
    }
    assert_eq!(client.get_data(&path).await?.0, granted_until);
    Ok(())
}

#[tokio::test]
async fn try_acquire_does_not_wait_behind_a_waiting_caller() -> TestResult {
    let (service, client) = start_with_client().await?;
    let limit = RateLimit::at(service.path("limit"), 1, HOUR).on(&client);
    limit.acquire().await?;
    let try_twice = async { Ok::<_, Error>(limit.try_acquire().await? || limit.try_acquire().await?) };
    tokio::select! {
        biased;
        acquired = limit.acquire() => return Err(format!("the limit was exceeded: {acquired:?}").into()),
        tried = soon("`try_acquire` returns", try_twice) => assert!(!tried??),
    }
    Ok(())
}

/// Regression test: every call failed with `Malformed` if the limiter's znode had been created without data, for
/// example as the parent of another limiter.
#[tokio::test]
async fn limiter_can_be_the_parent_of_another_limiter() -> TestResult {
    let (service, client) = start_with_client().await?;
    for name in ["api/alice", "api"] {
        let limit = RateLimit::at(service.path(name), 1, HOUR).on(&client);
        assert!(limit.try_acquire().await?, "{name}");
        assert!(!limit.try_acquire().await?, "{name}");
    }
    Ok(())
}

/// Regression test: to sample the clock, a client of a lagging server wrote the time of a deleted znode into its
/// successor. That undid the operator's reset, and withheld all permits again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_of_a_lagging_server_does_not_undo_a_reset() -> TestResult {
    const YEAR_2100_MICROS: &str = "4102444800000000";
    let (service, follower, fast, slow) = start_with_follower().await?;
    let path = service.path("limit");
    create_znode(&service, "other").await?;
    slow.create(&path, YEAR_2100_MICROS, CreateMode::Persistent).await?;
    service.lag(follower).await?;
    fast.delete(&path, Version::Any).await?;
    fast.create(&path, "0", CreateMode::Persistent).await?;
    let limit = RateLimit::at(&path, 1, Duration::from_secs(1)).on(&slow);
    assert!(waits_for_catch_up(&service, limit.try_acquire()).await??);
    Ok(())
}

/// Regression test: a client could sample the server's clock only by winning a compare-and-set. After an election, `n`
/// clients sent up to `n * n / 2` writes, and a slow client of a busy limit never got a sample.
#[tokio::test]
async fn conflicting_clock_sample_is_not_repeated() -> TestResult {
    const CLIENTS: usize = 20;
    let (service, client, proxy) = start_with_proxy().await?;
    let limit = |client| RateLimit::at(service.path("limit"), 1, HOUR).on(&client);
    limit(client).acquire().await?;
    let limits: Vec<_> = try_join_all((0..CLIENTS).map(|_| proxy.client())).await?.into_iter().map(limit).collect();
    let before = proxy.request_count(OpCode::SetData);
    assert_eq!(try_join_all(limits.iter().map(RateLimit::try_acquire)).await?, [false; CLIENTS]);
    assert_eq!(proxy.request_count(OpCode::SetData) - before, CLIENTS);
    Ok(())
}

/// Regression test: clones on different clients replaced each other's clock sample, so every call sampled again.
#[tokio::test]
async fn clones_on_different_clients_keep_their_clock_samples() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let first = RateLimit::at(service.path("limit"), 1, HOUR).on(&client);
    let second = first.clone().on(&proxy.client().await?);
    assert!(first.try_acquire().await? && !second.try_acquire().await?);
    let before = proxy.request_count(OpCode::SetData);
    assert!(!first.try_acquire().await? && !second.try_acquire().await?);
    assert_eq!(proxy.request_count(OpCode::SetData), before);
    Ok(())
}
