//! Tests of the web console, in a real browser and with hand-crafted HTTP requests.
#![cfg(all(feature = "admin", feature = "client"))]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "these tests use real files, processes and clocks")]

mod access;
mod activity;
mod browser;
mod changes;
mod fixture;
mod listings;
mod recipes;
mod views;

/// Upper bound for any step. Only a failing test waits this long.
const TEST_TIMEOUT: std::time::Duration = std::time::Duration::from_mins(5);
