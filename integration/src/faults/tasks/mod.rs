//! Runs the master-worker recipe as separate processes, while workers, masters, the client and the leading server are
//! killed and paused.
//!
//! Some tasks fail, panic, hang, are cancelled or abort their worker. Every task must have exactly one outcome, which
//! must fit its [behaviour](check::ChaosTaskBehavior). No znode may remain, except for the recipe's empty directories.
//! [`run::run`] is the entry point.

pub mod check;
mod client;
mod cluster;
pub mod journal;
pub mod peer;
pub mod run;
