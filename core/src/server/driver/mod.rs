//! Runs the sans-IO replica: feeds it events and passes its outputs to the disk, the peers and the connections.

pub(crate) mod event_loop;
pub(crate) mod event_queues;
pub(crate) mod group_commit;
pub(crate) mod held_proposals;
pub(crate) mod loop_task;
pub(crate) mod peers;
