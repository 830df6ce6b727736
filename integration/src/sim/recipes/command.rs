//! The command line of `simulate --recipes`.

use super::options::RecipeSimOptions;
use super::planted::RecipeSimBug;
use super::runner::{self, RecipeSimReport};
use crate::sim::SimViolation;
use crate::sim::command::RunnableSimulation;

/// The command-line entry point of the recipe simulation.
#[derive(Debug)]
pub struct RecipeSimulation {
    /// The name of the scenario.
    pub name: &'static str,
    /// True if members draw new settings at each start.
    pub has_random_settings: bool,
}

impl RecipeSimulation {
    fn options(&self, seed: u64, planted: Option<RecipeSimBug>) -> RecipeSimOptions {
        RecipeSimOptions { planted, has_random_settings: self.has_random_settings, ..RecipeSimOptions::for_seed(seed) }
    }
}

impl RunnableSimulation for RecipeSimulation {
    type Bug = RecipeSimBug;
    type Report = RecipeSimReport;

    fn run(&self, seed: u64, planted: Option<RecipeSimBug>) -> Result<RecipeSimReport, SimViolation> {
        runner::run(self.name, &self.options(seed, planted))
    }

    fn trace(&self, seed: u64, planted: Option<RecipeSimBug>) -> Vec<String> {
        runner::trace(self.name, &self.options(seed, planted))
    }

    fn add(sum: &mut RecipeSimReport, report: &RecipeSimReport) {
        sum.committed += report.committed;
        sum.epochs += report.epochs;
        sum.expired += report.expired;
        sum.lost_messages += report.lost_messages;
        sum.done += report.done;
    }

    fn format_report(&self, sum: &RecipeSimReport) -> String {
        let RecipeSimReport { committed, epochs, expired, lost_messages, done, .. } = sum;
        format!(
            "{}: {done} operations, {committed} transactions, {epochs} epochs, {expired} sessions expired, \
             {lost_messages} requests or replies lost",
            self.name
        )
    }
}
