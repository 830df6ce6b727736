//! The server's metrics, heavy hitters, audit log, record of failed logins, and clock.

pub(crate) mod audit;
pub(crate) mod clock;
pub(crate) mod failed_logins;
pub(crate) mod heavy_hitters;
pub(crate) mod log_queue;
pub(crate) mod metrics;

pub(crate) mod user;
