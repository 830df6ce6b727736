//! Deterministic simulation: a whole ensemble in one thread and in virtual time, where a seed determines every event.
//!
//! A run has a fault phase and a recovery phase. An oracle checks invariants after every step. At the end, all members
//! must follow one leader and have the same transactions, unless the faults have left no intact quorum.
//!
//! | module | contents |
//! | --- | --- |
//! | [`world`] | the event loop that all simulations share |
//! | [`options`], `hierarchy`, `settings`, [`nemesis`] | the parameters, weights, server settings and faults of a run |
//! | `event_queue`, [`disk`], [`network`] | the event queue, simulated disks, and links with partitions |
//! | [`violation`] | the invariants that all simulations check |
//! | [`command`] | the command line |
//! | [`consensus`] | the simulation of Zab alone, with its [`oracle`], reconfigurations and planted bugs |
//! | [`partitions`] | Zab under lasting partial partitions |
//! | [`minority`] | Zab while a minority of the members keeps failing |
//! | [`service`] | the simulation of complete members with clients |
//! | [`recipes`] | recipes on real clients, against the service simulation |

pub mod command;
pub mod consensus;
pub mod consensus_bugs;
pub mod disk;
pub mod event_queue;
mod hierarchy;
pub mod minority;
pub mod nemesis;
pub mod network;
pub mod options;
pub mod oracle;
pub mod partitions;
pub mod recipes;
pub mod reconfig;
pub mod service;
mod settings;
pub mod violation;
pub mod world;

pub use consensus::{ConsensusSimOptions, ConsensusSimReport, ConsensusSimState};
pub use consensus_bugs::ConsensusSimBug;
pub use violation::SimViolation;

/// Runs the consensus simulation once.
pub fn run(options: &ConsensusSimOptions) -> Result<ConsensusSimReport, SimViolation> {
    world::SimWorld::<ConsensusSimState>::new(options.clone()).run()
}
