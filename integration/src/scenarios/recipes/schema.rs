//! Schemas: a write that breaks a rule is rejected, and a valid one succeeds.

use bytes::Bytes;
use menagerie_core::client::Version;
use menagerie_core::wire::CreateMode;
use menagerie_recipes::schema::{Schema, SchemaCreateModeConstraint};

use super::prelude::*;

const NAME: &str = "schema";

/// The `schema` scenario: creates that break a schema rule must be rejected, and valid ones must pass.
#[derive(Debug)]
pub struct SchemaValidationScenario;

impl RecipeScenario for SchemaValidationScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let not_empty = |data: &Bytes| if data.is_empty() { Err("empty data".to_owned()) } else { Ok(()) };
        let schema =
            Schema::strict().rule("/schema-*", |rule| rule.ephemeral(SchemaCreateModeConstraint::Must).data(not_empty));
        let (checked, id) = (require(schema)?.on(&actor.client), actor.journal.id());
        let path = format!("/schema-{id}");
        for (data, mode) in [("", CreateMode::Ephemeral), ("1", CreateMode::Persistent)] {
            let result = checked.create(&path, data, mode).await;
            ensure!(matches!(result, Err(Error::Schema { .. })), "creating {data:?} as {mode:?} returned {result:?}");
        }
        actor.record_or_cancel(NAME, (id, 0), checked.create(&path, "1", CreateMode::Ephemeral), |_| Some(0)).await?;
        actor.maybe_cancel(100, checked.delete(&path, Version::Any)).await
    }
}
