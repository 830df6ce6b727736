//! Client throttles for in-flight writes, expensive reads, large requests, new sessions and buffered bytes. Connection
//! limits are in [`crate::server::frontend::admission`].

mod connect_requests;
mod large;
mod memory_budget;
mod read_gate;
mod requests;

use crate::server::config::{ConnectRequestThrottleConfig, ThrottleConfig};
pub(crate) use connect_requests::{ConnectRequestKind, ConnectRequestThrottle};
pub(crate) use large::{LargeRequestLimiter, LargeRequestPermit};
pub(crate) use memory_budget::{ClientBufferBudget, ClientBufferReservation};
pub(crate) use read_gate::ExpensiveReadGate;
pub(crate) use requests::{AdmittedWriteAction, InflightWritePermit, WritePermitWaiter, WriteThrottle};
