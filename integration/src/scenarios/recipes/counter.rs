//! Counters: each addition is applied at most once and matches its reply. Ids allocated from a counter are unique.

use menagerie_recipes::Counter;
use menagerie_recipes::counter::{CounterByteLayout, IdAllocator};

use super::prelude::*;

const COUNTER: &str = "counter";
const IDS: &str = "ids";

/// The `counter` scenario: actors add to one counter, and each addition must be applied at most once. The amount is the
/// call's unique id, so the transaction log shows which additions were applied.
#[derive(Debug)]
pub struct CounterScenario {
    layout: CounterByteLayout,
}

/// The `ids` scenario: actors allocate ids from one counter. The ids must be unique, and increase within each
/// allocator.
#[derive(Debug)]
pub struct IdAllocatorScenario(pub CounterScenario);

impl CounterScenario {
    /// Creates the scenario. An odd `variant` selects the 32-bit layout; see [`all`](super::all).
    pub fn new(variant: Option<u64>) -> Self {
        let is_odd = variant.is_some_and(|seed| seed % 2 == 1);
        CounterScenario { layout: if is_odd { CounterByteLayout::Int } else { CounterByteLayout::Long } }
    }

    fn counter(&self, actor: &RecipeScenarioActor, name: &str) -> Counter {
        let counter = Counter::at(format!("/{name}")).on(&actor.client).layout(self.layout);
        // Receipt znodes let a client find out whether its write was applied. Without them, any lost reply makes the
        // outcome indeterminate, which only the simulation accepts.
        if actor.simulated_one_in(4) { counter.without_receipts() } else { counter }
    }

    fn committed_values(&self, commits: &SimCommittedState<'_>, name: &str) -> ScenarioStepResult<Vec<i64>> {
        commits.values(&format!("/{name}"), |data| match self.layout {
            CounterByteLayout::Int => data.try_into().ok().map(|bytes| i32::from_be_bytes(bytes).into()),
            _ => data.try_into().ok().map(i64::from_be_bytes),
        })
    }
}

impl RecipeScenario for CounterScenario {
    fn name(&self) -> &'static str {
        COUNTER
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let step = |index: usize| async move {
            // Concurrent additions share one write. Each uses its own 16 bits, so `check_commits` can separate them.
            let (counter, id) = (self.counter(actor, COUNTER), actor.journal.id() << (16 * index));
            let add = async {
                if actor.is_settling || !actor.one_in(4) {
                    return counter.add(id).await.map(Some);
                }
                let sum = counter.get().await?;
                counter.compare_and_set(sum, sum + id).await
            };
            let applied =
                actor.record_or_cancel(COUNTER, (id, id), add, |applied| Some(applied.as_ref()?.post)).await?;
            ensure!(applied.as_ref().is_none_or(|it| it.post == it.pre + id), "adding {id} returned {applied:?}");
            Ok(())
        };
        if self.layout == CounterByteLayout::Long { actor.concurrently(step).await } else { step(0).await }
    }

    async fn finish(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let value = self.counter(actor, COUNTER).get().await?;
        actor.journal.record(COUNTER, RecipeHistoryEvent::Found { position: 0, value });
        Ok(())
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        calls::check_sum(history, COUNTER)
    }

    fn check_commits(&self, history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        let sums = self.committed_values(commits, COUNTER)?;
        let ids = sums.windows(2).flat_map(|pair| [0, 16, 32].map(|bit: u32| (pair[1] - pair[0]) & (0xffff << bit)));
        check_exactly_once(history, COUNTER, &ids.filter(|id| *id != 0).collect::<Vec<_>>())
    }

    fn lasting_paths(&self) -> Vec<String> {
        vec!["/counter".to_owned()]
    }
}

impl RecipeScenario for IdAllocatorScenario {
    fn name(&self) -> &'static str {
        IDS
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let ids = IdAllocator::of(self.0.counter(actor, IDS), 1 + actor.random_below(4) as u32);
        let step = |_| async {
            let mut last = None;
            for _ in 0..=actor.random_below(8) {
                let id = match actor.record_or_cancel(IDS, (actor.journal.id(), 0), ids.next(), |id| Some(*id)).await {
                    // The allocator must remain usable after a cancelled call.
                    Err(ScenarioStepError::Unknown(_)) if !actor.is_settling => continue,
                    result => result?,
                };
                ensure!(last < Some(id), "one allocator returned {id} after {last:?}");
                last = Some(id);
            }
            Ok(())
        };
        actor.concurrently(step).await
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        calls::check_unique(history, IDS)
    }

    fn check_commits(&self, history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        let reserved = self.0.committed_values(commits, IDS)?.pop().unwrap_or(0);
        let highest = calls::of(history, IDS).values().filter_map(|call| Some(call.done?.1)).max();
        ensure!(highest < Some(reserved), "{highest:?} was allocated, but only ids below {reserved} are reserved");
        Ok(())
    }

    fn lasting_paths(&self) -> Vec<String> {
        vec!["/ids".to_owned()]
    }
}
