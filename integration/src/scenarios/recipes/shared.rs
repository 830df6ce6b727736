//! Shared values: a compare-and-set replaces the value that was read, at most once, and watchers see the last value.

use menagerie_recipes::SharedValue;

use super::prelude::*;

const NAME: &str = "shared";
const PATH: &str = "/shared";

/// The `shared` scenario: actors update one value with compare-and-set, and no value may be replaced twice. Each write
/// stores its own id.
#[derive(Debug)]
pub struct SharedValueScenario;

impl RecipeScenario for SharedValueScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    /// Reads the value and tries to replace it. Records the replaced value as the call's result, which must be unique.
    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let open = SharedValue::open(PATH, 0_i64).on(&actor.client);
        let open = if actor.simulated_one_in(4) { open.without_receipts() } else { open };
        let shared = &actor.maybe_cancel(60, open.into_future()).await?;
        let step = |index: usize| async move {
            let (old, id) = (actor.maybe_cancel(200, shared.get()).await?, actor.journal.id());
            // Only one step calls `set`, because concurrent calls are combined and commit only the last value.
            if index == 0 && actor.simulated_one_in(3) {
                return actor.record_or_cancel(NAME, (id, 0), shared.set(&id), |()| Some(-id)).await;
            }
            let write = shared.set_if(old.revision, &id);
            actor
                .record_or_cancel(NAME, (id, old.value), write, |new| new.is_some().then_some(old.value))
                .await
                .map(drop)
        };
        actor.concurrently(step).await
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let shared = SharedValue::open(PATH, 0_i64).on(&actor.client).await?;
        let watch = shared.watch().await?;
        while watch.has_changed().is_ok() {
            let seen = watch.borrow().value;
            if actor.arrive(NAME) && shared.get().await.is_ok_and(|current| current.value == seen) {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(ScenarioStepError::Aborted("the watch ended".to_owned()))
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        calls::check_unique(history, NAME)
    }

    fn check_commits(&self, history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        check_exactly_once(history, NAME, &commits.values(PATH, |data| decimal(data).filter(|id| *id > 0))?)
    }

    fn lasting_paths(&self) -> Vec<String> {
        vec![PATH.to_owned()]
    }
}
