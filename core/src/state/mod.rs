//! The state that a replica maintains: the znode tree, watches, sessions and client identities. Sans-IO.

pub mod auth;
pub mod session;
pub mod tree;
pub mod watch;
