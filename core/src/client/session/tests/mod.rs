//! Tests of the session state machine, in virtual time.
#![allow(clippy::unwrap_used, clippy::unchecked_time_subtraction, reason = "a test fails by panicking")]

mod calls;
mod closing;
mod connections;
mod harness;
mod login;
mod outage;
mod server_switch;
mod watches;
