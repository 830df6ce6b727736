//! Metrics, the audit log and the clock, which every other part of the server uses.

pub(crate) mod audit;
pub(crate) mod clock;
pub(crate) mod metrics;

pub(crate) mod user;
