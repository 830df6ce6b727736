//! Service discovery: resolvers return only registered instances and converge on the registered set, and an instance
//! never disappears and reappears within one session.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use menagerie_core::wire::txn::Txn;
use menagerie_recipes::discovery::{
    ServiceInstance, ServiceRegistrationGuard, ServiceRegistry, ServiceResolver, ServiceType,
};

use super::prelude::*;
use crate::scenarios::failure::require_unless_timed_out;

const NAME: &str = "discovery";
const BASE: &str = "/discovery";
/// The payload that every instance publishes after the faults have stopped.
const FINAL: i64 = -1;

/// The `discovery` scenario: actors register, update and unregister service instances. Resolvers may only return
/// payloads that were published, and must converge on the registered set.
#[derive(Debug)]
pub struct DiscoveryScenario;

/// The last session and the instance id of an actor's previous registration.
struct DiscoveryActorRegistration(i64, String);

/// On drop, stores the actor's current session id in its stashed `DiscoveryActorRegistration`, because the
/// registration may have moved to a new session during the step.
struct RecordSessionIdOnDrop<'a>(&'a RecipeScenarioActor);

impl Drop for RecordSessionIdOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(DiscoveryActorRegistration(_, id)) = self.0.unstash() {
            self.0.stash(DiscoveryActorRegistration(self.0.client.session_id(), id));
        }
    }
}

impl RecipeScenario for DiscoveryScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let _recorder = RecordSessionIdOnDrop(actor);
        if let Some(resolver) = tolerate(resolver(actor).await)? {
            resolve(actor, &resolver)?;
        }
        let registration = register(actor).await?;
        if actor.one_in(2) {
            actor.concurrently(|_| update(actor, &registration, actor.journal.id())).await?;
        }
        actor.idle(300).await;
        match actor.random_below(4) {
            0 => drop(registration),
            1 => actor.maybe_cancel(60, async { require_unless_timed_out(registration.unregister().await) }).await?,
            _ => actor.stash(registration),
        }
        Ok(())
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let resolver = resolver(actor).await?;
        let recorder = RecordSessionIdOnDrop(actor);
        let registration = register(actor).await?;
        update(actor, &registration, FINAL).await?;
        while resolve(actor, &resolver)? != vec![FINAL; actor.actors] {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        actor.rendezvous(NAME).await;
        require(registration.unregister().await)?;
        drop(recorder);
        while !resolve(actor, &resolver)?.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Checks that no session recreates a znode that it created and deleted. A session registers each instance id only
    /// once.
    fn check_commits(&self, _history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        let (mut creators, mut deleted) = (BTreeMap::new(), BTreeSet::new());
        for record in commits.log {
            let session = record.header.client_id;
            for txn in operations(&record.txn) {
                match txn {
                    Txn::Delete { path } if creators.get(path) == Some(&session) => {
                        deleted.insert((session, path));
                    }
                    Txn::Create(_, created) => {
                        let path = &created.path;
                        ensure!(!deleted.contains(&(session, path)), "session 0x{session:x} recreated {path}");
                        creators.insert(path, session);
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

/// Returns the actor's resolver, which stays open across steps and sessions.
async fn resolver(actor: &RecipeScenarioActor) -> ScenarioStepResult<Arc<ServiceResolver<i64>>> {
    let resolver = match actor.unstash() {
        Some(resolver) => resolver,
        None => {
            Arc::new(actor.maybe_cancel(300, ServiceResolver::at(BASE, "web").on(&actor.client).into_future()).await?)
        }
    };
    actor.stash(Arc::clone(&resolver));
    Ok(resolver)
}

/// Returns the stashed registration, or registers a new instance.
async fn register(actor: &RecipeScenarioActor) -> ScenarioStepResult<ServiceRegistrationGuard<i64>> {
    if let Some(registration) = actor.unstash() {
        return Ok(registration);
    }
    let (session, payload) = (actor.client.session_id(), actor.journal.id());
    // A new session reuses the previous instance id, whose znode may still exist. The session id is 0 before
    // connecting.
    let previous = actor.unstash().filter(|DiscoveryActorRegistration(before, _)| ![0, session].contains(before));
    let id = previous.map_or_else(|| format!("{}-{payload}", actor.number), |DiscoveryActorRegistration(_, id)| id);
    actor.stash(DiscoveryActorRegistration(session, id.clone()));
    actor.journal.record_fact(&format!("{NAME}/{id}"), payload);
    // A killed process would leave a permanent instance behind.
    let is_permanent = actor.journal.is_simulated() && actor.one_in(4);
    let kind = if is_permanent { ServiceType::Permanent } else { ServiceType::Dynamic };
    let mut instance = ServiceInstance::new("web").id(id).payload(payload).service_type(kind);
    // The wall clock would make the simulation nondeterministic.
    instance.registration_time_utc = 0;
    let registry = ServiceRegistry::at(BASE).on(&actor.client);
    actor.maybe_cancel(300, actor.record_call(NAME, (payload, 0), registry.register(instance), |_| Some(0))).await
}

async fn update(
    actor: &RecipeScenarioActor,
    registration: &ServiceRegistrationGuard<i64>,
    payload: i64,
) -> ScenarioStepResult {
    actor.journal.record_fact(&format!("{NAME}/{}", registration.instance().id), payload);
    let update =
        async { require_unless_timed_out(registration.update(|instance| instance.payload = Some(payload)).await) };
    tolerate(actor.maybe_cancel(60, update).await).map(drop)
}

/// Checks the resolver's instances and returns their payloads.
fn resolve(actor: &RecipeScenarioActor, resolver: &ServiceResolver<i64>) -> ScenarioStepResult<Vec<i64>> {
    let (picked, instances) = (resolver.pick(), resolver.instances());
    // With several threads, the set can change between the two calls.
    let is_consistent = picked.is_none() == instances.is_empty() || !actor.journal.is_simulated();
    ensure!(is_consistent, "picked {picked:?} from {instances:?}");
    let payloads = instances.iter().map(|instance| {
        let (id, payload) = (&instance.id, instance.payload.unwrap_or_default());
        ensure!(actor.journal.has_fact(&format!("{NAME}/{id}"), payload), "{id} never had the payload {payload}");
        Ok(payload)
    });
    payloads.collect()
}
