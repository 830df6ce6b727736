//! Measures the cost of passing a lock to the next contender, for several client libraries against the same server.
//!
//! Each library runs in a child process with the same number of contenders, and each contender has its own session. A
//! `LockBenchContendersProcess` drives one child and counts requests and watch events with the server's `mntr`
//! counters. The benchmark does not depend on how a library lays out its wait queue or wakes its waiters.

pub mod contenders;
pub mod counters;
pub mod driver;
pub mod stats;
