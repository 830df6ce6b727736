//! Sequential names: numbers are unique and increasing, and only a failed or cancelled call leaves a gap.

use std::collections::BTreeSet;

use menagerie_core::wire::txn::Txn;
use menagerie_recipes::Sequence;

use super::prelude::*;

const NAME: &str = "sequence";

/// The `sequence` scenario: actors call [`Sequence::next`] concurrently. The numbers must be unique and increasing.
#[derive(Debug)]
pub struct SequenceScenario;

#[async_trait]
impl RecipeScenario for SequenceScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioResult {
        let next = Sequence::next("/sequence").on(&actor.client).prefix("order-").into_future();
        let name = actor.record_or_cancel(NAME, (actor.journal.id(), 0), next, |name| Some(name.number as i64)).await?;
        ensure!(name.text == format!("order-{:010}", name.number), "number {} has the name {name}", name.number);
        Ok(())
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        calls::check_increasing(history, NAME)?;
        calls::check_unique(history, NAME)
    }

    fn check_commits(&self, history: &RecipeHistory, commits: &SimCommittedLogAndTree<'_>) -> ScenarioResult {
        let created: Vec<i64> = commits.log.iter().filter_map(|record| sequence_number(&record.txn)).collect();
        let (distinct, calls) = (created.iter().collect::<BTreeSet<_>>(), calls::of(history, NAME));
        ensure!(distinct.len() == created.len(), "a number was created twice: {created:?}");
        ensure!(created.len() <= calls.len(), "{} calls consumed {} numbers", calls.len(), created.len());
        for (line, number) in calls.values().filter_map(|call| call.done) {
            ensure!(distinct.contains(&number), "`{line}` returned a number that was never created");
        }
        Ok(())
    }

    fn lasting_paths(&self) -> Vec<String> {
        // The parent of the sequential znodes remains, because it holds the sequence counter.
        vec!["/sequence".to_owned()]
    }
}

fn sequence_number(txn: &Txn) -> Option<i64> {
    let Txn::Create(_, created) = txn else { return None };
    created.path.strip_prefix("/sequence/")?.rsplit_once("-name-")?.1.parse().ok()
}
