//! Client throttles for in-flight writes, expensive reads, large requests, new sessions and buffered bytes. Connection
//! limits are in [`crate::server::frontend::admission`].

mod large;
mod memory_budget;
mod new_sessions;
mod read_gate;
mod requests;

use crate::server::config::{NewSessionThrottleConfig, ThrottleConfig};
pub(crate) use large::{LargeRequestLimiter, LargeRequestPermit};
pub(crate) use memory_budget::{ClientBufferBudget, MemoryReservation};
pub(crate) use new_sessions::{ConnectRequestKind, NewSessionThrottle};
pub(crate) use read_gate::ExpensiveReadGate;
pub(crate) use requests::{QueuedWriteDecision, WritePermit, WritePermitWaiter, WriteThrottle};
