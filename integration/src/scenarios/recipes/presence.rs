//! Presences: the znode has the latest data for as long as its handle lives, despite deletions, foreign writes and
//! expiries, and it disappears with the handle.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use menagerie_core::client::Version;
use menagerie_core::wire::txn::Txn;
use menagerie_recipes::PersistentNode;
use menagerie_recipes::persistent_node::NodeKind;

use super::prelude::*;

const NAME: &str = "presence";
const PATH: &str = "/presence";
/// The data that an actor writes into another actor's znode.
const FOREIGN: &str = "foreign";

/// The `presence` scenario.
#[derive(Debug)]
pub struct Presences {
    /// True in the simulation, in which [`Scenario::check_commits`] decides which znodes may remain.
    pub has_commit_log: bool,
}

/// A presence and the data that was last passed to it.
struct TrackedPresence {
    presence: PersistentNode,
    data: String,
}

#[async_trait]
impl Scenario for Presences {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &Actor) -> Outcome {
        let mut tracked = keep(actor).await?;
        if actor.one_in(2) {
            interfere(actor).await;
        }
        if actor.one_in(2) {
            update(actor, &mut tracked).await?;
        }
        actor.idle(300).await;
        match actor.below(4) {
            0 => drop(tracked),
            1 => withdraw(actor, tracked).await?,
            _ => actor.stash(tracked),
        }
        Ok(())
    }

    async fn settle(&self, actor: &Actor) -> Outcome {
        let mut tracked = keep(actor).await?;
        let restored = async {
            wait_for_data(actor, &tracked).await?;
            update(actor, &mut tracked).await?;
            // The presence must recreate its znode with the new data.
            let _ = actor.client.delete(tracked.presence.path(), Version::Any).await;
            wait_for_data(actor, &tracked).await
        };
        if let Err(failure) = restored.await {
            actor.stash(tracked);
            return Err(failure);
        }
        withdraw(actor, tracked).await
    }

    fn check_commits(&self, history: &History, commits: &Commits<'_>) -> Outcome {
        let written: BTreeSet<String> = commits.log.iter().filter_map(|record| describe_write(&record.txn)).collect();
        for confirmed in history.facts(NAME) {
            ensure!(written.contains(confirmed), "the write `{confirmed}` was confirmed, but never committed");
        }
        for name in children(commits.tree, PATH) {
            // A presence that is dropped before its create is answered cannot recognize an overwritten znode.
            let data = commits.tree.node(&format!("{PATH}/{name}")).and_then(|node| node.data());
            ensure!(data == Some(FOREIGN.as_bytes()), "the znode {PATH}/{name} remains");
        }
        Ok(())
    }

    fn lasting_paths(&self) -> Vec<String> {
        if self.has_commit_log { vec![format!("{PATH}/*")] } else { Vec::new() }
    }
}

/// Returns the stashed presence, or creates one at a path that is never used again.
async fn keep(actor: &Actor) -> Outcome<TrackedPresence> {
    if let Some(tracked) = actor.unstash() {
        return Ok(tracked);
    }
    // Simulated members do not support TTLs, and a killed process would leave a persistent znode behind.
    let kind = if actor.journal.is_simulated() {
        actor.choose(&[NodeKind::Ephemeral, NodeKind::Persistent, NodeKind::Container])
    } else {
        actor.choose(&[NodeKind::Ephemeral, NodeKind::Ttl(Duration::from_secs(2))])
    };
    let id = actor.journal.id();
    let create = PersistentNode::start(format!("{PATH}/{id}"), kind, id.to_string()).on(&actor.client).into_future();
    let presence = actor.maybe_cancel(300, actor.record_call(NAME, (id, 0), create, |_| Some(0))).await?;
    actor.journal.record_fact(NAME, format!("{} {id}", presence.path()));
    Ok(TrackedPresence { presence, data: id.to_string() })
}

/// Sets new data. No fault may fail the call, and a cancelled call must take effect too.
async fn update(actor: &Actor, tracked: &mut TrackedPresence) -> Outcome {
    tracked.data = actor.journal.id().to_string();
    let set = async { require(tracked.presence.set(tracked.data.clone()).await) };
    if tolerate(actor.maybe_cancel(60, set).await)?.is_some() {
        actor.journal.record_fact(NAME, format!("{} {}", tracked.presence.path(), tracked.data));
    }
    Ok(())
}

/// Deletes or overwrites a random presence znode. Errors are ignored, because its owner may just have withdrawn it.
async fn interfere(actor: &Actor) {
    let Some(names) = actor.client.get_children(PATH).await.ok().filter(|names| !names.is_empty()) else { return };
    let path = format!("{PATH}/{}", actor.choose(&names));
    // An overwritten znode may legitimately remain, which the storm would report as a leak.
    if actor.journal.is_simulated() && actor.one_in(2) {
        let _ = actor.client.set_data(&path, FOREIGN, Version::Any).await;
    } else {
        let _ = actor.client.delete(&path, Version::Any).await;
    }
}

async fn wait_for_data(actor: &Actor, tracked: &TrackedPresence) -> Outcome {
    while read(actor, tracked.presence.path()).await?.is_none_or(|data| data != tracked.data) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn withdraw(actor: &Actor, tracked: TrackedPresence) -> Outcome {
    let path = tracked.presence.path().to_owned();
    actor.maybe_cancel(60, async { require(tracked.presence.remove().await) }).await?;
    let data = read(actor, &path).await?;
    ensure!(data.is_none(), "{path} was withdrawn, but still exists with {data:?}");
    Ok(())
}

async fn read(actor: &Actor, path: &str) -> Outcome<Option<Bytes>> {
    actor.client.sync(path).await?;
    match actor.client.get_data(path).await {
        Err(error) if error.is_no_node() => Ok(None),
        result => Ok(Some(result?.0)),
    }
}

/// Formats a write in the same way as the facts of this scenario.
fn describe_write(txn: &Txn) -> Option<String> {
    let (path, data) = match txn {
        Txn::Create(_, created) | Txn::CreateContainer(created) => (&created.path, &created.data),
        Txn::SetData { path, data, .. } => (path, data),
        _ => return None,
    };
    Some(format!("{path} {}", String::from_utf8_lossy(data.as_ref()?)))
}
