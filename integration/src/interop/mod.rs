//! Comparisons with ZooKeeper, and peers that use Curator and Kazoo.

pub mod differential;
pub mod frameworks;
pub mod mutating_proxy;
