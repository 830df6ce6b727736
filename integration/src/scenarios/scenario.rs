//! The interface between a recipe's workload and the runners.

use async_trait::async_trait;

use super::actor::Actor;
use super::check::commits::Commits;
use super::check::{History, Violation};
use super::failure::Outcome;
use super::history::Event;

/// A workload for one recipe, and its invariants.
///
/// In the storm, each process has its own instance and can be killed at any time. State that several actors need
/// therefore belongs in the history, and state of a single actor in [`Actor::stash`].
#[async_trait]
pub trait Scenario: Send + Sync {
    /// Returns the name that selects this scenario on the command line.
    fn name(&self) -> &'static str;

    /// Uses the recipe once while faults are injected. Only a violation fails the run.
    async fn act(&self, actor: &Actor) -> Outcome;

    /// Checks liveness after the faults have stopped. All actors run this concurrently, and it must succeed.
    ///
    /// In the simulation a session can still expire from an earlier fault, and the runner then calls this again.
    async fn settle(&self, actor: &Actor) -> Outcome {
        self.act(actor).await
    }

    /// Completes leftover work and records the final state. One actor runs this after all have settled.
    async fn finish(&self, _actor: &Actor) -> Outcome {
        Ok(())
    }

    /// Checks the history, and returns the number of successful operations.
    fn check(&self, history: &History) -> Result<usize, Violation> {
        Ok(history.about(self.name()).filter(|line| matches!(line.event, Event::Done { .. })).count())
    }

    /// Compares the history with the committed transactions and the final tree. Only the simulation calls this.
    fn check_commits(&self, _history: &History, _commits: &Commits<'_>) -> Outcome {
        Ok(())
    }

    /// Returns the persistent znodes that the runner creates before `actors` actors start.
    fn required_paths(&self, _actors: usize) -> Vec<String> {
        Vec::new()
    }

    /// Returns the other znodes that may remain after the run. A trailing `*` matches all descendants.
    fn lasting_paths(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns whether the recipe compares wall-clock times, so that the members' clocks must not jump.
    fn needs_accurate_clocks(&self) -> bool {
        false
    }
}
