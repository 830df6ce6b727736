//! Migrations: steps are applied once, atomically and in order, while programs of several versions run. A program
//! that knows fewer steps than were applied is rejected.

use menagerie_core::client::Version;
use menagerie_recipes::Migration;

use super::prelude::*;

const NAME: &str = "migration";
/// The number of steps that the newest possible program knows.
const MAX_STEPS: usize = 24;
/// Actors move to a new set of steps at this interval, in nanoseconds. A simulated run only ever uses set 0.
const ROUND: i64 = 8_000 * MS;

/// The `migration` scenario: actors run programs of different versions, and each migration step must be applied once
/// and in order. The version of a program is the number of steps that it knows.
#[derive(Debug)]
pub struct VersionedMigrationScenario;

impl RecipeScenario for VersionedMigrationScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let set = actor.journal.now() / ROUND;
        let newest = newest(actor, "started", set);
        let version =
            if actor.one_in(4) { newest.saturating_sub(actor.random_below(3)) } else { newest + actor.random_below(3) };
        actor.concurrently(|_| apply(actor, set, version.clamp(1, MAX_STEPS))).await
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        actor.rendezvous(NAME).await;
        let version = newest(actor, "started", 0).max(4);
        apply(actor, 0, version).await?;
        let status = migration(actor, 0, version).status().await?;
        ensure!(status.iter().all(|step| step.applied.is_some()), "not all steps are applied: {status:?}");
        Ok(())
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        calls::check_unique(history, NAME)
    }

    /// Checks that the recorded steps are always a prefix of all steps, and match the steps' own writes.
    fn check_commits(&self, _history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        commits.check_childless("/migration/0-lock")?;
        commits.replay(|tree| {
            let mut recorded = children(tree, "/migration/0");
            recorded.sort_unstable();
            let target = tree.node("/migrated/0");
            let last = target.and_then(|node| decimal(node.data()?)).unwrap_or(0) as usize;
            let writes = target.map_or(0, |node| node.stat().version as usize + 1);
            let is_prefix = recorded.iter().cloned().eq((1..=last).map(step_name));
            ensure!(is_prefix && writes == last, "{recorded:?} are recorded; step {last} made write {writes}");
            Ok(())
        })
    }

    fn required_paths(&self, _actors: usize) -> Vec<String> {
        vec!["/migrated".to_owned()]
    }

    fn lasting_paths(&self) -> Vec<String> {
        vec!["/migration/*".to_owned(), "/migrated/*".to_owned()]
    }
}

/// Returns the highest program version that has reached `stage` (`started` or `completed`) on this set of steps, or 0.
fn newest(actor: &RecipeScenarioActor, stage: &str, set: i64) -> usize {
    let versions = actor.journal.facts(&format!("{NAME}-{stage}/{set}"));
    versions.iter().filter_map(|version| version.parse().ok()).max().unwrap_or(0)
}

/// Runs a migration that knows `version` steps, and records each step that it reports as applied.
async fn apply(actor: &RecipeScenarioActor, set: i64, version: usize) -> ScenarioStepResult {
    let completed = newest(actor, "completed", set);
    actor.journal.record_fact(&format!("{NAME}-started/{set}"), version);
    let migration = migration(actor, set, version);
    let migration = if actor.is_settling { migration } else { migration.timeout(actor.random_duration(2_000)) };
    let applied = match actor.maybe_cancel(300, async { Ok::<_, ScenarioStepError>(migration.apply().await) }).await? {
        Err(Error::Migration { .. }) if version < newest(actor, "started", set) => return Ok(()),
        result => result?,
    };
    ensure!(version >= completed, "a program with {version} steps succeeded after {completed} were applied");
    actor.journal.record_fact(&format!("{NAME}-completed/{set}"), version);
    for step in applied {
        let (id, number) = (actor.journal.id(), require(step.trim_start_matches("step-").parse::<i64>())?);
        actor.journal.record(NAME, RecipeHistoryEvent::Invoked { id, value: 0 });
        actor.journal.record(NAME, RecipeHistoryEvent::Done { id, value: set * 100 + number });
    }
    Ok(())
}

/// Builds a migration with `version` steps, each of which writes its number to the same znode.
fn migration(actor: &RecipeScenarioActor, set: i64, version: usize) -> Migration {
    (1..=version).fold(Migration::at("/migration", set.to_string()).on(&actor.client), |migration, step| {
        let (path, data) = (format!("/migrated/{set}"), step.to_string());
        // The simulation finds a repeated or reordered write in the transaction log. With real servers, the version
        // check must make such a write fail.
        let expected = if actor.journal.is_simulated() { Version::Any } else { Version::Is(step as i32 - 2) };
        migration.step(step_name(step), |writes| match step {
            1 => writes.create(path, data),
            _ => writes.set_data(path, data, expected),
        })
    })
}

fn step_name(step: usize) -> String {
    format!("step-{step:02}")
}
