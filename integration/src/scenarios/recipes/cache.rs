//! Caches: a cache eventually shows its client's own writes, and converges on the tree.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use menagerie_core::client::Version;
use menagerie_core::wire::CreateMode;
use menagerie_recipes::cache::{Cache, CacheBuilder};
use menagerie_recipes::codec::RawCodec;

use super::prelude::*;

const NAME: &str = "cache";
const PATHS: [&str; 5] = ["/cache", "/cache/a", "/cache/b", "/cache/a/x", "/cache/a/y"];

/// The `cache` scenario: actors write to a small tree. Each actor's cache must show its own writes, and finally match
/// the tree.
#[derive(Debug)]
pub struct CacheScenario;

impl RecipeScenario for CacheScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let (cache, client) = (open(actor).await?, &actor.client);
        let (path, id) = (actor.choose(&PATHS), actor.journal.id());
        let written = match actor.random_below(6) {
            0 => client.delete(path, Version::Any).await.map(|()| None),
            // Create ephemeral znodes only in the simulation. The storm test would report them as leaks.
            1 if actor.journal.is_simulated() => {
                client.create(path, id.to_string(), CreateMode::Ephemeral).await.map(|created| Some(created.stat))
            }
            1..4 => client.create(path, id.to_string(), CreateMode::Persistent).await.map(|created| Some(created.stat)),
            _ => client.set_data(path, id.to_string(), Version::Any).await.map(Some),
        };
        // Random writes often fail, for example for lack of a parent.
        let Ok(Some(written)) = written else { return Ok(()) };
        let observe = async {
            while cache.get(path).is_none_or(|node| node.stat.mzxid < written.mzxid)
                && client.exists(path).await?.is_some()
            {
                actor.idle(40).await;
            }
            Ok(())
        };
        actor.record_or_cancel(NAME, (id, 0), observe, |()| Some(0)).await
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let cache = open(actor).await?;
        actor.rendezvous(NAME).await;
        cache.ready().await?;
        loop {
            actor.client.sync(PATHS[0]).await?;
            let mut actual = BTreeMap::new();
            for path in PATHS {
                match actor.client.get_data(path).await {
                    Err(error) if error.is_no_node() => {}
                    result => drop(actual.insert(path.to_owned(), result?.0)),
                }
            }
            let cached = cache.snapshot().iter().map(|node| (node.path.to_string(), node.value.clone())).collect();
            if actual == cached && cache.is_current() {
                return Ok(());
            }
            actor
                .journal
                .record(NAME, RecipeHistoryEvent::Note(format!("the cache has {cached:?}, the tree has {actual:?}")));
            actor.idle(200).await;
        }
    }

    fn lasting_paths(&self) -> Vec<String> {
        PATHS.map(str::to_owned).into()
    }
}

/// Returns the actor's cache, which stays open across steps and sessions.
async fn open(actor: &RecipeScenarioActor) -> ScenarioStepResult<Arc<Cache<Bytes>>> {
    let open = async { require(CacheBuilder::new(PATHS[0], RawCodec).on(&actor.client).await) };
    let cache = match actor.unstash() {
        Some(cache) => cache,
        None => Arc::new(actor.maybe_cancel(200, open).await?),
    };
    actor.stash(Arc::clone(&cache));
    Ok(cache)
}
