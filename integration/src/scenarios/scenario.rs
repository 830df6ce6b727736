//! The interface between a recipe's workload and the runners.

use futures_util::future::BoxFuture;

use super::actor::RecipeScenarioActor;
use super::check::commits::SimCommittedState;
use super::check::{RecipeHistory, RecipeViolation};
use super::failure::ScenarioStepResult;
use super::history::RecipeHistoryEvent;

/// A workload for one recipe, and its invariants.
///
/// In the multi-process storm test, each process has its own instance and can be killed at any time. State that several
/// actors need therefore belongs in the history, and state of a single actor in [`RecipeScenarioActor::stash`].
pub trait RecipeScenario: Send + Sync {
    /// Returns the name that selects this scenario on the command line.
    fn name(&self) -> &'static str;

    /// Uses the recipe once while faults are injected. Only a violation fails the run.
    fn act(&self, actor: &RecipeScenarioActor) -> impl Future<Output = ScenarioStepResult> + Send
    where
        Self: Sized;

    /// Checks liveness after the faults have stopped. All actors run this concurrently, and it must succeed.
    ///
    /// In the simulation a session can still expire from an earlier fault, and the runner then calls this again.
    fn settle(&self, actor: &RecipeScenarioActor) -> impl Future<Output = ScenarioStepResult> + Send
    where
        Self: Sized,
    {
        self.act(actor)
    }

    /// Completes leftover work and records the final state. One actor runs this after all have settled.
    fn finish(&self, _actor: &RecipeScenarioActor) -> impl Future<Output = ScenarioStepResult> + Send
    where
        Self: Sized,
    {
        std::future::ready(Ok(()))
    }

    /// Checks the history, and returns the number of successful operations.
    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        Ok(history.about(self.name()).filter(|line| matches!(line.event, RecipeHistoryEvent::Done { .. })).count())
    }

    /// Compares the history with the committed transactions and the final tree. Only the simulation calls this.
    fn check_commits(&self, _history: &RecipeHistory, _commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        Ok(())
    }

    /// Returns the persistent znodes that the runner creates before the actors start. `actors` is their number.
    fn required_paths(&self, _actors: usize) -> Vec<String> {
        Vec::new()
    }

    /// Returns the znodes that may remain after the run, in addition to `required_paths`. A trailing `*` matches any
    /// suffix.
    fn lasting_paths(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns whether the recipe compares wall-clock times, so that the members' clocks must not jump.
    fn needs_accurate_clocks(&self) -> bool {
        false
    }
}

/// A [`RecipeScenario`] whose async methods can be called on a trait object.
///
/// `async-trait` would do the same, but it adds `where` clauses to each method. The compiler then cannot reuse its
/// proofs that the recipes' futures are `Send`, which doubles the time to compile this crate.
pub trait DynRecipeScenario: RecipeScenario {
    /// Calls [`RecipeScenario::act`].
    fn act_boxed<'a>(&'a self, actor: &'a RecipeScenarioActor) -> BoxFuture<'a, ScenarioStepResult>;

    /// Calls [`RecipeScenario::settle`].
    fn settle_boxed<'a>(&'a self, actor: &'a RecipeScenarioActor) -> BoxFuture<'a, ScenarioStepResult>;

    /// Calls [`RecipeScenario::finish`].
    fn finish_boxed<'a>(&'a self, actor: &'a RecipeScenarioActor) -> BoxFuture<'a, ScenarioStepResult>;
}

impl<S: RecipeScenario> DynRecipeScenario for S {
    fn act_boxed<'a>(&'a self, actor: &'a RecipeScenarioActor) -> BoxFuture<'a, ScenarioStepResult> {
        Box::pin(self.act(actor))
    }

    fn settle_boxed<'a>(&'a self, actor: &'a RecipeScenarioActor) -> BoxFuture<'a, ScenarioStepResult> {
        Box::pin(self.settle(actor))
    }

    fn finish_boxed<'a>(&'a self, actor: &'a RecipeScenarioActor) -> BoxFuture<'a, ScenarioStepResult> {
        Box::pin(self.finish(actor))
    }
}
