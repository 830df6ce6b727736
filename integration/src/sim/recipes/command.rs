//! The command line of `simulate --recipes`.

use super::options::RecipeSimOptions;
use super::planted::PlantedBug;
use super::runner::{self, RecipeSimReport};
use crate::sim::Violation;
use crate::sim::command::Simulation;

/// Runs the scenario with this name from the command line.
#[derive(Debug)]
pub struct RecipeSimulation(pub &'static str);

impl Simulation for RecipeSimulation {
    type Bug = PlantedBug;
    type Report = RecipeSimReport;
    const BUGS: &'static [(PlantedBug, &'static str)] = &PlantedBug::ALL;

    fn run(&self, seed: u64, planted: Option<PlantedBug>) -> Result<RecipeSimReport, Violation> {
        runner::run(self.0, &RecipeSimOptions { planted, ..RecipeSimOptions::for_seed(seed) })
    }

    fn trace(&self, seed: u64, planted: Option<PlantedBug>) -> Vec<String> {
        runner::trace(self.0, &RecipeSimOptions { planted, ..RecipeSimOptions::for_seed(seed) })
    }

    fn add(sum: &mut RecipeSimReport, report: &RecipeSimReport) {
        sum.committed += report.committed;
        sum.epochs += report.epochs;
        sum.expired += report.expired;
        sum.cuts += report.cuts;
        sum.done += report.done;
    }

    fn format_report(&self, sum: &RecipeSimReport) -> String {
        let RecipeSimReport { committed, epochs, expired, cuts, done, .. } = sum;
        format!(
            "{}: {done} operations, {committed} transactions, {epochs} epochs, {expired} sessions expired, \
             {cuts} requests or replies lost",
            self.0
        )
    }
}
