//! Tests for graceful shutdown: work in progress finishes before its guard is released.

use std::assert_matches;
use std::future::pending;
use std::ops::ControlFlow;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::{
    LONG_SESSION_TIMEOUT, PausedClockGuard, TestResult, create_znode, eventually, expire_and_wait, soon,
    start_with_client, start_with_proxy,
};
use futures_util::FutureExt;
use menagerie_core::client::Version;
use menagerie_recipes::discovery::{ServiceInstance, ServiceRegistry};
use menagerie_recipes::election::CandidateRole;
use menagerie_recipes::master_worker::Worker;
use menagerie_recipes::partition::PartitionShareGuard;
use menagerie_recipes::persistent_node::PersistentNodeKind;
use menagerie_recipes::{
    DoubleBarrier, Election, Error, Group, GuardLossPolicy, Lock, Partitioner, PersistentNode, Queue,
};
use tokio::sync::{mpsc, watch};

/// The time that the simulated work takes to finish after it is asked to stop.
const WIND_DOWN_TIME: Duration = Duration::from_millis(50);

/// Returns a sender and a factory of shutdown futures. All the futures complete when the sender is dropped.
fn shutdown_signal() -> (watch::Sender<()>, impl Fn() -> Pin<Box<dyn Future<Output = ()> + Send>>) {
    let (stop, stopped) = watch::channel(());
    let wait = move || {
        let mut stopped = stopped.clone();
        async move { while stopped.changed().await.is_ok() {} }.boxed()
    };
    (stop, wait)
}

/// Runs `steps` on a manual clock, and fails if they take longer than two session timeouts.
async fn within_two_session_timeouts<T>(steps: impl Future<Output = T>) -> TestResult<T> {
    let clock = PausedClockGuard::stop()?;
    let two_timeouts = async {
        for _ in 0..1000 {
            clock.advance(LONG_SESSION_TIMEOUT / 500).await;
        }
    };
    tokio::select! {
        biased;
        outcomes = steps => Ok(outcomes),
        () = two_timeouts => Err("the steps are still waiting for a server".into()),
    }
}

/// Regression test: the only way to stop a `Partitioner` member's `run` was to drop it, which cancelled the work and
/// released its items half processed.
#[tokio::test]
async fn promise_05_work_finishes_before_its_item_is_released() -> TestResult {
    let (service, client) = start_with_client().await?;
    let notes = &create_znode(&service, "notes").await?;
    let shares = Partitioner::join(service.path("shards"), "host-1", ["red"]).on(&client).await?;
    let (member, begun, ended) = (shares.handle(), AtomicUsize::new(0), AtomicUsize::new(0));
    let shutdown = async {
        let both_begin = || async { Ok(begun.load(Ordering::Relaxed)) };
        assert!(member.set_items(["red", "blue"]).is_ok(), "`set_items` must work while running");
        assert!(eventually("work starts on both items", both_begin, |begun| *begun == 2).await.is_ok());
    };
    let work = async |share: PartitionShareGuard| {
        begun.fetch_add(1, Ordering::Relaxed);
        share.recalled().await;
        tokio::time::sleep(WIND_DOWN_TIME).await;
        let written = share.fenced().set_data(notes, share.item().to_owned(), Version::Any).commit().await;
        ended.fetch_add(usize::from(written.is_ok()), Ordering::Relaxed);
    };
    soon("`run_until` returns", shares.run_until(shutdown, work)).await??;
    assert_eq!(ended.load(Ordering::Relaxed), 2, "both fenced writes must succeed");
    assert_eq!(client.get_ephemerals("/").await?, Vec::<String>::new());
    Ok(())
}

#[tokio::test]
async fn leader_finishes_its_work_before_resigning() -> TestResult {
    let (service, client) = start_with_client().await?;
    let notes = &create_znode(&service, "notes").await?;
    let election = Election::at(service.path("leader")).on(&client);
    let (stop, stopped) = shutdown_signal();
    let mut stop = Some(stop);
    let leader = election.run("host-1", |lead| {
        drop(stop.take());
        async move {
            lead.shutdown_requested().await;
            tokio::time::sleep(WIND_DOWN_TIME).await;
            ControlFlow::Break(lead.fenced().set_data(notes, "done", Version::Any).commit().await.is_ok())
        }
    });
    assert_eq!(soon("the leader stops", leader.until(stopped())).await??, Some(true), "the fenced write must succeed");
    assert_eq!(client.get_ephemerals("/").await?, Vec::<String>::new());
    Ok(())
}

#[tokio::test]
async fn waiting_candidate_leaves_the_queue_on_shutdown() -> TestResult {
    let (service, client) = start_with_client().await?;
    let election = Election::at(service.path("leader")).on(&client);
    let leader = election.campaign("host-1").await?;
    let (stop, stopped) = shutdown_signal();
    let candidate = election.run("host-2", |_| async { ControlFlow::Break(()) });
    let trigger = async {
        eventually("the candidate is queued", async || Ok(election.candidates().await?), |all| all.len() == 2).await?;
        drop(stop);
        TestResult::Ok(())
    };
    let (ended, stopped) = tokio::join!(soon("the candidate stops", candidate.until(stopped())), trigger);
    stopped?;
    assert_eq!(ended??, None);
    eventually("the znode is removed", async || Ok(election.candidates().await?), |all| all.len() == 1).await?;
    leader.resign().await?;
    Ok(())
}

/// Regression test: a disconnected `Election::run` waited for a server before it checked for shutdown, and restarted
/// its work after reconnecting.
#[tokio::test]
async fn suspended_leader_shuts_down_without_restarting_its_work() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let election = Election::at(service.path("leader")).on(&client);
    let (stop, stopped) = shutdown_signal();
    let begun = AtomicUsize::new(0);
    let run = election.run("host-1", |_lead| {
        begun.fetch_add(1, Ordering::Relaxed);
        pending::<ControlFlow<()>>()
    });
    let mut role = run.role();
    let disruption = async {
        role.wait_for(|role| matches!(role, CandidateRole::Leader { .. })).await?;
        proxy.partition().await;
        role.wait_for(|role| *role == CandidateRole::Suspended).await?;
        drop(stop);
        proxy.heal();
        TestResult::Ok(())
    };
    let (ended, disruption) = tokio::join!(soon("the leader stops", run.until(stopped())), disruption);
    disruption?;
    assert_eq!((ended??, begun.load(Ordering::Relaxed)), (None, 1));
    assert_eq!(election.candidates().await?, []);
    Ok(())
}

/// Regression test: a release waited for a server indefinitely, so a program could not exit while the service was down.
#[tokio::test]
async fn shutdown_without_a_server_is_bounded_by_the_session_timeout() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let root = create_znode(&service, "cluster").await?;
    let (stop, stopped) = shutdown_signal();
    let (begin, mut begun) = mpsc::unbounded_channel();
    let election = Election::run(service.path("leader"), "host-1", |lead| {
        begin.send(()).ok();
        async move {
            lead.shutdown_requested().await;
            ControlFlow::<()>::Continue(())
        }
    })
    .on(&client);
    let registered = begin.clone();
    let worker = Worker::new().on(&client).root(&root).name("one").on_event(move |_registered| {
        registered.send(()).ok();
    });
    let shares = Partitioner::join(service.path("shards"), "host-1", ["red"]).on(&client);
    let shares = shares.loss_policy(GuardLossPolicy::Expired).await?;
    let member = shares.run_until(stopped(), async |share: PartitionShareGuard| {
        begin.send(()).ok();
        share.recalled().await;
    });
    let election = election.loss_policy(GuardLossPolicy::Expired).until(stopped());
    let mut all = pin!(async { tokio::join!(election, worker.run_until(stopped()), member) });
    let disruption = async {
        for _ in 0..3 {
            soon("each recipe starts", begun.recv()).await?;
        }
        proxy.partition().await;
        drop(stop);
        let clock = PausedClockGuard::stop()?;
        for _ in 0..1000 {
            clock.advance(LONG_SESSION_TIMEOUT / 100).await;
        }
        TestResult::Ok(())
    };
    let ended = tokio::select! {
        biased;
        ended = &mut all => ended,
        disruption = disruption => return disruption.and(Err("shutdown is still waiting for a server".into())),
    };
    assert_matches!(ended, (Ok(None), Ok(()), Ok(())));
    Ok(())
}

/// Regression test: without a server, `set_enabled(false)` and several other shutdown steps waited indefinitely.
#[tokio::test]
async fn consecutive_shutdown_steps_share_one_session_timeout() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let registry = ServiceRegistry::<()>::at(service.path("services")).on(&client);
    let registration = registry.register(ServiceInstance::new("web")).await?;
    let member = Group::join(service.path("group"), "host-1").on(&client).await?;
    let node = PersistentNode::start(service.path("node"), PersistentNodeKind::Persistent, "").on(&client).await?;
    let durable = Lock::acquire(service.path("lock")).on(&client).durable("host-1").await?;
    let inside = DoubleBarrier::enter(service.path("step"), 1).on(&client).await?;
    let queue = Queue::<u32>::at(service.path("queue")).on(&client);
    queue.put(&1).await?;
    let delivery = queue.take().await?;
    proxy.partition().await;
    let steps = async {
        let timed_out = [
            registration.set_enabled(false).await,
            member.set("draining").await,
            delivery.ack().await,
            inside.leave().await,
            durable.release().await,
            node.remove().await,
        ];
        (timed_out, [registration.unregister().await, member.leave().await])
    };
    let (timed_out, left) = within_two_session_timeouts(steps).await?;
    assert!(timed_out.iter().all(|step| matches!(step, Err(Error::Timeout { .. }))), "{timed_out:?}");
    assert!(left.iter().all(Result::is_ok), "ephemeral znodes expire by themselves: {left:?}");
    Ok(())
}

/// Regression test: without a server, a durable waiter reported that it had left the queue. Its znode outlived the
/// session and blocked the lock, and the owner had no reason to reclaim it.
#[tokio::test]
async fn durable_waiter_reports_that_it_could_not_leave() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let lock = Lock::at(service.path("lock")).on(&client);
    let durable = lock.acquire().durable("host-1").enqueue().await?;
    let ephemeral = lock.enqueue().await?;
    proxy.partition().await;
    let steps = async { (durable.leave().await, ephemeral.leave().await) };
    assert_matches!(within_two_session_timeouts(steps).await?, (Err(Error::Timeout { .. }), Ok(())));
    Ok(())
}

/// Regression test: recipes that were trying to open a new session ignored the shutdown signal.
#[tokio::test]
async fn shutdown_interrupts_the_wait_for_a_new_session() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    expire_and_wait(&service, &client).await?;
    proxy.partition().await;
    let (stop, stopped) = shutdown_signal();
    let election = Election::run("/leader", "host-1", |_lead| pending::<ControlFlow<()>>()).on(&client);
    let worker = Worker::new().on(&client).name("one").run_until(stopped());
    let mut both = pin!(async { tokio::join!(election.until(stopped()), worker) });
    assert!(tokio::time::timeout(2 * WIND_DOWN_TIME, &mut both).await.is_err(), "both must keep waiting for a server");
    drop(stop);
    assert_matches!(soon("both recipes stop", both).await?, (Ok(None), Ok(())));
    Ok(())
}
