//! Tests for the guarantees of `Partitioner`.

use std::assert_matches;
use std::collections::BTreeMap;
use std::mem::DropGuard;
use std::sync::Arc;
use std::time::Duration;

use crate::support::{
    LONG_SESSION_TIMEOUT, LimitedPollOutcome, PausedClockGuard, ProxyFault, TestResult, TestService, WAIT_TIMEOUT,
    assert_client_error, assert_loss, cancel_at_each_poll, capture_logs, create_znodes, eventually, expire_and_wait,
    poll_at_most, skip_time, soon, spawn, start_with_client, start_with_proxy, wait_for_children, wait_for_log_line,
};
use futures_util::StreamExt;
use menagerie_core::client::{Client, Version};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::{CreateMode, ErrorCode, OpCode};
use menagerie_recipes::partition::{
    MemberPartitionAssignment, PartitionJoinBuilder, PartitionShareGuard, PartitionShareStream,
};
use menagerie_recipes::{Error, FencingToken, GuardLossReason, Partitioner};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

fn items(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("shard-{number:02}")).collect()
}

/// Returns a builder that joins a `Partitioner` of `count` items, with no rebalance delay and no release deadline.
fn join_immediately(client: &Client, path: &str, id: &str, count: usize) -> PartitionJoinBuilder {
    Partitioner::join(path, id, items(count)).on(client).rebalance_delay(Duration::ZERO).release_within(None)
}

type PartitionItemFencingTokens = BTreeMap<String, FencingToken>;

/// A partition member whose work holds each item until it is recalled.
struct PartitionerTestMember {
    /// The items that the work currently holds.
    holding: Arc<Mutex<PartitionItemFencingTokens>>,
    /// Every item that the work has held, in order.
    history: Arc<Mutex<Vec<(String, FencingToken)>>>,
    assignment: watch::Receiver<MemberPartitionAssignment>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), Error>>,
}

impl PartitionerTestMember {
    fn start(mut shares: PartitionShareStream) -> Self {
        let (holding, history) = (Arc::<Mutex<PartitionItemFencingTokens>>::default(), Arc::<Mutex<Vec<_>>>::default());
        let (assignment, (stop, stopped)) = (shares.assignment(), oneshot::channel());
        let (now, ever) = (Arc::clone(&holding), Arc::clone(&history));
        let task = spawn(async move {
            let work = |share: PartitionShareGuard| {
                let (item, token) = (share.item().to_owned(), share.token());
                // Record the history first, because tests read it as soon as they see the item in `holding`.
                ever.lock().push((item.clone(), token));
                let previous = now.lock().insert(item.clone(), token);
                assert!(previous.is_none(), "{item} is held twice by one member");
                let held_guard = DropGuard::new(Arc::clone(&now), move |held| _ = held.lock().remove(&item));
                async move {
                    let _held_guard = held_guard;
                    share.recalled().await;
                }
            };
            tokio::select! {
                error = shares.run(work) => return Err(error),
                _ = stopped => {}
            }
            shares.leave().await
        });
        PartitionerTestMember { holding, history, assignment, stop, task }
    }

    fn holding(&self) -> PartitionItemFencingTokens {
        self.holding.lock().clone()
    }

    async fn leave(self) -> TestResult {
        self.stop.send(()).map_err(|()| "the member has stopped")?;
        Ok(soon("the member leaves", self.task).await???)
    }
}

/// Waits until each of the `count` items is held by exactly one of the workers.
async fn wait_until_stable(
    workers: &[&PartitionerTestMember],
    count: usize,
) -> TestResult<Vec<PartitionItemFencingTokens>> {
    let held = async || Ok(workers.iter().map(|worker| worker.holding()).collect::<Vec<_>>());
    let is_complete = |held: &Vec<PartitionItemFencingTokens>| {
        let mut all: Vec<_> = held.iter().flat_map(|holding| holding.keys().cloned()).collect();
        all.sort_unstable();
        all == items(count)
    };
    eventually("each item has exactly one holder", held, is_complete).await
}

/// Waits until each worker holds the number of items given in `parts`, and then calls [`wait_until_stable`].
async fn wait_for_distribution(
    workers: &[&PartitionerTestMember],
    parts: &[usize],
) -> TestResult<Vec<PartitionItemFencingTokens>> {
    let held = async || Ok(workers.iter().map(|worker| worker.holding()).collect::<Vec<_>>());
    let is_right = |held: &Vec<PartitionItemFencingTokens>| held.iter().map(BTreeMap::len).eq(parts.iter().copied());
    eventually("each member holds the expected number of items", held, is_right).await?;
    wait_until_stable(workers, parts.iter().sum()).await
}

/// Waits until the assignment satisfies `predicate`, and returns it.
async fn wait_for_assignment(
    assignment: &mut watch::Receiver<MemberPartitionAssignment>,
    description: &str,
    predicate: impl FnMut(&MemberPartitionAssignment) -> bool,
) -> TestResult<MemberPartitionAssignment> {
    Ok(soon(description, assignment.wait_for(predicate)).await??.clone())
}

async fn next(shares: &mut PartitionShareStream) -> TestResult<PartitionShareGuard> {
    Ok(soon("a share arrives", shares.next()).await?.ok_or("ended")??)
}

#[tokio::test]
async fn items_are_distributed_evenly_with_one_holder_each() -> TestResult {
    let service = TestService::start().await?;
    let path = service.path("shards");
    let mut workers = Vec::new();
    for id in ["a", "b", "c"] {
        workers.push(PartitionerTestMember::start(join_immediately(&service.client().await?, &path, id, 12).await?));
    }
    let all: Vec<_> = workers.iter().collect();
    let held = wait_for_distribution(&all, &[4, 4, 4]).await?;

    assert_eq!(service.children(&format!("{path}/members")).await?, ["a", "b", "c"]);
    assert_eq!(service.children(&format!("{path}/items")).await?, items(12));
    let client = service.client().await?;
    for (worker, holding) in workers.iter().zip(held) {
        let seen = worker.assignment.borrow().clone();
        assert_eq!(seen.members, ["a", "b", "c"]);
        assert!(seen.items.iter().eq(holding.keys()), "held items must match the assignment: {seen:?}");
        for (item, token) in holding {
            let queue = menagerie_recipes::Lock::at(format!("{path}/items/{item}")).on(&client).contenders().await?;
            assert!(queue.len() == 1 && queue[0].token == token, "each item must be an ordinary lock: {queue:?}");
        }
    }
    for worker in workers {
        worker.leave().await?;
    }
    service.assert_no_orphans(&path).await?;
    client.close().await?;
    service.assert_no_watches().await
}

#[tokio::test]
async fn membership_change_moves_few_items() -> TestResult {
    const COUNT: usize = 24;
    let (service, client) = start_with_client().await?;
    let path = service.path("shards");
    let a = PartitionerTestMember::start(join_immediately(&client, &path, "a", COUNT).await?);
    let b = PartitionerTestMember::start(join_immediately(&client, &path, "b", COUNT).await?);
    let before = wait_for_distribution(&[&a, &b], &[12, 12]).await?;
    let c = PartitionerTestMember::start(join_immediately(&client, &path, "c", COUNT).await?);
    let with_c = wait_for_distribution(&[&a, &b, &c], &[8, 8, 8]).await?;
    c.leave().await?;
    let after = wait_for_distribution(&[&a, &b], &[12, 12]).await?;
    for (before, after) in before.iter().zip(&after) {
        assert!(before.keys().eq(after.keys()), "the original assignment must be restored");
    }
    // An item with an unchanged token was never released.
    let kept = |earlier: &[PartitionItemFencingTokens], later: &[PartitionItemFencingTokens]| {
        let stays = |(one, other): (&PartitionItemFencingTokens, &PartitionItemFencingTokens)| {
            one.iter().filter(|(item, token)| other.get(*item) == Some(token)).count()
        };
        earlier.iter().zip(later).map(stays).sum::<usize>()
    };
    let moved = [COUNT - kept(&before, &with_c), COUNT - kept(&with_c, &after)];
    assert!(moved.iter().all(|moved| (8..=12).contains(moved)), "expected 8 to 12 items to move: {moved:?}");
    Ok(())
}

#[tokio::test]
async fn changes_within_the_rebalance_delay_cause_one_rebalance() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("shards");
    let join =
        async |id: &str| join_immediately(&client, &path, id, 6).rebalance_delay(Duration::from_millis(300)).await;
    // A watch event precedes the reply that shows its change, so the client has received all membership events when
    // `wait_for_members` returns.
    let directory = format!("{path}/members");
    let wait_for_members = async |expected: &str| -> TestResult {
        loop {
            let mut ids = client.get_children(&directory).await?;
            ids.sort_unstable();
            if ids.concat() == expected {
                return Ok(());
            }
        }
    };
    let clock = PausedClockGuard::stop()?;
    let mut members = vec![join("a").await?, join("b").await?, join("c").await?];
    wait_for_members("abc").await?;
    drop(clock);
    let mut assignment = members[0].assignment();
    let first = wait_for_assignment(&mut assignment, "the first rebalance runs", |now| now.round > 0).await?;
    assert_eq!(first.members, ["a", "b", "c"]);

    let clock = PausedClockGuard::stop()?;
    for id in ["d", "e", "f"] {
        members.push(join(id).await?);
    }
    members.remove(1).leave().await?;
    wait_for_members("acdef").await?;
    drop(clock);
    let second = wait_for_assignment(&mut assignment, "the second rebalance runs", |now| now.round > 1).await?;
    assert_eq!((second.round, second.members.concat().as_str()), (2, "acdef"), "four changes must cause one rebalance");

    let clock = PausedClockGuard::stop()?;
    members.remove(1).leave().await?;
    let back = join("c").await?;
    wait_for_members("acdef").await?;
    drop(clock);
    wait_for_assignment(&mut back.assignment(), "the rejoined member has items", |now| !now.items.is_empty()).await?;
    assert_eq!(*assignment.borrow(), second, "the other members must not rebalance");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn items_fail_over_on_expiry_and_return_when_the_member_rejoins() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("shards");
    let a = PartitionerTestMember::start(join_immediately(&client, &path, "a", 9).await?);
    let b = PartitionerTestMember::start(join_immediately(&service.client().await?, &path, "b", 9).await?);
    let c = PartitionerTestMember::start(join_immediately(&service.client().await?, &path, "c", 9).await?);
    let before = wait_for_distribution(&[&a, &b, &c], &[3, 3, 3]).await?;

    proxy.partition().await;
    eventually("the disconnected member stops working", async || Ok(a.holding()), BTreeMap::is_empty).await?;
    service.expire(&client).await?;
    let without = wait_until_stable(&[&b, &c], 9).await?;
    proxy.heal();
    let again = wait_for_distribution(&[&a, &b, &c], &[3, 3, 3]).await?;
    assert!(again[0].keys().eq(before[0].keys()), "the original assignment must be restored");
    for (item, token) in &again[0] {
        let between = without.iter().find_map(|holding| holding.get(item)).ok_or("the item had no holder")?;
        assert!(before[0][item] < *between && between < token, "tokens must increase with each holder");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reconnected_member_keeps_its_tokens() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("shards");
    let a = PartitionerTestMember::start(join_immediately(&client, &path, "a", 3).await?);
    let before = wait_for_distribution(&[&a], &[3]).await?.remove(0);
    for _ in 0..3 {
        proxy.partition().await;
        eventually("the disconnected member stops working", async || Ok(a.holding()), BTreeMap::is_empty).await?;
        proxy.heal();
        assert_eq!(wait_for_distribution(&[&a], &[3]).await?.remove(0), before);
    }
    assert_eq!(a.history.lock().len(), 12);
    assert_eq!(a.assignment.borrow().round, 1, "a disconnect must not cause a rebalance");
    Ok(())
}

#[tokio::test]
async fn slow_release_delays_only_its_own_item() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("shards");
    let mut slow = join_immediately(&client, &path, "slow", 4).await?;
    let mut held_shares = BTreeMap::new();
    for _ in 0..4 {
        let share = next(&mut slow).await?;
        held_shares.insert(share.item().to_owned(), share);
    }
    let other = PartitionerTestMember::start(join_immediately(&client, &path, "other", 4).await?);
    let mut assignment = slow.assignment();
    let own = wait_for_assignment(&mut assignment, "both members are seen", |now| now.members.len() == 2).await?.items;
    let mut recalled: Vec<_> = held_shares.keys().filter(|item| !own.contains(*item)).cloned().collect();
    assert_eq!((own.len(), recalled.len()), (2, 2));
    let (first, second) = (recalled.remove(0), recalled.remove(0));
    soon("the share is recalled", held_shares[&second].recalled()).await?;
    assert!(own.iter().all(|item| !held_shares[item].is_recalled()));

    held_shares.remove(&first).ok_or("the share is missing")?.release().await?;
    let holding = async || Ok(other.holding());
    eventually("the other member gets the released item", holding, |held| held.contains_key(&first)).await?;
    let kept = &held_shares[&second];
    assert!(kept.is_valid() && !other.holding().contains_key(&second));
    let token = kept.token();
    drop(held_shares.remove(&second));
    let held = async || Ok(other.holding().get(&second).copied());
    let next = eventually("the other member gets the second item", held, Option::is_some).await?;
    assert!(next > Some(token));
    assert!(own.iter().all(|item| held_shares[item].is_valid()));
    Ok(())
}

#[tokio::test]
async fn share_is_revoked_after_the_release_deadline() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("shards");
    let mut slow = join_immediately(&client, &path, "slow", 1).release_within(Duration::from_millis(50)).await?;
    let share = next(&mut slow).await?;
    slow.set_items(["another"])?;
    assert_eq!(soon("the share is revoked", share.lost()).await?, GuardLossReason::Revoked);
    assert!(share.is_recalled() && !share.is_valid());
    let other = PartitionerTestMember::start(join_immediately(&client, &path, "other", 1).await?);
    slow.leave().await?;
    wait_for_distribution(&[&other], &[1]).await?;
    let late = share.fenced().create(&service.path("late"), "", CreateMode::Persistent).commit().await;
    assert_loss(late, GuardLossReason::NodeDeleted);
    assert_loss(share.release().await, GuardLossReason::Revoked);
    wait_for_distribution(&[&other], &[1]).await?;
    Ok(())
}

#[tokio::test]
async fn undelivered_share_is_released_immediately_on_recall() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("shards");
    let idle = join_immediately(&client, &path, "idle", 4).await?;
    let held = async || {
        let mut queues = Vec::new();
        for item in items(4) {
            queues.push(service.children(&format!("{path}/items/{item}")).await?.len());
        }
        Ok(queues)
    };
    eventually("all items are held", held, |queues| *queues == [1; 4]).await?;
    let other = PartitionerTestMember::start(join_immediately(&client, &path, "other", 4).await?);
    eventually("the other member holds two items", async || Ok(other.holding()), |held| held.len() == 2).await?;
    drop(idle);
    wait_for_distribution(&[&other], &[4]).await?;
    Ok(())
}

#[tokio::test]
async fn voluntarily_released_share_is_delivered_again() -> TestResult {
    let (service, client) = start_with_client().await?;
    let mut shares = join_immediately(&client, &service.path("shards"), "a", 1).await?;
    let first = next(&mut shares).await?;
    let token = first.token();
    first.release().await?;
    let second = next(&mut shares).await?;
    assert!(second.token() > token);
    client.delete(second.path(), Version::Any).await?;
    assert_eq!(soon("the share is lost", second.lost()).await?, GuardLossReason::NodeDeleted);
    drop(second);
    assert!(next(&mut shares).await?.is_valid());
    Ok(())
}

#[tokio::test]
async fn assignment_follows_weights_and_item_changes() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("shards");
    let small = join_immediately(&client, &path, "small", 8).await?;
    let big = join_immediately(&client, &path, "big", 8).weight(3).await?;
    let none = join_immediately(&client, &path, "none", 8).weight(0).await?;
    let expect = async |parts: [usize; 3]| {
        let sizes = async || Ok([&small, &big, &none].map(|shares| shares.assignment().borrow().items.len()));
        eventually("items are assigned by weight", sizes, |sizes| *sizes == parts).await
    };
    expect([2, 6, 0]).await?;
    for shares in [&small, &big, &none] {
        assert_matches!(shares.set_items(["a/b"]), Err(Error::Invalid(_)));
        shares.set_items(items(12))?;
    }
    expect([3, 9, 0]).await?;
    for shares in [&small, &big, &none] {
        shares.set_items(items(4))?;
    }
    expect([1, 3, 0]).await?;
    let (small, big) = (PartitionerTestMember::start(small), PartitionerTestMember::start(big));
    wait_for_distribution(&[&small, &big], &[1, 3]).await?;
    Ok(())
}

/// Regression test: every `set_items` queued a full copy of the items, and the member rebalanced once for each copy.
#[tokio::test]
async fn burst_of_item_changes_causes_one_rebalance() -> TestResult {
    let (service, client) = start_with_client().await?;
    let shares = join_immediately(&client, &service.path("shards"), "a", 1).await?;
    let mut assignment = shares.assignment();
    let before = soon("the first item is assigned", assignment.wait_for(|now| now.items.len() == 1)).await??.round;
    // The member's task runs on this thread, so it cannot run between these calls.
    for count in 2..=20 {
        shares.set_items(items(count))?;
    }
    let after = soon("the last change is applied", assignment.wait_for(|now| now.items.len() == 20)).await??.round;
    assert_eq!(after, before + 1);
    Ok(())
}

#[tokio::test]
async fn leave_waits_for_shares_and_drop_releases_them() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("shards");
    let mut shares = join_immediately(&client, &path, "a", 1).await?;
    let share = next(&mut shares).await?;
    let leaving = spawn(shares.leave());
    soon("the share is recalled", share.recalled()).await?;
    let members = format!("{path}/members");
    eventually("the member znode is removed", || service.children(&members), Vec::is_empty).await?;
    assert!(share.is_valid() && !leaving.is_finished());
    share.release().await?;
    soon("`leave` returns", leaving).await???;

    let mut shares = join_immediately(&client, &path, "a", 1).await?;
    let share = next(&mut shares).await?;
    drop(shares);
    assert_eq!(soon("the share is released", share.lost()).await?, GuardLossReason::Released);
    service.assert_no_orphans(&path).await?;
    assert_loss(share.release().await, GuardLossReason::Released);
    service.assert_no_watches().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partition_is_cancel_safe_even_with_lost_replies() -> TestResult {
    const MAX_POLLS: usize = 80;
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("shards");
    let lifecycle = async || -> TestResult {
        let mut shares = join_immediately(&client, &path, "a", 2).await?;
        let first = shares.next().await.ok_or("ended")??;
        drop(shares.next().await.ok_or("ended")??);
        first.release().await?;
        Ok(shares.leave().await?)
    };
    let ops = [OpCode::Create2, OpCode::GetData, OpCode::GetChildren, OpCode::GetChildren2, OpCode::Delete];
    let lost_replies = ops.map(|op| Some(ProxyFault::BeforeReply(op)));
    let faults = lost_replies.into_iter().chain([None, Some(ProxyFault::BeforeRequest(OpCode::Create2))]);
    let attempt = async |polls, _| {
        let is_complete =
            matches!(poll_at_most(lifecycle(), polls, WAIT_TIMEOUT).await, LimitedPollOutcome::Ready(Ok(())));
        service.assert_no_orphans(&path).await?;
        service.assert_no_watches().await?;
        Ok(is_complete)
    };
    cancel_at_each_poll(&proxy, faults, MAX_POLLS, attempt).await
}

#[tokio::test]
async fn invalid_join_is_rejected_and_client_close_ends_the_stream() -> TestResult {
    let (service, client) = start_with_client().await?;
    for (id, item) in [("", "x"), ("a/b", "x"), ("a", ""), ("a", "x/y")] {
        let joined = Partitioner::join("/p", id, [item]).on(&client).await;
        assert_matches!(joined, Err(Error::Invalid(_)), "{id:?} {item:?}: {joined:?}");
    }
    assert_matches!(Partitioner::join("no path", "a", ["x"]).on(&client).await, Err(Error::Path { .. }));
    let mut shares = join_immediately(&client, &service.path("shards"), "a", 1).await?;
    let share = next(&mut shares).await?;
    client.close().await?;
    // The kind of loss depends on whether the client first sees the disconnect, the session close or the znode
    // deletion.
    soon("the share is lost", share.lost()).await?;
    let end = soon("the stream yields an error", shares.next()).await?.ok_or("the stream ended without an error")?;
    assert!(end.is_err_and(|error| error.is_session_over()));
    assert!(soon("the stream ends", shares.next()).await?.is_none());
    Ok(())
}

/// Regression test: a member failed if one item's znode was unusable. The item then moved to the next member, which
/// failed too, until no member was left.
#[tokio::test]
async fn unusable_item_does_not_stop_the_member() -> TestResult {
    for problem in ["foreign child", "no create permission", "ephemeral"] {
        let (service, client) = start_with_client().await?;
        let (lines, _guard) = capture_logs();
        let [path, _] = create_znodes(&service, ["shards", "shards/items"]).await?;
        let item = format!("{path}/items/shard-00");
        let mode = if problem == "ephemeral" { CreateMode::Ephemeral } else { CreateMode::Persistent };
        client.create(&item, "", mode).await?;
        match problem {
            "foreign child" => drop(client.create(&format!("{item}/x-"), "", CreateMode::PersistentSequential).await?),
            "no create permission" => service.set_permissions(&item, "drwa").await?,
            _ => {}
        }
        let mut shares = join_immediately(&client, &path, "a", 2).await?;
        let healthy = next(&mut shares).await?;
        tokio::select! {
            share = next(&mut shares) => return Err(format!("{problem}: {share:?}").into()),
            logged = wait_for_log_line(&lines, &["WARN", "cannot acquire partition item", "shard-00"]) => logged?,
        }
        client.delete_recursive(&item).await?;
        assert_eq!(next(&mut shares).await?.item(), "shard-00", "{problem}");
        assert_eq!((healthy.item(), healthy.is_valid()), ("shard-01", true), "{problem}");
    }
    Ok(())
}

/// The lock znode of a failed attempt cannot be deleted, so each further attempt would add another one.
#[tokio::test]
async fn retries_of_an_unusable_item_do_not_accumulate_znodes() -> TestResult {
    for foreign in ["x-0000000000", "leases"] {
        let (service, client) = start_with_client().await?;
        let [path, _, item] = create_znodes(&service, ["shards", "shards/items", "shards/items/shard-00"]).await?;
        service.create_znode(&format!("{item}/{foreign}")).await?;
        service
            .create_znode(&format!("{item}/{foreign}/_c_00000000-0000-4000-8000-000000000000-lease-0000000000"))
            .await?;
        service.set_permissions(&item, "crwa").await?;
        let shares = join_immediately(&client, &path, "a", 1).await?;
        wait_for_children(&service, &item, 2).await?;
        for _ in 0..3 {
            skip_time(Duration::from_secs(1)).await?;
            assert_eq!(service.children(&item).await?.len(), 2, "{foreign}");
        }
        soon("the member leaves", shares.leave()).await??;
    }
    Ok(())
}

#[tokio::test]
async fn member_that_is_denied_on_the_items_directory_fails() -> TestResult {
    for has_item_znode in [false, true] {
        let (service, client) = start_with_client().await?;
        let [path, directory] = create_znodes(&service, ["shards", "shards/items"]).await?;
        if has_item_znode {
            let [item] = create_znodes(&service, ["shards/items/shard-00"]).await?;
            service.set_permissions(&item, "r").await?;
        }
        service.set_permissions(&directory, "r").await?;
        let mut shares = join_immediately(&client, &path, "a", 1).await?;
        assert_client_error(soon("the stream yields", shares.next()).await?.ok_or("ended")?, ErrorCode::NoAuth);
        service.assert_no_orphans(&path).await?;
        assert_client_error(shares.leave().await, ErrorCode::NoAuth);
        service.assert_no_watches().await?;
    }
    Ok(())
}

/// Regression test: the assignment still listed a member's items after the member had left or was dropped.
#[tokio::test]
async fn assignment_shows_the_end_of_a_membership() -> TestResult {
    let (service, client) = start_with_client().await?;
    for name in ["left", "dropped"] {
        let shares = join_immediately(&client, &service.path(name), "a", 1).await?;
        let mut assignment = shares.assignment();
        soon("the item is assigned", assignment.wait_for(|assignment| !assignment.items.is_empty())).await??;
        if name == "left" {
            soon("the member leaves", shares.leave()).await??;
        } else {
            drop(shares);
        }
        soon("no item is assigned", assignment.wait_for(|assignment| assignment.items.is_empty())).await??;
    }
    Ok(())
}

/// Regression test: a persistent child of `members` was assigned items, which then never had a holder.
#[tokio::test]
async fn persistent_znode_is_not_a_partition_member() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("shards");
    create_znodes(&service, ["shards", "shards/members", "shards/members/notes"]).await?;
    let shares = join_immediately(&client, &path, "a", 2).await?;
    let mut assignment = shares.assignment();
    let assigned = wait_for_assignment(&mut assignment, "the items are assigned", |now| !now.items.is_empty()).await?;
    assert_eq!(assigned.items.len(), 2);
    Ok(())
}

/// Regression test: after a session expiry, a member waited for the rebalance delay twice.
#[tokio::test]
async fn expired_member_waits_for_one_rebalance_delay() -> TestResult {
    let (service, client) = start_with_client().await?;
    let (path, delay) = (service.path("shards"), LONG_SESSION_TIMEOUT / 3);
    let members = format!("{path}/members");
    let mut shares = join_immediately(&client, &path, "a", 1).rebalance_delay(delay).await?;
    wait_for_children(&service, &members, 1).await?;
    skip_time(delay).await?;
    let first = next(&mut shares).await?;
    expire_and_wait(&service, &client).await?;
    drop(first);
    wait_for_children(&service, &members, 1).await?;
    skip_time(delay).await?;
    let _second = tokio::time::timeout(delay / 2, next(&mut shares)).await.map_err(|_| "a second delay began")??;
    Ok(())
}
