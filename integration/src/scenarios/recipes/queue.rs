//! Queues: a put is atomic and applied at most once. An item has one consumer at a time, and is delivered until it is
//! acknowledged once, removed, or becomes a dead letter.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use menagerie_core::nonpoison::Mutex;
use menagerie_recipes::queue::QueueLayout::{CuratorDelay, CuratorId, CuratorPriority, Kazoo, KazooPlain, Native};
use menagerie_recipes::queue::{QueueDelivery, QueueLayout};
use menagerie_recipes::{GuardLossPolicy, Queue};
use tokio::time::Instant;

use super::prelude::*;
use crate::scenarios::check::queue_log::{
    CommittedQueueItemStates, QueuePathsAndCapacity, QueueScenarioClientResults, QueueScenarioItemId,
};

const PATH: &str = "/queue";
/// The history subject of puts. The recorded argument is the number of items.
const PUT: &str = "queue-put";
/// The history subject of acknowledgements. The recorded argument and result are both the [`item_number`].
const ACK: &str = "queue-ack";
const MAX_BATCH: usize = 3;
/// How far a simulated leader's clock can lag behind a client's.
///
/// The simulation delivers a request before it advances the ensemble's clock. That clock advances at least at each of
/// the leader's pings, so it is at most one ping interval behind.
const MAX_CLOCK_LAG: Duration = Duration::from_millis(50);

/// The `queue` scenario: actors put and consume items. No item may be lost, have two consumers at a time, or be
/// delivered after its acknowledgement.
///
/// The simulation varies the layout and the limits, removes items by id, and accounts for every item from the
/// transaction log. The default variant, which runs against real servers, instead puts dead letters back, and accounts
/// for every item from the history.
#[derive(Default)]
pub struct QueueScenario {
    layout: QueueLayout,
    capacity: Option<usize>,
    max_deliveries: Option<u32>,
    /// Whether an actor may hold several items. Such a run may not be reproducible, because tokio wakes the guards of
    /// one session in a random order.
    holds_many: bool,
    /// The clients' observations, which the simulation compares with the transaction log. `None` with real servers.
    observations: Option<Arc<Mutex<QueueScenarioClientResults>>>,
}

impl RecipeScenario for QueueScenario {
    fn name(&self) -> &'static str {
        "queue"
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let queue = self.queue(actor);
        let delivery = match actor.random_below(15) {
            0..5 => return self.put(actor).await,
            5 if self.observations.is_none() => {
                let Some(letter) = actor.maybe_cancel(200, queue.dead_letters()).await?.pop() else { return Ok(()) };
                return actor.maybe_cancel(200, queue.put_back(&letter)).await.map(drop);
            }
            5 if self.has_ids() => return self.remove(actor).await,
            // Only odd-numbered actors block indefinitely, so that the others keep putting items.
            6..9 if actor.number % 2 == 1 => take_unless_drained(actor, &queue).await?,
            10..14 if self.holds_many => return self.consume_many(actor).await,
            9..12 => Some(actor.cancel_within(500, queue.take()).await?),
            _ => actor.maybe_cancel(500, queue.try_take()).await?,
        };
        let Some(delivery) = delivery else { return Ok(()) };
        self.consume(actor, delivery).await
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        // Skip the put for a bounded queue. If it were full, every actor would block here and none would drain it.
        if self.capacity.is_none() {
            self.put(actor).await?;
        }
        self.drain(actor).await
    }

    async fn finish(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        if self.observations.is_none() {
            for letter in self.queue(actor).dead_letters().await? {
                self.queue(actor).put_back(&letter).await?;
            }
            self.drain(actor).await?;
        }
        Ok(())
    }

    /// Checks that each delivered item was put, has one holder, and is not delivered or acknowledged again after an
    /// acknowledgement. With real servers, where `check_commits` is not called, also checks that no item is lost.
    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        holders::check(history, 1, |subject| subject.starts_with("queue/"))?;
        let (puts, mut acknowledged_at) = (calls::of(history, PUT), BTreeMap::new());
        for call in calls::of(history, ACK).values().filter(|call| !call.has_failed) {
            let at = acknowledged_at.entry(call.value).or_insert(i64::MAX);
            *at = call.done.map_or(*at, |(line, _)| line.at.min(*at));
        }
        for (id, put) in puts.iter().filter(|_| self.observations.is_none()) {
            let mut items = (0..put.value as usize).map(|index| item_number(&(*id, index, 0)));
            if let (Some((line, _)), Some(item)) = (put.done, items.find(|item| !acknowledged_at.contains_key(item))) {
                return violated(line, format!("item {item} was put and then lost"));
            }
        }
        for line in &history.lines {
            let item = line.subject.strip_prefix("queue/").and_then(|item| item.parse::<i64>().ok());
            let (Some(item), RecipeHistoryEvent::Held { until: 1.., .. }) = (item, &line.event) else { continue };
            if puts.get(&(item / 10)).is_none_or(|put| put.has_failed) {
                return violated(line, "this item was never put");
            }
            if acknowledged_at.get(&item).is_some_and(|at| *at < line.at) {
                return violated(line, "this item was delivered after its acknowledgement");
            }
        }
        calls::check_unique(history, ACK)
    }

    fn check_commits(&self, history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        let Some(observations) = self.observations.as_deref().map(Mutex::lock) else { return Ok(()) };
        // Other items may remain, because a cancelled put can take effect after the queue was drained.
        let left = observations.items.values().find(|path| commits.tree.node(path).is_some());
        ensure!(left.is_none(), "the delivered item {left:?} remains");
        let log = require(CommittedQueueItemStates::read(&self.paths(), commits.log))?;
        check_exactly_once(history, PUT, &log.put)?;
        require(log.check(&observations))
    }

    fn lasting_paths(&self) -> Vec<String> {
        let QueuePathsAndCapacity { items, locks, dead, .. } = self.paths();
        match self.observations {
            // The parent of the items remains, because it holds the sequence counter.
            None => vec![items],
            Some(_) => vec![format!("{items}/*"), format!("{dead}/*"), locks, self.sibling("receipts")],
        }
    }

    fn needs_accurate_clocks(&self) -> bool {
        true
    }
}

impl QueueScenario {
    /// Creates the scenario. `variant` seeds the choice of layout and limits; see [`all`](super::all).
    pub fn new(variant: Option<u64>) -> Self {
        let Some(seed) = variant else {
            return Self { layout: Native, ..Self::default() };
        };
        let mut rng = fastrand::Rng::with_seed(seed);
        QueueScenario {
            layout: QueueLayout::ALL[seed as usize % QueueLayout::ALL.len()],
            capacity: rng.bool().then(|| rng.usize(MAX_BATCH..=5)),
            max_deliveries: rng.bool().then(|| rng.u32(1..=3)),
            holds_many: seed.is_multiple_of(3),
            observations: Some(Arc::default()),
        }
    }

    /// Returns a queue handle that measures delays on the server's clock, because the simulation does not control the
    /// process's wall clock.
    fn queue(&self, actor: &RecipeScenarioActor) -> Queue<QueueScenarioItemId> {
        let queue = Queue::at(PATH).on(&actor.client).layout(self.layout).server_clock().consumer(actor.host());
        self.max_deliveries.into_iter().fold(queue, Queue::max_deliveries)
    }

    fn paths(&self) -> QueuePathsAndCapacity {
        let (items, locks) = match self.layout {
            Kazoo => (self.sibling("entries"), self.sibling("taken")),
            Native => (self.sibling("items"), self.sibling("locks")),
            _ => (PATH.to_owned(), self.sibling("locks")),
        };
        QueuePathsAndCapacity { items, locks, dead: self.sibling("dead"), limit: self.capacity }
    }

    /// Returns the path of the queue's directory `name`: a child of `PATH` in the Kazoo and native layouts, and
    /// otherwise `PATH` with the suffix `-name`.
    fn sibling(&self, name: &str) -> String {
        format!("{PATH}{}{name}", if matches!(self.layout, Kazoo | Native) { '/' } else { '-' })
    }

    fn has_delays(&self) -> bool {
        matches!(self.layout, CuratorDelay | Native)
    }

    fn has_ids(&self) -> bool {
        matches!(self.layout, CuratorId | Native)
    }

    fn observe<T>(&self, update: impl FnOnce(&mut QueueScenarioClientResults) -> T) -> Option<T> {
        self.observations.as_ref().map(|observations| update(&mut observations.lock()))
    }

    /// Puts a batch, with a priority, a delay and an id where the layout supports them.
    async fn put(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let (id, count) = (actor.journal.id(), 1 + actor.random_below(MAX_BATCH));
        let items: Vec<QueueScenarioItemId> = (0..count).map(|index| (id, index, count)).collect();
        let queue = self.capacity.into_iter().fold(self.queue(actor), |queue, max| queue.bounded(max, actor.one_in(2)));
        let mut put = queue.put_all(&items);
        if matches!(self.layout, CuratorPriority | Kazoo | KazooPlain | Native) && actor.one_in(2) {
            put = put.priority(actor.random_below(3) as i32);
        }
        if self.has_delays() && actor.one_in(2) {
            let delay = actor.random_duration(1_000);
            self.observe(|seen| seen.due.insert(id, Instant::now() + delay.saturating_sub(MAX_CLOCK_LAG)));
            put = put.delay(delay);
        }
        if self.has_ids() {
            put = put.id(format!("put-{id}"));
        }
        // During the faults, only odd-numbered actors wait indefinitely for room, so that the others keep consuming.
        if !actor.is_settling && (actor.number.is_multiple_of(2) || actor.one_in(2)) {
            put = put.timeout(actor.random_duration(1_500));
        }
        actor.journal.record_fact(PUT, id);
        let put = async {
            match put.await {
                Err(Error::Full { .. }) => Ok(false),
                result => result.map(|()| true),
            }
        };
        actor.record_or_cancel(PUT, (id, count as i64), put, |is_put| is_put.then_some(0)).await.map(drop)
    }

    /// Removes the items of a recent put by their id.
    async fn remove(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let recent = actor.journal.facts(PUT).into_iter().rev().nth(actor.random_below(3));
        let (queue, id) = (self.queue(actor), recent.and_then(|id| id.parse().ok()).unwrap_or(0));
        let remove = async { queue.remove(&format!("put-{id}")).await.map_err(|e| actor.classify_write_error(e)) };
        let removed = tolerate(actor.maybe_cancel(60, remove).await)?;
        self.observe(|seen| {
            let (count, maybe_more) = seen.removed.entry(id).or_default();
            *count += removed.unwrap_or(0);
            *maybe_more |= removed.is_none();
        });
        Ok(())
    }

    async fn drain(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        while let Some(delivery) = take_unless_drained(actor, &self.queue(actor)).await? {
            self.consume(actor, delivery).await?;
        }
        Ok(())
    }

    /// Consumes with prefetching, from a stream or with a handler that can fail, time out or outlast the grace period.
    async fn consume_many(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let policy = actor.choose(&[GuardLossPolicy::Suspended, GuardLossPolicy::Expired]);
        let queue = self.queue(actor).prefetch(actor.random_below(3)).loss_policy(policy);
        if actor.one_in(2) {
            let mut stream = queue.into_stream().take(4);
            while let Some(delivery) = actor.cancel_within(500, async { stream.next().await.transpose() }).await? {
                self.consume(actor, delivery).await?;
            }
            return Ok(());
        }
        let (journal, seen) = (actor.journal.clone(), self.observations.clone().unwrap_or_default());
        let consumer = queue.consume(2, move |item, _| async move {
            tokio::time::sleep(Duration::from_millis(journal.id() as u64 % 7 * 30)).await;
            if journal.id() % 3 == 0 {
                return Err("busy".into());
            }
            seen.lock().maybe_acknowledged.insert(item);
            Ok(())
        });
        let consumer = consumer.timeout(actor.random_duration(400)).grace_period(actor.random_duration(100));
        let shutdown = tokio::time::sleep(actor.random_duration(800));
        actor.maybe_cancel(1_000, consumer.backoff(POLL_INTERVAL, POLL_INTERVAL).run_until(shutdown)).await
    }

    async fn consume(
        &self,
        actor: &RecipeScenarioActor,
        delivery: QueueDelivery<QueueScenarioItemId>,
    ) -> ScenarioStepResult {
        let (item, number) = (*delivery.payload(), item_number(delivery.payload()));
        require(self.observe(|seen| seen.check_delivery(&delivery, self.max_deliveries)).transpose())?;
        let max_ms = if actor.is_settling { 20 } else { 200 };
        record_hold(&actor.journal, &format!("queue/{number}"), 1, &*delivery, actor.idle(max_ms)).await;
        let may_move = !actor.is_settling;
        match actor.random_below(12) {
            0..4 => actor.release(delivery, QueueDelivery::nack).await,
            4 if may_move && self.has_delays() => {
                actor.maybe_cancel(100, delivery.nack_after(actor.random_duration(300))).await
            }
            5 if may_move => actor.maybe_cancel(100, delivery.reject("by choice")).await,
            _ => {
                let ack =
                    actor.record_or_cancel(ACK, (actor.journal.id(), number), delivery.ack(), |()| Some(number)).await;
                self.observe(|seen| match ack {
                    Ok(()) => seen.acknowledged.insert(item),
                    Err(ScenarioStepError::Unknown(_)) => seen.maybe_acknowledged.insert(item),
                    Err(_) => false,
                });
                ack
            }
        }
    }
}

/// Returns the number that identifies an item in the history: the id of its put, followed by its index as one digit.
fn item_number(&(put, index, _): &QueueScenarioItemId) -> i64 {
    put * 10 + index as i64
}

/// Waits for an item, or returns `None` once the faults are over and the queue is empty. The `take` is never
/// restarted, so a missed notification keeps the run from ending.
async fn take_unless_drained(
    actor: &RecipeScenarioActor,
    queue: &Queue<QueueScenarioItemId>,
) -> ScenarioStepResult<Option<QueueDelivery<QueueScenarioItemId>>> {
    let is_drained = async || {
        // This actor's server may not have applied the puts of the others yet.
        actor.client.sync(PATH).await?;
        queue.is_empty().await
    };
    let drained = async {
        while !actor.faults_are_over() || tolerate(is_drained().await)? != Some(true) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(None)
    };
    tokio::select! {
        biased;
        taken = queue.take() => Ok(Some(taken?)),
        none = drained => none,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ITEM_PUT: &str = "a queue-put asked 7 1, a queue-put done 7 0";
    const ITEM_TAKEN: &str = "b queue/70 held 8 1 1 9000000, b queue/70 ended 8 3000000";

    fn check(lines: &[&str]) -> Result<usize, RecipeViolation> {
        QueueScenario::new(None).check(&history_of(&lines.join(", ")))
    }

    #[test]
    fn failed_calls_do_not_explain_lost_or_extra_items() {
        assert!(check(&[ITEM_PUT, ITEM_TAKEN, "b queue-ack asked 9 70, b queue-ack failed 9"]).is_err(), "lost");
        assert!(check(&["a queue-put asked 7 1, a queue-put failed 7", ITEM_TAKEN]).is_err(), "never put");
    }

    #[test]
    fn lost_and_repeated_items_are_found() {
        let ack = "b queue-ack asked 9 70, b queue-ack done 9 70";
        assert_eq!(check(&[ITEM_PUT, ITEM_TAKEN, ack]), Ok(1));
        assert_eq!(check(&[ITEM_PUT, ITEM_TAKEN, "b queue-ack asked 9 70"]), Ok(0));
        assert!(check(&[ITEM_PUT, ITEM_TAKEN]).is_err(), "lost");
        assert!(check(&[ITEM_TAKEN, ack]).is_err(), "never put");
        assert!(check(&[ITEM_PUT, ITEM_TAKEN, ack, ITEM_TAKEN]).is_err(), "delivered again");
        let other_ack = "c queue-ack asked 10 70, c queue-ack done 10 70";
        assert!(check(&[ITEM_PUT, ITEM_TAKEN, ack, other_ack]).is_err(), "two acks");
    }
}
