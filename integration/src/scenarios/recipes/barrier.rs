//! Barriers: one holder at a time, and no waiter passes while the barrier stays up.

use menagerie_core::client::Version;
use menagerie_recipes::Barrier;
use menagerie_recipes::barrier::BarrierGuard;

use super::prelude::*;

const NAME: &str = "barrier";
const WAIT: &str = "barrier-wait";
const PATH: &str = "/barrier";

/// The `barrier` scenario: actors raise a barrier or wait for it. It has one holder at a time, and no waiter may pass
/// while it stays up.
#[derive(Debug)]
pub struct BarrierScenario;

impl RecipeScenario for BarrierScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let step = |_| async { if actor.one_in(3) { raise(actor).await } else { wait(actor).await } };
        actor.concurrently(step).await
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        raise(actor).await?;
        wait(actor).await
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        holders::check_none_within(history, NAME, &calls::of(history, WAIT))?;
        holders::check(history, 1, |subject| subject == NAME)
    }
}

async fn raise(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    let guard = actor.maybe_cancel(500, Barrier::hold(PATH).on(&actor.client).into_future()).await?;
    // Rewriting the data fires the waiters' watches, and they must notice that the barrier is still up.
    let touch = async {
        let (data, stat) = actor.client.get_data(PATH).await?;
        actor.client.set_data(PATH, data, Version::Is(stat.version)).await
    };
    let work = async {
        actor.idle(150).await;
        if actor.one_in(2) {
            let _ = actor.maybe_cancel(60, touch).await;
        }
        actor.idle(150).await;
    };
    record_hold(&actor.journal, NAME, 1, &*guard, work).await;
    actor.release(guard, BarrierGuard::lift).await
}

async fn wait(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    let wait = Barrier::wait(PATH).on(&actor.client).into_future();
    actor.maybe_cancel(1_000, actor.record_call(WAIT, (actor.journal.id(), 0), wait, |()| Some(0))).await
}
