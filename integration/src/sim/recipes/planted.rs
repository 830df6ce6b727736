//! Planted bugs that the simulation must detect: hand-written locks with one mistake each, and a server that drops
//! watch events. The real recipes contain no hooks for them.

use menagerie_core::client::{Client, Error};
use menagerie_core::wire::CreateMode;

use crate::scenarios::actor::RecipeScenarioActor;
use crate::scenarios::check::{RecipeHistory, RecipeViolation, holders};
use crate::scenarios::failure::{ScenarioStepError, ScenarioStepResult};
use crate::scenarios::history::RecipeHistoryEvent;
use crate::scenarios::scenario::RecipeScenario;
use crate::sim::service;

/// A deliberate bug that tests the simulation's checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum RecipeSimBug {
    /// The lock repeats its create after a lost reply, which orphans the first znode.
    NoGuid,
    /// The lock assumes ownership when its predecessor disappears, even if earlier contenders remain.
    NotListedAgain,
    /// The lock abandons a release that is cancelled or loses its reply.
    ReleaseForgotten,
    /// The server occasionally drops a watch event.
    WatchLost,
    /// The control case: the hand-written lock without any mistake, which must pass.
    #[value(name = "innocent")]
    NoBug,
}

impl RecipeSimBug {
    /// Returns the corresponding server bug, or `None` for the variants that use the hand-written lock.
    pub fn server_bug(self) -> Option<service::ServerSimBug> {
        (self == RecipeSimBug::WatchLost).then_some(service::ServerSimBug::WatchLost)
    }
}

const DIRECTORY: &str = "/lock";

/// Replaces the `lock` scenario with a hand-written lock that has the given bug.
pub struct BuggyLockScenario(pub RecipeSimBug);

impl RecipeScenario for BuggyLockScenario {
    fn name(&self) -> &'static str {
        "lock"
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let (client, journal, id) = (&actor.client.bind_session(), &actor.journal, actor.journal.id());
        let (path, token) =
            self.acquire(client).await.map_err(|error| ScenarioStepError::Aborted(error.to_string()))?;
        journal.record("lock", RecipeHistoryEvent::Held { id, token, share: 1, until: i64::MAX });
        journal.record("lock", RecipeHistoryEvent::Session { id, session: client.session_id() });
        actor.idle(300).await;
        journal.record("lock", RecipeHistoryEvent::Ended { id, at: journal.now() });
        let release = async {
            if client.exists(&path).await?.is_some() {
                client.delete(&path, -1).await?;
            }
            Ok::<(), Error>(())
        };
        if self.0 == RecipeSimBug::ReleaseForgotten {
            let _ = actor.maybe_cancel(20, release).await;
        } else {
            self.clean_up(client).await;
        }
        Ok(())
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        holders::check(history, 1, |subject| subject == "lock")
    }

    fn lasting_paths(&self) -> Vec<String> {
        vec![DIRECTORY.to_owned()]
    }
}

impl BuggyLockScenario {
    async fn acquire(&self, client: &Client) -> Result<(String, i64), Error> {
        let acquired = self.wait(client).await;
        if acquired.is_err() {
            self.clean_up(client).await;
        }
        acquired
    }

    async fn wait(&self, client: &Client) -> Result<(String, i64), Error> {
        let _ = client.create(DIRECTORY, "", CreateMode::Persistent).await;
        let own = loop {
            match client.create(&format!("{DIRECTORY}/n-"), "", CreateMode::EphemeralSequential).await {
                Ok(created) => break created,
                Err(error) if error.is_retryable() && self.0 == RecipeSimBug::NoGuid => {}
                Err(error) => return Err(error),
            }
        };
        let token = own.stat.czxid.0;
        let mut has_waited = false;
        loop {
            let mut names = client.get_children(DIRECTORY).await?;
            names.retain(|name| format!("{DIRECTORY}/{name}") < own.path);
            let Some(predecessor) = names.iter().max() else { return Ok((own.path, token)) };
            if has_waited && self.0 == RecipeSimBug::NotListedAgain {
                return Ok((own.path, token));
            }
            match client.get_data_and_watch(&format!("{DIRECTORY}/{predecessor}")).await {
                Ok((_, _, watch)) => drop(watch.changed().await),
                Err(error) if error.is_no_node() => {}
                Err(error) => return Err(error),
            }
            has_waited = true;
        }
    }

    /// Deletes all of this session's lock znodes, retrying until that succeeds or the session ends.
    async fn clean_up(&self, client: &Client) {
        while !client.has_ended() {
            let Ok(()) = client.sync(DIRECTORY).await else { continue };
            let Ok(names) = client.get_children(DIRECTORY).await else { continue };
            let mut must_retry = false;
            for name in names {
                let path = format!("{DIRECTORY}/{name}");
                match client.exists(&path).await {
                    Ok(Some(stat)) if stat.ephemeral_owner == client.session_id() => {
                        must_retry |= client.delete(&path, -1).await.is_err_and(|error| !error.is_no_node());
                    }
                    Ok(_) => {}
                    Err(_) => must_retry = true,
                }
            }
            if !must_retry {
                return;
            }
        }
    }
}
