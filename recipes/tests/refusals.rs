//! Tests that recipes back off when an ACL or a read-only server keeps refusing them.

use std::assert_matches;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::task_cluster::{MasterWorkerFixture, start_cluster};
use crate::support::{
    FaultProxy, LONG_SESSION_TIMEOUT, ProxyFault, TestResult, TestService, assert_client_error, assert_loss,
    client_builder, create_znode, create_znodes, during_partition, eventually, lead_until_lost, server_config,
    skip_time, soon, spawn, start_with_client, start_with_proxy, start_with_proxy_and_other, start_with_watch_limit,
    total_requests, wait_for_children, wait_for_fault, wait_for_requests, world_acl,
};
use futures_util::{FutureExt, StreamExt};
use menagerie_core::client::{Client, ClientBuilder, CreateOptions};
use menagerie_core::server::Server;
use menagerie_core::wire::{Acl, CreateMode, ErrorCode, OpCode, Perms};
use menagerie_recipes::discovery::{ServiceInstance, ServiceRegistry};
use menagerie_recipes::election::{CandidateRole, LeadershipContext};
use menagerie_recipes::master_worker::{Master, MasterEvent, TaskClient};
use menagerie_recipes::persistent_node::{PersistentNode, PersistentNodeKind};
use menagerie_recipes::queue::QueueLayout;
use menagerie_recipes::topic::TopicStartPosition;
use menagerie_recipes::{
    Counter, DoubleBarrier, Election, Error, Group, GuardLossReason, Lock, MissingParentPolicy, NodeConflictPolicy,
    Partitioner, PersistentNodeStatus, Queue, RwLock, SharedValue, Topic,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::timeout;

/// How long each test counts requests. A slow machine sends fewer, so it cannot make a test fail.
const WINDOW: Duration = Duration::from_secs(1);

/// Returns an ACL that allows everything except reading. Servers also hide the watch events of such a znode.
fn unreadable() -> TestResult<Vec<Acl>> {
    world_acl("cwda")
}

/// Starts a service with an election directory whose ACL denies deletes. Also returns a client and the directory.
async fn start_with_undeletable_candidates() -> TestResult<(TestService, Client, String)> {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "leader").await?;
    service.set_permissions(&path, "crwa").await?;
    Ok((service, client, path))
}

/// Regression test: a subscriber got no event for an unreadable message, and reported it as deleted.
#[tokio::test]
async fn subscriber_does_not_skip_an_unreadable_message() -> TestResult {
    let (service, client, _proxy) = start_with_proxy().await?;
    let path = service.path("topic");
    let topic = Topic::<u32>::at(&path).on(&client);
    let mut messages = topic.subscribe(TopicStartPosition::Now).await?;
    let options = CreateOptions::new(CreateMode::PersistentSequential).acl(unreadable()?);
    client.create(&format!("{path}/messages/message-"), "1", options).await?;
    topic.publish(&2).await?;
    let first = soon("the subscriber reads a message", messages.next()).await?;
    assert_matches!(first, Some(Err(Error::Client(error))) if error.code() == Some(ErrorCode::NoAuth));
    Ok(())
}

/// Regression test: a consumer got no event for another consumer's unreadable lock, and retried the claim in a loop.
#[tokio::test]
async fn idle_consumer_does_not_spin_on_an_unreadable_lock() -> TestResult {
    let check = async |uses_stream: bool| -> TestResult {
        let (service, client, proxy) = start_with_proxy().await?;
        let (other, path) = (service.client().await?, service.path("queue"));
        let (queue, producer) = (Queue::<u32>::at(&path).on(&client), Queue::<u32>::at(&path).on(&other));
        queue.put_all(&[1, 2, 3]).await?;
        // The first take creates the locks directory, and the second one lists it.
        for _ in 0..2 {
            queue.take().await?.ack().await?;
        }
        let lock = format!("{path}-locks/queue-0000000002");
        other.create(&lock, "", CreateOptions::new(CreateMode::Ephemeral).acl(unreadable()?)).await?;
        let mut take = Box::pin(async {
            if uses_stream { queue.clone().into_stream().next().await } else { Some(queue.take().await) }
        });
        let before = total_requests(&proxy);
        assert!(timeout(WINDOW, &mut take).await.is_err(), "the item is locked");
        assert!(total_requests(&proxy) - before <= 10, "{} requests", total_requests(&proxy) - before);
        other.delete(&lock, -1).await?;
        soon("the released item is delivered", take).await?.ok_or("the stream ended")??.ack().await?;
        other.sync("/").await?;
        assert!(producer.is_empty().await?);
        Ok(())
    };
    tokio::try_join!(Box::pin(check(false)), Box::pin(check(true)))?;
    Ok(())
}

/// Regression test: a consumer got no event for the deletion of an unreadable lock, and left the item for a minute.
#[tokio::test]
async fn consumer_notices_the_release_of_an_unreadable_lock() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("queue");
    let queue = Queue::<u32>::at(&path).on(&client);
    queue.put(&1).await?;
    service.create_znode(&format!("{path}-locks")).await?;
    let lock = format!("{path}-locks/queue-0000000000");
    client.create(&lock, "", CreateOptions::new(CreateMode::Ephemeral).acl(unreadable()?)).await?;
    let release = async {
        wait_for_requests(&proxy, OpCode::GetChildren2, 2).await?;
        TestResult::Ok(client.delete(&lock, -1).await?)
    };
    let (taken, released) = tokio::join!(soon("the released item is delivered", queue.take()), release);
    released?;
    assert_eq!(*taken??.payload(), 1);
    Ok(())
}

/// Regression test: `reject` took every refusal of the dead letter for a missing directory, and retried forever.
#[tokio::test]
async fn reject_fails_if_the_dead_letter_is_refused() -> TestResult {
    let (service, client, _proxy) = start_with_proxy().await?;
    let path = service.path("queue");
    let (queue, dead) = (Queue::<u32>::at(&path).on(&client), format!("{path}-dead"));
    queue.put(&1).await?;
    service.create_znode(&dead).await?;
    service.set_permissions(&dead, "rwda").await?;
    assert_client_error(soon("`reject` returns", queue.take().await?.reject("no")).await?, ErrorCode::NoAuth);
    assert_eq!(*soon("the item is delivered again", queue.take()).await??.payload(), 1);
    Ok(())
}

/// Regression test: a contender that could not read its own znode lost it at once, and started over forever.
#[tokio::test]
async fn contender_with_an_unreadable_znode_fails() -> TestResult {
    let service = TestService::start().await?;
    let paths = create_znodes(&service, ["a", "b"]).await?;
    let client = client_builder(service.hosts()).acl(unreadable()?).connect().await?;
    let election = Election::run(&paths[0], "host-1", |_| std::future::pending::<ControlFlow<()>>()).on(&client);
    assert_loss(soon("the election ends", election.into_future()).await?, GuardLossReason::WatchRefused);
    let acquired = soon("`acquire_all` returns", Lock::acquire_all(paths).on(&client).into_future()).await?;
    assert_loss(acquired, GuardLossReason::WatchRefused);
    Ok(())
}

/// Regression test: a join failed because the client could not read its new znode. The cleanup could not read it
/// either, so the znode stayed in the group until the session ended.
#[tokio::test]
async fn failed_join_deletes_its_own_unreadable_znode() -> TestResult {
    let (service, other) = start_with_client().await?;
    let [group, foreign] = [create_znode(&service, "group").await?, service.path("group/foreign")];
    let (proxy, acl) = (FaultProxy::start(service.hosts()).await?, world_acl("w")?);
    let client = client_builder(proxy.hosts()).acl(acl.clone()).connect().await?;
    other.create(&foreign, "", CreateOptions::new(CreateMode::Ephemeral).acl(acl)).await?;
    other.create(&service.path("group/replaced"), "", CreateMode::Ephemeral).await?;
    let lost_reply = Some(ProxyFault::BeforeReply(OpCode::Create2));
    for (id, fault) in [("foreign", lost_reply), ("new", None), ("unanswered", lost_reply), ("replaced", None)] {
        proxy.inject_all(fault);
        let join = Group::join(&group, id).on(&client).on_conflict(NodeConflictPolicy::Replace);
        assert_client_error(soon("the join fails", join.into_future()).await?, ErrorCode::NoAuth);
    }
    assert_eq!(wait_for_children(&service, &group, 1).await?, ["foreign"]);
    Ok(())
}

/// Regression test: a consumer that could not watch its item's lock cancelled and restarted the handler in a tight
/// loop, or used up the item's deliveries without running it.
#[tokio::test]
async fn consumer_with_an_unreadable_lock_fails_and_keeps_the_delivery_count() -> TestResult {
    let (service, open) = start_with_client().await?;
    let path = service.path("queue");
    let queue = Queue::<u32>::at(&path).on(&open);
    // The first delivery creates the directory of locks with the open ACL.
    queue.put_all(&[0, 1, 2, 3, 4, 5, 6, 7, 8]).await?;
    queue.take().await?.ack().await?;
    let client = client_builder(service.hosts()).acl(unreadable()?).connect().await?;
    let consumer = Queue::<u32>::at(&path).on(&client).consume(8, |_, _| std::future::pending());
    assert_loss(soon("the consumer fails", consumer.run()).await?, GuardLossReason::WatchRefused);
    for _ in 0..8 {
        let delivery = soon("an item is free", queue.take()).await??;
        assert_eq!(delivery.attempt(), 1, "item {}", delivery.payload());
        delivery.ack().await?;
    }
    Ok(())
}

/// Regression test: at the server's limit on watches, a member acquired and lost an item in a tight loop, and kept its
/// assignment, so no other member got the item.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partition_member_fails_if_it_cannot_watch_an_item() -> TestResult {
    let (_directory, _server, client) = start_with_watch_limit(2).await?;
    let items = (0..16).map(|number| format!("item-{number}"));
    let mut shares = Partitioner::join("/p", "a", items).on(&client).rebalance_delay(Duration::ZERO).await?;
    let mut work = futures_util::stream::FuturesUnordered::new();
    let until_error = async {
        loop {
            tokio::select! {
                Some(()) = work.next() => {}
                share = shares.next() => match share {
                    Some(Ok(share)) => work.push(async move { share.lost().map(drop).await }),
                    end => return end,
                },
            }
        }
    };
    let end = soon("the stream ends", until_error).await?.ok_or("the stream ended without an error")?;
    assert_loss(end, GuardLossReason::WatchRefused);
    Ok(())
}

/// Regression test: a leader whose resignation was refused campaigned again, and waited forever behind its own znode.
#[tokio::test]
async fn election_run_fails_if_its_resignation_is_refused() -> TestResult {
    let (_service, client, path) = start_with_undeletable_candidates().await?;
    let work = |_| std::future::ready(ControlFlow::<()>::Continue(()));
    let refused = soon("the run ends", Election::run(&path, "host-1", work).on(&client).into_future()).await?;
    assert_client_error(refused, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: a revoked leader whose automatic release was refused campaigned again, and waited forever behind
/// its own znode.
#[tokio::test]
async fn election_run_fails_if_its_automatic_release_is_refused() -> TestResult {
    let (_service, client, path) = start_with_undeletable_candidates().await?;
    let election = Election::at(&path).on(&client);
    let run = election.run("host-1", lead_until_lost).revoke_after(Duration::ZERO);
    let mut role = run.role();
    let revoke = async {
        soon("host-1 leads", role.wait_for(|role| matches!(role, CandidateRole::Leader { .. }))).await??;
        election.request_revoke("give way").await?.ok_or("no leader")?;
        TestResult::Ok(())
    };
    let (refused, revoked) = tokio::join!(soon("the run ends", run.into_future()), revoke);
    revoked?;
    assert_client_error(refused?, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: if the grace period ended while a leader was suspended, `regain` succeeded although the automatic
/// release was already deleting the leader's znode.
#[tokio::test]
async fn leadership_is_not_regained_after_the_grace_period() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = create_znode(&service, "leader").await?;
    // Deny deletes, so that the leader's znode remains while the automatic release retries. After a real outage, the
    // backoff between the retries has the same effect.
    service.set_permissions(&path, "crwa").await?;
    let election = Election::at(&path).on(&client);
    let mut leadership = election.campaign("host-1").revoke_after(Duration::ZERO).await?;
    proxy.partition().await;
    soon("the leader is suspended", leadership.lost()).await?;
    proxy.heal();
    election.request_revoke("").await?.ok_or("no leader")?;
    wait_for_requests(&proxy, OpCode::Delete, 1).await?;
    assert_loss(soon("`regain` returns", leadership.regain()).await?, GuardLossReason::Revoked);
    assert!(!leadership.is_valid());
    Ok(())
}

/// Regression test: a member whose release of an item was refused waited forever behind its own lock znode.
#[tokio::test]
async fn partition_member_fails_if_its_release_is_refused() -> TestResult {
    for is_revoked in [false, true] {
        let service = TestService::start().await?;
        let (client, path) = (service.client().await?, service.path("shards"));
        let join = Partitioner::join(&path, "a", ["red"]).on(&client);
        let mut shares = join.rebalance_delay(Duration::ZERO).release_within(Duration::ZERO).await?;
        let share = soon("a share arrives", shares.next()).await?.ok_or("the stream ended")??;
        service.set_permissions(&format!("{path}/items/red"), "crwa").await?;
        if is_revoked {
            shares.set_items(Vec::<String>::new())?;
            soon("the share is revoked", share.lost()).await?;
            shares.set_items(["red"])?;
        } else {
            assert!(share.release().await.is_err());
        }
        let refused = soon("the stream yields an error", shares.next()).await?.ok_or("the stream ended")?;
        assert_client_error(refused, ErrorCode::NoAuth);
    }
    Ok(())
}

/// Regression test: `leave` and `run_until` reported success although the release of an item was refused, so that no
/// other member could acquire that item.
#[tokio::test]
async fn partition_leave_reports_a_refused_release() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("shards");
    let mut shares = Partitioner::join(&path, "a", ["red"]).on(&client).rebalance_delay(Duration::ZERO).await?;
    let share = soon("a share arrives", shares.next()).await?.ok_or("the stream ended")??;
    service.set_permissions(&format!("{path}/items/red"), "crwa").await?;
    let work = async move { share.recalled().await };
    let (left, ()) = soon("the member leaves", futures_util::future::join(shares.leave(), work)).await?;
    assert_client_error(left, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: `leave` did not wait for the release of a share that had been lost in a disconnection, so it did
/// not report that the release was refused.
#[tokio::test]
async fn partition_leave_reports_the_refused_release_of_a_lost_share() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("shards");
    let mut shares = Partitioner::join(&path, "a", ["red"]).on(&client).rebalance_delay(Duration::ZERO).await?;
    let share = soon("a share arrives", shares.next()).await?.ok_or("the stream ended")??;
    service.set_permissions(&format!("{path}/items/red"), "crwa").await?;
    proxy.partition().await;
    soon("the share is lost", share.lost()).await?;
    assert_matches!(share.release().await, Err(Error::Lost { .. }));
    let mut left = pin!(shares.leave());
    assert!(timeout(Duration::from_millis(100), &mut left).await.is_err());
    proxy.heal();
    assert_client_error(soon("the member leaves", left).await?, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: during a long outage, a master stopped waiting for the delete of `/master`. If an ACL refused that
/// delete later, the master waited forever behind its own znode.
#[tokio::test]
async fn master_fails_if_it_cannot_release_after_a_long_outage() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let mut master = cluster.master("m1").await?;
    master.elected().await?;
    cluster.set_permissions("", "crwa").await?;
    // Only the client's clock advances, so the server keeps the session, as it does after a restart.
    master.proxy.partition().await;
    skip_time(LONG_SESSION_TIMEOUT).await?;
    master.wait_for("the master is deposed", |event| (event == MasterEvent::Deposed).then_some(())).await?;
    skip_time(LONG_SESSION_TIMEOUT).await?;
    master.proxy.heal();
    assert_client_error(soon("the master returns", &mut master.run).await??, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: if a long outage began during a resignation, the candidate campaigned again without the result of
/// the delete. If an ACL refused that delete later, the candidate waited forever behind its own znode.
#[tokio::test]
async fn election_run_fails_if_it_cannot_resign_after_a_long_outage() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = create_znode(&service, "leader").await?;
    service.set_permissions(&path, "crwa").await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Delete));
    let run = Election::at(&path).on(&client).run("host-1", |_| async { ControlFlow::<()>::Continue(()) });
    let run = spawn(run.into_future());
    outlast_the_session_timeout(&proxy).await?;
    assert_client_error(soon("the run ends", run).await??, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: a partition member did not report a release that was refused after a long outage, so the item's
/// next owner waited forever.
#[tokio::test]
async fn partition_member_fails_if_it_cannot_release_after_a_long_outage() -> TestResult {
    for is_recalled in [false, true] {
        let (service, client, proxy) = start_with_proxy().await?;
        let path = service.path("shards");
        let mut shares = Partitioner::join(&path, "a", ["red"]).on(&client).rebalance_delay(Duration::ZERO).await?;
        let share = soon("a share arrives", shares.next()).await?.ok_or("the stream ended")??;
        service.set_permissions(&format!("{path}/items/red"), "crwa").await?;
        if is_recalled {
            shares.set_items(Vec::<String>::new())?;
            soon("the share is recalled", share.recalled()).await?;
        }
        proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Delete));
        drop(share);
        outlast_the_session_timeout(&proxy).await?;
        let refused = soon("the stream yields an error", shares.next()).await?.ok_or("the stream ended")?;
        assert_client_error(refused, ErrorCode::NoAuth);
    }
    Ok(())
}

/// Regression test: if `release_within` elapsed during a long outage, the member never reported that the server then
/// refused the delete, and the item's next owner waited behind the remaining znode.
#[tokio::test]
async fn partition_member_fails_if_it_cannot_revoke_a_share_after_a_long_outage() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("shards");
    let member = Partitioner::join(&path, "a", ["red"]).on(&client).rebalance_delay(Duration::ZERO);
    let mut shares = member.release_within(Duration::ZERO).await?;
    let _kept = soon("a share arrives", shares.next()).await?.ok_or("the stream ended")??;
    service.set_permissions(&format!("{path}/items/red"), "crwa").await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Delete));
    shares.set_items(Vec::<String>::new())?;
    outlast_the_session_timeout(&proxy).await?;
    let refused = soon("the stream yields an error", shares.next()).await?.ok_or("the stream ended")?;
    assert_client_error(refused, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: `acquire_all` started over without the result of a release that a long outage had delayed.
#[tokio::test]
async fn acquire_all_fails_if_it_cannot_release_after_a_long_outage() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (other, paths) = (service.client().await?, ["a", "b"].map(|name| service.path(name)));
    let _blocker = Lock::acquire(&paths[1]).on(&other).await?;
    let acquire = spawn(Lock::acquire_all(paths.clone()).on(&client).into_future());
    wait_for_children(&service, &paths[1], 2).await?;
    service.set_permissions(&paths[0], "crwa").await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Delete));
    proxy.cut();
    outlast_the_session_timeout(&proxy).await?;
    assert_client_error(soon("`acquire_all` returns", acquire).await??, ErrorCode::NoAuth);
    Ok(())
}

/// Waits for the injected partition, and heals it once the client has had no server for longer than its session
/// timeout. Only the client's clock advances, so the server keeps the session, as it does after a restart.
async fn outlast_the_session_timeout(proxy: &FaultProxy) -> TestResult {
    wait_for_fault(proxy).await?;
    for _ in 0..3 {
        skip_time(LONG_SESSION_TIMEOUT).await?;
    }
    proxy.heal();
    Ok(())
}

/// Regression test: a deposed master that could not delete `/master` rejoined the election, and waited forever for the
/// deletion of its own znode.
#[tokio::test]
async fn deposed_master_fails_if_its_release_is_refused() -> TestResult {
    let cluster = MasterWorkerFixture::start().await?;
    let mut master = cluster.master("m1").await?;
    master.elected().await?;
    cluster.set_permissions("", "crwa").await?;
    // This write ends the master's epoch. The master notices when it tries to assign the task.
    cluster.service.client().await?.set_data(&cluster.path("assign"), "", -1).await?;
    let (_worker, tasks) = (cluster.worker("w1").await?, cluster.tasks().await?);
    let _task = tasks.submit_raw("echo", "").await?;
    assert_client_error(soon("the master returns", &mut master.run).await??, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: a worker and a master reported a clean shutdown although their znodes remained and blocked their
/// successors.
#[tokio::test]
async fn worker_and_master_shutdown_reports_a_refused_release() -> TestResult {
    let (cluster, _, mut master, mut worker) = start_cluster().await?;
    master.joined(1).await?;
    worker.registered().await?;
    cluster.set_permissions("workers", "crwa").await?;
    cluster.set_permissions("", "crwa").await?;
    worker.request_shutdown();
    let drained = soon("the worker returns", &mut worker.run).await??;
    master.request_shutdown();
    let resigned = soon("the master returns", &mut master.run).await??;
    for ended in [drained, resigned] {
        assert_client_error(ended, ErrorCode::NoAuth);
    }
    Ok(())
}

/// Regression test: a leader reported a clean shutdown although its znode remained and blocked the other candidates.
#[tokio::test]
async fn election_shutdown_reports_a_refused_release() -> TestResult {
    let (_service, client, path) = start_with_undeletable_candidates().await?;
    let work = |leader: LeadershipContext| async move {
        leader.shutdown_requested().await;
        ControlFlow::<()>::Continue(())
    };
    let run = Election::run(&path, "host-1", work).on(&client);
    let mut role = run.role();
    let elected = async move {
        drop(role.wait_for(|role| matches!(role, CandidateRole::Leader { .. })).await);
    };
    assert_client_error(soon("the run ends", Box::pin(run.until(elected))).await?, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: a waiting candidate reported a clean shutdown although its znode remained, and later led.
#[tokio::test]
async fn shutdown_of_a_waiting_candidate_reports_a_refused_delete() -> TestResult {
    let (_service, client, path) = start_with_undeletable_candidates().await?;
    let _leader = Election::campaign(&path, "host-1").on(&client).await?;
    let run = Election::run(&path, "host-2", |_| std::future::pending::<ControlFlow<()>>()).on(&client);
    let mut role = run.role();
    let waiting = async move {
        drop(role.wait_for(|role| matches!(role, CandidateRole::Follower { .. })).await);
    };
    assert_client_error(soon("the run ends", Box::pin(run.until(waiting))).await?, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: `acquire_all` started over after a disconnect, and waited forever behind its own znode for the
/// first lock, which it was not allowed to delete.
#[tokio::test]
async fn acquire_all_fails_if_it_cannot_release_a_lost_lock() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (other, paths) = (service.client().await?, ["a", "b"].map(|name| service.path(name)));
    let _blocker = Lock::acquire(&paths[1]).on(&other).await?;
    let acquire = Lock::acquire_all(paths.clone()).on(&client).into_future();
    let disconnect = async {
        wait_for_children(&service, &paths[1], 2).await?;
        service.set_permissions(&paths[0], "crwa").await?;
        proxy.cut();
        TestResult::Ok(())
    };
    let (refused, disconnected) = tokio::join!(soon("`acquire_all` returns", acquire), disconnect);
    disconnected?;
    assert_client_error(refused?, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: the background delete of a dropped guard's znode gave up after `NOAUTH`, so the znode blocked the
/// lock until the session ended, even after the ACL was repaired.
#[tokio::test]
async fn abandoned_znode_is_deleted_once_the_acl_allows_it() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("lock");
    let guard = Lock::acquire(&path).on(&client).await?;
    service.set_permissions(&path, "crwa").await?;
    drop(guard);
    wait_for_requests(&proxy, OpCode::Delete, 1).await?;
    // Replies arrive in order, so the delete has been refused once this returns.
    client.sync(&path).await?;
    service.set_permissions(&path, "cdrwa").await?;
    soon("the lock is free", Lock::acquire(&path).on(&client).into_future()).await??.release().await?;
    Ok(())
}

/// Regression test: a `set` that the server rejected ended the membership and deleted the member's znode.
#[tokio::test]
async fn rejected_set_keeps_the_member_with_its_old_payload() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "group").await?;
    let member = Group::join(&path, "a").on(&client).payload("old").await?;
    service.set_permissions(member.path(), "ra").await?;
    assert_client_error(soon("`set` returns", member.set("rejected")).await?, ErrorCode::NoAuth);
    assert_matches!(member.status().borrow().clone(), PersistentNodeStatus::Present { .. });
    client.delete(member.path(), -1).await?;
    wait_for_children(&service, &path, 1).await?;
    client.sync(&path).await?;
    assert_eq!(client.get_data(member.path()).await?.0, "old");
    soon("the next `set` returns", member.set("new")).await??;
    Ok(())
}

/// Regression test: an update that the server rejected stayed in the instance record, and ended the registration.
#[tokio::test]
async fn rejected_update_keeps_the_previous_instance_record() -> TestResult {
    let (service, client) = start_with_client().await?;
    let registry = ServiceRegistry::<()>::at(service.path("services")).on(&client);
    let registration = registry.register(ServiceInstance::new("web")).await?;
    service.set_permissions(registration.path(), "ra").await?;
    assert!(soon("the update returns", registration.set_enabled(false)).await?.is_err());
    assert!(registration.instance().enabled);
    registration.unregister().await?;
    Ok(())
}

/// Serves one session as a read-only server whose only znode is `/limit`, and counts its requests. Real servers
/// refuse a sync, but `accepts_sync` lets a recipe reach its writes.
async fn serve_read_only(listener: TcpListener, requests: &AtomicUsize, accepts_sync: bool) -> TestResult {
    let (mut stream, _) = listener.accept().await?;
    stream.set_nodelay(true)?;
    loop {
        let mut frame = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut frame).await?;
        let reply = if requests.fetch_add(1, Ordering::Relaxed) == 0 {
            // A connect response: protocol version, timeout, session id, password and read-only flag.
            [&[0; 4][..], &60_000_i32.to_be_bytes(), &1_i64.to_be_bytes(), &[0, 0, 0, 16], &[0; 16], &[1]].concat()
        } else if frame[4..8] == OpCode::GetData.code().to_be_bytes() && frame[12..].starts_with(b"/limit") {
            // A reply: xid, zxid, error code, the data `7`, and a `Stat`.
            [&frame[..4], &[0; 8], &[0; 4], &1_i32.to_be_bytes(), b"7", &[0; 68]].concat()
        } else if frame[4..8] == OpCode::GetChildren2.code().to_be_bytes() && frame[12..].starts_with(b"/denied\0") {
            // A reply: xid, zxid, error code, one name, and a `Stat`.
            [&frame[..4], &[0; 12], &1_i32.to_be_bytes(), &16_i32.to_be_bytes(), b"queue-0000000000", &[0; 68]].concat()
        } else if frame[4..8] == OpCode::GetData.code().to_be_bytes() && frame[12..].starts_with(b"/denied/") {
            [&frame[..4], &[0; 8], &ErrorCode::NoAuth.code().to_be_bytes()].concat()
        } else {
            let is = |op: &OpCode| frame[4..8] == op.code().to_be_bytes();
            let is_read = [OpCode::Exists, OpCode::GetData, OpCode::GetChildren, OpCode::GetChildren2].iter().any(is);
            let has_no_error = is(&OpCode::AddWatch) || (accepts_sync && is(&OpCode::Sync));
            let error = if is_read { ErrorCode::NoNode } else { ErrorCode::NotReadOnly };
            let code = if has_no_error { 0 } else { error.code() };
            // A reply: xid, zxid, error code, and an empty string as the body.
            [&frame[..4], &[0; 8], &code.to_be_bytes(), &[0; 4]].concat()
        };
        stream.write_all(&[&(reply.len() as u32).to_be_bytes()[..], &reply].concat()).await?;
    }
}

/// Runs `work` with a builder for a client of [`serve_read_only`], and returns the number of requests that it sent.
async fn on_read_only_server(
    accepts_sync: bool,
    work: impl AsyncFnOnce(ClientBuilder) -> TestResult,
) -> TestResult<usize> {
    let (listener, requests) = (TcpListener::bind("127.0.0.1:0").await?, AtomicUsize::new(0));
    let builder = Client::builder().hosts(listener.local_addr()?.to_string()).allow_read_only(true);
    let server = serve_read_only(listener, &requests, accepts_sync);
    tokio::select! {
        biased;
        outcome = work(builder) => outcome.map(|()| requests.load(Ordering::Relaxed)),
        ended = server => Err(format!("the server stopped: {ended:?}").into()),
    }
}

/// Regression test: recipes repeated a write that a read-only server refused 50 times a second, or without any pause.
/// That included the start of a master and the submit of a task.
#[tokio::test]
async fn recipes_back_off_on_a_read_only_server() -> TestResult {
    let count_requests = async |recipe| {
        let work = async |builder: ClientBuilder| {
            let client = builder.connect().await?;
            let topic = Topic::<u32>::at("/a").on(&client);
            let is_waiting = match recipe {
                "topic" => timeout(WINDOW, topic.subscribe(TopicStartPosition::Now)).await.is_err(),
                "counter" => timeout(WINDOW, Counter::at("/a").on(&client).add(1)).await.is_err(),
                "master" => timeout(WINDOW, Box::pin(Master::new().on(&client).run())).await.is_err(),
                "submit" => timeout(WINDOW, TaskClient::new().on(&client).submit_raw("echo", "")).await.is_err(),
                _ => timeout(WINDOW, Lock::acquire("/a").on(&client)).await.is_err(),
            };
            assert!(is_waiting, "{recipe}");
            Ok(())
        };
        TestResult::Ok((recipe, on_read_only_server(true, work).await?))
    };
    let recipes = ["topic", "counter", "master", "submit", "lock"];
    let counts = futures_util::future::try_join_all(recipes.map(count_requests)).await?;
    assert!(counts.iter().all(|(_, requests)| *requests <= 15), "{counts:?}");
    Ok(())
}

/// Adopting a znode that already has the desired data needs no write, so it must not wait for a quorum.
#[tokio::test]
async fn existing_persistent_node_is_adopted_on_a_read_only_server() -> TestResult {
    let adopt = async |builder: ClientBuilder| {
        let client = builder.dedicated_thread(false).connect_lazily()?;
        let start = PersistentNode::start("/limit", PersistentNodeKind::Persistent, "7").on(&client).into_future();
        Ok(soon("the znode is adopted", start).await?.map(drop)?)
    };
    on_read_only_server(false, adopt).await.map(drop)
}

/// Regression test: `SharedValue::open` retried its create for as long as the server was read-only, although the value
/// existed. A process that started during the outage could not read its configuration.
#[tokio::test]
async fn existing_shared_value_opens_on_a_read_only_server() -> TestResult {
    let work = async |builder: ClientBuilder| {
        let client = builder.connect().await?;
        let open = SharedValue::open("/limit", 100_u32).on(&client).into_future();
        assert_eq!(soon("the value opens", open).await??.get().await?.value, 7);
        Ok(())
    };
    on_read_only_server(true, work).await.map(drop)
}

/// Regression test: `try_take` waited for a writable server although it could not read the queue's only item.
#[tokio::test]
async fn try_take_skips_an_unreadable_item_on_a_read_only_server() -> TestResult {
    let work = async |builder: ClientBuilder| {
        let queue = Queue::<u32>::at("/denied").on(&builder.connect().await?);
        assert!(soon("`try_take` returns", queue.try_take()).await??.is_none());
        Ok(())
    };
    on_read_only_server(false, work).await.map(drop)
}

/// Regression test: a holder that could not read its own znode reported that its client was closed.
#[tokio::test]
async fn loss_of_an_unreadable_znode_mentions_the_acl() -> TestResult {
    let service = TestService::start().await?;
    let path = create_znode(&service, "lock").await?;
    let client = client_builder(service.hosts()).acl(unreadable()?).connect().await?;
    let error = match Lock::acquire(&path).on(&client).await {
        Ok(guard) => Error::Lost { path: path.clone(), loss: soon("the lock is lost", guard.lost()).await? },
        Err(error) => error,
    };
    assert!(error.to_string().contains("ACL"), "{error}");
    assert!(!error.is_session_over(), "{error:?}");
    Ok(())
}

/// Regression test: `reject` and `nack_after` copy an item with its ACL. If the server refused that ACL, the error
/// named only the copy's path, although the ACL to repair is that of the item.
#[tokio::test]
async fn item_with_a_disabled_acl_scheme_is_named_and_kept() -> TestResult {
    let (_directory, mut config) = server_config(3000)?;
    let open = |client: &Client| Queue::<u32>::at("/queue").on(client).layout(QueueLayout::Native);
    let server = Server::start(config.clone()).await?;
    let client = TestService::external(server.address().to_string()).client().await?;
    open(&client).put(&1).await?;
    let item = format!("/queue/items/{}", client.get_children("/queue/items").await?[0]);
    let anyone = Acl::new(Perms::ALL, "world", "anyone");
    client.set_acl(&item, vec![anyone.clone(), Acl::new(Perms::ALL, "digest", "ann:hash")], -1).await?;
    client.close().await?;
    server.stop().await;

    config.auth.digest = None;
    let server = Server::start(config).await?;
    let client = TestService::external(server.address().to_string()).client().await?;
    let queue = open(&client);
    let rejected = queue.take().await?.reject("no").await;
    let delayed = soon("the item is delivered again", queue.take()).await??.nack_after(WINDOW).await;
    for outcome in [rejected, delayed] {
        assert_matches!(outcome, Err(Error::Invalid(message)) if message.contains(&item));
    }
    client.set_acl(&item, vec![anyone], -1).await?;
    soon("the item is delivered again", queue.take()).await??.reject("no").await?;
    Ok(())
}

/// Regression test: `revocation` waited forever if the holder could no longer read its znode.
#[tokio::test]
async fn revocation_fails_if_the_held_znode_is_unreadable() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let guard = Lock::acquire(service.path("lock")).on(&client).await?;
    // The loss monitor must set its watch before the ACL changes, or it reports a loss itself.
    wait_for_requests(&proxy, OpCode::GetData, 1).await?;
    client.set_acl(guard.path(), unreadable()?, -1).await?;
    assert_client_error(soon("`revocation` returns", guard.revocation()).await?, ErrorCode::NoAuth);
    assert!(guard.is_valid());
    Ok(())
}

/// Regression test: a client without admin permission replaced a protected znode with a copy that was open to all.
#[tokio::test]
async fn masked_acl_is_not_replaced_by_an_open_one() -> TestResult {
    let (server, client) = crate::request_size::start().await?;
    client.add_auth("digest", "ann:secret").await?;
    let acl = vec![Acl::digest(Perms::parse("cdrw").ok_or("no permissions")?, "ann:secret")];
    let assert_refused = |outcome: Result<(), Error>, path: &str| {
        assert_matches!(&outcome, Err(Error::Invalid(message)) if message.contains(path), "{path}: {outcome:?}");
    };

    let (tasks, dead_task) = (TaskClient::new().on(&client), "/dead/task-old");
    // The first submit creates the cluster's directories.
    drop(tasks.submit_raw("echo", "").await?);
    client.create(dead_task, "echo", CreateOptions::new(CreateMode::Persistent).acl(acl.clone())).await?;
    assert_refused(Box::pin(tasks.requeue_raw("task-old")).await.map(drop), dead_task);
    assert!(client.exists(dead_task).await?.is_some());

    let open = |client: &Client| Queue::<u32>::at("/queue").on(client).layout(QueueLayout::Native);
    let queue = open(&client);
    queue.put(&1).await?;
    let item = format!("/queue/items/{}", client.get_children("/queue/items").await?[0]);
    client.set_acl(&item, acl.clone(), -1).await?;
    assert_refused(queue.take().await?.reject("no").await, &item);
    assert_refused(soon("the item is delivered again", queue.take()).await??.nack_after(WINDOW).await, &item);

    // A client with a default ACL of its own can still move the item.
    let builder = client_builder(server.connect_string());
    let configured = builder.dedicated_thread(false).auth("digest", "ann:secret").acl(acl).connect().await?;
    soon("the item is delivered again", open(&configured).take()).await??.reject("no").await?;
    let letter = queue.dead_letters().await?.remove(0);
    assert_refused(queue.put_back(&letter).await.map(drop), &letter.path);

    // An open copy exposes no data if everyone can already read and write the item.
    queue.put(&2).await?;
    let item = format!("/queue/items/{}", client.get_children("/queue/items").await?[0]);
    let public = vec![Acl::world(Perms::READ.union(Perms::WRITE)), Acl::digest(Perms::ALL, "admin:secret")];
    client.set_acl(&item, public, -1).await?;
    queue.take().await?.reject("no").await?;
    Ok(())
}

/// Regression test: if the watch limit was reached after a change of its znode, the keeper deleted the znode and
/// stopped. Group members and service registrations use the same keeper.
#[tokio::test]
async fn persistent_node_survives_the_watch_limit() -> TestResult {
    let (_directory, _server, client) = start_with_watch_limit(1).await?;
    let node = PersistentNode::start("/kept", PersistentNodeKind::Persistent, "x").on(&client).await?;
    // A watch costs 256 bytes plus its path, so this one and the keeper's use up the limit.
    let _full = client.exists_and_watch(&format!("/{}", "f".repeat(506))).await?;
    // These requests are queued together, so the second takes the budget that the first frees.
    let (deleted, filler) = (client.delete("/kept", -1), client.exists_and_watch("/fill"));
    deleted.await?;
    let _filler = filler.await?;
    for data in ["y", "z"] {
        soon("`set` returns", node.set(data)).await??;
        client.delete("/kept", -1).await?;
        let read = async || Ok(client.get_data("/kept").await.ok());
        eventually("the znode is restored", read, |read| read.as_ref().is_some_and(|read| read.0 == data)).await?;
    }
    Ok(())
}

/// Regression test: an existing znode was adopted only by a client that could have created it.
#[tokio::test]
async fn persistent_node_is_adopted_without_the_create_permission() -> TestResult {
    let (service, client, _proxy) = start_with_proxy().await?;
    let [parent, path] = create_znodes(&service, ["status", "status/app"]).await?;
    service.set_permissions(&parent, "drwa").await?;
    client.sync(&parent).await?;
    let _node = PersistentNode::start(&path, PersistentNodeKind::Persistent, "new").on(&client).await?;
    assert_eq!(client.get_data(&path).await?.0, "new");
    Ok(())
}

/// Regression test: an unreadable child that was not a member kept a double barrier from opening.
#[tokio::test]
async fn double_barrier_ignores_an_unreadable_child_that_is_no_member() -> TestResult {
    let (service, client, _proxy) = start_with_proxy().await?;
    let (path, options) = (service.path("double"), CreateOptions::new(CreateMode::Persistent).acl(unreadable()?));
    service.create_znode(&path).await?;
    client.create(&format!("{path}/private"), "", options).await?;
    let inside = soon("the member enters", DoubleBarrier::enter(&path, 1).on(&client).into_future()).await??;
    Ok(soon("the member leaves", inside.leave()).await??)
}

/// Regression test: after a connection loss, a take failed if another consumer had claimed the item with an unreadable
/// lock.
#[tokio::test]
async fn interrupted_claim_loses_to_an_unreadable_lock() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("queue");
    Queue::<u32>::at(&path).on(&other).put(&1).await?;
    service.create_znode(&format!("{path}-locks")).await?;
    client.sync("/").await?;
    let queue = Queue::<u32>::at(&path).on(&client);
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Multi));
    let options = CreateOptions::new(CreateMode::Ephemeral).acl(unreadable()?);
    let claim = async || Ok(other.create(&format!("{path}-locks/queue-0000000000"), "", options).await?);
    let (taken, _) = during_partition(&proxy, &client, queue.try_take(), claim).await?;
    assert!(taken?.is_none());
    Ok(())
}

/// Regression test: one unreadable waiter kept the owner from reclaiming its lock, and others from revoking it.
#[tokio::test]
async fn holder_is_found_despite_an_unreadable_waiter() -> TestResult {
    let (service, client) = start_with_client().await?;
    let lock = Lock::at(service.path("lock")).on(&client);
    let _old = lock.acquire().durable("a").await?;
    let waiter = lock.enqueue().await?;
    client.set_acl(waiter.path(), unreadable()?, -1).await?;
    assert!(lock.request_revoke("please").await?.is_some());
    assert!(lock.reclaim("a").await?.is_some());
    Ok(())
}

/// Regression test: a put that waited for space failed at the watch limit.
#[tokio::test]
async fn put_waits_for_space_at_the_watch_limit() -> TestResult {
    let (_directory, _server, client) = start_with_watch_limit(1).await?;
    let queue = Queue::<u32>::at("/q").on(&client).bounded(1, false);
    queue.put(&1).await?;
    let _full = client.exists_and_watch(&format!("/{}", "f".repeat(700))).await?;
    let mut put = queue.put(&2).into_future();
    assert!(timeout(WINDOW, &mut put).await.is_err());
    client.delete("/q/queue-0000000000", -1).await?;
    Ok(soon("the put ends", put).await??)
}

/// Regression test: polling an empty queue failed at the watch limit, although the answer needs no watch.
#[tokio::test]
async fn try_take_finds_an_empty_queue_at_the_watch_limit() -> TestResult {
    let (_directory, _server, client) = start_with_watch_limit(1).await?;
    let queue = Queue::<u32>::at("/q").on(&client);
    client.create("/q", "", CreateMode::Persistent).await?;
    let _full = client.exists_and_watch(&format!("/{}", "f".repeat(700))).await?;
    assert!(queue.try_take().await?.is_none());
    // A delivery needs a watch on its lock.
    queue.put(&1).await?;
    assert!(queue.try_take().await.is_err());
    Ok(())
}

/// Regression test: one unreadable waiter kept others from revoking a read-write lock.
#[tokio::test]
async fn rw_lock_is_revoked_despite_an_unreadable_waiter() -> TestResult {
    let (service, client) = start_with_client().await?;
    let [written, read] = ["written", "read"].map(|name| RwLock::at(service.path(name)).on(&client));
    let _guards = (written.write().await?, read.read().await?, read.read().await?);
    for (lock, holders) in [(written, 1), (read, 2)] {
        let waiter = lock.write().enqueue().await?;
        client.set_acl(waiter.path(), unreadable()?, -1).await?;
        assert_eq!(lock.request_revoke("please").await?.len(), holders);
    }
    Ok(())
}

/// Regression test: after a lost reply, a consumer took its own unreadable lock for another consumer's. The item stayed
/// locked until the session ended, even after the ACL was corrected.
#[tokio::test]
async fn unreadable_lock_of_an_interrupted_claim_is_released_once_it_is_readable() -> TestResult {
    let (service, other) = start_with_client().await?;
    let path = service.path("queue");
    let proxy = FaultProxy::start(service.hosts()).await?;
    let queue = Queue::<u32>::at(&path).on(&other);
    queue.put(&1).await?;
    service.create_znode(&format!("{path}-locks")).await?;
    let client = client_builder(proxy.hosts()).acl(unreadable()?).connect().await?;
    client.sync("/").await?;
    proxy.inject(ProxyFault::BeforeReply(OpCode::Multi));
    assert!(Queue::<u32>::at(&path).on(&client).try_take().await?.is_none());
    other.set_acl(&format!("{path}-locks/queue-0000000000"), vec![Acl::world(Perms::ALL)], -1).await?;
    assert_eq!(*soon("the item is free", queue.take()).await??.payload(), 1);
    Ok(())
}

/// Regression test: each write that an ACL refused left a task that kept trying to delete its receipt, which had never
/// been created. After 1,000 such writes, the session no longer retried a refused delete of a real znode.
#[tokio::test]
async fn refused_writes_leave_no_cleanups_behind() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (counter_path, lock_path) = (service.path("counter"), service.path("lock"));
    let guard = Lock::acquire(&lock_path).on(&client).await?;
    service.create_znode(&counter_path).await?;
    client.set_data(&counter_path, 0_i64.to_be_bytes().to_vec(), -1).await?;
    service.set_permissions(&counter_path, "ra").await?;
    let counter = Counter::at(&counter_path).on(&client);
    for _ in 0..1010 {
        assert!(counter.add(1).await.is_err());
    }
    wait_for_requests(&proxy, OpCode::Delete, 1010).await?;
    service.set_permissions(&lock_path, "crwa").await?;
    assert!(guard.release().await.is_err());
    service.set_permissions(&lock_path, "cdrwa").await?;
    soon("the lock is free", Lock::acquire(&lock_path).on(&client).into_future()).await??.release().await?;
    Ok(())
}

/// Regression test: every take failed on an item whose ACL denied the consumer, so the items behind it were never
/// delivered.
#[tokio::test]
async fn item_with_a_restrictive_acl_does_not_block_the_queue() -> TestResult {
    for (permissions, uses_stream) in [("cdwa", false), ("cdwa", true), ("ra", false), ("ra", true)] {
        let (service, client, _proxy) = start_with_proxy().await?;
        let path = service.path("queue");
        let queue = Queue::<u32>::at(&path).layout(QueueLayout::Native).on(&client);
        queue.put(&1).await?;
        queue.put(&2).await?;
        let denied = format!("{path}/items/{}", service.children(&format!("{path}/items")).await?[0]);
        service.set_permissions(&denied, permissions).await?;
        client.sync(&path).await?;
        let delivery = if uses_stream {
            let mut stream = Box::pin(queue.clone().into_stream());
            soon("the stream yields", stream.next()).await?.ok_or("the stream ended")??
        } else {
            soon("`take` returns", queue.take().into_future()).await??
        };
        assert_eq!(*delivery.payload(), 2, "{permissions}");
        delivery.ack().await?;
        assert_eq!(service.children(&format!("{path}/items")).await?.len(), 1, "the denied item stays");
    }
    Ok(())
}

/// Regression test: a `compare_and_set` that did not match got the error of a concurrent write.
#[tokio::test]
async fn mismatch_does_not_share_the_error_of_a_refused_create() -> TestResult {
    let (service, client, _proxy) = start_with_proxy().await?;
    let counter = Counter::at(service.path("missing/counter")).parents(MissingParentPolicy::Require).on(&client);
    let (mismatch, added) = tokio::join!(counter.compare_and_set(5, 6), counter.add(1));
    assert!(added.is_err());
    assert_eq!(mismatch?, None);
    Ok(())
}

/// Regression test: no event reports the deletion of an unreadable item. The consumer kept trying to claim it, took
/// each failure for a lost race, and therefore picked the other items in random order.
#[tokio::test]
async fn deleted_unreadable_item_does_not_reorder_the_queue() -> TestResult {
    let (service, client, _proxy) = start_with_proxy().await?;
    let (path, items) = (service.path("queue"), service.path("queue/items"));
    let queue = Queue::<u32>::at(&path).layout(QueueLayout::Native).on(&client);
    for number in 0..12 {
        queue.put(&number).await?;
    }
    let denied = format!("{items}/{}", service.children(&items).await?[0]);
    service.set_permissions(&denied, "cdwa").await?;
    client.sync(&path).await?;
    queue.take().await?.ack().await?;
    client.delete(&denied, -1).await?;
    // Advance in steps, because a reconnect would cause a listing.
    for _ in 0..7 {
        skip_time(Duration::from_secs(10)).await?;
        client.sync(&path).await?;
    }
    for number in 2..12 {
        let delivery = queue.take().await?;
        assert_eq!(*delivery.payload(), number);
        delivery.ack().await?;
    }
    Ok(())
}
