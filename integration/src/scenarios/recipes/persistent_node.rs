//! Persistent nodes: the znode has the latest data for as long as its handle lives, despite deletions, writes by other
//! clients and session expiries, and it disappears with the handle.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::Version;
use menagerie_core::wire::txn::Txn;
use menagerie_recipes::PersistentNode;
use menagerie_recipes::persistent_node::PersistentNodeKind;

use super::prelude::*;
use crate::scenarios::failure::require_unless_timed_out;

const NAME: &str = "persistent-node";
const PATH: &str = "/persistent-node";
/// The data that an actor writes into another actor's znode.
const FOREIGN: &str = "foreign";

/// The `persistent-node` scenario: actors keep `PersistentNode`s and delete or overwrite each other's. Each znode must
/// be restored while its handle lives, and be removed with the handle.
#[derive(Debug)]
pub struct PersistentNodeScenario {
    /// True in the simulation, in which [`RecipeScenario::check_commits`] decides which znodes may remain.
    pub has_commit_log: bool,
}

/// A `PersistentNode` and the data that was last passed to it.
struct TrackedPersistentNode {
    node: PersistentNode,
    data: String,
}

impl RecipeScenario for PersistentNodeScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let mut tracked = unstash_or_start(actor).await?;
        if actor.one_in(2) {
            interfere(actor).await;
        }
        if actor.one_in(2) {
            update(actor, &mut tracked).await?;
        }
        actor.idle(300).await;
        match actor.random_below(4) {
            0 => drop(tracked),
            1 => remove_and_verify(actor, tracked).await?,
            _ => actor.stash(tracked),
        }
        Ok(())
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let mut tracked = unstash_or_start(actor).await?;
        let restored = async {
            wait_for_data(actor, &tracked).await?;
            update(actor, &mut tracked).await?;
            // The `PersistentNode` must recreate its znode with the new data.
            let _ = actor.client.delete(tracked.node.path(), Version::Any).await;
            wait_for_data(actor, &tracked).await
        };
        if let Err(failure) = restored.await {
            actor.stash(tracked);
            return Err(failure);
        }
        remove_and_verify(actor, tracked).await
    }

    fn check_commits(&self, history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        let written: BTreeSet<String> = commits.log.iter().filter_map(|record| describe_write(&record.txn)).collect();
        for confirmed in history.facts(NAME) {
            ensure!(written.contains(confirmed), "the write `{confirmed}` was confirmed, but never committed");
        }
        for name in children(commits.tree, PATH) {
            // A znode may remain only if another actor overwrote its data. If a `PersistentNode` is dropped before its
            // create is answered, it cannot recognize an overwritten znode as its own, and does not delete it.
            let data = commits.tree.node(&format!("{PATH}/{name}")).and_then(|node| node.data());
            ensure!(data == Some(FOREIGN.as_bytes()), "the znode {PATH}/{name} remains");
        }
        Ok(())
    }

    fn lasting_paths(&self) -> Vec<String> {
        if self.has_commit_log { vec![format!("{PATH}/*")] } else { Vec::new() }
    }
}

/// Returns the stashed `PersistentNode`, or starts one at a path that is never used again.
async fn unstash_or_start(actor: &RecipeScenarioActor) -> ScenarioStepResult<TrackedPersistentNode> {
    if let Some(tracked) = actor.unstash() {
        return Ok(tracked);
    }
    // Simulated runs omit TTL znodes, which the simulated servers do not support. Runs with real processes use only
    // znodes that expire, because a killed client process cannot delete its znode.
    let kind = if actor.journal.is_simulated() {
        actor.choose(&[PersistentNodeKind::Ephemeral, PersistentNodeKind::Persistent, PersistentNodeKind::Container])
    } else {
        actor.choose(&[PersistentNodeKind::Ephemeral, PersistentNodeKind::Ttl(Duration::from_secs(2))])
    };
    let id = actor.journal.id();
    let create = PersistentNode::start(format!("{PATH}/{id}"), kind, id.to_string()).on(&actor.client).into_future();
    let node = actor.maybe_cancel(300, actor.record_call(NAME, (id, 0), create, |_| Some(0))).await?;
    actor.journal.record_fact(NAME, format!("{} {id}", node.path()));
    Ok(TrackedPersistentNode { node, data: id.to_string() })
}

/// Sets new data on the node. The data must reach the znode even if the call is cancelled or times out.
async fn update(actor: &RecipeScenarioActor, tracked: &mut TrackedPersistentNode) -> ScenarioStepResult {
    tracked.data = actor.journal.id().to_string();
    let set = async { require_unless_timed_out(tracked.node.set(tracked.data.clone()).await) };
    if tolerate(actor.maybe_cancel(60, set).await)?.is_some() {
        actor.journal.record_fact(NAME, format!("{} {}", tracked.node.path(), tracked.data));
    }
    Ok(())
}

/// Deletes or overwrites the znode of a random `PersistentNode`. Errors are ignored, because its owner may just have
/// removed it.
async fn interfere(actor: &RecipeScenarioActor) {
    let Some(names) = actor.client.get_children(PATH).await.ok().filter(|names| !names.is_empty()) else { return };
    let path = format!("{PATH}/{}", actor.choose(&names));
    // An overwritten znode may legitimately remain, which the storm test would report as a leak.
    if actor.journal.is_simulated() && actor.one_in(2) {
        let _ = actor.client.set_data(&path, FOREIGN, Version::Any).await;
    } else {
        let _ = actor.client.delete(&path, Version::Any).await;
    }
}

async fn wait_for_data(actor: &RecipeScenarioActor, tracked: &TrackedPersistentNode) -> ScenarioStepResult {
    while read(actor, tracked.node.path()).await?.is_none_or(|data| data != tracked.data) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn remove_and_verify(actor: &RecipeScenarioActor, tracked: TrackedPersistentNode) -> ScenarioStepResult {
    let path = tracked.node.path().to_owned();
    actor.maybe_cancel(60, async { require_unless_timed_out(tracked.node.remove().await) }).await?;
    let data = read(actor, &path).await?;
    ensure!(data.is_none(), "{path} was withdrawn, but still exists with {data:?}");
    Ok(())
}

async fn read(actor: &RecipeScenarioActor, path: &str) -> ScenarioStepResult<Option<Bytes>> {
    actor.client.sync(path).await?;
    match actor.client.get_data(path).await {
        Err(error) if error.is_no_node() => Ok(None),
        result => Ok(Some(result?.0)),
    }
}

/// Formats a create or `setData` transaction as `path data`, the form in which actors record confirmed writes.
fn describe_write(txn: &Txn) -> Option<String> {
    let (path, data) = match txn {
        Txn::Create(_, created) | Txn::CreateContainer(created) => (&created.path, &created.data),
        Txn::SetData { path, data, .. } => (path, data),
        _ => return None,
    };
    Some(format!("{path} {}", String::from_utf8_lossy(data.as_ref()?)))
}
