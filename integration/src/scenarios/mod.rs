//! One workload and one set of invariants per recipe, shared by the deterministic simulation, the multi-process storm
//! and the soak test.
//!
//! Actors record their calls, results and holds in a [`history`], which does not depend on the service under test.
//! Every runner checks that history. The simulation also knows the committed transaction log and the exact moment at
//! which each session ends, so it runs additional checks.
//!
//! | module | contents |
//! | --- | --- |
//! | [`scenario`] | the trait that the runners drive |
//! | [`recipes`] | its implementations |
//! | [`actor`] | one client of a recipe, with helpers that cancel and record calls |
//! | [`failure`] | separates errors that faults explain from invariant violations |
//! | [`hold`] | records the interval in which a guard is held |
//! | [`history`], [`clock`] | the recorded events and their timestamps |
//! | [`check`] | checkers for histories and transaction logs |

pub mod actor;
pub mod check;
pub mod clock;
pub mod failure;
pub mod history;
pub mod hold;
pub mod recipes;
pub mod scenario;
