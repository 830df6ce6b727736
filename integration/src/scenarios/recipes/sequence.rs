//! Sequential names: numbers are unique and increasing, and only a call that fails, is cancelled or loses its session
//! leaves a gap.

use std::collections::BTreeMap;

use menagerie_core::wire::txn::Txn;
use menagerie_recipes::Sequence;

use super::prelude::*;

const NAME: &str = "sequence";

/// The `sequence` scenario: actors call [`Sequence::next`] concurrently. The numbers must be unique and increasing.
#[derive(Debug)]
pub struct SequenceScenario;

impl RecipeScenario for SequenceScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let next = Sequence::next("/sequence").on(&actor.client).prefix("order-").into_future();
        let name = actor.record_or_cancel(NAME, (actor.journal.id(), 0), next, |name| Some(name.number as i64)).await?;
        ensure!(name.text == format!("order-{:010}", name.number), "number {} has the name {name}", name.number);
        Ok(())
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        calls::check_increasing(history, NAME)?;
        calls::check_unique(history, NAME)
    }

    fn check_commits(&self, history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        let mut creators = BTreeMap::new();
        for record in commits.log {
            let Some(number) = sequence_number(&record.txn) else { continue };
            ensure!(number == creators.len() as i64, "number {number} was created instead of {}", creators.len());
            creators.insert(number, record.header.client_id);
        }
        let calls = calls::of(history, NAME).len();
        // A call whose znode is deleted with its session takes another number in the next session.
        let lost = (commits.log.iter())
            .filter(|record| {
                may_delete_a_number(&record.txn) && creators.values().any(|id| *id == record.header.client_id)
            })
            .count();
        let numbers = creators.len();
        ensure!(numbers <= calls + lost, "{calls} calls and {lost} lost sessions consumed {numbers} numbers");
        check_gaps(history, &creators)
    }

    fn lasting_paths(&self) -> Vec<String> {
        // The parent of the sequential znodes remains, because it holds the sequence counter.
        vec!["/sequence".to_owned()]
    }
}

/// Checks that, between two successful calls of an actor, the session of the second one skipped at most one number per
/// unsuccessful call. `creators` maps each number to the session that created it.
fn check_gaps(history: &RecipeHistory, creators: &BTreeMap<i64, i64>) -> ScenarioStepResult {
    let mut actors: BTreeMap<&str, (i64, usize)> = BTreeMap::new();
    for call in calls::of(history, NAME).into_values() {
        let (previous, unsuccessful) = actors.entry(call.invoked.client.as_str()).or_insert((-1, 0));
        let Some((line, number)) = call.done else {
            *unsuccessful += 1;
            continue;
        };
        let session = creators.get(&number);
        ensure!(session.is_some(), "`{line}` returned a number that was never created");
        let skipped = (*previous + 1..number).filter(|between| creators.get(between) == session).count();
        ensure!(skipped <= *unsuccessful, "`{line}` skipped {skipped} numbers after {unsuccessful} unsuccessful calls");
        (*previous, *unsuccessful) = (number, 0);
    }
    Ok(())
}

/// Returns whether `txn` closes a session that may own a sequential znode. With `closeSessionTxn.enabled=false`, the
/// transaction does not list the session's znodes.
fn may_delete_a_number(txn: &Txn) -> bool {
    let Txn::CloseSession { paths } = txn else { return false };
    paths.as_ref().is_none_or(|paths| paths.iter().any(|path| path.starts_with("/sequence/")))
}

fn sequence_number(txn: &Txn) -> Option<i64> {
    let Txn::Create(_, created) = txn else { return None };
    created.path.strip_prefix("/sequence/")?.rsplit_once("-name-")?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_needs_an_unsuccessful_call_or_a_lost_session() {
        let passes = |lines: &str, session| check_gaps(&history_of(lines), &[(0, 7), (1, session)].into()).is_ok();
        let call = "a sequence asked 2 0, a sequence done 2 1";
        assert!(passes(call, 8), "a new session");
        assert!(passes(&format!("a sequence asked 1 0, {call}"), 7), "a cancelled call");
        assert!(!passes(&format!("b sequence asked 1 0, {call}"), 7), "another actor's cancelled call");
        assert!(!passes(&format!("{call}, a sequence asked 3 0"), 7), "a later cancelled call");
    }
}
