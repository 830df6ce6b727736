//! The web console: in a real browser, and by requests that no page of it would make.
#![cfg(all(feature = "admin", feature = "client"))]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "these tests have real files, processes and time")]

mod access;
mod browser;
mod changes;
mod site;
mod views;

/// How long anything may take. Only a test that fails waits so long.
const PATIENCE: std::time::Duration = std::time::Duration::from_mins(5);
