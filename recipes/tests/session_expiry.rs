//! Expires the session under every recipe, with an explicit and with the ambient client.
//!
//! To add a recipe, write a function that ends with [`SessionExpiryFixture::close`], and name it in [`ROWS`].

use std::assert_matches;
use std::ops::ControlFlow;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use menagerie_core::client::{Client, SessionState};
use menagerie_recipes::counter::IdAllocator;
use menagerie_recipes::discovery::{ServiceInstance, ServiceRegistry, ServiceResolver};
use menagerie_recipes::lock::ExclusiveLock;
use menagerie_recipes::master_worker::{Master, MasterEvent, TaskClient, TaskContext, TaskStatus, Worker};
use menagerie_recipes::persistent_node::PersistentNodeKind;
use menagerie_recipes::schedule::{Schedule, ScheduleTickOutcome};
use menagerie_recipes::semaphore::SemaphoreLimit;
use menagerie_recipes::shared::ValueChange;
use menagerie_recipes::topic::TopicStartPosition;
use menagerie_recipes::two_phase::TwoPhaseVote;
use menagerie_recipes::{
    Barrier, Cache, Counter, CreateMode, DoubleBarrier, Election, Error, Group, GuardLossPolicy, GuardLossReason,
    HeldResource, Latch, Lock, Migration, OptimisticTxnRunner, Partitioner, PersistentNode, PersistentNodeStatus,
    Queue, RateLimit, RwLock, Schema, Semaphore, Sequence, SharedValue, Topic, TwoPhaseCommit, init,
};
use tokio::sync::watch;

use crate::support::{
    AMBIENT_CLIENT_LOCK, FaultProxy, TestResult, TestService, client_builder, eventually, expire_while_partitioned,
    four_letter_word, soon, wait_for_children,
};

type SessionExpiryCase = (&'static str, fn(&SessionExpiryFixture) -> LocalBoxFuture<'_, TestResult>);

macro_rules! rows {
    ($($row:ident),* $(,)?) => { &[$((stringify!($row), |fixture| Box::pin($row(fixture)))),*] };
}

const ROWS: &[SessionExpiryCase] = rows![
    lock,
    durable_lock,
    multi_lock,
    exclusive_lock,
    rw_lock,
    semaphore,
    election,
    election_run,
    schedule,
    barrier,
    double_barrier,
    latch,
    group,
    partition,
    persistent_node,
    counter,
    shared_value,
    queue,
    queue_consume,
    master,
    worker,
    task_client,
    rate_limit,
    topic,
    cache,
    discovery,
    sequence,
    txn,
    two_phase,
    migration,
    schema,
    bound_client,
];

/// Passes the client under test to a recipe with `on`, unless the fixture has made it the ambient client.
macro_rules! on {
    ($fixture:expr, $recipe:expr) => {{
        let recipe = $recipe;
        if $fixture.is_ambient { recipe } else { recipe.on(&$fixture.client) }
    }};
}

struct SessionExpiryFixture {
    service: TestService,
    proxy: FaultProxy,
    /// The client under test. It connects through `proxy`, and runs its session on a dedicated thread, as by default.
    client: Client,
    /// A client whose session does not expire.
    other: Client,
    is_ambient: bool,
}

impl SessionExpiryFixture {
    async fn start(is_ambient: bool) -> TestResult<Self> {
        let service = TestService::server().await?;
        let proxy = FaultProxy::start(service.hosts()).await?;
        let client = client_builder(proxy.hosts()).connect().await?;
        if is_ambient {
            init(client.clone());
        }
        Ok(SessionExpiryFixture { other: service.client().await?, service, proxy, client, is_ambient })
    }

    /// Expires the session during a partition, and waits until the client has noticed.
    async fn expire(&self) -> TestResult {
        let session = self.client.bind_session();
        expire_while_partitioned(&self.service, &session, &self.proxy).await?;
        assert_eq!(session.states().ended().await, SessionState::Expired);
        Ok(())
    }

    /// Expires the session while `wait` is pending with `contenders` znodes under `path`, then runs `unblock`.
    async fn expire_during<T>(
        &self,
        wait: impl IntoFuture<Output = Result<T, Error>>,
        (path, contenders): (&str, usize),
        unblock: impl AsyncFnOnce() -> Result<(), Error>,
    ) -> TestResult<T> {
        let disrupt = async {
            wait_for_children(&self.service, path, contenders).await?;
            eventually("the wait sets a watch", async || Ok(self.client.status().watched_paths), |n| *n > 0).await?;
            self.expire().await?;
            TestResult::Ok(unblock().await?)
        };
        let wait = async { TestResult::Ok(wait.await?) };
        Ok(tokio::try_join!(wait, disrupt)?.0)
    }

    /// Waits until `status` reports that its znode exists in the client's current session.
    async fn wait_until_present(&self, mut status: watch::Receiver<PersistentNodeStatus>) -> TestResult {
        let id = || self.client.session_id();
        status
            .wait_for(|status| matches!(status, PersistentNodeStatus::Present { session } if *session == id()))
            .await?;
        Ok(())
    }

    /// Closes both clients while the caller's recipes are still alive, and checks that the server has no session left.
    async fn close(&self) -> TestResult {
        self.client.exists("/").await?;
        self.client.close().await?;
        self.other.close().await?;
        let metrics = four_letter_word(self.service.hosts(), "mntr").await?;
        assert!(metrics.contains("zk_global_sessions\t0\n"), "{metrics}");
        Ok(())
    }
}

async fn run_rows(is_ambient: bool) -> TestResult {
    for (name, row) in ROWS {
        let fixture = SessionExpiryFixture::start(is_ambient).await?;
        soon(name, row(&fixture)).await?.map_err(|error| format!("{name}: {error}"))?;
        assert_eq!(fixture.client.state(), SessionState::Closed, "{name}");
    }
    Ok(())
}

/// Regression test: after a session expiry, half of the recipes failed forever, and `close` left a session open.
#[tokio::test]
async fn every_recipe_continues_or_reports_its_loss_with_an_explicit_client() -> TestResult {
    run_rows(false).await
}

#[tokio::test]
async fn every_recipe_continues_or_reports_its_loss_with_the_ambient_client() -> TestResult {
    let _ambient_guard = AMBIENT_CLIENT_LOCK.lock().await;
    run_rows(true).await
}

/// Checks that a guard reports its loss, and that its client handle cannot act in the new session.
async fn assert_lost(held: &HeldResource) {
    assert_matches!(held.lost().await, GuardLossReason::Suspended | GuardLossReason::SessionExpired);
    assert!(!held.is_valid());
    assert!(held.client().exists("/").await.is_err_and(|error| error.is_session_expired()));
}

async fn lock(f: &SessionExpiryFixture) -> TestResult {
    let lock = on!(f, Lock::at("/lock"));
    let (guard, ticket) = (lock.acquire().loss_policy(GuardLossPolicy::Expired).await?, lock.enqueue().await?);
    let mut contenders = lock.watch_contenders().await?;
    assert_eq!(contenders.next().await.ok_or("ended")??.len(), 2);
    let next = f.expire_during(lock.acquire(), ("/lock", 3), async || Ok(())).await?;
    assert_eq!(guard.lost().await, GuardLossReason::SessionExpired);
    assert_matches!(guard.fenced().commit().await, Err(Error::SessionExpired));
    assert_matches!(ticket.wait().await, Err(Error::SessionExpired));
    assert_eq!(contenders.next().await.ok_or("ended")??[0].path, next.path());
    f.close().await?;
    assert!(!next.is_valid() && lock.acquire().await.is_err());
    Ok(())
}

async fn durable_lock(f: &SessionExpiryFixture) -> TestResult {
    let lock = on!(f, Lock::at("/lock"));
    let guard = lock.acquire().durable("host-1").await?;
    f.expire().await?;
    assert_lost(&guard).await;
    lock.reclaim("host-1").await?.ok_or("the lock did not outlive the session")?.release().await?;
    f.close().await
}

async fn multi_lock(f: &SessionExpiryFixture) -> TestResult {
    let blocker = Lock::acquire("/b").on(&f.other).await?;
    let wait = on!(f, Lock::acquire_all(["/a", "/b"]));
    let guards = f.expire_during(wait, ("/b", 2), async || blocker.release().await).await?;
    assert!(guards.is_valid());
    f.close().await
}

async fn exclusive_lock(f: &SessionExpiryFixture) -> TestResult {
    let blocker = ExclusiveLock::at("/locks/a").on(&f.other).acquire().await?;
    let wait = on!(f, ExclusiveLock::at("/locks/a")).acquire();
    let guard = f.expire_during(wait, ("/locks", 1), async || blocker.release().await).await?;
    f.expire().await?;
    assert_lost(&guard).await;
    f.close().await
}

async fn rw_lock(f: &SessionExpiryFixture) -> TestResult {
    let lock = on!(f, RwLock::at("/lock"));
    let reader = lock.read().await?;
    let writer = f.expire_during(lock.write(), ("/lock", 2), async || Ok(())).await?;
    assert_lost(&reader).await;
    assert!(writer.is_valid());
    f.close().await
}

async fn semaphore(f: &SessionExpiryFixture) -> TestResult {
    let pool = on!(f, Semaphore::at("/pool", SemaphoreLimit::Fixed(1)));
    let first = pool.acquire().await?;
    let second = f.expire_during(pool.acquire(), ("/pool/locks", 1), async || Ok(())).await?;
    assert_lost(&first).await;
    assert!(second.is_valid() && pool.holders().await?.len() == 1);
    f.close().await
}

async fn election(f: &SessionExpiryFixture) -> TestResult {
    let election = on!(f, Election::at("/leader"));
    let (first, observer) = (election.campaign("first").await?, election.observe().await?);
    let second = f.expire_during(election.campaign("second"), ("/leader", 2), async || Ok(())).await?;
    assert_lost(&first).await;
    observer.watch().wait_for(|leader| leader.as_ref().is_some_and(|leader| leader.epoch == second.epoch())).await?;
    f.close().await
}

async fn election_run(f: &SessionExpiryFixture) -> TestResult {
    let (led, mut epochs) = tokio::sync::mpsc::unbounded_channel();
    let run = Election::run("/leader", "host-1", |leader| {
        led.send(leader.epoch()).ok();
        std::future::pending::<ControlFlow<()>>()
    });
    let (ended, checked) = tokio::join!(on!(f, run), async {
        let first = epochs.recv().await;
        f.expire().await?;
        assert!(epochs.recv().await > first);
        f.close().await
    });
    assert!(ended.is_err_and(|error| error.is_session_over()), "`close` must end the run");
    checked
}

async fn barrier(f: &SessionExpiryFixture) -> TestResult {
    let (held, raised) = (on!(f, Barrier::hold("/held")).await?, on!(f, Barrier::at("/gates/raised")));
    raised.raise().await?;
    f.expire_during(raised.wait(), ("/gates", 1), async || raised.lift().await.map(drop)).await?;
    assert_lost(&held).await;
    f.close().await
}

async fn double_barrier(f: &SessionExpiryFixture) -> TestResult {
    let barrier = on!(f, DoubleBarrier::at("/step"));
    let guard = barrier.enter(1).await?;
    f.expire().await?;
    assert_lost(&guard).await;
    assert_matches!(guard.leave().await, Err(Error::SessionExpired));
    barrier.enter(1).await?.leave().await?;
    f.close().await
}

async fn latch(f: &SessionExpiryFixture) -> TestResult {
    let latch = on!(f, Latch::at("/latches/a", 1));
    f.expire_during(latch.wait(), ("/latches", 1), async || latch.count_down().await.map(drop)).await?;
    f.close().await
}

async fn group(f: &SessionExpiryFixture) -> TestResult {
    let group = on!(f, Group::at("/group"));
    let (member, members) = (group.join("host-1").await?, group.members().await?);
    f.expire().await?;
    f.wait_until_present(member.status()).await?;
    members.watch().wait_for(|all| all.iter().any(|one| one.session == f.client.session_id())).await?;
    f.close().await?;
    member.status().wait_for(|status| matches!(status, PersistentNodeStatus::Ended(_))).await?;
    Ok(())
}

async fn partition(f: &SessionExpiryFixture) -> TestResult {
    let mut shares = on!(f, Partitioner::join("/shards", "host-1", ["red"])).rebalance_delay(Duration::ZERO).await?;
    let first = shares.next().await.ok_or("ended")??;
    f.expire().await?;
    assert_lost(&first).await;
    drop(first);
    assert!(shares.next().await.ok_or("ended")??.is_valid());
    f.close().await
}

async fn persistent_node(f: &SessionExpiryFixture) -> TestResult {
    let node = on!(f, PersistentNode::start("/node", PersistentNodeKind::Ephemeral, "a")).await?;
    f.expire().await?;
    node.set("b").await?;
    assert_eq!(f.other.get_data("/node").await?.0, "b");
    f.close().await
}

async fn counter(f: &SessionExpiryFixture) -> TestResult {
    let counter = on!(f, Counter::at("/count"));
    let ids = IdAllocator::of(counter.clone(), 1);
    assert_eq!(ids.next().await?, 0);
    // The addition is queued in the old session, and repeated in the new one.
    f.proxy.partition().await;
    let (added, expired) = tokio::join!(counter.add(1), f.expire());
    expired?;
    assert_eq!((added?.post, ids.next().await?), (2, 2));
    f.close().await
}

async fn shared_value(f: &SessionExpiryFixture) -> TestResult {
    let value = on!(f, SharedValue::open("/value", 1)).await?;
    let (mut changes, mut latest) = (value.changes(), value.watch().await?);
    changes.next().await.ok_or("ended")??;
    f.expire().await?;
    value.set(&2).await?;
    assert_matches!(changes.next().await, Some(Ok(ValueChange::Set(new))) if new.value == 2);
    latest.wait_for(|latest| latest.value == 2).await?;
    f.close().await
}

async fn queue(f: &SessionExpiryFixture) -> TestResult {
    let queue = on!(f, Queue::<u32>::at("/queue"));
    queue.put(&1).await?;
    let mut stream = queue.clone().prefetch(2).into_stream();
    let first = stream.next().await.ok_or("ended")??;
    let next = async { stream.next().await.unwrap_or(Err(Error::Invalid("ended".to_owned()))) };
    let again = f.expire_during(next, ("/queue", 1), async || Ok(())).await?;
    assert_lost(&first).await;
    assert_matches!(first.ack().await, Err(Error::SessionExpired));
    assert_eq!((*again.payload(), again.attempt()), (1, 2));
    again.ack().await?;
    drop(stream);
    let taken = f.expire_during(queue.take(), ("/queue", 0), async || queue.put(&2).await).await?;
    assert_eq!(*taken.payload(), 2);
    f.close().await
}

async fn queue_consume(f: &SessionExpiryFixture) -> TestResult {
    let (queue, (started, mut starts)) = (on!(f, Queue::<u32>::at("/queue")), tokio::sync::mpsc::unbounded_channel());
    queue.put(&1).await?;
    let consumer = queue.consume(1, async move |_, context| {
        started.send(context.attempt())?;
        if context.attempt() == 1 { std::future::pending().await } else { Ok(()) }
    });
    let (ended, checked) = tokio::join!(consumer.run(), async {
        assert_eq!(starts.recv().await, Some(1));
        f.expire().await?;
        assert_eq!(starts.recv().await, Some(2));
        eventually("the item is acknowledged", async || Ok(queue.len().await?), |items| *items == 0).await?;
        f.close().await
    });
    assert!(ended.is_err_and(|error| error.is_session_over()), "`close` must end the run");
    checked
}

async fn master(f: &SessionExpiryFixture) -> TestResult {
    let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
    let master = on!(f, Master::new()).on_event(move |event| drop(sender.send(event)));
    let (ended, checked) = tokio::join!(master.run(), async {
        assert_eq!(events.recv().await, Some(MasterEvent::Elected { epoch: 1 }));
        f.expire().await?;
        assert_eq!(events.recv().await, Some(MasterEvent::Deposed));
        assert_eq!(events.recv().await, Some(MasterEvent::Elected { epoch: 2 }));
        f.close().await
    });
    assert!(ended.is_err_and(|error| error.is_session_over()), "`close` must end the run");
    checked
}

async fn worker(f: &SessionExpiryFixture) -> TestResult {
    let (started, mut starts) = tokio::sync::mpsc::unbounded_channel::<TaskContext>();
    let worker = on!(f, Worker::new()).handle_raw("echo", async move |input, context| {
        started.send(context.clone())?;
        if context.attempt() == 1 { std::future::pending().await } else { Ok(input) }
    });
    let (ended, _master, checked) = tokio::join!(worker.run(), Master::new().on(&f.other).run(), async {
        let task = TaskClient::new().on(&f.other).submit_raw("echo", "").await?;
        let first = starts.recv().await.ok_or("ended")?;
        f.expire().await?;
        assert_eq!(task.completed().await?.attempts, 2);
        let late = first.fenced().create("/late", "", CreateMode::Persistent).commit().await;
        assert!(first.is_cancelled() && matches!(late, Err(Error::SessionExpired)), "{late:?}");
        f.close().await
    });
    assert!(ended.is_err_and(|error| error.is_session_over()), "`close` must end the run");
    checked
}

async fn task_client(f: &SessionExpiryFixture) -> TestResult {
    let tasks = on!(f, TaskClient::new());
    let task = tasks.submit_raw("echo", "").await?;
    let (mut results, mut statuses) = (tasks.submit_all_raw("echo", [""]).await?, task.status());
    assert_matches!(statuses.next().await, Some(Ok(TaskStatus::Waiting { .. })));
    let finish = async || {
        for path in ["/tasks/task-0000000000/status", "/tasks/task-0000000001/status"] {
            f.other.create(path, "done w1 ok", CreateMode::Persistent).await?;
        }
        Ok::<_, Error>(())
    };
    assert_eq!(f.expire_during(task.result(), ("/tasks", 2), finish).await?, "ok");
    assert_matches!(statuses.next().await, Some(Ok(TaskStatus::Done { .. })));
    assert_eq!(results.next().await.ok_or("ended")?.1?, "ok");
    let later = tasks.submit_raw("echo", "").await?;
    let (ended, closed) = tokio::join!(later.result(), f.close());
    assert!(ended.is_err_and(|error| error.is_session_over()), "`close` must end the wait");
    closed
}

async fn rate_limit(f: &SessionExpiryFixture) -> TestResult {
    let limit = on!(f, RateLimit::at("/limit", 2, Duration::from_hours(1)));
    limit.acquire().await?;
    f.expire().await?;
    assert!(limit.try_acquire().await? && !limit.try_acquire().await?);
    f.close().await
}

async fn schedule(f: &SessionExpiryFixture) -> TestResult {
    let schedule = on!(f, Schedule::at("/schedule", "* * * * * *")?);
    let (started, mut ticks) = tokio::sync::mpsc::channel(4);
    let run = schedule.run(|tick| {
        drop(started.try_send(tick));
        std::future::pending()
    });
    let disrupt = async {
        let first = ticks.recv().await.ok_or("ended")?;
        f.expire().await?;
        first.stop_requested().await;
        assert!(ticks.recv().await.ok_or("ended")?.token() > first.token());
        let status = schedule.status().await?.ok_or("no status")?;
        assert!(status.history.iter().any(|record| record.outcome == ScheduleTickOutcome::Interrupted));
        f.close().await
    };
    let (ended, closed) = tokio::join!(run, disrupt);
    assert!(ended.is_err_and(|error| error.is_session_over()), "`close` must end the run");
    closed
}

async fn topic(f: &SessionExpiryFixture) -> TestResult {
    let topic = on!(f, Topic::<u32>::at("/topic"));
    let mut messages = topic.subscribe(TopicStartPosition::Now).await?;
    for number in [1, 2] {
        topic.publish(&number).await?;
        f.expire().await?;
        assert_eq!(messages.next().await.ok_or("ended")??.payload, number);
    }
    f.close().await?;
    assert!(messages.next().await.is_some_and(|last| last.is_err()));
    Ok(())
}

async fn cache(f: &SessionExpiryFixture) -> TestResult {
    let cache = on!(f, Cache::<u32>::at("/cache")).await?;
    cache.ready().await?;
    f.expire().await?;
    f.other.create("/cache", "1", CreateMode::Persistent).await?;
    eventually("the cache sees the znode", async || Ok(cache.get("/cache").is_some()), |seen| *seen).await?;
    f.close().await
}

async fn discovery(f: &SessionExpiryFixture) -> TestResult {
    let registry = on!(f, ServiceRegistry::<()>::at("/services"));
    let first = registry.register(ServiceInstance::new("web")).await?;
    let resolver = on!(f, ServiceResolver::<()>::at("/services", "web")).await?;
    f.expire().await?;
    f.wait_until_present(first.status()).await?;
    let _second = registry.register(ServiceInstance::new("web")).await?;
    eventually("both are resolved", async || Ok(resolver.instances().len()), |count| *count == 2).await?;
    f.close().await
}

async fn sequence(f: &SessionExpiryFixture) -> TestResult {
    let sequence = on!(f, Sequence::at("/sequence"));
    let first = sequence.next().await?;
    f.expire().await?;
    assert!(sequence.next().await?.number > first.number);
    f.close().await
}

async fn txn(f: &SessionExpiryFixture) -> TestResult {
    let runner = on!(f, OptimisticTxnRunner::new());
    for expected in ["1", "2"] {
        let increment = runner.run(|t| async move {
            let count = t.get::<u32>("/count").await?.unwrap_or(0);
            f.expire().await?;
            TestResult::Ok(t.set("/count", &(count + 1))?)
        });
        increment.await?;
        assert_eq!(f.other.get_data("/count").await?.0, expected);
    }
    f.close().await
}

async fn two_phase(f: &SessionExpiryFixture) -> TestResult {
    let transactions = on!(f, TwoPhaseCommit::at("/tx"));
    let tx = transactions.coordinate(["bank"]).begin().await?;
    let bank = transactions.participant(tx.id(), "bank").await?;
    let vote = async || bank.vote(TwoPhaseVote::Yes, "").await.map(drop);
    assert!(f.expire_during(tx.decision(), (tx.path(), 1), vote).await?.is_committed());
    bank.done().await?;
    f.close().await
}

async fn migration(f: &SessionExpiryFixture) -> TestResult {
    let blocker = Lock::acquire("/migrations/shop-lock").on(&f.other).await?;
    let migration = on!(f, Migration::at("/migrations", "shop")).step("1", |step| step.create("/shelf", ""));
    let queue = ("/migrations/shop-lock", 2);
    assert_eq!(f.expire_during(Box::pin(migration.apply()), queue, async || blocker.release().await).await?, ["1"]);
    f.close().await
}

async fn schema(f: &SessionExpiryFixture) -> TestResult {
    let checked = Schema::new().on(&f.client);
    f.expire().await?;
    checked.create("/node", "", CreateMode::Persistent).await?;
    f.close().await
}

/// A recipe that uses a client from `bind_session` fails when that session expires, instead of using a new session.
async fn bound_client(f: &SessionExpiryFixture) -> TestResult {
    let session = f.client.bind_session();
    let (lock, member) = (Lock::at("/lock").on(&session), Group::join("/group", "host-1").on(&session).await?);
    let _guard = Lock::acquire("/lock").on(&f.other).await?;
    let wait = async { Ok(lock.acquire().await) };
    assert_matches!(f.expire_during(wait, ("/lock", 2), async || Ok(())).await?, Err(Error::SessionExpired));
    assert_matches!(Counter::at("/count").on(&session).add(1).await, Err(Error::SessionExpired));
    member.status().wait_for(|status| matches!(status, PersistentNodeStatus::Ended(Error::SessionExpired))).await?;
    f.close().await
}
