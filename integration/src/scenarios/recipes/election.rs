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

#[async_trait]
impl RecipeScenario for ElectionScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioResult {
        if actor.one_in(2) { campaign(actor).await } else { actor.maybe_cancel(1_500, run(actor)).await }
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioResult {
        require(run(actor).await)?;
        campaign(actor).await
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        holders::check_writes(history, NAME)?;
        holders::check(history, 1, |subject| subject == NAME)
    }

    fn required_paths(&self, _actors: usize) -> Vec<String> {
        vec![fence_path(NAME)]
    }
}

async fn campaign(actor: &RecipeScenarioActor) -> ScenarioResult {
    let election = Election::at("/election").on(&actor.client);
    let mut leadership = actor.maybe_cancel(800, election.campaign(actor.host()).into_future()).await?;
    actor.hold(NAME, 1, &leadership).await;
    actor.fenced_write(NAME, leadership.fenced(), &leadership).await?;
    actor.maybe_cancel(500, leadership.regain()).await?;
    actor.hold_and_release(NAME, 1, leadership, LeadershipGuard::resign).await
}

/// Takes part in the election through `Election::run`, until the actor has led once without interruption.
async fn run(actor: &RecipeScenarioActor) -> Result<(), Error> {
    let (election, journal, time) =
        (Election::at("/election").on(&actor.client), &actor.journal, actor.random_duration(200));
    let running = election.run(actor.host(), |lead| {
        let journal = journal.clone();
        async move {
            match record_hold(&journal, NAME, 1, &lead, tokio::time::sleep(time)).await {
                Some(()) => ControlFlow::Break(()),
                // Leadership was lost. The election must drop this future and campaign again.
                None => std::future::pending().await,
            }
        }
    });
    running.await
}
