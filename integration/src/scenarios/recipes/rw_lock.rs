//! Read-write locks: one writer or any number of readers, also across upgrades and downgrades.

use menagerie_recipes::RwLock;
use menagerie_recipes::rw_lock::{ReadGuard, WriteGuard};

use super::prelude::*;

const NAME: &str = "rw-lock";
/// The share of a writer, which exceeds that of all readers together.
const WRITER: i64 = 100_000;
/// The share of an upgraded reader. It excludes readers too, but is exempt from the token check: its token dates from
/// its read lock and can be lower than that of later readers.
const UPGRADED: i64 = WRITER - 1;
const READER: i64 = 2;

/// The `rw-lock` scenario.
#[derive(Debug)]
pub struct RwLocks;

#[async_trait]
impl Scenario for RwLocks {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &Actor) -> Outcome {
        let (lock, timeout) = (RwLock::at("/rw-lock").on(&actor.client), actor.up_to(1_500));
        if actor.below(5) < 3 {
            let acquire = async {
                match actor.below(4) {
                    0 => lock.read().try_acquire().await,
                    1 => lock.read().timeout(timeout).await.map(Some),
                    _ => lock.read().await.map(Some),
                }
            };
            let Some(reader) = actor.maybe_cancel(800, acquire).await? else { return Ok(()) };
            return read(actor, reader).await;
        }
        let acquire = async {
            match actor.below(4) {
                0 => lock.write().try_acquire().await,
                1 => lock.write().timeout(timeout).await.map(Some),
                _ => lock.write().await.map(Some),
            }
        };
        let Some(writer) = actor.maybe_cancel(800, acquire).await? else { return Ok(()) };
        write(actor, writer).await
    }

    async fn settle(&self, actor: &Actor) -> Outcome {
        let lock = RwLock::at("/rw-lock").on(&actor.client);
        read(actor, lock.read().await?).await?;
        write(actor, lock.write().await?).await
    }

    fn check(&self, history: &History) -> Result<usize, Violation> {
        holders::check_writes(history, NAME)?;
        holders::check(history, WRITER, |subject| subject == NAME)
    }

    fn required_paths(&self, _actors: usize) -> Vec<String> {
        vec![fence_path(NAME)]
    }
}

async fn read(actor: &Actor, reader: ReadGuard) -> Outcome {
    actor.hold(NAME, READER, &reader).await;
    if actor.one_in(2) {
        return actor.release(reader, ReadGuard::release).await;
    }
    match actor.maybe_cancel(100, reader.try_upgrade()).await? {
        Ok(writer) => actor.hold_and_release(NAME, UPGRADED, writer, WriteGuard::release).await,
        Err(reader) => actor.hold_and_release(NAME, READER, reader, ReadGuard::release).await,
    }
}

async fn write(actor: &Actor, writer: WriteGuard) -> Outcome {
    actor.hold(NAME, WRITER, &writer).await;
    actor.fenced_write(NAME, writer.fenced(), &writer).await?;
    if actor.one_in(2) {
        return actor.release(writer, WriteGuard::release).await;
    }
    let reader = actor.maybe_cancel(100, writer.downgrade()).await?;
    actor.hold_and_release(NAME, READER, reader, ReadGuard::release).await
}
