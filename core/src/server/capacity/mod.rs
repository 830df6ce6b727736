//! Protects the server's capacity for connections: divides the file descriptors among the ports, and evicts
//! unauthenticated connections from a port that is full.

pub(crate) mod descriptors;
pub(crate) mod slots;
