//! Elections: one leader at a time, with increasing epochs, through `campaign` and through `run`.

use std::ops::ControlFlow;

use menagerie_recipes::Election;
use menagerie_recipes::election::LeadershipGuard;

use super::prelude::*;

const NAME: &str = "election";

/// The `election` scenario: actors compete for leadership. There must be at most one leader at a time, with increasing
/// epochs.
#[derive(Debug)]
pub struct ElectionScenario;

impl RecipeScenario for ElectionScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let step = |index: usize| async move {
            // Concurrent candidates need distinct ids, or `resume` would make them share a znode.
            let id = actor.host() + ["", "-b", "-c"][index];
            if actor.simulated_one_in(4) {
                actor.maybe_cancel(60, Election::at("/election").on(&actor.client).request_revoke("please")).await?;
            }
            if actor.one_in(2) { campaign(actor, id).await } else { actor.maybe_cancel(1_500, run(actor, id)).await }
        };
        actor.concurrently(step).await
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        require(run(actor, actor.host()).await)?;
        campaign(actor, actor.host()).await
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        holders::check_writes(history, NAME)?;
        holders::check(history, 1, |subject| subject == NAME)
    }

    fn required_paths(&self, _actors: usize) -> Vec<String> {
        vec![fence_path(NAME)]
    }
}

async fn campaign(actor: &RecipeScenarioActor, id: String) -> ScenarioStepResult {
    let election = Election::at("/election").on(&actor.client);
    let watcher = if actor.simulated_one_in(3) { Some(election.observe().await?) } else { None };
    let mut request = election.campaign(id);
    if actor.simulated_one_in(2) {
        request = request.resume().revoke_after(actor.random_duration(100));
    }
    let mut leadership = actor.maybe_cancel(800, request.into_future()).await?;
    if let Some(watcher) = watcher {
        actor.maybe_cancel(100, leadership.proclaim("ready")).await?;
        // Wait until the watcher reports this leader and the value that it has just published with `proclaim`. The loop
        // has no timeout, so that a missed update shows up as a run that does not finish.
        let epoch = leadership.epoch();
        while leadership.is_valid() && watcher.now().is_none_or(|it| it.epoch != epoch || it.proclamation.is_none()) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    actor.hold(NAME, 1, &leadership).await;
    actor.fenced_write(NAME, leadership.fenced(), &leadership).await?;
    actor.maybe_cancel(500, leadership.regain()).await?;
    actor.hold_and_release(NAME, 1, leadership, LeadershipGuard::resign).await
}

/// Campaigns through `Election::run`, until the actor has led once without interruption or shuts down.
async fn run(actor: &RecipeScenarioActor, id: String) -> Result<(), Error> {
    let (election, journal, time) =
        (Election::at("/election").on(&actor.client), &actor.journal, actor.random_duration(200));
    let running = election.run(id, |lead| {
        let journal = journal.clone();
        async move {
            match record_hold(&journal, NAME, 1, &lead, tokio::time::sleep(time)).await {
                Some(()) => ControlFlow::Break(()),
                // Leadership was lost. The election must drop this future and campaign again.
                None => std::future::pending().await,
            }
        }
    });
    if actor.simulated_one_in(2) {
        let shutdown = tokio::time::sleep(actor.random_duration(1_500));
        return Box::pin(running.revoke_after(actor.random_duration(100)).until(shutdown)).await.map(drop);
    }
    running.await
}
