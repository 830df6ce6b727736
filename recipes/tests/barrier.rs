//! Tests for the guarantees of `Barrier` and `DoubleBarrier`.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::{
    LimitedPollOutcome, ProxyFault, TestResult, TestService, WAIT_TIMEOUT, assert_client_error, cancel_at_each_poll,
    create_znode, during_partition, eventually, lost_messages, poll_at_most, soon, spawn, start_with_client,
    start_with_proxy, start_with_proxy_and_other, start_with_two_clients, wait_for_children, wait_for_fault,
    wait_for_requests, with_fault,
};
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::{CreateMode, ErrorCode, OpCode};
use menagerie_recipes::double_barrier::DoubleBarrierGuard;
use menagerie_recipes::{Barrier, DoubleBarrier, Error, GuardLossReason};
use tokio::task::JoinHandle;

/// Spawns a task that enters the double barrier for `n` participants.
fn enter(client: &Client, path: &str, n: usize) -> JoinHandle<Result<DoubleBarrierGuard, Error>> {
    spawn(DoubleBarrier::enter(path, n).on(client).into_future())
}

/// Enters a double barrier for two with both `clients` at once, and returns their guards.
async fn enter_both(clients: [&Client; 2], path: &str) -> TestResult<(DoubleBarrierGuard, DoubleBarrierGuard)> {
    let [first, second] = clients.map(|client| enter(client, path, 2));
    Ok((soon("the participant enters", first).await???, soon("the participant enters", second).await???))
}

#[tokio::test]
async fn waiter_is_released_only_when_the_barrier_is_removed() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let path = service.path("barrier");
    let barrier = Barrier::at(&path).on(&other);
    soon("the wait returns because there is no barrier", barrier.wait().into_future()).await??;
    for held in [true, false] {
        let guard = if held { Some(Barrier::hold(&path).on(&client).await?) } else { None };
        Barrier::at(&path).on(&client).raise().await?;
        let waiting = spawn(barrier.wait().into_future());
        eventually("the waiter has set its watch", || service.watches(), |count| *count > usize::from(held)).await?;
        // A data change on the barrier znode wakes the waiter but must not release it.
        client.set_data(&path, "still closed", Version::Any).await?;
        let polled = poll_at_most(barrier.wait().into_future(), 20, Duration::from_millis(100)).await;
        assert_matches!(polled, LimitedPollOutcome::Idle);
        assert!(!waiting.is_finished());
        match guard {
            Some(guard) => {
                client.delete(&path, Version::Any).await?;
                assert_eq!(soon("the holder sees the loss", guard.lost()).await?, GuardLossReason::NodeDeleted);
            }
            None => assert!(barrier.lift().await?),
        }
        soon("the waiter is released", waiting).await???;
        assert!(!barrier.lift().await?, "the barrier must already be gone");
    }
    let guard = Barrier::hold(&path).on(&client).await?;
    let waiting = spawn(barrier.wait().into_future());
    let next = spawn(barrier.hold().into_future());
    guard.lift().await?;
    let next = soon("the next holder raises its barrier", next).await???;
    drop(next);
    soon("the waiter is released", waiting).await???;
    service.assert_no_watches().await
}

#[tokio::test]
async fn scenario_07_held_barrier_ends_with_its_session_and_raised_barrier_persists() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let (held, raised) = (service.path("held"), service.path("raised"));
    let guard = Barrier::hold(&held).on(&client).await?;
    Barrier::at(&raised).on(&client).raise().await?;
    let waiting = spawn(Barrier::wait(&held).on(&other).into_future());
    service.expire(&client).await?;
    soon("the waiter is released", waiting).await???;
    // The holder's server may deliver the delete event before the client learns that its session expired.
    let loss = soon("the holder sees the loss", guard.lost()).await?;
    assert_matches!(loss, GuardLossReason::SessionExpired | GuardLossReason::NodeDeleted);
    other.sync("/").await?;
    assert!(other.exists(&raised).await?.is_some());
    // A waiter that is bound to a session fails when that session expires.
    let waiting = spawn(Barrier::wait(&raised).on(&other.bind_session()).into_future());
    eventually("the waiter has set its watch", || service.watches(), |count| *count >= 1).await?;
    service.expire(&other).await?;
    assert_matches!(soon("the waiter fails", waiting).await??, Err(Error::SessionExpired));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_21_waiter_survives_a_reconnect() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("barrier");
    let barrier = Barrier::at(&path).on(&other);
    for _ in 0..3 {
        barrier.raise().await?;
        let waiting = spawn(Barrier::wait(&path).on(&client).into_future());
        eventually("the waiter has set its watch", || service.watches(), |count| *count >= 1).await?;
        proxy.partition().await;
        barrier.lift().await?;
        proxy.heal();
        soon("the waiter is released", waiting).await???;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn barrier_operations_survive_lost_replies() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("barrier");
    let barrier = Barrier::at(&path).on(&client);
    barrier.hold().await?.lift().await?;
    for op in [OpCode::Create2, OpCode::GetData] {
        proxy.inject(ProxyFault::BeforeReply(op));
        let guard = soon("hold succeeds despite a lost reply", barrier.hold().into_future()).await??;
        // The holder's own watch request is sent after `hold` returns, so the fault may not have fired yet.
        wait_for_fault(&proxy).await?;
        with_fault(&proxy, ProxyFault::BeforeReply(OpCode::Delete), || guard.lift()).await??;
        assert!(client.exists(&path).await?.is_none());
    }
    with_fault(&proxy, ProxyFault::BeforeReply(OpCode::Create2), || barrier.raise()).await??;
    assert!(client.exists(&path).await?.is_some());
    Ok(())
}

/// Regression test: after a lost reply, `lift` reported that there had been no barrier. Its retry also deleted a
/// barrier that another client had raised in the meantime.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retried_lift_does_not_remove_a_newer_barrier() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("barrier");
    let (barrier, other) = (Barrier::at(&path).on(&client), service.client().await?);
    for fault in lost_messages(OpCode::Delete) {
        for is_raised_again in [false, true] {
            barrier.raise().await?;
            proxy.inject_partition(fault);
            let raise_again = async || {
                if is_raised_again {
                    let own = Barrier::at(&path).on(&other);
                    own.lift().await?;
                    own.raise().await?;
                }
                Ok(())
            };
            let (lifted, ()) = during_partition(&proxy, &client, barrier.lift(), raise_again).await?;
            assert!(lifted?, "{fault:?}");
            other.sync(&path).await?;
            assert_eq!(other.exists(&path).await?.is_some(), is_raised_again, "{fault:?}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn double_barrier_waits_for_all_participants_on_enter_and_leave() -> TestResult {
    const MEMBERS: usize = 5;
    const ROUNDS: usize = 4;
    let service = TestService::start().await?;
    let path = service.path("double");
    let (arrived, left) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let mut members = Vec::new();
    for _ in 0..MEMBERS {
        let client = service.client().await?;
        let (path, arrived, left) = (path.clone(), Arc::clone(&arrived), Arc::clone(&left));
        members.push(spawn(async move {
            let barrier = DoubleBarrier::at(path).on(&client);
            // A fast participant re-enters while others are still inside. It must wait for the next round.
            for round in 1..=ROUNDS {
                arrived.fetch_add(1, Ordering::SeqCst);
                let inside = barrier.enter(MEMBERS).await?;
                assert!(arrived.load(Ordering::SeqCst) >= round * MEMBERS, "a participant entered too early");
                left.fetch_add(1, Ordering::SeqCst);
                inside.leave().await?;
                assert!(left.load(Ordering::SeqCst) >= round * MEMBERS, "a participant left too early");
            }
            Ok::<_, Error>(())
        }));
    }
    for member in members {
        soon("the participant finishes all rounds", member).await???;
    }
    assert!(service.children(&path).await?.is_empty(), "znodes were left behind");
    service.assert_no_watches().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_16_slow_participant_enters_after_the_others_have_left() -> TestResult {
    let (service, slow, proxy, fast) = start_with_proxy_and_other().await?;
    let path = service.path("double");
    let waiting = enter(&slow, &path, 2);
    wait_for_children(&service, &path, 1).await?;
    eventually("the waiter has set its watch", || service.watches(), |count| *count >= 3).await?;
    proxy.partition().await;
    let inside = soon("the fast participant enters", enter(&fast, &path, 2)).await???;
    drop(inside);
    // The remaining children are the slow participant and `ready`.
    wait_for_children(&service, &path, 2).await?;
    assert!(!waiting.is_finished());
    // The slow participant enters even if another client deletes the `ready` znode.
    fast.delete(&format!("{path}/ready"), Version::Any).await?;
    proxy.heal();
    let inside = soon("the slow participant enters", waiting).await???;
    soon("the slow participant leaves", inside.leave()).await??;
    wait_for_children(&service, &path, 0).await?;
    Ok(())
}

/// Regression test: a participant entered although its znode had been deleted, if the others had opened the barrier
/// without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_participant_does_not_enter_an_opened_barrier() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("double");
    service.create_znode(&path).await?;
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::GetChildren2));
    let replace = async || -> TestResult {
        for member in other.get_children(&path).await? {
            other.delete(&format!("{path}/{member}"), Version::Any).await?;
        }
        let (first, second) = enter_both([&other, &other], &path).await?;
        soon("the others leave", async { tokio::try_join!(first.leave(), second.leave()) }).await??;
        Ok(())
    };
    let entering = DoubleBarrier::enter(&path, 2).on(&client).into_future();
    let (entered, ()) = during_partition(&proxy, &client, entering, replace).await?;
    assert_matches!(entered, Err(Error::Lost { .. }));
    Ok(())
}

#[tokio::test]
async fn scenario_16_stale_ready_znode_does_not_open_the_barrier() -> TestResult {
    let (service, client, dying) = start_with_two_clients().await?;
    let path = service.path("double");
    // Leave a stale `ready` znode, first as a crashed Curator participant does and then as a crashed Menagerie
    // participant does.
    for by_curator in [true, false] {
        if by_curator {
            service.create_znode(&path).await?;
            client.create(&format!("{path}/ready"), "", CreateMode::Persistent).await?;
        } else {
            let _dead = DoubleBarrier::enter(&path, 1).on(&dying).await?;
            service.expire(&dying).await?;
            assert_eq!(wait_for_children(&service, &path, 1).await?, ["ready"]);
        }
        let first = enter(&client, &path, 2);
        let is_removed = |names: &Vec<String>| names.len() == 1 && names[0] != "ready";
        eventually("the stale `ready` znode is removed", || service.children(&path), is_removed).await?;
        assert!(!first.is_finished(), "a single participant passed a barrier for two");
        let second = enter(&client, &path, 2);
        let first = soon("the first participant enters", first).await???;
        let second = soon("the second participant enters", second).await???;
        tokio::try_join!(first.leave(), second.leave())?;
        assert_eq!(service.children(&path).await?, Vec::<String>::new());
    }
    Ok(())
}

#[tokio::test]
async fn scenario_16_abandoned_entries_are_not_counted() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("double");
    let barrier = DoubleBarrier::at(&path).on(&client);
    let timed_out = barrier.enter(2).timeout(Duration::from_millis(50)).await;
    assert!(timed_out.is_err_and(|error| error.is_timeout()));
    wait_for_children(&service, &path, 0).await?;
    let dropped = enter(&client, &path, 2);
    wait_for_children(&service, &path, 1).await?;
    dropped.abort();
    wait_for_children(&service, &path, 0).await?;
    let dying = service.client().await?;
    let dead = enter(&dying, &path, 2);
    wait_for_children(&service, &path, 1).await?;
    service.expire(&dying).await?;
    let failed = soon("the expired participant fails", dead).await??;
    assert_matches!(failed, Err(Error::SessionExpired | Error::Lost { loss: GuardLossReason::NodeDeleted, .. }));
    let first = enter(&client, &path, 2);
    let names = wait_for_children(&service, &path, 1).await?;
    assert!(names[0] != "ready" && !first.is_finished(), "abandoned entries must not be counted");
    let second = enter(&client, &path, 2);
    drop((soon("the participant enters", first).await???, soon("the participant enters", second).await???));
    wait_for_children(&service, &path, 0).await?;
    assert_matches!(barrier.enter(0).await, Err(Error::Invalid(_)));
    Ok(())
}

/// Regression test: a participant cancelled its entry and entered again before the background delete of its first znode
/// had succeeded. It counted both znodes, and passed a barrier for two on its own. Here an ACL delays the delete; a
/// lost connection has the same effect.
#[tokio::test]
async fn participant_does_not_count_its_own_abandoned_entry() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "double").await?;
    let abandoned = enter(&client, &path, 2);
    wait_for_children(&service, &path, 1).await?;
    service.set_permissions(&path, "crwa").await?;
    abandoned.abort();
    assert!(abandoned.await.is_err_and(|error| error.is_cancelled()));
    assert_client_error(soon("the second attempt returns", enter(&client, &path, 2)).await??, ErrorCode::NoAuth);

    service.set_permissions(&path, "cdrwa").await?;
    let (first, second) = enter_both([&client, &client], &path).await?;
    soon("both participants leave", async { tokio::try_join!(first.leave(), second.leave()) }).await??;
    wait_for_children(&service, &path, 0).await?;
    Ok(())
}

/// Regression test: a double barrier's `ready` znode was left behind. Its parent container was then never empty and was
/// not reaped unless the barrier was used again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_participant_always_removes_the_ready_znode() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let (path, others) = (service.path("double"), service.path("others"));
    for op in [OpCode::Delete, OpCode::GetChildren2, OpCode::Multi] {
        let (first, second) = enter_both([&client, &other], &path).await?;
        drop(second);
        wait_for_children(&service, &path, 2).await?;
        proxy.inject(ProxyFault::BeforeReply(op));
        drop(first);
        wait_for_children(&service, &path, 0).await?;
        assert!(!proxy.is_armed(), "the reply to {op:?} was not dropped");
    }
    // Cancel both `leave` calls concurrently, after a varying number of polls.
    for round in 0..10 {
        let (first, second) = enter_both([&client, &other], &others).await?;
        let left = tokio::join!(
            poll_at_most(first.leave(), round, Duration::from_secs(3)),
            poll_at_most(second.leave(), round / 2, Duration::from_secs(3)),
        );
        drop(left);
        wait_for_children(&service, &others, 0).await?;
    }
    // A participant waiting for the next generation keeps its znode and is not blocked by the previous generation.
    let inside = soon("the participant enters", enter(&client, &path, 1)).await???;
    let waiting = enter(&other, &path, 2);
    wait_for_children(&service, &path, 3).await?;
    drop(inside);
    wait_for_children(&service, &path, 1).await?;
    assert!(!waiting.is_finished(), "a single participant passed a barrier for two");
    let second = soon("the second participant enters", enter(&client, &path, 2)).await???;
    let first = soon("the first participant enters", waiting).await???;
    tokio::try_join!(first.leave(), second.leave())?;
    // Drop the last client handle together with the last guard.
    let last = service.client().await?;
    drop((soon("the participant enters", enter(&last, &path, 1)).await???, last));
    wait_for_children(&service, &path, 0).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_16_enter_and_leave_survive_a_reconnect() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("double");
    let first = enter(&client, &path, 2);
    eventually("the waiter has set its watch", || service.watches(), |count| *count >= 3).await?;
    proxy.cut();
    let second = soon("the second participant enters", enter(&other, &path, 2)).await???;
    let first = soon("the first participant enters", first).await???;
    let before = proxy.request_count(OpCode::GetData);
    let leaving = spawn(first.leave());
    wait_for_requests(&proxy, OpCode::GetData, before + 1).await?;
    assert!(!leaving.is_finished());
    proxy.partition().await;
    let other_leaves = spawn(second.leave());
    proxy.heal();
    soon("the first participant leaves", leaving).await???;
    soon("the second participant leaves", other_leaves).await???;
    wait_for_children(&service, &path, 0).await?;
    Ok(())
}

#[tokio::test]
async fn expired_participant_counts_as_having_left() -> TestResult {
    let (service, client, dying) = start_with_two_clients().await?;
    let path = service.path("double");
    let (first, second) = enter_both([&client, &dying], &path).await?;
    let leaving = spawn(first.leave());
    assert!(second.is_valid());
    service.expire(&dying).await?;
    // The participant's server may deliver the delete event before the client learns that its session expired.
    let loss = soon("the expired participant sees the loss", second.lost()).await?;
    assert_matches!(loss, GuardLossReason::SessionExpired | GuardLossReason::NodeDeleted);
    soon("the surviving participant leaves", leaving).await???;
    assert_matches!(second.leave().await, Err(Error::SessionExpired));
    assert_eq!(service.children(&path).await?, Vec::<String>::new());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_reply_does_not_duplicate_a_participant_or_reopen_the_barrier() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("double");
    let barrier = DoubleBarrier::at(&path).on(&client);
    barrier.enter(1).await?.leave().await?;
    for op in [OpCode::Create2, OpCode::Multi, OpCode::GetChildren2, OpCode::Exists] {
        let inside = with_fault(&proxy, ProxyFault::BeforeReply(op), || barrier.enter(1)).await??;
        assert_eq!(service.children(&path).await?.len(), 2);
        proxy.inject_all([ProxyFault::BeforeReply(OpCode::Delete), ProxyFault::BeforeReply(OpCode::Multi)]);
        soon("leave succeeds despite a lost reply", inside.leave()).await??;
        assert!(!proxy.is_armed());
        assert_eq!(service.children(&path).await?, Vec::<String>::new());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_02_enter_is_cancel_safe_even_with_lost_replies() -> TestResult {
    const MAX_POLLS: usize = 60;
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("double");
    let attempt = async |polls, _| {
        let entering = DoubleBarrier::enter(&path, 1).on(&client).into_future();
        let is_complete = matches!(poll_at_most(entering, polls, WAIT_TIMEOUT).await, LimitedPollOutcome::Ready(Ok(_)));
        eventually("all znodes are removed", || service.children(&path), Vec::is_empty).await?;
        service.assert_no_watches().await?;
        Ok(is_complete)
    };
    let faults = [None, Some(ProxyFault::BeforeReply(OpCode::Create2)), Some(ProxyFault::BeforeReply(OpCode::Multi))];
    cancel_at_each_poll(&proxy, faults, MAX_POLLS, attempt).await
}

/// Regression test: members waited at a barrier whose opening multi would exceed the request size limit.
#[tokio::test]
async fn double_barrier_that_cannot_open_is_rejected() -> TestResult {
    let (service, client) = start_with_client().await?;
    let barrier = DoubleBarrier::at(service.path(&"x".repeat(160))).on(&client);
    assert_matches!(soon("the entry fails", barrier.enter(5_000).into_future()).await?, Err(Error::Invalid(_)));
    Ok(barrier.enter(1).await?.leave().await?)
}

/// Regression test: a double barrier counted a non-ephemeral child, such as the directory of a nested barrier, as a
/// member. It opened with one member too few, and `leave` waited for as long as that child existed.
#[tokio::test]
async fn nested_directory_is_not_a_double_barrier_member() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("double");
    let _nested = DoubleBarrier::enter(format!("{path}/inner"), 1).on(&client).await?;
    client.create(&format!("{path}/notes"), "text", CreateMode::Persistent).await?;
    let barrier = DoubleBarrier::at(&path).on(&client);
    for _generation in 0..2 {
        let alone = barrier.enter(2).timeout(Duration::from_millis(100)).await;
        assert!(alone.is_err_and(|error| error.is_timeout()), "a single participant passed a barrier for two");
        let inside = soon("the only participant enters", barrier.enter(1).into_future()).await??;
        soon("the only participant leaves", inside.leave()).await??;
    }
    assert_eq!(wait_for_children(&service, &path, 2).await?, ["inner", "notes"]);
    Ok(())
}

/// Regression test: `raise` took the znode of a dropped guard for a raised barrier, and the guard's cleanup then
/// deleted it.
#[tokio::test]
async fn barrier_raised_after_dropping_a_guard_stays_up() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("gate");
    let barrier = Barrier::at(&path).on(&client);
    for _ in 0..20 {
        drop(barrier.hold().await?);
        barrier.raise().await?;
        assert_eq!(client.exists(&path).await?.map(|stat| stat.ephemeral_owner), Some(0));
        assert!(barrier.lift().await?);
    }
    Ok(())
}
