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
pub mod names;
pub mod partition;
pub mod presence;
pub mod queue;
pub mod rate_limit;
pub mod rw_lock;
pub mod schema;
pub mod semaphore;
pub mod shared;
pub mod topic;
pub mod two_phase;
pub mod txn;

use super::scenario::Scenario;

/// The imports that most scenarios need.
mod prelude {
    pub(super) use async_trait::async_trait;
    pub(super) use menagerie_recipes::Error;

    pub(super) use crate::scenarios::actor::{Actor, POLL_INTERVAL, fence_path};
    pub(super) use crate::scenarios::check::commits::{Commits, check_exactly_once, children, decimal};
    #[cfg(test)]
    pub(super) use crate::scenarios::check::tests::history_of;
    pub(super) use crate::scenarios::check::{History, Violation, calls, holders};
    pub(super) use crate::scenarios::clock::MS;
    pub(super) use crate::scenarios::failure::{Failure, Outcome, ensure, require, tolerate};
    pub(super) use crate::scenarios::history::Event;
    pub(super) use crate::scenarios::hold::record_hold;
    pub(super) use crate::scenarios::scenario::Scenario;
}

/// Creates all scenarios.
///
/// The simulation passes its seed as `variant`, to select layouts and limits that only
/// [`Scenario::check_commits`] can verify. The storm passes `None` and gets the default configurations.
pub fn all(variant: Option<u64>) -> Vec<Box<dyn Scenario>> {
    vec![
        Box::new(lock::Locks),
        Box::new(rw_lock::RwLocks),
        Box::new(semaphore::Semaphores::new(variant)),
        Box::new(election::Elections),
        Box::new(queue::Queues::new(variant)),
        Box::new(barrier::Barriers),
        Box::new(double_barrier::DoubleBarriers),
        Box::new(latch::Latches),
        Box::new(counter::Counters::new(variant)),
        Box::new(counter::IdAllocators(counter::Counters::new(variant))),
        Box::new(names::Sequences),
        Box::new(shared::SharedValues),
        Box::new(group::Groups),
        Box::new(discovery::Services),
        Box::new(presence::Presences { has_commit_log: variant.is_some() }),
        Box::new(partition::Partitions),
        Box::new(txn::Txns),
        Box::new(two_phase::TwoPhaseCommits),
        Box::new(topic::Topics),
        Box::new(rate_limit::RateLimits),
        Box::new(cache::Caches),
        Box::new(master_worker::MasterWorkers),
        Box::new(migration::Migrations),
        Box::new(schema::Schemas),
    ]
}

/// Creates the default scenarios with the comma-separated `names`, or all of them for `None`.
///
/// # Errors
/// A name is unknown. The message lists the known names.
pub fn named(names: Option<&str>) -> Result<Vec<Box<dyn Scenario>>, String> {
    let mut scenarios = all(None);
    let Some(names) = names else { return Ok(scenarios) };
    let known: Vec<&str> = scenarios.iter().map(|scenario| scenario.name()).collect();
    if let Some(name) = names.split(',').find(|name| !known.contains(name)) {
        return Err(format!("unknown recipe {name}; choose from {}", known.join(",")));
    }
    scenarios.retain(|scenario| names.split(',').any(|name| name == scenario.name()));
    Ok(scenarios)
}
