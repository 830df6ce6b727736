//! Read-write locks: one writer or any number of readers, also across upgrades and downgrades.

use menagerie_recipes::rw_lock::{ReadGuard, RwLockBuilder, RwLockGuard, RwLockModeMarker, WriteGuard};
use menagerie_recipes::{GuardLossPolicy, RwLock};

use super::prelude::*;

const NAME: &str = "rw-lock";
/// The number of units that a writer holds in the history. It is also the checker's limit, so a writer excludes all
/// other holders.
const WRITER: i64 = 100_000;
/// The number of units that an upgraded reader holds. It excludes readers too, but is exempt from the token check: its
/// token dates from its read lock and can be lower than that of later readers.
const UPGRADED: i64 = WRITER - 1;
const READER: i64 = 2;

/// The `rw-lock` scenario: actors read, write, upgrade and downgrade. A writer must never overlap with another holder.
#[derive(Debug)]
pub struct RwLockScenario;

impl RecipeScenario for RwLockScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let lock = RwLock::at("/rw-lock").on(&actor.client);
        let step = |_| async {
            if actor.simulated_one_in(5) {
                actor.maybe_cancel(60, lock.request_revoke("please")).await.map(drop)
            } else if actor.random_below(5) < 3 {
                let Some(reader) = actor.maybe_cancel(800, acquire(actor, lock.read())).await? else { return Ok(()) };
                read(actor, reader).await
            } else {
                let Some(writer) = actor.maybe_cancel(800, acquire(actor, lock.write())).await? else { return Ok(()) };
                write(actor, writer).await
            }
        };
        actor.concurrently(step).await
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let lock = RwLock::at("/rw-lock").on(&actor.client);
        read(actor, lock.read().await?).await?;
        write(actor, lock.write().await?).await
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        holders::check_writes(history, NAME)?;
        holders::check(history, WRITER, |subject| subject == NAME)
    }

    fn required_paths(&self, _actors: usize) -> Vec<String> {
        vec![fence_path(NAME)]
    }
}

async fn acquire<A: RwLockModeMarker>(
    actor: &RecipeScenarioActor,
    mut request: RwLockBuilder<A>,
) -> Result<Option<RwLockGuard<A>>, Error> {
    if actor.simulated_one_in(2) {
        request = request.loss_policy(GuardLossPolicy::Expired);
    }
    if actor.simulated_one_in(2) {
        request = request.revoke_after(actor.random_duration(100));
    }
    if actor.simulated_one_in(3) {
        request = request.lease(actor.random_duration(400));
    }
    match actor.random_below(4) {
        0 => request.try_acquire().await,
        1 => request.timeout(actor.random_duration(1_500)).await.map(Some),
        2 if actor.journal.is_simulated() => request.enqueue().await?.wait().await.map(Some),
        _ => request.await.map(Some),
    }
}

async fn read(actor: &RecipeScenarioActor, reader: ReadGuard) -> ScenarioStepResult {
    actor.hold(NAME, READER, &reader).await;
    if actor.one_in(2) {
        return actor.release(reader, ReadGuard::release).await;
    }
    match actor.maybe_cancel(100, reader.try_upgrade()).await? {
        Ok(writer) => actor.hold_and_release(NAME, UPGRADED, writer, WriteGuard::release).await,
        Err(reader) => actor.hold_and_release(NAME, READER, reader, ReadGuard::release).await,
    }
}

async fn write(actor: &RecipeScenarioActor, writer: WriteGuard) -> ScenarioStepResult {
    actor.hold(NAME, WRITER, &writer).await;
    actor.fenced_write(NAME, writer.fenced(), &writer).await?;
    if actor.one_in(2) {
        return actor.release(writer, WriteGuard::release).await;
    }
    let reader = actor.maybe_cancel(100, writer.downgrade()).await?;
    actor.hold_and_release(NAME, READER, reader, ReadGuard::release).await
}
