//! Runs all [recipe scenarios](crate::scenarios) at once against real members, from clients in several processes.
//!
//! Clients cancel their calls at random, and both clients and members are killed and paused. After the faults stop,
//! every client must complete its calls, the history must pass the scenarios' checks, and no znode, watch or session
//! may leak. [`run`](mod@run) is the entry point.

pub mod client;
pub mod faults;
pub mod leaks;
pub mod processes;
pub mod run;
