//! Keeps a znode in place across deletions and session expiry. Used by `PersistentNode`, groups, partitions and service
//! discovery.

pub(crate) mod keeper;
pub(crate) mod reconcile;
pub(crate) mod spec;
mod stopping;
