//! Benchmarks that compare Menagerie with other servers and clients.

pub mod compare;
pub mod handover;
pub mod tasks;
