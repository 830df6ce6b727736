//! Tests for the metrics and spans that recipes emit through `tracing`.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::ControlFlow;
use std::sync::Arc;

use crate::subscriber::set_subscriber;
use crate::support::task_cluster::{MasterWorkerFixture, completed};
use crate::support::{
    ProxyFault, TestResult, TestService, create_znode, eventually, soon, start_with_client, start_with_proxy,
    wait_for_fault,
};
use menagerie_core::client::Version;
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::OpCode;
use menagerie_recipes::lock::ExclusiveLock;
use menagerie_recipes::semaphore::SemaphoreLimit;
use menagerie_recipes::{Barrier, DoubleBarrier, Election, GuardLossReason, Lock, RwLock, Semaphore};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::DefaultGuard;
use tracing::{Event, Metadata, Subscriber};
use tracing_core::span::Current;

/// A `tracing` subscriber that records the metrics and spans emitted on this thread.
#[derive(Clone, Default)]
struct RecordingSubscriber(Arc<Mutex<RecordedTelemetry>>);

#[derive(Default)]
struct RecordedTelemetry {
    metrics: Vec<CapturedMetricSample>,
    spans: Vec<RecordedSpan>,
    /// The stack of entered spans, innermost last.
    entered: Vec<Id>,
}

struct CapturedMetricSample {
    name: String,
    /// The formatted value, followed by the `loss` field if the event has one.
    value: String,
    recipe: Option<String>,
}

/// A span and the latest values of its fields.
struct RecordedSpan {
    metadata: &'static Metadata<'static>,
    fields: BTreeMap<String, String>,
}

impl RecordingSubscriber {
    /// Records this thread's metrics and spans until the guard is dropped.
    fn install() -> (Self, DefaultGuard) {
        let recorder = RecordingSubscriber::default();
        (recorder.clone(), set_subscriber(recorder))
    }

    /// Returns the recorded values of a metric, in emission order.
    fn values(&self, metric: &str) -> Vec<String> {
        let metrics = &self.0.lock().metrics;
        metrics.iter().filter(|sample| sample.name == metric).map(|sample| sample.value.clone()).collect()
    }

    /// Returns the `recipe` label of each recorded value of a metric, in emission order.
    fn recipes(&self, metric: &str) -> Vec<String> {
        let metrics = &self.0.lock().metrics;
        metrics.iter().filter(|sample| sample.name == metric).filter_map(|sample| sample.recipe.clone()).collect()
    }

    /// Returns the fields of the first span called `name`.
    fn span(&self, name: &str) -> TestResult<BTreeMap<String, String>> {
        let recorded = self.0.lock();
        let found = recorded.spans.iter().find(|span| span.metadata.name() == name).map(|span| span.fields.clone());
        found.ok_or_else(|| format!("no span {name}").into())
    }
}

struct FieldVisitor<'a>(&'a mut BTreeMap<String, String>);

impl Visit for FieldVisitor<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().to_owned(), value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.insert(field.name().to_owned(), format!("{value:?}"));
    }
}

impl Subscriber for RecordingSubscriber {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("menagerie_recipes")
    }

    fn new_span(&self, attributes: &Attributes<'_>) -> Id {
        let mut span = RecordedSpan { metadata: attributes.metadata(), fields: BTreeMap::new() };
        attributes.record(&mut FieldVisitor(&mut span.fields));
        let mut recorded = self.0.lock();
        recorded.spans.push(span);
        Id::from_u64(recorded.spans.len() as u64)
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        if let Some(span) = self.0.lock().spans.get_mut(span.into_u64() as usize - 1) {
            values.record(&mut FieldVisitor(&mut span.fields));
        }
    }

    fn record_follows_from(&self, span: &Id, follows: &Id) {
        let mut recorded = self.0.lock();
        let name = recorded.spans[follows.into_u64() as usize - 1].metadata.name();
        recorded.spans[span.into_u64() as usize - 1].fields.insert("follows".to_owned(), name.to_owned());
    }

    fn event(&self, event: &Event<'_>) {
        if event.metadata().target() == "menagerie_recipes::metrics" {
            let mut fields = BTreeMap::new();
            event.record(&mut FieldVisitor(&mut fields));
            fields.remove("kind");
            fields.remove("outcome");
            let loss = fields.remove("loss").map_or_default(|loss| format!(" {loss}"));
            let recipe = fields.remove("recipe");
            let metric = |(name, value): (String, String)| CapturedMetricSample {
                name,
                value: format!("{value}{loss}"),
                recipe: recipe.clone(),
            };
            let metrics = fields.into_iter().map(metric);
            self.0.lock().metrics.extend(metrics);
        }
    }

    fn enter(&self, span: &Id) {
        self.0.lock().entered.push(span.clone());
    }

    fn exit(&self, _span: &Id) {
        self.0.lock().entered.pop();
    }

    fn current_span(&self) -> Current {
        let recorded = self.0.lock();
        let span = recorded.entered.last().and_then(|id| Some((id, recorded.spans.get(id.into_u64() as usize - 1)?)));
        span.map_or_else(Current::none, |(id, span)| Current::new(id.clone(), span.metadata))
    }
}

const WAIT: &str = "histogram.menagerie_recipes.wait_seconds";
const HOLD: &str = "histogram.menagerie_recipes.hold_seconds";
const QUEUE: &str = "histogram.menagerie_recipes.queue_length";
const LOSSES: &str = "monotonic_counter.menagerie_recipes.losses";
const ORPHANS: &str = "monotonic_counter.menagerie_recipes.orphans_removed";

#[tokio::test]
async fn wait_time_hold_time_and_queue_length_are_recorded() -> TestResult {
    let (recorder, _subscriber) = RecordingSubscriber::install();
    let (service, client) = start_with_client().await?;
    let lock = Lock::at(service.path("lock")).on(&client);
    let first = lock.acquire().await?;
    assert_eq!((recorder.values(WAIT).len(), recorder.values(HOLD).len()), (1, 0));
    assert_eq!(recorder.values(QUEUE), ["1"]);
    let second = lock.enqueue().await?;
    assert_eq!(second.position().await?, 1);
    assert_eq!(recorder.values(QUEUE), ["1", "2"]);
    first.release().await?;
    assert_eq!(recorder.values(HOLD).len(), 1);
    drop(soon("the second contender acquires the lock", second.wait()).await??);
    assert_eq!((recorder.values(WAIT).len(), recorder.values(HOLD).len()), (2, 2));
    for value in recorder.values(WAIT).into_iter().chain(recorder.values(HOLD)) {
        assert!(value.parse::<f64>()? >= 0.0, "{value}");
    }
    assert!(recorder.values(LOSSES).is_empty(), "a release must not count as a loss");
    assert_eq!(recorder.values(ORPHANS), Vec::<String>::new());
    Ok(())
}

#[tokio::test]
async fn metrics_are_labelled_with_the_recipe() -> TestResult {
    let (recorder, _subscriber) = RecordingSubscriber::install();
    let (service, client) = start_with_client().await?;
    let path = |name| service.path(name);
    Lock::acquire(path("lock")).on(&client).await?.release().await?;
    ExclusiveLock::at(path("exclusive")).on(&client).acquire().await?.release().await?;
    RwLock::read(path("table")).on(&client).await?.release().await?;
    Semaphore::at(path("pool"), SemaphoreLimit::Fixed(2)).on(&client).acquire().await?.release().await?;
    Barrier::hold(path("barrier")).on(&client).await?.lift().await?;
    let leadership = Election::campaign(path("leader"), "host-7").on(&client).await?;
    client.delete(leadership.path(), Version::Any).await?;
    assert_eq!(soon("the leader sees the loss", leadership.lost()).await?, GuardLossReason::NodeDeleted);
    drop(leadership);
    DoubleBarrier::enter(path("double"), 1).on(&client).await?.leave().await?;
    let waited = ["lock", "exclusive_lock", "rw_lock", "semaphore", "barrier", "election"];
    assert_eq!(recorder.recipes(WAIT), waited);
    assert_eq!(recorder.recipes(HOLD), [&waited[..], &["double_barrier"]].concat());
    assert_eq!(recorder.recipes(QUEUE), ["lock", "rw_lock", "semaphore", "election"]);
    assert_eq!(recorder.recipes(LOSSES), ["election"]);
    Ok(())
}

#[tokio::test]
async fn losses_are_counted_once_by_their_kind() -> TestResult {
    let (recorder, _subscriber) = RecordingSubscriber::install();
    let (service, client, proxy) = start_with_proxy().await?;
    let guard = Lock::acquire(service.path("lock")).on(&client).await?;
    proxy.partition().await;
    assert_eq!(soon("the holder sees the loss", guard.lost()).await?, GuardLossReason::Suspended);
    drop(guard);
    assert_eq!(recorder.values(LOSSES), ["1 Suspended"]);
    Ok(())
}

#[tokio::test]
async fn removed_orphan_znode_is_counted() -> TestResult {
    let (recorder, _subscriber) = RecordingSubscriber::install();
    let (service, client, proxy) = start_with_proxy().await?;
    let path = create_znode(&service, "lock").await?;
    // Drop the acquisition after the server has applied its create but before the reply arrives.
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Create2));
    tokio::select! {
        _ = Lock::acquire(&path).on(&client).into_future() => return Err("acquired without a reply".into()),
        fired = wait_for_fault(&proxy) => fired?,
    }
    assert_eq!(recorder.values(ORPHANS), Vec::<String>::new());
    proxy.heal();
    service.assert_no_orphans(&path).await?;
    eventually("the orphan is counted", async || Ok(recorder.values(ORPHANS)), |counted| *counted == ["1"]).await?;
    Ok(())
}

#[tokio::test]
async fn all_queueing_recipes_record_their_position_in_spans() -> TestResult {
    let (service, client) = start_with_client().await?;
    let [table, pool, leader, run] = ["table", "pool", "leader", "run"].map(|name| service.path(name));
    let lock = RwLock::at(&table).on(&client);
    let writer = lock.write().await?;
    assert_span_has_queue_position(&service, "rw_lock.acquire", &table, lock.read()).await?;
    let permits = Semaphore::at(&pool, SemaphoreLimit::Fixed(1)).on(&client);
    let permit = permits.acquire().await?;
    let first = permits.acquire().enqueue().await?;
    assert_span_has_queue_position(&service, "semaphore.acquire", &format!("{pool}/locks"), permits.acquire()).await?;
    let leaders =
        [Election::campaign(&leader, "a").on(&client).await?, Election::campaign(&run, "a").on(&client).await?];
    let campaign = Election::campaign(&leader, "b").on(&client);
    assert_span_has_queue_position(&service, "election.campaign", &leader, campaign).await?;
    let running = Election::run(&run, "b", |_| async { ControlFlow::Break(()) }).on(&client);
    assert_span_has_queue_position(&service, "election.campaign", &run, running).await?;
    drop((writer, permit, first, leaders));
    Ok(())
}

/// Queues `acquisition` behind the only contender in `directory`, and checks the span's fields against the znodes
/// there.
async fn assert_span_has_queue_position(
    service: &TestService,
    span: &str,
    directory: &str,
    acquisition: impl IntoFuture,
) -> TestResult {
    let (recorder, _subscriber) = RecordingSubscriber::install();
    let waits = async || Ok(recorder.span("lock.wait").is_ok());
    // Keep the future alive until the end, because dropping it leaves the queue.
    let mut acquiring = Box::pin(acquisition.into_future());
    tokio::select! {
        _ = &mut acquiring => return Err(format!("{span}: the acquisition did not wait").into()),
        waits = eventually("the wait span is created", waits, |waits| *waits) => waits?,
    };
    let fields = recorder.span(span)?;
    let field = |name: &str| fields.get(name).cloned().ok_or_else(|| format!("{span} has no {name}: {fields:?}"));
    let (guid, seq, predecessor) = (field("guid")?, field("seq")?, field("predecessor")?);
    assert_eq!(field("ahead")?, "1");
    let names = service.children(directory).await?;
    assert!(names.contains(&predecessor), "{predecessor} is not in {names:?}");
    let has_own_znode = names.iter().any(|name| name.contains(&guid) && name.ends_with(&format!("{seq:0>10}")));
    assert!(has_own_znode, "{guid} is not in {names:?}");
    Ok(())
}

#[tokio::test]
async fn lock_spans_record_position_and_token() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("lock");
    let first = Lock::acquire(&path).on(&client).await?;
    let (recorder, _subscriber) = RecordingSubscriber::install();
    let mut wait = Box::pin(Lock::acquire(&path).on(&client).into_future());
    let waits = async || Ok(recorder.span("lock.wait").is_ok());
    tokio::select! {
        _ = &mut wait => return Err("acquired a lock that is held".into()),
        waits = eventually("the wait span is created", waits, |waits| *waits) => waits?,
    };
    let acquire = recorder.span("lock.acquire")?;
    let predecessor = first.path().rsplit('/').next();
    assert_eq!(acquire.get("path"), Some(&path));
    assert_eq!(acquire.get("seq").map(String::as_str), Some("1"));
    assert_eq!(acquire.get("ahead").map(String::as_str), Some("1"));
    assert_eq!(acquire.get("predecessor").map(String::as_str), predecessor);
    let guid = acquire.get("guid").ok_or("no guid")?;
    assert!(service.children(&path).await?.iter().any(|name| name.contains(guid.as_str())), "{guid}");
    first.release().await?;
    let second = soon("the second contender acquires the lock", wait).await??;
    let held = recorder.span("lock.held")?;
    assert_eq!(held.get("path").map(String::as_str), Some(second.path()));
    assert_eq!(held.get("token"), Some(&second.token().number().to_string()));
    assert_eq!(recorder.span("lock.acquire")?.get("ahead").map(String::as_str), Some("0"));
    Ok(())
}

#[tokio::test]
async fn task_has_linked_spans_and_metrics() -> TestResult {
    let (subscriber, _guard) = RecordingSubscriber::install();
    let cluster = MasterWorkerFixture::start().await?;
    let _master = cluster.master("m1").await?;
    let task = cluster.tasks().await?.submit_raw("echo", "").trace_context("00-abc-01").await?;
    let backlog = async || Ok(subscriber.values("gauge.menagerie_recipes.task_backlog").pop());
    eventually("the backlog is reported", backlog, |last| last.as_deref() == Some("1")).await?;
    assert_ne!(subscriber.values("gauge.menagerie_recipes.task_age_seconds"), Vec::<String>::new());
    let mut worker = cluster.worker("w1").await?;
    worker.committed().await?;
    completed(&task).await?;
    eventually("the backlog is empty", backlog, |last| last.as_deref() == Some("0")).await?;
    assert_eq!(subscriber.values("histogram.menagerie_recipes.task_attempts"), ["1"]);
    assert_eq!(subscriber.values("histogram.menagerie_recipes.task_duration_seconds").len(), 1);
    let (submit, run) = (subscriber.span("task.submit")?, subscriber.span("task.run")?);
    assert_eq!([&submit["task"], &run["task"]], [task.name(); 2]);
    assert_eq!([&run["link"], &run["follows"], &run["trace"]], [&submit["link"][..], "task.submit", "00-abc-01"]);
    Ok(())
}

/// Regression test: the gauges of a former master kept their last values, so its process reported a backlog forever.
#[tokio::test]
async fn former_master_resets_its_backlog_gauges() -> TestResult {
    let (subscriber, _guard) = RecordingSubscriber::install();
    let cluster = MasterWorkerFixture::start().await?;
    let master = cluster.master("m1").await?;
    cluster.tasks().await?.submit_raw("echo", "").await?;
    let backlog = async || Ok(subscriber.values("gauge.menagerie_recipes.task_backlog").pop());
    eventually("the backlog is reported", backlog, |last| last.as_deref() == Some("1")).await?;
    master.shut_down().await?;
    assert_eq!(subscriber.values("gauge.menagerie_recipes.task_backlog").pop().as_deref(), Some("0"));
    assert_eq!(subscriber.values("gauge.menagerie_recipes.task_age_seconds").pop().as_deref(), Some("0.0"));
    Ok(())
}
