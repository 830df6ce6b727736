//! Semaphores: permits are granted in order and never exceed the limit. Simulations with an odd seed change the limit
//! at run time.

use menagerie_core::state::tree::DataTree;
use menagerie_recipes::semaphore::{Semaphore, SemaphoreLimit, SemaphorePermit};

use super::prelude::*;

const NAME: &str = "semaphore";
/// The znode that stores a changing limit.
const LIMIT_PATH: &str = "/semaphore-limit";

/// The `semaphore` scenario: actors acquire one or more permits, which must be granted in order and within the limit.
#[derive(Debug)]
pub struct SemaphoreScenario {
    is_resizable: bool,
    max_permits: u32,
}

impl SemaphoreScenario {
    /// Creates the scenario. An odd `variant` makes the limit change at run time; see [`all`](super::all).
    pub fn new(variant: Option<u64>) -> Self {
        let is_resizable = variant.is_some_and(|seed| seed % 2 == 1);
        SemaphoreScenario { is_resizable, max_permits: if is_resizable { 4 } else { 3 } }
    }

    fn semaphore(&self, actor: &RecipeScenarioActor) -> Semaphore {
        let permits = if self.is_resizable {
            SemaphoreLimit::Shared(LIMIT_PATH.into())
        } else {
            SemaphoreLimit::Fixed(self.max_permits)
        };
        Semaphore::at("/semaphore", permits).on(&actor.client)
    }

    async fn hold_permits(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let (mode, mut request) = (
            actor.random_below(6),
            self.semaphore(actor).acquire_many(1 + actor.random_below(self.max_permits as usize) as u32),
        );
        // A request for more permits than the current limit blocks until the limit rises. To avoid a deadlock, actor 0
        // never waits without a timeout, so it always reaches `settle`, which restores the limit to `max_permits`.
        let must_not_block = self.is_resizable && actor.number == 0;
        if mode == 0 || must_not_block {
            request = request.timeout(actor.random_duration(1_500));
        }
        if actor.one_in(3) {
            request = request.lease(actor.random_duration(150));
        }
        if actor.simulated_one_in(2) {
            request = request.revoke_after(actor.random_duration(100));
        }
        let acquire = async {
            match mode {
                1 => request.try_acquire().await,
                2 if !must_not_block => request.enqueue().await?.wait().await.map(Some),
                _ => request.await.map(Some),
            }
        };
        let Some(permit) = actor.maybe_cancel(800, acquire).await? else { return Ok(()) };
        actor.hold_and_release(NAME, permit.count() as i64, permit, SemaphorePermit::release).await
    }

    fn limit_in(&self, tree: &DataTree) -> usize {
        let stored = tree.node(LIMIT_PATH).and_then(|node| node.data()?.try_into().ok()).map_or(0, u32::from_be_bytes);
        (if self.is_resizable { stored } else { self.max_permits }) as usize
    }
}

impl RecipeScenario for SemaphoreScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let (semaphore, max_permits) = (self.semaphore(actor), self.max_permits as usize);
        if self.is_resizable && (!actor.journal.has_fact(NAME, "resized") || actor.one_in(5)) {
            // The resize is never cancelled, because it could then take effect after the final resize in `settle`.
            semaphore.resize(actor.random_below(max_permits + 1) as u32).await?;
            actor.journal.record_fact(NAME, "resized");
            return Ok(());
        }
        if actor.simulated_one_in(4)
            && let Some(holder) = semaphore.holders().await?.pop()
        {
            actor.maybe_cancel(60, semaphore.request_revoke(&holder, "please")).await?;
        }
        actor.concurrently(|_| self.hold_permits(actor)).await
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let semaphore = self.semaphore(actor);
        if self.is_resizable {
            semaphore.resize(self.max_permits).await?;
        }
        let permit = semaphore.acquire_many(2).await?;
        actor.hold_and_release(NAME, permit.count() as i64, permit, SemaphorePermit::release).await
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        holders::check(history, i64::from(self.max_permits), |subject| subject == NAME)
    }

    /// Checks that permits go to the first waiter, and that the limit allowed them at some point since that waiter
    /// became first. After the limit falls, existing leases may exceed it, but no lease may be added.
    fn check_commits(&self, _history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        let (mut first, mut leases, mut limit) = (None, 0, 0);
        commits.replay(|tree| {
            let (before, waiters) = (leases, children(tree, "/semaphore/locks"));
            leases = children(tree, "/semaphore/leases").len();
            let was_served = first.as_ref().is_some_and(|first| !waiters.contains(first));
            ensure!(
                leases <= before || leases <= limit && was_served,
                "{leases} of {limit} permits are leased after {first:?} was first; still waiting: {waiters:?}"
            );
            let now_first = waiters.into_iter().min_by_key(|name| name.rsplit('-').next().map(str::to_owned));
            limit = self.limit_in(tree).max(if now_first == first { limit } else { 0 });
            first = now_first;
            Ok(())
        })
    }

    fn lasting_paths(&self) -> Vec<String> {
        vec![LIMIT_PATH.to_owned()]
    }
}
