//! Benchmarks that compare Menagerie with other servers and clients.

pub mod bare_responder;
pub mod compare;
pub mod fairness;
pub mod handover;
pub mod stats;
pub mod tasks;
