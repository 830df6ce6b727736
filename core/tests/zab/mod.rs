//! Tests of Zab, driven by scripts and by an in-memory network.

pub(crate) mod epoch_gap;
pub(crate) mod failover;
pub(crate) mod logging;
#[cfg(feature = "replica")]
pub(crate) mod network;
pub(crate) mod reconfig;
pub(crate) mod script;
pub(crate) mod scripts;
