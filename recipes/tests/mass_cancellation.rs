//! Tests for many acquisitions that are cancelled at once, as happens with short timeouts and a slow service. The
//! number of listings needed to clean up their znodes must not grow with the number of acquisitions. Calls that are
//! cancelled during an outage must not accumulate in memory.

use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use crate::support::{
    FaultProxy, TestResult, TestService, create_znodes, eventually, start_with_follower_proxy, wait_for_requests,
};
use futures_util::FutureExt;
use menagerie_core::client::Client;
use menagerie_core::wire::OpCode;
use menagerie_recipes::lock::ExclusiveLock;
use menagerie_recipes::master_worker::TaskClient;
use menagerie_recipes::semaphore::SemaphoreLimit;
use menagerie_recipes::{DoubleBarrier, Error, Group, Lock, Queue, RwLock, Semaphore, TwoPhaseCommit};
use tokio::runtime::Handle;
use tokio::task::unconstrained;
use tokio::time::timeout;

const ACQUISITIONS: usize = 100;

/// A type-erased acquisition of a lock, a write lock or a permit.
type AcquireFuture = Pin<Box<dyn Future<Output = Result<(), Error>> + Send>>;

fn acquisition(client: &Client, path: &str, number: usize) -> AcquireFuture {
    let (client, path) = (client.clone(), path.to_owned());
    match number % 3 {
        0 => Box::pin(async move { Lock::acquire(path + "/lock").on(&client).await.map(drop) }),
        1 => Box::pin(async move { RwLock::write(path + "/rw").on(&client).await.map(drop) }),
        _ => Box::pin(async move {
            Semaphore::at(path + "/semaphore", SemaphoreLimit::Fixed(1)).on(&client).acquire().await.map(drop)
        }),
    }
}

/// A client whose `ACQUISITIONS` acquisitions were all cancelled while a lagging member had not yet answered their
/// create requests.
struct MassAcquireCancelFixture {
    service: TestService,
    proxy: FaultProxy,
    client: Client,
}

impl MassAcquireCancelFixture {
    async fn start() -> TestResult<Self> {
        let (service, slow, proxy) = start_with_follower_proxy().await?;
        create_znodes(&service, ["lock", "rw", "semaphore", "semaphore/locks"]).await?;
        let client = proxy.client().await?;
        client.sync("/").await?;
        service.lag(slow).await?;
        let mut acquisitions: Vec<_> = (0..ACQUISITIONS)
            .map(|number| acquisition(&client, service.path("").trim_end_matches('/'), number))
            .collect();
        let mut context = Context::from_waker(Waker::noop());
        for one in &mut acquisitions {
            assert!(one.as_mut().poll(&mut context).is_pending());
        }
        wait_for_requests(&proxy, OpCode::Create2, ACQUISITIONS).await?;
        Ok(MassAcquireCancelFixture { service, proxy, client })
    }

    /// Waits until all contender znodes are removed, and returns the number of listings that the client sent.
    async fn wait_for_cleanup(&self) -> TestResult<usize> {
        for name in ["lock", "rw", "semaphore/locks"] {
            let path = self.service.path(name);
            eventually("all znodes are removed", || self.service.children(&path), Vec::is_empty).await?;
        }
        Ok(self.proxy.request_count(OpCode::GetChildren))
    }
}

/// Regression test: cleaning up each cancelled acquisition cost a sync, a listing and a read. After 11,800
/// cancellations, other clients waited 52 s for the lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promise_01_mass_cancellation_does_not_block_other_clients() -> TestResult {
    let fixture = MassAcquireCancelFixture::start().await?;
    fixture.service.catch_up();
    // The directories are also empty before the creates are applied, so wait for the deletes first.
    wait_for_requests(&fixture.proxy, OpCode::Delete, ACQUISITIONS).await?;
    assert_eq!(fixture.wait_for_cleanup().await?, 0, "the create replies must suffice for the cleanup");
    assert_eq!([OpCode::Create2, OpCode::Delete].map(|op| fixture.proxy.request_count(op)), [ACQUISITIONS; 2]);
    Ok(())
}

/// Runs on one thread, so that every cleanup task sees its lost reply before the client has reconnected. With several
/// workers, a task on a preempted worker can miss the shared listing, and then correctly sends one of its own.
#[tokio::test]
async fn lost_replies_cost_one_listing_per_directory() -> TestResult {
    let fixture = MassAcquireCancelFixture::start().await?;
    fixture.proxy.cut();
    fixture.service.catch_up();
    // The directories are also empty before the creates are applied, so wait for the cleanup to start.
    wait_for_requests(&fixture.proxy, OpCode::GetChildren, 1).await?;
    let listings = fixture.wait_for_cleanup().await?;
    assert!((1..=3).contains(&listings), "{listings} listings for three directories");
    assert!(fixture.client.state().is_connected());
    Ok(())
}

/// Lets `call` time out repeatedly, each time with a new path, on a client that has no server. Fails if background
/// tasks accumulate.
async fn check_timeouts_leave_no_tasks<F: IntoFuture>(name: &str, call: impl Fn(&Client, String) -> F) -> TestResult {
    const CALLS: usize = 30;
    let client = Client::builder().hosts("127.0.0.1:1").dedicated_thread(false).connect_lazily()?;
    let metrics = Handle::current().metrics();
    let limit = metrics.num_alive_tasks() + CALLS / 2;
    for number in 0..CALLS {
        let pending = Box::pin(call(&client, format!("/{number}")).into_future());
        assert!(timeout(Duration::from_millis(2), pending).await.is_err(), "{name} did not wait");
    }
    let description = format!("the background tasks of {name} end");
    eventually(&description, async || Ok(metrics.num_alive_tasks()), |tasks| *tasks < limit).await?;
    Ok(())
}

/// Regression test: each cancelled call left a cleanup task for a znode whose create was never sent.
#[tokio::test]
async fn calls_cancelled_during_an_outage_leave_no_cleanups() -> TestResult {
    check_timeouts_leave_no_tasks("put", |client, path| Queue::<u32>::at(path).on(client).put(&1)).await?;
    check_timeouts_leave_no_tasks("acquire", |client, path| ExclusiveLock::at(path).on(client).acquire()).await?;
    check_timeouts_leave_no_tasks("join", |client, path| Group::join(path, "a").on(client)).await?;
    check_timeouts_leave_no_tasks("enter", |client, path| DoubleBarrier::enter(path, 2).on(client)).await?;
    check_timeouts_leave_no_tasks("begin", |client, path| TwoPhaseCommit::at(path).on(client).coordinate(["a"]).begin())
        .await
}

/// Regression test: the background task of each dropped `TaskClient` kept its cancelled submit until the outage ended.
#[tokio::test]
async fn task_clients_dropped_during_an_outage_are_freed() -> TestResult {
    check_timeouts_leave_no_tasks("submit", |client, path| TaskClient::new().on(client).submit_raw("echo", path)).await
}

/// Regression test: while the client was connected but its writes stalled, each cancelled call left a cleanup task.
#[tokio::test]
async fn calls_cancelled_while_writes_stall_leave_a_bounded_number_of_cleanups() -> TestResult {
    const CALLS: usize = 6_000;
    let service = TestService::start().await?;
    let proxy = FaultProxy::start(service.hosts()).await?;
    let client = Client::builder().hosts(proxy.hosts()).dedicated_thread(false).connect().await?;
    let queue = Queue::<u32>::at(service.path("queue")).on(&client);
    queue.put(&0).await?;
    let metrics = Handle::current().metrics();
    let before = metrics.num_alive_tasks();
    // The session runs on this thread, so it stays connected and sends nothing until the loop ends.
    for _ in 0..CALLS {
        assert!(unconstrained(queue.put(&1).into_future()).now_or_never().is_none());
    }
    proxy.partition().await;
    let mut peak = 0;
    for _ in 0..100 {
        tokio::task::yield_now().await;
        peak = peak.max(metrics.num_alive_tasks().saturating_sub(before));
    }
    assert!(peak < CALLS * 3 / 4, "{peak} background tasks");
    Ok(())
}
