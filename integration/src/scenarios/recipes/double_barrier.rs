//! Double barriers: no actor enters before enough have arrived, and none finishes leaving while another is inside.

use std::collections::BTreeSet;
use std::time::Duration;

use menagerie_recipes::DoubleBarrier;

use super::prelude::*;
use crate::scenarios::history::SESSION_ENDED;

const NAME: &str = "double-barrier";
/// The history subject under which each actor records the path of its znode after entering a barrier.
const ENTERED: &str = "double-barrier-entered";
/// Actors move to a new barrier at this interval, in nanoseconds, so that the arrival count starts from zero again.
const ROUND: i64 = 3_000 * MS;

/// The `double-barrier` scenario: no actor may enter before enough have arrived, or finish leaving while another is
/// inside.
#[derive(Debug)]
pub struct DoubleBarrierScenario;

impl RecipeScenario for DoubleBarrierScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let step = |_| async {
            let (round, id) = (format!("{NAME}/{}", actor.journal.now() / ROUND), actor.journal.id());
            let (size, timeout) =
                (if actor.actors > 5 { 3 } else { 2 }, Duration::from_millis(200) + actor.random_duration(1_500));
            let enter =
                DoubleBarrier::enter(format!("/{round}"), size).on(&actor.client).timeout(timeout).into_future();
            let inside =
                actor.maybe_cancel(800, actor.record_call(&round, (id, 0), enter, |_| Some(size as i64))).await?;
            actor.journal.record_fact(ENTERED, inside.path());
            actor.hold(&format!("{round}/inside"), 1, &inside).await;
            if actor.one_in(4) {
                return Ok(());
            }
            // An actor whose session has ended is no longer a participant, so its return from `leave` proves nothing.
            let session = inside.client().session_id();
            let is_participant = |(): &()| (!actor.journal.has_fact(SESSION_ENDED, session)).then_some(0);
            let subject = format!("{round}/leave");
            actor.maybe_cancel(1_500, actor.record_call(&subject, (id, 0), inside.leave(), is_participant)).await
        };
        actor.concurrently(step).await
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let inside = DoubleBarrier::enter("/double-barrier-all", actor.actors).on(&actor.client).await?;
        require(inside.leave().await)
    }

    /// Enters and leaves every barrier once more to clean it up. If the last actor inside died, the `ready` znode
    /// remains until the next arrival.
    async fn finish(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        for round in actor.client.get_children("/double-barrier").await.unwrap_or_default() {
            DoubleBarrier::enter(format!("/{NAME}/{round}"), 1).on(&actor.client).await?.leave().await?;
        }
        Ok(())
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        let mut entered = 0;
        for round in history.subjects("double-barrier/").into_iter().filter(|it| it.matches('/').count() == 1) {
            let mut arrived = 0;
            for line in history.about(round) {
                match line.event {
                    RecipeHistoryEvent::Invoked { .. } => arrived += 1,
                    RecipeHistoryEvent::Done { value: size, .. } if arrived < size => {
                        return violated(line, format!("entered after only {arrived} of {size} arrivals"));
                    }
                    RecipeHistoryEvent::Done { .. } => entered += 1,
                    _ => {}
                }
            }
            let (inside, leave) = (format!("{round}/inside"), format!("{round}/leave"));
            holders::check_none_within(history, &inside, &calls::of(history, &leave))?;
        }
        Ok(entered)
    }

    /// Checks that the znode of each actor that entered existed at the same time as that of another.
    fn check_commits(&self, history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        let mut alone: BTreeSet<&str> = history.facts(ENTERED).collect();
        commits.replay(|tree| {
            alone.retain(|path| {
                let parent = path.rsplit_once('/').map_or("/", |(parent, _)| parent);
                tree.node(path).is_none() || children(tree, parent).iter().filter(|name| *name != "ready").count() < 2
            });
            Ok(())
        })?;
        ensure!(alone.is_empty(), "{alone:?} entered, but were never present together with another actor");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(lines: &str) -> Result<usize, RecipeViolation> {
        DoubleBarrierScenario.check(&history_of(lines))
    }

    #[test]
    fn entering_too_early_is_found() {
        let two = "a double-barrier/1 asked 1 0, b double-barrier/1 asked 2 0";
        let (third, enters) = ("c double-barrier/1 asked 3 0", "a double-barrier/1 done 1 3");
        assert_eq!(check(&format!("{two}, {third}, {enters}")), Ok(1));
        assert!(check(&format!("{two}, {enters}, {third}")).is_err());
    }

    #[test]
    fn leaving_while_another_is_inside_is_found() {
        let inside = "b double-barrier/1 begins, b double-barrier/1/inside held 5 1 1 9000000000";
        let (leaves, left) = ("a double-barrier/1/leave asked 1 1", "a double-barrier/1/leave done 1 1");
        let other_leaves = "b double-barrier/1/inside ended 5 4000000";
        assert_eq!(check(&format!("{inside}, {leaves}, {other_leaves}, {left}")), Ok(0));
        assert!(check(&format!("{inside}, {leaves}, {left}")).is_err());
    }
}
