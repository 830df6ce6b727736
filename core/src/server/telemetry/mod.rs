//! The server's metrics, audit log and clock.

pub(crate) mod audit;
pub(crate) mod clock;
pub(crate) mod metrics;

pub(crate) mod user;
