//! Shared values: a compare-and-set replaces the value that was read, at most once, and watchers see the last value.

use menagerie_recipes::Shared;

use super::prelude::*;

const NAME: &str = "shared";
const PATH: &str = "/shared";

/// The `shared` scenario. Each write stores its own id.
#[derive(Debug)]
pub struct SharedValues;

#[async_trait]
impl Scenario for SharedValues {
    fn name(&self) -> &'static str {
        NAME
    }

    /// Records the replaced value as the result, which must be unique.
    async fn act(&self, actor: &Actor) -> Outcome {
        let shared = actor.maybe_cancel(60, Shared::open(PATH, 0_i64).on(&actor.client).into_future()).await?;
        let (old, id) = (actor.maybe_cancel(200, shared.get()).await?, actor.journal.id());
        let write = shared.set_if(old.revision, &id);
        actor.operation(NAME, (id, old.value), write, |new| new.is_some().then_some(old.value)).await.map(drop)
    }

    async fn settle(&self, actor: &Actor) -> Outcome {
        let shared = Shared::open(PATH, 0_i64).on(&actor.client).await?;
        let watch = shared.watch().await?;
        while watch.has_changed().is_ok() {
            let seen = watch.borrow().value;
            if actor.arrive(NAME) && shared.get().await.is_ok_and(|current| current.value == seen) {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(Failure::Aborted("the watch ended".to_owned()))
    }

    fn check(&self, history: &History) -> Result<usize, Violation> {
        calls::check_unique(history, NAME)
    }

    fn check_commits(&self, history: &History, commits: &Commits<'_>) -> Outcome {
        check_exactly_once(history, NAME, &commits.values(PATH, |data| decimal(data).filter(|id| *id > 0))?)
    }

    fn lasting_paths(&self) -> Vec<String> {
        vec![PATH.to_owned()]
    }
}
