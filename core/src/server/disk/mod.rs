//! The server's access to its data directories: the log writer and readers, snapshots, purging, scrubbing, recovery
//! and free-space monitoring.

pub(crate) mod commits;
pub(crate) mod dispatch;
pub(crate) mod fsync_time;
pub(crate) mod history;
pub(crate) mod missing;
pub(crate) mod purge;
pub(crate) mod queue;
pub(crate) mod reclaim;
pub(crate) mod recover;
pub(crate) mod scrubber;
pub(crate) mod snapshotter;
pub(crate) mod space;
pub(crate) mod writer;
