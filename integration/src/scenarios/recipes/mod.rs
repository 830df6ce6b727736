//! The scenarios, one per recipe.

pub mod barrier;
pub mod cache;
pub mod counter;
pub mod discovery;
pub mod double_barrier;
pub mod election;
pub mod group;
pub mod latch;
pub mod lock;
pub mod master_worker;
pub mod migration;
pub mod partition;
pub mod persistent_node;
pub mod queue;
pub mod rate_limit;
pub mod rw_lock;
pub mod schema;
pub mod semaphore;
pub mod sequence;
pub mod shared;
pub mod topic;
pub mod two_phase;
pub mod txn;

use super::scenario::DynRecipeScenario;

/// The imports that most scenarios need.
mod prelude {
    pub(super) use menagerie_recipes::Error;

    pub(super) use crate::scenarios::actor::{POLL_INTERVAL, RecipeScenarioActor, fence_path};
    pub(super) use crate::scenarios::check::commits::{
        SimCommittedState, check_exactly_once, children, decimal, operations,
    };
    #[cfg(test)]
    pub(super) use crate::scenarios::check::tests::history_of;
    pub(super) use crate::scenarios::check::{RecipeHistory, RecipeViolation, calls, holders, violated};
    pub(super) use crate::scenarios::clock::MS;
    pub(super) use crate::scenarios::failure::{ScenarioStepError, ScenarioStepResult, ensure, require, tolerate};
    pub(super) use crate::scenarios::history::RecipeHistoryEvent;
    pub(super) use crate::scenarios::hold::record_hold;
    pub(super) use crate::scenarios::scenario::RecipeScenario;
}

/// Creates all scenarios.
///
/// The simulation passes its seed as `variant`, to select layouts and limits that only
/// [`check_commits`](super::scenario::RecipeScenario::check_commits) can verify. The storm test passes `None` and gets
/// the default configurations.
pub fn all(variant: Option<u64>) -> Vec<Box<dyn DynRecipeScenario>> {
    vec![
        Box::new(lock::LockScenario),
        Box::new(rw_lock::RwLockScenario),
        Box::new(semaphore::SemaphoreScenario::new(variant)),
        Box::new(election::ElectionScenario),
        Box::new(queue::QueueScenario::new(variant)),
        Box::new(barrier::BarrierScenario),
        Box::new(double_barrier::DoubleBarrierScenario),
        Box::new(latch::CountDownLatchScenario),
        Box::new(counter::CounterScenario::new(variant)),
        Box::new(counter::IdAllocatorScenario(counter::CounterScenario::new(variant))),
        Box::new(sequence::SequenceScenario),
        Box::new(shared::SharedValueScenario),
        Box::new(group::GroupScenario),
        Box::new(discovery::DiscoveryScenario),
        Box::new(persistent_node::PersistentNodeScenario { has_commit_log: variant.is_some() }),
        Box::new(partition::PartitionRecipeScenario),
        Box::new(txn::OptimisticTxnScenario),
        Box::new(two_phase::TwoPhaseScenario),
        Box::new(topic::TopicScenario),
        Box::new(rate_limit::RateLimitScenario),
        Box::new(cache::CacheScenario),
        Box::new(master_worker::MasterWorkerScenario),
        Box::new(migration::VersionedMigrationScenario),
        Box::new(schema::SchemaValidationScenario),
    ]
}

/// Creates the default scenarios with the comma-separated `names`, or all of them for `None`.
///
/// # Errors
/// A name is unknown. The message lists the known names.
pub fn named(names: Option<&str>) -> Result<Vec<Box<dyn DynRecipeScenario>>, String> {
    let mut scenarios = all(None);
    let Some(names) = names else { return Ok(scenarios) };
    let known: Vec<&str> = scenarios.iter().map(|scenario| scenario.name()).collect();
    if let Some(name) = names.split(',').find(|name| !known.contains(name)) {
        return Err(format!("unknown recipe {name}; choose from {}", known.join(",")));
    }
    scenarios.retain(|scenario| names.split(',').any(|name| name == scenario.name()));
    Ok(scenarios)
}
