//! The parts that all guards share: loss detection, fencing, leases and revocation.

pub(crate) mod fence;
pub(crate) mod held;
pub(crate) mod monitor;
pub(crate) mod owner;
pub(crate) mod reentry;
pub(crate) mod revocation;
pub(crate) mod revocation_request;
