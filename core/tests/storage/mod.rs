//! Tests of the transaction log, snapshots and recovery.

pub(crate) mod backup;
pub(crate) mod missing_acls;
pub(crate) mod properties;
pub(crate) mod read_by_zookeeper;
pub(crate) mod startup;
pub(crate) mod store;
pub(crate) mod support;
pub(crate) mod zookeeper_files;
