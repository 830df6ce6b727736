//! Sequential names: numbers are unique and increasing, and only a failed or cancelled call leaves a gap.

use std::collections::BTreeSet;

use menagerie_core::wire::txn::Txn;
use menagerie_recipes::Sequence;

use super::prelude::*;

const NAME: &str = "names";

/// The `names` scenario.
#[derive(Debug)]
pub struct Sequences;

#[async_trait]
impl Scenario for Sequences {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &Actor) -> Outcome {
        let next = Sequence::next("/names").on(&actor.client).prefix("order-").into_future();
        let name = actor.operation(NAME, (actor.journal.id(), 0), next, |name| Some(name.number as i64)).await?;
        ensure!(name.text == format!("order-{:010}", name.number), "number {} has the name {name}", name.number);
        Ok(())
    }

    fn check(&self, history: &History) -> Result<usize, Violation> {
        calls::check_increasing(history, NAME)?;
        calls::check_unique(history, NAME)
    }

    fn check_commits(&self, history: &History, commits: &Commits<'_>) -> Outcome {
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
        // The parent holds the sequence counter.
        vec!["/names".to_owned()]
    }
}

fn sequence_number(txn: &Txn) -> Option<i64> {
    let Txn::Create(_, created) = txn else { return None };
    created.path.strip_prefix("/names/")?.rsplit_once("-name-")?.1.parse().ok()
}
