//! The client ports: accepts connections and runs one task for each.

pub(crate) mod admission;
pub(crate) mod client_port;
pub(crate) mod connection;
pub(crate) mod listener;
