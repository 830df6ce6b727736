//! Groups: every member eventually sees all members with their latest payloads.

use menagerie_recipes::Group;

use super::prelude::*;

const NAME: &str = "group";

/// The `group` scenario: actors join and leave a group. After the faults, each must see all members with their latest
/// payloads.
#[derive(Debug)]
pub struct GroupScenario;

impl RecipeScenario for GroupScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let group = Group::at("/group").on(&actor.client);
        // The name is random, so that actors compete for it.
        let join = group
            .join(format!("host-{}", actor.random_below(actor.actors)))
            .payload("idle")
            .timeout(actor.random_duration(800));
        let join = actor.record_call(NAME, (actor.journal.id(), 0), join.into_future(), |_| Some(0));
        let member = actor.maybe_cancel(500, join).await?;
        let members = tolerate(actor.maybe_cancel(200, group.members()).await)?;
        // `set` blocks for as long as another actor has this member name, which it can take after a session expiry.
        let _ = actor.cancel_within(300, member.set("busy")).await;
        actor.idle(400).await;
        drop(members);
        if actor.one_in(2) {
            let _ = actor.maybe_cancel(50, member.leave()).await;
        }
        Ok(())
    }

    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let group = Group::at("/group").on(&actor.client);
        let member = require(group.join(actor.host()).payload("new").await)?;
        let members = group.members().await?;
        require(member.set("done").await)?;
        let mut view = members.watch();
        let complete = view.wait_for(|all| all.len() == actor.actors && all.iter().all(|peer| peer.payload == "done"));
        require(complete.await.map(drop))?;
        actor.rendezvous(NAME).await;
        require(member.leave().await)
    }
}
