//! Latches: no waiter passes before enough actors have counted down, and no two count-downs merge into one.

use std::collections::BTreeSet;

use menagerie_recipes::Latch;

use super::prelude::*;

const COUNT: u32 = 3;
/// Actors move to a new latch at this interval, in nanoseconds.
const ROUND: i64 = 3_000 * MS;
/// The argument that the history records for a count-down. For a wait it records 0.
const COUNT_DOWN: i64 = 1;

/// The `latch` scenario: actors count down or wait. No waiter may pass before `COUNT` count-downs, and no two
/// count-downs may merge into one.
#[derive(Debug)]
pub struct CountDownLatchScenario;

impl RecipeScenario for CountDownLatchScenario {
    fn name(&self) -> &'static str {
        "latch"
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let step = |_| async {
            let (round, id) = (format!("latch/{}", actor.journal.now() / ROUND), actor.journal.id());
            let latch = Latch::at(format!("/{round}"), COUNT).on(&actor.client);
            if actor.one_in(2) {
                let remaining = |remaining: &u32| Some(i64::from(*remaining));
                return actor.record_or_cancel(&round, (id, COUNT_DOWN), latch.count_down(), remaining).await.map(drop);
            }
            actor
                .cancel_within(2_000, actor.record_call(&round, (id, 0), latch.wait().into_future(), |()| Some(0)))
                .await
        };
        actor.concurrently(step).await
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let latch = Latch::at("/latch/all", actor.actors as u32).on(&actor.client);
        latch.count_down().await?;
        Ok(latch.wait().await?)
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        history.subjects("latch/").into_iter().map(|round| check_round(history, round)).sum()
    }

    fn lasting_paths(&self) -> Vec<String> {
        vec!["/latch/*".to_owned()]
    }
}

/// Checks the calls on the latch of one round, and returns the number of waiters that passed.
fn check_round(history: &RecipeHistory, round: &str) -> Result<usize, RecipeViolation> {
    let (mut count_downs, mut results, mut passed) = (BTreeSet::new(), BTreeSet::new(), 0);
    for line in history.about(round) {
        match line.event {
            RecipeHistoryEvent::Invoked { id, value: COUNT_DOWN } => drop(count_downs.insert(id)),
            RecipeHistoryEvent::Done { id, value } if count_downs.contains(&id) => {
                // A count-down returns the remaining count, which must be unique. Only 0 may repeat, because the count
                // stays at 0 once the latch is open.
                let is_new = value == 0 || results.insert(value);
                if !is_new {
                    return violated(line, format!("two count-downs both returned {value}"));
                }
            }
            RecipeHistoryEvent::Done { .. } if count_downs.len() < COUNT as usize => {
                return violated(line, format!("passed after {} of {COUNT} count-downs", count_downs.len()));
            }
            RecipeHistoryEvent::Done { .. } => passed += 1,
            _ => {}
        }
    }
    Ok(passed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(lines: &str) -> Result<usize, RecipeViolation> {
        CountDownLatchScenario.check(&history_of(lines))
    }

    #[test]
    fn passing_too_early_is_found() {
        let two = "a latch/1 asked 1 1, b latch/1 asked 2 1, b latch/1 done 2 1, w latch/1 asked 4 0";
        assert_eq!(check(&format!("{two}, c latch/1 asked 3 1, w latch/1 done 4 0")), Ok(1));
        assert!(check(&format!("{two}, w latch/1 done 4 0, c latch/1 asked 3 1")).is_err());
    }

    #[test]
    fn merged_count_downs_are_found() {
        let both = "a latch/1 asked 1 1, b latch/1 asked 2 1, a latch/1 done 1 2";
        assert_eq!(check(&format!("{both}, b latch/1 done 2 1")), Ok(0));
        assert!(check(&format!("{both}, b latch/1 done 2 2")).is_err());
    }
}
