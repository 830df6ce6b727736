//! Crashes, partitions, damaged disks and misbehaving clients.

mod abuse;
mod chaos;
mod damaged_members;
mod failover;
mod hostile_frames;
mod kill9;
mod locks;
mod soak;
mod task_chaos;
