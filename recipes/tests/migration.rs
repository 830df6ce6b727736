//! Tests for the guarantees of `Migration`.

use std::assert_matches;
use std::time::Duration;

use crate::support::{
    FaultProxy, LONG_SESSION_TIMEOUT, LimitedPollOutcome, ProxyFault, TestResult, TestService, WAIT_TIMEOUT,
    assert_client_error, client_builder, create_znode, create_znodes, during_partition, eventually, lost_messages,
    poll_at_most, soon, spawn, start_with_client, start_with_proxy, start_with_proxy_and_other, total_requests,
    wait_for_children, wait_for_fault, world_acl,
};
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::{CreateMode, ErrorCode, OpCode};
use menagerie_recipes::{Error, Lock, Migration, with_client};

/// An upper bound on the number of polls that any migration in this file needs.
const MAX_POLLS: usize = 120;
const NO_STEPS: [&str; 0] = [];

/// Returns a migration with two steps. The second step succeeds only once, and only after the first.
fn two_step_migration(service: &TestService, client: &Client) -> Migration {
    let (shelf, till) = (service.path("shelf"), service.path("shelf/till"));
    Migration::at(service.path("migrations"), "shop")
        .on(client)
        .step("1-shelf", |step| step.create(&shelf, "books").create(&till, "0"))
        .step("2-till", |step| step.check(&shelf, 0).set_data(&till, "0 EUR", 0))
}

/// Returns the two-step migration extended with a third step.
fn three_step_migration(service: &TestService, client: &Client) -> Migration {
    two_step_migration(service, client).step("3-no-till", |step| step.delete(service.path("shelf/till"), Version::Any))
}

/// Starts a service, creates the test's parent znode and connects a client.
async fn setup() -> TestResult<(TestService, Client)> {
    let (service, client) = start_with_client().await?;
    create_znode(&service, "place").await?;
    Ok((service, client))
}

/// Starts a service, and connects one client through a proxy and another one directly. Also creates the record
/// directory. Otherwise the first fault would hit a transaction that fails with `NoNode` instead of a step.
async fn setup_with_proxy() -> TestResult<(TestService, Client, FaultProxy, Client)> {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    create_znodes(&service, ["migrations", "migrations/shop"]).await?;
    Ok((service, client, proxy, other))
}

fn migration_error<T: std::fmt::Debug>(outcome: Result<T, Error>) -> String {
    match outcome {
        Err(error @ Error::Migration { .. }) => error.to_string(),
        other => format!("{other:?}"),
    }
}

#[tokio::test]
async fn steps_are_applied_once_in_order_and_can_be_appended() -> TestResult {
    let (service, client) = setup().await?;
    let before = two_step_migration(&service, &client).status().await?;
    assert!(before.iter().all(|step| step.applied.is_none()));
    assert_eq!(two_step_migration(&service, &client).apply().await?, ["1-shelf", "2-till"]);
    let (data, stat) = client.get_data(&service.path("shelf/till")).await?;
    assert_eq!((&data[..], stat.version), (&b"0 EUR"[..], 1));
    assert_eq!(two_step_migration(&service, &client).apply().await?, NO_STEPS);
    assert_eq!(client.get_data(&service.path("shelf/till")).await?.1.version, 1);

    let status = three_step_migration(&service, &client).status().await?;
    let applied: Vec<_> = status.iter().map(|step| (step.name.as_str(), step.applied.is_some())).collect();
    assert_eq!(applied, [("1-shelf", true), ("2-till", true), ("3-no-till", false)]);
    assert_eq!(three_step_migration(&service, &client).apply().await?, ["3-no-till"]);
    assert!(client.exists(&service.path("shelf/till")).await?.is_none());
    assert_eq!(service.children(&service.path("migrations/shop")).await?, ["1-shelf", "2-till", "3-no-till"]);
    Ok(())
}

#[tokio::test]
async fn steps_that_differ_from_the_applied_history_are_rejected() -> TestResult {
    let (service, client) = setup().await?;
    three_step_migration(&service, &client).apply().await?;
    let own = |name: &str| Migration::at(service.path("migrations"), "shop").on(&client).step(name, |step| step);
    let changed = own("1-shelf").step("2-till", |step| step).step("3-no-till", |step| step);
    for outcome in [migration_error(changed.apply().await), migration_error(changed.status().await)] {
        assert_eq!(outcome, "shop: step 1-shelf has changed since it was applied");
    }
    // Apply the migration of an older program version, which lacks the last applied step.
    let older = two_step_migration(&service, &client);
    assert_eq!(migration_error(older.apply().await), "shop: step 3-no-till was applied but is unknown to this program");
    // Insert a new step before steps that were already applied.
    let till = service.path("shelf/till");
    let shelf = service.path("shelf");
    let amended = Migration::at(service.path("migrations"), "shop")
        .on(&client)
        .step("0-first", |step| step.create(service.path("new"), ""))
        .step("1-shelf", |step| step.create(&shelf, "books").create(&till, "0"))
        .step("2-till", |step| step.check(&shelf, 0).set_data(&till, "0 EUR", 0))
        .step("3-no-till", |step| step.delete(&till, Version::Any));
    let refused = migration_error(amended.apply().await);
    assert_eq!(refused, "shop: step 0-first is pending but a later step was already applied");
    assert!(client.exists(&service.path("new")).await?.is_none());
    // Change the order of steps that were already applied.
    let swapped = Migration::at(service.path("migrations"), "shop")
        .on(&client)
        .step("2-till", |step| step.check(&shelf, 0).set_data(&till, "0 EUR", 0))
        .step("1-shelf", |step| step.create(&shelf, "books").create(&till, "0"))
        .step("3-no-till", |step| step.delete(&till, Version::Any));
    assert_eq!(migration_error(swapped.apply().await), "shop: step 2-till has changed since it was applied");
    Ok(())
}

#[tokio::test]
async fn failed_step_is_atomic_and_keeps_earlier_steps() -> TestResult {
    let (service, client) = setup().await?;
    client.create(&service.path("taken"), "", CreateMode::Persistent).await?;
    let broken = || {
        two_step_migration(&service, &client)
            .step("3-broken", |step| step.create(service.path("new"), "").create(service.path("taken"), ""))
    };
    match broken().apply().await {
        Err(Error::StepRefused { step, path, source, .. }) => {
            assert_eq!((step.as_str(), &path), ("3-broken", &service.path("taken")));
            assert_eq!(source.code(), Some(ErrorCode::NodeExists));
        }
        other => return Err(format!("{other:?}").into()),
    }
    assert!(client.exists(&service.path("new")).await?.is_none());
    assert_eq!(service.children(&service.path("migrations/shop")).await?, ["1-shelf", "2-till"]);
    // Once the conflicting znode is deleted, the migration resumes at the failed step.
    client.delete(&service.path("taken"), Version::Any).await?;
    assert_eq!(broken().apply().await?, ["3-broken"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_migrations_apply_each_step_once() -> TestResult {
    const ROUNDS: usize = 10;
    let (service, client) = setup().await?;
    let second = service.client().await?;
    for round in 0..ROUNDS {
        let counter = service.path(&format!("counter-{round}"));
        let migration = |client: &Client| {
            let migration = Migration::at(service.path("migrations"), format!("set-{round}")).on(client);
            let migration = migration.step("0", |step| step.create(&counter, ""));
            (1..4).fold(migration, |migration, number| {
                migration.step(number.to_string(), |step| step.set_data(&counter, number.to_string(), Version::Any))
            })
        };
        let all = [&client, &second, &client, &second].map(migration);
        let applying = all.map(|migration| spawn(async move { migration.apply().await }));
        let mut applied = Vec::new();
        for applying in applying {
            applied.extend(soon("`apply` returns", applying).await???);
        }
        applied.sort();
        assert_eq!(applied, ["0", "1", "2", "3"], "round {round}");
        let (data, stat) = client.get_data(&counter).await?;
        assert_eq!((&data[..], stat.version), (&b"3"[..], 3), "round {round}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn step_is_applied_once_despite_a_lost_reply() -> TestResult {
    for fault in lost_messages(OpCode::Multi) {
        let (service, client, proxy, other) = setup_with_proxy().await?;
        proxy.inject_all([fault, fault]);
        assert_eq!(soon("`apply` returns", three_step_migration(&service, &client).apply()).await??.len(), 3);
        assert!(!proxy.is_armed());
        assert_eq!(service.children(&service.path("migrations/shop")).await?.len(), 3);
        assert_eq!(other.get_data(&service.path("shelf")).await?.0, "books");
        assert!(other.exists(&service.path("shelf/till")).await?.is_none());
    }
    Ok(())
}

/// The migration lock's znode is deleted while a step is in flight. No step may be applied without the lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_step_is_applied_after_the_lock_is_lost() -> TestResult {
    let (service, client, proxy, other) = setup_with_proxy().await?;
    let migration = two_step_migration(&service, &client);
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Multi));
    let applying = spawn(async move { migration.apply().await });
    wait_for_fault(&proxy).await?;
    let locks = service.path("migrations/shop-lock");
    let holders = service.children(&locks).await?;
    assert_eq!(holders.len(), 1, "{holders:?}");
    other.delete(&format!("{locks}/{}", holders[0]), Version::Any).await?;
    // While another client holds the lock, the retried step must fail, and the migration must queue again.
    let guard = Lock::acquire(&locks).on(&other).await?;
    proxy.heal();
    let queued = wait_for_children(&service, &locks, 2).await?;
    assert!(other.exists(&service.path("shelf")).await?.is_none(), "a step was applied without the lock");
    proxy.partition().await;
    let waiter = queued.iter().find(|name| !guard.path().ends_with(name.as_str())).ok_or("no waiter")?;
    other.delete(&format!("{locks}/{waiter}"), Version::Any).await?;
    guard.release().await?;
    // Another client applies the migration in the meantime.
    assert_eq!(two_step_migration(&service, &other).apply().await?, ["1-shelf", "2-till"]);
    proxy.heal();
    assert_eq!(soon("`apply` returns", applying).await???, NO_STEPS);
    assert_eq!(other.get_data(&service.path("shelf/till")).await?.1.version, 1);
    Ok(())
}

#[tokio::test]
async fn timeout_bounds_the_wait_for_the_lock() -> TestResult {
    let (service, client) = setup().await?;
    let locks = service.path("migrations/shop-lock");
    let guard = Lock::acquire(&locks).on(&client).await?;
    let limited = two_step_migration(&service, &client).timeout(Duration::from_millis(50));
    assert!(limited.apply().await.is_err_and(|error| error.is_timeout()));
    wait_for_children(&service, &locks, 1).await?;
    guard.release().await?;
    assert_eq!(two_step_migration(&service, &client).apply().await?.len(), 2);
    // With no pending steps, `apply` does not wait for the lock.
    let _guard = Lock::acquire(&locks).on(&client).await?;
    assert_eq!(soon("`apply` returns", two_step_migration(&service, &client).apply()).await??, NO_STEPS);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_migration_leaves_complete_steps_and_no_lock() -> TestResult {
    let (service, client) = setup().await?;
    for polls in 1.. {
        assert!(polls < MAX_POLLS, "the migration never completed");
        let created = service.path(&format!("made-{polls}"));
        let migration = || {
            Migration::at(service.path("migrations"), format!("set-{polls}"))
                .on(&client)
                .step("1", |step| step.create(&created, "").create(format!("{created}/a"), "0"))
                .step("2", |step| step.set_data(format!("{created}/a"), "1", 0))
        };
        let is_end =
            matches!(poll_at_most(migration().apply(), polls, WAIT_TIMEOUT).await, LimitedPollOutcome::Ready(_));
        let locks = service.path(&format!("migrations/set-{polls}-lock"));
        eventually("the lock is released", || service.children(&locks), Vec::is_empty).await?;
        soon("a second `apply` completes", migration().apply()).await??;
        let (data, stat) = client.get_data(&format!("{created}/a")).await?;
        assert_eq!((&data[..], stat.version), (&b"1"[..], 1), "after {polls} polls");
        if is_end {
            break;
        }
    }
    Ok(())
}

#[tokio::test]
async fn invalid_migration_is_rejected_before_any_request() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let on = |set: &str| Migration::at(service.path("migrations"), set).on(&client);
    let twice = on("shop").step("1", |step| step).step("1", |step| step);
    for wrong in [twice, on("a/b"), on("shop-lock"), on("shop").step("", |step| step)] {
        assert_matches!(wrong.apply().await, Err(Error::Invalid(_)), "{wrong:?}");
    }
    let nowhere = on("shop").step("1", |step| step.create("nowhere", ""));
    assert_matches!(nowhere.apply().await, Err(Error::Path { .. }));
    assert_eq!(total_requests(&proxy), 0);
    assert!(client.exists(&service.path("migrations")).await?.is_none());
    with_client(client.clone(), async {
        assert_eq!(Migration::at(service.path("migrations"), "empty").apply().await?, NO_STEPS);
        Ok(())
    })
    .await
}

/// Regression test: a refused check of the lock znode counted as a lost lock, so the migration retried forever.
#[tokio::test]
async fn migration_fails_if_the_lock_check_is_refused() -> TestResult {
    let (service, other) = setup().await?;
    create_znodes(&service, ["migrations", "migrations/shop", "migrations/shop-lock"]).await?;
    let client = client_builder(service.hosts()).acl(world_acl("cdwa")?).connect().await?;
    let refused = soon("`apply` returns", two_step_migration(&service, &client).apply()).await?;
    assert_client_error(refused, ErrorCode::NoAuth);
    assert!(other.exists(&service.path("shelf")).await?.is_none());
    Ok(())
}

/// Regression test: if the reply to a step was lost and then the lock, `apply` did not report that step.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn step_is_reported_after_its_reply_and_the_lock_are_lost() -> TestResult {
    for is_finished_by_other in [false, true] {
        let (service, client, proxy, other) = setup_with_proxy().await?;
        let migration = two_step_migration(&service, &client);
        proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Multi));
        let applying = spawn(async move { migration.apply().await });
        wait_for_fault(&proxy).await?;
        let records = service.path("migrations/shop");
        wait_for_children(&service, &records, 1).await?;
        let locks = service.path("migrations/shop-lock");
        for holder in service.children(&locks).await? {
            other.delete(&format!("{locks}/{holder}"), Version::Any).await?;
        }
        let mut expected = vec!["1-shelf"];
        if is_finished_by_other {
            assert_eq!(two_step_migration(&service, &other).apply().await?, ["2-till"]);
        } else {
            expected.push("2-till");
        }
        proxy.heal();
        assert_eq!(soon("`apply` returns", applying).await???, expected);
    }
    Ok(())
}

/// Regression test: if the timeout elapsed while the lock was released, a finished migration returned `Error::Timeout`.
#[tokio::test]
async fn timeout_during_the_release_keeps_the_result() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    create_znode(&service, "place").await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Delete));
    // The session must outlast the timeout.
    let timeout = LONG_SESSION_TIMEOUT / 2;
    let migration = two_step_migration(&service, &client).timeout(timeout);
    let applying = spawn(async move { migration.apply().await });
    wait_for_fault(&proxy).await?;
    tokio::time::pause();
    tokio::time::advance(timeout).await;
    tokio::time::resume();
    assert_eq!(soon("the migration returns", applying).await???, ["1-shelf", "2-till"]);
    Ok(())
}

/// Regression test: if the records were deleted during a migration, it continued with the next step. Every later call
/// then failed, because the records of the earlier steps were missing.
#[tokio::test]
async fn migration_starts_over_if_its_records_are_deleted() -> TestResult {
    // A recursive delete that is not atomic removes the records before their directory.
    for deleted in ["migrations/shop", "migrations/shop/1"] {
        let (service, client, proxy, other) = setup_with_proxy().await?;
        let (shelf, till) = (service.path("shelf"), service.path("till"));
        let first =
            Migration::at(service.path("migrations"), "shop").on(&client).step("1", |step| step.create(&shelf, ""));
        first.apply().await?;
        let both = first.step("2", |step| step.create(&till, ""));
        proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Multi));
        let reset = async || {
            other.delete_recursive(&service.path(deleted)).await?;
            Ok(other.delete(&shelf, Version::Any).await?)
        };
        let (applied, ()) = during_partition(&proxy, &client, both.apply(), reset).await?;
        assert_eq!(applied?, ["1", "2"], "{deleted}");
        assert!(client.exists(&shelf).await?.is_some());
        assert_eq!(both.apply().await?, NO_STEPS);
    }
    Ok(())
}
