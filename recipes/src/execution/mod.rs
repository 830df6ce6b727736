//! Running an application's handlers: errors, retries, timeouts, concurrency limits and graceful shutdown.

pub(crate) mod attempt;
pub(crate) mod drain;
pub(crate) mod error;
pub(crate) mod retry_policy;
pub(crate) mod slots;
