//! Crashes, partitions, damaged disks and misbehaving clients.

mod abuse;
mod chaos;
mod damaged_members;
mod disk_space;
mod diverged_members;
mod failover;
mod fairness;
mod group_commit;
mod hostile_frames;
mod kill9;
mod liveness;
pub(crate) mod locks;
mod lost_data;
mod run_chaos;
mod scrubbing;
mod soak;
mod task_chaos;
mod unrelated_history;
